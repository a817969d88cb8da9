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

/// Returns a key of the kind that `--secret-key-seed` makes.
pub(crate) fn seeded_key(seed: u64) -> Keypair {
    let secret = secp256k1::SecretKey::try_from_bytes(sha256(seed.to_be_bytes())).expect("a valid key");
    secp256k1::Keypair::from(secret).into()
}
