//! The broker: sessions, and which of them gets which message. Bytes of clients and messages of the room go in; bytes for clients
//! and envelopes for the room come out. Pure.

mod connecting;
mod requests;

use std::{fmt, sync::Arc, time::Duration};

use super::{
    Uptime,
    connection::Connection,
    order::Order,
    outbox::Outbox,
    packet::{self, CONNECT, PUBLISH, Properties, Reason, SUBSCRIBE},
    publication::Publication,
    retained::{Retained, Version},
    session::Session,
    users::Users,
};
use crate::{api::Message, config::MqttUser, limits};

pub(super) struct Broker {
    /// Slots, to which connections refer.
    sessions: Vec<Session>,
    users: Users,
    retained: Retained,
    order: Order,
    pub(super) outbox: Outbox,
    pub(super) room: RoomState,
    /// Publishers wait for a subscriber.
    pub(super) is_congested: bool,
    /// Bytes that were queued or compared in this turn. While there are any, another turn may have something to do.
    pub(super) work: usize,
    /// The number of the latest connection.
    connections: u32,
    /// The time of this turn, and the same in milliseconds since 1970.
    pub(super) now: Uptime,
    wall_ms: u64,
    /// No warning is logged before.
    quiet: Uptime,
}

/// What happens to a CONNECT.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RoomState {
    /// It waits.
    Unknown,
    Open,
    /// It is refused.
    Closed,
}

impl Broker {
    /// `retained_bytes`: what the room has for retained values. `series`: a random number.
    pub(super) fn new(users: Vec<MqttUser>, retained_bytes: usize, series: u32) -> Self {
        Broker {
            sessions: Vec::new(),
            users: Users::new(users),
            retained: Retained::new(retained_bytes),
            order: Order::default(),
            outbox: Outbox::new(series),
            room: RoomState::Unknown,
            is_congested: false,
            work: 0,
            connections: 0,
            now: Uptime(0),
            wall_ms: 0,
            quiet: Uptime(0),
        }
    }

    /// Begins a turn, and does what is due.
    pub(super) fn begin(&mut self, now: Uptime, wall_ms: u64) {
        (self.now, self.wall_ms, self.work) = (now, wall_ms, 0);
        self.users.poll(now);
        for slot in 0..self.sessions.len() {
            if self.quiet <= now {
                self.report_dropped(slot);
            }
            while self.sessions[slot].due().is_some_and(|due| due <= now) {
                if !self.publish_will(slot) {
                    self.end_session(slot);
                }
            }
        }
        self.release();
    }

    /// The server is about to sleep. Returns when [`Self::begin`] has something to do.
    pub(super) fn rest(&mut self) -> Option<Uptime> {
        let mut due = Uptime::first(self.users.pardon, self.order.due().filter(|_| !self.is_congested));
        for session in &mut self.sessions {
            session.queue.shrink();
            due = Uptime::first(due, session.due());
            due = Uptime::first(due, (session.queue.dropped > 0).then_some(self.quiet));
        }
        due
    }

    /// Handles the complete packets of a connection, up to one that has to wait. After an error it is for [`Self::close`].
    pub(super) fn receive(&mut self, from: &mut Connection) -> Result<(), Reason> {
        if from.session.is_some() && self.slot(from).is_none() {
            return Err(Reason::TakenOver);
        }
        let input = std::mem::take(&mut from.input);
        let mut rest = &input[..];
        from.is_paused = false;
        while let Some(&first) = rest.first() {
            if from.session.is_none() != (first == CONNECT) {
                return Err(Reason::Protocol);
            }
            let Some((body, length)) = packet::frame(rest)? else { break };
            // A client that does not read gets no more answers, and counts as silent.
            let is_deaf = from.output.len() > 3 * limits::MQTT_CHUNK_BYTES;
            if !is_deaf {
                from.heard = self.now;
            }
            from.is_paused = is_deaf || self.must_wait(first, from);
            if from.is_paused {
                break;
            }
            self.work += length;
            match from.session {
                Some(slot) => self.on_packet(first, body, slot, from)?,
                None => self.on_connect(body, from)?,
            }
            rest = &rest[length..];
        }
        from.input = if rest.len() == input.len() { input } else { rest.to_vec() };
        if from.deadline().is_some_and(|deadline| deadline <= self.now) {
            Err(Reason::Silent)
        } else {
            Ok(())
        }
    }

    /// Fills the output of a connection.
    pub(super) fn send(&mut self, to: &mut Connection) {
        let Some(slot) = self.slot(to) else { return };
        for receipt in std::mem::take(&mut to.receipts) {
            match self.outbox.is_stored(receipt.envelope) {
                true => to.reply(receipt.kind, receipt.id),
                false => to.receipts.push(receipt),
            }
        }
        let queue = &mut self.sessions[slot].queue;
        queue.send(to, self.now);
        to.on_backlog(queue.bytes, self.now);
    }

    /// Whether it takes more messages of the room in this turn.
    pub(super) fn is_ready(&self) -> bool {
        !self.is_congested && self.work < limits::MQTT_TURN_BYTES
    }

    /// Handles a message of the room. Of history, clients get the retained values only: an old command is not carried out again.
    pub(super) fn on_message(&mut self, message: &Message, is_history: bool) {
        let Some(data) = message.content.data() else { return };
        self.work += data.bytes.len();
        if let Some(own) = data.position().filter(|position| position.series == self.outbox.position.series) {
            self.retained.on_stored(data.subject.as_str(), own.number, version(message));
        } else if self.order.push(message, is_history, self.now) {
            self.release();
        } else if !is_history || data.is_retained {
            self.accept(message, true);
        }
    }

