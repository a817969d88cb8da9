//! The connections of an endpoint: which one a new stream uses, and which ones are closed.
//!
//! Once a peer has a direct connection, a periodic sweep closes its circuits when no stream uses them. A
//! check is a ping that tests whether a connection still works.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use libp2p::{Multiaddr, PeerId, core::ConnectedPoint, swarm::ConnectionId};

use crate::{
    connections::{
        checks::{Checked, Checks},
        limits::CHECK_TIMEOUT,
        pruning::{self, PeerValue},
        table::{ConnectedPeer, Connection, ConnectionTable},
    },
    protocols::Streams,
    resolved::ResolvedNames,
    scope::{self, Networks},
};

/// Interval between sweeps. The relayed connections of a direct peer are closed when two sweeps in a row find
/// no stream on them, so data that was written last has at least this long to arrive.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

// A check must find a dead direct connection before a sweep closes the relayed ones in its favour.
const _: () = assert!(2 * CHECK_TIMEOUT.as_millis() < SWEEP_INTERVAL.as_millis());

/// How a peer is connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Path {
    /// All connections lead through relays.
    Relayed,
    /// At least one connection is direct.
    Direct,
}

/// Keeps the relayed connections to a peer open until it is dropped.
pub(super) type CircuitHold = Arc<()>;

pub(super) struct Peers {
    table: ConnectionTable,
    /// The IP addresses that answered when DNS names were dialled.
    resolved: ResolvedNames,
    checks: Checks,
    /// An entry for each peer that has a relayed connection.
    circuits: HashMap<PeerId, Circuits>,
    next_sweep: Option<Instant>,
}

/// The use of the relayed connections to one peer.
#[derive(Default)]
struct Circuits {
    /// Each stream on these connections has a clone.
    hold: CircuitHold,
    /// Whether the previous sweep found the peer direct, and no stream on these connections.
    was_unused: bool,
}

impl Peers {
    pub(super) fn new(streams: &Streams, resolved: ResolvedNames) -> Self {
        Peers {
            table: ConnectionTable::default(),
            resolved,
            checks: Checks::new(streams),
            circuits: HashMap::new(),
            next_sweep: None,
        }
    }

    pub(super) fn table(&self) -> &ConnectionTable {
        &self.table
    }

    pub(super) fn path(&self, peer: PeerId) -> Option<Path> {
        let entry = self.table.peers.get(&peer)?;
        Some(if entry.is_relayed() { Path::Relayed } else { Path::Direct })
    }

    /// The connection for a new stream: one that is not being checked, then a direct one, then the youngest.
    pub(super) fn best_connection(&self, peer: PeerId) -> Option<ConnectionId> {
        let entry = self.table.peers.get(&peer)?;
        let ranked =
            entry.connections.iter().map(|(id, connection)| (connection.is_alive, entry.is_direct(*id), *id));
        ranked.max().map(|(.., id)| id)
    }

    /// Returns a hold for a new stream, if `may_carry` accepts one of the peer's relayed connections.
    pub(super) fn hold_circuits(
        &self,
        peer: PeerId,
        may_carry: impl Fn(ConnectionId) -> bool,
    ) -> Option<CircuitHold> {
        let circuits = self.circuits.get(&peer)?;
        relayed(self.table.peers.get(&peer)?).any(may_carry).then(|| circuits.hold.clone())
    }

    /// Notes a dial that the program has requested.
    pub(super) fn on_dial(&mut self, id: ConnectionId, address: Multiaddr) {
        // This cannot fail: the endpoint's limits refuse any dial for which the table has no room.
        let _ = self.table.requested_dials.insert(id, address);
    }

    /// Returns the address of a failed dial, if the program requested it.
    pub(super) fn on_dial_failure(&mut self, id: ConnectionId) -> Option<Multiaddr> {
        self.table.requested_dials.remove(&id)
    }

