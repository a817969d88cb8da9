//! Message timestamps, which come from the hybrid logical clock of the author: wall time plus a counter.

use std::{
    fmt,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// A time: 48 bits of milliseconds since 1970, and 16 bits that count within one millisecond.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Timestamp(u64);

/// The earliest plausible time (2026-11-01). A system clock before it has not been set since boot, because
/// this program is newer. Raise it with each release.
const PLAUSIBLE_MS: u64 = 1_793_491_200_000;

/// The latest plausible time (2100-01-01). A later time is never adopted, not even by a node whose clock was
/// never set, since that node could not go back.
pub const LAST_PLAUSIBLE_MS: u64 = 4_102_444_800_000;

impl Timestamp {
    /// Returns a time just before the first message of a run: the messages that an author has numbered since
    /// one start. `run` is the run's ID, which is the timestamp at which it began.
    pub fn before_run(run: u64) -> Self {
        Timestamp::from_ms(run >> 16).previous()
    }

    /// Later than all others.
    pub const END: Self = Self(u64::MAX);

    /// Creates a timestamp from its 64 bits on the wire.
    pub const fn from_bits(bits: u64) -> Self {
        Self(bits)
    }

    /// A timestamp at `ms` milliseconds since 1970.
    pub const fn from_ms(ms: u64) -> Self {
        Self(ms << 16)
    }

    /// Converts a system time. A time beyond [`LAST_PLAUSIBLE_MS`] is treated like a clock that was never
    /// set.
    pub fn from_wall(wall: SystemTime) -> Self {
        let ms = wall.duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis() as u64);
        Self::from_ms(if ms > LAST_PLAUSIBLE_MS { 0 } else { ms })
    }

    /// The 64 bits on the wire.
    pub const fn bits(self) -> u64 {
        self.0
    }

    /// Milliseconds since 1970, by the author's clock.
    pub const fn ms(self) -> u64 {
        self.0 >> 16
    }

    /// Returns the time to display for a message, in milliseconds since 1970. `lead` is the number of seconds
    /// by which the author reports this timestamp to be ahead of that time.
    pub fn shown_ms(self, lead: u32) -> u64 {
        self.ms().saturating_sub(u64::from(lead) * 1000)
    }

    /// Adds a duration, saturating.
    pub fn ahead(self, by: Duration) -> Self {
        Self(self.0.saturating_add(span(by)))
    }

    /// Returns the preceding timestamp.
    pub fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }

    /// Subtracts a duration, saturating.
    pub fn back(self, by: Duration) -> Self {
        Self(self.0.saturating_sub(span(by)))
    }

    /// Whether the two are at most `within` apart.
    pub fn is_near(self, other: Self, within: Duration) -> bool {
        self.max(other) <= self.min(other).ahead(within)
    }

    /// Whether this time can come from a clock that has been set.
    pub fn is_plausible(self) -> bool {
        (PLAUSIBLE_MS..=LAST_PLAUSIBLE_MS).contains(&self.ms())
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.ms(), self.0 & 0xffff)
    }
}

/// Converts a duration to the unit of timestamps, saturating.
fn span(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis() << 16).unwrap_or(u64::MAX)
}
