//! Limits and timing of hole punching: of DCUtR, and of the UDP punches that predict or guess ports.

use std::time::Duration;

use crate::limits::ADDRESS_BYTES;

// ---- punching without a relay -------------------------------------------------------------------

/// Maximum number of simultaneous approaches. Each holds a socket for a second. A further one evicts the
/// oldest.
pub(crate) const APPROACHES: usize = 16;

/// Duration of a tick, the unit of an approach's schedule. Longer than a round trip to a gateway within
/// [`APPROACH_HOPS`].
pub(crate) const APPROACH_TICK: Duration = Duration::from_millis(500);

/// Maximum TTL of an opener. Enough to pass the NATs of a container, a home and a carrier.
pub(crate) const APPROACH_HOPS: u8 = 4;

/// Number of ticks for which the NAT is kept open for a peer that has not responded yet.
pub(crate) const APPROACH_OPEN: u32 = 120;

/// Number of ticks between openers. Some NATs keep an unanswered mapping for only 10 s.
pub(crate) const APPROACH_REOPEN: u32 = 10;

/// Number of ticks during which a peer is dialled, and a guess may start, once the peer's NAT is open.
pub(crate) const APPROACH_GO: u32 = 40;

/// Number of ticks between dials. QUIC retransmits its packets for this long.
pub(crate) const APPROACH_REDIAL: u32 = 20;

/// Number of ticks for which a guess waits for this node's own dial, which would make the guess unnecessary.
pub(crate) const APPROACH_OWN_DIAL: u32 = 4;

/// Number of ticks for which a guess waits for the caller's dial. The caller has yet to learn that it may
/// dial.
pub(crate) const APPROACH_CALLERS_DIAL: u32 = 20;

/// Number of ticks after the first dial at which an approach is abandoned.
pub(crate) const APPROACH_END: u32 = 100;

/// Interval between the rounds of a guess. Longer than the peer's guess may lag behind, and shorter than the
/// lifetime of NAT mappings.
pub(crate) const GUESS_ROUND: Duration = Duration::from_secs(12);

/// Timeout of a guess. Enough for two rounds of probes, and three rounds from the opened sockets.
pub(crate) const GUESS_PATIENCE: Duration = Duration::from_secs(30);

/// Time limit of a guess while another peer waits for one. The second round is over by then, and the other
/// guess can still start. Peers repeat their calls in step, so a guess that always misses would otherwise
/// starve the others.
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

/// Timeout of a DCUtR exchange, which is four messages through a relay.
pub const DCUTR_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of addresses sent in an exchange, and of received addresses that are dialled.
pub const DCUTR_ADDRESSES: usize = 8;

/// Maximum size of a DCUtR message in bytes, as in libp2p.
pub const DCUTR_MESSAGE_BYTES: usize = 4096;

/// Maximum number of attempts at a direct connection per relayed connection.
pub const DCUTR_ATTEMPTS: u32 = 6;

/// Delay between the first two attempts. It quadruples after each further one.
pub const DCUTR_RETRY: Duration = Duration::from_secs(2);

/// Delay of a UDP punch that cannot start yet, for example because this node's NAT is still unknown.
pub const DCUTR_POSTPONE: Duration = Duration::from_millis(500);

/// How often such a punch is postponed at most. A STUN check of the NAT takes 3 s.
pub const DCUTR_POSTPONED: u32 = 10;

/// Maximum number of DCUtR exchanges in progress. Each has a stream and a task.
pub const DCUTR_AT_ONCE: usize = 16;

const _: () = assert!(DCUTR_ADDRESSES * (ADDRESS_BYTES + 3) + 8 < DCUTR_MESSAGE_BYTES);

// ---- UDP hole punching --------------------------------------------------------------------------

/// Number of sockets that a peer behind a NAT with random ports opens, for up to [`PUNCH_PATIENCE`].
pub const PUNCH_SOCKETS: usize = 256;

/// Number of sockets that a peer behind a NAT with sequential ports opens.
pub const PUNCH_PREDICTED_SOCKETS: usize = 16;

/// Number of ports that the other peer probes. With [`PUNCH_SOCKETS`], a probe hits in 98.3 % of cases. Each
/// probe takes an entry in the tables of two NATs, which have room for a few thousand.
pub const PUNCH_PROBES: usize = 1024;

/// Number of ports after the last observed one that are probed at a sequential NAT.
pub const PUNCH_PREDICTIONS: usize = 50;

/// Number of ports that each peer sweeps, in each of two rounds, if both NATs are sequential.
pub const PUNCH_SWEEP: usize = 512;

/// Number of datagrams that a sweep sends per offset. The offset is the number of ports that other hosts may
/// have taken meanwhile.
pub const PUNCH_SWEEP_PER_OFFSET: usize = 16;

/// How many ports before the last observed one a sweep's offsets start. That port may not have been the last
/// one allocated.
pub const PUNCH_SWEEP_BACK: usize = 4;

/// Number of datagrams sent before each pause of [`PUNCH_PACE`]. This makes a thousand a second, which a
/// home's uplink can carry.
pub const PUNCH_BURST: usize = 20;

/// Pause after each [`PUNCH_BURST`].
pub const PUNCH_PACE: Duration = Duration::from_millis(20);

/// Delay between two rounds of datagrams from the opened sockets.
pub const PUNCH_REPEAT: Duration = Duration::from_millis(500);

/// Number of acknowledgements sent for a received probe, so that at least one gets through.
pub const PUNCH_ANSWERS: usize = 3;

/// Timeout of a punch. Sending all probes takes a second.
pub const PUNCH_PATIENCE: Duration = Duration::from_secs(4);

/// Minimum interval between punches to the same peer.
pub const PUNCH_BACKOFF: Duration = Duration::from_secs(60);

/// TTL of an *opener*: a packet that opens this node's NAT, but must not reach the peer's. It passes one NAT,
/// and expires at the next router.
pub(crate) const OPENER_HOPS: u8 = 2;

/// Time that the other peer needs to send [`PUNCH_PROBES`] probes.
pub(crate) const PUNCH_PROBING: Duration = Duration::from_secs(1);

const _: () = assert!(PUNCH_PREDICTIONS * 4 <= PUNCH_PROBES && PUNCH_SWEEP * 2 <= PUNCH_PROBES);

const _: () = assert!(
    PUNCH_PROBES / PUNCH_BURST * (PUNCH_PACE.as_millis() as usize) * 2 < PUNCH_PATIENCE.as_millis() as usize
);
