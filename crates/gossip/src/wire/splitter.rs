//! Cuts a peer's stream into RPCs that do not exceed the configured maximum size.
//!
//! The connection handler passes all inbound bytes through a [`Splitter`]. go-libp2p and js-libp2p answer a
//! request with one RPC, however many messages it names. An RPC above the maximum size is called long. Its
//! protobuf fields mean the same in separate RPCs, so each field is passed on as an RPC of its own, and a
//! long RPC is never buffered whole.

use warren_base::protobuf::{MOST_VARINT, take, varint, write_varint};

use super::{TooLong, next_rpc};
use crate::limits;

/// Size of the largest RPC that is read at all. A peer that sends a longer one loses its connection.
///
/// go-libp2p sends up to 1 MiB. js-libp2p puts all messages that one RPC requests into one answer, and
/// accepts 4 MiB.
pub(super) const MAX_LONG_RPC_BYTES: usize = 4 * 1024 * 1024;

/// A protobuf key with the wire type 7, which does not exist. Skipped bytes, which cannot be used, are passed
/// on with this prefix, so that the router counts them as useless and slows their sender down.
const MALFORMED: &[u8] = &[7];

/// The prefix of usable bytes, which are passed on unchanged.
const NO_PREFIX: &[u8] = &[];

/// The state of reading one inbound stream.
pub(crate) struct Splitter {
    /// Size of the largest RPC that is passed on.
    max_rpc_bytes: usize,
    /// The incomplete beginning of a short RPC, or of a field of a long RPC.
    held: Vec<u8>,
    /// Number of bytes yet to skip: the rest of a field that is too long, or of a long RPC with a malformed
    /// field.
    bytes_to_skip: usize,
    /// Number of bytes of the current long RPC that remain after the skipped ones. 0 outside a long RPC.
    long_rpc_remaining: usize,
}

#[cfg(any(test, feature = "fuzzing"))]
impl Default for Splitter {
    fn default() -> Self {
        Splitter::new(limits::GOSSIP_RPC_BYTES)
    }
}

impl Splitter {
    pub(crate) fn new(max_rpc_bytes: usize) -> Self {
        Splitter { max_rpc_bytes, held: Vec::new(), bytes_to_skip: 0, long_rpc_remaining: 0 }
    }

    /// Discards all state, for a new stream.
    pub(crate) fn reset(&mut self) {
        *self = Splitter::new(self.max_rpc_bytes);
    }

    /// Consumes the next bytes of the stream, and appends the complete RPCs to `rpcs`, each with its length
    /// prefix.
    ///
    /// # Errors
    /// A length is malformed or above [`MAX_LONG_RPC_BYTES`]. The rest of the stream cannot be
    /// read.
    pub(crate) fn push(&mut self, bytes: &[u8], rpcs: &mut Vec<u8>) -> Result<(), TooLong> {
        let mut held = std::mem::take(&mut self.held);
        held.extend_from_slice(bytes);
        let mut rest = &held[..];
        while !rest.is_empty() {
            // The next RPC to pass on is `prefix` followed by `piece`. `piece` is `None` if it is still
            // incomplete.
            let (prefix, piece) = if self.bytes_to_skip > 0 {
                // Within skipped bytes.
                let count = self.bytes_to_skip.min(rest.len()).min(limits::STREAM_WRITE);
                self.bytes_to_skip -= count;
                (MALFORMED, take(&mut rest, count))
            } else if self.long_rpc_remaining == 0 {
                // Between RPCs. A short one is passed on whole, and a long one switches to reading fields.
                let Ok(rpc) = next_rpc(&mut rest, self.max_rpc_bytes) else {
                    let length = varint(&mut rest).filter(|n| *n <= MAX_LONG_RPC_BYTES as u64);
                    self.long_rpc_remaining = length.ok_or(TooLong)? as usize;
                    continue;
                };
                (NO_PREFIX, rpc)
            } else {
                // Within a long RPC. A field's header is at most two varints, so with fewer bytes it may just
                // be incomplete. A malformed field counts as endless, so that the rest of the RPC is skipped.
                let may_be_incomplete = rest.len() < self.long_rpc_remaining.min(2 * MOST_VARINT);
                let length = match next_field_length(rest) {
                    Some(length) => length,
                    None if may_be_incomplete => break,
                    None => usize::MAX,
                };
                if length > self.long_rpc_remaining.min(self.max_rpc_bytes) {
                    self.bytes_to_skip = length.min(self.long_rpc_remaining);
                    self.long_rpc_remaining -= self.bytes_to_skip;
                    continue;
                }
                let field = take(&mut rest, length);
                self.long_rpc_remaining -= field.map_or(0, <[u8]>::len);
                (NO_PREFIX, field)
            };
            let Some(piece) = piece else { break };
            write_varint(rpcs, (prefix.len() + piece.len()) as u64);
            rpcs.extend_from_slice(prefix);
            rpcs.extend_from_slice(piece);
        }
        // Copying the remainder frees the memory of the bytes that were passed on.
        self.held = if rest.len() < held.len() { rest.to_vec() } else { held };
        Ok(())
    }

    #[cfg(test)]
    pub(super) fn held(&self) -> usize {
        self.held.len()
    }
}

/// Returns the length of the field at the start of `bytes`, including its key. Returns `None` if the field's
/// header is incomplete or malformed.
fn next_field_length(bytes: &[u8]) -> Option<usize> {
    let mut rest = bytes;
    // The key's lowest three bits are the wire type: 0 varint, 1 fixed64, 2 length-delimited, 5 fixed32.
    let value_length = match varint(&mut rest)? & 7 {
        // Reading a varint takes it off `rest`, so it is counted with the header.
        0 => varint(&mut rest).map(|_| 0)?,
        1 => 8,
        2 => usize::try_from(varint(&mut rest)?).ok()?,
        5 => 4,
        _ => return None,
    };
    value_length.checked_add(bytes.len() - rest.len())
}
