//! Decides which of two retained values of a subject wins, by the rules of [`version`](super::version). The
//! history calls this for each retained value that arrives.
//!
//! Normally the greater version wins. The rest of the code handles void versions, and the values of 0.2 and
//! 0.3, whose envelopes state no version.

use super::{Entry, version::Version};
use crate::{
    base::model::Timestamp,
    engine::rooms::limits::{CLOCK_FOLLOWED, CLOCK_RESERVE, CLOCK_SLACK},
};

/// Whether the arriving value `new` replaces the stored value `stored`. The winner may inherit the loser's
/// version.
pub(super) fn replaces(new: &mut Entry, stored: &mut Entry, now: Timestamp) -> bool {
    if new.id == stored.id {
        return false;
    }
    // If just one of the two is void, the other wins.
    let is_new_void = is_void(new, stored, now);
    let is_stored_void = is_void(stored, new, now);
    if is_new_void != is_stored_void {
        return is_stored_void;
    }
    let is_new_greater = (new.version, new.sort_key()) > (stored.version, stored.sort_key());
    let is_new_lesser = !is_new_greater;
    let (greater, lesser) = if is_new_greater { (new, stored) } else { (stored, new) };
    // The greater version wins, unless the lesser one was written later. This node can judge that only if its
    // clock seems to be set.
    let lesser_wins = now.is_plausible() && was_written_later(lesser, greater, is_new_lesser, now);
    if !lesser_wins {
        return is_new_greater;
    }
    // Unless the winner's envelope states a version, it inherits the greater one. An odd number marks a
    // version as not stated.
    if !lesser.version.is_stated() {
        lesser.version = Version(greater.version.0 | 1);
    }
    is_new_lesser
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

/// Whether `lesser` was written after `greater` although its version is lower. That happens if a node with
/// 0.2 or 0.3 has hidden the greater version from the writer, or was the writer and could not exceed it.
/// `is_arriving` says whether `lesser` is the arriving one of the two.
///
/// For example, a writer whose clock is a day ahead leaves a version that is a day ahead. A node with 0.3
/// then writes the subject, and can only use its timestamp as the version. Its value is the later one, and
/// should win.
///
/// An entry's `time` is its author's timestamp. `said` is this node's estimate of when it was written, which
/// comes from its age and needs no author's clock.
fn was_written_later(lesser: &Entry, greater: &Entry, is_arriving: bool, now: Timestamp) -> bool {
    // A timestamp or version beyond `near_future` counts as ahead of this node's clock.
    let near_future = now.ahead(CLOCK_FOLLOWED);
    if lesser.version.is_stated() {
        // The writer of `lesser` may have seen `greater` without the version that `greater` has inherited
        // here. So compare with the version that follows from the timestamp of `greater` alone.
        return !greater.version.is_stated()
            && lesser.version > Version::of(greater.time, Version::default())
            && !lesser.version.is_beyond(near_future);
    }
    // From here on, `lesser` states no version.
    if !greater.version.is_stated() {
        // Neither value states a version, so the timestamps decide.
        return lesser.sort_key() > greater.sort_key();
    }
    // When `greater` was written, by its author's clock.
    let greater_written_at = Timestamp::from_ms(greater.shown_ms());
    let is_later_by_exact_ages =
        lesser.said.is_exact && greater.said.is_exact && lesser.said.at > greater.said.at;
    let is_later_by_author_clocks = lesser.time > greater_written_at;
    let was_version_out_of_reach = greater.version.is_beyond(lesser.time.ahead(CLOCK_FOLLOWED));
    if is_later_by_exact_ages && is_later_by_author_clocks && was_version_out_of_reach {
        // This node's clock does not matter.
        true
    } else if lesser.time > near_future || !greater.version.is_beyond(near_future) {
        // Either the timestamp of `lesser` is not credible, or its writer could have exceeded the greater
        // version, which is not ahead of the clock.
        false
    } else if greater_written_at.is_plausible() && greater_written_at <= near_future {
        // Both authors' clocks are credible, so they decide.
        is_later_by_author_clocks
    } else if lesser.said.is_exact {
        // The clock of the author of `greater` is not credible, so the ages decide.
        lesser.said.at > greater.said.at
    } else {
        // The age of `lesser` is not exact either. It counts as later only if it arrives with a current
        // timestamp.
        is_arriving && lesser.time.is_near(now, CLOCK_SLACK)
    }
}

#[cfg(test)]
mod tests;
