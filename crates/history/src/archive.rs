//! The interface of the node's loop to the history on disk. `Store` in `crates/rooms/src/service/room_log` owns it.
//!
//! The loop never waits for the disk. It sends writes and queries to the database's thread, and gets the
//! results as [`ArchiveEvent`]. Writes that are ready at about the same time share one commit.
//!
//! A write is queued per room (`write`), sent to the thread (`flush`), and then committed (`commit`).
//!
//! After a failure the node continues in memory, and `retry` and `resume` take the disk through its [`Recovery`].

mod losses;
pub(crate) mod opener;
pub(crate) mod queue_space;
mod recovery;
mod skew;
mod thread;
mod worker;

use std::{
    collections::VecDeque,
    io, mem,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use warren_base::{
    faults::{FaultList, Kind, faults},
    flat::FlatMap,
    memory,
};
use warren_model::{DiskKeep, Mask, Room, dating::Steady};

pub(crate) use self::opener::Opener;
use self::{
    queue_space::Measurement,
    recovery::Recovery,
    thread::Thread,
    worker::{Answer, Job, Outcome, Worker},
};
use crate::{
    database::Database,
    ledger::{Counts, Ledger},
    limits,
    query::{Found, Query},
    record::{ExpiryContext, Extent, Opened, StoredRoom, Write},
    sieve::{Codec, Shortcuts},
};

/// Bytes of waiting messages beyond which they are written at once.
const HISTORY_SAVE_BYTES: usize = 256 * 1024;

/// How long a message for which nobody waits stays uncommitted, so that the next messages share its commit.
const COMMIT_DELAY: Duration = Duration::from_secs(1);

/// How long another member's sensor reading stays uncommitted if nothing depends on it. It then shares the
/// commit of this node's own next reading. If all members lose power at once, this much of the data of an
/// author without a disk is lost.
const COMMIT_DEFERRED: Duration = Duration::from_secs(30);

/// With `--sync lazy`, how long a retained value waits for further ones before it is committed.
const RETAINED_COMMIT_DELAY: Duration = Duration::from_secs(2);

/// With `--sync lazy`, the minimum time from the previous commit to one for retained values. That makes at
/// most 8,640 such commits a day, each of which writes only the new messages.
const RETAINED_COMMIT_INTERVAL: Duration = Duration::from_secs(10);

/// Maximum bytes of messages that wait for the database. Beyond that, the node accepts no more from clients
/// or neighbours.
const MAX_UNWRITTEN_BYTES: usize = 1024 * 1024;

/// While the thread has a job, the loop checks every 2 s whether it has answered. After this many checks
/// without an answer, the disk counts as failed. A hard disk takes up to 10 s to spin up.
const MAX_MISSED_CHECKS: u32 = 8;

/// Batches writes, schedules commits, and tracks failures of the disk. The caller identifies each query by a
/// value of `A`, and each wait for a commit by a value of `W`.
pub struct Archive<A, W> {
    dir: PathBuf,
    /// The options for how much is kept on disk, and whether commits are lazy (`--sync lazy`).
    pub keep: DiskKeep,
    thread: Thread,
    rooms: FlatMap<Room, RoomWrites>,
    /// The masks of the private rooms.
    pub masks: FlatMap<Room, Mask>,
    /// Bytes of the writes that the thread has yet to perform.
    unwritten_bytes: usize,
    /// Bytes of the envelopes that were written since the latest commit was requested.
    uncommitted_bytes: usize,
    /// The bound of `unwritten_bytes`: [`MAX_UNWRITTEN_BYTES`], or one transaction's worth if that is less.
    /// On a small flash, more would outgrow the write-ahead log, and stall the room for so long that peers
    /// give up.
    max_unwritten_bytes: usize,
    /// When the next commit is due.
    commit_due: Option<Instant>,
    /// When the commit would be due if no write had been deferred.
    undeferred_commit_due: Option<Instant>,
    /// The callers that wait for the next commit.
    waiters: Vec<W>,
    running_commit: Option<RunningCommit<W>>,
    /// When the latest commit was requested, or the latest failure occurred.
    last_commit_or_failure: Instant,
    /// Messages that arrived before this time are on the disk.
    pub committed_until: Steady,
    recovery: Recovery,
    /// Whether there has been user data to write since the node started.
    pub has_had_data: bool,
    /// An unfinished job of expiry, which continues after the next commit.
    unfinished_tidy: Option<ExpiryContext>,
    indexing: Indexing,
    /// The callers of the queries that the thread has yet to answer, in order.
    askers: VecDeque<A>,
    /// The results that the caller has yet to fetch with `next_event`.
    events: VecDeque<ArchiveEvent<A, W>>,
    /// How much of each room's history is on the disk, as of the thread's latest answer.
    extents: Vec<(Room, Extent)>,
    /// The rooms whose losses have yet to be requested from the neighbours.
    rooms_to_repair: Vec<Room>,
    /// The bytes that retained values may take on the disk, or `None` while no database is open.
    pub max_retained_bytes: Option<u64>,
    /// The space for queued messages on the disk.
    measurement: Measurement,
    faults: FaultList,
}

/// The state of the work on the index of subjects, and on masks. Nothing waits for its commit, since what a crash loses of it
/// is written again.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Indexing {
    Idle,
    /// The thread has a job.
    Running,
    /// The latest job has lacked space, which the next commit may bring.
    Stalled,
}

