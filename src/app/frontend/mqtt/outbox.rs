//! Messages on their way into the room. Those that arrive while the node signs one envelope share the next one. Pure.

use super::publication::Publication;
use crate::{
    app::frontend::limits,
    base::model::{
        Data,
        large::reference_in,
        limits::{SUBJECT_BYTES, TEXT_BYTES},
    },
    engine::{
        api::Body,
        rooms::series::{HEADER_BYTES, Position},
    },
};

pub(super) struct Outbox {
    /// That of the first batch. The room has all earlier ones.
    pub(super) position: Position,
    batches: Vec<Batch>,
}

#[derive(Default)]
struct Batch {
    records: Vec<u8>,
    is_retained: bool,
    /// It takes more records.
    is_open: bool,
    /// That of its large value, which the node must not drop before it has the reference.
    body: Option<Body>,
}

impl Outbox {
    pub(super) fn new(series: u32) -> Self {
        Outbox { position: Position { series, number: 0 }, batches: Vec::new() }
    }

    pub(super) fn is_full(&self) -> bool {
        self.batches.len() >= limits::MQTT_OUTBOX
    }

    pub(super) fn push(&mut self, message: &Publication) {
        let (value, is_retained) = (message.value(), message.is_retained);
        let most = TEXT_BYTES - HEADER_BYTES - crate::engine::rooms::series::BATCH.len();
        let fits = |batch: &Batch| batch.is_open && batch.records.len() + value.size() <= most;
        let is_single = is_retained || reference_in(value.bytes).is_some();
        if is_single || !self.batches.last().is_some_and(fits) {
            self.batches.push(Batch { is_retained, is_open: !is_single, ..Batch::default() });
        }
        if let Some(batch) = self.batches.last_mut() {
            value.write(&mut batch.records);
            // At a response topic that is longer than a subject, 0.2 skips the rest of the envelope.
            batch.is_open &= value.properties.len() <= SUBJECT_BYTES;
        }
    }

    /// The latest message refers to this body.
    pub(super) fn hold(&mut self, body: Body) {
        if let Some(batch) = self.batches.last_mut() {
            batch.body = Some(body);
        }
    }

    /// The number of the envelope with the latest message.
    pub(super) fn latest(&self) -> u32 {
        self.position.number.wrapping_add(self.batches.len() as u32).wrapping_sub(1)
    }

    /// Whether the room has an envelope.
    pub(super) fn is_stored(&self, number: u32) -> bool {
        number.wrapping_sub(self.position.number) as usize >= self.batches.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// The next envelope: the same one until [`Self::on_stored`].
    pub(super) fn next(&mut self) -> Option<Data> {
        let batch = self.batches.first_mut()?;
        batch.is_open = false;
        Data::of_records(self.position, &batch.records, batch.is_retained)
    }

    /// The room has the envelope of [`Self::next`].
    pub(super) fn on_stored(&mut self) {
        self.batches.remove(0);
        self.position.number = self.position.number.wrapping_add(1);
    }
}
