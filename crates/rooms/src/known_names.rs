//! Remembers which room names are private and which are public, so that the node does not mistake a private
//! room for the public one of the same name. The names are stored apart from the keys, so a name stays
//! private when its key is lost, and in a build without private rooms.
//!
//! ```text
//! # warren room names 1
//! private family
//! public lobby
//! deleted cellar
//! ```
//! A *deleted* name is that of a private room which the user has deleted. Scripts may still write to it, so only a
//! `join` or an option may enter the public room of that name.
//!
//! A restore puts an empty file beside the list, the [`restore_mark`]. It says that the list may lack private
//! names, for as long as the state lives.

use std::path::{Path, PathBuf};

use warren_base::{
    faults::FaultList,
    store::{self, StateFile},
    text_input,
};
use warren_model::{Room, limits::ROOMS, names::look, spelling::edit_distance};

use crate::{error::RoomError, limits};

/// The first line of the file.
pub(crate) const HEADER: &str = "# warren room names 1\n";

/// The kind of room that the file records for a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameKind {
    Private,
    Public,
    Deleted,
}

/// The known room names, and the file that stores them.
#[derive(Default)]
pub struct KnownNames {
    /// Each name with whether it is private, oldest first.
    names: Vec<(Room, bool)>,
    /// The deleted names, oldest first. They are not among `names`.
    deleted: Vec<Room>,
    pub file: StateFile,
    /// Whether the names have changed since the last [`Self::save`].
    is_changed: bool,
    /// The current contents of the file. An unchanged text is not written again, to spare the flash.
    file_text: String,
    /// Whether the list has a [`restore_mark`].
    is_restored: bool,
}

impl KnownNames {
    /// Loads the names from the file beside `keys`, which is the file of private rooms. The names are only
    /// written if `owns_state`, that is, if this node has the identity that the files belong to.
    pub fn open(keys: Option<&Path>, owns_state: bool, faults: &FaultList) -> Self {
        let path = keys.map(|keys| store::with_suffix(keys, ".names"));
        let (mut file, bytes) = StateFile::open_cache(path.as_deref(), limits::ROOM_NAMES_FILE_BYTES, faults);
        if !owns_state {
            file = StateFile::default();
        }
        let bytes = bytes.unwrap_or_default();
        let file_text = text_input::decode(&bytes);
        let (entries, is_intact) = parse(&file_text);
        let is_changed = !is_intact && !bytes.is_empty();
        if is_changed {
            file.set_damaged();
        }
        let is_restored = path.is_some_and(|path| store::exists(&restore_mark(&path)));
        KnownNames { file, is_changed, file_text, is_restored, ..Self::of(entries) }
    }

    /// Returns a list without a file.
    fn of(entries: Vec<(Room, NameKind)>) -> Self {
        let mut known = KnownNames::default();
        for (name, kind) in entries {
            match kind {
                NameKind::Deleted => known.deleted.push(name),
                _ => known.names.push((name, kind == NameKind::Private)),
            }
        }
        known
    }

    /// Merges in the names of the file, if it was unreadable at the start and has become readable.
    pub fn take_recovered(&mut self) {
        let Some(bytes) = self.file.take_recovered() else { return };
        let (entries, _) = parse(&text_input::decode(&bytes.unwrap_or_default()));
        for (name, kind) in entries {
            match kind {
                _ if self.is_private(&name).is_some() => {}
                NameKind::Deleted => self.deleted.push(name),
                _ => self.note(&name, kind == NameKind::Private),
            }
        }
        self.is_changed = true;
    }

    /// Returns whether a name is private, or `None` if the name is unknown.
    pub fn is_private(&self, room: &Room) -> Option<bool> {
        self.names.iter().find(|(name, _)| name == room).map(|(_, is_private)| *is_private)
    }

    /// Whether the names come from a backup, so that a private room may be missing.
    pub fn is_restored(&self) -> bool {
        self.is_restored
    }

    /// Returns each name with whether it is private.
    pub fn all(&self) -> &[(Room, bool)] {
        &self.names
    }

    /// Returns the private names.
    pub fn private(&self) -> impl Iterator<Item = &Room> + Clone {
        self.names.iter().filter(|(_, is_private)| *is_private).map(|(name, _)| name)
    }

