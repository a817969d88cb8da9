//! Detects QUIC connections that have much data to carry but deliver little, from their byte counters.
//!
//! Each connection feeds a `Gauge`, which sends nothing and has no timer. The gauge's findings reach the
//! caller through [`PathReports`], and the caller may then try another path. A [`Symptom`] does not prove that
//! the path is at fault: a slow link, a busy peer and a slow writer cause the same symptoms.

use std::{
    collections::VecDeque,
    net::IpAddr,
    sync::{Arc, atomic::AtomicBool},
    task::{Context, Poll, Waker},
    time::{Duration, Instant},
};

use libp2p::PeerId;
use warren_base::{mutex::Mutex, task::wake};

use super::{limits, waiting::wait};

/// Minimum length of a period over which the counters of a connection are compared. It covers several round
/// trips of any link.
const GAUGE_PERIOD: Duration = Duration::from_secs(2);

/// Minimum amount of data from which a path is judged, in bytes. Less than two full packets prove nothing.
const GAUGE_BYTES: u32 = 2000;

/// Number of slow periods in a row after which a trickle is reported. A period is slow if data trickles in at
/// least one direction. A peer may measure the path with test traffic of its own. That takes fewer periods,
/// so it does not make this node measure the path in turn.
const GAUGE_TRICKLE_PERIODS: u8 = 5;

/// Longest gap between slow periods that still count as a row. A throttled sender pauses for seconds after
/// its losses.
const GAUGE_PAUSE: Duration = Duration::from_secs(8);

/// Extra length of the first period. Handshakes and the MTU search look like symptoms, and the connections
/// that a peer opens to compare paths close within this time.
const GAUGE_WARM_UP: Duration = Duration::from_secs(6);

/// Losing more than one byte in this many is a symptom. Bad Wi-Fi loses less.
const GAUGE_LOSS_PART: u32 = 16;

/// Maximum number of reports that wait for the caller. A new address stalls all busy connections at once, and
/// a node has about a dozen of those.
const WAITING_REPORTS: usize = 16;

/// How a connection performs badly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Symptom {
    /// Large packets pass at a low rate. This is the only symptom that the receiver's counters can show.
    Trickle,
    /// Large packets pass at a low rate, and many of them are lost.
    Loss,
    /// Nothing is acknowledged, or most of what is sent is lost.
    Void,
    /// A connection in use has received nothing for a second or more (see `quic/stall.rs`).
    Stall,
    /// The connection has timed out. Usually the peer is just gone then, and the path is not at fault.
    Timeout,
}

/// A report that a connection shows a symptom.
pub struct PathReport {
    pub peer: PeerId,
    pub ip: IpAddr,
    pub symptom: Symptom,
    /// Whether the connection's packets currently vanish. The connection keeps this flag up to date after the
    /// report. If it is false, packets arrive, and data that is late only waits for the peer.
    pub is_void: Arc<AtomicBool>,
}

/// Holds the latest reports of a transport, and the waker of the task that waits for reports.
#[derive(Clone, Default)]
pub struct PathReports(Arc<Mutex<(VecDeque<PathReport>, Option<Waker>)>>);

impl PathReports {
    pub(super) fn report(&self, report: PathReport) {
        let (reports, waker) = &mut *self.0.lock();
        if reports.len() == WAITING_REPORTS {
            reports.pop_front();
        }
        reports.push_back(report);
        wake(waker);
    }

    /// Removes and returns the oldest report, or waits for the next one.
    pub fn poll(&self, cx: &mut Context<'_>) -> Poll<PathReport> {
        let (reports, waker) = &mut *self.0.lock();
        match reports.pop_front() {
            Some(report) => Poll::Ready(report),
            None => wait(waker, cx),
        }
    }
}

