//! What the bodies of large values need of the rooms: the references that are said there, and who may have a body.

use super::{Rooms, privacy::recall_post};
use crate::base::{
    features,
    model::{
        MessageId, Room, Timestamp,
        large::BodyId,
        post::{Origin, Post},
    },
};

/// A large value that was said in a room.
pub(crate) struct Reference {
    pub(crate) room: Room,
    pub(crate) body: BodyId,
    pub(crate) author: libp2p::PeerId,
    pub(crate) claim: Claim,
    /// The number of its line, if this node has just said it.
    pub(crate) own: Option<u32>,
    pub(crate) is_attachment: bool,
}

/// Names the message of a reference.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Claim {
    /// The hash of its subject if it is retained, or else 0.
    pub(crate) subject: u64,
    pub(crate) time: Timestamp,
    pub(crate) id: MessageId,
}

impl Rooms {
    /// Notes a post for [`Self::take_references`], if it has a large value.
    pub(super) fn note_large(&mut self, room: &Room, post: &Post) {
        if features::HAS_LARGE {
            self.references.extend(self.reference(room, post));
        }
    }

    /// The same for the retained values that were read from disk: the older ones have no turn.
    pub(crate) fn note_retained(&mut self, room: &Room) {
        for entry in self.memory.history.retained(room) {
            let post = recall_post(&self.privacy.keys, room, entry, Origin::Earlier);
            self.references.extend(post.and_then(|post| self.reference(room, &post)));
        }
    }

    pub(crate) fn take_references(&mut self) -> Vec<Reference> {
        std::mem::take(&mut self.references)
    }

    /// Whether a message is the last value of its subject.
    pub(crate) fn is_current(&self, room: &Room, claim: &Claim) -> bool {
        self.memory.history.is_last(room, claim.time, &claim.id)
    }

    /// The time by the node's clock, and the earliest one of which it remembers messages.
    pub(crate) fn times(&self) -> (Timestamp, Timestamp) {
        (self.clock.time(), self.memory.history.since(self.clock.time()))
    }

    /// The name of a room on the wire. `None`: this node is not in it, or has no key for it.
    pub(crate) fn wire_name(&self, room: &Room) -> Option<Room> {
        self.subscription(room).and_then(|_| self.privacy.topic(room))
    }

    /// Whether this node keeps a room that it cannot read.
    pub(crate) fn is_kept(&self, room: &Room) -> bool {
        self.privacy.is_kept(room)
    }

    /// Whether this node reads a room that others keep.
    pub(crate) fn has_keeper(&self, room: &Room) -> bool {
        self.privacy.keys.get(room).is_some_and(|access| access.has_keeper())
    }

    /// Whether this node is in a room only for as long as some clients are connected.
    pub(crate) fn is_visited(&self, room: &Room) -> bool {
        self.joined.is_visited(room)
    }

    /// Whether this node fetches the bodies of a room for which no client asks.
    pub(crate) fn keeps_bodies(&self, room: &Room) -> bool {
        self.joined.contains_key(room) && !self.is_visited(room)
    }

    /// The number of this node's next line in a room.
    pub(crate) fn lines_sent(&self, room: &Room) -> u32 {
        self.joined.get(room).map_or(0, |state| state.place.number)
    }

    fn reference(&self, room: &Room, post: &Post) -> Option<Reference> {
        let message = post.message.as_ref()?;
        let data = message.content.data()?;
        let body = data.large().filter(|_| !self.moderation.is_muted(&post.author))?.id();
        let subject = if data.is_retained { data.subject.hash() } else { 0 };
        let claim = Claim { subject, time: post.time, id: message.id };
        let own = post.is_own().then_some(post.place.number);
        Some(Reference {
            room: room.clone(),
            body,
            author: post.author,
            claim,
            own,
            is_attachment: message.content.attachment().is_some(),
        })
    }
}
