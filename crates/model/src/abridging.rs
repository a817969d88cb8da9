//! Splits an envelope into parts, so that a gossip [link](warren_gossip::internal::link) can omit the bytes that
//! the other end already knows, and joins the parts again. `names` rarely change between an author's
//! messages, `counters` change little, and `rest` is new each time. The numbers below are the protobuf tags
//! of the [envelope](super::envelope).
//!
//! ```text
//! content  = names (fields 1 to 4), stamp (5 and 6), payload (7 to 12), numbers (13, and the start of 15), others
//! counters = stamp, numbers
//! rest     = length of payload u16 (big-endian), length of the signature u8, signature, payload, others
//! ```
//!
//! In a private room, the gossip link between two peers pads messages to hide their length.

use libp2p::PeerId;
use warren_base::protobuf::{Fields, take, write_bytes};
use warren_gossip::internal::link::{Abridger, Parts, Proof};

use crate::Timestamp;

/// The multiple of bytes to which a gossip link pads the subject and payload of a private room's data. It is
/// small, since a device pays for each byte.
const DATA_PADDING: usize = 32;

/// The multiple of bytes to which a gossip link pads all other messages of a private room. Most chat messages
/// fit into the first step.
const TEXT_PADDING: usize = 64;

/// Length of an Ed25519 signature in bytes. An envelope with a shorter signature is not abridged.
const MIN_SIGNATURE_BYTES: u8 = 64;

/// Bytes of the fields `time` (1 for the tag and 8 for the value) and `kind` (1 and 1).
const STAMP_BYTES: usize = 11;

/// Bytes of the field `place`, and of `series` up to its number. The MQTT properties that follow in `series`
/// are user data, so they are not counters.
const NUMBER_BYTES: usize = 24;

/// The value of the field `kind` in a message with a subject.
const KIND_DATA: u8 = 5;

/// The abridger of a public room.
pub struct Envelopes;

impl Abridger for Envelopes {
    /// Returns an empty proof of access to the room, since anybody may read a public room.
    fn proof(&self, _: &PeerId, _: &PeerId) -> Option<Proof> {
        Some(Proof::default())
    }

    fn split(&self, data: &[u8]) -> Option<Parts> {
        // In an envelope, field 1 is the content and field 2 its signature.
        let mut content = Fields(data).bytes(1);
        let signature = Fields(data).bytes(2);
        let names = take_fields(&mut content, &[1, 2, 3, 4], usize::MAX)?;
        let stamp = take_fields(&mut content, &[5, 6], STAMP_BYTES)?;
        let payload = take_fields(&mut content, &[7, 8, 9, 10, 11, 12], usize::MAX)?;
        let numbers = take_fields(&mut content, &[13, 15], NUMBER_BYTES)?;
        let [high, low] = (payload.len() as u16).to_be_bytes();
        let rest = [&[high, low, signature.len() as u8], signature, payload, content].concat();
        Some(Parts { names: names.to_vec(), counters: [stamp, numbers].concat(), rest })
    }

    fn join(&self, parts: &Parts) -> Option<Vec<u8>> {
        let (stamp, numbers) = parts.counters.split_at_checked(STAMP_BYTES)?;
        let (&[high, low, length], mut rest) = parts.rest.split_first_chunk()?;
        // Without a signature, a few bytes could expand to a hundred times as many.
        if length < MIN_SIGNATURE_BYTES {
            return None;
        }
        let signature = take(&mut rest, length.into())?;
        let payload = take(&mut rest, u16::from_be_bytes([high, low]).into())?;
        let mut data = Vec::new();
        write_bytes(&mut data, 1, &[&parts.names, stamp, payload, numbers, rest].concat());
        write_bytes(&mut data, 2, signature);
        Some(data)
    }
}

/// Returns the timestamp of the envelope that was split into `parts`.
pub fn time_of(parts: &Parts) -> Option<Timestamp> {
    // The counters begin with the field `time`, whose first byte is its tag.
    Some(Timestamp::from_bits(u64::from_le_bytes(*parts.counters.get(1..)?.first_chunk()?)))
}

/// Returns the number of zero bytes that hide the length of the author's message.
///
/// The signature is not counted. Its length varies at random, so many messages together would reveal where
/// within a padding step their length lies.
pub fn padding_of(parts: &Parts) -> Option<usize> {
    let is_data = *parts.counters.get(STAMP_BYTES - 1)? == KIND_DATA;
    let step = if is_data { DATA_PADDING } else { TEXT_PADDING };
    let (&[.., signature_length], rest) = parts.rest.split_first_chunk::<3>()?;
    let length = rest.len().checked_sub(signature_length.into())?;
    Some(length.max(1).next_multiple_of(step) - length)
}

/// Splits the leading fields that have one of `tags` off `content`, but no more than `max_len` bytes.
fn take_fields<'a>(content: &mut &'a [u8], tags: &[u64], max_len: usize) -> Option<&'a [u8]> {
    let mut fields = Fields(content);
    let mut length = 0;
    while fields.next().is_some_and(|(tag, _)| tags.contains(&tag)) {
        length = content.len() - fields.0.len();
    }
    take(content, length.min(max_len))
}
