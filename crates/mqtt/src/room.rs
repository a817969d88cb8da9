//! Connects the broker to the node.
//!
//! [`RoomLink`] joins the room, sends the envelopes of the broker's outbox there, and passes the room's
//! messages to the broker. If the node refuses the room, it reports a fault and retries.

use std::{
    collections::VecDeque,
    pin::pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures::{TryFutureExt, future::BoxFuture};
use warren_base::{
    faults::{FaultList, Kind, faults},
    logs,
};
use warren_engine::api::{Answer, Handle, Refusal, Reply, RoomClient};
use warren_model::{
    Content, Room, Timestamp,
    cursor::{Cursor, Step},
    event::Event,
};
use warren_private::PrivateError;
use warren_rooms::{AnswerMode, EventReader, Item, LogPage, RoomError, SendMode, Start};

use crate::{
    Uptime,
    broker::{Broker, Mirror, RoomState, restoring::Restorer},
    limits,
    losses::Loss,
};

/// After a crash, how long the room's log must be silent before the journal's envelopes count as missing from
/// it.
const RECOVERY_QUIET_TIME: Duration = Duration::from_secs(3);

pub struct RoomLink {
    pub client: RoomClient,
    /// The node's events. They include the broker's own envelopes, once the room has them.
    pub events: EventReader,
    /// How far the broker has read the room. With `None`, reading begins at the next message.
    pub cursor: Option<Cursor>,
    /// `--mqtt-late`: whether persistent sessions get a late message even after a later one of its author and topic.
    pub wants_late: bool,
    /// Whether the cursor has moved since the latest commit of the journal.
    pub(crate) has_cursor_advanced: bool,
    /// A journaled envelope that has come back as an event before the node's answer for it. It is held back,
    /// because if the cursor passed the envelope now, a restart after a crash would not find it in the log.
    held_event: Option<Arc<Event>>,
    /// Until this time, the log may still turn out to have the envelopes that were recovered from the
    /// journal. They are not sent again before.
    resend_recovered_at: Uptime,
    /// Keeps the broker's copy of the retained messages in step with the room.
    mirror: Mirror,
    /// Whether the node has reported the loss of its own last messages, and the broker has yet to act on that. The node
    /// does so once it has fetched what the members have, so its old retained messages no longer overrule theirs.
    has_lost_past: bool,
    /// Fetches the retained payloads that the broker has freed to save memory.
    restorer: Restorer,
    /// Reads log pages for sessions. It is a separate client, so that its requests do not wait behind an
    /// envelope.
    page_client: RoomClient,
    page_request: Option<Reply<LogPage>>,
    phase: Phase,
    /// The pending request to join or follow the room. Only the latter yields a cursor.
    request: Option<Reply<Option<Cursor>>>,
    /// The envelope that is waiting for space in the node's command queue. There is only one at a time, so
    /// that none overtakes another.
    enqueuing: Option<BoxFuture<'static, Result<Reply, Refusal>>>,
    /// The pending answers for the envelopes that the node has, in order.
    answers: VecDeque<Reply>,
    /// When to retry after a refusal, if an envelope is waiting.
    retry_at: Uptime,
    /// Whether a fault is active that reports that clients are refused.
    pub(crate) has_refusal_fault: bool,
    pub faults: FaultList,
}

/// The steps of setting up the link, in order. The last one, `Send`, is normal operation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Join,
    Follow,
    LoadRetained,
    Send,
}

impl RoomLink {
    pub fn new(node: Handle, room: Room, wants_late: bool) -> Self {
        let mirror = Mirror::new(node.clone(), room.clone());
        let restorer = Restorer::new(node.clone(), room.clone());
        let page_client = RoomClient::new(node.clone(), room.clone());
        let faults = node.faults.clone();
        let client = RoomClient::new(node, room);
        RoomLink {
            mirror,
            has_lost_past: false,
            restorer,
            page_client,
            page_request: None,
            events: client.envelopes(),
            client,
            cursor: None,
            wants_late,
            has_cursor_advanced: false,
            held_event: None,
            resend_recovered_at: Uptime(0),
            phase: Phase::Join,
            request: None,
            enqueuing: None,
            answers: VecDeque::new(),
            retry_at: Uptime(0),
            has_refusal_fault: false,
            faults,
        }
    }

