//! Keeps the broker's copy of the retained messages in step with the room.
//!
//! Most changes reach the broker as envelopes. The [`Mirror`] covers the rest: it loads the retained messages
//! at the start, reads them again when some may have changed without an envelope, and finds out which ones
//! the room has evicted.

use std::{
    task::{Context, Poll},
    time::Duration,
};

use warren_engine::api::{Handle, Refusal, Reply, RoomClient};
use warren_history::Walk;
use warren_model::{Message, Room};
use warren_rooms::Retained;

use super::{Broker, Provenance, version};
use crate::{losses::Loss, retained::Replay};

/// Maximum length of [`Broker::early_keys`]. A clean stop writes them, at 21 bytes each.
const MAX_EARLY_KEYS: usize = 1024;

/// Reads the room's retained messages. It is a separate client of the node, so that its requests do not wait
/// behind an envelope.
pub(crate) struct Mirror {
    client: RoomClient,
    /// The progress through the room's retained messages, which are read in passes.
    walk: Walk,
    /// The pending request, and how many insertions the broker's copy had seen (its `serial`) when the
    /// request was sent.
    request: Option<(Reply<Retained>, u64)>,
    /// Whether the retained messages may have changed, so that another pass is needed.
    pub(crate) is_stale: bool,
}

impl Mirror {
    pub(crate) fn new(node: Handle, room: Room) -> Self {
        Mirror { client: RoomClient::new(node, room), walk: Walk::default(), request: None, is_stale: false }
    }

    /// Whether the first pass through the retained messages is complete.
    pub(crate) fn is_loaded(&self) -> bool {
        self.walk.from.is_some()
    }

    /// Whether the broker's copy has all retained messages that the room is known to have.
    pub(crate) fn is_current(&self) -> bool {
        self.is_loaded() && !self.is_stale && self.request.is_none() && self.walk.bookmark.is_none()
    }

    /// Sends the next request if one is needed, and handles the node's answer.
    pub(crate) fn poll(&mut self, broker: &mut Broker, cx: &mut Context<'_>) -> Result<(), Refusal> {
        // A broker that has used up its turn sends no request, so that waiting envelopes come first. The
        // exception is an overfull copy: it has outgrown its budget, so the room may have evicted messages.
        if !broker.is_ready() && !broker.retained.is_overfull() {
            return Ok(());
        }
        if self.request.is_none() {
            // For an overfull copy, the request has no walk, and asks only which subjects the room still has.
            // Otherwise it asks for messages: during the first pass, in the middle of a later one (when
            // `bookmark` is set), or to begin a new pass.
            let is_pass_unfinished = !self.is_loaded() || self.walk.bookmark.is_some();
            let walk = if broker.retained.is_overfull() {
                None
            } else if is_pass_unfinished || std::mem::take(&mut self.is_stale) {
                Some(Box::new(self.walk))
            } else {
                return Ok(());
            };
            let request = self.client.retained(walk);
            self.request = Some((request, broker.retained.serial));
        }
        let Some((request, serial)) = &mut self.request else { return Ok(()) };
        let serial = *serial;
        let Poll::Ready(answer) = request.as_mut().poll(cx) else { return Ok(()) };
        self.request = None;
        // Any `turn_work` makes the server run another turn, in which the next request can be sent.
        broker.turn_work += 1;
        match answer.inspect_err(|_| self.walk = Walk::default())? {
            Retained::Values(messages, walk) => {
                let is_first_pass = !self.is_loaded();
                for (message, rank, age, early_key) in messages.iter() {
                    broker.update_retained(message, *rank, *age, is_first_pass);
                    if let Some(key) = early_key {
                        broker.on_early_value(*key);
                    }
                }
                self.walk = *walk;
            }
            Retained::Subjects(subjects) => {
                broker.retained.remove_evicted(&subjects, serial, &mut |topic| {
                    broker.losses.add(Loss::Evicted, 1, topic)
                });
            }
        }
        Ok(())
    }
}

impl Broker {
    /// Notes a retained message that was fetched ahead of the past.
    fn on_early_value(&mut self, key: u64) {
        if self.early_keys.len() >= MAX_EARLY_KEYS {
            self.early_keys.remove(0);
            for session in &mut self.sessions {
                session.early_count = session.early_count.saturating_sub(1);
            }
        }
        self.early_keys.push(key);
    }

    /// Sends the retained messages and deletions again to the sessions from before the start. Call it if this node has
    /// lost a part of its past, as by a restore: their clients may have got messages since that the sessions do not
    /// know of.
    pub(crate) fn resend_retained(&mut self) {
        self.retained.may_lack_delivered_messages = true;
        self.turn_work += 1;
        for session in self.sessions.iter_mut().filter(|session| session.is_restored) {
            let is_new = true;
            for subscription in session.subscriptions.iter().filter(|each| each.wants_retained(is_new)) {
                let filter = subscription.filter.as_str();
                session.queue.deferred.on_subscribe(filter, !is_new, self.log.end());
                session.queue.replays.cancel(filter);
                let mut replay = Replay::new(subscription.clone(), &self.retained);
                replay.has_deletions = true;
                session.queue.replay(replay);
            }
        }
    }

    /// Handles a retained message or a deletion that the room has. Subscribers get it if it is a change.
    pub(crate) fn retain_and_notify_subscribers(&mut self, message: &Message, rank: u64, age: Duration) {
        self.update_retained(message, rank, age, false);
    }

    /// Puts a retained message or a deletion into the broker's copy. Subscribers do not get it.
    pub(crate) fn retain_silently(&mut self, message: &Message, rank: u64, age: Duration) {
        self.update_retained(message, rank, age, true);
    }

    /// Applies a retained message or a deletion to the broker's copy. Unless `is_silent`, subscribers get it
    /// if it is a change.
    fn update_retained(&mut self, message: &Message, rank: u64, age: Duration, is_silent: bool) {
        let Some(data) = message.content.data() else { return };
        self.turn_work += data.bytes.len();
        // If the series is this broker's, the message came from one of its own clients.
        if let Some(own) = data.position().filter(|position| position.series == self.outbox.position.series) {
            self.on_own_stored(data, own.number, version(message, rank));
        } else if self.changes_retained(message, rank) {
            // A deletion has an empty payload. Subscribers get it only if they may have got a message that it
            // deletes.
            let concerns_subscribers = !data.bytes.is_empty()
                || self.retained.may_lack_delivered_messages
                || self.retained.may_have(self.topic_of(data.subject.as_str()));
            let provenance =
                if concerns_subscribers && !is_silent { Provenance::Mirrored } else { Provenance::Loaded };
            self.distribute_by_provenance(message, rank, provenance, age, &[]);
        }
    }

    /// Whether a message changes the retained message of its topic.
    pub(super) fn changes_retained(&self, message: &Message, rank: u64) -> bool {
        let Some(data) = message.content.data().filter(|data| data.is_retained) else { return false };
        self.retained.get(self.topic_of(data.subject.as_str())).is_none_or(|known| {
            known.version.rank() < rank || known.version.rank() == rank && !known.has_payload(&data.bytes)
        })
    }
}
