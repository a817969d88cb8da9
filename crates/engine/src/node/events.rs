//! Passes the events of the libp2p swarm, the rooms and NAT traversal to the subsystems that need them.
//!
//! The loop in `node.rs` calls these methods. Most events concern several subsystems: a new connection, for
//! example, matters to the address book, the DHT, hole punching and the frontends.
//!
//! Fields of `Node` whose names do not say what they do:
//!
//! - `paths` looks for other ways to a peer.
//! - `meeting` finds peers in BitTorrent's mainline DHT.
//! - `exposure` decides whether this node counts as reachable.

use std::{io, net::IpAddr, time::Instant};

use libp2p::{
    Multiaddr, PeerId,
    core::ConnectedPoint,
    ping,
    swarm::{ConnectionId, DialError, SwarmEvent},
};
use warren_model::{event::Event, features, metrics::Metrics};
use warren_net::internal::{
    connections::{
        address_book::Source,
        dial_error,
        upkeep::{self, EventKind},
    },
    introduction::Introduction,
    nat::{self, Traversal, View},
    outcomes::DialOutcome,
    relay::{self, limits::RESERVATIONS},
    scope::{self, Prefix},
    transport::{self, netlink::routes::gateways},
};
use warren_peers::{Change, Established};

use super::{
    Api, Node, behaviour::BehaviourEvent, connectivity::with_nat_view, diagnosis::report_hidden_relay,
    path_events, relaying, rooms::members,
};
use crate::logs;

/// An operation of NAT traversal. It gets a view of the rest of the node, and appends the actions that it
/// requests.
type TraversalCall<'a> = dyn FnMut(&mut Traversal, &View<'_>, &mut Metrics, &mut Vec<nat::Action>) + 'a;

impl Node {
    pub(super) fn on_swarm(&mut self, event: SwarmEvent<BehaviourEvent>) {
        let now = Instant::now();
        match event {
            SwarmEvent::Behaviour(event) => self.on_behaviour(event, now),
            SwarmEvent::NewListenAddr { address, .. } => {
                if self.exposure.on_new_listen_addr(&address, self.connections.book.networks()) {
                    self.swarm.add_external_address(address.clone());
                }
                let addr = self.connectivity().with_peer_id(address);
                logs::info!("listening on {addr}");
                self.api.event_bus.emit(Event::Listening(addr));
                self.on_listeners_changed(now);
            }
            SwarmEvent::ExpiredListenAddr { address, listener_id } => {
                if self.exposure.on_expired_listen_addr(&address) {
                    self.swarm.remove_external_address(&address);
                }
                let addr = self.connectivity().with_peer_id(address);
                logs::info!("no longer listening on {addr}");
                self.api.event_bus.emit(Event::ListeningStopped(addr));
                if self.listening.on_expired(listener_id, now) {
                    self.swarm.remove_listener(listener_id);
                }
                self.on_listeners_changed(now);
            }
            SwarmEvent::ListenerError { error, .. } => logs::warn!("a listener reports an error: {error}"),
            SwarmEvent::ListenerClosed { addresses, reason, .. } => {
                self.on_listener_closed(addresses, reason)
            }
            SwarmEvent::ConnectionEstablished { peer_id, connection_id, endpoint, .. } => {
                self.traversal.stun.on_connection(connection_id, &endpoint, true);
                self.connections.set_circuit_limits(&self.swarm.behaviour().relay_client.announced);
                self.on_established(peer_id, connection_id, &endpoint, now);
            }
            SwarmEvent::ConnectionClosed { peer_id, connection_id, endpoint, cause, num_established } => {
                self.traversal.stun.on_connection(connection_id, &endpoint, false);
                let cause = cause.map_or_else(|| "closed".into(), |e| e.to_string());
                match num_established {
                    0 => self.on_disconnected(peer_id, cause, now),
                    left => {
                        logs::debug!("one connection to {peer_id} closed, {left} left: {cause}");
                        self.on_closed(peer_id, connection_id, now);
                    }
                }
            }
            SwarmEvent::NewExternalAddrCandidate { address } => self.traversal.on_observed(address),
            SwarmEvent::ExternalAddrConfirmed { address } => {
                logs::info!("this node publishes its external address {address}");
                self.on_addresses_changed(now);
            }
            SwarmEvent::Dialing { peer_id: Some(peer), .. } => self.connections.book.dialing(peer),
            SwarmEvent::OutgoingConnectionError { peer_id, connection_id, error, .. } => {
                self.on_dial_failure(peer_id, connection_id, &error, now);
            }
            SwarmEvent::IncomingConnectionError { send_back_addr, error, .. } => {
                let stats = &mut self.api.stats;
                stats.inbound_failures = stats.inbound_failures.wrapping_add(1);
                logs::debug!("connection from {send_back_addr} failed: {error}");
            }
            _ => {}
        }
    }

