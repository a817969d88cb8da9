//! JSON lines: commands in, answers and events out, over any connection.

use std::io;

use async_channel::{Receiver, Sender};
use smol::future;

use super::{
    json, privacy,
    stdio::{Line, Lines, Output},
};
use crate::{
    api::current::{Answer, Command, EventReader, Handle, Item, Refusal},
    limits,
};

/// An answer to write, in the order of the commands.
enum QueuedAnswer {
    /// The node has not answered yet.
    Awaited { name: &'static str, id: Option<String>, answer: Receiver<Result<Answer, Refusal>> },
    /// The line was not a command.
    Ready(String),
}

/// A source of commands.
pub trait LineSource {
    /// The next line; `None` at the end.
    fn next(&mut self) -> impl Future<Output = io::Result<Option<Line>>> + Send;
}

/// A destination of answers and events.
pub trait Sink {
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
pub enum Carrier {
    /// Standard input and output: the node ends with the input.
    Stdio,
    /// One of several sockets: when its input ends, earlier commands are answered, and then the connection is closed.
    Socket,
    /// The same for the web page and for operators, which do not have the rights of the node's user on this machine.
    Remote,
}

impl Carrier {
    /// The number of answers that may wait for their reader.
    fn answers(self) -> usize {
        match self {
            Carrier::Stdio => limits::COMMANDS,
            Carrier::Socket | Carrier::Remote => limits::CONTROL_ANSWERS,
        }
    }
}

/// Serves JSON lines until the node ends, or the input of a socket. `events` must have been subscribed before the node
/// runs, or when the client connected.
pub async fn run(
    handle: &Handle,
    events: EventReader,
    input: Option<impl LineSource>,
    output: impl Sink,
    carrier: Carrier,
) -> io::Result<()> {
    if carrier == Carrier::Remote {
        // `--live` is meant for the programs of this machine, and not for people at the page.
        events.want_history();
    }
    let (answers, queued) = async_channel::bounded(carrier.answers());
    let read = async {
        match input {
            Some(input) => read(handle, input, answers, carrier).await,
            None => future::pending().await,
        }
    };
    let write = write(handle, events, queued, output, carrier);
    // `read` never completes successfully: after the last line it asks the node to end, or drops `answers`, and either
    // ends `write`.
    future::or(write, read).await
}

async fn read(
    handle: &Handle,
    mut input: impl LineSource,
    answers: Sender<QueuedAnswer>,
    carrier: Carrier,
) -> io::Result<()> {
    let is_remote = carrier == Carrier::Remote;
    while let Some(line) = input.next().await? {
        let parsed = match line {
            Line::Text(line) if line.trim().is_empty() => continue,
            Line::Text(line) => json::parse_line(&line),
            Line::TooLong => {
                Err(bad_line("bad_json", format!("a line has more than {} bytes", limits::LINE_BYTES)))
            }
            Line::NotText => Err(bad_line("bad_json", "a line is not UTF-8".into())),
        };
        let answer = match parsed {
            Ok(json::Parsed { command, name, id }) => match handle.enqueue_as(command, is_remote).await {
                Ok(answer) => QueuedAnswer::Awaited { name, id, answer },
                Err(refusal) => QueuedAnswer::Ready(json::answer_line(name, id.as_deref(), &Err(refusal))),
            },
            Err(bad) => QueuedAnswer::Ready(json::error(bad.name, bad.id.as_deref(), bad.code, &bad.message)),
        };
        // While the channel is full, because the client does not read the answers, no more commands are read.
        if answers.send(answer).await.is_err() {
            break;
        }
    }
    match carrier {
        // End of input. No client waits for the answer.
        Carrier::Stdio => drop(handle.enqueue(Command::Quit).await),
        Carrier::Socket | Carrier::Remote => drop(answers),
    }
    future::pending().await
}

async fn write(
    handle: &Handle,
    events: EventReader,
    answers: Receiver<QueuedAnswer>,
    output: impl Sink,
    carrier: Carrier,
) -> io::Result<()> {
    let mut answers = QueuedAnswers { handle, incoming: answers, first: None };
    let mut lines = String::new();
    loop {
        let event = async { events.recv().await.map(Next::Event) };
        let answer = async {
            match (answers.next().await, carrier) {
                (Some(line), _) => Some(Next::Answer(line)),
                (None, Carrier::Socket | Carrier::Remote) => None,
                // The node is about to end.
                (None, Carrier::Stdio) => future::pending().await,
            }
        };
        match future::or(answer, event).await {
            Some(Next::Event(item)) => push(&mut lines, &item, handle),
            Some(Next::Answer(line)) => push_line(&mut lines, &line),
            None => return Ok(()),
        }
        // Whatever is ready is written together.
        while lines.len() < WRITE_TOGETHER {
            if let Some(item) = events.try_recv() {
                push(&mut lines, &item, handle);
            } else if let Some(line) = answers.try_next() {
                push_line(&mut lines, &line);
            } else {
                break;
            }
        }
        output.write_lines(&lines).await?;
        lines.clear();
    }
}

/// Bytes after which a write starts, even if more are ready.
const WRITE_TOGETHER: usize = 32 * 1024;

/// What to write next.
enum Next {
    Event(Item),
    Answer(String),
}

/// The answers to write, in the order of the commands.
struct QueuedAnswers<'a> {
    handle: &'a Handle,
    incoming: Receiver<QueuedAnswer>,
    /// The next answer, if it has been taken from `incoming`.
    first: Option<QueuedAnswer>,
}

impl QueuedAnswers<'_> {
    /// Returns the next line; `None` when no more commands are read. It can be dropped while it waits, and called
    /// again.
    async fn next(&mut self) -> Option<String> {
        if self.first.is_none() {
            self.first = Some(self.incoming.recv().await.ok()?);
        }
        let line = match &self.first {
            Some(QueuedAnswer::Awaited { name, id, answer }) => {
                let result = answer.recv().await.unwrap_or(Err(Refusal::Ended));
                privacy::of_answer(json::answer_line(name, id.as_deref(), &result), &result, self.handle)
            }
            Some(QueuedAnswer::Ready(line)) => line.clone(),
            None => return None,
        };
        self.first = None;
        Some(line)
    }

    /// Returns the next line if it is ready.
    fn try_next(&mut self) -> Option<String> {
        if self.first.is_none() {
            self.first = self.incoming.try_recv().ok();
        }
        let line = match self.first.as_ref()? {
            QueuedAnswer::Awaited { name, id, answer } => {
                let result = answer.try_recv().ok()?;
                privacy::of_answer(json::answer_line(name, id.as_deref(), &result), &result, self.handle)
            }
            QueuedAnswer::Ready(line) => line.clone(),
        };
        self.first = None;
        Some(line)
    }
}

fn push_line(lines: &mut String, line: &str) {
    *lines += line;
    lines.push('\n');
}

fn push(lines: &mut String, item: &Item, handle: &Handle) {
    let line = match item {
        Item::Event(event) => privacy::of_event(json::event_line(event), event, handle),
        Item::Missed(missed) => json::lagged(*missed),
    };
    push_line(lines, &line);
}

fn bad_line(code: &'static str, message: String) -> json::BadLine {
    json::BadLine::new(code, message)
}
