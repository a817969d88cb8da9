//! Detects QUIC connections that have much data to carry but deliver little, from their byte counters.
//!
//! Each connection feeds a `Gauge`, which sends nothing and has no timer. The gauge's findings reach the
//! caller through [`PathReports`], and the caller may then try another path. A [`Symptom`] does not prove that
//! the path is at fault: a slow link, a busy peer and a slow writer cause the same symptoms.

use std::{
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

/// Number of slow periods in a row after which a trickle is reported. A period is *slow* if data trickles in
/// at least one direction. A peer may measure the path with test traffic of its own. That takes fewer
/// periods, so it does not make this node measure the path in turn.
const GAUGE_TRICKLE_PERIODS: u8 = 5;

/// Longest gap between slow periods that still count as a row. A throttled sender pauses for seconds after
/// its losses.
const GAUGE_PAUSE: Duration = Duration::from_secs(8);

/// Extra length of the first period. Handshakes and the MTU search look like symptoms, and the connections
/// that a peer opens to compare paths close within this time.
const GAUGE_WARM_UP: Duration = Duration::from_secs(6);

/// Losing more than one byte in this many is a symptom. Bad Wi-Fi loses less.
const GAUGE_LOSS_PART: u32 = 16;

/// How a connection performs badly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Symptom {
    /// Large packets pass at a low rate. This is the only symptom that the receiver's counters can show.
    Trickle,
    /// Large packets pass at a low rate, and many of them are lost.
    Loss,
    /// Nothing is acknowledged, or most of what is sent is lost.
    Void,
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

/// Holds the latest report of a transport, and the waker of the task that waits for reports. A report that is
/// overwritten is made again if its symptom lasts.
#[derive(Clone, Default)]
pub struct PathReports(Arc<Mutex<(Option<PathReport>, Option<Waker>)>>);

impl PathReports {
    pub(super) fn report(&self, strain: PathReport) {
        let (latest, waker) = &mut *self.0.lock();
        *latest = Some(strain);
        wake(waker);
    }

    /// Removes and returns the latest report, or waits for the next one.
    pub fn poll(&self, cx: &mut Context<'_>) -> Poll<PathReport> {
        let (latest, waker) = &mut *self.0.lock();
        latest.take().map_or_else(|| wait(waker, cx), Poll::Ready)
    }
}

/// The wrapping totals of a connection, in this order: bytes sent, bytes received, bytes lost, bytes sent in
/// large datagrams, bytes received in large datagrams, and acknowledgements received.
pub(super) type Counters = [u32; 6];

/// Finds symptoms by comparing the counters at the start and the end of each period. It does no I/O and takes
/// the time as an argument.
pub(super) struct Gauge {
    /// When the current period began.
    since: Instant,
    /// The counters at the start of the current period.
    before: Counters,
    /// The number of slow periods in a row so far.
    slow_periods: u8,
    /// When the latest slow period ended.
    slow_at: Instant,
    /// Whether the received data trickled in the latest slow period.
    is_inbound: bool,
}

impl Gauge {
    pub(super) fn new(now: Instant) -> Self {
        Gauge { since: now + GAUGE_WARM_UP, before: [0; _], slow_periods: 0, slow_at: now, is_inbound: false }
    }

    /// Whether the current period is long enough for [`Self::end_period`].
    pub(super) fn is_due(&self, now: Instant) -> bool {
        now >= self.since + GAUGE_PERIOD
    }

    /// Whether most of what was sent in this period so far has arrived.
    pub(super) fn is_delivering(&self, counters: Counters) -> bool {
        let [sent, _, lost, .., acks] = self.growth(counters);
        acks > 0 && lost <= sent / 2
    }

    /// Returns by how much each counter has grown in the current period.
    fn growth(&self, counters: Counters) -> Counters {
        std::array::from_fn(|at| counters[at].wrapping_sub(self.before[at]))
    }

    /// Ends the current period, begins the next, and returns the symptom if there is one.
    pub(super) fn end_period(&mut self, counters: Counters, now: Instant) -> Option<Symptom> {
        let [sent, received, lost, large_sent, large_received, acks] = self.growth(counters);
        let seconds = now.duration_since(self.since).as_secs().max(1) as u32;
        // `is_low`: neither direction delivers `SLOW_RATE`, which is also true of an idle connection.
        // `is_slow`, below: one direction *trickles*. It carries at least `GAUGE_BYTES` a second, mostly in
        // large datagrams, and yet delivers less than `SLOW_RATE`.
        let is_low = received.max(sent.saturating_sub(lost)) / seconds < limits::SLOW_RATE;
        // Each direction is judged by itself, since a link may throttle only one. Bytes are compared and not
        // numbers of datagrams, because the acknowledgements for the other direction can far outnumber the
        // large datagrams.
        let trickles = |bytes: u32, lost: u32, large: u32| {
            bytes / seconds >= GAUGE_BYTES
                && bytes.saturating_sub(lost) / seconds < limits::SLOW_RATE
                && large > bytes / 2
        };
        let is_inbound = trickles(received, 0, large_received);
        let is_slow = trickles(sent, lost, large_sent) || is_inbound;
        // While this node sends fast, the many small acknowledgements that it receives hide an inbound
        // trickle.
        let is_hidden = self.is_inbound && received / seconds < limits::SLOW_RATE;
        // Only a slow period adds to the row. A low or hidden one merely does not reset it.
        let continues_row = (is_low || is_slow || is_hidden) && now <= self.slow_at + GAUGE_PAUSE;
        let slow_periods =
            u8::from(is_slow).saturating_add(if continues_row { self.slow_periods } else { 0 });
        self.since = now;
        self.before = counters;
        self.slow_periods = slow_periods;
        if is_slow {
            self.slow_at = now;
            self.is_inbound = is_inbound;
        }
        // The receiver of a fast flow may send nothing but acknowledgements, which are not acknowledged in
        // turn. So a lack of them counts only if little is received.
        let is_unanswered = acks == 0 && received / seconds < limits::SLOW_RATE;
        if sent >= GAUGE_BYTES && (is_unanswered || is_low && lost > sent / 2) {
            return Some(Symptom::Void);
        }
        if slow_periods > 1 && lost > GAUGE_BYTES.max(sent / GAUGE_LOSS_PART) {
            return Some(Symptom::Loss);
        }
        (is_slow && slow_periods >= GAUGE_TRICKLE_PERIODS).then_some(Symptom::Trickle)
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
            gauge.end_period(period.map(|count| (n * count).wrapping_sub(1)), start + n * GAUGE_PERIOD)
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
            gauge.end_period(counters, gauge.since + GAUGE_PERIOD)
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
                gauge.end_period(counters, start + n * GAUGE_PERIOD)
            };
            assert_eq!((1..60).find_map(read), is_noticed.then_some(Symptom::Trickle));
        }
    }

    #[test]
    fn one_acknowledgement_ends_a_stall_unless_it_shows_losses() {
        let gauge = Gauge::new(Instant::now());
        let periods = [[0, 40, 0, 0, 0, 1], [2400, 40, 0, 2400, 0, 0], [40, 40, 2400, 0, 0, 1]];
        assert_eq!(periods.map(|counters| gauge.is_delivering(counters)), [true, false, false]);
    }

    #[test]
    fn packets_that_vanish_are_noticed_at_once() {
        for period in [[2400, 0, 0, 2400, 0, 0], [6000, 60, 4800, 4800, 0, 2]] {
            assert_eq!(symptoms(period), [Some(Symptom::Void); 2], "{period:?}");
        }
    }
}
