//! Whether a QUIC connection with a symptom is to be replaced. Pure: the caller measures.
//!
//! A slow connection alone proves nothing, since its peer may be busy or its line slow. So two new connections to one
//! host, the *witness*, are measured at the same time. They differ only in their transport.

use std::time::{Duration, Instant};

use super::limits;
use crate::net::transport::{gauge::Symptom, limits::SLOW_RATE};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Nothing better is known.
    Keep,
    /// It is slow, and TCP is no remedy.
    Slow,
    /// The line carries far more by TCP.
    TcpIsBetter,
    /// The connection has returned nothing at all.
    Silent,
}

/// Rates are in bytes per second.
pub(super) trait Measure {
    /// The rate of the connection on trial, within this time.
    async fn suspect(&mut self, time: Duration) -> u32;
    /// The rates of QUIC and of TCP at the witness, if both are known.
    async fn witness(&mut self) -> Option<(u32, u32)>;
}

pub(super) async fn judge(mut measure: impl Measure) -> Verdict {
    let rate = measure.suspect(limits::PROBE).await;
    if rate >= SLOW_RATE {
        return Verdict::Keep;
    }
    let compared = measure.witness().await;
    let (quic, tcp) = compared.unwrap_or_default();
    let is_beaten = |rate: u32| tcp >= SLOW_RATE && rate < SLOW_RATE.min(tcp / limits::TCP_ADVANTAGE);
    let is_worse = is_beaten(rate.max(quic));
    if !is_worse && rate > 0 {
        return if compared.is_some() { Verdict::Slow } else { Verdict::Keep };
    }
    // An outage may have ended meanwhile, just in time for TCP.
    match measure.suspect(if is_worse { limits::PROBE } else { limits::LAST_PROBE }).await {
        again if is_worse && is_beaten(again) => Verdict::TcpIsBetter,
        0 => Verdict::Silent,
        _ if !is_worse && compared.is_some() => Verdict::Slow,
        _ => Verdict::Keep,
    }
}

/// For each symptom, when a trial last found nothing, and for how long it is ignored. A mild one that is always there
/// does not hide a grave one.
pub(super) struct Rests([(Instant, Duration); 3]);

impl Rests {
    pub(super) fn new(now: Instant) -> Self {
        Rests([(now, Duration::ZERO); _])
    }

    pub(super) fn allows(&self, symptom: Symptom, now: Instant) -> bool {
        let (since, rest) = self.0[symptom as usize];
        now >= since + rest
    }

    /// Such a path has each symptom now and then.
    pub(super) fn on_slow(&mut self, now: Instant) {
        for symptom in [Symptom::Trickle, Symptom::Loss, Symptom::Void] {
            self.on_kept(symptom, now);
            let (_, rest) = &mut self.0[symptom as usize];
            *rest = limits::SLOW_REST.max(*rest);
        }
    }

    pub(super) fn on_kept(&mut self, symptom: Symptom, now: Instant) {
        let (since, rest) = &mut self.0[symptom as usize];
        let has_lasted = now < *since + *rest + limits::TRIAL_REST.most;
        *since = now;
        *rest = limits::TRIAL_REST.after(if has_lasted { *rest } else { Duration::ZERO });
    }
}

#[cfg(test)]
mod tests {
    use super::{Verdict::*, *};

    const SLOW: u32 = 4000;
    const FAST: u32 = 400_000;

    struct Line(Vec<u32>, Option<(u32, u32)>);

    impl Measure for Line {
        async fn suspect(&mut self, _: Duration) -> u32 {
            self.0.remove(0)
        }

        async fn witness(&mut self) -> Option<(u32, u32)> {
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
        let (mut rests, mut trials) = (Rests::new(start), 0);
        for now in (0..24 * 3600).map(|second| start + Duration::from_secs(second)) {
            if rests.allows(Symptom::Trickle, now) {
                rests.on_kept(Symptom::Trickle, now);
                trials += 1;
            }
            assert!(rests.allows(Symptom::Void, now));
        }
        assert_eq!(trials, 52);
    }
}
