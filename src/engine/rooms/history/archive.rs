//! The history on disk, as the node's loop sees it. The loop never waits for the disk: it hands writes and queries to the
//! database's thread, and what is ready together shares one commit.
//!
//! After a failure the node goes on in memory, and from time to time tries to write all that the disk lacks.

mod worker;

use std::{
    collections::VecDeque,
    io, mem,
    path::{Path, PathBuf},
    thread::JoinHandle,
    time::{Duration, Instant},
};

use async_channel::{Receiver, Sender};

use self::worker::{Done, Job, Outcome, Worker};
use super::{
    database::Database,
    ledger::{Counts, Ledger},
    limits,
    query::{Found, Query},
    record::{Opened, StoredRoom, Tidy, Write},
};
use crate::base::{
    faults::{FaultList, Kind, faults},
    flat::FlatMap,
    memory,
    model::{DiskKeep, Reach, Room, dating::Steady},
    on_thread,
    store::Retry,
};

/// `A` asks a query, and `W` waits for a commit.
pub(crate) struct Archive<A, W> {
    dir: PathBuf,
    pub(crate) keep: DiskKeep,
    jobs: Sender<Job>,
    done: Receiver<Done>,
    thread: Option<JoinHandle<()>>,
    /// Jobs that the thread has not answered.
    running: usize,
    rooms: FlatMap<Room, RoomWrites>,
    /// Bytes of messages that the thread has yet to write, and that no commit has been asked for.
    unwritten: usize,
    uncommitted: usize,
    /// The bound of `unwritten`. On a small flash, more would outgrow the log, and stop the room for so long that peers give up.
    backlog: usize,
    due: Option<Instant>,
    /// For the next commit.
    waiters: Vec<W>,
    /// The time of the commit that is under way, and who waits for it.
    commit: Option<(Steady, Vec<W>)>,
    /// When the latest commit was asked for, or has failed.
    latest: Instant,
    /// What has arrived before this time is on the disk.
    pub(crate) committed: Steady,
    failure: Option<(String, Retry)>,
    /// This run of the node has had something of the user to write.
    pub(crate) has_had_data: bool,
    /// Writes go to the thread. After a failure they do so only during an attempt.
    is_writing: bool,
    /// More is to be removed after the next commit.
    tidy: Option<Tidy>,
    askers: VecDeque<A>,
    news: VecDeque<News<A, W>>,
    pub(crate) reaches: Vec<(Room, Reach)>,
    faults: FaultList,
}

#[derive(Default)]
struct RoomWrites {
    pending: Vec<Write>,
    bytes: usize,
    /// Its ledger is to be written even if the counts are the same.
    is_touched: bool,
    /// The counts of its ledger as the thread has them, as the commit under way has them, and as the disk has them.
    written: Counts,
    committing: Counts,
    committed: Counts,
    /// How many more commits have to succeed until the disk has surely forgotten what it had of the room.
    forgetting: u8,
}

pub(crate) enum News<A, W> {
    /// `None`: the disk cannot be read.
    Found(A, Option<Found>),
    /// With the reason if the commit has failed.
    Stored(W, Option<String>),
}

impl<A, W> Archive<A, W> {
    /// Takes a database, or the reason why it cannot be opened.
    pub(crate) fn new(
        dir: &Path,
        keep: DiskKeep,
        database: io::Result<Database>,
        opened: &Opened,
        now: Instant,
        faults: &FaultList,
    ) -> Self {
        let ((jobs, to_do), (sender, done)) = (async_channel::unbounded(), async_channel::unbounded());
        let failure = database.as_ref().err().map(io::Error::to_string);
        let transaction = database.as_ref().map_or(usize::MAX, Database::transaction_bytes);
        let worker = Worker {
            dir: dir.into(),
            keep,
            database: database.ok(),
            failure: failure.clone(),
            faults: faults.clone(),
        };
        let thread =
            on_thread::start(Box::new(move || worker.run(&to_do, &sender)), limits::DATABASE_STACK_BYTES);
        let failure = failure.or(thread.as_ref().err().map(|e| format!("the history has no thread: {e}")));
        let mut rooms = FlatMap::default();
        for &StoredRoom { ref room, length, changes, .. } in &opened.rooms {
            let counts = Counts { length, changes };
            rooms.insert(
                room.clone(),
                RoomWrites { written: counts, committed: counts, ..RoomWrites::default() },
            );
        }
        let mut archive = Archive {
            dir: dir.into(),
            keep,
            jobs,
            done,
            thread: thread.ok(),
            running: 0,
            rooms,
            unwritten: 0,
            uncommitted: 0,
            backlog: transaction.min(limits::UNWRITTEN_BYTES),
            due: None,
            waiters: Vec::new(),
            commit: None,
            latest: now,
            committed: opened.steady,
            failure: None,
            has_had_data: false,
            is_writing: true,
            tidy: None,
            askers: VecDeque::new(),
            news: VecDeque::new(),
            reaches: opened.rooms.iter().map(|stored| (stored.room.clone(), stored.reach)).collect(),
            faults: faults.clone(),
        };
        failure.into_iter().for_each(|why| archive.fail(why, now));
        archive
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.failure.is_some()
    }

