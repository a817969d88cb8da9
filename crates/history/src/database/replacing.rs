//! Applies edits and deletions to the history on disk.
//!
//! An edited message has several versions with the same author, timestamp and number. The database keeps the
//! envelope of the latest version, and only the IDs of the others. `log/replacing.rs` does the same in
//! memory.
//!
//! `seq` is the primary key of a message's row.

use super::{
    Writer,
    books::Share,
    failure::Result,
    rows::{RoomId, ShareId, time_column, version_column},
    sql::value_of,
};
use crate::{Entry, limits::VERSIONS};

/// The latest stored version of a message.
struct CurrentVersion {
    seq: i64,
    entry: Entry,
    /// The number of stored versions of the message, up to [`VERSIONS`].
    version_count: usize,
}

impl Writer<'_> {
    /// Stores a message that the room does not have yet, if it is another version of a stored message.
    /// Returns whether it is.
    pub(super) fn replace(&mut self, room: RoomId, entry: &Entry) -> Result<bool> {
        let Some(CurrentVersion { seq, entry: current, version_count }) =
            self.current_version(room, entry)?
        else {
            return Ok(false);
        };
        let outdated = if entry.replaces(&current) {
            // The row is updated in place, so that the message keeps its position in the order of delivery,
            // and its age.
            let text = "UPDATE messages SET id = ?, version = ?, large = 0, size = ?, data = ? WHERE seq = ?";
            let size = entry.size() as i64;
            let data = entry.data.as_deref();
            self.sql.change(text, &[&entry.id, &version_column(entry), &data.map(|_| size), &data, &seq])?;
            let share = Share { id: entry.author as ShareId, count: 0, cost: size - current.size() as i64 };
            self.metadata.add_to_share(&self.sql, room, share)?;
            self.space.count_changed_row((entry.size() + current.size()) as u64);
            // SQLite's write-ahead log should not keep the replaced text.
            self.space.wants_checkpoint = true;
            self.metadata.globals.needs_scrub |= self.file.is_on_fat;
            &current
        } else if current.replaces(entry) {
            entry
        } else {
            return Ok(false);
        };
        // The outdated version gets a row without data, so that its ID stays known.
        if version_count < VERSIONS {
            let Entry { id, revision, version, .. } = *outdated;
            self.add(room, &Entry { id, revision, version, data: None, offset: None, ..current })?;
        }
        Ok(true)
    }

    /// Finds the latest stored version of a message. Only numbered chat messages can have versions.
    fn current_version(&self, room: RoomId, message: &Entry) -> Result<Option<CurrentVersion>> {
        // A run of 0 means an unnumbered message.
        if !message.is_chat() || message.place.run == 0 {
            return Ok(None);
        }
        // Rows with data come first. An honest author has no other message with this timestamp.
        let text = "SELECT * FROM messages INDEXED BY by_share WHERE room = ? AND share = ? AND time = ? \
                    ORDER BY size DESC";
        let mut current = None::<(i64, Entry)>;
        let mut version_count = 0;
        self.sql.each(
            text,
            &[&room, &(message.author as ShareId), &time_column(message.time)],
            &mut |row| {
                if let Some(other) =
                    self.view().entry(room, row).filter(|other| other.is_same_message(message))
                    && current.as_ref().is_none_or(|(_, latest)| other.replaces(latest))
                {
                    current = Some((value_of(row, 0)?, other));
                }
                version_count += 1;
                Ok(version_count < VERSIONS)
            },
        )?;
        Ok(current.map(|(seq, entry)| CurrentVersion { seq, entry, version_count }))
    }
}
