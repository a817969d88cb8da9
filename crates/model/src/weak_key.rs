//! Detects Ed25519 keys of small order, so that their messages can be ignored. Anybody can sign for such a
//! key: one signature is valid for at least every eighth message.
//!
//! libp2p accepts them in all their encodings. ed25519-dalek's `is_weak` needs the decompressed point, which
//! libp2p does not hand out, and decompressing it again would cost a tenth of the time of each verification.

use libp2p::identity::PublicKey;

/// The encodings of the eight points of small order. A key is the point's `y`, with the lowest byte first,
/// and has the sign of `x` in its highest bit. That bit is cleared here, so the eight points have five
/// entries.
///
/// The entries are 0, 1, the two values for the points of order 8, and `p - 1`, where `p` is 2^255 - 19. The
/// last two are `p` and `p + 1`, further encodings of 0 and 1. Source: libsodium, `ge25519_has_small_order`.
const SMALL_ORDER_POINTS: [[u8; 32]; 7] = [
    [0; 32],
    sparse(0x01, 0, 0),
    [
        0x26, 0xe8, 0x95, 0x8f, 0xc2, 0xb2, 0x27, 0xb0, 0x45, 0xc3, 0xf4, 0x89, 0xf2, 0xef, 0x98, 0xf0, 0xd5,
        0xdf, 0xac, 0x05, 0xd3, 0xc6, 0x33, 0x39, 0xb1, 0x38, 0x02, 0x88, 0x6d, 0x53, 0xfc, 0x05,
    ],
    [
        0xc7, 0x17, 0x6a, 0x70, 0x3d, 0x4d, 0xd8, 0x4f, 0xba, 0x3c, 0x0b, 0x76, 0x0d, 0x10, 0x67, 0x0f, 0x2a,
        0x20, 0x53, 0xfa, 0x2c, 0x39, 0xcc, 0xc6, 0x4e, 0xc7, 0xfd, 0x77, 0x92, 0xac, 0x03, 0x7a,
    ],
    sparse(0xec, 0xff, 0x7f),
    sparse(0xed, 0xff, 0x7f),
    sparse(0xee, 0xff, 0x7f),
];

/// Returns 32 bytes that are all `between`, except for the first and the last.
const fn sparse(first: u8, between: u8, last: u8) -> [u8; 32] {
    let mut bytes = [between; 32];
    bytes[0] = first;
    bytes[31] = last;
    bytes
}

/// Whether anybody can sign for this key.
pub fn is_weak(key: &PublicKey) -> bool {
    key.clone().try_into_ed25519().is_ok_and(|key| {
        let mut bytes = key.to_bytes();
        bytes[31] &= 0x7f;
        SMALL_ORDER_POINTS.contains(&bytes)
    })
}

#[cfg(test)]
mod tests {
    use libp2p::identity::{Keypair, ed25519};

    use super::*;

    /// `R` is the neutral element and `s` is 0, which fits whenever the hash is a multiple of the key's order.
    #[test]
    fn anybody_can_sign_for_these_keys_and_they_are_refused() {
        let mut signature = [0; 64];
        signature[0] = 1;
        for point in SMALL_ORDER_POINTS {
            for sign in [0, 0x80] {
                let mut bytes = point;
                bytes[31] |= sign;
                let key = PublicKey::from(ed25519::PublicKey::try_from_bytes(&bytes).expect("a point"));
                let fits = (0u8..200).filter(|text| key.verify(&[*text], &signature)).count();
                assert!(fits > 5, "{bytes:x?}: {fits} of 200 texts");
                assert!(is_weak(&key));
            }
        }
    }

    #[test]
    fn other_keys_are_accepted() {
        for key in [Keypair::generate_ed25519(), Keypair::generate_secp256k1()] {
            assert!(!is_weak(&key.public()));
        }
    }
}
