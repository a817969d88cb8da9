//! A congestion controller for quinn-proto that keeps queues short, tolerates random loss, and gets a fair
//! share beside TCP.
//!
//! It adjusts the window once per round, which lasts one round trip. Its input is the minimum round-trip time
//! (RTT) of that round, which jitter and bunched acknowledgements hardly affect. The *base RTT* is that of
//! the empty path, and the difference between the two is the queueing delay. It does no I/O and takes the
//! time as an argument.
//!
//! - **Alone on the link**, it scales the window so that packets queue for at most a quarter of the base RTT,
//!   as FAST TCP does.
//! - **A queue that persists** although the window shrinks belongs to another flow, which only a loss will
//!   slow down. The controller then competes as TCP does, and after a while backs off again to see whether
//!   the other flow is still there.
//! - **A loss while the queue is short** makes it compete too, and from then on the window is limited to
//!   CUBIC's. Behind PIE, CoDel, a policer or a short buffer, such a loss is the only sign of another flow.
//! - **Random losses** leave the window as it is, and several in a row lift that limit. [`losses`]
//!   distinguishes them from congestion.
//! - **A dip** is a short reduction of the window, once per cycle of a few seconds. It empties the queue and
//!   reveals the base RTT, which may change.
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
const LOSS_LIMIT_SECONDS: f32 = 24.0;

/// Number of rounds in a row with a long queue after which the queue is attributed to another flow.
const COMPETE_AFTER_ROUNDS: u8 = 3;

/// The time from one dip to the next, in seconds.
const CYCLE_SECONDS: u32 = 4;
/// Minimum number of rounds from one dip to the next.
const CYCLE_ROUNDS: u8 = 12;

/// Number of rounds whose measurements a dip distorts, and which are therefore ignored: the dip's own round
/// and the next.
const DISTORTED_ROUNDS: u8 = 2;

/// The fraction of the window that may be used during a dip. The reduction lets the queue run empty.
const DIP_FACTOR: f32 = 0.6;

/// The fraction of the peak delivery rate that is remembered after each round, so that the peak follows a
/// link that becomes slower.
const PEAK_RATE_DECAY: f32 = 0.996;

/// The largest factor by which a flow that is alone scales its window in one round, so that it overshoots the
/// target delay only a little.
const MAX_GROWTH_FACTOR: f32 = 1.25;

/// The fraction of the window that remains after a loss that shrinks the window without limiting it to
/// CUBIC's, such as one in slow start.
const MILD_LOSS_FACTOR: f32 = 0.8;

/// The measurements of a round that has just ended. Windows are in bytes, and times are in seconds.
struct Round {
    base_rtt: f32,
    /// The round's minimum RTT minus the base RTT.
    queue_delay: f32,
    /// The queueing delay that a flow aims at while it is alone.
    target_delay: f32,
    /// The delivery rate, in bytes per second.
    rate: f32,
    /// The window with which the packets that were acknowledged in this round were sent.
    previous_window: f32,
    /// The window that meets the target delay if the queue is this flow's own.
    fitting_window: f32,
}

/// The congestion state of one path. Windows are in bytes, and times are in seconds.
#[derive(Clone)]
pub(super) struct Congestion {
    window: f32,
    /// The window of the previous round, in which the packets that are being acknowledged were sent.
    previous_window: f32,
    /// The window to use when competing. While this flow is alone, it follows `window` slowly.
    fair_window: f32,
    /// Whether congestion has recently caused a loss, so that `fair_window` limits the window.
    is_loss_limited: bool,
    cubic: Cubic,
    /// Whether the latest round has used at least a third of the window.
    is_window_used: bool,
    /// Whether the window doubles in each round.
    in_slow_start: bool,
    /// When the current round began. It ends when a packet that was sent since then is acknowledged.
    round_start: Instant,
    /// The bytes that were acknowledged in the current round.
    acknowledged_bytes: f32,
    /// The minimum RTT in the current round.
    round_min_rtt: f32,
    /// The minimum RTT after each of the latest three dips, the newest first.
    base_rtts: [f32; 3],
    /// The highest recent delivery rate, in bytes per second. It decays slowly.
    peak_rate: f32,
    /// When the first cycle began. All paths of a transport share this time.
    cycles_began_at: Instant,
    /// The number of the current cycle.
    cycle: u32,
    /// The number of rounds since the latest dip began. The dip lasts while this is 0. A new path starts at
    /// [`DISTORTED_ROUNDS`], so that none of its rounds is ignored.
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
    full_acknowledged_at: Option<Instant>,
}

