//! The ordering state of one author in one room: how far its posts have been appended to the log, and which
//! posts are held until earlier lines arrive. [`Order`](super::Order) has one [`Sequence`] for each author.
//!
//! A *post* is a validated envelope with any number of *lines* (single messages). A *run* is the sequence of
//! lines that an author has numbered from 0 since a start, and a *place* ([`SequenceNumber`]) is a run with a
//! line number. Run 0 means that the post has no number. A post without lines, such as an announcement or the
//! *goodbye* that ends a run, only shows how far its author has counted.
//!
//! Missing lines are a *hole*, and a *gap* if this node or a *reader* (a client that follows the room) would
//! miss them.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use libp2p::PeerId;

use super::{Listening, author_clock::AuthorClock};
use crate::{
    base::{
        features,
        model::{
            Timestamp,
            cursor::{Author, SequenceNumber, author_of},
            dating::{Steady, millis},
            post::{Appended, Origin, Post},
            spans::{Span, Spans},
        },
    },
    engine::{
        api::start_point::LineInfo,
        rooms::{
            history::{ledger::Ledger, window::Progress},
            limits,
        },
    },
    net::gossip::limits::PUBLISH_PATIENCE,
};

/// Bytes that a waiting message costs in addition to its content.
pub(super) const ORDER_ITEM_BYTES: usize = 448;

/// How long a new reader's node may take to reach an author, with a relay and a hole punch. If the author's
/// first line arrives later, and no *neighbour* (connected member) has the line before it, the reader is
/// notified of a possible loss.
const CONNECT_ALLOWANCE: Duration = Duration::from_secs(20);

/// The ordering state of one author.
pub(super) struct Sequence {
    pub(super) author: PeerId,
    /// The timestamp of the author's latest live post, and when that post arrived.
    pub(super) last_live_post: Option<(Timestamp, Steady)>,
    /// The estimate of the author's clock.
    pub(super) clock: AuthorClock,
    /// The lines of the author's latest run that have arrived, whether appended or not.
    pub(super) arrived: Spans,
    /// Whether the sequence is a *series*: it counts the envelopes of an MQTT server with version 0.2,
    /// instead of lines.
    is_series: bool,
    /// The place of the next line to append. `None` if no post has been appended.
    next: Option<SequenceNumber>,
    /// The timestamp of the latest appended post.
    latest_time: Timestamp,
    /// The number of the line after the current run's latest gap, or 0.
    gap_end: u32,
    /// Whether the current run is *heard*: one of its posts was written while this node listened, so that any
    /// later missing line is a loss.
    is_heard: bool,
    /// Whether a post of the current run had an origin other than [`Origin::Earlier`], which marks a fetched
    /// post that was written before this node joined, or long ago.
    was_live: bool,
    /// Whether the latest appended post was a goodbye, which ends its run.
    has_ended: bool,
    /// The posts that wait, sorted by [`Held::rank`].
    held: VecDeque<Held>,
    /// Bytes of the held posts.
    pub(super) held_bytes: usize,
    /// When a post last arrived that sorts before all held posts.
    pub(super) waits_since: Instant,
}

/// A post that waits to be appended.
pub(super) struct Held {
    pub(super) post: Post,
    /// The post's place, or the position of its envelope if the sequence counts envelopes.
    place: SequenceNumber,
    /// How many numbers the post uses.
    count: u32,
    /// When the post arrived. For a post that was fetched during a *round*, in which this node asks a few
    /// neighbours for missing lines, it is the beginning of that round.
    arrived: Instant,
    /// When the post was really added to the held posts, even if it came during a round.
    held_since: Instant,
    /// The next number to append in the post's run, if any of the run has been appended. This field and the
    /// next five are valid only for the first held post.
    expected: Option<u32>,
    /// Whether the lines missing before the post were written while this node listened.
    is_heard: bool,
    /// Whether this node or a reader would miss the lines before the post.
    would_be_missed: bool,
    /// If the post's run began before this node listened: until when the *unseen* lines before the post may
    /// have been written. See [`Appended::unseen_until`].
    unseen_until: Option<Steady>,
    /// Whether the post has no lines, and some unseen lines before it may have been written while this node
    /// listened.
    awaits_unseen: bool,
    /// Whether the post itself shows that unseen lines may have been written while this node listened. Only
    /// their author may have them, so its answer is awaited.
    pub(super) awaits_author: bool,
}

