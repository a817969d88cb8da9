//! Limits of peer discovery.

use std::time::Duration;

/// Maximum burst of dials to reported addresses in an IPv4 /24 or IPv6 /48 that has never answered.
///
/// Each dial costs the owner of the network five datagrams of 1,200 bytes and four TCP packets, from every
/// node that learns of the address. An honest peer that is alone in its network still gets all its
/// `BOOK_TRIES`, the failed dials after which the address book forgets an address that never worked.
pub const HEARSAY_BURST: u32 = 7;

/// Interval between such dials once [`HEARSAY_BURST`] is spent, which makes ten in the first hour.
pub const HEARSAY_PACE: Duration = Duration::from_secs(20 * 60);

/// Maximum burst of hole punches, for room members and paired peers, to a network that has never answered. A
/// home behind a NAT answers nothing else, and several nodes there may restart at once.
pub const HEARSAY_PUNCH_BURST: u32 = 30;

/// Interval between hole punches once [`HEARSAY_PUNCH_BURST`] is spent, so that a member cannot direct
/// unlimited traffic at a third party.
pub const HEARSAY_PUNCH_PACE: Duration = Duration::from_secs(60);

/// Maximum number of addresses that one dial tries in a network that has never answered: QUIC and TCP.
pub const HEARSAY_ADDRESSES: usize = 2;

/// Maximum number of remembered networks that have answered, and of those that have not. Each takes 40 bytes.
pub const HEARSAY_NETWORKS: usize = 512;

const _: () = assert!(HEARSAY_BURST as u64 + 3600 / HEARSAY_PACE.as_secs() <= 10);

/// Maximum number of segments on which mDNS runs. A segment is an interface with one IP family, and has one
/// socket.
///
/// A router has a few segments. Docker creates up to 31 networks in its default configuration. Beyond the
/// limit, segments in use keep their sockets and the others take turns.
pub const MDNS_SEGMENTS: usize = 64;

/// How long mDNS runs on a segment without other machines while other segments wait.
///
/// Several queries are sent and answered in that time.
pub const MDNS_TURN: Duration = Duration::from_secs(10);

/// Maximum size of a sent datagram.
///
/// This is the minimum IPv6 MTU (1,280) less the IPv6 and UDP headers, so it is never fragmented, in either
/// IP family or over Wi-Fi. Eight addresses fit.
pub const MDNS_DATAGRAM_BYTES: usize = 1280 - 40 - 8;

/// Size from which a received datagram is ignored. go-libp2p lists the addresses of all its interfaces in one
/// datagram, at about 110 bytes each, regardless of the limit in RFC 6762.
pub const MDNS_RECEIVE_BYTES: usize = 32 * 1024;

/// Maximum number of addresses announced on one segment: TCP and QUIC at four IP addresses.
pub const MDNS_OWN_ADDRESSES: usize = 8;

/// Maximum number of addresses remembered for one peer.
pub const MDNS_PEER_ADDRESSES: usize = 8;

/// Maximum number of remembered peers. Each takes about 1 kB with all its addresses, 256 kB in total.
pub const MDNS_PEERS: usize = 256;

/// Maximum number of peers remembered from one source address, and so of nodes that can share a machine.
pub const MDNS_PEERS_PER_SOURCE: usize = 16;

/// Maximum number of source addresses with their own rate limit. All others share one.
pub const MDNS_SOURCES: usize = 64;

/// Idle time after which a source's rate limit can be dropped to make room for another.
pub const MDNS_SOURCE_SILENCE: Duration = Duration::from_secs(60);

/// Maximum burst of datagrams processed from one source.
pub const MDNS_SOURCE_BURST: u32 = 40;

/// Interval between datagrams once [`MDNS_SOURCE_BURST`] is spent: 20 per second, more than a home's busiest
/// device sends.
pub const MDNS_SOURCE_PACE: Duration = Duration::from_millis(50);

/// Maximum burst of new peers from one source, which allows for a machine that starts many nodes.
pub const MDNS_NEW_BURST: u32 = 32;

/// Interval between new peers once [`MDNS_NEW_BURST`] is spent. Each may cost a dial: six a second if all
/// [`MDNS_SOURCES`] lie.
pub const MDNS_NEW_PACE: Duration = Duration::from_secs(10);

