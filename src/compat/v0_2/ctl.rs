//! The functions that release 0.2 published as `face::ctl`: the subcommands that talk to a node through its
//! control socket.
//!
//! They take the option structs of [`super::cli`], which are frozen as in release 0.2, and call the current
//! (*live*) client. `warren ctl` has no such structs any more, so [`run`] turns its command back into
//! command-line words, and parses those with the command's live *grammar*: the description of its arguments.

use std::os::unix::net::UnixStream;

use super::cli::{Ask, Ctl, CtlCommand, Forward, Invite, Page, Publish, Serve, Ssh, Subscribe};
use crate::{
    app::{
        cli::{self as live, Exit},
        frontend::{
            commands,
            ctl::{self, CtlError, OwnNode, Spawn},
        },
    },
    base::model::{Invitation, Nick, PeerName, Room, spelling},
    engine::settings::AddressError,
};

/// Starts a node for a client that finds none running, and returns the connection to it.
type Start = fn(OwnNode) -> Result<UnixStream, String>;

/// Runs a subcommand of `warren ctl`.
///
/// # Errors
/// See [`CtlError`].
pub fn run(args: Ctl) -> Result<(), CtlError> {
    let Ctl { control, json, peer, all, timeout, command } = args;
    check(&command)?;
    let (name, words) = words(command);
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let grammar = commands::grammars().into_iter().find(|grammar| grammar.name == name);
    match grammar.unwrap_or(live::subcommand(name)).parse(&words) {
        Ok(given) => ctl::run_command(
            &live::Ctl { control, json, peer, all, timeout, state_dir: None },
            name,
            &given.own,
            |_| Err("none runs; start one with 'warren run'".into()),
        ),
        Err(Exit::Usage(why) | Exit::Help(why)) => Err(CtlError::Usage(why)),
    }
}

/// Validates the arguments, to return the specific error variants of 0.2. The live parser returns `Usage` for
/// all of them.
fn check(command: &CtlCommand) -> Result<(), CtlError> {
    let room = |word: &Option<String>| word.as_deref().map(Room::read).transpose().map(drop);
    let peer = |word: &Option<String>| word.as_deref().map(str::parse::<PeerName>).transpose().map(drop);
    let number = |option, word: &Option<String>| match word {
        Some(value) if value.parse::<u32>().is_err() => {
            Err(CtlError::Number { option, value: value.clone() })
        }
        _ => Ok(()),
    };
    match command {
        CtlCommand::History(args) => {
            room(&args.room)?;
            number("count", &args.count)?;
        }
        CtlCommand::Files(args) => {
            number("accept", &args.accept)?;
            number("cancel", &args.cancel)?;
        }
        CtlCommand::Join(args) if Invitation::is_meant(&args.room) => _ = args.room.parse::<Invitation>()?,
        CtlCommand::Join(args) => _ = Room::read(&args.room)?,
        CtlCommand::Leave(args) => _ = Room::read(&args.room)?,
        CtlCommand::Remove(args) => {
            room(&args.room)?;
            args.peer.parse::<PeerName>()?;
        }
        CtlCommand::Nick(args) => _ = args.nick.parse::<Nick>()?,
        CtlCommand::Mute(args) => peer(&args.peer)?,
        CtlCommand::Inbox(args) => peer(&args.peer)?,
        CtlCommand::Connect(args) => {
            spelling::multiaddr(&args.addr)
                .map_err(|e| CtlError::Address(AddressError::new(&args.addr, &e)))?;
        }
        CtlCommand::Disconnect(args) => {
            let word = args.peer.clone();
            spelling::peer(&args.peer)
                .ok_or_else(|| CtlError::Peer { word, why: "as 16Uiu2HAm...".into() })?;
        }
        _ => {}
    }
    Ok(())
}

