//! The limits of the database that several of its modules share.

use std::time::Duration;

/// Size limit of the database's files if `--keep-disk` was never given: some two million short messages.
pub(super) const DISK_BYTES: u64 = 1 << 30;

/// The default size limit of an imported history, as a multiple of `--keep-bytes`. 0.3 gave its large values
/// as much, and its messages half as much.
pub(super) const IMPORTED_TIMES: u64 = 8;

/// Maximum memory for the messages that an import reads ahead, unless `--keep-bytes` is less. They are sorted
/// again after each file.
pub(super) const IMPORT_AHEAD_BYTES: u64 = 4 << 20;

/// The lowest size limit, in bytes. The empty tables, the write-ahead log and a few of the largest messages
/// fit into it.
pub(super) const DISK_BYTES_LEAST: u64 = 512 * 1024;

/// Maximum bytes that the database leaves free on its disk as headroom. Beyond [`DISK_BYTES_LEAST`], it
/// leaves as many bytes free as it takes, up to this. A tenth of a router's flash is less than one large
/// transaction, and jffs2 gets very slow when it is nearly full.
pub(super) const HEADROOM_BYTES: u64 = 4 * 1024 * 1024;

/// The database may always take the size of its file system divided by this, since a large one that is nearly
/// full still has gigabytes free.
pub(super) const GRANTED_PART: u64 = 1000;

/// While the database has the only copy of some lines, it leaves only the size of a large disk divided by
/// this free, plus the headroom.
pub(super) const QUEUE_FREE_PART: u64 = 100;

/// Bytes of a page. Smaller pages cost more system calls for each large message.
pub(super) const PAGE_BYTES: u64 = 4096;

/// A file system below this size is assumed to be a router's flash.
pub(super) const SMALL_DISK_BYTES: u64 = 256 * 1024 * 1024;

/// Bytes of a page on such a small file system, and on a leaf. A commit then writes a quarter as much.
pub(super) const SMALL_PAGE_BYTES: u64 = 1024;

/// Maximum pages that one row adds beside its data, if its table and each index have to split.
pub(super) const ROW_PAGES: u64 = 8;

/// KiB of SQLite's page cache: enough for the upper levels of all indexes, and a transaction.
pub(super) const CACHE_KIB: u64 = 1024;

/// The write-ahead log gets the size limit divided by this.
pub(super) const WAL_PART: u64 = 8;

/// Maximum bytes of the write-ahead log. A start after a crash reads all of it.
pub(super) const WAL_BYTES: u64 = 16 * 1024 * 1024;

/// The factor by which the write-ahead log may exceed its limit while a backup copies the main file. Its
/// index then takes 512 KiB of memory.
pub(super) const BACKUP_WAL_TIMES: u64 = 16;

/// Maximum bytes of the write-ahead log on FAT, where the first start fills it with zeros.
pub(super) const FAT_WAL_BYTES: u64 = 2 * 1024 * 1024;

/// Minimum pages that the write-ahead log and the main file each need for tables and indexes.
pub(super) const LEAST_PAGES: u64 = 40;

/// Minimum bytes that each of the two files needs in addition, for a few of the largest messages.
pub(super) const LEAST_DATA_BYTES: u64 = 96 * 1024;

const _: () = assert!(DISK_BYTES_LEAST >= 2 * (LEAST_PAGES * PAGE_BYTES + LEAST_DATA_BYTES));

/// Free pages are returned to the file system when they exceed the size of the file divided by this. Fewer
/// are soon used again.
pub(super) const UNUSED_PART: u64 = 8;

/// How long a start waits for the lock of a node that is still stopping.
pub(super) const LOCK_PATIENCE: Duration = Duration::from_secs(1);

/// Maximum number of shares that a room's tally holds itself, at 20 bytes each. A message of such a share
/// changes two pages fewer.
pub(super) const HOT_SHARES: usize = 16;

/// Maximum number of messages that are evicted before the largest room and share are chosen again.
pub(super) const EVICTED_ROWS: usize = 32;

/// Maximum number of shares that are fitted to a budget one by one. With more, the budget gets the latest
/// messages of any author. At this number, each share would get one message of a budget of 4 MB.
pub(super) const COMPARED_SHARES: u64 = 8192;

/// Cutoffs that took more rows than this to compute are reused although the room has changed a little. So
/// many rows take some 20 ms.
pub(super) const CUTOFF_ROWS: u64 = 32 * 1024;

/// Maximum bytes of envelopes in one answer, whatever the query allows. 0.2 keeps so much by default.
pub(super) const ANSWER_BYTES: usize = 4 * 1024 * 1024;

/// Maximum number of waiting messages, and of messages with large values, that a start reads of a room. A
/// node knows at most as many bodies of large values.
pub(super) const OPENED_ENTRIES: usize = 4096;

/// The length of a period in milliseconds. A run's entry in the index `by_period` is written once in this
/// time, and not with each message.
pub(super) const RUN_PERIOD_MS: i64 = 15 * 60 * 1000;

/// How long the record of a run outlives its messages: three times as long as 0.3 can keep them.
pub(super) const EMPTY_RUN_AGE: Duration = Duration::from_secs(90 * 24 * 60 * 60);

/// One run without messages is kept for so many bytes of the size limit. Together such runs take a sixteenth
/// of it.
pub(super) const EMPTY_RUN_BYTES: u64 = 4096;

/// Maximum number of unreadable pages that a rebuild skips: a few erase blocks of flash. With more, the disk
/// counts as failed.
pub(super) const UNREADABLE_PAGES: usize = 1024;

/// Maximum bytes of a row. One that claims more is damaged. The largest valid rows have an envelope or the
/// state of a room.
pub(super) const ROW_BYTES: u64 = 256 * 1024;
