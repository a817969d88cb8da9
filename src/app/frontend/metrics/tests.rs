//! Parses the encoded metrics strictly, by the rules of OpenMetrics 1.0 as far as they concern this program.

use std::collections::{BTreeMap, BTreeSet};

use warren_engine::api::RoomSnapshot;
use warren_model::{
    limits,
    metrics::{Histogram, RoomCounts, Stats},
};
use warren_net::internal::{
    named_hosts::{Health, HostError, HostKind},
    outcomes::DialOutcome,
};

use super::*;

/// Samples by name and labels.
type Samples = BTreeMap<(String, Vec<(String, String)>), f64>;

/// Parses metrics, and panics if they are invalid.
fn parse(page: &str) -> Samples {
    let body = page.strip_suffix("# EOF\n").expect("its end is marked");
    let (mut samples, mut families) = (Samples::new(), BTreeSet::new());
    let (mut help, mut family, mut kind) = (None, String::new(), String::new());
    for line in body.lines() {
        if let Some(rest) = line.strip_prefix("# HELP ") {
            let (name, text) = rest.split_once(' ').expect("a text");
            assert!(!text.is_empty() && families.insert(name.to_owned()), "{line}");
            help = Some(name.to_owned());
        } else if let Some(rest) = line.strip_prefix("# TYPE ") {
            let (name, of) = rest.split_once(' ').expect("a type");
            assert_eq!(help.take().as_deref(), Some(name), "no help before {line}");
            assert!(["counter", "gauge", "histogram"].contains(&of), "{line}");
            assert!(is_name(name) && !name.ends_with("_total"), "{line}");
            (family, kind) = (name.into(), of.into());
        } else if let Some(rest) = line.strip_prefix("# UNIT ") {
            let (name, unit) = rest.split_once(' ').expect("a unit");
            assert!(name == family && name.ends_with(&format!("_{unit}")), "{line}");
        } else {
            let (name, labels, value) = sample(line);
            let suffix = name.strip_prefix(&family).unwrap_or_else(|| panic!("{line} is not of {family}"));
            let suffixes: &[&str] = match kind.as_str() {
                "counter" => &["_total"],
                "histogram" => &["_sum", "_count", "_bucket"],
                _ => &[""],
            };
            assert!(suffixes.contains(&suffix), "{line}");
            assert!(samples.insert((name, labels), value).is_none(), "{line} comes twice");
        }
    }
    samples
}

fn is_name(word: &str) -> bool {
    word.starts_with(|c: char| c.is_ascii_lowercase())
        && word.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_')
}

/// `name{label="value",...} number`
fn sample(line: &str) -> (String, Vec<(String, String)>, f64) {
    let end = line.find(['{', ' ']).expect("a name's end");
    let (name, mut rest) = line.split_at(end);
    assert!(is_name(name), "{line}");
    let mut labels = Vec::new();
    if let Some(mut inside) = rest.strip_prefix('{') {
        loop {
            let (label, behind) = inside.split_once("=\"").expect("a label");
            assert!(is_name(label), "{line}");
            let (mut value, mut chars) = (String::new(), behind.char_indices());
            let end = loop {
                match chars.next().expect("a value's end") {
                    (at, '"') => break at,
                    (_, '\\') => value.push(match chars.next().expect("an escape").1 {
                        'n' => '\n',
                        c @ ('"' | '\\') => c,
                        c => panic!("\\{c} in {line}"),
                    }),
                    (_, c) => value.push(c),
                }
            };
            labels.push((label.to_owned(), value));
            match behind[end + 1..].strip_prefix(',') {
                Some(next) => inside = next,
                None => break rest = behind[end + 1..].strip_prefix('}').expect("its end"),
            }
        }
    }
    let number = rest.strip_prefix(' ').expect("a number").parse().expect("a number");
    (name.into(), labels, number)
}

/// A node in rooms with these names.
fn snapshot(rooms: &[&str]) -> Box<Snapshot> {
    let mut rtt = Histogram::default();
    for ms in [1, 20, 20, 5000] {
        rtt.observe(std::time::Duration::from_millis(ms));
    }
    let room = |name: &&str| RoomSnapshot {
        room: name.parse().expect("a name"),
        members: 3,
        mesh: 2,
        counts: RoomCounts {
            received: 1 << 40,
            received_bytes: 11,
            published: 5,
            published_bytes: 55,
            validations: [
                ("accepted", 7),
                ("known", 0),
                ("stale", 0),
                ("invalid", 1),
                ("unknown", 0),
                ("ignored", 0),
            ],
        },
    };
    let now = Instant::now();
    let mut relay = Health::new(now);
    relay.on_failure(HostError::new(DialOutcome::Refused, "refused"), now);
    let due = now + std::time::Duration::from_secs(7);
    let named = relay.report(HostKind::Relay, "/ip4/192.0.2.1/tcp/1".into(), Some(due), now);
    Box::new(Snapshot {
        rooms: rooms.iter().map(room).collect(),
        connections: vec![(["tcp", "direct"], 2)],
        peers: vec![(["quic", "direct", "inbound"], 1), (["tcp", "relayed", "outbound"], 4)],
        rtt,
        dials: vec![(["connected"], 9)],
        punches: vec![(["walk", "missed"], 6)],
        recalls: vec![(["asked"], 1)],
        queries: vec![(["lookup", "failed"], 2)],
        reservations_held: 2,
        missed_events: 8,
        stats: Stats { dropped: 5, known: 64, circuits: 3, ..Stats::default() },
        reachability: vec![(["reachable"], 1), (["unknown"], 0)],
        nats: Vec::new(),
        named: vec![named],
        stun: Some(Default::default()),
        lost: Vec::new(),
        history_extents: Vec::new(),
        mainline: None,
        devices: Vec::new(),
        waiting_leaves: 0,
        registrations: 0,
        refusals: Default::default(),
    })
}

