//! The handler of a connection: one stream for each direction, and bytes that the router reads and writes.

use std::{
    collections::VecDeque,
    convert::Infallible,
    future::{Ready, ready},
    io,
    pin::Pin,
    task::{Context, Poll},
    time::Instant,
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
    wire::Splitter,
};

/// The versions of gossipsub, the latest first.
const VERSIONS: [StreamProtocol; 3] = [
    StreamProtocol::new("/meshsub/1.2.0"),
    StreamProtocol::new("/meshsub/1.1.0"),
    StreamProtocol::new("/meshsub/1.0.0"),
];

pub struct Handler {
    link: Option<Link>,
    inbound: Option<Stream>,
    /// What was read of the inbound stream and is not reported yet.
    received: Splitter,
    /// The inbound stream was reset, and the peer has to open another one by the time of `expected`.
    is_reset: bool,
    is_reading: bool,
    outbound: Outbound,
    /// Bytes for the outbound stream, each with the number of the router's bytes that they still stand for.
    pending: VecDeque<(Vec<u8>, usize)>,
    /// How many bytes of the first of them are sent.
    offset: usize,
    /// Bytes of the router that were sent and are not reported yet.
    sent: usize,
    /// Outbound streams that failed soon after they were opened, in a row.
    failures: u8,
    /// When the peer should have a stream here, see [`HandlerCommand::ExpectStream`].
    expected: Option<Delay>,
    events: VecDeque<HandlerEvent>,
}

enum Outbound {
    Closed,
    Opening,
    Open(Stream, Instant),
}

/// What the behaviour wants.
#[derive(Debug)]
pub enum HandlerCommand {
    Send(Vec<u8>),
    /// Read from the peer's stream, or stop reading.
    Read(bool),
    /// The peer has lost its other connections. If it opens no stream on this one, replace the outbound stream: js-libp2p opens
    /// one only in answer to a new stream or connection, and would stay silent.
    ExpectStream,
    /// Ask the peer for a sign of life, if it reads records.
    Ask,
}

/// What the handler reports.
#[derive(Debug)]
pub enum HandlerEvent {
    /// Whole RPCs, each behind its length.
    Received(Vec<u8>),
    /// The stream has taken so many bytes.
    Sent(usize),
    /// The outbound stream is open.
    Open { knows_idontwant: bool },
    /// The peer has opened a stream.
    Accepted,
    /// The outbound stream has ended, and what was to be sent is dropped.
    Lost,
    /// The connection has no gossipsub, or the peer keeps closing its streams.
    Unsupported,
    /// Nothing more can be read from the peer, which may not know that. The connection has to be closed.
    Deaf,
}

impl Handler {
    pub(super) fn new(link: Option<Link>, max_rpc_bytes: usize) -> Self {
        Handler {
            link,
            inbound: None,
            received: Splitter::new(max_rpc_bytes),
            is_reset: false,
            is_reading: true,
            outbound: Outbound::Closed,
            pending: VecDeque::new(),
            offset: 0,
            sent: 0,
            failures: 0,
            expected: None,
            events: VecDeque::new(),
        }
    }

    fn link(&mut self) -> Option<&mut Link> {
        self.link.as_mut().filter(|_| link::IS_BUILT)
    }

    /// Sends bytes of which the router knows nothing. They are not worth opening a stream.
    fn signal(&mut self, bytes: &[u8]) {
        if matches!(self.outbound, Outbound::Open(..)) {
            self.pending.push_back((bytes.to_vec(), 0));
        }
    }

    fn on_lost(&mut self) {
        if let Outbound::Open(_, opened) = self.outbound
            && opened.elapsed() > limits::PROMISE
        {
            self.failures = 0;
        }
        self.failures += 1;
        let is_hopeless = self.failures >= limits::STREAM_TRIES;
        self.close_outbound(if is_hopeless { HandlerEvent::Unsupported } else { HandlerEvent::Lost });
    }

    fn close_outbound(&mut self, why: HandlerEvent) {
        self.outbound = Outbound::Closed;
        self.pending.clear();
        self.link().map(Link::restart_outbound);
        self.offset = 0;
        self.sent = 0;
        self.events.push_back(why);
    }

