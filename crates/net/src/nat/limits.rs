//! Limits and timing of STUN, port blocks, port mapping and uplink selection. AutoNAT and hole punching have
//! their own `limits` modules.

use std::time::Duration;

use crate::transport::limits::DATAGRAM_BYTES;

/// Number of IP families. Each has its own addresses, NATs and router.
pub const FAMILIES: usize = 2;

/// Minimum timeout of the port mapping test of `warren nat`, however long STUN took before it. The test ends
/// sooner once the routers of both IP families have a final result.
pub const NAT_REPORT_LEAST: Duration = Duration::from_secs(3);

/// Lowest port that a hole punch predicts or guesses. NATs do not allocate lower ones.
pub const PUNCH_LEAST_PORT: u16 = 1024;

// ---- port blocks --------------------------------------------------------------------------------
//
// A survey measures this node's block. A search is a hole punch between two NATs that have blocks.

/// Maximum number of ports in a block. If each peer can send all [`PUNCH_SEARCH`] probes, a search between
/// two blocks of this size succeeds in 58 % of cases, and between two of twice the size in 20 %.
pub const BLOCK_PORTS: u16 = 4096;

/// Number of ports in a block that the node's other connections and dials are assumed to occupy.
pub const BLOCK_RESERVE: usize = 40;

/// How long a punch's mappings count against later punches if each mapping may occupy a port (RFC 4787,
/// REQ-5).
pub const BLOCK_PORT_LIFE: Duration = Duration::from_secs(120);

/// How long a punch's mappings count against later punches if the NAT reuses ports. Linux does so, and
/// forgets an unanswered mapping after this time.
pub const BLOCK_ENTRY_LIFE: Duration = Duration::from_secs(30);

/// Number of sockets in a survey's first round. Each sends two requests. Eight random ports look sequential
/// only once in 20,000 times.
pub const SURVEY_FIRST_SOCKETS: usize = 4;

/// Maximum number of sockets in each later round of a survey. The simultaneous requests of two nodes fit into
/// a relay's [`DATAGRAM_QUEUE`](crate::transport::limits::DATAGRAM_QUEUE).
pub const SURVEY_SOCKETS: usize = 16;

/// Expected number of ports that a complete survey sees twice if the NAT reuses ports. The survey sees none
/// only once in 1,100 times. A block of fewer than 112 ports yields fewer, because a survey creates at most
/// half as many mappings as the block has ports.
pub const SURVEY_COLLISIONS: u16 = 7;

/// How long a survey round waits for responses. Longer than a round trip via a geostationary satellite.
pub const SURVEY_PATIENCE: Duration = Duration::from_secs(1);

/// How long a survey round waits for the remaining responses once most have arrived. The requests were sent
/// together.
pub const SURVEY_STRAGGLERS: Duration = Duration::from_millis(100);

/// Minimum time from the start of a failed survey until a later check may start another one. It is short
/// enough to be over before this node makes its second UDP punch to a peer.
pub const SURVEY_RETRY: Duration = Duration::from_secs(30);

/// Interval at which a survey round reads its sockets. Short compared with a round trip.
pub const SURVEY_POLL: Duration = Duration::from_millis(5);

/// Burst of extra responses that the STUN server grants a host with a connected peer. It covers a survey of
/// the largest block (24 kB), and refills at one response per second.
pub const SURVEY_ANSWERS: u32 = 340;

/// Number of hosts that can use all of [`SURVEY_ANSWERS`] at once. A typical survey needs a quarter of that
/// burst or less.
pub const SURVEY_HOSTS: u32 = 16;

/// Maximum number of probes that each peer sends in a search. Each probe takes an entry in the sender's NAT
/// table. If both peers send this many, two blocks of 2,048 ports meet in 97 % of searches. Together with
/// DCUtR, fewer than 4,000 packets go to the peer.
pub const PUNCH_SEARCH: usize = 3800;

/// Maximum number of sockets in a search. Each sends once to each port, which is enough to send all probes to
/// a block of 60 ports.
pub const PUNCH_SEARCH_SOCKETS: usize = 64;

