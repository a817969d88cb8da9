//! Opens and accepts the streams of protocols that need no connection handler of their own.
//!
//! A stream is opened on the [`preferred`](super::preferred) connection of a peer, or on a given one. Inbound
//! streams wait in a bounded queue until their subsystem accepts them; no single peer can fill that queue.

use std::{
    collections::VecDeque,
    convert::Infallible,
    future::{Ready, ready},
    io,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Instant,
};

use futures::{
    StreamExt,
    channel::{mpsc, oneshot},
};
use libp2p::{
    InboundUpgrade, Multiaddr, PeerId, Stream, StreamProtocol,
    core::{Endpoint, UpgradeInfo, transport::PortUse, upgrade::ReadyUpgrade},
    swarm::{
        ConnectionDenied, ConnectionHandler, ConnectionHandlerEvent, ConnectionId, FromSwarm,
        NetworkBehaviour, NotifyHandler, StreamUpgradeError, SubstreamProtocol, ToSwarm,
        handler::{ConnectionEvent, DialUpgradeError, FullyNegotiatedInbound, FullyNegotiatedOutbound},
    },
};
use warren_base::{
    flat::{FlatMap, FlatSet},
    logs,
    mutex::Mutex,
};

use super::{
    exchanges::Exchanges,
    place::NextHop,
    preferred::Preferred,
    slots::{Caller, Slots},
};
use crate::{limits, resolved::ResolvedNames, scope::Networks};

/// Channel for the result of a request.
type Reply = oneshot::Sender<io::Result<Stream>>;

/// A request for a stream.
#[derive(Debug)]
pub struct OpenStream {
    name: StreamProtocol,
    reply: Reply,
    /// Whether this is a retry after an apparent refusal.
    is_repeated: bool,
}

/// A request whose protocol is being negotiated.
pub struct Opening {
    request: OpenStream,
    deadline: Instant,
}

impl Opening {
    /// Handles a failed negotiation. Returns the request if it should be retried, and otherwise reports the
    /// error.
    ///
    /// A peer ends the stream if it could not answer in time, or is closing the connection. libp2p reports
    /// both as a refusal, which callers treat as final. So only a second refusal counts: a closing connection
    /// does not produce one.
    fn fail(self, error: StreamUpgradeError<Infallible>, now: Instant) -> Option<OpenStream> {
        let error = match error {
            StreamUpgradeError::NegotiationFailed if now < self.deadline => {
                if !self.request.is_repeated {
                    return Some(OpenStream { is_repeated: true, ..self.request });
                }
                io::Error::new(io::ErrorKind::Unsupported, "the peer does not support this protocol")
            }
            StreamUpgradeError::Timeout | StreamUpgradeError::NegotiationFailed => {
                io::ErrorKind::TimedOut.into()
            }
            StreamUpgradeError::Io(e) => e,
        };
        // The caller may not wait any more.
        let _ = self.request.reply.send(Err(error));
        None
    }
}

/// The connection that a stream is for.
#[derive(Clone, Copy, Debug)]
pub(super) enum StreamTarget {
    Peer(PeerId),
    Connection(PeerId, ConnectionId),
}

/// Handle for opening streams and offering protocols from outside the swarm.
#[derive(Clone)]
pub struct Control {
    requests: mpsc::Sender<(StreamTarget, OpenStream)>,
    offers: Offers,
}

/// State shared by the controls, the behaviour and the connection handlers.
type Offers = Arc<Mutex<Offered>>;

/// The protocols that this node offers, and what is needed to admit their inbound streams.
#[derive(Default)]
struct Offered {
    protocols: Vec<OfferedProtocol>,
    /// The networks of this machine. Peers in them are exempt from per-network limits.
    networks: Networks,
    /// Connected peers that the user configured. They are exempt too.
    named: FlatSet<PeerId>,
    /// Tracks which connections may be carrying an unfinished stream.
    exchanges: Exchanges,
    /// The open connections on which only some protocols may be used.
    restrictions: FlatMap<ConnectionId, Restriction>,
    /// The peers that may use only some protocols, on any connection.
    restricted_peers: Option<(FlatSet<PeerId>, Restriction)>,
}

/// Limits the protocols of a connection or a peer, in both directions.
///
/// To the peer, a refused stream looks like one for which this node is too busy. A refusal to negotiate would
/// tell the peer that this node lacks the protocol, and so needs nothing from it.
pub struct Restriction {
    pub allows: fn(&StreamProtocol) -> bool,
    /// The text of the error for a stream that this node tries to open.
    pub why: String,
}

