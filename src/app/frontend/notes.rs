//! Builds the `notes` of a JSON answer: sentences about the side effects and limits of a command that changes
//! a private room's roster. All frontends show them unchanged.

use warren_engine::api::{
    DroppedCommands, Holder, IssuedInvitation, LeafAccess, OtherRoom, Removal, RemovalEffects, RosterAnswer,
    RosterChange,
};
use warren_model::{Nick, Role, invitation::terms::InvitationId};
use warren_private::{Device, OpenInvitation, Roster};

/// The note for an ephemeral invitation.
const EPHEMERAL: &str = "all holders of an ephemeral invitation are shut out when it expires or is closed";

/// Returns the notes for a new invitation.
pub(super) fn for_new_invitation(IssuedInvitation { role, terms, .. }: &IssuedInvitation) -> Vec<String> {
    let mut notes = Vec::new();
    if terms.is_ephemeral {
        notes.push(EPHEMERAL.into());
    }
    if terms.need_owner() {
        notes.push(format!("an owner has to be online to admit the new {}", role.word()));
    }
    notes
}

/// Names the invitations that stay open after a revocation. `roster` is the roster after the revocation.
pub(super) fn for_revocation(roster: &Roster) -> Vec<String> {
    let note = |open: &OpenInvitation| {
        format!("the {}'s invitation {1} stays open; 'warren revoke {1}' ends it", open.role.word(), open.id)
    };
    roster.invitations.iter().map(note).collect()
}

/// Describes what removing leaves has revoked, and what remains. `closed` is the invitation that the removal
/// has closed, if any, because whoever has the leaf's storage card can read it there.
pub(super) fn for_leaf_removal(closed: Option<InvitationId>, access: &LeafAccess) -> Vec<String> {
    let mut notes = Vec::new();
    if let Some(id) = closed {
        notes.push(format!(
            "closed the invitation {id}, which is stored on that leaf; further devices with it wait for 'warren approve'"
        ));
    }
    match access.dropped_commands {
        DroppedCommands::None => {}
        DroppedCommands::Counted(count) => {
            let noun = if count == 1 { "command" } else { "commands" };
            notes.push(format!("dropped {count} {noun} that the removed leaf had not acknowledged"));
        }
        DroppedCommands::Unknown => {
            notes.push("any unretained commands that waited for the removed leaf are dropped".into());
        }
    }
    notes.extend(leaf_access_notes("removed", access));
    notes
}

/// Describes what a leaf has lost with its `former` name, and what it keeps.
pub(super) fn for_leaf_renaming(former: &Nick, access: &LeafAccess) -> Vec<String> {
    let mut notes = Vec::new();
    if access.dropped_commands != DroppedCommands::None {
        notes.push(format!(
            "any commands that waited under 'to/{former}' are dropped, and the leaf gets a gap"
        ));
    }
    notes.extend(leaf_access_notes("renamed", access));
    notes
}

/// Describes the permissions that a leaf has lost, and those that remain. `change` is "removed" or "renamed".
fn leaf_access_notes(change: &str, access: &LeafAccess) -> Vec<String> {
    let mut notes = Vec::new();
    if !access.revoked.is_empty() {
        notes.push(format!("revoked these permissions of the {change} leaf: {}", access.revoked.join(", ")));
    }
    notes.extend(services_note(&access.services));
    for holder in &access.holders {
        notes.extend(holder.name.as_ref().map(contact_note));
        if !holder.configured.is_empty() {
            notes.push(format!(
                "{} keeps these permissions until you take them out of this node's options or configuration file: {}",
                holder.grantee,
                holder.configured.join(", ")
            ));
        }
    }
    notes.extend(access.rooms.iter().map(other_room_note));
    notes
}

/// Describes what removing a member has revoked, and what remains. `roster` is the roster after the removal.
pub(super) fn for_member_removal(roster: &Roster, effects: &RemovalEffects) -> Vec<String> {
    let room = &roster.room;
    let mut notes = Vec::new();
    if effects.closed_invitations.iter().any(|closed| closed.is_ephemeral) {
        notes.push(EPHEMERAL.into());
    }
    for (words, list) in [
        (format!("closed these invitations to {room}"), invitations(&effects.closed_invitations)),
        (
            "these invitations stay open, and 'warren revoke ID' ends one".into(),
            invitations(&roster.invitations),
        ),
        ("these permissions have ended with the name".into(), effects.ended_permissions.join(", ")),
    ] {
        if !list.is_empty() {
            notes.push(format!("{words}: {list}"));
        }
    }
    notes.append(&mut holder_notes(&effects.holders));
    notes.extend(effects.other_rooms.iter().map(other_room_note));
    notes
}

