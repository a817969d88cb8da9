//! Schedules the Kademlia queries by which the members of a room find each other. Each room has a key in the
//! DHT. An announcement registers this node as a provider of that key, and a lookup asks for the key's
//! providers, which are the members. Both repeat at growing intervals.
//!
//! A room is satisfied while enough of its members are neighbours, and is then queried less often.
//!
//! This module does no I/O and takes the time as an argument. The node runs the queries that
//! [`Rendezvous::next`] returns, and reports their ends to [`Rendezvous::done`].

use std::time::{Duration, Instant};

use heapless::LinearMap;
use warren_base::{
    backoff::{self, Backoff},
    rate_limit::{Bucket, Rate},
};
use warren_model::{
    Room,
    limits::{DHT_QUERY_BURST, ROOMS},
};
use warren_net::internal::{
    discovery::{
        dht_query::{DhtQuery, RoomKey},
        kademlia::limits::DHT_QUERIES,
    },
    transport::limits::STREAM_INTERVAL,
};

use crate::limits::{self, PAIRINGS};

/// Replaces [`limits::DHT_LOOKUP_MOST`] on a metered uplink, or if this node knows only one DHT node and has
/// a reservation at a relay, which is then presumably that node.
///
/// A member that comes later finds this node by its own lookup.
const DHT_LOOKUP_RARE: Duration = Duration::from_secs(60 * 60);

/// Interval between queries once [`DHT_QUERY_BURST`] is spent. That uses a fifth of the streams that
/// a peer accepts.
const DHT_QUERY_PACE: Duration = STREAM_INTERVAL.saturating_mul(10);

/// Maximum delay before a failed query is repeated.
const DHT_RETRY_MOST: Duration = limits::DHT_LOOKUP_FIRST.saturating_mul(4);

/// The fraction by which a delay is shortened at most, so that nodes do not query at the same time.
const JITTER_SHARE: f64 = 0.2;

/// Rate limit for the queries of all rooms together.
const PACE: Rate = Rate { burst: DHT_QUERY_BURST, interval: DHT_QUERY_PACE };

/// Minimum interval between the announcements of a node whose addresses have changed.
///
/// The addresses of a relay or an interface change within milliseconds of each other.
const DHT_PROVIDE_LEAST: Duration = Duration::from_millis(500);

/// The rooms of this node, with the times of their next queries.
pub struct Rendezvous {
    /// A pairing, in which two nodes find each other by a short code, counts as a room too. The table is
    /// boxed, since it has 12 kB.
    rooms: Box<LinearMap<Room, RoomTasks, { ROOMS + PAIRINGS }>>,
    /// The number of known DHT nodes. Without any, no query is possible.
    known_nodes: usize,
    /// Announcements wait until this time, because an address at a relay is expected.
    announcements_held_until: Option<Instant>,
    /// How long a satisfied room may wait to repeat a query after addresses or the DHT have changed. It is
    /// [`limits::DHT_STEADY`] with a random part, so that nodes that started together do not stay
    /// synchronised.
    steady_interval: Duration,
    /// The token bucket for [`PACE`].
    pace_bucket: Option<Bucket>,
    /// Whether the Internet connection is paid for by volume.
    pub is_metered: bool,
    /// Whether this node has a reservation at a relay.
    has_reservation: bool,
}

/// The queries for one room.
struct RoomTasks {
    key: RoomKey,
    /// The announcements of this node as a provider of the key.
    announcement: Task,
    lookup: Task,
    /// Whether enough members of the room are neighbours.
    is_satisfied: bool,
}

/// The schedule of one kind of query for one room.
struct Task {
    due: Instant,
    /// The delay after the next query.
    delay: Duration,
    /// Whether a query is in progress.
    is_running: bool,
    /// The number of known DHT nodes when the latest query started.
    known_nodes_at_start: usize,
    /// When the latest query started.
    last_started_at: Option<Instant>,
    /// Whether the content of the query has changed while it was in progress.
    is_outdated: bool,
}

impl Task {
    fn new(now: Instant, delay: Duration) -> Self {
        Task {
            due: now,
            delay,
            is_running: false,
            known_nodes_at_start: 0,
            last_started_at: None,
            is_outdated: false,
        }
    }

