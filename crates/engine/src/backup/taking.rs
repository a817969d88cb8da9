//! Makes a backup from the files of a node, which may be running and writing them.
//!
//! Data is copied before the data that it refers to: first the MQTT sessions, then the messages, then their
//! large payloads, and last the state files with the keys. A state file is only ever replaced or appended to,
//! so an open descriptor together with the file's length is a snapshot.

use std::{
    fs::{self, File, Metadata},
    io::{self, Read, Seek, Write},
    os::unix::{
        ffi::OsStrExt,
        fs::{FileExt, MetadataExt},
    },
    path::{Path, PathBuf},
    thread,
    time::{Duration, SystemTime},
};

use libp2p::identity::Keypair;
use rustix::fs::FlockOperation;
use warren_base::store;
use warren_history::is_sound;
use warren_model::{Timestamp, features, identity};

use super::{
    Contents, Result, cannot, configuration,
    format::Writer,
    locating, names,
    places::{self, ExternalPaths},
    shown,
};
use crate::{
    blobs,
    files::{self, backup_mark::is_backup_file, exceptions::printable, traits::FileMetadata},
    logs,
    settings::{Kept, name_notes::SERVICE_STATE_DIRS},
};

/// Maximum number of bytes of a state file that are checked for damage. It exceeds the size of the largest
/// state file, the MQTT journal.
const MAX_CHECKED_BYTES: u64 = 256 << 20;

/// Maximum number of entries in a state directory. A node creates about twenty. A backup keeps them all open
/// at once, and a process can usually open 1,024 files.
const MAX_STATE_ENTRIES: usize = 512;

/// Maximum number of attempts to open the state files while the node replaces none of them. An attempt takes
/// a millisecond.
const SNAPSHOT_ATTEMPTS: usize = 100;

/// Time after which a write is sure to give a file a different modification time: two ticks of the slowest
/// kernel.
const FINE_TICK: Duration = Duration::from_millis(20);

/// Replaces [`FINE_TICK`] where modification times have no fractions of seconds. FAT has a resolution of 2 s.
const COARSE_TICK: Duration = Duration::from_secs(2).saturating_add(FINE_TICK);

/// Size of the header of SQLite's write-ahead log. The header changes before the log is overwritten from its
/// start.
const WAL_HEADER_BYTES: usize = 32;

/// Checks whether a node with the given key can read the whole contents of a state file.
pub(crate) type IntegrityCheck = fn(&Keypair, &[u8]) -> bool;

/// Where a node's files are, and which of them to back up. A path that is `None` defaults to the one that the
/// node used last.
pub struct Source {
    /// The paths of the state files.
    pub kept: Kept,
    pub key: Option<PathBuf>,
    pub history: Option<PathBuf>,
    /// The configuration file to take if the node has recorded none.
    pub default_config: Option<PathBuf>,
    /// Returns the files that the text of a configuration file names.
    pub files_named_in: fn(&str) -> places::OptionFiles,
    pub with_history: bool,
    /// Whether to include the files that were received from peers.
    pub with_received: bool,
    /// The name and the check for each state file whose format belongs to another layer.
    pub checks: &'static [(&'static str, IntegrityCheck)],
}

