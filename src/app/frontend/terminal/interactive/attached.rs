//! The client side of a terminal that has attached to a running node over the control socket.
//!
//! It only edits lines and shows texts. The module `host` does the rest inside the node, and documents the
//! protocol. While the node is stopped, typed lines wait here.

use std::{
    collections::VecDeque, env, io, net::Shutdown, os::unix::net::UnixStream, path::PathBuf, time::Duration,
};

use libp2p::PeerId;
use smol::future;
use tinyjson::JsonValue;
use warren_base::{delay::Delay, files::os_text, timeout::timeout};
use warren_engine::api::{Command, Refusal};
use warren_model::limits::TEXT_BYTES;
use warren_rooms::RoomError;

use super::{
    screen::{Screen, Typed},
    terminal::Terminal,
    words::Completions,
};
use crate::app::{
    frontend::{
        commands::chat,
        json::{self, Object, Reading, value::string},
        limits,
        stdio::{Line, Lines, Output},
        terminal::wants_colour,
        text::printable,
    },
    signals::Signals,
};

/// Interval between attempts to reconnect to a stopped node. It is short, so that a restart seems immediate.
const ATTACH_RETRY: Duration = Duration::from_millis(250);

/// Maximum number of typed lines that are sent to the node but not yet handled. That is enough for a pasted
/// email with an invitation, and half of what the socket's buffer holds.
const MAX_LINES_IN_FLIGHT: usize = 128;

/// How long to wait for an answer of the node. A node that is starting opens its history first.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// A terminal that is attached to a node in another process.
pub(crate) struct Attached {
    /// The paths at which the node may listen.
    sockets: Vec<PathBuf>,
    peer: PeerId,
    node: Connection,
    /// Typed lines that the node has not handled yet, the oldest first.
    unhandled_lines: VecDeque<String>,
    /// The node's latest update of the prompt and the completions.
    prompt_state: JsonValue,
    /// Whether the user has ended the input.
    is_ending: bool,
}

enum Connection {
    Linked(Box<Link>),
    /// The node has stopped. The future completes when it is back.
    Lost(future::BoxedLocal<io::Result<Link>>),
}

/// An open connection to the node.
struct Link {
    socket: UnixStream,
    input: Lines,
    output: Output,
    /// How many of the lines in [`Attached::unhandled_lines`] have been sent.
    sent_lines: usize,
    /// How many lines the node has handled on this connection.
    handled_lines: usize,
    /// The parts of a long text that have arrived so far.
    partial_text: String,
}

/// An input of the main loop.
enum Input {
    Keys(Vec<u8>),
    /// A line from the node, or `None` if the node has stopped.
    Node(Option<JsonValue>),
    /// The node is running again.
    Reconnected(Box<Link>),
}

impl Attached {
    /// Attaches to the node with this peer ID, if it listens at one of the sockets. `rooms` has the names or
    /// invitations of rooms to join.
    pub(crate) async fn find(
        sockets: Vec<PathBuf>,
        peer: PeerId,
        rooms: &[String],
    ) -> io::Result<Option<Self>> {
        let hello = hello().array("join", rooms.iter().map(|room| string(room)));
        Ok(Link::open(&sockets, peer, &hello).await?.map(|link| {
            let node = Connection::Linked(Box::new(link));
            Attached {
                sockets,
                peer,
                node,
                unhandled_lines: VecDeque::new(),
                prompt_state: JsonValue::Null,
                is_ending: false,
            }
        }))
    }

    /// Runs the chat until the user quits. `history` is the file of typed lines.
    pub(crate) async fn run(mut self, history: Option<PathBuf>) -> io::Result<()> {
        // With `true`, SIGHUP stops the chat, too.
        let signals = Signals::stop(true)?;
        let mut screen = Screen::new(Terminal::open()?, Output::stdout()?, history);
        screen.draw("* attached to your running node; /quit leaves it running").await?;
        let stop = async {
            signals.next().await;
            Ok(())
        };
        let result = future::or(stop, self.chat(&mut screen)).await;
        let unsent = self.unhandled_lines.range(self.sent_line_count()..);
        let is_complete = unsent.len() == 0;
        for line in unsent {
            screen.draw(&format!("! not sent: {}", printable(line))).await?;
        }
        result?;
        if is_complete {
            Ok(())
        } else {
            Err(io::Error::other("the node has not got these lines; type them again when it runs"))
        }
    }

