//! The bytes of a large value.
//!
//! A body is cut into pieces of [`limits::BODY_PIECE_BYTES`]. Its hash is the SHA-256 of the SHA-256 of each piece, so a piece is
//! verified by itself. In a private room each piece is encrypted first: by ChaCha20 as RFC 8439 uses it in its AEAD, with the
//! piece's number as the nonce. It needs no tag, since the author has signed the hash.

use std::{fmt, io, sync::Arc};

use futures::future::BoxFuture;

use crate::{
    base::{
        hash::sha256,
        model::{
            Data, Room,
            large::{BodyId, Large},
        },
        store::DriveFile,
    },
    engine::limits,
};

/// A whole, verified large value. A clone is cheap. The node counts its memory, and cannot evict it, while a clone lives.
#[derive(Clone)]
pub(crate) struct Body {
    pub(crate) pieces: Arc<Pieces>,
    pub(super) key: Option<[u8; 32]>,
}

/// A body as peers exchange it.
pub(crate) struct Pieces {
    pub(crate) id: BodyId,
    /// The SHA-256 of each piece.
    pub(crate) hashes: Vec<u8>,
    /// Empty if they are in a file.
    pub(crate) bytes: Vec<u8>,
    pub(crate) file: Option<DriveFile>,
}

/// What a `Handle` asks of the node's bodies. No frontend can spell these.
#[derive(Clone, Debug)]
pub(crate) enum BodyCommand {
    /// Answer with `Answer::Body` when the node has it. With `false`, no peer is asked for it.
    Get(Room, Large, bool),
    /// Make room for a body, and hold it. With the hash of its subject if it is retained, or else 0.
    Hold(Room, Body, u64),
    /// Answer when a held body is on the disk, if the node syncs and the disk works.
    Store(Room, Body),
    /// Count a value that is too large. It has no answer.
    Refused,
    /// Publish the reference to a body that the node holds.
    Send(Room, Body, Data),
}

impl Body {
    /// One without its key, which only the reference has.
    pub(crate) fn new(pieces: Arc<Pieces>) -> Self {
        Body { pieces, key: None }
    }

    pub(crate) fn len(&self) -> usize {
        self.pieces.id.size
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        self.key.is_some()
    }

    /// So many bytes of the clear text from an offset on: fewer only at the end.
    /// Multiples of [`limits::BODY_PIECE_BYTES`] are the fastest.
    ///
    /// # Errors
    /// Its file cannot be read, or was damaged since it was verified.
    pub(crate) fn read(&self, offset: usize, most: usize) -> BoxFuture<'static, io::Result<Vec<u8>>> {
        let (Body { pieces, key }, wanted) = (self.clone(), most.min(self.len().saturating_sub(offset)));
        Box::pin(async move {
            let mut bytes = Vec::with_capacity(wanted);
            while bytes.len() < wanted {
                let at = offset + bytes.len();
                let number = at / limits::BODY_PIECE_BYTES;
                let skipped = at % limits::BODY_PIECE_BYTES;
                let mut piece = pieces.piece(number).await?;
                cipher::apply(key.as_ref(), number, &mut piece);
                piece.truncate(skipped + wanted - bytes.len());
                bytes.extend_from_slice(&piece[skipped..]);
            }
            Ok(bytes)
        })
    }
}

/// Without its bytes and its key.
impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.len())
    }
}

impl Pieces {
    /// A body without any piece yet. `None`: these are not the hashes of its pieces.
    pub(crate) fn new(id: BodyId, hashes: Vec<u8>) -> Option<Self> {
        let is_right = hashes.len() == Self::hash_bytes(id) && sha256(&hashes) == id.hash;
        is_right.then_some(Pieces { id, hashes, bytes: Vec::new(), file: None })
    }

    /// Bytes of the hashes of a body's pieces.
    pub(crate) fn hash_bytes(id: BodyId) -> usize {
        id.size.div_ceil(limits::BODY_PIECE_BYTES) * size_of_val(&id.hash)
    }

    pub(crate) fn count(&self) -> usize {
        self.id.size.div_ceil(limits::BODY_PIECE_BYTES)
    }

    /// A piece, whose number is below [`Self::count`].
    ///
    /// # Errors
    /// [`io::ErrorKind::TimedOut`] if its disk is silent; [`io::ErrorKind::InvalidData`] if its file is damaged.
    pub(crate) async fn piece(&self, number: usize) -> io::Result<Vec<u8>> {
        let start = number * limits::BODY_PIECE_BYTES;
        let length = self.length(number);
        let Some(file) = &self.file else { return Ok(self.bytes[start..][..length].to_vec()) };
        let piece = file.read(start, length).await.map_err(|e| match e.kind() {
            io::ErrorKind::TimedOut => e,
            _ => io::Error::new(io::ErrorKind::InvalidData, e),
        })?;
        if self.has(number, &piece) { Ok(piece) } else { Err(io::ErrorKind::InvalidData.into()) }
    }

    /// Whether these bytes are the piece of that number.
    pub(crate) fn has(&self, number: usize, piece: &[u8]) -> bool {
        self.hashes.as_chunks().0.get(number) == Some(&sha256(piece)) && piece.len() == self.length(number)
    }

    pub(crate) fn length(&self, number: usize) -> usize {
        (self.id.size - number * limits::BODY_PIECE_BYTES).min(limits::BODY_PIECE_BYTES)
    }
}

pub(super) mod cipher {
    use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};

    use crate::{base::features, engine::api::Refusal};

    pub(crate) fn key() -> Result<[u8; 32], Refusal> {
        if !features::PRIVATE.is_built {
            return Err(Refusal::NotBuilt(features::PRIVATE.noun));
        }
        crate::base::random::bytes().map_err(|error| Refusal::Publish(error.to_string()))
    }

    /// Encrypts a piece, or decrypts it: a stream cipher is its own inverse.
    pub(crate) fn apply(key: Option<&[u8; 32]>, number: usize, piece: &mut [u8]) {
        let Some(key) = key.filter(|_| features::PRIVATE.is_built) else { return };
        let mut nonce = [0; 12];
        nonce[8..].copy_from_slice(&(number as u32).to_be_bytes());
        let sealed = UnboundKey::new(&CHACHA20_POLY1305, key).and_then(|key| {
            let nonce = Nonce::assume_unique_for_key(nonce);
            LessSafeKey::new(key).seal_in_place_separate_tag(nonce, Aad::empty(), piece)
        });
        // Only other lengths of key or piece could fail. Even then no clear text must leave the node.
        if sealed.is_err() {
            piece.fill(0);
        }
    }
}
