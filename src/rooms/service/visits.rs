//! Rooms that this node is in only for as long as a client is connected.

use super::{Context, Rooms};
use crate::{api::current::Refusal, model::Room};

impl Rooms {
    /// Joins a room for as long as a client is connected.
    pub(crate) fn visit_room(
        &mut self,
        room: Room,
        client: u32,
        cx: &mut Context<'_>,
    ) -> Result<(), Refusal> {
        let is_joined = self.joined.contains_key(&room);
        let is_visited = self.visits.iter().any(|(other, _)| *other == room);
        if !is_joined {
            self.join_room(room.clone(), cx)?;
            if let Some(state) = self.joined.get_mut(&room) {
                state.has_history = false;
            }
        }
        if (!is_joined || is_visited) && !self.visits.contains(&(room.clone(), client)) {
            self.visits.push((room, client));
        }
        Ok(())
    }

    /// Leaves the rooms that only this client visited.
    pub fn end_visits(&mut self, client: u32, cx: &mut Context<'_>) {
        let (ended, others) =
            std::mem::take(&mut self.visits).into_iter().partition(|(_, other)| *other == client);
        self.visits = others;
        let ended: Vec<(Room, u32)> = ended;
        for (room, _) in ended {
            if !self.visits.iter().any(|(other, _)| *other == room) {
                // It may have been left already.
                let _ = self.part(&room, cx);
            }
        }
    }
}
