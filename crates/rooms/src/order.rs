//! The ordering stage of a room. Live, fetched and stored messages pass through it, and leave for the room's
//! log in their authors' order. It does no I/O and takes the time as an argument.
//!
//! A batch whose number follows the previous one is appended to the log at once. Any other batch is *held*,
//! and neighbours are asked in a [`Round`]. There are two cases:
//!
//! - **A beginning**: the first batch of an author or of a run, or a batch without a number. Nothing shows
//!   whether something came before it, so it waits only until the neighbours have answered.
//! - **A hole**: numbers are missing. They are given up when no member of a private room has them, or after
//!   [`limits::ORDER_PATIENCE`]. That is reported as a gap, unless the messages were written before this node
//!   listened. Such older messages are awaited only if a resuming reader would miss them.
//!
//! [`Trigger::release`] decides both cases.
//!
//! For example, an author's messages 0, 1 and 4 arrive. 0 and 1 are appended, and 4 is held. If a neighbour
//! then sends 2 and 3, all three are appended in order. If nobody has them, 4 is appended after a gap of two
//! messages.
//!
//! A reader that wants none of the missing messages gets held batches
//! [ahead of the log](crate::overtaking).
//!
//! The stage is *settled* once this node has compared its history with a neighbour since it was last alone.
//! Until then, even a batch without a visible hole may have predecessors that a neighbour will send.

mod author_clock;
mod listening;
mod round;
mod sequence;
mod stretches;
#[cfg(test)]
mod tests;
mod waiting;

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use libp2p::PeerId;
use warren_base::flat::FlatMap;
use warren_gossip::internal::spans::Spans;
use warren_history::{
    End, Ledger, MessageInfo, Progress,
    limits::{HISTORY_PACE, ORDER_TICK, RUNS},
};
use warren_model::{
    Timestamp,
    batch::{Appended, Batch, Origin},
    cursor::{Author, author_of},
    dating::Steady,
    features,
    limits::MEMBERS,
};

use self::{
    listening::Listening,
    round::Round,
    sequence::{Sequence, SharedState},
    waiting::Trigger,
};
pub(crate) use self::{round::Neighbours, stretches::NewsAnswer};
use crate::{limits, overtaking::HeldMessages};

/// Maximum number of authors per room whose messages are put in order, at 250 bytes each. The author that has
/// been silent longest is evicted.
const ORDER_AUTHORS: usize = MEMBERS;

/// Minimum time between two rounds. After a burst, neighbours allow one exchange in each
/// [`limits::HISTORY_PACE`].
const ORDER_PACE: Duration = HISTORY_PACE;

/// Maximum number of tracked authors that have been silent for [`limits::AUTHOR_SILENCE`]. If one of these
/// returns, the messages that it wrote meanwhile count as a gap.
const ORDER_SILENT_AUTHORS: usize = 64;

/// The ordering stage of one room.
pub struct Order {
    /// The state of each author.
    sequences: FlatMap<Author, Box<Sequence>>,
    /// The record of which messages of each run have arrived.
    pub ledger: Ledger,
    /// Since when this node and its readers expect the room's messages.
    pub listening: Listening,
    /// Whether this node has compared its history with a neighbour since it was last alone.
    is_settled: bool,
    /// The request for missing messages that is in progress.
    round: Option<Round>,
    /// The earliest time of the next round.
    next_round: Instant,
    /// When to check the held batches next.
    next_check: Option<Instant>,
    /// Bytes of the held batches.
    held_bytes: usize,
    /// Whether the readers are due another offer of the held batches.
    is_offer_due: bool,
    /// Released batches that the log has yet to take.
    ready: VecDeque<Appended>,
}

/// A request for missing messages, which the caller of [`Order::poll`] sends to `peers`.
pub struct Question {
    pub peers: Vec<PeerId>,
    /// The missing messages were written after this time.
    pub from: Timestamp,
    /// Readers wait for the messages written after this time, so those are wanted even if the history is
    /// full.
    pub(crate) needed_after: Timestamp,
}

