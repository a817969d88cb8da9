//! The part in each connection: a task for each stream, and for each wait.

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
    News, Shared,
    info::{self, Info},
};
use crate::{connections::limits, features, protocols::frame};

/// Each peer answers it, whatever program it runs.
pub const PING: StreamProtocol = StreamProtocol::new(Kind::Ping.name());

const PING_BYTES: usize = 32;

/// The protocol of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Who accepts the stream identifies itself.
    Identify,
    /// Who opens it does.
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

/// Tell the peer of this node's addresses.
#[derive(Debug)]
pub struct Push;

pub struct Handler {
    shared: Shared,
    peer: PeerId,
    /// Where this node sees the peer.
    remote: Multiaddr,
    /// Those that this node accepts on this connection.
    protocols: Vec<StreamProtocol>,
    /// The peer has asked who this node is, so it has to be told of changes.
    has_answered: bool,
    /// The edition of this node's message that the peer has. `None`: it may have missed a push.
    told: Option<u32>,
    is_relayed: bool,
    /// What the peer has said, since a push may leave out what is unchanged. `None` before its first answer.
    known: Option<Info>,
    ping_interval: Duration,
    /// The last ping has failed.
    has_failed: bool,
    /// The streams to request, and whether one for a push is wanted or requested.
    wanted: Vec<Kind>,
    is_pushing: bool,
    news: Vec<News>,
    /// The oldest first, each with the kind of its stream if that is one of those whose number the peer decides.
    tasks: Vec<(Option<Kind>, BoxFuture<'static, Outcome>)>,
    /// Rings for the tasks, which the connection would poll for each message otherwise.
    bell: Bell,
}

/// How a task ends.
enum Outcome {
    Done,
    /// This node's message could not be sent.
    Untold,
    /// It is time to open a stream.
    Due(Kind),
    Pinged(Stream, io::Result<Duration>),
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
            has_answered: false,
            told: None,
            is_relayed,
            known: None,
            ping_interval,
            has_failed: false,
            wanted: vec![Kind::Ping, Kind::Identify],
            is_pushing: false,
            news: Vec::new(),
            tasks: Vec::new(),
            bell: Bell::new(),
        }
    }

    /// Of too many tasks of a `kind`, the oldest ends: the peer would not open a new stream if the old one served.
    fn start(&mut self, kind: Option<Kind>, task: BoxFuture<'static, Outcome>) {
        let mut same = (0..self.tasks.len()).filter(|at| kind.is_some() && self.tasks[*at].0 == kind);
        if let Some(oldest) = same.next()
            && same.count() + 1 == limits::UPKEEP_STREAMS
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
        self.told = None;
        if !std::mem::replace(&mut self.is_pushing, true) {
            self.wanted.push(Kind::Push);
        }
    }

    fn on_stream(&mut self, kind: Kind, mut stream: Stream, is_inbound: bool) {
        match (kind, is_inbound) {
            (Kind::Identify, true) | (Kind::Push, false) => {
                self.has_answered |= is_inbound;
                self.is_pushing &= is_inbound;
                self.told = Some(self.shared.lock().edition);
                let message = self.shared.lock().message.clone();
                let frame = info::frame(message, &self.protocols, &self.remote);
                let send = async move {
                    stream.write_all(&frame).await?;
                    stream.close().await
                };
                let outcome = |sent: io::Result<()>| sent.map_or(Outcome::Untold, |()| Outcome::Done);
                self.start(
                    Some(Kind::Identify),
                    io_timeout(limits::IDENTIFY_TIMEOUT, send).map(outcome).boxed(),
                );
            }
            (Kind::Identify | Kind::Push, _) => {
                self.read(Box::new(Reading { stream, kind, messages: 0, info: Info::default() }));
            }
            (Kind::Ping, _) => {
                stream.ignore_for_keep_alive();
                match is_inbound {
                    true => self.start(Some(kind), echo(stream).map(|_| Outcome::Done).boxed()),
                    false => self.ping_after(Duration::ZERO, stream),
                }
            }
        }
    }

    fn read(&mut self, mut reading: Box<Reading>) {
        let kind = Some(reading.kind).filter(|kind| *kind == Kind::Push);
        let task = async move {
            let message = frame::read_bytes(&mut reading.stream, limits::IDENTIFY_READ_BYTES);
            let message = io_timeout(limits::IDENTIFY_TIMEOUT, message).await;
            Outcome::Read(reading, message)
        };
        self.start(kind, task.boxed());
    }

    /// Each message counts at once, since not every peer ends its stream.
    fn on_message(&mut self, mut reading: Box<Reading>, message: io::Result<Vec<u8>>) -> io::Result<()> {
        let message = match message {
            Err(error) if reading.messages > 0 && error.kind() != io::ErrorKind::InvalidData => return Ok(()),
            message => message?,
        };
        reading.messages += 1;
        if reading.messages > limits::IDENTIFY_MESSAGES {
            return Err(io::Error::other("the peer sent too many messages"));
        }
        let added = reading.info.add(&message, &self.peer, &self.shared.lock().networks);
        let has_news = added.ok_or_else(frame::malformed)?;
        let is_answer = reading.kind == Kind::Identify;
        if is_answer && reading.messages == 1 {
            let observed = self.known.take().and_then(|known| known.observed);
            self.known = Some(Info { observed, ..Info::default() });
        }
        if let Some(known) = self.known.as_mut().filter(|_| has_news || is_answer && reading.messages == 1) {
            known.update(&reading.info);
            let is_metered = known.is_metered == Some(true);
            if is_metered {
                self.ping_interval = self.ping_interval.max(limits::RARE_PING_INTERVAL);
            }
            if features::QUIC {
                // The next dial of a relayed peer is a hole punch.
                let is_patient = is_metered || self.is_relayed && known.is_metered.is_some();
                self.shared.lock().handshakes.set_patient(self.peer, is_patient);
            }
            if let Some(addr) =
                reading.info.observed.take().filter(|addr| known.observed.as_ref() != Some(addr))
            {
                known.observed = Some(addr.clone());
                self.news.push(News::Observed(addr));
            }
            self.news.push(News::Identified(known.introduction.clone()));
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

    /// One failure is forgiven: some peers answer only one ping on a stream.
    fn on_ping_failure(&mut self, error: io::Error, pause: Duration) {
        if std::mem::replace(&mut self.has_failed, true) {
            self.news.push(News::Pinged(Err(match error.kind() {
                io::ErrorKind::TimedOut => Failure::Timeout,
                _ => Failure::Other { error: Box::new(error) },
            })));
        }
        self.open_later(Kind::Ping, pause);
    }

    /// A stream could not be opened.
    fn on_refusal(&mut self, kind: Kind, error: StreamUpgradeError<Infallible>) {
        let error = match error {
            StreamUpgradeError::NegotiationFailed if kind == Kind::Ping => {
                return self.news.push(News::Pinged(Err(Failure::Unsupported)));
            }
            StreamUpgradeError::NegotiationFailed => {
                io::Error::other("the peer does not support this protocol")
            }
            StreamUpgradeError::Timeout => io::ErrorKind::TimedOut.into(),
            StreamUpgradeError::Io(error) => error,
        };
        match kind {
            Kind::Identify => self.on_unidentified(&error),
            // The peer learns it at the next interval.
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
            Outcome::Untold => self.told = None,
            Outcome::Due(Kind::Identify)
                if self.known.as_ref().is_some_and(|known| known.is_metered.is_some()) =>
            {
                self.open_later(Kind::Identify, limits::IDENTIFY_INTERVAL);
                if self.told != Some(self.shared.lock().edition) {
                    self.push();
                }
            }
            Outcome::Due(kind) => self.wanted.push(kind),
            Outcome::Pinged(stream, Ok(rtt)) => {
                self.has_failed = false;
                self.news.push(News::Pinged(Ok(rtt)));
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
    type ToBehaviour = News;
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
    ) -> Poll<ConnectionHandlerEvent<Self::OutboundProtocol, Kind, News>> {
        loop {
            if let Some(news) = self.news.pop() {
                return Poll::Ready(ConnectionHandlerEvent::NotifyBehaviour(news));
            }
            if let Some(kind) = self.wanted.pop() {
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
                self.on_refusal(info, error)
            }
            ConnectionEvent::LocalProtocolsChange(change) => {
                match change {
                    ProtocolsChange::Added(names) => names.for_each(|name| self.protocols.push(name.clone())),
                    ProtocolsChange::Removed(names) => {
                        names.for_each(|name| self.protocols.retain(|own| own != name))
                    }
                }
                if self.has_answered {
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
pub(super) async fn ping(stream: &mut Stream) -> io::Result<Duration> {
    let mut sent = [0; PING_BYTES];
    let mut returned = [0; PING_BYTES];
    sent.fill_with(|| fastrand::u8(..));
    stream.write_all(&sent).await?;
    stream.flush().await?;
    let start = Instant::now();
    stream.read_exact(&mut returned).await?;
    if returned == sent { Ok(start.elapsed()) } else { Err(frame::malformed()) }
}

/// Returns pings until the stream ends. The flow control of the stream bounds how many that are in one go.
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
