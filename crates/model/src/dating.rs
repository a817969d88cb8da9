//! Dates messages by a monotonic clock, since the wall clocks of nodes may be wrong or may be changed.
//! Members pass a message's age along with it, and each node converts the age to its own [`Steady`] time.

use std::time::Duration;

/// A monotonic time: the milliseconds for which this node has run. With a history on disk the count continues
/// across restarts, without the downtime. A message written before the count began has a negative time.
pub type Steady = i64;

/// The estimate of when a message was written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Dating {
    /// The latest time at which the message can have been written.
    pub at: Steady,
    /// Whether `at` is exact, which holds if no node has restarted while it held the message.
    pub is_exact: bool,
    /// Whether the message's displayed time is trusted: two clocks have agreed on it, or nothing else
    /// indicates the age.
    pub is_shown_time_trusted: bool,
}

/// The longest time that is counted: 35,000 years, so that sums cannot overflow.
pub const LONGEST: Steady = 1 << 50;

impl Dating {
    /// Returns the minimum age of the message at `now`.
    pub fn age(self, now: Steady) -> Duration {
        Duration::from_millis(age(self.at, now))
    }
}

/// Converts a duration to milliseconds, capped at [`LONGEST`].
pub fn millis(duration: Duration) -> Steady {
    duration.as_millis().min(LONGEST as u128) as Steady
}

/// Returns the milliseconds from `time` until `now`, the form in which times are sent to other nodes.
pub fn age(time: Steady, now: Steady) -> u64 {
    now.saturating_sub(time).clamp(0, LONGEST) as u64
}

/// Converts an age from another node to a local time. Accepts any number without overflow.
pub fn time_of(age: u64, now: Steady) -> Steady {
    now - age.min(LONGEST as u64) as Steady
}
