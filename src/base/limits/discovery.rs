//! Limits of peer discovery and of the connections that a node keeps.

use std::time::Duration;

use super::*;

// ---- DHT ----------------------------------------------------------------------------------------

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
/// A room needs some [`ROOM_NEIGHBOURS`]; the others replace those that have left by then.
pub const DHT_PROVIDERS_PER_KEY: usize = 32;

/// Keys for which this node keeps a record of one provider. Unit: keys. As many as the provider may have rooms.
pub const DHT_KEYS_PER_PROVIDER: usize = ROOMS;

/// Bytes of a key: a multihash of SHA-256 has 34, one of SHA-512 66.
pub const DHT_KEY_BYTES: usize = 72;

/// How long a record is kept unless it is renewed. Unit: time.
///
/// Members come and go: one that left is dialled in vain for this long.
pub const DHT_RECORD_TTL: Duration = Duration::from_secs(60 * 60);

/// Delay between the first two announcements of a room; it doubles each time ... Unit: time.
///
/// An announcement dials those of the [`DHT_REPLICATION`] nodes that are not neighbours: 60 kB. While the node still
/// discovers the DHT, it announces again anyway whenever the number of known nodes has doubled.
pub const DHT_PROVIDE_FIRST: Duration = Duration::from_secs(5 * 60);

/// ... up to this. Unit: time. Two renewals may be lost before the record expires.
pub const DHT_PROVIDE_MOST: Duration = Duration::from_secs(20 * 60);

/// Delay between the first two lookups of a room that has too few neighbours; it doubles each time ... Unit: time.
pub const DHT_LOOKUP_FIRST: Duration = Duration::from_secs(2);

/// ... up to this. Unit: time. A lookup asks about ten nodes, most of which have to be dialled for it: 60 kB.
pub const DHT_LOOKUP_MOST: Duration = Duration::from_secs(10 * 60);

/// A room that has enough neighbours is announced and looked up again no sooner than this, even if the number of known
/// nodes has doubled or this node has new addresses. Unit: time; a random part of up to a half is added or taken off.
///
/// Each time dials up to 24 nodes. When 67 nodes start together, the DHT that each knows doubles six times in half a
/// minute, and the addresses of each change twice. Its members learn new addresses by gossip.
pub const DHT_STEADY: Duration = Duration::from_secs(120);

/// Delay between two lookups of a room that has enough neighbours. Unit: time.
///
/// How long a room may stay split in two parts that do not know of each other.
pub const DHT_LOOKUP_SATISFIED: Duration = Duration::from_secs(20 * 60);

/// Queries for rooms in progress. Unit: queries, each with [`DHT_PATHS`] paths.
pub const DHT_QUERIES: usize = 4;

/// Queries for rooms that start in a row. Unit: queries, each of which opens up to two streams to a peer. In a small DHT they
/// all go to one peer and end at once, and that peer ends the connection beyond [`STREAM_BURST`].
pub(crate) const DHT_QUERY_BURST: u32 = 12;

/// The time after which one more starts. That is a fifth of the streams that a peer accepts.
pub(crate) const DHT_QUERY_PACE: Duration = STREAM_INTERVAL.saturating_mul(10);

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

/// Providers that `discovery::kad::Behaviour` remembers while lookups run. Unit: peers, 39 bytes each.
pub const DHT_FOUND: usize = DHT_QUERIES * DHT_PROVIDERS_PER_KEY;

/// A node whose addresses have changed announces itself again, but not more often than this. Unit: time.
///
/// The addresses of a relay or an interface change within milliseconds of each other.
pub const DHT_PROVIDE_LEAST: Duration = Duration::from_millis(500);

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
const _: () = assert!(DHT_PROVIDE_MOST.as_secs() * 3 <= DHT_RECORD_TTL.as_secs());
const _: () = assert!(DHT_LOOKUP_FIRST.as_secs() < DHT_LOOKUP_MOST.as_secs());
const _: () = assert!(3 * DHT_STEADY.as_secs() / 2 < DHT_PROVIDE_FIRST.as_secs());
const _: () = assert!(DHT_PROVIDERS_PER_KEY > 4 * ROOM_NEIGHBOURS);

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

