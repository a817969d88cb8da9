//! yamux: many streams over one TCP connection or circuit, as [hashicorp] specifies it and libp2p uses it.
//!
//! - A received byte takes at most two bytes of memory. Unread data counts against a budget for all
//!   connections (`unread.rs`).
//! - The window of a stream is the protocol's 256 KiB, or less while that budget is scarce. A bulk stream's
//!   window grows to what is read in a few round trips.
//! - The streams take turns to send, frame by frame, and bulk streams go last. The responses that are queued
//!   for a peer that does not read are bounded.
//! - A peer that opens streams too fast, or violates the protocol, loses its connection.
//!
//! `frame` encodes headers, and `core` is the state machine, without clock, socket or task. [`Muxer`] moves
//! bytes between the core and the connection, and [`Stream`] is what protocols read and write.
//!
//! Where the specification leaves a choice, this is what we chose and why:
//!
//! - **A stream is opened by its first frame**, and accepted by the first frame in return, so opening costs
//!   no frame of its own.
//! - **A stream beyond the limit** is reset, as in Go. Rust's `yamux` closes the connection.
//! - **A stream that is dropped before its end** is reset, after the written data. Peers read a reset as the
//!   end of the stream, as Rust's `yamux` does, because libp2p's protocols drop streams after their last
//!   message.
//! - **Frames for an unknown stream** are ignored: the stream may have been closed here while they were on
//!   their way.
//!
//! [hashicorp]: https://github.com/hashicorp/yamux/blob/master/spec.md

mod core;
mod error;
mod frame;
#[cfg(any(test, feature = "fuzzing"))]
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
    frame::{HEADER_BYTES, Header, Kind, PROTOCOL_ERROR, SYN},
};
pub use self::{error::Error, stream::Stream};
use super::{arrivals::Inflow, limits};
use crate::unread::{Budget, Holder, Share, bulk};

/// Maximum number of bytes between two flushes, which Noise encrypts together: one full frame, or several
/// small ones.
const MESSAGE_BYTES: usize = limits::YAMUX_FRAME_BYTES + HEADER_BYTES;

/// The value of a ping that is a [receipt](super::arrivals). The ping that measures the round trip has 0.
const RECEIPT: u32 = 1;

/// The settings from which the [`Muxer`] of an authenticated connection is made.
#[derive(Clone)]
pub(super) struct Config {
    /// The IP address that received bytes come from.
    pub(super) origin: IpAddr,
    pub(super) budget: Arc<Budget>,
    pub(super) inflow: Inflow,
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
        Muxer {
            io,
            shared,
            inflow: self.inflow,
            frame: Vec::new(),
            written: 0,
            unflushed: 0,
            close_deadline: None,
            has_failed: false,
        }
    }
}

/// The state that a connection shares with its streams.
struct Shared {
    core: Mutex<Core>,
    /// This connection's part of the budget for unread bytes.
    unread: Share,
    origin: IpAddr,
}

impl Shared {
    /// Runs `act` on the locked core. Beforehand, it tells the core whether the budget is scarce, and how
    /// large the window of a bulk stream may be. Afterwards, it charges the core's unread bytes
    /// to the budget. `act` must call neither this function nor `Budget::enforce`, because both would lock
    /// the core again.
    fn with<R>(&self, act: impl FnOnce(&mut Core) -> R) -> R {
        let mut core = self.core.lock();
        core.is_crowded = self.unread.budget().is_tight();
        if bulk::IS_BUILT {
            core.max_bulk_window = self.unread.max_bulk_window();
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

/// A yamux connection. It sends and receives only while [`StreamMuxer::poll`] is called, or while it is being
/// closed.
pub struct Muxer<C> {
    io: C,
    shared: Arc<Shared>,
    /// Decides when a receipt is due.
    inflow: Inflow,
    /// The frame that is being written. If it is empty, the next frame is taken from the core.
    frame: Vec<u8>,
    /// The number of bytes of `frame` that are written already.
    written: usize,
    /// The number of bytes of earlier frames that are not flushed yet.
    unflushed: usize,
    /// The deadline for closing, once closing has begun.
    close_deadline: Option<Delay>,
    /// Whether the connection has failed. `io` must then not be polled again: it may itself be a libp2p
    /// stream, which panics at its next use if its protocol was proposed but never confirmed.
    has_failed: bool,
}

impl<C: AsyncRead + AsyncWrite + Unpin> Muxer<C> {
    /// Receives the available data, and sends the waiting frames. Returns `Ready` only when the connection
    /// has ended.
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
                    return self.poll_send_until_end(cx);
                }
            };
            match self.shared.with(|core| core.receive(now, &buf[..count])) {
                Ok(received) => frames += received,
                Err(error) => return Poll::Ready(error),
            }
            // If all connections together now hold too many unread bytes, this ends streams.
            self.shared.unread.budget().enforce();
            if frames > limits::YAMUX_FRAMES_AT_ONCE {
                break;
            }
        }
        // There may be more to receive, but yield first so that the streams are read.
        cx.waker().wake_by_ref();
        self.poll_send_until_end(cx)
    }

    /// Sends frames like [`Self::poll_frames`]. Returns `Ready` with the reason when the connection has
    /// ended.
    fn poll_send_until_end(&mut self, cx: &mut Context<'_>) -> Poll<Error> {
        if self.frame.is_empty() && self.inflow.take_is_receipt_due() {
            self.frame = Header::of_connection(Kind::Ping, SYN, RECEIPT).encode().into();
        }
        match ready!(self.poll_frames(cx)) {
            Ok(()) => Poll::Ready(Error::Closed),
            Err(error) => Poll::Ready(error),
        }
    }

    /// Sends frames as long as `io` accepts them. Returns `Ready` when the core is closed and its last frame
    /// is flushed.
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
            // Flush before a new frame that would not fit into the same Noise message.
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
            // If this connection runs in a relayed circuit, the circuit's stream becomes bulk with the first
            // bulk stream inside it.
            let has_bulk = bulk::IS_BUILT && self.shared.with(|core| core.has_had_bulk());
            ready!(bulk::marking(has_bulk, || Pin::new(&mut self.io).poll_flush(cx)))?;
            self.unflushed = 0;
        }
        Poll::Ready(Ok(()))
    }

    /// Closes the connection after `error`, and returns the error. If the peer has violated the protocol, a
    /// GoAway frame is sent, provided that this is possible without waiting.
    fn fail(&mut self, error: Error, cx: &mut Context<'_>) -> Error {
        self.shared.with(Core::end);
        self.has_failed = true;
        if error.is_violation() {
            // A frame that is partly written has to be completed before the GoAway. Any other is dropped.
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
        // The swarm waits for the close, and the peer may never read, so there is a timeout. Dropping the
        // connection closes it too.
        let deadline = self.close_deadline.get_or_insert_with(|| Delay::new(limits::YAMUX_CLOSE));
        if Pin::new(deadline).poll(cx).is_ready() || self.has_failed {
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
