//! The names that frontends show. In a private room, the roster's name counts, and not the nickname that a peer claims.

use libp2p::PeerId;

use super::Rooms;
use crate::{
    base::{
        features,
        model::{
            Nick, Room,
            names::{Look, look_of},
            roster_name::{RosterName, composed},
        },
    },
    engine::{
        api::roster::Roster,
        settings::naming::{Naming, Validity},
    },
};

impl Rooms {
    /// Those of the private rooms that this node is in and can read.
    pub(crate) fn rosters(&self) -> Vec<Roster> {
        let open = self
            .order()
            .iter()
            .filter(|room| features::PRIVATE.is_built && self.privacy.keys.get(room).is_some());
        open.filter_map(|room| self.roster(room).ok()).collect()
    }

    /// The name that a device has in a room now.
    pub(crate) fn naming(&self, room: &Room, peer: PeerId) -> Option<Naming> {
        let access = self.privacy.keys.get(room)?;
        Some(Naming { peer, room: *access.id(), name: access.name_of(&peer)?.clone() })
    }

    /// The roster of a room that this node has left may be outdated, so it does not count.
    pub(crate) fn validity(&self, naming: &Naming) -> Validity {
        let mut open = self.order().iter().filter_map(|room| self.privacy.keys.get(room));
        open.find(|access| *access.id() == naming.room)
            .map_or(Validity::Unknown, |access| access.validity(naming))
    }

    /// A room was joined or left, or its roster may have changed.
    pub(crate) fn review_names(&mut self) {
        let mut people = Vec::new();
        for room in self.order() {
            let mut looks = Vec::new();
            for name in self.listed(room).iter().flatten().filter_map(|peer| self.roster_name(room, peer)) {
                looks.extend([name.person(), name.whole()].into_iter().flat_map(looks_of));
            }
            if !looks.is_empty() {
                people.push((room.clone(), looks));
            }
        }
        self.moderation.people = people;
    }

    /// The person of a device, or else its nickname. It is marked if it belongs to somebody else.
    #[inline]
    pub(super) fn name_in(&self, room: &Room, peer: &PeerId, nick: Nick) -> Nick {
        if features::PRIVATE.is_built {
            if let Some(name) = self.roster_name(room, peer) {
                let is_other = |contact| {
                    self.roster_name(room, &contact).is_none_or(|its| !its.is_of(name.person().as_str()))
                };
                return name
                    .person()
                    .clone()
                    .marked(self.contact_called(name.person()).is_some_and(is_other));
            }
            let is_given = |(other, looks): &(Room, Vec<_>)| {
                other == room && looks_of(&nick).iter().any(|look| looks.contains(look))
            };
            if *peer != self.local && self.moderation.people.iter().any(is_given) {
                return nick.marked(true);
            }
        }
        self.moderation.mark_taken(self.members(room), peer, nick)
    }

    /// The person of a device outside of a room. It is marked if that is somebody else in any private room, or if the device
    /// was removed.
    #[inline]
    pub(crate) fn person_of(&self, peer: &PeerId) -> Option<Nick> {
        let person = self.device_name(peer)?.person();
        let is_taken = |room| self.is_private(room) && self.name_in(room, peer, person.clone()).is_taken();
        Some(person.clone().marked(self.is_removed_device(peer) || self.order().iter().any(is_taken)))
    }

    /// Whether a room has removed this device of a person.
    pub(crate) fn is_removed_device(&self, peer: &PeerId) -> bool {
        self.device_name(peer).is_some() && !self.lists(peer)
    }

    /// The name of a device in the first room that has one for it.
    #[inline]
    pub(crate) fn device_name(&self, peer: &PeerId) -> Option<&RosterName> {
        if !features::PRIVATE.is_built {
            return None;
        }
        self.order().iter().find_map(|room| self.roster_name(room, peer))
    }
}

/// The looks of a name as it is written, and with its accents composed.
fn looks_of(name: &Nick) -> [Look; 2] {
    [look_of(name), look_of(composed(name.as_str()).parse().as_ref().unwrap_or(name))]
}
