//! Fields and futures that compile to nothing in a build without their feature.
//!
//! The compiler would keep the code for an `Option` that is always `None`, and for an `await` behind an `if`
//! that is always false.

use std::{future::poll_fn, pin::pin, task::Poll};

use futures::future::OptionFuture;

/// Holds a subsystem that a build may leave out. `N` is 1 if the build has it, and 0 otherwise.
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

    /// Calls `call` with the subsystem, if the build has it.
    #[inline(always)]
    pub fn with(&mut self, call: impl FnOnce(&mut T)) {
        if let Some(subsystem) = self.get_mut() {
            call(subsystem);
        }
    }

    /// Awaits a method of the subsystem, if the build has it.
    pub async fn run<'a, F: Future>(&'a mut self, call: impl FnOnce(&'a mut T) -> F) -> Option<F::Output> {
        run_if(|| N > 0, OptionFuture::from(self.get_mut().map(call))).await.flatten()
    }

    /// Waits for the subsystem's next event. Never completes if the build lacks the subsystem.
    pub async fn next<'a, F: Future>(&'a mut self, call: impl FnOnce(&'a mut T) -> F) -> F::Output {
        let mut event = pin!(self.get_mut().map(call));
        poll_fn(|cx| match event.as_mut().as_pin_mut() {
            Some(event) if N > 0 => event.poll(cx),
            _ => Poll::Pending,
        })
        .await
    }
}

/// Awaits `work` if `is_built`, and returns `None` otherwise. `is_built` is a closure so that the constant is
/// not stored in the future, where the compiler could not fold it.
pub async fn run_if<F: Future>(is_built: impl Fn() -> bool, work: F) -> Option<F::Output> {
    let mut work = pin!(work);
    poll_fn(|cx| if is_built() { work.as_mut().poll(cx).map(Some) } else { Poll::Ready(None) }).await
}

/// Awaits `event` if `is_built`, and never completes otherwise.
pub async fn next_if<F: Future>(is_built: impl Fn() -> bool, event: F) -> F::Output {
    let mut event = pin!(event);
    poll_fn(|cx| if is_built() { event.as_mut().poll(cx) } else { Poll::Pending }).await
}
