//! Refuses a command that would end the [`Session`] of the client that gives it, and so may lock its user out.
//!
//! A session that comes from a peer rests on that peer's permissions for the login's port, or for jobs. It ends if
//! the command takes all of them away, or closes all connections of the peer.

use libp2p::PeerId;

use super::{Node, roster::private_room};
use crate::{
    base::{
        features,
        model::{PeerName, Room, invitation::terms::InvitationId},
    },
    engine::{
        api::{
            Command, ContactCommand, Refusal, Request, Session, reply,
            roster::{LeafState, RosterCommand},
        },
        directory::Directory,
        leaves::hub_of,
        settings::{
            Grantee, Service,
            contacts::{ContactList, Grant, Permission},
        },
    },
};

/// The access that a command takes away from a peer.
enum Loss {
    /// All connections.
    Everything,
    /// The listed stored permissions of a grantee, or all of them if the list is empty.
    Permissions(Grantee, Vec<Permission>),
    /// The permissions of a room's members, and those of the peer's name there.
    Membership(Room),
    /// The permissions of the peer's name in a room.
    RosterName(Room),
    /// The permissions that the configuration gives to the peer's name as a contact.
    ContactName,
}

impl Node {
    /// Handles the request of a local client, unless that would end the client's session.
    pub(super) fn on_request_in_session(&mut self, session: Session, request: Request) {
        match self.check_session(session, &request.command) {
            Ok(()) => self.on_request(request),
            Err(refusal) => reply(&request.answer, Err(refusal)),
        }
    }

    fn check_session(&mut self, session: Session, command: &Command) -> Result<(), Refusal> {
        let Some(tunnels) = self.tunnels.get() else { return Ok(()) };
        // Each peer from which the session may come, with the port of the login, or none for a job.
        let mut origins = Vec::from_iter(session.caller.map(|peer| (peer, None)));
        if let Some(login) = session.login {
            origins.extend(
                tunnels.peers_with_login(login).into_iter().map(|peer| (peer, Some(login.server_port))),
            );
        }
        for (peer, port) in origins {
            if self.loss(command, peer).is_some_and(|loss| self.ends_access(&loss, peer, port)) {
                return Err(Refusal::Tunnel(
                    "this session comes from a device that would lose its access, so the command would end it; \
                     nothing was changed, and --yes does it anyway"
                        .into(),
                ));
            }
        }
        Ok(())
    }

    /// Predicts what a command takes away from a peer. A command that will be refused takes nothing.
    fn loss(&mut self, command: &Command, peer: PeerId) -> Option<Loss> {
        let hub = self.leaves.get().and_then(|leaves| leaves.leaf.hub());
        let room_as_hub = hub.filter(|(hub, _)| *hub == peer).map(|(_, invitation)| invitation.room.clone());
        let is_only_hub = room_as_hub.is_some() && self.contacts.is_only_hub(&peer);
        match command {
            Command::Leave(room) | Command::Forget(room)
                if is_only_hub && room_as_hub.as_ref() == Some(room) =>
            {
                Some(Loss::Everything)
            }
            Command::Leave(room) | Command::Forget(room) => Some(Loss::Membership(room.clone())),
            Command::Accept(invitation) if is_only_hub => {
                (hub_of(invitation)? != peer).then_some(Loss::Everything)
            }
            Command::Contact(command) if features::PAIRING.is_built => self.loss_as_contact(command, peer),
            _ if !features::PRIVATE.is_built => None,
            Command::Remove { room: None, peer: name, .. } => {
                let directory = Directory::new(&self.rooms, &self.leaves, &mut self.seen);
                let removed = directory.devices_anywhere(name, self.contacts.stored().list()).ok()?;
                removed.contains(&peer).then_some(Loss::Everything)
            }
            Command::Remove { room, peer: name, .. } if self.is_leaf_called(name, room.as_ref(), peer) => {
                Some(Loss::Everything)
            }
            Command::Remove { room: Some(room), peer: name, .. } => {
                let removed = self.directory().devices_to_remove(room, name).ok()?;
                removed.contains(&peer).then(|| Loss::Membership(room.clone()))
            }
            Command::Revoke { room, keepers: false } => {
                let room = self.rooms.membership().resolve_room(room.clone()).ok()?;
                self.loss_of_invitation(Some(&room), None, peer)
            }
            Command::Roster(room, command) => self.loss_in_roster(room.as_ref(), command.get()?, peer),
            _ => None,
        }
    }

