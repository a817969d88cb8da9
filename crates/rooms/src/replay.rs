//! The replay filter: distinguishes new messages from repeated ones, in limited memory.
//!
//! gossipsub remembers message IDs only for [`SEEN_TIME`](warren_gossip::internal::limits::SEEN_TIME). This filter
//! catches later repetitions. An author's timestamps rise, so the filter keeps each author's latest
//! timestamps and a floor below them. That is like the sliding window of IPsec (RFC 4303, section 3.4.3), but
//! with sparse numbers. Of an evicted author it keeps only the latest timestamp: see `traces`. An author
//! whose timestamps seem old can prove that they are new: see `echoes`.

mod echoes;
mod traces;

use std::{
    collections::{HashMap, VecDeque},
    net::IpAddr,
    time::Duration,
};

use libp2p::PeerId;
use warren_model::{Timestamp, limits::CLOCK_AHEAD};
use warren_net::internal::shares;

pub(crate) use self::echoes::Echoes;
use self::traces::{HashedMap, Traces};
use crate::limits;

/// Number of latest timestamps remembered per author. A message older than all of them is stale, so this is
/// how far gossip may reorder one author's messages.
const REPLAY_WINDOW: usize = 128;

/// Maximum number of authors of which only the latest timestamp is remembered, at about 27 bytes each: under
/// 1 MB. To fill the table, an attacker needs as many keys, each with a signature that this node verifies.
/// A router verifies 500 per second.
const TRACES: usize = 32 * 1024;

/// Maximum number of messages of plain rooms that are remembered by author and sequence number, at 16 bytes
/// each: half a megabyte.
const PLAIN_SEEN: usize = 32 * 1024;

/// Minimum time between two searches for silent authors, since each search visits all authors.
const AUTHOR_SWEEP_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// How much further than the elapsed time an author's timestamps may advance after it has answered a
/// challenge, by which it proves that a timestamp is new. Ten minutes after the proof, for example, they may
/// be twelve minutes past the proven one. It is twice [`limits::CLOCK_FOLLOWED`].
const PROOF_TOLERANCE: Duration = Duration::from_secs(2 * 60);

/// Number of an author's latest timestamps that stay known when it answers a challenge, including those of
/// its goodbyes. They count towards the [`REPLAY_WINDOW`].
const TIMESTAMPS_KEPT_ON_PROOF: usize = 32;

/// The result of the filter for a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Freshness {
    /// Never seen.
    Fresh,
    /// Seen before.
    Duplicate,
    /// So old that the filter cannot know whether it was seen.
    Stale,
}

/// How a message arrived.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Arrival {
    /// This node's estimate of the current time: see `super::clock`.
    pub now: Timestamp,
    /// The address of the peer that delivered it.
    pub from: IpAddr,
    /// Whether the author itself sent the message to this node. Such a message is no replay, however old it
    /// seems. So a node accepts the messages of an author whose clock was wrong and has been corrected.
    pub is_live: bool,
}

/// The replay filter for envelopes. It remembers the timestamps of recent authors.
pub(crate) struct Replay {
    authors: HashMap<PeerId, Window>,
    /// See [`limits::AUTHORS`].
    max_authors: usize,
    /// The latest timestamps of evicted authors.
    traces: Traces,
    /// The number of fresh messages so far. It shows which author has been silent longest.
    message_count: u64,
    /// From this time on, a new author triggers a search for silent authors.
    next_sweep: Timestamp,
}

/// The replay filter for plain rooms, which use libp2p's own message format. Their messages carry a sequence
/// number instead of a time.
///
/// Some programs count that number up, and others draw it at random. So this filter can only remember the
/// latest [`PLAIN_SEEN`] messages, and an attacker that sends as many others can replay a message.
#[derive(Default)]
pub(crate) struct Seen {
    /// The index of each message in the order of arrival, by author and sequence number.
    known: HashedMap,
    /// The number of messages remembered so far, which is the latest index.
    message_count: u64,
}

impl Seen {
    /// Remembers a message. Returns `false` if it was known.
    pub(crate) fn insert(&mut self, author: PeerId, number: u64) -> bool {
        if self.known.get(&(author, number)).is_some() {
            return false;
        }
        if self.known.len() >= PLAIN_SEEN {
            self.known.drop_lowest();
        }
        self.message_count += 1;
        self.known.insert(&(author, number), self.message_count);
        true
    }
}

