//! Renders the answer to `status` as rows of a name and a value. A script gets all rows. A terminal gets a
//! one-line verdict on the node's health, followed by as many of the most important rows as fit on a screen.

use std::fmt::Write as _;

use tinyjson::JsonValue;
use warren_base::memory;
use warren_engine::api::NOTHING_TO_DO;
use warren_model::{features, label};

use super::{View, may_show, or_none, verdict};
use crate::app::frontend::{
    json::{self, Reading},
    local_time, text,
};

/// Assumed width of the screen, for counting the lines that a row takes.
const SCREEN_COLUMNS: usize = 80;

/// Number of lines available for rows. The screen has two more, for the final hint and the next prompt.
const SCREEN_LINES: usize = 22;

/// Maximum number of rows with the same name at a terminal, so that many faults still leave room for the
/// advice.
const MAX_ROWS_PER_NAME: usize = 3;

/// Names of the rows that a terminal shows, the most important first.
const TERMINAL_ROWS: &str = "verdict,fault,advice,held,waiting,overdue,node,private,public,not joined,queued,kept,connected,dialled,\
mainline,relay,bootstrap,up,messages,external,listening";

pub(in crate::app::frontend) fn status(view: &View<'_>) -> Vec<String> {
    let status = view.answer;
    let line = |(name, value): (&str, String)| format!("{name:<12}{value}");
    let node = format!("{} ({})", status.text("nick"), status.text("peerId"));
    let mut rows = rows(status);
    // A build without the control socket leaves out the layout for terminals, and always shows all rows.
    if !features::CONTROL.is_built || !view.is_terminal {
        return [node].into_iter().chain(rows.into_iter().map(line)).collect();
    }
    // A terminal omits the advice if it only repeats a fault, and loopback addresses if there are others.
    let advice_repeats_fault =
        status.list("faults").iter().any(|fault| fault.text("message") == status.text("advice"));
    let is_loopback = |value: &str| value.starts_with("/ip4/127.") || value.starts_with("/ip6/::1/");
    let has_other_addresses = !status.texts("listening").into_iter().all(is_loopback);
    rows.retain(|(name, value)| match *name {
        "advice" => !advice_repeats_fault,
        "listening" => !has_other_addresses || !is_loopback(value),
        _ => true,
    });
    rows.extend([("verdict", summary(status)), ("node", node)]);
    let mut lines = Vec::new();
    let mut height = 0;
    for wanted in TERMINAL_ROWS.split(',') {
        for (name, value) in rows.iter().filter(|(name, _)| *name == wanted).take(MAX_ROWS_PER_NAME) {
            let text = line((name, value.clone()));
            height += text.len().div_ceil(SCREEN_COLUMNS);
            if height <= SCREEN_LINES {
                lines.push(text);
            }
        }
    }
    lines.push(line(("more", "'warren status | cat' has all rows".into())));
    lines
}

/// Returns the verdict, which is the first row at a terminal.
fn summary(status: &JsonValue) -> String {
    match status.list("faults").len() {
        0 if status.text("advice").starts_with(NOTHING_TO_DO) => "all is well".into(),
        0 => "the node runs without a fault".into(),
        1 => "the node has a fault".into(),
        count => format!("the node has {count} faults"),
    }
}

/// Returns the name and value of each row. Scripts expect the advice last.
fn rows(status: &JsonValue) -> Vec<(&str, String)> {
    let count = |name| status.number(name).unwrap_or_default();
    let up = count("uptimeMs") as u64 / 1000;
    let peer = status.text("peerId");
    let mut rows = Vec::new();
    let mut row = |name, value: String| rows.push((name, value));
    row("up", format!("{} d {:02}:{:02}:{:02}", up / 86_400, up / 3600 % 24, up / 60 % 60, up % 60));

    for name in ["listening", "external", "browsers"] {
        for addr in status.texts(name) {
            row(name, if name == "browsers" { addr.into() } else { text::with_peer(&addr, &peer) });
        }
    }
    if may_show(features::WEBTRANSPORT) && status.has("noWebTransport") {
        row("browsers", status.text("noWebTransport").into());
    }
    for uplink in if may_show(features::STUN) { status.list("uplinks") } else { &[] } {
        row("uplink", format!("{} {} {}", uplink.text("name"), uplink.text("addr"), uplink.text("state")));
    }
    // The function `verdict` says whether peers can dial this node. It is unrelated to the row "verdict".
    row("dialled", verdict(status).sentence().into());
    for host in status.list("named") {
        row(host.text("kind"), named_host(host));
    }
    if features::MAINLINE.is_built && status.has("mainline") {
        row("mainline", dht(status));
    }
    if features::ROOMS.is_built {
        room_rows(status, &mut row);
    }
    row("connected", format!("{}; in the address book: {}", count("connections"), count("knownPeers")));
    if features::ROOMS.is_built {
        row("messages", format!("{} sent, {} received", count("sent"), count("delivered")));
    }
    if count("todayBytesOut") > 0.0 {
        let from = count("todayBytesIn");
        let to = count("todayBytesOut");
        row("today", format!("{from} bytes from the Internet, {to} to it"));
    }
    if features::ROOMS.is_built {
        row("not shown", or_none(not_shown(status)));
    }
    if memory::IS_BUILT && status.has("memoryBytes") {
        row("memory", memory_usage(status));
    }
    if features::ROOMS.is_built && status.has("keepBytes") {
        row("history", format!("{} of {} bytes (--keep-bytes)", count("historyBytes"), count("keepBytes")));
        for room in status.list("histories") {
            row("history", history_extent(room));
            if let Some(queued @ 1.0..) = room.number("queued") {
                let plural = if queued > 1.0 { "s" } else { "" };
                row(
                    "queued",
                    format!("{}: {queued} message{plural} that no other member has yet", room.text("room")),
                );
            }
            if let Some(text) = awaited_members(room) {
                row("kept", text);
            }
        }
    }
    row("dials", format!("{} succeeded, {} failed", count("dials"), count("dialFailures")));
    row("as a relay", format!("{} reservations, {} circuits", count("reservations"), count("circuits")));
    for (name, field) in [("waiting", "waitingLeaves"), ("overdue", "overdueLeaves")] {
        if let Some(leaves) = json::value::field(status, field) {
            row(name, label::list(&leaves.texts("names"), super::count(leaves, "count") as usize));
        }
    }
    if features::EXEC.is_built
        && let Some(hold) = json::value::field(status, "hold")
    {
        row("held", describe_hold(hold));
    }
    for fault in status.list("faults") {
        row("fault", text::one_line(fault.text("message")));
    }
    row("advice", status.text("advice").into());
    rows
}

