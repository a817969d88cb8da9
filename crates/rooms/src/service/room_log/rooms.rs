//! The log's state for each joined room, from joining to leaving: since when this node listens, which part of
//! the past it wants, and how far it has caught up with its neighbours.

use std::time::Instant;

use warren_gossip::internal::spans::SequenceNumber;
use warren_history::{Checkpoint, End, Ended, Ledger, limits::GOSSIP_SPREAD_TIME};
use warren_model::{
    Room, Timestamp,
    cursor::{Mark, Position},
    dating::{LONGEST, millis},
    envelope::Body,
    features,
};

use super::{LogEvent, RoomLog, lone::LoneValue, queue::Inputs};
use crate::{
    order::Order,
    service::{clocks::Clocks, privacy::Privacy},
    start_point::{Present, Start, StartPoint},
};

/// The log's state of one joined room. Other parts read it, and reach its ordering stage only through
/// [`RoomLog::with_ordering_stage`].
pub struct LoggedRoom {
    /// The ordering stage, which holds messages until their authors' earlier messages have arrived.
    pub order: Order,
    pub(crate) joined_at: Instant,
    /// Whether messages from before the join are wanted. A node that only visits the room for a client wants
    /// none, since it only sends or listens.
    pub(crate) wants_history: bool,
    /// Whether this node has fetched all that its neighbours have since it joined, or has given up waiting
    /// for a neighbour.
    pub(crate) has_caught_up: bool,
    /// Whether this node has ever compared the room's retained values with a neighbour's, as far as it remembers.
    pub(crate) has_fetched_values: bool,
    /// Whether this node is leaving, and so stops waiting for missing messages that it could fetch when it is
    /// back.
    pub(crate) is_leaving: bool,
    /// How many lost messages have come back since the join.
    pub(crate) repair_count: u32,
    /// Whether this node has stayed in the room, now or before it last left, as opposed to only visiting it.
    pub(super) has_stayed: bool,
    /// The retained values that this node wrote while it had no neighbour.
    pub(super) lone_values: Vec<LoneValue>,
    /// When the checkpoints were last reset, because this node wanted more of the past.
    rewound_at: Instant,
    /// When this node last queued a message: accepted a message of its own that no neighbour got.
    pub(super) last_queued_at: Instant,
    /// The latest clients that have queued messages, until a member has fetched those.
    pub(super) inputs: Inputs,
    /// The timestamp of the oldest signed message in the room's outbox.
    pub(super) outbox_from: Option<Timestamp>,
}

impl LoggedRoom {
    /// Returns the timestamp from which on messages are wanted. `time` is the current time by this node's
    /// clock.
    pub(crate) fn wanted_since(&self, time: Timestamp, now: Instant) -> Timestamp {
        if self.wants_history { Timestamp::default() } else { time.back(now - self.joined_at) }
    }

    /// Returns a timestamp at or before the oldest message that waits in the queue or in the outbox.
    pub(crate) fn waiting_from(&self) -> Option<Timestamp> {
        let ledger = &self.order.ledger;
        let first_queued_ms = ledger.undelivered.first_queued_ms;
        // A message gets its timestamp a moment before it is queued.
        let queue_from = (ledger.queued > 0 && first_queued_ms > 0)
            .then(|| Timestamp::from_ms(first_queued_ms).back(GOSSIP_SPREAD_TIME));
        queue_from.into_iter().chain(self.outbox_from).min()
    }
}

impl RoomLog {
    /// Returns the log's state of a joined room.
    pub fn logged(&self, room: &Room) -> Option<&LoggedRoom> {
        self.rooms.get(room).map(|state| &**state)
    }

    /// Returns the ledger of a room. A leaf and its hub also keep their positions in it.
    pub(crate) fn ledger_mut(&mut self, room: &Room) -> Option<&mut Ledger> {
        self.rooms.get_mut(room).map(|state| &mut state.order.ledger)
    }

