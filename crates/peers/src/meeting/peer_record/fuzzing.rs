//! What `tests/fuzz` writes into a slot, as a peer that has its secret.

use std::sync::LazyLock;

use libp2p::identity::Keypair;
use prost::Message as _;
use ring::aead::{Aad, NONCE_LEN, Nonce};
use warren_base::protobuf::write_varint;
use warren_model::limits::PRESENCE_ADDRESSES;
use warren_net::internal::{
    fuzzing::{key, parsed},
    nat::hole_punch::udp::Nat,
};

use super::{PeerRecord, Wire, bytes_to_sign, derivation};

const SECRET: &[u8; 32] = &[1; 32];
const SLOT: &[u8; 32] = &[2; 32];

static WRITER: LazyLock<Keypair> = LazyLock::new(|| key(1));

/// Opens the input as a value, as the plaintext of one, and as a card that is signed.
///
/// # Panics
/// If a forged card opens, or one changes when it is written again.
pub fn card(input: &[u8]) -> bool {
    for value in [input, &encrypted(input.to_vec())] {
        let forged = PeerRecord::open(value, SECRET, SLOT);
        assert!(forged.is_none_or(|card| card.peer != WRITER.public().to_peer_id()));
    }
    let mut plaintext = Vec::new();
    for part in [&WRITER.sign(&bytes_to_sign(SLOT, input)).unwrap_or_default(), input] {
        write_varint(&mut plaintext, part.len() as u64);
        plaintext.extend(part);
    }
    let Some(card) = PeerRecord::open(&encrypted(plaintext), SECRET, SLOT) else { return false };
    assert!(card.address_info.addrs.len() <= PRESENCE_ADDRESSES && !card.is_fresh(card.expires_at));
    assert!(card.address_info.nat.is_none_or(|nat| Nat::from_bytes(nat.to_bytes()) == Some(nat)));
    // Only addresses are left out of one that is too long.
    if let Some(value) = card.seal(&WRITER, SECRET, SLOT) {
        let Some(again) = PeerRecord::open(&value, SECRET, SLOT) else { panic!("an own card does not open") };
        assert!(
            card.address_info.addrs.starts_with(&again.address_info.addrs)
                && card.address_info.ipv6 == again.address_info.ipv6
        );
        assert!(
            (card.purpose, card.address_id, card.signal_seed)
                == (again.purpose, again.address_id, again.signal_seed)
        );
    }
    true
}

fn encrypted(mut bytes: Vec<u8>) -> Vec<u8> {
    let nonce = Nonce::assume_unique_for_key([0; NONCE_LEN]);
    let cipher = derivation(SECRET).cipher(b"card", &[]);
    assert!(cipher.is_ok_and(|key| key.seal_in_place_append_tag(nonce, Aad::from(SLOT), &mut bytes).is_ok()));
    [&[0; NONCE_LEN][..], &bytes].concat()
}

/// A listing, a call and an answer, each behind another kind of NAT.
pub fn samples() -> Vec<Vec<u8>> {
    let addr = |text| parsed::<libp2p::Multiaddr>(text).to_vec();
    let sample = |purpose: u8| Wire {
        purpose: purpose.into(),
        key: WRITER.public().encode_protobuf(),
        expires_at: 1_800_000_000,
        address_id: 7,
        opened_towards: 8,
        signal_seed: vec![3; 16],
        nat: vec![1 + purpose, 198, 51, 100, 1, 4, 0, 0, 63],
        ipv6: addr("/ip6/2001:db8::1/udp/1/quic-v1"),
        addrs: vec![addr("/ip4/198.51.100.1/tcp/1")],
        is_dialable: true,
    };
    (0..3).map(|purpose| sample(purpose).encode_to_vec()).collect()
}
