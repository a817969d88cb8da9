//! Implements `warren sub`, which prints the messages of one room, one per line.
//!
//! The client enters the room with `visit`, and subscribes with `follow`, which can also replay earlier
//! messages. The argument parsing is shared with `pubsub`.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use rustix::{process::Signal, stdio::stdout};
use tinyjson::JsonValue;
use warren_base::base64;
use warren_model::{
    Pattern, Room, Subject,
    cursor::saved::{ReadValue, ReadValues, SavedCursor},
    error_stream::print_error,
    spelling,
};
use warren_rooms::Start;

use super::{
    CtlError,
    client::{Awaited, ControlClient, ReceivedLine, limit_first_answer},
    cursor_file::CursorFile,
    escape, filter_hints,
    large::{Backlog, Fetched},
    own_node::{self, OwnNode},
    pubsub::{self, Target},
};
use crate::app::{
    cli::Subscribe,
    frontend::{
        display,
        json::{self, Object, Reading},
        text::one_line,
    },
    signals::{Signals, is_ignored},
    standard_streams::{Waiting, waiting, write},
};

/// Number of bytes that a pipe accepts without blocking once poll(2) reports it writable (`PIPE_BUF`).
const OUTPUT_PIECE_BYTES: usize = 4096;

/// How long `warren sub` keeps trying to finish a partly written line after a signal. Service managers kill a
/// process after 5 s or more.
const OUTPUT_GRACE: Duration = Duration::from_secs(3);

/// Prints the messages of a room.
///
/// # Errors
/// Fails if fewer messages than requested arrive in time, the cursor file is unusable, or the node stops.
pub(crate) fn print_room(args: Subscribe, start_node: own_node::Start<'_>) -> Result<(), CtlError> {
    let Target { room, path, words, mut addrs } = pubsub::target(args.room, args.words)?;
    let room_kind = super::room_guard::RoomKind::new(args.no_public_rooms, args.public, &addrs)?;
    let visit = pubsub::visit(&room, room_kind, &mut addrs);
    if let Some(word) = words.first() {
        return Err(CtlError::Word(word.clone()));
    }
    let pattern: Option<Pattern> = path.map(|path| path.parse()).transpose()?;
    if let Some(hint) =
        pattern.as_ref().and_then(|pattern| filter_hints::for_foreign_wildcards(&room, pattern))
    {
        print_error(&one_line(&hint));
    }
    if args.last && pattern.is_none() {
        return Err(CtlError::NoSubject("last"));
    }
    if args.escape && (args.raw || args.json) {
        return Err(CtlError::Usage("--escape, --raw and --json are three forms; give one of them".into()));
    }
    let bootstrap = pubsub::peers(args.bootstrap, addrs)?;
    let own = OwnNode { is_user: false, bootstrap, identity: args.identity };
    let count = args.count.as_deref().map(|value| pubsub::number("count", value)).transpose()?;
    let timeout = pubsub::seconds("timeout", args.timeout.as_deref())?;
    limit_first_answer(timeout);
    let deadline = timeout.map(|time| Instant::now() + time);
    let since =
        args.since.map(|value| spelling::time(&value, 0).ok_or(CtlError::Since(value))).transpose()?;
    let (file, cursor) = args.cursor.map(|path| CursorFile::open(path, &room)).transpose()?.unzip();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    // A stored cursor takes precedence over `--since` and `--last`.
    let none_read = args.last.then(ReadValues::default);
    let (start, read_values) = match (cursor.flatten(), since) {
        (Some(SavedCursor { cursor, retained }), _) => (Start::Cursor(cursor), retained),
        (None, Some(since)) => (Start::Since(now.saturating_sub(since).as_millis() as u64), none_read),
        (None, None) => (Start::Now, none_read),
    };
    let starts_with_retained = read_values.is_some();
    let (client, is_temporary) = super::room_guard::open(&room, room_kind, args.control, own, start_node)?;
    let is_terminal = super::is_terminal();
    let mut subscriber = Subscriber {
        client,
        backlog: Backlog::default(),
        waiting: Some(waiting(&filter_hints::awaited(&room, pattern.as_ref()))),
        room,
        may_suggest_pattern: pattern.is_none(),
        pattern,
        file,
        read_values,
        count,
        deadline,
        has_names: args.names || (is_terminal && !args.escape),
        is_json: args.json && !args.raw,
        is_terminal,
        is_raw: args.raw,
        is_escaped: args.escape,
        printed: 0,
    };
    let result = subscriber.run(visit, start.with_late_if(args.late), starts_with_retained);
    match (is_temporary, result) {
        // The temporary node was stopped by a signal, and has said goodbye to its peers.
        (true, Err(CtlError::Gone)) => Ok(()),
        (true, result) => {
            pubsub::end(subscriber.client);
            result
        }
        (false, result) => result,
    }
}

