//! Decides which commands a node gets only if its release is recent enough.
//!
//! After an upgrade, a node runs the old program until it restarts. It ignores JSON fields that it does not
//! know, so the check has to come before the command.

use crate::app::frontend::json::Object;

/// The commands that need no check, because they have no fields. They include all that stops a node.
const UNCHECKED: [&str; 8] = ["whoami", "status", "stats", "rooms", "peers", "nat", "reload", "quit"];

/// Whether a node's release has to be known before it gets this command.
pub(super) fn needs_check(command: &Object) -> bool {
    !command.command_name().is_some_and(|name| UNCHECKED.contains(&name))
}
