//! The stream that carries a tunnel, and at the initiator the next one.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Instant,
};

use futures::{AsyncRead, AsyncWrite, future::BoxFuture};
use libp2p::{Stream, StreamProtocol, swarm::ConnectionId};

use super::{
    endpoint::TunnelEnd,
    limits,
    session::{Log, Session, TunnelHello},
};
use crate::{
    engine::{api::Reason, limits::TUNNEL_CALLS},
    net::{protocols::Lease, unread::bulk::mark_bulk},
};

pub(super) const PROTOCOL: StreamProtocol = StreamProtocol::new("/warren/tunnel/1.0.0");
pub(super) const EXPRESS: StreamProtocol = StreamProtocol::new("/warren/tunnel/express/1.0.0");

type Opening = BoxFuture<'static, io::Result<Stream>>;

pub(super) struct Link {
    stream: Stream,
    /// The hello of each end, and how much of it is written or read.
    ours: (TunnelHello, usize),
    theirs: (TunnelHello, usize),
    /// The stream for copies of sparse data, and the received part of a copy.
    express: Option<(Stream, Vec<u8>)>,
    /// At the initiator: opens that stream, once the other end has this link.
    pub(super) opening: Option<Opening>,
}

/// Why a link cannot be used any more.
pub(super) enum LinkError {
    /// The tunnel goes on with another one.
    Broken,
    Fatal(Reason),
}

impl From<io::Error> for LinkError {
    fn from(_: io::Error) -> Self {
        LinkError::Broken
    }
}

impl Link {
    pub(super) fn new(mut stream: Stream, hello: TunnelHello) -> Self {
        mark_bulk(&mut stream);
        Link { stream, ours: (hello, 0), theirs: (TunnelHello::default(), 0), express: None, opening: None }
    }

    pub(super) fn set_express(&mut self, stream: Stream) {
        self.express.get_or_insert((stream, Vec::new()));
    }

    /// Whether the other end has sent its hello.
    pub(super) fn is_up(&self) -> bool {
        self.theirs.1 == size_of::<TunnelHello>()
    }

    /// Hands the session some of what has arrived. Ready only if the link fails.
    pub(super) fn poll_read(
        &mut self,
        session: &mut Session<TunnelEnd>,
        buffer: &mut [u8],
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), LinkError>> {
        self.read_copies(session, buffer, cx);
        for _ in 0..TUNNEL_CALLS {
            let is_up = self.is_up();
            let target = if is_up { &mut *buffer } else { &mut self.theirs.0[self.theirs.1..] };
            match ready!(Pin::new(&mut self.stream).poll_read(cx, target))? {
                0 => return Poll::Ready(Err(LinkError::Broken)),
                length if is_up => session.receive(&buffer[..length]).map_err(LinkError::Fatal)?,
                length => {
                    self.theirs.1 += length;
                    if self.is_up() && !session.on_hello(&self.theirs.0).map_err(LinkError::Fatal)? {
                        return Poll::Ready(Err(LinkError::Broken));
                    }
                }
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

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

    fn write_copies(&mut self, copies: &mut Vec<u8>, cx: &mut Context<'_>) {
        if self.is_up()
            && let Some(Poll::Ready(opened)) = self.opening.as_mut().map(|opening| opening.as_mut().poll(cx))
        {
            // An older peer does not have the protocol.
            self.express = opened.ok().map(|stream| (stream, Vec::new()));
            self.opening = None;
            cx.waker().wake_by_ref();
        }
        while !copies.is_empty() {
            match self.express.as_mut().map(|(stream, _)| Pin::new(stream).poll_write(cx, copies)) {
                Some(Poll::Pending) => return,
                Some(Poll::Ready(Ok(length @ 1..))) => drop(copies.drain(..length)),
                _ => (self.express, *copies) = (None, Vec::new()),
            }
        }
    }

    /// Ready when the stream has all that can be written.
    pub(super) fn poll_write(&mut self, log: &mut Log, cx: &mut Context<'_>) -> Poll<Result<(), LinkError>> {
        self.write_copies(&mut log.copies, cx);
        loop {
            let hello = &self.ours.0[self.ours.1..];
            let bytes = if hello.is_empty() && self.is_up() { log.unwritten() } else { hello };
            if bytes.is_empty() {
                return Pin::new(&mut self.stream).poll_flush(cx).map_err(LinkError::from);
            }
            match ready!(Pin::new(&mut self.stream).poll_write(cx, bytes))? {
                0 => return Poll::Ready(Err(LinkError::Broken)),
                length if hello.is_empty() => {
                    // Channels have not been read for want of room.
                    if log.queue_room() == 0 {
                        cx.waker().wake_by_ref();
                    }
                    log.on_written(length);
                }
                length => self.ours.1 += length,
            }
        }
    }
}

/// Opens a stream whenever the tunnel has none on the best connection.
#[derive(Default)]
pub(super) struct Opener {
    /// The connection of the latest attempt, and whether that has failed since.
    connection: Option<ConnectionId>,
    pub(super) has_failed: bool,
    attempt: Option<Opening>,
    /// Until then there is no second attempt on that connection.
    pub(super) pause: Option<Instant>,
}

impl Opener {
    /// For [`Link::opening`], on the connection of the latest stream.
    pub(super) fn express(&self, lease: &Lease) -> Option<Opening> {
        Some(Box::pin(lease.open_on(self.connection?, EXPRESS)))
    }

    pub(super) fn poll(
        &mut self,
        lease: &Lease,
        now: Instant,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Stream, Reason>> {
        self.pause.take_if(|pause| *pause <= now);
        let is_retry = self.has_failed && self.pause.is_none() && self.attempt.is_none();
        if let Some(best) = lease.connection(cx)
            && (self.connection.replace(best) != Some(best) || is_retry)
        {
            self.attempt = Some(Box::pin(lease.open_on(best, PROTOCOL)));
        }
        let Some(attempt) = &mut self.attempt else { return Poll::Pending };
        let result = ready!(attempt.as_mut().poll(cx));
        self.attempt = None;
        self.has_failed = result.is_err();
        self.pause = Some(now + limits::TUNNEL_REOPEN);
        match result {
            Ok(stream) => Poll::Ready(Ok(stream)),
            Err(e) if e.kind() == io::ErrorKind::Unsupported => Poll::Ready(Err(Reason::Unsupported)),
            Err(_) => Poll::Pending,
        }
    }
}
