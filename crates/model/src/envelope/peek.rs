//! A cheap first filter for text search: it scans a stored envelope without decoding its key or signature.

use warren_base::protobuf::{Fields, Value};

use crate::words::Words;

/// The tag of `content` in `Sealed`.
const CONTENT: u64 = 1;

/// The tags in `Content` of a message's text, of a batch of messages, and of the reference that has an
/// attachment's name.
const TEXT: u64 = 7;
const BYTES: u64 = 10;
const LARGE: u64 = 14;

/// Whether a message of the envelope may contain `words`. There can be false positives, but no false
/// negatives.
pub fn has_words(envelope: &[u8], words: &Words) -> bool {
    Fields(Fields(envelope).bytes(CONTENT))
        .any(|field| matches!(field, (TEXT | BYTES | LARGE, Value::Bytes(text)) if words.are_in(text)))
}