/// How long a search waits for a slower peer beyond the time that [`PUNCH_SEARCH`] probes take, even if it
/// sends fewer. In multiples of [`PUNCH_PACE`](crate::nat::hole_punch::limits::PUNCH_PACE).
pub const PUNCH_SEARCH_LINGER: usize = 75;

/// Backoff after a failed search, both for the peer and for searches at its IP address. Longer than all
/// attempts for one connection together.
pub const PUNCH_SEARCH_BACKOFF: Duration = Duration::from_secs(15 * 60);

/// Number of sockets that a peer behind a block opens for every 1,024 ports of the block, if the other peer
/// probes only that block. The other peer sends that many probes
/// ([`PUNCH_PROBES`](crate::nat::hole_punch::limits::PUNCH_PROBES)), which miss all the sockets less than
/// once in 1,000 times.
pub const PUNCH_BLOCK_SOCKETS: usize = 8;

/// Number of mappings that a search leaves for punches to other peers, if each mapping may occupy a port.
/// Enough for three punches from a block of up to 1,024 ports.
pub const PUNCH_SEARCH_RESERVE: usize = 3 * PUNCH_BLOCK_SOCKETS;

// Among n random ports of a block of b, about n² / 2b pairs are equal. So a survey of the largest block needs
// about √(2 · collisions · b) responses, which the server's burst must cover with a margin.
const _: () = assert!(2 * (SURVEY_COLLISIONS * BLOCK_PORTS).isqrt() as u32 <= SURVEY_ANSWERS);

// The hello message of a punch has 12 bits for the block size.
const _: () = assert!(BLOCK_PORTS <= 1 << 12);

// ---- STUN ---------------------------------------------------------------------------------------

/// Initial retransmission timeout of a STUN request. It doubles each time (RFC 8489, section 6.2.1).
pub const STUN_RTO: Duration = Duration::from_millis(500);

/// Maximum number of transmissions of a request (Rc in RFC 8489, section 6.2.1).
pub const STUN_SENDS: u32 = 7;

/// Wait after the last transmission, in multiples of [`STUN_RTO`] (Rm in RFC 8489, section 6.2.1). A request
/// to a silent server fails after 39.5 s.
pub const STUN_LAST_WAIT: u32 = 16;

/// Maximum number of transmissions of a filtering or mapping test. It is low because silence is likely: a NAT
/// may block the response, or the destination is known only from a server's report. With 10 % loss in each
/// direction, all three are lost in 0.7 % of tests.
pub const STUN_TEST_SENDS: u32 = 3;

/// Wait after a test's last transmission, in multiples of [`STUN_RTO`]. A test ends after 2.5 s.
pub const STUN_TEST_LAST_WAIT: u32 = 2;

/// Number of transmissions after which the verdict no longer waits for a server's response, provided that
/// another server has responded. They take 1.5 s.
pub const STUN_SETTLED_SENDS: u32 = 3;

/// Maximum number of STUN servers queried per IP family. Two reveal the NAT's mapping behaviour; the others
/// replace servers that are down.
pub const STUN_SERVERS: usize = 4;

/// Maximum number of STUN server names in use.
pub const STUN_SERVER_NAMES: usize = 16;

/// Number of unresponsive servers that are remembered: two addresses per family for each name.
pub const STUN_SILENT: usize = 4 * STUN_SERVER_NAMES;

/// Maximum number of requests in progress per IP family: one per server, two filtering tests and three
/// mapping tests.
pub const STUN_TRANSACTIONS: usize = STUN_SERVERS + 2 + 3;

/// Room for the client's events per IP family. Both families share one queue of twice this size. Each request
/// yields at most one event, and each check up to two more.
pub const STUN_EVENTS: usize = 4 * STUN_TRANSACTIONS;

/// Maximum number of attributes in a STUN message. Binding responses have about six.
pub const STUN_ATTRIBUTES: usize = 32;

