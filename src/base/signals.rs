//! The signals that a program catches.

use std::{
    io,
    os::fd::{AsFd, BorrowedFd},
};

use async_signal::Signal;
use futures::{FutureExt, StreamExt};

use crate::base::on_thread;

/// Catches signals while it lives. It does not tell them apart.
pub(crate) struct Signals(async_signal::Signals);

impl Signals {
    /// Those that end a program: SIGINT, SIGTERM, and perhaps SIGHUP.
    pub(crate) fn stop(with_hangup: bool) -> io::Result<Self> {
        Self::new(&[Signal::Int, Signal::Term, Signal::Hup][..2 + usize::from(with_hangup)])
    }

    pub(crate) fn hangup() -> io::Result<Self> {
        Self::new(&[Signal::Hup])
    }

    fn new(signals: &[Signal]) -> io::Result<Self> {
        on_thread::start_reactor()?;
        async_signal::Signals::new(signals).map(Signals)
    }

    /// Waits for the next signal.
    pub(crate) async fn next(&self) {
        // Reading cannot fail, since both ends of the socket behind it stay open.
        let _ = (&self.0).next().await;
    }

    /// Takes a signal that has come already.
    pub(crate) fn take(&self) -> bool {
        self.next().now_or_never().is_some()
    }
}

impl AsFd for Signals {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}