    /// Whether the disk is so far behind that the node is to take no more messages.
    pub(crate) fn is_behind(&self) -> bool {
        self.unwritten > self.backlog.min(limits::HISTORY_SAVE_BYTES.saturating_add(memory::window()))
    }

    /// The counts of a room that a query finds.
    pub(crate) fn counts(&self, room: &Room) -> Counts {
        let counts = |writes: &RoomWrites| if self.has_failed() { writes.committed } else { writes.written };
        self.rooms.get(room).map(counts).unwrap_or_default()
    }

    pub(crate) fn write(&mut self, room: &Room, write: Write, now: Instant) {
        let is_retained = matches!(write, Write::Retain(_));
        self.has_had_data |= is_retained || matches!(write, Write::Add(_) | Write::Forget);
        let writes = self.rooms.get_or_insert(room.clone(), RoomWrites::default());
        if matches!(write, Write::Forget) {
            *writes = RoomWrites {
                bytes: writes.bytes,
                forgetting: 1 + u8::from(self.commit.is_some()),
                ..RoomWrites::default()
            };
        }
        if self.is_writing {
            let size = if let Write::Add(entry) | Write::Replace(entry) | Write::Retain(entry) = &write {
                entry.size()
            } else {
                0
            };
            let bytes = size + size_of::<Write>();
            writes.pending.push(write);
            writes.bytes += bytes;
            (self.unwritten, self.uncommitted) = (self.unwritten + bytes, self.uncommitted + size);
            self.commit_at(match self.keep.is_lazy {
                _ if self.uncommitted > limits::HISTORY_SAVE_BYTES || self.is_behind() => now,
                true if is_retained => {
                    (now + limits::RETAINED_SAVE).max(self.latest + limits::RETAINED_SAVE_EVERY)
                }
                _ => now + self.delay(),
            });
        }
    }

    /// How long a change for which nobody waits stays uncommitted.
    pub(crate) fn delay(&self) -> Duration {
        if self.keep.is_lazy { limits::HISTORY_SAVE } else { limits::COMMIT_DELAY }
    }

    /// A room's ledger has changed in another way than by its counts. It is to be on the disk at a time.
    pub(crate) fn touch(&mut self, room: &Room, at: Instant) {
        self.rooms.get_or_insert(room.clone(), RoomWrites::default()).is_touched = true;
        self.commit_at(at);
    }

    /// [`News::Stored`] tells when all writes so far are on the disk.
    pub(crate) fn wait(&mut self, waiter: W, now: Instant) {
        // The user may just have made room, so a waiter is worth an attempt.
        let may_try = self.thread.is_some() && now >= self.latest + limits::COMMIT_DELAY;
        match self.failure.as_ref().filter(|_| !self.is_writing && !may_try) {
            Some((why, _)) => self.news.push_back(News::Stored(waiter, Some(why.clone()))),
            None => self.waiters.push(waiter),
        }
        self.commit_at(now);
    }

    /// Hands the thread what is new in a room.
    pub(crate) fn flush(&mut self, room: &Room, ledger: Option<&Ledger>) {
        let Some(writes) = self.rooms.get_mut(room).filter(|_| self.is_writing) else { return };
        let mut pending = mem::take(&mut writes.pending);
        if let Some(ledger) = ledger
            && (mem::take(&mut writes.is_touched) || ledger.counts != writes.written)
        {
            pending.insert(0, Write::HasQueue(ledger.queued > 0));
            pending.extend(ledger.writes(mem::replace(&mut writes.written, ledger.counts)));
        }
        if !pending.is_empty() {
            let bytes = mem::take(&mut writes.bytes);
            self.send(Job::Write(room.clone(), pending, bytes));
        }
    }

    /// The rooms that may have something to [flush](Self::flush).
    pub(crate) fn rooms(&self) -> Vec<Room> {
        self.rooms.keys().cloned().collect()
    }

    /// `since`: a query by offset may skip what has arrived before.
    pub(crate) fn ask(&mut self, room: &Room, query: Query, since: Steady, asker: A) {
        match self.send(Job::Query(room.clone(), query, since)) {
            true => self.askers.push_back(asker),
            false => self.news.push_back(News::Found(asker, None)),
        }
    }

    pub(crate) fn tidy(&mut self, tidy: Tidy) {
        self.send(Job::Tidy(tidy));
    }

    /// When to commit, to try again, or to take the news.
    pub(crate) fn next_timeout(&self, now: Instant) -> Option<Instant> {
        match &self.failure {
            _ if !self.news.is_empty() => Some(now),
            Some((_, retry)) if !self.is_writing => {
                Some(if self.waiters.is_empty() { retry.next } else { now })
                    .filter(|_| self.running == 0 && self.thread.is_some())
            }
            _ => self.due.filter(|_| self.commit.is_none()),
        }
    }

