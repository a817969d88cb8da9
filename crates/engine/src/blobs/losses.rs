//! Counts the large payloads that a node loses or cannot get, and warns of them. Each kind of loss has its
//! own warning and rate limit.

use std::time::Instant;

use warren_base::{
    faults::{FaultList, Kind, faults},
    rate_limit::Tally,
};
use warren_model::metrics::PayloadLoss;

use super::limits;
use crate::logs;

/// The text of the warning for each [`PayloadLoss`], in the order of its variants.
const WARNINGS: [&str; PayloadLoss::WORDS.len()] = [
    "not published, for want of room; raise --keep-bytes or --keep-disk",
    "not fetched, for want of room; raise --keep-bytes or --keep-disk",
    "evicted although they are retained; raise --keep-bytes or --keep-disk",
    "not found at any member that this node reaches",
    "damaged on disk, and are fetched again",
    "not written to disk, so bodies are in memory only until it works again",
];

/// For each kind of loss, the number that has not been reported yet, and when the next warning may be logged.
#[derive(Default)]
pub(super) struct Losses([Tally; WARNINGS.len()]);

impl Losses {
    pub(super) fn add(&mut self, kind: PayloadLoss) {
        kind.count();
        self.0[kind as usize].add(1);
    }

    /// Logs the warnings that are due at `now`, or all pending warnings if `now` is `None`.
    pub(super) fn report(&mut self, now: Option<Instant>, faults: &FaultList) {
        for (kind, (tally, text)) in self.0.iter_mut().zip(WARNINGS).enumerate() {
            let due = match now {
                Some(now) => tally.take(now, now + limits::PAYLOAD_CLEANUP_INTERVAL),
                None => tally.flush(),
            };
            if let Some(count) = due {
                let message = format!("{count} large values were {text}");
                // A budget that is too small is reported as a fault, which `warren status` shows.
                if kind == PayloadLoss::Skipped as usize || kind == PayloadLoss::Evicted as usize {
                    faults!(faults, Kind::OverBudget).report_intermittent(&"large values", message);
                } else {
                    logs::warn!("{message}");
                }
            }
        }
    }

    /// Whether any loss has not been reported yet.
    pub(super) fn is_pending(&self) -> bool {
        self.0.iter().any(|tally| tally.count() > 0)
    }
}
