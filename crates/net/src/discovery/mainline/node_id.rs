//! The IDs of nodes and of slots, and how an ID is bound to an IP address (BEP 42).

use std::net::IpAddr;

use sha1::{Digest, Sha1};

use crate::scope;

/// A position in the DHT, or the distance between two positions.
pub(super) type Id = [u8; 20];

/// Returns the SHA-1 of `first` followed by `second`.
pub(super) fn hash(first: &[u8], second: &[u8]) -> Id {
    Sha1::new().chain_update(first).chain_update(second).finalize().into()
}

/// Returns the XOR distance of two IDs, as a big-endian number.
pub(super) fn distance(mut one: Id, other: &Id) -> Id {
    for (byte, other) in one.iter_mut().zip(other) {
        *byte ^= other;
    }
    one
}

/// The length of the prefix that two IDs at this distance have in common, up to 32 bits.
pub(super) fn shared_bits(&[a, b, c, d, ..]: &Id) -> u32 {
    u32::from_be_bytes([a, b, c, d]).leading_zeros()
}

/// Marks an ID as that of a warren node: four bytes that BEP 42 leaves free are set to a hash of the
/// preceding ones.
///
/// Marked nodes are not queried. libtorrent tells other nodes about a client that has put a value, even
/// though the client is read-only. A warren node in one home would then query the one in another home. If
/// that query arrives before the hole punch, a plain Linux gateway reserves the port for it, and maps its own
/// node's punch to another port.
pub(super) fn marked(mut id: Id) -> Id {
    let mark = hash(&id[3..15], b"warren");
    id[15..19].copy_from_slice(&mark[..4]);
    id
}

/// Whether an ID has the mark of a warren node, which [`marked`] sets.
pub(super) fn is_marked(id: Id) -> bool {
    marked(id) == id
}

/// Returns `id` with the first 21 bits that BEP 42 requires for `ip`. Any ID is valid for a local address.
pub(super) fn bound_to(ip: IpAddr, mut id: Id) -> Id {
    if !scope::is_public(ip) {
        return id;
    }
    // As BEP 42 prescribes: mask the address, put the lowest 3 bits of the ID's last byte into its top 3
    // bits, and take the first 21 bits of the CRC-32C of the result.
    let (mut masked, len) = match ip {
        IpAddr::V4(ip) => (u64::from(ip.to_bits() & 0x030f_3fff) << 32, 4),
        IpAddr::V6(ip) => ((ip.to_bits() >> 64) as u64 & 0x0103_070f_1f3f_7fff, 8),
    };
    masked |= u64::from(id[19]) << 61;
    let [first, second, third, _] = crc32c(&masked.to_be_bytes()[..len]).to_be_bytes();
    id[0] = first;
    id[1] = second;
    // Bits 16 to 20 come from the checksum, and the other three bits of this byte stay.
    id[2] = (third & 0xf8) | (id[2] & 0x07);
    id
}

fn crc32c(bytes: &[u8]) -> u32 {
    static CRC: crc::Crc<u32> = crc::Crc::<u32>::new(&crc::CRC_32_ISCSI);
    CRC.checksum(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_bound_as_in_the_examples_of_bep_42() {
        for (ip, last, first) in [
            ([124, 31, 75, 21], 1, [0x5f, 0xbf, 0xb8]),
            ([21, 75, 31, 124], 86, [0x5a, 0x3c, 0xe8]),
            ([65, 23, 51, 170], 22, [0xa5, 0xd4, 0x30]),
            ([84, 124, 73, 14], 65, [0x1b, 0x03, 0x20]),
            ([43, 213, 53, 83], 90, [0xe5, 0x6f, 0x68]),
            ([192, 168, 1, 1], 90, [0, 0, 0]),
        ] {
            let mut id = [0; 20];
            id[19] = last;
            assert_eq!(bound_to(ip.into(), id)[..3], first, "{ip:?}");
        }
    }
}
