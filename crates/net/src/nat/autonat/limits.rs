//! Limits of AutoNAT.

use std::time::Duration;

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

/// The delay for an address that is closed as expected: no test has ever reached it, and nobody has opened a port. Unit: time.
pub(crate) const AUTONAT_REST_CLOSED: Duration = Duration::from_secs(6 * 60 * 60);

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

/// Addresses of a request of AutoNAT v1 that are dialled, all at once: two transports in two IP families.
pub(crate) const AUTONAT_V1_DIALS: usize = 4;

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
