//! What the bodies of large values need of the rooms: the references that are said there, and who may have a body.

use super::{Rooms, privacy::recall_post};
use crate::{
    base::{
        features,
        model::{
            MessageId, Room, Timestamp,
            cursor::Author,
            dating::{Steady, millis},
            large::BodyId,
            post::{Origin, Post},
        },
    },
    engine::{limits::HISTORY_YOUNG, rooms::history::Entry},
};

/// A large value that was said in a room.
pub(crate) struct Reference {
    pub(crate) room: Room,
    pub(crate) body: BodyId,
    pub(crate) author: libp2p::PeerId,
    pub(crate) claim: Claim,
    /// The number of its line, if this node has just said it.
    pub(crate) own: Option<u32>,
    /// It was said a moment ago, so its body may still be on its way to the neighbours.
    pub(crate) is_young: bool,
}

/// The author and the timestamp of a line that may refer to a body.
pub(crate) type Referrer = (Author, Timestamp);

/// Names the message of a reference.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Claim {
    /// The hash of its subject if it is retained, or else 0.
    pub(crate) subject: u64,
    pub(crate) time: Timestamp,
    pub(crate) id: MessageId,
    /// Its age counts from here.
    pub(crate) arrived: Steady,
    /// It is a part of the room's conversation.
    pub(crate) is_attachment: bool,
}

impl Rooms {
    /// Notes a post for [`Self::take_references`], if it has a large value.
    pub(super) fn note_large(&mut self, room: &Room, post: &Post) {
        if features::HAS_LARGE {
            self.references.extend(self.reference(room, post, self.steady()));
        }
    }

    /// The same for the retained values that were read from disk: the older ones have no turn.
    pub(crate) fn note_retained(&mut self, room: &Room) {
        for entry in self.memory.history.retained(room) {
            let post = recall_post(&self.privacy.keys, room, entry, Origin::Earlier);
            self.references.extend(post.and_then(|post| self.reference(room, &post, entry.arrived)));
        }
    }

    /// The same for another message from the disk.
    pub(super) fn note_stored(&mut self, room: &Room, entry: &Entry) {
        let post = recall_post(&self.privacy.keys, room, entry, Origin::Earlier);
        self.references.extend(post.and_then(|post| self.reference(room, &post, entry.arrived)));
    }

    pub(crate) fn take_references(&mut self) -> Vec<Reference> {
        std::mem::take(&mut self.references)
    }

    /// The lines that were edited or deleted since the last call.
    pub(crate) fn take_replaced(&mut self) -> Vec<(Room, Referrer)> {
        std::mem::take(&mut self.replaced)
    }

    /// Whether a message is the last value of its subject.
    pub(crate) fn is_current(&self, room: &Room, claim: &Claim) -> bool {
        self.memory.history.is_last(room, claim.time, &claim.id)
    }

    /// Whether a message is older than the room keeps them. Its ID is zero if only its body is known.
    pub(crate) fn has_expired(&self, room: &Room, claim: &Claim) -> bool {
        self.steady() - claim.arrived > millis(self.memory.age(room, claim.is_attachment))
    }

    /// The `--keep-disk` that is in force. `None`: the default.
    pub(crate) fn disk_bytes(&self) -> Option<u64> {
        self.memory.store().and_then(|store| store.bytes)
    }

    /// Whether a stamp looks like one of a moment ago. That decides only how patiently a body is sought.
    pub(crate) fn seems_young(&self, time: Timestamp) -> bool {
        time.is_near(self.clock.time(), HISTORY_YOUNG)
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

    fn reference(&self, room: &Room, post: &Post, arrived: Steady) -> Option<Reference> {
        let message = post.message.as_ref()?;
        let data = message.content.data()?;
        let body = data.large().filter(|_| !self.moderation.is_muted(&post.author))?.id();
        let subject = if data.is_retained { data.subject.hash() } else { 0 };
        let claim = Claim {
            subject,
            time: post.time,
            id: message.id,
            arrived,
            is_attachment: message.content.attachment().is_some(),
        };
        let own = post.is_own().then_some(post.place.number);
        Some(Reference {
            room: room.clone(),
            body,
            author: post.author,
            claim,
            own,
            is_young: own.is_some() || matches!(post.origin, Origin::Gossip) || self.seems_young(post.time),
        })
    }
}
