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

    /// Returns whether the node that has passed a message into the room, or down to a leaf, had to know of a removal.
    fn knew_of_removal(&self, id: MessageId, removed: usize) -> bool {
        let record = self.record;
        let Some(removal) = &record.devices[removed].removal else { return false };
        let message = record.message(id);
        let remover = if self.is_leaf(removed) { record.plan.hub } else { OWNER };
        let sender = if self.is_leaf(id.author) { record.plan.hub } else { id.author };
        // A backup from before the removal does not know of it.
        let is_forgotten = [remover, sender]
            .iter()
            .any(|device| record.devices[*device].restores.iter().any(|restored| *restored > removal.start));
        if message.time <= removal.end || is_forgotten {
            return false;
        }
        if sender == remover || self.is_leaf(removed) {
            return true;
        }
        let pair = [sender, OWNER];
        let was_notified = message.time >= removal.end + NOTICE_TIME
            && record.were_undisturbed(pair, message.time.saturating_sub(CONNECT_TIME)..message.time);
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
