//! Who may read a private room, and the names that owners give.

use std::time::{Duration, SystemTime};

use libp2p::PeerId;

use super::{Error, Invitation, Result, Room};
use crate::{
    base::{
        features,
        model::{self, Nick, PeerName, invitation::terms::Terms},
    },
    engine::api::{
        Command, Refusal,
        roster::{self, RosterAnswer, RosterChange, RosterCommand},
    },
};

/// Who may read a private room, as far as this node knows, from [`Room::roster`].
#[derive(Clone, Debug)]
pub struct Roster {
    devices: Vec<Device>,
    removed: Vec<Device>,
    invitations: Vec<OpenInvitation>,
    has_recovery_code: bool,
}

/// A node in a [`Roster`].
#[derive(Clone, Debug)]
pub struct Device(roster::Device);

/// An invitation in a [`Roster`] that still admits its holder.
#[derive(Clone, Debug)]
pub struct OpenInvitation(roster::OpenInvitation);

/// What a node may do in a private room.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Role {
    /// It reads and writes.
    Member,
    /// It also invites, names and removes others.
    Owner,
    /// It stores the history, and cannot read it.
    Keeper,
}

impl Room {
    /// All devices of a private room, also those that are offline, and its open invitations.
    ///
    /// # Errors
    /// [`Invalid`](crate::ErrorKind::Invalid) for a public room, and [`NoMembers`](crate::ErrorKind::NoMembers) until a
    /// newcomer has reached a member.
    pub async fn roster(&self) -> Result<Roster> {
        let roster = self.ask_roster(RosterCommand::List).await?.roster;
        let (removed, devices) =
            roster.devices.into_iter().map(Device).partition(|device| device.0.is_removed);
        let invitations = roster.invitations.into_iter().map(OpenInvitation).collect();
        Ok(Roster { devices, removed, invitations, has_recovery_code: roster.has_recovery_code })
    }

    /// Invites to a private room under a name. An invitation for a person, as `ada`, admits any number of devices, and
    /// names each after its nickname. One for a device, as `ada/phone`, is for one use.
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

    /// As an owner, removes a device by its name or peer ID, or all devices of a person but this node.
    ///
    /// Members that run warren 0.2 or 0.3 cannot follow the removal of an owner, and stay in a room with it. If this node
    /// knows of any, the call fails and names them, unless it `is_forced`.
    pub async fn remove_named(&self, name: impl AsRef<str>, is_forced: bool) -> Result<()> {
        let peer = name.as_ref().parse().map_err(Error::invalid)?;
        self.ask(Command::Remove { room: Some(self.id()), peer, is_forced }).await
    }

    /// As an owner, makes the code with which `warren recover` regains the room. Whoever has it can read the room and
    /// take it over. **No node stores it, and a second call fails.** So it is returned even if the state directory cannot be
    /// written.
    pub async fn make_recovery_code(&self) -> Result<String> {
        match self.ask_roster(RosterCommand::MakeCode).await?.change {
            RosterChange::Code { code, .. } => Ok(code.to_string()),
            _ => Err(Refusal::WrongAnswer.into()),
        }
    }

    /// An invitation that makes its holders leaves of this node, which needs a [`history_dir`](crate::Builder::history_dir).
    ///
    /// A leaf gives the invitation to [`Warren::join`](crate::Warren::join). It publishes below its nickname, and gets only the
    /// subjects below `all` and `to/NICKNAME`. It is no member, so the [`roster`](Self::roster) does not list it.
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
    /// The members, this node among them, and the keepers that it has met. A person's devices follow each other.
    pub fn devices(&self) -> &[Device] {
        &self.devices
    }

    /// The devices that owners have removed.
    pub fn removed(&self) -> &[Device] {
        &self.removed
    }

    /// The open invitations. Their holders can read without being listed.
    pub fn invitations(&self) -> &[OpenInvitation] {
        &self.invitations
    }

    /// Whether an owner has [made a recovery code](Room::make_recovery_code).
    pub fn has_recovery_code(&self) -> bool {
        self.has_recovery_code
    }
}

impl Device {
    /// Its identity.
    pub fn id(&self) -> PeerId {
        self.0.peer
    }

    /// The name that an owner gave it, as `ada/phone`.
    pub fn name(&self) -> Option<&str> {
        self.0.name.as_ref().map(|name| name.whole().as_str())
    }

    /// The person of that name, as `ada`.
    pub fn person(&self) -> Option<&str> {
        self.0.name.as_ref().map(|name| name.person().as_str())
    }

    /// What it called itself when this node last heard it. That proves nothing.
    pub fn nick(&self) -> Option<&str> {
        self.0.nick.as_ref().map(Nick::as_str)
    }

    /// What it may do.
    pub fn role(&self) -> Role {
        role(self.0.role)
    }

    /// Whether it is in the room now.
    pub fn is_online(&self) -> bool {
        self.0.is_online
    }

    /// When this node last heard it.
    pub fn last_seen(&self) -> Option<SystemTime> {
        self.0.last_seen.map(time)
    }
}

impl OpenInvitation {
    /// The person or the device that it is for.
    pub fn name(&self) -> Option<&str> {
        self.0.name.as_ref().map(|name| name.whole().as_str())
    }

    /// What it makes of its holder.
    pub fn role(&self) -> Role {
        role(self.0.role)
    }

    /// When it ends. That of a keeper lasts until it is revoked.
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
