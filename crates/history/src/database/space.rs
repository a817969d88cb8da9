//! Decides how large the database's files may get, by `--keep-disk` and by the free space on the disk. It
//! also estimates the size of the open transaction, so that the write-ahead log stays within its part.
//!
//! The size limit is divided between the write-ahead log ("the log") and the main file. At the start of each
//! transaction, the main file gets a *ceiling*: its part of the limit, or less if the disk is short of space.
//! A write that would exceed the ceiling evicts old messages first. For data that must not be evicted, the
//! ceiling can be raised until the transaction ends.
//!
//! When other programs fill the disk, the database stops growing but does not shrink. Otherwise one large
//! download would erase the history. What a running job takes counts as free space (see `jobs.rs`), and so does the
//! cache of the node's own runner, since it gives way.
//!
//! Retained values are never evicted.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use warren_base::{
    faults::{Kind, faults},
    store::Disk,
};

use super::{failure::Result, file::File, jobs::JoblessDisk, limits, sql::Sql};

/// Maximum bytes that the database leaves free on its disk as headroom. On a smaller disk, the headroom is
/// half of the usable space beyond [`limits::MIN_DISK_BYTES`]. Leaving a tenth of the disk would not do: on a
/// router's flash that is less than one large transaction, and jffs2 gets very slow when it is nearly full.
pub(super) const HEADROOM_BYTES: u64 = 4 * 1024 * 1024;

/// The database may always take `disk size / GRANTED_DIVISOR` (1 GB of 1 TB), but at most half of the usable
/// space. A large file system that is nearly full still has gigabytes free.
const GRANTED_DIVISOR: u64 = 1000;

/// While the database has the only copy of some messages, it may fill a large disk until only
/// `disk size / QUEUE_FREE_DIVISOR + HEADROOM_BYTES` is free.
const QUEUE_FREE_DIVISOR: u64 = 100;

/// Maximum pages that one row adds beside its data, if its table and each index have to split.
const ROW_PAGES: u64 = 8;

/// The write-ahead log gets an eighth of the size limit. A transaction is due at an eighth of the log's part.
const WAL_DIVISOR: u64 = 8;

/// Maximum bytes of the write-ahead log. A start after a crash reads all of it.
const WAL_BYTES: u64 = 16 * 1024 * 1024;

/// Maximum bytes of the write-ahead log on FAT, where the first start fills it with zeros.
const FAT_WAL_BYTES: u64 = 2 * 1024 * 1024;

/// Minimum pages that the write-ahead log and the main file each need for tables and indexes.
const MIN_PAGES: u64 = 40;

/// Minimum bytes that each of the two files needs in addition, for a few of the largest messages.
pub(super) const MIN_DATA_BYTES: u64 = 96 * 1024;

const _: () = assert!(limits::MIN_DISK_BYTES >= 2 * (MIN_PAGES * limits::PAGE_BYTES + MIN_DATA_BYTES));

/// Free pages are returned to the file system when they exceed an eighth of the file. Fewer are soon used
/// again.
const FREE_PAGES_DIVISOR: u64 = 8;

/// Maximum number of files and folders of jobs that are counted, since each transaction on a short disk
/// repeats the count.
const MAX_COUNTED_JOB_FILES: usize = 20_000;

