//! The roster of a room, and what this node notes of its devices.

use libp2p::PeerId;

use super::{PrivateRooms, exchange::Message};
use crate::{
    base::{
        features,
        model::{Nick, Role, Room},
    },
    engine::api::roster::Roster,
};

impl PrivateRooms {
    /// The last roster that this node could read. Of the devices that are online, it knows only keepers and this one.
    pub(crate) fn roster(&self, name: &Room) -> Option<Roster> {
        let known = self.known(name)?;
        Some(self.with_presence(known.last_access()?.roster(name, &known.sightings)?))
    }

    /// The rosters of all rooms that this node can read, also of those that it is not in now.
    pub(crate) fn all_rosters(&self) -> Vec<Roster> {
        self.names_of(&|known| known.access().is_some()).iter().filter_map(|name| self.roster(name)).collect()
    }

    pub(super) fn with_presence(&self, mut roster: Roster) -> Roster {
        for device in &mut roster.devices {
            device.is_local = device.peer == self.own.peer;
            device.is_online =
                device.is_local || device.role == Role::Keeper && self.questions.has(&device.peer);
        }
        roster
    }

    /// A device that may speak has done so.
    pub(crate) fn on_heard(&mut self, name: &Room, peer: &PeerId, nick: &Nick) {
        if features::PRIVATE.is_built
            && let Some(known) = self.rooms.get_mut(name)
        {
            let sighting = known.sightings.of(peer);
            self.is_unsaved |= sighting.nick.is_empty() && *peer != self.own.peer;
            self.has_sightings |= *peer != self.own.peer;
            nick.as_str().clone_into(&mut sighting.nick);
            sighting.seen = self.seconds;
        }
    }

    /// A peer has asked for a room's notice, or has answered.
    pub(super) fn on_seen(&mut self, name: &Room, peer: &PeerId, message: &Message) {
        let Some(known) = self.rooms.get_mut(name) else { return };
        let Some(access) = known.access() else { return };
        let keeper =
            if access.knows(peer) { Some(0) } else { access.keeper_by(&self.own.peer, peer, &message.proof) };
        if let Some(keeper) = keeper {
            let sighting = known.sightings.of(peer);
            (sighting.keeper, sighting.is_old, sighting.seen) =
                (keeper, message.digest.is_empty(), self.seconds);
            sighting.knows_terms = message.knows_terms;
            self.has_sightings = true;
        }
    }
}