    fn on_listener_closed(&mut self, addrs: Vec<Multiaddr>, reason: io::Result<()>) {
        // A listener on a relay's circuit is no problem when it closes, because its reservation is made
        // again.
        let is_direct_listener = addrs.iter().any(|addr| !scope::is_circuit(addr));
        for addr in addrs {
            let addr = self.connectivity().with_peer_id(addr);
            self.api.event_bus.emit(Event::ListeningStopped(addr));
        }
        if is_direct_listener && let Err(e) = reason {
            self.api.event_bus.emit(Event::Problem(format!("a listener closed: {e}")));
        }
    }

    fn on_behaviour(&mut self, event: BehaviourEvent, now: Instant) {
        match event {
            #[cfg(feature = "rooms")]
            BehaviourEvent::Mesh(event) => _ = self.with_rooms(|rooms, node| rooms.on_mesh(event, node)),
            BehaviourEvent::Upkeep(upkeep::Event { peer, connection, news }) => match news {
                EventKind::Identified(info) => self.on_identified(peer, connection, &info, now),
                EventKind::Pinged(result) => {
                    let event = ping::Event { peer, connection, result };
                    if let Some(rtt) = self.connections.on_ping(event, &mut self.swarm, now) {
                        self.api.metrics.pinged(rtt);
                    }
                }
                EventKind::Observed(_) => {}
            },
            // A relay is also a STUN server.
            BehaviourEvent::RelayClient(relay::client::Event::Reserved { relay, .. }) => {
                self.parts().ask_peers_for_stun();
                self.connections.on_reserved(relay, now);
            }
            #[cfg(feature = "mdns")]
            BehaviourEvent::Mdns(event) => match event {
                warren_net::internal::discovery::mdns::Event::Found { peer, addrs } => {
                    self.connections.on_lan_peer(peer, addrs, &mut self.swarm, now);
                }
                warren_net::internal::discovery::mdns::Event::Gone { peer } => {
                    self.connections.on_lan_peer_gone(peer)
                }
            },
            #[cfg(feature = "relay-server")]
            BehaviourEvent::RelayServer(event) => self.swarm.behaviour_mut().on_relay_server(event),
            _ => {}
        }
    }