/// Lists all that a removal without a room has ended, and what remains.
pub(super) fn for_removal(removal: &Removal) -> Vec<String> {
    let mut notes = Vec::new();
    for (index, RosterAnswer { roster, change, .. }) in removal.rooms.iter().enumerate() {
        let room = &roster.room;
        // The text of a successful answer describes the first room.
        let is_described = index == 0 && removal.failure.is_none();
        if !is_described {
            notes.push(format!("removed from {room}"));
        }
        match change {
            RosterChange::Removed { companions, effects, .. } => {
                let mut others = roster.devices.clone();
                others.retain(|device| companions.contains(&device.peer));
                if !is_described && !others.is_empty() {
                    notes.push(format!("still in {room} by the same invitation: {}", labels(&others)));
                }
                notes.append(&mut for_member_removal(roster, effects));
            }
            RosterChange::Leaves { closed, access, .. } => {
                notes.append(&mut for_leaf_removal(*closed, access))
            }
            _ => {}
        }
    }
    notes.extend(removal.contacts.iter().map(|name| format!("removed the contact {name}")));
    if !removal.ended_permissions.is_empty() {
        notes.push(format!("these permissions have ended: {}", removal.ended_permissions.join(", ")));
    }
    for (count, verb, noun) in [
        (removal.connections, "closed", "open connection"),
        (removal.transfers, "cancelled", "file transfer"),
        (removal.forwards, "removed", "saved forward"),
        (removal.direct_messages, "dropped", "undelivered direct message"),
    ] {
        if count > 0 {
            notes.push(format!("{verb} {count} {noun}{}", if count == 1 { "" } else { "s" }));
        }
    }
    let until = if removal.is_temporary { "the node stops, or " } else { "" };
    for peer in &removal.shut_out {
        notes.push(format!(
            "it gets nothing from this node until {until}you pair with it, invite it, or run 'warren allow {peer} PERMISSION'"
        ));
    }
    if !removal.shut_out.is_empty() && !removal.read_rooms.is_empty() {
        notes.push("its new messages in rooms are not shown here".into());
    }
    // The message of a failure names what remains.
    if removal.failure.is_none() {
        notes.append(&mut holder_notes(&removal.holders));
        notes.extend(removal.other_rooms.iter().map(other_room_note));
    }
    notes
}

/// Describes the removed devices that are still contacts, or still have permissions.
fn holder_notes(holders: &[Holder]) -> Vec<String> {
    let mut notes = Vec::new();
    for holder in holders {
        notes.extend(holder.name.as_ref().map(contact_note));
        let permissions = [&holder.permissions[..], &holder.configured].concat().join(", ");
        if !permissions.is_empty() {
            notes.push(format!("{} keeps these permissions at this node: {permissions}", holder.grantee));
        }
    }
    notes
}

/// Returns the note for the services of running clients that a device may no longer use.
fn services_note(services: &[String]) -> Option<String> {
    (!services.is_empty()).then(|| {
        format!(
            "revoked its permission for these services: {}; take it out of their --from before you start them again",
            services.join(", ")
        )
    })
}

/// Returns the note for a contact.
fn contact_note(name: &Nick) -> String {
    format!("{name} stays a contact until 'warren contacts remove {name}'")
}

pub(super) fn other_room_note(OtherRoom { room, devices, has_permissions }: &OtherRoom) -> String {
    let permissions = if *has_permissions { ", whose members have permissions at this node" } else { "" };
    format!(
        "still in {room}{permissions}: {}; an owner ends that with 'warren remove --room {room} NAME'",
        labels(devices)
    )
}

/// Lists invitations, as in `3fa2c01b for bob, 77d0e5a9 for anybody`. Invitations for keepers are left out.
fn invitations(all: &[OpenInvitation]) -> String {
    let label = |open: &OpenInvitation| {
        format!(
            "{} for {}",
            open.id,
            warren_model::label::name(open.name.as_ref().map_or("anybody", |name| name.whole().as_str()))
        )
    };
    all.iter().filter(|open| open.role != Role::Keeper).map(label).collect::<Vec<_>>().join(", ")
}

fn labels(devices: &[Device]) -> String {
    devices.iter().map(Device::label).collect::<Vec<_>>().join(", ")
}