/// Longest time between two dials of a bootstrap peer while every room has neighbours. Unit: time.
///
/// An unanswered QUIC dial is five datagrams of 1,200 bytes: every minute, that was half of an idle node's traffic.
pub const REDIAL_STEADY: Duration = Duration::from_secs(10 * 60);

const _: () = assert!(REDIAL_STEADY.as_secs() > REDIAL_MOST.as_secs());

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

/// Connections wanted while a room has no known members: any peer may lead to them. Unit: peers.
pub const UNDER_CONNECTED: usize = 8;

/// How long a connection is kept that this node dialled to a peer without a common room. Unit: time.
///
/// Long enough for identify, subscriptions and a lookup that asks the peer again; keeping a connection until the next
/// lookup costs more than dialling again.
pub const UNUSED_PEER: Duration = Duration::from_secs(60);

/// Addresses in a member's presence announcement. Unit: addresses.
pub const PRESENCE_ADDRESSES: usize = 8;

const _: () = assert!(SILENT_CANDIDATE.as_secs() > PRESENCE_INTERVAL.as_secs() + PRESENCE_DELAY.as_secs());
const _: () = assert!(CANDIDATE_DIALS + DHT_QUERIES * DHT_PATHS <= PENDING_OUTBOUND as usize);
const _: () = assert!(CANDIDATES > DHT_PROVIDERS_PER_KEY);

// ---- address book, pruning and admission --------------------------------------------------------

/// Peers in the address book, connected ones included. Unit: peers. At 8 addresses of about 120 bytes: 500 kB.
pub const BOOK_PEERS: usize = 512;

/// Of the peers that have been away for so long, the book keeps [`SAVED_PEERS`]. It is more than a weekend.
pub(crate) const BOOK_AGE: Duration = Duration::from_secs(3 * 24 * 60 * 60);

/// Addresses kept of one peer: QUIC and TCP, IPv4 and IPv6, in the LAN and outside. Unit: addresses.
pub const BOOK_ADDRESSES: usize = 8;

/// Those among them that only third parties reported, so that the peer's own addresses find room. Unit: addresses. Two
/// relays, and QUIC and TCP over both families.
pub const BOOK_THIRD_PARTY_ADDRESSES: usize = 6;

/// Those among them that a dial has reached, so that new addresses find room. Unit: addresses.
pub const BOOK_REACHED_ADDRESSES: usize = 4;

/// Longest address that is kept. Unit: bytes, binary. A circuit through an IPv6 relay over QUIC has 72.
pub const ADDRESS_BYTES: usize = 128;

/// Peers of the book that only the DHT reported. Unit: peers.
pub const BOOK_DHT_PEERS: usize = 128;

/// Peers of the book whose best source is mDNS. Unit: peers. Any machine in the LAN can invent them.
pub const BOOK_MDNS_PEERS: usize = 64;

/// Peers of the book whose best source is their own announcement by gossip. Unit: peers. Keys cost nothing.
pub const BOOK_MEMBER_PEERS: usize = 128;

/// Peers of the book whose best source is identify on an inbound connection. Unit: peers.
pub const BOOK_IDENTIFY_PEERS: usize = 128;

/// Peers that only the DHT reported and whose addresses are all in one IPv4 /24 or IPv6 /48. Unit: peers.
///
/// The owner of such a network can invent any number of peers. Our own networks are exempt.
pub const BOOK_PREFIX_PEERS: usize = 4;

/// Failed dials in a row after which an address that never worked is forgotten. Unit: dials.
///
/// With the delays below these are two minutes. An address that worked once, in this run or an earlier one, stays: our
/// own link may be down.
pub const BOOK_TRIES: u32 = 7;

/// Failed dials in a row after which an address is sorted behind those that failed less often. Unit: dials.
pub const BOOK_DEMOTE_AFTER: u32 = 3;

/// The delay between dials of a peer in the book starts with [`REDIAL_FIRST`], doubles, and ends with this. Unit: time.
pub const BOOK_REDIAL_MOST: Duration = Duration::from_secs(5 * 60);

/// A new address from the operator or from the LAN cuts a delay short, but not below this time after the last try.
/// Unit: time. It limits how often a malicious machine in the LAN can make us dial the neighbours.
pub const BOOK_REDIAL_LEAST: Duration = Duration::from_secs(10);

