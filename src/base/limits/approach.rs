//! Limits of punching without a relay.

use std::time::Duration;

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

const _: () = assert!(
    GUESS_PATIENCE.as_millis() <= (APPROACH_END - APPROACH_GO) as u128 * APPROACH_TICK.as_millis()
        && (APPROACH_GO as u128) * APPROACH_TICK.as_millis() < super::PUNCH_BACKOFF.as_millis()
);
