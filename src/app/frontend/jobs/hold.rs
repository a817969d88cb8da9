//! Implements `warren hold`, which keeps one board while a local command runs.
//!
//! The node keeps the hold for as long as this process stays connected to it. The command finds the hold in its
//! environment.

use std::{
    io::{self, BufRead},
    net::Shutdown,
    os::unix::process::ExitStatusExt,
    path,
    process::{Command, ExitStatus},
    sync::atomic::Ordering,
    time::Duration,
};

use async_signal::{Signal as Caught, Signals};
use futures::{StreamExt, channel::oneshot};
use rustix::process::{self, Pid, Signal};
use smol::future::{self, block_on, or};

use super::{
    WAS_INTERRUPTED,
    caller::{
        FAILED, HOLD_VARIABLE, SIGNALLED, TIMED_OUT, board_query, no_thread, notices, report, wait_reporter,
    },
};
use crate::{
    app::{
        cli::Hold,
        frontend::{
            ctl::{
                CtlError,
                any::{Held, Query},
                pubsub::seconds,
                sockets,
            },
            json::{self, Reading},
        },
    },
    base::{files::os_text, on_thread, signals::is_ignored},
};

// The exit codes of a shell for a command that does not start.
const NOT_EXECUTABLE: u8 = 126;
const NOT_FOUND: u8 = 127;

/// The signals that are passed on. This process outlasts them, so that the command can still clean up its board.
const PASSED: [(Caught, Signal); 4] = [
    (Caught::Hup, Signal::HUP),
    (Caught::Int, Signal::INT),
    (Caught::Quit, Signal::QUIT),
    (Caught::Term, Signal::TERM),
];

/// The end of a hold before that of its command.
struct Loss {
    /// Completes the sentence "the hold has ended, because ...".
    why: String,
    code: u8,
}

enum Event {
    Exited(io::Result<ExitStatus>),
    Lost(Loss),
    Signal(Caught),
}

/// Runs the command while a board is held, and returns the exit code. Only a wrong command line is an error, and
/// any other failure is printed here.
pub(crate) fn hold_board(args: Hold) -> Result<u8, CtlError> {
    let Some((program, arguments)) = args.command.split_first() else {
        return Err(CtlError::Usage("the command is missing: warren hold [--on NAME] -- COMMAND".into()));
    };
    let mut query = board_query(args.control.clone(), args.room.as_deref(), &args.tag)?;
    query.device.clone_from(&args.on);
    query.exclude(&args.except)?;
    let wait = seconds("wait", args.wait.as_deref())?;
    let mut command = Command::new(os_text::decode(program));
    command.args(arguments.iter().map(os_text::decode));
    Ok(pass_control(&mut command, args.control)
        .and_then(|()| run_held(command, &query, wait))
        .unwrap_or_else(report))
}

/// Makes the command use the node that `--control` or `--state-dir` has chosen.
fn pass_control(command: &mut Command, control: Option<String>) -> Result<(), CtlError> {
    if (control.is_some() || sockets::state_dir().is_some())
        && let Some(socket) = sockets::existing_sockets(control)?.pop()
    {
        command.env("WARREN_CONTROL", path::absolute(&socket).unwrap_or(socket));
    }
    Ok(())
}

fn run_held(mut command: Command, query: &Query, wait: Option<Duration>) -> Result<u8, CtlError> {
    on_thread::start_reactor().map_err(no_thread)?;
    if query.hold.is_some() {
        // A script that holds a board may be called inside a hold. It shares that hold, if the board fits.
        query.list(&mut wait_reporter())?;
        return supervise(command, "", &mut None);
    }
    let Held { name, token, mut node } = query.hold(wait, &mut wait_reporter())?;
    command.env(HOLD_VARIABLE, token).env("WARREN_BOARD", &name);
    let socket = node.get_ref().try_clone().map_err(CtlError::Broken)?;
    let mut watch = Some(on_thread::begin(move || read_loss(&mut node)).map_err(no_thread)?);
    let code = supervise(command, &name, &mut watch);
    // The node may be gone. Otherwise it releases the board, and then closes the connection.
    let _ = socket.shutdown(Shutdown::Write);
    if let Some(watch) = watch {
        drop(block_on(watch));
    }
    code
}

