//! The connection handler for identify and ping. It keeps a list of tasks, one for each open stream and each
//! timer, and reports their results to the [`Behaviour`](super::Behaviour).
//!
//! A push is an identify message that a node sends unasked, after a change. warren's nodes also say in their
//! message whether their link is metered.

use std::{
    array,
    convert::Infallible,
    future::{Ready, ready},
    io,
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use futures::{AsyncReadExt, AsyncWriteExt, FutureExt, future::BoxFuture};
use libp2p::{
    InboundUpgrade, Multiaddr, PeerId, Stream, StreamProtocol,
    core::{UpgradeInfo, upgrade::ReadyUpgrade},
    ping::Failure,
    swarm::{
        ConnectionHandler, ConnectionHandlerEvent, StreamUpgradeError, SubstreamProtocol,
        handler::{
            ConnectionEvent, DialUpgradeError, FullyNegotiatedInbound, FullyNegotiatedOutbound,
            ProtocolsChange,
        },
    },
};
use warren_base::{bell::Bell, delay::Delay, logs, timeout::io_timeout};

use super::{
    EventKind, Shared,
    info::{self, Info},
};
use crate::{connections::limits, features, protocols::frame};

/// Maximum number of messages on one identify stream, as in go-libp2p.
const IDENTIFY_MESSAGES: usize = 10;

/// Timeout for sending or receiving one identify message.
const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum number of concurrent streams per connection for each of: answering pings, reading pushes, and
/// sending this node's identify message. The number is from libp2p's ping specification.
const UPKEEP_STREAMS: usize = 2;

/// The ping protocol, which every libp2p peer answers.
pub const PING: StreamProtocol = StreamProtocol::new(Kind::Ping.name());

/// Length of a ping's payload, as libp2p's ping protocol specifies.
const PING_BYTES: usize = 32;

/// The protocol of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The side that accepts the stream identifies itself.
    Identify,
    /// The side that opens the stream identifies itself.
    Push,
    Ping,
}

impl Kind {
    const fn name(self) -> &'static str {
        match self {
            Kind::Identify => "/ipfs/id/1.0.0",
            Kind::Push => "/ipfs/id/push/1.0.0",
            Kind::Ping => "/ipfs/ping/1.0.0",
        }
    }
}

/// Command to push this node's identify message to the peer.
#[derive(Debug)]
pub struct Push;

/// Runs identify and ping on one connection.
pub struct Handler {
    /// State that is shared with the behaviour, including this node's current identify message.
    shared: Shared,
    peer: PeerId,
    /// Where this node sees the peer.
    remote: Multiaddr,
    /// The protocols that this node accepts on this connection.
    protocols: Vec<StreamProtocol>,
    /// Whether the peer has requested this node's identify message, and must therefore be notified of
    /// changes.
    has_peer_asked: bool,
    /// The version of this node's message that the peer has. `None` if it may have missed a push.
    sent_version: Option<u32>,
    is_relayed: bool,
    /// The peer's merged information, kept because a push may omit unchanged fields. `None` before its first
    /// response. Its `is_metered` is `Some` only if the peer is a warren node.
    peer_info: Option<Info>,
    ping_interval: Duration,
    /// Whether the last ping failed.
    has_last_ping_failed: bool,
    /// The outbound streams to request.
    streams_to_open: Vec<Kind>,
    /// Whether a stream for a push is queued or being opened.
    is_pushing: bool,
    /// The events that wait to be reported to the behaviour.
    events: Vec<EventKind>,
    /// The running tasks, the oldest first. A task has a kind if the peer can cause any number of such tasks,
    /// so that `start` has to limit them.
    tasks: Vec<(Option<Kind>, BoxFuture<'static, Outcome>)>,
    /// Signals that a task was woken. Without it, the connection would poll all tasks for every message.
    bell: Bell,
}

/// The result of a task.
enum Outcome {
    Done,
    /// This node's message could not be sent.
    SendFailed,
    /// A timer expired: a stream of this kind is due.
    Due(Kind),
    /// A ping on this stream has ended, with its round-trip time or an error.
    Pinged(Stream, io::Result<Duration>),
    /// The next identify message of the peer was read, or could not be.
    Read(Box<Reading>, io::Result<Vec<u8>>),
}

/// A stream on which the peer identifies itself. go-libp2p does so in several messages.
struct Reading {
    stream: Stream,
    kind: Kind,
    messages: usize,
    info: Info,
}

impl Handler {
    pub(super) fn new(
        shared: Shared,
        peer: PeerId,
        remote: Multiaddr,
        ping_interval: Duration,
        is_relayed: bool,
    ) -> Self {
        Handler {
            shared,
            peer,
            remote,
            protocols: Vec::new(),
            has_peer_asked: false,
            sent_version: None,
            is_relayed,
            peer_info: None,
            ping_interval,
            has_last_ping_failed: false,
            streams_to_open: vec![Kind::Ping, Kind::Identify],
            is_pushing: false,
            events: Vec::new(),
            tasks: Vec::new(),
            bell: Bell::new(),
        }
    }