/// The timestamps of one author.
struct Window {
    /// The latest timestamps, in ascending order.
    seen: VecDeque<Timestamp>,
    /// Timestamps up to this one are stale.
    floor: Timestamp,
    /// Timestamps above this one are from before the author restarted with an earlier clock, and are stale.
    ceiling: Timestamp,
    /// [`Replay::message_count`] at the author's last fresh message.
    last_message_index: u64,
    /// The address of the peer that delivered the author's first message.
    from: IpAddr,
    /// Set while the author's timestamps seem old, and are accepted only because of this proof.
    proof: Option<Proof>,
}

/// The evidence that an author's timestamp is new, although it seems old.
#[derive(Clone, Copy)]
struct Proof {
    /// The author's timestamp.
    proven: Timestamp,
    /// This node's time at that moment.
    proven_at: Timestamp,
}

impl Default for Replay {
    fn default() -> Self {
        Self::new(limits::AUTHORS, TRACES)
    }
}

impl Replay {
    /// Creates a filter with a window for up to `authors` authors, and a single timestamp for `traces` more.
    fn new(authors: usize, traces: usize) -> Self {
        let traces = Traces::new(traces);
        let next_sweep = Timestamp::default();
        Replay { authors: HashMap::new(), max_authors: authors, traces, message_count: 0, next_sweep }
    }

    /// Checks a message of `author` at `time`, and remembers it if it is fresh. The first message of an
    /// unknown author is compared with this node's time.
    ///
    /// To be called only for messages with a valid signature: otherwise a peer could make the messages of
    /// another author stale.
    pub(crate) fn check(&mut self, author: PeerId, time: Timestamp, arrival: Arrival) -> Freshness {
        if !self.authors.contains_key(&author) {
            let Some(floor) = self.floor_for_new_window(&author, time, arrival) else {
                return Freshness::Stale;
            };
            self.evict(arrival.now);
            self.authors.insert(author, Window::above(floor, arrival.from));
        }
        let Some(window) = self.authors.get_mut(&author) else { return Freshness::Stale };
        if window.outruns_proof(time, arrival.now) {
            // Either the author's clock was set forward, or this is a replay from before that clock fell
            // behind. A timestamp that is recent and above all known ones makes the proof unnecessary. Any
            // other is accepted only from the author itself, and then becomes the new proof.
            let floor = window.latest().max(arrival.now.back(limits::STALE_AFTER));
            if time > floor {
                window.floor = floor;
                window.proof = None;
            } else if arrival.is_live {
                window.floor = window.floor.max(time.previous());
                window.proof = Some(Proof { proven: time, proven_at: arrival.now });
            } else {
                return Freshness::Stale;
            }
        }
        if arrival.is_live && window.is_from_restarted_author(time) {
            let ceiling = time.ahead(CLOCK_AHEAD);
            *window = Window { ceiling, ..Window::above(time.previous(), window.from) };
        }
        let freshness = window.check(time);
        if freshness == Freshness::Fresh {
            self.message_count += 1;
            window.last_message_index = self.message_count;
        }
        freshness
    }

    /// Like [`Self::check`], for a stale message that its author has proven to be new. The author's window
    /// restarts at this timestamp.
    pub(crate) fn restart(&mut self, author: PeerId, time: Timestamp, arrival: Arrival) -> Freshness {
        self.evict(arrival.now);
        let mut seen =
            self.authors.get_mut(&author).map(|window| std::mem::take(&mut window.seen)).unwrap_or_default();
        while seen.len() > TIMESTAMPS_KEPT_ON_PROOF {
            seen.pop_front();
        }
        let proof = Some(Proof { proven: time, proven_at: arrival.now });
        self.authors.insert(author, Window { seen, proof, ..Window::above(time.previous(), arrival.from) });
        self.check(author, time, arrival)
    }

    /// Whether a message of `author` at `time` was fresh, and is remembered.
    pub(crate) fn has(&self, author: &PeerId, time: Timestamp) -> bool {
        self.authors.get(author).is_some_and(|window| window.seen.binary_search(&time).is_ok())
    }

