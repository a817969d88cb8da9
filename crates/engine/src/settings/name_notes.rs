//! The paths of the notes: files outside a node's state directory that list the names of its private rooms.
//!
//! The commands `warren pub` and `warren sub` read the notes to learn whether a room is private when they
//! cannot ask the node. The node reads its own notes when its state is lost. The node also keeps such a list
//! inside its state, beside the file of room keys (`private-rooms`). That list is the file of names.

use std::{
    env, fs,
    os::unix::{ffi::OsStrExt, fs::MetadataExt},
    path::{self, Path, PathBuf},
};

use warren_base::{base64, hash::sha256};
use warren_model::features;
use warren_rooms::NameNotes;

use super::{
    Config, ControlSocket,
    state::{home_state_dir, usual_state_dir},
};

/// The state directories of the system services on Debian and OpenWrt. Commands look there even without a
/// note.
pub const SERVICE_STATE_DIRS: [&str; 2] = ["/var/lib/warren", "/etc/warren"];

/// The control sockets of those system services.
pub const SERVICE_SOCKETS: [&str; 2] = ["/run/warren/control", "/var/run/warren/control"];

/// Returns the paths of the notes for a node with this configuration.
pub fn name_notes(config: &Config) -> NameNotes {
    let Some(Ok(keys_file)) = config.private_rooms.as_ref().map(path::absolute) else {
        return NameNotes::default();
    };
    let has_keys_in = |dir: &Path| keys_file == dir.join("private-rooms");
    // Commands look in these directories anyway, so a node there needs no note in the home directory.
    let is_in_searched_dir = home_state_dir().is_some_and(|dir| has_keys_in(&dir))
        || SERVICE_STATE_DIRS.iter().any(|dir| has_keys_in(dir.as_ref()));
    // All of a user's notes share one directory, so each is named by a hash of its key file's path.
    let name = base64::encode_url(&sha256(keys_file.as_os_str().as_bytes()));
    let in_home = match notes_dir() {
        Some(dir) if !is_in_searched_dir && has_own_home() => Some(dir.join(name)),
        _ => None,
    };
    let is_temporary = |path: &PathBuf| path.starts_with(env::temp_dir());
    // A note that would outlast a state in the temporary directory becomes a link into that state.
    let would_outlast_state = is_temporary(&keys_file) && !in_home.as_ref().is_some_and(is_temporary);
    let beside_socket = match &config.control {
        _ if !features::CONTROL.is_built => None,
        ControlSocket::At(path) | ControlSocket::Usual(path) => {
            SERVICE_SOCKETS.iter().any(|socket| path == Path::new(socket)).then(|| NameNotes::beside(path))
        }
        ControlSocket::Off => None,
    };
    let former_state_dir =
        usual_state_dir().filter(|dir| config.source.leaves_state_to_user && !has_keys_in(dir));
    let mut former_state_dirs = Vec::from_iter(former_state_dir);
    let mut inherited = Vec::new();
    if features::PRIVATE.is_built && config.source.blank_file.is_some() {
        former_state_dirs.extend(SERVICE_STATE_DIRS.map(PathBuf::from));
        inherited.extend(
            notes_dir().into_iter().flat_map(fs::read_dir).flatten().flatten().map(|note| note.path()),
        );
    }
    inherited.extend(former_state_dirs.iter().map(|dir| NameNotes::beside(&dir.join("private-rooms"))));
    NameNotes {
        in_home,
        link_target: would_outlast_state.then(|| NameNotes::beside(&keys_file)),
        beside_socket,
        inherited,
        replaced: NameNotes::replaced_by_restores(&keys_file),
    }
}

/// Returns the directory of this user's notes. It ignores `XDG_STATE_HOME`, which cron does not pass on.
pub fn notes_dir() -> Option<PathBuf> {
    home_state_dir().map(|dir| dir.join("other-nodes"))
}

/// Whether the home directory belongs to the effective user. Under sudo, `HOME` may be that of another user,
/// who could not use a directory that root creates there.
fn has_own_home() -> bool {
    let home = env::home_dir().and_then(|home| fs::metadata(home).ok());
    home.is_some_and(|home| home.uid() == rustix::process::geteuid().as_raw())
}