    /// These are all retained values of the room.
    pub(super) fn on_retained(&mut self, messages: &[Message]) {
        self.retained.forget(&|number| self.outbox.is_stored(number));
        messages.iter().for_each(|message| self.accept(message, false));
    }

    /// Logs a warning, or an info if there was a warning a moment ago.
    pub(super) fn report(&mut self, text: fmt::Arguments<'_>) {
        let mut level = log::Level::Info;
        if self.quiet <= self.now {
            (level, self.quiet) = (log::Level::Warn, self.now.after(limits::MQTT_REPORT));
        }
        log::log!(level, "MQTT: {text}");
    }

    fn must_wait(&self, first: u8, from: &Connection) -> bool {
        let is_tired = self.work >= limits::MQTT_TURN_BYTES;
        match first {
            // It may bring a will, which cannot wait later.
            CONNECT if self.room == RoomState::Open => {
                self.outbox.is_full() || !self.users.may_try(from.from)
            }
            CONNECT => self.room == RoomState::Unknown,
            SUBSCRIBE => is_tired,
            _ if first & 0xf0 == PUBLISH => {
                // The acknowledgements of a congested client may be behind this packet.
                let is_held = self.is_congested && from.congested.is_none();
                is_tired || is_held || self.outbox.is_full() || from.receipts.len() >= limits::MQTT_IN_FLIGHT
            }
            _ => false,
        }
    }

    /// The slot of a connection's session, unless another connection has taken it over.
    fn slot(&self, connection: &Connection) -> Option<usize> {
        connection.session.filter(|slot| self.sessions[*slot].connection == connection.number)
    }

    /// Delivers the envelopes whose turn it is.
    fn release(&mut self) {
        while self.is_ready()
            && let Some((message, missing)) = self.order.next(self.now)
        {
            if missing > 0 {
                self.report(format_args!(
                    "{missing} envelopes of a member are missing; raise its --keep-bytes"
                ));
            }
            self.accept(&message, true);
        }
    }

    /// Takes the values of an envelope. `is_news`: present subscribers get them.
    fn accept(&mut self, envelope: &Message, is_news: bool) {
        let Some(data) = envelope.content.data() else { return };
        let age = Duration::from_millis(self.wall_ms.saturating_sub(envelope.time_ms));
        for value in data.values() {
            let has_properties = Properties::new(value.properties, packet::OF_PUBLISH).is_ok();
            if !has_properties || value.qos > 2 || !packet::is_topic(value.subject) {
                return self.report(format_args!("a message of a member is not valid in MQTT"));
            }
            let message = Publication::new(&value, data.is_retained, age, self.now);
            if data.is_retained {
                self.retained.insert(&message, version(envelope));
            }
            if is_news {
                self.distribute(&message, None);
            }
        }
    }

    /// Sends a client's message to the subscribers here and to the room. `added`: see [`Retained::admits`].
    fn publish(&mut self, mut message: Arc<Publication>, slot: usize, added: &mut usize) {
        if message.is_retained && !self.retained.admits(&message, added) {
            self.report(format_args!("'{}' is sent, but not retained; raise --keep-bytes", message.topic));
            message = Publication::new(&message.value(), false, Duration::ZERO, self.now);
        }
        self.outbox.push(&message);
        if message.is_retained {
            self.retained.insert(&message, Version::Pending(self.outbox.latest()));
        }
        self.distribute(&message, Some(slot));
    }

    fn distribute(&mut self, message: &Arc<Publication>, publisher: Option<usize>) {
        for (slot, session) in self.sessions.iter_mut().enumerate() {
            let before = session.queue.bytes;
            session.offer(message, publisher == Some(slot));
            self.work += 1 + session.subscriptions.wildcards() + session.queue.bytes - before;
        }
        self.trim();
    }

    /// Keeps all queues together within their limit.
    fn trim(&mut self) {
        let mut bytes: usize = self.sessions.iter().map(|session| session.queue.bytes).sum();
        while bytes > limits::MQTT_QUEUE_BYTES_ALL
            && let Some(longest) = self.sessions.iter_mut().max_by_key(|session| session.queue.bytes)
        {
            bytes -= longest.queue.drop_latest();
        }
    }

    /// Returns whether the session had one.
    fn publish_will(&mut self, slot: usize) -> bool {
        let Some(will) = self.sessions[slot].will.take() else { return false };
        // Its expiry counts from now on.
        self.publish(
            Publication::new(&will.value(), will.is_retained, Duration::ZERO, self.now),
            slot,
            &mut 0,
        );
        true
    }

    fn end_session(&mut self, slot: usize) {
        self.publish_will(slot);
        self.report_dropped(slot);
        self.sessions[slot] = Session::default();
    }

    fn report_dropped(&mut self, slot: usize) {
        let dropped = std::mem::take(&mut self.sessions[slot].queue.dropped);
        if dropped > 0 {
            let name = self.sessions[slot].name.clone();
            self.report(format_args!("client {name:?} is away or too slow: {dropped} messages were dropped"));
        }
    }
}

fn version(message: &Message) -> Version {
    let author = message.author.map(|author| author.to_bytes()).unwrap_or_default();
    Version::Stored(message.time_ms, author.last_chunk().map_or(0, |end| u32::from_be_bytes(*end)))
}