/// The size limits of the files, and the space that the open transaction uses. All sizes are in bytes.
#[derive(Default)]
pub(super) struct Space {
    /// The size of a page.
    pub(super) page_bytes: u64,
    /// The minimum size that each file needs to be of use.
    pub(super) min_file_bytes: u64,
    /// The part of the limit that is set aside for the write-ahead log.
    wal_limit: u64,
    is_on_fat: bool,
    /// The size limit of the main file, by `--keep-disk`.
    configured_limit: u64,
    /// The limit for the used pages of the main file during this transaction. After `configured_limit` was
    /// lowered, the ceiling stays above it, so that no single write has to evict the whole difference.
    pub(super) ceiling: u64,
    /// The ceiling when only retained values are left, which cannot be evicted. They may take half of the
    /// headroom.
    retained_ceiling: u64,
    /// The ceiling while the database has messages of this node that no other member has yet.
    queue_ceiling: u64,
    /// The ceiling when only messages are left that wait for a receiver. It exceeds the point at which the node
    /// refuses more, so that those which it has accepted by then still fit.
    accepted_ceiling: u64,
    /// Whether the disk's free space determines the ceiling, and not `--keep-disk`.
    pub(super) is_disk_short: bool,
    /// Whether the disk's free space also determines how large a queue can get.
    is_disk_short_for_queue: bool,
    /// The directory in which the node's own runner has its jobs and their cache.
    pub(super) jobs_dir: Option<PathBuf>,
    jobless_disk: JoblessDisk,
    /// A lower bound of the space that is left below the ceiling.
    spare_bytes: u64,
    /// The used bytes of the main file, and the bytes by which they could grow, when the disk was last measured.
    measured: (u64, u64),
    /// The size of a row of the index of subjects that has not fitted. The next eviction makes space for it too.
    pub(super) waiting_index_bytes: usize,
    /// An estimate of how much the transaction has changed.
    changed_bytes: u64,
    /// Whether the transaction has evicted messages that had not expired.
    pub(super) has_evicted: bool,
    /// The name of a room whose queued messages the transaction has evicted.
    pub(super) dropped_queue: Option<String>,
    /// Whether the transaction has removed data that should not stay in the write-ahead log, or has shrunk
    /// the main file.
    pub(super) wants_checkpoint: bool,
}

/// The size of the main file in bytes.
struct FileSize {
    total: u64,
    /// The part of `total` that is not on SQLite's list of free pages.
    used: u64,
}

/// The limits that the disk sets for the main file, in bytes. See the ceilings of [`Space`].
struct ByDisk {
    usual: u64,
    retained: u64,
    queue: u64,
    accepted: u64,
}

impl Space {
    /// Divides `size_limit`, the limit of both files together, and applies the log's part.
    pub(super) fn new(file: &File, size_limit: u64) -> Result<Self> {
        let page_bytes = Sql::new(&file.connection).pragma("page_size")?;
        let min_file_bytes = MIN_PAGES * page_bytes + MIN_DATA_BYTES;
        let max_wal_bytes = if file.is_on_fat { FAT_WAL_BYTES } else { WAL_BYTES };
        let allowed_by_disk = allowed(Disk::of(&file.path), file.bytes()).usual;
        let wal_limit =
            (size_limit.min(allowed_by_disk) / WAL_DIVISOR).min(max_wal_bytes).max(min_file_bytes);
        file.limit_wal(wal_limit, page_bytes)?;
        let is_on_fat = file.is_on_fat;
        let retained_ceiling = size_limit.min(allowed_by_disk).saturating_sub(wal_limit);
        let space =
            Space { page_bytes, min_file_bytes, wal_limit, is_on_fat, retained_ceiling, ..Space::default() };
        // A job may start before the first transaction.
        space.disk_without_job(file, file.bytes(), size_limit);
        Ok(space)
    }

    /// Returns the bytes that retained values may take. That is half of what the main file may grow to, since
    /// a row of just over half a page fills that page alone.
    pub(super) fn max_retained_bytes(&self) -> u64 {
        self.retained_ceiling / 2
    }

    /// Computes the limits for a transaction that has just begun. `size_limit` applies to both files
    /// together.
    pub(super) fn on_begun(&mut self, file: &File, size_limit: u64) -> Result<()> {
        let FileSize { total, used } = self.measure(&Sql::new(&file.connection))?;
        let by_disk = self.by_disk(file, total, size_limit);
        self.configured_limit = size_limit.saturating_sub(self.wal_limit);
        self.is_disk_short = by_disk.usual < self.configured_limit;
        self.is_disk_short_for_queue = by_disk.queue < self.configured_limit;
        self.ceiling = self.configured_limit.min(by_disk.usual).max(used);
        self.retained_ceiling = self.configured_limit.min(by_disk.retained).max(used);
        self.queue_ceiling = self.configured_limit.min(by_disk.queue);
        self.accepted_ceiling = self.configured_limit.min(by_disk.accepted);
        self.spare_bytes = self.ceiling - used;
        self.measured = (used, self.spare_bytes);
        Ok(())
    }

    /// Measures the disk, and raises the limit of retained values if it has more space than at the latest
    /// transaction.
    pub(super) fn look_for_space(&mut self, file: &File, size_limit: u64) -> Result<()> {
        let configured_limit = size_limit.saturating_sub(self.wal_limit);
        let FileSize { total, used } = self.measure(&Sql::new(&file.connection))?;
        let by_disk = self.by_disk(file, total, size_limit);
        self.retained_ceiling = self.retained_ceiling.max(configured_limit.min(by_disk.retained));
        self.measured = (used, configured_limit.min(by_disk.usual).saturating_sub(used));
        Ok(())
    }