/// A commit that the thread has been asked for, and has not answered yet.
struct RunningCommit<W> {
    /// The steady time at which the commit was requested.
    steady: Steady,
    /// The callers that wait for this commit.
    waiters: Vec<W>,
}

/// The progress of one room's writes on their way to the disk.
#[derive(Default)]
struct RoomWrites {
    /// The writes that have not been sent to the thread yet.
    pending: Vec<Write>,
    /// The part of [`Archive::unwritten_bytes`] that `pending` takes.
    pending_bytes: usize,
    /// Whether the room's ledger has to be written even if its counts are unchanged.
    is_ledger_dirty: bool,
    /// The counts of the room's ledger as sent to the thread, as in the commit under way, and as on the disk.
    sent_counts: Counts,
    committing_counts: Counts,
    committed_counts: Counts,
    /// A ledger gets a new ID at each start of the node. These flags tell whether the ledger with that ID has
    /// been sent to the thread, is in the commit under way, and is on the disk.
    is_ledger_id_sent: bool,
    is_ledger_id_committing: bool,
    is_ledger_id_committed: bool,
    /// The number of queued messages in the ledger that was sent to the thread last.
    sent_queued: u64,
    /// How many more commits have to succeed until a [`Write::Forget`] is surely on the disk.
    commits_until_forgotten: u8,
}

/// A result for a caller of [`Archive::ask`] or [`Archive::wait`].
pub enum ArchiveEvent<A, W> {
    /// The result of a query, or `None` if the disk cannot be read.
    Found(A, Option<Found>),
    /// The awaited commit has finished. The string is the reason if it has failed.
    Stored(W, Option<String>),
}

impl<A, W> Archive<A, W> {
    /// Starts the database's thread. If `database` is an error, the archive begins in the failed state.
    pub fn new(opener: Opener, database: io::Result<Database>, opened: &Opened, now: Instant) -> Self {
        let failure = database.as_ref().err().map(io::Error::to_string);
        let transaction_bytes = database.as_ref().map_or(usize::MAX, Database::transaction_bytes);
        let max_retained_bytes = database.as_ref().ok().map(Database::max_retained_bytes);
        let extents = database.as_ref().map(Database::extents).unwrap_or_default();
        let dir = opener.dir.clone();
        let keep = opener.keep;
        let faults = opener.faults.clone();
        let mut worker = Worker::new(opener, database, opened.steady);
        let thread = Thread::start(move |job| worker.answer(job));
        let failure = failure.or(thread.spawn_error().map(|e| format!("the history has no thread: {e}")));
        let mut archive = Archive {
            dir,
            keep,
            thread,
            rooms: FlatMap::default(),
            masks: FlatMap::default(),
            unwritten_bytes: 0,
            uncommitted_bytes: 0,
            max_unwritten_bytes: transaction_bytes.min(MAX_UNWRITTEN_BYTES),
            commit_due: None,
            undeferred_commit_due: None,
            waiters: Vec::new(),
            running_commit: None,
            last_commit_or_failure: now,
            committed_until: opened.steady,
            recovery: Recovery::WORKING,
            has_had_data: false,
            unfinished_tidy: None,
            indexing: Indexing::Idle,
            askers: VecDeque::new(),
            events: VecDeque::new(),
            extents: Vec::new(),
            rooms_to_repair: Vec::new(),
            max_retained_bytes,
            measurement: Measurement::new(now),
            faults,
        };
        archive.init_counts(opened);
        archive.set_extents(extents);
        if let Some(why) = failure {
            archive.fail(why, false, now);
        }
        archive
    }

