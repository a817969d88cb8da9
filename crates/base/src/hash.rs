//! SHA-256, for IDs, pieces of files and checksums.

use ring::digest::{SHA256, digest};
use sha2::{Digest, Sha256};

/// Computes SHA-256 with ring, which has assembly code for ARM. Speed matters, since each node hashes each
/// byte of a message twice.
pub fn sha256(bytes: impl AsRef<[u8]>) -> [u8; 32] {
    let mut hash = [0; 32];
    hash.copy_from_slice(digest(&SHA256, bytes.as_ref()).as_ref());
    hash
}

/// Computes SHA-256 with sha2, which wipes its copy of the input. ring would leave that copy on the stack.
pub fn sha256_of_secret(bytes: impl AsRef<[u8]>) -> [u8; 32] {
    Sha256::digest(bytes.as_ref()).into()
}
