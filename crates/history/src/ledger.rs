//! The ledger of a room records which messages of each [run](Run) have arrived, and how far this node has
//! read its neighbours' ledgers.
//!
//! A ledger counts the messages that arrive (its *changes*), and the messages that are appended to the room's
//! log (its offsets). Neighbours and readers remember those counts, and later continue from there. A crash or
//! a restored backup sets the counts back. So each start of the node has an ID, and a ledger knows the final
//! counts of earlier starts.
//!
//! The ledger does no I/O. Its owner is the room's `Order`, which holds each batch until its author's earlier
//! messages have arrived or are given up.

mod late_commands;
pub(crate) mod link_progress;
pub(crate) mod prefixes;
pub(crate) mod readings;
pub(crate) mod sources;
mod stored;
#[cfg(test)]
mod tests;
pub(crate) mod undelivered;
pub(crate) mod unreadable;

use libp2p::PeerId;
use warren_base::{accounts::Account, flat::FlatMap};
use warren_gossip::internal::spans::{SequenceNumber, Span};
use warren_model::{
    Timestamp,
    batch::{Appended, Batch},
    cursor::{Author, author_of},
    dating::{Steady, millis},
};

use crate::{
    Entry,
    floors::Floors,
    limits::{self, GOSSIP_SPREAD_TIME},
    query::Found,
    run_order::RunOrder,
    runs::{End, PartSinceJoin, Run, RunId},
};

/// Maximum number of neighbours in a room whose checkpoints are kept. With any other neighbour, all runs are
/// compared.
const MAX_CHECKPOINTS: usize = 32;

/// The record of which messages of each run have arrived in one room.
#[derive(Debug, Default)]
pub struct Ledger {
    runs: FlatMap<RunId, Box<Run>>,
    /// The order in which each author has begun its runs.
    pub run_order: RunOrder,
    /// The ID of this start of the node. Its upper half is the same at all starts, and its lowest two bits
    /// are 0, since a reader's cursor stores a tag in them.
    pub id: u64,
    pub counts: Counts,
    /// The ID and the final counts of each earlier start, the oldest first.
    earlier_starts: Vec<(u64, Counts)>,
    /// One checkpoint for each neighbour, the most recently updated one last.
    checkpoints: Vec<(Author, Checkpoint)>,
    /// When this node first joined the room to stay, and not only for a client's visit. The first value
    /// counts the milliseconds for which this node has been running, and the second those since 1970.
    pub joined: Option<(Steady, u64)>,
    /// Whether the room was public at the time of `joined`.
    pub is_public: bool,
    /// The number of this node's messages that no other member has yet.
    pub queued: u64,
    /// When a client queued the first of those messages.
    pub queued_since: Option<Steady>,
    /// The messages that age must not delete.
    pub undelivered: undelivered::Undelivered,
    /// Whether the disk may still have an outdated copy of `undelivered`. A delivery causes no commit of its
    /// own, to spare the flash.
    pub has_unsaved_deliveries: bool,
    /// The offset of the latest message that arrived after later messages of its author.
    pub late_offset: u64,
    /// The greatest [`Run::end_offset`] of the runs that are no longer in memory.
    pub forgotten_end: u64,
    /// The floors of the runs that the disk has forgotten. It is a copy, which each answer from the disk
    /// replaces.
    pub disk_floors: Floors,
    /// The floors of the runs that were dropped from memory while the node had no working disk.
    floors: Floors,
    /// The fetched messages that this node could not read.
    pub unreadable: unreadable::Unreadable,
    /// Set while the history has yet to be searched for edits of deleted messages. It is the time at which
    /// that search has to begin, in the milliseconds that readers are shown as a message's time.
    pub edit_search_from_ms: Option<u64>,
    /// The state of the links between a hub and its leaves, the devices that reach the room only through it.
    pub leaf_links: link_progress::LeafLinkStates,
    /// How many runs remained after the latest [`Self::prune`].
    runs_after_prune: usize,
    /// Whether the node is leaving the room. Batches that are released meanwhile get no offset, and are
    /// appended when the node is back.
    pub is_ending: bool,
}

/// The two counters of a ledger.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The length of the log: the number of messages that were appended or given up.
    pub length: u64,
    /// The ledger's count of changes to runs, which rises with each numbered message that arrives.
    pub changes: u64,
}

/// A position in a neighbour's ledger: this node has fetched all that it wants of the first `changes`
/// changes. `id` is the ID of the neighbour's start.
#[derive(Clone, Copy, Debug, Default)]
pub struct Checkpoint {
    pub id: u64,
    pub changes: u64,
    /// When it fetches the runs after this checkpoint, this node wants no messages up to this timestamp.
    pub after: Timestamp,
    /// Whether this node has refused readings that the neighbour has written, and so must not confirm them. Such a
    /// checkpoint is not stored, so the next start finds those readings again.
    pub has_refused: bool,
}

impl Ledger {
    pub fn new() -> Self {
        Ledger { id: fastrand::u64(1 << 32..) & !0b11, ..Ledger::default() }
    }

