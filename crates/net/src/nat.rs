//! Getting through the NATs of home routers: [`stun`] finds out what kind of NAT there is, [`portmap`] asks the router
//! for ports, [`autonat`] asks peers whether they can dial this node, and [`hole_punch`] makes direct connections out
//! of relayed ones. [`Traversal`] is all four, and [`uplinks`], which chooses the way out of the home.
//!
//! Each acts on the swarm by [`Action`]s and reads the rest of the node through a [`View`]. In a build without one of
//! them, that one does nothing.

pub mod autonat;
pub mod hole_punch;
pub mod limits;
#[cfg_attr(not(feature = "portmap"), path = "nat/inert/portmap.rs")]
pub mod portmap;
pub mod report;
#[cfg_attr(not(feature = "stun"), path = "nat/inert/stun.rs")]
pub mod stun;
pub mod uplink_report;
pub mod uplinks;

use std::{task::Poll, time::Instant};

use libp2p::{Multiaddr, PeerId, identity::Keypair, swarm::dial_opts::DialOpts};
use smol::future;
use warren_base::{accounts::Account, faults::FaultList};

use self::{
    autonat::AutoNat, hole_punch::HolePunch, portmap::PortMapping, stun::StunService, uplinks::Uplinks,
};
use crate::{
    connections::table::ConnectionTable,
    features,
    nat::report::{NatSummary, Reachability},
    outcomes::PunchCounter,
    outward::OuterAddresses,
    own_addresses,
    protocols::Streams,
    scope::{self, Networks},
    server_name::ServerName,
    transport::{Outbound, Side, TransportSet, egress},
};

/// What the operator sets for NAT traversal.
pub struct Settings<'a> {
    pub listen: &'a [Multiaddr],
    /// Addresses at which the operator says that peers reach this node.
    pub external: &'a [Multiaddr],
    pub transports: TransportSet,
    /// The node is a relay, and serves STUN.
    pub is_relay: bool,
    /// Request port mappings from the router.
    pub portmap: bool,
    pub stun_servers: &'a [ServerName],
    /// An uplink works if it reaches one of these, or of the bootstrap peers.
    pub relays: &'a [(PeerId, Multiaddr)],
    pub bootstrap: &'a [Multiaddr],
    pub faults: &'a FaultList,
}

/// What NAT traversal reads of the rest of the node.
pub struct View<'a> {
    pub now: Instant,
    pub local: PeerId,
    pub connections: &'a ConnectionTable,
    pub networks: &'a Networks,
    /// Addresses at which the swarm listens.
    pub listeners: Vec<Multiaddr>,
    /// Addresses that the swarm publishes.
    pub external: Vec<Multiaddr>,
    /// Whether the operator named a peer, as a relay or a bootstrap peer.
    pub is_named: &'a dyn Fn(&PeerId) -> bool,
}

/// What NAT traversal requests of the node.
pub enum Action {
    /// As [`libp2p::swarm::ToSwarm::Dial`]. A dial that fails at once is reported as one that fails later.
    Dial(DialOpts),
    AddExternalAddress(Multiaddr),
    RemoveExternalAddress(Multiaddr),
    /// The addresses of this node have changed: its rooms need to know.
    Announce,
    /// The egress of IPv4 to the Internet may be another one.
    Uplink(uplinks::UplinkChange),
    /// More is known of the router.
    Router,
    /// An IP family has this kind of NAT.
    Nat(NatSummary),
    /// Whether peers can dial this node, and at which addresses.
    Reachability {
        verdict: Reachability,
        addrs: Vec<Multiaddr>,
    },
}

/// The parts.
pub struct Traversal {
    pub stun: StunService,
    pub port_mapping: PortMapping,
    pub autonat: AutoNat,
    outer: OuterAddresses,
    pub hole_punch: HolePunch,
    uplinks: Option<Uplinks>,
    pub approaches: hole_punch::Approaches,
}

/// An event of one of the parts.
pub enum Event {
    Stun(stun::Event),
    PortMapping(portmap::Event),
    AutoNat(Box<autonat::Event>),
    HolePunch(hole_punch::Event),
    Uplink(uplinks::UplinkChange),
}

impl Traversal {
    /// `side`: what arrives at the sockets of QUIC beside QUIC, if this node has such.
    pub fn from_settings(
        settings: &Settings<'_>,
        key: &Keypair,
        side: Option<Side>,
        streams: &Streams,
        outbound: &Outbound,
    ) -> Self {
        let _entered = Account::Nat.enter();
        let (stun, punch) = Side::split(side);
        Traversal {
            stun: StunService::from_settings(settings, stun, streams),
            port_mapping: PortMapping::from_settings(settings, Some(key), streams),
            outer: OuterAddresses::default(),
            autonat: AutoNat::from_settings(settings, key, streams, outbound),
            hole_punch: HolePunch::new(streams, punch),
            uplinks: Uplinks::from_settings(settings, &outbound.uplinks),
            approaches: hole_punch::Approaches::default(),
        }
    }

    /// `None`: the kernel alone chooses the egress.
    pub fn uplinks(&mut self) -> Option<&mut Uplinks> {
        self.uplinks.as_mut().filter(|_| egress::IS_BUILT)
    }

    /// Waits for the next event.
    pub async fn next(&mut self) -> Event {
        let Self { stun, port_mapping, autonat, hole_punch, uplinks, .. } = self;
        let uplink = future::poll_fn(|cx| match uplinks {
            Some(uplinks) if egress::IS_BUILT => uplinks.poll(cx).map(Event::Uplink),
            _ => Poll::Pending,
        });
        let stun = async { Event::Stun(stun.next().await) };
        let port = async { Event::PortMapping(port_mapping.next().await) };
        let autonat = async { Event::AutoNat(Box::new(autonat.next().await)) };
        let punch = async { Event::HolePunch(hole_punch.next().await) };
        future::or(future::or(punch, autonat), future::or(stun, future::or(port, uplink))).await
    }

