//! Holds the permissions of one tunnel's peer, and decides where the channels that this peer opens may lead.
//!
//! A channel needs either a permission for exactly its service, or one for a subnet that covers its address. A
//! subnet covers only other devices, and never this machine. The permission for a port without an address also
//! serves a request for that port at a name or an address of this machine, through loopback.

use std::{
    io::Write,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::Arc,
    task::{Context, Poll, ready},
    time::Instant,
};

use libp2p::PeerId;
use socket2::{Domain, Socket, Type};
use warren_model::{Port, Subnet, features};
use warren_net::internal::scope::Prefix;

use crate::{
    channel::{Calls, Reason},
    endpoint::{Target, TunnelEnd, on_other_loopback},
    lan,
    lan_service::{LanService, is_in_domain, is_local_name},
    limits,
    lookups::Lookups,
    ports,
    session::{Admission, Channel},
    settings::Service,
};

/// Allows the peer to use one service, or the devices of a subnet.
pub(crate) struct Permission {
    pub service: Service,
    /// The frontend that handles the service's calls (the channels opened to it), unless the service is a
    /// port.
    pub calls: Option<Arc<dyn Calls>>,
    /// Whether a port on 127.0.0.1 may also be reached on ::1.
    pub(crate) includes_ipv6: bool,
}

/// All that decides about the channels of one peer.
#[derive(Default)]
pub(crate) struct Policy {
    pub granted: Permissions,
    /// These permit nothing, and only change the reason of a refusal.
    pub expired: Permissions,
    /// The domains of the home that the owner has named.
    pub domains: Vec<String>,
    /// The peer as the log calls it.
    pub(crate) peer_label: String,
}

/// A set of permissions of one peer.
#[derive(Default)]
pub(crate) struct Permissions(pub Vec<Permission>);

/// Where a permitted channel leads.
pub(crate) enum Destination<'a> {
    /// A service that is no port, and the frontend that serves it.
    Call(Service, Option<&'a dyn Calls>),
    /// The ports to try, in this order. There is at least one.
    Ports(Vec<Target>),
    /// The device to wake, and the subnets in which that is permitted.
    Wake([u8; 6], Vec<Subnet>),
    /// The answer of [`LanService::Networks`].
    Networks(String),
}

impl Policy {
    /// Whether `self` lacks a permission that `before` has.
    pub(crate) fn has_lost_any(&self, before: &Policy) -> bool {
        before.granted.0.iter().any(|old| self.granted.get(&old.service).is_none())
    }

    /// Checks that a channel which is connected to `service` may stay open.
    pub(crate) fn check_open(&self, service: &Service) -> Result<(), Reason> {
        if self.granted.allow(service) {
            Ok(())
        } else if self.expired.allow(service) {
            Err(Reason::Expired)
        } else {
            Err(Reason::Denied)
        }
    }

    /// Returns where a channel with this name leads. The name of a host is looked up only here, so the
    /// addresses that are checked are those that are used.
    pub(crate) fn destination(
        &self,
        name: &str,
        lookups: &mut Lookups,
        now: Instant,
        cx: &Context<'_>,
    ) -> Poll<Result<Destination<'_>, Reason>> {
        let service = Service::of_channel(name).ok_or(Reason::Denied)?;
        let mut home_domains =
            || lookups.search_domains(now, cx).map(|search| [&search[..], &self.domains].concat());
        match &service {
            Service::Lan(LanService::Networks) => {
                let mut text = String::new();
                for network in self.granted.proxied_networks() {
                    text += &format!("{network} ");
                }
                // Only a peer that may reach into the home learns its domains.
                if !text.is_empty() {
                    for domain in ready!(home_domains()) {
                        text += &format!(".{domain} ");
                    }
                }
                return Poll::Ready(Ok(Destination::Networks(text)));
            }
            Service::Lan(LanService::Host(host, _))
                if !is_local_name(host)
                    && !ready!(home_domains()).iter().any(|domain| is_in_domain(host, domain)) =>
            {
                return Poll::Ready(Err(Reason::ForeignName));
            }
            _ => {}
        }
        let mut found = ready!(self.granted.destination(&service, lookups, now, cx));
        if matches!(found, Err(Reason::Denied | Reason::ThisMachine))
            && ready!(self.expired.destination(&service, lookups, now, cx)).is_ok()
        {
            found = Err(Reason::Expired);
        }
        // A pooled call has the permission of the plain name, but the frontend must learn that it is pooled.
        if let Ok(Destination::Call(service, _)) = &mut found
            && let Service::Named(plain) = service
            && features::EXEC.is_built
            && plain != name
        {
            *service = Service::Any(std::mem::take(plain));
        }
        Poll::Ready(found)
    }
}

