//! Implements `warren pub`, and has the argument parsing that it shares with `warren sub` and other commands.
//!
//! `pub` uses the running node, or else starts a temporary one. Lines of standard input are sent in batches
//! with `send_lines`, several at a time while the node keeps up. A line that cannot be batched, or that
//! has to wait for a receiver, is sent alone. At the end, `pub` waits for the delivery to be confirmed. After
//! a failure it reports which lines were not sent, and `outcome` decides the exit code.
//!
//! The client visits the room, so the node is in it for as long as the client is connected.

use std::{
    collections::VecDeque,
    fs::File,
    io::Read as _,
    time::{Duration, Instant},
};

use libp2p::Multiaddr;
use tinyjson::JsonValue;
use warren_base::{limits::LINES_READ_BYTES, text_input};
use warren_engine::{PAYLOAD_PATIENCE_MOST, api::Refusal, limits::LARGE_BYTES};
use warren_gossip::internal::limits::PUBLISH_PATIENCE;
use warren_model::{
    Content, Data, Invitation, Room, Subject, error_stream::print_error, limits, scan, series, spelling,
};
use warren_rooms::limits::{BATCH_MESSAGES, CONFIRM_PATIENCE_MOST};

use super::{
    CtlError, InputLines, address,
    client::{ControlClient, ReceivedLine, limit_first_answer},
    input, large,
    outcome::{self, Outcome, Unstored},
    own_node::{OwnNode, Start},
    print_json, room_guard,
};
use crate::{
    app::{
        cli::Publish,
        frontend::{
            json::{self, Object, Reading},
            text::one_line,
        },
        standard_streams::{waiting, write},
    },
    embed::limits::{PUBLISH_RETRY, PUBLISH_WAIT},
};

/// Maximum number of unanswered `send_lines` commands. With several in flight, the node need not wait for
/// the next one, and they share a disk sync. The node reads this many even while nobody reads its answers.
const MAX_COMMANDS_IN_FLIGHT: usize = crate::app::frontend::limits::CONTROL_ANSWERS + 1;

/// Maximum answer time at which `warren pub` still pipelines commands. Beyond it, a slow member sets the
/// pace, and more commands would only keep other clients waiting.
const FAST_ANSWER: Duration = Duration::from_millis(250);

/// Maximum size of one byte of text in JSON, where a control character becomes an escape such as `\u0001`.
const JSON_ESCAPE_BYTES: usize = 6;

/// Sends the given text, or each line of standard input.
///
/// # Errors
/// Fails at the first line that cannot be sent or, with `--keep-going`, at the end if there were any. Also
/// fails, with exit code 4, if all messages were sent, but some may not arrive.
pub(crate) fn send_to_room(args: Publish, start: Start<'_>) -> Result<(), CtlError> {
    let Target { room, path, words, mut addrs } = target(args.room, args.words)?;
    let room_kind = room_guard::RoomKind::new(args.no_public_rooms, args.public, &addrs)?;
    let visit = visit(&room, room_kind, &mut addrs);
    let subject: Option<Subject> = path.map(|path| path.parse()).transpose()?;
    if args.retain && subject.is_none() {
        return Err(CtlError::NoSubject("retain"));
    }
    if args.escape && (args.file.is_some() || !words.is_empty()) {
        return Err(CtlError::Usage("--escape is for the lines of standard input; leave it out".into()));
    }
    let file = args.file.map(|path| read_message_file(path, words.first(), subject.is_some())).transpose()?;
    let own = OwnNode { is_user: false, bootstrap: peers(args.bootstrap, addrs)?, identity: args.identity };
    let wait = seconds("wait", args.wait.as_deref())?.unwrap_or(PUBLISH_WAIT);
    limit_first_answer(Some(wait));
    // `--queue` needs a node that stays, so starting a temporary one is made to fail. The message is below.
    let start: Start<'_> = if args.queue { &|_| Err(String::new()) } else { start };
    let (mut client, is_temporary) = match room_guard::open(&room, room_kind, args.control, own, start) {
        Err(CtlError::Start(_)) if args.queue => {
            return Err(not_queued(
                "a temporary node would take the messages along; use one that 'warren run' has started",
            ));
        }
        opened => opened?,
    };
    client.enable_room_warnings(&room);
    let entered = client.ask(&for_publisher(visit).maybe("subject", subject.as_ref()))?.value;
    if entered.has("warning") {
        print_error(&one_line(entered.text("warning")));
    }
    if args.queue {
        check_queue(&entered)?;
    }
    let is_retained = args.retain;
    let mut publisher = Publisher {
        client,
        room,
        subject,
        is_retained,
        wait,
        is_json: args.json,
        sent: 0,
        unstored: Unstored::default(),
        last_handled_line: 0,
        unknown_lines: 0,
        has_large: false,
        room_wait_timed_out: false,
        is_queued: args.queue,
        should_explain_wait: entered.has("noLeaf") && !entered.has("warning"),
        batch_sizes_in_flight: VecDeque::new(),
        max_in_flight: 1,
    };
    let result = match file {
        Some(bytes) => publisher.send_only(bytes),
        None if words.is_empty() => publisher.send_standard_input(args.keep_going, args.escape),
        None => publisher.send_only(words.join(" ").into()),
    };
    let result = publisher.finish(result);
    if is_temporary {
        end(publisher.client);
    }
    result
}

