//! The time of `--offline-after`, and how it is divided between a member's silence and the question for it. Pure.

use std::time::Duration;

/// Whole seconds, from 1 to [`Self::MOST`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OfflineAfter(u8);

impl OfflineAfter {
    /// Beyond this, the transports give up a connection before a beat is missed.
    pub(crate) const MOST: u64 = 60;

    pub(crate) fn new(seconds: u64) -> Option<Self> {
        (1..=Self::MOST).contains(&seconds).then_some(OfflineAfter(seconds as u8))
    }

    pub(crate) fn seconds(self) -> u8 {
        self.0
    }

    /// The interval of beats. The rest of [`Self::silence`] and the slack are for repeating lost packets.
    pub(crate) fn beat(self) -> Duration {
        self.percent(36)
    }

    /// How long a watcher waits for a beat.
    pub(crate) fn silence(self) -> Duration {
        self.percent(45)
    }

    /// How long a node needs to read what has arrived. A timer that is later than this shows that the node has stood still.
    pub(crate) fn slack(self) -> Duration {
        self.percent(5)
    }

    /// How long a ping may take without being late, and the least time between two answers to the room.
    pub(crate) fn ping(self) -> Duration {
        self.percent(15)
    }

    /// How long a member has to answer the room.
    pub(crate) fn answer(self) -> Duration {
        self.percent(40)
    }

    fn percent(self, percent: u32) -> Duration {
        Duration::from_millis((u32::from(self.0) * 10 * percent).into())
    }
}