    pub fn extent(&self, room: &Room) -> Option<&Extent> {
        self.extents.iter().find(|(other, _)| other == room).map(|(_, extent)| extent)
    }

    /// Returns how many of the `queued` messages that a room's ledger counts have not been evicted.
    pub fn remaining_queued(&self, room: &Room, queued: u64) -> u64 {
        let is_same_queue = self.rooms.get(room).is_some_and(|writes| queued >= writes.sent_queued);
        match self.extent(room) {
            Some(extent) if is_same_queue => queued.saturating_sub(extent.dropped_queued_messages),
            _ => queued,
        }
    }

    pub fn has_failed(&self) -> bool {
        self.recovery.failure().is_some()
    }

    /// Whether the disk may have failed to answer queries, or lost records of which messages have arrived,
    /// since [`Self::take_recovered_database`].
    pub fn was_unreachable(&self) -> bool {
        self.recovery.was_unreachable()
    }

    /// Whether so many writes wait for the disk that the node should accept no more messages.
    pub fn is_behind(&self) -> bool {
        if !self.recovery.is_writing() {
            return false;
        }
        // The limit shrinks when memory is short.
        let limit_by_memory = HISTORY_SAVE_BYTES.saturating_add(memory::window());
        self.unwritten_bytes > self.max_unwritten_bytes.min(limit_by_memory)
    }

    /// Returns the counts of a room's ledger as a query of the database sees them.
    pub fn counts(&self, room: &Room) -> Counts {
        let counts = |writes: &RoomWrites| {
            if self.has_failed() { writes.committed_counts } else { writes.sent_counts }
        };
        self.rooms.get(room).map(counts).unwrap_or_default()
    }

    /// Returns the length of a room's log on the disk, once a commit of this start has stored the room.
    pub fn stored_length(&self, room: &Room) -> Option<u64> {
        let writes = self.rooms.get(room)?;
        writes.is_ledger_id_committed.then_some(writes.committed_counts.length)
    }

    /// Queues a write, and schedules a commit for it.
    pub fn write(&mut self, room: &Room, write: Write, now: Instant) {
        self.write_or_defer(room, write, false, now);
    }

    /// Like [`Self::write`]. With `may_wait`, the commit is deferred for [`COMMIT_DEFERRED`], or
    /// until [`Self::hurry`].
    pub fn write_or_defer(&mut self, room: &Room, write: Write, may_wait: bool, now: Instant) {
        let is_retained = matches!(write, Write::Retain(_));
        self.has_had_data |= is_retained || matches!(write, Write::Add(_) | Write::Forget);
        let writes = self.rooms.get_or_insert(room.clone(), RoomWrites::default());
        if matches!(write, Write::Forget) {
            // A commit that is under way does not include this write, so then only the second one counts.
            *writes = RoomWrites {
                pending_bytes: writes.pending_bytes,
                commits_until_forgotten: 1 + u8::from(self.running_commit.is_some()),
                ..RoomWrites::default()
            };
        }
        if self.recovery.is_writing() {
            let size = if let Write::Add(entry)
            | Write::Replace(entry)
            | Write::Repair(entry)
            | Write::Retain(entry) = &write
            {
                entry.size()
            } else {
                0
            };
            let bytes = size + size_of::<Write>();
            writes.pending.push(write);
            writes.pending_bytes += bytes;
            self.unwritten_bytes += bytes;
            self.uncommitted_bytes += size;
            let due = if self.uncommitted_bytes > HISTORY_SAVE_BYTES || self.is_behind() {
                now
            } else if self.keep.is_lazy && is_retained {
                (now + RETAINED_COMMIT_DELAY).max(self.last_commit_or_failure + RETAINED_COMMIT_INTERVAL)
            } else if !self.keep.is_lazy && may_wait {
                self.undeferred_commit_due.get_or_insert(now + COMMIT_DELAY);
                now + COMMIT_DEFERRED
            } else {
                now + self.commit_delay()
            };
            self.schedule_commit(due);
        }
    }

