//! The address record: a signed and encrypted item in the mainline DHT that gives a node's addresses to the
//! peers that share a secret with it. On the wire it is labelled "card".
//!
//! This module encodes records, and derives the keys of their slots. It does no I/O except for drawing a
//! nonce.
//!
//! ```text
//!   value      nonce (12), then ChaCha20-Poly1305 of the plaintext, with the slot's public key as associated data
//!   plaintext  the signature and the record, each prefixed with its length as a varint; zeros up to RECORD_BYTES
//!   signature  by the writer's identity, over "warren-card:", the slot's public key and the record
//! ```
//! The key of a slot is derived from the secret, the writer and the day, so the DHT cannot link the slots of
//! two days.

#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;

use libp2p::{
    Multiaddr, PeerId,
    identity::{Keypair, PublicKey},
};
use prost::Message as _;
use ring::aead::{Aad, NONCE_LEN, Nonce};
use warren_base::{keys::public_ed25519, random};
use warren_model::{
    derivation::{self, Derivation},
    limits::PRESENCE_ADDRESSES,
};
use warren_net::internal::{address::Endpoint, nat::hole_punch::udp::Nat};

use super::limits;

/// The size to which the plaintext of an address record is padded.
const RECORD_BYTES: usize = 480;

/// The random seed from which the key of a node's signalling slot is derived.
pub(super) type SignalSeed = [u8; 16];

/// How a node can be reached: its addresses and its NAT.
#[derive(Clone, Default, PartialEq)]
pub struct AddressInfo {
    /// The kind and the external address of the node's IPv4 NAT.
    pub nat: Option<Nat>,
    /// The node's QUIC address in IPv6, which may be behind a firewall.
    pub ipv6: Option<Multiaddr>,
    /// Addresses that need no hole punch, the best first.
    pub addrs: Vec<Multiaddr>,
    /// Whether peers on the Internet can dial one of `addrs`.
    pub is_dialable: bool,
}

/// Why a record was written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The record waits in the slot of a relation until a peer needs it.
    Listing,
    /// The record is in a peer's signalling slot, and asks for an answer.
    Call,
    /// The record is in a caller's signalling slot, and answers its call.
    Answer,
}

/// A decrypted and verified address record.
#[derive(Clone)]
pub(super) struct PeerRecord {
    pub(super) purpose: Purpose,
    /// The writer.
    pub(super) peer: PeerId,
    /// The time of expiry by the writer's clock, in seconds since 1970.
    pub(super) expires_at: u32,
    /// How the writer can be reached.
    pub(super) address_info: AddressInfo,
    /// A random number that stands for the writer's external addresses, and changes with them. It is never 0.
    pub(super) address_id: u32,
    /// The `address_id` of the reader's own record, if the writer has opened its NAT towards the address in
    /// that record. Otherwise 0.
    pub(super) opened_towards: u32,
    /// Identifies the writer's signalling slot.
    pub(super) signal_seed: SignalSeed,
}

/// The protobuf encoding of a [`PeerRecord`].
#[derive(Clone, PartialEq, prost::Message)]
#[prost(skip_debug)]
struct Wire {
    /// The position of the variant in [`Purpose`].
    #[prost(uint32, tag = "1")]
    purpose: u32,
    /// The writer's public key, in libp2p's encoding.
    #[prost(bytes = "vec", tag = "2")]
    key: Vec<u8>,
    #[prost(uint32, tag = "3")]
    expires_at: u32,
    #[prost(uint32, tag = "4")]
    address_id: u32,
    #[prost(uint32, tag = "5")]
    opened_towards: u32,
    #[prost(bytes = "vec", tag = "6")]
    signal_seed: Vec<u8>,
    #[prost(bytes = "vec", tag = "7")]
    nat: Vec<u8>,
    #[prost(bytes = "vec", tag = "8")]
    ipv6: Vec<u8>,
    #[prost(bytes = "vec", repeated, tag = "9")]
    addrs: Vec<Vec<u8>>,
    #[prost(bool, tag = "10")]
    is_dialable: bool,
}

/// The overhead in the plaintext: the longest signature (secp256k1 in DER), and both length prefixes.
const OVERHEAD_BYTES: usize = 72 + 3;

