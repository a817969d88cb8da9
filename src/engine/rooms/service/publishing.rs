//! Publishing: what a user sends, and what the node itself publishes.

use std::collections::VecDeque;

use async_channel::Sender;

use super::{
    Context, Rooms,
    publisher::{Outgoing, Publisher, SealedMessage, SendError, Sending, Target},
};
use crate::{
    base::{
        features,
        model::{Content, MessageId, Room, post::Origin, recovery_code::CodeGuard},
    },
    engine::{
        api::{Answer, Event, Line, Refusal, SendMode, limits::SEND_LINES_TIME, line_id, reply},
        rooms::{
            envelope::{Body, Envelope, links::Draft},
            history::Entry,
            limits, outbox,
        },
    },
    net::gossip::{limits::PUBLISH_PATIENCE, message_id},
};

impl Rooms {
    /// Publishes what a user says, and answers when it is on its way, which may be later. `client` sends it.
    pub(crate) fn send_message(
        &mut self,
        room: Option<Room>,
        content: Content,
        (client, answer): (u32, Sender<Result<Answer, Refusal>>),
        cx: &mut Context<'_>,
    ) {
        self.send_lines(room, vec![(content, Some(answer))], SendMode::default(), (client, None), cx);
    }

    /// The same for messages that are ready together. With one `answer` for all, none is sent after one that is refused.
    pub(crate) fn send_lines(
        &mut self,
        room: Option<Room>,
        lines: Vec<Line>,
        mode: SendMode,
        (client, answer): (u32, Option<Sender<Result<Answer, Refusal>>>),
        cx: &mut Context<'_>,
    ) {
        self.send_linked(room, (lines, mode.reply.map(Draft::Reply)), mode, (client, answer), cx);
    }

    /// The same for lines with links to another one.
    pub(super) fn send_linked(
        &mut self,
        room: Option<Room>,
        (mut lines, draft): (Vec<Line>, Option<Draft>),
        mode: SendMode,
        (client, answer): (u32, Option<Sender<Result<Answer, Refusal>>>),
        cx: &mut Context<'_>,
    ) {
        let was_whole = self.break_chain(client);
        let room = match self.admit_lines(room, mode) {
            Ok(room) => room,
            Err(refusal) => {
                let own = lines.into_iter().map(|line| line.1);
                return own.chain([answer]).for_each(|to| reply_if_asked(to, Err(refusal.clone())));
            }
        };
        let (is_dropped, mut refusal) = (mode.is_chained && !was_whole, None);
        if features::PRIVATE.is_built && !is_dropped {
            refusal = self.refuse_codes(&room, &mut lines, answer.is_some());
        }
        if features::OUTBOX.is_built && mode.is_kept && refusal.is_none() && self.may_keep(&room, &lines) {
            for (content, answer) in lines {
                if let Some(answer) = answer {
                    let mut line = outbox::Line::new(Some(client), self.clock.time().ms(), content);
                    line.reply = mode.reply;
                    self.keep_line(&room, line, answer, cx);
                }
            }
            return;
        }
        if is_dropped {
            let none = Answer::SentLines { room, ids: Vec::new(), refusal: None, is_brief: mode.is_brief };
            return reply_if_asked(answer, Ok(none));
        }
        let mut checked = VecDeque::with_capacity(lines.len());
        let Some((publisher, target)) = self.target(&room) else { return };
        for line in lines {
            match publisher.check_rest(&target, &line.0) {
                Ok(()) => checked.push_back(line),
                Err(why) if answer.is_none() => reply_if_asked(line.1, Err(why)),
                Err(why) => {
                    refusal = Some(Box::new(why));
                    break;
                }
            }
        }
        let sending = Sending {
            room,
            client,
            is_queued: mode.is_queued,
            is_brief: mode.is_brief,
            is_kept: false,
            began: self.now,
            ids: Vec::with_capacity(checked.len()),
            lines: checked,
            draft,
            outgoing: None,
            answer,
            refusal,
        };
        self.publisher.sending = Some(Box::new(sending));
        self.retry(cx);
    }

