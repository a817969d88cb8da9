//! Commands that transfer a large payload in parts, for clients whose JSON lines cannot hold all of it.

use warren_model::{Data, MessageRef, Room, large::Large};
use warren_rooms::IfAlone;

/// One step of uploading or reading a large payload. The client's connection handles it, and not the node.
#[derive(Clone, Debug)]
pub enum Part {
    /// Begin an upload, and discard any incomplete one.
    Begin(Upload),
    /// Add bytes to the upload. The payload is published when it is complete.
    Append(Vec<u8>),
    /// Return bytes of a payload from `offset` on. If `pauses`, the client receives no events until it has read
    /// to the end. If `may_fetch`, the node asks its peers for a payload that it lacks.
    Read { room: Room, large: Box<Large>, offset: u64, pauses: bool, may_fetch: bool },
}

/// A large payload that is being uploaded.
#[derive(Clone, Debug)]
pub struct Upload {
    pub room: Option<Room>,
    /// The subject and the flags of the message, and the bytes that have been uploaded so far.
    pub data: Data,
    pub media_type: String,
    /// The file name, which may be empty.
    pub name: String,
    pub if_alone: IfAlone,
    /// The message to which this one replies.
    pub reply: Option<MessageRef>,
    /// Whether an attachment keeps the location in its metadata.
    pub is_original: bool,
    /// The size of the complete payload, in bytes.
    pub size: usize,
}
