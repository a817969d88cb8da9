//! `warren pub` and `warren sub`: messages of one room, one per line, through a running node or one in this process.

use std::{
    fs::File,
    io::{self, Read as _},
    os::{fd::AsFd, unix::net::UnixStream},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use libp2p::Multiaddr;
use tinyjson::JsonValue;

use super::{
    CtlError, InputLines, address,
    client::{ControlClient, ReceivedLine},
    display, existing_sockets, print, print_json,
};
use crate::{
    api::current::{Command, Earlier},
    base64,
    cli::{Publish, Subscribe},
    config,
    face::{json::Reading, local_time, text::one_line},
    limits,
    rooms::{Content, Data, Invitation, Pattern, Room, Subject},
    standard_streams::{print_error, write},
};

/// The node that a command needs if none runs.
#[derive(Debug)]
pub struct OwnNode {
    pub bootstrap: Vec<Multiaddr>,
    /// Its key file; otherwise it has a temporary key.
    pub identity: Option<String>,
    /// It has the key in the user's state directory instead.
    pub is_user: bool,
}

/// Starts a node, and returns the client's end of a control connection with it.
pub(super) type Start = fn(OwnNode) -> Result<UnixStream, String>;

/// Sends the given text, or each line of standard input.
///
/// # Errors
/// The first line that could not be sent; with `--keep-going`, that there were some.
pub fn publish(args: Publish, start: Start) -> Result<(), CtlError> {
    let Target { room, path, words, addrs } = target(args.room, args.words)?;
    let subject = path.map(|path| path.parse()).transpose()?;
    if args.retain && subject.is_none() {
        return Err(CtlError::NoSubject("retain"));
    }
    let file = args.file.map(|path| read(path, words.first(), subject.is_some())).transpose()?;
    let own = OwnNode { is_user: false, bootstrap: peers(args.bootstrap, addrs)?, identity: args.identity };
    let wait = seconds("wait", args.wait.as_deref())?.unwrap_or(limits::PUBLISH_WAIT);
    let (mut client, is_own) = open(args.control, own, start)?;
    client.ask(&Command::Visit(room.clone()))?;
    let is_retained = args.retain;
    let mut publisher = Publisher { client, room, subject, is_retained, wait, is_json: args.json, sent: 0 };
    let result = match file {
        Some(bytes) => publisher.send(bytes),
        None if words.is_empty() => publisher.send_lines(args.keep_going),
        None => publisher.send(words.join(" ").into()),
    };
    if is_own {
        end(publisher.client);
    }
    result
}

/// Ends the node of this process, which says goodbye. It may have ended already.
fn end(mut client: ControlClient) {
    let _ = client.ask(&Command::Quit);
}

struct Publisher {
    client: ControlClient,
    room: Room,
    /// What it sends is data for programs.
    subject: Option<Subject>,
    is_retained: bool,
    /// How long to wait for a first peer.
    wait: Duration,
    is_json: bool,
    sent: usize,
}

impl Publisher {
    fn send_lines(&mut self, keeps_going: bool) -> Result<(), CtlError> {
        let mut lines = InputLines::new()?;
        let mut failed = 0;
        while let Some(text) = lines.next() {
            let line = lines.number;
            let sent = text.and_then(|text| self.send(text.into())).map_err(|e| match e {
                CtlError::Refused(refusal) => CtlError::Line { line, why: refusal.why },
                e => e,
            });
            match sent {
                Ok(()) => {}
                Err(CtlError::Alone { room, wait, .. }) => {
                    let (rest, has_more) = lines.count_rest();
                    return Err(CtlError::Alone { room, wait, unsent: 1 + rest, has_more });
                }
                Err(e @ CtlError::Line { .. }) if keeps_going => {
                    print_error(&e.to_string());
                    failed += 1;
                }
                Err(e) => return Err(e),
            }
        }
        if failed > 0 { Err(CtlError::Unsent { failed, sent: self.sent }) } else { Ok(()) }
    }

    /// Sends a text, or data, as soon as there is a receiver.
    fn send(&mut self, bytes: Vec<u8>) -> Result<(), CtlError> {
        let content = match self.subject.clone() {
            Some(subject) => Content::Data(Data::new(subject, bytes, self.is_retained)),
            None => Content::Text(String::from_utf8_lossy(&bytes).into_owned()),
        };
        let command = Command::Send { room: Some(self.room.clone()), content };
        let give_up = Instant::now() + self.wait;
        loop {
            let answer = self.client.ask(&command);
            let is_alone = matches!(&answer, Err(CtlError::Refused(refusal)) if refusal.is_alone());
            if is_alone && Instant::now() < give_up {
                std::thread::sleep(limits::PUBLISH_RETRY);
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
            self.sent += usize::from(answer.is_ok());
            return if self.is_json { print_json(answer) } else { answer.map(drop) };
        }
    }
}

/// Prints the messages of a room.
///
/// # Errors
/// Fewer messages than asked for came in time, or the node has ended.
pub fn subscribe(args: Subscribe, start: Start) -> Result<(), CtlError> {
    let Target { room, path, words, addrs } = target(args.room, args.words)?;
    if let Some(word) = words.first() {
        return Err(CtlError::Word(word.clone()));
    }
    let pattern: Option<Pattern> = path.map(|path| path.parse()).transpose()?;
    if args.last && pattern.is_none() {
        return Err(CtlError::NoSubject("last"));
    }
    let own = OwnNode { is_user: false, bootstrap: peers(args.bootstrap, addrs)?, identity: args.identity };
    let count = args.count.as_deref().map(|value| number("count", value)).transpose()?;
    let deadline = seconds("timeout", args.timeout.as_deref())?.map(|timeout| Instant::now() + timeout);
    let (mut client, is_own) = open(args.control, own, start)?;
    let since = args.since.map(|value| config::time(&value).ok_or(CtlError::Since(value))).transpose()?;
    let is_terminal = super::is_terminal();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let mut printer = Printer {
        room,
        pattern,
        has_last: args.last,
        has_names: args.names || is_terminal,
        is_json: args.json,
        is_terminal,
        since: now.saturating_sub(since.unwrap_or_default()).as_millis() as f64,
        has_since: since.is_some(),
        is_raw: args.raw,
        earlier: Vec::new(),
        printed: 0,
    };
    let result = printer.print_messages(&mut client, count, deadline);
    match (is_own, result) {
        // A signal ended the node, and it said goodbye.
        (true, Err(CtlError::Gone)) => Ok(()),
        (true, result) => {
            end(client);
            result
        }
        (false, result) => result,
    }
}

/// Prints messages, one per line.
struct Printer {
    room: Room,
    /// Data under these subjects; otherwise texts.
    pattern: Option<Pattern>,
    /// Retained messages are printed, however old.
    has_last: bool,
    has_names: bool,
    is_json: bool,
    /// Messages have their times, and say whether the room is private.
    is_terminal: bool,
    /// Messages from before are printed from this time on, in milliseconds since 1970: what a dead connection took along comes as
    /// such, too.
    since: f64,
    has_since: bool,
    /// Only the bytes are printed, without line ends.
    is_raw: bool,
    /// The IDs of those that were printed.
    earlier: Vec<String>,
    printed: usize,
}

impl Printer {
    /// Prints `count` messages, or all until the deadline.
    fn print_messages(
        &mut self,
        client: &mut ControlClient,
        count: Option<usize>,
        deadline: Option<Instant>,
    ) -> Result<(), CtlError> {
        client.ask(&Command::Listen { own: false, live: Some(false) })?;
        client.ask(&Command::Visit(self.room.clone()))?;
        let last = self.pattern.clone().filter(|_| self.has_last).map(Earlier::Last);
        let since = || self.pattern.clone().map_or(Earlier::Conversation, Earlier::Data);
        let since = self.has_since.then(since);
        for wanted in last.into_iter().chain(since) {
            let (room, limit) = (Some(self.room.clone()), limits::HISTORY_SHOWN_MOST);
            let answer = client.ask(&Command::History { room, before: None, limit, wanted })?;
            let mut messages = answer.value.list("messages").iter();
            messages.try_for_each(|message| self.print_earlier(message, count))?;
        }
        let output = io::stdout();
        while count.is_none_or(|count| self.printed < count) {
            let Some(received) = client.next_event(output.as_fd(), deadline)? else {
                return match (deadline.filter(|deadline| *deadline <= Instant::now()), count) {
                    (Some(_), Some(count)) => Err(CtlError::Few { received: self.printed, count }),
                    _ => Ok(()),
                };
            };
            let value = &received.value;
            match value.text("event") {
                "message" | "data" if value.has("history") => self.print_earlier(value, count)?,
                "message" | "said" | "data" if self.is_wanted(value) => self.print(&received)?,
                "lagged" => {
                    return Err(CtlError::Lagged(value.number("missed").unwrap_or_default() as usize));
                }
                "stopped" => return Err(CtlError::Gone),
                _ => {}
            }
        }
        Ok(())
    }

    /// Whether it belongs to what is subscribed to, and was not printed.
    fn is_wanted(&self, message: &JsonValue) -> bool {
        let is_selected = match &self.pattern {
            None => !message.has("subject"),
            Some(pattern) => message.has("subject") && pattern.matches(message.text("subject")),
        };
        let is_printed = || self.earlier.iter().any(|id| id == message.text("messageId"));
        is_selected && message.text("room") == self.room.as_str() && !is_printed()
    }

    fn print(&mut self, ReceivedLine { line, value }: &ReceivedLine) -> Result<(), CtlError> {
        self.print_message(value, line, || local_time::stamp(SystemTime::now()))
    }

    /// Prints a message from before, if that is wanted, and once.
    fn print_earlier(&mut self, message: &JsonValue, count: Option<usize>) -> Result<(), CtlError> {
        let time = message.number("timeMs").unwrap_or_default();
        let is_young = time >= self.since;
        let is_enough = count.is_some_and(|count| self.printed >= count);
        let is_last = self.has_last && message.has("retain");
        if is_enough || !self.is_wanted(message) || !(is_young || is_last) {
            return Ok(());
        }
        self.earlier.push(message.text("messageId").to_owned());
        let line = message.stringify().unwrap_or_default();
        self.print_message(message, &line, || local_time::date(time as u64))
    }

    fn print_message(
        &mut self,
        message: &JsonValue,
        line: &str,
        time: impl FnOnce() -> String,
    ) -> Result<(), CtlError> {
        self.printed += 1;
        if self.is_raw {
            let bytes = base64::decode(message.text("bytes")).filter(|_| message.has("bytes"));
            let bytes = bytes.as_deref().unwrap_or(message.text("text").as_bytes());
            return write(bytes).map_err(CtlError::Stdio);
        }
        match (self.is_json, self.has_names) {
            (true, _) => print(line),
            (false, true) => {
                let time = if self.is_terminal { time() } else { String::new() };
                print(&(time + &one_line(&display::message(message, self.is_terminal))))
            }
            (false, false) => print(&one_line(display::words(message))),
        }
    }
}

/// What the command line names.
struct Target {
    room: Room,
    /// What follows a slash behind the room: a subject, or a pattern of them.
    path: Option<String>,
    /// What follows that.
    words: Vec<String>,
    /// Members that an invitation names.
    addrs: Vec<Multiaddr>,
}

fn target(named: Option<String>, words: Vec<String>) -> Result<Target, CtlError> {
    if let Some(room) = named {
        return Ok(Target { room: room.parse()?, path: None, words, addrs: Vec::new() });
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
    Ok(Target { room: room.parse()?, path, words: words.collect(), addrs: Vec::new() })
}

/// What is in a file, if it fits into a message. `is_data`: it need not be text.
fn read(path: String, text: Option<&String>, is_data: bool) -> Result<Vec<u8>, CtlError> {
    if let Some(text) = text {
        return Err(CtlError::TwoTexts(text.clone()));
    }
    let (mut bytes, most) = (Vec::new(), limits::TEXT_BYTES);
    let result = File::open(&path).and_then(|file| file.take(most as u64 + 1).read_to_end(&mut bytes));
    let why = match result {
        Err(e) => e.to_string(),
        Ok(_) if bytes.len() > most => format!("at most {most} bytes fit in a message"),
        Ok(_) if !is_data && std::str::from_utf8(&bytes).is_err() => {
            "it is no text; name a subject, as in 'den/photo'".into()
        }
        Ok(_) => return Ok(bytes),
    };
    Err(CtlError::File { path, why })
}

/// The given peers, and those of an invitation.
fn peers(words: Vec<String>, addrs: Vec<Multiaddr>) -> Result<Vec<Multiaddr>, CtlError> {
    words.into_iter().map(address).chain(addrs.into_iter().map(Ok)).collect()
}

/// A connection with the node that runs, or else with one of this process, and whether it is that.
pub(super) fn open(
    control: Option<String>,
    own: OwnNode,
    start: Start,
) -> Result<(ControlClient, bool), CtlError> {
    if own.identity.is_none() {
        let is_named = control.is_some();
        for path in existing_sockets(control)? {
            match ControlClient::connect(path) {
                Ok(mut client) => {
                    for peer in &own.bootstrap {
                        client.ask(&Command::Connect(peer.clone()))?;
                    }
                    return Ok((client, false));
                }
                Err(e) if is_named => return Err(e),
                // A dead node left it.
                Err(_) => {}
            }
        }
    }
    let stream = start(own).map_err(CtlError::Start)?;
    Ok((ControlClient::new(stream), true))
}

fn seconds(option: &'static str, value: Option<&str>) -> Result<Option<Duration>, CtlError> {
    Ok(value
        .map(|value| number(option, value))
        .transpose()?
        .map(|seconds| Duration::from_secs(seconds as u64)))
}

pub(super) fn number(option: &'static str, value: &str) -> Result<usize, CtlError> {
    // More than enough, and no time overflows.
    let number = value.parse().ok().filter(|number| *number <= i32::MAX as usize);
    number.ok_or_else(|| CtlError::Number { option, value: value.into() })
}
