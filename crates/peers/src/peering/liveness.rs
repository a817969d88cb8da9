//! Decides when the connection manager checks connections by pinging them: after sleep, after a change of the
//! network, and while they carry this node's messages.
//!
//! It also replaces connections when this machine switches to another uplink, or gets another public address.

use std::time::{Duration, Instant};

use libp2p::{
    Multiaddr, PeerId, ping,
    swarm::{
        ConnectionId,
        dial_opts::{DialOpts, PeerCondition},
    },
};
use warren_base::logs;
use warren_gossip::internal::link;
use warren_net::internal::{
    connections::{
        limits::{CHECK_TIMEOUT, DIAL_ADDRESSES},
        table::ConnectedPeer,
    },
    scope,
};

use super::{Connections, Network, dialer::one_circuit_each};
use crate::limits;

/// How long a check waits for a sign of life on the gossip stream before it sends a ping, which costs 650
/// bytes. This is longer than a round trip over a mobile network. The ping's timeout is shortened by this
/// time, so a dead link is noticed just as soon.
const MESH_ANSWER_TIMEOUT: Duration = Duration::from_millis(500);

/// A connection to a relay that has migrated to another uplink, and the new connection that replaces it. A
/// new connection is needed because a relay tells other peers only the address at which a connection began,
/// since the handshake has validated that address.
pub(super) struct Replacement {
    relay: PeerId,
    old: ConnectionId,
    /// The new connection while it is being dialled. `None` once it is established and the old one is
    /// closing.
    new: Option<ConnectionId>,
}

/// Whether an address is a public IPv4 address, which a change of uplink affects.
fn is_public_ipv4(ip: std::net::IpAddr) -> bool {
    ip.is_ipv4() && scope::is_public(ip)
}

/// Dials a peer even if it is connected or being dialled.
pub(super) fn redial(peer: PeerId, addrs: Vec<Multiaddr>, network: &mut dyn Network) -> Option<ConnectionId> {
    let opts = DialOpts::peer_id(peer).addresses(addrs).condition(PeerCondition::Always).build();
    let id = opts.connection_id();
    network.dial(opts).ok().map(|()| id)
}

impl Connections {
    /// Schedules a check of all connections, because this machine has slept or the program was stopped. Peers
    /// may have dropped its connections, and its router the NAT mappings.
    pub fn on_wake(&mut self, now: Instant) {
        self.is_check_forced = true;
        self.schedule_check(now);
    }

    /// Whether a peer is a relay that this node is configured with, or uses.
    pub(super) fn is_own_relay(&self, peer: &PeerId, entry: &ConnectedPeer, network: &dyn Network) -> bool {
        entry.is_relay && (self.bootstraps.has(peer) || network.protocols().is_relay_in_use(peer))
    }

    /// Handles a new public address, which STUN has found.
    ///
    /// A relay attests only the addresses at which connections began, so each relay gets a further connection.
    /// The older one stays as long as it may carry circuits, and the pruner then closes it.
    pub fn on_other_public_address(&mut self, network: &mut dyn Network, now: Instant) {
        self.bootstraps.hurry(now);
        for (peer, entry) in &self.table.peers {
            // A QUIC connection that is dead shows that by stalling, but one over TCP does not.
            for (id, connection) in entry.connections.iter() {
                if !scope::is_quic(&connection.addr)
                    && scope::ip_of(&connection.addr).is_some_and(is_public_ipv4)
                {
                    self.checks.request(*peer, *id, entry.rtt);
                }
            }
            let is_being_replaced = self.replacements.iter().any(|replacement| replacement.relay == *peer);
            let Some(addr) = entry.dialled.clone() else { continue };
            if !self.is_own_relay(peer, entry, network) || is_being_replaced || scope::is_circuit(&addr) {
                continue;
            }
            // Make room, or a few moves with a lasting circuit would use up the connections to one peer. That
            // circuit is most likely on the oldest one.
            let oldest = entry.connections.keys().min().copied();
            for id in
                entry.connections.keys().filter(|id| Some(**id) != oldest && entry.connections.len() > 2)
            {
                network.close(*id);
            }
            redial(*peer, vec![addr], network);
        }
    }