/// Returns the name of a command, and the arguments that follow the name on a command line.
fn words(command: CtlCommand) -> (&'static str, Vec<String>) {
    fn option(name: &str, values: impl IntoIterator<Item = String>) -> Vec<String> {
        values.into_iter().flat_map(|value| [name.into(), value]).collect()
    }
    let switch = |name: &str, is_given: bool| Vec::from_iter(is_given.then(|| name.to_owned()));
    let (name, options, operands) = match command {
        CtlCommand::Overview(_) => ("overview", vec![], vec![]),
        CtlCommand::Status(_) => ("status", vec![], vec![]),
        CtlCommand::Peers(_) => ("peers", vec![], vec![]),
        CtlCommand::Rooms(_) => ("rooms", vec![], vec![]),
        CtlCommand::Nat(_) => ("nat", vec![], vec![]),
        CtlCommand::Reload(_) => ("reload", vec![], vec![]),
        CtlCommand::Quit(_) => ("quit", vec![], vec![]),
        CtlCommand::History(a) => ("history", option("--count", a.count), Vec::from_iter(a.room)),
        CtlCommand::Send(a) => ("send", option("--room", a.room), a.text),
        CtlCommand::Listen(a) => (
            "listen",
            [option("--room", a.room), switch("--names", a.names), switch("--own", a.own)].concat(),
            vec![],
        ),
        CtlCommand::Msg(a) => ("msg", option("--wait", a.wait), [vec![a.peer], a.text].concat()),
        CtlCommand::Inbox(a) => ("inbox", vec![], Vec::from_iter(a.peer)),
        CtlCommand::SendFile(a) => (
            "send-file",
            [switch("--copy", a.copy), switch("--no-wait", a.no_wait)].concat(),
            vec![a.peer, a.file],
        ),
        CtlCommand::Files(a) => {
            ("files", [option("--accept", a.accept), option("--cancel", a.cancel)].concat(), vec![])
        }
        CtlCommand::Join(a) => ("join", vec![], vec![a.room]),
        CtlCommand::Leave(a) => ("leave", vec![], vec![a.room]),
        CtlCommand::Remove(a) => ("remove", option("--room", a.room), vec![a.peer]),
        CtlCommand::Connect(a) => ("connect", vec![], vec![a.addr]),
        CtlCommand::Disconnect(a) => ("disconnect", vec![], vec![a.peer]),
        CtlCommand::Mute(a) => ("mute", switch("--undo", a.undo), Vec::from_iter(a.peer)),
        CtlCommand::Nick(a) => ("nick", vec![], vec![a.nick]),
    };
    (name, [options, vec!["--".into()], operands].concat())
}

/// Prints an invitation to a room, at a terminal with a QR code.
///
/// # Errors
/// See [`CtlError`].
pub fn invite(args: Invite) -> Result<(), CtlError> {
    ctl::print_invitation(args.into())
}

/// Prints the client for browsers, with the node's addresses and an invitation.
///
/// # Errors
/// See [`CtlError`].
pub fn page(args: Page) -> Result<(), CtlError> {
    ctl::print_page(args.into())
}

/// Sends the given text, or each line of standard input.
///
/// # Errors
/// See [`CtlError`].
pub fn publish(args: Publish, start: Start) -> Result<(), CtlError> {
    ctl::send_to_room(args.into(), &start)
}

/// Prints the messages of a room.
///
/// # Errors
/// See [`CtlError`].
pub fn subscribe(args: Subscribe, start: Start) -> Result<(), CtlError> {
    ctl::print_room(args.into(), &start)
}

/// Forwards a port until the node stops, or standard input and output until the peer closes.
///
/// # Errors
/// See [`CtlError`].
pub fn forward(args: Forward, start: Start) -> Result<(), CtlError> {
    ctl::forward_port(args.into(), &start)
}

/// Returns the command line of an `ssh` that reaches the peer through `warren forward --stdio`.
///
/// # Errors
/// See [`CtlError`].
pub fn ssh_command(args: Ssh) -> Result<Vec<String>, CtlError> {
    ctl::ssh_arguments(args.into())
}

/// Sends one request, and prints the response.
///
/// # Errors
/// See [`CtlError`].
pub fn request(args: Ask, start: Start) -> Result<(), CtlError> {
    ctl::ask_peer(args.into(), &start)
}

/// Answers requests until a signal arrives or the node stops.
///
/// # Errors
/// See [`CtlError`].
pub fn serve(args: Serve, spawn: Spawn) -> Result<(), CtlError> {
    ctl::answer_requests(args.into(), spawn)
}
