//! Converts between an [`Entry`] and its row in the table `messages` or `retained`. Most columns are fields
//! of the entry. The table explains the others. In it, a start is the number of one start of the node.
//!
//! | column | |
//! |---|---|
//! | `seq` | The room, a [lane](LANES), and a count of arrivals. A lane expires in this order, without an index. |
//! | `kind` | Flags that partition the index `by_time`, so that it also finds chat and unnumbered messages. |
//! | `wall` | [`MASKED`] if `subject` is. Otherwise null, or in old rows a time that is not used. |
//! | `size` | Bytes of `data`, or null. |
//! | `exact` | The start for which `said` is exact, or 0. A restart makes it inexact. |
//! | `version` | The version of a retained value. For an edited or deleted message, the negative of its revision. |
//! | `turn` | The offset of the message in the room's log, or null. For a batch, the first that is its own. |
//! | `origin` | How the message arrived. Below -4, the difference is [`Entry::borrowed_offsets`]. |
//! | `start` | The start in which the message was appended, and for which `origin` holds. |
//!
//! The column `data` has the envelope, and `said` is when the author wrote it.

use std::{ops::Range, sync::Arc};

use rusqlite::{Row, types::ValueRef};
use warren_base::{
    faults::{Kind, faults},
    hash::sha256,
};
use warren_gossip::internal::spans::SequenceNumber;
use warren_model::{Timestamp, Version, batch::Origin, cursor::Author, dating::Dating, envelope::Class};

use super::{View, failure::Result, sql::value_of};
use crate::{Entry, limits::HISTORY_ENTRY_BYTES};

/// The number of a room in the database, from 1.
pub(super) type RoomId = i64;

/// Identifies a share, the messages of one class of one author. It is the author, with a [`Class`] in the
/// lowest two bits, as in an entry.
pub(super) type ShareId = i64;

/// The bit of a kind and of a lane that marks messages other than chat.
pub(super) const NOT_CHAT: i64 = 1;

/// The bit of a kind that marks messages without a number.
pub(super) const UNNUMBERED: i64 = 2;
/// The bit of a kind that marks messages whose timestamp is ahead of the time that readers are shown.
pub(super) const AHEAD: i64 = 4;
/// All values of the column `kind`.
pub(super) const KINDS: Range<i64> = 0..8;

/// The mask of kind bits that every kind matches, so that `walk_kinds` visits all messages.
pub(super) const ANY_KIND: i64 = 0;

/// All lanes. The messages of one lane expire by the same rules, and so in the order of their arrival. New
/// messages go to the lanes 0 and `NOT_CHAT`. Stored ones can be in the other two, which have the same rules.
pub(super) const LANES: Range<i64> = 0..4;

/// The value of `wall` in a row whose subject is masked. It takes as little space as null.
pub(super) const MASKED: i64 = 1;

/// Bits of `seq` that count a room's arrivals: enough for 50 years at 10,000 a second.
const ARRIVAL_BITS: u32 = 44;

/// The indices of the columns of `messages` and `retained`, as `schema.sql` lists them.
#[derive(Clone, Copy)]
pub(super) enum Column {
    Wall = 4,
    Size,
    Time,
    Id,
    Share,
    Subject,
    Run,
    Number,
    Messages,
    Lead,
    Large,
    Said,
    Exact,
    Dated,
    Arrived,
    Turn,
    Origin,
    Start,
    Version,
    Data,
}

/// Converts a timestamp to a signed number that sorts in the same order.
pub(super) fn time_column(time: Timestamp) -> i64 {
    time.bits() as i64 ^ i64::MIN
}

pub(super) fn timestamp_of_column(column: i64) -> Timestamp {
    Timestamp::from_bits((column ^ i64::MIN) as u64)
}

