//! The dials of the connection manager: of bootstrap peers, of addresses that a frontend names, and of
//! candidates at the addresses in the address book. This module also records failed dials, which determine
//! the back-offs.

use std::time::Instant;

use libp2p::{
    Multiaddr, PeerId,
    swarm::{
        ConnectionId, DialError,
        dial_opts::{DialOpts, PeerCondition},
    },
};
use warren_base::{flat::FlatSet, logs};
use warren_model::{Room, features, room_members::RoomMembers};
use warren_net::internal::{
    connections::{
        address_book::Source,
        dial_error::{describe, has_failed_in_handshake, host_error, other_peer},
        limits,
        table::{ConnectionTable, PendingPeer},
    },
    scope,
};

use super::{Connections, Dial, Network, View, expected::ExpectedBecause, peer_of_addrs};
use crate::limits::STRAINED_DIALS;

impl Connections {
    /// Dials an address that a frontend named.
    ///
    /// # Errors
    /// Why it cannot be dialled, in a sentence.
    pub fn dial(&mut self, addr: Multiaddr, network: &mut dyn Network) -> Result<(), String> {
        let opts = dial_opts(std::slice::from_ref(&addr));
        let id = opts.connection_id();
        match network.dial(opts) {
            Ok(()) => {
                // The insertion cannot fail: the swarm has no more dials under way than `requested_dials` has
                // room for.
                let _ = self.table.requested_dials.insert(id, addr);
                Ok(())
            }
            // The peer is connected already.
            Err(DialError::DialPeerConditionFalse(_)) => {
                let peer = peer_of_addrs(std::slice::from_ref(&addr));
                if let Some(connected) = peer.and_then(|peer| self.table.peers.get_mut(&peer)) {
                    connected.is_wanted = true;
                }
                Ok(())
            }
            Err(e) => Err(describe(&e)),
        }
    }

    /// Returns the peers that are being dialled, have just answered a dial, or have yet to identify
    /// themselves.
    pub fn pending_peers(&self, now: Instant) -> Vec<PendingPeer> {
        let mut pending = Vec::new();
        let bootstrap_peers = self.bootstraps.dials().filter_map(|(_, addrs)| peer_of_addrs(addrs));
        // A dial may go on although the peer has connected by another way.
        for peer in bootstrap_peers.chain(self.dialing.values().map(|dial| dial.peer)) {
            if !self.table.has(&peer) {
                pending.push(PendingPeer {
                    peer,
                    is_online: false,
                    hurried_at: self.expected.hurried_at(&peer),
                });
            }
        }
        for peer in self
            .expected
            .with_reason(ExpectedBecause::FailedHandshake, now)
            .filter(|peer| !self.table.has(peer))
        {
            pending.push(PendingPeer { peer, is_online: true, hurried_at: None });
        }
        // A peer without an agent version has not identified itself yet.
        for (&peer, _) in self.table.peers.iter().filter(|(_, entry)| entry.agent.is_none()) {
            pending.push(PendingPeer { peer, is_online: true, hurried_at: None });
        }
        pending
    }

    /// Cancels the back-off of the peers that are likely to know of a private room's new key, while this node
    /// waits to confirm its own key. These are the room's owners, and the members whose connections have just
    /// closed.
    pub(super) fn hurry_key_holders(&mut self, rooms: &dyn RoomMembers, now: Instant) {
        if !rooms.has_keys_to_confirm() {
            return self.expected.end_wait();
        }
        let lost: Vec<PeerId> = self.expected.with_reason(ExpectedBecause::LostConnection, now).collect();
        for (room, peer) in rooms.peers_to_ask_for_keys(&lost) {
            if peer != self.local && !self.table.has(&peer) && self.expected.try_hurry(peer, now) {
                self.bootstraps.end_back_off(&peer, now);
                self.book.end_back_off(peer, now);
                let Self { book, dialing, table, candidates, .. } = self;
                candidates.candidate(room, peer, &View { book, dialing, table, rooms, now }, now);
                self.schedule_dials(now);
            }
        }
    }

