//! The wire format of gossipsub, with our extensions.
//!
//! The protobufs are read in place and written by hand, so that a message is copied only once: from the
//! stream's buffer into the memory that all queues share. The extensions have large tags, which other
//! implementations skip.
//!
//! There are three extensions: the receipts of `router/pace.rs`, the notes of `router/tree.rs`, and the
//! acknowledgements of `router/senders.rs`.
//!
//! ```text
//!   message RPC {                                  each prefixed with its length as a varint
//!     message SubOpts { bool subscribe = 1; string topic_id = 2; bool sends_only = 0x777278; }
//!     repeated SubOpts subscriptions   = 1;
//!     repeated Message publish         = 2;
//!     ControlMessage   control         = 3;
//!     uint32           receipt         = 0x777272;   see `router/pace.rs`
//!     uint32           knows_notes     = 0x777273;   sent with each subscription; see `router/tree.rs`.
//!                                                    With 2 or more, the peer also acknowledges; see `router/senders.rs`
//!   }
//!   message Message { bytes from = 1; bytes data = 2; bytes seqno = 3; string topic = 4; bytes signature = 5; bytes key = 6; }
//!   message ControlMessage {
//!     repeated IHave ihave = 1;          { string topic_id = 1; repeated bytes message_ids = 2; }
//!     repeated IWant iwant = 2;          { repeated bytes message_ids = 1; }
//!     repeated Graft graft = 3;          { string topic_id = 1; }
//!     repeated Prune prune = 4;          { string topic_id = 1; repeated PeerInfo peers = 2; uint64 backoff = 3; }
//!     repeated IDontWant idontwant = 5;  { repeated bytes message_ids = 1; }
//!     repeated Notes have = 0x777274, want = 0x777275, choke = 0x777276, unchoke = 0x777277;
//!                                        { string topic_id = 1; bytes ids = 2; }   8 bytes each; only after `knows_notes`
//!     repeated Acknowledgement acknowledgement = 0x777279;   { string topic_id = 1; bytes span = 2; }   see `spans.rs`
//!   }
//! ```
//! The numeric tags in this file's functions are those of this schema.
//!
//! Source: libp2p/specs, pubsub/README.md and pubsub/gossipsub (1.0, 1.1, 1.2).

mod splitter;

use std::{ops::Range, time::Duration};

pub(super) use self::splitter::Splitter;
use warren_base::protobuf::{Fields, MOST_VARINT, Value, take, varint, write_bytes, write_key, write_varint};

/// The tag of a receipt, and the first tag of our extensions. It is so large that the specification will not
/// need it.
const RECEIPT: u64 = 0x77_7272;
/// The tag of the field by which a node declares which extensions it supports.
const KNOWS_NOTES: u64 = RECEIPT + 1;
/// The tag of the first kind of [`Note`]. The other three follow in the order of the enum.
const NOTES: u64 = RECEIPT + 2;
/// The tag of the flag that marks the subscription of a send-only peer.
const SENDS_ONLY: u64 = RECEIPT + 6;
/// The tag of an acknowledgement in a control message.
const ACKNOWLEDGEMENT: u64 = RECEIPT + 7;

/// The lowest value of `knows_notes` by which a peer declares that it acknowledges messages.
const ACKNOWLEDGES: u8 = 2;

/// The compact control messages of the broadcast trees in `router/tree.rs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Note {
    /// Announces messages by their short IDs (the first 8 bytes), like IHAVE.
    Have,
    /// Requests messages by their short IDs, like IWANT. It also unchokes their authors.
    Want,
    /// Asks the peer to only announce the messages of these authors.
    Choke,
    /// Asks the peer to push the messages of these authors again.
    Unchoke,
}

/// The fields of a pubsub message. An empty field is left out of the encoding, and an absent field is read as
/// empty.
///
/// An unsigned message has only `topic` and `data`. The other fields are for [signed](crate::Config::signed)
/// messages.
///
/// To sign a message, fill in `from` and `seqno`, and sign the bytes `libp2p-pubsub:` followed by the
/// [encoding](Self::encode) of the message without `signature` and `key`. To verify a message, check the
/// signature over those bytes, and check that the public key belongs to the peer ID in `from`.
/// `examples/stock_peer.rs` does both.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RawMessage<'a> {
    /// The author's peer ID, in binary.
    pub from: &'a [u8],
    /// A number that increases with each message of the author: 8 bytes, big-endian.
    pub seqno: &'a [u8],
    /// The author's signature.
    pub signature: &'a [u8],
    /// The author's public key as a protobuf. It is empty if the peer ID contains the key, as with Ed25519.
    pub key: &'a [u8],
    /// The payload.
    pub data: &'a [u8],
    /// The name of the topic.
    pub topic: &'a [u8],
}

