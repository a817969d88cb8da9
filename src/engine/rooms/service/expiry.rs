//! The time by which invitations expire, where a clock may be wrong. In doubt an invitation has expired, unless a pairing has
//! just shown that it is new.

use std::time::Instant;

use libp2p::PeerId;

use super::{Context, Rooms};
use crate::{
    base::{
        features, logs,
        model::{Room, Secret, Timestamp, invitation::secret::RoomId},
    },
    engine::rooms::private::{Admission, limits::PAIRED_WAIT},
};

#[derive(Default)]
pub(super) struct Expiry {
    /// The guests of the latest pairings, which may be this node, and until when their invitations count as new.
    paired: Vec<(RoomId, PeerId, Instant)>,
    /// Invitations of the configuration that have expired by this node's clock. At most one for each joined room.
    refused: Vec<(Room, Secret)>,
}

impl Rooms {
    /// A pairing has just given a peer an invitation to a room of this node.
    pub(crate) fn on_guest_paired(&mut self, room: &Room, guest: PeerId) {
        if let Some(access) = self.privacy.keys.get(room) {
            self.on_paired(*access.id(), guest);
        }
    }

    /// A pairing has just given `guest` an invitation.
    pub(crate) fn on_paired(&mut self, room: RoomId, guest: PeerId) {
        self.privacy.expiry.paired.retain(|(.., until)| self.now < *until);
        self.privacy.expiry.paired.push((room, guest, self.now + PAIRED_WAIT));
    }

    /// Takes an invitation that has expired once more if the clock is set back.
    pub(crate) fn retry_when_clock_is_set(&mut self, room: &Room, secret: &Secret) {
        if features::PRIVATE.is_built {
            self.privacy.expiry.refused.retain(|(other, _)| other != room);
            self.privacy.expiry.refused.push((room.clone(), secret.clone()));
        }
    }

    pub(super) fn retry_invitations(&mut self, cx: &mut Context<'_>) {
        if !features::PRIVATE.is_built {
            return;
        }
        for (room, secret) in std::mem::take(&mut self.privacy.expiry.refused) {
            if !self.joined.contains_key(&room) || self.privacy.keys.get(&room).is_some() {
                continue;
            }
            // A clock that shows a time before the invitation was made is wrong, too.
            let seconds = self.clock.time().ms() / 1000;
            if !(secret.issued.into()..secret.expires().into()).contains(&seconds) {
                self.privacy.expiry.refused.push((room, secret));
            } else if let Err(refusal) = self.accept_secret(&room, &secret, cx) {
                logs::warn!("'{room}' stays closed: {refusal}");
            }
        }
    }

    /// Has owners list newcomers, and end or shorten invitations.
    pub(super) fn tidy_private(&mut self) {
        self.privacy.keys.tidy(self.clock.time());
        if features::PRIVATE.is_built && self.clock.is_confirmed() {
            self.privacy.keys.shorten_invitations(self.clock.time());
        }
    }

    /// The time by which this node judges its own invitation to a room.
    pub(super) fn time_as_guest(&self, room: &RoomId) -> Timestamp {
        if self.is_paired(room, &self.local) { Timestamp::default() } else { self.clock.time() }
    }

    /// The time by which it judges that of a peer. Timestamps do not go back with a clock that has lost its time.
    pub(super) fn time_for_guest(&self, room: &Room, guest: &PeerId, proof: Option<&Admission>) -> Timestamp {
        match self.privacy.keys.get(room).zip(proof) {
            Some((access, proof)) if self.is_paired(access.id(), guest) && !access.is_for_owner(proof) => {
                Timestamp::default()
            }
            _ => self.clock.now(),
        }
    }

    fn is_paired(&self, room: &RoomId, guest: &PeerId) -> bool {
        let mut paired = self.privacy.expiry.paired.iter();
        features::PAIRING.is_built
            && paired.any(|(id, peer, until)| id == room && peer == guest && self.now < *until)
    }
}
