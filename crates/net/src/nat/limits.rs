//! Limits of NAT traversal.

use std::time::Duration;

use crate::transport::limits::DATAGRAM_BYTES;

/// IP families, each with its own addresses, NATs and router. Unit: families.
pub const FAMILIES: usize = 2;

/// How long it waits at least for the other IP family and for the router. Unit: time.
pub const NAT_REPORT_LEAST: Duration = Duration::from_secs(3);

/// Ports below this are not probed: NATs do not allocate them.
pub const PUNCH_LEAST_PORT: u16 = 1024;

// ---- blocks of ports ----------------------------------------------------------------------------

/// The largest block. Unit: ports. Two of these meet in 58 % of all searches, two of twice the size in 20 %.
pub const BLOCK_PORTS: u16 = 4096;

/// Ports of a block that the node's other connections and dials are assumed to hold. Unit: ports.
pub const BLOCK_RESERVE: usize = 40;

/// How long the mappings of a punch count against later ones if each may hold a port. Unit: time. RFC 4787, REQ-5.
pub const BLOCK_PORT_LIFE: Duration = Duration::from_secs(120);

/// The same if the NAT reuses ports, as Linux does, which forgets an unanswered mapping after this. Unit: time.
pub const BLOCK_ENTRY_LIFE: Duration = Duration::from_secs(30);

/// Sockets of a survey's first round, each with two requests. Eight random ports are in order once in 20,000 times.
pub const SURVEY_FIRST_SOCKETS: usize = 4;

/// Sockets of each later round. The requests of two nodes at once fit a relay's [`DATAGRAM_QUEUE`](crate::transport::limits::DATAGRAM_QUEUE).
pub const SURVEY_SOCKETS: usize = 16;

/// Ports that a whole survey expects to see twice if the NAT reuses them: it sees none once in 1,100 times.
pub const SURVEY_COLLISIONS: u16 = 7;

/// How long a round waits for its responses. Unit: time. Longer than a round trip by a geostationary satellite.
pub const SURVEY_PATIENCE: Duration = Duration::from_secs(1);

/// How long it waits for the others once it has most of them. Unit: time. The requests left together.
pub const SURVEY_STRAGGLERS: Duration = Duration::from_millis(100);

/// The pause after a survey that failed. Unit: time. It ends before the second UDP punch to a peer.
pub const SURVEY_RETRY: Duration = Duration::from_secs(30);

/// Interval at which a round reads its sockets. Unit: time. Short beside a round trip.
pub const SURVEY_POLL: Duration = Duration::from_millis(5);

/// Further answers at once of a STUN server to a host from which a peer is connected: a survey of the largest block,
/// 24 kB. They are restored at one a second.
pub const SURVEY_ANSWERS: u32 = 340;

/// Hosts that can use all of [`SURVEY_ANSWERS`] at once; a usual survey takes a quarter of them or less. Unit: hosts.
pub const SURVEY_HOSTS: u32 = 16;

/// Probes of a peer in a search of two blocks. Unit: datagrams, each an entry in its NAT's table. Two blocks of 2,048
/// ports meet in 97 % of all searches, and with those of DCUtR fewer than 4,000 packets go to the peer.
pub const PUNCH_SEARCH: usize = 3800;

/// Sockets of a search, each of which sends once to each port: all probes for a block of 60 ports. Unit: sockets.
pub const PUNCH_SEARCH_SOCKETS: usize = 64;

/// How long a search waits for a slower peer after its last probe. Unit: pauses of [`PUNCH_PACE`](crate::nat::hole_punch::limits::PUNCH_PACE).
pub const PUNCH_SEARCH_LINGER: usize = 75;

/// How long a peer, and searches at its IP address, are backed off after a search that missed. Unit: time. Longer
/// than all attempts for a connection.
pub const PUNCH_SEARCH_BACKOFF: Duration = Duration::from_secs(15 * 60);

/// Sockets that a peer behind a block opens for each [`PUNCH_PROBES`](crate::nat::hole_punch::limits::PUNCH_PROBES) ports of it, if the other peer probes
/// that block only: the probes miss all of them less than once in 1,000 times. Unit: sockets.
pub const PUNCH_BLOCK_SOCKETS: usize = 8;

