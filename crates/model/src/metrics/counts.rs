//! The counters in a build with the feature `metrics`. They are plain 64-bit numbers, since only the node's
//! event loop writes them.
//!
//! A *recall* is an event in the exchange of earlier messages with peers: this node asked a peer, answered
//! one, or recovered a message that gossip had missed. The getters `dials`, `punches`, `recalls` and
//! `queries` return each count with its Prometheus label values.

use std::time::Duration;

use heapless::LinearMap;

use super::{DialOutcome, PunchMethod, PunchOutcome, Recall, Validation};
use crate::{Room, limits};

/// A node's counters since it started. A room's counters start when the room is joined.
#[derive(Default)]
pub struct Metrics {
    /// Boxed, since a full table has 5 kB.
    rooms: Box<LinearMap<Room, RoomCounters, { limits::ROOMS }>>,
    /// Dials, indexed by their outcome.
    dials: [u64; DialOutcome::WORDS.len()],
    rtt: Histogram,
    /// Hole punches, indexed by `[method][outcome]`.
    punches: [[u64; OUTCOMES.len()]; METHODS.len()],
    recalls: [u64; RECALLS.len()],
    /// Finished DHT queries, indexed by `[is_lookup][succeeded]`.
    queries: [[u64; 2]; 2],
}

/// The counters that are stored for one room. `RoomCounts` describes most of them.
#[derive(Default)]
struct RoomCounters {
    published: u64,
    published_bytes: u64,
    validations: [u64; VALIDATIONS.len()],
    /// Number of messages that were reported as lost.
    lost: u64,
}

