//! The history on disk: one SQLite database. Every call blocks, so one thread of its own has it.
//!
//! Nothing that it holds in memory grows with the number of messages, and no statement sorts.
//! `database/schema.sql` describes the file.

mod books;
mod checking;
mod cutoffs;
mod evicting;
mod expiring;
mod failure;
mod file;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod import;
mod limits;
mod lines;
mod pages;
mod reading;
mod rebuilding;
mod replacing;
mod rows;
mod runs;
mod shortening;
mod space;
mod sql;
mod wal;
mod walk;
mod windows;
mod writing;

use std::{io, path::Path};

use self::{
    books::Books,
    cutoffs::Cutoffs,
    failure::{Failure, Result},
    file::File,
    space::Space,
    sql::Sql,
};
pub(crate) use self::{checking::is_sound, shortening::check_keep};
use super::{
    query::{Found, Query},
    record::{Extent, Import, Opened, Tidy, Trace, Write},
};
use crate::base::{
    faults::FaultList,
    logs,
    model::{DiskKeep, Room, Timestamp, dating::Steady},
};

/// An open history. Its errors are sentences for users. Dropping it discards what is not committed.
pub(crate) struct Database {
    file: File,
    books: Books,
    space: Space,
    cutoffs: Cutoffs,
    /// Why a query has lost the open transaction. The next change or commit reports it.
    lost: Option<io::Error>,
    /// Only a new connection can work, as after the disk was unplugged.
    is_detached: bool,
}

/// Read access to the tables during one call. A view sees the open transaction, too.
struct View<'a, 'sql> {
    sql: &'a Sql<'sql>,
    books: &'a Books,
    /// The file's path, for reports of damage.
    path: &'a Path,
    faults: &'a FaultList,
}

/// Write access to the tables during one call, within the open transaction. Its methods keep the counters in step with the rows.
struct Work<'a> {
    sql: Sql<'a>,
    file: &'a File,
    books: &'a mut Books,
    space: &'a mut Space,
    cutoffs: &'a mut Cutoffs,
}

impl Database {
    /// Opens or creates the database in a directory, and moves the files of 0.2 and 0.3 into it. `describe` reads their
    /// messages, some of them twice.
    ///
    /// # Errors
    /// `InvalidData` for a damaged, foreign or later file, `ResourceBusy` if another process has it, and those of the disk.
    pub(crate) fn open(
        dir: &Path,
        keep: DiskKeep,
        now: Timestamp,
        describe: &mut dyn FnMut(&Room, &[u8]) -> Import,
        faults: &FaultList,
    ) -> io::Result<(Database, Opened)> {
        let path = dir.join(file::NAME);
        rebuilding::finish(dir).map_err(|e| Failure::from(e).explain(&path))?;
        rebuilding::report(dir, faults);
        let mut database = Self::load(&path, keep, faults).map_err(|failure| failure.explain(&path))?;
        // Reading comes first, so that nothing is written to a file in which it finds damage.
        let mut opened = database.read(|view, _| view.opened())?;
        database.file.is_sound = true;
        database.books.warn_of_options(&path);
        if let Some(warning) =
            shortening::warning(&Sql::new(&database.file.connection), &database.books, &path, now)
        {
            logs::warn!("{warning}");
        }
        let is_cut = database.file.check_wal().map_err(|failure| failure.explain(&path))?;
        if database.import(dir, keep, now, describe)? {
            opened.rooms.clear();
            opened = database.read(|view, _| view.opened())?;
        }
        // On a full disk the history can still be read, and a later commit stores the options.
        let _ = database.commit(opened.steady);
        Ok((database, Opened { is_cut, ..opened }))
    }

    fn load(path: &Path, keep: DiskKeep, faults: &FaultList) -> Result<Self> {
        let file = File::open(path, keep.is_of_leaf, faults)?;
        let books = Books::load(&Sql::new(&file.connection), keep, path)?;
        let space = Space::new(&file, books.bytes())?;
        Ok(Database { file, books, space, cutoffs: Cutoffs::default(), lost: None, is_detached: false })
    }

    /// Adds changes to the open transaction. An error discards the whole transaction.
    pub(crate) fn write(&mut self, room: &Room, writes: Vec<Write>) -> io::Result<()> {
        self.change(|work| work.write(room, writes))
    }

