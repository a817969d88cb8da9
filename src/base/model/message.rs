//! A message of a room, as its readers get it.

use libp2p::PeerId;

use super::{Content, Nick, Room};

/// SHA-256 of a message's gossip data.
pub type MessageId = [u8; 32];

/// A message for display.
#[derive(Clone, Debug)]
pub struct Message {
    /// Its room.
    pub room: Room,
    /// Its author; unknown for unsigned messages of other programs in plain rooms.
    pub author: Option<PeerId>,
    /// The author's nickname; none in plain rooms.
    pub nick: Option<Nick>,
    /// As the author wrote it: a text may contain anything a `String` can.
    pub content: Content,
    /// Milliseconds since 1970 by the author's clock; in plain rooms by the clock of this node.
    pub time_ms: u64,
    /// SHA-256 of the gossip data.
    pub id: MessageId,
}