/// Addresses of one peer that are dialled at once. Unit: addresses. A wrong one costs its owner a packet or two.
pub const DIAL_ADDRESSES: usize = 8;

/// Dials at addresses known from hearsay in an IPv4 /24 or IPv6 /48 that never answered: this many at once ... Unit: dials.
///
/// Each costs the owner of the network five datagrams of 1,200 bytes and four packets of TCP, from each node that learns of
/// the address. An honest peer that is alone there has all its [`BOOK_TRIES`].
pub const HEARSAY_BURST: u32 = 7;

/// ... and one more after this: ten in the first hour. Unit: time.
pub const HEARSAY_PACE: Duration = Duration::from_secs(20 * 60);

/// Addresses that such a dial tries there: QUIC and TCP. Unit: addresses.
pub const HEARSAY_ADDRESSES: usize = 2;

/// Networks that are remembered because they have answered, and as many because they have not. Unit: networks, of 40 bytes.
pub const HEARSAY_NETWORKS: usize = 512;

/// Hosts that `--mainline-node` may name. Unit: hosts.
pub(crate) const MAINLINE_HOST_NAMES: usize = 16;

const _: () = assert!(HEARSAY_BURST as u64 + 3600 / HEARSAY_PACE.as_secs() <= 10);
const _: () = assert!(HEARSAY_NETWORKS >= BOOK_PEERS && HEARSAY_BURST >= BOOK_TRIES);

/// Peers in the saved address book. Unit: peers. One of them has to be reachable when a router comes back.
pub const SAVED_PEERS: usize = 64;

/// Addresses saved of one peer. Unit: addresses.
pub const SAVED_ADDRESSES: usize = 4;

/// Peers of one IPv4 /24 or IPv6 /48 that are saved before peers of other networks. Unit: peers.
pub const SAVED_PREFIX_PEERS: usize = 8;

/// Bytes of the saved address book that are read. Unit: bytes. The longest lines we write have about 300.
pub const SAVED_FILE_BYTES: u64 = 96 * 1024;

/// Time from the first change worth saving to the first save: a node that crashes at once loses little.
pub const SAVE_FIRST: Duration = Duration::from_secs(60);

/// The least time between two saves, except at a clean shutdown. Unit: time. Flash wears out: 48 small writes a day.
pub const SAVE_EVERY: Duration = Duration::from_secs(30 * 60);

/// Above this number of connections, some are pruned ... Unit: connections.
pub const CONNECTIONS_HIGH: usize = 80;

/// ... down to this one. Unit: connections. The difference is room for new peers until the next round.
pub const CONNECTIONS_LOW: usize = 64;

/// A connection is not pruned before it has lasted this long, so that its use can show. Unit: time.
pub const CONNECTION_YOUNG: Duration = Duration::from_secs(10);

/// Neighbours in a room above which connections that we dialled are pruned, except to peers of its mesh. Unit: peers.
///
/// A mesh, and as many again for gossip. Lookups dial the peers near a key, and in a room of 67 these were all: 66
/// connections on each node, which cost more than all messages.
pub const ROOM_LINKS: usize = 12;

const _: () = assert!(ROOM_LINKS >= 2 * ROOM_NEIGHBOURS && ROOM_LINKS < CONNECTIONS_LOW);

/// How long the kernel may take for a list of our addresses. Unit: time. It takes microseconds; this is for a kernel
/// that drops the request.
pub const NETLINK_TIMEOUT: Duration = Duration::from_millis(100);

/// Parts of a list of addresses or routes that are read; the rest is left out. Unit: datagrams of up to
/// [`NETLINK_BYTES`], about 100 addresses or routes each.
///
/// So 100,000 routes, which take 0.1 s. The default route of IPv4 comes first.
pub const NETLINK_ANSWERS: u32 = 1024;

/// How often such a list is requested while it changes. The last one counts as it is.
pub const NETLINK_DUMPS: u32 = 3;

/// Interval of lookups on a machine that does not report changes of its addresses and routes. Unit: time.
pub const NETLINK_POLL: Duration = Duration::from_secs(10);

