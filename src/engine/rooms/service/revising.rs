//! This node's user answers, edits or deletes a line. The line is looked up first, which may need the disk.

use async_channel::Sender;

use super::{Asker, Context, Rooms, privacy::recall_post};
use crate::{
    base::model::{
        Content, Message, MessageId, Room, Timestamp,
        dating::Steady,
        links::{DELETION_TEXT, EDIT_TEXT, LineRef},
        post::Origin,
    },
    engine::{
        api::{
            Answer, Earlier, Event, Refusal, SendMode, reply,
            revising::{Deed, FoundLine, LineName, LineWish},
        },
        rooms::{
            envelope::{
                Body,
                links::{Change, Draft},
            },
            history::{
                Entry,
                limits::QUERY_ENTRIES,
                query::{Found, Query},
            },
            limits,
            outbox::Line,
            private::Source,
        },
    },
};

type Reply = Sender<Result<Answer, Refusal>>;

/// A search for a line, from the latest one backwards.
pub(super) struct Lookup {
    wish: LineWish,
    answer: Reply,
    /// The key of the entry before which the search goes on.
    before: (u64, Timestamp, MessageId),
    /// A line of another author has fitted.
    has_met_other: bool,
    /// See [`FoundLine::corrections`].
    corrections: u32,
}

impl Rooms {
    /// Looks up the line of a wish, or fulfils a wish whose line was found.
    pub(crate) fn revise(
        &mut self,
        mut wish: LineWish,
        mode: SendMode,
        (client, answer): (u32, Reply),
        cx: &mut Context<'_>,
    ) {
        if wish.found.is_none() && self.amend_unsent(&wish, &answer).is_some() {
            return;
        }
        let Some(found) = wish.found.take() else { return self.look_up(wish, answer) };
        let room = Some(found.room.clone());
        let (words, text) = match wish.deed {
            Deed::Reply(text) => {
                let mode = SendMode { reply: Some(found.line()), ..mode };
                return self.send_lines(
                    room,
                    vec![(Content::Text(text), Some(answer))],
                    mode,
                    (client, None),
                    cx,
                );
            }
            Deed::Edit(text) => (format!("{EDIT_TEXT}: {text}"), Some(text)),
            Deed::Delete => (DELETION_TEXT.into(), None),
        };
        let draft = match self.change(&found, text) {
            Ok(change) => Some(Draft::Correction(Box::new(change))),
            Err(refusal) => return reply(&answer, Err(refusal)),
        };
        self.drop_correction(found.line());
        if mode.is_kept && self.outbox.get().is_some() && self.check_queue(&found.room).is_ok() {
            let mut line = Line::new(Some(client), self.clock.time().ms(), Content::Action(words));
            (line.corrects, line.corrected) = (Some(found.line()), found.data.to_vec());
            return self.keep_line(&found.room, line, answer, cx);
        }
        // The text leaves this node now, even if no member is online.
        let mode = SendMode { is_queued: self.check_queue(&found.room).is_ok(), ..SendMode::default() };
        let lines = vec![(Content::Action(words), Some(answer))];
        self.send_linked(room, (lines, draft), mode, (client, None), cx);
    }

    /// A correction of this node is on its way.
    pub(super) fn on_corrected(&mut self, room: &Room, change: &Change) {
        self.publisher.corrections = self.publisher.corrections.wrapping_add(1);
        if let Body::Said(Content::Text(text) | Content::Action(text)) = &change.envelope.body {
            self.outlet.faces().emit(Event::Withdrawn(text.clone()));
        }
        if change.is_first_deletion() {
            self.suspect_stray_edits(room, change.line.time_ms);
        }
        // A keeper cannot unpack a correction. With the replacement, it hands latecomers both versions at once.
        if self.has_keeper(room) {
            self.compare_room(room, self.now + limits::HISTORY_PACE);
        }
    }

    /// An excerpt of a line, if the memory has it. `reply`: the timestamp of the line that quotes it.
    pub(super) fn quote(&self, room: &Room, line: LineRef, reply: Timestamp) -> Option<Message> {
        let history = &self.memory.history;
        let mut near = history.entries(room, Timestamp::from_ms(line.time_ms.min(Timestamp::END.ms())));
        if line.time_ms == 0 {
            let earlier = near.len() - history.entries(room, reply).len();
            earlier.checked_sub(QUERY_ENTRIES + 1).and_then(|count| near.nth(count));
        }
        let is_candidate = |entry: &&Entry| {
            entry.is_chat() && may_have(entry, &line.id) && [0, entry.shown_ms()].contains(&line.time_ms)
        };
        near.take(QUERY_ENTRIES).filter(is_candidate).find_map(|entry| {
            let mut post = recall_post(&self.privacy.keys, room, entry, Origin::Earlier)?;
            // A quote has no quote of its own.
            post.message.as_mut()?.links.iter_mut().for_each(|links| links.reply = None);
            self.present(room, &mut post);
            let mut found = None;
            post.message?.unpack(&mut |other| {
                if other.id == line.id {
                    found = Some(excerpt(other));
                }
            });
            found
        })
    }

