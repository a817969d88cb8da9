//! The server of circuit relay v2: peers that cannot be dialled get a reservation, and others reach them through
//! circuits. The relay cannot read what a circuit carries.
//!
//! ```text
//!   source ──HOP: CONNECT target──▶ relay ──STOP: CONNECT source──▶ target, which has a reservation
//!   source ◀────────────── the two streams, joined ───────────────▶ target
//! ```
//! libp2p's own server refuses to renew reservations while it is full, leaves circuits open that nothing can
//! close, lets one peer be the end of any number of circuits, has no limits per network, and can be made to
//! panic. That is why warren has its own. Source: libp2p/specs, relay/circuit-v2.md. Vouchers, which no
//! client checks, are omitted.
//!
//! An ordinary node can be a *relay for members*. It serves only the peers to which the caller gives a
//! [`Role`], and only while it has an external address. Other peers do not see the protocol; a member learns
//! through identify when the protocol appears. A *family's relay* is a relay for members that needs no
//! external address, and exempts its members from the limits per network and on data.
//!
//! Many limits apply per network, which is an IPv4 /24 or IPv6 /48.

mod budget;
mod circuit;
mod handler;
mod message;
mod quota;
mod role;

use std::{
    collections::{HashMap, HashSet, VecDeque},
    net::IpAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Instant,
};

use futures::channel::mpsc;
use libp2p::{
    Multiaddr, PeerId,
    core::{Endpoint, transport::PortUse},
    multiaddr::Protocol,
    swarm::{
        CloseConnection, ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour, NotifyHandler, Stream,
        THandler, THandlerInEvent, THandlerOutEvent, ToSwarm,
    },
};
use warren_base::{delay::Delay, logs, task::wake};

pub use self::{budget::Standing, role::Role};
use self::{
    budget::{Exemption, SharedBudgets},
    handler::{CircuitOffer, Handler, HandlerCommand, HandlerEvent},
    message::HopRequest,
    quota::{CircuitId, PeerBuckets, Quota, QuotaRefusal},
};
use super::{
    RelayLimits as Limits, limits,
    proto::Status,
    throttling::{QuotaKind, ThrottledCircuit},
};
use crate::{
    own_addresses::OwnAddresses,
    scope::{self, Networks},
    unread::Budget,
};

/// The relay server's `NetworkBehaviour`. It decides on requests; each connection's handler does the I/O.
pub struct Behaviour {
    local: PeerId,
    limits: Limits,
    audience: Audience,
    /// The current reservations and circuits, and the rules for granting more.
    quota: Quota,
    /// Numbers of reservations and of circuits that were rejected by a limit. They wrap around.
    refused: [u32; 2],
    /// The hourly data budget of each network.
    budgets: SharedBudgets,
    /// Connected peers.
    peers: HashMap<PeerId, PeerState>,
    /// The streams of sources whose target has not answered yet.
    waiting_sources: HashMap<CircuitId, Stream>,
    /// Peers with a reservation or a circuit, as last reported to the node.
    active_peers: HashSet<PeerId>,
    /// The networks of this machine. Peers in them are exempt from the per-network limits.
    networks: Networks,
    /// The relay's external addresses, which it lists in reservations.
    external_addrs: OwnAddresses,
    /// The node's memory budget for unread stream data, which grows with the number of circuits.
    unread: Option<Arc<Budget>>,
    /// The channel on which circuits report that they are throttled.
    throttle_reports: Option<mpsc::Sender<ThrottledCircuit>>,
    /// Actions for the swarm.
    actions: VecDeque<ToSwarm<Event, HandlerCommand>>,
    /// Fires when the next reservation expires.
    timer: Delay,
    waker: Option<Waker>,
}

/// Whom a relay serves.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Audience {
    /// All peers.
    Public,
    /// The peers that have a [`Role`], within a small quota.
    Members,
    /// The peers that have a [`Role`]. Only invited peers have a quota.
    Family,
}

/// A connected peer.
#[derive(Default)]
struct PeerState {
    /// The direct connections, each with its remote IP address.
    connections: HashMap<ConnectionId, Option<IpAddr>>,
    /// The token buckets that limit the rate of the peer's requests.
    buckets: PeerBuckets,
    /// Which data budget the peer's circuits use. Unlike `role`, it is never lowered. A family's relay
    /// ignores it.
    standing: Standing,
    exemption: Exemption,
    /// The role that decides which requests a relay for members grants to the peer.
    role: Role,
    /// Whether a relay for members currently offers the protocol on this peer's connections.
    is_offered: bool,
}

