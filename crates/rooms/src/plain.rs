//! Signs and verifies the messages of plain rooms: bare text under libp2p's pubsub policy `StrictSign`, for
//! programs that do not know warren's envelopes.
//!
//! A message has its author, a sequence number that rises, and a signature over `libp2p-pubsub:` and the
//! encoded message without signature and key. Source: libp2p/specs, pubsub/README.md.

use libp2p::{
    PeerId,
    identity::{Keypair, SigningError},
};
use warren_gossip::internal::RawMessage;
use warren_model::{envelope::OpenError, is_weak};

/// The prefix of the signed bytes.
const PREFIX: &[u8] = b"libp2p-pubsub:";

/// Signs this node's messages in plain rooms.
pub(crate) struct Signer {
    key: Keypair,
    /// This node's peer ID, which contains its public key unless that is long.
    author: Vec<u8>,
    /// The public key, if the peer ID does not contain it.
    public: Vec<u8>,
    /// The last sequence number. It follows the clock, because some programs drop a message whose number is
    /// lower than its author's latest.
    seqno: u64,
}

impl Signer {
    pub(crate) fn new(key: &Keypair) -> Self {
        let public = key.public();
        let author = public.to_peer_id().to_bytes();
        let encoded = public.encode_protobuf();
        let is_contained = author.ends_with(&encoded);
        Signer { key: key.clone(), author, public: if is_contained { Vec::new() } else { encoded }, seqno: 0 }
    }

    /// Signs a message and passes it to `publish`. `clock_ms` is the time in milliseconds since 1970.
    ///
    /// # Errors
    /// The key cannot sign.
    pub(crate) fn sign<T>(
        &mut self,
        data: &[u8],
        topic: &str,
        clock_ms: u64,
        publish: impl FnOnce(&RawMessage<'_>) -> T,
    ) -> Result<T, SigningError> {
        // Nanoseconds, as in libp2p's own implementation.
        self.seqno = clock_ms.saturating_mul(1_000_000).max(self.seqno + 1);
        let seqno = self.seqno.to_be_bytes();
        let unsigned = RawMessage {
            from: &self.author,
            seqno: &seqno,
            data,
            topic: topic.as_bytes(),
            ..RawMessage::default()
        };
        let signature = warren_model::sign(&self.key, &signed_bytes(&unsigned))?;
        Ok(publish(&RawMessage { signature: &signature, key: &self.public, ..unsigned }))
    }
}

/// Verifies a message's signature, and returns its author and sequence number.
///
/// # Errors
/// [`OpenError::Forged`] without a valid signature, [`OpenError::WeakKey`] if anybody can sign for the key.
pub(crate) fn verify(message: &RawMessage<'_>) -> Result<(PeerId, u64), OpenError> {
    let read = || {
        let author = PeerId::from_bytes(message.from).ok()?;
        let seqno = u64::from_be_bytes(message.seqno.try_into().ok()?);
        // A peer ID that contains its key has the key after a multihash prefix of two bytes.
        let key = if message.key.is_empty() { message.from.get(2..)? } else { message.key };
        let key = warren_model::identity::decode_public(key).filter(|key| key.to_peer_id() == author)?;
        Some((key, author, seqno))
    };
    let (key, author, seqno) = read().ok_or(OpenError::Forged)?;
    if is_weak(&key) {
        return Err(OpenError::WeakKey);
    }
    if !warren_model::verify(&key, &signed_bytes(message), message.signature) {
        return Err(OpenError::Forged);
    }
    Ok((author, seqno))
}

fn signed_bytes(message: &RawMessage<'_>) -> Vec<u8> {
    let mut bytes = PREFIX.to_vec();
    RawMessage { signature: &[], key: &[], ..*message }.encode(&mut bytes);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signed_message_proves_its_author() {
        for key in [Keypair::generate_secp256k1(), Keypair::generate_ed25519()] {
            let (mut signer, author) = (Signer::new(&key), key.public().to_peer_id());
            let mut last = 0;
            for _ in 0..3 {
                let checked = signer.sign(b"hello", "den", 5, |message| {
                    let forged = RawMessage { data: b"jello", ..*message };
                    (verify(message), verify(&forged))
                });
                let (Ok((Ok((from, seqno)), Err(OpenError::Forged))), true) = (checked, last < 10_000_000)
                else {
                    panic!("a valid message is refused, or a forged one accepted")
                };
                assert!(from == author && seqno > last, "{seqno}");
                last = seqno;
            }
        }
    }

    #[test]
    fn messages_without_a_part_are_refused() {
        let key = Keypair::generate_secp256k1();
        let refused = Signer::new(&key).sign(b"hello", "den", 5, |message| {
            [
                verify(&RawMessage { from: &[], ..*message }),
                verify(&RawMessage { seqno: &[1, 2], ..*message }),
                verify(&RawMessage { signature: &[], ..*message }),
                verify(&RawMessage { topic: b"other", ..*message }),
            ]
        });
        assert!(refused.is_ok_and(|all| all.iter().all(|result| *result == Err(OpenError::Forged))));
    }
}
