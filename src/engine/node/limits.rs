//! Limits of the node's loop, its start and its end.

use std::{ops::Range, time::Duration};

/// A node that is given no port takes the same one of these at each start. They lie above Linux's ephemeral ports, so no
/// outgoing connection is in the way.
pub(crate) const USUAL_PORTS: Range<u16> = 61_000..65_535;

/// A connection that no protocol uses is closed after this. Long: a bootstrap peer without a common room is idle and
/// wanted, and `CONNECTIONS` limits what peers can make us keep.
pub const IDLE_CONNECTION: Duration = Duration::from_secs(24 * 60 * 60);

/// A timer that fires so much too late, or a wall clock that is so much further, shows that the machine slept. Unit: time. A busy
/// router is late, too, but not by this much.
pub const SLEPT: Duration = Duration::from_secs(3);

/// Events that the node handles before it lets the connections' tasks run.
pub const EVENTS_BEFORE_YIELD: usize = 16;

/// The same by their time. A router takes longer than this to verify one large message, and its peers wait for acknowledgements.
pub(super) const WORK_BEFORE_YIELD: Duration = Duration::from_millis(20);

/// The least time between two looks at the faults that no event announces, unless a client asks. No timer is set for it, so
/// that an idle node stays asleep.
pub(crate) const FAULT_REVIEW: Duration = Duration::from_secs(5);

/// How long a host that the user named is down before that is a fault. Its restart needs nobody.
pub(crate) const FAULT_HOST_DOWN: Duration = Duration::from_secs(60);

/// How long the node then waits until its peers have the last messages. OpenWrt kills a service 5 s after it has stopped it.
pub(crate) const MQTT_DELIVERY: Duration = Duration::from_millis(2500);

/// Rights that one pairing grants.
pub(crate) const PAIRING_RIGHTS: usize = 16;

/// A timer that fires so much too late shows that the node had to wait for the CPU. A quarter of a check's time is gone then.
pub(crate) const LATE: Duration = Duration::from_millis(500);

/// A node is starved if it was late so many times, which a single pause does not cause ...
pub(crate) const STARVED_TIMES: usize = 3;

/// ... within this time. Sleep that lasts longer costs the connections, and so always counts as sleep.
pub(crate) const STARVED_SPAN: Duration = Duration::from_secs(30);
