//! Limits and timing of the relay client and the relay server.
//!
//! A network is an IPv4 /24 or IPv6 /48. The names of some constants call it an owner.

use std::time::Duration;

use crate::limits::{ADDRESS_BYTES, ADDRESSES, YAMUX_STREAMS};

/// Maximum number of established connections, inbound and outbound together. At about 80 kB each, they take
/// 8 MB. To admit another, the newest connection of the network with the most connections is closed.
pub const CONNECTIONS: u32 = 100;

/// Maximum number of inbound streams per connection that are still negotiating their protocol.
pub const NEGOTIATING_STREAMS: usize = 16;

const _: () = assert!(NEGOTIATING_STREAMS < YAMUX_STREAMS);

/// Timeout of an attestation. It is short because a hole punch waits for it, and NAT mappings expire.
pub const ATTESTATION_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum size of an attestation message in bytes: enough for a peer ID of 40 and an address of 16.
pub const ATTESTATION_BYTES: usize = 64;

/// Maximum number of attestation requests that a relay serves at once. Each has a stream and a task.
pub const ATTESTATIONS_AT_ONCE: usize = 32;

/// Number of relays at which an unreachable node keeps a reservation, so that one of them may fail.
pub const RESERVATIONS: usize = 2;

/// Maximum number of known relays, at about 160 bytes each: all that the user can configure, plus others in
/// use.
pub const RELAYS: usize = ADDRESSES + RESERVATIONS;

/// Maximum time until a reservation is renewed.
///
/// Relays, including warren's, usually grant an hour, so a second attempt still comes in time.
pub const RELAY_RENEW: Duration = Duration::from_secs(25 * 60);

/// Minimum delay before a failed renewal is retried. The usual delay is half of the remaining lifetime.
pub const RELAY_RENEW_LEAST: Duration = Duration::from_secs(10);

/// Plausible lifetimes of a reservation. Any other value means that this node's clock or the relay's is
/// wrong.
pub const RELAY_LIFETIMES: std::ops::RangeInclusive<Duration> =
    Duration::from_secs(60)..=Duration::from_secs(24 * 60 * 60);

/// Maximum number of relay addresses in a reservation: two transports, two IP families and a few networks.
pub const RELAY_ADDRESSES: usize = 16;

/// Maximum number of listeners at relays: reservations that are held, requested or being closed.
pub const CIRCUIT_LISTENERS: usize = 4 * RESERVATIONS;

/// Capacity of the queue of requests for circuits and reservations. Each takes a few words.
pub const CIRCUIT_REQUESTS: usize = 64;

/// Maximum number of inbound circuits per relay that wait for the swarm to accept them.
pub const CIRCUIT_BACKLOG: usize = 16;

/// Maximum number of inbound circuits in negotiation per relay connection. Each is a stream with at most one
/// message.
pub const CIRCUITS_OFFERED: usize = 16;

/// Maximum size of a message to or from a relay, in bytes (libp2p/specs, relay/circuit-v2.md).
pub const CIRCUIT_MESSAGE_BYTES: usize = 4096;

/// Timeout of a request to a relay. The relay has to ask the other peer, so messages may travel twice around
/// the world.
pub const CIRCUIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Initial delay before a lost relay is dialled again. It doubles each time.
pub const RELAY_RETRY_FIRST: Duration = Duration::from_secs(1);

/// Maximum delay before a lost relay is dialled again. Dialling a dead QUIC port costs 6 kB.
pub const RELAY_RETRY_MOST: Duration = Duration::from_secs(15 * 60);

// These limits of `warren relay` suit a machine with 64 MB of RAM. `warren-bench relay-load` measures what each of
// them costs.

/// Default number of reservations that `warren relay` grants. Each needs a connection.
pub const RELAY_RESERVATIONS: u64 = 256;

/// Maximum configurable number of reservations. Each takes a file descriptor, and each request scans all of
/// them to count the share of its network.
pub const RELAY_RESERVATIONS_MOST: u64 = 4096;

/// Lifetime of a reservation. An hour is usual.
pub const RELAY_RESERVATION: Duration = Duration::from_secs(60 * 60);

/// Default number of circuits through `warren relay`.
///
/// A circuit that carries chat buffers nothing. One with more data than its target reads, or than the relay
/// can encrypt, fills the windows of its streams (`UNREAD_BYTES_OF_CIRCUIT`) until [`RELAY_STALL`]. If all
/// circuits did so, they would hold 32 MB. One hostile network can get half of them, which hold 8 MB in one
/// direction.
pub const RELAY_CIRCUITS: u64 = 64;

/// Maximum configurable number of circuits, for the same reasons as [`RELAY_RESERVATIONS_MOST`].
pub const RELAY_CIRCUITS_MOST: u64 = 2048;

/// Default number of circuits from one peer, and also to one peer. Enough for a group of eight peers behind
/// the worst NATs.
pub const RELAY_CIRCUITS_PER_PEER: u64 = 16;

/// Maximum configurable number of circuits per peer. Each is a stream, and a node needs some streams for
/// itself.
pub const RELAY_CIRCUITS_PER_PEER_MOST: u64 = YAMUX_STREAMS as u64 - 8;

/// Default duration of a circuit in minutes. Long enough for a conversation; a peer that still needs it opens
/// a new one.
pub const RELAY_CIRCUIT_MINUTES: u64 = 6 * 60;