impl Congestion {
    pub(super) fn new(cycles_began_at: Instant, now: Instant) -> Self {
        Congestion {
            window: INITIAL_WINDOW,
            previous_window: INITIAL_WINDOW,
            fair_window: 0.0,
            is_loss_limited: false,
            cubic: Cubic::default(),
            is_window_used: false,
            in_slow_start: true,
            round_start: now,
            acknowledged_bytes: 0.0,
            round_min_rtt: f32::MAX,
            base_rtts: [f32::MAX; 3],
            peak_rate: 0.0,
            cycles_began_at,
            cycle: 0,
            rounds_since_dip: DISTORTED_ROUNDS,
            long_queue_rounds: 0,
            has_competed: false,
            losses: Losses::new(now),
            shrunk_at: now,
            min_target_rtt: 0.0,
            full_acknowledged_at: None,
        }
    }

    /// Returns when the peer of a connection last acknowledged a full datagram on the present path.
    pub(super) fn last_full_acknowledgement(connection: &Connection) -> Option<Instant> {
        connection.congestion_state().clone_box().into_any().downcast::<Self>().ok()?.full_acknowledged_at
    }

    fn on_acknowledged(&mut self, now: Instant, sent: Instant, bytes: f32) {
        let round_trip = seconds(sent, now);
        self.round_min_rtt = self.round_min_rtt.min(round_trip);
        self.base_rtts[0] = self.base_rtts[0].min(round_trip);
        self.acknowledged_bytes += bytes;
        if let Some(sample) = self.losses.on_acknowledged(now, round_trip, bytes) {
            self.losses.on_sample(now, sample, self.target_delay());
        }
        if sent >= self.round_start {
            // A window that is not used says nothing about the path, and must not grow.
            self.is_window_used = self.acknowledged_bytes >= self.window.min(self.previous_window) / 3.0;
            if self.is_window_used {
                self.end_round(now);
            }
            self.round_start = now;
            self.acknowledged_bytes = 0.0;
            self.round_min_rtt = f32::MAX;
        }
    }

    /// Chooses the window for the next round, from the queueing delay and the delivery rate of the round that
    /// has ended.
    fn end_round(&mut self, now: Instant) {
        let rate = self.acknowledged_bytes / seconds(self.round_start, now);
        self.peak_rate = (self.peak_rate * PEAK_RATE_DECAY).max(rate);
        let base_rtt = self.base_rtt();
        let target_delay = self.target_delay();
        let queue_delay = self.round_min_rtt - base_rtt;
        let previous_window = std::mem::replace(&mut self.previous_window, self.window);
        self.rounds_since_dip = self.rounds_since_dip.saturating_add(1);
        self.losses.on_round(now, queue_delay, target_delay);
        self.grow_fair_window(now);
        if self.rounds_since_dip <= DISTORTED_ROUNDS {
            return;
        }
        let fitting_window = self.window.min(rate * (base_rtt + target_delay));
        let round = Round { base_rtt, queue_delay, target_delay, rate, previous_window, fitting_window };

        let is_queue_long = self.is_queue_long(&round);
        self.long_queue_rounds = if self.is_competing() {
            // Competition ends when neither a recent loss nor a queue shows another flow.
            let keeps_competing = self.is_loss_limited || queue_delay > target_delay / 4.0;
            if keeps_competing { COMPETE_AFTER_ROUNDS } else { 0 }
        } else if is_queue_long {
            self.long_queue_rounds + 1
        } else {
            0
        };

        let window = if self.in_slow_start {
            self.advance_slow_start(&round)
        } else if self.is_competing() {
            self.fair_window
        } else {
            self.window_while_alone(&round, is_queue_long)
        };
        // The window stays within a multiple of what the path has just delivered.
        self.window = window.min(4.0 * self.acknowledged_bytes).max(MIN_WINDOW);

        if !self.is_loss_limited {
            // The fair window rises at once to the fitting one. It sinks slowly, and not while the queue is
            // long.
            let decay = if self.long_queue_rounds == 0 { 0.99 } else { 1.0 };
            self.fair_window = (self.fair_window * decay).max(fitting_window);
        }
        self.fair_window = self.fair_window.min(limits::BULK_WINDOW as f32);
        self.dip_if_due(now, &round);
    }

    /// Whether a round's queue is longer than this flow would make it alone.
    fn is_queue_long(&self, round: &Round) -> bool {
        let &Round { queue_delay, target_delay, rate, .. } = round;
        let packet_time = PACKET / self.peak_rate;
        // The queue may exceed the target by a tolerance. That is smaller once the window has shrunk well
        // below the fair one, since the queue is then less likely to be this flow's own.
        let has_backed_off = self.window < self.fair_window * 0.7;
        let tolerance = if has_backed_off { 0.0 } else { target_delay / 2.0 + packet_time };
        if queue_delay > target_delay + tolerance.max(2.0 * packet_time) {
            return true;
        }
        // A flow that is alone has the whole rate as long as there is any queue, so a lower rate indicates
        // another flow.
        let has_queue = queue_delay > target_delay / 2.0;
        let has_lost_rate = rate < self.peak_rate * 0.6;
        self.has_competed && has_queue && has_lost_rate
    }

