//! A hybrid logical clock: wall-clock milliseconds that never run backwards (Kulkarni et al., "Logical
//! Physical Clocks", 2014).
//!
//! A node uses this clock to timestamp its own messages, and to judge which received messages are old.
//! Routers without a clock chip boot in 1970, or at the date of their firmware, and peers may lie. So the
//! node estimates the current time by these rules:
//!
//! 1. It uses the system clock, if that is plausible. No single peer can override it.
//! 2. If it has neighbours in at least [`CLOCK_NETWORKS`] IP networks, and none of them agrees with the
//!    system clock, it uses their median.
//! 3. Without a plausible system clock it uses the median of the neighbours, even if there is only one.
//!
//! Each [`Timestamp`] of this node is later than all its earlier ones, and than the messages that it answers.
//! To achieve that, timestamps may run ahead of the estimated time: by at most [`limits::CLOCK_FOLLOWED`], or
//! by hours if those of most networks do, as after a power cut. A message whose timestamp is far ahead states
//! by how much. Readers subtract this *lead*.
//!
//! The machine may lose its clock, so the module `reserve` persists an upper bound of the timestamps. After a
//! crash, the node continues from that bound, which may be hours ahead. It returns to the current time if it
//! can confirm that time first: the machine was not rebooted, or its clock gets set, or a neighbour agrees
//! with its clock.

mod neighbours;
mod persistent;
pub(crate) mod reserve;
#[cfg(test)]
mod tests;

use std::{
    net::IpAddr,
    time::{Duration, Instant, SystemTime},
};

use libp2p::PeerId;
use warren_model::{
    Timestamp,
    clocks::CLOCK_STEP,
    envelope::Header,
    limits::{CLOCK_AHEAD, CLOCK_FOLLOWED},
};

pub(crate) use self::persistent::PersistentClock;
use self::{
    neighbours::Neighbours,
    reserve::{Bound, Lead, Renewal, UpperBound},
};
use crate::limits;

/// Minimum number of IP networks whose neighbours can overrule this node's system clock.
const CLOCK_NETWORKS: usize = 3;

/// Maximum downtime after which a node believes its system clock without a neighbour that agrees.
const CLOCK_PAUSE: Duration = Duration::from_secs(2 * 365 * 24 * 60 * 60);

/// The hybrid logical clock of one node.
///
/// It does no I/O. Methods take the system clock as `wall`, and the monotonic clock as `now`.
pub(crate) struct Clock {
    /// The latest timestamp that was issued or followed.
    latest: Timestamp,
    neighbours: Neighbours,
    /// Tracks the persisted upper bound of the timestamps.
    upper_bound: UpperBound,
    /// The system clock when the node started.
    wall_at_start: Timestamp,
    started_at: Instant,
    /// The latest time that the system clock has shown when a timestamp was issued.
    highest_wall: Timestamp,
    /// Whether the system clock contradicts the persisted upper bound: it lost its time while the machine was
    /// off, or it is far ahead.
    is_wall_doubtful: bool,
    /// How far at most the timestamps were ahead of the system clock before this start, as persisted with the
    /// upper bound. It is cleared once the node knows the time or issues a timestamp.
    persisted_lead: Option<Lead>,
    /// Whether a neighbour has disagreed with the system clock. After that, no neighbour can confirm the
    /// clock, so an attacker has only one guess.
    is_wall_disputed: bool,
}

/// An estimate of the current time.
struct Estimate {
    time: Timestamp,
    /// Whether the estimate is certain enough to set the timestamps back.
    is_certain: bool,
}

impl Clock {
    /// Creates a clock that continues from the upper bound persisted before this start, if there is one.
    pub(crate) fn new(bound: Option<Bound>, wall: SystemTime, now: Instant) -> Self {
        let persisted = bound.map(|bound| bound.until);
        let wall = Timestamp::from_wall(wall);
        let is_wall_doubtful = persisted.is_some_and(|until| {
            let has_lost_time = wall.ahead(CLOCK_AHEAD) < until;
            let is_far_ahead = wall > until.ahead(CLOCK_PAUSE);
            has_lost_time || is_far_ahead
        });
        Clock {
            // A doubtful system clock is ignored, so that a machine that boots years ahead does not start
            // there.
            latest: persisted.filter(|until| is_wall_doubtful || *until > wall).unwrap_or(wall),
            neighbours: Neighbours::default(),
            upper_bound: UpperBound::new(persisted, wall, now),
            wall_at_start: wall,
            started_at: now,
            highest_wall: wall,
            is_wall_doubtful,
            persisted_lead: bound.filter(|bound| bound.until > wall).and_then(|bound| bound.lead),
            is_wall_disputed: false,
        }
    }

