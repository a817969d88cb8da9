//! The part of the [`Router`] that tracks connections and their streams.
//!
//! A peer can have several connections, and the router sends on the newest one that supports gossipsub. When
//! that connection or its stream fails, the router greets the peer again, and offers it the messages that may
//! be lost.

use std::{
    collections::VecDeque,
    net::IpAddr,
    time::{Duration, Instant},
};

use libp2p::{PeerId, swarm::ConnectionId};
use warren_base::prefix::Prefix;

use super::{Action, Event, FormerPeer, Router};
use crate::{
    limits,
    message::{message_id, short_id},
    peer::{Connection, Peer},
    seen::RecentIds,
    topics::{TopicId, TopicSet},
};

/// How long after connecting a restarted peer may take to send its subscriptions, before it is reported to have
/// left its topics. That is several round trips of any ordinary link.
const SUBSCRIPTION_DELAY: Duration = Duration::from_secs(1);

impl Router {
    /// Handles a new connection. `is_outbound` is true if this node has dialled it.
    ///
    /// The router sends on a peer's newest connection, because an older one may have died unnoticed. A peer
    /// that reconnects within two minutes keeps its subscriptions and its score, unless 64 other disconnected
    /// peers have displaced it.
    pub fn on_connected(&mut self, id: PeerId, connection: ConnectionId, is_outbound: bool, now: Instant) {
        if !self.peers.contains_key(&id) {
            self.former_peers.retain(|former| now < former.disconnected_at + limits::FORMER_TIME);
            let peer = match self.former_peers.iter().position(|former| former.id == id) {
                Some(index) => self.take_former_peer(index),
                None => {
                    self.last_peer_number = self.last_peer_number.wrapping_add(1);
                    Peer::new(self.last_peer_number, self.bounds.control_bytes, now)
                }
            };
            self.peers.insert(id, peer);
        }
        let Some(peer) = self.peers.get_mut(&id) else { return };
        let has_connected_before = !peer.connections.is_empty() || peer.process_hash.is_some();
        peer.has_reconnected = has_connected_before && peer.needs_offer_after_reconnecting(self.is_signed);
        if peer.connections.is_empty() {
            peer.mesh = TopicSet::default();
        }
        let is_behind = peer.reoffer_since.is_some() || !peer.queue.is_empty() || peer.is_stalled;
        // `at_risk_since` is the time of the oldest message that the peer may lack if this connection fails.
        // If the peer is up to date on an older connection, only the very latest messages can be missing.
        let at_risk_since = if is_behind || peer.connections.is_empty() {
            peer.first_connected_at
        } else {
            now.checked_sub(limits::REQUEST_DELAY).unwrap_or(peer.first_connected_at)
        };
        // Reset the sending state. `None` means that no messages are marked as lost yet.
        peer.reset_sending(None);
        peer.connected_at = now;
        peer.connections.push(Connection {
            id: connection,
            at_risk_since,
            is_unsupported: false,
            is_on_trial: false,
        });
        peer.subscribed_since_connect = TopicSet::default();
        peer.is_outbound |= is_outbound;
        if !peer.is_reading {
            self.actions.push_back(Action::Read { peer: id, connection, is_on: false });
        }
        // Fill the meshes at once, which may graft a returning peer: a peer that supports notes is not offered
        // the messages that were forwarded before its graft.
        for topic in peer.subscribed.clone().iter() {
            self.fill_mesh(topic, now);
        }
        self.schedule_heartbeat(now);
        self.needs_io_check = true;
    }

    /// Starts or ends the trial of a connection, during which messages are held back. An additional
    /// connection may be AutoNAT's, which has no gossipsub. Messages written to it would be lost, and would
    /// arrive after later ones.
    pub(crate) fn set_on_trial(&mut self, id: &PeerId, connection: ConnectionId, is_on_trial: bool) {
        if let Some(peer) = self.peers.get_mut(id) {
            for other in peer.connections.iter_mut().filter(|other| other.id == connection) {
                other.is_on_trial = is_on_trial;
            }
        }
        self.needs_io_check = true;
    }

    /// Records the remote IP address of a peer's newest connection.
    pub(crate) fn on_address(&mut self, id: &PeerId, ip: IpAddr) {
        if let Some(peer) = self.peers.get_mut(id) {
            peer.network = Some(Prefix::of_owner(ip));
        }
    }

    /// Takes a reconnected peer out of the list of disconnected ones, and reports its subscriptions again.
    fn take_former_peer(&mut self, index: usize) -> Peer {
        let FormerPeer { id, peer, .. } = self.former_peers.remove(index);
        for topic in peer.subscribed.iter() {
            self.actions.push_back(Action::Report(Event::Subscribed { peer: id, topic }));
        }
        peer
    }

