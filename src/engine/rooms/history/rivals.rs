//! Which of two retained values of a subject wins, by the rules of [`version`](super::version). Pure.

use super::{Entry, version::Version};
use crate::{
    base::model::Timestamp,
    engine::rooms::limits::{CLOCK_FOLLOWED, CLOCK_RESERVE, CLOCK_SLACK},
};

/// Whether a value that arrives replaces the one that is held. The winner may inherit the other's version.
pub(super) fn replaces(new: &mut Entry, held: &mut Entry, now: Timestamp) -> bool {
    let is_new_void = is_void(new, held, now);
    if new.id == held.id || is_new_void != is_void(held, new, now) {
        return new.id != held.id && !is_new_void;
    }
    let is_greater = (new.version, new.place()) > (held.version, held.place());
    let (greater, less) = if is_greater { (new, held) } else { (held, new) };
    if !now.is_plausible() || !is_later(less, greater, !is_greater, now) {
        return is_greater;
    }
    if !less.version.is_named() {
        less.version = Version(greater.version.0 | 1);
    }
    !is_greater
}

fn is_void(value: &Entry, rival: &Entry, now: Timestamp) -> bool {
    let far = now.ahead(CLOCK_RESERVE);
    // If both are far ahead, it is rather this node that is behind.
    let is_future = now.is_plausible() && value.time > far && !rival.version.is_beyond(far);
    value.version.unless_void(now) != value.version || is_future && !value.version.is_named()
}

/// Whether a value was written after one with a greater version, which an older node has hidden from its writer or could not
/// exceed. `has_just_come`: the value is the one that arrives.
fn is_later(value: &Entry, greater: &Entry, has_just_come: bool, now: Timestamp) -> bool {
    let soon = now.ahead(CLOCK_FOLLOWED);
    if value.version.is_named() {
        // Its writer may have seen the other one without the version that it has inherited here.
        return !greater.version.is_named()
            && value.version > Version::of(greater.time, Version::default())
            && !value.version.is_beyond(soon);
    }
    let written = Timestamp::from_ms(greater.shown_ms());
    if !greater.version.is_named() {
        value.place() > greater.place()
    } else if value.said.is_exact
        && greater.said.is_exact
        && value.said.at > greater.said.at
        && value.time > written
        && greater.version.is_beyond(value.time.ahead(CLOCK_FOLLOWED))
    {
        // Their ages and their authors agree, so the clock of this node does not matter.
        true
    } else if value.time > soon || !greater.version.is_beyond(soon) {
        false
    } else if written.is_plausible() && written <= soon {
        value.time > written
    } else if value.said.is_exact {
        value.said.at > greater.said.at
    } else {
        has_just_come && value.time.is_near(now, CLOCK_SLACK)
    }
}

#[cfg(test)]
mod tests;
