//! What the rooms know of single peers: which one a name means, and which ones a grant includes.

use libp2p::PeerId;

use super::Rooms;
use crate::{
    api::current::Refusal,
    config::Grantee,
    model::{Nick, PeerName, PeerNameError},
};

impl Rooms {
    /// The other peer that a user means: one with this peer ID, or the member of a room with this name.
    ///
    /// # Errors
    /// [`Refusal::PeerName`], [`Refusal::Itself`].
    pub(crate) fn resolve_peer(&self, name: &PeerName) -> Result<PeerId, Refusal> {
        let peer = self.resolve_member(name).map_err(Refusal::PeerName)?;
        if peer == self.local { Err(Refusal::Itself(peer)) } else { Ok(peer) }
    }

    pub(super) fn resolve_member(&self, name: &PeerName) -> Result<PeerId, PeerNameError> {
        let members = self.joined.values().flat_map(|state| state.members.iter());
        name.resolve(&mut members.map(|(peer, member)| (peer, member.nick.as_ref())))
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
            Grantee::Room(room) => {
                let access = self.members(room).and_then(|_| self.private.get(room));
                access.map(|access| access.listed()).unwrap_or_default()
            }
        }
    }

    /// The nickname that a peer uses in any room.
    pub fn nick_of(&self, peer: &PeerId) -> Option<Nick> {
        self.joined.values().find_map(|state| state.members.member(peer)?.nick.clone())
    }
}
