//! What `tests/fuzz` sends on a stream of Kademlia.

use smol::future::block_on;

use super::{
    limits,
    wire::{self, Message, Wanted},
};
use crate::{
    fuzzing::{parsed, peer, script},
    limits::ADDRESS_BYTES,
    scope::Networks,
};

/// Reads the input as a request and as an answer.
///
/// # Panics
/// If more is kept than the limits allow, a request speaks for another peer, or what is written of it reads differently.
pub fn message(input: &[u8]) -> bool {
    let read =
        |bytes, wanted| block_on(wire::exchange(&mut script(bytes), Vec::new(), wanted)).ok().flatten();
    if let Some(request) = read(input, Wanted::Sender(peer(1))) {
        assert!(request.closer.iter().chain(&request.providers).all(|(id, _)| *id == peer(1)));
    }
    let Some(answer) = read(input, Wanted::Dialable(Networks::default())) else { return false };
    let Message { kind, key, closer, providers } = &answer;
    assert!(closer.len() <= limits::DHT_CLOSER && providers.len() <= limits::DHT_PROVIDERS_PER_KEY);
    assert!(key.len() <= ADDRESS_BYTES + 1);
    assert!(closer.iter().chain(providers).all(|(_, addrs)| addrs.len() <= limits::DHT_ADDRESSES));
    // A node writes only the kinds that it knows.
    if *kind <= wire::PING {
        let written = answer.encode();
        let again = read(&written, Wanted::Dialable(Networks::default()));
        assert!(again.is_some_and(|again| again.kind == *kind && again.key == *key));
    }
    closer.iter().any(|(_, addrs)| !addrs.is_empty())
}

pub fn samples() -> Vec<Vec<u8>> {
    let addrs = ["/ip4/198.51.100.1/tcp/1", "/ip6/2001:db8::1/udp/1/quic-v1", "/ip4/10.0.0.1/tcp/1/ws"];
    let sample = |count: usize| {
        let contact =
            |number| (peer(number as u8), addrs[..1 + number % 3].iter().copied().map(parsed).collect());
        let (closer, providers) = ((0..count).map(contact).collect(), vec![contact(1)]);
        Message { kind: wire::GET_PROVIDERS, key: vec![7; 34], closer, providers }.encode()
    };
    vec![sample(3), sample(limits::DHT_CLOSER + 2)]
}
