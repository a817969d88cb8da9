//! Converts a ledger to and from its form in the database. Each run is a row, and the other fields are
//! encoded in the room's `state`.

use prost::Message as _;
use warren_model::{Mask, dating::Steady};

use super::{Checkpoint, Counts, Ledger, link_progress::Moment, undelivered::Undelivered};
use crate::{
    limits,
    record::Write,
    run_order::RunOrder,
    runs::{Run, RunId},
};

/// The number of this node's earlier starts that are remembered, at 20 bytes each in every commit. Cursors
/// and checkpoints name a start by its ID, and stay valid for as long as that start is remembered.
const REMEMBERED_STARTS: usize = 64;

/// The stored form of a ledger, without its runs. Most fields are those of [`Ledger`].
#[derive(Clone, PartialEq, prost::Message)]
struct State {
    /// The ID, log length and number of changes of each start, the oldest first.
    #[prost(uint64, repeated, tag = "1")]
    starts: Vec<u64>,
    /// The neighbour, start ID and number of changes of each checkpoint.
    #[prost(uint64, repeated, tag = "2")]
    checkpoints: Vec<u64>,
    #[prost(sint64, optional, tag = "3")]
    joined: Option<i64>,
    #[prost(uint64, tag = "4")]
    joined_ms: u64,
    #[prost(uint64, tag = "5")]
    queued: u64,
    #[prost(uint64, tag = "6")]
    late_offset: u64,
    #[prost(bool, tag = "7")]
    is_public: bool,
    /// Whether the node has left the room. It is never read: it only makes a stop change the state, so that
    /// the database records for how long the node has run.
    #[prost(bool, tag = "8")]
    has_left: bool,
    #[prost(fixed64, repeated, tag = "9")]
    run_order: Vec<u64>,
    #[prost(message, optional, tag = "21")]
    unreadable: Option<super::unreadable::Unreadable>,
    #[prost(uint64, optional, tag = "10")]
    edit_search_from_ms: Option<u64>,
    #[prost(sint64, optional, tag = "11")]
    queued_since: Option<i64>,
    #[prost(message, required, tag = "12")]
    leaf_links: super::link_progress::LeafLinkStates,
    /// The length of the log for which `late_offset` is valid. An import extends the log without a ledger, in
    /// the order of its files, so any of its messages may be late. 0.4 did not record that.
    #[prost(uint64, tag = "13")]
    length: u64,
    #[prost(message, optional, tag = "14")]
    undelivered: Option<Undelivered>,
}

/// The fields of [`State`] that the database reads itself.
#[derive(Clone, PartialEq, prost::Message)]
struct UndeliveredOfState {
    #[prost(sint64, optional, tag = "11")]
    queued_since: Option<i64>,
    #[prost(message, required, tag = "14")]
    undelivered: Undelivered,
}

