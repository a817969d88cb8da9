//! Limits of connections and streams, and other limits that several modules of this crate share.

use std::time::Duration;

/// Maximum number of inbound handshakes. A further one evicts the youngest handshake of the remote IP network
/// that has the most handshakes.
pub const PENDING_INBOUND: u32 = 32;

/// Maximum number of outbound handshakes.
pub const PENDING_OUTBOUND: u32 = 32;

/// Maximum number of streams on one yamux connection; gossipsub, identify and ping use 5. [`UNREAD_BYTES`]
/// limits the data that they buffer together.
pub const YAMUX_STREAMS: usize = 32;

/// Maximum number of inbound streams of one protocol that wait to be accepted. Remote networks compete for
/// these slots.
pub const INBOUND_STREAMS: usize = 4;

/// Maximum number of one peer's streams of one protocol that are being served, or are waiting. A further
/// stream evicts the peer's oldest one, which often belongs to a dead connection.
pub const STREAMS_PER_PEER: usize = 2;

/// Age after which a stream can be evicted for any other one when no slot is free. Most exchanges take two
/// round trips.
pub const STREAM_PATIENCE: Duration = Duration::from_secs(2);

const _: () = assert!(STREAMS_PER_PEER < INBOUND_STREAMS);

/// Initial delay before redialling a peer. It doubles with each failure.
pub const REDIAL_FIRST: Duration = Duration::from_secs(1);

/// Maximum delay before redialling a bootstrap peer. Jitter shortens each delay by up to a half. Redials
/// never stop.
pub const REDIAL_MOST: Duration = Duration::from_secs(60);

/// Maximum length of a stored address, in bytes of its binary form. A circuit through an IPv6 relay over QUIC
/// has 72.
pub const ADDRESS_BYTES: usize = 128;

/// Maximum delay between dials of a leased peer. Each dial may cost a request at a relay, which allows six a
/// minute.
pub const LEASE_REDIAL_MOST: Duration = Duration::from_secs(120);

/// Number of wakers stored for a leased peer in addition to one per lease. Each waker keeps the memory of a
/// task that may have finished.
pub const LEASE_WAKERS: usize = 8;

/// Maximum size of a mainline DHT response: one Ethernet frame. A response with a 1,000-byte value and 8
/// nodes fits.
pub(crate) const MAINLINE_ANSWER_BYTES: usize = 1500;

/// Maximum number of datagrams or other events that the STUN driver handles before it yields to other tasks.
pub const STUN_TURNS: usize = 8;

/// Memory budget for data that peers have sent and this node has not read yet, over all connections.
///
/// Honest traffic is read at once and hardly uses the budget. Together with the incomplete messages that
/// Noise holds (64 KiB for each of `CONNECTIONS`), unread data makes a node grow by at most 12 MB, not
/// counting Noise's other buffers. When half of the budget is used, windows shrink to `YAMUX_WINDOW_CROWDED`.
pub const UNREAD_BYTES: usize = 6 * 1024 * 1024;

/// Bytes added to [`UNREAD_BYTES`] for each circuit that this node relays.
///
/// A circuit fills the windows of both its streams when each end sends more than the other reads.
pub const UNREAD_BYTES_OF_CIRCUIT: usize = 2 * YAMUX_WINDOW as usize;

/// Separate budget of unread bytes for the connections with which AutoNAT tests other peers' addresses. Each
/// carries one message.
pub const UNREAD_BYTES_BESIDE: usize = 1024 * 1024;

/// Maximum window of a connection's bulk streams, in bytes. It allows 200 Mbit/s at a round trip of 100 ms.
pub(crate) const BULK_WINDOW: usize = UNREAD_BYTES / 2;

/// Maximum number of bytes of one yamux stream that are in flight or unread.
///
/// This is the protocol's initial window, which cannot be negotiated. It allows 5 MB/s at 50 ms.
pub const YAMUX_WINDOW: u32 = 256 * 1024;

/// Maximum number of dialled DNS names for which the responding address is remembered. Only the user supplies
/// names; those that peers report are never dialled.
pub const DNS_RESOLVED: usize = 32;

/// Maximum number of addresses for each of `--bootstrap`, `--listen` and `--external`.
pub const ADDRESSES: usize = 64;
