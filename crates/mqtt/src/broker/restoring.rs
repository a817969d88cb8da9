//! Fetches retained payloads back from the room when a client needs them.
//!
//! When memory is short, the broker sheds payloads, and keeps only their hashes (see `retained/shedding.rs`).

use std::{
    sync::Arc,
    task::{Context, Poll},
};

use warren_engine::api::{Handle, Reply, RoomClient};
use warren_model::Room;

use super::Broker;
use crate::{limits, losses::Loss, publication::Publication, session::Source};

/// Requests shed payloads. It is a separate client of the node, so that its requests do not wait behind a
/// message that the broker is sending to the room.
pub(crate) struct Restorer {
    client: RoomClient,
    /// The pending request. It yields one payload for each of `messages`.
    request: Option<Reply<Vec<Vec<u8>>>>,
    /// The messages whose payloads are requested. After the answer, it holds the restored messages, which
    /// keeps them from being shed again.
    messages: Vec<Arc<Publication>>,
}

impl Restorer {
    pub(crate) fn new(node: Handle, room: Room) -> Self {
        Restorer { client: RoomClient::new(node, room), request: None, messages: Vec::new() }
    }

    /// Sends the next request if one is needed, and handles the node's answer.
    pub(crate) fn poll(&mut self, broker: &mut Broker, cx: &mut Context<'_>) {
        while self.request.is_none()
            && let Some(topic) = broker.take_topic_to_fetch()
        {
            let Some(messages) = broker.retained.messages_to_fetch(&topic) else { continue };
            let hash = |message: &Arc<Publication>| broker.retained.subject_hash(&message.topic).unwrap_or(0);
            self.request = Some(self.client.payloads(messages.iter().map(hash).collect()));
            self.messages = messages;
        }
        let Some(Poll::Ready(answer)) = self.request.as_mut().map(|request| request.as_mut().poll(cx)) else {
            return;
        };
        self.request = None;
        // Any work makes the server run another turn, in which the sessions can use the payloads.
        broker.turn_work += 1;
        if answer.is_err() {
            // The disk cannot be read. The waiting sessions go on without these messages.
            let topic = self.messages.first().map_or("", |message| &message.topic);
            broker.losses.add(Loss::Gap, self.messages.len(), topic);
            broker.retained.refetch_at = Some(broker.now.after(limits::MQTT_RETRY));
        }
        let mut payloads = answer.unwrap_or_default().into_iter();
        for wanted in std::mem::take(&mut self.messages) {
            if let Some((message, is_owed)) =
                broker.retained.restore(&wanted, &payloads.next().unwrap_or_default())
            {
                // An owed message is one that the sessions from before a restart have yet to get.
                if is_owed {
                    broker.distribute_to(&|session| session.is_restored, &message, None, Source::Unlogged);
                }
                self.messages.push(message);
            }
        }
    }
}

impl Broker {
    /// Takes the next topic whose shed payload a session is waiting for: either the message is owed to
    /// sessions from before a restart, or it is to be sent to a new subscription (a replay).
    fn take_topic_to_fetch(&mut self) -> Option<String> {
        let of_replay =
            || self.sessions.iter_mut().find_map(|session| session.queue.replays.awaited_topic.take());
        self.retained.owed.pop().or_else(of_replay)
    }
}