    /// Whether the main file can take messages of `bytes` bytes, or can at least double. A row may fill only half of
    /// its page, and the margin keeps a disk that is always short from fetching what it has just evicted.
    pub(super) fn has_spare_space(&self, bytes: u64) -> bool {
        let (used, spare) = self.measured;
        spare >= used.min(bytes.saturating_mul(2)) + self.min_file_bytes
    }

    /// Records that the disk has run short since it was measured.
    pub(super) fn forget_spare_space(&mut self) {
        self.measured = (0, 0);
    }

    fn disk_without_job(&self, file: &File, taken_bytes: u64, size_limit: u64) -> Option<Disk> {
        let is_ample = |disk| allowed_of(disk, taken_bytes).usual >= size_limit;
        self.jobless_disk.measure(&file.path, taken_bytes, is_ample)
    }

    /// Measures the disk for a main file of `total` bytes.
    fn by_disk(&self, file: &File, total: u64, size_limit: u64) -> ByDisk {
        let taken_bytes = file.bytes();
        let disk = self.disk_without_job(file, taken_bytes, size_limit);
        let Allowed { mut usual, for_retained } = allowed(disk, taken_bytes);
        let is_near_ceiling = usual < size_limit.min(taken_bytes + 2 * self.wal_limit);
        if is_near_ceiling
            && let Some(disk) = disk
            && let Some(dir) = &self.jobs_dir
        {
            let without_jobs = Disk { free: disk.free.saturating_add(bytes_beside(&file.path, dir)), ..disk };
            let usable = disk.free.saturating_add(taken_bytes).saturating_sub(HEADROOM_BYTES);
            usual = usual.max(allowed_of(without_jobs, taken_bytes).usual.min(usable));
        }
        let for_retained = for_retained.max(usual);
        let for_queue = disk.map_or(0, |disk| allowed_for_queue(disk, taken_bytes)).max(usual);
        // The main file gets what remains after the log's part. It may always use the pages that it has.
        let main_part = |bytes: u64| bytes.saturating_sub(self.wal_limit).max(total);
        ByDisk {
            usual: main_part(usual),
            retained: main_part(for_retained),
            queue: main_part(for_queue),
            accepted: for_queue.max(for_retained).max(total),
        }
    }

    /// Returns the bytes that the disk still has for a queue, which are negative if not even an empty row fits.
    /// Returns `None` if `--keep-disk` is the lower limit, or if the disk has more than any transaction needs.
    pub(super) fn spare_for_queue(&self, file: &File, size_limit: u64) -> Result<Option<i64>> {
        let FileSize { total, used } = self.measure(&Sql::new(&file.connection))?;
        let ceiling = self.by_disk(file, total, size_limit).queue;
        let spare_bytes = ceiling - used;
        if ceiling >= size_limit.saturating_sub(self.wal_limit) || spare_bytes > 2 * self.wal_limit {
            return Ok(None);
        }
        Ok(Some(spare_bytes.cast_signed() - (ROW_PAGES * self.page_bytes).cast_signed()))
    }

    /// Whether the disk may lack the space for the write-ahead log.
    pub(super) fn is_disk_full(&self, file: &File) -> bool {
        Disk::of(&file.path).is_some_and(|disk| disk.free < self.wal_limit)
    }

    /// Whether messages that wait for a receiver are exempt from eviction. They are, unless `--keep-disk` is
    /// what limits them.
    pub(super) fn keeps_waiting(&self) -> bool {
        self.is_disk_short_for_queue || self.ceiling < self.configured_limit
    }

    /// Raises the ceiling because only messages are left that wait for a receiver. Returns whether it has risen.
    pub(super) fn raise_ceiling_for_accepted(&mut self) -> bool {
        let has_risen = self.ceiling < self.accepted_ceiling;
        self.ceiling = self.ceiling.max(self.accepted_ceiling);
        self.retained_ceiling = self.retained_ceiling.max(self.ceiling);
        self.is_disk_short = self.is_disk_short_for_queue;
        has_risen
    }

    /// Raises the ceiling to its maximum, because nothing can be evicted. Returns whether it has risen.
    pub(super) fn raise_ceiling_for_retained(&mut self) -> bool {
        let has_risen = self.ceiling < self.retained_ceiling;
        self.ceiling = self.retained_ceiling;
        has_risen
    }

