//! Entry points of the subcommands that are clients of a node, such as `pub`, `sub` and `forward`.
//!
//! The clients themselves are in `frontend::ctl`. Some of them need a temporary node if none is running. This
//! module provides it, either on a thread of this process or as a separate process (see `shared`).
//!
//! A temporary node has either the user's identity, which is the key that `warren run` would use, or a key
//! for this one command. Commands with the user's identity that run at the same time share one node, since
//! only one node can hold that key.

use std::{env, io, net::Shutdown, os::unix::net::UnixStream, thread::JoinHandle, time::Instant};

use smol::future;
use warren_base::{limits::CONTROL_LOCK, mutex::Mutex, on_thread};
use warren_engine::{
    api::Handle,
    limits, logs,
    settings::{Config, IdentitySource, user_file},
    state_dir::{self, NoKey},
};
use warren_model::{
    error_stream::{detach_errors, print_error},
    features::{self, Feature},
    identity,
};
use warren_net::internal::transport::proxy::Proxy;
use warren_tunnels::ports;

pub(crate) use super::shared::SPAWN;
use super::{
    Deadline, Fault, handle_signals,
    shared::{self, SharedNodeFiles},
};
use crate::{
    app::{
        cli,
        config::{config_of, mainline::mainline_config},
        frontend::{
            control::{self, Control},
            ctl::{
                self, CtlError, OwnNode,
                sockets::other_node::{self, OtherNode},
            },
            jobs,
        },
        signals::Signals,
        standard_streams::print,
    },
    embed::Host,
};

/// The node with the user's identity that runs in this process, and its thread. [`finish`] stops it, since a
/// client that has turned its control connection into a tunnel to a peer can no longer send `quit`.
static OWN_NODE: Mutex<Option<(Handle, JoinHandle<()>)>> = Mutex::new(None);

/// Implements `warren ctl COMMAND`, and the short form `warren COMMAND`.
pub(crate) fn ctl(given: &cli::Given) -> Result<(), Fault> {
    let name = given.path.last().copied().unwrap_or_default();
    client(features::CONTROL, || {
        ctl::run_command(&cli::Ctl::new(&given.shared), name, &given.own, start_user_node)
    })
}

/// Implements `warren id`. It is also how a user deliberately creates a key beside the system service's.
pub(crate) fn id(mut args: cli::Id) -> Result<(), Fault> {
    let uses_default_paths =
        args.identity.is_none() && args.state_dir.is_none() && args.secret_key_seed.is_none();
    if features::CONTROL.is_built && uses_default_paths {
        match other_node::check_user() {
            Ok(()) => {}
            Err(OtherNode::System { dir, .. }) => args.state_dir = Some(dir.into()),
            Err(OtherNode::NeedsSudo) => {
                print_error("this is a new key of your own; the system service has another: sudo warren id")
            }
            Err(other) => return Err(Fault::Ctl { code: 1, why: other.to_string() }),
        }
    }
    super::show_id(args)
}

/// Implements `warren invite`.
pub(crate) fn invite(args: cli::Invite) -> Result<(), Fault> {
    client(features::ROOM_CONTROL, || ctl::print_invitation(args))
}

/// Implements `warren page`.
pub(crate) fn page(args: cli::Page) -> Result<(), Fault> {
    // `client` names the missing feature in its error. Without browser support, that is to be WebSocket.
    client(if features::HAS_BROWSERS { features::CONTROL } else { features::WEBSOCKET }, || {
        ctl::print_page(args)
    })
}

/// Implements `warren pub`.
pub(crate) fn publish(args: cli::Publish) -> Result<(), Fault> {
    client(features::ROOM_CONTROL, || {
        let options = node_options(args.mainline, &args.mainline_node)?;
        ctl::send_to_room(args, &|wanted| own_node(wanted, &options))
    })
}

/// Implements `warren sub`.
pub(crate) fn subscribe(args: cli::Subscribe) -> Result<(), Fault> {
    client(features::ROOM_CONTROL, || {
        let options = node_options(args.mainline, &args.mainline_node)?;
        ctl::print_room(args, &|wanted| own_node(wanted, &options))
    })
}

