//! Chooses the way by which IPv4 packets leave for the Internet: the best working *uplink*, which is an
//! interface with an IPv4 default route, or a NAT64 if there is no uplink.
//!
//! The kernel keeps using a route whose cable is unplugged or whose provider is down. The kernel does report
//! an unplugged cable. A dead provider shows only as unanswered packets, which start an *examination*: the
//! module `probe` sends packets to the configured peers through one uplink after another. The result is
//! written to an [`UplinkTable`], which the sockets consult.

mod probe;

use std::{
    fs,
    net::{IpAddr, SocketAddr},
    num::NonZeroU32,
    task::{Context, Poll},
    time::Instant,
};

use futures::{FutureExt, future::BoxFuture};
use libp2p::Multiaddr;
use warren_base::{backoff::Backoff, delay::Delay, logs};

use self::probe::{Examination, ProbeTarget};
use super::{
    Settings, limits,
    report::quic_addr,
    uplink_report::{UplinkInfo, UplinkState},
};
use crate::{
    scope,
    transport::{
        egress::{self, Egress, Exit, Table, UplinkTable},
        nat64,
        netlink::{
            uplinks::{Changes, routes},
            without::{INTERNET, source},
        },
    },
};

/// Backoff between examinations that find no working uplink.
const RETRY: Backoff = Backoff::with_doublings(limits::UPLINK_RETRY, limits::UPLINK_DOUBLINGS as u32);

/// Monitors the uplinks, and selects the egress.
pub struct Uplinks {
    /// Notifications of route and link changes. `None` if the kernel does not provide them.
    changes: Option<Changes>,
    /// The configured addresses of bootstrap peers and relays.
    configured_addrs: Vec<Multiaddr>,
    /// The resolved addresses of those peers, to which probes are sent.
    targets: Vec<ProbeTarget>,
    /// Number of consecutive examinations that found no working uplink.
    failed_examinations: u8,
    /// The uplinks, best first.
    links: Vec<UplinkEntry>,
    /// An uplink whose route has been removed. Connections that used it must not send through another uplink:
    /// in the NAT of that other uplink, they would occupy the external port that the next hole punch needs.
    removed_exit: Option<Exit>,
    /// This machine's address, if it has IPv6 only.
    ipv6_only_addr: Option<IpAddr>,
    /// The NAT64 prefix from a router advertisement, and its expiry.
    advertised_nat64: Option<(nat64::Prefix, Instant)>,
    /// The NAT64 prefix discovered through DNS.
    dns_nat64: Option<nat64::Prefix>,
    /// The egress in use. [`Egress::Kernel`] if no usable uplink or NAT64 is known.
    egress: Egress,
    /// Fires when the routes should be read again after a change.
    reread_timer: Option<Delay>,
    /// Whether the routes were too many, or could not be read.
    lacks_routes: bool,
    examination: Option<BoxFuture<'static, Examination>>,
    /// Whether another examination should start once `pause` has elapsed.
    needs_examination: bool,
    /// The minimum delay before the next examination.
    pause: Option<Delay>,
    /// The table that the node's sockets consult.
    table: UplinkTable,
}

struct UplinkEntry {
    /// The interface, and this machine's address on it.
    exit: Exit,
    /// The name of the interface.
    name: String,
    /// Never [`UplinkState::Active`], which is derived from the egress.
    state: UplinkState,
}

/// Event: the egress has been selected anew, after a notification from the kernel or an examination. It may
/// be the same as before.
pub struct UplinkChange {
    /// Whether the node has switched to a new NAT64, or from an uplink or NAT64 to another uplink, so that
    /// peers see it at a different address. False if it has lost its egress, or gained an uplink after having
    /// no egress.
    pub has_moved: bool,
}

impl Uplinks {
    /// Returns `None` unless the node listens on the IPv4 wildcard address. Specific listen addresses already
    /// determine the egress.
    pub(crate) fn from_settings(settings: &Settings<'_>, table: &UplinkTable) -> Option<Self> {
        let is_ipv4_wildcard =
            |addr| scope::ip_of(addr).is_some_and(|ip| ip.is_ipv4() && ip.is_unspecified());
        if !(egress::IS_BUILT && settings.listen.iter().any(is_ipv4_wildcard)) {
            return None;
        }
        let mut uplinks = Self::start(table.clone());
        uplinks.reconfigure(settings);
        Some(uplinks)
    }

