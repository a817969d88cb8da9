//! Limits of the values that settings may have.

use std::time::Duration;

use crate::engine::limits::HISTORY_YOUNG;

/// The machine's memory divided by this is the default of `--keep-bytes`: a router with 128 MB gives the least, 4 MB.
pub(crate) const HISTORY_MEMORY_SHARE: u64 = 32;

/// Peers given with `--allow` or `--deny`, each. A configuration file has room for some more.
pub const LISTED_PEERS: usize = 1024;

/// Bytes of the remembered messages of all rooms on a small machine, unless the operator sets another number: some 11,000
/// lines.
pub const HISTORY_BYTES: usize = 4 * 1024 * 1024;

/// With `--keep off`: what a dead connection took along is still made up for.
pub const HISTORY_AGE_LEAST: Duration = HISTORY_YOUNG;

/// The least `--keep-disk`: less would not hold a database with its journal.
pub(crate) const KEEP_DISK_LEAST: u64 = 1024 * 1024;

/// Bytes of the password file, and of the server's other files: 20,000 users with the long salts of mosquitto 2.1.
pub const MQTT_USERS_BYTES: u64 = 4 * 1024 * 1024;

/// Iterations of PBKDF2 for a password. The node does nothing else meanwhile; `mosquitto_passwd` 2.0 uses 101.
pub const MQTT_ITERATIONS: u32 = 20_000;

/// Rules about files. Each offer is compared with all of them.
pub const FILE_RULES: usize = 256;