    fn loss_as_contact(&mut self, command: &ContactCommand, peer: PeerId) -> Option<Loss> {
        let is_contact = self.contacts.stored().list().get(&peer).is_some();
        let mut resolve = |word: &str| {
            let resolved = self.with_contacts(|contacts, cx| contacts.resolve_grantee(word, cx));
            resolved.ok().map(|(grantee, _)| grantee)
        };
        let (word, loss) = match command {
            ContactCommand::Disallow(word, permissions) => {
                return Some(Loss::Permissions(resolve(word)?, permissions.clone()));
            }
            ContactCommand::Remove(word) => (word, Loss::Everything),
            ContactCommand::Rename(word, _) => (word, Loss::ContactName),
            _ => return None,
        };
        (is_contact && resolve(word)? == Grantee::Peer(peer)).then_some(loss)
    }

    fn loss_in_roster(&mut self, room: Option<&Room>, command: &RosterCommand, peer: PeerId) -> Option<Loss> {
        match command {
            RosterCommand::Revoke(id) => self.loss_of_invitation(room, Some(*id), peer),
            RosterCommand::Rename(name, _) if self.is_leaf_called(name, room, peer) => Some(Loss::Everything),
            RosterCommand::Rename(name, _) => {
                let roster = self.rooms.roster(&private_room(&self.rooms, room.cloned()).ok()?).ok()?;
                let renamed = self.directory().in_roster(&roster, name, &[false]).ok()?;
                renamed.contains(&peer).then_some(Loss::RosterName(roster.room))
            }
            // Only a forced approval replaces a leaf that is online.
            RosterCommand::Approve { device, is_forced: true } => {
                let waiting = self.directory().waiting_device(device, room).ok()?;
                let name = PeerName::Word(waiting.name);
                self.is_leaf_called(&name, Some(&waiting.room), peer).then_some(Loss::Everything)
            }
            _ => None,
        }
    }

    /// Predicts the effect of revoking one invitation, or all. Only ephemeral members depend on theirs. The roster
    /// does not say by which one they came, so each ephemeral invitation counts.
    fn loss_of_invitation(
        &self,
        room: Option<&Room>,
        id: Option<InvitationId>,
        peer: PeerId,
    ) -> Option<Loss> {
        let roster = self.rooms.rosters().into_iter().find(|roster| {
            room.is_none_or(|room| *room == roster.room)
                && roster
                    .invitations
                    .iter()
                    .any(|open| open.is_ephemeral && id.is_none_or(|id| id == open.id))
                && roster.devices.iter().any(|device| device.peer == peer && device.is_ephemeral)
        })?;
        Some(Loss::Membership(roster.room))
    }

    fn is_leaf_called(&mut self, name: &PeerName, room: Option<&Room>, peer: PeerId) -> bool {
        let found = self.directory().leaf_to_change(name, room, &[LeafState::Enrolled]);
        matches!(found, Ok(Some(leaf)) if leaf.peer == peer)
    }

    /// Whether a loss leaves a peer none of its permissions for a TCP port of this machine, or without a port for
    /// jobs.
    fn ends_access(&self, loss: &Loss, peer: PeerId, port: Option<u16>) -> bool {
        let membership = self.rooms.membership();
        let mut config = self.reloads.config().clone();
        let permits = |permission: Permission, to: &Grantee| {
            let is_for_session = match permission {
                Permission::Port(permitted) => !permitted.is_udp && port == Some(permitted.addr.port()),
                permission => port.is_none() && permission == Permission::Exec,
            };
            is_for_session && membership.includes(to, &peer)
        };
        let permits_service = |(service, to): &(Service, Grantee)| match service {
            Service::Port(permitted) => permits(Permission::Port(*permitted), to),
            service => service.is_exec() && permits(Permission::Exec, to),
        };
        let is_stored = |grant: &Grant| !grant.is_paused && permits(grant.permission, &grant.to);
        let mut stored =
            Vec::from_iter(self.contacts.stored().list().permissions.iter().filter(|grant| is_stored(grant)));
        let had_permission = !stored.is_empty() || config.tunnels.grants.iter().any(permits_service);
        let is_named_in = |grant: &Grant, room: &Room| {
            grant
                .namings
                .iter()
                .any(|naming| membership.private().name_by_id(&naming.room).as_ref() == Some(room))
        };
        match loss {
            Loss::Everything => return true,
            Loss::Permissions(to, permissions) => stored.retain(|grant| {
                grant.to != *to || !(permissions.is_empty() || permissions.contains(&grant.permission))
            }),
            Loss::Membership(room) => {
                let members = Grantee::Room(room.clone());
                stored.retain(|grant| grant.to != members && !is_named_in(grant, room));
                config.tunnels.grants.retain(|(_, to)| *to != members);
            }
            Loss::RosterName(room) => stored.retain(|grant| !is_named_in(grant, room)),
            Loss::ContactName => _ = config.set_contacts(&ContactList::default()),
        }
        had_permission && stored.is_empty() && !config.tunnels.grants.iter().any(permits_service)
    }
}
