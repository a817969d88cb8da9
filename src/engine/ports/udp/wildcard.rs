//! A UDP port at a wildcard address, where the kernel has to report which address was asked.

use std::{
    io,
    net::{IpAddr, SocketAddr},
};

use rustix::net::sockopt::{self, Ipv4PathMtuDiscovery, Ipv6PathMtuDiscovery};
use socket2::Socket;

pub(super) struct Wildcard(quinn_udp::UdpSocketState);

impl Wildcard {
    /// `None` at any other address. Unlike those of QUIC, large datagrams are still sent in fragments.
    pub(super) fn new(socket: &Socket) -> Option<Self> {
        socket.local_addr().ok()?.as_socket().filter(|addr| addr.ip().is_unspecified())?;
        let state = quinn_udp::UdpSocketState::new(socket.into()).ok();
        // A socket of IPv4 refuses the second one.
        let _ = sockopt::set_ip_mtu_discover(socket, Ipv4PathMtuDiscovery::WANT);
        let _ = sockopt::set_ipv6_mtu_discover(socket, Ipv6PathMtuDiscovery::WANT);
        state.map(Wildcard)
    }

    /// Returns the number of bytes, the size of each datagram among them, the sender, and the address that it has asked.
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