    /// Schedules the next query after the current delay, shortened by up to a fifth, and doubles the delay up
    /// to `max_delay`. `min_interval` is for [`Self::repeat`], and `jitter` is a random number in 0..1.
    fn schedule_next(&mut self, max_delay: Duration, min_interval: Duration, now: Instant, jitter: f64) {
        self.is_running = false;
        // `advance` returns the current delay, and stores the doubled one.
        let delay = Backoff { first: self.delay, most: max_delay }.advance(&mut self.delay);
        self.due = now + backoff::shorten(delay, JITTER_SHARE, jitter);
        if std::mem::take(&mut self.is_outdated) {
            self.repeat(min_interval, now);
        }
    }

    /// Repeats the query because its content has changed: at once, but no sooner than `min_interval` after
    /// its latest start.
    fn repeat(&mut self, min_interval: Duration, now: Instant) {
        self.is_outdated = self.is_running;
        let earliest =
            self.last_started_at.map_or(now, |last_started_at| now.max(last_started_at + min_interval));
        self.due = self.due.min(earliest);
    }

    /// Whether the number of known nodes has doubled, so that other nodes are responsible for the key.
    fn is_outgrown(&self, known_nodes: usize) -> bool {
        self.known_nodes_at_start * 2 <= known_nodes
    }

    /// Repeats the query within `pause`. It is not repeated at once, since more changes may follow.
    fn run_soon(&mut self, now: Instant, pause: Duration) {
        self.due = self.due.min(now + pause);
    }
}

impl RoomTasks {
    /// Returns the delay before queries are repeated because the DHT has grown.
    fn delay_after_growth(&self, steady_interval: Duration) -> Duration {
        if self.is_satisfied { steady_interval } else { limits::DHT_LOOKUP_FIRST }
    }

    /// Returns the minimum interval before a query is repeated because its content has changed.
    fn min_repeat_interval(&self, steady_interval: Duration) -> Duration {
        if self.is_satisfied { steady_interval } else { DHT_PROVIDE_LEAST }
    }
}

impl Rendezvous {
    /// Creates an empty schedule. `jitter` is a random number in 0..1.
    pub fn new(jitter: f64) -> Self {
        let steady_interval = limits::DHT_STEADY.mul_f64(0.5 + jitter.clamp(0.0, 1.0));
        Rendezvous {
            rooms: Box::default(),
            known_nodes: 0,
            announcements_held_until: None,
            steady_interval,
            pace_bucket: None,
            is_metered: false,
            has_reservation: false,
        }
    }

    /// Adds a room, whose members find each other under `key`.
    pub fn joined(&mut self, room: &Room, key: RoomKey, now: Instant) {
        let tasks = RoomTasks {
            key,
            announcement: Task::new(now, limits::DHT_PROVIDE_FIRST),
            lookup: Task::new(now, limits::DHT_LOOKUP_FIRST),
            is_satisfied: false,
        };
        // The table has a slot for each room that the node may be in, and a room is joined once.
        let _ = self.rooms.insert(room.clone(), tasks);
    }

    /// Removes a room, and returns its key.
    pub fn left(&mut self, room: &Room) -> Option<RoomKey> {
        self.rooms.remove(room).map(|tasks| tasks.key)
    }

    /// Returns the room that has a key in the DHT, if this node is in that room.
    pub fn room(&self, key: &RoomKey) -> Option<&Room> {
        self.rooms.iter().find(|(_, tasks)| tasks.key == *key).map(|(room, _)| room)
    }

    /// Returns the rooms with enough neighbours: only the room of `key` if that is given, and otherwise all.
    pub fn satisfied_rooms(&self, key: Option<RoomKey>) -> impl Iterator<Item = &Room> {
        let is_wanted = move |tasks: &RoomTasks| tasks.is_satisfied && key.is_none_or(|key| key == tasks.key);
        self.rooms.iter().filter(move |(_, tasks)| is_wanted(tasks)).map(|(room, _)| room)
    }

    /// Sets whether enough members of a room are neighbours. When they become too few, the room is looked up
    /// again soon.
    pub fn satisfied(&mut self, room: &Room, is_satisfied: bool, now: Instant) {
        if let Some(tasks) = self.rooms.get_mut(room) {
            if tasks.is_satisfied && !is_satisfied {
                tasks.lookup.delay = limits::DHT_LOOKUP_FIRST;
                tasks.lookup.run_soon(now, limits::DHT_LOOKUP_FIRST);
            }
            tasks.is_satisfied = is_satisfied;
        }
    }

