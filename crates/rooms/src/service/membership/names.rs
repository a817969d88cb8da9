//! Chooses the name that frontends show for a peer.
//!
//! A peer claims a nickname. In a private room, the owners can give it a name in the room's roster, such as
//! `ada/phone`, whose person `ada` then overrides the nickname. The user can also name a peer as a contact. A
//! name is *marked* if it looks like somebody else's, so that frontends can show the difference. Names are
//! compared by their *look*, a hash that is the same for names which a reader could confuse.
//!
//! [`Names`] has the names that must not be imitated, and [`PeerNames`] compares a peer's name with them.

use libp2p::PeerId;
use warren_model::{
    Nick, Room, features,
    names::{Look, look_of},
    roster_name::{RosterName, composed},
};

use crate::service::{joined::JoinedRooms, moderation::Moderation, privacy::Privacy};

/// The names that other peers must not imitate: this node's, its contacts', and those in the rosters.
pub struct Names {
    local: PeerId,
    /// This node's nickname.
    nick: Nick,
    /// The look of `nick`.
    own_look: Look,
    contacts: Vec<ContactName>,
    /// Whether `contacts` was replaced since the last [`Self::take_contacts_changed`].
    has_contact_change: bool,
    /// For each room, the looks of the names in its roster. A member without a roster name is marked if its
    /// nickname has one of these looks.
    roster_looks: Vec<(Room, Vec<Look>)>,
}

/// The name that the user has given to a contact. Any other peer that uses this name is marked.
struct ContactName {
    peer: PeerId,
    name: Nick,
    look: Look,
}

impl Names {
    pub(super) fn new(local: PeerId, nick: Nick) -> Self {
        Names {
            local,
            own_look: own_look(&nick),
            nick,
            contacts: Vec::new(),
            has_contact_change: false,
            roster_looks: Vec::new(),
        }
    }

    /// Returns this node's nickname.
    pub(super) fn nick(&self) -> &Nick {
        &self.nick
    }

    pub(super) fn set_nick(&mut self, nick: Nick) {
        self.own_look = own_look(&nick);
        self.nick = nick;
    }

    /// Replaces the list of contacts.
    pub fn set_contacts(&mut self, contacts: impl Iterator<Item = (PeerId, Nick)>) {
        self.has_contact_change = true;
        self.contacts.clear();
        for (peer, name) in contacts {
            self.contacts.push(ContactName { peer, look: look_of(&name), name });
        }
    }

    /// Returns whether the contacts were replaced since the last call.
    pub fn take_contacts_changed(&mut self) -> bool {
        std::mem::take(&mut self.has_contact_change)
    }

    /// Collects the names in the rosters of the `joined` rooms.
    pub(super) fn review_rosters(&mut self, joined: &[Room], privacy: &Privacy) {
        let mut roster_looks = Vec::new();
        for room in joined {
            let Some(access) = privacy.private_rooms.get(room) else { continue };
            let mut looks = Vec::new();
            for name in access.listed().iter().filter_map(|peer| access.name_of(peer)) {
                looks.extend([name.person(), name.whole()].into_iter().flat_map(looks_of));
            }
            if !looks.is_empty() {
                roster_looks.push((room.clone(), looks));
            }
        }
        self.roster_looks = roster_looks;
    }
}

/// A temporary view of the sources of names: the contacts, the rosters and the online members.
pub struct PeerNames<'a> {
    names: &'a Names,
    joined: &'a JoinedRooms,
    privacy: &'a Privacy,
    moderation: &'a Moderation,
}

impl<'a> PeerNames<'a> {
    pub(super) fn new(
        names: &'a Names,
        joined: &'a JoinedRooms,
        privacy: &'a Privacy,
        moderation: &'a Moderation,
    ) -> Self {
        PeerNames { names, joined, privacy, moderation }
    }

    /// Returns what the user calls a peer: its contact name, or else its name in a roster, or else its
    /// nickname.
    #[inline]
    pub fn name_of(&self, peer: &PeerId) -> Option<Nick> {
        let listed = || Some(self.device_name(peer)?.whole().clone());
        self.contact_name(peer).or_else(listed).or_else(|| self.nick_of(peer))
    }

    /// Returns the nickname that a peer uses in any room.
    pub fn nick_of(&self, peer: &PeerId) -> Option<Nick> {
        self.joined.values().find_map(|state| state.members().member(peer)?.nick.clone())
    }

    /// Returns the name that the user has given to a peer, if the peer is a contact.
    #[inline]
    pub fn contact_name(&self, peer: &PeerId) -> Option<Nick> {
        self.contacts().iter().find(|contact| contact.peer == *peer).map(|contact| contact.name.clone())
    }

