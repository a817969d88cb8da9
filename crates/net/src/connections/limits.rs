//! Limits of connections, of the address book, and of identify and ping.

use std::time::Duration;

use crate::{
    discovery::limits::{HEARSAY_BURST, HEARSAY_NETWORKS},
    limits::{ADDRESS_BYTES, REDIAL_FIRST, REDIAL_MOST},
    relay::limits::CONNECTIONS,
};

/// Timeout of the ping that is sent behind the last messages to a peer, and whose answer confirms them. It is
/// long because the ping waits for that data: at 1 Mbit/s, a yamux window takes 2 s, and the system's buffer
/// takes longer.
pub const DELIVERY_PING: Duration = Duration::from_secs(10);

/// Maximum number of browser addresses of this node, and of each relay: both transports at twelve IP
/// addresses.
pub const BROWSER_ADDRESSES: usize = 24;

/// Bytes reserved for browser addresses in an identify message, in addition to the unused part of
/// [`IDENTIFY_ADDRESS_BYTES`].
pub const BROWSER_ADDRESS_BYTES: usize = 512;

/// [`PING_INTERVAL`] for a browser. A page that misses two pings has slept for a week, and loses its connection.
pub const BROWSER_PING_INTERVAL: Duration = Duration::from_secs(7 * 24 * 3600);

/// Maximum delay between dials of a bootstrap peer while every topic has neighbours.
///
/// It also applies on a metered link. An unanswered QUIC dial may cost a datagram of 1,200 bytes.
pub const REDIAL_STEADY: Duration = Duration::from_secs(10 * 60);

const _: () = assert!(REDIAL_STEADY.as_secs() > REDIAL_MOST.as_secs());

// ---- connections --------------------------------------------------------------------------------

/// Maximum number of connections to one peer. Simultaneous dials make two, also through relays, and the
/// direct connection that replaces those may be duplicated as well.
pub const CONNECTIONS_PER_PEER: u32 = 5;

/// Maximum number of connections above the node's connection limit. Such an excess lasts while connections
/// are being closed to make room for peers of another IP network. A peer that does not read can delay the
/// close until the TCP timeout `TCP_UNACKED`.
pub const CLOSING_CONNECTIONS: usize = 32;

/// Interval of pings on a connection. The first one is sent at once and measures the round-trip time. The transports
/// detect dead links, see `DEAD_LINK`; later pings detect a peer whose program hangs while its machine still
/// acknowledges what TCP sends. With the pong and what QUIC adds, a ping wakes each end three times, so they are rare.
pub const PING_INTERVAL: Duration = Duration::from_secs(120);

/// Interval of pings on a metered link, and over QUIC, whose keep-alive already detects a hung program.
pub(crate) const RARE_PING_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// How long a ping may take.
pub const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// How long opening a stream may take; libp2p-swarm's default, which the ping protocol does not change.
pub const PING_STREAM: Duration = Duration::from_secs(10);

/// Time within which a hung peer behind a working link is detected; with QUIC, `DEAD_LINK` applies. libp2p's
/// ping does not report the first failure, waits for [`PING_INTERVAL`] again, and then opens a new stream,
/// which may take [`PING_STREAM`].
pub const HUNG_PEER: Duration = Duration::from_secs(260);

const _: () = assert!(
    2 * PING_INTERVAL.as_secs() + PING_TIMEOUT.as_secs() + PING_STREAM.as_secs() < HUNG_PEER.as_secs()
);

/// Timeout of a liveness check, in addition to four round trips. TCP retransmits a lost packet three times
/// within it. A false alarm costs a new connection.
pub const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum number of concurrent liveness checks. Each has a stream and a task.
pub const CHECKS_AT_ONCE: usize = 32;

/// Number of peer IDs for which this node remembers that it has logged that two running nodes use the same
/// key (see `same_key.rs`). Each takes 40 bytes.
pub const SAME_KEY_PEERS: usize = 16;

/// Maximum number of concurrent reports that two nodes use the same key. Each has a stream and a task.
pub const SAME_KEY_REPORTS: usize = 4;

/// Interval of identify exchanges on a long-lived connection; changes of address are pushed at once.
pub const IDENTIFY_INTERVAL: Duration = Duration::from_secs(30 * 60);

/// Maximum size of this node's addresses in an identify message: about 150 IPv4 addresses. Peers keep
/// [`BOOK_ADDRESSES`].
pub const IDENTIFY_ADDRESS_BYTES: usize = 2048;

/// Maximum size of an identify message that rust-libp2p accepts. It drops a longer one entirely.
pub const IDENTIFY_BYTES: usize = 4096;

const _: () = assert!(IDENTIFY_ADDRESS_BYTES >= BOOK_ADDRESSES * (ADDRESS_BYTES + 3));

/// How long a connection must have lasted for its close to reset the back-off between dials of that peer.
pub const REDIAL_SETTLED: Duration = Duration::from_secs(30);

// ---- address book, pruning and admission --------------------------------------------------------

