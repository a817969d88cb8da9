//! The staging folder, in which restored files wait until the whole backup is verified. It is inside the
//! directory that the files are for.
//!
//! Root may restore into the directory of a service. So files are created and moved relative to file
//! descriptors, without following links, and get the directory's owner.

use std::{
    ffi::OsStr,
    fs::{self, File},
    io::{self, Read, Write},
    os::unix::{
        ffi::OsStrExt,
        fs::{MetadataExt, fchown},
    },
    path::{Path, PathBuf},
    time::{Duration, UNIX_EPOCH},
};

use rustix::{
    fs::{AtFlags, Dir, FlockOperation, Mode, OFlags},
    io::Errno,
};
use warren_base::{store, text_input};
use warren_model::{identity::RESTORE_STAGE, removed};

use super::{
    Result, cannot,
    format::{Item, Reader},
    names, shown,
    taking::each_entry,
};
use crate::files::{self, archive::open_in, durable, traits::Kind};

/// Maximum number of entries of one directory that a restore moves, holding their names in memory. A history
/// of version 0.3 has many files.
const MAX_MOVED_ENTRIES: usize = 16 * 1024;

/// Maximum number of bytes that are read of a staged text. A node refuses larger files of options or names.
const MAX_TEXT_BYTES: u64 = 1 << 20;

/// Whether the entry with this name and path must be moved aside even if the backup has no entry of that
/// name.
type IsObsolete = fn(&str, &Path) -> bool;

/// A staging folder. Dropping it deletes the files that have not been installed.
pub(super) struct Stage {
    /// The path of the destination directory.
    path: PathBuf,
    /// The destination directory.
    dir: File,
    /// The staging folder, locked against other restores.
    folder: File,
    is_obsolete: IsObsolete,
    /// Whether the destination directory was created for this restore.
    is_new: bool,
    /// Whether this restore or an interrupted one may have moved files. The staging folder must then remain:
    /// a node that finds it but no identity key knows that a restore was interrupted.
    is_unfinished: bool,
}

impl Stage {
    /// Creates and locks an empty staging folder in the directory `path`, which is created if it is missing.
    pub(super) fn new(path: &Path, is_obsolete: IsObsolete) -> Result<Self> {
        let is_new = !store::exists(path);
        let is_unfinished = store::exists(&path.join(RESTORE_STAGE));
        let open = || {
            files::make_private_dir(path)?;
            let dir = File::open(path)?;
            let folder = open_or_create_dir(&dir, RESTORE_STAGE.as_bytes())?;
            if rustix::fs::flock(&folder, FlockOperation::NonBlockingLockExclusive) == Err(Errno::WOULDBLOCK)
            {
                return Err(io::Error::other("another restore is under way there"));
            }
            clear(&folder)?;
            Ok(Stage { path: path.into(), dir, folder, is_obsolete, is_new, is_unfinished })
        };
        open().map_err(|e| cannot("restore into", path, e))
    }

    /// Writes the reader's latest item below `folder`, which is relative to the staging folder and may be
    /// empty.
    pub(super) fn add(&self, folder: &[u8], item: &Item, reader: &mut Reader<'_>) -> Result<()> {
        let path = Path::new(OsStr::from_bytes(folder)).join(OsStr::from_bytes(item.path()));
        let failed = |e| cannot("write", &self.path.join(&path), e);
        let mut file = self.create(&path, item.metadata.kind).map_err(failed)?;
        reader.copy(item, &mut |piece| file.write_all(piece).map_err(failed))?;
        if let Some(Ok(nanoseconds)) = item.metadata.modified.map(u64::try_from) {
            // Some file systems do not store times.
            let _ = file.set_modified(UNIX_EPOCH + Duration::from_nanos(nanoseconds));
        }
        Ok(())
    }

