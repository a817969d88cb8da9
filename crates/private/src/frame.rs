//! The frame: the wire format of a private room's message. It wraps an encrypted envelope. Any peer can
//! verify that a member has signed a frame, but only members can decrypt it.
//!
//! ```proto
//! message Frame {
//!   fixed64 time      = 1;   // as in the envelope inside
//!   bytes   salt      = 2;   // 16 random bytes
//!   bytes   sealed    = 3;   // ChaCha20-Poly1305 of the length, the envelope, and zeros up to one of five sizes
//!   bytes   signature = 4;   // Ed25519 by the epoch's key, over "warren-frame:", the topic and the fields before it
//!   fixed32 epoch     = 5;   // the first 4 bytes of that key, so that members find the right one of several
//!   bool    keep      = 6;   // whether keepers should store it; false for announcements
//! }
//! ```
//! Like an envelope, a frame has exactly one valid encoding.
//!
//! The room's gossip topic is the public half of the epoch's signing key.

use libp2p::identity::{PublicKey, SigningError, ed25519};
use prost::Message as _;
use warren_base::{
    base64,
    protobuf::{Fields, Value},
};
use warren_model::{
    Room, Timestamp,
    derivation::UnusableKey,
    envelope::OpenError,
    is_weak,
    limits::{ENVELOPE_BYTES, FRAME_MESSAGE_BYTES},
};

/// Bytes of a frame's random salt.
pub(crate) const SALT_BYTES: usize = 16;

/// Bytes of an Ed25519 signature.
pub(crate) const SIGNATURE_BYTES: usize = 64;

/// A decoded frame. Its signature is not checked until [`Frame::verify`] is called.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame(Wire);

/// The protobuf form of a frame. The module's documentation describes the fields.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Wire {
    #[prost(fixed64, tag = "1")]
    time: u64,
    #[prost(bytes = "vec", tag = "2")]
    salt: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    sealed: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    signature: Vec<u8>,
    #[prost(fixed32, tag = "5")]
    epoch: u32,
    #[prost(bool, tag = "6")]
    keep: bool,
}

/// The fields of a frame that the signature covers, besides the topic.
pub(crate) struct UnsignedFrame<'a> {
    pub time: Timestamp,
    pub salt: &'a [u8],
    pub sealed: &'a [u8],
    pub keep: bool,
}

impl UnsignedFrame<'_> {
    /// Returns the bytes that the signature covers.
    pub(crate) fn signed(&self, topic: &Room) -> Vec<u8> {
        let UnsignedFrame { time, salt, sealed, keep } = self;
        let topic = topic.as_str().as_bytes();
        [b"warren-frame:", topic, &time.bits().to_be_bytes(), salt, sealed, &[u8::from(*keep)]].concat()
    }

    /// Encodes the frame with its signature.
    pub(crate) fn encode(self, topic: &Room, signature: Vec<u8>) -> Vec<u8> {
        let UnsignedFrame { time, salt, sealed, keep } = self;
        let time = time.bits();
        let salt = salt.to_vec();
        let sealed = sealed.to_vec();
        Wire { time, salt, sealed, signature, epoch: epoch_of(topic), keep }.encode_to_vec()
    }
}

/// Why data is not a valid frame of a room, or cannot be turned into one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    #[error("it is no frame of a private room")]
    Malformed,
    #[error("no member has signed it")]
    Forged,
    #[error("a member has sealed it wrong")]
    Sealed,
    /// The envelope does not fit into the largest padded size, of which its length takes 2 bytes.
    #[error("it has more than {} bytes", FRAME_MESSAGE_BYTES - 2)]
    Long,
    #[error("the system has no random numbers")]
    Random,
    #[error("the key is unusable")]
    Key,
    #[error("it has a key that this node does not know")]
    Unknown,
    #[error("this node keeps the room, and cannot read it")]
    Keeper,
}