const _: () = assert!(
    BOOK_DHT_PEERS + BOOK_MDNS_PEERS + BOOK_MEMBER_PEERS + BOOK_IDENTIFY_PEERS + SAVED_PEERS <= BOOK_PEERS
);
const _: () = assert!(BOOK_PEERS > 4 * CONNECTIONS as usize && BOOK_PREFIX_PEERS < BOOK_DHT_PEERS);
const _: () = assert!(BOOK_THIRD_PARTY_ADDRESSES < BOOK_ADDRESSES && DIAL_ADDRESSES <= BOOK_ADDRESSES);
const _: () = assert!(BOOK_THIRD_PARTY_ADDRESSES < DIAL_ADDRESSES && BOOK_REACHED_ADDRESSES < DIAL_ADDRESSES);
const _: () = assert!(SAVED_ADDRESSES <= DIAL_ADDRESSES && SAVED_PREFIX_PEERS < SAVED_PEERS);
const _: () = assert!(SAVED_FILE_BYTES as usize >= 300 * SAVED_PEERS * SAVED_ADDRESSES);
const _: () =
    assert!(BOOK_DEMOTE_AFTER < BOOK_TRIES && REDIAL_FIRST.as_millis() < BOOK_REDIAL_MOST.as_millis());
const _: () = assert!(CONNECTIONS_LOW < CONNECTIONS_HIGH && CONNECTIONS_HIGH < CONNECTIONS as usize);

// ---- mDNS ---------------------------------------------------------------------------------------

/// Segments on which mDNS runs: an interface with an IP family, each with a socket. Unit: sockets.
///
/// A router has a few. Docker makes 31 networks before it needs to be configured. Of more than these and the LAN, those in
/// use have it, and the others take turns.
pub const MDNS_SEGMENTS: usize = 64;

/// How long a segment without other machines has mDNS while others wait. Unit: time.
///
/// Several queries are sent and answered in that time.
pub const MDNS_TURN: Duration = Duration::from_secs(10);

/// Bytes of a datagram that we send. Unit: bytes.
///
/// The least MTU of IPv6 (1,280) less the headers of IPv6 and UDP: it is never fragmented, in either family and over
/// any Wi-Fi. Eight addresses fit.
pub const MDNS_DATAGRAM_BYTES: usize = 1280 - 40 - 8;

/// Bytes of a datagram that is too long to be read. go-libp2p lists the addresses of all its interfaces in one, about
/// 110 bytes each, whatever RFC 6762 allows.
pub const MDNS_RECEIVE_BYTES: usize = 32 * 1024;

/// Addresses that we announce on one segment. Unit: addresses. TCP and QUIC at four of them.
pub const MDNS_OWN_ADDRESSES: usize = 8;

/// Addresses remembered of one peer. Unit: addresses.
pub const MDNS_PEER_ADDRESSES: usize = 8;

/// Peers remembered. Unit: peers, of about 1 kB with all their addresses: 256 kB.
pub const MDNS_PEERS: usize = 256;

/// Peers remembered from one source address. Unit: peers. So many nodes may share a machine.
pub const MDNS_PEERS_PER_SOURCE: usize = 16;

/// Source addresses with a rate limit of their own. Unit: addresses. All others share one.
pub const MDNS_SOURCES: usize = 64;

/// A source that was silent for this long makes room for another. Unit: time.
pub const MDNS_SOURCE_SILENCE: Duration = Duration::from_secs(60);

/// Datagrams of one source that are read: this many at once ...
pub const MDNS_SOURCE_BURST: u32 = 40;

/// ... and one more each time this has passed, 20 per second. A home's busiest device sends fewer. Unit: time.
pub const MDNS_SOURCE_PACE: Duration = Duration::from_millis(50);

/// New peers that one source can announce: this many at once, for a machine that starts many nodes ...
pub const MDNS_NEW_BURST: u32 = 32;

/// ... and one more each time this has passed. Each may cost a dial: six a second, if all [`MDNS_SOURCES`] lie.
pub const MDNS_NEW_PACE: Duration = Duration::from_secs(10);

/// Unicast answers to plain DNS resolvers on one segment: this many at once ...
pub const MDNS_LEGACY_BURST: u32 = 5;

/// ... and one more each time this has passed. Their source may be forged, so this is what an attacker can make us send
/// to a third party: 6 kB/s. Unit: time.
pub const MDNS_LEGACY_PACE: Duration = Duration::from_millis(200);

