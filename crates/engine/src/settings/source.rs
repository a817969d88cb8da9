//! Where a [`Config`] came from, and how a running node reloads it.
//!
//! The engine cannot depend on the program's option parser, so it reaches the options through the trait
//! [`Options`].

use std::{any::Any, fmt, panic::RefUnwindSafe, sync::Arc};

use warren_model::{Room, grantee::Grantee};
use warren_tunnels::Service;

use super::{Config, ConfigError, MqttFiles, contacts::ContactList};

/// The key of the fault that says that the node's program was replaced or deleted since its start.
pub const REPLACED_PROGRAM_FAULT: &str = "program";

/// Information about the options behind a node's `Config`. The default is for a node that is embedded in
/// another program.
#[derive(Clone, Debug, Default)]
pub struct ConfigSource {
    /// The program's options. `None` for an embedded node.
    pub options: Option<Arc<dyn Options>>,
    /// The configuration file, if there is one.
    pub file: Option<std::path::PathBuf>,
    /// Whether a reload has something to read: a configuration file, or the files of the MQTT server.
    pub is_reloadable: bool,
    /// Whether the user has set the rooms explicitly, so that they are not just the default room.
    pub has_explicit_rooms: bool,
    /// The rooms that the options give as an invitation with only a name, which may have been cut off.
    pub bare_invitations: Vec<Room>,
    /// Whether the node joins private rooms only.
    pub forbids_public_rooms: bool,
    /// The file that should name the node's rooms, if it is empty and no option names a room.
    pub empty_file: Option<String>,
    /// A file of options that has not even a comment, as after a power cut. Its options may have kept the node private.
    pub blank_file: Option<String>,
    /// A sentence about each setting that the script of a system service has left out of the configuration
    /// file.
    pub skipped: Vec<String>,
    /// Whether the web page may pair and grant permissions from any address.
    pub has_web_grants: bool,
    /// Whether `--allow-exec` has the name of a contact.
    pub has_exec_names: bool,
    /// The permissions to reach a port that are written with the address 127.0.0.1, and so do not include
    /// ::1. Each has the port, and the peers that may reach it.
    pub ipv4_grants: Vec<(Service, Grantee)>,
    /// Whether the node remembers nothing for its next start, even at a terminal.
    pub forbids_remembering: bool,
    /// Whether only the user's default configuration file asks the node to remember.
    pub inherits_remember: bool,
    /// Whether the node runs until a signal stops it, and rejoins the rooms that it has joined by pairing.
    pub is_service: bool,
    /// Whether the node opens the ports of its lasting forwards. The temporary node of a command and an embedded node
    /// leave them free for the service.
    pub opens_forwards: bool,
    /// Whether the user's default configuration file decides where the state is, since the command line does
    /// not.
    pub leaves_state_to_user: bool,
}

/// The options of the program. A node cannot read them, but it can have them converted to settings again.
pub trait Options: Any + Send + Sync + RefUnwindSafe {
    /// Reads the files from the disk again. The command line still takes precedence.
    fn read_again(&self) -> Result<Config, ConfigError>;

    /// Reads the configuration file for [`Self::set_permissions`]. Returns `None` if that is not possible.
    fn read_text(&self) -> Option<String>;

    /// Replaces the permissions in `config` by those that the text of a configuration file gives, even if it has
    /// errors.
    fn set_permissions(&self, text: &str, contacts: &ContactList, config: &mut Config);

    /// Reads the users and the ACL of the MQTT server, and passes them to it, even if any file has errors.
    fn follow_mqtt_access(&self, files: &MqttFiles);

    /// Returns the names of the options that a reload has changed. `before` has the options from before the
    /// reload, and `start` those with which the node started. An option that needs a restart is compared with
    /// `start`, so that every reload reports it until it has its original value again.
    fn changes(&self, before: &ConfigSource, start: &ConfigSource) -> OptionChanges;

    /// Resolves the names of contacts in the options with `list`, and updates `config`. Returns whether the
    /// options have any such names.
    fn set_contacts(&self, list: &ContactList, config: &mut Config) -> bool;
}

/// Prints no content, since the `Config` shows what the options mean. If `Debug` were a supertrait of
/// `Options`, its code would be linked into every program, although none calls it.
impl fmt::Debug for dyn Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Options").finish_non_exhaustive()
    }
}

impl ConfigSource {
    /// Reads the files from the disk again.
    ///
    /// # Errors
    /// Fails as a start would. Also fails if there is no file, or if it is not a regular file, which might
    /// never end.
    pub fn read_again(&self) -> Result<Config, ConfigError> {
        match &self.options {
            Some(options) if self.is_reloadable => options.read_again(),
            _ => Err(ConfigError::NoFile),
        }
    }
}

impl Config {
    /// See [`Options::changes`].
    pub fn changes(&self, before: &ConfigSource, start: &ConfigSource) -> OptionChanges {
        self.source.options.as_ref().map(|options| options.changes(before, start)).unwrap_or_default()
    }

    /// See [`Options::set_permissions`].
    pub fn set_permissions(&mut self, text: &str, contacts: &ContactList) {
        if let Some(options) = self.source.options.clone() {
            options.set_permissions(text, contacts, self);
        }
    }

    /// See [`Options::set_contacts`].
    pub fn set_contacts(&mut self, list: &ContactList) -> bool {
        self.source.options.clone().is_some_and(|options| options.set_contacts(list, self))
    }
}

/// The names of changed options.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OptionChanges {
    /// The options that the running node applies.
    pub live: Vec<String>,
    /// The options that need a restart.
    pub restart: Vec<String>,
}

impl OptionChanges {
    /// Describes the applied changes, for the log.
    pub fn sentence(&self) -> String {
        if self.live.is_empty() {
            "nothing has changed".into()
        } else {
            format!("changed: {}", self.live.join(", "))
        }
    }
}
