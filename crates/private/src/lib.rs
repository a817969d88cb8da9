//! Private rooms: a peer that forwards or stores their messages cannot read them.
//!
//! A node accepts a room's state only if an owner has signed it. This crate knows keys and rosters, but no history, no
//! readers and no commands.
//!
//! - An epoch is the period in which one random secret is in use. The encryption keys and a signing key are
//!   derived from that secret, and the public half of the signing key is the gossip topic.
//! - A frame is an encrypted message, signed with the epoch's key, so anybody can check that it comes from a
//!   member. It contains the author's ordinary signed envelope for the topic of that epoch. So no member can
//!   impersonate another, or replay a message in another epoch.
//! - A notice is the room's state, signed by an owner. It has the epoch's secret, *sealed* (encrypted) to
//!   each member and each open invitation, and the list of both, which only members can read.
//! - An invitation has keys of its own. With them a newcomer opens the notice, and proves that it was
//!   invited.
//! - The lineage determines the owners' shared key, which changes when an owner is removed.
//!
//! [`Access`] is one node's state of one room, and [`PrivateRooms`] manages all private rooms of a node.
//!
//! **This crate has no API of its own.** Any release may change it.
#![forbid(unsafe_code)]

mod abridging;
mod access;
mod admission;
mod boxes;
mod epoch;
mod error;
mod expiries;
mod frame;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod key_ring;
mod keys;
mod known;
mod known_rooms;
pub mod limits;
mod lineage;
mod notice;
mod ownership;
mod roster;
pub mod sealed;
mod service;
mod settings;
mod sightings;
mod stored;
mod stored_keys;

pub(crate) use self::access::{Amendment, Denied, Update};
pub use self::{
    access::{Access, Change, Hold, Opened, Source},
    admission::{Admission, invitation_id},
    error::PrivateError,
    expiries::ClockReading,
    frame::{Frame, FrameError},
    keys::Identity,
    ownership::OwnershipChange,
    roster::{Device, OpenInvitation, RecoveryKey, Roster},
    service::{Incoming, PROTOCOL, PrivateEvent, PrivateRooms},
    settings::PrivateSettings,
    stored::{is_damaged, left_rooms},
    stored_keys::StoredKeys,
};

/// Returns the private rooms in a node's file that the identity `own` can open. For tests.
#[cfg(any(test, feature = "testing"))]
pub fn stored_rooms(file: &std::path::Path, own: &Identity) -> Vec<Access> {
    let bytes = warren_base::store::read(file, stored::FILE_BYTES).unwrap_or_default();
    stored::decode(&bytes, own).rooms.into_readable()
}
