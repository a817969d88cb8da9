//! The relay server's `ConnectionHandler`. It reads the peer's requests, offers inbound circuits to the peer,
//! and forwards the circuits whose source is this peer. The behaviour decides which requests are granted.
//!
//! The source of a circuit requests it on a HOP stream, and the relay offers it to the target on a STOP
//! stream.

use std::{
    collections::VecDeque,
    task::{Context, Poll},
};

use futures::{
    FutureExt, StreamExt,
    future::{self, BoxFuture},
    io::AsyncWriteExt,
    stream::FuturesUnordered,
};
use libp2p::{
    PeerId, StreamProtocol,
    core::upgrade::{DeniedUpgrade, ReadyUpgrade},
    swarm::{
        ConnectionHandler, ConnectionHandlerEvent, Stream, SubstreamProtocol,
        derive_prelude::Either,
        handler::{ConnectionEvent, DialUpgradeError, FullyNegotiatedInbound, FullyNegotiatedOutbound},
    },
};
use warren_base::{logs, timeout::timeout};

use super::{
    budget::Meter,
    circuit,
    message::{self, HopRequest},
    quota::CircuitId,
};
use crate::relay::{HOP, RelayLimits as Limits, STOP, limits};

/// The relay server's handler of one connection.
pub struct Handler {
    limits: Limits,
    /// Whether the peer may send requests on this connection.
    is_serving: bool,
    /// Running message exchanges and circuits.
    tasks: FuturesUnordered<BoxFuture<'static, TaskResult>>,
    /// Number of requests that are being read or answered, up to [`limits::RELAY_REQUESTS`]. A request counts
    /// until its response is written, or until its circuit begins.
    requests: usize,
    /// Circuits to offer, each on a new stream.
    offers: VecDeque<CircuitOffer>,
    /// Events that wait to be passed to the behaviour.
    events: VecDeque<HandlerEvent>,
}

/// A circuit to offer to the peer: a STOP CONNECT.
#[derive(Clone, Copy, Debug)]
pub struct CircuitOffer {
    pub(super) circuit: CircuitId,
    pub(super) source: PeerId,
}

/// A command from the behaviour to the handler.
#[derive(Debug)]
pub enum HandlerCommand {
    /// Start or stop accepting requests.
    Serve(bool),
    /// Write this response, and close the stream.
    Respond(Stream, Vec<u8>),
    /// Offer the peer a circuit.
    Offer(CircuitOffer),
    /// The target accepted the circuit: report that to the source, and forward. `meter` charges the data to
    /// the hourly budget of the source's network. `is_small` is set for the circuit of an invited peer.
    Forward { circuit: CircuitId, source: Stream, target: Stream, meter: Box<Meter>, is_small: bool },
}

/// An event from the handler to the behaviour.
#[derive(Debug)]
pub enum HandlerEvent {
    /// The peer sent a request.
    Request(Stream, HopRequest),
    /// The peer accepted a circuit on this stream. `None` if it refused, or the offer failed.
    OfferAnswered(CircuitId, Option<Stream>),
    /// A circuit has ended.
    Ended(CircuitId),
}

/// The result of a task.
enum TaskResult {
    /// A request was read.
    Event(HandlerEvent),
    /// A response was written, or the request was malformed.
    Responded,
    OfferAnswered(CircuitId, Option<Stream>),
    Ended(CircuitId),
}

impl Handler {
    pub(super) fn new(limits: Limits, is_serving: bool) -> Self {
        Self {
            limits,
            is_serving,
            tasks: FuturesUnordered::new(),
            requests: 0,
            offers: VecDeque::new(),
            events: VecDeque::new(),
        }
    }

    /// Starts reading a request from a new HOP stream.
    fn on_inbound(&mut self, mut stream: Stream) {
        if self.requests >= limits::RELAY_REQUESTS {
            logs::debug!("refused a request: more than {} at once on one connection", limits::RELAY_REQUESTS);
            return;
        }
        self.requests += 1;
        let task = async move {
            match message::read_request(&mut stream).await {
                Ok(request) => TaskResult::Event(HandlerEvent::Request(stream, request)),
                Err(status) => {
                    respond(&mut stream, &message::refused(status)).await;
                    TaskResult::Responded
                }
            }
        };
        self.tasks.push(with_timeout(task, TaskResult::Responded).boxed());
    }

    /// Offers a circuit to the peer on a new STOP stream.
    fn on_outbound(&mut self, mut stream: Stream, CircuitOffer { circuit, source }: CircuitOffer) {
        let stop_connect = message::stop_connect(source, &self.limits);
        let task = async move {
            let is_sent = async {
                stream.write_all(&stop_connect).await.ok()?;
                stream.flush().await.ok()
            };
            let is_accepted = is_sent.await.is_some() && message::read_accepted(&mut stream).await;
            TaskResult::OfferAnswered(circuit, is_accepted.then_some(stream))
        };
        self.tasks.push(with_timeout(task, TaskResult::OfferAnswered(circuit, None)).boxed());
    }

