//! Formats the answers of a node for humans.

use std::fmt::Write as _;

use tinyjson::JsonValue;

use crate::{
    api::current::{Command, Reachability, quic_addr},
    face::{json::Reading, local_time, text},
    features,
};

/// Formats the answer to a successful command, without the last newline. `is_terminal`: no script reads it, so the name of
/// each room says whether it is private.
pub(in crate::face) fn answer(command: &Command, answer: &JsonValue, is_terminal: bool) -> String {
    let is_private = is_terminal.then(|| answer.has("private"));
    match command {
        Command::Status => status(answer),
        Command::Peers => peers(answer),
        Command::Rooms => rooms(answer, is_terminal),
        Command::History { .. } => history(answer, is_private),
        Command::File(_) if features::TRANSFERS.is_built => super::transfers::list(answer),
        Command::File(_) => String::new(),
        Command::Nat => nat(answer),
        Command::Reload => reload(answer),
        Command::Join(_) | Command::Accept(_) => {
            format!("in {} now", text::room_name(answer.text("room"), is_private))
        }
        Command::Leave(room) => format!("left {room}"),
        Command::Invite { .. } => answer.text("invitation").into(),
        Command::Revoke { keepers: true, .. } => "no node keeps the room any more".into(),
        Command::Revoke { .. } => "no earlier invitation admits any more".into(),
        Command::Remove { .. } => match answer.texts("others").join(", ") {
            others if others.is_empty() => {
                format!("removed {}; the room has a new key", answer.text("peerId"))
            }
            others => {
                let peer = answer.text("peerId");
                format!(
                    "removed {peer}; the room has a new key; still members by the same invitation: {others}"
                )
            }
        },
        Command::Nick(nick) => format!("called {nick} now"),
        Command::Connect(addr) => format!("dialling {addr}"),
        Command::Disconnect(peer) => format!("disconnected from {peer}"),
        Command::Mute(_) => format!("muted {}", peer(answer)),
        Command::Unmute(_) => format!("no longer muted: {}", peer(answer)),
        Command::Muted => match answer.list("muted") {
            [] => "nobody is muted".into(),
            muted => lines(muted.iter().map(peer)),
        },
        Command::Mail(_) if features::MAIL.is_built => inbox(answer),
        Command::Mail(_) => String::new(),
        Command::Quit => "the node ends".into(),
        Command::Send { .. } | Command::WhoAmI | Command::Stats => String::new(),
        Command::Follow { .. } | Command::Confirm { .. } => String::new(),
        Command::Visit(_) | Command::Listen { .. } | Command::Disconnected | Command::Tunnel(_) => {
            String::new()
        }
    }
}

/// Formats a message with its room and its author.
pub(super) fn message(message: &JsonValue, is_terminal: bool) -> String {
    message_in(message, is_terminal.then(|| message.has("private")))
}

/// Formats a gap.
pub(super) fn gap(gap: &JsonValue) -> String {
    let author = gap.has("peerId").then(|| label(gap));
    text::gap(gap.text("room"), author, gap.number("count").unwrap_or_default() as u32)
}

fn message_in(message: &JsonValue, is_private: Option<bool>) -> String {
    let author = match message.text("peerId") {
        _ if message.text("event") == "said" => Some("you".into()),
        "" => None,
        _ => Some(label(message)),
    };
    let (room, subject) = (message.text("room"), message.text("subject"));
    let room = if subject.is_empty() { room.into() } else { text::one_line(&format!("{room}/{subject}")) };
    text::message(
        &text::room_name(&room, is_private),
        author,
        message.text("kind") == "action",
        words(message),
    )
}

/// The text of a message. Of data that is none, its base64.
pub(super) fn words(message: &JsonValue) -> &str {
    if message.has("bytes") { message.text("bytes") } else { message.text("text") }
}

