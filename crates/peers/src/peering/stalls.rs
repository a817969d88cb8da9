//! Replaces a direct QUIC connection that has stalled, as it does when either end gets another public address.
//!
//! Silence alone proves nothing, since the link may be slow, or down for a moment. So the peer is dialled through
//! its relays, and the stalled connection is closed only if it is still silent once a newer one works. Hole
//! punching then makes the path direct again.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use libp2p::{PeerId, swarm::ConnectionId};
use warren_base::logs;
use warren_net::internal::{
    connections::table::{ConnectedPeer, Connection},
    relay::limits::RELAY_BURST_PER_PEER,
    scope,
};

use super::{Connections, Network, is_direct_name, liveness::redial};

/// Maximum number of stalls that are handled at a time. Further connections are left to their timeouts.
const STALLS: usize = 7;

/// Maximum number of dials for one stall. The first may only reveal that the connection to the relay is dead, too.
const STALL_DIALS: u8 = 4;

/// Minimum interval between those dials. A lost relay is dialled again within this time.
const STALL_DIAL_PAUSE: Duration = Duration::from_secs(1);

/// How long a stalled connection may still answer once a newer one works, in addition to two round trips. Both
/// may have waited for the end of the same outage.
const LAST_CHANCE: Duration = Duration::from_millis(500);

// A relay's rate limit must allow all these dials.
const _: () = assert!(STALLS * (STALL_DIALS as usize) < RELAY_BURST_PER_PEER as usize);

#[derive(Default)]
pub(super) struct Stalls(Vec<Stall>);

struct Stall {
    peer: PeerId,
    connection: ConnectionId,
    /// The transport clears this flag when a packet arrives.
    is_lasting: Arc<AtomicBool>,
    dials_left: u8,
    step: Step,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    DialAt(Instant),
    /// This dial began at this time.
    Dialing(ConnectionId, Instant),
    /// Only the peer may still make a newer connection.
    Waiting,
    CloseAt(Instant),
}

impl Stalls {
    pub(super) fn has(&self, peer: &PeerId) -> bool {
        self.0.iter().any(|stall| stall.peer == *peer)
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        let due = |stall: &Stall| match stall.step {
            Step::DialAt(at) | Step::CloseAt(at) => Some(at),
            Step::Dialing(..) | Step::Waiting => None,
        };
        self.0.iter().filter_map(due).min()
    }

    pub(super) fn on_dial_failure(&mut self, id: ConnectionId) {
        for stall in &mut self.0 {
            if let Step::Dialing(dial, since) = stall.step
                && dial == id
            {
                stall.step = Step::DialAt(since + STALL_DIAL_PAUSE);
            }
        }
    }
}

/// Whether only a stall may show that a connection is dead, and not a late check. That holds for a direct QUIC
/// connection beside a newer circuit, since a link that has merely become slow causes such a circuit, too.
pub(super) fn is_judged_by_stalls(entry: &ConnectedPeer, id: ConnectionId) -> bool {
    let is_newer_circuit = |other: &ConnectionId| *other > id && !entry.is_direct(*other);
    entry.connections.get(&id).is_some_and(Connection::is_direct_quic)
        && entry.connections.keys().any(is_newer_circuit)
}