/// The state of one invocation of `warren sub`.
struct Subscriber {
    client: ControlClient,
    /// Events that arrived while a large payload was being fetched.
    backlog: Backlog,
    /// The waiting indicator, shown until the first message arrives.
    waiting: Option<Waiting>,
    room: Room,
    /// Selects data by its subject. Without a pattern, chat texts are printed.
    pattern: Option<Pattern>,
    /// Whether the client has no pattern, and has not yet said how to get the data that it leaves out.
    may_suggest_pattern: bool,
    /// The file of `--cursor`.
    file: Option<CursorFile>,
    /// The retained messages that were printed, if the reader wants those. Only a cursor file needs them.
    read_values: Option<ReadValues>,
    /// The number of messages after which to exit.
    count: Option<usize>,
    deadline: Option<Instant>,
    /// Whether each message is preceded by its sender.
    has_names: bool,
    is_json: bool,
    /// Whether the output is a terminal. Headings then show the time, and whether the room is private.
    is_terminal: bool,
    /// Whether only the payloads are printed, without newlines.
    is_raw: bool,
    /// Whether each message is escaped, so that `warren pub --escape` can restore it.
    is_escaped: bool,
    /// The number of messages that were printed so far.
    printed: usize,
}

impl Subscriber {
    /// Enters the room with the command `visit`, and subscribes to it.
    fn subscribe(&mut self, visit: Object, start: Start, starts_with_retained: bool) -> Result<(), CtlError> {
        self.client.enable_room_warnings(&self.room);
        let in_room = |name| Object::command(name).show("room", &self.room);
        let mut commands = vec![visit];
        // Let the node join a batch of messages into one event, with a line for each. JSON and terminal
        // output need an event per message, and so does a cursor, since it advances after each one.
        let joins_batches = !self.is_json && !self.is_terminal && self.file.is_none();
        let follow = in_room("follow").flag("last", starts_with_retained).flag_if("joined", joins_batches);
        commands.push(with_start(self.with_filter(follow), &start));
        // Send `listen` last, since a publisher on this node may be waiting for a listener. With `live` off,
        // the node does not leave out its history events.
        commands.push(Object::command("listen").flag("live", false));
        self.client.ask_together(&commands)?;
        // This is the answer to `follow`, the last command but one.
        let answer = self.client.answer_before(1)?.value;
        if let Some(file) = &mut self.file {
            let cursor = answer.text("cursor").parse().map_err(|e| CtlError::Failed(format!("{e}")))?;
            file.begin(&SavedCursor { cursor, retained: self.read_values.clone() })?;
            // A signal must not kill the process between printing a message and recording its position.
            let signals = Signals::stop(!is_ignored(Signal::HUP));
            self.client.signals = Some(signals.map_err(|e| CtlError::Failed(e.to_string()))?);
        }
        Ok(())
    }

    /// Subscribes and prints messages. With `starts_with_retained`, it begins with the retained messages,
    /// however old.
    fn run(&mut self, visit: Object, start: Start, starts_with_retained: bool) -> Result<(), CtlError> {
        self.subscribe(visit, start, starts_with_retained)?;
        // The deadline does not apply until all retained messages have arrived.
        let mut awaits_retained = starts_with_retained;
        while self.wants_more() {
            let deadline = if awaits_retained { None } else { self.deadline };
            let Some(event) = self.backlog.next(&mut self.client, deadline)? else { break };
            if matches!(event.value.text("event"), "retained_end" | "lagged") {
                awaits_retained = false;
            }
            if !self.on_event(&event)? {
                break;
            }
        }
        match (self.deadline, self.count) {
            (Some(deadline), Some(count)) if self.wants_more() && deadline <= Instant::now() => {
                Err(CtlError::Few { received: self.printed, count })
            }
            _ => Ok(()),
        }
    }

