//! yamux: many streams over one TCP connection or circuit, as [hashicorp] specifies it and libp2p uses it.
//!
//! - A received byte takes two at most. Unread data counts against a budget for all connections
//!   (`unread.rs`).
//! - The window of a stream is the protocol's 256 KiB, or less while that budget is scarce. That of a bulk stream grows
//!   to what is read in a few round trips.
//! - The streams take turns to send, frame by frame, and bulk streams go last. What answers a peer is bounded while it
//!   does not read.
//! - A peer that opens streams too fast, or violates the protocol, loses its connection.
//!
//! From the inside out: a `frame` is a header, the `core` has all the logic as values, without clock, socket or task;
//! [`Muxer`] moves the bytes, and [`Stream`] is what protocols read and write.
//!
//! Where the specification leaves a choice, this is what we chose and why:
//!
//! - **A stream is opened by its first frame**, and accepted by the first one back: it costs no frame of its own.
//! - **One stream too many** is reset, as in Go. Rust's `yamux` ends the connection.
//! - **A stream dropped before its end** is reset, after the written data. Peers read a reset as the end of the stream, as
//!   Rust's `yamux` does: libp2p's protocols drop streams after their last message.
//! - **Frames for an unknown stream** are ignored: it may have ended here while they were on their way.
//!
//! [hashicorp]: https://github.com/hashicorp/yamux/blob/master/spec.md

mod core;
mod error;
mod frame;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
mod stream;
#[cfg(test)]
mod tests;

use std::{
    fmt, io,
    net::IpAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Instant,
};

use futures::{AsyncRead, AsyncWrite};
use libp2p::core::muxing::{StreamMuxer, StreamMuxerEvent};
use warren_base::{delay::Delay, mutex::Mutex};

use self::{
    core::Core,
    frame::{HEADER_BYTES, Header, Kind, PROTOCOL_ERROR},
};
pub use self::{error::Error, stream::Stream};
use super::limits;
use crate::unread::{Budget, Holder, Share, bulk};

/// Bytes that are encrypted together: a full frame, or several small ones.
const MESSAGE_BYTES: usize = limits::YAMUX_FRAME_BYTES + HEADER_BYTES;

/// Makes a [`Muxer`] of an authenticated connection.
#[derive(Clone)]
pub(super) struct Config {
    /// The IP address that received bytes come from.
    pub(super) origin: IpAddr,
    pub(super) budget: Arc<Budget>,
}

impl Config {
    pub(super) fn muxer<C>(self, io: C, is_client: bool) -> Muxer<C> {
        let shared = Arc::new(Shared {
            core: Mutex::new(Core::new(is_client)),
            unread: Share::new(self.budget),
            origin: self.origin,
        });
        let holder = Arc::downgrade(&shared);
        shared.unread.budget().add(holder);
        Muxer { io, shared, frame: Vec::new(), written: 0, unflushed: 0, closing: None, has_failed: false }
    }
}

/// What the connection shares with its streams.
struct Shared {
    core: Mutex<Core>,
    unread: Share,
    origin: IpAddr,
}

impl Shared {
    /// Must not be called within itself, nor while the budget is enforced.
    fn with<R>(&self, act: impl FnOnce(&mut Core) -> R) -> R {
        let mut core = self.core.lock();
        core.is_crowded = self.unread.budget().is_tight();
        if bulk::IS_BUILT {
            core.bulk_room = self.unread.bulk_room();
        }
        let result = act(&mut core);
        self.unread.set(core.unread());
        result
    }
}

impl Holder for Shared {
    fn origin(&self) -> IpAddr {
        self.origin
    }

    fn unread(&self) -> usize {
        self.unread.get()
    }

    fn end_largest_stream(&self) -> bool {
        self.with(Core::end_largest_stream)
    }
}

/// A connection. It sends and receives in [`StreamMuxer::poll`] only.
pub struct Muxer<C> {
    io: C,
    shared: Arc<Shared>,
    /// What is being written. Empty: the next frame is taken from the core.
    frame: Vec<u8>,
    /// Bytes of it that are written already.
    written: usize,
    /// Bytes of earlier frames that were not flushed.
    unflushed: usize,
    /// The connection is being closed, until then at most.
    closing: Option<Delay>,
    /// Then `io` is left alone: a stream whose protocol was proposed but never confirmed panics at its next use.
    has_failed: bool,
}