/// Implements `warren forward`. With [`shared::VARIABLE`] set and no ports, it runs the shared node instead.
pub(crate) fn forward(args: cli::Forward) -> Result<(), Fault> {
    if features::HAS_TUNNELS && args.ports.is_empty() && env::var_os(shared::VARIABLE).is_some() {
        let cli::Forward { bootstrap, mainline, mainline_node, .. } = args;
        let options = cli::NodeOptions { bootstrap, mainline, mainline_node, ..cli::NodeOptions::default() };
        return run_shared(options).or_else(|why| print(&why)).map_err(Fault::Stdio);
    }
    client(features::FORWARD, || {
        let is_bare = args.ports.is_empty() && args.socks.is_none() && !args.stdio;
        if args.save || args.undo || is_bare {
            let is_offline = true;
            return ctl::manage_forwards(args, &|| start_user_node(is_offline));
        }
        let options = node_options(args.mainline, &args.mainline_node)?;
        ctl::forward_port(args, &|wanted| own_node(wanted, &options))
    })
}

/// Implements `warren wake`.
pub(crate) fn wake(args: cli::Wake) -> Result<(), Fault> {
    client(features::FORWARD, || {
        let options = node_options(args.mainline, &args.mainline_node)?;
        ctl::wake_device(args, &|wanted| own_node(wanted, &options))
    })
}

/// Implements `warren ssh`. `execute` replaces this process with `ssh`, and only returns if that fails.
pub(crate) fn ssh(args: cli::Ssh, execute: fn(&[String]) -> io::Error) -> Result<(), Fault> {
    client(features::FORWARD, || {
        let error = execute(&ctl::ssh_arguments(args)?);
        Err(CtlError::Failed(format!("cannot run 'ssh': {error}; install OpenSSH, or use 'warren forward'")))
    })
}

/// Implements `warren logs`. `execute` replaces this process with the reader of the log, so that an interrupt
/// reaches that reader. It only returns if that fails.
pub(crate) fn logs(
    args: cli::Logs,
    spawn: ctl::Spawn,
    execute: fn(&[String]) -> io::Error,
) -> Result<(), Fault> {
    client(features::PAIRING, || {
        let command = ctl::logs_command(args, spawn)?;
        let error = execute(&command);
        Err(CtlError::Failed(format!("cannot run '{}': {error}", command.join(" "))))
    })
}

/// Implements `warren serve`.
pub(crate) fn serve(args: cli::Serve, spawn: ctl::Spawn) -> Result<(), Fault> {
    client(features::REQUESTS, || ctl::answer_requests(args, spawn))
}

/// Implements `warren ask`.
pub(crate) fn ask(args: cli::Ask) -> Result<(), Fault> {
    client(features::REQUESTS, || {
        let options = node_options(args.mainline, &args.mainline_node)?;
        ctl::ask_peer(args, &|wanted| own_node(wanted, &options))
    })
}

/// Implements `warren exec`.
pub(crate) fn exec(args: cli::Exec) -> Result<(), Fault> {
    let mut code = 0;
    client(features::EXEC, || jobs::run_program(args).map(|exit_code| code = exit_code))?;
    if code == 0 { Ok(()) } else { Err(Fault::Program(code)) }
}

/// Implements `warren hold`.
pub(crate) fn hold(args: cli::Hold) -> Result<(), Fault> {
    let mut code = 0;
    client(features::EXEC, || jobs::hold_board(args).map(|exit_code| code = exit_code))?;
    if code == 0 { Ok(()) } else { Err(Fault::Program(code)) }
}

/// Runs a client, or fails if its feature is not built. Inlined so that such a build does not link `run`.
#[inline(always)]
pub(crate) fn client(feature: Feature, run: impl FnOnce() -> Result<(), CtlError>) -> Result<(), Fault> {
    if feature.is_built {
        finish(run())
    } else {
        Err(Fault::Ctl { code: 1, why: format!("this warren was built without {}", feature.noun) })
    }
}

