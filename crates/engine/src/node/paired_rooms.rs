//! The file `paired-rooms`, which lists the private rooms that this node has entered by a pairing or a
//! command.
//!
//! A node that runs as a system service joins these rooms again after a restart, since no user is there to do
//! that.
//!
//! The file `configured-rooms` lists the private rooms that the options have led to. A node joins those only if its
//! options are lost.
//!
//! ```text
//! warren paired rooms 1
//! family
//! ```

use std::path::PathBuf;

use async_channel::Sender;
use warren_base::{
    faults::FaultList,
    store::{StateFile, Written},
    text_input,
};
use warren_model::{Room, limits};

use crate::{
    api::{Answer, Refusal},
    files,
    limits::REMEMBERED_FILE_BYTES,
    settings::Kept,
};

const PAIRED_HEADER: &str = "warren paired rooms 1";
const CONFIGURED_HEADER: &str = "warren configured rooms 1";

/// The channel for the answer to a command.
pub(super) type Reply = Sender<Result<Answer, Refusal>>;

/// A list of private rooms, and its file.
pub(super) struct RoomList {
    file: StateFile,
    /// The first line of the file.
    header: &'static str,
    /// The rooms, the oldest first.
    rooms: Vec<Room>,
    /// The rooms that were left while the file could not be read.
    left_while_unreadable: Vec<Room>,
}

impl RoomList {
    /// Opens the file `paired-rooms`.
    pub(super) fn paired(kept: Option<&Kept>, faults: &FaultList) -> Self {
        let path = tidy_path(kept, "paired-rooms");
        Self::new(StateFile::open(path.as_deref(), REMEMBERED_FILE_BYTES, faults), PAIRED_HEADER)
    }

    /// Opens the file `configured-rooms`, which each start with sound options can write again.
    pub(super) fn configured(kept: Option<&Kept>, faults: &FaultList) -> Self {
        let path = tidy_path(kept, "configured-rooms");
        Self::new(StateFile::open_cache(path.as_deref(), REMEMBERED_FILE_BYTES, faults), CONFIGURED_HEADER)
    }

    fn new((file, bytes): (StateFile, Option<Vec<u8>>), header: &'static str) -> Self {
        let mut this = RoomList { file, header, rooms: Vec::new(), left_while_unreadable: Vec::new() };
        this.read(bytes);
        this
    }

    /// Reads the file if it has just become readable, and returns whether it has. Changes since the start are
    /// kept.
    pub(super) fn take_recovered(&mut self) -> bool {
        let Some(bytes) = self.file.take_recovered() else { return false };
        self.read(bytes);
        self.rooms.retain(|room| !self.left_while_unreadable.contains(room));
        self.save();
        true
    }

    /// Adds the rooms in the file's contents to the list.
    fn read(&mut self, bytes: Option<Vec<u8>>) {
        if let Some(bytes) = bytes
            && !parse_list(&bytes, self.header, &mut self.rooms)
        {
            self.file.set_damaged();
        }
    }

    pub(super) fn rooms(&self) -> &[Room] {
        &self.rooms
    }

    /// Returns a future for the result of the pending writes.
    pub(super) fn written(&self) -> Written {
        self.file.written()
    }

    pub(super) fn flush(&self) -> impl Future<Output = ()> {
        self.file.flush()
    }

    /// Adds a room. If the list is full, it first drops the rooms that are not in `joined_rooms`.
    pub(super) fn add(&mut self, room: &Room, joined_rooms: &[Room]) {
        self.left_while_unreadable.retain(|other| other != room);
        if !self.rooms.contains(room) {
            if self.rooms.len() >= limits::ROOMS {
                self.rooms.retain(|other| joined_rooms.contains(other));
            }
            self.rooms.push(room.clone());
            self.save();
        }
    }

    pub(super) fn remove(&mut self, room: &Room) {
        if self.file.obstacle().is_some() && !self.left_while_unreadable.contains(room) {
            self.left_while_unreadable.push(room.clone());
        }
        if self.rooms.contains(room) {
            self.rooms.retain(|other| other != room);
            self.save();
        }
    }

    /// Replaces the list.
    pub(super) fn set(&mut self, rooms: Vec<Room>) {
        if self.rooms != rooms {
            self.rooms = rooms;
            self.save();
        }
    }

    fn save(&self) {
        let mut text = format!("{}\n", self.header);
        for room in &self.rooms {
            text.extend([room.as_str(), "\n"]);
        }
        self.file.write(text.into_bytes());
    }
}

/// Returns the path of a state file, and removes what interrupted writes have left beside it.
fn tidy_path(kept: Option<&Kept>, name: &str) -> Option<PathBuf> {
    let path = kept?.named(name);
    files::remove_leftovers(&path);
    Some(path)
}

/// Adds the rooms of the file `paired-rooms` to a list. Returns whether all of the file was understood.
pub fn parse(bytes: &[u8], rooms: &mut Vec<Room>) -> bool {
    parse_list(bytes, PAIRED_HEADER, rooms)
}

fn parse_list(bytes: &[u8], header: &str, rooms: &mut Vec<Room>) -> bool {
    text_input::read_lines(bytes, header, &mut |line| {
        let room = line.parse().ok()?;
        if !rooms.contains(&room) {
            if rooms.len() >= limits::ROOMS {
                return None;
            }
            rooms.push(room);
        }
        Some(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rooms_that_were_left_make_way_when_the_list_is_full() {
        let rooms: Vec<Room> =
            (0..=limits::ROOMS).map(|n| format!("r{n}").parse().expect("a room")).collect();
        let mut paired = RoomList::paired(None, &FaultList::default());
        rooms.iter().for_each(|room| paired.add(room, &rooms[..1]));
        assert!(paired.rooms().iter().eq([&rooms[0], &rooms[limits::ROOMS]]));
    }
}
