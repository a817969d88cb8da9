//! Closes the connections that a node does not need: unused ones, those beyond the needs of a room or beyond
//! the limit, and second connections to the same peer.
//!
//! The rules that choose among peers are in `net/connections/pruning.rs`. This module rates each peer and
//! applies them.
//!
//! An exchange is a conversation on a stream of its own, such as the delivery of a direct message.

use std::time::{Duration, Instant};

use libp2p::{PeerId, swarm::ConnectionId};
use warren_base::{flat::FlatSet, logs};
use warren_model::room_members::RoomMembers;
use warren_net::internal::connections::{
    limits::CONNECTIONS_HIGH,
    pruning::{self, Link, PeerValue},
    table::Surplus,
};

use super::{Connections, Network, has_surplus};
use crate::limits;

/// How long two connections to one peer are both kept while the worse one carries an exchange. A pairing or a
/// direct message takes at most 10 s for each step. Longer exchanges, such as that of a history, continue
/// over the better connection.
const SURPLUS_EXCHANGE_GRACE: Duration = Duration::from_secs(30);

/// How often a surplus connection is looked at again while it is kept because it may carry circuits, which
/// would close with it.
const SURPLUS_CIRCUIT: Duration = Duration::from_secs(30);

impl Connections {
    /// Closes connections that this node dialled and whose peers are in none of its rooms. Only the end that
    /// dialled closes an unused connection: the other end may need it.
    pub(super) fn prune_unused(&mut self, rooms: &dyn RoomMembers, network: &mut dyn Network, now: Instant) {
        // While a room is empty, any peer may lead to its members.
        let is_seeking = self.candidates.is_seeking(&self.view(rooms, now));
        let keep_count = if is_seeking { limits::UNDER_CONNECTED } else { 0 };
        let links = self.links(rooms, network);
        let is_unused = |link: &&Link| !link.is_inbound && link.worth == PeerValue::Nothing;
        let mut unused: Vec<&Link> = links.iter().filter(is_unused).collect();
        unused.sort_by_key(|link| link.since);
        for link in unused.into_iter().skip(keep_count) {
            if now.duration_since(link.since) >= limits::UNUSED_PEER {
                logs::debug!("{} is in no room of this node: closing the connection", link.peer);
                self.candidates.unused(&link.peer, now);
                network.disconnect(link.peer);
            }
        }
    }

    /// Closes connections to members of rooms that have more than they need.
    pub(super) fn prune_surplus(&mut self, rooms: &dyn RoomMembers, network: &mut dyn Network, now: Instant) {
        if !has_surplus(rooms) {
            return;
        }
        let neighbours: Vec<FlatSet<PeerId>> =
            rooms.joined().iter().map(|room| rooms.neighbours(room).into_iter().collect()).collect();
        let verdict = pruning::surplus(&self.links(rooms, network), &neighbours, now);
        // `go` lists the peers to disconnect, and `again` says when to prune again.
        for peer in verdict.go {
            logs::debug!("the room of {peer} has enough neighbours: closing the connection");
            // This keeps the node from dialling the peer again only because it is on the local network.
            self.candidates.unused(&peer, now);
            network.disconnect(peer);
        }
        self.schedule_pruning(verdict.again);
    }

    /// Closes connections when there are more than `CONNECTIONS_HIGH`. Peers that use this node as their
    /// relay are left out.
    pub(super) fn prune_to_low_water(
        &mut self,
        rooms: &dyn RoomMembers,
        network: &mut dyn Network,
        now: Instant,
    ) {
        let mut links = self.links(rooms, network);
        links.retain(|link| !network.protocols().is_served(&link.peer));
        let verdict = pruning::verdict(&links, self.book.networks(), now);
        for peer in verdict.go {
            logs::info!("more than {} connections: closing those to {peer}", CONNECTIONS_HIGH);
            network.disconnect(peer);
        }
        self.schedule_pruning(verdict.again);
    }

    /// If a new connection exceeds the limit, closes either another connection or the new one. See
    /// [`pruning::displaced`].
    pub(super) fn enforce_connection_limit(
        &mut self,
        (peer, id): (PeerId, ConnectionId),
        rooms: &dyn RoomMembers,
        network: &mut dyn Network,
    ) {
        // The connections that are being closed already may be enough to get back within the limit.
        if network.protocols().excess() <= self.table.closing() {
            return;
        }
        let mut links = self.links(rooms, network);
        let mut newcomer = None;
        for link in &mut links {
            let is_newcomer = link.peer == peer;
            if is_newcomer {
                newcomer = Some(link.clone());
            }
            // Do not count the new connection, nor one connection of a peer that this relay serves, for which
            // the relay has its own limits.
            let uncounted = usize::from(is_newcomer) + usize::from(network.protocols().is_served(&link.peer));
            link.count = link.count.saturating_sub(uncounted);
        }
        let Some(newcomer) = newcomer else { return };
        let displaced = pruning::displaced(&newcomer, &links, self.book.networks());
        // A connection that this node has dialled is wanted, so it stays even if no other one can be closed.
        if displaced.is_none() && !newcomer.is_inbound {
            return;
        }
        let victim = displaced.unwrap_or(peer);
        let Some(entry) = self.table.peers.get_mut(&victim) else { return };
        // Close the victim's newest open connection. If the victim is the newcomer itself, that has to be the
        // new connection `id` if `displaced` is `None`, and an older one if `displaced` names the newcomer.
        let may_close = |other: ConnectionId| match displaced {
            None => other == id,
            Some(displaced) if displaced == peer => other != id,
            Some(_) => true,
        };
        let closable = entry
            .connections
            .iter_mut()
            .filter(|(other, connection)| !connection.is_closing && may_close(**other));
        if let Some((id, connection)) = closable.max_by_key(|(id, _)| **id) {
            logs::debug!("all connections are taken: closing that to {victim} at {}", connection.addr);
            connection.is_closing = true;
            network.close(*id);
        }
    }