    /// Raises the ceiling because an eviction might remove the only copy of a message. Returns whether it has
    /// risen.
    pub(super) fn raise_ceiling_for_queue(&mut self) -> bool {
        let has_risen = self.ceiling < self.queue_ceiling;
        self.ceiling = self.ceiling.max(self.queue_ceiling);
        self.retained_ceiling = self.retained_ceiling.max(self.queue_ceiling);
        self.is_disk_short &= self.queue_ceiling < self.configured_limit;
        has_risen
    }

    /// Empties the write-ahead log if that is needed, and reports to the user if the transaction has evicted
    /// messages.
    pub(super) fn on_committed(&mut self, file: &File) {
        let has_oversized_log = || self.is_commit_due() && file.wal_bytes() > self.wal_limit;
        if self.wants_checkpoint || file.owes_checkpoint() || has_oversized_log() {
            file.empty_wal();
        }
        if self.has_evicted {
            let name = file.path.display();
            let remedy = if self.is_disk_short {
                "make room on its disk, a part of which stays free"
            } else {
                "raise --keep-disk"
            };
            let message =
                format!("the history '{name}' is full, and drops old messages before their age; {remedy}");
            faults!(file.faults, Kind::OverBudget).report_intermittent(&name, message);
        }
        if let Some(room) = &self.dropped_queue {
            let message = format!(
                "queued messages of '{room}' were dropped before they were delivered; raise --keep-disk"
            );
            faults!(file.faults, Kind::OverBudget)
                .report_intermittent(&format_args!("queue of {room}"), message);
        }
        self.reset_transaction_state();
    }

    /// Empties an oversized log, so that a transaction that was too large for the disk does not keep the disk
    /// full.
    pub(super) fn on_rolled_back(&mut self, file: &File) {
        if file.wal_bytes() > self.wal_limit {
            file.empty_wal();
        }
        self.reset_transaction_state();
    }

    fn reset_transaction_state(&mut self) {
        self.changed_bytes = 0;
        self.has_evicted = false;
        self.dropped_queue = None;
        self.wants_checkpoint = false;
    }

    fn measure(&self, sql: &Sql<'_>) -> Result<FileSize> {
        let pages = sql.pragma("page_count")?;
        let used_pages = pages.saturating_sub(sql.pragma("freelist_count")?);
        Ok(FileSize { total: pages * self.page_bytes, used: used_pages * self.page_bytes })
    }

    /// Whether the used pages of the main file take more than `--keep-disk` allows.
    pub(super) fn is_over_limit(&self, sql: &Sql<'_>) -> Result<bool> {
        Ok(self.measure(sql)?.used > self.configured_limit)
    }

    /// Reserves space for a row with `data_bytes` bytes. Returns `false` if there is not enough.
    pub(super) fn reserve(&mut self, sql: &Sql<'_>, data_bytes: usize) -> Result<bool> {
        let needed = data_bytes as u64 + ROW_PAGES * self.page_bytes;
        if self.spare_bytes < needed {
            self.spare_bytes = self.ceiling.saturating_sub(self.measure(sql)?.used);
        }
        if self.spare_bytes < needed {
            return Ok(false);
        }
        self.spare_bytes -= needed;
        Ok(true)
    }

    /// Like [`Self::reserve`], for a row of the index of subjects, whose table has no further indexes. If the
    /// row does not fit, it becomes [`Self::waiting_index_bytes`].
    pub(super) fn reserve_for_index(&mut self, sql: &Sql<'_>, data_bytes: usize) -> Result<bool> {
        let needed = data_bytes as u64 + ROW_PAGES / 2 * self.page_bytes;
        let fits = self.measure(sql)?.used + needed <= self.ceiling;
        self.waiting_index_bytes = if fits { 0 } else { data_bytes };
        // The next reservation measures the file again.
        self.spare_bytes = 0;
        Ok(fits)
    }

    /// Records that a row with `data_bytes` bytes was added, changed or removed. The estimate adds only half
    /// a page, since a row shares most index pages with its neighbours.
    pub(super) fn count_changed_row(&mut self, data_bytes: u64) {
        self.changed_bytes =
            self.changed_bytes.saturating_add(data_bytes).saturating_add(self.page_bytes / 2);
    }

