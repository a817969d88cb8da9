//! The history on disk: one SQLite database for all rooms. Every call blocks, so the archive runs it on a
//! thread of its own. `database/schema.sql` describes the file.
//!
//! A query borrows a [`View`], and a change borrows a [`Writer`]. The submodules add their methods to those
//! two types. Nothing in memory grows with the number of messages, and no statement has to sort.

mod books;
mod checking;
mod cutoffs;
mod damage;
mod evicting;
mod expiring;
mod failure;
mod file;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod import;
mod jobs;
mod limits;
mod losses;
mod masking;
mod messages;
mod pages;
mod reading;
mod rebuilding;
mod repairing;
mod replacing;
mod rows;
mod runs;
mod scrubbing;
mod searching;
mod shortening;
mod sieving;
mod space;
mod sql;
mod subjects;
mod values;
mod wal;
mod walk;
mod windows;
mod writing;

use std::{
    io,
    path::{Path, PathBuf},
};

use warren_base::{faults::FaultList, logs};
use warren_model::{DiskKeep, Room, Timestamp, dating::Steady};

use self::{
    books::{Metadata, Tally},
    cutoffs::Cutoffs,
    failure::{Failure, Result},
    file::File,
    rows::DamagedRow,
    space::Space,
    sql::Sql,
};
pub use self::{checking::is_sound, shortening::check_keep};
use crate::{
    query::{Found, Query},
    record::{ExpiryContext, Extent, Import, Opened, Trace, Write},
    sieve::Sieve,
};

/// An open database. Its errors are complete sentences for users. Dropping it discards what is not committed.
pub struct Database {
    file: File,
    /// The options and counters.
    metadata: Metadata,
    /// The limits on the size of the files.
    space: Space,
    /// A cache of which messages fit into the space that a peer has for its history, and so are compared with
    /// that peer.
    cutoffs: Cutoffs,
    /// The error of a query that has caused the open transaction to be rolled back. The next change or commit
    /// returns it.
    rollback_error: Option<io::Error>,
    /// Whether the connection is unusable and has to be opened again, as after the disk was unplugged.
    is_detached: bool,
}

/// Read access to the tables during one call. A view sees the open transaction, too.
struct View<'a, 'sql> {
    sql: &'a Sql<'sql>,
    metadata: &'a Metadata,
    /// The file's path, for reports of damage.
    path: &'a Path,
    faults: &'a FaultList,
}

/// Write access to the tables during one call, within the open transaction. Its methods keep the counters
/// consistent with the rows.
struct Writer<'a> {
    sql: Sql<'a>,
    file: &'a File,
    metadata: &'a mut Metadata,
    space: &'a mut Space,
    cutoffs: &'a mut Cutoffs,
}

impl Database {
    /// Opens or creates the database in a directory, and imports the history files of warren 0.2 and 0.3.
    /// `describe` decodes a message of those files and decides whether it is imported. It is called twice for
    /// some messages.
    ///
    /// # Errors
    /// `InvalidData` if the file is damaged, belongs to another program or was written by a later version.
    /// `ResourceBusy` if another process has it open. Any error of the disk.
    pub(crate) fn open(
        dir: &Path,
        keep: DiskKeep,
        now: Timestamp,
        describe: &mut dyn FnMut(&Room, &[u8]) -> Import,
        faults: &FaultList,
    ) -> io::Result<(Database, Opened)> {
        let path = dir.join(file::NAME);
        rebuilding::finish(dir).map_err(|e| Failure::from(e).explain(&path))?;
        let is_rebuilt = rebuilding::report(dir, faults);
        let mut database = Self::load(&path, keep, faults).map_err(|failure| failure.explain(&path))?;
        // Reading comes first, so that nothing is written to a damaged file.
        let mut opened = database.read(|view, _| view.load_rooms(keep.memory_bytes))?;
        database.file.is_sound = true;
        database.metadata.warn_of_options(&path);
        if let Some(warning) =
            shortening::warning(&Sql::new(&database.file.connection), &database.metadata, &path, now)
        {
            logs::warn!("{warning}");
        }
        let has_lost_commits =
            database.file.check_for_lost_commits().map_err(|failure| failure.explain(&path))?;
        if database.import(dir, keep, now, describe)? {
            // The import has changed the rooms. The outdated ones are freed before they are read again.
            opened.rooms.clear();
            opened = database.read(|view, _| view.load_rooms(keep.memory_bytes))?;
        }
        // On a full disk the history can still be read, and a later commit stores the options.
        let _ = database.commit(opened.steady);
        Ok((database, Opened { has_lost_commits, is_rebuilt, ..opened }))
    }

