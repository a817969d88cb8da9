//! Holds the permissions of one tunnel's peer, and connects the channels that this peer opens.
//!
//! A channel needs either a permission for exactly its service, or one for a subnet that covers its address. A
//! subnet covers only other devices, and never this machine.

use std::{
    io::Write,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::Arc,
    task::{Context, Poll, ready},
    time::Instant,
};

use libp2p::PeerId;
use socket2::{Domain, Socket, Type};

use super::{
    endpoint::{TunnelEnd, on_other_loopback},
    lan, limits,
    lookups::Lookups,
    session::{Admission, Channel},
};
use crate::{
    base::features,
    engine::{
        api::{Calls, Reason},
        ports,
        settings::{Port, Service, lan_service::LanService, subnet::Subnet},
    },
};

/// Allows the peer to use one service, or the devices of a subnet.
pub(super) struct Permission {
    pub(super) service: Service,
    /// The frontend that handles the service's calls (the channels opened to it), unless the service is a
    /// port.
    pub(super) calls: Option<Arc<dyn Calls>>,
    /// Whether a port on 127.0.0.1 may also be reached on ::1.
    pub(super) includes_ipv6: bool,
}

/// All permissions of one peer.
#[derive(Default)]
pub(super) struct Permissions {
    all: Vec<Permission>,
    /// The subnets among them.
    subnets: Vec<Subnet>,
}

impl Permissions {
    /// Replaces the permissions. Returns whether the peer has lost any.
    pub(super) fn replace(&mut self, all: Vec<Permission>) -> bool {
        let is_kept = |old: &Permission| all.iter().any(|new| new.service == old.service);
        let has_lost_any = !self.all.iter().all(is_kept);
        self.subnets = all
            .iter()
            .filter_map(|permission| match permission.service {
                Service::Subnet(subnet) => Some(subnet),
                _ => None,
            })
            .collect();
        self.all = all;
        has_lost_any
    }

    /// Whether a connected channel with this name may stay open.
    pub(super) fn allow(&self, name: &str) -> bool {
        self.exact(name).is_some() || name.parse().is_ok_and(|port| self.device(port).is_ok())
    }

    /// Whether only a subnet can permit a channel with this name.
    pub(super) fn needs_subnet(&self, name: &str) -> bool {
        self.exact(name).is_none()
    }

    /// Replaces the host name in a channel's service by the address to which it will be connected. So the
    /// address that is checked is the one that is used, also when permissions change later.
    pub(super) fn resolve(
        &self,
        channel: &mut Channel,
        lookups: &mut Lookups,
        now: Instant,
        cx: &Context<'_>,
    ) -> Poll<Result<(), Reason>> {
        let (Some(LanService::Host(name, number)), None) =
            (LanService::parse(&channel.service), channel.reset)
        else {
            return Poll::Ready(Ok(()));
        };
        let has_subnet = self.subnets.iter().any(|subnet| subnet.has_port(number, false));
        if !has_subnet && self.ports_with_addresses().all(|port| port.addr.port() != number) {
            return Poll::Ready(Err(Reason::Denied));
        }
        let addresses = ready!(lookups.addresses(&name, now, cx));
        // Only a peer with a subnet may learn which names exist.
        let mut refusal =
            if has_subnet && addresses.is_empty() { Reason::UnknownName } else { Reason::Denied };
        for ip in addresses {
            let port = Port { addr: SocketAddr::new(ip, number), is_udp: false };
            let is_named = self.ports_with_addresses().any(|permitted| *permitted == port);
            match if is_named { Ok(port) } else { self.device(port) } {
                Ok(port) => {
                    channel.service = port.to_string();
                    return Poll::Ready(Ok(()));
                }
                Err(Reason::Denied) => {}
                Err(reason) => refusal = reason,
            }
        }
        Poll::Ready(Err(refusal))
    }