    /// Returns the contact whose name looks like `name`.
    #[inline]
    pub fn contact_called(&self, name: &Nick) -> Option<PeerId> {
        if features::PAIRING.is_built { self.contact_by_look(look_of(name)) } else { None }
    }

    /// Returns the roster name of a device in the first joined room that has one for it.
    #[inline]
    pub fn device_name(&self, peer: &PeerId) -> Option<&'a RosterName> {
        if !features::PRIVATE.is_built {
            return None;
        }
        self.joined.names().iter().find_map(|room| self.privacy.roster_name(room, peer))
    }

    /// Whether a peer has a roster name, but no joined room lists it any more.
    pub fn is_removed_device(&self, peer: &PeerId) -> bool {
        self.device_name(peer).is_some() && !self.privacy.lists(peer)
    }

    /// Returns the person whose device a peer is, such as `ada` for the roster name `ada/phone`. The name is
    /// marked if it belongs to somebody else in any private room, or if the device was removed.
    #[inline]
    pub fn person_of(&self, peer: &PeerId) -> Option<Nick> {
        let person = self.device_name(peer)?.person();
        let is_taken_in =
            |room| self.privacy.is_private(room) && self.name_in(room, peer, person.clone()).is_taken();
        let is_removed = !self.privacy.lists(peer);
        Some(person.clone().marked(is_removed || self.joined.names().iter().any(is_taken_in)))
    }

    /// Returns the muted peers. A peer that is online in a room comes with its nickname.
    pub fn muted_peers(&self) -> Vec<(PeerId, Option<Nick>)> {
        self.moderation.muted().map(|peer| (*peer, self.nick_of(peer))).collect()
    }

    /// Returns the name to show for a peer in a room. A muted peer gets none, since it could use its nickname
    /// as a message.
    pub(crate) fn shown_in(&self, room: &Room, peer: &PeerId, nick: Option<Nick>) -> Option<Nick> {
        let nick = nick?;
        if self.moderation.is_muted(peer) { None } else { Some(self.name_in(room, peer, nick)) }
    }

    /// Returns the person of a peer, or else `nick`, marked if it belongs to somebody else in any room.
    pub fn shown_in_any_room(&self, peer: &PeerId, mut nick: Nick) -> Nick {
        if let Some(person) = self.person_of(peer) {
            return person;
        }
        for room in self.joined.names() {
            if !nick.is_taken() {
                nick = self.name_in(room, peer, nick);
            }
        }
        nick
    }

    /// Returns the person that a room's roster gives for a peer, or else `nick`. The name is marked if it
    /// belongs to somebody else.
    #[inline]
    pub(super) fn name_in(&self, room: &Room, peer: &PeerId, nick: Nick) -> Nick {
        if features::PRIVATE.is_built {
            if let Some(name) = self.privacy.roster_name(room, peer) {
                let person = name.person();
                // A contact of the same name is no impostor if the roster has it as a device of the same
                // person.
                let is_other_person = |contact| {
                    self.privacy.roster_name(room, &contact).is_none_or(|other| !other.is_of(person.as_str()))
                };
                return person.clone().marked(self.contact_called(person).is_some_and(is_other_person));
            }
            let is_in_roster = |(other, looks): &(Room, Vec<_>)| {
                other == room && looks_of(&nick).iter().any(|look| looks.contains(look))
            };
            if *peer != self.names.local && self.names.roster_looks.iter().any(is_in_roster) {
                return nick.marked(true);
            }
        }
        self.nick_in(room, peer, nick)
    }

    /// Returns `nick`, marked if it looks like the name of another contact, of this node, or of a member that
    /// used it first. The names in the roster are disregarded.
    pub(super) fn nick_in(&self, room: &Room, peer: &PeerId, nick: Nick) -> Nick {
        if !features::MODERATION.is_built {
            return nick;
        }
        if *peer == self.names.local {
            return nick.marked(false);
        }
        let look = look_of(&nick);
        let is_taken = if let Some(contact) = self.contact_by_look(look) {
            contact != *peer
        } else if look == self.names.own_look {
            true
        } else {
            // Who had the name first is judged by the online members, unless a private room has stored
            // otherwise.
            let by_presence = self.joined.get(room).is_some_and(|state| state.members().is_taken(look, peer));
            self.privacy.private_rooms.is_namesake(room, peer, &nick, by_presence)
        };
        nick.marked(is_taken)
    }

    fn contacts(&self) -> &[ContactName] {
        if features::PAIRING.is_built { &self.names.contacts } else { &[] }
    }

    fn contact_by_look(&self, look: Look) -> Option<PeerId> {
        self.contacts().iter().find(|contact| contact.look == look).map(|contact| contact.peer)
    }
}

