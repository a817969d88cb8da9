//! Sends the user's replies, edits and deletions. A message that is still unsent is changed in the outbox.
//! For any other message, this node publishes a correction, which carries the replacement.

use warren_history::limits::HISTORY_PACE;
use warren_model::{
    Content, DELETION_TEXT, EDIT_TEXT, MessageRef, Room,
    batch::Batch,
    envelope::{
        Body,
        links::{Change, Draft},
    },
    event::{Event, OutboxState},
    limits::EDITS,
};
use warren_private::Source;

use super::{Sending, dispatch::finish_message};
use crate::{
    answer::{RoomAnswer, RoomReply},
    error::RoomError,
    limits,
    outbox::Unsent,
    revising::{FoundMessage, ReviseAction, ReviseRequest},
    service::{Context, lookup::look_up, shared::Shared},
    submission::SendMode,
};

type Reply = RoomReply;

impl Sending {
    /// Handles a request to reply to, edit or delete a message. A first call finds the message. The client
    /// then repeats the request with `found` set, and that call sends the message.
    pub(crate) fn revise(
        &mut self,
        mut request: ReviseRequest,
        mode: SendMode,
        (client, answer): (u32, Reply),
        shared: &mut Shared,
        cx: &mut Context<'_>,
    ) {
        let Some(found) = request.found.take() else {
            let is_amended = self.amend_unsent(&request, &answer, shared).is_some();
            if !is_amended {
                look_up(request, self.publisher.corrections_sent, answer, shared);
            }
            return;
        };
        let room = Some(found.room.clone());
        let (correction_text, text) = match request.action {
            ReviseAction::Reply(text) => {
                let mode = SendMode { reply: Some(found.message()), ..mode };
                return self.send_messages(
                    room,
                    vec![(Content::Text(text), Some(answer))],
                    mode,
                    (client, None),
                    shared,
                    cx,
                );
            }
            ReviseAction::Edit(text) => (format!("{EDIT_TEXT}: {text}"), Some(text)),
            ReviseAction::Delete => (DELETION_TEXT.into(), None),
        };
        let draft = match self.check_change(&found, text, shared) {
            Ok(change) => Some(Draft::Correction(Box::new(change))),
            Err(refusal) => return answer.send(Err(refusal)),
        };
        self.drop_correction(found.message(), shared);
        // The correction waits in the outbox until another member has it.
        if mode.uses_outbox && self.outbox.get().is_some() && shared.check_queue(&found.room).is_ok() {
            let mut message =
                Unsent::new(Some(client), shared.clocks.time().ms(), Content::Action(correction_text));
            message.corrects = Some(found.message());
            message.corrected_envelope = found.data.to_vec();
            return self.add_to_outbox(&found.room, message, answer, shared, cx);
        }
        // Without the outbox, the correction is sent as queued if the room allows that: this node accepts it
        // without a receiver, and so removes the old text even if no member is online.
        let mode = SendMode::queued_if(shared.check_queue(&found.room).is_ok());
        let messages = vec![(Content::Action(correction_text), Some(answer))];
        self.send_with_draft(room, (messages, draft), mode, (client, None), shared, cx);
    }

    /// Follows up on a correction that this node has just sent. `change.envelope` is the version that the
    /// correction replaces, and `Event::Withdrawn` tells terminals to forget its text.
    pub(super) fn on_corrected(&mut self, room: &Room, change: &Change, shared: &mut Shared) {
        self.publisher.corrections_sent = self.publisher.corrections_sent.wrapping_add(1);
        if let Body::Said(Content::Text(text) | Content::Action(text)) = &change.envelope.body {
            shared.membership.event_bus().emit(Event::Withdrawn(text.clone()));
        }
        if change.is_first_deletion() {
            // Search the history for earlier edits of the message that the deletion has missed.
            shared.log.suspect_stray_edits(room, change.message.time_ms);
        }
        // A keeper, which stores a private room without being able to read it, cannot unpack a correction.
        // Comparing histories gives the keeper the replacement, so that members who come later get the
        // replacement together with the message.
        if shared.membership.has_keeper(room) {
            shared.compare_room(room, shared.clocks.now() + HISTORY_PACE);
        }
    }