/// Maximum number of unknown attributes listed in an error response. Each takes two bytes in the response,
/// and took four in the request.
pub const STUN_UNKNOWN: usize = 8;

/// How long observed external ports remain usable for prediction. NATs expire a mapping after 30 s (RFC 4787
/// requires 120 s, but Linux uses 30 s), and some time is needed to use the prediction.
pub const STUN_FRESH: Duration = Duration::from_secs(27);

/// How long a NAT's behaviour is assumed to stay the same without a new observation. It changes when the
/// router is replaced.
pub const STUN_BEHAVIOUR: Duration = Duration::from_secs(60 * 60);

/// Idle time after which a NAT no longer admits packets from an address that this node sent to. The longest
/// common timeout for two-way traffic is 300 s. Before then, a filtering test from that address would get
/// through, and the NAT would seem more open than it is.
pub const STUN_QUIET: Duration = Duration::from_secs(330);

/// Number of addresses for which the [`STUN_QUIET`] period is tracked.
pub const STUN_QUIET_ADDRESSES: usize = 16;

/// Interval between checks on an idle node, shortened at random by up to a quarter. Most checks are one
/// datagram to each server and back, 500 bytes. About twice an hour, a check also tests mapping and
/// filtering.
pub const STUN_CHECK: Duration = Duration::from_secs(5 * 60);

/// Minimum interval between checks. Longer than a filtering test takes.
pub const STUN_CHECK_LEAST: Duration = Duration::from_secs(5);

/// Delay of the check after an address change, because routes and DHCP leases change one after another.
pub const STUN_SETTLE: Duration = Duration::from_millis(500);

/// How long before the observed ports become stale the next check starts, so that its responses arrive in
/// time.
pub const STUN_AHEAD: Duration = Duration::from_secs(3);

/// Initial delay after a check without any response. It doubles up to [`STUN_CHECK`].
pub const STUN_RETRY: Duration = Duration::from_secs(10);

/// How long a request for fresh ports stays in effect. It causes a check every 24 s, and the caller can
/// repeat it.
pub const STUN_REQUEST_TTL: Duration = Duration::from_secs(2 * 60);

/// Maximum spread of external ports for a NAT to count as sequential. One pair of random ports in 2,000 is
/// this close.
pub const STUN_SPREAD: u16 = 15;

/// Sustained responses per second from the STUN server to one owner.
pub const STUN_OWNER_RATE: u32 = 4;

/// Burst of responses to one owner: two complete checks with retransmissions.
pub const STUN_OWNER_BURST: u32 = 24;

/// Sustained responses per second to all clients together. An attacker can make the server send at most about
/// 20 kB/s to third parties. Hosts with a connected peer share a second allowance of this size.
pub const STUN_RATE: u32 = 100;

/// Burst of responses to all clients together.
pub const STUN_BURST: u32 = 200;

/// Maximum number of owners whose token bucket is stored. A full bucket need not be stored.
pub const STUN_OWNERS: usize = 2048;

/// Maximum size of a STUN response: a header of 20 bytes, four IPv6 addresses of 24 bytes each, and a
/// fingerprint of 8 bytes.
pub const STUN_ANSWER_BYTES: usize = 20 + 4 * 24 + 8;

/// Maximum number of sockets of a STUN server: in each family, two IP addresses with two ports each.
pub const STUN_SOCKETS: usize = 8;

/// Capacity of the STUN driver's command queue. Further commands are dropped, on the assumption that the
/// queued ones cause a check anyway. Only a request for the counters waits for room.
pub const STUN_COMMANDS: usize = 16;

/// Capacity of the queue of verdicts and addresses for the node. Further events wait, and newer verdicts
/// replace older ones.
pub const STUN_EVENT_QUEUE: usize = 16;

const _: () = assert!(STUN_ANSWER_BYTES <= DATAGRAM_BYTES);

const _: () = assert!(STUN_SETTLED_SENDS < STUN_SENDS && STUN_TEST_SENDS <= STUN_SENDS);

