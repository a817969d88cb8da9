//! Tries other network paths to a peer when the present one carries little or nothing.
//!
//! | Problem | Remedy | See |
//! |---|---|---|
//! | A handshake gets no answer | Try the other transport, and then the HTTP proxy | [`detours`] |
//! | QUIC is slow under load | Compare it with TCP, and treat QUIC as blocked if TCP wins | [`trial`] |
//! | A host is lost | *Knock* by TCP until it answers again | [`outages`] |
//! | A host is down | Dial it by TCP more often than its back-off allows | [`absences`] |
//! | A relay has a quota | Move to a relay that has none, or that does not throttle | [`relays`] |
//! | A contact is only relayed | Dial its private addresses | [`Paths::on_introduced`] |
//!
//! Here, a host is a bootstrap peer or a relay. The regular dials and their back-offs belong to `peering` and
//! to the relay client. The dials here are additional, and their failures do not increase any back-off.
//!
//! A *knock* is a TCP connection attempt that only tests whether a host answers.

mod absences;
mod detours;
mod limits;
mod outages;
mod probe;
mod relays;
mod replacing;
mod trial;

use std::{
    io,
    net::{IpAddr, SocketAddr},
    time::Instant,
};

use futures::FutureExt;
use libp2p::{
    Multiaddr, PeerId,
    swarm::{
        ConnectionId, DialError,
        dial_opts::{DialOpts, PeerCondition},
    },
};
use smol::future;
use warren_base::logs;
use warren_model::features;
use warren_net::internal::{
    connections::{dial_error::describe, upkeep::PING},
    named_hosts::NamedHost,
    protocols::{Protocol, StreamEvent, Streams},
    resolved::ResolvedNames,
    scope,
    server_name::ServerName,
    transport::{
        Outbound, Side, TransportSet,
        gauge::{PathReport, PathReports},
        handshakes::Handshakes,
        tcp,
    },
};

use self::{
    absences::Absences,
    detours::{Detours, Step, other_transport},
    outages::{Due, Outages},
    relays::Moves,
    replacing::Replacing,
    trial::Verdict,
};
use crate::{network::Network, peering::Connections};

/// Maximum number of private addresses at which a relayed contact is dialled: both transports, wired and
/// wireless.
const MAX_PRIVATE_ADDRESSES: usize = 4;

/// Whether the build has this subsystem. A build with one transport has few paths to choose from, and has to
/// stay small.
pub const IS_BUILT: bool = features::QUIC.is_built;

/// Starts the additional dials, knocks and trials, and handles their results.
pub struct Paths {
    /// Schedules the dials of hosts by the other transport and through the proxy.
    detours: Detours,
    /// Schedules the knocks at lost hosts.
    outages: Outages,
    /// Schedules the dials of hosts that are down.
    absences: Absences,
    /// The reports of stalls, until the connection manager takes them.
    pub stalls: Vec<PathReport>,
    /// The running trial, and the addresses for which QUIC is blocked.
    replacing: Replacing,
    /// Spaces the attempts to move a connection to another relay.
    moves: Moves,
    /// The private addresses of relayed peers.
    private_addrs: Vec<PrivateAddresses>,
    /// The dials under way, whose number the swarm limits.
    dials: Vec<ExtraDial>,
    /// The host and the error of the latest dial through the proxy, if that has failed.
    proxy_failure: Option<(Multiaddr, String)>,
    /// Whether TCP is enabled. Without it there are no knocks, and nothing to compare QUIC with.
    has_tcp: bool,
    /// The QUIC transport's reports of connections that carry too little.
    path_reports: PathReports,
    /// The IP addresses to which dialled host names have resolved.
    resolved: ResolvedNames,
    streams: Streams,
    /// The running tasks: one trial, a knock for each lost host, and as many [single packets that test a
    /// direct connection](Self::nudge) as the limit allows.
    tasks: Protocol<Option<Event>>,
    /// The settings for outgoing connections, with the HTTP proxy and the uplinks.
    outbound: Outbound,
}

struct PrivateAddresses {
    peer: PeerId,
    addrs: Vec<Multiaddr>,
    /// Whether they have been dialled since either end has changed its network.
    are_dialled: bool,
}

