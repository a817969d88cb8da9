//! Peers that this node has seen. A room forgets a member that leaves, and a letter needs its name and its mailbox just then.
//! Pure.

use libp2p::PeerId;

use crate::{limits, model::Nick};

pub(super) struct Contact {
    pub(super) peer: PeerId,
    pub(super) nick: Option<Nick>,
    /// An encoded [`Card`](super::wire::Card). Empty: it has no mailbox.
    pub(super) card: Vec<u8>,
    /// This node has written to it, or pinned its name. It may answer, and made-up members do not push it out.
    pub(super) is_addressed: bool,
    /// The journal lacks this state of it.
    pub(super) is_changed: bool,
}

impl Contact {
    /// Whether it is worth a write to flash.
    pub(super) fn is_lasting(&self) -> bool {
        self.is_addressed || !self.card.is_empty()
    }
}

/// The least recently seen first.
#[derive(Default)]
pub(super) struct Contacts(pub(super) Vec<Contact>);

impl Contacts {
    pub(super) fn get(&self, peer: &PeerId) -> Option<&Contact> {
        self.0.iter().find(|contact| contact.peer == *peer)
    }

    pub(super) fn is_addressed(&self, peer: &PeerId) -> bool {
        self.get(peer).is_some_and(|contact| contact.is_addressed)
    }

    /// Marks a peer as addressed, and returns whether the journal lacks something of it.
    pub(super) fn address(&mut self, peer: PeerId, nick: Option<Nick>) -> bool {
        let contact = self.see(peer, nick);
        contact.is_changed |= !std::mem::replace(&mut contact.is_addressed, true);
        contact.is_changed
    }

    /// Finds or adds a peer. Its nickname is `nick` from now on, if that is known.
    pub(super) fn see(&mut self, peer: PeerId, nick: Option<Nick>) -> &mut Contact {
        let mut contact = match self.0.iter().position(|contact| contact.peer == peer) {
            Some(at) => self.0.remove(at),
            None => Contact { peer, nick: None, card: Vec::new(), is_addressed: false, is_changed: false },
        };
        if nick.is_some() && contact.nick != nick {
            contact.nick = nick;
            contact.is_changed |= contact.is_lasting();
        }
        if self.0.len() >= limits::MAIL_CONTACTS {
            let passing = self.0.iter().position(|other| !other.is_lasting());
            let at = passing.or_else(|| self.0.iter().position(|other| !other.is_addressed));
            self.0.remove(at.unwrap_or(0));
        }
        let at = self.0.len();
        self.0.push(contact);
        &mut self.0[at]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn made_up_members_do_not_push_out_an_addressed_peer() {
        let (mut contacts, bob) = (Contacts::default(), PeerId::random());
        contacts.see(bob, None).is_addressed = true;
        for _ in 0..2 * limits::MAIL_CONTACTS {
            contacts.see(PeerId::random(), None).card = vec![1];
        }
        assert!(contacts.is_addressed(&bob));
        assert_eq!(contacts.0.len(), limits::MAIL_CONTACTS);
    }
}
