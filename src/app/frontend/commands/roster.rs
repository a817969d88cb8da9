//! Defines the commands that list or change a roster, and formats their answers.

use tinyjson::JsonValue;
use warren_engine::api::{Command, Recovery, RemoveOptions, RosterCommand};
use warren_model::{
    PeerName,
    event::if_private,
    features, label,
    recovery_code::{RecoveryCode, RecoveryCodeError},
    roster_name::RosterName,
};
use warren_rooms::CodeRequest;

use super::{
    row::{Row, command, operand, option, switch},
    session::YES,
};
use crate::app::{
    cli::{Group, Spec, Times},
    frontend::{
        display::View,
        json::{self, BadLine, Fields, Reading},
        local_time, text,
    },
};

pub(super) const ROSTER_NAME_OPTION: Spec = option("as", "name", "").json_field("as").in_chat();
pub(super) const FORCE: Spec =
    switch("force", "only a node of 0.7 needs this, if a member is too old").json_field("force").in_chat();
pub(super) const MEMBER: Spec =
    operand("peer", "name in the room, contact, nickname or peer ID").json_field("nick");

const ROOM_HELP: &str = "name of the room (default: the node's first private one)";
const PRIVATE_ROOM: Spec = option("room", "name", ROOM_HELP).json_field("room");
pub(super) const ONLY_ROOM: Spec = option("room", "name", "only remove it from this room").json_field("room");
const OPTIONAL_ROOM: Spec = operand("room", ROOM_HELP).json_field("room").times(Times::Optional);

pub(super) const MEMBERS: Row = command("members", |f| in_room(f, RosterCommand::List))
    .takes(&[OPTIONAL_ROOM])
    .answer_lines(members)
    .shell(
        Group::Rooms,
        "members",
        "List who may read a private room. It has people, devices, keepers and open invitations.",
    )
    .chat("members", "list who may read a private room");

pub(super) const RENAME: Row =
    command("rename", |f| in_room(f, RosterCommand::Rename(f.peer()?, new_name(f)?)))
        .takes(&[
            PRIVATE_ROOM,
            YES,
            MEMBER,
            operand("name", "a person, as ada, a device, as ada/phone, or a leaf's NAME or GROUP/NAME")
                .json_field("name"),
        ])
        .answer_lines(|view| if view.answer.has("renamed") { change_of_leaves(view) } else { members(view) })
        .shell(
            Group::Rooms,
            "rename",
            "Name a member of a private room, or a leaf. This node has to be an owner, or the leaf's hub.",
        )
        .chat("rename", "name a member of a private room, or a leaf");

/// Parses the new name of a member or a leaf. The error already quotes the name, so it needs no prefix.
fn new_name(fields: &Fields) -> Result<RosterName, BadLine> {
    fields.text("name")?.parse::<RosterName>().map_err(|why| BadLine::new("bad_value", why.to_string()))
}

pub(super) const RECOVERY_CODE: Row = command("recovery_code", |f| {
    let request = if f.optional("code")?.is_some() {
        CodeRequest::Confirm(given_code(f)?)
    } else if f.flag("preview")? {
        CodeRequest::Preview
    } else {
        CodeRequest::Immediate { is_repeatable: f.flag("repeatable")? }
    };
    in_room(f, RosterCommand::MakeCode(request))
})
.takes(&[OPTIONAL_ROOM])
.answer_lines(|view| vec![if view.is_terminal { code(view.answer) } else { view.answer.text("code").into() }])
.shell(Group::Rooms, "recovery-code", "Make the recovery code of a private room. It is shown only once.")
.chat("recovery-code", "make the code that regains it");

pub(super) const RECOVER: Row = command("recover", recover)
    .takes(&[
        option("remove", "name", "a device or a person to remove; may be repeated").times(Times::Many),
        option("keep", "name", "a removed one to bring back; may be repeated").times(Times::Many),
        switch("new_code", "replace the recovery code").json_field("newCode"),
        FORCE,
        switch("yes", "act without asking"),
        option("wait", "seconds", "how long to wait for a member (default: 120 s)"),
        operand("room", "name of the room").json_field("room"),
    ])
    .answer_lines(members)
    .shell(
        Group::Rooms,
        "recover",
        "Regain a private room by its recovery code. It reads the code from standard input, shows who will be in the room, \
        and makes this node an owner.",
    );