    fn load(path: &Path, keep: DiskKeep, faults: &FaultList) -> Result<Self> {
        let file = File::open(path, keep.is_of_leaf, faults)?;
        let metadata = Metadata::load(&Sql::new(&file.connection), keep, path)?;
        let space = Space::new(&file, metadata.size_limit())?;
        Ok(Database {
            file,
            metadata,
            space,
            cutoffs: Cutoffs::default(),
            rollback_error: None,
            is_detached: false,
        })
    }

    /// Names the directory of the node's jobs, whose files count as free space.
    pub(crate) fn set_jobs_dir(&mut self, dir: Option<PathBuf>) {
        self.space.jobs_dir = dir;
    }

    /// Adds changes to the open transaction. An error discards the whole transaction.
    pub(crate) fn write(&mut self, room: &Room, writes: Vec<Write>) -> io::Result<()> {
        self.change(|writer| writer.write(room, writes))
    }

    /// Whether the open transaction is so large that it should be committed. The bound on the size of the
    /// files holds only if the caller does that.
    pub(crate) fn is_commit_due(&self) -> bool {
        self.space.is_commit_due()
    }

    /// Returns how many bytes of messages make a transaction [due](Self::is_commit_due).
    pub(crate) fn transaction_bytes(&self) -> usize {
        self.space.step_bytes() as usize
    }

    /// Returns the bytes that retained values may take, by `--keep-disk` and by the free space.
    pub fn max_retained_bytes(&self) -> u64 {
        self.space.max_retained_bytes()
    }

    /// Measures the disk without a write, for [`Self::max_retained_bytes`] and [`Extent::needs_search`].
    pub(crate) fn look_for_space(&mut self) {
        if self.file.is_sound && !self.is_detached {
            // A failure is reported by the next write.
            let _ = self.space.look_for_space(&self.file, self.metadata.size_limit());
        }
    }

    /// Commits the open transaction, together with the steady time. An error discards the transaction.
    pub(crate) fn commit(&mut self, steady: Steady) -> io::Result<()> {
        self.commit_transaction(steady)?;
        // The transaction is stored whatever becomes of these steps, which are repeated later.
        if let Err(error) = self.remove_damaged_rows().and_then(|()| self.scrub()) {
            logs::debug!("{error}");
        }
        Ok(())
    }

    fn commit_transaction(&mut self, steady: Steady) -> io::Result<()> {
        let has_changes = self.file.is_in_transaction() || self.metadata.are_options_new;
        if !has_changes && self.rollback_error.is_none() {
            return Ok(());
        }
        self.change(|writer| {
            writer.metadata.save(&writer.sql, steady)?;
            writer.file.commit()
        })?;
        self.metadata.on_committed();
        self.space.on_committed(&self.file);
        Ok(())
    }

    /// Answers a query. It sees all writes, whether they are committed or not.
    /// It may leave out what `sieve` does not want.
    pub(crate) fn sieved_query(
        &mut self,
        room: &Room,
        query: &Query,
        sieve: Option<&Sieve>,
    ) -> io::Result<Found> {
        self.read(|view, cutoffs| view.query(room, query, sieve, cutoffs))
    }

    /// Removes a limited number of rows that have expired, belong to a forgotten room or a denied author, or
    /// exceed the size limit. Returns whether there may be more. It works within the open transaction, and an
    /// error discards all of that.
    pub(crate) fn tidy(&mut self, now: &ExpiryContext) -> io::Result<bool> {
        self.change(|writer| writer.tidy(now))
    }

