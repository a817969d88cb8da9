//! The methods of `Membership` that name and mute peers, for commands and frontends. `names.rs` decides which
//! name is shown, and `Moderation` keeps the muted and the denied peers.
//!
//! The messages of a muted peer are hidden, and those of a denied peer are ignored altogether.

use libp2p::PeerId;

use super::Membership;
use crate::{
    base::{
        features,
        model::{Nick, Room, roster_name::RosterName},
    },
    engine::{
        api::{Answer, Departure, Refusal},
        rooms::{Settings, service::clocks::Clocks},
        settings::contacts::Contact,
    },
};

impl Membership {
    /// Returns this node's nickname.
    pub(crate) fn nick(&self) -> &Nick {
        self.names.nick()
    }

    /// Changes this node's nickname, and announces it in all rooms.
    pub(crate) fn set_nick(&mut self, nick: Nick, clocks: &Clocks) {
        self.names.set_nick(nick);
        self.show_own_names();
        self.announce_soon(clocks.now());
    }

    /// Records this node's nickname in a private room, where it may become a part of the device's roster
    /// name.
    pub(crate) fn introduce_self(&mut self, room: &Room) {
        self.privacy.private_rooms.record_message(room, &self.local, self.names.nick());
    }

    /// Publishes this node's nickname and person on the event bus, so that terminals can tell when a message
    /// mentions their user.
    pub(super) fn show_own_names(&self) {
        if features::EDITOR.is_built {
            self.event_bus().set_own_names([Some(self.nick().clone()), self.person_of(&self.local)]);
        }
    }

    /// Returns the nickname that a peer uses in any room.
    pub(crate) fn nick_of(&self, peer: &PeerId) -> Option<Nick> {
        self.joined.values().find_map(|state| state.members().member(peer)?.nick.clone())
    }

    /// Returns what the user calls a peer: its contact name, or else its name in a roster, or else its
    /// nickname.
    #[inline]
    pub(crate) fn name_of(&self, peer: &PeerId) -> Option<Nick> {
        let listed = || Some(self.device_name(peer)?.whole().clone());
        self.contact_name(peer).or_else(listed).or_else(|| self.nick_of(peer))
    }

    /// Returns the person of a peer, or else `nick`, marked if it belongs to somebody else in any room.
    pub(crate) fn shown_name_in_any_room(&self, peer: &PeerId, nick: Nick) -> Nick {
        self.names.name_in_any_room(peer, nick, &self.joined, &self.privacy)
    }

    /// Returns the name to show for a peer in a room. A muted peer gets none, since it could use its nickname
    /// as a message.
    pub(crate) fn shown_name(&self, room: &Room, peer: &PeerId, nick: Option<Nick>) -> Option<Nick> {
        let nick = nick?;
        if self.moderation.is_muted(peer) {
            return None;
        }
        Some(self.names.name_in(room, peer, nick, &self.joined, &self.privacy))
    }

    /// Returns the person whose device a peer is, such as `ada` for the roster name `ada/phone`.
    #[inline]
    pub(crate) fn person_of(&self, peer: &PeerId) -> Option<Nick> {
        self.names.person_of(peer, &self.joined, &self.privacy)
    }

    /// Whether a peer has a roster name, but no joined room lists it any more.
    pub(crate) fn is_removed_device(&self, peer: &PeerId) -> bool {
        self.device_name(peer).is_some() && !self.lists(peer)
    }

    /// Returns the roster name of a device in the first joined room that has one for it.
    #[inline]
    pub(crate) fn device_name(&self, peer: &PeerId) -> Option<&RosterName> {
        self.privacy.device_name(peer, self.room_names())
    }

    /// Collects the roster names that nicknames must not imitate. Call it when the rooms or a roster may have
    /// changed.
    pub(crate) fn review_names(&mut self) {
        self.names.review_rosters(self.joined.names(), &self.privacy);
    }

    /// Replaces the list of contacts, whose names the user has chosen.
    pub(crate) fn set_contacts(&mut self, contacts: &[Contact]) {
        self.names.set_contacts(contacts);
    }

    /// Returns whether the contacts may have changed since the last call.
    pub(crate) fn take_contacts_changed(&mut self) -> bool {
        self.names.take_contacts_changed()
    }

    /// Returns the name that the user has given to a peer, if the peer is a contact.
    #[inline]
    pub(crate) fn contact_name(&self, peer: &PeerId) -> Option<Nick> {
        self.names.contact_name(peer)
    }

    /// Returns the contact whose name looks like `name`.
    #[inline]
    pub(crate) fn contact_called(&self, name: &Nick) -> Option<PeerId> {
        self.names.contact_called(name)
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

    /// Returns the muted peers. A peer that is online in a room comes with its nickname.
    pub(crate) fn muted_peers(&self) -> Vec<(PeerId, Option<Nick>)> {
        self.moderation.muted().map(|peer| (*peer, self.nick_of(peer))).collect()
    }

    /// Replaces the list of this node's muted leaves. Each comes with its room.
    pub(crate) fn set_muted_leaves(&mut self, leaves: Vec<(Room, Nick)>) {
        self.moderation.set_muted_leaves(leaves);
    }

    /// Whether a peer is muted or denied.
    pub(crate) fn is_silenced(&self, peer: &PeerId) -> bool {
        self.moderation.is_muted(peer) || self.moderation.denies(peer)
    }

    /// Applies new settings for whose messages this node accepts, and removes the members that are denied.
    pub(crate) fn configure_authors(&mut self, settings: &Settings<'_>, clocks: &Clocks) {
        self.moderation.set_authors(settings);
        let mut denied = Vec::new();
        for (room, members) in self.iter() {
            for peer in settings.deny.iter().filter(|peer| members.member(peer).is_some()) {
                denied.push((room.clone(), *peer));
            }
        }
        for (room, peer) in denied {
            self.on_left(room, peer, Departure::Removed, clocks);
        }
    }
}