/// Datagrams received before the rest of the node runs. Unit: datagrams.
pub const MDNS_DATAGRAMS_PER_TURN: usize = 32;

/// Datagrams received from all segments: this many at once ...
pub const MDNS_READ_BURST: u32 = 1000;

/// ... and one more each time this has passed, 5,000 per second: a small part of a router's CPU time. Unit: time.
pub const MDNS_READ_PACE: Duration = Duration::from_micros(200);

/// Pause of receiving when there are more; datagrams that the kernel cannot keep are lost. Unit: time.
///
/// The kernel's buffer holds about 200 datagrams, fewer than are allowed after the pause, so the rate is kept.
pub const MDNS_READ_REST: Duration = Duration::from_millis(50);

/// Datagrams queued for sending. Unit: datagrams. One query, one answer and the unicast answers of each segment.
pub const MDNS_TRANSMITS: usize = MDNS_SEGMENTS * (2 + MDNS_LEGACY_BURST as usize);

/// Delay between the first two queries (RFC 6762, section 5.2, requires at least one second) ...
pub const MDNS_QUERY_FIRST: Duration = Duration::from_secs(1);

/// ... growing by this factor each time; the section requires at least two. They are sent after 0, 1, 4, 13, 40 s ...
pub const MDNS_QUERY_GROWTH: u32 = 3;

/// ... and at last once in this time. Unit: time. Upstream libp2p has the same, and a record lives a minute longer.
pub const MDNS_QUERY_MOST: Duration = Duration::from_secs(5 * 60);

/// A query whose delay has grown to this is skipped when another node asks the same. Unit: time.
pub const MDNS_QUERY_SHARED: Duration = Duration::from_secs(60);

/// The TTL of our announcements. Unit: time. Upstream libp2p has the same.
pub const MDNS_TTL: Duration = Duration::from_secs(6 * 60);

/// Upper limit of the TTL of a peer's announcement, whatever it contains. Unit: time.
pub const MDNS_TTL_MOST: Duration = Duration::from_secs(60 * 60);

/// Lower limit, except for a goodbye: a shorter one is of no use for a peer that has to be dialled. Unit: time.
pub const MDNS_TTL_LEAST: Duration = Duration::from_secs(60);

/// The same record is multicast once in this time (RFC 6762, section 6), and a goodbye takes effect after it (section
/// 10.1). Unit: time.
pub const MDNS_ANSWER_PACE: Duration = Duration::from_secs(1);

/// Shortest and longest random delay of a query, and of an answer that several nodes may give (RFC 6762, sections 5.2
/// and 6). Unit: time.
pub const MDNS_DELAY: [Duration; 2] = [Duration::from_millis(20), Duration::from_millis(120)];

/// A segment whose socket could not be opened, or failed, is tried again after this. Unit: time.
pub const MDNS_RETRY: Duration = Duration::from_secs(30);

const _: () = assert!(MDNS_QUERY_GROWTH >= 2 && MDNS_QUERY_FIRST.as_secs() >= 1);
const _: () = assert!(MDNS_QUERY_SHARED.as_secs() < MDNS_QUERY_MOST.as_secs());
const _: () =
    assert!(MDNS_QUERY_MOST.as_secs() < MDNS_TTL.as_secs() && MDNS_TTL.as_secs() <= MDNS_TTL_MOST.as_secs());
const _: () =
    assert!(MDNS_PEERS_PER_SOURCE * 4 <= MDNS_PEERS && MDNS_PEERS_PER_SOURCE <= MDNS_NEW_BURST as usize);
const _: () = assert!(MDNS_DELAY[0].as_millis() < MDNS_DELAY[1].as_millis());
const _: () = assert!(MDNS_DATAGRAM_BYTES < MDNS_RECEIVE_BYTES);

/// The longest time between two dials of a leased peer. Unit: time. Each may cost a request at a relay, which allows six a minute.
pub const LEASE_REDIAL_MOST: Duration = Duration::from_secs(120);

/// Connected relays through which a leased peer is dialled on the chance that it has a reservation there. Unit: relays.
pub const LEASE_RELAYS: usize = 3;

/// Wakers for a leased peer beyond one for each lease. Unit: wakers. Each keeps the memory of a task that may have ended.
pub const LEASE_WAKERS: usize = 8;
