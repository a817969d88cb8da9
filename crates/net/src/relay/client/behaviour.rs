//! The relay client's `NetworkBehaviour`. It dials relays, passes requests for reservations and circuits to
//! the connections' handlers, and publishes the resulting addresses.
//!
//! A reservation belongs to a swarm listener at the relay. Requests come from the client's transport.
//! [`Reservations`] decides at which relays to listen.

use std::{
    collections::{HashMap, VecDeque},
    pin::Pin,
    task::{Context, Poll, Waker},
    time::{Duration, Instant},
};

use futures::{StreamExt, channel::mpsc};
use heapless::LinearMap;
use libp2p::{
    Multiaddr, PeerId,
    core::{
        Endpoint,
        transport::{ListenerId, PortUse},
    },
    multiaddr::Protocol,
    swarm::{
        ConnectionClosed, ConnectionDenied, ConnectionId, DialError, DialFailure, FromSwarm, ListenOpts,
        ListenerClosed, ListenerError, NetworkBehaviour, NotifyHandler, THandler, THandlerInEvent,
        THandlerOutEvent, ToSwarm,
        behaviour::ConnectionEstablished,
        dial_opts::{DialOpts, PeerCondition},
    },
};
use warren_base::{delay::Delay, logs, task::wake};

use super::{
    Error, ListenerEvent, Relay, TransportRequest,
    handler::{Handler, HandlerCommand, HandlerEvent, HopRequest},
    wire,
};
use crate::{
    CircuitLimit, features,
    limits::PENDING_OUTBOUND,
    named_hosts::HostError,
    outcomes::DialOutcome,
    relay::{
        limits,
        reservations::{ReservationAction, Reservations},
    },
    resolved::ResolvedNames,
    scope,
};

/// Makes reservations and circuits at relays. Needs its [`Transport`](super::Transport) in the same swarm.
pub struct Behaviour {
    local: PeerId,
    requests: mpsc::Receiver<TransportRequest>,
    /// The direct connections of each peer. Requests use the first: the one over which the peer last
    /// identified itself as a relay, or else the oldest. Later connections may be short-lived and serve a
    /// single purpose.
    pub(super) connections: HashMap<PeerId, Vec<ConnectionId>>,
    /// The direct connections that this node has dialled, each with the IP address that answered.
    dialled_addrs: Vec<(ConnectionId, Multiaddr)>,
    /// Relays that are being dialled. Boxed, since a full table has 4 kB.
    dialing: Box<LinearMap<PeerId, Dialing, { PENDING_OUTBOUND as usize }>>,
    listeners: LinearMap<ListenerId, RelayListener, { limits::CIRCUIT_LISTENERS }>,
    reservations: Reservations,
    /// The IP addresses that answered when DNS names were dialled.
    resolved_names: ResolvedNames,
    /// The circuit limits that each connected relay last announced.
    pub announced: Vec<(PeerId, CircuitLimit)>,
    /// Dials of relays that this behaviour has started. The node drains this list into its `paths` module,
    /// which watches whether QUIC works. So it stays empty in builds without QUIC.
    pub begun: Vec<(ConnectionId, Multiaddr)>,
    actions: VecDeque<Action>,
    /// Fires when a reservation is to be made or renewed.
    timer: Delay,
    waker: Option<Waker>,
}

type Action = ToSwarm<Event, HandlerCommand>;

/// The dials of one relay, and the requests that wait for any of them.
#[derive(Default)]
struct Dialing {
    /// The dial to a public IP address.
    by_public_ip: Option<ConnectionId>,
    /// The dial to a private IP address. A relay at home also announces its LAN address, which must not block
    /// the dial to its public address from other networks.
    by_private_ip: Option<ConnectionId>,
    /// The dial to a DNS name. An invitation to a room gives both a name and an IP address of the relay. If
    /// the relay has moved since, only the name works.
    by_name: Option<ConnectionId>,
    requests: Vec<HopRequest>,
}

impl Dialing {
    /// Forgets the dial with this ID, if it is a dial of this relay.
    fn remove_dial(&mut self, connection: ConnectionId) {
        for dial in [&mut self.by_public_ip, &mut self.by_private_ip, &mut self.by_name] {
            if *dial == Some(connection) {
                *dial = None;
            }
        }
    }

    /// Whether any dial is still in progress.
    fn has_dial(&self) -> bool {
        self.by_public_ip.is_some() || self.by_private_ip.is_some() || self.by_name.is_some()
    }
}

