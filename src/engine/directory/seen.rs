//! Peers that this node has seen. A room forgets a member that leaves, and a letter or a file needs its name just then.
//! The journal of direct messages keeps them over restarts, in a build that has it. Pure.

use libp2p::PeerId;

use crate::{base::model::Nick, engine::limits};

pub(crate) struct SeenPeer {
    pub(crate) peer: PeerId,
    pub(crate) nick: Option<Nick>,
    /// The encoded card of its mailbox. Empty: it has none.
    pub(crate) card: Vec<u8>,
    /// This node has written to it, or pinned its name. It may answer, and made-up members do not push it out.
    pub(crate) is_addressed: bool,
    /// The journal lacks this state of it.
    pub(crate) is_changed: bool,
}

impl SeenPeer {
    /// Whether it is worth a write to flash.
    pub(crate) fn is_lasting(&self) -> bool {
        self.is_addressed || !self.card.is_empty()
    }
}

#[derive(Default)]
pub(crate) struct Seen {
    /// The least recently seen first.
    pub(crate) all: Vec<SeenPeer>,
    /// A name was pinned, and the journal is to be written soon.
    pub(crate) is_unsaved: bool,
}

impl Seen {
    pub(crate) fn get(&self, peer: &PeerId) -> Option<&SeenPeer> {
        self.all.iter().find(|entry| entry.peer == *peer)
    }

    pub(crate) fn is_addressed(&self, peer: &PeerId) -> bool {
        self.get(peer).is_some_and(|entry| entry.is_addressed)
    }

    /// Marks a peer as addressed, and returns whether the journal lacks something of it.
    pub(crate) fn address(&mut self, peer: PeerId, nick: Option<Nick>) -> bool {
        let entry = self.see(peer, nick);
        entry.is_changed |= !std::mem::replace(&mut entry.is_addressed, true);
        entry.is_changed
    }

    /// The peer may not write without a common room any more, and its nickname is like any other.
    pub(crate) fn unaddress(&mut self, peer: &PeerId) {
        if let Some(entry) = self.all.iter_mut().find(|entry| entry.peer == *peer && entry.is_addressed) {
            entry.is_addressed = false;
            entry.is_changed = true;
            self.is_unsaved = true;
        }
    }

    /// Finds or adds a peer. Its nickname is `nick` from now on, if that is known.
    pub(crate) fn see(&mut self, peer: PeerId, nick: Option<Nick>) -> &mut SeenPeer {
        let mut entry = match self.all.iter().position(|entry| entry.peer == peer) {
            Some(at) => self.all.remove(at),
            None => SeenPeer { peer, nick: None, card: Vec::new(), is_addressed: false, is_changed: false },
        };
        if nick.is_some() && entry.nick != nick {
            entry.nick = nick;
            entry.is_changed |= entry.is_lasting();
        }
        if self.all.len() >= limits::MAIL_CONTACTS {
            let passing = self.all.iter().position(|other| !other.is_lasting());
            let at = passing.or_else(|| self.all.iter().position(|other| !other.is_addressed));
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