    fn on_established(&mut self, peer: PeerId, id: ConnectionId, endpoint: &ConnectedPoint, now: Instant) {
        if let Some(mesh) = self.swarm.behaviour_mut().mesh_mut()
            && self.contacts.removed().has(&peer)
        {
            mesh.shut_out(&peer, id, now);
        }
        self.with_rooms(|rooms, node| rooms.on_established(peer, node));
        self.dht.on_connected(&peer, now);
        let (mut addr, is_inbound) = match endpoint {
            ConnectedPoint::Dialer { address, .. } => (address.clone(), false),
            // The remote address of a relayed connection has no information, while the local address names
            // the relay.
            ConnectedPoint::Listener { local_addr, .. } if endpoint.is_relayed() => {
                (local_addr.clone().with_p2p(peer).unwrap_or_else(|addr| addr), true)
            }
            ConnectedPoint::Listener { send_back_addr, .. } => {
                (self.browsers.full_remote_address(send_back_addr), true)
            }
        };
        self.paths.with(|paths| paths.on_connected((peer, id), &mut addr, &mut self.connections, now));
        if !is_inbound {
            self.api.stats.dials = self.api.stats.dials.wrapping_add(1);
            self.api.metrics.dialled(DialOutcome::Connected);
        }
        let was_relayed = self.connections.table.is_relayed(&peer);
        // Whether the connection is the dial-back of an AutoNAT test that this node has requested.
        let is_dial_back = is_inbound && self.traversal.autonat.on_inbound(peer, &addr);
        let change = self.add_connection(Established { peer, id, addr: addr.clone(), is_inbound }, now);
        let is_relayed = scope::is_circuit(&addr);
        // A connection to a peer that was relayed until now counts as a punched hole. Only a build with the
        // mainline DHT also punches holes without a relay.
        let is_punched = if features::MAINLINE.is_built {
            self.finish_hole_punch(peer, &addr, was_relayed)
        } else {
            was_relayed
        };
        // A connection through a relay or a punched hole does not show that peers can dial this node.
        let proves_dialable = is_inbound && !is_relayed && !is_punched && !is_dial_back;
        if is_inbound && !is_punched {
            self.exposure.on_inbound(&addr);
        }
        // "Private" is AutoNAT's verdict that some or all peers cannot dial this node.
        let is_known_unreachable =
            self.traversal.autonat.is_private() && !self.exposure.is_declared_dialable();
        if proves_dialable && !is_known_unreachable {
            // One peer could dial this node. Other peers can tell from the published addresses whether they
            // can too.
            self.dht.set_server(true, &self.swarm);
        }
        let is_direct = !self.connections.table.is_relayed(&peer);
        // A circuit beside a direct connection must not end a hole punch, which replaces that connection.
        if !(is_relayed && is_direct) {
            self.traversal.on_connected(peer, is_direct, is_inbound, now, &mut self.api.metrics);
        }
        self.update_exemption(peer);
        if self.connections.bootstraps.has(&peer) {
            self.parts().ask_peers_for_stun();
        }
        self.report_connection(change, peer, addr, is_inbound, is_relayed);
    }

    /// Tells the log and the frontends if a new connection is the first one to a peer, or makes the peer's
    /// path direct.
    fn report_connection(
        &mut self,
        change: Change,
        peer: PeerId,
        addr: Multiaddr,
        is_inbound: bool,
        is_relayed: bool,
    ) {
        match change {
            Change::Direct => {
                logs::info!("the connection to {peer} is direct now: {addr}");
                self.api.event_bus.emit(Event::PathChanged { peer, addr, is_relayed });
            }
            Change::Connected => {
                logs::info!("connected to {peer} at {addr}");
                let inbound = is_inbound;
                self.api.event_bus.emit(Event::PeerConnected { peer, addr, inbound, is_relayed });
            }
            Change::None => {}
        }
    }

    /// Adds a connection to the table.
    ///
    /// A connection that was dialled by host name is added with the IP address that answered, so that no
    /// subsystem has to distinguish the two kinds.
    fn add_connection(&mut self, mut established: Established, now: Instant) -> Change {
        let Established { peer, id, .. } = established;
        let resolution =
            self.swarm.behaviour().relay_client.resolved_names().resolution(&established.addr, peer);
        if let Some(resolution) = &resolution {
            established.addr = resolution.answered.clone();
        }
        let change = self.connections.on_established(established, members(&self.rooms), &mut self.swarm, now);
        if features::DNS.is_built
            && let Some(resolution) = resolution
        {
            self.rooms.with(|rooms| rooms.on_resolved(&resolution, now));
            self.connections.on_resolved(peer, id, resolution, now);
        }
        change
    }

