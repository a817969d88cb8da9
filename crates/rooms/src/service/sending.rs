//! Sends this node's messages. A client's messages are checked, sealed and given to gossip. Then they enter
//! the log, like received messages. `Sending` decides when a message is sent, waits or is refused.
//! `Publisher` builds the envelopes.
//!
//! The messages of one command form a batch, and only one batch is sent at a time. [`Sending::send_messages`]
//! checks the messages and creates the batch. Each [`Sending::send_next_envelope`] then seals and publishes
//! one envelope, or leaves it waiting for a later call. The client is answered when the batch is empty.

mod announcements;
mod dispatch;
mod receipts;
mod revisions;
mod staging;

use std::{collections::VecDeque, time::Instant};

use libp2p::identity::Keypair;
use smol::future;
use warren_base::{flat::FlatMap, optional::Optional};
use warren_gossip::internal::{
    limits::PUBLISH_PATIENCE,
    message_id,
    spans::{SequenceNumber, Span},
};
use warren_history::{Entry, Inquiries, QueueSpace, limits::HISTORY_PACE};
use warren_model::{
    Content, MessageId, Room,
    batch::{Batch, Origin},
    envelope::{Body, Envelope, links::Draft},
    features, id_in_batch,
};
use warren_net::internal::protocols::Streams;
use warren_private::PrivateError;

use self::staging::Staging;
pub use self::staging::{Arrival, Outcome, Progress};
pub(super) use self::{dispatch::NO_CLIENT, staging::swap_marks};
use super::{
    Context,
    publisher::{OpenBatch, Outgoing, OwnRun, Publisher, SealedMessage, SendError, Target},
    recovered::accept_replacements,
    retaining,
    shared::Shared,
    writers::VersionLookups,
};
use crate::{
    Settings,
    answer::{RoomAnswer, RoomReply},
    endings::{self, Endings},
    error::RoomError,
    limits::{self, SEND_MESSAGES_TIME},
    outbox::{self, Outbox},
    submission::{AnswerMode, IfAlone, SendMode, Submission},
};

/// The state of all that this node publishes.
pub(super) struct Sending {
    publisher: Publisher,
    /// The current run of this node in each joined room.
    runs: FlatMap<Room, OwnRun>,
    /// The record of how this node's earlier runs have ended, from which members learn of lost messages.
    endings: Endings,
    /// The typed messages that wait until a member has them.
    outbox: Optional<Outbox, { features::OUTBOX.is_built as usize }>,
    /// Finds the version that a new retained value has to exceed to replace the room's current value.
    version_lookups: VersionLookups,
    /// The staged messages: those from a hub or a leaf, which have to be committed to the disk before they
    /// are published.
    staging: Optional<Staging, { features::LEAVES.is_built as usize }>,
}

impl Sending {
    pub(super) fn new(settings: &Settings<'_>, key: &Keypair, streams: &Streams, shared: &Shared) -> Self {
        let mut endings =
            Endings::open(settings.runs_file.as_deref(), shared.clocks.steady(), &settings.faults);
        endings.on_history_opened(shared.log.has_lost_commits(), shared.clocks.steady());
        Sending {
            publisher: Publisher::new(settings, key),
            runs: FlatMap::default(),
            staging: Optional::new(Staging::default),
            endings,
            outbox: Optional::new(|| Outbox::open(settings.outbox_file.as_deref(), key, &settings.faults)),
            version_lookups: VersionLookups::new(Inquiries::new(streams, shared.log.history().is_on())),
        }
    }

    /// Publishes messages that are ready together. The answer comes when they are on their way, which may be
    /// after this call. With `answer`, all messages share that one answer, and sending stops at the first
    /// refusal. Without it, each message is answered on its own channel, if it has one.
    pub(super) fn send_messages(
        &mut self,
        room: Option<Room>,
        messages: Vec<Submission>,
        mode: SendMode,
        (client, answer): (u32, Option<RoomReply>),
        shared: &mut Shared,
        cx: &mut Context<'_>,
    ) {
        self.send_with_draft(
            room,
            (messages, mode.reply.map(Draft::Reply)),
            mode,
            (client, answer),
            shared,
            cx,
        );
    }