    /// Records whether a name is private. At the limit, the oldest public name is evicted. Private names are
    /// never evicted.
    pub fn note(&mut self, room: &Room, is_private: bool) {
        if self.is_private(room) == Some(is_private) {
            return;
        }
        self.forget(room);
        self.deleted.retain(|name| name != room);
        // The limit counts only public names. It is twice the number of rooms that a node can be in.
        if self.names.len() - self.private().count() >= 2 * ROOMS
            && let Some(at) = self.names.iter().position(|(_, is_private)| !is_private)
        {
            self.names.remove(at);
        }
        self.names.push((room.clone(), is_private));
        self.is_changed = true;
    }

    /// Removes a name, and returns whether it was known.
    pub fn forget(&mut self, room: &Room) -> bool {
        let Some(at) = self.names.iter().position(|(name, _)| name == room) else { return false };
        self.names.remove(at);
        self.is_changed = true;
        true
    }

    /// Drops names that an earlier start has recorded, without causing a write.
    pub(crate) fn disregard(&mut self, is_dropped: fn(&Room) -> bool) {
        self.names.retain(|(name, _)| !is_dropped(name));
    }

    /// Turns a private name into a deleted one, and returns whether it was known. The latest [`ROOMS`] are kept.
    pub fn delete(&mut self, room: &Room) -> bool {
        if self.is_private(room) == Some(true) {
            if self.deleted.len() >= ROOMS {
                self.deleted.remove(0);
            }
            self.deleted.push(room.clone());
        }
        self.forget(room)
    }

    pub fn is_deleted(&self, room: &Room) -> bool {
        self.deleted.contains(room)
    }

    /// Starts writing the file, if the names have changed.
    pub fn save(&mut self) {
        if std::mem::take(&mut self.is_changed) {
            let text = self.text();
            if text != self.file_text {
                self.file.write(text.clone().into_bytes());
                self.file_text = text;
            }
        }
    }

    fn text(&self) -> String {
        let mut text = String::from(HEADER);
        for (name, is_private) in &self.names {
            text += &line(name.as_str(), *is_private);
        }
        for name in &self.deleted {
            text += &format!("deleted {name}\n");
        }
        text
    }
}

/// Returns the path of the file whose existence says that the list of names at `names` comes from a backup.
/// It has no contents that a power cut could damage.
pub fn restore_mark(names: &Path) -> PathBuf {
    store::with_suffix(names, ".restored")
}

/// Returns the list of names for a restored node, or `None` if the backup's own list, `stored`, will do.
///
/// `public` has the public rooms that other files of the backup name. `replaced` is the list that the restore
/// moves aside: a name that has become private there since the backup stays private.
pub fn after_restore(stored: &str, public: &[Room], replaced: &str) -> Option<String> {
    let mut names = KnownNames::of(parse(stored).0);
    for room in public {
        if names.is_private(room).is_none() && !names.is_deleted(room) {
            names.note(room, false);
        }
    }
    for room in KnownNames::of(parse(replaced).0).private() {
        if names.is_private(room) == Some(false) {
            names.note(room, true);
        }
    }
    names.is_changed.then(|| names.text())
}

/// Whether a text is a whole list of names.
pub fn is_intact(text: &str) -> bool {
    parse(text).1
}

/// Formats the line of a private or a public name.
pub(crate) fn line(name: &str, is_private: bool) -> String {
    format!("{} {name}\n", if is_private { "private" } else { "public" })
}

/// Fails if `room` is a new public room of a user who has private rooms: a name that is not among `names`,
/// which have each known name with whether it is private. Such a name may be a private room's with a typing
/// error, so only a `join` or an option may lead there.
pub fn refuse_new_public(room: &Room, names: &[(Room, bool)]) -> Result<(), RoomError> {
    if names.iter().any(|(name, _)| name == room) {
        return Ok(());
    }
    let typed = look(room.as_str());
    let distance = |name: &Room| edit_distance(&typed, &look(name.as_str()));
    let private = names.iter().filter(|(_, is_private)| *is_private).map(|(name, _)| name);
    let Some(closest) = private.min_by_key(|name| distance(name)) else { return Ok(()) };
    // A name that was cut off is far from the whole name, by the count of edits.
    let is_likely =
        distance(closest) <= typed.len().div_ceil(2) || closest.as_str().starts_with(room.as_str());
    Err(RoomError::NewPublicRoom { room: room.clone(), meant: is_likely.then(|| closest.clone()) })
}