    /// Forgets where the queue of a leaf began, if the hub has acknowledged all of it.
    pub(crate) fn reset_queue_if_empty(&mut self, room: &Room) {
        if let Some(state) = self.rooms.get_mut(room).filter(|state| state.order.ledger.queued == 0) {
            state.inputs = Inputs::default();
            state.order.ledger.queued_since = None;
        }
    }

    /// Sets up the log of a room that was just joined.
    pub fn on_joined(&mut self, room: &Room, is_private: bool, privacy: &Privacy, clocks: &Clocks) {
        debug_assert!(!self.rooms.contains_key(room), "a room is left before it is joined again");
        let mut order = Order::new(clocks.steady(), clocks.now());
        let now = clocks.now();
        order.listening.local = Some(self.local);
        // Delete the history of a public room of the same name, so that it is not sent to the private room's
        // members.
        if privacy.private_rooms.has(room) && self.has_left_public(room) {
            self.forget(room, now);
        }
        let ledger = self.take_parked_ledger(room, is_private, privacy, now);
        let has_stayed = ledger.is_some();
        if let Some(ledger) = ledger {
            order.ledger = ledger;
        } else if self.store().is_some_and(|store| store.is_rebuilt) {
            order.ledger.unreadable.on_past_lost(clocks.time(), clocks.steady());
        }
        if let Some(time_ms) = order.ledger.edit_search_from_ms {
            self.suspect_stray_edits(room, time_ms);
        }
        let state = LoggedRoom {
            has_stayed,
            has_fetched_values: order.ledger.undelivered.has_met_member,
            order,
            joined_at: now,
            wants_history: true,
            has_caught_up: false,
            is_leaving: false,
            repair_count: 0,
            lone_values: Vec::new(),
            rewound_at: now,
            last_queued_at: now,
            inputs: Inputs::default(),
            outbox_from: None,
        };
        self.rooms.insert(room.clone(), Box::new(state));
        self.review_unreadable(room);
    }

    /// With a disk, makes this node count as listening since it first stayed in a room. Messages that were
    /// written while the node was off are then fetched, or reported as lost.
    pub(crate) fn listen_since_first_stay(&mut self, room: &Room, is_private: bool, clocks: &Clocks) {
        let steady = clocks.steady();
        let now_ms = clocks.time().ms();
        let Some(state) = self.rooms.get_mut(room) else { return };
        state.has_stayed = true;
        let order = &mut state.order;
        if order.ledger.joined.is_none() && !is_private {
            order.ledger.is_public = true;
        }
        let Some(Some(store)) = self.store.get_mut() else { return };
        // The ledger stores when this node first stayed in the room, in steady time and by the wall clock.
        let (first_stay, first_stay_ms) = *order.ledger.joined.get_or_insert((steady, now_ms));
        // Only the wall clock has counted the time for which the node was off. It is ignored if it has gone
        // back.
        let start_by_wall_clock =
            now_ms.checked_sub(first_stay_ms).map(|elapsed_ms| steady - elapsed_ms.cast_signed());
        order.listening.start = first_stay.min(start_by_wall_clock.unwrap_or(first_stay));
        // Messages from before the `horizon` are fetched only as history, or if their absence would be a
        // loss. Without a usable wall clock, the horizon moves to the distant past.
        order.listening.horizon =
            order.listening.horizon.min(first_stay).min(start_by_wall_clock.unwrap_or(-LONGEST));
        // The ID of this start has to reach the disk, since cursors refer to it.
        store.archive.mark_ledger_dirty(room, clocks.now());
    }

    /// Makes this node want no messages from before the join, because it only visits the room.
    pub(crate) fn forgo_history(&mut self, room: &Room) {
        if let Some(state) = self.rooms.get_mut(room) {
            state.wants_history = false;
        }
    }

