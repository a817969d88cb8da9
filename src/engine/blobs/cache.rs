//! The bodies of which a node knows, and which of them make way when the budget is used up. Pure.
//!
//! Those of replaced values go first, and those of current retained values last. Among equals the largest room gives way, in it
//! the author with the most, and of that author's bodies the oldest.

use std::{io, path::PathBuf, sync::Arc, time::Instant};

use futures::future::BoxFuture;
use libp2p::PeerId;

use super::{Reply, limits};
use crate::{
    base::{
        model::{Room, Timestamp, cursor::Author, dating::Steady, large::BodyId},
        store::DriveFile,
    },
    engine::{
        api::Pieces,
        limits::LARGE_BYTES,
        rooms::{Claim, Referrer},
    },
};

pub(super) struct Cache {
    pub(super) entries: Vec<Entry>,
    /// Bytes of all bodies, in memory or on disk.
    pub(super) budget: usize,
    /// Bytes of the budget for which the memory or the disk has no room.
    pub(super) withheld: usize,
}

/// What a body is worth.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    /// Its value was replaced, or is not published yet.
    Spare,
    /// Its value is not retained.
    Passing,
    /// Its value is the last one of its subject.
    Current,
}

/// A body, whether the node holds it or not.
pub(super) struct Entry {
    pub(super) room: Room,
    pub(super) id: BodyId,
    /// In whose share it counts. The lowest bit is set for an attachment.
    pub(super) author: Author,
    /// The peer that had it first.
    pub(super) source: Option<PeerId>,
    /// Of its latest reference.
    pub(super) time: Timestamp,
    pub(super) life: Life,
    /// When a reference to it came that was said a moment before.
    pub(super) said: Option<Instant>,
    /// An answer waits until it is on the disk.
    pub(super) is_owed: bool,
    /// This node has queued it, and no member has fetched that queue.
    pub(super) is_queued: bool,
    /// The retained values that have it, while they are the last ones of their subjects.
    pub(super) claims: Vec<Claim>,
    /// Its rank without those. At a keeper, what members say.
    pub(super) floor: Rank,
    /// The lines that refer to it. A full list may lack some, and so stays full.
    referrers: Vec<Referrer>,
    pub(super) state: State,
    /// All of it.
    pub(super) memory: Option<Arc<Pieces>>,
    /// All that the node has of it is in its file.
    pub(super) has_file: bool,
    /// When it became whole, or last made progress, or was asked for.
    pub(super) since: Instant,
    /// When a client last asked for it.
    pub(super) read: Option<Instant>,
    /// When all of its file was last known to be sound.
    pub(super) verified: Option<Instant>,
    /// Each stream that serves it has a clone.
    pub(super) readers: Arc<()>,
    /// The number of the line in which this node has published it, until a neighbour is known to have it.
    pub(super) unshared: Option<u32>,
    /// Keepers have yet to hear of it if this is greater than what they were told.
    pub(super) serial: u32,
    pub(super) search: Search,
    /// Clients that wait for it, each with the time at which it gives up.
    pub(super) waiters: Vec<(Reply, Instant)>,
}

/// What a body expires with, unless a retained value has it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Life {
    /// Nothing: it was never published, or its room is left.
    Over,
    /// A client has published or read it then, and its reference may still wait for its turn.
    Awaited(Instant),
    /// It is from an earlier start, and no reference is known. Its age counts from this start.
    Stored,
    /// Its latest reference.
    Claimed(Claim),
}

pub(super) enum State {
    Absent,
    /// Between two holders.
    Partial(Box<Draft>),
    /// A task has the draft.
    Pulled,
    Whole,
}

/// The first pieces of a body.
pub(super) struct Draft {
    pub(super) pieces: Pieces,
    /// Where the file of the pieces is, if they have one.
    pub(super) path: Option<PathBuf>,
    /// Creates that file for the first piece.
    pub(super) creation: Option<BoxFuture<'static, io::Result<DriveFile>>>,
    pub(super) count: usize,
    /// The latest holder has added some.
    pub(super) has_grown: bool,
}

/// How far the search for a holder has come.
#[derive(Default)]
pub(super) struct Search {
    /// `None`: the body is not looked for.
    pub(super) due: Option<Instant>,
    /// A task asks a peer for it.
    pub(super) is_asking: bool,
    pub(super) round: u32,
    /// Peers that were asked in this round.
    pub(super) asked: usize,
    /// One of them is fetching it.
    pub(super) is_near: bool,
    /// Its loss was counted.
    pub(super) is_reported: bool,
}

/// Why room is needed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Need {
    /// So that the body outlasts its author.
    Keeping,
    /// A client waits for it.
    Reading,
    /// A client publishes it. With the hash of its subject if it is retained, or else 0.
    Publishing(u64),
}

/// Why there is no room.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Full {
    /// Bytes that are free, or can be freed now.
    pub(super) most: usize,
    /// What is in the way is in use for the moment.
    pub(super) will_pass: bool,
}

impl Draft {
    /// One in memory.
    pub(super) fn new(pieces: Pieces) -> Self {
        Draft { pieces, path: None, creation: None, count: 0, has_grown: false }
    }
}

