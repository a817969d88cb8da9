//! Tells [losses](super::losses) from removals on purpose, and puts fetched messages back into their places.

use std::ops::Range;

use warren_model::{batch::Origin, dating::Steady, envelope::Class};

use super::{
    View, Writer,
    failure::{Failure, Result},
    losses::Displaced,
    rows::{RoomId, ShareId, author_of_share, signed},
    sql::numbers_of,
};
use crate::{
    Entry,
    query::Want,
    runs::{Run, RunId},
};

/// Maximum number of ranges of lost messages that one exchange asks for, at 40 bytes each.
const MAX_LOST_WANTS: usize = 2048;

/// Why messages are removed.
#[derive(Clone, Copy)]
pub(super) enum Removal {
    /// The messages have expired, or their room is forgotten.
    NoLongerWanted,
    /// The messages' rows are damaged.
    Damage,
    /// The messages are evicted for lack of space, and the history then counts as complete only after them.
    /// `shown_ms_limit` is the latest time at which they can have been written, as readers see it.
    Eviction { shown_ms_limit: i64 },
}

/// The columns of a message that has just been removed.
pub(super) struct Removed {
    pub(super) share: ShareId,
    pub(super) run: i64,
    /// The number after its last message.
    pub(super) end_number: i64,
    /// Its offset, or -1 if it had none.
    pub(super) offset: i64,
    pub(super) size: i64,
}

impl View<'_, '_> {
    /// Returns the ranges of lost messages in some runs.
    pub(super) fn lost_messages(&self, room: RoomId, runs: &[Run]) -> Result<Vec<Want>> {
        let mut wants = Vec::<Want>::new();
        if self.metadata.tally(room).losses.listed_until.is_none() {
            return Ok(wants);
        }
        for run in runs {
            let id = run.id();
            let [_, data_kept_from] = run.dropped_until;
            let text = "SELECT number, lines FROM lost WHERE room = ? AND author = ? AND run = ? ORDER BY number DESC";
            self.sql.each(text, &[&room, &(id.0 as i64), &(id.1 as i64)], &mut |row| {
                let [first, count] = numbers_of(row)?.map(|column| column as u32);
                let numbers = first.max(run.kept_from())..first.saturating_add(count);
                if numbers.is_empty() {
                    return Ok(false);
                }
                let only_chat = numbers.end <= data_kept_from;
                match wants.last_mut() {
                    Some(later)
                        if (later.run, later.numbers.start, later.only_chat)
                            == (id, numbers.end, only_chat) =>
                    {
                        later.numbers.start = numbers.start;
                    }
                    _ => wants.push(Want { run: id, numbers, only_chat, since: Steady::MIN }),
                }
                Ok(wants.len() < MAX_LOST_WANTS)
            })?;
        }
        Ok(wants)
    }
}