    /// Takes out the lines of recovery codes. If all lines share an answer, the later ones go too, and the refusal is returned.
    fn refuse_codes(
        &mut self,
        room: &Room,
        lines: &mut Vec<Line>,
        shares_answer: bool,
    ) -> Option<Box<Refusal>> {
        let (publisher, target) = self.target(room)?;
        let refused = publisher.find_codes(&target, lines, shares_answer);
        if shares_answer {
            lines.truncate(*refused.first()?);
            return Some(Box::new(Refusal::RecoveryCode));
        }
        refused.iter().rev().for_each(|at| reply_if_asked(lines.remove(*at).1, Err(Refusal::RecoveryCode)));
        None
    }

    /// Whether a text has a recovery code.
    pub(crate) fn has_code(&self, text: &str) -> bool {
        features::PRIVATE.is_built && CodeGuard::has_code(text.as_bytes(), &self.privacy.keys.code_heads())
    }

    /// Whether a message was sent a moment ago, and may still be on its way.
    pub fn has_just_sent(&self) -> bool {
        self.publisher.has_just_sent(self.now)
    }

    /// Publishes the next envelope of the messages that wait: one, so that other events have their turn.
    pub(super) fn retry(&mut self, cx: &mut Context<'_>) {
        let Some(mut sending) = self.publisher.sending.take() else { return };
        if let Err(refusal) = self.try_send(&mut sending, cx) {
            sending.lines.drain(..).for_each(|line| reply_if_asked(line.1, Err(refusal.clone())));
            sending.refusal = Some(Box::new(refusal));
        }
        if sending.lines.is_empty() && sending.refusal.is_none() && sending.answer.is_some() {
            self.extend_chain(sending.client);
        }
        let is_overdue = sending.outgoing.is_none() && self.now > sending.began + SEND_LINES_TIME;
        if is_overdue && !sending.ids.is_empty() && !sending.lines.is_empty() {
            (sending.lines, sending.refusal) = Default::default();
        }
        if sending.lines.is_empty() {
            self.outbox.with(|outbox| outbox.take_back(self.now));
            let Sending { room, answer, ids, refusal, is_brief, .. } = *sending;
            let (is_empty, sent) = (ids.is_empty(), Ok(Answer::SentLines { room, ids, refusal, is_brief }));
            return if is_empty { reply_if_asked(answer, sent) } else { self.answer_sent(answer, sent) };
        }
        self.publisher.sending = Some(sending);
    }

    /// Publishes an envelope, or keeps it for later if a peer has to take earlier ones first or is to come back.
    fn try_send(&mut self, sending: &mut Sending, cx: &mut Context<'_>) -> Result<(), Refusal> {
        let Sending { room, client, is_queued, lines, draft, outgoing: kept, ids, .. } = sending;
        let give_up = self.now + PUBLISH_PATIENCE;
        if lines.is_empty() {
            return Ok(());
        }
        let (exclusion, is_asking) = (self.exclusion(room), self.awaits_version(room, &lines[0].0));
        let may_pass = is_asking || exclusion.is_some_and(|why| self.may_end_soon(room, why));
        let (publisher, mut target) = self.target(room).ok_or_else(|| Refusal::NotInRoom(room.clone()))?;
        let outgoing = match kept.take() {
            Some(outgoing) => publisher.refresh(&mut target, outgoing),
            None => {
                let (body, count) = publisher.pack(&target, lines, draft.is_some());
                match publisher
                    .seal(&mut target, &body, draft.as_ref())
                    .map_err(|e| Refusal::Publish(e.to_string()))?
                {
                    Some(sealed) => Outgoing { body, count, sealed, give_up },
                    None => return Err(self.privacy.why_closed(room)),
                }
            }
        };
        // An envelope that has waited is sealed again before it leaves: a removed device may have its key.
        if may_pass && target.now < outgoing.give_up || target.privacy.keys.is_changing_key(room) {
            *kept = Some(outgoing);
            return Ok(());
        }
        if let Some(exclusion) = exclusion {
            return Err(Refusal::NotAdmitted(exclusion.why(room)));
        }
        if self.awaits_outbox(&outgoing) {
            *kept = Some(outgoing);
            return Ok(());
        }
        let (publisher, target) = self.target(room).ok_or_else(|| Refusal::NotInRoom(room.clone()))?;
        let Outgoing { body, sealed, .. } = &outgoing;
        let id = match publisher.hand_over(&target, sealed, body, cx) {
            Ok(id) => id,
            // A series or a queue goes on while no peer takes messages: they get it from the history, and put it in order.
            Err(error) if self.is_for_later(room, &outgoing, *is_queued, &error, cx) => {
                self.compare_room(room, self.now + limits::HISTORY_PACE);
                self.queue(room, &outgoing)
            }
            Err(SendError::Busy | SendError::Away) if self.now < outgoing.give_up => {
                *kept = Some(outgoing);
                return Ok(());
            }
            // Members that come later get it, too.
            Err(SendError::NoPeers | SendError::Away) if self.is_wanted_here(*client, room, body) => {
                self.queue(room, &outgoing)
            }
            Err(error) => {
                let refusal = match error {
                    SendError::NoPeers | SendError::Away => Refusal::NoPeers(room.clone()),
                    error => Refusal::Publish(error.to_string()),
                };
                if sending.answer.is_some() {
                    return Err(refusal);
                }
                // The next one may need no peer, or be no repeat.
                lines.drain(..outgoing.count).for_each(|line| reply_if_asked(line.1, Err(refusal.clone())));
                return Ok(());
            }
        };
        self.publisher.on_sent(self.now);
        if let Some(Draft::Correction(change)) = draft.as_ref().filter(|_| features::HAS_EDITING) {
            self.accept_replacements(room, &outgoing.sealed.header, cx);
            self.on_corrected(room, change);
        }
        self.on_line_sent(&outgoing.sealed);
        self.on_sent(room, outgoing.body, &outgoing.sealed, (id, Origin::Client(*client)), cx);
        for (index, line) in lines.drain(..outgoing.count).enumerate() {
            match line.1 {
                None => ids.push(line_id(id, index)),
                own => self.answer_sent(own, Ok(Answer::Sent { room: room.clone(), id: line_id(id, index) })),
            }
        }
        Ok(())
    }

