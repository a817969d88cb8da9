//! Decides when the STUN driver checks the NAT again. It does no I/O and takes the time as an argument.
//!
//! A check is due at startup and when addresses change. While a caller needs fresh ports for a hole punch,
//! one is also due before the ports of the last check become stale. Otherwise an idle node checks once in
//! several minutes.
//!
//! The observed ports are fresh until the NAT may have forgotten their mappings, and stale afterwards.

use std::time::{Duration, Instant};

use warren_base::backoff::{self, Backoff};

use super::client::Depth;
use crate::nat::limits;

/// Backoff between checks without a response.
const RETRY: Backoff = Backoff { first: limits::STUN_RETRY, most: limits::STUN_CHECK };

/// How long the verdict is requested after a move: until the check has ended, but not until a second one is due.
const MOVE_REQUEST_TTL: Duration = Duration::from_secs(25);

/// The schedule of checks. Both IP families are checked together.
#[derive(Clone, Debug)]
pub struct Schedule {
    /// When the next check starts. `None` while paused.
    due: Option<Instant>,
    /// When the last check began.
    last: Option<Instant>,
    /// Whether the next check must be a full one.
    is_full: bool,
    /// Until when a caller needs fresh ports.
    needed_until: Option<Instant>,
    /// When the ports of the last check become stale.
    stale: Option<Instant>,
    /// Number of consecutive checks without a response.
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

    /// Returns when to call [`Self::begin`] or [`Self::pause`].
    pub fn due(&self) -> Option<Instant> {
        self.due
    }

    /// Suspends checks until [`Self::on_change`], because there is no server or no socket.
    pub fn pause(&mut self) {
        self.due = None;
        self.is_full = true;
    }

    /// Whether a caller needs fresh ports.
    pub fn needs_fresh(&self, now: Instant) -> bool {
        self.needed_until.is_some_and(|until| now < until)
    }

    /// Schedules a full check soon, because this node's addresses or the servers have changed.
    pub fn on_change(&mut self, now: Instant) {
        self.is_full = true;
        self.failures = 0;
        self.stale = None;
        // End a pause, which `not_later_than` would keep.
        self.due.get_or_insert(now + limits::STUN_CHECK);
        self.not_later_than(now + limits::STUN_SETTLE, now);
    }

    /// Like [`Self::on_change`], for a node that may be in another network. Hole punches wait for the verdict,
    /// so it is requested, and the check does not wait for one that has begun in the former network.
    pub fn on_moved(&mut self, now: Instant) {
        self.last = None;
        self.needed_until = self.needed_until.max(Some(now + MOVE_REQUEST_TTL));
        self.on_change(now);
    }

    /// Keeps the external ports fresh for the next [`limits::STUN_REQUEST_TTL`].
    pub fn request_fresh(&mut self, now: Instant) {
        self.needed_until = Some(now + limits::STUN_REQUEST_TTL);
        // Check shortly before the present ports become stale, or at once if there are none.
        let due = self.stale.and_then(|stale| stale.checked_sub(limits::STUN_AHEAD)).unwrap_or(now);
        self.not_later_than(due.max(now), now);
    }

    /// Records the start of a check, and returns its depth. `random`, from 0 to 1, spreads the checks of many
    /// nodes over time.
    pub fn begin(&mut self, now: Instant, random: f64) -> Depth {
        // Repeat the full check long before its result expires, so that there is always a valid one.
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

    /// Records that the check had a response, whose ports become stale at `stale`.
    pub fn succeeded(&mut self, stale: Instant, now: Instant) {
        self.failures = 0;
        self.stale = Some(stale);
        if self.needed_until.is_some_and(|until| stale < until) {
            self.not_later_than(stale.checked_sub(limits::STUN_AHEAD).unwrap_or(now), now);
        }
    }

    /// Records that the check had no response or no server, and schedules a retry.
    pub fn failed(&mut self, now: Instant, random: f64) {
        let delay = RETRY.nth(self.failures);
        self.failures = self.failures.saturating_add(1);
        self.is_full = true;
        self.not_later_than(now + jitter(delay, random), now);
    }

    /// Makes the next check start by `due`, but no sooner than `STUN_CHECK_LEAST` after the last one. It
    /// never postpones a check.
    fn not_later_than(&mut self, due: Instant, now: Instant) {
        let earliest = self.last.map_or(now, |last| last + limits::STUN_CHECK_LEAST);
        // A paused schedule stays paused.
        self.due = self.due.map(|scheduled| scheduled.min(due.max(earliest)));
    }
}

/// Shortens `time` at random by up to a quarter.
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
    fn a_move_is_checked_at_once_and_only_once() {
        let start = Instant::now();
        let mut schedule = after_a_check(start);
        schedule.on_moved(start);
        let now = due(&schedule);
        assert_eq!(now, start + limits::STUN_SETTLE);
        assert_eq!(schedule.begin(now, 0.0), Depth::Full);
        assert!(schedule.needs_fresh(now + limits::STUN_CHECK_LEAST));
        schedule.succeeded(now + limits::STUN_FRESH, now);
        assert_eq!(due(&schedule), now + limits::STUN_CHECK);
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
