//! Limits of backups.

use std::time::Duration;

/// Number of bytes that are copied at a time. It is the capacity of a pipe.
pub(super) const PIECE_BYTES: usize = 64 * 1024;

/// Maximum number of bytes of a file that are buffered for the summary. The largest file that the summary
/// needs is the list of contacts.
pub(super) const SUMMARIZED_BYTES: usize = crate::engine::directory::limits::CONTACTS_FILE_BYTES as usize;

/// Maximum number of bytes of a state file that are checked for damage. It exceeds the size of the largest
/// state file, the MQTT journal.
pub(super) const CHECKED_BYTES: u64 = 256 << 20;

/// Maximum number of rooms of one kind in a summary. It is more than a node remembers.
pub(super) const NAMED_ROOMS: usize = 1024;

/// Maximum number of damaged files that a summary names, so that it stays a few lines long.
pub(super) const NAMED_DAMAGE: usize = 8;

/// Maximum number of entries in a state directory. A node creates about twenty. A backup keeps them all open
/// at once, and a process can usually open 1,024 files.
pub(super) const STATE_ENTRIES: usize = 512;

/// Maximum number of attempts to open the state files while the node replaces none of them. An attempt takes
/// a millisecond.
pub(super) const SNAPSHOT_ATTEMPTS: usize = 100;

/// Time after which a write is sure to give a file a different modification time: two ticks of the slowest
/// kernel.
pub(super) const FINE_TICK: Duration = Duration::from_millis(20);

/// Replaces [`FINE_TICK`] where modification times have no fractions of seconds. FAT has a resolution of 2 s.
pub(super) const COARSE_TICK: Duration = Duration::from_secs(2).saturating_add(FINE_TICK);

/// Maximum size of the file `places`: its first line and two paths.
pub(super) const PLACES_FILE_BYTES: u64 = 3 * crate::base::limits::FILE_PATH_BYTES as u64;

/// Maximum number of entries of one directory that a restore moves, holding their names in memory. A history
/// of version 0.3 has many files.
pub(super) const MOVED_ENTRIES: usize = 16 * 1024;
