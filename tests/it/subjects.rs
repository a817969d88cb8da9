//! One subject from a large history on disk.

use std::{fs, sync::Arc};

use crate::net::{Dir, Node, finish, until};

fn start(dir: &Arc<Dir>) -> Node {
    let mut ada = Node::lasting(dir, "ada", &["--history", &dir.path("history"), "--sync", "lazy", "--live"]);
    ada.program.write("{\"cmd\":\"listen\",\"keep\":true}\n");
    ada
}

/// Sends messages with their numbers as `readings` of `cellar/temp`, among chat and the readings of other subjects.
fn fill(ada: &mut Node, messages: usize, readings: [&str; 4]) {
    let padding = "x".repeat(900);
    for number in 0..messages {
        let text = number.to_string();
        let subject = format!("attic/sensor{}", number % 20);
        let fields: &[_] = match number % 5 {
            _ if readings.contains(&&*text) => &[("subject", "cellar/temp"), ("text", &text)],
            0 => &[("text", &padding)],
            _ => &[("subject", &subject), ("text", &padding)],
        };
        ada.done("send", &[&[("room", "den")], fields].concat());
    }
}

fn bytes_read(node: &Node) -> usize {
    let counters = fs::read_to_string(format!("/proc/{}/io", node.program.pid())).expect("a process");
    counters.split_whitespace().nth(1).and_then(|rchar| rchar.parse().ok()).expect("a number")
}

/// The index of subjects has a block for 256 messages.
#[test]
fn a_reader_finds_one_subject_in_a_private_history_that_hides_its_subjects() {
    read_one_subject(300, ["30", "130", "230", "280"], |_| usize::MAX);
}

#[test]
#[ignore = "slow, so the gate runs it"]
fn thorough_a_reader_of_one_subject_reads_little_of_a_private_history() {
    read_one_subject(2100, ["300", "800", "1300", "1800"], |database_bytes| database_bytes / 10);
}

/// Reads `readings` from a history in three ways. `limit` returns how many bytes of a database each way may read.
fn read_one_subject(messages: usize, readings: [&str; 4], limit: fn(usize) -> usize) {
    let dir = Arc::new(Dir::new());
    let mut ada = start(&dir);
    ada.done("invite", &[("room", "den"), ("role", "member")]);
    fill(&mut ada, messages, readings);
    ada.done("quit", &[]);
    assert_eq!(ada.program.ends_within(std::time::Duration::from_secs(60)), Some(0));

    let database = fs::read(dir.path("history/history.db")).expect("a database");
    let hash = ring::digest::digest(&ring::digest::SHA256, b"cellar/temp");
    for secret in [&b"cellar"[..], b"sensor", &hash.as_ref()[..6]] {
        assert!(!database.windows(secret.len()).any(|bytes| bytes == secret));
    }

    let mut ada = start(&dir);
    ada.done("join", &[("room", "den")]);
    let sub = |words: &[&str]| {
        let output =
            finish(&dir, &[&["sub", "--control", &dir.path("ada.socket"), "--since", "1d"], words].concat());
        assert_eq!((output.code, &*output.stderr), (Some(0), ""));
        output.stdout
    };
    let all = readings.map(|reading| format!("{reading}\n"));
    let limit = limit(database.len());
    // The start reads the latest messages, too.
    until("a subscriber reads little", || {
        let before = bytes_read(&ada);
        assert_eq!(sub(&["den/cellar/temp", "-n", "4"]), all.concat());
        (bytes_read(&ada) - before < limit).then_some(())
    });

    let before = bytes_read(&ada);
    let cursor = dir.path("cursor");
    for pair in all.chunks(2) {
        assert_eq!(sub(&["den/+/temp", "-n", "2", "--cursor", &cursor]), pair.concat());
    }
    assert!(bytes_read(&ada) - before < limit);

    let before = bytes_read(&ada);
    let page = ada.done("history", &[("room", "den"), ("subject", "cellar/#")]).list("messages");
    assert_eq!(Vec::from_iter(page.iter().map(|message| message.text("text"))), readings);
    assert!(bytes_read(&ada) - before < limit);
}