    /// Lets the node filter the messages.
    ///
    /// With a cursor file, the pattern is only a hint. The file then has the position of each new message, so a
    /// later run is not told of a gap when messages of other subjects have expired.
    fn with_filter(&self, follow: Object) -> Object {
        match &self.pattern {
            Some(pattern) if self.file.is_none() => follow.show("filter", pattern).flag("resume", false),
            Some(pattern) => follow.show("hint", pattern),
            None => follow,
        }
    }

    fn wants_more(&self) -> bool {
        self.count.is_none_or(|count| self.printed < count)
    }

    /// Handles an event from the node, and passes a selected message to [`Self::print`]. Returns whether to
    /// continue.
    fn on_event(&mut self, event: &ReceivedLine) -> Result<bool, CtlError> {
        let ReceivedLine { line, value } = event;
        let position = value.text("position");
        // The node also sends events that are no part of the subscription. Those have neither field.
        let is_ours = !position.is_empty() || value.has("unordered");
        let is_selected = match &self.pattern {
            None => !value.has("subject"),
            Some(pattern) => value.has("subject") && pattern.matches(value.text("subject")),
        };
        let read_value = if is_ours && is_selected { self.read_value(value) } else { None };
        // When a cursor is resumed, the node sends all retained messages again, without positions.
        let is_repeated = position.is_empty()
            && self.read_values.as_ref().zip(read_value).is_some_and(|(read, value)| read.contains(value));
        if is_repeated {
            return Ok(true);
        }
        let should_continue = match value.text("event") {
            // `said` is a message that another client of this node has sent. `large` only refers to its
            // payload.
            "message" | "said" | "data" | "large" if is_ours && is_selected => self.print(value, line)?,
            "data" if is_ours && self.printed == 0 && std::mem::take(&mut self.may_suggest_pattern) => {
                print_error(&one_line(&filter_hints::for_missing_pattern(&self.room, value.text("subject"))));
                true
            }
            // With `--late`, the messages of a gap are still printed if they arrive later.
            "gap" if is_ours && self.is_json => self.write(format!("{line}\n").as_bytes())?,
            "gap" if is_ours => {
                print_error(&display::gap(value));
                true
            }
            "stopped" => return Err(CtlError::Gone),
            _ => true,
        };
        if should_continue && let Some(file) = &mut self.file {
            file.advance(position, read_value)?;
            if let Some((read_values, value)) = self.read_values.as_mut().zip(read_value) {
                read_values.insert(value);
            }
        }
        Ok(should_continue)
    }

    /// Identifies the retained message of an event, if the cursor file has to record it.
    fn read_value(&self, event: &JsonValue) -> Option<ReadValue> {
        if self.file.is_none() || self.read_values.is_none() || !event.has("retain") {
            return None;
        }
        let subject = event.text("subject").parse::<Subject>().ok()?.hash();
        let id = u64::from_str_radix(event.text("messageId").get(..16)?, 16).ok()?;
        let is_deletion = event.text("text").is_empty() && !event.has("bytes") && !event.has("reference");
        Some(ReadValue { subject, id: (!is_deletion).then_some(id) })
    }

