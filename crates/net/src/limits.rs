//! Limits of connections and streams, and others that several parts of `net` share.

use std::time::Duration;

// The harness in `tests/fuzz/src/stun.rs` looks for it here.
#[cfg(test)]
pub(crate) use crate::nat::limits::STUN_ANSWER_BYTES;

/// Inbound connections still in their handshake. For one more, the youngest of the network with most makes way.
pub const PENDING_INBOUND: u32 = 32;

/// Outbound connections still in their handshake.
pub const PENDING_OUTBOUND: u32 = 32;

/// Streams on one yamux connection: gossipsub, identify and ping use 5. [`UNREAD_BYTES`] limits what they hold together.
pub const YAMUX_STREAMS: usize = 32;

/// Inbound streams of one protocol that wait for its subsystem. Unit: streams. Networks share them.
pub const INBOUND_STREAMS: usize = 4;

/// Streams of one protocol that are served, or wait, for one peer. Unit: streams. For one more, its oldest one ends: that is
/// often one of a connection that has died.
pub const STREAMS_PER_PEER: usize = 2;

/// A stream that takes longer than this makes way for another one when no slot is free. Unit: time. Most exchanges are two
/// round trips.
pub const STREAM_PATIENCE: Duration = Duration::from_secs(2);

const _: () = assert!(STREAMS_PER_PEER < INBOUND_STREAMS);

/// Reconnecting to a bootstrap peer starts with this delay and doubles ...
pub const REDIAL_FIRST: Duration = Duration::from_secs(1);

/// ... up to this one, less a random part of up to a half, for ever.
pub const REDIAL_MOST: Duration = Duration::from_secs(60);

/// Longest address that is kept. Unit: bytes, binary. A circuit through an IPv6 relay over QUIC has 72.
pub const ADDRESS_BYTES: usize = 128;

/// The longest time between two dials of a leased peer. Unit: time. Each may cost a request at a relay, which allows six a minute.
pub const LEASE_REDIAL_MOST: Duration = Duration::from_secs(120);

/// Wakers for a leased peer beyond one for each lease. Unit: wakers. Each keeps the memory of a task that may have ended.
pub const LEASE_WAKERS: usize = 8;

/// Bytes of an answer: an Ethernet frame. One with a value of 1,000 bytes and 8 nodes fits.
pub(crate) const MAINLINE_ANSWER_BYTES: usize = 1500;

/// Datagrams, or other events, that the STUN driver handles before other tasks run.
pub const STUN_TURNS: usize = 8;

/// A relay whose circuits carry less is avoided for bulk data. Unit: bytes. libp2p's default is 128 KiB.
pub(crate) const AMPLE_CIRCUIT_BYTES: u64 = 16 << 20;

/// The same for their duration. Unit: seconds. libp2p's default is 120.
pub(crate) const AMPLE_CIRCUIT_SECONDS: u32 = 10 * 60;

/// Bytes that peers sent and this node has not read, on all connections together. Unit: bytes of memory.
///
/// An honest node reads at once, and hardly needs it. With what Noise holds of unfinished messages, 64 KiB for each of
/// `CONNECTIONS`, a node grows by 12 MB at most, apart from the buffers of Noise. When half is used, windows shrink to
/// `YAMUX_WINDOW_CROWDED`.
pub const UNREAD_BYTES: usize = 6 * 1024 * 1024;

/// How much more it is for each circuit that a relay serves. Unit: bytes.
///
/// A circuit fills the windows of both its streams when each end sends more than the other reads.
pub const UNREAD_BYTES_OF_CIRCUIT: usize = 2 * YAMUX_WINDOW as usize;

/// The same for the connections with which AutoNAT tests the addresses of others. Each carries one message.
pub const UNREAD_BYTES_BESIDE: usize = 1024 * 1024;

/// The greatest window of a connection's bulk streams. Unit: bytes. 200 Mbit/s at 100 ms.
pub(crate) const BULK_WINDOW: usize = UNREAD_BYTES / 2;

/// Added to the time in which the demand for such a window is measured. Unit: time. On a LAN, a task waits longer for its
/// turn than a packet for its acknowledgement.
pub(crate) const BULK_PERIOD: Duration = Duration::from_millis(5);

/// Bytes of one stream that may be in flight or wait to be read. Unit: bytes.
///
/// The protocol's for a new stream, which no peer can be told to change; 5 MB/s at 50 ms.
pub const YAMUX_WINDOW: u32 = 256 * 1024;

/// Dials by name of which the address that answered is remembered. Only the operator gives names. Unit: addresses.
pub const DNS_RESOLVED: usize = 32;

/// Addresses given with `--bootstrap`, `--listen` or `--external`, each.
pub const ADDRESSES: usize = 64;

/// Requests of one protocol that a `Responder` reads or answers at once. Unit: streams. A dial that a NAT drops keeps one for seconds.
pub(crate) const RESPONSES: usize = 128;

/// Those of one peer. A program registers in all its namespaces at once, and must get the refusal for one too many.
pub(crate) const RESPONSES_PER_PEER: usize = 48;

/// Bytes of such a request: enough for the addresses of a host with many containers.
pub(crate) const RESPONDER_BYTES: usize = 16 * 1024;

/// How long a request may take, and its response with a dial.
pub(crate) const RESPONSE_STEP: Duration = Duration::from_secs(15);
