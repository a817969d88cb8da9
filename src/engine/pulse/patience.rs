//! How long a node lets others take. A question to the room is work for all, so nodes that are short of CPU would otherwise make
//! each other later and later. Pure.

use std::time::{Duration, Instant};

use crate::{
    base::{model::OfflineAfter, rate_limit::Bucket},
    engine::limits,
};

pub(super) struct Patience {
    least: OfflineAfter,
    doublings: u32,
    /// When the patience has last changed, or had reason to grow.
    changed: Instant,
    /// For [`limits::NEEDLESS_DOUBTS`].
    needless: Option<Bucket>,
}

impl Patience {
    pub(super) fn new(least: OfflineAfter, now: Instant) -> Self {
        Patience { least, doublings: 0, changed: now, needless: None }
    }

    pub(super) fn time(&self) -> OfflineAfter {
        OfflineAfter::new((u64::from(self.least.seconds()) << self.doublings).min(OfflineAfter::MOST))
            .unwrap_or(self.least)
    }

    pub(super) fn least(&self) -> OfflineAfter {
        self.least
    }

    /// By how much this node's own timer may be late. It does not grow with the patience, since the pauses of all nodes on the
    /// way of a question add up. After a first sign of strain, shorter pauses count too.
    pub(super) fn tolerance(&self) -> Duration {
        if self.has_grown() { self.least.slack() } else { self.least.ping() }
    }

    /// This node or a live neighbour was late. One pause has many such signs, which count once.
    pub(super) fn on_late(&mut self, now: Instant) {
        if self.doublings == 0 || now >= self.changed + self.least.beat() {
            self.doublings = (self.doublings + 1).min(limits::PATIENCE_DOUBLINGS);
            self.changed = now;
        }
    }

    pub(super) fn has_grown(&self) -> bool {
        self.doublings > 0
    }

    /// The room was asked for a member that lives. Many such questions show that gossip lags, even if this node does not.
    pub(super) fn on_needless_doubt(&mut self, now: Instant) {
        if !limits::NEEDLESS_DOUBTS.admit(&mut self.needless, now) {
            self.on_late(now);
        }
    }

    /// Halves the patience after a calm time. Returns whether it has.
    pub(super) fn relax(&mut self, now: Instant) -> bool {
        let is_calm =
            self.doublings > 0 && now >= self.changed + Duration::from_secs(self.time().seconds().into());
        if is_calm {
            self.doublings = self.doublings - 1;
            self.changed = now;
        }
        is_calm
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patience_grows_with_each_pause_and_comes_back_step_by_step() {
        let start = Instant::now();
        let (mut patience, at) = (Patience::new(OfflineAfter::new(5).expect("valid"), start), |seconds| {
            start + Duration::from_secs(seconds)
        });
        let grown = [0, 1, 2, 4, 6].map(|seconds| {
            patience.on_late(at(seconds));
            patience.time().seconds()
        });
        assert_eq!(grown, [10, 10, 20, 40, 40]);
        assert_eq!(Vec::from_iter((0..200).filter(|seconds| patience.relax(at(*seconds)))), [46, 66, 76]);
        assert_eq!(patience.time().seconds(), 5);
    }
}
