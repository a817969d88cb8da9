//! The paths of a node's state files, and the default directories for state and configuration.

use std::{
    env,
    path::{Path, PathBuf},
};

use warren_base::store;
use warren_model::features;

use super::IdentitySource;

/// The paths of the files that a node keeps besides its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kept {
    /// The address book.
    pub peers: PathBuf,
    /// The upper bound of the clock that gives messages their timestamps, see `warren_rooms::clock`.
    pub clock: PathBuf,
    /// Lines that were typed at a terminal.
    pub history: PathBuf,
    /// The token of the web page.
    pub web_token: PathBuf,
    /// The keys of private rooms.
    pub private_rooms: PathBuf,
    /// The directory for the list of transfers, and for uploads.
    pub transfers: PathBuf,
    /// The directory for received files, unless a rule names another one.
    pub files: PathBuf,
    /// The muted peers.
    pub muted: PathBuf,
    /// Direct messages.
    pub mail: PathBuf,
}

impl Kept {
    /// Returns the paths for an identity. The files are in `state_dir` if the user has set one explicitly,
    /// and otherwise beside the key. Without either, there are no files.
    pub fn new(identity: &IdentitySource, state_dir: Option<PathBuf>) -> Option<Self> {
        if let Some(dir) = state_dir {
            return Some(Kept::in_dir(&dir));
        }
        match identity {
            IdentitySource::State(key) => key.parent().map(Kept::in_dir),
            IdentitySource::File(key) => {
                let beside = |end| {
                    let mut name = key.file_name()?.to_os_string();
                    name.push(end);
                    Some(key.with_file_name(name))
                };
                Some(Kept {
                    peers: beside(".peers")?,
                    clock: beside(".clock")?,
                    history: beside(".history")?,
                    web_token: beside(".web-token")?,
                    private_rooms: beside(".private-rooms")?,
                    transfers: beside(".transfers")?,
                    files: beside(".files")?,
                    muted: beside(".muted")?,
                    mail: beside(".mail")?,
                })
            }
            IdentitySource::Seed(_) | IdentitySource::Temporary => None,
        }
    }

    /// Returns the file of this user's private rooms, even for a node without files of its own.
    pub fn private_rooms(identity: &IdentitySource, state_dir: Option<PathBuf>) -> Option<PathBuf> {
        let own = Kept::new(identity, state_dir);
        own.or_else(|| usual_state_dir().or_else(home_state_dir).as_deref().map(Kept::in_dir))
            .map(|kept| kept.private_rooms)
    }

    /// Returns the file of contacts and permissions.
    pub fn contacts(&self) -> PathBuf {
        self.named("contacts")
    }

    /// Returns the path of a further state file, `DIR/NAME` or `KEY.NAME`.
    pub fn named(&self, name: &str) -> PathBuf {
        // `peers` is either `KEY.peers` or `DIR/peers`, and so shows which form this node uses.
        match self.peers.extension() {
            Some(_) => self.peers.with_extension(name),
            None => self.peers.with_file_name(name),
        }
    }

    /// Returns the paths of all fields except the directories.
    pub fn all(&self) -> [&PathBuf; 7] {
        let Kept { peers, clock, history, web_token, private_rooms, muted, mail, .. } = self;
        [peers, clock, history, web_token, private_rooms, muted, mail]
    }

    pub fn in_dir(dir: &Path) -> Self {
        let [peers, clock, history, web_token, private_rooms, muted, mail, transfers, files] = [
            "peers",
            "clock",
            "history",
            "web-token",
            "private-rooms",
            "muted",
            "mail",
            "transfers",
            "files",
        ]
        .map(|name| dir.join(name));
        Kept { peers, clock, history, web_token, private_rooms, muted, mail, transfers, files }
    }
}

/// Returns the default state directory, by the XDG base directory specification.
pub fn usual_state_dir() -> Option<PathBuf> {
    usual_dir("XDG_STATE_HOME", ".local/state")
}

/// Returns the state directory in the user's home. Unlike [`usual_state_dir`], it ignores `XDG_STATE_HOME`,
/// and asks the user database if `HOME` is not set.
pub fn home_state_dir() -> Option<PathBuf> {
    env::home_dir().filter(|home| home.is_absolute()).map(|home| home.join(".local/state/warren"))
}

/// Returns this user's configuration file, if it exists. Files in `/etc/warren` are only for the system
/// services that name them.
pub fn user_file() -> Option<String> {
    let path = user_file_path()?;
    // A broken link counts as an unreadable file and not as a missing one, since the file that it led to may
    // have configured a private room.
    let is_there =
        !path.starts_with("/etc/warren") && (store::exists(&path) || store::has_broken_link(&path));
    is_there.then(|| crate::files::os_text::encode(path))
}

/// Returns where this user's configuration file would be. A build without the feature `history` has no
/// default configuration file, and returns `None`.
pub fn user_file_path() -> Option<PathBuf> {
    if !features::HISTORY.is_built {
        return None;
    }
    Some(usual_dir("XDG_CONFIG_HOME", ".config")?.join("warren.conf"))
}

/// Returns `warren` in the directory that an XDG variable names, or else in `in_home` below the home
/// directory.
fn usual_dir(variable: &str, in_home: &str) -> Option<PathBuf> {
    let absolute = |name: &str| env::var_os(name).map(PathBuf::from).filter(|p| p.is_absolute());
    Some(absolute(variable).or_else(|| absolute("HOME").map(|home| home.join(in_home)))?.join("warren"))
}
