//! The options and counters of the database: its `Metadata`. They are kept in memory, and a
//! commit writes those that have changed to the table `books`.
//!
//! The [`Globals`] apply to all rooms, and each room has a [`Tally`]. A [`Share`] counts the messages of one
//! class (chat, data or deletions) of one author in a room.

use std::{cell::RefCell, path::Path, time::Duration};

use warren_base::{flat::FlatMap, limits::HISTORY_AGE, logs};
use warren_model::{DiskKeep, HistoryExtent, Mask, Room, dating::Steady};

use super::{
    failure::{Failure, Result},
    limits,
    losses::Losses,
    masking::ALL_MASKED,
    rows::{DamagedRow, KINDS, RoomId, ShareId, decode_record, encode_record},
    sql::{Sql, value_of},
    subjects::BLOCK_MESSAGES,
};
use crate::{
    floors::Floors,
    ledger::{
        Ledger,
        undelivered::{StoredMessage, Undelivered},
    },
    record::{Extent, Trace},
};

/// Maximum number of shares that a room's tally holds itself, at 20 bytes each. Counting a message in such a
/// share changes two database pages fewer, since the table `shares` and its index are not touched.
const MAX_RECENT_SHARES: usize = 16;

/// Identifies a commit by the start number and the steady time that it has stored.
type CommitStamp = (i64, Steady);

/// The old but undelivered messages at the beginning of each lane.
#[derive(Default)]
pub(super) struct Skipped {
    /// When all of them were last examined.
    pub(super) since: Steady,
    /// The `seq` behind them, by the `seq` with which their lane begins.
    pub(super) ends: FlatMap<i64, i64>,
}

/// The options and counters, and their state before the open transaction.
#[derive(Default)]
pub(super) struct Metadata {
    pub(super) globals: Globals,
    /// The globals as they were before the open transaction.
    committed_globals: Globals,
    /// The stamp of the commit that the file had when it was opened.
    loaded_stamp: CommitStamp,
    /// The stamp of the latest commit that is known to have succeeded.
    committed_stamp: CommitStamp,
    /// The stamp of the latest commit that was attempted. Even one that has failed may be on the disk.
    attempted_stamp: CommitStamp,
    rooms: FlatMap<RoomId, Tally>,
    /// The tallies that the open transaction has touched, as they were before. `None` for a new room.
    tallies_before: Vec<(RoomId, Option<Tally>)>,
    /// Whether the open transaction has changed a row of any table.
    pub(super) is_changed: bool,
    /// Whether the globals have options that are not in the file yet.
    pub(super) are_options_new: bool,
    /// Whether this start keeps messages for a shorter time than the previous one.
    pub(super) is_age_limit_lowered: bool,
    /// Whether this start has a lower size limit than the previous one.
    is_size_limit_lowered: bool,
    /// Whether this start has `--keep`.
    pub(super) is_age_given: bool,
    /// The size limit of the files if `--keep-disk` was never given.
    default_size_limit: u64,
    /// The rows that queries have found damaged, until the next commit removes them.
    pub(super) damaged_rows: RefCell<Vec<DamagedRow>>,
    /// Where expiry continues behind the undelivered messages that it has skipped. It is not stored.
    pub(super) skipped: Skipped,
    /// The private room that is being read or written, and its mask. It is not stored.
    pub(super) mask: Option<(Room, Mask)>,
}

/// The options and counters that apply to all rooms.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Globals {
    /// The number of this start. It counts the starts that have written anything.
    #[prost(int64, tag = "1")]
    pub(super) start_number: i64,
    /// The latest steady time that the database has seen.
    #[prost(int64, tag = "2")]
    pub(super) steady: Steady,
    /// The latest `--keep`. `u64::MAX` is `forever`.
    #[prost(uint64, optional, tag = "3")]
    age_ms: Option<u64>,
    /// The latest `--keep-disk`.
    #[prost(uint64, optional, tag = "4")]
    pub(super) size_limit: Option<u64>,
    /// The number of runs without a message.
    #[prost(uint64, tag = "5")]
    pub(super) empty_runs: u64,
    /// Whether the log on FAT may still have the text of a deleted message. See `scrubbing.rs`.
    #[prost(bool, tag = "6")]
    pub(super) needs_scrub: bool,
}

