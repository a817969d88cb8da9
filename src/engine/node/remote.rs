//! What the web page and operators may do. They do not have the rights of the node's user on its machine.

use super::Node;
use crate::{
    base::features,
    engine::{
        api::{Command, FileCommand, Refusal},
        settings::Grantee,
    },
};

impl Node {
    /// Why the page or an operator must not give this command. An invitation to a room whose members have rights would grant
    /// them, and so would another room under that name.
    pub(super) fn refuse_remote(&self, command: &Command) -> Option<Refusal> {
        let room = match command {
            Command::File(FileCommand::Send { .. }, _) if features::HAS_LEASES => {
                return Some(Refusal::File(
                    "the page and operators cannot name a path on the node's machine; use send_copy".into(),
                ));
            }
            _ if !command.is_open() => return Some(Refusal::LocalOnly),
            _ if !features::HAS_LEASES => return None,
            Command::Invite { room, .. } => room.as_ref().or(self.rooms.membership().order().first())?,
            Command::Accept(invitation) => &invitation.room,
            _ => return None,
        };
        self.has_rights(&Grantee::Room(room.clone())).then(|| Refusal::GrantsRights(room.clone()))
    }

    pub(super) fn has_rights(&self, grantee: &Grantee) -> bool {
        self.tunnels.get().is_some_and(|tunnels| tunnels.names(grantee))
            || self.reloads.config().file_rules.iter().any(|rule| rule.from == *grantee)
            || self.paired.names(grantee)
    }
}
