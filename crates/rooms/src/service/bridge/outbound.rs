//! Reads from a room's log the messages that a hub sends to a leaf, or a leaf to its hub, for `Bridge`. A
//! message for leaves is a command.
//!
//! `Rooms` passes each message that it appends to the log here, so that an index knows at which offsets each
//! leaf has commands. The link then reads the log in steps. A step skips ahead to the far end's next command,
//! or takes the entry there from a page, a part of the log that was queried before.
//!
//! A retained message outlasts the messages around it, and is sent even where the step skips. For messages
//! that the history has lost, the far end gets a gap.

use std::{collections::VecDeque, ops::Range};

use warren_base::flat::FlatMap;
use warren_gossip::internal::spans::SequenceNumber;
use warren_history::{
    Entry, Ledger, LinkProgress, Query,
    limits::{QUERY_BYTES, QUERY_ENTRIES},
    scope_hash,
};
use warren_model::{
    Data, Room, Timestamp,
    batch::{Appended, Batch, Origin},
    cursor::author_of,
    leaf,
    provenance::{Provenance, Source, Voucher},
};

use super::{BridgedMessage, FarEnd, index::Index, prefixes::PrefixTracker};
use crate::service::{privacy::decode_batch, repeats, shared::Shared};

/// The indexes and the page of the log from which messages for far ends are read.
#[derive(Default)]
pub(crate) struct Outbound {
    /// An index for each room that has a hub or leaves.
    indexes: FlatMap<Room, Index>,
    /// The latest page. All leaves share one page, since most often they wait for the same command.
    page: Option<BridgePage>,
    /// Whether the log has yet to answer the query for a page.
    awaits_page: bool,
    /// The latest [shed](Entry::shed_bytes) retained values that were read from the disk.
    loaded: Vec<Entry>,
    /// The query for the shed values that a step has needed. It is made instead of the next one for a page.
    wanted_values: Option<(Room, Query)>,
    /// Tracks which first levels of subjects the members use.
    pub(crate) prefixes: PrefixTracker,
}

/// All entries that a log has at some offsets.
struct BridgePage {
    /// The ID of the log whose offsets these are. It is kept in the room's ledger, with the log's length and
    /// this node's positions towards each far end.
    log_id: u64,
    offsets: Range<u64>,
    entries: Vec<Entry>,
}

/// The result of one step through the log.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Read {
    /// The next step begins at this offset.
    ContinueAt(u64),
    /// The step needs the page at its offset.
    NeedsPage,
    /// The log has nothing more that may be sent.
    End,
}

/// When a batch was written, relative to a hub's latest restore.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Before,
    After,
}

impl Outbound {
    /// Returns the index of a room, if the room has a hub or leaves. A new index has the commands from
    /// `offset` on.
    pub(super) fn index(&mut self, room: &Room, offset: u64, shared: &Shared) -> Option<&mut Index> {
        let ledger = &shared.log.logged(room)?.order.ledger;
        if ledger.leaf_links.links.is_empty() {
            return None;
        }
        let index = self.indexes.get_or_insert(room.clone(), Index::default());
        if index.log_id != ledger.id {
            *index = Index::new(ledger.id, offset);
            for entry in shared.log.history().retained(room) {
                if entry.is_shed() {
                    index.unindexed.push(entry.subject);
                } else if let Some(batch) = decode(room, entry, shared) {
                    add_value(index, room, &batch, shared);
                }
            }
        }
        Some(index)
    }

    /// Whether the index has all retained values of a room, including those that had to be read from the disk.
    pub(super) fn has_indexed_values(&self, room: &Room) -> bool {
        self.indexes.get(room).is_none_or(|index| index.unindexed.is_empty())
    }

    /// Returns the voucher of this leaf's setting with a subject's hash.
    pub(super) fn voucher(&self, room: &Room, subject: u64) -> Option<&Voucher> {
        self.indexes.get(room)?.vouchers.get(&subject)
    }

    pub(crate) fn on_left(&mut self, room: &Room) {
        self.indexes.remove(room);
    }

