//! Works out which rooms a configuration asks the node to join and to leave, at the start and after a reload.
//!
//! The node does the joining and leaving itself, in `membership.rs` and `reload.rs`.

use warren_base::faults::{FaultList, Kind, faults};
use warren_model::{Room, is_lobby, limits};
use warren_rooms::{Intent, RoomError, Rooms};

use crate::{api::Refusal, settings::Config};

/// The rooms that a reload leaves and joins. Rooms that a frontend joined or left are not affected.
pub(super) struct RoomChanges {
    leave: Vec<Room>,
    join: Vec<Room>,
}

impl RoomChanges {
    /// Compares two configurations. Fails if the node would be in too many rooms afterwards.
    pub(super) fn between(old: &Config, new: &Config, rooms: &Rooms) -> Result<Self, Refusal> {
        let membership = rooms.membership();
        // `secrets` has the invitations to private rooms. The room of a new invitation is joined even if the
        // old configuration had its name. If the node is in a public room of that name, it leaves that one.
        let has_new_invitation = |room: &Room| {
            new.secrets.iter().any(|invitation| {
                let (invited_room, _) = invitation;
                invited_room == room && !old.secrets.contains(invitation)
            })
        };
        let is_replaced = |room: &Room| has_new_invitation(room) && !membership.is_private(room);
        let leave: Vec<Room> =
            old.rooms.iter().filter(|room| !new.rooms.contains(room) || is_replaced(room)).cloned().collect();
        let join: Vec<Room> = new
            .rooms
            .iter()
            .filter(|room| !old.rooms.contains(room) || has_new_invitation(room))
            .cloned()
            .collect();
        let unchanged =
            membership.room_names().iter().filter(|room| !leave.contains(room) && !join.contains(room));
        if unchanged.count() + join.len() > limits::ROOMS {
            return Err(RoomError::TooManyRooms.into());
        }
        Ok(RoomChanges { leave, join })
    }

    pub(super) fn to_leave(&self) -> &[Room] {
        &self.leave
    }

    pub(super) fn to_join(&self) -> &[Room] {
        &self.join
    }
}

/// Returns a complaint if the file that should name the rooms names none.
pub(super) fn empty_file_complaint(config: &Config) -> Option<String> {
    config.source.empty_file.as_ref().map(|file| format!("'{file}' names no room"))
}

/// Reports the fault of a node that has lost its options, or that a restore keeps out of its only room.
pub(super) fn report_doubt(config: &Config, rooms: &Rooms, faults: &FaultList) {
    let membership = rooms.membership();
    let is_adrift = membership.room_names().is_empty()
        && !membership.privacy().has_any()
        && !config.source.forbids_public_rooms;
    let message = match (&config.source.blank_file, config.rooms.first()) {
        (Some(file), _) => Some(format!(
            "'{file}' is empty, so this node lacks its options and stays out of public rooms; put the options back, \
             or a comment if there are none, and restart the node"
        )),
        (None, Some(room)) if is_adrift => {
            membership.privacy().check_recorded(room, Intent::Named).err().map(|why| why.to_string())
        }
        (None, _) => None,
    };
    faults!(faults, Kind::Configuration).set(&"public rooms", message);
}

/// Returns the `wanted` rooms without those that `--no-public-rooms` forbids: the lobby and remembered public
/// rooms, which no option names. A node with a private room also stays out of a lobby that it has not been in.
///
/// A forbidden remembered room causes a warning and not a failure, since only a running node can forget it.
pub(super) fn without_forbidden(wanted: &[Room], config: &Config, rooms: &mut Rooms) -> Vec<Room> {
    let mut allowed = Vec::new();
    let only_private = config.source.forbids_public_rooms && !config.source.has_explicit_rooms;
    for room in wanted {
        if is_lobby(room) && !config.source.has_explicit_rooms && rooms.membership().is_new_public(room) {
            continue;
        }
        if !only_private || rooms.membership().is_private(room) {
            allowed.push(room.clone());
        } else if !is_lobby(room) {
            rooms.membership_mut().report(format!(
                "--no-public-rooms keeps this node out of the remembered room '{room}'; leave the room to forget it"
            ));
        }
    }
    allowed
}

#[cfg(test)]
mod tests {
    use warren_model::testing::room;

    use super::*;
    use crate::node::tests::{config, rooms};

    fn config_with_rooms(names: &[&str]) -> Config {
        Config { rooms: names.iter().map(|name| room(name)).collect(), ..config() }
    }

    #[test]
    fn a_reload_changes_only_the_rooms_that_differ() {
        let changes = RoomChanges::between(
            &config_with_rooms(&["den", "hall"]),
            &config_with_rooms(&["attic", "den"]),
            &rooms(),
        );
        let changes = changes.expect("few rooms");
        assert_eq!(changes.to_leave(), [room("hall")]);
        assert_eq!(changes.to_join(), [room("attic")]);
    }

    #[test]
    fn a_reload_into_too_many_rooms_is_refused() {
        let many =
            Config { rooms: (0..=limits::ROOMS).map(|n| room(&format!("r{n}"))).collect(), ..config() };
        assert!(matches!(
            RoomChanges::between(&config(), &many, &rooms()),
            Err(Refusal::Room(RoomError::TooManyRooms))
        ));
    }

    #[test]
    fn a_public_room_is_forbidden_unless_an_option_names_it() {
        let mut config = config_with_rooms(&["den"]);
        config.source.forbids_public_rooms = true;
        assert!(without_forbidden(&config.rooms, &config, &mut rooms()).is_empty());
        config.source.has_explicit_rooms = true;
        assert_eq!(without_forbidden(&config.rooms, &config, &mut rooms()), config.rooms);
    }
}
