//! What a node keeps of a private room that it leaves.

use super::PrivateRooms;
use crate::{
    base::{features, model::Room},
    engine::rooms::private::known::{Entrance, Known},
};

impl PrivateRooms {
    /// This node has left a room. It can come back without an invitation.
    pub fn on_left(&mut self, name: &Room) {
        if !features::PRIVATE.is_built {
            return;
        }
        let Some(known) = self.rooms.get_mut(name) else { return };
        (known.is_joined, known.is_confirmed, known.settled) = (false, false, None);
    }

    /// The user leaves a room for good: one that refuses this node, or that was left before. Returns whether it is forgotten.
    pub fn forget(&mut self, name: &Room, was_joined: bool) -> bool {
        if !features::PRIVATE.is_built {
            return false;
        }
        let may_go = |known: &Known| match &known.entrance {
            Entrance::Open(access) => !was_joined && !access.is_owner(),
            // Another identity may own it.
            Entrance::Closed(lock) => !was_joined || lock.unread.is_none(),
        };
        let is_forgotten = self.rooms.get(name).is_some_and(may_go);
        if is_forgotten {
            self.rooms.remove(name);
            self.is_unsaved = true;
        } else if let Some(Known { entrance: Entrance::Open(access), is_given_up, .. }) =
            self.rooms.get_mut(name)
            && access.is_owner()
            && (!was_joined
                || access.listed().iter().any(|peer| *peer != self.own.peer && access.is_other_owner(peer)))
        {
            (*is_given_up, self.is_unsaved) = (true, true);
        }
        is_forgotten
    }

    /// Whether the user has tried to get rid of a room, and so expects a new one under its name.
    pub(crate) fn is_given_up(&self, name: &Room) -> bool {
        self.known(name).is_some_and(|known| known.is_given_up)
    }
}
