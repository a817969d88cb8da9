//! Fetches the retained payloads that the broker has shed, when a client is to get them.

use std::{
    sync::Arc,
    task::{Context, Poll},
};

use super::Broker;
use crate::{
    app::frontend::mqtt::{publication::Publication, session::Source},
    base::model::Room,
    embed::{Reply, RoomClient},
    engine::api::Handle,
};

/// A client of its own, so that it does not wait behind an envelope.
pub(in crate::app::frontend::mqtt) struct Restorer {
    client: RoomClient,
    request: Option<Reply<Vec<Vec<u8>>>>,
    /// The messages that are asked for. After the answer, the whole ones, which are not shed again while they are here.
    messages: Vec<Arc<Publication>>,
}

impl Restorer {
    pub(in crate::app::frontend::mqtt) fn new(node: Handle, room: Room) -> Self {
        Restorer { client: RoomClient::new(node, room), request: None, messages: Vec::new() }
    }

    /// Handles the node's answer, and makes the next request.
    pub(in crate::app::frontend::mqtt) fn poll(&mut self, broker: &mut Broker, cx: &mut Context<'_>) {
        while self.request.is_none()
            && let Some(topic) = broker.next_lacking()
        {
            let Some(messages) = broker.retained.wanted(&topic) else { continue };
            let hash = |message: &Arc<Publication>| broker.retained.subject_hash(&message.topic).unwrap_or(0);
            self.request = Some(self.client.payloads(messages.iter().map(hash).collect()));
            self.messages = messages;
        }
        let Some(Poll::Ready(answer)) = self.request.as_mut().map(|request| request.as_mut().poll(cx)) else {
            return;
        };
        self.request = None;
        broker.work += 1;
        let mut payloads = answer.unwrap_or_default().into_iter();
        for wanted in std::mem::take(&mut self.messages) {
            if let Some((message, is_owed)) =
                broker.retained.restore(&wanted, &payloads.next().unwrap_or_default())
            {
                if is_owed {
                    broker.distribute_to(&|session| session.is_restored, &message, None, Source::Unlogged);
                }
                self.messages.push(message);
            }
        }
    }
}

impl Broker {
    fn next_lacking(&mut self) -> Option<String> {
        let of_replay = || self.sessions.iter_mut().find_map(|session| session.queue.replays.lacking.take());
        self.retained.owed.pop().or_else(of_replay)
    }
}
