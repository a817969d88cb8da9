//! The posts of one author in one room: how far they have been appended to the log, and which ones are held. Pure.

use std::{collections::VecDeque, time::Instant};

use libp2p::PeerId;

use super::{Listening, author_clock::AuthorClock};
use crate::{
    base::{
        features,
        model::{
            Timestamp,
            cursor::{Author, Place, author_of},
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

pub(super) struct Sequence {
    pub(super) author: PeerId,
    /// The timestamp of the author's latest live post, and when that post arrived.
    pub(super) live: Option<(Timestamp, Steady)>,
    pub(super) clock: AuthorClock,
    /// The lines of the author's latest run that have arrived, whether appended or not.
    pub(super) arrived: Spans,
    /// The sequence counts the envelopes of an MQTT server of 0.2, and not lines.
    is_series: bool,
    /// The place of the next line to append. `None`: no post has been appended.
    next: Option<Place>,
    /// The timestamp of the latest appended post.
    pub(super) latest: Timestamp,
    gap_end: u32,
    /// A post of the current run was said while this node listened, so any later line that is missing is a loss.
    is_heard: bool,
    /// A post of the current run has even arrived live.
    was_live: bool,
    has_ended: bool,
    /// The posts that wait, sorted by [`Held::rank`].
    held: VecDeque<Held>,
    /// Bytes of the held posts.
    pub(super) bytes: usize,
    /// When a post last arrived that sorts before all held posts.
    pub(super) waits_since: Instant,
}

pub(super) struct Held {
    pub(super) post: Post,
    place: Place,
    count: u32,
    /// For a post that was fetched during a round, this is the beginning of that round.
    arrived: Instant,
    held_since: Instant,
    /// The next number to append in the post's run, if any of the run has been appended. This field and the next four are
    /// valid only for the first held post.
    expected: Option<u32>,
    /// The lines missing before the post were said while this node listened.
    is_heard: bool,
    /// This node or a reader would miss the lines before the post.
    is_missed: bool,
    /// See [`Appended::unseen_until`].
    unseen_until: Option<Steady>,
    /// The post has no lines, and some of the unseen ones may have been said while this node listened.
    awaits_unseen: bool,
}

/// What the sequences of a room share.
pub(super) struct Stage<'a> {
    pub(super) ledger: &'a mut Ledger,
    pub(super) listening: &'a Listening,
    pub(super) ready: &'a mut VecDeque<Appended>,
    pub(super) now: Instant,
    pub(super) is_settled: bool,
    /// An unknown author may only have been evicted.
    pub(super) is_crowded: bool,
}

/// Tells the sequences of a room apart.
pub(super) fn key_of(post: &Post) -> Author {
    author_of(&post.author) | Author::from(series_of(post).is_some())
}

/// The MQTT server of 0.2 numbers its envelopes, and nothing else does there.
fn series_of(post: &Post) -> Option<Place> {
    let content = &post.message.as_ref().filter(|_| post.place.run == 0)?.content;
    let position = content.data().filter(|_| content.is_of_series())?.position()?;
    Some(Place { run: u64::from(position.series) + 1, number: position.number })
}

impl Stage<'_> {
    pub(super) fn give(&mut self, appended: Appended) {
        self.ready.push_back(self.ledger.assign_offset(appended));
    }
}

impl Held {
    /// Whether lines are missing before the post that this node or a reader would miss.
    pub(super) fn is_gap(&self) -> bool {
        self.missing() > 0 && self.is_missed
    }

    /// Posts without lines come before the line that they announce, and the news of a crash behind all lines.
    fn rank(&self, ledger: &Ledger) -> ((u64, isize), u32, bool) {
        let Held { post, place, count, .. } = self;
        let run = if place.run == 0 { post.time.bits() } else { place.run };
        let number = if post.is_cut { u32::MAX } else { place.number };
        (ledger.run_order.rank((author_of(&post.author), run)), number, *count > 0)
    }

    fn missing(&self) -> u32 {
        self.place.number.saturating_sub(self.expected.unwrap_or(0))
    }

    fn bytes(&self) -> usize {
        limits::ORDER_ITEM_BYTES + self.post.message.as_ref().map_or(0, |message| message.content.size())
    }
}

impl Sequence {
    pub(super) fn new(author: PeerId, now: Instant) -> Self {
        Sequence {
            author,
            live: None,
            clock: AuthorClock::default(),
            arrived: Spans::default(),
            is_series: false,
            next: None,
            latest: Timestamp::default(),
            gap_end: 0,
            is_heard: false,
            was_live: false,
            has_ended: false,
            held: VecDeque::new(),
            bytes: 0,
            waits_since: now,
        }
    }

    pub(super) fn key(&self) -> Author {
        author_of(&self.author) | Author::from(self.is_series)
    }

    /// Holds a post until [`Self::release`]. A post that comes after its successors is not held, and is returned if it has lines.
    pub(super) fn hold(&mut self, mut post: Post, arrived: Instant, stage: &Stage<'_>) -> Option<Appended> {
        if post.origin == Origin::Gossip {
            self.live = Some((post.time, post.said.at));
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
        let expected = self.expected(place, stage.ledger);
        if self.is_late(&post, place, expected) {
            // Readers were told that the post would not come, or would take it for the last value of its subject.
            let is_retained = post
                .message
                .as_ref()
                .and_then(|message| message.content.data())
                .is_some_and(|data| data.is_retained);
            if expected.is_some() || is_retained && post.is_of_series() {
                post.origin = Origin::Earlier;
            }
            return (count > 0).then(|| Appended { is_late: true, ..post.into() });
        }
        let held = Held {
            post,
            place,
            count,
            arrived,
            held_since: stage.now,
            expected,
            is_heard: false,
            is_missed: false,
            unseen_until: None,
            awaits_unseen: false,
        };
        let rank = held.rank(stage.ledger);
        let at = self.held.partition_point(|other| other.rank(stage.ledger) < rank);
        let is_same = self.held.get(at).is_some_and(|other| other.rank(stage.ledger) == rank);
        // A hole is being filled.
        if at == 0 && !is_same {
            self.waits_since = stage.now;
        }
        match self.held.get_mut(at).filter(|_| is_same) {
            Some(same) => same.post.is_goodbye |= held.post.is_goodbye,
            None => {
                self.bytes += held.bytes();
                self.held.insert(at, held);
            }
        }
        None
    }

    pub(super) fn replace(&mut self, version: &Post) {
        let line = |post: &Post| (post.time, post.place, post.lead, post.lines);
        let rank = |post: &Post| post.message.as_ref().map(|message| (message.revision(), message.id));
        for held in &mut self.held {
            if line(&held.post) == line(version)
                && rank(&held.post).is_some_and(|own| Some(own) < rank(version))
            {
                self.bytes -= held.bytes();
                held.post.message.clone_from(&version.message);
                self.bytes += held.bytes();
            }
        }
    }

    /// Releases the first held post, if it follows the previous one or its wait `is_over`. Returns whether a post was released.
    pub(super) fn release(
        &mut self,
        is_over: &dyn Fn(&Sequence, &Held) -> bool,
        stage: &mut Stage<'_>,
    ) -> bool {
        self.review_first(stage);
        let is_released =
            self.held.front().is_some_and(|held| self.follows(held, stage) || is_over(self, held));
        let Some(held) = self.held.pop_front_if(|_| is_released) else { return false };
        self.bytes -= held.bytes();
        if self.held.is_empty() {
            debug_assert_eq!(self.bytes, 0, "only held posts are counted");
            self.waits_since = stage.now;
            self.held.shrink_to(1);
        }
        if let Some(appended) = self.advance(held, stage) {
            stage.give(appended);
        }
        true
    }

    /// Puts a line that this node has just written before the posts of its earlier runs. Returns whether there is one.
    pub(super) fn let_own_overtake(&mut self) -> bool {
        let own = self.held.iter().rposition(|held| held.post.is_own()).and_then(|at| self.held.remove(at));
        own.map(|own| self.held.push_front(own)).is_some()
    }

    /// The time of the first post that waits.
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
    pub(super) fn is_unknown(&self) -> bool {
        self.next.is_none() && self.held.front().is_some_and(|held| held.post.is_earlier())
    }

    /// Whether the hole before the first post was known at a time: that post or a later one was here by then.
    pub(super) fn knew_hole_at(&self, time: Instant) -> bool {
        self.held.iter().any(|held| held.held_since <= time)
    }

    /// The same for the beginning of a round. A post that the round has brought counts, too.
    pub(super) fn was_waiting_at(&self, time: Instant) -> bool {
        self.held.iter().any(|held| held.arrived <= time)
    }

    /// Whether numbers are missing before the first post. Any neighbour may have the last lines of a run that has crashed.
    pub(super) fn is_hole(&self, first: &Held) -> bool {
        first.missing() > 0 && (self.next.is_some() || first.is_missed)
            || first.post.is_cut && first.is_missed
            || first.awaits_unseen
    }

    /// If neighbours are to be asked: from which time on, and whether that is for a gap.
    pub(super) fn question(&self, is_settled: bool, now: Instant) -> Option<(Timestamp, bool)> {
        let first = self.held.front().filter(|_| now >= self.waits_since + limits::ORDER_TICK)?;
        let is_gap = first.is_gap();
        // An announcement can wait for the comparison with a new neighbour, which comes anyway.
        let is_urgent = is_gap
            || is_settled
            || self.held.iter().any(|held| held.count > 0)
            || now >= self.waits_since + limits::ORDER_PATIENCE;
        let from = match self.next {
            // A message that waited for a slow peer is older than an announcement that overtook it.
            Some(_) => self.latest.min(first.post.time).back(PUBLISH_PATIENCE),
            None if is_settled => Timestamp::before_run(first.place.run),
            None => Timestamp::default(),
        };
        is_urgent.then_some((from, is_gap))
    }

    /// Whether this node has heard the author in `run`, or in an earlier run.
    pub(super) fn hears(&self, run: u64, ledger: &Ledger) -> bool {
        self.is_heard && self.next.is_some_and(|next| next.run == run || self.precedes(next.run, run, ledger))
    }

    /// Whether the first line that waits was recovered, and is not later than a time.
    pub(super) fn has_fetched(&self, until: Timestamp) -> bool {
        self.held
            .iter()
            .find(|held| held.count > 0)
            .is_some_and(|held| !held.post.is_live() && held.post.time <= until)
    }

    pub(super) fn progress(&self) -> Progress {
        Progress { next: self.next.unwrap_or_default(), gap_end: self.gap_end }
    }

    /// The order of runs has changed.
    pub(super) fn sort(&mut self, ledger: &Ledger) {
        self.held.make_contiguous().sort_by_key(|held| held.rank(ledger));
    }

    fn precedes(&self, run: u64, other: u64, ledger: &Ledger) -> bool {
        let rank = |run| ledger.run_order.rank((self.key(), run));
        !self.is_series && run != 0 && run != other && rank(run) < rank(other)
    }

    fn expected(&self, place: Place, ledger: &Ledger) -> Option<u32> {
        let stored = ledger.get((self.key(), place.run)).map(|run| run.next).filter(|next| *next > 0);
        self.next.filter(|next| next.shares_run(place)).map(|next| next.number).max(stored)
    }

    fn review_first(&mut self, Stage { ledger, listening, .. }: &Stage<'_>) {
        let Some(Held { post, place, arrived, .. }) = self.held.front() else { return };
        let first = LineInfo::first_of(post);
        let expected = self.expected(*place, ledger);
        // The ledger also counts the posts that wait, so it tells only of runs that this sequence does not follow.
        let run = ledger
            .get((self.key(), place.run))
            .filter(|_| !self.next.is_some_and(|next| next.shares_run(*place)));
        // An announcement or an ending may be the first news of lines that their author wrote while it was cut off.
        let may_have_continued = post.lines == 0
            && self.unseen_until(post, ledger).is_some_and(|until| listening.overlaps(&post.author, until));
        let is_heard = listening.heard_from(&first, run, self.hears(place.run, ledger)).is_some()
            || expected.is_some() && (may_have_continued || listening.had_caught_up(*arrived));
        let end = if post.is_cut { u32::MAX } else { post.place.number };
        let is_missed = is_heard || listening.unread_from(&first) < end;
        let is_unseen = expected.is_none() && !is_heard && end > 0 && first.said.at > listening.forgotten;
        let unseen_until = if is_unseen { self.unseen_until(post, ledger) } else { None };
        let awaits_unseen = post.lines == 0 && unseen_until >= Some(listening.start);
        let unseen_until = unseen_until.map(|until| listening.latest_end(&post.author, until));
        if let Some(held) = self.held.front_mut() {
            held.unseen_until = unseen_until;
            held.awaits_unseen = awaits_unseen;
            held.expected = expected;
            held.is_heard = is_heard;
            held.is_missed = is_missed;
        }
    }

    /// The latest time at which the lines before a post can have been said.
    fn said_by(&self, post: &Post, ledger: &Ledger) -> Steady {
        // A goodbye from an author's endings is dated as the first line of its run.
        let is_ending = post.is_goodbye && post.is_earlier();
        let ended_by = if is_ending { ledger.run_order.ended_by((self.key(), post.place.run)) } else { None };
        post.said.at.max(ended_by.unwrap_or(Steady::MIN))
    }

    /// Until when the unknown lines before a post may have been said. `None`: nothing tells.
    fn unseen_until(&self, post: &Post, ledger: &Ledger) -> Option<Steady> {
        match post.pause {
            Some(pause) => Some(post.said.at - pause),
            None if !post.is_live() => Some(self.said_by(post, ledger)),
            // No neighbour had the previous line. Whoever connects at once has only joined in the middle of a stream.
            None if post.lines > 0 && features::HISTORY.is_built => {
                Some(post.said.at - millis(limits::ORDER_JOINING))
            }
            None => None,
        }
    }

    fn is_late(&self, post: &Post, place: Place, expected: Option<u32>) -> bool {
        match (expected, self.next) {
            (Some(expected), _) => place.number < expected && !post.is_cut,
            (None, Some(next)) if place.run == 0 || next.run == 0 || self.is_series => {
                post.time < self.latest
            }
            (None, _) => false,
        }
    }

    /// Whether a post is of a run before the current one. If the order of the two is forgotten, a live line is of the later run.
    fn is_former(&self, Held { post, place, .. }: &Held, ledger: &Ledger) -> bool {
        let Some(next) = self.next else { return false };
        let is_forgotten = || ledger.run_order.precedes(self.key(), place.run, next.run).is_none();
        self.precedes(place.run, next.run, ledger) && !(post.is_live() && post.lines > 0 && is_forgotten())
    }

    fn follows(&self, first: &Held, stage: &Stage<'_>) -> bool {
        let &Stage { is_settled, is_crowded, .. } = stage;
        let is_next = first.missing() == 0;
        let is_ending = first.post.is_goodbye && first.post.is_earlier();
        // A follower that has passed a part of the run would get a gap for the rest, so neighbours are asked first.
        let lacks_tail = first.expected.is_some() && !is_next;
        match self.next {
            _ if is_ending && is_settled && !first.is_missed && !first.awaits_unseen && !lacks_tail => true,
            // Neighbours may have lines that its author has forgotten.
            _ if first.post.is_cut => false,
            _ if first.expected.is_some() || self.is_former(first, stage.ledger) => is_next,
            _ if first.place.run == 0 => is_settled,
            Some(next) => is_settled && (self.has_ended || next.number == 0) && is_next,
            None => is_settled && (is_next || is_crowded && !first.is_gap()),
        }
    }

    /// Moves the sequence past a released post. `None`: the author has used the post's numbers twice.
    fn advance(&mut self, held: Held, stage: &Stage<'_>) -> Option<Appended> {
        let is_late = self.is_former(&held, stage.ledger);
        let gap = if held.is_heard { held.missing() } else { 0 };
        let Held { mut post, mut place, count, expected, is_heard, unseen_until, .. } = held;
        if place.number < expected.unwrap_or(0) {
            place.number = expected.filter(|_| post.is_cut)?;
        }
        if !is_late {
            if !self.next.unwrap_or_default().shares_run(place) {
                self.gap_end = 0;
                self.was_live = false;
            }
            // However wrong the author's clock is, the post was said while this node listened.
            if self.was_live && post.is_earlier() && post.is_of_series() {
                post.origin = Origin::Recovered;
            }
            if gap > 0 {
                self.gap_end = place.number;
            }
            self.next = Some(if place.run == 0 { place } else { place.after(count) });
            self.was_live |= !post.is_earlier();
            self.is_heard = is_heard || post.said.at >= stage.listening.start;
            self.latest = post.time;
            self.has_ended = post.is_goodbye;
        }
        let said_by = self.said_by(&post, stage.ledger);
        Some(Appended {
            post,
            gap,
            said_by,
            is_continued: expected.is_some(),
            is_heard,
            unseen_until,
            is_late,
            offset: None,
        })
    }
}
