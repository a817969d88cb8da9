//! The command `devices` with the table that it prints, and the command `drain`.
//!
//! A device's backlog is the number of messages that it had yet to deliver at its last report. A leaf is
//! overdue after more than 15 minutes offline.

use tinyjson::JsonValue;

use super::row::{Row, command, operand, switch};
use crate::{
    app::{
        cli::{Group, Times},
        frontend::{
            display::View,
            json::{self, Reading},
            local_time, text,
        },
    },
    base::features,
    engine::api::Command,
};

pub(super) const DEVICES: Row = command("devices", |f| Ok(Command::Devices(f.room()?)))
    .takes(&[operand("room", "name of the room (default: all)").json_field("room").times(Times::Optional)])
    .answer_lines(table)
    .shell(
        Group::Rooms,
        "devices",
        "List members and leaves with their state. Each has one line: online or last seen, path, version, backlog, job, tags and faults.",
    )
    .answer_template("{@lines}|in no room")
    .chat("devices", "list members and leaves with their state");

pub(super) const DRAIN: Row = command("drain", |f| Ok(Command::Drain(!f.flag("undo")?)))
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

/// Number of columns in the table of devices.
const COLUMNS: usize = 8;

/// Maximum width to which a cell is padded, in characters. With `warren ctl --peer`, the texts come from
/// another machine, and one long cell must not widen thousands of lines.
const WIDEST_COLUMN: usize = 32;

/// Formats one line for each device, in aligned columns. The room has a column only if there are several rooms.
fn table(view: &View<'_>) -> Vec<String> {
    let devices = view.answer.list("devices");
    let has_several_rooms = devices.windows(2).any(|pair| pair[0].text("room") != pair[1].text("room"));
    let rows: Vec<_> = devices.iter().map(|device| cells(device, has_several_rooms)).collect();
    let mut widths = [0; COLUMNS];
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.chars().count().min(WIDEST_COLUMN).max(*width);
        }
    }
    let mut lines = Vec::new();
    for (row, device) in rows.iter().zip(devices) {
        let mut line = String::new();
        for (cell, width) in row.iter().zip(widths) {
            if width > 0 {
                line += &format!("{cell:<width$}  ");
            }
        }
        line += &remarks(device);
        lines.push(text::one_line(line.trim_end()));
    }
    lines
}

/// Returns the columns of one device: name, short peer ID, room, role, presence, path, version and backlog.
fn cells(device: &JsonValue, has_room: bool) -> [String; COLUMNS] {
    let or_dash = |field| if device.has(field) { device.text(field).to_owned() } else { "-".to_owned() };
    [
        text::name(device.text("name")),
        text::short(&device.text("peerId")),
        if has_room { device.text("room").into() } else { String::new() },
        device.text("role").into(),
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
    } else {
        "not seen here".into()
    }
}

/// Describes a device's job and tags, and what needs attention. Only the first fault has its text, to keep the line short.
fn remarks(device: &JsonValue) -> String {
    let mut remarks = Vec::new();
    if features::EXEC.is_built {
        let (state, preposition) = if device.has("held") { ("held", "by") } else { ("busy", "for") };
        if device.has("caller") {
            remarks.push(format!("{state} {preposition} {}", text::name(device.text("caller"))));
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