/// Writes a backup, and returns its summary. After a failure, the output lacks a valid end.
pub fn take(source: &Source, output: &mut dyn Write) -> Result<Contents> {
    let key = source.key.clone().unwrap_or_else(|| locating::key_of(&source.kept));
    if matches!(key.try_exists(), Ok(false)) {
        let [debian, openwrt] = SERVICE_STATE_DIRS;
        return Err(format!(
            "there is no key '{}'; give the node's --state-dir, which for a service is {debian} or {openwrt}",
            shown(&key)
        ));
    }
    let identity = identity::load(&key).map_err(|e| e.to_string())?;
    locating::check_belongs(&source.kept, &key, identity.public().to_peer_id())?;
    let history = external_history(source).map_err(|why| why + "; give --history or --no-history")?;
    let encoded = identity::encode(&identity).unwrap_or_default();
    let mut job = BackupJob {
        source,
        key,
        identity,
        writer: Writer::new(output, Timestamp::from_wall(SystemTime::now()).ms())?,
    };
    if let Some(dir) = history {
        job.add_history(&dir, names::HISTORY.as_bytes())?;
    }
    job.add_state()?;
    job.add_configuration()?;
    let path = join(names::STATE.as_bytes(), names::KEY.as_bytes());
    job.writer.add(&path, FileMetadata::default(), encoded.len() as u64, &mut &encoded[..])?;
    job.writer.finish()
}

/// Returns the directory of the history, if it is wanted and not among the state files. Fails if the history
/// is not there, as when its disk is not mounted.
fn external_history(source: &Source) -> Result<Option<PathBuf>> {
    let dir = match source.history.clone().or(ExternalPaths::read(&source.kept).history) {
        Some(dir) if source.with_history => dir,
        _ => return Ok(None),
    };
    let mut has_history = false;
    each_entry(&dir, &mut |_, name| {
        has_history |= names::belongs_to_history(&String::from_utf8_lossy(name));
        Ok(())
    })?;
    if !has_history {
        return Err(format!("'{}' has no history, so its disk may not be mounted", shown(&dir)));
    }
    Ok((!places::is_among_state_files(&source.kept, &dir)).then_some(dir))
}

/// A backup in progress. In its methods, `backup_path` is the path that an entry gets in the backup.
struct BackupJob<'a> {
    source: &'a Source,
    key: PathBuf,
    identity: Keypair,
    writer: Writer<'a>,
}

/// A file or a folder as it was at one moment.
struct Snapshot {
    path: PathBuf,
    /// `None` for a folder.
    file: Option<File>,
    metadata: Metadata,
}

