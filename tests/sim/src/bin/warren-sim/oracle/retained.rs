//! An acknowledged retained message stays until a later one replaces it, and all devices end with the same ones.

use std::collections::BTreeMap;

use super::{Delivery, Oracle, Promise, Verdict};
use crate::{plan::OWNER, record::MessageId};

impl Oracle<'_> {
    pub(super) fn check_retained_stay(&self, reader: usize) -> Verdict {
        self.forbid(Promise::RetainedStays, reader, "no longer retains", &self.lost_retained(reader))
    }

    /// Lists the acknowledged retained messages of which a device has neither the message nor a replacement at the end.
    pub(super) fn lost_retained(&self, reader: usize) -> Vec<MessageId> {
        let record = self.record;
        let mut lost: Vec<_> = record.all_messages().collect();
        lost.retain(|&id| {
            let retained = record.devices[reader].retained.get(&record.message(id).subject);
            let kept = retained.and_then(|text| record.identify(text));
            self.is_in_room(reader)
                && self.is_in_room(id.author)
                && self.has_to_retain(reader, id)
                && !self.may_have_dropped_successor(reader, id)
                && kept.is_none_or(|kept| kept != id && !self.may_replace(kept, id))
        });
        lost
    }

    /// Returns whether a message has the subject of another, and is a later one of its author or one of another author.
    pub(super) fn may_replace(&self, new: MessageId, old: MessageId) -> bool {
        self.record.message(new).subject == self.record.message(old).subject
            && (new.author != old.author || new > old)
    }

    /// Finds a retained message that a leaf gets although it still has a later one of that author and subject.
    pub(super) fn older_setting(&self, leaf: usize) -> Option<&Delivery<'_>> {
        let record = self.record;
        if !self.is_leaf(leaf) {
            return None;
        }
        let mut current = BTreeMap::new();
        self.deliveries[leaf].iter().filter(|delivery| record.message(delivery.id).is_retained).find(|new| {
            current.insert(&record.message(new.id).subject, *new).is_some_and(|old: &Delivery<'_>| {
                old.id.author == new.id.author
                    && old.id > new.id
                    && self.has_to_hold(leaf, old.id, old.event.time, new.event.time)
            })
        })
    }

    /// Compares a device's retained messages with those of the first device, or for a leaf with those of its hub.
    pub(super) fn check_retained_agree(&self, reader: usize) -> Verdict {
        let record = self.record;
        let other = if self.is_leaf(reader) { record.plan.hub } else { OWNER };
        if !self.is_in_room(reader) || [reader, other].iter().any(|device| self.has_small_bound(*device)) {
            return Ok(());
        }
        self.forbid(
            Promise::RetainedAgree,
            reader,
            "leaves its MQTT client with",
            &self.stale_in_mqtt(reader),
        )?;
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
        let is_held = |holder: usize| {
            let receipt = self.receipts[holder].get(&id);
            self.is_in_room(holder)
                && !self.has_small_bound(holder)
                && receipt.is_some_and(|time| self.has_to_hold(holder, id, *time, self.record.end))
        };
        let is_own = id.author == reader;
        // A hub does not send a leaf's own messages back to it.
        let can_fetch = !self.has_small_bound(reader) && !(is_own && self.is_leaf(reader));
        let is_in_reach = if self.is_kept(id) {
            is_own || can_fetch
        } else {
            can_fetch && (0..self.record.devices.len()).any(is_held)
        };
        message.is_retained && self.record.is_accepted(id) && self.is_meant_for(id, reader) && is_in_reach
    }

    /// Returns whether another author has written the same subject, whose message a device had no room to keep.
    fn may_have_dropped_successor(&self, reader: usize, id: MessageId) -> bool {
        let subject = &self.record.message(id).subject;
        let mut received = self.receipts[reader].keys();
        self.has_small_bound(reader)
            && received
                .any(|other| other.author != id.author && self.record.message(*other).subject == *subject)
    }
}