    /// Records which leaves a new batch is for. This is done at once, so that the record is written to disk
    /// together with the batch. `end` is the offset just after the batch.
    pub(crate) fn on_appended(&mut self, room: &Room, appended: &Appended, end: u64, shared: &mut Shared) {
        let batch = &appended.batch;
        let mut lost = appended.lost_offsets();
        let offset = appended.offset.unwrap_or(end);
        let is_own = batch.author == shared.membership.local();
        repeats::record(room, batch, shared);
        self.prefixes.on_appended(room, batch, shared);
        let Some(index) = self.index(room, offset.saturating_sub(lost.into()), shared) else { return };
        add_value(index, room, batch, shared);
        note_delay(index, room, batch, offset, shared);
        let side = side_of_restore(room, batch, shared);
        let Some(ledger) = shared.log.ledger_mut(room) else { return };
        // A node that has a position towards a hub is a leaf, and sends no commands.
        if ledger.is_ending || ledger.leaf_links.get(LinkProgress::HUB).is_some() {
            return;
        }
        // The leaves get one gap for all that a restore has cost this hub of its own messages.
        let restore_run = ledger.leaf_links.restore_run;
        let follows_restore = || {
            let run = batch.place.run;
            ledger.run_order.precedes(author_of(&batch.author), restore_run, run).unwrap_or(restore_run < run)
        };
        if is_own && !follows_restore() {
            lost = 0;
        }
        // `is_counted` is whether the command adds to a leaf's count of unacknowledged commands.
        let mut add_command = |subject: &str, offset: u64, count: u32, is_counted: bool| {
            let scope = scope_hash(subject);
            index.add_command(scope, offset, count);
            ledger.leaf_links.on_command(offset, leaf_scope(subject), is_counted);
            // A retained value that was fetched without the messages around it does not lengthen the log.
            // Make the log reach beyond `offset` anyway, or a leaf could not report that it has passed the
            // value.
            ledger.counts.length = ledger.counts.length.max(offset + 1);
        };
        if lost > 0 {
            // Lost messages may have been for any leaf.
            let is_counted = false;
            add_command(leaf::ALL, offset - u64::from(lost), lost, is_counted);
        }
        let mut has_command = false;
        if let Some(data) = batch.message.as_ref().and_then(|message| message.content.data()) {
            for value in data.values().filter(|value| leaf::is_downward(value.subject)) {
                let is_counted = !data.is_retained && value.qos != 0;
                add_command(value.subject, offset, batch.messages, is_counted);
                has_command = true;
            }
            // A setting that a leaf has returned says nothing about the order of this hub's commands.
            let is_new_setting =
                batch.is_own() && batch.message.as_ref().is_some_and(|new| new.taken_ms.is_none());
            if has_command && (!data.is_retained || is_new_setting) {
                let is_late =
                    crosses_restore(ledger, data, side) || is_out_of_order(ledger, appended, is_own);
                note_lateness(ledger, batch, offset, is_late);
            }
        }
        note_undelivered(ledger, batch, lost.into(), offset);
        if lost > 0 || has_command {
            shared.log.schedule_ledger_commit(room, shared.clocks.now());
        }
    }

    /// Returns the first offset from `offset` on whose messages may be for the far end, retained or not.
    pub(super) fn next_wanted(&self, far: &FarEnd, offset: u64, shared: &Shared) -> Option<u64> {
        if far.is_hub() {
            return Some(offset);
        }
        let due = shared
            .log
            .logged(&far.room)?
            .order
            .ledger
            .leaf_links
            .get(far.peer)?
            .first_unacknowledged_command?;
        let index = self.indexes.get(&far.room)?;
        far.scopes.iter().filter_map(|scope| index.next_command(*scope, offset.max(due))).min()
    }

