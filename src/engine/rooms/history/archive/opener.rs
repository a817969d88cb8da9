//! Opens the database, at the start and after each failure that has closed it. No new one is begun while its disk is missing.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use crate::{
    base::{
        faults::FaultList,
        files::{self, mounts::Mount},
        logs,
        model::{DiskKeep, Room, Timestamp},
        store::{self, MountNote},
    },
    engine::rooms::history::{
        database::Database,
        limits,
        record::{Identify, Import, Opened},
    },
};

pub(crate) struct Opener {
    pub(super) dir: PathBuf,
    pub(super) keep: DiskKeep,
    pub(super) faults: FaultList,
    /// The file `history-disk`.
    note: MountNote,
    /// This start has had a database.
    has_opened: bool,
    /// When the latest rebuild has ended, and the pause before the next.
    rebuilt: (Instant, Duration),
}

impl Opener {
    pub(crate) fn new(dir: &Path, note: Option<PathBuf>, keep: DiskKeep, faults: &FaultList) -> Self {
        Opener {
            dir: dir.into(),
            keep,
            faults: faults.clone(),
            note: MountNote::read(note),
            has_opened: false,
            rebuilt: (Instant::now(), Duration::ZERO),
        }
    }

    /// See [`Database::open`]. A database that shows damage is rebuilt.
    pub(crate) fn open(
        &mut self,
        now: Timestamp,
        describe: &mut dyn FnMut(&Room, &[u8]) -> Import,
        identify: Option<Identify<'_>>,
    ) -> io::Result<(Database, Opened)> {
        self.check_place()?;
        let path = self.dir.join("history.db");
        if !store::exists(&path) && self.note.has(&self.dir) && !self.has_opened && !is_in_memory(&self.dir) {
            logs::warn!("the history '{}' was removed, so a new one begins", path.display());
            // An empty file is set aside below, which reports the loss and protects the backup. If this fails, so does opening.
            let _ = files::write_atomically(&path, &[]);
        }
        // Below an empty mount point, the user asks for a new history in this way.
        if is_empty(&path) && !self.has_opened && matches!(self.note.missing_disk(&self.dir), Ok(None)) {
            // If this fails, so does opening.
            let _ = store::set_aside(&path);
        }
        let is_new = !store::exists(&path);
        let opened = match Database::open(&self.dir, self.keep, now, describe, &self.faults) {
            Err(e) if e.kind() == io::ErrorKind::InvalidData && self.may_rebuild() => {
                self.rebuild(identify)?;
                Database::open(&self.dir, self.keep, now, describe, &self.faults)?
            }
            Err(e) if is_new && is_empty(&path) => {
                // If the file stays, the next attempt takes it for a damaged one.
                let _ = fs::remove_file(&path);
                return Err(e);
            }
            result => result?,
        };
        self.has_opened = true;
        self.note.enter(&self.dir, &self.faults);
        Ok(opened)
    }

    pub(super) fn may_rebuild(&self) -> bool {
        self.rebuilt.0.elapsed() >= self.rebuilt.1 && Database::can_rebuild(&self.dir)
    }

    pub(super) fn rebuild(&mut self, identify: Option<Identify<'_>>) -> io::Result<()> {
        let result = Database::rebuild(&self.dir, identify, &self.faults);
        self.rebuilt = (Instant::now(), limits::REBUILD_PAUSES.after(self.rebuilt.1));
        result
    }

    /// Fails with `NotFound` if no new database may be begun, since the old one may come back.
    fn check_place(&mut self) -> io::Result<()> {
        let path = self.dir.join("history.db");
        if store::exists(&path) {
            return Ok(());
        }
        let remedy = match self.note.missing_disk(&self.dir)? {
            Some(point) => {
                format!("mount its disk at '{point}'")
            }
            _ if self.has_opened && !store::exists(&self.dir) => "put its directory back".into(),
            _ => return Ok(()),
        };
        let why = format!(
            "the history '{}' is missing; {remedy}, or make an empty file of that name to begin a new one",
            path.display()
        );
        Err(io::Error::new(io::ErrorKind::NotFound, why))
    }
}

/// Whether a directory is empty after each boot.
fn is_in_memory(dir: &Path) -> bool {
    Mount::of(dir).is_some_and(|mount| matches!(mount.kind.as_str(), "tmpfs" | "ramfs"))
}

/// Whether a database has no byte, and no log either. A power cut can leave a file on FAT like that.
fn is_empty(path: &Path) -> bool {
    let length = |path: &Path| path.symlink_metadata().ok().map(|file| file.len());
    length(path) == Some(0) && length(&store::with_suffix(path, "-wal")).unwrap_or(0) == 0
}
