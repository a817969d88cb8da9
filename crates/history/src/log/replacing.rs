//! Applies edits and deletions to the history in memory.
//!
//! An edited message has several versions with the same author, timestamp and number. The log keeps the
//! envelope of the latest version, and only the IDs of the others. `database/replacing.rs` does the same on
//! disk.

use warren_model::Room;

use super::{Entry, History};
use crate::limits;

impl History {
    /// Stores another version of a message. Does nothing if the log does not have that message.
    pub fn replace(&mut self, room: &Room, mut entry: Entry) {
        let Some(log) = self.logs.get_mut(room) else { return };
        let mut current = None::<(usize, &Entry)>;
        let mut version_count = 0;
        for (at, other) in (log.count_before(entry.time)..).zip(log.since(entry.time)) {
            if other.time != entry.time {
                break;
            }
            if other.is_same_message(&entry) {
                if current.is_none_or(|(_, best)| other.replaces(best)) {
                    current = Some((at, other));
                }
                version_count += 1;
            }
        }
        let Some((at, current)) = current else { return };
        // All versions share the times at which the message was written (`said`) and arrived here.
        entry.said = current.said;
        entry.arrived = current.arrived;
        if entry.replaces(current) {
            // The new version is the latest. The previous one keeps only its ID, or is removed if the log has
            // too many versions.
            entry.offset = log.entries[at].offset.take();
            log.drop_data(at);
            if version_count >= limits::VERSIONS {
                let id = log.entries[at].id;
                log.remove_if(&mut |other, _| other.id == id);
            }
        } else if current.replaces(&entry) && version_count < limits::VERSIONS {
            // The new version is outdated already, so only its ID is stored.
            entry.data = None;
        } else {
            return;
        }
        self.put(room, entry);
    }
}
