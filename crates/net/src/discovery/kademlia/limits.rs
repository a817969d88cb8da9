//! Limits of the table, the queries and the messages of Kademlia.

use std::time::Duration;

use crate::limits::{ADDRESS_BYTES, PENDING_OUTBOUND};

// ---- the DHT ------------------------------------------------------------------------------------

/// Peers in the routing table. Unit: peers, of about 1 kB each.
///
/// The table of a network of a million nodes has [`DHT_BUCKET`] peers in about 17 buckets, in the public DHT 20.
pub const DHT_TABLE: usize = 320;

/// Peers in the routing table whose public addresses share an IPv4 /24 or an IPv6 /48. Unit: peers.
///
/// An attacker has to pay for addresses: to fill a table takes as many prefixes as honest peers have.
pub const DHT_PER_PREFIX: usize = 4;

/// Failed dials in a row before a peer leaves the routing table. Unit: dials.
pub const DHT_FAILURES: u8 = 2;

/// Addresses of a peer in the routing table, or in a record. Unit: addresses.
///
/// QUIC and TCP over IPv4 and IPv6, in the LAN and outside.
pub const DHT_ADDRESSES: usize = 8;

/// Provider records kept for other nodes. Unit: records, of up to 800 bytes: 1.6 MB.
pub const DHT_RECORDS: usize = 2048;

/// Providers kept for one key, and accepted from one response. Unit: peers.
///
/// A room needs some `ROOM_NEIGHBOURS`; the others replace those that have left by then.
pub const DHT_PROVIDERS_PER_KEY: usize = 32;

/// Keys for which this node keeps a record of one provider. Unit: keys. As many as the provider may have rooms.
pub const DHT_KEYS_PER_PROVIDER: usize = 64;

/// Bytes of a key: a multihash of SHA-256 has 34, one of SHA-512 66.
pub const DHT_KEY_BYTES: usize = 72;

/// How long a record is kept unless it is renewed. Unit: time.
///
/// Members come and go: one that left is dialled in vain for this long.
pub const DHT_RECORD_TTL: Duration = Duration::from_secs(60 * 60);

/// Queries for rooms in progress. Unit: queries, each with [`DHT_PATHS`] paths.
pub const DHT_QUERIES: usize = 4;

/// Disjoint paths of a query. Unit: paths. Kademlia's alpha.
pub const DHT_PATHS: usize = 3;

/// How long a query may take. Unit: time.
///
/// A dead peer costs its path a dial timeout, and malicious nodes can name any number of them.
pub const DHT_QUERY_TIMEOUT: Duration = Duration::from_secs(20);

/// Nodes that keep a record. Unit: nodes.
///
/// libp2p's 20 is for records that have to last 48 h; these are renewed three times before they expire.
pub const DHT_REPLICATION: usize = 8;

/// Nodes in one bucket of the routing table: Kademlia's k. Unit: nodes. BitTorrent's DHT has 8 as well.
pub const DHT_BUCKET: usize = DHT_REPLICATION;

/// Interval of refreshes of the routing table. Unit: time.
pub const DHT_REFRESH: Duration = Duration::from_secs(30 * 60);

/// How long a node waits for an address at a relay before it announces itself without one. Unit: time.
///
/// A reservation takes about three round trips from the connection to the relay.
pub const DHT_PROVIDE_DELAY: Duration = Duration::from_secs(1);

/// Dials for lookups at once, and each minute. Unit: dials.
///
/// Joining takes some 30; malicious nodes can cause no more than this.
pub const DHT_DIALS: u8 = 60;

/// Dials for refreshes of the routing table at once, and each minute. Unit: dials.
///
/// Without this limit, a node in a room of 67 that started together dialled all others within half a minute.
pub const DHT_UPKEEP_DIALS: u8 = 4;

/// How long lookups do not dial a peer that could not be reached. Unit: time.
///
/// With 5 of 35 nodes gone, a new node dialled them 37 to 76 times in its first three minutes.
pub const DHT_BACKOFF: Duration = Duration::from_secs(120);

/// Peers that are backed off in this way. Unit: peers, of about 60 bytes. Somewhat more than the dials of that time.
pub const DHT_BACKED_OFF: usize = 256;

const _: () = assert!(
    DHT_BACKED_OFF >= (DHT_DIALS + DHT_UPKEEP_DIALS) as usize * (1 + DHT_BACKOFF.as_secs() as usize / 60)
);

// ---- messages and requests ----------------------------------------------------------------------

/// An answer that is read. Unit: bytes. As in go-libp2p, whose peers have dozens of addresses each.
///
/// It is never held: only [`DHT_CLOSER`] nodes and [`DHT_PROVIDERS_PER_KEY`] providers are kept, with
/// [`DHT_ADDRESSES`] each, which is 60 kB at most.
pub(crate) const DHT_ANSWER_BYTES: usize = 4 * 1024 * 1024;

/// A request that is read. Unit: bytes. It has one peer at most, of which go-libp2p sends 8 KiB and rust-libp2p 16.
pub(crate) const DHT_REQUEST_BYTES: usize = 64 * 1024;

/// A message that is sent. Unit: bytes. rust-libp2p, and so warren 0.2, reads no more than 16 KiB.
pub(crate) const DHT_SENT_BYTES: usize = 16_000;

/// Closer nodes in an answer. Unit: nodes. It is libp2p's k, and so also the nodes that keep a record in the public DHT.
pub(crate) const DHT_CLOSER: usize = 20;

/// Nodes that a path of a query knows and has not asked. Unit: nodes. Half of them may be gone.
pub(crate) const DHT_KNOWN: usize = 2 * DHT_CLOSER;

/// Requests that a path of a query waits for at once. Unit: requests.
pub(crate) const DHT_PATH_REQUESTS: usize = 2;

/// How long a path waits for a node before it asks another one, too. Unit: time. A dial and a request are five round trips.
pub(crate) const DHT_PATIENCE: Duration = Duration::from_secs(3);

/// Requests of this node that are under way; others wait. Unit: requests. With what is kept of their answers, 2 MB at most.
pub const DHT_REQUESTS: usize = 32;

/// Streams of peers that are served at once. Unit: streams. Each holds a request of 2 kB, or an answer that the peer does not
/// read: 2 MB.
pub const DHT_SERVED: usize = 128;

/// Those of one peer. Unit: streams. In a small DHT all its queries ask this node, and older nodes do not wait for the end of
/// an announcement.
pub const DHT_SERVED_PER_PEER: usize = 24;

/// Delay between a new peer in a routing table with fewer than [`DHT_CLOSER`] and a refresh. Unit: time. More may follow.
pub(crate) const DHT_REFRESH_DELAY: Duration = Duration::from_millis(500);

const _: () = assert!(DHT_QUERIES * DHT_PATHS * DHT_PATH_REQUESTS < PENDING_OUTBOUND as usize);

const _: () = assert!(DHT_KEY_BYTES <= ADDRESS_BYTES && DHT_PATHS > 1 && DHT_PATHS < 8);
