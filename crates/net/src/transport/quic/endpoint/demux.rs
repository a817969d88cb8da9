//! Lets other protocols share the UDP sockets of QUIC.
//!
//! STUN, hole punching and BitTorrent's mainline DHT use the same socket, so that the address that they
//! discover or open is the one at which QUIC is reachable. The driver recognises their datagrams and passes
//! them to [`Sockets`]. Each protocol receives and sends through a [`Datagrams`] handle.

use std::{
    fmt, io,
    net::{SocketAddr, UdpSocket},
    sync::{Arc, MutexGuard, Weak},
};

use warren_base::{logs, mutex::Mutex};

use crate::{
    limits::MAINLINE_ANSWER_BYTES,
    transport::{
        egress::UplinkTable,
        gauge::PathReports,
        limits,
        listeners::can_reach,
        quic::{
            core::Meta,
            socket::{Datagram, Socket},
        },
    },
};

/// STUN's magic cookie (RFC 8489, section 5).
const STUN_COOKIE: [u8; 4] = [0x21, 0x12, 0xa4, 0x42];

/// Size of a STUN header, in bytes.
const STUN_HEADER: usize = 20;

/// The first bytes of warren's punch packets. RFC 9443 assigns the first byte to no protocol.
pub const PUNCH_MAGIC: [u8; 8] = *b"\x0fwarren\n";

/// A protocol that shares QUIC's sockets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DatagramKind {
    Stun,
    /// Datagrams that begin with [`PUNCH_MAGIC`].
    Punch,
}

impl DatagramKind {
    /// Returns the protocol of a datagram, or `None` if it is QUIC or unknown.
    ///
    /// The first byte alone, as in RFC 9443, is not enough: a peer may grease QUIC's fixed bit (RFC 9287). So STUN is
    /// recognised by its cookie, two zero bits and a length that fits; a QUIC packet has these with a probability of 1
    /// in 2^48.
    pub fn of(bytes: &[u8]) -> Option<DatagramKind> {
        if bytes.starts_with(&PUNCH_MAGIC) {
            return Some(DatagramKind::Punch);
        }
        let header = bytes.get(..STUN_HEADER)?;
        let length = usize::from(u16::from_be_bytes([header[2], header[3]]));
        let has_zero_bits = header[0] & 0xc0 == 0;
        let has_cookie = header[4..8] == STUN_COOKIE;
        let is_stun = has_zero_bits && has_cookie && bytes.len() == STUN_HEADER + length;
        is_stun.then_some(DatagramKind::Stun)
    }
}

/// Receives one kind of datagrams from all sockets of a transport, and sends from them. Dropping it ends the reception.
///
/// At most [`limits::DATAGRAM_QUEUE`] are queued; later ones are dropped.
#[derive(Clone)]
pub struct Datagrams {
    queue: async_channel::Receiver<Datagram>,
    sockets: Arc<Sockets>,
}

impl Datagrams {
    /// Returns the next datagram, or `None` if another handle for the same kind has replaced this one or the
    /// transport has ended.
    pub async fn recv(&self) -> Option<Datagram> {
        self.queue.recv().await.ok()
    }

    /// Sends from the listening socket of the target's IP family: the port at which QUIC is reachable.
    ///
    /// # Errors
    /// `AddrNotAvailable` if there is no such socket, `WouldBlock` if it is full, and the kernel's errors.
    pub fn send_to(&self, bytes: &[u8], to: SocketAddr) -> io::Result<()> {
        let socket = self.sockets.socket_for(to).ok_or(io::ErrorKind::AddrNotAvailable)?;
        socket.send_to(bytes, to, None)
    }

    /// Opens this node's NAT towards `to` with a datagram that expires after `hops` routers. It uses the same
    /// socket as [`Self::send_to`].
    pub(crate) fn send_opener(&self, to: SocketAddr, hops: u8) -> io::Result<()> {
        self.sockets.socket_for(to).ok_or(io::ErrorKind::AddrNotAvailable)?.send_opener(to, hops)
    }

    /// Responds to the sender of `request`.
    ///
    /// The response is sent from the socket that is bound at `bound`, or if there is none, from the socket
    /// that received the request. With a wildcard socket, its source is the address at which the request
    /// arrived.
    ///
    /// # Errors
    /// As with [`Self::send_to`].
    pub fn respond(&self, request: &Datagram, bound: SocketAddr, bytes: &[u8]) -> io::Result<()> {
        let socket = self.sockets.bound_at(bound).or_else(|| self.sockets.bound_at(request.to));
        socket.ok_or(io::ErrorKind::AddrNotAvailable)?.respond(request, bytes)
    }

    /// Returns the bound address of the socket that [`Self::send_to`] would use.
    pub fn local_for(&self, to: SocketAddr) -> Option<SocketAddr> {
        self.sockets.socket_for(to).map(|socket| socket.local)
    }

