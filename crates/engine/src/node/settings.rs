//! Extracts the settings of each subsystem from the node's [`Config`], so that no subsystem depends on all of
//! it.
//!
//! `config.kept` has the paths of the node's state files, and is `None` if the node keeps no such files.

use warren_model::{DiskKeep, features};
use warren_net::internal::{connections::access::AccessLists, nat};
use warren_peers::Settings;

use crate::settings::{Config, sync};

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
pub fn disk(config: &Config) -> DiskKeep {
    if !features::HISTORY.is_built {
        return DiskKeep::default();
    }
    let Some(dir) = config.history.as_deref() else {
        return DiskKeep { age: config.disk.age, ..DiskKeep::default() };
    };
    DiskKeep {
        memory_bytes: config.keep.bytes as u64,
        // Unless `--sync` was set explicitly, syncs are lazy where they would wear out flash memory.
        is_lazy: if config.has_explicit_sync { config.disk.is_lazy } else { sync::is_on_raw_flash(dir) },
        is_of_leaf: config.secrets.iter().any(|(_, secret)| secret.is_leaf),
        keeps_conversations: config.remembers,
        ..config.disk
    }
}