/// Converts a count to a column. It saturates, but only the arguments of a query can exceed `i64::MAX`.
pub(super) fn signed(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

/// Returns the bytes of the history's memory budget that a message with an envelope of this size takes.
pub(super) fn cost_of(size: i64) -> i64 {
    size.clamp(0, i32::MAX.into()) + HISTORY_ENTRY_BYTES as i64
}

/// Returns the shares of an author, that of chat first.
pub(super) fn shares_of(author: Author) -> [ShareId; 3] {
    [Class::Chat, Class::Data, Class::Deletion].map(|class| (author | class as Author) as ShareId)
}

/// Returns the author of a share, by clearing the two bits of its class.
pub(super) fn author_of_share(share: ShareId) -> i64 {
    share & !0b11
}

/// Returns the `seq` with which a lane begins.
pub(super) fn lane_start(room: RoomId, lane: i64) -> i64 {
    (room.wrapping_mul(LANES.end) + lane) << ARRIVAL_BITS
}

/// Returns the count of arrivals in a `seq`.
pub(super) fn arrival_of(seq: i64) -> i64 {
    seq & ((1 << ARRIVAL_BITS) - 1)
}

pub(super) fn kind_of(entry: &Entry) -> i64 {
    i64::from(!entry.is_chat()) * NOT_CHAT
        + i64::from(entry.place.run == 0) * UNNUMBERED
        + i64::from(entry.lead != 0) * AHEAD
}

pub(super) fn lane_of(entry: &Entry) -> i64 {
    i64::from(!entry.is_chat()) * NOT_CHAT
}

pub(super) fn version_column(entry: &Entry) -> i64 {
    if entry.revision > 0 { -i64::from(entry.revision) } else { entry.version.0 as i64 }
}

/// Encodes how a message has arrived. A client's number is stored as it is, and other origins are negative.
pub(super) fn origin_column(origin: Origin) -> i64 {
    match origin {
        Origin::Client(client) => client.into(),
        Origin::Gossip => -1,
        Origin::Recovered => -2,
        Origin::Configuration => -3,
        Origin::Earlier => EARLIER,
    }
}

/// The column `origin` of [`Origin::Earlier`]. Queries count a row's own offsets as `lines + min(origin + 4, 0)`.
const EARLIER: i64 = -4;

fn origin_of(column: i64) -> Origin {
    match column {
        -1 => Origin::Gossip,
        -2 => Origin::Recovered,
        -3 => Origin::Configuration,
        _ => u32::try_from(column).map_or(Origin::Earlier, Origin::Client),
    }
}

/// Encodes a record, with a checksum in front.
pub(super) fn encode_record(record: &impl prost::Message) -> Vec<u8> {
    with_checksum(&record.encode_to_vec())
}

/// Reversed by [`strip_checksum`].
pub(super) fn with_checksum(bytes: &[u8]) -> Vec<u8> {
    [&sha256(bytes)[..4], bytes].concat()
}

/// Decodes a column that [`encode_record`] has encoded. Returns `None` if it is damaged.
pub(super) fn decode_record<T: prost::Message + Default>(row: &Row<'_>, column: usize) -> Option<T> {
    T::decode(strip_checksum(row.get_ref(column).ok()?.as_blob().ok()?)?).ok()
}

/// Returns a record without its checksum, or `None` if the checksum is wrong.
pub(super) fn strip_checksum(record: &[u8]) -> Option<&[u8]> {
    let (sum, bytes) = record.split_at_checked(4)?;
    sha256(bytes).starts_with(sum).then_some(bytes)
}

/// Maximum number of damaged rows that wait for their removal. Further ones are noted when they are read again.
const MAX_NOTED_ROWS: usize = 256;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DamagedRow {
    Message {
        room: RoomId,
        seq: i64,
    },
    Retained {
        room: RoomId,
        subject: i64,
    },
    /// A row that only a rebuild can repair, such as the record of a run, or one that an index lists in vain.
    Other,
}

impl DamagedRow {
    /// Identifies a row of `messages`, whose first column is `seq`, or of `retained`, where it is a flag.
    pub(super) fn of(room: RoomId, row: &Row<'_>) -> Self {
        match (value_of(row, 0), value_of(row, Column::Subject as usize)) {
            (Ok(seq), _) if seq >= lane_start(room, 0) => DamagedRow::Message { room, seq },
            (_, Ok(subject)) => DamagedRow::Retained { room, subject },
            _ => DamagedRow::Other,
        }
    }
}

impl View<'_, '_> {
    /// Reads a message by its `seq`. Returns `None` if it is damaged.
    pub(super) fn message(&self, room: RoomId, seq: i64) -> Result<Option<Entry>> {
        self.read_message(room, seq, true)
    }

    /// Like [`Self::message`], but reads the envelope only if `with_data` is set.
    ///
    /// The query without the envelope selects zeros for four columns, so that `decode` finds each
    /// field at its usual index.
    pub(super) fn read_message(&self, room: RoomId, seq: i64, with_data: bool) -> Result<Option<Entry>> {
        let text = if with_data {
            "SELECT * FROM messages WHERE seq = ?"
        } else {
            "SELECT seq, 0, 0, 0, wall, 0, time, id, share, subject, run, number, lines, lead, large, said, exact, dated, \
             arrived, turn, origin, start, version, NULL FROM messages WHERE seq = ?"
        };
        let entry = self.sql.first(text, &[&seq], |row| Ok(self.entry(room, row)))?;
        Ok(self.report_if_damaged(entry, || DamagedRow::Other).flatten())
    }

    /// Decodes a whole row, and leaves out the envelope of a denied author. Returns `None` if the row is
    /// damaged.
    pub(super) fn entry(&self, room: RoomId, row: &Row<'_>) -> Option<Entry> {
        let entry = decode(row, self.metadata.globals.start_number);
        let mut entry = self.report_if_damaged(entry, || DamagedRow::of(room, row))?;
        if entry.data.is_some() && self.metadata.tally(room).is_denied(entry.author as ShareId) {
            entry.data = None;
        }
        if entry.is_subject_masked
            && let Some(mask) = self.metadata.mask(room)
        {
            entry.unmask_subject(mask);
        }
        Some(entry)
    }

    pub(super) fn is_damaged(&self, row: &Row<'_>) -> bool {
        decode(row, self.metadata.globals.start_number).is_none()
    }

    /// Returns `read` unchanged. If it is `None`, reports a fault and notes the row for its removal.
    pub(super) fn report_if_damaged<T>(
        &self,
        read: Option<T>,
        row: impl FnOnce() -> DamagedRow,
    ) -> Option<T> {
        if read.is_none() {
            let name = self.path.display();
            let message = format!("'{name}' had damaged messages, which are left out; check its disk");
            faults!(self.faults, Kind::Damaged).begin(&name, message);
            let row = row();
            let mut noted = self.metadata.damaged_rows.borrow_mut();
            if noted.len() < MAX_NOTED_ROWS && !noted.contains(&row) {
                noted.push(row);
            }
        }
        read
    }
}

/// Decodes a whole row. `current_start` is the number of this start of the node.
fn decode(row: &Row<'_>, current_start: i64) -> Option<Entry> {
    let integer = |column: Column| value_of::<i64>(row, column as usize).ok();
    let small_integer = |column: Column| u32::try_from(integer(column)?).ok();
    let id = value_of(row, Column::Id as usize).ok()?;
    let data = match row.get_ref(Column::Data as usize).ok()? {
        ValueRef::Null => None,
        ValueRef::Blob(data) if sha256(data) == id => Some(Arc::from(data)),
        _ => return None,
    };
    let is_of_this_start = integer(Column::Start)? == current_start;
    let origin = if is_of_this_start { origin_of(integer(Column::Origin)?) } else { Origin::Earlier };
    let borrowed_offsets = u16::try_from(EARLIER.saturating_sub(integer(Column::Origin)?)).unwrap_or(0);
    let subject = integer(Column::Subject)? as u64;
    let version = integer(Column::Version)?;
    // Only a message that is not retained can have a revision.
    let revision = if subject == 0 { u8::try_from(version.wrapping_neg()).unwrap_or(0) } else { 0 };
    Some(Entry {
        time: timestamp_of_column(integer(Column::Time)?),
        id,
        author: integer(Column::Share)? as Author,
        subject,
        is_subject_masked: integer(Column::Wall) == Some(MASKED),
        version: Version(version as u64),
        data,
        shed_bytes: 0,
        place: SequenceNumber { run: integer(Column::Run)? as u64, number: small_integer(Column::Number)? },
        messages: small_integer(Column::Messages)?,
        lead: small_integer(Column::Lead)?,
        is_large: integer(Column::Large)? != 0,
        revision,
        said: Dating {
            at: integer(Column::Said)?,
            is_exact: integer(Column::Exact)? == current_start,
            is_shown_time_trusted: integer(Column::Dated)? != 0,
        },
        arrived: integer(Column::Arrived)?,
        offset: integer(Column::Turn)
            .map(|offset| ((offset as u64).saturating_sub(borrowed_offsets.into()), origin)),
        borrowed_offsets,
        serial: 0,
        first_serial: 0,
        early: None,
    })
}