    /// Whether the open transaction is as large as it should get. The bound on the files holds if it is committed then.
    pub(crate) fn is_due(&self) -> bool {
        self.space.is_due()
    }

    /// Bytes of messages that make such a transaction.
    pub(crate) fn transaction_bytes(&self) -> usize {
        self.space.step_bytes() as usize
    }

    /// Has the disk store the open transaction. An error discards the transaction.
    pub(crate) fn commit(&mut self, steady: Steady) -> io::Result<()> {
        if !self.file.is_in_transaction() && !self.books.are_options_new && self.lost.is_none() {
            return Ok(());
        }
        self.change(|work| {
            work.books.save(&work.sql, steady)?;
            work.file.commit()
        })?;
        self.books.on_committed();
        self.space.on_committed(&self.file);
        Ok(())
    }

    /// Answers from all that was written, committed or not.
    pub(crate) fn query(&mut self, room: &Room, query: &Query) -> io::Result<Found> {
        self.read(|view, cutoffs| view.query(room, query, cutoffs))
    }

    /// Removes some of what is too old, forgotten, denied or beyond the bound, within the open transaction. Returns whether
    /// there may be more. An error discards the whole transaction.
    pub(crate) fn tidy(&mut self, now: &Tidy) -> io::Result<bool> {
        self.change(|work| work.tidy(now))
    }

    pub(crate) fn extents(&self) -> Vec<(Room, Extent)> {
        self.books.named().map(|(_, room, tally)| (room, tally.extent())).collect()
    }

    pub(crate) fn is_damaged(&self) -> bool {
        !self.file.is_sound && !self.is_detached
    }

    pub(crate) fn is_detached(&self) -> bool {
        self.is_detached
    }

    pub(crate) fn close(mut self) -> Trace {
        // SQLite would remove the log by its name, which may now be that on another disk.
        self.file.is_sound = false;
        self.books.trace()
    }

    /// Returns whether this is the database that has left the trace.
    pub(crate) fn resume(&mut self, trace: Trace) -> bool {
        self.books.resume(trace)
    }

    /// Notes what a failure means for the open file, and returns its true cause.
    fn diagnose(&mut self, failure: Failure) -> Failure {
        // SQLite reports a read from a disk that is gone as damage.
        let failure = self.file.check_disk().err().unwrap_or(failure);
        self.file.is_sound &= !failure.is_damage();
        // A disk that has become read-only can still be read, but its database could not be opened again.
        self.is_detached = matches!(failure, Failure::Gone | Failure::Io(_)) && !self.file.is_read_only();
        failure
    }

    fn work(&mut self) -> Work<'_> {
        debug_assert!(self.file.is_in_transaction(), "a change outside a transaction cannot be rolled back");
        let Database { file, books, space, cutoffs, .. } = self;
        Work { sql: Sql::new(&file.connection), file, books, space, cutoffs }
    }

    fn read<T>(&mut self, read: impl FnOnce(&View<'_, '_>, &mut Cutoffs) -> Result<T>) -> io::Result<T> {
        let was_open = self.file.is_in_transaction();
        let Database { file, books, cutoffs, .. } = self;
        let result = read(
            &View { sql: &Sql::new(&file.connection), books, path: &file.path, faults: &file.faults },
            cutoffs,
        );
        result.map_err(|failure| {
            let failure = self.diagnose(failure);
            // A read can push changed pages out of the cache, and SQLite rolls back if it cannot write them.
            if was_open && !self.file.is_in_transaction() {
                self.roll_back();
                self.lost = Some(failure.explain(&self.file.path));
            }
            failure.explain(&self.file.path)
        })
    }

    fn change<T>(&mut self, change: impl FnOnce(&mut Work<'_>) -> Result<T>) -> io::Result<T> {
        if let Some(error) = self.lost.take() {
            return Err(error);
        }
        let result = self.begin().and_then(|()| {
            let mut work = self.work();
            let result = change(&mut work);
            work.books.is_changed |= work.sql.has_changed();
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
            self.file.connection.execute_batch("BEGIN")?;
            self.space.on_begun(&self.file, self.books.bytes())?;
        }
        Ok(())
    }

    fn roll_back(&mut self) {
        self.file.roll_back();
        self.books.roll_back();
        self.space.on_rolled_back(&self.file);
        self.cutoffs.clear();
    }
}

#[cfg(test)]
mod tests;
