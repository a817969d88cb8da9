//! What a notice changes in a room: its state, its key, or whether this node can open it.

use super::{PrivateEvent, PrivateRooms};
use crate::{
    base::{
        logs,
        model::{Role, Room, Secret, Timestamp},
    },
    engine::rooms::private::{
        Access, Denied, Update,
        access::seconds,
        known::{Entrance, Lock},
        notice::{Notice, Revision},
    },
};

impl PrivateRooms {
    /// It is certainly `time`. Invitations that an owner made under a fast clock must not stay open for years.
    pub(crate) fn shorten_invitations(&mut self, time: Timestamp) {
        for name in self.names_of(&|known| known.is_joined && known.is_confirmed) {
            if let Some(notice) = self.get(&name).and_then(|access| access.shorten_invitations(time))
                && let Some(event) = self.update(&name, &notice)
            {
                self.on_update(&name, event, None);
            }
        }
    }

    /// Takes over a notice. `None`: it changes nothing.
    pub(super) fn update(&mut self, name: &Room, notice: &[u8]) -> Option<PrivateEvent> {
        let known = self.rooms.get_mut(name)?;
        Some(match &mut known.entrance {
            Entrance::Open(access) => match access.update(notice, &self.own) {
                Ok(Update::Nothing) => return None,
                Ok(Update::State) => PrivateEvent::Changed,
                Ok(Update::Key) => PrivateEvent::NewKey,
                Err(Denied::NotInvited) => {
                    let ticket = access.ticket().copied();
                    let (role, seed) =
                        ticket.map_or((Role::Member, [0; 16]), |ticket| (ticket.role, ticket.seed));
                    let secret = Secret::new(role, 0, *access.id(), seed, access.owner());
                    let refused = revision(notice, &secret).unwrap_or_default();
                    let lock = Lock::new(secret, refused);
                    let why = lock.why(name);
                    known.entrance = Entrance::Closed(lock);
                    (known.is_confirmed, known.settled) = (false, None);
                    PrivateEvent::Closed(why)
                }
                Err(error) => {
                    logs::info!("a peer has sent no valid notice of '{name}': {error}");
                    return None;
                }
            },
            Entrance::Closed(lock) => {
                let Some(revision) = revision(notice, &lock.secret).filter(|new| *new > lock.refused) else {
                    logs::info!("a peer has sent no valid notice of '{name}'");
                    return None;
                };
                match Access::open(notice, &self.own, Some(lock.secret.ticket())) {
                    Ok(access) => {
                        known.entrance = Entrance::Open(Box::new(access));
                        PrivateEvent::Opened
                    }
                    // The peer does not know yet that this node is invited.
                    Err(_) if seconds(Timestamp::from_bits(revision.time)) < lock.secret.issued => {
                        return None;
                    }
                    Err(_) => {
                        lock.refused = revision;
                        PrivateEvent::Closed(lock.why(name))
                    }
                }
            }
        })
    }
}

/// The revision of a notice, if those have signed it that made an invitation.
fn revision(notice: &[u8], secret: &Secret) -> Option<Revision> {
    let notice = Notice::read(notice)?;
    (notice.room() == Some(secret.room) && secret.is_of(&notice.owner)).then(|| notice.revision())
}