/// One entry of a control message.
#[derive(Clone, Copy)]
pub(super) enum ControlMessage<'a> {
    /// A topic, and the IDs of the offered messages.
    IHave(&'a [u8], Ids<'a>),
    IWant(Ids<'a>),
    /// A topic.
    Graft(&'a [u8]),
    /// A topic, and the backoff if the peer names one.
    Prune(&'a [u8], Option<Duration>),
    IDontWant(Ids<'a>),
    /// The kind of note, a topic, and IDs of 8 bytes each.
    Notes(Note, &'a [u8], &'a [u8]),
    /// A topic, and an encoded span.
    Acknowledgement(&'a [u8], &'a [u8]),
}

/// An iterator over the message IDs of a control entry.
#[derive(Clone, Copy)]
pub(super) struct Ids<'a> {
    fields: Fields<'a>,
    tag: u64,
}

impl<'a> Iterator for Ids<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        let tag = self.tag;
        self.fields.find_map(|field| match field {
            (other, Value::Bytes(id)) if other == tag => Some(id),
            _ => None,
        })
    }
}

/// Returns the topics that an RPC subscribes to (`true`) or unsubscribes from (`false`).
pub(super) fn subscriptions<'a>(rpc: Fields<'a>) -> impl Iterator<Item = (bool, &'a [u8])> {
    rpc.messages(1).map(|fields| (fields.number(1).is_some_and(|number| number != 0), fields.bytes(2)))
}

/// Returns, for each of the [`subscriptions`], whether the peer only sends in that topic.
pub(super) fn sends_only(rpc: Fields<'_>) -> impl Iterator<Item = bool> {
    rpc.messages(1).map(|fields| fields.number(SENDS_ONLY).is_some_and(|number| number != 0))
}

/// Returns the messages that an RPC publishes.
pub(super) fn messages<'a>(rpc: Fields<'a>) -> impl Iterator<Item = RawMessage<'a>> {
    rpc.messages(2).map(RawMessage::from_fields)
}

/// Returns the counter of an RPC's receipt, if it has one: the peer will send at least that many more.
pub(super) fn receipt(rpc: Fields<'_>) -> Option<u8> {
    rpc.number(RECEIPT)?.try_into().ok()
}

/// Whether the sender of an RPC declares that it supports notes.
pub(super) fn knows_notes(rpc: Fields<'_>) -> bool {
    rpc.number(KNOWS_NOTES).is_some()
}

/// Whether the sender of an RPC declares that it acknowledges messages.
pub(super) fn acknowledges(rpc: Fields<'_>) -> bool {
    rpc.number(KNOWS_NOTES).is_some_and(|level| level >= ACKNOWLEDGES.into())
}

/// Returns the entries of an RPC's control message, without unknown and malformed ones.
pub(super) fn controls<'a>(rpc: Fields<'a>) -> impl Iterator<Item = ControlMessage<'a>> {
    let entries = rpc.messages(3).flatten();
    entries.filter_map(|(tag, value)| {
        let Value::Bytes(bytes) = value else { return None };
        let fields = Fields::read(bytes)?;
        match tag {
            1 => Some(ControlMessage::IHave(fields.bytes(1), Ids { fields, tag: 2 })),
            2 => Some(ControlMessage::IWant(Ids { fields, tag: 1 })),
            3 => Some(ControlMessage::Graft(fields.bytes(1))),
            4 => Some(ControlMessage::Prune(fields.bytes(1), fields.number(3).map(Duration::from_secs))),
            5 => Some(ControlMessage::IDontWant(Ids { fields, tag: 1 })),
            ACKNOWLEDGEMENT => Some(ControlMessage::Acknowledgement(fields.bytes(1), fields.bytes(2))),
            _ => {
                let kind = usize::try_from(tag.checked_sub(NOTES)?).ok()?;
                let note = *[Note::Have, Note::Want, Note::Choke, Note::Unchoke].get(kind)?;
                Some(ControlMessage::Notes(note, fields.bytes(1), fields.bytes(2)))
            }
        }
    })
}

