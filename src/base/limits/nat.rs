//! Limits of NAT traversal: AutoNAT, hole punching, STUN and port mapping.

use std::time::Duration;

use super::*;

/// IP families, each with its own addresses, NATs and router. Unit: families.
pub const FAMILIES: usize = 2;

// ---- warren nat ---------------------------------------------------------------------------------

/// How long `warren nat` may take. Unit: time. The tests of filtering take 2.5 s.
pub const NAT_REPORT: Duration = Duration::from_secs(6);

/// How long it waits at least for the other IP family and for the router. Unit: time.
pub const NAT_REPORT_LEAST: Duration = Duration::from_secs(3);

// ---- AutoNAT ------------------------------------------------------------------------------------

/// Addresses of this node that are tested. Unit: addresses. Two of each IP family and transport.
pub const AUTONAT_CANDIDATES: usize = 8;

/// Servers remembered. Unit: peers, connected ones that support the dial request protocol.
pub const AUTONAT_SERVERS: usize = 32;

/// Servers of different owners that have to agree, where there are so many.
pub const AUTONAT_CONFIRMATIONS: usize = 2;

/// Rounds in a row that have to contradict a verdict before it changes.
pub const AUTONAT_CONTRADICTIONS: u32 = 2;

/// Requests in progress. Unit: streams.
pub const AUTONAT_REQUESTS: usize = 2;

/// How long a request may take. Unit: time. Servers take up to 10 s for a dial, and may want 100 kB before.
pub const AUTONAT_REQUEST_TIMEOUT: Duration = Duration::from_secs(25);

/// An address is tested again after this; the delay doubles each time that nothing has changed ... What shows earlier that a
/// result is outdated, such as a new address or a peer that comes through a relay, starts a test at once.
pub const AUTONAT_REST: Duration = Duration::from_secs(10 * 60);

/// ... up to this. Unit: time. A test is a connection of about 6 kB, or two of them until the result is confirmed.
pub const AUTONAT_REST_MOST: Duration = Duration::from_secs(60 * 60);

/// Delay of the next round after one that contradicts the verdict, or that had fewer votes than there are servers.
pub const AUTONAT_AGAIN: Duration = Duration::from_secs(15);

/// The least time between two rounds, even if peers come through a relay although they could dial us. Unit: time.
pub const AUTONAT_DOUBT: Duration = Duration::from_secs(60);

/// Delay after a change of addresses: routes and leases change one after the other. Also before a new server is asked about an
/// address without any result.
pub const AUTONAT_SETTLE: Duration = Duration::from_secs(2);

/// The least time between two requests to the same server. Unit: time.
pub const AUTONAT_SERVER_PAUSE: Duration = Duration::from_secs(1);

/// A server that refuses a request, or does not answer, is backed off for this long, which doubles each time.
pub const AUTONAT_SERVER_RETRY: Duration = Duration::from_secs(60);

/// A round waits for a server that is available again within this time.
pub const AUTONAT_PATIENCE: Duration = Duration::from_secs(5);

/// How long this node has to be reachable before it gives up its reservations. Unit: time.
pub const AUTONAT_CONFIRMED_FOR: Duration = Duration::from_secs(60);

/// Bytes that we send for one test at most, and the least that a server demands of a client: from the specification.
pub const AUTONAT_DATA_MOST: u32 = 100_000;

/// See [`AUTONAT_DATA_MOST`].
pub const AUTONAT_DATA_LEAST: u32 = 30_000;

/// Bytes that we send for tests in one [`AUTONAT_DATA_PERIOD`].
pub const AUTONAT_DATA_BUDGET: u32 = 1_000_000;

/// See [`AUTONAT_DATA_BUDGET`]. Unit: time.
pub const AUTONAT_DATA_PERIOD: Duration = Duration::from_secs(60 * 60);

/// Bytes of one message of that data. From the specification.
pub const AUTONAT_DATA_PIECE: usize = 4096;

/// Messages in which a client may send that data. Messages of 4096 bytes would be 25.
pub const AUTONAT_DATA_MESSAGES: usize = 1000;

/// Bytes of one message: a piece of data, or fifty addresses.
pub const AUTONAT_MESSAGE_BYTES: usize = 8192;

/// Addresses of a request that a server reads.
pub const AUTONAT_ADDRESSES: usize = 64;

/// Inbound dial-back streams. Unit: streams, each for [`AUTONAT_HANDOVER`].
pub const AUTONAT_DIAL_BACKS: usize = 4;

/// Requests that a server handles at once. Unit: streams, each with a dial.
pub const AUTONAT_SERVING: usize = 8;

/// How long a client may take to send its request, and its data. Unit: time.
pub const AUTONAT_RECEIVE: Duration = Duration::from_secs(10);