    /// Handles a switch to another uplink.
    ///
    /// QUIC connections to relays and public peers migrate with the first ping. The NAT of any other peer
    /// does not admit the new address, so neighbours are dialled again without waiting for the checks.
    pub fn on_other_uplink(&mut self, network: &mut dyn Network, now: Instant) {
        self.is_check_forced = true;
        self.full_check_due = Some(now);
        self.bootstraps.hurry(now);
        self.replacements.clear();
        // Skip the relays that carry circuits, which survive the migration but would not survive a
        // replacement.
        let relays_with_circuits = self.table.relays_in_use();
        for (relay, entry) in &self.table.peers {
            if !self.is_own_relay(relay, entry, network) || relays_with_circuits.contains(relay) {
                continue;
            }
            let Some(old) = entry.best() else { continue };
            let Some(connection) = entry.connections.get(&old) else { continue };
            let addr = &connection.addr;
            let will_migrate = scope::is_quic(addr) && scope::next_hop(addr).is_none_or(is_public_ipv4);
            if will_migrate && let Some(new) = redial(*relay, vec![addr.clone()], network) {
                self.replacements.push(Replacement { relay: *relay, old, new: Some(new) });
            }
        }
        self.dial_neighbours(None, network, now);
    }

    /// Closes a migrated connection as soon as its replacement is established. If the pruner closed it later,
    /// that would also close the circuits that carry messages and hole punches by then.
    pub(super) fn poll_replacements(&mut self, network: &mut dyn Network, now: Instant) {
        for mut replacement in std::mem::take(&mut self.replacements) {
            let Some(entry) = self.table.peers.get(&replacement.relay) else { continue };
            if entry.connections.contains_key(&replacement.old) {
                if replacement.new.take_if(|new| entry.connections.contains_key(new)).is_some() {
                    network.close(replacement.old);
                }
                self.replacements.push(replacement);
            } else if replacement.new.is_none() {
                // The old connection has closed, and with it the circuits that it carried.
                self.dial_neighbours(Some(replacement.relay), network, now);
                // These dials have lost their circuits, and would wait until their other addresses time out.
                for dial in self.dialing.values().filter(|dial| !self.table.has(&dial.peer)) {
                    if let Some(addr) =
                        dial.addrs.iter().find(|addr| scope::relay_of(addr) == Some(replacement.relay))
                    {
                        redial(dial.peer, vec![addr.clone()], network);
                    }
                }
            }
        }
    }

    /// Redials the mesh neighbours that are affected by the change of uplink, only through `relay` if that is
    /// given.
    fn dial_neighbours(&mut self, relay: Option<PeerId>, network: &mut dyn Network, now: Instant) {
        let mesh = network.protocols().mesh_peers();
        for (peer, entry) in &self.table.peers {
            let is_affected = |addr: &Multiaddr| scope::ip_of(addr).is_some_and(is_public_ipv4);
            if !mesh.contains(peer) || !entry.addresses().any(is_affected) {
                continue;
            }
            let mut addrs = self.book.dialable(*peer);
            addrs.retain(|addr| relay.is_none() || scope::relay_of(addr) == relay);
            one_circuit_each(&mut addrs, &self.table);
            addrs.truncate(DIAL_ADDRESSES);
            self.hearsay.limit(&mut addrs, |addr| self.book.is_confirmed(*peer, addr), now);
            // A peer without a usable address is dialled later, as a candidate, once its check has failed.
            if !addrs.is_empty() {
                redial(*peer, addrs, network);
            }
        }
    }

    /// Handles the result of a regular ping, and returns the round-trip time if it has succeeded.
    pub fn on_ping(
        &mut self,
        event: ping::Event,
        network: &mut dyn Network,
        now: Instant,
    ) -> Option<Duration> {
        let ping::Event { peer, connection, result } = event;
        match result {
            Ok(rtt) => {
                if let Some(entry) = self.table.peers.get_mut(&peer) {
                    entry.rtt = Some(rtt);
                }
                return Some(rtt);
            }
            // Without pings, a peer whose program hangs is detected only over QUIC. Every transport still
            // detects a dead link.
            Err(ping::Failure::Unsupported) => logs::debug!("{peer} does not answer pings"),
            Err(_) if self.is_busy(&peer, connection, network, now) => {}
            Err(e) => {
                logs::info!("{peer} does not answer, closing the connection: {e}");
                network.close(connection);
            }
        }
        None
    }

    /// Whether a late ping does not show that a connection is dead. A ping waits for the CPU, and behind the data
    /// that fills a slow link. While that data moves, or any bytes arrive, the connection is alive.
    pub(super) fn is_busy(
        &self,
        peer: &PeerId,
        id: ConnectionId,
        network: &dyn Network,
        now: Instant,
    ) -> bool {
        let connection = self.table.peers.get(peer).and_then(|entry| entry.connections.get(&id));
        let is_heard = connection.is_some_and(|connection| match &self.carriers {
            Some(carriers) if connection.is_direct_quic() => carriers.hears(peer, CHECK_TIMEOUT, now),
            _ => self.arrivals.hears(id, CHECK_TIMEOUT, now),
        });
        is_heard || self.is_strained || network.protocols().is_taking(peer, id)
    }