    /// Like `send_messages`, with a `draft` that names the message which the messages reply to or correct.
    pub(super) fn send_with_draft(
        &mut self,
        room: Option<Room>,
        (mut messages, draft): (Vec<Submission>, Option<Draft>),
        mode: SendMode,
        (client, answer): (u32, Option<RoomReply>),
        shared: &mut Shared,
        cx: &mut Context<'_>,
    ) {
        let has_previous_finished = self.break_chain(client);
        let room = match admit_messages(room, mode, shared) {
            Ok(room) => room,
            Err(refusal) => {
                refuse_each(messages, &refusal);
                return reply_if_asked(answer, Err(refusal));
            }
        };
        // A chained command is dropped if its messages would overtake unsent messages of the command before
        // it.
        if mode.is_chained && !has_previous_finished {
            // A message with an answer of its own needs a refusal. This one makes its client try again.
            refuse_each(messages, &RoomError::NoPeers(room.clone()));
            let none =
                RoomAnswer::SentMessages { room, ids: Vec::new(), refusal: None, is_brief: mode.is_brief() };
            return reply_if_asked(answer, Ok(none));
        }
        let mut refusal = None;
        if features::PRIVATE.is_built {
            refusal = self.refuse_codes(&room, &mut messages, answer.is_some(), shared);
        }
        // The outbox keeps text that a person has typed until another member has it.
        if features::OUTBOX.is_built
            && mode.uses_outbox
            && refusal.is_none()
            && may_use_outbox(&room, &messages, shared)
        {
            for (content, answer) in messages {
                if let Some(answer) = answer {
                    let mut message = outbox::Unsent::new(Some(client), shared.clocks.time().ms(), content);
                    message.reply = mode.reply;
                    self.add_to_outbox(&room, message, answer, shared, cx);
                }
            }
            return;
        }
        let mut checked = VecDeque::with_capacity(messages.len());
        let Some((publisher, target)) = self.target(&room, shared) else { return };
        for message in messages {
            match publisher.check_except_codes(&target, &message.0) {
                Ok(()) => checked.push_back(message),
                Err(why) if answer.is_none() => reply_if_asked(message.1, Err(why)),
                Err(why) => {
                    refusal = Some(Box::new(why));
                    break;
                }
            }
        }
        let if_alone = if is_queued_for_hub(&room, shared) { IfAlone::Queue } else { mode.if_alone };
        let batch = OpenBatch {
            room,
            client,
            mode: SendMode { if_alone, ..mode },
            is_from_outbox: false,
            began: shared.clocks.now(),
            ids: Vec::with_capacity(checked.len()),
            messages: checked,
            draft,
            outgoing: None,
            answer,
            refusal,
        };
        self.publisher.batch = Some(Box::new(batch));
        self.send_next_envelope(shared, cx);
    }

    /// Removes the messages that contain parts of recovery codes. If all messages share an answer, the later
    /// messages are removed too, and the refusal is returned.
    fn refuse_codes(
        &mut self,
        room: &Room,
        messages: &mut Vec<Submission>,
        shares_answer: bool,
        shared: &mut Shared,
    ) -> Option<Box<RoomError>> {
        let (publisher, target) = self.target(room, shared)?;
        let refused = publisher.find_codes(&target, messages, shares_answer);
        if shares_answer {
            messages.truncate(*refused.first()?);
            return Some(Box::new(RoomError::RecoveryCode));
        }
        for at in refused.into_iter().rev() {
            let (_, answer) = messages.remove(at);
            reply_if_asked(answer, Err(RoomError::RecoveryCode));
        }
        None
    }

    /// Whether a direct message has to be refused, because it contains a recovery code or a part of one.
    pub(super) fn refuses_direct(&mut self, text: &str, shared: &Shared) -> bool {
        self.publisher.refuses_direct(text, shared.membership.privacy(), shared.clocks.now())
    }

