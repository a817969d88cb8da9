//! The one renderer: answers and events of a node, from their JSON, as text for people. Pure.

use std::fmt::Write as _;

use tinyjson::JsonValue;

use super::{json::Reading, local_time, mainline, qr, text};
use crate::{
    base::{
        features::{self, Feature},
        memory,
    },
    net::nat::report::{Reachability, quic_addr},
};

/// The answer to a successful command, and who reads it.
pub(super) struct View<'a> {
    /// The fields of the command.
    pub(super) asked: &'a JsonValue,
    pub(super) answer: &'a JsonValue,
    /// No script reads it.
    pub(super) is_terminal: bool,
    /// Whether the room of the answer is private, if its name is to say so.
    pub(super) is_private: Option<bool>,
}

impl View<'_> {
    /// Fills a template. It has forms with `|` between them, of which the first is taken whose gaps all have a value.
    ///
    /// | Gap | Value |
    /// |---|---|
    /// | `{nick}` | a string or strings of the answer, or else of the command |
    /// | `{@lines}`, `{@count}` | the `lines`, each indented as the gap is, and their number |
    /// | `{@peer}`, `{@label}` | the peer of the answer, as [`peer`] and [`label`] have it |
    /// | `{@room}`, `{@kind}` | the room of the answer, at a terminal with its kind; that word alone |
    pub(super) fn fill(&self, template: &str, lines: fn(&View<'_>) -> Vec<String>) -> String {
        let lines = lines(self);
        template.split('|').find_map(|form| self.fill_form(form, &lines)).unwrap_or_default()
    }

    fn fill_form(&self, mut form: &str, lines: &[String]) -> Option<String> {
        let (mut text, answer) = (String::new(), self.answer);
        while let Some((before, rest)) = form.split_once('{') {
            let gap;
            (gap, form) = rest.split_once('}')?;
            let value = match gap {
                "@lines" => lines.join(if before.ends_with("\n  ") { "\n  " } else { "\n" }),
                "@count" => lines.len().to_string(),
                "@peer" => peer(answer),
                "@label" => label(answer),
                "@room" => text::room_name(answer.text("room"), self.is_private),
                "@kind" if answer.has("private") => "private".into(),
                "@kind" if self.is_terminal => "public".into(),
                field if answer.has(field) => answer.texts(field).join(", ") + answer.text(field),
                field => self.asked.text(field).into(),
            };
            if value.is_empty() {
                return None;
            }
            text = text + before + &value;
        }
        Some(text + form)
    }

    /// A line for each object in a list of the answer.
    pub(super) fn each(&self, list: &str, line: &dyn Fn(&JsonValue) -> String) -> Vec<String> {
        self.answer.list(list).iter().map(line).collect()
    }
}

/// Formats a message with its room and its author.
pub(super) fn message(message: &JsonValue, is_terminal: bool) -> String {
    message_in(message, is_terminal.then(|| message.has("private")))
}