    /// Hands over a non-blocking socket that has punched a hole to `remote`, for the next dial of that
    /// address. The socket is used for no other dial, and is closed with its connection.
    pub fn adopt(&self, remote: SocketAddr, socket: UdpSocket) {
        let mut table = self.sockets.table();
        table.punched.retain(|(other, _)| *other != remote);
        if let Err(latest) = table.punched.push((remote, socket)) {
            // The oldest one is dropped.
            table.punched.remove(0);
            let _ = table.punched.push(latest);
        }
    }

    /// Returns a queue for the mainline DHT's messages (KRPC) that the sockets receive. They are queued until
    /// it is dropped.
    pub(crate) fn krpc(&self) -> async_channel::Receiver<Datagram> {
        let (sender, queue) = async_channel::bounded(limits::DATAGRAM_QUEUE);
        self.sockets.table().krpc = Some(sender);
        queue
    }

    pub(crate) fn carriers(&self) -> Arc<crate::transport::quic::Carriers> {
        self.sockets.carriers.clone()
    }

    /// Returns the handle through which connections report that their path delivers poorly.
    pub(crate) fn path_reports(&self) -> PathReports {
        self.sockets.path_reports.clone()
    }

    /// Returns the uplink table of these sockets, for further sockets of the same node.
    pub fn uplinks(&self) -> &UplinkTable {
        &self.sockets.uplinks
    }

    /// Returns the bound addresses of the listening sockets.
    pub fn local_addrs(&self) -> Vec<SocketAddr> {
        self.sockets.table().sockets.iter().filter_map(Weak::upgrade).map(|socket| socket.local).collect()
    }
}

impl fmt::Debug for Datagrams {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Datagrams").field("local_addrs", &self.local_addrs()).finish_non_exhaustive()
    }
}

/// The listening sockets of a transport, and the queues for the non-QUIC datagrams that they receive.
#[derive(Default)]
pub(crate) struct Sockets {
    table: Mutex<Table>,
    /// The registry through which forwarded UDP ports send and receive their packets as QUIC datagrams.
    pub(super) carriers: Arc<crate::transport::quic::Carriers>,
    /// Where connections report that their path delivers poorly.
    pub(super) path_reports: PathReports,
    /// Chooses the network interface or NAT64 by which a packet leaves, where the kernel's choice does not
    /// work.
    pub(crate) uplinks: UplinkTable,
}

#[derive(Default)]
struct Table {
    /// The listening sockets, the oldest first. Their endpoints own them.
    sockets: Vec<Weak<Socket>>,
    /// The queues for STUN, for punch packets and for the mainline DHT. Each is `None` until a receiver
    /// registers.
    stun: Option<async_channel::Sender<Datagram>>,
    punch: Option<async_channel::Sender<Datagram>>,
    krpc: Option<async_channel::Sender<Datagram>>,
    /// Sockets that have punched a hole through two NATs, each with the remote address of the hole.
    punched: heapless::Vec<(SocketAddr, UdpSocket), { limits::PUNCH_QUEUED_SOCKETS }>,
}

impl Sockets {
    pub(crate) fn new(uplinks: UplinkTable) -> Self {
        Sockets { uplinks, ..Sockets::default() }
    }

    pub(super) fn add(&self, socket: &Arc<Socket>) {
        self.table().sockets.push(Arc::downgrade(socket));
    }

    pub(super) fn remove(&self, socket: &Arc<Socket>) {
        self.table().sockets.retain(|other| !std::ptr::eq(other.as_ptr(), Arc::as_ptr(socket)));
    }

    /// Creates the queue for one kind of datagrams, which replaces any earlier queue for that kind.
    pub(crate) fn register(self: &Arc<Self>, kind: DatagramKind) -> Datagrams {
        let (sender, queue) = async_channel::bounded(limits::DATAGRAM_QUEUE);
        *self.table().queue_of(kind) = Some(sender);
        Datagrams { queue, sockets: Arc::clone(self) }
    }

    /// Puts a datagram into the queue of its kind. It is copied only if there is room.
    pub(crate) fn deliver(&self, kind: DatagramKind, meta: Meta, to: SocketAddr, bytes: &[u8]) {
        if let Some(sender) = self.table().queue_of(kind)
            && is_within_limit(bytes, limits::DATAGRAM_BYTES)
            && !sender.is_full()
        {
            // The receiver may be gone.
            let _ = sender.try_send(Datagram::new(meta, to, bytes));
        }
    }

    /// Queues a datagram and returns `true` if it is a message of the mainline DHT and there is a receiver
    /// for those.
    ///
    /// Such a message begins with `d`, which is also a valid first byte of a QUIC packet. So it is recognised
    /// as a whole bencoded dictionary (`d` to `e`) with the key `y` and a value of one byte (`1:y1:`). A QUIC
    /// packet resembles that with a probability of less than 1 in 2^50.
    pub(crate) fn deliver_krpc(&self, meta: Meta, to: SocketAddr, bytes: &[u8]) -> bool {
        let is_dictionary = matches!(bytes, [b'd', _, b':', .., b'e']);
        if !is_dictionary || !bytes.windows(5).any(|part| part == b"1:y1:") {
            return false;
        }
        let table = self.table();
        let Some(sender) = table.krpc.as_ref().filter(|sender| !sender.is_closed()) else { return false };
        if is_within_limit(bytes, MAINLINE_ANSWER_BYTES) {
            // If the queue is full, the message is lost, as it may be in the network.
            let _ = sender.try_send(Datagram::new(meta, to, bytes));
        }
        true
    }

