//! Remembers the nicknames and mailboxes of peers that this node has seen.
//!
//! A room forgets a member that leaves, which is just when a direct message or a file needs the member's
//! name. This module does no I/O: the journal of direct messages stores the list across restarts, in a build
//! that has it.

use libp2p::PeerId;
use warren_model::Nick;

use crate::limits;

pub(crate) struct SeenPeer {
    pub peer: PeerId,
    pub nick: Option<Nick>,
    /// The encoded announcement of the peer's mailbox, or empty if it has none.
    pub card: Vec<u8>,
    /// Whether this node has written to the peer, or reached it by its nickname. Such a peer may answer
    /// without a common room, and a flood of fake members does not evict it.
    pub(crate) is_addressed: bool,
    /// Whether the entry has changed since it was written to the journal.
    pub is_changed: bool,
}

impl SeenPeer {
    /// Whether the entry is worth a write to flash.
    pub(crate) fn is_worth_storing(&self) -> bool {
        self.is_addressed || !self.card.is_empty()
    }
}

#[derive(Default)]
pub(crate) struct Seen {
    /// The peers, the least recently seen first.
    pub all: Vec<SeenPeer>,
    /// Whether a peer's `is_addressed` has changed, so that the journal should be written soon.
    pub(crate) is_unsaved: bool,
}

impl Seen {
    pub(crate) fn get(&self, peer: &PeerId) -> Option<&SeenPeer> {
        self.all.iter().find(|entry| entry.peer == *peer)
    }

    pub(crate) fn is_addressed(&self, peer: &PeerId) -> bool {
        self.get(peer).is_some_and(|entry| entry.is_addressed)
    }

    /// Marks a peer as addressed, and returns whether its entry needs to be written to the journal.
    pub(crate) fn mark_addressed(&mut self, peer: PeerId, nick: Option<Nick>) -> bool {
        let entry = self.see(peer, nick);
        if !entry.is_addressed {
            entry.is_addressed = true;
            entry.is_changed = true;
        }
        entry.is_changed
    }

    /// Clears the mark of an addressed peer. It may no longer write without a common room, and its nickname
    /// loses its precedence.
    pub(crate) fn unaddress(&mut self, peer: &PeerId) {
        if let Some(entry) = self.all.iter_mut().find(|entry| entry.peer == *peer && entry.is_addressed) {
            entry.is_addressed = false;
            entry.is_changed = true;
            self.is_unsaved = true;
        }
    }

    /// Finds or adds a peer, makes it the most recently seen, and updates its nickname if `nick` is known. A
    /// full list evicts the oldest of its least important entries.
    pub(crate) fn see(&mut self, peer: PeerId, nick: Option<Nick>) -> &mut SeenPeer {
        let mut entry = match self.all.iter().position(|entry| entry.peer == peer) {
            Some(at) => self.all.remove(at),
            None => SeenPeer { peer, nick: None, card: Vec::new(), is_addressed: false, is_changed: false },
        };
        if nick.is_some() && entry.nick != nick {
            entry.nick = nick;
            entry.is_changed |= entry.is_worth_storing();
        }
        if self.all.len() >= limits::MAIL_CONTACTS {
            let oldest_unimportant = self.all.iter().position(|other| !other.is_worth_storing());
            let at = oldest_unimportant.or_else(|| self.all.iter().position(|other| !other.is_addressed));
            self.all.remove(at.unwrap_or(0));
        }
        let at = self.all.len();
        self.all.push(entry);
        &mut self.all[at]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn made_up_members_do_not_push_out_an_addressed_peer() {
        let (mut seen, bob) = (Seen::default(), PeerId::random());
        seen.see(bob, None).is_addressed = true;
        for _ in 0..2 * limits::MAIL_CONTACTS {
            seen.see(PeerId::random(), None).card = vec![1];
        }
        assert!(seen.is_addressed(&bob));
        assert_eq!(seen.all.len(), limits::MAIL_CONTACTS);
    }
}
