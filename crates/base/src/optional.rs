//! Fields and futures that a build leaves out. The compiler would keep the code of an `Option` that is always `None`, and
//! that of an `await` behind an `if` that is always false.

use std::{future::poll_fn, pin::pin, task::Poll};

use futures::future::OptionFuture;

/// A subsystem that a build has `N` times: once, or not at all.
#[derive(Clone, Debug)]
pub struct Optional<T, const N: usize>([T; N]);

impl<T, const N: usize> Optional<T, N> {
    /// Calls `make` only in a build that has the subsystem.
    pub fn new(mut make: impl FnMut() -> T) -> Self {
        Optional(std::array::from_fn(|_| make()))
    }

    #[inline(always)]
    pub fn get(&self) -> Option<&T> {
        self.0.first()
    }

    #[inline(always)]
    pub fn get_mut(&mut self) -> Option<&mut T> {
        self.0.first_mut()
    }

    /// Tells the subsystem something, if it is there.
    #[inline(always)]
    pub fn with(&mut self, call: impl FnOnce(&mut T)) {
        if let Some(subsystem) = self.get_mut() {
            call(subsystem);
        }
    }

    /// Awaits a method of the subsystem, if it is there.
    pub async fn run<'a, F: Future>(&'a mut self, call: impl FnOnce(&'a mut T) -> F) -> Option<F::Output> {
        run_if(|| N > 0, OptionFuture::from(self.get_mut().map(call))).await.flatten()
    }

    /// Waits for the next event of the subsystem: for ever, if it is not there.
    pub async fn next<'a, F: Future>(&'a mut self, call: impl FnOnce(&'a mut T) -> F) -> F::Output {
        let mut event = pin!(self.get_mut().map(call));
        poll_fn(|cx| match event.as_mut().as_pin_mut() {
            Some(event) if N > 0 => event.poll(cx),
            _ => Poll::Pending,
        })
        .await
    }
}

/// Awaits `work` only in a build that has it. `is_built` is a closure, so that its constant is no state of the future.
pub async fn run_if<F: Future>(is_built: impl Fn() -> bool, work: F) -> Option<F::Output> {
    let mut work = pin!(work);
    poll_fn(|cx| if is_built() { work.as_mut().poll(cx).map(Some) } else { Poll::Ready(None) }).await
}

/// The same for an event, which never comes in another build.
pub async fn next_if<F: Future>(is_built: impl Fn() -> bool, event: F) -> F::Output {
    let mut event = pin!(event);
    poll_fn(|cx| if is_built() { event.as_mut().poll(cx) } else { Poll::Pending }).await
}