/// The state of [`Order`](super::Order) that all its sequences share, borrowed for one operation.
pub(super) struct SharedState<'a> {
    /// The record of which lines of each run have arrived.
    pub(super) ledger: &'a mut Ledger,
    pub(super) listening: &'a Listening,
    /// Released posts that the log has yet to take.
    pub(super) ready: &'a mut VecDeque<Appended>,
    pub(super) now: Instant,
    /// Whether this node has compared its history with a neighbour since it was last alone.
    pub(super) is_settled: bool,
    /// Whether the table of authors is full, so that an unknown author may only have been evicted.
    pub(super) is_crowded: bool,
}

/// Returns the key of the sequence that a post belongs to. An author's MQTT series from version 0.2 is a
/// separate sequence, marked by the lowest bit.
pub(super) fn key_of(post: &Post) -> Author {
    author_of(&post.author) | Author::from(series_of(post).is_some())
}

/// Returns the place of an envelope from an MQTT server with version 0.2, or `None` for any other post. That
/// version numbers only the envelopes of its MQTT server.
fn series_of(post: &Post) -> Option<SequenceNumber> {
    let content = &post.message.as_ref()?.content;
    if post.place.run != 0 || !content.is_of_series() {
        return None;
    }
    let position = content.data()?.position()?;
    Some(SequenceNumber { run: u64::from(position.series) + 1, number: position.number })
}

impl SharedState<'_> {
    /// Assigns a released post its offset, which is its position in the room's log, and queues it for the
    /// log.
    pub(super) fn append(&mut self, appended: Appended) {
        self.ready.push_back(self.ledger.assign_offset(appended));
    }
}

impl Held {
    /// Whether lines are missing before the post that this node or a reader would miss.
    pub(super) fn is_gap(&self) -> bool {
        self.missing() > 0 && self.would_be_missed
    }

    /// Returns the sort key of a held post: by run, then by number. A post without lines sorts before the
    /// line that it announces. A *cut* post sorts after all lines of its run: it reports that the author has
    /// crashed, and does not know whether the run had more lines.
    fn rank(&self, ledger: &Ledger) -> ((u64, isize), u32, bool) {
        let Held { post, place, count, .. } = self;
        // A run's ID is a timestamp, so a post without a number sorts among the runs by its own timestamp.
        let run = if place.run == 0 { post.time.bits() } else { place.run };
        let run_rank = ledger.run_order.rank((author_of(&post.author), run));
        let number = if post.is_cut { u32::MAX } else { place.number };
        let has_lines = *count > 0;
        (run_rank, number, has_lines)
    }

    /// Returns the number of lines missing directly before the post.
    fn missing(&self) -> u32 {
        self.place.number.saturating_sub(self.expected.unwrap_or(0))
    }

    fn bytes(&self) -> usize {
        ORDER_ITEM_BYTES + self.post.message.as_ref().map_or(0, |message| message.content.size())
    }
}

impl Sequence {
    pub(super) fn new(author: PeerId, now: Instant) -> Self {
        Sequence {
            author,
            last_live_post: None,
            clock: AuthorClock::default(),
            arrived: Spans::default(),
            is_series: false,
            next: None,
            latest_time: Timestamp::default(),
            gap_end: 0,
            is_heard: false,
            was_live: false,
            has_ended: false,
            held: VecDeque::new(),
            held_bytes: 0,
            waits_since: now,
        }
    }

