//! The value of `--offline-after`, and the timers of failure detection that are derived from it.
//!
//! A member sends heartbeats to the members that watch it. A watcher that misses a heartbeat asks in the room
//! whether the silent member is still online, and gives that member time to answer. The watcher also pings
//! the other members to which it is connected. Each timer is a fixed percentage of the `--offline-after`
//! time.

use std::time::Duration;

/// The time after which a silent member counts as offline: whole seconds, from 1 to [`Self::MOST`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OfflineAfter(u8);

impl OfflineAfter {
    /// Maximum number of seconds. Beyond this, the transports close a connection before a heartbeat is
    /// missed.
    pub const MOST: u64 = 60;

    pub fn new(seconds: u64) -> Option<Self> {
        (1..=Self::MOST).contains(&seconds).then_some(OfflineAfter(seconds as u8))
    }

    pub fn seconds(self) -> u8 {
        self.0
    }

    /// Returns the interval between heartbeats. It is shorter than [`Self::silence`]: the difference and
    /// [`Self::slack`] allow for retransmissions.
    pub fn beat(self) -> Duration {
        self.percent(36)
    }

    /// Returns how long a watcher waits for a heartbeat.
    pub fn silence(self) -> Duration {
        self.percent(45)
    }

    /// Returns the time that a node needs to read what has arrived. A timer that fires later than this shows
    /// that the node itself was stalled.
    pub fn slack(self) -> Duration {
        self.percent(5)
    }

    /// How long a ping may take without being late. This is also the least time between two answers of this
    /// node when watchers ask whether it is still online.
    pub fn ping(self) -> Duration {
        self.percent(15)
    }

    /// How long a silent member has to answer after the room was asked about it.
    pub fn answer(self) -> Duration {
        self.percent(40)
    }

    fn percent(self, percent: u32) -> Duration {
        Duration::from_millis((u32::from(self.0) * 10 * percent).into())
    }
}
