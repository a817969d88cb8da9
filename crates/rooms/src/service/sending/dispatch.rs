//! The methods of `Sending` that put typed messages into the [outbox](crate::outbox), and send
//! them in order once the room can receive them. A sent message stays in its room's queue until `receipts.rs`
//! finds that a member has it.
//!
//! A message gets its envelope only when it is about to be sent.

use warren_base::logs;
use warren_gossip::internal::{Router, message_id};
use warren_history::Entry;
use warren_model::{
    Content, Room, Timestamp,
    batch::{Batch, Origin},
    cursor::author_of,
    edited_text,
    envelope::links::{Change, Draft},
    event::{Event, OutboxMessage, OutboxState},
};
use warren_private::{Access, Source};

use super::Sending;
use crate::{
    answer::{RoomAnswer, RoomReply},
    error::RoomError,
    event_bus::EventBus,
    outbox::{Destination, RoomQueue, Sent, Unsent},
    service::{
        Context,
        publisher::{OpenBatch, SealedMessage},
        recovered::accept_replacements,
        shared::Shared,
    },
    submission::{IfAlone, SendMode},
};

/// Number of questions without a receipt after which the user is notified, which is about 9 s after the
/// message.
const QUESTIONS_BEFORE_WARNING: u32 = 5;

/// The reason that frontends show for messages which wait for a member.
const REASON_ALONE: &str = "no other member is online";

/// The reason that frontends show for sent messages which have had no receipt for long.
const REASON_UNCONFIRMED: &str = "no member has confirmed it yet";

/// The client of a message from before a restart, or of a message that the node sends by itself.
pub(crate) const NO_CLIENT: u32 = u32::MAX;

impl Sending {
    /// Puts a message for a joined room into the outbox, and answers when the message is stored.
    pub(super) fn add_to_outbox(
        &mut self,
        room: &Room,
        message: Unsent,
        answer: RoomReply,
        shared: &mut Shared,
        cx: &mut Context<'_>,
    ) {
        if let Err(refusal) = self.check_message(room, &message.content, shared) {
            return answer.send(Err(refusal));
        }
        let to = destination(room, shared);
        let id = message.id;
        let obstacle = why_unsendable(&to, cx.mesh, shared);
        let Some(outbox) = self.outbox.get_mut() else { return };
        let queue = outbox.queue(to);
        queue.reason = queue.reason.or(obstacle);
        queue.messages.push(message);
        let view = Box::new(queue.view(queue.messages.len() - 1));
        shared.membership.event_bus().emit(Event::Outbox(view.clone()));
        self.poll_outbox(shared, cx);
        let Some(outbox) = self.outbox.get_mut() else { return };
        // `current` is the message that the publisher is sending. If this message was signed at once, the
        // outbox is already writing it to the disk.
        if outbox.current != Some(id) || outbox.writing.is_none() {
            outbox.save();
            outbox.note_when_stored(id);
        }
        // The answer reports a failed write only if the message has to wait. A message that is sent now does
        // not depend on the disk.
        outbox.answer_when_written(RoomAnswer::OutboxMessage(view), obstacle.is_some(), answer);
    }

    /// Checks that a message may be sent in a room, and that the outbox has space for it.
    pub(super) fn check_message(
        &mut self,
        room: &Room,
        content: &Content,
        shared: &mut Shared,
    ) -> Result<(), RoomError> {
        if let Some((publisher, target)) = self.target(room, shared) {
            publisher.check(&target, content)?;
        }
        let has_space = self.outbox.get().is_some_and(|outbox| outbox.has_space_for(content));
        if has_space { Ok(()) } else { Err(RoomError::NoQueue(RoomError::OUTBOX_FULL)) }
    }

    /// Loads the outbox's file if it could not be read at the start, but can be now.
    pub(crate) fn take_recovered(&mut self) {
        self.outbox.with(|outbox| outbox.take_recovered());
    }

    /// Lists all messages that wait, room by room.
    pub(crate) fn list_outbox(&self) -> RoomAnswer {
        let mut messages = Vec::new();
        for queue in self.outbox.get().into_iter().flat_map(|outbox| &outbox.queues) {
            messages.extend((0..queue.messages.len()).map(|at| queue.view(at)));
        }
        RoomAnswer::Outbox(messages)
    }

    /// Returns the number of messages for a room that have no envelope yet, so that only the outbox has them.
    pub(crate) fn unsigned_messages(&self, room: &Room) -> usize {
        let queues = self.outbox.get().into_iter().flat_map(|outbox| &outbox.queues);
        queues
            .filter(|queue| queue.to.room == *room)
            .flat_map(|queue| &queue.messages)
            .filter(|message| message.envelope().is_none())
            .count()
    }

