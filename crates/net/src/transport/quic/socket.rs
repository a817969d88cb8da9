//! One UDP socket, with the kernel's features that make QUIC cheap: many datagrams per system call (GSO,
//! GRO), the destination address of a datagram, and ECN.
//!
//! Where the kernel's route does not work, [`egress`] chooses another way out: a different uplink or a NAT64.
//! The socket follows that choice. It also counts its bytes for the traffic meter.

use std::{
    io::{self, IoSliceMut},
    net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket},
    sync::OnceLock,
    task::{Context, Poll, ready},
};

use futures::task::AtomicWaker;
use quinn_proto::{EcnCodepoint, Transmit};
use quinn_udp::{RecvMeta, UdpSocketState};
use rustix::io::Errno;
use socket2::{Domain, Protocol, Type};
use warren_base::{logs, memory};

use super::core::Meta;
use crate::transport::{
    egress::{self, Egress, UplinkTable},
    limits,
    meter::{self, Direction},
    readiness::Polled,
};

/// Number of receiving system calls for which a new socket has only one buffer. Most sockets are closed
/// sooner: those of AutoNAT's dials and of hole punches.
const QUIC_CALLS_OF_ONE_BUFFER: u32 = 100;

/// Size of the kernel's receive buffer for a socket, in bytes. With the usual 208 kB, a node that is busy for
/// 10 ms loses packets at 100 Mbit/s.
const QUIC_SOCKET_BYTES: usize = 1024 * 1024;

/// Size of a receive buffer without GRO, in bytes. No datagram in an Ethernet frame is larger.
const DATAGRAM_BYTES: usize = 1500;

/// Size of a receive buffer with GRO, in bytes. The kernel merges no more than this.
const MERGED_BYTES: usize = 64 * 1024;

/// A datagram that is not QUIC.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Datagram {
    pub from: SocketAddr,
    /// The bound address of the socket that received it.
    pub to: SocketAddr,
    /// The address of this machine to which it was sent, if the kernel reports it. A response has to come from there, or
    /// NATs and clients drop it; the kernel would choose the address by the route.
    pub local_ip: Option<IpAddr>,
    pub bytes: Vec<u8>,
}

impl Datagram {
    pub(super) fn new(meta: Meta, to: SocketAddr, bytes: &[u8]) -> Self {
        Datagram { from: meta.from, to, local_ip: meta.local_ip, bytes: bytes.into() }
    }
}

/// A UDP socket. Sending needs no exclusive access, so that other protocols can share the socket with QUIC.
pub(super) struct Socket {
    io: Polled<UdpSocket>,
    state: UdpSocketState,
    /// The bound address, whose IP may be a wildcard.
    pub(super) local: SocketAddr,
    /// The IPv6 socket that carries the datagrams of this IPv4 socket through a NAT64. It is opened for the
    /// first such datagram.
    nat64_socket: OnceLock<Box<Socket>>,
    /// The receiving task, which is woken when `nat64_socket` is opened, so that it polls that socket too.
    receiver_waker: AtomicWaker,
    pub(super) uplinks: UplinkTable,
}

impl Socket {
    /// Opens a socket. Unlike TCP, UDP has no lingering state, so no options for reusing the port are needed.
    pub(super) fn bind(addr: SocketAddr, uplinks: &UplinkTable) -> io::Result<Self> {
        let socket = socket2::Socket::new_raw(
            Domain::for_address(addr),
            Type::DGRAM.nonblocking().cloexec(),
            Some(Protocol::UDP),
        )?;
        if addr.is_ipv6() {
            // `::` means all IPv6 addresses and leaves the IPv4 port to another listener.
            socket.set_only_v6(true)?;
        }
        // A small memory budget lowers the size, and the kernel grants at most `net.core.rmem_max`. An error
        // is ignored, since a smaller buffer only loses more packets.
        let _ = socket
            .set_recv_buffer_size(QUIC_SOCKET_BYTES.min(memory::budget() / memory::limits::BUFFER_PART));
        socket.bind(&addr.into())?;
        Self::from_udp(socket.into(), uplinks)
    }

    /// Wraps a non-blocking socket that is already bound.
    pub(super) fn from_udp(socket: UdpSocket, uplinks: &UplinkTable) -> io::Result<Self> {
        let state = UdpSocketState::new((&socket).into())?;
        let io = Polled::unchanged(socket)?;
        let local = io.get_ref().local_addr()?;
        Ok(Socket {
            io,
            state,
            local,
            nat64_socket: OnceLock::new(),
            receiver_waker: AtomicWaker::new(),
            uplinks: uplinks.clone(),
        })
    }

    /// Whether our datagrams are never fragmented, which MTU discovery requires.
    pub(super) fn never_fragments(&self) -> bool {
        !self.state.may_fragment()
    }

    /// Returns how many datagrams one call of [`Self::send`] can send.
    pub(super) fn segments(&self) -> usize {
        self.state.max_gso_segments().clamp(1, limits::QUIC_SEGMENTS)
    }

