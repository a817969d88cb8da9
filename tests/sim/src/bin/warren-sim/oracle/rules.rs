//! The five rules of docs/design/delivery.md, with one function for each. [`Promise`] has their wording.

use std::{collections::BTreeSet, time::Duration};

use super::{Delivery, FETCH_TIME, Oracle, Promise, Verdict, identified};
use crate::{
    plan::{FaultKind, Start},
    record::{MessageId, Visit},
};

/// The time within which a reader that has begun now gets a new message. The slowest link of a scene needs 8 s for the
/// bytes that can be in flight before that message.
const LIVE_TIME: Duration = Duration::from_secs(15);

impl Oracle<'_> {
    /// Rule 1: a permanent member gets each acknowledged message, however old that has become at its author.
    pub(super) fn check_age(&self, reader: usize) -> Verdict {
        let mut lost = self.lost_messages(reader);
        lost.retain(|id| self.expiry(self.publisher(*id), *id) <= self.record.end);
        self.forbid(Promise::Age, reader, "never gets, because of their age,", &lost)
    }

    /// Rule 2: no message comes twice, and no restore takes back a setting or a removal that another device knows.
    pub(super) fn check_identity(&self, reader: usize) -> Verdict {
        let record = self.record;
        if !self.may_need_repair(reader) {
            self.check_repeats(reader, Promise::Identity)?;
        }
        if record.devices.iter().all(|device| device.restores.is_empty()) {
            return Ok(());
        }
        if let Some(Delivery { id, event }) = self.older_setting(reader) {
            return self.fail(Promise::Identity, event.time, reader, "is set back to", &[*id]);
        }
        if let Some((id, time)) = self.message_past_removal(reader) {
            return self.fail(Promise::Identity, time, reader, "gets, in spite of a removal,", &[id]);
        }
        self.forbid(Promise::Identity, reader, "no longer retains", &self.lost_retained(reader))?;
        self.forbid(Promise::Identity, reader, "leaves its MQTT client with", &self.stale_in_mqtt(reader))
    }

    /// Rule 3: a member whose disk has lost messages gets back all that another member has, and repeats none.
    pub(super) fn check_repair(&self, holder: usize) -> Verdict {
        let record = self.record;
        if !self.may_need_repair(holder) {
            return Ok(());
        }
        self.check_repeats(holder, Promise::Repair)?;
        if !self.is_in_room(holder) || self.is_leaf(holder) || self.has_small_bound(holder) {
            return Ok(());
        }
        let is_elsewhere = |id| {
            self.other_members(holder).any(|other| self.is_in_room(other) && record.is_in_history(other, id))
        };
        let mut missing: Vec<_> = self.receipts[holder].keys().copied().collect();
        missing.retain(|&id| {
            !record.is_in_history(holder, id)
                && !record.message(id).is_retained
                && !self.is_old(holder, id, record.end)
                && self.is_in_room(id.author)
                && is_elsewhere(id)
        });
        missing.extend(self.lost_retained(holder));
        self.forbid(Promise::Repair, holder, "does not get back", &missing)
    }

    /// Rule 4: a reader of the past or of the retained messages gets a gap if it lacks one that its node has had, or
    /// could have fetched. Only a loss at that node excuses the gap, since any member can pass on what it has.
    pub(super) fn check_completeness(&self, reader: usize) -> Verdict {
        let record = self.record;
        for visit in record.devices[reader].visits.iter().filter(|visit| visit.start != Start::Now) {
            if !self.is_in_room(reader) || !record.were_undisturbed([reader; 2], visit.time.clone()) {
                continue;
            }
            let has_gap = visit.events.iter().any(|event| event.is("gap"));
            if has_gap && (self.may_need_repair(reader) || self.has_small_bound(reader)) {
                continue;
            }
            let mut missing = self.missing_in(visit);
            missing.retain(|id| self.was_at_hand(*id, reader, visit.time.start));
            if !missing.is_empty() {
                let text = if has_gap { "shows a gap, but a member has" } else { "shows no gap, but lacks" };
                return self.fail(Promise::Completeness, visit.time.end, reader, text, &missing);
            }
        }
        Ok(())
    }

    /// Rule 5: a reader that begins now gets each new message of a connected member at once, whatever its node fetches.
    pub(super) fn check_promptness(&self, reader: usize) -> Verdict {
        let record = self.record;
        for visit in record.devices[reader].visits.iter().filter(|visit| visit.start == Start::Now) {
            let deliveries = identified(record, &visit.events);
            let mut delayed: Vec<_> = record.all_messages().collect();
            delayed.retain(|&id| {
                let sent = record.message(id).time;
                let deadline = sent + LIVE_TIME;
                visit.time.start < sent
                    && deadline <= visit.time.end
                    && record.is_accepted(id)
                    && self.were_connected(reader, id, deadline)
                    && !deliveries.iter().any(|delivery| delivery.id == id && delivery.event.time <= deadline)
            });
            self.forbid(Promise::Promptness, reader, "lets a reader that began now wait for", &delayed)?;
        }
        Ok(())
    }

    fn may_need_repair(&self, device: usize) -> bool {
        let cannot_write =
            |kind: &FaultKind| matches!(kind, FaultKind::FullDisk { .. } | FaultKind::FailingDisk(_));
        self.has_lost_stored(device, Duration::ZERO) || self.record.has_had(device, cannot_write)
    }

    /// Lists the acknowledged messages of the kind that a visitor has asked for, and that it has not got.
    fn missing_in(&self, visit: &Visit) -> Vec<MessageId> {
        let record = self.record;
        let shown: BTreeSet<_> =
            identified(record, &visit.events).iter().map(|delivery| delivery.id).collect();
        let mut missing: Vec<_> = record.all_messages().collect();
        missing.retain(|&id| {
            let message = record.message(id);
            let is_replaced = message.is_retained && shown.iter().any(|other| self.may_replace(*other, id));
            message.is_retained == (visit.start == Start::Retained)
                && record.is_accepted(id)
                && self.is_in_room(id.author)
                && !shown.contains(&id)
                && !is_replaced
        });
        missing
    }

    /// Returns whether a node had stored a message by some time, or has just had the time to fetch it from a member.
    fn was_at_hand(&self, id: MessageId, reader: usize, time: Duration) -> bool {
        let since = time.saturating_sub(FETCH_TIME);
        let receipt = |device: usize| self.receipts[device].get(&id).copied().filter(|at| *at <= since);
        let can_serve = |holder: usize| {
            receipt(holder).is_some_and(|received| self.has_to_hold(holder, id, received, time))
                && self.is_in_room(holder)
                && self.record.were_undisturbed([reader, holder], since..time)
        };
        receipt(reader).is_some_and(|received| self.has_stored(reader, id, received, time))
            || self.other_members(reader).any(can_serve)
    }

    /// Returns whether a node has reported a message's author as online before the message, and nothing worse than a
    /// slow link has come between them until `end`.
    fn were_connected(&self, reader: usize, id: MessageId, end: Duration) -> bool {
        let record = self.record;
        let message = record.message(id);
        let author = record.devices[id.author].runs[message.run].peer_id.as_deref();
        let mut events = record.devices[reader].runs.iter().flat_map(|run| &run.output);
        let is_slow_link = |kind: &FaultKind| matches!(kind, FaultKind::SlowLink { .. });
        self.is_in_room(reader)
            && self.is_in_room(id.author)
            && events.any(|event| {
                event.is("member_joined")
                    && Some(event.text("peerId")) == author
                    && event.time < message.time
                    && record.were_undisturbed_but([reader, id.author], event.time..end, is_slow_link)
            })
    }
}
