//! Parses the options of a node that runs as a service: its sockets for other programs, and its log format.

use std::{net::SocketAddr, path::PathBuf};

use warren_model::{features, spelling};

use super::{ConfigError, IdentitySource, path, state::usual_state_dir};
use crate::logs::Format;

/// Where the control socket is: the Unix socket through which commands and other programs talk to the node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControlSocket {
    /// At a path that the user has set explicitly. If the socket cannot be created, the node does not start.
    At(PathBuf),
    /// At the default path. If the socket cannot be created, the node runs without it.
    Usual(PathBuf),
    /// There is none.
    Off,
}

/// Parses `--control`. The default is a socket in the runtime directory. Without such a directory, the node
/// that uses the user's default key has its socket beside that key.
pub fn control(value: Option<String>, identity: &IdentitySource) -> Result<ControlSocket, ConfigError> {
    if !features::CONTROL.is_built {
        return Ok(ControlSocket::Off);
    }
    Ok(match path("control", value)? {
        Some(value) if value.as_os_str() == "off" => ControlSocket::Off,
        Some(path) => ControlSocket::At(path),
        None => {
            let has_key =
                |dir: &PathBuf| matches!(identity, IdentitySource::State(key) if key.parent() == Some(dir));
            let dir = runtime_dir().or_else(|| usual_state_dir().filter(has_key));
            dir.map_or(ControlSocket::Off, |dir| ControlSocket::Usual(dir.join("control")))
        }
    })
}

/// Returns the directories in which a client looks for a control socket, in the order of the search.
pub fn control_dirs() -> impl Iterator<Item = PathBuf> {
    // cron and sudo do not pass `XDG_RUNTIME_DIR` on, so its usual value is tried if it is unset.
    let login_dir = std::env::var_os("XDG_RUNTIME_DIR")
        .is_none()
        .then(|| format!("/run/user/{}/warren", rustix::process::getuid().as_raw()).into());
    let state_dir = usual_state_dir().filter(|dir| dir.join("control").exists());
    [runtime_dir(), login_dir, state_dir, Some("/run/warren".into()), Some("/var/run/warren".into())]
        .into_iter()
        .flatten()
}

/// Returns the runtime directory that systemd has created for this service (the first if there are several),
/// or else `warren` in the user's runtime directory.
fn runtime_dir() -> Option<PathBuf> {
    let absolute = |dir: &PathBuf| dir.is_absolute();
    let service_dir = std::env::var_os("RUNTIME_DIRECTORY")
        .and_then(|dirs| std::env::split_paths(&dirs).next().filter(absolute));
    let user_dir = || std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from).filter(absolute);
    service_dir.or_else(|| user_dir().filter(|dir| dir.is_dir()).map(|dir| dir.join("warren")))
}

/// Parses an IP address and port to listen at. `example` is the port that the error message suggests.
pub fn address(
    option: &'static str,
    value: Option<String>,
    example: u16,
) -> Result<Option<SocketAddr>, ConfigError> {
    value
        .map(|value| spelling::socket(&value).ok_or(ConfigError::Socket { option, value, example }))
        .transpose()
}

/// Checks that the web page and the metrics have different addresses, since they are meant for different
/// readers.
pub fn check_distinct_addresses(
    metrics: Option<SocketAddr>,
    web: Option<SocketAddr>,
) -> Result<(), ConfigError> {
    match web.filter(|web| metrics == Some(*web) && web.port() > 0) {
        Some(addr) => Err(ConfigError::OneAddress(addr)),
        None => Ok(()),
    }
}

/// Parses `--log-format`. The default depends on where standard error leads.
pub fn log_format(value: Option<String>) -> Result<Format, ConfigError> {
    match value.as_deref() {
        None => Ok(Format::usual()),
        Some("full") => Ok(Format::Full),
        Some("timed") => Ok(Format::Timed),
        Some("plain") => Ok(Format::Plain),
        Some("journal") => Ok(Format::Journal),
        Some(value) => Err(ConfigError::LogFormat(value.into())),
    }
}
