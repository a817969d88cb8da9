//! Writes a node's key, state files and history as one stream of bytes, and restores them from such a stream.
//!
//! The commands `warren backup` and `warren restore` call this module in a process of their own, so the node
//! may be running during a backup. All functions block. `taking` and `restoring` do the work, and `format`
//! defines the stream.

mod configuration;
mod contents;
mod format;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod locating;
mod names;
pub(crate) mod places;
mod removals;
mod restoring;
mod room_names;
mod stage;
mod taking;

use std::{io, path::Path};

pub use self::{
    contents::Contents,
    locating::{has_state, key_of, state_of_key},
    names::{CONFIGURATION, MQTT_MARK},
    places::{OptionFiles, note},
    restoring::{Destination, examine, restore},
    taking::{Source, take},
};
use crate::files::exceptions::printable;

/// The error is a message that is shown to the user as it is.
type Result<T> = std::result::Result<T, String>;

/// Formats the message for a failed file system operation.
pub fn cannot(verb: &str, path: &Path, why: io::Error) -> String {
    format!("cannot {verb} '{}': {why}", shown(path))
}

/// Returns a printable form of a path. The path cannot be trusted, because peers choose the names of received
/// files.
fn shown(path: &Path) -> String {
    printable(path.as_os_str().as_encoded_bytes())
}