    /// Marks a client's latest command as unfinished until [`Self::extend_chain`]. Returns whether the
    /// previous command has sent all its messages. A chained command is dropped otherwise, so that its
    /// messages cannot overtake the unsent ones.
    fn break_chain(&mut self, client: u32) -> bool {
        let chainable_clients = &mut self.publisher.chainable_clients;
        let Some(at) = chainable_clients.iter().position(|other| *other == client) else { return false };
        chainable_clients.remove(at);
        true
    }

    /// Records that all messages of a client's command are sent, so that a chained command may follow.
    fn extend_chain(&mut self, client: u32) {
        self.publisher.chainable_clients.insert(0, client);
        self.publisher.chainable_clients.truncate(limits::CHAINED_CLIENTS);
    }

    /// Tries to publish the next envelope of the waiting batch. Each call sends only one, so that other
    /// events have their turn.
    pub(super) fn send_next_envelope(&mut self, shared: &mut Shared, cx: &mut Context<'_>) {
        if self.is_staging() {
            return;
        }
        let Some(mut batch) = self.publisher.batch.take() else { return };
        if let Err(refusal) = self.try_send(&mut batch, shared, cx) {
            refuse_each(batch.messages.drain(..), &refusal);
            batch.refusal = Some(Box::new(refusal));
        }
        if batch.messages.is_empty() && batch.refusal.is_none() && !batch.is_from_outbox {
            self.extend_chain(batch.client);
        }
        // A slow batch is cut short. The client learns from the IDs in the answer how many messages were
        // sent.
        let is_overdue = batch.outgoing.is_none() && shared.clocks.now() > batch.began + SEND_MESSAGES_TIME;
        if is_overdue && !batch.ids.is_empty() && !batch.messages.is_empty() {
            batch.messages.clear();
            batch.refusal = None;
        }
        if batch.messages.is_empty() {
            // The batch is finished. If it had a message of the outbox that was not sent, that message waits
            // again.
            self.outbox.with(|outbox| outbox.cancel_current(shared.clocks.now()));
            let OpenBatch { room, answer, ids, refusal, mode, .. } = *batch;
            let has_sent_nothing = ids.is_empty();
            let result = Ok(RoomAnswer::SentMessages { room, ids, refusal, is_brief: mode.is_brief() });
            if has_sent_nothing {
                reply_if_asked(answer, result);
            } else {
                // The answer may have to wait until the disk has the messages.
                shared.log.answer_sent(answer, result, &shared.clocks);
            }
            return;
        }
        self.publisher.batch = Some(batch);
    }

