//! The `CipherState` of Noise (section 5.1), and its functions for keys (section 4.3).

use std::io;

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use sha2::{Digest, Sha256};

use super::invalid;

pub(super) const TAG_BYTES: usize = 16;

/// A key of any kind, or a hash.
pub(super) type Key = [u8; 32];

/// The nonce that Noise reserves.
const SPENT: u64 = u64::MAX;

/// One direction of a connection.
pub(super) struct Cipher {
    /// Not ring's type, which has room for the tables of AES.
    key: Key,
    /// That of the next message.
    pub(super) nonce: u64,
}

impl Cipher {
    pub(super) fn new(key: Key) -> Self {
        Cipher { key, nonce: 0 }
    }

    /// Encrypts the bytes from `start` on, and appends the tag.
    pub(super) fn encrypt(&mut self, data: &[u8], bytes: &mut Vec<u8>, start: usize) -> io::Result<()> {
        let (key, nonce) = self.next()?;
        let tag = key.seal_in_place_separate_tag(nonce, Aad::from(data), &mut bytes[start..]);
        bytes.extend_from_slice(tag.map_err(|_| ended())?.as_ref());
        Ok(())
    }

    /// Returns the plain text, which begins where `bytes` do. After a failure nothing is decrypted any more.
    pub(super) fn decrypt<'a>(&mut self, data: &[u8], bytes: &'a mut [u8]) -> io::Result<&'a mut [u8]> {
        let (key, nonce) = self.next()?;
        key.open_in_place(nonce, Aad::from(data), bytes).map_err(|_| {
            self.nonce = SPENT;
            invalid("a message was changed on its way")
        })
    }

    /// # Errors
    /// The nonces are used up, or a message could not be decrypted.
    pub(super) fn check(&self) -> io::Result<()> {
        if self.nonce == SPENT { Err(ended()) } else { Ok(()) }
    }

    fn next(&mut self) -> io::Result<(LessSafeKey, Nonce)> {
        self.check()?;
        // Section 12.3.
        let mut nonce = [0; NONCE_LEN];
        nonce[4..].copy_from_slice(&self.nonce.to_le_bytes());
        self.nonce += 1;
        let key = UnboundKey::new(&CHACHA20_POLY1305, &self.key).map_err(|_| ended())?;
        Ok((LessSafeKey::new(key), Nonce::assume_unique_for_key(nonce)))
    }
}

fn ended() -> io::Error {
    invalid("the connection's key is no longer valid")
}

pub(super) fn hash(first: &[u8], second: &[u8]) -> Key {
    Sha256::new().chain_update(first).chain_update(second).finalize().into()
}

/// HKDF with two outputs.
pub(super) fn derive(chain: &Key, material: &[u8]) -> [Key; 2] {
    let key = hmac(chain, material);
    let first = hmac(&key, &[1]);
    let mut input = [2; 33];
    input[..32].copy_from_slice(&first);
    [first, hmac(&key, &input)]
}

/// RFC 2104. That of ring would bring a second SHA-256 into the smallest build.
fn hmac(key: &Key, message: &[u8]) -> Key {
    let padded = |pad: u8| {
        let mut block = [pad; 64];
        block.iter_mut().zip(key).for_each(|(byte, key)| *byte ^= key);
        block
    };
    hash(&padded(0x5c), &hash(&padded(0x36), message))
}
