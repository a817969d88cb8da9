//! Limits of the control socket, of state files and of transferred folders. The limits of `warren_base` are re-exported here.

use std::time::Duration;

pub(crate) use warren_base::limits::*;

use warren_model::limits::ROOMS;

// The limit on a node's reported problems of one kind allows two for each room.
const _: () = assert!(FAULTS_OF_KIND == 2 * ROOMS);

/// Number of attempts that a starting node makes to lock the control socket's directory. They are
/// `CONTROL_LOCK` apart.
pub(crate) const CONTROL_LOCK_TRIES: usize = 20;

/// How long a command waits silently before it prints what it is waiting for.
pub(crate) const SILENT_WAIT: Duration = Duration::from_secs(2);

/// Maximum number of bytes read from the file that stores the nickname and the rooms: twice what the longest
/// names take.
pub(crate) const REMEMBERED_FILE_BYTES: u64 = 32 * 1024;

/// Maximum length of the text that lists a folder's omitted and renamed files: about 70 files. Each listed
/// transfer keeps this text in memory.
pub(crate) const EXCEPTIONS_BYTES: usize = 4096;

/// Maximum nesting depth inside a folder. The sender keeps a descriptor open for each level.
pub(crate) const FOLDER_DEPTH: usize = 100;

/// Maximum length of the path of a file to send: Linux's `PATH_MAX`.
pub(crate) const FILE_PATH_BYTES: usize = 4096;