impl PeerRecord {
    /// Signs and encrypts the record for a slot. Addresses that do not fit are omitted. Returns `None` if
    /// that fails, for example because the system has no random numbers.
    pub(super) fn seal(&self, key: &Keypair, secret: &[u8; 32], slot: &[u8; 32]) -> Option<Vec<u8>> {
        let mut wire = Wire {
            purpose: self.purpose as u32,
            key: key.public().encode_protobuf(),
            expires_at: self.expires_at,
            address_id: self.address_id,
            opened_towards: self.opened_towards,
            signal_seed: self.signal_seed.to_vec(),
            nat: self.address_info.nat.map(|nat| nat.to_bytes().to_vec()).unwrap_or_default(),
            ipv6: self.address_info.ipv6.as_ref().map(Multiaddr::to_vec).unwrap_or_default(),
            addrs: self.address_info.addrs.iter().map(Multiaddr::to_vec).collect(),
            is_dialable: self.address_info.is_dialable,
        };
        while wire.encoded_len() + OVERHEAD_BYTES > RECORD_BYTES {
            wire.addrs.pop()?;
        }
        let body = wire.encode_to_vec();
        let mut bytes = Vec::new();
        for part in [&key.sign(&bytes_to_sign(slot, &body)).ok()?, &body] {
            prost::encode_length_delimiter(part.len(), &mut bytes).ok()?;
            bytes.extend(part);
        }
        bytes.resize(RECORD_BYTES, 0);
        let nonce: [u8; NONCE_LEN] = random::bytes().ok()?;
        let cipher = derivation(secret).cipher(b"card", &[]).ok()?;
        cipher
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(slot), &mut bytes)
            .ok()?;
        Some([&nonce[..], &bytes].concat())
    }

    /// Decrypts and verifies a slot's value. Returns `None` if it belongs to another relation or slot, or is
    /// forged.
    pub(super) fn open(value: &[u8], secret: &[u8; 32], slot: &[u8; 32]) -> Option<PeerRecord> {
        let (nonce, sealed) = value.split_first_chunk()?;
        let cipher = derivation(secret).cipher(b"card", &[]).ok()?;
        let mut bytes = sealed.to_vec();
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let mut rest = &*cipher.open_in_place(nonce, Aad::from(slot), &mut bytes).ok()?;
        let mut next_part = || {
            let length = prost::decode_length_delimiter(&mut rest).ok()?;
            rest.split_off(..length)
        };
        let signature = next_part()?;
        let body = next_part()?;
        let wire = Wire::decode(body).ok()?;
        let key = PublicKey::try_decode_protobuf(&wire.key).ok()?;
        if !key.verify(&bytes_to_sign(slot, body), signature) {
            return None;
        }
        let addrs = wire.addrs.into_iter().take(PRESENCE_ADDRESSES);
        let address_info = AddressInfo {
            nat: wire.nat.try_into().ok().and_then(Nat::from_bytes),
            ipv6: Multiaddr::try_from(wire.ipv6).ok().filter(|addr| Endpoint::from_quic(addr).is_some()),
            addrs: addrs.filter_map(|addr| addr.try_into().ok()).collect(),
            is_dialable: wire.is_dialable,
        };
        Some(PeerRecord {
            purpose: *[Purpose::Listing, Purpose::Call, Purpose::Answer].get(wire.purpose as usize)?,
            peer: key.to_peer_id(),
            expires_at: wire.expires_at,
            address_info,
            address_id: wire.address_id,
            opened_towards: wire.opened_towards,
            signal_seed: wire.signal_seed.try_into().ok()?,
        })
    }

    /// Whether the addresses may still be valid at the time `unix_seconds`: the record has not expired,
    /// and expires within twice its lifetime. Otherwise the record is old, or a clock is wrong.
    pub(super) fn is_fresh(&self, unix_seconds: u32) -> bool {
        let seconds_left = self.expires_at.saturating_sub(unix_seconds);
        (1..=2 * limits::RECORD_LIFETIME.as_secs() as u32).contains(&seconds_left)
    }
}

/// The key pair that signs the values of a slot. Its public key identifies the slot.
pub(super) struct SlotKey {
    pub(super) signer: Keypair,
    pub(super) public: [u8; 32],
}

impl SlotKey {
    /// Derives the key of the slot that holds a relation's record on a day. `writer` is `None` if the
    /// relation has only one such slot.
    pub(super) fn of_record(secret: &[u8; 32], writer: Option<PeerId>, day: u32) -> Option<Self> {
        let writer = writer.map(PeerId::to_bytes).unwrap_or_default();
        Self::new(secret, &[&day.to_be_bytes()[..], &writer].concat())
    }

    /// Derives the key of a signalling slot.
    pub(super) fn of_signal_slot(signal_seed: &SignalSeed) -> Option<Self> {
        Self::new(signal_seed, &[])
    }

    /// Derives a slot's key pair from a secret. `context` distinguishes the slots of that secret.
    fn new(secret: &[u8], context: &[u8]) -> Option<Self> {
        let signer = derivation::signer(*derivation(secret).secret(b"slot", context).ok()?).ok()?;
        Some(SlotKey { public: public_ed25519(&signer)?, signer })
    }
}

/// Derives the token that identifies the hole punch between two nodes from the `address_id`s of their
/// records. It does not depend on the relation through which they have met.
pub(super) fn punch_token(address_ids: [u32; 2]) -> Option<[u8; 16]> {
    // XOR gives both nodes the same result, whichever ID each lists first.
    let combined = address_ids[0] ^ address_ids[1];
    derivation(&combined.to_be_bytes()).secret(b"punch", &[]).ok()?.first_chunk().copied()
}

/// Derives the secret of a peer's open relation, through which anyone who knows the peer's ID can find it.
pub fn open_secret(peer: &PeerId) -> [u8; 32] {
    *derivation(&peer.to_bytes()).secret(b"open", &[]).unwrap_or_default()
}

