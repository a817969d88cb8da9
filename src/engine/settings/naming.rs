//! The name in a roster on which a right depends. Pure.

use std::fmt;

use libp2p::PeerId;

use crate::base::{
    base64,
    model::{invitation::secret::RoomId, roster_name::RosterName},
};

/// The fact that a private room gives a device a name. Written as `PEER ROOM NAME`, with the room's ID in base64url.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Naming {
    /// Another device that gets the name later inherits no right.
    pub(crate) peer: PeerId,
    /// Unlike the room's name, its ID cannot pass to another room.
    pub(crate) room: RoomId,
    /// Only the person, if no owner had listed the device yet.
    pub(crate) name: RosterName,
}

/// Whether a [`Naming`] is still true, the best case first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Validity {
    Holds,
    /// This node is not in the room, the room is closed or in dispute, or no owner has listed the device yet.
    Unknown,
    /// The device was removed or renamed.
    Ended,
}

impl Naming {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut words = text.splitn(3, ' ');
        Some(Naming {
            peer: words.next()?.parse().ok()?,
            room: base64::decode_url(words.next()?)?.try_into().ok()?,
            name: words.next()?.parse().ok()?,
        })
    }

    /// Whether the present name of the device is still this one.
    pub(crate) fn fits(&self, present: &RosterName) -> bool {
        present.is_of(self.name.person().as_str())
            && (self.name.device().is_none() || present.looks_like(self.name.whole().as_str()))
    }
}

impl fmt::Display for Naming {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.peer, base64::encode_url(&self.room), self.name)
    }
}
