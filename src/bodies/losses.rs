//! Bodies that a node loses or does without. Each kind has a warning and a pause of its own.

use std::time::Instant;

use crate::{
    faults::{Kind, faults},
    limits,
    metrics::BodyLoss,
};

/// What the warning of each [`BodyLoss`] says.
const WARNINGS: [&str; BodyLoss::WORDS.len()] = [
    "not published, for want of room; raise --keep-bytes",
    "not fetched, for want of room; raise --keep-bytes",
    "evicted although they are retained; raise --keep-bytes",
    "not found at any member that this node reaches",
    "damaged on disk, and are fetched again",
    "not written to disk, so bodies are in memory only until it works again",
];

/// For each kind, how many no warning has named yet, and when the next one may be logged.
#[derive(Default)]
pub(super) struct Losses([(u32, Option<Instant>); WARNINGS.len()]);

impl Losses {
    pub(super) fn add(&mut self, kind: BodyLoss) {
        kind.count();
        self.0[kind as usize].0 += 1;
    }

    /// Logs the warnings that are due. `None`: all are.
    pub(super) fn report(&mut self, now: Option<Instant>) {
        for (kind, ((count, quiet), text)) in self.0.iter_mut().zip(WARNINGS).enumerate() {
            if *count > 0 && now.is_none_or(|now| *quiet <= Some(now)) {
                let message = format!("{count} large values were {text}");
                match kind == BodyLoss::Skipped as usize || kind == BodyLoss::Evicted as usize {
                    true => faults!(Kind::OverBudget).occur(&"large values", message),
                    false => log::warn!("{message}"),
                }
                (*count, *quiet) = (0, now.map(|now| now + limits::BODY_TIDY));
            }
        }
    }

    pub(super) fn is_pending(&self) -> bool {
        self.0.iter().any(|(count, _)| *count > 0)
    }
}
