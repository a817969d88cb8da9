//! The protocol `/warren/file/2.0.0`. Numbers are big-endian.
//!
//! ```text
//! sender    offer   kind (1: 0 offers, 1 withdraws)  token (8)  size (8)  length of the name (1)  name (UTF-8)
//!                   type (1: file, executable, folder, bundle)  modified (8: nanoseconds since 1970)
//! receiver  reply   verdict (1)  offset (8)              as soon as the offer is accepted or refused
//! sender    pieces  SHA-256 (32)  data (256 KiB; the last one has the rest)        after `Send`, from the offset on
//! receiver  reply                                        when the file is on its disk
//! ```
//!
//! The sender chooses the token. It is the same in each offer of one transfer. The data of a folder or a bundle is an
//! [archive](crate::files::archive). The offset may be inside a piece: then the hash is that of the whole piece, and the data is
//! its rest.
//!
//! In `/warren/file/1.0.0`, an offer ends with the name, and an offset is between two pieces.

use std::io;

use futures::{AsyncRead, AsyncReadExt, AsyncWriteExt, FutureExt};
use libp2p::{Stream, StreamProtocol};
use sha2::{Digest, Sha256};

use crate::{files::name, files::traits::Traits, limits};

pub(super) const PROTOCOL: StreamProtocol = StreamProtocol::new("/warren/file/2.0.0");
pub(super) const OLD_PROTOCOL: StreamProtocol = StreamProtocol::new("/warren/file/1.0.0");
pub(super) const HASH_BYTES: usize = 32;
pub(super) const PIECE: u64 = limits::PIECE_BYTES as u64;

pub(crate) struct Offer {
    pub(super) is_withdrawn: bool,
    pub(super) token: u64,
    pub(super) size: u64,
    /// A result of [`name::safe`].
    pub(super) name: String,
    /// `None` in the old protocol.
    pub(super) traits: Option<Traits>,
}

/// What the receiver says. It has no text, so the sender learns no path.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OfferStatus {
    Send = 0,
    Done = 1,
    Cancelled = 2,
    NotAllowed = 3,
    TooLarge = 4,
    /// Too many transfers are open: offer again later.
    Busy = 5,
    /// Also stands for verdicts that this version does not know.
    Failed = 6,
}

pub(super) type Reply = [u8; 9];

impl Offer {
    pub(super) fn encode(&self) -> Vec<u8> {
        let (kind, length) = ([self.is_withdrawn.into()], [self.name.len() as u8]);
        let traits = self.traits.map(Traits::encode);
        let traits = traits.as_ref().map_or(&[][..], |traits| traits);
        [
            &kind[..],
            &self.token.to_be_bytes(),
            &self.size.to_be_bytes(),
            &length,
            self.name.as_bytes(),
            traits,
        ]
        .concat()
    }

    pub(super) async fn read(stream: &mut (impl AsyncRead + Unpin), is_old: bool) -> io::Result<Self> {
        let mut head = [0; 18];
        stream.read_exact(&mut head).await?;
        let [kind @ (0 | 1), .., length] = head else { return Err(io::ErrorKind::InvalidData.into()) };
        let mut rest = vec![0; usize::from(length) + if is_old { 0 } else { 9 }];
        stream.read_exact(&mut rest).await?;
        let (name, traits) = rest.split_at(length.into());
        let traits =
            traits.first_chunk().map(|traits| Traits::decode(*traits).ok_or(io::ErrorKind::InvalidData));
        let (name, traits) = (name::safe(&String::from_utf8_lossy(name)), traits.transpose()?);
        Ok(Offer {
            is_withdrawn: kind == 1,
            token: number(&head[1..9]),
            size: number(&head[9..17]),
            name,
            traits,
        })
    }
}

impl OfferStatus {
    pub(super) fn encode(self, offset: u64) -> Reply {
        let mut reply = [self as u8; 9];
        reply[1..].copy_from_slice(&offset.to_be_bytes());
        reply
    }

    pub(super) fn decode(reply: &Reply) -> (Self, u64) {
        let known = [Self::Send, Self::Done, Self::Cancelled, Self::NotAllowed, Self::TooLarge, Self::Busy];
        (known.get(usize::from(reply[0])).copied().unwrap_or(Self::Failed), number(&reply[1..]))
    }

    /// Ends a stream with this verdict, and waits for nothing: a sender that misses it offers again.
    pub(super) fn end(self, mut stream: Stream) {
        stream.write_all(&self.encode(0)).now_or_never();
        stream.close().now_or_never();
    }
}

pub(super) fn number(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// The part of a buffer that has the hash and the data of the piece at `offset`, in a file of `size` bytes.
pub(super) fn piece(buffer: &mut [u8], offset: u64, size: u64) -> &mut [u8] {
    &mut buffer[..HASH_BYTES + (size - offset).min(PIECE) as usize]
}

pub(super) fn hash(data: &[u8]) -> [u8; HASH_BYTES] {
    Sha256::digest(data).into()
}
