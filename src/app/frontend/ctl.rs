//! The subcommands that are clients of a node's control socket: `warren ctl`, `pub`, `sub`, `up` and others.
//!
//! A client is a short-lived process that mostly talks over one socket, so it uses blocking I/O. `sockets`
//! finds the node, `client` speaks its JSON protocol, and most other submodules implement a subcommand. This
//! file has their error type, their output helpers, and `warren invite`.

pub(super) mod any;
mod ask;
pub(super) mod client;
mod contacts;
pub(super) mod cursor_file;
pub(super) mod escape;
mod export;
mod filter_hints;
mod fleet;
pub(super) mod forward;
mod input;
mod job;
mod large;
pub(crate) mod limits;
mod listing;
mod mail;
mod mainline;
mod orders;
mod outcome;
mod own_node;
mod page;
mod pairing;
mod ping;
pub(super) mod pubsub;
mod recovery;
mod requests;
mod rollout;
mod room_guard;
mod saved_forwards;
mod send;
mod service;
mod session;
pub(crate) mod sockets;
mod subscriber;
mod transfers;
mod up;
mod version;
mod wake;

use std::{
    fs, io,
    os::{fd::AsFd, unix::fs::MetadataExt},
    path::{Path, PathBuf},
    time::Duration,
};

use libp2p::Multiaddr;
use tinyjson::JsonValue;
use warren_engine::settings::AddressError;
use warren_model::{
    InvitationError, NameError, PeerNameError, Role, Room, error_stream::print_error, features,
    invitation::terms::Terms, roster_name::RosterName, spelling,
};
use warren_runner::User;

pub(crate) use self::{
    ask::ask_peer,
    forward::{forward_port, ssh_arguments},
    orders::run as run_command,
    own_node::OwnNode,
    page::print_page,
    pairing::{pair_own_node, pair_running_node},
    pubsub::send_to_room,
    requests::answer_requests,
    saved_forwards::manage_forwards,
    subscriber::print_room,
    up::{
        down,
        maintenance::{logs_command, restart},
        up,
    },
    wake::wake_device,
};
use self::{
    client::{ControlClient, ReceivedLine},
    input::InputLines,
    sockets::{connect, existing_sockets, is_node_absent},
};
use super::{
    commands::inviting,
    display,
    json::{self, Object, Reading},
    mainline::{LOCAL_ONLY, TO_INVITE},
    qr,
    text::one_line,
};
pub(crate) use crate::app::spawn::Spawn;
use crate::app::{cli::Invite, standard_streams::write};