    pub(super) fn on_established(
        &mut self,
        peer: PeerId,
        id: ConnectionId,
        endpoint: &ConnectedPoint,
        now: Instant,
    ) {
        let address = match endpoint {
            // The remote address of an inbound circuit does not name the relay.
            ConnectedPoint::Listener { local_addr, .. } if endpoint.is_relayed() => local_addr,
            _ => endpoint.get_remote_address(),
        };
        let resolution = self.resolved.resolution(address, peer);
        let connection = Connection {
            addr: resolution.as_ref().map_or(address, |resolution| &resolution.answered).clone(),
            resolution: resolution.map(Box::new),
            boot_id: None,
            is_identified: false,
            is_alive: true,
            is_closing: false,
        };
        let entry =
            self.table.peers.entry(peer).or_insert_with(|| ConnectedPeer::new(endpoint.is_listener(), now));
        entry.is_wanted |= self.table.requested_dials.remove(&id).is_some();
        if endpoint.is_relayed() {
            self.circuits.entry(peer).or_default().was_unused = false;
            // A new circuit suggests that the peer has restarted or moved, which the transports take half a
            // minute to notice. So its direct connections count as dead until they pass a check.
            for (older, connection) in entry.connections.iter_mut() {
                if !scope::is_circuit(&connection.addr) {
                    connection.is_alive = false;
                    self.checks.request(peer, *older, None);
                }
            }
        }
        // This cannot fail: the endpoint's limits refuse any connection for which the table has no room.
        let _ = entry.connections.insert(id, connection);
        if self.circuits.contains_key(&peer) && !entry.is_relayed() {
            self.next_sweep.get_or_insert(now + SWEEP_INTERVAL);
        }
    }

    pub(super) fn on_closed(&mut self, peer: PeerId, id: ConnectionId) {
        let Some(entry) = self.table.peers.get_mut(&peer) else { return };
        entry.connections.remove(&id);
        if relayed(entry).next().is_none() {
            self.circuits.remove(&peer);
        }
        if entry.connections.is_empty() {
            self.table.peers.remove(&peer);
        }
    }

    /// Chooses the peer to disconnect when a new connection to `newcomer` exceeds the limit.
    ///
    /// Returns `None` if no IP network has more connections than the newcomer's, so that the newcomer itself
    /// has to go.
    pub(super) fn displaced_by(
        &self,
        newcomer: PeerId,
        is_relay: impl Fn(&PeerId) -> bool,
        networks: &Networks,
    ) -> Option<PeerId> {
        let relays_in_use = self.table.relays_in_use();
        let mut links = self.table.links(|peer, was_dialled| {
            let is_needed = was_dialled || is_relay(peer) || relays_in_use.contains(peer);
            if is_needed { PeerValue::Protected } else { PeerValue::Nothing }
        });
        let newcomer = links.swap_remove(links.iter().position(|link| link.peer == newcomer)?);
        pruning::displaced(&newcomer, &links, networks)
    }

    /// Waits for the result of a check, which is for [`Self::on_checked`].
    pub(super) async fn next_check(&mut self) -> Checked {
        self.checks.next().await
    }

    /// Returns the checked connection if it is dead.
    pub(super) fn on_checked(&mut self, checked: Checked) -> Option<ConnectionId> {
        let entry = self.table.peers.get_mut(&checked.peer)?;
        entry.connections.get_mut(&checked.connection)?.is_alive = checked.is_alive;
        (!checked.is_alive).then_some(checked.connection)
    }

    /// When [`Self::poll`] has something to do.
    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.next_sweep
    }

    /// Begins the requested checks, and returns the relayed connections that are no longer needed.
    pub(super) fn poll(&mut self, now: Instant) -> Vec<ConnectionId> {
        self.checks.poll();
        let mut to_close = Vec::new();
        if self.next_sweep.take_if(|due| *due <= now).is_none() {
            return to_close;
        }
        for (peer, circuits) in &mut self.circuits {
            let Some(entry) = self.table.peers.get(peer) else { continue };
            // If the only reference to the hold is the one in `circuits`, no stream has a clone.
            let is_unused = !entry.is_relayed() && Arc::strong_count(&circuits.hold) == 1;
            if is_unused && circuits.was_unused {
                to_close.extend(relayed(entry));
            }
            circuits.was_unused = is_unused;
            if !entry.is_relayed() {
                self.next_sweep = Some(now + SWEEP_INTERVAL);
            }
        }
        to_close
    }
}

/// The relayed connections to a peer.
fn relayed(entry: &ConnectedPeer) -> impl Iterator<Item = ConnectionId> {
    entry.connections.keys().copied().filter(|id| !entry.is_direct(*id))
}
