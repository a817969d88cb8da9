//! A copy of a room's keys, with which the database's thread reads stored frames and encrypts its index of
//! subjects.

use std::sync::Arc;

use warren_base::protobuf::{Fields, Value};
use warren_model::derivation::Derivation;

use crate::{
    epoch::{Epoch, open_in_place},
    frame::{SALT_BYTES, StoredFrame},
    key_ring::KeyRing,
    keys::{decrypt, encrypt, random},
};

/// The tag of `envelope` in `FramePlaintext`.
const ENVELOPE_TAG: u64 = 1;

/// The label from which the key of a block of the index is derived.
const INDEX_LABEL: &[u8] = b"index";

/// A block of the index is padded to a multiple of this, so that its size does not reveal a subject's length.
const INDEX_PADDING_BYTES: usize = 512;

/// The ID and the keys of each epoch, the current one first.
pub struct StoredKeys(Vec<(u32, Arc<Derivation>)>);

impl StoredKeys {
    pub fn new(ring: &KeyRing) -> Self {
        StoredKeys([ring.current()].into_iter().chain(ring.earlier()).map(Epoch::share_keys).collect())
    }

    /// Decrypts a frame whose signature was checked before it was stored, and returns its envelope within `buffer`.
    pub fn envelope<'a>(&self, data: &[u8], buffer: &'a mut Vec<u8>) -> Option<&'a [u8]> {
        let StoredFrame { time, salt, sealed, epoch } = StoredFrame::read(data)?;
        *buffer = sealed.to_vec();
        let plaintext = open_in_place(self.find(epoch)?, time, salt, buffer).ok()?;
        // Of a repeated field, the last counts.
        match Fields(plaintext).filter(|(tag, _)| *tag == ENVELOPE_TAG).last()? {
            (_, Value::Bytes(envelope)) => Some(envelope),
            _ => None,
        }
    }

    /// Pads a block of the index with zeros, and encrypts it under the current epoch. The result begins with
    /// that epoch's ID and a random salt.
    pub fn seal_index(&self, mut block: Vec<u8>) -> Option<Vec<u8>> {
        let (key_id, keys) = self.0.first()?;
        let salt: [u8; SALT_BYTES] = random().ok()?;
        block.resize(block.len().next_multiple_of(INDEX_PADDING_BYTES), 0);
        let sealed = encrypt(&keys.cipher(INDEX_LABEL, &salt).ok()?, block).ok()?;
        Some([&key_id.to_be_bytes()[..], &salt, &sealed].concat())
    }

    /// Reverses [`Self::seal_index`], except for the padding.
    pub fn open_index(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        let (key_id, rest) = bytes.split_first_chunk()?;
        let (salt, sealed) = rest.split_at_checked(SALT_BYTES)?;
        let keys = self.find(u32::from_be_bytes(*key_id))?;
        decrypt(&keys.cipher(INDEX_LABEL, salt).ok()?, sealed.to_vec()).ok()
    }

    fn find(&self, key_id: u32) -> Option<&Derivation> {
        self.0.iter().find(|(id, _)| *id == key_id).map(|(_, keys)| &**keys)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(current: u8, past: &[u8]) -> StoredKeys {
        let epoch = |byte: &u8| Epoch::new(&[*byte; 32]).expect("a key");
        StoredKeys::new(&KeyRing::new(epoch(&current), past.iter().map(epoch).collect()))
    }

    #[test]
    fn a_stored_frame_opens_under_an_earlier_key() {
        let epoch = Epoch::new(&[1; 32]).expect("a key");
        let frame = epoch.seal(warren_model::Timestamp::from_ms(1), true, b"\x0a\x02hi").expect("a frame");
        assert_eq!(keys(2, &[1]).envelope(&frame, &mut Vec::new()), Some(&b"hi"[..]));
        assert_eq!(keys(2, &[]).envelope(&frame, &mut Vec::new()), None);
    }

    #[test]
    fn a_block_of_the_index_opens_only_with_its_key_and_hides_its_length() {
        let seal = |block: &[u8]| keys(1, &[]).seal_index(block.into()).expect("it is sealed");
        let sealed = seal(b"cellar/temp");
        assert!(keys(2, &[1]).open_index(&sealed).is_some_and(|block| block.starts_with(b"cellar/temp\0")));
        assert_eq!(keys(2, &[]).open_index(&sealed), None);
        assert_ne!(sealed, seal(b"cellar/temp"));
        assert_eq!(sealed.len(), seal(b"a").len());
    }
}
