//! No reader outside the roster: a leaf gets only its own subjects, and a removed or expired device gets nothing new.

use std::time::Duration;

use super::{Oracle, Promise, Verdict};
use crate::{
    plan::{FaultKind, OWNER, Role},
    record::MessageId,
};

/// The time within which a member learns of a removal, if it has been linked to the owner for a while.
const NOTICE_TIME: Duration = Duration::from_secs(3);

/// The time within which two members connect after a fault.
const CONNECT_TIME: Duration = Duration::from_secs(60);

/// The time for which a member that has started waits for the answers of its peers before it sends.
const KEY_WAIT: Duration = Duration::from_secs(11);

/// A node notices a suspension of this length.
const NOTICED_SLEEP: Duration = Duration::from_secs(30);

/// The time within which members notice that an invitation has expired.
const EXPIRY_TIME: Duration = Duration::from_secs(2);

impl Oracle<'_> {
    pub(super) fn check_privacy(&self, reader: usize) -> Verdict {
        for delivery in self.deliveries[reader].iter().filter(|delivery| delivery.id.author != reader) {
            let time = delivery.event.time;
            if !self.is_meant_for(delivery.id, reader) {
                return self.fail(Promise::Privacy, time, reader, "is a leaf, but gets", &[delivery.id]);
            }
            if self.knew_of_removal(delivery.id, reader) {
                return self.fail(Promise::Privacy, time, reader, "was removed, but gets", &[delivery.id]);
            }
        }
        for (&id, &time) in &self.receipts[reader] {
            if self.has_expired_for(id, reader, time) {
                return self.fail(Promise::Privacy, time, reader, "has expired, but gets", &[id]);
            }
        }
        Ok(())
    }

    /// Finds a message that has passed between a reader and a removed device, and returns when it has arrived.
    ///
    /// A restored node learns of the removal from the removed leaf itself, or from a member.
    pub(super) fn message_past_removal(&self, reader: usize) -> Option<(MessageId, Duration)> {
        let record = self.record;
        let mut foreign = self.receipts[reader].iter().filter(|(id, _)| id.author != reader);
        let found = foreign.find(|&(&id, _)| {
            let published = record.message(id).time;
            let mut leaves = [id.author, reader].into_iter().filter(|device| self.is_leaf(*device));
            leaves.any(|leaf| self.knows_of_removal(leaf, leaf, published))
                || self.knew_of_removal(id, reader)
        });
        found.map(|(id, time)| (*id, *time))
    }

    /// Returns whether a reader's invitation had expired before a message was published, by the clocks of all members.
    fn has_expired_for(&self, id: MessageId, reader: usize, received: Duration) -> bool {
        let record = self.record;
        let Some(expiry) = record.ephemeral_expiry else { return false };
        let is_ephemeral = |device: usize| record.plan.devices[device].role == Role::Ephemeral;
        let published = record.message(id).time;
        let has_slow_member = record.plan.faults.iter().any(|fault| {
            fault.kind.is_slow_clock()
                && record.plan.devices[fault.device].role == Role::Member
                && fault.time.start <= received
                && published <= fault.time.end + EXPIRY_TIME
        });
        is_ephemeral(reader)
            && !is_ephemeral(id.author)
            && published > expiry + EXPIRY_TIME
            && !has_slow_member
    }

    /// Returns whether a device has heard of a removal when it happened, and still has to know of it at some time.
    fn knows_of_removal(&self, device: usize, removed: usize, time: Duration) -> bool {
        let record = self.record;
        let Some(removal) = &record.devices[removed].removal else { return false };
        let remover = self.remover(removed);
        if time <= removal.end || self.was_restored(device, removal.start) {
            return false;
        }
        let notice = removal.start.saturating_sub(CONNECT_TIME)..removal.end + NOTICE_TIME;
        device == remover
            || (time >= notice.end
                && record.plan.devices[device].role != Role::Ephemeral
                && !record.has_had(device, FaultKind::concerns_disk)
                && record.were_undisturbed([device, remover], notice))
    }

    fn remover(&self, removed: usize) -> usize {
        if self.is_leaf(removed) { self.record.plan.hub } else { OWNER }
    }

    /// Returns whether the node that has passed a message into the room, or down to a leaf, had to know of a removal.
    fn knew_of_removal(&self, id: MessageId, removed: usize) -> bool {
        let record = self.record;
        let Some(removal) = &record.devices[removed].removal else { return false };
        let message = record.message(id);
        let sender = if self.is_leaf(removed) { record.plan.hub } else { self.publisher(id) };
        if self.knows_of_removal(sender, removed, message.time) {
            return true;
        }
        if message.time <= removal.end || self.is_leaf(removed) {
            return false;
        }
        let lately = message.time.saturating_sub(CONNECT_TIME)..message.time;
        if self.was_restored(OWNER, removal.start) || self.was_restored(sender, removal.start) {
            return self.other_members(sender).any(|witness| {
                self.is_in_room(witness)
                    && self.knows_of_removal(witness, removed, lately.start)
                    && record.were_undisturbed([sender, witness], lately.clone())
            });
        }
        let pair = [sender, OWNER];
        let was_notified = message.time >= removal.end + NOTICE_TIME && record.were_undisturbed(pair, lately);
        let started = record.devices[id.author].runs[message.run].started;
        let has_asked_at_start = sender == id.author
            && started > removal.end
            && record.were_undisturbed(pair, started..started + KEY_WAIT);
        let mut faults =
            record.plan.faults.iter().filter(|fault| fault.device == id.author && sender == id.author);
        let has_asked_on_waking = faults.any(|fault| {
            let woke = fault.time.end;
            fault.kind == FaultKind::Suspend
                && fault.time.start + NOTICED_SLEEP <= woke
                && (removal.end..=message.time).contains(&woke)
                && record.were_undisturbed(pair, woke..woke + KEY_WAIT)
        });
        was_notified || has_asked_at_start || has_asked_on_waking
    }
}
