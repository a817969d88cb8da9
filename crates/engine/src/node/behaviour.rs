//! Combines the libp2p protocols of a node into the one behaviour that its swarm runs.
//!
//! Gossipsub, the relay server and mDNS are optional. The methods that concern the relay do nothing in a node without
//! one.

#![allow(unreachable_code, reason = "`derive(NetworkBehaviour)` also passes on the events that cannot occur")]

use std::sync::Arc;

use futures::channel::mpsc;
use libp2p::{
    Multiaddr, PeerId,
    identity::Keypair,
    swarm::{ConnectionId, NetworkBehaviour, behaviour::toggle::Toggle},
};
use warren_gossip::internal as gossip;
use warren_model::features;
#[cfg(feature = "mdns")]
use warren_net::internal::discovery::mdns;
use warren_net::internal::{
    connections::{admission::Admission, table::AGENT, upkeep},
    external_names::ExternalNames,
    protocols::streams,
    relay::{self, RelayLimits, limits, server::Role, throttling::ThrottledCircuit},
    scope::{self, Networks},
    transport::handshakes::Handshakes,
    unread::Budget,
};

use crate::settings::{Config, MemberRelaying};

/// The protocols of every node.
#[derive(NetworkBehaviour)]
pub(super) struct Behaviour {
    /// Enforces the limits on connections. It comes first, so that no other protocol sees a connection that
    /// exceeds them.
    pub(super) admission: Admission,
    /// Gossipsub, which carries the messages of rooms.
    #[cfg(feature = "rooms")]
    mesh: gossip::Behaviour,
    /// Identify and ping.
    pub(super) upkeep: upkeep::Behaviour,
    pub(super) relay_client: relay::client::Behaviour,
    /// Opens and accepts streams for the simple protocols; see [`warren_net::internal::protocols`].
    pub(super) streams: streams::Behaviour,
    #[cfg(feature = "relay-server")]
    pub(super) relay_server: Toggle<relay::server::Behaviour>,
    #[cfg(feature = "mdns")]
    mdns: Toggle<mdns::Behaviour>,
}

impl Behaviour {
    /// Changes the limits of the relay, if this node is a public one. A relay that serves only the members of
    /// its private rooms has fixed limits.
    pub(super) fn set_relay_limits(&mut self, config: &Config) {
        if let Some(relay) = self.relay_server_mut().filter(|relay| !relay.is_for_members()) {
            relay.set_limits(config.relay_limits);
            self.admission.set_most(max_connections(config));
        }
    }

    pub(super) fn new(
        key: &Keypair,
        config: &Config,
        relay_client: relay::client::Behaviour,
        mut streams: streams::Behaviour,
        handshakes: Handshakes,
    ) -> Self {
        // The random suffix lets peers notice that this node has restarted: see `mesh::Router::on_program`.
        let agent = format!("{AGENT}{} {:08x}", env!("CARGO_PKG_VERSION"), fastrand::u32(..));
        if features::WEBSOCKET.is_built {
            handshakes.set_web_origins(&config.web_origins);
            handshakes.set_proxy(config.external.iter().any(scope::is_for_browsers));
        }
        let mut admission = Admission::new(handshakes.clone(), max_connections(config));
        admission.set_access(super::settings::access(config));
        let mut upkeep = upkeep::Behaviour::new(&key.public(), &agent, handshakes);
        upkeep.set_names(ExternalNames::new(&config.external), relay_client.resolved_names());
        streams.set_resolved_names(relay_client.resolved_names());
        Self {
            admission,
            #[cfg(feature = "rooms")]
            mesh: mesh(config),
            upkeep,
            relay_client,
            streams,
            #[cfg(feature = "relay-server")]
            relay_server: relay_server(key, config).into(),
            #[cfg(feature = "mdns")]
            mdns: Toggle::from(if config.mdns { local_discovery(key, config) } else { None }),
        }
    }

    /// Sets the networks of this machine. Peers in them do not count against the limits for each network.
    pub(super) fn set_networks(&mut self, networks: &Networks) {
        self.admission.set_networks(networks.clone());
        self.streams.set_networks(networks.clone());
        self.upkeep.set_networks(networks.clone());
        if let Some(relay) = self.relay_server_mut() {
            relay.set_networks(networks.clone());
        }
    }

    /// Returns the addresses at which browsers reach this node and the relays that it uses.
    pub(super) fn browser_addresses(&self, local: PeerId) -> Vec<Multiaddr> {
        let is_used = |relay: &PeerId| self.relay_client.reservations().is_used(relay);
        if features::HAS_BROWSERS { self.upkeep.browsers.all(local, &is_used) } else { Vec::new() }
    }

    /// Gives a public relay or a family's relay the memory budget for received data that has not been read
    /// yet. The relay raises the budget for each circuit.
    pub(super) fn set_unread_budget(&mut self, budget: Arc<Budget>) {
        if let Some(relay) = self.relay_server_mut()
            && (relay.is_for_family() || !relay.is_for_members())
        {
            relay.set_unread(budget);
        }
    }

    /// Sets the channel on which the relay reports the circuits that it throttles.
    pub(super) fn set_throttle_reports(&mut self, sender: mpsc::Sender<ThrottledCircuit>) {
        if let Some(relay) = self.relay_server_mut() {
            relay.set_throttle_reports(sender);
        }
    }

    /// Whether this node was started with `--relay-members`.
    pub(super) fn is_family_relay(&self) -> bool {
        self.relay_server().is_some_and(relay::server::Behaviour::is_for_family)
    }

    /// Whether a peer has a reservation or a circuit at this relay, or is a leaf of this node: a device that
    /// takes part in a room through this node.
    pub(super) fn is_served(&self, peer: &PeerId) -> bool {
        self.relay_server().is_some_and(|relay| relay.has(peer)) || self.admission.leaves().contains(peer)
    }

