//! The methods by which other parts read the log and its limits. The answer to a `Query` is queued as a step
//! for `Rooms` to run: within the same step if it comes from memory, and later if it comes from the disk.

use std::time::Duration;

use warren_history::{Entry, Found, History, LeafLinkStates, Query, Shortcuts, StoredMessage};
use warren_model::{
    HistoryExtent, Keep, MessageId, Room, Timestamp,
    batch::{Batch, Origin},
    cursor::author_of,
    dating::{Steady, age, millis},
    envelope::Unverified,
    features,
    large::PayloadId,
};

use super::{LoggedRoom, OnFound, RoomLog, Step, store::Store};
use crate::{
    answer::{RoomAnswer, RoomReply},
    error::RoomError,
    limits::HISTORY_YOUNG,
    service::{Rooms, clocks::Clocks},
};

impl RoomLog {
    pub fn history(&self) -> &History {
        &self.history
    }

    /// Returns the bytes of memory that the history of all rooms takes.
    pub fn history_bytes(&self) -> usize {
        self.history.bytes()
    }

    /// Returns the limits on the history's age and size.
    pub fn keep(&self) -> Keep {
        self.history.keep()
    }

    /// Answers whether the node still has all messages that a client has queued and that no member has
    /// fetched. `has_body` tells whether the node still has the separate payload of a large message.
    pub fn check_queued_messages_kept(
        &mut self,
        room: &Room,
        client: u32,
        has_body: &dyn Fn(PayloadId) -> bool,
        answer: RoomReply,
    ) {
        match self.logged(room).and_then(|state| state.inputs.for_client(client)) {
            Some(input) if input.body.is_none_or(has_body) => {
                self.query(room, input.query(author_of(&self.local)), move |_, found, rooms| {
                    let has_first_message = !found.entries.is_empty();
                    rooms.shared.log.answer_input_check(has_first_message, &answer);
                });
            }
            // The payload of the client's first large message is gone.
            Some(_) => self.answer_input_check(false, &answer),
            // No message of this client waits for a member.
            None => self.answer_input_check(true, &answer),
        }
    }

    /// Sends the result of [`Self::check_queued_messages_kept`]. `has_all_messages` is set if no message was
    /// dropped.
    fn answer_input_check(&self, has_all_messages: bool, answer: &RoomReply) {
        let bound = if self.has_disk() { "--keep-disk" } else { "--keep-bytes" };
        let why = format!(
            "the node has dropped the first of these messages, which no member has; raise its {bound}"
        );
        answer.send(if has_all_messages { Ok(RoomAnswer::Done) } else { Err(RoomError::NotStored(why)) });
    }

    /// Returns the `--keep-disk` that is in force, or `None` for the default.
    pub fn disk_bytes(&self) -> Option<u64> {
        self.store().and_then(|store| store.max_bytes)
    }

    /// Returns how many bytes of a room's messages this node would keep.
    pub fn budget(&self, room: &Room) -> u64 {
        self.store().and_then(|store| store.max_bytes).unwrap_or_else(|| self.history.budget(room) as u64)
    }

    /// Returns the extent of a room's history, and the number of its queued messages.
    pub fn extent(&self, room: &Room) -> HistoryExtent {
        let stored = self.store().and_then(|store| store.archive.extent(room));
        let ledger =
            self.rooms.get(room).map(|state| &state.order.ledger).or_else(|| self.parked_ledger(room));
        let queued = ledger.map_or(0, |ledger| self.remaining_queued(room, ledger.queued));
        HistoryExtent {
            queued,
            is_on_disk: self.store().is_some(),
            ..stored.map_or_else(|| self.history.reach(room), |extent| extent.reach)
        }
    }

    /// Returns the length of a room's log that a crash would leave, or `None` if the room has not been stored
    /// since this start.
    pub(crate) fn stored_length(&self, room: &Room) -> Option<u64> {
        match self.store() {
            Some(store) => store.archive.stored_length(room),
            None => Some(self.logged(room)?.order.ledger.counts.length),
        }
    }

    /// Whether the disk may have entries that queries do not find.
    pub(crate) fn is_disk_away(&self) -> bool {
        self.store().is_some_and(|store| store.archive.was_unreachable())
    }

    /// Returns the ID of a room's ledger, which changes whenever the ledger is loaded anew.
    pub fn ledger_id(&self, room: &Room) -> Option<u64> {
        Some(self.logged(room)?.order.ledger.id)
    }

    /// Returns this node's positions towards its hub or its leaves in a room.
    pub fn leaf_links(&self, room: &Room) -> Option<&LeafLinkStates> {
        Some(&self.logged(room)?.order.ledger.leaf_links)
    }

