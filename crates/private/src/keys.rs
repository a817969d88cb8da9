//! Cryptographic building blocks of private rooms: ChaCha20-Poly1305 with single-use keys, and the key pairs
//! of members, invitations and recovery codes. Each of these has an Ed25519 key with which it signs, and an
//! X25519 key to which others seal.

use libp2p::{PeerId, identity::Keypair};
use ring::aead::{Aad, LessSafeKey};
use warren_base::keys::public_ed25519;
use warren_model::{
    derivation::{Derivation, KeyBytes, nonce},
    invitation::secret::{RoomId, Seed},
    recovery_code::RecoveryCode,
};
use x25519_dalek::{PublicKey, StaticSecret};
use zeroize::Zeroizing;

use crate::FrameError;

/// Returns the 32 bytes of an Ed25519 public key.
pub(crate) fn public(key: &Keypair) -> Result<[u8; 32], FrameError> {
    public_ed25519(key).ok_or(FrameError::Key)
}

/// Encrypts with a key that is used once.
pub(crate) fn encrypt(key: &LessSafeKey, mut bytes: Vec<u8>) -> Result<Vec<u8>, FrameError> {
    key.seal_in_place_append_tag(nonce(), Aad::empty(), &mut bytes).map_err(|_| FrameError::Long)?;
    Ok(bytes)
}

/// Reverses [`encrypt`].
///
/// # Errors
/// [`FrameError::Sealed`] if the bytes were changed, or encrypted with another key.
pub(crate) fn decrypt(key: &LessSafeKey, mut bytes: Vec<u8>) -> Result<Vec<u8>, FrameError> {
    let length = key.open_in_place(nonce(), Aad::empty(), &mut bytes).map_err(|_| FrameError::Sealed)?.len();
    bytes.truncate(length);
    Ok(bytes)
}

/// Returns random bytes from the system.
///
/// # Errors
/// The system has no random numbers.
pub(crate) fn random<const BYTES: usize>() -> Result<[u8; BYTES], FrameError> {
    warren_base::random::bytes().map_err(|_| FrameError::Random)
}

/// Returns the X25519 public key of a secret.
pub(crate) fn public_x25519(secret: &KeyBytes) -> [u8; 32] {
    PublicKey::from(&StaticSecret::from(*secret)).to_bytes()
}

/// Computes the X25519 shared secret. Returns `None` for a public key of small order, which gives the same
/// result for every secret key.
pub(crate) fn shared(secret: &KeyBytes, public: &[u8; 32]) -> Option<Zeroizing<KeyBytes>> {
    let shared = StaticSecret::from(*secret).diffie_hellman(&PublicKey::from(*public));
    shared.was_contributory().then(|| shared.to_bytes().into())
}

/// The keys of an invitation, a member or a keeper: one to sign, and one to which others encrypt.
pub struct PartyKeys {
    pub signer: Keypair,
    /// The X25519 secret key.
    pub(crate) seal_secret: Zeroizing<KeyBytes>,
}

impl PartyKeys {
    pub fn new(seed: &[u8]) -> Result<Self, FrameError> {
        let keys = Derivation::new(b"warren-party", seed);
        Ok(PartyKeys { signer: keys.signer()?, seal_secret: keys.secret(b"seal", &[])? })
    }

    /// Derives a member's keys for one room from its identity, so they need not be stored.
    pub(crate) fn of_member(identity: &Identity, room: &RoomId) -> Result<Self, FrameError> {
        let secret = warren_model::identity::encode(&identity.key).ok_or(FrameError::Key)?;
        Self::new(&Zeroizing::new([b"member:", &room[..], &secret].concat()))
    }

    /// Returns the X25519 public key to which others encrypt.
    pub fn seal_key(&self) -> [u8; 32] {
        public_x25519(&self.seal_secret)
    }
}

/// The keys of a recovery code.
pub struct CodeKeys {
    pub signer: Keypair,
    /// The public half of `signer`.
    pub key: [u8; 32],
    /// The seed that opens notices, as the seed of an invitation does. `signer` cannot be derived from it, so
    /// a node may store it.
    pub(crate) reader_seed: Seed,
    /// The X25519 public key of `reader_seed`, to which notices are encrypted.
    pub seal_key: [u8; 32],
}

impl CodeKeys {
    /// Derives the keys of an unbound code, which depend only on the code. [`Self::bind`] makes them depend
    /// on the room's first key, too.
    pub fn new(code: &RecoveryCode) -> Result<Self, FrameError> {
        let keys = Derivation::new(b"warren-recovery", &Zeroizing::new([code.room, *code.seed].concat()));
        let signer = keys.signer()?;
        let reader_seed: Seed = *keys.bytes(&[b"read"])?;
        Ok(CodeKeys {
            key: public(&signer)?,
            signer,
            reader_seed,
            seal_key: PartyKeys::new(&reader_seed)?.seal_key(),
        })
    }

    /// Makes `reader_seed` and `seal_key` depend on `root`, the first key that the room's owners had. The
    /// signing key stays the same.
    pub fn bind(self, root: &[u8]) -> Result<Self, FrameError> {
        let reader_seed = bound_reader_seed(&self.reader_seed, root)?;
        Ok(CodeKeys { reader_seed, seal_key: PartyKeys::new(&reader_seed)?.seal_key(), ..self })
    }
}

/// Derives the seed with which a code opens the notices of a room whose first key is `root`. A peer that
/// claims another first key does not know the resulting public key, and so cannot make a notice that the code
/// opens.
pub(crate) fn bound_reader_seed(reader_seed: &Seed, root: &[u8]) -> Result<Seed, FrameError> {
    Ok(*Derivation::new(b"warren-root", reader_seed).bytes(&[root])?)
}

/// Whether `seal_key` is the X25519 public key of a seed.
pub(crate) fn is_seal_key_of(seed: &Seed, seal_key: &[u8]) -> bool {
    PartyKeys::new(seed).is_ok_and(|party| party.seal_key() == seal_key)
}

/// This node's key pair and peer ID.
pub struct Identity {
    pub key: Keypair,
    pub peer: PeerId,
}
