//! Tracks the messages that a persistent session gets from the room's log, because its queue had no space for
//! them. `broker/catching_up.rs` reads them from the log.
//!
//! The broker decides which sessions get a message when the message arrives. If a queue is full, the session
//! *defers* the message: it records only the message's position in the log. It does so for all further
//! messages until it has caught up. Neighbouring positions form a [`Span`], so that a backlog of any length
//! takes a few bytes.
//!
//! A repair of the disk can move messages to other offsets. So a span also lists its messages by their runs and
//! numbers, which decide what the session gets. The offsets only say where to look.
//!
//! A message from one of this node's clients is not in the log yet when it is published. The session records
//! the first such message, and from there on gets these messages when their envelopes come back from the
//! room.
//!
//! The state is stored with the session as a text, its record:
//!
//! ```text
//! record = entry*                            each ends with NUL, and its fields are separated by spaces
//! entry  = "span" offset, index, end, count, whether it has a hole | "own" series, number, index | "filter" offset, filter
//!        | "run" author, run, first number, end     belongs to the span before it
//!        | "restored" 1
//! ```

use std::{
    collections::{HashMap, VecDeque},
    fmt,
    ops::Range,
    sync::Arc,
};

use warren_history::RunId;
use warren_model::series::Position;
use warren_rooms::Repairs;

use crate::publication::Publication;

/// Maximum number of spans of one session. A span ends at a restart, and at a message that the session must
/// not get. Beyond this number, the last span grows over such messages, since that is better than losing all
/// that follow.
const MAX_SPANS: usize = 128;

/// Maximum number of runs that the spans of one session list together. Each commit of the journal writes them, at
/// 50 bytes each.
const MAX_RUNS: usize = 256;

/// Maximum length of `Deferred::overtaking`. Those messages share their memory with the broker's retained
/// messages.
const MAX_OVERTAKING: usize = 1024;

/// The position of a message in the room's log: the offset of its envelope, and its index in the envelope.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LogPosition {
    pub offset: u64,
    pub index: usize,
}

/// The position of a client's message among the envelopes that this broker sends to the room.
#[derive(Clone, Copy)]
pub(crate) struct SeriesPosition {
    pub envelope: Position,
    pub index: usize,
}

/// The run of a message, and its number there.
pub(crate) type Identity = (RunId, u32);

/// Where a message can be found again.
#[derive(Clone, Copy)]
pub(crate) enum Source {
    /// Nowhere: the message is under `$SYS`, or comes from the room's retained messages.
    Unlogged,
    /// In the log. `end` is the offset after the message. `identity` is `None` if the message is late, since a range
    /// of numbers from there on could cover messages that the session has had.
    Log { position: LogPosition, end: u64, identity: Option<Identity> },
    /// In an envelope that is on its way to the room.
    Client(SeriesPosition),
}

/// The deferred messages of one session.
#[derive(Default)]
pub(crate) struct Deferred {
    /// In the order of delivery.
    spans: VecDeque<Span>,
    /// Whether the last span may grow.
    is_open: bool,
    /// The offset of the latest envelope that was offered to the session.
    latest_offered_offset: Option<u64>,
    /// The first message of this node's clients that the session gets by way of the room.
    first_awaited_own: Option<SeriesPosition>,
    /// The filters that were added while there were spans, each with the first offset that it applies to.
    new_filters: HashMap<String, u64>,
    /// The end of the log at the latest SUBSCRIBE. The retained messages for that subscription wait for the
    /// messages before this offset.
    subscribe_offset: u64,
    /// The end of the log at the latest CONNECT. Messages with QoS 0 before this offset are dropped.
    connect_offset: u64,
    /// Retained messages that were queued ahead of the spans. The spans may have older messages on the same
    /// topics, so these are sent again after the spans, if they are still the retained ones.
    overtaking: Vec<Arc<Publication>>,
    /// Whether the session comes from a backup, and its client has yet to be told that it is not the one that it knows.
    is_from_backup: bool,
    /// Whether the record differs from the one in the journal.
    is_changed: bool,
}

