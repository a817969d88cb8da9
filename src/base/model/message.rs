//! A room's message in the decoded form that readers and frontends receive.

pub(crate) mod links;

use libp2p::PeerId;

use self::links::Links;
use super::{Content, Nick, Room};

/// SHA-256 of a message's gossip data.
pub(crate) type MessageId = [u8; 32];

/// A message for display.
#[derive(Clone, Debug)]
pub(crate) struct Message {
    pub(crate) room: Room,
    /// The author, or `None` for an unsigned message of another program in a plain room.
    pub(crate) author: Option<PeerId>,
    /// The author's nickname; none in plain rooms.
    pub(crate) nick: Option<Nick>,
    /// The unsanitized content: a text may contain anything that a `String` can.
    pub(crate) content: Content,
    /// Milliseconds since 1970 by the author's clock; in plain rooms by the clock of this node.
    pub(crate) time_ms: u64,
    /// SHA-256 of the gossip data. Readers get an edited or deleted message under the ID of its first
    /// version.
    pub(crate) id: MessageId,
    /// The references to other messages, for replies, edits and deletions. `None` if there are none.
    pub(crate) links: Option<Box<Links>>,
    /// If the message has crossed between a hub and a leaf: when each of its payloads was first published, in
    /// milliseconds since 1970. A message has several payloads if it is a batch.
    pub(crate) taken_ms: Option<std::sync::Arc<[u64]>>,
    /// The ID of each payload, if that does not follow from `id`. A leaf's reading keeps its ID when a restored
    /// hub signs it again.
    pub(crate) ids: Option<std::sync::Arc<[MessageId]>>,
}
