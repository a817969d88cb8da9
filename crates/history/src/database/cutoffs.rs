//! Determines which stored messages do not fit into the budget of another member, so that an exchange can
//! leave them out. They are the oldest messages of the largest shares.
//!
//! All shares are capped at one size, the largest at which they fit together. With shares of 10, 50 and 90 kB
//! and a budget of 90 kB, the cap is 40 kB: the first share stays whole, and the other two keep their latest
//! 40 kB each.
//!
//! The result is that of `log/shares.rs`, which iterates over the messages that do not fit. This module
//! iterates over those that do, the latest first, so that its cost depends on the budget and not on the
//! length of the history.
//!
//! A *cutoff* is the timestamp up to which messages are left out.

use super::{
    View,
    books::Share,
    failure::Result,
    rows::{ANY_KIND, RoomId, cost_of, signed},
    sql::numbers_of,
    walk::{Direction, IndexKey, walk},
};
use crate::{
    limits::{EVICTION_DIVISOR, HISTORY_BYTES_MOST, HISTORY_ENTRIES},
    window::Terms,
};

/// Maximum number of shares that are fitted to a budget one by one. With more, the budget gets the latest
/// messages of any author. At this number, each share would get one message of a budget of 4 MB.
const MAX_FITTED_SHARES: u64 = 8192;

/// Cutoffs that took more rows than this to compute are reused although the room has changed a little. So
/// many rows take some 20 ms.
const COSTLY_CUT_ROWS: u64 = 32 * 1024;

/// The cutoffs of a room. Each is the value of the column `time` up to which messages do not fit.
#[derive(Clone)]
pub(super) enum Cut {
    /// One time for all shares. `i64::MIN` leaves nothing out.
    Common(i64),
    /// One key for each share of the room. The key's field `stretch` has the share's ID, and `time` has the
    /// cutoff.
    ByShare(Vec<IndexKey>),
}

/// Computes cuts and caches the latest one, since a long history is compared in a series of exchanges that
/// all need the same cut.
#[derive(Default)]
pub(super) struct Cutoffs {
    latest: Option<CachedCut>,
}

/// A cut, and the budget for which it was computed.
struct CachedCut {
    cut: Cut,
    budget: Budget,
    /// The number of messages that had ever been added to the room when the cut was computed.
    messages_added: i64,
    /// The sum of all shares at that time.
    total: Share,
    /// The number of rows that the computation has read, which is about the number of messages that fit.
    rows_read: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Budget {
    room: RoomId,
    /// The budget, in bytes or in messages.
    capacity: i64,
    /// Whether the budget counts messages, as for a peer without terms, and not bytes.
    counts_messages: bool,
    /// Whether each share gets a cutoff of its own.
    is_by_share: bool,
}

impl Cutoffs {
    pub(super) fn is_cached(&self) -> bool {
        self.latest.is_some()
    }

    pub(super) fn clear(&mut self) {
        self.latest = None;
    }

    /// Returns the cut for a member with these terms. The member page sends none. A keeper gets one cutoff
    /// for all shares.
    pub(super) fn cut(&mut self, view: &View<'_, '_>, room: RoomId, terms: Option<Terms>) -> Result<Cut> {
        let tally = view.metadata.tally(room);
        let messages_added = tally.messages_added;
        let total = tally.total;
        let mut budget = Budget {
            room,
            capacity: signed(terms.map_or(HISTORY_ENTRIES, |terms| terms.budget) as u64),
            counts_messages: terms.is_none(),
            is_by_share: terms.is_none_or(|terms| !terms.is_keeper) && tally.share_count <= MAX_FITTED_SHARES,
        };
        if budget.share_cost(&total) <= budget.capacity {
            return Ok(Cut::Common(i64::MIN));
        }
        budget.capacity = budget.capacity.min(signed(HISTORY_BYTES_MOST));
        if let Some(cached) = self.latest.as_ref().filter(|cached| cached.budget == budget) {
            // A costly cut is reused until the room has changed by `rows_read / EVICTION_DIVISOR` messages.
            let drift =
                messages_added.abs_diff(cached.messages_added) + total.count.abs_diff(cached.total.count);
            let is_costly = cached.rows_read > COSTLY_CUT_ROWS;
            let has_changed_little = drift < cached.rows_read / EVICTION_DIVISOR as u64;
            let is_unchanged = messages_added == cached.messages_added && total == cached.total;
            if is_unchanged || (is_costly && has_changed_little) {
                return Ok(cached.cut.clone());
            }
        }
        let (cut, rows_read) =
            if budget.is_by_share { budget.cut_by_share(view)? } else { budget.cut_in_common(view)? };
        self.latest = Some(CachedCut { cut: cut.clone(), budget, messages_added, total, rows_read });
        Ok(cut)
    }
}

impl Budget {
    /// Returns how much of the budget a whole share takes.
    fn share_cost(self, share: &Share) -> i64 {
        if self.counts_messages { share.count } else { share.cost }
    }

