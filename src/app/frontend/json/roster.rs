//! Encodes the roster of a private room as JSON: its devices, which include leaves, and its open invitations.

use libp2p::PeerId;
use warren_engine::api::{
    IssuedInvitation, LeafAccess, LeafDevice, LeafState, OtherRoom, Removal, RosterAnswer, RosterChange,
};
use warren_model::{
    Role,
    event::{IfPrivate, OwnersChanged},
    features, label,
    roster_name::RosterName,
};
use warren_private::{Device, OpenInvitation};

use super::{Object, hex, value::string};
use crate::app::frontend::notes;

/// Adds the answer to a roster command. A removal or a change to leaves returns only what it affected; any
/// other command returns the whole roster.
pub(super) fn answer(ok: Object, answer: &IfPrivate<RosterAnswer>) -> Object {
    // `fleet` has the room's leaves and the invitations for leaves. `change` is the effect of the command.
    let Some(answer) = answer.get() else { return ok };
    let RosterAnswer { roster, fleet, change } = &**answer;
    let leaves = |is_selected: &dyn Fn(&LeafDevice) -> bool| -> Vec<String> {
        fleet.leaves.iter().filter(|one| features::LEAVES.is_built && is_selected(one)).map(leaf).collect()
    };
    let ok = match change {
        RosterChange::Leaves { .. } | RosterChange::LeafRenamed { .. } if !features::LEAVES.is_built => {
            return ok;
        }
        RosterChange::Leaves { closed, access, .. } => {
            let ok = with_notes(removed_devices(ok, answer), &notes::for_leaf_removal(*closed, access));
            return other_rooms(leaf_access(ok, access), &access.rooms);
        }
        RosterChange::LeafRenamed { peer, former, access } => {
            let ok = ok.show("room", &roster.room).show("peerId", peer);
            return leaf_access(with_notes(ok, &notes::for_leaf_renaming(former, access)), access)
                .array("renamed", leaves(&|one| one.peer == *peer).into_iter());
        }
        RosterChange::RevokedAll => {
            let leaf_invitations = fleet.invitations.iter().map(|one| invitation_as("leaf", one));
            return with_notes(ok.show("room", &roster.room), &notes::for_revocation(roster))
                .array("invitations", roster.invitations.iter().map(invitation).chain(leaf_invitations));
        }
        RosterChange::None => ok,
        RosterChange::Revoked(id) => ok.show("invitationId", id),
        // The devices that a recovery would remove and keep.
        RosterChange::Planned { remove, keep, is_old_code } => {
            peers(peers(ok, "remove", remove), "keep", keep).flag_if("oldCode", *is_old_code)
        }
        RosterChange::Code { code, failure } => ok.show("code", code).maybe("notStored", failure.as_ref()),
        RosterChange::Removed { has_permissions, effects, .. } => {
            let ok = with_notes(removed_devices(ok, answer), &notes::for_member_removal(roster, effects))
                .array("endedRights", effects.ended_permissions.iter().map(|permission| string(permission)))
                .flag_if("hasRights", *has_permissions);
            return other_rooms(ok, &effects.other_rooms);
        }
    };
    let devices_and_leaves = |is_removed, state| {
        roster
            .devices
            .iter()
            .filter(move |one| one.is_removed == is_removed)
            .map(device)
            .chain(leaves(&|one| one.state == state))
    };
    let leaf_invitations = fleet.invitations.iter().map(|one| invitation_as("leaf", one));
    ok.show("room", &roster.room)
        .array("devices", devices_and_leaves(false, LeafState::Enrolled))
        .array("removed", devices_and_leaves(true, LeafState::Removed))
        .array("waiting", leaves(&|one| one.state == LeafState::Waiting).into_iter())
        .array("invitations", roster.invitations.iter().map(invitation).chain(leaf_invitations))
        .flag("hasRecoveryCode", roster.has_recovery_code)
        .flag_if("recoveryCodeWaits", roster.has_waiting_code)
        .maybe("recoveryKey", roster.recovery_key.as_ref().map(|reader| hex(&reader.key)).as_ref())
        .flag_if("recoveryKeyUnverified", roster.recovery_key.as_ref().is_some_and(|key| !key.is_verified))
        .maybe("trouble", roster.trouble.as_ref())
}

