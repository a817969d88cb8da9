//! The *log* of each room: its messages in the order in which this node delivers them. Received and sent
//! messages are put into the log, and the readers get them from there.
//!
//! A batch is first stored as an entry of the history. It then waits in the ordering stage for its author's
//! earlier messages, and gets its offset. An *offset* is a position in the log, counted in messages. Its SQL
//! column is named `turn`.

mod left;
mod lone;
mod losses;
mod queries;
mod queue;
mod readings;
mod returning;
mod rooms;
mod store;
mod undelivered;
mod unreadable;
mod values;

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use libp2p::PeerId;
use warren_base::{
    accounts::Account,
    faults::{FaultList, Kind, faults},
    flat::FlatMap,
    memory::{Pressure, Share, Usage, limits::MESSAGES},
    optional::Optional,
};
use warren_gossip::internal::spans::SequenceNumber;
use warren_history::{
    Entry, ExpiryContext, Found, History, StoredMessage, Write,
    limits::{HISTORY_SYNC_BYTES, RUNS},
};
use warren_model::{
    Content, Keep, Message, MessageId, Room, Timestamp,
    batch::{Appended, Batch, Origin},
    cursor::author_of,
    dating::{Dating, Steady, millis},
    envelope::Key,
    features,
    metrics::Recall,
};

use self::{left::LeftRooms, store::Store};
pub(super) use self::{rooms::LoggedRoom, store::Restored};
use super::{
    Context, Rooms,
    clocks::Clocks,
    membership::Membership,
    privacy::{Privacy, decode_stored},
};
use crate::{Settings, endings, order::Order};

/// Minimum interval between two warnings that retained values were evicted.
const RETAINED_REPORT: Duration = Duration::from_secs(10);

/// Bytes of `--keep-bytes` that each run beyond [`RUNS`] takes, as measured with authors who write one
/// message each.
pub(super) const RUN_BYTES: usize = 450;

/// Bytes of the latest messages that stay in memory beside a database, for readers that are slightly behind.
pub(super) const CACHE_BYTES: usize = 1024 * 1024;

/// The budget for the messages that wait for earlier ones, in all rooms together, is
/// `max(ORDER_BYTES, keep_bytes / ORDER_BUDGET_DIVISOR)`, where `keep_bytes` is the value of `--keep-bytes`.
const ORDER_BUDGET_DIVISOR: usize = 4;

/// Minimum budget in bytes for the messages that wait: enough for one exchange that arrives in any order.
/// Above the budget, a hole of the author with the most waiting bytes is given up.
const ORDER_BYTES: usize = 3 * HISTORY_SYNC_BYTES / 2;

/// The messages of all rooms, in memory and on disk, and their order.
pub struct RoomLog {
    local: PeerId,
    /// Whether this start has `--keep`.
    is_age_given: bool,
    /// The messages in memory. With a disk, these are only the latest messages and the retained values, some
    /// of them without their envelopes.
    history: History,
    /// The history on disk, or `None` if the log is in memory only.
    store: Optional<Option<Box<Store>>, { features::HISTORY.is_built as usize }>,
    rooms: FlatMap<Room, Box<LoggedRoom>>,
    left: LeftRooms,
    /// Events for the other parts of [`Rooms`](super::Rooms), which it passes on after each step.
    events: VecDeque<LogEvent>,
    /// The answered queries and the tasks that can continue. `Rooms` runs them after the events.
    steps: VecDeque<Step>,
    /// The history's part of the memory budget.
    share: Share,
    /// Whether the memory of the process is full, so that missed messages are fetched in small parts.
    is_low_on_memory: bool,
    /// The earliest time for the next warning about evicted retained values.
    next_eviction_report: Instant,
    faults: FaultList,
}

/// Work that needs other parts of the rooms, and so waits until [`Rooms`] runs it.
pub(super) type Step = Box<dyn FnOnce(&mut Rooms) + Send>;