const _: () = assert!(STUN_AHEAD.as_secs() < STUN_FRESH.as_secs() && STUN_FRESH.as_secs() < 30);

const _: () = assert!(STUN_FRESH.as_secs() - STUN_AHEAD.as_secs() > STUN_CHECK_LEAST.as_secs());

const _: () = assert!(STUN_QUIET.as_secs() < STUN_BEHAVIOUR.as_secs());

// A bucket is stored only until it has refilled. The global limit bounds how many owners can get a response
// in that time, and `STUN_OWNERS` must have room for twice as many.
const _: () = assert!(
    2 * (STUN_BURST + STUN_RATE * STUN_OWNER_BURST.div_ceil(STUN_OWNER_RATE)) as usize <= STUN_OWNERS
);

// ---- port mapping -------------------------------------------------------------------------------

/// Maximum number of mappings requested at once. A node needs one for TCP and one for UDP.
pub const PORTMAP_MAPPINGS: usize = 8;

/// Requested lifetime of a mapping.
///
/// A mapping is renewed about halfway through, or sooner. A node that crashes leaves its port open for at
/// most this long, unless the gateway granted more time or accepted only a permanent UPnP mapping.
pub const PORTMAP_LEASE: Duration = Duration::from_secs(3600);

/// Maximum lifetime accepted from a gateway. The gateway may be replaced, which only the next renewal
/// detects.
pub const PORTMAP_LEASE_MAX: Duration = Duration::from_secs(24 * 3600);

/// Minimum time from a grant until its regular renewal, so that a gateway that grants one second is not asked
/// twice a second.
///
/// RFC 6887, section 11.2.1, requires 4 s between two requests for a renewal. This limit applies only to the
/// first request; retransmissions follow [`PORTMAP_QUICK`]. That departs from the RFC, but a renewal also
/// restores a mapping that the gateway has lost, and the port stays closed until a request gets through.
pub const PORTMAP_RENEWAL_MIN: Duration = Duration::from_secs(2);

/// Maximum time until a UPnP mapping is renewed.
///
/// UPnP has no epoch, the counter by which PCP and NAT-PMP reveal a restart. So this is how long it takes to
/// notice that a gateway has silently lost its mappings.
pub const PORTMAP_UPNP_RENEWAL: Duration = Duration::from_secs(600);

/// Renewal interval after the gateway has dropped a mapping early.
///
/// Each renewal lengthens the interval by an eighth, so a single loss costs fewer than 40 renewals. If a
/// gateway drops mappings periodically, the port stays closed for at most about this time plus an eighth of
/// the period.
pub const PORTMAP_SWEPT: Duration = Duration::from_secs(20);

/// Timeouts of the first transmissions of a request, 1.75 s in total.
///
/// NAT-PMP starts in the same way (RFC 6886, section 3.1). A gateway is a millisecond away, so one that has
/// never responded and is silent for this long does not support the protocol.
pub const PORTMAP_QUICK: [Duration; 3] =
    [Duration::from_millis(250), Duration::from_millis(500), Duration::from_millis(1000)];

/// Initial and maximum timeout of later retransmissions, to a gateway that has responded before (RFC 6887,
/// section 8.1.1).
pub const PORTMAP_RETRY: [Duration; 2] = [Duration::from_secs(3), Duration::from_secs(1024)];

/// Initial delay after all protocols have failed. It doubles each time, up to the maximum of
/// [`PORTMAP_RETRY`].
///
/// After a power cut, the router and its uplink take some minutes longer to start than a machine at home.
pub const PORTMAP_PAUSE: Duration = Duration::from_secs(16);

/// Minimum and maximum time for which an error is assumed to persist, whatever lifetime the gateway states.
/// RFC 6887, section 7.2, recommends a limit; its short lifetime is 30 seconds, and its long one 30 minutes.
pub const PORTMAP_ERROR: [Duration; 2] = [Duration::from_secs(30), Duration::from_secs(1800)];