    /// Makes the node want messages from before the join, too. Returns `true` if it did not want them yet.
    pub(crate) fn begin_wanting_history(&mut self, room: &Room) -> bool {
        let Some(state) = self.rooms.get_mut(room).filter(|state| !state.wants_history) else { return false };
        state.wants_history = true;
        state.order.unsettle();
        true
    }

    /// Resets the checkpoints, so that the next exchanges cover all runs again.
    pub(crate) fn reset_checkpoints(&mut self, room: &Room, clocks: &Clocks) {
        if let Some(state) = self.rooms.get_mut(room) {
            state.order.ledger.rewind_checkpoints();
            state.rewound_at = clocks.now();
        }
    }

    pub(crate) fn on_values_fetched(&mut self, room: &Room) {
        if let Some(state) = self.rooms.get_mut(room) {
            state.has_fetched_values = true;
        }
    }

    pub(crate) fn on_caught_up(&mut self, room: &Room, now: Instant) {
        if let Some(state) = self.rooms.get_mut(room) {
            state.has_caught_up = true;
            state.order.listening.on_caught_up(now);
        }
    }

    /// Registers a reader, so that the ordering stage waits for the messages that the reader would miss.
    /// Returns the reader's start point, and whether neighbours have to be asked for older messages than
    /// before.
    pub(crate) fn add_reader(
        &mut self,
        room: &Room,
        start: Start,
        clocks: &Clocks,
    ) -> Option<(StartPoint, bool)> {
        let time = clocks.time();
        let steady = clocks.steady();
        let keep_ms = millis(self.keep().age);
        let order = &mut self.rooms.get_mut(room)?.order;
        let ledger = &order.ledger;
        let present = Present { mark: Mark { log: ledger.id, offset: ledger.counts.length }, time, steady };
        let mut start_point = StartPoint::new(start, present, &|id| Some(ledger.counts_of(id)?.length));
        if start_point.is_from_now {
            // The reader wants no earlier messages, so its cursor starts behind the messages of each run that
            // is under way. If the node may lack some of those, only their ages can tell where the reader begins.
            for run in ledger.runs() {
                let is_under_way = run.end == End::Open && run.next_number > 0;
                if is_under_way && run.last_written_at >= order.listening.start {
                    let (author, _) = run.id();
                    let position = Position::new(author, run.time, run.place());
                    if order.is_current(&run.author) {
                        start_point.cursor.advance(position, time);
                    } else {
                        start_point.cursor.set_floor(position);
                    }
                }
            }
            return Some((start_point, false));
        }
        let listening = &mut order.listening;
        listening.add_reader(start_point.clone());
        // A cursor from before this node began gets the messages that other members have kept, however old
        // they are.
        let last_read_at = start_point.last_read_at().unwrap_or(-LONGEST);
        // A cursor is native if it has the offsets of this node's own log. For any other stored cursor, the
        // horizon, from which on this node fetches all messages, moves back to where the reader stopped. That
        // is done only if it is earlier by more than half of the time for which the history is kept.
        let is_foreign_cursor = start_point.is_resumed && !start_point.is_native;
        let wants_older = is_foreign_cursor && last_read_at < listening.horizon - keep_ms / 2;
        if wants_older {
            listening.horizon = last_read_at;
        }
        Some((start_point, wants_older))
    }

    /// Counts messages of this node that were accepted although no neighbour gets them now. `client` is the
    /// client that has asked for queueing.
    pub fn on_queued(
        &mut self,
        room: &Room,
        client: Option<u32>,
        message: SequenceNumber,
        body: &Body,
        clocks: &Clocks,
    ) {
        let Some(state) = self.rooms.get_mut(room) else { return };
        let ledger = &mut state.order.ledger;
        if ledger.queued == 0 {
            ledger.undelivered.first_queued_ms = clocks.time().ms();
        }
        ledger.queued += u64::from(body.messages());
        state.last_queued_at = clocks.now();
        let Some(client) = client else { return };
        // The client expects a receiver, even if this node has never met one.
        ledger.undelivered.add_own(clocks.steady());
        ledger.queued_since.get_or_insert(clocks.steady());
        self.note_input(room, client, message, body);
    }

