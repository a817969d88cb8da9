//! Holding bodies: for the clients of this node, within the budget, and on disk.

use std::{io, sync::Arc, time::Instant};

use smol::future;

use super::{
    Blobs, Outcome, Reply, View,
    cache::{Draft, Entry, Full, Life, Need, Rank, Search, State},
    limits,
};
use crate::{
    base::{
        faults::{Kind, faults},
        metrics::BodyLoss,
        model::{Room, cursor::author_of, large::BodyId},
        store::Retry,
    },
    engine::{
        api::{Answer, Body, Pieces, Refusal, reply},
        limits::BODY_PIECE_BYTES,
        rooms::history::limits::HISTORY_SAVE,
    },
    net::gossip::limits::PUBLISH_PATIENCE,
};

/// The body of a client that waits for room.
pub(super) struct Held {
    room: Room,
    body: Body,
    /// The hash of its subject if it is retained, or else 0.
    subject: u64,
    answer: Reply,
    give_up: Instant,
}

impl Blobs {
    /// Holds the body that a client is about to publish. The answer pins it.
    pub(crate) fn hold(&mut self, room: Room, body: Body, subject: u64, answer: Reply, now: Instant) {
        self.held.push(Held { room, body, subject, answer, give_up: now + PUBLISH_PATIENCE });
        self.due = Some(now);
    }

    /// Answers when the node has a body.
    pub(crate) fn get(&mut self, room: Room, id: BodyId, may_fetch: bool, answer: Reply, view: &View<'_>) {
        if view.rooms.membership().members(&room).is_none() {
            return reply(&answer, Err(Refusal::NotInRoom(room)));
        }
        let at = self.cache.enter(&room, id, 0, view.now);
        self.due = Some(view.now);
        // A client may ask again for each part, also for a body whose reference this node has forgotten.
        let entry = &mut self.cache.entries[at];
        entry.await_reference(view.now);
        entry.read = Some(view.now);
        let is_verified = entry.verified.is_some_and(|time| view.now < time + limits::BODY_VERIFIED);
        let Some(pieces) = self.open(at, view.now) else {
            if !may_fetch {
                return reply(&answer, Err(Refusal::NoBody(id.size)));
            }
            let entry = &mut self.cache.entries[at];
            if entry.waiters.is_empty() {
                entry.look_for(view.now);
            }
            return entry.waiters.push((answer, view.now + limits::BODY_PATIENCE_MOST));
        };
        if pieces.file.is_none() || is_verified {
            return reply(&answer, Ok(Answer::Body(Body::new(pieces))));
        }
        self.protocol.spawn(async move {
            let mut number = 0;
            while number < pieces.count() && pieces.piece(number).is_ok() {
                number += 1;
                future::yield_now().await;
            }
            let is_sound = number == pieces.count();
            Outcome::Verified(room, Body::new(pieces), answer, is_sound)
        });
    }

    /// Writes what is not written yet.
    pub(crate) async fn end(&mut self) {
        self.may_write = self.folder.is_some();
        self.poll_receipts(Instant::now());
        for at in 0..self.cache.entries.len() {
            if let Some(write) = self.begin_write(at) {
                let Entry { room, id, .. } = &self.cache.entries[at];
                let (room, id) = (room.clone(), *id);
                let result = write.await;
                self.on_written(&room, id, result, Instant::now());
            }
        }
        self.poll_receipts(Instant::now());
        if self.may_write {
            self.on_all_written();
        }
        self.losses.report(None, &self.faults);
    }

    /// A body, if it is whole.
    pub(super) fn open(&mut self, at: usize, now: Instant) -> Option<Arc<Pieces>> {
        let entry = Some(&self.cache.entries[at]).filter(|entry| entry.is_whole())?;
        let pieces = entry.memory.clone().or_else(|| self.folder.as_ref()?.read(entry).ok().map(Arc::new));
        if pieces.is_none() {
            self.on_damage(at, now);
        }
        pieces
    }

