//! The index of subjects, by which a query passes over the messages of other subjects without reading their rows.
//!
//! A *block* is a range of [`BLOCK_MESSAGES`] arrivals in a room. When it is complete, one row of the table
//! `subjects` lists the subjects and the numbers of its messages. So a message's own commit writes no more
//! pages, an old history is indexed by the same steps as a new one, and a private room's list can be encrypted
//! as a whole.
//!
//! The index only ever rules messages out. The other indexes decide which messages exist, and a message is read
//! if its block is missing, is damaged, has an unknown key, or does not list it.
//!
//! The column `content` has a checksum, and the following varints as [`Codec::seal`] returns them:
//!
//! ```text
//! content = block (message)* 0*
//! message = 1+slot  run  number  messages  time  (1+subject)*  0
//! ```
//!
//! `slot` is the message's position in the block, and `time` is XORed with that of the previous message. `run`
//! and `subject` count the distinct ones in the block. The first use of a run is followed by its author and
//! ID, and that of a subject by its length and text.

use std::{cell::RefCell, io};

use warren_base::{
    flat::FlatMap,
    protobuf::{take, varint, varints, write_varint, write_varints},
};
use warren_gossip::internal::spans::SequenceNumber;
use warren_model::{Pattern, Room, Timestamp, dating::Steady};

use super::{
    Database, View, Writer,
    failure::Result,
    file,
    rows::{LANES, RoomId, arrival_of, lane_start, strip_checksum, with_checksum},
    sql::value_of,
};
use crate::{Entry, entry::RunId, sieve::Codec};

/// The number of arrivals in a block. Its row then fills about one page, and the incomplete block at the end of
/// a room costs a reader about one query.
pub(super) const BLOCK_MESSAGES: i64 = 256;

/// A block with fewer messages has no row, which would be nearly as large as they are.
const MIN_BLOCK_MESSAGES: usize = 16;

/// Bytes after which a block lists no further messages. That suffices for a thousand distinct subjects.
const MAX_BLOCK_BYTES: usize = 32 * 1024;

/// Bytes of messages after which a step of indexing ends with its block, so that other jobs get their turn.
const STEP_BYTES: usize = 1024 * 1024;

/// Bytes that a block counts against a step in addition, so that a step over expired blocks ends too.
const BLOCK_OVERHEAD_BYTES: usize = 4096;

/// The number of decoded blocks that a query keeps. Timestamps lead to other blocks than arrivals only where
/// messages were fetched late.
const CACHED_BLOCKS: usize = 4;

/// The first block creates the table, so a history that is small or only read stays as it is.
const SCHEMA: &str = "CREATE TABLE IF NOT EXISTS subjects(block INTEGER PRIMARY KEY, arrived, content)";

/// A message as the index lists it.
#[derive(Clone, Copy)]
pub(super) struct Listed {
    run: RunId,
    number: u32,
    messages: u32,
    time: Timestamp,
    /// The latest time at which a listed message of the block has arrived.
    arrived: Steady,
}

/// The messages of a block by their slots.
type Slots = Vec<Option<Listed>>;

/// Looks up messages in the index for one query.
pub(super) struct Lookup<'a> {
    room: RoomId,
    codec: &'a dyn Codec,
    patterns: &'a [Pattern],
    /// The latest blocks, each with its messages that match no pattern.
    blocks: RefCell<Vec<(i64, Slots)>>,
}

/// The content of a block while it is being written.
#[derive(Default)]
struct Encoder {
    bytes: Vec<u8>,
    runs: Vec<RunId>,
    /// The number of each subject, and the slot of the latest message that has it.
    subjects: FlatMap<String, (u64, u64)>,
    subject_count: u64,
    previous_time: Timestamp,
}

impl Database {
    /// Indexes some complete blocks of a room, within the open transaction. Returns `false` if the space for
    /// that is lacking. It evicts nothing, so a full history loses no message until a new one arrives.
    pub(crate) fn index(&mut self, room: &Room, codec: &dyn Codec) -> io::Result<bool> {
        if self.space.is_disk_full(&self.file) {
            return Ok(false);
        }
        let Some(room) = self.metadata.find(room.as_str()) else { return Ok(true) };
        let was_in_transaction = self.file.is_in_transaction();
        let has_space = self.change(|writer| {
            let mut read_bytes = 0;
            while read_bytes < STEP_BYTES && writer.metadata.tally(room).has_unindexed_block() {
                if !writer.index_block(room, codec, &mut read_bytes)? {
                    return Ok(false);
                }
                if writer.space.is_commit_due() {
                    break;
                }
            }
            Ok(true)
        })?;
        // The caller schedules no commit for a step that has failed, and no transaction may stay open for long.
        if !has_space && !was_in_transaction {
            self.commit_transaction(self.metadata.globals.steady)?;
        }
        Ok(has_space)
    }
}

