//! NAT traversal: makes this node reachable from behind a home router.
//!
//! - [`stun`] discovers the external address and the kind of NAT.
//! - [`portmap`] asks the router to forward ports.
//! - [`autonat`] asks peers to test whether they can dial this node.
//! - [`hole_punch`] upgrades relayed connections to direct ones.
//! - [`uplinks`] chooses the route to the Internet if there are several.
//!
//! The node's event loop owns a [`Traversal`], which combines these subsystems. They read the node's state
//! through a [`View`], and change it by returning [`Action`]s. A subsystem whose Cargo feature is off does
//! nothing.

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

use std::{net::IpAddr, task::Poll, time::Instant};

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
    protocols::{StreamEvent, Streams},
    scope::{self, Networks},
    server_name::ServerName,
    transport::{Outbound, Side, TransportSet, egress},
};

/// The part of the node's configuration that NAT traversal needs.
pub struct Settings<'a> {
    /// The configured listen addresses.
    pub listen: &'a [Multiaddr],
    /// External addresses that the user configured. They are trusted without a test.
    pub external: &'a [Multiaddr],
    pub transports: TransportSet,
    /// Whether the node is a relay. A relay also runs a STUN server.
    pub is_relay: bool,
    /// Whether to request port mappings from the router.
    pub portmap: bool,
    pub stun_servers: &'a [ServerName],
    /// The configured relays. An uplink counts as working if it reaches a relay or a bootstrap peer.
    pub relays: &'a [(PeerId, Multiaddr)],
    pub bootstrap: &'a [Multiaddr],
    /// The node's list of current problems, to which the subsystems add theirs.
    pub faults: &'a FaultList,
}

/// The state of the node that NAT traversal reads, borrowed for one call.
pub struct View<'a> {
    pub now: Instant,
    pub local: PeerId,
    pub connections: &'a ConnectionTable,
    /// The networks of this machine, which decide whether an address may be dialled.
    pub networks: &'a Networks,
    /// Addresses at which the swarm listens.
    pub listeners: Vec<Multiaddr>,
    /// Addresses that the swarm publishes.
    pub external: Vec<Multiaddr>,
    /// Returns whether the user configured a peer as a relay or a bootstrap peer.
    pub is_named: &'a dyn Fn(&PeerId) -> bool,
}

/// A request or notification from NAT traversal to the node.
pub enum Action {
    /// Dial a peer, like [`libp2p::swarm::ToSwarm::Dial`]. The node reports an immediate failure in the same
    /// way as a later one.
    Dial(DialOpts),
    AddExternalAddress(Multiaddr),
    RemoveExternalAddress(Multiaddr),
    /// This node's addresses have changed, and should be announced to its peers again.
    Announce,
    /// The IPv4 route to the Internet may have changed.
    Uplink(uplinks::UplinkChange),
    /// STUN has found another public IPv4 address than before.
    OtherPublicAddress(IpAddr),
    /// The report on the router's port mapping has changed.
    Router,
    /// STUN has classified the NAT of one IP family.
    Nat(NatSummary),
    /// AutoNAT has a new verdict on whether peers can dial this node, and at which addresses.
    Reachability {
        verdict: Reachability,
        addrs: Vec<Multiaddr>,
    },
}

/// All subsystems of NAT traversal. Passes events between them.
pub struct Traversal {
    pub stun: StunService,
    pub port_mapping: PortMapping,
    pub autonat: AutoNat,
    /// Tracks the listen addresses that may lead to the Internet.
    outer_addresses: OuterAddresses,
    pub hole_punch: HolePunch,
    uplinks: Option<Uplinks>,
    /// Hole punches that do not use a relay. They run only in a build with BitTorrent's mainline DHT, and are
    /// driven by `poll_approaches` in `hole_punch/udp/approach.rs`.
    pub approaches: hole_punch::Approaches,
}

/// An event of one subsystem. Pass it to [`Traversal::on_event`].
pub enum Event {
    Stun(stun::Event),
    PortMapping(portmap::Event),
    AutoNat(Box<autonat::Event>),
    HolePunch(hole_punch::Event),
    Uplink(uplinks::UplinkChange),
}

impl Traversal {
    /// Creates the subsystems. `side` receives the STUN and hole punching datagrams that arrive at the QUIC
    /// sockets, and is `None` without QUIC.
    pub fn from_settings(
        settings: &Settings<'_>,
        key: &Keypair,
        side: Option<Side>,
        streams: &Streams,
        outbound: &Outbound,
    ) -> Self {
        let _entered = Account::Nat.enter();
        let (stun_datagrams, punch_datagrams) = Side::split(side);
        Traversal {
            stun: StunService::from_settings(settings, stun_datagrams, streams),
            port_mapping: PortMapping::from_settings(settings, Some(key), streams),
            outer_addresses: OuterAddresses::default(),
            autonat: AutoNat::from_settings(settings, key, streams, outbound),
            hole_punch: HolePunch::new(streams, punch_datagrams),
            uplinks: Uplinks::from_settings(settings, &outbound.uplinks),
            approaches: hole_punch::Approaches::default(),
        }
    }

