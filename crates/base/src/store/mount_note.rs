//! Records the mount point of each data directory in a file, the note, to detect that a disk is not
//! mounted.
//!
//! Anything that a node stores below a mount point without its disk is hidden once the disk is mounted. A
//! directory on the note's own disk has no entry, or an entry with an empty mount point.
//!
//! ```text
//! note = "warren disks 1\n", (directory, NUL, mount point, NUL, ["disk:", directory, NUL, mount point, NUL])*
//! ```
//!
//! The second pair confirms that a disk was mounted at the point. An entry without it may come from version
//! 0.5, which also recorded directories that were only bind-mounted onto themselves, without any disk.

use std::{
    ffi::OsStr,
    io,
    os::unix::ffi::OsStrExt,
    path::{self, Path, PathBuf},
};

use super::file::is_missing;
use crate::{
    faults::{FaultList, Kind, faults},
    files::{
        self,
        mounts::{Mount, MountTable, nearest_existing},
    },
    flat::FlatMap,
    logs,
};

const FIRST_LINE: &str = "warren disks 1\n";

/// The prefix of a pair that confirms an entry. No absolute path begins like this.
const CONFIRMATION: &str = "disk:";

/// Maximum number of bytes that are read from the file: enough for hundreds of typical paths.
const MOUNT_NOTE_BYTES: u64 = 64 * 1024;

/// The recorded mount points, by directory. All methods block.
#[derive(Clone)]
pub struct MountNote {
    /// The note's file, or `None` if the note is in memory only.
    path: Option<PathBuf>,
    entries: FlatMap<String, Entry>,
    /// Whether the file was read, or found to be missing. Until then it is not written.
    is_read: bool,
    /// Whether the file's first line was invalid. The next update reports that, and the next change replaces
    /// the file.
    pub is_damaged: bool,
}

#[derive(Clone, PartialEq)]
struct Entry {
    point: PathBuf,
    /// Whether the point is known to have had a disk, and not only a directory that was bound onto itself.
    is_confirmed: bool,
}

impl MountNote {
    pub fn read(path: Option<PathBuf>) -> Self {
        let mut note = MountNote { path, entries: FlatMap::default(), is_read: false, is_damaged: false };
        // `ensure_read` is called again where a failure matters.
        let _ = note.ensure_read();
        note
    }

    /// Reads the file unless that was already done. Fails while it is unreadable, since a missing disk cannot
    /// be told from a new directory then.
    fn ensure_read(&mut self) -> io::Result<()> {
        if self.is_read {
            return Ok(());
        }
        let Some(path) = &self.path else { return Ok(()) };
        let name = path.display();
        let bytes = match super::read(path, MOUNT_NOTE_BYTES) {
            Err(e) if is_missing(path, &e) => FIRST_LINE.into(),
            Err(e) => {
                let why = format!(
                    "'{name}' says whether a disk is missing, and cannot be read: {e}; make it readable, or remove it"
                );
                return Err(io::Error::new(io::ErrorKind::NotFound, why));
            }
            Ok(bytes) => bytes,
        };
        let pairs = bytes.strip_prefix(FIRST_LINE.as_bytes()).unwrap_or_else(|| {
            self.is_damaged = true;
            logs::warn!("'{name}' is damaged, so a disk that is missing now is taken for a new one");
            &[]
        });
        self.entries = parse(pairs);
        self.is_read = true;
        Ok(())
    }

    /// Returns the recorded mount point of a directory if no disk is mounted there. It is for a caller that
    /// expected a file in the directory and has not found it.
    pub fn missing_disk(&mut self, dir: &Path) -> io::Result<Option<&Path>> {
        let entry = self.entry(dir)?.filter(|entry| entry.lacks_disk(&MountTable::read()));
        Ok(entry.map(|entry| &*entry.point))
    }