/// An event for the node: a peer has started or stopped using the relay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// A peer has got its first reservation or circuit.
    Holds(PeerId),
    /// A peer no longer has a reservation or a circuit.
    Lost(PeerId),
}

impl Behaviour {
    pub fn new(local: PeerId, limits: Limits) -> Self {
        Self {
            local,
            limits,
            audience: Audience::Public,
            quota: Quota::new(limits),
            refused: [0; 2],
            budgets: SharedBudgets::new(&limits),
            peers: HashMap::new(),
            waiting_sources: HashMap::new(),
            active_peers: HashSet::new(),
            networks: Networks::default(),
            external_addrs: OwnAddresses::new(limits::RELAY_ADDRESSES, limits::CIRCUIT_MESSAGE_BYTES / 2),
            unread: None,
            throttle_reports: None,
            actions: VecDeque::new(),
            timer: Delay::never(),
            waker: None,
        }
    }

    /// Creates a relay that serves only the peers that have a role; see [`Self::set_role`].
    pub fn for_members(local: PeerId) -> Self {
        Self { audience: Audience::Members, ..Self::new(local, Limits::FOR_MEMBERS) }
    }

    /// Like [`Self::for_members`], but the members have no quota.
    pub fn for_family(local: PeerId) -> Self {
        Self { audience: Audience::Family, ..Self::new(local, Limits::FOR_FAMILY) }
    }

    /// Whether the relay serves only the peers that have a role. That includes a family's relay.
    pub fn is_for_members(&self) -> bool {
        self.audience != Audience::Public
    }

    pub fn is_for_family(&self) -> bool {
        self.audience == Audience::Family
    }

    /// Sets the channel on which circuits report that they are throttled.
    pub fn set_throttle_reports(&mut self, sender: mpsc::Sender<ThrottledCircuit>) {
        self.throttle_reports = Some(sender);
    }

    /// Sets the role of a connected peer. A peer that has a reservation or a circuit which the roles no
    /// longer allow is disconnected. Has no effect on a public relay.
    pub fn set_role(&mut self, peer: PeerId, role: Role) {
        if !self.is_for_members() {
            return;
        }
        let Some(peer_state) = self.peers.get_mut(&peer) else { return };
        peer_state.standing = peer_state.standing.max(Standing::Member);
        if peer_state.role == role {
            return;
        }
        let is_demoted = role.is_below(&peer_state.role);
        peer_state.role = role;
        let mut unauthorised = Vec::new();
        if is_demoted {
            if self.active_peers.contains(&peer) {
                unauthorised.push(peer);
            }
        } else {
            // The peer's rooms may have changed, and with them the members that an invitation reaches.
            unauthorised.extend(self.quota.sources_of(peer).filter(|source| !self.may_reach(source, &peer)));
            let has_lost_room =
                |target: PeerId| self.role(&target).is_member() && !self.may_reach(&peer, &target);
            if self.quota.targets_of(peer).any(has_lost_room) {
                unauthorised.push(peer);
            }
        }
        for peer_id in unauthorised {
            self.actions.push_back(ToSwarm::CloseConnection { peer_id, connection: CloseConnection::All });
        }
        self.update_offers();
    }

    fn role(&self, peer: &PeerId) -> &Role {
        self.peers.get(peer).map_or(&Role::Stranger, |peer_state| &peer_state.role)
    }

    /// Whether the roles of two peers allow a circuit from `source` to `target`.
    fn may_reach(&self, source: &PeerId, target: &PeerId) -> bool {
        self.role(source).may_reach(self.role(target))
    }

    /// Checks a request against the audience of this relay.
    fn authorise(&self, peer: &PeerId, request: &HopRequest) -> Result<(), QuotaRefusal> {
        if !self.is_for_members() {
            return Ok(());
        }
        if !self.peers.get(peer).is_some_and(|peer_state| peer_state.is_offered) {
            return Err(QuotaRefusal::NotServed);
        }
        match request {
            HopRequest::Reserve if self.role(peer).is_member() => Ok(()),
            HopRequest::Reserve => Err(QuotaRefusal::NotServed),
            HopRequest::Connect(target) if self.may_reach(peer, target) => Ok(()),
            // A peer that is offline gets the same answer, so an invited peer does not learn who is online
            // outside its room.
            HopRequest::Connect(_) => Err(QuotaRefusal::NoReservation),
        }
    }

