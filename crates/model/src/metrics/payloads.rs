//! Counters of lost large payloads. They are global to the process, and wrap around.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// Why a large payload was lost. The variants are in the order of [`PayloadLoss::WORDS`].
#[derive(Clone, Copy)]
pub enum PayloadLoss {
    /// A client could not publish it.
    Refused,
    /// The budget for large payloads had no space for it, so it was not fetched.
    Skipped,
    /// The large payload of a retained message was evicted to free space.
    Evicted,
    /// No member had it.
    Missing,
    /// Its stored file was damaged.
    Damaged,
    /// It could not be written to disk.
    Unwritten,
}

static TOTALS: [AtomicU32; PayloadLoss::WORDS.len()] = [const { AtomicU32::new(0) }; _];

impl PayloadLoss {
    /// The labels of the variants in the metrics.
    pub const WORDS: [&str; 6] = ["refused", "skipped", "evicted", "missing", "damaged", "unwritten"];

    pub fn count(self) {
        TOTALS[self as usize].fetch_add(1, Relaxed);
    }

    /// Returns the label and count of each kind of loss. The array has the values of a metric's labels, of
    /// which this metric has one.
    pub fn totals() -> impl Iterator<Item = ([&'static str; 1], u64)> {
        Self::WORDS.iter().zip(&TOTALS).map(|(word, total)| ([*word], total.load(Relaxed).into()))
    }
}
