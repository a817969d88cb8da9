//! Backups of a node at work, and nodes that return from old ones.

use std::{
    fs,
    io::Read,
    process::{Output, Stdio},
    sync::Arc,
};

use warren_base::testing::effort;

use super::{command, done, refused};
use crate::{
    home::stop,
    net::{Dir, Json, Node, until},
    reboot,
};

fn texts(node: &mut Node) -> Vec<String> {
    let messages = node.done("history", &[("room", "family")]).list("messages");
    messages.iter().map(|message| message.text("text").into()).collect()
}

fn say(node: &mut Node, text: &str) {
    node.done("send", &[("room", "family"), ("text", text)]);
}

#[test]
fn a_node_from_an_old_backup_is_heard_and_catches_up() {
    let dir = Arc::new(Dir::new());
    let mut bob = Node::called("bob", &[]);
    let (invitation, addr) = (bob.invitation("family"), bob.addr.clone());
    let mut ada = Node::lasting(&dir, "ada", &["--remember", "--room", &invitation]);
    bob.wait("ada", |event| event.text("event") == "member_joined" && event.text("room") == "family");
    ada.done("pair", &[("code", bob.done("pair", &[]).text("code"))]);
    ada.event_of("paired", &bob.peer);
    say(&mut ada, "before");
    let summary = done(&dir, "backup --state-dir ada old");
    let size = format!("{} bytes, with a history", fs::metadata(dir.path("old")).expect("there").len());
    assert!(
        [&ada.peer, "family (private)", "contacts  bob", &size].iter().all(|part| summary.contains(part)),
        "{summary}"
    );
    assert_eq!(done(&dir, "restore --show old"), summary);
    refused(&dir, "restore --replace --state-dir ada old", "stop it first");
    say(&mut ada, "after");
    bob.hear("before");
    bob.hear("after");
    say(&mut bob, "answer");
    ada.hear("answer");

    let mut all = vec!["before", "after", "answer"];
    for text in ["restored", "restored again"] {
        drop(ada);
        done(&dir, "restore --replace --state-dir ada old");
        ada = Node::lasting(&dir, "ada", &["--remember", "--bootstrap", &addr]);
        until("all that was said since", || (texts(&mut ada) == all).then_some(()));
        say(&mut ada, text);
        bob.hear(text);
        all.push(text);
    }
    assert_eq!(texts(&mut bob), all);
    assert!(bob.other_messages().is_empty() && ada.done("status", &[]).list("faults").is_empty());
}

#[test]
fn members_are_told_that_a_restore_may_have_lost_lines() {
    let dir = Arc::new(Dir::new());
    let mut bob = Node::start("bob", &[]);
    let mut ada = Node::lasting(&dir, "ada", &[]);
    ada.done("join", &[("room", "attic")]);
    stop(ada);
    done(&dir, "backup --state-dir ada old");
    done(&dir, "restore --replace --state-dir ada old");
    // The news outlasts a start in another room, and one without a neighbour.
    stop(Node::lasting(&dir, "ada", &["--room", "attic"]));
    stop(Node::lasting(&dir, "ada", &[]));
    let ada = Node::lasting(&dir, "ada", &["--bootstrap", &bob.addr]);
    assert_eq!(bob.event_of("gap", &ada.peer).number("count"), 0.0);
}

#[test]
#[ignore = "needs libfaketime"]
fn a_restored_node_without_a_clock_is_not_taken_for_a_replay() {
    let (dir, library) = (Arc::new(Dir::new()), reboot::library());
    let mut hub = Node::start("hub", &[]);
    let mut far = hub.joined_by(Node::start, "far", &[]);
    let start = |clock, words: &[&str]| reboot::start(&dir, library.to_str().expect("text"), clock, words);
    stop(start("-2d", &[]));
    done(&dir, "backup old");
    for (round, clock) in ["+0", "@1970-01-02 00:00:20", "@1970-01-02 00:00:20"].into_iter().enumerate() {
        let mut router = start(clock, &["--bootstrap", &hub.addr]);
        router.meets(&hub);
        // More than the replay filter remembers one by one.
        let said: Vec<_> = (0..140).map(|line| format!("{round} {line}")).collect();
        said.iter().for_each(|text| _ = router.say(text));
        said.iter().for_each(|text| _ = far.hear(text));
        drop(router);
        done(&dir, "restore --replace old");
    }
    assert!(far.other_messages().is_empty());
}

/// Has a node store 30 lines, and so many more while its backup stands in the middle of the database.
fn backup_during(dir: &Arc<Dir>, disk_mib: u64, lines: u64) -> Output {
    // The write-ahead log gets an eighth of the disk, and 16 times as much during a backup.
    let wal_limit = (disk_mib << 20) / 8;
    let options = ["--history", &dir.path("ada/rooms"), "--keep-disk", &format!("{disk_mib}M")];
    let mut ada = Node::lasting(dir, "ada", &options);
    let _bob = ada.joined_by(Node::start, "bob", &[]);
    let mut write = |lines| (0..lines).for_each(|_| _ = ada.say(&"x".repeat(8000)));
    write(30);
    let mut backup = command(dir, "backup --state-dir ada")
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("starts");
    let mut start = [0; 1000];
    backup.stdout.as_mut().expect("a pipe").read_exact(&mut start).expect("a start");
    write(lines);
    let wal_bytes = || fs::metadata(dir.path("ada/rooms/history.db-wal")).expect("a log").len();
    assert!(wal_bytes() < 18 * wal_limit);
    let ended = backup.wait_with_output().expect("ends");
    dir.file("busy", [&start, &ended.stdout[..]].concat(), 0o600);
    write(5);
    assert!(wal_bytes() <= wal_limit);
    ended
}

#[test]
fn a_history_that_is_written_during_the_backup_is_whole() {
    let dir = Arc::new(Dir::new());
    let ended = backup_during(&dir, 4, 40);
    assert!(ended.status.success(), "{}", ended.stderr.escape_ascii());
    assert!(Json::parse(&done(&dir, "restore --json --state-dir new busy")).list("replaced").is_empty());
    let database = rusqlite::Connection::open(dir.path("new/rooms/history.db")).expect("opens");
    let ask = |query| database.query_row(query, [], |row| row.get::<_, String>(0)).expect("a row");
    assert_eq!(ask("PRAGMA integrity_check"), "ok");
    assert_eq!(ask("SELECT '' || count(*) FROM messages WHERE size > 8000"), "70");
}

#[test]
fn a_stalled_backup_fails_rather_than_fill_the_disk() {
    let dir = Arc::new(Dir::new());
    let disk_mib = effort(2, 4);
    let why = String::from_utf8(backup_during(&dir, disk_mib, 75 * disk_mib).stderr).expect("text");
    assert!(why.contains("too much during the backup"), "{why}");
    refused(&dir, "restore --show busy", "cut short");
}
