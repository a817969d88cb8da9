//! Decides whether a name may lead into a public room. Every way into a room passes [`Privacy::check_entry`].
//!
//! A node is *in doubt* if it may have forgotten what kept it private: its state comes from a backup, or a file of
//! its options is blank. A name in passing then leads only into the public rooms that the node has on record. After a
//! restore that holds for its options too, which are younger than its state. The room of such an option is *withheld*:
//! it stays closed until the user chooses it.

use warren_model::{Room, features};
use warren_private::PrivateError;

use super::Privacy;
use crate::{error::RoomError, known_names};

/// How clearly the user has asked for a room, should it turn out to be public.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Intent {
    /// The room is the default, or a command such as `pub` uses it in passing.
    Implied,
    /// An option or a program names the room. That may have been written for a private room of this name.
    Named,
    /// The user asks for the room now, by `join` or `--public`.
    Chosen,
}

impl Privacy {
    /// Checks that a room may be entered, and returns whether it is private.
    pub fn check_entry(&self, room: &Room, intent: Intent) -> Result<bool, RoomError> {
        if self.is_private(room) && !self.is_withheld(room) {
            return Ok(true);
        }
        // This refusal comes first, because the next two would keep a node from starting.
        self.check_recorded(room, intent)?;
        if features::MQTT.is_built && self.never_public.as_ref() == Some(room) {
            return Err(PrivateError::NotPrivate(room.clone()).into());
        }
        self.check_undamaged(room)?;
        if self.forbids_public {
            return Err(RoomError::NoPublicRooms(room.clone()));
        }
        if intent == Intent::Implied {
            self.check_not_mistyped(room)?;
        }
        Ok(false)
    }

    /// Whether the node may have forgotten what kept it private.
    pub(super) fn is_in_doubt(&self) -> bool {
        self.blank_file.is_some() || self.names.is_restored()
    }

    /// Records which file of the options is blank, after a reload.
    pub fn set_blank_file(&mut self, file: Option<String>) {
        self.blank_file = file;
    }

    /// Whether a room is listed as closed only because the node is in doubt.
    pub(crate) fn is_withheld(&self, room: &Room) -> bool {
        self.withheld.contains(room)
    }

    /// Records that a room is about to be listed as closed because the node is in doubt.
    pub(in crate::service) fn withhold(&mut self, room: &Room) {
        self.withheld.push(room.clone());
    }

    /// Fails if the node has no record of a name, and its doubt outweighs `intent`.
    pub fn check_recorded(&self, room: &Room, intent: Intent) -> Result<(), RoomError> {
        if intent == Intent::Chosen || self.is_name_recorded(room) {
            return Ok(());
        }
        if self.names.is_restored() {
            return Err(RoomError::Withheld { room: room.clone(), blank_file: None });
        }
        if intent == Intent::Implied && self.blank_file.is_some() {
            return Err(RoomError::Withheld { room: room.clone(), blank_file: self.blank_file.clone() });
        }
        Ok(())
    }

    /// Fails if the file of private rooms is unreadable or damaged, and the node has no record of a name. Not even
    /// the user's choice counts then, since the room's key may still come back.
    pub(super) fn check_undamaged(&self, room: &Room) -> Result<(), RoomError> {
        match self.private_rooms.lost_rooms_warning() {
            Some(why) if !self.is_name_recorded(room) => Err(PrivateError::NotAdmitted(format!(
                "'{room}' may be a private room, and stays closed: {why}"
            ))
            .into()),
            _ => Ok(()),
        }
    }

    /// Fails if a name is new to a node that has private rooms, or was that of a private room.
    fn check_not_mistyped(&self, room: &Room) -> Result<(), RoomError> {
        if self.names.is_deleted(room) {
            return Err(RoomError::NewPublicRoom { room: room.clone(), meant: None });
        }
        let mut names = self.names.all().to_vec();
        names.extend(self.noted_names.lost.iter().map(|name| (name.clone(), true)));
        known_names::refuse_new_public(room, &names)
    }
}
