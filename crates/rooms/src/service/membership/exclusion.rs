//! The methods of `Membership` that decide who may write in a private room. The code that receives messages
//! asks for each one whether the room admits its author. The code that sends asks whether this node itself is
//! excluded. The reasons for that are also reported as faults.

use std::time::{Duration, Instant};

use libp2p::PeerId;
use warren_base::faults::{FaultList, Kind, faults};
use warren_model::{Room, Secret, event::Event, features};
use warren_private::{Admission, ClockReading, Hold, limits};

use super::Membership;
use crate::service::clocks::Clocks;

/// Why this node does not write in a room that it can read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Exclusion {
    /// This node's invitation has expired before an owner listed the node.
    Expired,
    /// This node was an ephemeral member, and its invitation has expired.
    EphemeralExpired,
    /// The roster has no free entry.
    Full,
    /// The room is on hold: writing is unsafe for now, as during a dispute between owners.
    Held(Hold),
}

impl Exclusion {
    /// Returns the explanation for the user.
    pub fn why(self, room: &Room) -> String {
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
                "nothing is sent in '{room}', and its members have no permissions here, since two owners claim the room and one \
                 may be a thief; use 'warren recover' with the recovery code, or move to a new room"
            ),
            Exclusion::Held(Hold::CodeDispute) => format!(
                "nothing is sent in '{room}', and its members have no permissions here, since its recovery code was replaced \
                 twice and one of the new codes may be a thief's; to end this dispute, join with a new invitation from an \
                 owner whom you trust, while that owner is online"
            ),
            Exclusion::Expired => format!(
                "the invitation to '{room}' expired, and no owner has listed this node; ask for a new one, or set \
                 the clock if it is wrong"
            ),
            Exclusion::EphemeralExpired => format!(
                "the ephemeral invitation to '{room}' has expired, so this node is no longer a member and has no permissions \
                 there; join with a new invitation, or set the clock if it is wrong"
            ),
            Exclusion::Full => format!(
                "the private room '{room}' is full with {} members, and does not admit this node; ask an owner to \
                 remove a member",
                limits::PRIVATE_MEMBERS
            ),
        }
    }
}

impl Membership {
    /// Whether an author may write in a room. `admission` is the proof of an invitation that its message
    /// carries.
    pub fn admits(
        &mut self,
        room: &Room,
        author: &PeerId,
        admission: Option<&Admission>,
        clocks: &Clocks,
    ) -> bool {
        if !self.privacy.private_rooms.has(room) {
            return true;
        }
        let time =
            self.admissions.time_for_guest(self.privacy.private_rooms.get(room), author, admission, clocks);
        self.privacy.private_rooms.admits(room, author, admission, time)
    }

    /// Whether this node is in a private room whose owners have yet to list it.
    pub fn is_newcomer(&self) -> bool {
        self.room_names().iter().filter(|room| self.privacy.is_confidential(room)).any(|room| {
            match self.privacy.private_rooms.get(room) {
                Some(access) => !access.lists(&self.local) && !access.is_ephemeral(),
                // The room is still closed, so this node waits to be let in, unless it has been refused.
                None => self.privacy.private_rooms.why_refused(room).is_none(),
            }
        })
    }

    /// Returns why this node may not write in a room, or `None` if the room admits this node, is public, or
    /// is closed.
    pub fn exclusion(&self, room: &Room, clocks: &Clocks) -> Option<Exclusion> {
        if let Some(hold) = self.privacy.private_rooms.hold(room) {
            return Some(Exclusion::Held(hold));
        }
        let access = self.privacy.private_rooms.get(room).filter(|access| access.awaits_listing())?;
        if access.has_invitation_expired(self.admissions.time_as_guest(access.id(), clocks)) {
            Some(if access.is_ephemeral() { Exclusion::EphemeralExpired } else { Exclusion::Expired })
        } else {
            (!access.is_ephemeral() && access.lists_maximum()).then_some(Exclusion::Full)
        }
    }

    /// Whether an online owner may lift an exclusion in a moment. Only then does an outgoing message wait
    /// instead of being refused, since a waiting message blocks sending in all rooms.
    pub(crate) fn may_end_soon(&self, room: &Room, clocks: &Clocks) -> bool {
        self.joined.get(room).is_some_and(|state| state.own_status.has_recent_hold(clocks.now()))
    }

