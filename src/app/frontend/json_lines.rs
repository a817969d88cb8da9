//! Serves the JSON lines protocol on one connection: reads commands, and writes answers and events. Standard
//! input and output, the control socket and the web page all use it.
//!
//! A reader passes each command to the node and queues a slot for its answer. A writer, which runs
//! concurrently, writes the answers in that order, interleaved with the node's events.

mod encoding;
mod parts;

use std::{
    io,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
};

use async_channel::{Receiver, Sender, TryRecvError};
use smol::future;
use warren_base::{delay::Delay, text_input::NOT_TEXT};
use warren_engine::api::{
    Answer, Command, FileCommand, Handle, Part, Refusal,
    limits::{SEND_BYTES, SENDS},
};
use warren_model::{event::Event, features};
use warren_rooms::{EventReader, Item};

use self::{encoding::push_event, parts::Parts};
use super::{
    commands::{self, AnswerContext, Parsed},
    json::{self, BadLine},
    limits, privacy,
    stdio::{Line, Lines, Output},
};

/// An answer to write, in the order of the commands.
enum QueuedAnswer {
    /// An answer that the node will send through `answer`.
    Awaited {
        /// The command's name.
        name: &'static str,
        /// The command's `id`, encoded as JSON.
        id: Option<String>,
        /// The command, if it was given as a typed line. The answer then gets its text for people, too.
        typed: Option<Box<AnswerContext>>,
        answer: Receiver<Result<Answer, Refusal>>,
    },
    /// An answer that is encoded already, such as the error for an invalid line.
    Ready(String),
}

/// State that the reader of a connection shares with the writer.
#[derive(Default)]
struct ClientState {
    /// How many `follow` commands were read, and are not answered yet.
    open_follows: AtomicUsize,
    /// Whether events are paused while the client reads a large payload. The pause ends with an answer, which
    /// wakes the writer.
    is_paused: AtomicBool,
    /// Whether the latest `follow` asked to get each batch joined into one event.
    joins_batches: AtomicBool,
}

impl ClientState {
    fn is_paused(&self) -> bool {
        features::HAS_LARGE && self.is_paused.load(Ordering::Relaxed)
    }

    /// Whether an event must stay in its queue for now. One with a position follows the answers to all `follow`
    /// commands that were read before it, because one of those has the cursor from which the event continues.
    fn holds_back(&self, event: &Event) -> bool {
        matches!(event, Event::At(..)) && self.open_follows.load(Ordering::Relaxed) > 0
    }
}

/// A line of input after parsing.
struct InputLine {
    parsed: Result<Parsed, BadLine>,
    /// Whether the line is a command that sends a short message.
    is_short_send: bool,
}

/// How a parsed line is handled.
#[allow(clippy::large_enum_variant, reason = "there is one at a time, and nearly all are commands")]
enum Step {
    /// The command is passed to the node.
    Submit(Parsed),
    /// The command is answered with this line.
    Answer(String),
    /// The answer is queued later, out of order.
    Later,
}

/// A source of commands.
pub(crate) trait LineSource {
    /// Returns the next line, or `None` at the end of the input.
    fn next(&mut self) -> impl Future<Output = io::Result<Option<Line>>> + Send;

    /// Exempts the input so far, and one more line, from throttling. It is called after a line whose sender
    /// is slowed down in another way.
    fn exempt_from_throttling(&mut self) {}
}

/// A destination of answers and events.
pub(crate) trait Sink {
    /// Writes complete lines, and waits while the reader is slow.
    fn write_lines(&self, lines: &str) -> impl Future<Output = io::Result<()>> + Send;
}

impl LineSource for Lines {
    async fn next(&mut self) -> io::Result<Option<Line>> {
        Lines::next(self).await
    }
}

impl Sink for Output {
    async fn write_lines(&self, lines: &str) -> io::Result<()> {
        self.write_all(lines.as_bytes()).await
    }
}

