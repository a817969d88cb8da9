//! Resolves the names that a user types to peer IDs, and chooses the name to show for a peer.
//!
//! A member of a private room can have a name of the form `person/device`.
//!
//! The name of a contact means that contact in every command. Next come the names in the rosters
//! of private rooms, and the names of this hub's leaves. A leaf chooses its own name, so it never wins a name
//! against another peer: the name is refused as ambiguous instead.
//!
//! Last come nicknames. The rooms know those of their members, and [`Seen`] those of peers that are away. A
//! peer is *addressed* once the user has written to it or reached it by its nickname. Each command searches
//! the groups in the following table in turn, until one has the name. A name that several peers of that group
//! have is refused.
//!
//! | Command | Looks among | Then among |
//! |---|---|---|
//! | a direct message, a file, a port, a service | members, and peers that were addressed | all that were seen, then all that rosters list |
//! | `mute` | members | the latest authors, then as for a direct message |
//! | `unmute` | muted peers | |
//! | `remove --room`, `rename`, `recover` | the room's roster | its members |
//! | `remove` | all rosters | their removed devices, then their members, then former contacts |
//!
//! Names that look alike count as one name in these searches. A command that changes a device must also
//! spell the device's name: see [`Directory::check_spelling`].

pub(crate) mod leaves;
mod people;
mod removal;
mod seen;
mod spelling;

use libp2p::PeerId;
use warren_model::{MuteError, Nick, PeerName, PeerNameError, Room, features, naming::Naming};
use warren_private::{Device, PrivateError, Roster};
use warren_rooms::Rooms;

use self::leaves::{FoundLeaf, LeafList};
pub(crate) use self::seen::{Seen, SeenPeer};
use crate::{
    api::{Refusal, roster::LeafState},
    settings::contacts::ContactList,
};

/// A temporary view of everything that a node knows about the names of peers.
pub(crate) struct Directory<'a> {
    pub rooms: &'a Rooms,
    leaves: &'a dyn LeafList,
    pub seen: &'a mut Seen,
}

/// A group of peers whose nicknames can be searched.
#[derive(Clone, Copy)]
enum PeerSet<'a> {
    /// The members of one room, or of all rooms.
    Members(Option<&'a Room>),
    /// All seen peers if `includes_unaddressed`, and otherwise only the addressed ones.
    Seen { includes_unaddressed: bool },
    /// The authors of the latest messages. They may have left.
    Authors,
    /// The devices in the rosters, with their last nicknames.
    InRosters,
    /// The muted peers.
    Muted,
}

impl<'a> Directory<'a> {
    pub(crate) fn new(rooms: &'a Rooms, leaves: &'a dyn LeafList, seen: &'a mut Seen) -> Self {
        Directory { rooms, leaves, seen }
    }

    /// Resolves the name of a single recipient. Addressed peers rank equally with members, so that a member
    /// cannot take over the name of an addressed peer that is away.
    pub(crate) fn recipient(&self, name: &PeerName) -> Result<PeerId, Refusal> {
        match self.leaf_to_reach(name)? {
            Some(leaf) => Ok(leaf),
            None => self.member_or_contact(name),
        }
    }

    /// Resolves the name of a single recipient that is not a leaf.
    fn member_or_contact(&self, name: &PeerName) -> Result<PeerId, Refusal> {
        if features::PRIVATE.is_built
            && let Some(peer) = self.device_called(name)?
        {
            return Ok(peer);
        }
        let members_and_addressed = [PeerSet::Members(None), PeerSet::Seen { includes_unaddressed: false }];
        let members_and_seen = [PeerSet::Members(None), PeerSet::Seen { includes_unaddressed: true }];
        self.find(name, &[&members_and_addressed, &members_and_seen, &[PeerSet::InRosters]])
            .map_err(Refusal::PeerName)
    }

    /// Like [`Self::recipient`], but the name of a person resolves to all of that person's devices.
    pub(crate) fn recipients(&self, name: &PeerName) -> Result<Vec<PeerId>, Refusal> {
        if let Some(leaf) = self.leaf_to_reach(name)? {
            return Ok(vec![leaf]);
        }
        let devices = self.devices_called(name)?;
        if devices.is_empty() { Ok(vec![self.member_or_contact(name)?]) } else { Ok(devices) }
    }

