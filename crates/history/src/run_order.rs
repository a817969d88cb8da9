//! Works out the order in which each author has begun its runs, so that the messages of an earlier run are
//! delivered first. Each room has one `RunOrder`.
//!
//! A run's ID is the timestamp of its beginning, so IDs can be in any order once an author's clock or state
//! was set back. The author's endings, in which its batches name the runs that came before, therefore decide
//! first. Then the ages of the runs decide, and last the IDs. A message travels with its age, to which each
//! node adds the time for which it has held the message. The age is *exact* if none of them has restarted
//! meanwhile.
//!
//! For example, an author begins a run with the ID 900, restarts with its clock set back, and begins one with
//! the ID 400. By their IDs, 400 would come first. But the batches of 400 name 900 as ended, so 900 comes
//! first. Without that ending, the greater age of 900 would show the same.

use std::ops::Range;

use warren_model::{
    Timestamp,
    batch::Batch,
    cursor::{Author, author_of},
    dating::{Steady, millis},
    limits::{CLOCK_SET_BACK, CLOCKS_AGREE},
};

use crate::{
    limits::{self, GOSSIP_SPREAD_TIME},
    runs::RunId,
};

/// Maximum number of runs of one author whose order a node knows, at 48 bytes each. Each start of the author
/// takes two (an empty run, and the one that its first message begins), and its endings name eight.
const ORDERED_RUNS: usize = 32;

/// Maximum number of 8-byte words for the stored order of runs whose IDs are misleading. Each commit to the
/// database writes them, so they are kept no larger than the summary of forgotten runs in `floors.rs`.
const STORED_ORDER_WORDS: usize = 256;

/// The order of the latest runs of a room's authors.
#[derive(Debug, Default)]
pub struct RunOrder {
    /// Sorted by author, and each author's earliest run first.
    runs: Vec<RunTimes>,
    /// Whether a [`Self::rank`] may have changed since [`Self::take_has_changed`].
    has_changed: bool,
}

/// The evidence about when one run took place.
#[derive(Clone, Copy, Debug)]
struct RunTimes {
    author: Author,
    run: u64,
    /// The run began no later than this. An age can only be too low, since no node counts the time for which
    /// it is off.
    began: Steady,
    /// Whether `began` was computed from an exact age.
    is_exact: bool,
    /// The run lasted at least until this time. `Steady::MIN` unless a batch with an exact age has shown that
    /// the run has messages.
    active_until: Steady,
    /// The ID of the next run according to the author's endings, or 0.
    successor: u64,
    /// When the run began by the author's clock, in milliseconds since 1970. `None` unless another clock has
    /// confirmed the author's.
    began_by_author_ms: Option<i64>,
    /// Whether the run was restored from the disk. This node has then been off since `began`, so the run is
    /// older than it seems.
    is_stored: bool,
    /// Whether this node has received batches of the run live, and not from a history. If so, it would
    /// probably have heard of any older run by then, so a run that turns up later is likely to be newer.
    was_live: bool,
}

/// Evidence that one run precedes another, the weakest first. IDs are no evidence: they only give a new run
/// its first position.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Evidence {
    /// The run seems older, by ages that may be too low.
    Age,
    /// An exact age shows that the other run was still active after this one had begun.
    ExactAge,
    /// The author's endings name the other run as this one's successor.
    Ending,
}

impl RunOrder {
    /// Rebuilds the order after a restart. `words` come from [`Self::encode`]. `stored` has the ID and the
    /// beginning of each run on the disk, sorted by ID.
    pub fn restore(mut words: &[u64], stored: &[(RunId, Steady)]) -> Self {
        let mut order = RunOrder::default();
        for &(id, began) in stored {
            let known = order.indices_of(id.0);
            // warren 0.4 stored no order, so the order of IDs is trusted only as far as the ages agree with
            // it. Where they disagree, the author's runs with lower IDs are left out.
            if order.runs[known.clone()].last().is_some_and(|last| last.began > began) {
                order.runs.drain(known);
            }
            order.insert(order.runs.len(), RunTimes::stored(id, began));
        }
        // A stored order replaces the one that the IDs gave.
        while let [author, count, rest @ ..] = words
            && let Some((runs, rest)) = rest.split_at_checked(*count as usize)
        {
            order.runs.drain(order.indices_of(*author));
            for run in runs {
                if let Some(&(id, began)) = stored.iter().find(|(id, _)| *id == (*author, *run)) {
                    order.insert(order.indices_of(*author).end, RunTimes::stored(id, began));
                }
            }
            words = rest;
        }
        order
    }

