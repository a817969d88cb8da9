//! Access to libp2p's key pairs.

use libp2p::identity::Keypair;

/// Returns the 32 bytes of an Ed25519 public key, or `None` for another type of key.
pub fn public_ed25519(key: &Keypair) -> Option<[u8; 32]> {
    key.public().try_into_ed25519().ok().map(|key| key.to_bytes())
}
