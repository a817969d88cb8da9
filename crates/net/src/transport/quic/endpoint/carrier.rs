//! Carries the datagrams of forwarded UDP ports as QUIC datagrams (RFC 9221), so that a lost datagram delays
//! no other.
//!
//! libp2p knows only streams, so these datagrams bypass it. Each tunnel (which carries the forwarded ports
//! between two peers) has a [`Carrier`], which finds the QUIC connections of its peer in [`Carriers`]. A
//! datagram that does not fit one packet, such as WireGuard's with its usual MTU, is split into two halves.
//! Each QUIC datagram has this format, with big-endian numbers:
//!
//! ```text
//! tag: 4 bytes    identifies the receiving tunnel
//! part: 4 bytes   0: a whole datagram; odd: a first half; the next even number: its second half
//! payload
//! ```

use std::{
    collections::VecDeque,
    sync::{Arc, MutexGuard, Weak},
    task::{Context, Waker},
    time::{Duration, Instant},
};

use libp2p::PeerId;
use warren_base::{mutex::Mutex, task::wake};

use super::ConnectionRef;
use crate::{features, transport::limits};

/// Length of the header before the payload of each datagram.
const HEADER_BYTES: usize = 8;

/// The part number of a datagram that is not split.
const WHOLE: u32 = 0;

/// The registry of a transport's connections, and of the tunnels that receive datagrams.
#[derive(Default)]
pub struct Carriers(Mutex<Table>);

#[derive(Default)]
struct Table {
    connections: Vec<(PeerId, Weak<ConnectionRef>)>,
    inboxes: Vec<Inbox>,
}

/// Identifies a tunnel at this end.
#[derive(Clone, Copy, PartialEq, Eq)]
struct TunnelId {
    peer: PeerId,
    /// The number that the peer puts into each datagram for this tunnel.
    tag: u32,
}

/// The received datagrams of one tunnel.
struct Inbox {
    owner: TunnelId,
    queue: VecDeque<Vec<u8>>,
    /// The bytes of memory that the queue takes.
    bytes: usize,
    /// The payload of a first half that waits for its second half.
    first_half: Vec<u8>,
    /// The part number of `first_half`, or 0 if no first half waits.
    first_half_part: u32,
    waker: Option<Waker>,
}

/// The handle through which one tunnel sends and receives datagrams.
pub struct Carrier {
    carriers: Arc<Carriers>,
    /// Identifies this tunnel's inbox.
    owner: TunnelId,
    /// The part number of the latest second half that was sent.
    last_part: u32,
}

/// The connection that was chosen for sending to the other end of a tunnel. It is meant for one poll of the
/// tunnel's task.
pub struct Route<'a> {
    /// The carrier's counter of part numbers.
    last_part: &'a mut u32,
    connection: Arc<ConnectionRef>,
    /// The number that identifies the tunnel at the peer.
    tag: u32,
    /// Whether the connection's queue is full. If so, the task is woken when there is room again.
    pub is_full: bool,
}

impl Carriers {
    /// Registers a connection with `peer`. Tunnels can send on it until the returned value is dropped.
    pub(in crate::transport::quic) fn add(
        self: &Arc<Self>,
        peer: PeerId,
        connection: ConnectionRef,
    ) -> Arc<ConnectionRef> {
        if features::DATAGRAMS {
            let carriers = self.clone();
            connection
                .with(|state| state.set_receiver(Box::new(move |bytes| _ = carriers.deliver(peer, bytes))));
        }
        let connection = Arc::new(connection);
        let mut table = self.table();
        table.connections.retain(|(_, other)| other.strong_count() > 0);
        table.connections.push((peer, Arc::downgrade(&connection)));
        connection
    }

    /// Whether there is a QUIC connection with a peer, and each has received a packet within `time` before `now`.
    pub fn hears(&self, peer: &PeerId, time: Duration, now: Instant) -> bool {
        self.connections(peer).map(|(heard_at, _)| heard_at).min().is_some_and(|oldest| now < oldest + time)
    }

    /// Returns the connections with a peer that have not ended, each with the time of its latest packet.
    fn connections(&self, peer: &PeerId) -> impl Iterator<Item = (Instant, Arc<ConnectionRef>)> {
        // The connections are copied out first, because a socket's lock must never be taken while the table
        // is locked.
        let table = self.table();
        let of_peer = table.connections.iter().filter(|(other, _)| other == peer);
        let connections: Vec<_> = of_peer.filter_map(|(_, connection)| connection.upgrade()).collect();
        drop(table);
        let with_time = |connection: Arc<ConnectionRef>| {
            Some((connection.with(|state| state.last_heard_at())??, connection))
        };
        connections.into_iter().filter_map(with_time)
    }

