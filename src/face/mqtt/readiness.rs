//! Tells a task with many sockets which of them woke it.
//!
//! `Async::poll_readable` alone cannot: it does not count an event of the reactor's round in which it was first called, and with
//! the reactor on another thread that may be each event for a long time. So a wake-up counts, and the system call decides.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Wake, Waker},
};

use async_io::Async;

pub(super) struct Readiness {
    is_ready: AtomicBool,
    task: Waker,
}

impl Readiness {
    /// It is ready at first.
    pub(super) fn new(cx: &Context<'_>) -> Arc<Self> {
        Arc::new(Readiness { is_ready: AtomicBool::new(true), task: cx.waker().clone() })
    }

    /// Whether a read may bring something.
    pub(super) fn is_ready(&self) -> bool {
        self.is_ready.load(Ordering::SeqCst)
    }

    /// The socket has nothing more for now.
    pub(super) fn wait<T>(self: &Arc<Self>, socket: &Async<T>) {
        self.is_ready.store(false, Ordering::SeqCst);
        let waker = Waker::from(self.clone());
        if socket.poll_readable(&mut Context::from_waker(&waker)).is_ready() {
            waker.wake();
        }
    }
}

impl Wake for Readiness {
    fn wake(self: Arc<Self>) {
        self.is_ready.store(true, Ordering::SeqCst);
        self.task.wake_by_ref();
    }
}
