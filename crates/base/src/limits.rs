//! Limits of state files, threads, faults and typed addresses.

use std::time::Duration;

/// How long a table of rate limits keeps a key that uses nothing. No bucket takes more than hours to fill.
pub(crate) const BUCKET_AGE: Duration = HISTORY_AGE;

/// Bytes of a longer line that are dropped in search of its end. Then the input is given up, since `/dev/zero` has none.
pub(crate) const LINE_SKIP_BYTES: usize = 1 << 31;

/// Bytes of lines that are read at once, at most: what a pipe holds.
pub const LINES_READ_BYTES: usize = 64 * 1024;

/// Another node that starts may be checking the same path; this one waits this long for the lock ...
pub const CONTROL_LOCK: Duration = Duration::from_millis(50);

/// How long a configuration file that is a pipe may be silent. Unit: time. A program that fetches a secret may write to it.
pub const PIPE_WAIT: Duration = Duration::from_secs(10);

/// Errands that wait behind one that hangs. As lines of the log, they take some 50 kB.
pub(crate) const ERRANDS: usize = 256;

/// How long the thread of errands stays without work, so that a burst of lines starts only one.
pub(crate) const ERRAND_LINGER: Duration = Duration::from_millis(20);

/// How long the node waits for an errand that syncs nothing: enough for a thread to get its turn on a busy machine.
pub const ERRAND_PATIENCE: Duration = Duration::from_millis(250);

/// Faults of one kind that are listed: more than there are rooms. Further ones, as of many damaged files, are only logged.
pub const FAULTS_OF_KIND: usize = 128;

/// How long a fault that shows only now and then stands after it last did: long enough for an alert to fire and be read.
pub const FAULT_LAPSE: Duration = Duration::from_secs(60 * 60);

/// How long the messages of a room are remembered, unless the operator sets another time.
pub const HISTORY_AGE: Duration = Duration::from_secs(72 * 60 * 60);

/// The time within which a write that failed is stored, once its disk works again.
pub const PRIVATE_SAVE_RETRY: Duration = Duration::from_secs(60);

/// How long after a write that failed the store tries again. The pause doubles each time ...
pub const STORE_RETRY: Duration = Duration::from_secs(2);

/// ... up to this, so that a fault ends within a minute after its cause.
pub const STORE_RETRY_MOST: Duration = Duration::from_secs(PRIVATE_SAVE_RETRY.as_secs() / 2);

/// How long a disk may take for a state file before it counts as failed. An SD card can stall for a few seconds, and a node that
/// stops needs some of its 10 s for other disks and for its goodbyes.
pub const DISK_SILENCE: Duration = Duration::from_secs(6);

/// Bytes of a note of mount points that are read: hundreds of usual paths.
pub(crate) const MOUNT_NOTE_BYTES: u64 = 64 * 1024;

/// Time between two looks at the calls that wait for a disk. On a silent one, each further write fails after this time.
pub const DISK_LOOK: Duration = Duration::from_millis(100);

/// How long the node's loop waits for a file that should be there before it goes on. Flash may take a second, and `status` has
/// to answer within two.
pub const DISK_PATIENCE: Duration = Duration::from_secs(1);

/// The time between two attempts while the disk reports too little room, since each one wears flash. A file system that
/// compresses may take the bytes all the same.
pub const STORE_RETRY_FULL: Duration = Duration::from_secs(10 * 60);

/// Damaged versions of one file that are kept beside it. With as many, the next damaged one stays in its place.
pub(crate) const DAMAGED_COPIES: u32 = 32;

/// Bytes of stack for a thread that does blocking work. A stack counts in full against a limit on data, which is 24 MiB for
/// OpenWrt's service: eight transfers with the usual 2 MiB would take two thirds of that.
pub(crate) const THREAD_STACK_BYTES: usize = 256 * 1024;

/// Bytes of stack that the threads of async-io and futures-timer get: the default of std.
pub(crate) const REACTOR_STACK_BYTES: usize = 2 * 1024 * 1024;

/// How long a backup waits for a write to the end of a file. The sync is no part of that write.
pub(crate) const APPEND_PATIENCE: Duration = Duration::from_secs(2);

/// Bytes of a room, a nickname, a peer ID or an address in a JSON command. An address through a relay has some 300.
pub const COMMAND_WORD_BYTES: usize = 1024;

/// Bytes of a DNS name, RFC 1035, section 2.3.4.
pub const HOST_NAME_BYTES: usize = 253;