    /// Starts a task. If there are too many of this `kind`, the oldest is dropped: the peer would not open a
    /// new stream if the old one still worked.
    fn start(&mut self, kind: Option<Kind>, task: BoxFuture<'static, Outcome>) {
        let mut of_same_kind = (0..self.tasks.len()).filter(|at| kind.is_some() && self.tasks[*at].0 == kind);
        if let Some(oldest) = of_same_kind.next()
            && of_same_kind.count() + 1 == UPKEEP_STREAMS
        {
            logs::debug!("{} has too many streams of identify or ping: the oldest is dropped", self.peer);
            drop(self.tasks.remove(oldest));
        }
        self.tasks.push((kind, task));
        self.bell.waker.wake_by_ref();
    }

    fn open_later(&mut self, kind: Kind, wait: Duration) {
        self.start(None, Delay::new(wait).map(move |()| Outcome::Due(kind)).boxed());
    }

    fn push(&mut self) {
        self.sent_version = None;
        if !std::mem::replace(&mut self.is_pushing, true) {
            self.streams_to_open.push(Kind::Push);
        }
    }

    fn on_stream(&mut self, kind: Kind, mut stream: Stream, is_inbound: bool) {
        match (kind, is_inbound) {
            (Kind::Identify, true) | (Kind::Push, false) => {
                if is_inbound {
                    self.has_peer_asked = true;
                } else {
                    self.is_pushing = false;
                }
                self.sent_version = Some(self.shared.lock().version);
                let message = self.shared.lock().message.clone();
                let frame = info::frame(message, &self.protocols, &self.remote);
                let send = async move {
                    stream.write_all(&frame).await?;
                    stream.close().await
                };
                let outcome = |sent: io::Result<()>| sent.map_or(Outcome::SendFailed, |()| Outcome::Done);
                self.start(Some(Kind::Identify), io_timeout(IDENTIFY_TIMEOUT, send).map(outcome).boxed());
            }
            (Kind::Identify | Kind::Push, _) => {
                self.read(Box::new(Reading { stream, kind, messages: 0, info: Info::default() }));
            }
            (Kind::Ping, _) => {
                stream.ignore_for_keep_alive();
                if is_inbound {
                    self.start(Some(kind), echo(stream).map(|_| Outcome::Done).boxed());
                } else {
                    self.ping_after(Duration::ZERO, stream);
                }
            }
        }
    }

    fn read(&mut self, mut reading: Box<Reading>) {
        // Only pushes need a limit, since the peer decides how many there are.
        let kind = (reading.kind == Kind::Push).then_some(Kind::Push);
        let task = async move {
            let message = frame::read_bytes(&mut reading.stream, limits::IDENTIFY_READ_BYTES);
            let message = io_timeout(IDENTIFY_TIMEOUT, message).await;
            Outcome::Read(reading, message)
        };
        self.start(kind, task.boxed());
    }

