//! Opens the database, at the start and after each failure that has closed it.
//!
//! Below a mount point without its disk, a new database would take messages, and vanish when the disk comes. So the node notes
//! the mount point, unless the state directory is on the same disk.
//!
//! ```text
//! the file `history-disk` = "warren history disk 1\n", the history's directory, NUL, the mount point
//! ```

use std::{
    fs, io,
    path::{self, Path, PathBuf},
    time::{Duration, Instant},
};

use crate::{
    base::{
        faults::{FaultList, Kind, faults},
        files::{self, mounts::Mount},
        model::{DiskKeep, Room, Timestamp},
        store,
    },
    engine::rooms::history::{
        database::Database,
        limits,
        record::{Identify, Import, Opened},
    },
};

const FIRST_LINE: &str = "warren history disk 1\n";

pub(crate) struct Opener {
    pub(super) dir: PathBuf,
    pub(super) keep: DiskKeep,
    pub(super) faults: FaultList,
    /// The path of the file `history-disk`.
    note: Option<PathBuf>,
    /// Where the database's disk was last mounted.
    mount: Option<String>,
    /// This start has had a database.
    has_opened: bool,
    /// When the latest rebuild has ended, and the pause before the next.
    rebuilt: (Instant, Duration),
}

impl Opener {
    pub(crate) fn new(dir: &Path, note: Option<PathBuf>, keep: DiskKeep, faults: &FaultList) -> Self {
        let bytes = note
            .as_ref()
            .and_then(|note| store::read(note, limits::DISK_NOTE_BYTES).ok())
            .unwrap_or_default();
        let mount = String::from_utf8_lossy(&bytes).strip_prefix(&heading(dir)).map(String::from);
        Opener {
            dir: dir.into(),
            keep,
            faults: faults.clone(),
            note,
            mount,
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
        let opened = match Database::open(&self.dir, self.keep, now, describe, &self.faults) {
            Err(e) if e.kind() == io::ErrorKind::InvalidData && self.may_rebuild() => {
                self.rebuild(identify)?;
                Database::open(&self.dir, self.keep, now, describe, &self.faults)?
            }
            result => result?,
        };
        self.note_place();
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
    fn check_place(&self) -> io::Result<()> {
        let path = self.dir.join("history.db");
        let remedy = match &self.mount {
            _ if store::exists(&path) => return Ok(()),
            Some(point) if mount_point(Path::new(point)).is_some_and(|now| now != *point) => {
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

    fn note_place(&mut self) {
        let earlier = std::mem::replace(&mut self.mount, mount_point(&self.dir));
        self.has_opened = true;
        let (Some(note), Some(point), true) = (&self.note, &self.mount, earlier != self.mount) else {
            return;
        };
        let written = match mount_point(note) == self.mount {
            true => {
                if earlier.is_some() && store::exists(note) {
                    fs::remove_file(note)
                } else {
                    Ok(())
                }
            }
            false => files::replace(note, (heading(&self.dir) + point).as_bytes(), None),
        };
        if let Err(e) = written {
            let name = note.display();
            faults!(self.faults, Kind::NotCached).occur(&name, format!("'{name}' cannot be written: {e}"));
        }
    }
}

/// What the note has before the mount point.
fn heading(dir: &Path) -> String {
    let dir: PathBuf = path::absolute(dir).unwrap_or_default().components().collect();
    format!("{FIRST_LINE}{}\0", dir.display())
}

fn mount_point(path: &Path) -> Option<String> {
    Mount::of(path).map(|mount| mount.point)
}