impl BackupJob<'_> {
    /// Adds the state directory, except for the key.
    fn add_state(&mut self) -> Result<()> {
        let (dir, prefix) = places::directory(&self.source.kept);
        // Without a prefix the node has the directory to itself, and a history may lie directly in it. The
        // prefix is `KEY.` if the state files lie beside a key file named `KEY`.
        if prefix.is_empty() {
            self.add_history(dir, names::STATE.as_bytes())?;
        }
        // Folders come first, since they hold data that refers to the keys in the state files.
        for is_folder in [true, false] {
            for (backup_path, snapshot) in self.open_state(is_folder)? {
                self.add(&snapshot, &backup_path)?;
            }
        }
        Ok(())
    }

    /// Adds the files that the node's options name.
    fn add_configuration(&mut self) -> Result<()> {
        let folder = join(names::STATE.as_bytes(), names::CONFIGURATION.as_bytes());
        let Source { kept, default_config, files_named_in, .. } = self.source;
        for (option, file) in configuration::open_all(kept, default_config.as_deref(), *files_named_in)? {
            let path = join(&folder, option.as_bytes());
            let Some(mut file) = file else {
                let mark = [&path[..], names::MISSING_SUFFIX.as_bytes()].concat();
                self.writer.add(&mark, FileMetadata::default(), 0, &mut io::empty())?;
                continue;
            };
            let size = file.metadata().map_err(|e| cannot("read", Path::new(option), e))?.len();
            self.writer.add(&path, FileMetadata::default(), size, &mut file)?;
        }
        Ok(())
    }

    /// Opens either the folders or the files of the state directory, as they all were at one moment. Returns
    /// each with its path in the backup.
    fn open_state(&self, is_folder: bool) -> Result<Vec<(Vec<u8>, Snapshot)>> {
        let (dir, prefix) = places::directory(&self.source.kept);
        let list = |visit: &mut dyn FnMut(&Path, &[u8]) -> Result<()>| {
            each_entry(dir, &mut |path, name| {
                let Some(name) = name.strip_prefix(prefix) else { return Ok(()) };
                let is_state = path != self.key && self.is_state(&String::from_utf8_lossy(name));
                if is_state && path.is_dir() == is_folder { visit(path, name) } else { Ok(()) }
            })
        };
        for _ in 0..SNAPSHOT_ATTEMPTS {
            let mut snapshots = Vec::new();
            let mut is_consistent = true;
            list(&mut |path, name| {
                match Snapshot::of(path, true)? {
                    Some(snapshot) => snapshots.push((join(names::STATE.as_bytes(), name), snapshot)),
                    None if name == b"conversation" && !self.source.with_history => {}
                    None => check_unfollowed_link(path)?,
                }
                if snapshots.len() > MAX_STATE_ENTRIES {
                    return Err(format!(
                        "'{}' has too many files for a state directory; move the others elsewhere",
                        shown(dir)
                    ));
                }
                Ok(())
            })?;
            // List the directory again. Each file must have been opened exactly once, and not replaced since.
            list(&mut |path, _| {
                if let Ok(current) = path.symlink_metadata()
                    && current.is_file()
                {
                    let mut opened = snapshots.iter().filter(|(_, snapshot)| snapshot.path == path);
                    let is_same_file =
                        opened.next().is_some_and(|(_, snapshot)| snapshot.metadata.ino() == current.ino());
                    is_consistent &= is_same_file && opened.next().is_none();
                }
                Ok(())
            })?;
            if is_consistent {
                return Ok(snapshots);
            }
        }
        Err(too_busy(dir))
    }

    /// Whether the entry with this name is backed up as state. The key, the history and the configuration
    /// are added separately.
    fn is_state(&self, name: &str) -> bool {
        match name {
            "" | names::KEY | names::CONFIGURATION => false,
            names::RECEIVED => self.source.with_received,
            _ => !names::is_foreign(name) && !names::is_transient(name) && !names::belongs_to_history(name),
        }
    }

    /// Adds a file, or a folder with its contents. The writer limits the depth of the recursion.
    fn add(&mut self, Snapshot { path, file, metadata }: &Snapshot, backup_path: &[u8]) -> Result<()> {
        if let Some(mut file) = file.as_ref() {
            // This also skips the backup that is being written, which has its first line by now.
            if is_backup_file(file) {
                // A temporary file, such as the one that this backup is written to, needs no warning.
                if files::target_of(&shown(path)).is_none() {
                    logs::warn!("'{}' is a backup itself, and is left out", shown(path));
                }
                return Ok(());
            }
            // Files that were received from peers are not checked, whatever their names are.
            if !backup_path.starts_with(b"state/files/")
                && let Some(name) = self.find_damage(file, metadata, backup_path)
            {
                self.writer.contents().on_damage(name);
            }
            return self.writer.add(backup_path, FileMetadata::of(metadata), metadata.len(), &mut file);
        }
        let is_received = backup_path.split(|byte| *byte == b'/').nth(1) == Some(names::RECEIVED.as_bytes());
        let is_history = !is_received && store::exists(&path.join(names::DATABASE));
        if is_history && !self.source.with_history {
            return Ok(());
        }
        self.writer.add(backup_path, FileMetadata::of(metadata), 0, &mut io::empty())?;
        if is_history {
            self.add_history(path, backup_path)?;
        }
        // The files of unfinished transfers begin with `.warren-`.
        self.add_entries(path, backup_path, &|name| {
            let is_added_already = is_history && names::belongs_to_history(name);
            !name.starts_with(".warren-") && !is_added_already
        })
    }

    /// Checks a file, and returns the name under which to report it if it is damaged.
    fn find_damage(&self, file: &File, metadata: &Metadata, backup_path: &[u8]) -> Option<&'static str> {
        // A `.body` file holds the bytes of one large payload.
        if features::HAS_LARGE && backup_path.ends_with(b".body") {
            return (!blobs::is_intact_file(file)).then_some("bodies");
        }
        let file_name = backup_path.rsplit(|byte| *byte == b'/').next()?;
        let (name, is_intact) = self.source.checks.iter().find(|(name, _)| name.as_bytes() == file_name)?;
        let mut bytes = vec![0; metadata.len().min(MAX_CHECKED_BYTES) as usize];
        file.read_exact_at(&mut bytes, 0).ok()?;
        // A file in the format of a later release cannot be checked.
        (!store::is_later_version(&bytes) && !is_intact(&self.identity, &bytes)).then_some(name)
    }

    /// Adds the entries of a directory whose names `is_wanted` selects.
    fn add_entries(
        &mut self,
        dir: &Path,
        backup_path: &[u8],
        is_wanted: &dyn Fn(&str) -> bool,
    ) -> Result<()> {
        each_entry(dir, &mut |path, name| {
            if is_wanted(&String::from_utf8_lossy(name))
                && let Some(snapshot) = Snapshot::of(path, false)?
            {
                self.add(&snapshot, &join(backup_path, name))?;
            }
            Ok(())
        })
    }

    /// Adds the entries of a directory that belong to a history.
    fn add_history(&mut self, dir: &Path, backup_path: &[u8]) -> Result<()> {
        if !self.source.with_history {
            return Ok(());
        }
        if let Some(journal) = Snapshot::of(&dir.join(names::MQTT_JOURNAL), true)? {
            self.add(&journal, &join(backup_path, names::MQTT_JOURNAL.as_bytes()))?;
        }
        self.add_database(&dir.join(names::DATABASE), backup_path)?;
        each_entry(dir, &mut |_, name| {
            let name = printable(name);
            if name.split_once(".damaged").is_some_and(|(file, _)| names::belongs_to_history(file)) {
                self.writer.contents().on_damage(&name);
            }
            Ok(())
        })?;
        let already_added = [names::MQTT_JOURNAL, names::DATABASE, names::WAL];
        self.add_entries(dir, backup_path, &|name| {
            names::belongs_to_history(name) && !already_added.contains(&name)
        })
    }

    /// Adds the history's database and its write-ahead log.
    ///
    /// A node locks other processes out of SQLite, so the two files are copied directly. While the backup
    /// holds a lock on the log, the node writes only to the log, and every prefix of the log is a valid state
    /// of the database. The node ignores the lock when the log gets too large, and then the backup fails.
    fn add_database(&mut self, path: &Path, backup_path: &[u8]) -> Result<()> {
        // If the database is a symbolic link, SQLite keeps the log beside the link's target.
        let wal_path = store::with_suffix(&path.canonicalize().unwrap_or_else(|_| path.into()), "-wal");
        let wal = Snapshot::of(&wal_path, false)?.and_then(|wal| wal.file);
        if let Some(wal) = &wal {
            store::wait_for_lock(wal, FlockOperation::LockShared);
        }
        let Some(database_file) = Snapshot::of(path, true)? else { return Ok(()) };
        // Wait until any further write would change the modification time, which is compared below.
        thread::sleep(if database_file.metadata.mtime_nsec() == 0 { COARSE_TICK } else { FINE_TICK });
        self.add(&database_file, &join(backup_path, names::DATABASE.as_bytes()))?;
        let backup_path = join(backup_path, names::WAL.as_bytes());
        // Once the whole log is in the main file, the next write restarts the log. That happens at most once
        // under the lock, so one retry is enough.
        let is_wal_consistent = match &wal {
            Some(wal) => {
                self.add_wal(wal, &wal_path, &backup_path)? || self.add_wal(wal, &wal_path, &backup_path)?
            }
            None => true,
        };
        let is_sound = || is_sound(path);
        // A restart of the log can make one check fail, so the check is repeated.
        if database_file.metadata.len() == 0 || !(is_sound() || is_sound()) {
            self.writer.contents().on_damage(names::DATABASE);
        }
        let stamp = |metadata: &Metadata| (metadata.ino(), metadata.len(), FileMetadata::of(metadata));
        let is_unchanged = is_wal_consistent
            && path.metadata().is_ok_and(|current| stamp(&current) == stamp(&database_file.metadata));
        if is_unchanged { Ok(()) } else { Err(too_busy(path)) }
    }

    /// Adds the write-ahead log. Returns `false` if the log was restarted during the copy.
    fn add_wal(&mut self, mut wal: &File, path: &Path, backup_path: &[u8]) -> Result<bool> {
        let header = |wal: &File| {
            let mut header = [0; WAL_HEADER_BYTES];
            wal.read_at(&mut header, 0).map(|_| header).map_err(|e| cannot("read", path, e))
        };
        let before = header(wal)?;
        let metadata = wal.rewind().and_then(|()| wal.metadata()).map_err(|e| cannot("read", path, e))?;
        // The node may truncate the log's unused end, so the copy is padded with zeros.
        self.writer.add(
            backup_path,
            FileMetadata::of(&metadata),
            metadata.len(),
            &mut wal.chain(io::repeat(0)),
        )?;
        Ok(header(wal)? == before)
    }
}

