//! The protocol `/warren/file`, which transfers files and folders. Files and bundles use version 2.0.0, and
//! folders 3.0.0. Numbers are big-endian.
//!
//! ```text
//! sender    offer   kind (1: 0 offers, 1 withdraws)  token (8)  size (8)  length of the name (1)  name (UTF-8)
//!                   type (1: file, executable, folder, bundle)  modified (8: nanoseconds since 1970)
//! receiver  reply   verdict (1)  offset (8)              as soon as the offer is accepted or refused
//! sender    pieces  SHA-256 (32)  data (256 KiB; the last one has the rest)        after `Send`, from the offset on
//! receiver  reply                                        when the file is on its disk
//! ```
//!
//! The sender chooses the token, which is the same in each offer of one transfer. The data of a folder or a
//! bundle (several loose files) is an [archive](crate::files::archive). If the offset is inside a
//! piece, the hash is that of the whole piece, and the data is the rest of the piece.
//!
//! The verdict `Partial` has a length in place of the offset. That many bytes of text follow, which name the
//! folder's exceptions: the entries that were left out or renamed.
//!
//! In version 3.0.0, each piece of a folder also has a preface. Its [marks](Mark) name the files
//! that have changed or vanished since the offer. A blank piece has only zeros, and its data is not sent.
//!
//! ```text
//! preface   blank (1: 0 or 1)  number of marks (2)  and for each mark: index in the piece (4)  reason (1)
//! ```

use std::io;

use futures::{AsyncRead, AsyncReadExt, AsyncWriteExt, FutureExt};
use libp2p::{Stream, StreamProtocol};
use warren_model::file_name;

use super::limits;
use crate::{
    files::{
        exceptions::{Reason, printable},
        packer::Mark,
        traits::FileMetadata,
    },
    limits::EXCEPTIONS_BYTES,
};

/// Size of a piece's SHA-256.
pub(super) const HASH_BYTES: usize = 32;
/// [`limits::PIECE_BYTES`] in the type of offsets.
pub(super) const PIECE: u64 = limits::PIECE_BYTES as u64;

/// The major version of the protocol.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Version {
    Two,
    Three,
}

/// The sender's first message on each stream.
pub(crate) struct Offer {
    /// Whether the sender cancels the transfer instead of offering it.
    pub(super) is_withdrawn: bool,
    pub(super) token: u64,
    pub(super) size: u64,
    /// The file's name, sanitised by [`file_name::safe`].
    pub(super) name: String,
    pub(super) traits: FileMetadata,
}

/// The receiver's verdict on an offer. It has no error text, so that the sender learns no path outside its
/// own folder.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OfferStatus {
    /// The offer is accepted, and the sender is to start at the reply's offset.
    Send = 0,
    /// The receiver has the whole file on its disk.
    Done = 1,
    Cancelled = 2,
    NotAllowed = 3,
    TooLarge = 4,
    /// Too many transfers are open. The sender should offer again later.
    Busy = 5,
    /// The receiver cannot store the file. Unknown verdicts are also read as this one.
    Failed = 6,
    /// The folder is on the disk, but some entries were left out or renamed.
    Partial = 7,
}

/// The receiver's answer to an offer, or to the last piece.
pub(crate) struct Reply {
    pub(super) verdict: OfferStatus,
    pub(super) offset: u64,
    /// Empty unless the verdict is [`OfferStatus::Partial`].
    pub(super) exceptions: String,
}

/// The header before each piece in version 3.
#[derive(Default)]
pub(super) struct Preface {
    /// Whether the piece has only zeros, which are not sent.
    pub(super) is_blank: bool,
    /// For each file that has changed or vanished: the index of a byte of its entry in the piece, and the
    /// reason.
    pub(super) marks: Vec<Mark>,
}

impl Version {
    pub(super) const ALL: [Self; 2] = [Self::Two, Self::Three];

    pub(super) fn protocol(self) -> StreamProtocol {
        StreamProtocol::new(["/warren/file/2.0.0", "/warren/file/3.0.0"][self as usize])
    }
}

