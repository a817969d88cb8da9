//! Chooses the egress of IPv4 packets where the kernel's choice does not work: another uplink, or a
//! NAT64.
//!
//! The TCP and UDP sockets look up each destination in their node's [`UplinkTable`], so everything above them
//! sees plain IPv4. `nat::uplinks` fills the table, and probes the uplink when the sockets report that
//! nothing comes back. A lookup only loads an atomic flag, unless a NAT64 is in use or the table lists
//! several uplinks; then it takes a lock.

use std::{
    io::{self, IoSlice},
    net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket},
    num::NonZeroU32,
    sync::{
        Arc, MutexGuard,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Waker},
    time::Instant,
};

use rustix::io::Errno;
use socket2::{MsgHdr, SockRef};
use warren_base::{mutex::Mutex, task::wake};

use super::{limits, nat64};
use crate::{features, scope};

/// Whether this build chooses the egress itself. Builds without STUN leave all routing to the kernel.
pub const IS_BUILT: bool = features::STUN;

/// The level and type of the control message that sets the size of segments: `SOL_UDP`, `UDP_SEGMENT`
/// (udp(7)).
const UDP_SEGMENT: [u32; 2] = [17, 103];

/// The level and type of the control message that selects the interface and the source address: `IPPROTO_IP`,
/// `IP_PKTINFO` (ip(7)).
const IP_PKTINFO: [u32; 2] = [0, 8];

/// The level and type of the control message that sets the TTL: `IPPROTO_IP`, `IP_TTL` (ip(7)).
const IP_TTL: [u32; 2] = [0, 2];

/// The level and type of the control message that sets the hop limit: `IPPROTO_IPV6`, `IPV6_HOPLIMIT`
/// (ipv6(7)).
const IPV6_HOPLIMIT: [u32; 2] = [41, 52];

/// An uplink: an interface with a default route, and this machine's address on that interface.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Exit {
    pub(crate) interface: NonZeroU32,
    pub(crate) ip: Ipv4Addr,
}

/// Where a packet leaves this machine.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Egress {
    /// By the route that the kernel chooses.
    #[default]
    Kernel,
    /// By this uplink.
    Uplink(Exit),
    /// As IPv6, through the NAT64 with this prefix.
    Nat64(nat64::Prefix),
}

/// The data from which the egress of a packet is chosen.
#[derive(Default)]
pub(crate) struct Table {
    /// The egress of packets that have no source address yet.
    pub(crate) default: Egress,
    /// This machine's address on the uplink that such packets take.
    pub(crate) active: Option<IpAddr>,
    /// All uplinks, and at most one former uplink that has been removed. The list is left empty if it would
    /// have only one entry, since there is no choice to make then.
    pub(crate) exits: Vec<Exit>,
    /// Destinations with routes of their own, which are left to the kernel.
    pub(crate) routed: Vec<scope::Prefix>,
}

impl Table {
    fn lookup(&self, to: IpAddr, source: Option<IpAddr>) -> Egress {
        if !self.is_internet(to) {
            return Egress::Kernel;
        }
        let Some(ip) = source else { return self.default };
        // A packet with a source address has to leave by the uplink that has this address.
        self.exits.iter().find(|exit| exit.ip == ip).map_or(Egress::Kernel, |exit| Egress::Uplink(*exit))
    }

    /// Whether `ip` is a public IPv4 address without a route of its own. Only such packets are redirected: a
    /// private address means a different machine behind each uplink, and none behind a NAT64.
    fn is_internet(&self, ip: IpAddr) -> bool {
        ip.is_ipv4() && scope::is_public(ip) && !self.routed.iter().any(|network| network.contains(ip))
    }
}

/// Detects that packets go out and none comes back. It needs no timer, since QUIC retransmits what is not
/// acknowledged.
#[derive(Default)]
struct Silence {
    unanswered: Option<Unanswered>,
}

/// A series of packets that were sent without any packet coming back.
#[derive(Clone, Copy)]
struct Unanswered {
    first_sent_at: Instant,
    last_sent_at: Instant,
}

impl Silence {
    /// Records a sent packet, and returns whether the silence has lasted too long. If no further packet
    /// follows within `UPLINK_REPEAT`, the last one is taken to have needed no answer, as an acknowledgement
    /// does not, and the silence is measured anew.
    fn on_sent(&mut self, now: Instant) -> bool {
        let first_sent_at = match self.unanswered {
            Some(series) if now - series.last_sent_at < limits::UPLINK_REPEAT => series.first_sent_at,
            _ => now,
        };
        self.unanswered = Some(Unanswered { first_sent_at, last_sent_at: now });
        now - first_sent_at >= limits::UPLINK_SILENCE
    }
}

#[derive(Default)]
struct EgressState {
    table: Table,
    silence: Silence,
    /// Whether the silence has lasted too long since the last [`UplinkTable::take_has_gone_silent`].
    is_suspect: bool,
    /// Whether the active uplink has received a packet since the last [`UplinkTable::take_received`].
    has_received: bool,
    /// The task to wake when `is_suspect` is set.
    waker: Option<Waker>,
}

