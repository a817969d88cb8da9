//! Tells from the counters of a QUIC connection when it carries little of much. It sends nothing and has no timer.
//!
//! A symptom is no verdict: a slow line, a busy peer and a slow writer have the same ones.

use std::{
    net::IpAddr,
    sync::{Arc, atomic::AtomicBool},
    task::{Context, Poll, Waker},
    time::Instant,
};

use libp2p::PeerId;
use warren_base::{mutex::Mutex, task::wake};

use super::{limits, waiting::wait};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Symptom {
    /// Large packets pass at a low rate. A receiver sees no more than this.
    Trickle,
    /// Many of them are lost, too.
    Loss,
    /// Nothing is acknowledged, or most is lost.
    Void,
}

/// A connection with a symptom.
pub struct Strain {
    pub peer: PeerId,
    pub ip: IpAddr,
    pub symptom: Symptom,
    /// Follows the connection: its packets vanish. Otherwise they arrive, and what is late only waits for the peer.
    pub is_void: Arc<AtomicBool>,
}

/// Holds the latest strain of a transport. One that is overwritten is reported again if it lasts.
#[derive(Clone, Default)]
pub struct Strains(Arc<Mutex<(Option<Strain>, Option<Waker>)>>);

impl Strains {
    pub(super) fn report(&self, strain: Strain) {
        let (latest, waker) = &mut *self.0.lock();
        *latest = Some(strain);
        wake(waker);
    }

    pub fn poll(&self, cx: &mut Context<'_>) -> Poll<Strain> {
        let (latest, waker) = &mut *self.0.lock();
        latest.take().map_or_else(|| wait(waker, cx), Poll::Ready)
    }
}

/// Totals of a connection, which wrap: the bytes sent, received and lost, the bytes sent and received in large
/// datagrams, and the acknowledgements received.
pub(super) type Counters = [u32; 6];

/// Compares the counters at the two ends of each period. Pure.
pub(super) struct Gauge {
    since: Instant,
    before: Counters,
    /// The slow periods in a row so far, and when the latest one ended.
    slow: u8,
    slow_at: Instant,
    /// In that one, it was the received data that trickled.
    is_inbound: bool,
}

impl Gauge {
    pub(super) fn new(now: Instant) -> Self {
        Gauge { since: now + limits::GAUGE_WARM_UP, before: [0; _], slow: 0, slow_at: now, is_inbound: false }
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        now >= self.since + limits::GAUGE_PERIOD
    }

    /// Whether most of what was sent in this period so far has arrived.
    pub(super) fn is_passing(&self, counters: Counters) -> bool {
        let [sent, _, lost, .., acks] = self.growth(counters);
        acks > 0 && lost <= sent / 2
    }

    fn growth(&self, counters: Counters) -> Counters {
        std::array::from_fn(|at| counters[at].wrapping_sub(self.before[at]))
    }

