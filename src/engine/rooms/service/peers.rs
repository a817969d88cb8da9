//! What direct messages, files and tunnels need of the rooms: single peers, grants, the clock, and a place in announcements.

use libp2p::PeerId;

use super::Rooms;
use crate::{
    base::{
        features,
        model::{Nick, Room, Timestamp, names::look_of},
    },
    engine::{
        api::{Earlier, Paging, limits},
        settings::Grantee,
    },
};

impl Rooms {
    /// The peer ID of this node.
    pub(crate) fn local(&self) -> PeerId {
        self.local
    }

    /// The members that a private room lists, also those that are away.
    pub(crate) fn listed(&self, room: &Room) -> Option<Vec<PeerId>> {
        self.privacy.keys.get(room).map(|access| access.listed())
    }

    /// Whether a private room that this node is in lists a peer.
    pub(crate) fn lists(&self, peer: &PeerId) -> bool {
        self.order().iter().any(|room| self.privacy.keys.get(room).is_some_and(|access| access.lists(peer)))
    }

    /// Whether the list of a private room may have changed since the last call.
    pub(crate) fn take_list_change(&mut self) -> bool {
        features::PRIVATE.is_built && std::mem::take(&mut self.privacy.has_changed)
    }

    /// The private rooms.
    pub(crate) fn private(&self) -> &crate::engine::rooms::private::PrivateRooms {
        &self.privacy.keys
    }

    /// Visits the authors of the latest messages, with the nicknames that they had then.
    pub(crate) fn visit_authors(&self, visit: &mut dyn FnMut(&PeerId, Option<&Nick>)) {
        let paging = Paging { has_attachments: false, is_exact: true };
        for room in self.joined.order() {
            for message in self.latest(room, None, limits::HISTORY_SHOWN, (&Earlier::Conversation, paging)) {
                message.author.iter().for_each(|author| visit(author, message.nick.as_ref()));
            }
        }
    }

    /// Whether a peer has the rights of a grantee.
    pub fn includes(&self, grantee: &Grantee, peer: &PeerId) -> bool {
        match grantee {
            Grantee::Peer(named) => named == peer,
            Grantee::Room(room) => {
                self.members(room).is_some()
                    && self.privacy.keys.get(room).is_some_and(|access| access.grants(peer))
            }
        }
    }

    /// The peers that have the rights of a grantee. A room that this node has left has none: its list may be outdated.
    pub fn peers_of(&self, grantee: &Grantee) -> Vec<PeerId> {
        match grantee {
            Grantee::Peer(peer) => vec![*peer],
            Grantee::Room(room) => self
                .members(room)
                .and(self.privacy.keys.get(room))
                .map(|access| access.grantees())
                .unwrap_or_default(),
        }
    }

    /// The nickname that a peer uses in any room.
    pub fn nick_of(&self, peer: &PeerId) -> Option<Nick> {
        self.joined.values().find_map(|state| state.members.member(peer)?.nick.clone())
    }

    /// The names that the user has given from now on.
    pub(crate) fn set_contacts(&mut self, contacts: &[crate::engine::settings::contacts::Contact]) {
        self.moderation.contacts.clear();
        for contact in contacts {
            self.moderation.contacts.push((contact.peer, contact.name.clone(), look_of(&contact.name)));
        }
    }

    /// The name that the user has given to a peer, if that is a contact.
    #[inline]
    pub(crate) fn contact_name(&self, peer: &PeerId) -> Option<Nick> {
        self.moderation.contacts().iter().find(|(other, ..)| other == peer).map(|(_, name, _)| name.clone())
    }

    /// The contact whose name looks like this one.
    #[inline]
    pub(crate) fn contact_called(&self, name: &Nick) -> Option<PeerId> {
        features::PAIRING.is_built.then(|| self.moderation.contact(look_of(name)))?
    }

    /// What the user calls a peer: the name of a contact, that in a roster, or else its nickname.
    #[inline]
    pub(crate) fn name_of(&self, peer: &PeerId) -> Option<Nick> {
        let listed = || Some(self.device_name(peer)?.whole().clone());
        self.contact_name(peer).or_else(listed).or_else(|| self.nick_of(peer))
    }

    /// Announcements carry this card from now on.
    pub fn set_card(&mut self, card: Vec<u8>) {
        self.publisher.set_card(card);
    }

    /// A timestamp that is later than all that this node has used.
    pub fn tick(&mut self) -> Timestamp {
        self.clock.tick()
    }

    /// The header of a direct message with the timestamp `time`.
    pub(crate) fn header_at(&self, time: Timestamp) -> crate::engine::rooms::envelope::Header {
        self.clock.header(time)
    }

    /// Whether a peer is in a room of this node.
    pub fn has_member(&self, peer: &PeerId) -> bool {
        self.joined.values().any(|state| state.members.member(peer).is_some())
    }

    /// Whether a peer is muted or denied.
    pub fn is_silenced(&self, peer: &PeerId) -> bool {
        self.moderation.is_muted(peer) || self.moderation.denies(peer)
    }

    /// The person or else the nickname of a peer, marked if another member of any room used it first.
    pub fn marked(&self, peer: &PeerId, nick: Nick) -> Nick {
        let mark = |nick: Nick, room| {
            if nick.is_taken() { nick } else { self.name_in(room, peer, nick) }
        };
        self.person_of(peer).unwrap_or_else(|| self.order().iter().fold(nick, mark))
    }
}
