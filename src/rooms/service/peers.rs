//! What the rooms know of single peers: their names, and which ones a grant includes.

use libp2p::PeerId;

use super::Rooms;
use crate::{
    api::Earlier,
    config::Grantee,
    limits,
    model::{Nick, Room},
};

impl Rooms {
    /// The peer ID of this node.
    pub(crate) fn local(&self) -> PeerId {
        self.local
    }

    /// The members that a private room lists, also those that are away.
    pub(crate) fn listed(&self, room: &Room) -> Option<Vec<PeerId>> {
        self.private.get(room).map(|access| access.listed())
    }

    /// Visits the authors of the latest messages, with the nicknames that they had then.
    pub(crate) fn visit_authors(&self, visit: &mut dyn FnMut(&PeerId, Option<&Nick>)) {
        for room in &self.order {
            for message in self.latest(room, None, limits::HISTORY_SHOWN, &Earlier::Conversation) {
                message.author.iter().for_each(|author| visit(author, message.nick.as_ref()));
            }
        }
    }

    /// Whether a peer has the rights of a grantee.
    pub fn includes(&self, grantee: &Grantee, peer: &PeerId) -> bool {
        match grantee {
            Grantee::Peer(named) => named == peer,
            Grantee::Room(room) => {
                self.members(room).is_some()
                    && self.private.get(room).is_some_and(|access| access.lists(peer))
            }
        }
    }

    /// The peers that have the rights of a grantee. A room that this node has left has none: its list may be outdated.
    pub fn peers_of(&self, grantee: &Grantee) -> Vec<PeerId> {
        match grantee {
            Grantee::Peer(peer) => vec![*peer],
            Grantee::Room(room) => self.members(room).and_then(|_| self.listed(room)).unwrap_or_default(),
        }
    }

    /// The nickname that a peer uses in any room.
    pub fn nick_of(&self, peer: &PeerId) -> Option<Nick> {
        self.joined.values().find_map(|state| state.members.member(peer)?.nick.clone())
    }
}
