//! Answers questions about how peers reach this node: its addresses, its relays, and the hosts that it relies
//! on.
//!
//! No single subsystem has these answers, so [`Connectivity`] borrows those that know a part. It changes
//! nothing. Announcements, invitations, pairing and the advice of `warren status` use it.

use std::{net::IpAddr, time::Instant};

use libp2p::{Multiaddr, PeerId, Swarm, multiaddr::Protocol};
use warren_model::{features, limits::PRESENCE_ADDRESSES};
use warren_net::internal::{
    connections::table::ConnectionTable,
    named_hosts::NamedHost,
    nat::{
        Traversal, View,
        report::{NatInfo, Reachability},
    },
    scope,
};
use warren_peers::{Connections, meeting::Meeting};

use super::{behaviour::Behaviour, exposure::Exposure};
use crate::api::Forwarding;

/// A read-only view of the node's place in the network.
pub(super) struct Connectivity<'a> {
    swarm: &'a Swarm<Behaviour>,
    connections: &'a Connections,
    traversal: &'a Traversal,
    /// What the configuration and earlier connections say about whether this node is reachable.
    exposure: &'a Exposure,
}

impl<'a> Connectivity<'a> {
    pub(super) fn new(
        swarm: &'a Swarm<Behaviour>,
        connections: &'a Connections,
        traversal: &'a Traversal,
        exposure: &'a Exposure,
    ) -> Self {
        Connectivity { swarm, connections, traversal, exposure }
    }

    pub(super) fn is_relay(&self) -> bool {
        self.exposure.is_relay()
    }

    /// Whether every peer can dial this node, as its configuration declares or as AutoNAT has found.
    pub(super) fn is_dialable(&self) -> bool {
        self.exposure.is_declared_dialable() || self.traversal.autonat.is_reachable()
    }

    /// Returns AutoNAT's verdict.
    pub(super) fn verdict(&self) -> Reachability {
        self.traversal.autonat.verdict()
    }

    /// Returns the table of the open connections.
    pub(super) fn table(&self) -> &ConnectionTable {
        &self.connections.table
    }

    pub(super) fn traversal(&self) -> &Traversal {
        self.traversal
    }

    /// Returns the relays at which this node has a reservation.
    pub(super) fn relays(&self) -> impl Iterator<Item = PeerId> {
        self.swarm.behaviour().relay_client.reservations().held()
    }

    pub(super) fn nat_info(&self) -> NatInfo {
        NatInfo {
            nats: self.traversal.stun.summaries(),
            verdict: self.verdict(),
            relays: self.relays().collect(),
        }
    }

    /// Returns the addresses to announce to peers, the best first.
    pub(super) fn addresses_for_peers(&self) -> Vec<Multiaddr> {
        let mut addrs = Vec::new();
        with_nat_view(self.swarm, self.connections, self.exposure, &mut |view| {
            addrs = self.traversal.advertised(view);
        });
        addrs.truncate(PRESENCE_ADDRESSES);
        addrs
    }

    /// Returns the addresses for users and their invitations, the best first.
    ///
    /// A host name in `--external` replaces the IP addresses that it resolves to.
    pub(super) fn addresses_for_users(&self) -> Vec<Multiaddr> {
        let mut addrs = self.addresses_for_peers();
        let names = &self.swarm.behaviour().upkeep.external_names;
        addrs.retain(|addr| !names.has(addr) || self.is_listener(addr));
        addrs
    }

    /// Returns the addresses at which a peer outside the local network can probably dial this node, directly
    /// or through a relay.
    pub(super) fn open_addresses(&self) -> Vec<Multiaddr> {
        let verdict = self.verdict();
        let mut addrs = self.addresses_for_users();
        addrs.retain(|addr| self.exposure.is_open(addr, verdict, self.is_listener(addr)));
        addrs
    }

    /// Whether no way is known by which a peer outside the local network can reach this node. If `meeting` is
    /// on, the mainline DHT counts as such a way.
    pub(super) fn is_local_only(&self, meeting: &Meeting) -> bool {
        features::MAINLINE.is_built && !meeting.is_on() && self.open_addresses().is_empty()
    }

    /// Returns the state of the bootstrap peers, relays and STUN servers that were set explicitly.
    pub(super) fn named_hosts(&self, now: Instant) -> Vec<NamedHost> {
        let relays = self.swarm.behaviour().relay_client.reservations();
        let stun = self.traversal.stun.named_servers(now);
        self.connections.bootstraps.named(now).chain(relays.named(now)).chain(stun).collect()
    }

    /// Whether this node relies on a named host. It does not rely on a member that has invited it, since
    /// members may be offline.
    pub(super) fn relies_on(&self, host: &NamedHost) -> bool {
        !host.addr.parse().is_ok_and(|addr| self.connections.bootstraps.from_invitations.contains(&addr))
    }

    /// If this node is a relay that outside peers cannot dial, describes the port that its router has to
    /// forward to it.
    ///
    /// `seen_by_mainline` is the external IP address that the mainline DHT reports.
    pub(super) fn missing_forwarding(&self, seen_by_mainline: Option<IpAddr>) -> Option<Forwarding> {
        let known = self.exposure.missing_forwarding(self.verdict(), self.traversal.port_mapping.router())?;
        let listeners = || self.swarm.listeners().filter(|addr| !scope::is_circuit(addr));
        let first_port = |port_of: fn(Protocol<'_>) -> Option<u16>| {
            listeners().find_map(|addr| addr.iter().find_map(port_of))
        };
        let nats = self.traversal.stun.summaries();
        let seen_by_stun =
            nats.iter().flat_map(|nat| &nat.external).map(|addr| addr.ip()).find(|ip| ip.is_ipv4());
        let own_public = known.own.filter(|ip| scope::is_public(*ip));
        Some(Forwarding {
            external: known.external.or(seen_by_stun).or(seen_by_mainline).or(own_public),
            tcp: first_port(|part| if let Protocol::Tcp(port) = part { Some(port) } else { None }),
            udp: first_port(|part| if let Protocol::Udp(port) = part { Some(port) } else { None }),
            peer: Some(*self.swarm.local_peer_id()),
            ..known
        })
    }

    /// Appends this node's peer ID to an address.
    pub(super) fn with_peer_id(&self, addr: Multiaddr) -> Multiaddr {
        addr.with_p2p(*self.swarm.local_peer_id()).unwrap_or_else(|addr| addr)
    }

    fn is_listener(&self, addr: &Multiaddr) -> bool {
        self.swarm.listeners().any(|listener| listener == addr)
    }
}

/// Calls `run` with what NAT traversal needs to know about the rest of the node.
pub(super) fn with_nat_view(
    swarm: &Swarm<Behaviour>,
    connections: &Connections,
    exposure: &Exposure,
    run: &mut dyn FnMut(&View<'_>),
) {
    let reservations = swarm.behaviour().relay_client.reservations();
    run(&View {
        now: Instant::now(),
        local: *swarm.local_peer_id(),
        connections: &connections.table,
        networks: connections.book.networks(),
        listeners: swarm.listeners().filter(|addr| !exposure.hides(addr)).cloned().collect(),
        external: swarm.external_addresses().cloned().collect(),
        is_named: &|peer| connections.bootstraps.has(peer) || reservations.is_named(peer),
    });
}
