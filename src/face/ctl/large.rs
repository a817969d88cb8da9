//! Large values for `warren pub` and `warren sub`, which go through the control socket in parts.

use std::{collections::VecDeque, time::Instant};

use rustix::stdio::stdout;
use tinyjson::JsonValue;

use super::{
    CtlError,
    client::{ControlClient, ReceivedLine},
};
use crate::{
    base64,
    face::json::{self, Object, Reading},
    limits,
    model::{Data, Room},
};

/// Returns the node's answer to the last part.
pub(super) fn send(client: &mut ControlClient, room: &Room, data: &Data) -> Result<ReceivedLine, CtlError> {
    let begin = Object::command("send_large").show("room", room).show("subject", &data.subject);
    let mut answer = client.ask(&begin.flag("retain", data.is_retained).number("size", data.bytes.len()));
    // The node is of 0.2, or was built without large values.
    if matches!(&answer, Err(CtlError::Refused(refusal)) if refusal.is("bad_command")) {
        let why =
            "this node takes at most 16384 bytes in a message; restart it with a newer or a full warren";
        return Err(CtlError::Failed(why.into()));
    }
    for part in data.bytes.chunks(limits::PART_BYTES) {
        answer?;
        answer = client.ask(&Object::command("append").text("bytes", &base64::encode(part)));
    }
    answer
}

/// The events that come while a value is read. They have their turns behind it.
#[derive(Default)]
pub(super) struct Backlog {
    lines: VecDeque<String>,
    bytes: usize,
    /// The `id` of the latest `read`. An earlier one may still be answered.
    asked: u32,
}

/// How the reading of a value ends.
pub(super) enum Fetched {
    Whole(Vec<u8>),
    /// With the reason.
    Lost(String),
    /// By a signal, the deadline, or the end of the output.
    Interrupted,
}

impl Backlog {
    /// The next event, from here or else from the node.
    pub(super) fn next(
        &mut self,
        client: &mut ControlClient,
        deadline: Option<Instant>,
    ) -> Result<Option<ReceivedLine>, CtlError> {
        let Some(line) = self.lines.pop_front() else { return client.next_event(stdout(), deadline) };
        self.bytes -= line.len();
        Ok(json::read(&line).map(|value| ReceivedLine { line, value }))
    }

    /// Reads the value of an event `large`. While its parts keep coming, the deadline waits.
    pub(super) fn fetch(
        &mut self,
        client: &mut ControlClient,
        event: &JsonValue,
        deadline: Option<Instant>,
    ) -> Result<Fetched, CtlError> {
        let read = Object::command("read").text("room", event.text("room"));
        let (read, mut bytes) = (read.text("reference", event.text("reference")), Vec::new());
        loop {
            self.asked += 1;
            client.tell(read.clone().number("offset", bytes.len()).number("id", self.asked))?;
            let deadline = deadline.map(|deadline| deadline.max(Instant::now() + limits::PART_GRACE));
            let answer = loop {
                let Some(ReceivedLine { line, value }) = client.next_event(stdout(), deadline)? else {
                    return Ok(Fetched::Interrupted);
                };
                if value.text("cmd") == "read" && value.number("id") == Some(self.asked.into()) {
                    break value;
                }
                self.bytes += line.len();
                self.lines.push_back(line);
                if self.bytes > limits::BACKLOG_BYTES {
                    return Ok(Fetched::Lost("too many messages wait behind it".into()));
                }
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
