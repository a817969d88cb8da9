//! The one timer of the node's loop, which also notices that the machine has slept.

use std::time::{Instant, SystemTime};

use super::limits;
use crate::base::delay::Delay;

/// Fires when a subsystem has something to do.
pub(super) struct Timer {
    delay: Delay,
    /// Time by which the loop should have woken up.
    expected: Option<Instant>,
    /// The wall clock at a time of the monotonic one, which stands still while the machine sleeps.
    clocks: (Instant, SystemTime),
}

impl Timer {
    pub(super) fn new(now: Instant, wall: SystemTime) -> Self {
        Timer { delay: Delay::never(), expected: None, clocks: (now, wall) }
    }

    /// Sets the deadline. With `None` the timer never fires.
    pub(super) fn set(&mut self, due: Option<Instant>) {
        self.delay.set(due);
        self.expected = due.map(|due| due.max(self.clocks.0));
    }

    /// Completes at the deadline.
    pub(super) fn fired(&mut self) -> impl Future<Output = ()> {
        &mut self.delay
    }

    /// The wall clock at the latest call of [`Self::has_slept`].
    pub(super) fn wall_clock(&self) -> SystemTime {
        self.clocks.1
    }

    /// Whether this machine slept, or the program was stopped, since the last call.
    pub(super) fn has_slept(&mut self, now: Instant, wall: SystemTime) -> bool {
        let (before, wall_before) = std::mem::replace(&mut self.clocks, (now, wall));
        let elapsed = wall.duration_since(wall_before).unwrap_or_default();
        let is_late = self.expected.is_some_and(|due| now > due + limits::SLEPT);
        is_late || elapsed > now.duration_since(before) + limits::SLEPT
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
}
