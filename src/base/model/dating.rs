//! When a message was said, by a clock that nobody can set. Pure.

use std::time::Duration;

/// Milliseconds for which a node has run. With a history on disk the count goes on over restarts, without the time between
/// them. What was said before the count began has a negative one.
pub(crate) type Steady = i64;

/// When a message was said. Members pass its age on with it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Dating {
    /// It was said then or earlier.
    pub(crate) at: Steady,
    /// Not earlier: no node has restarted while it held the message.
    pub(crate) is_exact: bool,
    /// Two clocks have agreed on the time that the message shows, or nothing else tells its age.
    pub(crate) is_dated: bool,
}

/// The milliseconds of a duration. One that is longer than any node runs counts as 35,000 years, so that sums cannot overflow.
pub(crate) fn millis(duration: Duration) -> Steady {
    duration.as_millis().min(1 << 50) as Steady
}
