//! Applies each [`Write`] from the node to the tables, within the open transaction. The counters of
//! `books.rs` are updated with the rows, and `evicting.rs` frees space first where that is needed.
//!
//! `record.rs` documents each kind of write, and `rows.rs` the columns.

use std::collections::HashMap;

use warren_model::{MessageId, Room, Timestamp, batch::Origin, cursor::Author};

use super::{
    View, Writer,
    books::{Denial, Share},
    failure::Result,
    rows::{
        RoomId, ShareId, cost_of, kind_of, lane_of, lane_start, origin_column, shares_of, signed,
        time_column, version_column,
    },
    sql::numbers_of,
};
use crate::{Entry, record::Write};

impl<'sql> Writer<'sql> {
    pub(super) fn view(&self) -> View<'_, 'sql> {
        View { sql: &self.sql, metadata: self.metadata, path: &self.file.path, faults: &self.file.faults }
    }

    pub(super) fn write(&mut self, name: &Room, mut writes: Vec<Write>) -> Result<()> {
        anticipate_offsets(&mut writes);
        self.anticipate_ledger_state(name, &writes);
        for write in writes {
            let room = self.metadata.find_or_add(name);
            match write {
                Write::Add(entry) => {
                    let is_new = self.find(room, entry.time, &entry.id)?.is_none();
                    if is_new {
                        self.add_version(room, &entry)?;
                    } else if let Some(offset) = entry.offset {
                        self.set_offset(room, entry.time, &entry.id, offset)?;
                    }
                }
                Write::Replace(entry) => {
                    if self.find(room, entry.time, &entry.id)?.is_none() {
                        self.make_space(entry.size())?;
                        self.replace(room, &entry)?;
                    }
                }
                Write::Repair(entry) => self.repair(room, entry)?,
                Write::MayLack(from) => self.metadata.tally_mut(room).losses.suspect(from),
                Write::Offset(time, id, offset) => self.set_offset(room, time, &id, offset)?,
                Write::Retain(entry) => {
                    // A full history still accepts a value that is no larger than the one that it replaces.
                    let stored_size = self.value_size(room, entry.subject)?;
                    if stored_size.is_none_or(|stored_size| stored_size < entry.size() as i64) {
                        self.make_space(entry.size())?;
                    }
                    let is_imported = false;
                    self.retain(room, &entry, is_imported)?;
                }
                Write::Release(subject) => {
                    for subject in self.view().subject_columns(room, subject) {
                        self.release(room, subject)?;
                    }
                }
                Write::Run(run) => {
                    let stored = self.view().run(room, run.id())?;
                    if stored.is_none() {
                        self.make_space(0)?;
                    }
                    self.merge_run(room, *run, stored.as_ref())?;
                }
                Write::Counts { length, changes, state } => {
                    let tally = self.metadata.tally_mut(room);
                    tally.log_length = length;
                    tally.changes = changes;
                    tally.ledger_state = state;
                }
                Write::HasQueue(has_queue) => {
                    let tally = self.metadata.tally_mut(room);
                    tally.has_queue = has_queue;
                    if !has_queue {
                        tally.dropped_queued_messages = 0;
                    }
                }
                Write::LacksValues(lacks_values) => self.metadata.tally_mut(room).lacks_values = lacks_values,
                Write::Deny(author) => self.deny(room, author)?,
                Write::KeepConversation => self.metadata.tally_mut(room).keeps_conversation = true,
                Write::Forget => {
                    // An empty name marks the room as forgotten. Later steps of `tidy` remove what remains.
                    let tally = self.metadata.tally_mut(room);
                    tally.name = String::new();
                    tally.ledger_state = Vec::new();
                    self.purge(room)?;
                }
            }
        }
        Ok(())
    }

    /// Applies the ledger's state before the messages that precede it in `writes`. The state tells their
    /// evictions which messages wait for a receiver.
    fn anticipate_ledger_state(&mut self, name: &Room, writes: &[Write]) {
        for write in writes.iter().take_while(|write| !matches!(write, Write::Forget)) {
            if let Write::Counts { state, .. } = write {
                let room = self.metadata.find_or_add(name);
                self.metadata.tally_mut(room).ledger_state.clone_from(state);
            }
        }
    }