/// The counters and the state of one room.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Tally {
    /// The room's name. Empty if the room is forgotten, for example because the user has left it, and its
    /// rows are still being removed.
    #[prost(string, tag = "1")]
    pub(super) name: String,
    /// The length of the room's log. This field and the next two belong to the room's ledger.
    #[prost(uint64, tag = "2")]
    pub(super) log_length: u64,
    /// The ledger's count of changes to runs. It rises with each numbered message that arrives, with each
    /// imported message, and for each run that `Ledger::renew_runs` marks as changed.
    #[prost(uint64, tag = "3")]
    pub(super) changes: u64,
    /// The other fields of the ledger, encoded.
    #[prost(bytes = "vec", tag = "4")]
    pub(super) ledger_state: Vec<u8>,
    /// Whether the room's chat is exempt from expiry, unless `--keep` is given.
    #[prost(bool, tag = "5")]
    pub(super) keeps_conversation: bool,
    /// The number of messages that were ever added.
    #[prost(int64, tag = "6")]
    pub(super) messages_added: i64,
    /// The sum of all shares.
    #[prost(message, required, tag = "7")]
    pub(super) total: Share,
    /// The number of shares that have a message.
    #[prost(uint64, tag = "8")]
    pub(super) share_count: u64,
    /// The most recently changed shares. Their rows in the table `shares` are out of date.
    #[prost(message, repeated, tag = "9")]
    recent_shares: Vec<Share>,
    /// The earliest shown time of a message, in milliseconds since 1970. A message's timestamp may be ahead
    /// of it.
    #[prost(uint64, optional, tag = "10")]
    pub(super) oldest_ms: Option<u64>,
    /// The latest shown time of an evicted message.
    #[prost(uint64, optional, tag = "11")]
    pub(super) evicted_ms: Option<u64>,
    /// The latest arrival time of an evicted message.
    #[prost(int64, tag = "12")]
    pub(super) evicted_arrival: Steady,
    /// Since when the node has been running without being in the room.
    #[prost(int64, optional, tag = "13")]
    pub(super) absent_since: Option<Steady>,
    #[prost(message, repeated, tag = "14")]
    pub(super) denials: Vec<Denial>,
    /// A bit for each `kind` (see `rows.rs`) of message that the room has had. Most rooms have one or two,
    /// and queries skip the others.
    #[prost(uint32, tag = "15")]
    pub(super) kinds: u32,
    /// The floors of the runs that were pruned.
    #[prost(message, required, tag = "16")]
    pub(super) floors: Floors,
    /// Whether the room has messages of this node that no other member has yet.
    #[prost(bool, tag = "17")]
    pub(super) has_queue: bool,
    /// For each author, the latest shown time of an evicted message without a number. warren 0.4 stores only
    /// `evicted_ms`.
    #[prost(message, optional, tag = "18")]
    pub(super) unnumbered_floors: Option<Floors>,
    /// The number of messages of the present queue that were evicted.
    #[prost(uint64, tag = "19")]
    pub(super) dropped_queued_messages: u64,
    /// Whether the node has dropped retained values of the room for lack of space.
    #[prost(bool, tag = "20")]
    pub(super) lacks_values: bool,
    /// The number of blocks that the index of subjects has passed. See `subjects.rs`.
    #[prost(int64, tag = "21")]
    pub(super) indexed_blocks: i64,
    /// The key of the first row whose subject may not be masked. See `masking.rs`.
    #[prost(int64, tag = "22")]
    pub(super) masked_until: i64,
    /// Whether the room has ever had a row with a masked subject.
    #[prost(bool, tag = "23")]
    pub(super) has_masked_rows: bool,
    #[prost(message, required, tag = "30")]
    pub(super) losses: Losses,
}

