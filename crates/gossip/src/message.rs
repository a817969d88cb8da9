//! Messages and their IDs.
//!
//! A message is encoded once, as the bytes that are written to each peer. The cache and all queues share that
//! copy.

use std::ops::Range;

use warren_base::hash::sha256;

use super::wire::RawMessage;

/// The ID of a message: the SHA-256 of its data. It depends on neither the topic nor the author.
pub type MessageId = [u8; 32];

/// A received or published message. It is encoded once, and shared by the cache and the queues of all peers.
#[derive(Debug)]
pub struct Message {
    id: MessageId,
    /// The bytes to write to a peer: a length-prefixed gossipsub packet (an RPC) with only this message.
    frame: Box<[u8]>,
    /// The position of the message's data in `frame`.
    data: Range<usize>,
}

impl Message {
    pub(crate) fn new(raw: &RawMessage<'_>, id: MessageId) -> Self {
        let (frame, data) = raw.frame();
        Message { id, frame, data }
    }

    /// Returns the message's ID.
    pub fn id(&self) -> &MessageId {
        &self.id
    }

    /// Returns the message's payload.
    pub fn data(&self) -> &[u8] {
        self.frame.get(self.data.clone()).unwrap_or_default()
    }

    /// Returns all fields of the message, for example to verify its signature.
    pub fn raw(&self) -> RawMessage<'_> {
        RawMessage::in_frame(&self.frame)
    }

    pub(super) fn frame(&self) -> &[u8] {
        &self.frame
    }

    /// Returns the memory that the message takes: its frame, and an estimate of the overhead.
    pub(super) fn size(&self) -> usize {
        self.frame.len() + 128
    }
}

/// Computes the ID of a message with this data.
pub fn message_id(data: &[u8]) -> MessageId {
    sha256(data)
}

/// Returns the short ID, the first 8 bytes of an ID, which the router's tables and its compact control
/// messages use. Among a million messages, the odds of a collision are one in 37 million.
pub(super) fn short_id(id: &MessageId) -> u64 {
    let [a, b, c, d, e, f, g, h, ..] = *id;
    u64::from_be_bytes([a, b, c, d, e, f, g, h])
}