    /// Returns the next window during slow start: twice the present one, until a queue builds up at a window
    /// of at least [`TRIAL_WINDOW`]. That ends slow start.
    fn advance_slow_start(&mut self, round: &Round) -> f32 {
        let is_queue_short = round.queue_delay < round.target_delay / 2.0;
        if is_queue_short || self.window < TRIAL_WINDOW {
            return 2.0 * self.window;
        }
        self.in_slow_start = false;
        // The next round still shows how far slow start overshot, so it is skipped like one after a dip.
        self.rounds_since_dip = DISTORTED_ROUNDS - 1;
        // Beside another flow, slow start ends early, and the rate falls again as this flow backs off.
        self.has_competed = round.previous_window < 3.0 * TRIAL_WINDOW;
        self.fair_window = self.fair_window.max(round.previous_window.min(2.0 * TRIAL_WINDOW));
        round.fitting_window
    }

    /// Returns the next window of a flow that is alone on the link.
    ///
    /// Unless the queue is long, the window is scaled by the target RTT over the measured RTT, and grows by
    /// one packet. For example, with a base RTT of 40 ms and a target delay of 10 ms, a measured RTT of 45 ms
    /// scales it by 50/45.
    fn window_while_alone(&self, round: &Round, is_queue_long: bool) -> f32 {
        let window = if is_queue_long {
            round.fitting_window
        } else {
            // The measured RTT results from the previous window, so near the target both windows are
            // averaged.
            let is_queue_short = round.queue_delay < round.target_delay / 2.0;
            let unscaled =
                if is_queue_short { self.window } else { (self.window + round.previous_window) / 2.0 };
            let target_rtt = round.base_rtt + round.target_delay;
            unscaled * (target_rtt / self.round_min_rtt).min(MAX_GROWTH_FACTOR) + PACKET
        };
        if self.is_loss_limited { window.min(self.fair_window) } else { window }
    }

    /// Begins a dip if a new cycle has begun.
    fn dip_if_due(&mut self, now: Instant, round: &Round) {
        let &Round { queue_delay, target_delay, .. } = round;
        // While losses keep the queue short, a dip would only give the link away to other flows.
        let short_delay = if self.is_competing() { 1.5 * target_delay } else { target_delay / 4.0 };
        let is_kept_short_by_losses = self.is_loss_limited && queue_delay < short_delay;
        let cycle = now.saturating_duration_since(self.cycles_began_at).as_secs() as u32 / CYCLE_SECONDS;
        let is_dip_due = cycle != self.cycle && self.rounds_since_dip >= CYCLE_ROUNDS;
        self.cycle = cycle;
        if !is_dip_due || is_kept_short_by_losses {
            return;
        }
        self.base_rtts = [f32::MAX, self.base_rtts[0], self.base_rtts[1]];
        self.rounds_since_dip = 0;
        self.has_competed = self.is_competing();
        if self.has_competed {
            // Back off, to see whether the other flow is still there.
            self.window = round.fitting_window.max(MIN_WINDOW);
            self.peak_rate = round.rate;
            self.long_queue_rounds = COMPETE_AFTER_ROUNDS - 1;
            return;
        }
        let packet_time = PACKET / self.peak_rate;
        let looks_slow = self.window < TRIAL_WINDOW && packet_time > MIN_QUEUE_DELAY / 2.0;
        if looks_slow && !self.is_loss_limited {
            // The link looks slow. Try a larger window, in case another flow has taken it over.
            self.in_slow_start = true;
        }
    }

    /// Grows `fair_window` by one round's increase, as TCP would, while it limits the window or the flow
    /// competes.
    fn grow_fair_window(&mut self, now: Instant) {
        let seconds_since_loss = seconds(self.shrunk_at, now);
        self.is_loss_limited &= seconds_since_loss < LOSS_LIMIT_SECONDS;
        let is_near_limit = self.is_loss_limited && self.window >= self.fair_window * BETA;
        let growth = if is_near_limit {
            self.cubic.grow(seconds(self.round_start, now))
        } else if self.is_competing() {
            // This is more than CUBIC's growth, to make up for the rounds in which this flow backs off.
            PACKET * (0.6 + (5.0 + 1.5 * seconds_since_loss * seconds_since_loss) * self.round_min_rtt)
        } else {
            0.0
        };
        self.fair_window += growth.min(PACKET + self.fair_window / 16.0);
    }