    /// Starts monitoring the uplinks, and keeps `table` up to date.
    pub fn start(table: UplinkTable) -> Self {
        let mut uplinks = Uplinks {
            // The connection manager logs the same failure.
            changes: Changes::new().ok(),
            configured_addrs: Vec::new(),
            targets: Vec::new(),
            failed_examinations: 0,
            links: Vec::new(),
            removed_exit: None,
            ipv6_only_addr: None,
            advertised_nat64: None,
            dns_nat64: None,
            egress: Egress::Kernel,
            reread_timer: None,
            lacks_routes: false,
            examination: None,
            needs_examination: false,
            pause: None,
            table,
        };
        uplinks.select_egress();
        uplinks
    }

    /// Applies the configured relays and bootstrap peers, and requests a new examination.
    pub fn reconfigure(&mut self, settings: &Settings<'_>) {
        let mut configured_addrs: Vec<_> = settings.relays.iter().map(|(_, addr)| addr.clone()).collect();
        configured_addrs.extend_from_slice(settings.bootstrap);
        if configured_addrs != self.configured_addrs {
            self.configured_addrs = configured_addrs;
            self.targets.clear();
        }
        self.start_over();
    }

    /// Cancels the running examination and the backoff, and requests a new examination.
    fn start_over(&mut self) {
        self.examination = None;
        self.pause = None;
        self.failed_examinations = 0;
        self.needs_examination = true;
    }

    /// Requests an examination because a dial failed or a peer was lost. Over TCP, these are the only signs
    /// of a dead uplink.
    pub fn suspect(&mut self) {
        self.needs_examination = true;
    }

    /// Whether IPv4 peers are out of reach until a NAT64 is found.
    pub fn lacks_nat64(&self) -> bool {
        self.ipv6_only_addr.is_some() && self.egress == Egress::Kernel
    }

    /// Returns the IPv4 QUIC addresses of the configured peers, for use as STUN servers. A connection to
    /// these peers by name or by IPv6 does not reveal the external IPv4 address.
    ///
    /// Only an examination resolves these addresses, and examinations run only with several uplinks or
    /// without IPv4. So the list is empty on a machine that has always had one uplink.
    pub fn stun_servers(&self) -> Vec<Multiaddr> {
        self.targets.iter().filter(|target| target.is_quic).map(|target| quic_addr(target.addr)).collect()
    }

    /// Returns a report on each uplink, and on the NAT64 if one is in use.
    pub fn infos(&self) -> Vec<UplinkInfo> {
        let mut infos = Vec::new();
        for UplinkEntry { exit, name, state } in &self.links {
            let state = if self.egress == Egress::Uplink(*exit) { UplinkState::Active } else { *state };
            infos.push(UplinkInfo { name: name.clone(), addr: exit.ip.to_string(), state });
        }
        if let Egress::Nat64(prefix) = self.egress {
            infos.push(UplinkInfo {
                name: UplinkInfo::NAT64.into(),
                addr: prefix.to_string(),
                state: UplinkState::Active,
            });
        }
        infos
    }

    /// Processes route changes and runs examinations. Ready whenever the egress has been selected anew.
    pub fn poll(&mut self, cx: &mut Context<'_>) -> Poll<UplinkChange> {
        self.poll_kernel(cx);
        if let Some(delay) = &mut self.reread_timer
            && delay.poll_unpin(cx).is_ready()
        {
            self.reread_timer = None;
            return Poll::Ready(self.select_egress());
        }
        // The sockets have noticed that packets go out and none comes back.
        if self.table.take_has_gone_silent(cx) {
            self.needs_examination = true;
        }
        // An examination is of use only if there are several uplinks, or a NAT64 is needed.
        let has_choice = self.links.len() > 1 || self.ipv6_only_addr.is_some();
        let may_examine = self.needs_examination && has_choice && self.examination.is_none();
        if may_examine && self.pause.as_mut().is_none_or(|pause| pause.poll_unpin(cx).is_ready()) {
            self.examine();
        }
        match self.examination.as_mut().map(|examination| examination.poll_unpin(cx)) {
            Some(Poll::Ready(found)) => Poll::Ready(self.on_examined(found)),
            _ => Poll::Pending,
        }
    }

