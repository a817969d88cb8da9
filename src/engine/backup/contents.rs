//! What a backup holds, as found in the files that pass by. Pure.

use std::path::Path;

use libp2p::PeerId;
use zeroize::Zeroizing;

use super::{limits, names};
use crate::{
    base::{
        features,
        files::exceptions::printable,
        identity,
        model::{Nick, Room},
        store, text_input,
    },
    engine::{direct, rooms::private, settings::contacts::ContactList},
};

/// Files with the user's data that a node never removes.
const LASTING: [&str; 9] = [
    "contacts",
    "hub",
    "leaves",
    "mail",
    "muted",
    "paired-rooms",
    "remembered",
    "private-rooms",
    names::DATABASE,
];

#[derive(Default)]
pub(crate) struct Contents {
    /// When the backup was made, in milliseconds since 1970.
    pub(crate) time_ms: u64,
    /// Every complete backup has one.
    pub(crate) peer: Option<PeerId>,
    pub(crate) private_rooms: Vec<Room>,
    /// The other rooms to which the node returns at its start.
    pub(crate) public_rooms: Vec<Room>,
    /// The private rooms that were left, and whose keys the node still has. They are not among `private_rooms`.
    pub(crate) left_rooms: Vec<Room>,
    pub(crate) contacts: Vec<Nick>,
    pub(crate) has_history: bool,
    pub(crate) has_received: bool,
    /// Which of the [`LASTING`] files it has.
    pub(crate) lasting: Vec<&'static str>,
    /// The names of damaged files, and of the copies that a node has kept of such files.
    pub(crate) damaged: Vec<String>,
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
        let text = printable(path);
        let name = text.rsplit('/').next().unwrap_or_default();
        let is_received = text.starts_with("state/files/");
        // Of a longer file only the beginning is here.
        let is_judged = bytes.len() < limits::SUMMARIZED_BYTES && !store::is_later(&bytes);
        if !is_received && (names::tells_of_loss(name) || is_judged && is_damaged(path, &bytes)) {
            self.on_damage(name);
        }
        self.lasting.extend(
            LASTING.into_iter().find(|file| *file == name && !is_received && !self.lasting.contains(file)),
        );
        match path {
            b"state/identity.key" => {
                self.peer =
                    identity::decode(&bytes, Path::new(names::KEY)).ok().map(|key| key.public().to_peer_id());
            }
            b"state/contacts" => {
                self.contacts =
                    ContactList::parse(&bytes).0.contacts.iter().map(|one| one.name.clone()).collect();
            }
            b"state/private-rooms" if features::PRIVATE.is_built => {
                self.left_rooms = private::left_rooms(&bytes);
                self.drop_left_rooms();
            }
            b"state/private-rooms.names" | b"state/remembered" => self.add_rooms(&text_input::decode(&bytes)),
            _ if is_received => self.has_received = true,
            _ => self.has_history |= names::is_of_history(name),
        }
    }

    pub(super) fn on_damage(&mut self, name: &str) {
        if self.damaged.len() < limits::NAMED_DAMAGE && !self.damaged.iter().any(|other| other == name) {
            self.damaged.push(name.into());
        }
    }

    fn add_rooms(&mut self, text: &str) {
        for (kind, name) in text.lines().filter_map(|line| line.split_once(' ')) {
            let rooms = match kind {
                "private" => &mut self.private_rooms,
                // A line `public` only says that a name is not private. It stays when the room is left.
                "room" => &mut self.public_rooms,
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
        self.drop_left_rooms();
    }

    fn drop_left_rooms(&mut self) {
        for rooms in [&mut self.private_rooms, &mut self.public_rooms] {
            rooms.retain(|room| !self.left_rooms.contains(room));
        }
    }
}

/// Whether a node would find damage in one of the state files that a user cannot type again.
fn is_damaged(path: &[u8], bytes: &[u8]) -> bool {
    match path {
        b"state/contacts" => bytes.is_empty() || ContactList::parse(bytes).1,
        b"state/mail" => features::MAIL.is_built && direct::is_damaged(bytes),
        b"state/private-rooms" => features::PRIVATE.is_built && private::is_damaged(bytes),
        _ => false,
    }
}
