//! Limits and timing of hole punching: of DCUtR, and of the UDP punches that predict or guess ports.

use std::time::Duration;

use warren_base::{backoff::Backoff, rate_limit::Rate};

use crate::limits::ADDRESS_BYTES;

// ---- DCUtR --------------------------------------------------------------------------------------

/// Timeout of a DCUtR exchange, which is four messages through a relay.
pub const DCUTR_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of addresses sent in an exchange, and of received addresses that are dialled.
pub const DCUTR_ADDRESSES: usize = 8;

/// Maximum size of a DCUtR message in bytes, as in libp2p.
pub const DCUTR_MESSAGE_BYTES: usize = 4096;

/// Number of attempts at a direct connection that follow a relayed connection or a change of network. They take
/// 11 minutes.
pub const DCUTR_ATTEMPTS: u32 = 6;

/// Delays between the attempts after those, for changes that neither peer can see, such as a new firewall rule.
/// They are long, because an attempt sends up to 50 kB, and an idle node on a metered link only 1 MB a day.
pub(super) const DCUTR_LATE_RETRY: Backoff = Backoff::with_doublings(Duration::from_secs(6 * 3600), 3);

/// Delay of the first attempt after this machine has changed its network. STUN has found the new external
/// address by then.
pub(super) const DCUTR_AFTER_MOVE: Duration = Duration::from_secs(1);

/// For this long after a move, a node also initiates over a circuit that it has dialled. The peer does not,
/// until it has noticed that its direct connection is dead.
pub(super) const DCUTR_MOVE_LASTS: Duration = Duration::from_secs(15);

/// Delay between the first two attempts. It quadruples after each further one.
pub const DCUTR_RETRY: Duration = Duration::from_secs(2);

/// Delay of a UDP punch that cannot start yet, for example because this node's NAT is still unknown.
pub const DCUTR_POSTPONE: Duration = Duration::from_millis(500);

/// Maximum number of times that such a punch is postponed. That gives 5 s, and a STUN check of the NAT takes
/// 3 s.
pub const DCUTR_POSTPONED: u32 = 10;

/// Maximum number of DCUtR exchanges in progress. Each has a stream and a task.
pub const DCUTR_AT_ONCE: usize = 16;

// The addresses must fit into a message, with 3 bytes of protobuf framing each, and 8 bytes for the rest.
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

/// Number of datagrams that a sweep sends with one offset, before it tries the next. The offset is a guess at
/// how many ports other hosts have taken at the two NATs meanwhile, and is added to the destination port.
pub const PUNCH_SWEEP_PER_OFFSET: usize = 16;

/// A sweep's first offset is minus this number, because the last observed port may not have been the last one
/// allocated.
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

/// How often, for all peers together, a peer's new address may end its [`PUNCH_BACKOFF`]. A peer can invent
/// addresses.
pub(super) const PUNCH_PARDONS: Rate = Rate { burst: 3, interval: PUNCH_BACKOFF };

/// TTL of an opener. The packet passes one NAT, and expires at the next router.
pub(crate) const OPENER_HOPS: u8 = 2;

// No method may send more than `PUNCH_PROBES`. A prediction sends 3.5 times `PUNCH_PREDICTIONS`, and a sweep
// has two rounds.
const _: () = assert!(PUNCH_PREDICTIONS * 4 <= PUNCH_PROBES && PUNCH_SWEEP * 2 <= PUNCH_PROBES);

// Sending all probes must take less than half of the timeout.
const _: () = assert!(
    PUNCH_PROBES / PUNCH_BURST * (PUNCH_PACE.as_millis() as usize) * 2 < PUNCH_PATIENCE.as_millis() as usize
);
