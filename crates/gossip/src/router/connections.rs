//! The part of the [`Router`] that tracks connections and their streams.
//!
//! A peer can have several connections, and the router sends on the newest one that supports gossipsub. When
//! that connection or its stream fails, the router *greets* the peer again, which repeats all subscriptions
//! and GRAFTs, and offers it the messages that may be lost.

use std::{net::IpAddr, time::Instant};

use libp2p::{PeerId, swarm::ConnectionId};
use warren_base::prefix::Prefix;

use super::{Action, Event, Router};
use crate::{
    limits,
    message::{message_id, short_id},
    peer::{Connection, Peer},
    seen::RecentIds,
    topics::{TopicId, TopicSet},
};

impl Router {
    /// Handles a new connection. `is_outbound` is true if this node has dialled it.
    ///
    /// The router sends on a peer's newest connection, because an older one may have died unnoticed. A peer
    /// that reconnects within two minutes keeps its subscriptions and its score, unless 64 other disconnected
    /// peers have displaced it.
    pub fn on_connected(&mut self, id: PeerId, connection: ConnectionId, is_outbound: bool, now: Instant) {
        if !self.peers.contains_key(&id) {
            self.former_peers.retain(|(_, left, _)| now < *left + limits::FORMER_TIME);
            let peer = match self.former_peers.iter().position(|(other, ..)| *other == id) {
                Some(at) => self.resume(at),
                None => {
                    self.last_peer_number = self.last_peer_number.wrapping_add(1);
                    Peer::new(self.last_peer_number, self.bounds.control_bytes, now)
                }
            };
            self.peers.insert(id, peer);
        }
        let Some(peer) = self.peers.get_mut(&id) else { return };
        // A peer that reconnects is normally offered all recent messages. In a large topic that is costly,
        // since connections outside the meshes come and go all the time. So the offer is skipped if the peer
        // is in no mesh, supports *notes* (the control messages of `tree.rs`), and gossipsub does not sign
        // the messages, as in warren, which signs them in its own format. Such a peer has a mesh of its own,
        // and also gets missed messages by comparing its stored history with those of others.
        let needs_offer = !peer.branch.supports_notes || !peer.mesh.is_empty() || self.is_signed;
        peer.has_reconnected = needs_offer && (!peer.connections.is_empty() || peer.program.is_some());
        if peer.connections.is_empty() {
            peer.mesh = TopicSet::default();
        }
        let is_behind = peer.lacks_since.is_some() || !peer.queue.is_empty() || peer.is_stalled;
        // `since` is the time of the oldest message that the peer may lack if this connection fails. If the
        // peer is up to date on an older connection, only the very latest messages can be missing.
        let since = if is_behind || peer.connections.is_empty() {
            peer.since
        } else {
            now.checked_sub(limits::REQUEST_DELAY).unwrap_or(peer.since)
        };
        // Reset the sending state. `None` means that no messages are marked as lost yet.
        peer.restart(None);
        peer.connected_at = now;
        peer.connections.push(Connection {
            id: connection,
            since,
            is_unsupported: false,
            is_on_trial: false,
        });
        peer.confirmed = TopicSet::default();
        peer.is_outbound |= is_outbound;
        if !peer.is_reading {
            self.actions.push_back(Action::Read { peer: id, connection, is_on: false });
        }
        // Fill the meshes at once, which may graft a returning peer: messages that are forwarded before a
        // graft are not offered after it.
        for topic in peer.subscribed.clone().iter() {
            self.fill_mesh(topic, now);
        }
        self.schedule_heartbeat(now);
        self.is_dirty = true;
    }

    /// Starts or ends the *trial* of a connection, during which messages are held back. An additional
    /// connection may be AutoNAT's, which has no gossipsub. Messages written to it would be lost, and would
    /// arrive after later ones.
    pub(crate) fn set_on_trial(&mut self, id: &PeerId, connection: ConnectionId, is_on_trial: bool) {
        if let Some(peer) = self.peers.get_mut(id) {
            for other in peer.connections.iter_mut().filter(|other| other.id == connection) {
                other.is_on_trial = is_on_trial;
            }
        }
        self.is_dirty = true;
    }

    /// Records the remote IP address of a peer's newest connection.
    pub(crate) fn on_address(&mut self, id: &PeerId, ip: IpAddr) {
        if let Some(peer) = self.peers.get_mut(id) {
            peer.network = Some(Prefix::of_owner(ip));
        }
    }