    /// Withdraws an unsent message: the message with this ID, or else the latest message of a room.
    pub(crate) fn unsend(&mut self, room: Option<Room>, id: Option<u64>, answer: RoomReply, shared: &Shared) {
        let room = room.or(shared.membership.room_names().first().cloned());
        let Some(outbox) = self.outbox.get_mut() else { return };
        let latest = outbox
            .queues
            .iter()
            .filter(|queue| Some(&queue.to.room) == room.as_ref())
            .flat_map(|queue| &queue.messages)
            .next_back();
        let id = id.or(latest.map(|message| message.id));
        let current = outbox.current;
        let Some((queue, at)) = id.and_then(|id| outbox.find(id)) else {
            return answer
                .send(Err(RoomError::NotWaiting("no such message waits; the outbox lists those that do")));
        };
        if id == current || queue.messages[at].envelope().is_some() {
            return answer.send(Err(RoomError::NotWaiting(
                "the message is sent, and a member may have it; delete it instead",
            )));
        }
        let view = finish_message(queue, at, OutboxState::Dropped, shared.membership.event_bus());
        outbox.rewrite();
        shared.membership.event_bus().emit(Event::Withdrawn(view.content.text().0.into()));
        let reports_failed_write = true;
        outbox.answer_when_written(RoomAnswer::OutboxMessage(view), reports_failed_write, answer);
    }

    /// Drops the outbox's messages for a room that the user leaves, just as the room's history is dropped.
    /// Returns whether there were any.
    pub(crate) fn drop_outbox_messages(&mut self, room: &Room, shared: &Shared) -> bool {
        let Some(outbox) = self.outbox.get_mut() else { return false };
        let queues_before = outbox.queues.len();
        if self.publisher.batch.take_if(|batch| batch.is_from_outbox && batch.room == *room).is_some() {
            outbox.cancel_current(shared.clocks.now());
        }
        while let Some(at) = outbox.queues.iter().position(|queue| queue.to.room == *room) {
            let mut queue = outbox.queues.remove(at);
            while !queue.messages.is_empty() {
                finish_message(&mut queue, 0, OutboxState::Dropped, shared.membership.event_bus());
            }
            outbox.rewrite();
        }
        outbox.queues.len() < queues_before
    }

    /// Sends the messages that can be sent, and reports to the frontends why the others wait.
    pub(super) fn poll_outbox(&mut self, shared: &mut Shared, cx: &mut Context<'_>) {
        let Some(outbox) = self.outbox.get_mut() else { return };
        for queue in &outbox.queues {
            let oldest = oldest_signed(&outbox.queues, &queue.to.room, shared);
            shared.log.set_outbox_from(&queue.to.room, oldest, &shared.clocks);
        }
        outbox.queues.retain(|queue| !queue.messages.is_empty());
        let count = outbox.queues.len();
        // The message that is being sent (`current`) waits until the outbox's file has its envelope. It is
        // cancelled if the disk fails and a restart would load the message again. Otherwise it continues once
        // no write is running.
        if outbox.check_disk_failure(shared.clocks.now()) {
            self.publisher.batch.take_if(|batch| batch.is_from_outbox);
            outbox.cancel_current(shared.clocks.now());
        } else if outbox.current.is_some() && outbox.writing.is_none() {
            self.send_next_envelope(shared, cx);
        }
        for at in 0..count {
            self.poll_queue(at, shared, cx);
        }
    }

    /// Sends the messages of the queue at index `at`, and asks for their receipts.
    fn poll_queue(&mut self, at: usize, shared: &mut Shared, cx: &mut Context<'_>) -> Option<()> {
        let to = self.queue(at)?.to.clone();
        let now = shared.clocks.now();
        let obstacle = why_unsendable(&to, cx.mesh, shared);
        // Being alone does not keep this node from signing messages and putting them into its history.
        let may_write = matches!(obstacle, None | Some(REASON_ALONE));
        if may_write {
            self.restore_messages(at, shared, cx);
        }
        self.queue(at)?.set_reachable(obstacle.is_none(), now);
        self.ask_for_receipts(at, cx.mesh, shared);
        let queue = self.outbox.get_mut()?.queues.get_mut(at)?;
        let is_long_unconfirmed = queue.questions_asked >= QUESTIONS_BEFORE_WARNING;
        let reason = obstacle.or(is_long_unconfirmed.then_some(REASON_UNCONFIRMED));
        let has_changed = queue.reason != reason;
        queue.reason = reason;
        if has_changed && reason.is_some() {
            for message in 0..queue.messages.len() {
                shared.membership.event_bus().emit(Event::Outbox(Box::new(queue.view(message))));
            }
        }
        let is_alone = obstacle == Some(REASON_ALONE);
        while may_write && !self.is_blocked(shared) {
            self.send_next(at, is_alone, shared, cx)?;
        }
        Some(())
    }

