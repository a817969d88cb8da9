//! Renders a node's answers and events as text for people.
//!
//! The input is always their JSON form, so the chat and the command-line clients share this code. The table
//! of commands (`commands/table.rs`) gives each command a template and a function that builds its lines, and
//! [`View::fill`] combines the two. Most functions here that take a `View` are such functions, and are named
//! after the command whose answer they format.

mod status;

use tinyjson::JsonValue;
use warren_model::{
    features::{self, Feature},
    leaf,
};
use warren_net::internal::nat::report::{Reachability, quic_addr};

pub(super) use self::status::status;
use super::{
    json::{self, Reading},
    local_time, mainline, qr, text,
};

/// The answer to a successful command, with the context that is needed to render it.
pub(super) struct View<'a> {
    /// The fields of the command.
    pub(super) command_fields: &'a JsonValue,
    pub(super) answer: &'a JsonValue,
    /// Whether a person reads the output, rather than a script.
    pub(super) is_terminal: bool,
    /// Whether the answer's room is private. `None` shows the room's name without that information.
    pub(super) is_private: Option<bool>,
}

impl View<'_> {
    /// Fills in a template. A template has alternative forms separated by `|`, and the first form whose
    /// placeholders all have a value is used.
    ///
    /// | Placeholder | Value |
    /// |---|---|
    /// | `{nick}` | a string or strings of the answer, or else of the command |
    /// | `{@lines}`, `{@count}` | the `lines`, each indented like the placeholder, and their number |
    /// | `{@peer}`, `{@label}` | the peer of the answer, as formatted by [`peer`] and [`label`] |
    /// | `{@room}`, `{@kind}` | the answer's room, at a terminal with its kind; `private` or `public` alone |
    pub(super) fn fill(&self, template: &str, lines: fn(&View<'_>) -> Vec<String>) -> String {
        let lines = lines(self);
        template.split('|').find_map(|form| self.fill_form(form, &lines)).unwrap_or_default()
    }

    /// Fills in one form of a template. Returns `None` if a placeholder has no value.
    fn fill_form(&self, mut form: &str, lines: &[String]) -> Option<String> {
        let mut text = String::new();
        let answer = self.answer;
        while let Some((before, rest)) = form.split_once('{') {
            let placeholder;
            (placeholder, form) = rest.split_once('}')?;
            let value = match placeholder {
                "@lines" => lines.join(if before.ends_with("\n  ") { "\n  " } else { "\n" }),
                "@count" => lines.len().to_string(),
                "@peer" => peer(answer),
                "@label" => label(answer),
                "@room" => text::room_name(answer.text("room"), self.is_private),
                "@kind" if answer.has("private") => "private".into(),
                "@kind" if self.is_terminal => "public".into(),
                // The field is either an array or a string, so one of the two terms is empty.
                field if answer.has(field) => answer.texts(field).join(", ") + answer.text(field),
                field => self.command_fields.text(field).into(),
            };
            if value.is_empty() {
                return None;
            }
            text = text + before + &value;
        }
        Some(text + form)
    }

    /// Formats each element of the answer's array `list` as a line.
    pub(super) fn each(&self, list: &str, line: &dyn Fn(&JsonValue) -> String) -> Vec<String> {
        self.answer.list(list).iter().map(line).collect()
    }
}

/// Formats a message with its room and its author.
pub(super) fn message(message: &JsonValue, is_terminal: bool) -> String {
    message_in(message, is_terminal.then(|| message.has("private")))
}

/// Returns the part of a formatted message that precedes its text.
pub(super) fn heading(message: &JsonValue, is_terminal: bool) -> String {
    let mut formatted = self::message(message, is_terminal);
    formatted.truncate(formatted.len() - text::printable(message_text(message)).len());
    formatted
}

/// Formats a `gap` event.
pub(super) fn gap(gap: &JsonValue) -> String {
    let author = if !gap.has("peerId") {
        None
    } else if gap.has("device") {
        Some(label_via(gap.text("device"), gap))
    } else {
        Some(label(gap))
    };
    text::gap(gap.text("room"), author, gap.number("count").unwrap_or_default() as u32)
}

/// Formats a message. `is_private` is whether its room is private, or `None` to leave that out.
fn message_in(message: &JsonValue, is_private: Option<bool>) -> String {
    let author = match message.text("peerId") {
        _ if message.text("event") == "said" => Some("you".into()),
        "" => None,
        _ => Some(author(message)),
    };
    let room = message.text("room");
    let subject = message.text("subject");
    let room = if subject.is_empty() { room.into() } else { text::one_line(&format!("{room}/{subject}")) };
    text::message(
        &text::room_name(&room, is_private),
        author,
        message.text("kind") == "action",
        message_text(message),
    )
}