    /// Notifies the handlers of each peer that has started or stopped being served.
    fn update_offers(&mut self) {
        // By running a family's relay, the user states that peers can dial it.
        let is_dialable = self.is_for_family() || self.external_addrs.iter().next().is_some();
        for (peer, peer_state) in &mut self.peers {
            let is_offered = is_dialable && peer_state.role != Role::Stranger;
            if peer_state.is_offered != is_offered {
                peer_state.is_offered = is_offered;
                for id in peer_state.connections.keys() {
                    let handler = NotifyHandler::One(*id);
                    let event = HandlerCommand::Serve(is_offered);
                    self.actions.push_back(ToSwarm::NotifyHandler { peer_id: *peer, handler, event });
                }
            }
        }
        wake(&mut self.waker);
    }

    /// Creates the handler of a new connection. Relayed connections are not served, since circuits cannot be
    /// nested. At a relay for members, a handler serves nothing until it gets `HandlerCommand::Serve`.
    fn handler(&self, is_relayed: bool) -> Handler {
        Handler::new(self.limits, !is_relayed && !self.is_for_members())
    }

    /// Changes the limits. Existing reservations and circuits stay; the limits of a circuit apply to peers that connect
    /// from now on.
    pub fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
        self.quota.set_limits(limits);
        self.budgets.set_limits(&limits);
    }

    /// Sets the node's budget for unread stream data, which the relay enlarges for each circuit.
    pub fn set_unread(&mut self, budget: Arc<Budget>) {
        self.unread = Some(budget);
    }

    fn update_unread_budget(&self) {
        if let Some(budget) = &self.unread {
            budget.set_circuits(self.quota.circuits());
        }
    }

    /// Raises the standing of a connected peer, which selects the data budget of its circuits. A standing is
    /// never lowered.
    pub fn set_standing(&mut self, peer: &PeerId, standing: Standing) {
        if let Some(peer_state) = self.peers.get_mut(peer) {
            peer_state.standing = peer_state.standing.max(standing);
        }
    }

    /// Sets whether the circuits that a connected peer opens, or has opened, are exempt from the data budget.
    pub fn set_exempt(&mut self, peer: &PeerId, is_exempt: bool) {
        if let Some(peer_state) = self.peers.get(peer) {
            peer_state.exemption.set(is_exempt);
        }
    }

    /// Sets the networks of this machine. Peers in them are exempt from the per-network limits.
    pub fn set_networks(&mut self, networks: Networks) {
        self.networks = networks;
    }

    /// Whether a peer has a reservation or is an end of a circuit.
    pub fn has(&self, peer: &PeerId) -> bool {
        self.active_peers.contains(peer)
    }

    /// Whether there is a circuit between two peers, in either direction.
    pub fn joins(&self, one: PeerId, other: PeerId) -> bool {
        self.quota.has_circuit(one, other)
    }

    /// Whether a circuit leads over a connection.
    pub fn has_circuit_over(&self, peer: PeerId, connection: ConnectionId) -> bool {
        !self.quota.circuits_over((peer, connection)).is_empty()
    }

    /// Returns the current numbers of reservations and of circuits.
    pub fn given(&self) -> [u32; 2] {
        [self.quota.reservations() as u32, self.quota.circuits() as u32]
    }

    /// Returns how many reservations and how many circuits were rejected by a limit.
    pub fn refused(&self) -> [u32; 2] {
        self.refused
    }

    /// How many peers have a reservation or a circuit.
    pub fn holders(&self) -> usize {
        self.active_peers.len()
    }

    /// Handles a request: responds to it, or offers the requested circuit to its target.
    fn on_request(&mut self, peer: PeerId, connection: ConnectionId, stream: Stream, request: HopRequest) {
        let now = Instant::now();
        self.expire(now);
        let authorised = self.authorise(&peer, &request);
        let Some(peer_state) = self.peers.get_mut(&peer) else { return };
        let ip = peer_state.connections.get(&connection).copied().flatten();
        // The IP address under which the peer counts for the limits per network. A peer in a local network is
        // exempt, and has none. So is a member at a family's relay, which also frees it from the data budget.
        let is_family = self.audience == Audience::Family && peer_state.role.is_member();
        let origin = if is_family { None } else { ip.filter(|ip| !self.networks.is_neighbour(*ip)) };
        let is_invited = peer_state.role.is_invited();
        let allowed =
            authorised.and_then(|()| self.quota.admit(&peer, &request, &mut peer_state.buckets, origin, now));
        let response = match request {
            HopRequest::Reserve => {
                allowed.and_then(|()| self.quota.reserve((peer, connection), origin, now)).map(|()| {
                    let addrs = self.addresses();
                    message::reserved(addrs, limits::RELAY_RESERVATION, &self.limits)
                })
            }
            HopRequest::Connect(target) => {
                let target_connection = self.connection_for_circuit(&target);
                let connect = if is_invited { Quota::connect_small } else { Quota::connect };
                let source = (peer, connection);
                match allowed
                    .and_then(|()| connect(&mut self.quota, source, origin, target, target_connection))
                {
                    Ok(circuit) => return self.offer(circuit, peer, stream),
                    Err(refusal) => Err(refusal),
                }
            }
        };
        let bytes = response.unwrap_or_else(|refusal| {
            logs::debug!(
                "refused a request of {peer} ({refusal:?}); there are {} reservations and {} circuits",
                self.quota.reservations(),
                self.quota.circuits()
            );
            if status(refusal) == Status::RESOURCE_LIMIT_EXCEEDED {
                let [reservations, circuits] = &mut self.refused;
                let refused = match request {
                    HopRequest::Reserve => reservations,
                    HopRequest::Connect(_) => circuits,
                };
                *refused = refused.wrapping_add(1);
            }
            message::refused(status(refusal))
        });
        self.notify_handler(peer, connection, HandlerCommand::Respond(stream, bytes));
        self.report_usage_changes([peer]);
    }

    /// Returns the connection over which to offer a circuit to `target`: that of its reservation if it is
    /// still open, or else any other direct one.
    fn connection_for_circuit(&self, target: &PeerId) -> Option<ConnectionId> {
        let open = &self.peers.get(target)?.connections;
        match self.quota.connection_of(target) {
            Some(reserved) if open.contains_key(&reserved) => Some(reserved),
            _ => open.keys().next().copied(),
        }
    }

    /// Offers a new circuit to its target.
    fn offer(&mut self, circuit: CircuitId, source: PeerId, stream: Stream) {
        let Some([_, (target, connection)]) = self.quota.ends(circuit) else { return };
        self.waiting_sources.insert(circuit, stream);
        self.update_unread_budget();
        self.notify_handler(target, connection, HandlerCommand::Offer(CircuitOffer { circuit, source }));
        self.report_usage_changes([source, target]);
    }

    /// Starts forwarding if the target accepted the circuit, and closes the circuit otherwise.
    fn on_offer_answered(&mut self, circuit: CircuitId, target: Option<Stream>) {
        let Some(target) = target else { return self.close(circuit) };
        let Some([(peer, connection), (target_peer, _)]) = self.quota.ends(circuit) else { return };
        let Some(source) = self.waiting_sources.remove(&circuit) else { return };
        let is_small = self.quota.is_small(circuit);
        let (standing, exemption) = match self.peers.get(&peer) {
            Some(peer_state) if !is_small => (peer_state.standing, peer_state.exemption.clone()),
            _ => (Standing::Stranger, Exemption::default()),
        };
        // The meter charges the circuit's data to the budget of the source's network.
        let mut meter = Box::new(self.budgets.meter(self.quota.origin(circuit), standing));
        meter.exemption = exemption;
        if let Some(sender) = &self.throttle_reports {
            let quota = match self.audience {
                Audience::Public => QuotaKind::Public,
                Audience::Members => QuotaKind::Members,
                Audience::Family => QuotaKind::Invited,
            };
            meter.report_to(sender.clone(), ThrottledCircuit { ends: [peer, target_peer], quota });
        }
        self.notify_handler(
            peer,
            connection,
            HandlerCommand::Forward { circuit, source, target, meter, is_small },
        );
    }

    /// Removes a circuit that has ended or that its target rejected. A source that is still waiting gets an
    /// error.
    fn close(&mut self, circuit: CircuitId) {
        let Some([(source, source_connection), (target, _)]) = self.quota.close(circuit) else { return };
        self.update_unread_budget();
        if let Some(stream) = self.waiting_sources.remove(&circuit) {
            let bytes = message::refused(Status::CONNECTION_FAILED);
            self.notify_handler(source, source_connection, HandlerCommand::Respond(stream, bytes));
        }
        self.report_usage_changes([source, target]);
    }

    fn expire(&mut self, now: Instant) {
        let expired = self.quota.expire(now);
        self.report_usage_changes(expired);
    }

    fn on_disconnected(&mut self, peer: PeerId, connection: ConnectionId) {
        for circuit in self.quota.circuits_over((peer, connection)) {
            self.close(circuit);
        }
        if let Some(peer_state) = self.peers.get_mut(&peer) {
            peer_state.connections.remove(&connection);
            if peer_state.connections.is_empty() {
                self.peers.remove(&peer);
                self.quota.remove_reservation(&peer);
            }
        }
        self.report_usage_changes([peer]);
    }

    /// Emits an [`Event`] for each of these peers that has started or stopped using the relay.
    fn report_usage_changes(&mut self, peers: impl IntoIterator<Item = PeerId>) {
        for peer in peers {
            if self.quota.has(&peer) {
                if self.active_peers.insert(peer) {
                    self.actions.push_back(ToSwarm::GenerateEvent(Event::Holds(peer)));
                }
            } else if self.active_peers.remove(&peer) {
                self.actions.push_back(ToSwarm::GenerateEvent(Event::Lost(peer)));
            }
        }
        wake(&mut self.waker);
    }

    fn notify_handler(&mut self, peer_id: PeerId, connection: ConnectionId, command: HandlerCommand) {
        let handler = NotifyHandler::One(connection);
        self.actions.push_back(ToSwarm::NotifyHandler { peer_id, handler, event: command });
        wake(&mut self.waker);
    }

    /// The addresses of this relay, each with its peer ID.
    fn addresses(&self) -> impl Iterator<Item = Multiaddr> {
        let with_peer = |addr: &Multiaddr| match addr.iter().last() {
            Some(Protocol::P2p(_)) => Some(addr.clone()),
            _ => addr.clone().with_p2p(self.local).ok(),
        };
        self.external_addrs.iter().filter_map(with_peer)
    }
}

