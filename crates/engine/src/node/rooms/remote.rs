//! Decides which commands about rooms the web page and remote operators may give.
//!
//! Neither an operator nor the web page has the permissions that the node's user has on its machine.

use warren_model::{Permission, Role, Room, features, grantee::Grantee};

use super::RoomServices;
use crate::{
    api::{Command, ContactCommand, Origin, Refusal, Visit, roster::RosterCommand},
    node::parts::Parts,
};

const GRANTS_EXEC: &str =
    "this could let a peer run programs on a board; do it on the node's machine, in a terminal";

impl RoomServices {
    /// Returns why the web page or an operator must not give a command that concerns a room, or `None` if they may.
    pub(crate) fn client_refusal(
        &self,
        command: &Command,
        origin: Origin,
        node: &Parts<'_>,
    ) -> Option<Refusal> {
        // The guest could remove all other owners.
        if let Command::Invite { role: Some(Role::Owner), .. } = command {
            return Some(Refusal::LocalOnly);
        }
        if origin == Origin::Remote
            && let Some(refusal) = self.remote_refusal(command, node)
        {
            return Some(refusal);
        }
        if !features::EXEC.is_built {
            return None;
        }
        let may_let_in =
            matches!(command, Command::Contact(ContactCommand::Allow(..)) | Command::Pair(Some(_)));
        if may_let_in && node.contacts.withholds_exec(node.config, &self.rooms) {
            return Some(Refusal::Contact(GRANTS_EXEC.into()));
        }
        self.exec_refusal(command, node)
    }

    /// Returns why the page or an operator must not give a command, or `None` if they may.
    ///
    /// They must not invite to a room whose members have permissions here, because the guest would get those.
    /// Nor may they enter such a room: its permissions are suspended while this node is outside.
    pub(super) fn remote_refusal(&self, command: &Command, node: &Parts<'_>) -> Option<Refusal> {
        let membership = self.rooms.membership();
        let is_left =
            |room: &Room| membership.knows_private_room(room) && !membership.room_names().contains(room);
        let room = match command {
            // Such a build has no feature, such as tunnels or file transfers, that connects to single peers.
            _ if !features::HAS_LEASES => return None,
            Command::Invite { room, .. } => room.as_ref().or(membership.room_names().first())?.clone(),
            // The name in an invitation does not count if this node knows the room under another.
            Command::Accept(invitation) => {
                let secret = invitation.secret.as_ref();
                let known = secret.and_then(|secret| membership.private().name_by_id(&secret.room));
                known.unwrap_or_else(|| invitation.room.clone())
            }
            Command::Join(room) | Command::Visit(Visit { room, .. }) if is_left(room) => room.clone(),
            _ => return None,
        };
        let enters = is_left(&room) || matches!(command, Command::Accept(_));
        let resumes_permissions = enters && self.has_paused_permissions(&room, node);
        (resumes_permissions || node.has_permissions(&Grantee::Room(room.clone())))
            .then_some(Refusal::GrantsPermissions(room))
    }

    /// Whether a permission that was given to a name in a room's roster is suspended at present.
    fn has_paused_permissions(&self, room: &Room, node: &Parts<'_>) -> bool {
        let paused = node.contacts.stored().list().permissions.iter().filter(|grant| grant.is_paused);
        let mut namings = paused.flat_map(|grant| &grant.namings);
        namings
            .any(|naming| self.rooms.membership().private().name_by_id(&naming.room).as_ref() == Some(room))
    }
}

/// The grantees of the permission `exec` through which a further peer could get it.
pub(super) struct ExecHolders<'a> {
    /// Lists the rooms whose members may run jobs. Few commands need that.
    pub(super) rooms: &'a dyn Fn() -> Vec<Room>,
    /// Whether the configuration grants the permission to a contact by its name.
    pub(super) has_contact_names: bool,
}

/// Returns why an operator, or a page even if it may pair and grant permissions, must not give a command.
///
/// The permission `exec` is a shell on the node's machine, so no page may grant it. Nor may a page make a peer
/// a member of a room that has the permission, or give a peer a contact's name that has it.
pub(super) fn exec_refusal(
    command: &Command,
    default_room: Option<&Room>,
    holders: &ExecHolders<'_>,
) -> Option<Refusal> {
    let has_exec = |room: Option<&Room>| room.is_some_and(|room| (holders.rooms)().contains(room));
    let grants_exec = match command {
        Command::Contact(ContactCommand::Allow(_, permissions, _)) => permissions.contains(&Permission::Exec),
        Command::Contact(ContactCommand::Rename(..)) => holders.has_contact_names,
        Command::Pair(Some(request)) => {
            request.permissions.contains(&Permission::Exec)
                || has_exec(request.room.as_ref())
                || holders.has_contact_names
        }
        Command::Invite { room, .. } => has_exec(room.as_ref().or(default_room)),
        // This is a leaf's invitation, whose issuer becomes the contact `hub`.
        Command::Accept(invitation) => has_exec(Some(&invitation.room)) || holders.has_contact_names,
        // Whoever has a room's recovery code can become its owner.
        Command::Roster(room, command) => match command.get().map(|command| &**command) {
            Some(RosterCommand::MakeCode(_)) if room.is_some() => has_exec(room.as_ref()),
            Some(RosterCommand::MakeCode(_) | RosterCommand::Recover(_)) => !(holders.rooms)().is_empty(),
            _ => false,
        },
        _ => false,
    };
    grants_exec.then(|| Refusal::Contact(GRANTS_EXEC.into()))
}

#[cfg(test)]
mod tests {
    use warren_model::testing::nick;

    use super::*;

    #[test]
    fn a_page_cannot_rename_a_contact_if_a_name_has_the_permission_to_run_jobs() {
        let rename = Command::Contact(ContactCommand::Rename("eve".into(), nick("laptop")));
        for has_contact_names in [false, true] {
            let holders = ExecHolders { rooms: &Vec::new, has_contact_names };
            assert_eq!(exec_refusal(&rename, None, &holders).is_some(), has_contact_names);
        }
    }
}
