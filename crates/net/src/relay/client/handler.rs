//! The relay client's `ConnectionHandler`. It sends the behaviour's requests for reservations and circuits
//! (HOP), and accepts the circuits that the relay offers (STOP).
//!
//! HOP and STOP are the two stream protocols of circuit relay v2.

use std::{
    collections::VecDeque,
    io,
    task::{Context, Poll, Waker},
    time::SystemTime,
};

use futures::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use libp2p::{
    PeerId, Stream, StreamProtocol,
    core::{transport::ListenerId, upgrade::ReadyUpgrade},
    swarm::{
        ConnectionHandler, ConnectionHandlerEvent, StreamUpgradeError, SubstreamProtocol,
        handler::{ConnectionEvent, DialUpgradeError, FullyNegotiatedInbound, FullyNegotiatedOutbound},
    },
};
use warren_base::{logs, task::wake, timeout::timeout};

use super::{
    DialReply, Error,
    wire::{self, ReservationInfo},
};
use crate::{
    CircuitLimit,
    relay::{HOP, STOP, limits},
};

/// The handler of one connection to a peer that may be a relay.
pub struct Handler {
    /// Requests to send, each on a new stream.
    requests: VecDeque<HopRequest>,
    tasks: FuturesUnordered<BoxFuture<'static, Option<HandlerEvent>>>,
    /// Number of inbound circuits that are being negotiated.
    offers_in_progress: usize,
    /// Whether the relay granted a reservation over this connection. That keeps the connection alive.
    is_reserved: bool,
    /// Whether there is a reservation at the relay over any connection, so that circuits are accepted.
    accepts_circuits: bool,
    waker: Option<Waker>,
}

/// A request to send to the relay.
#[derive(Debug)]
pub enum HopRequest {
    /// Make or renew the reservation of this listener.
    Reserve(ListenerId),
    /// Make a circuit to this peer, and send its stream or the error on the channel.
    Connect(PeerId, DialReply),
}

/// A command from the behaviour to the handler.
#[derive(Debug)]
pub enum HandlerCommand {
    Request(HopRequest),
    /// Accept inbound circuits, because there is a reservation at the relay over some connection.
    AcceptCircuits,
    /// The reservation is not needed any more.
    Release,
}

/// An event from the handler to the behaviour.
#[derive(Debug)]
pub enum HandlerEvent {
    /// A request for a reservation has finished.
    Reservation(ListenerId, Result<ReservationInfo, Error>),
    /// An inbound circuit from `peer` was accepted.
    Circuit { peer: PeerId, stream: Stream, limit: CircuitLimit },
    /// The relay made a circuit that this node asked for.
    Connected(CircuitLimit),
    /// An inbound circuit was rejected, or failed during negotiation.
    CircuitFailed,
}

impl HopRequest {
    /// Fails a request for which no stream could be opened. Returns the event for the behaviour, if any.
    fn fail(self, error: Error) -> Option<HandlerEvent> {
        match self {
            HopRequest::Reserve(listener) => Some(HandlerEvent::Reservation(listener, Err(error))),
            HopRequest::Connect(_, reply) => {
                // The dial may have been cancelled.
                let _ = reply.send(Err(error));
                None
            }
        }
    }

    /// Runs the exchange on a new HOP stream. Returns the event for the behaviour, if any.
    async fn run(self, mut stream: Stream) -> Option<HandlerEvent> {
        match self {
            HopRequest::Reserve(listener) => {
                let result = with_timeout(wire::reserve(stream, SystemTime::now)).await;
                Some(HandlerEvent::Reservation(listener, result))
            }
            HopRequest::Connect(peer, reply) => {
                let result = with_timeout(wire::connect(&mut stream, peer)).await;
                let event = result.as_ref().ok().copied().map(HandlerEvent::Connected);
                // The dial may have been cancelled.
                let _ = reply.send(result.map(|_| stream));
                event
            }
        }
    }
}

impl Handler {
    pub(super) fn new() -> Self {
        Handler {
            requests: VecDeque::new(),
            tasks: FuturesUnordered::new(),
            offers_in_progress: 0,
            is_reserved: false,
            accepts_circuits: false,
            waker: None,
        }
    }

    fn spawn(&mut self, task: impl Future<Output = Option<HandlerEvent>> + Send + 'static) {
        self.tasks.push(task.boxed());
        wake(&mut self.waker);
    }
}