impl NetworkBehaviour for Behaviour {
    type ConnectionHandler = Handler;
    type ToSwarm = Event;

    fn handle_established_inbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        Ok(self.handler(scope::is_circuit(local) || scope::is_circuit(remote)))
    }

    fn handle_established_outbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        addr: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        Ok(self.handler(scope::is_circuit(addr)))
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        match event {
            // This node cannot relay at an address that is itself relayed.
            FromSwarm::ExternalAddrConfirmed(confirmed) if scope::is_circuit(confirmed.addr) => {}
            FromSwarm::ExternalAddrConfirmed(_) | FromSwarm::ExternalAddrExpired(_) => {
                self.external_addrs.on_swarm_event(event, |_| ());
                self.update_offers();
            }
            FromSwarm::ConnectionEstablished(established) => {
                let peer = self.peers.entry(established.peer_id).or_default();
                // Circuits cannot be nested, in either direction.
                if !established.endpoint.is_relayed() {
                    let ip = scope::ip_of(established.endpoint.get_remote_address());
                    peer.connections.insert(established.connection_id, ip);
                    if peer.is_offered {
                        self.notify_handler(
                            established.peer_id,
                            established.connection_id,
                            HandlerCommand::Serve(true),
                        );
                    }
                }
            }
            FromSwarm::ConnectionClosed(closed) => self.on_disconnected(closed.peer_id, closed.connection_id),
            _ => {}
        }
    }

    fn on_connection_handler_event(&mut self, peer: PeerId, id: ConnectionId, event: THandlerOutEvent<Self>) {
        match event {
            HandlerEvent::Request(stream, request) => self.on_request(peer, id, stream, request),
            HandlerEvent::OfferAnswered(circuit, stream) => self.on_offer_answered(circuit, stream),
            HandlerEvent::Ended(circuit) => self.close(circuit),
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<Event, THandlerInEvent<Self>>> {
        loop {
            if let Some(event) = self.actions.pop_front() {
                return Poll::Ready(event);
            }
            self.timer.set(self.quota.next_timeout());
            if Pin::new(&mut self.timer).poll(cx).is_pending() {
                self.waker = Some(cx.waker().clone());
                return Poll::Pending;
            }
            self.expire(Instant::now());
        }
    }
}

fn status(refusal: QuotaRefusal) -> Status {
    match refusal {
        QuotaRefusal::Full | QuotaRefusal::RateLimited => Status::RESOURCE_LIMIT_EXCEEDED,
        QuotaRefusal::NoReservation => Status::NO_RESERVATION,
        QuotaRefusal::Itself | QuotaRefusal::NotServed => Status::PERMISSION_DENIED,
    }
}
