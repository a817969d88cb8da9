//! Decides when connections are checked: after sleep, after a change of the network, and while they carry messages.

use std::time::{Duration, Instant};

use libp2p::{
    Multiaddr, PeerId, ping,
    swarm::{
        ConnectionId,
        dial_opts::{DialOpts, PeerCondition},
    },
};

use super::{Connections, Network, dialer::one_circuit_each, limits};
use crate::{
    base::logs,
    net::{connections::limits::DIAL_ADDRESSES, gossip::link, scope},
};

/// A connection to a relay has moved to another uplink. A relay attests only the address at which a connection began, which
/// the handshake has validated, so a new connection replaces it.
pub(super) struct Replacement {
    relay: PeerId,
    old: ConnectionId,
    /// `None`: it is established, and the old one is closing.
    new: Option<ConnectionId>,
}

fn is_outside(ip: std::net::IpAddr) -> bool {
    ip.is_ipv4() && scope::is_public(ip)
}

/// Dials a peer even if it is connected or being dialled.
fn redial(peer: PeerId, addrs: Vec<Multiaddr>, network: &mut dyn Network) -> Option<ConnectionId> {
    let opts = DialOpts::peer_id(peer).addresses(addrs).condition(PeerCondition::Always).build();
    let id = opts.connection_id();
    network.dial(opts).ok().map(|()| id)
}

impl Connections {
    /// This machine has slept, or the program was stopped. Peers have given its connections up, and its router the mappings.
    pub fn on_wake(&mut self, now: Instant) {
        self.has_slept = true;
        self.schedule_check(now);
    }

    /// Packets leave by another uplink. QUIC connections to relays and public peers follow with the first ping. The NAT of
    /// any other peer does not admit the new address, so neighbours are dialled again without waiting for the checks.
    pub fn on_other_uplink(&mut self, network: &mut dyn Network, now: Instant) {
        self.has_slept = true;
        self.check_due = Some(now);
        self.bootstraps.hurry(now);
        self.replacements.clear();
        // Their circuits survive the move, and would not survive a replacement.
        let busy = self.table.relays_in_use();
        for (relay, entry) in &self.table.peers {
            if entry.is_relay
                && (self.bootstraps.has(relay) || network.is_relay_in_use(relay))
                && !busy.contains(relay)
                && let Some(old) = entry.best()
                && let Some(addr) = entry.connections.get(&old).map(|connection| &connection.addr)
                && scope::is_quic(addr)
                && scope::next_hop(addr).is_none_or(is_outside)
                && let Some(new) = redial(*relay, vec![addr.clone()], network)
            {
                self.replacements.push(Replacement { relay: *relay, old, new: Some(new) });
            }
        }
        self.dial_neighbours(None, network, now);
    }

    /// Closes a moved connection as soon as the new one is there. Left to the pruner, it would take the circuits along that
    /// carry messages and punches by then.
    pub(super) fn poll_replacements(&mut self, network: &mut dyn Network, now: Instant) {
        for mut one in std::mem::take(&mut self.replacements) {
            let Some(entry) = self.table.peers.get(&one.relay) else { continue };
            if entry.connections.contains_key(&one.old) {
                if one.new.take_if(|new| entry.connections.contains_key(new)).is_some() {
                    network.close(one.old);
                }
                self.replacements.push(one);
            } else if one.new.is_none() {
                self.dial_neighbours(Some(one.relay), network, now);
                // These dials have lost their circuits, and would wait until their other addresses time out.
                for dial in self.dialing.values().filter(|dial| !self.table.has(&dial.peer)) {
                    if let Some(addr) =
                        dial.addrs.iter().find(|addr| scope::relay_of(addr) == Some(one.relay))
                    {
                        redial(dial.peer, vec![addr.clone()], network);
                    }
                }
            }
        }
    }

    /// Dials the neighbours whose connections the change of uplink concerns; only through `relay`, if there is one.
    fn dial_neighbours(&mut self, relay: Option<PeerId>, network: &mut dyn Network, now: Instant) {
        let mesh = network.mesh();
        for (peer, entry) in &self.table.peers {
            if !mesh.contains(peer)
                || !entry.connections.values().any(|one| scope::ip_of(&one.addr).is_some_and(is_outside))
            {
                continue;
            }
            let mut addrs = self.book.dialable(*peer);
            addrs.retain(|addr| relay.is_none() || scope::relay_of(addr) == relay);
            one_circuit_each(&mut addrs, &self.table);
            addrs.truncate(DIAL_ADDRESSES);
            self.hearsay.limit(&mut addrs, |addr| self.book.is_confirmed(*peer, addr), now);
            // Otherwise the peer is dialled as a candidate, after its check has failed.
            if !addrs.is_empty() {
                redial(*peer, addrs, network);
            }
        }
    }

