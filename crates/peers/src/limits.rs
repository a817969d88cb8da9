//! Limits on which peers a node looks for, dials and keeps.

use std::time::Duration;

use warren_base::rate_limit::Rate;
use warren_gossip::internal::limits::MESH;
use warren_net::internal::{
    connections::limits::{CHECK_TIMEOUT, CONNECTIONS_LOW, ROOM_LINKS},
    discovery::kademlia::limits::{DHT_PATHS, DHT_PROVIDERS_PER_KEY, DHT_QUERIES, DHT_RECORD_TTL},
    limits::PENDING_OUTBOUND,
};

const _: () = assert!(DHT_PROVIDERS_PER_KEY > 4 * ROOM_NEIGHBOURS);

// `MESH` has the usual, the lowest and the highest size of a gossip mesh.
const _: () = assert!(MESH[1] < MESH[0] && MESH[0] <= ROOM_NEIGHBOURS && MESH[2] <= ROOM_LINKS);

// ---- connections --------------------------------------------------------------------------------

/// How long two connections to one peer are both kept, before the worse one may be closed as surplus.
/// Identify and the exchange of subscriptions are done by then.
pub const SURPLUS_GRACE: Duration = Duration::from_secs(5);

/// How long no message must have been sent or received before the worse of two connections is closed, if the
/// peer cannot be asked for lost messages. This is longer than any message is in flight.
pub const SURPLUS_QUIET: Duration = Duration::from_secs(2);

/// Minimum interval between two checks of all connections, each a ping of about 200 bytes. Container hosts
/// add and remove interfaces all the time.
pub(crate) const CHECK_PAUSE: Duration = Duration::from_secs(1);

/// Delay of the check of all connections after a change of the network, since addresses and routes change one
/// after the other.
pub(crate) const CHECK_SETTLE: Duration = Duration::from_millis(250);

/// Minimum interval between two checks of the connections that carry this node's messages, while it sends
/// some. The transports may take `DEAD_LINK` to notice that nothing arrives any more. These checks halve that
/// time.
pub(crate) const TALK_CHECK: Duration = Duration::from_secs(12);

/// Minimum interval between two checks of bootstrap peers and relays while a user asks for their state.
pub(crate) const NAMED_CHECK: Duration = Duration::from_secs(2);

const _: () = assert!(2 * CHECK_TIMEOUT.as_millis() < SURPLUS_GRACE.as_millis());

// ---- dial candidates ----------------------------------------------------------------------------

/// Number of members of a room that a node wants as neighbours. That is one more than the usual size of the
/// room's gossip mesh ([`MESH`]).
pub const ROOM_NEIGHBOURS: usize = 6;

/// Maximum number of dial candidates that are remembered for each room, at about 60 bytes each.
pub const CANDIDATES: usize = 64;

/// How long a peer that is being dialled or is newly connected counts as a neighbour in a room, although it
/// has not subscribed yet. After that, another peer is dialled instead.
///
/// A handshake and a subscription take three round trips.
pub(crate) const PENDING_NEIGHBOUR: Duration = Duration::from_secs(2);

/// How long a peer may be reported as a member of a room without sending a message there, before it is
/// dialled although there are enough neighbours. Its silence may mean that the room is split in two.
///
/// Without this delay, 30 nodes that started together each dialled their whole room, since none had received
/// a message from the others yet. Members announce themselves at most every `PRESENCE_INTERVAL` while
/// others join.
pub const SILENT_CANDIDATE: Duration = Duration::from_secs(30);

/// Maximum number of concurrent dials of candidates.
pub const CANDIDATE_DIALS: usize = 8;

/// Rate limit for dials of candidates while nodes are short of CPU, unless a room is empty. Handshakes and
/// members are late then, and each delay would look like a reason for one more dial.
pub(crate) const STRAINED_DIALS: Rate = Rate { burst: 2, interval: SILENT_CANDIDATE };

/// Number of connections that a node wants while a room has no known members, since any peer may lead to
/// them.
pub(crate) const UNDER_CONNECTED: usize = 8;

/// How long this node keeps a connection that it has dialled to a peer without a common room.
///
/// That is long enough for identify, subscriptions and a lookup that asks the peer again. Keeping a
/// connection until the next lookup costs more than dialling again.
pub(crate) const UNUSED_PEER: Duration = Duration::from_secs(60);

const _: () = assert!(CANDIDATE_DIALS + DHT_QUERIES * DHT_PATHS <= PENDING_OUTBOUND as usize);

const _: () = assert!(CANDIDATES > DHT_PROVIDERS_PER_KEY);

const _: () = assert!(ROOM_LINKS >= 2 * ROOM_NEIGHBOURS && ROOM_LINKS < CONNECTIONS_LOW);

// ---- the Kademlia DHT ---------------------------------------------------------------------------

/// Delay between the first two announcements of a room. It doubles each time, up to [`DHT_PROVIDE_MOST`].
///
/// An announcement goes to `DHT_REPLICATION` nodes, and dials those that are not neighbours, which costs
/// 60 kB. While the node still discovers the DHT, it announces again anyway whenever the number of known
/// nodes has doubled.
pub const DHT_PROVIDE_FIRST: Duration = Duration::from_secs(5 * 60);

/// Maximum delay between two announcements of a room. Two renewals may be lost before the record expires.
pub const DHT_PROVIDE_MOST: Duration = Duration::from_secs(20 * 60);

/// Delay between the first two lookups of a room that has too few neighbours. It doubles each time, up to
/// [`DHT_LOOKUP_MOST`].
pub const DHT_LOOKUP_FIRST: Duration = Duration::from_secs(2);

/// Maximum delay between two lookups of a room that has too few neighbours. A lookup asks about ten nodes,
/// most of which have to be dialled for it, and costs 60 kB.
pub const DHT_LOOKUP_MOST: Duration = Duration::from_secs(10 * 60);

/// Minimum interval between the queries of a room that has enough neighbours, even if the number of known
/// nodes has doubled or this node has new addresses. Each interval is 0.5 to 1.5 times this, at random.
///
/// Each repetition dials up to 24 nodes. When 67 nodes start together, the DHT that each knows doubles six
/// times in half a minute, and the addresses of each change twice. The room's members learn new addresses by
/// gossip.
pub const DHT_STEADY: Duration = Duration::from_secs(120);

/// Delay between two lookups of a room that has enough neighbours.
///
/// This is how long a room may stay split in two parts that do not know of each other.
pub const DHT_LOOKUP_SATISFIED: Duration = Duration::from_secs(20 * 60);

const _: () = assert!(DHT_PROVIDE_MOST.as_secs() * 3 <= DHT_RECORD_TTL.as_secs());

const _: () = assert!(DHT_LOOKUP_FIRST.as_secs() < DHT_LOOKUP_MOST.as_secs());

const _: () = assert!(3 * DHT_STEADY.as_secs() / 2 < DHT_PROVIDE_FIRST.as_secs());

// ---- other paths and pairings -------------------------------------------------------------------

/// For how long a new relayed connection is reported as one that may still become direct. The first attempt
/// and the first guessing of ports have usually ended by then, and later attempts rarely succeed.
pub const PUNCHING_TIME: Duration = Duration::from_secs(10);

/// Maximum number of pairings that are open at once, one for each client. The number is small because a
/// stranger's proof is tried against the code of each open pairing.
pub const PAIRINGS: usize = 4;