/// How long a dial-back may take. Unit: time. libp2p's clients wait for 10 s.
pub const AUTONAT_DIAL: Duration = Duration::from_secs(6);

/// How long it may take to send the nonce, and to read one. Unit: time. Four messages.
pub const AUTONAT_HANDOVER: Duration = Duration::from_secs(3);

/// Requests that one peer may send at once; one more is allowed each time [`AUTONAT_RATE_PER_PEER`] has passed.
pub const AUTONAT_BURST_PER_PEER: u32 = 16;

/// See [`AUTONAT_BURST_PER_PEER`]. Unit: time.
pub const AUTONAT_RATE_PER_PEER: Duration = Duration::from_secs(25);

/// The same for all peers of one owner (an IPv4 /24, an IPv6 /48).
pub const AUTONAT_BURST_PER_OWNER: u32 = 64;

/// See [`AUTONAT_BURST_PER_OWNER`]. Unit: time.
pub const AUTONAT_RATE_PER_OWNER: Duration = Duration::from_secs(6);

/// The same for all peers together: in the long run 2 dials a second, of 6 kB each.
pub const AUTONAT_BURST: u32 = 128;

/// See [`AUTONAT_BURST`]. Unit: time.
pub const AUTONAT_RATE: Duration = Duration::from_millis(500);

/// Peers, and owners, whose rate limit is remembered. One that is fully restored need not be.
pub const AUTONAT_CLIENTS: usize = 1024;

const _: () = assert!(AUTONAT_REST.as_secs() < AUTONAT_REST_MOST.as_secs() && AUTONAT_CONFIRMATIONS > 0);
const _: () = assert!(AUTONAT_DATA_LEAST < AUTONAT_DATA_MOST && AUTONAT_DATA_MOST < AUTONAT_DATA_BUDGET);
const _: () = assert!(AUTONAT_DATA_PIECE + 16 < AUTONAT_MESSAGE_BYTES && AUTONAT_MESSAGE_BYTES < 1 << 14);
const _: () = assert!(
    AUTONAT_DIAL.as_secs() + AUTONAT_HANDOVER.as_secs() < 10 && AUTONAT_REQUEST_TIMEOUT.as_secs() > 2 * 10
);
const _: () =
    assert!(AUTONAT_BURST_PER_PEER < AUTONAT_BURST_PER_OWNER && AUTONAT_BURST_PER_OWNER < AUTONAT_BURST);
// In the time that a rate limit takes to be fully restored, at most this many clients can use up a part of theirs.
const _: () = assert!(
    AUTONAT_BURST as u128
        + AUTONAT_RATE_PER_OWNER.as_millis() * AUTONAT_BURST_PER_OWNER as u128 / AUTONAT_RATE.as_millis()
        <= AUTONAT_CLIENTS as u128
);
const _: () = assert!(
    AUTONAT_BURST as u128
        + AUTONAT_RATE_PER_PEER.as_millis() * AUTONAT_BURST_PER_PEER as u128 / AUTONAT_RATE.as_millis()
        <= AUTONAT_CLIENTS as u128
);

// ---- DCUtR --------------------------------------------------------------------------------------

/// How long a DCUtR exchange may take. Unit: time. Four messages through a relay.
pub const DCUTR_TIMEOUT: Duration = Duration::from_secs(10);

/// Addresses sent in it, and dialled of those received. Unit: addresses.
pub const DCUTR_ADDRESSES: usize = 8;

/// Bytes of one of its messages. Unit: bytes. libp2p has the same.
pub const DCUTR_MESSAGE_BYTES: usize = 4096;

/// Attempts at a direct connection for each relayed connection. Unit: attempts.
pub const DCUTR_ATTEMPTS: u32 = 6;

/// Delay between the first two; it is four times as long each time after that. Unit: time.
pub const DCUTR_RETRY: Duration = Duration::from_secs(2);

/// An attempt that needs to know more of our NAT is postponed by this ... Unit: time.
pub const DCUTR_POSTPONE: Duration = Duration::from_millis(500);

/// ... this many times. A check of the NAT takes 3 s.
pub const DCUTR_POSTPONED: u32 = 10;

/// DCUtR exchanges in progress. Unit: exchanges, each a stream and a task.
pub const DCUTR_AT_ONCE: usize = 16;

const _: () = assert!(DCUTR_ADDRESSES * (ADDRESS_BYTES + 3) + 8 < DCUTR_MESSAGE_BYTES);

/// How long a relay may take to attest a peer's address. Unit: time. A punch waits for that, and NAT mappings expire.
pub const ATTESTATION_TIMEOUT: Duration = Duration::from_secs(2);

/// Bytes of an attestation request. Unit: bytes. A peer ID of 40 and an address of 16.
pub const ATTESTATION_BYTES: usize = 64;