struct OfferedProtocol {
    name: StreamProtocol,
    /// The inbound streams that the subsystem has not accepted yet.
    waiting: Slots<Stream>,
    /// Woken when a stream is waiting.
    signal: Waker,
}

impl Offered {
    fn find(&mut self, name: &StreamProtocol) -> Option<&mut OfferedProtocol> {
        self.protocols.iter_mut().find(|offer| offer.name == *name)
    }

    /// Returns the restriction that forbids a protocol on a connection, if there is one.
    fn restriction(&self, peer: &PeerId, id: ConnectionId, name: &StreamProtocol) -> Option<&Restriction> {
        let of_connection = self.restrictions.get(&id).filter(|restriction| !(restriction.allows)(name));
        self.restriction_of_peer(peer, name).or(of_connection)
    }

    fn restriction_of_peer(&self, peer: &PeerId, name: &StreamProtocol) -> Option<&Restriction> {
        let (peers, restriction) = self.restricted_peers.as_ref()?;
        (peers.contains(peer) && !(restriction.allows)(name)).then_some(restriction)
    }
}

impl Control {
    /// # Errors
    /// [`io::ErrorKind::NotConnected`]; [`io::ErrorKind::Unsupported`] if the peer does not support the protocol.
    pub(super) async fn open(mut self, target: StreamTarget, name: StreamProtocol) -> io::Result<Stream> {
        let (reply, result) = oneshot::channel();
        let request = OpenStream { name, reply, is_repeated: false };
        // A cloned sender always has room for one more.
        self.requests.try_send((target, request)).map_err(io::Error::other)?;
        result.await.unwrap_or(Err(io::ErrorKind::NotConnected.into()))
    }

    /// Offers a protocol until [`Self::withdraw`]. `signal` is woken when [`Self::accept`] has a stream.
    /// `share` is the number of streams from one peer that may wait to be accepted. The queue for all peers
    /// grows in proportion: it has `INBOUND_STREAMS` slots if `share` is `STREAMS_PER_PEER`.
    pub(super) fn offer(&self, name: StreamProtocol, signal: Waker, share: usize) {
        self.withdraw(&name);
        let mut waiting = Slots::new(limits::INBOUND_STREAMS * share / limits::STREAMS_PER_PEER);
        waiting.share = share;
        let offer = OfferedProtocol { name, waiting, signal };
        self.offers.lock().protocols.push(offer);
    }

    pub(super) fn withdraw(&self, name: &StreamProtocol) {
        self.offers.lock().protocols.retain(|offer| offer.name != *name);
    }

    /// Records whether a protocol has running tasks.
    pub(super) fn set_busy(&self, name: &StreamProtocol, is_busy: bool) {
        self.offers.lock().exchanges.set_busy(name, is_busy);
    }

    /// Whether a protocol that still has tasks has used this connection.
    pub(super) fn has_exchange_on(&self, connection: ConnectionId) -> bool {
        self.offers.lock().exchanges.uses(connection)
    }

    /// The next inbound stream of an offered protocol.
    pub(super) fn accept(&self, name: &StreamProtocol) -> Option<(Caller, Stream)> {
        let mut offers = self.offers.lock();
        loop {
            let (caller, stream) = offers.find(name)?.waiting.pop()?;
            // The peer may have been restricted while its stream waited.
            if offers.restriction_of_peer(&caller.peer, name).is_none() {
                return Some((caller, stream));
            }
        }
    }
}

/// The network behaviour that routes requests for streams to the right connection.
pub struct Behaviour {
    requests: mpsc::Receiver<(StreamTarget, OpenStream)>,
    control: Control,
    connections: Preferred,
    /// The IP addresses that answered when DNS names were dialled.
    resolved: ResolvedNames,
}

impl Default for Behaviour {
    fn default() -> Self {
        let (sender, requests) = mpsc::channel(0);
        let control = Control { requests: sender, offers: Offers::default() };
        Behaviour { requests, control, connections: Preferred::default(), resolved: ResolvedNames::default() }
    }
}

impl Behaviour {
    pub fn control(&self) -> Control {
        self.control.clone()
    }

    /// Prefers `connection`, over which the peer has just identified itself.
    pub fn on_identified(&mut self, peer: &PeerId, connection: ConnectionId) {
        self.connections.on_identified(peer, connection);
    }