/// A part of the log in which the session gets every message that it has subscribed to.
struct Span {
    start: LogPosition,
    /// The offset after the span.
    end: u64,
    /// The number of deferred messages with QoS 1 or 2 that are not queued yet.
    count: usize,
    /// Whether the history lacks a part of the span, so that messages that remain in `count` are lost.
    has_hole: bool,
    /// For each run, the numbers from its first unread message to its last one. Empty if the span could not list
    /// all its messages, so that the offsets decide.
    unread: Vec<(RunId, Range<u32>)>,
    /// The [`Repairs::count`] for which the offsets are known to cover the unread messages.
    repair_count: Option<u32>,
}

impl Span {
    fn new(start: LogPosition, end: u64) -> Self {
        Span { start, end, count: 0, has_hole: false, unread: Vec::new(), repair_count: None }
    }

    fn unread_in(&mut self, run: RunId) -> Option<&mut Range<u32>> {
        self.unread.iter_mut().find(|(other, _)| *other == run).map(|(_, numbers)| numbers)
    }
}

impl Deferred {
    /// Whether the session has messages to read from the log.
    pub(crate) fn is_behind(&self) -> bool {
        !self.spans.is_empty()
    }

    /// Returns the position at which to continue reading, and the end of its span.
    pub(crate) fn next(&self) -> Option<(LogPosition, u64)> {
        self.spans.front().map(|span| (span.start, span.end))
    }

    /// Returns the offsets of the first span, which are read next. That span stops growing: its losses are
    /// reported only at its end, which it might otherwise never reach.
    pub(crate) fn begin_reading(&mut self) -> Option<Range<u64>> {
        if self.spans.len() <= 1 {
            self.is_open = false;
        }
        self.next().map(|(start, end)| start.offset..end)
    }

    /// Extends the first span over the offsets to which repairs may have moved its messages. Returns whether it has
    /// grown, so that a page for its former offsets is useless.
    pub(crate) fn cover_repairs(&mut self, repairs: &Repairs) -> bool {
        let Some(span) = self.spans.front_mut().filter(|span| !span.unread.is_empty()) else { return false };
        let is_covered = span.repair_count.replace(repairs.count) == Some(repairs.count);
        if is_covered || span.start.offset >= repairs.offsets.end {
            return false;
        }
        self.new_filters.retain(|_, since| *since > span.start.offset);
        span.start = span.start.min(LogPosition { offset: repairs.offsets.start, index: 0 });
        span.end = span.end.max(repairs.offsets.end);
        true
    }

    /// Marks a message of the first span as read, and returns whether it was unread. Returns `None` if the span lists
    /// no messages.
    pub(crate) fn read(&mut self, (run, number): Identity) -> Option<bool> {
        let span = self.spans.front_mut().filter(|span| !span.unread.is_empty())?;
        let Some(unread) = span.unread_in(run).filter(|unread| unread.contains(&number)) else {
            return Some(false);
        };
        unread.start = number + 1;
        Some(true)
    }

    /// Advances the first span to a position, after all before it was read. Returns the number of messages
    /// that have turned out to be lost.
    pub(crate) fn advance(&mut self, position: LogPosition, has_hole: bool) -> usize {
        let Some(span) = self.spans.front_mut() else { return 0 };
        self.is_changed = true;
        span.start = position;
        span.has_hole |= has_hole;
        let has_unread = span.unread.is_empty() || span.unread.iter().any(|(_, unread)| !unread.is_empty());
        if position.offset < span.end && has_unread {
            return 0;
        }
        let lost = if span.has_hole { span.count } else { 0 };
        self.spans.pop_front();
        if self.spans.is_empty() {
            self.spans = VecDeque::new();
            self.new_filters = HashMap::new();
            self.is_open = false;
        }
        lost
    }

    /// Adapts the spans to a log that continues at `offset`. Returns the number of messages that are lost.
    ///
    /// The offset 0 stands for a new history. Any other offset within a span means that a crash has truncated
    /// the log. The node fetches those messages again, and they get about the offsets that they had.
    pub(crate) fn rebase(&mut self, offset: u64) -> usize {
        for since in
            self.new_filters.values_mut().chain([&mut self.subscribe_offset, &mut self.connect_offset])
        {
            *since = offset.min(*since);
        }
        let Some(first_cut) = self.spans.iter().position(|span| span.end > offset) else { return 0 };
        let start = LogPosition { offset, index: 0 };
        let mut merged = Span { has_hole: true, ..Span::new(start, offset) };
        for span in self.spans.drain(first_cut..) {
            merged.start = merged.start.min(span.start);
            merged.end = merged.end.max(span.end);
            merged.count = merged.count.saturating_add(span.count);
        }
        self.is_changed = true;
        self.is_open = offset > 0;
        if offset == 0 {
            return merged.count;
        }
        self.spans.push_back(merged);
        0
    }

