//! Implements `warren hold`, which keeps one board while a local command runs.
//!
//! The node keeps the hold for as long as a connection to it is open. The command finds the hold in its
//! environment. This process may be killed or stopped, so it leaves the command to a second one, and only passes
//! signals on and prints what that process reports.
//!
//! - `guard`: that second process, which stops the command before it lets the node release the board.
//! - `descendants`: finds and signals the processes that a command has started.

mod descendants;
mod guard;

use std::{
    io::{self, BufRead, BufReader, Write},
    net::Shutdown,
    os::{
        fd::{AsFd, OwnedFd},
        unix::net::UnixStream,
    },
    path,
    process::{Child, Command},
    sync::atomic::Ordering,
    time::Duration,
};

use async_signal::{Signal as Caught, Signals};
use futures::StreamExt;
use rustix::process::{self, Signal};
use smol::future::{self, block_on, or};
use warren_base::on_thread;
use warren_runner::{own_program, passing};

pub use self::guard::{GUARD_ARGUMENT, GuardCalls, run_guard};
use super::{
    WAS_INTERRUPTED,
    caller::{HOLD_VARIABLE, board_query, no_thread, notices, report, wait_reporter},
};
use crate::app::{
    cli::Hold,
    frontend::{
        ctl::{
            CtlError,
            any::{Held, Query},
            pubsub::seconds,
            sockets,
        },
        json::{self, Object, Reading, value::string},
    },
    signals::is_ignored,
};

/// The signals that are passed on. This process outlasts them, so that the command can still clean up its board.
const PASSED: [(Caught, Signal); 4] = [
    (Caught::Hup, Signal::HUP),
    (Caught::Int, Signal::INT),
    (Caught::Quit, Signal::QUIT),
    (Caught::Term, Signal::TERM),
];

/// The guard's last report.
struct Outcome {
    code: u8,
    /// Whether the guard goes on, to wait for the node's return.
    is_guard_staying: bool,
}

enum Event {
    /// The guard has reported the outcome, or has died.
    Ended(Option<Outcome>),
    Signal(Caught),
}

/// Runs the command while a board is held, and returns the exit code. Only a wrong command line is an error, and
/// any other failure is printed here.
pub(crate) fn hold_board(args: Hold) -> Result<u8, CtlError> {
    if args.command.is_empty() {
        return Err(CtlError::Usage("the command is missing: warren hold [--on NAME] -- COMMAND".into()));
    }
    let mut query = board_query(args.control.clone(), args.room.as_deref(), &args.tag)?;
    query.device.clone_from(&args.on);
    query.exclude(&args.except)?;
    let wait = seconds("wait", args.wait.as_deref())?;
    let mut guard = Command::new(own_program());
    guard.arg(GUARD_ARGUMENT);
    Ok(pass_control(&mut guard, args.control)
        .and_then(|()| run_held(guard, &args.command, &query, wait))
        .unwrap_or_else(report))
}

/// Makes the guard and the command use the node that `--control` or `--state-dir` has chosen.
fn pass_control(command: &mut Command, control: Option<String>) -> Result<(), CtlError> {
    if (control.is_some() || sockets::state_dir().is_some())
        && let Some(socket) = sockets::existing_sockets(control)?.pop()
    {
        command.env("WARREN_CONTROL", path::absolute(&socket).unwrap_or(socket));
    }
    Ok(())
}

fn run_held(
    mut guard: Command,
    words: &[String],
    query: &Query,
    wait: Option<Duration>,
) -> Result<u8, CtlError> {
    on_thread::start_reactor().map_err(no_thread)?;
    let mut held = None;
    if query.hold.is_some() {
        // A script that holds a board may be called inside a hold. It shares that hold, if the board fits.
        query.list(&mut wait_reporter())?;
    } else {
        let held = held.insert(query.hold(wait, &mut wait_reporter())?);
        guard.env(HOLD_VARIABLE, &held.token).env("WARREN_BOARD", &held.name);
    }
    let failed = |e: io::Error| CtlError::Failed(format!("cannot watch the command: {e}"));
    let signals = catch_signals().map_err(failed)?;
    descendants::adopt_orphans();
    // A shell that has replaced itself by this process may have left its children here.
    let strangers = descendants::list();
    let (mut guard, link) = start_guard(guard, words, held.as_ref()).map_err(failed)?;
    let Some(outcome) = follow_guard(link, signals) else {
        descendants::kill_all_except(&strangers);
        if let Some(held) = held {
            // The node may be gone.
            let _ = held.node.shutdown(Shutdown::Write);
        }
        return Err(CtlError::Failed("the command was killed, because its guard has died".into()));
    };
    if !outcome.is_guard_staying {
        // The status adds nothing to the outcome.
        let _ = guard.wait();
    }
    Ok(outcome.code)
}

/// Starts the guard, and returns it with the connection to it.
fn start_guard(mut guard: Command, words: &[String], held: Option<&Held>) -> io::Result<(Child, UnixStream)> {
    let (mut link, theirs) = UnixStream::pair()?;
    let mut files = vec![io::stdin().as_fd().try_clone_to_owned()?.into()];
    let mut order = Object::new().array("command", words.iter().map(|word| string(word)));
    if let Some(held) = held {
        files.push(held.node.try_clone()?.into());
        order = order.text("board", &held.name).text("token", &held.token).flag_if("lease", held.has_lease);
    }
    passing::pass(link.as_fd(), b"\n", &files)?;
    let child = guard.stdin(OwnedFd::from(theirs)).spawn()?;
    drop(guard);
    link.write_all((order.line() + "\n").as_bytes())?;
    Ok((child, link))
}

/// Passes signals on to the guard until it has reported the outcome. Returns `None` if it has died before.
fn follow_guard(mut link: UnixStream, mut signals: Signals) -> Option<Outcome> {
    let reports = BufReader::new(link.try_clone().ok()?);
    let mut outcome = on_thread::begin(move || read_reports(reports)).ok()?;
    loop {
        let end = async { Event::Ended((&mut outcome).await.ok().flatten()) };
        let signal = async {
            match signals.next().await {
                Some(Ok(signal)) => Event::Signal(signal),
                _ => future::pending().await,
            }
        };
        match block_on(or(signal, end)) {
            Event::Ended(outcome) => return outcome,
            Event::Signal(caught) => {
                WAS_INTERRUPTED.fetch_or(caught == Caught::Int, Ordering::Relaxed);
                // A terminal sends the signals of its keys to the command too.
                let is_from_keys = matches!(caught, Caught::Int | Caught::Quit) && is_in_foreground();
                if !is_from_keys && let Some((_, signal)) = PASSED.iter().find(|(known, _)| *known == caught)
                {
                    // The guard may have just exited.
                    let _ = link.write_all(&[signal.as_raw() as u8]);
                }
            }
        }
    }
}

/// Prints the guard's notices, up to its last report.
fn read_reports(reports: impl BufRead) -> Option<Outcome> {
    for line in reports.lines() {
        let report = json::read(&line.ok()?)?;
        if let Some(code) = report.number("code") {
            return Some(Outcome { code: code as u8, is_guard_staying: report.has("stays") });
        }
        notices::print(report.text("notice"));
    }
    None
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
