//! The measures of the space for retained messages. The history and the MQTT server both use them to refuse a
//! message that could not stay.

use std::ops::{Add, Sub};

/// Stands for no limit. Sums and small multiples of it do not overflow.
pub const UNLIMITED: usize = usize::MAX / 4;

/// A node's own values may take `limit / OWN_DIVISOR` at the cost of other members' values, if
/// [`Space::may_displace`] is set or they replace earlier values.
const OWN_DIVISOR: usize = 4;

/// The two measures by which retained values are limited, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    /// The memory that cannot be freed by shedding.
    pub index: usize,
    /// The size of the whole values, in memory or on disk.
    pub whole: usize,
}

/// The space that one room has for retained values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    /// The node's limit, less what the other rooms use.
    pub available: Cost,
    /// The space that this node's values may take even if other members have filled the node.
    pub guaranteed: Cost,
    /// Whether new subjects may use `guaranteed`. That is so if the node lacks some values of other members
    /// anyway, or if strangers have filled it in a public room.
    pub may_displace: bool,
}

/// The state of the history that the MQTT server checks before it accepts a message.
#[derive(Clone, Copy)]
pub struct BrokerStorage {
    pub space: Space,
    /// Whether acknowledgements promise that the disk has a message, and the disk cannot be written.
    pub has_failed: bool,
}

impl Cost {
    /// Returns the limit of a node that has `bytes` of memory for retained values, and no disk.
    pub fn in_memory(bytes: usize) -> Self {
        Cost { index: UNLIMITED, whole: bytes }
    }

    pub fn fits(self, limit: Cost) -> bool {
        self.index <= limit.index && self.whole <= limit.whole
    }

    pub fn divided_by(self, divisor: usize) -> Self {
        Cost { index: self.index / divisor, whole: self.whole / divisor }
    }
}

impl Add for Cost {
    type Output = Cost;

    fn add(self, other: Cost) -> Cost {
        Cost { index: self.index + other.index, whole: self.whole + other.whole }
    }
}

impl Sub for Cost {
    type Output = Cost;

    /// Subtracts, and stops at 0.
    fn sub(self, other: Cost) -> Cost {
        Cost { index: self.index.saturating_sub(other.index), whole: self.whole.saturating_sub(other.whole) }
    }
}

impl Space {
    /// Returns the space of the only room of a node with this limit.
    pub fn of_only_room(limit: Cost) -> Self {
        Space { available: limit, guaranteed: limit.divided_by(OWN_DIVISOR), may_displace: false }
    }
}
