//! What a backup holds, as found in the files that pass by. Pure.

use std::path::Path;

use libp2p::PeerId;
use zeroize::Zeroizing;

use super::{limits, names};
use crate::{
    base::{
        identity,
        model::{Nick, Room},
        text_input,
    },
    engine::settings::contacts::ContactList,
};

#[derive(Default)]
pub(crate) struct Contents {
    /// When the backup was made, in milliseconds since 1970.
    pub(crate) time_ms: u64,
    /// Every complete backup has one.
    pub(crate) peer: Option<PeerId>,
    pub(crate) private_rooms: Vec<Room>,
    /// The other rooms that the node knows by name.
    pub(crate) public_rooms: Vec<Room>,
    pub(crate) contacts: Vec<Nick>,
    pub(crate) has_history: bool,
    /// Of the whole backup.
    pub(crate) bytes: u64,
    /// The beginning of the current file.
    start: Zeroizing<Vec<u8>>,
}

impl Contents {
    pub(super) fn on_piece(&mut self, piece: &[u8]) {
        let left = limits::SUMMARIZED_BYTES - self.start.len();
        self.start.extend_from_slice(&piece[..piece.len().min(left)]);
    }

    /// All pieces of a file have passed.
    pub(super) fn on_file(&mut self, path: &[u8]) {
        let bytes = std::mem::take(&mut self.start);
        match path {
            b"state/identity.key" => {
                self.peer =
                    identity::decode(&bytes, Path::new(names::KEY)).ok().map(|key| key.public().to_peer_id());
            }
            b"state/contacts" => {
                self.contacts =
                    ContactList::parse(&bytes).0.contacts.iter().map(|one| one.name.clone()).collect();
            }
            b"state/private-rooms.names" | b"state/remembered" => self.add_rooms(&text_input::decode(&bytes)),
            _ if path.starts_with(b"state/files/") => {}
            _ => {
                self.has_history |=
                    String::from_utf8_lossy(path).rsplit('/').next().is_some_and(names::is_of_history)
            }
        }
    }

    fn add_rooms(&mut self, text: &str) {
        for (kind, name) in text.lines().filter_map(|line| line.split_once(' ')) {
            let rooms = match kind {
                "private" => &mut self.private_rooms,
                "public" | "room" => &mut self.public_rooms,
                _ => continue,
            };
            if let Ok(room) = name.parse()
                && rooms.len() < limits::NAMED_ROOMS
                && !rooms.contains(&room)
            {
                rooms.push(room);
            }
        }
        self.public_rooms.retain(|room| !self.private_rooms.contains(room));
    }
}
