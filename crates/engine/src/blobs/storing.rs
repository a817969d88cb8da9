//! Stores large payloads and hands them to this node's clients.
//!
//! A retained message has a claim on its large payload. A node with lazy storage answers its clients before
//! it writes to disk. `at` is the index of a large payload's entry in the cache.
//!
//! This module accepts the large payloads that clients publish, evicts and expires large payloads to stay
//! within the budget, and writes them from memory to disk. The eviction policy is in `cache`, and the files
//! are in `disk`.

use std::{
    io,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::BoxFuture;
use warren_base::{
    faults::{Kind, faults},
    store::Retry,
};
use warren_gossip::internal::limits::PUBLISH_PATIENCE;
use warren_history::limits::HISTORY_SAVE;
use warren_model::{Room, cursor::author_of, dating::Steady, large::PayloadId, metrics::PayloadLoss};
use warren_rooms::RoomError;

use super::{
    Blobs, Outcome, Reply, View,
    cache::{Draft, Entry, Expiry, Need, NoSpace, Rank, Search, State},
    disk::is_unavailable,
    limits,
};
use crate::{
    api::{Answer, LargePayload, Pieces, Refusal, reply},
    limits::PAYLOAD_PIECE_BYTES,
};

/// How long a large payload is kept while the message that refers to it has not been delivered. It is longer
/// than a message waits for its predecessors.
const PAYLOAD_REFERENCE_WAIT: Duration = Duration::from_secs(15 * 60);

/// Delay before a node with lazy storage writes an important large payload (see [`Entry::is_important`]) to
/// disk. Other large payloads wait as long as messages do (`HISTORY_SAVE`), so that most of a camera's
/// snapshots are gone before they wear the flash.
const PAYLOAD_WRITE_DELAY: Duration = Duration::from_secs(3);

/// A large payload that a client wants to publish, and that waits for space in the budget.
pub(super) struct PendingPayload {
    room: Room,
    payload: LargePayload,
    /// The hash of the subject if the value is retained, or else 0.
    subject: u64,
    answer: Reply,
    /// When to stop waiting for space.
    deadline: Instant,
}

impl Blobs {
    /// Stores the large payload that a client is about to publish. The [`LargePayload`] in the answer keeps
    /// it from being evicted.
    pub(crate) fn store_for_publishing(
        &mut self,
        room: Room,
        payload: LargePayload,
        subject: u64,
        answer: Reply,
        now: Instant,
    ) {
        self.pending_payloads.push(PendingPayload {
            room,
            payload,
            subject,
            answer,
            deadline: now + PUBLISH_PATIENCE,
        });
        self.due = Some(now);
    }

    /// Answers a client with a large payload. If the node lacks it and `may_fetch` is set, the answer waits
    /// until it has been fetched.
    pub(crate) fn get(&mut self, room: Room, id: PayloadId, may_fetch: bool, answer: Reply, view: &View<'_>) {
        let is_joined = view.rooms.membership().members(&room).is_some();
        if !is_joined && !view.rooms.log().has_left(&room) {
            return reply(&answer, Err(Refusal::from(RoomError::NotInRoom(room))));
        }
        // No member of a room that this node has left is asked.
        let may_fetch = may_fetch && is_joined;
        // The author is not known here, so a new entry gets 0.
        let at = self.cache.find_or_insert(&room, id, 0, view.now);
        self.due = Some(view.now);
        // A client may ask again for each part, even for a large payload whose reference this node has
        // forgotten.
        let entry = &mut self.cache.entries[at];
        entry.await_reference(view.now);
        entry.read_at = Some(view.now);
        if entry.is_complete() {
            return self.answer_with_payload(at, may_fetch, answer, view.now);
        }
        if !may_fetch {
            return reply(&answer, Err(Refusal::NoPayload(id.size)));
        }
        if entry.waiters.is_empty() {
            entry.start_search(view.now);
        }
        entry.waiters.push((answer, view.now + limits::PAYLOAD_PATIENCE_MOST));
    }

    /// Answers a client with a complete large payload. Its file is verified first, unless that was done a
    /// moment ago.
    pub(super) fn answer_with_payload(&mut self, at: usize, may_fetch: bool, answer: Reply, now: Instant) {
        let entry = &self.cache.entries[at];
        if let Some(pieces) = &entry.memory {
            return reply(&answer, Ok(Answer::LargePayload(LargePayload::new(pieces.clone()))));
        }
        let room = entry.room.clone();
        let id = entry.id;
        let pieces = self.open(at);
        let is_verified = entry.is_verified(now);
        let verify = async move {
            let pieces = pieces.await?;
            if !is_verified {
                for number in 0..pieces.count() {
                    pieces.piece(number).await?;
                }
            }
            Ok(LargePayload::new(pieces))
        };
        self.protocol.spawn(async move { Outcome::Opened(room, id, may_fetch, answer, verify.await) });
    }

    /// Writes all unwritten large payloads and reports all losses, before the node shuts down.
    pub(crate) async fn end(&mut self) {
        self.may_write = self.folder.is_some();
        self.poll_receipts(Instant::now());
        for at in 0..self.cache.entries.len() {
            if let Some(write) = self.begin_write(at) {
                let Entry { room, id, .. } = &self.cache.entries[at];
                let room = room.clone();
                let id = *id;
                let result = write.await;
                self.on_written(&room, id, result, Instant::now());
            }
        }
        self.poll_receipts(Instant::now());
        if self.may_write {
            self.on_all_written();
        }
        if let Some(folder) = &self.folder {
            folder.flush().await;
        }
        self.losses.report(None, &self.faults);
    }

    /// Returns the pieces of a complete large payload, from memory or from its file.
    pub(super) fn open(&self, at: usize) -> BoxFuture<'static, io::Result<Arc<Pieces>>> {
        let entry = &self.cache.entries[at];
        match (entry.memory.clone(), &self.folder) {
            (None, Some(folder)) => folder.file(entry).open(),
            (pieces, _) => Box::pin(std::future::ready(pieces.ok_or(io::ErrorKind::InvalidData.into()))),
        }
    }

    /// Handles a file that could not be read, by searching for the large payload at peers. A damaged file is
    /// set aside. If only the disk is unavailable, the file stays, and a later scan of the folder finds it
    /// again.
    pub(super) fn on_unreadable(&mut self, room: &Room, id: PayloadId, error: &io::Error, now: Instant) {
        let Some(at) = self.cache.find(room, id) else { return };
        let entry = &mut self.cache.entries[at];
        if !entry.is_complete() || entry.memory.is_some() {
            return;
        }
        entry.state = State::Absent;
        entry.has_file = false;
        if is_unavailable(error) {
            self.surveys.set_stale();
        } else if let Some(folder) = &self.folder {
            self.losses.add(PayloadLoss::Damaged);
            folder.set_aside(entry);
        }
        entry.start_search(now);
    }

    /// Evicts other large payloads until the one at `at` fits.
    pub(super) fn make_space(&mut self, at: usize, need: Need, now: Instant) -> Result<(), NoSpace> {
        for victim in [self.cache.victims(at, need, now)?, self.victims_in_memory(at, need)?].concat() {
            let entry = &mut self.cache.entries[victim];
            entry.search.due = None;
            // Evicting a retained message is no loss if the large payload that is being published replaces
            // that message.
            let is_replaced = matches!(&*entry.claims, [claim] if need == Need::Publishing(claim.subject));
            if entry.rank() == Rank::Retained && entry.is_complete() && !is_replaced {
                self.losses.add(PayloadLoss::Evicted);
            }
            self.evict(victim);
        }
        Ok(())
    }

    /// Creates the draft for a large payload for which space has been made. The pieces go to a file if
    /// possible, but a node with lazy storage keeps them in memory while it has enough. Returns `None` if the
    /// memory cannot be allocated.
    pub(super) fn begin_draft(&mut self, at: usize, mut pieces: Pieces) -> Option<Box<Draft>> {
        let is_memory_tight =
            self.cache.memory_bytes() + pieces.id.size > self.memory_allowed / limits::PAYLOAD_BUDGET_DIVISOR;
        let entry = &mut self.cache.entries[at];
        if let Some(folder) = &self.folder
            && (is_memory_tight || !self.is_lazy)
            && self.may_write
        {
            entry.has_file = true;
            return Some(Box::new(folder.file(entry).draft(pieces)));
        }
        entry.has_file = false;
        pieces.bytes.try_reserve_exact(pieces.id.size).ok()?;
        Some(Box::new(Draft::new(pieces)))
    }

    /// Marks a large payload as complete, and answers the clients that wait for it.
    pub(super) fn complete(&mut self, at: usize, pieces: Arc<Pieces>, now: Instant) {
        let entry = &mut self.cache.entries[at];
        self.latest_serial += 1;
        entry.state = State::Complete;
        entry.progress_at = now;
        entry.serial = self.latest_serial;
        entry.search = Search::default();
        entry.verified_at = Some(now);
        if pieces.file.is_none() {
            entry.memory = Some(pieces.clone());
        }
        entry.answer(&Ok(LargePayload::new(pieces)));
    }

    /// Drops the bytes of a large payload from memory and disk, but keeps its entry.
    pub(super) fn release(&mut self, at: usize) {
        let entry = &mut self.cache.entries[at];
        if let Some(folder) = &self.folder
            && (entry.uses_space() || entry.has_file)
        {
            folder.remove(entry);
        }
        entry.state = State::Absent;
        entry.memory = None;
        entry.has_file = false;
        entry.is_write_awaited = false;
    }

    /// Notes which retained messages were replaced, removes expired large payloads, and evicts those that
    /// exceed the budget.
    pub(super) fn expire_and_evict(&mut self, view: &View<'_>) {
        let age_origin = *self.age_origin.get_or_insert(view.rooms.clocks().steady());
        let local = Some(view.rooms.membership().local());
        for at in (0..self.cache.entries.len()).rev() {
            let entry = &mut self.cache.entries[at];
            let log = view.rooms.log();
            let is_undelivered = match entry.expiry {
                Expiry::Claimed(claim) => {
                    log.keeps_payload(&entry.room, claim.arrived, entry.source == local, claim.is_command)
                }
                // Without its message, any large payload of a room that the node has not joined may wait for
                // a receiver.
                Expiry::Stored => {
                    log.logged(&entry.room).is_none()
                        && log.keeps_payload(&entry.room, Steady::MAX, true, true)
                }
                Expiry::Immediate | Expiry::Awaited(_) => false,
            };
            entry.is_queued_for_absent = is_undelivered && log.extent(&entry.room).queued > 0;
            let room = &entry.room;
            let rank = entry.rank();
            entry.claims.retain(|claim| view.rooms.is_current(room, claim));
            // A new serial marks the entry as changed, so that it is offered to keepers again.
            if entry.rank() != rank {
                self.latest_serial += 1;
                entry.serial = self.latest_serial;
            }
            let was_read_recently =
                entry.read_at.is_some_and(|read_at| view.now < read_at + limits::PAYLOAD_CLEANUP_INTERVAL);
            let has_expired = match entry.expiry {
                Expiry::Immediate => true,
                _ if was_read_recently || is_undelivered => false,
                Expiry::Awaited(since) => view.now >= since + PAYLOAD_REFERENCE_WAIT,
                // If a client joins a room after the start, the node learns only then which of its values are
                // retained.
                Expiry::Stored if view.now < entry.progress_at + limits::PAYLOAD_CLEANUP_INTERVAL => false,
                Expiry::Stored => view.rooms.has_expired(&entry.room, &entry.assumed_claim(age_origin)),
                Expiry::Claimed(claim) => view.rooms.has_expired(&entry.room, &claim),
            };
            if entry.claims.is_empty() && has_expired && !entry.is_pinned() {
                self.release(at);
                self.cache.entries.remove(at);
            }
        }
        while self.cache.is_overfull() {
            let is_evictable =
                |entry: &Entry| entry.uses_space() && !entry.is_pinned() && !entry.is_promised(Need::Keeping);
            let evictable = self.cache.entries.iter().enumerate().filter(|(_, entry)| is_evictable(entry));
            let Some((at, entry)) = evictable
                .min_by_key(|(_, entry)| (entry.rank(), entry.is_queued_for_absent, entry.recency()))
            else {
                break;
            };
            if entry.rank() == Rank::Retained {
                self.losses.add(PayloadLoss::Evicted);
            }
            self.evict(at);
        }
    }

    /// Drops a large payload for lack of space, and raises a fault if it was queued for members that never
    /// got it.
    fn evict(&mut self, at: usize) {
        let Entry { room, is_queued_for_absent, base_rank, .. } = &self.cache.entries[at];
        if *is_queued_for_absent && *base_rank == Rank::Transient {
            let bound = if self.has_disk() { "--keep-disk" } else { "--keep-bytes" };
            let message = format!(
                "queued large values of '{room}' were dropped before a member got them; raise {bound}"
            );
            faults!(self.faults, Kind::OverBudget)
                .report_intermittent(&format_args!("large values of {room}"), message);
        }
        self.release(at);
    }

    /// Answers the publishing clients whose large payloads fit now, or never will.
    pub(super) fn poll_pending(&mut self, view: &View<'_>) {
        let now = view.now;
        for pending in std::mem::take(&mut self.pending_payloads) {
            let at = self.cache.find_or_insert(
                &pending.room,
                pending.payload.pieces.id,
                author_of(&view.rooms.membership().local()),
                now,
            );
            match self.store_pending(at, &pending, now) {
                Ok(pieces) => reply(&pending.answer, Ok(Answer::LargePayload(LargePayload::new(pieces)))),
                Err(NoSpace { is_temporary: true, .. }) if now < pending.deadline => {
                    self.pending_payloads.push(pending);
                    self.wake_at(now + limits::PAYLOAD_LOOK);
                }
                Err(NoSpace { available_bytes, .. }) => {
                    self.losses.add(PayloadLoss::Refused);
                    reply(
                        &pending.answer,
                        Err(Refusal::TooLarge { size: pending.payload.len(), most: available_bytes }),
                    );
                }
            }
        }
    }

    /// Stores a client's large payload in the entry at `at`, and returns the stored pieces.
    fn store_pending(
        &mut self,
        at: usize,
        pending: &PendingPayload,
        now: Instant,
    ) -> Result<Arc<Pieces>, NoSpace> {
        let entry = &self.cache.entries[at];
        if let Some(pieces) = &entry.memory {
            return Ok(pieces.clone());
        }
        // Wait if other large payloads must first move from memory to disk, or if this large payload is being
        // fetched.
        let available_bytes = self.memory_budget.saturating_sub(self.cache.memory_bytes());
        let awaits_writes = self.may_write && pending.payload.len() > available_bytes;
        if awaits_writes || entry.search.is_asking {
            return Err(NoSpace { available_bytes, is_temporary: true });
        }
        self.make_space(at, Need::Publishing(pending.subject), now)?;
        // An existing file may be damaged, so it is written again. It stays until then.
        if self.cache.entries[at].is_complete() {
            self.cache.entries[at].has_file = false;
        } else {
            self.release(at);
        }
        self.complete(at, pending.payload.pieces.clone(), now);
        Ok(pending.payload.pieces.clone())
    }

    /// Starts writing a large payload that is due, and frees the memory of the large payloads that have been
    /// written.
    pub(super) fn poll_disk(&mut self, now: Instant) {
        let is_memory_tight = !self.pending_payloads.is_empty()
            || self.cache.memory_bytes() > self.memory_allowed / limits::PAYLOAD_BUDGET_DIVISOR;
        for at in 0..self.cache.entries.len() {
            let entry = &mut self.cache.entries[at];
            if entry.memory.is_none() || self.folder.is_none() {
                continue;
            }
            let is_idle = !entry.is_pinned() && !entry.is_served();
            if entry.has_file && is_idle {
                entry.memory = None;
                continue;
            }
            let is_spare = !entry.is_worth_writing();
            let may_drop = is_idle && now >= entry.progress_at + limits::PAYLOAD_GRACE_PERIOD;
            if is_spare && is_memory_tight && may_drop {
                self.release(at);
                continue;
            }
            if entry.has_file || is_spare {
                // The large payload needs no write, but has to stay in memory for now.
                let delay = if is_memory_tight {
                    limits::PAYLOAD_GRACE_PERIOD
                } else {
                    limits::PAYLOAD_CLEANUP_INTERVAL
                };
                self.wake_at(now + delay);
                continue;
            }
            let may_delay_write = self.is_lazy && !is_memory_tight && self.write_retry.is_none();
            if may_delay_write && now < write_time(entry) {
                let due = write_time(entry);
                self.wake_at(due);
                continue;
            }
            if !self.is_writing
                && let Some(write) = self.begin_write(at)
            {
                let Entry { room, id, .. } = &self.cache.entries[at];
                let room = room.clone();
                let id = *id;
                self.is_writing = true;
                self.protocol.spawn(async move { Outcome::Written(room, id, write.await) });
            }
        }
    }

    /// Returns a future that writes a large payload's file, or `None` if the large payload needs no writing
    /// or writes are suspended.
    fn begin_write(&self, at: usize) -> Option<impl Future<Output = io::Result<()>> + use<>> {
        let entry = &self.cache.entries[at];
        if !is_unwritten(entry) || !self.may_write {
            return None;
        }
        let payload = entry.memory.clone()?;
        let mut draft =
            self.folder.as_ref()?.file(entry).draft(Pieces::new(payload.id, payload.hashes.clone())?);
        Some(async move {
            for piece in payload.bytes.chunks(PAYLOAD_PIECE_BYTES) {
                draft.add(piece).await?;
            }
            Ok(())
        })
    }

    /// Handles the end of a write from memory to disk.
    pub(super) fn on_written(&mut self, room: &Room, id: PayloadId, result: io::Result<()>, now: Instant) {
        let is_written = result.is_ok();
        self.is_writing = false;
        if let Some(at) = self.cache.find(room, id) {
            let entry = &mut self.cache.entries[at];
            entry.has_file = is_written;
            // If the disk is unavailable, the file may be the intact one of an earlier value with the same
            // bytes.
            let is_damaged = result.as_ref().is_err_and(|e| !is_unavailable(e));
            if is_damaged && let Some(folder) = &self.folder {
                folder.remove(entry);
            }
        }
        if let Err(e) = result {
            self.on_write_failure(&e, now);
        }
    }

    /// Suspends writing until the next retry, and raises a fault.
    pub(super) fn on_write_failure(&mut self, error: &io::Error, now: Instant) {
        if self.write_retry.is_none() {
            self.losses.add(PayloadLoss::Unwritten);
        }
        self.write_retry = Some(Retry::after(self.write_retry.take(), now));
        self.may_write = false;
        if let Some(dir) = self.folder.as_ref().map(|folder| folder.path.display()) {
            self.write_error = format!("cannot write large values in '{dir}': {error}");
            faults!(self.faults, Kind::NotStored).begin(&dir, self.write_error.clone());
        }
    }

    /// Resumes writing when the pause after a failure is over, and clears the fault once all large payloads
    /// are written.
    pub(super) fn poll_retry(&mut self, now: Instant) {
        let Some(retry) = &self.write_retry else { return };
        // A retry writes nothing while the disk lacks space.
        self.may_write |= now >= retry.next;
        if !self.may_write {
            let next = retry.next;
            self.wake_at(next);
        } else if !self.cache.entries.iter().any(is_unwritten) {
            self.on_all_written();
        }
    }

    /// Clears the fault about failed writes, if there is one.
    fn on_all_written(&mut self) {
        let had_failed = self.write_retry.take().is_some();
        if had_failed && let Some(folder) = &self.folder {
            faults!(self.faults, Kind::NotStored).end(&folder.path.display());
        }
    }

    /// Answers a client whose large payload has been opened and verified.
    pub(super) fn on_opened(&mut self, room: &Room, payload: LargePayload, answer: &Reply, now: Instant) {
        if let Some(at) = self.cache.find(room, payload.pieces.id)
            && !self.cache.entries[at].is_verified(now)
        {
            self.cache.entries[at].verified_at = Some(now);
        }
        reply(answer, Ok(Answer::LargePayload(payload)));
    }

    /// Handles the end of a stream that served a large payload. `result` is whether the peer has all of it.
    pub(super) fn on_served(&mut self, room: &Room, id: PayloadId, result: io::Result<bool>, now: Instant) {
        match (self.cache.find(room, id), result) {
            (Some(at), Ok(true)) => self.cache.entries[at].unshared_message = None,
            (_, Err(e)) if e.kind() == io::ErrorKind::InvalidData => self.on_unreadable(room, id, &e, now),
            _ => {}
        }
    }
}

/// Whether a large payload is in memory only, and worth writing to disk.
fn is_unwritten(entry: &Entry) -> bool {
    entry.memory.is_some() && !entry.has_file && entry.is_worth_writing()
}

/// Returns when a node with lazy storage writes a large payload to disk.
fn write_time(entry: &Entry) -> Instant {
    entry.progress_at + if entry.is_important() { PAYLOAD_WRITE_DELAY } else { HISTORY_SAVE }
}
