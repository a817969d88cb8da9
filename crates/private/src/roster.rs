//! The roster of a private room as users see it: its devices, its open invitations and its recovery code.

use libp2p::PeerId;
use warren_model::{
    Nick, Role, Room,
    invitation::terms::InvitationId,
    label,
    roster_name::{RosterName, are_alike},
};

#[derive(Clone, Debug)]
pub struct Roster {
    pub room: Room,
    /// The devices, including removed ones.
    pub devices: Vec<Device>,
    /// The open invitations, including those for keepers, which never close by themselves.
    pub invitations: Vec<OpenInvitation>,
    /// Whether the room has a recovery code.
    pub has_recovery_code: bool,
    /// Whether this node stores the recovery code, since no user has fetched it yet.
    pub has_waiting_code: bool,
    pub recovery_key: Option<RecoveryKey>,
    /// Why this node currently does not write in the room.
    pub trouble: Option<String>,
}

impl Roster {
    /// Whether a word looks like a given name, or like the nickname of a present member.
    pub fn has_name(&self, word: &str) -> bool {
        let present = self.devices.iter().filter(|device| !device.is_removed);
        self.has_given_name(word)
            || present.filter_map(|device| device.nick.as_ref()).any(|nick| are_alike(nick.as_str(), word))
    }

    /// Whether a word looks like either part of a roster name, `PERSON/DEVICE`, of a present member or of an
    /// open invitation.
    pub fn has_given_name(&self, word: &str) -> bool {
        let present = self.devices.iter().filter(|device| !device.is_removed).map(|device| &device.name);
        let invited = self.invitations.iter().map(|invitation| &invitation.name);
        let names = present.chain(invited).flatten();
        names.flat_map(|name| name.whole().as_str().split('/')).any(|part| are_alike(part, word))
    }
}

#[derive(Clone, Debug)]
pub struct Device {
    pub peer: PeerId,
    pub name: Option<RosterName>,
    /// The device's nickname when this node last heard from it.
    pub nick: Option<Nick>,
    /// The device's role. A keeper is in the list only once it has shown its invitation to this node.
    pub role: Role,
    pub is_removed: bool,
    /// Whether the device stays unlisted, and is a member only while it runs and its invitation is open.
    pub is_ephemeral: bool,
    /// Whether the device is this node itself.
    pub is_local: bool,
    pub is_online: bool,
    /// When this node last heard from the device, in seconds since 1970.
    pub last_seen: Option<u32>,
    /// The device's version of warren.
    pub version: Option<String>,
    /// The number of the device's messages that no other member had, as of its latest announcement.
    pub backlog: Option<u64>,
}

impl Device {
    pub fn label(&self) -> String {
        let name = self.name.as_ref().map_or("", |name| name.whole().as_str());
        label::device(&self.peer, name, self.nick.as_ref().map_or("", Nick::as_str))
    }
}

#[derive(Clone, Debug)]
pub struct OpenInvitation {
    pub id: InvitationId,
    /// Whether the invitation closes when it has admitted one device.
    pub is_once: bool,
    /// Whether its holders stay unlisted, and are members only while they run and the invitation is open.
    pub is_ephemeral: bool,
    pub role: Role,
    /// The roster name for devices that join by the invitation. For leaves, it is their group.
    pub name: Option<RosterName>,
    /// In seconds since 1970.
    pub expires: Option<u32>,
}

/// The public key of a room's recovery code. Besides the devices and the invitations, it is the only
/// recipient for which the room's key is encrypted.
#[derive(Clone, Debug)]
pub struct RecoveryKey {
    /// The X25519 public key to which the room's key is sealed.
    pub key: Vec<u8>,
    /// Whether signatures that this node trusts show that the key belongs to the recovery code.
    pub is_verified: bool,
}