/// The number and size of the messages of one class of one author.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Share {
    #[prost(sfixed64, tag = "1")]
    pub(super) id: ShareId,
    #[prost(int64, tag = "2")]
    pub(super) count: i64,
    /// Bytes that the messages would take if they were kept in memory.
    #[prost(int64, tag = "3")]
    pub(super) cost: i64,
}

/// A share of a denied author, whose messages are no longer accepted. The envelopes of the stored ones are
/// being removed step by step, and queries return none of them.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Denial {
    #[prost(sfixed64, tag = "1")]
    pub(super) share: ShareId,
    /// The envelopes before this value of the column `time` have been removed.
    #[prost(sfixed64, tag = "2")]
    pub(super) removed_before: i64,
}

impl Metadata {
    /// Reads the metadata, applies the options of this start, and gives the start its number.
    pub(super) fn load(sql: &Sql<'_>, keep: DiskKeep, path: &Path) -> Result<Self> {
        let default_size_limit = super::file::default_size_limit(path);
        let mut metadata =
            Metadata { is_age_given: keep.age.is_some(), default_size_limit, ..Metadata::default() };
        sql.each("SELECT room, record FROM books", &[], &mut |row| {
            // The row with room ID 0 has the globals.
            match value_of(row, 0)? {
                0 => metadata.globals = decode_record(row, 1).ok_or(Failure::Damaged)?,
                room => metadata.rooms.insert(room, decode_record(row, 1).ok_or(Failure::Damaged)?),
            }
            Ok(true)
        })?;
        let previous_age_limit = metadata.age_limit();
        let previous_size_limit = metadata.size_limit();
        let stored = metadata.globals.clone();
        // An option that this start does not give keeps its stored value.
        let age_ms = keep.age.map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
        metadata.globals.age_ms = age_ms.or(stored.age_ms);
        metadata.globals.size_limit = keep.bytes.or(stored.size_limit);
        metadata.are_options_new = metadata.globals != stored;

        // `--keep` also applies to chat that was exempt from expiry, so for that chat any new limit is lower.
        let has_new_age_limit =
            metadata.globals.age_ms != stored.age_ms && metadata.age_limit() != Duration::MAX;
        let ends_exemptions =
            has_new_age_limit && metadata.rooms.values().any(|tally| tally.keeps_conversation);
        let has_rooms = !metadata.rooms.is_empty();
        metadata.is_age_limit_lowered =
            (has_rooms && metadata.age_limit() < previous_age_limit) || ends_exemptions;
        metadata.is_size_limit_lowered = has_rooms && metadata.size_limit() < previous_size_limit;

        let stamp = (stored.start_number, stored.steady);
        metadata.loaded_stamp = stamp;
        metadata.committed_stamp = stamp;
        metadata.attempted_stamp = stamp;
        metadata.globals.start_number += 1;
        metadata.committed_globals = metadata.globals.clone();
        Ok(metadata)
    }

    pub(super) fn warn_of_options(&self, path: &Path) {
        let name = path.display();
        let seconds = self.age_limit().as_secs();
        let bytes = self.size_limit();
        if self.is_age_limit_lowered {
            logs::warn!("--keep is shorter than before: '{name}' now drops messages after {seconds} seconds");
        }
        if self.is_size_limit_lowered {
            logs::warn!(
                "--keep-disk is smaller than before: '{name}' now drops messages beyond {bytes} bytes"
            );
        }
    }

    /// Returns the values by which `resume` recognises this database after it was closed and opened again.
    pub(super) fn trace(&self) -> Trace {
        Trace { start: self.globals.start_number, commits: [self.committed_stamp, self.attempted_stamp] }
    }