/// The wrapping totals of a connection, or their growth in one period. All but `acks` are bytes.
#[derive(Clone, Copy, Default)]
pub(super) struct Counters {
    pub(super) sent: u32,
    pub(super) received: u32,
    pub(super) lost: u32,
    /// The part of `sent` that was in large datagrams, which show that a sender has data waiting.
    pub(super) large_sent: u32,
    /// The part of `received` that was in large datagrams.
    pub(super) large_received: u32,
    /// The number of acknowledgements received.
    pub(super) acks: u32,
}

/// Finds symptoms by comparing the counters at the start and the end of each period. It does no I/O and takes
/// the time as an argument.
pub(super) struct Gauge {
    /// When the current period began.
    period_began_at: Instant,
    /// The counters at the start of the current period.
    counters_at_start: Counters,
    /// The number of slow periods in a row so far.
    slow_periods: u8,
    /// When the latest slow period ended.
    last_slow_period_at: Instant,
    /// Whether the received data trickled in the latest slow period.
    was_trickle_inbound: bool,
}

impl Gauge {
    pub(super) fn new(now: Instant) -> Self {
        Gauge {
            period_began_at: now + GAUGE_WARM_UP,
            counters_at_start: Counters::default(),
            slow_periods: 0,
            last_slow_period_at: now,
            was_trickle_inbound: false,
        }
    }

    /// Whether the current period is long enough for [`Self::end_period`].
    pub(super) fn is_period_over(&self, now: Instant) -> bool {
        now >= self.period_began_at + GAUGE_PERIOD
    }

    /// Whether most of what was sent in this period so far has arrived.
    pub(super) fn is_delivering(&self, counters: Counters) -> bool {
        let Counters { sent, lost, acks, .. } = self.growth(counters);
        acks > 0 && lost <= sent / 2
    }

    /// Returns by how much each counter has grown in the current period.
    fn growth(&self, counters: Counters) -> Counters {
        let start = &self.counters_at_start;
        Counters {
            sent: counters.sent.wrapping_sub(start.sent),
            received: counters.received.wrapping_sub(start.received),
            lost: counters.lost.wrapping_sub(start.lost),
            large_sent: counters.large_sent.wrapping_sub(start.large_sent),
            large_received: counters.large_received.wrapping_sub(start.large_received),
            acks: counters.acks.wrapping_sub(start.acks),
        }
    }