/// The function that gets the answer to a query.
type OnFound = Box<dyn FnOnce(&Room, Found, &mut Rooms) + Send>;

/// A change of the log that concerns another part.
pub(super) enum LogEvent {
    /// A batch has left the ordering stage. `end` is the offset just after the batch.
    Appended { room: Room, appended: Appended, end: u64 },
    /// A retained value has arrived ahead of its message.
    EarlyValue { room: Room, batch: Batch },
    /// A message has a later version. `is_latest` is set if the node knows no version that is later still.
    Replaced { room: Room, batch: Batch, entry: Box<Entry>, is_latest: bool },
    /// This node's message that is dated `time_ms` may have edits that its deletion has missed.
    MayHaveStrayEdits { room: Room, time_ms: u64 },
}

impl RoomLog {
    /// Opens the log. Also returns the steady time of its latest commit, from which the clock continues after
    /// a restart.
    pub(super) fn open(
        settings: &Settings<'_>,
        membership: &Membership,
        time: Timestamp,
        now: Instant,
    ) -> (Self, Steady) {
        // Plain rooms, which other libp2p programs can join, keep no history. They lack warren's signed
        // envelopes, and only an envelope proves its author when it is passed on later.
        let keep = if settings.plain { Keep { bytes: 0, ..settings.keep } } else { settings.keep };
        let mut history = History::new(keep);
        history.set_local(author_of(&membership.local()));
        let mut steady = 0;
        let store = Optional::new(|| {
            if !history.is_on() {
                return None;
            }
            let dir = settings.history_dir?;
            let (store, committed) =
                Store::open(dir, settings, membership.privacy(), &mut history, (time, now));
            steady = committed;
            Some(Box::new(store))
        });
        let log = RoomLog {
            local: membership.local(),
            is_age_given: settings.disk.age.is_some(),
            history,
            store,
            rooms: FlatMap::default(),
            left: LeftRooms::default(),
            events: VecDeque::new(),
            steps: VecDeque::new(),
            share: Share::default(),
            is_low_on_memory: false,
            next_eviction_report: now,
            faults: settings.faults.clone(),
        };
        (log, steady)
    }

    /// Stores the message of a batch, and adds it to the room's ledger. Returns `false` if the history
    /// refuses it.
    pub(super) fn store_batch(
        &mut self,
        room: &Room,
        batch: &Batch,
        mut entry: Entry,
        clocks: &Clocks,
    ) -> bool {
        entry.said = batch.written;
        entry.place = batch.place;
        entry.messages = batch.messages;
        self.look_up_run(room, batch);
        // This node's own correction of a message has come back from elsewhere: this node is its author, but
        // has not just sent it (`is_own`). The message may then have stray edits.
        if let Some(original) = batch.message.as_ref().and_then(|message| message.corrects())
            && batch.author == self.local
            && !batch.is_own()
        {
            self.suspect_stray_edits(room, original.time_ms);
        }
        if batch.place.run != 0
            && let Some(state) = self.rooms.get_mut(room)
        {
            state.order.ledger.add(batch, &entry);
        }
        self.insert(room, entry, Some(batch), clocks)
    }

    /// Gives a valid batch to [`Order::push`], and [appends](Self::append) the batches which that releases.
    /// `is_new` is set if this node has not had the batch before.
    pub(super) fn push(&mut self, room: &Room, batch: Batch, is_new: bool, clocks: &Clocks) {
        // An unnumbered batch counts only if it is new and has messages. Nothing shows whether a known one
        // was appended already.
        let is_unnumbered = batch.place.run == 0;
        let has_new_messages = is_new && batch.message.is_some();
        let is_ignored = is_unnumbered && !has_new_messages;
        self.look_up_run(room, &batch);
        if is_ignored {
            return;
        }
        let Some(state) = self.rooms.get_mut(room) else { return };

        state.order.push(batch, is_new, clocks.now());
        let is_holding = state.order.bytes() > 0;

        self.append_ready(room, clocks);
        // All rooms share one budget for held batches. Above the budget, the room that holds most has to
        // release some.
        while is_holding
            && self.held_bytes() > self.max_held_bytes()
            && let Some((room, state)) = self.rooms.iter_mut().max_by_key(|(_, state)| state.order.bytes())
        {
            state.order.free_memory(clocks.now());
            let room = room.clone();
            self.append_ready(&room, clocks);
        }
    }