    /// Continues with the start number in `trace`, if the file's latest commit is one that the trace names.
    /// Returns whether it is.
    pub(super) fn resume(&mut self, trace: Trace) -> bool {
        let is_same = trace.commits.contains(&self.loaded_stamp);
        if is_same {
            self.globals.start_number = trace.start;
            self.committed_globals.start_number = trace.start;
        }
        is_same
    }

    /// Returns the age at which messages expire.
    pub(super) fn age_limit(&self) -> Duration {
        match self.globals.age_ms {
            None => HISTORY_AGE,
            Some(u64::MAX) => Duration::MAX,
            Some(ms) => Duration::from_millis(ms),
        }
    }

    /// Returns the size limit of the files.
    pub(super) fn size_limit(&self) -> u64 {
        self.globals.size_limit.unwrap_or(self.default_size_limit).max(limits::MIN_DISK_BYTES)
    }

    /// Sets the size limit as if `--keep-disk` had given it.
    pub(super) fn set_size_limit(&mut self, bytes: u64) {
        self.globals.size_limit = Some(bytes);
        self.committed_globals.size_limit = Some(bytes);
        self.are_options_new = true;
    }

    /// Raises the stored steady time to `steady`.
    pub(super) fn advance_steady_time(&mut self, steady: Steady) {
        self.globals.steady = self.globals.steady.max(steady);
    }

    /// Returns the number of messages in all rooms.
    pub(super) fn message_count(&self) -> i64 {
        self.rooms.values().map(|tally| tally.total.count).sum()
    }

    /// Whether any room has messages that wait for a receiver.
    pub(super) fn has_waiting(&self) -> bool {
        self.rooms.values().any(Tally::has_waiting)
    }

    /// Resets the counts of messages and of empty runs, and the progress of indexing and masking, for a
    /// rebuild. Returns all rooms.
    pub(super) fn clear_counts(&mut self) -> Vec<RoomId> {
        self.globals.empty_runs = 0;
        self.is_changed = true;
        let rooms = Vec::from_iter(self.rooms.keys().copied());
        for room in &rooms {
            let tally = self.tally_mut(*room);
            tally.total = Share::default();
            tally.share_count = 0;
            tally.recent_shares = Vec::new();
            tally.oldest_ms = None;
            tally.indexed_blocks = 0;
            tally.masked_until = 0;
        }
        rooms
    }

    /// Returns all rooms, including forgotten ones.
    pub(super) fn all_rooms(&self) -> impl Iterator<Item = (RoomId, &Tally)> {
        self.rooms.iter().map(|(id, tally)| (*id, tally))
    }

    /// Returns the rooms that are not forgotten.
    pub(super) fn unforgotten_rooms(&self) -> impl Iterator<Item = (RoomId, Room, &Tally)> {
        self.all_rooms().filter_map(|(id, tally)| Some((id, tally.name.parse().ok()?, tally)))
    }

    pub(super) fn find(&self, name: &str) -> Option<RoomId> {
        self.all_rooms().find(|(_, tally)| tally.name == name).map(|(id, _)| id)
    }

    /// Returns the ID of a room. A new room gets the lowest free ID.
    pub(super) fn find_or_add(&mut self, room: &Room) -> RoomId {
        self.find(room.as_str()).unwrap_or_else(|| {
            // The IDs are sorted, so the first one that differs from its position follows a free ID.
            let consecutive_ids = self.rooms.keys().zip(1..).take_while(|(id, nth)| *id == nth).count();
            let id = 1 + consecutive_ids as RoomId;
            let tally = self.tally_mut(id);
            tally.name = room.as_str().into();
            tally.masked_until = ALL_MASKED;
            id
        })
    }

    /// Returns the mask of a room, if it is private and is the one being read or written.
    pub(super) fn mask(&self, room: RoomId) -> Option<Mask> {
        let (name, mask) = self.mask.as_ref()?;
        (self.tally(room).name == name.as_str()).then_some(*mask)
    }

