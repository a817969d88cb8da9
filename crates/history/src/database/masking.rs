//! Applies a private room's [`Mask`] to the column `subject`, and to the rows that were stored without it.
//!
//! Each row says whether it is masked, so a conversion can stop anywhere. It passes the room's retained values
//! by their row IDs, and then its messages by their `seq`, which is greater than any such ID.

use std::io;

use warren_model::{Mask, Room};

use super::{
    Database, View, Writer,
    failure::Result,
    file,
    rows::{MASKED, RoomId, lane_start},
};

/// The value of [`Tally::masked_until`](super::books::Tally::masked_until) if all rows of a room are masked.
pub(super) const ALL_MASKED: i64 = i64::MAX;

/// The number of rows after which a step of the conversion ends, so that other jobs get their turn.
const STEP_ROWS: usize = 1024;

impl Database {
    /// Sets the mask for the following writes and queries of a room. It replaces that of any other room.
    pub(crate) fn set_mask(&mut self, room: &Room, mask: Option<Mask>) {
        self.metadata.mask = mask.map(|mask| (room.clone(), mask));
    }

    /// Masks some rows of a room, within the open transaction. Returns `false` if the disk is full.
    pub(crate) fn mask_stored_rows(&mut self, room: &Room, mask: Mask) -> io::Result<bool> {
        if self.space.is_disk_full(&self.file) {
            return Ok(false);
        }
        if let Some(room) = self.metadata.find(room.as_str()) {
            self.change(|writer| writer.mask_next_rows(room, mask))?;
        }
        Ok(true)
    }
}

impl View<'_, '_> {
    /// Returns the values that the column `subject` can have for a hash, first the one for a new row.
    pub(super) fn subject_columns(&self, room: RoomId, subject: u64) -> impl Iterator<Item = i64> + use<> {
        let masked = self.metadata.mask(room).map(|mask| mask.apply(subject));
        let may_be_plain = masked.is_none() || self.metadata.tally(room).masked_until != ALL_MASKED;
        masked.into_iter().chain(may_be_plain.then_some(subject)).map(|column| column as i64)
    }
}

impl Writer<'_> {
    /// Returns the columns `wall` and `subject` for a new row.
    pub(super) fn store_subject(&mut self, room: RoomId, subject: u64) -> Result<(Option<i64>, i64)> {
        match self.metadata.mask(room) {
            _ if subject == 0 => Ok((None, 0)),
            Some(mask) => {
                self.note_masked_data(room)?;
                Ok((Some(MASKED), mask.apply(subject) as i64))
            }
            None => {
                // An import does not know whether its room is private.
                self.metadata.tally_mut(room).masked_until = 0;
                Ok((None, subject as i64))
            }
        }
    }

    /// Raises the file's version, since a program that does not know masks would mistake the subjects.
    fn note_masked_data(&mut self, room: RoomId) -> Result<()> {
        if !self.metadata.tally(room).has_masked_rows {
            self.metadata.tally_mut(room).has_masked_rows = true;
            file::raise_version(&self.sql)?;
        }
        Ok(())
    }

    fn mask_next_rows(&mut self, room: RoomId, mask: Mask) -> Result<()> {
        let from = self.metadata.tally(room).masked_until;
        let first_message = lane_start(room, 0);
        let is_in_values = from < first_message;
        // Each row has its key, its size, and its subject if that has yet to be masked.
        let (text, end, next_table) = if is_in_values {
            let text = "SELECT rowid, ifnull(size, 0), CASE WHEN room = ?3 AND wall IS NOT ?4 THEN subject ELSE 0 END \
                        FROM retained WHERE rowid >= ?1 AND rowid < ?2";
            (text, first_message, first_message)
        } else {
            let text = "SELECT seq, ifnull(size, 0), CASE WHEN room = ?3 AND wall IS NOT ?4 THEN subject ELSE 0 END \
                        FROM messages WHERE seq >= ?1 AND seq < ?2";
            (text, lane_start(room + 1, 0), ALL_MASKED)
        };
        let rows = self.sql.numbers(text, &[&from, &end, &room, &MASKED], STEP_ROWS)?;
        let mut next = next_table;
        for [key, size, subject] in rows {
            next = key + 1;
            if subject != 0 {
                self.note_masked_data(room)?;
                self.mask_row(is_in_values, key, mask.apply(subject as u64) as i64)?;
                self.space.count_changed_row(size as u64);
                if self.space.is_commit_due() {
                    break;
                }
            }
        }
        let tally = self.metadata.tally_mut(room);
        tally.masked_until = next;
        if next == ALL_MASKED && tally.has_masked_rows {
            // SQLite's write-ahead log should not keep the plain hashes.
            self.space.wants_checkpoint = true;
            self.metadata.globals.needs_scrub |= self.file.is_on_fat;
        }
        Ok(())
    }

    fn mask_row(&self, is_value: bool, key: i64, subject: i64) -> Result<()> {
        let text = if is_value {
            "UPDATE OR IGNORE retained SET wall = ?, subject = ? WHERE rowid = ?"
        } else {
            "UPDATE messages SET wall = ?, subject = ? WHERE seq = ?"
        };
        if !self.sql.change(text, &[&MASKED, &subject, &key])? {
            // The subject has a masked value too, which is the later one. A rebuild can bring an old row back.
            self.sql.change("DELETE FROM retained WHERE rowid = ?", &[&key])?;
        }
        Ok(())
    }
}
