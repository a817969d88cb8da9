//! Decides how recent a node has to be for a command.
//!
//! After an upgrade, a node runs the old program until it restarts. It ignores JSON fields that it does not
//! know, so the check has to come before the command.

use crate::{
    app::frontend::json::Object,
    engine::api::{ClientTask, Command},
};

/// The commands that need no check, because they have no fields. They include all that stops a node.
const UNCHECKED: [&str; 8] = ["whoami", "status", "stats", "rooms", "peers", "nat", "reload", "quit"];

/// The release of a node, relative to this program.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Release {
    /// Clients only look at the node, and stop it.
    Unsupported,
    /// The node lacks some options. A command that has one requires [`Release::Current`].
    Previous,
    Current,
}

/// Whether a node's release has to be known before it gets this command.
pub(super) fn needs_check(command: &Object) -> bool {
    !command.command_name().is_some_and(|name| UNCHECKED.contains(&name))
}

/// Whether the previous release would get a command wrong. When it leaves a room, it deletes undelivered
/// messages and keeps the key. It also sends a photo's location, and lets a removed device keep its permissions.
pub(super) fn needs_current(command: &Command) -> bool {
    match command {
        Command::Leave(_) | Command::Forget(_) | Command::Remove { room: None, .. } | Command::Drain(_) => {
            true
        }
        Command::ClientTask(task) => matches!(task, ClientTask::Attach { is_original: false, .. }),
        _ => false,
    }
}