    /// Returns how much of each room's history is stored.
    pub(crate) fn extents(&self) -> Vec<(Room, Extent)> {
        let damaged_rows = self.metadata.damaged_rows.borrow();
        let extent_of = |id, tally: &Tally| {
            let mut extent = tally.extent();
            extent.needs_search = !damaged_rows.is_empty() || tally.losses.is_search_due(&self.space);
            extent.has_lost_values |= damaged_rows
                .iter()
                .any(|row| matches!(row, DamagedRow::Retained { room, .. } if *room == id));
            extent
        };
        self.metadata.unforgotten_rooms().map(|(id, room, tally)| (room, extent_of(id, tally))).collect()
    }

    pub(crate) fn is_damaged(&self) -> bool {
        !self.file.is_sound && !self.is_detached
    }

    pub(crate) fn is_detached(&self) -> bool {
        self.is_detached
    }

    /// Closes the database after a failure, and returns a trace by which [`Self::resume`] can recognise it.
    pub(crate) fn close(mut self) -> Trace {
        // Marking the file as not sound keeps SQLite from removing the write-ahead log. It would do that by
        // the log's path, which may now lead to a file on another disk.
        self.file.is_sound = false;
        self.metadata.trace()
    }

    /// Makes a reopened database continue as if it had stayed open: the reopening does not count as a new
    /// start of the node. It does so only if `trace` is from this same database, and returns whether it is.
    pub(crate) fn resume(&mut self, trace: Trace) -> bool {
        self.metadata.resume(trace)
    }

    /// Records whether a failure has left the file damaged or detached, and returns its true cause.
    fn diagnose(&mut self, failure: Failure) -> Failure {
        // SQLite reports a read from a disk that is gone as damage.
        let failure = self.file.check_disk().err().unwrap_or(failure);
        self.file.is_sound &= !failure.is_damage();
        // A disk that has become read-only can still be read, but its database could not be opened again.
        self.is_detached = matches!(failure, Failure::Gone | Failure::Io(_)) && !self.file.is_read_only();
        failure
    }

    fn writer(&mut self) -> Writer<'_> {
        debug_assert!(self.file.is_in_transaction(), "a change outside a transaction cannot be rolled back");
        let Database { file, metadata, space, cutoffs, .. } = self;
        Writer { sql: Sql::new(&file.connection), file, metadata, space, cutoffs }
    }

    /// Runs a query, and converts its failure to an error for users.
    fn read<T>(&mut self, read: impl FnOnce(&View<'_, '_>, &mut Cutoffs) -> Result<T>) -> io::Result<T> {
        let was_open = self.file.is_in_transaction();
        let Database { file, metadata, cutoffs, .. } = self;
        let result = read(
            &View { sql: &Sql::new(&file.connection), metadata, path: &file.path, faults: &file.faults },
            cutoffs,
        );
        result.map_err(|failure| {
            let failure = self.diagnose(failure);
            // A read can push changed pages out of the cache, and SQLite rolls back if it cannot write them.
            if was_open && !self.file.is_in_transaction() {
                self.roll_back();
                self.rollback_error = Some(failure.explain(&self.file.path));
            }
            failure.explain(&self.file.path)
        })
    }

    /// Runs a change within the open transaction, which it begins if necessary. A failure rolls the
    /// transaction back.
    fn change<T>(&mut self, change: impl FnOnce(&mut Writer<'_>) -> Result<T>) -> io::Result<T> {
        if let Some(error) = self.rollback_error.take() {
            return Err(error);
        }
        let result = self.begin().and_then(|()| {
            let mut writer = self.writer();
            let result = change(&mut writer);
            writer.metadata.is_changed |= writer.sql.has_changed();
            result
        });
        result.map_err(|failure| {
            let failure = self.diagnose(failure);
            self.roll_back();
            failure.explain(&self.file.path)
        })
    }

    fn begin(&mut self) -> Result<()> {
        if !self.file.is_sound {
            return Err(Failure::Damaged);
        }
        if !self.file.is_in_transaction() {
            if !self.file.is_in_place() {
                return Err(Failure::Gone);
            }
            Sql::new(&self.file.connection).each("BEGIN", &[], &mut |_| Ok(true))?;
            self.space.on_begun(&self.file, self.metadata.size_limit())?;
        }
        Ok(())
    }

    fn roll_back(&mut self) {
        self.file.roll_back();
        self.metadata.roll_back();
        self.space.on_rolled_back(&self.file);
        self.cutoffs.clear();
    }
}

#[cfg(test)]
mod tests;
