//! The settings of a node's private rooms.

use std::path::Path;

use warren_base::faults::FaultList;

/// The settings from which [`PrivateRooms`](crate::PrivateRooms) is created.
pub struct PrivateSettings<'a> {
    /// Whether the node sends bare text instead of envelopes, and so has no private rooms.
    pub is_plain: bool,
    /// The file of this user's private rooms. A node reads it even if another node owns it.
    pub file: Option<&'a Path>,
    /// Whether this node has the identity that the file belongs to, and so may write it.
    pub owns_file: bool,
    /// The file of the node's key, if the key is meant to be in the state directory. If that file cannot be
    /// opened, changes to private rooms cannot be stored, and the error names the file.
    pub state_key: Option<&'a Path>,
    /// The list in which the node reports its current problems.
    pub faults: FaultList,
}

#[cfg(test)]
impl PrivateSettings<'_> {
    /// Returns the settings of a node without files.
    pub fn in_memory() -> Self {
        let faults = warren_model::redaction::fault_list();
        PrivateSettings { is_plain: false, file: None, owns_file: false, state_key: None, faults }
    }
}
