//! Implements `warren exec`: finds a board, gives it the job, and turns the job's end into an exit code.

mod environment;
mod manifest;
pub(super) mod notices;
mod outputs;
mod results;
mod session;
mod signals;
mod terminal;
mod upload;

use std::{
    env,
    sync::Arc,
    time::{Duration, Instant},
};

use smol::future::block_on;
use warren_base::on_thread;
use warren_runner::{places::SHARING_HINT, wire::Exit};
use warren_tunnels::{Service, limits::FLEET_NODES};

use self::{
    manifest::Manifest,
    outputs::Outputs,
    results::Results,
    session::{Ending, Session},
};
use crate::app::{
    cli::Exec,
    frontend::{
        ctl::{
            CtlError,
            any::{Claimed, Query, print_details},
            client::ThrottlingWatch,
            pubsub::{parse_timeout, seconds},
        },
        json::Reading,
    },
};

// The exit codes are those of `timeout` and of shells.
pub(super) const TIMED_OUT: u8 = 124;
pub(super) const FAILED: u8 = 125;
pub(super) const SIGNALLED: u8 = 128;
const BROKEN_PIPE: u8 = SIGNALLED + 13;

/// The environment variable by which the jobs inside `warren hold` find their board.
pub(super) const HOLD_VARIABLE: &str = "WARREN_HOLD";

/// How long a caller waits for a board before it says so.
const QUIET_WAIT: Duration = Duration::from_secs(1);

/// A job, with the limit of `--wait`.
struct Call {
    manifest: Manifest,
    wait: Option<Duration>,
}

/// Runs the program on a board, and returns the exit code. Only a wrong command line is an error, and any other
/// failure is printed here.
pub(crate) fn run_program(args: Exec) -> Result<u8, CtlError> {
    if args.all && args.on.is_some() {
        return Err(CtlError::Usage("give one of --on and --all".into()));
    }
    if let Some(path) = &args.report {
        notices::report_to(path)?;
    }
    let mut query = board_query(args.control.clone(), args.room.as_deref(), &args.tag)?;
    query.device.clone_from(&args.on);
    query.exclude(&args.except)?;
    let wait = seconds("wait", args.wait.as_deref())?;
    let timeout = parse_timeout(args.timeout.clone(), 0)?;
    let manifest = match Manifest::new(&args, timeout) {
        Err(CtlError::Failed(why)) => return Ok(report(CtlError::Failed(why))),
        manifest => manifest?,
    };
    query.tags.extend(manifest.architecture.map(String::from));
    let call = Call { manifest, wait };
    let result = on_thread::start_reactor()
        .map_err(no_thread)
        .and_then(|()| if args.all { run_on_all(call, &query) } else { call.run_on_one(query, None) });
    Ok(result.unwrap_or_else(report))
}

/// Returns a query for boards. Inside `warren hold`, it finds only the held board.
pub(super) fn board_query(
    control: Option<String>,
    room: Option<&str>,
    tags: &[String],
) -> Result<Query, CtlError> {
    let mut query = Query::new(&Service::Exec.to_string(), control, room, tags)?;
    query.hold = env::var_os(HOLD_VARIABLE)
        .filter(|token| !token.is_empty())
        .map(|token| token.to_string_lossy().into());
    Ok(query)
}

/// Runs the job on all boards that fit, and returns the highest exit code.
fn run_on_all(call: Call, query: &Query) -> Result<u8, CtlError> {
    let call = Arc::new(call);
    let mut code = 0;
    let listed = query.list(&mut wait_reporter())?;
    for name in listed.texts("unknown") {
        notices::print(&format!(
            "{name} is offline and left out; this node has not learned that it is a board"
        ));
    }
    // A node has tunnels to only so many peers at once.
    for boards in listed.list("devices").chunks(FLEET_NODES) {
        let mut jobs = Vec::new();
        for board in boards {
            let call = call.clone();
            let mut query = query.clone();
            query.device = Some(board.text("peerId").into());
            let name = board.text("name").to_owned();
            let run = move || call.run_on_one(query, Some(&name)).unwrap_or_else(report);
            jobs.push(on_thread::begin(run).map_err(no_thread)?);
        }
        for job in jobs {
            code = code.max(block_on(job).unwrap_or(FAILED));
        }
    }
    Ok(code)
}

