//! Tells the losses of a full line from those of a bad radio link. In doubt, a loss means congestion. Pure.
//!
//! A router that has a queue drops only while packets wait, so a loss without a queue is chance. A policer or a very short
//! buffer drops without a visible queue, but gives itself away by heavy loss when it is overrun.

use std::time::{Duration, Instant};

use super::{PACKET, seconds};

/// A wait above this is a queue. Unit: seconds. Half of CoDel's target.
const QUEUE: f32 = 0.0025;

/// No router that keeps its queue short allows this wait for long. Unit: seconds. Twice the usual target of PIE.
const DEEP_QUEUE: f32 = 0.03;

/// The round trip without a queue is remembered for one to two such periods, since a path may grow longer.
const FLOOR_PERIOD: Duration = Duration::from_secs(20);

/// A sample is the least round trip of so many packets, or more. A sender's own burst has as many.
const SAMPLE_PACKETS: u8 = 10;

/// Loss is heavy when it exceeds this part of the bytes by so many bytes. A random loss of 2 % hardly ever does.
const RANDOM_LOSS: f32 = 1.0 / 16.0;
const EXCESS_LOSS: f32 = 10.0 * PACKET;

/// For how long a long queue proves that the line has a buffer. Congestion control builds one again within that time.
const BUFFER_MEMORY: Duration = Duration::from_secs(2);

/// For how long heavy loss without a buffer makes each loss count. Finding it out again costs other flows some seconds.
const POLICER_MEMORY: Duration = Duration::from_secs(60);

/// So many round trips with losses by chance, and no congestion between them, show a lossy link.
const LOSSY_ROUNDS: u8 = 3;

/// So many round trips with losses in a queue end that belief.
const UNCLEAR_ROUNDS: u8 = 5;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Cause {
    /// Much more was sent than the line carries.
    Overrun,
    Congestion,
    /// There is a queue on a lossy link. Whether the queue goes away with a smaller window will tell.
    Unclear,
    Chance,
    /// Chance, again and again. TCP cannot fill such a line, so nothing is taken from it by sending faster.
    LossyLink,
}

/// The times are compared with those at which packets were sent.
#[derive(Clone)]
pub(super) struct Losses {
    /// The present sample: its start, its packets, and their least round trip in seconds.
    sample: (Instant, u8, f32),
    previous: f32,
    /// The least round trip that two samples in a row had, in this period and the one before. A single one can be too short,
    /// if the task was held up after it read the clock.
    floors: [f32; 2],
    period: Instant,
    deep_until: Instant,
    queued_until: Instant,
    buffered_until: Instant,
    policed_until: Instant,
    /// The first heavy loss since a buffer was last seen. One alone may be a gap in reception.
    overrun: Option<Instant>,
    /// Lost bytes beyond [`RANDOM_LOSS`].
    excess: f32,
    /// Round trips with losses by chance, those with losses in a queue since, and when the latest one was counted.
    chances: u8,
    doubts: u8,
    counted: Instant,
}

impl Losses {
    pub(super) fn new(now: Instant) -> Self {
        Losses {
            sample: (now, 0, f32::MAX),
            previous: f32::MAX,
            floors: [f32::MAX; 2],
            period: now,
            deep_until: now,
            queued_until: now,
            buffered_until: now,
            policed_until: now,
            overrun: None,
            excess: 0.0,
            chances: 0,
            doubts: 0,
            counted: now,
        }
    }

    /// Returns the least round trip of a sample that is complete now, for [`Self::on_sample`].
    pub(super) fn on_acknowledged(&mut self, now: Instant, round_trip: f32, bytes: f32) -> Option<f32> {
        if self.excess > 0.0 {
            self.excess = (self.excess - bytes * RANDOM_LOSS).max(0.0);
        }
        let (start, packets, least) = self.sample;
        let is_complete = packets >= SAMPLE_PACKETS && start < now && seconds(start, now) > least / 8.0;
        self.sample = match is_complete {
            true => (now, 1, round_trip),
            false => (start, packets.saturating_add(1), least.min(round_trip)),
        };
        is_complete.then_some(least)
    }

    /// `aim` is the wait that congestion control aims at, in seconds.
    pub(super) fn on_sample(&mut self, now: Instant, round_trip: f32, aim: f32) {
        if now > self.period + FLOOR_PERIOD {
            self.floors = [f32::MAX, self.floors[0]];
            self.period = now;
        }
        self.floors[0] = self.floors[0].min(round_trip.max(self.previous));
        self.previous = round_trip;
        let floor = self.floors[0].min(self.floors[1]);
        let wait = round_trip - floor;
        if wait > QUEUE {
            self.queued_until = now;
        }
        if wait > aim * 0.75 {
            self.buffered_until = now + BUFFER_MEMORY;
            self.overrun = None;
        }
        // On a long path, CoDel allows higher peaks before its drops take effect.
        if wait > DEEP_QUEUE.max(1.5 * aim).max(0.75 * floor) {
            self.deep_until = now;
        }
    }

    /// `wait` is the least of a whole round, so it is no peak.
    pub(super) fn on_round(&mut self, now: Instant, wait: f32, aim: f32) {
        if wait > DEEP_QUEUE.max(1.5 * aim) {
            self.deep_until = now;
        }
    }

    /// Whether a packet met a queue that only a plain, large buffer allows.
    pub(super) fn is_deep(&self, sent: Instant) -> bool {
        sent < self.deep_until
    }

    /// No lost bytes: a router has marked a packet (ECN).
    pub(super) fn judge(&mut self, now: Instant, sent: Instant, lost: f32) -> Cause {
        self.excess += lost;
        if self.excess > EXCESS_LOSS {
            if sent >= self.buffered_until && sent > *self.overrun.get_or_insert(now) {
                self.policed_until = now + POLICER_MEMORY;
            }
            self.excess = 0.0;
            self.chances = 0;
            return Cause::Overrun;
        }
        let rounds = u8::from(sent > self.counted);
        if rounds > 0 {
            self.counted = now;
        }
        if lost > 0.0 && sent >= self.policed_until {
            if sent >= self.queued_until {
                self.chances = self.chances.saturating_add(rounds);
                self.doubts = 0;
                return if self.chances < LOSSY_ROUNDS { Cause::Chance } else { Cause::LossyLink };
            }
            if self.chances >= LOSSY_ROUNDS && self.doubts < UNCLEAR_ROUNDS {
                self.doubts += rounds;
                return Cause::Unclear;
            }
        }
        self.chances = 0;
        Cause::Congestion
    }
}
