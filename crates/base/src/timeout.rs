//! Timeouts for futures.
//!
//! None of these is an `async fn`: each call would add a state machine to the binary, and hold the future twice.

use std::{
    io,
    task::{Context, Poll},
    time::Duration,
};

use futures::FutureExt as _;
use smol::future;

use crate::delay::Delay;

/// Returns the result of `future`, or `None` if it takes longer than `time`.
pub fn timeout<T>(time: Duration, future: impl Future<Output = T>) -> impl Future<Output = Option<T>> {
    timeout_or(time, future.map(Some), || None)
}

/// Like [`timeout`], for an I/O operation.
///
/// # Errors
/// [`io::ErrorKind::TimedOut`]; otherwise those of `part`.
pub fn io_timeout<T>(
    time: Duration,
    part: impl Future<Output = io::Result<T>>,
) -> impl Future<Output = io::Result<T>> {
    timeout_or(time, part, || Err(io::ErrorKind::TimedOut.into()))
}

/// Returns the result of `future`, or that of `late` if it takes longer than `time`.
pub fn timeout_or<T>(
    time: Duration,
    future: impl Future<Output = T>,
    late: impl Fn() -> T,
) -> impl Future<Output = T> {
    let mut timer = LazyTimer { time, delay: None };
    future::or(future, future::poll_fn(move |cx| timer.poll(cx).map(|()| late())))
}

/// A timer that starts when it is first polled, so that a future which is ready at once needs no timer.
struct LazyTimer {
    time: Duration,
    delay: Option<Delay>,
}

impl LazyTimer {
    #[inline(never)]
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.delay.get_or_insert_with(|| Delay::new(self.time)).poll_unpin(cx)
    }
}