    /// Confirms a circuit to its source, and forwards its data until it ends.
    fn forward(
        &mut self,
        circuit: CircuitId,
        mut source: Stream,
        mut target: Stream,
        meter: Meter,
        is_small: bool,
    ) {
        // Only the circuits of room members and of peers that are exempt from budgets become bulk streams,
        // which may use larger windows and thus more memory.
        if !meter.is_of_stranger() && !is_small {
            crate::unread::bulk::mark_bulk(&mut source);
            crate::unread::bulk::mark_bulk(&mut target);
        }
        // Only the source learns the limits of a small circuit. The target would take them for the limits of
        // all its circuits at this relay.
        let limits = if is_small { Limits::FOR_INVITED } else { self.limits };
        let task = async move {
            let connected = message::connected(&limits);
            let written = async {
                source.write_all(&connected).await?;
                source.flush().await
            };
            match with_timeout(written, Err(std::io::ErrorKind::TimedOut.into())).await {
                Ok(()) => {
                    let (bytes, reason) = circuit::forward(source, target, &limits, meter).await;
                    logs::debug!("circuit {circuit} ended after {bytes} bytes: {reason}");
                }
                Err(e) => logs::debug!("circuit {circuit} ended before it began: {e}"),
            }
            TaskResult::Ended(circuit)
        };
        self.tasks.push(task.boxed());
    }
}

impl ConnectionHandler for Handler {
    type FromBehaviour = HandlerCommand;
    type ToBehaviour = HandlerEvent;
    type InboundProtocol = Either<ReadyUpgrade<StreamProtocol>, DeniedUpgrade>;
    type InboundOpenInfo = ();
    type OutboundProtocol = ReadyUpgrade<StreamProtocol>;
    type OutboundOpenInfo = CircuitOffer;

    fn listen_protocol(&self) -> SubstreamProtocol<Self::InboundProtocol> {
        let upgrade =
            if self.is_serving { Either::Left(ReadyUpgrade::new(HOP)) } else { Either::Right(DeniedUpgrade) };
        SubstreamProtocol::new(upgrade, ())
    }

    fn connection_keep_alive(&self) -> bool {
        !self.tasks.is_empty()
    }

    fn on_behaviour_event(&mut self, command: HandlerCommand) {
        match command {
            HandlerCommand::Serve(is_serving) => self.is_serving = is_serving,
            HandlerCommand::Respond(mut stream, bytes) => {
                let task = async move {
                    respond(&mut stream, &bytes).await;
                    TaskResult::Responded
                };
                self.tasks.push(with_timeout(task, TaskResult::Responded).boxed());
            }
            HandlerCommand::Offer(offer) => self.offers.push_back(offer),
            HandlerCommand::Forward { circuit, source, target, meter, is_small } => {
                self.requests = self.requests.saturating_sub(1);
                self.forward(circuit, source, target, *meter, is_small);
            }
        }
    }

    fn on_connection_event(
        &mut self,
        event: ConnectionEvent<Self::InboundProtocol, Self::OutboundProtocol, (), CircuitOffer>,
    ) {
        match event {
            ConnectionEvent::FullyNegotiatedInbound(FullyNegotiatedInbound {
                protocol: future::Either::Left(stream),
                ..
            }) => self.on_inbound(stream),
            ConnectionEvent::FullyNegotiatedOutbound(FullyNegotiatedOutbound { protocol, info }) => {
                self.on_outbound(protocol, info);
            }
            ConnectionEvent::DialUpgradeError(DialUpgradeError { info, error }) => {
                logs::debug!("cannot offer circuit {}: {error}", info.circuit);
                self.events.push_back(HandlerEvent::OfferAnswered(info.circuit, None));
            }
            _ => {}
        }
    }

    fn poll(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<ConnectionHandlerEvent<Self::OutboundProtocol, CircuitOffer, HandlerEvent>> {
        if let Some(offer) = self.offers.pop_front() {
            let protocol = SubstreamProtocol::new(ReadyUpgrade::new(STOP), offer);
            return Poll::Ready(ConnectionHandlerEvent::OutboundSubstreamRequest { protocol });
        }
        if let Some(event) = self.events.pop_front() {
            return Poll::Ready(ConnectionHandlerEvent::NotifyBehaviour(event));
        }
        while let Poll::Ready(Some(done)) = self.tasks.poll_next_unpin(cx) {
            let event = match done {
                TaskResult::Event(event) => event,
                TaskResult::Responded => {
                    self.requests = self.requests.saturating_sub(1);
                    continue;
                }
                TaskResult::OfferAnswered(circuit, stream) => HandlerEvent::OfferAnswered(circuit, stream),
                TaskResult::Ended(circuit) => HandlerEvent::Ended(circuit),
            };
            return Poll::Ready(ConnectionHandlerEvent::NotifyBehaviour(event));
        }
        Poll::Pending
    }
}

/// Writes the last message on a stream. If that fails, the peer notices it, too.
async fn respond(stream: &mut Stream, bytes: &[u8]) {
    if stream.write_all(bytes).await.is_ok() {
        let _ = stream.close().await;
    }
}

/// Waits for one step of a negotiation. Returns `timeout_result` after [`limits::RELAY_STEP_TIMEOUT`].
async fn with_timeout<T>(step: impl Future<Output = T>, timeout_result: T) -> T {
    timeout(limits::RELAY_STEP_TIMEOUT, step).await.unwrap_or(timeout_result)
}

impl std::fmt::Debug for Handler {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Handler").field("requests", &self.requests).finish_non_exhaustive()
    }
}
