//! The *trial* of a QUIC connection that carries too little, the *suspect*: decides whether to replace or
//! close the connection. The caller does the I/O, through [`Measure`].
//!
//! A slow connection alone proves nothing, since its peer may be busy or its link slow. So two new
//! connections to one host, the *witness*, are measured at the same time. They differ only in their
//! transport.

use std::time::{Duration, Instant};

use warren_base::backoff::Backoff;
use warren_net::internal::transport::{gauge::Symptom, limits::SLOW_RATE};

use super::limits;

/// The factor by which TCP has to be faster to replace QUIC. Two flows that share a link differ by less.
const TCP_ADVANTAGE: u32 = 4;

/// How long a symptom is ignored after trials that found nothing. A trial costs up to 400 kB.
const TRIAL_PAUSE: Backoff = Backoff::with_doublings(Duration::from_secs(15), 7);

/// Minimum time for which symptoms are ignored if the link or the peer is slow by itself. A trial occupies
/// such a link for some seconds.
const SLOW_PAUSE: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The connection is fast enough, or nothing better is known.
    Keep,
    /// The connection is slow, and TCP is no remedy.
    Slow,
    /// The network link carries far more by TCP.
    TcpIsBetter,
    /// The connection has returned nothing at all.
    Silent,
}

/// The measurements that a trial needs. Rates are in bytes per second.
pub(super) trait Measure {
    /// Measures the rate of the connection on trial, for at most `time`.
    async fn suspect_rate(&mut self, time: Duration) -> u32;
    /// Measures the rates of QUIC and of TCP at the witness. Returns `None` unless both are known.
    async fn witness_rates(&mut self) -> Option<(u32, u32)>;
}

/// Runs a trial.
pub(super) async fn judge(mut measure: impl Measure) -> Verdict {
    let rate = measure.suspect_rate(limits::PROBE_DURATION).await;
    if rate >= SLOW_RATE {
        return Verdict::Keep;
    }
    let witness_rates = measure.witness_rates().await;
    // Without a comparison, both rates are 0, and TCP beats nothing.
    let (quic, tcp) = witness_rates.unwrap_or_default();
    // TCP beats a rate if TCP is not slow itself, and the rate is both slow and below `tcp / TCP_ADVANTAGE`.
    let is_beaten = |rate: u32| tcp >= SLOW_RATE && rate < SLOW_RATE.min(tcp / TCP_ADVANTAGE);
    // QUIC is worse only if TCP beats both the connection on trial and the witness's QUIC connection.
    let is_quic_worse = is_beaten(rate.max(quic));
    if !is_quic_worse && rate > 0 {
        return if witness_rates.is_some() { Verdict::Slow } else { Verdict::Keep };
    }
    // QUIC is worse, or the connection has returned nothing. Measure it again: the cause may have been an
    // outage that ended just before the witness was measured, which would favour TCP.
    let duration = if is_quic_worse { limits::PROBE_DURATION } else { limits::LAST_PROBE_DURATION };
    let second_rate = measure.suspect_rate(duration).await;
    if is_quic_worse && is_beaten(second_rate) {
        Verdict::TcpIsBetter
    } else if second_rate == 0 {
        Verdict::Silent
    } else if !is_quic_worse && witness_rates.is_some() {
        Verdict::Slow
    } else {
        Verdict::Keep
    }
}

/// For each symptom: when a trial last found no remedy, and for how long the symptom is ignored from then on.
/// The pauses are separate, so that a mild and permanent symptom does not hide a severe one.
///
/// A symptom is what the transport has noticed about the connection: a low rate (`Trickle`), a low rate with
/// many lost packets (`Loss`), or that almost nothing gets through (`Void`).
pub(super) struct SymptomPauses([(Instant, Duration); 3]);

/// Returns the index of a symptom in [`SymptomPauses`]. A timeout starts a trial only as a `Void`, so the two
/// share a pause.
fn pause_index(symptom: Symptom) -> usize {
    match symptom {
        Symptom::Trickle => 0,
        Symptom::Loss => 1,
        Symptom::Void | Symptom::Stall | Symptom::Timeout => 2,
    }
}

