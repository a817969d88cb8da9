//! The messages of `/warren/leaf/1.0.0`, each behind its length. The leaf opens the stream, both ends send a [`Greeting`], and
//! [`Frame`]s follow in both directions. Behind a frame come the [`Piece`]s of its large values.

use libp2p::StreamProtocol;

use crate::{base::model::cursor::Mark, engine::rooms::BridgedLine};

pub(super) const PROTOCOL: StreamProtocol = StreamProtocol::new("/warren/leaf/1.0.0");

#[derive(Clone, PartialEq, prost::Message)]
#[prost(skip_debug)]
pub(crate) struct Greeting {
    /// The ID of the sender's log at this start, in which its lines have their offsets.
    #[prost(fixed64, tag = "1")]
    pub(super) log: u64,
    /// The point in the receiver's log up to which the sender has stored its lines.
    #[prost(fixed64, tag = "2")]
    pub(super) stored_log: u64,
    #[prost(uint64, tag = "3")]
    pub(super) stored_offset: u64,
    /// The name that the leaf wants, or that the hub has for it.
    #[prost(string, tag = "4")]
    pub(super) name: String,
    /// The secret of the leaf's invitation. The connection is encrypted, and has proved that it leads to the inviting hub.
    #[prost(bytes = "vec", tag = "5")]
    pub(super) seed: Vec<u8>,
    #[prost(string, tag = "6")]
    pub(super) version: String,
    /// Bytes of the largest value that the leaf takes.
    #[prost(uint64, tag = "7")]
    pub(super) largest: u64,
    /// The hash of a large value of which the leaf has the first bytes, and their number.
    #[prost(bytes = "vec", tag = "8")]
    pub(super) partial: Vec<u8>,
    #[prost(uint64, tag = "9")]
    pub(super) partial_bytes: u64,
    /// Why the hub refuses the leaf. The stream ends then.
    #[prost(string, tag = "10")]
    pub(super) refusal: String,
    /// See [`Frame::missed`].
    #[prost(uint64, repeated, tag = "11")]
    pub(super) missed: Vec<u64>,
    /// See [`Frame::clock_ms`].
    #[prost(sint64, optional, tag = "12")]
    pub(super) clock_ms: Option<i64>,
    /// The leaf has no history on disk, and answers probes. Version 0.5 does not send this.
    #[prost(bool, tag = "13")]
    pub(super) is_diskless: bool,
    /// The number of the receiver's gaps that the sender has stored. Version 0.5 does not send this.
    #[prost(uint32, tag = "14")]
    pub(super) stored_gaps: u32,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Frame {
    #[prost(message, repeated, tag = "1")]
    pub(super) lines: Vec<BridgedLine>,
    /// The acknowledgement: the sender has stored so many more of the receiver's lines.
    #[prost(uint32, tag = "2")]
    pub(super) stored: u32,
    /// The sender waits for the acknowledgement of its lines so far.
    #[prost(bool, tag = "3")]
    pub(super) is_urgent: bool,
    /// About so many more lines wait at the leaf.
    #[prost(uint64, tag = "4")]
    pub(super) backlog: u64,
    /// With a leaf's acknowledgement: the `end` of each large value for which it has only a gap.
    #[prost(uint64, repeated, tag = "5")]
    pub(super) missed: Vec<u64>,
    /// The hub's steady clock when it sent the frame, from which the leaf learns how long the frame was on its way. A hub
    /// sends it with each command of QoS 0, and now and then in between. Version 0.5 neither sends nor reads it.
    #[prost(sint64, optional, tag = "6")]
    pub(super) clock_ms: Option<i64>,
    /// A leaf sends this whenever the kinds of its active faults have changed. It has none at the start of a link.
    #[prost(message, optional, tag = "7")]
    pub(super) faults: Option<FaultReport>,
    /// A hub asks a leaf without a disk for a sign of life, or the leaf answers.
    #[prost(bool, tag = "8")]
    pub(super) is_probe: bool,
}

/// The kinds of a leaf's active faults. Their messages can name files and addresses, and only an operator may read those.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct FaultReport {
    #[prost(string, repeated, tag = "1")]
    pub(super) kinds: Vec<String>,
}

/// A part of a large value in the clear. One without bytes says that the hub cannot send the value.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Piece {
    #[prost(uint64, tag = "1")]
    pub(super) offset: u64,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) bytes: Vec<u8>,
}

impl Greeting {
    pub(super) fn stored(&self) -> Mark {
        Mark { log: self.stored_log, offset: self.stored_offset }
    }
}
