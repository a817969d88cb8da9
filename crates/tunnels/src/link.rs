//! The libp2p stream that currently carries a tunnel.
//!
//! A [`Link`] exchanges the hellos, and then moves the bytes of the [`Session`]. It may have a second,
//! express stream, on which copies of small writes overtake bulk data. At the end that initiated the tunnel,
//! an [`Opener`] opens a new stream when the link fails or a better connection appears.
//!
//! A hello is the first message of each end on a new stream, and says where the tunnel continues.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Instant,
};

use futures::{AsyncRead, AsyncWrite, future::BoxFuture};
use libp2p::{Stream, StreamProtocol, swarm::ConnectionId};
use warren_net::internal::{protocols::Lease, unread::bulk::mark_bulk};

use crate::{
    channel::Reason,
    endpoint::TunnelEnd,
    limits::{self, TUNNEL_CALLS},
    session::{SendLog, Session, TunnelHello},
};

pub(crate) const PROTOCOL: StreamProtocol = StreamProtocol::new("/warren/tunnel/1.0.0");
pub(crate) const EXPRESS: StreamProtocol = StreamProtocol::new("/warren/tunnel/express/1.0.0");

/// A stream that is being opened.
type Opening = BoxFuture<'static, io::Result<Stream>>;

pub(crate) struct Link {
    stream: Stream,
    /// This end's hello, which is written first.
    own_hello: PartialHello,
    /// The other end's hello, which is read first.
    peer_hello: PartialHello,
    /// The express stream, with the bytes of an incomplete copy that have arrived on it.
    express: Option<(Stream, Vec<u8>)>,
    /// At the initiator: opens the express stream, once the other end has answered on this link.
    pub(crate) express_opening: Option<Opening>,
}

/// The hello of one end, which may be partly transferred.
#[derive(Default)]
struct PartialHello {
    bytes: TunnelHello,
    /// The number of bytes that have been written or read.
    transferred_bytes: usize,
}

/// Why a link cannot be used any more.
pub(crate) enum LinkError {
    /// The stream has failed. The tunnel continues on another one.
    Broken,
    /// The tunnel has to end.
    Fatal(Reason),
}

impl From<io::Error> for LinkError {
    fn from(_: io::Error) -> Self {
        LinkError::Broken
    }
}

impl Link {
    pub(crate) fn new(mut stream: Stream, hello: TunnelHello) -> Self {
        // Give the stream a lower priority than the connection's other streams, and a larger window.
        mark_bulk(&mut stream);
        let own_hello = PartialHello { bytes: hello, transferred_bytes: 0 };
        Link { stream, own_hello, peer_hello: PartialHello::default(), express: None, express_opening: None }
    }

    pub(crate) fn set_express(&mut self, stream: Stream) {
        self.express.get_or_insert((stream, Vec::new()));
    }

    /// Whether the other end has sent its hello.
    pub(crate) fn is_up(&self) -> bool {
        self.peer_hello.transferred_bytes == size_of::<TunnelHello>()
    }