    /// Whether the memory of the process is full.
    pub(crate) fn is_low_on_memory(&self) -> bool {
        self.is_low_on_memory
    }

    /// Returns how long a room keeps its chat (`is_chat`) or its other messages.
    pub(crate) fn max_age(&self, room: &Room, is_chat: bool) -> Duration {
        let keeps_chat_forever =
            |store: &Store| store.archive.keep.age.is_none() && store.rooms_keeping_chat.contains(room);
        if is_chat && self.store().is_some_and(keeps_chat_forever) {
            Duration::MAX
        } else {
            self.history.keep().age
        }
    }

    /// Whether a message has been stored for longer than the room's age limit, and waits for no receiver.
    /// Only the running time counts, since a wrong clock looks the same as a long time off.
    pub fn is_expired(&self, room: &Room, entry: &Entry, clocks: &Clocks) -> bool {
        let cutoff = clocks.steady() - millis(self.max_age(room, entry.is_chat()));
        let is_waiting = |state: &LoggedRoom| {
            let ledger = &state.order.ledger;
            let message = StoredMessage::of(entry);
            ledger.undelivered.is_waiting(&message, ledger.queued > 0)
                || ledger.undelivered.is_kept_reading(&message)
        };
        entry.arrived < cutoff && !self.logged(room).is_some_and(is_waiting)
    }

    /// Whether a message has arrived before. The ledger knows numbered messages, and the history knows the
    /// other messages.
    pub(crate) fn has_received_before(&self, room: &Room, message: &Unverified, id: &MessageId) -> bool {
        match (message.first_message_number(), self.rooms.get(room)) {
            (Some(place), Some(state)) => state.order.ledger.has(author_of(&message.author()), place),
            _ => self.history.has(room, message.time(), id),
        }
    }

    /// Whether a message may have arrived before, in a run that this node has forgotten. The floor is the
    /// time up to which that is possible.
    ///
    /// Neighbours send such messages if they compare by time, or have not counted the time for which they
    /// were off. A message without a number may have arrived before if a full disk has dropped such messages
    /// of its author up to its time.
    pub(crate) fn is_below_floor(&self, room: &Room, entry: &Entry, clocks: &Clocks) -> bool {
        let floor =
            self.rooms.get(room).map(|state| state.order.ledger.floor(entry.run(), entry.place.number));
        // The run is 0 if the message has no number.
        let is_below = match entry.place.run {
            0 => self
                .store()
                .and_then(|store| store.archive.extent(room))
                .is_some_and(|extent| extent.covers(entry)),
            _ => Some(clocks.probable_time(entry.said, entry.shown_ms())) < floor,
        };
        // A retained value (`subject` is not 0) is not reported, since it is still accepted if it is the
        // latest of its subject.
        if is_below && entry.subject == 0 {
            self.report_floor(room);
        }
        is_below
    }

    /// Returns a lower bound on how long ago a batch was written. Only the MQTT server needs it.
    pub(crate) fn age_of(&self, room: &Room, batch: &Batch, clocks: &Clocks) -> Duration {
        if !features::MQTT.is_built {
            return Duration::ZERO;
        }
        // A batch from gossip counts as written just now, but the author's clock may show that it has waited
        // on the way.
        let author_now = match self.rooms.get(room) {
            Some(state) if batch.origin == Origin::Gossip => {
                state.order.author_time(batch, clocks.now()).unwrap_or_default()
            }
            _ => Timestamp::default(),
        };
        let claimed_age = Duration::from_millis(author_now.ms().saturating_sub(batch.time.ms()));
        let age_by_author = if claimed_age < HISTORY_YOUNG { claimed_age } else { Duration::ZERO };
        let at = clocks.probable_time(batch.written, batch.time.shown_ms(batch.lead));
        let age_of_retained = clocks.age_of_retained(batch, batch.author == self.local);
        Duration::from_millis(age(at, clocks.steady())).max(age_by_author).max(age_of_retained)
    }

    /// Loads the run of a batch from the disk, if the ledger in memory may have dropped that run.
    pub(super) fn look_up_run(&mut self, room: &Room, batch: &Batch) {
        let run = (author_of(&batch.author), batch.place.run);
        // `forgotten_end` is 0 until the ledger first drops a run from memory.
        let is_forgotten = |state: &LoggedRoom| {
            state.order.ledger.forgotten_end > 0 && state.order.ledger.get(run).is_none()
        };
        if self.store().is_some() && batch.place.number > 0 && self.logged(room).is_some_and(is_forgotten) {
            // `complete_answer` puts the run into the ledger.
            self.query(room, Query::Runs(vec![run]), |_, _, _| {});
        }
    }