    /// Cancels the deferral, so that deferred writes are committed as soon as ordinary ones.
    pub fn hurry(&mut self) {
        if let Some(due) = self.undeferred_commit_due.take() {
            self.schedule_commit(due);
        }
    }

    /// Returns how long a change for which nobody waits stays uncommitted.
    pub fn commit_delay(&self) -> Duration {
        if self.keep.is_lazy { limits::HISTORY_SAVE } else { COMMIT_DELAY }
    }

    /// Schedules a commit of a room's ledger for the time `at`, after a change that its counts do not show.
    pub fn mark_ledger_dirty(&mut self, room: &Room, at: Instant) {
        self.rooms.get_or_insert(room.clone(), RoomWrites::default()).is_ledger_dirty = true;
        self.schedule_commit(at);
    }

    /// Requests a commit. [`ArchiveEvent::Stored`] reports when all writes so far are on the disk, or have failed.
    pub fn wait(&mut self, waiter: W, now: Instant) {
        // The user may just have freed space, so a waiter justifies an early attempt.
        let may_attempt = self.thread.accepts_jobs() && now >= self.last_commit_or_failure + COMMIT_DELAY;
        let has_chance = !self.recovery.awaits_attempt() || may_attempt;
        match self.recovery.failure() {
            Some(failure) if !has_chance && !failure.is_passing => {
                self.events.push_back(ArchiveEvent::Stored(waiter, Some(failure.reason.clone())));
            }
            _ => self.waiters.push(waiter),
        }
        self.schedule_commit(now);
    }

    /// Sends a room's queued writes and the changes of its ledger to the thread.
    pub fn flush(&mut self, room: &Room, ledger: Option<&Ledger>) {
        if !self.recovery.is_writing() {
            return;
        }
        let Some(writes) = self.rooms.get_mut(room) else { return };
        let mask = self.masks.get(room).copied();
        let mut pending = mem::take(&mut writes.pending);
        if let Some(ledger) = ledger
            && (writes.is_ledger_dirty || ledger.counts != writes.sent_counts)
        {
            writes.is_ledger_dirty = false;
            writes.is_ledger_id_sent = true;
            pending.insert(0, Write::HasQueue(ledger.queued > 0));
            // A queue that has shrunk was delivered as far as its evicted messages, even if another has
            // begun.
            if ledger.queued < mem::replace(&mut writes.sent_queued, ledger.queued) {
                pending.insert(0, Write::HasQueue(false));
            }
            pending.extend(ledger.writes(writes.sent_counts, mask));
            writes.sent_counts = ledger.counts;
        }
        if !pending.is_empty() {
            let bytes = mem::take(&mut writes.pending_bytes);
            self.thread.send(Job::Write(room.clone(), mask, pending, bytes));
        }
    }

    /// Returns the rooms that may have something to [flush](Self::flush).
    pub fn rooms(&self) -> Vec<Room> {
        self.rooms.keys().cloned().collect()
    }

    /// Sends a query, whose result arrives as [`ArchiveEvent::Found`].
    pub fn ask(&mut self, room: &Room, query: Query, shortcuts: Shortcuts, asker: A) {
        if self.thread.send(Job::Query(room.clone(), self.masks.get(room).copied(), query, shortcuts)) {
            self.askers.push_back(asker);
        } else {
            self.events.push_back(ArchiveEvent::Found(asker, None));
        }
    }

