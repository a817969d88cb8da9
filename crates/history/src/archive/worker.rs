//! The code that runs on the database's thread. [`Worker`] owns the database, performs the archive's jobs,
//! and opens the database again after a failure. Jobs run in order, so a query sees every write that was sent
//! before it.

use std::{io, mem, sync::Arc, time::Instant};

use warren_base::{
    faults::{Kind, faults},
    limits::STORE_RETRY_FULL,
    store::Disk,
};
use warren_model::{Mask, Room, Timestamp, dating::Steady};

use super::{opener::Opener, skew::Skew};
use crate::{
    database::Database,
    query::{Found, Query},
    record::{ExpiryContext, Extent, Import, Opened, Trace, Write},
    sieve::{Codec, Shortcuts},
};

/// A request to the thread. Each job is answered by one [`Answer`].
pub(super) enum Job {
    /// Applies writes. The number is the memory that they take in the queue, which the answer returns.
    Write(Room, Option<Mask>, Vec<Write>, usize),
    /// Commits the open transaction at this steady time.
    Commit(Steady),
    Query(Room, Option<Mask>, Query, Shortcuts),
    /// Extends the index of a room's subjects.
    Index(Room, Arc<dyn Codec>),
    /// Masks some of the rows that a room has stored without its mask. The outcome is that of `Index`.
    Mask(Room, Mask),
    /// Searches a room for lost messages. The outcome is that of `Index`.
    Search(Room),
    /// Removes some expired messages.
    Tidy(ExpiryContext),
    /// Does nothing, so that the answer has a new [`Answer::queue_space`].
    Measure,
    /// Tries to clear a failure. If that succeeds, the event loop sends again all that was rolled back.
    /// `is_urgent`: a caller is waiting, so the attempt is made even on a full disk.
    Resume {
        is_urgent: bool,
    },
}

/// The answer to a job, with the state of the database after that job.
pub(super) struct Answer {
    pub(super) outcome: Outcome,
    /// The reason why nothing has been written since the latest commit, if there is a failure.
    pub(super) failure: Option<String>,
    /// Whether the open transaction is so large that it should be committed.
    pub(super) wants_commit: bool,
    /// Whether the database was or will be opened again, so that the failure may be over at once.
    pub(super) may_recover_by_reopening: bool,
    /// How much of each room's history is on the disk.
    pub(super) extents: Vec<(Room, Extent)>,
    /// See [`Database::max_retained_bytes`]. `None` while no database is open.
    pub(super) max_retained_bytes: Option<u64>,
    /// See [`Database::queue_space`].
    pub(super) queue_space: Option<u64>,
}

/// The result of the corresponding [`Job`].
pub(super) enum Outcome {
    /// The number from `Job::Write`: the bytes that the writes no longer take in the queue.
    Written(usize),
    Committed,
    Measured,
    /// `has_space` is `false` if the index could not grow.
    Indexed {
        has_space: bool,
    },
    /// `None` if the query has failed.
    Found(Option<Found>),
    /// `Some` if more may have expired than one job removes. The job should then be repeated.
    Tidied(Option<ExpiryContext>),
    /// `Some` if opening again has yielded a different database, such as a rebuilt one, for which the node's
    /// offsets are not valid. It holds the contents of that database.
    Resumed(Option<Opened>),
}

pub(super) struct Worker {
    opener: Opener,
    /// `None` while the database cannot be opened.
    database: Option<Database>,
    /// The reason of the current failure. Writes are skipped while it is set.
    failure: Option<String>,
    /// When the latest attempt to clear a failure was made.
    attempted_at: Instant,
    /// Identifies the database that was closed last, to tell whether opening again yields the same one.
    closed_database: Option<Trace>,
    /// The contents of a different database that has been opened, until they are sent to the loop.
    other_database: Option<Opened>,
    /// Whether the database was opened again during this job.
    was_reopened: bool,
    /// The difference between the database's steady time and the node's.
    skew: Skew,
    /// The node's steady time at the latest commit.
    steady: Steady,
}

