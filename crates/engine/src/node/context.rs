//! Lends the rooms and the rest of the node to the subsystems that stand above both.

use warren_model::{features, room_members::RoomMembers};

use super::{
    contact_hooks::{ContactHooks, NoRooms},
    contacts::{self, Contacts},
    parts::Parts,
    rooms::RoomServices,
};

/// The [`Parts`] together with the rooms, borrowed for one event.
pub(super) struct Context<'a> {
    /// `None` in a build without rooms.
    pub(super) rooms: Option<&'a mut RoomServices>,
    pub(super) node: Parts<'a>,
}

impl Context<'_> {
    /// Runs an operation of the rooms. Returns `None` in a build without them.
    #[inline(always)]
    pub(super) fn with_rooms<T>(
        &mut self,
        run: impl FnOnce(&mut RoomServices, &mut Parts<'_>) -> T,
    ) -> Option<T> {
        // The constant lets the compiler drop `run` even if the context was passed through a call.
        if !features::ROOMS.is_built {
            return None;
        }
        Some(run(self.rooms.as_mut()?, &mut self.node))
    }

    /// Runs an operation of the contacts, with the subsystems that it needs.
    pub(super) fn with_contacts<T>(
        &mut self,
        run: impl FnOnce(&mut Contacts, &mut contacts::Context<'_>) -> T,
    ) -> T {
        let hooks: &mut dyn ContactHooks = match &mut self.rooms {
            Some(rooms) if features::ROOMS.is_built => *rooms,
            _ => &mut NoRooms,
        };
        self.node.with_contacts(hooks, run)
    }
}

/// Returns the answers to the questions about the `rooms` of a [`Context`].
#[inline(always)]
pub(super) fn members<'a>(rooms: &'a Option<&mut RoomServices>) -> &'a dyn RoomMembers {
    match rooms {
        Some(rooms) if features::ROOMS.is_built => rooms.members(),
        _ => &NoRooms,
    }
}
