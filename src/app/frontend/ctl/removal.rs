//! Implements `warren remove` at the local node, which asks before it ends the session that it runs in.
//!
//! The command tells the node where its session comes from. The node knows which peer has opened that connection.

use std::{
    env, fs,
    io::{self, IsTerminal},
    net::IpAddr,
};

use libp2p::PeerId;

use super::{CtlError, RefusedCommand, job::Job, print_notes};
use crate::{
    app::frontend::{
        json::{self, Object},
        mainline,
    },
    base::error_stream::write_error,
};

/// The variable in which an ssh server names the client's address and port, and then its own.
const SSH_VARIABLE: &str = "SSH_CONNECTION";

/// Maximum number of ancestors whose environment is searched. Real chains are far shorter, but process IDs that
/// are reused during the search could form a loop.
const MAX_ANCESTORS: usize = 64;

pub(super) fn run(job: &Job<'_>) -> Result<(), CtlError> {
    let (user_command, command_json) = job.build_command(job.row.name)?;
    let mut client = job.node.connect()?;
    let guarded = if job.has("yes") { command_json.clone() } else { with_session(command_json.clone()) };
    let mut answer = client.ask(&guarded);
    let would_end_session = matches!(&answer, Err(CtlError::Refused(refusal)) if refusal.is("tunnel"));
    if would_end_session && !job.is_json && io::stdin().is_terminal() {
        confirm()?;
        answer = client.ask(&command_json);
    }
    // An incomplete removal also lists what it has ended.
    if let Err(CtlError::Refused(RefusedCommand { line: Some(line), .. })) = &answer
        && let Some(incomplete) = json::read(line)
        && !job.is_json
    {
        print_notes(&incomplete);
    }
    job.show(&user_command.answer_context, answer)
}

fn confirm() -> Result<(), CtlError> {
    write_error("This session comes from that device, and will end. Remove the device? [y/N] ".into());
    let mut line = String::new();
    io::stdin().read_line(&mut line).map_err(CtlError::Stdio)?;
    if mainline::answer(&line) == Some(true) {
        Ok(())
    } else {
        Err(CtlError::Failed("nothing was removed".into()))
    }
}

/// Adds the fields that describe this process's ssh login, and the peer whose job or request has started it.
fn with_session(command_json: Object) -> Object {
    let caller = env::var("WARREN_PEER").ok().and_then(|peer| peer.parse::<PeerId>().ok());
    let command_json = command_json.maybe("caller", caller.as_ref());
    let Some((client, client_port, server_port)) = ssh_connection().as_deref().and_then(parse_connection)
    else {
        return command_json;
    };
    let command_json = command_json.number("loginTo", u32::from(server_port));
    // In tmux or screen, the variable may be from a login that has ended. Any login from this machine may then be
    // the present one.
    if client.is_loopback() && !is_connected(client_port, server_port) {
        return command_json;
    }
    command_json.number("loginFrom", u32::from(client_port))
}

/// Returns the value of [`SSH_VARIABLE`]. sudo drops it, so the ancestors of this process are searched too.
fn ssh_connection() -> Option<String> {
    if let Ok(value) = env::var(SSH_VARIABLE) {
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
            if let Some((SSH_VARIABLE, value)) = variable.split_once('=') {
                return Some(value.into());
            }
        }
    }
    None
}

/// Returns the client's address, its port, and the server's port.
fn parse_connection(value: &str) -> Option<(IpAddr, u16, u16)> {
    let mut words = value.split(' ');
    let client = words.next()?.parse::<IpAddr>().ok()?.to_canonical();
    Some((client, words.next()?.parse().ok()?, words.nth(1)?.parse().ok()?))
}

/// Whether this machine has an established TCP connection between two ports.
fn is_connected(client_port: u16, server_port: u16) -> bool {
    const ESTABLISHED: &str = "01";

    let has_port = |address: &str, port: u16| address.ends_with(&format!(":{port:04X}"));
    let is_wanted = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, local, remote, ESTABLISHED, ..] => has_port(local, client_port) && has_port(remote, server_port),
        _ => false,
    };
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(|path| fs::read_to_string(path).unwrap_or_default());
    tables.iter().any(|table| table.lines().any(is_wanted))
}