/// Returns the look of this node's nickname. A build that marks no names does not compute it.
fn own_look(nick: &Nick) -> Look {
    if features::MODERATION.is_built { look_of(nick) } else { 0 }
}

/// Returns two looks of a name: as it is written, and with its accents composed.
fn looks_of(name: &Nick) -> [Look; 2] {
    [look_of(name), look_of(composed(name.as_str()).parse().as_ref().unwrap_or(name))]
}

#[cfg(test)]
mod tests {
    use std::{net::Ipv4Addr, sync::Arc, time::Instant};

    use libp2p::identity::Keypair;
    use warren_model::Timestamp;
    use warren_net::internal::protocols::{Streams, streams::Behaviour};

    use super::*;
    use crate::{Settings, members::Sign, service::joined::JoinedRoom};

    /// A node called `ada` in the room `den`.
    struct Node {
        local: PeerId,
        names: Names,
        joined: JoinedRooms,
        privacy: Privacy,
        moderation: Moderation,
    }

    fn den() -> Room {
        "den".parse().expect("a name")
    }

    fn nick(text: &str) -> Nick {
        text.parse().expect("a nickname")
    }

    impl Node {
        fn new() -> Self {
            let now = Instant::now();
            let key = Keypair::generate_ed25519();
            let local = key.public().to_peer_id();
            let streams = Streams::new(Behaviour::default().control(), Arc::default());
            let mut joined = JoinedRooms::new(None, now);
            joined.insert(den(), JoinedRoom::new(None, None, now));
            let settings = Settings::in_memory(0);
            let privacy = Privacy::new(&settings, &key, &streams);
            let moderation = Moderation::new(&settings);
            Node { local, names: Names::new(local, nick("ada")), joined, privacy, moderation }
        }

        fn view(&self) -> PeerNames<'_> {
            PeerNames::new(&self.names, &self.joined, &self.privacy, &self.moderation)
        }

        /// Receives a message from a peer with a nickname. Returns whether the name is shown as marked.
        fn is_marked(&mut self, peer: PeerId, text: &str) -> bool {
            let sign = Sign { nick: &nick(text), is_chat: true, from: Ipv4Addr::LOCALHOST.into() };
            self.joined.get_mut(&den()).expect("the room").presence.on_message(peer, sign, Instant::now());
            self.view().name_in(&den(), &peer, nick(text)).is_taken()
        }
    }

    #[test]
    fn a_lookalike_of_the_present_own_nickname_is_marked() {
        let mut node = Node::new();
        let peer = PeerId::random();
        assert!(node.is_marked(peer, "A.D.A"));
        assert!(!node.is_marked(node.local, "ada"));
        node.names.set_nick(nick("eve"));
        assert!(!node.is_marked(peer, "A.D.A") && node.is_marked(peer, "eve"));
    }

    #[test]
    fn a_name_belongs_to_its_first_user_unless_a_contact_has_it() {
        let mut node = Node::new();
        let [first, second] = [PeerId::random(), PeerId::random()];
        assert_eq!([first, second].map(|peer| node.is_marked(peer, "bob")), [false, true]);
        node.names.set_contacts([(second, nick("Bob"))].into_iter());
        assert_eq!([first, second].map(|peer| node.is_marked(peer, "bob")), [true, false]);
        assert_eq!(node.view().contact_called(&nick("b0b")), Some(second));
    }

    #[test]
    fn a_roster_name_overrides_the_nickname_and_is_taken_for_others() {
        let mut node = Node::new();
        let Node { local, names, joined, privacy, .. } = &mut node;
        let name = "grace/phone".parse().expect("a roster name");
        let time = Timestamp::from_ms(1_790_000_000_000);
        privacy.private_rooms.create_room(&den(), time).expect("a new room");
        let renamed =
            privacy.private_rooms.edit(&den(), Timestamp::from_ms(time.ms() + 1000), &mut |amendment| {
                assert!(amendment.rename(local, &name, None));
                Ok(())
            });
        renamed.expect("the node owns the room");
        privacy.on_joined(&den(), true, Instant::now());
        names.review_rosters(joined.names(), privacy);

        let shown = node.view().shown_in_any_room(&node.local, nick("ada"));
        assert!(shown.as_str() == "grace" && !shown.is_taken());
        assert!(node.is_marked(PeerId::random(), "Grace"));
        assert!(!node.is_marked(PeerId::random(), "bob"));
    }
}
