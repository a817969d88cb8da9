//! Searches a room for [lost](super::losses) messages, and reserves offsets for them.
//!
//! A message is lost if the record of its run says that it has arrived and was not dropped on purpose, and no row
//! has it. Its exact offset is lost with it. But it lay between its author's neighbouring messages, and any free
//! offset there keeps the author's order.

use std::{cmp::Reverse, io, ops::Range};

use warren_gossip::internal::spans::Span;
use warren_model::{Room, Timestamp};

use super::{
    Database, View, Writer,
    failure::{Failure, Result},
    rows::{RoomId, shares_of, signed, time_column},
    sql::{numbers_of, value_of},
};
use crate::runs::{Run, RunId};

/// Each row has `lines` lost messages from `number` on, which return to the offsets from `turn` on. The first search
/// creates the table.
const SCHEMA: &str = "CREATE TABLE IF NOT EXISTS lost(room, author, run, number, lines, turn, \
                      PRIMARY KEY(room, author, run, number)) WITHOUT ROWID";

/// Consecutive messages of a run, which lie within `offsets`.
struct Stretch {
    numbers: Range<u32>,
    offsets: Range<u64>,
}

/// Consecutive lost messages.
struct Hole {
    run: RunId,
    numbers: Range<u32>,
    /// The offsets between the author's previous message and its next one. `None` if the messages still waited for
    /// earlier ones.
    between: Option<Range<u64>>,
    /// The offset at which their run ends.
    end_offset: u64,
}

impl Database {
    /// Removes the damaged rows that queries have met, and searches a room if that is due. It works within the open
    /// transaction.
    pub(crate) fn search_for_losses(&mut self, room: &Room) -> io::Result<()> {
        let damaged_rows = self.metadata.damaged_rows.take();
        self.change(|writer| {
            writer.remove_damaged(damaged_rows)?;
            match writer.metadata.find(room.as_str()) {
                Some(room) if writer.metadata.tally(room).losses.is_search_due(writer.space) => {
                    writer.search(room)
                }
                _ => Ok(()),
            }
        })
    }
}

impl Writer<'_> {
    /// Lists a room's lost messages anew.
    fn search(&mut self, room: RoomId) -> Result<()> {
        self.sql.batch(SCHEMA)?;
        let text = "SELECT min(turn) FROM lost WHERE room = ?";
        let listed_from = self.sql.first(text, &[&room], |row| value_of::<Option<i64>>(row, 0))?.flatten();
        self.sql.change("DELETE FROM lost WHERE room = ?", &[&room])?;
        let losses = &mut self.metadata.tally_mut(room).losses;
        let starts = [
            losses.suspect_from.take(),
            losses.displaced.map(|displaced| displaced.from),
            listed_from.map(i64::unsigned_abs),
        ];
        let from = starts.into_iter().flatten().min().unwrap_or(0);
        losses.displaced.take_if(|displaced| self.space.has_spare_space(displaced.bytes));
        // Messages that would only displace others are listed by a later search.
        let deferred_until = losses.displaced.map_or(0, |displaced| displaced.until);
        // Damage to the whole log may have taken the records of runs too. Even an empty list makes the node compare
        // all runs with its neighbours again.
        losses.listed_until = (from == 0).then_some(0);

        let mut holes = self.view().holes(room, from)?;
        let mut free = self.view().free_offsets(room, from)?;
        for (run, numbers, offset) in reserve(&mut holes, &mut free, from) {
            let offsets = offset.map(|offset| offset..offset + u64::from(numbers.end - numbers.start));
            if offsets.as_ref().is_none_or(|offsets| offsets.end > deferred_until) {
                match self.make_space(0) {
                    // A history that has no space for the list has none for the messages either.
                    Err(Failure::DiskFull | Failure::BoundReached) => break,
                    result => result?,
                }
                self.list(room, run, numbers, offset)?;
                if let Some(offsets) = offsets {
                    self.metadata.tally_mut(room).losses.on_reserved(offsets);
                }
            }
        }
        Ok(())
    }
}

impl View<'_, '_> {
    /// Finds the lost messages of a room, none of which lies before the offset `from`.
    fn holes(&self, room: RoomId, from: u64) -> Result<Vec<Hole>> {
        let mut holes = Vec::new();
        // The author of the previous run, and the offset at which that run ends.
        let mut previous = None;
        let text = "SELECT author, run FROM runs WHERE room = ? ORDER BY author, run";
        self.sql.each(text, &[&room], &mut |row| {
            let [author, run] = numbers_of(row)?;
            let Some(run) = self.run(room, (author as u64, run as u64))? else { return Ok(true) };
            let previous_end = match previous.replace((author, run.end_offset)) {
                Some((other, end_offset)) if other == author => end_offset,
                _ => 0,
            };
            if run.end_offset > from {
                let stored = self.stored_stretches(room, &run, from)?;
                push_holes(&mut holes, &run, &stored, from, previous_end);
            }
            // Messages that wait for earlier ones are few, and are simply fetched again.
            for numbers in arrived_among(&run, run.next_number..u32::MAX) {
                holes.push(Hole { run: run.id(), numbers, between: None, end_offset: run.end_offset });
            }
            Ok(true)
        })?;
        Ok(holes)
    }

