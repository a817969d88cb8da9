//! Asks before a command at the local node ends the session that it runs in.
//!
//! The command tells the node where its session comes from. The node knows which peer has opened that connection.

use std::{
    env, fs,
    io::{self, IsTerminal},
};

use libp2p::PeerId;
use warren_model::error_stream::write_error;

use super::{
    CtlError,
    client::{ControlClient, ReceivedLine},
    print_json,
};
use crate::app::{
    frontend::{json::Object, mainline},
    standard_streams::waiting,
};

/// The variable in which an ssh server names the client's address and port, and then its own.
const SSH_VARIABLE: &str = "SSH_CONNECTION";

/// The usual port of an ssh server.
const SSH_PORT: u16 = 22;

/// Maximum number of ancestors whose environment is searched. Real chains are far shorter, but process IDs that
/// are reused during the search could form a loop.
const MAX_ANCESTORS: usize = 64;

/// Sends a command to the local node. If the node refuses it because it would end this session, the user is asked,
/// unless the output `is_json` or there is no terminal.
pub(super) fn ask_guarded(
    client: &mut ControlClient,
    command_json: &Object,
    is_json: bool,
) -> Result<ReceivedLine, CtlError> {
    let wait = waiting(&"the node's answer");
    let answer = client.ask(&with_session(command_json.clone()));
    drop(wait);
    if !would_end_session(&answer) || is_json || !io::stdin().is_terminal() {
        return answer;
    }
    ask_user()?;
    client.ask(command_json)
}

/// Fails if this session goes through the node that is about to be stopped, unless the user agrees at the terminal.
/// Returns whether the user has agreed.
pub(super) fn confirm_stop(
    connect: &dyn Fn() -> Result<ControlClient, CtlError>,
    is_json: bool,
) -> Result<bool, CtlError> {
    if login_ports().is_none() && env::var_os("WARREN_PEER").is_none() {
        return Ok(false);
    }
    let answer = connect().and_then(|mut client| client.ask(&with_session(Object::command("check_stop"))));
    // Any other failure is ignored, since a service whose node hangs has to be stopped too.
    if !would_end_session(&answer) {
        return Ok(false);
    }
    if is_json {
        print_json(answer)?;
    } else if io::stdin().is_terminal() {
        ask_user()?;
    } else {
        answer?;
    }
    Ok(true)
}

fn would_end_session(answer: &Result<ReceivedLine, CtlError>) -> bool {
    matches!(answer, Err(CtlError::Refused(refusal)) if refusal.is("tunnel"))
}

/// Fails unless the user agrees to end this session.
fn ask_user() -> Result<(), CtlError> {
    write_error("This session comes from a device that loses its access, and will end. Go on? [y/N] ".into());
    let mut line = String::new();
    io::stdin().read_line(&mut line).map_err(CtlError::Stdio)?;
    if mainline::answer(&line) != Some(true) {
        return Err(CtlError::Failed("nothing was changed".into()));
    }
    Ok(())
}

/// Adds the fields that describe this process's ssh login, and the peer whose job or request has started it.
fn with_session(command_json: Object) -> Object {
    let caller = env::var("WARREN_PEER").ok().and_then(|peer| peer.parse::<PeerId>().ok());
    let command_json = command_json.maybe("caller", caller.as_ref());
    let Some((client_port, server_port)) = login_ports() else { return command_json };
    let command_json = command_json.number("loginTo", u32::from(server_port));
    // In tmux or screen, the variable may be from a login that has ended. Any login from this machine may then be
    // the present one.
    if !is_connected(server_port, client_port) {
        return command_json;
    }
    command_json.number("loginFrom", u32::from(client_port))
}

/// Returns the client's port and the server's port of the ssh login that has started this process. A tmux or
/// screen that was started at the console counts as a login at the usual port that has ended.
fn login_ports() -> Option<(u16, u16)> {
    let Some(connection) = inherited(SSH_VARIABLE) else {
        return inherited("TMUX").or_else(|| inherited("STY")).map(|_| (0, SSH_PORT));
    };
    let mut words = connection.split(' ');
    Some((words.nth(1)?.parse().ok()?, words.nth(1)?.parse().ok()?))
}

/// Returns the value of a variable. sudo drops variables, so the ancestors of this process are searched too.
fn inherited(name: &str) -> Option<String> {
    if let Ok(value) = env::var(name) {
        return Some(value);
    }
    let mut process = String::from("self");
    for _ in 0..MAX_ANCESTORS {
        let status = fs::read(format!("/proc/{process}/status")).ok()?;
        process = String::from_utf8_lossy(&status)
            .lines()
            .find_map(|line| line.strip_prefix("PPid:"))?
            .trim()
            .into();
        // The environment of another user's process cannot be read.
        let variables = fs::read(format!("/proc/{process}/environ")).unwrap_or_default();
        for variable in String::from_utf8_lossy(&variables).split('\0') {
            if let Some((key, value)) = variable.split_once('=')
                && key == name
            {
                return Some(value.into());
            }
        }
    }
    None
}

/// Whether this machine has an established TCP connection between two ports.
fn is_connected(local_port: u16, remote_port: u16) -> bool {
    const ESTABLISHED: &str = "01";

    let has_port = |address: &str, port: u16| address.ends_with(&format!(":{port:04X}"));
    let is_wanted = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, local, remote, ESTABLISHED, ..] => has_port(local, local_port) && has_port(remote, remote_port),
        _ => false,
    };
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(|path| fs::read_to_string(path).unwrap_or_default());
    tables.iter().any(|table| table.lines().any(is_wanted))
}
