//! [`Delay`], a timer whose deadline is cheap to move. It wraps the timer of async-io.

use std::{
    mem,
    pin::Pin,
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use async_io::Timer;

/// The longest time for which a timer is set. On 32-bit MIPS the reactor cannot wait for more than 68 years.
const LONGEST_WAIT: Duration = Duration::from_secs(86_400);

/// A running timer that is no longer needed is cancelled only if it would fire within this time, and only if
/// this `Delay` has cancelled none for this long. That saves two wake-ups for each acknowledged packet on an
/// idle connection, and costs little on a busy one.
const SOON: Duration = Duration::from_secs(1);

/// A future that is ready at a deadline, and at every poll after that.
///
/// Setting a [`Timer`] wakes the reactor, and many deadlines move with each packet. So the timer is reset
/// only if the deadline moves earlier. If the timer fires before the deadline, it is set again.
#[derive(Debug)]
pub struct Delay {
    /// The deadline, or `None` for never.
    due: Option<Instant>,
    /// The running timer, and when it fires.
    timer: Option<(Instant, Timer)>,
    /// When a needless timer was last cancelled.
    cancelled: Option<Instant>,
}

impl Delay {
    /// Creates a delay that is ready after `duration`, or never if that overflows the clock.
    pub fn new(duration: Duration) -> Self {
        Delay { due: Instant::now().checked_add(duration), ..Self::never() }
    }

    pub fn at(due: Instant) -> Self {
        Delay { due: Some(due), ..Self::never() }
    }

    pub fn never() -> Self {
        Delay { due: None, timer: None, cancelled: None }
    }

    /// Moves the deadline; `None` is never. The task is woken for the new deadline only after another poll.
    pub fn set(&mut self, due: Option<Instant>) {
        let previous_due = mem::replace(&mut self.due, due);
        if previous_due == due {
            return;
        }
        let Some((fires_at, _)) = self.timer else { return };
        // The running timer is needless if the new deadline is never, or more than `SOON` after it fires.
        let is_needless = due.is_none_or(|due| fires_at + SOON < due);
        if !is_needless {
            return;
        }
        let now = Instant::now();
        let fires_soon = (now..now + SOON).contains(&fires_at);
        let has_cancelled_recently = self.cancelled.is_some_and(|at| now < at + SOON);
        if fires_soon && !has_cancelled_recently {
            self.timer = None;
            self.cancelled = Some(now);
        }
    }
}

impl Future for Delay {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Some(due) = self.due else { return Poll::Pending };
        loop {
            // Poll the timer before reading the clock, which is a system call on many routers. The timer
            // reads the clock itself, so a second reading is wasted while the timer is pending.
            if let Some((fires_at, timer)) = &mut self.timer
                && *fires_at <= due
            {
                ready!(Pin::new(timer).poll(cx));
                self.timer = None;
            }
            let now = Instant::now();
            if due <= now {
                return Poll::Ready(());
            }
            let fires_at = due.min(now + LONGEST_WAIT);
            self.timer = Some((fires_at, Timer::at(fires_at)));
        }
    }
}

#[cfg(test)]
mod tests {
    use smol::future::{block_on, poll_once};

    use super::*;

    #[test]
    fn a_moved_deadline_is_kept_and_stays_ready() {
        for first in [Duration::from_millis(5), 100 * 365 * LONGEST_WAIT, Duration::MAX] {
            let mut delay = Delay::new(first);
            block_on(poll_once(&mut delay));
            let due = Instant::now() + Duration::from_millis(20);
            delay.set(Some(due));
            block_on(&mut delay);
            assert!(due <= Instant::now());
            assert_eq!(block_on(poll_once(&mut delay)), Some(()));
        }
    }

    #[test]
    fn a_later_deadline_leaves_the_timer_alone() {
        let first = Instant::now() + LONGEST_WAIT / 2;
        let mut delay = Delay::never();
        for due in [Some(first), None, Some(first + Duration::from_secs(1))] {
            delay.set(due);
            assert_eq!(block_on(poll_once(&mut delay)), None);
            assert_eq!(delay.timer.as_ref().map(|(fires, _)| *fires), Some(first));
        }
    }
}
