//! What messages to one peer need of the rooms: the members, the clock, and a place in announcements.

use libp2p::PeerId;

use super::Rooms;
use crate::model::{Nick, Timestamp};

impl Rooms {
    /// Announcements carry this card from now on.
    pub fn set_card(&mut self, card: Vec<u8>) {
        self.card = card;
    }

    /// A timestamp that is later than all that this node has used.
    pub fn tick(&mut self) -> Timestamp {
        self.clock.tick()
    }

    /// Whether a peer is in a room of this node.
    pub fn has_member(&self, peer: &PeerId) -> bool {
        self.joined.values().any(|state| state.members.member(peer).is_some())
    }

    /// Whether a peer is muted or denied.
    pub fn is_silenced(&self, peer: &PeerId) -> bool {
        self.muted.has(peer) || self.authors.denies(peer)
    }

    /// A nickname of a peer, marked if another member of any room used it first.
    pub fn marked(&self, peer: &PeerId, nick: Nick) -> Nick {
        let mark = |nick: Nick, room| if nick.is_taken() { nick } else { self.mark_taken(room, peer, nick) };
        self.order.iter().fold(nick, mark)
    }
}