    /// Adds the far end's messages at the start of `offsets` to `messages`. If the index shows no command
    /// there, skips ahead, and adds only the retained values on the way.
    pub(super) fn read(
        &mut self,
        far: &FarEnd,
        offsets: Range<u64>,
        messages: &mut VecDeque<BridgedMessage>,
        shared: &Shared,
    ) -> Read {
        let offset = offsets.start;
        let wanted =
            self.next_wanted(far, offset, shared).map_or(offsets.end, |wanted| wanted.min(offsets.end));
        if wanted > offset {
            return self.read_retained(far, offset..wanted, messages, shared);
        }
        let log_id = self.indexes.get(&far.room).map(|index| index.log_id);
        let Some(page) =
            self.page.as_ref().filter(|page| Some(page.log_id) == log_id && page.offsets.contains(&offset))
        else {
            return Read::NeedsPage;
        };
        // The first entry that ends after `offset`. It either contains `offset`, or follows a hole.
        let next = page.entries.get(page.entries.partition_point(|entry| entry.offsets().end <= offset));
        if let Some(entry) = next.filter(|entry| entry.offsets().start <= offset) {
            return Read::ContinueAt(self.read_entry(far, entry, offsets, messages, shared));
        }

        // The page has no entry at `offset`. Send the retained values that remain in this hole, and gaps for
        // the rest.
        let hole_end = next.map_or(page.offsets.end, |entry| entry.offsets().start);
        let hole = offset..hole_end.min(offsets.end);
        // A disk that is out of reach may still have the messages.
        if shared.log.is_disk_away() && Some(offset) < shared.log.stored_length(&far.room) {
            self.page = None;
            return Read::End;
        }
        // The gap reaches up to the first retained value in the hole.
        let gap_end = self
            .first_retained(far, hole.clone(), shared)
            .first()
            .map_or(hole.end, |entry| entry.offsets().start);
        if gap_end == offset {
            return self.read_retained(far, hole, messages, shared);
        }
        // The hub keeps the commands for an absent leaf, while the messages between them expire.
        let undelivered = shared.log.undelivered(&far.room);
        if !far.is_hub()
            && undelivered
                .is_some_and(|undelivered| !undelivered.has_command_for(&far.scopes, &(offset..gap_end)))
        {
            return Read::ContinueAt(gap_end);
        }
        // At a hub, most of the missing messages were for other leaves. So the hub reports 0, which means an
        // unknown number.
        let lost = if far.is_hub() { (gap_end - offset).try_into().unwrap_or(u32::MAX) } else { 0 };
        messages.push_back(BridgedMessage::gap(lost, gap_end));
        Read::ContinueAt(gap_end)
    }

    /// Adds the far end's messages of the entry that contains `offsets.start` to `messages`, from that offset
    /// on. Returns the offset at which to continue.
    fn read_entry(
        &self,
        far: &FarEnd,
        entry: &Entry,
        offsets: Range<u64>,
        messages: &mut VecDeque<BridgedMessage>,
        shared: &Shared,
    ) -> u64 {
        let delay_ms = self.indexes.get(&far.room).map_or(0, |index| index.delay_ms(entry.offsets().start));
        if shared.has_lost_key(&far.room, entry) {
            messages.push_back(BridgedMessage::gap(0, entry.offsets().end));
        }
        let mut entry_messages = messages_of(far, entry, shared);
        entry_messages.retain(|message| message.end > offsets.start);
        if let Some(late_end) = self.end_of_late_commands(far, entry, offsets.end, shared) {
            // Late commands, which arrived after later ones, are not sent. The leaf gets
            // a gap instead. The hub's own late commands need no gap: either they were never acknowledged, or
            // the gap for the hub's crash or restore stands for them.
            let is_own = entry.author() == author_of(&shared.membership.local());
            let late = shared.log.leaf_links(&far.room).and_then(|links| links.late.as_ref());
            let needs_gap = !is_own || late.is_some_and(|late| late.may_be_timely(entry.offsets().start));
            if needs_gap && entry_messages.iter().any(BridgedMessage::is_queued_command) {
                messages.push_back(BridgedMessage::gap(0, late_end));
                return late_end;
            }
            entry_messages.retain(|message| message.is_retained);
        }
        for mut message in entry_messages {
            message.age_ms += delay_ms;
            // A hub drops a command with QoS 0 whose age is not exact. That is so after a restart, since
            // nothing proves for how long the node was off.
            let may_be_stale = !far.is_hub() && !entry.said.is_exact && message.is_perishable();
            if !may_be_stale {
                messages.push_back(message);
            }
        }
        entry.offsets().end
    }

    /// If an entry is among late commands, returns how far a leaf can skip: to the end of those commands, to
    /// the leaf's next retained value, or to `limit`.
    fn end_of_late_commands(&self, far: &FarEnd, entry: &Entry, limit: u64, shared: &Shared) -> Option<u64> {
        let Range { start, end } = entry.offsets();
        let late_end = shared.log.leaf_links(&far.room)?.late.as_ref()?.end_of_span(start)?;
        let rest = end..late_end.min(limit).max(end);
        let retained = self.first_retained(far, rest.clone(), shared);
        Some(retained.first().map_or(rest.end, |entry| entry.offsets().start))
    }