impl Ledger {
    /// Rebuilds a ledger from the database, with a new start ID. If `state` is unreadable, the cursors and
    /// checkpoints that name earlier starts are treated like those of another node.
    pub fn restore(counts: Counts, state: &[u8], runs: Vec<Run>) -> Self {
        let state = State::decode(state).unwrap_or_default();
        let mut ledger = Ledger::new();
        let (starts, _) = state.starts.as_chunks::<3>();
        let (older_starts, recent_starts) = starts.split_at(starts.len().saturating_sub(REMEMBERED_STARTS));
        // An older start is kept only while the progress of a link between a hub and a leaf refers to it.
        let needed = older_starts.iter().filter(|[id, ..]| state.leaf_links.needs_start(*id));
        for [id, length, changes] in needed.chain(recent_starts) {
            ledger.earlier_starts.push((*id, Counts { length: *length, changes: *changes }));
            // All starts share the upper 32 bits of their IDs. The lower half of the new ID stays random.
            ledger.id = *id >> 32 << 32 | u64::from(ledger.id as u32);
        }
        for [peer, id, changes] in state.checkpoints.as_chunks().0 {
            ledger
                .checkpoints
                .push((*peer, Checkpoint { id: *id, changes: *changes, ..Checkpoint::default() }));
        }
        // If the table of runs is full, the disk may have older runs that were not loaded.
        if runs.len() >= limits::RUNS {
            // 0 would mean that no run is missing from memory, so the value is at least 1.
            ledger.forgotten_end = runs.iter().map(|run| run.end_offset).min().unwrap_or_default().max(1);
        }
        for run in runs {
            ledger.merge(run);
        }
        // An imported history has no state. The node has been in the room at least since the latest imported
        // message.
        let is_imported = starts.is_empty();
        let latest_message =
            ledger.runs().map(|run| (run.last_written_at, run.time.ms())).max().unwrap_or((0, u64::MAX));
        let stored_joined = state.joined.map(|steady| (steady, state.joined_ms));
        let joined = stored_joined.or(is_imported.then_some(latest_message));
        // Messages that an import has added since the state was written may all be late.
        let late_offset = if state.length < counts.length { counts.length - 1 } else { state.late_offset };

        let mut ledger = Ledger {
            run_order: RunOrder::restore(&state.run_order, &ledger.beginnings()),
            edit_search_from_ms: state.edit_search_from_ms,
            unreadable: state.unreadable.unwrap_or_else(super::unreadable::Unreadable::unrecorded),
            counts,
            joined,
            queued: state.queued,
            leaf_links: state.leaf_links,
            queued_since: state.queued_since,
            late_offset,
            is_public: state.is_public,
            ..ledger
        };
        ledger.has_unsaved_deliveries =
            state.undelivered.is_none() && (ledger.queued > 0 || ledger.leaf_links.has_leaves());
        ledger.undelivered =
            state.undelivered.unwrap_or_else(|| Undelivered::derive(&ledger, !ledger.checkpoints.is_empty()));
        ledger
    }

    /// Recovers the hashes of subject prefixes in a restored ledger of a private room.
    pub fn remove_mask(&mut self, mask: Mask) {
        self.leaf_links.remove_mask(mask);
        self.undelivered.remove_mask(mask);
    }

    /// Returns the record of undelivered messages in a stored state.
    pub(crate) fn undelivered_of(state: &[u8]) -> Undelivered {
        UndeliveredOfState::decode(state).unwrap_or_default().undelivered
    }

    /// Returns [`Self::queued_since`] of a stored state.
    pub(crate) fn queued_since_of(state: &[u8]) -> Option<Steady> {
        UndeliveredOfState::decode(state).ok()?.queued_since
    }

    /// Whether a stored state is that of a public room.
    pub fn was_public(state: &[u8]) -> bool {
        State::decode(state).is_ok_and(|state| state.is_public)
    }

    /// Converts a stored state to a steady clock that is `by` milliseconds ahead.
    pub(crate) fn shift_state(bytes: &mut Vec<u8>, by: Steady) {
        if by != 0
            && let Ok(mut state) = State::decode(&bytes[..])
        {
            if let Some(undelivered) = &mut state.undelivered {
                undelivered.shift(by);
            }
            if let Some(unreadable) = &mut state.unreadable {
                unreadable.shift(by);
            }
            let [joined, queued_since] = [state.joined, state.queued_since].map(|time| Some(time? + by));
            *bytes = State { joined, queued_since, ..state }.encode_to_vec();
        }
    }

