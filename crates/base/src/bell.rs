//! Wakers that record that they were woken, so that a task polls only the futures that have something to do.

use std::{
    panic::RefUnwindSafe,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Wake, Waker, ready},
};

use futures::task::AtomicWaker;

/// Wraps a future so that it is polled only after its own waker was woken, and not whenever its task is.
///
/// An executor polls its main future whenever any task is woken. Without this wrapper, each packet would make
/// the node poll all of its subsystems.
pub struct WhenWoken<'a, T> {
    future: Pin<&'a mut dyn Future<Output = T>>,
    bell: Bell,
}

impl<'a, T> WhenWoken<'a, T> {
    pub fn new(future: Pin<&'a mut dyn Future<Output = T>>) -> Self {
        WhenWoken { future, bell: Bell::new() }
    }

    /// Whether the next poll would reach the inner future. If not, the task is woken when that changes.
    pub fn is_woken(&self, cx: &Context<'_>) -> bool {
        self.bell.state.task.register(cx.waker());
        self.bell.state.has_rung.load(Ordering::Acquire)
    }
}

impl<T> Future for WhenWoken<'_, T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let WhenWoken { future, bell } = &mut *self;
        ready!(bell.poll(cx));
        future.as_mut().poll(&mut Context::from_waker(&bell.waker))
    }
}

/// A notification flag for one task. Unlike a channel, it allocates nothing while the task waits.
#[derive(Debug)]
pub struct Bell {
    state: Arc<BellState>,
    /// Waking this rings the bell.
    pub waker: Waker,
}

/// The state that a bell shares with its waker.
#[derive(Debug)]
struct BellState {
    /// Whether the bell has rung since a poll last returned `Ready`.
    has_rung: AtomicBool,
    /// The task that polled last, which is woken when the bell rings.
    task: AtomicWaker,
}

// A panic leaves neither field half changed. Public types that hold a bell depend on this.
impl RefUnwindSafe for BellState {}

impl Bell {
    /// Creates a bell that has already rung, so that the first poll is ready.
    pub fn new() -> Self {
        let state = Arc::new(BellState { has_rung: AtomicBool::new(true), task: AtomicWaker::new() });
        Bell { waker: Waker::from(state.clone()), state }
    }

    /// Makes the next poll ready, without waking a task.
    pub fn keep_ready(&self) {
        self.state.has_rung.store(true, Ordering::Release);
    }

    /// Returns `Ready` if the bell has rung since the last `Ready`.
    pub fn poll(&self, cx: &mut Context<'_>) -> Poll<()> {
        // Register first, or an event in between would wake no task.
        self.state.task.register(cx.waker());
        if self.state.has_rung.swap(false, Ordering::AcqRel) { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl Default for Bell {
    fn default() -> Self {
        Self::new()
    }
}

impl Wake for BellState {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.has_rung.store(true, Ordering::Release);
        self.task.wake();
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::RefCell, future::poll_fn, pin::pin};

    use super::*;

    #[test]
    fn a_future_is_polled_once_for_each_wake_up() {
        let wakers = RefCell::new(Vec::new());
        let counted = pin!(poll_fn(|cx| {
            wakers.borrow_mut().push(cx.waker().clone());
            Poll::<()>::Pending
        }));
        let mut future = WhenWoken::new(counted);
        for polls in 1..=3 {
            for _ in 0..5 {
                assert!(Pin::new(&mut future).poll(&mut Context::from_waker(Waker::noop())).is_pending());
            }
            assert_eq!(wakers.borrow().len(), polls);
            wakers.borrow()[0].wake_by_ref();
        }
    }
}
