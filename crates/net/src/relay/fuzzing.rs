//! What `tests/fuzz` asks of a relay's rendezvous point.

use std::time::Instant;

use libp2p::core::PeerRecord;
use warren_base::protobuf::Fields;

use super::rendezvous::{DISCOVER, REGISTER, RendezvousPoint, message, register};
use crate::{
    fuzzing::{key, parsed},
    protocols::Caller,
};

/// # Panics
/// If a response is malformed.
pub fn request(input: &[u8]) -> bool {
    let (mut point, caller, now) = (RendezvousPoint::new(0), caller(1), Instant::now());
    let responses = [input, &message(DISCOVER, &[])].map(|request| point.on_request(caller, request, 9, now));
    assert!(responses.iter().all(|response| Fields::read(response).is_some()));

    point.registrations(now) > 0 || Fields(Fields(&responses[0]).bytes(6)).number(3) == Some(0)
}

pub fn requests() -> Vec<Vec<u8>> {
    vec![
        message(REGISTER, &register(b"a", &record(1), 60)),
        message(DISCOVER, b"\x0a\x01a\x10\x02\x1a\x0912345678a"),
    ]
}

/// Each is in a network of its own.
pub(super) fn caller(seed: u8) -> Caller {
    Caller { peer: key(seed).public().to_peer_id(), origin: Some([44, 0, seed, 1].into()) }
}

/// The signed record of a [`caller`], in one of the two domains.
pub(super) fn record(seed: u8) -> Vec<u8> {
    let sign = if seed.is_multiple_of(2) { PeerRecord::new } else { PeerRecord::new_interop };
    sign(&key(seed), vec![parsed("/ip4/192.0.2.1/tcp/1")])
        .map(|record| record.into_signed_envelope().into_protobuf_encoding())
        .unwrap_or_default()
}
