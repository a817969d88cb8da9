//! The names that a backup treats specially. It takes every other file as it is.

use crate::base::{files, identity::RESTORE_STAGE};

/// The folder of a backup that has the state directory.
pub(super) const STATE: &str = "state";
/// The one that has a history which is elsewhere.
pub(super) const HISTORY: &str = "history";

pub(super) const KEY: &str = "identity.key";
pub(super) const PLACES: &str = "places";
pub(super) const RUNS: &str = "runs";
pub(super) const RECEIVED: &str = "files";
pub(super) const DATABASE: &str = "history.db";
pub(super) const WAL: &str = "history.db-wal";
pub(super) const MQTT_JOURNAL: &str = "mqtt-journal";

/// How the names of the folders begin into which a restore moves what it replaces.
pub(super) const REPLACED: &str = "before-restore";

/// Whether an entry of the state directory is no part of the node. It is neither taken nor replaced.
pub(super) fn is_foreign(name: &str) -> bool {
    name.starts_with(REPLACED)
        || [RESTORE_STAGE, "commands-lock", "cursor-disks", "lost+found", "other-nodes"].contains(&name)
}

/// Whether an entry would be wrong at a later time or on another machine. An old `runs` would tell the members that a run has
/// ended where the backup was made, and old transfers and waiting lines would be sent again.
pub(super) fn is_transient(name: &str) -> bool {
    [PLACES, "history-disk", "outbox", RUNS, "transfers"].contains(&name) || files::target_of(name).is_some()
}

/// Whether an entry belongs to a history, whose directory may have other files, too. 0.2 and 0.3 wrote `NNNNNNNN.log`.
pub(super) fn is_of_history(name: &str) -> bool {
    let is_number = |stem: &str| stem.len() >= 8 && stem.bytes().all(|byte| byte.is_ascii_digit());
    [DATABASE, WAL, "history.db-journal", MQTT_JOURNAL, "bodies"].contains(&name)
        || name.strip_suffix(".log").is_some_and(is_number)
}

/// Whether a node has set a file aside under this name, and has lost data of the user with it.
pub(super) fn tells_of_loss(name: &str) -> bool {
    let caches = ["clock", "peers", "peers.mainline", RUNS, "web-token"];
    name.split_once(".damaged").is_some_and(|(file, _)| !caches.contains(&file))
}

/// Whether a path stays below the folder in which it begins.
pub(super) fn is_contained(path: &[u8]) -> bool {
    path.split(|byte| *byte == b'/').all(|name| !matches!(name, b"" | b"." | b"..") && !name.contains(&0))
}