    /// Resolves a name among the leaves that are in one of `states`, in one room or in any. A name that also
    /// means a member there is refused, except that a member takes precedence over a removed leaf.
    pub(crate) fn leaf(
        &self,
        name: &PeerName,
        room: Option<&Room>,
        states: &[LeafState],
    ) -> Result<Option<FoundLeaf>, Refusal> {
        let membership = self.rooms.membership();
        if !features::LEAVES.is_built
            || matches!(name, PeerName::Word(word) if membership.names().contact_called(word).is_some())
        {
            return Ok(None);
        }
        let mut entries = self.leaves.all(self.rooms);
        let members = match name {
            _ if entries.is_empty() => return Ok(None),
            PeerName::Word(word) => self.members_called(word, room),
            PeerName::Id(peer) => Vec::from_iter(membership.privacy().lists(peer).then_some(*peer)),
        };
        if !members.is_empty() {
            entries.retain(|entry| entry.state != LeafState::Removed);
        }
        let found = leaves::find(entries, name, room, states)?;
        if let (Some(leaf), PeerName::Word(word)) = (&found, name) {
            refuse_namesakes(word, leaf, &members)?;
        }
        Ok(found)
    }

    /// Like [`Self::leaf`], for a command that changes the leaf.
    pub(crate) fn leaf_to_change(
        &self,
        name: &PeerName,
        room: Option<&Room>,
        states: &[LeafState],
    ) -> Result<Option<FoundLeaf>, Refusal> {
        let Some(leaf) = self.leaf(name, room, states)? else { return Ok(None) };
        self.check_spelling(name, &[leaf.peer])?;
        Ok(Some(leaf))
    }

    /// Resolves a name to a device that waits for approval at this hub.
    pub(crate) fn waiting_device(&self, name: &PeerName, room: Option<&Room>) -> Result<FoundLeaf, Refusal> {
        let Some(device) = leaves::find(self.leaves.all(self.rooms), name, room, &[LeafState::Waiting])?
        else {
            return Err(PrivateError::Denied(format!(
                "no device '{name}' waits; 'warren members' lists those that do"
            ))
            .into());
        };
        self.check_spelling(name, &[device.peer])?;
        Ok(device)
    }

    /// Returns all members of one private room, or of any, that a word can mean.
    fn members_called(&self, word: &Nick, room: Option<&Room>) -> Vec<PeerId> {
        let mut peers = Vec::new();
        for roster in self.rooms.rosters().iter().filter(|one| room.is_none_or(|room| *room == one.room)) {
            peers.append(&mut people::candidates(roster, word));
            peers.append(&mut self.peers_called(word, PeerSet::Members(Some(&roster.room))));
        }
        peers
    }

    /// Returns the peers of a set that have a word as their nickname, or as the end of their ID.
    fn peers_called(&self, word: &Nick, set: PeerSet<'_>) -> Vec<PeerId> {
        let mut peers = Vec::new();
        self.visit(set, &mut |peer, nick| {
            if people::matches_nick_or_id(word, peer, nick) {
                peers.push(*peer);
            }
        });
        peers
    }

    /// Resolves a name to a leaf for a direct message, a file, a port or a service. These commands also
    /// accept the nicknames of peers outside the rosters, so those nicknames make a name ambiguous, too.
    fn leaf_to_reach(&self, name: &PeerName) -> Result<Option<PeerId>, Refusal> {
        let PeerName::Word(word) = name else { return Ok(None) };
        let Some(leaf) = self.leaf(name, None, &[LeafState::Enrolled])? else { return Ok(None) };
        let rosters = self.rooms.rosters();
        refuse_namesakes(word, &leaf, &self.peers_called(word, PeerSet::Members(None)))?;
        refuse_namesakes(word, &leaf, &people::addressed(&rosters, self.seen, word))?;
        if rosters.iter().any(|roster| people::is_removed_person(roster, word)) {
            return Err(reserved_name_refusal(word, &leaf));
        }
        Ok(Some(leaf.peer))
    }

