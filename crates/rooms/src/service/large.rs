//! Collects the references to large payloads that enter a room's log. The node takes the references from
//! here, and passes them to the store that fetches and keeps large payloads.

use warren_history::Entry;
use warren_model::{
    MessageId, Room, Timestamp,
    batch::{Batch, Origin},
    cursor::Author,
    dating::Steady,
    features,
    large::PayloadId,
    leaf,
};

use super::{Rooms, privacy::decode_batch, shared::Shared};

/// The changes of the log that the store of large payloads has yet to get.
#[derive(Default)]
pub struct References {
    /// Large payloads that have entered the log.
    pub references: Vec<Reference>,
    /// Messages that were edited or deleted. If such a message was an attachment, its large payload may no
    /// longer be needed.
    pub replaced: Vec<(Room, Referrer)>,
}

/// A large payload that was published in a room.
pub struct Reference {
    pub room: Room,
    pub payload: PayloadId,
    pub author: libp2p::PeerId,
    pub claim: Claim,
    /// The number of the value's message, if this node has just sent the value.
    pub own_message_number: Option<u32>,
    /// Whether the value was sent a moment ago, so that its large payload may still be on its way to the
    /// neighbours.
    pub is_young: bool,
}

/// The author and the timestamp of a message that may refer to a large payload.
pub type Referrer = (Author, Timestamp);

/// The message that refers to a large payload, and so is the reason for keeping it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Claim {
    /// The hash of the subject if the value is retained, or else 0.
    pub subject: u64,
    pub time: Timestamp,
    pub id: MessageId,
    /// When the message arrived. Its age limit counts from this time.
    pub arrived: Steady,
    /// Whether the value is an attachment, and so is kept as long as the room's chat.
    pub is_attachment: bool,
    /// Whether the value is addressed to leaves, and so is kept until those have it.
    pub is_command: bool,
}

impl Rooms {
    /// Collects the large payloads among a room's retained values after they were read from disk. Older
    /// retained values have no position in the log, and so never reach [`References::note_large`].
    pub fn note_retained(&mut self, room: &Room) {
        for entry in self.shared.log.history().retained(room) {
            self.references.note_stored(room, entry, &self.shared);
        }
    }
}

impl References {
    /// Collects a batch, if it has a large payload.
    pub(super) fn note_large(&mut self, room: &Room, batch: &Batch, shared: &Shared) {
        if features::HAS_LARGE {
            self.references.extend(reference(room, batch, shared.clocks.steady(), shared));
        }
    }

    /// Collects a stored message, if it has a large payload.
    pub(super) fn note_stored(&mut self, room: &Room, entry: &Entry, shared: &Shared) {
        let batch = decode_batch(&shared.membership.privacy().private_rooms, room, entry, Origin::Earlier);
        self.references.extend(batch.and_then(|batch| reference(room, &batch, entry.arrived, shared)));
    }

    /// Collects an edited or deleted message.
    pub(super) fn note_replaced(&mut self, room: &Room, entry: &Entry) {
        if features::HAS_LARGE {
            self.replaced.push((room.clone(), (entry.author(), entry.time)));
        }
    }
}

/// Returns the reference to a batch's large payload, unless it has none or its author is muted or removed.
fn reference(room: &Room, batch: &Batch, arrived: Steady, shared: &Shared) -> Option<Reference> {
    let message = batch.message.as_ref()?;
    let data = message.content.data()?;
    let large = data.large()?;
    if shared.membership.moderation().is_muted(&batch.author) || shared.membership.is_from_shut_out(batch) {
        return None;
    }
    let payload = large.id();
    let subject = if data.is_retained { data.subject.hash() } else { 0 };
    let claim = Claim {
        subject,
        time: batch.time,
        id: message.id,
        arrived,
        is_attachment: message.content.attachment().is_some(),
        is_command: leaf::is_downward(data.subject.as_str()),
    };
    let own_message_number = batch.is_own().then_some(batch.place.number);
    Some(Reference {
        room: room.clone(),
        payload,
        author: batch.author,
        claim,
        own_message_number,
        is_young: own_message_number.is_some()
            || matches!(batch.origin, Origin::Gossip)
            || shared.clocks.seems_young(batch.time),
    })
}