/// Labels the author of a message.
///
/// A message that has crossed the link between a leaf and its hub has the field `takenMs`. Such a message is
/// signed by the end that received it, so the label includes that end's peer ID.
fn author(message: &JsonValue) -> String {
    if !may_show(features::LEAVES) || !message.has("takenMs") || !message.has("subject") {
        return label(message);
    }
    label_via(if message.has("device") { message.text("device") } else { leaf::HUB }, message)
}

/// Labels the far end of a leaf's link with the node that has signed an event for it.
fn label_via(name: &str, event: &JsonValue) -> String {
    format!(
        "{} (via {})",
        text::one_line(&warren_model::label::name(name)),
        warren_model::label::short(&event.text("peerId"))
    )
}

/// Returns the text of a message, or its base64 form if the payload is not text.
pub(super) fn message_text(message: &JsonValue) -> &str {
    if message.has("bytes") { message.text("bytes") } else { message.text("text") }
}

/// Whether an answer may contain the fields of a feature. With the control socket, the answer may come from a
/// node that was built with other features.
#[inline(always)]
fn may_show(feature: Feature) -> bool {
    feature.is_built || features::CONTROL.is_built
}

/// Returns whether peers can dial the node, according to the answer's `verdict` field.
fn verdict(answer: &JsonValue) -> Reachability {
    let is_given = |verdict: &Reachability| verdict.word() == answer.text("verdict");
    Reachability::ALL.into_iter().find(is_given).unwrap_or_default()
}

pub(super) fn peers(view: &View<'_>) -> Vec<String> {
    view.each("peers", &|one| {
        let rtt = one.number("rttMs").map_or_else(|| "-".into(), |ms| format!("{ms:.1} ms"));
        let addrs = one.texts("addrs").join(" ");
        let agent = text::one_line(one.text("agent"));
        format!("{}  {rtt}  {}  {addrs}  {agent}", peer(one), one.text("path"))
    })
}

/// Formats the answer to `ping`, as in `pi (…RzfL4S): 12.4 ms, direct by TCP at /ip4/192.0.2.1/tcp/4001`.
pub(super) fn pong(pong: &JsonValue) -> String {
    let ms = pong.number("rttMs").unwrap_or_default();
    text::one_line(&format!("{}: {ms} ms, {}", name_or_id(pong), route(pong)))
}

/// Formats the reason for which a ping was relayed.
pub(super) fn why_relayed(pong: &JsonValue) -> String {
    text::one_line(&format!("relayed because {}", pong.text("advice")))
}

/// Formats the path to a peer. The transport and the address are those of the relay, if there is one.
fn route(route: &JsonValue) -> String {
    let way = match json::value::field(route, "relay") {
        Some(relay) => format!("through the relay {}", name_or_id(relay)),
        None => "direct".into(),
    };
    format!("{way} by {} at {}", route.text("transport"), route.text("addr"))
}

/// Like [`label`], but only the end of the peer ID for a peer without a name, which is usual for a relay.
fn name_or_id(peer: &JsonValue) -> String {
    if peer.has("nick") { label(peer) } else { warren_model::label::short(&peer.text("peerId")) }
}

pub(super) fn muted(view: &View<'_>) -> Vec<String> {
    view.each("muted", &peer)
}

/// Lists the node's own addresses with its peer ID, in the form that options accept.
pub(super) fn addresses(view: &View<'_>) -> Vec<String> {
    let mut lines = Vec::new();
    for name in ["listening", "external"] {
        for addr in view.answer.texts(name) {
            lines.push(text::with_peer(&addr, &view.answer.text("peerId")));
        }
    }
    lines
}

/// Formats an invitation, with its QR code above it and any notes and warnings below.
pub(super) fn invitation(view: &View<'_>) -> Vec<String> {
    let mut text =
        qr_code(view.answer).map(|code| code + "\n").unwrap_or_default() + view.answer.text("invitation");
    if view.is_terminal {
        for note in terms(view.answer) {
            text += "\n* ";
            text += &note;
        }
    }
    if features::MAINLINE.is_built && view.answer.has("localOnly") {
        text = text + "\n! " + mainline::LOCAL_ONLY;
    }
    if may_show(features::PRIVATE) && view.answer.has("existing") {
        text = text + "\n* " + &existing_room_warning(view.answer.text("room"));
    }
    vec![text]
}

