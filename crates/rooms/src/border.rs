//! Answers the questions of the subsystems below the rooms.

use libp2p::PeerId;
use warren_model::{
    Nick, Room, features,
    grantee::Grantee,
    naming::{Naming, Validity},
    relation::Relation,
    room_members::RoomMembers,
};

use crate::{Rooms, members::Members};

impl RoomMembers for Rooms {
    fn joined(&self) -> &[Room] {
        self.membership().room_names()
    }

    fn is_private(&self, room: &Room) -> bool {
        self.membership().is_private(room)
    }

    fn is_lasting_member(&self, room: &Room, peer: &PeerId) -> bool {
        self.membership().is_lasting_member(room, peer)
    }

    fn neighbours(&self, room: &Room) -> Vec<PeerId> {
        self.membership().members(room).into_iter().flat_map(Members::iter_neighbours).copied().collect()
    }

    fn receiving_neighbours(&self, room: &Room) -> usize {
        self.membership().receiving_neighbours(room)
    }

    fn is_online(&self, room: &Room, peer: &PeerId) -> Option<bool> {
        match self.membership().members(room) {
            Some(members) if members.member(peer).is_some() => Some(true),
            Some(members) if members.is_full() => None,
            _ => Some(false),
        }
    }

    fn name_of(&self, peer: &PeerId) -> Option<Nick> {
        self.membership().names().name_of(peer)
    }

    fn includes(&self, grantee: &Grantee, peer: &PeerId) -> bool {
        self.membership().privacy().includes(grantee, peer)
    }

    fn validity(&self, naming: &Naming) -> Validity {
        if features::PRIVATE.is_built {
            self.membership().privacy().validity(naming)
        } else {
            Validity::Unknown
        }
    }

    fn changed_relations(&self, stamp: &mut u64) -> Option<Vec<(Room, Relation)>> {
        if !features::MAINLINE.is_built {
            return None;
        }
        let private = self.membership().private();
        let former_stamp = std::mem::replace(stamp, private.relations_stamp());
        (former_stamp != *stamp).then(|| private.relations())
    }

    fn has_keys_to_confirm(&self) -> bool {
        self.membership().private().has_keys_to_confirm()
    }

    fn peers_to_ask_for_keys(&self, others: &[PeerId]) -> Vec<(&Room, PeerId)> {
        let private = self.membership().private();
        if features::PRIVATE.is_built { private.peers_to_ask_for_keys(others) } else { Vec::new() }
    }
}