    /// Ends any attempt to punch a hole to the peer without a relay, and returns whether the connection uses
    /// a punched hole.
    ///
    /// The address book forgets a punched address if the mainline DHT can find the peer again. Dialling that
    /// address later, when the peer does not expect it, can make the peer's gateway give the port away.
    fn finish_hole_punch(&mut self, peer: PeerId, addr: &Multiaddr, was_relayed: bool) -> bool {
        let is_punched =
            self.traversal.approaches.on_connected(peer, addr, &mut self.api.metrics) || was_relayed;
        let is_public_quic = scope::is_quic(addr)
            && !scope::is_circuit(addr)
            && scope::ip_of(addr).is_some_and(scope::is_public);
        if is_punched && is_public_quic && self.meeting.is_on() {
            for source in [Source::Dialled, Source::Saved] {
                self.connections.book.forget_source(peer, Some(addr), source);
            }
        }
        is_punched
    }

    /// Handles the closing of a connection while other connections to the peer remain.
    fn on_closed(&mut self, peer: PeerId, id: ConnectionId, now: Instant) {
        if self.connections.table.is_identified(&peer, id) {
            self.rooms.with(|rooms| rooms.on_connection_closed(peer, now));
        }
        if let Some(addr) = self.connections.on_closed(peer, id) {
            logs::info!("the connection to {peer} goes through a relay now: {addr}");
            self.api.event_bus.emit(Event::PathChanged { peer, addr, is_relayed: true });
            self.traversal.hole_punch.on_direct_closed(peer, now);
        } else {
            self.traversal.hole_punch.on_other_closed(&peer, now);
        }
    }

    /// Handles the closing of the last connection to a peer.
    fn on_disconnected(&mut self, peer: PeerId, cause: String, now: Instant) {
        logs::info!("disconnected from {peer}: {cause}");
        self.paths
            .with(|paths| path_events::on_lost(paths, peer, &self.connections, self.swarm.behaviour(), now));
        self.connections.on_disconnected(peer, now);
        self.with_rooms(|rooms, node| rooms.on_disconnected(&peer, node));
        self.traversal.on_disconnected(&peer);
        self.api.event_bus.emit(Event::PeerDisconnected { peer, cause });
    }

    fn on_dial_failure(&mut self, peer: Option<PeerId>, id: ConnectionId, error: &DialError, now: Instant) {
        let Api { stats, metrics, event_bus, .. } = &mut self.api;
        stats.dial_failures = stats.dial_failures.wrapping_add(1);
        metrics.dialled(dial_error::outcome(error));
        if self.paths.get_mut().is_some_and(|paths| paths.on_dial_failure(id, error)) {
            return;
        }
        self.traversal.hole_punch.on_dial_failure(peer, id, metrics);
        // The dial may have failed because a way to the Internet is dead, so have those examined.
        if let Some(uplinks) = self.traversal.uplinks() {
            uplinks.suspect();
        }
        if let Some(peer) = &peer {
            let cause = || dial_error::host_error(error);
            self.swarm.behaviour_mut().relay_client.on_dial_error(peer, &cause, now);
            // The peer may be connected all the same: it has moved, and a dial to its new address has
            // succeeded before the dial to its old address failed.
            if !self.swarm.is_connected(peer) {
                self.dht.on_dial_failure(*peer, now);
            }
        }
        if let Some((addr, why)) =
            self.connections.on_dial_failure(peer, id, error, members(&self.rooms), now)
        {
            event_bus.emit(Event::Problem(format!("no connection to {addr}: {why}")));
        }
    }