    /// Returns the `seq` (the row's primary key) and the subject of a stored message. All values of the
    /// column `kind` are searched, because a message's kind depends on whether the node could read it.
    pub(super) fn find(&self, room: RoomId, time: Timestamp, id: &MessageId) -> Result<Option<[i64; 2]>> {
        let text = "SELECT seq, subject FROM messages INDEXED BY by_time WHERE room = ? AND kind = ? AND time = ? AND id = ?";
        for kind in self.metadata.tally(room).kinds() {
            let found = self.sql.first(text, &[&room, &kind, &time_column(time), id], numbers_of)?;
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// Stores a message whose ID the room does not have, which may be another version of a stored one.
    pub(super) fn add_version(&mut self, room: RoomId, entry: &Entry) -> Result<()> {
        self.make_space(entry.size())?;
        let is_version_of_stored_message = self.replace(room, entry)?;
        if is_version_of_stored_message { Ok(()) } else { self.add(room, entry) }
    }

    /// Adds a message that the room does not have.
    pub(super) fn add(&mut self, room: RoomId, entry: &Entry) -> Result<()> {
        let tally = self.metadata.tally_mut(room);
        let id = entry.author as ShareId;
        tally.messages_added += 1;
        tally.kinds |= 1 << kind_of(entry);
        tally.oldest_ms = Some(tally.oldest_ms.unwrap_or(u64::MAX).min(entry.shown_ms()));
        // `deny` has begun to remove the author's envelopes. A new message with an envelope shows that its
        // author is no longer denied.
        tally.denials.retain(|denial| denial.share != id || entry.data.is_none());
        let seq = lane_start(room, lane_of(entry)) + tally.messages_added;
        self.insert(
            "INSERT INTO messages VALUES(?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?)",
            seq,
            room,
            entry,
        )?;
        // The cached cutoffs say for each share what fits into a peer's history. They do not list a new
        // share, and so would hide its messages.
        if self.cutoffs.is_cached() && self.metadata.share(&self.sql, room, id)?.count == 0 {
            self.cutoffs.clear();
        }
        self.metadata.add_to_share(
            &self.sql,
            room,
            Share { id, count: 1, cost: cost_of(entry.size() as i64) },
        )
    }

    /// Returns the size of a subject's retained value, if it has one.
    fn value_size(&self, room: RoomId, subject: u64) -> Result<Option<i64>> {
        let text = "SELECT ifnull(size, 0) FROM retained WHERE room = ? AND subject = ?";
        let columns = self.view().subject_columns(room, subject);
        columns
            .map(|subject| self.sql.number(text, &[&room, &subject]))
            .find_map(Result::transpose)
            .transpose()
    }

    /// Stores a retained value.
    pub(super) fn retain(&mut self, room: RoomId, entry: &Entry, is_imported: bool) -> Result<()> {
        // The statement replaces only a row that has the subject in the same form.
        for unmasked in self.view().subject_columns(room, entry.subject).skip(1) {
            self.release(room, unmasked)?;
        }
        let is_new = self.value_size(room, entry.subject)?.is_none();
        let text = "REPLACE INTO retained VALUES(?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?)";
        self.insert(text, is_imported.into(), room, entry)?;
        if is_new { self.on_value_added(room, entry.subject) } else { Ok(()) }
    }

    /// Inserts a row into `messages` or `retained`, which differ in their first column only: `seq` or
    /// `imported`.
    fn insert(&mut self, text: &'static str, first_column: i64, room: RoomId, entry: &Entry) -> Result<()> {
        let Entry { place, said, arrived, .. } = entry;
        let start = self.metadata.globals.start_number;
        let shown = signed(entry.shown_ms());
        let borrowed = i64::from(entry.borrowed_offsets);
        let (wall, subject) = self.store_subject(room, entry.subject)?;
        // The values are in the order of the columns in `schema.sql`.
        let values = rusqlite::params![
            first_column,
            room,
            kind_of(entry),
            shown,
            wall,
            entry.data.as_ref().map(|data| data.len() as i64),
            time_column(entry.time),
            entry.id,
            entry.author as ShareId,
            subject,
            place.run as i64,
            place.number,
            entry.messages,
            entry.lead,
            entry.is_large,
            said.at,
            if said.is_exact { start } else { 0 },
            said.is_shown_time_trusted,
            arrived,
            entry.offset.map(|(offset, _)| signed(offset) + borrowed),
            entry.offset.map_or(0, |(_, origin)| origin_column(origin) - borrowed),
            start,
            version_column(entry),
            entry.data.as_deref(),
        ];
        self.sql.change(text, values)?;
        self.metadata.advance_steady_time(*arrived);
        self.space.count_changed_row(entry.size() as u64);
        Ok(())
    }

    /// Removes the retained value that has this value in its column `subject`.
    pub(super) fn release(&mut self, room: RoomId, subject: i64) -> Result<()> {
        self.space.count_changed_row(0);
        let is_removed =
            self.sql.change("DELETE FROM retained WHERE room = ? AND subject = ?", &[&room, &subject])?;
        if is_removed { self.count_values(room, -1) } else { Ok(()) }
    }

    /// Sets the offset (the column `turn`) of a message and of its copy as a retained value, unless they have
    /// one.
    pub(super) fn set_offset(
        &mut self,
        room: RoomId,
        time: Timestamp,
        id: &MessageId,
        (offset, origin): (u64, Origin),
    ) -> Result<()> {
        let Some([seq, subject]) = self.find(room, time, id)? else { return Ok(()) };
        let offset = signed(offset);
        let origin = origin_column(origin);
        let start = self.metadata.globals.start_number;
        let text = "SELECT ifnull(size, 0) FROM messages WHERE seq = ? AND turn IS NULL";
        if let Some(size) = self.sql.number(text, &[&seq])? {
            self.space.count_changed_row(size as u64);
            let text = "UPDATE messages SET turn = ?, origin = ?, start = ? WHERE seq = ?";
            self.sql.change(text, &[&offset, &origin, &start, &seq])?;
        }
        if subject != 0 {
            let text = "UPDATE retained SET turn = ?, origin = ?, start = ? \
                        WHERE room = ? AND subject = ? AND id = ? AND turn IS NULL";
            // The value may have been masked before the message.
            let masked = self.metadata.mask(room).map(|mask| mask.apply(subject as u64) as i64);
            for subject in [subject].into_iter().chain(masked) {
                if self.sql.change(text, &[&offset, &origin, &start, &room, &subject, id])? {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Removes the envelopes of an author's retained values, and begins to remove those of its messages.
    fn deny(&mut self, room: RoomId, author: Author) -> Result<()> {
        for share in shares_of(author) {
            let text = "UPDATE retained SET data = NULL, size = NULL WHERE room = ? AND share = ? AND size IS NOT NULL";
            if self.sql.change(text, &[&room, &share])? {
                self.space.wants_checkpoint = true;
            }
            let Share { count, cost, .. } = self.metadata.share(&self.sql, room, share)?;
            // A message without an envelope costs `cost_of(0)`, so a higher total means that some remain.
            if cost > count.saturating_mul(cost_of(0)) && !self.metadata.tally(room).is_denied(share) {
                self.metadata.tally_mut(room).denials.push(Denial { share, removed_before: i64::MIN });
                self.remove_denied_data(room)?;
            }
        }
        Ok(())
    }
}

/// Copies the offset from each [`Write::Offset`] into the earlier writes of the same message, so that its row
/// is written only once.
fn anticipate_offsets(writes: &mut [Write]) {
    let mut offsets = HashMap::new();
    for write in writes.iter_mut().rev() {
        match write {
            Write::Offset(_, id, offset) => _ = offsets.insert(*id, *offset),
            Write::Add(entry) | Write::Retain(entry) => {
                entry.offset = entry.offset.or(offsets.get(&entry.id).copied())
            }
            _ => {}
        }
    }
}
