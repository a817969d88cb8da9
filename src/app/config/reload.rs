//! Keeps the options of a running node, so that a reload can read the configuration file again and report
//! which options have changed. The node uses them through the trait [`Options`].

mod permissions;

use std::{any::Any, borrow::Cow, fs, sync::Arc};

use warren_base::files::os_text;
use warren_engine::{
    backup::OptionFiles,
    settings::{
        Config, ConfigError, ConfigSource, MqttFiles, OptionChanges, contacts::ContactList, source::Options,
    },
};
use warren_model::{
    features,
    grantee::{Grantee, rule_parts},
};
use warren_tunnels::Service;

use super::{file, names};
use crate::app::{
    cli::{Needs, NodeOptions},
    config::read_config,
};

/// Whether this build has any option that gives a permission.
const HAS_PERMISSIONS: bool =
    features::HAS_TUNNELS || features::TRANSFERS.is_built || features::MODERATION.is_built;

/// The options from which a [`Config`] was made.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReadOptions {
    /// The options of the command line, including the name of the configuration file.
    pub(crate) given: NodeOptions,
    /// The options of the file and of the command line, merged.
    pub(crate) all: NodeOptions,
    /// Whether the configuration file is the user's default one, and was not set explicitly with `--config`.
    pub(super) is_default_file: bool,
    /// The configuration file and the file of rooms, if they were blank.
    pub(super) blank_files: Vec<String>,
}

impl ReadOptions {
    /// Returns the options behind a `ConfigSource`, which records where a configuration came from. They are
    /// empty if the source was not made from a command line.
    pub(crate) fn of(source: &ConfigSource) -> Cow<'_, Self> {
        let options = source.options.as_deref().and_then(|options| (options as &dyn Any).downcast_ref());
        options.map(Cow::Borrowed).unwrap_or_default()
    }

    /// Returns the paths that a node records for `warren backup`. An absolute path of the configuration file is recorded
    /// as empty, since a reload can change it, and the backup finds the current one in that file.
    pub(crate) fn files_to_record(&self) -> OptionFiles {
        let mut paths = file::named_files(&self.all);
        for (path, given) in paths.iter_mut().zip(file::named_files(&self.given)) {
            if given.is_some() {
                *path = given;
            } else if let Some(path) = path
                && path.is_absolute()
            {
                path.clear();
            }
        }
        paths
    }

    /// Converts the options to the source of a [`Config`]. `empty_file` is the path of a file that should
    /// have listed the node's rooms but is empty, if there is such a file.
    pub(super) fn into_source(self, empty_file: Option<String>) -> ConfigSource {
        let ReadOptions { given, all, is_default_file, .. } = &self;
        let has_mqtt_files =
            given.mqtt_users.is_some() || given.mqtt_acl.is_some() || given.mqtt_cert.is_some();
        ConfigSource {
            file: given.config.as_deref().map(os_text::decode),
            is_reloadable: given.config.is_some() || (given.mqtt.is_some() && has_mqtt_files),
            has_explicit_rooms: !all.room.is_empty() || all.room_file.is_some(),
            bare_invitations: Vec::new(),
            forbids_public_rooms: all.no_public_rooms,
            empty_file,
            blank_file: None,
            skipped: all.skipped.clone(),
            has_web_grants: all.web_grants,
            has_exec_names: features::EXEC.is_built
                && all.allow_exec.iter().any(|word| word.parse::<Grantee>().is_err()),
            ipv4_grants: if features::FORWARD.is_built {
                ipv4_grants(&all.allow_forward)
            } else {
                Vec::new()
            },
            forbids_remembering: all.no_remember,
            inherits_remember: *is_default_file && all.remember && !given.remember,
            // The temporary node of a command has the same options as a service, so the options do not tell
            // them apart. Only the code that starts a node can set this.
            is_service: false,
            opens_forwards: true,
            leaves_state_to_user: *is_default_file && given.identity.is_none() && given.state_dir.is_none(),
            options: Some(Arc::new(self)),
        }
    }
}