impl Rank {
    pub(super) fn of(byte: u8) -> Option<Self> {
        [Rank::Spare, Rank::Passing, Rank::Current].get(usize::from(byte)).copied()
    }
}

impl Entry {
    pub(super) fn rank(&self) -> Rank {
        if self.claims.is_empty() { self.floor } else { Rank::Current }
    }

    /// Sorts older bodies first. Authors' stamps only break ties.
    pub(super) fn recency(&self) -> (Steady, Timestamp) {
        (if let Life::Claimed(claim) = self.life { claim.arrived } else { Steady::MIN }, self.time)
    }

    /// Stands for a reference that this node cannot read, or no longer has at hand.
    pub(super) fn assumed_claim(&self, arrived: Steady) -> Claim {
        Claim {
            subject: 0,
            time: self.time,
            id: Default::default(),
            arrived,
            is_attachment: self.author & 1 == 1,
        }
    }

    pub(super) fn add_referrer(&mut self, line: Referrer) {
        if self.referrers.len() < limits::BODY_REFERRERS && !self.referrers.contains(&line) {
            self.referrers.reserve_exact(1);
            self.referrers.push(line);
        }
    }

    /// Returns whether that line was the last one to refer to the body.
    pub(super) fn remove_referrer(&mut self, line: Referrer) -> bool {
        let count = self.referrers.len();
        self.referrers.retain(|other| *other != line || count == limits::BODY_REFERRERS);
        count > 0 && self.referrers.is_empty()
    }

    /// A client knows of a reference to it.
    pub(super) fn await_reference(&mut self, now: Instant) {
        if matches!(self.life, Life::Over | Life::Awaited(_)) {
            self.life = Life::Awaited(now);
        }
    }

    pub(super) fn is_worth_writing(&self) -> bool {
        self.rank() > Rank::Spare || self.is_owed || matches!(self.life, Life::Awaited(_))
    }

    /// Whether it is worth more than a snapshot of a camera.
    pub(super) fn is_precious(&self) -> bool {
        self.rank() == Rank::Current || self.author & 1 == 1 || self.id.size >= limits::BODY_PRECIOUS_BYTES
    }

    pub(super) fn is_whole(&self) -> bool {
        matches!(self.state, State::Whole)
    }

    pub(super) fn is_verified(&self, now: Instant) -> bool {
        self.verified.is_some_and(|time| now < time + limits::BODY_VERIFIED)
    }

    pub(super) fn takes_room(&self) -> bool {
        !matches!(self.state, State::Absent)
    }

    /// A task or a client has it, or waits for it, so its entry and its memory stay.
    pub(super) fn is_pinned(&self) -> bool {
        self.search.is_asking
            || !self.waiters.is_empty()
            || self.memory.as_ref().is_some_and(|pieces| Arc::strong_count(pieces) > 1)
    }

    pub(super) fn is_served(&self) -> bool {
        Arc::strong_count(&self.readers) > 1
    }

    /// `is_serving`: neighbours are fetching some body, and may come to this one next.
    fn is_spared(&self, is_serving: bool, now: Instant) -> bool {
        let is_wanted = self.is_served() || is_serving && self.unshared.is_some();
        let time = if is_wanted { limits::BODY_SPARED } else { limits::BODY_FRESH };
        let since = self.read.map_or(self.since, |read| read.max(self.since));
        self.is_pinned() || self.is_whole() && self.life != Life::Over && now < since + time
    }
}

impl Cache {
    /// Bytes of the largest body.
    pub(super) fn largest(&self) -> usize {
        (self.budget / limits::BODY_SHARE).min(LARGE_BYTES)
    }

    /// Bytes of the bodies that are in memory.
    pub(super) fn memory(&self) -> usize {
        let is_in_memory = |entry: &&Entry| entry.memory.is_some() || entry.takes_room() && !entry.has_file;
        self.entries.iter().filter(is_in_memory).map(|entry| entry.id.size).sum()
    }

    pub(super) fn find(&self, room: &Room, id: BodyId) -> Option<usize> {
        self.entries.iter().position(|entry| entry.id == id && entry.room == *room)
    }

    /// The place of a body's entry, which is made if there is none. That may move the others.
    pub(super) fn enter(&mut self, room: &Room, id: BodyId, author: Author, now: Instant) -> usize {
        if let Some(at) = self.find(room, id) {
            return at;
        }
        for rank in [Rank::Passing, Rank::Current] {
            // A part at once, because that moves each entry.
            let mut left = if self.entries.len() >= self.places() { self.places() / 4 } else { break };
            self.entries.retain(|entry| {
                let goes = left > 0 && entry.rank() <= rank && !entry.takes_room() && !entry.is_pinned();
                left -= usize::from(goes);
                !goes
            });
        }
        self.entries.push(Entry {
            room: room.clone(),
            id,
            author,
            source: None,
            time: Timestamp::default(),
            life: Life::Over,
            said: None,
            is_owed: false,
            is_queued: false,
            claims: Vec::new(),
            referrers: Vec::new(),
            floor: Rank::Spare,
            state: State::Absent,
            memory: None,
            has_file: false,
            since: now,
            read: None,
            verified: None,
            readers: Arc::default(),
            unshared: None,
            serial: 0,
            search: Search::default(),
            waiters: Vec::new(),
        });
        self.entries.len() - 1
    }