/// A listener at a relay, with a reservation or a request for one.
struct RelayListener {
    relay: Relay,
    /// The connection of the reservation, or of the request for it.
    connection: Option<ConnectionId>,
    /// The resolved address of that connection, if the relay's address has a DNS name.
    resolved: Option<Multiaddr>,
    /// Whether the relay has granted the reservation over this connection.
    is_reserved: bool,
    /// The node's addresses at the relay, once they are published.
    published: Vec<Multiaddr>,
    /// The channel to the transport's listener.
    events: mpsc::Sender<ListenerEvent>,
}

#[derive(Debug)]
pub enum Event {
    /// Peers can reach this node through the relay now.
    Reserved { relay: PeerId, lifetime: Option<Duration> },
}

impl Behaviour {
    pub(super) fn new(local: PeerId, requests: mpsc::Receiver<TransportRequest>) -> Self {
        Behaviour {
            local,
            requests,
            connections: HashMap::new(),
            dialled_addrs: Vec::new(),
            dialing: Box::default(),
            listeners: LinearMap::new(),
            reservations: Reservations::default(),
            resolved_names: ResolvedNames::default(),
            announced: Vec::new(),
            begun: Vec::new(),
            actions: VecDeque::new(),
            timer: Delay::never(),
            waker: None,
        }
    }

    /// Returns the shared table in which the DNS transport records the addresses that names resolved to.
    pub fn resolved_names(&self) -> ResolvedNames {
        self.resolved_names.clone()
    }

    /// The known relays, and those at which this node has a reservation.
    pub fn reservations(&self) -> &Reservations {
        &self.reservations
    }

    /// Replaces the relays that the user configured.
    pub fn set_named(&mut self, relays: impl IntoIterator<Item = (PeerId, Multiaddr)>) {
        let closed = self.reservations.set_named(relays, Instant::now());
        self.actions.extend(closed.into_iter().map(|id| ToSwarm::RemoveListener { id }));
        wake(&mut self.waker);
    }

    /// Records that a peer identified itself as a relay over `connection`, and can be dialled at `addr`.
    pub fn on_relay(&mut self, peer: PeerId, connection: ConnectionId, addr: Multiaddr) {
        if let Some(ids) = self.connections.get_mut(&peer)
            && let Some(at) = ids.iter().position(|id| *id == connection)
        {
            // Move this connection to the front, so that requests use it.
            ids[..=at].rotate_right(1);
        }
        if scope::has_name(&addr) {
            self.adopt_name(peer, &addr);
        }
        self.reservations.on_relay_found(peer, addr, Instant::now());
        wake(&mut self.waker);
    }

    /// Switches a listener from the relay's IP address to its DNS name.
    ///
    /// After a restart, a saved IP address may connect before the name is resolved. The reservation is then
    /// published again with the name, so that the invitations which this node creates for its rooms contain
    /// it.
    fn adopt_name(&mut self, relay: PeerId, named: &Multiaddr) {
        let lacks_name =
            |entry: &RelayListener| entry.relay.peer == relay && !scope::has_name(&entry.relay.addr);
        let Some((&listener, entry)) = self.listeners.iter_mut().find(|(_, entry)| lacks_name(entry)) else {
            return;
        };
        entry.relay.addr = named.clone();
        if entry.is_reserved {
            self.renew(listener);
        }
    }

    /// Records whether a relay serves only the members of its own private rooms, instead of all peers.
    pub fn set_for_members(&mut self, relay: &PeerId, is_for_members: bool) {
        self.reservations.set_for_members(relay, is_for_members);
    }

    /// Records whether a relay is a family's relay, which is preferred because it has no quota.
    pub fn set_for_family(&mut self, relay: &PeerId, is_for_family: bool) {
        self.reservations.set_for_family(relay, is_for_family);
    }

    /// Records whether the user configured a relay as a bootstrap peer.
    pub fn set_bootstrap(&mut self, relay: &PeerId, is_bootstrap: bool) {
        self.reservations.set_bootstrap(relay, is_bootstrap);
    }

    /// Sets whether only the relays that the user configured, also as bootstrap peers, get a reservation.
    pub fn set_named_only(&mut self, is_named_only: bool) {
        if self.reservations.set_named_only(is_named_only) {
            wake(&mut self.waker);
        }
    }