    /// Encodes the order as a list of author, number of runs, and run IDs. An author is left out if IDs and
    /// ages both give the right order.
    pub fn encode(&self, stored: &[(RunId, Steady)]) -> Vec<u64> {
        let mut words = Vec::new();
        for known in self.runs.chunk_by(|one, other| one.author == other.author) {
            let author = known[0].author;
            let author_start = stored.partition_point(|((other, _), _)| *other < author);
            let author_end = stored.partition_point(|((other, _), _)| *other <= author);
            let stored = &stored[author_start..author_end];
            let is_stored = |run: &u64| stored.binary_search_by_key(run, |(id, _)| id.1).is_ok();
            let runs: Vec<_> = known.iter().map(|known| known.run).filter(is_stored).collect();
            let is_order_implied = runs.is_sorted() && stored.is_sorted_by_key(|(_, began)| began);
            if !is_order_implied && words.len() + runs.len() < STORED_ORDER_WORDS {
                words.extend([author, runs.len() as u64]);
                words.extend(runs);
            }
        }
        words
    }

    /// Updates the times and the position of a batch's run from the age of the batch.
    fn note_batch(&mut self, batch: &Batch) {
        let new = RunTimes::from_batch(batch);
        if new.run == 0 {
            return;
        }
        match self.position((new.author, new.run)) {
            Some(at) => self.runs[at].merge(new),
            None => self.insert(self.index_for(&new), new),
        }
        self.sort_if_contradicted((new.author, new.run));
    }

    /// Links each run that a batch names as ended to its successor. `goodbyes` has a batch without messages
    /// for each of those runs, the earliest first.
    pub fn note_endings(&mut self, batch: &Batch, goodbyes: &[Batch]) {
        let author = author_of(&batch.author);
        let mut successor = batch.place.run;
        self.note_batch(batch);
        for goodbye in goodbyes.iter().rev() {
            self.note_batch(goodbye);
            let run = goodbye.place.run;
            let Some(at) = self.position((author, run)) else { return };
            // An author's first message begins a new run, so a batch from before that message is in a run
            // that stays empty. Such a run does not replace a known successor that has messages.
            let is_successor_empty =
                successor == batch.place.run && batch.place.after(batch.messages).number == 0;
            let known_successor = self.position((author, self.runs[at].successor));
            let known_successor_has_messages =
                known_successor.is_some_and(|index| self.runs[index].active_until != Steady::MIN);
            if !(is_successor_empty && known_successor_has_messages) {
                self.runs[at].successor = successor;
            }
            successor = run;
            self.sort_if_contradicted((author, run));
        }
    }

    /// Sorts an author's runs again if there is evidence against the position of the run `id`.
    fn sort_if_contradicted(&mut self, id: RunId) {
        let Range { start, end } = self.indices_of(id.0);
        let Some(at) = self.position(id) else { return };
        let runs = &self.runs;
        let run = &self.runs[at];
        let is_contradicted = runs[start..at].iter().any(|before| run.evidence_to_precede(before).is_some())
            || runs[at + 1..end].iter().any(|behind| behind.evidence_to_precede(run).is_some());
        if !is_contradicted {
            return;
        }
        // A selection sort. Evidence can be contradictory, so each step picks the run that has the weakest
        // evidence against being next.
        for next in start..end {
            let unsorted = &self.runs[next..end];
            // The strongest evidence that another unsorted run precedes the one at this index.
            let objection = |at: &usize| {
                unsorted.iter().filter_map(|other| other.evidence_to_precede(&unsorted[*at])).max()
            };
            let unopposed = (0..unsorted.len()).find(|at| objection(at).is_none());
            let chosen = unopposed.or_else(|| (0..unsorted.len()).min_by_key(objection));
            // The run at index 0 is in its place already.
            if let Some(chosen @ 1..) = chosen {
                let run = self.runs.remove(next + chosen);
                self.runs.insert(next, run);
                self.has_changed = true;
            }
        }
    }

    /// Whether an author began `run` before `other`. `None` if one of them is unknown.
    pub fn precedes(&self, author: Author, run: u64, other: u64) -> Option<bool> {
        Some(self.position((author, run))? < self.position((author, other))?)
    }

    /// Like [`Self::precedes`], but true in both directions if there is no evidence for the order of the two
    /// runs.
    pub fn may_precede(&self, author: Author, run: u64, other: u64) -> Option<bool> {
        let at = self.position((author, run))?;
        let other_at = self.position((author, other))?;
        Some(at < other_at || self.runs[other_at].is_order_uncertain(&self.runs[at]))
    }

