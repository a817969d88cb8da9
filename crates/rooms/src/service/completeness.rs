//! Decides whether an answer from a room's history lacks messages that no hole in a run reveals: those that
//! this node or its hub cannot read or has refused, and retained values for which it has no space. Readers,
//! listings and searches all ask here, and report a gap of unknown size.

use std::sync::Arc;

use warren_history::{Entry, Summary, Unreadable, limits::HISTORY_FIRST};
use warren_model::{Room, Timestamp, event::Event, features};

use super::{bridge::Bridge, shared::Shared};
use crate::feed::Feed;

impl Shared {
    /// Whether this node has dropped an unreadable or doubtful message from `start` on.
    pub(super) fn lacks_messages_since(&self, room: &Room, start: Timestamp) -> bool {
        self.log.unreadable(room).is_some_and(|record| record.has_since(start))
    }

    /// Whether this node may have dropped a retained value, for any reason.
    pub(super) fn lacks_values(&self, room: &Room) -> bool {
        self.has_unreadable_values(room)
            || self.log.history().dropped_values(room).has_any
            || self.are_values_overdue(room)
    }

    /// Whether answers about retained values wait, because this node is about to compare those with a neighbour's.
    pub(super) fn awaits_values(&self, room: &Room) -> bool {
        let now = self.clocks.now();
        if let Some(until) = self.exchanges.values.awaited_until(room) {
            return now < until;
        }
        let state = self.log.logged(room);
        let awaits_neighbour =
            state.is_some_and(|state| !state.has_caught_up && now < state.joined_at + HISTORY_FIRST);
        awaits_neighbour && self.has_unfetched_values(room)
    }

    /// Whether that comparison takes so long that answers no longer wait for it.
    pub(super) fn are_values_overdue(&self, room: &Room) -> bool {
        (self.exchanges.values.is_unsure(room) || self.has_unfetched_values(room))
            && !self.awaits_values(room)
    }

    /// Whether an entry of the history has a message whose key this node no longer has.
    pub(super) fn has_lost_key(&self, room: &Room, entry: &Entry) -> bool {
        features::PRIVATE.is_built
            && entry.data.as_ref().is_some_and(|data| self.membership.private().has_lost_key(room, data))
    }

    /// Returns the gap with which a follower of earlier messages begins, if it misses unreadable ones.
    pub(super) fn first_gap_for(&self, feed: &Feed) -> Option<Box<Event>> {
        self.misses_unreadable(feed, feed.wants_retained()).then(|| Box::new(unknown_gap(&feed.room)))
    }

    /// Reports a gap to the followers that miss the messages which an exchange has just found unreadable.
    pub(super) fn report_unreadable(&self, room: &Room) {
        self.membership.event_bus().each_reader(&mut |feeds, queue| {
            for feed in feeds.iter().filter(|feed| feed.room == *room) {
                if self.misses_unreadable(feed, feed.wants_retained() || queue.is_broker()) {
                    queue.push_at(Arc::new(unknown_gap(room)), None);
                }
            }
        });
    }

    fn misses_unreadable(&self, feed: &Feed, wants_retained: bool) -> bool {
        let Some(start_point) = feed.start_point() else { return false };
        self.lacks_messages_since(&feed.room, start_point.cursor.start)
            || (wants_retained && self.has_unreadable_values(&feed.room))
    }

    fn has_unreadable_values(&self, room: &Room) -> bool {
        let Some(record) = self.log.unreadable(room) else { return false };
        (features::PRIVATE.is_built && record.may_have_retained()) || record.has_lost_past()
    }
}

impl Bridge<'_> {
    /// Returns what the leaves of this hub miss, since the hub lacks it itself.
    pub fn missing_messages(&self, room: &Room) -> Summary {
        self.shared.log.unreadable(room).map(Unreadable::summary).unwrap_or_default()
    }

    /// Handles the hub's [`Self::missing_messages`] at a leaf.
    pub fn on_missing_messages(&mut self, room: &Room, summary: Summary) {
        let Shared { log, clocks, .. } = &mut *self.shared;
        let adopt = |record: &mut Unreadable| record.adopt(summary, clocks.time(), clocks.steady());
        if log.change_unreadable(room, clocks.now(), &adopt) {
            self.shared.report_unreadable(room);
        }
    }
}

fn unknown_gap(room: &Room) -> Event {
    Event::Gap { room: room.clone(), peer: None, nick: None, count: 0, is_of_leaf: false }
}
