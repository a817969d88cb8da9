//! Defines the commands that manage leaves, and formats their answers.

use tinyjson::JsonValue;
use warren_engine::api::{Command, RosterCommand};
use warren_model::event::if_private;

use super::{
    roster::{change_of_leaves, entry, in_room},
    row::{Row, command, operand, option, switch},
    session::YES,
};
use crate::app::{
    cli::{Group, Spec},
    frontend::{
        display::View,
        json::{self, BadLine, Fields, Reading},
    },
};

pub(super) const KEEP_INVITATION: Spec =
    switch("keep_invitation", "leave the invitation of a leaf open").json_field("keepInvitation").in_chat();

pub(super) const APPROVE: Row = command("approve", approve)
    .takes(&[
        option("room", "name", "name of the room (default: the one in which it waits)").json_field("room"),
        switch("force", "replace a leaf of the same name although it is online")
            .json_field("force")
            .in_chat(),
        YES,
        operand("peer", "name or peer ID of the device").json_field("nick"),
    ])
    .answer_lines(change_of_leaves)
    .shell(
        Group::Rooms,
        "approve",
        "Admit a device that waits at this hub. It replaces a leaf of the same name.",
    )
    .chat("approve", "admit a device that waits at this hub");

pub(super) const ROLLOUT: Row = command("rollout", rollout)
    .takes(&[
        option("room", "name", "name of the room; the value is then the subject alone").json_field("room"),
        option("wait", "time", "wait up to this time until all leaves have it, and otherwise fail"),
        operand("value", "room and subject, as plant/all/config").json_field("value"),
    ])
    .answer_lines(rollout_lines)
    .shell(Group::Scripts, "rollout", "List which leaves have a retained message. Ask their hub.");

/// Builds `approve`, which admits a waiting device as a leaf.
fn approve(fields: &Fields) -> Result<Command, BadLine> {
    in_room(fields, RosterCommand::Approve { device: fields.peer()?, is_forced: fields.flag("force")? })
}

/// Builds `rollout`. Without the field `room`, the value has the form `ROOM/SUBJECT`.
fn rollout(fields: &Fields) -> Result<Command, BadLine> {
    let value = fields.text("value")?;
    let (room, subject) = match fields.optional("room")? {
        Some(room) => (room, value),
        None => value.split_once('/').unwrap_or((value, "")),
    };
    Ok(Command::Roster(
        Some(json::value("room", room)?),
        if_private(RosterCommand::Rollout(json::value("subject", subject)?)),
    ))
}

/// Lists the leaves that have the retained message, and then the leaves that lack it.
fn rollout_lines(view: &View<'_>) -> Vec<String> {
    let mut lines = Vec::new();
    for (has_it, words) in [(true, "have it"), (false, "lack it")] {
        let is_in_group = |device: &&JsonValue| {
            json::value::field(device, "hasValue").and_then(JsonValue::get) == Some(&has_it)
        };
        let leaves = view.answer.list("devices").iter().filter(is_in_group);
        lines.push(format!("leaves that {words}: {}", leaves.clone().count()));
        lines.extend(leaves.map(entry));
    }
    lines
}