    /// Handles a peer's identify message, which lists its addresses and its protocols.
    fn on_identified(&mut self, peer: PeerId, id: ConnectionId, info: &Introduction, now: Instant) {
        let is_first = !self.connections.table.is_identified(&peer, id);
        self.refuse_if_old(peer, id, &info.agent_version, now);
        self.connections.on_introduced(peer, id, info, now);
        self.paths.with(|paths| paths.on_introduced(peer, &info.listen_addrs, &self.connections));
        self.contacts.note_addresses(peer, &self.connections.book, now);
        self.swarm.behaviour_mut().streams.on_identified(&peer, id);
        let skips_discovery =
            self.with_rooms(|rooms, node| rooms.on_identified(peer, id, info, is_first, node));
        if skips_discovery == Some(true) {
            return;
        }
        self.with_traversal(&mut |traversal, view, _, _| traversal.autonat.on_introduced(peer, info, view));
        self.dht.on_identified(peer, info, members(&self.rooms), &mut self.swarm, &mut self.connections, now);
        if info.protocols.contains(&relay::HOP) {
            let is_known = self.contacts.stored().list().get(&peer).is_some()
                || (features::PRIVATE.is_built && self.rooms.get().is_some_and(|rooms| rooms.lists(&peer)));
            relaying::on_relay_found(peer, id, info, is_known, &self.connections, self.swarm.behaviour_mut());
            // The relay may just have announced its QUIC address.
            self.parts().ask_peers_for_stun();
        }
    }

    pub(super) fn on_connection_event(&mut self, event: warren_peers::Event, now: Instant) {
        if matches!(event, warren_peers::Event::Network) {
            self.traversal.on_listeners_changed(&Vec::from_iter(self.swarm.listeners().cloned()), now);
        }
        self.connections.on_event(event, &mut self.swarm, now);
    }

    pub(super) fn poll_connections(&mut self, now: Instant) {
        let message_counts = (self.api.stats.sent, self.api.stats.delivered);
        // Peers can find this node if it has a reservation at a relay.
        let is_findable = self.swarm.behaviour().relay_client.reservations().held().next().is_some();
        self.connections.set_findable(is_findable, now);
        self.connections.poll(members(&self.rooms), message_counts, &mut self.swarm, now);
        let news = std::mem::take(&mut self.connections.network_news);
        if news.has_moved {
            self.traversal.on_moved(now);
            self.paths.with(|paths| paths.on_moved(now));
        } else if news.is_address_in_doubt {
            self.traversal.stun.on_listeners_changed();
        }
    }

    /// Handles a change of the listen addresses. They determine the local networks, and so which private
    /// addresses of peers can be dialled.
    pub(super) fn on_listeners_changed(&mut self, now: Instant) {
        let listeners: Vec<Multiaddr> = self.swarm.listeners().cloned().collect();
        if listeners.iter().any(|addr| !scope::is_circuit(addr)) {
            // A container host has hundreds of addresses, and each causes an event of its own. Hence the
            // binary search.
            let mut used: Vec<IpAddr> = listeners.iter().filter_map(scope::ip_of).collect();
            used.sort_unstable();
            self.set_networks(&|ip| used.binary_search(&ip.to_canonical()).is_ok(), now);
        } else {
            self.guess_networks();
        }
        self.traversal.on_listeners_changed(&listeners, now);
        self.dht.set_hidden_addresses(self.exposure.hidden_addresses());
    }

    /// Sets the local networks from the configured addresses, for as long as the node does not listen.
    pub(super) fn guess_networks(&mut self) {
        let is_loopback_only = self.listening.is_loopback();
        self.set_networks(&|ip| ip.is_loopback() == is_loopback_only, Instant::now());
    }

    /// Passes the local networks to the subsystems. `is_used` selects the addresses of this machine on which
    /// the node listens.
    fn set_networks(&mut self, is_used: &dyn Fn(IpAddr) -> bool, now: Instant) {
        let local_networks = transport::local_networks().unwrap_or_else(|e| {
            logs::warn!(
                "the networks of this machine cannot be listed, so peers in them are not dialled: {e}"
            );
            Vec::new()
        });
        let mut used: Vec<_> = local_networks.into_iter().filter(|(ip, _)| is_used(*ip)).collect();
        // Networks with a gateway come first, so that the home network precedes those of containers.
        let gateways = gateways().unwrap_or_default();
        let has_gateway =
            |network: Prefix| gateways.iter().flatten().any(|gateway| network.contains(gateway.ip));
        used.sort_by_key(|(ip, len)| !has_gateway(Prefix::of(*ip, *len)));
        let networks = self.connections.set_networks(used, self.swarm.listeners(), now);
        self.swarm.behaviour_mut().set_networks(&networks);
        self.dht.set_networks(networks);
    }

