//! The bytes of a large payload. Its message carries only a reference to them.
//!
//! A large payload is cut into pieces of [`limits::PAYLOAD_PIECE_BYTES`]. Its hash is the SHA-256 of the
//! pieces' SHA-256 hashes, so each piece can be verified by itself. In a private room, each piece is
//! encrypted before it is hashed: with ChaCha20 as in the AEAD of RFC 8439, and with the piece's number as
//! the nonce. No authentication tag is needed, since the author has signed the hash.

use std::{fmt, io, sync::Arc};

use futures::future::BoxFuture;
use warren_base::{hash::sha256, store::DriveFile};
use warren_model::{
    Data, Room,
    large::{Large, PayloadId},
};

use crate::limits;

/// A complete, verified large payload. It is cheap to clone. While a clone exists, the node counts the large
/// payload's memory and cannot evict it.
#[derive(Clone)]
pub struct LargePayload {
    pub pieces: Arc<Pieces>,
    /// The key that decrypts the pieces. It is `None` in a public room, where they are not encrypted.
    pub(super) key: Option<[u8; 32]>,
}

/// A large payload as peers exchange it, which in a private room means encrypted.
pub struct Pieces {
    /// The size and the hash of the large payload.
    pub id: PayloadId,
    /// The SHA-256 hashes of the pieces, concatenated.
    pub hashes: Vec<u8>,
    /// The pieces, concatenated. Empty if they are stored in `file`.
    pub bytes: Vec<u8>,
    pub file: Option<DriveFile>,
}

/// A request from a `Handle` to the node's store of large payloads. Users cannot give these commands.
#[derive(Clone, Debug)]
pub enum PayloadCommand {
    /// Answer with `Answer::LargePayload` when the node has the large payload. The flag says whether to fetch
    /// it from peers.
    Get(Room, Large, bool),
    /// Free space for a large payload, and keep the large payload in the store so that it can be published.
    /// If the message is retained (kept as the current value of its subject), the number is the hash of that
    /// subject. Otherwise it is 0.
    Hold(Room, LargePayload, u64),
    /// Answer when a held large payload is on disk, if the node syncs its writes and the disk works.
    Store(Room, LargePayload),
    /// Count a payload that was rejected as too large. This command has no answer.
    Refused,
    /// Publish the reference to a large payload that the node holds.
    Send(Room, LargePayload, Data),
}

impl LargePayload {
    /// Creates a large payload without its decryption key, which only the message that refers to the large
    /// payload has.
    pub fn new(pieces: Arc<Pieces>) -> Self {
        LargePayload { pieces, key: None }
    }

    pub fn len(&self) -> usize {
        self.pieces.id.size
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        self.key.is_some()
    }

    /// Reads `max_bytes` bytes of plaintext from `offset` on, or fewer at the end of the large payload.
    /// Reading is fastest in multiples of [`limits::PAYLOAD_PIECE_BYTES`].
    ///
    /// # Errors
    /// Fails if the large payload's file cannot be read, or was damaged since it was verified.
    pub fn read(&self, offset: usize, max_bytes: usize) -> BoxFuture<'static, io::Result<Vec<u8>>> {
        let LargePayload { pieces, key } = self.clone();
        let wanted = max_bytes.min(self.len().saturating_sub(offset));
        Box::pin(async move {
            let mut bytes = Vec::with_capacity(wanted);
            while bytes.len() < wanted {
                let at = offset + bytes.len();
                let number = at / limits::PAYLOAD_PIECE_BYTES;
                let skipped = at % limits::PAYLOAD_PIECE_BYTES;
                let mut piece = pieces.piece(number).await?;
                cipher::apply(key.as_ref(), number, &mut piece);
                piece.truncate(skipped + wanted - bytes.len());
                bytes.extend_from_slice(&piece[skipped..]);
            }
            Ok(bytes)
        })
    }
}

/// Shows only the size, and neither the bytes nor the key.
impl fmt::Debug for LargePayload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.len())
    }
}

impl Pieces {
    /// Creates a large payload that has no pieces yet. Returns `None` if `hashes` does not match `id`.
    pub fn new(id: PayloadId, hashes: Vec<u8>) -> Option<Self> {
        let hashes_match = hashes.len() == Self::hash_bytes(id) && sha256(&hashes) == id.hash;
        hashes_match.then_some(Pieces { id, hashes, bytes: Vec::new(), file: None })
    }

    /// Returns the total size of the hashes of a large payload's pieces.
    pub(crate) fn hash_bytes(id: PayloadId) -> usize {
        id.size.div_ceil(limits::PAYLOAD_PIECE_BYTES) * size_of_val(&id.hash)
    }

    pub fn count(&self) -> usize {
        self.id.size.div_ceil(limits::PAYLOAD_PIECE_BYTES)
    }

    /// Returns a piece. `number` must be less than [`Self::count`].
    ///
    /// # Errors
    /// [`io::ErrorKind::TimedOut`] if the disk does not respond, and [`io::ErrorKind::InvalidData`] if the
    /// file is damaged.
    pub async fn piece(&self, number: usize) -> io::Result<Vec<u8>> {
        let start = number * limits::PAYLOAD_PIECE_BYTES;
        let length = self.length(number);
        let Some(file) = &self.file else { return Ok(self.bytes[start..][..length].to_vec()) };
        let piece = file.read(start, length).await.map_err(|e| match e.kind() {
            io::ErrorKind::TimedOut => e,
            _ => io::Error::new(io::ErrorKind::InvalidData, e),
        })?;
        if self.verify_piece(number, &piece) { Ok(piece) } else { Err(io::ErrorKind::InvalidData.into()) }
    }

    /// Whether `piece` has the hash and the length of the piece with this number.
    pub(crate) fn verify_piece(&self, number: usize, piece: &[u8]) -> bool {
        self.hashes.as_chunks().0.get(number) == Some(&sha256(piece)) && piece.len() == self.length(number)
    }

    pub fn length(&self, number: usize) -> usize {
        (self.id.size - number * limits::PAYLOAD_PIECE_BYTES).min(limits::PAYLOAD_PIECE_BYTES)
    }
}

/// The encryption of the pieces in a private room.
pub(super) mod cipher {
    use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
    use warren_model::features;

    use crate::api::Refusal;

    /// Generates a random key for one large payload.
    pub(crate) fn key() -> Result<[u8; 32], Refusal> {
        if !features::PRIVATE.is_built {
            return Err(Refusal::NotBuilt(features::PRIVATE.noun));
        }
        warren_base::random::bytes()
            .map_err(|error| warren_rooms::RoomError::Publish(error.to_string()).into())
    }

    /// Encrypts a piece, or decrypts it: a stream cipher is its own inverse.
    pub(crate) fn apply(key: Option<&[u8; 32]>, number: usize, piece: &mut [u8]) {
        if !features::PRIVATE.is_built {
            return;
        }
        let Some(key) = key else { return };
        let mut nonce = [0; 12];
        nonce[8..].copy_from_slice(&(number as u32).to_be_bytes());
        let sealed = UnboundKey::new(&CHACHA20_POLY1305, key).and_then(|key| {
            let nonce = Nonce::assume_unique_for_key(nonce);
            LessSafeKey::new(key).seal_in_place_separate_tag(nonce, Aad::empty(), piece)
        });
        // Sealing fails only for lengths of key or piece that cannot occur. Even then, no plaintext may leak.
        if sealed.is_err() {
            piece.fill(0);
        }
    }
}