    /// Cancels the backoff of the connected relays, because a relay that has refused this node may serve it
    /// now.
    pub fn retry_connected(&mut self, now: Instant) {
        for relay in self.connections.keys() {
            self.reservations.on_reached(relay, now);
        }
        wake(&mut self.waker);
    }

    /// Records why a dial of this peer failed, whatever the dial's purpose was.
    pub fn on_dial_error(&mut self, peer: &PeerId, cause: &dyn Fn() -> HostError, now: Instant) {
        self.reservations.on_error(peer, cause, now);
    }

    /// Sets how many reservations to keep.
    pub fn want(&mut self, count: usize) {
        if self.reservations.set_wanted(count) {
            wake(&mut self.waker);
        }
    }

    /// Makes, renews and releases the reservations that are due.
    fn poll_reservations(&mut self, now: Instant) {
        while let Some(action) = self.reservations.poll(now) {
            match action {
                ReservationAction::Reserve(peer, addr) => {
                    // If it fails, the swarm reports the error of this listener.
                    let opts = ListenOpts::new(addr.with(Protocol::P2pCircuit));
                    self.reservations.on_requested(&peer, opts.listener_id());
                    self.actions.push_back(ToSwarm::ListenOn { opts });
                }
                ReservationAction::Renew(listener) => self.renew(listener),
                ReservationAction::Close(id) => self.actions.push_back(ToSwarm::RemoveListener { id }),
            }
        }
    }

    /// Requests the reservation of this listener again.
    pub(super) fn renew(&mut self, listener: ListenerId) {
        if let Some(entry) = self.listeners.get(&listener) {
            let relay = entry.relay.clone();
            self.send_request(&relay, HopRequest::Reserve(listener));
        }
    }

    /// Handles a listener that could not start, or has closed.
    fn listener_closed(&mut self, listener: ListenerId) {
        self.remove_listener(listener);
        if let Some((relay, delay)) =
            self.reservations.on_listener_closed(listener, Instant::now(), fastrand::f64())
        {
            // The user should know if a configured relay is unavailable.
            let is_named = self.reservations.is_named(&relay);
            let level = if is_named { log::Level::Warn } else { log::Level::Info };
            let delay = delay.as_secs_f64();
            logs::at!(level, "no reservation at the relay {relay}, next request in {delay:.0} s");
        }
    }

    /// Sends a request to a relay, and dials the relay first if it is not connected.
    fn send_request(&mut self, relay: &Relay, request: HopRequest) {
        let first = self.connections.get(&relay.peer).and_then(|ids| ids.first().copied());
        let connection = match request {
            HopRequest::Connect(..) => first,
            HopRequest::Reserve(listener) => {
                let Some(entry) = self.listeners.get_mut(&listener) else { return };
                entry.connection = entry.connection.or(first);
                entry.connection
            }
        };
        if let Some(connection) = connection {
            self.notify_handler(relay.peer, connection, HandlerCommand::Request(request));
        } else {
            self.dial(relay, request);
        }
    }

    /// Dials a relay for a request, unless it is being dialled at the same kind of address.
    fn dial(&mut self, relay: &Relay, request: HopRequest) {
        if !self.dialing.contains_key(&relay.peer) {
            // A full table is noticed below.
            let _ = self.dialing.insert(relay.peer, Dialing::default());
        }
        let Some(dialing) = self.dialing.get_mut(&relay.peer) else {
            // The swarm would reject another pending dial anyway.
            return self.fail_requests(vec![request], "too many dials are under way");
        };
        dialing.requests.push(request);
        let dial = match scope::ip_of(&relay.addr) {
            _ if scope::has_name(&relay.addr) => &mut dialing.by_name,
            Some(ip) if !scope::is_public(ip) => &mut dialing.by_private_ip,
            _ => &mut dialing.by_public_ip,
        };
        if dial.is_some() {
            return;
        }
        // Dial even if another dial of this peer is in progress, which may take long to fail. Also dial if
        // the peer is connected through a circuit, since circuits cannot be nested.
        let opts = DialOpts::peer_id(relay.peer).addresses(vec![relay.addr.clone()]);
        let opts = opts.condition(PeerCondition::Always).build();
        *dial = Some(opts.connection_id());
        if features::QUIC && self.begun.len() < PENDING_OUTBOUND as usize {
            self.begun.push((opts.connection_id(), relay.addr.clone()));
        }
        self.actions.push_back(ToSwarm::Dial { opts });
    }

