//! Gives the jobs of `warren exec` to a *runner*, the process that runs them (see `jobs::runner`).
//!
//! A node starts its own runner when the first permitted caller appears. This is the only process that a node
//! ever starts. With `--no-runner`, the user starts `warren runner` instead, which attaches through the control
//! socket and may run the jobs as another user.

use std::{
    env, io,
    os::{
        fd::{AsFd, OwnedFd},
        unix::net::UnixStream,
    },
    path::PathBuf,
    sync::{Arc, OnceLock},
};

use rustix::process::{self, WaitOptions};
use tinyjson::JsonValue;

use super::dispatch::Dispatcher;
use crate::{
    app::frontend::json::{self, Reading},
    base::{files::os_text, logs, on_thread, spawn::Spawn},
    engine::{
        api::{Answer, Handle, Refusal, boards::BoardEvent},
        settings::Service,
    },
    net::transport::readiness::PolledSocket,
};

/// The environment variable that tells a runner that its standard input is its connection to the node.
pub(in crate::app::frontend) const OWN_RUNNER_VARIABLE: &str = "WARREN_OWN_RUNNER";

/// The function that starts a child process. It is set only for the commands that run a lasting node.
pub(crate) static SPAWN: OnceLock<Spawn> = OnceLock::new();

/// Serves jobs with the node's own runner, which works in `dir`, until the node stops.
pub(crate) async fn serve_own(dir: Option<PathBuf>, handle: Handle) {
    let Some(spawn) = SPAWN.get() else { return };
    let Ok(mut dispatcher) = register(&handle).await else { return };
    while let Some(call) = dispatcher.next_pooled().await {
        let mut first = Some(call);
        // A runner that dies in a job is replaced at once, because its successor kills what is left of that job.
        while let Ok(runner) =
            start(*spawn, dir.as_ref()).inspect_err(|e| logs::warn!("cannot start the runner of jobs: {e}"))
            && dispatcher.pass_calls_from(first.take(), &runner).await
        {}
    }
}

/// Serves jobs with a `warren runner` that has connected to the control socket, until it disconnects.
/// `upgrade` has the ID of the user that its jobs run as.
pub(super) async fn serve_attached(upgrade: JsonValue, socket: OwnedFd, handle: Handle) {
    let Ok(runner) = PolledSocket::new(Arc::new(socket.into())) else { return };
    let answer = |result| {
        // The runner may be gone.
        let _ = runner.get_ref().send((json::answer_line("upgrade", Some("0"), &result) + "\n").as_bytes());
    };
    let Ok(mut dispatcher) = register(&handle).await else {
        let why =
            "the node has a runner already; start the node with --no-runner, and only one 'warren runner'";
        return answer(Err(Refusal::Tunnel(why.into())));
    };
    let user = upgrade.number("user").unwrap_or_default() as u32;
    let shares_key = user == 0 || user == process::geteuid().as_raw();
    handle.report_board_event(BoardEvent::RunnerAttached { shares_key }).await;
    answer(Ok(Answer::Done));
    dispatcher.pass_calls(&runner).await;
    handle.report_board_event(BoardEvent::RunnerDetached).await;
}

/// Offers the service for jobs. Only permissions from the configuration and the stored list apply to it.
async fn register(handle: &Handle) -> Result<Dispatcher, Refusal> {
    Dispatcher::register(handle, Service::exec(), Vec::new(), Vec::new()).await
}

/// Starts a runner, and returns the connection to it. The runner exits when that connection closes.
fn start(spawn: Spawn, dir: Option<&PathBuf>) -> io::Result<PolledSocket> {
    // The program's file may have been replaced or removed by an upgrade.
    let program = env::current_exe().ok().filter(|path| path.exists());
    let mut words = vec![program.map_or_else(|| "/proc/self/exe".into(), os_text::encode), "runner".into()];
    words.extend(dir.map(|dir| format!("--dir={}", os_text::encode(dir))));
    let (ours, theirs) = UnixStream::pair()?;
    let child = spawn(&words, &format!("{OWN_RUNNER_VARIABLE}=1"), [theirs.as_fd(), io::stderr().as_fd()])?;
    // The runner reports its own errors, so its status is only collected.
    on_thread::detach(move || _ = process::waitpid(Some(child), WaitOptions::empty()))?;
    PolledSocket::new(Arc::new(OwnedFd::from(ours).into()))
}
