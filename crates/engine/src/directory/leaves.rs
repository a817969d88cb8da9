//! Resolves a name to one of this hub's leaves.
//!
//! The directory reads the leaves through [`LeafList`], which `leaves` implements.

use libp2p::PeerId;
use warren_model::{Nick, PeerName, Room, leaf, limits::PEER_ID_END, roster_name::are_alike};
use warren_rooms::Rooms;

use crate::api::{Refusal, roster::LeafState};

/// The source from which the directory learns of leaves.
pub(crate) trait LeafList {
    /// Lists the leaves, removed leaves and waiting devices of the rooms that this node is in.
    fn all<'a>(&'a self, rooms: &'a Rooms) -> Vec<LeafEntry<'a>>;

    /// Returns the group and the name of an enrolled leaf.
    fn names_of(&self, peer: &PeerId) -> Option<(&Nick, &Nick)>;
}

/// A leaf, a removed leaf, or a device that waits for approval.
#[derive(Clone, Copy)]
pub(crate) struct LeafEntry<'a> {
    pub peer: &'a PeerId,
    pub room: &'a Room,
    pub group: &'a Nick,
    pub name: &'a Nick,
    /// The [`leaf::name_key`] of `name`, which is equal for names that look alike.
    pub key: u64,
    pub state: LeafState,
}

/// The leaf or waiting device that a name means.
pub(crate) struct FoundLeaf {
    pub peer: PeerId,
    pub room: Room,
    pub name: Nick,
}

/// Finds the device in one of `states` that a name means, in one room or in any. Refuses a name that means
/// several.
pub(crate) fn find(
    mut entries: Vec<LeafEntry<'_>>,
    name: &PeerName,
    room: Option<&Room>,
    states: &[LeafState],
) -> Result<Option<FoundLeaf>, Refusal> {
    entries.retain(|entry| states.contains(&entry.state) && room.is_none_or(|room| room == entry.room));
    let found = matching(&entries, name);
    let Some(first) = found.first() else { return Ok(None) };
    if let Some(other) = found.iter().find(|other| other.peer != first.peer) {
        return Err(Refusal::Contact(format!(
            "several devices are called '{name}'; give a peer ID, as {} or {}",
            first.peer, other.peer
        )));
    }
    Ok(Some(FoundLeaf { peer: *first.peer, room: first.room.clone(), name: first.name.clone() }))
}

/// Returns the entries that match `NAME`, `GROUP/NAME`, a peer ID or the end of one.
///
/// An exact spelling takes precedence over a look-alike, a leaf over a waiting device with the same name, and
/// both over a removed leaf.
pub(crate) fn matching<'a>(entries: &[LeafEntry<'a>], name: &PeerName) -> Vec<LeafEntry<'a>> {
    let select = |predicate: &dyn Fn(&LeafEntry<'a>) -> bool| -> Vec<LeafEntry<'a>> {
        entries.iter().copied().filter(predicate).collect()
    };
    let word = match name {
        PeerName::Id(id) => return select(&|entry| entry.peer == id),
        PeerName::Word(word) => word.as_str(),
    };
    let (group, own_name) = word.split_once('/').map_or((None, word), |(group, own)| (Some(group), own));
    let is_spelled_exactly = |entry: &LeafEntry<'a>| {
        entry.name.as_str() == own_name && group.is_none_or(|group| group == entry.group.as_str())
    };
    let mut found = Vec::new();
    for state in [LeafState::Enrolled, LeafState::Waiting, LeafState::Removed] {
        if found.is_empty() {
            found = select(&|entry| entry.state == state && is_spelled_exactly(entry));
        }
    }
    // A device can name itself like the ID of another one, so neither kind of match takes precedence.
    if word.len() >= PEER_ID_END && word.chars().all(|c| c.is_ascii_alphanumeric()) {
        let mut by_id = select(&|entry| entry.peer.to_base58().ends_with(word));
        by_id.retain(|new| found.iter().all(|known| known.peer != new.peer));
        found.append(&mut by_id);
    }
    if !found.is_empty() {
        return found;
    }
    let key = leaf::name_key(own_name);
    let mut alike =
        select(&|entry| entry.key == key && group.is_none_or(|group| are_alike(group, entry.group.as_str())));
    if alike.iter().any(|entry| entry.state != LeafState::Removed) {
        alike.retain(|entry| entry.state != LeafState::Removed);
    }
    alike
}
