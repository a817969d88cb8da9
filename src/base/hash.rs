//! The hash of IDs, pieces and checksums.

use ring::digest::{SHA256, digest};

/// By ring, which has assembler for ARM. Each byte of a message is hashed twice at each node.
pub(crate) fn sha256(bytes: impl AsRef<[u8]>) -> [u8; 32] {
    let mut hash = [0; 32];
    hash.copy_from_slice(digest(&SHA256, bytes.as_ref()).as_ref());
    hash
}
