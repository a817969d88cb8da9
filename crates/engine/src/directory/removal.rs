//! Resolves the name in `warren remove NAME`, which without a room means a device wherever this node knows it.

use libp2p::PeerId;
use warren_model::{MuteError, Nick, PeerName, PeerNameError, Role, grantee::Grantee};
use warren_private::Roster;

use super::{Directory, PeerSet, people};
use crate::{
    api::{Refusal, roster::LeafState},
    settings::contacts::ContactList,
};

impl Directory<'_> {
    /// Resolves a name to one device, or to the devices of one person. The result is never empty.
    ///
    /// The name of a removed device counts too: another owner may have removed it from the room, while it still
    /// has permissions here.
    pub(crate) fn devices_anywhere(
        &self,
        name: &PeerName,
        contacts: &ContactList,
    ) -> Result<Vec<PeerId>, Refusal> {
        let word = match name {
            PeerName::Id(peer) => return Ok(vec![*peer]),
            PeerName::Word(word) => word,
        };
        let states = [LeafState::Enrolled, LeafState::Waiting, LeafState::Removed];
        if let Some(leaf) = self.leaf_to_change(name, None, &states)? {
            return Ok(vec![leaf.peer]);
        }
        let devices = self.members_or_contacts(word, contacts).map_err(MuteError::Name)?;
        if devices.is_empty() {
            let former_contact = contacts.former.iter().rfind(|(former, _)| former == word);
            let unknown = || MuteError::Name(PeerNameError::Unknown(word.clone())).into();
            return former_contact.map(|(_, peer)| vec![*peer]).ok_or_else(unknown);
        }
        self.check_spelling(name, &devices)?;
        Ok(devices)
    }

    /// Returns the devices that a word means, if it means no leaf.
    fn members_or_contacts(&self, word: &Nick, contacts: &ContactList) -> Result<Vec<PeerId>, PeerNameError> {
        let rosters = self.rooms.membership().private().all_rosters();
        let contact = contacts.called(word).map(|contact| contact.peer);
        for is_removed in [false, true] {
            let devices = self.in_any_roster(&rosters, word, is_removed, contact)?;
            if !devices.is_empty() {
                return Ok(self.without_local(devices));
            }
        }
        if let Some(contact) = contact {
            return Ok(vec![contact]);
        }
        // What is left is the nickname of a member that has a name, or the end of a peer ID.
        let mut peers = Vec::new();
        for roster in &rosters {
            peers.append(&mut self.peers_called(word, PeerSet::Members(Some(&roster.room))));
        }
        let grantees = contacts.permissions.iter().filter_map(|grant| match grant.to {
            Grantee::Peer(peer) => Some(peer),
            Grantee::Room(_) => None,
        });
        let known = contacts.contacts.iter().map(|contact| contact.peer).chain(grantees);
        peers.extend(known.filter(|peer| people::matches_nick_or_id(word, peer, None)));
        match peers.first() {
            Some(first) if peers.iter().any(|other| other != first) => Err(people::several(word, &peers)),
            first => Ok(Vec::from_iter(first.copied())),
        }
    }

    /// Returns the present or the removed devices that a word means in the rosters together. If the word is the
    /// name of a `contact`, a roster counts only if that contact is among the devices.
    ///
    /// Fails if two rosters mean entirely different devices. A room of other owners counts only if the word means
    /// nobody in this node's own rooms, since those owners could give the name to any further device.
    fn in_any_roster(
        &self,
        rosters: &[Roster],
        word: &Nick,
        is_removed: bool,
        contact: Option<PeerId>,
    ) -> Result<Vec<PeerId>, PeerNameError> {
        let mut in_all_rooms = Vec::new();
        let mut in_own_rooms = Vec::new();
        for roster in rosters {
            let devices = match (people::resolve_in_roster(roster, word, is_removed), contact) {
                (Ok(devices), Some(contact)) if devices.contains(&contact) => devices,
                (_, Some(_)) => continue,
                (devices, None) => devices?,
            };
            let is_new = |peer: &PeerId| !in_all_rooms.contains(peer);
            if !devices.is_empty() && !in_all_rooms.is_empty() && devices.iter().all(is_new) {
                return Err(people::several(word, &[in_all_rooms, devices].concat()));
            }
            let is_own_room = self.rooms.membership().privacy().own_role(&roster.room) == Some(Role::Owner);
            for peer in devices {
                if !in_all_rooms.contains(&peer) {
                    in_all_rooms.push(peer);
                }
                if is_own_room && !in_own_rooms.contains(&peer) {
                    in_own_rooms.push(peer);
                }
            }
        }
        Ok(if in_own_rooms.is_empty() { in_all_rooms } else { in_own_rooms })
    }
}