    /// The places of the bodies that have to go so that the one at `new` fits.
    pub(super) fn victims(&self, new: usize, need: Need, now: Instant) -> Result<Vec<usize>, Full> {
        let newcomer = &self.entries[new];
        if newcomer.id.size > self.largest() {
            return Err(Full { most: self.largest(), will_pass: false });
        }
        let is_serving = self.entries.iter().any(Entry::is_served);
        let mut shares = Shares::default();
        let mut others = Vec::new();
        let mut used = 0;
        let own = shares.add(newcomer, self.cost(newcomer));
        for (at, entry) in self.entries.iter().enumerate() {
            if at != new && entry.takes_room() {
                let is_replaced = entry.room == newcomer.room
                    && entry.claims.iter().all(|claim| need == Need::Publishing(claim.subject));
                let rank = if is_replaced { entry.floor } else { entry.rank() };
                let share = shares.add(entry, self.cost(entry));
                others.push(Holder { at, entry, rank, share, is_spared: entry.is_spared(is_serving, now) });
                used += self.cost(entry);
            }
        }
        let rank = match need {
            Need::Keeping => newcomer.rank(),
            Need::Publishing(1..) => Rank::Current,
            _ => newcomer.rank().max(Rank::Passing),
        };
        let mut victims = Vec::new();
        let mut in_use = None;
        while used + self.cost(newcomer) > self.room() {
            let may_go = |other: &Holder<'_>| match other.rank.cmp(&rank) {
                std::cmp::Ordering::Less => true,
                // Retained values of one room do not keep the clients of all others out.
                std::cmp::Ordering::Greater => {
                    let (room, _) = shares.of(other.share);
                    need != Need::Keeping && other.share[0] != own[0] && room > self.room() / 2
                }
                _ if shares.of(other.share) > shares.of(own) || need == Need::Reading => true,
                _ => {
                    rank != Rank::Current
                        && (need != Need::Keeping || other.entry.recency() < newcomer.recency())
                }
            };
            let order = |(_, other): &(usize, &Holder<'_>)| {
                let share = std::cmp::Reverse(shares.of(other.share));
                (other.rank == Rank::Current, other.is_spared, other.rank, share, other.entry.recency())
            };
            let most = in_use.unwrap_or(self.room().saturating_sub(used));
            let first = others.iter().enumerate().filter(|(_, other)| may_go(other)).min_by_key(order);
            let victim = others.swap_remove(first.ok_or(Full { most, will_pass: false })?.0);
            in_use = in_use.or(victim.is_spared.then_some(most));
            let cost = self.cost(victim.entry);
            victim.share.into_iter().for_each(|share| shares.0[share].2 -= cost);
            used -= cost;
            victims.push(victim.at);
        }
        in_use.map_or(Ok(victims), |most| Err(Full { most, will_pass: true }))
    }

    /// Whether the bodies take more than the budget, which was greater when they came.
    pub(super) fn is_overfull(&self) -> bool {
        self.used() > self.room() as u64
    }

    /// What all bodies take of the budget.
    pub(super) fn used(&self) -> u64 {
        self.entries.iter().filter(|entry| entry.takes_room()).map(|entry| self.cost(entry) as u64).sum()
    }

    fn room(&self) -> usize {
        self.budget - self.withheld
    }

    /// What the bodies with a file take of the budget.
    pub(super) fn stored(&self) -> u64 {
        self.entries.iter().filter(|entry| entry.has_file).map(|entry| self.cost(entry) as u64).sum()
    }

    fn places(&self) -> usize {
        (self.budget / limits::BODY_ENTRY_BYTES).clamp(limits::BODIES.0, limits::BODIES.1)
    }

    /// So that the budget also shares the entries, a small body counts as a larger one.
    fn cost(&self, entry: &Entry) -> usize {
        entry.id.size.max(2 * self.budget / self.places())
    }
}

/// A body that takes room.
struct Holder<'a> {
    at: usize,
    entry: &'a Entry,
    rank: Rank,
    /// The places of its room and its author in [`Shares`].
    share: [usize; 2],
    is_spared: bool,
}

/// Bytes of each room, and of each author in a room.
#[derive(Default)]
struct Shares<'a>(Vec<(&'a Room, Option<Author>, usize)>);

impl<'a> Shares<'a> {
    fn add(&mut self, entry: &'a Entry, bytes: usize) -> [usize; 2] {
        [None, Some(entry.author)].map(|author| {
            let found = self.0.iter().position(|share| share.1 == author && *share.0 == entry.room);
            let at = found.unwrap_or_else(|| {
                self.0.push((&entry.room, author, 0));
                self.0.len() - 1
            });
            self.0[at].2 += bytes;
            at
        })
    }

    fn of(&self, [room, author]: [usize; 2]) -> (usize, usize) {
        (self.0[room].2, self.0[author].2)
    }
}
