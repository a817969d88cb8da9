//! The value of `--offline-after`, and the timers of failure detection that are derived from it.
//!
//! A member sends heartbeats to the members that watch it. The time is divided between waiting for a
//! heartbeat, and then asking for the silent member.

use std::time::Duration;

/// The time after which a silent member counts as offline: whole seconds, from 1 to [`Self::MOST`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OfflineAfter(u8);

impl OfflineAfter {
    /// Maximum number of seconds. Beyond this, the transports close a connection before a heartbeat is
    /// missed.
    pub(crate) const MOST: u64 = 60;

    pub(crate) fn new(seconds: u64) -> Option<Self> {
        (1..=Self::MOST).contains(&seconds).then_some(OfflineAfter(seconds as u8))
    }

    pub(crate) fn seconds(self) -> u8 {
        self.0
    }

    /// Returns the interval between heartbeats. The rest of [`Self::silence`] and the slack allow for
    /// retransmissions.
    pub(crate) fn beat(self) -> Duration {
        self.percent(36)
    }

    /// Returns how long a watcher waits for a heartbeat.
    pub(crate) fn silence(self) -> Duration {
        self.percent(45)
    }

    /// Returns the time that a node needs to read what has arrived. A timer that fires later than this shows
    /// that the node itself was stalled.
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
