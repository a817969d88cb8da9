//! Private rooms that do not admit this node, or that can admit nobody more.

use super::Rooms;
use crate::{
    base::{
        faults::{Kind, faults},
        model::Room,
    },
    engine::{
        api::Event,
        rooms::private::{Hold, limits},
    },
    net::gossip::limits::PUBLISH_PATIENCE,
};

/// Why this node does not write in a room that it can read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Exclusion {
    Expired,
    Full,
    /// Only the places of removed members are free. Members that run 0.2 or 0.3 count those as taken.
    AwaitsOwner,
    Held(Hold),
}

impl Exclusion {
    /// The sentence for people.
    pub(super) fn why(self, room: &Room) -> String {
        match self {
            Exclusion::Held(Hold::Removal) => format!(
                "nothing is sent in '{room}', since a removed device has the room's present key; an owner has to be online \
                 to change it"
            ),
            Exclusion::Held(Hold::Succession) => format!(
                "nothing is sent in '{room}', since an owner was removed and this node has yet to get the new key; connect to \
                 another member, or use 'warren recover'"
            ),
            Exclusion::Held(Hold::Dispute) => format!(
                "nothing is sent in '{room}', and its members have no rights here, since two owners claim the room and one \
                 may be a thief; use 'warren recover' with the recovery code, or move to a new room"
            ),
            Exclusion::Held(Hold::CodeDispute) => format!(
                "nothing is sent in '{room}', and its members have no rights here, since its recovery code was replaced \
                 twice and one of the new codes may be a thief's; to end this dispute, join with a new invitation from an \
                 owner whom you trust, while that owner is online"
            ),
            Exclusion::Expired => format!(
                "the invitation to '{room}' expired before an owner admitted this node; ask for a new one, or set \
                 the clock if it is wrong"
            ),
            Exclusion::Full => format!(
                "the private room '{room}' is full with {} members, and does not admit this node; ask an owner to \
                 remove a member",
                limits::PRIVATE_MEMBERS
            ),
            Exclusion::AwaitsOwner => format!(
                "the private room '{room}' was full, and this node waits for the place of a removed member; an owner \
                 with warren 0.4 or later has to be online"
            ),
        }
    }
}

/// The fault of a room whose recovery key is not verified. `is_sealed`: the notice has the room's key for that key.
fn why_doubted(room: &Room, is_sealed: bool) -> String {
    let harm = match is_sealed {
        true => "a stranger may be able to read the room",
        false => "the code does not open the room on a new machine",
    };
    format!(
        "the key of the recovery code of '{room}' cannot be verified, so {harm}; to repair that, use 'warren recover \
         {room} --new-code' on the machine of an owner"
    )
}

impl Rooms {
    /// `None`: the room admits this node, is public, or is closed.
    pub(super) fn exclusion(&self, room: &Room) -> Option<Exclusion> {
        if let Some(hold) = self.privacy.keys.hold(room) {
            return Some(Exclusion::Held(hold));
        }
        let access = self.privacy.keys.get(room).filter(|access| access.awaits_listing())?;
        let (present, removed) = access.entries();
        if access.has_invitation_expired(self.time_as_guest(access.id())) {
            Some(Exclusion::Expired)
        } else if present >= limits::PRIVATE_MEMBERS {
            Some(Exclusion::Full)
        } else {
            (present + removed >= limits::PRIVATE_MEMBERS).then_some(Exclusion::AwaitsOwner)
        }
    }

    /// Whether an owner that is online may end an exclusion in a moment. A message that waits for that holds up all rooms.
    pub(super) fn may_end_soon(&self, room: &Room, exclusion: Exclusion) -> bool {
        let held = self.joined.get(room).and_then(|state| state.held);
        exclusion == Exclusion::AwaitsOwner || held.is_some_and(|since| self.now < since + PUBLISH_PATIENCE)
    }

    /// Tells the user when a hold begins.
    pub(super) fn review_hold(&mut self, room: &Room) {
        let (Some(state), hold) = (self.joined.get_mut(room), self.privacy.keys.hold(room)) else { return };
        if let Some(hold) = hold.filter(|_| state.held.is_none()) {
            self.outlet.faces().emit(Event::Problem(Exclusion::Held(hold).why(room)));
        }
        state.held = hold.map(|_| state.held.unwrap_or(self.now));
    }

    /// Whether a room was joined or left, or has a new notice, since the last call.
    pub(crate) fn take_unreviewed(&mut self) -> bool {
        std::mem::take(&mut self.privacy.is_unreviewed)
    }

    /// Reports the standing faults of the joined rooms, and of the clock.
    pub(crate) fn review_faults(&self) {
        let (mut closed, mut full, mut doubted) = (Vec::new(), Vec::new(), Vec::new());
        for room in self.order() {
            if let Some(access) = self.privacy.keys.get(room).filter(|access| access.doubts_recovery_key()) {
                doubted.push((room.to_string(), why_doubted(room, access.recovery_key().is_some())));
            }
            if self.is_keyless(room) || self.privacy.keys.why_refused(room).is_some() {
                closed.push((room.to_string(), self.privacy.why_closed(room).to_string()));
            } else if let Some(exclusion) = self.exclusion(room) {
                let list = if matches!(exclusion, Exclusion::Expired | Exclusion::Held(_)) {
                    &mut closed
                } else {
                    &mut full
                };
                list.push((room.to_string(), exclusion.why(room)));
            } else if self.privacy.keys.get(room).is_some_and(|access| access.invites_in_vain()) {
                let why = format!(
                    "the private room '{room}' is full with {} members, so its invitations admit nobody; remove a \
                     member, or revoke them",
                    limits::PRIVATE_MEMBERS
                );
                full.push((room.to_string(), why));
            }
        }
        faults!(Kind::RoomClosed).shown(self.outlet.is_read_by_person()).set_all(closed);
        faults!(Kind::RoomFull).set_all(full);
        faults!(Kind::RecoveryKey).set_all(doubted);
        let advice = |what| {
            format!(
                "the clock of this machine {what}; invitations, browsers and the mainline DHT need the right date"
            )
        };
        faults!(Kind::Clock).set(&"system clock", self.clock.fault().map(advice));
    }
}
