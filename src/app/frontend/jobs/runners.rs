//! Gives the jobs of `warren exec` to a runner (see `jobs::runner`).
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
    path::{self, PathBuf},
    sync::{Arc, OnceLock},
};

use rustix::process::{self, WaitOptions};
use tinyjson::JsonValue;
use warren_base::{files::os_text, logs, on_thread};
use warren_engine::{
    api::{Answer, BoardEvent, Handle, Refusal},
    settings::{Config, ControlSocket, IdentitySource},
};
use warren_net::internal::transport::readiness::PolledSocket;
use warren_runner::{RunnerSettings, own_program};

use super::{dispatch::Dispatcher, port_guard};
use crate::app::{
    config::{file::named_files, reload::ReadOptions},
    frontend::json::{self, Object, Reading, value::string},
    spawn::Spawn,
};

/// The environment variable that tells a runner that its standard input is its connection to the node. Its value
/// is the node's [`RunnerSettings`].
pub(in crate::app::frontend) const OWN_RUNNER_VARIABLE: &str = "WARREN_OWN_RUNNER";

/// The function that starts a child process. It is set only for the commands that run a lasting node.
pub(crate) static SPAWN: OnceLock<Spawn> = OnceLock::new();

/// The settings of this process's node.
static SETTINGS: OnceLock<RunnerSettings> = OnceLock::new();

fn settings_of(config: &Config) -> RunnerSettings {
    let mut secrets = Vec::from_iter(config.kept.as_ref().map(|kept| match kept.peers.extension() {
        // The files beside a key are hidden by their modes.
        Some(_) => kept.clock.clone(),
        None => kept.peers.with_file_name(""),
    }));
    if let IdentitySource::File(key) | IdentitySource::State(key) = &config.identity {
        secrets.push(key.clone());
    }
    if let ControlSocket::At(socket) | ControlSocket::Usual(socket) = &config.control {
        secrets.push(socket.clone());
    }
    let others = [&config.history, &config.private_rooms, &config.source.file, &config.identity_out];
    secrets.extend(others.into_iter().flatten().cloned());
    let options = &ReadOptions::of(&config.source).all;
    secrets.extend(named_files(options).into_iter().flatten());
    let inboxes = config.file_rules.iter().filter_map(|rule| rule.dir.as_ref());
    secrets.extend(env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from));
    let shared = options.share_with_jobs.iter().map(os_text::decode);
    RunnerSettings {
        is_unconfined: config.unconfined_jobs,
        secrets: secrets.iter().filter_map(|path| path::absolute(path).ok()).collect(),
        inboxes: inboxes.map(os_text::decode).collect(),
        shared: shared.filter_map(|path| path::absolute(path).ok()).collect(),
        history: config.history.as_ref().and_then(|dir| path::absolute(dir).ok()),
        home: env::var_os("HOME").map(PathBuf::from).filter(|home| home.is_absolute()),
    }
}

/// Reads the fields of [`add_settings`]. Without them, jobs are confined.
pub(super) fn parse_settings(line: &str) -> RunnerSettings {
    let fields = line.parse().unwrap_or(JsonValue::Null);
    let paths = |name| fields.texts(name).into_iter().map(os_text::decode).collect();
    let path = |name| fields.has(name).then(|| os_text::decode(fields.text(name)));
    RunnerSettings {
        is_unconfined: fields.has("unconfined"),
        secrets: paths("secrets"),
        home: path("home"),
        inboxes: paths("inboxes"),
        shared: paths("shared"),
        history: path("history"),
    }
}

fn add_settings(object: Object, settings: &RunnerSettings) -> Object {
    let text = |path: &PathBuf| string(&os_text::encode(path));
    object
        .flag_if("unconfined", settings.is_unconfined)
        .array("secrets", settings.secrets.iter().map(text))
        .array("inboxes", settings.inboxes.iter().map(text))
        .array("shared", settings.shared.iter().map(text))
        .maybe("history", settings.history.as_ref().map(os_text::encode).as_ref())
        .maybe("home", settings.home.as_ref().map(os_text::encode).as_ref())
}

