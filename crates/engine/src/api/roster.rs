//! The commands and answers about the roster of a private room: its members, names and open invitations.

use libp2p::PeerId;
use warren_model::{
    Nick, PeerName, Role, Room, Subject,
    invitation::terms::{InvitationId, Terms},
    recovery_code::RecoveryCode,
    roster_name::RosterName,
};
use warren_private::{Device, OpenInvitation, Roster};
use warren_rooms::CodeRequest;

use super::{Holder, Refusal, devices::DeviceFault};

/// The leaves whose hub this node is in a room, sorted by name, and the open invitations for leaves.
#[derive(Clone, Debug, Default)]
pub struct Fleet {
    pub leaves: Vec<LeafDevice>,
    pub invitations: Vec<OpenInvitation>,
}

#[derive(Clone, Debug)]
pub struct LeafDevice {
    pub peer: PeerId,
    /// The group of leaves to which this one belongs, as in `GROUP/NAME`.
    pub group: Nick,
    pub name: Nick,
    pub state: LeafState,
    pub version: String,
    pub is_online: bool,
    /// The time of the latest contact, in seconds since 1970, or 0 if there was none.
    pub last_seen: u32,
    /// The number of messages that the leaf had yet to deliver to the hub, as of the latest contact.
    pub backlog: u64,
    /// Whether the hub has commands that the leaf has not acknowledged.
    pub awaits_commands: bool,
    /// For [`RosterCommand::Rollout`]: whether the leaf has the retained message. `None` if that message is not
    /// meant for this leaf.
    pub has_value: Option<bool>,
    /// Why the device waits for approval.
    pub reason: Option<String>,
    /// The faults that the hub has found with the leaf, and those that the leaf has reported.
    pub faults: Vec<DeviceFault>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeafState {
    /// The hub has accepted the leaf.
    Enrolled,
    /// The leaf needs the approval of the hub's user.
    Waiting,
    Removed,
}

/// The details of a newly issued invitation, for the owner that created it.
#[derive(Clone, Debug)]
pub struct IssuedInvitation {
    pub id: InvitationId,
    pub role: Role,
    pub terms: Terms,
}

/// A command that lists or changes a roster. The answer is a [`RosterAnswer`].
#[derive(Clone, Debug)]
pub enum RosterCommand {
    List,
    /// Give a device or a leaf a new name.
    Rename(PeerName, RosterName),
    /// Create the room's recovery code.
    MakeCode(CodeRequest),
    /// Revoke one invitation. If no room is named, all rooms are searched.
    Revoke(InvitationId),
    /// Become an owner of the room by its recovery code.
    Recover(Recovery),
    /// Enrol a waiting device as a leaf. Only a forced approval replaces a leaf that is online.
    Approve {
        /// The name or the peer ID of the waiting device.
        device: PeerName,
        is_forced: bool,
    },
    /// List which leaves have the retained message of a subject.
    Rollout(Subject),
}

/// The options of `Command::Remove`.
#[derive(Clone, Copy, Debug, Default)]
pub struct RemoveOptions {
    /// Whether the device is a leaf whose invitation stays open.
    pub keeps_invitation: bool,
}

/// The access that a removal without a room has ended, and the access that remains.
#[derive(Clone, Debug)]
pub struct Removal {
    /// The device, or the first of a person's devices.
    pub peer: PeerId,
    /// The name that `peer` had before.
    pub name: Option<Nick>,
    /// The removal from each room, as a member or as a leaf.
    pub rooms: Vec<RosterAnswer>,
    /// The names of the removed contacts.
    pub contacts: Vec<Nick>,
    pub ended_permissions: Vec<String>,
    /// The devices that get nothing from this node any more.
    pub shut_out: Vec<PeerId>,
    /// Whether the node has no state files, and so forgets the removal when it stops.
    pub is_temporary: bool,
    /// The number of closed connections that the devices had opened to ports and services.
    pub connections: usize,
    /// The number of cancelled file transfers.
    pub transfers: usize,
    /// The number of saved forwards and proxies that led to the devices.
    pub forwards: usize,
    /// The number of undelivered direct messages to the devices that have expired.
    pub direct_messages: usize,
    /// The devices that are still contacts, or still have permissions.
    pub holders: Vec<Holder>,
    /// The private rooms that still have one of the devices.
    pub other_rooms: Vec<OtherRoom>,
    /// The joined ones among those rooms, each with the owners that can remove the devices.
    pub read_rooms: Vec<(Room, Vec<Device>)>,
    /// Why the removal is incomplete.
    pub failure: Option<Refusal>,
}

impl Removal {
    pub fn new(peer: PeerId, name: Option<Nick>) -> Self {
        Removal {
            peer,
            name,
            rooms: Vec::new(),
            contacts: Vec::new(),
            ended_permissions: Vec::new(),
            shut_out: Vec::new(),
            is_temporary: false,
            connections: 0,
            transfers: 0,
            forwards: 0,
            direct_messages: 0,
            holders: Vec::new(),
            other_rooms: Vec::new(),
            read_rooms: Vec::new(),
            failure: None,
        }
    }