/// Draws the QR code of an invitation's link, or else of the invitation. The result must pass through
/// [`qr::fitted`] before it is shown.
pub(super) fn qr_code(answer: &JsonValue) -> Option<String> {
    match answer.text("link") {
        "" => qr::code(answer.text("invitation")),
        link => qr::code(&without_addresses(link)),
    }
}

/// Removes the node's addresses (the parameters `a` and `m`) from a link, where they take up most of the
/// length. The page that the link opens contains them already.
fn without_addresses(link: &str) -> String {
    let Some((start, rest)) = link.split_once('?') else { return link.into() };
    let (parameters, secret) = rest.split_at(rest.find('#').unwrap_or(rest.len()));
    let kept: Vec<&str> =
        parameters.split('&').filter(|one| !one.starts_with("a=") && !one.starts_with("m=")).collect();
    let separator = if kept.is_empty() { "" } else { "?" };
    [start, separator, &kept.join("&"), secret].concat()
}

/// Returns notes for the user on how an invitation can be used, by whom, and until when.
pub(super) fn terms(answer: &JsonValue) -> Vec<String> {
    let mut notes = Vec::new();
    if answer.has("link") {
        notes.push(format!("a phone opens this link, or its QR code: {}", answer.text("link")));
    }
    // Only an invitation to a private room has a secret, which follows the `#`.
    if answer.text("invitation").contains('#') {
        let who = if answer.has("once") { "the first device that uses" } else { "whoever has" };
        let end = answer.number("expiresMs").map_or("it is revoked".into(), |ms| local_time::date(ms as u64));
        notes.push(format!("this is a secret: {who} it can join until {}", end.trim_end()));
    }
    notes
}

/// Returns the warning for a user who may have meant to create a room that exists already.
pub(super) fn existing_room_warning(room: &str) -> String {
    format!(
        "'{room}' is not a new room: it exists already, and keeps its members; a new room needs another name"
    )
}

/// Formats a peer as its nickname and the end of its peer ID.
pub(super) fn label(peer: &JsonValue) -> String {
    text::label(&peer.text("peerId"), peer.text("nick"), peer.has("nickTaken"))
}

/// Formats a peer as its full peer ID and its nickname.
pub(super) fn peer(peer: &JsonValue) -> String {
    format!("{} {}", peer.text("peerId"), warren_model::label::name(peer.text("nick")))
}

/// Lists each room with its other members. Scripts expect the bare name of a public room.
pub(super) fn rooms(view: &View<'_>) -> Vec<String> {
    view.each("rooms", &|room| {
        let is_private = room.has("private");
        let name = text::room_name(room.text("room"), (is_private || view.is_terminal).then_some(is_private));
        let hub = json::value::field(room, "hub");
        let members: Vec<String> = room.list("members").iter().chain(hub).map(label).collect();
        let mut parts = vec![members.join(", ")];
        if may_show(features::LEAVES) {
            parts.push(online_leaves(room.list("leaves")));
        }
        parts.retain(|part| !part.is_empty());
        let others: String = if parts.is_empty() { "nobody else yet".into() } else { parts.join("; ") };
        name + ": " + &others
    })
}

/// Maximum number of leaves that are named in a room's line. A hub can have thousands.
const NAMED_LEAVES: usize = 10;

fn online_leaves(leaves: &[JsonValue]) -> String {
    let named: Vec<String> = leaves.iter().take(NAMED_LEAVES).map(label).collect();
    match leaves.len() - named.len() {
        _ if named.is_empty() => String::new(),
        0 => format!("leaves: {}", named.join(", ")),
        more => format!("leaves: {} and {more} more", named.join(", ")),
    }
}

/// Like [`rooms`], but only for the room that the command names, or else for the first room.
pub(super) fn current_room(view: &View<'_>) -> Vec<String> {
    let is_current = |room: &JsonValue| {
        !view.command_fields.has("room") || room.text("room") == view.command_fields.text("room")
    };
    match view.answer.list("rooms").iter().position(is_current) {
        Some(at) => vec![rooms(view).swap_remove(at)],
        None => Vec::new(),
    }
}

