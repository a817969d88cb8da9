//! Recognises authors that send on a timer, as sensors do, and defers the announcements of their messages.
//!
//! In the trees of `tree.rs`, a node announces each message to the peers to which it does not push it.
//! Periodic messages are too far apart to share packets, so their announcements would cost more than the
//! messages themselves. A deferred announcement waits for other bytes to the same peer, for at most
//! [`limits::MAX_NOTE_DEFERRAL`]. A message at any other time, such as a command, is announced as usual, and
//! the deferred announcements are sent along with it.

use std::time::{Duration, Instant};

use super::Router;
use crate::{limits, peer::Peer, store::StoredMessage, topics::Topics};

/// Time within which an author's messages count as one burst. A period may vary by as much, which covers the
/// start of a script and the jitter of a mobile link.
const BURST: Duration = Duration::from_millis(500);

/// Minimum pause between periodic bursts. A faster stream would fall many messages behind while announcements
/// are deferred.
const MIN_PERIOD: Duration = Duration::from_secs(4);

/// The timing of an author's latest bursts. A burst consists of the messages within [`BURST`].
#[derive(Clone, Copy)]
pub(super) struct Cadence {
    /// When the latest burst began.
    burst_started_at: Instant,
    /// The two intervals between the starts of the latest three bursts, the older one first.
    intervals_ms: [u32; 2],
}

impl Cadence {
    pub(super) fn new(now: Instant) -> Self {
        Cadence { burst_started_at: now, intervals_ms: [0; 2] }
    }

    /// Records a message. If it is periodic, which means that the last two intervals were long and about
    /// equal, returns when the previous burst began.
    fn on_message(&mut self, now: Instant) -> Option<Instant> {
        let since_burst_start = now.duration_since(self.burst_started_at);
        if since_burst_start >= BURST {
            *self = Cadence {
                burst_started_at: now,
                intervals_ms: [self.intervals_ms[1], since_burst_start.as_millis() as u32],
            };
        }
        let [previous_period, period] = self.intervals_ms.map(|ms| Duration::from_millis(ms.into()));
        let is_periodic = period >= MIN_PERIOD && period.abs_diff(previous_period) < BURST;
        if is_periodic { Some(self.burst_started_at - period) } else { None }
    }
}

impl Router {
    /// Records a message in its author's [`Cadence`]. If the message is periodic, returns when the previous
    /// burst began.
    pub(super) fn update_cadence(&mut self, entry: &StoredMessage) -> Option<Instant> {
        let tree = self.trees.iter_mut().find(|tree| tree.is_for(entry))?;
        tree.cadence.on_message(entry.cached_at)
    }

    /// Sends the deferred announcements that are due, and schedules the next ones.
    pub(super) fn send_deferred(&mut self, now: Instant) {
        for peer in self.peers.values_mut() {
            if peer.branch.deferred_until.is_some_and(|due| due <= now) {
                peer.write_notes(&self.topics);
            }
        }
        if let Some(next) = self.peers.values().filter_map(|peer| peer.branch.deferred_until).min() {
            self.wake_at(next);
        }
    }
}

impl Peer {
    /// Whether the peer has been connected since `time` without requesting an announced message. A peer that
    /// is in nobody's mesh depends on announcements and requests each message, so its announcements must not
    /// be deferred.
    pub(super) fn has_needed_no_request_since(&self, time: Instant) -> bool {
        self.connected_at < time && self.branch.last_request.is_none_or(|requested_at| requested_at < time)
    }

    /// Queues a deferred announcement of a message. If notes are already waiting for the peer, their deadline
    /// stays.
    pub(super) fn defer_announcement(&mut self, entry: &StoredMessage, topics: &Topics) {
        let is_first_note = self.branch.notes.is_empty();
        let due = if is_first_note {
            Some(entry.cached_at + limits::MAX_NOTE_DEFERRAL)
        } else {
            self.branch.deferred_until
        };
        let is_pushed = false;
        let has_waiting_notes = self.push_or_announce(entry, is_pushed, topics);
        if has_waiting_notes {
            self.branch.deferred_until = due;
        }
    }
}
