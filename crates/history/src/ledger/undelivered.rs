//! Records which stored messages of a room have yet to reach their receivers, so that age does not delete
//! them. There are five kinds:
//!
//! - A member's own messages, until another member has fetched them.
//! - In a private room, its [`Readings`], until all permanent members have them.
//! - The messages in the outbox, until they are confirmed.
//! - A leaf's messages, until its hub has stored them.
//! - At a hub, the commands that a leaf has not acknowledged.
//!
//! The record is a part of the room's [`Ledger`], so one commit stores it together with the messages. It
//! describes ranges, and may cover some messages that need no keeping.

use std::ops::Range;

use warren_model::{
    Mask, Timestamp,
    cursor::Author,
    dating::{LONGEST, Steady},
};

use super::{
    Ledger,
    link_progress::{LeafLinkStates, LinkProgress},
    readings::Readings,
};
use crate::Entry;

/// Maximum number of ranges with commands, at about 16 bytes each in every commit. Beyond this number the
/// closest ranges are merged, so the hub also keeps the messages between them.
const MAX_COMMAND_SPANS: usize = 128;

/// Number of new ranges after which the acknowledged ones are dropped. That takes a pass over all leaves.
const SPANS_PER_REVIEW: usize = 16;

/// Maximum number of [`Reach`]es: one for each member that has lately returned from a long outage. Beyond this
/// number the oldest two are merged.
const MAX_REACHES: usize = 8;

/// The messages of one room that are exempt from expiry.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Undelivered {
    /// This node.
    #[prost(fixed64, tag = "1")]
    pub author: Author,
    /// When this node wrote the messages that no other member is known to have.
    #[prost(message, optional, tag = "2")]
    waiting: Option<Period>,
    /// The periods whose messages have waited for more than half of the age limit, so at most three. Their
    /// age counts from their delivery, since the receiver may crash before it has stored them.
    #[prost(message, repeated, tag = "3")]
    delivered_late: Vec<Period>,
    /// At a leaf: the offset from which on the hub lacks the log.
    #[prost(uint64, optional, tag = "4")]
    for_hub_from: Option<u64>,
    /// At a hub: where the log has commands that a leaf may lack, sorted by their starts.
    #[prost(message, repeated, tag = "5")]
    commands: Vec<CommandSpan>,
    /// Whether another member that stays in the room has ever compared its history with this node's.
    #[prost(bool, tag = "6")]
    pub has_met_member: bool,
    /// When the first of the [queued](Ledger::queued) messages was written, in milliseconds since 1970.
    #[prost(uint64, tag = "7")]
    pub first_queued_ms: u64,
    /// While the outbox has signed messages: a time before the first of them was written.
    #[prost(sint64, optional, tag = "8")]
    pub outbox_since: Option<Steady>,
    /// How far comparisons by time reach back for the sake of other members' messages, the oldest record first.
    #[prost(message, repeated, tag = "9")]
    reaches: Vec<Reach>,
    /// `None` until this node has written a message with a subject in a private room.
    #[prost(message, optional, tag = "10")]
    pub readings: Option<Readings>,
}

/// An extension of the comparisons by time to messages that have waited long at a neighbour.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Reach {
    /// The timestamp of the first of those messages, in milliseconds since 1970.
    #[prost(uint64, tag = "1")]
    from_ms: u64,
    /// When the extension ends.
    #[prost(sint64, tag = "2")]
    until: Steady,
}

/// The fields of a stored message that decide whether it is undelivered.
pub struct StoredMessage {
    pub author: Author,
    pub has_subject: bool,
    pub written_at: Steady,
    /// Empty if the message is not in the log yet.
    pub offsets: Range<u64>,
}

/// The times of the first and the last of some messages.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Period {
    #[prost(sint64, tag = "1")]
    first: Steady,
    #[prost(sint64, tag = "2")]
    last: Steady,
    /// When a member fetched the messages. Unused while they wait.
    #[prost(sint64, tag = "3")]
    delivered_at: Steady,
}

/// A range of offsets with commands.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct CommandSpan {
    #[prost(uint64, tag = "1")]
    start: u64,
    #[prost(uint64, tag = "2")]
    end: u64,
    /// The [scope](LinkProgress::scope) of the leaf that the commands are for, or `None` for any leaf.
    #[prost(fixed32, optional, tag = "3")]
    scope: Option<u32>,
    /// The form in which a private room stores `scope`.
    #[prost(fixed64, optional, tag = "4")]
    masked_scope: Option<u64>,
}

