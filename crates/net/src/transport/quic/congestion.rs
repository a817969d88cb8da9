//! A congestion controller for quinn-proto that keeps queues short, tolerates random loss, and gets a fair
//! share beside TCP.
//!
//! It adjusts the window once per *round*, which lasts one round trip. Its input is the *minimum* round-trip
//! time (RTT) of that round, which jitter and bunched acknowledgements hardly affect. The *base RTT* is that
//! of the empty path, and the difference between the two is the queueing delay. It does no I/O and takes the
//! time as an argument.
//!
//! - **Alone on the link**, it scales the window so that packets queue for at most a quarter of the base RTT,
//!   as FAST TCP does.
//! - **A queue that persists** although the window shrinks belongs to another flow, which only a loss will
//!   slow down. The controller then *competes* as TCP does, and after a while backs off again to see whether
//!   the other flow is still there.
//! - **A loss while the queue is short** makes it compete too, and from then on the window is limited to
//!   CUBIC's. Behind PIE, CoDel, a policer or a short buffer, such a loss is the only sign of another flow.
//! - **Random losses** leave the window as it is, and several in a row lift that limit. [`losses`]
//!   distinguishes them from congestion.
//! - **A dip** is a short reduction of the window, once per *cycle* of a few seconds. It empties the queue
//!   and reveals the base RTT, which may change.
//! - **A small window** is doubled briefly in each cycle, in case another flow has taken over the link. Three
//!   or more flows of one node on a slow link mistake that for competition, and fill the queue as TCP would.

mod cubic;
mod losses;
#[cfg(test)]
mod tests;

use std::{
    any::Any,
    sync::{Arc, OnceLock},
    time::Instant,
};

use quinn_proto::{
    Connection, RttEstimator,
    congestion::{Controller, ControllerFactory},
};

use self::{
    cubic::{BETA, Cubic},
    losses::{Cause, Losses},
};
use crate::{limits, transport::limits::FULL_DATAGRAM_BYTES};

/// Approximate size of a full packet, in bytes.
const PACKET: f32 = 1400.0;

/// The initial window (RFC 9002, section 7.2).
const INITIAL_WINDOW: f32 = 12_000.0;

/// The minimum window, which is enough for two acknowledgements in a round trip.
const MIN_WINDOW: f32 = 4.5 * PACKET;

/// The window up to which slow start continues despite a queue. Until this window is tried, a slow link looks
/// the same as a fast one that another flow has taken over.
const TRIAL_WINDOW: f32 = 24.0 * PACKET;

/// The minimum target for the queueing delay, in seconds. Tasks and radios pause for about this long.
const MIN_QUEUE_DELAY: f32 = 0.004;

/// The minimum target for the RTT on a slow processor (one without AES instructions), in seconds. The time
/// that such a processor spends on packets looks like queueing delay. Without this minimum, the window on a
/// short path would shrink until the task sends only a few packets each time it runs, and most of the time
/// would be spent between those runs.
const SLOW_ROUND_TRIP: f32 = 0.02;

/// On a long path, the target for the queueing delay is this many seconds plus a twelfth of the base RTT.
const LONG_PATH_DELAY: f32 = 0.007;

/// How long a loss limits the window, in seconds. CUBIC regains the largest window in half that time.
const LIMIT_SECONDS: f32 = 24.0;

/// Number of rounds in a row with a long queue after which the queue is attributed to another flow.
const COMPETE_AFTER_ROUNDS: u8 = 3;

/// The time from one dip to the next, in seconds.
const CYCLE_SECONDS: u32 = 4;
/// Minimum number of rounds from one dip to the next.
const CYCLE_ROUNDS: u8 = 12;