    /// Notes that the broker has offered the session a message of the envelope at an offset.
    pub(super) fn on_offered(&mut self, offset: u64) {
        self.latest_offered_offset = Some(offset);
    }

    pub(crate) fn was_offered(&self, offset: u64) -> bool {
        self.latest_offered_offset == Some(offset)
    }

    pub(crate) fn is_open(&self) -> bool {
        self.is_open
    }

    /// Keeps the last span from growing over an envelope that the session must not get.
    pub(crate) fn close(&mut self) {
        self.is_open = false;
    }

    /// Defers a message of the log. Returns `false` if no span can hold it, so that the message is lost.
    pub(super) fn add(
        &mut self,
        position: LogPosition,
        end: u64,
        identity: Option<Identity>,
        qos: u8,
    ) -> bool {
        let is_full = self.spans.len() >= MAX_SPANS;
        let run_count: usize = self.spans.iter().map(|span| span.unread.len()).sum();
        let (span, is_listing) = match self.spans.back_mut() {
            Some(last) if (self.is_open || is_full) && last.start <= position => {
                let is_listing = !last.unread.is_empty();
                (last, is_listing)
            }
            _ if is_full => return false,
            _ => (self.spans.push_back_mut(Span::new(position, end)), true),
        };
        span.end = span.end.max(end);
        span.count = span.count.saturating_add(usize::from(qos > 0));
        match identity.map(|(run, number)| (run, number, span.unread_in(run))) {
            Some((_, number, Some(unread))) if unread.end <= number => unread.end = number.saturating_add(1),
            Some((run, number, None)) if is_listing && run_count < MAX_RUNS => {
                span.unread.push((run, number..number.saturating_add(1)));
            }
            _ => span.unread = Vec::new(),
        }
        self.is_open = true;
        self.is_changed = true;
        true
    }

    /// Notes that a message of the first span is queued.
    pub(super) fn on_queued(&mut self, qos: u8) {
        if let Some(span) = self.spans.front_mut() {
            span.count = span.count.saturating_sub(usize::from(qos > 0));
        }
    }

    /// Whether the messages of this node's clients reach the session by way of the room.
    pub(crate) fn awaits_own_clients(&self) -> bool {
        self.first_awaited_own.is_some()
    }

    /// Defers a message of this node's clients, and all later ones, until they come back from the room.
    pub(super) fn await_own(&mut self, position: SeriesPosition) {
        if self.first_awaited_own.is_none() {
            self.first_awaited_own = Some(position);
            self.is_changed = true;
        }
    }

    /// Whether the session has yet to get the message of this node's clients at `position`: that is
    /// `first_awaited_own` or a later one. A different series belongs to a later start of the broker.
    pub(crate) fn awaits_own_message(&self, position: SeriesPosition) -> bool {
        self.first_awaited_own.is_some_and(|first| {
            let envelopes_later = position.envelope.number.wrapping_sub(first.envelope.number).cast_signed();
            position.envelope.series != first.envelope.series
                || (envelopes_later, position.index) >= (0, first.index)
        })
    }

    /// Notes that all envelopes of this node's clients have come back.
    pub(crate) fn on_own_returned(&mut self) {
        if self.first_awaited_own.take().is_some() {
            self.is_changed = true;
        }
    }

    /// Notes a CONNECT. `log_end` is how far the broker has read the log.
    pub(crate) fn on_connect(&mut self, log_end: u64) {
        self.connect_offset = log_end;
    }

    /// Sets whether the session comes from a backup, and returns whether it did before.
    pub(crate) fn replace_is_from_backup(&mut self, is_from_backup: bool) -> bool {
        self.is_changed |= self.is_from_backup != is_from_backup;
        std::mem::replace(&mut self.is_from_backup, is_from_backup)
    }

    pub(super) fn was_connected_at(&self, offset: u64) -> bool {
        self.connect_offset <= offset
    }