/// An error with which a client subcommand exits.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CtlError {
    /// An argument is invalid.
    #[error("{0}")]
    Usage(String),
    /// A peer or a command failed.
    #[error("{0}")]
    Failed(String),
    #[error("{0}")]
    Name(#[from] NameError),
    #[error("{0}")]
    Invitation(#[from] InvitationError),
    #[error("{0}")]
    Address(AddressError),
    #[error("{0}")]
    PeerName(#[from] PeerNameError),
    #[error("--undo needs the peer that is to be heard again; 'warren mute' lists the muted ones")]
    NobodyToUnmute,
    #[error("no node listens at '{}' ({why}); start one with 'warren run', or name its socket with --control or $WARREN_CONTROL (the service warren-relay has /run/warren-relay/control)", .path.display())]
    NoNode { path: PathBuf, why: io::Error },
    /// None of the default locations has a control socket.
    #[error(
        "no control socket is in the usual places; wait if a service is just starting, leave out sudo for a node of your own, start a node, as by 'warren up' or 'warren run --no-stdin &', or name its socket with --control or $WARREN_CONTROL (the service warren-relay has /run/warren-relay/control)"
    )]
    Nowhere,
    #[error("a node of {owner} runs here, whose control socket '{}' is not for other users; use sudo", .path.display())]
    NotAllowed { path: PathBuf, owner: String },
    #[error("the connection with the node broke: {0}")]
    Broken(io::Error),
    /// A peer has timed out, while the local node works.
    #[error(
        "{peer} has not answered within {time:?}: it is offline, out of reach or busy; --timeout waits longer"
    )]
    PeerSilent { peer: String, time: Duration },
    #[error("the running node is too old for this command; restart the node, as by 'warren restart'")]
    OldNode,
    #[error("{0} is too old for this command; upgrade warren there, and restart the node")]
    OldPeer(String),
    #[error("give one of --owner, --keeper and --revoke, or --revoke --keeper")]
    Invite,
    /// `pub` or `sub` was given the invitation to a private room.
    #[error("'{0}' is private: join it with a node that stays, by 'warren join' or 'warren run --room'")]
    Private(Room),
    #[error("give one of --accept and --cancel")]
    AcceptAndCancel,
    #[error("the node has ended")]
    Gone,
    #[error("the node accepts no more clients: {0}")]
    Full(String),
    /// The node has refused the command.
    #[error("{}", .0.why)]
    Refused(RefusedCommand),
    #[error("line {line} of standard input: {why}")]
    Line { line: usize, why: String },
    #[error("standard input or output failed: {0}")]
    Stdio(io::Error),
    #[error("the name of a room is missing: warren pub ROOM [TEXT], warren sub ROOM")]
    NoRoom,
    #[error("--{0} needs a subject after the name of the room, as in 'den/kitchen/temp'")]
    NoSubject(&'static str),
    /// A message was given both as this text and with `--file`.
    #[error("'{0}' is a text beside --file; give one of them")]
    TwoTexts(String),
    #[error("cannot send '{path}': {why}")]
    File { path: String, why: String },
    /// `warren sub` was given this surplus argument.
    #[error("'{0}' follows the name of the room; name one room only")]
    Word(String),
    #[error("--{option} '{value}' is not a {}", match *option {
        "wait" | "timeout" => ["time, as 30 for seconds, 90s or 2m", spelling::ambiguity_of_time(value)].concat(),
        _ => "whole number".into(),
    })]
    Number { option: &'static str, value: String },
    #[error("--since '{0}' is not a time, as 2h, 3d or 30m{more}", more = spelling::ambiguity_of_time(.0))]
    Since(String),
    /// The temporary node for this command could not be started.
    #[error("cannot run a node: {0}")]
    Start(String),
    /// No receiver appeared within `wait`. `has_more` means that the input had not ended when the unsent
    /// lines were counted.
    #[error("nobody else was in room '{room}' for {} s, and {}{unsent} {} not sent; --wait SECONDS waits longer, and --queue leaves messages with a running node",
        wait.as_secs(), if *has_more { "more than " } else { "" },
        if *unsent == 1 { "message was" } else { "messages were" })]
    Alone { room: Room, wait: Duration, unsent: usize, has_more: bool },
    #[error("{failed} of {} lines could not be sent", failed + sent)]
    Unsent { failed: usize, sent: usize },
    #[error("{received} of {count} messages came in time")]
    Few { received: usize, count: usize },
}

/// A refused command.
#[derive(Debug)]
pub(crate) struct RefusedCommand {
    /// A message for humans.
    pub(super) why: String,
    /// The node's JSON answer, if the refusal came from the node.
    line: Option<String>,
}

impl RefusedCommand {
    /// Returns the node's answer, or `null` if the refusal is not the node's.
    fn answer(&self) -> JsonValue {
        self.line.as_deref().and_then(json::read).unwrap_or(JsonValue::Null)
    }

    /// Whether the node has refused with this error code.
    fn is(&self, code: &str) -> bool {
        self.answer().text("error") == code
    }

    /// Whether a private room is unavailable only because the node has not reached a member yet.
    fn is_opening(&self) -> bool {
        self.answer().has("opening")
    }
}

impl CtlError {
    fn not_allowed(path: &Path) -> Self {
        CtlError::NotAllowed { path: path.into(), owner: owner(path) }
    }

    /// Whether no node is running, as opposed to a node that hangs or that this user may not access.
    fn is_not_running(&self) -> bool {
        match self {
            CtlError::Nowhere => true,
            CtlError::NoNode { why, .. } => {
                matches!(why.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused)
            }
            _ => false,
        }
    }

    /// Returns the exit code: 2 for an invalid argument, 3 if no node answers, 4 if messages were sent but
    /// may not arrive, and 1 for any other failure.
    pub(crate) fn code(&self) -> u8 {
        match self {
            CtlError::Usage(_) | CtlError::Invite | CtlError::AcceptAndCancel | CtlError::Private(_) => 2,
            CtlError::Name(_) | CtlError::Invitation(_) | CtlError::Address(_) => 2,
            CtlError::NoRoom | CtlError::Word(_) | CtlError::PeerName(_) | CtlError::NobodyToUnmute => 2,
            CtlError::NoSubject(_) | CtlError::TwoTexts(_) => 2,
            CtlError::Number { .. } | CtlError::Since(_) => 2,
            CtlError::NoNode { .. }
            | CtlError::Nowhere
            | CtlError::NotAllowed { .. }
            | CtlError::Broken(_)
            | CtlError::PeerSilent { .. }
            | CtlError::Gone
            | CtlError::Full(_) => 3,
            CtlError::Refused(refusal) if refusal.is("undelivered") => 4,
            _ => 1,
        }
    }
}