/// Records the node's settings, and returns the task that serves jobs with its own runner until the node stops.
pub(crate) fn serve_own(config: &Config, handle: Handle) -> impl Future<Output = ()> + use<> {
    let settings = SETTINGS.get_or_init(|| settings_of(config));
    let dir = config.kept.as_ref().map(|kept| kept.named("jobs"));
    port_guard::on_node_start(config, dir.as_deref());
    let spawn = if config.no_runner { None } else { SPAWN.get() };
    async move {
        let Some(spawn) = spawn else { return };
        let Ok(mut dispatcher) = Dispatcher::register(&handle).await else { return };
        let start = || {
            start(*spawn, dir.as_ref(), settings)
                .inspect_err(|e| logs::warn!("cannot start the runner of jobs: {e}"))
        };
        // A runner cleans up after a crash, and makes its cache give way, also while no job comes.
        let mut is_wanted = dir.as_ref().is_some_and(|dir| dir.exists());
        loop {
            let mut first = None;
            if !std::mem::take(&mut is_wanted) {
                let Some(call) = dispatcher.next_call().await else { return };
                first = Some(call);
            }
            let job_users = (!settings.is_unconfined).then(port_guard::users_of_own_runner);
            // A runner that dies in a job is replaced at once, because its successor removes what is left of that job.
            while let Ok(runner) = start()
                && dispatcher.pass_calls(first.take(), &runner, job_users.as_deref()).await
            {}
        }
    }
}

/// Serves jobs with a `warren runner` that has connected to the control socket, until it disconnects.
/// `upgrade` has the ID of the user that its jobs run as.
pub(in crate::app::frontend) async fn serve_attached(upgrade: JsonValue, socket: OwnedFd, handle: Handle) {
    let Ok(runner) = PolledSocket::new(Arc::new(socket.into())) else { return };
    let settings = SETTINGS.get_or_init(RunnerSettings::default);
    let answer = |result| {
        let answer =
            add_settings(Object::continued(json::answer_line("upgrade", Some("0"), &result)), settings);
        // The runner may be gone.
        let _ = runner.get_ref().send((answer.line() + "\n").as_bytes());
    };
    let Ok(mut dispatcher) = Dispatcher::register(&handle).await else {
        let why =
            "the node has a runner already; start the node with --no-runner, and only one 'warren runner'";
        return answer(Err(Refusal::Tunnel(why.into())));
    };
    let user = upgrade.number("user").unwrap_or_default() as u32;
    let shares_key = settings.is_unconfined && (user == 0 || user == process::geteuid().as_raw());
    handle.report_board_event(BoardEvent::RunnerAttached { shares_key }).await;
    answer(Ok(Answer::Done));
    port_guard::on_runner_attached().await;
    let job_users = (!settings.is_unconfined).then(|| port_guard::users_of_attached_runner(&upgrade));
    dispatcher.pass_calls(None, &runner, job_users.as_deref()).await;
    handle.report_board_event(BoardEvent::RunnerDetached).await;
}

/// Starts a runner, and returns the connection to it. The runner exits when that connection closes.
fn start(spawn: Spawn, dir: Option<&PathBuf>, settings: &RunnerSettings) -> io::Result<PolledSocket> {
    let mut words = vec![os_text::encode(own_program()), "runner".into()];
    words.extend(dir.map(|dir| format!("--dir={}", os_text::encode(dir))));
    let (ours, theirs) = UnixStream::pair()?;
    let variable = format!("{OWN_RUNNER_VARIABLE}={}", add_settings(Object::new(), settings).line());
    let child = spawn(&words, &variable, [theirs.as_fd(), io::stderr().as_fd()])?;
    // The runner reports its own errors, so its status is only collected.
    on_thread::detach(move || _ = process::waitpid(Some(child), WaitOptions::empty()))?;
    PolledSocket::new(Arc::new(OwnedFd::from(ours).into()))
}