/// Waits until the node reports the loss of the hold, or closes the connection.
fn read_loss(node: &mut impl BufRead) -> Loss {
    let mut line = String::new();
    match node.read_line(&mut line).ok().and_then(|_| json::read(&line)) {
        Some(answer) => Loss {
            why: answer.text("lost").into(),
            code: if answer.has("timedOut") { TIMED_OUT } else { FAILED },
        },
        None => Loss { why: "the local node has stopped".into(), code: FAILED },
    }
}

/// Runs the command to its end. If `watch` reports a loss, the command is asked to stop, because it may flash or
/// switch a board that somebody else now has.
fn supervise(
    mut command: Command,
    board: &str,
    watch: &mut Option<oneshot::Receiver<Loss>>,
) -> Result<u8, CtlError> {
    let failed = |e: io::Error| CtlError::Failed(format!("cannot watch the command: {e}"));
    let mut signals = catch_signals().map_err(failed)?;
    let mut child = match command.spawn() {
        Ok(child) => child,
        Err(e) => {
            notices::print(&format!("cannot run '{}': {e}", os_text::encode(command.get_program())));
            return Ok(if e.kind() == io::ErrorKind::NotFound { NOT_FOUND } else { NOT_EXECUTABLE });
        }
    };
    let pid = Pid::from_child(&child);
    // The command may have just exited.
    let send = |signal| _ = process::kill_process(pid, signal);
    let mut exited =
        on_thread::begin(move || child.wait()).inspect_err(|_| send(Signal::KILL)).map_err(no_thread)?;
    let mut code_of_loss = None;
    loop {
        let exit = async { Event::Exited((&mut exited).await.unwrap_or_else(|e| Err(io::Error::other(e)))) };
        let loss = async {
            match watch.as_mut() {
                Some(watch) => {
                    Event::Lost(watch.await.unwrap_or_else(|e| Loss { why: e.to_string(), code: FAILED }))
                }
                None => future::pending().await,
            }
        };
        let signal = async {
            match signals.next().await {
                Some(Ok(signal)) => Event::Signal(signal),
                _ => future::pending().await,
            }
        };
        match block_on(or(loss, or(signal, exit))) {
            Event::Exited(status) => return Ok(code_of_loss.unwrap_or(exit_code(status.map_err(failed)?))),
            Event::Lost(Loss { why, code }) => {
                notices::print(&format!("the hold on {board} has ended, because {why}"));
                *watch = None;
                code_of_loss = Some(code);
                send(Signal::TERM);
            }
            Event::Signal(caught) => {
                WAS_INTERRUPTED.fetch_or(caught == Caught::Int, Ordering::Relaxed);
                // A terminal sends the signals of its keys to the command too.
                let is_from_keys = matches!(caught, Caught::Int | Caught::Quit) && is_in_foreground();
                if !is_from_keys && let Some((_, signal)) = PASSED.iter().find(|(known, _)| *known == caught)
                {
                    send(*signal);
                }
            }
        }
    }
}

/// Catches the signals to pass on. One that is ignored, as under `nohup`, stays so for the command to inherit.
fn catch_signals() -> io::Result<Signals> {
    let heeded = PASSED.iter().filter(|(_, signal)| !is_ignored(*signal));
    Signals::new(heeded.map(|(caught, _)| *caught).collect::<Vec<_>>().as_slice())
}

fn is_in_foreground() -> bool {
    let terminal = std::fs::File::open("/dev/tty");
    terminal.is_ok_and(|terminal| rustix::termios::tcgetpgrp(terminal) == Ok(process::getpgrp()))
}

fn exit_code(status: ExitStatus) -> u8 {
    match status.signal() {
        Some(signal) => SIGNALLED | signal as u8,
        None => status.code().map_or(FAILED, |code| code as u8),
    }
}
