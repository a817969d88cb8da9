//! Port mapping: requests external ports of the default gateway, whose packets it forwards to this node.
//!
//! - The protocols are tried in this order: PCP (RFC 6887), NAT-PMP (RFC 6886), UPnP IGD 1 and 2.
//! - Leases are finite, renewed at half of their lifetime and released at the end. The epoch of PCP and NAT-PMP
//!   reveals a restart of the gateway, which these also announce by multicast; UPnP mappings are renewed every ten
//!   minutes.
//! - PCP lets only the nonce of a mapping change it. Nonces derive from the node's key, so they outlast a crash.
//! - An external address that is not public means that the gateway is itself behind a NAT. The mapping is kept,
//!   since it helps with that one NAT, and [`RouterReport::double_nat`] is set; but there is no [`Event::Mapped`].
//!   miniupnpd maps nothing there, and reports a connection without an address.
//! - A machine with a public address of its own, or without a gateway, needs no mapping.
//! - IPv6 has no mappings, but PCP or IGD 2 opens a pinhole in the firewall for the address that this node uses.
//! - A grant is not believed: UPnP mappings are read back, and a `Suspicion` causes an early renewal.
//! - Packets go only to the default gateway and to the SSDP group on its interface. No response can redirect
//!   requests to another host.
//! - While nothing happens, the next renewal is the only timer.
//!
//! Not implemented: PCP's options and its PEER opcode, proxies, gateways other than that of the default route in the
//! main table, subscriptions to events of UPnP.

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

/// The protocols, in the order in which they are tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Pcp,
    NatPmp,
    Upnp,
}

impl Method {
    pub const ALL: [Method; 3] = [Method::Pcp, Method::NatPmp, Method::Upnp];
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The gateway forwards packets from `external` to the local port `internal`, until this is [lost](Event::Lost).
    /// Repeated with each renewal. `external` is a public address.
    Mapped {
        protocol: Protocol,
        internal: u16,
        external: SocketAddr,
        method: Method,
        /// The end of the lease, which is renewed before.
        until: Instant,
    },
    /// The mapping no longer exists.
    Lost { protocol: Protocol, internal: u16, external: SocketAddr },
    /// The report has changed, or is the first one.
    Report(RouterReport),
}

/// A sign that the gateway may have lost mappings.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Suspicion {
    /// A peer came through a relay.
    Relayed,
    /// A peer could not dial a port at this address, which peers have reached before.
    Unreached(IpAddr),
    /// The UPnP device announces itself differently than before.
    Restarted,
}

/// A request to the driver.
enum Command {
    Restart,
    Check(Suspicion),
}

/// The configuration.
#[derive(Clone, Debug)]
pub struct Config {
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

/// Maps the requested ports and renews their mappings. See the module.
pub struct PortMapper {
    wanted: Sender<Vec<RequestedMapping>>,
    /// Channels of boxes share their code.
    commands: Sender<Box<Command>>,
    events: Receiver<Box<Event>>,
}

impl PortMapper {
    /// Also returns a future to spawn. It ends after [`PortMapper::stop`], or when the mapper is dropped, after it has
    /// released the mappings as far as the gateway responds within [`limits::PORTMAP_RELEASE`].
    pub fn new(config: Config) -> (Self, impl Future<Output = ()> + Send + 'static) {
        Self::with_secret(config, None)
    }

    /// A mapper with the `secret` of an earlier one can change the mappings that it has left. `None`: a random one.
    fn with_secret(
        config: Config,
        secret: Option<pcp::Secret>,
    ) -> (Self, impl Future<Output = ()> + Send + 'static) {
        let (wanted, receiver) = async_channel::bounded(1);
        let (commands, commanded) = async_channel::bounded(limits::PORTMAP_EVENTS);
        let (sender, events) = async_channel::bounded(limits::PORTMAP_EVENTS);
        (Self { wanted, commands, events }, Driver::new(config, secret, receiver, commanded, sender).run())
    }

    /// Sets the ports to map, in place of the earlier ones. Ignores those beyond [`limits::PORTMAP_MAPPINGS`]. Without
    /// this call, no request is sent.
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
        // In a full queue, this replaces a command that it makes needless.
        let _ = self.commands.force_send(Box::new(Command::Restart));
    }

    fn check(&self, doubt: Suspicion) {
        // A full queue causes a renewal anyway.
        let _ = self.commands.try_send(Box::new(Command::Check(doubt)));
    }

    /// The next event; `None` if the future has ended.
    pub async fn next(&self) -> Option<Event> {
        self.events.recv().await.ok().map(|event| *event)
    }

    /// Releases the mappings. Takes at most [`limits::PORTMAP_RELEASE`] if the future runs. A mapping that is not
    /// released by then ends with its lease.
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

    fn support(&mut self, method: Method) -> &mut Support {
        match method {
            Method::Pcp => &mut self.pcp,
            Method::NatPmp => &mut self.natpmp,
            Method::Upnp => &mut self.upnp,
        }
    }
}
