//! The state of each member and leaf, as `warren devices` and a hub's `status` show it.

use libp2p::PeerId;

use crate::base::model::{Nick, Role, Room};

/// One member or leaf in one room, as far as this node knows it.
#[derive(Clone, Debug)]
pub(crate) struct DeviceStatus {
    pub(crate) room: Room,
    pub(crate) peer: PeerId,
    /// `None` for a member that has no name in the roster and has not been heard yet.
    pub(crate) name: Option<Nick>,
    pub(crate) role: DeviceRole,
    /// The group of a leaf. Only its hub knows it.
    pub(crate) group: Option<Nick>,
    pub(crate) is_local: bool,
    pub(crate) is_online: bool,
    /// When the device was last online, in seconds since 1970.
    pub(crate) last_seen: Option<u32>,
    /// Whether all connections to the device are relayed. `None` if there is no connection.
    pub(crate) is_relayed: Option<bool>,
    pub(crate) version: Option<String>,
    /// The number of messages that waited at the device when it last reported.
    pub(crate) backlog: Option<u64>,
    pub(crate) is_overdue: bool,
    /// Why the device needs approval, if it does.
    pub(crate) waiting_reason: Option<String>,
    /// The active faults, the gravest first.
    pub(crate) faults: Vec<DeviceFault>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum DeviceRole {
    Member(Role),
    Leaf,
}

impl DeviceRole {
    pub(crate) fn word(self) -> &'static str {
        match self {
            DeviceRole::Member(role) => role.word(),
            DeviceRole::Leaf => "leaf",
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct DeviceFault {
    /// The word of a [`Kind`](crate::base::faults::Kind).
    pub(crate) kind: String,
    pub(crate) text: String,
}

/// The leaves of a hub that need the operator's attention.
#[derive(Clone, Debug, Default)]
pub(crate) struct LeafAlerts {
    pub(crate) waiting: LeafNames,
    pub(crate) overdue: LeafNames,
}

/// Maximum number of leaves of one kind that `status` names. So many names of usual length fit one line.
const NAMED_LEAVES: usize = 5;

/// A number of leaves, and the names of the first few.
#[derive(Clone, Debug, Default)]
pub(crate) struct LeafNames {
    count: usize,
    names: Vec<Nick>,
}

impl LeafNames {
    pub(crate) fn add(&mut self, name: Nick) {
        self.count += 1;
        if self.names.len() < NAMED_LEAVES {
            self.names.push(name);
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }

    pub(crate) fn names(&self) -> &[Nick] {
        &self.names
    }
}

/// Why no leaf gets the messages that a hub publishes under a subject.
#[derive(Clone, Debug)]
pub(crate) enum NoLeaf {
    /// The subject is neither under `all/` nor under `to/NAME/`.
    OtherSubject,
    /// The subject is under `to/NAME/`, but no enrolled leaf has that name. The text is the warning for the user.
    UnknownName(String),
}
