//! Whether the directories for received files can be used. All of this blocks, so it runs on threads.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use crate::base::{
    faults::FaultList,
    mutex::Mutex,
    store::{self, MountNote},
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

    /// Fails if a directory is empty or missing because its disk is.
    pub(super) fn check_disk(&self, dir: &Path) -> io::Result<()> {
        let has_files = fs::read_dir(dir).is_ok_and(|mut files| files.next().is_some());
        let mut note = self.note.lock();
        if !has_files && let Some(point) = note.missing_disk(dir)? {
            return Err(io::Error::other(format!(
                "its disk is missing; mount that at '{point}', or put any file into the directory to do without"
            )));
        }
        note.update(dir, &self.faults);
        Ok(())
    }

    /// Fails unless files can be received in a directory. One that is missing is not made yet: its disk may be mounted later.
    pub(super) fn check(&self, dir: &Path) -> io::Result<()> {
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