    /// Writes a file of the top level that does not come from the backup, or replaces one that does.
    pub(super) fn write(&self, name: &Path, bytes: &[u8]) -> Result<()> {
        // Usually there is nothing to remove.
        let _ = rustix::fs::unlinkat(&self.folder, name, AtFlags::empty());
        let written = self.create(name, Kind::File).and_then(|mut file| file.write_all(bytes));
        written.map_err(|e| cannot("write", &self.path.join(name), e))
    }

    /// Returns the text of a staged file, or `None` if the backup has no such file.
    pub(super) fn read_text(&self, path: &Path) -> Option<String> {
        let mut entry = self.folder.try_clone().ok()?;
        for name in path {
            entry = open_in(&entry, name.as_bytes(), OFlags::RDONLY).ok()?;
        }
        let mut bytes = Vec::new();
        entry.take(MAX_TEXT_BYTES).read_to_end(&mut bytes).ok()?;
        Some(text_input::decode(&bytes))
    }

    /// Fails if existing files conflict with the restore and may not be replaced, or if the staging folder
    /// has too many entries.
    pub(super) fn check(&self, may_replace: bool) -> Result<()> {
        match self.conflicts()?.first() {
            Some(name) if !may_replace => Err(format!(
                "'{}' exists already; choose another directory, or give --replace, which moves the present files aside",
                shown(&self.path.join(OsStr::from_bytes(name)))
            )),
            // `list` fails if there are too many entries.
            _ => list(&self.path.join(RESTORE_STAGE), &|_, _| true).map(drop),
        }
    }

    pub(super) fn sync(&self) -> Result<()> {
        let synced = durable::sync_file_system(&self.folder).and_then(|()| durable::sync(&self.dir));
        synced.map_err(|e| cannot("write", &self.path, e))
    }

    /// Moves the conflicting entries into a new folder, and returns its path. If an interrupted restore has
    /// left such a folder unfinished, that folder is used.
    pub(super) fn move_conflicts_aside(&mut self) -> Result<Option<PathBuf>> {
        let conflicts = self.conflicts()?;
        let unfinished_name = format!("{}.part", names::REPLACED);
        self.is_unfinished = true;
        if conflicts.is_empty() && !store::exists(&self.path.join(&unfinished_name)) {
            return Ok(None);
        }
        let mut numbered =
            (1..u32::MAX).map(|number| self.path.join(format!("{}-{number}", names::REPLACED)));
        let aside = numbered.find(|path| !store::exists(path)).unwrap_or_default();
        let moved = open_or_create_dir(&self.dir, unfinished_name.as_bytes()).and_then(|folder| {
            durable::sync(&self.dir)?;
            for name in &conflicts {
                move_entry(name, &self.dir, &folder)?;
            }
            durable::rename(&self.path.join(&unfinished_name), &aside)
        });
        moved.map_err(|e| cannot("move files to", &aside, e))?;
        Ok(Some(aside))
    }

    /// Moves the staged entries into the destination directory. The identity key goes last, so that its
    /// presence shows that the restore is complete.
    pub(super) fn install(mut self) -> Result<()> {
        for name in list(&self.path.join(RESTORE_STAGE), &|_, _| true)?.iter().rev() {
            move_entry(name, &self.folder, &self.dir).map_err(|e| cannot("move files to", &self.path, e))?;
        }
        self.is_unfinished = false;
        self.is_new = false;
        Ok(())
    }

    /// Creates a file or folder in the staging folder, with any missing parents.
    fn create(&self, path: &Path, kind: Kind) -> io::Result<File> {
        let mut parents = path.iter().map(OsStr::as_bytes);
        let mut folder = self.folder.try_clone()?;
        let name = parents.next_back().unwrap_or_default();
        for parent in parents {
            folder = open_or_create_dir(&folder, parent)?;
        }
        if kind == Kind::Folder {
            return open_or_create_dir(&folder, name);
        }
        if name == names::WAL.as_bytes() {
            // A backup contains SQLite's write-ahead log twice if SQLite restarted the log while it was being
            // copied, and the later copy counts. Usually this is the first, and there is nothing to remove.
            let _ = rustix::fs::unlinkat(&folder, name, AtFlags::empty());
        }
        let file = open_in(&folder, name, OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL)?;
        if kind == Kind::Executable {
            // Some file systems do not store modes.
            let _ = rustix::fs::fchmod(&file, Mode::RWXU);
        }
        inherit_owner(&folder, file)
    }

