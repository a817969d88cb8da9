//! Encodes the events for messages.
//!
//! A message can be a *batch* of several *lines* (texts or payloads) that were signed and sent together. Each
//! line normally becomes an event of its own. The fields that the lines share are encoded once, and copied.
//!
//! A client that reads a room with `follow` gets a *position* with each event, by which it records how far it
//! has read. A *correction* is a message that edits or deletes an earlier one.

use std::cell::RefCell;

use libp2p::PeerId;

use super::{Object, content, hex, large, nicknamed};
use crate::{
    base::{
        features,
        model::{
            Content, Data, Message, MessageId,
            cursor::Step,
            links::{DELETION_TEXT, LineRef, Links},
        },
    },
    engine::api::Event,
};

/// Encodes an event for a client whose `follow` asked to get each batch as one event. Returns `None` unless
/// the event has messages and a position.
pub(in crate::app::frontend) fn joined(event: &Event) -> Option<String> {
    match event {
        Event::At(event, Some(end)) if !matches!(**event, Event::Gap { .. }) => {
            Some(of(event, Some(end), true))
        }
        _ => None,
    }
}

/// Encodes one line for each message of an event. `end` is the position after the last message. If
/// `is_joined`, a batch becomes a single line where possible.
pub(super) fn of(event: &Event, end: Option<&Step>, is_joined: bool) -> String {
    let (name, messages) = match event {
        Event::Message(message) | Event::Data(message) => ("message", std::slice::from_ref(message)),
        Event::Said(message) => ("said", std::slice::from_ref(message)),
        Event::History(messages) => ("message", &messages[..]),
        _ => return String::new(),
    };
    let mut lines = String::new();
    for whole in messages {
        let head =
            head(Object::event(if whole.content.is_chat() { name } else { large::event_name(whole) }), whole);
        let count = whole.content.lines();
        let mut write = |line: Object, end: Option<&Step>| {
            lines += &line
                .flag_if("history", matches!(event, Event::History(_)))
                .maybe("position", end)
                .flag_if("unordered", end.is_some_and(|end| end.is_late))
                .line();
            lines.push('\n');
        };
        if is_joined && let Some(content) = join(&whole.content) {
            write(body(head, &Message { content, ..whole.clone() }).number("lines", count), end);
            continue;
        }
        let mut left = count;
        whole.unpack(&mut |line| {
            // A batch without a valid value is shown whole.
            left = if line.content.batch().is_some() { 0 } else { left - 1 };
            // `left` more lines follow this one, so its position is that many lines before the batch's end.
            let behind = |end: &Step| Step { position: end.position.before(left), ..end.clone() };
            write(body(head.clone(), line), end.map(behind).as_ref());
        });
    }
    lines.pop();
    lines
}

/// Adds the fields that all lines of a batch share: the room and the author.
pub(super) fn head(object: Object, message: &Message) -> Object {
    thread_local! {
        /// Caches the latest author in base 58, which takes longer to encode than the rest of a line.
        static LATEST: RefCell<(Option<PeerId>, String)> = const { RefCell::new((None, String::new())) };
    }
    let mut object = object.text("room", message.room.as_str());
    if let Some(author) = message.author {
        object = LATEST.with_borrow_mut(|latest| {
            if latest.0 != Some(author) {
                *latest = (Some(author), author.to_string());
            }
            object.text("peerId", &latest.1)
        });
    }
    nicknamed(object, message.nick.as_ref())
}

/// Adds the fields of a single line: its content, time and ID, and its links to other messages.
pub(super) fn body(head: Object, message: &Message) -> Object {
    let line = content(head, &message.content)
        .number("timeMs", message.time_ms)
        .text("messageId", &hex(&message.id));
    // `taken_ms` is set if the message has crossed the link between a small device (a leaf) and the member
    // that serves it. It says when the line was first published.
    let line = match message.taken_ms.as_deref() {
        Some([ms, ..]) if features::LEAVES.is_built => {
            line.maybe("device", message.device().as_ref()).number("takenMs", *ms)
        }
        _ => line,
    };
    match &message.links {
        Some(links) if features::HAS_EDITING => linked(line, message, links),
        _ => line,
    }
}

/// Adds the IDs of the lines that a command has sent, or only their number if `is_brief`.
pub(super) fn sent(answer: Object, ids: &[MessageId], is_brief: bool) -> Object {
    if is_brief {
        return answer.number("sent", ids.len());
    }
    let ids: Vec<String> = ids.iter().map(|id| hex(id)).collect();
    answer.text("messageIds", &ids.join(" "))
}

/// Adds the fields that name the message which is replied to, if any.
pub(super) fn reply(object: Object, line: Option<LineRef>) -> Object {
    let Some(line) = line else { return object };
    object
        .text("replyTo", &hex(&line.id))
        .maybe_number("replyTimeMs", (line.time_ms > 0).then_some(line.time_ms as f64))
}

/// Adds the fields of a correction, or else those of a message that is a reply or was edited or deleted.
fn linked(object: Object, message: &Message, links: &Links) -> Object {
    if let Some(line) = links.corrects {
        return object
            .text("corrects", &hex(&line.id))
            .number("correctsTimeMs", line.time_ms)
            .maybe("newText", message.new_text().as_ref())
            .flag_if("deletes", message.content.text().0 == DELETION_TEXT);
    }
    let object = reply(object, links.reply)
        .flag_if(if message.is_deleted() { "deleted" } else { "edited" }, links.revision > 0);
    let Some(quote) = &links.quote else { return object };
    let author = nicknamed(Object::new().maybe("peerId", quote.author.as_ref()), quote.nick.as_ref());
    object.raw("quote", &author.text("text", quote.content.text().0).line())
}

/// Joins the lines of a batch into one text. Returns `None` unless they all have the same subject and are
/// UTF-8 without line breaks.
fn join(content: &Content) -> Option<Content> {
    let batch = content.batch()?;
    let mut bytes = Vec::with_capacity(batch.bytes.len());
    let mut subject = None;
    for value in batch.values() {
        if *subject.get_or_insert(value.subject) != value.subject || value.bytes.contains(&b'\n') {
            return None;
        }
        bytes.extend_from_slice(value.bytes);
        bytes.push(b'\n');
    }
    bytes.pop()?;
    let text = String::from_utf8(bytes).ok()?;
    if content.is_chat() {
        Some(Content::Text(text))
    } else {
        Some(Content::Data(Data::new(subject?.parse().ok()?, text.into(), false)))
    }
}
