//! Limits of the search for a working path that several files share.
//!
//! A *host* is a bootstrap peer or a relay, and a *detour* is a dial of it by the other transport or through
//! a proxy. A *knock* is a TCP connection attempt that tests whether a lost host is back. A *probe* measures
//! the throughput of a connection. QUIC is refused for a *shunned* address, because TCP has proved faster.

use std::time::Duration;

/// How long one way to a host is tried before the next one is tried, too. It allows for one lost packet on a
/// slow link.
pub(super) const DETOUR_STEP: Duration = Duration::from_secs(3);

/// Maximum number of entries in each table: hosts with detours, lost hosts and neighbours, relayed peers, and
/// shunned addresses. Two detours for each host take half of the dials that the swarm allows.
pub(super) const ENTRIES: usize = 8;

/// First pause between two knocks at a lost host, and the timeout for each knock. A knock is a packet of 60
/// bytes.
pub(super) const KNOCK_PAUSE: Duration = Duration::from_secs(1);

/// Maximum duration of a probe.
pub(super) const PROBE_DURATION: Duration = Duration::from_secs(2);

/// Duration of the last probe of a connection that has returned nothing. Together with the earlier steps,
/// that is the idle timeout of QUIC.
pub(super) const LAST_PROBE_DURATION: Duration = Duration::from_secs(11);