    /// Returns how much of the budget a message of `size` bytes takes.
    fn message_cost(self, size: i64) -> i64 {
        if self.counts_messages { 1 } else { cost_of(size) }
    }

    /// Returns the cut that keeps the latest messages of any author, and [`CachedCut::rows_read`].
    fn cut_in_common(self, view: &View<'_, '_>) -> Result<(Cut, u64)> {
        let mut unused_budget = self.capacity;
        let mut cutoff = i64::MIN;
        let mut rows_read = 0;
        view.walk_kinds(self.room, ANY_KIND, i64::MAX, Direction::Back, &mut |key| {
            unused_budget -= self.message_cost(key.size);
            rows_read += 1;
            if unused_budget < 0 {
                cutoff = key.time;
            }
            Ok(unused_budget >= 0)
        })?;
        Ok((Cut::Common(cutoff), rows_read))
    }

    /// Returns the cut that limits the largest shares, and [`CachedCut::rows_read`].
    fn cut_by_share(self, view: &View<'_, '_>) -> Result<(Cut, u64)> {
        let Budget { room, capacity, .. } = self;
        let shares = view.metadata.largest_shares(view.sql, room, MAX_FITTED_SHARES as usize)?;
        let share_cap = self.share_cap(&shares);
        let mut cutoffs = Vec::new();
        // For each share that exceeds the cap: the position just after its latest message that does not fit.
        let mut starts = Vec::new();
        let mut unused_budget = capacity;
        let mut rows_read = 0;
        for share in shares {
            let mut kept_cost = self.share_cost(&share).max(0);
            let mut cutoff = i64::MIN;
            if kept_cost > share_cap {
                kept_cost = 0;
                let text = "SELECT time, ifnull(size, 0) FROM messages INDEXED BY by_share \
                            WHERE room = ? AND share = ? ORDER BY time DESC";
                view.sql.each(text, &[&room, &share.id], &mut |row| {
                    let [time, size] = numbers_of(row)?;
                    let fits = kept_cost + self.message_cost(size) <= share_cap;
                    if fits {
                        kept_cost += self.message_cost(size);
                        rows_read += 1;
                    } else {
                        cutoff = time;
                    }
                    Ok(fits)
                })?;
                starts.push(IndexKey::before(cutoff.saturating_add(1), share.id));
            }
            unused_budget -= kept_cost;
            cutoffs.push(IndexKey::before(cutoff, share.id));
        }
        // Whole messages rarely fill the cap. The budget that the shares leave unused goes to the latest of
        // the remaining messages, so the walk ends at the first message that does not fit even then.
        let mut last_visited_time = i64::MIN;
        let mut shares_fitting_at_that_time = Vec::new();
        let step = |key: &IndexKey| view.next_of_share(room, key, Direction::Back);
        walk(starts, Direction::Back, &step, &mut |key| {
            unused_budget -= self.message_cost(key.size);
            if key.time != last_visited_time {
                shares_fitting_at_that_time.clear();
            }
            last_visited_time = key.time;
            if unused_budget >= 0 {
                shares_fitting_at_that_time.push(key.stretch);
            }
            Ok(unused_budget >= 0)
        })?;
        for key in &mut cutoffs {
            // A cutoff is inclusive, so it has to be one lower for a share whose message of that time fits.
            let keeps_that_time = shares_fitting_at_that_time.contains(&key.stretch);
            key.time = key.time.min(last_visited_time.saturating_sub(i64::from(keeps_that_time)));
        }
        Ok((Cut::ByShare(cutoffs), rows_read))
    }

    /// Returns the largest size to which the shares can be capped so that all fit. This is a binary search,
    /// which decides one bit of the result in each round.
    fn share_cap(self, shares: &[Share]) -> i64 {
        let mut share_cap = 0;
        for bit in (0..=self.capacity.max(1).ilog2()).rev() {
            let candidate: i64 = share_cap | 1 << bit;
            let capped_total: i64 =
                shares.iter().map(|share| self.share_cost(share).clamp(0, candidate)).sum();
            if capped_total <= self.capacity {
                share_cap = candidate;
            }
        }
        share_cap
    }
}
