//! Prevents a command from creating a second identity by mistake, usually through a missing or extra `sudo`.
//!
//! A command that finds no node starts one with the key in the user's state directory, and creates that key
//! if it is missing. If the machine's node belongs to another user, the command would then pair, or grant
//! permissions, on a node that never runs again.

use std::{
    env, fs, io,
    path::{Path, PathBuf},
};

use rustix::process::geteuid;
use warren_engine::settings::{
    Config, IdentitySource, Kept,
    name_notes::{SERVICE_SOCKETS, SERVICE_STATE_DIRS},
};
use warren_model::{error_stream::print_error, features};
use warren_runner::User;

use super::user_dirs::UserDirs;
use crate::app::config::reload::ReadOptions;

/// A node on this machine that the user probably means, and whose key the command would not use.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OtherNode {
    /// The command runs under `sudo`, and the invoking user has a node.
    #[error(
        "you have a node of your own, so leave out sudo; for a second one, run this in root's own login, as by 'sudo su -'"
    )]
    OfSudoUser,
    /// The system service exists, and the command does not run as root.
    #[error(
        "this machine's node is the system service, so use sudo; for a second node of your own, run 'warren id' first"
    )]
    NeedsSudo,
    /// The system service has its state in `dir`, and root is about to use another key. `start` is the
    /// command that starts the service.
    #[error(
        "this machine's node is the system service; start it with '{start}' if it is stopped, or give --state-dir {dir}"
    )]
    System { dir: &'static str, start: &'static str },
    /// The user's service has its key at this path, and this shell would use another one.
    #[error(
        "your service has its key in '{}', to which this shell's variables do not lead; set XDG_STATE_HOME and \
         XDG_CONFIG_HOME as for 'warren up'",
        .0.display()
    )]
    Moved(PathBuf),
}

impl OtherNode {
    /// Like [`Self::find`], but only if `key` does not exist yet.
    fn find_if_key_is_new(key: &Path) -> Option<Self> {
        if key.exists() { None } else { Self::find(key) }
    }

    /// Returns a node on this machine that has another key than `key`, and that the user probably means.
    fn find(key: &Path) -> Option<Self> {
        if !features::CONTROL.is_built {
            return None;
        }
        let user = SudoUser::find();
        if user.as_ref().is_some_and(|user| user.has_socket(key)) {
            return Some(OtherNode::OfSudoUser);
        }
        if let Some(system) = Self::system(key) {
            return Some(system);
        }
        if !features::HISTORY.is_built {
            // Such a build does not read a user's configuration, so it cannot run as a user's service.
            return None;
        }
        if user.is_some_and(|user| user.has_state(key)) {
            return Some(OtherNode::OfSudoUser);
        }
        let of_service = UserDirs::of_service(&UserDirs::of_process()?.home);
        // The service is pinned if `warren up` has given it other directories than the default ones.
        let is_pinned = of_service != UserDirs::in_home(&of_service.home);
        let service_key = of_service.node_files().key;
        let has_other_key = is_pinned && service_key != key && service_key.exists();
        has_other_key.then_some(OtherNode::Moved(service_key))
    }

    /// Returns the system service of a package, if it has ever run and `key` is not its key.
    fn system(key: &Path) -> Option<Self> {
        // The start commands for Debian and OpenWrt, in the order of `SERVICE_STATE_DIRS`.
        let starts = ["sudo systemctl start warren", "service warren start"];
        let is_root = geteuid().is_root();
        for (dir, start) in SERVICE_STATE_DIRS.into_iter().zip(starts) {
            let service_key = Path::new(dir).join("identity.key");
            if service_key == key {
                return None;
            }
            let has_run = match fs::metadata(&service_key) {
                Ok(_) => true,
                // Other users may not look into the state directory, so its existence has to suffice.
                Err(e) => e.kind() == io::ErrorKind::PermissionDenied && fs::symlink_metadata(dir).is_ok(),
            };
            if has_run {
                return Some(if is_root { OtherNode::System { dir, start } } else { OtherNode::NeedsSudo });
            }
        }
        (!is_root && Path::new(SERVICE_SOCKETS[0]).exists()).then_some(OtherNode::NeedsSudo)
    }
}