    /// Takes a reconnected peer out of the list of disconnected ones, and reports its subscriptions again.
    fn resume(&mut self, at: usize) -> Peer {
        let (id, _, peer) = self.former_peers.remove(at);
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
            self.former_peers.push((*id, now, peer));
            self.replace_parents();
        }
        self.is_dirty = true;
        self.schedule_heartbeat(now);
    }

    /// Whether a recently disconnected peer was in a mesh.
    #[doc(hidden)]
    pub fn was_in_mesh(&self, id: &PeerId) -> bool {
        self.former_peers.iter().any(|(other, _, peer)| other == id && !peer.mesh.is_empty())
    }

    /// Whether a peer has exactly one connection, and has sent something since this node last published.
    #[doc(hidden)]
    pub fn is_heard(&self, id: &PeerId) -> bool {
        self.peers.get(id).is_some_and(|peer| peer.is_heard && peer.connections.len() == 1)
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
        if peer.connection() != Some(connection) {
            return;
        }
        let program = short_id(&message_id(program.as_bytes()));
        match peer.program.replace(program) {
            Some(before) if before != program => {
                for topic in peer.subscribed.iter().filter(|topic| !peer.confirmed.contains(*topic)) {
                    self.actions.push_back(Action::Report(Event::Unsubscribed { peer: *id, topic }));
                }
                peer.subscribed_before_restart =
                    std::mem::replace(&mut peer.subscribed, peer.confirmed.clone());
                peer.mesh.intersect(&peer.confirmed);
                peer.since = peer.connected_at;
                self.replace_parents();
            }
            Some(_) if peer.has_reconnected => {
                peer.has_reconnected = false;
                peer.lacks_since = Some(peer.since);
            }
            _ => {}
        }
        self.is_dirty = true;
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
            // A peer that supports notes gets each author's messages from one *parent*, and *chokes* its
            // other peers, which then only announce them. It may have lost its parents, so forget its chokes
            // and push all messages again. This is done for a new stream and not for a new connection,
            // because a connection without gossipsub, such as AutoNAT's, is no sign of such a loss.
            peer.branch.choked = RecentIds::default();
        }
    }

    /// Handles a new inbound stream. If the peer has opened one before, on any of its connections, it is
    /// greeted again: go-libp2p forgets our subscriptions when its own stream to us ends, as happens with the
    /// second of two connections.
    pub(crate) fn on_accepted(&mut self, id: &PeerId) {
        if let Some(peer) = self.peers.get_mut(id) {
            if peer.has_opened {
                peer.is_greeted = false;
            }
            peer.has_opened = true;
            self.is_dirty = true;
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
        self.is_dirty = true;
    }

    /// Reports that the outbound stream of a connection has accepted this many more bytes of
    /// [`Action::Send`].
    ///
    /// Report partial writes, too. The router stops sending to a peer while 32 KiB are unreported, and
    /// detects a *stalled* peer, one that reads too little, by the absence of these calls.
    pub fn on_sent(&mut self, id: &PeerId, connection: ConnectionId, bytes: usize, now: Instant) {
        let Some(peer) = self.peers.get_mut(id) else { return };
        if peer.connection() != Some(connection) {
            return;
        }
        peer.in_flight = peer.in_flight.saturating_sub(bytes);
        peer.own_in_flight = peer.own_in_flight.saturating_sub(bytes);
        peer.sent_since_progress += bytes;
        peer.sent_since_heartbeat = peer.sent_since_heartbeat.saturating_add(bytes);
        peer.credit = (peer.credit + bytes).min(limits::CREDIT_BYTES);
        let has_moved = peer.sent_since_progress >= limits::STALLED_BYTES;
        if has_moved {
            peer.last_progress = now;
            peer.sent_since_progress = 0;
        }
        if peer.is_stalled && !peer.is_blocked() {
            peer.is_stalled = false;
            peer.is_greeted = false;
            peer.lacks_since = Some(peer.since);
            self.schedule_heartbeat(now);
        }
        if has_moved {
            // A *receipt* shows that a peer is reading: see `pace.rs`.
            self.pass_receipt(id, limits::FORWARDED_RECEIPTS, now);
        }
        self.is_dirty = true;
    }
}

impl Peer {
    /// Handles the end of a connection or its stream. If it was in use, the peer may lack what was sent on
    /// it.
    fn on_lost(&mut self, connection: ConnectionId) {
        if let Some(used) = self.active_connection()
            && used.id == connection
        {
            let since = self.lacks_since.map_or(used.since, |since| since.min(used.since));
            self.restart(Some(since));
        }
    }
}
