//! The handshake XX (section 7.5), with libp2p's payload. Pure.
//!
//! ```text
//!   Greeting    -> e
//!   Responder   <- e, ee, s, es, payload
//!   Initiator   -> s, se, payload
//!
//!   message Payload { bytes identity_key = 1; bytes identity_sig = 2; Extensions extensions = 4; }
//!   message Extensions { repeated bytes webtransport_certhashes = 1; }
//! ```

use std::{io, sync::Arc};

use libp2p::{
    PeerId,
    identity::{Keypair, PublicKey},
    multihash::Multihash,
};
use x25519_dalek::{X25519_BASEPOINT_BYTES, x25519};

use super::{
    cipher::{Cipher, Key, TAG_BYTES, derive, hash},
    invalid,
};
use crate::{
    protobuf::{Fields, write_bytes},
    random,
};

/// As long as a hash, so it is the first hash as it stands (section 5.2).
const NAME: &Key = b"Noise_XX_25519_ChaChaPoly_SHA256";

/// A static key, and the proof that it is this node's.
pub(crate) struct Identity {
    secret: Key,
    public: Key,
    pub(super) payload: Vec<u8>,
}

impl Identity {
    /// `certificates`: the hashes that a server of WebTransport confirms.
    ///
    /// # Errors
    /// The key does not sign, or the system has no random numbers.
    pub(crate) fn new(key: &Keypair, certificates: &[Multihash<64>]) -> io::Result<Arc<Self>> {
        let secret = random::bytes()?;
        let public = x25519(secret, X25519_BASEPOINT_BYTES);
        let signature = key.sign(&signed(&public)).map_err(|_| io::ErrorKind::Unsupported)?;
        let mut payload = Vec::new();
        write_bytes(&mut payload, 1, &key.public().encode_protobuf());
        write_bytes(&mut payload, 2, &signature);
        if cfg!(feature = "quic") && !certificates.is_empty() {
            let mut extensions = Vec::new();
            certificates.iter().for_each(|hash| write_bytes(&mut extensions, 1, &hash.to_bytes()));
            write_bytes(&mut payload, 4, &extensions);
        }
        Ok(Arc::new(Identity { secret, public, payload }))
    }
}

/// The messages, in their order.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Greeting,
    Responder,
    Initiator,
}

/// Either end. After an error it is of no use.
pub(super) struct Handshake {
    identity: Arc<Identity>,
    /// The ephemeral keys: this end's secret one, and the peer's public one.
    ephemeral: Key,
    remote: Key,
    /// `ck` and `h` of the specification.
    chain: Key,
    hash: Key,
    /// `ee` gives it its key before it is first used.
    cipher: Cipher,
    /// Once it has proved its key.
    peer: Option<PeerId>,
}

impl Handshake {
    /// `ephemeral`: random, and used for nothing else.
    pub(super) fn new(identity: Arc<Identity>, ephemeral: Key) -> Self {
        // The prologue is empty.
        let (chain, hash) = (*NAME, hash(NAME, &[]));
        Handshake {
            identity,
            ephemeral,
            remote: [0; 32],
            chain,
            hash,
            cipher: Cipher::new([0; 32]),
            peer: None,
        }
    }

    /// Appends a message.
    pub(super) fn write(&mut self, step: Step, message: &mut Vec<u8>) -> io::Result<()> {
        if step != Step::Initiator {
            let public = x25519(self.ephemeral, X25519_BASEPOINT_BYTES);
            message.extend_from_slice(&public);
            self.on_ephemeral(step, &public)?;
        }
        if step != Step::Greeting {
            let identity = Arc::clone(&self.identity);
            self.encrypt(&identity.public, message)?;
            self.mix_key(identity.secret, self.remote)?;
            self.encrypt(&identity.payload, message)?;
        }
        Ok(())
    }

    pub(super) fn read(&mut self, step: Step, mut message: &mut [u8]) -> io::Result<()> {
        if step != Step::Initiator {
            let (remote, rest) = message.split_first_chunk_mut().ok_or_else(malformed)?;
            (self.remote, message) = (*remote, rest);
            self.on_ephemeral(step, remote)?;
        }
        if step == Step::Greeting {
            return if message.is_empty() { Ok(()) } else { Err(malformed()) };
        }
        let (key, payload) =
            message.split_at_mut_checked(size_of::<Key>() + TAG_BYTES).ok_or_else(malformed)?;
        let key = *self.decrypt(key)?.first_chunk().ok_or_else(malformed)?;
        self.mix_key(self.ephemeral, key)?;
        self.peer = Some(owner(&key, self.decrypt(payload)?)?);
        Ok(())
    }

    /// The peer, and the ciphers with which the initiator and the responder send.
    pub(super) fn finish(&self) -> io::Result<(PeerId, [Cipher; 2])> {
        let [first, second] = derive(&self.chain, &[]);
        Ok((self.peer.ok_or_else(malformed)?, [Cipher::new(first), Cipher::new(second)]))
    }

    /// The token `e`, and what follows it: the greeting's empty payload, or `ee`.
    fn on_ephemeral(&mut self, step: Step, public: &Key) -> io::Result<()> {
        self.hash = hash(&self.hash, public);
        if step == Step::Greeting {
            self.hash = hash(&self.hash, &[]);
            return Ok(());
        }
        self.mix_key(self.ephemeral, self.remote)
    }

    fn mix_key(&mut self, secret: Key, public: Key) -> io::Result<()> {
        let shared = x25519(secret, public);
        // A point of small order gives zeros for every secret (RFC 7748, section 6.1).
        if shared.iter().fold(0, |bits, byte| bits | byte) == 0 {
            return Err(malformed());
        }
        let [chain, key] = derive(&self.chain, &shared);
        (self.chain, self.cipher) = (chain, Cipher::new(key));
        Ok(())
    }

    fn encrypt(&mut self, plain: &[u8], message: &mut Vec<u8>) -> io::Result<()> {
        let start = message.len();
        message.extend_from_slice(plain);
        self.cipher.encrypt(&self.hash, message, start)?;
        self.hash = hash(&self.hash, &message[start..]);
        Ok(())
    }

    fn decrypt<'a>(&mut self, bytes: &'a mut [u8]) -> io::Result<&'a mut [u8]> {
        let before = self.hash;
        self.hash = hash(&before, bytes);
        self.cipher.decrypt(&before, bytes)
    }
}

/// The peer that has signed a static key, by its payload.
pub(super) fn owner(key: &Key, payload: &[u8]) -> io::Result<PeerId> {
    let fields = Fields::read(payload).ok_or_else(malformed)?;
    let owner = PublicKey::try_decode_protobuf(fields.bytes(1));
    let owner = owner.map_err(|_| invalid("this build cannot read the peer's key"))?;
    match owner.verify(&signed(key), fields.bytes(2)) {
        true => Ok(owner.to_peer_id()),
        false => Err(invalid("the peer's signature is wrong")),
    }
}

/// What a peer signs.
fn signed(key: &Key) -> Vec<u8> {
    [&b"noise-libp2p-static-key:"[..], key].concat()
}

fn malformed() -> io::Error {
    invalid("the peer does not follow the protocol of Noise")
}