    /// Gives the publisher the next message of the queue at index `at`. `is_alone` is whether no other member
    /// is online. Returns `None` if no message is due.
    fn send_next(
        &mut self,
        at: usize,
        is_alone: bool,
        shared: &mut Shared,
        cx: &mut Context<'_>,
    ) -> Option<()> {
        let outbox = self.outbox.get_mut()?;
        let event_bus = shared.membership.event_bus();
        // While the disk fails, the unsigned messages in the outbox's file are held back, since a restart
        // would send them a second time.
        let is_disk_failing = outbox.disk_retry_at.is_some();
        let is_sendable =
            |message: &Unsent| message.envelope().is_none() && !(is_disk_failing && message.is_in_file());
        let queue = outbox.queues.get_mut(at).filter(|queue| queue.paused_until.is_none())?;
        let room = queue.to.room.clone();
        let first_sendable = queue.messages.iter().position(is_sendable)?;
        // Without a member, a correction still takes effect here, and a program that listens here still gets
        // its message.
        let has_audience = !is_alone
            || queue.messages.last()?.client.is_some_and(|client| event_bus.has_other_program(client, &room));
        let message_index = if has_audience {
            first_sendable
        } else {
            let is_correction = |message: &Unsent| !message.corrected_envelope.is_empty();
            queue.messages.iter().position(|message| is_correction(message) && is_sendable(message))?
        };
        let message = &queue.messages[message_index];
        // A correction needs the envelope of the message that it corrects, from which the new version is
        // made.
        let corrected = message.corrects.map(|message_ref| {
            (
                message_ref,
                shared.membership.privacy().read(&room, &message.corrected_envelope, Source::Memory),
            )
        });
        let draft = match corrected {
            None => message.reply.map(Draft::Reply),
            Some((message_ref, Ok((read, _)))) => {
                let text = edited_text(message.content.text().0).map(String::from);
                Some(Draft::Correction(Box::new(Change {
                    message: message_ref,
                    envelope: read.trust(),
                    text,
                })))
            }
            // The node no longer has the key of the message to correct.
            Some((_, Err(_))) => {
                finish_message(queue, message_index, OutboxState::Dropped, event_bus);
                outbox.save();
                return Some(());
            }
        };
        outbox.current = Some(message.id);
        self.publisher.batch = Some(Box::new(OpenBatch {
            room,
            client: message.client.unwrap_or(NO_CLIENT),
            mode: SendMode { if_alone: IfAlone::Queue, ..SendMode::default() },
            is_from_outbox: true,
            messages: [(message.content.clone(), None)].into(),
            draft,
            outgoing: None,
            began: shared.clocks.now(),
            answer: None,
            ids: Vec::new(),
            refusal: None,
        }));
        self.send_next_envelope(shared, cx);
        Some(())
    }

    /// Marks the outbox's current message as sent. The message is published, or is in the history for members
    /// to fetch.
    pub(super) fn on_message_sent(&mut self, sealed: &SealedMessage, shared: &Shared) -> Option<()> {
        let outbox = self.outbox.get_mut()?;
        let (queue, at) = outbox.current.take().and_then(|id| outbox.find(id))?;
        queue.messages[at].sent =
            Some(Sent { at: shared.clocks.now(), place: sealed.header.place, time: sealed.time, misses: 0 });
        queue.messages[at].corrected_envelope = Vec::new();
        queue.ask_soon(shared.clocks.now());
        shared.membership.event_bus().emit(Event::Outbox(Box::new(queue.view(at))));
        Some(())
    }

    /// Writes the outbox at shutdown. A message that was about to be sent waits for the next start.
    pub(crate) async fn save_outbox(&mut self, shared: &Shared) {
        let Some(outbox) = self.outbox.get_mut() else { return };
        self.publisher.batch.take_if(|batch| batch.is_from_outbox);
        outbox.cancel_current(shared.clocks.now());
        outbox.flush().await;
        if !outbox.file.is_on_disk() {
            for queue in outbox.queues.drain(..).filter(|queue| queue.reason.is_some()) {
                logs::warn!(
                    "the messages that wait for '{}' end with this run; --state-dir keeps them",
                    queue.to.room
                );
            }
        }
    }

    /// Puts a queue's envelopes from before a restart into the history, which lacks them after a crash or
    /// without a disk.
    fn restore_messages(&mut self, at: usize, shared: &mut Shared, cx: &mut Context<'_>) -> Option<()> {
        let current = self.outbox.get()?.current;
        let is_from_before_restart = |message: &Unsent| {
            message.sent.is_none() && message.envelope().is_some() && Some(message.id) != current
        };
        loop {
            let RoomQueue { to, messages, .. } = self.outbox.get_mut()?.queues.get_mut(at)?;
            let index = messages.iter().position(is_from_before_restart)?;
            let room = to.room.clone();
            let data = messages[index].envelope()?.to_vec();
            let sent = self.restore_envelope(&room, &data, shared, cx);
            let message = &mut self.queue(at)?.messages[index];
            if sent.is_none() {
                // An empty envelope means that the message has to be signed again.
                message.set_envelope(&[]);
            }
            message.sent = sent;
        }
    }

