//! Finds the control socket of the node that a command addresses.
//!
//! In order of precedence, the socket comes from `--control`, `--state-dir`, `$WARREN_CONTROL`, or the
//! default locations.

pub(crate) mod other_node;
pub(crate) mod user_dirs;

use std::{
    env, fs, io,
    path::{Path, PathBuf},
    sync::OnceLock,
};

use warren_base::files::os_text;
use warren_engine::settings::{self, name_notes::SERVICE_SOCKETS};
use warren_model::{features, identity};

use self::user_dirs::UserDirs;
use super::{CtlError, client::ControlClient};
use crate::app::frontend::json::{Object, Reading};

/// The value of `--state-dir`. It is global like `$WARREN_CONTROL`, since a process runs only one command.
static STATE_DIR: OnceLock<String> = OnceLock::new();

pub(crate) fn choose_state_dir(dir: &str) {
    STATE_DIR.get_or_init(|| dir.into());
}

pub(crate) fn state_dir() -> Option<String> {
    STATE_DIR.get().cloned()
}

/// Returns `$WARREN_CONTROL`, unless it is empty or `--state-dir` was given.
pub(super) fn socket_from_environment() -> Option<String> {
    env::var_os("WARREN_CONTROL")
        .filter(|path| !path.is_empty() && STATE_DIR.get().is_none())
        .map(os_text::encode)
}

/// Connects to the socket that the user selected, or else to the first default socket at which a node
/// listens. `control` is the value of `--control`.
pub(in crate::app::frontend) fn connect(control: Option<String>) -> Result<ControlClient, CtlError> {
    let mut first_error = None;
    for path in existing_sockets(control)? {
        match ControlClient::connect(path) {
            Ok(client) => return Ok(client),
            // A node that was killed leaves its socket behind.
            Err(e) => first_error = first_error.or(Some(e)),
        }
    }
    Err(first_error.unwrap_or(CtlError::Nowhere))
}

/// Whether [`connect`] failed because no node is running, so that the command may do without one. This is
/// never the case if the user set a socket explicitly (in `control`, the value of `--control`, or in
/// `$WARREN_CONTROL`), since that selects one particular node.
pub(super) fn is_node_absent(error: &CtlError, control: &Option<String>) -> bool {
    let is_socket_explicit = control.is_some() || socket_from_environment().is_some();
    features::PAIRING.is_built
        && !is_socket_explicit
        && matches!(error, CtlError::Nowhere | CtlError::NoNode { .. })
}

/// Returns the sockets to try: the one that the user selected, or else all default sockets that exist.
pub(in crate::app::frontend) fn existing_sockets(control: Option<String>) -> Result<Vec<PathBuf>, CtlError> {
    if let Some(path) = control.or_else(socket_from_environment) {
        return Ok(vec![os_text::decode(path)]);
    }
    if let Some(dir) = STATE_DIR.get() {
        return Ok(vec![socket_for_state_dir(os_text::decode(dir))?]);
    }
    let mut found = Vec::new();
    for dir in settings::control_dirs() {
        let path = dir.join("control");
        match fs::symlink_metadata(&path) {
            Ok(_) => found.push(path),
            Err(e) if e.kind() == io::ErrorKind::PermissionDenied && found.is_empty() => {
                return Err(CtlError::not_allowed(&path));
            }
            Err(_) => {}
        }
    }
    // If at most the system service's socket was found, the user's own node may listen elsewhere. It is tried
    // first.
    if found.iter().all(|path| SERVICE_SOCKETS.iter().any(|socket| path == Path::new(socket))) {
        found.splice(..0, moved_socket());
    }
    Ok(found)
}

/// Returns the socket of this user's node if it is in none of the default locations. The configuration may
/// have moved it. Or the node runs as the user's systemd service, whose socket is under `/run/user` even if
/// this shell has another `XDG_RUNTIME_DIR`.
fn moved_socket() -> Option<PathBuf> {
    if !features::HISTORY.is_built {
        return None;
    }
    let files = UserDirs::of_process()?.node_files();
    let of_service = format!("/run/user/{}/warren/control", rustix::process::geteuid().as_raw());
    let candidates = files.control.into_iter().chain([files.kept.named("control"), of_service.into()]);
    candidates.filter(|socket| socket.exists()).find(|socket| has_key(socket, &files.key))
}

/// Returns whether the node that listens at `socket` uses the key in the file `key`.
fn has_key(socket: &Path, key: &Path) -> bool {
    let Ok(key) = identity::load(key) else { return false };
    let me =
        ControlClient::connect(socket.into()).and_then(|mut client| client.ask(&Object::command("whoami")));
    me.is_ok_and(|me| me.value.text("peerId") == key.public().to_peer_id().to_base58())
}

/// Returns the socket for a state directory: a default socket whose node uses that directory's key, or else
/// the socket inside the directory.
pub(super) fn socket_for_state_dir(dir: PathBuf) -> Result<PathBuf, CtlError> {
    if let Err(why) = fs::read_dir(&dir) {
        return Err(CtlError::Failed(format!(
            "--state-dir '{}' cannot be read: {why}; correct it, or use sudo",
            dir.display()
        )));
    }
    let key = dir.join("identity.key");
    let usual = settings::control_dirs().chain(["/run/warren-relay".into()]).map(|dir| dir.join("control"));
    Ok(env::var_os("WARREN_CONTROL")
        .map(PathBuf::from)
        .into_iter()
        .chain(usual)
        .chain(moved_socket())
        .find(|socket| socket.exists() && has_key(socket, &key))
        .unwrap_or(dir.join("control")))
}
