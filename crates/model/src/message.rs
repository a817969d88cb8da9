//! A room's message in the decoded form that readers and frontends receive.

pub(crate) mod links;
pub(crate) mod unpacking;

use libp2p::PeerId;

use self::links::Links;
use crate::{Content, Nick, Room};

/// SHA-256 of a message's gossip data.
pub type MessageId = [u8; 32];

/// A message for display.
#[derive(Clone, Debug)]
pub struct Message {
    pub room: Room,
    /// The author, or `None` for an unsigned message of another program in a plain room.
    pub author: Option<PeerId>,
    /// The author's nickname; none in plain rooms.
    pub nick: Option<Nick>,
    /// The unsanitized content: a text may contain anything that a `String` can.
    pub content: Content,
    /// Milliseconds since 1970 by the author's clock; in plain rooms by the clock of this node.
    pub time_ms: u64,
    /// SHA-256 of the gossip data. Readers get an edited or deleted message under the ID of its first
    /// version.
    pub id: MessageId,
    /// The references to other messages, for replies, edits and deletions. `None` if there are none.
    pub links: Option<Box<Links>>,
    /// If the message has crossed between a hub and a leaf: when each of its payloads was first published, in
    /// milliseconds since 1970. A message has several payloads if it is a batch.
    pub taken_ms: Option<std::sync::Arc<[u64]>>,
    /// The ID of each payload, if that does not follow from `id`. A leaf's reading keeps its ID when a restored
    /// hub signs it again.
    pub ids: Option<std::sync::Arc<[MessageId]>>,
}

impl Message {
    /// Returns the first six hex digits of the ID, which distinguish attachments of the same name.
    pub fn handle(&self) -> String {
        format!("{:06x}", u32::from_be_bytes([0, self.id[0], self.id[1], self.id[2]]))
    }

    /// Returns the message's text, or the name of its attachment.
    pub fn words(&self) -> String {
        self.content.attachment().map_or_else(|| self.content.text().0.into(), |large| large.name)
    }
}
