//! The ordering state of one author in one room: how far its batches have been appended to the log, and which
//! batches are held until earlier messages arrive. [`Order`](super::Order) has one [`Sequence`] for each
//! author.
//!
//! Run 0 means that a batch has no number. A batch without messages, such as an announcement or the goodbye
//! that ends a run, only shows how far its author has counted.
//!
//! Missing messages are a hole, and a gap if this node or a reader would miss them.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use libp2p::PeerId;
use warren_gossip::internal::{
    limits::PUBLISH_PATIENCE,
    spans::{SequenceNumber, Span, Spans},
};
use warren_history::{Ledger, MessageInfo, Progress, limits::ORDER_TICK};
use warren_model::{
    Timestamp,
    batch::{Appended, Batch, Origin},
    cursor::{Author, author_of},
    dating::{Steady, millis},
    features,
};

use super::{Listening, author_clock::AuthorClock};
use crate::limits;

/// Bytes that a waiting message costs in addition to its content.
pub(super) const ORDER_ITEM_BYTES: usize = 480;

/// How long a new reader's node may take to reach an author, with a relay and a hole punch. If the author's
/// first message arrives later, and no neighbour has the message before it, the reader is notified of a
/// possible loss.
const CONNECT_ALLOWANCE: Duration = Duration::from_secs(20);

/// The ordering state of one author.
pub(super) struct Sequence {
    pub(super) author: PeerId,
    /// The timestamp of the author's latest live batch, and when that batch arrived.
    pub(super) last_live_batch: Option<(Timestamp, Steady)>,
    /// The estimate of the author's clock.
    pub(super) clock: AuthorClock,
    /// The messages of the author's latest run that have arrived, whether appended or not.
    pub(super) arrived: Spans,
    /// The place of the next message to append. `None` if no batch has been appended.
    next: Option<SequenceNumber>,
    /// The timestamp of the latest appended batch.
    latest_time: Timestamp,
    /// When the latest appended message was written.
    pub(super) appended_until: Steady,
    /// The number of the message after the current run's latest gap, or 0.
    gap_end: u32,
    /// Whether the current run is heard: one of its batches was written while this node listened, so that any
    /// later missing message is a loss.
    is_heard: bool,
    /// Whether a batch of the current run had an origin other than [`Origin::Earlier`], which marks a fetched
    /// batch that was written before this node joined, or long ago.
    was_live: bool,
    /// Whether the latest appended batch was a goodbye, which ends its run.
    has_ended: bool,
    /// The batches that wait, sorted by [`Held::rank`].
    pub(super) held: VecDeque<Held>,
    /// Bytes of the held batches.
    pub(super) held_bytes: usize,
    /// When a batch last arrived that sorts before all held batches.
    pub(super) waits_since: Instant,
}

/// A batch that waits to be appended.
pub(super) struct Held {
    pub(super) batch: Batch,
    /// When the batch arrived. For a batch that was fetched during a round, it is the beginning of that
    /// round.
    arrived: Instant,
    /// When the batch was really added to the held batches, even if it came during a round.
    pub(super) held_since: Instant,
    /// A neighbour has shown that the messages missing directly before the batch were written before this
    /// time.
    pub(super) missing_until: Steady,
    /// The next number to append in the batch's run, if any of the run has been appended. This field and the
    /// next five are valid only for the first held batch.
    expected: Option<u32>,
    /// Whether the messages missing before the batch were written while this node listened.
    is_heard: bool,
    /// Whether this node or a reader would miss the messages before the batch.
    would_be_missed: bool,
    /// If the batch's run began before this node listened: until when the unseen messages before the batch
    /// may have been written. See [`Appended::unseen_until`].
    unseen_until: Option<Steady>,
    /// Whether the batch has no messages, and some unseen messages before it may have been written while this
    /// node listened.
    awaits_unseen: bool,
    /// Whether the batch itself shows that unseen messages may have been written while this node listened.
    /// Only their author may have them, so its answer is awaited.
    pub(super) awaits_author: bool,
}

