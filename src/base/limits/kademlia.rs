//! Limits of the messages and requests of Kademlia. Those of its table and its schedule are in `discovery`.

use std::time::Duration;

use super::*;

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
pub(crate) const DHT_REQUESTS: usize = 32;

/// Streams of peers that are served at once. Unit: streams. Each holds a request of 2 kB, or an answer that the peer does not
/// read: 2 MB.
pub(crate) const DHT_SERVED: usize = 128;

/// Those of one peer. Unit: streams. In a small DHT all its queries ask this node, and older nodes do not wait for the end of
/// an announcement.
pub(crate) const DHT_SERVED_PER_PEER: usize = 24;

/// Delay between a new peer in a routing table with fewer than [`DHT_CLOSER`] and a refresh. Unit: time. More may follow.
pub(crate) const DHT_REFRESH_DELAY: Duration = Duration::from_millis(500);

const _: () = assert!(DHT_QUERIES * DHT_PATHS * DHT_PATH_REQUESTS < PENDING_OUTBOUND as usize);
const _: () = assert!(DHT_KEY_BYTES <= ADDRESS_BYTES && DHT_PATHS > 1 && DHT_PATHS < 8);
