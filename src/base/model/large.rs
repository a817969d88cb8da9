//! The reference to a large value: what an envelope has in place of bytes that do not fit it.
//!
//! ```text
//! reference = size u32 (big-endian), hash (32 bytes), key, media type, name      (the last three behind a length u8)
//! ```
//! Later versions may append more. In memory a reference is in [`Data::bytes`], behind a mark that this process has drawn at
//! random, so no value of a user or a peer is taken for one. What outlasts the process must have [`Large::encode`] instead.

use std::{
    fmt,
    hash::{BuildHasher, RandomState},
    sync::OnceLock,
};

use super::{Content, Data};
use crate::base::features;

/// The subject of the files that people send in a conversation.
pub(crate) const ATTACHMENT: &str = "attachment";

/// Names a body, and proves each piece of it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct BodyId {
    /// Bytes of the value, never 0. A peer may name more than [`crate::engine::limits::LARGE_BYTES`].
    pub(crate) size: usize,
    /// SHA-256 of the hashes of its pieces, which are encrypted in a private room.
    pub(crate) hash: [u8; 32],
}

/// The reference to a large value.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Large {
    /// Bytes of the value, never 0. A peer may name more than [`crate::engine::limits::LARGE_BYTES`].
    pub(crate) size: usize,
    /// As in [`BodyId`].
    pub(crate) hash: [u8; 32],
    /// As `image/jpeg`, or empty. As the author wrote it: it may contain anything.
    pub(crate) media_type: String,
    /// A file name, or empty. As the author wrote it: it is no safe path.
    pub(crate) name: String,
    /// In a private room, the key that encrypts this body and no other.
    pub(crate) key: Option<[u8; 32]>,
}

impl Content {
    /// Its reference, if it is an attachment.
    pub(crate) fn attachment(&self) -> Option<Large> {
        self.data().filter(|data| features::HAS_LARGE && data.subject.as_str() == ATTACHMENT)?.large()
    }
}

impl Data {
    /// The reference that stands in place of its bytes, if it is a large value.
    pub(crate) fn large(&self) -> Option<Large> {
        Large::of(&self.bytes)
    }

    pub(crate) fn is_large(&self) -> bool {
        reference_in(&self.bytes).is_some()
    }
}

impl Large {
    /// The reference in the bytes of a [`Data`], or of one of its values.
    pub(crate) fn of(bytes: &[u8]) -> Option<Self> {
        Self::decode(reference_in(bytes)?)
    }

    /// The inverse of [`Self::of`]. It means nothing to another process.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        [&mark().to_ne_bytes()[..], &self.encode()].concat()
    }

    pub(crate) fn id(&self) -> BodyId {
        BodyId { size: self.size, hash: self.hash }
    }

    /// The media type and the name must have at most [`crate::engine::api::limits::LARGE_LABEL_BYTES`] each.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let key = self.key.as_ref().map_or(&[][..], |key| key);
        self.id().write(&mut bytes);
        for part in [key, self.media_type.as_bytes(), self.name.as_bytes()] {
            write_short(part, &mut bytes);
        }
        bytes
    }

    /// Any input gives a reference or `None`.
    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let BodyId { size, hash } = BodyId::read(&mut bytes)?;
        let key = match read_short(&mut bytes)? {
            [] => None,
            key => Some(key.try_into().ok()?),
        };
        let mut label = || Some(str::from_utf8(read_short(&mut bytes)?).ok()?.to_owned());
        Some(Large { size, hash, key, media_type: label()?, name: label()? })
    }
}

/// Without the key.
impl fmt::Debug for Large {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.size)
    }
}

impl BodyId {
    pub(crate) fn write(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&(self.size as u32).to_be_bytes());
        bytes.extend_from_slice(&self.hash);
    }

    /// Takes one from the beginning of `bytes`.
    pub(crate) fn read(bytes: &mut &[u8]) -> Option<Self> {
        let size = u32::from_be_bytes(*bytes.split_off(..4)?.first_chunk()?) as usize;
        (size > 0).then_some(BodyId { size, hash: *bytes.split_off(..32)?.first_chunk()? })
    }
}

/// Appends at most 255 bytes behind their length.
pub(crate) fn write_short(part: &[u8], bytes: &mut Vec<u8>) {
    bytes.push(part.len() as u8);
    bytes.extend_from_slice(part);
}

/// Takes what [`write_short`] has written from the beginning of `bytes`.
pub(crate) fn read_short<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::from(*bytes.split_off_first()?);
    bytes.split_off(..length)
}

/// The encoded reference in the bytes of a [`Data`].
pub(crate) fn reference_in(bytes: &[u8]) -> Option<&[u8]> {
    let (first, rest) = bytes.split_first_chunk().filter(|_| features::HAS_LARGE)?;
    (u128::from_ne_bytes(*first) == mark()).then_some(rest)
}

fn mark() -> u128 {
    static MARK: OnceLock<u128> = OnceLock::new();
    // Its keys are random numbers of the system.
    let half = || u128::from(RandomState::new().hash_one(0_u8));
    *MARK.get_or_init(|| half() << 64 | half())
}
