//! Opens the database, at the start and after each failure that has closed it.

use std::{
    io,
    path::{Path, PathBuf},
};

use crate::{
    base::{
        faults::FaultList,
        model::{DiskKeep, Room, Timestamp},
    },
    engine::rooms::history::{
        database::Database,
        record::{Import, Opened},
    },
};

pub(crate) struct Opener {
    pub(super) dir: PathBuf,
    pub(super) keep: DiskKeep,
    pub(super) faults: FaultList,
}

impl Opener {
    pub(crate) fn new(dir: &Path, keep: DiskKeep, faults: &FaultList) -> Self {
        Opener { dir: dir.into(), keep, faults: faults.clone() }
    }

    /// See [`Database::open`].
    pub(crate) fn open(
        &mut self,
        now: Timestamp,
        describe: &mut dyn FnMut(&Room, &[u8]) -> Import,
    ) -> io::Result<(Database, Opened)> {
        Database::open(&self.dir, self.keep, now, describe, &self.faults)
    }
}