/// Fails if a node with this configuration would create a new identity beside the machine's node.
pub(crate) fn check(config: &Config) -> Result<(), OtherNode> {
    usual_key(config).and_then(OtherNode::find_if_key_is_new).map_or(Ok(()), Err)
}

/// Fails if this user's default key would be a new identity beside the machine's node. Unlike [`check`], it
/// does not need a valid configuration.
pub(crate) fn check_user() -> Result<(), OtherNode> {
    let Some(dirs) = UserDirs::of_process() else { return Ok(()) };
    let key = dirs.usual_key();
    // If the configuration file selects another key than the default one, the user has chosen it.
    let is_moved = features::HISTORY.is_built && dirs.node_files().key != key;
    if is_moved { Ok(()) } else { OtherNode::find_if_key_is_new(&key).map_or(Ok(()), Err) }
}

/// Like [`check`], but only prints a warning. This is for a command whose purpose is to start a node.
pub(crate) fn warn(config: &Config) {
    if let Err(other) = check(config) {
        print_error(&format!("this node gets a new key; {other}"));
    }
}

/// Like [`check`], but stricter, for `pair` and `up`, whose effects are permanent. Root may have a key from
/// an earlier mistake, so root's key only counts if its node has been used.
pub(crate) fn check_persistent(config: &Config) -> Result<(), OtherNode> {
    let Some(key) = usual_key(config) else { return Ok(()) };
    if !geteuid().is_root() {
        return check(config);
    }
    match OtherNode::find(key) {
        Some(other) if !key.exists() || !config.kept.as_ref().is_some_and(is_used) => return Err(other),
        Some(OtherNode::OfSudoUser) => print_error("this concerns root's node; for your own, leave out sudo"),
        Some(OtherNode::System { .. }) => {
            print_error("this concerns root's node, and not the system service")
        }
        _ => {}
    }
    Ok(())
}

/// Fails if the user who invoked `sudo` has a node.
pub(crate) fn check_sudo() -> Result<(), OtherNode> {
    let no_key = Path::new("");
    match SudoUser::find() {
        Some(user) if user.has_socket(no_key) || user.has_state(no_key) => Err(OtherNode::OfSudoUser),
        _ => Ok(()),
    }
}

/// Returns the directories of the user who invoked `sudo`.
pub(crate) fn sudo_users_dirs() -> Option<UserDirs> {
    SudoUser::find()?.dirs()
}

/// Returns the path of the node's default key, or `None` if an option selects the key.
fn usual_key(config: &Config) -> Option<&Path> {
    match &config.identity {
        IdentitySource::State(key) if ReadOptions::of(&config.source).all.state_dir.is_none() => Some(key),
        _ => None,
    }
}

/// Returns whether a node has contacts, rooms or a name to lose.
fn is_used(kept: &Kept) -> bool {
    kept.contacts().exists() || kept.named("remembered").exists() || kept.private_rooms.exists()
}

/// The user who runs this command as root through `sudo` or `doas`.
struct SudoUser {
    id: u32,
    /// `None` for a user of a directory service, whom `/etc/passwd` does not list.
    home: Option<PathBuf>,
}

impl SudoUser {
    fn find() -> Option<Self> {
        if !geteuid().is_root() {
            return None;
        }
        let name = env::var("SUDO_USER").or_else(|_| env::var("DOAS_USER")).ok()?;
        let user = match User::named(&name) {
            Some(user) => SudoUser { id: user.id, home: Some(user.home) },
            None => SudoUser { id: env::var("SUDO_UID").ok()?.parse().ok()?, home: None },
        };
        (user.id != 0).then_some(user)
    }

    fn dirs(&self) -> Option<UserDirs> {
        if features::HISTORY.is_built { self.home.as_deref().map(UserDirs::of_service) } else { None }
    }

    /// Returns whether a node of this user listens. With `sudo -E`, `own_key` may be the key of that very node.
    fn has_socket(&self, own_key: &Path) -> bool {
        let is_same = self.dirs().is_some_and(|dirs| dirs.node_files().key == own_key);
        !is_same && Path::new(&format!("/run/user/{}/warren/control", self.id)).exists()
    }

    /// Returns whether this user has used a node with another key than `own_key`.
    fn has_state(&self, own_key: &Path) -> bool {
        let files = self.dirs().map(|dirs| dirs.node_files());
        files.is_some_and(|files| files.key != own_key && is_used(&files.kept))
    }
}