/// Stops or releases the temporary node, if there is one, and converts the client's error.
fn finish(result: Result<(), CtlError>) -> Result<(), Fault> {
    let node = OWN_NODE.lock().take();
    if let Some((handle, thread)) = node {
        handle.stop();
        // Joining only fails after a panic, which has been reported already.
        let _ = thread.join();
    }
    if features::HAS_TUNNELS {
        shared::leave();
    }
    ctl::unless_closed(result).map_err(|e| Fault::Ctl { code: e.code(), why: e.to_string() })
}

/// Validates the command's DHT options, and returns them as options for its temporary node.
fn node_options(mainline: bool, nodes: &[String]) -> Result<cli::NodeOptions, CtlError> {
    let options = cli::NodeOptions { mainline, mainline_node: nodes.to_vec(), ..cli::NodeOptions::default() };
    options.check_built().map_err(|e| CtlError::Usage(e.to_string()))?;
    mainline_config(&options).map_err(|e| CtlError::Usage(e.to_string()))?;
    Ok(options)
}

/// Starts a temporary node with the given options. See [`start_node`].
fn own_node(wanted: OwnNode, options: &cli::NodeOptions) -> Result<UnixStream, String> {
    start_node(wanted, options, false)
}

/// Starts a temporary node with the user's identity, for a command that has no node options.
fn start_user_node(is_offline: bool) -> Result<UnixStream, String> {
    let wanted = OwnNode { bootstrap: Vec::new(), identity: None, is_user: true };
    start_node(wanted, &cli::NodeOptions::default(), is_offline)
}

/// Starts a temporary node, or joins the shared one, and returns a control connection to it. If `is_offline`
/// is set, a new node stays off the network and only reads and writes its files.
fn start_node(wanted: OwnNode, options: &cli::NodeOptions, is_offline: bool) -> Result<UnixStream, String> {
    let OwnNode { bootstrap, identity, is_user } = wanted;
    let has_identity = is_user || identity.is_some();
    let bootstrap = bootstrap.iter().map(ToString::to_string).collect();
    let args = cli::NodeOptions { bootstrap, identity, ..options.clone() };
    // `shared_node_args` are the same options as command-line arguments, for starting the shared node.
    let mut shared_node_args = if args.mainline { vec!["--mainline".to_owned()] } else { Vec::new() };
    for (option, values) in [("bootstrap", &args.bootstrap), ("mainline-node", &args.mainline_node)] {
        for value in values {
            shared_node_args.push(format!("--{option}={value}"));
        }
    }
    shared_node_args.extend(ctl::sockets::state_dir().map(|dir| format!("--state-dir={dir}")));
    let mut config = configure(args, is_user)?;
    // An offline command uses a shared node that is running, but does not start one.
    let start_args = if is_offline { None } else { Some(shared_node_args) };
    if features::HAS_TUNNELS
        && is_user
        && let Some(files) = SharedNodeFiles::of(&config)
        && let Some(connection) = files.join(start_args)
    {
        return connection;
    }
    let host = if has_identity {
        Host::open(&mut config, limits::KEY_LOCK_OF_CLIENT).map_err(|why| key_error_message(why, is_user))?
    } else {
        Host::with_key(&mut config, identity::generate())
    };
    if is_offline {
        config.listen = Default::default();
        config.bootstrap = Default::default();
        config.relays = Default::default();
        config.stun_servers = Default::default();
        config.mainline = Default::default();
        config.remembers = false;
        config.mdns = false;
        config.portmap = false;
        config.dht = None;
        config.no_discovery = true;
    }
    on_thread::start_reactor().map_err(|e| format!("the system refuses a thread ({e})"))?;
    let (node, handle) = host.start(&config).map_err(|e| e.to_string())?;
    let (ours, theirs) = UnixStream::pair().map_err(|e| e.to_string())?;
    // Catch signals so that an interrupted command still says goodbye to its peers. With `is_user` that
    // includes SIGHUP, with which ssh stops its ProxyCommand.
    let signals = Signals::stop(is_user).map_err(|e| e.to_string())?;
    let stop_handle = handle.clone();
    let run = move || {
        let deadline = Deadline::default();
        let stop = handle_signals(signals, handle.clone(), &deadline);
        let served = async {
            future::zip(node.run(), control::serve_client(theirs, handle)).await;
        };
        host.run(Box::pin(future::or(served, stop)));
    };
    let thread = Host::thread(Box::new(run)).map_err(|e| format!("the system refuses a thread ({e})"))?;
    if is_user {
        *OWN_NODE.lock() = Some((stop_handle, thread));
    }
    Ok(ours)
}

