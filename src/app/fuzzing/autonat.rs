//! Fuzz target for AutoNAT v1, in which a client asks a relay to dial it back at some addresses.

use libp2p::Multiaddr;
use warren_base::protobuf::write_bytes;
use warren_net::internal::{
    fuzzing::{parsed, peer},
    nat::autonat::{server::DialPolicy, v1},
    scope,
};

/// Parses a dial request, and returns whether it was accepted.
///
/// # Panics
/// Panics if the relay would dial another IP address than the one at which it sees the client.
pub(crate) fn request(input: &[u8]) -> bool {
    let observed_addr: Multiaddr = parsed("/ip4/198.51.100.1/tcp/1");
    let policy = DialPolicy {
        client: peer(1),
        observed: Vec::from_iter(scope::ip_of(&observed_addr)),
        networks: Default::default(),
    };
    let Ok(targets) = v1::targets(input, &observed_addr, &policy) else { return false };
    assert!(
        targets.contains(&observed_addr)
            && targets.iter().all(|addr| scope::ip_of(addr) == scope::ip_of(&observed_addr))
    );
    true
}

/// Returns a valid dial request as a seed. The numbers are those of its protobuf fields.
pub(crate) fn requests() -> Vec<Vec<u8>> {
    let [mut info, mut dial, mut message] = Default::default();
    write_bytes(&mut info, 1, &peer(1).to_bytes());
    write_bytes(&mut info, 2, parsed::<Multiaddr>("/ip4/192.0.2.9/udp/7/quic-v1").as_ref());
    write_bytes(&mut dial, 1, &info);
    write_bytes(&mut message, 2, &dial);
    vec![message]
}
