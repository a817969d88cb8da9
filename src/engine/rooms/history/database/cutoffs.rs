//! Determines which stored messages do not fit into the budget of another member, so that an exchange can
//! leave them out. They are the oldest messages of the largest *shares*. A share is the messages of one class
//! of one author.
//!
//! The result is that of `log/shares.rs`, which iterates over the messages that do not fit. This module
//! iterates over those that do, the latest first, so that its cost depends on the budget and not on the
//! length of the history.
//!
//! An *exchange* is one stream on which two neighbours compare their histories of a room. A *budget* is the
//! number of bytes of messages that a member can keep. A *cutoff* is the timestamp up to which messages are
//! left out.

use super::{
    View,
    books::Share,
    failure::Result,
    rows::{RoomId, cost_of, signed},
    sql::numbers_of,
    walk::{Direction, IndexKey, walk},
};
use crate::engine::{
    limits::HISTORY_BYTES_MOST,
    rooms::history::{
        limits::{EVICTION_DIVISOR, HISTORY_ENTRIES},
        window::Terms,
    },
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
    /// One time for all shares.
    Common(i64),
    /// One key for each share of the room. The key's field `stretch` has the share's ID, and `time` has the
    /// cutoff.
    ByShare(Vec<IndexKey>),
}

/// Computes cuts and caches the latest one, since a long history is compared in a series of exchanges that
/// all need the same cut.
#[derive(Default)]
pub(super) struct Cutoffs {
    latest: Option<Cached>,
}

/// A cut, and the budget for which it was computed.
struct Cached {
    cut: Cut,
    budget: Budget,
    /// The room's counts when the cut was computed: the messages that were ever added, and the sum of all
    /// shares.
    added: i64,
    total: Share,
    /// The number of rows that the computation has counted, which is about the number of messages that fit.
    rows: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Budget {
    room: RoomId,
    /// The budget, in bytes or in messages.
    capacity: i64,
    /// Whether the budget counts messages, as 0.2 does, and not bytes.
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

    /// Returns the cut for a member with these *terms*, in which it states its budget. A member with warren
    /// 0.2 sends no terms. A *keeper*, which stores a private room's history but cannot read it, gets one
    /// cutoff for all shares.
    pub(super) fn cut(&mut self, view: &View<'_, '_>, room: RoomId, terms: Option<Terms>) -> Result<Cut> {
        let tally = view.books.tally(room);
        let added = tally.added;
        let total = tally.total;
        let mut budget = Budget {
            room,
            capacity: signed(terms.map_or(HISTORY_ENTRIES, |terms| terms.budget) as u64),
            counts_messages: terms.is_none(),
            is_by_share: terms.is_none_or(|terms| !terms.is_keeper) && tally.shares <= MAX_FITTED_SHARES,
        };
        if budget.share_cost(&total) <= budget.capacity {
            return Ok(Cut::Common(i64::MIN));
        }
        budget.capacity = budget.capacity.min(signed(HISTORY_BYTES_MOST));
        if let Some(cached) = self.latest.as_ref().filter(|cached| cached.budget == budget) {
            // A costly cut is reused until the room has changed by `rows / EVICTION_DIVISOR` messages.
            let drift = added.abs_diff(cached.added) + total.count.abs_diff(cached.total.count);
            let is_near = cached.rows > COSTLY_CUT_ROWS && drift < cached.rows / EVICTION_DIVISOR as u64;
            if is_near || (added, total) == (cached.added, cached.total) {
                return Ok(cached.cut.clone());
            }
        }
        let (cut, rows) =
            if budget.is_by_share { budget.cut_by_share(view)? } else { budget.cut_in_common(view)? };
        self.latest = Some(Cached { cut: cut.clone(), budget, added, total, rows });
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

    /// Returns the cut that keeps the latest messages of any author, and [`Cached::rows`].
    fn cut_in_common(self, view: &View<'_, '_>) -> Result<(Cut, u64)> {
        let mut unused_budget = self.capacity;
        let mut cutoff = i64::MIN;
        let mut rows = 0;
        view.walk_kinds(self.room, 0, i64::MAX, Direction::Back, &mut |key| {
            unused_budget -= self.message_cost(key.size);
            rows += 1;
            if unused_budget < 0 {
                cutoff = key.time;
            }
            Ok(unused_budget >= 0)
        })?;
        Ok((Cut::Common(cutoff), rows))
    }

    /// Returns the cut that limits the largest shares, and [`Cached::rows`].
    fn cut_by_share(self, view: &View<'_, '_>) -> Result<(Cut, u64)> {
        let Budget { room, capacity, .. } = self;
        let shares = view.books.largest_shares(view.sql, room, MAX_FITTED_SHARES as usize)?;
        // A binary search for the largest size to which the shares can be capped so that all fit.
        let mut share_cap = 0;
        for bit in (0..=capacity.max(1).ilog2()).rev() {
            let tried = share_cap | 1 << bit;
            if shares.iter().map(|share| self.share_cost(share).clamp(0, tried)).sum::<i64>() <= capacity {
                share_cap = tried;
            }
        }
        let mut keys = Vec::new();
        let mut starts = Vec::new();
        let mut unused_budget = capacity;
        let mut rows = 0;
        for share in shares {
            let mut kept = self.share_cost(&share).max(0);
            let mut cutoff = i64::MIN;
            if kept > share_cap {
                kept = 0;
                let text = "SELECT time, ifnull(size, 0) FROM messages INDEXED BY by_share \
                            WHERE room = ? AND share = ? ORDER BY time DESC";
                view.sql.each(text, &[&room, &share.id], &mut |row| {
                    let [time, size] = numbers_of(row)?;
                    let fits = kept + self.message_cost(size) <= share_cap;
                    if fits {
                        kept += self.message_cost(size);
                        rows += 1;
                    } else {
                        cutoff = time;
                    }
                    Ok(fits)
                })?;
                starts.push(IndexKey::before(cutoff.saturating_add(1), share.id));
            }
            unused_budget -= kept;
            keys.push(IndexKey::before(cutoff, share.id));
        }
        // The budget that the shares leave unused goes to the latest of the remaining messages. `last` ends
        // as the first message that does not fit. `fitted` has the shares with a message of the same time
        // that did fit, so their cutoff is one lower.
        let mut last = IndexKey::before(i64::MIN, 0);
        let step = |key: &IndexKey| view.next_of_share(room, key, Direction::Back);
        let mut fitted = Vec::new();
        walk(starts, Direction::Back, &step, &mut |key| {
            unused_budget -= self.message_cost(key.size);
            if key.time != last.time {
                fitted.clear();
            }
            last = *key;
            if unused_budget >= 0 {
                fitted.push(key.stretch);
            }
            Ok(unused_budget >= 0)
        })?;
        for key in &mut keys {
            key.time = key.time.min(last.time.saturating_sub(fitted.contains(&key.stretch).into()));
        }
        Ok((Cut::ByShare(keys), rows))
    }
}
