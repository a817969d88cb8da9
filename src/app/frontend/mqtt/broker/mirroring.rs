//! The broker's copy of the room's retained values follows the room, also where no envelope tells of a change.

use std::{
    task::{Context, Poll},
    time::Duration,
};

use super::{Broker, Provenance, version};
use crate::{
    app::frontend::mqtt::losses::Loss,
    base::model::{Message, Room},
    embed::{Reply, RoomClient},
    engine::api::{Handle, Refusal, internal::Retained, walk::Walk},
};

/// Reads the retained values of the room. It is a client of its own, so it does not wait behind an envelope.
pub(in crate::app::frontend::mqtt) struct Mirror {
    client: RoomClient,
    walk: Walk,
    /// With the serial that the broker's copy had then.
    request: Option<(Reply<Retained>, u64)>,
    /// Another pass may find something.
    pub(in crate::app::frontend::mqtt) is_stale: bool,
}

impl Mirror {
    pub(in crate::app::frontend::mqtt) fn new(node: Handle, room: Room) -> Self {
        Mirror { client: RoomClient::new(node, room), walk: Walk::default(), request: None, is_stale: false }
    }

    /// Whether the broker has got all that the room had at first.
    pub(in crate::app::frontend::mqtt) fn is_loaded(&self) -> bool {
        self.walk.from.is_some()
    }

    /// Handles the node's answer, and makes the next request.
    pub(in crate::app::frontend::mqtt) fn poll(
        &mut self,
        broker: &mut Broker,
        cx: &mut Context<'_>,
    ) -> Result<(), Refusal> {
        // The envelopes that wait for a busy broker come first.
        if !broker.is_ready() && !broker.retained.is_overfull() {
            return Ok(());
        }
        if self.request.is_none() {
            let walk = if broker.retained.is_overfull() {
                None
            } else if !self.is_loaded() || self.walk.bookmark.is_some() || std::mem::take(&mut self.is_stale)
            {
                Some(Box::new(self.walk))
            } else {
                return Ok(());
            };
            let request = self.client.retained(walk);
            self.request = Some((request, broker.retained.serial));
        }
        let Some((request, serial)) = &mut self.request else { return Ok(()) };
        let (Poll::Ready(answer), serial) = (request.as_mut().poll(cx), *serial) else { return Ok(()) };
        self.request = None;
        broker.work += 1;
        match answer.inspect_err(|_| self.walk = Walk::default())? {
            Retained::Values(messages, walk) => {
                messages.iter().for_each(|(message, rank, age)| {
                    broker.on_retained(message, *rank, *age, !self.is_loaded())
                });
                self.walk = *walk;
            }
            Retained::Subjects(subjects) => {
                broker
                    .retained
                    .keep_only(&subjects, serial, &mut |topic| broker.losses.add(Loss::Evicted, 1, topic));
            }
        }
        Ok(())
    }
}

impl Broker {
    /// The room has this retained value or deletion. `is_loaded`: it had it when the broker began.
    pub(in crate::app::frontend::mqtt) fn on_retained(
        &mut self,
        message: &Message,
        rank: u64,
        age: Duration,
        is_loaded: bool,
    ) {
        let Some(data) = message.content.data() else { return };
        self.work += data.bytes.len();
        if let Some(own) = data.position().filter(|position| position.series == self.outbox.position.series) {
            self.on_own_stored(data, own.number, version(message, rank));
        } else if self.is_news(message, rank) {
            // A deletion is for those that may have got a value.
            let is_told = !data.bytes.is_empty()
                || self.retained.has_lost
                || self.retained.may_have(self.topic_of(data.subject.as_str()));
            let arrival = if is_told && !is_loaded { Provenance::Mirrored } else { Provenance::Loaded };
            self.accept(message, rank, arrival, age);
        }
    }

    /// Whether a message changes the retained value of its topic.
    pub(super) fn is_news(&self, message: &Message, rank: u64) -> bool {
        let Some(data) = message.content.data().filter(|data| data.is_retained) else { return false };
        self.retained.get(self.topic_of(data.subject.as_str())).is_none_or(|known| {
            known.version.rank() < rank || known.version.rank() == rank && !known.has_payload(&data.bytes)
        })
    }
}
