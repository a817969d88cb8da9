//! The private rooms into which a pairing has taken this node. A service returns to them after a restart, since nobody is
//! there to join them again.
//!
//! ```text
//! warren paired rooms 1
//! family
//! ```

use async_channel::Sender;

use super::Node;
use crate::{
    base::{
        files,
        limits::REMEMBERED_FILE_BYTES,
        model::{Room, limits},
        store::StateFile,
        text_input,
    },
    engine::{
        api::{Answer, Refusal, reply},
        settings::Kept,
    },
};

const HEADER: &str = "warren paired rooms 1";

pub(super) struct PairedRooms {
    pub(super) file: StateFile,
    /// The oldest first.
    pub(super) rooms: Vec<Room>,
}

impl PairedRooms {
    pub(super) fn open(kept: Option<&Kept>) -> Self {
        let path = kept.map(|kept| kept.named("paired-rooms"));
        path.iter().for_each(|path| files::remove_leftovers(path));
        let (file, bytes) = StateFile::open(path.as_deref(), REMEMBERED_FILE_BYTES);
        let text = bytes.map_or(HEADER.into(), |bytes| text_input::decode(&bytes));
        let (mut rooms, mut is_whole) = (Vec::new(), text.starts_with(HEADER));
        for line in text.lines().filter(|line| *line != HEADER && !line.is_empty()) {
            match line.parse() {
                Ok(room) if rooms.len() < limits::ROOMS => rooms.push(room),
                _ => is_whole = false,
            }
        }
        if !is_whole {
            file.set_damaged();
        }
        PairedRooms { file, rooms }
    }

    /// `joined`: all rooms that the node is in. The others make way if there are too many.
    fn add(&mut self, room: &Room, joined: &[Room]) {
        if !self.rooms.contains(room) {
            if self.rooms.len() >= limits::ROOMS {
                self.rooms.retain(|other| joined.contains(other));
            }
            self.rooms.push(room.clone());
            self.save();
        }
    }

    /// Returns whether the room was one of them.
    pub(super) fn remove(&mut self, room: &Room) -> bool {
        let was_there = self.rooms.contains(room);
        if was_there {
            self.rooms.retain(|other| other != room);
            self.save();
        }
        was_there
    }

    fn save(&self) {
        let mut text = format!("{HEADER}\n");
        self.rooms.iter().for_each(|room| text.extend([room.as_str(), "\n"]));
        self.file.write(text.into_bytes());
    }
}

impl Node {
    /// A room that the options name is left to them, so that deleting its line still takes the node out of it.
    pub(super) fn note_paired_room(&mut self, room: &Room) {
        if !self.reloads.now.rooms.contains(room) {
            self.paired_rooms.with(|paired| paired.add(room, self.rooms.membership().order()));
        }
    }

    /// Joins them behind the other rooms. One that cannot be joined is no reason not to run.
    pub(super) fn return_to_paired_rooms(&mut self) {
        let Some(paired) = self.paired_rooms.get() else { return };
        for room in paired.rooms.clone() {
            // If the keys were deleted, or an older warren has left the room, its name means a public one.
            if self.rooms.membership().is_private(&room)
                && let Err(why) = self.join(room.clone())
            {
                self.rooms.membership_mut().report(format!("room '{room}' was not joined: {why}"));
            }
        }
    }

    /// Leaves a room. For a paired one, the answer waits until no restart leads back there.
    pub(super) fn leave_for_good(&mut self, room: &Room, answer: Sender<Result<Answer, Refusal>>) {
        let result = self.leave(room).map(|()| Answer::Done);
        let Some(paired) = self.paired_rooms.get_mut() else { return reply(&answer, result) };
        if !paired.remove(room) {
            return reply(&answer, result);
        }
        let others = [Some(self.remembered.file.written()), self.rooms.membership_mut().keys_written()];
        // This waits on the thread of the file. A write that fails is a standing fault, and the room is left all the same.
        paired.file.when_written(Box::new(move |_| {
            others.iter().flatten().for_each(|written| drop(written.recv_blocking()));
            reply(&answer, result);
        }));
    }
}
