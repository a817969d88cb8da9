//! `warren ctl`, `warren pub` and `warren sub`: clients of a node's control socket.
//!
//! This is a separate process with one thread and one socket, so it uses blocking I/O.

mod client;
mod cursor_file;
pub(super) mod display;
mod fleet;
mod forward;
mod input;
mod mail;
mod page;
mod pubsub;
mod requests;
mod subscriber;
pub(super) mod transfers;

pub(crate) use self::subscriber::print_room;
pub use self::{
    forward::{forward, ssh_command},
    page::page,
    pubsub::{OwnNode, publish},
    requests::{Spawn, ask as request, serve},
};
#[cfg(not(test))]
pub use crate::v0_2::ctl::subscribe;

use std::{
    env, fs, io,
    os::{fd::AsFd, unix::fs::MetadataExt},
    path::{Path, PathBuf},
    time::Duration,
};

use libp2p::{Multiaddr, PeerId};

use self::{
    client::{ControlClient, ReceivedLine},
    fleet::Addressee,
    input::InputLines,
};
use crate::{
    api::current::{Command, Earlier},
    cli::{self, CtlCommand},
    config::{self, AddressError},
    face::{
        json::{self, Reading},
        qr,
        text::one_line,
    },
    limits,
    model::{Content, Invitation, InvitationError, NameError, Nick, PeerNameError, Role, Room},
    standard_streams::{print_error, write},
};

/// Why `warren ctl` ends without success.
#[derive(Debug, thiserror::Error)]
pub enum CtlError {
    /// An argument is invalid.
    #[error("{0}")]
    Usage(String),
    /// A peer or a command did not do what it was asked for.
    #[error("{0}")]
    Failed(String),
    #[error("{0}")]
    Name(#[from] NameError),
    #[error("{0}")]
    Invitation(#[from] InvitationError),
    #[error("{0}")]
    Address(AddressError),
    #[error("'{word}' is not a peer ID ({why}); 'warren ctl peers' lists those connected")]
    Peer { word: String, why: String },
    #[error("{0}")]
    PeerName(#[from] PeerNameError),
    #[error("--undo needs the peer that is to be heard again; 'warren ctl mute' lists the muted ones")]
    NobodyToUnmute,
    #[error("no node listens at '{}' ({why}); start one with --control, or name its socket with --control or $WARREN_CONTROL (the service warren-relay has /run/warren-relay/control)", .path.display())]
    NoNode { path: PathBuf, why: io::Error },
    #[error(
        "no control socket is in the usual places; start a node, as by 'warren run --no-stdin &', or name its socket with --control or $WARREN_CONTROL (the service warren-relay has /run/warren-relay/control)"
    )]
    Nowhere,
    #[error("a node of {owner} runs here, whose control socket '{}' is not for other users; use sudo", .path.display())]
    NotAllowed { path: PathBuf, owner: String },
    #[error("the connection with the node broke: {0}")]
    Broken(io::Error),
    #[error("give one of --owner, --keeper and --revoke, or --revoke --keeper")]
    Invite,
    #[error("'{0}' is private: join it with a node that stays, by 'warren ctl join' or 'warren run --room'")]
    Private(Room),
    #[error("give one of --accept and --cancel")]
    AcceptAndCancel,
    #[error("the node has ended")]
    Gone,
    #[error("the node accepts no more clients: {0}")]
    Full(String),
    #[error("{}", .0.why)]
    Refused(RefusedCommand),
    #[error("line {line} of standard input: {why}; the lines before it were sent")]
    Line { line: usize, why: String },
    #[error("standard input or output failed: {0}")]
    Stdio(io::Error),
    #[error("the name of a room is missing: warren pub ROOM [TEXT], warren sub ROOM")]
    NoRoom,
    #[error("--{0} needs a subject after the name of the room, as in 'den/kitchen/temp'")]
    NoSubject(&'static str),
    #[error("'{0}' is a text beside --file; give one of them")]
    TwoTexts(String),
    #[error("cannot send '{path}': {why}")]
    File { path: String, why: String },
    #[error("'{0}' follows the name of the room; name one room only")]
    Word(String),
    #[error("--{option} '{value}' is not a whole number")]
    Number { option: &'static str, value: String },
    #[error("--since '{0}' is not a time, as 2h, 3d or 30m")]
    Since(String),
    #[error("cannot run a node: {0}")]
    Start(String),
    /// `has_more`: the input had not ended when its lines were counted.
    #[error("nobody else was in room '{room}' for {} s, and {}{unsent} {} not sent; --wait SECONDS waits longer",
        wait.as_secs(), if *has_more { "more than " } else { "" },
        if *unsent == 1 { "message was" } else { "messages were" })]
    Alone { room: Room, wait: Duration, unsent: usize, has_more: bool },
    #[error("{failed} lines were not sent, {sent} were")]
    Unsent { failed: usize, sent: usize },
    #[error("{received} of {count} messages came in time")]
    Few { received: usize, count: usize },
    #[error("{0} messages were dropped: the reader of this output is too slow")]
    Lagged(usize),
}

/// A refused command.
#[derive(Debug)]
pub struct RefusedCommand {
    /// A message for humans.
    why: String,
    /// The node's line, if the node refused.
    line: Option<String>,
}

impl RefusedCommand {
    /// Whether the node has refused with this error code.
    fn is(&self, code: &str) -> bool {
        let refusal = self.line.as_deref().and_then(json::read);
        refusal.is_some_and(|refusal| refusal.text("error") == code)
    }
}

impl CtlError {
    fn not_allowed(path: &Path) -> Self {
        CtlError::NotAllowed { path: path.into(), owner: owner(path) }
    }