    /// Returns the round-trip time.
    pub fn on_ping(&mut self, event: ping::Event, network: &mut dyn Network) -> Option<Duration> {
        let ping::Event { peer, connection, result } = event;
        match result {
            Ok(rtt) => {
                if let Some(entry) = self.table.peers.get_mut(&peer) {
                    entry.rtt = Some(rtt);
                }
                return Some(rtt);
            }
            // Then only QUIC detects a peer that hangs. The transport detects a dead link.
            Err(ping::Failure::Unsupported) => logs::debug!("{peer} does not answer pings"),
            // It waited for the CPU, or behind what fills a slow link.
            Err(_) if self.is_strained || network.is_taking(&peer, connection) => {}
            Err(e) => {
                logs::info!("{peer} does not answer, closing the connection: {e}");
                network.close(connection);
            }
        }
        None
    }

    /// Addresses and routes change one after the other.
    pub(super) fn schedule_check(&mut self, now: Instant) {
        let earliest = self.checked.map_or(now, |checked| checked + limits::CHECK_PAUSE);
        self.check_due.get_or_insert(earliest.max(now + limits::CHECK_SETTLE));
    }

    /// Checks all connections if this machine has slept, or has other addresses or gateways than before. A change of inner
    /// addresses concerns only the peers nearby.
    pub(super) fn check_all(&mut self, now: Instant) {
        if self.check_due.take_if(|due| *due <= now).is_none() {
            return;
        }
        let has_slept = std::mem::take(&mut self.has_slept);
        if !self.network.is_different() && !has_slept {
            return;
        }
        self.checked = Some(now);
        let has_moved = self.network.has_moved() || has_slept;
        let is_nearby = |addr: &Multiaddr| scope::next_hop(addr).is_some_and(scope::is_local);
        for (peer, entry) in
            self.table.peers.iter_mut().filter(|(_, entry)| has_moved || entry.addresses().any(is_nearby))
        {
            entry.connections.values_mut().for_each(|connection| connection.is_alive = false);
            self.checks.request_all(*peer, entry);
        }
    }

    /// Checks the connections that carry the messages of this node, `sent` so far, now and then while there are new ones.
    pub(super) fn check_mesh(&mut self, sent: u32, network: &mut dyn Network, now: Instant) {
        if link::IS_BUILT && self.talk.has_asked {
            if self.talk.due.take_if(|due| *due <= now).is_none() {
                return;
            }
            self.talk.has_asked = false;
            for peer in network.take_silent() {
                if let Some(entry) = self.table.peers.get(&peer) {
                    self.checks.request_late(peer, entry, limits::TALK_ANSWER);
                }
            }
        }
        if sent == self.talk.sent {
            return;
        }
        let due = self.talk.checked.map_or(now, |checked| checked + limits::TALK_CHECK);
        self.talk.due = (now < due).then_some(due);
        if self.talk.due.is_some() {
            return;
        }
        self.talk.sent = sent;
        self.talk.checked = Some(now);
        for peer in network.mesh() {
            if let Some(entry) = self.table.peers.get(&peer).filter(|_| !network.is_heard(&peer)) {
                // An answer does not say which of several connections work.
                if link::IS_BUILT && entry.connections.len() == 1 && network.ask(peer) {
                    self.talk.has_asked = true;
                    self.talk.due = Some(now + limits::TALK_ANSWER);
                } else {
                    self.checks.request_all(peer, entry);
                }
            }
        }
    }

    /// Checks the bootstrap peers and relays that are connected, since a user asks for their state.
    pub fn check_named(&mut self, network: &dyn Network, now: Instant) {
        if self.named_due.is_some_and(|due| now < due) {
            return;
        }
        self.named_due = Some(now + limits::NAMED_CHECK);
        for (peer, entry) in &self.table.peers {
            if self.bootstraps.has(peer) || network.is_relay_in_use(peer) {
                self.checks.request_all(*peer, entry);
            }
        }
    }

    /// Pings the peers that take messages from this node, behind what was sent to them.
    pub fn follow_messages(&mut self, network: &dyn Network) {
        for peer in network.mesh() {
            if let Some(entry) = self.table.peers.get(&peer) {
                self.checks.follow(peer, entry);
            }
        }
        self.checks.poll();
    }

    /// Whether there is a result for each of these pings, and of other checks.
    pub fn is_checked(&mut self) -> bool {
        self.checks.poll();
        self.checks.is_done()
    }
}