impl ConnectionHandler for Handler {
    type FromBehaviour = HandlerCommand;
    type ToBehaviour = HandlerEvent;
    type InboundProtocol = ReadyUpgrade<StreamProtocol>;
    type OutboundProtocol = ReadyUpgrade<StreamProtocol>;
    type InboundOpenInfo = ();
    type OutboundOpenInfo = HopRequest;

    fn listen_protocol(&self) -> SubstreamProtocol<Self::InboundProtocol> {
        SubstreamProtocol::new(ReadyUpgrade::new(STOP), ())
    }

    fn connection_keep_alive(&self) -> bool {
        self.is_reserved || !self.requests.is_empty() || !self.tasks.is_empty()
    }

    fn poll(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<ConnectionHandlerEvent<Self::OutboundProtocol, HopRequest, HandlerEvent>> {
        if let Some(request) = self.requests.pop_front() {
            let protocol = SubstreamProtocol::new(ReadyUpgrade::new(HOP), request);
            return Poll::Ready(ConnectionHandlerEvent::OutboundSubstreamRequest { protocol });
        }
        while let Poll::Ready(Some(event)) = self.tasks.poll_next_unpin(cx) {
            let Some(event) = event else { continue };
            match &event {
                HandlerEvent::Connected(_) => {}
                HandlerEvent::Circuit { .. } | HandlerEvent::CircuitFailed => self.offers_in_progress -= 1,
                HandlerEvent::Reservation(_, result) => self.is_reserved |= result.is_ok(),
            }
            return Poll::Ready(ConnectionHandlerEvent::NotifyBehaviour(event));
        }
        self.waker = Some(cx.waker().clone());
        Poll::Pending
    }

    fn on_behaviour_event(&mut self, command: HandlerCommand) {
        match command {
            HandlerCommand::Request(request) => self.requests.push_back(request),
            HandlerCommand::AcceptCircuits => self.accepts_circuits = true,
            HandlerCommand::Release => {
                self.is_reserved = false;
                self.accepts_circuits = false;
            }
        }
        wake(&mut self.waker);
    }

    fn on_connection_event(
        &mut self,
        event: ConnectionEvent<Self::InboundProtocol, Self::OutboundProtocol, (), HopRequest>,
    ) {
        match event {
            ConnectionEvent::FullyNegotiatedOutbound(FullyNegotiatedOutbound { protocol, info }) => {
                self.spawn(info.run(protocol));
            }
            ConnectionEvent::DialUpgradeError(DialUpgradeError { info, error }) => {
                let error = match error {
                    StreamUpgradeError::Timeout => Error::Timeout,
                    StreamUpgradeError::NegotiationFailed => Error::NotARelay,
                    StreamUpgradeError::Io(e) => Error::Io(e),
                    StreamUpgradeError::Apply(e) => match e {},
                };
                if let Some(event) = info.fail(error) {
                    self.spawn(futures::future::ready(Some(event)));
                }
            }
            ConnectionEvent::FullyNegotiatedInbound(FullyNegotiatedInbound { protocol, .. }) => {
                // More simultaneous offers indicate an attack. Dropping the stream rejects the circuit.
                if self.offers_in_progress >= limits::CIRCUITS_OFFERED {
                    return;
                }
                self.offers_in_progress += 1;
                let mut stream = protocol;
                let accepts_circuits = self.is_reserved || self.accepts_circuits;
                self.spawn(async move {
                    match with_timeout(wire::accept(&mut stream, accepts_circuits)).await {
                        Ok((peer, limit)) => Some(HandlerEvent::Circuit { peer, stream, limit }),
                        Err(e) => {
                            logs::debug!("a circuit that a relay offered was not made: {e}");
                            Some(HandlerEvent::CircuitFailed)
                        }
                    }
                });
            }
            _ => {}
        }
    }
}

/// Runs an exchange for at most [`limits::CIRCUIT_TIMEOUT`].
async fn with_timeout<T>(exchange: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    match timeout(limits::CIRCUIT_TIMEOUT, exchange).await.unwrap_or(Err(Error::Timeout)) {
        Err(Error::Io(e)) if e.kind() == io::ErrorKind::UnexpectedEof => Err(Error::Closed),
        result => result,
    }
}
