//! When to check the NAT again.
//!
//! A check is due at the start, when addresses change, and before the ports of the last check become stale if a caller
//! needs fresh ones; otherwise rarely. An idle node wakes up once in several minutes for this.

use std::time::{Duration, Instant};

use warren_base::backoff::{self, Backoff};

use super::client::Depth;
use crate::nat::limits;

/// Between checks without a response.
const RETRY: Backoff = Backoff { first: limits::STUN_RETRY, most: limits::STUN_CHECK };

/// There is one schedule for all families: they are checked together.
#[derive(Clone, Debug)]
pub struct Schedule {
    /// When the next check begins, if there is a server.
    due: Option<Instant>,
    /// When the last check began.
    last: Option<Instant>,
    /// The next check is a full one.
    is_full: bool,
    /// A caller needs fresh ports until then.
    needed_until: Option<Instant>,
    /// When the ports of the last check become stale.
    stale: Option<Instant>,
    /// Successive checks without a response.
    failures: u32,
    /// When the last full check began.
    last_full: Option<Instant>,
}

impl Schedule {
    /// The first check is due at once.
    pub fn new(now: Instant) -> Self {
        Schedule {
            due: Some(now),
            last: None,
            is_full: true,
            needed_until: None,
            stale: None,
            failures: 0,
            last_full: None,
        }
    }

    /// When [`Self::begin`] or [`Self::pause`] is to be called.
    pub fn due(&self) -> Option<Instant> {
        self.due
    }

    /// There is no server or no socket: nothing is due before [`Self::on_change`].
    pub fn pause(&mut self) {
        self.due = None;
        self.is_full = true;
    }

    /// Whether a caller needs fresh ports.
    pub fn needs_fresh(&self, now: Instant) -> bool {
        self.needed_until.is_some_and(|until| now < until)
    }

    /// The addresses of this node or the servers have changed: all results may be outdated.
    pub fn on_change(&mut self, now: Instant) {
        self.is_full = true;
        self.failures = 0;
        self.stale = None;
        self.due.get_or_insert(now + limits::STUN_CHECK);
        self.not_later_than(now + limits::STUN_SETTLE, now);
    }

    /// A caller is going to use the external ports within [`limits::STUN_REQUEST_TTL`].
    pub fn request_fresh(&mut self, now: Instant) {
        self.needed_until = Some(now + limits::STUN_REQUEST_TTL);
        let due = self.stale.map_or(now, |stale| stale.checked_sub(limits::STUN_AHEAD).unwrap_or(now));
        self.not_later_than(due.max(now), now);
    }

    /// A check begins. Returns its depth. `random`, from 0 to 1, spreads the checks of many nodes over time.
    pub fn begin(&mut self, now: Instant, random: f64) -> Depth {
        // Long before a verdict expires, so that there always is a valid one.
        let is_overdue = self.last_full.is_none_or(|at| now.duration_since(at) >= limits::STUN_BEHAVIOUR / 2);
        let depth = if self.is_full || is_overdue { Depth::Full } else { Depth::Light };
        if depth == Depth::Full {
            self.last_full = Some(now);
        }
        self.last = Some(now);
        self.is_full = false;
        self.stale = None;
        self.due = Some(now + jitter(limits::STUN_CHECK, random));
        depth
    }

    /// The check had a response. Its ports become stale at that time.
    pub fn succeeded(&mut self, stale: Instant, now: Instant) {
        self.failures = 0;
        self.stale = Some(stale);
        if self.needed_until.is_some_and(|until| stale < until) {
            self.not_later_than(stale.checked_sub(limits::STUN_AHEAD).unwrap_or(now), now);
        }
    }

    /// The check had no response, or there was no server to send a request to.
    pub fn failed(&mut self, now: Instant, random: f64) {
        let delay = RETRY.nth(self.failures);
        self.failures = self.failures.saturating_add(1);
        self.is_full = true;
        self.not_later_than(now + jitter(delay, random), now);
    }