/// Reads the field `as`: the roster name for devices that join by an invitation.
#[inline]
pub(super) fn roster_name(fields: &Fields) -> Result<Option<RosterName>, BadLine> {
    if features::PRIVATE.is_built { fields.parsed_if_any("as") } else { Ok(None) }
}

/// Formats the recovery code of an answer, with advice on how to keep it.
pub(in crate::app::frontend) fn code(answer: &JsonValue) -> String {
    let room = answer.text("room");
    let code = answer.text("code");
    format!(
        "the recovery code of {room} is shown only now:\n  {code}\n  Write it down, and keep it apart from your devices. \
        Whoever has it can read\n  the room, and take it over with 'warren recover {room}'."
    )
}

/// Formats the approval, renaming or removal of a leaf.
pub(super) fn change_of_leaves(view: &View<'_>) -> Vec<String> {
    let mut lines = Vec::new();
    // Each is the name of a list of leaves in the answer, and also the verb of the line.
    for change in ["approved", "renamed", "removed"] {
        let leaves = view.answer.list(change);
        if !leaves.is_empty() {
            lines.push(format!("{change} the leaf {}", all_labels(leaves)));
        }
    }
    lines
}

/// Builds `remove`.
pub(super) fn remove(fields: &Fields) -> Result<Command, BadLine> {
    let mut options = RemoveOptions::default();
    if features::PRIVATE.is_built {
        // The manual shows this field, so it is still checked. It has no effect.
        fields.flag("force")?;
        options.keeps_invitation = fields.flag("keepInvitation")?;
    }
    Ok(Command::Remove { room: fields.room()?, peer: fields.peer()?, options })
}

/// Formats the answer to `remove`. The result is empty if the row's template is to be used instead: scripts
/// rely on that text for the removal of a member without a name.
pub(super) fn removal(view: &View<'_>) -> Vec<String> {
    let answer = view.answer;
    // The device was in none of this node's rooms.
    if answer.has("label") {
        let failure = answer.text("message");
        return vec![if failure.is_empty() {
            format!("removed {}", answer.text("label"))
        } else {
            failure.into()
        }];
    }
    let removed = view.answer.list("removed");
    if removed.iter().any(|device| device.text("role") == "leaf") {
        return change_of_leaves(view);
    }
    let owners = all_labels(answer.list("owners"));
    let has_permissions = answer.has("hasRights");
    let has_details = !owners.is_empty() || removed.iter().any(|device| device.has("name"));
    if removed.is_empty() || (!has_details && !view.is_terminal) {
        return Vec::new();
    }
    let room_suffix = if view.is_terminal { [" from ", answer.text("room")].concat() } else { String::new() };
    let mut lines = vec![format!("removed {}{room_suffix}; the room has a new key", all_labels(removed))];
    for (words, list) in [
        ("still members by the same invitation", all_labels(answer.list("companions"))),
        ("the owners now", owners),
    ] {
        if !list.is_empty() {
            lines.push(format!("{words}: {list}"));
        }
    }
    if has_permissions {
        lines.push(
            "it still has permissions of its own here; 'warren allow' lists them, and --undo withdraws them"
                .into(),
        );
    }
    lines
}

fn all_labels(devices: &[JsonValue]) -> String {
    labels(devices, &|_| true)
}

/// Joins the labels of the devices that `is_selected` selects with commas.
pub(in crate::app::frontend) fn labels(
    devices: &[JsonValue],
    is_selected: &dyn Fn(&JsonValue) -> bool,
) -> String {
    let mut labels = Vec::new();
    for device in devices.iter().filter(|device| is_selected(device)) {
        labels.push(label(device));
    }
    labels.join(", ")
}

/// Addresses a roster command to the room in the field `room`, or to the default room without that field.
pub(super) fn in_room(fields: &Fields, command: RosterCommand) -> Result<Command, BadLine> {
    Ok(Command::Roster(fields.room()?, if_private(command)))
}

fn recover(fields: &Fields) -> Result<Command, BadLine> {
    let names = |field| -> Result<Vec<PeerName>, BadLine> {
        let mut names = Vec::new();
        for word in fields.optional(field)?.unwrap_or_default().split_whitespace() {
            names.push(json::value(field, word)?);
        }
        Ok(names)
    };
    let recovery = Recovery {
        code: given_code(fields)?,
        remove: names("remove")?,
        keep: names("keep")?,
        renews_code: fields.flag("newCode")?,
        is_preview: fields.flag("preview")?,
    };
    fields.flag("force")?;
    // Unlike the other commands, this one has no default room.
    fields.text("room")?;
    in_room(fields, RosterCommand::Recover(recovery))
}

