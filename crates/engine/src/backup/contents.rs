//! The summary of a backup that is shown to the user.
//!
//! While `format` reads or writes a backup, it passes every file through [`Contents`], which picks out the
//! peer ID, the rooms, the contacts and the permissions, and notes damaged files. It does no I/O.

use std::path::Path;

use libp2p::PeerId;
use warren_base::{store, text_input};
use warren_model::{Room, features, identity};
use warren_private as private;
use zeroize::Zeroizing;

use super::names;
use crate::{direct, files::exceptions::printable, settings::contacts::ContactList};

/// Maximum number of bytes of a file that are buffered for the summary. The largest file that the summary
/// needs is the list of contacts.
const SUMMARIZED_BYTES: usize = crate::contacts::CONTACTS_FILE_BYTES as usize;

/// Maximum number of rooms of one kind in a summary. It is more than a node remembers.
const MAX_LISTED_ROOMS: usize = 1024;

/// Maximum number of damaged files that a summary names, so that it stays a few lines long.
const MAX_LISTED_DAMAGED: usize = 8;

/// Files with the user's data that a node never deletes.
const PERMANENT_FILES: [&str; 11] = [
    "contacts",
    "forwards",
    "hub",
    "leaves",
    "mail",
    "muted",
    "paired-rooms",
    "remembered",
    "removed",
    "private-rooms",
    names::DATABASE,
];

/// A summary of what a backup contains.
#[derive(Default)]
pub struct Contents {
    /// When the backup was made, in milliseconds since 1970.
    pub time_ms: u64,
    /// The peer ID of the node's key. Every complete backup has one.
    pub peer: Option<PeerId>,
    pub private_rooms: Vec<Room>,
    /// The rooms that the node rejoins at its start, other than the private ones.
    pub public_rooms: Vec<Room>,
    /// The private rooms that were left, and whose keys the node still has. They are not among
    /// `private_rooms`.
    pub left_rooms: Vec<Room>,
    /// The contacts, and the permissions of `warren allow`.
    pub contact_list: ContactList,
    /// Whether the backup has the token that opens the node's page.
    pub has_web_token: bool,
    pub has_history: bool,
    /// Whether the backup includes files that were received from peers.
    pub has_received: bool,
    /// The options, such as `config`, whose files the backup includes.
    pub option_files: Vec<&'static str>,
    /// The options whose files were missing, blank or unreadable.
    missing_option_files: Vec<&'static str>,
    /// The [`PERMANENT_FILES`] that the backup includes.
    pub permanent_files: Vec<&'static str>,
    /// The names of damaged files, including the copies that the node has set aside.
    pub damaged: Vec<String>,
    /// The size of the whole backup.
    pub bytes: u64,
    /// The first bytes of the current file.
    buffered: Zeroizing<Vec<u8>>,
}

impl Contents {
    /// Handles the next piece of the current file.
    pub(super) fn on_piece(&mut self, piece: &[u8]) {
        let left = SUMMARIZED_BYTES - self.buffered.len();
        self.buffered.extend_from_slice(&piece[..piece.len().min(left)]);
    }

    /// Adds the current file to the summary, after all of its pieces have been passed to [`Self::on_piece`].
    pub(super) fn on_file(&mut self, path: &[u8]) {
        let bytes = std::mem::take(&mut self.buffered);
        let text = printable(path);
        let name = text.rsplit('/').next().unwrap_or_default();
        let is_received = text.starts_with("state/files/");
        // A file cannot be checked for damage if only its beginning is buffered, or if its format is newer.
        let can_check = bytes.len() < SUMMARIZED_BYTES && !store::is_later_version(&bytes);
        // Peers choose the names of received files, so those names mean nothing here.
        if !is_received {
            if names::indicates_data_loss(name) || can_check && is_damaged(path, &bytes) {
                self.on_damage(name);
            }
            if let Some(file) = PERMANENT_FILES.into_iter().find(|file| *file == name)
                && !self.permanent_files.contains(&file)
            {
                self.permanent_files.push(file);
            }
        }
        if Path::new(&text).parent() == Some(&Path::new(names::STATE).join(names::CONFIGURATION)) {
            self.on_option_file(name, &bytes);
        }
        match path {
            b"state/identity.key" => {
                self.peer =
                    identity::decode(&bytes, Path::new(names::KEY)).ok().map(|key| key.public().to_peer_id());
            }
            b"state/contacts" => (self.contact_list, _) = ContactList::parse(&bytes),
            b"state/web-token" => self.has_web_token = true,
            b"state/private-rooms" if features::PRIVATE.is_built => {
                self.left_rooms = private::left_rooms(&bytes);
                self.drop_left_rooms();
            }
            b"state/private-rooms.names" | b"state/remembered" => self.add_rooms(&text_input::decode(&bytes)),
            _ if is_received => self.has_received = true,
            _ => self.has_history |= names::belongs_to_history(name),
        }
    }

    fn on_option_file(&mut self, name: &str, bytes: &[u8]) {
        let stem = name.strip_suffix(names::MISSING_SUFFIX).unwrap_or(name);
        let Some(option) = names::OPTION_FILES.into_iter().find(|option| *option == stem) else { return };
        // A blank file of options must not replace the good one of an earlier backup.
        let is_blank = matches!(option, "config" | "room-file") && text_input::has_no_text(bytes);
        let list =
            if is_blank || stem != name { &mut self.missing_option_files } else { &mut self.option_files };
        if !list.contains(&option) {
            list.push(option);
        }
    }

    /// Names all that the node may have had, and that a restore does not bring back.
    pub fn lacks(&self) -> Vec<String> {
        let received =
            if self.has_received { "received files outside the state directory" } else { "received files" };
        let mut lacks = vec![received.into(), "transfers".into(), "typed lines that wait".into()];
        if !self.has_history {
            lacks.push("the history".into());
        }
        lacks.extend(self.missing_option_files.iter().map(|option| format!("the file of --{option}")));
        lacks.push("options from the command line".into());
        lacks.push("a service's warren.env or UCI settings".into());
        lacks
    }

    /// Records the name of a damaged file.
    pub(super) fn on_damage(&mut self, name: &str) {
        if self.damaged.len() < MAX_LISTED_DAMAGED && !self.damaged.iter().any(|other| other == name) {
            self.damaged.push(name.into());
        }
    }

    /// Adds the rooms from a state file whose lines have the form `KIND NAME`.
    fn add_rooms(&mut self, text: &str) {
        for (kind, name) in text.lines().filter_map(|line| line.split_once(' ')) {
            let rooms = match kind {
                "private" => &mut self.private_rooms,
                // A joined room has a `room` line. Lines of the kind `public` are skipped: they only record
                // that a name is not private, and remain after the room is left.
                "room" => &mut self.public_rooms,
                _ => continue,
            };
            if let Ok(room) = name.parse()
                && rooms.len() < MAX_LISTED_ROOMS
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

/// Whether a node would find damage in this file. Only state files that a user cannot recreate are checked.
fn is_damaged(path: &[u8], bytes: &[u8]) -> bool {
    match path {
        // The second result of `parse` is whether the file is damaged.
        b"state/contacts" => bytes.is_empty() || ContactList::parse(bytes).1,
        b"state/mail" => features::MAIL.is_built && direct::is_damaged(bytes),
        b"state/private-rooms" => features::PRIVATE.is_built && private::is_damaged(bytes),
        _ => false,
    }
}
