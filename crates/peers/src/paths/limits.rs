//! Limits of the search for a working path that several files share.
//!
//! A detour is a dial of a host by the other transport (TCP or QUIC) or through a proxy.

use std::time::Duration;

/// How long one way to a host is tried before the next one is tried, too. It allows for one lost packet on a
/// slow link.
pub(super) const DETOUR_STEP: Duration = Duration::from_secs(3);

/// Maximum number of entries in each table: hosts with detours, lost hosts and neighbours, relayed peers, and
/// shunned addresses. With two detours for each of that many hosts, detours take half of the dials that the
/// swarm allows.
pub(super) const ENTRIES: usize = 8;

/// First pause between two knocks at a lost host, and the timeout for each knock. A knock is a packet of 60
/// bytes.
pub(super) const KNOCK_PAUSE: Duration = Duration::from_secs(1);

/// Maximum duration of a probe. The exception is a probe with [`LAST_PROBE_DURATION`].
pub(super) const PROBE_DURATION: Duration = Duration::from_secs(2);

/// Duration of the second and last probe of a connection that echoed nothing in the first. Together with the
/// earlier steps of the measurement, it adds up to the idle timeout of QUIC.
pub(super) const LAST_PROBE_DURATION: Duration = Duration::from_secs(11);