    /// Returns the runs that an author has begun after a known run.
    pub fn after(&self, (author, run): RunId) -> impl Iterator<Item = u64> {
        self.runs[self.indices_of(author)]
            .iter()
            .map(|known| known.run)
            .skip_while(move |known| *known != run)
            .skip(1)
    }

    /// Returns when the successor of a run began, if the author's endings name a successor.
    pub fn successor_began(&self, id: RunId) -> Option<Steady> {
        let successor = self.runs[self.position(id)?].successor;
        Some(self.runs[self.position((id.0, successor))?].began)
    }

    /// Returns a key that sorts the runs of one author. Unknown runs are sorted by their IDs.
    pub fn rank(&self, (author, run): RunId) -> (u64, isize) {
        let onwards = self.runs[self.indices_of(author)].iter().skip_while(|known| known.run != run);
        // A run ranks by the lowest ID among itself and the later runs, and then by its distance before that
        // run. For example, runs with the IDs 9, 4 and 5, in that order, rank (4, -1), (4, 0) and (5, 0).
        let lowest = onwards.zip(0..).map(|(known, distance): (_, isize)| (known.run, -distance)).min();
        lowest.unwrap_or((run, 0))
    }

    /// Returns whether anything that is sorted by [`Self::rank`] has to be sorted again, and clears that
    /// flag.
    pub fn take_has_changed(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    /// Returns the indices of an author's runs.
    fn indices_of(&self, author: Author) -> Range<usize> {
        let start = self.runs.partition_point(|known| known.author < author);
        start..start + self.runs[start..].iter().take_while(|known| known.author == author).count()
    }

    fn position(&self, (author, run): RunId) -> Option<usize> {
        self.indices_of(author).rfind(|at| self.runs[*at].run == run)
    }

    /// Returns the index for a new run: just after the author's last run that seems earlier.
    fn index_for(&self, new: &RunTimes) -> usize {
        let Range { start, end } = self.indices_of(new.author);
        (start..end).rfind(|at| self.runs[*at].seems_earlier(new)).map_or(start, |at| at + 1)
    }

    /// Inserts a run. If the author or the room then has too many, an old run is forgotten.
    fn insert(&mut self, at: usize, new: RunTimes) {
        self.runs.insert(at, new);
        self.note_rank_change(new.author);
        let author_indices = self.indices_of(new.author);
        if author_indices.len() > ORDERED_RUNS {
            self.runs.remove(author_indices.start);
        } else if self.runs.len() >= limits::RUNS {
            let of_other_authors = (0..self.runs.len()).filter(|at| !author_indices.contains(at));
            if let Some(oldest) = of_other_authors.min_by_key(|at| self.runs[*at].latest_known_time()) {
                self.note_rank_change(self.runs[oldest].author);
                self.runs.remove(oldest);
            }
        }
        debug_assert!(self.runs.is_sorted_by_key(|known| known.author));
    }

    /// Notes that adding or removing a run may change an author's ranks. While the author's IDs are in order,
    /// each rank is just the run's ID, and so cannot change.
    fn note_rank_change(&mut self, author: Author) {
        self.has_changed |= !self.runs[self.indices_of(author)].is_sorted_by_key(|known| known.run);
    }
}

impl RunTimes {
    /// Returns what a batch shows about its run.
    fn from_batch(batch: &Batch) -> Self {
        let has_messages = batch.place.after(batch.messages).number > 0;
        RunTimes {
            active_until: if batch.written.is_exact && has_messages { batch.written.at } else { Steady::MIN },
            began_by_author_ms: batch
                .written
                .is_shown_time_trusted
                .then(|| batch.time.shown_ms(batch.lead).cast_signed() - batch.run_age),
            is_exact: batch.written.is_exact,
            is_stored: false,
            was_live: !batch.is_earlier(),
            ..RunTimes::stored((author_of(&batch.author), batch.place.run), batch.began())
        }
    }

    fn stored((author, run): RunId, began: Steady) -> Self {
        RunTimes {
            author,
            run,
            began,
            active_until: Steady::MIN,
            successor: 0,
            began_by_author_ms: None,
            is_exact: false,
            is_stored: true,
            was_live: false,
        }
    }

    fn merge(&mut self, other: RunTimes) {
        // An age that is not exact may have come from a wrong clock.
        self.began = match (self.is_exact, other.is_exact) {
            (true, false) => self.began,
            (false, true) => other.began,
            _ => self.began.min(other.began),
        };
        self.active_until = self.active_until.max(other.active_until);
        self.is_exact |= other.is_exact;
        self.was_live |= other.was_live;
        if let (Some(own_ms), Some(other_ms)) = (self.began_by_author_ms, other.began_by_author_ms) {
            self.began_by_author_ms = Some(own_ms.min(other_ms));
        }
    }