impl Call {
    /// Runs the job on the first free board that accepts it. `label` is the board's name if other boards run the
    /// job too. Their outputs and results are then kept apart, and none gets input or signals.
    fn run_on_one(&self, mut query: Query, label: Option<&str>) -> Result<u8, CtlError> {
        let mut has_declined = false;
        loop {
            let Claimed { peer, name, socket, work, node_socket } = match query
                .claim(self.wait, &mut wait_reporter())
            {
                // The boards that have declined were reported already.
                Err(CtlError::Refused(_)) if has_declined => return Ok(FAILED),
                // With `--all`, the headline that no board can run the program would be wrong.
                Err(CtlError::Refused(refusal)) if label.is_some() => {
                    return Err(CtlError::Failed(refusal.why.lines().next_back().unwrap_or_default().into()));
                }
                claimed => claimed?,
            };
            let results =
                Results::new(&self.manifest.job.results, label.map(|name| results::folder_of(name, &peer)));
            let session = Session::new(&self.manifest, &name, Outputs::new(label), results);
            let _watch = ThrottlingWatch::begin(node_socket, peer.parse()?, &name, notices::print);
            let ending = session.run(socket, label.is_none());
            if let (Ending::Failed(_) | Ending::OutputClosed, Some(signal)) =
                (&ending, signals::abandoning_signal())
            {
                notices::print(&format!("the job on {name} is abandoned, and the board kills it"));
                return Ok(SIGNALLED | signal);
            }
            match &ending {
                Ending::Exited { exit, .. } if is_success(exit) => {}
                Ending::OutputClosed => {}
                // The user's interrupt is not the board's fault.
                _ if super::was_interrupted() => {}
                _ => work.report_failure(),
            }
            if let Some(limit) = work.reached_limit()
                && !matches!(
                    ending,
                    Ending::Exited { exit: Exit { is_abandoned: false, .. }, .. } | Ending::OutputClosed
                )
            {
                let seconds = limit.as_secs();
                notices::print(&format!(
                    "the job on {name} was ended, because it took longer than the board's --max-job-time of {seconds} s"
                ));
                return Ok(TIMED_OUT);
            }
            match ending {
                Ending::Exited { exit, has_all_results } => {
                    let code = exit_code(&exit, &peer, &name);
                    return Ok(if code == 0 && !has_all_results { FAILED } else { code });
                }
                Ending::OutputClosed => return Ok(BROKEN_PIPE),
                // The program has not started, so another board may try.
                Ending::Declined(why) => notices::print(&format!("{name} cannot run the program: {why}")),
                // The program may have run, and may have touched hardware, so the job is not repeated.
                Ending::Failed(why) => {
                    return Err(CtlError::Failed(format!("the job on {name} has failed: {why}")));
                }
            }
            if query.device.is_some() || query.hold.is_some() {
                return Ok(FAILED);
            }
            has_declined = true;
            query.except.push(peer);
        }
    }
}

fn is_success(exit: &Exit) -> bool {
    exit.code == 0 && exit.signal == 0 && !exit.was_stopped()
}

/// Returns the exit code for the end of a job. After a failure, it also names the board, which may be the cause.
fn exit_code(exit: &Exit, peer: &str, board: &str) -> u8 {
    let (code, how) = if exit.is_timed_out {
        (TIMED_OUT, "was killed, because it took longer than --timeout allows".into())
    } else if exit.is_abandoned {
        (FAILED, "was killed, because the board had lost contact with this command".into())
    } else if exit.is_out_of_space {
        (
            FAILED,
            "was stopped, because the board's disk was nearly full and its history needs the space".into(),
        )
    } else if exit.signal != 0 {
        (SIGNALLED | exit.signal as u8, format!("was ended by signal {}", exit.signal))
    } else {
        (u8::try_from(exit.code).unwrap_or(u8::MAX), format!("has exited with {}", exit.code))
    };
    if code != 0 && exit.was_confined && !exit.was_stopped() && !super::was_interrupted() {
        notices::print(&format!("the program on {board} {how} ({SHARING_HINT})"));
    } else if code != 0 {
        notices::print(&format!("the program on {board} {how}"));
    }
    if !exit.was_stopped() {
        notices::record_exit(peer, board, code);
    }
    code
}

/// Returns a function that says what this command waits for, once that takes long.
pub(super) fn wait_reporter() -> impl FnMut(&str) {
    let began = Instant::now();
    let mut last_report = String::new();
    let mut has_named_holder = false;
    move |awaited| {
        // The names after the semicolon change often, and are not worth a further line. A hold is, since it may
        // last for hours.
        let kind = awaited.split(';').next().unwrap_or_default();
        let is_hold_new = !has_named_holder && awaited.contains("; held: ");
        if began.elapsed() >= QUIET_WAIT && (kind != last_report || is_hold_new) {
            notices::print(&format!("waiting for {awaited}"));
            last_report = kind.into();
            has_named_holder |= is_hold_new;
        }
    }
}

/// Prints a failure of warren, and returns its exit code.
pub(super) fn report(error: CtlError) -> u8 {
    notices::print(&print_details(error, notices::print).to_string());
    FAILED
}

pub(super) fn no_thread(error: std::io::Error) -> CtlError {
    CtlError::Failed(format!("the system refuses a thread ({error})"))
}