impl Options for ReadOptions {
    fn read_again(&self) -> Result<Config, ConfigError> {
        // A pipe or a device cannot be read a second time.
        if let Some(file) = self.given.config.as_deref().map(os_text::decode)
            && fs::metadata(&file).is_ok_and(|found| !found.is_file())
        {
            return Err(ConfigError::Unrepeatable(file));
        }
        let config = read_config(self.given.clone(), self.is_default_file)?;
        // A file is empty while an editor writes it, or after its disk was full. Applying that would lift
        // restrictions such as `allow`, and leave rooms.
        if let Some(file) =
            Self::of(&config.source).blank_files.iter().find(|file| !self.blank_files.contains(file))
        {
            let why = "it is empty; if that is meant, put a comment into it".into();
            return Err(ConfigError::File { file: os_text::decode(file), why });
        }
        Ok(config)
    }

    fn read_text(&self) -> Option<String> {
        if HAS_PERMISSIONS { permissions::read_text(&self.given) } else { None }
    }

    fn set_permissions(&self, text: &str, contacts: &ContactList, config: &mut Config) {
        if !HAS_PERMISSIONS {
            return;
        }
        let all = permissions::follow(self, text, contacts);
        names::set_permissions(all.clone(), contacts, config);
        let source = ReadOptions { all, ..self.clone() }.into_source(None);
        config.source.options = source.options;
        config.source.skipped = source.skipped;
        config.source.has_exec_names = source.has_exec_names;
        config.source.ipv4_grants = source.ipv4_grants;
    }

    fn follow_mqtt_access(&self, files: &MqttFiles) {
        if features::MQTT.is_built {
            permissions::follow_mqtt(self, files);
        }
    }

    fn changes(&self, before: &ConfigSource, start: &ConfigSource) -> OptionChanges {
        OptionChanges {
            live: self.all.differences(&Self::of(before).all, Needs::Reload),
            restart: self.all.differences(&Self::of(start).all, Needs::Start),
        }
    }

    fn set_contacts(&self, list: &ContactList, config: &mut Config) -> bool {
        features::PAIRING.is_built && names::set_contacts(self.all.clone(), list, config)
    }
}

/// Returns the `--allow-forward` rules whose port is written with 127.0.0.1, and so does not include ::1.
/// Each result is the port, and the peer or room that may use it.
fn ipv4_grants(rules: &[String]) -> Vec<(Service, Grantee)> {
    rules
        .iter()
        .map(|rule| rule_parts(rule))
        .filter(|(port, ..)| port.contains("127.0.0.1"))
        .filter_map(|(port, peer, _)| Some((Service::Port(port.parse().ok()?), peer.parse().ok()?)))
        .collect()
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
        ReadOptions { all, ..ReadOptions::default() }.into_source(None)
    }

    #[test]
    fn what_needs_a_restart_is_named_until_it_is_as_at_the_start() {
        let start = source(&["a"], None);
        let first = source(&["b"], Some("5000"));
        assert_eq!(
            ReadOptions::of(&first).changes(&start, &start),
            OptionChanges { live: vec!["room".into()], restart: vec!["udp-port".into()] }
        );
        let second = source(&["b"], Some("5000"));
        assert_eq!(
            ReadOptions::of(&second).changes(&first, &start),
            OptionChanges { live: vec![], restart: vec!["udp-port".into()] }
        );
        assert_eq!(
            ReadOptions::of(&source(&["a"], None)).changes(&second, &start),
            OptionChanges { live: vec!["room".into()], restart: vec![] }
        );
    }

    #[test]
    fn without_a_file_there_is_nothing_to_read_again() {
        assert!(matches!(source(&[], None).read_again(), Err(ConfigError::NoFile)));
        let given = NodeOptions { config: Some("/dev/null".into()), ..NodeOptions::default() };
        let source = ReadOptions { all: given.clone(), given, ..ReadOptions::default() }.into_source(None);
        assert!(matches!(source.read_again(), Err(ConfigError::Unrepeatable(_))));
    }
}