/// Parses the file. Returns each name with its kind, and whether the whole text was valid.
/// A line without a newline is invalid, since a truncated name would be another name.
pub(crate) fn parse(text: &str) -> (Vec<(Room, NameKind)>, bool) {
    let mut names = Vec::new();
    let mut is_intact = text.starts_with(HEADER);
    for line in text.split_inclusive('\n').skip(1) {
        let words = line.strip_suffix('\n').and_then(|line| line.split_once(' '));
        match words.map(|(kind, name)| (kind, name.parse())) {
            Some(("private", Ok(name))) => names.push((name, NameKind::Private)),
            Some(("public", Ok(name))) => names.push((name, NameKind::Public)),
            Some(("deleted", Ok(name))) => names.push((name, NameKind::Deleted)),
            _ => is_intact = false,
        }
    }
    (names, is_intact)
}

#[cfg(test)]
mod tests {
    use warren_base::testing::TestDir;
    use warren_model::testing::room;

    use super::*;

    fn saved(names: &mut KnownNames) {
        names.save();
        smol::block_on(names.file.flush());
    }

    #[test]
    fn the_file_has_the_names_that_are_not_forgotten() {
        let dir = TestDir::new();
        let keys = dir.0.join("private-rooms");
        let mut names = KnownNames::open(Some(&keys), true, &FaultList::default());
        names.note(&room("den"), false);
        names.note(&room("family"), true);
        saved(&mut names);
        let again = KnownNames::open(Some(&keys), false, &FaultList::default());
        let known = ["den", "family", "attic"].map(|name| again.is_private(&room(name)));
        assert_eq!(known, [Some(false), Some(true), None]);
        assert!(names.forget(&room("family")) && !names.forget(&room("family")));
        saved(&mut names);
        assert_eq!(
            KnownNames::open(Some(&keys), false, &FaultList::default()).is_private(&room("family")),
            None
        );
    }

    #[test]
    fn public_names_never_push_out_a_private_one() {
        let mut names = KnownNames::default();
        names.note(&room("family"), true);
        (0..1000).for_each(|number| names.note(&room(&format!("room{number}")), false));
        assert_eq!((names.names.len(), names.is_private(&room("family"))), (2 * ROOMS + 1, Some(true)));
    }

    #[test]
    fn a_new_public_room_is_refused_with_the_likely_private_one() {
        let names = [(room("cellar"), true), (room("family"), true), (room("square"), false)];
        for (typed, meant) in
            [("famly", Some("family")), ("FAMILY", Some("family")), ("ce", Some("cellar")), ("zoo", None)]
        {
            let refusal = RoomError::NewPublicRoom { room: room(typed), meant: meant.map(room) };
            assert_eq!(refuse_new_public(&room(typed), &names), Err(refusal));
        }
        assert_eq!(refuse_new_public(&room("square"), &names), Ok(()));
        assert_eq!(refuse_new_public(&room("zoo"), &names[2..]), Ok(()));
    }

    #[test]
    fn a_restore_adds_public_names_but_takes_no_private_one_back() {
        let stored = format!("{HEADER}public den\nprivate attic\ndeleted cellar\n");
        assert_eq!(after_restore(&stored, &["den", "attic", "cellar"].map(room), ""), None);
        let replaced = format!("{HEADER}private den\nprivate hall\npublic attic\n");
        assert_eq!(
            after_restore(&stored, &[room("square")], &replaced),
            Some(format!("{HEADER}private attic\npublic square\nprivate den\ndeleted cellar\n"))
        );
    }

    #[test]
    fn a_cut_makes_no_other_name_public() {
        let text = format!("{HEADER}public family-fair\nprivate family\ndeleted cellar\n");
        for length in 0..text.len() {
            assert!(!parse(&text[..length]).0.contains(&(room("family"), NameKind::Public)), "{length}");
        }
        let names = vec![
            (room("family-fair"), NameKind::Public),
            (room("family"), NameKind::Private),
            (room("cellar"), NameKind::Deleted),
        ];
        assert_eq!(parse(&text), (names, true));
    }
}