    /// Returns the names of the entries in the destination directory that the restore replaces or makes
    /// obsolete.
    fn conflicts(&self) -> Result<Vec<Vec<u8>>> {
        let stage = self.path.join(RESTORE_STAGE);
        list(&self.path, &|name, path| {
            let is_restored = path.file_name().is_some_and(|name| store::exists(&stage.join(name)));
            // This file is replaced in one step, so that a restore that is repeated after an interruption finds it.
            let stays = name == removed::COPY_FILE && path.is_file();
            !names::is_foreign(name) && !stays && (is_restored || (self.is_obsolete)(name, path))
        })
    }
}

impl Drop for Stage {
    fn drop(&mut self) {
        // The next restore removes whatever cannot be removed here.
        if clear(&self.folder).is_ok() && !self.is_unfinished {
            let _ = fs::remove_dir(self.path.join(RESTORE_STAGE));
            if self.is_new {
                let _ = fs::remove_dir(&self.path);
            }
        }
    }
}

/// Returns the names of the wanted entries of a directory, with the file of the identity key first.
fn list(dir: &Path, is_wanted: &dyn Fn(&str, &Path) -> bool) -> Result<Vec<Vec<u8>>> {
    let mut all = Vec::new();
    each_entry(dir, &mut |path, name| {
        if is_wanted(&String::from_utf8_lossy(name), path) {
            let index = if name == names::KEY.as_bytes() { 0 } else { all.len() };
            all.insert(index, name.to_vec());
        }
        if all.len() > MAX_MOVED_ENTRIES {
            return Err(format!("'{}' has too many files for a directory of warren", shown(dir)));
        }
        Ok(())
    })?;
    Ok(all)
}

/// Removes the contents of a folder recursively.
fn clear(folder: &File) -> io::Result<()> {
    for entry in Dir::read_from(folder)? {
        let entry = entry?;
        let name = entry.file_name().to_bytes();
        // `is_contained` skips `.` and `..`. An entry that cannot be unlinked is taken for a folder.
        if names::is_contained(name) && rustix::fs::unlinkat(folder, name, AtFlags::empty()).is_err() {
            clear(&open_in(folder, name, OFlags::DIRECTORY)?)?;
            rustix::fs::unlinkat(folder, name, AtFlags::REMOVEDIR)?;
        }
    }
    Ok(())
}

/// Opens a folder, and creates it first if it is missing.
fn open_or_create_dir(parent: &File, name: &[u8]) -> io::Result<File> {
    match rustix::fs::mkdirat(parent, name, Mode::RWXU) {
        Ok(()) => inherit_owner(parent, open_in(parent, name, OFlags::DIRECTORY)?),
        Err(Errno::EXIST) => Ok(open_in(parent, name, OFlags::DIRECTORY)?),
        Err(e) => Err(e.into()),
    }
}

/// Gives a new file the owner of its folder.
fn inherit_owner(folder: &File, file: File) -> io::Result<File> {
    let owner = folder.metadata()?;
    // Only root may change the owner, and not on every file system.
    let _ = fchown(&file, Some(owner.uid()), Some(owner.gid()));
    Ok(file)
}

/// Moves an entry to another directory, and syncs the entry and both directories. [`durable`] explains why.
fn move_entry(name: &[u8], from: &File, to: &File) -> io::Result<()> {
    rustix::fs::renameat(from, name, to, name)?;
    // A symbolic link cannot be opened, so only the directories are synced then.
    let entry = open_in(to, name, OFlags::RDONLY);
    if let Ok(entry) = &entry {
        durable::sync(entry)?;
    }
    durable::sync(to)?;
    durable::sync(from)
}
