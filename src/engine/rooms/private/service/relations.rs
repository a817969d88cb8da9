//! The relations of all joined private rooms, for meeting by the mainline DHT.

use std::hash::{DefaultHasher, Hash, Hasher};

use super::PrivateRooms;
use crate::{
    base::model::{
        Room,
        relation::{Relation, With},
    },
    engine::{
        limits,
        rooms::private::{access::relations::of_invitation, known::Entrance},
    },
};

impl PrivateRooms {
    /// A number that changes whenever [`Self::relations`] may.
    pub(crate) fn relations_stamp(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        for known in self.rooms.values().filter(|known| known.is_joined) {
            let seed = match &known.entrance {
                Entrance::Open(access) => access.ticket().map(|ticket| ticket.seed),
                Entrance::Closed(lock) => Some(lock.secret.seed),
            };
            (known.id(), known.revision().time, known.access().map(|access| access.hold().is_some()), seed)
                .hash(&mut hasher);
        }
        hasher.finish()
    }

    /// At most twice [`limits::RELATIONS`], and the boards. Rooms take turns, so that a large one leaves some for the others.
    pub(crate) fn relations(&self) -> Vec<(Room, Relation)> {
        let mut all = Vec::new();
        for (name, known) in self.rooms.iter().filter(|(_, known)| known.is_joined) {
            let mut relations = Vec::new();
            match &known.entrance {
                Entrance::Open(access) => access.relations(&self.own, &mut relations),
                Entrance::Closed(lock) if lock.is_refused() => {}
                Entrance::Closed(lock) => relations.extend(of_invitation(&lock.secret.seed, With::Host)),
            }
            all.extend(relations.into_iter().enumerate().map(|(turn, relation)| (turn, name, relation)));
        }
        all.sort_by_key(|(turn, ..)| *turn);
        let boards = all.iter().filter(|(.., relation)| relation.with == With::Members).count();
        all.into_iter()
            .take(2 * limits::RELATIONS + boards.min(limits::RELATIONS))
            .map(|(_, name, relation)| (name.clone(), relation))
            .collect()
    }
}
