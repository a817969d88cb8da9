//! Encrypts bytes so that only one peer can read them. Direct messages use it, and so does the file of chat
//! messages that wait to be sent.
//!
//! The result is a one-time X25519 public key, followed by ChaCha20-Poly1305 ciphertext. HKDF derives its key
//! from the shared secret and both public keys. The recipient's secret is derived from its identity, so it
//! need not be stored.

use libp2p::identity::Keypair;
use ring::aead::LessSafeKey;
use warren_model::derivation::{Derivation, KeyBytes};
use zeroize::Zeroizing;

use crate::keys::{decrypt, encrypt, public_x25519, shared};

/// Returns the key to which others encrypt for this identity, or `None` if the identity cannot be exported.
pub fn public_key(identity: &Keypair) -> Option<[u8; 32]> {
    Some(public_x25519(&*secret(identity)?))
}

/// Encrypts `bytes` to `recipient`. Returns `None` if that is no valid key, or the identity cannot be
/// exported.
///
/// The one-time secret is derived from all three arguments. So the same arguments give the same result, and
/// no key encrypts two different plaintexts.
pub fn seal(identity: &Keypair, recipient: &[u8], bytes: &[u8]) -> Option<Vec<u8>> {
    let secret = Derivation::new(b"warren-one-time", &*secret(identity)?).secret(recipient, bytes).ok()?;
    let sender = public_x25519(&secret);
    let key = cipher(&*shared(&secret, recipient.try_into().ok()?)?, &sender, recipient)?;
    Some([&sender[..], &encrypt(&key, bytes.to_vec()).ok()?].concat())
}

/// Decrypts the result of [`seal`]. Returns `None` if it was changed, or encrypted to another key.
pub fn open(identity: &Keypair, sealed: &[u8]) -> Option<Vec<u8>> {
    let (sender, bytes) = sealed.split_first_chunk()?;
    let secret = secret(identity)?;
    decrypt(&cipher(&*shared(&secret, sender)?, sender, &public_x25519(&secret))?, bytes.to_vec()).ok()
}

/// Derives this node's X25519 secret key from its identity.
fn secret(identity: &Keypair) -> Option<Zeroizing<KeyBytes>> {
    Derivation::new(b"warren-mail", &warren_model::identity::encode(identity)?).secret(b"seal", &[]).ok()
}

/// Derives the key of one message from the shared secret and both public keys.
fn cipher(shared: &[u8], sender: &[u8], recipient: &[u8]) -> Option<LessSafeKey> {
    Derivation::new(b"warren-sealed", shared).cipher(sender, recipient).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_recipient_opens_unchanged_bytes() {
        let [bob, eve] = [(); 2].map(|()| Keypair::generate_ed25519());
        let mut sealed = seal(&eve, &public_key(&bob).expect("a key"), b"hi").expect("sealed");
        assert_eq!(open(&bob, &sealed).as_deref(), Some(&b"hi"[..]));
        assert_eq!(open(&eve, &sealed), None);
        sealed[32] ^= 1;
        assert_eq!(open(&bob, &sealed), None);
        assert_eq!(seal(&eve, &[0; 32], b"hi"), None, "a key of small order");
    }
}
