//! What `tests/fuzz` asks of a relay's rendezvous point and of its AutoNAT v1.

use std::time::Instant;

use libp2p::{Multiaddr, core::PeerRecord};

use super::rendezvous::{DISCOVER, REGISTER, RendezvousPoint, message, register};
use crate::{
    base::protobuf::{Fields, write_bytes},
    net::{
        fuzzing::{key, parsed},
        nat::autonat::{server::DialPolicy, v1},
        protocols::Caller,
        scope,
    },
};

/// # Panics
/// If a response is malformed, or the relay would dial a third party.
pub(crate) fn request(input: &[u8]) -> bool {
    let (mut point, caller, now) = (RendezvousPoint::new(0), caller(1), Instant::now());
    let responses = [input, &message(DISCOVER, &[])].map(|request| point.on_request(caller, request, 9, now));
    assert!(responses.iter().all(|response| Fields::read(response).is_some()));
    let policy = DialPolicy {
        client: caller.peer,
        observed: Vec::from_iter(caller.origin),
        networks: Default::default(),
    };
    let targets = v1::targets(input, &Multiaddr::empty(), &policy).unwrap_or_default();
    assert!(targets.iter().all(|addr| scope::ip_of(addr) == caller.origin));
    point.registrations(now) > 0
        || !targets.is_empty()
        || Fields(Fields(&responses[0]).bytes(6)).number(3) == Some(0)
}

pub(crate) fn requests() -> Vec<Vec<u8>> {
    let (mut info, mut dial) = (Vec::new(), Vec::new());
    write_bytes(&mut info, 1, &caller(1).peer.to_bytes());
    write_bytes(&mut info, 2, parsed::<Multiaddr>("/ip4/192.0.2.9/udp/7/quic-v1").as_ref());
    write_bytes(&mut dial, 1, &info);
    vec![
        message(0, &dial),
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
