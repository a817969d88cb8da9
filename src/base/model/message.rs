//! A message of a room, as its readers get it.

pub(crate) mod links;

use libp2p::PeerId;

use self::links::Links;
use super::{Content, Nick, Room};

/// SHA-256 of a message's gossip data.
pub type MessageId = [u8; 32];

/// A message for display.
#[derive(Clone, Debug)]
pub(crate) struct Message {
    /// Its room.
    pub(crate) room: Room,
    /// Its author; unknown for unsigned messages of other programs in plain rooms.
    pub(crate) author: Option<PeerId>,
    /// The author's nickname; none in plain rooms.
    pub(crate) nick: Option<Nick>,
    /// As the author wrote it: a text may contain anything a `String` can.
    pub(crate) content: Content,
    /// Milliseconds since 1970 by the author's clock; in plain rooms by the clock of this node.
    pub(crate) time_ms: u64,
    /// SHA-256 of the gossip data. Readers get an edited or deleted line under the ID of its first version.
    pub(crate) id: MessageId,
    /// `None` for a message that refers to no other one.
    pub(crate) links: Option<Box<Links>>,
    /// If it has crossed between a hub and a leaf: when each of its lines was first published, in milliseconds since 1970.
    pub(crate) taken_ms: Option<std::sync::Arc<[u64]>>,
}