impl Undelivered {
    /// Derives the record from a stored ledger that lacks it. `has_met_member` is whether that ledger knows
    /// a neighbour.
    pub(super) fn derive(ledger: &Ledger, has_met_member: bool) -> Self {
        let mut undelivered = Undelivered { has_met_member, ..Undelivered::default() };
        let links = &ledger.leaf_links;
        if let Some(hub) = links.get(LinkProgress::HUB) {
            undelivered.for_hub_from = (ledger.queued > 0).then_some(hub.acknowledged_offset);
            return undelivered;
        }
        if ledger.queued > 0 && (has_met_member || ledger.queued_since.is_some()) {
            undelivered.add_own(ledger.queued_since.unwrap_or(-LONGEST));
            undelivered.add_own(ledger.runs().map(|run| run.last_written_at).max().unwrap_or_default());
        }
        if let Some(first) = links.links.iter().filter_map(|link| link.first_unacknowledged_command).min() {
            undelivered.add_command(first..ledger.counts.length, None, links);
        }
        undelivered
    }

    /// Whether a message is exempt from expiry.
    pub fn keeps(&self, message: &StoredMessage) -> bool {
        let is_in_periods = message.author == self.author && self.keeps_own(message.written_at);
        is_in_periods || self.is_kept_reading(message) || self.is_for_hub(message) || self.is_command(message)
    }

    /// Whether a message is a reading of this node that is kept for a permanent member.
    pub fn is_kept_reading(&self, message: &StoredMessage) -> bool {
        message.author == self.author && message.has_subject && self.keeps_reading(message.written_at)
    }

    /// Whether a reading of this node with this time of writing is kept for a permanent member.
    pub fn keeps_reading(&self, written_at: Steady) -> bool {
        self.readings.as_ref().and_then(Readings::kept_from).is_some_and(|from| written_at >= from)
    }

    /// Whether a message of this node with this time of writing is exempt from expiry.
    pub fn keeps_own(&self, written_at: Steady) -> bool {
        self.periods().any(|period| period.contains(written_at))
            || self.outbox_since.is_some_and(|since| written_at >= since)
    }

    /// Whether a message certainly still waits for its receiver. Without a [queue](Ledger::queued), gossip
    /// has most likely delivered this node's messages, and only the confirmation is missing.
    pub fn is_waiting(&self, message: &StoredMessage, has_queue: bool) -> bool {
        let is_queued = has_queue
            && message.author == self.author
            && self.waiting.is_some_and(|period| period.contains(message.written_at));
        is_queued || self.is_for_hub(message) || self.is_command(message)
    }

    /// Whether a message may be a command that a leaf lacks.
    pub(crate) fn is_command(&self, message: &StoredMessage) -> bool {
        self.has_command_at(&message.offsets)
    }

    /// Whether the log may have a command at these offsets that a leaf lacks.
    pub fn has_command_at(&self, offsets: &Range<u64>) -> bool {
        self.commands.iter().any(|span| span.overlaps(offsets))
    }

    pub fn has_commands(&self) -> bool {
        !self.commands.is_empty()
    }

    /// Whether the log may have had an unacknowledged command for one of these scopes at these offsets.
    pub fn has_command_for(&self, scopes: &[u32], offsets: &Range<u64>) -> bool {
        let is_addressed = |span: &CommandSpan| span.scope.is_none_or(|scope| scopes.contains(&scope));
        self.commands.iter().any(|span| span.overlaps(offsets) && is_addressed(span))
    }

    /// Converts the scopes to their stored form.
    pub(super) fn apply_mask(&mut self, mask: Mask) {
        for span in &mut self.commands {
            span.masked_scope = span.scope.take().map(|scope| mask.apply(scope.into()));
        }
    }

    /// Reverses [`Self::apply_mask`].
    pub(super) fn remove_mask(&mut self, mask: Mask) {
        for span in &mut self.commands {
            span.scope =
                span.scope.or(span.masked_scope.take().and_then(|scope| mask.remove_from_short(scope)));
        }
    }

    /// Returns when this node wrote the first message that it keeps for other members.
    pub fn kept_since(&self) -> Option<Steady> {
        self.periods().map(|period| period.first).chain(self.outbox_since).min()
    }