    /// Returns the tally of a room. Panics unless the ID comes from this metadata.
    pub(super) fn tally(&self, room: RoomId) -> &Tally {
        self.rooms.get(&room).unwrap_or_else(|| unreachable!("the ID is from these books"))
    }

    /// Returns the tally of a room for a change, and saves a copy for a rollback. Creates the tally if
    /// necessary.
    pub(super) fn tally_mut(&mut self, room: RoomId) -> &mut Tally {
        if !self.tallies_before.iter().any(|(touched, _)| *touched == room) {
            self.tallies_before.push((room, self.rooms.get(&room).cloned()));
        }
        self.rooms.get_or_insert(room, Tally::default())
    }

    pub(super) fn remove(&mut self, room: RoomId) {
        // This saves the tally for a rollback.
        self.tally_mut(room);
        self.rooms.remove(&room);
    }

    /// Returns the current counts of a share, from the tally or else from the table `shares`.
    pub(super) fn share(&self, sql: &Sql<'_>, room: RoomId, id: ShareId) -> Result<Share> {
        if let Some(share) = self.tally(room).recent_shares.iter().find(|share| share.id == id) {
            return Ok(*share);
        }
        let mut row =
            sql.numbers("SELECT count, cost FROM shares WHERE room = ? AND share = ?", &[&room, &id], 1)?;
        let [count, cost] = row.pop().unwrap_or_default();
        Ok(Share { id, count, cost })
    }

    /// Returns the `max_shares` largest shares of a room and perhaps a few others, the largest first.
    pub(super) fn largest_shares(
        &self,
        sql: &Sql<'_>,
        room: RoomId,
        max_shares: usize,
    ) -> Result<Vec<Share>> {
        let recent_shares = &self.tally(room).recent_shares;
        let text =
            "SELECT share, count, cost FROM shares INDEXED BY by_cost WHERE room = ? ORDER BY cost DESC";
        let rows = sql.numbers(text, &[&room], max_shares + recent_shares.len())?.into_iter();
        let mut shares: Vec<Share> = rows.map(|[id, count, cost]| Share { id, count, cost }).collect();
        // The rows of recently changed shares are out of date, and are replaced by the tally's counts.
        shares.retain(|share| recent_shares.iter().all(|recent| recent.id != share.id));
        for share in recent_shares.iter().filter(|share| share.count > 0) {
            shares.insert(shares.partition_point(|other| other.cost > share.cost), *share);
        }
        Ok(shares)
    }

    /// Adds a change, which may be negative, to its share and to the room.
    pub(super) fn add_to_share(&mut self, sql: &Sql<'_>, room: RoomId, change: Share) -> Result<()> {
        let old = self.share(sql, room, change.id)?;
        let new = old.plus(change);
        let tally = self.tally_mut(room);
        tally.total = tally.total.plus(change);
        tally.share_count =
            (tally.share_count + u64::from(new.count > 0)).saturating_sub(u64::from(old.count > 0));
        tally.recent_shares.retain(|share| share.id != new.id);
        if new.count == 0 {
            sql.change("DELETE FROM shares WHERE room = ? AND share = ?", &[&room, &new.id])?;
            return Ok(());
        }
        tally.recent_shares.push(new);
        if tally.recent_shares.len() > MAX_RECENT_SHARES {
            let Share { id, count, cost } = tally.recent_shares.remove(0);
            sql.change("REPLACE INTO shares VALUES(?, ?, ?, ?)", &[&room, &id, &count, &cost])?;
        }
        Ok(())
    }

    /// Writes the records that have changed. If only time has passed, nothing is written, to spare the flash.
    pub(super) fn save(&mut self, sql: &Sql<'_>, steady: Steady) -> Result<()> {
        const SAVE: &str = "REPLACE INTO books VALUES(?, ?)";
        self.advance_steady_time(steady);
        for (room, before) in &self.tallies_before {
            let tally = self.rooms.get(room);
            if tally == before.as_ref() {
                continue;
            }
            match tally {
                Some(tally) => sql.change(SAVE, &[room, &encode_record(tally)])?,
                None => sql.change("DELETE FROM books WHERE room = ?", &[room])?,
            };
        }
        if self.is_changed || self.are_options_new || sql.has_changed() {
            sql.change(SAVE, &[&0_i64, &encode_record(&self.globals)])?;
            self.attempted_stamp = (self.globals.start_number, self.globals.steady);
        }
        Ok(())
    }