    /// Ends the current period, begins the next, and returns the symptom if there is one.
    pub(super) fn end_period(&mut self, counters: Counters, now: Instant) -> Option<Symptom> {
        let Counters { sent, received, lost, large_sent, large_received, acks } = self.growth(counters);
        let seconds = now.duration_since(self.period_began_at).as_secs().max(1) as u32;
        let receives_little = received / seconds < limits::SLOW_RATE;
        let delivers_little = sent.saturating_sub(lost) / seconds < limits::SLOW_RATE;
        // This is also true of an idle connection.
        let is_rate_low = receives_little && delivers_little;

        // A direction trickles if it has data to carry, and yet delivers less than `SLOW_RATE`. Each
        // direction is judged by itself, since a link may throttle only one.
        let trickles = |bytes: u32, lost: u32, large_bytes: u32| {
            // Bytes are compared and not numbers of datagrams, because the acknowledgements for the other
            // direction can far outnumber the large datagrams.
            let has_data_to_carry = bytes / seconds >= GAUGE_BYTES && large_bytes > bytes / 2;
            has_data_to_carry && bytes.saturating_sub(lost) / seconds < limits::SLOW_RATE
        };
        // Only the sender knows of losses, so none are counted for the inbound direction.
        let trickles_inbound = trickles(received, 0, large_received);
        let is_slow = trickles(sent, lost, large_sent) || trickles_inbound;
        // While this node sends fast, the many small acknowledgements that it receives hide an inbound
        // trickle.
        let may_hide_trickle = self.was_trickle_inbound && receives_little;

        // A row of slow periods ends with a period that is evidently fast, or with a long gap.
        let may_be_slow = is_slow || is_rate_low || may_hide_trickle;
        let continues_row = may_be_slow && now <= self.last_slow_period_at + GAUGE_PAUSE;
        if !continues_row {
            self.slow_periods = 0;
        }
        if is_slow {
            self.slow_periods = self.slow_periods.saturating_add(1);
            self.last_slow_period_at = now;
            self.was_trickle_inbound = trickles_inbound;
        }
        self.period_began_at = now;
        self.counters_at_start = counters;

        // The receiver of a fast flow may send nothing but acknowledgements, which are not acknowledged in
        // turn. So a lack of them counts only if little is received.
        let is_unanswered = acks == 0 && receives_little;
        let is_mostly_lost = is_rate_low && lost > sent / 2;
        if sent >= GAUGE_BYTES && (is_unanswered || is_mostly_lost) {
            return Some(Symptom::Void);
        }
        let is_lossy = lost > GAUGE_BYTES.max(sent / GAUGE_LOSS_PART);
        if is_lossy && self.slow_periods > 1 {
            return Some(Symptom::Loss);
        }
        if is_slow && self.slow_periods >= GAUGE_TRICKLE_PERIODS {
            return Some(Symptom::Trickle);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named([sent, received, lost, large_sent, large_received, acks]: [u32; 6]) -> Counters {
        Counters { sent, received, lost, large_sent, large_received, acks }
    }

    /// After each of some equal periods, in the first of which the counters wrap.
    fn symptoms<const N: usize>(period: [u32; 6]) -> [Option<Symptom>; N] {
        let start = Instant::now();
        let mut gauge =
            Gauge { period_began_at: start, counters_at_start: named([u32::MAX; 6]), ..Gauge::new(start) };
        std::array::from_fn(|at| {
            let n = at as u32 + 1;
            gauge.end_period(named(period.map(|count| (n * count).wrapping_sub(1))), start + n * GAUGE_PERIOD)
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
        let mut gauge = Gauge::new(Instant::now());
        let mut counters = [0u32; 6];
        let trickle = [400, 16_000, 0, 0, 15_000, 1];
        let burst = [139_000, 6500, 0, 138_000, 2900, 11];
        let symptoms = [trickle, trickle, burst, trickle, trickle, burst, trickle].map(|period| {
            counters = std::array::from_fn(|at| counters[at] + period[at]);
            gauge.end_period(named(counters), gauge.period_began_at + GAUGE_PERIOD)
        });
        assert!(matches!(symptoms, [.., None, Some(Symptom::Trickle)]), "{symptoms:?}");
    }

    #[test]
    fn a_trickle_may_pause_but_single_bursts_are_none() {
        for (every, is_noticed) in [(2, true), (6, false)] {
            let mut gauge = Gauge::new(Instant::now());
            let start = gauge.period_began_at;
            let read = |n: u32| {
                let counters = [400, 16_000, 0, 0, 15_000, 0].map(|count| n / every * count);
                gauge.end_period(named(counters), start + n * GAUGE_PERIOD)
            };
            assert_eq!((1..60).find_map(read), is_noticed.then_some(Symptom::Trickle));
        }
    }

    #[test]
    fn one_acknowledgement_ends_a_stall_unless_it_shows_losses() {
        let gauge = Gauge::new(Instant::now());
        let periods = [[0, 40, 0, 0, 0, 1], [2400, 40, 0, 2400, 0, 0], [40, 40, 2400, 0, 0, 1]];
        assert_eq!(periods.map(|counters| gauge.is_delivering(named(counters))), [true, false, false]);
    }

    #[test]
    fn packets_that_vanish_are_noticed_at_once() {
        for period in [[2400, 0, 0, 2400, 0, 0], [6000, 60, 4800, 4800, 0, 2]] {
            assert_eq!(symptoms(period), [Some(Symptom::Void); 2], "{period:?}");
        }
    }
}
