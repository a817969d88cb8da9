//! The part of `RoomLog` that works with the history on disk: it loads what a start finds there, commits
//! changes, and delays answers and acknowledgements until their messages are stored.
//!
//! The `Archive` passes writes and queries to the database's thread.

use std::{
    io,
    path::Path,
    time::{Duration, Instant},
};

use async_channel::{Receiver, Sender};
use libp2p::PeerId;
use smol::future;
use warren_base::{
    faults::{FaultList, Kind, faults},
    flat::{FlatMap, FlatSet},
    logs,
};
use warren_gossip::internal::{Router, TopicId, message_id, spans::Spans};
use warren_history::{
    Archive, ArchiveEvent, Counts, Database, Entry, History, Import, Ledger, Opened, Opener, Query, Storage,
    StoredRoom, Write, disk, limits::HISTORY_SAVE,
};
use warren_model::{
    Mask, Room, Timestamp,
    batch::{Appended, Origin},
    cursor::author_of,
    dating::Steady,
    envelope::{self, Key},
};
use warren_private::Source;

use super::{LoggedRoom, OnFound, RoomLog};
use crate::{
    Settings,
    answer::{RoomAnswer, RoomReply},
    error::RoomError,
    service::{
        Context,
        clocks::Clocks,
        codec::codec_of,
        privacy::{Privacy, decode_batch},
    },
};

/// The delay after a start before stored messages first expire. It leaves time to correct a mistyped
/// `--keep`.
const FIRST_EXPIRY: Duration = Duration::from_secs(15);

/// Maximum bytes of edits and deletions that wait for a disk that cannot be written: about a thousand
/// deletions.
const UNSTORED_REPLACEMENT_BYTES: usize = 1 << 20;

/// The state that only a node with a history on disk has.
pub(super) struct Store {
    pub(super) archive: Archive<(Room, Query, OnFound), Waiter>,
    /// Maximum size of the database in bytes, or `None` if the database could not be opened.
    pub(super) max_bytes: Option<u64>,
    /// A channel that exists while the disk has been missing since the start. Nothing is sent on it: dropping
    /// it wakes those who wait for the disk. See [`RoomLog::missing_disk`].
    pub(super) missing_disk_signal: Option<(Sender<()>, Receiver<()>)>,
    /// Whether damage has cut off the latest commits. See [`Opened::has_lost_commits`].
    pub(super) has_lost_commits: bool,
    /// See [`Opened::is_rebuilt`].
    pub(super) is_rebuilt: bool,
    /// The ledgers of the rooms that the disk has, and that this node is not in.
    pub(super) parked_ledgers: FlatMap<Room, Ledger>,
    /// The loaded entries of each room that the node has not joined since its start.
    unjoined_entries: FlatMap<Room, UnjoinedEntries>,
    /// Joined rooms whose stored messages the readers have yet to get.
    pub(super) rooms_to_restore: Vec<PendingRestore>,
    /// Stored retained values that cannot be decrypted now, of rooms whose keys may come back from a backup.
    keyless_values: FlatMap<Room, Vec<Entry>>,
    /// The authors whose messages the settings deny.
    denied: Vec<PeerId>,
    /// The rooms whose chat does not expire.
    pub(super) rooms_keeping_chat: Vec<Room>,
    /// The rooms of which the disk knows that they lack retained values.
    pub(super) rooms_lacking_values: Vec<Room>,
    /// While a room lacks messages for want of space: when the disk is next measured.
    pub(super) next_look_at: Option<Instant>,
    /// Until when readers may wait for lost messages.
    pub(super) repair_deadline: Option<Instant>,
    /// When messages first expire after this start of the node, or `None` once that has happened.
    first_expiry_at: Option<Instant>,
    /// New versions of messages that are not committed yet. The messages themselves may not be in memory.
    uncommitted_replacements: Vec<(Room, Entry)>,
    /// The replacements within corrections that were imported from the history files of warren 0.2 or 0.3,
    /// which has not applied them.
    imported_replacements: Vec<(Room, Vec<u8>)>,
}

