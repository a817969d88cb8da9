//! Encodes and decodes the [links](crate::links) from one chat message to others. They are field
//! 22 of the message's envelope.
//!
//! To edit or delete a message, its author signs a replacement: an envelope with the message's timestamp and
//! number, and a higher revision. Members never fetch a number twice, so the replacement travels inside a
//! correction, which is an ordinary message with a new number.
//!
//! ```proto
//! message Links {
//!   bytes  reply       = 1;  // the message that it answers: ID (32 bytes) and shown time in milliseconds (8)
//!   bytes  corrects    = 2;  // of a correction: the message that it changes, in the same form
//!   uint32 revision    = 3;  // of a replacement: the number of the edit, or 255 if the message is deleted
//!   bytes  original    = 4;  // of a replacement: the ID of the first version
//!   bytes  corrections = 5;  // of an edit: timestamp (8), place (12) and lead (4) of each correction that has edited the message
//!   repeated bytes replacements = 6;  // of a correction: envelopes, or frames in a private room
//! }
//! ```
//! Numbers within bytes are big-endian. A malformed field counts as absent instead of making the message
//! invalid, because members forward a message without checking its links.

use warren_base::protobuf::{Fields, Value, write_bytes, write_varints};

use super::{Body, Envelope, Header, KIND_DATA, Unverified, header::REPLY};
use crate::{
    Content, Timestamp,
    cursor::SequenceNumber,
    limits,
    links::{DELETED, DELETED_TEXT, EDIT_TEXT, Links, MessageRef},
};

// The tags of the fields of `Links`, after `REPLY`.
const CORRECTS: u64 = 2;
const REVISION: u64 = 3;
const ORIGINAL: u64 = 4;
const CORRECTIONS: u64 = 5;
const REPLACEMENTS: u64 = 6;

/// Bytes of an item of `corrections`.
const CORRECTION_BYTES: usize = 24;

/// The links of a message that has not been signed yet.
pub enum Draft {
    /// The message answers this earlier message.
    Reply(MessageRef),
    /// The message is a correction that makes this change.
    Correction(Box<Change>),
}

/// An edit or a deletion.
pub struct Change {
    /// The message to change.
    pub message: MessageRef,
    /// The message's current version.
    pub envelope: Envelope,
    /// The new text. `None` deletes the message.
    pub text: Option<String>,
}

/// Signs a replacement, and encrypts it in a private room.
type Seal<'a, E> = &'a dyn Fn(&Envelope) -> Result<Vec<u8>, E>;

impl Header {
    /// Returns the message's revision, which is 0 for its first version. A message without a number (its run
    /// is 0) cannot be edited, so its revision is always 0.
    pub fn revision(&self) -> u8 {
        if self.place.run == 0 {
            return 0;
        }
        Fields(&self.links).number(REVISION).and_then(|number| number.try_into().ok()).unwrap_or(0)
    }

    /// Returns the replacements that a correction carries. They are not validated. There are at most
    /// `EDITS + 1`, as many as a deletion needs: one for the message, and one for each edit.
    pub fn replacements(&self) -> Vec<&[u8]> {
        let mut all = Vec::new();
        for field in Fields(&self.links) {
            if let (REPLACEMENTS, Value::Bytes(data)) = field
                && all.len() <= usize::from(limits::EDITS)
            {
                all.push(data);
            }
        }
        all
    }

    pub fn decode_links(&self) -> Option<Box<Links>> {
        if self.links.is_empty() {
            return None;
        }
        let fields = Fields(&self.links);
        let revision = self.revision();
        Some(Box::new(Links {
            reply: MessageRef::decode(fields.bytes(REPLY)),
            quote: None,
            corrects: MessageRef::decode(fields.bytes(CORRECTS)),
            revision,
            original: if revision > 0 { fields.bytes(ORIGINAL).try_into().ok() } else { None },
        }))
    }
}

impl Unverified {
    /// Whether the message can be edited or deleted: it is a numbered text, action (`/me`) or attachment.
    /// Of the data with a subject, only attachments qualify. On the wire, their subject is in `text` (see
    /// `large.rs`).
    pub fn may_have_versions(&self) -> bool {
        self.first_message_number().is_some()
            && (self.content.kind != KIND_DATA || self.content.text == crate::large::ATTACHMENT)
    }
}

