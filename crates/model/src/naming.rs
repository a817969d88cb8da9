//! The roster name on which a permission depends.
//!
//! A permission that the user gives to a name in the roster of a private room is revoked when that device is
//! renamed or removed. The file of contacts stores a [`Naming`] with the permission for that purpose.
//!
//! A device's name has two parts, the person and the device, as in `ada/phone`.

use std::fmt;

use libp2p::PeerId;
use warren_base::base64;

use crate::{invitation::secret::RoomId, roster_name::RosterName};

/// The fact that a private room gives a device a name. Written as `PEER ROOM NAME`, with the room's ID in
/// base64url.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Naming {
    /// The device. Another device that gets the name later inherits no permission.
    pub peer: PeerId,
    /// The room's ID, which unlike its name cannot pass to another room.
    pub room: RoomId,
    /// The device's name, or only its person if no owner had listed the device yet.
    pub name: RosterName,
}

/// Whether a [`Naming`] is still true. The variants are ordered from the best case to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Validity {
    Holds,
    /// This node is not in the room or cannot read it, the owners are in dispute, or no owner has listed the
    /// device yet.
    Unknown,
    /// The device was removed or renamed.
    Ended,
}

impl Naming {
    pub fn parse(text: &str) -> Option<Self> {
        let mut words = text.splitn(3, ' ');
        Some(Naming {
            peer: words.next()?.parse().ok()?,
            room: base64::decode_url(words.next()?)?.try_into().ok()?,
            name: words.next()?.parse().ok()?,
        })
    }

    /// Whether the device's `present` name still matches this one. If only a person is stored here, any
    /// device name of that person matches.
    pub fn fits(&self, present: &RosterName) -> bool {
        present.is_of(self.name.person().as_str())
            && (self.name.device().is_none() || present.looks_like(self.name.whole().as_str()))
    }
}

impl fmt::Display for Naming {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.peer, base64::encode_url(&self.room), self.name)
    }
}
