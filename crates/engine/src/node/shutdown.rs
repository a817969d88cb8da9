//! Shuts the node down: saves its state, lets its last messages arrive, and says goodbye to its peers.

use std::{
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use async_channel::Sender;
use futures::{FutureExt, StreamExt};
use libp2p::PeerId;
use smol::future;
use warren_base::{delay::Delay, faults::FaultList, optional::run_if};
use warren_model::features::{MQTT, ROOMS};
use warren_rooms::{
    EventBus,
    limits::{DELIVERY, DELIVERY_LOOK},
};

use super::{LoopEvent, Node};
use crate::{
    api::{Answer, Refusal, reply},
    limits::GOODBYE,
};

/// Maximum wait for peers to receive the last messages, after the MQTT server has delayed the shutdown.
/// OpenWrt kills a service 5 s after asking it to stop.
const MQTT_DELIVERY_TIMEOUT: Duration = Duration::from_millis(2500);

/// The state of the node's shutdown.
#[derive(Default)]
pub(super) struct Shutdown {
    /// The channel for the answer to the `quit` command, if a client has requested the shutdown.
    client: Option<Sender<Result<Answer, Refusal>>>,
    /// Whether the loop has yet to act on that command.
    is_quit_pending: bool,
    /// Whether the MQTT server has delayed the shutdown, to send its last messages.
    was_delayed_by_mqtt: bool,
    /// Set when the node has written its files, or has failed to.
    saved: Arc<OnceLock<()>>,
}

impl Shutdown {
    /// Records the client of a `quit` command, which gets its answer at the very end.
    pub(super) fn on_quit(&mut self, client: Sender<Result<Answer, Refusal>>) {
        if let Some(earlier) = self.client.replace(client) {
            reply(&earlier, Ok(Answer::Done));
        }
        self.is_quit_pending = true;
    }

    /// Returns whether a client has given the `quit` command since the last call.
    pub(super) fn take_quit(&mut self) -> bool {
        std::mem::take(&mut self.is_quit_pending)
    }

    /// Whether the loop can stop now. If not, the MQTT server finishes its work first, and then stops the
    /// node again.
    pub(super) fn may_begin(&mut self, event_bus: &EventBus) -> bool {
        let is_delayed_by_mqtt = MQTT.is_built && event_bus.announce_end();
        self.was_delayed_by_mqtt |= is_delayed_by_mqtt;
        !is_delayed_by_mqtt
    }

    /// Returns the cell that is set when the files are written.
    fn saved(&self) -> &Arc<OnceLock<()>> {
        &self.saved
    }

    /// Returns how long to wait until peers have the last messages, or `None` if the node does not wait.
    fn delivery_time(&self) -> Option<Duration> {
        if self.client.is_some() {
            Some(DELIVERY)
        } else {
            self.was_delayed_by_mqtt.then_some(MQTT_DELIVERY_TIMEOUT)
        }
    }

    /// Answers the `quit` command, with a failure if data of the user could not be stored.
    fn answer(&mut self, faults: &FaultList) {
        if let Some(client) = self.client.take() {
            let result = match faults.why_unsaved() {
                Some(why) => Err(Refusal::NotStored(why)),
                None => Ok(Answer::Done),
            };
            reply(&client, result);
        }
    }
}

impl Node {
    /// Returns a cell that is set during the shutdown, when the node has written its files or has failed to.
    pub fn saved(&self) -> Arc<OnceLock<()>> {
        self.api.shutdown.saved().clone()
    }

    /// Saves the state, says goodbye, closes all connections, and notifies the frontends.
    ///
    /// This takes [`GOODBYE`], or as long as the home's router needs to release the port mappings. After a
    /// `quit` command the node first waits until its messages have arrived. It also does so, for a shorter
    /// time, if the MQTT server has delayed the shutdown.
    pub(super) async fn shut_down(mut self) {
        self.connections.store.end(&self.connections.book).await;
        // The futures of the rooms are boxed, so that a build without them has no code to drop one.
        self.rooms.run(|rooms| rooms.save().boxed_local()).await;
        self.contacts.flush().await;
        self.tunnels.run(|tunnels| tunnels.forwards().flush()).await;
        self.choices.flush().await;
        self.api.shutdown.saved().get_or_init(|| ());
        if let Some(time) = self.api.shutdown.delivery_time()
            && self.rooms.get().is_some_and(|rooms| rooms.has_just_sent())
        {
            run_if(|| ROOMS.is_built, self.wait_for_delivery(time)).await;
        }
        let released = self.traversal.port_mapping.close();
        future::zip(self.say_goodbye(), released).await;
        self.rooms.run(|rooms| rooms.close().boxed_local()).await;
        self.api.shutdown.answer(&self.api.faults);
        // Commands that are still queued are refused rather than forgotten.
        for request in self.api.inbox.requests.drain() {
            let refusal = if request.is_message() { Refusal::Stopping } else { Refusal::Ended };
            request.refuse(refusal);
        }
        self.api.event_bus.stop();
    }

    /// Tells the rooms and tunnels that this node is leaving, and closes all connections.
    async fn say_goodbye(&mut self) {
        let deadline = Instant::now() + GOODBYE;
        self.with_rooms(|rooms, node| rooms.say_goodbye(node));
        self.tunnels.with(|tunnels| tunnels.end());
        // Queued messages go out first. Nothing reports when they have left, so they get half of the time.
        self.drive_swarm_until(deadline - GOODBYE / 2).await;
        let peers: Vec<PeerId> = self.swarm.connected_peers().copied().collect();
        for peer in peers {
            // The peer may have disconnected in the meantime.
            let _ = self.swarm.disconnect_peer_id(peer);
        }
        self.drive_swarm_until(deadline).await;
    }

    /// Waits until peers have received this node's messages, because data that the system still buffers may
    /// be lost when the process exits.
    ///
    /// Pings follow the messages on the same connections. There are two rounds, since the first pings may
    /// overtake some messages.
    async fn wait_for_delivery(&mut self, timeout: Duration) {
        let deadline = Instant::now() + timeout;
        let mut ping_rounds = 0;
        while Instant::now() < deadline {
            // `is_checked` says that no pings are pending, and `follow_messages` sends a round of them.
            let has_unsent = self.swarm.behaviour().mesh().is_some_and(|mesh| mesh.has_unsent());
            if !has_unsent && self.connections.is_checked() {
                if ping_rounds == 2 {
                    return;
                }
                ping_rounds += 1;
                self.connections.follow_messages(&self.swarm);
            }
            let Self { swarm, connections, .. } = self;
            let event = async { Some(LoopEvent::Swarm(Box::new(swarm.select_next_some().await))) };
            let checked = async { Some(LoopEvent::Connection(connections.next().await)) };
            // Check again after a while, because no event reports that a stream has accepted bytes.
            let recheck = async {
                Delay::new(DELIVERY_LOOK).await;
                None
            };
            match future::or(future::or(event, checked), recheck).await {
                Some(LoopEvent::Swarm(event)) => self.on_swarm(*event),
                Some(LoopEvent::Connection(event)) => {
                    self.connections.on_event(event, &mut self.swarm, Instant::now());
                }
                _ => {}
            }
        }
    }

    /// Lets the swarm work until no peer is connected or the deadline has passed.
    async fn drive_swarm_until(&mut self, deadline: Instant) {
        let mut timer = Delay::at(deadline);
        while !self.connections.table.is_empty() {
            let swarm = async { Some(self.swarm.select_next_some().await) };
            let timeout = async {
                (&mut timer).await;
                None
            };
            match future::or(swarm, timeout).await {
                Some(event) => self.on_swarm(event),
                None => return,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use async_channel::bounded;
    use warren_base::faults::{Kind, faults};

    use super::*;

    fn answer_to_quit(faults: &FaultList) -> Result<Answer, Refusal> {
        let (client, answer) = bounded(1);
        let mut shutdown = Shutdown::default();
        shutdown.on_quit(client);
        shutdown.answer(faults);
        answer.try_recv().expect("an answer")
    }

    #[test]
    fn the_node_waits_for_its_messages_only_after_quit_or_for_mqtt() {
        let mut shutdown = Shutdown::default();
        assert!(shutdown.may_begin(&EventBus::default()));
        assert_eq!(shutdown.delivery_time(), None);
        shutdown.was_delayed_by_mqtt = true;
        assert_eq!(shutdown.delivery_time(), Some(MQTT_DELIVERY_TIMEOUT));
        shutdown.on_quit(bounded(1).0);
        assert_eq!(shutdown.delivery_time(), Some(DELIVERY));
    }

    #[test]
    fn quit_fails_if_data_of_the_user_is_not_stored() {
        let faults = FaultList::default();
        faults!(faults, Kind::NotCached).begin(&"peers", "read-only".into());
        assert!(matches!(answer_to_quit(&faults), Ok(Answer::Done)));
        faults!(faults, Kind::NotStored).begin(&"mail", "full".into());
        assert!(matches!(answer_to_quit(&faults), Err(Refusal::NotStored(why)) if why == "full"));
    }
}
