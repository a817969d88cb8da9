//! Prepares the list of removed devices of a restored node. It has those of the backup and those of the state that the
//! restore replaces, and makes the node learn the other removals from its rooms.

use std::path::Path;

use warren_base::store;
use warren_model::removed::{COPY_FILE, FILE, FILE_BYTES, RemovedDevices};

use super::{Result, shown, stage::Stage};
use crate::logs;

/// Writes the staged list and its copy. `dir` is the state directory.
pub(super) fn prepare(stage: &Stage, dir: &Path) -> Result<()> {
    let [file, copy] = [FILE, COPY_FILE].map(|name| stage.read_text(Path::new(name)).map(String::into_bytes));
    if file.as_deref().is_some_and(store::is_later_version) {
        return Ok(());
    }
    let mut list = RemovedDevices::from_files(file.as_deref(), copy.as_deref());
    let [file, copy] = [FILE, COPY_FILE].map(|name| store::read(&dir.join(name), FILE_BYTES).ok());
    if !list.add_all(&RemovedDevices::from_files(file.as_deref(), copy.as_deref())) {
        logs::warn!("'{}' has too many removed devices, so some are let in again", shown(&dir.join(FILE)));
    }
    list.begin_restore();
    for name in [FILE, COPY_FILE] {
        stage.write(Path::new(name), list.text().as_bytes())?;
    }
    Ok(())
}