/// The congestion state of one path. Windows are in bytes, and times are in seconds.
#[derive(Clone)]
pub(super) struct Congestion {
    window: f32,
    /// The window of the previous round, in which the packets that are being acknowledged were sent.
    previous_window: f32,
    /// The window to use when competing. While this flow is alone, it follows `window` slowly.
    fair_window: f32,
    /// Whether congestion has recently caused a loss, so that `fair_window` limits the window.
    is_limited: bool,
    cubic: Cubic,
    /// Whether the latest round has used at least a third of the window.
    is_used: bool,
    /// Whether the window doubles in each round.
    in_slow_start: bool,
    /// When the current round began. It ends when a packet that was sent since then is acknowledged.
    round_start: Instant,
    /// The bytes that were acknowledged in the current round.
    acknowledged: f32,
    /// The minimum RTT in the current round.
    round_min_rtt: f32,
    /// The minimum RTT after each of the latest three dips, the newest first.
    base_rtts: [f32; 3],
    /// The highest recent delivery rate, in bytes per second. It decays slowly.
    rate: f32,
    /// When the first cycle began. All paths of a transport share this time.
    origin: Instant,
    /// The number of the current cycle.
    cycle: u32,
    /// The number of rounds since the latest dip began. The dip lasts while this is 0. `end_round` ignores
    /// the first two rounds after a dip, so a new path starts at 2 to have none ignored.
    rounds_since_dip: u8,
    /// The number of rounds in a row with a long queue. From [`COMPETE_AFTER_ROUNDS`] on, the flow competes.
    long_queue_rounds: u8,
    /// Whether the flow was competing at the latest dip, or slow start has ended early since.
    has_competed: bool,
    losses: Losses,
    /// When the window last shrank for a loss. Losses of packets that were sent before do not shrink it
    /// again.
    shrunk_at: Instant,
    /// The minimum target for the RTT: [`SLOW_ROUND_TRIP`] on a slow processor, and otherwise 0.
    min_target_rtt: f32,
    /// When a full datagram was last acknowledged. quinn-proto reports the sizes of acknowledged packets only here.
    full_acknowledged: Option<Instant>,
}

impl Congestion {
    pub(super) fn new(origin: Instant, now: Instant) -> Self {
        Congestion {
            window: INITIAL_WINDOW,
            previous_window: INITIAL_WINDOW,
            fair_window: 0.0,
            is_limited: false,
            cubic: Cubic::default(),
            is_used: false,
            in_slow_start: true,
            round_start: now,
            acknowledged: 0.0,
            round_min_rtt: f32::MAX,
            base_rtts: [f32::MAX; 3],
            rate: 0.0,
            origin,
            cycle: 0,
            rounds_since_dip: 2,
            long_queue_rounds: 0,
            has_competed: false,
            losses: Losses::new(now),
            shrunk_at: now,
            min_target_rtt: 0.0,
            full_acknowledged: None,
        }
    }

    /// Returns when the peer of a connection last acknowledged a full datagram on the present path.
    pub(super) fn last_full_acknowledgement(connection: &Connection) -> Option<Instant> {
        connection.congestion_state().clone_box().into_any().downcast::<Self>().ok()?.full_acknowledged
    }

    fn on_acknowledged(&mut self, now: Instant, sent: Instant, bytes: f32) {
        let round_trip = seconds(sent, now);
        self.round_min_rtt = self.round_min_rtt.min(round_trip);
        self.base_rtts[0] = self.base_rtts[0].min(round_trip);
        self.acknowledged += bytes;
        if let Some(sample) = self.losses.on_acknowledged(now, round_trip, bytes) {
            self.losses.on_sample(now, sample, self.target_delay());
        }
        if sent >= self.round_start {
            // A window that is not used says nothing about the path, and must not grow.
            self.is_used = self.acknowledged >= self.window.min(self.previous_window) / 3.0;
            if self.is_used {
                self.end_round(now);
            }
            self.round_start = now;
            self.acknowledged = 0.0;
            self.round_min_rtt = f32::MAX;
        }
    }

