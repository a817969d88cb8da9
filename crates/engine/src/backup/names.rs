//! The file names that backup and restore treat specially. Every other file is copied as it is.

use warren_model::identity::RESTORE_STAGE;

use crate::files;

/// The folder in a backup that holds the state directory.
pub(super) const STATE: &str = "state";
/// The folder in a backup that holds a history from outside the state directory.
pub(super) const HISTORY: &str = "history";

pub(super) const KEY: &str = "identity.key";
/// Records where the node's files outside the state directory are.
pub(super) const PLACES: &str = "places";
/// The end of the name of a file beside a key, which records where the state directory is.
pub(super) const STATE_DIR_SUFFIX: &str = ".state-dir";
/// Records how far the node has numbered its messages.
pub(super) const RUNS: &str = "runs";
/// Records which names of rooms are private, and which are public.
pub(super) const ROOM_NAMES: &str = "private-rooms.names";
/// The folder of the files that were received from peers.
pub(super) const RECEIVED: &str = "files";
/// The folder of the node's [`OPTION_FILES`], in a backup and after a restore. No node reads it unless its options say so.
pub const CONFIGURATION: &str = "restored-configuration";
/// The options that name a file which the node reads. In [`CONFIGURATION`], each file has the name of its option.
pub(crate) const OPTION_FILES: [&str; 6] =
    ["config", "room-file", "mqtt-users", "mqtt-acl", "mqtt-cert", "mqtt-key"];
/// The end of the name of an empty file in [`CONFIGURATION`], which stands for an option's file that could not be read.
pub(super) const MISSING_SUFFIX: &str = ".missing";
pub(super) const DATABASE: &str = "history.db";
/// SQLite's write-ahead log for the history's database.
pub(super) const WAL: &str = "history.db-wal";
/// The stored sessions of the MQTT server.
pub(super) const MQTT_JOURNAL: &str = "mqtt-journal";
/// An empty file that tells the MQTT server at its next start that its sessions come from a backup.
pub const MQTT_MARK: &str = "mqtt-sessions.restored";

/// The prefix of the folders into which a restore moves the files that it replaces.
pub(super) const REPLACED: &str = "before-restore";

/// Whether an entry of the state directory is not part of the node's state. It is neither backed up nor
/// replaced. `jobs` has only the cache and the working directories of `warren exec`.
pub(super) fn is_foreign(name: &str) -> bool {
    let names = [RESTORE_STAGE, "commands-lock", "cursor-disks", "jobs", "lost+found", "other-nodes"];
    name.starts_with(REPLACED) || names.contains(&name)
}

/// Whether an entry is left out because it would be wrong at a later time or on another machine. That
/// includes `history-disk`, which records where the history's disk is mounted, and the temporary files of
/// atomic writes, which `files::target_of` recognises.
///
/// The file `runs` records how far the node has numbered its messages. An old copy would tell the members
/// that the node's messages ended where the backup was made. Old transfers and unsent messages would be sent
/// again.
pub(super) fn is_transient(name: &str) -> bool {
    [PLACES, "history-disk", "outbox", RUNS, "transfers"].contains(&name)
        || name.ends_with(STATE_DIR_SUFFIX)
        || files::target_of(name).is_some()
}

/// Whether an entry belongs to a history, whose directory may also contain other files. `bodies` has the
/// payloads that are too large for a message. Versions 0.2 and 0.3 wrote `NNNNNNNN.log`.
pub(super) fn belongs_to_history(name: &str) -> bool {
    let is_number = |stem: &str| stem.len() >= 8 && stem.bytes().all(|byte| byte.is_ascii_digit());
    [DATABASE, WAL, "history.db-journal", MQTT_JOURNAL, "bodies"].contains(&name)
        || name.strip_suffix(".log").is_some_and(is_number)
}

/// Whether this is the name of a damaged file that a node has set aside, and that held user data rather than
/// a cache.
pub(super) fn indicates_data_loss(name: &str) -> bool {
    let caches = [
        "clock",
        "configured-rooms",
        "known-boards",
        "peers",
        "peers.mainline",
        "proxy-networks",
        RUNS,
        "web-token",
    ];
    name.split_once(".damaged").is_some_and(|(file, _)| !caches.contains(&file))
}

/// Whether a relative path cannot escape from its folder: no component is empty, `.` or `..`, or contains
/// NUL.
pub(super) fn is_contained(path: &[u8]) -> bool {
    path.split(|byte| *byte == b'/').all(|name| !matches!(name, b"" | b"." | b"..") && !name.contains(&0))
}
