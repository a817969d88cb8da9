//! Distinguishes the losses of a congested link from the random losses of a bad radio link, for the
//! congestion controller. In doubt, a loss counts as congestion.
//!
//! A router with a buffer drops packets only while others wait in it, so a loss without queueing delay is
//! random. A policer or a very short buffer drops without a visible delay, but reveals itself by heavy loss
//! when it is overrun. This module does no I/O and takes the time as an argument.

use std::time::{Duration, Instant};

use super::{PACKET, seconds};

/// A delay of more than this many seconds indicates a queue. It is half of CoDel's target.
const NOTICEABLE_QUEUE_DELAY: f32 = 0.0025;

/// A delay of more than this many seconds indicates a deep buffer, since no router that manages its queue
/// allows it for long. It is twice the usual target of PIE.
const DEEP_QUEUE_DELAY: f32 = 0.03;

/// The round-trip time without a queue is remembered for one to two such periods, since a path may grow
/// longer.
const FLOOR_PERIOD: Duration = Duration::from_secs(20);

/// Minimum number of packets in a sample: consecutive acknowledged packets, of which only the shortest
/// round-trip time counts. The sender's own bursts have this many packets, too.
const SAMPLE_PACKETS: u8 = 10;

/// The fraction of the acknowledged bytes whose loss may still be random.
const RANDOM_LOSS: f32 = 1.0 / 16.0;
/// Loss is heavy when the lost bytes exceed the fraction [`RANDOM_LOSS`] of the acknowledged bytes by this
/// many. A random loss of 2 % hardly ever does.
const EXCESS_LOSS: f32 = 10.0 * PACKET;

/// How long a long queue proves that the link has a buffer. Congestion control builds up a queue again within
/// that time.
const BUFFER_MEMORY: Duration = Duration::from_secs(2);

/// How long every loss counts as congestion after heavy loss without a buffer. Detecting the policer again
/// costs other flows some seconds.
const POLICER_MEMORY: Duration = Duration::from_secs(60);

/// Number of round trips with random losses, and no congestion between them, after which the link counts as
/// lossy.
const LOSSY_ROUNDS: u8 = 3;

/// Number of round trips with losses during queueing after which a link no longer counts as lossy.
const UNCLEAR_ROUNDS: u8 = 5;

/// The probable cause of a loss.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Cause {
    /// Much more was sent than the link carries.
    Overrun,
    /// The link is congested, or nothing shows that the loss was random.
    Congestion,
    /// The link is lossy, but also has a queue. Whether the queue disappears with a smaller window will show
    /// the cause.
    Unclear,
    /// A random loss.
    Random,
    /// Repeated random losses. TCP cannot fill such a link, so sending faster takes nothing away from TCP.
    LossyLink,
}

/// The history of delays and losses on one path. Each field named `..._until` applies to the packets that
/// were sent before that time: a packet sent before `queued_until`, for example, may have met a queue.
#[derive(Clone)]
pub(super) struct Losses {
    sample: Sample,
    /// The minimum round-trip time of the previous sample, in seconds.
    previous_sample_rtt: f32,
    /// The round-trip time without a queue, in this period and in the one before: the lowest value that two
    /// samples in a row did not exceed. A single sample can be too short, if the task was held up after it
    /// read the clock.
    floor_rtts: [f32; 2],
    /// When the current [`FLOOR_PERIOD`] began.
    floor_period_began_at: Instant,
    /// When a deep queue was last seen.
    deep_until: Instant,
    /// When any queue was last seen.
    queued_until: Instant,
    /// Until when the link is known to have a buffer.
    buffered_until: Instant,
    /// Until when the link is assumed to have a policer.
    policed_until: Instant,
    /// The time of the first heavy loss since a buffer was last seen. One alone may be a gap in reception.
    first_overrun_at: Option<Instant>,
    /// The lost bytes beyond [`RANDOM_LOSS`].
    excess_lost_bytes: f32,
    /// The number of round trips with random losses since the last congestion.
    random_rounds: u8,
    /// The number of round trips with [`Cause::Unclear`] losses since the last random loss.
    unclear_rounds: u8,
    /// When a round trip with losses was last counted.
    round_counted_at: Instant,
}

/// The sample that is being collected. See [`SAMPLE_PACKETS`].
#[derive(Clone, Copy)]
struct Sample {
    began_at: Instant,
    packets: u8,
    /// The minimum round-trip time of the packets, in seconds.
    min_rtt: f32,
}

impl Losses {
    pub(super) fn new(now: Instant) -> Self {
        Losses {
            sample: Sample { began_at: now, packets: 0, min_rtt: f32::MAX },
            previous_sample_rtt: f32::MAX,
            floor_rtts: [f32::MAX; 2],
            floor_period_began_at: now,
            deep_until: now,
            queued_until: now,
            buffered_until: now,
            policed_until: now,
            first_overrun_at: None,
            excess_lost_bytes: 0.0,
            random_rounds: 0,
            unclear_rounds: 0,
            round_counted_at: now,
        }
    }