fn status(status: &JsonValue) -> String {
    let count = |name| status.number(name).unwrap_or_default();
    let up = count("uptimeMs") as u64 / 1000;
    let peer = status.text("peerId");
    let mut text = format!("{} ({peer})\n", status.text("nick"));
    let mut row = |name: &str, value: String| {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{name:<12}{value}");
    };
    row("up", format!("{} d {:02}:{:02}:{:02}", up / 86_400, up / 3600 % 24, up / 60 % 60, up % 60));
    for name in ["listening", "external"] {
        status.texts(name).iter().for_each(|addr| row(name, text::with_peer(addr, &peer)));
    }
    status.texts("browsers").iter().for_each(|addr| row("browsers", (*addr).into()));
    if status.has("noWebTransport") {
        row("browsers", status.text("noWebTransport").into());
    }
    for uplink in status.list("uplinks") {
        row("uplink", format!("{} {} {}", uplink.text("name"), uplink.text("addr"), uplink.text("state")));
    }
    row("dialled", verdict(status).sentence().into());
    status.list("named").iter().for_each(|host| row(host.text("kind"), named_host(host)));
    row("rooms", or_none(status.texts("rooms").join(", ")));
    // A node of 0.2 does not say it.
    if status.has("privateRooms") {
        let (private, mut public) = (status.texts("privateRooms"), status.texts("rooms"));
        public.retain(|room| !private.contains(room));
        row("private", or_none(private.join(", ")));
        row("public", or_none(public.join(", ")));
    }
    row("connected", format!("{}; in the address book: {}", count("connections"), count("knownPeers")));
    row("messages", format!("{} sent, {} received", count("sent"), count("delivered")));
    let bad = ["duplicate", "stale", "forged", "malformed", "oversized", "unknown", "ignored", "dropped"];
    let bad: Vec<String> = bad
        .iter()
        .map(|name| (name, count(name)))
        .filter(|(_, count)| *count > 0.0)
        .map(|(name, count)| format!("{count} {name}"))
        .collect();
    row("not shown", or_none(bad.join(", ")));
    if status.has("keepBytes") {
        row("history", format!("{} of {} bytes (--keep-bytes)", count("historyBytes"), count("keepBytes")));
        status.list("histories").iter().for_each(|room| row("history", reach(room)));
    }
    row("dials", format!("{} succeeded, {} failed", count("dials"), count("dialFailures")));
    row("as a relay", format!("{} reservations, {} circuits", count("reservations"), count("circuits")));
    row("advice", status.text("advice").into());
    text.truncate(text.trim_end().len());
    text
}

/// How far back a room reaches: `den: 12 messages since 12-23 21:57; some up to 09:30 did not fit`.
fn reach(room: &JsonValue) -> String {
    let mut text = format!("{}: {} messages", room.text("room"), room.number("messages").unwrap_or_default());
    for (name, before, after) in
        [("oldestMs", " since ", ""), ("wholeSinceMs", "; some up to ", " did not fit")]
    {
        if let Some(time) = room.number(name) {
            // Writing to a string cannot fail.
            let _ = write!(text, "{before}{}{after}", local_time::date(time as u64).trim_end());
        }
    }
    text
}

/// A host that the operator named: `/ip4/192.0.2.1/tcp/4001 down for 12 s, next try in 3 s: Connection refused`.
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

fn verdict(answer: &JsonValue) -> Reachability {
    let is_given = |verdict: &Reachability| verdict.word() == answer.text("verdict");
    Reachability::ALL.into_iter().find(is_given).unwrap_or_default()
}

fn peers(answer: &JsonValue) -> String {
    let peers = answer.list("peers");
    if peers.is_empty() {
        return "nobody is connected".into();
    }
    let peer = |peer: &JsonValue| {
        text::peer(
            &peer.text("peerId"),
            peer.text("nick"),
            peer.number("rttMs"),
            peer.text("path"),
            &peer.texts("addrs").join(" "),
            peer.text("agent"),
        )
    };
    lines(peers.iter().map(peer))
}

/// A nickname with the end of the peer ID.
pub(super) fn label(peer: &JsonValue) -> String {
    text::label(&peer.text("peerId"), peer.text("nick"), peer.has("nickTaken"))
}

/// A peer ID with the nickname.
pub(super) fn peer(peer: &JsonValue) -> String {
    format!("{} {}", peer.text("peerId"), text::name(peer.text("nick")))
}

fn rooms(answer: &JsonValue, is_terminal: bool) -> String {
    let rooms = answer.list("rooms");
    if rooms.is_empty() {
        return "in no room".into();
    }
    let room = |room: &JsonValue| {
        let members: Vec<String> = room.list("members").iter().map(label).collect();
        text::room(room.text("room"), room.has("private"), is_terminal, &members)
    };
    lines(rooms.iter().map(room))
}

fn history(answer: &JsonValue, is_private: Option<bool>) -> String {
    let line = |one: &JsonValue| {
        local_time::date(one.number("timeMs").unwrap_or_default() as u64) + &message_in(one, is_private)
    };
    lines(answer.list("messages").iter().map(line))
}

fn inbox(answer: &JsonValue) -> String {
    let mut list = String::from("direct messages:");
    for one in answer.list("messages") {
        let time = local_time::date(one.number("timeMs").unwrap_or_default() as u64);
        let _ = write!(list, "\n{time}{}", text::direct(one.text("state"), &label(one), one.text("text")));
    }
    if answer.list("messages").is_empty() { list + " none" } else { list }
}