impl Draft {
    /// Encodes the links for a message with this timestamp and header. `seal` signs a correction's
    /// replacements.
    pub fn encode<E>(&self, time: Timestamp, header: &Header, seal: Seal<'_, E>) -> Result<Vec<u8>, E> {
        let change = match self {
            Draft::Reply(message) => return Ok(field(REPLY, &message.encode())),
            Draft::Correction(change) => change,
        };
        let versions = match &change.text {
            Some(text) => vec![change.edit_replacement(text, time, header)],
            None => change.deletion_replacements(),
        };
        let mut links = field(CORRECTS, &change.message.encode());
        for envelope in &versions {
            write_bytes(&mut links, REPLACEMENTS, &seal(envelope)?);
        }
        Ok(links)
    }
}

impl Change {
    /// Creates a second deletion of a deleted message. It also deletes the corrections in `items`, each of
    /// which is encoded by [`correction_item`].
    pub fn repeated_deletion(message: MessageRef, envelope: &Envelope, items: &[u8]) -> Self {
        let mut envelope = envelope.clone();
        envelope.header.links = with_revision(field(CORRECTIONS, items), DELETED);
        Change { message, envelope, text: None }
    }

    /// Whether the change deletes a message that is not deleted yet.
    pub fn is_first_deletion(&self) -> bool {
        self.text.is_none() && self.envelope.header.revision() != DELETED
    }

    /// Builds the replacement for an edit. `time` and `header` are those of the correction that will carry
    /// it. That correction is added to the field `corrections`, so that a later deletion can find it.
    fn edit_replacement(&self, text: &str, time: Timestamp, header: &Header) -> Envelope {
        let old_links = Fields(&self.envelope.header.links);
        let mut links = with_revision(
            field(ORIGINAL, &self.message.id),
            self.envelope.header.revision().saturating_add(1),
        );
        write_bytes(
            &mut links,
            CORRECTIONS,
            &[old_links.bytes(CORRECTIONS), &correction_item(time, header)].concat(),
        );
        let reply = old_links.bytes(REPLY);
        if !reply.is_empty() {
            write_bytes(&mut links, REPLY, reply);
        }
        let body = match self.envelope.body {
            Body::Said(Content::Action(_)) => Body::Said(Content::Action(text.into())),
            _ => Body::text(text),
        };
        self.version(body, links)
    }

    /// Returns another version of the message.
    fn version(&self, body: Body, links: Vec<u8>) -> Envelope {
        let mut version = Envelope { body, ..self.envelope.clone() };
        version.header.links = links;
        version
    }

    /// Builds the replacements for a deletion: one for the message, and one for each correction that contains
    /// an edited text of the message.
    fn deletion_replacements(&self) -> Vec<Envelope> {
        let links = with_revision(field(ORIGINAL, &self.message.id), DELETED);
        let mut versions = vec![self.version(Body::text(DELETED_TEXT), links)];
        let corrections =
            Fields(&self.envelope.header.links).bytes(CORRECTIONS).as_chunks::<CORRECTION_BYTES>().0.iter();
        versions.extend(corrections.filter_map(|item| self.blanked_correction(item)));
        versions
    }

    /// Builds the replacement that removes the text from an earlier correction, given its item of
    /// `corrections`.
    fn blanked_correction(&self, correction: &[u8]) -> Option<Envelope> {
        let (time, rest) = correction.split_first_chunk()?;
        let (place, lead) = rest.split_last_chunk()?;
        let time = Timestamp::from_bits(u64::from_be_bytes(*time));
        let body = Body::Said(Content::Action(EDIT_TEXT.into()));
        let links = with_revision(field(CORRECTS, &self.message.encode()), DELETED);
        let header =
            Header { links, lead: u32::from_be_bytes(*lead), ..SequenceNumber::decode(place).into() };
        Some(Envelope { time, header, body, ..self.envelope.clone() })
    }
}

/// Encodes the item of `corrections` for the correction with this timestamp and header.
pub fn correction_item(time: Timestamp, header: &Header) -> Vec<u8> {
    [&time.bits().to_be_bytes()[..], &header.place.encode(), &header.lead.to_be_bytes()].concat()
}

fn field(tag: u64, bytes: &[u8]) -> Vec<u8> {
    let mut links = Vec::new();
    write_bytes(&mut links, tag, bytes);
    links
}

fn with_revision(mut links: Vec<u8>, revision: u8) -> Vec<u8> {
    // `tag << 3` is protobuf's key for a varint field.
    write_varints(&mut links, &[REVISION << 3, revision.into()]);
    links
}
