//! Limits of connections, of the address book, and of identify and ping.

use std::time::Duration;

use crate::{
    discovery::limits::{HEARSAY_BURST, HEARSAY_NETWORKS},
    limits::{ADDRESS_BYTES, REDIAL_FIRST, REDIAL_MOST},
    relay::limits::CONNECTIONS,
};

/// How long a peer that has yet to confirm the last messages may be silent. Unit: time. At 1 Mbit/s, a window of yamux takes 2 s, and the system's buffer more.
pub const DELIVERY_PING: Duration = Duration::from_secs(10);

/// Addresses for browsers, of this node and of each relay: both transports at twelve IP addresses.
pub const BROWSER_ADDRESSES: usize = 24;

/// Bytes that they have in an identify message, beside what other addresses leave of [`IDENTIFY_ADDRESS_BYTES`].
pub const BROWSER_ADDRESS_BYTES: usize = 512;

/// [`PING_INTERVAL`] for a browser. A page that misses two pings has slept for a week, and loses its connection.
pub const BROWSER_PING_INTERVAL: Duration = Duration::from_secs(7 * 24 * 3600);

/// Longest time between two dials of a bootstrap peer while every room has neighbours. Unit: time.
///
/// It also holds on a metered line. An unanswered QUIC dial may cost a datagram of 1,200 bytes.
pub const REDIAL_STEADY: Duration = Duration::from_secs(10 * 60);

const _: () = assert!(REDIAL_STEADY.as_secs() > REDIAL_MOST.as_secs());

// ---- connections --------------------------------------------------------------------------------

/// Connections to one peer: simultaneous dials make two, as many through relays, and the direct connection that
/// replaces those may be two as well.
pub const CONNECTIONS_PER_PEER: u32 = 5;

/// Connections above the limit that are being closed, since another network has a better right to their place. A peer that
/// does not read can delay that until `TCP_UNACKED`.
pub const CLOSING_CONNECTIONS: usize = 32;

/// Interval of pings on a connection. The first one is sent at once and measures the round-trip time. The transports
/// detect dead links, see `DEAD_LINK`; later pings detect a peer whose program hangs while its machine still
/// acknowledges what TCP sends. With the pong and what QUIC adds, a ping wakes each end three times, so they are rare.
pub const PING_INTERVAL: Duration = Duration::from_secs(120);

/// The same over QUIC, whose keep-alive detects a program that hangs, and on a metered line. Unit: time.
pub(crate) const RARE_PING_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// How long a ping may take.
pub const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// How long opening a stream may take; libp2p-swarm's default, which the ping protocol does not change.
pub const PING_STREAM: Duration = Duration::from_secs(10);

/// Likewise: a peer that hangs behind a working link is noticed within this, with QUIC within `DEAD_LINK`. libp2p's
/// ping does not report the first failure, waits for [`PING_INTERVAL`] again, and then opens a new stream, for which
/// the swarm gives it [`PING_STREAM`].
pub const HUNG_PEER: Duration = Duration::from_secs(260);

const _: () = assert!(
    2 * PING_INTERVAL.as_secs() + PING_TIMEOUT.as_secs() + PING_STREAM.as_secs() < HUNG_PEER.as_secs()
);

/// How long a connection that may have died has to answer a ping, beside four round trips: TCP repeats a lost packet three
/// times within this. Unit: time. One that is closed wrongly costs another one.
pub const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// Checks in progress. Unit: streams, each with a task.
pub const CHECKS_AT_ONCE: usize = 32;

/// Peer IDs that two nodes share, of which the log was told. Unit: peers, of 40 bytes.
pub const SAME_KEY_PEERS: usize = 16;

/// Reports of such peer IDs in progress. Unit: streams, each with a task.
pub const SAME_KEY_REPORTS: usize = 4;

/// Interval of identify exchanges on a long-lived connection; changes of address are pushed at once.
pub const IDENTIFY_INTERVAL: Duration = Duration::from_secs(30 * 60);

/// Bytes of this node's addresses in an identify message, the best ones: some 150 of IPv4. Peers keep [`BOOK_ADDRESSES`].
pub const IDENTIFY_ADDRESS_BYTES: usize = 2048;

/// Bytes of an identify message that rust-libp2p and warren 0.2 read. A longer one is dropped as a whole.
pub const IDENTIFY_BYTES: usize = 4096;

const _: () = assert!(IDENTIFY_ADDRESS_BYTES >= BOOK_ADDRESSES * (ADDRESS_BYTES + 3));

/// A connection must have lasted this long for the delay to start over after its loss.
pub const REDIAL_SETTLED: Duration = Duration::from_secs(30);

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

/// The delay after [`BOOK_TRIES`] failed dials of a peer that calls by itself when it returns, or on a metered line. Unit: time.
pub(crate) const BOOK_REDIAL_ABSENT: Duration = Duration::from_secs(2 * 60 * 60);

/// A new address from the operator or from the LAN cuts a delay short, but not below this time after the last try.
/// Unit: time. It limits how often a malicious machine in the LAN can make us dial the neighbours.
pub const BOOK_REDIAL_LEAST: Duration = Duration::from_secs(10);

/// Addresses of one peer that are dialled at once. Unit: addresses. A wrong one costs its owner a packet or two.
pub const DIAL_ADDRESSES: usize = 8;

/// Hosts that `--mainline-node` may name. Unit: hosts.
pub const MAINLINE_HOST_NAMES: usize = 16;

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

// ---- identify and ping --------------------------------------------------------------------------

/// One message of identify that this node reads. Unit: bytes. go-libp2p has the same limit.
pub(crate) const IDENTIFY_READ_BYTES: usize = 8 * 1024;

/// Messages on one stream of identify, as in go-libp2p.
pub(crate) const IDENTIFY_MESSAGES: usize = 10;

/// What is kept of a peer's addresses, and also of its protocols. Unit: bytes. Some 340 addresses of IPv4.
pub(crate) const IDENTIFY_LIST_BYTES: usize = 8 * 1024;

/// What each item counts for there beside its length. Unit: bytes.
pub(crate) const IDENTIFY_ITEM_BYTES: usize = 16;

/// How long sending or receiving one message of identify may take. Unit: time.
pub(crate) const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(60);

/// Streams of one connection that this node answers pings on, and also reads pushes from, and identifies itself on.
/// libp2p's specification of ping has this number.
pub(crate) const UPKEEP_STREAMS: usize = 2;