    /// Sends the datagrams that `transmit` describes. Returns `false` if the socket is full.
    ///
    /// Any other failure concerns this one datagram (no route, a firewall, too long for the path), and QUIC handles it
    /// like a datagram that was lost on its way.
    pub(super) fn send(&self, transmit: &Transmit, bytes: &[u8]) -> bool {
        let transmit = quinn_udp::Transmit {
            destination: transmit.destination,
            ecn: transmit.ecn.and_then(|ecn| quinn_udp::EcnCodepoint::from_bits(ecn as u8)),
            contents: &bytes[..transmit.size],
            segment_size: transmit.segment_size,
            src_ip: transmit.src_ip,
        };
        // An uplink counts as dead if nothing comes back after sending. A nudge, the one-byte keep-alive, is
        // never answered, so it is not recorded as sent.
        if transmit.contents.len() > limits::QUIC_NUDGE_BYTES {
            self.uplinks.on_sent(transmit.destination.ip());
        }
        match self.try_send(&transmit) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return false,
            // This is how MTU discovery finds the interface's own limit.
            Err(error) if Errno::from_io_error(&error) == Some(Errno::MSGSIZE) => {}
            Err(error) => logs::trace!("cannot send a datagram to {}: {error}", transmit.destination),
            Ok(()) => {}
        }
        true
    }

    /// Sends one datagram that is not QUIC, from this machine's address `source`. Without that, the kernel
    /// chooses the source by the route.
    pub(super) fn send_to(&self, bytes: &[u8], to: SocketAddr, source: Option<IpAddr>) -> io::Result<()> {
        let transmit = quinn_udp::Transmit {
            destination: to,
            ecn: None,
            contents: bytes,
            segment_size: None,
            src_ip: source,
        };
        self.try_send(&transmit)
    }

    /// Sends a datagram that opens this node's NAT and expires after `hops` routers. It leaves through the
    /// same uplink or NAT64 as QUIC's datagrams to that address. See [`egress::send_opener`].
    pub(super) fn send_opener(&self, to: SocketAddr, hops: u8) -> io::Result<()> {
        let is_wildcard = self.local.ip().is_unspecified();
        let (socket, exit, to) = match (self.uplinks.lookup(to.ip(), None), to.ip()) {
            (Egress::Uplink(exit), _) if is_wildcard => (self, Some(exit), to),
            (Egress::Nat64(prefix), IpAddr::V4(ip)) if is_wildcard => {
                (self.nat64_socket()?, None, (prefix.embed(ip), to.port()).into())
            }
            _ => (self, None, to),
        };
        egress::send_opener(socket.io.get_ref(), exit, to, hops)
    }

    /// Sends datagrams and counts them for the traffic meter.
    fn try_send(&self, transmit: &quinn_udp::Transmit<'_>) -> io::Result<()> {
        self.send_by_egress(transmit)?;
        let to = transmit.destination.ip();
        let bytes = transmit.contents.len();
        meter::count(Direction::Out, to, meter::UDP, bytes, transmit.segment_size.unwrap_or(bytes));
        Ok(())
    }

    /// Sends datagrams by the egress that the uplink table chooses. Only a wildcard socket is redirected.
    fn send_by_egress(&self, transmit: &quinn_udp::Transmit<'_>) -> io::Result<()> {
        let to = transmit.destination;
        let is_wildcard = self.local.ip().is_unspecified();
        match (self.uplinks.lookup(to.ip(), transmit.src_ip), to.ip()) {
            (Egress::Uplink(exit), _) if is_wildcard => exit.send(
                self.io.get_ref(),
                transmit.contents,
                transmit.segment_size.unwrap_or(usize::MAX),
                to,
            ),
            (Egress::Nat64(prefix), IpAddr::V4(ip)) if is_wildcard => {
                let destination = (prefix.embed(ip), to.port()).into();
                let sent =
                    self.nat64_socket()?.send_by_egress(&quinn_udp::Transmit { destination, ..*transmit });
                // The error's kind is hidden, because after `WouldBlock` callers would wait for the wrong
                // socket. So the datagram is lost if the NAT64 socket is full.
                sent.map_err(io::Error::other)
            }
            _ => self.state.try_send(self.io.get_ref().into(), transmit),
        }
    }

    /// Returns the socket for the NAT64, and opens it if necessary.
    fn nat64_socket(&self) -> io::Result<&Socket> {
        if let Some(socket) = self.nat64_socket.get() {
            return Ok(socket);
        }
        let new = Box::new(Socket::bind((Ipv6Addr::UNSPECIFIED, 0).into(), &self.uplinks)?);
        let socket = self.nat64_socket.get_or_init(|| new);
        self.receiver_waker.wake();
        Ok(socket)
    }

    /// Responds to the sender of `request`. A wildcard socket sends from the address at which the request
    /// arrived.
    pub(super) fn respond(&self, request: &Datagram, bytes: &[u8]) -> io::Result<()> {
        let source = if self.local.ip().is_unspecified() { request.local_ip } else { None };
        self.send_to(bytes, request.from, source)
    }

    /// Like [`Self::send`], but returns `Pending` while the socket is full.
    pub(super) fn poll_send(&self, cx: &mut Context<'_>, transmit: &Transmit, bytes: &[u8]) -> Poll<()> {
        let send = |_: &UdpSocket| -> io::Result<()> {
            if self.send(transmit, bytes) { Ok(()) } else { Err(io::ErrorKind::WouldBlock.into()) }
        };
        // If the reactor fails, the datagrams are lost like any others.
        self.io.poll_write(cx, send).map(drop)
    }
}