    pub(super) fn on_damage(&mut self, at: usize, now: Instant) {
        if self.cache.entries[at].is_whole() && self.cache.entries[at].memory.is_none() {
            self.losses.add(BodyLoss::Damaged);
            self.release(at);
            self.cache.entries[at].look_for(now);
        }
    }

    /// Evicts what is in the way of a body.
    pub(super) fn make_room(&mut self, at: usize, need: Need, now: Instant) -> Result<(), Full> {
        for victim in [self.cache.victims(at, need, now)?, self.victims_in_memory(at, need)?].concat() {
            let entry = &mut self.cache.entries[victim];
            entry.search.due = None;
            let is_replaced = matches!(&*entry.claims, [claim] if need == Need::Publishing(claim.subject));
            if entry.rank() == Rank::Current && entry.is_whole() && !is_replaced {
                self.losses.add(BodyLoss::Evicted);
            }
            self.release(victim);
        }
        Ok(())
    }

    /// Where the pieces of a body go, for which there is room: in a file, or at a lazy node in memory while enough is left.
    pub(super) fn begin_draft(&mut self, at: usize, mut pieces: Pieces, now: Instant) -> Option<Box<Draft>> {
        let is_tight = self.cache.memory() + pieces.id.size > self.memory_allowed / limits::BODY_SHARE;
        let entry = &mut self.cache.entries[at];
        if let Some(folder) = self.folder.as_ref().filter(|_| (is_tight || !self.is_lazy) && self.may_write) {
            let file = folder.create(entry, &pieces.hashes);
            entry.has_file = file.is_ok();
            pieces.file = Some(file.inspect_err(|e| self.on_write_failure(e, now)).ok()?);
        } else {
            pieces.bytes.try_reserve_exact(pieces.id.size).ok()?;
        }
        let path = self.folder.as_ref().map(|folder| folder.path(&self.cache.entries[at]));
        Some(Box::new(Draft { pieces, path, count: 0, has_grown: false }))
    }

    /// The node has all of a body now.
    pub(super) fn complete(&mut self, at: usize, pieces: Arc<Pieces>, now: Instant) {
        let entry = &mut self.cache.entries[at];
        self.serial += 1;
        (entry.state, entry.since, entry.serial) = (State::Whole, now, self.serial);
        (entry.search, entry.verified) = (Search::default(), Some(now));
        if pieces.file.is_none() {
            entry.memory = Some(pieces.clone());
        }
        entry.answer(&Ok(Body::new(pieces)));
    }

    /// Drops what the node has of a body.
    pub(super) fn release(&mut self, at: usize) {
        let entry = &mut self.cache.entries[at];
        if let Some(folder) = self.folder.as_ref().filter(|_| entry.takes_room() || entry.has_file) {
            folder.remove(entry);
        }
        (entry.state, entry.memory, entry.has_file, entry.is_owed) = (State::Absent, None, false, false);
    }

    /// Notes which values were replaced, and drops the bodies that no remembered message has.
    pub(super) fn tidy(&mut self, view: &View<'_>) {
        let opened = *self.opened.get_or_insert(view.rooms.clocks().steady());
        for at in (0..self.cache.entries.len()).rev() {
            let entry = &mut self.cache.entries[at];
            let (room, rank) = (&entry.room, entry.rank());
            entry.claims.retain(|claim| view.rooms.is_current(room, claim));
            if entry.rank() != rank {
                self.serial += 1;
                entry.serial = self.serial;
            }
            let is_read = entry.read.is_some_and(|read| view.now < read + limits::BODY_TIDY);
            let has_expired = match entry.life {
                Life::Over => true,
                _ if is_read => false,
                Life::Awaited(since) => view.now >= since + limits::BODY_AWAITED,
                // The values of a room that a client joins after the start are not known to be retained until then.
                Life::Stored if view.now < entry.since + limits::BODY_TIDY => false,
                Life::Stored => view.rooms.has_expired(&entry.room, &entry.assumed_claim(opened)),
                Life::Claimed(claim) => view.rooms.has_expired(&entry.room, &claim),
            };
            if entry.claims.is_empty() && has_expired && !entry.is_pinned() {
                self.release(at);
                self.cache.entries.remove(at);
            }
        }
        while self.cache.is_overfull() {
            let loose =
                self.cache.entries.iter().enumerate().filter(|(_, e)| e.takes_room() && !e.is_pinned());
            let Some((at, entry)) = loose.min_by_key(|(_, entry)| (entry.rank(), entry.recency())) else {
                break;
            };
            if entry.rank() == Rank::Current {
                self.losses.add(BodyLoss::Evicted);
            }
            self.release(at);
        }
    }