    /// Returns the timestamp to which comparisons by time reach back for other members' messages.
    pub fn reach(&self, now: Steady) -> Option<Timestamp> {
        let current = self.reaches.iter().filter(|reach| now < reach.until);
        current.map(|reach| Timestamp::from_ms(reach.from_ms)).min()
    }

    /// Makes comparisons by time reach back to the timestamp `from`, for a duration in milliseconds.
    pub fn reach_back(&mut self, from: Timestamp, now: Steady, duration: Steady) {
        self.reaches.retain(|reach| now < reach.until && reach.from_ms < from.ms());
        self.reaches.push(Reach { from_ms: from.ms(), until: now.saturating_add(duration) });
        if self.reaches.len() > MAX_REACHES {
            let oldest = self.reaches.remove(0);
            self.reaches[0].from_ms = oldest.from_ms;
        }
    }

    /// Records a message that this node has written for other members.
    pub fn add_own(&mut self, written_at: Steady) {
        let period =
            self.waiting.get_or_insert(Period { first: written_at, last: written_at, delivered_at: 0 });
        period.first = period.first.min(written_at);
        period.last = period.last.max(written_at);
    }

    /// Records a message that this leaf has written for its hub.
    pub fn add_for_hub(&mut self, offset: u64) {
        self.for_hub_from.get_or_insert(offset);
    }

    /// Records a command for the leaves with this scope, or else for all leaves.
    pub fn add_command(&mut self, offsets: Range<u64>, scope: Option<u32>, links: &LeafLinkStates) {
        if let Some(last) = self.commands.last_mut()
            && (last.scope, last.masked_scope) == (scope, None)
            && last.end >= offsets.start
        {
            last.end = last.end.max(offsets.end);
            return;
        }
        self.commands.push(CommandSpan { start: offsets.start, end: offsets.end, scope, masked_scope: None });
        if self.commands.len() > MAX_COMMAND_SPANS || self.commands.len().is_multiple_of(SPANS_PER_REVIEW) {
            self.drop_acknowledged_commands(links);
            while self.commands.len() > MAX_COMMAND_SPANS - SPANS_PER_REVIEW {
                self.merge_closest_commands();
            }
        }
    }

    /// Records that a member has fetched all that this node wrote before the time `before`. Returns whether
    /// that has changed the record.
    pub fn on_delivered(&mut self, before: Steady, now: Steady, age_limit_ms: Steady) -> bool {
        // Only a node that is no longer a leaf has members.
        let was_leaf = self.for_hub_from.take().is_some();
        let Some(waiting) = self.waiting.take_if(|waiting| waiting.first < before) else { return was_leaf };
        if waiting.last >= before {
            self.waiting = Some(Period { first: before, ..waiting });
        }
        self.drop_periods_delivered_before(now - age_limit_ms);
        if now - waiting.first > age_limit_ms / 2 {
            let last = waiting.last.min(before - 1);
            self.delivered_late.push(Period { first: waiting.first, last, delivered_at: now });
        }
        true
    }

    /// Records that the hub has stored the log up to `offset`. `is_all` is whether no message remains queued.
    pub fn on_hub_stored(&mut self, offset: u64, is_all: bool) {
        // A node has such a period from the time before it knew that it is a leaf.
        let had_period = self.waiting.take().is_some();
        let is_keeping = had_period || self.for_hub_from.is_some();
        self.for_hub_from = (is_keeping && !is_all).then_some(offset);
    }

    /// Ends the exemption of the messages that were delivered late, and before `time`.
    pub fn drop_periods_delivered_before(&mut self, time: Steady) {
        self.delivered_late.retain(|period| period.delivered_at >= time);
    }

    /// Ends the exemption of the commands that all their leaves have acknowledged.
    pub fn drop_acknowledged_commands(&mut self, links: &LeafLinkStates) {
        self.commands.retain(|span| {
            let mut addressed =
                links.links.iter().filter(|link| span.scope.is_none_or(|scope| scope == link.scope));
            addressed.any(|link| link.first_unacknowledged_command.is_some_and(|offset| offset < span.end))
        });
    }