/// Lists the messages of a history, with each attachment inserted at its original position.
pub(super) fn history(view: &View<'_>) -> Vec<String> {
    let mut lines = view
        .each("messages", &|one| date(one) + &message_in(one, view.is_private) + &terminal_suffix(one, view));
    if !features::HAS_LARGE {
        return lines;
    }
    // Attachments come in a list of their own, since their contents are too large for a message.
    for one in view.answer.list("large") {
        let description =
            text::attachment(one.text("name"), count(one, "size"), short_id(one.text("messageId")));
        let room = text::room_name(one.text("room"), view.is_private);
        let is_action = true;
        let line = date(one) + &text::message(&room, Some(label(one)), is_action, &description);
        lines.insert((count(one, "index") as usize).min(lines.len()), line);
    }
    lines
}

/// Returns the first six digits of a message's ID, which are the form that the user sees and types.
fn short_id(id: &str) -> &str {
    id.get(..6).unwrap_or_default()
}

/// Returns the suffix of a message at a terminal: the short ID by which commands refer to it, and whether it
/// was edited or is a reply. Scripts get no suffix.
fn terminal_suffix(message: &JsonValue, view: &View<'_>) -> String {
    if !features::HAS_EDITING || !view.is_terminal {
        return String::new();
    }
    let quote = json::value::field(message, "quote").map(|quote| (label(quote), quote.text("text")));
    // A message that edits or deletes another one (`corrects`) shows the ID of that other message.
    let id = short_id(message.text(if message.has("corrects") { "corrects" } else { "messageId" }));
    format!("  ^{id}{}", text::links(message.has("edited"), message.has("replyTo"), quote))
}

pub(super) fn inbox(view: &View<'_>) -> Vec<String> {
    view.each("messages", &|one| date(one) + &text::direct(one.text("state"), &label(one), one.text("text")))
}

/// Formats the time of a message. For a leaf's message, that is when the leaf first published it (`takenMs`).
pub(super) fn date(message: &JsonValue) -> String {
    local_time::date(count(message, if message.has("takenMs") { "takenMs" } else { "timeMs" }))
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
    let mut lines = if may_show(features::STUN) { view.each("nats", &line) } else { Vec::new() };
    if lines.is_empty() {
        lines.push("nat         unknown yet".into());
    }
    lines.push(format!("dialled     {}", verdict(view.answer).sentence()));
    lines.push(format!("relays      {}", or_none(view.answer.texts("relays").join(" "))));
    lines
}

pub(super) fn transfers(view: &View<'_>) -> Vec<String> {
    view.each("files", &transfer)
}

/// Formats a transfer, as in `file 3 from ada (…RzfL4S), 'map.png', 81234 bytes: offered`.
pub(super) fn transfer(transfer: &JsonValue) -> String {
    let way = if transfer.text("direction") == "inbound" { "from" } else { "to" };
    let number = count(transfer, "transfer");
    let size = count(transfer, "size");
    let name = transfer.text("name");
    format!("file {number} {way} {}, '{name}', {size} bytes: {}", label(transfer), transfer_state(transfer))
}