impl Order {
    /// Creates the ordering stage of a room that is joined at `start`, in this node's monotonic time.
    pub fn new(start: Steady, now: Instant) -> Self {
        Order {
            sequences: FlatMap::default(),
            ledger: Ledger::new(),
            listening: Listening::new(start),
            is_settled: false,
            round: None,
            next_round: now,
            next_check: None,
            held_bytes: 0,
            is_offer_due: false,
            ready: VecDeque::new(),
        }
    }

    /// Holds or releases a batch. If `is_new`, this node has not seen the batch before, and appends it even
    /// if it is late.
    ///
    /// A released batch gets its offset at once. The log takes it from [`Self::next_appended`], for
    /// `Readers::deliver`.
    pub fn push(&mut self, batch: Batch, is_new: bool, now: Instant) {
        let key = author_of(&batch.author);
        self.note_runs(&batch, &[]);
        if !self.sequences.contains_key(&key) {
            let is_silent = |sequence: &Sequence| now > sequence.waits_since + limits::AUTHOR_SILENCE;
            let silent_count = self.sequences.values().filter(|sequence| is_silent(sequence)).count();
            if self.sequences.len() >= ORDER_AUTHORS || silent_count > ORDER_SILENT_AUTHORS {
                self.evict(now);
            }
            self.sequences.insert(key, Box::new(Sequence::new(batch.author, now)));
        }
        // A batch that was fetched during a round counts as part of that round, and needs no further one.
        let arrived = match &self.round {
            Some(round) if !batch.is_live() => round.began,
            _ => now,
        };
        let is_own = batch.is_own();
        let (sequences, mut shared) = self.split(now);
        let Some(sequence) = sequences.get_mut(&key) else { return };
        if features::MQTT.is_built && batch.origin == Origin::Gossip {
            sequence.clock.on_live(batch.time, now);
        }
        let bytes_before = sequence.held_bytes;
        if let Some(late) = sequence.hold(batch, arrived, &shared)
            && is_new
        {
            shared.append(late);
        }
        let trigger = if is_own { Trigger::OwnMessageWritten } else { Trigger::NoEvent };
        loop {
            if trigger.release(sequence, &mut shared) {
                continue;
            }
            // A message that this node has just written never waits, so it overtakes the batches that still
            // do.
            if !is_own || !sequence.move_own_batch_first() {
                break;
            }
        }
        let bytes_after = sequence.held_bytes;
        self.held_bytes = self.held_bytes + bytes_after - bytes_before;
        self.is_offer_due |= bytes_before + bytes_after > 0;
        if bytes_after > 0 {
            self.next_check.get_or_insert(now + ORDER_TICK);
        }
    }

    /// Returns the next released batch.
    pub(crate) fn next_appended(&mut self) -> Option<Appended> {
        let appended = self.ready.pop_front();
        if appended.is_none() {
            self.ready.shrink_to(4);
        }
        appended
    }

    /// Records what a batch shows about the order of its author's runs. `goodbyes` are the ends of earlier
    /// runs that the batch lists.
    pub(crate) fn note_runs(&mut self, batch: &Batch, goodbyes: &[Batch]) {
        self.ledger.run_order.note_endings(batch, goodbyes);
        if self.ledger.run_order.take_has_changed() {
            for sequence in self.sequences.values_mut() {
                sequence.sort(&self.ledger);
            }
        }
    }