    /// Resolves the device that gets a permission, and returns it with the roster names on which that
    /// permission depends.
    ///
    /// A script may give a permission to a name long after that name's device has gone. So a leaf is refused
    /// under a name that the user has given to anybody else, also in the past. `contacts` has the former
    /// names of contacts.
    pub(crate) fn grantee(
        &self,
        name: &PeerName,
        contacts: &ContactList,
    ) -> Result<Option<(PeerId, Vec<Naming>)>, Refusal> {
        let leaf = self.leaf(name, None, &[LeafState::Enrolled])?;
        let namings = self.roster_names_of(name);
        let (Some(leaf), PeerName::Word(word)) = (leaf, name) else {
            let namings = namings?;
            let Some(peer) = namings.first().map(|naming| naming.peer) else { return Ok(None) };
            return Ok(Some((peer, namings)));
        };
        let was_contact = contacts.peer_by_former_name(word).is_some_and(|peer| peer != leaf.peer);
        if was_contact || self.rooms.rosters().iter().any(|roster| people::is_reserved(roster, word)) {
            return Err(reserved_name_refusal(word, &leaf));
        }
        // The leaf may be a member of another room under the same name.
        Ok(Some((leaf.peer, namings?)))
    }

    /// Returns the name under which a peer is a leaf of this hub.
    pub(crate) fn leaf_name(&self, peer: &PeerId) -> Option<Nick> {
        if !features::LEAVES.is_built {
            return None;
        }
        self.leaves.names_of(peer).map(|(_, name)| name.clone())
    }

    /// See [`name_of`].
    pub(crate) fn name_of(&self, peer: &PeerId) -> Option<Nick> {
        name_of(peer, self.rooms, self.leaves)
    }

    /// Returns the single device that has this name in the rosters, unless a contact has the name.
    fn device_called(&self, name: &PeerName) -> Result<Option<PeerId>, Refusal> {
        single_device(name, &self.devices_called(name)?)
    }

    /// Returns the roster names of the device that `name` means, one for each room in which it means that
    /// device. The result is empty if the name means no device.
    fn roster_names_of(&self, name: &PeerName) -> Result<Vec<Naming>, Refusal> {
        let (Some(peer), PeerName::Word(word)) = (self.device_called(name)?, name) else {
            return Ok(Vec::new());
        };
        let mut rosters = self.rooms.rosters();
        rosters.retain(|roster| {
            people::resolve_in_roster(roster, word, false).is_ok_and(|found| found.contains(&peer))
        });
        Ok(rosters
            .iter()
            .filter_map(|roster| self.rooms.membership().privacy().current_naming(&roster.room, peer))
            .collect())
    }

    /// Returns all devices that have this name in the rosters, unless a contact has the name.
    fn devices_called(&self, name: &PeerName) -> Result<Vec<PeerId>, Refusal> {
        match name {
            PeerName::Word(word) if self.rooms.membership().names().contact_called(word).is_none() => {
                let found = people::resolve_in_all_rosters(&self.rooms.rosters(), self.seen, word);
                Ok(self.without_local(found.map_err(Refusal::PeerName)?))
            }
            PeerName::Word(word) if self.is_lost_contact(word) => Err(Refusal::Contact(format!(
                "the contact '{word}' is a device of {word} that was removed from a room, and may be lost; remove or rename \
                 it with 'warren contacts'"
            ))),
            _ => Ok(Vec::new()),
        }
    }

    /// Whether the contact `word` is a device that a room has removed, while the person of that name still
    /// has another device in the room.
    fn is_lost_contact(&self, word: &Nick) -> bool {
        let is_of_person =
            |device: &&Device| device.name.as_ref().is_some_and(|name| name.is_of(word.as_str()));
        self.rooms.rosters().iter().any(|roster| {
            let devices = || roster.devices.iter().filter(is_of_person);
            let is_contact =
                |device: &Device| Some(device.peer) == self.rooms.membership().names().contact_called(word);
            let is_contact_removed = devices().any(|device| device.is_removed && is_contact(device));
            is_contact_removed && devices().any(|device| !device.is_removed)
        })
    }

