//! Port mapping: asks the default gateway to forward external ports to this node. [`PortMapping`] is the
//! node's interface, and [`PortMapper`] the handle of the task that talks to the gateway.
//!
//! - The protocols are tried in this order: PCP (RFC 6887), NAT-PMP (RFC 6886), UPnP IGD 1 and 2.
//! - A lease, the lifetime of a mapping, is finite, unless a UPnP gateway accepts only permanent mappings.
//!   Mappings are renewed about halfway through, and released at shutdown. With PCP and NAT-PMP, responses
//!   and multicast announcements carry an epoch, which reveals a restart of the gateway. UPnP mappings are
//!   renewed at least every ten minutes.
//! - PCP requires a mapping's nonce to change it. Nonces derive from the node's key, so they survive a crash.
//! - An external address that is not public means that the gateway is itself behind a NAT. The mapping is
//!   kept, since it helps with that one NAT, and [`RouterReport::double_nat`] is set, but there is no
//!   [`Event::Mapped`]. The gateway software miniupnpd maps nothing in that case, and reports that it is
//!   connected but has no external address.
//! - A machine with a public address of its own, or without a gateway, needs no mapping.
//! - IPv6 has no mappings, but PCP or IGD 2 opens a pinhole in the firewall for the address that this node
//!   uses.
//! - A mapping that the gateway has granted is not trusted: UPnP mappings are read back, and any sign of a
//!   lost mapping causes an early renewal.
//! - Packets go only to the default gateway and to the SSDP group on its interface. No response can redirect
//!   requests to another host.
//! - While nothing happens, the next renewal is the only timer.
//!
//! Not implemented: PCP's options and its PEER opcode, proxies, gateways other than that of the default route
//! in the main routing table, subscriptions to events of UPnP.

mod core;
mod driver;
mod natpmp;
mod pcp;
mod probe;
mod route;
mod service;
mod spacing;
pub mod upnp;

use std::{
    fmt,
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};

use async_channel::{Receiver, Sender};
use warren_base::{logs, timeout::timeout};

use self::driver::Driver;
pub use self::{probe::probe, service::PortMapping};
use super::{
    limits,
    report::{RouterReport, Support},
};

/// The transport protocol of a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Udp,
    Tcp,
}

/// A local port to be mapped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestedMapping {
    pub protocol: Protocol,
    pub internal: u16,
    /// The preferred external port. The gateway may assign another one.
    pub external: u16,
}

/// The port mapping protocols, in the order in which they are tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Pcp,
    NatPmp,
    Upnp,
}

impl Method {
    pub const ALL: [Method; 3] = [Method::Pcp, Method::NatPmp, Method::Upnp];
}

/// An event of a [`PortMapper`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The gateway forwards packets from `external` to the local port `internal`, until this is [lost](Event::Lost).
    /// Repeated with each renewal. `external` is a public address.
    Mapped {
        protocol: Protocol,
        internal: u16,
        external: SocketAddr,
        method: Method,
        /// When the lease expires. It is renewed before then.
        until: Instant,
    },
    /// This node no longer relies on the mapping, for example because a lease has expired or the gateway has
    /// changed. The mapping may still exist at the gateway.
    Lost { protocol: Protocol, internal: u16, external: SocketAddr },
    /// The first report on a router, or a changed one.
    Report(RouterReport),
}

/// A sign that the gateway may have lost mappings.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Suspicion {
    /// A peer connected through a relay, perhaps because it could not reach the mapped port.
    Relayed,
    /// A peer could not dial a port at this address, which peers have reached before.
    Unreached(IpAddr),
    /// The UPnP device's announcements have changed, which suggests a restart.
    Restarted,
}

/// A request to the driver, which is the task that talks to the gateway.
enum Command {
    /// Look up the gateway and request all mappings again.
    Restart,
    /// Renew the mappings early.
    Check(Suspicion),
}

/// Configuration of a [`PortMapper`].
#[derive(Clone, Debug)]
pub struct Config {
    /// The protocols to try, in order.
    pub methods: Vec<Method>,
    /// The requested lifetime of a mapping, in whole seconds.
    pub lease: Duration,
    /// Whether to open the firewall of IPv6, too.
    pub pinholes: bool,
}

impl Default for Config {
    fn default() -> Self {
        Self { methods: Method::ALL.to_vec(), lease: limits::PORTMAP_LEASE, pinholes: true }
    }
}