    /// Restricts an open connection until it closes. Opening a forbidden stream fails with
    /// [`io::ErrorKind::PermissionDenied`], and an inbound one is dropped.
    pub fn restrict(&mut self, connection: ConnectionId, restriction: Restriction) {
        self.control.offers.lock().restrictions.insert(connection, restriction);
    }

    /// Restricts all present and future connections of these peers, in place of the peers of the previous call.
    pub fn restrict_peers(&mut self, peers: FlatSet<PeerId>, restriction: Restriction) {
        self.control.offers.lock().restricted_peers = Some((peers, restriction));
    }

    /// Exempts a connected peer that the user configured from per-network limits.
    pub fn on_named(&mut self, peer: PeerId) {
        self.control.offers.lock().named.insert(peer);
    }

    /// Sets the table of the IP addresses that answered dials of DNS names. A peer that was dialled by name
    /// counts towards the per-network limits of that address.
    pub fn set_resolved_names(&mut self, resolved: ResolvedNames) {
        self.resolved = resolved;
    }

    /// Sets the networks of this machine.
    pub fn set_networks(&mut self, networks: Networks) {
        self.control.offers.lock().networks = networks;
    }

    fn find(&self, target: StreamTarget) -> Option<(PeerId, ConnectionId)> {
        match target {
            StreamTarget::Peer(peer) => Some((peer, self.connections.get(&peer)?)),
            StreamTarget::Connection(peer, id) => self.connections.has(&peer, id).then_some((peer, id)),
        }
    }
}

impl NetworkBehaviour for Behaviour {
    type ConnectionHandler = Handler;
    type ToSwarm = Infallible;

    fn handle_established_inbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<Handler, ConnectionDenied> {
        Ok(Handler::new(peer, id, NextHop::new(local, remote), self.control.offers.clone()))
    }

    fn handle_established_outbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        addr: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<Handler, ConnectionDenied> {
        let answered = self.resolved.get(addr, peer);
        let addr = answered.as_ref().unwrap_or(addr);
        Ok(Handler::new(peer, id, NextHop::new(addr, addr), self.control.offers.clone()))
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        self.connections.on_swarm_event(&event);
        if let FromSwarm::ConnectionClosed(closed) = event {
            let mut offers = self.control.offers.lock();
            offers.exchanges.on_closed(closed.connection_id);
            offers.restrictions.remove(&closed.connection_id);
            if closed.remaining_established == 0 {
                offers.named.remove(&closed.peer_id);
            }
        }
    }

    fn on_connection_handler_event(&mut self, _: PeerId, _: ConnectionId, event: Infallible) {
        match event {}
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<Infallible, OpenStream>> {
        while let Poll::Ready(Some((target, request))) = self.requests.poll_next_unpin(cx) {
            // If there is no such connection, the request is dropped, which its caller notices.
            if let Some((peer_id, id)) = self.find(target) {
                let mut offers = self.control.offers.lock();
                if let Some(Restriction { why, .. }) = offers.restriction(&peer_id, id, &request.name) {
                    let error = io::Error::new(io::ErrorKind::PermissionDenied, why.clone());
                    // The caller may not wait any more.
                    let _ = request.reply.send(Err(error));
                    continue;
                }
                offers.exchanges.on_stream(&request.name, id);
                let handler = NotifyHandler::One(id);
                return Poll::Ready(ToSwarm::NotifyHandler { peer_id, handler, event: request });
            }
        }
        Poll::Pending
    }
}

/// The connection handler, which opens requested streams and queues inbound ones.
pub struct Handler {
    peer: PeerId,
    connection: ConnectionId,
    /// The machine from which the packets come: the peer, or its relay.
    next_hop: NextHop,
    offers: Offers,
    requests: VecDeque<OpenStream>,
}

impl Handler {
    fn new(peer: PeerId, connection: ConnectionId, next_hop: NextHop, offers: Offers) -> Self {
        Handler { peer, connection, next_hop, offers, requests: VecDeque::new() }
    }

