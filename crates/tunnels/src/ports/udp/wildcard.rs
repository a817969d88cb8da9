//! Receives datagrams on a socket that is bound to a wildcard address, together with the local address to
//! which each was sent. It uses `quinn_udp`, so only builds with QUIC have it.

use std::{
    io,
    net::{IpAddr, SocketAddr},
};

use rustix::net::sockopt::{self, Ipv4PathMtuDiscovery, Ipv6PathMtuDiscovery};
use socket2::Socket;

pub(super) struct Wildcard(quinn_udp::UdpSocketState);

impl Wildcard {
    /// Returns `None` unless the socket is bound to a wildcard address.
    pub(super) fn new(socket: &Socket) -> Option<Self> {
        socket.local_addr().ok()?.as_socket().filter(|addr| addr.ip().is_unspecified())?;
        // `quinn_udp` turns fragmentation off, as QUIC needs. It is turned on again below for large
        // datagrams.
        let state = quinn_udp::UdpSocketState::new(socket.into()).ok();
        // The results are ignored, since an IPv4 socket rejects the option for IPv6.
        let _ = sockopt::set_ip_mtu_discover(socket, Ipv4PathMtuDiscovery::WANT);
        let _ = sockopt::set_ipv6_mtu_discover(socket, Ipv6PathMtuDiscovery::WANT);
        state.map(Wildcard)
    }

    /// Returns the number of bytes read, the size of one datagram, the sender, and the destination address.
    /// The first two differ if the kernel has joined several datagrams of that size in `buffer` (GRO).
    pub(super) fn receive(
        &self,
        socket: &Socket,
        buffer: &mut [u8],
    ) -> io::Result<(usize, usize, SocketAddr, Option<IpAddr>)> {
        let mut meta = [quinn_udp::RecvMeta::default()];
        self.0.recv(socket.into(), &mut [io::IoSliceMut::new(buffer)], &mut meta)?;
        let [meta] = meta;
        Ok((meta.len, meta.stride, meta.addr, meta.dst_ip))
    }
}
