//! Starts the attempts at direct connections again when this node or a peer is in another network.
//!
//! The node that has moved initiates. Its peer only has to respond, although it may still hold a dead direct
//! connection, or have backed the node off after a punch that failed in the former network. Without UDP, the node
//! cannot learn its new address by STUN, and the peer initiates when the node has replaced their circuit.

use std::{net::IpAddr, time::Instant};

use libp2p::{Multiaddr, PeerId};
use warren_base::rate_limit::Bucket;

use super::{Attempts, DcutrRole, HolePunch, limits};
use crate::{connections::table::ConnectionTable, scope};

#[derive(Default)]
pub(super) struct Moves {
    /// When STUN has last found a new public address. Other moves do not count, since UDP may be blocked: a TCP
    /// dial of the peer's saved address may then be under way, which suits only the responder's role.
    moved_at: Option<Instant>,
    /// The token bucket for [`limits::PUNCH_PARDONS`].
    pardons: Option<Bucket>,
}

impl Moves {
    pub(super) fn is_recent(&self, now: Instant) -> bool {
        self.moved_at.is_some_and(|at| now < at + limits::DCUTR_MOVE_LASTS)
    }
}

impl Attempts {
    /// Forgets the attempts so far, and schedules a first one.
    fn restart(&mut self, due: Instant) {
        // The dials under way still count for the metrics.
        let dials = std::mem::take(&mut self.dials);
        // A peer that has initiated dials in any case. Over TCP, its dial must not meet one in the same role.
        let agreement = self.agreement.filter(|(_, role)| *role == DcutrRole::Responder);
        *self = Attempts { due: Some(due), dials, agreement, ..Attempts::default() };
    }
}

impl HolePunch {
    /// Handles a change of this machine's addresses or routes. STUN has to be asked for a new verdict.
    pub(crate) fn on_moved(&mut self, now: Instant) {
        self.restart(now + limits::DCUTR_AFTER_MOVE);
    }

    /// Handles a new public IPv4 address, which STUN has just reported.
    pub(crate) fn on_other_public_address(&mut self, ip: IpAddr, now: Instant) {
        let is_former = |other: IpAddr| other.is_ipv4() && scope::is_public(other) && other != ip;
        self.observed.retain(|addr| !scope::ip_of(addr).is_some_and(is_former));
        self.moves.moved_at = Some(now);
        self.restart(now);
    }

    /// Handles the close of a connection that leaves the kind of path as it is. A relayed peer that has replaced
    /// its circuit may have moved, so the attempts begin as they would have if the old one had closed first.
    pub fn on_other_closed(&mut self, peer: &PeerId, now: Instant) {
        if let Some(attempts) = self.relayed.get_mut(peer)
            && attempts.is_inbound
            && attempts.dialled_at.is_none_or(|at| now >= at + limits::DCUTR_MOVE_LASTS)
        {
            attempts.restart(now);
        }
    }

    fn restart(&mut self, due: Instant) {
        self.udp.forget_network();
        self.relayed.values_mut().for_each(|attempts| attempts.restart(due));
    }

    /// Notes the addresses that a peer has sent in an agreement. A new one ends the backoff of UDP punches.
    pub(super) fn on_peer_addresses(&mut self, peer: PeerId, addrs: &[Multiaddr], now: Instant) {
        let Some(attempts) = self.relayed.get_mut(&peer) else { return };
        let ips: Vec<IpAddr> = addrs.iter().filter_map(scope::ip_of).take(limits::DCUTR_ADDRESSES).collect();
        let has_moved = ips.iter().any(|ip| !attempts.peer_ips.contains(ip));
        attempts.peer_ips = ips;
        if has_moved
            && self.udp.backed_off_until(&peer, now).is_some()
            && limits::PUNCH_PARDONS.admit(&mut self.moves.pardons, now)
        {
            self.udp.end_backoff(&peer);
        }
    }
}

/// Whether a peer may need a direct connection: it has none, or a circuit has been made since, which shows that
/// one end doubts it.
pub(super) fn has_fallen_back(peer: &PeerId, table: &ConnectionTable) -> bool {
    let Some(entry) = table.peers.get(peer) else { return false };
    // Connection IDs increase.
    entry.connections.keys().max().is_some_and(|newest| !entry.is_direct(*newest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        outcomes::Uncounted,
        protocols::{Streams, streams::Behaviour},
    };

    #[test]
    fn the_attempts_begin_again_once_when_the_peer_has_replaced_its_circuit() {
        let streams = Streams::new(Behaviour::default().control(), Default::default());
        let peer = PeerId::random();
        let start = Instant::now();
        let moved_at = start + limits::DCUTR_MOVE_LASTS;
        let late = start + 10 * limits::DCUTR_MOVE_LASTS;
        for (is_inbound, now, due) in
            [(true, moved_at, moved_at), (false, moved_at, late), (true, start, late)]
        {
            let mut punch = HolePunch::new(&streams, None);
            let failed =
                Attempts { count: 3, dialled_at: Some(start), due: Some(late), ..Attempts::default() };
            punch.relayed.insert(peer, failed);
            punch.on_connected(peer, false, is_inbound, now, &mut Uncounted);
            punch.on_other_closed(&peer, now);
            punch.on_other_closed(&peer, now + limits::DCUTR_RETRY);
            assert_eq!(punch.next_timeout(), Some(due));
        }
    }
}
