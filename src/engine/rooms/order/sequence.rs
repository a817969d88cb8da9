//! The posts of one author in one room: how far they had their turns, and those that wait. Pure.

use std::{collections::VecDeque, time::Instant};

use libp2p::PeerId;

use super::{Listening, Progress, author_clock::AuthorClock};
use crate::{
    base::model::{
        Nick, Timestamp,
        cursor::{Author, Place, author_of},
        post::{Origin, Post, Turn},
        spans::{Span, Spans},
    },
    engine::rooms::limits,
    net::gossip::limits::PUBLISH_PATIENCE,
};

pub(super) struct Sequence {
    pub(super) author: PeerId,
    nick: Option<Nick>,
    pub(super) clock: AuthorClock,
    /// The lines of its latest run that have arrived, whether they have had their turns or not.
    pub(super) arrived: Spans,
    /// It counts the envelopes of an MQTT server of 0.2, and not lines.
    is_series: bool,
    /// The place whose turn it is. `None`: no post has had its turn.
    next: Option<Place>,
    /// The time of the latest post that had its turn.
    pub(super) latest: Timestamp,
    /// The run before the current one.
    former: u64,
    gap_end: u32,
    /// A post of the current run is from since this node listens, so whatever is missing behind it is a loss.
    is_heard: bool,
    has_ended: bool,
    /// In order.
    held: VecDeque<Held>,
    /// Of what is held.
    pub(super) bytes: usize,
    /// When a post last came that is before all that wait.
    pub(super) waits_since: Instant,
}

pub(super) struct Held {
    pub(super) post: Post,
    place: Place,
    count: u32,
    arrived: Instant,
}

/// What is true of the whole room.
#[derive(Clone, Copy)]
pub(super) struct Setting {
    pub(super) start: Timestamp,
    pub(super) is_settled: bool,
    /// An unknown author may only have been evicted.
    pub(super) is_crowded: bool,
}

/// Tells the sequences of a room apart.
pub(super) fn key_of(post: &Post) -> Author {
    author_of(&post.author) | Author::from(series_of(post).is_some())
}

pub(super) fn is_live(post: &Post) -> bool {
    !matches!(post.origin, Origin::Recovered | Origin::Earlier)
}

/// The MQTT server of 0.2 numbers its envelopes, and nothing else does there.
fn series_of(post: &Post) -> Option<Place> {
    let content = &post.message.as_ref().filter(|_| post.place.run == 0)?.content;
    let position = content.data().filter(|_| content.is_of_series())?.position()?;
    Some(Place { run: u64::from(position.series) + 1, number: position.number })
}

impl Held {
    /// Posts without lines come before the line that they announce.
    fn rank(&self) -> (u64, u32, bool) {
        let run = if self.place.run == 0 { self.post.time.bits() } else { self.place.run };
        (run, self.place.number, self.count > 0)
    }

    fn bytes(&self) -> usize {
        limits::ORDER_ITEM_BYTES + self.post.message.as_ref().map_or(0, |message| message.content.size())
    }
}

impl Sequence {
    pub(super) fn new(author: PeerId, now: Instant) -> Self {
        Sequence {
            author,
            nick: None,
            clock: AuthorClock::default(),
            arrived: Spans::default(),
            is_series: false,
            next: None,
            latest: Timestamp::default(),
            former: 0,
            gap_end: 0,
            is_heard: false,
            has_ended: false,
            held: VecDeque::new(),
            bytes: 0,
            waits_since: now,
        }
    }

    pub(super) fn key(&self) -> Author {
        author_of(&self.author) | Author::from(self.is_series)
    }

