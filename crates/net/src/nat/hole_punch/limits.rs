//! Limits of hole punching, with and without a relay.

use std::time::Duration;

use crate::limits::ADDRESS_BYTES;

// ---- punching without a relay -------------------------------------------------------------------

/// Peers that are approached at once. Unit: peers, each with a socket for a second. A further one displaces the oldest.
pub(crate) const APPROACHES: usize = 16;

/// An approach counts time in these steps. Unit: time. Longer than a round trip to a gateway within [`APPROACH_HOPS`].
pub(crate) const APPROACH_TICK: Duration = Duration::from_millis(500);

/// The greatest TTL of an opener. Unit: hops. It passes the NATs of a container, a home and a carrier.
pub(crate) const APPROACH_HOPS: u8 = 4;

/// How long a NAT is kept open for a peer that has not answered yet. Unit: ticks.
pub(crate) const APPROACH_OPEN: u32 = 120;

/// Between two openers. Unit: ticks. Some NATs keep an unanswered mapping for 10 s only.
pub(crate) const APPROACH_REOPEN: u32 = 10;

/// How long a peer is dialled, and a guess may begin, once its NAT is open. Unit: ticks.
pub(crate) const APPROACH_GO: u32 = 40;

/// Between two dials. Unit: ticks. QUIC repeats its packets for as long.
pub(crate) const APPROACH_REDIAL: u32 = 20;

/// How long a guess waits for a dial that would make it needless: this node's own ... Unit: ticks.
pub(crate) const APPROACH_OWN_DIAL: u32 = 4;

/// ... and that of a caller, which has yet to learn that it may dial. Unit: ticks.
pub(crate) const APPROACH_CALLERS_DIAL: u32 = 20;

/// When an approach is given up after its first dial. Unit: ticks.
pub(crate) const APPROACH_END: u32 = 100;

/// Between the rounds of a guess. Unit: time. Longer than the peer's guess begins later, and shorter than mappings live.
pub(crate) const GUESS_ROUND: Duration = Duration::from_secs(12);

/// How long a guess may take. Unit: time. Two rounds of probes, and three from the opened sockets.
pub(crate) const GUESS_PATIENCE: Duration = Duration::from_secs(30);

/// How long a guess may take while another peer waits for one. Unit: time. Its second round is over by then, and the other
/// guess can still begin. Calls are repeated in step, so a guess that always misses would otherwise keep the others out.
pub(crate) const GUESS_TURN: Duration = Duration::from_secs(14);

const _: () = assert!(
    GUESS_ROUND.as_millis() + PUNCH_PROBING.as_millis() < GUESS_TURN.as_millis()
        && GUESS_TURN.as_millis() < (APPROACH_GO - APPROACH_OWN_DIAL) as u128 * APPROACH_TICK.as_millis()
);

const _: () = assert!(
    GUESS_PATIENCE.as_millis() <= (APPROACH_END - APPROACH_GO) as u128 * APPROACH_TICK.as_millis()
        && (APPROACH_GO as u128) * APPROACH_TICK.as_millis() < PUNCH_BACKOFF.as_millis()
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

const _: () = assert!(PUNCH_PREDICTIONS * 4 <= PUNCH_PROBES && PUNCH_SWEEP * 2 <= PUNCH_PROBES);

const _: () = assert!(
    PUNCH_PROBES / PUNCH_BURST * (PUNCH_PACE.as_millis() as usize) * 2 < PUNCH_PATIENCE.as_millis() as usize
);
