//! Opens, creates and closes the files of the database: the main file, and SQLite's write-ahead log ("the
//! log").
//!
//! The exclusive lock keeps a second node out, and lets the log work without shared memory, which jffs2
//! lacks. Only SQLite may open the main file once it exists: closing any other descriptor of it would release
//! that lock.
//!
//! FAT stores the size of a file apart from the list of its clusters, and a power cut between the two writes
//! breaks the file. So on FAT the log gets its whole size once and keeps it, and a commit changes only its
//! contents.
//!
//! `warren backup` holds a shared flock(2) on the log while it copies both files. The main file is written
//! only under an exclusive flock, unless the log has run out of space. The backup notices that case, and
//! fails.

use std::{
    cell::Cell,
    fs,
    io::{self, Read},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    time::Duration,
};

use rusqlite::{Connection, OpenFlags, config::DbConfig};
use warren_base::{
    faults::{FaultList, Kind, faults},
    files::{durable, make_private_dir, open, owner},
    memory, store,
};

use super::{
    failure::{Failure, Result},
    limits,
    sql::Sql,
    wal,
};
use crate::locked::{Locked, identity};

/// Size limit of the database's files if `--keep-disk` was never given: some two million short messages.
const DISK_BYTES: u64 = 1 << 30;

/// KiB of SQLite's page cache: enough for the upper levels of all indexes, and a transaction.
const CACHE_KIB: u64 = 1024;

/// The number of prepared statements that are kept, at a few kB each: those of a commit, and of a reader.
const CACHED_STATEMENTS: usize = 32;

/// The factor by which the write-ahead log may exceed its limit while a backup copies the main file. Its
/// index then takes 512 KiB of memory.
const BACKUP_WAL_FACTOR: u64 = 16;

/// How long a start waits for the lock of a node that is still stopping.
const LOCK_PATIENCE: Duration = Duration::from_secs(1);

/// The name of the main file.
pub(super) const NAME: &str = "history.db";

/// SQLite's `application_id`.
pub(super) const APPLICATION: u64 = u32::from_be_bytes(*b"wrrn") as u64;

/// SQLite's `user_version` of a file with an index of subjects, or with masked subjects. A program that did not
/// know them would let the index go stale, and mistake the subjects.
pub(super) const VERSION: u64 = 2;

/// The `user_version` of a file that has neither.
const UNINDEXED_VERSION: u64 = 1;

/// The values of `f_type` in statfs(2) for vfat and exFAT.
const FAT_TYPES: [i128; 2] = [0x4d44, 0x2011_bab0];

/// The value of `f_type` for tmpfs.
const TMPFS_TYPE: i128 = 0x0102_1994;

/// Gives the file [`VERSION`], within the open transaction.
pub(super) fn raise_version(sql: &Sql<'_>) -> Result<()> {
    sql.pragma(&format!("user_version={VERSION}")).map(drop)
}

/// The connection to the database, and the state of its files.
pub(super) struct File {
    pub(super) connection: Connection,
    pub(super) path: PathBuf,
    /// The device and inode of the main file when it was opened.
    identity: Option<(u64, u64)>,
    pub(super) is_on_fat: bool,
    /// Whether the file has been read without finding damage. Until then, nothing is written to it.
    pub(super) is_sound: bool,
    /// The size limit of the log in bytes.
    wal_limit: Cell<u64>,
    /// The number of pages in the log at which a commit runs a checkpoint, which copies them into the main
    /// file.
    checkpoint_pages: Cell<u64>,
    /// Whether those automatic checkpoints are suspended because of a backup.
    is_checkpoint_suspended: Cell<bool>,
    /// Whether a backup has kept the log from being emptied.
    owes_checkpoint: Cell<bool>,
    pub(super) faults: FaultList,
    /// Keeps file transfers from opening the main file.
    _locked: Locked,
}

/// The exclusive flock on the log. It is released explicitly, because closing the file would not release it
/// while a program that another thread is starting has a copy of the descriptor.
struct WalLock(fs::File);

impl Drop for WalLock {
    fn drop(&mut self) {
        // A file system without locks has none to release.
        let _ = rustix::fs::flock(&self.0, rustix::fs::FlockOperation::Unlock);
    }
}