    /// Whether an envelope has to be stored before it leaves. A disk that hangs does not stop the chat.
    fn awaits_outbox(&mut self, outgoing: &Outgoing) -> bool {
        self.outbox.get_mut().is_some_and(|outbox| !outbox.has_stored(&outgoing.sealed.data))
            && self.now < outgoing.give_up
    }

    /// An envelope is accepted although no neighbour gets it now. Returns its ID.
    fn queue(&mut self, room: &Room, Outgoing { body, sealed, .. }: &Outgoing) -> MessageId {
        if let (Some(state), Body::Said(content)) = (self.joined.get_mut(room), body) {
            state.order.ledger.queued += u64::from(content.lines());
            state.queued = self.now;
        }
        message_id(&sealed.data)
    }

    /// Whether a message needs no peer: another client of this node reads it, or the node stays and retains it.
    fn is_wanted_here(&self, client: u32, room: &Room, body: &Body) -> bool {
        let is_visited = self.joined.is_visited(room);
        self.outlet.faces().has_other_listener(client, room, is_visited)
            || body.retained() != 0 && !is_visited
    }

    /// Whether a message that was not published is only remembered.
    fn is_for_later(
        &self,
        room: &Room,
        outgoing: &Outgoing,
        is_queued: bool,
        error: &SendError,
        cx: &Context<'_>,
    ) -> bool {
        (is_queued || matches!(&outgoing.body, Body::Said(content) if content.is_of_series()))
            && self.subscription(room).is_some_and(|topic| match error {
                SendError::Busy => cx.mesh.is_stalled(topic) || is_queued && self.now >= outgoing.give_up,
                error => matches!(error, SendError::NoPeers | SendError::Away),
            })
    }