    /// Answers the clients whose bodies have found room, or will not.
    pub(super) fn poll_held(&mut self, view: &View<'_>) {
        let now = view.now;
        for held in std::mem::take(&mut self.held) {
            let at = self.cache.enter(
                &held.room,
                held.body.pieces.id,
                author_of(&view.rooms.membership().local()),
                now,
            );
            match self.place(at, &held, now) {
                Ok(pieces) => reply(&held.answer, Ok(Answer::Body(Body::new(pieces)))),
                Err(Full { will_pass: true, .. }) if now < held.give_up => {
                    self.held.push(held);
                    self.wake_at(now + limits::BODY_LOOK);
                }
                Err(Full { most, .. }) => {
                    self.losses.add(BodyLoss::Refused);
                    reply(&held.answer, Err(Refusal::TooLarge { size: held.body.len(), most }));
                }
            }
        }
    }

    fn place(&mut self, at: usize, held: &Held, now: Instant) -> Result<Arc<Pieces>, Full> {
        let entry = &self.cache.entries[at];
        if let Some(same) = &entry.memory {
            return Ok(same.clone());
        }
        // Other bodies are on their way to the disk, or this very one is on its way here.
        let most = self.memory_budget.saturating_sub(self.cache.memory());
        if self.may_write && held.body.len() > most || entry.search.is_asking {
            return Err(Full { most, will_pass: true });
        }
        self.make_room(at, Need::Publishing(held.subject), now)?;
        // Its file may be damaged, so it is written again, but stays until then.
        match self.cache.entries[at].is_whole() {
            true => self.cache.entries[at].has_file = false,
            false => self.release(at),
        }
        self.complete(at, held.body.pieces.clone(), now);
        Ok(held.body.pieces.clone())
    }

    /// Begins to write a body whose time has come, and frees the memory of those that are written.
    pub(super) fn poll_disk(&mut self, now: Instant) {
        let is_tight =
            !self.held.is_empty() || self.cache.memory() > self.memory_allowed / limits::BODY_SHARE;
        for at in 0..self.cache.entries.len() {
            let entry = &mut self.cache.entries[at];
            if entry.memory.is_none() || self.folder.is_none() {
                continue;
            }
            let is_idle = !entry.is_pinned() && !entry.is_served();
            let is_spare = !entry.is_worth_writing();
            if entry.has_file && is_idle {
                entry.memory = None;
            } else if is_spare && is_tight && is_idle && now >= entry.since + limits::BODY_FRESH {
                self.release(at);
            } else if entry.has_file || is_spare {
                self.wake_at(now + if is_tight { limits::BODY_FRESH } else { limits::BODY_TIDY });
            } else if !is_tight && self.is_lazy && self.retry.is_none() && now < write_time(entry) {
                let due = write_time(entry);
                self.wake_at(due);
            } else if !self.is_writing
                && let Some(write) = self.begin_write(at)
            {
                let Entry { room, id, .. } = &self.cache.entries[at];
                let (room, id) = (room.clone(), *id);
                self.is_writing = true;
                self.protocol.spawn(async move { Outcome::Written(room, id, write.await) });
            }
        }
    }