    /// Puts a received datagram into the inbox of its tunnel, and drops it if there is no such tunnel.
    /// Returns `None` if nothing was queued.
    fn deliver(&self, peer: PeerId, bytes: &[u8]) -> Option<()> {
        let (tag, rest) = bytes.split_first_chunk()?;
        let (part, bytes) = rest.split_first_chunk()?;
        let mut table = self.table();
        let owner = TunnelId { peer, tag: u32::from_be_bytes(*tag) };
        let inbox = table.inboxes.iter_mut().find(|inbox| inbox.owner == owner)?;
        let datagram = match u32::from_be_bytes(*part) {
            WHOLE => bytes.to_vec(),
            part if part % 2 == 1 => {
                inbox.first_half = bytes.to_vec();
                inbox.first_half_part = part;
                return None;
            }
            part if part - 1 == inbox.first_half_part => {
                inbox.first_half_part = 0;
                [&std::mem::take(&mut inbox.first_half), bytes].concat()
            }
            // This second half has lost its first half.
            _ => return None,
        };
        inbox.bytes += memory_bytes(&datagram);
        inbox.queue.push_back(datagram);
        while inbox.bytes > limits::CARRIER_QUEUE_BYTES {
            inbox.pop()?;
        }
        wake(&mut inbox.waker);
        Some(())
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.0.lock()
    }
}

impl Inbox {
    fn pop(&mut self) -> Option<Vec<u8>> {
        let datagram = self.queue.pop_front()?;
        self.bytes -= memory_bytes(&datagram);
        Some(datagram)
    }
}

/// Returns the bytes of memory that a datagram takes in a queue.
fn memory_bytes(datagram: &[u8]) -> usize {
    datagram.len() + 2 * size_of::<Vec<u8>>()
}

impl Carrier {
    /// Registers a tunnel that receives what `peer` sends to `tag`.
    pub fn new(carriers: &Arc<Carriers>, peer: PeerId, tag: u32) -> Self {
        let owner = TunnelId { peer, tag };
        let inbox = Inbox {
            owner,
            queue: VecDeque::new(),
            bytes: 0,
            first_half: Vec::new(),
            first_half_part: 0,
            waker: None,
        };
        carriers.table().inboxes.push(inbox);
        Carrier { carriers: carriers.clone(), owner, last_part: 0 }
    }

    /// Returns the next received datagram, if there is one. The task is woken when another arrives.
    pub fn receive(&self, cx: &Context<'_>) -> Option<Vec<u8>> {
        let mut table = self.carriers.table();
        let inbox = table.inboxes.iter_mut().find(|inbox| inbox.owner == self.owner)?;
        inbox.waker = Some(cx.waker().clone());
        inbox.pop()
    }

    /// Returns a route to the peer's tunnel `tag`, over the connection on which the peer was last heard.
    /// Returns `None` if there is no QUIC connection with the peer.
    pub fn route(&mut self, tag: u32, cx: &Context<'_>) -> Option<Route<'_>> {
        let connections = self.carriers.connections(&self.owner.peer);
        let (_, connection) = connections.max_by_key(|(heard_at, _)| *heard_at)?;
        let is_full = connection.with(|state| state.is_full_of_datagrams(cx))?;
        Some(Route { last_part: &mut self.last_part, connection, tag, is_full })
    }
}

impl Drop for Carrier {
    fn drop(&mut self) {
        self.carriers.table().inboxes.retain(|inbox| inbox.owner != self.owner);
    }
}

impl Route<'_> {
    /// Sends a datagram, in two halves if necessary. Returns `false` if it does not fit even two packets, or
    /// the connection cannot send datagrams.
    pub fn send(&mut self, bytes: &[u8], cx: &Context<'_>) -> bool {
        let sent = self.connection.with(|state| {
            let max_payload = state.max_datagram_bytes()?.checked_sub(HEADER_BYTES)?;
            if bytes.len() > 2 * max_payload {
                return None;
            }
            let mut send = |part: u32, bytes: &[u8]| {
                state.send_datagram([&self.tag.to_be_bytes(), &part.to_be_bytes(), bytes].concat())
            };
            if bytes.len() <= max_payload {
                send(WHOLE, bytes);
            } else {
                *self.last_part = self.last_part.checked_add(2).unwrap_or(2);
                send(*self.last_part - 1, &bytes[..bytes.len() / 2]);
                send(*self.last_part, &bytes[bytes.len() / 2..]);
            }
            Some(state.is_full_of_datagrams(cx))
        });
        let Some(is_full) = sent.flatten() else { return false };
        self.is_full = is_full;
        true
    }
}