    /// Sets the number of known DHT nodes. A query is repeated if that number has doubled since it started,
    /// since other nodes are responsible for the keys now, and the first ones may have been malicious.
    pub fn routes(&mut self, known_nodes: usize, now: Instant) {
        let has_grown = known_nodes > self.known_nodes;
        self.known_nodes = known_nodes;
        if !has_grown {
            return;
        }
        for tasks in self.rooms.values_mut() {
            let delay_after_growth = tasks.delay_after_growth(self.steady_interval);
            for task in [&mut tasks.announcement, &mut tasks.lookup] {
                if !task.is_running && task.is_outgrown(known_nodes) {
                    task.run_soon(now, delay_after_growth);
                }
            }
        }
    }

    /// Schedules new announcements, because the addresses of this node have changed.
    pub fn moved(&mut self, now: Instant) {
        self.announcements_held_until = None;
        for tasks in self.rooms.values_mut() {
            tasks.announcement.repeat(tasks.min_repeat_interval(self.steady_interval), now);
        }
    }

    /// Sets whether this node has a reservation at a relay. After a change, members may have missed this
    /// node, so rooms that are not satisfied are looked up within `DHT_LOOKUP_MOST` instead of
    /// `DHT_LOOKUP_RARE`.
    pub fn set_findable(&mut self, has_reservation: bool, now: Instant) {
        if std::mem::replace(&mut self.has_reservation, has_reservation) != has_reservation {
            for tasks in self.rooms.values_mut().filter(|tasks| !tasks.is_satisfied) {
                tasks.lookup.delay = tasks.lookup.delay.min(limits::DHT_LOOKUP_MOST);
                tasks.lookup.run_soon(now, limits::DHT_LOOKUP_MOST);
            }
        }
    }

    /// Postpones the due queries of rooms with enough neighbours, because nodes are short of CPU and a query
    /// dials a dozen nodes. No query is postponed beyond its longest regular interval.
    pub fn on_strain(&mut self, now: Instant) {
        for tasks in self.rooms.values_mut().filter(|tasks| tasks.is_satisfied) {
            for (task, max_delay) in [
                (&mut tasks.announcement, limits::DHT_PROVIDE_MOST),
                (&mut tasks.lookup, limits::DHT_LOOKUP_SATISFIED),
            ] {
                if let Some(last_started_at) = task.last_started_at
                    && task.due <= now
                {
                    task.due = (now + self.steady_interval).min(last_started_at + max_delay);
                }
            }
        }
    }

    /// Delays announcements until `until`, since an address that other peers can dial may arrive before then.
    pub fn hold(&mut self, until: Instant) {
        self.announcements_held_until = Some(until);
    }

    /// Returns the next query to start, if one is due. It counts as in progress until [`Self::done`].
    pub fn next(&mut self, now: Instant) -> Option<DhtQuery> {
        let known_nodes = self.known_nodes;
        if known_nodes == 0 || self.running_queries() >= DHT_QUERIES {
            return None;
        }
        let pace_bucket = PACE.after_taking(self.pace_bucket, now)?;
        let is_held = self.announcements_held_until.is_some_and(|until| now < until);
        let is_due = |task: &Task| !task.is_running && task.due <= now;
        let is_announcement_due = |tasks: &RoomTasks| is_due(&tasks.announcement) && !is_held;
        // Rooms without enough neighbours go before those that only need renewal.
        let tasks = self
            .rooms
            .values_mut()
            .filter(|tasks| is_announcement_due(tasks) || is_due(&tasks.lookup))
            .min_by_key(|tasks| (tasks.is_satisfied, tasks.announcement.due.min(tasks.lookup.due)))?;
        let (task, query) = if is_due(&tasks.lookup) {
            (&mut tasks.lookup, DhtQuery::Lookup(tasks.key))
        } else {
            (&mut tasks.announcement, DhtQuery::Provide(tasks.key))
        };
        task.is_running = true;
        task.known_nodes_at_start = known_nodes;
        task.last_started_at = Some(now);
        self.pace_bucket = Some(pace_bucket);
        Some(query)
    }