    /// Returns how many of the unhandled lines have been sent on the current connection.
    fn sent_line_count(&self) -> usize {
        match &self.node {
            Connection::Linked(link) => link.sent_lines,
            Connection::Lost(_) => 0,
        }
    }

    async fn chat(&mut self, screen: &mut Screen) -> io::Result<()> {
        let mut keyboard = Lines::stdin()?;
        // After the end of the input, keep going until the node confirms the end, or has stopped.
        while !self.is_ending || matches!(self.node, Connection::Linked(_)) {
            // Accept no input before the prompt shows which room it goes to.
            let takes_keys = !self.is_ending && self.prompt_state.has("prompt");
            let keys = async {
                if takes_keys { keyboard.bytes().await.map(Input::Keys) } else { future::pending().await }
            };
            let node = async {
                match &mut self.node {
                    Connection::Linked(link) => Ok(Input::Node(link.receive().await)),
                    Connection::Lost(reconnecting) => {
                        reconnecting.await.map(|link| Input::Reconnected(Box::new(link)))
                    }
                }
            };
            match future::race(node, keys).await? {
                Input::Keys(bytes) => self.on_keys(&bytes, screen).await?,
                Input::Node(Some(line)) if line.has("end") => break,
                Input::Node(Some(line)) => self.on_line(line, screen).await?,
                Input::Node(None) => self.on_lost(screen).await?,
                Input::Reconnected(link) => {
                    self.node = Connection::Linked(link);
                    screen.draw("* the node is back").await?;
                }
            }
            self.send_messages().await;
        }
        Ok(())
    }

    async fn on_keys(&mut self, bytes: &[u8], screen: &mut Screen) -> io::Result<()> {
        let [rooms, nicks] = ["rooms", "nicks"]
            .map(|name| self.prompt_state.texts(name).into_iter().map(String::from).collect());
        let words = Completions { rooms, nicks };
        self.is_ending = bytes.is_empty();
        screen.push(bytes)?;
        while !self.is_ending
            && let Some(typed) = screen.handle_keys(&words).await?
        {
            match typed {
                Typed::Line(line) if Object::new().text("line", &line).line().len() > limits::LINE_BYTES => {
                    screen.draw(&format!("! {}", Refusal::from(RoomError::TooLong(line.len())))).await?;
                }
                Typed::Line(line) if !is_quit(&line) => self.unhandled_lines.push_back(line),
                _ => self.is_ending = true,
            }
        }
        if let (Connection::Linked(link), Some(name)) = (&self.node, screen.addressee()) {
            link.send(Object::new().text("typing", name)).await;
        }
        Ok(())
    }

    /// Handles a JSON line from the node. `text` is a text to show, or with `more` a part of one. `keep` is a
    /// typed line to save in the history file, `done` the number of lines that the node has handled, and
    /// `forget` the text of an edited or deleted message, to remove from the editor's history.
    async fn on_line(&mut self, line: JsonValue, screen: &mut Screen) -> io::Result<()> {
        let Connection::Linked(link) = &mut self.node else { return Ok(()) };
        link.partial_text += line.text("text");
        screen.history.append(line.text("keep"));
        if let Some(handled_lines) = line.number("done") {
            let count = (handled_lines as usize).saturating_sub(link.handled_lines).min(link.sent_lines);
            self.unhandled_lines.drain(..count);
            link.sent_lines -= count;
            link.handled_lines += count;
        } else if line.has("forget") {
            screen.forget(line.text("forget"));
        } else if line.has("prompt") {
            screen.status = line.text("status").into();
            screen.prompt = line.text("prompt").into();
            self.prompt_state = line;
            screen.draw("").await?;
        } else if line.has("text") && !line.has("more") {
            screen.draw(&std::mem::take(&mut link.partial_text)).await?;
        }
        Ok(())
    }

    /// Starts reconnecting after the node has stopped. Lines that the node may have received are not sent
    /// again.
    async fn on_lost(&mut self, screen: &mut Screen) -> io::Result<()> {
        if !self.prompt_state.has("prompt") {
            return Err(io::Error::other("the node has just stopped; try again"));
        }
        let sockets = self.sockets.clone();
        let peer = self.peer;
        let hello = hello()
            .text("room", self.prompt_state.text("room"))
            .flag_if("private", self.prompt_state.has("private"));
        let reconnecting = Box::pin(async move {
            loop {
                Delay::new(ATTACH_RETRY).await;
                if let Some(link) = Link::open(&sockets, peer, &hello).await? {
                    return Ok(link);
                }
            }
        });
        screen.status = "[node stopped] ".into();
        // If sent lines are unconfirmed, drop the unsent ones behind them, too. A sent line may be a `/join`
        // that never ran, and the later lines would then go to the previous room.
        let has_unconfirmed_lines = self.sent_line_count() > 0;
        self.node = Connection::Lost(reconnecting);
        if has_unconfirmed_lines {
            for line in self.unhandled_lines.drain(..) {
                screen
                    .draw(&format!("! not confirmed, so look in /outbox and /history: {}", printable(&line)))
                    .await?;
            }
        }
        screen.draw("! the node has stopped; what you type waits in this terminal until it is back").await
    }

