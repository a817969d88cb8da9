//! Limits of peer discovery.

use std::time::Duration;

/// Dials at addresses known from hearsay in an IPv4 /24 or IPv6 /48 that never answered: this many at once ... Unit: dials.
///
/// Each costs the owner of the network five datagrams of 1,200 bytes and four packets of TCP, from each node that learns of
/// the address. An honest peer that is alone there has all its `BOOK_TRIES`.
pub const HEARSAY_BURST: u32 = 7;

/// ... and one more after this: ten in the first hour. Unit: time.
pub const HEARSAY_PACE: Duration = Duration::from_secs(20 * 60);

/// Punches at such a network for members and contacts. Nothing else gets an answer from a home behind a NAT, and several of
/// them may restart there at once. Unit: punches.
pub const HEARSAY_PUNCH_BURST: u32 = 30;

/// ... and one more after this, so that a member cannot aim this node at a third party without end. Unit: time.
pub const HEARSAY_PUNCH_PACE: Duration = Duration::from_secs(60);

/// Addresses that one dial tries there: QUIC and TCP. Unit: addresses.
pub const HEARSAY_ADDRESSES: usize = 2;

/// Networks that are remembered because they have answered, and as many because they have not. Unit: networks, of 40 bytes.
pub const HEARSAY_NETWORKS: usize = 512;

const _: () = assert!(HEARSAY_BURST as u64 + 3600 / HEARSAY_PACE.as_secs() <= 10);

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