    /// Acts on changes of this node's own status in a private room. The user is notified when a hold begins.
    /// If the node has moved to another invitation, it announces itself at once, so that members know of the
    /// new invitation before the old one expires.
    pub(super) fn review_own_status(&mut self, room: &Room, now: Instant) {
        let Some(state) = self.joined.get_mut(room) else { return };
        let hold = self.privacy.private_rooms.hold(room);
        let has_begun = state.own_status.set_held(hold.is_some(), now);
        if has_begun && let Some(hold) = hold {
            self.outlet.event_bus().emit(Event::Problem(Exclusion::Held(hold).why(room)));
        }
        let invitation = self.privacy.private_rooms.get(room).and_then(|access| access.own_invitation());
        let has_moved = state.own_status.set_invitation(invitation);
        if has_moved {
            state.presence.announcer_mut().hurry(now, Duration::ZERO);
        }
    }

    /// Reports the active faults of the joined rooms and of the clock.
    pub fn review_faults(&self, clocks: &Clocks, faults: &FaultList) {
        let mut closed = Vec::new();
        let mut full = Vec::new();
        let mut unverified_keys = Vec::new();
        for room in self.room_names() {
            if let Some(access) =
                self.privacy.private_rooms.get(room).filter(|access| access.doubts_recovery_key())
            {
                unverified_keys
                    .push((room.to_string(), describe_unverified_key(room, access.recovery_key().is_some())));
            }
            if self.privacy.is_keyless(room) || self.privacy.private_rooms.why_refused(room).is_some() {
                closed.push((room.to_string(), self.privacy.why_closed(room).to_string()));
            } else if let Some(exclusion) = self.exclusion(room, clocks) {
                let list = match exclusion {
                    Exclusion::Expired | Exclusion::EphemeralExpired | Exclusion::Held(_) => &mut closed,
                    Exclusion::Full => &mut full,
                };
                list.push((room.to_string(), exclusion.why(room)));
            } else if self
                .privacy
                .private_rooms
                .get(room)
                .is_some_and(|access| access.is_full_with_open_invitations())
            {
                let why = format!(
                    "the private room '{room}' is full with {} members, so its invitations admit nobody; remove a \
                     member, or revoke them",
                    limits::PRIVATE_MEMBERS
                );
                full.push((room.to_string(), why));
            }
        }
        faults!(faults, Kind::RoomClosed).shown_in_chat(self.outlet.is_read_by_person()).set_all(closed);
        faults!(faults, Kind::RoomFull).set_all(full);
        faults!(faults, Kind::RecoveryKey).set_all(unverified_keys);
        let advice = |what| {
            format!(
                "the clock of this machine {what}; invitations, browsers and the mainline DHT need the right date"
            )
        };
        faults!(faults, Kind::Clock).set(&"system clock", clocks.hybrid().fault().map(advice));
    }

    /// Takes the invitations that were refused as expired, and are worth another try now.
    pub(crate) fn take_revived_invitations(&mut self, clocks: &Clocks) -> Vec<(Room, Secret)> {
        let is_needed =
            |room: &Room| self.joined.contains_key(room) && self.privacy.private_rooms.get(room).is_none();
        self.admissions.take_valid(clocks.time(), &is_needed)
    }

    /// Removes the holders of ephemeral invitations that have expired.
    pub fn review_expiries(&mut self, clocks: &Clocks) {
        if !features::PRIVATE.is_built {
            return;
        }
        let read_clock = || ClockReading {
            time: clocks.time(),
            latest: clocks.hybrid().now(),
            is_confirmed: clocks.hybrid().is_confirmed(),
            steady: clocks.steady(),
        };
        for room in self.privacy.private_rooms.review_expiries(&read_clock, clocks.now()) {
            // A corrected clock has made an invitation valid again. This node has forgotten its holders, and
            // learns of them only from their next messages.
            if let Some(presence) = self.presence_mut(&room) {
                presence.ask_all_members(clocks.now());
            }
        }
    }
}

/// Describes the fault of a room whose recovery key is not verified. `is_sealed` is set if the notice
/// contains the room's key, encrypted so that the holder of the unverified key can read it.
fn describe_unverified_key(room: &Room, is_sealed: bool) -> String {
    let harm = if is_sealed {
        "a stranger may be able to read the room"
    } else {
        "the code does not open the room on a new machine"
    };
    format!(
        "the key of the recovery code of '{room}' cannot be verified, so {harm}; to repair that, use 'warren recover \
         {room} --new-code' on the machine of an owner"
    )
}
