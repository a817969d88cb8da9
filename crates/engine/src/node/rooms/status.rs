//! Collects what `warren status` shows of the rooms and the leaves.

use warren_model::{HistoryExtent, Room, features};
use warren_rooms::Rooms;

use super::{RoomServices, devices::advice_on_leaves};
use crate::{
    api::Neglected,
    node::{diagnosis::RoomFindings, parts::Parts},
};

impl RoomServices {
    /// Returns the rooms and leaves that the user may have forgotten, and the findings for the advice.
    pub(crate) fn diagnose(&self, node: &Parts<'_>) -> (Neglected, RoomFindings) {
        let membership = self.rooms.membership();
        let leaves = self.devices(node).leaf_alerts();
        let findings = RoomFindings {
            members: membership.iter().map(|(_, members)| members.iter().count()).sum(),
            is_only_leaf: self.leaves.is_only_leaf(),
            closed_room: advice_on_closed_room(&self.rooms),
            leaf_alerts: advice_on_leaves(&leaves),
            leaf_links: [false, true].map(|is_host_down| self.leaves.advice(is_host_down)),
        };
        let awaited = self.rooms.awaited_members();
        (Neglected { unjoined: membership.privacy().unjoined(), leaves, awaited }, findings)
    }

    /// Returns how far back the history of each room reaches.
    pub(crate) fn history_extents(&self) -> Vec<(Room, HistoryExtent)> {
        self.rooms.history_extents()
    }

    /// Returns the maximum size of the history of all rooms, in bytes.
    pub(crate) fn keep_bytes(&self) -> usize {
        self.rooms.log().keep().bytes
    }

    /// Returns the bytes of all histories.
    pub(crate) fn history_bytes(&self) -> usize {
        self.rooms.log().history_bytes()
    }
}

/// Returns advice about the first private room that this node cannot read yet.
fn advice_on_closed_room(rooms: &Rooms) -> Option<String> {
    if !features::PRIVATE.is_built {
        return None;
    }
    let membership = rooms.membership();
    let is_closed = |room| membership.topic_of(room).is_none() && membership.leaf(room).is_none();
    let room = membership.room_names().iter().find(|room| is_closed(room))?;
    Some(format!("room '{room}' opens when this node reaches a member: check that one is online"))
}
