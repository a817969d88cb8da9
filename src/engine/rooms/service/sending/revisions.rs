//! Sends the user's replies, edits and deletions. A *line* is a chat message, and the *outbox* keeps the
//! lines that no other member has yet, in one *tray* for each room. A line that is still unsent is changed in
//! the outbox. For any other line, this node publishes a *correction*, which carries the *replacement*, the
//! new version of the line.

use async_channel::Sender;

use super::{Sending, dispatch::finish_line};
use crate::{
    base::model::{
        Content, Room,
        links::{DELETION_TEXT, EDIT_TEXT, LineRef},
        post::Post,
    },
    engine::{
        api::{
            Answer, Event, LineState, Refusal, SendMode, reply,
            revising::{FoundLine, ReviseAction, ReviseRequest},
        },
        rooms::{
            envelope::{
                Body,
                links::{Change, Draft},
            },
            limits,
            outbox::Line,
            private::Source,
            service::{Context, lookup::look_up, shared::Shared},
        },
    },
};

type Reply = Sender<Result<Answer, Refusal>>;

impl Sending {
    /// Handles a request to reply to, edit or delete a line. A first call finds the line. The client then
    /// repeats the request with `found` set, and that call sends the message.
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
                let mode = SendMode { reply: Some(found.line()), ..mode };
                return self.send_lines(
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
            Err(refusal) => return reply(&answer, Err(refusal)),
        };
        self.drop_correction(found.line(), shared);
        // The correction waits in the outbox until another member has it.
        if mode.uses_outbox && self.outbox.get().is_some() && shared.check_queue(&found.room).is_ok() {
            let mut line =
                Line::new(Some(client), shared.clocks.time().ms(), Content::Action(correction_text));
            line.corrects = Some(found.line());
            line.corrected_envelope = found.data.to_vec();
            return self.add_to_outbox(&found.room, line, answer, shared, cx);
        }
        // Without the outbox, the correction is sent as *queued* if the room allows that: this node accepts
        // it without a receiver, and so removes the old text even if no member is online.
        let mode = SendMode { is_queued: shared.check_queue(&found.room).is_ok(), ..SendMode::default() };
        let lines = vec![(Content::Action(correction_text), Some(answer))];
        self.send_with_draft(room, (lines, draft), mode, (client, None), shared, cx);
    }

    /// Follows up on a correction that this node has just sent. `change.envelope` is the version that the
    /// correction replaces, and `Event::Withdrawn` tells terminals to forget its text.
    pub(super) fn on_corrected(&mut self, room: &Room, change: &Change, shared: &mut Shared) {
        self.publisher.corrections_sent = self.publisher.corrections_sent.wrapping_add(1);
        if let Body::Said(Content::Text(text) | Content::Action(text)) = &change.envelope.body {
            shared.membership.event_bus().emit(Event::Withdrawn(text.clone()));
        }
        if change.is_first_deletion() {
            // Search the history for earlier edits of the line that the deletion has missed.
            shared.log.suspect_stray_edits(room, change.line.time_ms);
        }
        // A keeper, which stores a private room without being able to read it, cannot unpack a correction.
        // Comparing histories gives the keeper the replacement, so that members who come later get the
        // replacement together with the line.
        if shared.membership.has_keeper(room) {
            shared.compare_room(room, shared.clocks.now() + limits::HISTORY_PACE);
        }
    }

    /// Checks that a line may be edited to `text`, or deleted if that is `None`, and describes the change.
    fn check_change(
        &self,
        found: &FoundLine,
        text: Option<String>,
        shared: &Shared,
    ) -> Result<Change, Refusal> {
        let FoundLine { room, message, data, corrections } = found;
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
            _ if !read.may_have_versions() => "it was sent in a batch, or by warren 0.2".into(),
            Some(_) if message.content.data().is_some() => "an attachment can only be deleted".into(),
            Some(text) if text.trim().is_empty() => return Err(Refusal::EmptyText),
            Some(text) if text.len() > limits::EDIT_BYTES => format!(
                "an edit takes {} bytes, and this one has {}; delete the message and send a new one",
                limits::EDIT_BYTES,
                text.len()
            ),
            Some(_) if message.revision() >= limits::EDITS => {
                format!("it was edited {} times; delete it and send a new one", limits::EDITS)
            }
            _ => {
                return Ok(Change {
                    line: found.line(),
                    header: read.header(),
                    envelope: read.trust(),
                    text,
                });
            }
        };
        Err(Refusal::NotChangeable(format!("message {} cannot be changed: {why}", message.handle())))
    }

    /// Edits or deletes a line that is still unsent in the outbox, so that no member learns of its first
    /// text. Returns `None` if the request is a reply, or names another line.
    fn amend_unsent(
        &mut self,
        request: &ReviseRequest,
        answer: &Sender<Result<Answer, Refusal>>,
        shared: &mut Shared,
    ) -> Option<()> {
        let room = shared.membership.resolve_room(request.room.clone()).ok()?;
        let outbox = self.outbox.get()?;
        let fits = |line: &Line| request.selector.fits_text(line.content.text().0);
        let mut lines = outbox.trays.iter().filter(|tray| tray.to.room == room).flat_map(|tray| &tray.lines);
        let line = lines.rfind(|line| line.envelope().is_none() && line.corrects.is_none() && fits(line))?;
        let id = line.id;
        let original_text = line.content.text().0.to_owned();
        let content = match (&request.action, &line.content) {
            (ReviseAction::Reply(_), _) => return None,
            (ReviseAction::Delete, _) => {
                self.unsend(None, Some(id), answer.clone(), shared);
                return Some(());
            }
            (ReviseAction::Edit(text), Content::Action(_)) => Content::Action(text.clone()),
            (ReviseAction::Edit(text), _) => Content::Text(text.clone()),
        };
        if let Err(refusal) = self.check_line(&room, &content, shared) {
            reply(answer, Err(refusal));
            return Some(());
        }
        let outbox = self.outbox.get_mut()?;
        let (tray, at) = outbox.find(id)?;
        // The empty slice is the line's envelope: an unsent line has none yet.
        tray.lines[at].replace(content, &[]);
        let view = Box::new(tray.view(at));
        shared.membership.event_bus().emit(Event::Line(view.clone()));
        shared.membership.event_bus().emit(Event::Withdrawn(original_text.clone()));
        outbox.rewrite();
        let reports_failed_write = true;
        outbox.answer_when_written(
            Answer::Revised { answer: Answer::Line(view).into(), original: original_text },
            reports_failed_write,
            answer.clone(),
        );
        Some(())
    }

    /// Drops a line's unsigned correction from the outbox before a new one is added, since both would be the
    /// same revision.
    fn drop_correction(&mut self, line_ref: LineRef, shared: &Shared) -> Option<()> {
        let outbox = self.outbox.get_mut()?;
        let mut lines = outbox.trays.iter().flat_map(|tray| &tray.lines);
        let id = lines
            .find(|line| {
                line.envelope().is_none() && line.corrects.is_some_and(|other| other.id == line_ref.id)
            })?
            .id;
        let (tray, at) = outbox.find(id)?;
        finish_line(tray, at, LineState::Dropped, shared.membership.event_bus());
        outbox.rewrite();
        Some(())
    }

    /// Replaces a sent line in the outbox with its later version, `data`. The outbox must neither keep nor
    /// send the earlier version.
    pub(crate) fn replace_sent(&mut self, post: &Post, data: &[u8], shared: &Shared) -> Option<()> {
        let outbox = self.outbox.get_mut()?;
        if post.author != shared.membership.local() {
            return None;
        }
        // A delivered line may remain in the outbox's file as an outdated record. This erases such records.
        outbox.compact();
        let mut lines = outbox.trays.iter_mut().flat_map(|tray| &mut tray.lines);
        let line = lines.find(|line| line.sent.is_some_and(|sent| sent.time == post.time))?;
        line.replace(post.message.as_ref()?.content.clone(), data);
        outbox.rewrite();
        Some(())
    }
}
