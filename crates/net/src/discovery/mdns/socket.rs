//! The multicast sockets of mDNS. Each segment (an interface with one IP family) has its own, so that the
//! segment of each datagram is known.
//!
//! A socket is bound to the group's address instead of the wildcard address. It thus receives only datagrams
//! for the group, and no unicast answers meant for other mDNS programs on this machine.

use std::{
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6, UdpSocket},
    task::{Context, Poll},
};

use rustix::net::sockopt::set_ip_multicast_if_with_ifindex;
use socket2::{Domain, InterfaceIndexOrAddress, Protocol, Type};

use super::core::{PORT, Segment};
use crate::transport::readiness::Polled;

const GROUP_V4: Ipv4Addr = Ipv4Addr::new(224, 0, 0, 251);
const GROUP_V6: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 0xfb);

/// The TTL of sent datagrams, by which a receiver can check that no router forwarded them (RFC 6762, section 11).
const TTL: u32 = 255;

/// A segment's socket.
pub(super) struct Socket {
    io: Polled<UdpSocket>,
    group: SocketAddr,
}

impl Socket {
    pub(super) fn open(segment: Segment) -> io::Result<Self> {
        let group = if segment.v6 {
            SocketAddrV6::new(GROUP_V6, PORT, 0, segment.index).into()
        } else {
            SocketAddr::from((GROUP_V4, PORT))
        };
        let kind = Type::DGRAM.nonblocking().cloexec();
        let socket = socket2::Socket::new_raw(Domain::for_address(group), kind, Some(Protocol::UDP))?;
        // All mDNS programs use this port. Some set one of the two options, some the other (RFC 6762, section 15.1).
        socket.set_reuse_address(true)?;
        socket.set_reuse_port(true)?;
        if segment.v6 {
            socket.set_only_v6(true)?;
            socket.set_multicast_if_v6(segment.index)?;
            socket.set_multicast_hops_v6(TTL)?;
            socket.set_unicast_hops_v6(TTL)?;
            // So that nodes on one machine find each other.
            socket.set_multicast_loop_v6(true)?;
            socket.bind(&group.into())?;
            socket.join_multicast_v6(&GROUP_V6, segment.index)?;
        } else {
            set_ip_multicast_if_with_ifindex(
                &socket,
                &Ipv4Addr::UNSPECIFIED,
                &Ipv4Addr::UNSPECIFIED,
                segment.index,
            )?;
            socket.set_multicast_ttl_v4(TTL)?;
            socket.set_ttl_v4(TTL)?;
            socket.set_multicast_loop_v4(true)?;
            // Otherwise the socket receives datagrams from interfaces on which other sockets have joined the group.
            socket.set_multicast_all_v4(false)?;
            socket.bind(&group.into())?;
            socket.join_multicast_v4_n(&GROUP_V4, &InterfaceIndexOrAddress::Index(segment.index))?;
        }
        Ok(Socket { io: Polled::unchanged(socket.into())?, group })
    }

    /// Sends a datagram to `to`, or to the group. The kernel may drop it: mDNS repeats its messages.
    pub(super) fn send(&self, to: Option<SocketAddr>, bytes: &[u8]) -> io::Result<()> {
        self.io.get_ref().send_to(bytes, to.unwrap_or(self.group)).map(|_| ())
    }

    /// Receives one datagram.
    pub(super) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<(usize, SocketAddr)>> {
        self.io.poll_read(cx, |socket| socket.recv_from(buffer))
    }
}