    /// Adds the record of a ledger whose log is appended to this one's at the offset `length`.
    pub(super) fn append(&mut self, later: &Undelivered, length: u64) {
        for period in later.periods() {
            self.add_own(period.first);
            self.add_own(period.last);
        }
        if let Some(offset) = later.for_hub_from {
            self.add_for_hub(length + offset);
        }
        match (&mut self.readings, &later.readings) {
            (Some(readings), Some(later)) => readings.append(later),
            (None, later) => self.readings.clone_from(later),
            (Some(_), None) => {}
        }
        self.has_met_member |= later.has_met_member;
        self.outbox_since = self.outbox_since.or(later.outbox_since);
    }

    /// Converts the times to a steady clock that is `by` milliseconds ahead.
    pub(super) fn shift(&mut self, by: Steady) {
        for period in self.waiting.iter_mut().chain(&mut self.delivered_late) {
            period.first += by;
            period.last += by;
            period.delivered_at += by;
        }
        self.outbox_since = self.outbox_since.map(|since| since + by);
        if let Some(readings) = &mut self.readings {
            readings.shift(by);
        }
        for reach in &mut self.reaches {
            reach.until = reach.until.saturating_add(by);
        }
    }

    fn periods(&self) -> impl Iterator<Item = &Period> {
        self.waiting.iter().chain(&self.delivered_late)
    }

    fn is_for_hub(&self, message: &StoredMessage) -> bool {
        self.for_hub_from.is_some_and(|offset| message.offsets.end > offset)
    }

    fn merge_closest_commands(&mut self) {
        let distance = |at: &usize| self.commands[*at].start.saturating_sub(self.commands[*at - 1].end);
        let Some(at) = (1..self.commands.len()).min_by_key(distance) else { return };
        let second = self.commands.remove(at);
        let first = &mut self.commands[at - 1];
        first.start = first.start.min(second.start);
        first.end = first.end.max(second.end);
        if (first.scope, first.masked_scope) != (second.scope, second.masked_scope) {
            first.scope = None;
            first.masked_scope = None;
        }
    }
}

impl StoredMessage {
    pub fn of(entry: &Entry) -> Self {
        StoredMessage {
            author: entry.author(),
            has_subject: !entry.is_chat(),
            written_at: entry.said.at,
            offsets: entry.offsets(),
        }
    }
}

impl Period {
    fn contains(&self, time: Steady) -> bool {
        (self.first..=self.last).contains(&time)
    }
}

impl CommandSpan {
    fn overlaps(&self, offsets: &Range<u64>) -> bool {
        self.start < offsets.end && offsets.start < self.end
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delivery_ends_the_exemption_of_earlier_messages_and_a_late_one_after_the_age_limit() {
        let mut undelivered = Undelivered::default();
        for time in [10, 20, 30] {
            undelivered.add_own(time);
        }
        let kept = |undelivered: &Undelivered| [10, 20, 30].map(|time| undelivered.keeps_own(time));
        assert!(undelivered.on_delivered(15, 40, 100));
        assert_eq!(kept(&undelivered), [false, true, true]);
        assert!(undelivered.on_delivered(500, 500, 100));
        undelivered.drop_periods_delivered_before(500);
        assert_eq!(kept(&undelivered), [false, true, true]);
        undelivered.drop_periods_delivered_before(501);
        assert_eq!(undelivered, Undelivered::default());
    }

    #[test]
    fn the_commands_of_an_absent_leaf_stay_covered_within_the_bound_and_those_of_others_go() {
        let mut links = LeafLinkStates::default();
        links.entry(8).scope = 1;
        links.entry(12).scope = 2;
        links.on_command(0, Some(1), true);
        let mut undelivered = Undelivered::default();
        undelivered.add_command(0..1, Some(1), &links);
        for offset in (10..10_000).step_by(10) {
            undelivered.add_command(offset..offset + 1, Some(2), &links);
        }
        undelivered.drop_acknowledged_commands(&links);
        assert!(undelivered.has_command_for(&[1], &(0..1)));
        assert!(!undelivered.has_command_for(&[1, 2], &(1..10_000)));

        let offsets = (10_000..20_000).step_by(10);
        for offset in offsets.clone() {
            undelivered.add_command(offset..offset + 1, Some(1), &links);
        }
        assert!(undelivered.commands.len() <= MAX_COMMAND_SPANS);
        for offset in offsets {
            assert!(undelivered.has_command_for(&[1], &(offset..offset + 1)), "{offset}");
        }
    }
}
