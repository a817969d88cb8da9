//! Chooses the message that a client gets next from its queue.
//!
//! The retained messages of a new subscription go before later messages. A message whose large payload is
//! still being fetched holds up only its own topic, and messages on other topics overtake it.
//!
//! Sending a new subscription its retained messages is called a replay.

use std::{sync::Arc, task::Poll, time::Duration};

use warren_engine::api::{LargePayload, Refusal};
use warren_model::large::Large;

use super::{Delivery, DeliveryOptions, Queue};
use crate::{
    connection::Connection,
    large::Payloads,
    limits,
    losses::{Loss, Losses},
    publication::Publication,
    retained::{Replay, Retained},
};

/// Delay before the large payload of a retained message is requested again.
const REFETCH_DELAY: Duration = Duration::from_secs(5);

/// Maximum number of topics of one connection that wait for a large payload while other topics proceed.
const MAX_FETCHING_TOPICS: usize = 64;

/// Maximum number of queued messages that may be overtaken while their topics wait for a large payload. Each
/// is examined for every message that is sent.
const MAX_OVERTAKEN_MESSAGES: usize = 1024;

/// A client is sent more retained messages only up to this many unacknowledged bytes, so that publishers
/// never wait for retained messages.
const MQTT_REPLAY_BYTES: usize = limits::MQTT_CONGESTED_BYTES / 2;

/// The parts of the broker that a queue needs for sending.
pub(crate) struct SendContext<'a> {
    pub retained: &'a Retained,
    pub payloads: &'a Payloads,
    pub losses: &'a mut Losses,
    /// The work done in this poll of the server, which the broker bounds.
    pub(crate) turn_work: &'a mut usize,
}

/// The large payload to write after the head of a packet, `None` for an ordinary payload, or the reason why
/// the message is lost.
pub(super) type Payload = Result<Option<LargePayload>, Loss>;

impl Queue {
    /// Schedules the retained messages for a subscription, behind the messages that are already waiting.
    pub(crate) fn replay(&mut self, replay: Replay) {
        if self.replays.is_empty() {
            for delivery in
                self.waiting.iter_mut().rev().take_while(|delivery| !delivery.options.precedes_replays)
            {
                delivery.options.precedes_replays = true;
            }
        }
        self.replays.push(replay);
    }

    /// Whether the next message of a replay belongs at the index `at` of `waiting`.
    fn is_replay_next(&self, at: usize) -> bool {
        // Earlier messages that have yet to be read from the room go first.
        if self.replays.is_empty() || self.deferred.holds_replays() {
            return false;
        }
        // So does the message at this index, if it was sent before or was queued before the subscription.
        let goes_first = |next: &Delivery| next.id != 0 || next.options.precedes_replays;
        !self.waiting.get(at).is_some_and(goes_first)
    }

    /// Returns the index in `waiting` of the first message that can be written, and its payload.
    pub(super) fn choose(
        &mut self,
        connection: &Connection,
        context: &mut SendContext<'_>,
    ) -> Option<(usize, Payload)> {
        let is_in_flight_full = self.in_flight.len() >= connection.max_in_flight;
        // One message for each topic that waits for a large payload.
        let mut blocked: Vec<Arc<Publication>> = Vec::new();
        for at in 0..MAX_OVERTAKEN_MESSAGES {
            if self.is_replay_next(at) {
                if is_in_flight_full
                    || self.in_flight.iter().map(Delivery::size).sum::<usize>() > MQTT_REPLAY_BYTES
                {
                    return None;
                }
                match self.replays.next(context.retained, &self.permissions, context.turn_work) {
                    Some(message) => {
                        let mut options =
                            DeliveryOptions { precedes_replays: true, ..DeliveryOptions::default() };
                        options.add(self.replays.subscription()?, &message);
                        let delivery = Delivery::new(message, options);
                        self.bytes += delivery.size();
                        self.waiting.insert(at, delivery);
                    }
                    // All replays are complete, so the queued messages are next.
                    None if self.replays.is_empty() => {}
                    // The replay continues in a later poll, and the queued messages must not overtake it.
                    None => return None,
                }
            }
            let next = self.waiting.get_mut(at)?;
            if blocked.iter().any(|other| other.topic == next.message.topic) {
                continue;
            }
            if is_in_flight_full && next.options.qos > 0 {
                // Give back the large payloads that have arrived. The node cannot free one while it is held
                // here, and the client may never acknowledge enough to be sent it.
                for delivery in self.waiting.iter_mut().take(MAX_OVERTAKEN_MESSAGES) {
                    delivery.release_payload(context.payloads);
                }
                return None;
            }
            // Large payloads that nobody provides may occupy only half of the topics that can wait.
            let may_keep_retrying = blocked.len() < MAX_FETCHING_TOPICS / 2;
            match next.poll_payload(connection, context, may_keep_retrying) {
                Poll::Ready(payload) => return Some((at, payload)),
                Poll::Pending if blocked.len() < MAX_FETCHING_TOPICS => blocked.push(next.message.clone()),
                Poll::Pending => return None,
            }
        }
        None
    }
}

impl Delivery {
    /// Fetches the message's large payload, if it has one. If `may_keep_retrying`, a message that is still
    /// the retained one of its topic keeps retrying for as long as no member provides the payload.
    fn poll_payload(
        &mut self,
        connection: &Connection,
        context: &SendContext<'_>,
        may_keep_retrying: bool,
    ) -> Poll<Payload> {
        // At QoS 2, the client has confirmed the message, and only the PUBREL is left to send.
        if self.is_released {
            return Poll::Ready(Ok(None));
        }
        let Some(large) = Large::of(&self.message.payload) else {
            return Poll::Ready(Ok(None));
        };
        if large.size > connection.max_packet_bytes {
            return Poll::Ready(Err(Loss::TooLarge));
        }
        let SendContext { retained, payloads, .. } = context;
        let options = &mut self.options;
        let is_still_retained = retained
            .get(&self.message.topic)
            .is_some_and(|entry| entry.message.payload == self.message.payload);
        let mut pause = Duration::ZERO;
        while !options.has_payload_request_failed || is_still_retained && may_keep_retrying {
            let request = options.payload.get_or_insert_with(|| payloads.fetch(&large, pause));
            let result = std::task::ready!(payloads.poll(request));
            options.payload = None;
            match result {
                Ok((payload, _)) => {
                    options.has_payload_request_failed = false;
                    return Poll::Ready(Ok(Some(payload)));
                }
                Err(Refusal::TooLarge { .. }) => return Poll::Ready(Err(Loss::TooLarge)),
                Err(Refusal::NoPayload(_)) => {
                    options.has_payload_request_failed = true;
                    pause = REFETCH_DELAY;
                }
                Err(_) => break,
            }
        }
        Poll::Ready(Err(Loss::NoPayload))
    }

    /// Drops a large payload that has arrived. It is requested again when it is needed.
    fn release_payload(&mut self, payloads: &Payloads) {
        if let Some(request) = &mut self.options.payload
            && payloads.poll(request).is_ready()
        {
            self.options.payload = None;
        }
    }
}
