use std::{
    io::{self, IoSlice, IoSliceMut, Read, Write},
    net::{Shutdown, TcpStream},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use async_io::{Async, ReadableOwned, WritableOwned};
use futures::io::{AsyncRead, AsyncWrite};

use crate::transport::readiness::Readiness;

/// A TCP connection.
///
/// `Async<TcpStream>` works too, but it calls the kernel on every poll, and a multiplexer polls for reading whenever it
/// does anything: each message sent would cost a `recv` that finds nothing. This type remembers that the socket was
/// empty (or full) and then waits for the reactor.
#[derive(Debug)]
pub struct Stream {
    io: Arc<Async<TcpStream>>,
    /// There was nothing to read: ready when there may be.
    empty: Option<Readiness<ReadableOwned<TcpStream>>>,
    /// There was no room to write: ready when there may be.
    full: Option<Readiness<WritableOwned<TcpStream>>>,
}

impl Stream {
    pub(crate) fn new(io: Async<TcpStream>) -> Self {
        // The state of the socket is unknown, so the first read or write calls the kernel.
        Stream { io: Arc::new(io), empty: None, full: None }
    }

    /// The socket, to read its addresses and options.
    pub fn get_ref(&self) -> &TcpStream {
        self.io.get_ref()
    }

    /// The next byte, which stays unread. `None` at the end of the stream.
    pub(crate) fn poll_peek(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Option<u8>>> {
        let mut byte = [0];
        self.poll_read_with(cx, 1, |socket| socket.peek(&mut byte))
            .map_ok(|count| (count > 0).then_some(byte[0]))
    }

    #[cfg(test)]
    pub(super) fn is_readable(&self) -> bool {
        self.empty.is_none()
    }

    /// Runs `read` when there may be something to read. `wanted` is the size of its buffer, in bytes.
    fn poll_read_with(
        &mut self,
        cx: &mut Context<'_>,
        wanted: usize,
        mut read: impl FnMut(&mut &TcpStream) -> io::Result<usize>,
    ) -> Poll<io::Result<usize>> {
        loop {
            if let Some(empty) = &mut self.empty {
                // Its first poll arms the reactor, which then checks the socket again: data that arrived since the last
                // read is not missed.
                ready!(Pin::new(empty).poll(cx))?;
                self.empty = None;
            }
            match retried(|| read(&mut self.io.get_ref())) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.empty = Some(Readiness::new(self.io.clone().readable_owned()));
                }
                Ok(count) => {
                    // Zero is the end of the stream, which stays readable.
                    if count != 0 && count != wanted {
                        self.empty = Some(Readiness::new(self.io.clone().readable_owned()));
                    }
                    return Poll::Ready(Ok(count));
                }
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
    }

    /// Runs `write` when there may be room. `offered` is the size of its data, in bytes.
    fn poll_write_with(
        &mut self,
        cx: &mut Context<'_>,
        offered: usize,
        mut write: impl FnMut(&mut &TcpStream) -> io::Result<usize>,
    ) -> Poll<io::Result<usize>> {
        loop {
            if let Some(full) = &mut self.full {
                ready!(Pin::new(full).poll(cx))?;
                self.full = None;
            }
            match retried(|| write(&mut self.io.get_ref())) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.full = Some(Readiness::new(self.io.clone().writable_owned()));
                }
                Ok(count) => {
                    if count != offered {
                        self.full = Some(Readiness::new(self.io.clone().writable_owned()));
                    }
                    return Poll::Ready(Ok(count));
                }
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
    }
}

/// Repeats a system call that a signal has interrupted.
fn retried(mut call: impl FnMut() -> io::Result<usize>) -> io::Result<usize> {
    loop {
        match call() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}

impl AsyncRead for Stream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        let wanted = buf.len();
        self.poll_read_with(cx, wanted, |socket| socket.read(buf))
    }

    fn poll_read_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
    ) -> Poll<io::Result<usize>> {
        let wanted = bufs.iter().map(|buf| buf.len()).sum();
        self.poll_read_with(cx, wanted, |socket| socket.read_vectored(bufs))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_with(cx, buf.len(), |socket| socket.write(buf))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let offered = bufs.iter().map(|buf| buf.len()).sum();
        self.poll_write_with(cx, offered, |socket| socket.write_vectored(bufs))
    }

    /// Nothing to do: the kernel has all written data already.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    /// Ends the writing direction. What the peer sends can still be read.
    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(match self.io.get_ref().shutdown(Shutdown::Write) {
            // The peer has closed the connection before.
            Err(error) if error.kind() == io::ErrorKind::NotConnected => Ok(()),
            result => result,
        })
    }
}