    /// Reads the kernel's notifications, and starts `reread_timer` if the routes need to be read again.
    fn poll_kernel(&mut self, cx: &mut Context<'_>) {
        // Handles an option of a router advertisement. Returns whether the egress may have to change.
        let mut on_option = |option: &[u8]| {
            let Some((prefix, lifetime)) = nat64::Prefix::of_option(option) else { return false };
            let is_withdrawn = lifetime.is_zero();
            let is_known = self.advertised_nat64.is_some_and(|(known, _)| known == prefix);
            // A router may withdraw an old prefix while it advertises the current one.
            if is_withdrawn && !is_known {
                return false;
            }
            self.advertised_nat64 = Some((prefix, Instant::now() + lifetime));
            let is_in_use = self.egress == Egress::Nat64(prefix);
            self.ipv6_only_addr.is_some() && (is_withdrawn || !is_in_use)
        };
        let is_uplink = |interface| self.links.iter().any(|link| link.exit.interface.get() == interface);
        let delay = if self.lacks_routes { limits::UPLINK_SETTLE_LONG } else { limits::UPLINK_SETTLE };
        while let Some(Poll::Ready(changed)) =
            self.changes.as_mut().map(|changes| changes.poll(cx, &is_uplink, &mut on_option))
        {
            self.reread_timer.get_or_insert_with(|| Delay::new(delay));
            if changed.is_err() {
                self.changes = None;
            }
        }
    }

    /// Starts an examination of the uplinks that have a carrier. Without IPv4, it looks for a NAT64.
    fn examine(&mut self) {
        let connected = self.links.iter().filter(|link| link.state != UplinkState::Down);
        let solicitations = if self.lacks_nat64() { limits::NAT64_SOLICITATIONS } else { 1 };
        let examination = Examination {
            unresolved: self.configured_addrs.clone(),
            targets: self.targets.clone(),
            interfaces: connected.map(|link| link.exit.interface).collect(),
            active: if let Egress::Uplink(exit) = self.egress { Some(exit.interface) } else { None },
            needs_advertisement: self.ipv6_only_addr.is_some() && self.failed_examinations < solicitations,
            needs_nat64: self.ipv6_only_addr.is_some(),
            ..Examination::default()
        };
        self.examination = Some(examination.run(self.table.clone()).boxed());
    }

    /// Applies the result of an examination. The uplinks that rank before the working one become `Silent`
    /// (the peers do not answer through them), and the others `Standby` (usable).
    fn on_examined(&mut self, found: Examination) -> UplinkChange {
        self.examination = None;
        self.targets = found.targets;
        self.dns_nat64 = found.nat64.or(self.dns_nat64);
        // If no uplink works, the peers may be down instead, so the states are left unchanged.
        if let Some(working) = self.links.iter().position(|link| Some(link.exit.interface) == found.working) {
            for (index, link) in
                self.links.iter_mut().enumerate().filter(|(_, link)| link.state != UplinkState::Down)
            {
                link.state = if index < working { UplinkState::Silent } else { UplinkState::Standby };
            }
        }
        // A silent uplink is examined again and again, so that its recovery is noticed.
        self.needs_examination = self.links.iter().any(|link| link.state == UplinkState::Silent);
        self.failed_examinations =
            if found.working.is_some() { 0 } else { self.failed_examinations.saturating_add(1) };
        let retry = RETRY.nth(self.failed_examinations.saturating_sub(1).into());
        let is_healthy = found.has_answer && !self.needs_examination;
        self.pause = Some(Delay::new(if is_healthy { limits::UPLINK_PAUSE } else { retry }));
        self.select_egress()
    }

    /// Reads the routes, selects the egress, and updates the sockets' table.
    fn select_egress(&mut self) -> UplinkChange {
        let routes = routes();
        self.lacks_routes = routes.routed.is_empty();
        // The source addresses that the kernel itself would choose for IPv4 and for IPv6. The port is
        // arbitrary.
        let [kernel_ipv4, kernel_ipv6] = INTERNET.map(|ip| source(SocketAddr::new(ip, 1)).ok());
        let ipv6_only_addr = if kernel_ipv4.is_none() { kernel_ipv6 } else { None };
        let links = self.links_of(&routes.defaults, kernel_ipv4);
        let is_same = |(a, b): (&UplinkEntry, &UplinkEntry)| a.exit == b.exit && a.state == b.state;
        let has_same_links = links.len() == self.links.len() && links.iter().zip(&self.links).all(is_same);
        if !has_same_links || ipv6_only_addr != self.ipv6_only_addr {
            self.start_over();
        }
        if kernel_ipv6.is_none() {
            // The next network will have a different NAT64.
            self.advertised_nat64 = None;
            self.dns_nat64 = None;
        }
        // The sockets' table lists the present uplinks, and one that has disappeared; see `removed_exit`.
        let mut exits: Vec<Exit> = links.iter().map(|link| link.exit).collect();
        let is_gone =
            |old: &Exit| exits.iter().all(|exit| exit.ip != old.ip && exit.interface != old.interface);
        self.removed_exit = self.links.iter().map(|link| link.exit).chain(self.removed_exit).find(is_gone);
        exits.extend(self.removed_exit);
        self.links = links;
        self.ipv6_only_addr = ipv6_only_addr;
        let nat64 = self.usable_nat64();
        let best_exit = self.best_exit();
        let egress = match (best_exit, nat64) {
            (Some(exit), _) => Egress::Uplink(exit),
            (None, Some(prefix)) => Egress::Nat64(prefix),
            (None, None) => Egress::Kernel,
        };
        // If the selected uplink is the one that the kernel takes anyway, the sockets leave the choice to it.
        let is_kernels_choice = best_exit.is_some_and(|exit| kernel_ipv4 == Some(exit.ip.into()));
        self.table.set(Table {
            default: if is_kernels_choice { Egress::Kernel } else { egress },
            active: best_exit.map(|exit| exit.ip.into()),
            exits: if exits.len() > 1 { exits } else { Vec::new() },
            routed: routes.routed,
        });
        let previous = std::mem::replace(&mut self.egress, egress);
        let has_new_egress = egress != previous && egress != Egress::Kernel;
        let had_egress = previous != Egress::Kernel;
        let has_moved = has_new_egress && (had_egress || nat64.is_some());
        if has_moved {
            for uplink in self.infos() {
                logs::info!("uplink {uplink}");
            }
        }
        UplinkChange { has_moved }
    }