    fn on_inbound(&mut self, stream: Stream, name: &StreamProtocol) {
        let mut offers = self.offers.lock();
        if offers.restriction(&self.peer, self.connection, name).is_some() {
            return;
        }
        // The IP address under which the stream counts for the limits per network; `None` is exempt.
        let origin =
            if offers.named.contains(&self.peer) { None } else { self.next_hop.origin(&offers.networks) };
        let caller = Caller { peer: self.peer, origin };
        // The stream is dropped if its protocol is not offered any more, or if the queue has no slot for it.
        // The peer notices that, so it needs no other answer.
        let Some(offer) = offers.find(name) else { return };
        match offer.waiting.take(caller, stream, limits::STREAM_PATIENCE, Instant::now()) {
            Some(_) => {
                offer.signal.wake_by_ref();
                offers.exchanges.set_busy(name, true);
                offers.exchanges.on_stream(name, self.connection);
            }
            None => logs::debug!("refused a stream of {name} from {}", self.peer),
        }
    }
}

impl ConnectionHandler for Handler {
    type FromBehaviour = OpenStream;
    type ToBehaviour = Infallible;
    type InboundProtocol = OfferedNames;
    type OutboundProtocol = ReadyUpgrade<StreamProtocol>;
    type InboundOpenInfo = ();
    type OutboundOpenInfo = Opening;

    fn listen_protocol(&self) -> SubstreamProtocol<OfferedNames> {
        let names = self.offers.lock().protocols.iter().map(|offer| offer.name.clone()).collect();
        SubstreamProtocol::new(OfferedNames(names), ())
    }

    fn poll(
        &mut self,
        _: &mut Context<'_>,
    ) -> Poll<ConnectionHandlerEvent<ReadyUpgrade<StreamProtocol>, Opening, Infallible>> {
        if let Some(request) = self.requests.pop_front() {
            let protocol = SubstreamProtocol::new(ReadyUpgrade::new(request.name.clone()), request);
            let deadline = Instant::now() + *protocol.timeout();
            let protocol = protocol.map_info(|request| Opening { request, deadline });
            return Poll::Ready(ConnectionHandlerEvent::OutboundSubstreamRequest { protocol });
        }
        Poll::Pending
    }

    fn on_behaviour_event(&mut self, request: OpenStream) {
        if !request.reply.is_canceled() {
            self.requests.push_back(request);
        }
    }

    fn on_connection_event(
        &mut self,
        event: ConnectionEvent<OfferedNames, ReadyUpgrade<StreamProtocol>, (), Opening>,
    ) {
        match event {
            ConnectionEvent::FullyNegotiatedInbound(FullyNegotiatedInbound {
                protocol: (stream, name),
                ..
            }) => self.on_inbound(stream, &name),
            // The caller may not wait any more.
            ConnectionEvent::FullyNegotiatedOutbound(FullyNegotiatedOutbound { protocol, info }) => {
                let _ = info.request.reply.send(Ok(protocol));
            }
            ConnectionEvent::DialUpgradeError(DialUpgradeError { info, error }) => {
                if let Some(request) = info.fail(error, Instant::now()) {
                    self.on_behaviour_event(request);
                }
            }
            _ => {}
        }
    }
}

/// Negotiates one of the offered protocols.
pub struct OfferedNames(Vec<StreamProtocol>);

impl UpgradeInfo for OfferedNames {
    type Info = StreamProtocol;
    type InfoIter = std::vec::IntoIter<StreamProtocol>;

    fn protocol_info(&self) -> Self::InfoIter {
        self.0.clone().into_iter()
    }
}

impl InboundUpgrade<Stream> for OfferedNames {
    type Output = (Stream, StreamProtocol);
    type Error = Infallible;
    type Future = Ready<Result<Self::Output, Infallible>>;

    fn upgrade_inbound(self, stream: Stream, name: StreamProtocol) -> Self::Future {
        ready(Ok((stream, name)))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_a_negotiation_that_fails_twice_in_time_is_a_refusal() {
        let began = Instant::now();
        let deadline = began + Duration::from_secs(10);
        for (now, kind) in [(began, io::ErrorKind::Unsupported), (deadline, io::ErrorKind::TimedOut)] {
            let (reply, result) = oneshot::channel();
            let fail =
                |request, now| Opening { request, deadline }.fail(StreamUpgradeError::NegotiationFailed, now);
            let request = OpenStream { name: StreamProtocol::new("/any"), reply, is_repeated: false };
            assert!(fail(fail(request, began).expect("a second try"), now).is_none());
            let result = smol::future::block_on(result).expect("a reply");
            assert_eq!(result.err().map(|e| e.kind()), Some(kind));
        }
    }
}
