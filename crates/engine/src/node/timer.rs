//! The only timer of the node's loop. It also detects that the machine has slept, or is short of CPU.

use std::time::{Duration, Instant, SystemTime};

use warren_base::delay::Delay;

use super::limits;

/// If a timer fires this late, the node had to wait for the CPU. By then, a quarter of the timeout for a ping
/// that checks a connection has passed.
const LATE_THRESHOLD: Duration = Duration::from_millis(500);

/// Number of late timers within [`STARVED_SPAN`] that show a lack of CPU. A single pause does not cause that
/// many.
const STARVED_TIMES: usize = 3;

/// The period in which late timers are counted. A pause that is longer than this breaks the connections, and
/// so always counts as sleep, never as a lack of CPU.
const STARVED_SPAN: Duration = Duration::from_secs(30);

/// Fires when a subsystem has something to do.
pub(super) struct Timer {
    delay: Delay,
    /// The time by which the loop should have woken up.
    expected_wake_up: Option<Instant>,
    /// The latest reading of the monotonic clock, which stands still while the machine sleeps.
    monotonic_clock: Instant,
    /// The latest reading of the wall clock, which keeps running.
    wall_clock: SystemTime,
    /// The latest times at which the loop was late, the earliest first.
    late_times: [Option<Instant>; STARVED_TIMES],
}

impl Timer {
    pub(super) fn new(now: Instant, wall: SystemTime) -> Self {
        Timer {
            delay: Delay::never(),
            expected_wake_up: None,
            monotonic_clock: now,
            wall_clock: wall,
            late_times: Default::default(),
        }
    }

    /// Sets the deadline. With `None` the timer never fires.
    pub(super) fn set(&mut self, due: Option<Instant>) {
        self.delay.set(due);
        self.expected_wake_up = due.map(|due| due.max(self.monotonic_clock));
    }

    /// Completes at the deadline.
    pub(super) fn fired(&mut self) -> impl Future<Output = ()> {
        &mut self.delay
    }

    /// Returns the wall clock as of the latest call of [`Self::has_slept`].
    pub(super) fn wall_clock(&self) -> SystemTime {
        self.wall_clock
    }

    /// Whether the loop has been late repeatedly. That shows a lack of CPU, and not sleep.
    pub(super) fn is_starved(&self, now: Instant) -> bool {
        self.late_times[0].is_some_and(|first| now < first + STARVED_SPAN)
    }

    /// Records the readings of both clocks, and whether the timer was late. Returns whether this machine
    /// slept, or the program was stopped, since the last call.
    pub(super) fn has_slept(&mut self, now: Instant, wall: SystemTime) -> bool {
        let monotonic_before = std::mem::replace(&mut self.monotonic_clock, now);
        let wall_before = std::mem::replace(&mut self.wall_clock, wall);
        let wall_elapsed = wall.duration_since(wall_before).unwrap_or_default();
        let lateness = self.expected_wake_up.map_or(Duration::ZERO, |due| now.saturating_duration_since(due));
        if lateness > LATE_THRESHOLD {
            // Replace the earliest entry, and move it to the end.
            self.late_times[0] = Some(now);
            self.late_times.rotate_left(1);
        }
        // A very late timer shows that the program was stopped, unless the CPU is short. Sleep shows by the
        // wall clock gaining on the monotonic clock.
        let was_stopped = lateness > limits::SLEPT && !self.is_starved(now);
        was_stopped || wall_elapsed > now.duration_since(monotonic_before) + limits::SLEPT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wall_clock_that_runs_ahead_shows_sleep_once() {
        let (now, wall, long) = (Instant::now(), SystemTime::UNIX_EPOCH, 2 * limits::SLEPT);
        let mut timer = Timer::new(now, wall);
        assert!(timer.has_slept(now, wall + long));
        assert!(!timer.has_slept(now + long, wall + 2 * long));
    }

    #[test]
    fn a_late_timer_shows_that_the_program_was_stopped() {
        let (now, wall, long) = (Instant::now(), SystemTime::UNIX_EPOCH, 2 * limits::SLEPT);
        let mut timer = Timer::new(now, wall);
        timer.set(Some(now));
        assert!(timer.has_slept(now + long, wall + long));
    }

    #[test]
    fn a_loop_that_is_late_again_and_again_is_starved_and_has_not_slept() {
        let (mut now, mut wall) = (Instant::now(), SystemTime::now());
        let mut timer = Timer::new(now, wall);
        let verdicts = [5, 5, 5, 100].map(Duration::from_secs).map(|pause| {
            timer.set(Some(now));
            (now, wall) = (now + pause, wall + pause);
            (timer.has_slept(now, wall), timer.is_starved(now))
        });
        assert_eq!(verdicts, [(true, false), (true, false), (false, true), (true, false)]);
    }
}