    /// Remembers a client's messages for [`Self::check_queued_messages_kept`].
    pub(crate) fn note_input(&mut self, room: &Room, client: u32, message: SequenceNumber, body: &Body) {
        if features::CONTROL.is_built
            && let Some(state) = self.rooms.get_mut(room)
        {
            state.inputs.note(client, message, body);
        }
    }

    /// Returns the ledgers of the joined rooms, and the parked ones.
    pub(super) fn ledgers(&self) -> impl Iterator<Item = (&Room, &Ledger)> {
        let joined = self.rooms.iter().map(|(room, state)| (room, &state.order.ledger));
        joined.chain(self.parked_ledgers())
    }

    /// Returns the rooms that this node is not in, but in which it has messages that no member has.
    pub(crate) fn left_rooms_with_queue(&self) -> impl Iterator<Item = &Room> {
        self.parked_ledgers().filter(|(_, ledger)| ledger.queued > 0).map(|(room, _)| room)
    }

    /// Records how far an exchange has read a neighbour's ledger. `latest_old` is the latest timestamp in an
    /// exchange that brought nothing new, and otherwise `None`.
    pub(crate) fn record_checkpoint(&mut self, ended: &Ended, latest_old: Option<Timestamp>) {
        let Some(state) = self.rooms.get_mut(&ended.room) else { return };
        let ledger = &mut state.order.ledger;
        // `None` if the two sides have compared their histories by time only, and not by the messages'
        // numbers.
        let outcome = ended.by_numbers.as_ref();
        let before = ledger.checkpoint(&ended.peer).unwrap_or_default();
        match outcome {
            // The checkpoints were reset during the exchange, so its checkpoint is outdated.
            Some(_) if ended.began <= state.rewound_at => {}
            Some(outcome) => {
                // If the exchange brought nothing new, the next one continues after its latest timestamp,
                // `latest_old`.
                let after = if outcome.has_more { latest_old.unwrap_or(before.after) } else { before.after };
                let checkpoint = outcome.checkpoint.unwrap_or(Checkpoint { after, ..before });
                ledger.set_checkpoint(
                    &ended.peer,
                    Some(Checkpoint { has_refused: before.has_refused, ..checkpoint }),
                );
            }
            // The neighbour has compared by time only, so there is no checkpoint to continue from.
            None if ended.window.until > Timestamp::default() => ledger.set_checkpoint(&ended.peer, None),
            None => {}
        }
    }

    /// Requests a search for stray edits of a message that this node has deleted. `time_ms` is the time shown
    /// for that message. The ledger records the request, so it outlasts a crash.
    pub(crate) fn suspect_stray_edits(&mut self, room: &Room, time_ms: u64) {
        self.events.push_back(LogEvent::MayHaveStrayEdits { room: room.clone(), time_ms });
        if let Some(state) = self.rooms.get_mut(room) {
            let edit_search_from_ms = state.order.ledger.edit_search_from_ms.get_or_insert(time_ms);
            *edit_search_from_ms = time_ms.min(*edit_search_from_ms);
        }
    }

    /// Records that no search for stray edits is left.
    pub(crate) fn on_stray_edits_searched(&mut self) {
        for state in self.rooms.values_mut() {
            state.order.ledger.edit_search_from_ms = None;
        }
    }

    /// Empties the ordering stage of a room that this node is leaving. Readers without a cursor get the held
    /// batches, and a gap for the missing messages. Readers with a cursor get neither, so their cursors stay
    /// before the missing messages.
    pub(crate) fn flush_ordering_stage(&mut self, room: &Room, clocks: &Clocks) {
        if let Some(state) = self.rooms.get_mut(room) {
            state.is_leaving = true;
            state.order.end(clocks.now());
            self.append_ready(room, clocks);
        }
    }
}