/// The state of [`Order`](super::Order) that all its sequences share, borrowed for one operation.
pub(super) struct SharedState<'a> {
    /// The record of which messages of each run have arrived.
    pub(super) ledger: &'a mut Ledger,
    pub(super) listening: &'a Listening,
    /// Released batches that the log has yet to take.
    pub(super) ready: &'a mut VecDeque<Appended>,
    pub(super) now: Instant,
    /// Whether this node has compared its history with a neighbour since it was last alone.
    pub(super) is_settled: bool,
    /// Whether the table of authors is full, so that an unknown author may only have been evicted.
    pub(super) is_crowded: bool,
}

impl SharedState<'_> {
    /// Assigns a released batch its offset, and queues it for the log.
    pub(super) fn append(&mut self, appended: Appended) {
        self.ready.push_back(self.ledger.assign_offset(appended));
    }
}

impl Held {
    /// Whether messages are missing before the batch that this node or a reader would miss.
    pub(super) fn is_gap(&self) -> bool {
        self.missing() > 0 && self.would_be_missed
    }

    /// Returns the sort key of a held batch: by run, then by number. A batch without messages sorts before
    /// the message that it announces. A cut batch sorts after all messages of its run: it reports that the
    /// author has crashed, and does not know whether the run had more messages.
    fn rank(&self, ledger: &Ledger) -> ((u64, isize), u32, bool) {
        let batch = &self.batch;
        let place = batch.place;
        // A run's ID is a timestamp, so a batch without a number sorts among the runs by its own timestamp.
        let run = if place.run == 0 { batch.time.bits() } else { place.run };
        let run_rank = ledger.run_order.rank((author_of(&batch.author), run));
        let number = if batch.is_cut { u32::MAX } else { place.number };
        let has_messages = batch.messages > 0;
        (run_rank, number, has_messages)
    }

    /// Returns the number of messages missing directly before the batch.
    fn missing(&self) -> u32 {
        self.batch.place.number.saturating_sub(self.expected.unwrap_or(0))
    }

    fn bytes(&self) -> usize {
        ORDER_ITEM_BYTES + self.batch.message.as_ref().map_or(0, |message| message.content.size())
    }
}

impl Sequence {
    pub(super) fn new(author: PeerId, now: Instant) -> Self {
        Sequence {
            author,
            last_live_batch: None,
            clock: AuthorClock::default(),
            arrived: Spans::default(),
            next: None,
            latest_time: Timestamp::default(),
            appended_until: Steady::MIN,
            gap_end: 0,
            is_heard: false,
            was_live: false,
            has_ended: false,
            held: VecDeque::new(),
            held_bytes: 0,
            waits_since: now,
        }
    }

    /// Returns the author's short ID.
    fn key(&self) -> Author {
        author_of(&self.author)
    }

    /// Holds a batch until [`Self::release`]. A batch whose successors are appended already is not held. It
    /// is returned as late if it has messages.
    pub(super) fn hold(
        &mut self,
        mut batch: Batch,
        arrived: Instant,
        shared: &SharedState<'_>,
    ) -> Option<Appended> {
        if batch.origin == Origin::Gossip {
            self.last_live_batch = Some((batch.time, batch.written.at));
        }
        if batch.message.is_some() && batch.place.run != 0 {
            if batch.is_live() || batch.place.run > self.arrived.run() {
                self.arrived.set_run(batch.place.run);
            }
            self.arrived.insert(Span { first: batch.place, messages: batch.messages });
        }
        let expected = self.expected(batch.place, shared.ledger);
        if self.is_late(&batch, expected) {
            // A late batch is marked as old in two cases: readers were already notified that it would not
            // come, or they would mistake it for the latest value of its subject.
            let data = batch.message.as_ref().and_then(|message| message.content.data());
            let was_given_up = expected.is_some();
            let would_seem_latest = data.is_some_and(|data| data.is_retained) && batch.is_of_series();
            if was_given_up || would_seem_latest {
                batch.origin = Origin::Earlier;
            }
            return (batch.messages > 0).then(|| Appended { is_late: true, ..batch.into() });
        }
        let held = Held {
            batch,
            arrived,
            held_since: shared.now,
            missing_until: Steady::MAX,
            expected,
            is_heard: false,
            would_be_missed: false,
            unseen_until: None,
            awaits_unseen: false,
            awaits_author: false,
        };
        let rank = held.rank(shared.ledger);
        let at = self.held.partition_point(|other| other.rank(shared.ledger) < rank);
        let is_duplicate = self.held.get(at).is_some_and(|other| other.rank(shared.ledger) == rank);
        // A hole is being filled, so the wait starts again.
        if at == 0 && !is_duplicate {
            self.waits_since = shared.now;
        }
        if is_duplicate && let Some(same) = self.held.get_mut(at) {
            same.batch.is_goodbye |= held.batch.is_goodbye;
        } else {
            self.held_bytes += held.bytes();
            self.held.insert(at, held);
        }
        None
    }

