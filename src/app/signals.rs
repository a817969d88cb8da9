//! Catches Unix signals, so that the program can await them.

use std::{
    io,
    os::fd::{AsFd, BorrowedFd},
};

use async_signal::Signal;
use futures::{FutureExt, StreamExt};
use warren_base::{files, on_thread};

/// Catches a set of signals until it is dropped. It does not report which signal arrived.
pub(crate) struct Signals(async_signal::Signals);

impl Signals {
    /// Catches the signals that stop a program: SIGINT, SIGTERM, and SIGHUP if `with_hangup` is set.
    pub(crate) fn stop(with_hangup: bool) -> io::Result<Self> {
        let signals: &[Signal] = if with_hangup {
            &[Signal::Int, Signal::Term, Signal::Hup]
        } else {
            &[Signal::Int, Signal::Term]
        };
        Self::new(signals)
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

    /// Consumes a pending signal without waiting, and returns whether there was one.
    pub(crate) fn take(&self) -> bool {
        self.next().now_or_never().is_some()
    }
}

impl AsFd for Signals {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// Whether this process ignores a signal, as it does SIGHUP under `nohup`.
pub(crate) fn is_ignored(signal: rustix::process::Signal) -> bool {
    let status = files::system_text("/proc/self/status");
    // MIPS has 128 signals.
    let mask = files::system_field(&status, "SigIgn:").and_then(|mask| u128::from_str_radix(mask, 16).ok());
    mask.unwrap_or(0) >> (signal.as_raw() - 1) & 1 == 1
}
