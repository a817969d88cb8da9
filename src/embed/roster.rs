//! The roster of a private room, which lists its devices and open invitations.
//!
//! This module also has the methods of [`Room`] with which owners invite, name and remove devices by name. An
//! owner names a device as `person/device`, such as `ada/phone`.

use std::time::{Duration, SystemTime};

use libp2p::PeerId;
use warren_engine::api::{Command, Refusal, RemoveOptions, RosterAnswer, RosterChange, RosterCommand};
use warren_model::{self as model, Nick, PeerName, features, invitation::terms::Terms};
use warren_rooms::CodeRequest;

use super::{Error, Invitation, Result, Room};

/// The list of who may read a private room, as far as this node knows, from [`Room::roster`].
#[derive(Clone, Debug)]
pub struct Roster {
    devices: Vec<Device>,
    removed: Vec<Device>,
    invitations: Vec<OpenInvitation>,
    has_recovery_code: bool,
}

/// A node in a [`Roster`].
#[derive(Clone, Debug)]
pub struct Device(warren_private::Device);

/// An invitation in a [`Roster`] that still admits its holder.
#[derive(Clone, Debug)]
pub struct OpenInvitation(warren_private::OpenInvitation);

/// The role of a node in a private room, which determines its permissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Role {
    /// Reads and writes messages.
    Member,
    /// Reads and writes messages, and also invites, names and removes other nodes.
    Owner,
    /// Stores the history, but cannot read it.
    Keeper,
}

impl Room {
    /// Returns all devices of a private room, including those that are offline, and its open invitations.
    ///
    /// # Errors
    /// [`Invalid`](crate::ErrorKind::Invalid) for a public room, and [`NoMembers`](crate::ErrorKind::NoMembers)
    /// if this node is new in the room and has not reached a member yet.
    pub async fn roster(&self) -> Result<Roster> {
        let roster = self.ask_roster(RosterCommand::List).await?.roster;
        let (removed, devices) =
            roster.devices.into_iter().map(Device).partition(|device| device.0.is_removed);
        let invitations = roster.invitations.into_iter().map(OpenInvitation).collect();
        Ok(Roster { devices, removed, invitations, has_recovery_code: roster.has_recovery_code })
    }

    /// Creates an invitation to a private room under a name. An invitation for a person, such as `ada`, admits any number
    /// of devices, and names each after its nickname. An invitation for a device, such as `ada/phone`, can be used once,
    /// and so can one for an owner.
    ///
    /// # Errors
    /// Those of [`invite`](Self::invite), and [`Invalid`](crate::ErrorKind::Invalid) for a name with a space, `@` or `:`.
    pub async fn invite_as(&self, name: impl AsRef<str>, role: Role) -> Result<Invitation> {
        let role = match role {
            Role::Member => model::Role::Member,
            Role::Owner => model::Role::Owner,
            Role::Keeper => model::Role::Keeper,
        };
        self.invitation(Some(role), Some(name.as_ref().parse().map_err(Error::invalid)?)).await
    }

    /// As an owner, gives a member a name such as `ada/phone`.
    pub async fn rename(&self, member: PeerId, name: impl AsRef<str>) -> Result<()> {
        let name = name.as_ref().parse().map_err(Error::invalid)?;
        self.ask_roster(RosterCommand::Rename(PeerName::Id(member), name)).await.map(drop)
    }

    /// As an owner, removes a device by its name or peer ID, or all devices of a person except this node.
    /// The last argument has no effect.
    pub async fn remove_named(&self, name: impl AsRef<str>, _is_forced: bool) -> Result<()> {
        let peer = name.as_ref().parse().map_err(Error::invalid)?;
        let options = RemoveOptions::default();
        self.ask(Command::Remove { room: Some(self.id()), peer, options }).await
    }

    /// As an owner, creates the code with which `warren recover` regains the room. Whoever has the code can read the room
    /// and take it over. **No node stores the code afterwards, and a second call fails.** It is therefore returned even if the state
    /// directory cannot be written.
    pub async fn make_recovery_code(&self) -> Result<String> {
        match self
            .ask_roster(RosterCommand::MakeCode(CodeRequest::Immediate { is_repeatable: false }))
            .await?
            .change
        {
            RosterChange::Code { code, .. } => Ok(code.to_string()),
            _ => Err(Refusal::WrongAnswer.into()),
        }
    }