    /// Puts an envelope from before a restart into the history, unless the history has it. Returns `None` if
    /// the node no longer has the envelope's key.
    pub(super) fn restore_envelope(
        &mut self,
        room: &Room,
        data: &[u8],
        shared: &mut Shared,
        cx: &mut Context<'_>,
    ) -> Option<Sent> {
        let (message, _) = shared.membership.privacy().read(room, data, Source::Memory).ok()?;
        let id = message_id(data);
        let envelope = message.trust();
        let mut entry = Entry::of(&envelope, id, data);
        let sent =
            Sent { at: shared.clocks.now(), place: envelope.header.place, time: envelope.time, misses: 0 };
        // A neighbour reports each run only once, and the crash may have come just after that. So this node
        // reads its neighbours' records of runs again.
        shared.log.with_ordering_stage(room, |order| order.ledger.rewind_checkpoints(), &shared.clocks);
        let said = shared.clocks.date_by_time(entry.shown_ms());
        if shared.log.logged(room)?.order.ledger.has(author_of(&shared.membership.local()), sent.place) {
            entry.said = said;
            entry.arrived = shared.clocks.steady();
            shared.log.store_again(room, entry);
        } else {
            accept_replacements(room, &envelope.header, shared, cx);
            let batch = Batch { written: said, ..Batch::new(envelope, id, Origin::Earlier) };
            self.endings.extend(batch.place.after(batch.messages));
            shared.log.keep_until_delivered(room, said.at, &shared.membership);
            shared.log.store_batch(room, &batch, entry, &shared.clocks);
            let is_new = true;
            shared.push_batch(room, batch, is_new, cx);
        }
        Some(sent)
    }

    fn queue(&mut self, at: usize) -> Option<&mut RoomQueue> {
        self.outbox.get_mut()?.queues.get_mut(at)
    }
}

/// Returns the timestamp of the oldest signed message for a room.
fn oldest_signed(queues: &[RoomQueue], room: &Room, shared: &Shared) -> Option<Timestamp> {
    let time_of = |message: &Unsent| match message.sent {
        Some(sent) => Some(sent.time),
        None => shared.membership.private().time_of(room, message.envelope()?),
    };
    queues
        .iter()
        .filter(|queue| queue.to.room == *room)
        .flat_map(|queue| &queue.messages)
        .filter_map(time_of)
        .min()
}

/// Identifies the room that a name currently means, so that a message never goes to another room of that
/// name.
fn destination(room: &Room, shared: &Shared) -> Destination {
    let meeting_point = shared.membership.privacy().private_rooms.meeting_point(room);
    Destination { room: room.clone(), is_private: shared.membership.is_private(room), meeting_point }
}

/// Returns why no message can be sent to a room now.
fn why_unsendable(to: &Destination, mesh: &Router, shared: &Shared) -> Option<&'static str> {
    let room = &to.room;
    let private_rooms = &shared.membership.privacy().private_rooms;
    let Some(state) = shared.membership.joined().get(room) else {
        return Some("this node is not in the room");
    };
    if let Err(why) = shared.check_queue(room) {
        return Some(why);
    }
    if shared.membership.privacy().is_keyless(room)
        || private_rooms.why_refused(room).is_some()
        || shared.membership.exclusion(room, &shared.clocks).is_some()
    {
        return Some("this node cannot write in the room; its status says why");
    }
    if !to.allows(&destination(room, shared)) {
        return Some("it is for another room of this name");
    }
    let Some(topic) = state.topic() else { return Some("the room is not open yet") };
    let has_member =
        state.receiving_neighbours() > 0 || private_rooms.get(room).is_some_and(Access::has_keeper);
    let can_deliver =
        has_member && private_rooms.is_confirmed(room) && mesh.receivers(topic).next().is_some();
    if can_deliver { None } else { Some(REASON_ALONE) }
}

/// Removes a message from its queue, and reports its final state to the frontends.
pub(super) fn finish_message(
    queue: &mut RoomQueue,
    at: usize,
    state: OutboxState,
    event_bus: &EventBus,
) -> Box<OutboxMessage> {
    let view = Box::new(OutboxMessage { state, ..queue.view(at) });
    queue.messages.remove(at);
    event_bus.emit(Event::Outbox(view.clone()));
    view
}
