//! The thread that owns the database. It does its jobs in order, so a query sees each write before it.

use std::{io, path::PathBuf, time::Instant};

use crate::{
    base::{
        faults::{FaultList, Kind, faults},
        limits::STORE_RETRY_FULL,
        model::{DiskKeep, Reach, Room, Timestamp, dating::Steady},
        store::Disk,
    },
    engine::rooms::history::{
        database::Database,
        query::{Found, Query},
        record::{Import, Tidy, Write},
    },
};

/// Each is answered by one [`Done`].
pub(super) enum Job {
    /// With the bytes that they have taken while they waited.
    Write(Room, Vec<Write>, usize),
    Commit(Steady),
    /// With the time before which arrivals are of no interest to a query by offset.
    Query(Room, Query, Steady),
    Tidy(Tidy),
    /// All that a failure has rolled back follows again, unless the failure stands. `is_urgent`: somebody waits for that.
    Resume {
        is_urgent: bool,
    },
}

pub(super) struct Done {
    pub(super) outcome: Outcome,
    /// Why nothing is written since the latest commit.
    pub(super) failure: Option<String>,
    /// The open transaction is as large as it should get.
    pub(super) is_due: bool,
    pub(super) reaches: Vec<(Room, Reach)>,
}

pub(super) enum Outcome {
    Written(usize),
    Committed,
    Found(Option<Found>),
    /// `Some`: more has expired than one job removes.
    Tidied(Option<Tidy>),
    Resumed,
}

pub(super) struct Worker {
    pub(super) dir: PathBuf,
    pub(super) keep: DiskKeep,
    /// `None`: it could not be opened yet.
    pub(super) database: Option<Database>,
    pub(super) failure: Option<String>,
    /// When writing was last tried again.
    pub(super) attempted: Instant,
    pub(super) faults: FaultList,
}

impl Worker {
    pub(super) fn answer(&mut self, job: Job) -> Done {
        Done {
            outcome: self.work(job),
            failure: self.failure.clone(),
            is_due: self.database.as_ref().is_some_and(Database::is_due),
            reaches: self.database.as_ref().map(Database::reaches).unwrap_or_default(),
        }
    }

    fn work(&mut self, job: Job) -> Outcome {
        match job {
            Job::Write(room, writes, bytes) => {
                self.change(|database| database.write(&room, writes));
                Outcome::Written(bytes)
            }
            Job::Commit(steady) => {
                self.change(|database| database.commit(steady));
                Outcome::Committed
            }
            Job::Query(room, query, since) => {
                let found = self.database.as_mut().map_or(Ok(Found::default()), |database| match query {
                    Query::FromOffset(from) if since > Steady::MIN => {
                        arrived_since(database, &room, from, since)
                    }
                    query => database.query(&room, &query),
                });
                let report = |e: io::Error| {
                    faults!(self.faults, Kind::Unreadable).occur(&self.dir.display(), e.to_string())
                };
                Outcome::Found(found.map_err(report).ok())
            }
            Job::Tidy(tidy) => {
                let has_more = self.change(|database| database.tidy(&tidy)) == Some(true);
                Outcome::Tidied(has_more.then_some(tidy))
            }
            Job::Resume { is_urgent } => {
                if is_urgent
                    || self.attempted.elapsed() >= STORE_RETRY_FULL
                    || Disk::of(&self.dir).is_none_or(|disk| disk.free > 0)
                {
                    self.attempted = Instant::now();
                    self.failure = self.reopen().err().map(|e| e.to_string());
                }
                Outcome::Resumed
            }
        }
    }

    /// After a failure nothing is changed, since it would build on what was rolled back.
    fn change<T>(&mut self, change: impl FnOnce(&mut Database) -> io::Result<T>) -> Option<T> {
        let database = self.database.as_mut().filter(|_| self.failure.is_none())?;
        change(database).map_err(|e| self.failure = Some(e.to_string())).ok()
    }

    fn reopen(&mut self) -> io::Result<()> {
        if self.database.is_none() {
            let (database, opened) = Database::open(
                &self.dir,
                self.keep,
                Timestamp::default(),
                &mut |_, _| Import::Later,
                &self.faults,
            )?;
            // The node has counted its offsets without them.
            if !opened.rooms.is_empty() {
                let dir = self.dir.display();
                return Err(io::Error::other(format!(
                    "the history in '{dir}' can be opened now; restart the node to use it"
                )));
            }
            self.database = Some(database);
        }
        Ok(())
    }
}

/// The first page from an offset on that has an arrival since a time. The steps double, so years are skipped with a few dozen pages.
fn arrived_since(database: &mut Database, room: &Room, mut from: u64, since: Steady) -> io::Result<Found> {
    let mut step = 0;
    loop {
        let found = database.query(room, &Query::FromOffset(from + step))?;
        let is_early = found.next.is_some() && found.entries.iter().all(|entry| entry.arrived < since);
        match found.entries.last().and_then(|last| Some(last.offset?.0 + u64::from(last.lines))) {
            Some(end) if is_early => (from, step) = (end, 2 * (end - from)),
            _ if step == 0 => return Ok(found),
            _ => step /= 8,
        }
    }
}
