//! How nodes talk: each has warren's own router ([`warren_gossip::Router`]), and its bytes travel over simulated lines.
//!
//! The simulation follows the messages in those bytes, to know how far they have come. It decides nothing about them.

use std::time::Instant;

use libp2p::PeerId;
use libp2p::swarm::ConnectionId;
use warren::internal::limits;
use warren_gossip::{Action, PublishError, RawMessage, Received, Router};

use super::links::{Bytes, Link};
use super::wire;
use super::{Event, Message, MessageId, NodeId, ROOM, World};
use crate::model::micros_up;
use crate::model::queue::Micros;

/// Hops of a copy that was asked for, and of those that come of it.
const ASKED_FOR: u8 = 0x7f;

/// A bit beside the hops: the node has the bytes of a message, and its router has not passed it on to the node yet.
const ARRIVED: u8 = 0x80;

/// When a text is said again that the router had no room for. Unit: simulated time.
const RETRY: Micros = 100_000;

/// The ID of a node's peer.
pub(crate) fn peer_id(node: NodeId) -> PeerId {
    // A multihash of four bytes that are themselves (code 0).
    let [a, b, c, d] = node.to_be_bytes();
    PeerId::from_bytes(&[0, 4, a, b, c, d])
        .unwrap_or_else(|e| unreachable!("a short identity multihash: {e}"))
}

fn node_of(peer: &PeerId) -> NodeId {
    peer.as_ref().digest().first_chunk().map_or(0, |bytes| NodeId::from_be_bytes(*bytes))
}

impl World {
    /// Calls a node's router as soon as the node has done what it is working on, and carries out what the router wants.
    pub(crate) fn turn<T>(&mut self, node: NodeId, call: impl FnOnce(&mut Router, Instant) -> T) -> T {
        let before = self.now;
        self.now = before.max(self.nodes[node as usize].busy_until);
        let now = self.instant(self.now);
        let result = call(&mut self.node(node).router, now);
        loop {
            let now = self.instant(self.now);
            let Some(action) = self.node(node).router.poll(now) else { break };
            match action {
                Action::Send { peer, bytes, .. } => self.send(node, node_of(&peer), bytes),
                Action::Read { peer, is_on, .. } => self.read(node, node_of(&peer), is_on),
                Action::Report(event) => self.on_event(node, event),
            }
        }
        self.arm_router(node);
        self.now = before;
        result
    }

    /// Calls the router again when it wants that.
    fn arm_router(&mut self, node: NodeId) {
        let start = self.instant(0);
        let state = &mut self.nodes[node as usize];
        let Some(due) = state.router.next_timeout() else { return };
        let due = micros_up(due.saturating_duration_since(start)).max(self.now);
        if due < state.wake_at {
            state.wake_at = due;
            self.queue.add(due, Event::Wake(node));
        }
    }

    pub(crate) fn wake(&mut self, node: NodeId) {
        let now = self.now;
        let state = self.node(node);
        // An earlier time may have taken the place of this one.
        if now >= state.wake_at {
            state.wake_at = Micros::MAX;
            self.turn(node, |_, _| ());
        }
    }

    /// A node says something: a text, or that it is there. Returns whether there was anybody to send it to.
    pub(crate) fn publish(&mut self, author: NodeId, is_text: bool) -> bool {
        let state = &self.nodes[author as usize];
        if !state.alive {
            return false;
        }
        let (number, topic) = (self.messages.len() as MessageId, state.topic);
        let is_counted = is_text && self.tally.is_open;
        let mut hops = vec![0; self.nodes.len()];
        hops[author as usize] = 1;
        let said = self.now.max(state.busy_until);
        self.messages.push(Message { author, is_text, is_counted, said, hops });
        let data = self.sizes.data(number, is_text);
        let published = self.turn(author, |router, now| {
            let raw = RawMessage { data: &data, topic: ROOM.as_bytes(), ..RawMessage::default() };
            router.publish(topic, &raw, now)
        });
        if let Err(e) = published {
            self.messages.pop();
            if is_text && e == PublishError::Busy {
                self.tally.faults.refused += 1;
                self.after(RETRY, Event::Say(author));
            }
            return false;
        }
        match is_text {
            true => self.tally.texts += 1,
            false => self.tally.announcements += 1,
        }
        if is_counted {
            self.tally.text_audience += self.alive as u64 - 1;
        }
        true
    }

    /// A node reads a connection, or leaves what arrives where it is.
    fn read(&mut self, node: NodeId, from: NodeId, is_on: bool) {
        self.tally.faults.unread += u64::from(!is_on);
        let now = self.now;
        let Some(link) = self.node(node).links.get_mut(from) else { return };
        link.is_read = is_on;
        if is_on {
            for bytes in std::mem::take(&mut link.unread) {
                self.queue.add(now, Event::Bytes(bytes));
            }
        }
    }