    /// Checks that a message may be edited to `text`, or deleted if that is `None`, and describes the change.
    fn check_change(
        &self,
        found: &FoundMessage,
        text: Option<String>,
        shared: &Shared,
    ) -> Result<Change, RoomError> {
        let FoundMessage { room, message, data, corrections } = found;
        let (read, _) = shared
            .membership
            .privacy()
            .read(room, data, Source::Memory)
            .map_err(|_| shared.membership.privacy().why_closed(room))?;
        // `corrections` is how many corrections this node had sent before the lookup. If it has sent another
        // since, `found` may be outdated.
        let why = match &text {
            _ if *corrections != self.publisher.corrections_sent => {
                "another client has just changed a message; try again".into()
            }
            _ if message.is_deleted() => "it is deleted already".into(),
            _ if !read.may_have_versions() => {
                "it was sent in a batch, or by a release without editing".into()
            }
            Some(_) if message.content.data().is_some() => "an attachment can only be deleted".into(),
            Some(text) if text.trim().is_empty() => return Err(RoomError::EmptyText),
            Some(text) if text.len() > limits::EDIT_BYTES => format!(
                "an edit takes {} bytes, and this one has {}; delete the message and send a new one",
                limits::EDIT_BYTES,
                text.len()
            ),
            Some(_) if message.revision() >= EDITS => {
                format!("it was edited {} times; delete it and send a new one", EDITS)
            }
            _ => {
                return Ok(Change { message: found.message(), envelope: read.trust(), text });
            }
        };
        Err(RoomError::NotChangeable(format!("message {} cannot be changed: {why}", message.handle())))
    }

    /// Edits or deletes a message that is still unsent in the outbox, so that no member learns of its first
    /// text. Returns `None` if the request is a reply, or names another message.
    fn amend_unsent(
        &mut self,
        request: &ReviseRequest,
        answer: &RoomReply,
        shared: &mut Shared,
    ) -> Option<()> {
        let room = shared.membership.resolve_room(request.room.clone()).ok()?;
        let outbox = self.outbox.get()?;
        let fits = |message: &Unsent| request.selector.fits_text(message.content.text().0);
        let mut messages =
            outbox.queues.iter().filter(|queue| queue.to.room == room).flat_map(|queue| &queue.messages);
        let message = messages
            .rfind(|message| message.envelope().is_none() && message.corrects.is_none() && fits(message))?;
        let id = message.id;
        let original_text = message.content.text().0.to_owned();
        let content = match (&request.action, &message.content) {
            (ReviseAction::Reply(_), _) => return None,
            (ReviseAction::Delete, _) => {
                self.unsend(None, Some(id), answer.clone(), shared);
                return Some(());
            }
            (ReviseAction::Edit(text), Content::Action(_)) => Content::Action(text.clone()),
            (ReviseAction::Edit(text), _) => Content::Text(text.clone()),
        };
        if let Err(refusal) = self.check_message(&room, &content, shared) {
            answer.send(Err(refusal));
            return Some(());
        }
        let outbox = self.outbox.get_mut()?;
        let (queue, at) = outbox.find(id)?;
        // The empty slice is the message's envelope: an unsent message has none yet.
        queue.messages[at].replace(content, &[]);
        let view = Box::new(queue.view(at));
        shared.membership.event_bus().emit(Event::Outbox(view.clone()));
        shared.membership.event_bus().emit(Event::Withdrawn(original_text.clone()));
        outbox.rewrite();
        let reports_failed_write = true;
        outbox.answer_when_written(
            RoomAnswer::Revised { answer: RoomAnswer::OutboxMessage(view).into(), original: original_text },
            reports_failed_write,
            answer.clone(),
        );
        Some(())
    }

    /// Drops a message's unsigned correction from the outbox before a new one is added, since both would be
    /// the same revision.
    fn drop_correction(&mut self, message_ref: MessageRef, shared: &Shared) -> Option<()> {
        let outbox = self.outbox.get_mut()?;
        let mut messages = outbox.queues.iter().flat_map(|queue| &queue.messages);
        let id = messages
            .find(|message| {
                message.envelope().is_none()
                    && message.corrects.is_some_and(|other| other.id == message_ref.id)
            })?
            .id;
        let (queue, at) = outbox.find(id)?;
        finish_message(queue, at, OutboxState::Dropped, shared.membership.event_bus());
        outbox.rewrite();
        Some(())
    }

    /// Replaces a sent message in the outbox with its later version, `data`. The outbox must neither keep nor
    /// send the earlier version.
    pub(crate) fn replace_sent(&mut self, batch: &Batch, data: &[u8], shared: &Shared) -> Option<()> {
        let outbox = self.outbox.get_mut()?;
        if batch.author != shared.membership.local() {
            return None;
        }
        // A delivered message may remain in the outbox's file as an outdated record. This erases such
        // records.
        outbox.compact();
        let mut messages = outbox.queues.iter_mut().flat_map(|queue| &mut queue.messages);
        let message = messages.find(|message| message.sent.is_some_and(|sent| sent.time == batch.time))?;
        message.replace(batch.message.as_ref()?.content.clone(), data);
        outbox.rewrite();
        Some(())
    }
}