    /// Passes the room's events to the broker, for as long as it accepts them. Returns `Ready` if the node
    /// has stopped.
    pub(crate) fn poll_events(&mut self, broker: &mut Broker, cx: &mut Context<'_>) -> Poll<()> {
        // A leaf takes part in the room through a link to one member, its hub. Tell the broker whether this
        // node is a leaf, and which of its links are up.
        broker.leaf = self.client.leaf();
        self.events.set_has_clean_sessions(broker.has_clean_sessions());
        if let Some(storage) = self.client.broker_storage() {
            broker.retained.space = storage.space;
            broker.has_disk_failed = storage.has_failed;
        }
        if let Some(links) = self.client.take_links() {
            broker.on_links(links);
        }
        // While the request to follow is pending, envelopes wait: they must not overtake the cursor that they
        // advance.
        while broker.is_ready() && !(self.phase == Phase::Follow && self.request.is_some()) {
            let item = match self.held_event.take() {
                Some(event) => Some(Item::Event(event)),
                None => std::task::ready!(pin!(self.events.recv()).poll(cx)),
            };
            let event = match item {
                Some(Item::Event(event)) => event,
                Some(Item::Missed(count)) => {
                    broker.losses.add(Loss::Gap, count.max(1), self.client.room.as_str());
                    self.mirror.is_stale = true;
                    broker.has_gap = true;
                    continue;
                }
                None => return Poll::Ready(()),
            };
            if let Event::Envelope(envelope) = &*event
                && let Some(position) = envelope.message.content.data().and_then(|data| data.position())
                && broker.outbox.is_journaled_and_unanswered(position)
            {
                self.held_event = Some(event);
                break;
            }
            self.on_event(&event, broker);
        }
        Poll::Pending
    }

    fn on_event(&mut self, event: &Event, broker: &mut Broker) {
        let own_room = &self.client.room;
        match event {
            Event::Envelope(envelope) => {
                // Old messages are still arriving, and the journal's envelopes may be among them.
                if envelope.is_earlier {
                    self.resend_recovered_at = broker.now.after(RECOVERY_QUIET_TIME);
                }
                // A history may have messages without a number, whose `run` is 0. Their order is not
                // promised, so none of them counts as late.
                let is_late = |step: &Step| step.is_late && step.position.next.run != 0;
                broker.with_envelope(envelope, |broker| {
                    if envelope.position.as_ref().is_some_and(is_late) {
                        broker.on_late_envelope(envelope, self.wants_late);
                    } else {
                        broker.on_envelope(envelope);
                    }
                });
                self.advance(envelope.position.as_ref(), broker);
            }
            Event::At(gap, position) => {
                if let Event::Gap { count, peer, is_of_leaf, .. } = **gap {
                    // If the number of missing messages is unknown, `count` is 0.
                    broker.losses.add(Loss::Gap, count.max(1) as usize, own_room.as_str());
                    let is_own = peer.is_some() && peer == broker.local_peer && !is_of_leaf;
                    self.has_lost_past |= is_own && count == 0;
                    self.mirror.is_stale = true;
                    broker.has_gap = true;
                }
                self.advance(position.as_ref(), broker);
            }
            Event::RoomFounded(room) | Event::RoomOpened(room) if room == own_room => {
                broker.check_room_again()
            }
            Event::Broker(peer, Some(nick)) => broker.on_other_broker(*peer, nick, true),
            Event::PeerConnected { peer, .. } => broker.on_presence(peer, true),
            Event::Broker(peer, None) | Event::PeerDisconnected { peer, .. } => {
                broker.on_presence(peer, false)
            }
            Event::MemberLeft { room, peer, .. } if room == own_room => broker.on_presence(peer, false),
            _ => {}
        }
    }