/// Turns the error of a closed output (a broken pipe) into success.
pub(crate) fn unless_closed(result: Result<(), CtlError>) -> Result<(), CtlError> {
    match result {
        Err(CtlError::Stdio(e)) if e.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        result => result,
    }
}

/// Implements `warren invite`: prints an invitation to a room, with a QR code at a terminal.
pub(crate) fn print_invitation(args: Invite) -> Result<(), CtlError> {
    let room: Option<Room> = args.room.as_deref().map(Room::read).transpose()?;
    if let Some(name) = &args.r#as {
        name.parse::<RosterName>().map_err(|e| CtlError::Usage(e.to_string()))?;
        if args.revoke {
            return Err(CtlError::Usage(
                "--revoke ends the invitations of all people; leave --as out".into(),
            ));
        }
    }
    let terms = inviting::terms(args.once, args.r#for.as_deref(), args.keeper).map_err(CtlError::Usage)?;
    if args.leaf && (args.owner || args.keeper || args.revoke) {
        return Err(CtlError::Usage("--leaf goes with none of --owner, --keeper and --revoke".into()));
    }
    if args.ephemeral && (args.owner || args.keeper || args.revoke || args.leaf || args.once) {
        return Err(CtlError::Usage(
            "--ephemeral goes with none of --owner, --keeper, --leaf, --once and --revoke".into(),
        ));
    }
    let is_private = args.private || args.leaf || args.ephemeral;
    let terms = Terms { is_leaf: args.leaf, is_ephemeral: args.ephemeral, ..terms };
    if args.revoke && terms.differ_from_default() {
        return Err(CtlError::Usage("--revoke makes no invitation; leave --once and --for out".into()));
    }
    let mut client = connect(args.control)?;
    if args.revoke {
        if args.owner || is_private {
            return Err(CtlError::Invite);
        }
        return revoke_all(&mut client, room, args.keeper, args.yes, args.json);
    }
    if args.owner && args.keeper {
        return Err(CtlError::Invite);
    }
    // An invitation without a role is one to a public room.
    let role = if args.owner {
        Some(Role::Owner)
    } else if args.keeper {
        Some(Role::Keeper)
    } else {
        is_private.then_some(Role::Member)
    };
    if !args.leaf && !args.json {
        // If the invitation would work only in the local network, ask whether to turn on BitTorrent's DHT.
        mainline::offer(&mut client, TO_INVITE, mainline::Prompt::IfLocalOnly)?;
    }
    let answer = invitation(&mut client, room.clone(), role, args.r#as.as_ref(), terms);
    let ReceivedLine { line, value: answer } = match answer {
        Err(_) if args.json => return print_json(answer),
        answer => answer?,
    };
    if args.json {
        print(&line)?;
    } else {
        show_invitation(&answer, !args.leaf && !args.ephemeral)?;
        if features::MAINLINE.is_built && answer.has("localOnly") {
            let other = if args.leaf { "the option 'external'" } else { "'warren mainline on'" };
            print_error(&format!("{LOCAL_ONLY}; --bootstrap RELAY or {other} lets other homes in"));
        }
    }
    match &room {
        Some(room) if !args.no_recovery_code => show_code_if_new(&mut client, role, room.as_str(), &answer),
        _ => Ok(()),
    }
}

/// Revokes all invitations to a room or, with `keepers`, its keepers.
fn revoke_all(
    client: &mut ControlClient,
    room: Option<Room>,
    keepers: bool,
    is_confirmed: bool,
    is_json: bool,
) -> Result<(), CtlError> {
    let command_json = Object::command("revoke").maybe("room", room.as_ref()).flag("keepers", keepers);
    let answer = if is_confirmed {
        client.ask(&command_json)
    } else {
        session::ask_guarded(client, &command_json, is_json)
    };
    if is_json {
        return print_json(answer);
    }
    let answer = answer?.value;
    let words = if keepers {
        "no node keeps the room any more"
    } else if answer.list("invitations").is_empty() {
        "no earlier invitation admits any more"
    } else {
        "some earlier invitations stay open"
    };
    if is_terminal() && answer.has("room") {
        print(&format!("{}: {words}", answer.text("room")))?;
    } else {
        print(words)?;
    }
    print_notes(&answer);
    Ok(())
}

/// Prints an invitation. A script gets only the invitation itself. `is_for_people` adds the command to type,
/// which is of no use for an invitation that goes into a system image or a manifest.
fn show_invitation(answer: &JsonValue, is_for_people: bool) -> Result<(), CtlError> {
    let line = answer.text("invitation");
    if is_terminal() {
        if let Some(code) = display::qr_code(answer) {
            print(&qr::fitted(&code))?;
        }
        // Only an invitation to a private room has a `#`, which is followed by its secret.
        let verb = if line.contains('#') { "up" } else { "run --room" };
        print(&if is_for_people {
            format!("on the other machine, type:\nwarren {verb} '{line}'")
        } else {
            line.into()
        })?;
        for note in display::terms(answer) {
            print(&note)?;
        }
    } else {
        print(line)?;
    }
    print_notes(answer);
    Ok(())
}

/// Shows the recovery code if `answer`, the answer to `invite`, is for a newly created private room.
fn show_code_if_new(
    client: &mut ControlClient,
    role: Option<Role>,
    room: &str,
    answer: &JsonValue,
) -> Result<(), CtlError> {
    if role.is_some() && !answer.has("existing") { recovery::show_first_code(client, room) } else { Ok(()) }
}

/// Prints the notes of an answer to standard error, since scripts read standard output.
fn print_notes(answer: &JsonValue) {
    for note in answer.texts("notes") {
        print_error(&one_line(note));
    }
}

/// Asks the node for an invitation. A `role` makes it an invitation to a private room.
fn invitation(
    client: &mut ControlClient,
    room: Option<Room>,
    role: Option<Role>,
    name: Option<&String>,
    terms: Terms,
) -> Result<ReceivedLine, CtlError> {
    let leaf_or_ephemeral = terms.is_leaf.then_some("leaf").or(terms.is_ephemeral.then_some("ephemeral"));
    let command_json = Object::command("invite")
        .maybe("room", room.as_ref())
        .maybe("role", leaf_or_ephemeral.or(role.map(Role::word)).as_ref());
    let time = terms.lifetime.map(|lifetime| format!("{}s", lifetime.seconds()));
    let answer = client.ask(
        &command_json.maybe("as", name).flag_if("once", terms.is_once).maybe("validFor", time.as_ref()),
    )?;
    let room = answer.value.text("room");
    let is_new = !answer.value.has("existing");
    match leaf_or_ephemeral {
        // No person reads such an invitation, so a mistyped name would silently send all its holders to
        // another room.
        Some(_) if is_new => print_error(&format!("the private room '{room}' is new")),
        None if !is_new && role != Some(Role::Keeper) => print_error(&display::existing_room_warning(room)),
        _ => {}
    }
    Ok(answer)
}

/// Returns the advice in the status of the local node, if one is running and this user may ask it.
pub(crate) fn advice() -> Option<String> {
    running_node_status_field("advice")
}

/// Returns a text field from the status of the local node, unless it is empty or the node is unavailable.
pub(crate) fn running_node_status_field(field: &str) -> Option<String> {
    let status = connect(None).ok()?.ask(&Object::command("status")).ok()?.value;
    Some(status.text(field).to_owned()).filter(|text| !text.is_empty())
}

fn address(word: String) -> Result<Multiaddr, CtlError> {
    spelling::multiaddr(&word).map_err(|e| CtlError::Address(AddressError::new(&word, &e)))
}

/// Describes the user who owns `path`, or else its nearest accessible ancestor, for an error message.
fn owner(path: &Path) -> String {
    let Some(file) = path.ancestors().find_map(|path| fs::metadata(path).ok()) else {
        return "another user".into();
    };
    match User::with_id(file.uid()) {
        Some(user) => format!("user '{}'", user.name),
        None => format!("user {}", file.uid()),
    }
}

/// Prints the node's JSON answer, even if it is a refusal. A refusal is returned even if the output is
/// closed.
fn print_json(answer: Result<ReceivedLine, CtlError>) -> Result<(), CtlError> {
    match &answer {
        Ok(ReceivedLine { line, .. }) => print(line)?,
        Err(CtlError::Refused(RefusedCommand { line: Some(line), .. })) => print_progress(line)?,
        Err(_) => {}
    }
    answer.map(drop)
}

/// Prints a line and ignores a closed output, so that the command can finish its work.
fn print_progress(text: &str) -> Result<(), CtlError> {
    unless_closed(print(text))
}

/// Whether standard output is a terminal.
fn is_terminal() -> bool {
    rustix::termios::isatty(io::stdout().as_fd())
}

fn print(text: &str) -> Result<(), CtlError> {
    write(format!("{text}\n")).map_err(CtlError::Stdio)
}
