//! Validation: which of the messages that gossipsub delivers are valid and new, and what they say.

use std::net::IpAddr;

use libp2p::PeerId;

use super::{Context, RoomEvent, Rooms};
use crate::{
    base::{
        features, logs,
        metrics::Validation,
        model::{
            Content, Message, MessageId, Room,
            cursor::Place,
            dating::Dating,
            limits::TEXT_BYTES,
            post::{Origin, Post},
        },
    },
    engine::{
        api::Stats,
        rooms::{
            envelope::{Body, Envelope, Header, OpenError, Unverified, marks},
            history::Entry,
            limits,
            members::Sign,
            plain,
            private::Source,
            replay::{Arrival, Freshness},
        },
    },
    net::gossip::RawMessage,
};

/// How a message reached this node.
#[derive(Clone, Copy)]
pub(super) struct Delivery {
    /// The peer that sent it.
    pub(super) from: PeerId,
    /// The SHA-256 of its data, which gossipsub knows.
    pub(super) id: MessageId,
    pub(super) source: Source,
}

impl Rooms {
    /// Validates messages that gossipsub received: some, so that other events have their turn.
    pub(super) fn validate_received(&mut self, cx: &mut Context<'_>) {
        for _ in 0..limits::VALIDATED_PER_TURN {
            let Some(received) = cx.mesh.next_received() else { return };
            let Some((room, source)) = self.joined.source_of(received.topic) else { continue };
            let (from, raw, id) = (received.from, received.message.raw(), *received.message.id());
            let result = match self.publisher.is_plain() {
                true => self.validate_plain(&room, &raw, &id, cx),
                false if self.privacy.is_kept(&room) => {
                    self.validate_kept(&room, raw.data, (id, source), cx.stats)
                }
                false => self.validate(&room, raw.data, Delivery { from, id, source }, cx),
            };
            match result {
                Ok(author) => {
                    cx.metrics.validated(&room, Validation::Accepted);
                    cx.mesh.accept(received, author.as_ref(), self.now);
                }
                Err(validation) => {
                    cx.metrics.validated(&room, validation);
                    // Other results say nothing about the peer: the message may be good for others.
                    if validation == Validation::Invalid {
                        logs::debug!("{from} forwarded an invalid message");
                        cx.mesh.reject(&received, self.now);
                    } else if validation == Validation::Known && cx.mesh.take_overtaken(&id) {
                        let read = self.privacy.read(&room, raw.data, source);
                        let author = read.ok().map(|(message, _)| message.author());
                        cx.mesh.accept(received, author.as_ref(), self.now);
                    }
                }
            }
        }
    }

    /// Validates an envelope, and shows it if it is valid and new. Returns its author.
    pub(super) fn validate(
        &mut self,
        room: &Room,
        data: &[u8],
        delivery: Delivery,
        cx: &mut Context<'_>,
    ) -> Result<Option<PeerId>, Validation> {
        // A copy that arrives late, when gossipsub has forgotten the first one, is not worth a check of the signature.
        let is_known = |message: &Unverified| {
            self.replay.has(&message.author(), message.time()) || self.has_had(room, message, &delivery.id)
        };
        let mut missing = Vec::new();
        let opened = match self.privacy.read(room, data, delivery.source) {
            Ok((message, _)) if is_known(&message) => {
                cx.stats.duplicate = cx.stats.duplicate.wrapping_add(1);
                return Err(Validation::Known);
            }
            Ok((message, admission)) => {
                let header = message.header();
                missing = message.missing();
                let verified =
                    message.verify_signature().map_err(|error| self.privacy.signature_error(room, error));
                verified.map(|envelope| (envelope, header, admission))
            }
            Err(error) => Err(error),
        };
        let (envelope, header) = match opened {
            Ok((envelope, header, admission)) if self.admits(room, &envelope.author, admission.as_ref()) => {
                (envelope, header)
            }
            Ok((envelope, ..)) => {
                logs::debug!("{} was not invited to '{room}', and is not shown", envelope.author);
                cx.stats.unknown = cx.stats.unknown.wrapping_add(1);
                return Err(Validation::Unknown);
            }
            Err(error) => return Err(reject(&error, cx.stats)),
        };
        if self.moderation.denies(&envelope.author) {
            self.ignore(self.live_post(envelope, &header, delivery.id, Origin::Gossip), room, cx);
            return Err(Validation::Ignored);
        }
        let (place, is_live) = (header.place, delivery.from == envelope.author);
        let from = (cx.ip_of)(&delivery.from);
        let (counter, validation) = match self.check_time(&envelope, (&header, &delivery.id), from, is_live) {
            Freshness::Fresh => {
                let (author, id) = (envelope.author, delivery.id);
                if let Body::Unknown(kind @ (marks::TYPING | marks::MISSING)) = envelope.body {
                    return self.on_mark(&envelope, &header, kind, &missing).map(|()| Some(author));
                }
                // Even above its rate, an author can take back a line.
                self.accept_replacements(room, &header, cx);
                if !self.moderation.take(&author, envelope.body.lines(), self.now) {
                    self.ignore(self.live_post(envelope, &header, id, Origin::Gossip), room, cx);
                    return Err(Validation::Ignored);
                }
                self.accept_live(envelope, &header, (id, data), from, cx);
                return Ok(Some(author));
            }
            Freshness::Duplicate => (&mut cx.stats.duplicate, Validation::Known),
            Freshness::Stale => {
                // If it is no replay, the neighbour has it under a number that this node lacks.
                if place.run != 0 && envelope.body.is_said() {
                    self.memory.exchanges.request(room, delivery.from, self.now + limits::HISTORY_PACE);
                }
                (&mut cx.stats.stale, Validation::Stale)
            }
        };
        *counter = counter.wrapping_add(1);
        Err(validation)
    }