    /// Whether a goodbye has yet to be appended. The goodbye comes from its author's list of ended runs.
    pub(crate) fn is_goodbye_pending(&self, goodbye: &Batch) -> bool {
        let id = (author_of(&goodbye.author), goodbye.place.run);
        match self.ledger.get(id) {
            // The run ended before its first message. `is_cut` would mean that its author crashed, and does
            // not know whether the run had more messages.
            _ if goodbye.place.number == 0 && !goodbye.is_cut => false,
            Some(run) => run.end == End::Open || run.next_number < goodbye.place.number,
            // The ledger has forgotten runs from before its `floor`, so this node may have had all messages
            // of this run.
            None if goodbye.written.at < self.ledger.floor(id, 0) => false,
            // In a large room, old runs would push the runs that matter out of the ledger. So once the ledger
            // is half full, a goodbye counts only if this node or a reader would miss messages of its run.
            None => {
                self.ledger.run_count() < RUNS / 2
                    || self.first_needed_number(&MessageInfo::first_of(goodbye)) < u32::MAX
            }
        }
    }

    /// Replaces the message of a held batch by `version`, if that is a later revision of the same message.
    pub fn replace(&mut self, version: &Batch) {
        if let Some(sequence) = self.sequences.get_mut(&author_of(&version.author)) {
            self.held_bytes -= sequence.held_bytes;
            sequence.replace(version);
            self.held_bytes += sequence.held_bytes;
        }
    }

    /// Returns the bytes of the held batches.
    pub fn bytes(&self) -> usize {
        self.held_bytes
    }

    /// Whether the held batches have changed or were checked since the last call.
    pub(crate) fn take_is_offer_due(&mut self) -> bool {
        std::mem::take(&mut self.is_offer_due)
    }