    /// Handles an identify message. Each message takes effect at once, since not every peer closes its
    /// stream.
    fn on_message(&mut self, mut reading: Box<Reading>, message: io::Result<Vec<u8>>) -> io::Result<()> {
        let message = match message {
            // After the first message, the end of the stream or a timeout only means that no more follow.
            Err(error) if reading.messages > 0 && error.kind() != io::ErrorKind::InvalidData => return Ok(()),
            message => message?,
        };
        reading.messages += 1;
        if reading.messages > IDENTIFY_MESSAGES {
            return Err(io::Error::other("the peer sent too many messages"));
        }
        let added = reading.info.add(&message, &self.peer, &self.shared.lock().networks);
        let has_known_field = added.ok_or_else(frame::malformed)?;
        let starts_answer = reading.kind == Kind::Identify && reading.messages == 1;
        // An answer is complete, so it replaces what is known. A push only updates the fields that it has.
        if starts_answer {
            let observed = self.peer_info.take().and_then(|known| known.observed);
            self.peer_info = Some(Info { observed, ..Info::default() });
        }
        if let Some(known) = &mut self.peer_info
            && (has_known_field || starts_answer)
        {
            known.update(&reading.info);
            let is_metered = known.is_metered == Some(true);
            if is_metered {
                self.ping_interval = self.ping_interval.max(limits::RARE_PING_INTERVAL);
            }
            if features::QUIC {
                // Decide whether QUIC dials of the peer offer to send keep-alives only rarely. They do if the
                // peer is metered. They also do if it is a warren node, which supports that, and is relayed,
                // since the next dial is then a hole punch.
                let offers_rare_keep_alives = is_metered || (self.is_relayed && known.is_metered.is_some());
                self.shared.lock().handshakes.set_offers_rare_keep_alives(self.peer, offers_rare_keep_alives);
            }
            if let Some(addr) =
                reading.info.observed.take().filter(|addr| known.observed.as_ref() != Some(addr))
            {
                known.observed = Some(addr.clone());
                self.events.push(EventKind::Observed(addr));
            }
            self.events.push(EventKind::Identified(known.introduction.clone()));
        }
        self.read(reading);
        Ok(())
    }

    fn ping_after(&mut self, wait: Duration, mut stream: Stream) {
        let task = async move {
            if !wait.is_zero() {
                Delay::new(wait).await;
            }
            let result = io_timeout(limits::PING_TIMEOUT, ping(&mut stream)).await;
            Outcome::Pinged(stream, result)
        };
        self.start(None, task.boxed());
    }

    /// Handles a failed ping. The first failure is not reported, since some peers answer only one ping per
    /// stream.
    fn on_ping_failure(&mut self, error: io::Error, pause: Duration) {
        if std::mem::replace(&mut self.has_last_ping_failed, true) {
            self.events.push(EventKind::Pinged(Err(match error.kind() {
                io::ErrorKind::TimedOut => Failure::Timeout,
                _ => Failure::Other { error: Box::new(error) },
            })));
        }
        self.open_later(Kind::Ping, pause);
    }

    /// Handles a failure to open a stream.
    fn on_open_failure(&mut self, kind: Kind, error: StreamUpgradeError<Infallible>) {
        let error = match error {
            StreamUpgradeError::NegotiationFailed if kind == Kind::Ping => {
                return self.events.push(EventKind::Pinged(Err(Failure::Unsupported)));
            }
            StreamUpgradeError::NegotiationFailed => {
                io::Error::other("the peer does not support this protocol")
            }
            StreamUpgradeError::Timeout => io::ErrorKind::TimedOut.into(),
            StreamUpgradeError::Io(error) => error,
        };
        match kind {
            Kind::Identify => self.on_unidentified(&error),
            // `sent_version` stays `None`, so the peer learns of the change at the next identify interval.
            Kind::Push => self.is_pushing = false,
            Kind::Ping => self.on_ping_failure(error, Duration::ZERO),
        }
    }

    fn on_unidentified(&self, error: &io::Error) {
        logs::info!("{} does not identify itself, so its protocols are not known: {error}", self.peer);
    }

    fn on_outcome(&mut self, outcome: Outcome) {
        match outcome {
            Outcome::Done => {}
            Outcome::SendFailed => self.sent_version = None,
            // A warren node pushes its changes, so it is not asked again. This node pushes its own message
            // instead, if the peer lacks the current version.
            Outcome::Due(Kind::Identify)
                if self.peer_info.as_ref().is_some_and(|known| known.is_metered.is_some()) =>
            {
                self.open_later(Kind::Identify, limits::IDENTIFY_INTERVAL);
                if self.sent_version != Some(self.shared.lock().version) {
                    self.push();
                }
            }
            Outcome::Due(kind) => self.streams_to_open.push(kind),
            Outcome::Pinged(stream, Ok(rtt)) => {
                self.has_last_ping_failed = false;
                self.events.push(EventKind::Pinged(Ok(rtt)));
                self.ping_after(self.ping_interval, stream);
            }
            Outcome::Pinged(_, Err(error)) => self.on_ping_failure(error, self.ping_interval),
            Outcome::Read(reading, message) => {
                if let Err(error) = self.on_message(reading, message) {
                    self.on_unidentified(&error);
                }
            }
        }
    }