impl From<UnusableKey> for FrameError {
    fn from(_: UnusableKey) -> Self {
        FrameError::Key
    }
}

impl From<SigningError> for FrameError {
    fn from(_: SigningError) -> Self {
        FrameError::Key
    }
}

impl From<FrameError> for OpenError {
    fn from(error: FrameError) -> Self {
        match error {
            FrameError::Forged => OpenError::Forged,
            FrameError::Malformed => OpenError::Malformed("no frame of a private room"),
            // The forwarding peer may be unable to detect the other errors, so they do not count against it.
            _ => OpenError::Unreadable,
        }
    }
}

impl Frame {
    /// Decodes a frame without checking its signature.
    ///
    /// # Errors
    /// [`FrameError::Malformed`].
    pub fn read(data: &[u8]) -> Result<Self, FrameError> {
        let wire = Wire::decode(data).map_err(|_| FrameError::Malformed)?;
        let is_valid = data.len() <= ENVELOPE_BYTES
            && wire.salt.len() == SALT_BYTES
            && wire.signature.len() == SIGNATURE_BYTES
            && wire.encode_to_vec() == data;
        if !is_valid {
            return Err(FrameError::Malformed);
        }
        Ok(Frame(wire))
    }

    /// Whether the frame claims to belong to a topic.
    pub fn is_for(&self, topic: &Room) -> bool {
        self.0.epoch == epoch_of(topic)
    }

    /// Verifies that a member has signed the frame for a topic, which needs no secret.
    ///
    /// # Errors
    /// [`FrameError::Forged`].
    pub fn verify(self, topic: &Room) -> Result<Self, FrameError> {
        self.verify_by(&public_key(topic).ok_or(FrameError::Key)?, topic)
    }

    /// Like [`Self::verify`], with the topic's key already decoded, since decoding it is costly.
    pub(crate) fn verify_by(self, key: &PublicKey, topic: &Room) -> Result<Self, FrameError> {
        let Wire { salt, sealed, keep, .. } = &self.0;
        let signed = UnsignedFrame { time: self.time(), salt, sealed, keep: *keep }.signed(topic);
        if !self.is_for(topic) || !key.verify(&signed, &self.0.signature) {
            return Err(FrameError::Forged);
        }
        Ok(self)
    }

    /// Whether keepers should store the frame.
    pub fn is_kept(&self) -> bool {
        self.0.keep
    }

    pub fn time(&self) -> Timestamp {
        Timestamp::from_bits(self.0.time)
    }

    /// Returns the first four bytes of the key that the frame claims to be signed with.
    pub fn epoch(&self) -> u32 {
        self.0.epoch
    }

    pub fn salt(&self) -> &[u8] {
        &self.0.salt
    }

    pub fn signature(&self) -> &[u8] {
        &self.0.signature
    }

    pub(crate) fn into_salt_and_sealed(self) -> (Vec<u8>, Vec<u8>) {
        (self.0.salt, self.0.sealed)
    }
}

/// The field of [`Wire`] that names the epoch.
#[derive(Clone, PartialEq, prost::Message)]
struct WireEpoch {
    #[prost(fixed32, tag = "5")]
    epoch: u32,
}

/// Returns the field `epoch` of an encoded frame, without copying the rest.
pub(crate) fn claimed_epoch(data: &[u8]) -> Option<u32> {
    Some(WireEpoch::decode(data).ok()?.epoch)
}

/// The fields of a stored frame that decrypt it, borrowed from the frame's data.
pub(crate) struct StoredFrame<'a> {
    pub time: Timestamp,
    pub salt: &'a [u8],
    pub sealed: &'a [u8],
    pub epoch: u32,
}

