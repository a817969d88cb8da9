//! Recognises authors that send by a timer, as sensors do, and defers the announcements of their messages.
//!
//! Such messages are too far apart to share packets, so their announcements would cost more than they do themselves. A deferred
//! announcement waits for other bytes to the same peer, for [`limits::NOTE_DEFERRED`] at most. A message at any other time,
//! such as a command, is announced as usual, and takes the deferred announcements along.

use std::time::{Duration, Instant};

use super::Router;
use crate::{limits, peer::Peer, store::StoredMessage, topics::Topics};

/// The times of an author's latest *bursts*. A burst has the messages within [`limits::BURST`].
#[derive(Clone, Copy)]
pub(super) struct Cadence {
    /// When the latest burst began.
    latest: Instant,
    /// Milliseconds between the beginnings of the latest three bursts, the later pause last.
    pauses_ms: [u32; 2],
}

impl Cadence {
    pub(super) fn new(now: Instant) -> Self {
        Cadence { latest: now, pauses_ms: [0; 2] }
    }

    /// Counts a message. If it is *periodic*, returns when the previous burst began.
    fn on_message(&mut self, now: Instant) -> Option<Instant> {
        let pause = now.duration_since(self.latest);
        if pause >= limits::BURST {
            *self = Cadence { latest: now, pauses_ms: [self.pauses_ms[1], pause.as_millis() as u32] };
        }
        let [before, period] = self.pauses_ms.map(|ms| Duration::from_millis(ms.into()));
        (period >= limits::LEAST_PERIOD && period.abs_diff(before) < limits::BURST)
            .then(|| self.latest - period)
    }
}

impl Router {
    /// See [`Cadence::on_message`].
    pub(super) fn previous_burst(&mut self, entry: &StoredMessage) -> Option<Instant> {
        self.routes.iter_mut().find(|route| route.carries(entry))?.cadence.on_message(entry.at)
    }

    /// Sends the deferred announcements that have found nothing to ride along with.
    pub(super) fn send_deferred(&mut self, now: Instant) {
        for peer in self.peers.values_mut().filter(|peer| peer.branch.deferred.is_some_and(|due| due <= now))
        {
            peer.write_notes(&self.topics);
        }
        if let Some(next) = self.peers.values().filter_map(|peer| peer.branch.deferred).min() {
            self.wake_at(next);
        }
    }
}

impl Peer {
    /// Whether the peer has been connected since a time, and has not needed an announcement. A peer outside of all meshes needs each.
    pub(super) fn is_supplied_since(&self, time: Instant) -> bool {
        self.latest < time && self.branch.asked < Some(time)
    }

    /// Announces a message without haste. Notes that wait already keep their time.
    pub(super) fn defer(&mut self, entry: &StoredMessage, topics: &Topics) {
        let is_first = self.branch.notes.is_empty();
        let due = if is_first { Some(entry.at + limits::NOTE_DEFERRED) } else { self.branch.deferred };
        if self.pass(entry, false, topics) {
            self.branch.deferred = due;
        }
    }
}
