//! The adaptive timeout after which a silent member counts as offline.
//!
//! It starts at `--offline-after`, doubles while this node or its neighbours are late, and halves after a
//! calm period. Asking the room for a member is work for every node, so with a fixed timeout, nodes that are
//! short of CPU would delay each other more and more. This module does no I/O and takes the time as an
//! argument.
//!
//! The code calls this timeout the patience.

use std::time::{Duration, Instant};

use warren_base::rate_limit::{Bucket, Rate};
use warren_model::OfflineAfter;

/// Maximum number of times that `--offline-after` doubles while nodes are late. A setting of 5 s then becomes
/// 40 s, which is about as slow as the default.
const PATIENCE_DOUBLINGS: u32 = 3;

/// The rate of needless questions (doubts) that is normal in a calm room. A question is needless if its
/// member turns out to be alive. A newcomer causes a few when it closes surplus connections.
const NEEDLESS_DOUBTS: Rate = Rate { burst: 3, interval: Duration::from_secs(5) };

pub(super) struct Patience {
    /// The value of `--offline-after`.
    configured: OfflineAfter,
    /// How often `configured` is doubled at present.
    doublings: u32,
    /// When the patience last changed, or had reason to grow.
    changed_at: Instant,
    /// The token bucket for [`NEEDLESS_DOUBTS`].
    needless_doubts: Option<Bucket>,
}

impl Patience {
    pub(super) fn new(configured: OfflineAfter, now: Instant) -> Self {
        Patience { configured, doublings: 0, changed_at: now, needless_doubts: None }
    }

    /// Returns the present timeout.
    pub(super) fn timeout(&self) -> OfflineAfter {
        OfflineAfter::new((u64::from(self.configured.seconds()) << self.doublings).min(OfflineAfter::MOST))
            .unwrap_or(self.configured)
    }

    pub(super) fn configured(&self) -> OfflineAfter {
        self.configured
    }

    /// Returns by how much this node's own timer may be late. This does not grow with the patience, since the
    /// stalls of all nodes that relay a question add up. It is 15% of `--offline-after` (`ping`) at first,
    /// and 5% (`slack`) once the patience has grown, so that shorter stalls count, too.
    pub(super) fn tolerance(&self) -> Duration {
        if self.has_grown() { self.configured.slack() } else { self.configured.ping() }
    }

    /// Doubles the patience because this node or a live neighbour was late. One stall causes many such calls,
    /// so calls within one heartbeat interval (`beat`) count once.
    pub(super) fn on_late(&mut self, now: Instant) {
        if self.doublings == 0 || now >= self.changed_at + self.configured.beat() {
            self.doublings = (self.doublings + 1).min(PATIENCE_DOUBLINGS);
            self.changed_at = now;
        }
    }

    pub(super) fn has_grown(&self) -> bool {
        self.doublings > 0
    }

    /// Notes that the room was asked for a member that is alive. Many such questions show that gossip lags,
    /// even if this node does not.
    pub(super) fn on_needless_doubt(&mut self, now: Instant) {
        if !NEEDLESS_DOUBTS.admit(&mut self.needless_doubts, now) {
            self.on_late(now);
        }
    }

    /// Halves the patience after a calm period, and returns whether it has done so.
    pub(super) fn relax(&mut self, now: Instant) -> bool {
        let calm_period = Duration::from_secs(self.timeout().seconds().into());
        if !self.has_grown() || now < self.changed_at + calm_period {
            return false;
        }
        self.doublings -= 1;
        self.changed_at = now;
        true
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
            patience.timeout().seconds()
        });
        assert_eq!(grown, [10, 10, 20, 40, 40]);
        assert_eq!(Vec::from_iter((0..200).filter(|seconds| patience.relax(at(*seconds)))), [46, 66, 76]);
        assert_eq!(patience.timeout().seconds(), 5);
    }
}