    /// Publishes the next envelope of a batch. The envelope stays in the batch if a peer first has to accept
    /// earlier envelopes, or is expected back.
    fn try_send(
        &mut self,
        batch: &mut OpenBatch,
        shared: &mut Shared,
        cx: &mut Context<'_>,
    ) -> Result<(), RoomError> {
        let OpenBatch { room, messages, draft, outgoing: waiting_envelope, .. } = batch;
        let give_up_at = shared.clocks.now() + PUBLISH_PATIENCE;
        if messages.is_empty() {
            return Ok(());
        }
        // The reason why this node may not write in the private room, if there is one.
        let exclusion = shared.membership.exclusion(room, &shared.clocks);
        let awaits_version = self.version_lookups.awaits_version(room, &messages[0].0, shared);
        let may_resolve_soon =
            awaits_version || (exclusion.is_some() && shared.membership.may_end_soon(room, &shared.clocks));
        let (publisher, mut target) =
            self.target(room, shared).ok_or_else(|| RoomError::NotInRoom(room.clone()))?;
        let mut outgoing = match waiting_envelope.take() {
            Some(outgoing) => publisher.reseal_if_outdated(&mut target, outgoing),
            None => {
                let (body, count) = publisher.pack(&target, messages, draft.is_some());
                let sealed = publisher.seal(&mut target, &body, draft.as_ref());
                match sealed.map_err(|e| RoomError::Publish(e.to_string()))? {
                    Some(sealed) => Outgoing { body, message_count: count, sealed, give_up_at },
                    None => return Err(shared.membership.privacy().why_closed(room)),
                }
            }
        };
        // Wait for the neighbours to tell the version of a retained value, for an owner to admit this node,
        // or for a change of the key. After a change the envelope is sealed again, since a removed device has
        // the old key.
        let has_time_left = target.now < outgoing.give_up_at;
        if (may_resolve_soon && has_time_left) || target.privacy().private_rooms.is_changing_key(room) {
            *waiting_envelope = Some(outgoing);
            return Ok(());
        }
        if let Some(exclusion) = exclusion {
            return Err(PrivateError::NotAdmitted(exclusion.why(room)).into());
        }
        if let Err(refusal) = retaining::check_own(room, &outgoing.body, outgoing.sealed.data.len(), shared) {
            return refuse_envelope(batch, outgoing.message_count, refusal);
        }
        if self.awaits_outbox(&outgoing, shared) {
            *waiting_envelope = Some(outgoing);
            return Ok(());
        }
        let (publisher, target) =
            self.target(room, shared).ok_or_else(|| RoomError::NotInRoom(room.clone()))?;
        let Outgoing { body, sealed, .. } = &outgoing;
        let id = match publisher.hand_over(&target, sealed, body, cx) {
            Ok(id) => id,
            Err(error) => match handle_unsent(batch, outgoing, error, has_time_left, shared, cx)? {
                Some(queued) => {
                    outgoing = queued;
                    message_id(&outgoing.sealed.data)
                }
                None => return Ok(()),
            },
        };
        let OpenBatch { room, client, draft, .. } = &*batch;
        self.on_handed_over(room, &outgoing.sealed, draft.as_ref(), shared, cx);
        self.on_sent(room, outgoing.body, &outgoing.sealed, (id, Origin::Client(*client)), shared, cx);
        answer_sent_messages(batch, outgoing.message_count, id, shared);
        Ok(())
    }

    /// Handles a client's envelope that was published or queued. If it is a correction, which edits or
    /// deletes an earlier message, it takes effect at this node, too.
    fn on_handed_over(
        &mut self,
        room: &Room,
        sealed: &SealedMessage,
        draft: Option<&Draft>,
        shared: &mut Shared,
        cx: &mut Context<'_>,
    ) {
        self.publisher.on_sent(shared.clocks.now());
        if features::HAS_EDITING
            && let Some(Draft::Correction(change)) = draft
        {
            accept_replacements(room, &sealed.header, shared, cx);
            self.on_corrected(room, change, shared);
        }
        self.on_message_sent(sealed, shared);
    }

    /// Whether an envelope still waits for the outbox to store it. The wait is bounded, so that a disk that
    /// hangs does not stop the chat.
    fn awaits_outbox(&mut self, outgoing: &Outgoing, shared: &Shared) -> bool {
        self.outbox.get_mut().is_some_and(|outbox| !outbox.ensure_stored(&outgoing.sealed.data))
            && shared.clocks.now() < outgoing.give_up_at
    }

