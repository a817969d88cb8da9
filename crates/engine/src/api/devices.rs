//! The state of each member, leaf and contact, as `warren devices` and a hub's `status` show it.

use libp2p::PeerId;
use warren_model::{Nick, Role, Room};
use warren_rooms::Announced;

/// One member or leaf in one room, as far as this node knows it.
#[derive(Clone, Debug)]
pub struct DeviceStatus {
    pub room: Room,
    pub peer: PeerId,
    /// `None` for a member that has no name in the room's member list, and from which this node has not heard
    /// yet.
    pub name: Option<Nick>,
    pub role: DeviceRole,
    /// The group of a leaf. Only its hub knows it.
    pub group: Option<Nick>,
    /// Whether the device is this node itself.
    pub is_local: bool,
    /// Whether the device is a member only while it runs, and is never listed.
    pub is_ephemeral: bool,
    pub is_online: bool,
    /// When the device was last online, in seconds since 1970.
    pub last_seen: Option<u32>,
    /// Whether all connections to the device are relayed. `None` if there is no connection.
    pub is_relayed: Option<bool>,
    /// The device's version of warren, if it is known.
    pub version: Option<String>,
    /// The number of messages that the device had yet to deliver when it last reported.
    pub backlog: Option<u64>,
    /// Whether the device is an enrolled leaf that has been offline for too long.
    pub is_overdue: bool,
    /// Why the device needs approval, if it does.
    pub waiting_reason: Option<String>,
    /// The active faults, the gravest first.
    pub faults: Vec<DeviceFault>,
    /// The device's tags and jobs.
    pub announced: Announced,
    /// The name of the peer whose job the device is running, or that holds it.
    pub caller_name: Option<Nick>,
}

/// What a peer may use at this node, and this node at that peer.
#[derive(Clone, Debug)]
pub struct PeerAccess {
    pub peer: PeerId,
    /// The peer's name as a contact.
    pub contact: Option<Nick>,
    /// Whether all connections to the peer are relayed. `None` if there is no connection.
    pub is_relayed: Option<bool>,
    pub version: Option<String>,
    pub here: Vec<Granted>,
    /// The peer's permissions here that have expired.
    pub expired: Vec<String>,
    /// `None` if the peer was not asked, or has not answered.
    pub there: Option<Vec<Granted>>,
}

/// A permission that applies at present. Nodes send it to each other in this form.
#[derive(Clone, prost::Message)]
pub struct Granted {
    /// The permission, as `warren allow` accepts it.
    #[prost(string, tag = "1")]
    pub permission: String,
    /// `None` if the permission does not expire.
    #[prost(uint64, optional, tag = "2")]
    pub seconds_left: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
pub enum DeviceRole {
    Member(Role),
    Leaf,
}

impl DeviceRole {
    pub fn word(self) -> &'static str {
        match self {
            DeviceRole::Member(role) => role.word(),
            DeviceRole::Leaf => "leaf",
        }
    }
}

#[derive(Clone, Debug)]
pub struct DeviceFault {
    /// The name of a [`Kind`](warren::base::faults::Kind) of fault.
    pub kind: String,
    pub text: String,
}

/// The leaves of a hub that need the user's attention.
#[derive(Clone, Debug, Default)]
pub struct LeafAlerts {
    /// The devices that wait for approval as leaves.
    pub waiting: LeafNames,
    /// The enrolled leaves that have been offline for too long.
    pub overdue: LeafNames,
}

/// Maximum number of leaves of one kind that `status` lists by name. Five names of usual length fit on one
/// message.
const MAX_LISTED_LEAVES: usize = 5;

/// A number of leaves, and the names of the first few.
#[derive(Clone, Debug, Default)]
pub struct LeafNames {
    count: usize,
    names: Vec<Nick>,
}

impl LeafNames {
    pub fn add(&mut self, name: Nick) {
        self.count += 1;
        if self.names.len() < MAX_LISTED_LEAVES {
            self.names.push(name);
        }
    }

    pub fn count(&self) -> usize {
        self.count
    }

    pub fn names(&self) -> &[Nick] {
        &self.names
    }
}

/// Why no leaf gets the messages that a hub publishes under a subject.
#[derive(Clone, Debug)]
pub enum NoLeaf {
    /// The subject is neither under `all/` nor under `to/NAME/`.
    OtherSubject,
    /// The subject is under `to/NAME/`, but no enrolled leaf has that name. The text is the warning for the user.
    UnknownName(String),
}