    /// Returns the single removed device that a word means, unless a leaf has that name now.
    pub(crate) fn removed_device(&self, word: &Nick) -> Option<PeerId> {
        if !matches!(self.leaf(&PeerName::Word(word.clone()), None, &[LeafState::Enrolled]), Ok(None)) {
            return None;
        }
        let single_match = |roster: &Roster| {
            // `true` searches the removed devices instead of the present ones.
            people::resolve_in_roster(roster, word, true).ok().filter(|found| found.len() == 1)?.pop()
        };
        let peer = self.rooms.rosters().iter().find_map(single_match)?;
        self.check_spelling(&PeerName::Word(word.clone()), &[peer]).is_ok().then_some(peer)
    }

    /// Drops this node from a list of several devices: users who name themselves mean their other devices.
    fn without_local(&self, mut devices: Vec<PeerId>) -> Vec<PeerId> {
        if devices.len() > 1 {
            devices.retain(|peer| *peer != self.rooms.membership().local());
        }
        devices
    }

    /// Resolves the remote peer for a file, a port or a service. A peer that is found by its nickname becomes
    /// addressed, so that it keeps that name from now on.
    pub(crate) fn resolve_and_address(&mut self, name: &PeerName) -> Result<PeerId, Refusal> {
        let peer = self.recipient(name)?;
        if peer == self.rooms.membership().local() {
            return Err(Refusal::Itself(peer));
        }
        let is_nickname = matches!(name, PeerName::Word(_))
            && self.rooms.membership().names().contact_name(&peer).is_none()
            && self.leaf_name(&peer).is_none();
        if is_nickname && self.seen.mark_addressed(peer, self.rooms.membership().names().nick_of(&peer)) {
            self.seen.is_unsaved = true;
        }
        Ok(peer)
    }

    /// Resolves the peer for the command `mute`.
    pub(crate) fn peer_to_mute(&self, name: &PeerName) -> Result<PeerId, Refusal> {
        let peer = self.find_peer_to_mute(name)?;
        self.check_spelling(name, &[peer])?;
        Ok(peer)
    }

    fn find_peer_to_mute(&self, name: &PeerName) -> Result<PeerId, Refusal> {
        if let Some(leaf) = self.leaf_to_reach(name)? {
            return Ok(leaf);
        }
        let found = match self.device_called(name) {
            Ok(Some(peer)) => Ok(peer),
            Err(several @ Refusal::PeerName(PeerNameError::Several(..))) => return Err(several),
            _ => self.find(name, &[&[PeerSet::Members(None)], &[PeerSet::Authors]]).map_err(MuteError::Name),
        };
        let local = self.rooms.membership().local();
        let error = match found {
            Ok(peer) if peer != local => return Ok(peer),
            Ok(peer) => MuteError::Itself(peer),
            Err(error) => error,
        };
        // The peer may be known only from a direct message.
        match self.recipient(name) {
            Ok(peer) if peer != local => Ok(peer),
            _ => Err(error.into()),
        }
    }

    /// Resolves the peer for the command `unmute`.
    pub(crate) fn peer_to_unmute(&self, name: &PeerName) -> Result<PeerId, Refusal> {
        let peer = self.find_peer_to_unmute(name)?;
        self.check_spelling(name, &[peer])?;
        Ok(peer)
    }

    fn find_peer_to_unmute(&self, name: &PeerName) -> Result<PeerId, Refusal> {
        if let Some(leaf) = self.muted_leaf(name)? {
            return Ok(leaf);
        }
        let found = self
            .find(name, &[&[PeerSet::Muted]])
            .or_else(|error| self.device_called(name).ok().flatten().ok_or(error));
        found.map_err(|error| match error {
            PeerNameError::Unknown(word) => MuteError::NotMuted(word.to_string()).into(),
            error => MuteError::Name(error).into(),
        })
    }

    /// Lists the room and the name of each muted leaf.
    pub(crate) fn muted_leaves(&self) -> Vec<(Room, Nick)> {
        let mut muted = self.rooms.membership().names().muted_peers();
        muted.retain(|(peer, _)| self.leaf_name(peer).is_some());
        if muted.is_empty() {
            return Vec::new();
        }
        let mut entries = self.leaves.all(self.rooms);
        entries.retain(|entry| {
            entry.state == LeafState::Enrolled && muted.iter().any(|(peer, _)| peer == entry.peer)
        });
        entries.iter().map(|entry| (entry.room.clone(), entry.name.clone())).collect()
    }