    /// Records an accepted message of this node: the run moves past its numbers, the log stores it, and the
    /// other clients get it.
    fn on_sent(
        &mut self,
        room: &Room,
        body: Body,
        sealed: &SealedMessage,
        (id, origin): (MessageId, Origin),
        shared: &mut Shared,
        cx: &mut Context<'_>,
    ) {
        cx.stats.sent = cx.stats.sent.wrapping_add(body.messages());
        // In plain mode, rooms carry bare text instead of envelopes.
        if shared.membership.is_plain()
            && let Body::Said(content) = &body
        {
            let author = shared.membership.local();
            let text = content.text().0.to_owned();
            return shared.log.append_plain(room, author, text, (id, origin), &mut shared.clocks);
        }
        let envelope = Envelope {
            author: shared.membership.local(),
            room: room.clone(),
            nick: shared.membership.nick().clone(),
            time: sealed.time,
            header: sealed.header.clone(),
            body,
        };
        let entry = Entry::of(&envelope, id, &sealed.data);
        let batch = shared.clocks.live_batch(envelope, id, origin);
        shared.log.store_batch(room, &batch, entry, &shared.clocks);
        let is_first_of_run = batch.place.number == 0;
        if is_first_of_run {
            // A node that only sends need not record that its run has begun, since a receiver confirms each
            // of its messages.
            if !shared.membership.visits().sends_only(room) {
                self.endings.begin(room, &batch, shared.log.stores_before_acknowledging());
            }
            // The IDs of this node's own runs can be out of order, too. So the log is told of the new run,
            // and of the goodbyes, which say where the earlier runs have ended.
            let goodbyes = endings::goodbyes(&batch, &sealed.header.endings);
            shared.log.with_ordering_stage(room, |order| order.note_runs(&batch, &goodbyes), &shared.clocks);
        }
        if let Some(run) = self.runs.get_mut(room) {
            run.place = batch.place.after(batch.messages);
            // A message that has waited for a slow peer can be sent after the goodbye that ends the run.
            if shared.log.logged(room).is_some_and(|state| state.is_leaving) {
                self.endings.end(run.place, batch.written.at);
            }
        }
        // A retained value that is written without a neighbour is noted for `republish_lone_values`. `taken`
        // is empty unless the messages have come from a hub or a leaf.
        let is_alone = self.version_lookups.is_alone(room) && sealed.header.taken.is_empty();
        let version_to_exceed = self.version_lookups.version_to_exceed(room);
        shared.log.track_lone_value(room, &batch, is_alone, version_to_exceed, &shared.clocks);
        expect_acknowledgement(room, &batch, shared, cx);
        let is_new = true;
        shared.push_batch(room, batch, is_new, cx);
    }

    /// Seals the waiting envelope again, because the room has a new key or another message has taken the
    /// envelope's number.
    pub(super) fn reseal(&mut self, room: &Room, shared: &mut Shared) {
        if let Some((publisher, mut target)) = self.target(room, shared) {
            publisher.reseal(&mut target);
        }
    }

