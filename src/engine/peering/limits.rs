//! Limits of the choice of peers to dial and to keep.

use std::time::Duration;

use crate::{
    base::rate_limit::Rate,
    engine::rooms::limits::{PRESENCE_DELAY, PRESENCE_INTERVAL},
    net::{
        connections::limits::{CHECK_TIMEOUT, CONNECTIONS_LOW, ROOM_LINKS},
        discovery::kademlia::limits::{DHT_PATHS, DHT_PROVIDERS_PER_KEY, DHT_QUERIES},
        gossip::limits::MESH,
        limits::PENDING_OUTBOUND,
        relay::limits::RELAY_BURST_PER_PEER,
    },
};

/// Lost peers that get extra dials. Unit: peers. A further one displaces the oldest.
pub(crate) const COMEBACKS: usize = 3;

/// Extra dials of one peer, at most. Unit: dials. They last for two dials that hang.
pub(crate) const COMEBACK_TRIES: u8 = 7;

/// Between two of them. Unit: time.
pub(crate) const COMEBACK_PAUSE: Duration = Duration::from_secs(3);

/// A dial that has lasted this long is taken to hang. Unit: time. A circuit takes some five round trips.
pub(crate) const DIAL_HANGS: Duration = Duration::from_millis(1500);

// A relay still has requests to spare for regular dials.
const _: () = assert!(COMEBACKS * (COMEBACK_TRIES as usize) < RELAY_BURST_PER_PEER as usize);

const _: () = assert!(DHT_PROVIDERS_PER_KEY > 4 * ROOM_NEIGHBOURS);

/// Connected relays through which a leased peer is dialled on the chance that it has a reservation there. Unit: relays.
pub const LEASE_RELAYS: usize = 3;

const _: () = assert!(MESH[1] < MESH[0] && MESH[0] <= ROOM_NEIGHBOURS && MESH[2] <= ROOM_LINKS);

// ---- connections --------------------------------------------------------------------------------

/// How long two connections to one peer are both kept: identify and the exchange of subscriptions are done by then.
pub const SURPLUS_GRACE: Duration = Duration::from_secs(5);

/// How long no message must have been sent or received before the worse of two connections is closed, where the peer
/// cannot be asked for the messages lost by that: longer than any message is in flight.
pub const SURPLUS_QUIET: Duration = Duration::from_secs(2);

/// How long two connections to one peer are both kept while the worse one carries an exchange. A pairing or a direct message
/// takes at most 10 s for each step. Longer exchanges, such as that of a history, go on over the better connection.
pub(crate) const SURPLUS_EXCHANGE: Duration = Duration::from_secs(30);

/// A second connection that carries circuits stays. This is how often a node looks whether they have ended.
pub const SURPLUS_CIRCUIT: Duration = Duration::from_secs(30);

/// The least time between two checks of all connections, each a ping of some 200 bytes. Unit: time. Container hosts add
/// and remove interfaces all the time.
pub const CHECK_PAUSE: Duration = Duration::from_secs(1);

/// Delay of such a check after a change: addresses and routes change one after the other. Unit: time.
pub const CHECK_SETTLE: Duration = Duration::from_millis(250);

/// The least time between two checks of the connections that carry this node's messages, while it sends some. Unit: time. The
/// transports may take `DEAD_LINK` to notice that nothing arrives any more; with this it is half as long.
pub const TALK_CHECK: Duration = Duration::from_secs(12);

/// How long such a check waits for a sign of life on the gossip stream, before it sends a ping, which costs 650 bytes. Unit: time.
/// It is longer than a round trip over a mobile network. The ping has that much less time, so a dead link is noticed as soon.
pub(crate) const TALK_ANSWER: Duration = Duration::from_millis(500);

/// The least time between two checks of bootstrap peers and relays while a user asks for their state. Unit: time.
pub const NAMED_CHECK: Duration = Duration::from_secs(2);

const _: () = assert!(2 * CHECK_TIMEOUT.as_millis() < SURPLUS_GRACE.as_millis());

// ---- dial candidates ----------------------------------------------------------------------------

/// Members of a room that a node wants as neighbours. Unit: peers. One more than its mesh has ([`MESH`]).
pub const ROOM_NEIGHBOURS: usize = 6;

/// Peers remembered per room as dial candidates. Unit: peers, of about 60 bytes.
pub const CANDIDATES: usize = 64;

/// Peers of the local network that a node connects to, whatever rooms they are in. Unit: peers.
pub const LAN_PEERS: usize = 16;

/// Peers of the local network that are remembered. Unit: peers.
pub const LAN_KNOWN: usize = 256;

/// How long a peer of the local network that shares no room with us is not dialled again. Unit: time.
pub const UNUSED_BACKOFF: Duration = Duration::from_secs(15 * 60);

/// How long a peer that is dialled or newly connected counts as a neighbour in a room, although it has not subscribed
/// yet. After that another peer is dialled instead. Unit: time.
///
/// A handshake and a subscription take three round trips.
pub const PENDING_NEIGHBOUR: Duration = Duration::from_secs(2);

/// How long a peer may be reported as a member of a room without a message from it, before it is dialled although there
/// are enough neighbours: the room may be split in two parts. Unit: time.
///
/// When 30 nodes start together, none has received a message of the others yet: each dialled all of its room. Members
/// announce themselves every [`PRESENCE_INTERVAL`] at most while others join.
pub const SILENT_CANDIDATE: Duration = Duration::from_secs(30);

/// Dials of candidates in progress. Unit: dials.
pub const CANDIDATE_DIALS: usize = 8;

/// Dials of candidates while nodes are short of CPU, unless a room is empty. Handshakes and members are late then, and each would
/// look like a reason for one more dial.
pub(crate) const STRAINED_DIALS: Rate = Rate { burst: 2, interval: SILENT_CANDIDATE };

/// Connections wanted while a room has no known members: any peer may lead to them. Unit: peers.
pub const UNDER_CONNECTED: usize = 8;

/// How long a connection is kept that this node dialled to a peer without a common room. Unit: time.
///
/// Long enough for identify, subscriptions and a lookup that asks the peer again; keeping a connection until the next
/// lookup costs more than dialling again.
pub const UNUSED_PEER: Duration = Duration::from_secs(60);

const _: () = assert!(SILENT_CANDIDATE.as_secs() > PRESENCE_INTERVAL.as_secs() + PRESENCE_DELAY.as_secs());

const _: () = assert!(CANDIDATE_DIALS + DHT_QUERIES * DHT_PATHS <= PENDING_OUTBOUND as usize);

const _: () = assert!(CANDIDATES > DHT_PROVIDERS_PER_KEY);

const _: () = assert!(ROOM_LINKS >= 2 * ROOM_NEIGHBOURS && ROOM_LINKS < CONNECTIONS_LOW);