    /// Ends a period.
    pub(super) fn read(&mut self, counters: Counters, now: Instant) -> Option<Symptom> {
        let [sent, received, lost, large_sent, large_received, acks] = self.growth(counters);
        let seconds = now.duration_since(self.since).as_secs().max(1) as u32;
        let is_low = received.max(sent.saturating_sub(lost)) / seconds < limits::SLOW_RATE;
        // Each direction counts by itself, since a line may throttle only one. The number of datagrams says nothing,
        // because the acknowledgements for the other direction can far outnumber the large ones.
        let trickles = |bytes: u32, lost: u32, large: u32| {
            bytes / seconds >= limits::GAUGE_BYTES
                && bytes.saturating_sub(lost) / seconds < limits::SLOW_RATE
                && large > bytes / 2
        };
        let is_inbound = trickles(received, 0, large_received);
        let is_slow = trickles(sent, lost, large_sent) || is_inbound;
        // While this node sends fast, the many small acknowledgements hide a trickle that comes in.
        let is_hidden = self.is_inbound && received / seconds < limits::SLOW_RATE;
        let goes_on = (is_low || is_slow || is_hidden) && now <= self.slow_at + limits::GAUGE_PAUSE;
        let slow = u8::from(is_slow).saturating_add(if goes_on { self.slow } else { 0 });
        self.since = now;
        self.before = counters;
        self.slow = slow;
        if is_slow {
            self.slow_at = now;
            self.is_inbound = is_inbound;
        }
        // Acknowledgements get none in return, and they may be all that the receiver of a fast flow sends.
        let is_unanswered = acks == 0 && received / seconds < limits::SLOW_RATE;
        if sent >= limits::GAUGE_BYTES && (is_unanswered || is_low && lost > sent / 2) {
            return Some(Symptom::Void);
        }
        if slow > 1 && lost > limits::GAUGE_BYTES.max(sent / limits::GAUGE_LOSS_PART) {
            return Some(Symptom::Loss);
        }
        (is_slow && slow >= limits::GAUGE_TRICKLE_PERIODS).then_some(Symptom::Trickle)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// After each of some equal periods, in the first of which the counters wrap.
    fn symptoms<const N: usize>(period: Counters) -> [Option<Symptom>; N] {
        let start = Instant::now();
        let mut gauge = Gauge { since: start, before: [u32::MAX; _], ..Gauge::new(start) };
        std::array::from_fn(|at| {
            let n = at as u32 + 1;
            gauge.read(period.map(|count| (n * count).wrapping_sub(1)), start + n * limits::GAUGE_PERIOD)
        })
    }

    #[test]
    fn idle_chatty_and_fast_connections_have_no_symptom() {
        for period in [
            [30, 30, 0, 0, 0, 0],
            [9000, 900_000, 0, 0, 900_000, 0],
            [9000, 9000, 0, 0, 0, 90],
            [9000, 9000, 0, 2400, 2400, 90],
            [900_000, 9000, 200_000, 900_000, 0, 200],
        ] {
            assert_eq!(symptoms(period), [None; 9], "{period:?}");
        }
    }

    #[test]
    fn both_ends_notice_a_throttle_that_lasts() {
        assert_eq!(symptoms([20_000, 400, 4000, 19_000, 0, 8]), [None, Some(Symptom::Loss)]);
        assert_eq!(
            symptoms([400, 16_000, 0, 0, 15_000, 0]),
            [None, None, None, None, Some(Symptom::Trickle)]
        );
    }

    #[test]
    fn a_fast_direction_does_not_hide_a_throttled_one() {
        assert!(matches!(
            symptoms::<5>([90_000, 16_000, 0, 89_000, 15_000, 9]),
            [.., None, Some(Symptom::Trickle)]
        ));
    }

    #[test]
    fn many_acknowledgements_do_not_hide_a_few_large_datagrams() {
        let period = [400_000, 7 * 1452 + 140 * 40, 0, 399_000, 7 * 1452, 140];
        assert_eq!(symptoms(period), [None, None, None, None, Some(Symptom::Trickle)]);
    }

    #[test]
    fn the_acknowledgements_of_a_burst_do_not_end_a_trickle_that_comes_in() {
        let (mut gauge, mut counters) = (Gauge::new(Instant::now()), [0; _]);
        let trickle = [400, 16_000, 0, 0, 15_000, 1];
        let burst = [139_000, 6500, 0, 138_000, 2900, 11];
        let symptoms = [trickle, trickle, burst, trickle, trickle, burst, trickle].map(|period| {
            counters = std::array::from_fn(|at| counters[at] + period[at]);
            gauge.read(counters, gauge.since + limits::GAUGE_PERIOD)
        });
        assert!(matches!(symptoms, [.., None, Some(Symptom::Trickle)]), "{symptoms:?}");
    }

    #[test]
    fn a_trickle_may_pause_but_single_bursts_are_none() {
        for (every, is_noticed) in [(2, true), (6, false)] {
            let mut gauge = Gauge::new(Instant::now());
            let start = gauge.since;
            let read = |n: u32| {
                let counters = [400, 16_000, 0, 0, 15_000, 0].map(|count| n / every * count);
                gauge.read(counters, start + n * limits::GAUGE_PERIOD)
            };
            assert_eq!((1..60).find_map(read), is_noticed.then_some(Symptom::Trickle));
        }
    }

    #[test]
    fn one_acknowledgement_ends_a_stall_unless_it_shows_losses() {
        let gauge = Gauge::new(Instant::now());
        let periods = [[0, 40, 0, 0, 0, 1], [2400, 40, 0, 2400, 0, 0], [40, 40, 2400, 0, 0, 1]];
        assert_eq!(periods.map(|counters| gauge.is_passing(counters)), [true, false, false]);
    }

    #[test]
    fn packets_that_vanish_are_noticed_at_once() {
        for period in [[2400, 0, 0, 2400, 0, 0], [6000, 60, 4800, 4800, 0, 2]] {
            assert_eq!(symptoms(period), [Some(Symptom::Void); 2], "{period:?}");
        }
    }
}
