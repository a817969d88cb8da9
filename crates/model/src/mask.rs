//! Hides the hashes of a private room's subjects on the disk.
//!
//! A subject's hash has no key, since members exchange it. Stored as it is, it would let anybody who has the
//! database test a guess at a subject. The disk therefore gets it encrypted, as one block of a cipher with 64-bit
//! blocks. Equal hashes stay equal, so the database can still look them up.
//!
//! The key comes from the room's ID, which only members, keepers and invitations have. The room's own keys would
//! not do: they change, and a node forgets the older ones.

use xtea::{
    Xtea,
    cipher::{BlockCipherDecrypt, BlockCipherEncrypt, KeyInit},
};

use crate::{
    derivation::{Derivation, UnusableKey},
    invitation::secret::RoomId,
};

/// Separates this key from other uses of the room's ID.
const PURPOSE: &[u8] = b"warren-history-mask";

/// The key for the stored hashes of one private room.
#[derive(Clone, Copy)]
pub struct Mask([u8; 16]);

impl Mask {
    pub fn new(room: &RoomId) -> Result<Self, UnusableKey> {
        Ok(Mask(*Derivation::new(PURPOSE, room).bytes(&[])?))
    }

    /// Returns the form in which a hash is stored.
    pub fn apply(self, hash: u64) -> u64 {
        let mut block = hash.to_be_bytes().into();
        Xtea::new(&self.0.into()).encrypt_block(&mut block);
        u64::from_be_bytes(block.into())
    }

    /// Reverses [`Self::apply`].
    pub fn remove(self, masked: u64) -> u64 {
        let mut block = masked.to_be_bytes().into();
        Xtea::new(&self.0.into()).decrypt_block(&mut block);
        u64::from_be_bytes(block.into())
    }

    /// Reverses [`Self::apply`] for a hash of 32 bits. Returns `None` if another key has masked it.
    pub fn remove_from_short(self, masked: u64) -> Option<u32> {
        self.remove(masked).try_into().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_rooms_own_mask_gives_a_hash_back() {
        let own = Mask::new(&[1; 16]).expect("a key");
        let other = Mask::new(&[2; 16]).expect("a key");
        // Stored histories depend on this value.
        assert_eq!(own.apply(7), 15_256_585_991_191_273_855);
        assert_eq!(own.remove(own.apply(u64::MAX)), u64::MAX);
        assert_eq!(own.remove_from_short(own.apply(7)), Some(7));
        assert_eq!(other.remove_from_short(own.apply(7)), None);
    }
}