/// What a search leaves for punches to easier peers if each mapping may hold a port. Unit: mappings. Three punches.
pub const PUNCH_SEARCH_RESERVE: usize = 3 * PUNCH_BLOCK_SOCKETS;

const _: () = assert!(2 * (SURVEY_COLLISIONS * BLOCK_PORTS).isqrt() as u32 <= SURVEY_ANSWERS);

// A hello has 12 bits for the size.
const _: () = assert!(BLOCK_PORTS <= 1 << 12);

// ---- STUN ---------------------------------------------------------------------------------------

/// First pause before a STUN request is repeated; it doubles each time. RFC 8489, section 6.2.1.
pub const STUN_RTO: Duration = Duration::from_millis(500);

/// How often a request is sent (Rc). RFC 8489, section 6.2.1.
pub const STUN_SENDS: u32 = 7;

/// Pauses of [`STUN_RTO`] after the last of them (Rm): a silent server is given up after 39.5 s. Same source.
pub const STUN_LAST_WAIT: u32 = 16;

/// How often a request is sent whose answer a NAT may block, or that goes to an address which only a server reported:
/// on a path that loses one packet in ten both ways, all three are lost in 0.7 % of the tests.
pub const STUN_TEST_SENDS: u32 = 3;

/// Pauses of [`STUN_RTO`] after the last of those: the test is over after 2.5 s.
pub const STUN_TEST_LAST_WAIT: u32 = 2;

/// How often a request is sent before a verdict no longer waits for its answer: 1.5 s.
pub const STUN_SETTLED_SENDS: u32 = 3;

/// STUN servers asked in one IP family. Two reveal the NAT's mapping behaviour; the others replace those that are down.
pub const STUN_SERVERS: usize = 4;

/// STUN servers that may be named, in all.
pub const STUN_SERVER_NAMES: usize = 16;

/// Servers remembered because they did not answer: two addresses of each family for each name.
pub const STUN_SILENT: usize = 4 * STUN_SERVER_NAMES;

/// Requests in progress in one IP family: one for each server, two tests of filtering and three of mapping.
pub const STUN_TRANSACTIONS: usize = STUN_SERVERS + 2 + 3;

/// Events of the client that are not yet polled. Each request ends in one of these, and each check in two more.
pub const STUN_EVENTS: usize = 4 * STUN_TRANSACTIONS;

/// Attributes of one STUN message that are read; binding responses have about six.
pub const STUN_ATTRIBUTES: usize = 32;

/// Unknown attributes that one error response lists. Each takes two bytes of the response and took four of the request.
pub const STUN_UNKNOWN: usize = 8;

/// How long external ports can be predicted from those observed: NATs expire a mapping after 30 s (RFC 4787 requires
/// 120, the Linux kernel has 30), less the time to make use of it.
pub const STUN_FRESH: Duration = Duration::from_secs(27);

/// How long a NAT's behaviour is assumed to last without a new observation. It changes when the router does.
pub const STUN_BEHAVIOUR: Duration = Duration::from_secs(60 * 60);

/// Silence towards an address after which a NAT lets nothing in from there: the longest of the common timeouts for
/// two-way traffic is 300 s. Before that, packets from there would pass a test of filtering.
pub const STUN_QUIET: Duration = Duration::from_secs(330);

/// Addresses for which that silence is remembered.
pub const STUN_QUIET_ADDRESSES: usize = 16;

/// Interval of checks while nothing happens and no verdict is requested: from three quarters of this to all of it, at
/// random. A check is a datagram to each server and back, 500 bytes.
pub const STUN_CHECK: Duration = Duration::from_secs(5 * 60);

/// The least time between two checks: longer than a test of filtering takes.
pub const STUN_CHECK_LEAST: Duration = Duration::from_secs(5);

/// Delay after a change of addresses: routes and leases change one after the other.
pub const STUN_SETTLE: Duration = Duration::from_millis(500);

/// A check begins this long before fresh ports expire, so that its answers come in time.
pub const STUN_AHEAD: Duration = Duration::from_secs(3);

/// First pause after a check without an answer; it doubles up to [`STUN_CHECK`].
pub const STUN_RETRY: Duration = Duration::from_secs(10);