/// A dial that this subsystem has started.
struct ExtraDial {
    id: ConnectionId,
    /// The host's own address, if the dial leads through the proxy.
    proxied_host: Option<Multiaddr>,
}

pub enum Event {
    /// A QUIC connection carries too little.
    PathReport(PathReport),
    /// A trial has finished.
    Verdict(Verdict),
    /// A lost host has answered a knock.
    Answer(PeerId),
}

impl Paths {
    /// Creates the subsystem. `side` gives access to the QUIC transport, and so to its reports of slow
    /// connections.
    pub fn new(
        streams: &Streams,
        transports: TransportSet,
        side: Option<&Side>,
        handshakes: &Handshakes,
        resolved: ResolvedNames,
        outbound: &Outbound,
    ) -> Self {
        // `tasks` only runs this node's own tasks. Its `false` means that it accepts no `PING` streams.
        Paths {
            detours: Detours::default(),
            outages: Outages::default(),
            absences: Absences::default(),
            stalls: Vec::new(),
            replacing: Replacing::new(handshakes.clone(), Instant::now()),
            moves: Moves::default(),
            private_addrs: Vec::new(),
            dials: Vec::new(),
            proxy_failure: None,
            has_tcp: transports.has_tcp(),
            path_reports: side.map(Side::path_reports).unwrap_or_default(),
            resolved,
            streams: streams.clone(),
            outbound: outbound.clone(),
            tasks: Protocol::new(streams, PING, 1 + limits::ENTRIES, false),
        }
    }

    /// Waits for the next event, which must be passed to [`Self::on_event`].
    pub async fn next(&mut self) -> Event {
        let done = async {
            loop {
                if let StreamEvent::Done(Some(event)) = self.tasks.next().await {
                    return event;
                }
            }
        };
        future::or(future::poll_fn(|cx| self.path_reports.poll(cx).map(Event::PathReport)), done).await
    }

    pub fn on_event(
        &mut self,
        event: Event,
        connections: &Connections,
        network: &mut dyn Network,
        now: Instant,
    ) {
        match event {
            Event::PathReport(report) => self.on_path_report(report, connections, network, now),
            Event::Verdict(verdict) => {
                if let Some(tcp) = self.replacing.on_verdict(verdict, &connections.table, network, now) {
                    self.dial(vec![tcp], None, network);
                }
            }
            Event::Answer(peer) => {
                if let Some(addr) = self.outages.on_answer(peer) {
                    self.dial(vec![addr], None, network);
                }
            }
        }
    }

    pub fn next_timeout(&self) -> Option<Instant> {
        let all = [
            self.detours.next_timeout(),
            self.outages.next_timeout(),
            self.absences.next_timeout(),
            self.replacing.next_timeout(),
        ];
        all.into_iter().flatten().min()
    }

    /// Starts the dials and knocks that are due, and lifts expired blocks of QUIC.
    pub fn poll(
        &mut self,
        connections: &Connections,
        is_contact: &dyn Fn(&PeerId) -> bool,
        network: &mut dyn Network,
        now: Instant,
    ) {
        while let Some((step, addr)) = self.detours.poll(now) {
            if step == Step::OtherTransport {
                self.dial(vec![addr], None, network);
            } else if let Some(via_proxy) = self.outbound.proxy.address(&addr) {
                self.dial(vec![via_proxy], Some(addr), network);
            }
        }
        while let Some(due) = self.outages.poll(connections.book.is_metered, now) {
            match due {
                Due::Dial(peer) => self.dial(connections.addresses_of(peer, now), None, network),
                Due::Knock(peer, socket) => {
                    let knock = tcp::connect_plain(socket, limits::KNOCK_PAUSE, &self.outbound.uplinks);
                    self.tasks.spawn(knock.map(move |result| {
                        // A refused connection also proves that the host is reachable.
                        let is_silent = result.is_err_and(|e| e.kind() != io::ErrorKind::ConnectionRefused);
                        (!is_silent).then_some(Event::Answer(peer))
                    }))
                }
            }
        }
        // Hole punching dials the addresses in this machine's own networks.
        let is_elsewhere = |addr: &&Multiaddr| {
            scope::ip_of(addr).is_some_and(|ip| !connections.book.networks().is_on_link(ip))
        };
        while let Some(entry) =
            self.private_addrs.iter_mut().find(|entry| !entry.are_dialled && is_contact(&entry.peer))
        {
            entry.are_dialled = true;
            let addrs =
                entry.addrs.iter().filter(is_elsewhere).take(MAX_PRIVATE_ADDRESSES).cloned().collect();
            self.dial(addrs, None, network);
        }
        self.review_timeout(connections, network, now);
        self.replacing.poll(&connections.table, now);
    }