/// Builds the configuration of a temporary node.
fn configure(args: cli::NodeOptions, has_user_identity: bool) -> Result<Config, String> {
    // The user's identity comes with the user's options, except for the rooms and the messages to publish.
    let file = user_file();
    let args = cli::NodeOptions {
        config: if has_user_identity { file } else { None },
        state_dir: ctl::sockets::state_dir(),
        ..args
    };
    let mut config = config_of(args).map_err(|e| e.to_string())?;
    if has_user_identity {
        other_node::check(&config).map_err(|other| other.to_string())?;
    }
    config.rooms = Default::default();
    config.publish = Default::default();
    config.inviters = Default::default();
    config.source.opens_forwards = false;
    // With the user's identity, the node remembers its state across restarts, and so has the user's nickname.
    // If it joins a room while it pairs with another node, that room is available to a later `warren run`.
    config.history = None;
    config.remembers = has_user_identity && !config.source.forbids_remembering;
    config.mail.is_off = true;
    config.proxy = Proxy::from_environment();
    logs::set(config.log);
    // Insist on the key file, since a temporary identity would have no permissions at any peer.
    if let IdentitySource::State(path) = &config.identity
        && has_user_identity
    {
        config.identity = IdentitySource::File(path.clone());
    }
    // Check the disk first, because the lock file of the shared node creates the directory.
    if let IdentitySource::File(path) = &config.identity {
        state_dir::check_disk(path, &config).map_err(|e| e.to_string())?;
    }
    Ok(config)
}

/// Runs the node that commands share, until the last command has exited.
fn run_shared(options: cli::NodeOptions) -> Result<(), String> {
    detach_errors();
    let mut config = configure(options, true)?;
    // If the lock file or the socket cannot be created, exit quietly. The command that has started this
    // process then runs a node itself.
    let Some(files) = SharedNodeFiles::of(&config) else { return Ok(()) };
    let began = Instant::now();
    // Each attempt waits briefly for the key's lock. In between, check whether another command has started a
    // shared node, which makes this one unnecessary.
    let host = loop {
        match Host::open(&mut config, CONTROL_LOCK) {
            Ok(host) => break host,
            Err(_) if UnixStream::connect(&files.socket).is_ok() => return Ok(()),
            Err(NoKey::InUse(_)) if began.elapsed() < limits::KEY_LOCK_OF_CLIENT => {}
            Err(why) => return Err(key_error_message(why, true)),
        }
    };
    ports::raise_file_limit();
    let signals = Signals::stop(true).map_err(|e| e.to_string())?;
    let (node, handle) = host.start(&config).map_err(|e| e.to_string())?;
    let Ok(control) = Control::new(&files.socket) else { return Ok(()) };
    let stop_handle = handle.clone();
    on_thread::detach(move || {
        files.wait_until_unused();
        stop_handle.stop();
    })
    .map_err(|e| e.to_string())?;
    // The end of the output signals to the command that the socket is ready.
    socket2::SockRef::from(&io::stdout()).shutdown(Shutdown::Write).map_err(|e| e.to_string())?;
    let deadline = Deadline::default();
    let stop = handle_signals(signals, handle.clone(), &deadline);
    let served = async {
        future::zip(node.run(), control.serve(handle)).await;
    };
    host.run(Box::pin(future::or(served, stop)));
    Ok(())
}

/// Returns the message for a key that cannot be used.
fn key_error_message(why: NoKey, has_user_identity: bool) -> String {
    match why {
        NoKey::InUse(path) if has_user_identity => {
            format!("another warren uses '{path}'; name its control socket with --control")
        }
        why => Fault::from(why).to_string(),
    }
}
