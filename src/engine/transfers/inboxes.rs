//! Whether the directories for received files can be used. All of this blocks, so it runs on threads.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use crate::base::{
    faults::{FaultList, Kind, faults},
    mutex::Mutex,
    store::{self, MountNote, Watch},
};

/// A clone has the same note.
#[derive(Clone)]
pub(super) struct Inboxes {
    note: Arc<Mutex<MountNote>>,
    faults: FaultList,
}

impl Inboxes {
    /// `note`: the file that says where their disks are mounted.
    pub(super) fn new(note: Option<PathBuf>, faults: &FaultList) -> Self {
        Inboxes { note: Arc::new(Mutex::new(MountNote::read(note))), faults: faults.clone() }
    }

    /// Fails if a directory is empty or missing because its disk is. That is a fault until the disk is back.
    pub(super) fn check_disk(&self, dir: &Path) -> io::Result<()> {
        self.find_disk(dir).inspect_err(|e| {
            let message = format!("no files can be received in '{}': {e}", dir.display());
            let inboxes = self.clone();
            let owned = dir.to_owned();
            let is_missing = move || inboxes.find_disk(&owned).is_err();
            faults!(self.faults, Kind::Unavailable).shown(true).begin_while(
                &subject(dir),
                message,
                is_missing,
            );
        })
    }

    /// Ends the fault of a directory that no rule names any more. Does not block.
    pub(super) fn forget(&self, dir: &Path) {
        faults!(self.faults, Kind::Unavailable).end(&subject(dir));
    }

    fn find_disk(&self, dir: &Path) -> io::Result<()> {
        let has_files = fs::read_dir(dir).is_ok_and(|mut files| files.next().is_some());
        let mut note = self.note.lock();
        if !has_files && let Some(point) = note.surely_missing_disk(dir)? {
            return Err(io::Error::other(format!(
                "its disk is missing; mount that at '{}', or put any file into the directory to do without",
                point.display()
            )));
        }
        note.update(dir, &self.faults);
        Ok(())
    }

    /// Fails unless files can be received in a directory. One that is missing is not made yet: its disk may be mounted later.
    pub(super) fn check(&self, dir: &Path) -> io::Result<()> {
        let _watch = Watch::new(dir, faults!(self.faults, Kind::Unavailable));
        self.check_disk(dir)?;
        let nearest = dir.ancestors().find(|dir| store::exists(dir)).unwrap_or(Path::new("/"));
        let probe = nearest.join(format!(".warren-{}", fastrand::u64(..)));
        fs::create_dir(&probe).and_then(|()| fs::remove_dir(&probe)).map_err(|e| {
            io::Error::other(format!(
                "{e}; let the node's user write there (under systemd also by ReadWritePaths=), or name another directory"
            ))
        })
    }
}

/// The subject of the fault for a missing disk. The directory alone is that of a disk that hangs.
fn subject(dir: &Path) -> String {
    format!("disk of {}", dir.display())
}
