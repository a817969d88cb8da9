//! Reads the configuration file again, and names the options that have changed.

use std::fs;

use super::{Config, ConfigError, Grantee, Service, grantee::rule_parts};
use crate::{
    app::cli::{Needs, NodeOptions},
    base::features,
};

/// The options that a [`Config`](crate::compat::v0_2::config::Config) was made of.
#[derive(Clone, Debug, Default)]
pub struct ConfigSource {
    /// Those of the command line, among them the name of the configuration file.
    given: Box<NodeOptions>,
    /// Those of the command line and of the file.
    pub(super) all: Box<NodeOptions>,
    /// The configuration file is the user's usual one, which the command line does not name.
    pub(super) is_users_file: bool,
    /// The file that should name the node's rooms, if it is empty and no option names a room.
    pub(crate) empty_file: Option<String>,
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

impl ConfigSource {
    pub(super) fn new(given: NodeOptions, all: NodeOptions) -> Self {
        ConfigSource { given: Box::new(given), all: Box::new(all), is_users_file: false, empty_file: None }
    }

    /// Whether there is a file to read again.
    pub fn has_file(&self) -> bool {
        self.file().is_some()
    }

    /// Whether a reload has something to read: that file, or those of the MQTT server.
    pub(crate) fn is_reloadable(&self) -> bool {
        let NodeOptions { mqtt, mqtt_users, mqtt_acl, mqtt_cert, .. } = &*self.given;
        self.has_file()
            || features::MQTT.is_built
                && mqtt.is_some()
                && (mqtt_users.is_some() || mqtt_acl.is_some() || mqtt_cert.is_some())
    }

    /// Reads the files from the disk again. The options of the command line still take precedence.
    ///
    /// # Errors
    /// Those of a start; and there is no file, or it is not a regular one, which may never end.
    pub(crate) fn read_again(&self) -> Result<Config, ConfigError> {
        if !self.is_reloadable() {
            return Err(ConfigError::NoFile);
        }
        if let Some(file) = self.file().map(crate::base::files::os_text::decode)
            && fs::metadata(&file).is_ok_and(|found| !found.is_file())
        {
            return Err(ConfigError::Unrepeatable(file));
        }
        Config::read(NodeOptions::clone(&self.given), self.is_users_file)
    }

    /// Whether the rooms are the user's, and not the default one.
    pub(crate) fn names_rooms(&self) -> bool {
        !self.all.room.is_empty() || self.all.room_file.is_some()
    }

    /// Whether the page may pair and grant rights from anywhere.
    pub(crate) fn has_web_grants(&self) -> bool {
        self.all.web_grants
    }

    /// The grants of ports that are written with the address 127.0.0.1, and so do not include ::1.
    pub(crate) fn ipv4_grants(&self) -> Vec<(Service, Grantee)> {
        let rules = self.all.allow_forward.iter().map(|rule| rule_parts(rule));
        rules
            .filter(|(port, ..)| port.contains("127.0.0.1"))
            .filter_map(|(port, peer, _)| Some((Service::Port(port.parse().ok()?), peer.parse().ok()?)))
            .collect()
    }

    pub(crate) fn forbids_memory(&self) -> bool {
        self.all.no_remember
    }

    /// The options that say where the key is: `--identity` and `--state-dir`.
    pub(crate) fn key_options(&self) -> (Option<String>, Option<String>) {
        (self.all.identity.clone(), self.all.state_dir.clone())
    }

    /// Whether the user's usual file decides where the state is, since the command line does not.
    pub(super) fn leaves_state_to_user(&self) -> bool {
        self.is_users_file && self.given.identity.is_none() && self.given.state_dir.is_none()
    }

    fn file(&self) -> Option<&str> {
        self.given.config.as_deref()
    }

    /// Compares with the configuration `before` this one. Options that need a restart are compared with those of the
    /// `start`, so that they are named until they are as they were then.
    pub fn changes(&self, before: &ConfigSource, start: &ConfigSource) -> OptionChanges {
        OptionChanges {
            live: self.all.differences(&before.all, Needs::Reload),
            restart: self.all.differences(&start.all, Needs::Start),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(rooms: &[&str], port: Option<&str>) -> ConfigSource {
        let all = NodeOptions {
            room: rooms.iter().map(|room| (*room).into()).collect(),
            udp_port: port.map(Into::into),
            ..NodeOptions::default()
        };
        ConfigSource::new(NodeOptions::default(), all)
    }

    #[test]
    fn what_needs_a_restart_is_named_until_it_is_as_at_the_start() {
        let start = source(&["a"], None);
        let first = source(&["b"], Some("5000"));
        assert_eq!(
            first.changes(&start, &start),
            OptionChanges { live: vec!["room".into()], restart: vec!["udp-port".into()] }
        );
        let second = source(&["b"], Some("5000"));
        assert_eq!(
            second.changes(&first, &start),
            OptionChanges { live: vec![], restart: vec!["udp-port".into()] }
        );
        assert_eq!(
            source(&["a"], None).changes(&second, &start),
            OptionChanges { live: vec!["room".into()], restart: vec![] }
        );
    }

    #[test]
    fn without_a_file_there_is_nothing_to_read_again() {
        assert!(matches!(source(&[], None).read_again(), Err(ConfigError::NoFile)));
        let given = NodeOptions { config: Some("/dev/null".into()), ..NodeOptions::default() };
        let source = ConfigSource::new(given.clone(), given);
        assert!(matches!(source.read_again(), Err(ConfigError::Unrepeatable(_))));
    }
}
