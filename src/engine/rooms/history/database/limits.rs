//! Limits of the history on disk.

use std::time::Duration;

/// Bytes of the database's files if `--keep-disk` was never given: some two million short messages.
pub(super) const DISK_BYTES: u64 = 1 << 30;

/// An imported history gets so many times `--keep-bytes` instead. 0.3 gave its large values as much, and its messages half.
pub(super) const IMPORTED_TIMES: u64 = 8;

/// Memory for the messages that an import reads ahead, unless `--keep-bytes` is less. They are sorted again after each file.
pub(super) const IMPORT_AHEAD_BYTES: u64 = 4 << 20;

/// The least bound, in bytes: the empty tables, the write-ahead log and a few of the largest messages fit.
pub(super) const DISK_BYTES_LEAST: u64 = 512 * 1024;

/// Beyond that least bound, the database leaves as many bytes free as it takes, up to these. A tenth of a router's flash is less
/// than one large transaction, and jffs2 gets very slow when it is nearly full.
pub(super) const HEADROOM_BYTES: u64 = 4 * 1024 * 1024;

/// The database may always have a thousandth of its file system, since a large one that is nearly full still has gigabytes.
pub(super) const GRANTED_PART: u64 = 1000;

/// While the database has the only copy of some lines, it leaves only this part of a large disk free, beside the headroom.
pub(super) const QUEUE_FREE_PART: u64 = 100;

/// Bytes of a page. Smaller ones cost more system calls for each large message.
pub(super) const PAGE_BYTES: u64 = 4096;

/// A file system below this size is a router's flash ...
pub(super) const SMALL_DISK_BYTES: u64 = 256 * 1024 * 1024;

/// ... where pages have so many bytes, and a commit writes a quarter as much.
pub(super) const SMALL_PAGE_BYTES: u64 = 1024;

/// Pages that one row may add beside its data, if its table and each index split.
pub(super) const ROW_PAGES: u64 = 8;

/// KiB of pages in memory: the upper levels of all indexes, and a transaction.
pub(super) const CACHE_KIB: u64 = 1024;

/// The write-ahead log gets this part of the bound ...
pub(super) const WAL_PART: u64 = 8;

/// ... up to so many bytes. A start after a crash reads it all.
pub(super) const WAL_BYTES: u64 = 16 * 1024 * 1024;

/// While a backup copies the main file, the log may grow to so many times its size. Its index then takes 512 KiB of memory.
pub(super) const BACKUP_WAL_TIMES: u64 = 16;

/// The most on FAT, where the first start fills it with zeros.
pub(super) const FAT_WAL_BYTES: u64 = 2 * 1024 * 1024;

/// The least that the log and the main file each need: these pages for tables and indexes ...
pub(super) const LEAST_PAGES: u64 = 40;

/// ... and these bytes for a few of the largest messages.
pub(super) const LEAST_DATA_BYTES: u64 = 96 * 1024;

const _: () = assert!(DISK_BYTES_LEAST >= 2 * (LEAST_PAGES * PAGE_BYTES + LEAST_DATA_BYTES));

/// Free pages go back to the file system when they are more than this part of the file. Fewer are soon used again.
pub(super) const UNUSED_PART: u64 = 8;

/// How long a start waits for a node that is still ending.
pub(super) const LOCK_PATIENCE: Duration = Duration::from_secs(1);

/// Shares that a room's tally holds itself, at 20 bytes each. Their messages change two pages less.
pub(super) const HOT_SHARES: usize = 16;

/// Messages that are evicted before the largest room and share are chosen again.
pub(super) const EVICTED_ROWS: usize = 32;

/// With more shares, a smaller budget gets the latest messages of any author. Of 4 MB, each share would get one message.
pub(super) const COMPARED_SHARES: u64 = 8192;

/// Cutoffs that took more rows to find are used again although the room has changed a little: these take some 20 ms.
pub(super) const CUTOFF_ROWS: u64 = 32 * 1024;

/// Bytes of data in one answer, whatever the query allows: what 0.2 keeps by default.
pub(super) const ANSWER_BYTES: usize = 4 * 1024 * 1024;

/// Waiting messages, and those with large values, that a start reads of a room: as many as a node knows bodies at most.
pub(super) const OPENED_ENTRIES: usize = 4096;

/// Milliseconds of a period. A run's entry in the index by period is written once in this time, and not with each message.
pub(super) const RUN_PERIOD_MS: i64 = 15 * 60 * 1000;

/// How long a run outlives its messages: three times as long as 0.3 can keep them.
pub(super) const EMPTY_RUN_AGE: Duration = Duration::from_secs(90 * 24 * 60 * 60);

/// One such run is kept for so many bytes of the bound. Together they take a sixteenth of it.
pub(super) const EMPTY_RUN_BYTES: u64 = 4096;

/// Pages that a rebuild gives up because the disk cannot read them: a few erase blocks of flash. With more, the disk has failed.
pub(super) const UNREADABLE_PAGES: usize = 1024;

/// A row that claims more bytes is damaged. The largest true ones have an envelope or the state of a room.
pub(super) const ROW_BYTES: u64 = 256 * 1024;
