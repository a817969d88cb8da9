//! Decides whether this node accepts a retained value for which it would have to vouch: one of its own
//! clients, of a leaf, or of a neighbour that is in the room only to send. Such a value is refused unless it
//! can stay.

use libp2p::PeerId;
use warren_history::{NewValue, cost_of_value};
use warren_model::{
    Content, Data, Room,
    batch::Origin,
    cursor::author_of,
    envelope::{Body, Envelope},
    features, leaf,
    space::Cost,
};

use super::{privacy::decode_batch, shared::Shared};
use crate::error::RoomError;

/// Refuses a client's message if it is a retained value that does not fit. `envelope_bytes` is its size as it
/// is stored.
pub(super) fn check_own(
    room: &Room,
    body: &Body,
    envelope_bytes: usize,
    shared: &Shared,
) -> Result<(), RoomError> {
    // The MQTT server has checked the messages of its series already, before it delivered them.
    let Some(data) = retained_data(body).filter(|data| data.position().is_none()) else { return Ok(()) };
    let subject = &data.subject;
    let remedy = if !fits(room, &shared.membership.local(), data, envelope_bytes, shared) {
        if shared.log.has_disk() {
            "delete some, raise --keep-bytes or --keep-disk, or free space on the disk".into()
        } else {
            "delete some, raise --keep-bytes, or give --history".into()
        }
    } else if features::LEAVES.is_built && exceeds_leaf_quota(room, data, shared) {
        format!("a hub retains {} bytes for each leaf, so delete some", leaf::RETAINED_BYTES)
    } else {
        return Ok(());
    };
    Err(RoomError::Publish(format!("there is no space for the retained message '{subject}'; {remedy}")))
}

/// Whether an envelope has to be dropped, because it is a retained value that does not fit, and its author is
/// in the room only to send. That author keeps no copy, and takes an acknowledgement for the promise of one.
pub(super) fn is_refused_to_sender(envelope: &Envelope, envelope_bytes: usize, shared: &Shared) -> bool {
    let Envelope { room, author, body, .. } = envelope;
    let Some(data) = retained_data(body) else { return false };
    let is_sender = shared.membership.joined().get(room).is_some_and(|state| state.is_sender(author));
    is_sender && !fits(room, author, data, envelope_bytes, shared)
}

/// Returns the data of a retained value that is not a deletion.
fn retained_data(body: &Body) -> Option<&Data> {
    let Body::Said(Content::Data(data)) = body else { return None };
    (data.is_retained && !data.bytes.is_empty()).then_some(data)
}

fn fits(room: &Room, author: &PeerId, data: &Data, envelope_bytes: usize, shared: &Shared) -> bool {
    let history = shared.log.history();
    // A node without a history leaves all retaining to the other members.
    if !history.is_on() {
        return true;
    }
    let cost = cost_of_value(envelope_bytes, data.is_large());
    let value = NewValue { author: author_of(author), subject: data.subject.hash(), cost };
    history.admits(room, value, shared.log.retained_space(room), Cost::default())
}

/// Whether this node is a leaf whose hub would not retain a further value.
fn exceeds_leaf_quota(room: &Room, data: &Data, shared: &Shared) -> bool {
    let Some(own) = shared.membership.leaf(room) else { return false };
    let cost = |data: &Data| leaf::retained_cost(data.bytes.len() + data.series.len());
    let mut used = cost(data);
    let mut replaced = 0;
    let values = shared.log.history().retained(room);
    // No value counts for more than its envelope, so a few values need no decoding.
    if used + values.clone().map(|entry| entry.size()).sum::<usize>() <= leaf::RETAINED_BYTES {
        return false;
    }
    for entry in values {
        let batch = decode_batch(&shared.membership.privacy().private_rooms, room, entry, Origin::Earlier);
        if let Some(other) = batch.as_ref().and_then(|batch| batch.message.as_ref()?.content.data())
            && !other.bytes.is_empty()
            && leaf::scope(other.subject.as_str()) == own.name.as_str()
        {
            if other.subject == data.subject {
                replaced = cost(other);
            } else {
                used += cost(other);
            }
        }
    }
    used > leaf::RETAINED_BYTES && cost(data) > replaced
}
