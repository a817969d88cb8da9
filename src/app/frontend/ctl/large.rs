//! Transfers large payloads over the control socket, in parts, for `warren pub` and `warren sub`.
//!
//! A payload that does not fit into one message is sent with `send_large` and `append`. A subscriber gets a
//! `large` event with a reference, and fetches the bytes with `read`.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use rustix::stdio::stdout;
use tinyjson::JsonValue;
use warren_base::base64;
use warren_engine::{PAYLOAD_PATIENCE_MOST, api::limits::PART_BYTES};
use warren_model::{Data, Room};

use super::{
    CtlError,
    client::{ControlClient, ReceivedLine},
    limits,
};
use crate::app::frontend::json::{self, Object, Reading};

/// How long `warren sub` waits for the next part of a large payload, even beyond its `--timeout`. A node that
/// has the payload answers within milliseconds.
const PART_GRACE: Duration = Duration::from_secs(2);

/// Sends a large payload, and returns the node's answer to the last part. With `is_queued`, the node accepts
/// the payload even without a receiver. With `is_impatient`, it does not wait for a member that has just
/// disconnected.
pub(super) fn send(
    client: &mut ControlClient,
    room: &Room,
    data: &Data,
    is_queued: bool,
    is_impatient: bool,
) -> Result<ReceivedLine, CtlError> {
    let begin = Object::command("send_large").show("room", room).show("subject", &data.subject);
    let begin = begin.flag_if("queue", is_queued).flag_if("impatient", is_impatient);
    let mut answer = client.ask(&begin.flag("retain", data.is_retained).number("size", data.bytes.len()));
    // The node was built without large payloads.
    if matches!(&answer, Err(CtlError::Refused(refusal)) if refusal.is("bad_command")) {
        let why = "this node takes at most 16384 bytes in a message; restart it with the full build";
        return Err(CtlError::Failed(why.into()));
    }
    // Extend the timeout. The node may wait until it has space for the payload, and later for a member to
    // fetch it.
    client.answer_timeout = limits::CONTROL_TIMEOUT + PAYLOAD_PATIENCE_MOST;
    for part in data.bytes.chunks(PART_BYTES) {
        // Stop if the beginning or the previous part has failed. The node sends only a complete payload.
        client.may_have_delivered_message = false;
        answer?;
        answer = client.ask(&Object::command("append").text("bytes", &base64::encode(part)));
    }
    answer
}

/// Returns the `attach` or `save` command with an absolute path, since the node has another working
/// directory. Also extends the client's time limit.
pub(super) fn for_node(
    task: &warren_engine::api::ClientTask,
    client: &mut ControlClient,
) -> Result<Object, CtlError> {
    use warren_base::files::os_text;
    use warren_engine::api::ClientTask;
    let (command_json, room, path) = match task {
        ClientTask::Attach { room, path, is_original } => {
            (Object::command("attach").flag_if("original", *is_original), room, path)
        }
        ClientTask::Save { room, name, dir } => (Object::command("save").text("name", name), room, dir),
        ClientTask::Download { .. } | ClientTask::Search(_) => {
            return Err(CtlError::Usage("the command has no path".into()));
        }
    };
    client.answer_timeout = limits::CONTROL_TIMEOUT + PAYLOAD_PATIENCE_MOST;
    let absolute_path =
        std::path::absolute(os_text::decode(path)).map_err(|e| CtlError::Failed(format!("'{path}': {e}")))?;
    Ok(command_json.maybe("room", room.as_ref()).text("path", &os_text::encode(absolute_path)))
}

/// Events that were already in the socket when the client began to fetch a payload. The node holds back later
/// events until the payload has been read.
#[derive(Default)]
pub(super) struct Backlog {
    lines: VecDeque<String>,
}

/// The result of fetching a large payload.
pub(super) enum Fetched {
    /// The complete payload.
    Whole(Vec<u8>),
    /// The node cannot provide the payload, for this reason.
    Lost(String),
    /// A signal arrived, the deadline passed, or the output was closed.
    Interrupted,
}

impl Backlog {
    /// Returns the next event, from the backlog or else from the node.
    pub(super) fn next(
        &mut self,
        client: &mut ControlClient,
        deadline: Option<Instant>,
    ) -> Result<Option<ReceivedLine>, CtlError> {
        let Some(line) = self.lines.pop_front() else { return client.next_event(stdout(), deadline) };
        if deadline.is_some_and(|deadline| deadline <= Instant::now()) {
            return Ok(None);
        }
        Ok(json::read(&line).map(|value| ReceivedLine { line, value }))
    }

    /// Fetches the payload of a `large` event. The deadline is extended as long as parts keep arriving.
    pub(super) fn fetch(
        &mut self,
        client: &mut ControlClient,
        event: &JsonValue,
        deadline: Option<Instant>,
    ) -> Result<Fetched, CtlError> {
        let read = Object::command("read").text("room", event.text("room")).flag("pause", true);
        let read = read.text("reference", event.text("reference"));
        let mut bytes = Vec::new();
        loop {
            client.send_without_waiting(read.clone().number("offset", bytes.len()))?;
            let deadline = deadline.map(|deadline| deadline.max(Instant::now() + PART_GRACE));
            let answer = loop {
                let Some(ReceivedLine { line, value }) = client.next_event(stdout(), deadline)? else {
                    return Ok(Fetched::Interrupted);
                };
                if value.text("cmd") == "read" {
                    break value;
                }
                self.lines.push_back(line);
            };
            if answer.has("error") {
                return Ok(Fetched::Lost(answer.text("message").into()));
            }
            let part = base64::decode(answer.text("bytes")).unwrap_or_default();
            bytes.extend_from_slice(&part);
            if part.is_empty() || event.number("size") == Some(bytes.len() as f64) {
                return Ok(Fetched::Whole(bytes));
            }
        }
    }
}
