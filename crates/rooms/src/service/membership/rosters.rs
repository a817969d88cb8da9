//! The methods of `Membership` that read the roster of a private room. They add to the roster what the
//! online members show. `roster_editor.rs` changes rosters.

use libp2p::PeerId;
use warren_model::{Room, features};
use warren_private::Roster;

use super::Membership;
use crate::{error::RoomError, service::clocks::Clocks};

impl Membership {
    /// Returns the roster of a private room. If the room has shut this node out, this is the last roster that
    /// the node could read.
    pub fn roster(&self, room: &Room, clocks: &Clocks) -> Result<Roster, RoomError> {
        let mut roster =
            self.privacy.private_rooms.roster(room).ok_or_else(|| self.privacy.why_no_roster(room))?;
        self.add_presence(&mut roster);
        roster.trouble = self
            .exclusion(room, clocks)
            .map(|why| why.why(room))
            .or(self.privacy.private_rooms.why_refused(room));
        Ok(roster)
    }

    /// Returns the rosters of the private rooms that this node is in and can read.
    pub fn rosters(&self, clocks: &Clocks) -> Vec<Roster> {
        let open = self
            .room_names()
            .iter()
            .filter(|room| features::PRIVATE.is_built && self.privacy.private_rooms.get(room).is_some());
        open.filter_map(|room| self.roster(room, clocks).ok()).collect()
    }

    /// Whether a peer may be a member of this node's rooms, although it may be offline. A public room has no
    /// roster and admits anybody, so only a node whose rooms are all private can tell.
    pub fn may_have_member(&self, peer: &PeerId) -> bool {
        let is_public = |room| !self.is_private(room);
        let admits_anybody = !self.privacy.has_any() || self.room_names().iter().any(is_public);
        self.joined.has_member(peer)
            || self.privacy.lists(peer)
            || (admits_anybody && !self.privacy.is_former_member(peer))
    }

    /// Marks the devices of a roster that are online, and adds this node's nickname.
    pub(super) fn add_presence(&self, roster: &mut Roster) {
        let members = self.members(&roster.room);
        for device in &mut roster.devices {
            device.is_online |= members.is_some_and(|members| members.member(&device.peer).is_some());
            if device.is_local {
                device.nick = Some(self.nick().clone());
            }
        }
    }
}
