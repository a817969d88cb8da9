//! The limits of the node that are released, or that several modules share.

use std::{ops::Range, time::Duration};

/// The range from which a node without a configured port picks the same port at each start. It lies above
/// Linux's ephemeral ports, so no outgoing connection occupies the port.
pub(crate) const USUAL_PORTS: Range<u16> = 61_000..65_535;

/// Time after which a connection that no protocol uses is closed. It is long because a bootstrap peer without
/// a common room is idle but wanted, and `CONNECTIONS` limits how many connections peers can make the node
/// keep.
pub const IDLE_CONNECTION: Duration = Duration::from_secs(24 * 60 * 60);

/// If a timer fires this late, or the wall clock gains this much on the monotonic clock, the machine has
/// slept. A busy router is late too, but by less.
pub const SLEPT: Duration = Duration::from_secs(3);

/// Maximum number of events that the node handles before it lets the tasks of the connections run.
pub const EVENTS_BEFORE_YIELD: usize = 16;

/// Maximum time for which the node handles events before it lets the tasks of the connections run. A router
/// needs longer than this to verify one large message, while its peers wait for acknowledgements.
pub(super) const WORK_BEFORE_YIELD: Duration = Duration::from_millis(20);

/// Minimum interval between two reviews, unless a client asks for the faults or a room changes. Usually no
/// timer is set for it, so that an idle node stays asleep.
pub(crate) const FAULT_REVIEW: Duration = Duration::from_secs(5);

/// Time for which a named host has to be down before that is a fault. A mere restart of the host needs no
/// attention.
pub(crate) const FAULT_HOST_DOWN: Duration = Duration::from_secs(60);

/// Maximum wait for peers to receive the last messages, after the MQTT server has delayed the shutdown.
/// OpenWrt kills a service 5 s after asking it to stop.
pub(crate) const MQTT_DELIVERY: Duration = Duration::from_millis(2500);

/// Maximum number of permissions that one pairing grants.
pub(crate) const PAIRING_RIGHTS: usize = 16;

/// If a timer fires this late, the node had to wait for the CPU. A quarter of the time for checking a
/// connection has passed by then.
pub(crate) const LATE: Duration = Duration::from_millis(500);

/// Number of late timers within [`STARVED_SPAN`] that show a lack of CPU. A single pause does not cause that
/// many.
pub(crate) const STARVED_TIMES: usize = 3;

/// The period in which late timers are counted. A longer sleep costs the connections, and so always counts as
/// sleep.
pub(crate) const STARVED_SPAN: Duration = Duration::from_secs(30);