    /// Polls the tasks until one ends.
    fn poll_tasks(&mut self) -> Poll<Outcome> {
        for (at, (_, task)) in self.tasks.iter_mut().enumerate() {
            if let Poll::Ready(outcome) = task.poll_unpin(&mut Context::from_waker(&self.bell.waker)) {
                drop(self.tasks.remove(at));
                // The others are yet to be polled.
                self.bell.waker.wake_by_ref();
                return Poll::Ready(outcome);
            }
        }
        Poll::Pending
    }
}

impl ConnectionHandler for Handler {
    type FromBehaviour = Push;
    type ToBehaviour = EventKind;
    type InboundProtocol = Kinds;
    type OutboundProtocol = ReadyUpgrade<StreamProtocol>;
    type InboundOpenInfo = ();
    type OutboundOpenInfo = Kind;

    fn listen_protocol(&self) -> SubstreamProtocol<Kinds> {
        SubstreamProtocol::new(Kinds, ())
    }

    fn poll(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<ConnectionHandlerEvent<Self::OutboundProtocol, Kind, EventKind>> {
        loop {
            if let Some(event) = self.events.pop() {
                return Poll::Ready(ConnectionHandlerEvent::NotifyBehaviour(event));
            }
            if let Some(kind) = self.streams_to_open.pop() {
                if kind == Kind::Identify {
                    self.open_later(kind, limits::IDENTIFY_INTERVAL);
                }
                let protocol =
                    SubstreamProtocol::new(ReadyUpgrade::new(StreamProtocol::new(kind.name())), kind);
                return Poll::Ready(ConnectionHandlerEvent::OutboundSubstreamRequest { protocol });
            }
            ready!(self.bell.poll(cx));
            let outcome = ready!(self.poll_tasks());
            self.on_outcome(outcome);
        }
    }

    fn on_behaviour_event(&mut self, _: Push) {
        self.push();
    }

    fn on_connection_event(&mut self, event: ConnectionEvent<Kinds, Self::OutboundProtocol, (), Kind>) {
        match event {
            ConnectionEvent::FullyNegotiatedInbound(FullyNegotiatedInbound {
                protocol: (stream, kind),
                ..
            }) => {
                self.on_stream(kind, stream, true);
            }
            ConnectionEvent::FullyNegotiatedOutbound(FullyNegotiatedOutbound { protocol, info }) => {
                self.on_stream(info, protocol, false);
            }
            ConnectionEvent::DialUpgradeError(DialUpgradeError { info, error }) => {
                self.on_open_failure(info, error)
            }
            ConnectionEvent::LocalProtocolsChange(change) => {
                match change {
                    ProtocolsChange::Added(names) => self.protocols.extend(names.cloned()),
                    ProtocolsChange::Removed(names) => {
                        for name in names {
                            self.protocols.retain(|own| own != name);
                        }
                    }
                }
                if self.has_peer_asked {
                    self.push();
                }
            }
            _ => {}
        }
    }
}

/// Sends one ping on a stream of its own.
pub async fn ping_once(mut stream: Stream) -> io::Result<()> {
    ping(&mut stream).await?;
    stream.close().await
}

/// Sends a ping, and returns the time until it is back.
pub async fn ping(stream: &mut Stream) -> io::Result<Duration> {
    let mut sent = [0; PING_BYTES];
    let mut returned = [0; PING_BYTES];
    sent.fill_with(|| fastrand::u8(..));
    stream.write_all(&sent).await?;
    stream.flush().await?;
    let start = Instant::now();
    stream.read_exact(&mut returned).await?;
    if returned == sent { Ok(start.elapsed()) } else { Err(frame::malformed()) }
}

/// Echoes pings until the stream closes. The stream's flow control limits how many are handled in one poll.
async fn echo(mut stream: Stream) -> io::Result<Infallible> {
    let mut bytes = [0; PING_BYTES];
    loop {
        stream.read_exact(&mut bytes).await?;
        stream.write_all(&bytes).await?;
        stream.flush().await?;
    }
}

/// Negotiates any [`Kind`].
pub struct Kinds;

impl AsRef<str> for Kind {
    fn as_ref(&self) -> &str {
        self.name()
    }
}

impl UpgradeInfo for Kinds {
    type Info = Kind;
    type InfoIter = array::IntoIter<Kind, 3>;

    fn protocol_info(&self) -> Self::InfoIter {
        [Kind::Identify, Kind::Push, Kind::Ping].into_iter()
    }
}

impl InboundUpgrade<Stream> for Kinds {
    type Output = (Stream, Kind);
    type Error = Infallible;
    type Future = Ready<Result<Self::Output, Infallible>>;

    fn upgrade_inbound(self, stream: Stream, kind: Kind) -> Self::Future {
        ready(Ok((stream, kind)))
    }
}
