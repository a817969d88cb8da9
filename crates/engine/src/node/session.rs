//! Refuses a command that would end the [`Session`] of the client that gives it, and so may lock its user out.
//!
//! A session that comes from a peer rests on that peer's permissions for the login's port, or for jobs. It ends if
//! the command takes all of them away, or closes all connections of the peer.

use libp2p::PeerId;
use warren_model::{Permission, Room, features, grantee::Grantee, naming::Naming};
use warren_tunnels::Service;

use super::Node;
use crate::{
    api::{Command, ContactCommand, HAS_REMOVAL, Refusal, Session},
    settings::contacts::{ContactList, Grant},
};

/// The access that a command takes away from a peer.
pub(super) enum Loss {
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
    /// Fails if a command would end the session of the local client that gives it.
    pub(super) fn check_session(&mut self, session: Session, command: &Command) -> Result<(), Refusal> {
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
        match command {
            // A job's caller may be connected to another node of this machine.
            Command::CheckStop => self.connections.table.has(&peer).then_some(Loss::Everything),
            Command::Contact(command) if features::PAIRING.is_built => self.loss_as_contact(command, peer),
            Command::Remove { room: None, peer: name, .. } if HAS_REMOVAL => {
                self.devices_to_remove(name).ok()?.contains(&peer).then_some(Loss::Everything)
            }
            _ => self.with_rooms(|rooms, node| rooms.loss(command, peer, node))?,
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

    /// Whether a loss leaves a peer none of its permissions for a TCP port of this machine, or without a port for
    /// jobs.
    fn ends_access(&self, loss: &Loss, peer: PeerId, port: Option<u16>) -> bool {
        let members = self.members();
        let mut config = self.reloads.config().clone();
        let permits = |permission: Permission, to: &Grantee| {
            let is_for_session = match permission {
                Permission::Port(permitted) => !permitted.is_udp && port == Some(permitted.addr.port()),
                permission => port.is_none() && permission == Permission::Exec,
            };
            is_for_session && members.includes(to, &peer)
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
            let room_of = |naming: &Naming| self.rooms.get()?.room_by_id(&naming.room);
            grant.namings.iter().any(|naming| room_of(naming).as_ref() == Some(room))
        };
        match loss {
            Loss::Everything => return true,
            Loss::Permissions(to, permissions) => stored.retain(|grant| {
                grant.to != *to || !(permissions.is_empty() || permissions.contains(&grant.permission))
            }),
            Loss::Membership(room) => {
                let of_room = Grantee::Room(room.clone());
                stored.retain(|grant| grant.to != of_room && !is_named_in(grant, room));
                config.tunnels.grants.retain(|(_, to)| *to != of_room);
            }
            Loss::RosterName(room) => stored.retain(|grant| !is_named_in(grant, room)),
            Loss::ContactName => _ = config.set_contacts(&ContactList::default()),
        }
        had_permission && stored.is_empty() && !config.tunnels.grants.iter().any(permits_service)
    }
}