    pub(super) fn on_committed(&mut self) {
        self.tallies_before.clear();
        self.committed_stamp = self.attempted_stamp;
        self.committed_globals = self.globals.clone();
        self.is_changed = false;
        self.are_options_new = false;
    }

    pub(super) fn roll_back(&mut self) {
        for (room, before) in std::mem::take(&mut self.tallies_before) {
            match before {
                Some(tally) => self.rooms.insert(room, tally),
                None => _ = self.rooms.remove(&room),
            }
        }
        self.globals = self.committed_globals.clone();
        self.is_changed = false;
    }
}

impl Tally {
    /// Returns how much of the room's history is stored, and what has been evicted.
    pub(super) fn extent(&self) -> Extent {
        let [messages, bytes] =
            [self.total.count, self.total.cost].map(|sum| usize::try_from(sum).unwrap_or(usize::MAX));
        let reach = HistoryExtent {
            oldest_ms: self.oldest_ms,
            whole_since_ms: self.evicted_ms,
            messages,
            bytes,
            ..HistoryExtent::default()
        };
        Extent {
            reach,
            unnumbered: self.unnumbered_floors.clone().unwrap_or(self.shared_floor()),
            dropped_queued_messages: self.dropped_queued_messages,
            lacks_values: self.lacks_values,
            needs_search: self.losses.suspect_from.is_some(),
            awaits_space: self.losses.displaced.is_some(),
            lost_until: self.losses.listed_until,
            reordered: self.losses.reordered(),
            has_lost_values: self.losses.has_lost_values(),
            needs_indexing: self.has_unindexed_block(),
            needs_masking: self.masked_until != ALL_MASKED,
        }
    }

    /// Whether the first block that the index of subjects lacks is complete. Arrivals count from 1.
    pub(super) fn has_unindexed_block(&self) -> bool {
        self.indexed_blocks < (self.messages_added + 1) / BLOCK_MESSAGES
    }

    /// Returns the substitute for `unnumbered_floors` in a record that lacks it: one floor for all authors.
    pub(super) fn shared_floor(&self) -> Floors {
        Floors::shared(self.evicted_ms.map(|ms| ms as i64))
    }

    /// Returns the values of the column `kind` that the room's messages have had.
    pub(super) fn kinds(&self) -> impl Iterator<Item = i64> {
        KINDS.filter(|kind| self.kinds & 1 << kind != 0)
    }

    /// Returns the record of the room's messages that are exempt from expiry.
    pub(super) fn undelivered(&self) -> Undelivered {
        Ledger::undelivered_of(&self.ledger_state)
    }

    /// Whether the room has a queue for members or for a hub, or commands that a leaf lacks. The queue of a node
    /// that is alone by design waits for nobody.
    fn has_waiting(&self) -> bool {
        let undelivered = self.undelivered();
        let next_message =
            StoredMessage { author: 0, has_subject: false, written_at: 0, offsets: u64::MAX..u64::MAX };
        let is_for_hub = undelivered.is_waiting(&next_message, false);
        (self.has_queue && (is_for_hub || undelivered.kept_since().is_some())) || undelivered.has_commands()
    }

    pub(super) fn is_denied(&self, share: ShareId) -> bool {
        self.denials.iter().any(|denial| denial.share == share)
    }
}

impl Share {
    fn plus(self, change: Share) -> Share {
        let sum = |one: i64, other| one.saturating_add(other).max(0);
        Share { id: self.id, count: sum(self.count, change.count), cost: sum(self.cost, change.cost) }
    }
}
