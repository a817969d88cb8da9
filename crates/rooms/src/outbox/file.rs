//! Encodes and decodes the file `outbox`, in which the [`Outbox`](super::Outbox) stores unconfirmed chat
//! messages.
//!
//! ```text
//! file   = "warren outbox 1\n", (length as a varint, record)*
//! record = a protobuf message, encrypted to the node's identity unless the build has no private rooms:
//!          1 varints: ID, time typed in ms, 1 if the room is private, 1 if it is an action
//!          2 room   3 meeting point   4 text   5 envelope   6 message ID
//!          7 the message that it answers   8 the message that it corrects   9 the envelope of that message, while 5 is empty
//!          or only 10: the IDs of messages that are gone, as varints
//! ```
//! Changes are appended. A record replaces an earlier one with the same ID, and takes its position.
//!
//! The meeting point identifies a private room.

use std::str::FromStr;

use libp2p::identity::Keypair;
use warren_base::{
    flat::FlatSet,
    protobuf::{Fields, take, varint, varints, write_bytes, write_varint, write_varints},
};
use warren_model::{Content, MessageRef, Room, features};
use warren_private::sealed;

use super::{Destination, RoomQueue, Unsent};

const FIRST_LINE: &[u8] = b"warren outbox 1\n";

/// The tag of the field that lists removed messages.
const REMOVED_IDS_TAG: u64 = 10;

/// Tracks what the file will contain once all pending writes have completed.
#[derive(Default)]
pub(super) struct Contents {
    /// The IDs of the messages in the file.
    ids: FlatSet<u64>,
    /// The file's length, or 0 if it is unknown. Nothing can be appended then.
    file_bytes: usize,
    /// Whether the file has earlier versions of messages, or messages that were removed.
    pub(super) has_outdated: bool,
}

impl Contents {
    /// Encodes the whole file.
    pub(super) fn encode(&mut self, queues: &mut [RoomQueue], key: &Keypair) -> Vec<u8> {
        seal_changed(queues, key);
        let mut bytes = FIRST_LINE.to_vec();
        let mut ids = FlatSet::default();
        for unsent in queues.iter().flat_map(|queue| &queue.messages) {
            push_record(&mut bytes, &unsent.record);
            ids.insert(unsent.id);
        }
        *self = Contents { ids, file_bytes: bytes.len(), has_outdated: false };
        bytes
    }

    /// Returns the bytes to append, or `None` if the whole file has to be written: its length is unknown, or
    /// it would grow to more than twice the size of the current records.
    pub(super) fn encode_changes(&mut self, queues: &mut [RoomQueue], key: &Keypair) -> Option<Vec<u8>> {
        let (mut bytes, changed_count) = seal_changed(queues, key);
        // The loop takes out the IDs of the messages that still exist, which leaves those of the removed
        // ones.
        let mut removed_ids = std::mem::take(&mut self.ids);
        let mut new_count = 0;
        let mut live_bytes = 0;
        for unsent in queues.iter().flat_map(|queue| &queue.messages) {
            let was_in_file = removed_ids.remove(&unsent.id);
            if !was_in_file {
                new_count += 1;
            }
            live_bytes += unsent.record.len();
            self.ids.insert(unsent.id);
        }
        // A changed message that is not new makes its earlier record outdated.
        self.has_outdated |= changed_count > new_count || !removed_ids.is_empty();
        if !removed_ids.is_empty() {
            let mut ids = Vec::new();
            let mut record = Vec::new();
            for id in removed_ids.iter() {
                write_varint(&mut ids, *id);
            }
            write_bytes(&mut record, REMOVED_IDS_TAG, &ids);
            push_record(&mut bytes, &seal(record, key)?);
        }
        let is_length_known = self.file_bytes > 0;
        self.file_bytes += bytes.len();
        (is_length_known && self.file_bytes <= 2 * live_bytes).then_some(bytes)
    }

    /// Decodes the file. Returns the readable messages, and whether the file was intact.
    pub(super) fn decode(&mut self, bytes: &[u8], key: &Keypair) -> (Vec<(Destination, Unsent)>, bool) {
        let mut rest = bytes.get(FIRST_LINE.len()..).unwrap_or_default();
        let mut is_intact = bytes.starts_with(FIRST_LINE);
        let mut messages = Vec::new();
        while !rest.is_empty() {
            let Some(record) = varint(&mut rest).and_then(|length| take(&mut rest, length.try_into().ok()?))
            else {
                return (messages, false);
            };
            let before = messages.len();
            if apply(record, key, &mut messages).is_none() {
                is_intact = false;
            }
            // A record that adds no message has replaced or removed one, or is damaged.
            self.has_outdated |= messages.len() <= before;
        }
        (messages, is_intact)
    }
}

/// Encodes and encrypts each message that is new or has changed, which its empty `record` shows. Returns the
/// new records in the file's format, and their number.
fn seal_changed(queues: &mut [RoomQueue], key: &Keypair) -> (Vec<u8>, usize) {
    let mut bytes = Vec::new();
    let mut count = 0;
    for RoomQueue { to, messages, .. } in queues {
        for unsent in messages.iter_mut().filter(|unsent| unsent.record.is_empty()) {
            // Encryption fails only for a key that cannot be exported, and this key is stored in a file.
            unsent.record = encode_message(to, unsent, key).unwrap_or_default();
            push_record(&mut bytes, &unsent.record);
            count += 1;
        }
    }
    (bytes, count)
}