/// The type of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Carrier {
    /// Standard input and output. The node stops at the end of the input.
    Stdio,
    /// One of several sockets: when its input ends, earlier commands are answered, and then the connection is closed.
    Socket,
    /// Like `Socket`, for the web page and for operators.
    Remote,
}

impl Carrier {
    /// The number of answers that may be queued for the writer before the reading of commands pauses.
    fn max_queued_answers(self) -> usize {
        match self {
            Carrier::Stdio => limits::COMMANDS,
            Carrier::Socket | Carrier::Remote => limits::CONTROL_ANSWERS,
        }
    }
}

/// Serves JSON lines until the node stops or the input of a socket ends. `events` must have been subscribed
/// before the node started to run, or when the client connected.
pub(crate) async fn run(
    handle: &Handle,
    events: EventReader,
    input: Option<impl LineSource>,
    output: impl Sink,
    carrier: Carrier,
) -> io::Result<()> {
    if carrier == Carrier::Remote {
        // `--live` skips earlier messages. It is meant for the programs of this machine, and not for people
        // at the page, so a remote client gets those messages anyway.
        events.want_history();
    } else {
        // Unless `--live` skips the earlier messages, deliver all of them and not only the latest.
        events.want_all_history();
    }
    events.want_batches();
    let (answers, queued) = async_channel::bounded(SENDS);
    // The writer signals on `taken` that it has taken an answer, and the reader waits for that on `space`.
    let (taken, space) = async_channel::bounded(1);
    let state = ClientState::default();
    let read = async {
        match input {
            Some(input) => read(handle, input, answers, space, &state, carrier).await,
            None => future::pending().await,
        }
    };
    let write = write(handle, events, queued, taken, &state, output, carrier);
    // `read` never completes successfully: after the last line it asks the node to end, or drops `answers`, and either
    // ends `write`.
    future::or(write, read).await
}

/// Minimum size of a *long part* of a large payload. Shorter parts are throttled by their bytes, like any
/// other input, which takes fewer pauses than counting them would.
const LONG_PART_BYTES: usize = 4 * 1024;

/// Number of long parts that are read between two pauses. Decoding them takes about as long as a pause.
const PARTS_BETWEEN_PAUSES: usize = 4;

/// Reads and submits commands. `space` is signalled whenever the writer has taken an answer from `answers`.
async fn read(
    handle: &Handle,
    mut input: impl LineSource,
    answers: Sender<QueuedAnswer>,
    space: Receiver<()>,
    state: &ClientState,
    carrier: Carrier,
) -> io::Result<()> {
    let mut parts = Parts::default();
    let mut parts_since_pause = 0;
    while let Some(line) = parts.next_line(&mut input).await? {
        let Some(line) = parse(line) else { continue };
        match line.parsed.as_ref().map(|parsed| parsed.command.without_mode()) {
            // The node slows down the sender of these commands itself.
            Ok(
                Command::Send { .. }
                | Command::SendMessages { .. }
                | Command::File(FileCommand::Upload(..), _),
            ) => input.exempt_from_throttling(),
            // A part never reaches the node's loop, so it needs pauses, though fewer than other input.
            Ok(Command::Part(Part::Append(bytes)))
                if features::HAS_LARGE && bytes.len() >= LONG_PART_BYTES =>
            {
                input.exempt_from_throttling();
                parts_since_pause += 1;
            }
            _ => {}
        }
        if !submit(handle, line, &mut parts, &answers, &space, state, carrier).await {
            break;
        }
        if features::HAS_LARGE && parts_since_pause == PARTS_BETWEEN_PAUSES {
            parts_since_pause = 0;
            Delay::new(limits::READ_PAUSE).await;
        }
    }
    match carrier {
        // End of input. No client waits for the answer.
        Carrier::Stdio => drop(handle.enqueue(Command::Quit).await),
        Carrier::Socket | Carrier::Remote => drop(answers),
    }
    future::pending().await
}

