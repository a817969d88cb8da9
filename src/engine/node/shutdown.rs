//! The end of a node: state is saved, messages arrive, and peers receive a goodbye.

use std::{
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use futures::StreamExt;
use libp2p::PeerId;
use smol::future;

use super::{Node, Task, limits};
use crate::{
    base::{delay::Delay, features},
    engine::{
        api::{Answer, Event, Refusal, Request, reply},
        limits::{DELIVERY, DELIVERY_LOOK, GOODBYE},
    },
};

impl Node {
    /// What is set when the node, at its end, has written its files or has failed to.
    pub(crate) fn saved(&self) -> Arc<OnceLock<()>> {
        self.api.saved.clone()
    }

    /// Whether the node can end now. Otherwise the MQTT server has its last turns, and then stops it again.
    pub(super) fn may_end(&self, was_held: &mut bool) -> bool {
        let is_held = features::MQTT.is_built && self.api.event_bus.announce_end();
        *was_held |= is_held;
        !is_held
    }

    /// Says goodbye, closes all connections, and informs the frontends. Takes [`GOODBYE`], or as long as the router
    /// takes to release its mappings; a client that asked for the end first waits until its messages have arrived, and so does a node that
    /// `was_held` by its MQTT server, for a shorter time.
    pub(super) async fn end(mut self, quit: Option<Request>, was_held: bool) {
        self.connections.store.end(&self.connections.book).await;
        self.rooms.save().await;
        self.large.end().await;
        self.leaves.flush().await;
        self.mail.run(|mail| mail.end(&mut self.seen)).await;
        self.contacts.flush().await;
        self.choices.flush().await;
        self.api.saved.get_or_init(|| ());
        if (quit.is_some() || was_held) && self.rooms.has_just_sent() {
            self.deliver(if quit.is_some() { DELIVERY } else { limits::MQTT_DELIVERY }).await;
        }
        let released = self.traversal.port_mapping.close();
        future::zip(self.say_goodbye(), released).await;
        // Messages have arrived and were shown until now.
        self.rooms.save().await;
        self.rooms.close();
        if let Some(request) = quit {
            let unsaved = self.api.faults.why_unsaved().map(Refusal::NotStored);
            reply(&request.answer, unsaved.map_or(Ok(Answer::Done), Err));
        }
        // Commands that are still queued are refused rather than forgotten.
        for request in self.api.inbox.requests.drain() {
            reply(&request.answer, Err(Refusal::Ended));
        }
        self.api.event_bus.emit(Event::Stopped);
        self.api.event_bus.close();
    }

    async fn say_goodbye(&mut self) {
        let deadline = Instant::now() + GOODBYE;
        self.in_rooms(|rooms, cx| rooms.end(cx));
        self.tunnels.with(|tunnels| tunnels.end());
        // Queued messages go out first: nothing reports when they have, so the network gets half of the time.
        self.drive(deadline - GOODBYE / 2).await;
        let peers: Vec<PeerId> = self.swarm.connected_peers().copied().collect();
        for peer in peers {
            // It may have disconnected in the meantime.
            let _ = self.swarm.disconnect_peer_id(peer);
        }
        self.drive(deadline).await;
    }

    /// Waits until peers have received the messages of this node: what the system still holds when a process ends may be
    /// lost. Pings come behind them on the same connections; the first ones may overtake some.
    async fn deliver(&mut self, most: Duration) {
        let end = Instant::now() + most;
        let mut pings = 0;
        while Instant::now() < end {
            if !self.swarm.behaviour().mesh.has_unsent() && self.connections.is_checked() {
                if pings == 2 {
                    return;
                }
                pings += 1;
                self.connections.follow_messages(&self.swarm);
            }
            let Self { swarm, connections, .. } = self;
            let event = async { Some(Task::Swarm(Box::new(swarm.select_next_some().await))) };
            let checked = async { Some(Task::Connection(connections.next().await)) };
            // No event tells that a stream has taken bytes.
            let look = async {
                Delay::new(DELIVERY_LOOK).await;
                None
            };
            match future::or(future::or(event, checked), look).await {
                Some(Task::Swarm(event)) => self.on_swarm(*event),
                Some(Task::Connection(event)) => {
                    self.connections.on_event(event, &mut self.swarm, Instant::now());
                }
                _ => {}
            }
        }
    }

    /// Lets the swarm work until no peer is connected or the deadline has passed.
    async fn drive(&mut self, deadline: Instant) {
        let mut timer = Delay::at(deadline);
        while !self.connections.table.is_empty() {
            let swarm = async { Some(self.swarm.select_next_some().await) };
            let late = async {
                (&mut timer).await;
                None
            };
            match future::or(swarm, late).await {
                Some(event) => self.on_swarm(event),
                None => return,
            }
        }
    }
}
