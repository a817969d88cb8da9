//! Decides when connections are checked: after sleep, after a change of the network, and while they carry messages.

use std::time::Instant;

use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};

use super::{Connections, Network, dialer::one_circuit_each};
use crate::{discovery::scope, limits};

impl Connections {
    /// This machine has slept, or the program was stopped. Peers have given its connections up, and its router the mappings.
    pub fn on_wake(&mut self, now: Instant) {
        self.has_slept = true;
        self.schedule_check(now);
    }

    /// Packets leave by another uplink. QUIC connections to relays and public peers follow with the first ping. The NAT of
    /// any other peer does not admit the new address, so neighbours are dialled again without waiting for the checks.
    pub fn on_other_uplink(&mut self, network: &mut dyn Network, now: Instant) {
        (self.has_slept, self.check_due) = (true, Some(now));
        self.bootstraps.hurry(now);
        let mesh = network.mesh();
        let is_outside = |ip: std::net::IpAddr| ip.is_ipv4() && scope::is_public(ip);
        for (peer, entry) in &self.table.peers {
            if !mesh.contains(peer)
                || !entry.connections.values().any(|one| scope::ip_of(&one.addr).is_some_and(is_outside))
            {
                continue;
            }
            let mut addrs = self.book.dialable(*peer);
            one_circuit_each(&mut addrs, &self.table);
            addrs.truncate(limits::DIAL_ADDRESSES);
            self.hearsay.limit(&mut addrs, |addr| self.book.is_confirmed(*peer, addr), now);
            // Otherwise the peer is dialled as a candidate, after its check has failed.
            let _ = network
                .dial(DialOpts::peer_id(*peer).addresses(addrs).condition(PeerCondition::Always).build());
        }
    }

    /// Addresses and routes change one after the other.
    pub(super) fn schedule_check(&mut self, now: Instant) {
        let earliest = self.checked.map_or(now, |checked| checked + limits::CHECK_PAUSE);
        self.check_due.get_or_insert(earliest.max(now + limits::CHECK_SETTLE));
    }

    /// Checks all connections if this machine has slept, or has other addresses or gateways than before.
    pub(super) fn check_all(&mut self, now: Instant) {
        if self.check_due.take_if(|due| *due <= now).is_none() {
            return;
        }
        let has_slept = std::mem::take(&mut self.has_slept);
        if !self.network.is_different() && !has_slept {
            return;
        }
        self.checked = Some(now);
        for (peer, entry) in &mut self.table.peers {
            entry.connections.values_mut().for_each(|connection| connection.is_alive = false);
            self.checks.request_all(*peer, entry);
        }
    }

    /// Checks the connections that carry the messages of this node, `sent` so far, now and then while there are new ones.
    pub(super) fn check_mesh(&mut self, sent: u32, network: &dyn Network, now: Instant) {
        if sent == self.talk.sent {
            return;
        }
        let due = self.talk.checked.map_or(now, |checked| checked + limits::TALK_CHECK);
        self.talk.due = (now < due).then_some(due);
        if self.talk.due.is_some() {
            return;
        }
        (self.talk.sent, self.talk.checked) = (sent, Some(now));
        for peer in network.mesh() {
            if let Some(entry) = self.table.peers.get(&peer) {
                self.checks.request_all(peer, entry);
            }
        }
    }

    /// Checks the bootstrap peers and relays that are connected, since somebody asks for their state.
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
