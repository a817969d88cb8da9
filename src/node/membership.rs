//! Joining, leaving and inviting: what concerns the rooms, and the connections that they need.

use libp2p::Multiaddr;

use super::Node;
use crate::{
    api::current::{Answer, Command, Event, FileCommand, Refusal},
    config::current::{Config, Grantee},
    connections::peer_of,
    features, limits,
    rooms::{Invitation, PeerName, Role, Room},
};

impl Node {
    /// Joins a room of the configuration. One that an invitation does not open is no reason not to run.
    pub(super) fn join_configured(&mut self, room: &Room, config: &Config) -> Result<(), Refusal> {
        let secret = config.secrets.iter().find(|(other, _)| other == room).map(|(_, secret)| secret);
        let Some(secret) = secret else { return self.join(room.clone()) };
        match self.in_rooms(|rooms, cx| rooms.accept_secret(room, secret, cx)) {
            Err(refusal @ (Refusal::Expired(_) | Refusal::NameTaken(_))) => {
                log::warn!("{refusal}");
                self.api.event_bus.emit(Event::Problem(refusal.to_string()));
                Ok(())
            }
            result => result.map(drop),
        }
    }

    pub(super) fn join(&mut self, room: Room) -> Result<(), Refusal> {
        self.in_rooms(|rooms, cx| rooms.join_room(room, cx))
    }

    pub(super) fn joined(&self, room: Room) -> Answer {
        Answer::Joined { is_private: self.rooms.is_private(&room), room }
    }

    /// Joins the room of an invitation, and returns the name that it has here.
    pub(super) fn accept(&mut self, Invitation { room, addrs, secret }: Invitation) -> Result<Room, Refusal> {
        let room = match secret {
            Some(secret) => self.in_rooms(|rooms, cx| rooms.accept_secret(&room, &secret, cx))?,
            None => {
                self.join(room.clone())?;
                room
            }
        };
        let local = *self.swarm.local_peer_id();
        for addr in addrs.into_iter().filter(|addr| peer_of(addr) != Some(local)) {
            if let Err(refusal) = self.connect(addr) {
                log::info!("an address of the invitation is left out: {refusal}");
            }
        }
        Ok(room)
    }

    /// A room that this node is in, or the first one.
    pub(super) fn room(&self, room: Option<Room>) -> Result<Room, Refusal> {
        match room {
            Some(room) if self.rooms.order().contains(&room) => Ok(room),
            Some(room) => Err(Refusal::NotInRoom(room)),
            None => self.rooms.order().first().cloned().ok_or(Refusal::NoRoom),
        }
    }

    pub(super) fn invite(
        &mut self,
        room: Option<Room>,
        role: Option<Role>,
        client: u32,
    ) -> Result<Invitation, Refusal> {
        let room = match room {
            // It need not exist.
            Some(room) if role.is_some() => room,
            room => self.room(room)?,
        };
        let was_private = self.rooms.is_private(&room);
        let secret = self.in_rooms(|rooms, cx| rooms.invite_to(&room, role, cx))?;
        if secret.is_some() && !was_private {
            self.api.event_bus.emit_except(Some(client), Event::RoomFounded(room.clone()));
        }
        // A keeper does not even learn its name.
        let room = if role == Some(Role::Keeper) { self.rooms.kept_name(&room) } else { room };
        let local = *self.swarm.local_peer_id();
        let with_peer = |addr: Multiaddr| addr.with_p2p(local).ok();
        let addrs = self.advertised().into_iter().filter_map(with_peer);
        Ok(Invitation { room, addrs: addrs.take(limits::INVITATION_ADDRESSES).collect(), secret })
    }

    /// Mutes a peer, which may be known only from a direct message.
    pub(super) fn mute(&mut self, name: &PeerName) -> Result<Answer, Refusal> {
        self.rooms.mute_peer(name).or_else(|refusal| {
            let peer = self.mail.resolve(name, &self.rooms).map_err(|_| refusal)?;
            self.rooms.mute_peer(&PeerName::Id(peer))
        })
    }

    /// Why the page or an operator must not give this command. An invitation to a room whose members have rights would grant
    /// them, and so would another room under that name.
    pub(super) fn refuse_remote(&self, command: &Command) -> Option<Refusal> {
        let room = match command {
            _ if !features::HAS_LEASES => return None,
            Command::File(FileCommand::Send { .. }) => {
                return Some(Refusal::File(
                    "the page and operators cannot name a path on the node's machine; use send_copy".into(),
                ));
            }
            Command::Invite { room, .. } => room.as_ref().or(self.rooms.order().first())?,
            Command::Accept(invitation) => &invitation.room,
            _ => return None,
        };
        let members = Grantee::Room(room.clone());
        let has_rights = self.tunnels.names(&members)
            || self.reloads.now.file_rules.iter().any(|rule| rule.from == members);
        has_rights.then(|| Refusal::GrantsRights(room.clone()))
    }

    pub(super) fn leave(&mut self, room: &Room) -> Result<(), Refusal> {
        self.in_rooms(|rooms, cx| rooms.leave_room(room, cx))
    }
}