/// The handle of a task that maps the requested ports and renews their mappings.
pub struct PortMapper {
    /// Passes the latest list of ports to the task. Closing this channel stops the task.
    wanted: Sender<Vec<RequestedMapping>>,
    /// The messages are boxed so that these channels share their machine code with other channels of boxes.
    commands: Sender<Box<Command>>,
    events: Receiver<Box<Event>>,
}

impl PortMapper {
    /// Creates a mapper, and the future that the caller must spawn.
    ///
    /// After [`PortMapper::stop`], or when the mapper is dropped, the future releases the mappings and
    /// completes. It waits at most [`limits::PORTMAP_RELEASE`] for the gateway.
    pub fn new(config: Config) -> (Self, impl Future<Output = ()> + Send + 'static) {
        Self::with_secret(config, None)
    }

    /// Like [`Self::new`], with the secret from which PCP nonces derive, or `None` for a random one. A mapper
    /// with the same secret as an earlier one can take over its mappings.
    fn with_secret(
        config: Config,
        secret: Option<pcp::Secret>,
    ) -> (Self, impl Future<Output = ()> + Send + 'static) {
        let (wanted, wanted_receiver) = async_channel::bounded(1);
        let (commands, command_receiver) = async_channel::bounded(limits::PORTMAP_EVENTS);
        let (event_sender, events) = async_channel::bounded(limits::PORTMAP_EVENTS);
        let driver = Driver::new(config, secret, wanted_receiver, command_receiver, event_sender);
        (Self { wanted, commands, events }, driver.run())
    }

    /// Replaces the list of ports to map. Ignores entries beyond [`limits::PORTMAP_MAPPINGS`]. No request is
    /// sent before the first call.
    pub fn want(&self, mut wanted: Vec<RequestedMapping>) {
        if wanted.len() > limits::PORTMAP_MAPPINGS {
            logs::warn!("the router is asked for the first {} ports only", limits::PORTMAP_MAPPINGS);
        }
        wanted.truncate(limits::PORTMAP_MAPPINGS);
        // This replaces an unread earlier list. If the future has ended, the list has no effect.
        let _ = self.wanted.force_send(wanted);
    }

    /// Requests all mappings again, as after a change of the gateway.
    pub fn restart(&self) {
        // If the queue is full, this replaces another command, which the restart makes unnecessary.
        let _ = self.commands.force_send(Box::new(Command::Restart));
    }

    /// Reports a sign that mappings may be lost, which causes an early renewal.
    fn report_suspicion(&self, suspicion: Suspicion) {
        // A full queue causes a renewal anyway.
        let _ = self.commands.try_send(Box::new(Command::Check(suspicion)));
    }

    /// Waits for the next event. Returns `None` once the future has completed.
    pub async fn next(&self) -> Option<Event> {
        self.events.recv().await.ok().map(|event| *event)
    }

    /// Releases the mappings. Takes at most [`limits::PORTMAP_RELEASE`] if the future is running. Mappings
    /// that are not released by then expire with their lease, unless they are permanent.
    pub async fn stop(self) {
        self.wanted.close();
        let drained = async { while self.events.recv().await.is_ok() {} };
        // The driver has its own timeout. This one is for a driver that does not run.
        timeout(2 * limits::PORTMAP_RELEASE, drained).await;
    }
}

impl Protocol {
    /// The IANA number.
    fn number(self) -> u8 {
        match self {
            Protocol::Udp => 17,
            Protocol::Tcp => 6,
        }
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Protocol::Udp => "UDP",
            Protocol::Tcp => "TCP",
        })
    }
}

impl fmt::Display for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Method::Pcp => "PCP",
            Method::NatPmp => "NAT-PMP",
            Method::Upnp => "UPnP",
        })
    }
}

impl RouterReport {
    fn new(is_ipv6: bool) -> Self {
        Self {
            is_ipv6,
            gateway: None,
            own: None,
            pcp: Support::Untried,
            natpmp: Support::Untried,
            upnp: Support::Untried,
            external: None,
            double_nat: false,
            not_needed: false,
            permanent: false,
            ends_early: false,
        }
    }

    /// Returns the field that records whether the gateway supports `method`.
    fn support_mut(&mut self, method: Method) -> &mut Support {
        match method {
            Method::Pcp => &mut self.pcp,
            Method::NatPmp => &mut self.natpmp,
            Method::Upnp => &mut self.upnp,
        }
    }
}
