//! The settings of a runner.

use std::path::PathBuf;

/// The settings that a node gives its runner.
#[derive(Default)]
pub struct RunnerSettings {
    /// Whether jobs may see everything that their user can.
    pub is_unconfined: bool,
    /// The node's files and folders, which a confined job must not reach.
    pub secrets: Vec<PathBuf>,
    /// The home directory of the node's user.
    pub home: Option<PathBuf>,
    /// The folders for received files. Like `home`, a job sees one only if `shared` names exactly that folder.
    pub inboxes: Vec<PathBuf>,
    /// The paths of `--share-with-jobs`.
    pub shared: Vec<PathBuf>,
    /// The directory of the history, whose disk a job must not fill.
    pub history: Option<PathBuf>,
}
