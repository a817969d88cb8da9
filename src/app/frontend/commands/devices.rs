//! The command `devices` with the table that it prints, and the commands `drain` and `release`.
//!
//! A device's backlog is the number of messages that it had yet to deliver at its last report. A leaf is
//! overdue after more than 15 minutes offline.

use tinyjson::JsonValue;
use warren_engine::api::{BoardCommand, Command};
use warren_model::features;

use super::row::{Row, command, operand, switch, variant_of};
use crate::app::{
    cli::{Group, Spec, Times},
    frontend::{
        display::View,
        json::{self, Reading},
        local_time, text,
    },
};

const ROOM: Spec =
    operand("room", "name of the room (default: all)").json_field("room").times(Times::Optional);

const LIST_TEMPLATE: &str = "{@lines}|no devices yet; 'warren pair' adds one";

pub(super) const DEVICES: Row =
    command("devices", |f| Ok(Command::Devices { room: f.room()?, asks_peers: f.flag("ask")? }))
        .takes(&[ROOM])
        .answer_lines(table)
        .shell(
            Group::Machines,
            "devices",
            "List contacts, members and leaves. Each has one line with its state, what it may use here, and what this node may use there.",
        )
        .answer_template(LIST_TEMPLATE);

pub(super) const DEVICES_IN_CHAT: Row =
    variant_of("devices", |f| Ok(Command::Devices { room: f.room()?, asks_peers: true }))
        .takes(&[ROOM])
        .answer_lines(table)
        .answer_template(LIST_TEMPLATE)
        .chat("devices", "list contacts, members and leaves");

pub(super) const DRAIN: Row = command("drain", |f| Ok(Command::Board(BoardCommand::Drain(!f.flag("undo")?))))
    .takes(&[switch("undo", "accept jobs again").json_field("undo")])
    .answer_lines(|view| {
        let is_undo = json::value::field(view.command_fields, "undo") == Some(&JsonValue::Boolean(true));
        vec![
            if is_undo {
                "the board is not drained"
            } else {
                "the board is drained; a running job or hold goes on"
            }
            .into(),
        ]
    })
    .shell(
        Group::Machines,
        "drain",
        "Let this test board finish its job or hold, and accept no new ones, also after a restart.",
    )
    .answer_template("{@lines}");

pub(super) const RELEASE: Row = command("release", |_| Ok(Command::Board(BoardCommand::Release)))
    .shell(
        Group::Machines,
        "release",
        "End the hold on this test board. A holder that is out of reach cannot be told, so make sure that its command has stopped.",
    )
    .answer_template("the hold is over, and the board is free within 30 s; a holder that is out of reach may still run its command");

/// Number of columns in the table of devices.
const COLUMNS: usize = 8;

/// Maximum width to which a cell is padded, in characters. With `warren ctl --peer`, the texts come from
/// another machine, and one long cell must not widen thousands of lines.
const WIDEST_COLUMN: usize = 32;

/// A line of the table.
struct Line<'a> {
    cells: [String; COLUMNS],
    /// The device's entry in `devices`, or else in `access`.
    device: &'a JsonValue,
    /// The device's entry in `access`. Only its first line has that.
    access: Option<&'a JsonValue>,
}

/// Formats one line for each device and room, in aligned columns. The room has a column only if there are several.
fn table(view: &View<'_>) -> Vec<String> {
    let rows = collect_lines(view.answer);
    let mut widths = [0; COLUMNS];
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(&row.cells) {
            *width = cell.chars().count().min(WIDEST_COLUMN).max(*width);
        }
    }
    let mut lines = Vec::new();
    for Line { cells, device, access } in rows {
        let mut line = String::new();
        for (cell, width) in cells.iter().zip(widths) {
            if width > 0 {
                line += &format!("{cell:<width$}  ");
            }
        }
        let mut parts = Vec::new();
        if features::ROOMS.is_built {
            parts.push(remarks(device));
        }
        if let Some(access) = access {
            parts.push(permissions(access, "here", "may use here"));
            if access.has("expired") {
                parts.push(format!("expired: {}", access.texts("expired").join(", ")));
            }
            parts.push(permissions(access, "there", "this node may use there"));
        }
        parts.retain(|part| !part.is_empty());
        lines.push(text::one_line((line + &parts.join("; ")).trim_end()));
    }
    lines
}