impl<'a> RawMessage<'a> {
    /// Returns the messages in a sequence of length-prefixed RPCs, such as the bytes of
    /// [`super::Action::Send`].
    #[doc(hidden)]
    pub fn read_all(mut rpcs: &'a [u8]) -> impl Iterator<Item = RawMessage<'a>> {
        let rpcs = std::iter::from_fn(move || next_rpc(&mut rpcs, usize::MAX).ok().flatten());
        rpcs.filter_map(Fields::read).flat_map(messages)
    }

    fn from_fields(fields: Fields<'a>) -> Self {
        let mut message = RawMessage::default();
        for (tag, value) in fields {
            let Value::Bytes(bytes) = value else { continue };
            match tag {
                1 => message.from = bytes,
                2 => message.data = bytes,
                3 => message.seqno = bytes,
                4 => message.topic = bytes,
                5 => message.signature = bytes,
                6 => message.key = bytes,
                _ => {}
            }
        }
        message
    }

    /// Whether the message has only data and a topic, as the pubsub policy StrictNoSign requires.
    pub(super) fn is_bare(&self) -> bool {
        [self.from, self.seqno, self.signature, self.key].into_iter().all(<[u8]>::is_empty)
    }

    /// Reads the message in a frame that [`Self::frame`] wrote.
    pub(super) fn in_frame(frame: &'a [u8]) -> Self {
        let mut rest = frame;
        // Skip the length prefix. The frame is our own, so it is well-formed.
        varint(&mut rest);
        messages(Fields(rest)).next().unwrap_or_default()
    }

    /// Returns the length of the message's encoding.
    pub(super) fn length(&self) -> usize {
        let fields = [self.from, self.data, self.seqno, self.topic, self.signature, self.key];
        fields.into_iter().map(field_length).sum()
    }

    /// Appends the message's protobuf encoding to `into`, without a length prefix.
    pub fn encode(&self, into: &mut Vec<u8>) {
        let fields = [
            (1, self.from),
            (2, self.data),
            (3, self.seqno),
            (4, self.topic),
            (5, self.signature),
            (6, self.key),
        ];
        for (tag, bytes) in fields {
            if !bytes.is_empty() {
                write_bytes(into, tag, bytes);
            }
        }
    }

    /// Encodes a length-prefixed RPC with only this message. Also returns the position of the data in it.
    pub(super) fn frame(&self) -> (Box<[u8]>, Range<usize>) {
        let length = self.length();
        // The 1 is the byte of the key of `publish`, the RPC's field 2.
        let rpc_length = 1 + varint_length(length) + length;
        let mut frame = Vec::with_capacity(varint_length(rpc_length) + rpc_length);
        write_varint(&mut frame, rpc_length as u64);
        write_key(&mut frame, 2);
        write_varint(&mut frame, length as u64);
        let data_end = frame.len() + field_length(self.from) + field_length(self.data);
        self.encode(&mut frame);
        (frame.into_boxed_slice(), data_end - self.data.len()..data_end)
    }
}

/// Encodes a subscription, or its end, as a field of an RPC.
pub(super) fn write_subscription(rpc: &mut Vec<u8>, is_subscribed: bool, topic: &str) {
    // `tag << 3` is the protobuf key of a varint field, here and below. Field 1 is `subscribe`.
    let mut entry = vec![1 << 3, is_subscribed.into()];
    write_bytes(&mut entry, 2, topic.as_bytes());
    write_bytes(rpc, 1, &entry);
}

/// Encodes the subscription of a node that only sends, as a field of an RPC.
pub(super) fn write_sender_subscription(rpc: &mut Vec<u8>, topic: &str) {
    let mut entry = vec![1 << 3, 1];
    write_bytes(&mut entry, 2, topic.as_bytes());
    write_varint(&mut entry, SENDS_ONLY << 3);
    entry.push(1);
    write_bytes(rpc, 1, &entry);
}

/// Encodes a receipt as a field of an RPC.
pub(super) fn write_receipt(rpc: &mut Vec<u8>, count: u8) {
    write_varint(rpc, RECEIPT << 3);
    write_varint(rpc, count.into());
}

/// Encodes the declaration that this node supports notes and acknowledgements, as a field of an RPC.
pub(super) fn write_knows_notes(rpc: &mut Vec<u8>) {
    write_varint(rpc, KNOWS_NOTES << 3);
    rpc.push(ACKNOWLEDGES);
}

/// Appends a GRAFT to a control message.
pub(super) fn write_graft(control: &mut Vec<u8>, topic: &str) {
    write_topic_entry(control, 3, topic, |_| ());
}

/// Appends a PRUNE to a control message. `backoff` is how long the peer must not graft again.
pub(super) fn write_prune(control: &mut Vec<u8>, topic: &str, backoff: Duration) {
    write_topic_entry(control, 4, topic, |entry| {
        entry.push(3 << 3);
        write_varint(entry, backoff.as_secs());
    });
}

/// Appends an IHAVE, which offers messages, to a control message.
pub(super) fn write_ihave<'a>(control: &mut Vec<u8>, topic: &str, ids: impl Iterator<Item = &'a [u8; 32]>) {
    write_topic_entry(control, 1, topic, |entry| {
        for id in ids {
            write_bytes(entry, 2, id);
        }
    });
}

