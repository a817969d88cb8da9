//! Decides which of two retained values of a subject wins, by the rules of [`version`](super::version). The
//! history calls this for each retained value that arrives.
//!
//! Normally the greater version wins. The rest of the code handles void versions, and the values of 0.2 and
//! 0.3, whose envelopes state no version.
//!
//! A *retained value* is the message that members keep as the current one of its *subject*, a label such as
//! `kitchen/temp`. A value's *version* is normally the time at which it was written. A *void* version is out
//! of range, and loses against any other. A value's *envelope* is its signed data. Numbers such as 0.2 are
//! releases of warren.

use super::{Entry, version::Version};
use crate::{
    base::model::Timestamp,
    engine::rooms::limits::{CLOCK_FOLLOWED, CLOCK_RESERVE, CLOCK_SLACK},
};

/// Whether the arriving value `new` replaces the stored value `stored`. The winner may inherit the loser's
/// version.
pub(super) fn replaces(new: &mut Entry, stored: &mut Entry, now: Timestamp) -> bool {
    let is_new_void = is_void(new, stored, now);
    // A value does not replace itself. If just one of the two is void, the other wins.
    if new.id == stored.id || is_new_void != is_void(stored, new, now) {
        return new.id != stored.id && !is_new_void;
    }
    let is_greater = (new.version, new.sort_key()) > (stored.version, stored.sort_key());
    let (greater, lesser) = if is_greater { (new, stored) } else { (stored, new) };
    // `is_plausible` says whether this node's clock seems to be set. `!is_greater` means that `lesser` is the
    // arriving value.
    if !now.is_plausible() || !was_written_later(lesser, greater, !is_greater, now) {
        return is_greater;
    }
    // The lesser version wins, because it was written later. Unless its envelope states a version, it
    // inherits the greater one. An odd number marks a version as not stated.
    if !lesser.version.is_stated() {
        lesser.version = Version(greater.version.0 | 1);
    }
    !is_greater
}

/// Whether `value` loses against `rival` because its version is out of range, or because it states no version
/// and its timestamp is far in the future.
fn is_void(value: &Entry, rival: &Entry, now: Timestamp) -> bool {
    let far = now.ahead(CLOCK_RESERVE);
    // If both are far ahead, it is more likely that this node's clock is behind.
    let is_future = now.is_plausible() && value.time > far && !rival.version.is_beyond(far);
    value.version.unless_void(now) != value.version || (is_future && !value.version.is_stated())
}

/// Whether `value` was written after `greater` although its version is lower. That happens if a node with 0.2
/// or 0.3 has hidden the greater version from the writer, or was the writer and could not exceed it.
/// `is_arriving` says whether `value` is the arriving one of the two.
///
/// An entry's `time` is its author's timestamp. `said` is this node's estimate of when it was written, which
/// comes from its age and needs no author's clock.
fn was_written_later(value: &Entry, greater: &Entry, is_arriving: bool, now: Timestamp) -> bool {
    // A timestamp or version beyond `soon` counts as ahead of this node's clock.
    let soon = now.ahead(CLOCK_FOLLOWED);
    if value.version.is_stated() {
        // The writer of `value` may have seen `greater` without the version that `greater` has inherited
        // here. So compare with the version that follows from the timestamp of `greater` alone.
        return !greater.version.is_stated()
            && value.version > Version::of(greater.time, Version::default())
            && !value.version.is_beyond(soon);
    }
    // From here on, `value` states no version. `written` is when `greater` was written, by its author's
    // clock.
    let written = Timestamp::from_ms(greater.shown_ms());
    if !greater.version.is_stated() {
        value.sort_key() > greater.sort_key()
    } else if value.said.is_exact
        && greater.said.is_exact
        && value.said.at > greater.said.at
        && value.time > written
        && greater.version.is_beyond(value.time.ahead(CLOCK_FOLLOWED))
    {
        // Both the ages and the authors' clocks show `value` as later, so this node's clock does not matter.
        true
    } else if value.time > soon || !greater.version.is_beyond(soon) {
        // Either the timestamp of `value` is not credible, or its writer could have exceeded the greater
        // version, which is not ahead of the clock.
        false
    } else if written.is_plausible() && written <= soon {
        // Both authors' clocks are credible, so they decide.
        value.time > written
    } else if value.said.is_exact {
        // The clock of the author of `greater` is not credible, so the ages decide.
        value.said.at > greater.said.at
    } else {
        // The age of `value` is not exact either. It counts as later only if it arrives with a current
        // timestamp.
        is_arriving && value.time.is_near(now, CLOCK_SLACK)
    }
}

#[cfg(test)]
mod tests;