    /// Remembers and posts a new envelope. `from`: the address of the peer that delivered it.
    fn accept_live(
        &mut self,
        envelope: Envelope,
        header: &Header,
        (id, data): (MessageId, &[u8]),
        from: IpAddr,
        cx: &mut Context<'_>,
    ) {
        let (room, place) = (&envelope.room.clone(), header.place);
        // A member that was killed and is back at once has never seemed to leave, but knows nobody's name.
        let run = self.joined.get(room).map(|state| state.order.progress(&envelope.author).next.run);
        if matches!(envelope.body, Body::Here(..)) && run.is_some_and(|run| run != 0 && run != place.run) {
            self.joined.answer_newcomer(room, self.now);
        }
        if !self.note(room, &envelope, from, cx) {
            return;
        }
        self.note_version(&envelope, header);
        self.note_broker(&envelope, place, header.is_broker);
        let entry = envelope.body.is_said().then(|| Entry::of(&envelope, header, id, data));
        let post = self.live_post(envelope, header, id, Origin::Gossip);
        self.post_endings(room, &post, &header.endings, cx);
        if let Some(entry) = entry {
            self.store_post(room, &post, entry);
        }
        self.post(room, post, true, cx);
    }

    /// Whether a message with a valid signature is new. Moves the clock along. `from`: the address of the peer that delivered
    /// it. `is_live`: that is its author.
    fn check_time(
        &mut self,
        envelope: &Envelope,
        (header, id): (&Header, &MessageId),
        from: IpAddr,
        is_live: bool,
    ) -> Freshness {
        if envelope.author == self.local {
            return Freshness::Duplicate;
        }
        let before = self.clock.now();
        if is_live {
            let (time, was_unsure) = (self.clock.time(), self.clock.is_unsure());
            self.clock.on_envelope(envelope.author, from, (envelope.time, header));
            // Announcements have waited for the time.
            if was_unsure && !self.clock.is_unsure() {
                self.announce_soon(self.now);
            }
            if !self.clock.time().is_near(time, limits::STALE_AFTER) {
                self.compare_all();
            }
        }
        let arrival = Arrival { now: self.clock.time(), from, is_live };
        let (Envelope { author, room, time, .. }, echoes) = (envelope, &mut self.publisher.echoes);
        let mut freshness = self.replay.check(*author, *time, arrival);
        if freshness == Freshness::Stale && echoes.is_answer(author, &header.echoes, self.now) {
            freshness = self.replay.restart(*author, *time, arrival);
        }
        // A stale question is answered, too: two members may each doubt the other.
        if echoes.on_tokens(room, &self.local, &header.echoes, id, self.now)
            && let Some(state) = self.joined.get_mut(room)
        {
            state.announcer.hurry(self.now);
        }
        match freshness {
            Freshness::Fresh => {
                echoes.settle(room, author);
                self.clock.follow(envelope.time);
                // The clock was far behind, and peers took this node's announcement for old: repeat it.
                if self.clock.now().back(limits::STALE_AFTER) > before {
                    self.announce_soon(self.now);
                }
            }
            // A clock may be wrong. An announcement asks the author for a proof, and sets a clock that was never set.
            Freshness::Stale => {
                echoes.ask(room, author, self.now);
                self.joined.answer_newcomer(room, self.now);
            }
            Freshness::Duplicate => {}
        }
        freshness
    }