    fn not_later_than(&mut self, due: Instant, now: Instant) {
        let least = self.last.map_or(now, |last| last + limits::STUN_CHECK_LEAST);
        // While nothing is due, nothing becomes due here.
        self.due = self.due.map(|before| before.min(due.max(least)));
    }
}

/// From three quarters of a time to all of it.
fn jitter(time: Duration, random: f64) -> Duration {
    backoff::shorten(time, 0.25, random)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn due(schedule: &Schedule) -> Instant {
        schedule.due().expect("something is due")
    }

    fn after_a_check(now: Instant) -> Schedule {
        let mut schedule = Schedule::new(now);
        assert_eq!((due(&schedule), schedule.begin(now, 0.0)), (now, Depth::Full));
        schedule.succeeded(now + limits::STUN_FRESH, now);
        schedule
    }

    #[test]
    fn an_idle_node_rarely_makes_a_light_check() {
        let now = Instant::now();
        let mut schedule = after_a_check(now);
        assert_eq!(due(&schedule), now + limits::STUN_CHECK);
        let now = due(&schedule);
        assert_eq!(schedule.begin(now, 1.0), Depth::Light);
        assert_eq!(due(&schedule), now + limits::STUN_CHECK * 3 / 4);
    }

    #[test]
    fn a_full_check_is_repeated_before_its_verdict_expires() {
        let start = Instant::now();
        let mut schedule = after_a_check(start);
        loop {
            let now = due(&schedule);
            assert!(now < start + limits::STUN_BEHAVIOUR);
            if schedule.begin(now, 0.0) == Depth::Full {
                break;
            }
            schedule.succeeded(now + limits::STUN_FRESH, now);
        }
    }

    #[test]
    fn changed_addresses_cause_one_full_check_soon() {
        let now = Instant::now();
        let mut schedule = after_a_check(now);
        schedule.on_change(now + Duration::from_secs(1));
        assert_eq!(due(&schedule), now + limits::STUN_CHECK_LEAST);
        let later = now + Duration::from_secs(60);
        let mut schedule = after_a_check(now);
        schedule.on_change(later);
        assert_eq!(due(&schedule), later + limits::STUN_SETTLE);
        assert_eq!(schedule.begin(due(&schedule), 0.0), Depth::Full);
    }

    #[test]
    fn requested_ports_are_refreshed_before_they_are_stale() {
        let start = Instant::now();
        let mut schedule = after_a_check(start);
        schedule.request_fresh(start + Duration::from_secs(10));
        let mut checks = 0;
        loop {
            let (now, last) = (due(&schedule), schedule.last.expect("a check has begun"));
            if now > last + limits::STUN_FRESH {
                break;
            }
            assert_eq!(now, last + limits::STUN_FRESH - limits::STUN_AHEAD);
            assert_eq!(schedule.begin(now, 0.5), Depth::Light);
            schedule.succeeded(now + limits::STUN_FRESH, now);
            checks += 1;
        }
        assert_eq!(checks, 5, "then the request for fresh ports has expired");
    }

    #[test]
    fn stale_ports_are_refreshed_at_once_on_request() {
        let start = Instant::now();
        let mut schedule = after_a_check(start);
        let now = start + Duration::from_secs(100);
        schedule.request_fresh(now);
        assert_eq!(due(&schedule), now);
    }

    #[test]
    fn without_a_server_nothing_is_due() {
        let now = Instant::now();
        let mut schedule = Schedule::new(now);
        schedule.pause();
        schedule.request_fresh(now);
        assert_eq!(schedule.due(), None);
        schedule.on_change(now);
        assert_eq!(schedule.due(), Some(now + limits::STUN_SETTLE));
    }

    #[test]
    fn checks_without_a_response_back_off() {
        let mut now = Instant::now();
        let mut schedule = Schedule::new(now);
        let mut delays = Vec::new();
        for _ in 0..8 {
            schedule.begin(now, 0.0);
            schedule.failed(now, 0.0);
            delays.push((due(&schedule) - now).as_secs());
            now = due(&schedule);
        }
        assert_eq!(delays, [10, 20, 40, 80, 160, 300, 300, 300]);
    }
}