    /// Takes the disk's answer to the query of a lookup.
    pub(super) fn on_lookup(&mut self, room: &Room, mut lookup: Box<Lookup>, found: &Found) {
        if !self.look_on(room, &mut lookup, found) && !lookup.answer.is_closed() {
            self.query(room, lookup.query(), Asker::Lookup(lookup));
        }
    }

    fn look_up(&mut self, wish: LineWish, answer: Reply) {
        let room = match self.named(wish.room.clone()) {
            Ok(room) => room,
            Err(refusal) => return reply(&answer, Err(refusal)),
        };
        let (before, corrections) = ((u64::MAX, Timestamp::END, [0; _]), self.publisher.corrections);
        let mut lookup = Box::new(Lookup { wish, answer, before, has_met_other: false, corrections });
        if self.memory.store().is_some() {
            return self.query(&room, lookup.query(), Asker::Lookup(lookup));
        }
        loop {
            let found = self.memory.history.answer(&room, &lookup.query(), Steady::MIN);
            if self.look_on(&room, &mut lookup, &found) {
                return;
            }
        }
    }

    /// Searches a page. Returns whether the lookup is answered.
    fn look_on(&self, room: &Room, lookup: &mut Lookup, found: &Found) -> bool {
        let LineWish { name, deed, .. } = &lookup.wish;
        for entry in &found.entries {
            lookup.before = entry.page_key();
            let Some(data) = entry.data.as_ref().filter(|_| !self.is_expired(room, entry)) else { continue };
            if matches!(name, LineName::Id(id) if !may_have(entry, id)) {
                continue;
            }
            let mut lines = self.lines_of(room, entry, &Earlier::Conversation, true).into_iter();
            let Some(message) = lines.rfind(|line| name.fits(line)) else { continue };
            let is_own = message.author == Some(self.local);
            let is_meant = match deed {
                Deed::Reply(_) => !is_own || *name != LineName::Latest,
                Deed::Edit(_) | Deed::Delete => is_own,
            };
            if is_meant {
                let line = FoundLine {
                    room: room.clone(),
                    message,
                    data: data.clone(),
                    corrections: lookup.corrections,
                };
                reply(&lookup.answer, Ok(Answer::Found(Box::new(line))));
                return true;
            }
            lookup.has_met_other = *name != LineName::Latest;
        }
        if found.next.is_none() {
            let why = match lookup.has_met_other {
                true => Refusal::NotAuthor(name.to_string()),
                false => Refusal::NoSuchMessage(room.clone(), lookup.wish.describe()),
            };
            reply(&lookup.answer, Err(why));
        }
        found.next.is_none()
    }

    fn change(&self, found: &FoundLine, text: Option<String>) -> Result<Change, Refusal> {
        let FoundLine { room, message, data, corrections } = found;
        let (read, _) =
            self.privacy.read(room, data, Source::Memory).map_err(|_| self.privacy.why_closed(room))?;
        let why = match &text {
            _ if *corrections != self.publisher.corrections => {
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
}

impl Lookup {
    fn query(&self) -> Query {
        Query::Page { before: self.before, is_chat: true }
    }
}

/// Completes the quotes in a page of the history from the page itself, since the memory has only the latest lines.
pub(super) fn quote_within(lines: &mut [Message]) {
    for at in 0..lines.len() {
        let (earlier, rest) = lines.split_at_mut(at);
        if let Some(links) = rest[0].links.as_mut().filter(|links| links.quote.is_none())
            && let Some(reply) = links.reply
        {
            links.quote =
                earlier.iter().rev().take(QUERY_ENTRIES).find(|line| line.id == reply.id).map(excerpt);
        }
    }
}

/// Whether an entry is worth decoding for the line of an ID. The lines of a batch differ in the last two bytes.
fn may_have(entry: &Entry, id: &MessageId) -> bool {
    entry.revision > 0 || entry.id[..30] == id[..30]
}

fn excerpt(line: &Message) -> Message {
    let whole = line.words();
    let mut text: String =
        whole.lines().next().unwrap_or_default().chars().take(limits::QUOTE_CHARS).collect();
    if text.len() < whole.trim_end().len() {
        text.push('…');
    }
    Message { content: Content::Text(text), links: None, ..line.clone() }
}
