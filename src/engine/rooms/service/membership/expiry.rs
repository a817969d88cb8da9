//! Keeps a wrong clock from locking out a guest, for `exclusion.rs`. An invitation that a pairing has just delivered counts as
//! new whatever the clock shows, and one that was refused as expired is tried again when the clock is corrected. Pure.

use std::time::Instant;

use libp2p::PeerId;

use crate::{
    base::{
        features,
        model::{Room, Secret, Timestamp, invitation::secret::RoomId},
    },
    engine::rooms::private::limits::PAIRED_WAIT,
};

#[derive(Default)]
pub(super) struct Expiry {
    /// The guests of the latest pairings, which may be this node, and until when their invitations count as new.
    paired: Vec<(RoomId, PeerId, Instant)>,
    /// Invitations of the configuration that have expired by this node's clock. At most one for each joined room.
    refused: Vec<(Room, Secret)>,
}

impl Expiry {
    /// A pairing has just given `guest` an invitation.
    pub(super) fn on_paired(&mut self, room: RoomId, guest: PeerId, now: Instant) {
        self.paired.retain(|(.., until)| now < *until);
        self.paired.push((room, guest, now + PAIRED_WAIT));
    }

    pub(super) fn is_paired(&self, room: &RoomId, guest: &PeerId, now: Instant) -> bool {
        features::PAIRING.is_built
            && self.paired.iter().any(|(id, peer, until)| id == room && peer == guest && now < *until)
    }

    pub(super) fn on_refused(&mut self, room: &Room, secret: &Secret) {
        self.refused.retain(|(other, _)| other != room);
        self.refused.push((room.clone(), secret.clone()));
    }

    /// Takes the refused invitations that are valid at a time, and forgets those that are no longer needed.
    pub(super) fn take_valid(
        &mut self,
        time: Timestamp,
        is_needed: &dyn Fn(&Room) -> bool,
    ) -> Vec<(Room, Secret)> {
        self.refused.retain(|(room, _)| is_needed(room));
        // A clock that shows a time before the invitation was made is wrong, too.
        let is_valid =
            |secret: &Secret| (secret.issued.into()..secret.expires().into()).contains(&(time.ms() / 1000));
        self.refused.extract_if(.., |(_, secret)| is_valid(secret)).collect()
    }
}
