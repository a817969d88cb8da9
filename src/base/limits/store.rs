//! Limits of the store for state, and of the threads that do blocking work.

use std::time::Duration;

/// How long after a write that failed the store tries again. The pause doubles each time ...
pub(crate) const STORE_RETRY: Duration = Duration::from_secs(2);

/// ... up to this, so that a fault ends soon after its cause.
pub(crate) const STORE_RETRY_MOST: Duration = super::PRIVATE_SAVE_RETRY;

/// The time between two attempts while the disk reports too little room, since each one wears flash. A file system that
/// compresses may take the bytes all the same.
pub(crate) const STORE_RETRY_FULL: Duration = Duration::from_secs(10 * 60);

/// Damaged versions of one file that are kept beside it. With as many, the next damaged one stays in its place.
pub(crate) const DAMAGED_COPIES: u32 = 32;

/// Bytes of the file with the names of rooms that are read: 900 of the longest names.
pub(crate) const ROOM_NAMES_FILE_BYTES: u64 = 64 * 1024;

/// Bytes of the file with the nickname and the rooms that are read: twice what the longest names take.
pub(crate) const REMEMBERED_FILE_BYTES: u64 = 32 * 1024;

/// Bytes of stack for a thread that does blocking work. A stack counts in full against a limit on data, which is 24 MiB for
/// OpenWrt's service: eight transfers with the usual 2 MiB would take two thirds of that.
pub(crate) const THREAD_STACK_BYTES: usize = 256 * 1024;

/// Bytes of stack that the threads of async-io and futures-timer get: the default of std.
pub(crate) const REACTOR_STACK_BYTES: usize = 2 * 1024 * 1024;

/// How long a retained value waits for others before it is written to `--history` ...
pub(crate) const RETAINED_SAVE: Duration = Duration::from_secs(2);

/// ... and the least time between two such writes: at most 8,640 a day, each of the new messages alone.
pub(crate) const RETAINED_SAVE_EVERY: Duration = Duration::from_secs(10);
