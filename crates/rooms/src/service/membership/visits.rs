//! Tracks the rooms that this node only visits, for `Membership`.
//!
//! A node visits a room for as long as a client such as `warren pub` or `warren sub` is connected, and leaves
//! the room with the last such client. It stays in a room that the user has joined.

use warren_model::Room;

/// The visits of all clients.
#[derive(Default)]
pub(crate) struct Visits(Vec<Visit>);

/// A client for whose sake this node is in a room.
#[derive(PartialEq, Eq)]
struct Visit {
    room: Room,
    client: u32,
    /// Whether the client reads nothing in the room.
    sends_only: bool,
}

impl Visits {
    /// Whether this node is in a room only for as long as its clients are connected.
    pub(crate) fn is_visited(&self, room: &Room) -> bool {
        self.0.iter().any(|visit| visit.room == *room)
    }

    /// Whether this node only visits a room, and none of the visiting clients reads there.
    pub(crate) fn sends_only(&self, room: &Room) -> bool {
        self.is_visited(room) && self.0.iter().all(|visit| visit.room != *room || visit.sends_only)
    }

    pub(crate) fn add(&mut self, room: Room, client: u32, sends_only: bool) {
        let visit = Visit { room, client, sends_only };
        if !self.0.contains(&visit) {
            self.0.push(visit);
        }
    }

    /// Forgets all visits to a room, because this node stays there or has left.
    pub(crate) fn clear(&mut self, room: &Room) {
        self.0.retain(|visit| visit.room != *room);
    }

    /// Removes one visit of a client, and returns its room.
    pub(crate) fn end_one(&mut self, client: u32) -> Option<Room> {
        let at = self.0.iter().position(|visit| visit.client == client)?;
        Some(self.0.remove(at).room)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rooms() -> [Room; 2] {
        ["den", "attic"].map(|name| name.parse().expect("a name"))
    }

    #[test]
    fn a_room_is_visited_until_its_last_client_has_gone() {
        let [den, _] = rooms();
        let mut visits = Visits::default();
        for client in [1, 1, 2] {
            visits.add(den.clone(), client, false);
        }
        assert_eq!([visits.end_one(1), visits.end_one(1)], [Some(den.clone()), None]);
        assert!(visits.is_visited(&den));
        visits.end_one(2);
        assert!(!visits.is_visited(&den));
    }

    #[test]
    fn one_reader_makes_the_node_a_receiver_in_its_room_only() {
        let [den, attic] = rooms();
        let mut visits = Visits::default();
        assert!(!visits.sends_only(&den), "a node that stays receives");
        visits.add(den.clone(), 1, true);
        visits.add(attic.clone(), 1, true);
        visits.add(attic.clone(), 2, false);
        assert!(visits.sends_only(&den) && !visits.sends_only(&attic));
    }

    #[test]
    fn a_client_does_not_end_a_stay() {
        let [den, attic] = rooms();
        let mut visits = Visits::default();
        visits.add(den.clone(), 1, true);
        visits.add(attic.clone(), 1, true);
        visits.clear(&den);
        assert_eq!([visits.end_one(1), visits.end_one(1)], [Some(attic), None]);
    }
}