    /// Writes what the stream takes, and reports it if more is waiting or it is enough for another write.
    fn write(&mut self, cx: &mut Context<'_>) {
        let before = self.sent;
        let mut result = Ok(());
        while let (Outbound::Open(stream, _), Some((bytes, owed))) =
            (&mut self.outbound, self.pending.front_mut())
        {
            match Pin::new(stream).poll_write(cx, &bytes[self.offset..]) {
                Poll::Ready(Ok(0)) => result = Err(io::ErrorKind::WriteZero.into()),
                Poll::Ready(Ok(count)) => {
                    self.offset += count;
                    // The last of the router's bytes count only when the last of these are sent.
                    let left = (bytes.len() - self.offset).min(*owed);
                    self.sent += std::mem::replace(owed, left) - left;
                    if self.offset == bytes.len() {
                        self.pending.pop_front();
                        self.offset = 0;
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
            return self.on_lost();
        }
        if self.sent > before && (!self.pending.is_empty() || self.sent >= limits::STREAM_WRITE / 2) {
            self.events.push_back(HandlerEvent::Sent(std::mem::take(&mut self.sent)));
        }
    }

    /// Reads what is there, up to about [`limits::STREAM_WRITE`], and reports whole RPCs.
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
                // The peer has ended it, and may open another one.
                Ok(0) => {}
                Ok(count) if self.received.push(&chunk[..count], &mut rpcs).is_ok() => continue,
                Ok(_) => is_readable = false,
                Err(_) => {
                    self.is_reset = true;
                    self.expected = Some(Delay::new(limits::STREAM_REPLACED));
                    cx.waker().wake_by_ref();
                }
            }
            self.inbound = None;
            self.received.reset();
        }
        if !rpcs.is_empty() {
            if let Some(link) = self.link() {
                rpcs = link.restore(rpcs);
                // Any bytes that wait are an answer, too.
                if std::mem::take(&mut link.is_asked) && self.pending.is_empty() {
                    self.signal(link::ANSWER);
                }
            }
            self.events.push_back(HandlerEvent::Received(rpcs));
        }
        if !is_readable {
            self.events.push_back(HandlerEvent::Deaf);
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
        if self.expected.take_if(|due| Pin::new(due).poll(cx).is_ready()).is_some() && self.inbound.is_none()
        {
            if self.is_reset {
                self.events.push_back(HandlerEvent::Deaf);
            } else if matches!(self.outbound, Outbound::Open(..)) {
                self.close_outbound(HandlerEvent::Lost);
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

    /// The swarm polls a handler after each event, so a wake-up would only poll the whole connection twice.
    fn on_behaviour_event(&mut self, command: HandlerCommand) {
        match command {
            HandlerCommand::Send(mut bytes) => {
                let owed = bytes.len();
                if let Some(link) = self.link() {
                    bytes = link.abridge(bytes, Instant::now());
                }
                self.pending.push_back((bytes, owed));
            }
            HandlerCommand::Ask => {
                if self.link().is_some_and(|link| link.reads_records()) {
                    self.signal(link::QUESTION);
                }
            }
            HandlerCommand::Read(is_reading) => self.is_reading = is_reading,
            HandlerCommand::ExpectStream => self.expected = Some(Delay::new(limits::STREAM_EXPECTED)),
        }
    }

    fn on_connection_event(&mut self, event: ConnectionEvent<Meshsub, Meshsub>) {
        match event {
            // A peer that lost its stream opens another one, and the older one is of no use.
            ConnectionEvent::FullyNegotiatedInbound(FullyNegotiatedInbound {
                protocol: (stream, _), ..
            }) => {
                self.inbound = Some(stream);
                self.received.reset();
                self.is_reset = false;
                self.link().map(Link::restart_inbound);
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
                StreamUpgradeError::Timeout | StreamUpgradeError::Io(_) => self.on_lost(),
                StreamUpgradeError::Apply(e) => match e {},
            },
            _ => {}
        }
    }
}

/// Negotiates a version of gossipsub.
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