    /// Handles the end of a query, and schedules the next one. A failed query is repeated within seconds.
    /// `jitter` is a random number in 0..1.
    pub fn done(&mut self, query: DhtQuery, succeeded: bool, now: Instant, jitter: f64) {
        let (DhtQuery::Provide(key) | DhtQuery::Lookup(key)) = query;
        let Some(tasks) = self.rooms.values_mut().find(|tasks| tasks.key == key) else { return };
        let delay_after_growth = tasks.delay_after_growth(self.steady_interval);
        let min_interval = tasks.min_repeat_interval(self.steady_interval);
        let knows_only_its_relay = self.has_reservation && self.known_nodes == 1;
        let (task, max_delay) = match query {
            DhtQuery::Provide(_) => (&mut tasks.announcement, limits::DHT_PROVIDE_MOST),
            // A room with enough neighbours is still looked up from time to time, since it may be split in
            // two.
            DhtQuery::Lookup(_) if tasks.is_satisfied => {
                tasks.lookup.delay = limits::DHT_LOOKUP_SATISFIED;
                (&mut tasks.lookup, limits::DHT_LOOKUP_SATISFIED)
            }
            DhtQuery::Lookup(_) if self.is_metered || knows_only_its_relay => {
                (&mut tasks.lookup, DHT_LOOKUP_RARE)
            }
            DhtQuery::Lookup(_) => (&mut tasks.lookup, limits::DHT_LOOKUP_MOST),
        };
        // The DHT may have grown in the meantime.
        let is_outgrown = succeeded && task.is_outgrown(self.known_nodes);
        if !succeeded {
            task.delay = task.delay.min(DHT_RETRY_MOST);
        }
        let is_announcement = matches!(query, DhtQuery::Provide(_));
        // The delay of an announcement still has its initial value only after the first one.
        let is_first_announcement = is_announcement && succeeded && task.delay == limits::DHT_PROVIDE_FIRST;
        task.schedule_next(max_delay, min_interval, now, jitter);
        if is_outgrown {
            task.run_soon(now, delay_after_growth);
        }
        // Two members that look up the room before either is announced would both have to wait. So look again
        // after the first announcement: the member that announces later then finds the other one.
        let is_lookup_older =
            !tasks.lookup.is_running && tasks.lookup.last_started_at < tasks.announcement.last_started_at;
        if is_first_announcement && !tasks.is_satisfied && is_lookup_older {
            tasks.lookup.delay = (tasks.lookup.delay / 2).max(limits::DHT_LOOKUP_FIRST);
            tasks.lookup.repeat(min_interval, now);
        }
    }

    /// Returns when [`Self::next`] will return a query.
    pub fn next_due(&self) -> Option<Instant> {
        if self.known_nodes == 0 || self.running_queries() >= DHT_QUERIES {
            return None;
        }
        let announcement_due = |tasks: &RoomTasks| {
            if tasks.announcement.is_running {
                return None;
            }
            let due = tasks.announcement.due;
            Some(self.announcements_held_until.map_or(due, |until| due.max(until)))
        };
        let lookup_due = |tasks: &RoomTasks| (!tasks.lookup.is_running).then_some(tasks.lookup.due);
        let due = self
            .rooms
            .values()
            .flat_map(|tasks| [announcement_due(tasks), lookup_due(tasks)])
            .flatten()
            .min()?;
        Some(PACE.next_token(self.pace_bucket, due))
    }

    /// Returns the number of queries in progress.
    fn running_queries(&self) -> usize {
        self.tasks().filter(|task| task.is_running).count()
    }

    fn tasks(&self) -> impl Iterator<Item = &Task> {
        self.rooms.values().flat_map(|tasks| [&tasks.announcement, &tasks.lookup])
    }
}

#[cfg(test)]
mod tests {
    use warren_base::testing::hex;
    use warren_model::testing::room;
    use warren_net::internal::discovery::kademlia::limits::DHT_PROVIDE_DELAY;

    use super::*;

    fn joined(names: &[&str], now: Instant) -> Rendezvous {
        let mut rendezvous = Rendezvous::new(0.5);
        for name in names {
            rendezvous.joined(&room(name), RoomKey::new(name), now);
        }
        rendezvous
    }

    /// Runs every query until `end` as soon as it is due, and returns their times, in seconds from `start`.
    fn run(rendezvous: &mut Rendezvous, start: Instant, end: Duration) -> Vec<(u64, DhtQuery)> {
        let mut now = start;
        let mut done = Vec::new();
        while let Some(due) = rendezvous.next_due().filter(|due| *due <= start + end) {
            now = now.max(due);
            while let Some(query) = rendezvous.next(now) {
                done.push(((now - start).as_secs(), query));
                rendezvous.done(query, true, now, 0.0);
            }
        }
        done
    }

