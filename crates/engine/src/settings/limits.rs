//! Limits of the values that settings may have.

use std::time::Duration;

use warren_rooms::limits::HISTORY_YOUNG;

/// How long messages are kept even with `--keep off`. It covers the time to notice a dead connection and to
/// find another path, so that the messages lost with that connection can still be recovered.
pub const HISTORY_AGE_LEAST: Duration = HISTORY_YOUNG;

/// Minimum value of `--keep-disk`. Less would not hold a database with its journal.
pub const MIN_KEEP_DISK_BYTES: u64 = 1024 * 1024;

/// Maximum size of the MQTT server's password file, and of its other files. That allows 20,000 users with the
/// long salts of mosquitto 2.1.
pub const MQTT_USERS_BYTES: u64 = 4 * 1024 * 1024;
