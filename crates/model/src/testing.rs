//! Values that the unit tests of several crates need.

use crate::{Nick, Room};

pub fn nick(word: &str) -> Nick {
    word.parse().expect("a nickname")
}

pub fn room(name: &str) -> Room {
    name.parse().expect("the name of a room")
}