    /// Starts a search for lost messages, or the next step of masking, or of indexing if
    /// `codec_of` returns the codec of a room that needs it.
    pub fn index(&mut self, codec_of: &dyn Fn(&Room) -> Option<Arc<dyn Codec>>) {
        self.search_if_due();
        if self.indexing != Indexing::Idle || self.has_failed() {
            return;
        }
        for (room, extent) in &self.extents {
            let job = match self.masks.get(room) {
                Some(mask) if extent.needs_masking => Some(Job::Mask(room.clone(), *mask)),
                _ if extent.needs_indexing => codec_of(room).map(|codec| Job::Index(room.clone(), codec)),
                _ => None,
            };
            if job.is_some_and(|job| self.thread.send(job)) {
                self.indexing = Indexing::Running;
                return;
            }
        }
    }

    /// Starts to remove expired messages.
    pub fn tidy(&mut self, tidy: ExpiryContext) {
        self.thread.send(Job::Tidy(tidy));
    }

    /// Returns when to commit or to make an attempt. Returns `now` if [`Self::next_event`] has an event, or
    /// if writing can resume.
    pub fn next_timeout(&self, now: Instant) -> Option<Instant> {
        if !self.events.is_empty() || self.recovery.is_usable() {
            Some(now)
        } else if self.recovery.awaits_attempt() {
            self.next_attempt()
        } else if self.running_commit.is_none() {
            self.commit_due
        } else {
            None
        }
    }

    pub fn is_commit_due(&self, now: Instant) -> bool {
        self.recovery.is_writing()
            && self.running_commit.is_none()
            && self.commit_due.is_some_and(|due| due <= now)
    }

    /// Starts a commit of all flushed writes.
    pub fn commit(&mut self, steady: Steady, now: Instant) {
        for writes in self.rooms.values_mut() {
            writes.committing_counts = writes.sent_counts;
            writes.is_ledger_id_committing = writes.is_ledger_id_sent;
        }
        self.running_commit = Some(RunningCommit { steady, waiters: mem::take(&mut self.waiters) });
        self.commit_due = None;
        self.undeferred_commit_due = None;
        self.uncommitted_bytes = 0;
        self.last_commit_or_failure = now;
        self.thread.send(Job::Commit(steady));
        if let Some(tidy) = self.unfinished_tidy.take() {
            self.tidy(tidy);
        }
    }

    /// After a failure, asks the thread to check the disk if an attempt is due. `is_stopping`: the node is
    /// stopping, so the pause is skipped.
    pub fn retry(&mut self, is_stopping: bool, now: Instant) {
        if self.next_attempt().is_some_and(|due| is_stopping || due <= now) {
            self.thread.send(Job::Resume { is_urgent: is_stopping || !self.waiters.is_empty() });
        }
    }

    /// Returns `Some` once when a database that was unreachable is back. The inner value has the database's
    /// contents if it is not the same database as before.
    pub fn take_recovered_database(&mut self) -> Option<Option<Opened>> {
        let other = self.recovery.take_outage()?.other_database;
        if let Some(opened) = &other {
            // Pending deletions of rooms are dropped too: without this database, the node could not tell what
            // they would delete.
            for writes in self.rooms.values_mut() {
                *writes = RoomWrites::default();
            }
            self.committed_until = Steady::MIN;
            self.init_counts(opened);
        }
        Some(other)
    }

    /// Resumes writing if the disk is usable again. If this returns `true`, the caller has to write again all
    /// that the disk lacks.
    pub fn resume(&mut self, now: Instant) -> bool {
        if !self.recovery.resume() {
            return false;
        }
        for writes in self.rooms.values_mut() {
            if writes.commits_until_forgotten > 0 {
                writes.pending.push(Write::Forget);
            }
            writes.is_ledger_dirty = true;
        }
        self.schedule_commit(now);
        true
    }

    /// Waits until the thread has finished a job, and handles all answers that are ready. If a busy node
    /// handled only one answer in each turn, the disk would be idle and still count as behind.
    pub async fn next(&mut self, now: impl Fn() -> Instant) {
        let answer = self.thread.next(MAX_MISSED_CHECKS).await;
        self.on_answer(answer, now());
        while let Some(answer) = self.thread.try_next() {
            self.on_answer(Some(answer), now());
        }
    }

    /// Waits until the thread has finished all jobs, or has stopped answering.
    pub async fn finish(&mut self, now: Instant) {
        while self.thread.is_busy() && self.thread.accepts_jobs() {
            let answer = self.thread.next(limits::MAX_MISSED_CHECKS_AT_STOP).await;
            self.on_answer(answer, now);
        }
    }

