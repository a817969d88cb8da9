//! Recognises the files that must not leave the machine as a transfer, an attachment or a message: a node's
//! key, its history and its other state. It does blocking I/O.
//!
//! The files of any node are recognised, since the process that reads a file is often not that node.

use std::{
    fs,
    io::{self, Read},
    path::Path,
};

use warren_history::locked;

use super::os_text;

/// The beginning of the state file `clock`, which every node writes at startup. It identifies a state
/// directory.
const CLOCK_FILE_PREFIX: &[u8] = b"# warren clock ";

/// The entries of a state directory that have secrets or messages. A name may go on after a dot, as in
/// `contacts.damaged`. `transfers` would also be modified by its own transfer.
const STATE_NAMES: [&str; 14] = [
    "contacts",
    "conversation",
    "history",
    "hub",
    "identity",
    "leaves",
    "mail",
    "mqtt-sessions",
    "outbox",
    "paired-rooms",
    "private-rooms",
    "restored-configuration",
    "transfers",
    "web-token",
];

/// The database of a history. The names of its log and of its damaged copies begin with this, too.
const DATABASE: &str = "history.db";

/// The sizes of the files of a secp256k1 and an Ed25519 key.
const KEY_FILE_BYTES: [u64; 2] = [36, 68];

/// The size of an SQLite database is a multiple of this.
const SMALLEST_PAGE_BYTES: u64 = 512;

/// Returns an error if a path leads to such a file. Call this before opening a path that a user has chosen.
pub fn check(path: &Path) -> io::Result<&Path> {
    if is_secret(&path.canonicalize().unwrap_or_else(|_| path.into())) {
        Err(io::Error::other("it is a node's key, history or other state; 'warren backup' makes a copy"))
    } else {
        Ok(path)
    }
}

/// Whether a path is such a file, or a folder of them.
pub(crate) fn is_secret(path: &Path) -> bool {
    let name = os_text::encode(path.file_name().unwrap_or_default());
    let is_of_history = (name.starts_with(DATABASE) || name == "mqtt-journal" || name == "bodies")
        && is_key_or_database(&path.with_file_name(DATABASE));
    is_of_history || is_state_file(path, &name) || is_key_or_database(path)
}

/// State files are named `DIR/NAME` or `KEY.NAME`, where `KEY` is the path of the key file. The part before
/// `NAME` belongs to a node if that node's `clock` is there.
fn is_state_file(path: &Path, name: &str) -> bool {
    let mut prefix = String::new();
    for part in name.split('.') {
        if STATE_NAMES.contains(&part) {
            let clock = path.with_file_name(os_text::decode(format!("{prefix}clock")));
            if first_bytes(&clock).starts_with(CLOCK_FILE_PREFIX) {
                return true;
            }
        }
        prefix.extend([part, "."]);
    }
    false
}

/// Recognises a key or the database of a history by its content, so under any name.
fn is_key_or_database(path: &Path) -> bool {
    let Ok(size) = fs::metadata(path).map(|metadata| metadata.len()) else { return false };
    if KEY_FILE_BYTES.contains(&size) {
        // The protobuf has the key's type, and the length of its data.
        return matches!(first_bytes(path)[..], [0x08, 2, 0x12, 32, ..] | [0x08, 1, 0x12, 64, ..]);
    }
    // This process must not open its own database, since closing it would release SQLite's lock.
    if locked::check(path).is_err() {
        return true;
    }
    if !size.is_multiple_of(SMALLEST_PAGE_BYTES) {
        return false;
    }
    // The header has SQLite's `application_id` at offset 68.
    let header = first_bytes(path);
    header.starts_with(b"SQLite format 3\0") && header.get(68..72) == Some(b"wrrn")
}

/// Returns the beginning of a regular file, or nothing if it cannot be read.
fn first_bytes(path: &Path) -> Vec<u8> {
    const LENGTH: u64 = 72;
    let mut bytes = Vec::new();
    // Opening a pipe or a device could have effects.
    if path.is_file() {
        // A file that cannot be read cannot be sent either.
        let _ = super::open(path).and_then(|file| file.take(LENGTH).read_to_end(&mut bytes));
    }
    bytes
}
