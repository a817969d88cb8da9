//! A hybrid logical clock: wall-clock milliseconds that never run backwards (Kulkarni et al., "Logical Physical Clocks",
//! 2014).
//!
//! A node judges by its time which messages are old, and dates its own. What time is it? Routers without a clock chip boot in
//! 1970, or when their firmware was made, and peers may lie. So:
//!
//! 1. The system clock counts, if it is plausible. No single peer moves it.
//! 2. If neighbours in [`limits::CLOCK_NETWORKS`] networks are known and none of them agrees with it, their median counts.
//! 3. Without a plausible system clock the median of the neighbours counts, from the first neighbour on.
//!
//! A [`Timestamp`] of this node is also later than all earlier ones, and than the messages that it answers. For that it runs
//! ahead of the time by at most [`limits::CLOCK_FOLLOWED`], or by hours if most networks do, as after a power cut. An upper bound
//! of the timestamps is persisted, because the machine may lose its clock again: `reserve`. After a crash the node continues from the
//! time rather than from that bound if the machine was not rebooted, or its clock is set, or a neighbour agrees with it.
//! A message whose timestamp is further ahead says by how much, and is shown with the time.

mod neighbours;
mod ntp;
mod persistent;
pub(super) mod reserve;
#[cfg(test)]
mod tests;

pub use self::persistent::PersistentClock;

use std::{
    net::IpAddr,
    time::{Instant, SystemTime},
};

use libp2p::PeerId;

use self::{
    neighbours::Neighbours,
    reserve::{Bound, Lead, Renewal, UpperBound},
};
use super::{envelope::Header, limits};
use crate::base::model::Timestamp;

/// The clock of one node. Pure: each call gets the system clock and the monotonic one.
pub struct Clock {
    /// The latest timestamp that was issued or followed.
    latest: Timestamp,
    neighbours: Neighbours,
    upper_bound: UpperBound,
    /// The system clock at the start, and the instant of the start.
    start: (Timestamp, Instant),
    /// The system clock contradicts the persisted upper bound: it lost its time while the machine was off, or it is far ahead.
    is_doubtful: bool,
    /// Of the last run, until this one knows the time or issues a timestamp.
    earlier_lead: Option<Lead>,
    /// A neighbour has disagreed with the system clock, so none can confirm it any more: an attacker has one guess.
    is_disputed: bool,
}

/// What time it is.
struct Reading {
    time: Timestamp,
    /// It is certain enough to set this clock back.
    is_certain: bool,
}

impl Clock {
    /// Continues from the persisted upper bound of an earlier run, if there is one.
    pub fn new(bound: Option<Bound>, wall: SystemTime, now: Instant) -> Self {
        let persisted = bound.map(|bound| bound.until);
        let wall = Timestamp::from_wall(wall);
        let is_doubtful = persisted.is_some_and(|until| {
            wall.ahead(limits::CLOCK_AHEAD) < until || wall > until.ahead(limits::CLOCK_PAUSE)
        });
        Clock {
            // So a machine that starts years ahead does not begin there.
            latest: persisted.filter(|until| is_doubtful || *until > wall).unwrap_or(wall),
            neighbours: Neighbours::default(),
            upper_bound: UpperBound::new(persisted, wall, now),
            start: (wall, now),
            is_doubtful,
            earlier_lead: bound.filter(|bound| bound.until > wall).and_then(|bound| bound.lead),
            is_disputed: false,
        }
    }

    /// The system clock is right: it has run since the last run, or NTP has set it.
    pub fn trust(&mut self, wall: SystemTime) {
        self.resume_at(Timestamp::from_wall(wall));
    }

    /// Whether the next timestamp would be hours ahead only because this node is not sure of the time yet.
    pub fn is_unsure(&self) -> bool {
        self.earlier_lead.is_some()
    }

    /// Looks whether the system clock was set since the start.
    pub fn check_step(&mut self, wall: SystemTime, now: Instant) {
        let wall = Timestamp::from_wall(wall);
        if self.is_unsure() && self.has_been_set(wall, now) {
            // One that was fast is likely to have been so in the last run, too.
            self.resume_at(wall.max(self.expected(now)));
        }
    }

    /// It is `time`, so the last run did not use the timestamps that it had reserved beyond its lead.
    fn resume_at(&mut self, time: Timestamp) {
        if let Some(lead) = self.earlier_lead.take_if(|lead| time >= lead.since) {
            self.latest = self.latest.min(time.ahead(lead.most));
        }
    }

    /// What time it is, as far as this node can know. Forwarded messages are judged by it.
    pub fn time(&self, wall: SystemTime, now: Instant) -> Timestamp {
        self.read(wall, &self.neighbours.clocks(now), now).time
    }

    /// The time of a message that is sent now, or the latest issued timestamp if that is later. Issues no timestamp.
    pub fn now(&self, wall: SystemTime, now: Instant) -> Timestamp {
        self.latest.max(self.time(wall, now))
    }

