//! The methods of [`PrivateRooms`] that decide who gets a room's messages although no notice lists it.
//!
//! An applicant has no key until an owner lists it. It shows its admission in the exchange of notices. A
//! member passes that on to the owners.
//!
//! The audience of a room is the peers that this node knows as members or keepers. While an expired
//! invitation still opens the room's notice, nobody else gets messages.

use libp2p::PeerId;
use warren_model::{Room, Timestamp, removed::RemovedDevices};

use super::{PrivateEvent, PrivateRooms, exchange::ShownAdmission};
use crate::{
    Access, Admission,
    access::SignedKeeperList,
    known::{KnownRoom, OwnerWait, RoomStatus},
    limits,
};

impl PrivateRooms {
    /// Returns the devices that `warren remove` has shut out of this node.
    pub fn removed(&self) -> &RemovedDevices {
        &self.removed
    }

    pub fn set_removed(&mut self, removed: RemovedDevices) {
        self.removed = removed;
    }

    /// Returns the other devices that the rosters list as removed, each with the time of its removal.
    pub fn roster_removals(&self) -> Vec<(PeerId, Timestamp)> {
        let rooms = self.rooms.iter().filter_map(|(_, known)| known.last_access());
        rooms.flat_map(Access::removals).filter(|(peer, _)| *peer != self.own.peer).collect()
    }

    /// Returns the audience of a room, or `None` if this node cannot tell who the members are.
    pub fn audience(&self, name: &Room) -> Option<Vec<PeerId>> {
        self.known(name)?.audience()
    }

    /// Returns whether an audience, or the need for one, may have changed since the last call.
    pub fn take_audience_changed(&mut self) -> bool {
        std::mem::take(&mut self.has_audience_changed)
    }

    /// Handles the admissions in an answer or a push of the peer `from`.
    pub(super) fn on_admissions(&mut self, from: &PeerId, name: &Room, shown: &[ShownAdmission]) {
        for ShownAdmission { peer, admission } in shown.iter().take(limits::APPLICANTS + 1) {
            if let (Ok(guest), Some(admission)) = (PeerId::from_bytes(peer), admission) {
                self.on_admission(from, name, &guest, admission);
            }
        }
    }

    fn on_admission(&mut self, from: &PeerId, name: &Room, guest: &PeerId, admission: &Admission) {
        let Some(access) = self.get(name) else { return };
        let is_own = guest == from;
        if !is_own && !access.lists(from) {
            return;
        }
        let Some(invitation) = access.valid_invitation(guest, admission) else { return };
        let is_removed = self.removed.has(guest);
        if is_removed && !self.removed.invitations().contains(&invitation.number()) {
            return;
        }
        if access.is_keeper() {
            if let Some(KnownRoom { status: RoomStatus::Open(access), .. }) = self.rooms.get_mut(name) {
                access.add_newcomer_at_keeper(guest, admission);
                self.has_audience_changed = true;
            }
            return;
        }
        // A removed device cannot prove its invitation in a message, since it gets no gossip.
        let may_admit = if invitation.needs_owner() || is_removed {
            access.is_owner()
        } else {
            // Other newcomers prove their invitations in their messages, unless an audience keeps those out.
            is_own && access.has_expired_invitation()
        };
        if may_admit {
            let time = Timestamp::from_ms(u64::from(self.polled_at_seconds) * 1000);
            self.admits(name, guest, Some(admission), time);
            self.needs_amendment |= self.get(name).is_some_and(Access::has_changes_to_issue);
        } else if is_own && invitation.needs_owner() {
            self.add_applicant(name, guest, admission);
        }
    }

    /// Handles the list that a member has sent to this node as a keeper.
    pub(super) fn on_keeper_list(&mut self, name: &Room, list: &SignedKeeperList) {
        if let Some(KnownRoom { status: RoomStatus::Open(access), .. }) = self.rooms.get_mut(name)
            && access.accept_keeper_list(list)
        {
            self.has_audience_changed = true;
            self.file.on_change();
        }
    }

    /// Records an applicant, and offers its admission to the connected owners if it is new.
    fn add_applicant(&mut self, name: &Room, guest: &PeerId, admission: &Admission) {
        let Some(known) = self.rooms.get_mut(name) else { return };
        let RoomStatus::Open(access) = &known.status else { return };
        if known.applicants.get(guest) == Some(admission) {
            return;
        }
        known.applicants.retain(|peer, admission| access.valid_invitation(peer, admission).is_some());
        if known.applicants.len() < limits::APPLICANTS && self.questions.has(guest) {
            known.applicants.insert(*guest, admission.clone());
            for owner in access.owners() {
                self.questions.ask(&owner, name);
            }
        }
    }

    /// Notifies the user of each room in which no owner has admitted this node yet.
    pub(super) fn report_waits_for_owners(&mut self) {
        for (name, known) in self.rooms.iter_mut() {
            if let RoomStatus::Closed(closed) = &mut known.status
                && closed.owner_wait == OwnerWait::Begun
            {
                closed.owner_wait = OwnerWait::Reported;
                self.events.push_back((name.clone(), PrivateEvent::Closed(closed.why(name))));
            }
        }
    }
}
