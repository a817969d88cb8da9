//! Fuzz targets for the readers of addresses and keys.

use libp2p::{
    Multiaddr,
    identity::{Keypair, PublicKey},
};
pub use warren_base::fuzzing::*;

use super::scope::Networks;

/// Reads the input as an address in text and in bytes, and as a key with a signature behind it.
///
/// # Panics
/// If an address or a key changes when it is written and read again, or a key takes bytes of the input for its signature.
pub fn address(input: &[u8]) -> bool {
    let of_text = str::from_utf8(input).ok().and_then(|text| text.parse::<Multiaddr>().ok());
    if let Some(addr) = &of_text {
        assert_eq!(addr.to_string().parse::<Multiaddr>().ok().as_ref(), Some(addr));
    }
    let addr = of_text.or_else(|| Multiaddr::try_from(input.to_vec()).ok());
    if let Some(addr) = &addr {
        let networks = Networks::default();
        assert!(networks.may_dial(addr) || !networks.may_dial_peer(addr));
        assert_eq!(addr.to_string().is_empty(), addr.is_empty());
    }
    let length = input.get(3).map_or(0, |length| 4 + usize::from(*length));
    let (key, signature) = input.split_at(length.min(input.len()));
    let key = PublicKey::try_decode_protobuf(key).ok();
    if let Some(key) = &key {
        assert!(PublicKey::try_decode_protobuf(&key.encode_protobuf()).is_ok_and(|again| again == *key));
        // Anybody can sign for an ed25519 key of small order.
        assert!(!key.verify(b"never signed", signature) || key.clone().try_into_ed25519().is_ok());
    }
    addr.is_some() || key.is_some()
}

pub fn samples() -> Vec<Vec<u8>> {
    let texts = [
        format!("/ip4/192.0.2.1/tcp/4001/ws/p2p/{}/p2p-circuit", peer(1)),
        format!("/ip6/2001:db8::1/udp/1/quic-v1/webtransport/certhash/uEiA{}", "A".repeat(43)),
        format!("/dns/example.org/certhash/f1220{}", "07".repeat(32)),
        format!("/onion3/{}:1234/onion/{}:80", "a".repeat(56), "b".repeat(16)),
    ];
    let mut samples: Vec<_> = texts.iter().map(|text| parsed::<Multiaddr>(text).to_vec()).collect();
    samples.extend(texts.map(String::into_bytes));
    for key in [
        key(1),
        Keypair::generate_secp256k1(),
        #[cfg(feature = "web")]
        Keypair::generate_ecdsa(),
    ] {
        samples.push([key.public().encode_protobuf(), key.sign(b"signed").unwrap_or_default()].concat());
    }
    samples
}