/// Appends a record to `bytes`, preceded by its length.
fn push_record(bytes: &mut Vec<u8>, record: &[u8]) {
    write_varint(bytes, record.len() as u64);
    bytes.extend_from_slice(record);
}

/// Applies one record to `messages`: it adds or replaces a message, or removes some. Returns `None` if the
/// record is damaged.
fn apply(record: &[u8], key: &Keypair, messages: &mut Vec<(Destination, Unsent)>) -> Option<()> {
    let plaintext = if features::PRIVATE.is_built { sealed::open(key, record)? } else { record.into() };
    let mut removed_ids = Fields(&plaintext).bytes(REMOVED_IDS_TAG);
    if removed_ids.is_empty() {
        let (to, new_message) = decode_message(record, &plaintext)?;
        match messages.iter_mut().find(|(_, unsent)| unsent.id == new_message.id) {
            Some(earlier) => *earlier = (to, new_message),
            None => messages.push((to, new_message)),
        }
    }
    while let Some(id) = varint(&mut removed_ids) {
        messages.retain(|(_, unsent)| unsent.id != id);
    }
    Some(())
}

fn encode_message(to: &Destination, unsent: &Unsent, key: &Keypair) -> Option<Vec<u8>> {
    let (text, is_action) = unsent.content.text();
    let [reply, corrects] =
        [unsent.reply, unsent.corrects].map(|other| other.map(|other| other.encode()).unwrap_or_default());
    let message = unsent.message.as_ref().map_or(&[][..], |id| id);
    let corrected_envelope = if unsent.envelope.is_empty() { &unsent.corrected_envelope[..] } else { &[] };
    let mut numbers = Vec::new();
    let mut record = Vec::new();
    write_varints(&mut numbers, &[unsent.id, unsent.time_ms, to.is_private.into(), is_action.into()]);
    let room = to.room.as_str();
    let point = to.meeting_point.as_ref().map_or("", Room::as_str);
    let fields: [&[u8]; _] = [
        &numbers,
        room.as_bytes(),
        point.as_bytes(),
        text.as_bytes(),
        &unsent.envelope,
        message,
        &reply,
        &corrects,
        corrected_envelope,
    ];
    for (tag, field) in (1..).zip(fields) {
        write_bytes(&mut record, tag, field);
    }
    seal(record, key)
}

/// Encrypts a record to this node's own key, unless the build has no private rooms.
fn seal(record: Vec<u8>, key: &Keypair) -> Option<Vec<u8>> {
    if features::PRIVATE.is_built {
        sealed::seal(key, &sealed::public_key(key)?, &record)
    } else {
        Some(record)
    }
}

/// Decodes a message from `plaintext`, the plaintext of `record`.
fn decode_message(record: &[u8], plaintext: &[u8]) -> Option<(Destination, Unsent)> {
    let field = |tag| Fields(plaintext).bytes(tag);
    let [id, time_ms, is_private, kind] = varints(&mut field(1))?;
    let content = match kind {
        0 => Content::Text(parse(field(4))?),
        1 => Content::Action(parse(field(4))?),
        _ => return None,
    };
    let to =
        Destination { room: parse(field(2))?, is_private: is_private != 0, meeting_point: parse(field(3)) };
    Some((
        to,
        Unsent {
            id,
            envelope: field(5).into(),
            message: field(6).try_into().ok(),
            reply: MessageRef::decode(field(7)),
            corrects: MessageRef::decode(field(8)),
            corrected_envelope: field(9).into(),
            record: record.into(),
            ..Unsent::new(None, time_ms, content)
        },
    ))
}

fn parse<T: FromStr>(bytes: &[u8]) -> Option<T> {
    str::from_utf8(bytes).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::{super::Outbox, *};

    /// Types, signs and delivers messages, each with a write of its own. Returns the bytes written after each
    /// of these stages.
    fn written(count: usize) -> [usize; 3] {
        let key = &Keypair::generate_ed25519();
        let Outbox { queues, contents, .. } = &mut {
            let mut outbox = Outbox::open(None, key, &Default::default());
            outbox.queue(Destination {
                room: "den".parse().expect("a room"),
                is_private: false,
                meeting_point: None,
            });
            outbox
        };
        let stages: [fn(&mut Vec<Unsent>, usize); 3] = [
            |messages, _| messages.push(Unsent::new(None, 0, Content::Text("x".repeat(100)))),
            |messages, at| messages[at].set_envelope(&[7; 300]),
            |messages, _| drop(messages.remove(0)),
        ];
        let (mut file, mut total) = (Vec::new(), 0);
        let totals = stages.map(|change| {
            for at in 0..count {
                change(&mut queues[0].messages, at);
                let bytes = contents.encode_changes(queues, key).unwrap_or_else(|| {
                    file.clear();
                    contents.encode(queues, key)
                });
                total += bytes.len();
                file.extend(bytes);
                if at == 2 {
                    let (read, is_intact) = Contents::default().decode(&file, key);
                    assert!(
                        is_intact
                            && read
                                .iter()
                                .map(|(_, unsent)| &unsent.record)
                                .eq(queues[0].messages.iter().map(|unsent| &unsent.record))
                    );
                }
            }
            total
        });
        assert_eq!(file, FIRST_LINE);
        totals
    }

    #[test]
    fn ten_times_the_messages_write_at_most_twelve_times_the_bytes() {
        let (few, many) = (written(20), written(200));
        assert!(few.iter().zip(many).all(|(few, many)| many <= 12 * few), "{few:?} {many:?}");
    }
}