    /// Replaces the message of a held batch by `version`, if that is a later revision of the same message.
    pub(super) fn replace(&mut self, version: &Batch) {
        let message_key = |batch: &Batch| (batch.time, batch.place, batch.lead, batch.messages);
        // IDs break a tie between equal revisions.
        let revision_key =
            |batch: &Batch| batch.message.as_ref().map(|message| (message.revision(), message.id));
        for held in &mut self.held {
            let is_same_message = message_key(&held.batch) == message_key(version);
            if is_same_message
                && held.batch.message.is_some()
                && revision_key(&held.batch) < revision_key(version)
            {
                self.held_bytes -= held.bytes();
                held.batch.message.clone_from(&version.message);
                self.held_bytes += held.bytes();
            }
        }
    }

    /// Releases the first held batch, if it follows the previous one or `ends_wait` ends its wait. Returns
    /// whether a batch was released.
    pub(super) fn release(
        &mut self,
        ends_wait: &dyn Fn(&Sequence, &Held) -> bool,
        shared: &mut SharedState<'_>,
    ) -> bool {
        self.update_first_held(shared);
        let is_released =
            self.held.front().is_some_and(|held| self.is_ready(held, shared) || ends_wait(self, held));
        if !is_released {
            return false;
        }
        let Some(held) = self.held.pop_front() else { return false };
        self.held_bytes -= held.bytes();
        if self.held.is_empty() {
            debug_assert_eq!(self.held_bytes, 0, "only held batches are counted");
            self.waits_since = shared.now;
            self.held.shrink_to(1);
        }
        if let Some(appended) = self.advance(held, shared) {
            shared.append(appended);
        }
        true
    }

    /// Moves a message that this node has just written before the held batches of its earlier runs. Returns
    /// whether there is such a message.
    pub(super) fn move_own_batch_first(&mut self) -> bool {
        let Some(at) = self.held.iter().rposition(|held| held.batch.is_own()) else { return false };
        let Some(own) = self.held.remove(at) else { return false };
        self.held.push_front(own);
        true
    }

    /// Returns the timestamp of the first held batch.
    pub(super) fn first_time(&self) -> Option<Timestamp> {
        self.held.front().map(|held| held.batch.time)
    }

    pub(super) fn is_waiting(&self) -> bool {
        !self.held.is_empty()
    }

    /// Whether a batch waits, although nobody would miss what may come before it.
    pub(super) fn waits_without_gap(&self) -> bool {
        self.held.front().is_some_and(|held| !held.is_gap())
    }

    /// Whether no batch has been appended, and the first held batch is of [`Origin::Earlier`].
    pub(super) fn is_unknown_with_earlier_batch(&self) -> bool {
        self.next.is_none() && self.held.front().is_some_and(|held| held.batch.is_earlier())
    }

    /// Whether the hole before the first held batch was known at `time`, because any held batch had arrived
    /// by then.
    pub(super) fn knew_hole_at(&self, time: Instant) -> bool {
        self.held.iter().any(|held| held.held_since <= time)
    }