    /// Handles the loss by congestion of a packet that was sent at `sent`.
    fn on_congestion_loss(&mut self, now: Instant, sent: Instant, cause: Cause) {
        // During a dip and the two rounds after it, this flow has backed off on purpose.
        let is_backing_off = self.rounds_since_dip <= DISTORTED_ROUNDS;
        let is_unlimited_back_off = is_backing_off && !self.is_loss_limited;
        if self.in_slow_start || self.losses.has_met_deep_queue(sent) || is_unlimited_back_off {
            // Slow start overruns any link, and in a deep buffer the delay reveals other flows. Neither case
            // needs a limit.
            self.is_loss_limited = false;
            if self.is_competing() || self.in_slow_start || cause == Cause::Overrun {
                self.fair_window *= MILD_LOSS_FACTOR;
                let window_if_alone = self.window.min(self.previous_window) * MILD_LOSS_FACTOR;
                self.set_window_after_loss(
                    now,
                    if self.is_competing() { self.fair_window } else { window_if_alone },
                );
            }
            return;
        }
        // If the queue is long, the flow competes or is about to, so CUBIC shrinks from `fair_window`.
        let claimed_window = if self.long_queue_rounds > 0 { self.fair_window } else { self.window };
        self.fair_window = self.cubic.shrink(claimed_window).max(MIN_WINDOW);
        self.is_loss_limited = true;
        if is_backing_off {
            self.set_window_after_loss(now, self.fair_window.min(self.window));
        } else {
            self.set_window_after_loss(now, self.fair_window);
            self.long_queue_rounds = COMPETE_AFTER_ROUNDS;
        }
    }

    /// Shrinks the window just enough to remove this flow's own packets from the queue, so that the link
    /// stays full.
    fn drain_own_queue(&mut self, now: Instant) {
        // The product of rate and base RTT is what the path holds without a queue. The window shrinks by at
        // least 3 %.
        let window_without_queue = self.peak_rate * self.base_rtt();
        self.set_window_after_loss(now, window_without_queue.min(self.window * 0.97));
        self.fair_window = self.window;
        self.is_loss_limited = true;
    }

    /// Sets the window after a loss, and ends slow start.
    fn set_window_after_loss(&mut self, now: Instant, window: f32) {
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
        let three_packets_time = 3.0 * PACKET / self.peak_rate;
        let min_delay = MIN_QUEUE_DELAY.max(self.min_target_rtt - base_rtt).max(three_packets_time);
        let short_path_delay = base_rtt / 4.0;
        let long_path_delay = base_rtt / 12.0 + LONG_PATH_DELAY;
        short_path_delay.min(long_path_delay).max(min_delay)
    }

    fn is_competing(&self) -> bool {
        self.long_queue_rounds >= COMPETE_AFTER_ROUNDS
    }
}

impl Controller for Congestion {
    fn on_ack(&mut self, now: Instant, sent: Instant, bytes: u64, _: bool, _: &RttEstimator) {
        if bytes >= FULL_DATAGRAM_BYTES as u64 {
            self.full_acknowledged_at = Some(now);
        }
        self.on_acknowledged(now, sent, bytes as f32);
    }

    fn on_congestion_event(&mut self, now: Instant, sent: Instant, is_persistent: bool, lost: u64) {
        // After persistent congestion (RFC 9002, section 7.6), the path starts anew with the minimum window.
        if is_persistent {
            *self = Congestion {
                window: MIN_WINDOW,
                min_target_rtt: self.min_target_rtt,
                full_acknowledged_at: self.full_acknowledged_at,
                ..Congestion::new(self.cycles_began_at, now)
            };
        }
        match self.losses.classify(now, sent, lost as f32) {
            Cause::LossyLink => self.is_loss_limited = false,
            // The window has shrunk since the packet was sent.
            _ if sent <= self.shrunk_at => {}
            cause @ Cause::Overrun => self.on_congestion_loss(now, sent, cause),
            cause @ Cause::Congestion if self.is_window_used => self.on_congestion_loss(now, sent, cause),
            Cause::Unclear if self.is_window_used => self.drain_own_queue(now),
            Cause::Congestion | Cause::Unclear | Cause::Random => {}
        }
    }

    fn on_mtu_update(&mut self, _: u16) {}

    fn window(&self) -> u64 {
        let is_dipping = self.rounds_since_dip == 0;
        let window = if is_dipping { MIN_WINDOW.max(self.window * DIP_FACTOR) } else { self.window };
        window as u64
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
