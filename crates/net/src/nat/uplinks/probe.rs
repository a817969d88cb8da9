//! Network probes for [`super::Uplinks`]: finds the best uplink that reaches the configured relays and
//! bootstrap peers, and discovers a NAT64.
//!
//! One run of these probes is an examination.

use std::{
    io,
    net::{IpAddr, Ipv6Addr, SocketAddr, SocketAddrV6},
    num::NonZeroU32,
};

use libp2p::{Multiaddr, multiaddr::Protocol};
use socket2::{Domain, Socket, Type};
use warren_base::delay::Delay;

use crate::{
    nat::limits,
    scope,
    transport::{dns, egress::UplinkTable, nat64, netlink::routes::gateways},
};

/// A public IPv4 address of a configured peer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct ProbeTarget {
    pub(super) addr: SocketAddr,
    pub(super) is_quic: bool,
}

/// The inputs and results of one examination. [`Self::run`] fills in the results.
#[derive(Default)]
pub(super) struct Examination {
    /// The configured addresses that this examination has not resolved yet. They may contain host names, and
    /// are resolved if no target responds.
    pub(super) unresolved: Vec<Multiaddr>,
    /// The addresses to probe. Results of earlier lookups are kept, since the name server may be behind the
    /// dead uplink.
    pub(super) targets: Vec<ProbeTarget>,
    /// The interfaces to try, best first.
    pub(super) interfaces: Vec<NonZeroU32>,
    /// The interface in use.
    pub(super) active: Option<NonZeroU32>,
    /// Result: the first interface that works.
    pub(super) working: Option<NonZeroU32>,
    /// Result: whether a target has responded.
    pub(super) has_answer: bool,
    /// Whether to solicit a router advertisement, which may contain a NAT64 prefix.
    pub(super) needs_advertisement: bool,
    /// Whether to look for a NAT64 through DNS.
    pub(super) needs_nat64: bool,
    /// Result: the NAT64 prefix that DNS revealed.
    pub(super) nat64: Option<nat64::Prefix>,
}

/// A socket that probes one target through one uplink.
struct ProbeSocket {
    socket: Socket,
    is_quic: bool,
    interface: NonZeroU32,
}

impl ProbeSocket {
    /// Whether the target has sent a datagram, or has accepted the TCP connection.
    fn has_answer(&self) -> bool {
        if self.is_quic { self.socket.recv(&mut []).is_ok() } else { self.socket.peer_addr().is_ok() }
    }
}

impl Examination {
    pub(super) async fn run(mut self, uplinks: UplinkTable) -> Self {
        if self.needs_advertisement {
            // This needs a privilege. Without it, the router's next advertisement still arrives within
            // minutes.
            let _ = solicit_router();
        }
        if self.needs_nat64 {
            // The name has only IPv4 addresses, so any IPv6 address in the answer was made up for a NAT64,
            // and contains its prefix (RFC 7050).
            let is_ipv6 = true;
            self.nat64 =
                dns::of_family(nat64::WELL_KNOWN_NAME, is_ipv6).await.iter().find_map(|ip| match ip {
                    IpAddr::V6(ip) => nat64::Prefix::of_well_known(*ip),
                    IpAddr::V4(_) => None,
                });
        }
        // Probe the known targets first: a DNS lookup through a dead uplink would delay failover.
        loop {
            self.probe(&uplinks).await;
            let known = self.targets.clone();
            while !self.has_answer
                && let Some(addr) = self.unresolved.pop()
            {
                let addrs = dns::resolve(addr, Default::default()).await.unwrap_or_default();
                // Each target goes to the front, so the first record is added last.
                for addr in addrs.iter().rev() {
                    self.add_target(addr);
                }
            }
            // Probe again only if the lookups have found a new target.
            if self.targets.iter().all(|target| known.contains(target)) {
                return self;
            }
        }
    }

