//! Records since when this node and its readers have listened in a room. The ordering stage uses that to
//! distinguish lost messages from messages that were written before anybody here listened.
//!
//! A message is *heard* if it was written while this node listened, so that its absence is a loss. `Steady`
//! is this node's monotonic time, and a message's `written.at` tells in that time when it was written.

use std::time::Instant;

use libp2p::PeerId;
use warren_history::{MessageInfo, Run};
use warren_model::dating::Steady;

use crate::{limits, start_point::StartPoint};

/// Maximum number of readers per room whose cursors decide which earlier messages are worth waiting for.
const MAX_TRACKED_READERS: usize = 4;

/// The times since which this node and its readers expect a room's messages.
pub struct Listening {
    /// Since when the node would have noticed new messages. If the history is on disk, this outlasts
    /// restarts: it is the time at which the node first joined the room.
    pub start: Steady,
    /// Messages from before this time are fetched only as history, or if their absence would be a loss.
    pub(crate) horizon: Steady,
    /// The ledger forgets old runs. A message that was written up to this time may have arrived even if the
    /// ledger does not list it.
    pub(crate) forgotten_until: Steady,
    /// This node's own ID. Its earlier runs had ended before it joined the room.
    pub local: Option<PeerId>,
    /// When this node joined the room since its latest start.
    joined_at: Steady,
    /// Where the latest readers began or resumed. A reader may have listened for longer than this node.
    readers: Vec<StartPoint>,
    /// When this node first had all the messages that its neighbours had.
    caught_up_at: Option<Instant>,
}

impl Listening {
    pub(super) fn new(start: Steady) -> Self {
        Listening {
            start,
            horizon: start,
            forgotten_until: Steady::MIN,
            local: None,
            joined_at: start,
            readers: Vec::new(),
            caught_up_at: None,
        }
    }

    pub(crate) fn on_caught_up(&mut self, now: Instant) {
        self.caught_up_at = Some(now);
    }

    /// Whether by `time` this node had caught up, and the online members had announced their message numbers.
    /// If a run later turns out to be longer, its further messages may have been written while this node
    /// listened.
    pub(super) fn had_caught_up(&self, time: Instant) -> bool {
        self.caught_up_at.is_some_and(|caught_up_at| caught_up_at + limits::ORDER_SETTLE <= time)
    }

    /// Whether a run of `author` that ended at `until` at the latest can have messages that were written
    /// while this node listened.
    pub(super) fn overlaps(&self, author: &PeerId, until: Steady) -> bool {
        until >= self.start && self.local != Some(*author)
    }

    /// Limits `until`, the latest possible end of an author's former run. If the author is this node, the run
    /// ended before the node joined the room.
    pub(super) fn latest_end(&self, author: &PeerId, until: Steady) -> Steady {
        if self.local == Some(*author) { until.min(self.joined_at - 1) } else { until }
    }

    /// Adds a reader that wants messages from the past. At the limit, the oldest reader is forgotten.
    pub(crate) fn add_reader(&mut self, start_point: StartPoint) {
        if self.readers.len() >= MAX_TRACKED_READERS {
            self.readers.remove(0);
        }
        self.readers.push(start_point);
    }

    /// Returns the number from which on a run's messages were written while this node listened, if there is
    /// one. `first` is the run's first message, and `run` is the ledger's record of the run. `follows_heard`
    /// says that this node has heard an earlier run of the same author.
    pub(super) fn first_heard_number(
        &self,
        first: &MessageInfo,
        run: Option<&Run>,
        follows_heard: bool,
    ) -> Option<u32> {
        // `run.next_number` is the first message that was neither appended to the room's log nor given up as
        // lost.
        let began_while_listening = first.written.at >= self.start && first.written.at > self.forgotten_until;
        let continued_while_listening =
            run.is_some_and(|run| run.next_number > 0 && run.last_written_at >= self.start);
        if follows_heard || began_while_listening || continued_while_listening {
            Some(run.map_or(0, |run| run.next_number))
        } else {
            None
        }
    }

    /// Returns the number at which a run continues, if this node has caught up and has appended a part of the
    /// run to the room's log. No neighbour had further messages when this node caught up, so their author may
    /// have queued them while this node listened.
    pub(super) fn continuation_number(&self, run: &Run) -> Option<u32> {
        (self.caught_up_at.is_some() && run.next_number > 0).then_some(run.next_number)
    }

    /// Returns the lowest message number of a run that a reader would miss, or `u32::MAX` if there is none.
    pub(super) fn first_unread_number(&self, first: &MessageInfo) -> u32 {
        if first.written.at <= self.forgotten_until {
            return u32::MAX;
        }
        self.readers.iter().filter_map(|reader| reader.first_unread(first)).fold(u32::MAX, u32::min)
    }
}