/// Maximum number of peers in the address book, including connected ones. With 8 addresses of about 120 bytes
/// each, that is 500 kB.
pub const BOOK_PEERS: usize = 512;

/// Maximum number of addresses kept for one peer: QUIC and TCP, IPv4 and IPv6, in the LAN and outside.
pub const BOOK_ADDRESSES: usize = 8;

/// Maximum number of a peer's addresses that only third parties reported, which leaves room for those that it
/// reports itself. It allows two relays, and QUIC and TCP over both IP families.
pub const BOOK_THIRD_PARTY_ADDRESSES: usize = 6;

/// Maximum number of a peer's addresses that are kept because a dial succeeded, which leaves room for new
/// addresses.
pub const BOOK_REACHED_ADDRESSES: usize = 4;

/// Maximum number of peers in the book that only the DHT reported.
pub const BOOK_DHT_PEERS: usize = 128;

/// Maximum number of peers in the book whose best source is mDNS. Any machine in the LAN can invent them.
pub const BOOK_MDNS_PEERS: usize = 64;

/// Maximum number of peers in the book whose best source is their own gossip announcement. Anybody can create
/// keys, and so invent such peers.
pub const BOOK_MEMBER_PEERS: usize = 128;

/// Maximum number of peers in the book whose best source is identify on an inbound connection.
pub const BOOK_IDENTIFY_PEERS: usize = 128;

/// Maximum number of peers that only the DHT reported and whose addresses are all in one IPv4 /24 or IPv6
/// /48.
///
/// The owner of such a network can invent any number of peers. Our own networks are exempt.
pub const BOOK_PREFIX_PEERS: usize = 4;

/// Number of consecutive failed dials after which an address that never worked is forgotten.
///
/// With the back-off between dials, that takes two minutes. An address that worked once, in this run or an
/// earlier one, stays: our own link may be down.
pub const BOOK_TRIES: u32 = 7;

/// Number of consecutive failed dials after which an address is sorted behind those that failed less often.
pub const BOOK_DEMOTE_AFTER: u32 = 3;

/// Maximum of the back-off between dials of a peer in the book, which starts at [`REDIAL_FIRST`] and doubles.
pub const BOOK_REDIAL_MOST: Duration = Duration::from_secs(5 * 60);

/// Minimum delay after a failed dial, even if the operator or the LAN supplies a new address. It limits how
/// often a malicious machine in the LAN can make this node dial other machines there.
pub const BOOK_REDIAL_LEAST: Duration = Duration::from_secs(10);

/// Maximum number of a peer's addresses that are dialled at once. A wrong address costs its owner a packet or
/// two.
pub const DIAL_ADDRESSES: usize = 8;

/// Maximum number of hosts given with `--mainline-node`.
pub const MAINLINE_HOST_NAMES: usize = 16;

const _: () = assert!(HEARSAY_NETWORKS >= BOOK_PEERS && HEARSAY_BURST >= BOOK_TRIES);

/// Maximum number of peers in the saved address book. It is enough if one of them is reachable when this node
/// starts again.
pub const SAVED_PEERS: usize = 64;

/// Maximum number of addresses saved for one peer.
pub const SAVED_ADDRESSES: usize = 4;

/// Maximum number of peers in one IPv4 /24 or IPv6 /48 that are saved ahead of peers in other networks.
pub const SAVED_PREFIX_PEERS: usize = 8;

/// Maximum number of bytes read from the saved address book. The longest lines written have about 300.
pub const SAVED_FILE_BYTES: u64 = 96 * 1024;

/// Time from the first change worth saving to the first save: a node that crashes at once loses little.
pub const SAVE_FIRST: Duration = Duration::from_secs(60);

/// Minimum interval between saves, except at a clean shutdown and for a new peer that the user has named or
/// that is a permanent member. It limits flash wear to 48 small writes a day.
pub const SAVE_EVERY: Duration = Duration::from_secs(30 * 60);

/// Number of connections above which pruning starts.
pub const CONNECTIONS_HIGH: usize = 80;

/// Number of connections at which pruning stops. The gap leaves room for new peers until the next round.
pub const CONNECTIONS_LOW: usize = 64;

/// Minimum age of a connection before it can be pruned, so that it has time to prove useful.
pub const CONNECTION_YOUNG: Duration = Duration::from_secs(10);

/// Number of neighbours in a topic above which outbound connections are pruned, except those to mesh peers.
///
/// That is enough for a mesh, and as many again for gossip. DHT lookups dial the peers near a key, and in a
/// room of 67 nodes these were all of them: 66 connections on each node, which cost more than all messages.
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

/// Maximum size of a received identify message. go-libp2p has the same limit.
pub(crate) const IDENTIFY_READ_BYTES: usize = 8 * 1024;

/// Maximum number of bytes kept of a peer's address list, and of its protocol list: about 340 IPv4 addresses.
pub(crate) const IDENTIFY_LIST_BYTES: usize = 8 * 1024;

/// Overhead in bytes that each list item counts for, in addition to its length.
pub(crate) const IDENTIFY_ITEM_BYTES: usize = 16;
