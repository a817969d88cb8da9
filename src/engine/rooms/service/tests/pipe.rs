//! Streams in memory, whose bytes take virtual time.

use std::{
    cell::RefCell,
    collections::VecDeque,
    io,
    pin::Pin,
    rc::Rc,
    task::{Context, Poll},
    time::Instant,
};

use futures::{AsyncRead, AsyncWrite};

/// One direction of a stream. An empty write is its end.
#[derive(Default)]
pub(super) struct Pipe {
    unsent: VecDeque<Vec<u8>>,
    /// Bytes of the first unsent write that the link has had time for.
    progress: usize,
    /// With the time of arrival.
    flying: VecDeque<(Instant, Vec<u8>)>,
    arrived: VecDeque<Vec<u8>>,
    /// Bytes that count against the window of flow control.
    unread: usize,
    /// Bytes that were sent since the writer last asked.
    pub(super) sent: usize,
    /// Something was written since the writer last asked.
    pub(super) is_written: bool,
    /// What the reader gets instead of waiting.
    pub(super) failure: Option<io::ErrorKind>,
}

pub(super) type Shared = Rc<RefCell<Pipe>>;

/// One end of a stream. It wakes no task: the network knows when bytes have arrived.
pub(super) struct Stream {
    pub(super) input: Shared,
    pub(super) output: Shared,
}

impl Pipe {
    pub(super) fn write(&mut self, bytes: Vec<u8>) {
        self.unsent.push_back(bytes);
        self.is_written = true;
    }

    pub(super) fn wants_to_send(&self, window: usize) -> bool {
        !self.unsent.is_empty() && self.unread < window
    }

    /// The link has time for so many bytes.
    pub(super) fn send(&mut self, bytes: usize, window: usize, arrival: Instant) {
        self.progress += bytes;
        while self.unread < window
            && let Some(write) = self.unsent.pop_front_if(|write| write.len() <= self.progress)
        {
            self.progress -= write.len();
            self.unread += write.len();
            self.sent += write.len();
            self.flying.push_back((arrival, write));
        }
        if !self.wants_to_send(window) {
            self.progress = 0;
        }
    }

    pub(super) fn arrive(&mut self, now: Instant) {
        while let Some((_, write)) = self.flying.pop_front_if(|(arrival, _)| *arrival <= now) {
            self.arrived.push_back(write);
        }
    }

    pub(super) fn has_input(&self) -> bool {
        !self.arrived.is_empty() || self.failure.is_some()
    }

    /// The next write, whole.
    pub(super) fn read(&mut self) -> Option<Vec<u8>> {
        self.arrived.pop_front().inspect(|write| self.unread -= write.len())
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, _: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        let pipe = &mut *self.input.borrow_mut();
        let Some(write) = pipe.arrived.front_mut() else {
            return pipe.failure.map_or(Poll::Pending, |kind| Poll::Ready(Err(kind.into())));
        };
        let count = write.len().min(buffer.len());
        buffer[..count].copy_from_slice(&write[..count]);
        write.drain(..count);
        pipe.unread -= count;
        pipe.arrived.pop_front_if(|write| write.is_empty() && count > 0);
        Poll::Ready(Ok(count))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.output.borrow_mut().write(bytes.to_vec());
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    /// A stream can be closed after its reader has lost patience, but not after its connection has ended.
    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        let failure = self.input.borrow().failure.filter(|kind| *kind != io::ErrorKind::TimedOut);
        Poll::Ready(failure.map_or(Ok(()), |kind| Err(kind.into())))
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.output.borrow_mut().write(Vec::new());
    }
}