    pub fn is_absence_due(&self, now: Instant) -> bool {
        self.absences.next_timeout().is_some_and(|due| due <= now)
    }

    /// Dials those of the configured `hosts` that are down. Call it if [`Self::is_absence_due`].
    pub fn dial_absent(
        &mut self,
        hosts: &[NamedHost],
        connections: &Connections,
        network: &mut dyn Network,
        now: Instant,
    ) {
        let addrs = self.absences.poll(hosts, connections.book.is_metered, now);
        // An unanswered dial repeats its packet by itself.
        if !self.has_tcp || !self.dials.is_empty() {
            return;
        }
        for addr in addrs {
            let is_connected = scope::peer_of(&addr).is_some_and(|peer| connections.table.has(&peer));
            let is_knocking = self.outages.is_knocking(&addr)
                || other_transport(&addr).is_some_and(|quic| self.outages.is_knocking(&quic));
            if !is_connected && !is_knocking {
                self.dial(vec![addr], None, network);
            }
        }
    }

    /// Handles a move of this machine, after which the paths that have failed are worth another try.
    pub fn on_moved(&mut self, now: Instant) {
        self.replacing.on_moved(now);
        for entry in &mut self.private_addrs {
            entry.are_dialled = false;
        }
    }

    /// Notes that a regular dial of a bootstrap peer or relay is under way.
    pub fn on_dialing(&mut self, id: ConnectionId, addrs: &[Multiaddr], now: Instant) {
        self.detours.on_dial(id, addrs, &self.outages, now);
        self.absences.on_dial(now);
    }

    /// Handles a new connection. If it leads through the proxy, `addr` is replaced by the peer's own address.
    pub fn on_connected(
        &mut self,
        (peer, id): (PeerId, ConnectionId),
        addr: &mut Multiaddr,
        connections: &mut Connections,
        now: Instant,
    ) {
        if let Some(dial) = self.take_dial(id) {
            if let Some(host_addr) = dial.proxied_host {
                logs::info!("{host_addr} is reached through the HTTP proxy");
                *addr = host_addr;
            }
            // A bootstrap peer may be configured without its ID, and with either transport.
            for named in [Some(&*addr), other_transport(addr).as_ref()].into_iter().flatten() {
                connections.bootstraps.set_peer_at(named, peer);
            }
        }
        self.outages.on_connected(peer, now);
        if scope::is_circuit(addr) {
            self.nudge(peer, &connections.table);
        } else {
            self.detours.on_connected(peer, addr);
            self.forget_private_addrs(peer);
            self.proxy_failure = None;
        }
    }

    /// Handles a failed dial, and returns whether this subsystem had started it.
    pub fn on_dial_failure(&mut self, id: ConnectionId, error: &DialError) -> bool {
        let Some(dial) = self.take_dial(id) else { return false };
        let why = describe(error);
        logs::debug!("another path has failed: {why}");
        if let Some(addr) = dial.proxied_host {
            self.proxy_failure = Some((addr, why));
        }
        true
    }

    /// Returns why the proxy does not help, for a user whose bootstrap peer or relay is down.
    pub fn advice(&self) -> Option<String> {
        let (addr, why) = self.proxy_failure.as_ref()?;
        Some(format!("{addr} is not reached directly, nor through the HTTP proxy: {why}"))
    }