    /// Finds the muted leaf that a name means, even if it was removed since.
    fn muted_leaf(&self, name: &PeerName) -> Result<Option<PeerId>, Refusal> {
        let PeerName::Word(word) = name else { return Ok(None) };
        if !features::LEAVES.is_built || self.rooms.membership().names().contact_called(word).is_some() {
            return Ok(None);
        }
        let muted = self.rooms.membership().names().muted_peers();
        let is_muted = |peer: &PeerId| muted.iter().any(|(other, _)| other == peer);
        let mut entries = self.leaves.all(self.rooms);
        entries.retain(|entry| is_muted(entry.peer));
        let states = [LeafState::Enrolled, LeafState::Removed];
        let Some(leaf) = leaves::find(entries, name, None, &states)? else { return Ok(None) };
        let mut others = [self.members_called(word, None), self.peers_called(word, PeerSet::Muted)].concat();
        others.retain(is_muted);
        refuse_namesakes(word, &leaf, &others)?;
        Ok(Some(leaf.peer))
    }

    /// Resolves the devices to remove from a private room.
    pub(crate) fn devices_to_remove(&self, room: &Room, name: &PeerName) -> Result<Vec<PeerId>, Refusal> {
        // `false`: only the devices that are not removed yet.
        self.in_roster(&self.rooms.roster(room)?, name, &[false])
    }

    /// Resolves a name to one device of a roster, or to the devices of one person there. The result is never
    /// empty.
    ///
    /// `search_order` gives the order of the search: `false` stands for the present devices, and `true` for
    /// the removed ones.
    pub(crate) fn in_roster(
        &self,
        roster: &Roster,
        name: &PeerName,
        search_order: &[bool],
    ) -> Result<Vec<PeerId>, Refusal> {
        let devices = self.find_in_roster(roster, name, search_order)?;
        self.check_spelling(name, &devices)?;
        Ok(devices)
    }

    fn find_in_roster(
        &self,
        roster: &Roster,
        name: &PeerName,
        search_order: &[bool],
    ) -> Result<Vec<PeerId>, Refusal> {
        if let PeerName::Word(word) = name {
            for is_removed in search_order {
                let found = people::resolve_in_roster(roster, word, *is_removed);
                let contact = self.rooms.membership().names().contact_called(word);
                // If a contact has this name, the roster's devices count only if the contact is one of them.
                // The name then means all of that person's devices, not just the contact, so that a removal
                // leaves none in the room.
                let is_match = |devices: &[PeerId]| match contact {
                    Some(peer) => devices.contains(&peer),
                    None => !devices.is_empty(),
                };
                match found {
                    Ok(devices) if is_match(&devices) => return Ok(self.without_local(devices)),
                    Err(error) if contact.is_none() => return Err(MuteError::Name(error).into()),
                    _ => {}
                }
            }
        }
        Ok(vec![self.find(name, &[&[PeerSet::Members(Some(&roster.room))]]).map_err(MuteError::Name)?])
    }

    /// Remembers a member and its nickname for when the member is away.
    pub(crate) fn see(&mut self, peer: PeerId) -> &mut SeenPeer {
        self.seen.see(peer, self.rooms.membership().names().nick_of(&peer))
    }

    /// Returns a peer's name as a contact, a person or a leaf, or else its remembered nickname. If another
    /// member used that nickname first, it is marked, so that frontends can show the difference.
    pub(crate) fn nick_of(&self, peer: &PeerId) -> Option<Nick> {
        let seen = || {
            Some(self.rooms.membership().names().shown_in_any_room(peer, self.seen.get(peer)?.nick.clone()?))
        };
        self.rooms
            .membership()
            .names()
            .contact_name(peer)
            .or_else(|| self.rooms.membership().names().person_of(peer))
            .or_else(|| self.leaf_name(peer))
            .or_else(seen)
    }

