//! The keys of one epoch of a private room: the period until the removal of a member changes the room's
//! secret. That secret yields the gossip topic, and the keys that encrypt and sign frames.

use std::{fmt, sync::Arc};

use libp2p::{PeerId, identity::Keypair};
use ring::aead::Aad;
use warren_base::base64;
use warren_gossip::internal::link::Proof;
use warren_model::{
    Room, Timestamp,
    derivation::{Derivation, KeyBytes, nonce},
    limits::FRAME_SIZES,
};
use zeroize::Zeroizing;

use crate::{
    frame::{Frame, FrameError, SALT_BYTES, UnsignedFrame, epoch_of},
    keys::{decrypt, encrypt, public, random},
};

/// The keys of an epoch. Any peer that has them can read and write.
pub struct Epoch {
    secret: Zeroizing<KeyBytes>,
    /// Derives further keys from the secret.
    keys: Arc<Derivation>,
    signer: Keypair,
    topic: Room,
    /// The value of the field `epoch` in this epoch's frames. It is cached, since a search compares each
    /// frame with each earlier epoch.
    key_id: u32,
}

impl Epoch {
    /// Derives the keys of an epoch from its secret.
    ///
    /// # Errors
    /// The derived bytes are no valid key, which does not happen with a random secret.
    pub fn new(secret: &KeyBytes) -> Result<Self, FrameError> {
        let keys = Arc::new(Derivation::new(b"warren-epoch", secret));
        let signer = keys.signer()?;
        let topic = topic_of(&public(&signer)?)?;
        Ok(Epoch { secret: Zeroizing::new(*secret), keys, signer, key_id: epoch_of(&topic), topic })
    }

    pub fn secret(&self) -> &KeyBytes {
        &self.secret
    }

    /// Returns the room's name on the wire: the public key that verifies its frames.
    pub fn topic(&self) -> &Room {
        &self.topic
    }

    /// Returns the value by which frames name this epoch.
    pub(crate) fn key_id(&self) -> u32 {
        self.key_id
    }

    /// Whether a frame claims to belong to this epoch.
    pub(crate) fn is_claimed_by(&self, frame: &Frame) -> bool {
        frame.epoch() == self.key_id
    }

    /// Signs arbitrary bytes with the epoch's key.
    pub fn sign(&self, bytes: &[u8]) -> Result<Vec<u8>, FrameError> {
        Ok(self.signer.sign(bytes)?)
    }

    /// Encrypts and signs a message. `time` is the timestamp of the envelope in it, and `keep` says whether
    /// keepers should store this one.
    ///
    /// # Errors
    /// The message has more than [`limits::FRAME_MESSAGE_BYTES`], or the system has no random numbers.
    pub fn seal(&self, time: Timestamp, keep: bool, message: &[u8]) -> Result<Vec<u8>, FrameError> {
        let salt: [u8; SALT_BYTES] = random()?;
        let sealed = self.encrypt(time, &salt, message)?;
        let frame = UnsignedFrame { time, salt: &salt, sealed: &sealed, keep };
        let signature = self.sign(&frame.signed(&self.topic))?;
        Ok(frame.encode(&self.topic, signature))
    }

    /// Pads and encrypts a message. If the salt is not fresh, the result must not leave this node until the
    /// frame's signature is verified.
    pub fn encrypt(&self, time: Timestamp, salt: &[u8], message: &[u8]) -> Result<Vec<u8>, FrameError> {
        // The plaintext is the message's length in 2 bytes, the message, and zeros up to the next frame size.
        // The 16 further bytes of capacity are for the cipher's tag.
        let size = FRAME_SIZES.into_iter().find(|size| message.len() + 2 <= *size).ok_or(FrameError::Long)?;
        let mut padded = Vec::with_capacity(size + 16);
        padded.extend((message.len() as u16).to_be_bytes());
        padded.extend_from_slice(message);
        padded.resize(size, 0);
        encrypt(&self.keys.cipher(b"frame", &frame_info(time, salt))?, padded)
    }

    /// Returns the proof with which `prover` shows `verifier` that it has this key. Connections authenticate
    /// both peers, so the proof is useless to anybody else.
    pub(crate) fn link_proof(&self, prover: &PeerId, verifier: &PeerId) -> Result<Proof, FrameError> {
        Ok(*self.keys.bytes(&[b"link", &prover.to_bytes(), &verifier.to_bytes()])?)
    }

    /// Checks that a member made a frame with this key.
    pub fn verify(&self, frame: Frame) -> Result<Frame, FrameError> {
        frame.verify_by(&self.signer.public(), &self.topic)
    }

    /// Decrypts a verified frame.
    ///
    /// # Errors
    /// A member has built the frame incorrectly.
    pub fn open(&self, frame: Frame) -> Result<Vec<u8>, FrameError> {
        let time = frame.time();
        let (salt, mut sealed) = frame.into_salt_and_sealed();
        Ok(open_in_place(&self.keys, time, &salt, &mut sealed)?.to_vec())
    }

    /// Returns the epoch's ID and keys for another thread.
    pub(crate) fn share_keys(&self) -> (u32, Arc<Derivation>) {
        (self.key_id, self.keys.clone())
    }

    /// Encrypts the room's list of members and invitations for a notice. `sender` is the notice's one-time
    /// public key, and must be unique to that notice.
    pub(crate) fn seal_state(&self, sender: &[u8], state: Vec<u8>) -> Result<Vec<u8>, FrameError> {
        encrypt(&self.keys.cipher(b"state", sender)?, state)
    }

    pub fn open_state(&self, sender: &[u8], sealed: &[u8]) -> Result<Vec<u8>, FrameError> {
        decrypt(&self.keys.cipher(b"state", sender)?, sealed.to_vec())
    }

    /// Encrypts the secrets of earlier epochs for another member. `salt` must be random.
    pub(crate) fn seal_secrets(&self, salt: &[u8], secrets: Vec<u8>) -> Result<Vec<u8>, FrameError> {
        encrypt(&self.keys.cipher(b"secrets", salt)?, secrets)
    }

    pub(crate) fn open_secrets(&self, salt: &[u8], sealed: &[u8]) -> Result<Vec<u8>, FrameError> {
        decrypt(&self.keys.cipher(b"secrets", salt)?, sealed.to_vec())
    }
}

/// Decrypts the field `sealed` of a frame in place, with the keys of its epoch. Returns the message in it.
pub(crate) fn open_in_place<'a>(
    keys: &Derivation,
    time: Timestamp,
    salt: &[u8],
    sealed: &'a mut [u8],
) -> Result<&'a [u8], FrameError> {
    let key = keys.cipher(b"frame", &frame_info(time, salt))?;
    let padded = key.open_in_place(nonce(), Aad::empty(), sealed).map_err(|_| FrameError::Sealed)?;
    let (length, rest) = padded.split_first_chunk().ok_or(FrameError::Sealed)?;
    rest.get(..u16::from_be_bytes(*length).into()).ok_or(FrameError::Sealed)
}

/// Returns the topic whose frames a public key verifies.
pub(crate) fn topic_of(public: &[u8; 32]) -> Result<Room, FrameError> {
    base64::encode_url(public).parse().map_err(|_| FrameError::Key)
}

/// Returns the input from which a frame's key is derived. Each frame has a key of its own.
fn frame_info(time: Timestamp, salt: &[u8]) -> Vec<u8> {
    [&time.bits().to_be_bytes(), salt].concat()
}

/// Leaves out the keys.
impl fmt::Debug for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Epoch").field("topic", &self.topic).finish_non_exhaustive()
    }
}
