//! The queue of client messages on their way into the room. The broker adds messages, and `room.rs` passes
//! them to the node.
//!
//! Messages are grouped into batches, each of which becomes one envelope. The node answers for an envelope by
//! reporting whether the room has accepted it. Messages that arrive until then share the next envelope.
//! Batches that take no more messages (closed ones) do not wait for each other, so that they can share a
//! commit of the journal.
//!
//! A publisher that waits for each acknowledgement would pay for two signatures a message. So if messages
//! need not be on disk first, those that follow an envelope within the same millisecond *linger*: they are
//! acknowledged at once, and share an envelope in the next millisecond. A lone message does not linger, nor
//! does a retained or a large one.

use std::sync::Arc;

use warren_engine::api::LargePayload;
use warren_model::{
    Data,
    large::reference_in,
    limits::TEXT_BYTES,
    series::{HEADER_BYTES, Position, Value},
};

use crate::{Uptime, limits, publication::Publication, session::SeriesPosition};

pub struct Outbox {
    /// The position of the first batch. The node has answered for all earlier envelopes.
    pub position: Position,
    batches: Vec<Batch>,
    /// Number of batches that were given to the node, and that it has not answered for.
    unanswered_batches: usize,
    /// The sum of [`Batch::cost`] over all batches.
    bytes: usize,
    /// The numbers of the envelopes that the node has failed to store in this turn.
    pub(crate) unstored_envelopes: Vec<u32>,
    /// Envelopes that are in the journal, and that the next commit marks as no longer needed.
    pub settled: Vec<Position>,
    /// Whether messages may linger, because an acknowledgement promises only that the node has the message in
    /// memory.
    pub(crate) may_linger: bool,
    /// The end of the millisecond in which the room last accepted an envelope. `None` once that has passed.
    linger_deadline: Option<Uptime>,
}

/// The messages of one envelope.
#[derive(Default)]
struct Batch {
    /// The encoded messages.
    records: Vec<u8>,
    /// The number of records that [`Outbox::push`] has added.
    count: usize,
    is_retained: bool,
    /// Whether a message has QoS 1 or 2.
    is_acknowledged: bool,
    /// Whether more records may be added.
    is_open: bool,
    /// A large payload, which the node stores separately from its message. It is held so that the node does
    /// not drop it before the node has the message with the reference.
    payload: Option<LargePayload>,
    /// The journal commit that has to store this batch before the room may get it.
    commit: Option<u64>,
    /// The batch's position before a crash. Other brokers recognise a duplicate by it.
    position_before_crash: Option<Position>,
}

impl Outbox {
    pub fn new(series: u32) -> Self {
        Outbox {
            position: Position { series, number: 0 },
            batches: Vec::new(),
            unanswered_batches: 0,
            bytes: 0,
            unstored_envelopes: Vec::new(),
            settled: Vec::new(),
            may_linger: false,
            linger_deadline: None,
        }
    }

    /// Begins a turn of the server, and ends the lingering if its time is up.
    pub(crate) fn begin_turn(&mut self, now: Uptime) {
        self.linger_deadline.take_if(|until| *until <= now);
    }

    /// Returns until when the only batch waits for more messages, if it does.
    pub(crate) fn lingers_until(&self) -> Option<Uptime> {
        match &self.batches[..] {
            [only] if only.is_open => self.linger_deadline,
            _ => None,
        }
    }

    /// Whether publishers have to wait.
    pub fn is_full(&self) -> bool {
        self.batches.len() >= limits::MQTT_ENVELOPES || self.bytes >= limits::MQTT_OUTBOX * TEXT_BYTES
    }

    /// Adds a message to the last batch, or to a new one. A retained or large message gets a batch of its
    /// own.
    pub fn push(&mut self, value: &Value<'_>, is_retained: bool) {
        // The space for records: an envelope's text less the header and the subject of a batch.
        let max = TEXT_BYTES - HEADER_BYTES - warren_model::series::BATCH.len();
        let fits = |batch: &Batch| batch.is_open && batch.records.len() + value.size() <= max;
        let needs_own_batch = is_retained || reference_in(value.bytes).is_some();
        if needs_own_batch || !self.batches.last().is_some_and(fits) {
            self.batches.push(Batch { is_retained, is_open: !needs_own_batch, ..Batch::default() });
        }
        if let Some(batch) = self.batches.last_mut() {
            value.write(&mut batch.records);
            batch.count += 1;
            batch.is_acknowledged |= value.qos > 0;
            self.bytes += value.size();
        }
    }

    /// Holds the large payload to which the latest message refers.
    pub(crate) fn hold_payload(&mut self, payload: LargePayload) {
        if let Some(batch) = self.batches.last_mut() {
            self.bytes -= batch.cost();
            batch.payload = Some(payload);
            self.bytes += batch.cost();
        }
    }

    /// Notes that the latest message has QoS 2. `commit` is the journal commit that stores its packet
    /// identifier, if its session is journaled.
    pub(crate) fn note_qos2_exchange(&mut self, commit: Option<u64>) {
        if let Some(batch) = self.batches.last_mut() {
            batch.commit = batch.commit.or(commit);
        }
    }

    /// Returns the number of the envelope with the latest message.
    pub(crate) fn latest_number(&self) -> u32 {
        self.position.number.wrapping_add(self.batches.len() as u32).wrapping_sub(1)
    }

    /// Returns the position of the latest message. Its index is valid only until the node has answered for
    /// the envelope.
    pub(crate) fn latest_position(&self) -> SeriesPosition {
        let index = self.batches.last().map_or(0, |batch| batch.count.saturating_sub(1));
        SeriesPosition { envelope: Position { number: self.latest_number(), ..self.position }, index }
    }

