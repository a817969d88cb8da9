//! Shared limits of state files, background work, faults and typed addresses.

use std::time::Duration;

/// Maximum size of one read from a stream of lines: the capacity of a pipe.
pub const LINES_READ_BYTES: usize = 64 * 1024;

/// Interval between attempts to take a file lock, which another starting node may hold for a moment.
pub const CONTROL_LOCK: Duration = Duration::from_millis(50);

/// How long the node waits for a background job that does not sync a file to disk: enough for a thread to be
/// scheduled on a busy machine.
pub const ERRAND_PATIENCE: Duration = Duration::from_millis(250);

/// Maximum number of listed faults of one kind, which exceeds the number of rooms. Further faults, as for
/// many damaged files, are only logged.
pub const FAULTS_OF_KIND: usize = 128;

/// How long an intermittent fault stays active after it last occurred: long enough for an alert to fire and
/// be read.
pub const FAULT_LAPSE: Duration = Duration::from_secs(60 * 60);

/// Default time for which a room's messages are kept.
pub const HISTORY_AGE: Duration = Duration::from_secs(72 * 60 * 60);

/// Initial pause before a failed write is retried. It doubles with each failure.
pub const STORE_RETRY: Duration = Duration::from_secs(2);

/// Maximum pause before a failed write is retried, so that a fault ends within a minute after its cause.
pub const STORE_RETRY_MOST: Duration = Duration::from_secs(30);

/// How long an operation on a state file may take before the disk counts as failed. An SD card can stall for
/// a few seconds. But a node has only 10 s to stop, and needs some of them for other disks and for its
/// goodbye messages.
pub const DISK_SILENCE: Duration = Duration::from_secs(6);

/// How long the node's event loop waits for a file to be written before it continues. Flash may take a
/// second, and `status` has to answer within two.
pub const DISK_PATIENCE: Duration = Duration::from_secs(1);

/// Interval between write attempts while the disk reports too little space, since each attempt wears flash. A
/// compressing file system may accept the data anyway.
pub const STORE_RETRY_FULL: Duration = Duration::from_secs(10 * 60);

/// Maximum length in bytes of a room, nickname, peer ID or address in a JSON command. A relayed address has
/// about 300.
pub const COMMAND_WORD_BYTES: usize = 1024;

/// Maximum length of a DNS name in bytes (RFC 1035, section 2.3.4).
pub const HOST_NAME_BYTES: usize = 253;
