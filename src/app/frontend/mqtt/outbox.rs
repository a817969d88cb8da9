//! Messages on their way into the room. Those that arrive while the node signs and stores one envelope share the next one.
//! Envelopes that take no more messages do not wait for each other, so that they share a commit. Pure.
//!
//! A publisher that waits for each receipt would pay for two signatures a message. So if no disk has to have them first, the
//! messages that follow an envelope within the same millisecond *linger*: they have their receipts at once, and share an envelope
//! in the next millisecond. A lone message does not linger, nor does a retained or a large one.

use std::sync::Arc;

use super::{Uptime, publication::Publication, session::SeriesPlace};
use crate::{
    app::frontend::limits,
    base::model::{
        Data,
        large::reference_in,
        limits::{SUBJECT_BYTES, TEXT_BYTES},
    },
    engine::{
        api::Body,
        rooms::series::{HEADER_BYTES, Position, Value},
    },
};

pub(super) struct Outbox {
    /// That of the first batch. The node has answered for all earlier ones.
    pub(super) position: Position,
    batches: Vec<Batch>,
    /// How many of them the node has, and has not answered for.
    given: usize,
    /// The sum of their [`Batch::cost`].
    bytes: usize,
    /// The numbers of the envelopes that the node has failed to store in this turn.
    pub(super) unstored: Vec<u32>,
    /// Envelopes that the journal has, and needs no longer.
    pub(super) settled: Vec<Position>,
    /// A receipt says no more than that the node has the message in memory.
    pub(super) may_linger: bool,
    /// The end of the millisecond in which the room has taken an envelope, until that has come.
    lingering: Option<Uptime>,
}

#[derive(Default)]
struct Batch {
    records: Vec<u8>,
    /// The number of records that [`Outbox::push`] has added.
    count: usize,
    is_retained: bool,
    /// It takes more records.
    is_open: bool,
    /// That of its large value, which the node must not drop before it has the reference.
    body: Option<Body>,
    /// The slot of the session and the packet identifier of each message with QoS 2.
    exchanges: Vec<(usize, u16)>,
    /// The commit of the journal that has to have it before the room does.
    commit: Option<u64>,
    /// Its position before a crash, by which other brokers know it if they have got it already.
    former: Option<Position>,
}

impl Outbox {
    pub(super) fn new(series: u32) -> Self {
        let position = Position { series, number: 0 };
        let batches = Vec::new();
        let (unstored, settled) = Default::default();
        Outbox {
            position,
            batches,
            given: 0,
            bytes: 0,
            unstored,
            settled,
            may_linger: false,
            lingering: None,
        }
    }

    /// A turn begins.
    pub(super) fn begin(&mut self, now: Uptime) {
        self.lingering.take_if(|until| *until <= now);
    }

    /// Until when its only envelope waits for more messages.
    pub(super) fn lingers_until(&self) -> Option<Uptime> {
        self.lingering.filter(|_| matches!(&self.batches[..], [only] if only.is_open))
    }

    pub(super) fn is_full(&self) -> bool {
        self.batches.len() >= limits::MQTT_ENVELOPES || self.bytes >= limits::MQTT_OUTBOX * TEXT_BYTES
    }

    pub(super) fn push(&mut self, value: &Value<'_>, is_retained: bool) {
        let most = TEXT_BYTES - HEADER_BYTES - crate::engine::rooms::series::BATCH.len();
        let fits = |batch: &Batch| batch.is_open && batch.records.len() + value.size() <= most;
        let is_single = is_retained || reference_in(value.bytes).is_some();
        if is_single || !self.batches.last().is_some_and(fits) {
            self.batches.push(Batch { is_retained, is_open: !is_single, ..Batch::default() });
        }
        if let Some(batch) = self.batches.last_mut() {
            value.write(&mut batch.records);
            batch.count += 1;
            self.bytes += value.size();
            // At a response topic that is longer than a subject, 0.2 skips the rest of the envelope.
            batch.is_open &= value.properties.len() <= SUBJECT_BYTES;
        }
    }

    /// The latest message refers to this body.
    pub(super) fn hold(&mut self, body: Body) {
        if let Some(batch) = self.batches.last_mut() {
            self.bytes -= batch.cost();
            batch.body = Some(body);
            self.bytes += batch.cost();
        }
    }

    /// The latest message has QoS 2. `commit`: the one that stores its packet identifier, if the session outlasts a crash.
    pub(super) fn note_exchange(&mut self, slot: usize, id: u16, commit: Option<u64>) {
        if let Some(batch) = self.batches.last_mut() {
            batch.exchanges.push((slot, id));
            batch.commit = batch.commit.or(commit);
        }
    }