impl File {
    /// Opens or creates the database. `wants_small_pages` applies only to a new file, and makes each commit
    /// write less.
    pub(super) fn open(path: &Path, wants_small_pages: bool, faults: &FaultList) -> Result<Self> {
        prepare_file(path)?;
        // The `./` keeps SQLite from treating a relative path that begins with `file:` as a URI.
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let connection = Connection::open_with_flags(Path::new(".").join(path), flags)?;
        connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
        // Without this, new parameter values can make SQLite prepare a statement again.
        connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true)?;
        connection.set_prepared_statement_cache_capacity(CACHED_STATEMENTS);
        connection.busy_timeout(LOCK_PATIENCE)?;
        let is_on_fat = rustix::fs::statfs(path).is_ok_and(|disk| FAT_TYPES.contains(&disk.f_type.into()));
        let file = File {
            connection,
            path: path.into(),
            identity: identity(path),
            is_on_fat,
            is_sound: false,
            wal_limit: Cell::default(),
            checkpoint_pages: Cell::default(),
            is_checkpoint_suspended: Cell::default(),
            owes_checkpoint: Cell::default(),
            faults: faults.clone(),
            _locked: Locked::new(path),
        };
        file.set_up(wants_small_pages)?;
        Ok(file)
    }

    /// Configures the connection, checks that the file is warren's and of this version, and creates the
    /// tables in a new file.
    fn set_up(&self, wants_small_pages: bool) -> Result<()> {
        let sql = Sql::new(&self.connection);
        for pragma in [
            "locking_mode=EXCLUSIVE",
            "cell_size_check=ON",
            "synchronous=FULL",
            "temp_store=MEMORY",
            "secure_delete=ON",
        ] {
            sql.pragma(pragma)?;
        }
        match (sql.pragma("application_id")?, sql.pragma("user_version")?) {
            (APPLICATION, UNINDEXED_VERSION | VERSION) => {}
            (APPLICATION, 0) => return Err(Failure::Damaged),
            (APPLICATION, _) => return Err(Failure::NewerVersion),
            // A file is new if it has never had a table, and is no longer than one page.
            (0, 0) if sql.pragma("schema_version")? == 0 && length(&self.path) <= limits::PAGE_BYTES => {
                self.create(&sql, wants_small_pages)?;
            }
            _ => return Err(Failure::Foreign),
        }
        sql.pragma("journal_mode=WAL")?;
        let allowed_kib = memory::budget() / memory::limits::BUFFER_PART / 1024;
        sql.pragma(&format!("cache_size=-{}", CACHE_KIB.min(allowed_kib as u64)))?;
        // A read creates the log. The log of a killed node may hold a commit that is not synced yet, so it is
        // synced here.
        sql.pragma("schema_version")?;
        let wal = wal_of(&self.path);
        Ok(durable::settle(&open(&wal)?, &wal)?)
    }

    fn create(&self, sql: &Sql<'_>, wants_small_pages: bool) -> Result<()> {
        let is_small = store::Disk::of(&self.path).is_some_and(|disk| disk.size < limits::SMALL_DISK_BYTES);
        let page = if is_small || wants_small_pages { limits::SMALL_PAGE_BYTES } else { limits::PAGE_BYTES };
        sql.pragma(&format!("page_size={page}"))?;
        sql.pragma("auto_vacuum=INCREMENTAL")?;
        let schema = include_str!("schema.sql");
        sql.batch(&format!(
            "BEGIN; PRAGMA application_id={APPLICATION}; PRAGMA user_version={UNINDEXED_VERSION}; {schema} COMMIT"
        ))
    }

    /// Returns whether damage has cut commits off from the log. Call this before the first write overwrites
    /// them.
    pub(super) fn check_for_lost_commits(&self) -> Result<bool> {
        let path = wal_of(&self.path);
        let lost_commits = wal::lost_commits(&open(&path)?);
        // One lost commit is not reported: a power cut can tear the last one on a sound disk, too.
        if lost_commits > 1 {
            let name = path.display();
            let message = format!(
                "'{name}' was damaged, and the history has lost its latest messages, unless a member has them; check the disk"
            );
            faults!(self.faults, Kind::Damaged).report_intermittent(&name, message);
        }
        if lost_commits > 0 {
            // The log is emptied, so that no later start finds the same commits.
            self.empty_wal();
        }
        Ok(lost_commits > 0)
    }

    /// Limits the log to `bytes`. A checkpoint runs once a quarter of that is used, so the limit holds if no
    /// transaction takes more than three quarters.
    pub(super) fn limit_wal(&self, bytes: u64, page_bytes: u64) -> Result<()> {
        let sql = Sql::new(&self.connection);
        self.wal_limit.set(bytes);
        self.checkpoint_pages.set(bytes / 4 / page_bytes);
        self.suspend_checkpoints(false)?;
        if self.is_on_fat {
            let mut wal = fs::OpenOptions::new().append(true).open(wal_of(&self.path))?;
            // The error is ignored, since a database on a full disk can still be read.
            let _ = io::copy(&mut io::repeat(0).take(bytes.saturating_sub(self.wal_bytes())), &mut wal);
            durable::sync(&wal)?;
        }
        sql.pragma(&format!("journal_size_limit={bytes}")).map(drop)
    }

    pub(super) fn wal_bytes(&self) -> u64 {
        length(&wal_of(&self.path))
    }

    /// Returns the size of both files together.
    pub(super) fn bytes(&self) -> u64 {
        length(&self.path) + self.wal_bytes()
    }

    /// Whether both files are still at their paths, so that the next start would find them. An open file
    /// accepts writes even after it was removed.
    pub(super) fn is_in_place(&self) -> bool {
        identity(&self.path) == self.identity && store::exists(&wal_of(&self.path))
    }

    /// Fails if the file is gone, or its disk does not work.
    pub(super) fn check_disk(&self) -> Result<()> {
        if self.is_in_place() { Ok(durable::sync_path(&wal_of(&self.path))?) } else { Err(Failure::Gone) }
    }

    pub(super) fn is_read_only(&self) -> bool {
        rustix::fs::access(&self.path, rustix::fs::Access::WRITE_OK) == Err(rustix::io::Errno::ROFS)
    }

    pub(super) fn is_in_transaction(&self) -> bool {
        !self.connection.is_autocommit()
    }

    pub(super) fn commit(&self) -> Result<()> {
        let lock = self.lock_main_file();
        // A commit may run a checkpoint, which must not change the main file while a backup copies it.
        let is_backup_running = lock.is_err();
        if is_backup_running != self.is_checkpoint_suspended.get() {
            self.suspend_checkpoints(is_backup_running)?;
        }
        Sql::new(&self.connection).each("COMMIT", &[], &mut |_| Ok(true))
    }

    pub(super) fn owes_checkpoint(&self) -> bool {
        self.owes_checkpoint.get()
    }

    /// Copies the log into the main file, unless a backup is under way.
    pub(super) fn checkpoint(&self) {
        self.run_checkpoint(false);
    }

    /// Like [`Self::checkpoint`], but also truncates the log, except on FAT.
    pub(super) fn empty_wal(&self) {
        self.run_checkpoint(true);
    }

    fn run_checkpoint(&self, empties_wal: bool) {
        let pragma =
            if empties_wal && !self.is_on_fat { "wal_checkpoint(TRUNCATE)" } else { "wal_checkpoint" };
        let lock = self.lock_main_file();
        if empties_wal {
            self.owes_checkpoint.set(lock.is_err());
        }
        if self.is_sound && lock.is_ok() {
            // After a failure the log still has everything.
            let _ = Sql::new(&self.connection).pragma(pragma);
        }
    }

    pub(super) fn roll_back(&self) {
        // This fails if no transaction is open, as after SQLite's own rollback.
        let _ = self.connection.execute_batch("ROLLBACK");
        // On a full disk, this lets the next transaction reuse the space of the log.
        self.checkpoint();
    }

    /// Takes the flock under which the main file may be written. Fails while a backup needs the file
    /// unchanged. Returns `Ok(None)` if writing has to go ahead without the lock, as when the log cannot grow
    /// any further.
    fn lock_main_file(&self) -> std::result::Result<Option<WalLock>, store::InUse> {
        let in_use = match store::lock(&wal_of(&self.path), Duration::ZERO) {
            Ok(file) => return Ok(file.map(WalLock)),
            Err(in_use) => in_use,
        };
        let wal_bytes = self.wal_bytes();
        let wal_limit = self.wal_limit.get();
        let has_space = store::Disk::of(&self.path).is_none_or(|disk| disk.free > wal_bytes.max(wal_limit));
        let can_wal_grow = has_space && wal_bytes < wal_limit * BACKUP_WAL_FACTOR;
        if can_wal_grow { Err(in_use) } else { Ok(None) }
    }

    /// Suspends or resumes automatic checkpoints.
    fn suspend_checkpoints(&self, is_checkpoint_suspended: bool) -> Result<()> {
        let pages = if is_checkpoint_suspended { 0 } else { self.checkpoint_pages.get() };
        Sql::new(&self.connection).pragma(&format!("wal_autocheckpoint={pages}"))?;
        self.is_checkpoint_suspended.set(is_checkpoint_suspended);
        Ok(())
    }
}