    /// Returns the number of peers that have a reservation or a circuit, plus the number of connected leaves.
    pub(super) fn served_peer_count(&self) -> usize {
        self.relay_server().map_or(0, relay::server::Behaviour::holders) + self.admission.leaves().len()
    }

    /// Returns the current numbers of reservations and circuits.
    pub(super) fn relay_usage(&self) -> [u32; 2] {
        self.relay_server().map_or([0; 2], relay::server::Behaviour::given)
    }

    /// Returns how many reservations and how many circuits were refused because of a limit.
    pub(super) fn relay_refusals(&self) -> [u32; 2] {
        self.relay_server().map_or([0; 2], relay::server::Behaviour::refused)
    }

    /// Whether this relay has a circuit between two peers.
    pub(super) fn has_circuit_between(&self, one: PeerId, other: PeerId) -> bool {
        self.relay_server().is_some_and(|relay| relay.joins(one, other))
    }

    /// Whether a circuit of this relay leads over a connection.
    pub(super) fn has_circuit_over(&self, peer: PeerId, connection: ConnectionId) -> bool {
        self.relay_server().is_some_and(|relay| relay.has_circuit_over(peer, connection))
    }

    /// Records that a connected peer is in a room of this node. The relay carries more traffic for such a
    /// peer.
    pub(super) fn on_member(&mut self, peer: &PeerId) {
        if let Some(relay) = self.relay_server_mut() {
            relay.set_standing(peer, relay::server::Standing::Member);
        }
    }

    /// Sets what a connected peer may request, if this node relays only for its members.
    pub(super) fn set_relay_role(&mut self, peer: PeerId, role: Role) {
        if let Some(relay) = self.relay_server_mut() {
            relay.set_role(peer, role);
        }
    }

    /// Sets whether a connected peer is exempt from the limits that all peers of its network share.
    pub(super) fn set_exempt(&mut self, peer: PeerId, is_exempt: bool) {
        if is_exempt {
            self.streams.on_named(peer);
        }
        if let Some(relay) = self.relay_server_mut() {
            relay.set_exempt(&peer, is_exempt);
        }
    }

    /// Tells `admission` which peers gain or lose their reservations and circuits at this relay, since it
    /// exempts one connection of each such peer from its limits.
    pub(super) fn on_relay_server(&mut self, event: relay::server::Event) {
        match event {
            relay::server::Event::Holds(peer) => self.admission.hold(peer),
            relay::server::Event::Lost(peer) => self.admission.lose(peer),
        }
    }
}

/// Access to gossipsub, in a build that has rooms.
#[cfg(feature = "rooms")]
impl Behaviour {
    pub(super) fn mesh(&self) -> Option<&gossip::Behaviour> {
        Some(&self.mesh)
    }

    pub(super) fn mesh_mut(&mut self) -> Option<&mut gossip::Behaviour> {
        Some(&mut self.mesh)
    }
}

#[cfg(not(feature = "rooms"))]
impl Behaviour {
    pub(super) fn mesh(&self) -> Option<&gossip::Behaviour> {
        None
    }

    pub(super) fn mesh_mut(&mut self) -> Option<&mut gossip::Behaviour> {
        None
    }
}

/// Access to the relay server, if this node runs one.
#[cfg(feature = "relay-server")]
impl Behaviour {
    fn relay_server(&self) -> Option<&relay::server::Behaviour> {
        self.relay_server.as_ref()
    }

    fn relay_server_mut(&mut self) -> Option<&mut relay::server::Behaviour> {
        self.relay_server.as_mut()
    }
}

#[cfg(not(feature = "relay-server"))]
impl Behaviour {
    fn relay_server(&self) -> Option<&relay::server::Behaviour> {
        None
    }

    fn relay_server_mut(&mut self) -> Option<&mut relay::server::Behaviour> {
        None
    }
}

fn mesh(config: &Config) -> gossip::Behaviour {
    let mut mesh = gossip::Behaviour::new(config.plain).with_mesh_sizes(config.mesh_sizes);
    mesh.set_metered(config.is_metered);
    mesh
}

/// Creates the relay server: a public one, a family's, one for the members of private rooms, or none.
fn relay_server(key: &Keypair, config: &Config) -> Option<relay::server::Behaviour> {
    let local = key.public().to_peer_id();
    if config.is_relay {
        return Some(relay::server::Behaviour::new(local, config.relay_limits));
    }
    if config.is_family_relay() {
        return Some(relay::server::Behaviour::for_family(local));
    }
    (features::PRIVATE.is_built && config.member_relaying == MemberRelaying::Limited)
        .then(|| relay::server::Behaviour::for_members(local))
}

/// Starts mDNS. If the machine does not allow that, the node reports a fault and works without it.
#[cfg(feature = "mdns")]
fn local_discovery(key: &Keypair, config: &Config) -> Option<mdns::Behaviour> {
    use warren_base::faults::{Kind, faults};

    let started = mdns::Behaviour::new(key.public().to_peer_id());
    let why = started.as_ref().err().map(|e| format!("peers on the local network cannot be found: {e}"));
    faults!(config.faults, Kind::Unavailable).set(&"mDNS", why);
    Some(started.ok()?.only_on(config.mdns_interfaces.clone()))
}

/// Returns the maximum number of connections; see [`Admission`].
fn max_connections(config: &Config) -> usize {
    if config.is_family_relay() {
        return RelayLimits::FOR_FAMILY.connections() as usize;
    }
    let runs_relay = config.is_relay && features::RELAY_SERVER.is_built;
    let maximum = if runs_relay { config.relay_limits.connections() } else { limits::CONNECTIONS };
    maximum as usize
}