#[derive(Default)]
struct Shared {
    /// Whether the table differs from the kernel's choice or lists uplinks. If not, sockets skip the lock.
    is_used: AtomicBool,
    state: Mutex<EgressState>,
}

/// A shared handle to the routing table of one node, and to the signs of life of its uplink.
///
/// Each node needs a table of its own. Nodes that shared one would overwrite each other's choice, and consume
/// each other's signs of a dead uplink.
#[derive(Clone, Default)]
pub struct UplinkTable(Arc<Shared>);

impl UplinkTable {
    /// Locks the state, or returns `None` if all routing is left to the kernel.
    fn lock_if_used(&self) -> Option<MutexGuard<'_, EgressState>> {
        if IS_BUILT && self.0.is_used.load(Relaxed) { Some(self.0.state.lock()) } else { None }
    }

    pub(crate) fn set(&self, table: Table) {
        self.0.is_used.store(table.default != Egress::Kernel || !table.exits.is_empty(), Relaxed);
        self.0.state.lock().table = table;
    }

    /// Returns the egress of a packet for `to`. For a response, `source` is the local address at which the
    /// request arrived.
    pub(crate) fn lookup(&self, to: IpAddr, source: Option<IpAddr>) -> Egress {
        self.lock_if_used().map_or(Egress::Kernel, |state| state.table.lookup(to, source))
    }

    /// Returns [`Table::exits`] if they differ from `known`.
    pub(super) fn exits_if_changed(&self, known: &[Exit]) -> Option<Vec<Exit>> {
        let state = self.lock_if_used();
        let exits = state.as_ref().map_or(&[][..], |state| &state.table.exits);
        (exits != known).then(|| exits.to_vec())
    }

    /// Returns the public IPv4 address that is embedded in `from`, if `from` is an address of the NAT64 in
    /// use.
    pub(super) fn nat64_peer(&self, from: SocketAddr) -> Option<SocketAddr> {
        let Egress::Nat64(prefix) = self.lock_if_used()?.table.default else { return None };
        let IpAddr::V6(ip) = from.ip() else { return None };
        let ip = prefix.extract(ip)?.into();
        scope::is_public(ip).then_some(SocketAddr::new(ip, from.port()))
    }

    /// Records a sent packet. Wakes the task of [`Self::take_has_gone_silent`] if nothing has come back for
    /// too long.
    pub(super) fn on_sent(&self, to: IpAddr) {
        if let Some(mut state) = self.lock_if_used()
            && state.table.is_internet(to)
            && state.silence.on_sent(Instant::now())
        {
            state.is_suspect = true;
            wake(&mut state.waker);
        }
    }

    /// Records a packet that arrived at this machine's address `local_ip`.
    pub(super) fn on_received(&self, from: IpAddr, local_ip: Option<IpAddr>) {
        if let Some(mut state) = self.lock_if_used()
            && state.table.is_internet(from)
            && local_ip == state.table.active
        {
            state.silence.unanswered = None;
            state.has_received = true;
        }
    }

    /// Whether a datagram from the Internet has arrived by the active uplink since the last call.
    pub(crate) fn take_received(&self) -> bool {
        std::mem::take(&mut self.0.state.lock().has_received)
    }

    /// Whether the default egress has gone silent since the last call. The task is woken when it does.
    pub(crate) fn take_has_gone_silent(&self, cx: &Context<'_>) -> bool {
        self.lock_if_used().is_some_and(|mut state| {
            state.waker = Some(cx.waker().clone());
            std::mem::take(&mut state.is_suspect)
        })
    }
}

impl Exit {
    /// Sends `bytes` by this uplink, as datagrams of `segment_bytes` bytes each. quinn-udp can set the source
    /// address, but not the interface.
    pub(super) fn send(
        self,
        socket: &UdpSocket,
        bytes: &[u8],
        segment_bytes: usize,
        to: SocketAddr,
    ) -> io::Result<()> {
        let mut control = self.control();
        let is_segmented = bytes.len() > segment_bytes;
        if is_segmented {
            add_control(&mut control, UDP_SEGMENT, &(segment_bytes as u16).to_ne_bytes());
        }
        let addr = to.into();
        let buffers = [IoSlice::new(bytes)];
        let message = MsgHdr::new().with_addr(&addr).with_buffers(&buffers).with_control(&control);
        match SockRef::from(socket).sendmsg(&message, 0) {
            // The interface does not support segmentation offload (GSO), so each datagram is sent by itself.
            Err(error)
                if is_segmented && matches!(Errno::from_io_error(&error), Some(Errno::IO | Errno::INVAL)) =>
            {
                bytes
                    .chunks(segment_bytes)
                    .try_for_each(|datagram| self.send(socket, datagram, segment_bytes, to))
            }
            sent => sent.map(drop),
        }
    }

