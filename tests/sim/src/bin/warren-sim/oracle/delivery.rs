//! Each message arrives once and in order, or a gap reports it, and no gap is needless.

use std::{collections::BTreeMap, time::Duration};

use warren_sim::Event;

use super::{Delivery, FETCH_TIME, Oracle, Promise, Verdict, identified};
use crate::{
    plan::{FaultKind, Role, Storage},
    record::{MessageId, Outcome, RunEnd},
};

/// A node waits 20 s for messages that it knows to be missing, and a cursor 10 s for the end of a run.
const GAP_WAIT: Duration = Duration::from_secs(9);

/// The messages that a reader gets from one peer, and the gaps that name that peer.
struct Source<'a> {
    /// The device whose node has published the messages in the room. For a leaf's messages that is the hub.
    publisher: usize,
    messages: Vec<MessageId>,
    gaps: Vec<&'a Event>,
}

impl Source<'_> {
    fn reported_count(&self) -> usize {
        self.gaps.iter().map(|gap| gap["count"].as_u64().unwrap_or(0) as usize).sum()
    }

    fn unknown_gap(&self) -> Option<&Event> {
        self.gaps.iter().copied().find(|gap| gap.flag("unknown"))
    }
}

impl<'a> Oracle<'a> {
    /// Checks that no reader of a device gets a message twice, and that its history lists none twice.
    ///
    /// A repeat under the same ID at a restored node is left to `check_once`, since no identity has changed.
    pub(super) fn check_repeats(&self, reader: usize, promise: Promise) -> Verdict {
        let record = self.record;
        let device = &record.devices[reader];
        for (first, again) in self.repeats(reader) {
            if first.event["messageId"] != again.event["messageId"] {
                return self.fail(
                    promise,
                    again.event.time,
                    reader,
                    "gets again under a new ID",
                    &[again.id],
                );
            }
            if !self.was_restored(reader, first.event.time) {
                return self.fail(promise, again.event.time, reader, "gets a second time", &[again.id]);
            }
        }
        let repeated = device.history.iter().filter(|(_, count)| **count > 1);
        let mut repeated: Vec<_> = repeated.filter_map(|(text, _)| record.identify(text)).collect();
        repeated.retain(|id| !record.message(*id).is_retained);
        self.forbid(promise, reader, "lists twice in its history", &repeated)
    }

    pub(super) fn check_once(&self, reader: usize) -> Verdict {
        match self.repeats(reader).first() {
            Some((_, again)) => {
                self.fail(Promise::Once, again.event.time, reader, "gets a second time", &[again.id])
            }
            None => Ok(()),
        }
    }

    pub(super) fn check_order(&self, reader: usize) -> Verdict {
        let mut latest = BTreeMap::new();
        for delivery in &self.deliveries[reader] {
            let id = delivery.id;
            let is_repeat = self.delivery(reader, id).is_some_and(|first| first.event != delivery.event);
            if is_repeat || self.record.message(id).is_retained || delivery.event.flag("unordered") {
                continue;
            }
            // An ephemeral member is a new author at each start, also for a leaf.
            let run = &self.record.devices[id.author].runs[self.record.message(id).run];
            let latest = latest.entry(&run.peer_id).or_insert(id);
            if id < *latest {
                let text = "gets out of order, and unmarked,";
                return self.fail(Promise::InOrder, delivery.event.time, reader, text, &[*latest, id]);
            }
            *latest = id;
        }
        Ok(())
    }

    /// Checks that gaps account for all messages that a reader is owed and has not got.
    pub(super) fn check_losses(&self, reader: usize) -> Verdict {
        if !self.is_in_room(reader) {
            return Ok(());
        }
        for source in self.sources(reader) {
            let mut lost = source.messages.clone();
            lost.retain(|id| self.is_owed(*id, reader) && self.delivery(reader, *id).is_none());
            if source.unknown_gap().is_some() {
                lost.retain(|id| !self.may_vanish_uncounted(*id, reader));
            }
            let reported = source.reported_count();
            // A leaf's gap is one line of its hub, and a reader can miss that line like any other.
            if reported > 0 && reader != self.record.plan.hub {
                let has_reached_hub = |id: MessageId| self.delivery(self.record.plan.hub, id).is_some();
                lost.retain(|id| !self.is_leaf(id.author) || self.is_kept(*id) || has_reached_hub(*id));
            }
            if lost.len() > reported {
                let text = format!("has gaps for {reported} messages, but never gets");
                return self.fail(
                    Promise::DeliveredOrReported,
                    self.record.message(lost[0]).time,
                    reader,
                    &text,
                    &lost,
                );
            }
        }
        Ok(())
    }

