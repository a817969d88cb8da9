//! The machine's clocks, as far as a node can trust them: its running time, and whether NTP has set the time
//! of day.

pub mod ntp;

use std::time::{Duration, Instant};

use warren_base::files;

use crate::dating::{Steady, millis};

/// A wall clock that differs this much from its expected value has been set.
pub const CLOCK_STEP: Duration = Duration::from_secs(60);

/// Counts how long a node has run, including the time for which its machine has slept.
pub struct SteadyClock {
    started: Instant,
    /// The steady time at `started`.
    steady_at_start: Steady,
    /// The machine's uptime at `started`.
    uptime_at_start: Option<Steady>,
    /// The time for which the machine has slept since `started`.
    slept_ms: Steady,
}

impl SteadyClock {
    pub fn new(steady_at_start: Steady, started: Instant) -> Self {
        SteadyClock { started, steady_at_start, uptime_at_start: uptime(), slept_ms: 0 }
    }

    pub fn at(&self, now: Instant) -> Steady {
        self.steady_at_start + self.slept_ms + millis(now.saturating_duration_since(self.started))
    }

    /// Adds the time for which the machine has slept. The uptime counts that time, but an [`Instant`] does
    /// not.
    pub fn on_wake(&mut self, now: Instant) {
        if let Some((uptime_at_start, uptime_now)) = self.uptime_at_start.zip(uptime()) {
            // Both uptimes are whole seconds, so one second is taken off for the rounding.
            let elapsed_ms = uptime_now - uptime_at_start - 1000;
            let counted_ms = self.at(now) - self.steady_at_start;
            self.slept_ms += (elapsed_ms - counted_ms).max(0);
        }
    }
}

/// Measures the time since its start, including the time for which the machine has slept.
pub struct Stopwatch(SteadyClock);

impl Stopwatch {
    pub fn start(now: Instant) -> Self {
        Stopwatch(SteadyClock::new(0, now))
    }

    pub fn elapsed(&mut self, now: Instant) -> Duration {
        self.0.on_wake(now);
        Duration::from_millis(self.0.at(now).unsigned_abs())
    }
}

/// Returns the machine's uptime in milliseconds, rounded down to whole seconds.
fn uptime() -> Option<Steady> {
    let seconds: u64 = files::system_text("/proc/uptime").split_once('.')?.0.parse().ok()?;
    Some(millis(Duration::from_secs(seconds)))
}
