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
pub(crate) struct Fleet {
    pub(crate) leaves: Vec<LeafDevice>,
    pub(crate) invitations: Vec<OpenInvitation>,
}

#[derive(Clone, Debug)]
pub(crate) struct LeafDevice {
    pub(crate) peer: PeerId,
    /// The group of leaves to which this one belongs, as in `GROUP/NAME`.
    pub(crate) group: Nick,
    pub(crate) name: Nick,
    pub(crate) state: LeafState,
    pub(crate) version: String,
    pub(crate) is_online: bool,
    /// The time of the latest contact, in seconds since 1970, or 0 if there was none.
    pub(crate) last_seen: u32,
    /// The number of messages that the leaf had yet to deliver to the hub, as of the latest contact.
    pub(crate) backlog: u64,
    /// Whether the hub has commands that the leaf has not acknowledged.
    pub(crate) awaits_commands: bool,
    /// For [`RosterCommand::Rollout`]: whether the leaf has the retained message. `None` if that message is not
    /// meant for this leaf.
    pub(crate) has_value: Option<bool>,
    /// Why the device waits for approval.
    pub(crate) reason: Option<String>,
    /// The faults that the hub has found with the leaf, and those that the leaf has reported.
    pub(crate) faults: Vec<DeviceFault>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeafState {
    /// The hub has accepted the leaf.
    Enrolled,
    /// The leaf needs the approval of the hub's user.
    Waiting,
    Removed,
}

/// The details of a newly issued invitation, for the owner that created it.
#[derive(Clone, Debug)]
pub(crate) struct IssuedInvitation {
    pub(crate) id: InvitationId,
    pub(crate) role: Role,
    pub(crate) terms: Terms,
}

/// A command that lists or changes a roster. The answer is a [`RosterAnswer`].
#[derive(Clone, Debug)]
pub(crate) enum RosterCommand {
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
pub(crate) struct RemoveOptions {
    /// Whether the device is a leaf whose invitation stays open.
    pub(crate) keeps_invitation: bool,
}

/// The access that a removal without a room has ended, and the access that remains.
#[derive(Clone, Debug)]
pub(crate) struct Removal {
    /// The device, or the first of a person's devices.
    pub(crate) peer: PeerId,
    /// The name that `peer` had before.
    pub(crate) name: Option<Nick>,
    /// The removal from each room, as a member or as a leaf.
    pub(crate) rooms: Vec<RosterAnswer>,
    /// The names of the removed contacts.
    pub(crate) contacts: Vec<Nick>,
    pub(crate) ended_permissions: Vec<String>,
    /// The devices that get nothing from this node any more.
    pub(crate) shut_out: Vec<PeerId>,
    /// Whether the node has no state files, and so forgets the removal when it stops.
    pub(crate) is_temporary: bool,
    /// The number of closed connections that the devices had opened to ports and services.
    pub(crate) connections: usize,
    /// The number of cancelled file transfers.
    pub(crate) transfers: usize,
    /// The number of saved forwards and proxies that led to the devices.
    pub(crate) forwards: usize,
    /// The number of undelivered direct messages to the devices that have expired.
    pub(crate) direct_messages: usize,
    /// The devices that are still contacts, or still have permissions.
    pub(crate) holders: Vec<Holder>,
    /// The private rooms that still have one of the devices.
    pub(crate) other_rooms: Vec<OtherRoom>,
    /// The joined ones among those rooms, each with the owners that can remove the devices.
    pub(crate) read_rooms: Vec<(Room, Vec<Device>)>,
    /// Why the removal is incomplete.
    pub(crate) failure: Option<Refusal>,
}

impl Removal {
    pub(crate) fn new(peer: PeerId, name: Option<Nick>) -> Self {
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
pub(crate) struct Recovery {
    pub(crate) code: RecoveryCode,
    /// The devices to remove.
    pub(crate) remove: Vec<PeerName>,
    /// Removed devices to readmit, unless `remove` names them too.
    pub(crate) keep: Vec<PeerName>,
    /// Whether to replace the recovery code by a new one.
    pub(crate) renews_code: bool,
    /// Whether to only open the room, and return the roster that would result.
    pub(crate) is_preview: bool,
}

/// The roster after a command, and what the command has done.
#[derive(Clone, Debug)]
pub(crate) struct RosterAnswer {
    pub(crate) roster: Roster,
    pub(crate) fleet: Fleet,
    pub(crate) change: RosterChange,
}

/// The access that a removal has revoked besides the membership, and the access that remains at this node.
#[derive(Clone, Debug, Default)]
pub(crate) struct RemovalEffects {
    pub(crate) closed_invitations: Vec<OpenInvitation>,
    /// The permissions that were tied to the devices' roster names.
    pub(crate) ended_permissions: Vec<String>,
    /// The devices that are still contacts, or still have permissions.
    pub(crate) holders: Vec<Holder>,
    /// The other private rooms that list one of the devices, or a device of a person who is gone from this room.
    pub(crate) other_rooms: Vec<OtherRoom>,
}

/// The number of commands (messages from the hub) that waited for a leaf, and were dropped because the leaf
/// was replaced or renamed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum DroppedCommands {
    #[default]
    None,
    Counted(u32),
    /// Commands may have been waiting, but their number is unknown.
    Unknown,
}

impl DroppedCommands {
    pub(crate) fn count(self) -> Option<u32> {
        match self {
            DroppedCommands::Counted(count) => Some(count),
            DroppedCommands::None | DroppedCommands::Unknown => None,
        }
    }
}

/// The access that removed leaves have lost at this node, and the access that they keep.
#[derive(Clone, Debug, Default)]
pub(crate) struct LeafAccess {
    /// The commands that waited for the leaves, and that nobody will get.
    pub(crate) dropped_commands: DroppedCommands,
    /// The stored permissions that were revoked.
    pub(crate) revoked: Vec<String>,
    /// The services of running clients that had named one of the leaves.
    pub(crate) services: Vec<String>,
    /// The leaves that are still contacts, or have permissions in the configuration.
    pub(crate) holders: Vec<Holder>,
    /// The private rooms of which one of the leaves is a member.
    pub(crate) rooms: Vec<OtherRoom>,
}

/// Another private room, with those of its devices that a removal concerns.
#[derive(Clone, Debug)]
pub(crate) struct OtherRoom {
    pub(crate) room: Room,
    pub(crate) devices: Vec<Device>,
    /// Whether this node grants permissions to the members of that room.
    pub(crate) has_permissions: bool,
}

/// The effect of a command on a roster.
#[derive(Clone, Debug)]
pub(crate) enum RosterChange {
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