    pub(super) fn check_gaps(&self, reader: usize) -> Verdict {
        if !self.is_in_room(reader) || self.is_leaf(reader) {
            return Ok(());
        }
        for source in self.sources(reader).iter().filter(|source| !source.gaps.is_empty()) {
            self.check_gap_sizes(reader, source)?;
            for id in source.messages.iter().copied().filter(|id| !self.has_in_order(reader, *id)) {
                let Some(time) = self.gap_time(id, reader, source) else { continue };
                if self.is_given_up_early(id, reader, time) {
                    return self.fail(Promise::NoNeedlessGap, time, reader, "does not wait for", &[id]);
                }
                if let Some(holder) = self.holder_in_reach(id, reader, time) {
                    let text = format!("reports a gap although it can ask {} for", self.record.name(holder));
                    return self.fail(Promise::NoNeedlessGap, time, reader, &text, &[id]);
                }
            }
        }
        Ok(())
    }

    /// Lists each repeated delivery to one of a device's readers, after the first delivery of that message.
    ///
    /// Retained messages are exempt. A node sends one again if an older one has beaten it, and a hub after a leaf's restart.
    fn repeats(&self, reader: usize) -> Vec<(Delivery<'a>, Delivery<'a>)> {
        let record = self.record;
        let device = &record.devices[reader];
        let outputs = device.runs.iter().map(|run| &run.output);
        let visits = device.visits.iter().map(|visit| &visit.events);
        let mut repeats = Vec::new();
        for events in [&device.events].into_iter().chain(outputs).chain(visits) {
            let mut firsts = BTreeMap::new();
            for delivery in identified(record, events) {
                if let Some(&first) = firsts.get(&delivery.id) {
                    repeats.push((first, delivery));
                } else if !record.message(delivery.id).is_retained {
                    firsts.insert(delivery.id, delivery);
                }
            }
        }
        repeats
    }

    /// Checks that gaps count no more messages than are missing, and that one of unknown size has a cause.
    fn check_gap_sizes(&self, reader: usize, source: &Source<'_>) -> Verdict {
        let record = self.record;
        let may_exist = |id: &&MessageId| record.message(**id).outcome != Outcome::Refused;
        let missing =
            source.messages.iter().filter(may_exist).filter(|id| !self.has_in_order(reader, **id)).count();
        // A broker publishes messages of its own, and a node may repeat its retained messages.
        let has_others = record.plan.devices[source.publisher].is_broker
            || source.messages.iter().any(|id| record.message(*id).is_retained);
        if source.reported_count() > missing && !has_others {
            let text = format!(
                "lacks {missing} messages of {}, but has gaps for {}",
                record.name(source.publisher),
                source.reported_count()
            );
            return self.fail(Promise::NoNeedlessGap, source.gaps[0].time, reader, &text, &[]);
        }
        let mut authors =
            record.plan.leaves().filter(|_| source.publisher == record.plan.hub).chain([source.publisher]);
        if let Some(gap) = source.unknown_gap()
            && !authors.any(|author| self.may_have_lost_count(author))
            && !self.has_small_history()
        {
            let text = format!(
                "gets a gap of unknown size, although {} has lost nothing",
                record.name(source.publisher)
            );
            return self.fail(Promise::NoNeedlessGap, gap.time, reader, &text, &[]);
        }
        Ok(())
    }

    /// Returns when a reader was told that a message will not come, if that is clear.
    fn gap_time(&self, id: MessageId, reader: usize, source: &Source<'_>) -> Option<Duration> {
        let ordered = self.deliveries[reader].iter().filter(|delivery| !delivery.event.flag("unordered"));
        let of_author = ordered.filter(|delivery| delivery.id.author == id.author);
        let after =
            of_author.clone().filter(|delivery| delivery.id < id).map(|delivery| delivery.event.time).max();
        let before = of_author.filter(|delivery| delivery.id > id).map(|delivery| delivery.event.time).min();
        let between = after.unwrap_or_default()..=before.unwrap_or(Duration::MAX);
        let mut gaps = source.gaps.iter().filter(|gap| !gap.flag("unknown") && between.contains(&gap.time));
        let gap = gaps.next()?;
        gaps.next().is_none().then_some(gap.time)
    }

    /// Returns whether a node has reported a gap for a stored message before it can have missed that message for long.
    fn is_given_up_early(&self, id: MessageId, reader: usize, gap_time: Duration) -> bool {
        let record = self.record;
        let message = record.message(id);
        self.is_owed(id, reader)
            && self.is_kept(id)
            && self.is_in_room(id.author)
            && !self.is_leaf(id.author)
            && !record.plan.devices[reader].has_small_history()
            && record.next_idle_days(message.time).is_none_or(|days| gap_time < days)
            && gap_time < record.first_contact(id.author, message.time) + GAP_WAIT
    }