    /// Handles the end of a connection.
    pub fn on_disconnected(&mut self, id: &PeerId, connection: ConnectionId, now: Instant) {
        let Some(peer) = self.peers.get_mut(id) else { return };
        peer.on_lost(connection);
        peer.connections.retain(|other| other.id != connection);
        if peer.connections.is_empty()
            && let Some(mut peer) = self.peers.remove(id)
        {
            peer.disconnect();
            if self.former_peers.len() >= limits::FORMER_PEERS {
                self.former_peers.remove(0);
            }
            self.former_peers.push(FormerPeer { id: *id, disconnected_at: now, peer });
            self.replace_parents();
        }
        self.needs_io_check = true;
        self.schedule_heartbeat(now);
    }

    /// Stops using a connection that stays open, and reports that the peer has left its topics. Without
    /// another connection, the peer is sent nothing and its RPCs are ignored.
    #[doc(hidden)]
    pub fn shut_out(&mut self, id: &PeerId, connection: ConnectionId, now: Instant) {
        let Some(peer) = self.peers.get_mut(id) else { return };
        for topic in std::mem::take(&mut peer.subscribed).iter() {
            peer.unreported_departures.insert(topic);
        }
        peer.mesh = TopicSet::default();
        report_departures(id, peer, &mut self.actions);
        self.on_disconnected(id, connection, now);
    }

    /// Whether a recently disconnected peer was in a mesh.
    #[doc(hidden)]
    pub fn was_in_mesh(&self, id: &PeerId) -> bool {
        self.former_peers.iter().any(|former| former.id == *id && !former.peer.mesh.is_empty())
    }

    /// Whether a peer has exactly one connection, and has sent something since this node last published.
    #[doc(hidden)]
    pub fn is_heard(&self, id: &PeerId) -> bool {
        self.peers.get(id).is_some_and(|peer| peer.has_sent_since_publish && peer.connections.len() == 1)
    }

    /// Identifies the process at the other end of a connection, so that the router can tell a restart from a
    /// reconnection. Calling it is optional.
    ///
    /// `program` is any text that changes each time the peer starts, such as an agent version with a random
    /// number. Report it for each new connection. If it is unchanged, the peer is offered the messages of the
    /// last 30 seconds, which the old connection may have lost. With unsigned messages, that offer is skipped
    /// for a peer that was in no mesh and supports this crate's broadcast trees. If `program` has changed,
    /// the router drops the subscriptions that the peer has not repeated. Without this call, neither happens.
    /// A call for a connection that the router does not send on is ignored.
    pub fn on_program(&mut self, id: &PeerId, connection: ConnectionId, program: &str) {
        let Some(peer) = self.peers.get_mut(id) else { return };
        if peer.active_connection_id() != Some(connection) {
            return;
        }
        let process_hash = short_id(&message_id(program.as_bytes()));
        match peer.process_hash.replace(process_hash) {
            // The peer has restarted. Only the subscriptions that the new process has sent remain valid.
            Some(previous_hash) if previous_hash != process_hash => {
                let connected_at = peer.connected_at;
                for topic in
                    peer.subscribed.iter().filter(|topic| !peer.subscribed_since_connect.contains(*topic))
                {
                    peer.unreported_departures.insert(topic);
                }
                peer.subscribed_before_restart =
                    std::mem::replace(&mut peer.subscribed, peer.subscribed_since_connect.clone());
                peer.mesh.intersect(&peer.subscribed_since_connect);
                peer.first_connected_at = connected_at;
                // The new process's subscriptions come on another stream, and may be a moment behind.
                if peer.subscribed_since_connect.is_empty() {
                    self.schedule_heartbeat(connected_at);
                } else {
                    report_departures(id, peer, &mut self.actions);
                }
                self.replace_parents();
            }
            // The same process has reconnected, and may have lost messages with its old connection.
            Some(_) if peer.has_reconnected => {
                peer.has_reconnected = false;
                peer.reoffer_since = Some(peer.first_connected_at);
            }
            _ => {}
        }
        self.needs_io_check = true;
    }

    /// Reports the topics that restarted peers have not subscribed to again in time. Returns whether some peer
    /// still has time.
    pub(super) fn report_overdue_departures(&mut self, now: Instant) -> bool {
        let mut is_waiting = false;
        for (id, peer) in self.peers.iter_mut() {
            if now >= peer.connected_at + SUBSCRIPTION_DELAY {
                report_departures(id, peer, &mut self.actions);
            }
            is_waiting |= !peer.unreported_departures.is_empty();
        }
        is_waiting
    }

    /// Whether a peer was still subscribed to a topic when it restarted. [`Event::Unsubscribed`] then means
    /// that its previous process exited without a goodbye.
    #[doc(hidden)]
    pub fn has_restarted_without_leaving(&self, id: &PeerId, topic: TopicId) -> bool {
        self.peers.get(id).is_some_and(|peer| peer.subscribed_before_restart.contains(topic))
    }