/// Marks a `visit` command as that of a client which reads nothing.
fn for_publisher(visit: Object) -> Object {
    visit.flag("sendOnly", true).flag("noMessages", true)
}

/// Stops the temporary node, which says goodbye to its peers. It may have stopped already.
pub(super) fn end(mut client: ControlClient) {
    let _ = client.ask(&Object::command("quit"));
}

/// Checks in the answer to `visit` that the node can queue messages. Its field `queue` says where the node
/// queues them, and `noQueue` why it cannot.
fn check_queue(visit: &JsonValue) -> Result<(), CtlError> {
    match (visit.text("queue"), visit.text("noQueue")) {
        ("", why) => return Err(not_queued(why)),
        ("memory", _) => {
            print_error("the node queues in memory only; with --history its queue outlasts a restart")
        }
        _ => {}
    }
    Ok(())
}

/// Turns a refusal into an error that names the line of standard input. Other errors stay as they are.
fn with_line_number(error: CtlError, line: usize) -> CtlError {
    match error {
        // A node that stops refuses all further lines too, so `--keep-going` must not skip this one.
        CtlError::Refused(refusal) if !refusal.is("ended") => CtlError::Line { line, why: refusal.why },
        error => error,
    }
}

/// Replaces the error of a failed output. Other commands ignore a closed output, but here it means that the
/// work is incomplete.
fn output_failure(error: CtlError) -> CtlError {
    match error {
        CtlError::Stdio(e) => CtlError::Failed(format!(
            "the output failed or was closed ({e}); read all of it, or leave out --json"
        )),
        error => error,
    }
}

fn not_queued(why: &str) -> CtlError {
    CtlError::Failed(format!("nothing was queued: {why}"))
}

/// The state of one invocation of `warren pub`.
struct Publisher {
    client: ControlClient,
    room: Room,
    /// The subject under which data is sent. Without a subject, the messages are chat texts.
    subject: Option<Subject>,
    is_retained: bool,
    /// How long to wait for a first peer.
    wait: Duration,
    is_json: bool,
    /// The number of messages that the node has accepted.
    sent: usize,
    /// The accepted messages that the node's disk lacks.
    unstored: Unstored,
    /// The number of the last line of standard input that was sent or skipped.
    last_handled_line: usize,
    /// After a failure: how many of the following messages the node may have sent without answering.
    unknown_lines: usize,
    /// Whether a large payload was sent, which a neighbour may take minutes to fetch.
    has_large: bool,
    /// Whether the private room was still waiting to reach a member when the time for the previous line ran
    /// out. With `--keep-going`, the next line then does not wait again.
    room_wait_timed_out: bool,
    /// Whether `--queue` was given, so that the node accepts messages even without a receiver.
    is_queued: bool,
    /// Whether to explain once why a message has to wait. This is set if the node has leaves, but none of
    /// them receives the subject.
    should_explain_wait: bool,
    /// The number of lines in each command that has no answer yet.
    batch_sizes_in_flight: VecDeque<usize>,
    /// The current maximum number of unanswered commands.
    max_in_flight: usize,
}

