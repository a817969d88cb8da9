//! Read-only views of the leaves for other subsystems.
//!
//! The directory, which resolves the names of peers, gets a hub's leaves. The MQTT server gets the states of
//! the links.

use libp2p::PeerId;
use warren_base::optional::Optional;
use warren_model::{
    Nick, Room,
    leaf::{self, LinkState},
};
use warren_rooms::Rooms;

use super::{Leaves, registry::Registry};
use crate::directory::leaves::{LeafEntry, LeafList};

impl Leaves {
    /// Returns the state of the link to the hub if this node is a leaf in `room`, and otherwise the state of
    /// the link to each leaf of that room.
    pub(crate) fn link_states(&self, room: &Room, rooms: &Rooms) -> Vec<LinkState> {
        if self.leaf.is_in(room) {
            let is_up = self.leaf.hub().is_some_and(|(peer, _)| self.links.has(peer));
            return Vec::from_iter(leaf::HUB.parse().ok().map(|name| LinkState { name, is_up }));
        }
        // The registry identifies a room by its meeting point, which it calls the fleet.
        let fleet = rooms.membership().privacy().meeting_point(room);
        let enrolled = self
            .hub
            .registry
            .leaves
            .iter()
            .filter(|(_, enrolment)| !enrolment.is_removed && enrolment.fleet == fleet);
        enrolled
            .map(|(peer, enrolment)| LinkState { name: enrolment.name.clone(), is_up: self.links.has(peer) })
            .collect()
    }

    /// Returns a number that changes when leaves are loaded, and when changes to them are saved. See
    /// [`Registry::revision`].
    pub(crate) fn registry_revision(&self) -> u64 {
        self.hub.registry.revision()
    }
}

impl Registry {
    /// Lists the devices of `room`. `fleet` is the room's meeting point, by which the registry identifies the
    /// room.
    pub(super) fn entries<'a>(&'a self, fleet: &Room, room: &'a Room) -> Vec<LeafEntry<'a>> {
        let mut entries = Vec::new();
        for (peer, enrolment, state) in self.devices().filter(|(_, enrolment, _)| enrolment.fleet == *fleet) {
            entries.push(LeafEntry {
                peer,
                room,
                group: &enrolment.group,
                name: &enrolment.name,
                key: enrolment.key,
                state,
            });
        }
        entries
    }
}

impl LeafList for Registry {
    fn all<'a>(&'a self, rooms: &'a Rooms) -> Vec<LeafEntry<'a>> {
        let membership = rooms.membership();
        let rooms_with_key =
            membership.room_names().iter().filter(|room| membership.knows_private_room(room));
        rooms_with_key
            .flat_map(|room| self.entries(&membership.privacy().meeting_point(room), room))
            .collect()
    }

    fn names_of(&self, peer: &PeerId) -> Option<(&Nick, &Nick)> {
        self.enrolled_leaf(peer).map(|enrolment| (&enrolment.group, &enrolment.name))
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
