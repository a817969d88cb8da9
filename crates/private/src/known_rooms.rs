//! The table of the private rooms that a node knows, by their local names.
//! [`PrivateRooms`](super::PrivateRooms) owns it, and `stored.rs` encodes it for the file.

use std::hash::{DefaultHasher, Hash, Hasher};

use warren_base::flat::FlatMap;
use warren_model::{
    Room, features,
    invitation::secret::RoomId,
    limits::RELATIONS,
    relation::{Relation, With},
};

use crate::{
    Identity,
    access::relations::of_invitation,
    known::{KnownRoom, RoomStatus},
};

#[derive(Default)]
pub(crate) struct KnownRooms(FlatMap<Room, KnownRoom>);

impl KnownRooms {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn get(&self, name: &Room) -> Option<&KnownRoom> {
        self.0.get(name)
    }

    /// Looks up a room to change it. In a build without private rooms this is always `None`, so the compiler
    /// drops the callers' code.
    #[inline(always)]
    pub(crate) fn get_mut(&mut self, name: &Room) -> Option<&mut KnownRoom> {
        if features::PRIVATE.is_built { self.0.get_mut(name) } else { None }
    }

    /// Returns the room with this ID, and its local name.
    pub(crate) fn find_mut(&mut self, id: &RoomId) -> Option<(&Room, &mut KnownRoom)> {
        self.0.iter_mut().find(|(_, known)| known.id() == id)
    }

    pub(crate) fn insert(&mut self, name: Room, known: KnownRoom) {
        self.0.insert(name, known);
    }

    pub(crate) fn remove(&mut self, name: &Room) {
        self.0.remove(name);
    }

    /// Adds the rooms of another table whose names and IDs are new.
    pub(crate) fn add_missing(&mut self, other: KnownRooms) {
        for (name, known) in other.names_of(&|_| true).into_iter().zip(other.0.into_values()) {
            if self.get(&name).is_none() && self.find_mut(known.id()).is_none() {
                self.insert(name, known);
            }
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Room, &KnownRoom)> {
        self.0.iter()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&Room, &mut KnownRoom)> {
        self.0.iter_mut()
    }

    /// Returns the rooms that this node is in now.
    pub(crate) fn joined(&self) -> impl Iterator<Item = (&Room, &KnownRoom)> {
        self.iter().filter(|(_, known)| known.is_joined)
    }

    /// Returns the names of the rooms that match a predicate.
    pub(crate) fn names_of(&self, predicate: &dyn Fn(&KnownRoom) -> bool) -> Vec<Room> {
        self.iter().filter(|(_, known)| predicate(known)).map(|(name, _)| name.clone()).collect()
    }

    /// Returns the keys and state of each room to which this node has access.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn into_readable(self) -> Vec<crate::Access> {
        self.0.into_values().filter_map(KnownRoom::into_access).collect()
    }

    /// Returns a hash that changes whenever the result of [`Self::relations`] may change.
    pub(crate) fn relations_stamp(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        for (_, known) in self.joined() {
            let seed = match &known.status {
                RoomStatus::Open(access) => access.ticket().map(|ticket| ticket.seed),
                RoomStatus::Closed(closed) => Some(closed.secret.seed),
            };
            let is_on_hold = known.access().map(|access| access.hold().is_some());
            (known.id(), known.revision().time, is_on_hold, seed).hash(&mut hasher);
        }
        hasher.finish()
    }

    /// Returns the relations by which this node finds the members of its joined rooms in the DHT. The shared
    /// slot is that of `With::Members`.
    ///
    /// The list is cut at twice [`limits::RELATIONS`], plus one for each of up to that many shared slots. It
    /// has the first relation of each room, then the second of each, and so on, so that a large room cannot
    /// use up the limit.
    pub(crate) fn relations(&self, own: &Identity) -> Vec<(Room, Relation)> {
        let mut all = Vec::new();
        for (name, known) in self.joined() {
            let mut relations = Vec::new();
            match &known.status {
                RoomStatus::Open(access) => access.relations(own, &mut relations),
                RoomStatus::Closed(closed) if closed.is_refused() => {}
                // A room that this node cannot read yet has only the relation with the inviter.
                RoomStatus::Closed(closed) => {
                    relations.extend(of_invitation(&closed.secret.seed, With::Host))
                }
            }
            all.extend(
                relations
                    .into_iter()
                    .enumerate()
                    .map(|(index_in_room, relation)| (index_in_room, name, relation)),
            );
        }
        all.sort_by_key(|(index_in_room, ..)| *index_in_room);
        let shared_slots = all.iter().filter(|(.., relation)| relation.with == With::Members).count();
        let max_relations = 2 * RELATIONS + shared_slots.min(RELATIONS);
        all.into_iter().take(max_relations).map(|(_, name, relation)| (name.clone(), relation)).collect()
    }
}