    pub(crate) fn is_commit_due(&self, now: Instant) -> bool {
        self.is_writing && self.commit.is_none() && self.due.is_some_and(|due| due <= now)
    }

    /// Commits what was flushed.
    pub(crate) fn commit(&mut self, steady: Steady, now: Instant) {
        self.rooms.values_mut().for_each(|writes| writes.committing = writes.written);
        self.commit = Some((steady, mem::take(&mut self.waiters)));
        (self.due, self.uncommitted, self.latest) = (None, 0, now);
        self.send(Job::Commit(steady));
        self.tidy.take().into_iter().for_each(|tidy| self.tidy(tidy));
    }

    /// Whether to write again all that the disk lacks. `is_last`: the node ends, so there is no later attempt.
    pub(crate) fn resume(&mut self, is_last: bool, now: Instant) -> bool {
        let Some((_, retry)) = self.failure.as_mut().filter(|_| !self.is_writing && self.running == 0) else {
            return false;
        };
        self.is_writing = (is_last || !self.waiters.is_empty() || retry.is_due(&self.dir, 0, now))
            && self.send(Job::Resume);
        for writes in self.rooms.values_mut().filter(|_| self.is_writing) {
            writes.pending.extend((writes.forgetting > 0).then_some(Write::Forget));
            (writes.is_touched, self.due) = (true, Some(now));
        }
        self.is_writing
    }

    /// Waits until the thread has done a job.
    pub(crate) async fn next(&mut self, now: impl Fn() -> Instant) {
        match self.done.recv().await {
            Ok(done) => self.on_done(done, now()),
            Err(_) => std::future::pending().await,
        }
    }

    /// Waits until it has done all.
    pub(crate) async fn finish(&mut self, now: Instant) {
        while self.running > 0
            && let Ok(done) = self.done.recv().await
        {
            self.on_done(done, now);
        }
    }

    /// The node ends. A failure has cost nothing if there was nothing to write.
    pub(crate) fn end(&self) {
        if !self.has_had_data {
            faults!(self.faults, Kind::NotStored).end(&self.dir.display());
        }
    }

    pub(crate) fn next_news(&mut self) -> Option<News<A, W>> {
        self.news.pop_front()
    }

    fn commit_at(&mut self, at: Instant) {
        self.due = Some(self.due.map_or(at, |due| due.min(at)));
    }

    /// Returns `false` if there is no thread.
    fn send(&mut self, job: Job) -> bool {
        let is_sent = self.jobs.try_send(job).is_ok();
        self.running += usize::from(is_sent);
        is_sent
    }

    fn on_done(&mut self, Done { outcome, failure, is_due, reaches }: Done, now: Instant) {
        (self.running, self.reaches) = (self.running - 1, reaches);
        if let Some(why) = failure.filter(|_| self.is_writing) {
            self.fail(why, now);
        }
        if is_due && self.commit.is_none() {
            self.commit_at(now);
        }
        match outcome {
            Outcome::Written(bytes) => self.unwritten -= bytes,
            Outcome::Committed => self.on_committed(),
            Outcome::Found(found) => {
                self.news.extend(self.askers.pop_front().map(|asker| News::Found(asker, found)))
            }
            Outcome::Tidied(more) => {
                self.commit_at(now);
                self.tidy = more;
            }
            Outcome::Resumed => self.commit_at(now),
        }
    }

    fn on_committed(&mut self) {
        let Some((steady, waiters)) = self.commit.take() else { return };
        self.committed = steady;
        self.news.extend(waiters.into_iter().map(|waiter| News::Stored(waiter, None)));
        self.rooms.retain(|_, writes| {
            let is_forgotten = writes.forgetting == 1 && writes.written == Counts::default();
            (writes.committed, writes.forgetting) = (writes.committing, writes.forgetting.saturating_sub(1));
            !is_forgotten || writes.is_touched || !writes.pending.is_empty()
        });
        if self.failure.take().is_some() {
            faults!(self.faults, Kind::NotStored).end(&self.dir.display());
        }
    }

    fn fail(&mut self, why: String, now: Instant) {
        faults!(self.faults, Kind::NotStored).begin(&self.dir.display(), why.clone());
        for writes in self.rooms.values_mut() {
            self.unwritten -= mem::take(&mut writes.bytes);
            (writes.pending, writes.written) = (Vec::new(), writes.committed);
        }
        let waiters =
            self.commit.take().into_iter().flat_map(|(_, waiters)| waiters).chain(self.waiters.drain(..));
        self.news.extend(waiters.map(|waiter| News::Stored(waiter, Some(why.clone()))));
        let retry = Retry::after(self.failure.take().map(|(_, retry)| retry), now);
        (self.failure, self.is_writing, self.latest) = (Some((why, retry)), false, now);
    }
}

/// Another node can open the database afterwards. What is not committed is lost.
impl<A, W> Drop for Archive<A, W> {
    fn drop(&mut self) {
        self.jobs.close();
        // A panic there has been reported.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}