    /// Makes the next pruning happen no later than `time`.
    pub(super) fn schedule_pruning(&mut self, time: Option<Instant>) {
        self.prune_due = time.map_or(self.prune_due, |time| self.prune_due.min(time));
    }

    /// Of several connections to one peer, closes the worse ones. `messages` are the numbers of messages that
    /// this node has sent and shown so far: if they have not changed since the last check, it has been quiet.
    ///
    /// Messages in transit on a closed connection are lost, and gossip does not always repeat them. Peers
    /// recover them by comparing their histories ([`warren_history`]). For a peer without that
    /// protocol, which is another program, both connections are kept until no message was sent or received
    /// for a while.
    ///
    /// A connection that may carry a circuit is kept, since the relayed connection would close with it. One
    /// that carries an exchange is kept until that has finished, for at most [`SURPLUS_EXCHANGE_GRACE`].
    pub(super) fn close_surplus(&mut self, messages: (u32, u32), network: &mut dyn Network, now: Instant) {
        let Some(surplus) = self.table.surplus.as_mut().filter(|surplus| surplus.due <= now) else { return };
        let messages = Some(messages);
        let is_quiet = surplus.messages == messages;
        *surplus = Surplus { due: now + limits::SURPLUS_QUIET, messages };
        let mut has_surplus_left = false;
        let mut has_circuits = false;
        let relays = self.table.relays_in_use();
        // Of the two ends, only the one with the greater peer ID closes connections.
        for (peer, entry) in self.table.peers.iter().filter(|(peer, _)| self.local > **peer) {
            let mut redundant = entry.surplus();
            redundant.retain(|id| {
                // The relay chooses over which connection an inbound circuit arrives, so any direct
                // connection to a relay in use may carry one.
                let is_to_relay = relays.contains(peer) && entry.is_direct(*id);
                let may_carry_circuit = is_to_relay || network.protocols().has_circuit_over(*peer, *id);
                has_circuits |= may_carry_circuit;
                !may_carry_circuit
            });
            // A better connection that died unnoticed must not replace one that works. So wait until the
            // newest connection has lasted a while, and all are known to work.
            let is_settled = now >= entry.last_established_at + limits::SURPLUS_GRACE
                && entry.is_checked()
                && !self.stalls.has(peer);
            // If the peer keeps a history, messages that are lost by closing can be recovered.
            let risks_no_messages = is_quiet || entry.keeps_history;
            if !is_settled || !risks_no_messages {
                has_surplus_left |= !redundant.is_empty();
                continue;
            }
            for id in redundant {
                if now < entry.last_established_at + SURPLUS_EXCHANGE_GRACE
                    && self.streams.has_exchange_on(id)
                {
                    has_surplus_left = true;
                    continue;
                }
                logs::debug!("closing the second connection to {peer}");
                network.close(id);
            }
        }
        if !has_surplus_left {
            self.table.surplus = has_circuits.then_some(Surplus { due: now + SURPLUS_CIRCUIT, messages });
        }
    }

    /// Returns one `Link` for each connected peer, with the peer's value to this node.
    fn links(&self, rooms: &dyn RoomMembers, network: &dyn Network) -> Vec<Link> {
        let mesh: FlatSet<PeerId> = network.protocols().mesh_peers().into_iter().collect();
        let in_rooms: FlatSet<PeerId> =
            rooms.joined().iter().flat_map(|room| rooms.neighbours(room)).collect();
        let relays = self.table.relays_in_use();
        self.table.links(|peer, is_wanted| {
            let is_relay = relays.contains(peer) || network.protocols().is_relay_in_use(peer);
            let is_needed = is_wanted || is_relay || self.bootstraps.has(peer) || self.is_leased(peer);
            if is_needed {
                PeerValue::Protected
            } else if mesh.contains(peer) {
                PeerValue::Mesh
            } else if in_rooms.contains(peer) {
                PeerValue::Room
            } else {
                PeerValue::Nothing
            }
        })
    }
}
