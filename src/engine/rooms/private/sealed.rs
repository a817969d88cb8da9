//! Bytes that only one peer can read: a one-time X25519 public key, then ChaCha20-Poly1305 with a key that HKDF derives from
//! the shared secret and both public keys. The recipient's secret follows from its identity, and needs no file.

use libp2p::identity::Keypair;
use ring::aead::LessSafeKey;
use zeroize::Zeroizing;

use super::keys::{Derivation, KeyBytes, decrypt, encrypt, public_x25519, shared};

/// The key to which others seal. `None`: the identity cannot be exported.
pub(crate) fn public_key(identity: &Keypair) -> Option<[u8; 32]> {
    Some(public_x25519(&*secret(identity)?))
}

/// The one-time secret follows from all three arguments: the same ones give the same result, and no key encrypts two texts.
/// `None`: `recipient` is no valid key, or the identity cannot be exported.
pub(crate) fn seal(identity: &Keypair, recipient: &[u8], bytes: &[u8]) -> Option<Vec<u8>> {
    let secret = Derivation::new(b"warren-one-time", &*secret(identity)?).secret(recipient, bytes).ok()?;
    let sender = public_x25519(&secret);
    let key = cipher(&*shared(&secret, recipient.try_into().ok()?)?, &sender, recipient)?;
    Some([&sender[..], &encrypt(&key, bytes.to_vec()).ok()?].concat())
}

/// `None`: it was changed, or sealed to another key.
pub(crate) fn open(identity: &Keypair, sealed: &[u8]) -> Option<Vec<u8>> {
    let (sender, bytes) = sealed.split_first_chunk()?;
    let secret = secret(identity)?;
    decrypt(&cipher(&*shared(&secret, sender)?, sender, &public_x25519(&secret))?, bytes.to_vec()).ok()
}

fn secret(identity: &Keypair) -> Option<Zeroizing<KeyBytes>> {
    Derivation::new(b"warren-mail", &crate::base::identity::encode(identity)?).secret(b"seal", &[]).ok()
}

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
