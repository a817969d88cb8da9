//! Decides which of two retained values of a subject wins, by the rules of [`version`](super::version). The
//! history calls this for each retained value that arrives.
//!
//! A value that was stored without a version, as `disk.rs` imports it, ranks by its timestamp.

use warren_model::{Timestamp, Version, limits::CLOCK_RESERVE};

use crate::Entry;

/// Whether the arriving value `new` replaces the stored value `stored`.
pub(crate) fn replaces(new: &Entry, stored: &Entry, now: Timestamp) -> bool {
    if new.id == stored.id {
        return false;
    }
    // If just one of the two is void, the other wins.
    let is_stored_void = is_void(stored, new, now);
    if is_void(new, stored, now) != is_stored_void {
        return is_stored_void;
    }
    (signed_version(new), new.sort_key()) > (signed_version(stored), stored.sort_key())
}

/// Returns the version that follows from a value's envelope, and so is the same at all members. A database
/// may hold a greater one for a value that states none.
fn signed_version(value: &Entry) -> Version {
    if value.version.is_stated() { value.version } else { Version::of(value.time, Version::default()) }
}

/// Whether `value` loses against `rival` because its version is out of range, or because it states no version
/// and its timestamp is far in the future.
fn is_void(value: &Entry, rival: &Entry, now: Timestamp) -> bool {
    let far_future = now.ahead(CLOCK_RESERVE);
    // If both are far ahead, it is more likely that this node's clock is behind.
    let is_alone_in_future = value.time > far_future && !rival.version.is_beyond(far_future);
    let is_timestamp_implausible = now.is_plausible() && is_alone_in_future;
    let is_out_of_range = value.version.unless_void(now) != value.version;
    is_out_of_range || (is_timestamp_implausible && !value.version.is_stated())
}

#[cfg(test)]
mod tests;
