//! Subscribers that only send, such as the short-lived node of `warren pub`. This is an extension of
//! gossipsub.
//!
//! Such a *sender* forwards messages like any peer, but shows them to nobody, and they are gone when it
//! exits. So it marks its subscription, and a message counts as delivered only if it reaches one of the other
//! subscribers, the *receivers*. A receiver acknowledges the messages of a sender that it is connected to, so
//! that the sender knows when it may exit. The caller numbers the messages: see `spans.rs`.

use std::time::Instant;

use libp2p::PeerId;

use super::{Action, Event, PublishError, Router, control::hash};
use crate::{
    peer::Peer,
    score::Score,
    spans::{Span, Spans},
    topics::{TopicId, Topics},
    wire,
};

impl Router {
    /// Sets whether this node only sends in a topic, and notifies all peers of a change.
    #[doc(hidden)]
    pub fn set_sends_only(&mut self, topic: TopicId, sends_only: bool) {
        if let Some(topic) = self.topics.get_mut(topic)
            && topic.sends_only != sends_only
        {
            topic.sends_only = sends_only;
            for peer in self.peers.values_mut() {
                peer.outbox.resubscribe(topic);
            }
            self.needs_io_check = true;
        }
    }

    /// Whether a connected peer only sends in a topic.
    #[doc(hidden)]
    pub fn is_sender(&self, peer: &PeerId, topic: TopicId) -> bool {
        self.peers.get(peer).is_some_and(|peer| peer.is_sender(topic, &self.topics))
    }

    /// Returns the connected subscribers of a topic, without those that only send.
    #[doc(hidden)]
    pub fn receivers(&self, topic: TopicId) -> impl Iterator<Item = &PeerId> {
        self.peers.iter().filter(move |(_, peer)| peer.receives(topic, &self.topics)).map(|(id, _)| id)
    }

    /// Checks that a message would reach a receiver now. Otherwise fails as [`Self::publish`] does without
    /// peers.
    #[doc(hidden)]
    pub fn check_receiver(&mut self, topic: TopicId, now: Instant) -> Result<(), PublishError> {
        let is_target = |peer: &mut Peer| {
            peer.receives(topic, &self.topics) && peer.is_usable() && peer.score.value(now) >= Score::PUBLISH
        };
        if self.peers.values_mut().any(is_target) { Ok(()) } else { Err(self.no_receiver_error(topic, now)) }
    }

    /// Whether a connected peer supports acknowledgements. Browsers do not.
    #[doc(hidden)]
    pub fn acknowledges(&self, peer: &PeerId) -> bool {
        self.peers.get(peer).is_some_and(|peer| peer.acknowledges)
    }

    /// Acknowledges messages to their author, if the author is a connected sender and this node is a
    /// receiver.
    #[doc(hidden)]
    pub fn acknowledge(&mut self, author: &PeerId, topic: TopicId, spans: &Spans) {
        if let Some(peer) = self.peers.get_mut(author)
            && peer.is_sender(topic, &self.topics)
            && let Some(topic) = self.topics.get(topic)
            && !topic.sends_only
        {
            for span in spans.iter() {
                peer.outbox
                    .add_control(|control| wire::write_acknowledgement(control, &topic.name, &span.encode()));
            }
            self.needs_io_check = true;
        }
    }

    /// Returns the set of this node's messages that a receiver has acknowledged. The caller sets the run that
    /// the set refers to. The caller may also add messages that were confirmed in other ways.
    #[doc(hidden)]
    pub fn acknowledged(&mut self, topic: TopicId) -> Option<&mut Spans> {
        self.topics.get_mut(topic).map(|topic| &mut topic.acknowledged)
    }

    /// Handles a receiver's acknowledgement. Returns how many of its bytes count as useful: none, unless it
    /// is valid and this node is a sender in the topic. A peer that sends too many other bytes is paused.
    pub(super) fn on_acknowledgement(&mut self, name: &[u8], bytes: &[u8]) -> usize {
        let Some(topic) = self.topics.find(name).and_then(|topic| self.topics.get_mut(topic)) else {
            return 0;
        };
        if !topic.sends_only {
            return 0;
        }
        let Some(span) = Span::decode(bytes) else { return 0 };
        topic.acknowledged.insert(span);
        // Cause an `Event::Writable`, which wakes a publisher that waits for the acknowledgement.
        self.is_publisher_waiting = true;
        self.needs_io_check = true;
        name.len() + bytes.len() + ACKNOWLEDGEMENT_FRAMING
    }

    /// Records whether a peer's subscription is that of a sender. A change is reported as
    /// [`Event::Subscribed`], a limited number of times in each heartbeat.
    pub(super) fn update_sender_role(&mut self, from: &PeerId, name: &[u8], sends_only: bool, now: Instant) {
        let Some(peer) = self.peers.get_mut(from) else { return };
        if !sends_only && peer.sender_topics.is_empty() {
            return;
        }
        let hash = hash(name);
        let was_sender = peer.sender_topics.contains(&hash);
        peer.sender_topics.retain(|other| *other != hash);
        if sends_only {
            peer.sender_topics.push(hash);
        }
        if peer.sender_topics.len() > self.bounds.peer_topics {
            peer.sender_topics.remove(0);
        }
        if was_sender != sends_only
            && let Some(topic) = self.topics.find(name)
            && peer.subscribed.contains(topic)
            && peer.budget(now).role_changes < self.bounds.peer_topics
        {
            peer.budget(now).role_changes += 1;
            self.actions.push_back(Action::Report(Event::Subscribed { peer: *from, topic }));
        }
    }
}

/// Overhead of an RPC with one acknowledgement: 11 bytes of protobuf keys and lengths, and the fixed charge
/// for each RPC. It counts as useful bytes, because a fast sender gets an acknowledgement for each message,
/// and their overhead must not add up to `limits::USELESS_BYTES`.
const ACKNOWLEDGEMENT_FRAMING: usize = 11 + super::RPC_COST;

impl Peer {
    pub(super) fn is_sender(&self, topic: TopicId, topics: &Topics) -> bool {
        !self.sender_topics.is_empty()
            && topics
                .get(topic)
                .is_some_and(|topic| self.sender_topics.contains(&hash(topic.name.as_bytes())))
    }

    /// Whether the peer is a receiver of the topic: subscribed, and not only to send.
    pub(super) fn receives(&self, topic: TopicId, topics: &Topics) -> bool {
        self.subscribed.contains(topic) && !self.is_sender(topic, topics)
    }
}