    /// Appends `later`, the ledger that the node has kept while the disk was away, to this restored ledger.
    /// The offsets and changes of `later` are shifted to follow the restored ones.
    pub fn append(&mut self, later: &Ledger) {
        let Counts { length, changes } = self.counts;
        for mut run in later.runs().cloned() {
            run.last_change += changes;
            run.end_offset += length;
            if let Some(part) = &mut run.since_join {
                part.offset += length;
            }
            if let Some(unseen) = &mut run.unseen {
                unseen.offset += length;
            }
            if self.get(run.id()).is_some() {
                run.unseen = None;
            }
            self.merge(run);
        }
        self.counts =
            Counts { length: length + later.counts.length, changes: changes + later.counts.changes };
        if later.late_offset > 0 {
            self.late_offset = length + later.late_offset;
        }
        self.floors.clone_from(&later.floors);
        if self.queued == 0 {
            self.undelivered.first_queued_ms = later.undelivered.first_queued_ms;
        }
        self.queued += later.queued;
        self.undelivered.append(&later.undelivered, length);
        self.has_unsaved_deliveries = true;
        // `leaf_links` tracks the links to leaves, the devices that reach the room through this node. No such
        // link runs without the disk, so the later messages were never searched for commands, the messages
        // that go to leaves. Assume a command for all leaves at the first such message.
        let all_leaves = None;
        let is_counted = false;
        self.leaf_links.on_command(length, all_leaves, is_counted);
        if self.leaf_links.has_leaves() {
            self.undelivered.add_command(length..self.counts.length, all_leaves, &self.leaf_links);
        }
        if let Some(late) = &mut self.leaf_links.late {
            late.on_timely();
        }
        self.leaf_links.sources.append(&later.leaf_links.sources);
        self.note_cuts(
            later.leaf_links.cut_run,
            later.leaf_links.restore_run,
            later.leaf_links.restored.map(|moment| Moment { length, ..moment }),
        );
        if let Some(prefixes) = &mut self.leaf_links.prefixes {
            prefixes.require_search(length..self.counts.length);
        }
        self.queued_since = self.queued_since.or(later.queued_since);
        self.joined = self.joined.or(later.joined);
        self.edit_search_from_ms =
            self.edit_search_from_ms.into_iter().chain(later.edit_search_from_ms).min();
        self.unreadable.append(&later.unreadable);
        self.is_ending = later.is_ending;
    }

    /// Marks every run as changed, so that it is written again, and neighbours compare it again.
    pub fn renew_runs(&mut self) {
        let mut runs: Vec<_> = self.runs.values_mut().collect();
        runs.sort_unstable_by_key(|run| run.last_change);
        for run in runs {
            self.counts.changes += 1;
            run.last_change = self.counts.changes;
        }
    }

    /// Returns the ID and the start time of each run, sorted by ID.
    fn beginnings(&self) -> Vec<(RunId, Steady)> {
        self.runs().map(|run| (run.id(), run.began)).collect()
    }

    /// Returns the writes that store what has changed since the ledger had the counts `since`.
    pub(crate) fn writes(&self, since: Counts, mask: Option<Mask>) -> impl Iterator<Item = Write> {
        let starts = self.earlier_starts.iter().copied().chain([(self.id, self.counts)]);
        let checkpoints = self.checkpoints.iter().filter(|(_, at)| !at.has_refused);
        let mut state = State {
            starts: starts.flat_map(|(id, counts)| [id, counts.length, counts.changes]).collect(),
            checkpoints: checkpoints.flat_map(|(peer, at)| [*peer, at.id, at.changes]).collect(),
            joined: self.joined.map(|(steady, _)| steady),
            joined_ms: self.joined.map_or(0, |(_, ms)| ms),
            queued: self.queued,
            leaf_links: self.leaf_links.clone(),
            queued_since: self.queued_since,
            undelivered: Some(self.undelivered.clone()),
            late_offset: self.late_offset,
            length: self.counts.length,
            is_public: self.is_public,
            has_left: self.is_ending,
            run_order: self.run_order.encode(&self.beginnings()),
            edit_search_from_ms: self.edit_search_from_ms,
            unreadable: Some(self.unreadable.clone()),
        };
        if let Some(mask) = mask {
            state.leaf_links.apply_mask(mask);
            if let Some(undelivered) = &mut state.undelivered {
                undelivered.apply_mask(mask);
            }
        }
        let Counts { length, changes } = self.counts;
        // A goodbye, which reports the end of a run, changes the run without taking an offset.
        let runs = self
            .runs
            .values()
            .filter(move |run| run.last_change > since.changes || run.end_offset >= since.length);
        runs.cloned()
            .map(|mut run| {
                // The nicknames in a private room are not written to the disk here.
                if !self.is_public {
                    run.nick = None;
                }
                Write::Run(run)
            })
            .chain([Write::Counts { length, changes, state: state.encode_to_vec() }])
    }
}
