//! An accepted message arrives, a refused one never does, and a history keeps what has arrived.

use std::time::Duration;

use super::{FETCH_TIME, Oracle, Promise, Verdict};
use crate::{
    plan::{OWNER, Role, Storage},
    record::{MessageId, Outcome, RunEnd},
};

/// The distance between the times at which the oracle asks whether a message could be fetched.
const SEARCH_STEP: Duration = Duration::from_secs(5);

impl Oracle<'_> {
    pub(super) fn check_arrival(&self, reader: usize) -> Verdict {
        self.forbid(Promise::Arrives, reader, "never gets", &self.lost_messages(reader))
    }

    /// Lists the accepted messages that a device has not got. A gap alone is no excuse.
    ///
    /// A reader gets a message after its gap only if it asks for late messages. Otherwise its node has to get the message.
    pub(super) fn lost_messages(&self, reader: usize) -> Vec<MessageId> {
        let mut lost: Vec<_> = self.record.all_messages().collect();
        lost.retain(|id| {
            self.is_in_room(reader)
                && self.is_in_room(id.author)
                && self.is_meant_for(*id, reader)
                && !self.has_arrived(*id, reader)
                && self.is_owed(*id, reader)
                && !self.may_be_lost(*id, reader)
        });
        lost
    }

    /// Checks that no refused message has reached a device in any way.
    pub(super) fn check_refusals(&self, reader: usize) -> Verdict {
        let record = self.record;
        let device = &record.devices[reader];
        let payloads = device.mqtt_messages.iter().map(|message| &message.payload);
        let texts = payloads.chain(device.retained.values()).chain(device.history.keys());
        let others = texts.filter_map(|text| record.identify(text));
        let mut all = self.receipts[reader].keys().copied().chain(others);
        match all.find(|id| record.message(*id).outcome == Outcome::Refused) {
            Some(id) => {
                let time = self.receipts[reader].get(&id).copied().unwrap_or(record.end);
                self.fail(Promise::RefusedStaysUnsent, time, reader, "gets the refused message", &[id])
            }
            None => Ok(()),
        }
    }

    /// Checks that a member's history still has the messages that it has received, whatever the clocks have shown.
    pub(super) fn check_history(&self, holder: usize) -> Verdict {
        let record = self.record;
        if !self.is_in_room(holder) || self.is_leaf(holder) {
            return Ok(());
        }
        let mut erased = Vec::new();
        for (&id, &received) in &self.receipts[holder] {
            if !record.message(id).is_retained
                && self.is_in_room(id.author)
                && !self.is_old(holder, id, record.end)
                && self.has_to_hold(holder, id, received, record.end)
                && !record.is_in_history(holder, id)
            {
                erased.push(id);
            }
        }
        if erased.is_empty() {
            return Ok(());
        }
        self.fail(Promise::HistoryStays, record.end, holder, "has erased from its history", &erased)
    }

    fn has_arrived(&self, id: MessageId, reader: usize) -> bool {
        let record = self.record;
        let is_at_node = self.receipts[reader].contains_key(&id) || record.is_in_history(reader, id);
        // A reader that stalls or is away for longer than its own node's `--keep` gets a gap.
        // So does one whose node loses the message before it is read.
        let needs_reader = record.plan.devices[reader].reads_late
            && record.end < self.expiry(reader, id)
            && !self.has_lost_stored(reader, record.message(id).time);
        self.delivery(reader, id).is_some() || (is_at_node && !needs_reader && !self.is_leaf(reader))
    }

    /// Returns whether one of the exceptions applies. `check_losses` demands a gap for each of them.
    fn may_be_lost(&self, id: MessageId, reader: usize) -> bool {
        let record = self.record;
        let plan = &record.plan.devices[reader];
        // A leaf has no member from which it could fetch a message again.
        let is_eviction_final = plan.has_small_disk || self.is_leaf(reader);
        if plan.has_small_history()
            || (is_eviction_final && self.has_evicted(reader, record.message(id).time))
        {
            return true;
        }
        if self.is_leaf(reader) {
            return !self.is_kept(id) || self.may_miss_leaf(id, reader);
        }
        let mut others = self.other_members(reader);
        (!self.is_kept(id) || self.may_age_out(id, reader))
            && !others.any(|holder| self.could_fetch(id, reader, holder))
    }

    fn may_miss_leaf(&self, id: MessageId, leaf: usize) -> bool {
        let record = self.record;
        let hub = record.plan.hub;
        let published = record.message(id).time;
        let mut ends = record.devices[leaf].runs.iter().filter_map(|run| run.end);
        let has_forgotten = ends.any(|(time, end)| {
            time >= published
                && match record.plan.devices[leaf].storage {
                    Storage::Synced => false,
                    Storage::Lazy => end != RunEnd::Stopped,
                    Storage::Memory => true,
                }
        });
        // A command that reaches the hub out of order could undo a newer one.
        let is_late = self.delivery(hub, id).is_some_and(|delivery| delivery.event.flag("unordered"));
        has_forgotten
            || is_late
            || self.was_restored(leaf, published)
            || self.has_lost_stored(hub, published)
            || self.has_expired_behind_hub(id)
    }

    /// Returns whether age may delete a message that a reader lacks. Another member has to have it, and either the
    /// user has set its publisher's `--keep`, or the reader is no permanent member.
    fn may_age_out(&self, id: MessageId, reader: usize) -> bool {
        let record = self.record;
        let publisher = self.publisher(id);
        let expiry = self.expiry(publisher, id);
        let mut others = self.other_members(reader);
        let is_delivered =
            others.any(|member| member != id.author && self.receipts[member].contains_key(&id));
        let is_permanent = record.plan.is_private
            && record.plan.devices[reader].role == Role::Member
            && [OWNER, publisher].iter().all(|member| self.was_listed(reader, *member, expiry));
        is_delivered
            && expiry <= record.end
            && (record.plan.devices[publisher].keep.is_some() || !is_permanent)
    }

    /// Returns whether a reader's node had time to fetch a message from a member that had to hold it.
    fn could_fetch(&self, id: MessageId, reader: usize, holder: usize) -> bool {
        let Some(&received) = self.receipts[holder].get(&id) else { return false };
        let mut end = received + FETCH_TIME;
        while end <= self.record.end && self.is_in_room(holder) && self.has_to_hold(holder, id, received, end)
        {
            if self.record.were_undisturbed([reader, holder], end - FETCH_TIME..end) {
                return true;
            }
            end += SEARCH_STEP;
        }
        false
    }
}