impl Writer<'_> {
    /// Records why messages have just been removed: on purpose, so that they are never sought, or as a loss.
    pub(super) fn note_removal(&mut self, room: RoomId, removed: &[Removed], removal: Removal) -> Result<()> {
        let is_displaced = matches!(removal, Removal::Eviction { .. }) && self.space.is_disk_short;
        let tally = self.metadata.tally_mut(room);
        if !is_displaced && !matches!(removal, Removal::Damage) {
            // A forgotten room has no name, and loses its runs too.
            return if tally.name.is_empty() { Ok(()) } else { self.note_dropped(room, removed) };
        }
        for message in removed.iter().filter(|message| message.run != 0) {
            let offset = u64::try_from(message.offset).unwrap_or(tally.log_length);
            if is_displaced {
                let displaced =
                    tally.losses.displaced.get_or_insert(Displaced { from: offset, until: 0, bytes: 0 });
                displaced.from = displaced.from.min(offset);
                displaced.until = displaced.until.max(offset + 1);
                displaced.bytes = displaced.bytes.saturating_add(message.size.unsigned_abs());
                self.space.forget_spare_space();
            } else {
                tally.losses.suspect(offset);
            }
        }
        Ok(())
    }

    /// Raises [`Run::dropped_until`] behind some messages.
    fn note_dropped(&mut self, room: RoomId, removed: &[Removed]) -> Result<()> {
        let mut runs = Vec::<(RunId, [u32; 2])>::new();
        for message in removed.iter().filter(|message| message.run != 0) {
            let id = (author_of_share(message.share) as u64, message.run as u64);
            let at = runs.iter().rposition(|(other, _)| *other == id).unwrap_or(runs.len());
            if at == runs.len() {
                runs.push((id, [0; 2]));
            }
            let until = &mut runs[at].1[usize::from(message.share & 0b11 != Class::Chat as ShareId)];
            *until = (message.end_number as u32).max(*until);
        }
        for (id, dropped_until) in runs {
            self.raise_dropped_until(room, id, dropped_until)?;
        }
        Ok(())
    }

    /// Puts a lost message back into its place. Any other message is ignored.
    pub(super) fn repair(&mut self, room: RoomId, mut entry: Entry) -> Result<()> {
        let numbers = entry.span().numbers();
        let listed =
            self.listed_before(room, entry.run(), numbers.end.max(numbers.start.saturating_add(1)))?;
        let Some((listed, first_offset)) = listed else { return Ok(()) };
        let Some(run) = self.view().run(room, entry.run())? else { return Ok(()) };
        let is_wanted = numbers.end > run.dropped_until[usize::from(!entry.is_chat())];
        let is_stored = self.find(room, entry.time, &entry.id)?.is_some();
        match first_offset {
            Some(first_offset) if is_wanted && numbers.end <= listed.end => {
                // The search did not know where batches begin, so it may have divided this one's offsets.
                let Ok(borrowed) = listed.start.saturating_sub(numbers.start).try_into() else {
                    return self.unlist(room, entry.run(), numbers);
                };
                entry.borrowed_offsets = borrowed;
                let end = first_offset + u64::from(numbers.end - listed.start);
                let offset = (end.saturating_sub(entry.messages.into()), Origin::Earlier);
                entry.offset = Some(offset);
                if !is_stored {
                    self.add_version(room, &entry)?;
                }
                // The text of an outdated version has not been stored, and the latest version is still missing.
                let text = "SELECT size IS NULL AND turn IS NULL FROM messages WHERE seq = ?";
                let Some([seq, _]) = self.find(room, entry.time, &entry.id)? else { return Ok(()) };
                if self.sql.number(text, &[&seq])? == Some(1) {
                    return Ok(());
                }
                self.set_offset(room, entry.time, &entry.id, offset)?;
            }
            // The node has given the message up since the search, so the next search finds an offset for it.
            None if !is_stored && numbers.start < run.next_number.min(listed.end) => {
                self.metadata.tally_mut(room).losses.suspect(0);
            }
            _ => {}
        }
        self.unlist(room, entry.run(), numbers)
    }

    /// Returns the last row of `lost` that begins before the number `end`: its numbers, and its first offset.
    fn listed_before(
        &mut self,
        room: RoomId,
        (author, run): RunId,
        end: u32,
    ) -> Result<Option<(Range<u32>, Option<u64>)>> {
        if self.metadata.tally_mut(room).losses.listed_until.is_none() {
            return Ok(None);
        }
        let text = "SELECT number, number + lines, ifnull(turn, -1) FROM lost \
                    WHERE room = ? AND author = ? AND run = ? AND number < ? ORDER BY number DESC";
        let row = self.sql.first(text, &[&room, &(author as i64), &(run as i64), &end], numbers_of)?;
        Ok(row.map(|[first, end, offset]| (first as u32..end as u32, u64::try_from(offset).ok())))
    }

    /// Adds a row to the table `lost`, unless `numbers` is empty. A message that still waited for earlier ones has
    /// no offset.
    pub(super) fn list(
        &mut self,
        room: RoomId,
        (author, run): RunId,
        numbers: Range<u32>,
        offset: Option<u64>,
    ) -> Result<()> {
        if numbers.is_empty() {
            return Ok(());
        }
        let count = numbers.end - numbers.start;
        let values =
            rusqlite::params![room, author as i64, run as i64, numbers.start, count, offset.map(signed)];
        self.sql.change("REPLACE INTO lost VALUES(?,?,?,?,?,?)", values)?;
        let end = offset.map_or(0, |offset| offset + u64::from(count));
        let listed_until = &mut self.metadata.tally_mut(room).losses.listed_until;
        *listed_until = Some(end).max(*listed_until);
        Ok(())
    }

    /// Removes some numbers of a run from the table `lost`.
    pub(super) fn unlist(&mut self, room: RoomId, id: RunId, numbers: Range<u32>) -> Result<()> {
        while let Some((listed, offset)) = self.listed_before(room, id, numbers.end)?
            && listed.end > numbers.start
        {
            let text = "DELETE FROM lost WHERE room = ? AND author = ? AND run = ? AND number = ?";
            if !self.sql.change(text, &[&room, &(id.0 as i64), &(id.1 as i64), &listed.start])? {
                return Err(Failure::Damaged);
            }
            let offset_behind =
                offset.map(|offset| offset + u64::from(numbers.end.saturating_sub(listed.start)));
            self.list(room, id, listed.start..numbers.start, offset)?;
            self.list(room, id, numbers.end..listed.end, offset_behind)?;
        }
        self.end_empty_list(room)
    }

    fn end_empty_list(&mut self, room: RoomId) -> Result<()> {
        let has_list = self.metadata.tally(room).losses.listed_until.is_some();
        if has_list && self.sql.number("SELECT 1 FROM lost WHERE room = ?", &[&room])?.is_none() {
            self.metadata.tally_mut(room).losses.listed_until = None;
        }
        Ok(())
    }

    /// Counts a subject that has got its first retained value, which may be a lost one.
    pub(super) fn on_value_added(&mut self, room: RoomId, subject: u64) -> Result<()> {
        let columns = Vec::from_iter(self.view().subject_columns(room, subject));
        self.metadata.tally_mut(room).losses.on_value_added(&columns);
        self.count_values(room, 1)
    }

    /// Updates the number of retained values after it has changed by `change`.
    pub(super) fn count_values(&mut self, room: RoomId, change: i64) -> Result<()> {
        let count = match self.metadata.tally(room).losses.value_count {
            Some(count) => count.saturating_add_signed(change),
            None => self.stored_value_count(room)?,
        };
        self.metadata.tally_mut(room).losses.value_count = Some(count);
        Ok(())
    }

    pub(super) fn stored_value_count(&self, room: RoomId) -> Result<u64> {
        let count = self.sql.number("SELECT count(*) FROM retained WHERE room = ?", &[&room])?;
        Ok(count.unwrap_or(0).unsigned_abs())
    }

    /// Gives up the retained values that were lost before `horizon`. Lost messages end with their runs.
    pub(super) fn expire_losses(&mut self, room: RoomId, horizon: Steady) -> Result<()> {
        self.metadata.tally_mut(room).losses.expire_values(horizon);
        self.end_empty_list(room)
    }
}
