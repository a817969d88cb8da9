//! Values as people type and paste them, given to the built program. `crates/model/src/spelling/tests.rs` has their
//! many forms.

use std::path::Path;

use crate::net::{Dir, Node, finish, finish_command, warren};

#[test]
fn a_tilde_is_the_home_directory_unless_a_folder_has_that_name() {
    let dir = Dir::new();
    let config = dir.file("a.conf", "room attic\nhistory ~/said\n", 0o600);
    let id = |work: &str, words: &[&str]| {
        let mut command = warren(&dir);
        command.current_dir(dir.path(work)).args(words);
        let ended = finish_command(&dir, command);
        assert_eq!(ended.code, Some(if work == "old" { 2 } else { 0 }), "{ended:?}");
        ended.stderr
    };
    for folder in ["new", "old/~"] {
        std::fs::create_dir_all(dir.path(folder)).expect("a folder");
    }
    assert_eq!(id("new", &["id", "--identity=~/a.key"]), "");
    assert_eq!(id("new", &["run", "--check", "--config", &config]), "");
    assert!(id("old", &["id", "--identity=~/b.key"]).contains(&dir.path("b.key")));
    assert!(id("old", &["run", "--check", "--config", &config]).contains(&dir.path("said")));
    assert!(id("old", &["id", "--identity=~bob/b.key"]).contains("write the whole path"));
    let exists = |name| Path::new(&dir.path(name)).exists();
    assert_eq!(["a.key", "new/~", "b.key", "old/~/b.key"].map(exists), [true, false, false, false]);
}

#[test]
fn a_name_in_quotes_or_behind_a_hash_stays_with_a_warning() {
    let dir = Dir::new();
    let config = dir.file("a.conf", "nick “Ada L”\nroom “attic”\nroom #den\n", 0o600);
    let checked = finish(&dir, &["run", "--check", "--config", &config]);
    let mut node = Node::start("ada", &["--config", &config]);
    assert_eq!(node.done("whoami", &[]).texts("rooms"), ["“attic”", "#den"]);
    for meant in ["Ada L", "attic", "den"] {
        assert!(checked.stderr.contains(&format!("if you mean '{meant}'")), "{checked:?}");
    }
    node.done("join", &[("room", " cafe\u{301} ")]);
    for meant in ["attic", "den", "café"] {
        node.program.until_logged(&format!("if you mean '{meant}'"));
    }
}

#[test]
fn what_a_node_prints_can_be_pasted_back() {
    let (mut ada, mut bob) = (Node::start("ada", &[]), Node::start("bob", &[]));
    let dir = Dir::new();
    let status = ada.done("status", &[]);
    let (addr, invitation) = (ada.addr.clone(), ada.done("invite", &[]));
    let line = finish(&dir, &["id"]).stdout.lines().next().expect("a line").to_owned();
    let (size, room) =
        (status.number("keepBytes").to_string(), format!("<{}>.", invitation.text("invitation")));
    let words =
        ["run", "--check", "--bootstrap", &addr, "--deny", &line, "--keep-bytes", &size, "--room", &room];
    let ended = finish(&dir, &words);
    assert_eq!((ended.code, ended.stderr.as_str()), (Some(0), ""));
    let (peer, port) = (status.text("peerId"), addr.split('/').nth(4).expect("a port"));
    bob.done("connect", &[("addr", &format!("localhost:{port}"))]);
    bob.meets(&ada);
    bob.done("disconnect", &[("peerId", &format!(" /p2p/{peer}."))]);
}

#[test]
fn an_oversized_value_is_refused_with_its_limit_and_not_repeated() {
    let (dir, long) = (Dir::new(), "z".repeat(100_000));
    for words in [
        &["run", "--deny"][..],
        &["run", "--keep"],
        &["run", "--bootstrap"],
        &["run", "--room"],
        &["run", "--history"],
        &["sub"],
        &["ctl", "connect"],
    ] {
        let ended = finish(&dir, &[words, &[&long]].concat());
        let has_limit = ["4096", "1024", "at most 64"].iter().any(|limit| ended.stderr.contains(limit));
        assert!(
            ended.code == Some(2) && has_limit && ended.stderr.len() < 300,
            "{words:?}: {}",
            ended.stderr
        );
    }
}
