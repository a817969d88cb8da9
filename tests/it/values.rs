//! Large values in `warren pub`, `warren sub` and JSON lines.

use std::{fs, sync::Arc};

use crate::net::{Dir, Ended, Json, LOOPBACK, Node, PATIENCE, Program, finish, warren};

/// A node whose clients find its control socket.
fn node(name: &str, options: &[&str]) -> (Arc<Dir>, Node) {
    let node = Node::with_words(name, &[&["run", "--listen", LOOPBACK], options].concat());
    (node.dir.clone(), node)
}

/// Bytes that are no text, and in which no part is like another.
fn picture(size: u32) -> Vec<u8> {
    (0..size).map(|at| (at.wrapping_mul(2_654_435_761) >> 24) as u8).collect()
}

fn publish(dir: &Dir, subject: &str, bytes: &[u8]) {
    let ended = finish(dir, &["pub", subject, "--retain", "--file", &dir.file("value", bytes, 0o600)]);
    assert_eq!((ended.code, ended.stderr.as_str()), (Some(0), ""));
}

fn sub(dir: &Dir, words: &[&str]) -> Ended {
    finish(dir, &[&["sub"], words].concat())
}

fn ask(node: &mut Node, line: &str) -> Json {
    node.program.write(format!("{{\"id\":\"raw\",{line}}}\n"));
    node.wait(line, |event| event.text("id") == "raw")
}

#[test]
fn sub_prints_whole_values_in_their_order() {
    let (dir, _ada) = node("ada", &[]);
    let (long, picture) = ("long ".repeat(30_000), picture(200_000));
    publish(&dir, "lobby/a", b"first");
    let mut piped = Program::start("pub", &dir, &["pub", "lobby/b", "--retain", "--file", "-"]);
    piped.write(&long);
    piped.close_input();
    assert_eq!(piped.ends_within(PATIENCE), Some(0));
    publish(&dir, "lobby/c", b"third");
    publish(&dir, "lobby/d", &picture);
    publish(&dir, "lobby/e", b"last");

    let all = [b"first", long.as_bytes(), b"third", &picture, b"last"].concat();
    for start in [&["--last"][..], &["--since", "1h"]] {
        let output = fs::File::create(dir.path("output")).expect("a file");
        let mut command = warren(&dir);
        command.args(["sub", "lobby/#", "--raw", "-n", "5", "--timeout", "60"]).args(start).stdout(output);
        assert!(command.status().expect("it runs").success());
        assert!(fs::read(dir.path("output")).expect("reads") == all, "{start:?}");
    }

    let cursor = ["lobby/#", "--since", "1h", "--cursor", &dir.path("cursor"), "--json", "-n", "2"];
    let lines = sub(&dir, &cursor).stdout + &sub(&dir, &cursor).stdout;
    let events: Vec<Json> = lines.lines().map(Json::parse).collect();
    assert!(events.iter().all(|event| event.text("event") == "data"));
    assert!(events.iter().map(|event| event.text("text")).eq(["first", &long, "third", ""]));
    assert_eq!(events[3].text("bytes").len(), picture.len().div_ceil(3) * 4);
    assert!(sub(&dir, &["lobby/b", "--last", "--timeout", "0"]).stdout == long + "\n");
}

