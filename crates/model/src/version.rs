//! The versions of retained values, which decide between two values of a subject. `rivals.rs` applies these
//! rules.
//!
//! A value's version is the time at which it was written, or just above the version of the value that its
//! writer had seen, if that is greater. So each subject has a hybrid logical clock. The greater version wins,
//! then the later timestamp, then the greater ID. Among honest writers of versions that is a total order,
//! which does not depend on the reader's clock. That clock matters in two cases:
//!
//! - A fixed range of versions would have a greatest one, which nobody could replace. So the range ends at
//!   [`CEILING`] plus the present time. A value beyond that is *void*, and loses against any other. No clock,
//!   however wrong, produces such a version.
//! - For a value that was stored without a version, the timestamp counts instead. Such a value is void if it
//!   is far in the future.

use crate::Timestamp;

/// The greatest version that a timestamp converts to. It stands for the year 3084 and all later times.
pub const LATEST: u64 = 1 << 62;

/// The end of the range of versions, before the present time is added. It takes 2^61 writes to get here from
/// [`LATEST`].
pub const CEILING: u64 = 1 << 63;

/// The version of a retained value. It counts two steps for each step of a [`Timestamp`]. It is even if the
/// value's envelope states it, and odd if it was derived from the timestamp. 0 means no version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version(pub u64);

impl Version {
    /// Returns the version of a value with the timestamp `stamp`. `stated` is the version in its envelope,
    /// which is 0 if the envelope states none.
    pub fn of(stamp: Timestamp, stated: Version) -> Self {
        Version(if stated.0 == 0 { Self::at(stamp).0 | 1 } else { stated.0 & !1 })
    }

    /// Returns the version for a value that is written at `time` and replaces a value of this version.
    pub fn next(self, time: Timestamp) -> Self {
        Version((self.0 | 1).saturating_add(1)).max(Self::at(time))
    }

    /// Returns the version that a writer has to exceed: this one, or 0 if it is void.
    pub fn unless_void(self, now: Timestamp) -> Self {
        if self.0 > CEILING + Self::at(now).0 { Version::default() } else { self }
    }

    /// Whether the envelope states the version.
    pub fn is_stated(self) -> bool {
        self.0 & 1 == 0
    }

    /// Whether the version is greater than that of a timestamp.
    pub fn is_beyond(self, time: Timestamp) -> bool {
        self > Self::at(time)
    }

    /// Converts a timestamp to a version.
    pub fn at(time: Timestamp) -> Self {
        Version(2 * time.bits().min(LATEST / 2))
    }
}
