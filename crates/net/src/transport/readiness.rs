//! Asynchronous I/O on a file descriptor, for tasks that poll many sources at each wake-up.
//!
//! [`Polled`] avoids the system calls that would only find a socket still empty or full. The TCP, UDP and
//! netlink sockets of this crate use it.
//!
//! A `Bell` is a flag with a waker of its own. The reactor's wake-up sets the flag and wakes the waiting
//! task, so the task can tell which of its files has become ready.

use std::{
    io,
    os::fd::AsFd,
    sync::Arc,
    task::{Context, Poll, ready},
};

use async_io::Async;
use socket2::Socket;
use warren_base::bell::Bell;

/// An [`Async`] that remembers that a call would block, and repeats the call only after an event of the
/// reactor. Otherwise each wake-up of a task would cost a system call for each of its files. Only one task at
/// a time can wait in each direction.
#[derive(Debug)]
pub struct Polled<T> {
    io: Async<T>,
    /// Signalled when a read is worth trying.
    readable: Bell,
    /// Signalled when a write is worth trying.
    writable: Bell,
}

pub type PolledSocket = Polled<Arc<Socket>>;

type PollReady<T> = fn(&Async<T>, &mut Context<'_>) -> Poll<io::Result<()>>;

impl<T: AsFd> Polled<T> {
    /// Wraps a file and makes it non-blocking.
    pub fn new(file: T) -> io::Result<Self> {
        rustix::io::ioctl_fionbio(&file, true)?;
        Self::unchanged(file)
    }

    /// Wraps a file without changing its mode, for a file that is non-blocking already or must stay blocking.
    pub fn unchanged(file: T) -> io::Result<Self> {
        Ok(Polled { io: Async::new_nonblocking(file)?, readable: Bell::new(), writable: Bell::new() })
    }

    pub fn get_ref(&self) -> &T {
        self.io.get_ref()
    }

    /// Removes the file from the reactor, and returns it.
    pub fn into_inner(self) -> io::Result<T> {
        self.io.into_inner()
    }

    /// Runs the reading operation `call`. Retries if it is interrupted, and returns `Pending` if it would
    /// block.
    pub fn poll_read<R>(
        &self,
        cx: &mut Context<'_>,
        call: impl FnMut(&T) -> io::Result<R>,
    ) -> Poll<io::Result<R>> {
        self.poll(&self.readable, Async::poll_readable, cx, call)
    }

    /// Runs the writing operation `call`. Retries if it is interrupted, and returns `Pending` if it would
    /// block.
    pub fn poll_write<R>(
        &self,
        cx: &mut Context<'_>,
        call: impl FnMut(&T) -> io::Result<R>,
    ) -> Poll<io::Result<R>> {
        self.poll(&self.writable, Async::poll_writable, cx, call)
    }

    fn poll<R>(
        &self,
        bell: &Bell,
        poll_ready: PollReady<T>,
        cx: &mut Context<'_>,
        mut call: impl FnMut(&T) -> io::Result<R>,
    ) -> Poll<io::Result<R>> {
        ready!(bell.poll(cx));
        let result = loop {
            match call(self.get_ref()) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    if let Err(error) = ready!(self.register(bell, poll_ready)) {
                        break Err(error);
                    }
                }
                result => break result,
            }
        };
        // The call has not blocked, so the next one is worth trying without an event.
        bell.keep_ready();
        Poll::Ready(result)
    }

    /// Asks the reactor to signal `bell` when the file becomes ready. Returns `Ready` if the call should be
    /// retried at once.
    fn register(&self, bell: &Bell, poll_ready: PollReady<T>) -> Poll<io::Result<()>> {
        let cx = &mut Context::from_waker(&bell.waker);
        // A first `Ready` may only report an old event, which the failed call has used up, and then registers
        // no waker. So poll a second time.
        ready!(poll_ready(&self.io, cx))?;
        poll_ready(&self.io, cx)
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io::{Read, Write},
        os::unix::net::UnixStream,
        task::Waker,
    };

    use smol::future::{block_on, poll_fn};

    use super::*;

    #[test]
    fn a_call_that_blocked_is_repeated_only_after_an_event() {
        let (ours, mut theirs) = UnixStream::pair().expect("sockets");
        let (ours, mut calls) = (Polled::new(ours).expect("a socket"), 0);
        let mut read = |cx: &mut Context<'_>| {
            ours.poll_read(cx, |mut socket| {
                calls += 1;
                socket.read(&mut [0])
            })
        };
        for _ in 0..3 {
            assert!((0..5).all(|_| read(&mut Context::from_waker(Waker::noop())).is_pending()));
            theirs.write_all(b"x").expect("written");
            assert_eq!(block_on(poll_fn(&mut read)).expect("read"), 1);
        }
        assert_eq!(calls, 6);
    }
}