    /// Returns the message of the retained value that ends at an offset, unless another value has replaced
    /// it.
    pub(super) fn retained_message(&self, far: &FarEnd, end: u64, shared: &Shared) -> Option<BridgedMessage> {
        let entries = self.first_retained(far, end.checked_sub(1)?..end, shared);
        messages_of(far, entries.last()?, shared).pop()
    }

    /// Adds the far end's retained values at the first of these offsets that has any. The next step begins
    /// after them, or after `offsets` if there are none.
    pub(super) fn read_retained(
        &mut self,
        far: &FarEnd,
        offsets: Range<u64>,
        messages: &mut VecDeque<BridgedMessage>,
        shared: &Shared,
    ) -> Read {
        if let Some(wait) = self.index_shed_values(&far.room, shared) {
            return wait;
        }
        let entries = self.first_retained(far, offsets.clone(), shared);
        let values: Option<Vec<Entry>> =
            entries.iter().map(|entry| entry.with_envelope(&self.loaded)).collect();
        let Some(values) = values else {
            // All values of one offset are sent in one step.
            let query = Query::for_shed(&mut entries.into_iter(), usize::MAX);
            self.wanted_values = query.map(|query| (far.room.clone(), query));
            return Read::NeedsPage;
        };
        if values.iter().any(Entry::is_shed) {
            // The disk could not be read. A later step asks it again.
            self.loaded = Vec::new();
            return Read::End;
        }
        let Some((last, others)) = values.split_last() else { return Read::ContinueAt(offsets.end) };
        let Range { start, end } = last.offsets();
        // The values share one offset. Only the last may move the far end's position past it, or a link that
        // breaks in between would lose the rest.
        for entry in others {
            messages.extend(
                messages_of(far, entry, shared)
                    .into_iter()
                    .map(|message| BridgedMessage { end: start, ..message }),
            );
        }
        messages.extend(messages_of(far, last, shared));
        Read::ContinueAt(end)
    }

    /// Indexes the shed values that the disk has returned. If others remain, returns how the step has to end,
    /// since it could skip them.
    pub(super) fn index_shed_values(&mut self, room: &Room, shared: &Shared) -> Option<Read> {
        let index = self.indexes.get_mut(room)?;
        let history = shared.log.history();
        while let Some(subject) = index.unindexed.last() {
            if let Some(entry) = history.retained_value(room, *subject) {
                let Some(entry) = entry.with_envelope(&self.loaded) else {
                    let next = index.unindexed.iter().rev().take(QUERY_ENTRIES);
                    let mut next = next.filter_map(|subject| history.retained_value(room, *subject));
                    self.wanted_values =
                        Query::for_shed(&mut next, QUERY_BYTES).map(|query| (room.clone(), query));
                    return Some(Read::NeedsPage);
                };
                if entry.is_shed() {
                    // The disk could not be read. A later step asks it again.
                    self.loaded = Vec::new();
                    return Some(Read::End);
                }
                if let Some(batch) = decode(room, &entry, shared) {
                    add_value(index, room, &batch, shared);
                }
            }
            index.unindexed.pop();
        }
        None
    }