    fn notify_handler(&mut self, peer_id: PeerId, connection: ConnectionId, command: HandlerCommand) {
        let handler = NotifyHandler::One(connection);
        self.actions.push_back(ToSwarm::NotifyHandler { peer_id, handler, event: command });
    }

    /// Sends the same command to all direct connections with a peer.
    fn notify_handlers(&mut self, peer: PeerId, command: impl Fn() -> HandlerCommand) {
        for connection in self.connections.get(&peer).cloned().unwrap_or_default() {
            self.notify_handler(peer, connection, command());
        }
    }

    fn on_request(&mut self, request: TransportRequest) {
        match request {
            TransportRequest::Dial { relay, peer, reply } => {
                self.send_request(&relay, HopRequest::Connect(peer, reply))
            }
            // The listener was closed in the meantime, and nothing would remove its entry again.
            TransportRequest::Listen { events, .. } if events.is_closed() => {}
            TransportRequest::Listen { listener, relay, events } => {
                let entry = RelayListener {
                    relay: relay.clone(),
                    connection: None,
                    resolved: None,
                    is_reserved: false,
                    published: Vec::new(),
                    events,
                };
                // A full table drops the sender, which closes the listener.
                if self.listeners.insert(listener, entry).is_ok() {
                    self.send_request(&relay, HopRequest::Reserve(listener));
                }
            }
        }
    }

    fn on_handler_event(&mut self, relay: PeerId, connection: ConnectionId, event: HandlerEvent) {
        if let HandlerEvent::Connected(limit)
        | HandlerEvent::Circuit { limit, .. }
        | HandlerEvent::Reservation(_, Ok(wire::ReservationInfo { limit, .. })) = event
        {
            // Replace this relay's entry, and drop those of relays that have disconnected.
            self.announced.retain(|(other, _)| *other != relay && self.connections.contains_key(other));
            self.announced.push((relay, limit));
        }
        match event {
            HandlerEvent::CircuitFailed | HandlerEvent::Connected(_) => {}
            HandlerEvent::Circuit { peer, stream, .. } => {
                let is_reserved_at_relay =
                    |entry: &&mut RelayListener| entry.relay.peer == relay && entry.is_reserved;
                if let Some(entry) = self.listeners.values_mut().find(is_reserved_at_relay) {
                    // Use the resolved address, because the per-network connection limits need the relay's IP
                    // address.
                    let relay_addr = entry.resolved.as_ref().unwrap_or(&entry.relay.addr);
                    let local_addr = relay_addr.clone().with(Protocol::P2pCircuit);
                    // A full queue drops the stream, which the peer notices.
                    let _ = entry.events.try_send(ListenerEvent::Circuit { local_addr, peer, stream });
                }
            }
            HandlerEvent::Reservation(listener, Ok(info)) => {
                self.on_reserved(relay, connection, listener, info)
            }
            HandlerEvent::Reservation(listener, Err(error)) => {
                let Some(entry) = self.listeners.get_mut(&listener) else { return };
                // The listener has moved to another connection since this request was sent.
                if entry.connection != Some(connection) {
                    return;
                }
                if entry.is_reserved {
                    logs::info!("the relay {relay} does not renew the reservation: {error}");
                    return self.reservations.on_renewal_failed(listener, Instant::now());
                }
                let cause = || HostError::new(DialOutcome::Denied, &error);
                self.reservations.on_error(&relay, &cause, Instant::now());
                // A cloned sender always has room for one more.
                let _ = entry.events.clone().try_send(ListenerEvent::Refused(error));
                self.remove_listener(listener);
            }
        }
    }

