//! Decides which commands the web page and remote operators may give.
//!
//! An *operator* is a peer that may control this node from another machine, and the web page controls it from
//! a browser. Neither has the permissions that the node's user has on its machine.

use crate::{
    base::{features, model::Room},
    engine::{
        api::{Command, ContactCommand, FileCommand, Refusal, roster::RosterCommand},
        settings::{Grantee, contacts::Right},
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
        Command::Contact(ContactCommand::Allow(_, rights, _)) => rights.contains(&Right::Exec),
        Command::Contact(ContactCommand::Rename(..)) => holders.has_contact_names,
        Command::Pair(Some(request)) => {
            request.rights.contains(&Right::Exec)
                || has_exec(request.room.as_ref())
                || holders.has_contact_names
        }
        Command::Invite { room, .. } => has_exec(room.as_ref().or(default_room)),
        // This is a leaf's invitation, whose issuer becomes the contact `hub`.
        Command::Accept(invitation) => has_exec(Some(&invitation.room)) || holders.has_contact_names,
        // Whoever has a room's recovery code can become its owner.
        Command::Roster(room, command) => match command.get().map(|command| &**command) {
            Some(RosterCommand::MakeCode) => has_exec(room.as_ref().or(default_room)),
            Some(RosterCommand::Recover(_)) => !(holders.rooms)().is_empty(),
            _ => false,
        },
        _ => false,
    };
    grants_exec.then(|| {
        Refusal::Contact(
            "this could let a peer run programs on a board; do it on the node's machine, in a terminal"
                .into(),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::nick;

    #[test]
    fn a_page_cannot_rename_a_contact_if_a_name_has_the_permission_to_run_jobs() {
        let rename = Command::Contact(ContactCommand::Rename("eve".into(), nick("laptop")));
        for has_contact_names in [false, true] {
            let holders = ExecHolders { rooms: &Vec::new, has_contact_names };
            assert_eq!(exec_refusal(&rename, None, &holders).is_some(), has_contact_names);
        }
    }
}