    /// Like [`Self::missing_disk`], for a directory that may well be empty. An unconfirmed entry of version
    /// 0.5 may never have had a disk, so any mount at its point counts as the disk, even a bind mount.
    pub fn surely_missing_disk(&mut self, dir: &Path) -> io::Result<Option<&Path>> {
        let entry = self.entry(dir)?.filter(|entry| entry.surely_lacks_disk(&MountTable::read()));
        Ok(entry.map(|entry| &*entry.point))
    }

    /// Returns the entry of a directory that has been on another disk than the note.
    fn entry(&mut self, dir: &Path) -> io::Result<Option<&Entry>> {
        self.ensure_read()?;
        let by_resolved_path = || self.entries.get(&entry_key(&resolved(dir)?));
        let entry = self.entries.get(&entry_key(dir)).or_else(by_resolved_path);
        Ok(entry.filter(|entry| !entry.point.as_os_str().is_empty()))
    }

    pub fn has(&self, dir: &Path) -> bool {
        self.entries.contains_key(&entry_key(dir))
    }

    /// Records the current mount point of a directory, or removes its entry if it is on the note's own disk.
    pub fn update(&mut self, dir: &Path, faults: &FaultList) {
        self.set(dir, self.foreign_mount_point(dir), faults);
    }

    /// Like [`Self::update`], but a directory on the note's own disk gets an entry with an empty mount point,
    /// so that `has` finds it.
    pub fn record_always(&mut self, dir: &Path, faults: &FaultList) {
        self.set(dir, Some(self.foreign_mount_point(dir).unwrap_or_default()), faults);
    }

    /// Returns the mount point of a directory, unless it is on the note's own disk.
    fn foreign_mount_point(&self, dir: &Path) -> Option<PathBuf> {
        let note_point = self.path.as_deref().and_then(mount_point);
        mount_point(dir).filter(|point| Some(point) != note_point.as_ref())
    }

    /// Sets the entry of a directory, or removes it if `point` is `None`. Writes the file after a change.
    fn set(&mut self, dir: &Path, point: Option<PathBuf>, faults: &FaultList) {
        if self.ensure_read().is_err() {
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
            faults!(faults, Kind::Damaged).report_intermittent(&name, message);
        }

        // Scripts may use a new directory each time, so a note that is half full drops those that are gone.
        if encode(&self.entries).len() as u64 > MOUNT_NOTE_BYTES / 2 {
            self.entries.retain(|dir, _| Path::new(dir).exists());
        }
        // An empty point stands for the note's own disk, so there is nothing to confirm.
        let entry = point.map(|point| Entry { is_confirmed: !point.as_os_str().is_empty(), point });
        let earlier = self.entries.remove(&entry_key(dir));
        if let Some(entry) = &entry {
            self.entries.insert(entry_key(dir), entry.clone());
        }
        if earlier != entry
            && let Some(path) = &self.path
            && let Err(e) = files::write_atomically(path, &encode(&self.entries))
        {
            let name = path.display();
            faults!(faults, Kind::NotCached)
                .report_intermittent(&name, format!("'{name}' cannot be written: {e}"));
        }
    }
}

impl Entry {
    /// Whether no disk is mounted at the point. A directory that is bound onto itself is no disk.
    fn lacks_disk(&self, mounts: &MountTable) -> bool {
        self.is_mounted_elsewhere(nearest_existing(&self.point).and_then(|path| mounts.disk(&path)))
    }

    /// Like `lacks_disk`, but for an unconfirmed entry any mount at the point counts as its disk.
    fn surely_lacks_disk(&self, mounts: &MountTable) -> bool {
        if self.is_confirmed {
            return self.lacks_disk(mounts);
        }
        self.is_mounted_elsewhere(nearest_existing(&self.point).and_then(|path| mounts.top(&path)))
    }

    /// Whether `mount`, on which this entry's point lies now, is mounted at a different path, so that nothing
    /// is mounted at the point itself. Without `/proc`, `mount` is `None`: nothing is known, and this is
    /// `false`.
    fn is_mounted_elsewhere(&self, mount: Option<&Mount>) -> bool {
        mount.is_some_and(|mount| mount.point != self.point)
    }
}

