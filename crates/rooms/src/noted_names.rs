//! Writes and reads the [`NameNotes`]: files outside the state directory that list a node's private room
//! names. The commands `warren pub` and `warren sub` read these notes when they cannot ask the node, so that
//! they do not mistake a private room for a public one. The node reads its own note when its state is lost.
//!
//! A note has the format of [`known_names`](super::known_names), with private names only. The note of a restored
//! node has its public names too, and a [`restore_mark`]. Every user can read the note beside a control socket, so
//! that note has the SHA-256 of each name instead.

use std::{
    fs, io,
    os::unix::fs::{PermissionsExt, symlink},
    path::{Path, PathBuf},
    sync::Arc,
};

use warren_base::{
    base64, errands::Errands, files, hash::sha256, limits::DISK_PATIENCE, logs, store, text_input,
};
use warren_model::{Room, features};

use crate::{
    known_names::{HEADER, NameKind, line, parse, restore_mark},
    limits,
};

/// The private room names that this node's notes list.
pub struct NotedNames {
    /// The paths of the notes to write.
    notes: NameNotes,
    /// Private names that a note lists but the state directory does not know, because the directory is lost,
    /// not mounted, or an old backup.
    pub lost: Vec<Room>,
    /// The names of the latest write. `None` if there was no write since the start.
    last_written: Option<Vec<(Room, bool)>>,
    /// Runs the writes, so that a hanging disk does not block the node for long.
    errands: Arc<Errands>,
}

impl NotedNames {
    /// Reads the notes. They are only written if `owns_state`, that is, if this node owns its state directory.
    /// `is_known` returns whether that directory knows a name.
    pub fn open(notes: &NameNotes, owns_state: bool, is_known: impl Fn(&Room) -> bool) -> Self {
        let mut lost = Vec::new();
        let paths = notes.in_home.iter().chain(&notes.inherited).chain(&notes.replaced);
        // A note that cannot be read is skipped.
        let entries = paths.flat_map(|path| read(path)).flat_map(|(names, _is_intact)| names);
        for (name, is_private) in entries {
            if is_private && !is_known(&name) && !lost.contains(&name) {
                lost.push(name);
            }
        }
        NotedNames {
            notes: if owns_state { notes.clone() } else { NameNotes::default() },
            lost,
            last_written: None,
            errands: Errands::new(DISK_PATIENCE),
        }
    }

    /// Removes a name from [`Self::lost`], and returns whether it was there.
    pub fn forget(&mut self, room: &Room) -> bool {
        let Some(at) = self.lost.iter().position(|name| name == room) else { return false };
        self.lost.remove(at);
        true
    }

    /// Writes the notes if their names have changed. It waits for the write, since changes are rare and a
    /// command may rely on the notes at once. `known` has each name with whether it is private, and
    /// `is_complete` says that no damage hides a private name.
    pub fn save(&mut self, known: &[(Room, bool)], is_complete: bool, is_restored: bool) {
        let lost = self.lost.iter().map(|name| (name, true));
        let known = known.iter().map(|(name, is_private)| (name, *is_private));
        let listed = lost.chain(known.filter(|(_, is_private)| *is_private || is_restored));
        if let Some(last_written) = &self.last_written
            && last_written.iter().map(|(name, is_private)| (name, *is_private)).eq(listed.clone())
        {
            return;
        }
        let names =
            self.last_written.insert(listed.map(|(name, is_private)| (name.clone(), is_private)).collect());
        if self.notes.in_home.is_some() || self.notes.beside_socket.is_some() {
            let notes = self.notes.clone();
            let names = names.clone();
            self.errands.run(Box::new(move || write_all(&notes, &names, is_complete, is_restored)));
        }
    }
}

/// Writes the note in the home directory and the note beside the control socket. Failures are logged.
fn write_all(notes: &NameNotes, names: &[(Room, bool)], is_complete: bool, is_restored: bool) {
    let warn = |path: &PathBuf, e: io::Error| {
        let path = path.display();
        logs::warn!(
            "'{path}' cannot be written: {e}; give --control to pub and sub, so that they use no public room in place of this node's"
        );
    };
    let is_needed = !names.is_empty() || is_restored;
    if let Some(path) = notes.in_home.as_ref().filter(|path| is_needed || store::exists(path)) {
        // `link_target` is set if the state is in the temporary directory. The note is then a link to the
        // node's own file of names, so that it expires with the state.
        let result = match &notes.link_target {
            _ if !is_needed => fs::remove_file(path),
            Some(target) => link(target, path),
            None => write(path, &format_note(names, Room::to_string)),
        };
        if let Err(e) = result.and_then(|()| set_restore_mark(path, is_restored)) {
            warn(path, e);
        }
    }
    if features::CONTROL.is_built
        && let Some(path) = &notes.beside_socket
    {
        // `incomplete` is deliberately no valid message: a reader treats a note with such a message as
        // damaged, and so does not conclude that an unlisted room is public.
        let text = format_note(names, digest) + if is_complete { "" } else { "incomplete\n" };
        let result =
            write(path, &text).and_then(|()| fs::set_permissions(path, fs::Permissions::from_mode(0o644)));
        if let Err(e) = result.and_then(|()| set_restore_mark(path, is_restored)) {
            warn(path, e);
        }
    }
}

/// Creates or removes the mark beside a note.
fn set_restore_mark(note: &Path, is_restored: bool) -> io::Result<()> {
    let mark = restore_mark(note);
    match (is_restored, store::exists(&mark)) {
        (true, false) => write(&mark, ""),
        (false, true) => fs::remove_file(mark),
        _ => Ok(()),
    }
}

