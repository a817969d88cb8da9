//! Prepares the list of room names of a restored node, which enters a public room by its name only if that list has
//! the name.

use std::path::Path;

use warren_base::{store, text_input};
use warren_model::{Room, is_lobby};
use warren_rooms::limits::ROOM_NAMES_FILE_BYTES;

use super::{Contents, Result, names, stage::Stage};

/// Marks the staged list as restored, and adds the public rooms that only other files of the backup know. Up to
/// version 0.7, a node without a private room had no list. `dir` is the state directory.
pub(super) fn prepare(
    stage: &Stage,
    contents: &Contents,
    dir: &Path,
    public_rooms_in: fn(&str, &str) -> Vec<Room>,
) -> Result<()> {
    let list_path = Path::new(names::ROOM_NAMES);
    let mark_path = warren_rooms::known_names::restore_mark(list_path);
    let list = stage.read_text(list_path);
    let has_keys = contents.permanent_files.contains(&"private-rooms");
    let mut public = Vec::new();
    // Without a sound list, a remembered or configured name may be that of a private room.
    if list.as_deref().map_or(!has_keys, warren_rooms::known_names::is_intact) {
        public.clone_from(&contents.public_rooms);
    }
    if list.is_some() {
        // A node may remember the lobby from its first start, and stay out of it.
        public.retain(|room| !is_lobby(room));
    } else if !has_keys && stage.read_text(&mark_path).is_none() {
        // The options count only for a node that was never restored, which entered all that they name.
        let read =
            |option| stage.read_text(&Path::new(names::CONFIGURATION).join(option)).unwrap_or_default();
        public.extend(public_rooms_in(&read("config"), &read("room-file")));
    }
    // A missing or unreadable file lists no private name.
    let replaced = store::read(&dir.join(list_path), ROOM_NAMES_FILE_BYTES).unwrap_or_default();
    if let Some(text) = warren_rooms::known_names::after_restore(
        &list.unwrap_or_default(),
        &public,
        &text_input::decode(&replaced),
    ) {
        stage.write(list_path, text.as_bytes())?;
    }
    stage.write(&mark_path, b"")
}