/// Joins the lists `devices` and `access`. Each device has one name on all its lines: that of its contact, or else
/// the one in its first room.
fn collect_lines(answer: &JsonValue) -> Vec<Line<'_>> {
    let devices = if features::ROOMS.is_built { answer.list("devices") } else { &[] };
    let has_several_rooms = devices.windows(2).any(|pair| pair[0].text("room") != pair[1].text("room"));
    let mut unlisted =
        Vec::from_iter(answer.list("access").iter().map(|access| (access.text("peerId"), access)));
    let mut names: Vec<(&str, &str)> = Vec::new();
    let mut lines = Vec::new();
    for device in devices {
        let peer = device.text("peerId");
        let access = unlisted.iter().position(|(other, _)| *other == peer).map(|at| unlisted.remove(at).1);
        let mut name = access.filter(|access| access.has("name")).unwrap_or(device).text("name");
        if has_several_rooms {
            match names.iter().find(|(other, _)| *other == peer) {
                Some((_, first_name)) => name = first_name,
                None => names.push((peer, name)),
            }
        }
        let room = if has_several_rooms { device.text("room") } else { "" };
        lines.push(Line { cells: cells(device, name, room, device.text("role")), device, access });
    }
    for (peer, device) in unlisted {
        // Only its peer ID names a peer that has a permission without being a contact.
        let (name, role) = if device.has("name") { (device.text("name"), "contact") } else { (peer, "peer") };
        lines.push(Line { cells: cells(device, name, "", role), device, access: Some(device) });
    }
    lines
}

/// Describes the permissions in one direction. For a contact, it also says that there are none, or that they are
/// not known.
fn permissions(access: &JsonValue, field: &str, introduction: &str) -> String {
    let mut words = Vec::new();
    for granted in access.list(field) {
        let mut word = granted.text("right").to_owned();
        if let Some(seconds) = granted.number("secondsLeft") {
            word += &format!(" (expires in {})", text::rough_time(seconds as u64));
        }
        words.push(word);
    }
    if words.is_empty() {
        if !access.has("name") {
            return String::new();
        }
        words.push(if json::value::field(access, field).is_some() { "nothing" } else { "unknown" }.into());
    }
    format!("{introduction}: {}", words.join(", "))
}

/// Returns the columns of one device: name, short peer ID, room, role, presence, path, version and backlog.
fn cells(device: &JsonValue, name: &str, room: &str, role: &str) -> [String; COLUMNS] {
    let or_dash = |field| if device.has(field) { device.text(field).to_owned() } else { "-".to_owned() };
    [
        warren_model::label::name(name),
        warren_model::label::short(&device.text("peerId")),
        room.into(),
        role.into(),
        presence(device),
        or_dash("path"),
        or_dash("version"),
        device.number("backlog").map_or_else(|| "-".into(), |messages| format!("backlog {messages}")),
    ]
}

fn is_online(device: &JsonValue) -> bool {
    matches!(json::value::field(device, "online"), Some(JsonValue::Boolean(true)))
}

fn presence(device: &JsonValue) -> String {
    if device.has("local") {
        "this node".into()
    } else if device.has("waiting") {
        "waiting".into()
    } else if is_online(device) {
        "online".into()
    } else if let Some(time) = device.number("lastSeenMs") {
        format!("last seen {}", local_time::date(time as u64).trim_end())
    } else if device.has("room") {
        "not seen here".into()
    } else {
        "offline".into()
    }
}

/// Describes a device's job and tags, and what needs attention. Only the first fault has its text, to keep the line short.
fn remarks(device: &JsonValue) -> String {
    let mut remarks = Vec::new();
    if features::EXEC.is_built {
        let (state, preposition) = if device.has("held") { ("held", "by") } else { ("busy", "for") };
        if device.has("caller") {
            remarks
                .push(format!("{state} {preposition} {}", warren_model::label::name(device.text("caller"))));
        } else if device.has("busy") {
            remarks.push(state.to_owned());
        } else if device.has("board") && is_online(device) && !device.has("drained") {
            remarks.push("free".to_owned());
        }
        if device.has("drained") {
            remarks.push("drained".to_owned());
        }
        if device.has("tags") {
            remarks.push(format!("tags {}", device.texts("tags").join(" ")));
        }
    }
    if device.has("overdue") {
        remarks.push("overdue".to_owned());
    }
    if device.has("waiting") {
        remarks.push(format!("needs 'warren approve': {}", device.text("reason")));
    }
    for (index, fault) in device.list("faults").iter().enumerate() {
        let mut remark = format!("fault {}", fault.text("kind"));
        if index == 0 && !fault.text("message").is_empty() {
            remark += &format!(" ({})", fault.text("message"));
        }
        remarks.push(remark);
    }
    remarks.join(", ")
}