    /// Whether a peer is addressed or a contact. Such a peer may write to this node without a common room.
    pub(crate) fn is_addressed(&self, peer: &PeerId) -> bool {
        self.seen.is_addressed(peer) || self.rooms.membership().names().contact_name(peer).is_some()
    }

    /// Resolves a name as a peer ID, as a contact, or in the first of `groups` that has it. The sets of one
    /// group are searched together, so a name that two of their peers have is ambiguous.
    fn find(&self, name: &PeerName, groups: &[&[PeerSet<'_>]]) -> Result<PeerId, PeerNameError> {
        let word = match name {
            PeerName::Id(peer) => return Ok(*peer),
            PeerName::Word(word) => word,
        };
        if let Some(peer) = self.rooms.membership().names().contact_called(word) {
            return Ok(peer);
        }
        for sets in groups {
            let mut known = Vec::new();
            for set in *sets {
                self.visit(*set, &mut |peer, nick| known.push((*peer, nick.cloned())));
            }
            match name.resolve(&mut known.iter().map(|(peer, nick)| (peer, nick.as_ref()))) {
                Err(PeerNameError::Unknown(_)) => {}
                found => return found,
            }
        }
        Err(PeerNameError::Unknown(word.clone()))
    }

    /// Calls `visit` for each peer of a set, with its nickname.
    fn visit(&self, set: PeerSet<'_>, visit: &mut dyn FnMut(&PeerId, Option<&Nick>)) {
        match set {
            PeerSet::Members(wanted) => {
                for (_, members) in
                    self.rooms.membership().iter().filter(|(room, _)| wanted.is_none_or(|one| one == *room))
                {
                    for (peer, member) in members.iter() {
                        visit(peer, member.nick.as_ref());
                    }
                }
            }
            PeerSet::Seen { includes_unaddressed } => {
                for known in self.seen.all.iter().filter(|known| includes_unaddressed || known.is_addressed) {
                    visit(&known.peer, known.nick.as_ref());
                }
            }
            PeerSet::InRosters if !features::PRIVATE.is_built => {}
            PeerSet::InRosters => {
                for roster in self.rooms.rosters() {
                    for device in
                        roster.devices.iter().filter(|device| !device.is_removed && !device.is_local)
                    {
                        visit(&device.peer, device.nick.as_ref());
                    }
                }
            }
            PeerSet::Authors | PeerSet::Muted if !features::MODERATION.is_built => {}
            PeerSet::Authors => self.rooms.visit_authors(visit),
            PeerSet::Muted => {
                for (peer, nick) in &self.rooms.membership().names().muted_peers() {
                    visit(peer, nick.as_ref());
                }
            }
        }
    }
}

/// Returns the name to show for a peer: its name as a contact, in a roster or as a leaf, or else its nickname.
pub(crate) fn name_of(peer: &PeerId, rooms: &Rooms, leaves: &dyn LeafList) -> Option<Nick> {
    let membership = rooms.membership();
    if features::LEAVES.is_built
        && let Some((_, name)) = leaves.names_of(peer)
        && membership.names().contact_name(peer).is_none()
        && membership.names().device_name(peer).is_none()
    {
        return Some(name.clone());
    }
    membership.names().name_of(peer)
}

/// Fails if one of the `others` that a word can mean is not the leaf itself.
fn refuse_namesakes(word: &Nick, leaf: &FoundLeaf, others: &[PeerId]) -> Result<(), Refusal> {
    let Some(other) = others.iter().find(|other| **other != leaf.peer) else { return Ok(()) };
    let list = format!("the leaf {} and a member, {other}", leaf.peer);
    Err(Refusal::PeerName(PeerNameError::Several(word.clone(), list)))
}

/// Returns the refusal for a name that a leaf has chosen, and that the user has given to another device.
fn reserved_name_refusal(word: &Nick, leaf: &FoundLeaf) -> Refusal {
    Refusal::Contact(format!(
        "a leaf calls itself '{}', but '{word}' is also the name of a former contact, a removed member or an invited guest; \
         if you mean the leaf, give its peer ID, {}",
        leaf.name, leaf.peer
    ))
}

/// Returns the single device, for a command that accepts only one. Refuses a name that means several.
pub(crate) fn single_device(name: &PeerName, devices: &[PeerId]) -> Result<Option<PeerId>, Refusal> {
    match (name, devices) {
        (PeerName::Word(word), [_, _, ..]) => Err(Refusal::PeerName(match people::several(word, devices) {
            PeerNameError::Several(word, list) => {
                let list = format!("{list}; or as '{word}/DEVICE', which 'warren members' lists");
                PeerNameError::Several(word, list)
            }
            error => error,
        })),
        _ => Ok(devices.first().copied()),
    }
}

#[cfg(test)]
mod tests {
    use std::{sync::Arc, time::Instant};

    use libp2p::identity::Keypair;
    use warren_net::internal::protocols::{Streams, streams::Behaviour};
    use warren_rooms::{EventBus, Settings};

    use super::{leaves::LeafEntry, *};

    struct NoLeaves;

    impl LeafList for NoLeaves {
        fn all<'a>(&'a self, _: &'a Rooms) -> Vec<LeafEntry<'a>> {
            Vec::new()
        }

        fn names_of(&self, _: &PeerId) -> Option<(&Nick, &Nick)> {
            None
        }
    }

    fn rooms() -> Rooms {
        let (key, streams) =
            (Keypair::generate_ed25519(), Streams::new(Behaviour::default().control(), Arc::default()));
        let nick = "ada".parse().expect("a nickname");
        Rooms::from_settings(
            &Settings::in_memory(0),
            &key,
            nick,
            &streams,
            EventBus::default(),
            Instant::now(),
        )
    }

    fn see(seen: &mut Seen, nick: &str) -> PeerId {
        seen.see(PeerId::random(), nick.parse().ok()).peer
    }

    fn name(word: &str) -> PeerName {
        word.parse().expect("a name")
    }

    #[test]
    fn a_peer_that_was_addressed_by_its_name_keeps_it() {
        let (rooms, mut seen) = (rooms(), Seen::default());
        let bob = see(&mut seen, "bob");
        assert_eq!(Directory::new(&rooms, &NoLeaves, &mut seen).resolve_and_address(&name("bob")), Ok(bob));
        assert!(seen.is_unsaved);
        for nick in ["bob", "eve", "eve"] {
            see(&mut seen, nick);
        }
        let mut directory = Directory::new(&rooms, &NoLeaves, &mut seen);
        assert_eq!(directory.resolve_and_address(&name("bob")), Ok(bob));
        assert!(matches!(
            directory.resolve_and_address(&name("eve")),
            Err(Refusal::PeerName(PeerNameError::Several(..)))
        ));
        assert!(matches!(
            directory.resolve_and_address(&name("pi")),
            Err(Refusal::PeerName(PeerNameError::Unknown(_)))
        ));
    }

    #[test]
    fn a_peer_id_needs_no_entry_and_makes_none() {
        let (rooms, mut seen, peer) = (rooms(), Seen::default(), PeerId::random());
        let (mut directory, local) =
            (Directory::new(&rooms, &NoLeaves, &mut seen), rooms.membership().local());
        assert_eq!(directory.resolve_and_address(&PeerName::Id(peer)), Ok(peer));
        assert_eq!(directory.resolve_and_address(&PeerName::Id(local)), Err(Refusal::Itself(local)));
        assert_eq!(directory.peer_to_mute(&PeerName::Id(local)), Err(MuteError::Itself(local).into()));
        assert!(seen.all.is_empty());
    }

    #[test]
    fn each_command_looks_in_its_own_sets() {
        let (rooms, mut seen) = (rooms(), Seen::default());
        let (bob, den) = (see(&mut seen, "bob"), "den".parse().expect("a room"));
        let directory = Directory::new(&rooms, &NoLeaves, &mut seen);
        assert_eq!(directory.peer_to_mute(&name("bob")), Ok(bob));
        assert_eq!(directory.peer_to_unmute(&name("bob")), Err(MuteError::NotMuted("bob".into()).into()));
        assert_eq!(
            directory.devices_to_remove(&den, &name("bob")),
            Err(Refusal::from(PrivateError::NotPrivate(den)))
        );
    }
}
