//! Wipes the text of deleted messages from the write-ahead log on FAT.
//!
//! With `secure_delete`, SQLite wipes its pages. On other file systems, truncating the log removes the rest.
//! On FAT the log keeps its size, so a *scrub* writes zeros over its old frames.

use std::{fs, io};

use warren_base::files::durable;

use super::{Database, file, wal};

impl Database {
    /// Performs a scrub, if one is needed and no backup is copying the files. No transaction may be open.
    ///
    /// The need is cleared last, so that the next commit or start repeats a scrub that was cut short.
    pub(super) fn scrub(&mut self) -> io::Result<()> {
        if !self.metadata.globals.needs_scrub || !self.file.is_sound {
            return Ok(());
        }
        let Some(log) = self.restart_log()? else { return Ok(()) };
        wal::wipe_unused_frames(&log, self.space.page_bytes as usize)?;
        durable::sync(&log)?;
        self.change(|writer| {
            writer.metadata.globals.needs_scrub = false;
            writer.metadata.is_changed = true;
            Ok(())
        })?;
        self.commit_transaction(self.metadata.globals.steady)
    }

    /// Makes all earlier frames of the log unused, and returns the log. Returns `None` if a backup or a full
    /// disk has prevented that.
    pub(super) fn restart_log(&mut self) -> io::Result<Option<fs::File>> {
        self.file.empty_wal();
        if self.file.owes_checkpoint() {
            return Ok(None);
        }
        let log = fs::File::options().read(true).write(true).open(file::wal_of(&self.file.path))?;
        let salt = wal::salt(&log);
        // The first commit after a complete checkpoint restarts the log. SQLite writes no unchanged record, so
        // the time advances.
        self.change(|writer| {
            writer.metadata.is_changed = true;
            Ok(())
        })?;
        self.commit_transaction(self.metadata.globals.steady + 1)?;
        Ok((wal::salt(&log) != salt).then_some(log))
    }
}
