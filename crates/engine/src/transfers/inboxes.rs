//! Checks whether the directories for received files (inboxes) can be used.
//!
//! An inbox may be on a disk that is not mounted. To recognise that, the node records where each inbox's disk
//! was mounted. The checks block, so they run on threads.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use warren_base::{
    faults::{FaultList, Kind, faults},
    mutex::Mutex,
    store::{self, MountNote, Watch},
};

/// The checks for inboxes. Clones share the record of mount points.
#[derive(Clone)]
pub(super) struct Inboxes {
    /// The record of where each inbox's disk was last mounted.
    mount_points: Arc<Mutex<MountNote>>,
    faults: FaultList,
}

impl Inboxes {
    /// `path` names the file that records where the inboxes' disks are mounted.
    pub(super) fn new(path: Option<PathBuf>, faults: &FaultList) -> Self {
        Inboxes { mount_points: Arc::new(Mutex::new(MountNote::read(path))), faults: faults.clone() }
    }

    /// Fails if a directory is empty or missing because its disk is not mounted. That raises a fault until
    /// the disk is back.
    pub(super) fn check_disk(&self, dir: &Path) -> io::Result<()> {
        self.find_disk(dir).inspect_err(|e| {
            let message = format!("no files can be received in '{}': {e}", dir.display());
            let inboxes = self.clone();
            let owned = dir.to_owned();
            let is_missing = move || inboxes.find_disk(&owned).is_err();
            // The fault lasts while `is_missing` returns true. `shown(true)` logs it as information, not as a
            // warning.
            faults!(self.faults, Kind::Unavailable).shown_in_chat(true).begin_while(
                &fault_subject(dir),
                message,
                is_missing,
            );
        })
    }

    /// Clears the fault of a directory that no rule for incoming files uses any more. This does not block.
    pub(super) fn forget(&self, dir: &Path) {
        faults!(self.faults, Kind::Unavailable).end(&fault_subject(dir));
    }

    /// Fails if a directory's disk is missing, and otherwise records its mount point.
    fn find_disk(&self, dir: &Path) -> io::Result<()> {
        let has_files = fs::read_dir(dir).is_ok_and(|mut files| files.next().is_some());
        let mut mount_points = self.mount_points.lock();
        if !has_files && let Some(point) = mount_points.surely_missing_disk(dir)? {
            return Err(io::Error::other(format!(
                "its disk is missing; mount that at '{}', or put any file into the directory to do without",
                point.display()
            )));
        }
        mount_points.update(dir, &self.faults);
        Ok(())
    }

    /// Fails unless files can be received in a directory. A missing directory is not created yet, because its
    /// disk may be mounted later.
    pub(super) fn check(&self, dir: &Path) -> io::Result<()> {
        // While this guard lives, a disk that hangs raises a fault.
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

/// Returns the subject of the fault for a missing disk. The path alone cannot serve, because it is already
/// the subject of the fault for a disk that hangs.
fn fault_subject(dir: &Path) -> String {
    format!("disk of {}", dir.display())
}
