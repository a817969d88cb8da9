//! Lists a hub's leaves for the directory, which resolves their names.

use libp2p::PeerId;

use super::{Leaves, registry::Registry};
use crate::{
    base::{
        features::Optional,
        model::{Nick, Room},
    },
    engine::{
        directory::leaves::{LeafEntry, LeafList},
        rooms::Rooms,
    },
};

impl Registry {
    /// Lists the devices of one fleet, which is in `room`.
    pub(super) fn entries<'a>(&'a self, fleet: &Room, room: &'a Room) -> Vec<LeafEntry<'a>> {
        let mut entries = Vec::new();
        for (peer, one, state) in self.devices().filter(|(_, one, _)| one.fleet == *fleet) {
            entries.push(LeafEntry { peer, room, group: &one.group, name: &one.name, key: one.key, state });
        }
        entries
    }
}

impl LeafList for Registry {
    fn all<'a>(&'a self, rooms: &'a Rooms) -> Vec<LeafEntry<'a>> {
        let membership = rooms.membership();
        let founded = membership.order().iter().filter(|room| membership.is_founded(room));
        founded.flat_map(|room| self.entries(&membership.meeting_point(room), room)).collect()
    }

    fn names_of(&self, peer: &PeerId) -> Option<(&Nick, &Nick)> {
        self.present(peer).map(|one| (&one.group, &one.name))
    }
}

impl<const N: usize> LeafList for Optional<Leaves, N> {
    fn all<'a>(&'a self, rooms: &'a Rooms) -> Vec<LeafEntry<'a>> {
        self.get().map(|leaves| leaves.hub.registry.all(rooms)).unwrap_or_default()
    }

    fn names_of(&self, peer: &PeerId) -> Option<(&Nick, &Nick)> {
        self.get()?.hub.registry.names_of(peer)
    }
}