impl<C: AsyncRead + AsyncWrite + Unpin> Muxer<C> {
    /// Receives what there is, and sends what is waiting.
    fn poll_connection(&mut self, cx: &mut Context<'_>) -> Poll<Error> {
        let now = Instant::now();
        let mut buf = [0; limits::YAMUX_READ_BYTES];
        let mut frames = 0;
        for _ in 0..limits::YAMUX_READS {
            let count = match Pin::new(&mut self.io).poll_read(cx, &mut buf) {
                Poll::Ready(Ok(0)) => return Poll::Ready(Error::Closed),
                Poll::Ready(Ok(count)) => count,
                Poll::Ready(Err(error)) => return Poll::Ready(error.into()),
                Poll::Pending => {
                    return self.poll_frames(cx).map(|sent| sent.err().unwrap_or(Error::Closed));
                }
            };
            match self.shared.with(|core| core.receive(now, &buf[..count])) {
                Ok(received) => frames += received,
                Err(error) => return Poll::Ready(error),
            }
            self.shared.unread.budget().enforce();
            if frames > limits::YAMUX_FRAMES_AT_ONCE {
                break;
            }
        }
        // There may be more to receive, but first the streams are read.
        cx.waker().wake_by_ref();
        self.poll_frames(cx).map(|sent| sent.err().unwrap_or(Error::Closed))
    }

    /// Sends frames as long as the connection takes them. Ready after the last one.
    fn poll_frames(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        loop {
            if self.frame.is_empty() {
                match self.shared.with(|core| core.poll_frame(cx)) {
                    Poll::Ready(Some(frame)) => self.frame = frame,
                    Poll::Ready(None) => return self.poll_flush(cx),
                    Poll::Pending => {
                        ready!(self.poll_flush(cx))?;
                        return Poll::Pending;
                    }
                }
            }
            if self.written == 0 && self.unflushed + self.frame.len() > MESSAGE_BYTES {
                ready!(self.poll_flush(cx))?;
            }
            while self.written < self.frame.len() {
                let rest = &self.frame[self.written..];
                match ready!(Pin::new(&mut self.io).poll_write(cx, rest))? {
                    0 => return Poll::Ready(Err(io::Error::from(io::ErrorKind::WriteZero).into())),
                    count => self.written += count,
                }
            }
            self.unflushed += std::mem::take(&mut self.written);
            self.frame = Vec::new();
        }
    }

    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        if self.unflushed > 0 {
            // A circuit is bulk from the first bulk stream in it.
            let has_bulk = bulk::IS_BUILT && self.shared.with(|core| core.has_had_bulk());
            ready!(bulk::marking(has_bulk, || Pin::new(&mut self.io).poll_flush(cx)))?;
            self.unflushed = 0;
        }
        Poll::Ready(Ok(()))
    }

    /// Ends the connection. The peer learns why, if it has violated the protocol and the message can be sent at once.
    fn fail(&mut self, error: Error, cx: &mut Context<'_>) -> Error {
        self.shared.with(Core::end);
        self.has_failed = true;
        if error.is_violation() {
            if self.written == 0 {
                self.frame.clear();
            }
            self.frame.extend(Header::of_connection(Kind::GoAway, 0, PROTOCOL_ERROR).encode());
            let _ = self.poll_frames(cx);
        }
        error
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> StreamMuxer for Muxer<C> {
    type Substream = Stream;
    type Error = Error;

    fn poll_inbound(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<Stream, Error>> {
        let id = ready!(self.shared.with(|core| core.poll_inbound(cx)))?;
        Poll::Ready(Ok(Stream::new(&self.shared, id)))
    }

    fn poll_outbound(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<Stream, Error>> {
        let id = ready!(self.shared.with(|core| core.poll_outbound(cx)))?;
        Poll::Ready(Ok(Stream::new(&self.shared, id)))
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.shared.with(Core::close);
        // The swarm waits for this, and the peer may not read. Dropping the connection ends it, too.
        let late = self.closing.get_or_insert_with(|| Delay::new(limits::YAMUX_CLOSE));
        if Pin::new(late).poll(cx).is_ready() || self.has_failed {
            return Poll::Ready(Ok(()));
        }
        ready!(self.poll_frames(cx))?;
        Pin::new(&mut self.io).poll_close(cx).map_err(Error::Io)
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<StreamMuxerEvent, Error>> {
        if self.has_failed {
            return Poll::Ready(Err(Error::Closed));
        }
        let error = ready!(self.poll_connection(cx));
        Poll::Ready(Err(self.fail(error, cx)))
    }
}

impl<C> Drop for Muxer<C> {
    fn drop(&mut self) {
        self.shared.with(Core::end);
    }
}

impl<C> fmt::Debug for Muxer<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Muxer").field("origin", &self.shared.origin).finish_non_exhaustive()
    }
}
