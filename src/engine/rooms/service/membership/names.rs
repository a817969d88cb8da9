//! Chooses the name that frontends show for a peer, and mutes peers. In a private room, the name in the roster overrides the
//! nickname that a peer claims. A name is *marked* if it looks like somebody else's, so that frontends can show the difference.

use libp2p::PeerId;

use super::Membership;
use crate::{
    base::{
        features,
        model::{
            Nick, Room, leaf,
            names::{Look, look_of},
            roster_name::{RosterName, composed},
        },
    },
    engine::{
        api::{Answer, Departure, Refusal},
        rooms::{Settings, members::Members, service::clocks::Clocks},
        settings::contacts::Contact,
    },
};

impl Membership {
    pub(crate) fn nick(&self) -> &Nick {
        &self.nick
    }

    pub(crate) fn set_nick(&mut self, nick: Nick, clocks: &Clocks) {
        self.moderation.set_nick(&nick);
        self.nick = nick;
        self.show_own_names();
        self.announce_soon(clocks.now());
    }

    /// Lets a private room know the nickname of this node, which may become a part of the device's name.
    pub(crate) fn introduce_self(&mut self, room: &Room) {
        self.privacy.keys.on_heard(room, &self.local, &self.nick);
    }

    /// Lets terminals know which words mention their user.
    pub(super) fn show_own_names(&self) {
        if features::EDITOR.is_built {
            self.faces().set_own_names([Some(self.nick().clone()), self.person_of(&self.local)]);
        }
    }

    /// The nickname that a peer uses in any room.
    pub(crate) fn nick_of(&self, peer: &PeerId) -> Option<Nick> {
        self.joined.values().find_map(|state| state.members.member(peer)?.nick.clone())
    }

    /// What the user calls a peer: its contact name, or else its name in a roster, or else its nickname.
    #[inline]
    pub(crate) fn name_of(&self, peer: &PeerId) -> Option<Nick> {
        let listed = || Some(self.device_name(peer)?.whole().clone());
        self.contact_name(peer).or_else(listed).or_else(|| self.nick_of(peer))
    }

    /// The person or else the nickname of a peer, marked if another member of any room used it first.
    pub(crate) fn marked(&self, peer: &PeerId, nick: Nick) -> Nick {
        let mark = |nick: Nick, room| {
            if nick.is_taken() { nick } else { self.name_in(room, peer, nick) }
        };
        self.person_of(peer).unwrap_or_else(|| self.order().iter().fold(nick, mark))
    }

    /// The name to show for a peer in a room. A muted peer gets none, since it could use its nickname as a message.
    pub(crate) fn shown_name(&self, room: &Room, peer: &PeerId, nick: Option<Nick>) -> Option<Nick> {
        nick.filter(|_| !self.moderation.is_muted(peer)).map(|nick| self.name_in(room, peer, nick))
    }

    /// The person that a room's roster gives for a peer, or else `nick`. The name is marked if it belongs to somebody else.
    #[inline]
    pub(super) fn name_in(&self, room: &Room, peer: &PeerId, nick: Nick) -> Nick {
        if features::PRIVATE.is_built {
            if let Some(name) = self.roster_name(room, peer) {
                let is_other = |contact| {
                    self.roster_name(room, &contact).is_none_or(|its| !its.is_of(name.person().as_str()))
                };
                return name
                    .person()
                    .clone()
                    .marked(self.contact_called(name.person()).is_some_and(is_other));
            }
            let is_given = |(other, looks): &(Room, Vec<_>)| {
                other == room && looks_of(&nick).iter().any(|look| looks.contains(look))
            };
            if *peer != self.local && self.moderation.people.iter().any(is_given) {
                return nick.marked(true);
            }
        }
        self.nick_in(room, peer, nick)
    }

    /// The same without the names of the roster.
    pub(super) fn nick_in(&self, room: &Room, peer: &PeerId, nick: Nick) -> Nick {
        self.moderation.mark_taken(peer, nick, &|nick, look| {
            let by_presence = self.members(room).is_some_and(|members| members.is_taken(look, peer));
            self.privacy.keys.is_namesake(room, peer, nick, by_presence)
        })
    }

