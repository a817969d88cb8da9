//! Limits of the table, the queries and the messages of Kademlia.
//!
//! The members of a room find each other by storing provider records under the room's key. A query follows
//! several disjoint paths, so that a malicious node can mislead only one.

use std::time::Duration;

use crate::limits::ADDRESS_BYTES;

// ---- the DHT ------------------------------------------------------------------------------------

/// Maximum number of peers in the routing table, at about 1 kB each.
///
/// In a network of a million nodes, about 17 buckets fill up. Each holds [`DHT_BUCKET`] peers, or 20 peers in
/// the public DHT.
pub const DHT_TABLE: usize = 320;

/// Maximum number of peers in the routing table whose public addresses share an IPv4 /24 or an IPv6 /48.
///
/// Addresses cost money, and this limit makes an attacker need many prefixes to fill a table.
pub const DHT_PER_PREFIX: usize = 4;

/// Number of consecutive failed dials after which a peer is removed from the routing table.
pub const DHT_FAILURES: u8 = 2;

/// Maximum number of addresses of a peer in the routing table or in a record.
///
/// That allows for QUIC and TCP, each over IPv4 and IPv6, each in the LAN and outside.
pub const DHT_ADDRESSES: usize = 8;

/// Maximum number of provider records stored for other nodes. Each has up to 800 bytes, 1.6 MB in total.
pub const DHT_RECORDS: usize = 2048;

/// Maximum number of providers stored for one key, and accepted from one response.
///
/// A node needs only a few connections in a room (`ROOM_NEIGHBOURS`). The other providers are spares, since
/// some will have left the room by the time they are dialled.
pub const DHT_PROVIDERS_PER_KEY: usize = 32;

/// Maximum number of keys for which records of one provider are stored: as many as the provider may have
/// rooms.
pub const DHT_KEYS_PER_PROVIDER: usize = 64;

/// Maximum length of a key. A SHA-256 multihash has 34 bytes, and a SHA-512 one 66.
pub const DHT_KEY_BYTES: usize = 72;

/// How long a record is kept unless it is renewed.
///
/// Members come and go: one that left is dialled in vain for this long.
pub const DHT_RECORD_TTL: Duration = Duration::from_secs(60 * 60);

/// Maximum number of concurrent queries for rooms, each with [`DHT_PATHS`] paths.
pub const DHT_QUERIES: usize = 4;

/// Number of disjoint paths of a query: Kademlia's alpha.
pub const DHT_PATHS: usize = 3;

/// Timeout of a query.
///
/// A dead peer costs its path a dial timeout, and malicious nodes can name any number of them.
pub const DHT_QUERY_TIMEOUT: Duration = Duration::from_secs(20);

/// Number of nodes that store a record.
///
/// libp2p uses 20, for records that have to last 48 h. Fewer suffice here, since a record is renewed three
/// times before it would expire.
pub const DHT_REPLICATION: usize = 8;

/// Size of a bucket of the routing table: Kademlia's k. BitTorrent's DHT uses 8 as well.
pub const DHT_BUCKET: usize = DHT_REPLICATION;

/// Interval between refreshes of the routing table.
pub const DHT_REFRESH: Duration = Duration::from_secs(30 * 60);

/// How long a node waits for an address at a relay before it announces itself without one.
///
/// A reservation takes about three round trips from the connection to the relay.
pub const DHT_PROVIDE_DELAY: Duration = Duration::from_secs(1);

/// Maximum number of dials for lookups per minute, and in a burst.
///
/// Joining takes some 30; malicious nodes can cause no more than this.
pub const DHT_DIALS: u8 = 60;

/// Maximum number of dials for refreshes of the routing table per minute, and in a burst.
///
/// Without this limit, a node in a room of 67 that started together dialled all others within half a minute.
pub const DHT_UPKEEP_DIALS: u8 = 4;

/// How long lookups do not dial a peer that could not be reached.
///
/// With 5 of 35 nodes gone, a new node dialled them 37 to 76 times in its first three minutes.
pub const DHT_BACKOFF: Duration = Duration::from_secs(120);

/// Maximum number of backed-off peers, at about 60 bytes each. It is somewhat more than can be dialled within
/// [`DHT_BACKOFF`].
pub const DHT_BACKED_OFF: usize = 256;

const _: () = assert!(
    DHT_BACKED_OFF >= (DHT_DIALS + DHT_UPKEEP_DIALS) as usize * (1 + DHT_BACKOFF.as_secs() as usize / 60)
);

// ---- messages and requests ----------------------------------------------------------------------

/// Maximum number of closer nodes in a response. This is libp2p's k, and so also the number of nodes that
/// store a record in the public DHT.
pub(crate) const DHT_CLOSER: usize = 20;

/// Maximum number of concurrent outbound requests; further ones wait. The kept parts of their responses take
/// 2 MB at most.
pub const DHT_REQUESTS: usize = 32;

/// Maximum number of inbound streams served at once. Each holds a request of 2 kB, or a response that the
/// peer does not read: 2 MB in total.
pub const DHT_SERVED: usize = 128;

/// Maximum number of inbound streams served for one peer. In a small DHT, every query of that peer reaches
/// this node, and nodes of older versions do not wait for an announcement to finish.
pub const DHT_SERVED_PER_PEER: usize = 24;

const _: () = assert!(DHT_KEY_BYTES <= ADDRESS_BYTES && DHT_PATHS > 1 && DHT_PATHS < 8);