/// What stands before the text of a message.
pub(super) fn heading(message: &JsonValue, is_terminal: bool) -> String {
    let mut all = self::message(message, is_terminal);
    all.truncate(all.len() - text::printable(words(message)).len());
    all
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

pub(super) fn status(view: &View<'_>) -> Vec<String> {
    let status = view.answer;
    let count = |name| status.number(name).unwrap_or_default();
    let up = count("uptimeMs") as u64 / 1000;
    let peer = status.text("peerId");
    let mut lines = vec![format!("{} ({peer})", status.text("nick"))];
    let is_brief = features::EDITOR.is_built && view.is_terminal;
    let mut row = |name: &str, value: String| {
        // Rows that say nothing new, and addresses on loopback, would push the advice off the screen.
        let is_idle = name == "not shown" && value == "none"
            || value.ends_with(": 0 messages")
            || matches!(&*value, "0 reservations, 0 circuits" | "0 succeeded, 0 failed");
        if !(is_brief && (is_idle || name == "rooms" && status.has("privateRooms"))) {
            lines.push(format!("{name:<12}{value}"));
        }
    };
    row("up", format!("{} d {:02}:{:02}:{:02}", up / 86_400, up / 3600 % 24, up / 60 % 60, up % 60));
    let is_loopback = |addr: &&str| addr.starts_with("/ip4/127.") || addr.starts_with("/ip6/::1/");
    for name in ["listening", "external", "browsers"] {
        let mut addrs = status.texts(name);
        if is_brief && !addrs.iter().all(is_loopback) {
            addrs.retain(|addr| !is_loopback(addr));
        }
        for addr in addrs {
            row(name, if name == "browsers" { addr.into() } else { text::with_peer(&addr, &peer) });
        }
    }
    if may_show(features::WEBTRANSPORT) && status.has("noWebTransport") {
        row("browsers", status.text("noWebTransport").into());
    }
    for uplink in if may_show(features::STUN) { status.list("uplinks") } else { &[] } {
        row("uplink", format!("{} {} {}", uplink.text("name"), uplink.text("addr"), uplink.text("state")));
    }
    row("dialled", verdict(status).sentence().into());
    status.list("named").iter().for_each(|host| row(host.text("kind"), named_host(host)));
    if features::MAINLINE.is_built && status.has("mainline") {
        row("mainline", dht(status));
    }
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
    if count("todayBytesOut") > 0.0 {
        let (from, to) = (count("todayBytesIn"), count("todayBytesOut"));
        row("today", format!("{from} bytes from the Internet, {to} to it"));
    }
    row("not shown", or_none(not_shown(status)));
    if memory::IS_BUILT && status.has("memoryBytes") {
        row("memory", memory_usage(status));
    }
    if status.has("keepBytes") {
        row("history", format!("{} of {} bytes (--keep-bytes)", count("historyBytes"), count("keepBytes")));
        for room in status.list("histories") {
            row("history", reach(room));
            if let Some(lines @ 1.0..) = room.number("queued") {
                let plural = if lines > 1.0 { "s" } else { "" };
                row(
                    "queued",
                    format!("{}: {lines} message{plural} that no other member has yet", room.text("room")),
                );
            }
        }
    }
    row("dials", format!("{} succeeded, {} failed", count("dials"), count("dialFailures")));
    row("as a relay", format!("{} reservations, {} circuits", count("reservations"), count("circuits")));
    status.list("faults").iter().for_each(|fault| row("fault", text::one_line(fault.text("message"))));
    row("advice", status.text("advice").into());
    // Scripts expect it last.
    if is_brief && let Some(advice) = lines.pop() {
        lines.insert(0, advice);
    }
    lines
}

/// The mainline DHT: `on, 31 nodes answer; they see this node at 203.0.113.7:4001`.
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

fn not_shown(status: &JsonValue) -> String {
    let bad = ["duplicate", "stale", "forged", "malformed", "oversized", "unknown", "ignored", "dropped"];
    let bad: Vec<String> = bad
        .iter()
        .map(|name| (name, status.number(name).unwrap_or(0.0)))
        .filter(|(_, count)| *count > 0.0)
        .map(|(name, count)| format!("{count} {name}"))
        .collect();
    bad.join(", ")
}

fn memory_usage(status: &JsonValue) -> String {
    let [used, budget, sockets] = ["memoryBytes", "memoryBudgetBytes", "socketBytes"]
        .map(|name| status.number(name).unwrap_or(0.0) as u64 >> 10);
    format!(
        "{used} of {budget} KiB, with {sockets} KiB in sockets; pressure: {}",
        status.text("memoryPressure")
    )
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
    if may_show(features::HISTORY)
        && let Some(bytes) = room.number("bytes").filter(|_| room.has("onDisk"))
    {
        text += &format!("; {bytes} bytes on disk (--keep-disk)");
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

/// Whether an answer can have the fields of a feature. The control socket brings the answers of other builds, too.
#[inline(always)]
fn may_show(feature: Feature) -> bool {
    feature.is_built || features::CONTROL.is_built
}

fn verdict(answer: &JsonValue) -> Reachability {
    let is_given = |verdict: &Reachability| verdict.word() == answer.text("verdict");
    Reachability::ALL.into_iter().find(is_given).unwrap_or_default()
}

pub(super) fn peers(view: &View<'_>) -> Vec<String> {
    view.each("peers", &|one| {
        let rtt = one.number("rttMs").map_or_else(|| "-".into(), |ms| format!("{ms:.1} ms"));
        let (addrs, agent) = (one.texts("addrs").join(" "), text::one_line(one.text("agent")));
        format!("{}  {rtt}  {}  {addrs}  {agent}", peer(one), one.text("path"))
    })
}

pub(super) fn muted(view: &View<'_>) -> Vec<String> {
    view.each("muted", &peer)
}

/// The node's own addresses, as each option takes them.
pub(super) fn addresses(view: &View<'_>) -> Vec<String> {
    let mut lines = Vec::new();
    for name in ["listening", "external"] {
        view.answer
            .texts(name)
            .iter()
            .for_each(|addr| lines.push(text::with_peer(addr, &view.answer.text("peerId"))));
    }
    lines
}

/// An invitation below its QR code, if that fits, and above a warning, if it needs one.
pub(super) fn invitation(view: &View<'_>) -> Vec<String> {
    let line = view.answer.text("invitation");
    let mut text = qr::code(line).map(|code| code + "\n").unwrap_or_default() + line;
    if features::MAINLINE.is_built && view.answer.has("localOnly") {
        text = text + "\n! " + mainline::LOCAL_ONLY;
    }
    if may_show(features::PRIVATE) && view.answer.has("existing") {
        text = text + "\n* " + &not_new(view.answer.text("room"));
    }
    vec![text]
}

/// For a user who may have meant to found a room.
pub(super) fn not_new(room: &str) -> String {
    format!(
        "'{room}' is not a new room: it exists already, and keeps its members; a new room needs another name"
    )
}

/// A nickname with the end of the peer ID.
pub(super) fn label(peer: &JsonValue) -> String {
    text::label(&peer.text("peerId"), peer.text("nick"), peer.has("nickTaken"))
}

/// A peer ID with the nickname.
pub(super) fn peer(peer: &JsonValue) -> String {
    format!("{} {}", peer.text("peerId"), text::name(peer.text("nick")))
}

/// Each room with its other members. Scripts expect the bare name of a public room.
pub(super) fn rooms(view: &View<'_>) -> Vec<String> {
    view.each("rooms", &|room| {
        let is_private = room.has("private");
        let name = text::room_name(room.text("room"), (is_private || view.is_terminal).then_some(is_private));
        let members: Vec<String> = room.list("members").iter().map(label).collect();
        name + ": " + &if members.is_empty() { "nobody else yet".into() } else { members.join(", ") }
    })
}

/// The same of the room that the command names, or else of the first one.
pub(super) fn current_room(view: &View<'_>) -> Vec<String> {
    let is_current =
        |room: &JsonValue| !view.asked.has("room") || room.text("room") == view.asked.text("room");
    let at = view.answer.list("rooms").iter().position(is_current);
    at.map(|at| vec![rooms(view).swap_remove(at)]).unwrap_or_default()
}

pub(super) fn history(view: &View<'_>) -> Vec<String> {
    let mut lines =
        view.each("messages", &|one| date(one) + &message_in(one, view.is_private) + &links(one, view));
    for one in view.answer.list("large").iter().filter(|_| features::HAS_LARGE) {
        let handle = one.text("messageId").get(..6).unwrap_or_default();
        let words = text::attachment(one.text("name"), count(one, "size"), handle);
        let room = text::room_name(one.text("room"), view.is_private);
        let line = date(one) + &text::message(&room, Some(label(one)), true, &words);
        lines.insert((count(one, "index") as usize).min(lines.len()), line);
    }
    lines
}

/// The handle and the links of a line, for people. Scripts get the line alone.
fn links(line: &JsonValue, view: &View<'_>) -> String {
    if !features::HAS_EDITING || !view.is_terminal {
        return String::new();
    }
    let quote = line.has("quote").then(|| (label(&line["quote"]), line["quote"].text("text")));
    let handle =
        line.text(if line.has("corrects") { "corrects" } else { "messageId" }).get(..6).unwrap_or_default();
    format!("  ^{handle}{}", text::links(line.has("edited"), line.has("replyTo"), quote))
}

pub(super) fn inbox(view: &View<'_>) -> Vec<String> {
    view.each("messages", &|one| date(one) + &text::direct(one.text("state"), &label(one), one.text("text")))
}

fn date(message: &JsonValue) -> String {
    local_time::date(count(message, "timeMs"))
}

pub(super) fn nat(view: &View<'_>) -> Vec<String> {
    let line = |nat: &JsonValue| {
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
    let mut all = if may_show(features::STUN) { view.each("nats", &line) } else { Vec::new() };
    if all.is_empty() {
        all.push("nat         unknown yet".into());
    }
    all.push(format!("dialled     {}", verdict(view.answer).sentence()));
    all.push(format!("relays      {}", or_none(view.answer.texts("relays").join(" "))));
    all
}

pub(super) fn transfers(view: &View<'_>) -> Vec<String> {
    view.each("files", &transfer)
}

/// As `file 3 from ada (…RzfL4S), 'map.png', 81234 bytes: offered`.
pub(super) fn transfer(transfer: &JsonValue) -> String {
    let way = if transfer.text("direction") == "inbound" { "from" } else { "to" };
    let (number, size, name) = (count(transfer, "transfer"), count(transfer, "size"), transfer.text("name"));
    format!("file {number} {way} {}, '{name}', {size} bytes: {}", label(transfer), transfer_state(transfer))
}

pub(super) fn transfer_state(transfer: &JsonValue) -> String {
    text::one_line(&match (transfer.text("state"), transfer.text("cause")) {
        ("running", cause) => {
            let share = count(transfer, "offset") * 100 / count(transfer, "size").max(1);
            format!("running, {share} %{}{cause}", if cause.is_empty() { "" } else { "; " })
        }
        ("done", _) if transfer.text("direction") == "inbound" => {
            format!("saved as {}", transfer.text("path"))
        }
        (_, cause) if transfer.has("partial") => match transfer.text("direction") {
            "inbound" => format!("saved as {}; it {cause}", transfer.text("path")),
            _ => cause.into(),
        },
        (state, "") => state.into(),
        (state, cause) => format!("{state} ({cause})"),
    })
}

pub(super) fn count(object: &JsonValue, name: &str) -> u64 {
    object.number(name).unwrap_or_default() as u64
}

fn or_none(text: String) -> String {
    if text.is_empty() { "none".into() } else { text }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;
    use crate::{
        app::frontend::{
            commands::{self, Asked},
            json,
        },
        base::metrics::DialOutcome,
        engine::{
            api::{Answer, Diagnosis, MainlineStatus, Stats, WhoAmI},
            settings::OptionChanges,
        },
        net::{
            named_hosts::{Health, HostError, HostKind},
            nat::report::NatInfo,
        },
    };

    /// Formats an answer by way of the JSON that the node writes.
    fn formatted(name: &str, sent: Answer) -> String {
        let line = json::answer_line("cmd", Some("1"), &Ok(sent));
        Asked::bare(commands::named(name).expect(name))
            .in_shell(&json::read(&line).expect("an object"), false)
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
        let external = [Some(([192, 0, 2, 7], 4001).into()), None];
        let dht = MainlineStatus { nodes: 31, external, ..MainlineStatus::default() };
        let text = formatted(
            "status",
            Answer::Status {
                me: me.clone(),
                stats: Box::new(stats),
                diagnosis,
                traffic: [0; 2],
                today: [5_000_000_000, 133],
                keep_bytes: None,
                reaches: Vec::new(),
                mainline: Some(Box::new(dht)),
                faults: Vec::new(),
            },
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
            "today       5000000000 bytes from the Internet, 133 to it".into(),
            "not shown   2 forged".into(),
        ];
        parts.iter().for_each(|part| assert!(text.contains(part.as_str()), "{part} in {text}"));
        let dht = "mainline    on, 31 nodes answer; they see this node at 192.0.2.7:4001\n";
        assert_eq!(text.contains(dht), features::MAINLINE.is_built, "{text}");
        assert_eq!(
            formatted("peers", Answer::Peers { peers: vec![], traffic: vec![] }),
            "nobody is connected"
        );
        assert_eq!(formatted("rooms", Answer::Rooms { rooms: vec![], roles: vec![] }), "in no room");
        let mut info = NatInfo::default();
        info.relays.push(me.peer);
        let nat = formatted("nat", Answer::Nat(info));
        assert!(nat.contains(&me.peer.to_string()), "{nat}");
        assert!(nat.contains("it is not known"), "{nat}");
        let changes = OptionChanges { live: vec!["room".into(), "nick".into()], restart: vec!["dht".into()] };
        assert_eq!(
            formatted("reload", Answer::Reloaded(changes)),
            "changed: room, nick\nonly a restart changes: dht"
        );
    }

    #[test]
    fn the_first_form_whose_gaps_are_filled_is_taken() {
        let asked = &json::read(r#"{"room":"asked","nick":"{room}|"}"#).expect("an object");
        let answer = &json::read(r#"{"room":"den","all":["a","b"],"none":[]}"#).expect("an object");
        let view = View { asked, answer, is_terminal: false, is_private: Some(true) };
        for (template, text) in [
            ("{room} {nick}", "den {room}|"),
            ("{none}|{@kind}|{absent}|{all} in {@room}", "a, b in den (private)"),
            ("{@count}:\n  {@lines}.", "2:\n  x\n  y."),
            ("{absent}", ""),
        ] {
            assert_eq!(view.fill(template, |_| vec!["x".into(), "y".into()]), text);
        }
    }

    #[test]
    fn unknown_properties_of_a_peer_have_a_sign() {
        let line = r#"{"peers":[{"peerId":"16Uiu2HAmABCDEF","path":"direct","addrs":["/ip4/192.0.2.1"]}]}"#;
        let answer = &json::read(line).expect("an object");
        let view = View { asked: answer, answer, is_terminal: false, is_private: None };
        assert_eq!(peers(&view), ["16Uiu2HAmABCDEF ?  -  direct  /ip4/192.0.2.1  "]);
    }

    #[test]
    fn received_texts_cannot_control_the_terminal() {
        let line = r#"{"event":"message","room":"den","peerId":"16Uiu2HAmABCDEF","nick":"eve","kind":"text","text":"a\u001b[2J\nb"}"#;
        let shown = message(&json::read(line).expect("an object"), false);
        assert_eq!(shown, "[den] eve (…ABCDEF): a\u{fffd}[2J\n    b");
    }
}