pub(super) fn transfer_state(transfer: &JsonValue) -> String {
    // A `partial` transfer is that of a folder of which some files were omitted or renamed.
    text::one_line(&match (transfer.text("state"), transfer.text("cause")) {
        ("running", _) => {
            let percent = count(transfer, "offset") * 100 / count(transfer, "size").max(1);
            format!("running, {percent} %{}", transfer_pace(transfer))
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

/// Formats what follows the percentage of a running transfer: its rate, the time left, any cause of delay, and
/// its path. The path comes last, since a progress line is cut off at the edge of the terminal.
pub(super) fn transfer_pace(transfer: &JsonValue) -> String {
    let mut pace = String::new();
    if transfer.has("bytesPerSecond") {
        pace += &format!(", {}", text::rate(count(transfer, "bytesPerSecond")));
    }
    if transfer.has("secondsLeft") {
        pace += &format!(", {} left", text::rough_time(count(transfer, "secondsLeft")));
    }
    if transfer.has("cause") {
        pace += &format!("; {}", transfer.text("cause"));
    }
    if let Some(connection) = json::value::field(transfer, "connection") {
        pace += &format!("; {}", route(connection));
    }
    text::one_line(&pace)
}

/// Returns a numeric field as an integer, or 0 if it is missing.
pub(super) fn count(object: &JsonValue, name: &str) -> u64 {
    object.number(name).unwrap_or_default() as u64
}

fn or_none(text: String) -> String {
    if text.is_empty() { "none".into() } else { text }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use warren_engine::{
        api::{Answer, Diagnosis, MainlineStatus},
        settings::OptionChanges,
    };
    use warren_model::{event::WhoAmI, metrics::Stats};
    use warren_net::internal::{
        named_hosts::{Health, HostError, HostKind},
        nat::report::NatInfo,
        outcomes::DialOutcome,
    };

    use super::*;
    use crate::app::frontend::commands::{self, AnswerContext};

    /// Formats an answer by way of the JSON that the node writes.
    fn formatted(name: &str, sent: Answer) -> String {
        let line = json::answer_line("cmd", Some("1"), &Ok(sent));
        AnswerContext::bare(commands::named(name).expect(name))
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
                reaches: Box::default(),
                mainline: Some(Box::new(dht)),
                faults: Box::default(),
                neglected: Box::default(),
                hold: None,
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
        let rooms = Answer::Rooms { rooms: vec![], roles: vec![], links: vec![] };
        assert_eq!(formatted("rooms", rooms), "in no room");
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
        let command_fields = &json::read(r#"{"room":"asked","nick":"{room}|"}"#).expect("an object");
        let answer = &json::read(r#"{"room":"den","all":["a","b"],"none":[]}"#).expect("an object");
        let view = View { command_fields, answer, is_terminal: false, is_private: Some(true) };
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
    fn the_link_in_a_qr_code_keeps_all_but_the_addresses() {
        for (invitation, wanted) in [
            ("den?p&t=60&m=AA&a=BB&a=CC#secret", "den?p&t=60#secret"),
            ("den?a=BB&a=CC", "den"),
            ("den", "den"),
        ] {
            let page = "http://pi:8080/peer#warren:";
            assert_eq!(without_addresses(&format!("{page}{invitation}")), format!("{page}{wanted}"));
        }
    }

    #[test]
    fn a_running_transfer_has_its_rate_the_time_left_and_its_path() {
        let state = |more: &str| {
            let line = format!(r#"{{"state":"running","size":400,"offset":100{more}}}"#);
            transfer_state(&json::read(&line).expect("an object"))
        };
        assert_eq!(state(""), "running, 25 %");
        assert_eq!(state(r#","cause":"slow""#), "running, 25 %; slow");
        let relay = r#""relay":{"peerId":"16Uiu2HAmABCDEF"},"transport":"TCP","addr":"/ip4/192.0.2.1/tcp/1""#;
        assert_eq!(
            state(&format!(r#","bytesPerSecond":1250000,"secondsLeft":80,"connection":{{{relay}}}"#)),
            "running, 25 %, 1.2 MB/s, 1 min 20 s left; through the relay …ABCDEF by TCP at /ip4/192.0.2.1/tcp/1"
        );
        for (rate, shown) in [(0, "0 B/s"), (999, "999 B/s"), (4096, "4.0 kB/s"), (2_500_000_000, "2.5 GB/s")]
        {
            assert_eq!(text::rate(rate), shown);
        }
        for (seconds, shown) in
            [(59, "59 s"), (3599, "59 min 59 s"), (3660, "1 h 1 min"), (90_000, "1 d 1 h")]
        {
            assert_eq!(text::rough_time(seconds), shown);
        }
    }

    #[test]
    fn unknown_properties_of_a_peer_have_a_sign() {
        let line = r#"{"peers":[{"peerId":"16Uiu2HAmABCDEF","path":"direct","addrs":["/ip4/192.0.2.1"]}]}"#;
        let answer = &json::read(line).expect("an object");
        let view = View { command_fields: answer, answer, is_terminal: false, is_private: None };
        assert_eq!(peers(&view), ["16Uiu2HAmABCDEF ?  -  direct  /ip4/192.0.2.1  "]);
    }

    #[test]
    fn a_reading_has_its_leaf_as_the_author_and_its_own_time() {
        let line = r#"{"room":"den","peerId":"16Uiu2HAmABCDEF","nick":"office","subject":"attic/t","text":"7","timeMs":90000000,"takenMs":60000,"device":"attic"}"#;
        let reading = &json::read(line).expect("an object");
        assert_eq!(date(reading), local_time::date(60_000));
        let is_leaf = message(reading, false) == "[den/attic/t] attic (via …ABCDEF): 7";
        assert_eq!(is_leaf, may_show(features::LEAVES));
    }

    #[test]
    fn received_texts_cannot_control_the_terminal() {
        let line = r#"{"event":"message","room":"den","peerId":"16Uiu2HAmABCDEF","nick":"eve","kind":"text","text":"a\u001b[2J\nb"}"#;
        let shown = message(&json::read(line).expect("an object"), false);
        assert_eq!(shown, "[den] eve (…ABCDEF): a\u{fffd}[2J\n    b");
    }
}
