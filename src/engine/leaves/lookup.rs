//! Finds the leaves and waiting devices that an operator means by a name. Pure.

use libp2p::PeerId;

use super::registry::{Enrolment, Registry};
use crate::{
    base::model::{Nick, PeerName, Room, leaf, limits::PEER_ID_END, roster_name::are_alike},
    engine::api::{Refusal, roster::LeafState},
};

/// The devices that a name can mean.
pub(crate) struct Matches {
    pub(crate) all: Vec<Match>,
    /// Whether the name is the ID or the exact name of these devices, and they are not removed. Otherwise any other peer
    /// with that name takes precedence.
    pub(crate) is_exact: bool,
}

#[derive(Clone)]
pub(crate) struct Match {
    pub(crate) peer: PeerId,
    pub(crate) room: Room,
    pub(crate) name: Nick,
    state: LeafState,
}

impl Matches {
    /// Looks for `NAME`, `GROUP/NAME`, a peer ID or the end of one, among the devices in some `states`. An exact spelling takes
    /// precedence over one that looks alike, and a leaf over a device that waits for its name.
    ///
    /// `room_of` returns the room of a fleet, or `None` to leave that fleet out.
    pub(super) fn find(
        registry: &Registry,
        name: &PeerName,
        states: &[LeafState],
        room_of: &dyn Fn(&Room) -> Option<Room>,
    ) -> Self {
        let select = |is_meant: &dyn Fn(&PeerId, &Enrolment, LeafState) -> bool| -> Vec<Match> {
            let devices = registry.devices().filter(|(_, _, state)| states.contains(state));
            devices
                .filter(|(peer, one, state)| is_meant(peer, one, *state))
                .filter_map(|(peer, one, state)| {
                    Some(Match { peer: *peer, room: room_of(&one.fleet)?, name: one.name.clone(), state })
                })
                .collect()
        };
        let word = match name {
            PeerName::Id(id) => return Self::exact(select(&|peer, _, _| peer == id)),
            PeerName::Word(word) => word.as_str(),
        };
        let (group, own_name) = word.split_once('/').map_or((None, word), |(group, own)| (Some(group), own));
        let is_spelled = |one: &Enrolment| {
            one.name.as_str() == own_name && group.is_none_or(|group| group == one.group.as_str())
        };
        let mut found = select(&|_, one, state| state == LeafState::Enrolled && is_spelled(one));
        if found.is_empty() {
            found = select(&|_, one, state| state == LeafState::Waiting && is_spelled(one));
        }
        // A device can call itself like the ID of another one, so neither kind of match takes precedence.
        if word.len() >= PEER_ID_END && word.chars().all(|c| c.is_ascii_alphanumeric()) {
            let mut by_id = select(&|peer, _, _| peer.to_base58().ends_with(word));
            by_id.retain(|new| found.iter().all(|known| known.peer != new.peer));
            found.append(&mut by_id);
        }
        if !found.is_empty() {
            return Self::exact(found);
        }
        let key = leaf::name_key(own_name);
        let all = select(&|_, one, _| {
            one.key == key && group.is_none_or(|group| are_alike(group, one.group.as_str()))
        });
        Matches { all, is_exact: false }
    }

    fn exact(all: Vec<Match>) -> Self {
        let is_exact = all.iter().any(|found| found.state != LeafState::Removed);
        Matches { all, is_exact }
    }

    /// Returns the device, and refuses a name that means several.
    pub(crate) fn only(&self, name: &PeerName) -> Result<Option<Match>, Refusal> {
        let Some(first) = self.all.first() else { return Ok(None) };
        match self.all.iter().find(|other| other.peer != first.peer) {
            Some(other) => Err(Refusal::Contact(format!(
                "several boards are called '{name}'; give a peer ID, as {} or {}",
                first.peer, other.peer
            ))),
            None => Ok(Some(first.clone())),
        }
    }
}