    /// Passes a limited amount of received data to the session. It is ready only if the link fails.
    pub(crate) fn poll_read(
        &mut self,
        session: &mut Session<TunnelEnd>,
        buffer: &mut [u8],
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), LinkError>> {
        self.read_copies(session, buffer, cx);
        for _ in 0..TUNNEL_CALLS {
            let is_up = self.is_up();
            let target = if is_up {
                &mut *buffer
            } else {
                &mut self.peer_hello.bytes[self.peer_hello.transferred_bytes..]
            };
            match ready!(Pin::new(&mut self.stream).poll_read(cx, target))? {
                0 => return Poll::Ready(Err(LinkError::Broken)),
                length if is_up => session.receive(&buffer[..length]).map_err(LinkError::Fatal)?,
                length => {
                    self.peer_hello.transferred_bytes += length;
                    // `on_hello` returns `false` for an outdated stream, which a later one has overtaken.
                    if self.is_up() && !session.on_hello(&self.peer_hello.bytes).map_err(LinkError::Fatal)? {
                        return Poll::Ready(Err(LinkError::Broken));
                    }
                }
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Passes the copies from the express stream to the session, and drops that stream if it fails.
    fn read_copies(&mut self, session: &mut Session<TunnelEnd>, buffer: &mut [u8], cx: &mut Context<'_>) {
        let Some((stream, received)) = &mut self.express else { return };
        let Poll::Ready(read) = Pin::new(stream).poll_read(cx, buffer) else { return };
        let length = read.unwrap_or(0);
        received.extend_from_slice(&buffer[..length]);
        if length == 0 || !session.receive_copies(received) {
            self.express = None;
        }
        cx.waker().wake_by_ref();
    }

    /// Writes the queued copies to the express stream. Without that stream, they are discarded.
    fn write_copies(&mut self, copies: &mut Vec<u8>, cx: &mut Context<'_>) {
        if self.is_up()
            && let Some(express_opening) = &mut self.express_opening
            && let Poll::Ready(opened) = express_opening.as_mut().poll(cx)
        {
            // The tunnel also works without this stream.
            self.express = opened.ok().map(|stream| (stream, Vec::new()));
            self.express_opening = None;
            cx.waker().wake_by_ref();
        }
        while !copies.is_empty() {
            match self.express.as_mut().map(|(stream, _)| Pin::new(stream).poll_write(cx, copies)) {
                Some(Poll::Pending) => return,
                Some(Poll::Ready(Ok(length @ 1..))) => drop(copies.drain(..length)),
                _ => {
                    self.express = None;
                    *copies = Vec::new();
                }
            }
        }
    }

    /// Writes the hello and then the log. It is ready when everything that can be written is flushed, or the
    /// link fails.
    pub(crate) fn poll_write(
        &mut self,
        log: &mut SendLog,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), LinkError>> {
        self.write_copies(&mut log.copies, cx);
        loop {
            let hello = &self.own_hello.bytes[self.own_hello.transferred_bytes..];
            let bytes = if hello.is_empty() && self.is_up() { log.unwritten() } else { hello };
            if bytes.is_empty() {
                return Pin::new(&mut self.stream).poll_flush(cx).map_err(LinkError::from);
            }
            match ready!(Pin::new(&mut self.stream).poll_write(cx, bytes))? {
                0 => return Poll::Ready(Err(LinkError::Broken)),
                length if hello.is_empty() => {
                    // The channels were not read while the queue was full, so poll them again.
                    if log.queue_space() == 0 {
                        cx.waker().wake_by_ref();
                    }
                    log.on_written(length);
                }
                length => self.own_hello.transferred_bytes += length,
            }
        }
    }
}

/// Opens a stream whenever the tunnel has none on the best connection.
#[derive(Default)]
pub(crate) struct Opener {
    /// The connection of the latest attempt.
    connection: Option<ConnectionId>,
    /// Whether that attempt, or its stream, has failed.
    pub has_failed: bool,
    attempt: Option<Opening>,
    /// The earliest time for another attempt on the same connection.
    pub retry_at: Option<Instant>,
}

impl Opener {
    /// Returns the future for [`Link::express_opening`], on the connection of the latest stream.
    pub(crate) fn express(&self, lease: &Lease) -> Option<Opening> {
        Some(Box::pin(lease.open_on(self.connection?, EXPRESS)))
    }

    /// Polls for a new stream. `lease` keeps the peer connected, and names the best connection. Fails only if
    /// the peer lacks the protocol.
    pub(crate) fn poll(
        &mut self,
        lease: &Lease,
        now: Instant,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Stream, Reason>> {
        self.retry_at.take_if(|retry_at| *retry_at <= now);
        let is_retry = self.has_failed && self.retry_at.is_none() && self.attempt.is_none();
        if let Some(best) = lease.connection(cx)
            && (self.connection != Some(best) || is_retry)
        {
            self.connection = Some(best);
            self.attempt = Some(Box::pin(lease.open_on(best, PROTOCOL)));
        }
        let Some(attempt) = &mut self.attempt else { return Poll::Pending };
        let result = ready!(attempt.as_mut().poll(cx));
        self.attempt = None;
        self.has_failed = result.is_err();
        self.retry_at = Some(now + limits::TUNNEL_REOPEN);
        match result {
            Ok(stream) => Poll::Ready(Ok(stream)),
            Err(e) if e.kind() == io::ErrorKind::Unsupported => Poll::Ready(Err(Reason::Unsupported)),
            Err(_) => Poll::Pending,
        }
    }
}