    pub fn get(&self, id: RunId) -> Option<&Run> {
        self.runs.get(&id).map(|run| &**run)
    }

    /// Whether this run's message at `offset` came late: a later run of the same author has appended
    /// messages, and all of them before `offset`. No message after `late_offset` came late.
    pub fn was_overtaken(&self, (author, run): RunId, offset: u64) -> bool {
        let was_appended_before = |later_run| {
            self.get((author, later_run))
                .is_some_and(|later| later.end_offset <= offset && later.next_number > 0)
        };
        offset <= self.late_offset && self.run_order.after((author, run)).any(was_appended_before)
    }

    /// The runs in memory, sorted by author and run.
    pub fn runs(&self) -> impl Iterator<Item = &Run> {
        self.runs.values().map(|run| &**run)
    }

    pub fn run_count(&self) -> usize {
        self.runs.len()
    }

    /// Whether the message with this run and number has arrived.
    pub fn has(&self, author: Author, first: SequenceNumber) -> bool {
        self.get((author, first.run))
            .is_some_and(|run| run.received_messages.missing(Span { first, messages: 1 }) == 0)
    }

    /// Returns the time before which message `number` of a run may be a duplicate, because this node has
    /// forgotten the run, or `Steady::MIN` if there is no such time. If a forgotten run has continued, and so
    /// has a new record, the floor applies only to the messages before the first one in that record.
    pub fn floor(&self, id: RunId, number: u32) -> Steady {
        let Some(last_written_at) =
            self.floors.until_message(id, number).max(self.disk_floors.until_message(id, number))
        else {
            return Steady::MIN;
        };
        let first_span = self.get(id).and_then(|run| run.received_messages.iter().next());
        if first_span.is_some_and(|span| number >= span.first.number) {
            return Steady::MIN;
        }
        // A neighbour may have received the message a moment later than this node.
        last_written_at.saturating_add(millis(GOSSIP_SPREAD_TIME))
    }

    /// Returns the number after the last message that has arrived of a forgotten run. With `None`, the messages
    /// below the [floor](Self::floor) may never have arrived.
    pub fn end_of_forgotten(&self, id: RunId) -> Option<u32> {
        self.floors.end_of(id).max(self.disk_floors.end_of(id))
    }

    /// Records the arrival of a numbered message.
    pub fn add(&mut self, batch: &Batch, entry: &Entry) {
        let _entered = Account::History.enter();
        self.counts.changes += 1;
        let changes = self.counts.changes;
        self.run_of(batch).add(entry, changes);
    }

    /// Counts a change of a run, so that neighbours look at the run again.
    pub fn mark_changed(&mut self, id: RunId) {
        if let Some(run) = self.runs.get_mut(&id) {
            self.counts.changes += 1;
            run.last_change = self.counts.changes;
        }
    }

    /// Merges a run that was read from the disk into the runs in memory.
    pub fn merge(&mut self, run: Run) {
        let _entered = Account::History.enter();
        match self.runs.get_mut(&run.id()) {
            Some(known) => known.merge(&run),
            None => self.runs.insert(run.id(), Box::new(run)),
        }
    }

    /// Extends the log by `count` offsets, and returns the first of them.
    pub fn take_offsets(&mut self, count: u32) -> u64 {
        let first = self.counts.length;
        self.counts.length += u64::from(count);
        first
    }

    /// Assigns an offset to a batch that the ordering stage has released, and advances the batch's run. Lost
    /// messages take offsets too.
    pub fn assign_offset(&mut self, mut appended: Appended) -> Appended {
        debug_assert!(appended.offset.is_none(), "a post gets its offset once");
        if self.is_ending {
            return appended;
        }
        let batch = &appended.batch;
        // The messages that were lost before the batch take the offsets from `first_offset` to `offset`.
        let first_offset = self.take_offsets(appended.lost_offsets());
        let offset = self.take_offsets(if batch.message.is_some() { batch.messages } else { 0 });
        if appended.is_late && batch.messages > 0 {
            self.late_offset = offset;
        }
        let next = batch.place.after(batch.messages);
        let length = self.counts.length;
        let is_numbered = next.run != 0;
        // `is_cut` means that the author has crashed during the run, which is recorded even if the run has no
        // message.
        if is_numbered && (next.number > 0 || batch.is_cut) {
            let run = self.run_of(batch);
            // `since_join` marks the part of a run that was written while this node was in the room, so that
            // missing messages of it count as lost.
            let has_taken_offsets = length > first_offset;
            if has_taken_offsets && (appended.was_listening || !batch.is_earlier()) {
                let number = batch.place.before(appended.gap).number.max(run.next_number);
                let part = run.since_join.get_or_insert(PartSinceJoin {
                    offset: first_offset,
                    number,
                    written_until: appended.written_by,
                });
                part.written_until = part.written_until.max(appended.written_by);
            }
            run.note_unseen_start(&appended, first_offset);
            run.next_number = run.next_number.max(next.number);
            run.end_offset = length;
            run.nick = batch.nick.clone();
            run.time = run.time.max(batch.time);
            run.last_written_at = run.last_written_at.max(batch.written.at);
            run.received_messages.close_holes(run.next_number);
            if batch.is_goodbye {
                run.end = if batch.is_cut { End::Unknown } else { End::Known };
            }
        }
        appended.offset = Some(offset);
        appended
    }