/// Maximum burst of unicast answers to plain DNS resolvers on one segment.
pub const MDNS_LEGACY_BURST: u32 = 5;

/// Interval between unicast answers once [`MDNS_LEGACY_BURST`] is spent. A query's source may be forged, so
/// this bounds what an attacker can make this node send to a third party: 6 kB/s.
pub const MDNS_LEGACY_PACE: Duration = Duration::from_millis(200);

/// Maximum number of datagrams received before yielding to the rest of the node.
pub const MDNS_DATAGRAMS_PER_TURN: usize = 32;

/// Maximum burst of datagrams received on all segments together.
pub const MDNS_READ_BURST: u32 = 1000;

/// Interval between datagrams once [`MDNS_READ_BURST`] is spent: 5,000 per second, a small part of a router's
/// CPU time.
pub const MDNS_READ_PACE: Duration = Duration::from_micros(200);

/// How long receiving pauses when that rate is exceeded. Datagrams that the kernel cannot buffer are lost.
///
/// The kernel's buffer holds about 200 datagrams, and the pause earns 250 at `MDNS_READ_PACE`. So the backlog
/// can be read at once afterwards, within the rate.
pub const MDNS_READ_REST: Duration = Duration::from_millis(50);

/// Maximum number of datagrams queued for sending: one query, one answer and the unicast answers for each
/// segment.
pub const MDNS_TRANSMITS: usize = MDNS_SEGMENTS * (2 + MDNS_LEGACY_BURST as usize);

/// Delay between the first two queries. RFC 6762, section 5.2, requires at least one second.
pub const MDNS_QUERY_FIRST: Duration = Duration::from_secs(1);

/// Factor by which the delay between queries grows; RFC 6762 requires at least two. Queries are sent after 0,
/// 1, 4, 13 and 40 s, and so on.
pub const MDNS_QUERY_GROWTH: u32 = 3;

/// Maximum delay between queries, as in upstream libp2p. A record lives a minute longer.
pub const MDNS_QUERY_MOST: Duration = Duration::from_secs(5 * 60);

/// Once the delay between queries has grown to this, a query is skipped if another node asks the same
/// question.
pub const MDNS_QUERY_SHARED: Duration = Duration::from_secs(60);

/// The TTL of this node's announcements, as in upstream libp2p.
pub const MDNS_TTL: Duration = Duration::from_secs(6 * 60);

/// Maximum TTL applied to a peer's announcement.
pub const MDNS_TTL_MOST: Duration = Duration::from_secs(60 * 60);

/// Minimum TTL applied to a peer's announcement, except for a goodbye. A shorter one is useless for a peer
/// that has to be dialled.
pub const MDNS_TTL_LEAST: Duration = Duration::from_secs(60);

/// Minimum interval between multicasts of the same record (RFC 6762, section 6), and the delay before a
/// goodbye takes effect (section 10.1).
pub const MDNS_ANSWER_PACE: Duration = Duration::from_secs(1);

/// Minimum and maximum random delay of a query, and of an answer that several nodes may give (RFC 6762,
/// sections 5.2 and 6).
pub const MDNS_DELAY: [Duration; 2] = [Duration::from_millis(20), Duration::from_millis(120)];

/// Delay before reopening a socket that failed or could not be opened.
pub const MDNS_RETRY: Duration = Duration::from_secs(30);

const _: () = assert!(MDNS_QUERY_GROWTH >= 2 && MDNS_QUERY_FIRST.as_secs() >= 1);

const _: () = assert!(MDNS_QUERY_SHARED.as_secs() < MDNS_QUERY_MOST.as_secs());

const _: () =
    assert!(MDNS_QUERY_MOST.as_secs() < MDNS_TTL.as_secs() && MDNS_TTL.as_secs() <= MDNS_TTL_MOST.as_secs());

const _: () =
    assert!(MDNS_PEERS_PER_SOURCE * 4 <= MDNS_PEERS && MDNS_PEERS_PER_SOURCE <= MDNS_NEW_BURST as usize);

const _: () = assert!(MDNS_DELAY[0].as_millis() < MDNS_DELAY[1].as_millis());

const _: () = assert!(MDNS_DATAGRAM_BYTES < MDNS_RECEIVE_BYTES);
