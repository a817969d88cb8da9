//! Signed values, which BEP 44 calls mutable items.

use libp2p::identity::{Keypair, ed25519};
use warren_base::keys::public_ed25519;

use super::{
    bencode::{put_seq, put_string},
    node_id::{self, Id},
};

/// A location in the DHT, which only the owner of the secret key can write.
#[derive(Clone, PartialEq)]
#[cfg_attr(test, derive(Debug))]
pub struct Slot {
    /// An Ed25519 public key.
    pub key: [u8; 32],
    /// Distinguishes the slots of one key. It may be empty.
    pub salt: Vec<u8>,
}

/// One version of a slot's value.
#[derive(Clone, Copy)]
pub(super) struct Item<'a> {
    /// The sequence number, which grows with each version.
    pub(super) seq: i64,
    /// Bencoded.
    pub(super) value: &'a [u8],
    pub(super) signature: &'a [u8],
}

impl Slot {
    /// The slot that `signer` writes. If `signer` is not an Ed25519 key, the slot's key is all zeros, and DHT
    /// nodes refuse to store values there.
    pub(crate) fn of(signer: &Keypair, salt: &[u8]) -> Self {
        Slot { key: public_ed25519(signer).unwrap_or_default(), salt: salt.to_vec() }
    }

    /// Returns the slot's position in the DHT: the SHA-1 of its key and salt.
    pub(super) fn target(&self) -> Id {
        node_id::hash(&self.key, &self.salt)
    }

    pub(super) fn verifies(&self, item: Item<'_>) -> bool {
        let signed = self.signed_bytes(item.seq, item.value);
        ed25519::PublicKey::try_from_bytes(&self.key).is_ok_and(|key| key.verify(&signed, item.signature))
    }

    /// Returns the bytes that the signature of a version covers (BEP 44).
    pub(super) fn signed_bytes(&self, seq: i64, value: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.put_salt_and_seq(&mut bytes, seq);
        bytes.extend_from_slice(b"1:v");
        bytes.extend_from_slice(value);
        bytes
    }

    /// Appends the bencoded dictionary entries `salt`, unless that is empty, and `seq`.
    pub(super) fn put_salt_and_seq(&self, out: &mut Vec<u8>, seq: i64) {
        if !self.salt.is_empty() {
            put_string(out, "4:salt", &self.salt);
        }
        put_seq(out, seq);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::from_hex;

    #[test]
    fn the_vectors_of_bep_44_verify() {
        let key = from_hex("77ff84905a91936367c01360803104f92432fcd904a43511876df5cdf3e7e548");
        for (salt, target, signature) in [
            (
                "",
                "4a533d47ec9c7d95b1ad75f576cffc641853b750",
                "305ac8aeb6c9c151fa120f120ea2cfb923564e11552d06a5d856091e5e853cff\
                1260d3f39e4999684aa92eb73ffd136e6f4f3ecbfda0ce53a1608ecd7ae21f01",
            ),
            (
                "foobar",
                "411eba73b6f087ca51a3795d9c8c938d365e32c1",
                "6834284b6b24c3204eb2fea824d82f88883a3d95e8b4a21b8c0ded553d17d17d\
                df9a8a7104b1258f30bed3787e6cb896fca78c58f8e03b5f18f14951a87d9a08",
            ),
        ] {
            let slot = Slot { key: key[..].try_into().expect("32 bytes"), salt: salt.into() };
            let item = Item { seq: 1, value: b"12:Hello World!", signature: &from_hex(signature) };
            assert_eq!(slot.target()[..], from_hex(target));
            assert!(slot.verifies(item));
            assert!(!slot.verifies(Item { seq: 2, ..item }));
            assert!(!slot.verifies(Item { value: b"12:Hello World?", ..item }));
        }
    }
}