/// Adds the answer to a removal without a room. The fields about one room describe the first of `rooms`.
pub(super) fn removal(head: Object, removal: &Removal) -> Object {
    let object = match removal.rooms.first() {
        Some(first) => removed_devices(head, first),
        None => {
            let label = match &removal.name {
                Some(name) => label::device(&removal.peer, name.as_str(), ""),
                None => removal.peer.to_string(),
            };
            head.show("peerId", &removal.peer).text("label", &label)
        }
    };
    let has_permissions =
        removal.holders.iter().any(|holder| !holder.permissions.is_empty() || !holder.configured.is_empty());
    let mut object = peers(with_notes(object, &notes::for_removal(removal)), "shutOut", &removal.shut_out);
    if features::PRIVATE.is_built && !removal.read_rooms.is_empty() {
        let rooms = removal.read_rooms.iter().map(|(room, owners)| {
            devices(Object::new().show("room", room), "owners", owners, &|_| true).line()
        });
        object = object.array("stillReads", rooms);
    }
    other_rooms(object, &removal.other_rooms)
        .array("rooms", removal.rooms.iter().map(|answer| string(answer.roster.room.as_str())))
        .array("contacts", removal.contacts.iter().map(|name| string(name.as_str())))
        .array("endedRights", removal.ended_permissions.iter().map(|permission| string(permission)))
        .number("closedConnections", removal.connections)
        .number("cancelledTransfers", removal.transfers)
        .flag_if("hasRights", has_permissions)
}

/// Adds the members or leaves that a command has removed from a room, and the other changes to that room.
fn removed_devices(ok: Object, RosterAnswer { roster, fleet, change }: &RosterAnswer) -> Object {
    let ok = ok.show("room", &roster.room);
    match change {
        RosterChange::Leaves { approved, removed, closed, access } if features::LEAVES.is_built => ok
            .maybe("peerId", approved.as_ref().or(removed.first()))
            .maybe("invitationId", closed.as_ref())
            .maybe_number("droppedCommands", access.dropped_commands.count().map(f64::from))
            .array("approved", fleet.leaves.iter().filter(|one| Some(one.peer) == *approved).map(leaf))
            .array("removed", fleet.leaves.iter().filter(|one| removed.contains(&one.peer)).map(leaf)),
        // `companions` are the members that joined by the same invitations as the removed devices.
        RosterChange::Removed { devices: removed, companions, effects, .. } => {
            let ok = ok
                .array("closedInvitations", effects.closed_invitations.iter().map(invitation))
                .maybe("peerId", removed.first().map(|first| &first.peer));
            let ok = devices(peers(ok, "others", companions), "removed", removed, &|_| true);
            let ok = devices(ok, "companions", &roster.devices, &|one| companions.contains(&one.peer));
            // The remaining owners are listed only if an owner was among the removed devices.
            let has_removed_owner = removed.iter().any(|device| device.role == Role::Owner);
            devices(ok, "owners", &roster.devices, &|one| {
                has_removed_owner && one.role == Role::Owner && !one.is_removed
            })
        }
        _ => ok,
    }
}

fn other_rooms(ok: Object, rooms: &[OtherRoom]) -> Object {
    ok.array("otherRooms", rooms.iter().map(|other| string(other.room.as_str())))
}

pub(super) fn owners_changed(changed: &IfPrivate<OwnersChanged>) -> String {
    let Some(changed) = changed.get() else { return String::new() };
    let event = Object::event("owners_changed").show("room", &changed.room);
    peers(peers(event, "added", &changed.added), "removed", &changed.removed)
        .flag("recovered", changed.is_recovery)
        .text("message", &changed.message)
        .line()
}

