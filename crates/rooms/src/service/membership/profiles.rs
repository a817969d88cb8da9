//! The profiles that members of private rooms announce: their tags, and whether they run jobs. Also this
//! node's own profile, which its announcements carry. This module takes the time as an argument.

use std::time::{Duration, Instant};

use libp2p::PeerId;
use warren_base::flat::FlatMap;
use warren_model::{Room, grantee::Grantee, limits::MEMBERS, profile::Profile};

use super::Membership;
use crate::members::Announced;

/// Minimum time between two announcements that only report a change of this node's profile.
const PROFILE_PAUSE: Duration = Duration::from_secs(1);

/// Maximum number of remembered profiles: those of two full rooms.
const PROFILES: usize = 2 * MEMBERS;

#[derive(Default)]
pub(super) struct Profiles {
    own: Profile,
    /// The latest announcement of each member, with its time.
    heard: FlatMap<PeerId, (Instant, Announced)>,
    /// The profiles that have arrived since the last call of [`Membership::take_new_profiles`].
    new: FlatMap<PeerId, Profile>,
}

impl Profiles {
    /// Records a member's announcement. `profile` is `None` if the member's warren has no `exec`.
    pub(super) fn on_announcement(&mut self, peer: PeerId, profile: Option<&[u8]>, now: Instant) {
        let announced =
            profile.map_or(Announced::NoProfile, |bytes| Announced::Profile(Profile::decode(bytes)));
        self.heard.insert(peer, (now, announced));
        if self.heard.len() > PROFILES
            && let Some((&oldest, _)) = self.heard.iter().min_by_key(|(_, (heard_at, _))| *heard_at)
        {
            self.heard.remove(&oldest);
        }
    }

    fn announced_by(&self, peer: &PeerId) -> Announced {
        self.heard.get(peer).map(|(_, announced)| announced.clone()).unwrap_or_default()
    }
}

impl Membership {
    /// Sets this node's profile, and announces it to the private rooms.
    pub fn set_profile(&mut self, profile: &Profile, now: Instant) {
        self.profiles.with(|profiles| profiles.own.clone_from(profile));
        for (room, state) in self.joined.iter_mut() {
            if self.privacy.is_private(room) {
                state.presence.announcer_mut().hurry(now, PROFILE_PAUSE);
            }
        }
    }

    /// Stores that a room has a test board, if a member has just announced that it is one or knows one. An
    /// operator could otherwise invite a guest while the board is offline.
    pub(super) fn note_board(&mut self, room: &Room, member: &PeerId, now: Instant) {
        let profile = match self.announced_by(member) {
            Announced::Profile(profile) => profile,
            _ => Profile::default(),
        };
        if (profile.permits_jobs() || profile.knows_board)
            && self.privacy.private_rooms.note_board(room)
            && let Some(state) = self.joined.get_mut(room)
        {
            // This node's latest announcement knows no board, and may still reach an owner that returns.
            state.presence.announcer_mut().hurry(now, PROFILE_PAUSE);
        }
        let access = self.private().get(room);
        let is_ephemeral =
            access.is_some_and(|access| access.is_listed_or_ephemeral(member) && !access.lists(member));
        if !is_ephemeral {
            self.profiles.with(|profiles| profiles.new.insert(*member, profile));
        }
    }

    /// Returns the profiles that members have announced since the last call, except those of ephemeral members.
    pub fn take_new_profiles(&mut self) -> FlatMap<PeerId, Profile> {
        self.profiles.get_mut().map(|profiles| std::mem::take(&mut profiles.new)).unwrap_or_default()
    }

    /// Encodes this node's profile for a private room. The peer whose job is running is named only to its own
    /// rooms.
    pub(crate) fn encode_profile(&self, room: &Room) -> Option<Vec<u8>> {
        let is_member = |peer: &PeerId| self.privacy.includes(&Grantee::Room(room.clone()), peer);
        let mut profile = self.profiles.get()?.own.clone();
        profile.knows_board = self.private().rooms_with_boards().contains(room);
        Some(profile.encode(&is_member))
    }

    /// Returns the latest profile of a member, or of this node.
    pub fn announced_by(&self, peer: &PeerId) -> Announced {
        match self.profiles.get() {
            Some(profiles) if *peer == self.local => Announced::Profile(profiles.own.clone()),
            Some(profiles) => profiles.announced_by(peer),
            None => Announced::Nothing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_table_forgets_the_member_that_was_heard_first() {
        let now = Instant::now();
        let mut profiles = Profiles::default();
        let first = PeerId::random();
        profiles.on_announcement(first, None, now);
        assert_eq!(profiles.announced_by(&first), Announced::NoProfile);
        for _ in 0..PROFILES {
            profiles.on_announcement(PeerId::random(), Some(&[]), now + PROFILE_PAUSE);
        }
        assert_eq!(profiles.announced_by(&first), Announced::Nothing);
    }
}