    /// Borrows the publisher, and what it needs to write in a room. Returns `None` if the room is not joined.
    fn target<'a>(
        &'a mut self,
        room: &'a Room,
        shared: &'a mut Shared,
    ) -> Option<(&'a mut Publisher, Target<'a>)> {
        let Shared { clocks, membership, log, echoes, .. } = shared;
        let target = Target {
            room,
            state: membership.joined().get(room)?,
            membership,
            echoes,
            run: self.runs.get_mut(room)?,
            endings: &mut self.endings,
            version_to_exceed: self.version_lookups.version_to_exceed(room),
            taken_ms: Vec::new(),
            provenance: Vec::new(),
            version: None,
            backlog: log.logged(room).map_or(0, |state| state.order.ledger.queued),
            steady: clocks.steady(),
            now: clocks.now(),
            clock: clocks.hybrid_mut(),
        };
        Some((&mut self.publisher, target))
    }

    /// Whether a message waits for a slow peer or a slow disk.
    pub(super) fn is_blocked(&self, shared: &Shared) -> bool {
        self.publisher.batch.is_some() || shared.log.is_disk_behind() || self.is_staging()
    }

    /// Whether messages from a hub or a leaf wait for their commit. No other message may be sealed meanwhile.
    fn is_staging(&self) -> bool {
        self.staging.get().is_some_and(Staging::is_waiting)
    }

    /// Whether a message was sent a moment ago, and may still be on its way.
    pub(super) fn has_just_sent(&self, shared: &Shared) -> bool {
        self.publisher.has_just_sent(shared.clocks.now())
    }

    /// Returns the run and the number of this node's next message in a room.
    pub(super) fn next_place(&self, room: &Room) -> SequenceNumber {
        self.runs.get(room).map_or_else(SequenceNumber::default, |run| run.place)
    }

    /// Waits until a neighbour has sent a question or an answer about a version, or the outbox is written.
    pub(super) async fn wait_for_event(&mut self) {
        future::or(self.version_lookups.inquiry_arrived(), self.outbox.next(Outbox::written)).await;
    }

    /// Handles a neighbour's question or answer about the version of a retained value, if one has come.
    pub(super) fn on_inquiry(&mut self, shared: &mut Shared, cx: &mut Context<'_>) {
        if self
            .version_lookups
            .handle_inquiry_event(self.publisher.batch.as_ref().map(|batch| &batch.room), shared)
        {
            self.send_next_envelope(shared, cx);
        }
    }

    /// Republishes the lone values if they have lost to values that were written earlier but have a greater
    /// version.
    pub(super) fn republish_lone_values(&mut self, room: &Room, shared: &mut Shared, cx: &mut Context<'_>) {
        if !self.version_lookups.review(room, cx.mesh, shared) {
            return;
        }
        // The count bounds the loop, since a value that is repeated while the node is alone returns to the
        // list.
        for _ in 0..shared.log.lone_value_count(room) {
            if self.publisher.batch.is_none()
                && let Some((data, client)) = shared.log.take_lone_to_repeat(room, &shared.clocks)
            {
                let messages = vec![(Content::Data(data), None)];
                self.send_messages(
                    Some(room.clone()),
                    messages,
                    SendMode::default(),
                    (client, None),
                    shared,
                    cx,
                );
            }
        }
    }

    /// Sends the staged messages, the waiting batch and the outbox's messages, as far as they are due.
    pub(super) fn poll(&mut self, now: Instant, shared: &mut Shared, cx: &mut Context<'_>) {
        self.poll_staged(shared, cx);
        if self.version_lookups.expire(shared.clocks.now())
            || shared.log.take_queue_measured()
            || self.publisher.next_timeout(now).is_some_and(|due| due <= now)
        {
            self.send_next_envelope(shared, cx);
        }
        self.poll_outbox(shared, cx);
    }

    /// Returns when [`Self::poll`] has something to do.
    pub(super) fn next_timeout(&self, now: Instant) -> Option<Instant> {
        let outbox = self.outbox.get().and_then(Outbox::next_timeout);
        let batch = if self.is_staging() { None } else { self.publisher.next_timeout(now) };
        let staged = self.staging.get().is_some_and(Staging::is_due).then_some(now);
        [batch, staged, self.version_lookups.next_timeout(), outbox].into_iter().flatten().min()
    }
}

/// Removes the first `count` messages from a batch, after they were sent in the envelope with the ID
/// `envelope`. A message with an answer channel of its own is answered, and the IDs of the others are
/// collected in the batch.
fn answer_sent_messages(batch: &mut OpenBatch, count: usize, envelope: MessageId, shared: &mut Shared) {
    for (index, (_, answer)) in batch.messages.drain(..count).enumerate() {
        let id = id_in_batch(envelope, index);
        let sent = || Ok(RoomAnswer::Sent { room: batch.room.clone(), id });
        match answer {
            Some(answer) if batch.mode.answer == AnswerMode::Unsynced => answer.send(sent()),
            Some(_) => shared.log.answer_sent(answer, sent(), &shared.clocks),
            None => batch.ids.push(id),
        }
    }
}

/// Refuses the envelope with the first `count` messages of a batch. If the messages share an answer, the
/// refusal is returned, and ends the batch. Otherwise the later messages are still tried, since they may need
/// no peer or less space. Chained ones must not overtake messages that are going to wait for a peer.
fn refuse_envelope(batch: &mut OpenBatch, count: usize, refusal: RoomError) -> Result<(), RoomError> {
    if batch.answer.is_some() || (batch.mode.is_chained && matches!(refusal, RoomError::NoPeers(_))) {
        return Err(refusal);
    }
    refuse_each(batch.messages.drain(..count), &refusal);
    Ok(())
}

