//! The methods of `Membership` that pass on changes of names and of the denied peers. `names.rs` decides which
//! name is shown, and `Moderation` whose messages are accepted.

use libp2p::PeerId;
use warren_model::{Nick, Room, batch::Batch, event::Departure, features};

use super::{
    Membership,
    names::{Names, PeerNames},
};
use crate::{Settings, service::clocks::Clocks};

impl Membership {
    /// Returns the view that names peers.
    pub fn names(&self) -> PeerNames<'_> {
        PeerNames::new(&self.names, &self.joined, &self.privacy, &self.moderation)
    }

    pub fn names_mut(&mut self) -> &mut Names {
        &mut self.names
    }

    /// Returns this node's nickname.
    pub fn nick(&self) -> &Nick {
        self.names.nick()
    }

    /// Changes this node's nickname, and announces it in all rooms.
    pub fn set_nick(&mut self, nick: Nick, clocks: &Clocks) {
        self.names.set_nick(nick);
        self.show_own_names();
        self.joined.announce_soon(clocks.now());
    }

    /// Records this node's nickname in a private room, where it may become a part of the device's roster
    /// name.
    pub fn introduce_self(&mut self, room: &Room) {
        self.privacy.private_rooms.record_message(room, &self.local, self.names.nick());
    }

    /// Publishes this node's nickname and person on the event bus, so that terminals can tell when a message
    /// mentions their user.
    pub(super) fn show_own_names(&self) {
        if features::EDITOR.is_built {
            self.event_bus().set_own_names([Some(self.nick().clone()), self.names().person_of(&self.local)]);
        }
    }

    /// Collects the roster names that nicknames must not imitate. Call it when the rooms or a roster may have
    /// changed.
    pub fn review_names(&mut self) {
        self.names.review_rosters(self.joined.names(), &self.privacy);
    }

    /// Whether `warren remove` has shut a device out of this node.
    pub fn is_shut_out(&self, peer: &PeerId) -> bool {
        features::PRIVATE.is_built && self.private().removed().has(peer)
    }

    /// Whether the author of a batch had been shut out of this node when it wrote the batch. The node stores and
    /// forwards such a batch, which other members may want, and gives it to no frontend and no leaf.
    pub(crate) fn is_from_shut_out(&self, batch: &Batch) -> bool {
        features::PRIVATE.is_built && self.private().removed().was_removed_before(&batch.author, batch.time)
    }

    /// Applies new settings for whose messages this node accepts, and removes the members that are denied.
    pub fn configure_authors(&mut self, settings: &Settings<'_>, clocks: &Clocks) {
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