    /// The number of the envelope with the latest message.
    pub(super) fn latest(&self) -> u32 {
        self.position.number.wrapping_add(self.batches.len() as u32).wrapping_sub(1)
    }

    /// Returns the place of the latest message. Its index holds only until the node has answered for the envelope.
    pub(super) fn latest_place(&self) -> SeriesPlace {
        let index = self.batches.last().map_or(0, |batch| batch.count.saturating_sub(1));
        SeriesPlace { envelope: Position { number: self.latest(), ..self.position }, index }
    }

    /// Whether the node has answered for an envelope.
    pub(super) fn is_answered(&self, number: u32) -> bool {
        number.wrapping_sub(self.position.number) as usize >= self.batches.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// The next envelope to give the node. `passed`: the latest commit of the journal that nothing has to wait for.
    pub(super) fn next(&mut self, passed: u64) -> Option<Data> {
        let is_gathering =
            self.given > 0 && self.given + 1 == self.batches.len() || self.lingers_until().is_some();
        let batch = self.batches.get(self.given)?;
        if batch.is_open && is_gathering || batch.commit > Some(passed) {
            return None;
        }
        let data = self.close(self.given)?;
        self.given += 1;
        Some(data)
    }

    /// The room has the first envelope.
    pub(super) fn on_stored(&mut self, now: Uptime) {
        self.lingering = self.may_linger.then_some(Uptime(now.0 + 1));
        self.remove(0);
    }

    /// The room has the first envelope, but the disk has not. Returns its exchanges at QoS 2.
    pub(super) fn on_unstored(&mut self) -> Vec<(usize, u16)> {
        self.unstored.push(self.position.number);
        self.remove(0).exchanges
    }

    /// The room has refused the first envelope. Those behind it are given again, too, so that the latest value stays the latest.
    pub(super) fn rewind(&mut self) {
        self.given = 0;
    }

    /// The envelopes that belong into this commit of the journal or a later one.
    pub(super) fn for_journal(&mut self, commit: u64) -> Vec<Data> {
        (0..self.batches.len())
            .filter_map(|at| if self.batches[at].commit >= Some(commit) { self.close(at) } else { None })
            .collect()
    }

    /// Whether the journal has an envelope for which the node's answer is yet to come.
    pub(super) fn is_in_doubt(&self, position: Position) -> bool {
        (0..self.given).any(|at| self.batches[at].commit.is_some() && self.position_of(at) == position)
    }

    /// Takes an envelope of the journal, before any message of this run.
    pub(super) fn restore(&mut self, former: Position, messages: &[Arc<Publication>]) {
        let Some(first) = messages.first() else { return };
        let mut batch = Batch {
            is_retained: first.is_retained,
            commit: Some(0),
            former: Some(former),
            ..Batch::default()
        };
        messages.iter().for_each(|message| message.value().write(&mut batch.records));
        self.bytes += batch.cost();
        self.batches.push(batch);
        // The series of this run still begins with 0.
        self.position.number = self.position.number.wrapping_sub(1);
    }

    /// Whether it has envelopes from before a crash, which the room may have as well.
    pub(super) fn has_former(&self) -> bool {
        self.batches.first().is_some_and(|batch| batch.former.is_some())
    }

    /// The room has an envelope from before a crash.
    pub(super) fn on_found(&mut self, former: Position) {
        if let Some(at) = (self.given..self.batches.len()).find(|at| self.batches[*at].former == Some(former))
        {
            self.remove(at);
        }
    }

    fn position_of(&self, at: usize) -> Position {
        let number = self.position.number.wrapping_add(at as u32);
        self.batches[at].former.unwrap_or(Position { number, ..self.position })
    }

    fn close(&mut self, at: usize) -> Option<Data> {
        self.batches[at].is_open = false;
        Data::of_records(self.position_of(at), &self.batches[at].records, self.batches[at].is_retained)
    }

    fn remove(&mut self, at: usize) -> Batch {
        let position = self.position_of(at);
        let batch = self.batches.remove(at);
        self.settled.extend(batch.commit.map(|_| position));
        self.given -= usize::from(at < self.given);
        self.bytes -= batch.cost();
        self.position.number = self.position.number.wrapping_add(1);
        batch
    }
}

impl Batch {
    /// Its bytes. One that holds a body counts as full.
    fn cost(&self) -> usize {
        if self.body.is_some() { TEXT_BYTES } else { self.records.len() }
    }
}