    /// Chooses the window for the next round, from the queueing delay and the delivery rate of the round that
    /// has ended.
    fn end_round(&mut self, now: Instant) {
        let rate = self.acknowledged / seconds(self.round_start, now);
        self.rate = (self.rate * 0.996).max(rate);
        let base_rtt = self.base_rtt();
        let target_delay = self.target_delay();
        let packet_time = PACKET / self.rate;
        let queue = self.round_min_rtt - base_rtt;
        let previous_window = std::mem::replace(&mut self.previous_window, self.window);
        self.rounds_since_dip = self.rounds_since_dip.saturating_add(1);
        self.losses.on_round(now, queue, target_delay);
        self.grow_fair_window(now);
        if self.rounds_since_dip <= 2 {
            // The measurements of these rounds are distorted by the dip.
            return;
        }
        // `slack` is how far the queue may exceed the target before it counts as long.
        let slack = if self.window < self.fair_window * 0.7 { 0.0 } else { target_delay / 2.0 + packet_time };
        // A flow that is alone has the whole rate as long as there is any queue, so a lower rate indicates
        // another flow.
        let is_long = queue > target_delay + slack.max(2.0 * packet_time)
            || self.has_competed && queue > target_delay / 2.0 && rate < self.rate * 0.6;
        self.long_queue_rounds = if self.is_competing() {
            if self.is_limited || queue > target_delay / 4.0 { COMPETE_AFTER_ROUNDS } else { 0 }
        } else if is_long {
            self.long_queue_rounds + 1
        } else {
            0
        };
        // The window that meets the target delay if the queue is this flow's own.
        let fitting = self.window.min(rate * (base_rtt + target_delay));
        let window = if self.in_slow_start && (queue < target_delay / 2.0 || self.window < TRIAL_WINDOW) {
            2.0 * self.window
        } else if self.in_slow_start {
            self.in_slow_start = false;
            // The next round still shows how far slow start overshot, so it is skipped like one after a dip.
            self.rounds_since_dip = 1;
            // Beside another flow, slow start ends early, and the rate falls again as this flow backs off.
            self.has_competed = previous_window < 3.0 * TRIAL_WINDOW;
            self.fair_window = self.fair_window.max(previous_window.min(2.0 * TRIAL_WINDOW));
            fitting
        } else if self.is_competing() {
            self.fair_window
        } else {
            // The flow is alone. Unless the queue is long, scale the window by the target RTT over the
            // measured RTT, by 1.25 at most, and add one packet.
            let from =
                if queue < target_delay / 2.0 { self.window } else { (self.window + previous_window) / 2.0 };
            let window = if is_long {
                fitting
            } else {
                from * ((base_rtt + target_delay) / self.round_min_rtt).min(1.25) + PACKET
            };
            if self.is_limited { window.min(self.fair_window) } else { window }
        };
        self.window = window.min(4.0 * self.acknowledged).max(MIN_WINDOW);
        if !self.is_limited {
            self.fair_window =
                (self.fair_window * if self.long_queue_rounds == 0 { 0.99 } else { 1.0 }).max(fitting);
        }
        self.fair_window = self.fair_window.min(limits::BULK_WINDOW as f32);
        self.dip_if_due(now, queue, target_delay, rate, fitting);
    }

    /// Begins a dip if a new cycle has begun. The arguments describe the round that has just ended: `queue`
    /// is its queueing delay, and `fitting` is the window that would meet `target_delay` at its delivery
    /// `rate`.
    fn dip_if_due(&mut self, now: Instant, queue: f32, target_delay: f32, rate: f32, fitting: f32) {
        // While losses keep the queue short, a dip would only give the link away to other flows.
        let is_short = self.is_limited
            && if self.is_competing() { queue < 1.5 * target_delay } else { queue < target_delay / 4.0 };
        let cycle = now.saturating_duration_since(self.origin).as_secs() as u32 / CYCLE_SECONDS;
        let is_new_cycle = cycle != self.cycle;
        self.cycle = cycle;
        if !is_new_cycle || self.rounds_since_dip < CYCLE_ROUNDS || is_short {
            return;
        }
        self.base_rtts = [f32::MAX, self.base_rtts[0], self.base_rtts[1]];
        self.rounds_since_dip = 0;
        self.has_competed = self.is_competing();
        if self.has_competed {
            // Back off, to see whether the other flow is still there.
            self.window = fitting.max(MIN_WINDOW);
            self.rate = rate;
            self.long_queue_rounds = COMPETE_AFTER_ROUNDS - 1;
        } else if !self.is_limited && self.window < TRIAL_WINDOW && PACKET / self.rate > MIN_QUEUE_DELAY / 2.0
        {
            // The link looks slow. Try a larger window, in case another flow has taken it over.
            self.in_slow_start = true;
        }
    }

    /// Grows `fair_window` by one round's increase, as TCP would, while it limits the window or the flow
    /// competes.
    fn grow_fair_window(&mut self, now: Instant) {
        let since_loss = seconds(self.shrunk_at, now);
        self.is_limited &= since_loss < LIMIT_SECONDS;
        let growth = if self.is_limited && self.window >= self.fair_window * BETA {
            self.cubic.grow(seconds(self.round_start, now))
        } else if self.is_competing() {
            // This is more than CUBIC's growth, to make up for the rounds in which this flow backs off.
            PACKET * (0.6 + (5.0 + 1.5 * since_loss * since_loss) * self.round_min_rtt)
        } else {
            0.0
        };
        self.fair_window += growth.min(PACKET + self.fair_window / 16.0);
    }

