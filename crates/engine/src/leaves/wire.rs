//! The protobuf messages of `/warren/leaf/1.0.0`, the protocol between a leaf and its hub. Each is prefixed
//! with its length.
//!
//! The leaf opens the stream, both ends send a [`Greeting`], and [`Frame`]s follow in both directions. A
//! frame is followed by the [`Piece`]s of its large payloads.

use libp2p::StreamProtocol;
use warren_history::Summary as MissingMessages;
use warren_model::{cursor::Mark, provenance::Epoch};
use warren_rooms::BridgedMessage;

pub(super) const PROTOCOL: StreamProtocol = StreamProtocol::new("/warren/leaf/1.0.0");

/// The first message of each end. It says where the other end should resume sending.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(skip_debug)]
pub(crate) struct Greeting {
    /// The ID that the sender's log has had since the sender last started. The offsets of the sender's
    /// messages refer to that log.
    #[prost(fixed64, tag = "1")]
    pub(super) log: u64,
    /// With `stored_offset`, the position in the receiver's log up to which the sender has stored the
    /// messages.
    #[prost(fixed64, tag = "2")]
    pub(super) stored_log: u64,
    #[prost(uint64, tag = "3")]
    pub(super) stored_offset: u64,
    /// The name that the leaf wants, or that the hub has for it.
    #[prost(string, tag = "4")]
    pub(super) name: String,
    /// The secret of the leaf's invitation. It is safe to send, since the connection is encrypted and
    /// authenticated as leading to the inviting hub.
    #[prost(bytes = "vec", tag = "5")]
    pub(super) seed: Vec<u8>,
    /// The leaf's version of warren.
    #[prost(string, tag = "6")]
    pub(super) version: String,
    /// The size in bytes of the largest payload that the leaf accepts.
    #[prost(uint64, tag = "7")]
    pub(super) max_payload_bytes: u64,
    /// The hash of a large payload of which the leaf already has the first `partial_bytes` bytes.
    #[prost(bytes = "vec", tag = "8")]
    pub(super) partial_hash: Vec<u8>,
    #[prost(uint64, tag = "9")]
    pub(super) partial_bytes: u64,
    /// Why the hub refuses the leaf, or empty. After a refusal, the stream is closed.
    #[prost(string, tag = "10")]
    pub(super) refusal: String,
    /// See [`Frame::missed`].
    #[prost(uint64, repeated, tag = "11")]
    pub(super) missed: Vec<u64>,
    /// See [`Frame::clock_ms`].
    #[prost(sint64, optional, tag = "12")]
    pub(super) clock_ms: Option<i64>,
    /// Whether the leaf has no history on disk, and answers probes (see `Frame::is_probe`).
    #[prost(bool, tag = "13")]
    pub(super) is_diskless: bool,
    /// The number of the receiver's gaps that the sender has stored.
    #[prost(uint32, tag = "14")]
    pub(super) stored_gaps: u32,
    /// The hub's epoch. A leaf returns its settings whenever that has changed.
    #[prost(fixed32, tag = "15")]
    pub(super) epoch: Epoch,
    /// The hub's proof that it has removed the leaf. It comes with the refusal, and the leaf presents it at each
    /// later call, since the hub may have been restored.
    #[prost(bytes = "vec", tag = "16")]
    pub(super) removal: Vec<u8>,
    /// The hub's proof of the leaf's [name](super::naming), which the leaf presents at each later call.
    #[prost(bytes = "vec", tag = "17")]
    pub(super) naming: Vec<u8>,
}

/// A batch of messages for the other end's room, with an acknowledgement and other state of the link.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Frame {
    /// The messages. A gap counts as one.
    #[prost(message, repeated, tag = "1")]
    pub(super) messages: Vec<BridgedMessage>,
    /// The acknowledgement: how many of the receiver's messages the sender has stored in addition to those
    /// that it has acknowledged before.
    #[prost(uint32, tag = "2")]
    pub(super) acknowledged_count: u32,
    /// Whether the sender waits for the acknowledgement of all its messages so far.
    #[prost(bool, tag = "3")]
    pub(super) is_urgent: bool,
    /// The approximate number of further messages that are queued at the leaf.
    #[prost(uint64, tag = "4")]
    pub(super) backlog: u64,
    /// Sent with a leaf's acknowledgement: the large payloads for which the leaf has only a gap. Each is
    /// given by the `end` of its message, which is the offset just after it in the hub's log.
    #[prost(uint64, repeated, tag = "5")]
    pub(super) missed: Vec<u64>,
    /// The hub's steady clock when it sent the frame, from which the leaf learns the frame's delay. A hub
    /// sends it with each command of QoS 0, and periodically in between.
    #[prost(sint64, optional, tag = "6")]
    pub(super) clock_ms: Option<i64>,
    /// A summary of the messages that the hub lacks. Each of the hub's frames has it, unless none is missing.
    #[prost(message, optional, tag = "15")]
    pub(super) missing: Option<MissingMessages>,
    /// Sent by a leaf whenever the kinds of its active faults have changed. A link starts with no faults.
    #[prost(message, optional, tag = "7")]
    pub(super) faults: Option<FaultReport>,
    /// From a hub: asks a leaf without a disk whether it is alive. From the leaf: the answer.
    #[prost(bool, tag = "8")]
    pub(super) is_probe: bool,
    /// The leaf's encoded tags and jobs, sent whenever they have changed. A link starts with none.
    #[prost(bytes = "vec", optional, tag = "9")]
    pub(super) profile: Option<Vec<u8>>,
    /// Sent with a hub's acknowledgement, if the hub needs the large payload of a setting that this link has
    /// returned. The leaf then returns its settings on the next link, too.
    #[prost(bool, tag = "10")]
    pub(super) holds_offer: bool,
    /// From a hub: a returned setting that the leaf has to send again, with its large payload.
    #[prost(message, optional, boxed, tag = "11")]
    pub(super) wanted: Option<Box<BridgedMessage>>,
    /// From a leaf, once on each link: the run that stands for its latest restore. The hub answers a new one with
    /// the leaf's own retained messages, so the leaf first waits until the hub has those of the backup.
    #[prost(uint64, tag = "12")]
    pub(super) restore_run: u64,
}

/// The kinds of a leaf's active faults. Their texts are not sent, since they can name files and addresses.
/// Only an operator may read those.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct FaultReport {
    #[prost(string, repeated, tag = "1")]
    pub(super) kinds: Vec<String>,
}

/// A part of a large payload, without the room's encryption. An empty piece means that the hub cannot send
/// the payload.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Piece {
    #[prost(uint64, tag = "1")]
    pub(super) offset: u64,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) bytes: Vec<u8>,
}

impl Greeting {
    /// Returns the position in the receiver's log up to which the sender has stored the messages.
    pub(super) fn stored(&self) -> Mark {
        Mark { log: self.stored_log, offset: self.stored_offset }
    }
}