    /// Returns the control message that selects this uplink.
    fn control(self) -> Vec<u8> {
        let mut control = Vec::new();
        // `struct in_pktinfo`: the interface, the source address, and a destination that sending ignores.
        add_control(
            &mut control,
            IP_PKTINFO,
            [self.interface.get().to_ne_bytes(), self.ip.octets(), [0; 4]].as_flattened(),
        );
        control
    }
}

/// Sends a one-byte datagram that opens this node's NAT towards `to`, and expires after `hops` routers. The
/// TTL is set for this datagram only, not for the socket.
pub(crate) fn send_opener(
    socket: &UdpSocket,
    exit: Option<Exit>,
    to: SocketAddr,
    hops: u8,
) -> io::Result<()> {
    let mut control = exit.map(Exit::control).unwrap_or_default();
    let level_and_type = if to.is_ipv4() { IP_TTL } else { IPV6_HOPLIMIT };
    add_control(&mut control, level_and_type, &u32::from(hops).to_ne_bytes());
    let addr = to.into();
    let buffers = [IoSlice::new(&[0])];
    let message = MsgHdr::new().with_addr(&addr).with_buffers(&buffers).with_control(&control);
    SockRef::from(socket).sendmsg(&message, 0).map(drop)
}

/// Appends a `struct cmsghdr` and its data (cmsg(3)).
pub fn add_control(control: &mut Vec<u8>, level_and_type: [u32; 2], data: &[u8]) {
    // The header is the total length as a `usize`, and then the level and the type in 4 bytes each.
    control.extend_from_slice(&(size_of::<usize>() + 8 + data.len()).to_ne_bytes());
    control.extend_from_slice(level_and_type.map(u32::to_ne_bytes).as_flattened());
    control.extend_from_slice(data);
    control.resize(control.len().next_multiple_of(size_of::<usize>()), 0);
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_packets_to_the_internet_are_steered_and_answers_keep_their_uplink() {
        let ip = |text: &str| text.parse::<IpAddr>().expect("an address");
        let lte = Exit { interface: NonZeroU32::MIN, ip: [10, 0, 2, 2].into() };
        let routed = vec![scope::Prefix::of(ip("11.1.0.0"), 16)];
        let mut table = Table { default: Egress::Uplink(lte), active: None, exits: vec![lte], routed };
        assert!(table.lookup(ip("11.0.0.1"), None) == Egress::Uplink(lte));
        assert!(table.lookup(ip("11.0.0.1"), Some(ip("10.0.1.2"))) == Egress::Kernel);
        for to in ["11.1.0.1", "192.168.7.1", "127.0.0.1", "2001:db8::1"] {
            assert!(table.lookup(ip(to), None) == Egress::Kernel, "{to}");
        }
        table.default = Egress::Kernel;
        assert!(table.lookup(ip("11.0.0.1"), Some(ip("10.0.2.2"))) == Egress::Uplink(lte));
    }

    #[test]
    #[cfg(feature = "stun")]
    fn the_choice_of_a_node_steers_its_own_sockets_only() {
        let lte = Egress::Uplink(Exit { interface: NonZeroU32::MIN, ip: [10, 0, 2, 2].into() });
        let chosen = |uplinks: &UplinkTable| uplinks.lookup([11, 0, 0, 1].into(), None);
        let own = UplinkTable::default();
        let neighbour = UplinkTable::default();
        let of_socket = own.clone();
        own.set(Table { default: lte, ..Table::default() });
        assert!(chosen(&of_socket) == lte && chosen(&neighbour) == Egress::Kernel);
        of_socket.on_received([11, 0, 0, 1].into(), None);
        assert!(!neighbour.take_received() && own.take_received());
    }

    #[test]
    fn datagrams_leave_one_by_one_from_the_address_of_the_exit() -> io::Result<()> {
        let sender = UdpSocket::bind("127.0.0.1:0")?;
        let receiver = UdpSocket::bind("127.0.0.1:0")?;
        receiver.set_read_timeout(Some(Duration::from_secs(10)))?;
        let loopback = Exit { interface: NonZeroU32::MIN, ip: [127, 0, 0, 7].into() };
        loopback.send(&sender, &[1; 250], 100, receiver.local_addr()?)?;
        for expected in [100, 100, 50] {
            let (len, from) = receiver.recv_from(&mut [0; 300])?;
            assert_eq!((len, from.ip()), (expected, loopback.ip.into()));
        }
        Ok(())
    }

    #[test]
    fn repetitions_are_suspect_and_a_keep_alive_after_an_acknowledgement_is_not() {
        let mut silence = Silence { unanswered: None };
        let start = Instant::now();
        let verdicts =
            [0, 13_000, 13_300, 14_500].map(|ms| silence.on_sent(start + Duration::from_millis(ms)));
        assert_eq!(verdicts, [false, false, false, true]);
    }
}