    /// Handles a granted or renewed reservation: accepts circuits from the relay, and publishes the
    /// addresses.
    fn on_reserved(
        &mut self,
        peer: PeerId,
        connection: ConnectionId,
        listener: ListenerId,
        info: wire::ReservationInfo,
    ) {
        let entry = self.listeners.get_mut(&listener).filter(|entry| entry.connection == Some(connection));
        let Some(entry) = entry else {
            // The reservation is not needed any more.
            let is_used = self.listeners.values().any(|entry| entry.connection == Some(connection));
            if !is_used {
                self.notify_handler(peer, connection, HandlerCommand::Release);
            }
            return;
        };
        let is_renewal = std::mem::replace(&mut entry.is_reserved, true);
        self.notify_handlers(peer, || HandlerCommand::AcceptCircuits);
        let Some(entry) = self.listeners.get_mut(&listener) else { return };
        if scope::has_name(&entry.relay.addr) {
            // Prefer the IP address of this very connection. `self.resolved_names` has that of the latest
            // dial by name, which may have made another connection.
            let dialled_addr =
                self.dialled_addrs.iter().find(|(id, _)| *id == connection).map(|(_, addr)| addr.clone());
            entry.resolved = dialled_addr.or_else(|| self.resolved_names.get(&entry.relay.addr, peer));
        }
        let external_addrs =
            external_addresses(&entry.relay, entry.resolved.clone(), &info.addrs, self.local);
        if entry.published.is_empty() {
            let addrs = addresses(&entry.relay, info.addrs);
            let _ = entry.events.clone().try_send(ListenerEvent::Reserved(addrs));
        }
        if entry.published != external_addrs {
            for addr in std::mem::replace(&mut entry.published, external_addrs) {
                self.actions.push_back(ToSwarm::ExternalAddrExpired(addr));
            }
            for addr in &entry.published {
                self.actions.push_back(ToSwarm::ExternalAddrConfirmed(addr.clone()));
            }
        }
        let lifetime = info.lifetime;
        self.reservations.on_accepted(&peer, lifetime, Instant::now());
        if !is_renewal {
            logs::info!("peers can reach this node through the relay {peer}");
            self.actions.push_back(ToSwarm::GenerateEvent(Event::Reserved { relay: peer, lifetime }));
        }
    }

    /// Removes a listener. It closes when its sender is dropped.
    fn remove_listener(&mut self, listener: ListenerId) {
        let Some(entry) = self.listeners.remove(&listener) else { return };
        for addr in entry.published {
            self.actions.push_back(ToSwarm::ExternalAddrExpired(addr));
        }
        self.notify_handlers(entry.relay.peer, || HandlerCommand::Release);
    }

    /// Records the IP address at which a dial has connected.
    fn on_dialled(&mut self, peer: PeerId, connection: ConnectionId, addr: &Multiaddr) {
        let reached = self.resolved_names.get(addr, peer).or_else(|| addr.clone().with_p2p(peer).ok());
        if let Some(reached) = reached.filter(scope::is_transport_address) {
            self.dialled_addrs.push((connection, reached));
        }
    }

    /// Records a direct connection, and sends the requests that were waiting for it.
    fn on_connected(&mut self, peer: PeerId, connection: ConnectionId) {
        if features::QUIC && !self.connections.contains_key(&peer) {
            self.reservations.on_reached(&peer, Instant::now());
        }
        self.connections.entry(peer).or_default().push(connection);
        if self.listeners.values().any(|entry| entry.relay.peer == peer && entry.is_reserved) {
            self.notify_handler(peer, connection, HandlerCommand::AcceptCircuits);
        }
        for request in self.dialing.remove(&peer).unwrap_or_default().requests {
            if let HopRequest::Reserve(listener) = request
                && let Some(entry) = self.listeners.get_mut(&listener)
            {
                entry.connection = Some(connection);
            }
            self.notify_handler(peer, connection, HandlerCommand::Request(request));
        }
    }

    /// Handles a closed connection, whose reservations are lost with it. They are requested again if there is
    /// another connection to the relay.
    fn on_connection_closed(&mut self, peer: PeerId, connection: ConnectionId) {
        self.dialled_addrs.retain(|(id, _)| *id != connection);
        let Some(ids) = self.connections.get_mut(&peer) else { return };
        ids.retain(|id| *id != connection);
        let other = ids.first().copied();
        if ids.is_empty() {
            self.connections.remove(&peer);
        }
        let found = self.listeners.iter().filter(|(_, entry)| entry.connection == Some(connection));
        let lost: Vec<ListenerId> = found.map(|(listener, _)| *listener).collect();
        for listener in lost {
            let Some(entry) = self.listeners.get_mut(&listener) else { continue };
            entry.connection = other;
            entry.is_reserved = false;
            match other {
                Some(other) => {
                    self.notify_handler(peer, other, HandlerCommand::Request(HopRequest::Reserve(listener)))
                }
                None => self.remove_listener(listener),
            }
        }
    }

    /// Handles a failed dial. If it was the last dial of a relay, the waiting requests fail.
    fn on_dial_failure(&mut self, connection: ConnectionId, why: &DialError) {
        let mut unreachable = None;
        for (peer, dialing) in self.dialing.iter_mut() {
            dialing.remove_dial(connection);
            if !dialing.has_dial() {
                unreachable = Some(*peer);
            }
        }
        if let Some(dialing) = unreachable.and_then(|peer| self.dialing.remove(&peer)) {
            self.fail_requests(dialing.requests, &why.to_string());
        }
    }