    /// Returns the uplink selection, or `None` if the kernel alone chooses the route.
    pub fn uplinks(&mut self) -> Option<&mut Uplinks> {
        if egress::IS_BUILT { self.uplinks.as_mut() } else { None }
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

    /// Handles an event from [`Self::next`], and appends the resulting actions to `actions`.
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
                if let Some(Action::OtherPublicAddress(ip)) = actions.last() {
                    hole_punch.on_other_public_address(*ip, view.now);
                }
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
            Event::HolePunch(event) => {
                // A peer that has moved begins its attempts at any time, and its UDP punch needs fresh ports.
                if matches!(event, hole_punch::Event::Dcutr(StreamEvent::Done(_))) {
                    stun.refresh();
                }
                hole_punch.on_event(event, view, metrics, actions);
            }
        }
    }

    /// Returns the next time at which [`Self::poll`] or `poll_approaches` has work to do.
    pub fn next_timeout(&self) -> Option<Instant> {
        self.autonat.next_timeout().into_iter().chain(self.next_punch_timeout()).min()
    }

    fn next_punch_timeout(&self) -> Option<Instant> {
        let due = self.hole_punch.next_timeout();
        if features::MAINLINE { due.into_iter().chain(self.approaches.next_timeout()).min() } else { due }
    }

    /// Whether [`Self::poll`] or `poll_approaches` has work to do now. Check this after each event, too.
    pub fn is_due(&self, now: Instant) -> bool {
        self.autonat.is_due(now) || self.next_punch_timeout().is_some_and(|due| due <= now)
    }

    /// Starts the AutoNAT tests and hole punches that are due.
    pub fn poll(&mut self, view: &View<'_>, actions: &mut Vec<Action>) {
        self.autonat.poll(view, self.hole_punch.observed(), actions);
        self.hole_punch.poll(view);
    }

    /// Handles a new connection. `is_direct` is true if the peer has at least one direct connection.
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
            // A hole punch may follow, which needs recently observed external ports.
            self.stun.refresh();
        }
    }

    /// Handles the closing of the last connection to a peer.
    pub fn on_disconnected(&mut self, peer: &PeerId) {
        if let Some(uplinks) = self.uplinks() {
            // A lost peer may be a sign of a dead uplink, so have the uplinks examined.
            uplinks.suspect();
        }
        self.autonat.on_disconnected(peer);
        self.hole_punch.on_disconnected(peer);
        if features::MAINLINE {
            self.approaches.on_disconnected(peer);
        }
    }

    /// Records an address at which a peer reports seeing this node.
    pub fn on_observed(&mut self, addr: Multiaddr) {
        if !scope::is_circuit(&addr) {
            self.hole_punch.on_observed(addr);
            self.autonat.addresses_changed();
        }
    }

    /// Handles a sign that this machine is in another network: examines its NAT, and tries again to make the
    /// relayed connections direct.
    pub fn on_moved(&mut self, now: Instant) {
        self.stun.on_moved();
        self.hole_punch.on_moved(now);
    }

    /// Handles a change of uplink, which puts this node behind a different NAT.
    pub fn on_other_uplink(&mut self, now: Instant) {
        self.stun.on_listeners_changed();
        self.autonat.retest(now);
        self.hole_punch.on_other_uplink();
    }

    /// Handles a change of the listen addresses, or of which address leads to the Internet.
    pub fn on_listeners_changed(&mut self, listeners: &[Multiaddr], now: Instant) {
        if self.outer_addresses.update(&mut listeners.iter()) {
            self.autonat.on_listeners_changed(self.outer_addresses.all(), now);
            self.stun.on_listeners_changed();
        }
        self.port_mapping.on_listeners_changed(listeners);
    }

    /// Returns the addresses to advertise to peers, best first. Omits those that AutoNAT found unreachable.
    pub fn advertised(&self, view: &View<'_>) -> Vec<Multiaddr> {
        let mut addrs = view.addresses();
        addrs.retain(|addr| !self.autonat.is_unreachable(addr));
        addrs
    }
}

impl View<'_> {
    /// Returns the addresses of this node, best first. Omits the addresses for browsers, and the listen
    /// addresses that may not be dialled. An external address is included even if the NAT admits only peers
    /// that this node has sent to.
    pub fn addresses(&self) -> Vec<Multiaddr> {
        // With no local networks, only public addresses may be dialled.
        let is_public = |addr: &&Multiaddr| Networks::default().may_dial(addr);
        // Skip relay listeners: each reservation is among the external addresses already.
        let direct = self.listeners.iter().filter(|addr| !scope::is_circuit(addr));
        let (public, mut local): (Vec<_>, Vec<_>) =
            direct.filter(|addr| self.networks.may_dial(addr)).partition(is_public);
        // Peers receive only the first few addresses, and a container host has many.
        local.sort_by_key(|addr| self.networks.rank(addr));
        // The swarm keeps its external addresses unordered.
        let mut external: Vec<&Multiaddr> =
            self.external.iter().filter(|addr| !scope::is_for_browsers(addr)).collect();
        external.sort_by_key(|addr| own_addresses::rank(addr));
        let mut addrs: Vec<Multiaddr> = Vec::new();
        for addr in external.into_iter().chain(public).chain(local) {
            // A reservation at a relay's private address also yields a circuit address for other networks.
            for addr in [addr.clone()].into_iter().chain(own_addresses::from_outside(addr, &self.listeners)) {
                if !addrs.contains(&addr) {
                    addrs.push(addr);
                }
            }
        }
        addrs
    }
}
