//! What a notice changes in a room: its state, its key, or whether this node can open it.

use super::{PrivateEvent, PrivateRooms};
use crate::{
    base::{
        logs,
        model::{Role, Room, Secret, Timestamp},
    },
    engine::rooms::private::{
        Access, Denied, Identity, Update,
        access::{News, seconds},
        known::{Entrance, Lock},
        lineage::Lineage,
        notice::Notice,
    },
};

impl PrivateRooms {
    /// It is certainly `time`. Invitations that an owner made under a fast clock must not stay open for years.
    pub(crate) fn shorten_invitations(&mut self, time: Timestamp) {
        for name in self.names_of(&|known| known.is_joined && known.is_confirmed) {
            if let Some(notice) = self.get(&name).and_then(|access| access.shorten_invitations(time))
                && let Some(event) = self.update(&name, News { notice: &notice, ..News::default() })
            {
                self.on_update(&name, event, None);
            }
        }
    }

    /// Takes over what is new of a room. `None`: nothing is.
    pub(super) fn update(&mut self, name: &Room, news: News<'_>) -> Option<PrivateEvent> {
        let known = self.rooms.get_mut(name)?;
        match &mut known.entrance {
            Entrance::Open(access) => match access.receive(news, &self.own) {
                Ok(Update::Nothing) => None,
                Ok(Update::State) => Some(PrivateEvent::Changed),
                Ok(Update::Key) => Some(PrivateEvent::NewKey),
                Err(_) => {
                    let lock = Lock::after(access, &Notice::read(news.notice)?);
                    let why = lock.why(name);
                    let open = std::mem::replace(&mut known.entrance, Entrance::Closed(lock));
                    if let (Entrance::Open(access), Entrance::Closed(lock)) = (open, &mut known.entrance) {
                        (lock.former, lock.notice) = (Some(access), Some(news.notice.into()));
                    }
                    (known.is_confirmed, known.settled) = (false, None);
                    Some(PrivateEvent::Closed(why))
                }
            },
            Entrance::Closed(lock) => match lock.open(news, &self.own) {
                Ok(access) => {
                    known.entrance = Entrance::Open(access);
                    Some(PrivateEvent::Opened)
                }
                Err(Denied::NotInvited) => Some(PrivateEvent::Closed(lock.why(name))),
                Err(_) => {
                    logs::debug!("a peer has sent no notice that opens '{name}'");
                    None
                }
            },
        }
    }
}

impl Lock {
    /// Of a room whose notice shuts this node out.
    fn after(access: &Access, notice: &Notice) -> Self {
        let (role, seed) =
            access.ticket().map_or((Role::Member, [0; 16]), |ticket| (ticket.role, ticket.seed));
        Lock::new(Secret::new(role, 0, *access.id(), seed, &notice.owner), notice.revision())
    }

    /// # Errors
    /// [`Denied::NotInvited`]: the notice shuts this node out, which is news. Any other: it says nothing new.
    fn open(&mut self, mut news: News<'_>, own: &Identity) -> Result<Box<Access>, Denied> {
        let is_new = |notice: &Notice| {
            notice.room() == Some(self.secret.room)
                && (!self.secret.is_of(&notice.owner) || notice.revision() > self.refused)
        };
        let notice = Notice::read(news.notice).filter(is_new);
        let is_invited = self.secret.issued != 0;
        if let Some(former) = &mut self.former {
            former.spare = is_invited.then(|| self.secret.ticket());
            news.notice = if notice.is_some() { news.notice } else { &[] };
            match (former.receive(news, own), &notice) {
                (Ok(Update::State | Update::Key), _) if **former.notice() == *news.notice => {
                    return self.former.take().ok_or(Denied::Forged);
                }
                (Err(_), Some(notice)) if !is_invited => {
                    Lock { secret: self.secret, refused: self.refused, .. } = Lock::after(former, notice);
                    self.notice = Some(news.notice.into());
                    return Err(Denied::NotInvited);
                }
                // An invitation may name a key to which the former lineage does not lead.
                (_, Some(notice))
                    if is_invited && former.lineage.recovery_before(&notice.owner).is_none() => {}
                (Err(_), _) => {}
                _ => return Err(Denied::Forged),
            }
        }
        self.open_anew(&notice.ok_or(Denied::Forged)?, news, own)
    }

    /// The same for a node that trusts only the key that its secret names.
    fn open_anew(&mut self, notice: &Notice, news: News<'_>, own: &Identity) -> Result<Box<Access>, Denied> {
        let offered = Lineage::read(news.lineage);
        let named =
            offered.keys().chain([&notice.owner]).find(|key| self.secret.is_of(key)).ok_or(Denied::Forged)?;
        // A code names no owners' key. Its holder sees the roster before it acts, and writes nothing until then.
        let mut lineage = Lineage::new(if self.is_of_code() { &offered.root } else { named });
        lineage.absorb(&self.secret.room, &offered);
        // Without the room's past, this node would know no code. A peer in a dispute may lack the endorsement for that.
        let is_whole = [named, &offered.root]
            .iter()
            .all(|wanted| wanted.is_empty() || lineage.keys().any(|key| key == *wanted));
        if !is_whole || !lineage.heads().contains(&&*notice.owner) {
            return Err(Denied::Forged);
        }
        let revision = notice.revision();
        match Access::open(news.notice, own, Some(self.secret.ticket())) {
            Ok(mut access) => {
                access.restore(lineage, &[], own);
                Ok(Box::new(access))
            }
            // The peer does not know yet that this node is invited.
            Err(_) if seconds(Timestamp::from_bits(revision.time)) < self.secret.issued => {
                Err(Denied::Forged)
            }
            // The revisions of another key cannot be compared with the one that was refused.
            Err(_) if *named != notice.owner && self.is_refused() => Err(Denied::Forged),
            Err(_) => {
                self.refused = revision;
                Err(Denied::NotInvited)
            }
        }
    }
}