impl Snapshot {
    /// Takes a snapshot of `path`. Returns `None` if it has vanished, or is neither a file nor a folder.
    ///
    /// If `is_state` is set, the node may be appending to the file, and the path may be a symbolic link to
    /// another disk. A link is followed only if root or the target's owner owns it, so that a service cannot
    /// lead root to the files of other users.
    fn of(path: &Path, is_state: bool) -> Result<Option<Self>> {
        let open = || {
            let mut metadata = path.symlink_metadata()?;
            if metadata.is_symlink() {
                let is_trusted = |target: &Metadata| is_state && [0, target.uid()].contains(&metadata.uid());
                match path.metadata().ok().filter(is_trusted) {
                    Some(target) => metadata = target,
                    None => logs::warn!("the link '{}' is not in the backup", shown(path)),
                }
            }
            if !metadata.is_file() {
                return Ok(metadata.is_dir().then(|| Snapshot { path: path.into(), file: None, metadata }));
            }
            let file = files::open(path)?;
            let metadata = if is_state { store::metadata_between_appends(&file) } else { file.metadata() }?;
            io::Result::Ok(Some(Snapshot { path: path.into(), file: Some(file), metadata }))
        };
        match open() {
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
            result => result.map_err(|e| cannot("read", path, e)),
        }
    }
}

/// Fails if a state file that has no snapshot is a link to data, or to a disk that is missing.
fn check_unfollowed_link(path: &Path) -> Result<()> {
    let is_special = path.metadata().is_ok_and(|target| !target.is_file() && !target.is_dir());
    if path.is_symlink() && !is_special {
        return Err(format!(
            "the link '{}' leads nowhere, or to another user's files; mount its disk, or correct its owner",
            shown(path)
        ));
    }
    Ok(())
}

/// Calls `visit` with the path and the name of each entry of a directory.
pub(super) fn each_entry(dir: &Path, visit: &mut dyn FnMut(&Path, &[u8]) -> Result<()>) -> Result<()> {
    for entry in fs::read_dir(dir).map_err(|e| cannot("read", dir, e))? {
        let entry = entry.map_err(|e| cannot("read", dir, e))?;
        visit(&entry.path(), entry.file_name().as_bytes())?;
    }
    Ok(())
}

fn join(folder: &[u8], name: &[u8]) -> Vec<u8> {
    [folder, b"/", name].concat()
}

fn too_busy(path: &Path) -> String {
    format!(
        "the node has changed '{}' too much during the backup; try again, or stop the node first",
        shown(path)
    )
}
