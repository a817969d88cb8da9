//! Moves a relayed connection to a better relay.
//!
//! A connection that is in use moves to a family's relay, which has no quota. A throttled one moves to any
//! relay that does not throttle it. Either end dials the new circuit, and tunnels and transfers continue on it
//! as they do after a hole punch.
//!
//! Nothing here sets a timer: a move matters only while data flows, and then the node's loop runs anyway.

use std::time::{Duration, Instant};

use libp2p::{Multiaddr, PeerId};
use warren_base::{backoff::Backoff, logs};
use warren_net::internal::{
    CircuitLimit,
    connections::table::{AGENT, ConnectionTable},
    relay::limits::THROTTLE_NOTICE_INTERVAL,
    scope,
};

use super::{Paths, limits};
use crate::{limits::PUNCHING_TIME, network::Network, peering::Connections};

/// The pauses between the attempts for one peer. The first is short, because the two ends get their
/// reservations at a relay that has restarted one after the other.
const RETRY: Backoff = Backoff { first: Duration::from_secs(2), most: Duration::from_secs(10 * 60) };

/// The latest attempt for each of a few peers, the oldest first.
#[derive(Default)]
pub(super) struct Moves(Vec<Attempt>);

struct Attempt {
    peer: PeerId,
    at: Instant,
    /// The pause before the next attempt.
    pause: Duration,
}

impl Moves {
    /// Records an attempt for a peer and returns `true`, unless it is too early for one.
    fn begin(&mut self, peer: PeerId, is_throttled: bool, now: Instant) -> bool {
        self.0.retain(|attempt| now < attempt.at + 2 * RETRY.most);
        let mut pause = RETRY.first;
        if let Some(index) = self.0.iter().position(|attempt| attempt.peer == peer) {
            let last = &self.0[index];
            let wait = if is_throttled { last.pause.min(THROTTLE_NOTICE_INTERVAL) } else { last.pause };
            if now < last.at + wait {
                return false;
            }
            pause = RETRY.after(self.0.remove(index).pause);
        } else if self.0.len() == limits::ENTRIES {
            // Further peers take turns, so that an evicted one is not dialled again at once.
            if now < self.0[0].at + THROTTLE_NOTICE_INTERVAL {
                return false;
            }
            self.0.remove(0);
        }
        self.0.push(Attempt { peer, at: now, pause });
        true
    }
}

impl Paths {
    /// Dials better circuits, and closes the throttled ones that have been replaced. `without_quota` lists the
    /// relays at which this node has no quota.
    pub fn choose_relays(
        &mut self,
        without_quota: &[PeerId],
        connections: &mut Connections,
        network: &mut dyn Network,
        now: Instant,
    ) {
        if without_quota.is_empty() && !connections.table.throttled.has_any(now) {
            return;
        }
        choose_among_connections(without_quota, &mut connections.table, network, now);
        let table = &connections.table;
        for (peer, entry) in table.peers.iter().filter(|(_, entry)| entry.is_relayed()) {
            let is_avoided = |relay: PeerId| table.throttled.is_avoided(peer, relay, now);
            let is_without_quota = |addr: &Multiaddr| {
                scope::relay_of(addr)
                    .is_some_and(|relay| without_quota.contains(&relay) && !is_avoided(relay))
            };
            let is_throttled = entry.addresses().all(|addr| table.throttled.quota(peer, addr, now).is_some());
            // A move could disturb the first hole punches, which need the relay of the first circuit.
            let prefers_other_relay = without_quota.iter().any(|relay| relay != peer && !is_avoided(*relay))
                && !entry.addresses().any(is_without_quota)
                && connections.is_leased(peer)
                && table.since(peer).is_some_and(|since| now >= since + PUNCHING_TIME);
            if !(is_throttled || prefers_other_relay) || !self.moves.begin(*peer, is_throttled, now) {
                continue;
            }
            let mut addrs = connections.addresses_of(*peer, now);
            if is_throttled {
                let is_usable = |relay: PeerId| !is_avoided(relay) && !may_cut_circuits(&relay, table);
                addrs.retain(|addr| scope::relay_of(addr).is_some_and(is_usable));
            } else {
                addrs.retain(is_without_quota);
            }
            self.dial(addrs, None, network);
        }
    }
}

/// For each peer with several connections, makes a circuit without a quota the best circuit, and closes a
/// throttled one if a newer connection works. The pruner would wait for a ping on the throttled circuit, which
/// can take minutes.
fn choose_among_connections(
    without_quota: &[PeerId],
    ConnectionTable { peers, throttled, .. }: &mut ConnectionTable,
    network: &mut dyn Network,
    now: Instant,
) {
    for (peer, entry) in peers.iter_mut().filter(|(_, entry)| entry.connections.len() > 1) {
        let preferred =
            entry.addresses().filter_map(scope::relay_of).find(|relay| without_quota.contains(relay));
        entry.preferred_relay = preferred;
        let is_throttled = |addr: &Multiaddr| throttled.quota(peer, addr, now).is_some();
        let working = entry.connections.iter().filter(|(_, connection)| {
            connection.is_identified
                && connection.is_alive
                && !connection.is_closing
                && !is_throttled(&connection.addr)
        });
        let Some(newest) = working.map(|(id, _)| *id).max() else { continue };
        for (id, connection) in entry.connections.iter_mut() {
            if *id < newest && !connection.is_closing && is_throttled(&connection.addr) {
                logs::info!("the connection to {peer} leaves the relay that throttles it");
                connection.is_closing = true;
                network.close(*id);
            }
        }
    }
}

/// Whether a connected relay may close its circuits so early that a move there gains nothing, as other
/// implementations do by default.
fn may_cut_circuits(relay: &PeerId, table: &ConnectionTable) -> bool {
    let Some(entry) = table.peers.get(relay) else { return false };
    match entry.circuit_limit {
        Some(limit) => limit != CircuitLimit::Ample,
        None => !entry.agent.as_ref().is_some_and(|agent| agent.starts_with(AGENT)),
    }
}