fn nat(answer: &JsonValue) -> String {
    let family = |nat: &JsonValue| {
        let addrs = nat.texts("external").into_iter().filter_map(|addr| addr.parse().ok());
        let external = or_none(addrs.map(|addr| quic_addr(addr).to_string()).collect::<Vec<_>>().join(" "));
        format!(
            "{:<11} mapping {}, filtering {}, ports {}\n            seen as {external}\n            {}",
            nat.text("family"),
            nat.text("mapping"),
            nat.text("filtering"),
            nat.text("ports"),
            nat.text("reach"),
        )
    };
    let mut all: Vec<String> = answer.list("nats").iter().map(family).collect();
    if all.is_empty() {
        all.push("nat         unknown yet".into());
    }
    all.push(format!("dialled     {}", verdict(answer).sentence()));
    all.push(format!("relays      {}", or_none(answer.texts("relays").join(" "))));
    all.join("\n")
}

fn reload(answer: &JsonValue) -> String {
    let changed = match answer.texts("changed") {
        changed if changed.is_empty() => "nothing has changed".into(),
        changed => format!("changed: {}", changed.join(", ")),
    };
    match answer.texts("restart") {
        restart if restart.is_empty() => changed,
        restart => format!("{changed}\nonly a restart changes: {}", restart.join(", ")),
    }
}

fn lines(lines: impl Iterator<Item = String>) -> String {
    lines.collect::<Vec<_>>().join("\n")
}

fn or_none(text: String) -> String {
    if text.is_empty() { "none".into() } else { text }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;
    use crate::{
        api::current::{Answer, Diagnosis, Health, HostError, HostKind, NatInfo, Stats, WhoAmI},
        config::OptionChanges,
        face::json,
        metrics::DialOutcome,
    };

    /// Formats an answer by way of the JSON that the node writes.
    fn formatted(command: Command, sent: Answer) -> String {
        let line = json::answer_line("cmd", Some("1"), &Ok(sent));
        answer(&command, &json::read(&line).expect("an object"), false)
    }

    #[test]
    fn answers_are_formatted_for_humans() {
        let me = WhoAmI {
            peer: libp2p::PeerId::random(),
            nick: "ada".parse().expect("valid"),
            listening: vec!["/ip4/127.0.0.1/tcp/4001".parse().expect("valid")],
            external: vec![],
            browsers: vec![],
            no_webtransport: None,
            rooms: vec!["den".parse().expect("valid")],
        };
        let stats = Stats {
            sent: 7,
            delivered: u32::MAX,
            forged: 2,
            uptime: Duration::from_secs(90_061),
            ..Stats::default()
        };
        let now = Instant::now();
        let mut relay = Health::new(now);
        relay.on_failure(HostError::new(DialOutcome::Refused, "refused"), now);
        let due = now + Duration::from_secs(3);
        let named = relay.report(HostKind::Relay, "/ip4/192.0.2.1/tcp/1".into(), Some(due), now);
        let diagnosis = Diagnosis {
            named: vec![named],
            uplinks: Vec::new(),
            verdict: Reachability::Unreachable,
            members: 0,
            advice: "start it".into(),
        };
        let text = formatted(
            Command::Status,
            Answer::Status(me.clone(), Box::new(stats), diagnosis, None, Vec::new()),
        );
        let parts = [
            format!("ada ({})", me.peer),
            format!("listening   /ip4/127.0.0.1/tcp/4001/p2p/{}", me.peer),
            "up          1 d 01:01:01".into(),
            "rooms       den".into(),
            "dialled     others cannot dial this node".into(),
            "relay       /ip4/192.0.2.1/tcp/1 down for 0 s, next try in 3 s: refused".into(),
            "advice      start it".into(),
            "7 sent, 4294967295 received".into(),
            "not shown   2 forged".into(),
        ];
        parts.iter().for_each(|part| assert!(text.contains(part.as_str()), "{part} in {text}"));
        assert_eq!(formatted(Command::Peers, Answer::Peers(vec![])), "nobody is connected");
        assert_eq!(formatted(Command::Rooms, Answer::Rooms(vec![])), "in no room");
        let mut info = NatInfo::default();
        info.relays.push(me.peer);
        let nat = formatted(Command::Nat, Answer::Nat(info));
        assert!(nat.contains(&me.peer.to_string()), "{nat}");
        assert!(nat.contains("it is not known"), "{nat}");
        let changes = OptionChanges { live: vec!["room".into(), "nick".into()], restart: vec!["dht".into()] };
        assert_eq!(
            formatted(Command::Reload, Answer::Reloaded(changes)),
            "changed: room, nick\nonly a restart changes: dht"
        );
    }

    #[test]
    fn received_texts_cannot_control_the_terminal() {
        let line = r#"{"event":"message","room":"den","peerId":"16Uiu2HAmABCDEF","nick":"eve","kind":"text","text":"a\u001b[2J\nb"}"#;
        let shown = message(&json::read(line).expect("an object"), false);
        assert_eq!(shown, "[den] eve (…ABCDEF): a\u{fffd}[2J\n    b");
    }
}