    /// Removes and returns the socket that `Datagrams::adopt` has stored for `remote`, if there is one.
    pub(crate) fn take_punched(&self, remote: SocketAddr) -> Option<UdpSocket> {
        let punched = &mut self.table().punched;
        let at = punched.iter().position(|(other, _)| *other == remote)?;
        Some(punched.remove(at).1)
    }

    /// Returns the first listening socket that can reach `addr`.
    fn socket_for(&self, addr: SocketAddr) -> Option<Arc<Socket>> {
        let table = self.table();
        let mut sockets = table.sockets.iter().filter_map(Weak::upgrade);
        sockets.find(|socket| can_reach(socket.local.ip(), addr.ip()))
    }

    fn bound_at(&self, addr: SocketAddr) -> Option<Arc<Socket>> {
        self.table().sockets.iter().filter_map(Weak::upgrade).find(|socket| socket.local == addr)
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock()
    }
}

impl Table {
    fn queue_of(&mut self, kind: DatagramKind) -> &mut Option<async_channel::Sender<Datagram>> {
        match kind {
            DatagramKind::Stun => &mut self.stun,
            DatagramKind::Punch => &mut self.punch,
        }
    }
}

/// Whether a datagram is within its limit. Logs one that is not.
fn is_within_limit(bytes: &[u8], limit: usize) -> bool {
    if bytes.len() > limit {
        logs::debug!("ignored a datagram of more than {limit} bytes");
    }
    bytes.len() <= limit
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A binding request without attributes, RFC 8489, section 5.
    const STUN: [u8; 20] = *b"\x00\x01\x00\x00\x21\x12\xa4\x42abcdefghijkl";

    #[test]
    fn stun_is_known_by_its_cookie_and_length() {
        assert_eq!(DatagramKind::of(&STUN), Some(DatagramKind::Stun));
        for (at, byte) in [(4, 0x20), (0, 0x40), (0, 0xc0), (3, 4)] {
            let mut other = STUN;
            other[at] = byte;
            assert_eq!(DatagramKind::of(&other), None, "byte {at} as {byte:#x}");
        }
        assert_eq!(DatagramKind::of(&STUN[..19]), None);
        assert_eq!(DatagramKind::of(&[]), None);
    }

    #[test]
    fn punch_packets_are_known_by_their_magic() {
        assert_eq!(DatagramKind::of(&PUNCH_MAGIC), Some(DatagramKind::Punch));
        assert_eq!(DatagramKind::of(&PUNCH_MAGIC[..7]), None);
    }

    #[test]
    fn datagrams_beyond_the_queue_are_dropped() {
        let sockets = Arc::new(Sockets::default());
        let addr = SocketAddr::from(([127, 0, 0, 1], 9));
        let meta = Meta { from: addr, local_ip: None, ecn: None };
        let deliver = || sockets.deliver(DatagramKind::Stun, meta, addr, &STUN);
        deliver();
        let datagrams = sockets.register(DatagramKind::Stun);
        sockets.deliver(DatagramKind::Punch, meta, addr, &PUNCH_MAGIC);
        assert!(datagrams.queue.is_empty(), "no queue was registered for either");
        for _ in 0..limits::DATAGRAM_QUEUE + 2 {
            deliver();
        }
        assert_eq!(datagrams.queue.len(), limits::DATAGRAM_QUEUE);
    }

    #[cfg(feature = "mainline")]
    #[test]
    fn the_dht_takes_only_its_messages_and_only_while_it_is_on() {
        let sockets = Arc::new(Sockets::default());
        let addr = SocketAddr::from(([127, 0, 0, 1], 9));
        let takes =
            |bytes: &[u8]| sockets.deliver_krpc(Meta { from: addr, local_ip: None, ecn: None }, addr, bytes);
        let answer = b"d1:rd2:id20:mnopqrstuvwxyz123456e1:t2:aa1:y1:re";
        assert!(!takes(answer));
        let queue = sockets.register(DatagramKind::Stun).krpc();
        assert!(takes(answer));
        assert!(!takes(b"d1:a short header of QUIC that happens to end in e"));
        assert!(takes(&[b"d1:v1500:", &[0; 1500][..], b"1:y1:re"].concat()));
        assert_eq!(queue.len(), 1, "not the oversized one");
        drop(queue);
        assert!(!takes(answer));
    }

    #[test]
    fn a_new_handle_replaces_the_old_one() {
        let sockets = Arc::new(Sockets::default());
        let old = sockets.register(DatagramKind::Stun);
        let _new = sockets.register(DatagramKind::Stun);
        assert_eq!(smol::block_on(old.recv()), None);
    }
}