/// Maximum configurable duration of a circuit in minutes. This value, a week, means no limit.
pub const RELAY_CIRCUIT_MINUTES_MOST: u64 = 7 * 24 * 60;

/// Default data limit of a circuit in MiB, in each direction. Enough for 100,000 chat messages, but not for
/// films.
pub const RELAY_CIRCUIT_MIB: u64 = 64;

/// Maximum configurable data limit of a circuit in MiB. This value, a tebibyte, means no limit.
pub const RELAY_CIRCUIT_MIB_MOST: u64 = 1 << 20;

/// Default hourly budget in MiB for the circuits of one network. Beyond it, they are throttled.
///
/// That is enough for 400,000 chat messages and an occasional file. A stranger who abuses the relay as a
/// tunnel gets only 0.3 Mbit/s out of it.
pub const RELAY_NETWORK_MIB: u64 = 128;

/// Maximum configurable hourly budget of a network in MiB: a tebibyte.
pub const RELAY_NETWORK_MIB_MOST: u64 = 1 << 20;

/// Factor by which a network's budget for members, the peers that are in a room of the relay's node, exceeds
/// its budget for other peers; see [`Standing`](super::server::Standing).
pub const RELAY_MEMBER_PART: u32 = 4;

/// Burst in KiB that a throttled circuit may carry: one chat message of the maximum length.
pub const RELAY_SLOW_BURST: u32 = 18;

/// Interval at which a throttled circuit may carry another KiB. This makes 4 KiB/s, or a dozen chat messages
/// a second.
pub const RELAY_SLOW_INTERVAL: Duration = Duration::from_millis(250);

/// Interval at which a relay repeats its notice to the ends of a circuit that it throttles. A notice costs
/// about 200 bytes, which is little even beside the throttled rate.
pub const THROTTLE_NOTICE_INTERVAL: Duration = Duration::from_secs(15);

/// Maximum size of such a notice in bytes. It has about 45, and the rest is for the fields of later versions.
pub(crate) const THROTTLE_NOTICE_BYTES: usize = 256;

/// Maximum number of such notices that are being sent, and also of those that are being read. Each has a
/// stream and a task.
pub(crate) const THROTTLE_NOTICES_AT_ONCE: usize = 64;

/// Maximum number of circuits of all invited peers together at a family's relay. They are few, so that a
/// leaked invitation leaves each member half of its [`RELAY_CIRCUITS_PER_PEER`].
pub(crate) const INVITED_CIRCUITS: usize = RELAY_CIRCUITS_PER_PEER as usize / 2;

/// Maximum number of circuits of one invited peer: one to its inviter, and one to an owner of the room.
pub(crate) const INVITED_CIRCUITS_PER_PEER: usize = 2;

/// Burst of circuit requests that a relay accepts from one peer. Reservation requests have a separate burst
/// of the same size.
pub const RELAY_BURST_PER_PEER: u32 = 30;

/// Interval between a peer's requests once [`RELAY_BURST_PER_PEER`] is spent.
pub const RELAY_INTERVAL_PER_PEER: Duration = Duration::from_secs(10);

/// Burst of requests from all peers of one network. It is large, because one network may serve a quarter of a
/// town.
pub const RELAY_BURST_PER_OWNER: u32 = 512;

/// Interval between a network's requests once [`RELAY_BURST_PER_OWNER`] is spent.
pub const RELAY_INTERVAL_PER_OWNER: Duration = Duration::from_millis(500);

/// Maximum number of networks whose token bucket is stored, at about 60 bytes each.
pub const RELAY_OWNERS: usize = 1024;

/// Maximum number of requests in progress per connection. Each has a stream.
pub const RELAY_REQUESTS: usize = NEGOTIATING_STREAMS;

/// Timeout of each step in negotiating a circuit or a reservation. Enough for a message over a slow link.
pub const RELAY_STEP_TIMEOUT: Duration = Duration::from_secs(20);

/// Maximum bytes read at once from one end of a circuit, and buffered while the other end does not read.
pub const RELAY_BUFFER: usize = 16 * 1024;

/// Number of reads after which a circuit yields to other tasks: 64 KiB, or half a millisecond of encryption
/// on a router.
pub const RELAY_READS: usize = 4;

/// Time after which a circuit is closed if one end does not read the data that waits for it.
pub const RELAY_STALL: Duration = Duration::from_secs(30);

/// Number of rendezvous registrations allowed per reservation that the relay may grant. A typical one has 500
/// bytes.
pub const REGISTRATIONS_PER_RESERVATION: usize = 4;

const _: () =
    assert!(RELAY_CIRCUITS_PER_PEER < RELAY_CIRCUITS && RELAY_BURST_PER_PEER < RELAY_BURST_PER_OWNER);

const _: () = assert!(RELAY_CIRCUITS_PER_PEER <= RELAY_CIRCUITS_PER_PEER_MOST);

const _: () = assert!(RELAY_NETWORK_MIB_MOST * 1024 <= u32::MAX as u64);

const _: () = assert!(RELAY_BURST_PER_OWNER as u64 > RELAY_RESERVATIONS + RELAY_CIRCUITS);

// The addresses of a reservation, each with its protobuf tag and length, must fit into one message.
const _: () = assert!(RELAY_ADDRESSES * (ADDRESS_BYTES + 3) + 64 < CIRCUIT_MESSAGE_BYTES);

const _: () = assert!(RELAY_RENEW.as_secs() + RELAY_RETRY_MOST.as_secs() < RELAY_RESERVATION.as_secs());
