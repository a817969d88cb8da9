//! Chooses the time against which invitations to private rooms are checked, for `Membership`.
//!
//! A wrong clock must not lock out a guest, the holder of an invitation. A pairing can deliver an invitation.
//! Such an invitation therefore counts as new for a while, whatever the clock shows. And an invitation that
//! was refused as expired is tried again when the clock is corrected.

use std::time::{Duration, Instant};

use libp2p::PeerId;
use warren_model::{Room, Secret, Timestamp, features, invitation::secret::RoomId};
use warren_private::{Access, Admission};

use crate::service::clocks::Clocks;

/// How long an invitation that the pairing of two nodes delivers counts as new, whatever the clocks say. An
/// owner lists the guest within seconds.
const PAIRED_WAIT: Duration = Duration::from_secs(2 * 60);

/// The invitations for which this node does not simply trust its clock.
pub struct Admissions {
    local: PeerId,
    /// The guests of the latest pairings, which may include this node.
    paired: Vec<PairedGuest>,
    /// Invitations from the configuration that have expired by this node's clock. Each joined room has at
    /// most one.
    refused_as_expired: Vec<(Room, Secret)>,
}

/// A peer to which a pairing has given an invitation to a room.
struct PairedGuest {
    room: RoomId,
    guest: PeerId,
    /// Until when the invitation counts as new.
    until: Instant,
}

impl Admissions {
    pub(super) fn new(local: PeerId) -> Self {
        Admissions { local, paired: Vec::new(), refused_as_expired: Vec::new() }
    }

    /// Records that a pairing has just given `guest` an invitation.
    pub fn on_paired(&mut self, room: RoomId, guest: PeerId, now: Instant) {
        self.paired.retain(|paired| now < paired.until);
        self.paired.push(PairedGuest { room, guest, until: now + PAIRED_WAIT });
    }

    /// Returns the time against which this node checks its own invitation. Just after a pairing that time is
    /// 0, so that no invitation has expired.
    pub(crate) fn time_as_guest(&self, room: &RoomId, clocks: &Clocks) -> Timestamp {
        if self.is_recently_paired(room, &self.local, clocks.now()) {
            Timestamp::default()
        } else {
            clocks.time()
        }
    }

    /// Returns the time against which a peer's invitation is checked. `proof` shows that invitation.
    ///
    /// The time comes from the hybrid clock, which does not go back when the system clock loses its time.
    /// Just after a pairing it is 0, unless the invitation makes the guest an owner.
    pub(super) fn time_for_guest(
        &self,
        access: Option<&Access>,
        guest: &PeerId,
        proof: Option<&Admission>,
        clocks: &Clocks,
    ) -> Timestamp {
        if let Some(access) = access
            && let Some(proof) = proof
            && self.is_recently_paired(access.id(), guest, clocks.now())
            && !access.is_for_owner(proof)
        {
            return Timestamp::default();
        }
        clocks.hybrid().now()
    }

    /// Remembers an invitation that was refused as expired, in place of the room's earlier one. It is tried
    /// again if the clock is set back.
    pub fn on_refused(&mut self, room: &Room, secret: &Secret) {
        if features::PRIVATE.is_built {
            self.refused_as_expired.retain(|(other, _)| other != room);
            self.refused_as_expired.push((room.clone(), secret.clone()));
        }
    }

    /// Takes the refused invitations that are valid at `time`. Also forgets those for whose room `is_needed`
    /// returns `false`.
    pub(super) fn take_valid(
        &mut self,
        time: Timestamp,
        is_needed: &dyn Fn(&Room) -> bool,
    ) -> Vec<(Room, Secret)> {
        self.refused_as_expired.retain(|(room, _)| is_needed(room));
        // A clock that shows a time before the invitation was made is wrong, too.
        let seconds = time.ms() / 1000;
        let is_valid = |secret: &Secret| (secret.issued.into()..secret.expires().into()).contains(&seconds);
        self.refused_as_expired.extract_if(.., |(_, secret)| is_valid(secret)).collect()
    }

    /// Whether a pairing has given `guest` an invitation to the room so recently that it still counts as new.
    fn is_recently_paired(&self, room: &RoomId, guest: &PeerId, now: Instant) -> bool {
        features::PAIRING.is_built
            && self
                .paired
                .iter()
                .any(|paired| paired.room == *room && paired.guest == *guest && now < paired.until)
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use warren_model::Role;

    use super::*;
    use crate::{Settings, clock::PersistentClock};

    const ROOM: RoomId = [1; 16];

    const ISSUED: u32 = 1_790_000_000;

    fn at(seconds: u32) -> Timestamp {
        Timestamp::from_ms(u64::from(seconds) * 1000)
    }

    /// Returns the admissions of a node that has refused an invitation, and that invitation.
    fn with_refused() -> (Admissions, Room, Secret) {
        let room = "den".parse().expect("a name");
        let secret = Secret::new(Role::Member, ISSUED, ROOM, [2; 16], b"owner");
        let mut admissions = Admissions::new(PeerId::random());
        admissions.on_refused(&room, &secret);
        (admissions, room, secret)
    }

    #[test]
    fn a_pairing_suspends_the_clock_briefly_and_only_for_its_guest_and_room() {
        let now = Instant::now();
        let mut clocks = Clocks::new(PersistentClock::from_settings(&Settings::in_memory(0)), 0, now);
        clocks.set(SystemTime::now(), now);
        assert_ne!(clocks.time(), Timestamp::default());
        let local = PeerId::random();
        let mut admissions = Admissions::new(local);

        admissions.on_paired(ROOM, PeerId::random(), now);
        assert_eq!(admissions.time_as_guest(&ROOM, &clocks), clocks.time());
        admissions.on_paired(ROOM, local, now);
        assert_eq!(admissions.time_as_guest(&ROOM, &clocks), Timestamp::default());
        assert_eq!(admissions.time_as_guest(&[9; 16], &clocks), clocks.time());
        clocks.set(SystemTime::now() + PAIRED_WAIT, now + PAIRED_WAIT);
        assert_eq!(admissions.time_as_guest(&ROOM, &clocks), clocks.time());
    }

    #[test]
    fn a_refused_invitation_returns_once_when_the_clock_is_within_its_lifetime() {
        let (mut admissions, room, secret) = with_refused();
        for wrong in [ISSUED - 1, secret.expires()] {
            assert!(admissions.take_valid(at(wrong), &|_| true).is_empty());
        }
        assert_eq!(admissions.take_valid(at(ISSUED), &|_| true), [(room, secret)]);
        assert!(admissions.take_valid(at(ISSUED), &|_| true).is_empty());
    }

    #[test]
    fn a_refused_invitation_is_forgotten_when_its_room_no_longer_needs_it() {
        let (mut admissions, _, secret) = with_refused();
        admissions.take_valid(at(secret.expires()), &|_| false);
        assert!(admissions.take_valid(at(ISSUED), &|_| true).is_empty());
    }
}
