//! Backups: a node's key, state files and history as one stream of bytes. All functions block, and run in a process of their
//! own, so the node may be running or stopped.

mod contents;
mod format;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod limits;
mod names;
pub(crate) mod places;
mod restoring;
mod stage;
mod taking;

use std::{io, path::Path};

pub(crate) use self::{
    contents::Contents,
    format::is_backup_file,
    restoring::{Destination, examine, restore},
    taking::{Source, take},
};
use crate::base::files::exceptions::printable;

/// A failure is a sentence for the user.
type Result<T> = std::result::Result<T, String>;

/// Describes a failure of the file system.
pub(crate) fn cannot(verb: &str, path: &Path, why: io::Error) -> String {
    format!("cannot {verb} '{}': {why}", shown(path))
}

/// Peers choose the names of received files.
fn shown(path: &Path) -> String {
    printable(path.as_os_str().as_encoded_bytes())
}
