//! Signs messages and verifies their signatures, which is most of the CPU time that a message costs.
//!
//! The signatures are those of libp2p's keys. For secp256k1, the default key type, libp2p uses the crate
//! k256. This module calls libsecp256k1 instead, which is faster, makes the same signatures (RFC 6979) and
//! rejects the same ones.

use std::sync::LazyLock;

use libp2p::identity::{Keypair, PublicKey, SigningError};
use secp256k1::{All, Message, Secp256k1, SecretKey, ecdsa::Signature};
use warren_base::{hash::sha256, random};
use zeroize::Zeroizing;

static CONTEXT: LazyLock<Secp256k1<All>> = LazyLock::new(|| {
    let mut context = Secp256k1::new();
    // Blinding is a further defence against side channels. Signing takes constant time without it, too.
    if let Ok(seed) = random::bytes() {
        context.seeded_randomize(&seed);
    }
    context
});

/// Signs `bytes`, with the same result as [`Keypair::sign`].
pub fn sign(key: &Keypair, bytes: &[u8]) -> Result<Vec<u8>, SigningError> {
    let Some(mut secret) = secp256k1_secret(key) else { return key.sign(bytes) };
    let signature = CONTEXT.sign_ecdsa(digest(bytes), &secret);
    secret.non_secure_erase();
    Ok(signature.serialize_der().to_vec())
}

/// Verifies a signature, with the same result as [`PublicKey::verify`].
pub fn verify(key: &PublicKey, bytes: &[u8], signature: &[u8]) -> bool {
    let Ok(key) = key.clone().try_into_secp256k1() else { return key.verify(bytes, signature) };
    secp256k1::PublicKey::from_byte_array_uncompressed(key.to_bytes_uncompressed())
        .and_then(|key| CONTEXT.verify_ecdsa(digest(bytes), &Signature::from_der(signature)?, &key))
        .is_ok()
}

/// Returns the secret of a secp256k1 key, or `None` for a key of another type.
fn secp256k1_secret(key: &Keypair) -> Option<SecretKey> {
    let bytes = Zeroizing::new(key.clone().try_into_secp256k1().ok()?.secret().to_bytes());
    SecretKey::from_byte_array(*bytes).ok()
}

fn digest(bytes: &[u8]) -> Message {
    Message::from_digest(sha256(bytes))
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, sample::Index, test_runner::RngSeed};
    use warren_net::internal::fuzzing;

    use super::*;
    use crate::identity::from_seed;

    /// Otherwise a peer could make a second valid signature of a message.
    #[test]
    fn the_higher_value_of_s_is_refused() {
        let key = from_seed(1);
        let low = Signature::from_der(&sign(&key, b"hello").expect("signed")).expect("DER");
        let mut compact = low.serialize_compact();
        let s = SecretKey::from_byte_array(*compact.last_chunk().expect("s")).expect("a scalar");
        compact[32..].copy_from_slice(&s.negate().secret_bytes());
        let mut high = Signature::from_compact(&compact).expect("a signature");
        assert!(!verify(&key.public(), b"hello", &high.serialize_der()));
        assert!(!key.public().verify(b"hello", &high.serialize_der()));
        high.normalize_s();
        assert_eq!(high, low);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(64) })]

        #[test]
        fn signatures_are_those_of_libp2p_and_valid_until_changed(seed: u8, bytes: Vec<u8>, bit: Index) {
            for key in [from_seed(seed.into()), fuzzing::key(seed)] {
                let mut signature = sign(&key, &bytes).expect("signed");
                prop_assert_eq!(&signature, &key.sign(&bytes).expect("signed"));
                prop_assert!(verify(&key.public(), &bytes, &signature));
                let bit = bit.index(signature.len() * 8);
                signature[bit / 8] ^= 1 << (bit % 8);
                prop_assert!(!verify(&key.public(), &bytes, &signature));
            }
        }
    }
}
