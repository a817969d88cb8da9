//! Limits of the values that settings may have.

use std::time::Duration;

use crate::engine::limits::HISTORY_YOUNG;

/// Maximum number of peers in each of `--allow` and `--deny`. A configuration file has room for some more.
pub(crate) const LISTED_PEERS: usize = 1024;

/// The default of `--keep-bytes` on a small machine: about 11,000 messages in all rooms together.
pub(crate) const HISTORY_BYTES: usize = 4 * 1024 * 1024;

/// How long messages are kept even with `--keep off`. It covers the time to notice a dead connection and to
/// find another path, so that the messages lost with that connection can still be recovered.
pub(crate) const HISTORY_AGE_LEAST: Duration = HISTORY_YOUNG;

/// Minimum value of `--keep-disk`. Less would not hold a database with its journal.
pub(crate) const MIN_KEEP_DISK_BYTES: u64 = 1024 * 1024;

/// Maximum size of the MQTT server's password file, and of its other files. That allows 20,000 users with the
/// long salts of mosquitto 2.1.
pub const MQTT_USERS_BYTES: u64 = 4 * 1024 * 1024;

/// Maximum number of PBKDF2 iterations for a password, since the node does nothing else while it checks one.
/// `mosquitto_passwd` 2.0 uses 101.
pub(crate) const MQTT_ITERATIONS: u32 = 20_000;

/// Maximum number of rules in each of `--accept-files` and `--allow-files`. Each file that a peer offers is
/// compared with all of them.
pub(crate) const FILE_RULES: usize = 256;
