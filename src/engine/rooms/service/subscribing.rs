//! Subscriptions to topics, each with what lets links abridge its messages.

use std::{sync::Arc, time::Instant};

use super::Rooms;
use crate::{
    base::model::Room,
    engine::rooms::abridging::Envelopes,
    net::gossip::{
        Router, TopicId,
        link::{self, Abridgers},
    },
};

impl Rooms {
    /// The table for the node's connections.
    pub(crate) fn abridgers(&self) -> Abridgers {
        self.abridgers.clone()
    }

    /// This node has just subscribed to the present topic of a room.
    pub(super) fn offer_abridging(&self, room: &Room, topic: Option<TopicId>, mesh: &Router) {
        if link::IS_BUILT
            && !self.publisher.is_plain()
            && let Some(name) = topic.and_then(|topic| mesh.name(topic))
        {
            let abridger = match self.privacy.keys.get(room) {
                Some(access) => access.abridger(),
                None => Some(Arc::new(Envelopes) as _),
            };
            self.abridgers.set(name, abridger);
        }
    }
}

/// Leaves a topic, and takes its key from the links.
pub(super) fn unsubscribe(topic: TopicId, abridgers: &Abridgers, mesh: &mut Router, now: Instant) {
    if let Some(name) = mesh.name(topic).filter(|_| link::IS_BUILT) {
        abridgers.set(name, None);
    }
    mesh.unsubscribe(topic, now);
}