    /// Handles the loss by congestion of a packet that was sent at `sent`.
    fn shrink(&mut self, now: Instant, sent: Instant, cause: Cause) {
        // During a dip and the two rounds after it, this flow has backed off on purpose.
        let is_yielding = self.rounds_since_dip <= 2;
        if self.in_slow_start || self.losses.is_deep(sent) || is_yielding && !self.is_limited {
            // Slow start overruns any link, and in a deep buffer the delay reveals other flows. Neither case
            // needs a limit.
            self.is_limited = false;
            if self.is_competing() || self.in_slow_start || cause == Cause::Overrun {
                self.fair_window *= 0.8;
                let alone = self.window.min(self.previous_window) * 0.8;
                self.cut(now, if self.is_competing() { self.fair_window } else { alone });
            }
            return;
        }
        // If the queue is long, the flow competes or is about to, so CUBIC shrinks from `fair_window`.
        let claimed = if self.long_queue_rounds > 0 { self.fair_window } else { self.window };
        self.fair_window = self.cubic.shrink(claimed).max(MIN_WINDOW);
        self.is_limited = true;
        if is_yielding {
            self.cut(now, self.fair_window.min(self.window));
        } else {
            self.cut(now, self.fair_window);
            self.long_queue_rounds = COMPETE_AFTER_ROUNDS;
        }
    }

    /// Shrinks the window just enough to remove this flow's own packets from the queue, so that the link
    /// stays full.
    fn drain(&mut self, now: Instant) {
        self.cut(now, (self.rate * self.base_rtt()).min(self.window * 0.97));
        self.fair_window = self.window;
        self.is_limited = true;
    }

    /// Sets the window after a loss, and ends slow start.
    fn cut(&mut self, now: Instant, window: f32) {
        self.window = window.max(MIN_WINDOW);
        self.previous_window = self.window;
        self.in_slow_start = false;
        self.shrunk_at = now;
    }

    /// Returns the base RTT: the round-trip time of the path without a queue.
    fn base_rtt(&self) -> f32 {
        self.base_rtts[0].min(self.base_rtts[1]).min(self.base_rtts[2])
    }

    /// Returns the target for the queueing delay while this flow is alone.
    fn target_delay(&self) -> f32 {
        let base_rtt = self.base_rtt();
        let least = MIN_QUEUE_DELAY.max(self.min_target_rtt - base_rtt).max(3.0 * PACKET / self.rate);
        (base_rtt / 4.0).min(base_rtt / 12.0 + LONG_PATH_DELAY).max(least)
    }

    fn is_competing(&self) -> bool {
        self.long_queue_rounds >= COMPETE_AFTER_ROUNDS
    }
}

impl Controller for Congestion {
    fn on_ack(&mut self, now: Instant, sent: Instant, bytes: u64, _: bool, _: &RttEstimator) {
        if bytes >= FULL_DATAGRAM_BYTES as u64 {
            self.full_acknowledged = Some(now);
        }
        self.on_acknowledged(now, sent, bytes as f32);
    }

    fn on_congestion_event(&mut self, now: Instant, sent: Instant, is_persistent: bool, lost: u64) {
        if is_persistent {
            *self = Congestion {
                window: MIN_WINDOW,
                min_target_rtt: self.min_target_rtt,
                full_acknowledged: self.full_acknowledged,
                ..Congestion::new(self.origin, now)
            };
        }
        match self.losses.classify(now, sent, lost as f32) {
            Cause::LossyLink => self.is_limited = false,
            _ if sent <= self.shrunk_at => {}
            cause @ Cause::Overrun => self.shrink(now, sent, cause),
            cause @ Cause::Congestion if self.is_used => self.shrink(now, sent, cause),
            Cause::Unclear if self.is_used => self.drain(now),
            Cause::Congestion | Cause::Unclear | Cause::Random => {}
        }
    }

    fn on_mtu_update(&mut self, _: u16) {}

    fn window(&self) -> u64 {
        // During a dip, only 60 % of the window may be used.
        (if self.rounds_since_dip == 0 { MIN_WINDOW.max(self.window * 0.6) } else { self.window }) as u64
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(self.clone())
    }

    fn initial_window(&self) -> u64 {
        INITIAL_WINDOW as u64
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

/// Creates a [`Congestion`] for each path, all with the same origin of their cycles. They have to dip and
/// back off together, or they would compete with each other on their common uplink.
#[derive(Default)]
pub(super) struct Factory(OnceLock<Instant>);

impl ControllerFactory for Factory {
    fn build(self: Arc<Self>, now: Instant, _: u16) -> Box<dyn Controller> {
        let min_target_rtt = if super::tls::has_aes() { 0.0 } else { SLOW_ROUND_TRIP };
        Box::new(Congestion { min_target_rtt, ..Congestion::new(*self.0.get_or_init(|| now), now) })
    }
}

/// Returns the seconds from `from` to `to`, and at least a microsecond, so that the result can be a divisor.
fn seconds(from: Instant, to: Instant) -> f32 {
    to.saturating_duration_since(from).as_secs_f32().max(1e-6)
}