    /// Connects a channel that the peer has opened. `free_bytes` is the memory that is left for all tunnels.
    pub(super) fn connect(
        &self,
        peer: PeerId,
        channel: &Channel,
        free_bytes: usize,
        now: Instant,
    ) -> Result<TunnelEnd, Reason> {
        if channel.reset.is_some() {
            return Err(Reason::Denied);
        }
        // A channel is extra if its service has many already. Extra channels are refused early, to leave some
        // memory and file descriptors for the first channels of each service.
        let check_room = |is_extra: bool| {
            let is_scarce = || free_bytes < limits::TUNNEL_BYTES / 8 || ports::spare_files() == 0;
            if free_bytes == 0 || is_extra && is_scarce() { Err(Reason::Busy) } else { Ok(()) }
        };
        if let Some(Permission { service, calls, includes_ipv6 }) = self.exact(&channel.service) {
            check_room(channel.admission == Admission::Extra)?;
            // A pooled call has the permission of the plain name, but the frontend must learn that it is pooled.
            let service = match service {
                Service::Named(name) if features::EXEC.is_built && *name != channel.service => {
                    &Service::Any(name.clone())
                }
                _ => service,
            };
            return TunnelEnd::for_service(peer, service, calls.as_deref(), *includes_ipv6, now);
        }
        // A subnet has any number of services, so all its channels count as extra.
        let is_extra = true;
        match LanService::parse(&channel.service) {
            Some(LanService::Wake(mac)) => {
                check_room(is_extra)?;
                lan::wake(mac, &self.subnets)?;
                answer(LanService::Wake(mac), "", now)
            }
            Some(LanService::Networks) => {
                check_room(is_extra)?;
                answer(LanService::Networks, &self.networks(), now)
            }
            _ => {
                let port = self.device(channel.service.parse().map_err(|_| Reason::Denied)?)?;
                check_room(is_extra)?;
                TunnelEnd::for_device(port, now)
            }
        }
    }

    /// Returns the permission for exactly the service with this name.
    fn exact(&self, name: &str) -> Option<&Permission> {
        let service = Service::of_channel(name)?;
        let granted = |service: &Service| self.all.iter().find(|permission| permission.service == *service);
        granted(&service).or_else(|| match &service {
            // A port without an address means loopback, so a permission for ::1 covers it too. The channel then
            // leads to ::1.
            Service::Port(port) if port.addr.ip() == Ipv4Addr::LOCALHOST => {
                granted(&Service::Port(on_other_loopback(port)))
            }
            _ => None,
        })
    }

    /// Checks that a subnet covers a port, and that it belongs to another device. Returns the port to connect to.
    fn device(&self, mut port: Port) -> Result<Port, Reason> {
        if let ip @ IpAddr::V4(_) = port.addr.ip().to_canonical() {
            port.addr = SocketAddr::new(ip, port.addr.port());
        }
        if !self.subnets.iter().any(|subnet| subnet.covers(port.addr, port.is_udp)) {
            return Err(Reason::Denied);
        }
        lan::check_other_device(port.addr.ip()).map(|()| port)
    }

    /// Returns the single ports that are permitted at an address other than loopback. A name may lead to these.
    fn ports_with_addresses(&self) -> impl Iterator<Item = &Port> {
        self.all.iter().filter_map(|permission| match &permission.service {
            Service::Port(port) if !port.addr.ip().is_loopback() && !port.addr.ip().is_unspecified() => {
                Some(port)
            }
            _ => None,
        })
    }

    /// Returns the answer of [`LanService::Networks`].
    fn networks(&self) -> String {
        let mut text = String::new();
        for subnet in &self.subnets {
            text += &format!("{} ", subnet.network());
        }
        for port in self.ports_with_addresses() {
            text += &format!("{} ", port.addr.ip());
        }
        text
    }
}

/// Returns an end that sends a text, and then finishes.
fn answer(service: LanService, text: &str, now: Instant) -> Result<TunnelEnd, Reason> {
    // The longest text lists `GRANTS` networks, which is far less than a socket's buffer holds.
    let pair = Socket::pair(Domain::UNIX, Type::STREAM.nonblocking(), None);
    let (ours, mut theirs) = pair.map_err(|_| Reason::Busy)?;
    theirs.write_all(text.as_bytes()).map_err(|_| Reason::Busy)?;
    TunnelEnd::new(Arc::new(ours), Service::Lan(service), None, now).map_err(|_| Reason::Busy)
}
