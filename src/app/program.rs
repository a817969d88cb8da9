//! Implements the subcommands to which `entry` dispatches.
//!
//! This file has `run`, `relay`, `id`, `nat` and `completions`. Most of it starts a node: it opens the
//! control socket and the servers, connects standard input and output to a frontend, and handles signals. The
//! subcommands that are clients of a node are in `clients`.

mod attaching;
pub(crate) mod backup;
mod check;
pub(crate) mod clients;
mod ineffective;
mod named;
pub(crate) mod pairing;
mod shared;
mod supervisor;

use std::{
    io::{self, IsTerminal},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use rustix::fs::FileType;
use smol::{Executor, Task, future};
use warren_base::{
    accounts::Account, bell::WhenWoken, delay::Delay, faults::FaultList, files::os_text, memory, on_thread,
    store::Watch, task, timeout::timeout,
};
use warren_engine::{
    api::{Authority, Command, Handle},
    limits::{GOODBYE, KEY_LOCK_OF_CLIENT},
    logs::{self, LogConfig},
    node::{Node, StartFault},
    settings::{self, Config, ConfigError, IdentitySource, name_notes::name_notes},
    state_dir::{NoKey, TokenPermissions},
};
use warren_model::{
    Invitation,
    error_stream::{detach_errors, print_error},
    features::{self, Feature},
    identity::{self, IdentityError},
    spelling,
};
use warren_net::internal::transport::proxy::Proxy;
use warren_rooms::limits::DELIVERY_LOOK;
use warren_tunnels::ports;

use self::{named::PendingServer, supervisor::Deadline};
use crate::{
    app::{
        cli::{self, NodeOptions},
        config::{
            config_of,
            file::note_environment_file,
            read_config,
            reload::ReadOptions,
            subcommands::{IdConfig, NatConfig},
        },
        frontend::{
            control::{self, Control, ControlError},
            ctl, fleet, jobs, json,
            json_lines::{self, Carrier},
            metrics::MetricsServer,
            mqtt::{MqttServer, SessionFile},
            stdio::{self, Lines, Output},
            terminal::{self, Pipe},
            web::WebServer,
        },
        nat_report,
        signals::Signals,
        standard_streams::{print, waiting},
    },
    embed::Host,
};

/// How often a node that is built with glibc gives freed memory back to the system.
const HEAP_TRIM: Duration = Duration::from_secs(30);

/// An error with which the program exits. It is unrelated to the faults of a running node.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Fault {
    /// The command line or a configuration file is wrong.
    #[error("{0}")]
    Usage(#[from] ConfigError),
    #[error("{0}")]
    Completions(#[from] cli::NoCompletions),
    #[error("{0}")]
    Identity(#[from] IdentityError),
    /// The key file at this path is locked.
    #[error(
        "another warren uses the identity file '{0}'; give this one its own with --state-dir or --identity, or \
         wait if that is a command such as 'warren ask'"
    )]
    InUse(String),
    #[error("{0}")]
    Start(#[from] StartFault),
    #[error("--{option} '{addr}' cannot be used: {why}; give --{option} another address")]
    Bind { option: &'static str, addr: SocketAddr, why: io::Error },
    #[error("standard input or output failed: {0}")]
    Stdio(io::Error),
    #[error("cannot examine the NAT of this machine: {0}")]
    Nat(String),
    #[error("cannot start a thread: {0}; a limit on processes or memory is too low for this program")]
    Threads(io::Error),
    #[error("cannot receive signals: {0}")]
    Signals(io::Error),
    /// The control socket given with `--control` cannot be created.
    #[error("{0}")]
    Control(String),
    /// The node has stopped before all its state was on disk.
    #[error("the node has ended without saving all: {0}")]
    Unsaved(String),
    #[error(
        "there is no home directory for a key, so no node would have this peer ID; give --identity or --state-dir"
    )]
    NoHome,
    /// `warren exec` passes on this exit code, and has nothing to report.
    #[error("the program has exited with {0}")]
    Program(u8),
    /// Any other failure, such as that of a client command, `--check` or a backup. `code` is the exit code.
    #[error("{why}")]
    Ctl { code: u8, why: String },
}

impl Fault {
    /// Returns the exit code. docs/reference/exit-codes.md lists them.
    pub(crate) fn code(&self) -> u8 {
        match self {
            Fault::Usage(_) | Fault::Completions(_) => 2,
            Fault::Program(code) | Fault::Ctl { code, .. } => *code,
            _ => 1,
        }
    }
}

impl From<NoKey> for Fault {
    fn from(why: NoKey) -> Self {
        match why {
            NoKey::File(e) => Fault::Identity(e),
            NoKey::InUse(path) => Fault::InUse(path),
        }
    }
}

/// Implements `warren run` and `warren relay`, including `--check`. `trim` returns freed memory to the
/// system.
pub(crate) fn check_and_run(args: NodeOptions, trim: Option<fn()>) -> Result<(), Fault> {
    let is_check = args.check;
    if features::ROOMS.is_built && io::stdin().is_terminal() {
        for invitation in args.room.iter().flat_map(|room| room.parse::<Invitation>()) {
            invitation.check_pasted().map_err(ConfigError::from)?;
        }
    }
    let mut config = configure(args)?;
    ineffective::check(&config)?;
    // With a temporary identity, the node would remember nothing.
    config.needs_key_file |= config.remembers;
    // Warn about names that look mistyped. A node does that itself for each room that it joins.
    let unjoined_rooms = if is_check { &config.rooms[..] } else { &[] };
    for room in unjoined_rooms.iter().chain(&config.batch_texts) {
        if let Some(warning) = spelling::misspelling_warning("room", room.as_str()) {
            print_error(&warning);
        }
    }
    if let Some(nick) = &config.nick
        && nick.as_str().starts_with(spelling::is_quote)
        && let Some(warning) = spelling::misspelling_warning("nickname", nick.as_str())
    {
        print_error(&warning);
    }
    if is_check {
        // The smallest build leaves the path checks out, to save space.
        return if features::CONTROL.is_built { check::paths(&config) } else { Ok(()) };
    }
    // An empty room file is only an error if there is something to send. Otherwise the node still starts,
    // since it may be the only remote access to its machine.
    let mut has_input = config.stdin && !config.json && !io::stdin().is_terminal();
    // A supervisor gives its service /dev/null, whose end would stop a node that has lost the option `no-stdin`.
    if features::ROOMS.is_built && has_input && config.source.blank_file.is_some() && is_input_a_device() {
        config.stdin = false;
        has_input = false;
    }
    if let Some(file) = &config.source.empty_file
        && (has_input || !config.publish.is_empty())
    {
        let why = "it names no room; put a room or an invitation into it, or give --room".into();
        return Err(ConfigError::RoomFile { file: file.into(), why }.into());
    }
    // If the user's node runs already, chat through it instead of starting a second one.
    if features::HAS_ATTACHING && attaching::chat(&config)? {
        return Ok(());
    }
    node(config, trim, None)
}

/// Whether standard input is a device, as opposed to a pipe, a socket or a file.
fn is_input_a_device() -> bool {
    rustix::fs::fstat(io::stdin())
        .is_ok_and(|stat| FileType::from_raw_mode(stat.st_mode) == FileType::CharacterDevice)
}

/// Builds a node's configuration from the command line and the configuration file. Without `--config`,
/// `warren run` reads the user's default file.
fn configure(mut args: NodeOptions) -> Result<Config, Fault> {
    let file = args.config.as_ref().map(os_text::decode).or_else(settings::user_file_path);
    // While this lives, the user gets a message if reading the file hangs.
    let _watch = file.map(|file| Watch::printing(&file, print_error));
    let default_file =
        if args.config.is_none() && args.mode == cli::Mode::Run { settings::user_file() } else { None };
    if default_file.is_some() {
        args.config.clone_from(&default_file);
    }
    if features::ROOMS.is_built
        && let Some(file) = &args.config
    {
        note_environment_file(&os_text::decode(file));
    }
    if !args.check {
        // A node must not block on standard error, so write to it from a thread.
        detach_errors();
    }
    let mut config = read_config(args, default_file.is_some())?;
    let is_chat = features::EDITOR.is_built && config.stdin && !config.json;
    config.is_interactive = is_chat && io::stdin().is_terminal() && io::stdout().is_terminal();
    if let Some(file) = default_file {
        let note = format!("options are read from '{file}'");
        logs::set(config.log);
        // Use a warning, which is shown without -v: the user may have forgotten about this file.
        if config.is_interactive { print_error(&note) } else { logs::warn!("{note}") }
    }
    Ok(config)
}

/// Implements `warren id`: prints the peer ID and the public key, and creates the key if it is missing.
pub(crate) fn show_id(mut args: cli::Id) -> Result<(), Fault> {
    let uses_default_paths =
        args.identity.is_none() && args.state_dir.is_none() && args.secret_key_seed.is_none();
    // Follow the user's configuration file, to show the identity that `warren run` would use.
    let config = settings::user_file();
    if uses_default_paths && config.is_some() {
        let file_config = config_of(NodeOptions { config, ..NodeOptions::default() })?;
        let options = &ReadOptions::of(&file_config.source).all;
        args.identity = options.identity.clone();
        args.state_dir = options.state_dir.clone();
    }
    let config = IdConfig::check(args)?;
    logs::set(LogConfig::default());
    let key = match &config.identity {
        IdentitySource::File(path) | IdentitySource::State(path) => {
            identity::load_or_create(path, config.generate)?
        }
        IdentitySource::Seed(seed) => identity::from_seed(*seed),
        IdentitySource::Temporary if config.identity_out.is_none() => return Err(Fault::NoHome),
        IdentitySource::Temporary => (config.generate)(),
    };
    if let Some(path) = &config.identity_out {
        identity::save(&key, path)?;
    }
    let public = key.public();
    let peer = public.to_peer_id();
    let encoded = public.encode_protobuf();
    // Other commands talk to the running node, which may be a service with another key.
    if features::CONTROL.is_built
        && uses_default_paths
        && let Some(running) =
            ctl::running_node_status_field("peerId").filter(|running| *running != peer.to_base58())
    {
        print_error(&format!(
            "the node that runs here has another key than this one; its peer ID is {running}"
        ));
    }
    let kind = identity::kind(&key);
    let text = if config.json {
        json::identity(&peer, kind, &encoded) + "\n"
    } else if config.is_short {
        format!("{peer}\n")
    } else {
        format!("peer ID     {peer}\npublic key  {kind} {}\n", json::hex(&encoded))
    };
    print(&text).map_err(Fault::Stdio)
}

/// Implements `warren nat`: examines this machine's NAT and prints a report.
pub(crate) fn show_nat(args: cli::Nat) -> Result<(), Fault> {
    if !features::STUN.is_built {
        return Err(Fault::Nat(format!("this warren was built without {}", features::STUN.noun)));
    }
    let config = NatConfig::check(args)?;
    logs::set(LogConfig::default());
    on_thread::start_reactor().map_err(Fault::Threads)?;
    let _waiting = waiting(&"answers of the router and of STUN servers");
    let mut report = nat_report::run(&config).map_err(Fault::Nat)?;
    let advice_of_running_node = if features::CONTROL.is_built { ctl::advice() } else { None };
    report.advice = report.advice.take().or(advice_of_running_node).or_else(|| report.relay_advice());
    let text = if config.json { json::nat_report(&report) + "\n" } else { report.to_string() };
    print(&text).map_err(Fault::Stdio)
}

/// Implements `warren completions`: prints the completion script for a shell.
pub(crate) fn show_completions(args: cli::Completions) -> Result<(), Fault> {
    print(args.script()?).map_err(Fault::Stdio)
}

/// A task that runs on the started node before the frontend does. If it returns `false`, the node stops.
type Prelude = Box<dyn FnOnce(Handle) -> future::BoxedLocal<bool>>;

/// Prepares the process, opens the node's key and state directory, and runs the node until it stops.
fn node(mut config: Config, trim: Option<fn()>, prelude: Option<Prelude>) -> Result<(), Fault> {
    memory::begin(config.keep.bytes, std::time::Instant::now());
    if !config.has_output {
        stdio::discard_output().map_err(Fault::Stdio)?;
    }
    if prelude.is_none() && !config.is_interactive {
        logs::show_access();
    }
    logs::set(config.log);
    on_thread::start_reactor().map_err(Fault::Threads)?;
    // Opening the state can take long, and a SIGHUP in that time must not be lost or end the process.
    let hangups = config.source.is_reloadable.then(Signals::hangup).transpose().map_err(Fault::Signals)?;
    if features::HAS_TUNNELS || features::RELAY_SERVER.is_built {
        ports::raise_file_limit();
    }

    // `deadline` limits the time for the shutdown. It is declared first so that it outlives the host, which
    // has the node's key and executor, since closing a file can hang too.
    let deadline = Deadline::default();
    let host = Host::open(&mut config, KEY_LOCK_OF_CLIENT)?;
    config.proxy = Proxy::from_environment();
    config.name_notes = name_notes(&config);
    config.source.is_service = !config.stdin && !config.source.forbids_remembering;
    if features::HISTORY.is_built {
        // Decide what the node remembers across restarts.
        config.decide_what_to_remember();
    }
    let kept = if features::HAS_BACKUPS { config.kept.as_ref() } else { None };
    // Record the paths of the node's files for `warren backup`.
    let _places = kept.and_then(|kept| {
        let option_files = ReadOptions::of(&config.source).files_to_record();
        warren_engine::backup::note(
            kept,
            &config.identity,
            config.history.as_deref(),
            &option_files,
            &config.faults,
        )
    });
    if let Some(path) = &config.identity_out {
        identity::save(&host.key, path)?;
    }
    run_node(config, &host, &deadline, hangups, trim, prelude)
}

/// Runs a node with its frontends and servers until it stops.
fn run_node(
    mut config: Config,
    host: &Host,
    deadline: &Deadline,
    hangups: Option<Signals>,
    trim: Option<fn()>,
    prelude: Option<Prelude>,
) -> Result<(), Fault> {
    let executor = &host.executor;
    // SIGHUP reloads the configuration if that is possible, and otherwise stops a node whose terminal was
    // closed. If neither applies, SIGHUP keeps its default action, or stays ignored (nohup).
    let signals = Signals::stop(hangups.is_none() && io::stdin().is_terminal()).map_err(Fault::Signals)?;
    let control = open_control(&config.control, &config.faults)?.or_else(|| open_in_state_dir(&config));
    let input = config.stdin.then(Lines::stdin).transpose().map_err(Fault::Stdio)?;
    let output = Output::stdout().map_err(Fault::Stdio)?;
    let metrics = bind(features::METRICS, config.metrics, &config.faults, MetricsServer::bind)?;
    let web = open_web(&config)?;
    // This finds the file of typed lines, and renames it if it still has its former path. That must
    // happen before the node starts, since `--history` may name the same path.
    let typed_lines_file = config.kept.as_ref().map(|kept| terminal::history_file(kept.history.clone()));
    let (node, handle) = host.start(&config)?;
    open_mqtt(&mut config, host, &node, &handle)?;
    if features::METRICS.is_built
        && let Some(metrics) = metrics
    {
        spawn_when_open(executor, &handle, metrics, MetricsServer::run).detach();
    }
    spawn_background_tasks(&config, executor, &handle, trim);
    if features::HAS_EDITING {
        // Remove the texts of edited and deleted messages from the file of typed lines.
        task::spawn(executor, terminal::forget_withdrawn(typed_lines_file.clone(), &handle)).detach();
    }
    handle.set_live_default(config.live);
    let events = handle.subscribe();
    if input.is_some() {
        // A node with standard input counts as showing its messages to a user.
        events.listen();
    }
    let control = spawn_control(control, executor, &handle);
    let web = match web {
        Some(web) if features::WEB.is_built => Some(spawn_web(web, &config, executor, &node, &handle)),
        _ => None,
    };
    if let Some(hangups) = hangups {
        task::spawn(executor, keep_reloading(hangups, handle.clone())).detach();
    }
    let stop = handle_signals(signals, handle.clone(), deadline);
    let stop_handle = handle.clone();
    let pipe = Arc::new(Pipe::new(ReadOptions::of(&config.source).all.piped_commands, config.publish.len()));
    let frontend = async {
        if features::PAIRING.is_built
            && let Some(prelude) = prelude
            && !prelude(handle.clone()).await
        {
            return Ok(());
        }
        if config.json {
            json_lines::run(&handle, events, input, output, Carrier::Stdio).await
        } else {
            terminal::serve(handle, events, input, output, typed_lines_file, is_quiet(&config), pipe.clone())
                .await
        }
    };
    let mut result = Ok(false);
    host.run(Box::pin(async {
        result = run_to_end(node, &stop_handle, frontend, stop).await;
        if matches!(result, Ok(true) | Err(Fault::Unsaved(_))) {
            // The node has stopped. Give the servers a short time to send their clients the last events.
            let finished = async {
                for server in [control, web].into_iter().flatten() {
                    server.await;
                }
            };
            timeout(GOODBYE, finished).await;
        }
    }));
    result?;
    if features::ROOMS.is_built { check_all_sent(&config.publish, &pipe, &stop_handle) } else { Ok(()) }
}

/// Whether a terminal hides addresses and connections. That does not suit a relay, whose operator wants its
/// addresses, or plain rooms, whose members have no names.
fn is_quiet(config: &Config) -> bool {
    config.log.verbosity == 0 && !config.is_relay && !config.plain
}

/// Fails if a node has stopped without sending all `texts` of `--publish`, or all lines of its piped input.
fn check_all_sent(texts: &[String], pipe: &Pipe, node: &Handle) -> Result<(), Fault> {
    let mut failures = Vec::from_iter(pipe.failure());
    let unsent = texts.len().saturating_sub(node.configured_texts_sent());
    if unsent > 0 {
        failures.push(format!("not sent: {unsent} of {} texts of --publish", texts.len()));
    }
    if failures.is_empty() { Ok(()) } else { Err(Fault::Ctl { code: 1, why: failures.join("; ") }) }
}

/// Spawns the background tasks that run beside the node and its servers.
fn spawn_background_tasks(
    config: &Config,
    executor: &Arc<Executor<'static>>,
    handle: &Handle,
    trim: Option<fn()>,
) {
    if features::FLEET.is_built {
        // This serves the peers that control this node remotely.
        task::spawn(executor, fleet::serve(handle.clone(), executor.clone())).detach();
    }
    if features::EXEC.is_built {
        task::spawn(executor, jobs::runners::serve_own(config, handle.clone())).detach();
    }
    if features::CONTROL.is_built {
        task::spawn(executor, supervisor::notify(handle.clone())).detach();
    }
    if let Some(trim) = trim {
        task::spawn(executor, keep_trimming(trim)).detach();
    }
}

/// Opens the server of `--web`.
fn open_web(config: &Config) -> Result<Option<PendingServer<WebServer>>, Fault> {
    let token = config.kept.as_ref().map(|kept| kept.web_token.clone());
    let faults = config.faults.clone();
    bind(features::WEB, config.web, &config.faults, move |addr| {
        WebServer::open(addr, token.as_deref(), &faults)
    })
}

/// Spawns the task that serves the control socket, if there is one.
fn spawn_control(
    control: Option<PendingServer<Control>>,
    executor: &Arc<Executor<'static>>,
    handle: &Handle,
) -> Option<Task<()>> {
    if !features::CONTROL.is_built {
        return None;
    }
    Some(spawn_when_open(executor, handle, control?, |control, _, handle| control.serve(handle)))
}

/// Spawns the task that runs the server of `--web`.
fn spawn_web(
    web: PendingServer<WebServer>,
    config: &Config,
    executor: &Arc<Executor<'static>>,
    node: &Node,
    handle: &Handle,
) -> Task<()> {
    let hosts = config.web_hosts.clone();
    let peers = node.handshakes();
    let run = move |web: WebServer, executor, handle| web.serve_pages(hosts, peers, executor, handle);
    spawn_when_open(executor, &page_handle(config, handle), web, run)
}

/// Returns the handle for the node's web page, restricted to the permissions of the page's access token. A
/// token that an older version has created keeps the fewer permissions that it had then.
fn page_handle(config: &Config, handle: &Handle) -> Handle {
    let may_grant = config.source.has_web_grants;
    let page = |may_edit| handle.clone().with_authority(Authority::Page { may_grant, may_edit });
    let Some(kept) = &config.kept else { return page(true) };
    let permissions = warren_engine::state_dir::load(kept);
    if permissions == TokenPermissions::Limited && !may_grant {
        logs::warn!(
            "the page's token may be from an early version, so the page cannot pair, grant permissions or download files; for that, \
             delete '{}' and restart",
            kept.web_token.display()
        );
        return handle.clone().with_authority(Authority::LimitedPage);
    }
    page(permissions == TokenPermissions::Editing)
}

/// Starts the MQTT server, if there is one.
fn open_mqtt(config: &mut Config, host: &Host, node: &Node, handle: &Handle) -> Result<(), Fault> {
    if features::MQTT.is_built
        && let Some(mqtt) = config.mqtt.take()
        && let Some(server) = bind(features::MQTT, Some(mqtt.addr), &config.faults, MqttServer::bind)?
    {
        let retained_bytes = config.keep.retained_bytes();
        // Count the memory that is allocated from here on as MQTT's.
        let _entered = Account::Mqtt.enter();
        let session_file =
            SessionFile::new(config, &host.key).waiting_for_disk(node.missing_disk(), &config.faults);
        let files = config.mqtt_files.clone();
        let origins = config.web_origins.clone();
        // Whether persistent sessions get the messages that arrive after they were reported as missing.
        let wants_late = config.mqtt_late;
        // Whether a leaf puts its clients' topics under its name.
        let is_site = config.mqtt_site;
        spawn_when_open(&host.executor, handle, server, move |server, _, handle| {
            let server = server
                .with_access_control(files, origins)
                .with_session_file(session_file)
                .with_late_if(wants_late);
            server.with_site_if(is_site).serve(mqtt, retained_bytes, handle)
        })
        .detach();
    }
    Ok(())
}

async fn keep_trimming(trim: fn()) {
    loop {
        Delay::new(HEAP_TRIM).await;
        trim();
    }
}

/// Spawns a task that runs a server as soon as its socket is open, unless the node stops first.
fn spawn_when_open<T: Send + 'static, F: Future<Output = ()> + Send>(
    executor: &Arc<Executor<'static>>,
    handle: &Handle,
    server: PendingServer<T>,
    serve: impl FnOnce(T, Arc<Executor<'static>>, Handle) -> F + Send + 'static,
) -> Task<()> {
    let spawner = executor.clone();
    let handle = handle.clone();
    task::spawn(executor, async move {
        if let Some(server) = server.opened(&handle).await {
            serve(server, spawner, handle).await;
        }
    })
}

/// Opens a server at `addr`, if one was given. The server's option has the same name as its feature.
///
/// This function is inlined so that a build without the feature does not link the server.
#[inline(always)]
fn bind<T: Send + 'static>(
    Feature { name: option, is_built, .. }: Feature,
    addr: Option<SocketAddr>,
    faults: &FaultList,
    listen: impl Fn(SocketAddr) -> io::Result<T> + Send + 'static,
) -> Result<Option<PendingServer<T>>, Fault> {
    if !is_built {
        return Ok(None);
    }
    let Some(addr) = addr else { return Ok(None) };
    let is_permanent = |e: &io::Error| e.kind() == io::ErrorKind::PermissionDenied;
    PendingServer::open(format!("--{option} {addr}"), move || listen(addr), is_permanent, faults)
        .map(Some)
        .map_err(|why| Fault::Bind { option, addr, why })
}