impl Drop for File {
    fn drop(&mut self) {
        self.roll_back();
        let keeps_wal = !self.is_sound || self.is_on_fat || self.lock_main_file().is_err();
        // If the log stays, the next start reads it.
        let _ = self.connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, keeps_wal);
    }
}

/// Opens the files for reading, without a lock. Beside a running node, a statement may fail. That node's own
/// process must not call this, since closing the connection would release the node's lock.
pub(super) fn open_read_only(path: &Path) -> Result<Connection> {
    let name: String =
        path.as_os_str().as_encoded_bytes().iter().map(|byte| format!("%{byte:02x}")).collect();
    // `unix-none` reads the log without locking. It would create a missing log, so without one the file is
    // opened as immutable.
    let mode = if length(path) > 0 && length(&wal_of(path)) > 0 { "vfs=unix-none" } else { "immutable=1" };
    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_URI;
    let connection = Connection::open_with_flags(format!("file:{name}?{mode}"), flags)?;
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
    // In this mode the log needs no shared memory.
    Sql::new(&connection).pragma("locking_mode=EXCLUSIVE")?;
    Sql::new(&connection).pragma("cell_size_check=ON")?;
    Ok(connection)
}

/// Returns the size limit without `--keep-disk`. It may be lower in a tmpfs such as OpenWrt's `/tmp`, where
/// files take memory.
pub(super) fn default_size_limit(path: &Path) -> u64 {
    if rustix::fs::statfs(path).is_ok_and(|disk| i128::from(disk.f_type) == TMPFS_TYPE) {
        DISK_BYTES.min((memory::budget() / memory::limits::KEEP_TIMES) as u64)
    } else {
        DISK_BYTES
    }
}

