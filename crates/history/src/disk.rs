//! Reads the files in which 0.2 and 0.3 stored a history, so that a node can import them into its database.
//!
//! The directory may contain other files. A file counts as warren's only if both its name and its first line
//! match. Damaged messages are skipped and reported.
//!
//! ```text
//!   00000007.log     "warren history 1\n", then each message:
//!                    length (4 bytes, of what follows), SHA-256 of the rest (its first 8 bytes),
//!                    length of the room's name (1 byte), the name, the envelope
//! ```

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use warren_base::{
    faults::{FaultList, Kind, faults},
    files,
    hash::sha256,
    logs, store,
};
use warren_model::{
    Room,
    limits::{ENVELOPE_BYTES, ROOM_NAME_BYTES},
};

use crate::limits::HISTORY_BYTES_MOST;

/// The first line of a file, which identifies the format.
pub const MAGIC: &[u8] = b"warren history 1\n";

/// Bytes of a record before the room's name: the length, the checksum and the length of the name.
pub(crate) const HEADER_BYTES: usize = 4 + 8 + 1;

/// Whether a directory has a file that is named like those of 0.2 and 0.3.
pub(crate) fn has_numbered_files(dir: &Path) -> bool {
    let mut entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.any(|entry| entry.file_name().to_str().and_then(number_of).is_some())
}

/// Returns the numbers of warren's files in a directory, in ascending order. Also removes the temporary files
/// of interrupted writes.
pub fn own_files(dir: &Path, faults: &FaultList) -> io::Result<Vec<u32>> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        let Some(name) = name.to_str() else { continue };
        if let Some(number) = number_of(name) {
            numbers.push(number);
        } else if files::target_of(name).and_then(number_of).is_some() {
            remove_leftover(&dir.join(name));
        }
    }
    numbers.sort_unstable();
    let mut own_numbers = Vec::new();
    let mut has_warned_of_foreign = false;
    for number in numbers {
        let path = path(dir, number);
        let name = path.display();
        // Only the first line is read, since a user's file may be large.
        let first_message = store::read(&path, MAGIC.len() as u64);
        if !first_message.as_ref().is_ok_and(|first_message| first_message == MAGIC) {
            if let Err(e) = first_message
                && path.is_file()
            {
                report_unreadable(&path, &e, faults);
            } else if !has_warned_of_foreign {
                has_warned_of_foreign = true;
                logs::warn!(
                    "'{name}' is another program's, or a later warren's, or begins with damaged bytes; such files are left alone"
                );
            }
            continue;
        }
        own_numbers.push(number);
    }
    Ok(own_numbers)
}

/// Reads a file. If that fails, it reports a fault and returns `None`.
pub fn read(path: &Path, faults: &FaultList) -> Option<Vec<u8>> {
    store::read(path, 2 * HISTORY_BYTES_MOST).inspect_err(|e| report_unreadable(path, e, faults)).ok()
}

/// Reports the damaged bytes of a file, if it has any.
pub(crate) fn report_damage(path: &Path, damaged: usize, faults: &FaultList) {
    if damaged > 0 {
        let name = path.display();
        let message = format!(
            "left out {damaged} damaged bytes of '{name}'; the node keeps the file as '{name}.damaged' \
             until you remove that"
        );
        store::report_damage(&faults!(faults, Kind::Damaged), path, message);
    }
}

fn report_unreadable(path: &Path, error: &io::Error, faults: &FaultList) {
    let name = path.display();
    let file = path.to_owned();
    let message = format!("cannot read '{name}': {error}; the next start reads it again");
    faults!(faults, Kind::Unreadable).begin_while(&name, message, move || store::exists(&file));
}

/// Removes the temporary file of an interrupted write, if it begins like a file of warren.
fn remove_leftover(path: &Path) {
    if store::read(path, MAGIC.len() as u64).is_ok_and(|first_message| MAGIC.starts_with(&first_message)) {
        logs::warn!("removed '{}', whose write was interrupted: what was new is lost", path.display());
        // If this fails, the file only takes space.
        let _ = fs::remove_file(path);
    }
}

pub fn path(dir: &Path, number: u32) -> PathBuf {
    dir.join(name_of(number))
}

fn name_of(number: u32) -> String {
    format!("{number:08}.log")
}

fn number_of(name: &str) -> Option<u32> {
    name.strip_suffix(".log")?.parse().ok().filter(|number| name_of(*number) == name)
}

/// Returns a file with these envelopes, each with its room. Tests give a node any choice of envelopes that way.
#[cfg(any(test, feature = "testing"))]
pub fn encode(messages: &[(Room, impl AsRef<[u8]>)]) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    for (room, envelope) in messages {
        let name = room.as_str().as_bytes();
        let record = [&[name.len() as u8], name, envelope.as_ref()].concat();
        bytes.extend(&framed(&record)[MAGIC.len()..]);
    }
    bytes
}

/// Returns a file with `rest` as its only record, with a valid length and checksum. Without those, fuzzing
/// would reach little code.
#[cfg(any(test, feature = "testing"))]
pub(crate) fn framed(rest: &[u8]) -> Vec<u8> {
    let length = (rest.len() as u32 + 8).to_be_bytes();
    [MAGIC, &length, &sha256(rest)[..8], rest].concat()
}

/// Calls `found` with the room and the envelope of each message in a file. Returns the number of damaged
/// bytes.
pub fn decode<'a>(bytes: &'a [u8], found: &mut dyn FnMut(Room, &'a [u8])) -> usize {
    let Some(mut rest) = bytes.strip_prefix(MAGIC) else { return bytes.len() };
    let mut damaged = 0;
    while let Some((length, tail)) = rest.split_first_chunk::<4>() {
        let length = u32::from_be_bytes(*length) as usize;
        // Without a valid length, the next record cannot be found.
        if length > ENVELOPE_BYTES + ROOM_NAME_BYTES + HEADER_BYTES || length > tail.len() {
            break;
        }
        let (message, next) = tail.split_at(length);
        match message_of(message) {
            Some((room, data)) => found(room, data),
            None => damaged += 4 + length,
        }
        rest = next;
    }
    damaged + rest.len()
}

/// Decodes one record without its length. Returns `None` if it is damaged.
fn message_of(bytes: &[u8]) -> Option<(Room, &[u8])> {
    let (checksum, rest) = bytes.split_first_chunk::<8>()?;
    let (length, tail) = rest.split_first()?;
    let (name, data) = tail.split_at_checked(usize::from(*length))?;
    let room = std::str::from_utf8(name).ok()?.parse().ok()?;
    (sha256(rest)[..8] == *checksum).then_some((room, data))
}

#[cfg(test)]
mod tests;