    /// Whether the node has answered for an envelope, which is then no longer among the batches. A number
    /// before the first batch wraps around to a large difference.
    pub(crate) fn is_answered(&self, number: u32) -> bool {
        number.wrapping_sub(self.position.number) as usize >= self.batches.len()
    }

    pub fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Returns the next envelope to give to the node, if one is ready. `released_commit` is the latest
    /// journal commit that nothing has to wait for.
    pub fn next(&mut self, released_commit: u64) -> Option<Data> {
        // An open batch keeps gathering messages if it is the last and the node is busy with earlier ones, or
        // if it lingers.
        let is_node_busy = self.unanswered_batches > 0;
        let is_last = self.unanswered_batches + 1 == self.batches.len();
        let is_gathering = is_node_busy && is_last || self.lingers_until().is_some();
        let batch = self.batches.get(self.unanswered_batches)?;
        let awaits_commit = batch.commit.is_some_and(|commit| commit > released_commit);
        if batch.is_open && is_gathering || awaits_commit {
            return None;
        }
        let data = self.close(self.unanswered_batches)?;
        self.unanswered_batches += 1;
        Some(data)
    }

    /// Whether the envelope that [`Self::next`] has returned last need not be synced at once. Readings with QoS 0 then
    /// share one sync a second, which spares the flash.
    pub(crate) fn may_skip_sync(&self) -> bool {
        let given = self.batches[..self.unanswered_batches].last();
        given.is_some_and(|batch| !batch.is_acknowledged && !batch.is_retained && batch.payload.is_none())
    }

    /// Removes the first envelope, which the room has stored.
    pub(crate) fn on_stored(&mut self, now: Uptime) {
        self.linger_deadline = self.may_linger.then_some(Uptime(now.0 + 1));
        self.remove(0);
    }

    /// Removes the first envelope, which the room has accepted but could not store on disk.
    pub(crate) fn on_unstored(&mut self) {
        self.unstored_envelopes.push(self.position.number);
        self.remove(0);
    }

    /// Starts over after the room has refused the first envelope. The envelopes behind it are given to the
    /// node again too, so that the latest message remains the latest.
    pub fn rewind(&mut self) {
        self.unanswered_batches = 0;
    }

    /// Closes and returns the envelopes that belong in the journal commit `first_commit` or a later one.
    pub(crate) fn for_journal(&mut self, first_commit: u64) -> Vec<Data> {
        let mut envelopes = Vec::new();
        for at in 0..self.batches.len() {
            if self.batches[at].commit.is_some_and(|commit| commit >= first_commit)
                && let Some(envelope) = self.close(at)
            {
                envelopes.push(envelope);
            }
        }
        envelopes
    }

    /// Whether the envelope at `position` is journaled, and was given to the node, which has not answered
    /// yet.
    pub(crate) fn is_journaled_and_unanswered(&self, position: Position) -> bool {
        (0..self.unanswered_batches)
            .any(|at| self.batches[at].commit.is_some() && self.position_of(at) == position)
    }

    /// Adds an envelope from the journal. It must be called before any new message is added.
    pub fn restore(&mut self, position_before_crash: Position, messages: &[Arc<Publication>]) {
        let Some(first) = messages.first() else { return };
        let mut batch = Batch {
            is_retained: first.is_retained,
            is_acknowledged: true,
            commit: Some(0),
            position_before_crash: Some(position_before_crash),
            ..Batch::default()
        };
        for message in messages {
            message.value().write(&mut batch.records);
        }
        self.bytes += batch.cost();
        self.batches.push(batch);
        // Restored batches take the numbers below 0, which wrap around, so that new envelopes begin at 0.
        self.position.number = self.position.number.wrapping_sub(1);
    }

    /// Whether the outbox has envelopes from before a crash, which the room may have already.
    pub(crate) fn has_recovered_envelopes(&self) -> bool {
        self.batches.first().is_some_and(|batch| batch.position_before_crash.is_some())
    }

    /// Removes an envelope from before a crash, because the room turns out to have it.
    pub(crate) fn on_found_in_room(&mut self, position_before_crash: Position) {
        if let Some(at) = (self.unanswered_batches..self.batches.len())
            .find(|at| self.batches[*at].position_before_crash == Some(position_before_crash))
        {
            self.remove(at);
        }
    }

    fn position_of(&self, at: usize) -> Position {
        let number = self.position.number.wrapping_add(at as u32);
        self.batches[at].position_before_crash.unwrap_or(Position { number, ..self.position })
    }

    /// Closes the batch at an index to further messages, and returns its envelope.
    fn close(&mut self, at: usize) -> Option<Data> {
        self.batches[at].is_open = false;
        Data::of_records(self.position_of(at), &self.batches[at].records, self.batches[at].is_retained)
    }

    fn remove(&mut self, at: usize) {
        let position = self.position_of(at);
        let batch = self.batches.remove(at);
        if batch.commit.is_some() {
            self.settled.push(position);
        }
        if at < self.unanswered_batches {
            self.unanswered_batches -= 1;
        }
        self.bytes -= batch.cost();
        self.position.number = self.position.number.wrapping_add(1);
    }
}

impl Batch {
    /// Returns the batch's size for the outbox's limit. A batch that holds a large payload counts as full.
    fn cost(&self) -> usize {
        if self.payload.is_some() { TEXT_BYTES } else { self.records.len() }
    }
}