    /// Fails the requests to a relay that cannot be reached.
    fn fail_requests(&mut self, requests: Vec<HopRequest>, why: &str) {
        for request in requests {
            let error = Error::Unreachable(why.into());
            match request {
                // The dial may have been cancelled.
                HopRequest::Connect(_, reply) => drop(reply.send(Err(error))),
                HopRequest::Reserve(listener) => {
                    if let Some(entry) = self.listeners.get_mut(&listener) {
                        let _ = entry.events.try_send(ListenerEvent::Refused(error));
                    }
                    self.remove_listener(listener);
                }
            }
        }
    }
}

/// Returns the addresses at which peers reach `local` through a relay. `resolved` is the address to which the
/// relay's DNS name has led, and `reported` has the addresses that the relay gives for itself.
///
/// Peers do not dial DNS names that others report, and a relay behind a NAT reports no public address. So
/// `resolved` is included, unless it is private and the relay has reported a public address.
fn external_addresses(
    relay: &Relay,
    resolved: Option<Multiaddr>,
    reported: &[Multiaddr],
    local: PeerId,
) -> Vec<Multiaddr> {
    let is_public = |addr: &Multiaddr| scope::ip_of(addr).is_some_and(scope::is_public);
    let resolved = resolved.filter(|addr| is_public(addr) || !reported.iter().any(is_public));
    let relays = resolved.into_iter().chain([relay.addr.clone()]);
    relays.map(|addr| addr.with(Protocol::P2pCircuit).with(Protocol::P2p(local))).collect()
}

/// Converts the addresses that a relay reports to listen addresses. Falls back to the known address if none
/// is usable.
pub(super) fn addresses(relay: &Relay, reported: Vec<Multiaddr>) -> Vec<Multiaddr> {
    let mut addrs: Vec<Multiaddr> = Vec::new();
    for addr in reported {
        let Ok(addr) = addr.with_p2p(relay.peer) else { continue };
        let circuit = addr.with(Protocol::P2pCircuit);
        if super::parse(&circuit).is_some_and(|parsed| parsed.is_ok()) && !addrs.contains(&circuit) {
            addrs.push(circuit);
        }
    }
    if addrs.is_empty() {
        addrs.push(relay.circuit());
    }
    addrs
}

impl NetworkBehaviour for Behaviour {
    type ConnectionHandler = Handler;
    type ToSwarm = Event;

    fn handle_established_inbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        Ok(Handler::new())
    }

    fn handle_established_outbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        Ok(Handler::new())
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        match event {
            FromSwarm::ConnectionEstablished(ConnectionEstablished {
                peer_id,
                connection_id,
                endpoint,
                ..
            }) if !endpoint.is_relayed() => {
                if features::DNS && endpoint.is_dialer() {
                    self.on_dialled(peer_id, connection_id, endpoint.get_remote_address());
                }
                self.on_connected(peer_id, connection_id);
            }
            FromSwarm::ConnectionClosed(ConnectionClosed { peer_id, connection_id, .. }) => {
                self.on_connection_closed(peer_id, connection_id);
            }
            FromSwarm::DialFailure(DialFailure { connection_id, error, .. }) => {
                self.on_dial_failure(connection_id, error);
            }
            FromSwarm::ListenerClosed(ListenerClosed { listener_id, .. })
            | FromSwarm::ListenerError(ListenerError { listener_id, .. }) => {
                self.listener_closed(listener_id);
            }
            _ => return,
        }
        wake(&mut self.waker);
    }

    fn on_connection_handler_event(
        &mut self,
        peer: PeerId,
        connection: ConnectionId,
        event: THandlerOutEvent<Self>,
    ) {
        self.on_handler_event(peer, connection, event);
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<Event, THandlerInEvent<Self>>> {
        loop {
            if let Some(action) = self.actions.pop_front() {
                return Poll::Ready(action);
            }
            if let Poll::Ready(Some(request)) = self.requests.poll_next_unpin(cx) {
                self.on_request(request);
                continue;
            }
            self.poll_reservations(Instant::now());
            self.timer.set(self.reservations.next_timeout());
            if self.actions.is_empty() && Pin::new(&mut self.timer).poll(cx).is_pending() {
                self.waker = Some(cx.waker().clone());
                return Poll::Pending;
            }
        }
    }
}
