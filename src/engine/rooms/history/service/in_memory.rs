//! Exchanges whose streams and tasks are those of a test in virtual time.

use std::time::Instant;

use async_channel::Receiver;
use libp2p::PeerId;

use super::{Ended, Exchanges, Offer};
use crate::{base::model::Room, engine::rooms::history::link::Link, net::protocols::Caller};

/// An exchange that this node begins. It is to end when the channel closes.
pub(crate) type Begun = (Ended, Offer, Option<Link>, Receiver<()>);

impl Exchanges {
    /// From now on no streams are opened: exchanges wait for [`Self::take_begun`].
    pub(crate) fn stay_in_memory(&mut self) {
        self.held = Some(Vec::new());
    }

    pub(crate) fn take_begun(&mut self) -> Vec<Begun> {
        self.held.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// A peer opens a stream. Returns whether it keeps to the pace.
    pub(crate) fn admit(&mut self, peer: PeerId, now: Instant) -> bool {
        self.paces.admit(Caller { peer, origin: None }, now)
    }

    /// A peer has named a room. `None`: it has to try again later.
    pub(crate) fn answer(&mut self, room: Room, peer: PeerId, now: Instant) -> Option<Ended> {
        self.schedule.answer(room, peer, now)
    }
}