    /// Like [`Self::knew_hole_at`], for the beginning of a round. A batch that the round has fetched counts,
    /// too.
    pub(super) fn was_waiting_at(&self, time: Instant) -> bool {
        self.held.iter().any(|held| held.arrived <= time)
    }

    /// Whether messages are missing before the first held batch. The end of a crashed run can be a hole too,
    /// since any neighbour may have its last messages.
    pub(super) fn is_hole(&self, first: &Held) -> bool {
        // Before an author's first batch, missing messages count only if somebody would miss them.
        let lacks_messages = first.missing() > 0 && (self.next.is_some() || first.would_be_missed);
        let may_lack_end_of_run = first.batch.is_cut && first.would_be_missed;
        lacks_messages || may_lack_end_of_run || first.awaits_unseen || first.awaits_author
    }

    /// Decides whether to ask the neighbours. If so, returns the time from which on messages are wanted, and
    /// whether their absence would be a gap.
    pub(super) fn question(&self, is_settled: bool, now: Instant) -> Option<(Timestamp, bool)> {
        let first = self.held.front()?;
        if now < self.waits_since + ORDER_TICK {
            return None;
        }
        let is_gap = first.is_gap();
        // An announcement can wait for the comparison with a new neighbour, which comes anyway.
        let is_urgent = is_gap
            || is_settled
            || self.held.iter().any(|held| held.batch.messages > 0)
            || now >= self.waits_since + limits::ORDER_PATIENCE;
        let from = match self.next {
            // A message that waited for a slow peer is older than an announcement that overtook it.
            Some(_) => self.latest_time.min(first.batch.time).back(PUBLISH_PATIENCE),
            None if is_settled => Timestamp::before_run(first.batch.place.run),
            None => Timestamp::default(),
        };
        is_urgent.then_some((from, is_gap))
    }

    /// Whether this node has heard the author in `run`, or in an earlier run.
    pub(super) fn has_heard_up_to(&self, run: u64, ledger: &Ledger) -> bool {
        self.is_heard && self.next.is_some_and(|next| next.run == run || self.precedes(next.run, run, ledger))
    }

    /// Whether the first held batch with messages was fetched from a history, and is not later than `until`.
    pub(super) fn has_fetched(&self, until: Timestamp) -> bool {
        self.held
            .iter()
            .find(|held| held.batch.messages > 0)
            .is_some_and(|held| !held.batch.is_live() && held.batch.time <= until)
    }

    /// Returns the next message to append, and where the latest gap ends.
    pub(super) fn progress(&self) -> Progress {
        Progress { next: self.next.unwrap_or_default(), gap_end: self.gap_end }
    }

    /// Sorts the held batches again, after the order of runs has changed.
    pub(super) fn sort(&mut self, ledger: &Ledger) {
        self.held.make_contiguous().sort_by_key(|held| held.rank(ledger));
    }

    /// Whether the author's `run` came before its run `other`.
    fn precedes(&self, run: u64, other: u64, ledger: &Ledger) -> bool {
        let rank = |run| ledger.run_order.rank((self.key(), run));
        run != 0 && run != other && rank(run) < rank(other)
    }

    /// Returns the next number to append in the run of `place`, or `None` if none of that run was appended.
    fn expected(&self, place: SequenceNumber, ledger: &Ledger) -> Option<u32> {
        let by_ledger =
            ledger.get((self.key(), place.run)).map(|run| run.next_number).filter(|next| *next > 0);
        let by_sequence = self.next.filter(|next| next.shares_run(place)).map(|next| next.number);
        by_sequence.max(by_ledger)
    }