    /// Returns a run's messages in the log from the offset `from` on, and the last one before, sorted by number.
    fn stored_stretches(&self, room: RoomId, run: &Run, from: u64) -> Result<Vec<Stretch>> {
        // The index `by_number` lacks the rows without an envelope, such as those of ignored messages.
        let text = "SELECT number, lines, turn, lines + min(origin + 4, 0) FROM messages INDEXED BY by_share \
                    WHERE room = ? AND share = ? AND time >= ? \
                    AND time <= ? AND run = ? AND turn IS NOT NULL ORDER BY time DESC";
        let (author, id) = run.id();
        let earliest = time_column(Timestamp::before_run(id));
        let mut stretches = Vec::<Stretch>::new();
        for share in shares_of(author) {
            self.sql.each(
                text,
                &[&room, &share, &earliest, &time_column(run.time), &(id as i64)],
                &mut |row| {
                    let [number, count, offset, width] = numbers_of(row)?.map(i64::unsigned_abs);
                    let numbers = number as u32..number.saturating_add(count) as u32;
                    match stretches.last_mut() {
                        Some(later) if later.numbers.start == numbers.end => {
                            later.numbers.start = numbers.start;
                            later.offsets.start = offset;
                        }
                        _ => {
                            stretches.push(Stretch { numbers, offsets: offset..offset.saturating_add(width) })
                        }
                    }
                    Ok(offset >= from)
                },
            )?;
        }
        stretches.sort_by_key(|stretch| stretch.numbers.start);
        // One class of messages may reach further back than another.
        let last_before = stretches.iter().rposition(|stretch| stretch.offsets.start < from);
        stretches.drain(..last_before.unwrap_or(0));
        Ok(stretches)
    }

    /// Returns the offsets from `from` on that no row has, in ascending order.
    fn free_offsets(&self, room: RoomId, from: u64) -> Result<Vec<Range<u64>>> {
        let mut free = Vec::new();
        let mut until = self.metadata.tally(room).log_length;
        let text = "SELECT turn, lines + min(origin + 4, 0) FROM messages INDEXED BY by_turn \
                    WHERE room = ? AND turn < ? ORDER BY turn DESC";
        self.sql.each(text, &[&room, &signed(until)], &mut |row| {
            let [offset, count] = numbers_of(row)?.map(i64::unsigned_abs);
            let end = from.max(offset.saturating_add(count));
            if end < until {
                free.push(end..until);
            }
            until = until.min(offset);
            Ok(offset > from)
        })?;
        if from < until {
            free.push(from..until);
        }
        free.reverse();
        Ok(free)
    }
}

/// Adds the holes around the `stored` messages of a run. `previous_end` is the offset at which the author's previous
/// run ends.
fn push_holes(holes: &mut Vec<Hole>, run: &Run, stored: &[Stretch], from: u64, previous_end: u64) {
    let end = Stretch { numbers: run.next_number..run.next_number, offsets: run.end_offset..run.end_offset };
    let mut number = run.kept_from();
    let mut offset = previous_end;
    for next in stored.iter().chain([&end]) {
        // The log has the messages in their author's order, unless some have come late.
        let first_offset = if offset < next.offsets.start { offset.max(from) } else { from };
        let between = first_offset..next.offsets.start;
        let suspect_until = if next.offsets.start < from { number } else { next.numbers.start };
        for numbers in arrived_among(run, number..suspect_until) {
            holes.push(Hole {
                run: run.id(),
                numbers,
                between: Some(between.clone()),
                end_offset: run.end_offset,
            });
        }
        number = number.max(next.numbers.end);
        offset = next.offsets.end;
    }
}

/// Returns the ranges among `numbers` whose messages have arrived, the highest first.
fn arrived_among(run: &Run, numbers: Range<u32>) -> impl Iterator<Item = Range<u32>> {
    let arrived = Vec::from_iter(run.received_messages.iter().map(Span::numbers));
    let overlaps =
        arrived.into_iter().rev().map(move |span| span.start.max(numbers.start)..span.end.min(numbers.end));
    overlaps.filter(|overlap| !overlap.is_empty())
}

/// Divides the `free` offsets among the holes. Returns consecutive messages, each with the first of their offsets.
///
/// Each hole takes the highest offsets that it may have, and the holes that begin latest choose first. So all get
/// enough, since their former offsets would suffice. Only messages that had come late need what is left over.
fn reserve(
    holes: &mut [Hole],
    free: &mut Vec<Range<u64>>,
    from: u64,
) -> Vec<(RunId, Range<u32>, Option<u64>)> {
    holes.sort_by_key(|hole| Reverse(hole.between.as_ref().map(|between| between.start)));
    let waiting = holes.iter().filter(|hole| hole.between.is_none());
    let mut reserved = Vec::from_iter(waiting.map(|hole| (hole.run, hole.numbers.clone(), None)));
    for is_late in [false, true] {
        for Hole { run, numbers, between, end_offset } in holes.iter_mut() {
            let Some(between) = between else { continue };
            let within = if is_late { from..*end_offset } else { between.clone() };
            while let Some(offsets) = take_highest(free, &within, numbers.end - numbers.start) {
                let first = numbers.end - (offsets.end - offsets.start) as u32;
                reserved.push((*run, first..numbers.end, Some(offsets.start)));
                numbers.end = first;
            }
        }
    }
    reserved
}

/// Removes up to `count` consecutive offsets from the sorted ranges `free`: the highest that lie `within` a range.
fn take_highest(free: &mut Vec<Range<u64>>, within: &Range<u64>, count: u32) -> Option<Range<u64>> {
    let at = free.partition_point(|range| range.start < within.end).checked_sub(1)?;
    let range = free[at].clone();
    let end = range.end.min(within.end);
    let start = end.saturating_sub(count.into()).max(range.start).max(within.start);
    if start >= end {
        return None;
    }
    free.splice(at..=at, [range.start..start, end..range.end].into_iter().filter(|rest| !rest.is_empty()));
    Some(start..end)
}