/// Counters of a room.
#[derive(Clone, Debug)]
pub struct RoomCounts {
    /// Copies that peers sent, including duplicates.
    pub received: u64,
    /// Total size of the received copies' data.
    pub received_bytes: u64,
    /// Messages of this node, including presence announcements.
    pub published: u64,
    pub published_bytes: u64,
    /// Results of validation: `accepted`, `known`, `stale`, `invalid`, `unknown` and `ignored`.
    pub validations: [(&'static str, u64); VALIDATIONS.len()],
}

/// Labels, in the order of [`Validation`].
const VALIDATIONS: [&str; 6] = ["accepted", "known", "stale", "invalid", "unknown", "ignored"];

/// Labels, in the order of [`PunchMethod`].
const METHODS: [&str; 5] = ["dcutr", "prediction", "guessing", "walk", "unplanned"];

/// Labels, in the order of [`PunchOutcome`].
const OUTCOMES: [&str; 3] = ["opened", "missed", "failed"];

/// Labels, in the order of [`Recall`].
const RECALLS: [&str; 3] = ["asked", "answered", "recovered"];

/// A histogram of round-trip times, with the buckets of [`Histogram::BOUNDS`].
#[derive(Clone, Debug, Default)]
pub struct Histogram {
    /// The count of each bucket. The last bucket counts the times above all bounds.
    classes: [u64; Self::BOUNDS.len() + 1],
    sum: Duration,
}

impl Histogram {
    /// Upper bounds in seconds, inclusive: a LAN, a country, a continent, the world, and congested links.
    pub const BOUNDS: [f64; 10] = [0.001, 0.003, 0.01, 0.03, 0.06, 0.1, 0.2, 0.4, 1.0, 3.0];

    /// Adds one round-trip time.
    pub fn observe(&mut self, time: Duration) {
        let seconds = time.as_secs_f64();
        let class = Self::BOUNDS.iter().position(|bound| seconds <= *bound).unwrap_or(Self::BOUNDS.len());
        self.classes[class] += 1;
        self.sum = self.sum.saturating_add(time);
    }

    /// Sum of all times, in seconds.
    pub fn sum(&self) -> f64 {
        self.sum.as_secs_f64()
    }

    pub fn count(&self) -> u64 {
        self.classes.iter().sum()
    }

    /// Returns the upper bound and the count of each bucket. Counts are not cumulative. The last bound is
    /// infinite.
    pub fn classes(&self) -> impl Iterator<Item = (f64, u64)> {
        Self::BOUNDS.into_iter().chain([f64::INFINITY]).zip(self.classes)
    }
}

impl Metrics {
    pub fn joined(&mut self, room: &Room) {
        // The table has a slot for each room that the node may be in, and a room is joined once.
        let _ = self.rooms.insert(room.clone(), RoomCounters::default());
    }

    pub fn left(&mut self, room: &Room) {
        self.rooms.remove(room);
    }

    pub fn published(&mut self, room: &Room, bytes: usize) {
        if let Some(room) = self.rooms.get_mut(room) {
            room.published += 1;
            room.published_bytes += bytes as u64;
        }
    }

    pub fn validated(&mut self, room: &Room, validation: Validation) {
        if let Some(room) = self.rooms.get_mut(room) {
            room.validations[validation as usize] += 1;
        }
    }

    /// Counts messages of a room that were reported as lost.
    pub fn lost(&mut self, room: &Room, lines: u32) {
        if let Some(room) = self.rooms.get_mut(room) {
            room.lost += u64::from(lines);
        }
    }

    pub fn dialled(&mut self, how: DialOutcome) {
        self.dials[how as usize] += 1;
    }

    pub fn pinged(&mut self, time: Duration) {
        self.rtt.observe(time);
    }

    pub fn punched(&mut self, method: PunchMethod, outcome: PunchOutcome) {
        self.punches[method as usize][outcome as usize] += 1;
    }

    pub fn recalled(&mut self, what: Recall) {
        self.recalls[what as usize] += 1;
    }

    /// Counts a finished DHT query, which is either a lookup or an announcement.
    pub fn queried(&mut self, is_lookup: bool, succeeded: bool) {
        self.queries[usize::from(is_lookup)][usize::from(succeeded)] += 1;
    }

    /// Returns the counters of a room. `received` is the number and total size of the copies that peers sent,
    /// which gossipsub counts.
    pub fn room(&self, room: &Room, received: (u64, u64)) -> RoomCounts {
        let zero = RoomCounters::default();
        let counted = self.rooms.get(room).unwrap_or(&zero);
        RoomCounts {
            received: received.0,
            received_bytes: received.1,
            published: counted.published,
            published_bytes: counted.published_bytes,
            validations: std::array::from_fn(|i| (VALIDATIONS[i], counted.validations[i])),
        }
    }

    /// Returns the number of lost messages in each room.
    pub fn losses(&self) -> Vec<(Room, u64)> {
        self.rooms.iter().map(|(room, counted)| (room.clone(), counted.lost)).collect()
    }

    pub fn rtt(&self) -> Histogram {
        self.rtt.clone()
    }

    pub fn dials(&self) -> Vec<([&'static str; 1], u64)> {
        DialOutcome::WORDS.iter().zip(self.dials).map(|(name, count)| ([*name], count)).collect()
    }

    pub fn punches(&self) -> Vec<([&'static str; 2], u64)> {
        let outcomes = |(method, counts): (&&'static str, [u64; OUTCOMES.len()])| {
            let method = *method;
            OUTCOMES.iter().zip(counts).map(move |(outcome, count)| ([method, *outcome], count))
        };
        METHODS.iter().zip(self.punches).flat_map(outcomes).collect()
    }

    pub fn recalls(&self) -> Vec<([&'static str; 1], u64)> {
        RECALLS.iter().zip(self.recalls).map(|(name, count)| ([*name], count)).collect()
    }

    pub fn queries(&self) -> Vec<([&'static str; 2], u64)> {
        let [[provide_failed, provided], [lookup_failed, looked_up]] = self.queries;
        vec![
            (["lookup", "succeeded"], looked_up),
            (["lookup", "failed"], lookup_failed),
            (["provide", "succeeded"], provided),
            (["provide", "failed"], provide_failed),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_has_the_index_of_its_variant() {
        assert_eq!(VALIDATIONS[Validation::Unknown as usize], "unknown");
        assert_eq!(VALIDATIONS[Validation::Known as usize], "known");
        assert_eq!(VALIDATIONS[Validation::Ignored as usize], "ignored");
        assert_eq!(DialOutcome::Failed.word(), "failed");
        assert_eq!(DialOutcome::WrongPeer.word(), "wrong_peer");
        assert_eq!(METHODS[PunchMethod::Dcutr as usize], "dcutr");
        assert_eq!(
            (METHODS[PunchMethod::Unplanned as usize], METHODS[PunchMethod::Walk as usize]),
            ("unplanned", "walk")
        );
        assert_eq!(OUTCOMES[PunchOutcome::Failed as usize], "failed");
        assert_eq!(RECALLS[Recall::Recovered as usize], "recovered");
    }

    #[test]
    fn the_upper_bound_of_a_class_is_inclusive() {
        let mut times = Histogram::default();
        for ms in [0, 1, 2, 3, 4, 3000, 3001] {
            times.observe(Duration::from_millis(ms));
        }
        let classes: Vec<(f64, u64)> = times.classes().filter(|(_, count)| *count > 0).collect();
        assert_eq!(classes, [(0.001, 2), (0.003, 2), (0.01, 1), (3.0, 1), (f64::INFINITY, 1)]);
        assert_eq!((times.count(), times.sum()), (7, 6.011));
    }

    #[test]
    fn leaving_a_room_resets_its_counters() {
        let (mut metrics, room): (_, Room) = (Metrics::default(), "den".parse().expect("a name"));
        metrics.published(&room, 9);
        metrics.joined(&room);
        metrics.published(&room, 5);
        metrics.validated(&room, Validation::Stale);
        let counts = metrics.room(&room, (0, 0));
        assert_eq!((counts.published, counts.published_bytes, counts.validations[2]), (1, 5, ("stale", 1)));
        metrics.left(&room);
        metrics.validated(&room, Validation::Stale);
        assert_eq!((metrics.rooms.len(), metrics.room(&room, (0, 0)).published), (0, 0));
    }
}
