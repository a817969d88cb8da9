//! A network behaviour that runs libp2p's [identify] and [ping] protocols on every connection.
//!
//! - A peer is asked to identify itself at once, and then every [`limits::IDENTIFY_INTERVAL`]. It is notified
//!   when this node's protocols change, or the listen addresses that matter to other networks.
//! - Two warren nodes ask each other only once. After that, each checks at the same interval whether its own
//!   identify message has changed, and then pushes it.
//! - Peers learn only the best addresses of this node: rust-libp2p does not read a message that is longer than
//!   [`limits::IDENTIFY_BYTES`], and then knows neither its protocols nor its addresses.
//! - A browser is pinged only at first, since a hidden page does not answer.
//!
//! [identify]: https://github.com/libp2p/specs/blob/master/identify/README.md
//! [ping]: https://github.com/libp2p/specs/blob/master/ping/ping.md

#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod handler;
mod info;
#[cfg(test)]
mod tests;

use std::{
    collections::VecDeque,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use libp2p::{
    Multiaddr, PeerId,
    core::{Endpoint, transport::PortUse},
    identity::PublicKey,
    multiaddr::Protocol,
    ping::Failure,
    swarm::{ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour, NotifyHandler, ToSwarm},
};
use warren_base::{logs, mutex::Mutex};

pub use self::handler::ping;
use self::handler::{Handler, Push};
pub use self::handler::{PING, ping_once};
use super::{browsers::BrowserAddresses, limits};
use crate::{
    connections::containers::is_of_containers,
    external_names::{Change, ExternalNames},
    features,
    introduction::Introduction,
    outward::OuterAddresses,
    own_addresses::OwnAddresses,
    protocols::preferred::Preferred,
    resolved::ResolvedNames,
    scope::{Networks, is_circuit, is_for_browsers, is_quic},
    transport::handshakes::Handshakes,
};

/// Runs identify and ping, and reports their results as [`Event`]s.
pub struct Behaviour {
    /// The best addresses of this node, as many as fit into an identify message.
    own_addresses: OwnAddresses,
    /// The outer listen addresses. Only their changes are pushed at once.
    outer: OuterAddresses,
    /// The WebSocket and WebTransport addresses of this node and of its relays.
    pub browsers: BrowserAddresses,
    /// Resolves the DNS names in `--external`, whose IP addresses are then published.
    pub external_names: ExternalNames,
    /// Used to report the IP address at which a peer is seen when it was dialled by name.
    resolved: ResolvedNames,
    /// The encoded fields of this node's identify message that never change.
    identity_fields: Vec<u8>,
    shared: Shared,
    /// The connections of each peer, and the preferred one, on which a push is sent.
    connections: Preferred,
    /// State that is shared with the transports. It tells whether the link is metered, and whether a peer is
    /// a browser.
    handshakes: Handshakes,
    events: VecDeque<Event>,
    /// Candidates for this node's external address, waiting to be reported to the swarm.
    candidates: Vec<Multiaddr>,
    /// The peers that have not been notified of new addresses yet.
    peers_to_notify: Vec<PeerId>,
}

/// A result of identify or ping on one connection.
#[derive(Debug)]
pub struct Event {
    pub peer: PeerId,
    pub connection: ConnectionId,
    pub news: EventKind,
}

#[derive(Debug)]
pub enum EventKind {
    Identified(Introduction),
    /// The round-trip time of a ping, or its failure. The first of several consecutive failures is not
    /// reported.
    Pinged(Result<Duration, Failure>),
    /// The peer observes this node at a new address. The swarm receives it as external address candidates.
    Observed(Multiaddr),
}

/// State shared between the behaviour and its connection handlers.
type Shared = Arc<Mutex<SharedState>>;

#[derive(Default)]
struct SharedState {
    /// The encoded fields of this node's identify message that are the same on all connections.
    message: Vec<u8>,
    /// Incremented whenever `message` changes.
    version: u32,
    handshakes: Handshakes,
    /// Used to sort a peer's dialable addresses first.
    networks: Networks,
}

impl Behaviour {
    pub fn new(key: &PublicKey, agent: &str, handshakes: Handshakes) -> Self {
        let mut identity_fields = info::identity_fields(key, agent);
        // Add warren's extension field, which tells peers whether this node's link is metered.
        info::add_metered_flag(&mut identity_fields, handshakes.is_metered());
        let mut behaviour = Behaviour {
            own_addresses: OwnAddresses::new(usize::MAX, limits::IDENTIFY_ADDRESS_BYTES),
            browsers: BrowserAddresses::default(),
            external_names: ExternalNames::default(),
            resolved: ResolvedNames::default(),
            outer: OuterAddresses::default(),
            identity_fields,
            shared: Arc::new(Mutex::new(SharedState {
                handshakes: handshakes.clone(),
                ..SharedState::default()
            })),
            connections: Preferred::default(),
            handshakes,
            events: VecDeque::new(),
            candidates: Vec::new(),
            peers_to_notify: Vec::new(),
        };
        behaviour.on_addresses_changed();
        behaviour
    }

    /// Sets this node's own DNS names, and the record of the IP addresses that its dials by name have reached.
    pub fn set_names(&mut self, own: ExternalNames, resolved: ResolvedNames) {
        self.external_names = own;
        self.resolved = resolved;
    }

    /// Sets the networks of this machine.
    pub fn set_networks(&mut self, networks: Networks) {
        self.shared.lock().networks = networks;
    }

    /// Sets the suffix that follows `/quic-v1` in this node's WebTransport addresses. Peers are notified of a
    /// change at once.
    pub fn set_webtransport(&mut self, suffix: Option<Multiaddr>) {
        if self.browsers.webtransport != suffix {
            self.browsers.webtransport = suffix;
            self.on_addresses_changed();
        }
    }

    /// Pings are rare on a metered link, and over direct QUIC, whose keep-alive already detects a hung
    /// program.
    fn ping_interval(&self, addr: &Multiaddr) -> Duration {
        let is_direct_quic = is_quic(addr) && !is_circuit(addr);
        let is_rare = self.handshakes.is_metered() || is_direct_quic;
        if is_rare { limits::RARE_PING_INTERVAL } else { limits::PING_INTERVAL }
    }

    /// Rebuilds the identify message after an address change, and schedules pushes if the outer addresses
    /// changed.
    fn on_addresses_changed(&mut self) {
        if features::WEB {
            self.browsers.update(&self.own_addresses, &mut |_| ());
        }
        let mut message = self.identity_fields.clone();
        let native = self.own_addresses.iter().filter(|addr| !self.browsers.own.contains(addr));
        for addr in native.chain(&self.browsers.own) {
            info::add_address(&mut message, addr);
        }
        let mut shared = self.shared.lock();
        if shared.message != message {
            shared.version = shared.version.wrapping_add(1);
        }
        shared.message = message;
        if self.outer.update(&mut self.own_addresses.listeners().chain(&self.browsers.own)) {
            self.peers_to_notify = self.connections.peers().copied().collect();
        }
    }

    /// Derives external address candidates from the address at which a peer observes this node. If this node
    /// does not listen on the observed port, a NAT or an outbound dial chose it, and the candidates use the
    /// listeners' ports instead.
    fn on_observed(&mut self, observed: Multiaddr) {
        let listeners = || self.own_addresses.listeners().chain(&self.browsers.own);
        let mut candidates = Vec::new();
        let is_listen_port =
            port(&observed).is_some() && listeners().any(|listener| port(listener) == port(&observed));
        if is_listen_port {
            if self.own_addresses.is_external(&observed) {
                return;
            }
        } else if let Some(is_over_tcp) = is_tcp(&observed) {
            for listener in listeners().filter(|listener| is_tcp(listener) == Some(is_over_tcp)) {
                let candidate = listener.replace(0, |_| observed.iter().next());
                candidates.extend(candidate.filter(|candidate| !candidates.contains(candidate)));
            }
        }
        if candidates.is_empty() {
            candidates.push(observed);
        }
        // NAT traversal works with the addresses of TCP and QUIC.
        candidates.retain(|candidate| !is_for_browsers(candidate));
        self.candidates.append(&mut candidates);
    }
}

/// Returns whether the port of an address is a TCP port, and its number.
fn port(addr: &Multiaddr) -> Option<(bool, u16)> {
    addr.iter().find_map(|part| match part {
        Protocol::Tcp(port) => Some((true, port)),
        Protocol::Udp(port) => Some((false, port)),
        _ => None,
    })
}

/// Returns `Some(true)` for an address based on TCP, `Some(false)` for a plain QUIC address, and otherwise
/// `None`.
fn is_tcp(addr: &Multiaddr) -> Option<bool> {
    let mut parts = addr.iter().skip(1);
    match parts.next()? {
        Protocol::Tcp(_) => Some(true),
        Protocol::Udp(_) if matches!(parts.next()?, Protocol::QuicV1) => {
            parts.all(|part| matches!(part, Protocol::P2p(_))).then_some(false)
        }
        _ => None,
    }
}

impl NetworkBehaviour for Behaviour {
    type ConnectionHandler = Handler;
    type ToSwarm = Event;

    fn handle_established_inbound_connection(
        &mut self,
        _: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<Handler, ConnectionDenied> {
        let is_browser = features::WEB && self.handshakes.is_browser(remote);
        let interval = if is_browser { limits::BROWSER_PING_INTERVAL } else { self.ping_interval(local) };
        Ok(Handler::new(self.shared.clone(), peer, remote.clone(), interval, is_circuit(local)))
    }

    fn handle_established_outbound_connection(
        &mut self,
        _: ConnectionId,
        peer: PeerId,
        addr: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<Handler, ConnectionDenied> {
        let answered = self.resolved.get(addr, peer);
        let addr = answered.as_ref().unwrap_or(addr);
        let mut remote = addr.clone();
        if matches!(remote.iter().last(), Some(Protocol::P2p(_))) {
            remote.pop();
        }
        Ok(Handler::new(self.shared.clone(), peer, remote, self.ping_interval(addr), is_circuit(addr)))
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        self.connections.on_swarm_event(&event);
        match event {
            FromSwarm::ConnectionClosed(closed) if features::WEB && closed.remaining_established == 0 => {
                self.browsers.forget(&closed.peer_id);
            }
            // A private address on an interface of a container engine is not advertised.
            FromSwarm::NewListenAddr(new) if is_of_containers(new.addr) => {}
            FromSwarm::NewListenAddr(_)
            | FromSwarm::ExpiredListenAddr(_)
            | FromSwarm::ExternalAddrConfirmed(_)
            | FromSwarm::ExternalAddrExpired(_) => {
                let was_complete = self.own_addresses.is_complete();
                self.own_addresses.on_swarm_event(event, |_| ());
                self.on_addresses_changed();
                if was_complete && !self.own_addresses.is_complete() {
                    let count = self.own_addresses.iter().count();
                    logs::info!("this node has many addresses: peers learn the {count} best of them");
                }
            }
            _ => {}
        }
    }

    fn on_connection_handler_event(&mut self, peer: PeerId, connection: ConnectionId, news: EventKind) {
        match news {
            EventKind::Observed(addr) => return self.on_observed(addr),
            EventKind::Identified(_) => self.connections.on_identified(&peer, connection),
            EventKind::Pinged(_) => {}
        }
        self.events.push_back(Event { peer, connection, news });
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<Event, Push>> {
        if let Some(event) = self.events.pop_front() {
            return Poll::Ready(ToSwarm::GenerateEvent(event));
        }
        if let Some(addr) = self.candidates.pop() {
            return Poll::Ready(ToSwarm::NewExternalAddrCandidate(addr));
        }
        if features::DNS
            && let Poll::Ready(change) = self.external_names.poll(cx)
        {
            return Poll::Ready(match change {
                Change::Publish(addr) => ToSwarm::ExternalAddrConfirmed(addr),
                Change::Withdraw(addr) => ToSwarm::ExternalAddrExpired(addr),
            });
        }
        while let Some(peer_id) = self.peers_to_notify.pop() {
            if let Some(id) = self.connections.get(&peer_id) {
                let handler = NotifyHandler::One(id);
                return Poll::Ready(ToSwarm::NotifyHandler { peer_id, handler, event: Push });
            }
        }
        Poll::Pending
    }
}
