//! The versions of retained values. Pure.
//!
//! A value's **version** is the time at which it was written, or just above the version of the value that its writer had seen, if
//! that is more: a hybrid logical clock for each subject. The greater version wins, then the later stamp, then the greater ID.
//! Among honest writers of versions that is a total order, in which the reader's clock has no part. It has a part in two cases:
//!
//! - A fixed range of versions would have a greatest one, which nobody could replace. So the range ends at [`CEILING`] plus the
//!   present time, and a value beyond that is **void**: any other one beats it. No clock leads there, however wrong.
//! - 0.2 and 0.3 write no version, so their stamp counts. As for them, one far in the future is void. They cannot go above a
//!   version that is ahead of the time, so a later value of theirs **inherits** that version.

use crate::base::model::Timestamp;

/// The version of the year 3084, and of all later times.
pub(super) const LATEST: u64 = 1 << 62;

/// It takes 2^61 writes to get here from [`LATEST`].
pub(super) const CEILING: u64 = 1 << 63;

/// It has two steps for each of a [`Timestamp`]. It is even if the envelope names it, and otherwise odd. 0: there is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Version(pub(crate) u64);

impl Version {
    /// Of a value whose envelope has this stamp, and names this version or none.
    pub(crate) fn of(stamp: Timestamp, named: Version) -> Self {
        Version(if named.0 == 0 { Self::at(stamp).0 | 1 } else { named.0 & !1 })
    }

    /// Of a value that replaces this one at a time.
    pub(crate) fn next(self, time: Timestamp) -> Self {
        Version((self.0 | 1).saturating_add(1)).max(Self::at(time))
    }

    /// What a writer has to exceed: nothing if this one is void.
    pub(crate) fn unless_void(self, now: Timestamp) -> Self {
        if self.0 > CEILING + Self::at(now).0 { Version::default() } else { self }
    }

    pub(super) fn is_named(self) -> bool {
        self.0 & 1 == 0
    }

    pub(super) fn is_beyond(self, time: Timestamp) -> bool {
        self > Self::at(time)
    }

    pub(super) fn at(time: Timestamp) -> Self {
        Version(2 * time.bits().min(LATEST / 2))
    }
}