    /// Adds the members of a room that a DHT lookup has found as candidates.
    pub fn on_found(
        &mut self,
        room: &Room,
        peers: Vec<(PeerId, Vec<Multiaddr>)>,
        rooms: &dyn RoomMembers,
        network: &mut dyn Network,
        now: Instant,
    ) {
        let local = self.local;
        for (peer, addrs) in peers.into_iter().filter(|(peer, _)| *peer != local) {
            let shares_relay = addrs
                .iter()
                .filter_map(scope::relay_of)
                .any(|relay| network.protocols().is_relay_in_use(&relay));
            self.book.learn(peer, addrs, Source::Dht, now);
            if shares_relay {
                self.book.on_shared_relay(peer);
            }
            self.add_candidate(room, peer, rooms, network, now);
        }
    }

    /// Sets whether this node has a reservation at a relay, by which a returning peer can reach it. A change
    /// may alter when this node dials the peers that would otherwise find it there.
    pub fn set_findable(&mut self, is_findable: bool, now: Instant) {
        // Only DHT lookups reveal such peers (see `on_found`), so a build without the DHT has none.
        if features::KAD.is_built && self.book.set_findable(is_findable, now) {
            self.schedule_dials(now);
        }
    }

    /// Ends the back-off of the peers that can be reached through a relay that has just made a reservation. It
    /// may have been down for long.
    pub fn on_reserved(&mut self, relay: PeerId, now: Instant) {
        self.end_back_offs(&|addr| scope::relay_of(addr) == Some(relay), now);
    }

    /// Ends the back-off of all leased peers, and of the peers with an address that there is a new way to.
    pub(super) fn end_back_offs(&mut self, has_new_way: &dyn Fn(&Multiaddr) -> bool, now: Instant) {
        self.book.end_back_offs(has_new_way, now);
        for leased in &mut self.streams.leases.lock().peers {
            leased.hurry();
        }
        self.schedule_dials(now);
    }

    pub(super) fn dial_bootstraps(&mut self, network: &mut dyn Network, now: Instant) {
        while let Some((index, addrs)) = self.bootstraps.due(now) {
            let peer = peer_of_addrs(addrs);
            let addrs_text = format_addrs(addrs);
            let opts = dial_opts(addrs);
            let id = opts.connection_id();
            self.bootstraps.dialing(index, id);
            match network.dial(opts) {
                Ok(()) => logs::debug!("dialling {addrs_text}"),
                // The peer is connected already.
                Err(DialError::DialPeerConditionFalse(_)) => match peer {
                    Some(peer) => self.bootstraps.connected(id, peer, now),
                    None => self.bootstraps.failed_at_once(index, now, fastrand::f64()),
                },
                Err(e) => {
                    let level = self.bootstraps.report_failure(id);
                    logs::at!(level, "cannot dial {addrs_text}: {}", describe(&e));
                    self.bootstraps.on_error(id, &|| host_error(&e), now);
                    self.bootstraps.failed_at_once(index, now, fastrand::f64());
                }
            }
        }
    }