/// The lines that have been read but not yet acknowledged, with their line numbers.
type ReadyLines = VecDeque<Result<(usize, Vec<u8>), CtlError>>;

impl Publisher {
    /// Sends the only message of this invocation.
    fn send_only(&mut self, bytes: Vec<u8>) -> Result<(), CtlError> {
        match self.send(bytes) {
            Ok(()) => Ok(()),
            Err(error) if self.sent > 0 => Err(outcome::after_sending(error)),
            Err(error) if self.unknown_lines > 0 => Err(Outcome::Unknown.explain(error)),
            Err(error) => Err(Outcome::Unsent.explain(error)),
        }
    }

    /// Sends each line of standard input. With `keeps_going`, a refused line is reported and skipped.
    fn send_standard_input(&mut self, keeps_going: bool, is_escaped: bool) -> Result<(), CtlError> {
        let mut lines = InputLines::new(self.subject.is_some(), is_escaped)?;
        let mut ready = ReadyLines::new();
        let mut failed = 0;
        let mut has_reported_disk = false;
        loop {
            // An input may never end, so the failure of the disk cannot wait for the exit.
            if !has_reported_disk && !self.unstored.is_empty() && !lines.has_ended() {
                has_reported_disk = true;
                self.unstored.check().unwrap_or_else(|e| print_error(&e.to_string()));
            }
            self.read_ahead(&mut lines, &mut ready);
            if ready.is_empty() {
                break;
            }
            match self.send_next(&mut ready) {
                Ok(()) => {}
                Err(CtlError::Line { line, why }) if keeps_going => {
                    print_error(&format!("line {line} of standard input was not sent: {why}"));
                    self.last_handled_line = line;
                    failed += 1;
                }
                Err(error) => return Err(self.report_unsent(error, &ready, &mut lines, failed)),
            }
        }
        if failed > 0 { Err(CtlError::Unsent { failed, sent: self.sent }) } else { Ok(()) }
    }

    /// Sends the first lines of `ready`, and removes those that were sent, and one that was refused.
    fn send_next(&mut self, ready: &mut ReadyLines) -> Result<(), CtlError> {
        let batch_refusal = match self.send_pipelined(ready) {
            Ok(true) => return Ok(()),
            Ok(false) => None,
            Err(e @ CtlError::Refused(_)) if self.unknown_lines == 0 => Some(e),
            Err(e) => return Err(e),
        };
        // The first line was refused as part of a batch, or has to be sent alone.
        let Some(next) = ready.pop_front() else { return Ok(()) };
        let (line_number, bytes) = next?;
        let sent_before = self.sent;
        let result = match batch_refusal {
            Some(refusal) => Err(refusal),
            None => self.send(bytes),
        };
        let result = result.map_err(|e| with_line_number(e, line_number));
        if self.sent > sent_before {
            self.last_handled_line = line_number;
        } else if !matches!(result, Err(CtlError::Line { .. })) {
            // Only the line's number is still needed, for the report.
            ready.push_front(Ok((line_number, Vec::new())));
        }
        result
    }

    /// Reports which lines were not sent because of `error`, and returns the error to exit with. `skipped`
    /// is the number of lines that `--keep-going` has reported already.
    fn report_unsent(
        &self,
        error: CtlError,
        ready: &ReadyLines,
        lines: &mut InputLines,
        skipped: usize,
    ) -> CtlError {
        let mut last_line = self.last_handled_line;
        let mut unknown = None;
        if let Some((last_unknown, _)) = ready.iter().take(self.unknown_lines).flatten().next_back() {
            unknown = Some(outcome::unknown_lines(last_line + 1, *last_unknown));
            last_line = *last_unknown;
        }
        let is_input_bad = matches!(error, CtlError::Line { .. } | CtlError::Stdio(_));
        let is_all_handled = !is_input_bad && ready.len() <= self.unknown_lines && lines.has_ended();
        if is_all_handled && skipped == 0 {
            let state = unknown.unwrap_or_else(|| "all lines were sent".into());
            return outcome::undelivered(format!("{error}; {state}"));
        }
        if let Some(unknown) = unknown {
            print_error(&unknown);
        }
        if !is_all_handled {
            print_error(&outcome::unsent_after(last_line));
        }
        match error {
            CtlError::Alone { room, wait, .. } => {
                let (rest, has_more) = lines.count_rest();
                CtlError::Alone { room, wait, unsent: ready.len() + rest, has_more }
            }
            error => error,
        }
    }