    /// Sends the waiting lines, but no more than the socket's buffer holds. A write that blocks could
    /// deadlock, since the node may itself be waiting for this terminal to read.
    async fn send_messages(&mut self) {
        let Connection::Linked(link) = &mut self.node else { return };
        while let Some(line) = self.unhandled_lines.get(link.sent_lines) {
            let bytes: usize = self.unhandled_lines.range(..link.sent_lines).map(String::len).sum();
            if link.sent_lines >= MAX_LINES_IN_FLIGHT || bytes >= TEXT_BYTES {
                return;
            }
            if !link.send(Object::new().text("line", line)).await {
                return;
            }
            link.sent_lines += 1;
        }
        if self.is_ending {
            // It may be shut already.
            let _ = link.socket.shutdown(Shutdown::Write);
        }
    }
}

impl Link {
    /// Connects to the node and sends `hello`. Returns `None` if no socket leads to this peer.
    async fn open(sockets: &[PathBuf], peer: PeerId, hello: &Object) -> io::Result<Option<Self>> {
        for socket in sockets.iter().filter_map(|path| UnixStream::connect(path).ok()) {
            socket.set_nonblocking(true)?;
            let input = Lines::new(socket.try_clone()?.into());
            let output = Output::non_blocking(socket.try_clone()?.into());
            let mut link =
                Link { socket, input, output, sent_lines: 0, handled_lines: 0, partial_text: String::new() };
            let me = link.ask(Object::command("whoami").number("id", 0)).await;
            if me.is_some_and(|me| me.text("peerId") == peer.to_base58())
                && let Some(answer) = link.ask(hello.clone()).await
            {
                return match answer.text("error") {
                    "" => Ok(Some(link)),
                    "closed" | "too_many_clients" => Err(io::Error::other(answer.text("message"))),
                    _ => Err(io::Error::new(
                        io::ErrorKind::Unsupported,
                        "the running node is an older or smaller warren, to which no terminal can attach; restart it with this one",
                    )),
                };
            }
        }
        Ok(None)
    }

    /// Sends a command and returns its answer. Events that arrive before the answer are dropped.
    async fn ask(&mut self, command: Object) -> Option<JsonValue> {
        self.send(command).await;
        let answer = async {
            loop {
                let line = self.receive().await?;
                // The error `trouble` is an event about the node, and does not answer a command.
                let is_refusal = line.has("error") && line.text("error") != "trouble";
                if line.has("id") || is_refusal {
                    return Some(line);
                }
            }
        };
        timeout(ANSWER_TIMEOUT, answer).await?
    }

    /// Sends a line. Returns `false` if the node has stopped, which [`Self::receive`] then notices.
    async fn send(&self, object: Object) -> bool {
        self.output.write_all((object.line() + "\n").as_bytes()).await.is_ok()
    }

    /// Returns the next line, which is `Null` if it is invalid. Returns `None` if the node has stopped.
    async fn receive(&mut self) -> Option<JsonValue> {
        let Line::Text(line) = self.input.next().await.ok()?? else { return Some(JsonValue::Null) };
        Some(json::read(&line).unwrap_or(JsonValue::Null))
    }
}

/// Starts the request that upgrades a control connection to a chat.
fn hello() -> Object {
    // A working directory that was removed has no path. Its link in `/proc` is sent instead, so that the node
    // fails to open relative paths, as it should.
    let dir =
        env::current_dir().map_or_else(|_| format!("/proc/{}/cwd", std::process::id()), os_text::encode);
    Object::new().text("upgrade", "chat").text("dir", &dir).flag_if("colour", wants_colour())
}

/// Whether a line is `/quit`. It is handled here, since it has to work while the node is stopped.
fn is_quit(line: &str) -> bool {
    let user_command = line.trim_end().strip_prefix('/').and_then(|line| chat::parse(line, None).ok());
    user_command.is_some_and(|user_command| matches!(user_command.command, Command::Quit))
}