    /// Dials the candidates that are due, as far as the limit on concurrent dials allows.
    pub(super) fn dial_candidates(
        &mut self,
        rooms: &dyn RoomMembers,
        network: &mut dyn Network,
        now: Instant,
    ) {
        if self.next_dial_at.is_none_or(|due| due > now) {
            return;
        }
        while !self.dialing.is_full() {
            let next = self.candidates.next(&self.view(rooms, now), now, fastrand::usize(..));
            let Some(peer) = next else { break };
            // While nodes are short of CPU, dials are rate-limited, unless this node still looks for members.
            let is_rate_limited = self.is_strained && !self.candidates.is_seeking(&self.view(rooms, now));
            if is_rate_limited && !STRAINED_DIALS.admit(&mut self.strained_dial_bucket, now) {
                self.next_dial_at = Some(STRAINED_DIALS.next_token(self.strained_dial_bucket, now));
                return;
            }
            let Some(mut addrs) = self.book.due(peer, now) else { break };
            one_circuit_each(&mut addrs, &self.table);
            // The addresses may be those of third parties, so the unconfirmed ones are subject to a rate
            // limit.
            self.hearsay.limit(&mut addrs, |addr| self.book.is_confirmed(peer, addr), now);
            if addrs.is_empty() {
                logs::debug!("the candidate {peer} is not dialled: nobody in its network has answered yet");
                self.book.failed(peer, [], now, fastrand::f64());
                continue;
            }
            let mut opts = DialOpts::peer_id(peer).addresses(addrs.clone());
            // The dials of a hole punch outlive the relayed connection, and a new circuit must not wait for
            // them.
            if features::STUN.is_built && addrs.iter().any(scope::is_circuit) {
                opts = opts.condition(PeerCondition::Disconnected);
            }
            let opts = opts.build();
            let id = opts.connection_id();
            match network.dial(opts) {
                Ok(()) => {
                    logs::debug!("dialling the candidate {peer} at {addrs:?}");
                    // The swarm reports the dial, too, but only later.
                    self.book.dialing(peer);
                    // This cannot fail, since `dialing` is not full.
                    let _ = self.dialing.insert(id, Dial { peer, since: now, addrs });
                }
                // Another dial is under way, or the swarm refuses this one: try again later.
                Err(e) => {
                    logs::debug!("the candidate {peer} is not dialled: {e}");
                    self.book.postpone(peer, now);
                }
            }
        }
        self.next_dial_at = self.candidates.next_due(&self.view(rooms, now), now);
    }

    /// Dials the addresses of a peer that were learnt while it is being dialled at others. The earlier
    /// addresses may take long to fail, and in the meantime the peer may have found a relay.
    pub(super) fn dial_new_addresses(&mut self, peer: PeerId, network: &mut dyn Network, now: Instant) {
        let under_way: Vec<&Dial> = self.dialing.values().filter(|dial| dial.peer == peer).collect();
        if under_way.is_empty() || self.table.has(&peer) || self.dialing.is_full() {
            return;
        }
        let mut addrs = self.book.dialable(peer);
        let tried_relays: Vec<PeerId> =
            under_way.iter().flat_map(|dial| dial.addrs.iter().filter_map(scope::relay_of)).collect();
        // All addresses through one connected relay make the same circuit, so trying one has tried them all.
        let is_tried = |addr: &Multiaddr| match scope::relay_of(addr) {
            Some(relay) if self.table.has(&relay) => tried_relays.contains(&relay),
            _ => under_way.iter().any(|dial| dial.addrs.contains(addr)),
        };
        addrs.retain(|addr| !is_tried(addr));
        one_circuit_each(&mut addrs, &self.table);
        addrs.truncate(limits::DIAL_ADDRESSES);
        self.hearsay.limit(&mut addrs, |addr| self.book.is_confirmed(peer, addr), now);
        if addrs.is_empty() {
            return;
        }
        let opts = DialOpts::peer_id(peer).addresses(addrs.clone()).condition(PeerCondition::Disconnected);
        let opts = opts.build();
        let id = opts.connection_id();
        match network.dial(opts) {
            Ok(()) => {
                logs::debug!("dialling {peer} at {addrs:?}, too");
                // This cannot fail, since `dialing` is not full.
                let _ = self.dialing.insert(id, Dial { peer, since: now, addrs });
            }
            Err(e) => logs::debug!("{peer} is not dialled at {addrs:?}: {e}"),
        }
    }