    /// Issues the next timestamp. It is later than all earlier ones, unless those were days ahead of a time that is certain: then
    /// peers treat this node as a restarted peer.
    pub fn tick(&mut self, wall: SystemTime, now: Instant) -> Timestamp {
        self.check_step(wall, now);
        self.earlier_lead = None;
        let reading = self.read(wall, &self.neighbours.clocks(now), now);
        if reading.is_certain && self.latest > reading.time.ahead(2 * limits::CLOCK_AHEAD) {
            self.latest = reading.time.previous();
        }
        self.latest = reading.time.max(Timestamp::from_bits(self.latest.bits().saturating_add(1)));
        self.latest
    }

    /// A neighbour at `ip` issued this timestamp and sent it just now.
    pub fn on_neighbour(
        &mut self,
        peer: PeerId,
        ip: IpAddr,
        time: Timestamp,
        wall: SystemTime,
        now: Instant,
    ) {
        self.on_envelope(peer, ip, (time, &Header::default()), wall, now);
    }

    /// The same with the header of its envelope.
    fn on_envelope(
        &mut self,
        peer: PeerId,
        ip: IpAddr,
        (time, header): (Timestamp, &Header),
        wall: SystemTime,
        now: Instant,
    ) {
        let time = header.shown(time);
        if !time.is_plausible() {
            return;
        }
        self.neighbours.on_message(peer, ip, time, header.is_borrowed, now);
        let wall = Timestamp::from_wall(wall);
        self.is_disputed |= !time.is_near(wall, limits::CLOCK_FOLLOWED);
        // A neighbour with a lead may have had the same power cut, and its clock may have stood still as long.
        if !self.is_disputed && header.lead == 0 {
            self.resume_at(time.max(wall));
        }
    }

    /// A neighbour disconnected.
    pub fn on_disconnected(&mut self, peer: &PeerId) {
        self.neighbours.on_disconnected(peer);
    }

    /// A new message has this timestamp: later ones of this node are to be later, unless it is far ahead of the time.
    pub fn follow(&mut self, other: Timestamp, wall: SystemTime, now: Instant) {
        let clocks = self.neighbours.clocks(now);
        let time = self.read(wall, &clocks, now).time;
        // More than half of all networks, with that of this node, are at least there.
        let most = (clocks.len() / 2).checked_sub(1).and_then(|at| clocks.get(at)).copied();
        let limit = most.unwrap_or_default().min(time.ahead(limits::CLOCK_AHEAD));
        if other <= limit.max(time.ahead(limits::CLOCK_FOLLOWED)) {
            self.latest = self.latest.max(other);
        }
    }

    /// The upper bound to persist before the first timestamp of this run. `None`: that of the last run holds until then.
    pub fn begin(&mut self, wall: SystemTime, now: Instant) -> Option<Bound> {
        (!self.is_unsure())
            .then(|| self.upper_bound.begin(self.latest, self.time(wall, now), self.lead(wall)))
    }

    /// The upper bound to persist now, if it has to change. To be called whenever this clock may have advanced.
    pub fn wanted_bound(&mut self, wall: SystemTime, now: Instant) -> Option<Renewal> {
        if self.is_unsure() {
            return None;
        }
        self.upper_bound.wanted(self.latest, self.time(wall, now), self.lead(wall), now)
    }

    /// The upper bound to persist at a clean shutdown, after which only goodbyes are sent. `None`: the persisted one stays.
    pub fn end(&mut self) -> Option<Bound> {
        self.upper_bound.end(self.latest)
    }

    fn lead(&self, wall: SystemTime) -> Option<Lead> {
        Lead::of(self.latest, Timestamp::from_wall(wall))
    }

    /// `clocks`: those of the neighbours.
    fn read(&self, wall: SystemTime, clocks: &[Timestamp], now: Instant) -> Reading {
        let wall = Timestamp::from_wall(wall);
        // Honest clocks run ahead after power cuts, but never behind.
        let agrees = |time: &Timestamp| {
            *time > wall.back(limits::STALE_AFTER) && *time <= wall.ahead(limits::CLOCK_AHEAD)
        };
        let is_certain = self.has_been_set(wall, now) || !clocks.is_empty() && clocks.iter().all(agrees);
        let is_plausible = wall.is_plausible() && (is_certain || !self.is_doubtful);
        let is_majority = clocks.len() >= limits::CLOCK_NETWORKS;
        let is_refuted = is_majority && !clocks.iter().any(agrees);
        match clocks.get(clocks.len().saturating_sub(1) / 2) {
            Some(median) if is_refuted || !is_plausible => Reading { time: *median, is_certain: is_majority },
            _ if self.is_doubtful && !is_plausible => {
                Reading { time: wall.min(self.latest), is_certain: false }
            }
            _ => Reading { time: wall, is_certain: is_certain && is_plausible },
        }
    }

    /// Whether the system clock was set since the start, forwards or backwards.
    fn has_been_set(&self, wall: Timestamp, now: Instant) -> bool {
        !wall.is_near(self.expected(now), limits::CLOCK_STEP)
    }

    /// What the system clock shows if it was not set.
    fn expected(&self, now: Instant) -> Timestamp {
        let (then, start) = self.start;
        then.ahead(now.saturating_duration_since(start))
    }
}