    /// Bytes go over a connection.
    fn send(&mut self, from: NodeId, to: NodeId, bytes: Vec<u8>) {
        let (way, size) = (self.one_way(), wire::on_wire(bytes.len()));
        let (now, is_in_mesh) = (self.instant(self.now), self.is_in_mesh(from, to));
        let state = &mut self.nodes[from as usize];
        let Some(link) = state.links.get_mut(to) else { return };
        let connection = link.connection;
        let sent = match self.plan.uplink {
            0.0 => self.now,
            // A megabit a second is a bit each microsecond.
            uplink => state.uplink_free.max(self.now) + (8.0 * size as f64 / uplink) as Micros,
        };
        state.uplink_free = sent;
        // A stream keeps its order.
        let arrival = link.last.max(sent + way);
        link.last = arrival;
        if sent > self.now {
            self.queue.add(sent, Event::Sent { from, to, connection, count: bytes.len() });
        } else {
            state.router.on_sent(&peer_id(to), connection, bytes.len(), now);
        }
        let (mut is_pushed, mut kind) = (is_in_mesh, None);
        for number in wire::messages(&bytes) {
            let message = &self.messages[number as usize];
            is_pushed |= message.author == from && message.said == self.now;
            kind = Some(message.is_text);
            self.tally.copies.sent += 1;
            self.tally.copies.under_way += 1;
        }
        *match kind {
            Some(true) => &mut self.tally.bytes.text,
            Some(false) => &mut self.tally.bytes.presence,
            None => &mut self.tally.bytes.control,
        } += size;
        self.count(from, to, size);
        self.queue.add(arrival, Event::Bytes(Bytes { to, from, connection, bytes, is_pushed }));
    }

    /// The uplink of a node has taken bytes, and the peer has room for them.
    pub(crate) fn on_sent(&mut self, from: NodeId, to: NodeId, connection: ConnectionId, count: usize) {
        let unread = self.nodes[to as usize].links.get(from).map_or(0, Link::unread);
        if unread > limits::QUIC_STREAM_WINDOW as usize {
            return self.after(self.round_trip(), Event::Sent { from, to, connection, count });
        }
        self.turn(from, |router, now| router.on_sent(&peer_id(to), connection, count, now));
    }

    pub(crate) fn on_bytes(&mut self, arrived: Bytes) {
        let (to, from) = (arrived.to, arrived.from);
        let link = self.node(to).links.get_mut(from).filter(|link| link.connection == arrived.connection);
        let is_there = link.is_some();
        if let Some(link) = link.filter(|link| !link.is_read) {
            return link.unread.push(arrived);
        }
        let Bytes { bytes, is_pushed, .. } = arrived;
        for number in wire::messages(&bytes) {
            let copies = &mut self.tally.copies;
            copies.under_way -= 1;
            let message = &mut self.messages[number as usize];
            let hops = match is_pushed {
                true => ASKED_FOR.min(message.hops[from as usize] + 1),
                false => ASKED_FOR,
            };
            match &mut message.hops[to as usize] {
                _ if !is_there => copies.cut += 1,
                new @ 0 => *new = hops | ARRIVED,
                _ => {
                    copies.duplicate += 1;
                    self.tally.text_duplicates += u64::from(message.is_counted);
                }
            }
        }
        if is_there {
            self.turn(to, |router, now| router.on_bytes(&peer_id(from), &bytes, now));
        }
    }

    fn on_event(&mut self, node: NodeId, event: warren_gossip::Event) {
        match event {
            warren_gossip::Event::Received => {
                while let Some(received) = self.node(node).router.next_received() {
                    self.receive(node, received);
                }
            }
            warren_gossip::Event::Subscribed { peer, .. } => self.on_neighbour(node, node_of(&peer)),
            warren_gossip::Event::Stalled { .. } => self.tally.faults.stalled += 1,
            warren_gossip::Event::Unsubscribed { .. } | warren_gossip::Event::Writable => {}
        }
    }

    /// A node checks a message, shows it and forwards it.
    fn receive(&mut self, node: NodeId, received: Received) {
        let Some(number) = wire::number(received.message.data()) else { return };
        let Message { author, is_text, is_counted, said, ref mut hops } = self.messages[number as usize];
        let hops = &mut hops[node as usize];
        if *hops & ARRIVED == 0 {
            // A room knows its latest messages, and drops such a copy (`rooms::replay`).
            self.tally.faults.repeated += 1;
            return;
        }
        *hops &= !ARRIVED;
        let hops = *hops;
        self.now += self.plan.work;
        self.tally.copies.delivered += 1;
        let state = &mut self.nodes[node as usize];
        state.busy_until = self.now;
        if is_counted && state.started <= said {
            self.tally.text_deliveries += 1;
            self.tally.latency.add((self.now - said) / 1000);
            match hops {
                ASKED_FOR => self.tally.asked_for += 1,
                hops => self.tally.hops.add(u64::from(hops) - 1),
            }
        }
        if is_text {
            let latest = state.latest.entry(author).or_default();
            self.tally.faults.disordered += u64::from(number < *latest);
            *latest = number.max(*latest);
        }
        self.heard(node, author, is_text);
        let now = self.instant(self.now);
        self.node(node).router.accept(received, Some(&peer_id(author)), now);
    }

    /// The peers to which a node forwards messages.
    pub(crate) fn mesh(&self, node: NodeId) -> usize {
        let state = &self.nodes[node as usize];
        state.router.mesh(state.topic).count()
    }

    /// How many of them do not forward theirs to it.
    pub(crate) fn one_sided(&self, node: NodeId) -> usize {
        let state = &self.nodes[node as usize];
        state.router.mesh(state.topic).filter(|peer| !self.is_in_mesh(node_of(peer), node)).count()
    }

    pub(crate) fn is_in_mesh(&self, node: NodeId, peer: NodeId) -> bool {
        let state = &self.nodes[node as usize];
        state.router.mesh(state.topic).any(|other| node_of(other) == peer)
    }
}
