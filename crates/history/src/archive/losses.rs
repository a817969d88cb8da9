//! Starts the searches for what the database has lost, and reports when the neighbours have to be asked for it.

use warren_model::Room;

use super::{Archive, Indexing, worker::Job};
use crate::record::Extent;

impl<A, W> Archive<A, W> {
    /// Returns a room whose losses have to be requested from the neighbours, among those that are joined.
    pub fn next_room_to_repair(&mut self, is_joined: &dyn Fn(&Room) -> bool) -> Option<Room> {
        let at = self.rooms_to_repair.iter().position(is_joined)?;
        Some(self.rooms_to_repair.swap_remove(at))
    }

    /// Whether a room may have lost messages, and the search for them is about to end.
    pub fn is_searching(&self, room: &Room) -> bool {
        let can_search = self.recovery.failure().is_none_or(|failure| failure.is_passing);
        can_search && self.extent(room).is_some_and(|extent| extent.needs_search)
    }

    /// Whether a room has evicted messages that it wants back once the disk has space.
    pub fn awaits_space(&self) -> bool {
        self.extents.iter().any(|(_, extent)| extent.awaits_space)
    }

    pub(super) fn search_if_due(&mut self) {
        if self.indexing != Indexing::Running
            && !self.has_failed()
            && let Some((room, _)) = self.extents.iter().find(|(_, extent)| extent.needs_search)
            && self.thread.send(Job::Search(room.clone()))
        {
            self.indexing = Indexing::Running;
        }
    }

    /// Stores the thread's latest report, and notes the rooms whose losses it has just found.
    pub(super) fn set_extents(&mut self, extents: Vec<(Room, Extent)>) {
        let has_known_losses = |extent: &Extent| extent.has_losses() && !extent.needs_search;
        for (room, extent) in &extents {
            let is_new = has_known_losses(extent) && !self.extent(room).is_some_and(has_known_losses);
            if is_new && !self.rooms_to_repair.contains(room) {
                self.rooms_to_repair.push(room.clone());
            }
        }
        self.extents = extents;
    }

    /// Treats all losses as new, since nothing is repaired while the disk fails.
    pub(super) fn request_losses_again(&mut self) {
        let extents = std::mem::take(&mut self.extents);
        self.set_extents(extents);
    }
}