    fn latest_known_time(&self) -> Steady {
        self.began.max(self.active_until)
    }

    /// Whether this run was still active after `other` had begun. It allows a margin, because an exact age
    /// leaves out the time for which a batch was in transit.
    fn was_active_after(&self, other: &RunTimes) -> bool {
        let transit_margin = if self.shares_clock(other) { CLOCKS_AGREE } else { GOSSIP_SPREAD_TIME };
        self.active_until > other.began.saturating_add(millis(transit_margin))
    }

    /// Whether this run is older than another by their ages, and the ages are more trustworthy than the IDs.
    fn seems_older(&self, other: &RunTimes) -> bool {
        // `other` may be older than it seems: if it comes from the disk, or if only its age is inexact, since
        // the member that reported it may have been off. The inexact age still counts if this run `was_live`,
        // or if the IDs are days apart, because such IDs are even less reliable.
        let are_ids_near =
            Timestamp::from_bits(self.run).is_near(Timestamp::from_bits(other.run), CLOCK_SET_BACK);
        let is_only_other_inexact = self.is_exact && !other.is_exact;
        let trusts_inexact_age = self.was_live || !are_ids_near;
        let is_other_age_doubtful = other.is_stored || (is_only_other_inexact && !trusts_inexact_age);
        let began_clearly_earlier = self.began.saturating_add(millis(GOSSIP_SPREAD_TIME)) < other.began;
        // If the runs share a clock, that clock decides instead.
        began_clearly_earlier && !is_other_age_doubtful && !self.shares_clock(other)
    }

    /// Whether both runs were dated by a confirmed clock that was not set in between: the author's clock
    /// differs from this node's steady time by about the same offset in both.
    fn shares_clock(&self, other: &RunTimes) -> bool {
        let clock_offset = |run: &RunTimes| Some(run.began_by_author_ms? - run.began);
        match (clock_offset(self), clock_offset(other)) {
            (Some(own_offset), Some(other_offset)) => {
                (own_offset - other_offset).abs() < millis(CLOCKS_AGREE)
            }
            _ => false,
        }
    }

    /// Whether nothing reliable puts this run before `other`. Messages that waited for a connection all get
    /// the age of their arrival, and the IDs mean nothing if the author's clock was set between the runs.
    fn is_order_uncertain(&self, other: &RunTimes) -> bool {
        let id_offset = |run: &RunTimes| Timestamp::from_bits(run.run).ms().cast_signed() - run.began;
        let was_clock_set =
            (id_offset(self) - id_offset(other)).abs() > millis(CLOCKS_AGREE) && !self.shares_clock(other);
        let arrived_together =
            self.active_until.saturating_add(millis(GOSSIP_SPREAD_TIME)) >= other.latest_known_time();
        let has_known_successor = self.successor != 0;
        !has_known_successor && arrived_together && was_clock_set && !other.was_live
    }

    /// Returns the strongest evidence that this run precedes `other`, if there is any.
    fn evidence_to_precede(&self, other: &RunTimes) -> Option<Evidence> {
        if self.run == other.run || other.successor == self.run {
            None
        } else if self.successor == other.run {
            Some(Evidence::Ending)
        } else if !self.seems_earlier(other) {
            None
        } else if other.was_active_after(self) {
            Some(Evidence::ExactAge)
        } else {
            self.seems_older(other).then_some(Evidence::Age)
        }
    }

    /// Whether this run seems to precede `other` by their times, or failing that by their IDs.
    fn seems_earlier(&self, other: &RunTimes) -> bool {
        let is_other_active_later = other.was_active_after(self);
        let is_self_active_later = self.was_active_after(other);
        // If just one run was active after the other had begun, it is the later one.
        if is_other_active_later != is_self_active_later {
            return is_other_active_later;
        }
        let seem_to_overlap = is_other_active_later && is_self_active_later;
        if !seem_to_overlap {
            if self.seems_older(other) {
                return true;
            }
            if other.seems_older(self) {
                return false;
            }
        }
        if self.shares_clock(other) {
            // The author's clock is preferred to the IDs, which run ahead of it for a while after a crash.
            (self.began_by_author_ms, self.run) < (other.began_by_author_ms, other.run)
        } else if seem_to_overlap {
            // Only a delayed batch can cause an overlap. A delay distorts the middle of a run least.
            self.began.midpoint(self.active_until) < other.began.midpoint(other.active_until)
        } else {
            self.run < other.run
        }
    }
}

#[cfg(test)]
mod tests;