/// Adds the ID of a newly issued invitation, and the notes on it.
pub(super) fn issue(ok: Object, issue: Option<&IfPrivate<IssuedInvitation>>) -> Object {
    let Some(issue) = issue.and_then(|issue| issue.get()) else { return ok };
    with_notes(
        ok.show("invitationId", &issue.id).flag_if("once", issue.terms.is_once),
        &notes::for_new_invitation(issue),
    )
}

/// Adds an array of peer IDs as the field `name`.
fn peers(object: Object, name: &str, peers: &[PeerId]) -> Object {
    object.array(name, peers.iter().map(|peer| string(&peer.to_base58())))
}

/// Adds the permissions that a leaf has lost, and whether it keeps any from the configuration.
fn leaf_access(ok: Object, access: &LeafAccess) -> Object {
    ok.array("endedRights", access.revoked.iter().map(|permission| string(permission)))
        .flag_if("hasRights", access.holders.iter().any(|holder| !holder.configured.is_empty()))
}

fn with_notes(ok: Object, notes: &[String]) -> Object {
    if notes.is_empty() { ok } else { ok.array("notes", notes.iter().map(|note| string(note))) }
}

/// Adds the devices for which `is_selected` is true as the array `name`.
fn devices(object: Object, name: &str, all: &[Device], is_selected: &dyn Fn(&Device) -> bool) -> Object {
    object.array(name, all.iter().filter(|one| is_selected(one)).map(device))
}

fn device(device: &Device) -> String {
    entry(device.name.as_ref(), device.role.word(), "lastSeenMs", device.last_seen)
        .show("peerId", &device.peer)
        .maybe("nick", device.nick.as_ref())
        .flag_if("local", device.is_local)
        .flag_if("online", device.is_online)
        .flag_if("ephemeral", device.is_ephemeral)
        .maybe("version", device.version.as_ref())
        .maybe_number("backlog", device.backlog.map(|lines| lines as f64))
        .line()
}

fn leaf(leaf: &LeafDevice) -> String {
    let object = entry(None, "leaf", "lastSeenMs", (leaf.last_seen > 0).then_some(leaf.last_seen))
        .text("name", &format!("{}/{}", leaf.group, leaf.name))
        .show("person", &leaf.group)
        .show("peerId", &leaf.peer)
        .show("nick", &leaf.name)
        .flag_if("online", leaf.is_online)
        .flag_if("waiting", leaf.state == LeafState::Waiting)
        .maybe("reason", leaf.reason.as_ref())
        .text("version", &leaf.version)
        .maybe_number("backlog", (leaf.state == LeafState::Enrolled).then_some(leaf.backlog as f64))
        .flag_if("awaitsCommands", leaf.awaits_commands);
    match leaf.has_value {
        Some(has_value) => object.flag("hasValue", has_value).line(),
        None => object.line(),
    }
}

fn invitation(invitation: &OpenInvitation) -> String {
    invitation_as(invitation.role.word(), invitation)
}

fn invitation_as(role: &str, invitation: &OpenInvitation) -> String {
    entry(invitation.name.as_ref(), role, "expiresMs", invitation.expires)
        .show("invitationId", &invitation.id)
        .flag_if("once", invitation.is_once)
        .flag_if("ephemeral", invitation.is_ephemeral)
        .line()
}

/// Starts an object with the fields that devices and invitations share. `time_field` is the name of the JSON
/// field that gets the value of `seconds`, converted to milliseconds.
fn entry(name: Option<&RosterName>, role: &str, time_field: &str, seconds: Option<u32>) -> Object {
    Object::new()
        .maybe("name", name.map(RosterName::whole))
        .maybe("person", name.map(RosterName::person))
        .text("role", role)
        .maybe_number(time_field, seconds.map(|seconds| f64::from(seconds) * 1000.0))
}
