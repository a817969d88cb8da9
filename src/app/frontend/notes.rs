//! The `notes` of an answer: sentences on the side effects and limits of a command, which all frontends show alike. Pure.

use super::text;
use crate::{
    base::model::{Role, invitation::terms::InvitationId},
    engine::api::roster::{Device, Issue, OpenInvitation, OtherRoom, RemovalEffects, Roster},
};

const EPHEMERAL: &str = "all holders of an ephemeral invitation are shut out when it expires or is closed";

/// Who cannot honour the terms of a new invitation.
pub(super) fn of_issue(Issue { role, terms, older_owners, .. }: &Issue) -> Vec<String> {
    let mut notes = Vec::new();
    for (applies, effect) in [
        (terms.is_once, "may admit more than one device by this invitation"),
        (terms.is_ephemeral, "makes lasting members of the holders of this invitation"),
        (terms.are_long(), "shortens this invitation to 7 days"),
    ] {
        if applies && !older_owners.is_empty() {
            notes.push(format!(
                "an owner with warren 0.4 or older {effect}; upgrade these, which were not seen with a newer one: {}",
                labels(older_owners)
            ));
        }
    }
    if terms.are_long() && !terms.is_leaf {
        notes
            .push("a guest with warren 0.4 or older can use this invitation only in its first 7 days".into());
    }
    if terms.is_ephemeral {
        notes.push(EPHEMERAL.into());
    }
    if terms.is_once && *role == Role::Owner {
        notes.push(
            "until it is used, each holder of this invitation gets the owners' key, and can admit itself"
                .into(),
        );
    }
    notes
}

/// What it means that the removal of a leaf has closed its invitation.
pub(super) fn of_closed(id: InvitationId) -> String {
    format!(
        "closed the invitation {id}, which the leaf's card has; further boards with it wait for 'warren approve'"
    )
}

/// What a removal has ended, and what remains. `roster`: the one after the removal.
pub(super) fn of_removal(roster: &Roster, effects: &RemovalEffects) -> Vec<String> {
    let (room, mut notes) = (&roster.room, Vec::new());
    if effects.closed_invitations.iter().any(|closed| closed.is_ephemeral) {
        notes.push(EPHEMERAL.into());
    }
    for (words, list) in [
        (format!("closed these invitations to {room}"), invitations(&effects.closed_invitations)),
        (
            "these invitations stay open, and 'warren revoke ID' ends one".into(),
            invitations(&roster.invitations),
        ),
        ("these rights have ended with the name".into(), effects.ended_rights.join(", ")),
    ] {
        if !list.is_empty() {
            notes.push(format!("{words}: {list}"));
        }
    }
    for holder in &effects.holders {
        if let Some(name) = &holder.name {
            notes.push(format!("{name} stays a contact until 'warren contacts remove {name}'"));
        }
        let rights = [&holder.rights[..], &holder.configured].concat().join(", ");
        if !rights.is_empty() {
            notes.push(format!("{} keeps these rights at this node: {rights}", holder.grantee));
        }
    }
    for OtherRoom { room, devices, has_rights } in &effects.other_rooms {
        let rights = if *has_rights { ", whose members have rights at this node" } else { "" };
        notes.push(format!(
            "still in {room}{rights}: {}; an owner ends that with 'warren remove --room {room} NAME'",
            labels(devices)
        ));
    }
    notes
}

/// As `3fa2c01b for bob, 77d0e5a9 for anybody`. That of a keeper lets nobody read, and is left out.
fn invitations(all: &[OpenInvitation]) -> String {
    let label = |open: &OpenInvitation| {
        format!(
            "{} for {}",
            open.id,
            text::name(open.name.as_ref().map_or("anybody", |name| name.whole().as_str()))
        )
    };
    all.iter().filter(|open| open.role != Role::Keeper).map(label).collect::<Vec<_>>().join(", ")
}

fn labels(devices: &[Device]) -> String {
    devices.iter().map(Device::label).collect::<Vec<_>>().join(", ")
}