/// Parses a line. Returns `None` for a blank line.
fn parse(line: Line) -> Option<InputLine> {
    let is_short = matches!(&line, Line::Text(line) if line.len() <= SEND_BYTES);
    let parsed = match line {
        Line::Text(line) if line.trim().is_empty() => return None,
        Line::Text(line) => commands::parse_line(line.trim()),
        Line::TooLong => {
            Err(BadLine::new("bad_json", format!("a line has more than {} bytes", limits::LINE_BYTES)))
        }
        Line::NotText => Err(BadLine::new("bad_json", format!("a line is {NOT_TEXT}"))),
    };
    let is_short_send = is_short
        && parsed.as_ref().is_ok_and(|parsed| matches!(parsed.command.without_mode(), Command::Send { .. }));
    Some(InputLine { parsed, is_short_send })
}

/// Passes a command to the node, and queues its answer. Returns `false` if the writer has stopped.
async fn submit<'a>(
    handle: &Handle,
    InputLine { parsed, is_short_send }: InputLine,
    parts: &mut Parts<'a>,
    answers: &Sender<QueuedAnswer>,
    space: &Receiver<()>,
    state: &'a ClientState,
    carrier: Carrier,
) -> bool {
    // Short messages and their answers take little memory, so more of them may wait. The node can then sign
    // and send several of them together.
    while !is_short_send && answers.len() > carrier.max_queued_answers() {
        if space.recv().await.is_err() {
            break;
        }
    }
    if let Ok(Parsed { command: Command::Follow { joins_batches, .. }, .. }) = &parsed {
        state.joins_batches.store(*joins_batches, Ordering::Relaxed);
    }
    // `parts` handles searches and the transfer of large payloads itself, and returns any other command.
    let step = match parsed {
        Ok(parsed) => parts.intercept(parsed, handle, answers, &state.is_paused),
        Err(bad) => Step::Answer(json::error(bad.name, bad.id.as_deref(), bad.code, &bad.message)),
    };
    let answer = match step {
        Step::Submit(Parsed { command, name, id, typed }) => {
            state.open_follows.fetch_add(usize::from(name == "follow"), Ordering::Relaxed);
            let answer = handle.enqueue(command).await;
            // Only a stopping node refuses commands. A closed channel makes the writer report that.
            QueuedAnswer::Awaited {
                name,
                id,
                typed: typed.map(Box::new),
                answer: answer.unwrap_or_else(|_| async_channel::bounded(1).1),
            }
        }
        Step::Answer(line) => QueuedAnswer::Ready(line),
        Step::Later => return true,
    };
    // While the channel is full, because the client does not read the answers, no more commands are read.
    answers.send(answer).await.is_ok()
}

/// Writes the answers and the events as JSON lines. On the client's side, `warren sub` handles each event in
/// `on_event` of `ctl/subscriber.rs`.
async fn write(
    handle: &Handle,
    events: EventReader,
    incoming: Receiver<QueuedAnswer>,
    taken: Sender<()>,
    state: &ClientState,
    output: impl Sink,
    carrier: Carrier,
) -> io::Result<()> {
    let mut answers = QueuedAnswers { handle, incoming, taken, first: None };
    let mut lines = String::new();
    let is_held = |event: &Event| state.holds_back(event);
    let ready_event = || if state.is_paused() { None } else { events.try_recv_unless(&is_held) };
    let push_item = |lines: &mut String, item: Item| {
        push_event(lines, &item, handle, state.joins_batches.load(Ordering::Relaxed));
    };
    loop {
        let event = async {
            // While events are paused, only the end of the node or an answer ends this wait.
            if features::HAS_LARGE && state.is_paused() {
                handle.ended().await;
            }
            events.recv_unless(&is_held).await.map(Next::Event)
        };
        let answer = async {
            match (answers.next().await, carrier) {
                (Some(next), _) => Some(next),
                (None, Carrier::Socket | Carrier::Remote) => None,
                // The node is about to stop.
                (None, Carrier::Stdio) => future::pending().await,
            }
        };
        let Some(mut next) = future::or(answer, event).await else { return Ok(()) };
        // Whatever is ready is written together.
        loop {
            match next {
                Next::Event(item) => push_item(&mut lines, item),
                Next::Answer(line) => push_line(&mut lines, &line),
                Next::AnswerToFollow(line) => {
                    // The room's earlier messages have no position, and may come again with one.
                    while let Some(item) = ready_event() {
                        push_item(&mut lines, item);
                        if lines.len() >= FLUSH_BYTES {
                            output.write_lines(&std::mem::take(&mut lines)).await?;
                        }
                    }
                    push_line(&mut lines, &line);
                    state.open_follows.fetch_sub(1, Ordering::Relaxed);
                }
            }
            if lines.len() >= FLUSH_BYTES {
                break;
            }
            let Some(ready) = ready_event().map(Next::Event).or_else(|| answers.try_next()) else { break };
            next = ready;
        }
        if lines.is_empty() {
            continue;
        }
        output.write_lines(&lines).await?;
        lines.clear();
        // A batch or a long answer must not leave each of many clients with a large buffer.
        lines.shrink_to(2 * FLUSH_BYTES);
    }
}