    /// Returns the floor of a new window for an author that has none, or `None` if the message at `time` is
    /// stale.
    fn floor_for_new_window(
        &mut self,
        author: &PeerId,
        time: Timestamp,
        arrival: Arrival,
    ) -> Option<Timestamp> {
        let Arrival { now, is_live, .. } = arrival;
        if let Some(latest) = self.traces.latest(author) {
            return (is_live || time > latest).then_some(latest);
        }
        let floor = self.traces.floor(now);
        if time > floor {
            (is_live || self.traces.admits(time, now)).then_some(floor)
        } else {
            is_live.then(|| time.back(limits::STALE_AFTER))
        }
    }

    /// Makes space for a new author. If the table is full, it finds the IP network whose peers have delivered
    /// most authors, and evicts the longest-silent of those. It also evicts all authors that have been silent
    /// for [`limits::AUTHOR_SILENCE`].
    fn evict(&mut self, now: Timestamp) {
        let is_full = self.authors.len() >= self.max_authors;
        if !is_full && now < self.next_sweep {
            return;
        }
        self.next_sweep = now.ahead(AUTHOR_SWEEP_INTERVAL);
        let network = shares::greatest(self.authors.values().map(|window| Some(window.from)));
        let is_eviction_candidate =
            |window: &Window| is_full && network.is_none_or(|network| network.contains(window.from));
        let last_indices: Vec<u64> = self
            .authors
            .values()
            .filter(|window| is_eviction_candidate(window))
            .map(|window| window.last_message_index)
            .collect();
        // Evict about a 64th of the table at once, so that a stream of new authors does not cause a search
        // for each of them.
        let at = (self.max_authors / 64).min(last_indices.len().saturating_sub(1));
        let eviction_threshold = traces::nth_lowest(last_indices, at);
        let traces = &mut self.traces;
        let silence_cutoff = now.back(limits::AUTHOR_SILENCE);
        self.authors.retain(|author, window| {
            // An author with a proof has timestamps that seem old, so they do not show that it is silent.
            let is_silent = window.latest() < silence_cutoff && window.proof.is_none();
            let is_displaced =
                is_eviction_candidate(window) && window.last_message_index <= eviction_threshold;
            let stays = !is_displaced && !is_silent;
            if !stays {
                traces.keep(author, window.latest(), now);
            }
            stays
        });
    }
}

impl Window {
    /// Creates an empty window, in which every timestamp above `floor` is fresh.
    fn above(floor: Timestamp, from: IpAddr) -> Self {
        Window {
            seen: VecDeque::new(),
            floor,
            ceiling: Timestamp::from_bits(u64::MAX),
            last_message_index: 0,
            from,
            proof: None,
        }
    }

    /// Returns the latest timestamp, or the floor if there is none.
    fn latest(&self) -> Timestamp {
        self.seen.back().copied().unwrap_or(self.floor)
    }

    /// Whether `time` is further beyond the proven timestamp than the author's clock can have run by `now`.
    fn outruns_proof(&self, time: Timestamp, now: Timestamp) -> bool {
        let Some(Proof { proven, proven_at }) = self.proof else { return false };
        let author_advance = time.back(PROOF_TOLERANCE).bits().saturating_sub(proven.bits());
        let own_advance = now.bits().saturating_sub(proven_at.bits());
        author_advance > own_advance
    }

    /// Whether the author's clock has jumped: `time` is far behind the known timestamps, and would be stale,
    /// or it is above the ceiling.
    fn is_from_restarted_author(&self, time: Timestamp) -> bool {
        time > self.ceiling || time <= self.floor.back(limits::STALE_AFTER)
    }

    /// Classifies a timestamp, and remembers it if it is fresh.
    fn check(&mut self, time: Timestamp) -> Freshness {
        if time <= self.floor || time > self.ceiling {
            return Freshness::Stale;
        }
        // Most timestamps are later than all known ones, and need no search.
        let at = match self.seen.back() {
            Some(latest) if *latest >= time => match self.seen.binary_search(&time) {
                Ok(_) => return Freshness::Duplicate,
                Err(at) => at,
            },
            _ => self.seen.len(),
        };
        self.seen.insert(at, time);
        self.ceiling = self.ceiling.max(time.ahead(CLOCK_AHEAD));
        if self.seen.len() > REPLAY_WINDOW
            && let Some(evicted) = self.seen.pop_front()
        {
            self.floor = self.floor.max(evicted);
        }
        Freshness::Fresh
    }
}

#[cfg(test)]
mod tests;
