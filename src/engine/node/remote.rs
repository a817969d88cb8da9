//! Decides which commands the web page and remote operators may give.
//!
//! An *operator* is a peer that may control this node from another machine, and the web page controls it from
//! a browser. Neither has the permissions that the node's user has on its machine.

use crate::{
    base::{features, model::Room},
    engine::{
        api::{Command, FileCommand, Refusal},
        settings::Grantee,
    },
};

/// Returns why the page or an operator must not give a command, or `None` if they may.
///
/// They must not invite to a room whose members have permissions here, because the guest would get those. Nor
/// may they accept an invitation under the name of such a room. `default_room` is the room of a command that
/// names none.
pub(super) fn refusal(
    command: &Command,
    default_room: Option<&Room>,
    has_rights: &dyn Fn(&Grantee) -> bool,
) -> Option<Refusal> {
    let room = match command {
        Command::File(FileCommand::Send { .. }, _) if features::HAS_LEASES => {
            return Some(Refusal::File(
                "the page and operators cannot name a path on the node's machine; use send_copy".into(),
            ));
        }
        // Most commands are either always allowed remotely, or never. Only those below depend on the room.
        _ if !command.is_allowed_remotely() => return Some(Refusal::LocalOnly),
        // Such a build has no feature, such as tunnels or file transfers, that connects to single peers.
        _ if !features::HAS_LEASES => return None,
        Command::Invite { room, .. } => room.as_ref().or(default_room)?,
        Command::Accept(invitation) => &invitation.room,
        _ => return None,
    };
    has_rights(&Grantee::Room(room.clone())).then(|| Refusal::GrantsRights(room.clone()))
}