    /// Finds a member that has had a message for a while, and that the reader's node could have asked for as long.
    fn holder_in_reach(&self, id: MessageId, reader: usize, gap_time: Duration) -> Option<usize> {
        let record = self.record;
        let since = gap_time.checked_sub(FETCH_TIME)?;
        let is_slow = record.has_had(reader, |kind| matches!(kind, FaultKind::SlowReaders(_)));
        if record.plan.devices[reader].has_small_history() || is_slow || !self.is_in_room(id.author) {
            return None;
        }
        (0..record.devices.len()).find(|&holder| {
            let Some(delivery) = self.delivery(holder, id) else { return false };
            let received = delivery.event.time;
            holder != reader
                && received <= since
                && self.has_to_hold(holder, id, received, gap_time)
                // A retained message ages like any other once it is replaced.
                && gap_time < self.expiry(holder, id)
                && !self.is_leaf(holder)
                && self.is_in_room(holder)
                && record.were_undisturbed([reader, holder], since..gap_time)
        })
    }

    /// Groups the messages and gaps for a reader by the peer that they come from. A leaf has only one group.
    fn sources(&self, reader: usize) -> Vec<Source<'a>> {
        let record = self.record;
        let mut sources: BTreeMap<&str, Source<'_>> = BTreeMap::new();
        for id in record.all_messages() {
            if let Some(peer) = self.publishing_peer(id, reader)
                && self.is_meant_for(id, reader)
            {
                let source = Source { publisher: self.publisher(id), messages: Vec::new(), gaps: Vec::new() };
                sources.entry(peer).or_insert(source).messages.push(id);
            }
        }
        for gap in record.devices[reader].events.iter().filter(|event| event.is("gap")) {
            if let Some(source) = sources.get_mut(if self.is_leaf(reader) { "" } else { gap.text("peerId") })
            {
                source.gaps.push(gap);
            }
        }
        sources.into_values().collect()
    }

    /// Returns the peer ID under which a member gets a message. For a leaf it is empty.
    pub(super) fn publishing_peer(&self, id: MessageId, reader: usize) -> Option<&'a str> {
        let record = self.record;
        let run = match self.is_leaf(id.author) {
            _ if self.is_leaf(reader) => return Some(""),
            true => &record.devices[record.plan.hub].runs[0],
            false => &record.devices[id.author].runs[record.message(id).run],
        };
        run.peer_id.as_deref()
    }

    /// Returns whether a reader has to get a message, or a gap for it.
    pub(super) fn is_owed(&self, id: MessageId, reader: usize) -> bool {
        let record = self.record;
        let message = record.message(id);
        // Until its first delivery, a reader may not be told of messages that nobody has kept.
        let is_reading = record.devices[reader].reading_since.is_some_and(|since| since < message.time);
        let has_read = self.deliveries[reader].first().is_some_and(|first| first.event.time <= message.time);
        let has_begun = has_read || (is_reading && self.is_kept(id));
        // A retained message may be replaced before it is fetched.
        if !record.is_accepted(id) || message.is_retained || !has_begun {
            return false;
        }
        if self.is_leaf(reader) && id.author == reader {
            return self.is_kept(id);
        }
        if self.is_leaf(reader) {
            let is_enrolled = self.deliveries[reader]
                .iter()
                .any(|delivery| delivery.id.author != reader && delivery.event.time <= message.time);
            return is_enrolled && self.delivery(record.plan.hub, id).is_some();
        }
        // If an author never returns, nobody learns of its last messages.
        let device = &record.devices[id.author];
        let is_gone =
            record.plan.devices[id.author].role == Role::Ephemeral && device.runs[message.run].end.is_some();
        let is_followed = self.deliveries[reader].iter().any(|later| {
            later.id.author == id.author
                && later.id > id
                && record.message(later.id).run == message.run
                // A restored hub publishes a setting that its leaves return as a message of its own.
                && Some(later.event.text("peerId")) == self.publishing_peer(id, reader)
        });
        is_followed || (!is_gone && self.is_in_room(id.author))
    }

    /// Returns whether a gap of unknown size can stand for a message.
    fn may_vanish_uncounted(&self, id: MessageId, reader: usize) -> bool {
        !self.is_kept(id) || self.has_small_history() || self.is_leaf(reader)
    }

    /// Returns whether a node may not know how many messages it has published.
    fn may_have_lost_count(&self, author: usize) -> bool {
        let record = self.record;
        let device = &record.devices[author];
        let ends = device.runs.iter().filter_map(|run| run.end);
        let is_unsynced = record.plan.devices[author].storage != Storage::Synced;
        let has_crashed = ends.clone().any(|(_, end)| end != RunEnd::Stopped || self.is_leaf(author));
        let has_bad_disk = record.has_had(author, FaultKind::concerns_disk) && ends.count() > 0;
        (is_unsynced && has_crashed)
            || has_bad_disk
            || !device.restores.is_empty()
            || !device.damages.is_empty()
    }

    fn has_small_history(&self) -> bool {
        self.record.plan.devices.iter().any(|device| device.has_small_history())
    }

    pub(super) fn has_in_order(&self, reader: usize, id: MessageId) -> bool {
        self.delivery(reader, id).is_some_and(|delivery| !delivery.event.flag("unordered"))
    }
}
