//! The thread that owns the database. It does its jobs in order, so a query sees each write before it.

use std::{io, mem, time::Instant};

use super::{opener::Opener, skew::Skew};
use crate::{
    base::{
        faults::{Kind, faults},
        limits::STORE_RETRY_FULL,
        model::{Room, Timestamp, dating::Steady},
        store::Disk,
    },
    engine::rooms::history::{
        database::Database,
        query::{Found, Query},
        record::{Extent, Import, Opened, Tidy, Trace, Write},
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
    /// The failure may end at once, since the database is opened anew.
    pub(super) may_pass: bool,
    pub(super) extents: Vec<(Room, Extent)>,
}

pub(super) enum Outcome {
    Written(usize),
    Committed,
    Found(Option<Found>),
    /// `Some`: more has expired than one job removes.
    Tidied(Option<Tidy>),
    /// `Some`: the database is another one than the node has counted its offsets with.
    Resumed(Option<Opened>),
}

pub(super) struct Worker {
    opener: Opener,
    /// `None`: it cannot be opened.
    database: Option<Database>,
    failure: Option<String>,
    /// When writing was last tried again.
    attempted: Instant,
    /// The trace of the database that was closed last.
    trace: Option<Trace>,
    /// The contents of another database, until the loop is told.
    other: Option<Opened>,
    /// The database was opened anew during this job.
    is_reopened: bool,
    skew: Skew,
    /// The node's time at the latest commit.
    steady: Steady,
}

impl Worker {
    pub(super) fn new(opener: Opener, database: io::Result<Database>, steady: Steady) -> Self {
        Worker {
            opener,
            failure: database.as_ref().err().map(io::Error::to_string),
            database: database.ok(),
            attempted: Instant::now(),
            trace: None,
            other: None,
            is_reopened: false,
            skew: Skew::default(),
            steady,
        }
    }

    pub(super) fn answer(&mut self, job: Job) -> Done {
        Done {
            outcome: self.work(job),
            failure: self.failure.clone(),
            is_due: self.database.as_ref().is_some_and(Database::is_due),
            may_pass: mem::take(&mut self.is_reopened) || self.must_reopen(),
            extents: self.database.as_ref().map(Database::extents).unwrap_or_default(),
        }
    }

    fn work(&mut self, job: Job) -> Outcome {
        let skew = self.skew;
        match job {
            Job::Write(room, mut writes, bytes) => {
                writes.iter_mut().for_each(|write| skew.write(write));
                self.change(|database| database.write(&room, writes));
                Outcome::Written(bytes)
            }
            Job::Commit(steady) => {
                self.steady = steady;
                self.change(|database| database.commit(skew.time(steady)));
                Outcome::Committed
            }
            Job::Query(room, mut query, since) => {
                skew.query(&mut query);
                Outcome::Found(self.query(&room, &query, skew.time(since)).map(|found| skew.found(found)))
            }
            Job::Tidy(tidy) => {
                let converted = Tidy { steady: skew.time(tidy.steady), ..tidy.clone() };
                let has_more = self.change(|database| database.tidy(&converted)) == Some(true);
                Outcome::Tidied(has_more.then_some(tidy))
            }
            Job::Resume { is_urgent } => {
                if is_urgent
                    || self.opener.is_unanswered()
                    || self.attempted.elapsed() >= STORE_RETRY_FULL
                    || Disk::of(&self.opener.dir).is_none_or(|disk| disk.free > 0)
                {
                    self.attempted = Instant::now();
                    self.failure = self.reopen().err().map(|e| e.to_string());
                }
                Outcome::Resumed(self.other.take())
            }
        }
    }

    /// A query that fails is repeated if opening the database anew can help, so that the asker gets no gap.
    fn query(&mut self, room: &Room, query: &Query, since: Steady) -> Option<Found> {
        let (Some(database), None) = (&mut self.database, &self.other) else {
            return self.trace.is_none().then(Found::default);
        };
        let result = match *query {
            Query::FromOffset(from) if since > Steady::MIN => arrived_since(database, room, from, since),
            _ => database.query(room, query),
        };
        let Err(error) = result else { return result.ok() };
        if self.is_reopened || !self.must_reopen() {
            faults!(self.opener.faults, Kind::Unreadable)
                .occur(&self.opener.dir.display(), error.to_string());
            return None;
        }
        // The open transaction is lost in any case.
        self.failure = Some(self.reopen().err().unwrap_or(error).to_string());
        self.query(room, query, since)
    }

    /// After a failure nothing is changed, since it would build on what was rolled back.
    fn change<T>(&mut self, change: impl FnOnce(&mut Database) -> io::Result<T>) -> Option<T> {
        let database = self.database.as_mut().filter(|_| self.failure.is_none())?;
        change(database).map_err(|e| self.failure = Some(e.to_string())).ok()
    }

    fn must_reopen(&self) -> bool {
        self.database.as_ref().is_some_and(|database| {
            database.is_detached() || database.is_damaged() && self.opener.may_rebuild()
        })
    }

    fn reopen(&mut self) -> io::Result<()> {
        if self.must_reopen() {
            let is_damaged = self.database.as_ref().is_some_and(Database::is_damaged);
            self.trace = self.database.take().map(Database::close);
            if is_damaged {
                self.opener.rebuild(None)?;
            }
        }
        if self.database.is_none() {
            // Only the loop has the keys to read messages.
            let (mut database, opened) =
                self.opener.open(Timestamp::default(), &mut |_, _| Import::Later, None)?;
            if !self.trace.is_some_and(|trace| database.resume(trace)) {
                self.skew = Skew(opened.steady - self.steady);
                self.other = Some(self.skew.opened(opened));
            }
            self.database = Some(database);
            self.is_reopened = true;
            faults!(self.opener.faults, Kind::Unreadable).end(&self.opener.dir.display());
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