impl Writer<'_> {
    /// Indexes a room's next block, and adds its size to `read_bytes`. Returns `false` if it does not fit.
    fn index_block(&mut self, room: RoomId, codec: &dyn Codec, read_bytes: &mut usize) -> Result<bool> {
        // A block that has not fitted is not read again until it does.
        if !self.space.reserve_for_index(&self.sql, self.space.waiting_index_bytes)? {
            return Ok(false);
        }
        let block = self.metadata.tally(room).indexed_blocks;
        let key = key_of(room, block);
        let mut encoder = Encoder::default();
        write_varint(&mut encoder.bytes, key as u64);
        let mut count = 0;
        let mut arrived = Steady::MIN;
        *read_bytes += BLOCK_OVERHEAD_BYTES;
        for [start, end] in seq_ranges(room, block) {
            self.sql.each(
                "SELECT * FROM messages WHERE seq >= ? AND seq < ?",
                &[&start, &end],
                &mut |row| {
                    let Some(entry) = self.view().entry(room, row) else { return Ok(true) };
                    *read_bytes += entry.size();
                    if encoder.bytes.len() < MAX_BLOCK_BYTES
                        && let Some(subjects) = subjects_of(&entry, codec)
                    {
                        arrived = arrived.max(entry.arrived);
                        encoder.push((value_of::<i64>(row, 0)? - start) as u64, &entry, subjects);
                        count += 1;
                    }
                    Ok(true)
                },
            )?;
        }
        let sealed = if count >= MIN_BLOCK_MESSAGES { codec.seal(encoder.bytes) } else { None };
        if !self.space.reserve_for_index(&self.sql, sealed.as_ref().map_or(0, Vec::len))? {
            return Ok(false);
        }
        if block == 0 {
            self.sql.batch(SCHEMA)?;
            file::raise_version(&self.sql)?;
        }
        if let Some(sealed) = sealed {
            self.sql
                .change("REPLACE INTO subjects VALUES(?,?,?)", &[&key, &arrived, &with_checksum(&sealed)])?;
            self.space.count_changed_row(sealed.len() as u64);
        }
        self.metadata.tally_mut(room).indexed_blocks += 1;
        Ok(true)
    }

    /// Removes the row of a block if few of its messages are left.
    pub(super) fn prune_block(&mut self, room: RoomId, block: i64) -> Result<()> {
        if block >= self.metadata.tally(room).indexed_blocks {
            return Ok(());
        }
        let mut count = 0;
        for [start, end] in seq_ranges(room, block) {
            let text = "SELECT seq FROM messages WHERE seq >= ? AND seq < ?";
            count += self.sql.numbers::<1>(text, &[&start, &end], MIN_BLOCK_MESSAGES)?.len();
        }
        if count < MIN_BLOCK_MESSAGES
            && self.sql.change("DELETE FROM subjects WHERE block = ?", &[&key_of(room, block)])?
        {
            self.space.count_changed_row(0);
        }
        Ok(())
    }
}

impl<'a> Lookup<'a> {
    pub(super) fn new(room: RoomId, codec: &'a dyn Codec, patterns: &'a [Pattern]) -> Self {
        Lookup { room, codec, patterns, blocks: RefCell::default() }
    }

    /// Returns the message with this `seq` if the index proves that it matches no pattern. Adds the size of any
    /// block that it reads to `read_bytes`.
    pub(super) fn unwanted(
        &self,
        view: &View<'_, '_>,
        seq: i64,
        read_bytes: &mut usize,
    ) -> Result<Option<Listed>> {
        let block = block_of(seq);
        let slot = (arrival_of(seq) % BLOCK_MESSAGES) as usize;
        if block >= view.metadata.tally(self.room).indexed_blocks {
            return Ok(None);
        }
        let mut blocks = self.blocks.borrow_mut();
        if let Some((_, slots)) = blocks.iter().rfind(|(cached, _)| *cached == block) {
            return Ok(slots.get(slot).copied().flatten());
        }
        let key = key_of(self.room, block);
        let text = "SELECT arrived, content FROM subjects WHERE block = ?";
        let mut slots = Slots::new();
        view.sql.each(text, &[&key], &mut |row| {
            let content = row.get_ref(1)?.as_blob().unwrap_or_default();
            *read_bytes += content.len();
            if let Some(content) = strip_checksum(content).and_then(|sealed| self.codec.open(sealed))
                && let Ok(arrived) = value_of(row, 0)
            {
                slots = decode_unwanted(&content, key, arrived, self.patterns).unwrap_or_default();
            }
            Ok(false)
        })?;
        let listed = slots.get(slot).copied().flatten();
        if blocks.len() >= CACHED_BLOCKS {
            blocks.remove(0);
        }
        blocks.push((block, slots));
        Ok(listed)
    }
}