    #[test]
    fn the_key_is_written_down() {
        let key = hex(&RoomKey::new("lobby").multihash());
        // printf 'warren-room:lobby' | sha256sum
        assert_eq!(key, "1220d0b58882f4cc4c89a03ea530af9b7f9bb0ccaddb12c24289e111dd98c016a831");
    }

    #[test]
    fn there_is_no_query_without_known_nodes() {
        let now = Instant::now();
        let mut rendezvous = joined(&["one"], now);
        assert_eq!((rendezvous.next(now), rendezvous.next_due()), (None, None));
        rendezvous.routes(1, now);
        assert!(rendezvous.next(now).is_some());
    }

    #[test]
    fn lookups_are_rare_while_newcomers_find_this_node_at_the_only_relay() {
        for (known_nodes, is_metered, max_delay) in [(1, false, 3600), (2, false, 600), (2, true, 3600)] {
            let now = Instant::now();
            let day = Duration::from_secs(24 * 3600);
            let mut rendezvous = Rendezvous { is_metered, ..joined(&["one"], now) };
            rendezvous.routes(known_nodes, now);
            rendezvous.set_findable(true, now);
            let mut done = run(&mut rendezvous, now, day);
            done.retain(|(_, query)| matches!(query, DhtQuery::Lookup(_)));
            assert_eq!(done.windows(2).map(|pair| pair[1].0 - pair[0].0).max(), Some(max_delay));
            rendezvous.set_findable(false, now + day);
            assert!(rendezvous.rooms[&room("one")].lookup.due <= now + day + limits::DHT_LOOKUP_MOST);
        }
    }

    #[test]
    fn lookups_back_off_and_never_end() {
        let now = Instant::now();
        let mut rendezvous = joined(&["one"], now);
        rendezvous.routes(1, now);
        let done = run(&mut rendezvous, now, Duration::from_secs(3600));
        let lookups: Vec<u64> =
            done.iter().filter(|(_, q)| matches!(q, DhtQuery::Lookup(_))).map(|(at, _)| *at).collect();
        assert_eq!(lookups[..5], [0, 2, 6, 14, 30]);
        let gaps: Vec<u64> = lookups.windows(2).map(|pair| pair[1] - pair[0]).collect();
        assert_eq!(gaps.last(), Some(&limits::DHT_LOOKUP_MOST.as_secs()));
        let provided = done.len() - lookups.len();
        assert!((3..12).contains(&provided), "renewed before it expires, and not much more: {provided}");
    }

    #[test]
    fn a_room_with_enough_neighbours_is_rarely_looked_up() {
        let now = Instant::now();
        let mut rendezvous = joined(&["one"], now);
        rendezvous.routes(1, now);
        rendezvous.satisfied(&room("one"), true, now);
        let hour = Duration::from_secs(3600);
        let lookups = |rendezvous: &mut Rendezvous, from| {
            let done = run(rendezvous, from, hour);
            done.iter().filter(|(_, q)| matches!(q, DhtQuery::Lookup(_))).count()
        };
        assert!(lookups(&mut rendezvous, now) <= 5);
        rendezvous.satisfied(&room("one"), false, now + hour);
        assert!(rendezvous.next_due().expect("soon") <= now + hour + limits::DHT_LOOKUP_FIRST);
    }

    #[test]
    fn announcements_are_repeated_when_the_dht_has_grown() {
        let now = Instant::now();
        let mut rendezvous = joined(&["one"], now);
        rendezvous.routes(1, now);
        run(&mut rendezvous, now, Duration::from_secs(1800));
        let later = now + Duration::from_secs(1800);
        rendezvous.routes(2, later);
        let due = rendezvous.next_due().expect("there is always a next time");
        rendezvous.routes(3, later);
        assert!(rendezvous.next_due().expect("now") <= due.min(later + limits::DHT_LOOKUP_FIRST));
    }

    #[test]
    fn a_dht_that_grows_during_an_announcement_gets_another_one() {
        let now = Instant::now();
        let mut rendezvous = joined(&["one"], now);
        rendezvous.routes(1, now);
        let first: Vec<DhtQuery> = std::iter::from_fn(|| rendezvous.next(now)).collect();
        assert_eq!(first.len(), 2);
        rendezvous.routes(2, now);
        for query in &first {
            rendezvous.done(*query, true, now, 0.0);
        }
        let soon = now + limits::DHT_LOOKUP_FIRST;
        let repeated: Vec<DhtQuery> = std::iter::from_fn(|| rendezvous.next(soon)).collect();
        assert_eq!(repeated, first, "the second node has no record of the room yet");
    }