    /// Returns the far end's retained values at the first of these offsets that has any. Several values share
    /// an offset only if they were fetched without the messages around them.
    fn first_retained<'a>(&self, far: &FarEnd, offsets: Range<u64>, shared: &'a Shared) -> Vec<&'a Entry> {
        let Some(index) = self.indexes.get(&far.room) else { return Vec::new() };
        let mut found: Vec<&Entry> = Vec::new();
        for scope in &far.scopes {
            // The index may still list values that later ones have replaced.
            let mut current_values =
                index.outgoing_values(*scope, offsets.clone()).filter_map(|(offset, subject)| {
                    let entry = shared.log.history().retained_value(&far.room, subject)?;
                    (offset_of(entry) == Some(offset)).then_some(entry)
                });
            let Some(first) = current_values.next() else { continue };
            found.push(first);
            found.extend(current_values.take_while(|entry| offset_of(entry) == offset_of(first)));
        }
        let first_offset = found.iter().map(|entry| entry.offsets().start).min();
        found.retain(|entry| Some(entry.offsets().start) == first_offset);
        found
    }

    /// Asks for the page at an offset. Returns `false` if another page is on its way.
    pub(super) fn request_page(&mut self, room: &Room, offset: u64, shared: &mut Shared) -> bool {
        if self.awaits_page {
            return false;
        }
        if let Some((room, query)) = self.wanted_values.take() {
            shared.log.query(&room, query, |_, found, rooms| {
                let Some(outbound) = rooms.outbound.get_mut() else { return };
                outbound.loaded = found.entries;
                outbound.awaits_page = false;
            });
        } else {
            let Some(state) = shared.log.logged(room) else { return false };
            let log_id = state.order.ledger.id;
            let log_length = state.order.ledger.counts.length;
            shared.log.query(room, Query::FromOffset(offset), move |_, found, rooms| {
                let Some(outbound) = rooms.outbound.get_mut() else { return };
                let end = found.continues_after().map_or(log_length, |last| last.offsets().end);
                outbound.page = Some(BridgePage { log_id, offsets: offset..end, entries: found.entries });
                outbound.awaits_page = false;
            });
        }
        self.awaits_page = true;
        true
    }

    pub(super) fn awaits_page(&self) -> bool {
        self.awaits_page
    }
}

pub(super) fn decode(room: &Room, entry: &Entry, shared: &Shared) -> Option<Batch> {
    decode_batch(&shared.membership.privacy().private_rooms, room, entry, Origin::Earlier)
}

/// Adds a batch to the index, if it is a retained value.
fn add_value(index: &mut Index, room: &Room, batch: &Batch, shared: &Shared) {
    let data = batch.message.as_ref().and_then(|message| message.content.data());
    let Some(data) = data.filter(|data| data.is_retained) else { return };
    let retained_entry = |subject| shared.log.history().retained_value(room, subject);
    let scope = scope_hash(data.subject.as_str());
    let subject = data.subject.hash();
    index.prune(&|subject| retained_entry(subject).map(offset_of));
    let bytes = if data.bytes.is_empty() { 0 } else { data.bytes.len() + data.series.len() };
    index.add_value(scope, subject, bytes);

    let is_leaf =
        shared.log.leaf_links(room).is_some_and(|leaf_links| leaf_links.get(LinkProgress::HUB).is_some());
    match Provenance::of(batch).and_then(|provenance| provenance.voucher) {
        Some(voucher) if is_leaf => index.vouchers.insert(subject, voucher),
        _ => _ = index.vouchers.remove(&subject),
    }
    if let Some(offset) = retained_entry(subject).and_then(offset_of) {
        index.add_outgoing_value(scope, offset, subject);
    }
}

/// Whether this node has published a batch for the other end of a link.
fn has_crossed(batch: &Batch, shared: &Shared) -> bool {
    batch.author == shared.membership.local()
        && batch.message.as_ref().is_some_and(|message| message.taken_ms.is_some())
}

fn offset_of(entry: &Entry) -> Option<u64> {
    entry.offset.map(|(offset, _)| offset)
}

/// Records where a batch has commands that must not expire before their leaves have them, and where lost
/// messages may have had some. A retained value outlasts its message anyway, and a command with QoS 0 is
/// meant to expire.
fn note_undelivered(ledger: &mut Ledger, batch: &Batch, lost: u64, offset: u64) {
    if lost > 0 {
        ledger.undelivered.add_command(offset - lost..offset, None, &ledger.leaf_links);
    }
    let data = batch.message.as_ref().and_then(|message| message.content.data());
    let Some(data) = data.filter(|data| !data.is_retained) else { return };
    for value in data.values().filter(|value| value.qos != 0 && leaf::is_downward(value.subject)) {
        let scope = leaf_scope(value.subject);
        ledger.undelivered.add_command(offset..offset + u64::from(batch.messages), scope, &ledger.leaf_links);
    }
}

/// Returns the scope of the leaf that a command is for, or `None` if the command is for all leaves.
fn leaf_scope(subject: &str) -> Option<u32> {
    (leaf::scope(subject) != leaf::ALL).then(|| scope_hash(subject))
}