/// Opens the control socket. A permanent failure is fatal only if the path was given with `--control`.
fn open_control(
    wanted: &settings::ControlSocket,
    faults: &FaultList,
) -> Result<Option<PendingServer<Control>>, Fault> {
    match wanted {
        _ if !features::CONTROL.is_built => Ok(None),
        settings::ControlSocket::At(path) => {
            let option = format!("--control {}", path.display());
            let path = path.clone();
            PendingServer::open(option, move || Control::new(&path), ControlError::is_permanent, faults)
                .map(Some)
                .map_err(|e| Fault::Control(e.to_string()))
        }
        settings::ControlSocket::Usual(path) => {
            let path = path.clone();
            let faults = faults.clone();
            let open = move || {
                let opened = Control::new(&path);
                control::report_missing_socket(&path, opened.as_ref().err(), &faults);
                opened
            };
            Ok(match open() {
                // A second node must not take the socket while the first one restarts.
                Err(e) if e.is_permanent() || matches!(e, ControlError::InUse(_)) => None,
                opened => Some(PendingServer::new(opened.ok(), move || open().ok())),
            })
        }
        settings::ControlSocket::Off => Ok(None),
    }
}

/// Opens a control socket in the directory given with `--state-dir`, for a node that has no other socket. A
/// node that a program controls through standard input does not need one.
fn open_in_state_dir(config: &Config) -> Option<PendingServer<Control>> {
    let options = &ReadOptions::of(&config.source).all;
    let wants_socket = options.state_dir.is_some() && options.control.is_none();
    let is_controlled_by_stdin = config.json && config.stdin;
    if !features::CONTROL.is_built || !wants_socket || is_controlled_by_stdin {
        return None;
    }
    // Some file systems do not support sockets. Commands then report that they need --control.
    let control = Control::new(&config.kept.as_ref()?.named("control")).ok()?;
    // The node has a socket after all, so clear the fault about the default one.
    if let settings::ControlSocket::Usual(default_path) = &config.control {
        control::report_missing_socket(default_path, None, &config.faults);
    }
    Some(PendingServer::new(Some(control.without_renewal()), || None))
}