impl Connections {
    /// Handles the transport's report that a connection to a peer has stalled.
    pub fn on_stall(
        &mut self,
        peer: PeerId,
        is_lasting: Arc<AtomicBool>,
        network: &dyn Network,
        now: Instant,
    ) {
        let is_in_use = self.is_leased(&peer) || network.protocols().mesh_peers().contains(&peer);
        let Some(entry) = self.table.peers.get_mut(&peer) else { return };
        if (!is_in_use && entry.connections.len() == 1) || self.stalls.0.len() == STALLS {
            return;
        }
        // The report does not name the connection. Of several, the oldest is the most likely to be dead.
        let is_handled = |id: ConnectionId| self.stalls.0.iter().any(|stall| stall.connection == id);
        let suspects = entry
            .connections
            .iter()
            .filter(|(id, connection)| connection.is_direct_quic() && !is_handled(**id));
        let Some(connection) = suspects.map(|(id, _)| *id).min() else { return };
        // A newer connection has to answer now. It may be left from an earlier stall of a peer that is only busy.
        let mut dial_at = now;
        for (id, newer) in entry.connections.iter_mut().filter(|(id, _)| **id > connection) {
            newer.is_alive = false;
            self.checks.request(peer, *id, entry.rtt);
            dial_at = now + STALL_DIAL_PAUSE;
        }
        let step = if is_in_use { Step::DialAt(dial_at) } else { Step::Waiting };
        self.stalls.0.push(Stall { peer, connection, is_lasting, dials_left: STALL_DIALS, step });
    }

    /// Advances each stall, and forgets those that are over.
    pub(super) fn poll_stalls(&mut self, network: &mut dyn Network, now: Instant) {
        let mut stalls = std::mem::take(&mut self.stalls.0);
        let oldest = stalls.first().map(|stall| stall.connection);
        stalls.retain_mut(|stall| self.advance_stall(stall, Some(stall.connection) == oldest, network, now));
        self.stalls.0 = stalls;
    }

    /// Dials this node's relays again by their DNS names. A relay in the peer's home has got a new public address
    /// together with the peer. If the older connection still works, the pruner closes one of the two.
    fn redial_named_relays(&self, network: &mut dyn Network) {
        for (relay, entry) in &self.table.peers {
            if self.is_own_relay(relay, entry, network)
                && entry.connections.len() == 1
                && let Some(addr) = entry.dialled.as_ref().filter(|addr| is_direct_name(addr))
            {
                redial(*relay, vec![addr.clone()], network);
            }
        }
    }

    /// Takes the step that is due, and returns whether another one follows. `is_oldest` is set for the one stall
    /// that also does what all of them need.
    fn advance_stall(
        &mut self,
        stall: &mut Stall,
        is_oldest: bool,
        network: &mut dyn Network,
        now: Instant,
    ) -> bool {
        let peer = stall.peer;
        let Some(entry) = self.table.peers.get(&peer) else { return false };
        let is_over = !stall.is_lasting.load(Relaxed) || !entry.connections.contains_key(&stall.connection);
        // While CPU time is short, an answer is late rather than lost, and a handshake would make that worse.
        if self.is_strained || is_over {
            return false;
        }
        // Connection IDs increase.
        let has_successor = entry
            .connections
            .iter()
            .any(|(id, other)| *id > stall.connection && other.is_identified && other.is_alive);
        match stall.step {
            Step::CloseAt(at) if at <= now => {
                if has_successor {
                    self.close_dead(peer, stall.connection, network);
                }
                return false;
            }
            Step::CloseAt(_) => {}
            _ if has_successor => {
                stall.step = Step::CloseAt(now + LAST_CHANCE + 2 * entry.rtt.unwrap_or_default())
            }
            Step::DialAt(_) if stall.dials_left == 0 => stall.step = Step::Waiting,
            Step::DialAt(at) if at <= now => {
                if stall.dials_left == STALL_DIALS {
                    self.network_news.is_address_in_doubt = true;
                    if is_oldest {
                        self.redial_named_relays(network);
                    }
                }
                stall.dials_left -= 1;
                stall.step = Step::DialAt(now + STALL_DIAL_PAUSE);
                let mut addrs = self.addresses_of(peer, now);
                addrs.retain(scope::is_circuit);
                if !addrs.is_empty()
                    && let Some(dial) = redial(peer, addrs, network)
                {
                    logs::debug!("the connection to {peer} has stalled: trying its relays");
                    stall.step = Step::Dialing(dial, now);
                }
            }
            Step::DialAt(_) | Step::Dialing(..) | Step::Waiting => {}
        }
        true
    }
}