    /// Declares the system clock correct, because it has kept running since the last start or NTP has set it.
    pub(crate) fn trust(&mut self, wall: SystemTime) {
        self.resume_at(Timestamp::from_wall(wall));
    }

    /// Whether the next timestamp would be hours ahead only because this node is not sure of the time yet.
    pub(crate) fn is_unsure(&self) -> bool {
        self.persisted_lead.is_some()
    }

    /// Checks whether the system clock was set since the start, and if so, resumes from the current time.
    pub(crate) fn check_step(&mut self, wall: SystemTime, now: Instant) {
        let wall = Timestamp::from_wall(wall);
        if self.is_unsure() && self.has_been_set(wall, now) {
            // If the clock was set back, use the time that it would show otherwise: a clock that was fast was
            // probably fast before the restart, too.
            self.resume_at(wall.max(self.expected_wall(now)));
        }
    }

    /// Lowers the latest timestamp from the persisted upper bound to `time` plus the persisted lead. If
    /// `time` is correct, the node cannot have issued a later timestamp before its restart.
    fn resume_at(&mut self, time: Timestamp) {
        if let Some(lead) = self.persisted_lead.take_if(|lead| time >= lead.since) {
            self.latest = self.latest.min(time.ahead(lead.max_ahead));
        }
    }

    /// Returns the best estimate of the current time. The age of forwarded messages is judged by it.
    pub(crate) fn time(&self, wall: SystemTime, now: Instant) -> Timestamp {
        // This is called many times for each message, so the neighbours are consulted only if they can matter.
        let wall_time = Timestamp::from_wall(wall);
        if self.neighbours.len() < CLOCK_NETWORKS && !self.is_wall_doubtful && wall_time.is_plausible() {
            return wall_time;
        }
        self.estimate(wall, &self.neighbours.clocks(now), now).time
    }

    /// Returns the estimated time, or the latest timestamp if that is later and the next one would follow it.
    /// Issues no timestamp.
    pub(crate) fn now(&self, wall: SystemTime, now: Instant) -> Timestamp {
        let time = self.time(wall, now);
        if self.must_go_back(time, wall, now) { time } else { self.latest.max(time) }
    }

    /// Whether the timestamps are days ahead of the estimated `time`, and that estimate is certain.
    fn must_go_back(&self, time: Timestamp, wall: SystemTime, now: Instant) -> bool {
        self.latest > time.ahead(2 * CLOCK_AHEAD)
            && self.estimate(wall, &self.neighbours.clocks(now), now).is_certain
    }

    /// Issues the next timestamp. It is later than all earlier ones, unless those were days ahead of a time
    /// that is certain. In that case, peers treat this node as restarted.
    pub(crate) fn tick(&mut self, wall: SystemTime, now: Instant) -> Timestamp {
        self.check_step(wall, now);
        self.persisted_lead = None;
        self.highest_wall = self.highest_wall.max(Timestamp::from_wall(wall));
        let time = self.time(wall, now);
        if self.must_go_back(time, wall, now) {
            self.latest = time.previous();
        }
        self.latest = time.max(Timestamp::from_bits(self.latest.bits().saturating_add(1)));
        self.latest
    }

    /// Records a timestamp that a neighbour at `ip` has just issued and sent, with its envelope's header.
    fn on_envelope(
        &mut self,
        peer: PeerId,
        ip: IpAddr,
        (time, header): (Timestamp, &Header),
        wall: SystemTime,
        now: Instant,
    ) {
        let time = header.shown_time(time);
        if !time.is_plausible() {
            return;
        }
        self.neighbours.on_message(peer, ip, time, header.is_borrowed, now);
        let wall = Timestamp::from_wall(wall);
        self.is_wall_disputed |= !time.is_near(wall, CLOCK_FOLLOWED);
        // A neighbour with a lead may have had the same power cut, and its clock may have stood still as
        // long.
        if !self.is_wall_disputed && header.lead == 0 {
            self.resume_at(time.max(wall));
        }
    }

    /// Forgets the clock of a neighbour that has disconnected.
    pub(crate) fn on_disconnected(&mut self, peer: &PeerId) {
        self.neighbours.on_disconnected(peer);
    }