    /// Called when the node stops. Clears the fault of a failed disk if there was nothing to write, since
    /// nothing is lost.
    pub fn end(&self) {
        if !self.has_had_data {
            faults!(self.faults, Kind::NotStored).end(&self.dir.display());
        }
    }

    pub fn next_event(&mut self) -> Option<ArchiveEvent<A, W>> {
        self.events.pop_front()
    }

    /// Initialises the counts of the rooms that a database contains.
    fn init_counts(&mut self, opened: &Opened) {
        for &StoredRoom { ref room, length, changes, .. } in &opened.rooms {
            let counts = Counts { length, changes };
            self.rooms.insert(
                room.clone(),
                RoomWrites { sent_counts: counts, committed_counts: counts, ..RoomWrites::default() },
            );
        }
    }

    /// Makes sure that a commit is due no later than `at`.
    fn schedule_commit(&mut self, at: Instant) {
        self.commit_due = Some(self.commit_due.map_or(at, |due| due.min(at)));
    }

    /// Returns when to check a failed disk again. `None` if there is no failure, or if the thread cannot do
    /// that at present.
    fn next_attempt(&self) -> Option<Instant> {
        let failure = self.recovery.failure()?;
        let is_thread_free = self.thread.accepts_jobs() && !self.thread.is_busy();
        if !self.recovery.awaits_attempt() || !is_thread_free {
            return None;
        }
        // The pause is skipped if a caller waits for a commit.
        if self.waiters.is_empty() {
            Some(self.last_commit_or_failure + failure.retry_pause)
        } else {
            Some(self.last_commit_or_failure)
        }
    }

    /// Handles an answer of the thread. `None` means that the disk does not answer. The thread may still do
    /// its jobs later, which is harmless: a repeated write changes nothing.
    fn on_answer(&mut self, answer: Option<Answer>, now: Instant) {
        let Some(Answer {
            outcome,
            failure,
            wants_commit,
            may_recover_by_reopening,
            extents,
            max_retained_bytes,
            queue_space,
        }) = answer
        else {
            self.measurement.update(None, now);
            self.recovery.on_unreachable();
            self.events.extend(self.askers.drain(..).map(|asker| ArchiveEvent::Found(asker, None)));
            return self.fail(opener::no_answer_error(&self.dir).to_string(), false, now);
        };
        self.set_extents(extents);
        self.max_retained_bytes = max_retained_bytes;
        self.measurement.update(queue_space, now);
        if may_recover_by_reopening {
            self.recovery.on_unreachable();
        }
        if matches!(outcome, Outcome::Resumed(_)) && !self.thread.has_timed_out() {
            self.recovery.on_usable();
        }
        // The thread repeats its failure in every answer. It counts only while writing, or during an attempt.
        if let Some(why) = failure
            && !self.recovery.awaits_attempt()
        {
            // If opening the database again may help, the waiters get one more attempt before they are told
            // of the failure.
            self.fail(why, may_recover_by_reopening && !self.has_failed(), now);
        }
        if wants_commit && self.running_commit.is_none() {
            self.schedule_commit(now);
        }
        match outcome {
            Outcome::Written(bytes) => self.unwritten_bytes -= bytes,
            Outcome::Committed => self.on_committed(),
            Outcome::Measured | Outcome::Resumed(None) => {}
            Outcome::Indexed { has_space: true } => {
                self.indexing = Indexing::Idle;
                self.schedule_commit(now + self.commit_delay());
            }
            Outcome::Indexed { has_space: false } => self.indexing = Indexing::Stalled,
            Outcome::Found(found) => {
                if let Some(asker) = self.askers.pop_front() {
                    self.events.push_back(ArchiveEvent::Found(asker, found));
                }
            }
            Outcome::Tidied(more) => {
                self.schedule_commit(now);
                self.unfinished_tidy = more;
            }
            Outcome::Resumed(Some(opened)) => self.recovery.on_other_database(opened),
        }
    }