/// The receiving side of a [`Socket`], with its buffers.
pub(super) struct Receiver {
    buffers: Box<[u8]>,
    /// The size of each of the contiguous buffers in `buffers`, in bytes.
    buffer_bytes: usize,
    metas: [RecvMeta; limits::QUIC_RECEIVE_BUFFERS],
    /// The number of calls left until the single buffer of a new socket is replaced by the full set.
    calls_until_all_buffers: u32,
}

impl Receiver {
    pub(super) fn new(socket: &Socket) -> Self {
        let buffer_bytes = if socket.state.gro_segments() > 1 { MERGED_BYTES } else { DATAGRAM_BYTES };
        Receiver {
            buffers: vec![0; buffer_bytes].into(),
            calls_until_all_buffers: QUIC_CALLS_OF_ONE_BUFFER,
            buffer_bytes,
            metas: [RecvMeta::default(); limits::QUIC_RECEIVE_BUFFERS],
        }
    }

    /// Receives with one system call, plus one for the NAT64 socket if there is one, and passes each datagram
    /// to `on_datagram`.
    pub(super) fn poll(
        &mut self,
        socket: &Socket,
        cx: &mut Context<'_>,
        mut on_datagram: impl FnMut(Meta, &[u8]),
    ) -> Poll<io::Result<()>> {
        // Only a build that chooses the egress itself can open a NAT64 socket, and needs to be woken for it.
        if egress::IS_BUILT {
            socket.receiver_waker.register(cx.waker());
        }
        let from_main_socket = self.receive(socket, false, cx, &mut on_datagram)?;
        match socket.nat64_socket.get() {
            Some(nat64_socket) if self.receive(nat64_socket, true, cx, &mut on_datagram)?.is_ready() => {
                Poll::Ready(Ok(()))
            }
            _ => from_main_socket.map(Ok),
        }
    }

    /// Receives from `socket` with one system call, and passes each datagram to `on_datagram`. With
    /// `is_nat64`, the senders' addresses are translated back to IPv4.
    fn receive(
        &mut self,
        socket: &Socket,
        is_nat64: bool,
        cx: &mut Context<'_>,
        on_datagram: &mut dyn FnMut(Meta, &[u8]),
    ) -> Poll<io::Result<()>> {
        let buffer_count = self.buffers.len() / self.buffer_bytes;
        let count = ready!(socket.io.poll_read(cx, |udp| {
            // The array has a fixed size, so it is padded with empty slices while there is only one buffer.
            let mut slices = self.buffers.chunks_exact_mut(self.buffer_bytes).map(IoSliceMut::new);
            let mut slices: [_; limits::QUIC_RECEIVE_BUFFERS] =
                std::array::from_fn(|_| slices.next().unwrap_or_else(|| IoSliceMut::new(&mut [])));
            socket.state.recv(udp.into(), &mut slices[..buffer_count], &mut self.metas)
        }))?;
        for (buffer, meta) in self.buffers.chunks_exact(self.buffer_bytes).zip(&self.metas).take(count) {
            let ecn = meta.ecn.and_then(|ecn| EcnCodepoint::from_bits(ecn as u8));
            let (from, local_ip) = if is_nat64 {
                // Only the NAT64 knows this port, so datagrams from elsewhere are ignored.
                let Some(from) = socket.uplinks.nat64_peer(meta.addr) else { continue };
                (from, None)
            } else {
                (meta.addr, meta.dst_ip)
            };
            socket.uplinks.on_received(from.ip(), local_ip);
            meter::count(Direction::In, from.ip(), meter::UDP, meta.len, meta.stride);
            let datagram_meta = Meta { from, local_ip, ecn };
            // GRO may have merged several datagrams of `stride` bytes each. An empty datagram has a stride of
            // 0, and is ignored.
            for datagram in buffer[..meta.len.min(self.buffer_bytes)].chunks(meta.stride.max(1)) {
                on_datagram(datagram_meta, datagram);
            }
        }
        self.calls_until_all_buffers = self.calls_until_all_buffers.saturating_sub(1);
        if self.calls_until_all_buffers == 0 && buffer_count == 1 {
            // Unused buffers cost no memory, since the kernel allocates zeroed pages on first use.
            self.buffers = vec![0; self.buffer_bytes * limits::QUIC_RECEIVE_BUFFERS].into();
        }
        Poll::Ready(Ok(()))
    }
}
