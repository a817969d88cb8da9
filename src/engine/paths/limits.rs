//! Limits of the search for a working path that several files share.

use std::time::Duration;

use crate::{base::backoff::Backoff, net::transport::limits::SLOW_RATE};

/// How long one way to a host is tried before the next one is tried, too. It allows for one lost packet on a slow link.
pub(super) const DETOUR_STEP: Duration = Duration::from_secs(3);

/// Minimum pause between the last step of a round and the next round. The first dials of the round have timed out by
/// then.
pub(super) const DETOUR_PAUSE: Duration = Duration::from_secs(8);

/// After this many rounds, only one round in this many tries QUIC, which costs 6 kB where nothing answers. The same
/// holds for TCP while knocks show that it gets no answer.
pub(super) const QUIC_GUESS_ROUNDS: u32 = 8;

/// Maximum number of entries in each table: hosts with detours, lost hosts and neighbours, relayed peers, and shunned
/// addresses. Two detours for each host take half of the dials that the swarm allows.
pub(super) const ENTRIES: usize = 8;

/// First pause between two knocks at a lost host, and the timeout for each knock. A knock is a packet of 60 bytes.
pub(super) const KNOCK_PAUSE: Duration = Duration::from_secs(1);

/// Later in an outage, the pause between knocks is the duration of the outage divided by this.
pub(super) const KNOCK_DIVISOR: u32 = 200;

/// Replaces [`KNOCK_DIVISOR`] on a metered uplink, which results in about 140 knocks.
pub(super) const KNOCK_DIVISOR_METERED: u32 = 20;

/// How long a lost host gets knocks, about 900 in all. The pauses are then as long as those of the regular dials.
pub(super) const KNOCK_DURATION: Duration = Duration::from_secs(2 * 3600);

/// Number of dials of a neighbour that was lost together with a host that is back. The neighbour may need a moment
/// longer to return.
pub(super) const REUNION_DIALS: u8 = 3;

/// Maximum number of private addresses at which a relayed contact is dialled: both transports, wired and wireless.
pub(super) const NEARBY_ADDRESSES: usize = 4;

/// Number of bytes that a probe sends and gets back. That is more than the burst of a throttle, and takes four round
/// trips on a new connection.
pub(super) const PROBE_BYTES: usize = 48 * 1024;

/// Number of bytes that a probe sends at first. That doubles with each round trip, so a slow link is not filled for
/// long.
pub(super) const PROBE_FIRST_BYTES: usize = PROBE_BYTES / 7;

/// Maximum duration of a probe.
pub(super) const PROBE_DURATION: Duration = Duration::from_secs(2);

const _: () = assert!(PROBE_BYTES as u64 / PROBE_DURATION.as_secs() < SLOW_RATE as u64);

/// A measurement is discarded if this node is stalled for this long, since that could make a good path seem slow.
pub(super) const STALL: Duration = Duration::from_secs(1);

/// Timeout for the handshake of a probe. Both transports send their first packet three times within this.
pub(super) const PROBE_HANDSHAKE: Duration = Duration::from_secs(4);

/// Duration of the last probe of a connection that has returned nothing. Together with the earlier steps, that is the
/// idle timeout of QUIC.
pub(super) const LAST_PROBE_DURATION: Duration = Duration::from_secs(11);

/// Number of bytes in the last probe, which only tests whether a full packet passes.
pub(super) const LAST_PROBE_BYTES: usize = 2048;

/// The factor by which TCP has to be faster to replace QUIC. Two flows that share a link differ by less.
pub(super) const TCP_ADVANTAGE: u32 = 4;

/// How long a symptom is ignored after trials that found nothing. A trial costs up to 400 kB.
pub(super) const TRIAL_PAUSE: Backoff = Backoff::with_doublings(Duration::from_secs(15), 7);

/// Minimum time for which symptoms are ignored if the link or the peer is slow by itself. A trial occupies such a link
/// for some seconds.
pub(super) const SLOW_PAUSE: Duration = Duration::from_secs(120);

/// How long QUIC is refused for a shunned address. That outlasts the hole punches of the new connection.
pub(super) const SHUN_DURATION: Duration = Duration::from_secs(30 * 60);

/// Interval at which a shunned peer is checked for a connection. Without one, the shun is lifted, since a bad path is
/// better than none.
pub(super) const SHUN_CHECK: Duration = Duration::from_secs(20);