impl Worker {
    pub(super) fn new(opener: Opener, mut database: io::Result<Database>, steady: Steady) -> Self {
        if let Ok(database) = &mut database {
            database.set_jobs_dir(opener.jobs_dir.clone());
        }
        Worker {
            opener,
            failure: database.as_ref().err().map(io::Error::to_string),
            database: database.ok(),
            attempted_at: Instant::now(),
            closed_database: None,
            other_database: None,
            was_reopened: false,
            skew: Skew::default(),
            steady,
        }
    }

    pub(super) fn answer(&mut self, job: Job) -> Answer {
        Answer {
            outcome: self.perform(job),
            queue_space: self
                .database
                .as_mut()
                .and_then(|database| database.queue_space(self.failure.is_some())),
            failure: self.failure.clone(),
            wants_commit: self.database.as_ref().is_some_and(Database::is_commit_due),
            may_recover_by_reopening: mem::take(&mut self.was_reopened) || self.must_reopen(),
            extents: self.database.as_ref().map(Database::extents).unwrap_or_default(),
            max_retained_bytes: self.database.as_ref().map(Database::max_retained_bytes),
        }
    }

    fn perform(&mut self, job: Job) -> Outcome {
        let skew = self.skew;
        match job {
            Job::Write(room, mask, mut writes, bytes) => {
                for write in &mut writes {
                    skew.write_to_database_clock(write);
                }
                self.change(|database| {
                    database.set_mask(&room, mask);
                    database.write(&room, writes)
                });
                Outcome::Written(bytes)
            }
            Job::Commit(steady) => {
                self.steady = steady;
                self.change(|database| database.commit(skew.convert_time(steady)));
                Outcome::Committed
            }
            Job::Index(room, codec) => {
                let has_space = self.change(|database| database.index(&room, &*codec)) == Some(true);
                Outcome::Indexed { has_space }
            }
            Job::Mask(room, mask) => {
                let has_space = self.change(|database| database.mask_stored_rows(&room, mask)) == Some(true);
                Outcome::Indexed { has_space }
            }
            Job::Search(room) => {
                self.change(|database| database.search_for_losses(&room));
                Outcome::Indexed { has_space: true }
            }
            Job::Query(room, mask, mut query, mut shortcuts) => {
                skew.query_to_database_clock(&mut query);
                shortcuts.since = skew.convert_time(shortcuts.since);
                Outcome::Found(
                    self.query(&room, mask, &query, &shortcuts).map(|found| skew.found_to_node_clock(found)),
                )
            }
            Job::Tidy(tidy) => {
                let converted = ExpiryContext { steady: skew.convert_time(tidy.steady), ..tidy.clone() };
                let has_more = self.change(|database| database.tidy(&converted)) == Some(true);
                Outcome::Tidied(has_more.then_some(tidy))
            }
            Job::Measure => {
                if let Some(database) = &mut self.database {
                    database.look_for_space();
                }
                Outcome::Measured
            }
            Job::Resume { is_urgent } => {
                // On a full disk, an attempt that nobody waits for is made only once in `STORE_RETRY_FULL`.
                let is_attempt_due = is_urgent
                    || self.opener.has_pending_attempt()
                    || self.attempted_at.elapsed() >= STORE_RETRY_FULL;
                let is_disk_full = || Disk::of(&self.opener.dir).is_some_and(|disk| disk.free == 0);
                if is_attempt_due || !is_disk_full() {
                    self.attempted_at = Instant::now();
                    self.failure = self.reopen().err().map(|e| e.to_string());
                }
                Outcome::Resumed(self.other_database.take())
            }
        }
    }

