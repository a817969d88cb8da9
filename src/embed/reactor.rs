//! Chooses which thread waits for the node's sockets and timers.
//!
//! async-io offers two ways. Normally its own thread waits, and wakes the node's thread for each event. That
//! costs a switch between threads, which is a large part of the time that a short message takes. With
//! [`async_io::block_on`], the node's thread waits for the events itself. But async-io's thread then wakes about
//! ten times after each pause, which an idle router should not pay for. So the node's thread takes over only
//! while events come in quick succession.

use std::{
    pin::Pin,
    task::Poll,
    time::{Duration, Instant},
};

use smol::future;
use warren_base::delay::Delay;
use warren_model::features;

/// How long the node may work before it returns to [`block_on`]. While the node's thread is the one that waits
/// for events, it notices none in between.
pub(super) const WORK_BETWEEN_CHECKS: Duration = Duration::from_millis(1);

/// The period in which wake-ups are counted.
const PERIOD: Duration = Duration::from_millis(50);

/// The number of wake-ups in a period from which the node is busy. A connection's handshake causes fewer.
const BUSY_WAKE_UPS: u32 = 64;

/// The number of wake-ups in a period below which a busy node is quiet again. A hundred messages a second
/// cause fewer, and cost less CPU time if async-io's thread waits for them.
const QUIET_WAKE_UPS: u32 = BUSY_WAKE_UPS / 4 * 3;

/// Why a thread stops running the work in one of the two ways.
#[derive(PartialEq, Eq)]
enum Outcome {
    Finished,
    LoadChanged,
}

/// Runs `work` on this thread until it completes.
pub(super) fn block_on(mut work: Pin<&mut dyn Future<Output = ()>>) {
    // A build without the control socket has no programs as clients, and is never busy for long.
    if !features::CONTROL.is_built {
        return future::block_on(work);
    }
    while future::block_on(until_busy(work.as_mut())) == Outcome::LoadChanged
        && async_io::block_on(until_quiet(work.as_mut())) == Outcome::LoadChanged
    {}
}

/// Runs `work` until it is woken [`BUSY_WAKE_UPS`] times within a period. This needs no timer.
fn until_busy(mut work: Pin<&mut dyn Future<Output = ()>>) -> impl Future<Output = Outcome> {
    let mut wake_ups = 0;
    let mut counted_since = Instant::now();
    future::poll_fn(move |cx| {
        wake_ups += 1;
        if wake_ups == BUSY_WAKE_UPS {
            if counted_since.elapsed() < PERIOD {
                return Poll::Ready(Outcome::LoadChanged);
            }
            wake_ups = 0;
            counted_since = Instant::now();
        }
        work.as_mut().poll(cx).map(|()| Outcome::Finished)
    })
}

/// Runs `work` until a period passes with fewer than [`QUIET_WAKE_UPS`].
fn until_quiet(mut work: Pin<&mut dyn Future<Output = ()>>) -> impl Future<Output = Outcome> {
    let mut wake_ups = 0;
    let mut period = Delay::new(PERIOD);
    future::poll_fn(move |cx| {
        wake_ups += 1;
        while Pin::new(&mut period).poll(cx).is_ready() {
            if wake_ups < QUIET_WAKE_UPS {
                return Poll::Ready(Outcome::LoadChanged);
            }
            wake_ups = 0;
            period = Delay::new(PERIOD);
        }
        work.as_mut().poll(cx).map(|()| Outcome::Finished)
    })
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use super::*;

    #[test]
    fn work_that_is_always_ready_makes_the_node_busy() {
        let work = pin!(async {
            loop {
                future::yield_now().await;
            }
        });
        assert!(future::block_on(until_busy(work)) == Outcome::LoadChanged);
    }

    #[test]
    fn a_node_without_events_becomes_quiet() {
        assert!(async_io::block_on(until_quiet(pin!(future::pending()))) == Outcome::LoadChanged);
    }

    #[test]
    fn no_wake_up_is_lost_between_the_two_ways() {
        let mut bursts = 0;
        block_on(pin!(async {
            for _ in 0..3 {
                for _ in 0..3 * BUSY_WAKE_UPS {
                    future::yield_now().await;
                }
                Delay::new(3 * PERIOD).await;
                bursts += 1;
            }
        }));
        assert_eq!(bursts, 3);
    }
}