/// The stored entries of a room that need attention when the node joins it.
struct UnjoinedEntries {
    /// The messages that had not left the ordering stage.
    without_offset: Vec<Entry>,
    /// The messages with large payloads.
    large: Vec<Entry>,
}

/// A joined room that waits for [`RoomLog::restore_next`].
pub(super) struct PendingRestore {
    pub(super) room: Room,
    /// The length of the room's stored log when it was loaded or joined.
    pub(super) stored_length: u64,
    /// Whether the database became available only after the join.
    pub(super) is_database_late: bool,
}

/// A reply that waits until all messages so far are stored.
pub(super) enum Waiter {
    /// The answer for a client.
    Answer(RoomReply, Box<Result<RoomAnswer, RoomError>>),
    /// An acknowledgement for an author that only sends: the author, the room's topic, and the numbers of the
    /// messages that have arrived.
    Acknowledgement(PeerId, TopicId, Spans),
}

/// The stored data of a room that was just joined, as far as other parts need it.
#[derive(Default)]
pub(crate) struct Restored {
    /// The offset from which clients that want all history get its messages, at the first join since the
    /// start.
    pub(crate) replay_from: Option<u64>,
    /// The offset before which the latest messages are shown to people, at the first join since the start.
    pub(crate) backlog_end: Option<u64>,
    /// The messages with large payloads.
    pub large: Vec<Entry>,
    /// Versions of messages that an older warren has not applied, the latest last.
    pub(crate) replacements: Vec<Vec<u8>>,
}

impl Store {
    /// Opens the database, and fills the history with the retained values. Also returns the steady time of
    /// the latest commit.
    pub(super) fn open(
        dir: &Path,
        settings: &Settings<'_>,
        privacy: &Privacy,
        history: &mut History,
        (time, now): (Timestamp, Instant),
    ) -> (Self, Steady) {
        let mut imported = Vec::new();
        let mut import = |room: &Room, data: &[u8]| {
            decode_for_import(privacy, room, data, &mut |data| imported.push((room.clone(), data.to_vec())))
        };
        let mut opener = Opener::new(dir, settings.disk_file.clone(), settings.disk, &settings.faults);
        opener.jobs_dir.clone_from(&settings.jobs_dir);
        let (database, opened) =
            match opener.open_at_start(time, &mut import, &|data| room_and_author(privacy, data)) {
                Ok((database, opened)) => (Ok(database), opened),
                Err(e) => (Err(e), Opened { age: settings.keep.age, ..Opened::default() }),
            };
        history.set_age(opened.age);
        let max_retained_bytes = database.as_ref().map(Database::max_retained_bytes);
        history.set_storage(max_retained_bytes.map_or(Storage::FailedDisk, Storage::Disk));
        let failure = database.as_ref().err().map(io::Error::kind);
        // Without a database, the older history files are still read, unless the disk hangs.
        if failure.is_some_and(|kind| kind != io::ErrorKind::TimedOut) {
            read_unimported(dir, privacy, settings.deny, history, &settings.faults);
        }
        let is_missing = matches!(failure, Some(io::ErrorKind::NotFound | io::ErrorKind::TimedOut));
        let mut store = Store {
            missing_disk_signal: is_missing.then(|| async_channel::bounded(1)),
            archive: Archive::new(opener, database, &opened, now),
            max_bytes: (opened.bytes > 0).then_some(opened.bytes),
            has_lost_commits: opened.has_lost_commits,
            is_rebuilt: opened.is_rebuilt,
            parked_ledgers: FlatMap::default(),
            unjoined_entries: FlatMap::default(),
            keyless_values: FlatMap::default(),
            rooms_to_restore: Vec::new(),
            denied: settings.deny.into(),
            rooms_keeping_chat: Vec::new(),
            rooms_lacking_values: Vec::new(),
            next_look_at: None,
            repair_deadline: None,
            first_expiry_at: Some(now + FIRST_EXPIRY),
            uncommitted_replacements: Vec::new(),
            imported_replacements: imported,
        };
        for stored in opened.rooms {
            store.load(stored, None, privacy, history);
        }
        store.deny(settings.deny, now);
        (store, opened.steady)
    }

