//! Connects [`Traversal`] to an endpoint's swarm. Only STUN and hole punching are used.

use std::{
    collections::{HashMap, HashSet},
    time::Instant,
};

use libp2p::{
    Multiaddr, PeerId, Swarm,
    core::ConnectedPoint,
    identity::Keypair,
    swarm::{ConnectionId, NetworkBehaviour},
};
use warren_base::{faults::FaultList, logs};

use super::{behaviour::Behaviour, peers::Path};
use crate::{
    connections::{containers::is_of_containers, table::ConnectionTable},
    nat::{Action, Event, Settings, Traversal, View},
    outcomes::Uncounted,
    protocols::Streams,
    scope::{self, Networks},
    transport::{self, Outbound, Side, TransportSet},
};

pub(super) struct Nat {
    traversal: Box<Traversal>,
    /// The networks in which the endpoint listens. They decide which of a peer's addresses may be dialled.
    networks: Networks,
    /// The listen addresses that peers may learn.
    listeners: Vec<Multiaddr>,
    /// The addresses of each relay that has identified itself. A `warren relay` serves STUN at its QUIC ports.
    relays: HashMap<PeerId, Vec<Multiaddr>>,
}

impl Nat {
    /// `side` gives STUN and hole punching access to the sockets of QUIC, and is `None` without QUIC.
    pub(super) fn new(key: &Keypair, side: Option<Side>, streams: &Streams) -> Self {
        // With these settings, no ports are mapped and the kernel chooses the uplink.
        let settings = Settings {
            listen: &[],
            external: &[],
            transports: TransportSet::All,
            is_relay: false,
            portmap: false,
            stun_servers: &[],
            relays: &[],
            bootstrap: &[],
            faults: &FaultList::default(),
        };
        Nat {
            traversal: Box::new(Traversal::from_settings(
                &settings,
                key,
                side,
                streams,
                &Outbound::default(),
            )),
            networks: Networks::default(),
            listeners: Vec::new(),
            relays: HashMap::new(),
        }
    }

    pub(super) fn networks(&self) -> &Networks {
        &self.networks
    }

    /// Waits for the next event, which is for [`Self::on_event`].
    pub(super) async fn next(&mut self) -> Event {
        self.traversal.next().await
    }

    pub(super) fn on_event<B: NetworkBehaviour>(
        &mut self,
        event: Event,
        swarm: &mut Swarm<Behaviour<B>>,
        table: &ConnectionTable,
    ) {
        self.step(swarm, table, |traversal, view, actions| {
            traversal.on_event(event, view, &mut Uncounted, actions);
        });
    }