    /// Returns the key of this sequence, as `key_of` gives it for the sequence's posts.
    pub(super) fn key(&self) -> Author {
        author_of(&self.author) | Author::from(self.is_series)
    }

    /// Holds a post until [`Self::release`]. A post whose successors are appended already is not held. It is
    /// returned as late if it has lines.
    pub(super) fn hold(
        &mut self,
        mut post: Post,
        arrived: Instant,
        shared: &SharedState<'_>,
    ) -> Option<Appended> {
        if post.origin == Origin::Gossip {
            self.last_live_post = Some((post.time, post.written.at));
        }
        if post.message.is_some() && post.place.run != 0 {
            if post.is_live() || post.place.run > self.arrived.run() {
                self.arrived.set_run(post.place.run);
            }
            self.arrived.insert(Span { first: post.place, lines: post.lines });
        }
        let series = series_of(&post);
        self.is_series = series.is_some();
        let (place, count) = series.map_or((post.place, post.lines), |place| (place, 1));
        let expected = self.expected(place, shared.ledger);
        if self.is_late(&post, place, expected) {
            // A late post is marked as old in two cases: readers were already notified that it would not
            // come, or they would mistake it for the latest value of its subject.
            let data = post.message.as_ref().and_then(|message| message.content.data());
            let was_given_up = expected.is_some();
            let would_seem_latest = data.is_some_and(|data| data.is_retained) && post.is_of_series();
            if was_given_up || would_seem_latest {
                post.origin = Origin::Earlier;
            }
            return (count > 0).then(|| Appended { is_late: true, ..post.into() });
        }
        let held = Held {
            post,
            place,
            count,
            arrived,
            held_since: shared.now,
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
            same.post.is_goodbye |= held.post.is_goodbye;
        } else {
            self.held_bytes += held.bytes();
            self.held.insert(at, held);
        }
        None
    }

    /// Replaces the message of a held post by `version`, if that is a later revision of the same line.
    pub(super) fn replace(&mut self, version: &Post) {
        let line_key = |post: &Post| (post.time, post.place, post.lead, post.lines);
        // IDs break a tie between equal revisions.
        let revision_key =
            |post: &Post| post.message.as_ref().map(|message| (message.revision(), message.id));
        for held in &mut self.held {
            let is_same_line = line_key(&held.post) == line_key(version);
            if is_same_line && held.post.message.is_some() && revision_key(&held.post) < revision_key(version)
            {
                self.held_bytes -= held.bytes();
                held.post.message.clone_from(&version.message);
                self.held_bytes += held.bytes();
            }
        }
    }

