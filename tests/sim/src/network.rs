//! The simulated network: one IPv4 subnet, with a link for each direction between two machines.
//!
//! A simulated socket is a pair of Unix sockets. The process has one end, which it can poll like any socket. The network has
//! the other end, and carries the bytes between the pairs. No packet ever reaches a real network.

mod link;
mod netlink;
mod tcp;
mod udp;

use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    hash::{DefaultHasher, Hasher},
    mem,
    net::{Ipv4Addr, SocketAddrV4},
    ops::Range,
    os::fd::{BorrowedFd, OwnedFd},
    time::Duration,
};

use fastrand::Rng;
use rustix::{
    event::{PollFd, PollFlags},
    fs::{FileType, Stat, fstat},
    io::Errno,
    net::{AddressFamily, SocketFlags, SocketType, socketpair, sockopt},
};

pub use self::link::Link;
pub(crate) use self::udp::Datagram;
use self::{link::Wire, tcp::Connection};

const SUBNET: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 0);
const PREFIX_BITS: u8 = 16;

/// The ports for sockets that ask for any port, as in Linux.
const EPHEMERAL_PORTS: Range<u16> = 32768..61000;

/// The buffer of each end of a stream, which Linux doubles. It is set because the default differs between machines.
const BUFFER_BYTES: usize = 32 << 10;

/// The buffer for received datagrams, which Linux doubles. That is about the default for UDP.
const DATAGRAM_BUFFER_BYTES: usize = 104 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HostId(usize);