    /// Returns the current counts if `id` names this start of the node, or the final counts of an earlier
    /// start.
    pub fn counts_of(&self, id: u64) -> Option<Counts> {
        let earlier = self.earlier_starts.iter().find(|(other, _)| *other == id).map(|(_, counts)| *counts);
        earlier.or((id == self.id).then_some(self.counts))
    }

    pub fn checkpoint(&self, peer: &PeerId) -> Option<Checkpoint> {
        self.checkpoints
            .iter()
            .find(|(other, _)| *other == author_of(peer))
            .map(|(_, checkpoint)| *checkpoint)
    }

    /// Stores a neighbour's checkpoint. `None` removes it, for a peer that does not compare by numbers.
    pub fn set_checkpoint(&mut self, peer: &PeerId, checkpoint: Option<Checkpoint>) {
        self.checkpoints.retain(|(other, _)| *other != author_of(peer));
        if let Some(checkpoint) = checkpoint {
            self.checkpoints.push((author_of(peer), checkpoint));
        }
        if self.checkpoints.len() > MAX_CHECKPOINTS {
            self.checkpoints.remove(0);
        }
    }

    /// Resets all checkpoints, so that the next exchanges cover all runs of the neighbours again.
    pub fn rewind_checkpoints(&mut self) {
        for (_, checkpoint) in &mut self.checkpoints {
            *checkpoint = Checkpoint::default();
        }
    }

    /// Answers [`Query::Changed`](super::query::Query::Changed): returns a page of the runs that have changed
    /// after the count `after`, and were last written at or after `since`. If more runs remain, the result's
    /// `continues_at` is `Some`, with a timestamp that has no meaning.
    pub fn changed(&self, after: u64, since: Steady) -> Found {
        let changed = || self.runs().filter(|run| run.last_change > after && run.last_written_at >= since);
        let mut change_counts: Vec<u64> = changed().map(|run| run.last_change).collect();
        let has_more = change_counts.len() > limits::QUERY_RUNS;
        let first_change_of_next_page = if has_more {
            change_counts.sort_unstable();
            change_counts[limits::QUERY_RUNS]
        } else {
            u64::MAX
        };
        let runs = changed().filter(|run| run.last_change < first_change_of_next_page).cloned().collect();
        Found { runs, continues_at: has_more.then(Timestamp::default), ..Found::default() }
    }

    /// Whether there are enough runs to justify [`Self::prune`], which scans all runs and all messages. They
    /// have to exceed the limit, or what remained the last time, by an eighth.
    pub fn should_prune(&self) -> bool {
        self.runs.len() > self.runs_after_prune.max(limits::RUNS) / 8 * 9
    }

    /// Drops the runs beyond `limits::RUNS` that end earliest in the log, except the `needed` ones. Returns
    /// when the latest dropped message was written. With `is_stored`, the disk still has the runs, so they
    /// need no floor.
    pub fn prune(&mut self, needed: &mut dyn Iterator<Item = RunId>, is_stored: bool) -> Steady {
        let ids: Vec<RunId> = self.runs.keys().copied().collect();
        let mut is_needed = vec![false; ids.len()];
        for id in needed {
            if let Ok(at) = ids.binary_search(&id) {
                is_needed[at] = true;
            }
        }
        let mut end_offsets: Vec<u64> = self.runs().map(|run| run.end_offset).collect();
        let Some(surplus) = end_offsets.len().checked_sub(limits::RUNS) else { return Steady::MIN };
        end_offsets.sort_unstable();
        let max_dropped_end = end_offsets[surplus];
        let mut is_needed = is_needed.into_iter();
        let mut last_written = Steady::MIN;
        self.runs.retain(|_, run| {
            let stays = is_needed.next() == Some(true) || run.end_offset > max_dropped_end;
            if !stays {
                last_written = last_written.max(run.last_written_at);
                self.forgotten_end = self.forgotten_end.max(run.end_offset);
                let has_messages = run.received_messages.iter().next().is_some();
                if !is_stored && has_messages {
                    self.floors.raise_to_run(run);
                }
            }
            stays
        });
        self.runs_after_prune = self.runs.len();
        last_written
    }

    /// Returns the record of a batch's run, and creates it if necessary.
    fn run_of(&mut self, batch: &Batch) -> &mut Run {
        // Runs take their bytes from `--keep-bytes`, as messages do.
        let _entered = Account::History.enter();
        let new = Run { began: batch.began(), ..Run::new(batch.author, batch.place.run, batch.written.at) };
        self.runs.get_or_insert(new.id(), Box::new(new))
    }
}
