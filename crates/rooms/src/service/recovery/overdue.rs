//! Reaches the members that are online, but have not confirmed readings which are about to expire elsewhere. In a
//! large room most members are no neighbours, so they would neither confirm readings nor get those that only their
//! author still has.

use libp2p::PeerId;
use warren_base::flat::FlatMap;
use warren_history::schedule::delay;
use warren_model::{Room, features};
use warren_net::internal::protocols::{Lease, Streams};

use crate::service::shared::Shared;

/// Maximum number of overdue members that are dialled at a time. Even if each takes a whole round of ten minutes,
/// a full room takes less than half of the default of `--keep`.
const MAX_LEASES: usize = 4;

/// The connections that this node wants only to compare histories.
pub(crate) struct OverdueMembers {
    streams: Streams,
    leases: FlatMap<PeerId, Lease>,
}

impl OverdueMembers {
    pub(super) fn new(streams: &Streams) -> Self {
        OverdueMembers { streams: streams.clone(), leases: FlatMap::default() }
    }

    /// Compares histories with a member that has announced itself, if it is overdue. A member that has to be
    /// dialled for that is then compared with like any new neighbour.
    pub(crate) fn on_announced(&mut self, room: &Room, peer: PeerId, shared: &mut Shared) {
        if !shared.log.is_overdue(room, &peer, &shared.membership, &shared.clocks) {
            return;
        }
        let Some(state) = shared.membership.joined().get(room).filter(|state| !state.is_sender(&peer)) else {
            return;
        };
        if state.members().is_neighbour(&peer) {
            shared.exchanges.request(room, peer, shared.clocks.now() + delay());
        } else if features::HAS_LEASES && self.leases.len() < MAX_LEASES && !self.leases.contains_key(&peer) {
            self.leases.insert(peer, self.streams.lease(peer));
        }
    }

    pub(super) fn on_exchanged(&mut self, room: &Room, peer: &PeerId, shared: &Shared) {
        if !shared.log.is_overdue(room, peer, &shared.membership, &shared.clocks) {
            self.leases.remove(peer);
        }
    }

    /// Gives other members their turn, since some may be out of reach.
    pub(super) fn release_all(&mut self) {
        self.leases = FlatMap::default();
    }
}