    /// Creates the file of a body that is in memory only and worth keeping. The future fills it, and tells whether that worked.
    fn begin_write(&self, at: usize) -> Option<impl Future<Output = io::Result<()>> + use<>> {
        let entry = Some(&self.cache.entries[at]).filter(|entry| is_unwritten(entry))?;
        let body = entry.memory.clone().filter(|_| self.may_write)?;
        let folder = self.folder.as_ref()?;
        let (file, path) = (folder.create(entry, &body.hashes), Some(folder.path(entry)));
        Some(async move {
            let pieces = Pieces { id: body.id, hashes: Vec::new(), bytes: Vec::new(), file: Some(file?) };
            let mut draft = Draft { pieces, path, count: 0, has_grown: false };
            for piece in body.bytes.chunks(BODY_PIECE_BYTES) {
                draft.add(piece).await?;
                future::yield_now().await;
            }
            Ok(())
        })
    }

    pub(super) fn on_written(&mut self, room: &Room, id: BodyId, result: io::Result<()>, now: Instant) {
        let is_written = result.is_ok();
        self.is_writing = false;
        if let Some(at) = self.cache.find(room, id) {
            let entry = &mut self.cache.entries[at];
            entry.has_file = is_written;
            self.folder.iter().filter(|_| !is_written).for_each(|folder| folder.remove(entry));
        }
        if let Err(e) = result {
            self.on_write_failure(&e, now);
        }
    }

    pub(super) fn on_write_failure(&mut self, error: &io::Error, now: Instant) {
        if self.retry.is_none() {
            self.losses.add(BodyLoss::Unwritten);
        }
        self.retry = Some(Retry::after(self.retry.take(), now));
        (self.may_write, self.survey) = (false, now);
        if let Some(dir) = self.folder.as_ref().map(|folder| folder.0.display()) {
            self.failure = format!("cannot write large values in '{dir}': {error}");
            faults!(self.faults, Kind::NotStored).begin(&dir, self.failure.clone());
        }
    }

    /// After a failure, lets the bodies be written again when it is time.
    pub(super) fn poll_retry(&mut self, now: Instant) {
        let (Some(retry), Some(folder)) = (&mut self.retry, &self.folder) else { return };
        let unwritten = self.cache.entries.iter().filter(|entry| is_unwritten(entry));
        let bytes = unwritten.map(|entry| entry.id.size).sum();
        self.may_write = self.may_write || retry.is_due(&folder.0, bytes, now);
        if !self.may_write {
            let next = retry.next;
            self.wake_at(next);
        } else if bytes == 0 {
            self.on_all_written();
        }
    }

    fn on_all_written(&mut self) {
        if let (Some(_), Some(folder)) = (self.retry.take(), &self.folder) {
            faults!(self.faults, Kind::NotStored).end(&folder.0.display());
        }
    }

    /// The file of a body was read for a client.
    pub(super) fn on_verified(
        &mut self,
        room: Room,
        body: Body,
        answer: Reply,
        is_sound: bool,
        view: &View<'_>,
    ) {
        let id = body.pieces.id;
        if !is_sound {
            self.on_served(&room, id, Err(io::ErrorKind::InvalidData.into()), view.now);
            return self.get(room, id, true, answer, view);
        }
        if let Some(at) = self.cache.find(&room, id) {
            self.cache.entries[at].verified = Some(view.now);
        }
        reply(&answer, Ok(Answer::Body(body)));
    }

    /// A stream has served a body. `result`: whether the peer has all of it.
    pub(super) fn on_served(&mut self, room: &Room, id: BodyId, result: io::Result<bool>, now: Instant) {
        match (self.cache.find(room, id), result) {
            (Some(at), Ok(true)) => self.cache.entries[at].unshared = None,
            (Some(at), Err(e)) if e.kind() == io::ErrorKind::InvalidData => self.on_damage(at, now),
            _ => {}
        }
    }
}

/// Whether a body is in memory only, and worth keeping.
fn is_unwritten(entry: &Entry) -> bool {
    entry.memory.is_some() && !entry.has_file && entry.is_worth_writing()
}

fn write_time(entry: &Entry) -> Instant {
    entry.since + if entry.is_precious() { limits::BODY_SAVE } else { HISTORY_SAVE }
}