    /// Returns the held messages of each author that has some.
    pub(crate) fn held_messages(&self) -> Vec<HeldMessages<'_>> {
        let waiting = self.sequences.values().filter(|sequence| sequence.is_waiting());
        waiting.map(|sequence| sequence.held_messages(&self.ledger)).collect()
    }

    /// Records in which runs a neighbour has recent messages.
    pub(crate) fn on_news_answer(&mut self, answer: &NewsAnswer<'_>) {
        for sequence in self.sequences.values_mut() {
            sequence.on_news_answer(answer);
        }
        self.is_offer_due = true;
    }

    /// Whether the log has all that an author has written so far, as far as this node can know.
    pub fn is_current(&self, author: &PeerId) -> bool {
        let is_waiting = self.sequences.get(&author_of(author)).is_some_and(|sequence| sequence.is_waiting());
        (self.is_settled && !is_waiting) || self.listening.local == Some(*author)
    }

    /// Frees memory by giving up the first hole of the author with the most held bytes. Holes that would not
    /// be reported as a gap are given up first.
    pub(crate) fn free_memory(&mut self, now: Instant) {
        let (sequences, mut shared) = self.split(now);
        if let Some(largest) =
            sequences.values_mut().max_by_key(|sequence| (sequence.waits_without_gap(), sequence.held_bytes))
        {
            Trigger::Forced.release(largest, &mut shared);
        }
        self.release(Trigger::NoEvent, now);
    }

    /// Gives up all holes, because this node leaves the room.
    pub fn end(&mut self, now: Instant) {
        self.ledger.is_ending = true;
        self.release(Trigger::Forced, now);
        debug_assert_eq!(self.held_bytes, 0, "a forced release leaves no batch held");
    }

    /// Whether this node has compared its history with a neighbour since it was last alone.
    pub(crate) fn is_settled(&self) -> bool {
        self.is_settled
    }

    /// Records that neighbours may have messages that this node has never heard of.
    pub(crate) fn unsettle(&mut self) {
        self.is_settled = false;
    }

    /// Records that this node has all of a neighbour's messages from before `until`.
    pub(crate) fn on_compared(&mut self, until: Timestamp, now: Instant) {
        self.is_settled |= until == Timestamp::END;
        self.release(Trigger::ComparedUntil(until), now);
    }

    /// Records that a neighbour has sent all its messages up to `until`, and has more.
    pub(crate) fn on_fetched(&mut self, until: Timestamp, now: Instant) {
        self.release(Trigger::FetchedUntil(until), now);
    }

    /// Records a successful history exchange. `is_fetching` says that the exchange has brought something, or
    /// that the neighbour is still fetching from others.
    pub(crate) fn on_exchanged(&mut self, is_fetching: bool, now: Instant) {
        if let Some(round) = &mut self.round {
            round.last_success = now;
            round.is_spreading |= is_fetching;
        }
    }

    /// Records that a neighbour has nothing more to send, or cannot be asked. `began` is when it was last
    /// asked. `is_complete` says that the answer is complete: the neighbour would have the messages if it could
    /// get them.
    pub fn on_answer(&mut self, peer: &PeerId, began: Instant, is_complete: bool, now: Instant) {
        if let Some(round) = self.round.as_mut().filter(|round| round.began <= began) {
            round.on_answer(peer, is_complete);
            self.next_check = Some(now);
        }
    }

    /// Records that a neighbour is still fetching from others, so it may soon have what it lacks now.
    pub(crate) fn on_fetching(&mut self) {
        if let Some(round) = &mut self.round {
            round.has_early_answer = true;
        }
    }

    /// Records that a neighbour itself waits for missing messages of an author that it can ask: see
    /// [`Self::awaits_neighbour`].
    pub(crate) fn on_neighbour_awaits_author(&mut self) {
        if let Some(round) = &mut self.round {
            round.neighbour_awaits_author = true;
        }
    }

    /// Records that a neighbour has answered while its history on disk was unavailable. That disk may have
    /// the missing messages.
    pub(crate) fn on_disk_away(&mut self) {
        if let Some(round) = &mut self.round {
            round.has_partial_answer = true;
        }
    }

    /// Whether messages wait for earlier ones of an author that this node can ask.
    pub(crate) fn awaits_neighbour(&self, is_neighbour: &dyn Fn(&PeerId) -> bool) -> bool {
        self.sequences.values().any(|sequence| sequence.is_waiting() && is_neighbour(&sequence.author))
    }

    /// Returns when [`Self::poll`] next has something to do.
    pub fn next_timeout(&self) -> Option<Instant> {
        self.next_check
    }

    /// Releases the batches whose wait is over. If others remain and a new round is due, begins that round
    /// and returns the request to send.
    pub fn poll(&mut self, neighbours: &Neighbours, now: Instant) -> Option<Question> {
        // The ledger and the readers may have changed.
        self.release(Trigger::NoEvent, now);
        if neighbours.peers.is_empty() {
            self.round = None;
            self.release(Trigger::Alone, now);
        } else if let Some(round) = self.round.take() {
            let state = round.state(neighbours, now);
            let has_final_answers = state.has_ended && !round.has_early_answer;
            self.is_settled |= has_final_answers || state.may_release_first_batches;
            self.release(Trigger::Asked(&round, state), now);
            if !state.has_ended && self.held_bytes > 0 {
                self.round = Some(round);
            }
        }
        let tick = if neighbours.peers.is_empty() { ORDER_PACE } else { ORDER_TICK };
        self.next_check = (self.held_bytes > 0).then_some(now + tick);
        if self.round.is_some() || neighbours.peers.is_empty() || now < self.next_round {
            return None;
        }
        let question = self.next_question(neighbours, now)?;
        self.round = Some(Round::new(question.peers.clone(), now));
        self.next_round = now + ORDER_PACE;
        Some(question)
    }

    /// Whether a live batch of the same author shows that a fetched batch is no older than the neighbour that
    /// sent it claims. For example, if it was supposedly written 10 s before the live batch arrived, its
    /// timestamp may be at most 10 s plus `CLOCK_SLACK` before that of the live batch.
    pub(crate) fn vouches_for(&self, batch: &Batch) -> bool {
        let Some(sequence) = self.sequences.get(&author_of(&batch.author)) else { return false };
        let Some((live_time, live_arrived_at)) = sequence.last_live_batch else { return false };
        let claimed_age = batch.written.age(live_arrived_at);
        batch.time >= live_time.back(claimed_age + limits::CLOCK_SLACK)
    }

    /// Returns the lowest message number of a run that this node or a reader would miss, or `u32::MAX` if
    /// there is none. `first` describes the run's first message.
    pub(crate) fn first_needed_number(&self, first: &MessageInfo) -> u32 {
        let author = first.end.author;
        let run = first.end.next.run;
        let follows_heard =
            self.sequences.get(&author).is_some_and(|sequence| sequence.has_heard_up_to(run, &self.ledger));
        let record = self.ledger.get((author, run));
        let first_heard = self.listening.first_heard_number(first, record, follows_heard);
        let needed_by_node =
            first_heard.or_else(|| self.listening.continuation_number(record?)).unwrap_or(u32::MAX);
        let needed_by_readers = self.listening.first_unread_number(first);
        needed_by_node.min(needed_by_readers)
    }

    /// Returns how far this node has come in an author's current run.
    pub fn progress(&self, author: &PeerId) -> Progress {
        self.sequences.get(&author_of(author)).map_or_else(Progress::default, |sequence| sequence.progress())
    }

    /// Returns which messages of an author's latest run have arrived.
    pub fn arrived(&self, author: &PeerId) -> Option<&Spans> {
        self.sequences.get(&author_of(author)).map(|sequence| &sequence.arrived)
    }

    /// Estimates what the clock of a batch's author shows now, if any batch of that author has come by
    /// gossip.
    pub(crate) fn author_time(&self, batch: &Batch, now: Instant) -> Option<Timestamp> {
        self.sequences.get(&author_of(&batch.author))?.clock.read(now)
    }

    /// Combines the needs of all waiting authors into one request. Returns `None` if no request is due.
    fn next_question(&self, neighbours: &Neighbours, now: Instant) -> Option<Question> {
        let mut question = Question { peers: Vec::new(), from: Timestamp::END, needed_after: Timestamp::END };
        let mut authors = Vec::new();
        for sequence in self.sequences.values() {
            let Some((from, is_gap)) = sequence.question(self.is_settled, now) else {
                continue;
            };
            question.from = question.from.min(from);
            if is_gap {
                question.needed_after = question.needed_after.min(from);
            }
            authors.push(sequence.author);
        }
        question.peers = neighbours.choose(&authors);
        (!authors.is_empty()).then_some(question)
    }

    /// Borrows the sequences and their shared state separately.
    fn split(&mut self, now: Instant) -> (&mut FlatMap<Author, Box<Sequence>>, SharedState<'_>) {
        let Order { sequences, ledger, listening, ready, is_settled, .. } = self;
        let is_crowded = sequences.len() >= ORDER_AUTHORS;
        (sequences, SharedState { ledger, listening, ready, is_settled: *is_settled, is_crowded, now })
    }

    /// Releases the batches that have waited enough, and the batches that follow them.
    fn release(&mut self, trigger: Trigger<'_>, now: Instant) {
        self.is_offer_due |= self.held_bytes > 0;
        let (sequences, mut shared) = self.split(now);
        let mut waiting: Vec<_> = sequences.values_mut().filter(|sequence| sequence.is_waiting()).collect();
        // Release in the order of timestamps, so that a conversation reads as it happened.
        while let Some(at) = (0..waiting.len()).min_by_key(|at| waiting[*at].first_time()) {
            if !trigger.release(waiting[at], &mut shared) {
                waiting.swap_remove(at);
            }
        }
        self.held_bytes = self.sequences.values().map(|sequence| sequence.held_bytes).sum();
    }

    /// Evicts the author that has been idle longest, and releases its held batches. Authors without held
    /// batches are evicted first.
    fn evict(&mut self, now: Instant) {
        let most_idle =
            self.sequences.iter().min_by_key(|(_, sequence)| (sequence.is_waiting(), sequence.waits_since));
        let key = most_idle.map_or(0, |(key, _)| *key);
        let Some(mut sequence) = self.sequences.remove(&key) else { return };
        self.held_bytes -= sequence.held_bytes;
        let (_, mut shared) = self.split(now);
        while Trigger::Forced.release(&mut sequence, &mut shared) {}
    }
}