/// How long one request for fresh ports counts: each is a check every 24 s, and a caller can repeat it.
pub const STUN_REQUEST_TTL: Duration = Duration::from_secs(2 * 60);

/// Distance of successive external ports up to which a NAT counts as sequential. Of random ports, one pair in 2,000 is.
pub const STUN_SPREAD: u16 = 15;

/// Answers per second of a STUN server to one owner (an IPv4 /24, an IPv6 /48), in the long run.
pub const STUN_OWNER_RATE: u32 = 4;

/// Answers to one owner at once: two whole checks, with repetitions.
pub const STUN_OWNER_BURST: u32 = 24;

/// Answers per second to all: about 20 kB/s is the most that an attacker can make us send to third parties. The hosts from
/// which a peer is connected have as many again.
pub const STUN_RATE: u32 = 100;

/// Answers to all at once.
pub const STUN_BURST: u32 = 200;

/// Owners whose rate limit is remembered. One that is fully restored need not be.
pub const STUN_OWNERS: usize = 2048;

/// Bytes of the longest answer of a STUN server: four IPv6 addresses of 24, a fingerprint of 8, a header of 20.
pub const STUN_ANSWER_BYTES: usize = 20 + 4 * 24 + 8;

/// Sockets of one STUN server: in each family two IP addresses with two ports.
pub const STUN_SOCKETS: usize = 8;

/// Requests queued for the STUN client. Later ones are dropped: the check that they want is in progress already.
pub const STUN_COMMANDS: usize = 16;

/// Verdicts and addresses queued for the node. Later ones wait, and newer verdicts replace older ones.
pub const STUN_EVENT_QUEUE: usize = 16;

const _: () = assert!(STUN_ANSWER_BYTES <= DATAGRAM_BYTES);

const _: () = assert!(STUN_SETTLED_SENDS < STUN_SENDS && STUN_TEST_SENDS <= STUN_SENDS);

const _: () = assert!(STUN_AHEAD.as_secs() < STUN_FRESH.as_secs() && STUN_FRESH.as_secs() < 30);

const _: () = assert!(STUN_FRESH.as_secs() - STUN_AHEAD.as_secs() > STUN_CHECK_LEAST.as_secs());

const _: () = assert!(STUN_QUIET.as_secs() < STUN_BEHAVIOUR.as_secs());

// In the time that a rate limit takes to be fully restored, at most this many owners can use up a part of theirs.
const _: () = assert!(
    2 * (STUN_BURST + STUN_RATE * STUN_OWNER_BURST.div_ceil(STUN_OWNER_RATE)) as usize <= STUN_OWNERS
);

// ---- port mapping -------------------------------------------------------------------------------

/// Mappings requested at once. A node wants one for TCP and one for UDP.
pub const PORTMAP_MAPPINGS: usize = 8;

/// Requested lifetime of a mapping. Unit: time.
///
/// Renewed at half of it. A node that crashes leaves its port open for no longer than this.
pub const PORTMAP_LEASE: Duration = Duration::from_secs(3600);

/// The longest lifetime that is accepted: a gateway may be replaced, and the next renewal detects it.
pub const PORTMAP_LEASE_MAX: Duration = Duration::from_secs(24 * 3600);

/// The least time until a renewal: a gateway that grants one second is not asked twice a second.
///
/// RFC 6887, section 11.2.1, has 4 s between two requests for a renewal; this is for the first.
pub const PORTMAP_RENEWAL_MIN: Duration = Duration::from_secs(2);

/// The longest time until a UPnP mapping is renewed. Unit: time.
///
/// UPnP has no epoch, so this is how long it takes to notice a gateway that lost its mappings without a sign.
pub const PORTMAP_UPNP_RENEWAL: Duration = Duration::from_secs(600);

/// Time until the next renewal after a mapping ended before its time. Each renewal adds an eighth, so a single loss costs
/// fewer than 40 renewals, and a gateway that sweeps regularly leaves the port closed for about this plus an eighth of its
/// period at most.
pub const PORTMAP_SWEPT: Duration = Duration::from_secs(20);