/// Gives a refusal to each message that has an answer of its own.
fn refuse_each(messages: impl IntoIterator<Item = Submission>, refusal: &RoomError) {
    for (_, answer) in messages {
        reply_if_asked(answer, Err(refusal.clone()));
    }
}

/// Resolves the room for a client's messages, and checks that they can be queued if `mode` asks for that.
fn admit_messages(room: Option<Room>, mode: SendMode, shared: &Shared) -> Result<Room, RoomError> {
    let room = shared.membership.resolve_room(room)?;
    if mode.is_queued() {
        shared.check_queue(&room).map_err(RoomError::NoQueue)?;
    }
    Ok(room)
}

/// Whether this node is a leaf whose messages need no peer, since the link to the hub reads them from the
/// log, now or later.
fn is_queued_for_hub(room: &Room, shared: &Shared) -> bool {
    shared.membership.leaf(room).is_some_and(|leaf| leaf.is_linked || shared.check_queue(room).is_ok())
}

/// Whether messages can wait in the outbox. A keeper, which stores a private room without being able to read
/// it, can never write. And the confirmation that a member has a message comes from comparing histories, so
/// the node needs a history.
fn may_use_outbox(room: &Room, messages: &[Submission], shared: &Shared) -> bool {
    messages.iter().all(|(content, answer)| content.is_chat() && answer.is_some())
        && shared.check_queue(room).is_ok()
        && !shared.membership.privacy().is_keeper_of(room)
}

/// Queues or refuses an envelope that gossip has not taken, or leaves it in the batch for another try. Returns
/// the envelope if it is queued.
fn handle_unsent(
    batch: &mut OpenBatch,
    outgoing: Outgoing,
    error: SendError,
    has_time_left: bool,
    shared: &mut Shared,
    cx: &Context<'_>,
) -> Result<Option<Outgoing>, RoomError> {
    let room = &batch.room;
    // Queued messages and the messages of a series need no peer now: peers fetch them from the history, and
    // put them in order.
    let wants_queue = may_queue(room, &outgoing, batch.mode.is_queued(), &error, shared, cx);
    if !wants_queue && may_wait(&error, batch.mode.if_alone) && has_time_left {
        batch.outgoing = Some(outgoing);
        return Ok(None);
    }
    // A message that is of use at this node is queued too.
    let is_alone = matches!(error, SendError::NoPeers | SendError::Away);
    let is_accepted = wants_queue || (is_alone && is_wanted_here(batch.client, room, &outgoing.body, shared));
    if !is_accepted {
        let refusal = refusal_of(error, room);
        return refuse_envelope(batch, outgoing.message_count, refusal).map(|()| None);
    }
    // The outbox and the MQTT server have accepted their messages already.
    let is_of_series = matches!(&outgoing.body, Body::Said(content) if content.is_of_series());
    if !batch.is_from_outbox && !is_of_series {
        match shared.log.queue_space(outgoing.sealed.data.len(), batch.began) {
            QueueSpace::Full => {
                let why = "the disk has no space for another queued message; make room on it";
                return refuse_envelope(batch, outgoing.message_count, RoomError::Publish(why.into()))
                    .map(|()| None);
            }
            QueueSpace::Measuring if has_time_left => {
                batch.outgoing = Some(outgoing);
                return Ok(None);
            }
            QueueSpace::Measuring | QueueSpace::Enough => {}
        }
    }
    if wants_queue {
        shared.compare_room(room, shared.clocks.now() + HISTORY_PACE);
    }
    // The outbox has a copy of its own messages, so they need no tracking.
    let is_tracked = wants_queue && batch.mode.is_queued() && !batch.is_from_outbox;
    accept_as_queued(room, is_tracked.then_some(batch.client), &outgoing, shared);
    Ok(Some(outgoing))
}