    /// Handles a newly opened outbound stream. `knows_idontwant` is true if it has negotiated gossipsub 1.2
    /// or later.
    pub fn on_open(&mut self, id: &PeerId, knows_idontwant: bool) {
        if let Some(peer) = self.peers.get_mut(id) {
            peer.knows_idontwant = knows_idontwant;
            // A peer that supports notes may have lost its parents, so forget its chokes and push all
            // messages again. This is done for a new stream and not for a new connection, because a
            // connection without gossipsub, such as AutoNAT's, is no sign of such a loss.
            peer.branch.choked = RecentIds::default();
        }
    }

    /// Handles a new inbound stream. If the peer has opened one before, on any of its connections, it is
    /// greeted again: go-libp2p forgets our subscriptions when its own stream to us ends, as happens with the
    /// second of two connections.
    pub(crate) fn on_accepted(&mut self, id: &PeerId) {
        if let Some(peer) = self.peers.get_mut(id) {
            if peer.has_opened_stream {
                peer.is_greeted = false;
            }
            peer.has_opened_stream = true;
            self.needs_io_check = true;
        }
    }

    /// Handles the end of a connection's outbound stream. Discard the bytes that the stream has not accepted.
    ///
    /// If `is_unsupported` is true, the router stops using the connection: the peer does not speak gossipsub
    /// on it, or keeps closing its streams. Otherwise, open a new stream at the next [`Action::Send`].
    pub fn on_stream_lost(&mut self, id: &PeerId, connection: ConnectionId, is_unsupported: bool) {
        let Some(peer) = self.peers.get_mut(id) else { return };
        peer.on_lost(connection);
        for other in peer.connections.iter_mut().filter(|other| other.id == connection) {
            other.is_unsupported = is_unsupported;
        }
        self.needs_io_check = true;
    }

    /// Reports that the outbound stream of a connection has accepted this many more bytes of
    /// [`Action::Send`].
    ///
    /// Report partial writes, too. The router stops sending to a peer while 32 KiB are unreported, and
    /// detects a stalled peer by the absence of these calls.
    pub fn on_sent(&mut self, id: &PeerId, connection: ConnectionId, bytes: usize, now: Instant) {
        let Some(peer) = self.peers.get_mut(id) else { return };
        if peer.active_connection_id() != Some(connection) {
            return;
        }
        peer.in_flight_bytes = peer.in_flight_bytes.saturating_sub(bytes);
        peer.own_in_flight_bytes = peer.own_in_flight_bytes.saturating_sub(bytes);
        peer.sent_since_progress += bytes;
        peer.sent_since_heartbeat = peer.sent_since_heartbeat.saturating_add(bytes);
        peer.credit_bytes = (peer.credit_bytes + bytes).min(limits::CREDIT_BYTES);
        let has_progressed = peer.sent_since_progress >= limits::STALLED_BYTES;
        if has_progressed {
            peer.last_progress = now;
            peer.sent_since_progress = 0;
        }
        if peer.is_stalled && !peer.is_stream_full() {
            // The peer is reading again. Its queue was dropped, so it is greeted and offered the recent
            // messages.
            peer.is_stalled = false;
            peer.is_greeted = false;
            peer.reoffer_since = Some(peer.first_connected_at);
            self.schedule_heartbeat(now);
        }
        if has_progressed {
            // The peers whose messages wait for this one get receipts, so that they do not take this node for
            // stalled. See `pace.rs`.
            self.pass_receipt(id, limits::FORWARDED_RECEIPTS, now);
        }
        self.needs_io_check = true;
    }
}

impl Peer {
    /// Whether the peer is to be offered all recent messages when it reconnects, which is the normal case.
    ///
    /// In a large topic the offer is costly, since connections outside the meshes come and go all the time.
    /// So it is skipped if all of the following hold:
    /// - The peer is in none of this node's meshes. It then has a mesh of its own.
    /// - The peer supports notes.
    /// - Gossipsub does not sign the messages. That is so in warren, which signs them in its own format, and
    ///   whose nodes also get missed messages by comparing their stored histories.
    fn needs_offer_after_reconnecting(&self, are_messages_signed: bool) -> bool {
        let can_recover_elsewhere = self.branch.supports_notes && !are_messages_signed;
        !self.mesh.is_empty() || !can_recover_elsewhere
    }

    /// Handles the end of a connection or its stream. If it was in use, the peer may lack what was sent on
    /// it.
    fn on_lost(&mut self, connection: ConnectionId) {
        if let Some(active) = self.active_connection()
            && active.id == connection
        {
            let since =
                self.reoffer_since.map_or(active.at_risk_since, |since| since.min(active.at_risk_since));
            self.reset_sending(Some(since));
        }
    }
}

/// Reports that a restarted peer has left the topics that it has not subscribed to again.
fn report_departures(id: &PeerId, peer: &mut Peer, actions: &mut VecDeque<Action>) {
    for topic in std::mem::take(&mut peer.unreported_departures).iter() {
        actions.push_back(Action::Report(Event::Unsubscribed { peer: *id, topic }));
    }
}
