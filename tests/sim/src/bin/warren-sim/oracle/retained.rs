//! An acknowledged retained message stays until a later one replaces it, and all devices end with the same ones.

use std::collections::BTreeMap;

use super::{Oracle, Promise, Verdict};
use crate::{plan::OWNER, record::MessageId};

impl Oracle<'_> {
    /// Checks that a device has each acknowledged retained message, a later one of its author, or one of another author.
    pub(super) fn check_retained_stay(&self, reader: usize) -> Verdict {
        let record = self.record;
        if !self.is_in_room(reader) {
            return Ok(());
        }
        let mut lost = Vec::new();
        for author in (0..record.devices.len()).filter(|author| self.is_in_room(*author)) {
            for id in record.messages_of(author) {
                let message = record.message(id);
                let retained = record.devices[reader].retained.get(&message.subject);
                let kept = retained.and_then(|text| record.identify(text));
                if self.has_to_retain(reader, id)
                    && !self.may_have_dropped_successor(reader, id)
                    && kept.is_none_or(|kept| kept.author == author && kept < id)
                {
                    lost.push(id);
                }
            }
        }
        if lost.is_empty() {
            return Ok(());
        }
        self.fail(Promise::RetainedStays, record.end, reader, "no longer retains", &lost)
    }

    /// Compares a device's retained messages with those of the first device, or for a leaf with those of its hub.
    pub(super) fn check_retained_agree(&self, reader: usize) -> Verdict {
        let record = self.record;
        let other = if self.is_leaf(reader) { record.plan.hub } else { OWNER };
        if !self.is_in_room(reader)
            || ![reader, other].iter().all(|device| self.has_room_for_retained(*device))
        {
            return Ok(());
        }
        let [own, expected] = [reader, other].map(|device| {
            let retained = record.devices[device].retained.iter();
            let relevant =
                retained.filter(|(subject, _)| !self.is_leaf(reader) || subject.starts_with("all/"));
            relevant.filter(|(_, text)| record.identify(text).is_some()).collect::<BTreeMap<_, _>>()
        });
        // Members that miss the messages of a removed one may not fetch them.
        let is_of_removed =
            |text: &&String| record.identify(text).is_some_and(|id| !self.is_in_room(id.author));
        if own == expected || own.values().chain(expected.values()).any(is_of_removed) {
            return Ok(());
        }
        let text = format!("retains {own:?}, but {} retains {expected:?}", record.name(other));
        self.fail(Promise::RetainedAgree, record.end, reader, &text, &[])
    }

    fn has_to_retain(&self, reader: usize, id: MessageId) -> bool {
        let message = self.record.message(id);
        let receipt = self.receipts[reader].get(&id);
        let is_held = receipt.is_some_and(|time| self.has_to_hold(reader, id, *time, self.record.end));
        let is_in_reach = self.is_kept(id) || (is_held && !self.is_leaf(reader));
        message.is_retained
            && self.record.is_accepted(id)
            && self.is_meant_for(id, reader)
            && ((id.author == reader && self.is_kept(id))
                || (is_in_reach && self.has_room_for_retained(reader)))
    }

    /// Returns whether another author has written the same subject, whose message a device had no room to keep.
    fn may_have_dropped_successor(&self, reader: usize, id: MessageId) -> bool {
        let subject = &self.record.message(id).subject;
        let mut received = self.receipts[reader].keys();
        !self.has_room_for_retained(reader)
            && received
                .any(|other| other.author != id.author && self.record.message(*other).subject == *subject)
    }

    /// Returns whether the retained messages of all other devices fit into a device's memory or onto its disk.
    fn has_room_for_retained(&self, device: usize) -> bool {
        let plan = &self.record.plan.devices[device];
        !plan.has_small_history() && !plan.has_small_disk
    }
}
