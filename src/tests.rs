//! Values that the unit tests of several modules need.

pub(crate) use warren_base::testing::*;

use crate::base::model::{Nick, Room};

pub(crate) fn nick(word: &str) -> Nick {
    word.parse().expect("a nickname")
}

pub(crate) fn room(name: &str) -> Room {
    name.parse().expect("the name of a room")
}
