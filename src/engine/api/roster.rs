//! Who may read a private room, as frontends show it.

use std::sync::Arc;

use libp2p::PeerId;

use super::{Holder, devices::DeviceFault};
use crate::base::{
    features::{Optional, PRIVATE},
    model::{
        Nick, PeerName, Role, Room, Subject,
        invitation::terms::{InvitationId, Terms},
        label,
        recovery_code::RecoveryCode,
        roster_name::{RosterName, are_alike},
    },
};

#[derive(Clone, Debug)]
pub(crate) struct Roster {
    pub(crate) room: Room,
    /// Also removed ones.
    pub(crate) devices: Vec<Device>,
    /// Also those of keepers, which never close by themselves.
    pub(crate) invitations: Vec<OpenInvitation>,
    pub(crate) has_recovery_code: bool,
    pub(crate) recovery_key: Option<RecoveryKey>,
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
    pub(crate) is_ephemeral: bool,
    pub(crate) is_local: bool,
    pub(crate) is_online: bool,
    /// When this node last heard it, in seconds since 1970.
    pub(crate) last_seen: Option<u32>,
    /// It ran 0.2 or 0.3 when it was last connected to this node, and so cannot follow a succession.
    pub(crate) is_old: bool,
    /// That of a release before 0.5 is known only while it is connected to this node.
    pub(crate) version: Option<String>,
    /// Its lines that no other member had at its latest announcement.
    pub(crate) backlog: Option<u64>,
}

/// The leaves that this node has in a room, by their names, and their open invitations.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fleet {
    pub(crate) leaves: Vec<LeafDevice>,
    pub(crate) invitations: Vec<OpenInvitation>,
}

#[derive(Clone, Debug)]
pub(crate) struct LeafDevice {
    pub(crate) peer: PeerId,
    pub(crate) group: Nick,
    pub(crate) name: Nick,
    pub(crate) state: LeafState,
    pub(crate) version: String,
    pub(crate) is_online: bool,
    /// The latest contact, in seconds since 1970. 0: there was none.
    pub(crate) last_seen: u32,
    /// The lines that waited at the leaf then.
    pub(crate) backlog: u64,
    /// The hub has lines for the leaf that it has not acknowledged.
    pub(crate) awaits_commands: bool,
    /// For [`RosterCommand::Rollout`], if the value is meant for this leaf.
    pub(crate) has_value: Option<bool>,
    /// Why the device waits for approval.
    pub(crate) reason: Option<String>,
    /// The faults that the hub has found with the leaf, and those that the leaf has reported.
    pub(crate) faults: Vec<DeviceFault>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeafState {
    Enrolled,
    /// It needs the operator's approval.
    Waiting,
    Removed,
}

impl Roster {
    /// Whether a word looks like a given name, or like the nickname of a present member.
    pub(crate) fn has_name(&self, word: &str) -> bool {
        let present = self.devices.iter().filter(|device| !device.is_removed);
        self.has_given_name(word)
            || present.filter_map(|device| device.nick.as_ref()).any(|nick| are_alike(nick.as_str(), word))
    }