    /// Probes the interfaces in order until one works.
    ///
    /// A later uplink may be metered, so it gets no packet while an earlier one works. The earlier uplinks
    /// are probed again along with it, so that a target that was only briefly down causes no failover.
    async fn probe(&mut self, uplinks: &UplinkTable) {
        if self.targets.is_empty() {
            return;
        }
        let mut sockets = Vec::new();
        // Clear the record that packets have arrived, so that `take_received` below sees only new ones.
        uplinks.take_received();
        for interface in &self.interfaces {
            for target in &self.targets {
                if let Ok(socket) = connect(*interface, *target) {
                    sockets.push(ProbeSocket { socket, is_quic: target.is_quic, interface: *interface });
                }
            }
            for _ in 0..limits::UPLINK_PROBES {
                // For TCP, the kernel repeats the SYN.
                for probe in &sockets {
                    if probe.is_quic {
                        send_quic_probe(&probe.socket);
                    }
                }
                Delay::new(limits::UPLINK_PROBE_PACE).await;
                // The sockets are in the order of the interfaces, so this finds the best one that works.
                if let Some(answered) = sockets.iter().find(|probe| probe.has_answer()) {
                    self.working = Some(answered.interface);
                    self.has_answer = true;
                    return;
                }
            }
            // Packets from other peers arrive through this uplink, so it is the targets that are down.
            if self.active == Some(*interface) && uplinks.take_received() {
                self.working = self.active;
                return;
            }
        }
    }

    /// Puts an address at the front of the targets, if it is new, public and IPv4.
    fn add_target(&mut self, addr: &Multiaddr) {
        let Some(ip) = scope::ip_of(addr).filter(|ip| ip.is_ipv4() && scope::is_public(*ip)) else { return };
        let Some(Protocol::Tcp(port) | Protocol::Udp(port)) = addr.iter().nth(1) else { return };
        let target = ProbeTarget { addr: SocketAddr::new(ip, port), is_quic: scope::is_quic(addr) };
        if !self.targets.contains(&target) {
            self.targets.insert(0, target);
            self.targets.truncate(limits::UPLINK_TARGETS);
        }
    }
}

/// Creates a socket that is bound to `interface`, and starts connecting it to `target`. A socket for QUIC
/// sends nothing yet.
pub(super) fn connect(interface: NonZeroU32, target: ProbeTarget) -> io::Result<Socket> {
    let kind = if target.is_quic { Type::DGRAM } else { Type::STREAM };
    let socket = Socket::new_raw(Domain::IPV4, kind.nonblocking().cloexec(), None)?;
    socket.bind_device_by_index_v4(Some(interface))?;
    // The error means "in progress", or else the target will simply never respond.
    let _ = socket.connect(&target.addr.into());
    Ok(socket)
}

/// Sends a QUIC packet with a reserved version. Every QUIC server responds with its own versions, and keeps
/// no state (RFC 9000, sections 6.1 and 15).
fn send_quic_probe(socket: &Socket) {
    // A server ignores a first datagram below 1,200 bytes. The packet begins with the flags of a long header,
    // the version 0x1a2a3a4a, and 8 as the length of the destination connection ID.
    let mut packet = [0; 1200];
    packet[..6].copy_from_slice(&[0xc0, 0x1a, 0x2a, 0x3a, 0x4a, 8]);
    // A packet that cannot be sent counts as lost.
    let _ = socket.send(&packet);
}

/// Solicits a router advertisement (RFC 4861, section 4.1), because the kernel does not keep the PREF64
/// option (the NAT64 prefix) of earlier ones.
fn solicit_router() -> io::Result<()> {
    // The second entry is the IPv6 gateway.
    let [_, Some(gateway)] = gateways()? else { return Ok(()) };
    let socket =
        Socket::new_raw(Domain::IPV6, Type::RAW.nonblocking().cloexec(), Some(socket2::Protocol::ICMPV6))?;
    // Routers require the hop limit 255. ff02::2 means all routers on the link, and 133 is the ICMPv6 type of
    // a solicitation.
    socket.set_multicast_hops_v6(255)?;
    let routers = SocketAddrV6::new(Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 2), 0, 0, gateway.interface);
    socket.send_to(&[133, 0, 0, 0, 0, 0, 0, 0], &routers.into()).map(drop)
}