#[test]
fn json_lines_carry_a_value_in_parts() {
    let (dir, mut ada) = node("ada", &[]);
    let begin = r#""cmd":"send_large","subject":"note","retain":true,"mediaType":"text/plain","size""#;
    let append = format!(r#""cmd":"append","text":"{}""#, "abc".repeat(15_000));
    let refused = ask(&mut ada, &format!("{begin}:16777217"));
    assert!(
        refused.text("error") == "too_long" && refused.text("message").contains("at most"),
        "{refused:?}"
    );
    assert_eq!(ask(&mut ada, &append).text("error"), "publish");
    // More than was announced ends the value.
    ask(&mut ada, &format!("{begin}:45001"));
    assert_eq!(ask(&mut ada, &append).text("event"), "ok");
    assert_eq!(ask(&mut ada, &append).text("error"), "publish");
    assert_eq!(ask(&mut ada, r#""cmd":"append","text":"x""#).text("error"), "publish");

    ask(&mut ada, &format!("{begin}:90000"));
    assert!(!ask(&mut ada, &append).has("messageId"));
    let sent = ask(&mut ada, &append);
    let history = ask(&mut ada, r##""cmd":"history","subject":"#","retained":true"##);
    assert_eq!(history.list("messages"), [], "a program of 0.2 would take it for an empty value");
    let large = &history.list("large")[0];
    assert_eq!((large.text("messageId"), large.text("mediaType")), (sent.text("messageId"), "text/plain"));
    let mut read = |offset: u64| {
        let reference = large.text("reference");
        ask(&mut ada, &format!(r#""cmd":"read","room":"lobby","reference":"{reference}","offset":{offset}"#))
    };
    assert!(read(0).text("bytes").starts_with("YWJjYWJj") && read(0).text("bytes").len() < 100_000);
    assert_eq!(read(89_998).text("bytes"), "YmM=");
    assert!(
        [90_000, 1 << 40].into_iter().map(read).all(|end| end.has("bytes") && end.text("bytes").is_empty())
    );
    assert_eq!(ask(&mut ada, r#""cmd":"read","room":"lobby","reference":"AA==""#).text("error"), "bad_value");

    let paused =
        format!(r#""cmd":"read","room":"lobby","reference":"{}","pause":true"#, large.text("reference"));
    ask(&mut ada, &paused);
    publish(&dir, "lobby/photo", &picture(20_000));
    ada.program.write(format!("{{{paused},\"offset\":65536}}\n"));
    let first = ada.wait("either", |event| event.text("cmd") == "read" || event.text("event") == "large");
    assert_eq!(first.text("cmd"), "read", "events wait for the last part");
    let event = ada.event("large");
    assert_eq!((event.text("subject"), event.number("size")), ("photo", 20_000.0));
    assert!(!event.has("text") && !event.has("bytes") && event.has("retain"), "{event:?}");
}

#[test]
fn too_much_input_is_refused_with_the_limit() {
    let (dir, _ada) = node("ada", &["--keep-bytes", "1M"]);
    let file = dir.file("value", picture(600_000), 0o600);
    for (words, part) in [
        (["lobby/a", "--file", "/dev/zero"], "at most 16777216 bytes"),
        (["lobby", "--file", "/dev/zero"], "at most 16384 bytes"),
        (["lobby/a", "--file", &file], "--keep-bytes"),
    ] {
        let ended = finish(&dir, &[&["pub"], &words[..]].concat());
        assert!(ended.code == Some(1) && ended.stderr.contains(part), "{words:?}: {ended:?}");
    }
    let endless = fs::File::open("/dev/zero").expect("opens");
    let ended = warren(&dir).args(["pub", "lobby/a"]).stdin(endless).output().expect("it runs");
    assert!(String::from_utf8_lossy(&ended.stderr).contains("more than 16777216 bytes"), "{ended:?}");
}

#[test]
fn a_value_that_cannot_be_had_is_a_gap() {
    let (dir, mut ada) = node("ada", &[]);
    let (small, mut router) = node("router", &["--keep-bytes", "256K", "--bootstrap", &ada.addr]);
    ada.meets(&router);
    router.meets(&ada);
    // Whether `pub` is content with this member is not the matter here.
    let file = dir.file("value", picture(200_000), 0o600);
    let _publisher = Program::start("pub", &dir, &["pub", "lobby/photo", "--retain", "--file", &file]);
    router.event("large");
    ada.done("send", &[("subject", "light"), ("text", "on")]);

    let plain = sub(&small, &["lobby/#", "--since", "1h", "-n", "1"]);
    assert!(plain.stdout == "on\n" && plain.stderr.contains("'lobby/photo' is missing"), "{plain:?}");
    let json = sub(&small, &["lobby/#", "--since", "1h", "-n", "1", "--json"]).stdout;
    let gap = Json::parse(json.lines().next().expect("a line"));
    assert_eq!((gap.text("event"), gap.number("count"), gap.text("peerId")), ("gap", 1.0, ada.peer.as_str()));
    assert!(gap.text("message").contains("--keep-bytes") && gap.has("position"), "{gap:?}");
}

#[test]
fn a_text_with_an_invalid_subject_is_refused() {
    let (_dir, mut ada) = node("ada", &[]);
    let (_dir, mut bob) = node("bob", &["--bootstrap", &ada.addr]);
    ada.meets(&bob);
    let answer = ada.ask("send", &[("subject", "door/#1"), ("text", "pin 4711")]);
    assert_eq!(answer.text("error"), "bad_value");
    assert!(answer.text("message").contains("'door/#1'"), "{answer:?}");
    ada.done("send", &[("text", "next")]);
    bob.hear("next");
    let history = bob.done("history", &[]);
    assert_eq!(Vec::from_iter(history.list("messages").iter().map(|message| message.text("text"))), ["next"]);
}
