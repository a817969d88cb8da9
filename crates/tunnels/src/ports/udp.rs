//! Receives and answers the datagrams of a forwarded UDP port.
//!
//! A client drops an answer unless it comes from the address to which the client has sent. So a socket that
//! is bound to a wildcard address has to note the destination of each datagram, and answer from there.

#[cfg_attr(not(feature = "quic"), path = "udp/inert.rs")]
mod wildcard;

use std::{
    io::{self, IoSlice},
    net::{IpAddr, Ipv4Addr, SocketAddr},
};

use rustix::net::RecvFlags;
use socket2::{MsgHdr, Socket};
use warren_net::internal::transport::egress::add_control;

use self::wildcard::Wildcard;
use crate::limits;

/// The receiving state of a UDP socket.
pub(super) struct UdpPort {
    pub(super) buffer: Vec<u8>,
    /// The origin of the latest datagram.
    pub(super) origin: Origin,
    /// The size of each datagram in `buffer`. The kernel may merge several datagrams of one sender.
    datagram_bytes: usize,
    /// Present only if the socket is bound to a wildcard address.
    wildcard: Option<Wildcard>,
}

/// The sender and the destination of a datagram, which together identify a client.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Origin {
    pub(super) sender: SocketAddr,
    /// The local address to which the datagram was sent, if the socket has several.
    destination: Option<IpAddr>,
}

impl UdpPort {
    pub(super) fn new(socket: &Socket) -> Self {
        UdpPort {
            buffer: vec![0; limits::TUNNEL_READ_BYTES],
            origin: Origin { sender: (Ipv4Addr::UNSPECIFIED, 0).into(), destination: None },
            datagram_bytes: usize::MAX,
            wildcard: Wildcard::new(socket),
        }
    }

    /// Receives into `buffer`, updates `origin`, and returns the number of bytes and the sender.
    pub(super) fn receive(&mut self, socket: &Socket) -> io::Result<(usize, SocketAddr)> {
        if let Some(wildcard) = &self.wildcard {
            let (length, datagram_bytes, sender, destination) = wildcard.receive(socket, &mut self.buffer)?;
            self.origin = Origin { sender, destination };
            self.datagram_bytes = datagram_bytes;
            return Ok((length, sender));
        }
        let (length, _, from) = rustix::net::recvfrom(socket, &mut *self.buffer, RecvFlags::empty())?;
        self.origin.sender = from.and_then(|from| from.try_into().ok()).ok_or(io::ErrorKind::InvalidData)?;
        Ok((length, self.origin.sender))
    }

    /// Sends the first `length` bytes of `buffer` to `flow`, one datagram at a time. `flow` is the local
    /// socket through which the datagrams of this one sender are forwarded.
    pub(super) fn forward(&self, length: usize, flow: &Socket) {
        let mut rest = &self.buffer[..length];
        loop {
            let datagram;
            (datagram, rest) = rest.split_at(self.datagram_bytes.max(1).min(rest.len()));
            // A flow whose queue is full loses the datagram, as at any router.
            if flow.send(datagram).is_err() || rest.is_empty() {
                return;
            }
        }
    }
}

impl Origin {
    /// Sends a datagram back to the sender, from the address that it has used. An error loses the datagram,
    /// as UDP allows.
    pub(super) fn answer(&self, socket: &Socket, bytes: &[u8]) {
        let mut control = Vec::new();
        match self.destination {
            // 0 is `IPPROTO_IP`, and 8 is `IP_PKTINFO` (ip(7)). The data is `in_pktinfo`: any interface, the
            // source address, and an unused field.
            Some(IpAddr::V4(ip)) => {
                add_control(&mut control, [0, 8], [[0; 4], ip.octets(), [0; 4]].as_flattened())
            }
            // 41 is `IPPROTO_IPV6` (RFC 3542). 50 is `IPV6_PKTINFO`, with the source address and any
            // interface. 62 is `IPV6_DONTFRAG`, set to 0 so that a large answer may be fragmented.
            Some(IpAddr::V6(ip)) => {
                add_control(&mut control, [41, 50], &[&ip.octets()[..], &[0; 4]].concat());
                add_control(&mut control, [41, 62], &[0; 4]);
            }
            None => {}
        }
        let to = self.sender.into();
        let buffers = [IoSlice::new(bytes)];
        let send = |control| {
            socket.sendmsg(&MsgHdr::new().with_addr(&to).with_buffers(&buffers).with_control(control), 0)
        };
        // A broadcast address cannot be a source, so let the kernel choose one.
        if send(&control).is_err() && self.destination.is_some() {
            let _ = send(&[]);
        }
    }
}
