//! Limits of the search for a path that carries.

use std::time::Duration;

use crate::{base::backoff::Backoff, net::transport::limits::SLOW_RATE};

/// How long one way to a host has before the next one is tried, too. It allows for one lost packet on a slow line.
pub(super) const DETOUR_STEP: Duration = Duration::from_secs(3);

/// From the last step of a round to the next round, at least. The first dials of the round have timed out by then.
pub(super) const DETOUR_REST: Duration = Duration::from_secs(8);

/// After so many rounds, only one in so many guesses at QUIC, which costs 6 kB where nothing answers.
/// The same holds for TCP while knocks show that it gets no answer.
pub(super) const QUIC_GUESS_ROUNDS: u32 = 8;

/// Entries of each table here: hosts with detours, lost hosts and neighbours, relayed peers and shunned addresses.
/// Two detours for each host take half of the dials that the swarm allows.
pub(super) const ENTRIES: usize = 8;

/// The first pause between two knocks at a lost host, each a packet of 60 bytes. A knock waits as long for its answer.
pub(super) const KNOCK_PAUSE: Duration = Duration::from_secs(1);

/// Later, the pause is this part of the outage so far.
pub(super) const KNOCK_PART: u32 = 200;

/// The same on a metered line: about 140 knocks.
pub(super) const KNOCK_PART_METERED: u32 = 20;

/// How long a host is knocked at: about 900 times. The pauses are then as long as those of the regular dials.
pub(super) const KNOCKING: Duration = Duration::from_secs(2 * 3600);

/// Dials of a neighbour that was lost with a host that is back. The neighbour may need a moment longer to return.
pub(super) const REUNION_DIALS: u8 = 3;

/// Private addresses at which a relayed contact is dialled: both transports, by cable and by radio.
pub(super) const NEARBY_ADDRESSES: usize = 4;

/// What a probe sends, and gets back. More than the burst of a throttle, and four round trips of a new connection.
pub(super) const PROBE_BYTES: usize = 48 * 1024;

/// What it sends at first. That doubles with each round trip, so a slow line is not filled for long.
pub(super) const PROBE_FIRST_BYTES: usize = PROBE_BYTES / 7;

/// How long a probe lasts at most.
pub(super) const PROBE: Duration = Duration::from_secs(2);

const _: () = assert!(PROBE_BYTES as u64 / PROBE.as_secs() < SLOW_RATE as u64);

/// A node that does not run for so long could make a good path seem slow.
pub(super) const STALL: Duration = Duration::from_secs(1);

/// How long the handshake for a probe may take. Both transports send their first packet three times within this.
pub(super) const PROBE_HANDSHAKE: Duration = Duration::from_secs(4);

/// The last chance of a connection that has returned nothing. With what comes before, that is the idle timeout of QUIC.
pub(super) const LAST_PROBE: Duration = Duration::from_secs(11);

/// It asks only whether a full packet passes.
pub(super) const LAST_PROBE_BYTES: usize = 2048;

/// How many times faster TCP has to be. Two flows that share a line differ by less.
pub(super) const TCP_ADVANTAGE: u32 = 4;

/// How long a symptom is ignored after trials that found nothing. A trial costs up to 400 kB.
pub(super) const TRIAL_REST: Backoff = Backoff::with_doublings(Duration::from_secs(15), 7);

/// The least such rest when the line or the peer is slow by itself. A trial takes some seconds of such a line.
pub(super) const SLOW_REST: Duration = Duration::from_secs(120);

/// How long QUIC is refused with an address. It outlasts the hole punches of the new connection.
pub(super) const SHUN: Duration = Duration::from_secs(30 * 60);

/// A shunned peer is looked at this often. If it has no connection, the shun ends, since a bad path is better than none.
pub(super) const SHUN_UNCONNECTED: Duration = Duration::from_secs(20);