    /// The person of a device, for use outside any room. The name is marked if it belongs to somebody else in any private room,
    /// or if the device was removed.
    #[inline]
    pub(crate) fn person_of(&self, peer: &PeerId) -> Option<Nick> {
        let person = self.device_name(peer)?.person();
        let is_taken = |room| self.is_private(room) && self.name_in(room, peer, person.clone()).is_taken();
        Some(person.clone().marked(self.is_removed_device(peer) || self.order().iter().any(is_taken)))
    }

    /// Whether a room has removed this device of a person.
    pub(crate) fn is_removed_device(&self, peer: &PeerId) -> bool {
        self.device_name(peer).is_some() && !self.lists(peer)
    }

    /// The name of a device in the first room that has one for it.
    #[inline]
    pub(crate) fn device_name(&self, peer: &PeerId) -> Option<&RosterName> {
        if !features::PRIVATE.is_built {
            return None;
        }
        self.order().iter().find_map(|room| self.roster_name(room, peer))
    }

    /// Collects the roster names that nicknames must not imitate. To be called when the rooms or a roster may have changed.
    pub(crate) fn review_names(&mut self) {
        let mut people = Vec::new();
        for room in self.order() {
            let mut looks = Vec::new();
            for name in self.listed(room).iter().flatten().filter_map(|peer| self.roster_name(room, peer)) {
                looks.extend([name.person(), name.whole()].into_iter().flat_map(looks_of));
            }
            if !looks.is_empty() {
                people.push((room.clone(), looks));
            }
        }
        self.moderation.people = people;
    }

    /// Replaces the list of contacts, whose names the user has chosen.
    pub(crate) fn set_contacts(&mut self, contacts: &[Contact]) {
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

    /// Hides the messages of another peer from now on.
    pub(crate) fn mute_peer(&mut self, peer: PeerId) -> Result<Answer, Refusal> {
        self.moderation.mute(peer)?;
        Ok(Answer::Peer(peer, self.nick_of(&peer)))
    }

    /// Shows the messages of a muted peer from now on.
    pub(crate) fn unmute_peer(&mut self, peer: PeerId) -> Result<Answer, Refusal> {
        self.moderation.unmute(&peer)?;
        Ok(Answer::Peer(peer, self.nick_of(&peer)))
    }

    /// The muted peers, with the nicknames of those that are members.
    pub(crate) fn muted_peers(&self) -> Vec<(PeerId, Option<Nick>)> {
        self.moderation.muted().map(|peer| (*peer, self.nick_of(peer))).collect()
    }

    /// Replaces the list of this hub's muted leaves, each with its room.
    pub(crate) fn set_muted_leaves(&mut self, leaves: Vec<(Room, Nick)>) {
        self.moderation.muted_leaves = leaves;
    }

    /// Whether a subject is under the name of a muted leaf of this hub.
    pub(crate) fn is_of_muted_leaf(&self, room: &Room, subject: &str) -> bool {
        let is_meant = |(own, name): &(Room, Nick)| own == room && name.as_str() == leaf::scope(subject);
        features::LEAVES.is_built && self.moderation.muted_leaves.iter().any(is_meant)
    }

    /// Whether a peer is muted or denied.
    pub(crate) fn is_silenced(&self, peer: &PeerId) -> bool {
        self.moderation.is_muted(peer) || self.moderation.denies(peer)
    }

    /// Whether the author of a new message may send so many lines now.
    pub(crate) fn take_rate(&mut self, author: &PeerId, lines: u32, clocks: &Clocks) -> bool {
        self.moderation.take(author, lines, clocks.now())
    }

    /// The operator may have changed whose messages this node accepts. Denied members leave.
    pub(crate) fn configure_authors(&mut self, settings: &Settings<'_>, clocks: &Clocks) {
        self.moderation.set_authors(settings);

        let is_member = |members: &Members, peer: &PeerId| members.member(peer).is_some();
        let members = self.iter().flat_map(|(room, members)| {
            settings.deny.iter().filter(|peer| is_member(members, peer)).map(|peer| (room.clone(), *peer))
        });
        for (room, peer) in members.collect::<Vec<_>>() {
            self.on_left(room, peer, Departure::Removed, clocks);
        }
    }
}

/// The forms by which lookalike names are compared: one for the name as written, and one with its accents composed.
fn looks_of(name: &Nick) -> [Look; 2] {
    [look_of(name), look_of(composed(name.as_str()).parse().as_ref().unwrap_or(name))]
}