    /// Notes a subscription. A filter that `is_new` does not apply to the messages that are deferred already.
    pub(crate) fn on_subscribe(&mut self, filter: &str, is_new: bool, log_end: u64) {
        if !self.is_behind() {
            return;
        }
        self.subscribe_offset = log_end;
        if is_new {
            self.new_filters.insert(filter.into(), log_end);
            // The filter then applies to a span as a whole, wherever its messages lie.
            self.close();
            self.is_changed = true;
        }
    }

    pub(crate) fn on_unsubscribe(&mut self, filter: &str) {
        if self.new_filters.remove(filter).is_some() {
            self.is_changed = true;
        }
    }

    /// Whether a current filter of the session applied already at an offset of the log.
    pub(super) fn had_filter_at(&self, filter: &str, offset: u64) -> bool {
        self.new_filters.get(filter).is_none_or(|since| *since <= offset)
    }

    pub(super) fn precedes_subscription(&self, offset: u64) -> bool {
        offset < self.subscribe_offset
    }

    /// Whether the retained messages for new subscriptions have to wait for earlier messages.
    pub(super) fn holds_replays(&self) -> bool {
        self.spans.front().is_some_and(|span| self.precedes_subscription(span.start.offset))
    }

    /// Notes a retained message that is queued ahead of the spans.
    pub(super) fn on_overtaken(&mut self, message: &Arc<Publication>) {
        self.overtaking.retain(|other| other.topic != message.topic);
        if self.overtaking.len() < MAX_OVERTAKING {
            self.overtaking.push(message.clone());
        }
    }

    /// Returns the retained messages that have overtaken the spans, once all spans are read.
    pub(crate) fn take_overtaking(&mut self) -> Vec<Arc<Publication>> {
        if self.is_behind() { Vec::new() } else { std::mem::take(&mut self.overtaking) }
    }

    pub(super) fn is_changed(&self) -> bool {
        self.is_changed
    }

    pub(super) fn on_saved(&mut self) {
        self.is_changed = false;
    }

    /// Parses the record that [`fmt::Display`] writes. Returns `None` if it is malformed.
    pub(crate) fn from_record(record: &str) -> Option<Self> {
        let mut deferred = Deferred::default();
        for entry in record.split_terminator('\0') {
            let (kind, fields) = entry.split_once(' ')?;
            if kind == "filter" {
                let (offset, filter) = fields.split_once(' ')?;
                deferred.new_filters.insert(filter.into(), offset.parse().ok()?);
                continue;
            }
            let numbers: Vec<u64> =
                fields.split(' ').map(|field| field.parse().ok()).collect::<Option<_>>()?;
            match (kind, &numbers[..]) {
                ("span", &[offset, index, end, count, has_hole]) => deferred.spans.push_back(Span {
                    count: count.min(u32::MAX.into()) as usize,
                    has_hole: has_hole != 0,
                    ..Span::new(LogPosition { offset, index: index as usize }, end)
                }),
                ("run", &[author, run, first, end]) => {
                    deferred.spans.back_mut()?.unread.push(((author, run), first as u32..end as u32));
                }
                ("own", &[series, number, index]) => {
                    let envelope = Position { series: series as u32, number: number as u32 };
                    deferred.first_awaited_own = Some(SeriesPosition { envelope, index: index as usize });
                }
                ("restored", _) => deferred.is_from_backup = true,
                _ => return None,
            }
        }
        Some(deferred)
    }
}

/// Writes the record, which is empty if nothing is deferred.
impl fmt::Display for Deferred {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Span { start, end, count, has_hole, unread, .. } in &self.spans {
            write!(f, "span {} {} {end} {count} {}\0", start.offset, start.index, u8::from(*has_hole))?;
            for ((author, run), numbers) in unread {
                write!(f, "run {author} {run} {} {}\0", numbers.start, numbers.end)?;
            }
        }
        if let Some(SeriesPosition { envelope, index }) = self.first_awaited_own {
            write!(f, "own {} {} {index}\0", envelope.series, envelope.number)?;
        }
        if self.is_from_backup {
            f.write_str("restored 1\0")?;
        }
        for (filter, offset) in &self.new_filters {
            write!(f, "filter {offset} {filter}\0")?;
        }
        Ok(())
    }
}