impl Permissions {
    fn get(&self, service: &Service) -> Option<&Permission> {
        self.0.iter().find(|permission| permission.service == *service)
    }

    /// Returns the frontend for the calls of a permitted service. One that has ended counts only if no other serves it.
    pub(crate) fn frontend(&self, service: &Service) -> Result<Option<&dyn Calls>, Reason> {
        let is_open = |permission: &&Permission| {
            permission.service == *service && permission.calls.as_ref().is_some_and(|calls| calls.is_open())
        };
        Ok(self.0.iter().find(is_open).or_else(|| self.get(service)).ok_or(Reason::Denied)?.calls.as_deref())
    }

    /// Whether a connection to a port or a call is permitted.
    fn allow(&self, service: &Service) -> bool {
        match service {
            Service::Port(port) => self.exact(*port).is_some() || self.device(*port).is_ok(),
            Service::Any(name) => self.get(&Service::Named(name.clone())).is_some(),
            _ => self.get(service).is_some(),
        }
    }

    fn destination(
        &self,
        service: &Service,
        lookups: &mut Lookups,
        now: Instant,
        cx: &Context<'_>,
    ) -> Poll<Result<Destination<'_>, Reason>> {
        let mut targets = Vec::new();
        let refusal = match service {
            Service::Port(port) => {
                let is_by_name = false;
                self.add_targets(*port, is_by_name, &mut targets)
            }
            Service::Lan(LanService::Host(name, number) | LanService::Typed(name, number)) => {
                let has_subnet = self.subnets().any(|subnet| subnet.has_port(*number, false));
                if !has_subnet && self.ports().all(|port| port.addr.port() != *number) {
                    return Poll::Ready(Err(Reason::Denied));
                }
                let addresses = ready!(lookups.addresses(name, &self.networks(), now, cx));
                // Only a peer with a subnet may learn which names exist.
                let mut refusal =
                    if has_subnet && addresses.is_empty() { Reason::UnknownName } else { Reason::Denied };
                for ip in addresses {
                    let port = Port { addr: SocketAddr::new(ip, *number), is_udp: false };
                    let is_by_name = true;
                    match self.add_targets(port, is_by_name, &mut targets) {
                        Reason::Denied => {}
                        reason => refusal = reason,
                    }
                    // The machine's own name may resolve to loopback alone, and still means all its addresses.
                    if ip.is_loopback() && !name.ends_with("localhost") {
                        self.add_own_addresses(*number, &mut targets);
                    }
                }
                refusal
            }
            Service::Lan(LanService::Wake(mac)) if self.subnets().next().is_some() => {
                return Poll::Ready(Ok(Destination::Wake(*mac, self.subnets().collect())));
            }
            _ => {
                return Poll::Ready(Ok(Destination::Call(service.clone(), self.frontend(service)?)));
            }
        };
        Poll::Ready(if targets.is_empty() { Err(refusal) } else { Ok(Destination::Ports(targets)) })
    }

    /// Adds the targets that may serve a request for `port`. Returns the refusal for the case that there is
    /// none.
    fn add_targets(&self, port: Port, is_by_name: bool, targets: &mut Vec<Target>) -> Reason {
        let ip = port.addr.ip().to_canonical();
        let is_internal = ip.is_loopback() || ip.is_unspecified();
        let exact = if is_by_name && is_internal { None } else { self.exact(port) };
        let direct = exact.map_or_else(|| self.device(port), Ok);
        // Debian gives its host name the address 127.0.1.1. A peer that asks for such an address itself may
        // mean another service than the one at 127.0.0.1. Ad blockers answer with the unspecified address.
        let is_own = || if is_internal { is_by_name && ip.is_loopback() } else { lan::is_own(ip) };
        let plain = self.target(Port { addr: (Ipv4Addr::LOCALHOST, port.addr.port()).into(), ..port });
        let loopback = if plain.is_some() && is_own() { plain } else { None };
        for target in direct.into_iter().chain(loopback) {
            if !targets.contains(&target) {
                targets.push(target);
            }
        }
        match direct {
            Err(Reason::Denied) if is_by_name && is_own() => Reason::ThisMachine,
            Err(reason) => reason,
            Ok(_) => Reason::Denied,
        }
    }

    /// Adds the permitted TCP ports with this number at the addresses of this machine, apart from loopback.
    fn add_own_addresses(&self, number: u16, targets: &mut Vec<Target>) {
        for port in self.ports().filter(|port| !port.is_udp && port.addr.port() == number) {
            let ip = port.addr.ip();
            if !ip.is_loopback() && !ip.is_unspecified() && lan::is_own(ip) {
                let is_by_name = true;
                self.add_targets(port, is_by_name, targets);
            }
        }
    }

    /// Returns the target of the permission for this very port.
    fn target(&self, port: Port) -> Option<Target> {
        let includes_ipv6 = self.get(&Service::Port(port))?.includes_ipv6;
        Some(Target { port, is_device: false, includes_ipv6 })
    }

    /// Like [`Self::target`]. But a port without an address means loopback, so a permission for ::1 covers it
    /// too. The channel then leads to ::1.
    fn exact(&self, port: Port) -> Option<Target> {
        match self.target(port) {
            None if port.addr.ip() == Ipv4Addr::LOCALHOST => self.target(on_other_loopback(&port)),
            target => target,
        }
    }

    /// Checks that a subnet covers a port, and that the port belongs to another device.
    fn device(&self, mut port: Port) -> Result<Target, Reason> {
        if let ip @ IpAddr::V4(_) = port.addr.ip().to_canonical() {
            port.addr = SocketAddr::new(ip, port.addr.port());
        }
        if !self.subnets().any(|subnet| subnet.covers(port.addr, port.is_udp)) {
            return Err(Reason::Denied);
        }
        lan::check_other_device(port.addr.ip())?;
        Ok(Target { port, is_device: true, includes_ipv6: false })
    }

    fn subnets(&self) -> impl Iterator<Item = Subnet> {
        self.0.iter().filter_map(|permission| match permission.service {
            Service::Subnet(subnet) => Some(subnet),
            _ => None,
        })
    }

    fn ports(&self) -> impl Iterator<Item = Port> {
        self.0.iter().filter_map(|permission| match permission.service {
            Service::Port(port) => Some(port),
            _ => None,
        })
    }

    /// Returns the networks of the subnets, and the addresses of the single ports beyond loopback.
    fn networks(&self) -> Vec<Prefix> {
        let mut networks = Vec::from_iter(self.subnets().map(|subnet| subnet.network()));
        for ip in self.ports().map(|port| port.addr.ip()) {
            if !ip.is_loopback() && !ip.is_unspecified() {
                networks.push(Prefix::of(ip, u8::MAX));
            }
        }
        networks
    }

    /// Returns the networks that a browser should reach through a proxy. With a plain TCP port, they include this
    /// machine's private addresses.
    fn proxied_networks(&self) -> Vec<Prefix> {
        let mut networks = self.networks();
        if self.ports().any(|port| !port.is_udp && port.addr.ip() == Ipv4Addr::LOCALHOST) {
            networks.extend(lan::own_private_addresses().into_iter().map(|ip| Prefix::of(ip, u8::MAX)));
        }
        networks
    }
}

