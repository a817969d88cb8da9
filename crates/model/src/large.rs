//! References to large payloads. A payload that does not fit into a message is transferred separately, and
//! the message carries a reference instead.
//!
//! ```text
//! reference = size u32 (big-endian), hash (32 bytes), key, media type, name      (the last three behind a length u8)
//! ```
//! Later versions may append more fields. In memory, a reference is stored in [`Data::bytes`] after a random
//! marker that only this process knows, so no payload from a user or a peer can be mistaken for a reference.
//! Anything that outlives the process must use [`Large::encode`] instead.

use std::{
    fmt,
    hash::{BuildHasher, RandomState},
    sync::OnceLock,
};

use crate::{Content, Data, features};

/// The subject (a label on a data message, such as `kitchen/temp`) that marks a file which a person has sent
/// in a conversation.
pub const ATTACHMENT: &str = "attachment";

/// Identifies a large payload, and allows each of the pieces in which it is transferred to be verified.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct PayloadId {
    /// Size of the payload in bytes, never 0. A peer may claim more than
    /// the engine's `LARGE_BYTES`.
    pub size: usize,
    /// SHA-256 of the hashes of the large payload's pieces. In a private room, the pieces are encrypted.
    pub hash: [u8; 32],
}

/// A reference to a large payload.
#[derive(Clone, PartialEq, Eq)]
pub struct Large {
    /// Size of the payload in bytes, never 0. A peer may claim more than
    /// the engine's `LARGE_BYTES`.
    pub size: usize,
    /// See [`PayloadId::hash`].
    pub hash: [u8; 32],
    /// A media type such as `image/jpeg`, or empty. It is untrusted, and may contain anything.
    pub media_type: String,
    /// A file name, or empty. It is untrusted, and not safe to use as a path.
    pub name: String,
    /// In a private room, the key that encrypts this large payload and no other.
    pub key: Option<[u8; 32]>,
}

impl Content {
    /// Returns the reference if this content is an attachment.
    pub fn attachment(&self) -> Option<Large> {
        self.data().filter(|data| features::HAS_LARGE && data.subject.as_str() == ATTACHMENT)?.large()
    }
}

impl Data {
    /// Returns the reference if the payload is large.
    pub fn large(&self) -> Option<Large> {
        Large::of(&self.bytes)
    }

    pub fn is_large(&self) -> bool {
        reference_in(&self.bytes).is_some()
    }
}

impl Large {
    /// Decodes the in-memory form of a reference from a payload. Returns `None` for an ordinary payload.
    pub fn of(bytes: &[u8]) -> Option<Self> {
        Self::decode(reference_in(bytes)?)
    }

    /// Returns the in-memory form, which [`Self::of`] decodes. It is meaningless to another process.
    pub fn to_bytes(&self) -> Vec<u8> {
        [&process_marker().to_ne_bytes()[..], &self.encode()].concat()
    }

    pub fn id(&self) -> PayloadId {
        PayloadId { size: self.size, hash: self.hash }
    }

    /// Encodes the reference for the wire or a file. The media type and the name must have at most
    /// the engine's `LARGE_LABEL_BYTES` each.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let key = self.key.as_ref().map_or(&[][..], |key| key);
        self.id().write(&mut bytes);
        for part in [key, self.media_type.as_bytes(), self.name.as_bytes()] {
            write_short(part, &mut bytes);
        }
        bytes
    }

    /// Decodes the output of [`Self::encode`]. Returns `None` for malformed input.
    pub fn decode(mut bytes: &[u8]) -> Option<Self> {
        let PayloadId { size, hash } = PayloadId::read(&mut bytes)?;
        let key = match read_short(&mut bytes)? {
            [] => None,
            key => Some(key.try_into().ok()?),
        };
        let mut label = || Some(str::from_utf8(read_short(&mut bytes)?).ok()?.to_owned());
        Some(Large { size, hash, key, media_type: label()?, name: label()? })
    }
}

/// Omits the key.
impl fmt::Debug for Large {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.size)
    }
}

impl PayloadId {
    pub fn write(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&(self.size as u32).to_be_bytes());
        bytes.extend_from_slice(&self.hash);
    }

    /// Reads an ID from the start of `bytes`, and advances the slice.
    pub fn read(bytes: &mut &[u8]) -> Option<Self> {
        let size = u32::from_be_bytes(*bytes.split_off(..4)?.first_chunk()?) as usize;
        (size > 0).then_some(PayloadId { size, hash: *bytes.split_off(..32)?.first_chunk()? })
    }
}

/// Appends a length byte and `part`, which must have at most 255 bytes.
pub fn write_short(part: &[u8], bytes: &mut Vec<u8>) {
    bytes.push(part.len() as u8);
    bytes.extend_from_slice(part);
}

/// Reads the output of [`write_short`] from the start of `bytes`, and advances the slice.
pub fn read_short<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::from(*bytes.split_off_first()?);
    bytes.split_off(..length)
}

/// Returns the encoded reference if a payload starts with this process's marker.
pub fn reference_in(bytes: &[u8]) -> Option<&[u8]> {
    if !features::HAS_LARGE {
        return None;
    }
    let (first, rest) = bytes.split_first_chunk()?;
    (u128::from_ne_bytes(*first) == process_marker()).then_some(rest)
}

/// Returns the random marker of this process.
fn process_marker() -> u128 {
    static MARK: OnceLock<u128> = OnceLock::new();
    // `RandomState` is seeded by the operating system.
    let half = || u128::from(RandomState::new().hash_one(0_u8));
    *MARK.get_or_init(|| half() << 64 | half())
}
