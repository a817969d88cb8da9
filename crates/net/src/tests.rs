//! Values that the unit tests of several modules need.

use std::time::Duration;

use libp2p::identity::{Keypair, secp256k1};
use warren_base::hash::sha256;
pub(crate) use warren_base::testing::*;

use crate::shares::Origin;

pub(crate) fn origin(text: &str) -> Origin {
    Some(ip(text))
}

/// The time within which warren promises to notice a dead link.
pub(crate) const DEAD_LINK: Duration = Duration::from_secs(30);

/// Returns the key that warren's `--secret-key-seed` makes of a seed.
pub(crate) fn seeded_key(seed: u64) -> Keypair {
    let input = [&b"warren secret key seed"[..], &seed.to_be_bytes(), &0_u32.to_be_bytes()].concat();
    let secret = secp256k1::SecretKey::try_from_bytes(sha256(input)).expect("a valid key");
    secp256k1::Keypair::from(secret).into()
}
