//! Extracts the settings of each subsystem from the node's [`Config`], so that no subsystem depends on all of
//! it.
//!
//! `config.kept` has the paths of the node's state files, and is `None` if the node keeps no such files.

use crate::{
    base::{features, model::DiskKeep},
    engine::{
        direct::MailSettings,
        peering::Settings,
        rooms,
        settings::{Config, IdentitySource, sync},
    },
    net::{connections::access::AccessLists, nat},
};

/// Returns the lists of the peers that may and may not connect.
pub(crate) fn access(config: &Config) -> AccessLists {
    AccessLists::from_lists(&config.allow, &config.deny, &config.bootstrap, &config.relays)
}

pub(crate) fn connections(config: &Config) -> Settings<'_> {
    Settings {
        access: access(config),
        faults: &config.faults,
        lan: &config.lan,
        is_static: config.no_discovery,
        is_metered: config.is_metered,
        book_file: if config.no_discovery {
            None
        } else {
            config.kept.as_ref().map(|kept| kept.peers.as_path())
        },
    }
}

/// Returns the settings for direct messages.
pub(crate) fn mail(config: &Config) -> MailSettings<'_> {
    MailSettings {
        config: &config.mail,
        file: config.kept.as_ref().map(|kept| &*kept.mail),
        is_attended: config.stdin,
        faults: &config.faults,
    }
}

pub(crate) fn nat(config: &Config) -> nat::Settings<'_> {
    nat::Settings {
        listen: &config.listen,
        external: &config.external,
        transports: config.transports,
        is_relay: config.is_relay || config.is_family_relay(),
        portmap: config.portmap,
        stun_servers: &config.stun_servers,
        relays: &config.relays,
        bootstrap: &config.bootstrap,
        faults: &config.faults,
    }
}

/// Returns how much history to keep on disk and when to sync it, with the defaults filled in.
pub(crate) fn disk(config: &Config) -> DiskKeep {
    if !features::HISTORY.is_built {
        return DiskKeep::default();
    }
    let Some(dir) = config.history.as_deref() else { return DiskKeep::default() };
    DiskKeep {
        memory_bytes: config.keep.bytes as u64,
        // Unless `--sync` was set explicitly, syncs are lazy where they would wear out flash memory.
        is_lazy: if config.has_explicit_sync { config.disk.is_lazy } else { sync::is_on_raw_flash(dir) },
        is_of_leaf: config.secrets.iter().any(|(_, secret)| secret.is_leaf),
        keeps_conversations: config.remembers,
        ..config.disk
    }
}

pub(crate) fn rooms(config: &Config) -> rooms::Settings<'_> {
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
        never_public: config.mqtt.as_ref().filter(|mqtt| !mqtt.is_public).map(|mqtt| &mqtt.room),
        mqtt_room: config.mqtt.as_ref().map(|mqtt| &mqtt.room),
        publish: &config.publish,
        batch_texts: &config.batch_texts,
        faults: config.faults.clone(),
    }
}
