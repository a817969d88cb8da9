//! The *guard* of a hold: the process that runs its command, and stops that command with all its descendants.
//!
//! `warren hold` starts the guard as `warren guard-hold`, with a socket as its input:
//!
//! ```text
//! warren hold                                            guard
//! the command's input, the connection to the node   ->
//! a JSON line with the command and the hold         ->
//! the number of a signal ...                        ->
//!                                                   <-   JSON lines with a `notice` ...
//!                                                   <-   a JSON line with the `code`, when no process is left
//! ```
//!
//! The command stays in the process group and at the terminal of `warren hold`. The guard leaves both, so that it
//! outlasts a signal to that group. If the socket closes, `warren hold` is dead, and the guard stops the command.
//!
//! The node releases the board when the connection to it ends. The guard ends it once no process is left. The
//! command inherits the connection too, so that it stays open if both `warren hold` and the guard are killed.

mod supervisor;

use std::{
    fs::File,
    io::{self, BufRead, BufReader, PipeReader, Read},
    os::{
        fd::{AsFd, OwnedFd},
        unix::{net::UnixStream, process::CommandExt},
    },
    process::{Command, ExitCode},
    thread,
    time::{Duration, Instant},
};

use rustix::{
    io::FdFlags,
    process::{self, Pid},
    stdio,
};
use warren_base::{files::os_text, on_thread};
use warren_runner::passing;

use self::supervisor::{Node, Supervisor, send_report};
use super::{catch_signals, descendants};
use crate::app::frontend::{
    ctl::any::release_hold,
    jobs::caller::{FAILED, notices},
    json::{self, Object, Reading},
};

/// The only argument with which `warren` is the guard of a hold.
pub const GUARD_ARGUMENT: &str = "guard-hold";

// The exit codes of a shell for a command that does not start.
const NOT_EXECUTABLE: u8 = 126;
const NOT_FOUND: u8 = 127;

/// The lowest descriptor at which the command inherits the connection to the node. Scripts use those below.
const INHERITED_DESCRIPTOR: i32 = 10;

/// How long the guard waits for a node that has stopped, to have it release the board. A restart takes less.
const NODE_RETURN: Duration = Duration::from_secs(60);

/// Pause between two attempts to reach that node.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The operations that need unsafe code. The binary supplies them.
pub struct GuardCalls {
    /// Returns the files that this process has inherited beside its standard streams. It is called only once.
    pub inherited_files: fn() -> Vec<OwnedFd>,
    /// Returns the child's ID in the parent, and `None` in the child.
    pub fork: fn() -> io::Result<Option<Pid>>,
}

/// Runs this process as the guard of a hold. It must have no other thread.
pub fn run_guard(calls: &GuardCalls) -> ExitCode {
    // `warren hold` notices a failure, as the end of the socket.
    ExitCode::from(serve(calls).unwrap_or(FAILED))
}

fn serve(calls: &GuardCalls) -> io::Result<u8> {
    let inherited = (calls.inherited_files)();
    let link = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut passed = Vec::new();
    passing::take(link.as_fd(), &mut [0], &mut passed)?;
    let mut passed = passed.into_iter().map(OwnedFd::from);
    let input = passed.next().ok_or(io::ErrorKind::InvalidInput)?;
    let node = passed.next().map(UnixStream::from);
    let mut signals = BufReader::new(link.try_clone()?);
    let mut line = String::new();
    signals.read_line(&mut line)?;
    let order = json::read(&line).ok_or(io::ErrorKind::InvalidInput)?;

    descendants::adopt_orphans();
    let (closed_gate, gate) = io::pipe()?;
    let Some(command) = (calls.fork)()? else {
        drop(gate);
        return become_command(&order.texts("command"), input, node, closed_gate);
    };
    // Whoever waits for the end of the command's output, or for a lock that it has inherited, must not wait for the guard.
    drop((inherited, input, closed_gate));
    detach()?;
    on_thread::start_reactor()?;
    let _ignored_signals = catch_signals()?;

    let has_lease = order.has("lease");
    let node = node.map(|socket| Node { socket, board: order.text("board").into(), has_lease });
    let ending = Supervisor::new(command, gate, &link, node).run(signals)?;
    let is_staying = ending.has_node_stopped && has_lease;
    send_report(&link, Object::new().number("code", ending.code).flag_if("stays", is_staying));
    if is_staying {
        release_after_restart(order.text("token"));
    }
    Ok(0)
}

/// Replaces this process by the command, once the guard has opened the gate. Returns only if that fails.
fn become_command(
    words: &[&str],
    input: OwnedFd,
    node: Option<UnixStream>,
    mut gate: PipeReader,
) -> io::Result<u8> {
    let (program, arguments) = words.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    let connection =
        node.map(|node| rustix::io::fcntl_dupfd_cloexec(node, INHERITED_DESCRIPTOR)).transpose()?;
    if let Some(connection) = &connection {
        rustix::io::fcntl_setfd(connection, FdFlags::empty())?;
    }
    gate.read_exact(&mut [0])?;
    let error = Command::new(os_text::decode(program))
        .args(arguments.iter().map(os_text::decode))
        .stdin(input)
        .exec();
    notices::print(&format!("cannot run '{program}': {error}"));
    Ok(if error.kind() == io::ErrorKind::NotFound { NOT_FOUND } else { NOT_EXECUTABLE })
}

/// Leaves the session, the streams and the name of `warren hold`. `killall warren` then spares the guard.
fn detach() -> io::Result<()> {
    process::setsid()?;
    rustix::thread::set_name(c"guard-hold")?;
    let null = File::options().write(true).open("/dev/null")?;
    stdio::dup2_stdout(&null)?;
    Ok(stdio::dup2_stderr(&null)?)
}

/// Waits for the node's return, and has it release the board. Otherwise the board waits out the lease.
fn release_after_restart(token: &str) {
    let began_at = Instant::now();
    while release_hold(token).is_err() && began_at.elapsed() < NODE_RETURN {
        thread::sleep(RETRY_PAUSE);
    }
}
