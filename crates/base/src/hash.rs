//! The hash of IDs, pieces and checksums.

use ring::digest::{SHA256, digest};
use sha2::{Digest, Sha256};

/// By ring, which has assembler for ARM. Each byte of a message is hashed twice at each node.
pub fn sha256(bytes: impl AsRef<[u8]>) -> [u8; 32] {
    let mut hash = [0; 32];
    hash.copy_from_slice(digest(&SHA256, bytes.as_ref()).as_ref());
    hash
}

/// The same hash by sha2, which wipes its copy of the input. ring leaves that on the stack.
pub fn sha256_of_secret(bytes: impl AsRef<[u8]>) -> [u8; 32] {
    Sha256::digest(bytes.as_ref()).into()
}
