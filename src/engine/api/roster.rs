//! Who may read a private room, as frontends show it.

use libp2p::PeerId;

use crate::base::model::{Nick, Role, Room, roster_name::RosterName};

#[derive(Clone, Debug)]
pub(crate) struct Roster {
    pub(crate) room: Room,
    /// Also removed ones.
    pub(crate) devices: Vec<Device>,
    /// Also those of keepers, which never close by themselves.
    pub(crate) invitations: Vec<OpenInvitation>,
    pub(crate) has_recovery_code: bool,
    /// Why this node does not write there now.
    pub(crate) trouble: Option<String>,
}

#[derive(Clone, Debug)]
pub(crate) struct Device {
    pub(crate) peer: PeerId,
    pub(crate) name: Option<RosterName>,
    /// What it called itself when this node last heard it.
    pub(crate) nick: Option<Nick>,
    /// A keeper is listed once it has shown its invitation to this node.
    pub(crate) role: Role,
    pub(crate) is_removed: bool,
    pub(crate) is_local: bool,
    pub(crate) is_online: bool,
    /// When this node last heard it, in seconds since 1970.
    pub(crate) last_seen: Option<u32>,
    /// It ran 0.2 or 0.3 when it was last connected to this node, and so cannot follow a succession.
    pub(crate) is_old: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct OpenInvitation {
    pub(crate) role: Role,
    pub(crate) name: Option<RosterName>,
    /// In seconds since 1970.
    pub(crate) expires: Option<u32>,
}
