//! Records this node's sightings of each device of a private room: its nickname, its version, and when it was
//! last seen. The roster shows these facts beside those that the owners have signed.

use libp2p::PeerId;
use warren_base::flat::FlatMap;
use warren_model::{Nick, Role, label, names::look};

use crate::{limits, roster::Device};

/// The sightings of the devices of one room.
#[derive(Default)]
pub struct Sightings(FlatMap<PeerId, Sighting>);

/// This node's observations of one device, in the form in which they are stored.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Sighting {
    #[prost(bytes = "vec", tag = "1")]
    peer: Vec<u8>,
    #[prost(string, tag = "2")]
    nick: String,
    /// When the device was last seen, in seconds since 1970, or 0.
    #[prost(fixed32, tag = "3")]
    last_seen: u32,
    /// The number of the device's invitation if the device is a keeper, or else 0.
    #[prost(fixed32, tag = "5")]
    keeper_invitation: u32,
    // Stored files may have the fields 4 and 6, which are not read.
    /// The version of warren that the device has announced last. It may be empty.
    #[prost(string, tag = "7")]
    version: String,
    /// How many of the device's messages no other member had at its latest announcement. See
    /// [`Device::backlog`].
    #[prost(uint64, tag = "8")]
    backlog: u64,
    /// Whether another device had a similar nickname first.
    #[prost(bool, tag = "9")]
    is_namesake: bool,
}

impl Sightings {
    pub fn decode(stored: &[Sighting]) -> Self {
        let mut sightings = Sightings::default();
        for sighting in stored {
            if let Ok(peer) = PeerId::from_bytes(&sighting.peer) {
                sightings.entry_mut(&peer).clone_from(sighting);
            }
        }
        sightings
    }

    pub fn encode(&self) -> Vec<Sighting> {
        self.0.iter().map(|(peer, sighting)| Sighting { peer: peer.to_bytes(), ..sighting.clone() }).collect()
    }

    /// Finds or adds the entry of a peer. A full table drops the peer that has been away longest.
    fn entry_mut(&mut self, peer: &PeerId) -> &mut Sighting {
        if self.0.len() >= limits::SIGHTINGS
            && !self.0.contains_key(peer)
            && let Some((&oldest, _)) = self.0.iter().min_by_key(|(_, sighting)| sighting.last_seen)
        {
            self.0.remove(&oldest);
        }
        self.0.get_or_insert(*peer, Sighting::default())
    }

    /// Records a message of a device, at a time in seconds since 1970. Returns whether the change should be
    /// stored soon, because the device had no nickname before, or has taken that of another device.
    pub fn record_message(&mut self, peer: &PeerId, nick: &Nick, seconds: u32) -> bool {
        let entry = self.entry_mut(peer);
        entry.last_seen = seconds;
        if entry.nick == nick.as_str() {
            return false;
        }
        let former_nick = std::mem::replace(&mut entry.nick, nick.as_str().into());
        // Nicknames that are easy to confuse have the same look.
        if look(&former_nick) != look(nick.as_str()) {
            let is_namesake = self.with_nick_like(nick).any(|(other, _)| other != peer);
            self.entry_mut(peer).is_namesake = is_namesake;
        }
        former_nick.is_empty() || self.entry_mut(peer).is_namesake
    }

    /// Whether a device is a namesake: it took its nickname after another member had a similar one.
    /// `is_member` tells which devices are members.
    ///
    /// `is_namesake_by_presence` is the answer according to the order in which members came online, which
    /// every restart changes. That answer is returned unless the stored order contradicts it.
    pub fn is_namesake(
        &self,
        peer: &PeerId,
        nick: &Nick,
        is_namesake_by_presence: bool,
        is_member: &dyn Fn(&PeerId) -> bool,
    ) -> bool {
        // The stored order contradicts the answer if it says the opposite about this device, and gives that
        // answer to another member with a similar nickname: the two have swapped places.
        let Some(own) = self.0.get(peer) else { return is_namesake_by_presence };
        if own.is_namesake == is_namesake_by_presence || own.nick != nick.as_str() {
            return is_namesake_by_presence;
        }
        let have_swapped = self
            .with_nick_like(nick)
            .any(|(other, sighting)| sighting.is_namesake == is_namesake_by_presence && is_member(other));
        if have_swapped { own.is_namesake } else { is_namesake_by_presence }
    }

    /// Returns the devices whose nicknames look like `nick`.
    fn with_nick_like(&self, nick: &Nick) -> impl Iterator<Item = (&PeerId, &Sighting)> {
        let wanted_look = look(nick.as_str());
        self.0.iter().filter(move |(_, sighting)| look(&sighting.nick) == wanted_look)
    }

    pub fn on_announced(&mut self, peer: &PeerId, version: &str, backlog: u64) {
        let entry = self.entry_mut(peer);
        entry.version = label::version(version).unwrap_or_default();
        entry.backlog = backlog;
    }

    /// Records an exchange of notices with a device. `keeper_invitation` is the number of a keeper's
    /// invitation, and 0 for a member.
    pub fn on_exchange(&mut self, peer: &PeerId, keeper_invitation: u32, seconds: u32) {
        let entry = self.entry_mut(peer);
        entry.keeper_invitation = keeper_invitation;
        entry.last_seen = seconds;
    }

    pub fn forget(&mut self, peer: &PeerId) {
        self.0.remove(peer);
    }

    pub fn nick(&self, peer: &PeerId) -> Option<Nick> {
        self.0.get(peer)?.nick.parse().ok()
    }

    pub fn has(&self, peer: &PeerId) -> bool {
        self.0.contains_key(peer)
    }

    /// Returns the keepers that use the invitation with this number.
    pub(crate) fn keepers(&self, invitation: u32) -> impl Iterator<Item = PeerId> {
        self.0
            .iter()
            .filter(move |(_, sighting)| sighting.keeper_invitation == invitation)
            .map(|(peer, _)| *peer)
    }

    /// Builds a peer's entry for the roster. The caller adds the name and the status.
    pub fn device(&self, peer: PeerId, role: Role) -> Device {
        let sighting = self.0.get(&peer);
        let announced = sighting.filter(|sighting| !sighting.version.is_empty());
        Device {
            peer,
            version: announced.map(|sighting| sighting.version.clone()),
            backlog: announced.map(|sighting| sighting.backlog),
            name: None,
            nick: self.nick(&peer),
            role,
            is_removed: false,
            is_ephemeral: false,
            is_local: false,
            is_online: false,
            last_seen: sighting.map(|sighting| sighting.last_seen).filter(|seen| *seen != 0),
        }
    }
}