/// Number of extra transmissions after those of [`PORTMAP_QUICK`], to a gateway that is known to respond
/// late. They take another 9 s.
pub const PORTMAP_SLOW_TRIES: u32 = 2;

/// Burst of PCP and NAT-PMP requests to one gateway, however it responds. Enough to request all mappings
/// three times and release them.
pub const PORTMAP_REQUEST_BURST: u32 = 4 * PORTMAP_MAPPINGS as u32;

/// Interval between requests once [`PORTMAP_REQUEST_BURST`] is spent.
pub const PORTMAP_REQUEST_INTERVAL: Duration = Duration::from_secs(1);

/// Minimum and maximum interval between early renewals of all mappings. The interval doubles while there are
/// new causes for such renewals, as there are if the gateway's clock is wrong.
///
/// The causes are a response or UPnP notification that suggests a restart, a failed reachability test and,
/// with an interval of its own, a peer that connects through a relay. A restart that PCP or NAT-PMP announces
/// follows [`PORTMAP_ANNOUNCED`] instead.
pub const PORTMAP_RESTARTS: [Duration; 2] = [Duration::from_secs(10), Duration::from_secs(1800)];

/// After a gateway has announced a restart, requests are spread over this time (RFC 6887, section 14.1.3).
pub const PORTMAP_ANNOUNCED: Duration = Duration::from_secs(5);

/// Delay of the gateway lookup after a change of addresses or routes, because they often change one after
/// another.
pub const PORTMAP_SETTLE: Duration = Duration::from_millis(500);

/// Ratio of the pause after a gateway lookup to the time that the lookup took. A router may have a million
/// routes that change constantly; this limits lookups to 0.5 % of a processor.
pub const PORTMAP_LOOKUP_REST: u32 = 200;

/// Minimum and maximum step of the backoff between lookups that keep finding a different gateway or local
/// address. A single change causes no delay. The step doubles while the changes go on, since each new gateway
/// receives requests.
pub const PORTMAP_MOVES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(64)];

/// Time limit for releasing all mappings at shutdown. Remaining mappings expire with their lease, unless they
/// are permanent.
pub const PORTMAP_RELEASE: Duration = Duration::from_secs(1);

/// Capacity of the queue of events for the node. The mapper waits while the queue is full.
pub const PORTMAP_EVENTS: usize = 16;

/// Number of inputs that the driver handles before it yields to other tasks.
pub const PORTMAP_TURNS: usize = 16;

/// Maximum size of a datagram from the gateway. PCP allows 1100 bytes (RFC 6887, section 7), and SSDP fits an
/// Ethernet frame.
pub const PORTMAP_DATAGRAM_BYTES: usize = 1500;

// ---- UPnP and uplinks ---------------------------------------------------------------------------

/// How long an SSDP search waits for responses, unless it finds a suitable service sooner. The search is sent
/// twice, and responses arrive within a second (`MX: 1`) of either. A search that has found nothing waits
/// longer if an earlier one had no response either.
pub const UPNP_SEARCH: Duration = Duration::from_millis(2500);

/// Delay before the search is sent again, because datagrams get lost on Wi-Fi.
pub const UPNP_SEARCH_AGAIN: Duration = Duration::from_millis(1000);

/// Maximum number of responses read per search, from all devices. A device may respond for each of its dozens
/// of parts.
pub const UPNP_ANSWERS: usize = 1024;

/// Maximum number of device descriptions fetched. The gateway may also be a media server and a telephone,
/// with a description for each.
pub const UPNP_LOCATIONS: usize = 8;

/// A response whose source is not the gateway's address is accepted only while the search has found fewer
/// descriptions than this, from any source. Each wrong description can cost [`UPNP_HTTP`].
pub const UPNP_OTHER_LOCATIONS: usize = 2;

/// Maximum number of WAN connection services read from a description. A gateway has one or two.
pub const UPNP_SERVICES: usize = 4;

/// Maximum number of control URLs tried for a description. A relative URL is tried against several bases.
pub const UPNP_CONNECTIONS: usize = 8;