/// Returns whether a batch was written before this hub's latest restore or after it, if that is known.
fn side_of_restore(room: &Room, batch: &Batch, shared: &Shared) -> Option<Side> {
    let restored = shared.log.leaf_links(room)?.restored?;
    if batch.is_own() {
        return Some(Side::After);
    }
    let is_own = batch.author == shared.membership.local();
    let is_first_start = shared.log.ledger_id(room)? == restored.start;
    let shown_ms = batch.time.shown_ms(batch.lead);
    // The steady clock stands still while the hub is off, so what members wrote then seems too old.
    let may_precede = is_own || is_first_start || shown_ms < restored.time_ms;
    let seems_earlier = shared.clocks.probable_time(batch.written, shown_ms) <= restored.steady;
    if (is_own && is_first_start) || (may_precede && seems_earlier) {
        return Some(Side::Before);
    }
    batch.written.is_exact.then_some(Side::After)
}

/// Whether commands from before this hub's restore follow one from after it for the same leaf. Without the restore,
/// the leaf would have got them first, whoever their author is. Records the leaves of commands from after it.
fn crosses_restore(ledger: &mut Ledger, data: &Data, side: Option<Side>) -> bool {
    let mut follows_new_command = false;
    for value in data.values().filter(|value| leaf::is_downward(value.subject)) {
        for link in ledger.leaf_links.addressed(leaf_scope(value.subject)) {
            follows_new_command |= link.has_new_command;
            link.has_new_command |= side == Some(Side::After);
        }
    }
    follows_new_command && side == Some(Side::Before)
}

/// Whether a batch with commands has arrived after later messages of its author. `is_own` is whether that is this
/// hub, whose latest command is then recorded.
fn is_out_of_order(ledger: &mut Ledger, appended: &Appended, is_own: bool) -> bool {
    let batch = &appended.batch;
    let SequenceNumber { run, number } = batch.place;
    // The order of messages without a number is not promised.
    let mut is_late = appended.is_late && run != 0;
    if is_own && ledger.leaf_links.restored.is_some() {
        // A restored hub signs its leaves' readings before the members return its commands, and its runs from before
        // the restore can seem later than the present one. So only the order of its commands counts.
        let latest = ledger.leaf_links.own_command;
        let precedes_latest = if latest.run == run {
            number < latest.number
        } else {
            ledger
                .run_order
                .may_precede(author_of(&batch.author), run, latest.run)
                .unwrap_or(run < latest.run)
        };
        is_late &= !batch.is_own() && precedes_latest;
    }
    if is_own && !is_late {
        ledger.leaf_links.own_command = Source { run, number, ..Source::default() };
    }
    is_late
}

/// Records whether the commands of a batch are late, and so must not be sent.
fn note_lateness(ledger: &mut Ledger, batch: &Batch, offset: u64, is_late: bool) {
    let Ledger { leaf_links, undelivered, .. } = ledger;
    if is_late {
        let end = offset + u64::from(batch.messages);
        leaf_links
            .late
            .get_or_insert_default()
            .on_late(offset, end, &|offsets| undelivered.has_command_at(&offsets));
    } else if let Some(late) = &mut leaf_links.late {
        late.on_timely();
    }
}

/// Records how long a command with QoS 0 was on its way from its author to this hub.
fn note_delay(index: &mut Index, room: &Room, batch: &Batch, offset: u64, shared: &Shared) {
    let Some(data) = batch.message.as_ref().and_then(|message| message.content.data()) else { return };
    let has_qos_0_command = data.values().any(|value| value.qos == 0 && leaf::is_downward(value.subject));
    if has_qos_0_command {
        let now = shared.clocks.steady();
        // `age_of` includes the time on the way, which the batch's own dating may lack.
        let delay = shared.log.age_of(room, batch, &shared.clocks).saturating_sub(batch.written.age(now));
        index.add_delay(offset, delay, now);
    }
}

