//! Where a [`Config`] came from, and how a running node gets a new one.

use std::{any::Any, fmt, panic::RefUnwindSafe, sync::Arc};

use super::{Config, ConfigError, Grantee, Service, contacts::ContactList};

/// The subject of the fault of a node whose program was replaced or deleted since its start.
pub(crate) const REPLACED_PROGRAM: &str = "program";

/// What a node needs to know about the options of its `Config`. The default is for a node within another program.
#[derive(Clone, Debug, Default)]
pub struct ConfigSource {
    pub(crate) options: Option<Arc<dyn Options>>,
    pub(crate) file: Option<std::path::PathBuf>,
    /// A reload has something to read: a configuration file, or the files of the MQTT server.
    pub(crate) is_reloadable: bool,
    /// The rooms are the user's, and not the default one.
    pub(crate) names_rooms: bool,
    /// The node joins private rooms only.
    pub(crate) forbids_public_rooms: bool,
    /// The file that should name the node's rooms, if it is empty and no option names a room.
    pub(crate) empty_file: Option<String>,
    /// A sentence about each setting that the script of a service has left out of the file.
    pub(crate) skipped: Vec<String>,
    /// The page may pair and grant rights from anywhere.
    pub(crate) has_web_grants: bool,
    /// The grants of ports that are written with the address 127.0.0.1, and so do not include ::1.
    pub(crate) ipv4_grants: Vec<(Service, Grantee)>,
    /// The node remembers nothing for its next start, even at a terminal.
    pub(crate) forbids_memory: bool,
    /// The node runs until a signal stops it, and returns to the rooms into which it was paired.
    pub(crate) is_service: bool,
    /// The user's usual file decides where the state is, since the command line does not.
    pub(crate) leaves_state_to_user: bool,
}

/// The options of the program. A node cannot read them, but it can have them turned into settings again.
pub(crate) trait Options: Any + Send + Sync + RefUnwindSafe {
    /// Reads the files from the disk again. The command line still takes precedence.
    fn read_again(&self) -> Result<Config, ConfigError>;

    /// Compares with the options `before` these. Options that need a restart are compared with those of the `start`, so
    /// that they are named until they are as they were then.
    fn changes(&self, before: &ConfigSource, start: &ConfigSource) -> OptionChanges;

    /// Gives the names in the options the meaning that they have in this list. Returns whether there are any.
    fn set_contacts(&self, list: &ContactList, config: &mut Config) -> bool;
}

/// The `Config` shows what the options mean. As a supertrait, `Debug` would be in every program, although none calls it.
impl fmt::Debug for dyn Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Options").finish_non_exhaustive()
    }
}

impl ConfigSource {
    /// Reads the files from the disk again.
    ///
    /// # Errors
    /// Those of a start; and there is no file, or it is not a regular one, which may never end.
    pub(crate) fn read_again(&self) -> Result<Config, ConfigError> {
        self.options.as_ref().filter(|_| self.is_reloadable).ok_or(ConfigError::NoFile)?.read_again()
    }
}

impl Config {
    /// See [`Options::changes`].
    pub(crate) fn changes(&self, before: &ConfigSource, start: &ConfigSource) -> OptionChanges {
        self.source.options.as_ref().map(|options| options.changes(before, start)).unwrap_or_default()
    }

    /// See [`Options::set_contacts`].
    pub(crate) fn set_contacts(&mut self, list: &ContactList) -> bool {
        self.source.options.clone().is_some_and(|options| options.set_contacts(list, self))
    }
}

/// The names of changed options.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OptionChanges {
    /// Those that the running node applies.
    pub live: Vec<String>,
    /// Those that need a restart.
    pub restart: Vec<String>,
}

impl OptionChanges {
    /// The applied changes, for the log.
    pub fn sentence(&self) -> String {
        match self.live.is_empty() {
            true => "nothing has changed".into(),
            false => format!("changed: {}", self.live.join(", ")),
        }
    }
}