/// Appends an IWANT, which requests messages, to a control message.
pub(super) fn write_iwant<'a>(control: &mut Vec<u8>, ids: impl Iterator<Item = &'a [u8]>) {
    write_ids(control, 2, ids);
}

/// Appends an IDONTWANT, which refuses further copies of a message, to a control message.
pub(super) fn write_idontwant(control: &mut Vec<u8>, id: &[u8; 32]) {
    write_ids(control, 5, [&id[..]].into_iter());
}

/// Appends notes of one kind to a control message.
pub(super) fn write_notes(control: &mut Vec<u8>, note: Note, topic: &str, ids: impl Iterator<Item = u64>) {
    let mut bytes = Vec::new();
    for id in ids {
        bytes.extend_from_slice(&id.to_be_bytes());
    }
    write_topic_entry(control, NOTES + note as u64, topic, |entry| write_bytes(entry, 2, &bytes));
}

/// Appends the acknowledgement of a span of the peer's messages to a control message.
pub(super) fn write_acknowledgement(control: &mut Vec<u8>, topic: &str, span: &[u8]) {
    write_topic_entry(control, ACKNOWLEDGEMENT, topic, |entry| write_bytes(entry, 2, span));
}

/// Encodes a length-prefixed RPC from its encoded subscriptions and the entries of its control message.
pub(super) fn write_rpc(into: &mut Vec<u8>, subscriptions: &[u8], control: &[u8]) {
    let mut rpc = subscriptions.to_vec();
    if !control.is_empty() {
        write_bytes(&mut rpc, 3, control);
    }
    write_varint(into, rpc.len() as u64);
    into.extend_from_slice(&rpc);
}

/// Takes the first RPC off `bytes`, and returns it without its length prefix. Returns `Ok(None)` if it is
/// incomplete.
///
/// # Errors
/// The RPC is longer than `limit`, or its length prefix is malformed.
pub(super) fn next_rpc<'a>(bytes: &mut &'a [u8], limit: usize) -> Result<Option<&'a [u8]>, TooLong> {
    let mut rest = *bytes;
    let Some(length) = varint(&mut rest) else {
        return if rest.len() < MOST_VARINT { Ok(None) } else { Err(TooLong) };
    };
    let length = usize::try_from(length).ok().filter(|length| *length <= limit).ok_or(TooLong)?;
    let Some(rpc) = take(&mut rest, length) else { return Ok(None) };
    *bytes = rest;
    Ok(Some(rpc))
}

/// An RPC is longer than allowed.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TooLong;

/// Returns the length of a number's encoding as a varint, which has 7 bits in each byte.
fn varint_length(number: usize) -> usize {
    (1 + number.checked_ilog2().unwrap_or(0) as usize / 7).max(1)
}

/// Returns the length of an encoded field. An empty field is left out.
fn field_length(bytes: &[u8]) -> usize {
    if bytes.is_empty() { 0 } else { 1 + varint_length(bytes.len()) + bytes.len() }
}

/// Appends a control entry whose first field is a topic. `write_other_fields` appends its other fields.
fn write_topic_entry(
    control: &mut Vec<u8>,
    tag: u64,
    topic: &str,
    write_other_fields: impl FnOnce(&mut Vec<u8>),
) {
    let mut entry = Vec::new();
    write_bytes(&mut entry, 1, topic.as_bytes());
    write_other_fields(&mut entry);
    write_bytes(control, tag, &entry);
}

fn write_ids<'a>(control: &mut Vec<u8>, tag: u64, ids: impl Iterator<Item = &'a [u8]>) {
    let mut entry = Vec::new();
    for id in ids {
        write_bytes(&mut entry, 1, id);
    }
    write_bytes(control, tag, &entry);
}

#[cfg(test)]
mod tests;