    /// Holds a post until [`Self::release`]. Returns it if it has lines, and their turn is over.
    pub(super) fn hold(&mut self, mut post: Post, arrived: Instant, now: Instant) -> Option<Turn> {
        if post.message.is_some() && post.place.run != 0 {
            if is_live(&post) || post.place.run > self.arrived.run() {
                self.arrived.set_run(post.place.run);
            }
            self.arrived.insert(Span { first: post.place, lines: post.lines });
        }
        let series = series_of(&post);
        self.is_series = series.is_some();
        let (place, count) = series.map_or((post.place, post.lines), |place| (place, 1));
        if self.is_late(&post, place) {
            // Readers were told that it would not come, or take it for the last value of its subject.
            let is_retained = post
                .message
                .as_ref()
                .and_then(|message| message.content.data())
                .is_some_and(|data| data.is_retained);
            if self.next.is_some_and(|next| next.shares_run(place)) || is_retained && post.is_of_series() {
                post.origin = Origin::Earlier;
            }
            return (count > 0).then(|| Turn { is_late: true, ..post.into() });
        }
        let held = Held { post, place, count, arrived };
        let at = self.held.partition_point(|other| other.rank() < held.rank());
        let is_same = self.held.get(at).is_some_and(|other| other.rank() == held.rank());
        // A hole is being filled.
        if at == 0 && !is_same {
            self.waits_since = now;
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

    /// Gives the first post its turn, if it follows the previous one or its wait `is_over`. Returns whether it has.
    pub(super) fn release(
        &mut self,
        is_over: &dyn Fn(&Sequence, &Held) -> bool,
        setting: Setting,
        now: Instant,
        ready: &mut VecDeque<Turn>,
    ) -> bool {
        let Some(held) = self.held.front() else { return false };
        let follows = self.follows(held, setting);
        let gap = if self.is_gap(held, setting.start) { self.missing(held) } else { 0 };
        let is_released = follows || is_over(self, held);
        let Some(held) = self.held.pop_front_if(|_| is_released) else { return false };
        self.bytes -= held.bytes();
        if self.held.is_empty() {
            self.waits_since = now;
            self.held.shrink_to(1);
        }
        ready.extend(self.advance(held, gap, setting.start));
        true
    }

    /// The time of the first post that waits.
    pub(super) fn first_time(&self) -> Option<Timestamp> {
        self.held.front().map(|held| held.post.time)
    }

    pub(super) fn is_waiting(&self) -> bool {
        !self.held.is_empty()
    }

    pub(super) fn is_unknown(&self) -> bool {
        self.next.is_none() && self.held.front().is_some_and(|held| held.post.is_earlier())
    }

    /// Whether a round that began at a time has asked for what the first post waits for: it or a later one was here by then.
    pub(super) fn is_asked_for(&self, began: Instant) -> bool {
        self.held.iter().any(|held| held.arrived <= began)
    }

    /// Whether numbers are missing before the first post.
    pub(super) fn is_hole(&self, first: &Held, start: Timestamp) -> bool {
        self.missing(first) > 0 && (self.next.is_some() || first.place.began() >= start)
    }

    /// Whether they were said while this node listened.
    pub(super) fn is_gap(&self, first: &Held, start: Timestamp) -> bool {
        let is_heard = self.is_heard && self.next.is_some_and(|next| next.shares_run(first.place));
        self.missing(first) > 0 && (is_heard || first.place.began() >= start)
    }

    /// Whether the first post has waited enough at a node that has nobody to ask.
    pub(super) fn is_over_alone(&self, first: &Held, start: Timestamp, now: Instant) -> bool {
        let patience =
            if self.is_gap(first, start) { limits::ORDER_PATIENCE_MOST } else { limits::ORDER_SETTLE };
        !self.is_hole(first, start) || now >= self.waits_since + patience
    }

    /// If neighbours are to be asked: from which time on, and whether that is for a gap.
    pub(super) fn question(
        &self,
        listening: &Listening,
        is_settled: bool,
        now: Instant,
    ) -> Option<(Timestamp, bool)> {
        let first = self.held.front().filter(|_| now >= self.waits_since + limits::ORDER_TICK)?;
        let is_gap = self.is_gap(first, listening.start_for(&first.post));
        // An announcement can wait for the comparison with a new neighbour, which comes anyway.
        let is_urgent = is_gap
            || is_settled
            || self.held.iter().any(|held| held.count > 0)
            || now >= self.waits_since + limits::ORDER_PATIENCE;
        let from = match self.next {
            // A message that waited for a slow peer is older than an announcement that overtook it.
            Some(_) => self.latest.min(first.post.time).back(PUBLISH_PATIENCE),
            None if is_settled => first.place.began(),
            None => Timestamp::default(),
        };
        is_urgent.then_some((from, is_gap))
    }

    /// A post without lines at the place whose turn it is.
    pub(super) fn head(&self) -> Option<Post> {
        let place = self.next.filter(|next| next.run != 0 && self.is_heard && !self.is_series)?;
        let (author, nick, time) = (self.author, self.nick.clone(), self.latest);
        Some(Post {
            author,
            nick,
            time,
            place,
            lines: 0,
            message: None,
            origin: Origin::Gossip,
            is_goodbye: false,
            standing: Default::default(),
        })
    }

    pub(super) fn progress(&self) -> Progress {
        Progress { next: self.next.unwrap_or_default(), gap_end: self.gap_end }
    }

    fn is_late(&self, post: &Post, place: Place) -> bool {
        let Some(next) = self.next else { return false };
        if next.shares_run(place) {
            return place.number < next.number;
        }
        if place.run == 0 || next.run == 0 || self.is_series {
            return post.time < self.latest;
        }
        // A run that seems older, but goes on now, is that of an author whose clock was set back.
        let goes_on = is_live(post) && post.lines > 0
            || self.held.back().is_some_and(|held| held.place.shares_run(place));
        place.run < next.run && (place.run == self.former || !goes_on)
    }

    fn follows(&self, first: &Held, Setting { is_settled, is_crowded, start }: Setting) -> bool {
        match self.next {
            Some(next) if next.shares_run(first.place) => first.place.number <= next.number,
            _ if first.place.run == 0 => is_settled,
            Some(next) => is_settled && (self.has_ended || next.number == 0) && first.place.number == 0,
            None => is_settled && (first.place.number == 0 || is_crowded && !self.is_gap(first, start)),
        }
    }

    fn missing(&self, first: &Held) -> u32 {
        let next = self.next.filter(|next| next.shares_run(first.place));
        first.place.number.saturating_sub(next.map_or(0, |next| next.number))
    }

    /// `None`: its author has used its numbers twice.
    fn advance(
        &mut self,
        Held { mut post, place, count, .. }: Held,
        gap: u32,
        start: Timestamp,
    ) -> Option<Turn> {
        let previous = self.next.unwrap_or_default();
        if !previous.shares_run(place) {
            (self.former, self.gap_end, self.is_heard) = (previous.run, 0, false);
        } else if place.number < previous.number {
            return None;
        }
        // However wrong its author's clock is, it was said since this node listens.
        if self.is_heard && post.is_earlier() && post.is_of_series() {
            post.origin = Origin::Recovered;
        }
        if gap > 0 {
            self.gap_end = place.number;
        }
        self.next = Some(if place.run == 0 { place } else { place.after(count) });
        self.is_heard |= is_live(&post) || post.time > start;
        (self.nick, self.latest, self.has_ended) = (post.nick.clone(), post.time, post.is_goodbye);
        Some(Turn { post, gap, previous, is_late: false })
    }
}