    pub fn on_event(
        &mut self,
        event: Event,
        view: &View<'_>,
        metrics: &mut impl PunchCounter,
        actions: &mut Vec<Action>,
    ) {
        let Self { stun, port_mapping, autonat, hole_punch, .. } = self;
        match event {
            Event::Stun(event) => {
                hole_punch.on_stun(&event, view);
                stun.record(event, actions);
                autonat.addresses_changed();
            }
            Event::PortMapping(event) => {
                let action = port_mapping.on_event(event);
                match &action {
                    Some(Action::AddExternalAddress(addr)) => autonat.on_mapped(addr.clone()),
                    Some(Action::RemoveExternalAddress(addr)) => autonat.on_unmapped(addr),
                    _ => {}
                }
                if let Some(action) = action {
                    actions.push(action);
                }
            }
            Event::Uplink(change) => actions.push(Action::Uplink(change)),
            Event::AutoNat(event) => autonat.on_event(*event, view, stun, port_mapping),
            Event::HolePunch(event) => hole_punch.on_event(event, view, metrics, actions),
        }
    }

    /// When [`Self::poll`] has something to do.
    pub fn next_timeout(&self) -> Option<Instant> {
        self.autonat.next_timeout().into_iter().chain(self.next_punch()).min()
    }

    fn next_punch(&self) -> Option<Instant> {
        let due = self.hole_punch.next_timeout();
        if features::MAINLINE { due.into_iter().chain(self.approaches.next_timeout()).min() } else { due }
    }

    /// Whether [`Self::poll`] has something to do. To be asked after each event, too.
    pub fn is_due(&self, now: Instant) -> bool {
        self.autonat.is_due(now) || self.next_punch().is_some_and(|due| due <= now)
    }

    /// Does what is due.
    pub fn poll(&mut self, view: &View<'_>, actions: &mut Vec<Action>) {
        self.autonat.poll(view, self.hole_punch.observed(), actions);
        self.hole_punch.poll(view);
    }

    /// A peer is connected. `is_direct`: by at least one direct connection.
    pub fn on_connected(
        &mut self,
        peer: PeerId,
        is_direct: bool,
        is_inbound: bool,
        now: Instant,
        metrics: &mut impl PunchCounter,
    ) {
        self.hole_punch.on_connected(peer, is_direct, is_inbound, now, metrics);
        if !is_direct {
            if is_inbound {
                // The peer knows this node's addresses, but still connected through a relay.
                self.autonat.retest(now);
                self.port_mapping.on_relayed();
            }
            self.stun.refresh();
        }
    }

    /// The last connection to a peer is closed.
    pub fn on_disconnected(&mut self, peer: &PeerId) {
        self.uplinks().into_iter().for_each(Uplinks::suspect);
        self.autonat.on_disconnected(peer);
        self.hole_punch.on_disconnected(peer);
        if features::MAINLINE {
            self.approaches.on_disconnected(peer);
        }
    }

    /// A peer reports an address at which it sees this node.
    pub fn on_observed(&mut self, addr: Multiaddr) {
        if !scope::is_circuit(&addr) {
            self.hole_punch.on_observed(addr);
            self.autonat.addresses_changed();
        }
    }

    /// Another NAT is in front of this node.
    pub fn on_other_uplink(&mut self, now: Instant) {
        self.stun.on_listeners_changed();
        self.autonat.retest(now);
        self.hole_punch.on_other_uplink();
    }

    /// The swarm listens at other addresses than before, or another one may lead to the Internet.
    pub fn on_listeners_changed(&mut self, listeners: &[Multiaddr], now: Instant) {
        if self.outer.update(&mut listeners.iter()) {
            self.autonat.on_listeners_changed(self.outer.all(), now);
            self.stun.on_listeners_changed();
        }
        self.port_mapping.on_listeners_changed(listeners);
    }

    /// The addresses at which peers may dial this node, the best first, without those that AutoNAT found to be
    /// unreachable.
    pub fn advertised(&self, view: &View<'_>) -> Vec<Multiaddr> {
        let mut addrs = view.addresses();
        addrs.retain(|addr| !self.autonat.is_unreachable(addr));
        addrs
    }
}

impl View<'_> {
    /// The addresses of this node, the best first, including those at which its NAT only admits peers that it has sent
    /// to.
    pub fn addresses(&self) -> Vec<Multiaddr> {
        let is_public = |addr: &&Multiaddr| Networks::default().may_dial(addr);
        // Each reservation is among the external addresses, and a listener there leads to the same relay.
        let direct = self.listeners.iter().filter(|addr| !scope::is_circuit(addr));
        let (public, mut local): (Vec<_>, Vec<_>) =
            direct.filter(|addr| self.networks.may_dial(addr)).partition(is_public);
        // Peers receive only the first ones, and a host of containers has many.
        local.sort_by_key(|addr| self.networks.rank(addr));
        // The swarm has them in no order.
        let mut external: Vec<&Multiaddr> =
            self.external.iter().filter(|addr| !scope::is_for_browsers(addr)).collect();
        external.sort_by_key(|addr| own_addresses::rank(addr));
        let mut addrs: Vec<Multiaddr> = Vec::new();
        for addr in external.into_iter().chain(public).chain(local) {
            for addr in [addr.clone()].into_iter().chain(own_addresses::from_outside(addr, &self.listeners)) {
                if !addrs.contains(&addr) {
                    addrs.push(addr);
                }
            }
        }
        addrs
    }
}