    /// Parks a stored room, and fills the history with its retained values. The messages that the node
    /// already has of the room follow behind the stored ones. `joined` is the ledger with which the node has
    /// been in the room while the disk was away.
    pub(super) fn load(
        &mut self,
        stored: StoredRoom,
        joined: Option<&Ledger>,
        privacy: &Privacy,
        history: &mut History,
    ) {
        let StoredRoom { room, length, changes, .. } = stored;
        let mut ledger = Ledger::restore(Counts { length, changes }, &stored.state, stored.runs);
        ledger.disk_floors = stored.floors;
        if let Some(mask) = self.update_mask(&room, privacy) {
            ledger.remove_mask(mask);
        }
        // A stored message without an offset may have arrived again meanwhile. Readers have then got the copy
        // in memory.
        let (arrived_again, without_offset): (Vec<Entry>, Vec<Entry>) = stored
            .waiting
            .into_iter()
            .partition(|entry| joined.is_some_and(|joined| joined.has(entry.author(), entry.place)));
        let arrived_again: FlatSet<_> = arrived_again.iter().map(|entry| entry.id).collect();
        let is_stored =
            |entry: &Entry| ledger.has(entry.author(), entry.place) && !arrived_again.contains(&entry.id);
        history.shift_offsets(&room, length, &is_stored);
        if let Some(later) = self.parked_ledgers.remove(&room) {
            ledger.append(&later);
        }
        self.load_retained(&room, stored.retained, privacy, history);
        self.set_lacks_values(&room, stored.extent.lacks_values);
        if stored.extent.lacks_values {
            history.on_value_dropped(&room);
        }
        self.parked_ledgers.insert(room.clone(), ledger);
        self.unjoined_entries.insert(room.clone(), UnjoinedEntries { without_offset, large: stored.large });
        self.rooms_keeping_chat.retain(|other| *other != room);
        if stored.keeps_conversation {
            self.rooms_keeping_chat.push(room);
        }
    }

    /// Gives the archive the mask of a room, and returns it. Only a private room that this node knows has one.
    fn update_mask(&mut self, room: &Room, privacy: &Privacy) -> Option<Mask> {
        let mask = privacy.private_rooms.mask(room);
        match mask {
            Some(mask) => self.archive.masks.insert(room.clone(), mask),
            None => _ = self.archive.masks.remove(room),
        }
        mask
    }

    pub(super) fn set_lacks_values(&mut self, room: &Room, lacks_values: bool) {
        self.rooms_lacking_values.retain(|other| other != room);
        if lacks_values {
            self.rooms_lacking_values.push(room.clone());
        }
    }

    /// Fills the history with stored retained values.
    fn load_retained(&mut self, room: &Room, values: Vec<Entry>, privacy: &Privacy, history: &mut History) {
        // A disk that has just appeared has not had a commit yet, but it does have these values.
        if let Some(bytes) = self.archive.max_retained_bytes {
            history.set_storage(Storage::Disk(bytes));
        }
        let mask = self.archive.masks.get(room).copied();
        for mut stored in values {
            if stored.is_subject_masked
                && let Some(mask) = mask
            {
                stored.unmask_subject(mask);
            }
            match stored.data.as_ref().map(|data| decode_for_import(privacy, room, data, &mut |_| {})) {
                Some(Import::Message(mut entry, author, _)) if !self.denied.contains(&author) => {
                    entry.said = stored.said;
                    entry.arrived = stored.arrived;
                    entry.offset = stored.offset;
                    history.retain_stored(room, entry);
                }
                Some(Import::Later) => {
                    self.keyless_values.get_or_insert(room.clone(), Vec::new()).push(stored)
                }
                None if stored.is_shed() && stored.is_subject_masked => {
                    self.keyless_values.get_or_insert(room.clone(), Vec::new()).push(stored)
                }
                None if stored.is_shed()
                    && !self.denied.iter().any(|peer| author_of(peer) == stored.author()) =>
                {
                    history.retain_stored(room, stored);
                }
                _ => {}
            }
        }
        // Values whose index does not fit into a smaller `--keep-bytes` stay on the disk, so their evictions
        // from memory are not passed on to it.
        history.released.clear();
    }

