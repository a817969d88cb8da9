//! Limits and timing of the AutoNAT client and server.
//!
//! In one round, several servers test an address, and the result of each is a vote.

use std::time::Duration;

/// Maximum number of this node's addresses that are tested: two per IP family and transport.
pub const AUTONAT_CANDIDATES: usize = 8;

/// Maximum number of known servers: connected peers that support the dial request protocol.
pub const AUTONAT_SERVERS: usize = 32;

/// Number of servers with different owners that must agree, if that many are available.
pub const AUTONAT_CONFIRMATIONS: usize = 2;

/// Number of consecutive rounds that must contradict a result before it changes.
pub const AUTONAT_CONTRADICTIONS: u32 = 2;

/// Maximum number of the client's requests in progress.
pub const AUTONAT_REQUESTS: usize = 2;

/// Timeout of a request. Servers take up to 10 s for a dial, and may demand 100 kB of dial data first.
pub const AUTONAT_REQUEST_TIMEOUT: Duration = Duration::from_secs(25);

/// Initial interval between tests of an address. It doubles each time that the result is unchanged. A sign
/// that the result is outdated, such as a new address or a peer that connects through a relay, causes an
/// earlier test.
pub const AUTONAT_REST: Duration = Duration::from_secs(10 * 60);

/// Maximum interval between tests of an address. A test costs a connection of about 6 kB, or two until the
/// result is confirmed.
pub const AUTONAT_REST_MOST: Duration = Duration::from_secs(60 * 60);

/// Delay of the next round after one that contradicts the result, or that had fewer votes than there are
/// servers.
pub const AUTONAT_AGAIN: Duration = Duration::from_secs(15);

/// Minimum interval between rounds that are triggered by peers connecting through a relay.
pub const AUTONAT_DOUBT: Duration = Duration::from_secs(60);

/// Delay of the test after an address change, because routes and DHCP leases change one after another. Also
/// the delay before a new server tests an address that has no result yet.
pub const AUTONAT_SETTLE: Duration = Duration::from_secs(2);

/// Minimum interval between requests to the same server.
pub const AUTONAT_SERVER_PAUSE: Duration = Duration::from_secs(1);

/// Initial backoff for a server that rejects a request or does not respond. It doubles each time.
pub const AUTONAT_SERVER_RETRY: Duration = Duration::from_secs(60);

/// How long a round waits for a backed-off server to become available.
pub const AUTONAT_PATIENCE: Duration = Duration::from_secs(5);

/// How long this node must be reachable before it releases its relay reservations.
pub const AUTONAT_CONFIRMED_FOR: Duration = Duration::from_secs(60);

/// Maximum bytes of dial data for one test, from the specification.
pub const AUTONAT_DATA_MOST: u32 = 100_000;

/// Minimum bytes of dial data that the server demands, from the specification.
pub const AUTONAT_DATA_LEAST: u32 = 30_000;

/// Maximum bytes of dial data that the client sends per [`AUTONAT_DATA_PERIOD`].
pub const AUTONAT_DATA_BUDGET: u32 = 1_000_000;

/// The period of [`AUTONAT_DATA_BUDGET`].
pub const AUTONAT_DATA_PERIOD: Duration = Duration::from_secs(60 * 60);

/// Bytes of dial data per message, from the specification.
pub const AUTONAT_DATA_PIECE: usize = 4096;

/// Maximum number of messages in which a client may send its dial data. With 4096 bytes each, it needs 25.
pub const AUTONAT_DATA_MESSAGES: usize = 1000;

/// Maximum size of a message in bytes: enough for a piece of dial data, or fifty addresses.
pub const AUTONAT_MESSAGE_BYTES: usize = 8192;

/// Maximum number of addresses that the server reads from a request.
pub const AUTONAT_ADDRESSES: usize = 64;

/// Maximum number of inbound dial-back streams. Each lasts at most [`AUTONAT_HANDOVER`].
pub const AUTONAT_DIAL_BACKS: usize = 4;

/// Maximum number of requests that the server handles at once. Each has a stream and a dial.
pub const AUTONAT_SERVING: usize = 8;

/// Time limit for a client to send its request and its dial data.
pub const AUTONAT_RECEIVE: Duration = Duration::from_secs(10);

/// Timeout of a dial-back. libp2p's clients wait for 10 s.
pub const AUTONAT_DIAL: Duration = Duration::from_secs(6);

/// Timeout for sending the nonce, and for reading one. The server sends the client's nonce over the
/// dial-back, which proves that the dial has arrived. This takes four messages.
pub const AUTONAT_HANDOVER: Duration = Duration::from_secs(3);

/// Burst of requests that the server accepts from one peer.
pub const AUTONAT_BURST_PER_PEER: u32 = 16;

/// Interval between a peer's requests once [`AUTONAT_BURST_PER_PEER`] is spent.
pub const AUTONAT_RATE_PER_PEER: Duration = Duration::from_secs(25);

/// Burst of requests that the server accepts from all peers of one owner.
pub const AUTONAT_BURST_PER_OWNER: u32 = 64;

/// Interval between an owner's requests once [`AUTONAT_BURST_PER_OWNER`] is spent.
pub const AUTONAT_RATE_PER_OWNER: Duration = Duration::from_secs(6);

/// Burst of requests that the server accepts from all peers together.
pub const AUTONAT_BURST: u32 = 128;

/// Interval between requests once [`AUTONAT_BURST`] is spent: two dials a second, of 6 kB each.
pub const AUTONAT_RATE: Duration = Duration::from_millis(500);

/// Maximum number of peers, and of owners, whose token bucket is stored. A full bucket need not be stored.
pub const AUTONAT_CLIENTS: usize = 1024;

const _: () = assert!(AUTONAT_REST.as_secs() < AUTONAT_REST_MOST.as_secs() && AUTONAT_CONFIRMATIONS > 0);

const _: () = assert!(AUTONAT_DATA_LEAST < AUTONAT_DATA_MOST && AUTONAT_DATA_MOST < AUTONAT_DATA_BUDGET);

const _: () = assert!(AUTONAT_DATA_PIECE + 16 < AUTONAT_MESSAGE_BYTES && AUTONAT_MESSAGE_BYTES < 1 << 14);

// The 10 s are how long libp2p's clients wait for a dial-back, and how long servers may take for the dial.
const _: () = assert!(
    AUTONAT_DIAL.as_secs() + AUTONAT_HANDOVER.as_secs() < 10 && AUTONAT_REQUEST_TIMEOUT.as_secs() > 2 * 10
);

const _: () =
    assert!(AUTONAT_BURST_PER_PEER < AUTONAT_BURST_PER_OWNER && AUTONAT_BURST_PER_OWNER < AUTONAT_BURST);

// This and the next assertion bound the number of owners, and of peers, that can take tokens in the time that
// one bucket needs to refill. So the table has space for every bucket that is not full.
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