impl Destination<'_> {
    /// Whether only a subnet permits this destination. A subnet has any number of services.
    pub(crate) fn is_in_subnet(&self) -> bool {
        match self {
            Destination::Call(..) => false,
            Destination::Ports(targets) => targets.iter().all(|target| target.is_device),
            Destination::Wake(..) | Destination::Networks(_) => true,
        }
    }

    /// Connects a channel that the peer has opened. `free_bytes` is the memory that is left for all tunnels.
    pub(crate) fn connect(
        self,
        peer: PeerId,
        channel: &Channel,
        free_bytes: usize,
        now: Instant,
    ) -> Result<TunnelEnd, Reason> {
        // A channel is extra if its service has many already. Extra channels are refused early, to leave some
        // memory and file descriptors for the first channels of each service.
        let is_extra = channel.admission == Admission::Extra || self.is_in_subnet();
        let is_scarce = || free_bytes < limits::TUNNEL_BYTES / 8 || ports::spare_files() == 0;
        if free_bytes == 0 || is_extra && is_scarce() {
            return Err(Reason::Busy);
        }
        match self {
            Destination::Call(service, calls) => TunnelEnd::for_call(peer, service, calls, now),
            Destination::Ports(targets) => TunnelEnd::for_targets(targets, now),
            Destination::Wake(mac, subnets) => {
                lan::wake(mac, &subnets)?;
                answer(LanService::Wake(mac), "", now)
            }
            Destination::Networks(text) => answer(LanService::Networks, &text, now),
        }
    }
}

/// Returns an end that sends a text, and then finishes.
fn answer(service: LanService, text: &str, now: Instant) -> Result<TunnelEnd, Reason> {
    // The longest text lists `GRANTS` networks and some domains, which is far less than a socket's buffer holds.
    let pair = Socket::pair(Domain::UNIX, Type::STREAM.nonblocking(), None);
    let (ours, mut theirs) = pair.map_err(|_| Reason::Busy)?;
    theirs.write_all(text.as_bytes()).map_err(|_| Reason::Busy)?;
    TunnelEnd::new(Arc::new(ours), Service::Lan(service), None, now).map_err(|_| Reason::Busy)
}
