//! Refuses options that are valid by themselves, but that the other options leave without effect.

use warren_base::spelling;
use warren_engine::settings::{Config, ConfigError};
use warren_model::error_stream::print_error;

use crate::app::config::reload::ReadOptions;

/// Checks the configuration of a node that is about to start, or of `--check`.
pub(super) fn check(config: &Config) -> Result<(), ConfigError> {
    let options = ReadOptions::of(&config.source);
    let no_history = why_no_history(config);
    if let (Some(_), Some(other)) = (&config.history, no_history) {
        return Err(ConfigError::Conflict("history", other));
    }
    if config.remembers && config.kept.is_none() {
        let why =
            "needs a directory, and this node has no home directory or key file; give --state-dir".into();
        return Err(ConfigError::Grant { option: "remember", why });
    }
    // A chat at a terminal remembers by default, and `--check` cannot know where the node will run.
    let may_be_chat = config.is_interactive || (options.given.check && config.stdin && !config.json);
    let may_remember = config.remembers || (may_be_chat && !config.source.forbids_remembering);
    let may_have_disk = no_history.is_none()
        && (config.history.is_some() || may_remember || config.default_history().is_some());
    let wants_dht = options.all.dht.as_deref().is_some_and(|dht| spelling::keyword(dht) != "off");
    // Each row has whether a need is unmet, the options that have this need, and the remedy.
    let rows = [
        (!may_have_disk, "keep-disk sync", "without a history on disk; give --history or --remember"),
        (
            config.mqtt.is_none(),
            "mqtt-room mqtt-users mqtt-acl mqtt-cert mqtt-key mqtt-late mqtt-site mqtt-public",
            "without a broker; give --mqtt",
        ),
        (config.web.is_none(), "web-grants", "without a page; give --web"),
        (wants_dht && config.no_discovery, "dht", "with --no-discovery; give one of them"),
        (!config.transports.has_quic(), "stun-server", "with --tcp-only; give one of them"),
        (config.plain, "batch-texts", "with --plain; give one of them"),
    ];
    for (_, names, why) in rows.into_iter().filter(|(is_unmet, ..)| *is_unmet) {
        for option in names.split(' ').filter(|option| options.all.has(option)) {
            let error = ConfigError::Grant { option, why: format!("has no effect {why}") };
            if options.given.has(option) {
                return Err(error);
            }
            // One file can serve several kinds of start, and its service may be the only access to the machine.
            print_error(&error.to_string());
        }
    }
    Ok(())
}

/// Returns the option that leaves the node without any history.
fn why_no_history(config: &Config) -> Option<&'static str> {
    if config.plain {
        Some("plain")
    } else if config.keep.bytes == 0 {
        Some("keep-bytes 0")
    } else {
        config.keep.age.is_zero().then_some("keep 0")
    }
}