/// Parses the pairs after the first line. A confirmation counts only for the point that it repeats, since 0.5
/// may have changed the entry after a downgrade.
fn parse(pairs: &[u8]) -> FlatMap<String, Entry> {
    let mut entries = FlatMap::default();
    let mut confirmations = Vec::new();
    let mut words = pairs.split(|byte| *byte == 0);
    while let Some((dir, point)) = words.next().zip(words.next()) {
        let dir = String::from_utf8_lossy(dir);
        let point = Path::new(OsStr::from_bytes(point));
        match dir.strip_prefix(CONFIRMATION) {
            Some(dir) => confirmations.push((dir.to_owned(), point)),
            None => entries.insert(dir.into_owned(), Entry { point: point.into(), is_confirmed: false }),
        }
    }
    for (dir, point) in confirmations {
        if let Some(entry) = entries.get_mut(&dir) {
            entry.is_confirmed = entry.point == point;
        }
    }
    entries
}

fn encode(entries: &FlatMap<String, Entry>) -> Vec<u8> {
    let mut bytes = Vec::from(FIRST_LINE);
    for (dir, entry) in entries.iter() {
        let pair = [dir.as_bytes(), b"\0", entry.point.as_os_str().as_bytes(), b"\0"].concat();
        bytes.extend_from_slice(&pair);
        if entry.is_confirmed {
            bytes.extend_from_slice(CONFIRMATION.as_bytes());
            bytes.extend_from_slice(&pair);
        }
    }
    bytes
}

/// Returns the key of a directory's entry: its absolute path, without resolving links.
fn entry_key(dir: &Path) -> String {
    path::absolute(dir).unwrap_or_default().components().collect::<PathBuf>().display().to_string()
}

/// Resolves the links in the part of a path that exists.
fn resolved(dir: &Path) -> Option<PathBuf> {
    let dir = path::absolute(dir).ok()?;
    dir.ancestors().find_map(|part| Some(part.canonicalize().ok()?.join(dir.strip_prefix(part).ok()?)))
}

fn mount_point(path: &Path) -> Option<PathBuf> {
    Mount::of(path).map(|mount| mount.point)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestDir;

    #[test]
    fn a_directory_that_is_bound_onto_itself_satisfies_only_an_inbox_of_0_5() {
        let dir = TestDir::new();
        let point = dir.0.canonicalize().expect("a directory");
        let name = point.display();
        let of_0_5 = format!("/inbox\0{name}\0");
        let confirmed = format!("{of_0_5}disk:{of_0_5}");
        let changed_by_0_5 = format!("{of_0_5}disk:/inbox\0/other\0");
        let bound = format!("2 1 8:1 {name} {name} rw - ext4 a rw");
        let disk = format!("2 1 8:33 / {name} rw - ext4 b rw");
        for (note, mount, expected) in [
            (&of_0_5, "", [true, true]),
            (&of_0_5, &bound, [true, false]),
            (&of_0_5, &disk, [false, false]),
            (&confirmed, &bound, [true, true]),
            (&confirmed, &disk, [false, false]),
            (&changed_by_0_5, &bound, [true, false]),
        ] {
            let mounts = MountTable::parse(&format!("1 0 8:1 / / rw - ext4 a rw\n{mount}"));
            let entries = parse(note.as_bytes());
            let entry = entries.get(&"/inbox".to_owned()).expect("an entry");
            assert_eq!(
                [entry.lacks_disk(&mounts), entry.surely_lacks_disk(&mounts)],
                expected,
                "{note} {mount}"
            );
        }
    }

    #[test]
    fn a_note_keeps_its_confirmations_and_the_bytes_of_its_points() {
        let pairs = b"/a\0/caf\xE9\0disk:/a\0/caf\xE9\0/b\0\0/c\0/srv\0";
        assert_eq!(encode(&parse(pairs)), [FIRST_LINE.as_bytes(), pairs].concat());
    }
}