    /// Handles a change of the addresses that this node publishes.
    fn on_addresses_changed(&mut self, now: Instant) {
        self.dht.on_moved(now);
        self.rooms.with(|rooms| rooms.announce_soon(now));
    }

    /// Runs an operation of NAT traversal, and carries out the actions that it requests.
    fn with_traversal(&mut self, run: &mut TraversalCall<'_>) {
        let mut actions = Vec::new();
        with_nat_view(&self.swarm, &self.connections, &self.exposure, &mut |view| {
            run(&mut self.traversal, view, &mut self.api.metrics, &mut actions);
        });
        for action in actions {
            self.on_nat_action(action);
        }
    }

    fn on_nat_action(&mut self, action: nat::Action) {
        match action {
            nat::Action::Dial(opts) => {
                let peer = opts.get_peer_id();
                let dial = opts.connection_id();
                if let Err(e) = self.swarm.dial(opts) {
                    logs::debug!("a dial for a direct connection failed at once: {e}");
                    self.traversal.hole_punch.on_dial_failure(peer, dial, &mut self.api.metrics);
                }
            }
            nat::Action::AddExternalAddress(addr) => self.swarm.add_external_address(addr),
            nat::Action::RemoveExternalAddress(addr) => self.swarm.remove_external_address(&addr),
            nat::Action::Announce => self.on_addresses_changed(Instant::now()),
            nat::Action::Uplink(change) if transport::egress::IS_BUILT => {
                self.parts().ask_peers_for_stun();
                if change.has_moved {
                    let now = Instant::now();
                    self.connections.on_other_uplink(&mut self.swarm, now);
                    self.traversal.on_other_uplink(now);
                }
            }
            nat::Action::Uplink(_) => {}
            nat::Action::OtherPublicAddress(_) => {
                self.connections.on_other_public_address(&mut self.swarm, Instant::now())
            }
            // The report on the router's port mapping has changed.
            nat::Action::Router => report_hidden_relay(&self.connectivity(), &self.meeting, &self.api.faults),
            nat::Action::Nat(summary) => self.api.event_bus.emit(Event::Nat(summary)),
            nat::Action::Reachability { verdict, addrs } => {
                if let Some(is_server) = self.exposure.serves_dht(verdict) {
                    self.dht.set_server(is_server, &self.swarm);
                }
                self.api.event_bus.emit(Event::Reachability { verdict, addrs });
                report_hidden_relay(&self.connectivity(), &self.meeting, &self.api.faults);
            }
        }
    }

    pub(super) fn on_traversal(&mut self, event: nat::Event) {
        let mut event = Some(event);
        self.with_traversal(&mut |traversal, view, metrics, actions| {
            if let Some(event) = event.take() {
                traversal.on_event(event, view, metrics, actions);
            }
        });
    }

    /// Lets NAT traversal do the work that is due, and keeps reservations at relays unless every peer can
    /// dial this node.
    ///
    /// A port that the router maps is not enough: until a peer has dialled it, a reservation is worth its
    /// small cost.
    pub(super) fn poll_traversal(&mut self, now: Instant) {
        if self.traversal.is_due(now) {
            self.with_traversal(&mut |traversal, view, _, actions| traversal.poll(view, actions));
            if features::MAINLINE.is_built {
                self.with_traversal(&mut |traversal, view, metrics, actions| {
                    traversal.poll_approaches(view.now, metrics, actions)
                });
            }
        }
        // Nobody tests `--external`, and peers may know this node only at the relays that it names.
        let is_named_only = self.exposure.has_external_addrs() && !self.exposure.is_relay();
        let needs_none = self.is_only_leaf() || (self.connectivity().is_dialable() && !is_named_only);
        let relay_client = &mut self.swarm.behaviour_mut().relay_client;
        relay_client.set_named_only(is_named_only);
        relay_client.want(if needs_none { 0 } else { RESERVATIONS });
    }
}
