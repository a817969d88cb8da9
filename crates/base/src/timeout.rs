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

/// Returns the result of `future`, or `None` if it takes longer than `duration`.
pub fn timeout<T>(duration: Duration, future: impl Future<Output = T>) -> impl Future<Output = Option<T>> {
    timeout_or(duration, future.map(Some), || None)
}

/// Like [`timeout`], for an I/O operation.
///
/// # Errors
/// [`io::ErrorKind::TimedOut`]; otherwise those of `operation`.
pub fn io_timeout<T>(
    duration: Duration,
    operation: impl Future<Output = io::Result<T>>,
) -> impl Future<Output = io::Result<T>> {
    timeout_or(duration, operation, || Err(io::ErrorKind::TimedOut.into()))
}

/// Returns the result of `future`, or that of `on_timeout` if it takes longer than `duration`.
pub fn timeout_or<T>(
    duration: Duration,
    future: impl Future<Output = T>,
    on_timeout: impl Fn() -> T,
) -> impl Future<Output = T> {
    let mut timer = LazyTimer { duration, delay: None };
    future::or(future, future::poll_fn(move |cx| timer.poll(cx).map(|()| on_timeout())))
}

/// A timer that starts when it is first polled, so that a future which is ready at once needs no timer.
struct LazyTimer {
    duration: Duration,
    delay: Option<Delay>,
}

impl LazyTimer {
    #[inline(never)]
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.delay.get_or_insert_with(|| Delay::new(self.duration)).poll_unpin(cx)
    }
}