    /// Returns the bytes of the batches that the ordering stages of all rooms hold.
    fn held_bytes(&self) -> usize {
        self.rooms.values().map(|state| state.order.bytes()).sum()
    }

    fn max_held_bytes(&self) -> usize {
        let max_bytes = ORDER_BYTES.max(self.keep().bytes / ORDER_BUDGET_DIVISOR);
        if self.is_low_on_memory { max_bytes / 2 } else { max_bytes }
    }

    /// Whether the held batches take half of their budget.
    pub(super) fn is_half_full_of_held(&self) -> bool {
        self.held_bytes() > self.max_held_bytes() / 2
    }

    /// Appends the batches that the ordering stage of a room has released.
    fn append_ready(&mut self, room: &Room, clocks: &Clocks) {
        while let Some(appended) = self.rooms.get_mut(room).and_then(|state| state.order.next_appended()) {
            self.append(room, appended, clocks);
        }
    }

    /// Stores the offset of a released batch, and queues the batch for
    /// [`Readers::deliver`](super::Readers::deliver).
    fn append(&mut self, room: &Room, appended: Appended, clocks: &Clocks) {
        let batch = &appended.batch;
        if let Some((message, offset)) = batch.message.as_ref().zip(appended.offset) {
            self.set_offset(
                room,
                (batch.time, message.id),
                (offset, batch.origin),
                is_deferrable(batch),
                clocks.now(),
            );
        }
        if appended.lost_offsets() > 0 || appended.unseen_until.is_some() {
            // The ledger has changed, so it has to be committed.
            self.mark_ledger_changed(room, clocks.now());
        }
        let length = self.logged(room).map_or(0, |state| state.order.ledger.counts.length);
        let messages = if batch.message.is_some() { batch.messages } else { 0 };
        let end = appended.offset.map_or(length, |offset| offset + u64::from(messages));
        debug_assert!(end <= length, "the ledger has counted each message that has an offset");
        self.events.push_back(LogEvent::Appended { room: room.clone(), appended, end });
    }

    /// Pushes a goodbye for each earlier run whose end a batch reports in `endings`. Ends that are known
    /// already are skipped.
    pub(super) fn push_goodbyes(&mut self, room: &Room, batch: &Batch, endings: &[u8], clocks: &Clocks) {
        if endings.is_empty() {
            return;
        }
        let goodbyes = endings::goodbyes(batch, endings);
        if let Some(state) = self.rooms.get_mut(room) {
            state.order.note_runs(batch, &goodbyes);
        }
        for goodbye in goodbyes {
            if self.rooms.get(room).is_some_and(|state| state.order.is_goodbye_pending(&goodbye)) {
                let is_new = false;
                self.push(room, goodbye, is_new, clocks);
            }
        }
    }

    /// Calls `handle` with the ordering stage of a room, and appends the batches that the stage then
    /// releases. Returns `None` if the room is not joined.
    pub(super) fn with_ordering_stage<T>(
        &mut self,
        room: &Room,
        handle: impl FnOnce(&mut Order) -> T,
        clocks: &Clocks,
    ) -> Option<T> {
        let result = handle(&mut self.rooms.get_mut(room)?.order);
        self.append_ready(room, clocks);
        Some(result)
    }

