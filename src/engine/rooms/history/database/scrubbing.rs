//! Wipes the text of deleted messages from the write-ahead log on FAT.
//!
//! With `secure_delete`, SQLite wipes its pages. On other file systems, truncating the log removes the rest. On
//! FAT the log keeps its size, so a *scrub* writes zeros over its old frames.

use std::{fs, io};

use super::{Database, file, wal};
use crate::base::files::durable;

impl Database {
    /// Performs a scrub, if one is needed and no backup is copying the files. No transaction may be open.
    pub(super) fn scrub(&mut self) -> io::Result<()> {
        if !self.metadata.globals.needs_scrub || !self.file.is_sound {
            return Ok(());
        }
        self.file.empty_wal();
        if self.file.owes_checkpoint() {
            return Ok(());
        }
        // A commit after a checkpoint restarts the log, so all earlier frames become unused.
        self.change(|writer| {
            writer.metadata.globals.needs_scrub = false;
            writer.metadata.is_changed = true;
            Ok(())
        })?;
        self.commit_transaction(self.metadata.globals.steady)?;
        let log = fs::File::options().read(true).write(true).open(file::wal_of(&self.file.path))?;
        wal::wipe_unused_frames(&log, self.space.page_bytes as usize)?;
        durable::sync(&log)
    }
}