/// Attestation requests that a relay answers at once. Unit: requests, each a stream and a task.
pub const ATTESTATIONS_AT_ONCE: usize = 32;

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

/// Datagrams, or other events, that the STUN driver handles before other tasks run.
pub const STUN_TURNS: usize = 8;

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

// ---- UDP hole punching --------------------------------------------------------------------------

/// Sockets that a peer behind a NAT with random ports opens. Unit: sockets, for [`PUNCH_PATIENCE`].
pub const PUNCH_SOCKETS: usize = 256;

/// Sockets that a peer behind a NAT with sequential ports opens. Unit: sockets.
pub const PUNCH_PREDICTED_SOCKETS: usize = 16;

/// Ports that the other peer probes. Unit: datagrams. With [`PUNCH_SOCKETS`] they meet in 98.3 % of all cases; each
/// takes an entry in the tables of two NATs, which have room for some thousands.
pub const PUNCH_PROBES: usize = 1024;

/// Ports after the last observed one that are probed when they are sequential. Unit: ports.
pub const PUNCH_PREDICTIONS: usize = 50;

/// Ports that each peer sweeps when both have sequential ones. Unit: datagrams in each of two rounds.
pub const PUNCH_SWEEP: usize = 512;

/// Datagrams for each offset, which is the number of ports that other hosts may have taken meanwhile. Unit: datagrams.
pub const PUNCH_SWEEP_PER_OFFSET: usize = 16;

/// How far behind the last observed port the offsets begin: it may not have been the last one allocated. Unit: ports.
pub const PUNCH_SWEEP_BACK: usize = 4;

/// Ports below this are not probed: NATs do not allocate them.
pub const PUNCH_LEAST_PORT: u16 = 1024;

/// Datagrams sent at once, before a pause of [`PUNCH_PACE`]: a thousand a second, which a home's uplink can carry.
pub const PUNCH_BURST: usize = 20;

/// See [`PUNCH_BURST`]. Unit: time.
pub const PUNCH_PACE: Duration = Duration::from_millis(20);

/// Delay between two rounds of datagrams from the opened sockets. Unit: time.
pub const PUNCH_REPEAT: Duration = Duration::from_millis(500);

/// Answers to a probe that arrived: one of them gets through.
pub const PUNCH_ANSWERS: usize = 3;

/// How long a punch may take. Unit: time. All probes take a second.
pub const PUNCH_PATIENCE: Duration = Duration::from_secs(4);

/// How long the same peer is backed off after a punch. Unit: time.
pub const PUNCH_BACKOFF: Duration = Duration::from_secs(60);

/// The TTL of a packet that opens this node's NAT and must not arrive at the peer's. Unit: hops. It passes one NAT, and
/// ends at the router behind that.
pub(crate) const OPENER_HOPS: u8 = 2;

/// How long the other peer needs for [`PUNCH_PROBES`]. Unit: time.
pub(crate) const PUNCH_PROBING: Duration = Duration::from_secs(1);

/// Punched sockets that wait for their dial. Unit: sockets.
pub const PUNCH_QUEUED_SOCKETS: usize = 4;

const _: () = assert!(PUNCH_PREDICTIONS * 4 <= PUNCH_PROBES && PUNCH_SWEEP * 2 <= PUNCH_PROBES);
const _: () = assert!(
    PUNCH_PROBES / PUNCH_BURST * (PUNCH_PACE.as_millis() as usize) * 2 < PUNCH_PATIENCE.as_millis() as usize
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

// ---- UPnP ---------------------------------------------------------------------------------------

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

/// With more IPv4 routes, the kernel alone chooses the uplink. Unit: routes of 18 bytes, which are searched for each
/// packet of a machine with two uplinks. A home has some twenty, and mwan3 copies them for each uplink.
pub const UPLINK_ROUTES: usize = 256;

/// Delay between the kernel's report and the reading of routes. Unit: time. It reports an interface as down before it
/// removes the routes.
pub const UPLINK_SETTLE: Duration = Duration::from_millis(20);

/// The same with more than [`UPLINK_ROUTES`]. Unit: time. Reading thousands of routes blocks the node for milliseconds.
pub const UPLINK_SETTLE_LONG: Duration = Duration::from_secs(5);

/// An uplink is probed when packets have gone out for this long and none has come in. Unit: time. Several round trips.
pub const UPLINK_SILENCE: Duration = Duration::from_secs(1);

/// A packet that follows the one before later than this is not its repetition. Unit: time. QUIC's first two come sooner
/// on any path, and its keep-alive later.
pub const UPLINK_REPEAT: Duration = Duration::from_secs(3);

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

/// How long `warren nat` waits for the prefix of a NAT64. Unit: time. Routers delay an advertisement by up to 3.5 s.
pub const NAT64_REPORT: Duration = Duration::from_secs(4);
