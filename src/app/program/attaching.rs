//! Attaches the terminal of `warren run` to a running node.
//!
//! Only one node can use a key. If an interactive `warren run` finds its key locked, it looks for that node's
//! control socket and chats through it, instead of starting a node.

use std::{
    env, io,
    path::{Path, PathBuf},
    time::Duration,
};

use smol::future;
use warren_base::{on_thread, store};
use warren_engine::settings::{
    Config, ControlSocket, IdentitySource,
    name_notes::{SERVICE_SOCKETS, SERVICE_STATE_DIRS},
    service::control_dirs,
};
use warren_model::{error_stream::print_error, identity};

use super::Fault;
use crate::app::{
    cli::{Needs, NodeOptions},
    config::{file, reload::ReadOptions},
    frontend::{
        ctl::sockets::other_node::{self, OtherNode},
        terminal::{self, Attached},
    },
    standard_streams::waiting,
};

/// The options that still have an effect when attaching: they locate the node, or name rooms to join.
const OPTIONS_APPLIED_WHEN_ATTACHING: [&str; 6] =
    ["config", "control", "identity", "room", "room-file", "state-dir"];

/// Attaches to the running node, and returns `true` when the user ends the chat. Returns `false` if this
/// process should run a node of its own.
pub(super) fn chat(config: &Config) -> Result<bool, Fault> {
    let (IdentitySource::File(key) | IdentitySource::State(key)) = &config.identity else { return Ok(false) };
    // `given` has the options from the command line.
    let given = &ReadOptions::of(&config.source).given;
    let is_chat = config.is_interactive && !config.is_relay && !given.plain && given.publish.is_empty();
    if !is_chat || given.control.as_deref() == Some("off") {
        other_node::warn(config);
        return Ok(false);
    }
    let is_in_use = |key: &PathBuf| key.is_file() && store::lock(key, Duration::ZERO).is_err();
    // After `sudo warren up`, root has no key of its own, since its only node is the system service. So try
    // the service's keys too, if the default key does not exist.
    let uses_default_paths = given.state_dir.is_none() && given.identity.is_none() && given.config.is_none();
    let service_dirs = if uses_default_paths && !key.exists() { &SERVICE_STATE_DIRS[..] } else { &[] };
    let service_keys = service_dirs.iter().map(|dir| Path::new(dir).join("identity.key"));
    let locked_key = std::iter::once(key.clone()).chain(service_keys).find(is_in_use);
    let Some(key) = &locked_key else {
        // No node holds the key. Check whether the user seems to mean another node, such as a service.
        match other_node::check(config) {
            // Only warn, since a user may well want to chat with a key of their own.
            Ok(()) | Err(OtherNode::NeedsSudo)
                if uses_default_paths && Path::new(SERVICE_SOCKETS[0]).exists() =>
            {
                print_error(
                    "this is not the node of the machine's service; for that one: sudo warren run --state-dir /var/lib/warren",
                )
            }
            Ok(()) | Err(OtherNode::NeedsSudo) => other_node::warn(config),
            Err(other) => return Err(Fault::Ctl { code: 1, why: other.to_string() }),
        }
        return Ok(false);
    };
    // Unlike the other options, this one must not be ignored: the running node may be in public rooms.
    if given.no_public_rooms {
        let why = "your node runs already, so --no-public-rooms cannot apply; leave it out to chat through that node, \
                   or stop the node first";
        return Err(Fault::Ctl { code: 1, why: why.into() });
    }
    // If the key is invalid, starting a node reports the reason.
    let Ok(key) = identity::load_for(key, &config.faults) else { return Ok(false) };
    on_thread::start_reactor().map_err(Fault::Threads)?;
    let mut rooms = given.room.clone();
    rooms.extend(given.room_file.as_deref().map(file::room_file).transpose()?.unwrap_or_default());
    let failed = |e: io::Error| Fault::Ctl { code: 1, why: e.to_string() };
    let found = {
        let _waiting = waiting(&"the running node");
        future::block_on(Attached::find(sockets(config), key.public().to_peer_id(), &rooms))
    };
    let attached = match found {
        Ok(Some(attached)) => attached,
        Ok(None) => return Ok(false),
        Err(e) if e.kind() == io::ErrorKind::Unsupported => {
            print_error(&e.to_string());
            return Ok(false);
        }
        Err(e) => return Err(failed(e)),
    };
    warn_of_ignored_options(given);
    let history = config.kept.as_ref().map(|kept| terminal::history_file(kept.history.clone()));
    future::block_on(attached.run(history)).map(|()| true).map_err(failed)
}

/// Returns the sockets to try: where this node would listen, and where other commands look for a node.
fn sockets(config: &Config) -> Vec<PathBuf> {
    let mut sockets = match &config.control {
        ControlSocket::At(path) => return vec![path.clone()],
        ControlSocket::Usual(path) => vec![path.clone()],
        ControlSocket::Off => Vec::new(),
    };
    sockets.extend(config.kept.as_ref().map(|kept| kept.named("control")));
    let named = env::var_os("WARREN_CONTROL").map(PathBuf::from);
    for path in named.into_iter().chain(control_dirs().map(|dir| dir.join("control"))) {
        if !sockets.contains(&path) {
            sockets.push(path);
        }
    }
    sockets
}

/// Warns about the given options that have no effect on a running node.
fn warn_of_ignored_options(given: &NodeOptions) {
    let defaults = NodeOptions::new(given.mode);
    // Compare with the defaults, both the options that a reload can apply and those that need a restart.
    let mut names = given.differences(&defaults, Needs::Reload);
    names.extend(given.differences(&defaults, Needs::Start));
    names.retain(|name| !OPTIONS_APPLIED_WHEN_ATTACHING.contains(&name.as_str()));
    if !names.is_empty() {
        print_error(&format!(
            "ignored, because your node runs already: --{}; change its configuration, or give --state-dir for a second node",
            names.join(", --")
        ));
    }
}