    /// Notes what a new message shows of its author. Returns whether this node knows its kind.
    fn note(&mut self, room: &Room, envelope: &Envelope, from: IpAddr, cx: &mut Context<'_>) -> bool {
        let Envelope { author, nick, body, .. } = envelope;
        match body {
            Body::Said(_) | Body::Here(..) => {
                self.on_member(room, *author, Sign { nick, is_chat: body.is_said(), from });
                self.privacy.keys.on_heard(room, author, nick);
                self.meet(room, *author, cx);
            }
            Body::Gone => {
                self.on_older_goodbye(room, author, cx);
                if let Some(state) = self.joined.get_mut(room) {
                    state.lagging.retain(|lagging| lagging.peer != *author);
                    state.topic.into_iter().for_each(|topic| cx.mesh.on_goodbye(author, topic));
                }
                self.on_left(room.clone(), *author);
            }
            Body::Unknown(_) | Body::Letter(_) => {
                cx.stats.unknown = cx.stats.unknown.wrapping_add(1);
                logs::debug!("{author} sent a message of an unknown kind");
                return false;
            }
        }
        if let Body::Here(addrs, card) = body {
            if features::HAS_LEASES {
                self.outlet.push(RoomEvent::Card(*author, card.clone()));
            }
            self.outlet.push(RoomEvent::Addresses(room.clone(), *author, addrs.clone()));
        }
        true
    }

    /// Notes whether an author is of 0.1 or 0.2, which number no lines and do not answer who asks for them.
    fn note_version(&mut self, Envelope { author, room, time, body, .. }: &Envelope, header: &Header) {
        let Some(state) = self.joined.get_mut(room) else { return };
        state.members.set_older(author, header.place.run == 0);
        if matches!(body, Body::Here(..)) {
            state.members.compare_clock(author, header.shown(*time), self.clock.time());
            let time = state.members.own_time(author, header.shown(*time));
            state.members.announced(author, (header.place.run != 0).then_some(time));
        }
    }

    /// Shows a message of a plain room, which has neither names nor numbers.
    pub(super) fn deliver_plain(
        &mut self,
        room: &Room,
        author: PeerId,
        text: String,
        (id, origin): (MessageId, Origin),
        cx: &mut Context<'_>,
    ) {
        let (time, content) = (self.clock.tick(), Content::Text(text));
        let message = Message {
            room: room.clone(),
            author: Some(author),
            nick: None,
            content,
            time_ms: self.clock.header(time).shown(time).ms(),
            id,
            links: None,
        };
        let said = Dating { at: self.steady(), is_exact: true, is_dated: true };
        let head = Post::head(author, None, time, Place::default());
        let post = Post { lines: 1, message: Some(Box::new(message)), origin, said, ..head };
        if let Some(turn) = self.joined.get_mut(room).map(|state| state.order.ledger.on_turn(post.into())) {
            self.deliver(room, turn, cx);
        }
    }

    /// Validates a message of a plain room. Returns its author, if it has one.
    fn validate_plain(
        &mut self,
        room: &Room,
        raw: &RawMessage<'_>,
        id: &MessageId,
        cx: &mut Context<'_>,
    ) -> Result<Option<PeerId>, Validation> {
        let stats = &mut *cx.stats;
        let is_long = raw.data.len() > TEXT_BYTES;
        let verified = if is_long { Err(OpenError::Oversized(raw.data.len())) } else { plain::verify(raw) };
        let (counter, validation) = match verified {
            Ok((author, _)) if self.moderation.denies(&author) => (&mut stats.ignored, Validation::Ignored),
            Ok((author, number)) => match std::str::from_utf8(raw.data) {
                Ok(text) if self.plain_seen.insert(author, number) => {
                    if !self.moderation.take(&author, 1, self.now) {
                        stats.ignored = stats.ignored.wrapping_add(1);
                        return Err(Validation::Ignored);
                    }
                    self.deliver_plain(room, author, text.to_owned(), (*id, Origin::Gossip), cx);
                    return Ok(Some(author));
                }
                Ok(_) => (&mut stats.duplicate, Validation::Known),
                // The program that forwarded it may not know that messages are text.
                Err(_) => (&mut stats.malformed, Validation::Unknown),
            },
            Err(OpenError::Oversized(_)) => (&mut stats.oversized, Validation::Unknown),
            Err(OpenError::WeakKey) => (&mut stats.forged, Validation::Unknown),
            Err(_) => (&mut stats.forged, Validation::Invalid),
        };
        *counter = counter.wrapping_add(1);
        Err(validation)
    }
}

/// Counts a message that cannot be read.
pub(super) fn reject(error: &OpenError, stats: &mut Stats) -> Validation {
    let (counter, validation) = match error {
        OpenError::Oversized(_) => (&mut stats.oversized, Validation::Invalid),
        OpenError::Malformed(_) => (&mut stats.malformed, Validation::Invalid),
        OpenError::Forged => (&mut stats.forged, Validation::Invalid),
        // Version 0.1 forwards it.
        OpenError::WeakKey => (&mut stats.forged, Validation::Unknown),
        OpenError::Version(_) | OpenError::Unreadable => (&mut stats.unknown, Validation::Unknown),
    };
    *counter = counter.wrapping_add(1);
    logs::debug!("a message is not shown: {error}");
    validation
}
