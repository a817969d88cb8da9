//! Extracts the settings of the rooms and of direct messages from the node's [`Config`].

use warren_model::features;
use warren_rooms as rooms;

use crate::{
    direct::MailSettings,
    node::settings::disk,
    settings::{Config, IdentitySource},
};

/// Returns the settings for direct messages.
pub(super) fn mail(config: &Config) -> MailSettings<'_> {
    MailSettings {
        config: &config.mail,
        file: config.kept.as_ref().map(|kept| &*kept.mail),
        is_attended: config.stdin,
        faults: &config.faults,
    }
}

pub(super) fn rooms(config: &Config) -> rooms::Settings<'_> {
    let kept = config.kept.as_ref();
    rooms::Settings {
        plain: config.plain,
        keep: config.keep,
        history_dir: config.history.as_deref(),
        disk: disk(config),
        disk_file: if features::HISTORY.is_built {
            kept.map(|kept| kept.named("history-disk"))
        } else {
            None
        },
        jobs_dir: if features::EXEC.is_built { kept.map(|kept| kept.named("jobs")) } else { None },
        clock_file: kept.map(|kept| kept.clock.as_path()),
        runs_file: kept.map(|kept| kept.named("runs")),
        outbox_file: if features::OUTBOX.is_built { kept.map(|kept| kept.named("outbox")) } else { None },
        muted_file: kept.map(|kept| kept.muted.as_path()),
        private_file: config.private_rooms.as_deref(),
        name_notes: config.name_notes.clone(),
        owns_files: kept.is_some(),
        state_key: match &config.identity {
            IdentitySource::State(key) => Some(key),
            _ => None,
        },
        deny: &config.deny,
        author_rate: config.author_rate,
        offline_after: config.offline_after,
        has_typing: config.mail.has_typing,
        logs_problems: config.json || !config.stdin,
        forbids_public: config.source.forbids_public_rooms,
        blank_file: config.source.blank_file.as_deref(),
        never_public: config.mqtt.as_ref().filter(|mqtt| !mqtt.is_public).map(|mqtt| &mqtt.room),
        mqtt_room: config.mqtt.as_ref().map(|mqtt| &mqtt.room),
        publish: &config.publish,
        batch_texts: &config.batch_texts,
        faults: config.faults.clone(),
    }
}
