//! What the web page and operators may do. They do not have the rights of the node's user on its machine.

use super::Node;
use crate::{
    api::current::{Command, FileCommand, MailCommand, Refusal},
    config::current::Grantee,
    features,
};

impl Node {
    /// Why the page or an operator must not give this command. An invitation to a room whose members have rights would grant
    /// them, and so would another room under that name.
    pub(super) fn refuse_remote(&self, command: &Command) -> Option<Refusal> {
        let room = match command {
            Command::File(FileCommand::Send { .. }) if features::HAS_LEASES => {
                return Some(Refusal::File(
                    "the page and operators cannot name a path on the node's machine; use send_copy".into(),
                ));
            }
            _ if !is_open(command) => return Some(Refusal::LocalOnly),
            _ if !features::HAS_LEASES => return None,
            Command::Invite { room, .. } => room.as_ref().or(self.rooms.order().first())?,
            Command::Accept(invitation) => &invitation.room,
            _ => return None,
        };
        let members = Grantee::Room(room.clone());
        let has_rights = self.tunnels.names(&members)
            || self.reloads.now.file_rules.iter().any(|rule| rule.from == members);
        has_rights.then(|| Refusal::GrantsRights(room.clone()))
    }
}

/// The allow list. A command that is not in it is for the node's own machine alone.
fn is_open(command: &Command) -> bool {
    matches!(
        command,
        Command::Send { .. }
            | Command::Join(_)
            | Command::Accept(_)
            | Command::Invite { .. }
            | Command::Revoke { .. }
            | Command::Remove { .. }
            | Command::Leave(_)
            | Command::Visit(_)
            | Command::Listen { .. }
            | Command::Disconnected
            | Command::Connect(_)
            | Command::Disconnect(_)
            | Command::Mute(_)
            | Command::Unmute(_)
            | Command::Muted
            | Command::Mail(MailCommand::Send(..) | MailCommand::Typing(_) | MailCommand::Inbox { .. })
            | Command::File(
                FileCommand::SendCopy { .. }
                    | FileCommand::Upload(..)
                    | FileCommand::Accept(_)
                    | FileCommand::Cancel(_)
                    | FileCommand::List
            )
            | Command::Nick(_)
            | Command::Peers
            | Command::Rooms
            | Command::History { .. }
            | Command::Follow { .. }
            | Command::Confirm { .. }
            | Command::WhoAmI
            | Command::Stats
            | Command::Status
            | Command::Nat
            | Command::Reload
            | Command::Quit
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{api::current::TunnelCommand, model::PeerName};

    #[test]
    fn what_the_list_does_not_name_is_closed() {
        let peer = || PeerName::Id(libp2p::PeerId::random());
        assert!(!is_open(&Command::File(FileCommand::Send { peer: peer(), path: "/etc/shadow".into() })));
        assert!(!is_open(&Command::Tunnel(TunnelCommand::Resolve(peer()))));
        assert!(is_open(&Command::Mute(peer())) && is_open(&Command::File(FileCommand::List)));
    }
}
