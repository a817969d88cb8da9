//! A deadline on a timer of async-io.

use std::{
    mem,
    pin::Pin,
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use async_io::Timer;

/// The longest time for which a timer is set. On 32-bit MIPS the reactor cannot wait for more than 68 years.
const LONGEST_WAIT: Duration = Duration::from_secs(86_400);

/// A needless timer that would fire within this time is cancelled, at most once in this time. On an idle connection that
/// saves two wake-ups for each packet that is acknowledged, and on a busy one it costs few.
const SOON: Duration = Duration::from_secs(1);

/// A future that is ready at a deadline, and at each poll after it.
///
/// Setting a [`Timer`] wakes the reactor, and many deadlines move with each packet. So the timer is set only for a
/// deadline that comes before it. If it then fires too early, it is set again.
#[derive(Debug)]
pub struct Delay {
    /// `None`: never.
    due: Option<Instant>,
    /// With the time at which it fires.
    timer: Option<(Instant, Timer)>,
    /// When a needless timer was last cancelled.
    cancelled: Option<Instant>,
}

impl Delay {
    /// Ready `duration` from now. A time that the clock cannot hold is never.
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
        if mem::replace(&mut self.due, due) != due
            && let Some((fires, _)) = self.timer
            && due.is_none_or(|due| fires + SOON < due)
        {
            let now = Instant::now();
            if (now..now + SOON).contains(&fires) && self.cancelled.is_none_or(|at| at + SOON <= now) {
                self.timer = None;
                self.cancelled = Some(now);
            }
        }
    }
}

impl Future for Delay {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Some(due) = self.due else { return Poll::Pending };
        loop {
            // The timer reads the clock itself, which is a system call on many routers.
            if let Some((_, timer)) = self.timer.as_mut().filter(|(fires, _)| *fires <= due) {
                ready!(Pin::new(timer).poll(cx));
                self.timer = None;
            }
            let now = Instant::now();
            if due <= now {
                return Poll::Ready(());
            }
            let at = due.min(now + LONGEST_WAIT);
            self.timer = Some((at, Timer::at(at)));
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