/// Maximum length in bytes of a URL or service type as written in a description. It also limits the
/// percent-encoded path and query of every URL that is requested, which is the only length check on a URL
/// from a search response.
pub const UPNP_URL_BYTES: usize = 256;

/// Size of an HTTP response, head and body, at which reading stops. The last read may exceed it by up to
/// 2 KiB, and the rest is ignored. Routers' descriptions have 3 to 20 kB.
pub const UPNP_HTTP_BYTES: usize = 64 * 1024;

/// Timeout of one HTTP request. Slow routers need a second for a mapping, and six when they are busy.
pub const UPNP_HTTP: Duration = Duration::from_secs(10);

/// How long to wait for more data if a response has reached its announced length but its XML is incomplete.
pub const UPNP_HTTP_REST: Duration = Duration::from_millis(500);

/// If the first mapping after a search takes longer than this, it is published at once, and verified only at
/// its renewal.
pub const UPNP_SLOW: Duration = Duration::from_secs(4);

/// Timeout of one UPnP operation, with all its requests.
pub const UPNP_JOB: Duration = Duration::from_secs(60);

/// Number of failed `AddPortMapping` requests after which no further parameters are tried for a mapping. A
/// later request asks for another port, for example if the previous one belongs to another host, or asks for
/// a mapping without a time limit.
pub const UPNP_TRIES: usize = 8;

const _: () = assert!(PORTMAP_LEASE.as_secs() < PORTMAP_LEASE_MAX.as_secs());

const _: () = assert!(2 * PORTMAP_UPNP_RENEWAL.as_secs() < PORTMAP_LEASE.as_secs());

const _: () = assert!(PORTMAP_PAUSE.as_secs() < PORTMAP_RETRY[1].as_secs());

const _: () = assert!(4 * UPNP_HTTP.as_secs() <= UPNP_JOB.as_secs());

const _: () = assert!(UPNP_SEARCH_AGAIN.as_millis() + 1000 < UPNP_SEARCH.as_millis());

/// Maximum number of uplinks. In an examination, each dead one delays failover by the time of its probes.
pub const UPLINKS: usize = 4;

/// Delay between a change notification from the kernel and reading the routes. The kernel reports an
/// interface as down before it removes the routes.
pub const UPLINK_SETTLE: Duration = Duration::from_millis(20);

/// Replaces [`UPLINK_SETTLE`] if the latest reading of the routes failed, or found more than `UPLINK_ROUTES`.
/// Reading thousands of routes blocks the node for milliseconds.
pub const UPLINK_SETTLE_LONG: Duration = Duration::from_secs(5);

/// Maximum number of addresses of configured peers that an uplink probe targets, each with a socket. Enough
/// for two relays with QUIC and TCP.
pub const UPLINK_TARGETS: usize = 4;

/// Number of unanswered probes after which the next uplink is tried too. Each probe is a packet of 1,200
/// bytes per QUIC address. A TCP address gets one connection attempt for all probes together.
pub const UPLINK_PROBES: usize = 4;

/// Interval between probes. All probes together leave TCP enough time to retransmit its SYN.
pub const UPLINK_PROBE_PACE: Duration = Duration::from_millis(400);

/// Minimum interval between examinations of a working uplink. It is needed because failed dials to dead peers
/// make the uplink look dead.
pub const UPLINK_PAUSE: Duration = Duration::from_secs(5);

/// Interval between examinations of a dead uplink, and minimum interval between searches for a NAT64. The
/// spare uplink may be metered, and so may the probes: 8 MB a day per address.
pub const UPLINK_RETRY: Duration = Duration::from_secs(15);

/// How often [`UPLINK_RETRY`] doubles while no uplink works. At two minutes, a relay that is down costs a
/// spare uplink 3.5 MB a day per address, and a recovered uplink is noticed within that interval.
pub const UPLINK_DOUBLINGS: u8 = 3;

/// Maximum number of router solicitations per network while no NAT64 is known (RFC 4861, section 10).
pub const NAT64_SOLICITATIONS: u8 = 3;