    /// Runs a query. If it fails and opening the database again can help, it is repeated, so that a reader
    /// misses no messages.
    fn query(
        &mut self,
        room: &Room,
        mask: Option<Mask>,
        query: &Query,
        shortcuts: &Shortcuts,
    ) -> Option<Found> {
        let database = match &mut self.database {
            Some(database) if self.other_database.is_none() => database,
            // The history counts as empty if no database has been open yet, and otherwise as unreadable.
            _ => return self.closed_database.is_none().then(Found::default),
        };
        database.set_mask(room, mask);
        let result = match *query {
            Query::FromOffset(from) if shortcuts.since > Steady::MIN => {
                first_page_since(database, room, from, shortcuts)
            }
            _ => database.sieved_query(room, query, shortcuts.sieve.as_ref()),
        };
        let error = match result {
            Ok(found) => return Some(found),
            Err(error) => error,
        };
        // The database is opened again at most once for each job.
        if self.was_reopened || !self.must_reopen() {
            faults!(self.opener.faults, Kind::Unreadable)
                .report_intermittent(&self.opener.dir.display(), error.to_string());
            return None;
        }
        // The open transaction is lost in any case.
        self.failure = Some(match self.reopen() {
            Ok(()) if error.kind() == io::ErrorKind::InvalidData => {
                format!("the history '{}' was damaged, and has been rebuilt", self.opener.dir.display())
            }
            result => result.err().unwrap_or(error).to_string(),
        });
        self.query(room, mask, query, shortcuts)
    }

    /// Applies a change, and records its error as the failure. After a failure nothing is changed, since it
    /// would build on what was rolled back.
    fn change<T>(&mut self, change: impl FnOnce(&mut Database) -> io::Result<T>) -> Option<T> {
        if self.failure.is_some() {
            return None;
        }
        match change(self.database.as_mut()?) {
            Ok(value) => Some(value),
            Err(e) => {
                self.failure = Some(e.to_string());
                None
            }
        }
    }

    /// Whether the database has to be opened again: its connection is unusable (detached), or it is damaged
    /// and may be rebuilt now.
    fn must_reopen(&self) -> bool {
        let Some(database) = &self.database else { return false };
        database.is_detached() || (database.is_damaged() && self.opener.may_rebuild())
    }

    /// Closes the database if it is detached or damaged, and opens it if it is closed.
    fn reopen(&mut self) -> io::Result<()> {
        if self.must_reopen() {
            let is_damaged = self.database.as_ref().is_some_and(Database::is_damaged);
            self.closed_database = self.database.take().map(Database::close);
            if is_damaged {
                self.opener.rebuild(None)?;
            }
        }
        if self.database.is_none() {
            // Only the event loop has the keys to read messages, so any import is left to a later start.
            let (mut database, opened) =
                self.opener.open(Timestamp::default(), &mut |_, _| Import::Later, None)?;
            let is_same = match self.closed_database {
                Some(trace) => database.resume(trace),
                None => false,
            };
            if !is_same {
                self.skew = Skew(opened.steady - self.steady);
                self.other_database = Some(self.skew.opened_to_node_clock(opened));
            }
            database.set_jobs_dir(self.opener.jobs_dir.clone());
            self.database = Some(database);
            self.was_reopened = true;
            faults!(self.opener.faults, Kind::Unreadable).end(&self.opener.dir.display());
        }
        Ok(())
    }
}

/// Returns the first page at or after the offset `from` that has a message which arrived at or after `since`,
/// or else the last page. The steps double, so that a few dozen pages skip years. A step that goes too far is
/// retried with an eighth of its length, until it is 0.
fn first_page_since(
    database: &mut Database,
    room: &Room,
    mut from: u64,
    Shortcuts { since, sieve }: &Shortcuts,
) -> io::Result<Found> {
    let mut step = 0;
    loop {
        let found = database.sieved_query(room, &Query::FromOffset(from + step), sieve.as_ref())?;
        let is_before_target =
            found.continues_at.is_some() && found.entries.iter().all(|entry| entry.arrived < *since);
        let page_end = found.entries.last().and_then(|last| {
            let (offset, _) = last.offset?;
            Some(offset + u64::from(last.messages))
        });
        match page_end {
            // All messages up to `end` are too old, and more follow.
            Some(end) if is_before_target => {
                step = 2 * (end - from);
                from = end;
            }
            // Nothing was skipped before this page, so it is the first that qualifies.
            _ if step == 0 => return Ok(found),
            _ => step /= 8,
        }
    }
}
