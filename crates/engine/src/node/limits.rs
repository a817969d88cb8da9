//! The limits of the node that are part of the library's published API, or that several modules share.

use std::time::Duration;

/// Time after which a connection that no protocol uses is closed. It is long because a bootstrap peer without
/// a common room is idle but wanted. That is safe, since the separate limit `CONNECTIONS` bounds how many
/// connections peers can make the node keep.
pub(crate) const IDLE_CONNECTION: Duration = Duration::from_secs(24 * 60 * 60);

/// If a timer fires this late, or the wall clock gains this much on the monotonic clock, the machine has
/// slept. A busy router is late too, but by less.
pub(crate) const SLEPT: Duration = Duration::from_secs(3);

/// Maximum number of events that the node handles before it lets the tasks of the connections run.
pub(crate) const EVENTS_BEFORE_YIELD: usize = 16;

/// Maximum number of permissions that one pairing (`warren pair`) grants to the other node.
pub const PAIRING_PERMISSIONS: usize = 16;
