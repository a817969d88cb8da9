//! Decides whose messages are accepted and shown, for `Membership`.
//!
//! The user mutes a peer in a frontend. Until it is unmuted, no frontend shows its messages, but the node
//! still stores and forwards them. Whoever runs the node can deny a peer or limit the authors' rate in the
//! settings, and the node then ignores the messages concerned.

use std::time::Instant;

use libp2p::PeerId;
use warren_base::{logs, store::StateFile};
use warren_model::{MuteError, Nick, Room, Timestamp, features, leaf};

use crate::{
    Settings,
    authors::{AuthorRates, Authors},
    muted::Muted,
};

/// The peers whose messages are hidden or ignored.
pub struct Moderation {
    authors: Authors,
    muted: Muted,
    /// The rooms and names of this hub's muted leaves, whose messages the hub publishes as its own.
    muted_leaves: Vec<(Room, Nick)>,
}

impl Moderation {
    pub(super) fn new(settings: &Settings<'_>) -> Self {
        Moderation {
            authors: Authors::new(settings.deny, settings.author_rate),
            muted: Muted::open(settings.muted_file, &settings.faults),
            muted_leaves: Vec::new(),
        }
    }

    /// Loads the file of muted peers if it could not be read at the start, but can be now.
    pub(super) fn take_recovered(&mut self) {
        if features::MODERATION.is_built {
            self.muted.take_recovered();
        }
    }

    /// Replaces the denied peers and the authors' rate limit.
    pub(super) fn set_authors(&mut self, settings: &Settings<'_>) {
        self.authors = Authors::new(settings.deny, settings.author_rate);
    }

    /// Whether the operator has denied an author, so that all its messages are ignored.
    pub(super) fn denies(&self, author: &PeerId) -> bool {
        self.authors.denies(author)
    }

    /// Counts a new envelope with `message_count` messages against its author's rate limit. Returns whether
    /// they are within the limit.
    pub(super) fn admit_within_rate(&mut self, author: &PeerId, message_count: u32, now: Instant) -> bool {
        let is_within_rate = self.authors.try_charge(author, message_count, now);
        if !is_within_rate && let Some(count) = self.authors.count_excess(message_count, now) {
            logs::warn!("ignored {count} messages above --author-rate, the last one of {author}");
        }
        is_within_rate
    }

    /// Like [`Self::admit_within_rate`], for an envelope from a neighbour's history. `time_and_count` has
    /// its timestamp and its number of messages. `author_rates` counts what each author has sent within the
    /// comparison of histories that started at `began`. See [`Authors::try_charge_fetched`].
    pub(super) fn admit_fetched(
        &self,
        author: &PeerId,
        time_and_count: (Timestamp, u32),
        author_rates: &mut AuthorRates,
        began: Instant,
    ) -> bool {
        self.authors.try_charge_fetched(author, time_and_count, author_rates, began)
    }

    pub(super) fn is_muted(&self, peer: &PeerId) -> bool {
        self.muted.has(peer)
    }

    /// Whether a peer is muted or denied.
    pub fn is_silenced(&self, peer: &PeerId) -> bool {
        self.is_muted(peer) || self.denies(peer)
    }

    pub(super) fn muted(&self) -> impl Iterator<Item = &PeerId> {
        self.muted.iter()
    }

    pub fn mute(&mut self, peer: PeerId) -> Result<(), MuteError> {
        self.muted.insert(peer)?;
        logs::info!("muted {peer}");
        Ok(())
    }

    pub fn unmute(&mut self, peer: &PeerId) -> Result<(), MuteError> {
        if !self.muted.remove(peer) {
            return Err(MuteError::NotMuted(peer.to_base58()));
        }
        logs::info!("no longer muted: {peer}");
        Ok(())
    }

    /// Returns the file of the muted peers.
    pub fn file(&self) -> &StateFile {
        &self.muted.file
    }

    /// Replaces the list of this hub's muted leaves.
    pub fn set_muted_leaves(&mut self, leaves: Vec<(Room, Nick)>) {
        self.muted_leaves = leaves;
    }

    /// Whether the first level of a subject names a muted leaf of this hub, as `pump` does in `pump/temp`.
    pub(super) fn is_of_muted_leaf(&self, room: &Room, subject: &str) -> bool {
        let is_match = |(other, name): &(Room, Nick)| other == room && name.as_str() == leaf::scope(subject);
        features::LEAVES.is_built && self.muted_leaves.iter().any(is_match)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_muted_peer_is_not_denied_and_can_be_unmuted_once() {
        let mut moderation = Moderation::new(&Settings::in_memory(0));
        let peer = PeerId::random();
        assert_eq!(moderation.mute(peer), Ok(()));
        assert!(moderation.is_muted(&peer) && !moderation.denies(&peer));
        assert_eq!(moderation.unmute(&peer), Ok(()));
        assert_eq!(moderation.unmute(&peer), Err(MuteError::NotMuted(peer.to_base58())));
    }

    #[test]
    fn new_settings_replace_the_denied_peers_and_keep_the_muted_ones() {
        let [first, second] = [[PeerId::random()], [PeerId::random()]];
        let mut moderation = Moderation::new(&Settings { deny: &first, ..Settings::in_memory(0) });
        moderation.mute(first[0]).expect("the list is empty");
        moderation.set_authors(&Settings { deny: &second, ..Settings::in_memory(0) });
        assert!(!moderation.denies(&first[0]) && moderation.denies(&second[0]));
        assert!(moderation.is_muted(&first[0]));
    }

    #[test]
    fn a_muted_leaf_covers_only_its_own_subjects_in_its_own_room() {
        let [den, attic]: [Room; 2] = ["den", "attic"].map(|name| name.parse().expect("a name"));
        let mut moderation = Moderation::new(&Settings::in_memory(0));
        moderation.set_muted_leaves(vec![(den.clone(), "pump".parse().expect("a nickname"))]);
        let subjects = ["pump", "pump/level", "pump2/level", "to/pump/off"];
        assert_eq!(
            subjects.map(|subject| moderation.is_of_muted_leaf(&den, subject)),
            [true, true, false, false]
        );
        assert!(!moderation.is_of_muted_leaf(&attic, "pump/level"));
    }
}