    /// Advances the clock to the timestamp of a received message, so that this node's next messages sort
    /// after it. A timestamp that is far ahead of the current time is ignored.
    pub(crate) fn follow(&mut self, other: Timestamp, wall: SystemTime, now: Instant) {
        let clocks = self.neighbours.clocks(now);
        let time = self.estimate(wall, &clocks, now).time;
        // `clocks` has one clock for each IP network, in ascending order. Pick a time that more than half of
        // all networks have reached, even if this node's own network is counted and has not.
        let majority_index = (clocks.len() / 2).checked_sub(1);
        let majority_time = majority_index.and_then(|at| clocks.get(at)).copied().unwrap_or_default();
        let limit_by_majority = majority_time.min(time.ahead(CLOCK_AHEAD));
        let limit_by_own_time = time.ahead(CLOCK_FOLLOWED);
        if other <= limit_by_majority.max(limit_by_own_time) {
            self.latest = self.latest.max(other);
        }
    }

    /// Returns the upper bound to persist before the first timestamp after a start, or `None` if the
    /// persisted bound holds until then.
    pub(crate) fn begin(&mut self, wall: SystemTime, now: Instant) -> Option<Bound> {
        if self.is_unsure() {
            return None;
        }
        Some(self.upper_bound.begin(self.latest, self.time(wall, now), self.lead(wall)))
    }

    /// Returns the upper bound to persist now, if it has to change. Call it whenever the clock may have
    /// advanced.
    pub(crate) fn wanted_bound(&mut self, wall: SystemTime, now: Instant) -> Option<Renewal> {
        if self.is_unsure() {
            return None;
        }
        self.upper_bound.renewal(self.latest, self.time(wall, now), self.lead(wall), now)
    }

    /// Returns the upper bound to persist at a clean shutdown, after which the node sends only the goodbyes
    /// with which it leaves its rooms. Returns `None` if the persisted bound can stay.
    pub(crate) fn end(&mut self) -> Option<Bound> {
        self.upper_bound.end(self.latest)
    }

    /// Returns a bound on how far the timestamps are ahead of the system clock, which is persisted with the
    /// upper bound. `None` if they are too far ahead, or if the system clock is implausible.
    fn lead(&self, wall: SystemTime) -> Option<Lead> {
        Lead::of(self.latest, Timestamp::from_wall(wall))
    }

    /// Estimates the current time from the system clock and the neighbours' `clocks`, which are sorted. The
    /// module's documentation has the rules.
    fn estimate(&self, wall: SystemTime, clocks: &[Timestamp], now: Instant) -> Estimate {
        let wall = Timestamp::from_wall(wall);
        // Honest clocks run ahead after power cuts, but never behind.
        let agrees =
            |time: &Timestamp| *time > wall.back(limits::STALE_AFTER) && *time <= wall.ahead(CLOCK_AHEAD);
        let do_all_agree = !clocks.is_empty() && clocks.iter().all(agrees);
        // A clock that has jumped ahead and returned was set, although it shows the expected time again.
        let has_returned = wall.ahead(CLOCK_AHEAD) < self.highest_wall;
        let is_wall_confirmed = self.has_been_set(wall, now) || has_returned || do_all_agree;
        let is_wall_usable = wall.is_plausible() && (is_wall_confirmed || !self.is_wall_doubtful);
        let has_enough_networks = clocks.len() >= CLOCK_NETWORKS;
        let is_wall_overruled = has_enough_networks && !clocks.iter().any(agrees);
        let median = clocks.get(clocks.len().saturating_sub(1) / 2);
        if let Some(median) = median
            && (is_wall_overruled || !is_wall_usable)
        {
            // Rules 2 and 3.
            Estimate { time: *median, is_certain: has_enough_networks }
        } else if self.is_wall_doubtful && !is_wall_usable {
            // Without neighbours, a doubtful system clock must not move the timestamps forward.
            Estimate { time: wall.min(self.latest), is_certain: false }
        } else {
            // Rule 1, or there is nothing better than the system clock.
            Estimate { time: wall, is_certain: is_wall_confirmed && is_wall_usable }
        }
    }

    /// Whether the system clock was set since the start, forwards or backwards.
    fn has_been_set(&self, wall: Timestamp, now: Instant) -> bool {
        !wall.is_near(self.expected_wall(now), CLOCK_STEP)
    }

    /// Returns what the system clock should show if it was not set since the start.
    fn expected_wall(&self, now: Instant) -> Timestamp {
        self.wall_at_start.ahead(now.saturating_duration_since(self.started_at))
    }
}
