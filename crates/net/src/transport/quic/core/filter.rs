//! Drops datagrams that cannot be QUIC packets for this endpoint.
//!
//! The socket's state machine (`core.rs`) applies this filter first. quinn-proto needs a copy of a datagram
//! before it parses it, and the filter saves that copy for noise.

use quinn_proto::{ConnectionId, ConnectionIdGenerator, HashedConnectionIdGenerator};

use crate::transport::quic::config::Keys;

/// RFC 9000, section 14.1: datagrams that begin a connection have at least this many bytes.
const INITIAL_BYTES: usize = 1200;

/// RFC 9000, section 10.3: a valid packet is not shorter than a stateless reset.
const MIN_PACKET_BYTES: usize = 21;

/// Length of our connection IDs, in bytes.
pub(super) const ID_BYTES: usize = 8;

/// Distinguishes noise from datagrams that may be QUIC for this endpoint, by the version-independent header
/// (RFC 8999) alone. Our connection IDs contain a keyed hash of 40 bits. So the filter also recognises the
/// packets of a connection that this node has forgotten in a restart, and lets them pass, since they deserve
/// a stateless reset.
pub(super) struct Filter(HashedConnectionIdGenerator);

impl Filter {
    pub(super) fn new(keys: &Keys) -> Self {
        Filter(keys.connection_ids())
    }

    /// Whether a datagram may be a QUIC packet for this endpoint. `is_sender_known` returns whether there is
    /// a connection with the sender, which matters because a stateless reset has no connection ID.
    pub(super) fn is_plausible(&self, bytes: &[u8], is_sender_known: impl FnOnce() -> bool) -> bool {
        if bytes.len() < MIN_PACKET_BYTES {
            return false;
        }
        // The top bit of the first byte gives the form of the header.
        match bytes[0] & 0x80 {
            // A short header: the connection ID follows, in the length of our IDs.
            0 => self.is_ours(&bytes[1..=ID_BYTES]) || is_sender_known(),
            // A long one: version (4 bytes), length of the ID (1 byte), ID. A peer that begins a connection, or
            // negotiates versions, chooses the ID; otherwise it is one of ours.
            _ => bytes.len() >= INITIAL_BYTES || long_header_id(bytes).is_some_and(|id| self.is_ours(id)),
        }
    }

    fn is_ours(&self, id: &[u8]) -> bool {
        id.len() == ID_BYTES && self.0.validate(&ConnectionId::new(id)).is_ok()
    }
}

/// Returns the destination connection ID of a packet with a long header.
fn long_header_id(bytes: &[u8]) -> Option<&[u8]> {
    let len = usize::from(*bytes.get(5)?);
    bytes.get(6..6 + len)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filter() -> (Filter, Vec<u8>) {
        let keys = Keys::from_seed(1);
        let id = keys.connection_ids().generate_cid();
        (Filter::new(&keys), id.to_vec())
    }

    fn short(id: &[u8], len: usize) -> Vec<u8> {
        let mut bytes = [&[0x40], id].concat();
        bytes.resize(len, 7);
        bytes
    }

    fn long(id: &[u8], len: usize) -> Vec<u8> {
        let mut bytes = [&[0xc0, 0, 0, 0, 1, id.len() as u8], id].concat();
        bytes.resize(len, 7);
        bytes
    }

    #[test]
    fn datagrams_with_our_connection_id_pass() {
        let (filter, id) = filter();
        assert!(filter.is_plausible(&short(&id, 21), || false));
        assert!(filter.is_plausible(&long(&id, 50), || false));
    }

    #[test]
    fn noise_is_dropped() {
        let (filter, id) = filter();
        let mut foreign = id.clone();
        foreign[7] ^= 1;
        assert!(!filter.is_plausible(&short(&foreign, 100), || false));
        assert!(!filter.is_plausible(&long(&foreign, 1199), || false));
        assert!(!filter.is_plausible(&long(&id[..7], 100), || false));
        assert!(!filter.is_plausible(&short(&id, 20), || true));
        assert!(!filter.is_plausible(&[], || true));
    }

    #[test]
    fn a_peer_may_send_a_stateless_reset() {
        let (filter, id) = filter();
        let mut foreign = id;
        foreign[7] ^= 1;
        assert!(filter.is_plausible(&short(&foreign, 21), || true));
    }

    #[test]
    fn a_handshake_may_begin_with_any_id() {
        let (filter, _) = filter();
        assert!(filter.is_plausible(&long(&[9; 20], 1200), || false));
    }
}