impl Listed {
    pub(super) fn is_first_of_run(&self) -> bool {
        self.number == 0
    }

    pub(super) fn stub_at(self, offset: u64) -> Entry {
        let (author, run) = self.run;
        let place = SequenceNumber { run, number: self.number };
        Entry {
            place,
            messages: self.messages,
            arrived: self.arrived,
            ..Entry::stub(author, self.time, offset)
        }
    }
}

impl Encoder {
    fn push(&mut self, slot: u64, entry: &Entry, subjects: Vec<String>) {
        let known_run = self.runs.iter().position(|run| *run == entry.run());
        write_varints(&mut self.bytes, &[1 + slot, known_run.unwrap_or(self.runs.len()) as u64]);
        if known_run.is_none() {
            self.runs.push(entry.run());
            write_varints(&mut self.bytes, &[entry.author(), entry.place.run]);
        }
        let time = entry.time.bits() ^ self.previous_time.bits();
        self.previous_time = entry.time;
        write_varints(&mut self.bytes, &[entry.place.number.into(), entry.messages.into(), time]);
        for subject in subjects {
            if let Some((number, latest_slot)) = self.subjects.get_mut(&subject) {
                if *latest_slot != slot {
                    *latest_slot = slot;
                    write_varint(&mut self.bytes, 1 + *number);
                }
            } else {
                write_varints(&mut self.bytes, &[1 + self.subject_count, subject.len() as u64]);
                self.bytes.extend_from_slice(subject.as_bytes());
                self.subjects.insert(subject, (self.subject_count, slot));
                self.subject_count += 1;
            }
        }
        self.bytes.push(0);
    }
}

/// Returns the block that has the message with this `seq`.
pub(super) fn block_of(seq: i64) -> i64 {
    arrival_of(seq) / BLOCK_MESSAGES
}

/// Returns the value of the column `block`.
fn key_of(room: RoomId, block: i64) -> i64 {
    lane_start(room, 0) + block
}

/// Returns the start and the end of a block's `seq` in each lane.
fn seq_ranges(room: RoomId, block: i64) -> impl Iterator<Item = [i64; 2]> {
    LANES
        .map(move |lane| lane_start(room, lane) + block * BLOCK_MESSAGES)
        .map(|start| [start, start + BLOCK_MESSAGES])
}

/// Returns the subjects under which to list a message, or `None` if every reader has to read it.
fn subjects_of(entry: &Entry, codec: &dyn Codec) -> Option<Vec<String>> {
    let data = entry.data.as_ref()?;
    if entry.place.run == 0 || entry.borrowed_offsets > 0 {
        // A cursor cannot pass an unnumbered message unseen. It may also have arrived before its key. And a stub
        // would have wrong offsets if some are borrowed.
        None
    } else if entry.is_chat() && !entry.is_large {
        // Of the class `Chat`, only attachments have a subject.
        Some(Vec::new())
    } else {
        codec.subjects(data)
    }
}

/// Decodes the messages of a block that match no pattern. Returns `None` if `content` is not that of the block
/// `key`.
fn decode_unwanted(mut content: &[u8], key: i64, arrived: Steady, patterns: &[Pattern]) -> Option<Slots> {
    let content = &mut content;
    if varint(content)? != key as u64 {
        return None;
    }
    let mut slots = vec![None; BLOCK_MESSAGES as usize];
    let mut runs = Vec::new();
    let mut are_subjects_wanted = Vec::new();
    let mut time = Timestamp::default();
    while let Some(slot @ 1..) = varint(content) {
        let run = varint(content)? as usize;
        if run == runs.len() {
            runs.push(varints::<2>(content)?.into());
        }
        let [number, messages, time_difference] = varints(content)?;
        time = Timestamp::from_bits(time.bits() ^ time_difference);
        let mut is_wanted = false;
        while let Some(subject) = (varint(content)? as usize).checked_sub(1) {
            if subject == are_subjects_wanted.len() {
                let length = varint(content)? as usize;
                let text = str::from_utf8(take(content, length)?).ok()?;
                are_subjects_wanted.push(patterns.iter().any(|pattern| pattern.matches(text)));
            }
            is_wanted |= are_subjects_wanted.get(subject)?;
        }
        if !is_wanted {
            let listed = Listed {
                run: *runs.get(run)?,
                number: number as u32,
                messages: messages as u32,
                time,
                arrived,
            };
            *slots.get_mut(slot as usize - 1)? = Some(listed);
        }
    }
    Some(slots)
}