    /// Sets the denied authors, and has the disk forget their messages in all rooms.
    pub(super) fn deny(&mut self, authors: &[PeerId], now: Instant) {
        self.denied = authors.into();
        for room in self.archive.rooms() {
            for author in authors {
                self.archive.write(&room, Write::Deny(author_of(author)), now);
            }
        }
    }

    /// Writes another version of a message.
    pub(super) fn replace(&mut self, room: &Room, version: &Entry, now: Instant) {
        self.archive.write(room, Write::Replace(version.clone()), now);
        self.uncommitted_replacements.retain(|(other, entry)| other != room || !version.replaces(entry));
        let bytes: usize = self.uncommitted_replacements.iter().map(|(_, entry)| entry.size()).sum();
        if version.revision > 0 && bytes < UNSTORED_REPLACEMENT_BYTES {
            self.uncommitted_replacements.push((room.clone(), version.clone()));
        }
    }

    /// Brings an answer of the disk up to date: a replacement may have come after the query, or may not be
    /// written.
    pub(super) fn apply_replacements(&self, room: &Room, entries: &mut [Entry]) {
        for (_, version) in self.uncommitted_replacements.iter().filter(|(other, _)| other == room) {
            for entry in entries.iter_mut() {
                entry.update(version);
            }
        }
    }

    /// Whether the disk has the history of a public room of this name, which this node is not in.
    pub(super) fn has_public(&self, room: &Room) -> bool {
        self.parked_ledgers.get(room).is_some_and(|ledger| ledger.is_public)
    }

    /// Handles the joining of a room. Returns the room's ledger, if the disk has one.
    pub(super) fn on_joined(
        &mut self,
        room: &Room,
        is_private: bool,
        privacy: &Privacy,
        now: Instant,
    ) -> Option<Ledger> {
        let mut ledger = self.parked_ledgers.remove(room);
        // The room may not have been known when the disk was read.
        if let Some(mask) = self.update_mask(room, privacy)
            && let Some(ledger) = &mut ledger
        {
            ledger.remove_mask(mask);
        }
        // A private room that is new to the disk keeps its chat for ever, if the settings ask for that and
        // set no age limit.
        let keeps_chat_forever = self.archive.keep.keeps_conversations && self.archive.keep.age.is_none();
        if ledger.is_none() && is_private && keeps_chat_forever {
            self.rooms_keeping_chat.push(room.clone());
            self.archive.write(room, Write::KeepConversation, now);
        }
        if let Some(ledger) = &ledger {
            self.rooms_to_restore.push(PendingRestore {
                room: room.clone(),
                stored_length: ledger.counts.length,
                is_database_late: false,
            });
        }
        ledger
    }

    /// Keeps the ledger of a room that this node has left.
    pub(super) fn park(&mut self, room: &Room, mut ledger: Ledger) {
        ledger.is_ending = false;
        self.parked_ledgers.insert(room.clone(), ledger);
    }

    /// Deletes all that is stored of a room.
    pub(super) fn forget(&mut self, room: &Room, now: Instant) {
        self.parked_ledgers.remove(room);
        self.unjoined_entries.remove(room);
        self.keyless_values.remove(room);
        self.archive.masks.remove(room);
        self.uncommitted_replacements.retain(|(other, _)| other != room);
        self.rooms_keeping_chat.retain(|other| other != room);
        self.set_lacks_values(room, false);
        self.archive.write(room, Write::Forget, now);
    }