/// Delays before a request is sent again, in the first phase: 1.75 s in all.
///
/// As NAT-PMP begins (RFC 6886, section 3.1). A gateway is a millisecond away; one that is silent for this long, and
/// has never answered, does not support the protocol.
pub const PORTMAP_QUICK: [Duration; 3] =
    [Duration::from_millis(250), Duration::from_millis(500), Duration::from_millis(1000)];

/// The first and the longest delay after that, for a gateway that has answered before (RFC 6887, section 8.1.1).
pub const PORTMAP_RETRY: [Duration; 2] = [Duration::from_secs(3), Duration::from_secs(1024)];

/// Pause after no protocol has worked; it doubles each time, up to the longest of [`PORTMAP_RETRY`].
///
/// After a power cut, the router and its line to the Internet need some minutes longer than a machine at home.
pub const PORTMAP_PAUSE: Duration = Duration::from_secs(16);

/// The shortest and the longest time that an error is assumed to last, whatever its lifetime (RFC 6887, section 7.2:
/// the client should have a limit; 30 minutes is its long lifetime, 30 seconds its short one).
pub const PORTMAP_ERROR: [Duration; 2] = [Duration::from_secs(30), Duration::from_secs(1800)];

/// Requests after those of [`PORTMAP_QUICK`] to a gateway that is known to respond late. They take 9 s more.
pub const PORTMAP_SLOW_TRIES: u32 = 2;

/// PCP and NAT-PMP requests to one gateway at once, whatever it responds. Unit: datagrams. Enough for all mappings to be
/// requested three times and released.
pub const PORTMAP_REQUEST_BURST: u32 = 4 * PORTMAP_MAPPINGS as u32;

/// Interval of requests after that. Unit: time.
pub const PORTMAP_REQUEST_INTERVAL: Duration = Duration::from_secs(1);

/// The shortest and the longest pause between two renewals of all mappings because the gateway seems to be restarted.
/// Unit: time. It doubles while that goes on: then the gateway's clock is wrong.
pub const PORTMAP_RESTARTS: [Duration; 2] = [Duration::from_secs(10), Duration::from_secs(1800)];

/// After a gateway has announced a restart, requests are spread over this time (RFC 6887, section 14.1.3).
pub const PORTMAP_ANNOUNCED: Duration = Duration::from_secs(5);

/// The gateway is looked up this long after a change of addresses or routes: they often change one after the other.
pub const PORTMAP_SETTLE: Duration = Duration::from_millis(500);

/// A lookup is followed by a pause that is so many times as long as it took: a router may have a million routes, which
/// change all the time. So lookups take at most 0.5 % of a processor.
pub const PORTMAP_LOOKUP_REST: u32 = 200;

/// The shortest and the longest pause after a lookup that found another gateway. Unit: time. It doubles while that goes
/// on, since each new gateway receives requests.
pub const PORTMAP_MOVES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(64)];

/// How long releasing all mappings may take at shutdown. The others expire with their lease.
pub const PORTMAP_RELEASE: Duration = Duration::from_secs(1);

/// Events queued for the node. The mapper waits while the queue is full.
pub const PORTMAP_EVENTS: usize = 16;

/// Datagrams handled before other tasks run.
pub const PORTMAP_TURNS: usize = 16;

/// Bytes of a datagram from the gateway: PCP has at most 1100 (RFC 6887, section 7), SSDP fits an Ethernet frame.
pub const PORTMAP_DATAGRAM_BYTES: usize = 1500;

// ---- UPnP and uplinks ---------------------------------------------------------------------------

/// How long a search takes at least. Unit: time. Answers come within a second (`MX: 1`) of either of two searches.
pub const UPNP_SEARCH: Duration = Duration::from_millis(2500);

/// How much longer a search without a response takes if an earlier one had none either. Unit: time. Devices that ignore
/// what the search asks for may wait up to 5 s.
pub(crate) const UPNP_SEARCH_LATE: Duration = Duration::from_secs(5);

/// Pause before the search is sent again, as datagrams get lost in a WLAN.
pub const UPNP_SEARCH_AGAIN: Duration = Duration::from_millis(1000);

/// Datagrams read in answer to a search, of all devices. Each may answer for all of its parts, which are some dozens.
pub const UPNP_ANSWERS: usize = 1024;

