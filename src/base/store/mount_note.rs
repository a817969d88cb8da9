//! Notes where the disks of directories are mounted. What a node stores below a mount point without its disk vanishes when the
//! disk comes. A directory on the note's own disk has no entry, or one with an empty mount point.
//!
//! ```text
//! note = "warren disks 1\n", (directory, NUL, mount point, NUL)*
//! ```

use std::{
    io,
    path::{self, Path, PathBuf},
};

use super::file::is_missing;
use crate::base::{
    faults::{FaultList, Kind, faults},
    files::{self, mounts::Mount},
    flat::FlatMap,
    limits, logs,
};

const FIRST_LINE: &str = "warren disks 1\n";

/// All methods block.
pub(crate) struct MountNote {
    /// `None`: the note is in memory only.
    path: Option<PathBuf>,
    points: FlatMap<String, String>,
    /// The file could be read, or there is none. Until then it is not written.
    is_read: bool,
    /// The file had no valid beginning. The next update reports that, and the next change replaces it.
    pub(crate) is_damaged: bool,
}

impl MountNote {
    pub(crate) fn read(path: Option<PathBuf>) -> Self {
        let mut note = MountNote { path, points: FlatMap::default(), is_read: false, is_damaged: false };
        // `check_readable` is called again where a failure matters.
        let _ = note.check_readable();
        note
    }

    /// Fails while the file cannot be read. Nothing tells a missing disk from a new directory then.
    fn check_readable(&mut self) -> io::Result<()> {
        let (Some(path), false) = (&self.path, self.is_read) else { return Ok(()) };
        let name = path.display();
        let bytes = match super::read(path, limits::MOUNT_NOTE_BYTES) {
            Err(e) if is_missing(path, &e) => FIRST_LINE.into(),
            Err(e) => {
                let why = format!(
                    "'{name}' says whether a disk is missing, and cannot be read: {e}; make it readable, or remove it"
                );
                return Err(io::Error::new(io::ErrorKind::NotFound, why));
            }
            Ok(bytes) => bytes,
        };
        let text = String::from_utf8_lossy(&bytes);
        let entries = text.strip_prefix(FIRST_LINE).unwrap_or_else(|| {
            self.is_damaged = true;
            logs::warn!("'{name}' is damaged, so a disk that is missing now is taken for a new one");
            ""
        });
        let mut words = entries.split('\0');
        while let Some((dir, point)) = words.next().zip(words.next()) {
            self.points.insert(dir.into(), point.into());
        }
        self.is_read = true;
        Ok(())
    }

    /// The mount point that a directory has had, if nothing is mounted there now.
    pub(crate) fn missing_disk(&mut self, dir: &Path) -> io::Result<Option<&String>> {
        self.check_readable()?;
        let by_link = || self.points.get(&name_of(&resolved(dir)?));
        let is_bare = |point: &&String| {
            !point.is_empty() && mount_point(Path::new(point)).is_some_and(|now| now != **point)
        };
        Ok(self.points.get(&name_of(dir)).or_else(by_link).filter(is_bare))
    }

    pub(crate) fn has(&self, dir: &Path) -> bool {
        self.points.contains_key(&name_of(dir))
    }

    /// The directory is on its disk now.
    pub(crate) fn update(&mut self, dir: &Path, faults: &FaultList) {
        self.set(dir, self.other_disk(dir), faults);
    }

    /// The same, but a directory on the note's own disk gets an entry, too.
    pub(crate) fn enter(&mut self, dir: &Path, faults: &FaultList) {
        self.set(dir, Some(self.other_disk(dir).unwrap_or_default()), faults);
    }

    fn other_disk(&self, dir: &Path) -> Option<String> {
        let own = self.path.as_deref().and_then(mount_point);
        mount_point(dir).filter(|point| Some(point) != own.as_ref())
    }

    fn set(&mut self, dir: &Path, point: Option<String>, faults: &FaultList) {
        if self.check_readable().is_err() {
            return;
        }
        if let Some(path) = &self.path
            && std::mem::take(&mut self.is_damaged)
        {
            let name = path.display();
            let message = format!(
                "'{name}' is damaged; check that the disk of '{}' is mounted, and remove that file",
                dir.display()
            );
            faults!(faults, Kind::Damaged).occur(&name, message);
        }

        let bytes: usize = self.points.iter().map(|(dir, point)| dir.len() + point.len() + 2).sum();
        // Scripts may use a new directory each time.
        if bytes as u64 > limits::MOUNT_NOTE_BYTES / 2 {
            self.points.retain(|dir, _| Path::new(dir).exists());
        }
        let earlier = self.points.remove(&name_of(dir));
        if let Some(point) = &point {
            self.points.insert(name_of(dir), point.clone());
        }
        let Some(path) = self.path.as_ref().filter(|_| earlier != point) else { return };
        let entries: String = self.points.iter().flat_map(|(dir, point)| [dir, "\0", point, "\0"]).collect();
        if let Err(e) = files::write_atomically(path, [FIRST_LINE, &entries].concat().as_bytes()) {
            let name = path.display();
            faults!(faults, Kind::NotCached).occur(&name, format!("'{name}' cannot be written: {e}"));
        }
    }
}

fn name_of(dir: &Path) -> String {
    path::absolute(dir).unwrap_or_default().components().collect::<PathBuf>().display().to_string()
}

/// The path without links, as far as it exists.
fn resolved(dir: &Path) -> Option<PathBuf> {
    let dir = path::absolute(dir).ok()?;
    dir.ancestors().find_map(|part| Some(part.canonicalize().ok()?.join(dir.strip_prefix(part).ok()?)))
}

fn mount_point(path: &Path) -> Option<String> {
    Mount::of(path).map(|mount| mount.point)
}