fn page_of(snapshot: Box<Snapshot>, usage: process::Usage) -> String {
    encode::encode(snapshot, Vec::new(), usage).expect("text")
}

#[track_caller]
fn value(samples: &Samples, name: &str, labels: &[(&str, &str)]) -> f64 {
    let labels = labels.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
    let value = samples.get(&(name.to_owned(), labels));
    *value.unwrap_or_else(|| panic!("no {name} in {samples:#?}"))
}

#[cfg(feature = "mainline")]
#[test]
fn the_mainline_dht_has_metrics_while_it_is_on() {
    use warren_engine::api::MainlineStatus;

    let page =
        |mainline| page_of(Box::new(Snapshot { mainline, ..*snapshot(&[]) }), process::Usage::default());
    assert!(!page(None).contains("warren_mainline"));
    let status = MainlineStatus { nodes: 2, queries: 4, answers: 3, bytes: 5, ..MainlineStatus::default() };
    let samples = parse(&page(Some(Box::new(status))));
    let names = ["up", "nodes", "answers_total", "queries_total", "bytes_total"];
    assert_eq!(
        names.map(|name| value(&samples, &format!("warren_mainline_{name}"), &[])),
        [1., 2., 3., 4., 5.]
    );
}

#[test]
fn counters_are_encoded() {
    let reach = warren_model::HistoryExtent { queued: 5, ..Default::default() };
    let mut snapshot = snapshot(&["den", "attic"]);
    snapshot.history_extents = vec![("den".parse().expect("a room"), reach)];
    snapshot.lost = vec![("den".parse().expect("a name"), 9)];
    let samples = parse(&page_of(snapshot, process::Usage::now()));
    let value = |name, labels: &[(&str, &str)]| value(&samples, name, labels);
    assert_eq!(value("warren_gossip_received_messages_total", &[("room", "attic")]), (1u64 << 40) as f64);
    assert_eq!(value("warren_gossip_messages_total", &[("room", "den"), ("fate", "invalid")]), 1.0);
    assert_eq!(value("warren_mesh_peers", &[("room", "den")]), 2.0);
    let relayed = [("transport", "tcp"), ("path", "relayed"), ("direction", "outbound")];
    assert_eq!(value("warren_peers", &relayed), 4.0);
    assert_eq!(value("warren_hole_punches_total", &[("kind", "walk"), ("outcome", "missed")]), 6.0);
    assert_eq!(value("warren_dropped_total", &[("queue", "events")]), 8.0);
    assert_eq!(value("warren_lost_messages_total", &[("room", "den")]), 9.0);
    assert_eq!(value("warren_queued_messages", &[("room", "den")]), 5.0);
    assert_eq!(value("warren_known_peers", &[]), 64.0);
    let relay = [("kind", "relay"), ("addr", "/ip4/192.0.2.1/tcp/1")];
    let next = value("warren_named_next_try_seconds", &relay);
    assert_eq!((value("warren_named_up", &relay), next), (0.0, 7.0));
    assert_eq!(value("warren_named_error", &[relay[0], relay[1], ("error", "refused")]), 1.0);
    let bucket = |le| value("warren_ping_rtt_seconds_bucket", &[("le", le)]);
    assert_eq!((bucket("0.001"), bucket("0.03"), bucket("3.0"), bucket("+Inf")), (1.0, 3.0, 3.0, 4.0));
    assert_eq!(
        (value("warren_ping_rtt_seconds_count", &[]), value("warren_ping_rtt_seconds_sum", &[])),
        (4.0, 5.041)
    );
    assert!(value("process_resident_memory_bytes", &[]) > 100_000.0);
}

#[test]
fn a_room_can_have_any_name() {
    let names = ["a\"} 1\\n", "\\", "{le=\"+Inf\"}", "# EOF", "π"].map(|name| name.replace(' ', "_"));
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let samples = parse(&page_of(snapshot(&names), process::Usage::default()));
    for name in names {
        assert_eq!(value(&samples, "warren_room_members", &[("room", name)]), 3.0);
    }
}

#[test]
fn a_node_without_rooms_has_the_other_metrics() {
    let page = page_of(snapshot(&[]), process::Usage::default());
    let samples = parse(&page);
    assert!(samples.keys().all(|(name, _)| name.starts_with("warren_")), "{page}");
    assert!(samples.len() > 20, "{page}");
}

#[test]
fn the_largest_page_is_limited() {
    let long = |n: usize| format!("{n:02}{}", "\"".repeat(limits::ROOM_NAME_BYTES - 2));
    let names: Vec<String> = (0..limits::ROOMS).map(long).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let page = page_of(snapshot(&names), process::Usage::now());
    assert_eq!(parse(&page).keys().filter(|(name, _)| name == "warren_mesh_peers").count(), limits::ROOMS);
    // Eleven series per room.
    assert!(
        page.len() < 32 * 1024 + limits::ROOMS * 11 * (2 * limits::ROOM_NAME_BYTES + 80),
        "{}",
        page.len()
    );
}