    /// Handles a failed dial. If a frontend had asked for the dial, returns its address and why it failed.
    pub fn on_dial_failure(
        &mut self,
        peer: Option<PeerId>,
        id: ConnectionId,
        error: &DialError,
        rooms: &dyn RoomMembers,
        now: Instant,
    ) -> Option<(Multiaddr, String)> {
        self.dialing.remove(&id);
        self.stalls.on_dial_failure(id);
        // `comebacks` are extra dials of a peer that was just lost. Their failure must not lengthen its
        // back-off.
        if let Some(peer) = peer
            && !self.comebacks.has_dial(id)
        {
            self.record_failure(peer, error, rooms, now);
            // Only private rooms use this sign that the peer is online: see `pending_peers`.
            if features::PRIVATE.is_built && has_failed_in_handshake(error) {
                self.expected.add(peer, ExpectedBecause::FailedHandshake, now);
            }
        }
        let reason = describe(error);
        let level = if matches!(error, DialError::LocalPeerId { .. }) {
            self.bootstraps.on_itself(id, host_error(error), now);
            log::Level::Debug
        } else {
            self.bootstraps.on_error(id, &|| host_error(error), now);
            self.bootstraps.report_failure(id)
        };
        if let Some((addrs, delay)) = self.bootstraps.failed(id, now, fastrand::f64()) {
            let addrs_text = format_addrs(addrs);
            let delay = delay.as_secs_f64();
            logs::at!(level, "no connection to {addrs_text}, next try in {delay:.0} s: {reason}");
        } else if let Some(addr) = self.table.requested_dials.remove(&id) {
            return Some((addr, reason));
        } else {
            logs::debug!("a dial failed: {reason}");
        }
        None
    }

    /// Records a failed dial in the address book and among the candidates.
    fn record_failure(&mut self, peer: PeerId, error: &DialError, rooms: &dyn RoomMembers, now: Instant) {
        let Self { book, dialing, table, candidates, .. } = self;
        match error {
            DialError::DialPeerConditionFalse(_) => return,
            // This node has too many connections, which says nothing about the peer.
            DialError::Denied { .. } => book.postpone(peer, now),
            DialError::WrongPeerId { address, .. } => {
                book.on_wrong_peer(peer, address);
                book.failed(peer, [], now, fastrand::f64());
            }
            DialError::Transport(tried) => {
                for (addr, _) in tried.iter().filter(|(_, error)| other_peer(error).is_some()) {
                    book.on_wrong_peer(peer, addr);
                }
                book.failed(peer, tried.iter().map(|(addr, _)| addr), now, fastrand::f64());
            }
            _ => {
                book.failed(peer, [], now, fastrand::f64());
            }
        }
        // Another dial of the peer is still under way, so the address book must not offer it for a new one.
        if dialing.values().any(|dial| dial.peer == peer) {
            book.dialing(peer);
        }
        candidates.missed(&peer, &View { book, dialing, table, rooms, now });
        self.schedule_dials(now);
    }
}

/// Keeps only the first address through each connected relay, since all of them would make the same circuit.
pub(super) fn one_circuit_each(addrs: &mut Vec<Multiaddr>, table: &ConnectionTable) {
    let mut seen_relays = FlatSet::default();
    addrs.retain(|addr| match scope::relay_of(addr) {
        Some(relay) if table.has(&relay) => seen_relays.insert(relay),
        _ => true,
    });
}

/// Returns the options to dial a peer at `addrs` unless it is connected. An unknown peer must have exactly
/// one address.
///
/// The dial starts even if the peer is being dialled at addresses from the address book. Those may take long
/// to fail, and an address that the user has named should not wait for them.
pub(super) fn dial_opts(addrs: &[Multiaddr]) -> DialOpts {
    match (peer_of_addrs(addrs), addrs) {
        (None, [addr]) => DialOpts::unknown_peer_id().address(addr.clone()).build(),
        (Some(peer), _) => {
            DialOpts::peer_id(peer).addresses(addrs.to_vec()).condition(PeerCondition::Disconnected).build()
        }
        // Callers never pass such a list. Dialling an empty address results in an error.
        (None, _) => DialOpts::unknown_peer_id().address(Multiaddr::empty()).build(),
    }
}

/// Formats the addresses of one peer for a log line. `status` shows them all.
fn format_addrs(addrs: &[Multiaddr]) -> String {
    match addrs {
        [] => String::new(),
        [only] => only.to_string(),
        [first, others @ ..] => format!("{first} (and {} more)", others.len()),
    }
}
