//! Length-delimited protobuf messages on a stream: the length as a varint, then the message.

use std::io;

use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, FutureExt};
use prost::Message;

/// Writes a message, and flushes.
///
/// # Errors
/// Any error of the stream.
pub fn write(
    stream: &mut (impl AsyncWrite + Unpin),
    message: &impl Message,
) -> impl Future<Output = io::Result<()>> {
    write_encoded(stream, message.encode_length_delimited_to_vec())
}

/// Writes a message that is already encoded with its length prefix, and flushes.
pub async fn write_encoded(stream: &mut (impl AsyncWrite + Unpin), bytes: Vec<u8>) -> io::Result<()> {
    stream.write_all(&bytes).await?;
    stream.flush().await
}

/// Reads a message of up to `limit` bytes. It never reads past the message, since the next byte may belong to
/// another protocol.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] if the message is longer or malformed; otherwise those of the stream.
pub fn read<M: Message + Default>(
    stream: &mut (impl AsyncRead + Unpin),
    limit: usize,
) -> impl Future<Output = io::Result<M>> {
    read_bytes(stream, limit).map(|bytes| M::decode(&*bytes?).map_err(|_| malformed()))
}

/// Like [`read`], but returns the message undecoded. The length must be below 2^21.
pub(crate) async fn read_bytes(stream: &mut (impl AsyncRead + Unpin), limit: usize) -> io::Result<Vec<u8>> {
    let mut length = 0;
    // Each byte of the varint has 7 bits of the length, the lowest first. Its top bit is set if another
    // follows.
    for shift in [0, 7, 14] {
        let mut byte = [0];
        stream.read_exact(&mut byte).await?;
        length |= usize::from(byte[0] & 0x7f) << shift;
        if length > limit {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the peer sent a message that is too long",
            ));
        }
        if byte[0] & 0x80 == 0 {
            let mut bytes = vec![0; length];
            stream.read_exact(&mut bytes).await?;
            return Ok(bytes);
        }
    }
    Err(malformed())
}

pub fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the peer sent a malformed message")
}

#[cfg(test)]
mod tests;