/// Descriptions fetched. The gateway may also be a media server and a telephone, with a description for each.
pub const UPNP_LOCATIONS: usize = 8;

/// Those of them that responses from other addresses may name. Each wrong one can cost [`UPNP_HTTP`].
pub const UPNP_OTHER_LOCATIONS: usize = 2;

/// WAN connection services of a description that are read; a gateway has one or two.
pub const UPNP_SERVICES: usize = 4;

/// Addresses of these services that are tried. Where they are relative, it is not clear to what.
pub const UPNP_CONNECTIONS: usize = 8;

/// Bytes of an address or a type in a description, and of an address in a response to a search.
pub const UPNP_URL_BYTES: usize = 256;

/// Bytes of an HTTP response, head and body; the rest is left out. Descriptions of routers have 3 to 20 kB.
pub const UPNP_HTTP_BYTES: usize = 64 * 1024;

/// How long one HTTP request may take. Unit: time. Slow routers need a second for a mapping, and six when they are busy.
pub const UPNP_HTTP: Duration = Duration::from_secs(10);

/// How long a response that is as long as announced, but has no end, waits for more. Unit: time.
pub const UPNP_HTTP_REST: Duration = Duration::from_millis(500);

/// A first mapping that takes longer than this is published at once, and read back only at its renewal. Unit: time.
pub const UPNP_SLOW: Duration = Duration::from_secs(4);

/// How long one operation may take with all its requests. Unit: time.
pub const UPNP_JOB: Duration = Duration::from_secs(60);

/// Requests for one mapping: with other ports when the ones before belong to another host, or without a lease.
pub const UPNP_TRIES: usize = 8;

const _: () = assert!(PORTMAP_LEASE.as_secs() < PORTMAP_LEASE_MAX.as_secs());

const _: () = assert!(2 * PORTMAP_UPNP_RENEWAL.as_secs() < PORTMAP_LEASE.as_secs());

const _: () = assert!(PORTMAP_PAUSE.as_secs() < PORTMAP_RETRY[1].as_secs());

const _: () = assert!(4 * UPNP_HTTP.as_secs() <= UPNP_JOB.as_secs());

const _: () = assert!(UPNP_SEARCH_AGAIN.as_millis() + 1000 < UPNP_SEARCH.as_millis());

/// Default routes that count as uplinks. Unit: routes. A dead one delays the change to the next by its probes.
pub const UPLINKS: usize = 4;

/// Delay between the kernel's report and the reading of routes. Unit: time. It reports an interface as down before it
/// removes the routes.
pub const UPLINK_SETTLE: Duration = Duration::from_millis(20);

/// The same with more than `UPLINK_ROUTES`. Unit: time. Reading thousands of routes blocks the node for milliseconds.
pub const UPLINK_SETTLE_LONG: Duration = Duration::from_secs(5);

/// Addresses of named peers at which an uplink is probed. Unit: sockets. Two relays with QUIC and TCP.
pub const UPLINK_TARGETS: usize = 4;

/// An uplink is dead after so many probes without an answer. Unit: packets of 1,200 bytes for each address.
pub const UPLINK_PROBES: usize = 4;

/// Between two probes. Unit: time. All together leave TCP the time to repeat its SYN.
pub const UPLINK_PROBE_PACE: Duration = Duration::from_millis(400);

/// The least time between two probes of an uplink that works. Unit: time. Dials of dead peers look like a dead uplink.
pub const UPLINK_PAUSE: Duration = Duration::from_secs(5);

/// Between two probes of an uplink that does not work, and at least between two searches for a NAT64. Unit: time. The
/// uplink in its place may cost money, and so may the probes: 8 MB a day for each address.
pub const UPLINK_RETRY: Duration = Duration::from_secs(15);

/// How often that pause doubles while no uplink works. Unit: doublings. At two minutes, a relay that is down costs a
/// spare uplink 3.5 MB a day for each address, and an uplink that recovers waits no longer.
pub const UPLINK_DOUBLINGS: u8 = 3;

/// Router solicitations in one network while no NAT64 is known. Unit: packets. RFC 4861, section 10.
pub const NAT64_SOLICITATIONS: u8 = 3;