    /// Confirms the sent messages, unless sending has stopped early. Returns the worst failure, and prints
    /// the others.
    fn finish(&mut self, sending: Result<(), CtlError>) -> Result<(), CtlError> {
        let mut failures = Vec::from_iter(self.unstored.check().err());
        if matches!(sending, Ok(()) | Err(CtlError::Unsent { .. })) {
            match self.confirm() {
                Ok(()) => {}
                Err(CtlError::Refused(refusal)) if refusal.is("undelivered") => {
                    failures.push(CtlError::Refused(refusal));
                }
                Err(error) => failures.push(outcome::undelivered(format!(
                    "{error}; sending the messages again can create duplicates"
                ))),
            }
        }
        failures.extend(sending.err());
        let Some(worst) = failures.pop() else { return Ok(()) };
        for failure in failures {
            print_error(&failure.to_string());
        }
        Err(worst)
    }

    /// Waits for one line if `ready` is empty. Then adds the lines that need no waiting, up to what the
    /// commands in flight can carry.
    fn read_ahead(&self, lines: &mut InputLines, ready: &mut ReadyLines) {
        let max_lines = self.max_in_flight * BATCH_MESSAGES;
        let max_bytes = self.max_in_flight * LINES_READ_BYTES;
        let mut bytes: usize = ready.iter().flatten().map(|(_, line)| line.len()).sum();
        while ready.is_empty() || (ready.len() < max_lines && bytes < max_bytes && lines.is_ready()) {
            let Some(next) = lines.next() else { break };
            bytes += next.as_ref().map_or(0, |(_, line)| line.len());
            ready.push_back(next.map(|(number, line)| (number, line.into())));
        }
    }

    /// Sends one `send_lines` command with as many of the unsent lines as fit. Returns whether it sent
    /// one.
    ///
    /// This function predicts how the node packs the lines into envelopes, so that a batch ends with a full
    /// envelope if it can.
    fn send_batch(&mut self, ready: &ReadyLines) -> Result<bool, CtlError> {
        let subject = self.subject.as_ref().map_or("", Subject::as_str);
        let mut texts = Vec::new();
        // The size of the envelope that is being filled.
        let mut envelope_bytes = 0;
        // An upper bound for the size of the whole batch in JSON.
        let mut json_bytes = 0;
        // The number of lines that fill whole envelopes.
        let mut full_envelope_lines = 0;
        let lines_in_flight = self.batch_sizes_in_flight.iter().sum();
        for (_, line) in
            ready.iter().skip(lines_in_flight).take(BATCH_MESSAGES).map_while(|line| line.as_ref().ok())
        {
            let size = series::Value { subject, bytes: line, ..Default::default() }.size();
            // A plain line has no control character, quote, backslash or DEL, and needs no escaping in JSON.
            let is_plain = scan::plain_length(line, *b"\"\\\x7f", false) == line.len();
            if series::BATCH.len() + envelope_bytes + size >= limits::TEXT_BYTES {
                full_envelope_lines = texts.len();
                envelope_bytes = 0;
            }
            envelope_bytes += size;
            json_bytes += if is_plain { size } else { JSON_ESCAPE_BYTES * size };
            let Ok(text) = str::from_utf8(line) else { break };
            let fits =
                envelope_bytes <= limits::TEXT_BYTES && json_bytes <= JSON_ESCAPE_BYTES * limits::TEXT_BYTES;
            // Newlines separate the messages of a batch, so a message that contains one is sent alone.
            let has_newline = !is_plain && text.contains('\n');
            if !fits || has_newline {
                break;
            }
            texts.push(text);
        }
        // Hold back the lines of a partly filled envelope, which the next lines of the input may fill.
        if full_envelope_lines > 0 {
            texts.truncate(full_envelope_lines);
        }
        // While the node is busy with earlier commands, a small batch waits for more lines.
        let can_grow = lines_in_flight > 0 && full_envelope_lines == 0 && texts.len() < BATCH_MESSAGES;
        if texts.len() < 2 || can_grow || self.is_retained {
            return Ok(false);
        }
        let command =
            Object::command("send_lines").show("room", &self.room).maybe("subject", self.subject.as_ref());
        // `chained`: the node sends nothing unless it has sent all of the previous batch.
        let command = command.flag_if("queue", self.is_queued).flag_if("chained", lines_in_flight > 0);
        // `impatient`: the node refuses at once if there is no receiver, and `send` then does the waiting.
        let command = command.flag_if("impatient", self.wait < PUBLISH_PATIENCE);
        // `brief`: the answer has only the count of the sent lines (`sent`), and not their `messageIds`.
        let command = command.flag_if("brief", !self.is_json);
        self.client.send_without_waiting(command.text("text", &texts.join("\n")).number("id", 0))?;
        self.batch_sizes_in_flight.push_back(texts.len());
        Ok(true)
    }