    /// Prints a message, whose JSON text is `line`. Returns whether the message, or its loss, was printed.
    fn print(&mut self, message: &JsonValue, line: &str) -> Result<bool, CtlError> {
        if message.text("event") == "large" {
            return self.print_large(message, line);
        }
        let mut heading = String::new();
        if self.has_names && !self.is_raw && !self.is_json {
            let time = if self.is_terminal { display::date(message) } else { String::new() };
            heading = time + &one_line(&display::heading(message, self.is_terminal));
        }
        let binary = message.has("bytes").then(|| base64::decode(message.text("bytes")).unwrap_or_default());
        // Each line of a joined event is a message.
        let lines_in_event = message.number("lines").map_or(1, |lines| lines as usize);
        let wanted_count = self.count.map_or(lines_in_event, |count| count - self.printed);
        let mut bytes = Vec::new();
        let mut message_count = 0;
        for text in display::message_text(message).splitn(lines_in_event, '\n').take(wanted_count) {
            let payload = binary.as_deref().unwrap_or(text.as_bytes());
            bytes.extend_from_slice(heading.as_bytes());
            if self.is_raw {
                bytes.extend_from_slice(payload);
            } else if self.is_json {
                bytes = line.into();
            } else if self.is_escaped {
                escape::write(payload, &mut bytes);
            } else {
                escape::flatten(text, &mut bytes);
            }
            if !self.is_raw {
                bytes.push(b'\n');
            }
            message_count += 1;
        }
        let is_plain_text = !self.is_raw && !self.is_json && !self.is_escaped;
        if self.is_terminal && is_plain_text {
            // Sanitize the line for the terminal, except for its final newline.
            bytes.pop();
            bytes = (one_line(&String::from_utf8_lossy(&bytes)) + "\n").into();
        }
        self.write_messages(&bytes, message_count)
    }

    /// Fetches and prints a large payload like any other data, or reports a gap if it is unavailable.
    fn print_large(&mut self, event: &JsonValue, line: &str) -> Result<bool, CtlError> {
        // Reopens the event's JSON with another event name, so that fields can be added.
        let renamed = |name| Object::continued(line.replacen(r#""event":"large""#, name, 1));
        let why = match self.backlog.fetch(&mut self.client, event, self.deadline)? {
            Fetched::Whole(bytes) if self.is_raw => return self.write_messages(&bytes, 1),
            Fetched::Whole(bytes) => {
                let line = json::payload(renamed(r#""event":"data""#), &bytes).line();
                return self.print(&json::read(&line).unwrap_or(JsonValue::Null), &line);
            }
            Fetched::Lost(why) => Some(why),
            Fetched::Interrupted => None,
        };
        let subject = event.text("subject");
        let reason = why.as_deref().unwrap_or("it has not arrived yet");
        let text = format!("a value of '{}/{subject}' is missing: {reason}", self.room);
        if self.is_json && why.is_some() {
            let gap = renamed(r#""event":"gap""#).number("count", 1).text("message", &text);
            return self.write((gap.line() + "\n").as_bytes());
        }
        print_error(&one_line(&text));
        Ok(why.is_some())
    }

    /// Writes and counts `count` messages. Returns whether all bytes were written.
    fn write_messages(&mut self, bytes: &[u8], count: usize) -> Result<bool, CtlError> {
        self.waiting = None;
        let is_printed = self.write(bytes)?;
        self.printed += if is_printed { count } else { 0 };
        Ok(is_printed)
    }

    /// Writes to standard output, and returns whether all bytes were written.
    ///
    /// With a cursor file, signals are caught and would not interrupt a blocking write. So the bytes are
    /// written in pieces, each once the output has space for it.
    fn write(&self, bytes: &[u8]) -> Result<bool, CtlError> {
        if self.file.is_none() {
            return write(bytes).map(|()| true).map_err(CtlError::Stdio);
        }
        let mut is_partly_written = false;
        let mut give_up = None;
        for piece in bytes.chunks(OUTPUT_PIECE_BYTES) {
            let deadline = if is_partly_written { None } else { self.deadline };
            if !self.client.wait(Awaited::Output, stdout(), deadline)? {
                if !is_partly_written {
                    return Ok(false);
                }
                // Finish a line that has begun, if the output accepts it within the grace period.
                let give_up = *give_up.get_or_insert(Instant::now() + OUTPUT_GRACE);
                if !self.client.wait(Awaited::OutputDespiteSignals, stdout(), Some(give_up))? {
                    return Ok(false);
                }
            }
            write(piece).map_err(CtlError::Stdio)?;
            is_partly_written = true;
        }
        Ok(true)
    }
}

/// Adds the fields for the starting point to a `follow` command.
fn with_start(follow: Object, start: &Start) -> Object {
    match start {
        Start::Now => follow,
        Start::Since(time) => follow.number("since", *time),
        Start::Cursor(cursor) => follow.show("cursor", cursor),
        Start::WithLate(start) => with_start(follow.flag("late", true), start),
    }
}