/// Adds the rows that list the node's rooms.
fn room_rows<'a>(status: &JsonValue, row: &mut dyn FnMut(&'a str, String)) {
    row("rooms", or_none(status.texts("rooms").join(", ")));
    if status.has("privateRooms") {
        let private = status.texts("privateRooms");
        let mut public = status.texts("rooms");
        public.retain(|room| !private.contains(room));
        row("private", or_none(private.join(", ")));
        row("public", or_none(public.join(", ")));
    }
    if let [first, ..] = status.texts("unjoinedRooms")[..] {
        row(
            "not joined",
            format!("{}; 'warren join {first}' returns there", status.texts("unjoinedRooms").join(", ")),
        );
    }
}

/// Describes the hold on a test board: `by ada, last heard 95 s ago; free in 535 s unless it is renewed, or sooner
/// with 'warren release'`.
fn describe_hold(hold: &JsonValue) -> String {
    let holder = label::name(hold.text(if hold.has("name") { "name" } else { "peerId" }));
    let seconds = |name| hold.number(name).unwrap_or_default() as u64 / 1000;
    format!(
        "by {holder}, last heard {} s ago; free in {} s unless it is renewed, or sooner with 'warren release'",
        seconds("silentMs"),
        seconds("freeInMs")
    )
}

/// Describes the state of the mainline DHT: `on, 31 nodes answer; they see this node at 203.0.113.7:4001`.
fn dht(status: &JsonValue) -> String {
    match status.text("mainline") {
        "on" => {}
        "silent" => return "on, but no node answers".into(),
        other => return other.into(),
    }
    let mut text = format!("on, {} nodes answer", status.number("mainlineNodes").unwrap_or_default());
    let external = status.texts("mainlineExternal");
    if !external.is_empty() {
        text = text + "; they see this node at " + &external.join(", ");
    }
    if status.has("mainlineRandomPorts") { text + ", each at another port" } else { text }
}

/// Lists how many received messages were discarded, by reason.
fn not_shown(status: &JsonValue) -> String {
    let mut parts = Vec::new();
    for reason in ["duplicate", "stale", "forged", "malformed", "oversized", "unknown", "ignored", "dropped"]
    {
        let count = status.number(reason).unwrap_or(0.0);
        if count > 0.0 {
            parts.push(format!("{count} {reason}"));
        }
    }
    parts.join(", ")
}

fn memory_usage(status: &JsonValue) -> String {
    let [used, budget, sockets] = ["memoryBytes", "memoryBudgetBytes", "socketBytes"]
        .map(|name| status.number(name).unwrap_or(0.0) as u64 >> 10);
    format!(
        "{used} of {budget} KiB, with {sockets} KiB in sockets; pressure: {}",
        status.text("memoryPressure")
    )
}

/// Maximum number of members that the row `kept` names, so that it fits on a line.
const MAX_AWAITED_NAMES: usize = 5;

/// Names the members for which a room's messages wait, if there are any.
fn awaited_members(room: &JsonValue) -> Option<String> {
    let names = room.texts("waitsFor");
    let shown = label::list(&names[..names.len().min(MAX_AWAITED_NAMES)], names.len());
    (!names.is_empty()).then(|| format!("{}: messages wait for {shown}", room.text("room")))
}

/// Describes how far back a room's history reaches: `den: 12 messages since 12-23 21:57; some up to 09:30 did
/// not fit`.
fn history_extent(room: &JsonValue) -> String {
    let mut text = format!("{}: {} messages", room.text("room"), room.number("messages").unwrap_or_default());
    for (name, before, after) in
        [("oldestMs", " since ", ""), ("wholeSinceMs", "; some up to ", " did not fit")]
    {
        if let Some(time) = room.number(name) {
            // Writing to a string cannot fail.
            let _ = write!(text, "{before}{}{after}", local_time::date(time as u64).trim_end());
        }
    }
    if may_show(features::HISTORY)
        && room.has("onDisk")
        && let Some(bytes) = room.number("bytes")
    {
        text += &format!("; {bytes} bytes on disk (--keep-disk)");
    }
    text
}

/// Describes a configured host, such as a relay: `/ip4/192.0.2.1/tcp/4001 down for 12 s, next try in 3 s:
/// Connection refused`.
fn named_host(host: &JsonValue) -> String {
    let seconds = |name| host.number(name).map(|ms| (ms / 1000.0).round());
    let mut text = format!("{} {}", host.text("addr"), host.text("state"));
    // Writing to a string cannot fail.
    let _ = write!(text, " for {} s", seconds("forMs").unwrap_or_default());
    if let Some(next) = seconds("nextTryMs") {
        let _ = write!(text, ", next try in {next} s");
    }
    match host.text("error") {
        "" => text,
        error => format!("{text}: {}", text::one_line(error)),
    }
}