    /// Releases the first held post, if it follows the previous one or `ends_wait` ends its wait. Returns
    /// whether a post was released.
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
            debug_assert_eq!(self.held_bytes, 0, "only held posts are counted");
            self.waits_since = shared.now;
            self.held.shrink_to(1);
        }
        if let Some(appended) = self.advance(held, shared) {
            shared.append(appended);
        }
        true
    }

    /// Moves a line that this node has just written before the held posts of its earlier runs. Returns
    /// whether there is such a line.
    pub(super) fn move_own_post_first(&mut self) -> bool {
        let Some(at) = self.held.iter().rposition(|held| held.post.is_own()) else { return false };
        let Some(own) = self.held.remove(at) else { return false };
        self.held.push_front(own);
        true
    }

    /// Returns the timestamp of the first held post.
    pub(super) fn first_time(&self) -> Option<Timestamp> {
        self.held.front().map(|held| held.post.time)
    }

    pub(super) fn is_waiting(&self) -> bool {
        !self.held.is_empty()
    }

    /// Whether a post waits, although nobody would miss what may come before it.
    pub(super) fn waits_without_gap(&self) -> bool {
        self.held.front().is_some_and(|held| !held.is_gap())
    }

    /// Whether no post has been appended, and the first held post is of [`Origin::Earlier`].
    pub(super) fn is_unknown_with_earlier_post(&self) -> bool {
        self.next.is_none() && self.held.front().is_some_and(|held| held.post.is_earlier())
    }

    /// Whether the hole before the first held post was known at `time`, because any held post had arrived by
    /// then.
    pub(super) fn knew_hole_at(&self, time: Instant) -> bool {
        self.held.iter().any(|held| held.held_since <= time)
    }

    /// Like [`Self::knew_hole_at`], for the beginning of a round. A post that the round has fetched counts,
    /// too.
    pub(super) fn was_waiting_at(&self, time: Instant) -> bool {
        self.held.iter().any(|held| held.arrived <= time)
    }

    /// Whether lines are missing before the first held post. The end of a crashed run can be a hole too,
    /// since any neighbour may have its last lines.
    pub(super) fn is_hole(&self, first: &Held) -> bool {
        // Before an author's first post, missing lines count only if somebody would miss them.
        let lacks_lines = first.missing() > 0 && (self.next.is_some() || first.would_be_missed);
        let may_lack_end_of_run = first.post.is_cut && first.would_be_missed;
        lacks_lines || may_lack_end_of_run || first.awaits_unseen || first.awaits_author
    }

    /// Decides whether to ask the neighbours. If so, returns the time from which on lines are wanted, and
    /// whether their absence would be a gap.
    pub(super) fn question(&self, is_settled: bool, now: Instant) -> Option<(Timestamp, bool)> {
        let first = self.held.front()?;
        if now < self.waits_since + limits::ORDER_TICK {
            return None;
        }
        let is_gap = first.is_gap();
        // An announcement can wait for the comparison with a new neighbour, which comes anyway.
        let is_urgent = is_gap
            || is_settled
            || self.held.iter().any(|held| held.count > 0)
            || now >= self.waits_since + limits::ORDER_PATIENCE;
        let from = match self.next {
            // A message that waited for a slow peer is older than an announcement that overtook it.
            Some(_) => self.latest_time.min(first.post.time).back(PUBLISH_PATIENCE),
            None if is_settled => Timestamp::before_run(first.place.run),
            None => Timestamp::default(),
        };
        is_urgent.then_some((from, is_gap))
    }

    /// Whether this node has heard the author in `run`, or in an earlier run.
    pub(super) fn has_heard_up_to(&self, run: u64, ledger: &Ledger) -> bool {
        self.is_heard && self.next.is_some_and(|next| next.run == run || self.precedes(next.run, run, ledger))
    }

    /// Whether the first held post with lines was fetched from a history, and is not later than `until`.
    pub(super) fn has_fetched(&self, until: Timestamp) -> bool {
        self.held
            .iter()
            .find(|held| held.count > 0)
            .is_some_and(|held| !held.post.is_live() && held.post.time <= until)
    }

    /// Returns the next line to append, and where the latest gap ends.
    pub(super) fn progress(&self) -> Progress {
        Progress { next: self.next.unwrap_or_default(), gap_end: self.gap_end }
    }

    /// Sorts the held posts again, after the order of runs has changed.
    pub(super) fn sort(&mut self, ledger: &Ledger) {
        self.held.make_contiguous().sort_by_key(|held| held.rank(ledger));
    }

    /// Whether the author's `run` came before its run `other`.
    fn precedes(&self, run: u64, other: u64, ledger: &Ledger) -> bool {
        let rank = |run| ledger.run_order.rank((self.key(), run));
        !self.is_series && run != 0 && run != other && rank(run) < rank(other)
    }

    /// Returns the next number to append in the run of `place`, or `None` if none of that run was appended.
    fn expected(&self, place: SequenceNumber, ledger: &Ledger) -> Option<u32> {
        let by_ledger =
            ledger.get((self.key(), place.run)).map(|run| run.next_number).filter(|next| *next > 0);
        let by_sequence = self.next.filter(|next| next.shares_run(place)).map(|next| next.number);
        by_sequence.max(by_ledger)
    }

    /// Recomputes the fields of [`Held`] that are valid only for the first held post.
    fn update_first_held(&mut self, SharedState { ledger, listening, .. }: &SharedState<'_>) {
        let Some(Held { post, place, arrived, .. }) = self.held.front() else { return };
        let first = LineInfo::first_of(post);
        let expected = self.expected(*place, ledger);
        // The ledger also counts the held posts, so it is consulted only for runs other than the current one.
        let is_current_run = self.next.is_some_and(|next| next.shares_run(*place));
        let run = if is_current_run { None } else { ledger.get((self.key(), place.run)) };
        // An announcement or a goodbye may be the first evidence of lines that their author wrote while it
        // was cut off.
        let may_have_continued = post.lines == 0
            && self.unseen_until(post, ledger).is_some_and(|until| listening.overlaps(&post.author, until));
        let follows_heard = self.has_heard_up_to(place.run, ledger);
        let is_run_heard = listening.first_heard_number(&first, run, follows_heard).is_some();
        // The rest of a partly appended run is heard, too, if it may have been written while this node
        // listened.
        let is_continuation_heard =
            expected.is_some() && (may_have_continued || listening.had_caught_up(*arrived));
        let is_heard = is_run_heard || is_continuation_heard;

        // The lines before the post have numbers below this one. For a cut run, their number is unknown.
        let end_number = if post.is_cut { u32::MAX } else { post.place.number };
        let would_be_missed = is_heard || listening.first_unread_number(&first) < end_number;

        // The run has an *unseen start* if it began before this node listened, and none of its lines was
        // appended, not even at a time that the ledger has forgotten.
        let lacks_start = expected.is_none() && end_number > 0;
        let has_unseen_start = lacks_start && !is_heard && first.written.at > listening.forgotten_until;
        let unseen_until = if has_unseen_start { self.unseen_until(post, ledger) } else { None };
        let awaits_unseen = post.lines == 0 && unseen_until.is_some_and(|until| until >= listening.start);
        let unseen_until = unseen_until.map(|until| listening.latest_end(&post.author, until));
        let has_evidence = post.lines > 0 || post.pause.is_some();
        let awaits_author =
            has_evidence && unseen_until.is_some_and(|until| listening.overlaps(&post.author, until));
        if let Some(held) = self.held.front_mut() {
            held.awaits_author = awaits_author;
            held.unseen_until = unseen_until;
            held.awaits_unseen = awaits_unseen;
            held.expected = expected;
            held.is_heard = is_heard;
            held.would_be_missed = would_be_missed;
        }
    }

    /// Returns the latest time at which the lines before a post can have been written.
    fn latest_write_time(&self, post: &Post, ledger: &Ledger) -> Steady {
        // A goodbye from an author's list of ended runs is dated like the first line of its run.
        let is_ending = post.is_goodbye && post.is_earlier();
        let successor_began =
            if is_ending { ledger.run_order.successor_began((self.key(), post.place.run)) } else { None };
        post.written.at.max(successor_began.unwrap_or(Steady::MIN))
    }

    /// Returns until when the unknown lines before a post may have been written, or `None` without evidence.
    fn unseen_until(&self, post: &Post, ledger: &Ledger) -> Option<Steady> {
        match post.pause {
            Some(pause) => Some(post.written.at - pause),
            None if !post.is_live() => Some(self.latest_write_time(post, ledger)),
            // No neighbour had the previous line. A node that connects promptly has merely joined in the
            // middle of a stream, so the time allowed for connecting is subtracted.
            None if post.lines > 0 && features::HISTORY.is_built => {
                Some(post.written.at - millis(CONNECT_ALLOWANCE))
            }
            None => None,
        }
    }

    /// Whether later posts than this one have been appended. Timestamps decide where numbers cannot.
    fn is_late(&self, post: &Post, place: SequenceNumber, expected: Option<u32>) -> bool {
        match (expected, self.next) {
            (Some(expected), _) => place.number < expected && !post.is_cut,
            (None, Some(next)) if place.run == 0 || next.run == 0 || self.is_series => {
                post.time < self.latest_time
            }
            (None, _) => false,
        }
    }

    /// Whether a post belongs to a run before the current one. If the order of the two runs is forgotten, a
    /// live line counts as belonging to the later run.
    fn is_from_earlier_run(&self, Held { post, place, .. }: &Held, ledger: &Ledger) -> bool {
        let Some(next) = self.next else { return false };
        let is_order_forgotten = || ledger.run_order.precedes(self.key(), place.run, next.run).is_none();
        let is_live_line = post.is_live() && post.lines > 0;
        self.precedes(place.run, next.run, ledger) && !(is_live_line && is_order_forgotten())
    }

    /// Whether the first held post can be appended without waiting for anything.
    fn is_ready(&self, first: &Held, shared: &SharedState<'_>) -> bool {
        let &SharedState { is_settled, is_crowded, .. } = shared;
        let is_next = first.missing() == 0;
        // An *ending* is a goodbye from an author's list of ended runs, or from a history. It need not wait
        // if nobody would miss the lines before it.
        let is_ending = first.post.is_goodbye && first.post.is_earlier();
        // A reader that has read a part of the run would get a gap for the rest, so neighbours are asked
        // first.
        let lacks_tail = first.expected.is_some() && !is_next;
        let are_lines_awaited = first.would_be_missed || first.awaits_unseen || lacks_tail;
        if is_ending && is_settled && !are_lines_awaited {
            return true;
        }
        // After a crash, neighbours may have lines that the author has forgotten.
        if first.post.is_cut {
            return false;
        }
        // Within a run that has begun or is over, the number alone decides.
        if first.expected.is_some() || self.is_from_earlier_run(first, shared.ledger) {
            return is_next;
        }
        // Any other post may have predecessors that no number shows, so it waits for the comparison with a
        // neighbour. An unnumbered post waits for nothing else.
        if !is_settled {
            return false;
        }
        if first.place.run == 0 {
            return true;
        }
        match self.next {
            // The post is the first of a new run. The previous run must have ended, or have had no lines.
            Some(next) => is_next && (self.has_ended || next.number == 0),
            // The post is the author's first. In a full table the author may only have been evicted, so a
            // hole that is no gap does not hold it back.
            None => is_next || (is_crowded && !first.is_gap()),
        }
    }

    /// Moves the sequence past a released post. Returns `None` if the author has used the post's numbers
    /// twice.
    fn advance(&mut self, held: Held, shared: &SharedState<'_>) -> Option<Appended> {
        let is_late = self.is_from_earlier_run(&held, shared.ledger);
        let gap = if held.is_heard { held.missing() } else { 0 };
        let Held { mut post, mut place, count, expected, is_heard, unseen_until, .. } = held;
        if let Some(expected) = expected
            && place.number < expected
        {
            if !post.is_cut {
                return None;
            }
            // The author has crashed, and knows of fewer lines than this node has appended.
            place.number = expected;
        }
        if !is_late {
            if !self.next.unwrap_or_default().shares_run(place) {
                self.gap_end = 0;
                self.was_live = false;
            }
            // However wrong the author's clock is, the post was written while this node listened.
            if self.was_live && post.is_earlier() && post.is_of_series() {
                post.origin = Origin::Recovered;
            }
            if gap > 0 {
                self.gap_end = place.number;
            }
            self.next = Some(if place.run == 0 { place } else { place.after(count) });
            self.was_live |= !post.is_earlier();
            self.is_heard = is_heard || post.written.at >= shared.listening.start;
            self.latest_time = post.time;
            self.has_ended = post.is_goodbye;
        }
        let written_by = self.latest_write_time(&post, shared.ledger);
        Some(Appended {
            post,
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