    /// Appends a message of a plain room, which has neither names nor numbers.
    pub(super) fn append_plain(
        &mut self,
        room: &Room,
        author: PeerId,
        text: String,
        (id, origin): (MessageId, Origin),
        clocks: &mut Clocks,
    ) {
        let time = clocks.tick();
        let content = Content::Text(text);
        let message = Message {
            room: room.clone(),
            author: Some(author),
            nick: None,
            content,
            time_ms: clocks.hybrid().header(time).shown_time(time).ms(),
            id,
            links: None,
            taken_ms: None,
            ids: None,
        };
        let said = Dating { at: clocks.steady(), is_exact: true, is_shown_time_trusted: true };
        let head = Batch::head(author, None, time, SequenceNumber::default());
        let batch = Batch { messages: 1, message: Some(Box::new(message)), origin, written: said, ..head };
        if let Some(state) = self.rooms.get_mut(room) {
            let appended = state.order.ledger.assign_offset(batch.into());
            self.append(room, appended, clocks);
        }
    }

    /// Appends a retained value that has outlasted the messages around it, and so bypasses the ordering
    /// stage. Returns whether it becomes the current value of its subject.
    pub(super) fn append_retained(
        &mut self,
        room: &Room,
        batch: Batch,
        mut entry: Entry,
        clocks: &Clocks,
        cx: &mut Context<'_>,
    ) -> bool {
        entry.offset = self.rooms.get(room).map(|state| (state.order.ledger.counts.length, Origin::Earlier));
        let is_retained = self.retain(room, &entry, clocks.now());
        if is_retained {
            cx.metrics.recalled(Recall::Recovered);
            self.append(room, Appended { is_late: true, ..batch.into() }, clocks);
        }
        is_retained
    }

    pub(super) fn next_log_event(&mut self) -> Option<LogEvent> {
        let event = self.events.pop_front();
        if event.is_none() {
            // Free the capacity that is left when a missing message has arrived and released many batches at
            // once.
            self.events.shrink_to(1);
        }
        event
    }

    /// Whether the readers have been offered all that the log has.
    pub(super) fn is_drained(&self) -> bool {
        self.events.is_empty()
    }

    /// Keeps the later of two versions of a message: the given version, and the version that the node has.
    pub(super) fn replace(&mut self, room: &Room, batch: &Batch, entry: &Entry, clocks: &Clocks) {
        let _entered = Account::History.enter();
        self.history.replace(room, entry.clone());
        if let Some(store) = self.store_mut() {
            store.replace(room, entry, clocks.now());
        }
        // Revision 0 is the unedited message, so there is no change to report.
        if entry.revision == 0 {
            return;
        }
        if let Some(state) = self.rooms.get_mut(room) {
            state.order.replace(batch);
        }
        let mut versions =
            self.history.entries(room, entry.time).take_while(|other| other.time == entry.time);
        let is_latest = !versions.any(|other| other.replaces(entry));
        let room = room.clone();
        let batch = batch.clone();
        let entry = Box::new(entry.clone());
        self.events.push_back(LogEvent::Replaced { room, batch, entry, is_latest });
    }

    /// Stores a message that this node cannot read. Without `data`, records only that the message exists.
    pub(super) fn store_unreadable(
        &mut self,
        room: &Room,
        key: Key<'_>,
        data: Option<&[u8]>,
        clocks: &Clocks,
    ) {
        let _entered = Account::History.enter();
        let mut entry = Entry::new(key, data.map(Into::into));
        entry.said = clocks.date_by_time(key.time.ms());
        self.insert(room, entry, None, clocks);
    }