/// Parses the recovery code in the field `code`. The error does not quote it.
fn given_code(fields: &Fields) -> Result<RecoveryCode, BadLine> {
    fields.text("code")?.parse().map_err(|e: RecoveryCodeError| BadLine::new("bad_value", e.to_string()))
}

/// Formats the roster in an answer: its devices and invitations by section, and notes on the recovery code.
fn members(view: &View<'_>) -> Vec<String> {
    let answer = view.answer;
    let mut lines = Vec::new();
    let room = answer.text("room");
    for (list, heading) in [
        ("devices", "members of"),
        ("waiting", "waiting for 'warren approve' in"),
        ("invitations", "open invitations to"),
        ("removed", "removed from"),
    ] {
        if !answer.list(list).is_empty() {
            lines.push(format!("{heading} {room}:"));
            lines.append(&mut view.each(list, &entry));
        }
    }
    if answer.has("recoveryKey") {
        let reader = if answer.has("recoveryKeyUnverified") {
            "a key that is not verified as the recovery code's"
        } else {
            "the recovery code"
        };
        lines.push(format!("{reader} can also read {room} (key {:.8})", answer.text("recoveryKey")));
    }
    if answer.has("trouble") {
        lines.push(text::one_line(answer.text("trouble")));
    }
    // Only an explicit `false` counts: without the field, it is unknown whether the room has a code.
    let lacks_code = matches!(json::value::field(answer, "hasRecoveryCode"), Some(JsonValue::Boolean(false)));
    if lacks_code && !answer.has("recoveryKey") {
        lines.push(format!("no recovery code yet; an owner makes one with 'warren recovery-code {room}'"));
    }
    if answer.has("recoveryCodeWaits") {
        lines.push(format!(
            "the recovery code is still on this node; fetch it with 'warren recovery-code {room}'"
        ));
    }
    lines
}

/// Formats a device or an invitation, such as `  ada/phone (…RzfL4S)  member  last seen 12-23 21:57`.
pub(super) fn entry(item: &JsonValue) -> String {
    let date_with_prefix = |field, prefix: &str| {
        Some(prefix.to_owned() + local_time::date(item.number(field)? as u64).trim_end())
    };
    let is_invitation = !item.has("peerId");
    let who = match item.text("name") {
        _ if !is_invitation => label(item),
        "" => "for anybody".into(),
        name => format!("for {}", label::name(name)),
    };
    let when: String = if is_invitation {
        date_with_prefix("expiresMs", "until ").unwrap_or("until revoked".into())
    } else if item.has("waiting") {
        item.text("peerId").into()
    } else if item.has("local") {
        "this node".into()
    } else if item.has("online") {
        "online".into()
    } else if item.text("role") == "leaf" && !item.has("backlog") {
        // A hub reports the field `backlog` for each of its present leaves, so a leaf without it has been
        // removed. The hub has also forgotten when it last saw that leaf.
        "removed".into()
    } else {
        date_with_prefix("lastSeenMs", "last seen ").unwrap_or("not seen here".into())
    };
    let kind = ["once", "ephemeral"]
        .into_iter()
        .find(|kind| item.has(kind))
        .map(|kind| format!(", {kind}"))
        .unwrap_or_default();
    let id =
        if item.has("invitationId") { format!(", ID {}", item.text("invitationId")) } else { String::new() };
    let mut details = String::new();
    if item.has("version") && !item.has("local") {
        details = format!(", warren {}", label::name(item.text("version")));
    }
    if let Some(backlog) = item.number("backlog").filter(|lines| *lines > 0.0 || item.text("role") == "leaf")
    {
        details += &format!(", backlog {backlog}");
        details += if item.has("awaitsCommands") { ", commands wait" } else { "" };
    }
    if item.has("reason") {
        details += &format!("; {}", text::one_line(item.text("reason")));
    }
    format!("  {who:<30} {:<7} {when}{kind}{id}{details}", item.text("role"))
}

fn label(device: &JsonValue) -> String {
    label::device(&device.text("peerId"), device.text("name"), device.text("nick"))
}
