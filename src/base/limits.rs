//! Limits of key files and of transferred folders. Those of `warren_base` are visible here, too.

use std::time::Duration;

pub(crate) use warren_base::limits::*;

use crate::base::model::limits::ROOMS;

const _: () = assert!(FAULTS_OF_KIND == 2 * ROOMS);

/// ... this many times.
pub const CONTROL_LOCK_TRIES: usize = 20;

/// Bytes of a key file: a protobuf key of 68 bytes, RSA keys of other programs up to some kB.
pub const KEY_FILE_BYTES: u64 = 16 * 1024;

/// Public keys of authors that stay decoded: about 300 bytes each, and few members of a room speak at once.
pub(crate) const DECODED_KEYS: usize = 32;

/// How long a terminal may be silent before it says what it waits for.
pub(crate) const SILENT_WAIT: Duration = Duration::from_secs(2);

/// Bytes of the file with the nickname and the rooms that are read: twice what the longest names take.
pub(crate) const REMEMBERED_FILE_BYTES: u64 = 32 * 1024;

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