/// Number of collected bytes at which they are written, even if more lines are ready.
const FLUSH_BYTES: usize = 32 * 1024;

/// What to write next.
enum Next {
    Event(Item),
    Answer(String),
    /// It comes after the events without a position that wait, and before those with one.
    AnswerToFollow(String),
}

/// The answers to write, in the order of the commands.
struct QueuedAnswers<'a> {
    handle: &'a Handle,
    incoming: Receiver<QueuedAnswer>,
    /// Wakes the reader when an answer has been taken from the queue.
    taken: Sender<()>,
    /// The next answer, if it has been taken from `incoming`.
    first: Option<QueuedAnswer>,
}

impl QueuedAnswers<'_> {
    /// Returns the next answer as a line, or `None` when no more commands are read. It is cancel safe.
    async fn next(&mut self) -> Option<Next> {
        if self.first.is_none() {
            self.first = Some(self.incoming.recv().await.ok()?);
        }
        let result = match &self.first {
            Some(QueuedAnswer::Awaited { answer, .. }) => answer.recv().await.ok(),
            _ => None,
        };
        self.encode_first(result)
    }

    /// Returns the next line if it is ready.
    fn try_next(&mut self) -> Option<Next> {
        if self.first.is_none() {
            self.first = self.incoming.try_recv().ok();
        }
        let result = match self.first.as_ref()? {
            QueuedAnswer::Awaited { answer, .. } => match answer.try_recv() {
                Err(TryRecvError::Empty) => return None,
                result => result.ok(),
            },
            QueuedAnswer::Ready(_) => None,
        };
        self.encode_first(result)
    }

    /// Removes the first answer and encodes it. `result` is the node's answer, or `None` if the node has
    /// stopped.
    fn encode_first(&mut self, result: Option<Result<Answer, Refusal>>) -> Option<Next> {
        // If the channel is full, a wake-up is pending already.
        let _ = self.taken.try_send(());
        Some(match self.first.take()? {
            QueuedAnswer::Awaited { name, id, typed, .. } => {
                let result = result.unwrap_or(Err(Refusal::Ended));
                // `privacy` adds the fields that depend on the node's state, such as which rooms are private.
                let line =
                    privacy::of_answer(json::answer_line(name, id.as_deref(), &result), &result, self.handle);
                let line = match (typed, result) {
                    (Some(answer_context), Ok(answer)) if features::ROOMS.is_built => {
                        json::Object::continued(line)
                            .text("shown", &answer_context.in_chat(answer, self.handle, false))
                            .line()
                    }
                    _ => line,
                };
                if name == "follow" { Next::AnswerToFollow(line) } else { Next::Answer(line) }
            }
            QueuedAnswer::Ready(line) => Next::Answer(line),
        })
    }
}

fn push_line(lines: &mut String, line: &str) {
    *lines += line;
    lines.push('\n');
}
