//! Encodes the events for messages.
//!
//! Each message of a batch normally becomes an event of its own. The fields that the messages share are
//! encoded once, and copied.

use std::{cell::RefCell, fmt::Write};

use libp2p::PeerId;
use warren_model::{
    Content, DELETION_TEXT, Data, Links, Message, MessageId, MessageRef, cursor::Step, event::Event, features,
};

use super::{Object, content, hex, large, nicknamed};

/// Returns the messages of an event. Most kinds of events have none.
pub(in crate::app::frontend) fn messages_of(event: &Event) -> &[Message] {
    match event {
        Event::Message(message) | Event::Said(message) | Event::Data(message) => {
            std::slice::from_ref(message)
        }
        Event::History(messages) => messages,
        _ => &[],
    }
}

/// Encodes the messages of an event, each as one line of JSON. If `joins_batches`, a batch becomes a single
/// line where possible.
pub(in crate::app::frontend) fn encode_messages(event: &Event, joins_batches: bool) -> String {
    let chat_name = if matches!(event, Event::Said(_)) { "said" } else { "message" };
    let mut output = String::new();
    let mut write = |line: Object| {
        output += &line.flag_if("history", matches!(event, Event::History(_))).line();
        output.push('\n');
    };
    for message in messages_of(event) {
        let name = if message.content.is_chat() { chat_name } else { large::event_name(message) };
        let shared = shared_fields(Object::event(name), message);
        if joins_batches && let Some(content) = join(&message.content) {
            let joined = line_fields(shared, &Message { content, ..message.clone() });
            write(joined.number("lines", message.content.messages()));
        } else {
            message.unpack(&mut |line| write(line_fields(shared.clone(), line)));
        }
    }
    output.pop();
    output
}

/// Appends the lines that [`encode_messages`] has made of one batch to `output`, each with its position.
/// `end` is the position after the batch's `message_count` messages.
pub(in crate::app::frontend) fn push_with_positions(
    output: &mut String,
    encoded: &str,
    message_count: u32,
    end: &Step,
) {
    // Line breaks within strings are escaped, so each one ends an object.
    let mut lines = encoded.split('\n').peekable();
    let mut messages_after = message_count;
    while let Some(line) = lines.next() {
        // The last line stands for the rest of its batch, if the batch is joined or has invalid messages.
        messages_after = if lines.peek().is_some() { messages_after.saturating_sub(1) } else { 0 };
        *output += line.strip_suffix('}').unwrap_or(line);
        // A position has nothing to escape, and writing to a string cannot fail.
        let step = Step { position: end.position.before(messages_after), ..end.clone() };
        let _ = write!(output, ",\"position\":\"{step}\"");
        *output += if end.is_late { ",\"unordered\":true}\n" } else { "}\n" };
    }
}

/// Adds the fields that all messages of a batch share: the room and the author.
pub(super) fn shared_fields(object: Object, message: &Message) -> Object {
    thread_local! {
        /// Caches the latest author in base 58, which takes longer to encode than the rest of a line.
        static LATEST_AUTHOR: RefCell<(Option<PeerId>, String)> = const { RefCell::new((None, String::new())) };
    }
    let mut object = object.text("room", message.room.as_str());
    if let Some(author) = message.author {
        object = LATEST_AUTHOR.with_borrow_mut(|(cached_author, encoded)| {
            if *cached_author != Some(author) {
                *encoded = author.to_string();
                *cached_author = Some(author);
            }
            object.text("peerId", encoded)
        });
    }
    nicknamed(object, message.nick.as_ref())
}

/// Adds the fields of a single message: its content, time and ID, and its links to other messages.
pub(super) fn line_fields(shared: Object, message: &Message) -> Object {
    let line = content(shared, &message.content)
        .number("timeMs", message.time_ms)
        .text("messageId", &hex(&message.id));
    // `taken_ms` is set if the message has crossed the link between a leaf and its hub. It says when the
    // message was first published.
    let line = match message.taken_ms.as_deref() {
        Some([ms, ..]) if features::LEAVES.is_built => {
            line.maybe("device", message.device().as_ref()).number("takenMs", *ms)
        }
        _ => line,
    };
    match &message.links {
        Some(links) if features::HAS_EDITING => add_link_fields(line, message, links),
        _ => line,
    }
}

/// Adds the IDs of the messages that a command has sent, or only their number if `is_brief`.
pub(super) fn add_sent_ids(answer: Object, ids: &[MessageId], is_brief: bool) -> Object {
    if is_brief {
        return answer.number("sent", ids.len());
    }
    let ids: Vec<String> = ids.iter().map(|id| hex(id)).collect();
    answer.text("messageIds", &ids.join(" "))
}

/// Adds the fields that name the message which is replied to, if any.
pub(super) fn add_reply_fields(object: Object, original: Option<MessageRef>) -> Object {
    let Some(original) = original else { return object };
    object
        .text("replyTo", &hex(&original.id))
        .maybe_number("replyTimeMs", (original.time_ms > 0).then_some(original.time_ms as f64))
}

/// Adds the fields of a correction, or else those of a message that is a reply or was edited or deleted.
fn add_link_fields(object: Object, message: &Message, links: &Links) -> Object {
    if let Some(line) = links.corrects {
        return object
            .text("corrects", &hex(&line.id))
            .number("correctsTimeMs", line.time_ms)
            .maybe("newText", message.new_text().as_ref())
            .flag_if("deletes", message.content.text().0 == DELETION_TEXT);
    }
    let object = add_reply_fields(object, links.reply)
        .flag_if(if message.is_deleted() { "deleted" } else { "edited" }, links.revision > 0);
    let Some(quote) = &links.quote else { return object };
    let author = nicknamed(Object::new().maybe("peerId", quote.author.as_ref()), quote.nick.as_ref());
    object.raw("quote", &author.text("text", quote.content.text().0).line())
}

/// Joins the messages of a batch into one text. Returns `None` unless they all have the same subject and are
/// UTF-8 without line breaks.
fn join(content: &Content) -> Option<Content> {
    let batch = content.batch()?;
    let mut bytes = Vec::with_capacity(batch.bytes.len());
    let mut subject = None;
    for value in batch.values() {
        let first_subject = *subject.get_or_insert(value.subject);
        if value.subject != first_subject || value.bytes.contains(&b'\n') {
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
