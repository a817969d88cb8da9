//! Helps `warren up` to apply a changed configuration to a running node, and to decide if it needs a restart.

use tinyjson::JsonValue;
use warren_base::faults::Kind;
use warren_engine::settings::{Config, IdentitySource};
use warren_model::identity;

use super::super::{CtlError, client::ControlClient};
use crate::app::frontend::json::{Object, Reading};

/// The result of a reload.
pub(super) enum Reload {
    Unchanged,
    /// The node has applied changes to these options, separated by commas.
    Applied(String),
    NeedsRestart,
}

/// Asks the node to reload its configuration file.
pub(super) fn reload(client: &mut ControlClient) -> Result<Reload, CtlError> {
    let changes = match client.ask(&Object::command("reload")) {
        Ok(answer) => answer.value,
        Err(refusal @ CtlError::Refused(_)) => {
            // A node refuses for one of two reasons. If it has started without a file, it raises no fault,
            // and needs a restart. If it has raised a fault, it has rejected the file's contents, and might
            // fail to restart with that file.
            let status = client.ask(&Object::command("status"))?.value;
            return if has_fault(&status, "reload") { Err(refusal) } else { Ok(Reload::NeedsRestart) };
        }
        Err(e) => return Err(e),
    };
    Ok(match changes.texts("changed") {
        _ if !changes.list("restart").is_empty() => Reload::NeedsRestart,
        names if names.is_empty() => Reload::Unchanged,
        names => Reload::Applied(names.join(", ")),
    })
}

/// Returns whether a node's status has a fault of the kind `configuration` with this subject.
pub(super) fn has_fault(status: &JsonValue, subject: &str) -> bool {
    let is_match = |fault: &JsonValue| {
        fault.text("kind") == Kind::Configuration.word() && fault.text("subject") == subject
    };
    status.list("faults").iter().any(is_match)
}

/// Returns whether the node with this status has another key than the one that a configuration names.
pub(super) fn has_other_key(status: &JsonValue, config: &Config) -> bool {
    let (IdentitySource::File(path) | IdentitySource::State(path)) = &config.identity else { return false };
    !identity::load(path).is_ok_and(|key| key.public().to_peer_id().to_base58() == status.text("peerId"))
}
