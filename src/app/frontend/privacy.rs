//! Adds the JSON fields that depend on the node's state: which rooms are private, and the link for an
//! invitation. [`json`](super::json) cannot write them, since it sees only the event or the answer.

use tinyjson::JsonValue;
use warren_engine::api::{Answer, Handle, Refusal};
use warren_model::{Room, event::Event, features};

use super::{json::Object, peer_page};

/// Adds the fields for `event` to `lines`, which are its JSON encoding.
pub(super) fn of_event(lines: String, event: &Event, node: &Handle) -> String {
    match event {
        Event::Started(me) => with_private_rooms(&lines, &me.rooms, node),
        Event::Message(message) | Event::Said(message) | Event::Data(message) => {
            with_private_flag(lines, &message.room, node)
        }
        Event::Gap { room, .. } => with_private_flag(lines, room, node),
        Event::At(event, _) => of_event(lines, event, node),
        Event::History(messages) => match messages.first() {
            Some(first) => with_private_flag(lines, &first.room, node),
            None => lines,
        },
        _ => lines,
    }
}

/// Adds the fields for `answer` to `line`, which is its JSON encoding.
pub(super) fn of_answer(line: String, answer: &Result<Answer, Refusal>, node: &Handle) -> String {
    let answer = match answer {
        _ if !features::ROOMS.is_built => return line,
        // The answer to a reply, an edit or a deletion wraps the answer for the message that was sent.
        Ok(Answer::Revised { answer, .. }) => Ok(&**answer),
        other => other.as_ref(),
    };
    match answer {
        Ok(Answer::WhoAmI(me) | Answer::Status { me, .. }) => with_private_rooms(&line, &me.rooms, node),
        Ok(
            Answer::History { room, .. }
            | Answer::Following(room, ..)
            | Answer::Sent { room, .. }
            | Answer::SentMessages { room, .. },
        ) => with_private_flag(line, room, node),
        Ok(Answer::Invitation { invitation, .. }) if features::HAS_BROWSERS => {
            Object::continued(line).maybe("link", peer_page::link(invitation, node).as_ref()).line()
        }
        Ok(Answer::Search(search)) => match &search.room {
            Some(room) => with_private_flag(line, room, node),
            None => line,
        },
        _ => line,
    }
}

/// Adds `"private":true` to each line if the room is private.
fn with_private_flag(lines: String, room: &Room, node: &Handle) -> String {
    if node.is_private(room) { with_field(&lines, "\"private\":true") } else { lines }
}

/// Adds the list `privateRooms`, and `needsRoom` if the node has no default room for commands.
fn with_private_rooms(line: &str, rooms: &[Room], node: &Handle) -> String {
    let mut names = Vec::new();
    for room in rooms {
        if node.is_private(room) {
            names.push(JsonValue::String(room.as_str().into()));
        }
    }
    // `stringify` can fail only for a number, and this array has only strings.
    let names = JsonValue::Array(names).stringify().unwrap_or_default();
    let needs_room = if node.check_default().is_err() { ",\"needsRoom\":true" } else { "" };
    with_field(line, &format!("\"privateRooms\":{names}{needs_room}"))
}

/// Appends an encoded field to the object on each line. Splitting at line breaks is safe, since those within
/// strings are escaped.
fn with_field(lines: &str, field: &str) -> String {
    let mut all = String::with_capacity(lines.len() + field.len() + 2);
    for line in lines.split('\n') {
        all.extend([line.strip_suffix('}').unwrap_or(line), ",", field, "}\n"]);
    }
    all.pop();
    all
}