    /// Schedules a check of all connections after a short delay, since addresses and routes change one after
    /// the other.
    pub(super) fn schedule_check(&mut self, now: Instant) {
        let earliest = self.last_full_check_at.map_or(now, |last_check| last_check + limits::CHECK_PAUSE);
        self.full_check_due.get_or_insert(earliest.max(now + limits::CHECK_SETTLE));
    }

    /// Checks all connections if that is due and this machine has slept, or has other addresses or gateways
    /// than before. If the change does not affect other networks, only the peers on local networks are
    /// checked.
    pub(super) fn check_all(&mut self, now: Instant) {
        if self.full_check_due.take_if(|due| *due <= now).is_none() {
            return;
        }
        let is_check_forced = std::mem::take(&mut self.is_check_forced);
        if !self.network_watch.is_different() && !is_check_forced {
            return;
        }
        self.last_full_check_at = Some(now);
        let affects_other_networks = self.network_watch.has_moved() || is_check_forced;
        if affects_other_networks && self.network_watch.is_online() {
            // Dials have failed in the former network, or while there was none.
            self.bootstraps.hurry(now);
            self.end_back_offs(&|_| true, now);
            self.network_news.has_moved = true;
        }
        let is_on_local_network = |addr: &Multiaddr| scope::next_hop(addr).is_some_and(scope::is_local);
        for (peer, entry) in &mut self.table.peers {
            if !affects_other_networks && !entry.addresses().any(is_on_local_network) {
                continue;
            }
            for connection in entry.connections.values_mut() {
                connection.is_alive = false;
            }
            self.checks.request_all(*peer, entry);
        }
    }

    /// Periodically checks the connections that carry this node's messages, as long as it sends new ones.
    /// `sent_count` is the number of messages so far.
    pub(super) fn check_mesh(&mut self, sent_count: u32, network: &mut dyn Network, now: Instant) {
        // The check has two steps. Peers are first asked for a sign of life on the gossip stream, at the end
        // of this function. After `MESH_ANSWER_TIMEOUT`, this block pings those that have stayed silent.
        if link::IS_BUILT && self.mesh_check.awaits_answers {
            if self.mesh_check.due.take_if(|due| *due <= now).is_none() {
                return;
            }
            self.mesh_check.awaits_answers = false;
            for peer in network.protocols_mut().take_silent() {
                if let Some(entry) = self.table.peers.get(&peer) {
                    self.checks.request_late(peer, entry, MESH_ANSWER_TIMEOUT);
                }
            }
        }
        if sent_count == self.mesh_check.sent_count {
            return;
        }
        let due = self.mesh_check.checked_at.map_or(now, |last_check| last_check + limits::TALK_CHECK);
        if now < due {
            self.mesh_check.due = Some(due);
            return;
        }
        self.mesh_check.due = None;
        self.mesh_check.sent_count = sent_count;
        self.mesh_check.checked_at = Some(now);
        for peer in network.protocols().mesh_peers() {
            if let Some(entry) = self.table.peers.get(&peer)
                && !network.protocols().is_heard(&peer)
            {
                // An answer does not say which of several connections work.
                if link::IS_BUILT && entry.connections.len() == 1 && network.protocols_mut().ask(peer) {
                    self.mesh_check.awaits_answers = true;
                    self.mesh_check.due = Some(now + MESH_ANSWER_TIMEOUT);
                } else {
                    self.checks.request_all(peer, entry);
                }
            }
        }
    }

    /// Checks the connected bootstrap peers and relays, because a user asks for their state.
    pub fn check_named(&mut self, network: &dyn Network, now: Instant) {
        if self.next_host_check.is_some_and(|due| now < due) {
            return;
        }
        self.next_host_check = Some(now + limits::NAMED_CHECK);
        for (peer, entry) in &self.table.peers {
            if self.bootstraps.has(peer) || network.protocols().is_relay_in_use(peer) {
                self.checks.request_all(*peer, entry);
            }
        }
    }

    /// Pings the mesh peers, with each ping queued behind the messages that were sent to that peer.
    pub fn follow_messages(&mut self, network: &dyn Network) {
        for peer in network.protocols().mesh_peers() {
            if let Some(entry) = self.table.peers.get(&peer) {
                self.checks.follow(peer, entry);
            }
        }
        self.checks.poll();
    }

    /// Whether the pings of [`Self::follow_messages`] and all other checks have finished.
    pub fn is_checked(&mut self) -> bool {
        self.checks.poll();
        self.checks.is_done()
    }
}
