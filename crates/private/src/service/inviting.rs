//! The methods of [`PrivateRooms`] that create invitations and close the expired ones.
//!
//! Invitations are listed in the room's notice. So each change here issues a new notice.

use std::time::Instant;

use libp2p::PeerId;
use warren_base::logs;
use warren_model::{
    Role, Room, Secret, Timestamp, features,
    invitation::terms::{InvitationId, Terms},
    roster_name::RosterName,
};

use super::{PrivateEvent, PrivateRooms};
use crate::{
    Change, ClockReading,
    access::NoticeBundle,
    error::PrivateError,
    invitation_id,
    known::{KnownRoom, RoomStatus},
};

impl PrivateRooms {
    /// Makes an invitation. `guest` is the `person` or `person/device` name that its holders get.
    ///
    /// If a node with the nickname `ada` invites `ada/phone`, and has no name in the room yet, it also names
    /// itself `ada`, so that both count as devices of one person.
    pub fn invite_with_terms(
        &mut self,
        name: &Room,
        role: Role,
        guest: Option<&RosterName>,
        mut terms: Terms,
        time: Timestamp,
    ) -> Result<Secret, PrivateError> {
        let access = self.owner_access(name)?;
        let own = self.own.peer;
        if !access.may_invite() {
            return Err(PrivateError::TooManyInvitations);
        }
        let mut secret = access.invitation(role, time).map_err(|e| PrivateError::Denied(e.to_string()))?;
        let names_one_device = role != Role::Keeper && guest.is_some_and(|guest| guest.device().is_some());
        // Each device that an owner's invitation admits could remove all others.
        terms.is_once |= role == Role::Owner || names_one_device;
        secret.lifetime = terms.lifetime;
        secret.needs_owner = terms.need_owner();
        let own_nick = self.known(name).and_then(|known| known.sightings.nick(&own));
        let mut own_name: Option<RosterName> = None;
        if let (Some(guest), Some(own_nick)) = (guest, own_nick)
            && guest.is_of(own_nick.as_str())
            && access.name_of(&own).is_none()
        {
            own_name = guest.person().as_str().parse().ok();
        }
        self.edit(name, time, &mut |amendment| {
            if features::MAINLINE.is_built {
                // Replace the seed with one that this node can derive again later, when it looks for the
                // invitation's holders in the mainline DHT.
                secret.seed = amendment.invitation_seed().unwrap_or(secret.seed);
            }
            if let Some(name) = &own_name {
                amendment.name(&own, name, None);
            }
            amendment.apply(&Change::Invite(secret.clone()), guest)?;
            amendment.set_terms(invitation_id(&secret)?, terms);
            Ok(())
        })?;
        Ok(secret)
    }

    /// Forgets a room's ephemeral members that are not online.
    pub fn forget_offline_ephemerals(&mut self, name: &Room, is_online: &dyn Fn(&PeerId) -> bool) {
        if let Some(KnownRoom { status: RoomStatus::Open(access), sightings, .. }) = self.rooms.get_mut(name)
        {
            for peer in &access.forget_offline_ephemerals(is_online) {
                sightings.forget(peer);
                self.has_audience_changed = true;
                // A peer that is still connected gets no messages until it has shown its admission again.
                if access.has_expired_invitation() {
                    self.questions.ask(peer, name);
                }
            }
        }
    }

    /// Ends the membership of those whose ephemeral invitation has expired. Returns the rooms in which a
    /// corrected clock has made such an invitation valid again. `read_clock` is called only for rooms that
    /// have open invitations.
    pub fn review_expiries(&mut self, read_clock: &dyn Fn() -> ClockReading, now: Instant) -> Vec<Room> {
        let mut revived_rooms = Vec::new();
        self.next_expiry = None;
        for (name, KnownRoom { status, sightings, .. }) in self.rooms.iter_mut() {
            let RoomStatus::Open(access) = status else { continue };
            if !access.has_expiries() {
                continue;
            }
            let (review, expired) = access.review_expiries(read_clock());
            for peer in &expired {
                sightings.forget(peer);
            }
            if review.has_changed {
                self.file.on_change();
                self.events.push_back((name.clone(), PrivateEvent::Changed));
                self.has_audience_changed = true;
                // The answers show which unlisted peers belong to the audience.
                self.questions.ask_all(name, None, |peer| access.lists(peer));
            }
            self.has_invitation_ended |= review.has_ended;
            if review.has_resumed {
                revived_rooms.push(name.clone());
            }
            let expires_at = review.next_expiry_in.map(|time_left| now + time_left);
            self.next_expiry = self.next_expiry.into_iter().chain(expires_at).min();
        }
        revived_rooms
    }

    /// Shortens the invitations that an owner has made while its clock was ahead, which could otherwise stay
    /// open for years. `time` must come from a clock that NTP or a neighbour has confirmed.
    pub fn shorten_invitations(&mut self, time: Timestamp) {
        for name in self.rooms.names_of(&|known| known.is_joined && known.is_confirmed) {
            if let Some(notice) = self.get(&name).and_then(|access| access.shorten_invitations(time))
                && let Some(event) =
                    self.update(&name, NoticeBundle { notice: &notice, ..NoticeBundle::default() })
            {
                self.on_update(&name, event, None);
            }
        }
    }

    /// Gives an open invitation the latest possible expiry, for use while this node's clock is wrong. Once
    /// the clock is known to be right, [`Self::shorten_invitations`] gives it a proper one.
    pub fn prolong_invitation(&mut self, name: &Room, id: InvitationId, time: Timestamp) {
        if let Some(notice) = self.get(name).and_then(|access| access.prolong_invitation(id, time))
            && let Some(event) =
                self.update(name, NoticeBundle { notice: &notice, ..NoticeBundle::default() })
        {
            self.on_update(name, event, None);
        }
    }

    /// Closes the invitations that have ended since the last poll. A lifetime may be a few
    /// seconds, so this does not wait for [`Self::tidy`].
    ///
    /// This node first waits until a peer has confirmed that its room key is current. A sole owner need not
    /// wait, since nobody else can have issued a later notice.
    pub(super) fn close_ended_invitations(&mut self, time: Timestamp) {
        if !std::mem::take(&mut self.has_invitation_ended) {
            return;
        }
        let has_invitation_to_close = |known: &KnownRoom| {
            let Some(access) = known.access() else { return false };
            if !access.has_expired_invitation() {
                return false;
            }
            let is_other_owner = |peer: &_| *peer != self.own.peer && access.is_other_owner(peer);
            access.may_amend(&self.own.peer)
                && (known.is_confirmed || !access.listed().iter().any(is_other_owner))
        };
        for name in self.rooms.names_of(&has_invitation_to_close) {
            if let Err(refusal) = self.amend(&name, &Change::Tidy, time) {
                logs::warn!("an expired invitation to '{name}' cannot be closed: {refusal}");
            }
        }
    }
}