    /// Starts a query, whose answer goes to `on_found`. Several queries in a row are easier to write as a
    /// [`Task`](crate::service::tasks::Task).
    pub fn query(
        &mut self,
        room: &Room,
        query: Query,
        on_found: impl FnOnce(&Room, Found, &mut Rooms) + Send + 'static,
    ) {
        self.query_with(room, query, Shortcuts::NONE, Box::new(on_found));
    }

    /// Like [`Self::query`], but the disk may take shortcuts.
    pub(crate) fn query_with(&mut self, room: &Room, query: Query, shortcuts: Shortcuts, on_found: OnFound) {
        let Some(Some(store)) = self.store.get_mut() else {
            return self.push_answer(room.clone(), self.find(room, &query, Steady::MIN), on_found);
        };
        store.flush(room, &self.rooms);
        store.archive.ask(room, query.clone(), shortcuts, (room.clone(), query, on_found));
    }

    pub(super) fn push_answer(&mut self, room: Room, found: Found, on_found: OnFound) {
        self.push_step(Box::new(move |rooms| on_found(&room, found, rooms)));
    }

    pub(crate) fn push_step(&mut self, step: Step) {
        self.steps.push_back(step);
    }

    pub(crate) fn next_step(&mut self) -> Option<Step> {
        self.steps.pop_front()
    }

    /// Brings the disk's answer to a query up to date. `found` is `None` if the disk cannot be read, and the
    /// memory then answers instead.
    pub(super) fn complete_answer(&mut self, room: &Room, query: &Query, found: Option<Found>) -> Found {
        if let Query::Values(wanted) = query {
            let stored = found.as_ref().map(|found| &found.entries[..]);
            return Found { entries: self.history.on_loaded(room, wanted, stored), ..Found::default() };
        }
        let Some(Some(store)) = self.store.get() else { return Found::default() };
        // Runs that were read from the disk go back into the ledger in memory.
        if matches!(query, Query::Runs(_))
            && let Some(found) = &found
            && let Some(state) = self.rooms.get_mut(room)
        {
            for run in &found.runs {
                state.order.ledger.merge(run.clone());
            }
            state.order.ledger.disk_floors.clone_from(&found.floors);
        }
        let mut found = match found {
            Some(found) if store.archive.has_failed() => self.add_unstored(room, query, found, store),
            Some(found) => found,
            None => Found { is_disk_unreadable: true, ..self.find(room, query, Steady::MIN) },
        };
        store.apply_replacements(room, &mut found.entries);
        found
    }

    /// Answers a query from memory, with the messages that have arrived since a time.
    fn find(&self, room: &Room, query: &Query, since: Steady) -> Found {
        match (query, self.rooms.get(room)) {
            (Query::Changed { after, since }, Some(state)) => state.order.ledger.changed(*after, *since),
            _ => self.history.answer(room, query, since),
        }
    }

    /// Completes the disk's answer with the messages that are only in memory, because writing to the disk has
    /// failed.
    fn add_unstored(&self, room: &Room, query: &Query, mut found: Found, store: &Store) -> Found {
        // The disk has the log up to these counts, and the messages that arrived before the time
        // `committed_until`.
        let counts = store.archive.counts(room);
        let committed_until = store.archive.committed_until;
        let unstored = match *query {
            Query::FromOffset(from) => {
                self.find(room, &Query::FromOffset(from.max(counts.length)), Steady::MIN)
            }
            Query::Changed { after, since } => {
                self.find(room, &Query::Changed { after: after.max(counts.changes), since }, committed_until)
            }
            _ => self.find(room, query, committed_until),
        };
        // A page has the latest messages first, so the unstored ones are returned before any from the disk.
        // A `continues_at` of any value tells the requester that there are more.
        if matches!(query, Query::Page { .. }) && !unstored.entries.is_empty() {
            return Found { continues_at: Some(Timestamp::default()), ..unstored };
        }
        // For other queries the disk's part comes first. If it is complete, `continues_at` is pointed at the
        // unstored part, which the requester gets once the disk has nothing more.
        if found.continues_at.is_none() {
            found.entries.retain(|entry| unstored.entries.iter().all(|other| other.id != entry.id));
            found.runs.retain(|run| unstored.runs.iter().all(|other| other.id() != run.id()));
            found.continues_at = unstored
                .entries
                .first()
                .map(|entry| entry.time)
                .or(unstored.runs.first().map(|run| run.time));
        }
        if found.entries.is_empty() && found.runs.is_empty() { unstored } else { found }
    }

    /// Keeps a message from the disk in memory, too.
    pub fn cache(&mut self, room: &Room, entry: Entry) {
        self.history.put(room, entry);
    }
}