    /// 1: the node refused, or a file failed; 2: an argument is invalid; 3: no node answers; 4: messages were sent, and did
    /// not arrive.
    pub fn code(&self) -> u8 {
        match self {
            CtlError::Usage(_) | CtlError::Invite | CtlError::AcceptAndCancel | CtlError::Private(_) => 2,
            CtlError::Name(_) | CtlError::Invitation(_) | CtlError::Address(_) | CtlError::Peer { .. } => 2,
            CtlError::NoRoom | CtlError::Word(_) | CtlError::PeerName(_) | CtlError::NobodyToUnmute => 2,
            CtlError::NoSubject(_) | CtlError::TwoTexts(_) => 2,
            CtlError::Number { .. } | CtlError::Since(_) => 2,
            CtlError::NoNode { .. }
            | CtlError::Nowhere
            | CtlError::NotAllowed { .. }
            | CtlError::Broken(_)
            | CtlError::Gone
            | CtlError::Full(_) => 3,
            CtlError::Refused(refusal) if refusal.is("undelivered") => 4,
            _ => 1,
        }
    }
}

/// A closed output is not an error.
pub fn unless_closed(result: Result<(), CtlError>) -> Result<(), CtlError> {
    match result {
        Err(CtlError::Stdio(e)) if e.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        result => result,
    }
}

/// Runs a command.
///
/// # Errors
/// See [`CtlError`].
pub fn run(args: cli::Ctl) -> Result<(), CtlError> {
    let (json, node) = (args.json, Addressee::new(&args)?);
    let command = match args.command {
        CtlCommand::Overview(_) => return overview(&mut node.connect()?, json),
        CtlCommand::Status(_) => Command::Status,
        CtlCommand::Peers(_) => Command::Peers,
        CtlCommand::Rooms(_) => Command::Rooms,
        CtlCommand::History(args) => {
            let count = args.count.map(|count| pubsub::number("count", &count)).transpose()?;
            let limit = count.unwrap_or(limits::HISTORY_SHOWN);
            let room = args.room.map(|room| room.parse()).transpose()?;
            Command::History { room, before: None, limit, wanted: Earlier::Conversation }
        }
        CtlCommand::Files(args) => transfers::command(&args)?,
        CtlCommand::SendFile(args) => return transfers::send(&args, &node, json),
        CtlCommand::Nat(_) => Command::Nat,
        CtlCommand::Reload(_) => Command::Reload,
        CtlCommand::Quit(_) => Command::Quit,
        CtlCommand::Join(args) if Invitation::is_meant(&args.room) => Command::Accept(args.room.parse()?),
        CtlCommand::Join(args) => Command::Join(args.room.parse()?),
        CtlCommand::Remove(args) => {
            let room = args.room.map(|room| room.parse()).transpose()?;
            Command::Remove { room, peer: args.peer.parse()? }
        }
        CtlCommand::Leave(args) => Command::Leave(args.room.parse()?),
        CtlCommand::Nick(args) => Command::Nick(args.nick.parse::<Nick>()?),
        CtlCommand::Connect(args) => Command::Connect(address(args.addr)?),
        CtlCommand::Disconnect(args) => Command::Disconnect(peer(args.peer)?),
        CtlCommand::Mute(args) => match (args.peer, args.undo) {
            (Some(peer), false) => Command::Mute(peer.parse()?),
            (Some(peer), true) => Command::Unmute(peer.parse()?),
            (None, false) => Command::Muted,
            (None, true) => return Err(CtlError::NobodyToUnmute),
        },
        CtlCommand::Send(args) => return send(args, || node.connect(), json),
        CtlCommand::Msg(args) => return mail::send(args, &node, json),
        CtlCommand::Inbox(args) => return mail::inbox(args, &node, json),
        CtlCommand::Listen(args) => return listen(args, || node.connect(), json),
    };
    if node.is_all() {
        return node.ask_all(&command, json);
    }
    ask(&mut node.connect()?, &command, json)
}

/// Gives one command, and prints the answer.
fn ask(client: &mut ControlClient, command: &Command, json: bool) -> Result<(), CtlError> {
    let answer = client.ask(command);
    if let Command::Join(_) = command {
        // A warning about the room comes behind the answer, and before the next one. Without it the room is joined, too.
        let _ = client.ask(&Command::WhoAmI);
    }
    if json {
        return print_json(answer);
    }
    // With --peer, another machine has written it.
    display::answer(command, &answer?.value, is_terminal())
        .split('\n')
        .try_for_each(|line| print(&one_line(line)))
}

/// Prints an invitation to a room, at a terminal with a QR code.
///
/// # Errors
/// See [`CtlError`].
pub fn invite(args: cli::Invite) -> Result<(), CtlError> {
    let room = args.room.map(|room| room.parse()).transpose()?;
    let mut client = connect(args.control)?;
    let given = [args.owner, args.keeper, args.revoke, args.private];
    let role = match given {
        [false, false, false, is_private] => is_private.then_some(Role::Member),
        [true, false, false, _] => Some(Role::Owner),
        [false, true, false, _] => Some(Role::Keeper),
        [false, keepers, true, false] => {
            return ask(&mut client, &Command::Revoke { room, keepers }, false);
        }
        _ => return Err(CtlError::Invite),
    };
    let answer = client.ask(&Command::Invite { room, role })?;
    let line = answer.value.text("invitation");
    if is_terminal()
        && let Some(code) = qr::code(line)
    {
        print(&code)?;
    }
    print(line)
}

/// The advice of a node that runs on this machine, if there is one that this user may ask.
pub fn advice() -> Option<String> {
    let status = connect(None).ok()?.ask(&Command::Status).ok()?.value;
    Some(status.text("advice").to_owned()).filter(|advice| !advice.is_empty())
}

/// One process and one connection for what a page shows every few seconds.
fn overview(client: &mut ControlClient, json: bool) -> Result<(), CtlError> {
    ask(client, &Command::Status, json)?;
    for command in [Command::Rooms, Command::Peers, Command::Nat] {
        if !json {
            print("")?;
        }
        ask(client, &command, json)?;
    }
    Ok(())
}

fn address(word: String) -> Result<Multiaddr, CtlError> {
    word.parse().map_err(|e| CtlError::Address(AddressError::new(&word, &e)))
}

fn peer(word: String) -> Result<PeerId, CtlError> {
    word.parse().map_err(|e| CtlError::Peer { word, why: format!("{e}") })
}

/// Connects with the node at the given path, or else with the first one that runs.
fn connect(word: Option<String>) -> Result<ControlClient, CtlError> {
    let mut error = None;
    for path in existing_sockets(word)? {
        match ControlClient::connect(path) {
            Ok(client) => return Ok(client),
            // A node that was killed leaves its socket behind.
            Err(e) => error = error.or(Some(e)),
        }
    }
    Err(error.unwrap_or(CtlError::Nowhere))
}

/// The given path, or else all default paths that exist.
fn existing_sockets(word: Option<String>) -> Result<Vec<PathBuf>, CtlError> {
    let of = |name: &str| env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    if let Some(path) = word.map(PathBuf::from).or_else(|| of("WARREN_CONTROL")) {
        return Ok(vec![path]);
    }
    let mut found = Vec::new();
    for dir in config::control_dirs() {
        let path = dir.join("control");
        match fs::symlink_metadata(&path) {
            Ok(_) => found.push(path),
            Err(e) if e.kind() == io::ErrorKind::PermissionDenied && found.is_empty() => {
                return Err(CtlError::not_allowed(&path));
            }
            Err(_) => {}
        }
    }
    Ok(found)
}

/// The user that a socket belongs to, or the first directory above it that can be seen, by name if it has one.
fn owner(path: &Path) -> String {
    let Some(file) = path.ancestors().find_map(|path| fs::metadata(path).ok()) else {
        return "another user".into();
    };
    let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let is_owner = |line: &&str| line.split(':').nth(2).and_then(|id| id.parse().ok()) == Some(file.uid());
    let name = users.lines().find(is_owner).and_then(|line| line.split(':').next());
    name.map_or_else(|| format!("user {}", file.uid()), |name| format!("user '{name}'"))
}

/// Sends the given words, or each non-empty line of standard input, each after the node has accepted the last one.
fn send(
    args: cli::CtlSend,
    connect: impl FnOnce() -> Result<ControlClient, CtlError>,
    json: bool,
) -> Result<(), CtlError> {
    let room: Option<Room> = args.room.map(|room| room.parse()).transpose()?;
    let command = |text| Command::Send { room: room.clone(), content: Content::Text(text) };
    let mut client = connect()?;
    if !args.text.is_empty() {
        let answer = client.ask(&command(args.text.join(" ")));
        return if json { print_json(answer) } else { answer.map(drop) };
    }
    let mut lines = InputLines::new()?;
    while let Some(text) = lines.next() {
        let answer = client.ask(&command(text?));
        let printed = if json { print_json(answer) } else { answer.map(drop) };
        match printed {
            Err(CtlError::Refused(refusal)) => {
                return Err(CtlError::Line { line: lines.number, why: refusal.why });
            }
            printed => printed?,
        }
    }
    Ok(())
}

/// Prints received messages until the node ends or the output is closed.
fn listen(
    args: cli::CtlListen,
    connect: impl FnOnce() -> Result<ControlClient, CtlError>,
    json: bool,
) -> Result<(), CtlError> {
    let rooms: Vec<Room> = args.room.iter().map(|room| room.parse()).collect::<Result<_, _>>()?;
    let mut client = connect()?;
    client.ask(&Command::Listen { own: false, live: None })?;
    let status = client.ask(&Command::WhoAmI)?.value;
    let joined = status.texts("rooms");
    if let Some(room) = rooms.iter().find(|room| !joined.contains(&room.as_str())) {
        let why = format!("not in room '{room}'; join it first");
        return Err(CtlError::Refused(RefusedCommand { why, line: None }));
    }
    let is_terminal = is_terminal();
    loop {
        let ReceivedLine { line, value } = match client.next_event(io::stdout().as_fd(), None)? {
            Some(received) => received,
            None => return Ok(()),
        };
        let is_wanted = rooms.is_empty() || rooms.iter().any(|room| room.as_str() == value.text("room"));
        match value.text("event") {
            "said" if !args.own => {}
            // `warren ctl history` lists it.
            "message" if value.has("history") => {}
            "message" | "said" if is_wanted => match (json, args.names || is_terminal) {
                (true, _) => print(&line)?,
                (false, true) => print(&display::message(&value, is_terminal))?,
                (false, false) => print(&one_line(value.text("text")))?,
            },
            "gap" if is_wanted && json => print(&line)?,
            "gap" if is_wanted => print_error(&display::gap(&value)),
            "lagged" if json => print(&line)?,
            "lagged" => {
                let missed = value.number("missed").unwrap_or_default();
                print_error(&format!("{missed} events were dropped: the reader of this output is too slow"));
            }
            "stopped" => return Ok(()),
            _ => {}
        }
    }
}

/// Prints the node's line, even if it is a refusal.
fn print_json(answer: Result<ReceivedLine, CtlError>) -> Result<(), CtlError> {
    if let Ok(ReceivedLine { line, .. }) | Err(CtlError::Refused(RefusedCommand { line: Some(line), .. })) =
        &answer
    {
        print(line)?;
    }
    answer.map(drop)
}

/// Whether a person reads the output.
fn is_terminal() -> bool {
    rustix::termios::isatty(io::stdout().as_fd())
}

fn print(text: &str) -> Result<(), CtlError> {
    write(format!("{text}\n")).map_err(CtlError::Stdio)
}