/// Accepts an envelope although no neighbour gets it now. `client` is the client that has asked for queueing.
fn accept_as_queued(
    room: &Room,
    client: Option<u32>,
    Outgoing { body, sealed, .. }: &Outgoing,
    shared: &mut Shared,
) {
    if !is_for_leaves(room, body, shared) {
        shared.log.on_queued(room, client, sealed.header.place, body, &shared.clocks);
    } else if let Some(client) = client {
        // The hub need not have other members. It lists the leaves for which messages wait.
        shared.log.note_input(room, client, sealed.header.place, body);
    }
}

/// Whether a message needs no peer: another client or a leaf of this node reads the message, or it is a
/// retained value and this node stays in the room. A retained value always needs a peer at a node without a
/// history.
fn is_wanted_here(client: u32, room: &Room, body: &Body, shared: &Shared) -> bool {
    let is_visited = shared.membership.is_visited(room);
    let is_retained = body.retained() != 0;
    if is_retained && !shared.log.history().is_on() {
        return false;
    }
    shared.membership.event_bus().has_other_listener(client, room, is_visited)
        || (is_retained && !is_visited)
        || is_for_leaves(room, body, shared)
}

/// Whether this node is a hub, and each value of a message goes to one of its leaves.
fn is_for_leaves(room: &Room, body: &Body, shared: &Shared) -> bool {
    if !features::LEAVES.is_built {
        return false;
    }
    let Some(leaf_links) = shared.log.leaf_links(room).filter(|links| links.has_leaves()) else {
        return false;
    };
    let Body::Said(Content::Data(data)) = body else { return false };
    data.values().all(|value| leaf_links.has_leaf_for(value.subject))
}

/// Whether a message that gossip has refused waits for another try: if the peers are busy, or if a member has
/// just lost its connection and may be back soon (`Away`). `if_alone` may forbid the latter.
fn may_wait(error: &SendError, if_alone: IfAlone) -> bool {
    match error {
        SendError::Busy => true,
        SendError::Away => if_alone != IfAlone::Refuse,
        _ => false,
    }
}

/// Whether a message that gossip has refused is accepted anyway, for members to fetch from the history. Only
/// queued messages and the envelopes of a series qualify. If peers are merely busy, the message waits
/// instead, until the topic has stalled or a queued message has waited until `give_up_at`.
fn may_queue(
    room: &Room,
    outgoing: &Outgoing,
    is_queued: bool,
    error: &SendError,
    shared: &Shared,
    cx: &Context<'_>,
) -> bool {
    let is_of_series = matches!(&outgoing.body, Body::Said(content) if content.is_of_series());
    if !is_queued && !is_of_series {
        return false;
    }
    let Some(topic) = shared.membership.topic_of(room) else { return false };
    match error {
        SendError::Busy => {
            let has_waited_enough = is_queued && shared.clocks.now() >= outgoing.give_up_at;
            cx.mesh.is_stalled(topic) || has_waited_enough
        }
        SendError::NoPeers | SendError::Away => true,
        _ => false,
    }
}

/// Makes gossip track the acknowledgements for a sent batch. They matter only to a node that visits the room
/// just to send. At any other node, the batch counts as acknowledged at once.
fn expect_acknowledgement(room: &Room, batch: &Batch, shared: &Shared, cx: &mut Context<'_>) {
    let Some(spans) = shared.membership.topic_of(room).and_then(|topic| cx.mesh.acknowledged(topic)) else {
        return;
    };
    spans.set_run(batch.place.run);
    if !shared.membership.visits().sends_only(room) {
        spans.insert(Span { first: batch.place, messages: batch.messages });
    }
}

fn refusal_of(error: SendError, room: &Room) -> RoomError {
    match error {
        SendError::NoPeers | SendError::Away => RoomError::NoPeers(room.clone()),
        error => RoomError::Publish(error.to_string()),
    }
}

/// Sends an answer, if the message has a client that waits for one.
fn reply_if_asked(to: Option<RoomReply>, answer: Result<RoomAnswer, RoomError>) {
    if let Some(to) = to {
        to.send(answer);
    }
}
