//! Limits of backups.

use std::time::Duration;

/// Bytes that are copied at a time: what a pipe holds.
pub(super) const PIECE_BYTES: usize = 64 * 1024;

/// Bytes of a file that are read for the summary. The largest of those files is that of the contacts.
pub(super) const SUMMARIZED_BYTES: usize = crate::engine::directory::limits::CONTACTS_FILE_BYTES as usize;

/// Bytes of a state file that are checked: more than MQTT's journal, the largest one, can have.
pub(super) const CHECKED_BYTES: u64 = 256 << 20;

/// Rooms that a summary names: more than a node remembers.
pub(super) const NAMED_ROOMS: usize = 1024;

/// Damaged files that a summary names, so that it stays a few lines long.
pub(super) const NAMED_DAMAGE: usize = 8;

/// Entries of a state directory. A node makes some twenty. All are open at once, and a process can usually open 1,024 files.
pub(super) const STATE_ENTRIES: usize = 512;

/// How often the state files are opened anew because the node has replaced one meanwhile. An attempt takes a millisecond.
pub(super) const LISTINGS: usize = 100;

/// After this time, a write gives a file another time of modification: two ticks of the slowest kernel ...
pub(super) const FINE_TICK: Duration = Duration::from_millis(20);

/// ... or, where files have no fractions of seconds, the resolution of FAT.
pub(super) const COARSE_TICK: Duration = Duration::from_secs(2).saturating_add(FINE_TICK);

/// Bytes of the file `places`: its first line and two paths.
pub(super) const PLACES_FILE_BYTES: u64 = 3 * crate::base::limits::FILE_PATH_BYTES as u64;

/// Entries of one directory that a restore moves, and whose names it holds. A history of 0.3 has many files.
pub(super) const MOVED_ENTRIES: usize = 16 * 1024;
