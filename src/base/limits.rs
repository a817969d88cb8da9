//! Limits of files, threads, logs and standing faults.

use std::time::Duration;

use crate::base::model::limits::ROOMS;

/// How long a table of rate limits keeps a key that uses nothing. No bucket takes more than hours to fill.
pub(crate) const BUCKET_AGE: Duration = HISTORY_AGE;

/// Bytes of a longer line that are dropped in search of its end. Then the input is given up, since `/dev/zero` has none.
pub(crate) const LINE_SKIP_BYTES: usize = 1 << 31;

/// Bytes of lines that are read at once, at most: what a pipe holds.
pub(crate) const LINES_READ_BYTES: usize = 64 * 1024;

/// Another node that starts may be checking the same path; this one waits this long for the lock ...
pub const CONTROL_LOCK: Duration = Duration::from_millis(50);

/// ... this many times.
pub const CONTROL_LOCK_TRIES: usize = 20;

/// Bytes of a key file: a protobuf key of 68 bytes, RSA keys of other programs up to some kB.
pub const KEY_FILE_BYTES: u64 = 16 * 1024;

/// How long a configuration file that is a pipe may be silent. Unit: time. A program that fetches a secret may write to it.
pub const PIPE_WAIT: Duration = Duration::from_secs(10);

/// Public keys of authors that stay decoded: about 300 bytes each, and few members of a room speak at once.
pub(crate) const DECODED_KEYS: usize = 32;

/// How long a terminal may be silent before it says what it waits for.
pub(crate) const SILENT_WAIT: Duration = Duration::from_secs(2);

/// Errands that wait behind one that hangs. As lines of the log, they take some 50 kB.
pub(crate) const ERRANDS: usize = 256;

/// How long the thread of errands stays without work, so that a burst of lines starts only one.
pub(crate) const ERRAND_LINGER: Duration = Duration::from_millis(20);

/// How long the node waits for an errand that syncs nothing: enough for a thread to get its turn on a busy machine.
pub(crate) const ERRAND_PATIENCE: Duration = Duration::from_millis(250);

/// Faults of one kind that are listed: more than there are rooms. Further ones, as of many damaged files, are only logged.
pub(crate) const FAULTS_OF_KIND: usize = 2 * ROOMS;

/// How long a fault that shows only now and then stands after it last did: long enough for an alert to fire and be read.
pub(crate) const FAULT_LAPSE: Duration = Duration::from_secs(60 * 60);

/// How long the messages of a room are remembered, unless the operator sets another time.
pub const HISTORY_AGE: Duration = Duration::from_secs(72 * 60 * 60);

/// The time within which a write that failed is stored, once its disk works again.
pub const PRIVATE_SAVE_RETRY: Duration = Duration::from_secs(60);

/// How long after a write that failed the store tries again. The pause doubles each time ...
pub(crate) const STORE_RETRY: Duration = Duration::from_secs(2);

/// ... up to this, so that a fault ends within a minute after its cause.
pub(crate) const STORE_RETRY_MOST: Duration = Duration::from_secs(PRIVATE_SAVE_RETRY.as_secs() / 2);

/// How long a disk may take for a state file before it counts as failed. An SD card can stall for a few seconds, and a node that
/// stops needs some of its 10 s for other disks and for its goodbyes.
pub(crate) const DISK_SILENCE: Duration = Duration::from_secs(6);

/// Bytes of a note of mount points that are read: hundreds of usual paths.
pub(crate) const MOUNT_NOTE_BYTES: u64 = 64 * 1024;

/// Time between two looks at the calls that wait for a disk. On a silent one, each further write fails after this time.
pub(crate) const DISK_LOOK: Duration = Duration::from_millis(100);

/// How long the node's loop waits for a file that should be there before it goes on. Flash may take a second, and `status` has
/// to answer within two.
pub(crate) const DISK_PATIENCE: Duration = Duration::from_secs(1);

/// The time between two attempts while the disk reports too little room, since each one wears flash. A file system that
/// compresses may take the bytes all the same.
pub(crate) const STORE_RETRY_FULL: Duration = Duration::from_secs(10 * 60);

/// Damaged versions of one file that are kept beside it. With as many, the next damaged one stays in its place.
pub(crate) const DAMAGED_COPIES: u32 = 32;

/// Bytes of the file with the nickname and the rooms that are read: twice what the longest names take.
pub(crate) const REMEMBERED_FILE_BYTES: u64 = 32 * 1024;

/// Bytes of stack for a thread that does blocking work. A stack counts in full against a limit on data, which is 24 MiB for
/// OpenWrt's service: eight transfers with the usual 2 MiB would take two thirds of that.
pub(crate) const THREAD_STACK_BYTES: usize = 256 * 1024;

/// Bytes of stack that the threads of async-io and futures-timer get: the default of std.
pub(crate) const REACTOR_STACK_BYTES: usize = 2 * 1024 * 1024;

/// Bytes of a file's name, UTF-8. File systems allow 255, and a name that is taken gets a number.
pub const FILE_NAME_BYTES: usize = 240;

/// Bytes of an extension with its dot, which a name keeps when it is shortened or numbered.
pub(crate) const FILE_EXTENSION_BYTES: usize = 24;

/// Bytes before the extension in the plainest form of a name. With all additions it fits in the 143 bytes of eCryptfs.
pub(crate) const PLAIN_STEM_BYTES: usize = 80;

/// Bytes of text that name the exceptions of a folder: about 70 of them. Each listed transfer holds its text in memory.
pub(crate) const EXCEPTIONS_BYTES: usize = 4096;

/// Names in a path inside a folder. The sender has a descriptor open for each.
pub(crate) const FOLDER_DEPTH: usize = 100;

/// Bytes of the path of a file to send: Linux's `PATH_MAX`.
pub const FILE_PATH_BYTES: usize = 4096;

/// How long a backup waits for a write to the end of a file. The sync is no part of that write.
pub(crate) const APPEND_PATIENCE: Duration = Duration::from_secs(2);
