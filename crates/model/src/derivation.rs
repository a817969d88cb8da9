//! Derives keys from a secret by HKDF-SHA256, for private rooms and for records in the mainline DHT.

use hkdf::Hkdf;
use libp2p::identity::Keypair;
use ring::aead::{CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use sha2::Sha256;
use zeroize::Zeroizing;

/// Bytes of a secret key.
const KEY_BYTES: usize = 32;

/// A secret from which other keys are derived, or an Ed25519 or X25519 secret key.
pub type KeyBytes = [u8; KEY_BYTES];

/// The error of a library that refuses a key or its length.
#[derive(Debug)]
pub struct UnusableKey;

/// Derives keys from a secret.
pub struct Derivation(Hkdf<Sha256>);

impl Derivation {
    /// `purpose` separates domains: the same secret gives unrelated keys for different purposes.
    pub fn new(purpose: &[u8], secret: &[u8]) -> Self {
        Derivation(Hkdf::new(Some(purpose), secret))
    }

    /// Derives a secret. `label` names its use. HKDF's `info` is `label` followed by `context`.
    pub fn secret(&self, label: &[u8], context: &[u8]) -> Result<Zeroizing<KeyBytes>, UnusableKey> {
        self.bytes(&[label, context])
    }

    pub fn bytes<const BYTES: usize>(&self, info: &[&[u8]]) -> Result<Zeroizing<[u8; BYTES]>, UnusableKey> {
        let mut derived = Zeroizing::new([0; BYTES]);
        self.0.expand_multi_info(info, &mut *derived).map_err(|_| UnusableKey)?;
        Ok(derived)
    }

    /// Derives a key that encrypts only one message, so its [`nonce`] can be constant.
    pub fn cipher(&self, label: &[u8], context: &[u8]) -> Result<LessSafeKey, UnusableKey> {
        cipher(&*self.secret(label, context)?)
    }

    /// Derives the Ed25519 key pair.
    pub fn signer(&self) -> Result<Keypair, UnusableKey> {
        signer(*self.secret(b"sign", &[])?)
    }
}

/// Returns the Ed25519 key pair of a secret.
pub fn signer(secret: KeyBytes) -> Result<Keypair, UnusableKey> {
    Keypair::ed25519_from_bytes(secret).map_err(|_| UnusableKey)
}

pub fn cipher(key: &KeyBytes) -> Result<LessSafeKey, UnusableKey> {
    Ok(LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, key).map_err(|_| UnusableKey)?))
}

/// Returns the constant nonce for a key that is used only once.
pub fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}