    /// Returns the best uplink that has a carrier. A silent one is used only if there is no other.
    fn best_exit(&self) -> Option<Exit> {
        let first_in_state = |state| self.links.iter().find(|link| link.state == state);
        first_in_state(UplinkState::Standby).or(first_in_state(UplinkState::Silent)).map(|link| link.exit)
    }

    /// Returns the NAT64 prefix if the machine has IPv6 only. An unexpired router advertisement takes
    /// precedence over DNS.
    fn usable_nat64(&self) -> Option<nat64::Prefix> {
        let advertised_nat64 = self.advertised_nat64.filter(|(_, expiry)| Instant::now() < *expiry);
        if self.ipv6_only_addr.is_some() {
            advertised_nat64.map(|(prefix, _)| prefix).or(self.dns_nat64)
        } else {
            None
        }
    }

    /// Builds the list of uplinks from the default routes, each an interface index and whether it has a
    /// carrier.
    ///
    /// `kernel_ipv4` is the source address that the kernel chooses. If it belongs to no uplink, the
    /// administrator routes everything into a VPN. The list is then empty, so that no packet bypasses the
    /// VPN.
    fn links_of(&self, defaults: &[(u32, bool)], kernel_ipv4: Option<IpAddr>) -> Vec<UplinkEntry> {
        let mut links: Vec<UplinkEntry> = Vec::new();
        for (interface, has_carrier) in defaults.iter().take(limits::UPLINKS) {
            let Some((exit, name)) = exit_at(*interface) else { continue };
            let state = match self.links.iter().find(|link| link.exit == exit).map(|link| link.state) {
                _ if !has_carrier => UplinkState::Down,
                Some(UplinkState::Silent) => UplinkState::Silent,
                _ => UplinkState::Standby,
            };
            if links.iter().all(|link| link.exit != exit) {
                // Routing rules may prefer a different uplink than the metrics do.
                let index = if kernel_ipv4 == Some(exit.ip.into()) { 0 } else { links.len() };
                links.insert(index, UplinkEntry { exit, name, state });
            }
        }
        if links.first().map(|link| link.exit.ip.into()) != kernel_ipv4 {
            links.clear();
        }
        links
    }
}

/// Returns the address and name of an interface. Returns `None` if it is a VPN, if sockets cannot be bound to
/// it, or if its type cannot be read from `/sys`.
fn exit_at(interface: u32) -> Option<(Exit, String)> {
    let interface = NonZeroU32::new(interface)?;
    let socket =
        probe::connect(interface, ProbeTarget { addr: SocketAddr::new(INTERNET[0], 1), is_quic: true })
            .ok()?;
    let ip = *socket.local_addr().ok()?.as_socket_ipv4()?.ip();
    let name = rustix::net::netdevice::index_to_name(&socket, interface.get()).ok()?;
    let read = |file: &str| fs::read_to_string(format!("/sys/class/net/{name}/{file}")).ok();
    // A VPN is a TUN or TAP device, or WireGuard. WireGuard has the type `ARPHRD_NONE` (65534), like some
    // modems, but no hardware device.
    let is_tun_or_tap = read("tun_flags").is_some();
    let is_vpn = is_tun_or_tap || (read("type")? == "65534\n" && read("device/uevent").is_none());
    (!is_vpn).then_some((Exit { interface, ip }, name))
}