impl Offer {
    pub(super) fn encode(&self) -> Vec<u8> {
        let kind = [self.is_withdrawn.into()];
        let length = [self.name.len() as u8];
        [
            &kind[..],
            &self.token.to_be_bytes(),
            &self.size.to_be_bytes(),
            &length,
            self.name.as_bytes(),
            &self.traits.encode(),
        ]
        .concat()
    }

    pub(super) async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Self> {
        // The kind (1 byte), the token (8), the size (8), and the length of the name (1).
        let mut head = [0; 18];
        stream.read_exact(&mut head).await?;
        let [kind @ (0 | 1), .., length] = head else { return Err(io::ErrorKind::InvalidData.into()) };
        // The name is followed by the type (1 byte) and the modification time (8).
        let mut rest = vec![0; usize::from(length) + 9];
        stream.read_exact(&mut rest).await?;
        let (name, traits) = rest.split_last_chunk().ok_or(io::ErrorKind::InvalidData)?;
        let traits = FileMetadata::decode(*traits).ok_or(io::ErrorKind::InvalidData)?;
        let name = file_name::safe(&String::from_utf8_lossy(name));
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
    pub(super) fn encode(self, offset: u64) -> [u8; 9] {
        let mut reply = [self as u8; 9];
        reply[1..].copy_from_slice(&offset.to_be_bytes());
        reply
    }

    /// Writes this verdict and closes the stream, without waiting for either. A sender that misses the
    /// verdict offers again.
    pub(super) fn send_and_close(self, mut stream: Stream) {
        stream.write_all(&self.encode(0)).now_or_never();
        stream.close().now_or_never();
    }

    /// Encodes the reply with this verdict. Only [`Self::Partial`] has a text.
    pub(super) fn with_text(self, text: &str) -> Vec<u8> {
        [&self.encode(text.len() as u64), text.as_bytes()].concat()
    }
}

impl Reply {
    pub(super) async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Self> {
        use OfferStatus::*;
        let mut head = [0; 9];
        stream.read_exact(&mut head).await?;
        let known = [Send, Done, Cancelled, NotAllowed, TooLarge, Busy, Failed, Partial];
        let verdict = known.get(usize::from(head[0])).copied().unwrap_or(Failed);
        let offset = number(&head[1..]);
        // The limit is doubled, because a count of further exceptions follows the named ones.
        let max_bytes = 2 * EXCEPTIONS_BYTES;
        // The verdict `Partial` has the length of its text in place of the offset.
        let text_bytes = if verdict == Partial { offset.min(max_bytes as u64) as usize } else { 0 };
        let mut text = vec![0; text_bytes];
        stream.read_exact(&mut text).await?;
        let mut exceptions = printable(&text);
        exceptions.truncate(exceptions.floor_char_boundary(max_bytes));
        Ok(Reply { verdict, offset, exceptions })
    }
}

impl Preface {
    /// Encodes the preface. The number of marks fits in two bytes, because an entry has at least 20 bytes and
    /// at most one mark.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![self.is_blank.into()];
        bytes.extend((self.marks.len() as u16).to_be_bytes());
        for &(at, reason) in &self.marks {
            bytes.extend((at as u32).to_be_bytes());
            bytes.push(reason as u8);
        }
        bytes
    }

    pub(super) fn read(stream: &mut impl io::Read) -> io::Result<Self> {
        let mut head = [0; 3];
        let mut mark = [0; 5];
        let mut marks = Vec::new();
        stream.read_exact(&mut head)?;
        for _ in 0..number(&head[1..]) {
            stream.read_exact(&mut mark)?;
            marks.push((number(&mark[..4]) as usize, Reason::decode(mark[4]).ok_or_else(malformed)?));
        }
        Ok(Preface { is_blank: head[0] == 1, marks })
    }
}

pub(super) fn malformed() -> io::Error {
    io::Error::other("the peer sent a malformed folder")
}

/// Decodes a big-endian number of up to 8 bytes.
pub(super) fn number(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// Returns the part of `buffer` for the hash and the data of the piece at `offset`, in a file of `size`
/// bytes.
pub(super) fn piece(buffer: &mut [u8], offset: u64, size: u64) -> &mut [u8] {
    &mut buffer[..HASH_BYTES + (size - offset).min(PIECE) as usize]
}
