//! Private rooms: a peer that forwards or keeps their messages cannot read them.
//!
//! - An `epoch` has a random key. All else follows from it: the keys that encrypt, and the one that signs, whose public half is
//!   the topic. So anybody can check that a `frame` comes from a member. Inside is the author's ordinary signed envelope, for the
//!   topic of that epoch: no member can speak as another one, or repeat a message in another epoch.
//! - Owners sign a `notice`: it has the key of the epoch, sealed to each member and to each open invitation, and the list of
//!   both, which only members read.
//! - An invitation has keys of its own. With them a newcomer opens the notice, and proves that it was invited.
//! - The `lineage` says which key the owners have, since that changes when one of them is removed.
//! - [`Access`] is what one node knows of one room, and [`PrivateRooms`] all of them.

pub(crate) mod abridging;
mod access;
mod admission;
mod boxes;
mod epoch;
mod expiries;
mod frame;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod key_ring;
pub(crate) mod keys;
mod known;
mod known_rooms;
pub(crate) mod limits;
mod lineage;
mod notice;
mod ownership;
pub(crate) mod sealed;
mod service;
mod sightings;
mod stored;

pub use self::{
    access::{Access, Change, Denied, Opened, Source, Update},
    admission::Admission,
    frame::{Frame, FrameError},
    keys::Identity,
    service::{Incoming, PROTOCOL, PrivateEvent, PrivateRooms},
};
pub(crate) use self::{
    access::{Amendment, Hold},
    admission::invitation_id,
    expiries::ClockReading,
    ownership::OwnershipChange,
    stored::{is_damaged, left_rooms},
};

/// The private rooms in the file of a node that this one can read: for tests.
#[doc(hidden)]
pub fn stored_rooms(file: &std::path::Path, own: &Identity) -> Vec<Access> {
    let bytes = crate::base::store::read(file, stored::FILE_BYTES).unwrap_or_default();
    stored::decode(&bytes, own).0.into_readable()
}