    #[test]
    fn a_new_address_is_announced_at_once_and_also_during_an_announcement() {
        let now = Instant::now();
        let mut rendezvous = joined(&["one"], now);
        rendezvous.hold(now + DHT_PROVIDE_DELAY);
        rendezvous.routes(1, now);
        let lookup = rendezvous.next(now).expect("a node is known");
        assert!(matches!(lookup, DhtQuery::Lookup(_)));
        assert_eq!(rendezvous.next(now), None, "there is no address yet");
        assert_eq!(rendezvous.next_due(), Some(now + DHT_PROVIDE_DELAY));
        rendezvous.moved(now);
        let provide = rendezvous.next(now).expect("there is an address");
        assert!(matches!(provide, DhtQuery::Provide(_)));
        rendezvous.moved(now);
        rendezvous.done(provide, true, now, 0.0);
        assert_eq!(rendezvous.next(now), None, "not that often");
        let later = now + DHT_PROVIDE_LEAST;
        assert_eq!((rendezvous.next_due(), rendezvous.next(later)), (Some(later), Some(provide)));
        rendezvous.done(provide, true, later, 0.0);
        assert!(rendezvous.next_due().is_some_and(|due| due > later + limits::DHT_LOOKUP_FIRST));
    }

    #[test]
    fn the_first_announcement_is_followed_by_a_lookup() {
        let now = Instant::now();
        let moment = Duration::from_millis(100);
        let mut rendezvous = joined(&["one"], now);
        rendezvous.routes(1, now);
        let lookup = rendezvous.next(now).expect("first");
        let provide = rendezvous.next(now + moment).expect("second");
        rendezvous.done(lookup, true, now + moment, 0.0);
        rendezvous.done(provide, true, now + 2 * moment, 0.0);
        assert_eq!(rendezvous.next_due(), Some(now + DHT_PROVIDE_LEAST));
        assert_eq!(rendezvous.next(now + DHT_PROVIDE_LEAST), Some(lookup));
    }

    #[test]
    fn queries_that_end_at_once_are_paced() {
        let start = Instant::now();
        let names: Vec<String> = (0..ROOMS).map(|n| format!("room{n}")).collect();
        let mut rendezvous = joined(&names.iter().map(String::as_str).collect::<Vec<_>>(), start);
        rendezvous.routes(1, start);
        let mut now = start;
        for _ in 0..PACE.burst + 10 {
            now = rendezvous.next_due().expect("more queries").max(now);
            let query = rendezvous.next(now).expect("it is due");
            rendezvous.done(query, true, now, 0.5);
        }
        assert_eq!((now - start, rendezvous.next(now)), (PACE.interval * 10, None));
    }

    #[test]
    fn many_rooms_alternate() {
        let now = Instant::now();
        let names: Vec<String> = (0..ROOMS).map(|n| format!("room{n}")).collect();
        let mut rendezvous = joined(&names.iter().map(String::as_str).collect::<Vec<_>>(), now);
        rendezvous.routes(5, now);
        let first: Vec<DhtQuery> = std::iter::from_fn(|| rendezvous.next(now)).collect();
        assert_eq!(first.len(), DHT_QUERIES);
        rendezvous.done(first[0], false, now, 0.5);
        assert!(rendezvous.next(now).is_some_and(|query| !first.contains(&query)));
    }

    #[test]
    fn strain_delays_the_renewals_of_a_satisfied_room_but_not_for_ever() {
        let start = Instant::now();
        let den = room("den");
        let mut rendezvous = Rendezvous::new(0.5);
        rendezvous.joined(&den, RoomKey::new("den"), start);
        rendezvous.routes(1, start);
        rendezvous.satisfied(&den, true, start);
        let mut announced = Vec::new();
        for seconds in 0..=limits::DHT_PROVIDE_MOST.as_secs() {
            let now = start + Duration::from_secs(seconds);
            rendezvous.on_strain(now);
            while let Some(query) = rendezvous.next(now) {
                announced.extend(matches!(query, DhtQuery::Provide(_)).then_some(seconds));
                rendezvous.done(query, true, now, 0.0);
            }
        }
        assert_eq!(announced, [0, limits::DHT_PROVIDE_MOST.as_secs()]);
    }
}