    /// Adds the permissions that are not listed yet.
    pub(crate) fn add_ended_permissions(&mut self, permissions: Vec<String>) {
        for permission in permissions {
            if !self.ended_permissions.contains(&permission) {
                self.ended_permissions.push(permission);
            }
        }
    }
}

/// The parameters for regaining a private room by its recovery code.
#[derive(Clone, Debug)]
pub struct Recovery {
    pub code: RecoveryCode,
    /// The devices to remove.
    pub remove: Vec<PeerName>,
    /// Removed devices to readmit, unless `remove` names them too.
    pub keep: Vec<PeerName>,
    /// Whether to replace the recovery code by a new one.
    pub renews_code: bool,
    /// Whether to only open the room, and return the roster that would result.
    pub is_preview: bool,
}

/// The roster after a command, and what the command has done.
#[derive(Clone, Debug)]
pub struct RosterAnswer {
    pub roster: Roster,
    pub fleet: Fleet,
    pub change: RosterChange,
}

/// The access that a removal has revoked besides the membership, and the access that remains at this node.
#[derive(Clone, Debug, Default)]
pub struct RemovalEffects {
    pub closed_invitations: Vec<OpenInvitation>,
    /// The permissions that were tied to the devices' roster names.
    pub ended_permissions: Vec<String>,
    /// The devices that are still contacts, or still have permissions.
    pub holders: Vec<Holder>,
    /// The other private rooms that list one of the devices, or a device of a person who is gone from this room.
    pub other_rooms: Vec<OtherRoom>,
}

/// The number of commands (messages from the hub) that waited for a leaf, and were dropped because the leaf
/// was replaced or renamed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DroppedCommands {
    #[default]
    None,
    Counted(u32),
    /// Commands may have been waiting, but their number is unknown.
    Unknown,
}

impl DroppedCommands {
    pub fn count(self) -> Option<u32> {
        match self {
            DroppedCommands::Counted(count) => Some(count),
            DroppedCommands::None | DroppedCommands::Unknown => None,
        }
    }
}

/// The access that removed leaves have lost at this node, and the access that they keep.
#[derive(Clone, Debug, Default)]
pub struct LeafAccess {
    /// The commands that waited for the leaves, and that nobody will get.
    pub dropped_commands: DroppedCommands,
    /// The stored permissions that were revoked.
    pub revoked: Vec<String>,
    /// The services of running clients that had named one of the leaves.
    pub services: Vec<String>,
    /// The leaves that are still contacts, or have permissions in the configuration.
    pub holders: Vec<Holder>,
    /// The private rooms of which one of the leaves is a member.
    pub rooms: Vec<OtherRoom>,
}

/// Another private room, with those of its devices that a removal concerns.
#[derive(Clone, Debug)]
pub struct OtherRoom {
    pub room: Room,
    pub devices: Vec<Device>,
    /// Whether this node grants permissions to the members of that room.
    pub has_permissions: bool,
}

/// The effect of a command on a roster.
#[derive(Clone, Debug)]
pub enum RosterChange {
    None,
    /// Devices were removed. `companions` are members that joined by the same invitations. `has_permissions`
    /// means that one of the devices has a permission at this node that does not depend on the room.
    Removed {
        devices: Vec<Device>,
        companions: Vec<PeerId>,
        has_permissions: bool,
        effects: Box<RemovalEffects>,
    },
    Revoked(InvitationId),
    /// All invitations of keepers were revoked, or all others.
    RevokedAll,
    /// Leaves were approved or removed. `closed` is the invitation of a removed leaf.
    Leaves {
        approved: Option<PeerId>,
        removed: Vec<PeerId>,
        closed: Option<InvitationId>,
        access: Box<LeafAccess>,
    },
    /// A leaf has a new name, and has lost the access that it had under its `former` one.
    LeafRenamed {
        peer: PeerId,
        former: Nick,
        access: Box<LeafAccess>,
    },
    /// The peers to which the names in a [`Recovery`] resolve.
    Planned {
        remove: Vec<PeerId>,
        keep: Vec<PeerId>,
        /// Whether the recovery code is of the first kind, which is not tied to the first key of the room's
        /// owners, so a new machine cannot use it to verify the roster.
        is_old_code: bool,
    },
    /// A recovery code was created. Members learn of it even if this node cannot store the change, so the code
    /// is shown together with any `failure`.
    Code {
        code: RecoveryCode,
        failure: Option<String>,
    },
}