    /// Records an acknowledged packet. If that completes a sample, returns the sample's minimum round-trip
    /// time for [`Self::on_sample`].
    pub(super) fn on_acknowledged(&mut self, now: Instant, round_trip: f32, bytes: f32) -> Option<f32> {
        if self.excess_lost_bytes > 0.0 {
            self.excess_lost_bytes = (self.excess_lost_bytes - bytes * RANDOM_LOSS).max(0.0);
        }
        let Sample { began_at, packets, min_rtt } = self.sample;
        // A sample needs enough packets, and has to last longer than an eighth of a round trip.
        let is_long_enough = || began_at < now && seconds(began_at, now) > min_rtt / 8.0;
        if packets >= SAMPLE_PACKETS && is_long_enough() {
            // This packet is the first of the next sample.
            self.sample = Sample { began_at: now, packets: 1, min_rtt: round_trip };
            return Some(min_rtt);
        }
        self.sample =
            Sample { began_at, packets: packets.saturating_add(1), min_rtt: min_rtt.min(round_trip) };
        None
    }

    /// Records which kinds of queue a sample shows. `target_delay` is the queueing delay that congestion
    /// control aims at, in seconds.
    pub(super) fn on_sample(&mut self, now: Instant, round_trip: f32, target_delay: f32) {
        if now > self.floor_period_began_at + FLOOR_PERIOD {
            self.floor_rtts = [f32::MAX, self.floor_rtts[0]];
            self.floor_period_began_at = now;
        }
        self.floor_rtts[0] = self.floor_rtts[0].min(round_trip.max(self.previous_sample_rtt));
        self.previous_sample_rtt = round_trip;
        let floor_rtt = self.floor_rtts[0].min(self.floor_rtts[1]);
        let queue_delay = round_trip - floor_rtt;
        if queue_delay > NOTICEABLE_QUEUE_DELAY {
            self.queued_until = now;
        }
        // A delay near the target shows that the link has a buffer, so heavy loss is no sign of a policer.
        if queue_delay > target_delay * 0.75 {
            self.buffered_until = now + BUFFER_MEMORY;
            self.first_overrun_at = None;
        }
        // On a long path, CoDel allows higher peaks before its drops take effect.
        if queue_delay > DEEP_QUEUE_DELAY.max(1.5 * target_delay).max(0.75 * floor_rtt) {
            self.deep_until = now;
        }
    }

    /// Records the queueing delay of a round. The delay is the minimum over the whole round, so it cannot be
    /// a short peak.
    pub(super) fn on_round(&mut self, now: Instant, queue_delay: f32, target_delay: f32) {
        if queue_delay > DEEP_QUEUE_DELAY.max(1.5 * target_delay) {
            self.deep_until = now;
        }
    }

    /// Whether a packet that was sent at `sent` met a queue that only a large, unmanaged buffer allows.
    pub(super) fn has_met_deep_queue(&self, sent: Instant) -> bool {
        sent < self.deep_until
    }

    /// Classifies the loss of `lost` bytes that were sent at `sent`. `lost` is 0 if a router has only marked
    /// a packet (ECN).
    pub(super) fn classify(&mut self, now: Instant, sent: Instant, lost: f32) -> Cause {
        self.excess_lost_bytes += lost;
        if self.excess_lost_bytes > EXCESS_LOSS {
            // Without a buffer, the first heavy loss is only noted. If packets that were sent after it are
            // lost heavily too, a policer is assumed.
            let may_lack_buffer = sent >= self.buffered_until;
            if may_lack_buffer {
                let first_overrun_at = *self.first_overrun_at.get_or_insert(now);
                if sent > first_overrun_at {
                    self.policed_until = now + POLICER_MEMORY;
                }
            }
            self.excess_lost_bytes = 0.0;
            self.random_rounds = 0;
            return Cause::Overrun;
        }
        // Only the first loss of a round trip is counted.
        let is_new_round = sent > self.round_counted_at;
        if is_new_round {
            self.round_counted_at = now;
        }
        let rounds = u8::from(is_new_round);
        // An ECN mark is never random, and neither is a loss behind a policer.
        let may_be_random = lost > 0.0 && sent >= self.policed_until;
        if may_be_random {
            let has_met_queue = sent < self.queued_until;
            if !has_met_queue {
                self.random_rounds = self.random_rounds.saturating_add(rounds);
                self.unclear_rounds = 0;
                return if self.random_rounds < LOSSY_ROUNDS { Cause::Random } else { Cause::LossyLink };
            }
            let is_link_lossy = self.random_rounds >= LOSSY_ROUNDS;
            if is_link_lossy && self.unclear_rounds < UNCLEAR_ROUNDS {
                self.unclear_rounds += rounds;
                return Cause::Unclear;
            }
        }
        self.random_rounds = 0;
        Cause::Congestion
    }
}