    /// Recomputes the fields of [`Held`] that are valid only for the first held batch.
    fn update_first_held(&mut self, SharedState { ledger, listening, .. }: &SharedState<'_>) {
        let Some(Held { batch, arrived, .. }) = self.held.front() else { return };
        let place = batch.place;
        let first = MessageInfo::first_of(batch);
        let expected = self.expected(place, ledger);
        // The ledger also counts the held batches, so it is consulted only for runs other than the current
        // one.
        let is_current_run = self.next.is_some_and(|next| next.shares_run(place));
        let run = if is_current_run { None } else { ledger.get((self.key(), place.run)) };
        // An announcement or a goodbye may be the first evidence of messages that their author wrote while it
        // was cut off.
        let may_have_continued = batch.messages == 0
            && self.unseen_until(batch, ledger).is_some_and(|until| listening.overlaps(&batch.author, until));
        let follows_heard = self.has_heard_up_to(place.run, ledger);
        let is_run_heard = listening.first_heard_number(&first, run, follows_heard).is_some();
        // The rest of a partly appended run is heard, too, if it may have been written while this node
        // listened.
        let is_continuation_heard =
            expected.is_some() && (may_have_continued || listening.had_caught_up(*arrived));
        let is_heard = is_run_heard || is_continuation_heard;

        // The messages before the batch have numbers below this one. For a cut run, their number is unknown.
        let end_number = if batch.is_cut { u32::MAX } else { batch.place.number };
        let would_be_missed = is_heard || listening.first_unread_number(&first) < end_number;

        // The run has an *unseen start* if it began before this node listened, and none of its messages was
        // appended, not even at a time that the ledger has forgotten.
        let lacks_start = expected.is_none() && end_number > 0;
        let has_unseen_start = lacks_start && !is_heard && first.written.at > listening.forgotten_until;
        let unseen_until = if has_unseen_start { self.unseen_until(batch, ledger) } else { None };
        let awaits_unseen = batch.messages == 0 && unseen_until.is_some_and(|until| until >= listening.start);
        let unseen_until = unseen_until.map(|until| listening.latest_end(&batch.author, until));
        let has_evidence = batch.messages > 0 || batch.pause.is_some();
        let awaits_author =
            has_evidence && unseen_until.is_some_and(|until| listening.overlaps(&batch.author, until));
        if let Some(held) = self.held.front_mut() {
            held.awaits_author = awaits_author;
            held.unseen_until = unseen_until;
            held.awaits_unseen = awaits_unseen;
            held.expected = expected;
            held.is_heard = is_heard;
            held.would_be_missed = would_be_missed;
        }
    }

    /// Returns the latest time at which the messages before a batch can have been written.
    pub(super) fn latest_write_time(&self, batch: &Batch, ledger: &Ledger) -> Steady {
        // A goodbye from an author's list of ended runs is dated like the first message of its run.
        let is_ending = batch.is_goodbye && batch.is_earlier();
        let successor_began =
            if is_ending { ledger.run_order.successor_began((self.key(), batch.place.run)) } else { None };
        batch.written.at.max(successor_began.unwrap_or(Steady::MIN))
    }

    /// Returns until when the unknown messages before a batch may have been written, or `None` without
    /// evidence.
    fn unseen_until(&self, batch: &Batch, ledger: &Ledger) -> Option<Steady> {
        match batch.pause {
            Some(pause) => Some(batch.written.at - pause),
            None if !batch.is_live() => Some(self.latest_write_time(batch, ledger)),
            // No neighbour had the previous message. A node that connects promptly has merely joined in the
            // middle of a stream, so the time allowed for connecting is subtracted.
            None if batch.messages > 0 && features::HISTORY.is_built => {
                Some(batch.written.at - millis(CONNECT_ALLOWANCE))
            }
            None => None,
        }
    }

    /// Whether later batches than this one have been appended. Timestamps decide where numbers cannot.
    fn is_late(&self, batch: &Batch, expected: Option<u32>) -> bool {
        match (expected, self.next) {
            (Some(expected), _) => batch.place.number < expected && !batch.is_cut,
            (None, Some(next)) if batch.place.run == 0 || next.run == 0 => batch.time < self.latest_time,
            (None, _) => false,
        }
    }