/// Looks a room up in a note, or in a node's own file of names. Returns whether the room is private, or
/// `None` if the file is intact and lacks the name.
///
/// # Errors
/// The file cannot be read, or the name may have been in a damaged part of it.
pub fn is_private(path: &Path, room: &Room) -> io::Result<Option<bool>> {
    let (names, is_intact) = read(path)?;
    let digest = digest(room);
    match names.iter().find(|(name, _)| name == room || name.as_str() == digest) {
        None if !is_intact => Err(io::Error::other("it is incomplete")),
        found => Ok(found.map(|(_, is_private)| *is_private)),
    }
}

/// Reads a file of names. Returns each name with whether it is private, and whether the file was intact.
/// A deleted name counts as private.
pub fn read(path: &Path) -> io::Result<(Vec<(Room, bool)>, bool)> {
    let (names, is_intact) = parse(&text_input::decode(&store::read(path, limits::ROOM_NAMES_FILE_BYTES)?));
    Ok((names.into_iter().map(|(name, kind)| (name, kind != NameKind::Public)).collect(), is_intact))
}

/// Formats a note. `shown` returns the word that stands for a name.
fn format_note(names: &[(Room, bool)], shown: fn(&Room) -> String) -> String {
    names.iter().fold(HEADER.into(), |text, (name, is_private)| text + &line(&shown(name), *is_private))
}

/// Returns the hash that stands for a room's name in the note beside the control socket.
fn digest(room: &Room) -> String {
    base64::encode_url(&sha256(room.as_str()))
}

/// Writes a file. Skips the write if the content is unchanged, to spare the flash.
fn write(path: &Path, text: &str) -> io::Result<()> {
    match store::read(path, limits::ROOM_NAMES_FILE_BYTES) {
        Ok(bytes) if bytes == text.as_bytes() => Ok(()),
        _ => files::write_atomically(path, text.as_bytes()),
    }
}

/// Creates a symbolic link at `path`, and removes the links in the same directory whose state directories
/// are gone.
fn link(target: &Path, path: &Path) -> io::Result<()> {
    let dir = path.parent().unwrap_or(path);
    files::make_private_dir(dir)?;
    for other in fs::read_dir(dir)?.flatten().map(|entry| entry.path()) {
        let is_state_gone = |target: PathBuf| !target.parent().is_some_and(store::exists);
        if other == path || fs::read_link(&other).is_ok_and(is_state_gone) {
            // Another node may have removed it first.
            let _ = fs::remove_file(other);
        }
    }
    symlink(target, path)
}
/// The notes of one node. The default is no notes, as for a node that is embedded in another program.
#[derive(Clone, Debug, Default)]
pub struct NameNotes {
    /// The note in the user's home directory.
    pub in_home: Option<PathBuf>,
    /// The target of `in_home` if the state is in the temporary directory. The note is then a symbolic link
    /// to this file of names, so that it expires with the state.
    pub link_target: Option<PathBuf>,
    /// The note beside the control socket, for users who may not open that socket.
    pub beside_socket: Option<PathBuf>,
    /// The lists of names of the states that the node may have had before: the default one if the user's
    /// configuration file has moved the state, and all of this machine if a blank file may have lost that option.
    pub inherited: Vec<PathBuf>,
    /// See [`Self::replaced_by_restores`].
    pub replaced: Vec<PathBuf>,
}

impl NameNotes {
    /// Returns the files of names that restores have moved out of the state directory of `keys_file`. They list
    /// the private rooms that the node entered after its backup was made.
    pub fn replaced_by_restores(keys_file: &Path) -> Vec<PathBuf> {
        let folders =
            (1..u32::MAX).map(|number| keys_file.with_file_name(format!("before-restore-{number}")));
        let folders = folders.take_while(|folder| store::exists(folder));
        folders.map(|folder| Self::beside(&folder.join("private-rooms"))).collect()
    }

    /// Returns the file of names that belongs to a file of room keys, or to a control socket.
    pub fn beside(path: &Path) -> PathBuf {
        store::with_suffix(path, ".names")
    }
}

#[cfg(test)]
mod tests {
    use warren_base::testing::TestDir;

    use super::*;

    fn rooms() -> [Room; 2] {
        ["family", "square"].map(|name| name.parse().expect("a name"))
    }

    #[test]
    fn the_note_for_all_users_answers_for_a_name_and_shows_none() {
        let (dir, [family, square]) = (TestDir::new(), rooms());
        let path = dir.0.join("control.names");
        let notes = NameNotes { beside_socket: Some(path.clone()), ..NameNotes::default() };
        for is_complete in [true, false] {
            NotedNames::open(&notes, true, |_| false).save(&[(family.clone(), true)], is_complete, false);
            assert_eq!(is_private(&path, &family).ok(), Some(Some(true)));
            assert_eq!(is_private(&path, &square).ok(), is_complete.then_some(None));
            assert!(!fs::read_to_string(&path).expect("a note").contains("family"));
        }
    }

    #[test]
    fn the_notes_of_temporary_states_do_not_pile_up() {
        let (home, [family, _]) = (TestDir::new(), rooms());
        for name in ["first", "second"] {
            let (state, path) = (TestDir::new(), home.0.join(name));
            let target = state.0.join("names");
            fs::write(&target, format_note(&[(family.clone(), true)], Room::to_string)).expect("written");
            let notes =
                NameNotes { in_home: Some(path.clone()), link_target: Some(target), ..NameNotes::default() };
            NotedNames::open(&notes, true, |_| true).save(&[(family.clone(), true)], true, false);
            assert_eq!(is_private(&path, &family).ok(), Some(Some(true)));
            assert_eq!(fs::read_dir(&home.0).expect("there").count(), 1);
        }
    }
}