    /// Creates an invitation that makes its holders leaves of this node: devices that take part in the room only through
    /// this node, their hub. This node needs a [`history_dir`](crate::Builder::history_dir).
    ///
    /// A leaf passes the invitation to [`Warren::join`](crate::Warren::join). It publishes under its nickname, and receives
    /// only the subjects under `all` and `to/NICKNAME`. It is not a member, so the [`roster`](Self::roster) does not list it.
    ///
    /// # Errors
    /// The room is public, this node has no history on disk, or `group` or `valid_for` is out of range.
    pub async fn invite_leaves(&self, group: impl AsRef<str>, valid_for: Duration) -> Result<Invitation> {
        if !features::LEAVES.is_built {
            return Err(Error::not_built(features::LEAVES));
        }
        let lifetime = Some(format!("{}s", valid_for.as_secs()).parse().map_err(Error::invalid)?);
        let name = Some(group.as_ref().parse().map_err(Error::invalid)?);
        let terms = Terms { is_leaf: true, lifetime, ..Terms::default() };
        Ok(Invitation::new(self.handle().invite(self.id(), None, name, terms).await?))
    }

    async fn ask_roster(&self, command: RosterCommand) -> Result<RosterAnswer> {
        Ok(self.handle().roster(self.id(), command).await?)
    }
}

impl Roster {
    /// Returns the members, including this node, and the keepers that it has met. A person's devices are adjacent.
    pub fn devices(&self) -> &[Device] {
        &self.devices
    }

    /// Returns the devices that owners have removed.
    pub fn removed(&self) -> &[Device] {
        &self.removed
    }

    /// Returns the open invitations. Their holders can read the room without being listed.
    pub fn invitations(&self) -> &[OpenInvitation] {
        &self.invitations
    }

    /// Whether an owner has [made a recovery code](Room::make_recovery_code).
    pub fn has_recovery_code(&self) -> bool {
        self.has_recovery_code
    }
}

impl Device {
    /// Returns the device's identity.
    pub fn id(&self) -> PeerId {
        self.0.peer
    }

    /// Returns the name that an owner gave the device, such as `ada/phone`.
    pub fn name(&self) -> Option<&str> {
        self.0.name.as_ref().map(|name| name.whole().as_str())
    }

    /// Returns the part of the [`name`](Self::name) that names the person, such as `ada`.
    pub fn person(&self) -> Option<&str> {
        self.0.name.as_ref().map(|name| name.person().as_str())
    }

    /// Returns the nickname that the device used when this node last heard from it. Anybody can use any nickname.
    pub fn nick(&self) -> Option<&str> {
        self.0.nick.as_ref().map(Nick::as_str)
    }

    /// Returns the device's role.
    pub fn role(&self) -> Role {
        role(self.0.role)
    }

    /// Whether the device is currently in the room.
    pub fn is_online(&self) -> bool {
        self.0.is_online
    }

    /// Returns when this node last heard from the device.
    pub fn last_seen(&self) -> Option<SystemTime> {
        self.0.last_seen.map(time)
    }
}

impl OpenInvitation {
    /// Returns the name of the person or device that the invitation is for.
    pub fn name(&self) -> Option<&str> {
        self.0.name.as_ref().map(|name| name.whole().as_str())
    }

    /// Returns the role that the invitation grants.
    pub fn role(&self) -> Role {
        role(self.0.role)
    }

    /// Returns when the invitation expires. A keeper's invitation lasts until it is revoked.
    pub fn expires(&self) -> Option<SystemTime> {
        self.0.expires.map(time)
    }
}

fn role(role: model::Role) -> Role {
    match role {
        model::Role::Member => Role::Member,
        model::Role::Owner => Role::Owner,
        model::Role::Keeper => Role::Keeper,
    }
}

fn time(seconds: u32) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(seconds.into())
}
