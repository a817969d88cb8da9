//! Records since when this node and its readers have listened in a room. The ordering stage uses that to tell lost lines from
//! lines that were written before anybody here listened. Pure.

use std::time::Instant;

use libp2p::PeerId;

use crate::{
    base::model::dating::Steady,
    engine::{
        api::start_point::{LineInfo, StartPoint},
        rooms::{history::runs::Run, limits},
    },
};

pub(crate) struct Listening {
    /// Since this time, the node would have noticed what was said. With a disk, it is the time of the first join.
    pub(crate) start: Steady,
    /// Lines from before this time are fetched only as history, or if their absence would be a loss.
    pub(crate) horizon: Steady,
    /// Up to this time, the node may have had lines of runs that the ledger no longer knows.
    pub(crate) forgotten: Steady,
    /// This node's own ID. Its earlier runs had ended before it joined the room.
    pub(crate) local: Option<PeerId>,
    /// When this node joined the room since its latest start.
    joined: Steady,
    /// The start points of the latest readers. A reader may have listened for longer than this node.
    readers: Vec<StartPoint>,
    /// When this node first had all that its neighbours had.
    caught_up: Option<Instant>,
}

impl Listening {
    pub(super) fn new(start: Steady) -> Self {
        Listening {
            start,
            horizon: start,
            forgotten: Steady::MIN,
            local: None,
            joined: start,
            readers: Vec::new(),
            caught_up: None,
        }
    }

    pub(crate) fn on_caught_up(&mut self, now: Instant) {
        self.caught_up = Some(now);
    }

    /// Whether this node had caught up by a time, and the members that were online had announced how far they were. If a run
    /// turns out to be longer after that, its author may have said the further lines while this node listened.
    pub(super) fn had_caught_up(&self, time: Instant) -> bool {
        self.caught_up.is_some_and(|caught_up| caught_up + limits::ORDER_SETTLE <= time)
    }

    /// Whether an author's run that may have lasted `until` a time can have lines from while this node listened.
    pub(super) fn overlaps(&self, author: &PeerId, until: Steady) -> bool {
        until >= self.start && self.local != Some(*author)
    }

    /// Narrows the time `until` which an author's former run may have lasted, if the author is this node.
    pub(super) fn latest_end(&self, author: &PeerId, until: Steady) -> Steady {
        if self.local == Some(*author) { until.min(self.joined - 1) } else { until }
    }

    /// Notes a reader that wants lines from the past.
    pub(crate) fn add_reader(&mut self, start_point: StartPoint) {
        if self.readers.len() >= limits::ORDER_READERS {
            self.readers.remove(0);
        }
        self.readers.push(start_point);
    }

    /// The number from which on the lines of a run were said while this node listened. `first`: the run's first line.
    /// `follows_heard`: this node has heard an earlier run of the same author.
    pub(super) fn heard_from(&self, first: &LineInfo, run: Option<&Run>, follows_heard: bool) -> Option<u32> {
        let passed = run.filter(|run| run.next > 0);
        let is_new = follows_heard || first.said.at >= self.start && first.said.at > self.forgotten;
        (is_new || passed.is_some_and(|run| run.said >= self.start)).then_some(run.map_or(0, |run| run.next))
    }

    /// Returns the number at which a run continues, if this node has caught up and has passed a part of the run. Any further
    /// lines were out of reach until now, so their author may have queued them while this node listened.
    pub(super) fn tail_from(&self, run: &Run) -> Option<u32> {
        (self.caught_up.is_some() && run.next > 0).then_some(run.next)
    }

    /// The lowest number of a run that a reader would miss.
    pub(super) fn unread_from(&self, first: &LineInfo) -> u32 {
        let readers = self.readers.iter().filter(|_| first.said.at > self.forgotten);
        readers.filter_map(|reader| reader.first_unread(first)).fold(u32::MAX, u32::min)
    }
}