    /// Advances the cursor past an envelope or a gap.
    fn advance(&mut self, position: Option<&Step>, broker: &Broker) {
        if let Some(cursor) = &mut self.cursor
            && let Some(position) = position
        {
            cursor.apply_step(position, Timestamp::from_ms(broker.wall_ms));
            self.has_cursor_advanced = true;
        }
    }

    /// Handles the node's answers, and sends the next requests.
    pub(crate) fn poll_requests(&mut self, broker: &mut Broker, cx: &mut Context<'_>) {
        // The list holds only the envelopes that the node fails to store in this turn of the server.
        broker.outbox.unstored_envelopes.clear();
        self.restorer.poll(broker, cx);
        // This is true if the retained messages may have changed without an event.
        if self.events.take_earlier() {
            self.mirror.is_stale = true;
        }
        if self.phase >= Phase::LoadRetained && self.may_send_command(broker) {
            if let Err(refusal) = self.mirror.poll(broker, cx) {
                self.phase = Phase::LoadRetained;
                self.on_answer(Err(refusal), broker);
            } else if self.phase == Phase::LoadRetained && self.mirror.is_loaded() {
                self.on_open(broker);
            }
        }
        if self.mirror.is_current() && std::mem::take(&mut self.has_lost_past) {
            broker.resend_retained();
        }
        self.poll_envelopes(broker, cx);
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

    /// Passes the log page that the node has read for a session to the broker, or requests the next page.
    pub(crate) fn poll_log(&mut self, broker: &mut Broker, cx: &mut Context<'_>) {
        loop {
            if let Some(request) = &mut self.page_request {
                let Poll::Ready(page) = request.as_mut().poll(cx) else { return };
                self.page_request = None;
                // Any `turn_work` above zero makes the server run another turn.
                broker.turn_work += 1;
                if let Ok(page) = page {
                    broker.on_log_page(&page);
                }
                return;
            }
            if self.phase != Phase::Send || broker.room_state != RoomState::Open {
                return;
            }
            let Some(request) = broker.next_log_request() else { return };
            let client = self.page_client.clone();
            let request = async move { client.handle().log_page(client.room.clone(), request).await };
            self.page_request = Some(Box::pin(request));
        }
    }

    /// Returns when [`Self::poll_requests`] next has something to do, unless the node or the journal wakes
    /// the server earlier.
    pub(crate) fn due(&self, broker: &Broker) -> Option<Uptime> {
        let has_refused_envelopes = broker.room_state == RoomState::Closed && !broker.outbox.is_empty();
        let retry_at = has_refused_envelopes.then_some(self.retry_at);
        let resend_at = broker.outbox.has_recovered_envelopes().then_some(self.resend_recovered_at);
        // Nothing is sent before both times have passed. `None` is less than any time.
        retry_at.max(resend_at).filter(|due| *due > broker.now)
    }

    /// Whether another command may be sent to the node. A closed room is retried with one command at a time,
    /// and only while an envelope is waiting.
    fn may_send_command(&self, broker: &Broker) -> bool {
        if broker.room_state != RoomState::Closed {
            return true;
        }
        let is_idle = self.request.is_none() && self.enqueuing.is_none() && self.answers.is_empty();
        is_idle && !broker.outbox.is_empty() && self.retry_at <= broker.now
    }

    /// Handles the answers for envelopes, and gives the node further ones.
    fn poll_envelopes(&mut self, broker: &mut Broker, cx: &mut Context<'_>) {
        loop {
            while let Some(Poll::Ready(answer)) = self.answers.front_mut().map(|next| next.as_mut().poll(cx))
            {
                self.answers.pop_front();
                self.on_sent(answer, broker);
            }
            let is_awaiting_recovered =
                broker.outbox.has_recovered_envelopes() && broker.now < self.resend_recovered_at;
            if self.enqueuing.is_none()
                && self.phase == Phase::Send
                && !is_awaiting_recovered
                && self.may_send_command(broker)
            {
                let next = broker.outbox.next(broker.commits.latest_released());
                let answer =
                    if broker.outbox.may_skip_sync() { AnswerMode::Unsynced } else { AnswerMode::Full };
                let mode = SendMode { answer, ..SendMode::default() };
                self.enqueuing = next.map(|data| self.client.enqueue(Content::Data(data), mode));
            }
            let Some(Poll::Ready(answer)) =
                self.enqueuing.as_mut().map(|enqueuing| enqueuing.as_mut().poll(cx))
            else {
                return;
            };
            self.enqueuing = None;
            self.answers
                .push_back(answer.unwrap_or_else(|refusal| Box::pin(std::future::ready(Err(refusal)))));
        }
    }

    /// Handles the node's answer for the first envelope of the outbox.
    fn on_sent(&mut self, answer: Result<Answer, Refusal>, broker: &mut Broker) {
        match answer {
            Ok(_) => broker.outbox.on_stored(broker.now),
            Err(refusal @ Refusal::NotStored(_)) => {
                if broker.may_warn() {
                    broker.report(format_args!("messages are delivered, but not acknowledged: {refusal}"));
                }
                broker.outbox.on_unstored();
            }
            Err(refusal) => {
                self.enqueuing = None;
                self.answers = VecDeque::new();
                broker.outbox.rewind();
                return self.on_answer(Err(refusal), broker);
            }
        }
        broker.turn_work += 1;
        self.on_open(broker);
    }

    fn next_request(&self, broker: &Broker) -> Option<Reply<Option<Cursor>>> {
        if !self.may_send_command(broker) {
            return None;
        }
        Some(match self.phase {
            Phase::Join => Box::pin(self.client.join().map_ok(|_| None)),
            Phase::Follow => {
                let start = self.cursor.clone().map_or(Start::Now, Start::Cursor);
                Box::pin(self.client.follow(Start::WithLate(Box::new(start))).map_ok(Some))
            }
            Phase::LoadRetained | Phase::Send => return None,
        })
    }

    /// Handles the answer to joining or following the room, or the refusal of any request.
    fn on_answer(&mut self, answer: Result<Option<Cursor>, Refusal>, broker: &mut Broker) {
        broker.turn_work += 1;
        match &answer {
            // The node has begun to deliver the log from this cursor.
            Ok(Some(cursor)) => {
                self.cursor = Some(cursor.clone());
                self.phase = Phase::LoadRetained;
                broker.on_following(cursor.marks.first().copied().unwrap_or_default());
                self.resend_recovered_at = broker.now.after(RECOVERY_QUIET_TIME);
                // The room may have counted as closed until it could be joined.
                broker.check_room_again();
                broker.retained.is_unpadded = self.client.is_public();
            }
            // The room is joined.
            Ok(None) => self.phase = Phase::Follow,
            Err(refusal) => {
                let advice = match refusal {
                    Refusal::Room(RoomError::Private(PrivateError::NotPrivate(_))) => {
                        "; make it one with 'warren invite --private', or give --mqtt-public"
                    }
                    _ => "",
                };
                self.has_refusal_fault = true;
                let message = format!("MQTT: clients are refused for now: {refusal}{advice}");
                faults!(self.faults, Kind::Unavailable).begin(&"--mqtt", message);
                self.retry_at = broker.now.after(limits::MQTT_RETRY);
                broker.room_state = RoomState::Closed;
            }
        }
    }

    /// Marks the room as open, so that clients are accepted, and clears the fault.
    fn on_open(&mut self, broker: &mut Broker) {
        self.phase = Phase::Send;
        broker.room_state = RoomState::Open;
        if std::mem::take(&mut self.has_refusal_fault) {
            faults!(self.faults, Kind::Unavailable).end(&"--mqtt");
            logs::info!("MQTT: '{}' is open, and clients are accepted now", self.client.room);
        }
    }
}