    /// A message of this node is accepted: it takes its numbers, is remembered, and is shown to the other clients.
    fn on_sent(
        &mut self,
        room: &Room,
        body: Body,
        sealed: &SealedMessage,
        (id, origin): (MessageId, Origin),
        cx: &mut Context<'_>,
    ) {
        cx.stats.sent = cx.stats.sent.wrapping_add(body.lines());
        if self.publisher.is_plain()
            && let Body::Said(content) = &body
        {
            return self.deliver_plain(room, self.local, content.text().0.to_owned(), (id, origin), cx);
        }
        let envelope = Envelope {
            author: self.local,
            room: room.clone(),
            nick: self.nick().clone(),
            time: sealed.time,
            body,
        };
        let entry = Entry::of(&envelope, &sealed.header, id, &sealed.data);
        let post = self.live_post(envelope, &sealed.header, id, origin);
        self.store_post(room, &post, entry);
        // A receiver confirms each line of a node that only sends.
        if post.place.number == 0 && !self.joined.sends_only(room) {
            self.endings.begin(room, &post, self.memory.synced_store().is_some());
        }
        if let Some(state) = self.joined.get_mut(room) {
            state.place = post.place.after(post.lines);
        }
        self.note_written(room, &post);
        self.expect_acknowledgement(room, &post, cx);
        self.post(room, post, true, cx);
    }

    /// Publishes what the operator wants said in the first room, when a member is there.
    pub(super) fn publish_first(&mut self, room: &Room, cx: &mut Context<'_>) {
        let has_neighbour = self.receiving_neighbours(room) > 0;
        // The first announcement ends the wait for the time.
        let is_ready = has_neighbour && self.privacy.keys.is_confirmed(room) && !self.clock.is_unsure();
        if self.order().first() == Some(room) && is_ready && self.exclusion(room).is_none() {
            let texts = self.publisher.take_first_texts();
            if !texts.is_empty() && self.has_code(&texts.join("\n")) {
                return self.report(format!("--publish failed: {}", Refusal::RecoveryCode));
            }
            for text in texts {
                if let Err(why) = self.named(None) {
                    return self.report(format!("--publish failed: {why}"));
                }
                let checked = self
                    .target(room)
                    .map_or(Ok(()), |(publisher, target)| publisher.check_secret(&target, &text));
                let body = Body::text(text);
                match checked.and_then(|()| self.publish(room, &body, cx)) {
                    Ok((sealed, id)) => {
                        self.on_sent(room, body, &sealed, (id, Origin::Configuration), cx);
                        self.reseal(room);
                    }
                    Err(e) => {
                        let trouble = format!("--publish failed in '{room}': {e}");
                        self.outlet.faces().emit(Event::Problem(trouble));
                    }
                }
            }
        }
    }

    /// Signs and publishes.
    pub(super) fn publish(
        &mut self,
        room: &Room,
        body: &Body,
        cx: &mut Context<'_>,
    ) -> Result<(SealedMessage, MessageId), SendError> {
        let (publisher, mut target) = self.target(room).ok_or(SendError::NoPeers)?;
        let sealed = publisher.seal(&mut target, body, None)?.ok_or(SendError::NoPeers)?;
        publisher.hand_over(&target, &sealed, body, cx).map(|id| (sealed, id))
    }

    /// Publishes a [mark](crate::engine::rooms::envelope::marks), if a peer takes it now. Returns whether one has.
    pub(super) fn publish_mark(
        &mut self,
        room: &Room,
        kind: u32,
        peers: &[libp2p::PeerId],
        cx: &mut Context<'_>,
    ) -> bool {
        let Some((publisher, mut target)) = self.target(room) else { return false };
        let sealed = publisher.seal_mark(&mut target, kind, peers);
        sealed.is_some_and(|sealed| publisher.hand_over(&target, &sealed, &Body::Unknown(kind), cx).is_ok())
    }

    /// A room has another key, or another message has taken the number: what waits is sealed again.
    pub(super) fn reseal(&mut self, room: &Room) {
        if let Some((publisher, mut target)) = self.target(room) {
            publisher.reseal(&mut target);
        }
    }

    /// The publisher, and what it needs for a room that this node is in.
    pub(super) fn target<'a>(&'a mut self, room: &'a Room) -> Option<(&'a mut Publisher, Target<'a>)> {
        let (steady, Rooms { publisher, joined, privacy, clock, endings, now, .. }) = (self.steady(), self);
        Some((
            publisher,
            Target { room, state: joined.get_mut(room)?, privacy, clock, endings, steady, now: *now },
        ))
    }
}

/// Not every line has a client that wants an answer.
fn reply_if_asked(to: Option<Sender<Result<Answer, Refusal>>>, answer: Result<Answer, Refusal>) {
    if let Some(to) = to {
        reply(&to, answer);
    }
}
