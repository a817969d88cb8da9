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

/// The longest time that is counted: 35,000 years, so that sums cannot overflow.
pub(crate) const LONGEST: Steady = 1 << 50;

impl Dating {
    /// The least age of the message at a time.
    pub(crate) fn age(self, now: Steady) -> Duration {
        Duration::from_millis(age(self.at, now))
    }
}

pub(crate) fn millis(duration: Duration) -> Steady {
    duration.as_millis().min(LONGEST as u128) as Steady
}

/// Milliseconds from a time until now, as other nodes are told them.
pub(crate) fn age(time: Steady, now: Steady) -> u64 {
    now.saturating_sub(time).clamp(0, LONGEST) as u64
}

/// The inverse, for any number.
pub(crate) fn time_of(age: u64, now: Steady) -> Steady {
    now - age.min(LONGEST as u64) as Steady
}