    /// Handles the addresses that a peer has announced.
    ///
    /// A private address outside this machine's networks may be behind the next router. It is dialled once in each network,
    /// if the peer is relayed and is or becomes a contact. A stranger must not be able to direct this node's
    /// dials there.
    pub fn on_introduced(&mut self, peer: PeerId, addrs: &[Multiaddr], connections: &Connections) {
        if !connections.table.is_relayed(&peer) {
            return;
        }
        let mut private_addrs = Vec::new();
        for addr in addrs {
            let Some(IpAddr::V4(ip)) = scope::ip_of(addr) else { continue };
            if !ip.is_private() || !scope::is_transport_address(addr) {
                continue;
            }
            if private_addrs.len() < 2 * MAX_PRIVATE_ADDRESSES
                && let Ok(addr) = addr.clone().with_p2p(peer)
            {
                private_addrs.push(addr);
            }
        }
        let is_known = |entry: &PrivateAddresses| {
            entry.peer == peer && private_addrs.iter().all(|addr| entry.addrs.contains(addr))
        };
        if self.private_addrs.iter().any(is_known) {
            return;
        }
        self.forget_private_addrs(peer);
        if self.private_addrs.len() == limits::ENTRIES {
            self.private_addrs.remove(0);
        }
        self.private_addrs.push(PrivateAddresses { peer, addrs: private_addrs, are_dialled: false });
    }

    /// Handles the loss of the last connection to a peer, before the peer is removed from the connection
    /// table. `is_neighbour`: the peer was in the gossip mesh of a room.
    pub fn on_lost(
        &mut self,
        peer: PeerId,
        is_host: bool,
        is_neighbour: bool,
        connections: &Connections,
        now: Instant,
    ) {
        self.forget_private_addrs(peer);
        let host = if is_host && self.has_tcp { self.host_addresses(peer, connections) } else { None };
        // Track the outage of a host, of a neighbour unless only configured peers are dialled (`is_static`),
        // and of a peer that some subsystem keeps connected with a lease.
        if host.is_some() || (is_neighbour && !connections.is_static) || connections.is_leased(&peer) {
            self.outages.on_lost(peer, host, now);
        }
    }

    /// Returns the socket address at which to knock at a connected host, and the address at which to dial it.
    fn host_addresses(&self, peer: PeerId, connections: &Connections) -> Option<(SocketAddr, Multiaddr)> {
        let (ip, addr) = self.direct_dialled_address(peer, connections)?;
        let socket = SocketAddr::new(ip, ServerName::at(&addr)?.port);
        Some((socket, connections.table.dialled(&peer)?.clone()))
    }

    /// Returns the address at which this node has directly dialled a connected peer on another machine. A
    /// host name is replaced by its IP address.
    fn direct_dialled_address(&self, peer: PeerId, connections: &Connections) -> Option<(IpAddr, Multiaddr)> {
        let addr = connections.table.dialled(&peer)?.clone().with_p2p(peer).ok()?;
        let addr = self.resolved.get(&addr, peer).unwrap_or(addr);
        let ip = scope::ip_of(&addr)?;
        if ip.is_loopback() { None } else { Some((ip, addr)) }
    }

    /// Dials one peer at `addrs`. `proxied_host` is the host's own address if `addrs` lead through the proxy.
    fn dial(&mut self, addrs: Vec<Multiaddr>, proxied_host: Option<Multiaddr>, network: &mut dyn Network) {
        let Some(first) = addrs.first() else { return };
        logs::debug!("trying another path: {addrs:?}");
        let opts = match scope::peer_of(first) {
            Some(peer) => DialOpts::peer_id(peer).addresses(addrs).condition(PeerCondition::Always).build(),
            None => first.clone().into(),
        };
        let id = opts.connection_id();
        if network.dial(opts).is_ok() {
            self.dials.push(ExtraDial { id, proxied_host });
        }
    }

    /// Removes a dial from `dials`. Returns `None` if it was not started here.
    fn take_dial(&mut self, id: ConnectionId) -> Option<ExtraDial> {
        let at = self.dials.iter().position(|dial| dial.id == id)?;
        Some(self.dials.swap_remove(at))
    }

    fn forget_private_addrs(&mut self, peer: PeerId) {
        self.private_addrs.retain(|entry| entry.peer != peer);
    }
}