impl HostId {
    pub(crate) fn ip(self) -> Ipv4Addr {
        Ipv4Addr::from_bits(SUBNET.to_bits() + self.0 as u32 + 1)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct SocketId(u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SocketKind {
    Tcp,
    Udp,
    Netlink,
}

/// The socket options that have an effect in the simulation.
#[derive(Clone, Copy, Default)]
pub(crate) struct Options {
    pub(crate) shares_port: bool,
    pub(crate) resets_on_close: bool,
    pub(crate) user_timeout: Option<Duration>,
    pub(crate) keep_idle: Option<Duration>,
}

pub(crate) struct Network {
    now: Duration,
    hosts: Vec<Host>,
    /// The machine that has all addresses that no other one has.
    pub(crate) default_host: Option<HostId>,
    wires: BTreeMap<(HostId, HostId), Wire>,
    sockets: BTreeMap<SocketId, Socket>,
    /// Finds a socket by the inode of the process's end.
    inodes: HashMap<u64, SocketId>,
    /// The packets on their way that are never sent again, by their arrival and a serial number.
    packets: BTreeMap<(Duration, u64), (HostId, HostId, Packet)>,
    next_serial: u64,
    rng: Rng,
    hasher: DefaultHasher,
}

struct Host {
    is_awake: bool,
    /// Whether a socket of the machine may have become ready.
    has_activity: bool,
}

struct Socket {
    host: HostId,
    kind: SocketKind,
    /// The network's end of the pair.
    file: OwnedFd,
    inode: u64,
    /// The port is 0 until the socket is bound.
    local: SocketAddrV4,
    peer: Option<SocketAddrV4>,
    options: Options,
    state: State,
}

enum State {
    Unconnected,
    /// With the process's ends of the connections that wait to be accepted, and their peers.
    Listening(VecDeque<(OwnedFd, SocketAddrV4)>),
    Connected(Connection),
    /// With the error, until the process has taken it.
    Failed(Option<Errno>),
}

enum Packet {
    Datagram(SocketAddrV4, Datagram),
    Reset(SocketId),
}

impl Socket {
    fn is_bound_to(&self, address: SocketAddrV4) -> bool {
        let ips = [self.local.ip(), address.ip()];
        self.local.port() == address.port() && (ips[0] == ips[1] || ips.contains(&&Ipv4Addr::UNSPECIFIED))
    }

    fn next_event(&self) -> Option<Duration> {
        match &self.state {
            State::Connected(connection) => connection.next_event(&self.options),
            _ => None,
        }
    }
}

impl Network {
    pub(crate) fn new(rng: Rng) -> Self {
        Network {
            now: Duration::ZERO,
            hosts: Vec::new(),
            default_host: None,
            wires: BTreeMap::new(),
            sockets: BTreeMap::new(),
            inodes: HashMap::new(),
            packets: BTreeMap::new(),
            next_serial: 0,
            rng,
            hasher: DefaultHasher::new(),
        }
    }

    pub(crate) fn add_host(&mut self) -> HostId {
        let host = HostId(self.hosts.len());
        self.hosts.push(Host { is_awake: true, has_activity: false });
        for other in (0..self.hosts.len()).map(HostId) {
            self.wires.insert((host, other), Wire::new(host == other, self.rng.fork()));
            self.wires.insert((other, host), Wire::new(host == other, self.rng.fork()));
        }
        host
    }

    pub(crate) fn link(&mut self, from: HostId, to: HostId) -> &mut Link {
        &mut self.wire(from, to).link
    }

    pub(crate) fn sent_bytes(&mut self, from: HostId, to: HostId) -> usize {
        self.wire(from, to).sent_bytes
    }

    /// A machine that is not awake neither sends nor receives packets.
    pub(crate) fn set_awake(&mut self, host: HostId, is_awake: bool) {
        self.hosts[host.0] = Host { is_awake, has_activity: true };
    }

    /// Removes the sockets of a machine without notifying their peers.
    pub(crate) fn power_off(&mut self, host: HostId) {
        self.set_awake(host, false);
        let ids: Vec<_> = self.sockets_at(host).map(|(id, _)| id).collect();
        for id in ids {
            match &mut self.socket(id).state {
                State::Connected(connection) => connection.lose_power(),
                _ => self.remove(id),
            }
        }
    }

    pub(crate) fn take_activity(&mut self, host: HostId) -> bool {
        mem::take(&mut self.hosts[host.0].has_activity)
    }

    /// Returns a hash of all bytes that were sent, with their times.
    pub(crate) fn hash(&self) -> u64 {
        self.hasher.finish()
    }

    /// Returns when the next packet arrives, or the next timer of a connection fires.
    pub(crate) fn next_event(&self) -> Option<Duration> {
        let packet = self.packets.first_key_value().map(|((arrival, _), _)| *arrival);
        self.sockets.values().filter_map(Socket::next_event).chain(packet).min()
    }

    /// Handles all packets and timers that are due.
    pub(crate) fn advance(&mut self, now: Duration) {
        self.now = now;
        let is_due = |socket: &Socket| socket.next_event().is_some_and(|time| time <= now);
        while let Some((&id, _)) = self.sockets.iter().find(|(_, socket)| is_due(socket)) {
            self.on_tcp_due(id);
        }
        while let Some(entry) = self.packets.first_entry().filter(|entry| entry.key().0 <= now) {
            let (from, to, packet) = entry.remove();
            match packet {
                _ if self.wires[&(from, to)].link.is_cut || !self.hosts[to.0].is_awake => {}
                Packet::Datagram(destination, datagram) => self.deliver_datagram(to, destination, &datagram),
                Packet::Reset(id) => self.on_reset(id),
            }
        }
    }

    /// Adds the network's ends of a machine's sockets to a list for a poll, and returns their IDs.
    pub(crate) fn add_interests<'a>(&'a self, host: HostId, polled: &mut Vec<PollFd<'a>>) -> Vec<SocketId> {
        let mut ids = Vec::new();
        for (id, socket) in self.sockets_at(host) {
            let events = match &socket.state {
                State::Connected(connection) => self.tcp_interest(id, connection),
                // Its pair is shut down, so a poll cannot tell whether the process has closed it.
                State::Failed(Some(_)) => None,
                _ => Some(PollFlags::empty()),
            };
            if let Some(events) = events {
                ids.push(id);
                polled.push(PollFd::new(&socket.file, events));
            }
        }
        ids
    }

    /// Takes what processes have written to their sockets, and removes the sockets that they have closed.
    pub(crate) fn on_polled(&mut self, ids: &[SocketId], events: &[PollFlags]) {
        for (&id, &events) in ids.iter().zip(events).filter(|(_, events)| !events.is_empty()) {
            match self.sockets[&id].state {
                State::Connected(_) => self.on_tcp_ready(id, events),
                _ => self.remove(id),
            }
        }
    }

    /// Creates a socket, and returns the end for the process.
    pub(crate) fn open(&mut self, host: HostId, kind: SocketKind) -> OwnedFd {
        self.add_socket(host, kind).1
    }

    /// Finds the simulated socket that a process's file belongs to.
    pub(crate) fn socket_of(&self, file: &Stat) -> Option<SocketId> {
        if FileType::from_raw_mode(file.st_mode) != FileType::Socket {
            return None;
        }
        self.inodes.get(&file.st_ino).copied()
    }

    pub(crate) fn kind(&self, id: SocketId) -> SocketKind {
        self.sockets[&id].kind
    }

    pub(crate) fn options(&mut self, id: SocketId) -> &mut Options {
        &mut self.socket(id).options
    }

    pub(crate) fn local_address(&self, id: SocketId) -> SocketAddrV4 {
        self.sockets[&id].local
    }

    pub(crate) fn peer_address(&self, id: SocketId) -> Option<SocketAddrV4> {
        self.sockets[&id].peer
    }

    pub(crate) fn is_connecting(&self, id: SocketId) -> bool {
        matches!(&self.sockets[&id].state, State::Connected(connection) if connection.is_connecting())
    }

    pub(crate) fn take_error(&mut self, id: SocketId) -> Option<Errno> {
        match &mut self.socket(id).state {
            State::Failed(error) => error.take(),
            _ => None,
        }
    }

    pub(crate) fn bind(&mut self, id: SocketId, mut address: SocketAddrV4) -> Result<(), Errno> {
        let host = self.sockets[&id].host;
        if !address.ip().is_unspecified() && self.host_at(host, *address.ip()) != Some(host) {
            return Err(Errno::ADDRNOTAVAIL);
        }
        // The process may just have closed a socket with this port.
        let mut polled = Vec::new();
        let ids = self.add_interests(host, &mut polled);
        let events = crate::poll_now(polled);
        self.on_polled(&ids, &events);
        while address.port() == 0 {
            let port = self.rng.u16(EPHEMERAL_PORTS);
            if self.sockets_at(host).all(|(_, other)| other.local.port() != port) {
                address.set_port(port);
            }
        }
        let socket = &self.sockets[&id];
        let is_taken = self.sockets_at(host).any(|(_, other)| {
            other.kind == socket.kind
                && matches!(other.state, State::Unconnected | State::Listening(_))
                && other.is_bound_to(address)
                && !(other.options.shares_port && socket.options.shares_port)
        });
        if is_taken {
            return Err(Errno::ADDRINUSE);
        }
        self.socket(id).local = address;
        Ok(())
    }

    /// Sets the peer of a socket, and for TCP begins the handshake. `file` is the process's end.
    pub(crate) fn connect(
        &mut self,
        id: SocketId,
        peer: SocketAddrV4,
        file: BorrowedFd<'_>,
    ) -> Result<(), Errno> {
        let local = self.source_address(id, peer)?;
        if self.kind(id) == SocketKind::Tcp
            && self.connection_at(self.sockets[&id].host, local, peer).is_some()
        {
            return Err(Errno::ADDRNOTAVAIL);
        }
        let socket = self.socket(id);
        socket.local = local;
        socket.peer = Some(peer);
        if socket.kind == SocketKind::Tcp { self.begin_handshake(id, file) } else { Ok(()) }
    }

    /// Returns the address from which a socket sends to a destination. An unbound socket gets a port.
    fn source_address(&mut self, id: SocketId, destination: SocketAddrV4) -> Result<SocketAddrV4, Errno> {
        if self.sockets[&id].local.port() == 0 {
            self.bind(id, self.sockets[&id].local)?;
        }
        let socket = &self.sockets[&id];
        let mut source = socket.local;
        if source.ip().is_unspecified() {
            source.set_ip(if destination.ip().is_loopback() {
                Ipv4Addr::LOCALHOST
            } else {
                socket.host.ip()
            });
        }
        if source.ip().is_loopback() && self.host_at(socket.host, *destination.ip()) != Some(socket.host) {
            return Err(Errno::INVAL);
        }
        Ok(source)
    }

    fn add_socket(&mut self, host: HostId, kind: SocketKind) -> (SocketId, OwnedFd) {
        let (socket_type, buffer_bytes) = match kind {
            SocketKind::Tcp => (SocketType::STREAM, BUFFER_BYTES),
            SocketKind::Udp | SocketKind::Netlink => (SocketType::SEQPACKET, DATAGRAM_BUFFER_BYTES),
        };
        let (file, of_process) = socketpair(AddressFamily::UNIX, socket_type, SocketFlags::CLOEXEC, None)
            .expect("the simulation has descriptors left");
        for end in [&file, &of_process] {
            sockopt::set_socket_send_buffer_size(end, buffer_bytes).expect("a socket");
        }
        let id = SocketId(self.serial());
        let inode = fstat(&of_process).expect("an open file").st_ino;
        let local = SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0);
        let options = Options::default();
        self.sockets.insert(
            id,
            Socket { host, kind, file, inode, local, peer: None, options, state: State::Unconnected },
        );
        self.inodes.insert(inode, id);
        (id, of_process)
    }

    fn remove(&mut self, id: SocketId) {
        if let Some(socket) = self.sockets.remove(&id) {
            self.inodes.remove(&socket.inode);
            self.hosts[socket.host.0].has_activity = true;
        }
    }

    fn send_packet(&mut self, from: HostId, to: HostId, bytes: usize, packet: Packet) {
        let now = self.now;
        let arrival = self.wire(from, to).send(bytes, now);
        let serial = self.serial();
        self.packets.insert((arrival, serial), (from, to, packet));
    }

    /// Returns whether a packet that arrives now gets from one machine to another.
    fn carries(&self, from: HostId, to: HostId) -> bool {
        !self.wires[&(from, to)].link.is_cut && self.hosts[to.0].is_awake
    }

    /// Finds the machine that an address means for the processes of `from`.
    fn host_at(&self, from: HostId, ip: Ipv4Addr) -> Option<HostId> {
        if ip.is_loopback() {
            return Some(from);
        }
        (0..self.hosts.len()).map(HostId).find(|host| host.ip() == ip).or(self.default_host)
    }

    fn sockets_at(&self, host: HostId) -> impl Iterator<Item = (SocketId, &Socket)> {
        self.sockets.iter().filter(move |(_, socket)| socket.host == host).map(|(id, socket)| (*id, socket))
    }

    fn socket(&mut self, id: SocketId) -> &mut Socket {
        self.sockets.get_mut(&id).expect("an open socket")
    }

    fn wire(&mut self, from: HostId, to: HostId) -> &mut Wire {
        self.wires.get_mut(&(from, to)).expect("all machines are linked")
    }

    fn serial(&mut self) -> u64 {
        self.next_serial += 1;
        self.next_serial
    }
}