    /// When [`Self::poll`] has something to do.
    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.traversal.next_timeout()
    }

    /// Begins the hole punches that are due.
    pub(super) fn poll<B: NetworkBehaviour>(
        &mut self,
        swarm: &mut Swarm<Behaviour<B>>,
        table: &ConnectionTable,
        now: Instant,
    ) {
        if self.traversal.is_due(now) {
            self.step(swarm, table, Traversal::poll);
        }
    }

    /// Notes a new listen address. [`Self::on_listeners_changed`] has to follow.
    pub(super) fn add_listener(&mut self, address: &Multiaddr) {
        if !self.listeners.contains(address) && !is_of_containers(address) {
            self.listeners.push(address.clone());
        }
    }

    pub(super) fn on_listeners_changed<B: NetworkBehaviour>(&mut self, swarm: &mut Swarm<Behaviour<B>>) {
        self.listeners.retain(|address| swarm.listeners().any(|listener| listener == address));
        let listening: HashSet<_> = swarm.listeners().filter_map(scope::ip_of).collect();
        let mut local = transport::local_networks().unwrap_or_else(|error| {
            logs::warn!("cannot list the networks of this machine, so peers in them stay relayed: {error}");
            Vec::new()
        });
        local.retain(|(ip, _)| listening.contains(&ip.to_canonical()));
        self.networks = Networks::new(local, &[]).with_listeners(swarm.listeners());
        swarm.behaviour_mut().set_networks(&self.networks);
        self.traversal.on_listeners_changed(&self.listeners, Instant::now());
    }

    /// Notes an address at which a peer sees this endpoint.
    pub(super) fn on_observed(&mut self, address: Multiaddr) {
        self.traversal.on_observed(address);
    }

    /// Uses a relay as a STUN server. Of the addresses that it reports, only those at its connected IP
    /// address count.
    pub(super) fn on_relay_identified(
        &mut self,
        relay: PeerId,
        reported: &[Multiaddr],
        table: &ConnectionTable,
    ) {
        let is_relay = |peer: &PeerId| *peer == relay;
        let mut addresses: Vec<_> = table.addresses(is_relay).map(|(_, address)| address.clone()).collect();
        for (_, ip) in table.ips(is_relay) {
            addresses.extend(reported.iter().filter(|address| scope::ip_of(address) == Some(ip)).cloned());
        }
        addresses.extend(table.quic_by_name(is_relay));
        self.relays.insert(relay, addresses);
        self.traversal.stun.ask_peers(self.relays.values().flatten());
    }

    /// `is_direct`: whether any connection to the peer is direct, including this one.
    pub(super) fn on_established(
        &mut self,
        peer: PeerId,
        id: ConnectionId,
        endpoint: &ConnectedPoint,
        is_direct: bool,
    ) {
        // `true` reports the connection as open, and `false` in `on_closed` as closed.
        self.traversal.stun.on_connection(id, endpoint, true);
        self.traversal.on_connected(peer, is_direct, endpoint.is_listener(), Instant::now(), &mut Uncounted);
    }

    /// `before` and `after`: the path to the peer with and without the closed connection.
    pub(super) fn on_closed(
        &mut self,
        peer: PeerId,
        id: ConnectionId,
        endpoint: &ConnectedPoint,
        before: Option<Path>,
        after: Option<Path>,
    ) {
        self.traversal.stun.on_connection(id, endpoint, false);
        match (before, after) {
            (_, None) => {
                self.traversal.on_disconnected(&peer);
                // The STUN client keeps its list of servers until the next relay identifies itself.
                self.relays.remove(&peer);
            }
            (Some(Path::Direct), Some(Path::Relayed)) => {
                self.traversal.hole_punch.on_direct_closed(peer, Instant::now());
            }
            _ => self.traversal.hole_punch.on_other_closed(&peer, Instant::now()),
        }
    }

    pub(super) fn on_dial_failure(&mut self, peer: Option<PeerId>, id: ConnectionId) {
        self.traversal.hole_punch.on_dial_failure(peer, id, &mut Uncounted);
    }

    /// Calls NAT traversal with a view of the endpoint, and makes the dials that it requests.
    fn step<B: NetworkBehaviour>(
        &mut self,
        swarm: &mut Swarm<Behaviour<B>>,
        table: &ConnectionTable,
        call: impl FnOnce(&mut Traversal, &View<'_>, &mut Vec<Action>),
    ) {
        let view = View {
            now: Instant::now(),
            local: *swarm.local_peer_id(),
            connections: table,
            networks: &self.networks,
            listeners: self.listeners.clone(),
            external: swarm.external_addresses().cloned().collect(),
            is_named: &|peer| swarm.behaviour().is_relay(peer),
        };
        let mut actions = Vec::new();
        call(&mut self.traversal, &view, &mut actions);
        for action in actions {
            // The other actions are reports, or come from the parts that are not used.
            let Action::Dial(opts) = action else { continue };
            let peer = opts.get_peer_id();
            let id = opts.connection_id();
            if let Err(error) = swarm.dial(opts) {
                logs::debug!("a dial for a direct connection failed at once: {error}");
                self.on_dial_failure(peer, id);
            }
        }
    }
}