    /// Stores an entry, and returns whether it is new or becomes its subject's retained value. The ordering
    /// stage gives an offset only to a batch with a message, so any other entry gets its offset here.
    fn insert(&mut self, room: &Room, mut entry: Entry, batch: Option<&Batch>, clocks: &Clocks) -> bool {
        let key = (entry.time, entry.id);
        let now = clocks.now();
        let _entered = Account::History.enter();
        let is_unnumbered = entry.place.run == 0;
        if !self.history.is_on() || (is_unnumbered && clocks.is_future(entry.time)) {
            return false;
        }
        entry.arrived = clocks.steady();
        let is_retained = self.retain(room, &entry, now);
        // The disk write does not depend on `put`, which also refuses entries that the memory has just
        // dropped.
        let is_known = self.history.is_message(room, entry.time, &entry.id);
        let messages = entry.messages;
        let has_no_batch = batch.is_none_or(|batch| batch.message.is_none());
        let mut is_written = false;
        if !is_known && let Some(store) = self.store_mut() {
            let may_wait = batch.is_some_and(is_deferrable);
            store.archive.write_or_defer(room, Write::Add(entry.clone()), may_wait, now);
            is_written = true;
        }
        let is_new = self.history.put(room, entry) || is_written;
        if is_new
            && has_no_batch
            && let Some(state) = self.rooms.get_mut(room)
        {
            let offset = state.order.ledger.take_offsets(messages);
            let may_wait = false;
            self.set_offset(room, key, (offset, Origin::Earlier), may_wait, now);
        }
        is_new || is_retained
    }

    /// Records the offset of a stored message, and how the message has arrived. With `may_wait`, the commit
    /// may be deferred.
    fn set_offset(
        &mut self,
        room: &Room,
        (time, id): (Timestamp, MessageId),
        offset: (u64, Origin),
        may_wait: bool,
        now: Instant,
    ) {
        self.history.set_offset(room, time, &id, offset);
        if let Some(store) = self.store_mut() {
            store.archive.write_or_defer(room, Write::Offset(time, id, offset), may_wait, now);
        }
    }

    /// Retains a message if it becomes the current value of its subject. Returns whether it does.
    fn retain(&mut self, room: &Room, entry: &Entry, now: Instant) -> bool {
        let _entered = Account::History.enter();
        // `subject` is the hash of the subject if the message is to be retained, and otherwise 0.
        let is_retained =
            entry.subject != 0 && self.history.is_on() && self.history.retain(room, entry.clone());
        if let Some(Some(store)) = self.store.get_mut() {
            if is_retained {
                store.archive.write(room, Write::Retain(entry.clone()), now);
            }
            // `released` has the subjects whose values the history has dropped, which the disk then drops
            // too.
            for (room, subject) in self.history.released.drain(..) {
                store.archive.write(&room, Write::Release(subject), now);
            }
        }
        is_retained
    }

    /// Forgets the messages of the authors that the settings deny.
    pub(super) fn deny(&mut self, authors: &[PeerId], privacy: &Privacy, now: Instant) {
        self.history.drop_data(|room: &Room, data: &[u8]| {
            decode_stored(&privacy.private_rooms, room, data)
                .is_some_and(|message| authors.contains(&message.author))
        });
        if let Some(store) = self.store_mut() {
            store.deny(authors, now);
        }
    }

    pub(super) fn set_time(&mut self, time: Timestamp) {
        self.history.now = time;
    }

    /// Adapts the size of the history to the memory that the process uses.
    pub(super) fn on_memory(&mut self, usage: &Usage) {
        self.is_low_on_memory = usage.pressure() == Pressure::Full;
        let RoomLog { history, share, .. } = self;
        if let Some(bytes) = share.allowed_bytes(usage, MESSAGES, &|| history.message_cost()) {
            history.limit_message_cost(bytes);
        }
    }

    /// Reports evicted retained values as a fault, unless that was done a moment ago.
    pub(super) fn report_evictions(&mut self, now: Instant) {
        self.report_dropped_queue();
        if now < self.next_eviction_report {
            return;
        }
        let count = std::mem::take(&mut self.history.evicted);
        if count > 0 {
            self.next_eviction_report = now + RETAINED_REPORT;
            let remedy = if self.has_disk() {
                "--keep-bytes or --keep-disk"
            } else {
                "--keep-bytes, or give --history"
            };
            let message =
                format!("{count} retained values were evicted to make room for later ones; raise {remedy}");
            faults!(self.faults, Kind::OverBudget).report_intermittent(&"retained values", message);
        }
    }