/// Returns the messages of an entry that are for the far end. A batch mixes subjects, so each message is
/// checked.
fn messages_of(far: &FarEnd, entry: &Entry, shared: &Shared) -> Vec<BridgedMessage> {
    let mut messages = Vec::new();
    let first = entry.offsets().start;
    let batch = decode(&far.room, entry, shared).filter(|batch| !shared.membership.is_from_shut_out(batch));
    let Some(batch) = batch else { return messages };
    let message = batch.message.as_ref().filter(|message| !message.content.is_chat());
    let Some(data) = message.and_then(|message| message.content.data()) else { return messages };
    // The offset of the subject's current value, if that is another one.
    let winner = if data.is_retained {
        shared.log.history().standing(&far.room, entry.subject, &entry.id).winner_offset
    } else {
        None
    };
    // Skip this value if it comes after the winner, since the far end must end up with the winner. Skip a large
    // one in any case, since its payload may be gone.
    if winner.is_some_and(|winner| winner <= first || data.is_large()) {
        return messages;
    }
    // A restored leaf has to drop a value that a member has replaced, but may not read the member's.
    let is_of_member = message.is_some_and(|message| message.taken_ms.is_none());
    if far.gets_own_values && is_of_member && leaf::scope(data.subject.as_str()) == far.name {
        return vec![BridgedMessage {
            subject: data.subject.as_str().into(),
            end: first + 1,
            is_retained: true,
            voucher: Some(Voucher::default()),
            ..BridgedMessage::default()
        }];
    }
    for (index, value) in (0u32..).zip(data.values()) {
        if let Some(subject) = far.subject_on_wire(value.subject, has_crossed(&batch, shared)) {
            let mut message = BridgedMessage {
                subject: subject.into(),
                end: first + u64::from(index) + 1,
                age_ms: age_ms(entry, shared),
                ..BridgedMessage::from_value(value, data)
            };
            if data.is_retained && !far.is_hub() {
                message.voucher = voucher_of(&far.room, entry, &batch, shared);
            } else {
                message.source = source_of(&far.room, entry, index, shared);
                message.is_replaced = winner.is_some();
                message.may_be_forgotten = may_be_forgotten(far, entry, shared);
            }
            messages.push(message);
        }
    }
    messages
}

/// Whether a leaf [has a partial record](LinkProgress::has_partial_record), and an entry was written before this
/// hub's latest restore.
fn may_be_forgotten(far: &FarEnd, entry: &Entry, shared: &Shared) -> bool {
    let Some(links) = shared.log.leaf_links(&far.room) else { return false };
    let Some((restored, progress)) = links.restored.zip(links.get(far.peer)) else { return false };
    // An inexact age lacks the time for which some node was off, so the wall clocks count too.
    let is_earlier_by_wall_clocks = !entry.said.is_exact && entry.shown_ms() < restored.time_ms;
    progress.has_partial_record && (entry.said.at <= restored.steady || is_earlier_by_wall_clocks)
}

/// Returns the source of the message at `index` within an entry, if its author numbers its messages.
fn source_of(room: &Room, entry: &Entry, index: u32, shared: &Shared) -> Option<Source> {
    let (author, run) = entry.run();
    let number = entry.place.after(index).number;
    // A leaf without a disk or a clock could begin two runs at the same time after their boots. The ID of its
    // log tells them apart.
    let boot = if shared.log.has_disk() { 0 } else { shared.log.ledger_id(room)? };
    (run != 0).then(|| Source { run, number, ..Source::default() }.bound_to(author ^ boot))
}

/// Returns the voucher that a leaf has stored with a setting, or the one that a hub has yet to complete.
fn voucher_of(room: &Room, entry: &Entry, batch: &Batch, shared: &Shared) -> Option<Voucher> {
    if shared.membership.leaf(room).is_some() {
        return Provenance::of(batch)?.voucher;
    }
    // A version that an envelope states is even.
    let version = entry.version.unless_void(shared.clocks.time()).0 & !1;
    Some(Voucher { version, ..Voucher::default() })
}

/// Returns the age of an entry. For an entry from before a restart the wall clock counts too, since only that
/// clock has run while the node was off.
fn age_ms(entry: &Entry, shared: &Shared) -> u64 {
    let is_from_before_restart = !entry.said.is_exact && Timestamp::from_ms(entry.shown_ms()).is_plausible();
    let wall_clock_age_ms =
        if is_from_before_restart { shared.clocks.time().ms().saturating_sub(entry.shown_ms()) } else { 0 };
    wall_clock_age_ms.max(entry.said.age(shared.clocks.steady()).as_millis() as u64)
}
