//! The handle through which a protocol reads and writes one QUIC stream.
//!
//! The data is in the state machine of the UDP socket (`core.rs`), and the task in `driver.rs` does the
//! sending. For a stream of a WebTransport session, the handle also reads or writes the header that precedes
//! the data.

use std::{
    fmt, io,
    pin::Pin,
    sync::Weak,
    task::{Context, Poll, Waker, ready},
};

use futures::io::{AsyncRead, AsyncWrite};
use quinn_proto::StreamId;
use warren_base::mutex::Mutex;

use super::{Error, core::ConnectionState, endpoint::ConnectionRef};
use crate::{features, unread::bulk};

/// Maximum number of dropped streams in a session that wait for the browser to finish them. They count
/// against the browser's stream limit.
const WEBTRANSPORT_LINGERING: usize = 8;

/// A stream of a QUIC connection.
///
/// The two directions are closed independently: after `close`, what the peer still writes can be read.
/// Dropping the stream closes both: written data is still delivered, and the peer is asked to stop sending.
pub struct Stream {
    connection: ConnectionRef,
    id: StreamId,
    /// Whether a read has returned the end of the stream or an error.
    is_read_closed: bool,
    /// Whether the writing direction is closed.
    is_write_closed: bool,
    /// The part of the WebTransport header that still has to be read.
    unread_header: &'static [u8],
    /// The part of the WebTransport header that still has to be written.
    unwritten_header: &'static [u8],
    /// The list in which a dropped WebTransport stream waits for the browser to finish it.
    lingering: Weak<Lingering>,
}

impl Stream {
    pub(super) fn new(connection: ConnectionRef, id: StreamId) -> Self {
        Stream {
            connection,
            id,
            is_read_closed: false,
            is_write_closed: false,
            unread_header: &[],
            unwritten_header: &[],
            lingering: Weak::new(),
        }
    }

    /// Makes this a WebTransport stream, which its initiator begins with [`STREAM_HEADER`].
    pub(super) fn in_session(mut self, is_inbound: bool, lingering: Weak<Lingering>) -> Self {
        self.lingering = lingering;
        if is_inbound {
            self.unread_header = STREAM_HEADER;
        } else {
            self.unwritten_header = STREAM_HEADER;
        }
        self
    }

    /// Writes, or reads and checks, the rest of the WebTransport header. This must complete before any data
    /// is read or written.
    fn poll_header(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unwritten_header.is_empty() {
            let count = ready!(self.write_raw(cx, self.unwritten_header))?;
            self.unwritten_header = &self.unwritten_header[count..];
        }
        while let [expected, rest @ ..] = self.unread_header {
            let mut byte = [0];
            if ready!(self.read_raw(cx, &mut byte))? == 0 || byte != [*expected] {
                return Poll::Ready(Err(io::Error::other("the stream is not of the session")));
            }
            self.unread_header = rest;
        }
        Poll::Ready(Ok(()))
    }

    fn read_raw(&self, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        self.with(|state| state.poll_read(self.id, cx, buf))?
    }

    fn write_raw(&self, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.with(|state| state.poll_write(self.id, cx, buf))?
    }

    fn with<R>(&self, act: impl FnOnce(&mut ConnectionState) -> R) -> io::Result<R> {
        self.connection.with(act).ok_or_else(|| Error::Gone.into())
    }
}

impl AsyncRead for Stream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        if self.is_read_closed || buf.is_empty() {
            return Poll::Ready(Ok(0));
        }
        ready!(self.poll_header(cx))?;
        let polled = self.read_raw(cx, buf);
        self.is_read_closed = matches!(polled, Poll::Ready(Ok(0) | Err(_)));
        polled
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        if self.is_write_closed {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        ready!(self.poll_header(cx))?;
        self.write_raw(cx, buf)
    }

    /// Returns at once, because the connection has all written data already and sends it as flow control
    /// permits. A flush within `bulk::marking` marks the stream as bulk.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        if bulk::is_marking() {
            self.connection.with(|state| state.mark_bulk(self.id));
        }
        Poll::Ready(Ok(()))
    }

    /// Closes the writing direction. The end is sent after the written data, even if the stream is dropped.
    fn poll_close(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.is_write_closed {
            self.with(|state| state.finish(self.id))??;
            self.is_write_closed = true;
        }
        Poll::Ready(Ok(()))
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        let is_read_open = !self.is_read_closed;
        let lingering = if features::WEBTRANSPORT && is_read_open { self.lingering.upgrade() } else { None };
        // The peer is not asked to stop sending on a stream that lingers. See `Lingering`.
        let stop_reading = is_read_open && lingering.is_none();
        let finish_writing = !self.is_write_closed;
        // A connection that is gone has no streams.
        let _ = self.with(|state| state.drop_stream(self.id, stop_reading, finish_writing));
        if let Some(lingering) = lingering {
            // A second handle takes over the reading direction, which was left open above.
            let mut read_half = Stream::new(self.connection.clone(), self.id);
            read_half.is_write_closed = true;
            lingering.add(read_half);
        }
    }
}

impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stream").field("id", &self.id).finish_non_exhaustive()
    }
}

/// The header of each WebTransport stream, as two QUIC varints: the signal 0x41, which takes two bytes, and
/// the session's ID. That is 0, because the browser requests the session on its first stream.
pub(super) const STREAM_HEADER: &[u8] = &[0x40, 0x41, 0];

/// Dropped streams that the browser has not finished yet.
///
/// They are kept because Firefox, if it is asked to stop sending on a stream, also discards what it has
/// received there, such as the response to its request.
#[derive(Default)]
pub(super) struct Lingering(Mutex<Vec<Stream>>);

impl Lingering {
    /// Adds a stream, and drops those that have ended. A stream that receives more data is asked to stop
    /// after all, and so is the oldest stream if there are too many.
    pub(super) fn add(&self, stream: Stream) {
        let mut streams = self.0.lock();
        streams.push(stream);
        let cx = &mut Context::from_waker(Waker::noop());
        streams.retain_mut(|stream| Pin::new(stream).poll_read(cx, &mut [0]).is_pending());
        if streams.len() > WEBTRANSPORT_LINGERING {
            streams.remove(0);
        }
    }
}