/// Runs the node and its frontend, and returns whether the node has finished stopping.
///
/// If the node stops first, the frontend gets a short time to write the last events. If the frontend exits
/// first, for example because its output was closed, the node says goodbye to its peers and stops too. `stop`
/// completes at a second signal, which cuts the node's shutdown short.
async fn run_to_end(
    node: Node,
    handle: &Handle,
    frontend: impl Future<Output = io::Result<()>>,
    stop: impl Future<Output = ()>,
) -> Result<bool, Fault> {
    let frontend = std::pin::pin!(frontend);
    // The frontend and the node share a task. Without `WhenWoken`, each would be polled whenever the other is
    // woken.
    let mut frontend = WhenWoken::new(frontend);
    let saved = node.saved();
    let until_saved = || async {
        while saved.get().is_none() {
            Delay::new(DELIVERY_LOOK).await;
        }
    };
    let (frontend_result, has_node_ended) = {
        // Of these three futures, only the frontend's yields `Some`, which shows below who has ended first.
        let node = async {
            node.run().await;
            None
        };
        let frontend_exit = async { Some((&mut frontend).await) };
        let stop = async {
            stop.await;
            // A second signal may be no sign of impatience: some supervisors signal both the process and its
            // group. So allow a short time for saving.
            timeout(GOODBYE, until_saved()).await;
            None
        };
        let node = std::pin::pin!(future::or(node, stop));
        let mut node = WhenWoken::new(node);
        match future::or(frontend_exit, &mut node).await {
            Some(result) => {
                handle.stop();
                // Wait for the node to stop, but no longer than `GOODBYE` after it has saved its state.
                let give_up = async {
                    until_saved().await;
                    Delay::new(GOODBYE).await;
                    false
                };
                let node_ends = async {
                    node.await;
                    true
                };
                (result, future::or(node_ends, give_up).await)
            }
            None => (timeout(GOODBYE, frontend).await.unwrap_or(Ok(())), true),
        }
    };
    let interruption =
        saved.get().is_none().then(|| "a second signal came before its files were written".into());
    if let Some(why) = handle.faults.why_unsaved().or(interruption) {
        return Err(Fault::Unsaved(why));
    }
    match frontend_result {
        Err(e) if e.kind() != io::ErrorKind::BrokenPipe => Err(Fault::Stdio(e)),
        _ => Ok(has_node_ended),
    }
}

/// Starts an orderly shutdown at the first signal, and returns at the second one.
async fn handle_signals(signals: Signals, handle: Handle, deadline: &Deadline) {
    signals.next().await;
    deadline.begin(handle.faults.clone());
    handle.stop();
    signals.next().await;
}

/// Reloads the configuration files at each SIGHUP.
async fn keep_reloading(hangups: Signals, handle: Handle) {
    hangups.next().await;
    loop {
        // One reload covers all pending signals.
        while hangups.take() {}
        let reload = async {
            // The node logs the result.
            drop(handle.request(Command::Reload).await);
            future::pending().await
        };
        // A reload that waits for a disk must not hold up the next one.
        future::or(reload, hangups.next()).await;
    }
}