    fn on_committed(&mut self) {
        let Some(RunningCommit { steady, waiters }) = self.running_commit.take() else { return };
        self.committed_until = steady;
        if self.indexing == Indexing::Stalled {
            self.indexing = Indexing::Idle;
        }
        self.events.extend(waiters.into_iter().map(|waiter| ArchiveEvent::Stored(waiter, None)));
        self.rooms.retain(|_, writes| {
            writes.is_ledger_id_committed = writes.is_ledger_id_committing;
            // A room whose deletion this commit has stored loses its entry, unless it was written to since.
            let is_forgotten = writes.commits_until_forgotten == 1 && writes.sent_counts == Counts::default();
            writes.committed_counts = writes.committing_counts;
            writes.commits_until_forgotten = writes.commits_until_forgotten.saturating_sub(1);
            !is_forgotten || writes.is_ledger_dirty || !writes.pending.is_empty()
        });
        if self.recovery.on_committed() {
            self.request_losses_again();
            faults!(self.faults, Kind::NotStored).end(&self.dir.display());
        }
    }

    /// Enters the failed state: reports the fault, drops the queued writes, and notifies all waiters unless
    /// the failure is passing.
    fn fail(&mut self, why: String, is_passing: bool, now: Instant) {
        faults!(self.faults, Kind::NotStored).begin(&self.dir.display(), why.clone());
        for writes in self.rooms.values_mut() {
            self.unwritten_bytes -= mem::take(&mut writes.pending_bytes);
            writes.pending = Vec::new();
            writes.sent_counts = writes.committed_counts;
        }
        let mut waiters = self.running_commit.take().map(|commit| commit.waiters).unwrap_or_default();
        waiters.append(&mut self.waiters);
        if is_passing {
            self.waiters = waiters;
        } else {
            self.events
                .extend(waiters.into_iter().map(|waiter| ArchiveEvent::Stored(waiter, Some(why.clone()))));
        }
        self.recovery.fail(why, is_passing);
        self.last_commit_or_failure = now;
    }
}

#[cfg(test)]
mod tests {
    use smol::future::block_on;

    use super::*;

    #[test]
    fn a_silent_disk_is_a_failed_one_until_it_answers() {
        let (faults, now, room) = (FaultList::default(), Instant::now(), "den".parse().expect("a room"));
        let opener = Opener::new("usb".as_ref(), None, DiskKeep::default(), &faults);
        let mut archive = Archive::new(opener, Err(io::Error::other("")), &Opened::default(), now);
        let (release, hang) = async_channel::bounded::<()>(1);
        archive.thread = Thread::start(move |job| {
            let outcome = match job {
                Job::Write(.., bytes) => Outcome::Written(hang.recv_blocking().map_or(bytes, |()| 0)),
                Job::Query(..) => Outcome::Found(Some(Found::default())),
                Job::Resume { .. } => Outcome::Resumed(None),
                _ => Outcome::Committed,
            };
            Answer {
                outcome,
                failure: None,
                wants_commit: false,
                may_recover_by_reopening: false,
                extents: Vec::new(),
                max_retained_bytes: None,
                queue_space: None,
            }
        });
        let resume = |archive: &mut Archive<(), ()>| {
            archive.retry(true, now);
            block_on(archive.finish(now));
            archive.resume(now)
        };
        assert!(resume(&mut archive));
        while !archive.is_behind() {
            archive.write(&room, Write::Release(1), now);
        }
        archive.flush(&room, None);
        for _ in 0..2 {
            archive.ask(&room, Query::FromOffset(0), Shortcuts::NONE, ());
            archive.wait((), now);
            assert!(!resume(&mut archive) && !archive.is_behind());
            assert!(matches!(archive.next_event(), Some(ArchiveEvent::Found((), None))));
            assert!(
                matches!(archive.next_event(), Some(ArchiveEvent::Stored((), Some(why))) if why.contains("'usb' does not answer"))
            );
        }
        drop(release);
        while archive.thread.is_busy() {
            block_on(archive.next(|| now));
        }
        assert!(resume(&mut archive) && archive.next_event().is_none() && faults.why_unsaved().is_some());
        archive.commit(0, now);
        block_on(archive.finish(now));
        assert_eq!(faults.why_unsaved(), None);
    }
}
