//! Datagrams: UDP between machines, and the answers of netlink.

use std::{
    hash::Hash,
    net::{Ipv4Addr, SocketAddrV4},
    os::fd::BorrowedFd,
};

use rustix::{
    io::Errno,
    net::{RecvFlags, SendFlags, recv, send},
};

use super::{HostId, Network, PREFIX_BITS, Packet, SocketId, SocketKind, netlink};

/// In a socket pair, each datagram begins with the IP address and the port of its source.
const HEADER_BYTES: usize = 6;

pub(crate) struct Datagram {
    pub(crate) source: SocketAddrV4,
    pub(crate) bytes: Vec<u8>,
}

impl Datagram {
    /// Takes the next datagram from a process's end of a socket pair.
    pub(crate) fn receive(file: BorrowedFd<'_>, only_peeks: bool) -> Result<Self, Errno> {
        let mut flags = RecvFlags::DONTWAIT;
        flags.set(RecvFlags::PEEK, only_peeks);
        let mut bytes = Vec::with_capacity(HEADER_BYTES + usize::from(u16::MAX));
        recv(file, rustix::buffer::spare_capacity(&mut bytes), flags)?;
        let (&[a, b, c, d, high, low], payload) = bytes.split_first_chunk().ok_or(Errno::NOTCONN)?;
        let source = SocketAddrV4::new(Ipv4Addr::new(a, b, c, d), u16::from_be_bytes([high, low]));
        Ok(Datagram { source, bytes: payload.to_vec() })
    }
}

impl Network {
    pub(crate) fn send_datagram(
        &mut self,
        id: SocketId,
        destination: SocketAddrV4,
        bytes: Vec<u8>,
    ) -> Result<(), Errno> {
        let source = self.source_address(id, destination)?;
        let from = self.sockets[&id].host;
        let Some(to) = self.host_at(from, *destination.ip()) else { return Ok(()) };
        let now = self.now;
        (now, source, destination, &bytes).hash(&mut self.hasher);
        if self.wire(from, to).admits_datagram(bytes.len(), now) {
            self.send_packet(
                from,
                to,
                bytes.len(),
                Packet::Datagram(destination, Datagram { source, bytes }),
            );
        }
        Ok(())
    }

    pub(crate) fn answer_netlink(&mut self, id: SocketId, request: &[u8], is_remote: bool) {
        let prefix_bits = if is_remote { Ipv4Addr::BITS as u8 } else { PREFIX_BITS };
        let bytes = netlink::answer(request, self.sockets[&id].host.ip(), prefix_bits);
        self.enqueue(id, &Datagram { source: SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0), bytes });
    }

    pub(super) fn deliver_datagram(&mut self, host: HostId, destination: SocketAddrV4, datagram: &Datagram) {
        let receiver = self.sockets_at(host).find(|(_, socket)| {
            socket.kind == SocketKind::Udp
                && socket.is_bound_to(destination)
                && socket.peer.is_none_or(|peer| peer == datagram.source)
        });
        if let Some((id, _)) = receiver {
            self.enqueue(id, datagram);
        }
    }

    fn enqueue(&mut self, id: SocketId, Datagram { source, bytes }: &Datagram) {
        let socket = &self.sockets[&id];
        let record = [&source.ip().octets()[..], &source.port().to_be_bytes(), bytes].concat();
        // A full buffer loses the datagram, as a real one does.
        let _ = send(&socket.file, &record, SendFlags::DONTWAIT | SendFlags::NOSIGNAL);
        self.hosts[socket.host.0].has_activity = true;
    }
}
