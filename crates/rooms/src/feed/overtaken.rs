//! Keeps the MQTT server's record of [overtaken](crate::superseded) messages.
//!
//! The record is only in memory. So a late message waits until the history has shown the subjects of the later
//! messages that the server got before the record began.

use std::ops::Range;

use warren_model::{
    batch::Batch,
    cursor::{Position, SourceRange},
};

use super::Feed;
use crate::{
    delivery::Delivery,
    superseded::{MayPrecede, Overtaking},
};

impl Feed {
    /// Records a batch that ends at `end`, and returns the indices of its overtaken messages.
    pub(super) fn find_overtaken(
        &mut self,
        delivery: &Delivery<'_>,
        end: Position,
        is_late: bool,
    ) -> Vec<usize> {
        let Some(overtaking) = self.overtaking() else { return Vec::new() };
        let overtaken = overtaking.record(subjects_of(delivery.batch()), end, is_late, delivery.may_precede);
        if overtaking.is_full()
            && let Some(follower) = &mut self.follower
        {
            let mut cursor = self.cursor.clone();
            cursor.skipped.remove(end, delivery.batch().messages);
            if !is_late {
                cursor.advance(end, delivery.now);
            }
            follower.overtaking = Some(Box::new(Overtaking::new(&cursor)));
        }
        overtaken
    }

    /// Whether the history has to be searched before a batch that ends at `end`.
    pub(super) fn needs_successor_search(&mut self, end: Position, may_precede: MayPrecede<'_>) -> bool {
        self.overtaking_if_late(end).is_some_and(|record| record.needs_search(end, may_precede))
    }

    /// Returns the runs and numbers for that search. They are not returned again.
    pub(crate) fn begin_successor_search(
        &mut self,
        end: Position,
        may_precede: MayPrecede<'_>,
    ) -> Vec<(u64, Range<u32>)> {
        self.overtaking_if_late(end).map_or(Vec::new(), |record| record.begin_search(end, may_precede))
    }

    /// Records a batch that such a search has found. `has_more` is whether the search was cut short.
    pub(crate) fn record_successor(
        &mut self,
        batch: &Batch,
        end: Position,
        has_more: bool,
        may_precede: MayPrecede<'_>,
    ) {
        if let Some(overtaking) = self.overtaking() {
            overtaking.record_found(subjects_of(batch), end, (batch.place.number, has_more), may_precede);
        }
    }

    fn overtaking_if_late(&mut self, end: Position) -> Option<&mut Overtaking> {
        self.cursor.skipped.find(end)?;
        self.overtaking()
    }

    fn overtaking(&mut self) -> Option<&mut Overtaking> {
        let follower = self.follower.as_mut()?;
        Some(
            follower
                .overtaking
                .get_or_insert_with(|| Box::new(Overtaking::new(&follower.start_point.cursor))),
        )
    }
}

fn subjects_of(batch: &Batch) -> impl Iterator<Item = (&str, Option<SourceRange>)> {
    let data = batch.message.as_ref().and_then(|message| message.content.data());
    let values = data.into_iter().flat_map(|data| data.values());
    values
        .enumerate()
        .map(|(index, value)| (value.subject, batch.crossing(index).and_then(|crossing| crossing.source)))
}