impl<'a> StoredFrame<'a> {
    /// Finds the fields, in the order of the one valid encoding. [`Frame::read`] has checked that encoding
    /// before the frame was stored, and takes longer than the decryption.
    pub(crate) fn read(data: &'a [u8]) -> Option<Self> {
        let mut fields = Fields(data);
        let mut next = |wanted| match fields.next()? {
            (tag, Value::Bytes(bytes)) if tag == wanted => Some(bytes),
            _ => None,
        };
        let time = Timestamp::from_bits(u64::from_le_bytes(next(1)?.try_into().ok()?));
        let salt = next(2)?;
        let sealed = next(3)?;
        let _signature = next(4)?;
        Some(StoredFrame { time, salt, sealed, epoch: u32::from_le_bytes(next(5)?.try_into().ok()?) })
    }
}

/// Decodes the public key that a topic consists of.
pub(crate) fn public_key(topic: &Room) -> Option<PublicKey> {
    verifier(&base64::decode_url(topic.as_str())?)
}

/// Decodes an Ed25519 public key. Returns `None` if it is invalid, or if anybody can sign for it.
pub(crate) fn verifier(bytes: &[u8]) -> Option<PublicKey> {
    let key = PublicKey::from(ed25519::PublicKey::try_from_bytes(bytes).ok()?);
    (!is_weak(&key)).then_some(key)
}

/// Returns the value of the field `epoch` in a topic's frames: the first four bytes of the topic's key.
pub(crate) fn epoch_of(topic: &Room) -> u32 {
    let bytes = base64::decode_url(topic.as_str()).unwrap_or_default();
    bytes.first_chunk().map_or(0, |first| u32::from_be_bytes(*first))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::epoch::Epoch;

    const TIME: Timestamp = Timestamp::from_ms(1_790_000_000_000);

    fn epoch(seed: u8) -> Epoch {
        Epoch::new(&[seed; 32]).expect("a key")
    }

    #[test]
    fn members_read_and_others_only_verify() {
        let (own, other) = (epoch(1), epoch(2));
        let data = own.seal(TIME, true, b"an envelope").expect("seals");
        let frame = Frame::read(&data).expect("valid").verify(own.topic()).expect("a member made it");
        assert_eq!((frame.time(), own.open(frame.clone())), (TIME, Ok(b"an envelope".to_vec())));
        assert_eq!(other.open(frame.clone()), Err(FrameError::Sealed));
        assert_eq!(frame.clone().verify(other.topic()), Err(FrameError::Forged));
        assert_eq!(own.topic().as_str().len(), 43);
        assert_eq!(frame.verify(&"den".parse().expect("a room")), Err(FrameError::Key));
    }

    #[test]
    fn short_messages_look_the_same() {
        let own = epoch(1);
        let size = |length| own.seal(TIME, true, &vec![7; length]).expect("seals").len();
        assert_eq!(size(0), size(400));
        let longest = FRAME_MESSAGE_BYTES - 2;
        assert!(size(longest) <= ENVELOPE_BYTES, "{}", size(longest));
        assert_eq!(own.seal(TIME, true, &vec![7; longest + 1]), Err(FrameError::Long));
        assert_ne!(own.seal(TIME, true, b"x"), own.seal(TIME, true, b"x"));
    }

    proptest! {
        #[test]
        fn any_message_opens(message in proptest::collection::vec(any::<u8>(), 0..5000), bits: u64) {
            let (own, time) = (epoch(3), Timestamp::from_bits(bits));
            let data = own.seal(time, true, &message).expect("seals");
            let frame = Frame::read(&data).and_then(|frame| frame.verify(own.topic())).expect("valid");
            prop_assert_eq!(own.open(frame), Ok(message));
        }

        #[test]
        fn a_flipped_bit_is_found(bit: proptest::sample::Index) {
            let own = epoch(1);
            let mut data = own.seal(TIME, true, b"hi").expect("seals");
            let bit = bit.index(data.len() * 8);
            data[bit / 8] ^= 1 << (bit % 8);
            prop_assert!(Frame::read(&data).and_then(|frame| frame.verify(own.topic())).is_err());
        }
    }
}
