//! Signals, as bytes on a socket.

use std::{
    ffi::c_int,
    io::{self, Read},
    os::{
        fd::{AsFd, BorrowedFd},
        unix::net::UnixStream,
    },
};

use signal_hook::{SigId, low_level};
use warren_timer::{Direction, Watched};

/// Catches signals while it lives. It does not tell them apart.
pub(crate) struct Signals {
    socket: Watched<UnixStream>,
    handlers: Vec<SigId>,
}

impl Signals {
    /// Those that end a program: SIGINT, SIGTERM, and perhaps SIGHUP.
    pub(crate) fn stop(with_hangup: bool) -> io::Result<Self> {
        Self::new(&[libc::SIGINT, libc::SIGTERM, libc::SIGHUP][..2 + usize::from(with_hangup)])
    }

    pub(crate) fn new(numbers: &[c_int]) -> io::Result<Self> {
        let (ours, theirs) = UnixStream::pair()?;
        let mut signals = Signals { socket: Watched::new(ours)?, handlers: Vec::new() };
        for number in numbers {
            signals.handlers.push(low_level::pipe::register(*number, theirs.try_clone()?)?);
        }
        Ok(signals)
    }

    /// Waits for the next signal.
    pub(crate) async fn next(&self) {
        // The handlers keep the other end open.
        let _ = self.socket.call(Direction::Read, |mut socket| socket.read(&mut [0])).await;
    }

    /// Takes a signal that has come already.
    pub(crate) fn take(&self) -> bool {
        self.socket.get_ref().read(&mut [0]).is_ok()
    }
}

impl AsFd for Signals {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.get_ref().as_fd()
    }
}

impl Drop for Signals {
    fn drop(&mut self) {
        self.handlers.iter().for_each(|handler| _ = low_level::unregister(*handler));
    }
}