    /// Sends batches, waits for one answer, and removes the acknowledged lines from `ready`.
    ///
    /// Returns `false` if the first line has to be sent alone. A refusal applies to the first remaining line.
    fn send_pipelined(&mut self, ready: &mut ReadyLines) -> Result<bool, CtlError> {
        let result = self.fill_pipeline(ready).and_then(|()| self.receive_batch_answer(ready));
        if result.is_err() {
            self.unknown_lines = self.batch_sizes_in_flight.drain(..).sum();
        }
        result
    }

    /// Sends as many batches as may be in flight.
    fn fill_pipeline(&mut self, ready: &ReadyLines) -> Result<(), CtlError> {
        while self.batch_sizes_in_flight.len() < self.max_in_flight {
            match self.send_batch(ready) {
                Ok(true) => {}
                Ok(false) => break,
                // The node may have answered the earlier commands before it stopped.
                Err(CtlError::Gone) if !self.batch_sizes_in_flight.is_empty() => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Handles the answer to the oldest batch in flight, with the result of [`Self::send_pipelined`]. After
    /// an error, the batches that the node may have sent are still in flight.
    fn receive_batch_answer(&mut self, ready: &mut ReadyLines) -> Result<bool, CtlError> {
        let Some(&batch_size) = self.batch_sizes_in_flight.front() else { return Ok(false) };
        let began = Instant::now();
        // Batches all have the ID 0. The counter supplies the IDs for the answers that `--json` prints.
        self.client.sent_commands += 1;
        let (answer, refusal) = match self.client.next_answer() {
            Ok(answer) => (answer.value, None),
            Err(CtlError::Refused(refusal)) => (refusal.answer(), Some(refusal)),
            Err(e) => return Err(e),
        };
        // The answer has either the count or the IDs of the accepted lines.
        let is_counted = answer.has("messageIds") || answer.has("sent");
        let accepted = answer.number("sent").unwrap_or_default() as usize
            + answer.text("messageIds").split_terminator(' ').count();
        let refusal = match refusal.map(|refusal| (Outcome::of_refusal(&refusal), refusal)) {
            None => None,
            Some((Outcome::Unstored, refusal)) if is_counted => {
                self.unstored.add(accepted, refusal.why);
                None
            }
            Some((Outcome::Unsent, refusal)) => Some(refusal),
            Some((_, refusal)) => return Err(CtlError::Refused(refusal)),
        };
        self.batch_sizes_in_flight.pop_front();
        if let Some((line_number, _)) = ready.drain(..accepted.min(batch_size)).flatten().next_back() {
            self.last_handled_line = line_number;
        }
        self.sent += accepted;
        let is_complete = accepted >= batch_size;
        let is_fast = is_complete && began.elapsed() < FAST_ANSWER;
        self.max_in_flight = if is_fast { MAX_COMMANDS_IN_FLIGHT } else { 1 };
        // The node sends no line of the commands that are chained to an incomplete one.
        let dropped = if is_complete { 0 } else { self.batch_sizes_in_flight.drain(..).count() };
        if self.is_json {
            self.print_accepted(&answer).map_err(output_failure)?;
        }
        for _ in 0..dropped {
            match self.client.next_answer() {
                Ok(_) | Err(CtlError::Refused(_)) => {}
                Err(e) => return Err(e),
            }
        }
        let Some(mut refusal) = refusal else { return Ok(is_counted) };
        let code = answer.text("error");
        // In these cases the first line is tried alone: `send` waits for a receiver.
        if code == "no_peers" || refusal.is_opening() {
            return Ok(false);
        }
        let line =
            json::error(Some("send"), Some(&self.client.sent_commands.to_string()), code, &refusal.why);
        refusal.line = Some(Object::continued(line).flag_if("unsent", answer.has("unsent")).line());
        self.print_answer(Err(CtlError::Refused(refusal))).map(|()| false)
    }

    /// Prints the answer that the node would have given to each single line that a batch has sent.
    fn print_accepted(&mut self, answer: &JsonValue) -> Result<(), CtlError> {
        let mut printed = String::new();
        for message_id in answer.text("messageIds").split_terminator(' ') {
            let id = self.client.sent_commands;
            let head = match answer.text("error") {
                code @ "not_stored" => Object::continued(json::error(
                    Some("send"),
                    Some(&id.to_string()),
                    code,
                    answer.text("message"),
                )),
                _ => Object::event("ok").text("cmd", "send").number("id", id),
            };
            let line = head.show("room", &self.room).text("messageId", message_id);
            printed += &(line.flag_if("private", answer.has("private")).line() + "\n");
            self.client.sent_commands += 1;
        }
        write(printed).map_err(CtlError::Stdio)
    }

    /// Prints an answer if `--json` asks for that, and passes an error on.
    fn print_answer(&self, answer: Result<ReceivedLine, CtlError>) -> Result<(), CtlError> {
        if self.is_json { print_json(answer).map_err(output_failure) } else { answer.map(drop) }
    }

    /// Waits until the node's neighbours have received all messages. With `--queue`, checks instead that the
    /// node still has them.
    fn confirm(&mut self) -> Result<(), CtlError> {
        // Nothing needs a check if no message was sent, or only one was queued: only later messages could
        // have pushed it out of the queue.
        if self.sent == 0 || (self.is_queued && self.sent == 1) {
            return Ok(());
        }
        let _waiting = (!self.is_queued).then(|| waiting(&"the members to confirm that they have all"));
        // The node handles the command only after the last line has left its queue.
        self.client.answer_timeout += PUBLISH_PATIENCE + CONFIRM_PATIENCE_MOST;
        if self.has_large {
            self.client.answer_timeout += PAYLOAD_PATIENCE_MOST;
        }
        let command = if self.is_queued {
            Object::command("confirm_queued")
        } else {
            Object::command("confirm").number("lines", self.sent)
        };
        let command = command.show("room", &self.room);
        let give_up = Instant::now() + self.wait;
        let mut answer = self.client.ask(&command);
        // A leaf queues messages while its hub is offline, so `--wait` applies to the confirmation.
        while matches!(&answer, Err(CtlError::Refused(refusal)) if refusal.why == Refusal::HUB_SILENT)
            && Instant::now() < give_up
        {
            answer = self.client.ask(&command);
        }
        match answer {
            Err(e) => self.print_answer(Err(e)),
            Ok(_) => Ok(()),
        }
    }

    /// Sends one message, and retries for up to `--wait` while there is no receiver. A message that is not
    /// stored counts as sent.
    fn send(&mut self, bytes: Vec<u8>) -> Result<(), CtlError> {
        let content = match self.subject.clone() {
            Some(subject) => Content::Data(Data::new(subject, bytes, self.is_retained)),
            None => Content::Text(String::from_utf8_lossy_owned(bytes)),
        };
        let give_up = Instant::now() + self.wait;
        let mut waiting_notice = None;
        loop {
            let began = Instant::now();
            // The node itself may wait for up to `PUBLISH_PATIENCE`. Ask it not to if less time is left.
            let is_impatient = give_up < began + PUBLISH_PATIENCE;
            let answer = match content.data() {
                Some(data) if content.size() > limits::TEXT_BYTES => {
                    self.has_large = true;
                    large::send(&mut self.client, &self.room, data, self.is_queued, is_impatient)
                }
                _ => {
                    let send =
                        Object::command("send").show("room", &self.room).flag_if("queue", self.is_queued);
                    self.client.ask(&json::content(send.flag_if("impatient", is_impatient), &content))
                }
            };
            let is_alone = matches!(&answer, Err(CtlError::Refused(refusal)) if refusal.is("no_peers"));
            let is_opening = matches!(&answer, Err(CtlError::Refused(refusal)) if refusal.is_opening());
            if is_alone && self.should_explain_wait {
                self.should_explain_wait = false;
                print_error(
                    "leaves get only subjects under all/ and to/NAME/, so this message needs another member or a 'warren sub'",
                );
            }
            let is_worth_retrying = is_alone || (is_opening && !self.room_wait_timed_out);
            if is_worth_retrying && Instant::now() < give_up {
                let room = &self.room;
                let seconds = self.wait.as_secs();
                waiting_notice.get_or_insert_with(|| {
                    waiting(&format_args!("a member of '{room}', for up to {seconds} s"))
                });
                // Pause longer after a slow attempt, since each attempt with a large payload keeps the node
                // busy.
                let pause = PUBLISH_RETRY + 2 * began.elapsed();
                std::thread::sleep(pause.min(give_up.saturating_duration_since(Instant::now())));
                continue;
            }
            if is_alone {
                return Err(CtlError::Alone {
                    room: self.room.clone(),
                    wait: self.wait,
                    unsent: 1,
                    has_more: false,
                });
            }
            self.room_wait_timed_out = is_opening;
            return self.on_answer(answer);
        }
    }

    /// Records and prints the final answer to a single message.
    fn on_answer(&mut self, answer: Result<ReceivedLine, CtlError>) -> Result<(), CtlError> {
        match answer.as_ref().map_err(|error| (Outcome::of(error, &self.client), error)) {
            Ok(_) => self.sent += 1,
            Err((Outcome::Unsent, _)) => {}
            Err((Outcome::Unknown | Outcome::Partial, _)) => self.unknown_lines = 1,
            Err((Outcome::Unstored, error)) => {
                self.sent += 1;
                self.unstored.add(1, error.to_string());
                return match self.print_answer(answer) {
                    Err(CtlError::Refused(_)) => Ok(()),
                    printed => printed,
                };
            }
        }
        self.print_answer(answer)
    }
}

/// The room and the other positional arguments of `pub` or `sub`.
pub(super) struct Target {
    pub(super) room: Room,
    /// The subject, or the pattern of subjects, in `ROOM/SUBJECT`.
    pub(super) path: Option<String>,
    /// The remaining arguments.
    pub(super) words: Vec<String>,
    /// The addresses of members, if the room was given as an invitation.
    pub(super) addrs: Vec<Multiaddr>,
}

/// Parses the target from the room of `--room` (`room_option`), or else from the first of `words`.
pub(super) fn target(room_option: Option<String>, words: Vec<String>) -> Result<Target, CtlError> {
    if let Some(room) = room_option {
        // An invitation that a shell has cut at its `&` is short enough to pass for the name of a public
        // room.
        if let Some(private) = Invitation::private_room(&room) {
            return Err(CtlError::Private(private));
        }
        return Ok(Target { room: Room::read(&room)?, path: None, words, addrs: Vec::new() });
    }
    let mut words = words.into_iter();
    let word = words.next().ok_or(CtlError::NoRoom)?;
    if Invitation::is_meant(&word) {
        let Invitation { room, addrs, secret } = word.parse()?;
        if secret.is_some() {
            return Err(CtlError::Private(room));
        }
        return Ok(Target { room, path: None, words: words.collect(), addrs });
    }
    let (room, path) = match word.split_once('/') {
        Some((room, path)) => (room, Some(path.into())),
        None => (word.as_str(), None),
    };
    Ok(Target { room: Room::read(room)?, path, words: words.collect(), addrs: Vec::new() })
}

/// Returns the command that enters a room. An invitation's mark is moved from `addrs` into the command.
pub(super) fn visit(room: &Room, room_kind: room_guard::RoomKind, addrs: &mut Vec<Multiaddr>) -> Object {
    Object::command("visit")
        .show("room", room)
        .flag_if("public", room_kind == room_guard::RoomKind::Public)
        .maybe("inviter", Invitation::take_mainline_inviter(addrs).as_ref())
}

/// Reads the message of `--file` from a file, or from standard input for `-`. Unless `is_data`, it must be
/// text. `text` is a message on the command line, which conflicts with the option.
fn read_message_file(path: String, text: Option<&String>, is_data: bool) -> Result<Vec<u8>, CtlError> {
    if let Some(text) = text {
        return Err(CtlError::TwoTexts(text.clone()));
    }
    let mut bytes = Vec::new();
    let max_message_bytes = if is_data { LARGE_BYTES } else { limits::TEXT_BYTES };
    let source = warren_base::files::os_text::decode(if path == "-" { "/dev/stdin" } else { &path });
    let file = warren_engine::files::secrets::check(&source)
        .and_then(|source| if path == "-" { input::standard() } else { File::open(source) });
    // A text in UTF-16 has up to twice as many bytes, and a byte order mark.
    let max_file_bytes = if is_data { max_message_bytes } else { 2 * max_message_bytes + 2 };
    let result = file.and_then(|file| {
        // Reserve the maximum: growing by doubling would take 32 MB for 16 MB, and untouched pages cost no
        // memory.
        bytes.reserve_exact(max_file_bytes + 1);
        file.take(max_file_bytes as u64 + 1).read_to_end(&mut bytes)
    });
    if !is_data && bytes.len() <= max_file_bytes {
        bytes = text_input::to_utf8(&bytes);
    }
    let why = match result {
        Err(e) => e.to_string(),
        Ok(_) if bytes.len() > max_message_bytes => {
            let advice = if is_data {
                "'warren send-file' has no limit"
            } else {
                "a subject takes more, as in 'den/log'"
            };
            format!("at most {max_message_bytes} bytes fit in a message; {advice}")
        }
        Ok(_) if !is_data && text_input::as_text(&bytes).is_none() => {
            format!("it is no text: {}, or name a subject, as in 'den/photo'", text_input::NOT_TEXT)
        }
        Ok(_) => return Ok(bytes),
    };
    Err(CtlError::File { path, why })
}

/// Returns the addresses from `--bootstrap`, followed by those of an invitation.
pub(super) fn peers(words: Vec<String>, addrs: Vec<Multiaddr>) -> Result<Vec<Multiaddr>, CtlError> {
    words.into_iter().map(address).chain(addrs.into_iter().map(Ok)).collect()
}

/// Parses an option's value as a duration. A bare number means seconds.
pub(in crate::app::frontend) fn seconds(
    option: &'static str,
    value: Option<&str>,
) -> Result<Option<Duration>, CtlError> {
    let Some(value) = value else { return Ok(None) };
    // This bound is more than enough, and prevents overflows when the duration is added to a time.
    let time = spelling::time(value, 1000).filter(|time| time.as_secs() <= i32::MAX as u64);
    time.map(Some).ok_or_else(|| CtlError::Number { option, value: value.into() })
}

/// Parses `--timeout`, which must be positive and at most a day. `default` is in seconds.
pub(in crate::app::frontend) fn parse_timeout(
    value: Option<String>,
    default: usize,
) -> Result<Duration, CtlError> {
    let Some(value) = value else { return Ok(Duration::from_secs(default as u64)) };
    let time = seconds("timeout", Some(&value))?;
    time.filter(|time| !time.is_zero() && time.as_secs() <= 86_400)
        .ok_or_else(|| CtlError::Usage(format!("--timeout '{value}' is not a time from 1 ms to 86400 s")))
}

/// Parses an option's value as a whole number.
pub(super) fn number(option: &'static str, value: &str) -> Result<usize, CtlError> {
    let number = spelling::bare(value).parse().ok().filter(|number| *number <= i32::MAX as usize);
    number.ok_or_else(|| CtlError::Number { option, value: value.into() })
}