    pub(super) fn next_timeout(&self, now: Instant) -> Option<Instant> {
        [
            (!self.rooms_to_restore.is_empty()).then_some(now),
            self.archive.next_timeout(now),
            self.archive.next_measurement(),
            self.next_look_at,
            self.repair_deadline,
            self.first_expiry_at,
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Passes a room's pending writes and its ledger to the database.
    pub(super) fn flush(&mut self, room: &Room, joined: &FlatMap<Room, Box<LoggedRoom>>) {
        let ledger = joined.get(room).map(|state| &state.order.ledger).or(self.parked_ledgers.get(room));
        self.archive.flush(room, ledger);
    }
}

impl RoomLog {
    pub fn has_disk(&self) -> bool {
        self.store().is_some()
    }

    pub(crate) fn has_working_disk(&self) -> bool {
        self.store().is_some_and(|store| !store.archive.has_failed())
    }

    /// Whether messages are acknowledged only when the disk has them.
    pub(crate) fn stores_before_acknowledging(&self) -> bool {
        self.store().is_some_and(|store| !store.archive.keep.is_lazy)
    }

    /// Whether this start has found that the disk has lost its latest commits.
    pub(crate) fn has_lost_commits(&self) -> bool {
        self.store().is_some_and(|store| store.has_lost_commits)
    }

    /// Whether the disk is so far behind that the node accepts no more messages.
    pub(crate) fn is_disk_behind(&self) -> bool {
        self.store().is_some_and(|store| store.archive.is_behind())
    }

    /// Answers a client once its messages are stored, or at once if this node does not promise to store them
    /// first.
    pub(crate) fn answer_sent(
        &mut self,
        to: Option<RoomReply>,
        answer: Result<RoomAnswer, RoomError>,
        clocks: &Clocks,
    ) {
        match (to, self.synced_store()) {
            (Some(to), Some(store)) => store.archive.wait(Waiter::Answer(to, Box::new(answer)), clocks.now()),
            (Some(to), None) => to.send(answer),
            (None, _) => {}
        }
    }

    /// Acknowledges the messages that this node has of an author that only sends. The acknowledgement waits
    /// until the messages are stored, if this node promises that.
    pub(crate) fn acknowledge_when_stored(
        &mut self,
        room: &Room,
        (author, topic): (&PeerId, TopicId),
        mesh: &mut Router,
        clocks: &Clocks,
    ) {
        let state = self.logged(room).filter(|state| !state.is_leaving);
        let Some(spans) = state.and_then(|state| state.order.arrived(author)).cloned() else { return };
        match self.synced_store() {
            Some(store) => store.archive.wait(Waiter::Acknowledgement(*author, topic, spans), clocks.now()),
            None => mesh.acknowledge(author, topic, &spans),
        }
    }

    /// Stops deferring the commit of small values. Call it when something depends on those values, or when
    /// this node may be unable to fetch them again.
    pub(crate) fn hurry_commit(&mut self) {
        if let Some(store) = self.store_mut() {
            store.archive.hurry();
        }
    }

    /// Waits until the disk has a result for the next [`Self::poll_store`].
    pub(crate) async fn wait_for_disk_result(&mut self) {
        let done = self.store.next(async |store| match store {
            Some(store) => store.archive.next(Instant::now).await,
            None => future::pending().await,
        });
        done.await;
    }

    /// Handles the disk's results, commits if that is due, and makes gossip pause while the disk is behind.
    pub(crate) fn poll_store(&mut self, clocks: &Clocks, cx: &mut Context<'_>) {
        if !self.has_disk() {
            return self.history.released.clear();
        }
        let first_expiry_at =
            self.store_mut().and_then(|store| store.first_expiry_at.take_if(|due| *due <= clocks.now()));
        if first_expiry_at.is_some() {
            self.expire(clocks);
        }
        self.handle_archive_events(Some(cx.mesh));
        self.shed_values();
        self.store_lacking_rooms(clocks.now());
        self.look_for_space(clocks.now());
        self.poll_full_queue(clocks);
        let is_shutdown = false;
        self.commit(is_shutdown, clocks);
        cx.mesh.set_busy(self.is_disk_behind());
    }

    /// Lets the disk index the subjects of the joined rooms.
    pub(crate) fn poll_index(&mut self, privacy: &Privacy) {
        if let Some(Some(store)) = self.store.get_mut() {
            store
                .archive
                .index(&|room| if self.rooms.contains_key(room) { codec_of(room, privacy) } else { None });
        }
    }

    /// Commits all unsaved changes, and waits for the disk.
    pub(crate) async fn save_history(&mut self, clocks: &Clocks) {
        // The first pass completes the running writes and starts the last commit. The second pass waits for
        // that commit.
        for is_first_pass in [true, false] {
            let Some(Some(store)) = self.store.get_mut() else { return };
            store.archive.finish(clocks.now()).await;
            if is_first_pass {
                for room in self.rooms.keys() {
                    store.archive.mark_ledger_dirty(room, clocks.now());
                }
                let is_shutdown = true;
                self.commit(is_shutdown, clocks);
            } else {
                store.archive.end();
            }
        }
        self.handle_archive_events(None);
    }

    /// Closes the history on disk, so that another node can open it.
    pub fn close(&mut self) {
        if !self.has_disk() {
            for (room, _) in self.ledgers().filter(|(_, ledger)| ledger.queued_since.is_some()) {
                logs::warn!("the queued messages of '{room}' end with this run; --history keeps them");
            }
        }
        self.store.with(|store| *store = None);
    }

    /// Marks a room's ledger for the next commit, and makes sure that a commit follows.
    pub(super) fn mark_ledger_changed(&mut self, room: &Room, now: Instant) {
        if let Some(store) = self.store_mut() {
            store.archive.mark_ledger_dirty(room, now + store.archive.commit_delay());
        }
    }

    /// Schedules a commit of a room's ledger no later than `at`, even with `--sync lazy`.
    pub(crate) fn schedule_ledger_commit(&mut self, room: &Room, at: Instant) {
        if let Some(store) = self.store_mut() {
            store.archive.mark_ledger_dirty(room, at);
        }
    }

    /// Commits a room's ledger at once. The receiver gets the result.
    pub(crate) fn commit_ledger_now(
        &mut self,
        room: &Room,
        now: Instant,
    ) -> Receiver<Result<RoomAnswer, RoomError>> {
        let (sender, receiver) = async_channel::bounded(1);
        let sender = RoomReply::from(sender);
        self.schedule_ledger_commit(room, now);
        match self.store_mut() {
            Some(store) => store.archive.wait(Waiter::Answer(sender, Box::new(Ok(RoomAnswer::Done))), now),
            None => sender.send(Ok(RoomAnswer::Done)),
        }
        receiver
    }

    /// Restores the next room that was just joined: its stored messages without an offset go to the ordering
    /// stage. Returns the room, and the stored data that other parts need.
    pub(crate) fn restore_next(&mut self, privacy: &Privacy, clocks: &Clocks) -> Option<(Room, Restored)> {
        let PendingRestore { ref room, stored_length, is_database_late } =
            self.store_mut()?.rooms_to_restore.pop()?;
        let mut restored = Restored::default();
        if privacy.is_keyless(room) {
            return Some((room.clone(), restored));
        }
        if let Some(Some(store)) = self.store.get_mut()
            && let Some(values) = store.keyless_values.remove(room)
        {
            store.load_retained(room, values, privacy, &mut self.history);
        }
        let mut waiting: Vec<Entry> = self
            .history
            .entries(room, Timestamp::default())
            .filter(|entry| entry.offset.is_none())
            .cloned()
            .collect();
        if let Some(unjoined) = self.store_mut().and_then(|store| store.unjoined_entries.remove(room)) {
            restored.large = unjoined.large;
            if !is_database_late {
                restored.replay_from = Some(self.replay_start(room, stored_length));
            }
            restored.backlog_end = Some(stored_length);
            waiting = unjoined.without_offset;
        }
        if is_database_late {
            // Readers have so far got only the retained values in memory, and not the ones on the disk.
            let is_stored = |entry: &&Entry| match entry.offset {
                Some((offset, Origin::Earlier)) => offset <= stored_length,
                _ => false,
            };
            for entry in Vec::from_iter(self.history.retained(room).filter(is_stored).cloned()) {
                if let Some(batch) = decode_batch(&privacy.private_rooms, room, &entry, Origin::Earlier) {
                    self.append(room, Appended { is_late: true, ..batch.into() }, clocks);
                }
            }
        }
        self.push_stored(room, &waiting, privacy, clocks);
        let imported = self.store_mut()?.imported_replacements.extract_if(.., |(other, _)| other == room);
        restored.replacements = imported.map(|(_, data)| data).collect();
        Some((room.clone(), restored))
    }

    /// Returns the offset from which a stored log is replayed: about as many messages as a history in memory
    /// would have. If a tenth of the stored bytes would fit into memory, the last tenth of the log is
    /// replayed.
    fn replay_start(&self, room: &Room, stored_length: u64) -> u64 {
        let share = self.keep().bytes as f64 / self.extent(room).bytes.max(1) as f64;
        stored_length.saturating_sub((stored_length as f64 * share) as u64)
    }

    /// Handles the answers and the finished commits that the disk reports. Without `mesh`, acknowledgements
    /// are dropped.
    fn handle_archive_events(&mut self, mut mesh: Option<&mut Router>) {
        while let Some(news) = self.store_mut().and_then(|store| store.archive.next_event()) {
            match (news, &mut mesh) {
                (ArchiveEvent::Found((room, query, on_found), found), _) => {
                    let found = self.complete_answer(&room, &query, found);
                    self.push_answer(room, found, on_found);
                }
                (ArchiveEvent::Stored(Waiter::Answer(to, answer), failure), _) => {
                    let mut answer = *answer;
                    match (&mut answer, failure.map(RoomError::NotStored)) {
                        (_, None) => {}
                        // The client still has to learn how many of its messages were sent.
                        (Ok(RoomAnswer::SentMessages { refusal, .. }), Some(why)) => {
                            *refusal = Some(Box::new(why))
                        }
                        (_, Some(why)) => answer = Err(why),
                    }
                    to.send(answer);
                }
                (ArchiveEvent::Stored(Waiter::Acknowledgement(author, topic, spans), None), Some(mesh)) => {
                    mesh.acknowledge(&author, topic, &spans);
                }
                (ArchiveEvent::Stored(Waiter::Acknowledgement(..), _), _) => {}
            }
        }
    }

    /// Commits if a commit is due. A shutdown makes it due.
    fn commit(&mut self, is_shutdown: bool, clocks: &Clocks) {
        let steady = clocks.steady();
        let now = clocks.now();
        let history = &self.history;
        let Some(Some(store)) = self.store.get_mut() else { return };
        let archive = &mut store.archive;
        store.uncommitted_replacements.retain(|(_, entry)| entry.arrived >= archive.committed_until);
        // After a failure, have the disk checked again.
        let skips_pause = false;
        archive.retry(skips_pause, now);
        if archive.resume(now) {
            // The disk works again, so write what only the memory has. That may include messages from the
            // files of 0.3.
            let has_had_data = archive.has_had_data;
            for room in archive.rooms() {
                let committed_at = archive.committed_until;
                let stored_length = archive.counts(&room).length;
                let is_new = |entry: &&Entry| {
                    entry.arrived >= committed_at
                        || entry.offset.is_some_and(|(offset, _)| offset >= stored_length)
                };
                let messages =
                    history.entries(&room, Timestamp::default()).filter(is_new).cloned().map(Write::Add);
                let values = history.retained(&room).filter(|entry| !entry.is_shed());
                // A rebuild may have lost values that the memory still has.
                let has_lost_values = archive.extent(&room).is_some_and(|extent| extent.has_lost_values);
                let values =
                    values.filter(|value| has_lost_values || is_new(value)).cloned().map(Write::Retain);
                let ledger = self
                    .rooms
                    .get(&room)
                    .map(|state| &state.order.ledger)
                    .or(store.parked_ledgers.get(&room));
                let unstored = stored_length..ledger.map_or(0, |ledger| ledger.counts.length);
                let loss = (!history.has_offsets(&room, unstored)).then_some(Write::MayLack(stored_length));
                let rule = store.rooms_keeping_chat.contains(&room).then_some(Write::KeepConversation);
                let denials = store.denied.iter().map(|author| Write::Deny(author_of(author)));
                let lack = store.rooms_lacking_values.contains(&room).then_some(Write::LacksValues(true));
                for write in messages.chain(values).chain(rule).chain(denials).chain(lack).chain(loss) {
                    archive.write(&room, write, now);
                }
            }
            for (room, entry) in &store.uncommitted_replacements {
                archive.write(room, Write::Replace(entry.clone()), now);
            }
            archive.has_had_data = has_had_data;
        }
        // A shutdown also makes the commit that would be due within `HISTORY_SAVE`.
        let due_by = if is_shutdown { now + HISTORY_SAVE } else { now };
        if archive.is_commit_due(due_by) {
            for room in store.archive.rooms() {
                store.flush(&room, &self.rooms);
            }
            store.archive.commit(steady, now);
        }
    }

    #[inline(always)]
    pub(super) fn store(&self) -> Option<&Store> {
        self.store.get()?.as_deref()
    }

    #[inline(always)]
    pub(super) fn store_mut(&mut self) -> Option<&mut Store> {
        self.store.get_mut()?.as_deref_mut()
    }

    /// Returns the store, if messages are acknowledged only when it has them.
    #[inline(always)]
    fn synced_store(&mut self) -> Option<&mut Store> {
        self.store_mut().filter(|store| !store.archive.keep.is_lazy)
    }

    /// Reports as a fault that messages below a [floor](Ledger::floor) are left out. Such messages are so old
    /// that the ledger no longer knows whether they have arrived, so this node may never have had some of
    /// them. That is no fault at a node without a disk, which remembers only recent messages.
    pub(crate) fn report_floor(&self, room: &Room) {
        if !self.has_disk() {
            return;
        }
        let message = format!(
            "old messages of '{room}' are left out, since the history no longer knows whether it has had them; if it is full, raise --keep-disk"
        );
        faults!(self.faults, Kind::OverBudget).report_intermittent(room, message);
    }
}

/// Loads the history files of 0.2 and 0.3 into memory. This is for a node without a database, as on a disk
/// that is full or read-only.
fn read_unimported(
    dir: &Path,
    privacy: &Privacy,
    denied: &[PeerId],
    history: &mut History,
    faults: &FaultList,
) {
    // An unreadable directory is already reported by the database's fault.
    for number in disk::own_files(dir, faults).unwrap_or_default() {
        disk::decode(&disk::read(&disk::path(dir, number), faults).unwrap_or_default(), &mut |room, data| {
            if let Import::Message(entry, author, _) = decode_for_import(privacy, &room, data, &mut |_| {})
                && !denied.contains(&author)
            {
                // Only a retained value has a `subject` other than 0.
                if entry.subject != 0 {
                    history.retain(&room, entry.clone());
                }
                history.put(&room, entry);
            }
        });
    }
}

/// Decodes a stored message into what the history needs to know of it. `on_replacement` gets the replacements
/// that a correction carries.
fn decode_for_import(
    privacy: &Privacy,
    room: &Room,
    data: &[u8],
    on_replacement: &mut dyn FnMut(&[u8]),
) -> Import {
    let id = message_id(data);
    if let Ok((message, _)) = privacy.read(room, data, Source::Memory) {
        let envelope = message.trust();
        for replacement in envelope.header.replacements() {
            on_replacement(replacement);
        }
        let entry = Entry::of(&envelope, id, data);
        // The disk keeps no names of a private room's members.
        let nick = if privacy.is_private(room) { None } else { Some(envelope.nick) };
        return Import::Message(entry, envelope.author, nick);
    }
    match privacy.private_rooms.kept(room, data) {
        Some((time, author)) => {
            Import::Message(Entry::new(Key::new(&author, time, id), Some(data.into())), author, None)
        }
        None if privacy.may_be_lost(room) => Import::Later,
        None => Import::Never,
    }
}

/// Returns the room and the author of a stored message. A public message names its room, and a private
/// message opens only with its room's key.
fn room_and_author(privacy: &Privacy, data: &[u8]) -> Option<(Room, PeerId)> {
    let public = envelope::read(data).ok().map(|message| message.trust().room);
    public.iter().chain(privacy.private_rooms.names()).find_map(|room| {
        let (message, _) = privacy.read(room, data, Source::Memory).ok()?;
        Some((room.clone(), message.author()))
    })
}