/// Creates an empty main file that only the owner can access, unless the file exists. SQLite gives its other
/// files the same mode. Fails for a file that SQLite would mishandle, or cannot write.
fn prepare_file(path: &Path) -> Result<()> {
    make_private_dir(durable::dir_of(path))?;
    let wal = wal_of(path);
    if !store::exists(path) {
        // A log without a main file belongs to a database that the user has moved away.
        if length(&wal) > 0 {
            store::set_aside(&wal)?;
        }
        let file = fs::OpenOptions::new().append(true).create(true).mode(0o600).open(path)?;
        owner::inherit(path);
        durable::settle(&file, path)?;
    }
    let file = fs::metadata(path)?;
    if !file.is_file() {
        return Err(Failure::Foreign);
    }
    // SQLite would treat the missing end of a page as zeros. After a crash, the log or a rollback journal has
    // that page.
    let ends_within_page = file.len() % limits::SMALL_PAGE_BYTES != 0;
    if ends_within_page && length(&wal) == 0 && !store::exists(&store::with_suffix(path, "-journal")) {
        return Err(Failure::Foreign);
    }
    // SQLite overwrites a file of one byte, and removes the log of an empty one.
    if file.len() == 1 || (file.len() == 0 && length(&wal) > 0) {
        return Err(Failure::Foreign);
    }
    // SQLite would not report why it cannot write.
    for path in [path, durable::dir_of(path)] {
        rustix::fs::access(path, rustix::fs::Access::WRITE_OK).map_err(io::Error::from)?;
    }
    Ok(())
}

/// Returns the path of the log. SQLite follows a symbolic link, and keeps the log beside its target.
pub(super) fn wal_of(path: &Path) -> PathBuf {
    if path.is_symlink()
        && let Ok(mut target) = path.canonicalize()
    {
        target.as_mut_os_string().push("-wal");
        target
    } else {
        store::with_suffix(path, "-wal")
    }
}

/// Returns the size of a file, or 0 if it is missing.
pub(super) fn length(path: &Path) -> u64 {
    fs::metadata(path).map_or(0, |file| file.len())
}
