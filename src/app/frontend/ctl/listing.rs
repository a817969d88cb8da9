//! Collects as many messages as `--count` asks for, for `warren history` and `warren search`.
//!
//! The node answers with one page of at most [`HISTORY_SHOWN_MOST`] messages, starting with the latest. This
//! module asks for the earlier pages, and joins all of them into one answer.

use tinyjson::JsonValue;
use warren_engine::api::limits::HISTORY_SHOWN_MOST;
use warren_rooms::limits::HISTORY_SHOWN;

use super::{CtlError, client::ReceivedLine};
use crate::app::frontend::json::{self, Object, Reading};

/// A function that sends a command to the node, and returns the answer.
type Ask<'a> = &'a mut dyn FnMut(&Object) -> Result<ReceivedLine, CtlError>;

/// Runs the JSON command `history`, page by page.
pub(super) fn history(command: &Object, ask: Ask<'_>) -> Result<ReceivedLine, CtlError> {
    let mut request = Request::new(command);
    let mut pages = Vec::new();
    loop {
        // A page that is not `exact` has all messages of its oldest millisecond, before which the next begins.
        let is_last = request.missing <= HISTORY_SHOWN_MOST;
        request.set("exact", is_last.into());
        let (page, count) = request.next_page(ask)?;
        let times = messages_oldest_first(&page.value).into_iter().filter_map(|one| one.number("timeMs"));
        request.set("before", times.fold(f64::MAX, f64::min).into());
        pages.push(page);
        if request.missing == 0 || count < HISTORY_SHOWN_MOST {
            return Ok(join(pages, request.count));
        }
    }
}

/// Runs the JSON command `search`, page by page.
pub(super) fn search(command: &Object, ask: Ask<'_>) -> Result<ReceivedLine, CtlError> {
    let mut request = Request::new(command);
    let mut pages = Vec::new();
    loop {
        let (page, _) = request.next_page(ask)?;
        let has_more = page.value.has("cursor");
        request.set("cursor", page.value.text("cursor").to_owned().into());
        pages.push(page);
        if request.missing == 0 || !has_more {
            return Ok(join(pages, request.count));
        }
    }
}

/// Turns the JSON command `history` into the request for its only page. Fails if it needs more than one.
pub(super) fn single_page(command: Object) -> Result<Object, CtlError> {
    if Request::new(&command).count > HISTORY_SHOWN_MOST {
        return Err(CtlError::Usage(format!(
            "--all lists at most {HISTORY_SHOWN_MOST} messages of each node; for more, ask one node with --peer"
        )));
    }
    Ok(command.flag("exact", true))
}

/// Returns the messages and attachments of an answer, oldest first.
pub(super) fn messages_oldest_first(page: &JsonValue) -> Vec<&JsonValue> {
    let mut all: Vec<&JsonValue> = page.list("messages").iter().collect();
    // The answer lists attachments apart, under `large`, each with its position among the messages.
    for large in page.list("large") {
        let index = large.number("index").unwrap_or_default() as usize;
        all.insert(index.min(all.len()), large);
    }
    all
}

/// The command for the next page.
struct Request {
    command: JsonValue,
    /// The number of messages that the user has asked for.
    count: usize,
    /// How many of those no page has had so far.
    missing: usize,
}

impl Request {
    fn new(command: &Object) -> Self {
        let command = json::read(&command.clone().line()).unwrap_or(JsonValue::Null);
        let count = command.number("limit").map_or(HISTORY_SHOWN, |limit| limit as usize);
        Request { command, count, missing: count }
    }

    fn set(&mut self, name: &str, value: JsonValue) {
        set(&mut self.command, name, Some(value));
    }

    /// Asks for the next page. Also returns the number of its messages.
    fn next_page(&mut self, ask: Ask<'_>) -> Result<(ReceivedLine, usize), CtlError> {
        self.set("limit", (self.missing.min(HISTORY_SHOWN_MOST) as f64).into());
        let page = ask(&Object::continued(encode(&self.command)))?;
        // The node's first room, which a command without a room means, may change between two pages.
        self.set("room", page.value.text("room").to_owned().into());
        let count = messages_oldest_first(&page.value).len();
        self.missing = self.missing.saturating_sub(count);
        Ok((page, count))
    }
}

/// Joins pages, the latest first, into one answer with the latest `count` messages. The answer has the other
/// fields of the oldest page, such as the `cursor` that leads further back.
fn join(mut pages: Vec<ReceivedLine>, count: usize) -> ReceivedLine {
    let all: Vec<&JsonValue> =
        pages.iter().rev().flat_map(|page| messages_oldest_first(&page.value)).collect();
    if pages.len() == 1 && all.len() <= count {
        return pages.swap_remove(0);
    }
    let mut messages = Vec::new();
    let mut large = Vec::new();
    for (index, message) in all[all.len().saturating_sub(count)..].iter().enumerate() {
        let mut message = JsonValue::clone(message);
        if message.has("index") {
            set(&mut message, "index", Some((index as f64).into()));
            large.push(message);
        } else {
            messages.push(message);
        }
    }
    let mut value = pages.pop().map_or(JsonValue::Null, |oldest| oldest.value);
    if let Some(page) = pages.iter().find(|page| page.value.has("gap")) {
        set(&mut value, "gap", Some(true.into()));
        set(&mut value, "notes", Some(page.value.list("notes").to_vec().into()));
    }
    set(&mut value, "messages", Some(messages.into()));
    set(&mut value, "large", if large.is_empty() { None } else { Some(large.into()) });
    ReceivedLine { line: encode(&value), value }
}

/// Sets or removes a field of an object.
fn set(object: &mut JsonValue, name: &str, value: Option<JsonValue>) {
    if let JsonValue::Object(fields) = object {
        match value {
            Some(value) => fields.insert(name.into(), value),
            None => fields.remove(name),
        };
    }
}

fn encode(value: &JsonValue) -> String {
    // Only a number that is not finite has no JSON form, and these numbers were read from JSON.
    value.stringify().unwrap_or_default()
}
