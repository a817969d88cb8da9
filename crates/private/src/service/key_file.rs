//! Loads the file with the keys of the private rooms, decides when to write it, and tracks whether it was
//! damaged. `stored.rs` has its format.

use std::{
    fmt::Display,
    time::{Duration, Instant},
};

use smol::future;
use warren_base::{
    files,
    store::{self, StateFile, Written},
};
use warren_model::{Room, features};

use crate::{
    Identity,
    known_rooms::KnownRooms,
    settings::PrivateSettings,
    stored::{self, DecodedFile},
};

/// Minimum interval between writes to flash that only update last-seen times. A clean stop writes them, too.
const ACTIVITY_WRITE_DELAY: Duration = Duration::from_secs(24 * 60 * 60);

/// The file of private rooms, and its pending writes.
#[derive(Default)]
pub(super) struct KeyFile {
    file: StateFile,
    /// Whether the rooms have a change that has to be written at once.
    is_unsaved: bool,
    /// Whether devices were seen since the last write. Their last-seen times can wait.
    has_activity: bool,
    /// Time from which that activity alone causes a write.
    activity_due: Option<Instant>,
    /// The result of the write that is awaited.
    awaited_write: Option<Written>,
    /// Why the file cannot be read, for the user. See [`Self::lost_rooms_warning`].
    read_failure: Option<String>,
    /// Advice for the user, if the file is damaged.
    damage_advice: Option<String>,
    /// If the file was cut off in the middle of a room's record, that room.
    truncated_room: Option<Room>,
}

impl KeyFile {
    /// Reads the file. A damaged file is rewritten with the rooms that could be read.
    pub(super) fn open(settings: &PrivateSettings<'_>, own: &Identity) -> (Self, KnownRooms) {
        if !features::PRIVATE.is_built || settings.is_plain {
            return Default::default();
        }
        let Some(path) = settings.file else { return Default::default() };
        // Even if the file belongs to another identity (`owns_file` is false), this node reads it.
        // It cannot open those rooms, but must not mistake them for public ones. It never writes the file.
        let (mut file, bytes) = StateFile::open(Some(path), stored::FILE_BYTES, &settings.faults);
        let read_failure = file.obstacle();
        if !settings.owns_file {
            file = match settings.state_key {
                // This node has a temporary identity only because the file with its own key cannot be opened.
                // Writes then fail with that reason, instead of being skipped silently.
                Some(key) if files::open(key).is_err() => {
                    StateFile::refusing(format!("this node cannot keep its key in '{}'", key.display()))
                }
                _ => StateFile::default(),
            };
        }
        let DecodedFile { rooms, is_intact, truncated_room } =
            bytes.map_or_else(DecodedFile::empty, |bytes| stored::decode(&bytes, own));
        if !is_intact {
            file.set_damaged();
            file.write_now(stored::encode(&rooms));
        }
        // The advice also applies while a copy of a damaged file from an earlier start still exists.
        let damaged_path = store::damaged_copy(path).or_else(|| (!is_intact).then(|| path.into()));
        let damage_advice = damaged_path.map(|damaged_path| advice(&damaged_path.display()));
        (KeyFile { file, read_failure, damage_advice, truncated_room, ..KeyFile::default() }, rooms)
    }

    /// Loads the file if it could not be read before and now can, and returns whether it has done so. The
    /// file's rooms replace those in `known_rooms` that have the same names or IDs.
    pub(super) fn take_recovered(&mut self, known_rooms: &mut KnownRooms, own: &Identity) -> bool {
        let Some(bytes) = self.file.take_recovered() else { return false };
        let DecodedFile { rooms, is_intact, truncated_room } =
            bytes.map_or_else(DecodedFile::empty, |bytes| stored::decode(&bytes, own));
        self.read_failure = None;
        self.truncated_room = truncated_room;
        if !is_intact {
            self.file.set_damaged();
            self.damage_advice = Some(advice(&"private-rooms"));
        }
        let rooms_since_start = std::mem::replace(known_rooms, rooms);
        known_rooms.add_missing(rooms_since_start);
        self.on_change();
        true
    }

    pub(super) fn state_file(&self) -> &StateFile {
        &self.file
    }

    /// Returns a warning for the user, if the file may have had rooms that could not be read.
    pub(super) fn lost_rooms_warning(&self) -> Option<&str> {
        self.read_failure.as_deref().or(self.damage_advice.as_deref())
    }

    pub(super) fn truncated_room(&self) -> Option<&Room> {
        self.truncated_room.as_ref()
    }

    pub(super) fn is_unsaved(&self) -> bool {
        self.is_unsaved
    }

    /// Makes the next [`Self::store`] write the file.
    pub(super) fn on_change(&mut self) {
        self.is_unsaved = true;
    }

    /// Records that a device was seen. That alone causes at most one write per [`ACTIVITY_WRITE_DELAY`].
    pub(super) fn on_activity(&mut self) {
        self.has_activity = true;
    }

    /// Makes a write due once recorded activity has waited for `ACTIVITY_WRITE_DELAY`.
    pub(super) fn poll(&mut self, now: Instant) {
        debug_assert!(self.has_activity || self.activity_due.is_none(), "a write clears the deadline");
        if self.has_activity {
            let due = *self.activity_due.get_or_insert(now + ACTIVITY_WRITE_DELAY);
            self.is_unsaved |= due <= now;
        }
    }

    /// Starts a write if the rooms have changed.
    pub(super) fn store(&mut self, rooms: &KnownRooms) {
        if features::PRIVATE.is_built && std::mem::take(&mut self.is_unsaved) {
            self.has_activity = false;
            self.activity_due = None;
            self.file.write(stored::encode(rooms));
        }
    }

    /// Writes all changes and all activity, and waits for the disk.
    pub(super) async fn flush(&mut self, rooms: &KnownRooms) {
        self.is_unsaved |= self.has_activity;
        self.store(rooms);
        self.file.flush().await;
    }

    /// Records that a client or a fetched message waits for the pending writes.
    pub(super) fn await_write(&mut self) {
        self.awaited_write = Some(self.file.written());
    }

    pub(super) fn is_awaited(&self) -> bool {
        self.awaited_write.is_some()
    }

    /// Completes when the awaited write has ended, and never if none is awaited.
    pub(super) async fn written(&mut self) {
        let Some(written) = &mut self.awaited_write else { return future::pending().await };
        // The client learns of a failure through its own answer.
        let _ = written.await;
        self.awaited_write = None;
    }
}

/// Tells the user what to do about the damaged file.
fn advice(damaged: &dyn Display) -> String {
    format!(
        "'{damaged}' is a damaged file of private rooms; restore a backup or get new invitations, then remove it and restart"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn further_activity_does_not_postpone_the_write() {
        let (mut file, start, pace) = (KeyFile::default(), Instant::now(), ACTIVITY_WRITE_DELAY);
        for (now, is_due) in [(start, false), (start + pace / 2, false), (start + pace, true)] {
            file.on_activity();
            file.poll(now);
            assert_eq!(file.is_unsaved(), is_due);
        }
    }
}
