//! The server's side of the node: it joins the room, sends the broker's envelopes there, and brings it the room's messages.

use std::{
    pin::pin,
    task::{Context, Poll},
};

use super::{
    Uptime,
    broker::{Broker, RoomState},
    losses::Loss,
};
use crate::{
    api::current::{Answer, Event, EventReader, Handle, Item, Refusal},
    embed::{Reply, RoomClient},
    limits,
    model::{Content, Room},
};

pub(super) struct RoomLink {
    client: RoomClient,
    /// The broker's own envelopes come back with their time.
    events: EventReader,
    step: NextCommand,
    request: Option<Reply>,
    /// When to repeat what the node has refused, if an envelope waits.
    retry: Uptime,
    /// The log says that clients are refused.
    has_warned: bool,
}

/// What to ask of the node next.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum NextCommand {
    Join,
    LoadRetained,
    Send,
}

impl RoomLink {
    pub(super) fn new(node: Handle, room: Room) -> Self {
        let client = RoomClient::new(node, room);
        RoomLink {
            events: client.envelopes(),
            client,
            step: NextCommand::Join,
            request: None,
            retry: Uptime(0),
            has_warned: false,
        }
    }

    /// Hands the broker the room's messages. Ready: the node has ended.
    pub(super) fn poll_events(&mut self, broker: &mut Broker, cx: &mut Context<'_>) -> Poll<()> {
        while broker.is_ready() {
            let event = match std::task::ready!(pin!(self.events.recv()).poll(cx)) {
                Some(Item::Event(event)) => event,
                Some(Item::Missed(count)) => {
                    broker.losses.add(Loss::Gap, count, self.client.room.as_str());
                    self.step = self.step.min(NextCommand::LoadRetained);
                    continue;
                }
                None => return Poll::Ready(()),
            };
            let (messages, is_history) = match &*event {
                Event::Data(message) => (std::slice::from_ref(message), false),
                Event::History(messages) => (&messages[..], true),
                Event::Gap { room, count, .. } if *room == self.client.room => {
                    broker.losses.add(Loss::Gap, *count as usize, room.as_str());
                    continue;
                }
                Event::RoomFounded(room) | Event::RoomOpened(room) if *room == self.client.room => {
                    broker.check_room_again();
                    continue;
                }
                _ => continue,
            };
            for message in messages.iter().filter(|message| message.room == self.client.room) {
                broker.on_message(message, is_history);
                // History does not say which values were deleted.
                if is_history && message.content.data().is_some() {
                    self.step = self.step.min(NextCommand::LoadRetained);
                }
            }
        }
        Poll::Pending
    }

    /// Handles the node's answer, and makes the next request.
    pub(super) fn poll_requests(&mut self, broker: &mut Broker, cx: &mut Context<'_>) {
        loop {
            if let Some(request) = &mut self.request {
                let Poll::Ready(answer) = request.as_mut().poll(cx) else { return };
                self.request = None;
                self.on_answer(answer, broker);
            }
            let Some(request) = self.next_request(broker) else { return };
            self.request = Some(request);
        }
    }

    /// When [`Self::poll_requests`] has something to do.
    pub(super) fn due(&self, broker: &Broker) -> Option<Uptime> {
        let due = broker.outbox.due().filter(|_| self.request.is_none())?;
        Some(if broker.room == RoomState::Closed { due.max(self.retry) } else { due })
    }

    fn next_request(&self, broker: &mut Broker) -> Option<Reply> {
        if broker.room == RoomState::Closed && self.due(broker)? > broker.now {
            return None;
        }
        Some(match self.step {
            NextCommand::Join => self.client.join(),
            NextCommand::LoadRetained => self.client.retained("#".parse().ok()?),
            NextCommand::Send => self.client.send(Content::Data(broker.outbox.next(broker.now)?)),
        })
    }

    fn on_answer(&mut self, answer: Result<Answer, Refusal>, broker: &mut Broker) {
        broker.work += 1;
        match &answer {
            Ok(Answer::Sent { .. }) => {
                broker.outbox.on_stored();
                broker.room = RoomState::Open;
            }
            Ok(Answer::History(_, messages)) => {
                broker.on_retained(messages);
                (self.step, broker.room) = (NextCommand::Send, RoomState::Open);
            }
            Ok(_) => self.step = NextCommand::LoadRetained,
            Err(refusal) => {
                let advice = match refusal {
                    Refusal::NotPrivate(_) => {
                        "; make it one with 'warren invite --private', or give --mqtt-public"
                    }
                    _ => "",
                };
                self.has_warned |= broker.may_warn();
                broker.report(format_args!("clients are refused for now: {refusal}{advice}"));
                (self.retry, broker.room) = (broker.now.after(limits::MQTT_RETRY), RoomState::Closed);
            }
        }
        if broker.room == RoomState::Open && std::mem::take(&mut self.has_warned) {
            // At the level of the refusal.
            log::warn!("MQTT: '{}' is open, and clients are accepted now", self.client.room);
        }
    }
}