    /// Drops the messages that are older than `--keep`, except the undelivered ones.
    pub(super) fn expire(&mut self, clocks: &Clocks) {
        let steady = clocks.steady();
        let cutoff = steady - millis(self.keep().age);
        let confirmed = clocks.hybrid().is_confirmed().then(|| clocks.time());
        self.expire_unreadable(steady);
        self.review_undelivered(cutoff, clocks);
        let records =
            Vec::from_iter(self.ledgers().map(|(room, ledger)| (room.clone(), ledger.undelivered.clone())));
        self.history.expire_arrived(cutoff, confirmed, &|room, entry| {
            records
                .iter()
                .any(|(other, undelivered)| other == room && undelivered.keeps(&StoredMessage::of(entry)))
        });
        if let Some(Some(store)) = self.store.get_mut() {
            let confirmed_ms = confirmed.map(Timestamp::ms);
            store.archive.tidy(ExpiryContext {
                steady,
                confirmed_ms,
                joined: self.rooms.keys().cloned().collect(),
            });
        }
    }

    /// Keeps the ledgers within their bounds, and sets how much of the history's budget is reserved.
    pub(super) fn prune_ledgers(&mut self) {
        let RoomLog { history, store, rooms, .. } = self;
        let mut surplus_runs = 0;
        let budget_bytes = history.keep().bytes;
        let has_disk = store.get().is_some_and(Option::is_some);
        // The disk, unless it has failed.
        let mut archive = store
            .get_mut()
            .and_then(Option::as_mut)
            .map(|store| &mut store.archive)
            .filter(|archive| !archive.has_failed());
        for (room, state) in rooms.iter_mut() {
            let order = &mut state.order;
            // A disk that has failed learns from the runs which messages it has to fetch again.
            let waits_for_disk =
                has_disk && archive.is_none() && order.ledger.run_count() * RUN_BYTES < budget_bytes / 2;
            if order.ledger.should_prune() && !waits_for_disk {
                if let Some(archive) = &mut archive {
                    archive.flush(room, Some(&order.ledger));
                }
                // The ledger drops old runs from memory, but not those of which the history has entries.
                // Without a disk, it then forgets them for good.
                let needed_runs = &mut history.entries(room, Timestamp::default()).map(Entry::run);
                let forgotten_until = order.ledger.prune(needed_runs, archive.is_some());
                if archive.is_none() {
                    order.listening.forgotten_until = order.listening.forgotten_until.max(forgotten_until);
                }
            }
            surplus_runs += order.ledger.run_count().saturating_sub(RUNS);
        }
        // With a disk, the memory only caches messages, and the rest of the budget is reserved. The runs beyond
        // `RUNS` take their bytes from what remains, so that many authors cost no more than one.
        let usable_bytes = if archive.is_some() { budget_bytes.min(CACHE_BYTES) } else { budget_bytes };
        history.reserved = budget_bytes - usable_bytes + (surplus_runs * RUN_BYTES).min(usable_bytes / 2);
    }

    /// Returns when a step, an ordering stage, the disk or the report of evictions needs a poll.
    pub(super) fn next_timeout(&self, now: Instant) -> Option<Instant> {
        if !self.steps.is_empty() {
            return Some(now);
        }
        let orders = self.rooms.values().filter_map(|state| state.order.next_timeout());
        let disk = self.store().and_then(|store| store.next_timeout(now));
        orders.chain(disk).chain((self.history.evicted > 0).then_some(self.next_eviction_report)).min()
    }
}

/// Whether the commit of a batch may wait. That is so for a small, numbered value that gossip has delivered,
/// and that is not retained.
fn is_deferrable(batch: &Batch) -> bool {
    let data = batch.message.as_ref().and_then(|message| message.content.data());
    batch.origin == Origin::Gossip
        && batch.place.run != 0
        && data.is_some_and(|data| !data.is_retained && data.large().is_none())
}