    /// Whether a batch belongs to a run before the current one. If the order of the two runs is forgotten, a
    /// live message counts as belonging to the later run.
    fn is_from_earlier_run(&self, batch: &Batch, ledger: &Ledger) -> bool {
        let place = batch.place;
        let Some(next) = self.next else { return false };
        let is_order_forgotten = || ledger.run_order.precedes(self.key(), place.run, next.run).is_none();
        let is_live_message = batch.is_live() && batch.messages > 0;
        self.precedes(place.run, next.run, ledger) && !(is_live_message && is_order_forgotten())
    }

    /// Whether the first held batch can be appended without waiting for anything.
    fn is_ready(&self, first: &Held, shared: &SharedState<'_>) -> bool {
        let &SharedState { is_settled, is_crowded, .. } = shared;
        let is_next = first.missing() == 0;
        // An ending is a goodbye from an author's list of ended runs, or from a history. It need not wait if
        // nobody would miss the messages before it.
        let is_ending = first.batch.is_goodbye && first.batch.is_earlier();
        // A reader that has read a part of the run would get a gap for the rest, so neighbours are asked
        // first.
        let lacks_tail = first.expected.is_some() && !is_next;
        let are_messages_awaited = first.would_be_missed || first.awaits_unseen || lacks_tail;
        if is_ending && is_settled && !are_messages_awaited {
            return true;
        }
        // After a crash, neighbours may have messages that the author has forgotten.
        if first.batch.is_cut {
            return false;
        }
        // Within a run that has begun or is over, the number alone decides.
        if first.expected.is_some() || self.is_from_earlier_run(&first.batch, shared.ledger) {
            return is_next;
        }
        // Any other batch may have predecessors that no number shows, so it waits for the comparison with a
        // neighbour. An unnumbered batch waits for nothing else.
        if !is_settled {
            return false;
        }
        if first.batch.place.run == 0 {
            return true;
        }
        match self.next {
            // The batch is the first of a new run. The previous run must have ended, or have had no messages.
            Some(next) => is_next && (self.has_ended || next.number == 0),
            // The batch is the author's first. In a full table the author may only have been evicted, so a
            // hole that is no gap does not hold it back.
            None => is_next || (is_crowded && !first.is_gap()),
        }
    }

    /// Moves the sequence past a released batch. Returns `None` if the author has used the batch's numbers
    /// twice.
    fn advance(&mut self, held: Held, shared: &SharedState<'_>) -> Option<Appended> {
        let is_late = self.is_from_earlier_run(&held.batch, shared.ledger);
        let gap = if held.is_heard { held.missing() } else { 0 };
        let Held { mut batch, expected, is_heard, unseen_until, .. } = held;
        let mut place = batch.place;
        if let Some(expected) = expected
            && place.number < expected
        {
            if !batch.is_cut {
                return None;
            }
            // The author has crashed, and knows of fewer messages than this node has appended.
            place.number = expected;
        }
        if !is_late {
            if !self.next.unwrap_or_default().shares_run(place) {
                self.gap_end = 0;
                self.was_live = false;
            }
            // However wrong the author's clock is, the batch was written while this node listened.
            if self.was_live && batch.is_earlier() && batch.is_of_series() {
                batch.origin = Origin::Recovered;
            }
            if gap > 0 {
                self.gap_end = place.number;
            }
            self.next = Some(if place.run == 0 { place } else { place.after(batch.messages) });
            self.was_live |= !batch.is_earlier();
            self.is_heard = is_heard || batch.written.at >= shared.listening.start;
            self.latest_time = batch.time;
            if batch.messages > 0 {
                self.appended_until = batch.written.at;
            }
            self.has_ended = batch.is_goodbye;
        }
        let written_by = self.latest_write_time(&batch, shared.ledger);
        Some(Appended {
            batch,
            gap,
            written_by,
            is_continued: expected.is_some(),
            was_listening: is_heard,
            unseen_until,
            is_late,
            offset: None,
        })
    }
}
