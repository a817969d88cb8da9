//! Splits a frame (an encrypted message) into parts, so that a gossip [link](warren_gossip::internal::link) can
//! omit what the other end already knows. This is done only for a peer that has proved to have the room's
//! key.
//!
//! The parts are those of the envelope that the frame contains. They are decrypted, so only the connection's
//! own encryption protects them. The receiver encrypts the envelope again with the frame's salt. That
//! restores the same bytes, or else the frame's signature is invalid.
//!
//! ```text
//! rest = keep u8, number of zeros u8, salt, signature of the frame, zeros, rest of the envelope
//! ```
//!
//! `Parts::rest` has the bytes that are always sent. `keep` is the frame's flag that asks storing nodes to
//! keep it. The zeros are padding, which hides the length of the message. An `Epoch` has the room's keys for
//! one period.

#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;

use libp2p::PeerId;
use warren_base::protobuf::{Fields, take, write_bytes};
use warren_gossip::internal::link::{Abridger, Parts, Proof};
use warren_model::abridging::{Envelopes, padding_of, time_of};

use crate::{
    epoch::Epoch,
    frame::{Frame, SALT_BYTES, SIGNATURE_BYTES, UnsignedFrame},
};

/// The tag of the envelope in a frame's plaintext. A frame that also has an admission (a newcomer's proof
/// that it was invited) is sent whole.
const ENVELOPE_TAG: u64 = 1;

impl Abridger for Epoch {
    fn proof(&self, prover: &PeerId, verifier: &PeerId) -> Option<Proof> {
        self.link_proof(prover, verifier).ok()
    }

    fn split(&self, data: &[u8]) -> Option<Parts> {
        let frame = Frame::read(data).ok()?;
        // The 0 is a placeholder for the number of zeros, which is set below.
        let mut rest = [&[frame.is_kept().into(), 0], frame.salt(), frame.signature()].concat();
        let parts = Envelopes.split(Fields(&self.open(frame).ok()?).bytes(ENVELOPE_TAG))?;
        let zeros = padding_of(&parts)?;
        rest[1] = zeros as u8;
        rest.resize(rest.len() + zeros, 0);
        rest.extend_from_slice(&parts.rest);
        Some(Parts { rest, ..parts })
    }

    fn join(&self, parts: &Parts) -> Option<Vec<u8>> {
        let (&[keep, zeros], mut rest) = parts.rest.split_first_chunk()?;
        let salt = take(&mut rest, SALT_BYTES)?;
        let signature = take(&mut rest, SIGNATURE_BYTES)?;
        let rest = rest.get(zeros.into()..)?.to_vec();
        let parts = Parts { names: parts.names.clone(), counters: parts.counters.clone(), rest };
        let time = time_of(&parts)?;
        let mut message = Vec::new();
        write_bytes(&mut message, ENVELOPE_TAG, &Envelopes.join(&parts)?);
        let sealed = self.encrypt(time, salt, &message).ok()?;
        Some(
            UnsignedFrame { time, salt, sealed: &sealed, keep: keep != 0 }
                .encode(self.topic(), signature.to_vec()),
        )
    }
}

#[cfg(test)]
mod tests;