    /// Whether the transaction is so large that it should be committed.
    pub(super) fn is_commit_due(&self) -> bool {
        self.changed_bytes >= self.step_bytes()
    }

    /// Returns the bytes of data that one step of expiry or eviction removes. A transaction that has changed
    /// this much is due.
    pub(super) fn step_bytes(&self) -> u64 {
        self.wal_limit / WAL_DIVISOR
    }

    /// Returns the number of rows that such a step removes. They fit into the log even if no two of them
    /// share a page.
    pub(super) fn step_rows(&self) -> usize {
        (self.step_bytes() / self.page_bytes).max(1) as usize
    }

    /// Returns some free pages to the file system, if there are many or the file exceeds its limit. The
    /// result is whether the file has shrunk.
    pub(super) fn shrink(&mut self, sql: &Sql<'_>) -> Result<bool> {
        let FileSize { total, used } = self.measure(sql)?;
        let has_many_free_pages = total - used > (total / FREE_PAGES_DIVISOR).max(self.min_file_bytes);
        // On FAT, a power cut during a change of size can break the file (see `file.rs`), so it shrinks
        // rarely.
        let is_worthwhile = has_many_free_pages && (!self.is_on_fat || used <= total / 2);
        let should_shrink = total > self.configured_limit || is_worthwhile;
        if total == used || !should_shrink {
            return Ok(false);
        }
        sql.pragma(&format!("incremental_vacuum({})", self.step_rows()))?;
        self.count_changed_row(self.step_bytes());
        self.wants_checkpoint = true;
        Ok(self.measure(sql)?.total < total)
    }
}

/// The bytes that the disk allows for both files together.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Allowed {
    pub(super) usual: u64,
    /// The limit when only retained values are left.
    pub(super) for_retained: u64,
}

/// Like [`allowed_of`], but a disk whose size is unknown sets no limit.
fn allowed(disk: Option<Disk>, taken_bytes: u64) -> Allowed {
    disk.map_or(Allowed { usual: u64::MAX, for_retained: u64::MAX }, |disk| allowed_of(disk, taken_bytes))
}

/// Returns the bytes that the disk allows while messages are queued. It is 0, which raises no limit, for a
/// small disk: a router's flash has nothing to spare.
fn allowed_for_queue(disk: Disk, taken_bytes: u64) -> u64 {
    let free = disk.size / QUEUE_FREE_DIVISOR + HEADROOM_BYTES;
    if disk.size < limits::SMALL_DISK_BYTES {
        0
    } else {
        disk.free.saturating_add(taken_bytes).saturating_sub(free)
    }
}

/// Returns what a disk allows for files that take `taken_bytes` bytes of it already.
pub(super) fn allowed_of(disk: Disk, taken_bytes: u64) -> Allowed {
    let usable = disk.free.saturating_add(taken_bytes);
    let granted = (disk.size / GRANTED_DIVISOR).min(usable / 2);
    let headroom = HEADROOM_BYTES.min(usable.saturating_sub(limits::MIN_DISK_BYTES) / 2);
    let allowed_leaving = |free: u64| disk.allows(taken_bytes).min(usable - free).max(granted);
    Allowed { usual: allowed_leaving(headroom), for_retained: allowed_leaving(headroom / 2) }
}

/// Returns the bytes of the files under `dir` that are on the same disk as `file`. Unreadable ones are left out.
fn bytes_beside(file: &Path, dir: &Path) -> u64 {
    let Ok(device) = file.metadata().map(|metadata| metadata.dev()) else { return 0 };
    let mut folders = vec![dir.to_owned()];
    let mut count = 0;
    let mut bytes = 0;
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten().take(MAX_COUNTED_JOB_FILES - count)
        {
            count += 1;
            match entry.metadata() {
                Ok(metadata) if metadata.dev() != device => {}
                Ok(metadata) if metadata.is_dir() => folders.push(entry.path()),
                // A job's files may be links to those of the cache. `blocks` counts units of 512 bytes.
                Ok(metadata) => bytes += metadata.blocks() * 512 / metadata.nlink().max(1),
                Err(_) => {}
            }
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ceiling_stretches_once_in_a_transaction() {
        let mut space = Space { ceiling: 100, retained_ceiling: 150, ..Space::default() };
        assert_eq!([space.raise_ceiling_for_retained(), space.raise_ceiling_for_retained()], [true, false]);
        assert_eq!(space.ceiling, 150);
    }
}