/// Returns the source of all keys that are derived from a secret.
fn derivation(secret: &[u8]) -> Derivation {
    Derivation::new(b"warren-meeting", secret)
}

/// Returns the bytes that the writer signs.
fn bytes_to_sign(slot: &[u8; 32], body: &[u8]) -> Vec<u8> {
    [b"warren-card:", &slot[..], body].concat()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SECRET: [u8; 32] = [1; 32];
    const SLOT: [u8; 32] = [2; 32];

    fn card(key: &Keypair, addrs: usize) -> PeerRecord {
        let relay = format!("/ip6/2001:db8::1/udp/4001/quic-v1/p2p/{}/p2p-circuit", PeerId::random());
        let address_info = AddressInfo {
            nat: Some(Nat::Random { ip: [203, 0, 113, 7].into() }),
            ipv6: Some("/ip6/2001:db8::7/udp/4001/quic-v1".parse().expect("valid")),
            addrs: vec![relay.parse().expect("valid"); addrs],
            is_dialable: true,
        };
        let peer = key.public().to_peer_id();
        PeerRecord {
            purpose: Purpose::Call,
            peer,
            expires_at: u32::MAX,
            address_info,
            address_id: u32::MAX,
            opened_towards: u32::MAX,
            signal_seed: [3; 16],
        }
    }

    #[test]
    fn a_card_is_read_as_it_was_written_and_shows_nothing_in_the_clear() {
        for key in [Keypair::generate_ed25519(), Keypair::generate_secp256k1()] {
            let written = card(&key, 2);
            let value = written.seal(&key, &SECRET, &SLOT).expect("seals");
            let read = PeerRecord::open(&value, &SECRET, &SLOT).expect("opens");
            assert!(read.address_info == written.address_info && read.purpose == Purpose::Call);
            assert_eq!(
                (read.peer, read.expires_at, read.address_id, read.signal_seed),
                (written.peer, u32::MAX, u32::MAX, [3; 16])
            );
            for clear in [&written.peer.to_bytes()[8..16], &[203, 0, 113, 7], &[3; 16]] {
                assert!(!value.windows(clear.len()).any(|part| part == clear));
            }
        }
    }

    #[test]
    fn all_cards_have_one_size() {
        let key = Keypair::generate_secp256k1();
        let values = [0, 1, 50].map(|addrs| card(&key, addrs).seal(&key, &SECRET, &SLOT).expect("seals"));
        assert_eq!(values.each_ref().map(Vec::len), [12 + RECORD_BYTES + 16; 3]);
        assert!(PeerRecord::open(&values[2], &SECRET, &SLOT).expect("opens").address_info.addrs.len() >= 3);
    }

    #[test]
    fn a_card_opens_only_in_its_relation_and_its_slot() {
        let key = Keypair::generate_ed25519();
        let value = card(&key, 1).seal(&key, &SECRET, &SLOT).expect("seals");
        assert!(
            PeerRecord::open(&value, &[9; 32], &SLOT).is_none()
                && PeerRecord::open(&value, &SECRET, &[9; 32]).is_none()
        );
    }

    #[test]
    fn a_holder_of_the_secret_cannot_change_another_peers_card() {
        let key = Keypair::generate_ed25519();
        let value = card(&key, 1).seal(&key, &SECRET, &SLOT).expect("seals");
        let cipher = derivation(&SECRET).cipher(b"card", &[]).expect("a key");
        let nonce = || Nonce::try_assume_unique_for_key(&value[..12]).expect("12 bytes");
        let mut plain = cipher
            .open_in_place(nonce(), Aad::from(SLOT), &mut value[12..].to_vec())
            .expect("opens")
            .to_vec();
        let at = plain.windows(4).position(|ip| ip == [203, 0, 113, 7]).expect("the address");
        plain[at + 3] = 8;
        cipher.seal_in_place_append_tag(nonce(), Aad::from(SLOT), &mut plain).expect("seals");
        assert!(PeerRecord::open(&[&value[..12], &plain].concat(), &SECRET, &SLOT).is_none());
    }

    #[test]
    fn each_day_and_writer_has_another_slot() {
        let slot = |writer, day| SlotKey::of_record(&SECRET, writer, day).expect("a key").public;
        assert_eq!(slot(None, 1), slot(None, 1));
        assert!(slot(None, 1) != slot(None, 2) && slot(None, 1) != slot(Some(PeerId::random()), 1));
    }

    proptest! {
        #[test]
        fn any_plaintext_is_no_panic(mut plain: Vec<u8>) {
            let cipher = derivation(&SECRET).cipher(b"card", &[]).expect("a key");
            cipher.seal_in_place_append_tag(derivation::nonce(), Aad::from(SLOT), &mut plain).expect("seals");
            prop_assert!(PeerRecord::open(&[&[0; 12][..], &plain].concat(), &SECRET, &SLOT).is_none());
        }
    }
}