impl SymptomPauses {
    pub(super) fn new(now: Instant) -> Self {
        SymptomPauses([(now, Duration::ZERO); _])
    }

    /// Whether a symptom may start a trial now.
    pub(super) fn allows(&self, symptom: Symptom, now: Instant) -> bool {
        let (since, pause) = self.0[pause_index(symptom)];
        now >= since + pause
    }

    /// Ignores all symptoms for a while, since a path that is slow by itself shows each of them now and then.
    pub(super) fn pause_all_symptoms(&mut self, now: Instant) {
        for symptom in [Symptom::Trickle, Symptom::Loss, Symptom::Void] {
            self.pause_symptom(symptom, now);
            let (_, pause) = &mut self.0[pause_index(symptom)];
            *pause = SLOW_PAUSE.max(*pause);
        }
    }

    /// Ignores a symptom for a time that grows while the symptom keeps coming back.
    pub(super) fn pause_symptom(&mut self, symptom: Symptom, now: Instant) {
        let (since, pause) = &mut self.0[pause_index(symptom)];
        let is_recurring = now < *since + *pause + TRIAL_PAUSE.most;
        *since = now;
        *pause = TRIAL_PAUSE.after(if is_recurring { *pause } else { Duration::ZERO });
    }
}

#[cfg(test)]
mod tests {
    use super::{Verdict::*, *};

    const SLOW: u32 = 4000;
    const FAST: u32 = 400_000;

    struct Line(Vec<u32>, Option<(u32, u32)>);

    impl Measure for Line {
        async fn suspect_rate(&mut self, _: Duration) -> u32 {
            self.0.remove(0)
        }

        async fn witness_rates(&mut self) -> Option<(u32, u32)> {
            self.1
        }
    }

    #[test]
    fn only_a_difference_between_the_transports_counts_against_quic() {
        for (what, line, verdict) in [
            ("a throttle", Line(vec![SLOW, SLOW], Some((SLOW, FAST))), TcpIsBetter),
            ("a small MTU here", Line(vec![0, 0], Some((0, FAST))), TcpIsBetter),
            ("a small MTU at the peer", Line(vec![0, 0], Some((FAST, FAST))), Silent),
            ("a slow writer", Line(vec![FAST], Some((0, FAST))), Keep),
            ("a busy peer", Line(vec![SLOW], Some((FAST, 10 * FAST))), Slow),
            ("a peer that stalls", Line(vec![0, SLOW], Some((FAST, FAST))), Slow),
            ("a slow line", Line(vec![100], Some((100, SLOW))), Slow),
            ("a shared line", Line(vec![20_000], Some((20_000, 50_000))), Slow),
            ("a short outage", Line(vec![0, FAST], Some((0, FAST))), Keep),
            ("no witness", Line(vec![SLOW], None), Keep),
        ] {
            assert_eq!(smol::block_on(judge(line)), verdict, "{what}");
        }
    }

    #[test]
    fn a_lasting_symptom_costs_few_trials_and_hides_no_other() {
        let start = Instant::now();
        let (mut pauses, mut trials) = (SymptomPauses::new(start), 0);
        for now in (0..24 * 3600).map(|second| start + Duration::from_secs(second)) {
            if pauses.allows(Symptom::Trickle, now) {
                pauses.pause_symptom(Symptom::Trickle, now);
                trials += 1;
            }
            assert!(pauses.allows(Symptom::Void, now));
        }
        assert_eq!(trials, 52);
    }

    #[test]
    fn a_timeout_shares_the_pause_of_a_void() {
        let now = Instant::now();
        let mut pauses = SymptomPauses::new(now);
        pauses.pause_symptom(Symptom::Void, now);
        assert!(!pauses.allows(Symptom::Timeout, now));
        assert!(pauses.allows(Symptom::Loss, now));
    }
}
