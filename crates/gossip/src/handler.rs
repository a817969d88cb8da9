//! The libp2p connection handler, which moves bytes between the router and the streams of one connection.
//!
//! Gossipsub uses one stream for each direction. The handler opens the outbound stream when it has bytes to
//! send, and cuts the inbound stream into whole RPCs. The `Behaviour` sends it commands and receives its
//! events.
//!
//! If the handler has a [`Link`], both directions pass through that. It abridges this node's RPCs, and
//! restores those of the peer.

use std::{
    collections::VecDeque,
    convert::Infallible,
    future::{Ready, ready},
    io,
    pin::Pin,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use futures::io::{AsyncRead, AsyncWrite};
use libp2p::{
    InboundUpgrade, OutboundUpgrade, Stream, StreamProtocol,
    core::UpgradeInfo,
    swarm::{
        ConnectionHandler, ConnectionHandlerEvent, StreamUpgradeError, SubstreamProtocol,
        handler::{ConnectionEvent, FullyNegotiatedInbound, FullyNegotiatedOutbound},
    },
};
use warren_base::{delay::Delay, logs};

use super::{
    limits,
    link::{self, Link},
    wire::{Splitter, TooLong},
};

/// Time for a peer to replace a stream that was reset. Then the connection is closed, because js-libp2p would
/// stay silent on it.
const STREAM_REPLACEMENT_TIMEOUT: Duration = Duration::from_secs(10);

/// The supported versions of gossipsub, the newest first.
const VERSIONS: [StreamProtocol; 3] = [
    StreamProtocol::new("/meshsub/1.2.0"),
    StreamProtocol::new("/meshsub/1.1.0"),
    StreamProtocol::new("/meshsub/1.0.0"),
];

/// The gossipsub streams of one connection.
pub struct Handler {
    link: Option<Link>,
    inbound: Option<Stream>,
    /// Bytes of the inbound stream that do not make a whole RPC yet.
    splitter: Splitter,
    /// Whether the inbound stream was reset. The peer then has to open another one before `inbound_deadline`
    /// expires.
    is_inbound_reset: bool,
    /// Whether the inbound stream is read. The router pauses reading to slow the peer down.
    is_reading: bool,
    outbound: Outbound,
    /// Buffers that wait for the outbound stream.
    pending: VecDeque<PendingWrite>,
    /// Number of bytes of the first pending buffer that are already written.
    write_offset: usize,
    /// Number of the router's bytes that are written and not yet reported.
    unreported_bytes: usize,
    /// Number of consecutive outbound streams that failed to open, or failed soon afterwards.
    outbound_failures: u8,
    /// The deadline for the peer to open a stream. See [`HandlerCommand::ExpectStream`] and
    /// `is_inbound_reset`.
    inbound_deadline: Option<Delay>,
    events: VecDeque<HandlerEvent>,
}

/// A buffer that waits for the outbound stream.
struct PendingWrite {
    bytes: Vec<u8>,
    /// How many of the bytes that the router handed over for this buffer do not count as written yet. The
    /// router counts bytes before abridging, so this can exceed the length of `bytes`. It is 0 for a buffer
    /// that does not come from the router.
    router_bytes: usize,
}

/// The state of the outbound stream.
enum Outbound {
    Closed,
    Opening,
    /// The stream, and when it was opened.
    Open(Stream, Instant),
}

/// A command from the behaviour to a handler.
#[derive(Debug)]
pub enum HandlerCommand {
    /// Write these length-prefixed RPCs.
    Send(Vec<u8>),
    /// Resume (`true`) or pause reading from the inbound stream.
    Read(bool),
    /// The peer has lost its other connections. If it opens no stream on this one soon, replace the outbound
    /// stream. js-libp2p opens a stream only in response to a new stream or connection, and would otherwise
    /// stay silent.
    ExpectStream,
    /// Ask the peer for a sign of life. Does nothing unless the peer understands the records of `link.rs`,
    /// because the question is such a record.
    Ask,
}

/// An event from a handler to the behaviour.
#[derive(Debug)]
pub enum HandlerEvent {
    /// Whole RPCs have arrived, each with its length prefix.
    Received(Vec<u8>),
    /// The outbound stream has accepted this many of the router's bytes.
    Sent(usize),
    /// The outbound stream is open. The flag is set if it speaks gossipsub 1.2, which has IDONTWANT.
    Open { knows_idontwant: bool },
    /// The peer has opened a stream.
    Accepted,
    /// The outbound stream has ended, and the pending bytes were dropped.
    Lost,
    /// The connection does not support gossipsub, or the peer keeps closing its streams.
    Unsupported,
    /// Nothing more can be read from the peer, which may be unaware of that. The connection has to be closed.
    Unreadable,
}

impl Handler {
    pub(super) fn new(link: Option<Link>, max_rpc_bytes: usize) -> Self {
        Handler {
            link,
            inbound: None,
            splitter: Splitter::new(max_rpc_bytes),
            is_inbound_reset: false,
            is_reading: true,
            outbound: Outbound::Closed,
            pending: VecDeque::new(),
            write_offset: 0,
            unreported_bytes: 0,
            outbound_failures: 0,
            inbound_deadline: None,
            events: VecDeque::new(),
        }
    }

    /// Returns the link. Testing `link::IS_BUILT` lets the compiler drop the link's code from builds without
    /// abridging.
    fn link(&mut self) -> Option<&mut Link> {
        if link::IS_BUILT { self.link.as_mut() } else { None }
    }

    /// Sends bytes that do not come from the router, if the outbound stream is open. They are not worth
    /// opening one.
    fn send_without_router(&mut self, bytes: &[u8]) {
        if matches!(self.outbound, Outbound::Open(..)) {
            self.pending.push_back(PendingWrite { bytes: bytes.to_vec(), router_bytes: 0 });
        }
    }

    /// Handles the failure of the outbound stream. After too many in a row, the connection counts as
    /// unsupported.
    fn on_outbound_failed(&mut self) {
        // A stream that lasted has worked, so the count starts anew. `PROMISE` is the time that a peer has to
        // answer a request.
        if let Outbound::Open(_, opened) = self.outbound
            && opened.elapsed() > limits::PROMISE
        {
            self.outbound_failures = 0;
        }
        self.outbound_failures += 1;
        let has_failed_too_often = self.outbound_failures >= limits::STREAM_TRIES;
        self.close_outbound(if has_failed_too_often {
            HandlerEvent::Unsupported
        } else {
            HandlerEvent::Lost
        });
    }

    /// Handles a peer that has not opened a stream by its deadline.
    fn on_inbound_missing(&mut self) {
        if self.is_inbound_reset {
            self.events.push_back(HandlerEvent::Unreadable);
        } else if matches!(self.outbound, Outbound::Open(..)) {
            self.close_outbound(HandlerEvent::Lost);
        }
    }

    fn close_outbound(&mut self, event: HandlerEvent) {
        self.outbound = Outbound::Closed;
        self.pending.clear();
        if let Some(link) = self.link() {
            link.restart_outbound();
        }
        self.write_offset = 0;
        self.unreported_bytes = 0;
        self.events.push_back(event);
    }

    /// Writes as much as the stream accepts. Reports the progress if bytes are left, or if the unreported
    /// bytes amount to half of `limits::STREAM_WRITE`.
    fn write(&mut self, cx: &mut Context<'_>) {
        let unreported_before = self.unreported_bytes;
        let mut result = Ok(());
        while let Outbound::Open(stream, _) = &mut self.outbound
            && let Some(PendingWrite { bytes, router_bytes }) = self.pending.front_mut()
        {
            match Pin::new(stream).poll_write(cx, &bytes[self.write_offset..]) {
                Poll::Ready(Ok(0)) => result = Err(io::ErrorKind::WriteZero.into()),
                Poll::Ready(Ok(count)) => {
                    self.write_offset += count;
                    // No more of the router's bytes remain than the buffer has left to write, so all of them
                    // count as written at the buffer's end.
                    let remaining = (bytes.len() - self.write_offset).min(*router_bytes);
                    self.unreported_bytes += *router_bytes - remaining;
                    *router_bytes = remaining;
                    if self.write_offset == bytes.len() {
                        self.pending.pop_front();
                        self.write_offset = 0;
                    }
                    continue;
                }
                Poll::Ready(Err(e)) => result = Err(e),
                Poll::Pending => {}
            }
            break;
        }
        if let Outbound::Open(stream, _) = &mut self.outbound
            && result.is_ok()
            && let Poll::Ready(flushed) = Pin::new(stream).poll_flush(cx)
        {
            result = flushed;
        }
        if let Err(e) = result {
            logs::debug!("a gossipsub stream has ended: {e}");
            return self.on_outbound_failed();
        }
        let has_progressed = self.unreported_bytes > unreported_before;
        let is_worth_reporting =
            !self.pending.is_empty() || self.unreported_bytes >= limits::STREAM_WRITE / 2;
        if has_progressed && is_worth_reporting {
            self.events.push_back(HandlerEvent::Sent(std::mem::take(&mut self.unreported_bytes)));
        }
    }

    /// Reads the available bytes, up to about [`limits::STREAM_WRITE`], and reports the whole RPCs among
    /// them.
    fn read(&mut self, cx: &mut Context<'_>) {
        let mut chunk = [0; 4096];
        let mut rpcs = Vec::new();
        let mut is_readable = true;
        while let Some(stream) = &mut self.inbound
            && self.is_reading
            && rpcs.len() < limits::STREAM_WRITE
            && let Poll::Ready(read) = Pin::new(stream).poll_read(cx, &mut chunk)
        {
            match read {
                // The peer has closed the stream, and may open another one.
                Ok(0) => {}
                Ok(count) => match self.splitter.push(&chunk[..count], &mut rpcs) {
                    Ok(()) => continue,
                    Err(TooLong) => is_readable = false,
                },
                // The stream was reset. The wake-up makes the next poll start the deadline's timer.
                Err(_) => {
                    self.is_inbound_reset = true;
                    self.inbound_deadline = Some(Delay::new(STREAM_REPLACEMENT_TIMEOUT));
                    cx.waker().wake_by_ref();
                }
            }
            // In all cases that get here, nothing more can be read from this stream.
            self.inbound = None;
            self.splitter.reset();
        }
        if !rpcs.is_empty() {
            if let Some(link) = self.link() {
                rpcs = link.restore(rpcs);
                // Pending bytes are a sign of life, too, so they make an answer unnecessary.
                let is_asked = std::mem::take(&mut link.is_asked);
                if is_asked && self.pending.is_empty() {
                    self.send_without_router(link::ANSWER);
                }
            }
            self.events.push_back(HandlerEvent::Received(rpcs));
        }
        if !is_readable {
            self.events.push_back(HandlerEvent::Unreadable);
        }
    }
}

impl ConnectionHandler for Handler {
    type FromBehaviour = HandlerCommand;
    type ToBehaviour = HandlerEvent;
    type InboundProtocol = Meshsub;
    type OutboundProtocol = Meshsub;
    type InboundOpenInfo = ();
    type OutboundOpenInfo = ();

    fn listen_protocol(&self) -> SubstreamProtocol<Meshsub> {
        SubstreamProtocol::new(Meshsub, ())
    }

    fn connection_keep_alive(&self) -> bool {
        self.inbound.is_some() && matches!(self.outbound, Outbound::Open(..))
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ConnectionHandlerEvent<Meshsub, (), HandlerEvent>> {
        if let Some(deadline) = &mut self.inbound_deadline
            && Pin::new(deadline).poll(cx).is_ready()
        {
            self.inbound_deadline = None;
            if self.inbound.is_none() {
                self.on_inbound_missing();
            }
        }
        if self.events.is_empty() {
            self.write(cx);
            self.read(cx);
        }
        if let Some(event) = self.events.pop_front() {
            return Poll::Ready(ConnectionHandlerEvent::NotifyBehaviour(event));
        }
        if !self.pending.is_empty() && matches!(self.outbound, Outbound::Closed) {
            self.outbound = Outbound::Opening;
            let protocol = SubstreamProtocol::new(Meshsub, ());
            return Poll::Ready(ConnectionHandlerEvent::OutboundSubstreamRequest { protocol });
        }
        Poll::Pending
    }

    /// Wakes no task. The swarm polls a handler after each event, so a wake-up would poll the whole
    /// connection twice.
    fn on_behaviour_event(&mut self, command: HandlerCommand) {
        match command {
            HandlerCommand::Send(mut bytes) => {
                let router_bytes = bytes.len();
                if let Some(link) = self.link() {
                    bytes = link.abridge(bytes, Instant::now());
                }
                self.pending.push_back(PendingWrite { bytes, router_bytes });
            }
            HandlerCommand::Ask => {
                if self.link().is_some_and(|link| link.reads_records()) {
                    self.send_without_router(link::QUESTION);
                }
            }
            HandlerCommand::Read(is_reading) => self.is_reading = is_reading,
            HandlerCommand::ExpectStream => self.inbound_deadline = Some(Delay::new(limits::STREAM_EXPECTED)),
        }
    }

    fn on_connection_event(&mut self, event: ConnectionEvent<Meshsub, Meshsub>) {
        match event {
            // A peer opens another stream when it has lost its previous one, so that one is dropped.
            ConnectionEvent::FullyNegotiatedInbound(FullyNegotiatedInbound {
                protocol: (stream, _), ..
            }) => {
                self.inbound = Some(stream);
                self.splitter.reset();
                self.is_inbound_reset = false;
                if let Some(link) = self.link() {
                    link.restart_inbound();
                }
                self.events.push_back(HandlerEvent::Accepted);
            }
            ConnectionEvent::FullyNegotiatedOutbound(FullyNegotiatedOutbound {
                protocol: (stream, version),
                ..
            }) => {
                self.outbound = Outbound::Open(stream, Instant::now());
                self.events.push_back(HandlerEvent::Open { knows_idontwant: version == VERSIONS[0] });
            }
            ConnectionEvent::DialUpgradeError(failed) => match failed.error {
                StreamUpgradeError::NegotiationFailed => self.close_outbound(HandlerEvent::Unsupported),
                StreamUpgradeError::Timeout | StreamUpgradeError::Io(_) => self.on_outbound_failed(),
                StreamUpgradeError::Apply(e) => match e {},
            },
            _ => {}
        }
    }
}

/// The stream upgrade that negotiates a version of gossipsub.
#[derive(Clone, Copy, Debug)]
pub struct Meshsub;

impl UpgradeInfo for Meshsub {
    type Info = StreamProtocol;
    type InfoIter = [StreamProtocol; 3];

    fn protocol_info(&self) -> [StreamProtocol; 3] {
        VERSIONS
    }
}

impl InboundUpgrade<Stream> for Meshsub {
    type Output = (Stream, StreamProtocol);
    type Error = Infallible;
    type Future = Ready<Result<Self::Output, Infallible>>;

    fn upgrade_inbound(self, stream: Stream, version: StreamProtocol) -> Self::Future {
        ready(Ok((stream, version)))
    }
}

impl OutboundUpgrade<Stream> for Meshsub {
    type Output = (Stream, StreamProtocol);
    type Error = Infallible;
    type Future = Ready<Result<Self::Output, Infallible>>;

    fn upgrade_outbound(self, stream: Stream, version: StreamProtocol) -> Self::Future {
        ready(Ok((stream, version)))
    }
}
