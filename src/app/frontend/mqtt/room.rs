//! The server's side of the node: it joins the room, sends the broker's envelopes there, and brings it the room's messages.

use std::{
    pin::pin,
    task::{Context, Poll},
};

use super::{
    Uptime,
    broker::{Broker, Mirror, RoomState},
    losses::Loss,
};
use crate::{
    app::frontend::limits,
    base::{
        faults::{Kind, faults},
        logs,
        model::{
            Content, Room, Timestamp,
            cursor::{Cursor, Position},
        },
    },
    embed::{Reply, RoomClient},
    engine::api::{Answer, Event, EventReader, Handle, Item, Refusal, Start},
};

pub(super) struct RoomLink {
    pub(super) client: RoomClient,
    /// The broker's own envelopes come back with their time.
    pub(super) events: EventReader,
    /// How far the broker has read the room. `None`: it begins with the next message.
    pub(super) cursor: Option<Cursor>,
    mirror: Mirror,
    step: NextCommand,
    request: Option<Reply>,
    /// When to repeat what the node has refused, if an envelope waits.
    retry: Uptime,
    /// A standing fault says that clients are refused.
    has_warned: bool,
}

/// What to ask of the node next.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum NextCommand {
    Join,
    Follow,
    LoadRetained,
    Send,
}

impl RoomLink {
    pub(super) fn new(node: Handle, room: Room) -> Self {
        let mirror = Mirror::new(node.clone(), room.clone());
        let client = RoomClient::new(node, room);
        RoomLink {
            mirror,
            events: client.envelopes(),
            client,
            cursor: None,
            step: NextCommand::Join,
            request: None,
            retry: Uptime(0),
            has_warned: false,
        }
    }

    /// Hands the broker the room's messages. Ready: the node has ended.
    pub(super) fn poll_events(&mut self, broker: &mut Broker, cx: &mut Context<'_>) -> Poll<()> {
        // Envelopes must not overtake the cursor that they move.
        while broker.is_ready() && !(self.step == NextCommand::Follow && self.request.is_some()) {
            let event = match std::task::ready!(pin!(self.events.recv()).poll(cx)) {
                Some(Item::Event(event)) => event,
                Some(Item::Missed(count)) => {
                    broker.losses.add(Loss::Gap, count, self.client.room.as_str());
                    (self.mirror.is_stale, broker.has_gap) = (true, true);
                    continue;
                }
                None => return Poll::Ready(()),
            };
            self.on_event(&event, broker);
        }
        Poll::Pending
    }

    fn on_event(&mut self, event: &Event, broker: &mut Broker) {
        let own = &self.client.room;
        match event {
            Event::Envelope(envelope) => {
                broker.on_envelope(envelope);
                self.advance(envelope.position, broker);
            }
            Event::At(gap, position) => {
                if let Event::Gap { count, .. } = **gap {
                    broker.losses.add(Loss::Gap, count as usize, own.as_str());
                    (self.mirror.is_stale, broker.has_gap) = (true, true);
                }
                self.advance(*position, broker);
            }
            Event::RoomFounded(room) | Event::RoomOpened(room) if room == own => broker.check_room_again(),
            Event::Broker(peer, Some(nick)) => broker.on_home(*peer, nick, true),
            Event::PeerConnected { peer, .. } => broker.on_presence(peer, true),
            Event::Broker(peer, None) | Event::PeerDisconnected { peer, .. } => {
                broker.on_presence(peer, false)
            }
            Event::MemberLeft { room, peer, .. } if room == own => broker.on_presence(peer, false),
            _ => {}
        }
    }

    fn advance(&mut self, position: Option<Position>, broker: &Broker) {
        if let (Some(cursor), Some(position)) = (&mut self.cursor, position) {
            cursor.advance(position, Timestamp::from_ms(broker.wall_ms));
        }
    }

    /// Handles the node's answer, and makes the next request.
    pub(super) fn poll_requests(&mut self, broker: &mut Broker, cx: &mut Context<'_>) {
        self.mirror.is_stale |= self.events.take_earlier();
        if self.step >= NextCommand::LoadRetained && self.may_ask(broker) {
            if let Err(refusal) = self.mirror.poll(broker, cx) {
                self.step = NextCommand::LoadRetained;
                self.on_answer(Err(refusal), broker);
            } else if self.step == NextCommand::LoadRetained && self.mirror.is_loaded() {
                self.on_open(broker);
            }
        }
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
        let is_ready = !broker.outbox.is_empty() && self.request.is_none();
        match broker.room {
            RoomState::Closed => is_ready.then_some(self.retry),
            _ => (is_ready && self.step != NextCommand::LoadRetained).then_some(Uptime(0)),
        }
    }

    fn may_ask(&self, broker: &Broker) -> bool {
        broker.room != RoomState::Closed || self.due(broker).is_some_and(|due| due <= broker.now)
    }

    fn next_request(&self, broker: &mut Broker) -> Option<Reply> {
        if !self.may_ask(broker) {
            return None;
        }
        Some(match self.step {
            NextCommand::Join => self.client.join(),
            NextCommand::Follow => self.client.follow(self.cursor.clone().map_or(Start::Now, Start::Cursor)),
            NextCommand::LoadRetained => return None,
            NextCommand::Send => self.client.send(Content::Data(broker.outbox.next()?)),
        })
    }

    fn on_answer(&mut self, answer: Result<Answer, Refusal>, broker: &mut Broker) {
        broker.work += 1;
        match &answer {
            Ok(Answer::Sent { .. }) => {
                broker.outbox.on_stored();
                self.on_open(broker);
            }
            Ok(Answer::Following(_, cursor)) => {
                (self.cursor, self.step) = (Some(cursor.clone()), NextCommand::LoadRetained);
                // It was closed until it could be joined.
                broker.check_room_again();
                broker.retained.is_unpadded = self.client.is_public();
            }
            Ok(_) => self.step = NextCommand::Follow,
            Err(refusal) => {
                let advice = match refusal {
                    Refusal::NotPrivate(_) => {
                        "; make it one with 'warren invite --private', or give --mqtt-public"
                    }
                    _ => "",
                };
                self.has_warned = true;
                let message = format!("MQTT: clients are refused for now: {refusal}{advice}");
                faults!(Kind::Unavailable).begin(&"--mqtt", message);
                (self.retry, broker.room) = (broker.now.after(limits::MQTT_RETRY), RoomState::Closed);
            }
        }
    }

    fn on_open(&mut self, broker: &mut Broker) {
        (self.step, broker.room) = (NextCommand::Send, RoomState::Open);
        if std::mem::take(&mut self.has_warned) {
            faults!(Kind::Unavailable).end(&"--mqtt");
            logs::info!("MQTT: '{}' is open, and clients are accepted now", self.client.room);
        }
    }
}