    /// Whether a word looks like the person or the device in the name of a present member or of an open invitation.
    pub(crate) fn has_given_name(&self, word: &str) -> bool {
        let present = self.devices.iter().filter(|device| !device.is_removed).map(|device| &device.name);
        let invited = self.invitations.iter().map(|invitation| &invitation.name);
        let names = present.chain(invited).flatten();
        names.flat_map(|name| name.whole().as_str().split('/')).any(|part| are_alike(part, word))
    }
}

#[derive(Clone, Debug)]
pub(crate) struct OpenInvitation {
    pub(crate) id: InvitationId,
    pub(crate) is_once: bool,
    pub(crate) is_ephemeral: bool,
    pub(crate) role: Role,
    pub(crate) name: Option<RosterName>,
    /// In seconds since 1970.
    pub(crate) expires: Option<u32>,
}

/// The one reader of a room that is neither a device nor an invitation.
#[derive(Clone, Debug)]
pub(crate) struct RecoveryKey {
    /// The X25519 public key to which the room's key is sealed.
    pub(crate) key: Vec<u8>,
    /// Signatures that this node trusts show that the key is the recovery code's.
    pub(crate) is_verified: bool,
}

/// A private room has other owners, or its recovery code was used.
#[derive(Clone, Debug)]
pub(crate) struct OwnersChanged {
    pub(crate) room: Room,
    pub(crate) added: Vec<PeerId>,
    pub(crate) removed: Vec<PeerId>,
    pub(crate) is_recovery: bool,
    /// The sentence for people.
    pub(crate) message: String,
}

impl OwnersChanged {
    pub(crate) fn new(roster: &Roster, added: Vec<PeerId>, removed: Vec<PeerId>, is_recovery: bool) -> Self {
        let room = roster.room.clone();
        let mut message = match is_recovery {
            true => format!("'{room}' was recovered with its recovery code"),
            false => format!("the owners of '{room}' have changed"),
        };
        for (peers, what) in [(&added, "is an owner now"), (&removed, "is no longer an owner")] {
            for peer in peers {
                let device = roster.devices.iter().find(|device| device.peer == *peer);
                message += &format!("; {} {what}", device.map_or_else(|| label::short(peer), Device::label));
            }
        }
        OwnersChanged { room, added, removed, is_recovery, message }
    }
}

impl Device {
    pub(crate) fn label(&self) -> String {
        let name = self.name.as_ref().map_or("", |name| name.whole().as_str());
        label::device(&self.peer, name, self.nick.as_ref().map_or("", Nick::as_str))
    }
}

/// What an owner is told of an invitation that it has just made.
#[derive(Clone, Debug)]
pub(crate) struct Issue {
    pub(crate) id: InvitationId,
    pub(crate) role: Role,
    pub(crate) terms: Terms,
    /// The other owners that may run a release before 0.5.
    pub(crate) older_owners: Vec<Device>,
}

/// A part of a command or an answer, for which a build without private rooms has no code.
pub(crate) type IfPrivate<T> = Optional<Arc<T>, { PRIVATE.is_built as usize }>;

pub(crate) fn if_private<T>(value: T) -> IfPrivate<T> {
    let value = Arc::new(value);
    Optional::new(|| value.clone())
}

/// Each is answered with a [`RosterAnswer`].
#[derive(Clone, Debug)]
pub(crate) enum RosterCommand {
    List,
    Rename(PeerName, RosterName),
    MakeCode,
    /// End one invitation. Without a room, it is looked for in all.
    Revoke(InvitationId),
    Recover(Recovery),
    /// Enrol a board that waits. Only a forced approval replaces a leaf that is online.
    Approve {
        board: PeerName,
        is_forced: bool,
    },
    /// Remove a leaf, and leave its invitation open.
    RemoveLeaf(PeerName),
    /// List which leaves have the retained value of a subject.
    Rollout(Subject),
}

#[derive(Clone, Debug)]
pub(crate) struct Recovery {
    pub(crate) code: RecoveryCode,
    pub(crate) remove: Vec<PeerName>,
    /// Removed devices that come back, unless `remove` names them too.
    pub(crate) keep: Vec<PeerName>,
    pub(crate) renews_code: bool,
    pub(crate) is_forced: bool,
    /// Only open the room, and return the roster that would result.
    pub(crate) is_preview: bool,
}

/// The roster after a command, and what the command has done.
#[derive(Clone, Debug)]
pub(crate) struct RosterAnswer {
    pub(crate) roster: Roster,
    pub(crate) fleet: Fleet,
    pub(crate) change: RosterChange,
}

/// What a removal has ended beside the membership, and what it has left at this node.
#[derive(Clone, Debug, Default)]
pub(crate) struct RemovalEffects {
    pub(crate) closed_invitations: Vec<OpenInvitation>,
    /// The rights that the devices had by their names.
    pub(crate) ended_rights: Vec<String>,
    /// The devices that are still contacts, or still have rights.
    pub(crate) holders: Vec<Holder>,
    /// The other private rooms that list one of the devices, or a device of a person who is gone from this room.
    pub(crate) other_rooms: Vec<OtherRoom>,
}

/// The commands that a leaf's replacement or renaming has dropped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum DroppedCommands {
    #[default]
    None,
    Counted(u32),
    /// Some may have waited.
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

#[derive(Clone, Debug)]
pub(crate) struct OtherRoom {
    pub(crate) room: Room,
    pub(crate) devices: Vec<Device>,
    /// This node gives rights to the members of that room.
    pub(crate) has_rights: bool,
}

#[derive(Clone, Debug)]
pub(crate) enum RosterChange {
    None,
    /// `companions` came by the same invitations. `has_rights`: this node gives one of the devices a right
    /// that does not depend on the room.
    Removed {
        devices: Vec<Device>,
        companions: Vec<PeerId>,
        has_rights: bool,
        effects: Box<RemovalEffects>,
    },
    Revoked(InvitationId),
    /// `closed`: the invitation of a removed leaf.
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
    /// What the names of a recovery mean.
    Planned {
        remove: Vec<PeerId>,
        keep: Vec<PeerId>,
        /// The code does not bind the room's first key, so a new machine cannot check the roster that it was given.
        is_old_code: bool,
    },
    /// Members learn of a code even if this node cannot store that, so it is shown together with the `failure`.
    Code {
        code: RecoveryCode,
        failure: Option<String>,
    },
}
