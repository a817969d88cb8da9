//! What a node takes from one start to the next: nickname, rooms, the conversation, and the user's configuration file.

mod leaving;

use std::{fs, sync::Arc};

use crate::{
    home::RUN,
    net::{Dir, Node, finish},
    pty::Pty,
};

fn node(dir: &Arc<Dir>, options: &[&str]) -> Node {
    Node::at_home(dir, "ada", options)
}

fn end(mut node: Node) {
    node.done("quit", &[]);
    node.event("stopped");
}

/// The nickname and the rooms of a node that starts with these options.
fn started(dir: &Arc<Dir>, options: &[&str]) -> (String, Vec<String>) {
    let mut ada = node(dir, options);
    let me = ada.done("whoami", &[]);
    end(ada);
    (me.text("nick").into(), me.texts("rooms"))
}

fn terminal(dir: &Dir, options: &[&str]) -> Pty {
    crate::pty::terminal(dir, &[&RUN, options].concat())
}

#[test]
fn a_service_remembers_only_with_the_option_and_options_come_first() {
    let dir = Arc::new(Dir::new());
    let mut ada = node(&dir, &["--remember"]);
    ada.done("nick", &[("nick", "Ada L.")]);
    for (command, room) in [("join", "attic"), ("visit", "shop"), ("join", "den"), ("leave", "lobby")] {
        ada.done(command, &[("room", room)]);
    }
    ada.done("invite", &[("room", "family"), ("role", "member")]);
    end(ada);
    let (nick, rooms) = started(&dir, &[]);
    assert!(nick != "Ada L." && rooms.is_empty(), "{nick} {rooms:?}");
    let (nick, rooms) = started(&dir, &["--remember"]);
    assert!(nick == "Ada L." && rooms == ["attic", "den", "family"], "{nick} {rooms:?}");
    let (nick, rooms) = started(&dir, &["--remember", "--room", "hall", "--nick", "countess"]);
    assert!(nick == "countess" && rooms == ["hall"], "{nick} {rooms:?}");
    let (nick, rooms) = started(&dir, &["--remember"]);
    assert!(nick == "countess" && rooms == ["attic", "den", "family", "hall"], "{nick} {rooms:?}");
}

#[test]
fn a_terminal_returns_to_its_conversation() {
    let (dir, mut bob) = (Dir::new(), Node::start("bob", &["--room", "den", "--nick", "bob"]));
    let mut ada = terminal(&dir, &["--nick", "ada", "--bootstrap", &bob.addr]);
    ada.press("/join den\r");
    ada.shows("is in den");
    bob.event("member_joined");
    bob.say("until tomorrow");
    ada.shows("until tomorrow");
    ada.press("/quit\r");
    ada.child.wait().expect("it ends");
    drop(bob);
    let mut ada = terminal(&dir, &[]);
    ada.shows("you are ada in den (public), lobby (public);");
    ada.shows("until tomorrow");
    drop(ada);
    assert!(!terminal(&dir, &["--no-remember"]).shows(" in lobby (public);").contains("you are ada"));
}

#[test]
fn a_damaged_file_is_kept_and_a_later_one_is_left_alone() {
    for (text, rooms, kept) in [
        ("warren remembered 1\nroom den\nroom a b\n", ["den"], "state/warren/remembered.damaged"),
        ("warren remembered 2\nroom den\n", ["lobby"], "state/warren/remembered"),
    ] {
        let dir = Arc::new(Dir::new());
        fs::create_dir_all(dir.path("state/warren")).expect("creates");
        dir.file("state/warren/remembered", text, 0o600);
        assert_eq!(started(&dir, &["--remember", "--nick", "ada"]).1, rooms);
        assert_eq!(fs::read_to_string(dir.path(kept)).expect("there"), text);
    }
}

#[test]
fn the_users_file_is_read_unless_another_is_named() {
    let dir = Arc::new(Dir::new());
    fs::create_dir_all(dir.path(".config/warren")).expect("creates");
    let text = format!("nick ada\nroom den\nstate-dir {}\n", dir.path("elsewhere"));
    let file = dir.file(".config/warren/warren.conf", &text, 0o600);
    let mut ada = node(&dir, &[]);
    ada.program.until_logged(&file);
    assert_eq!(finish(&dir, &["id", "--short"]).stdout.trim(), ada.peer);
    dir.file(".config/warren/warren.conf", text + "room attic\n", 0o600);
    ada.done("reload", &[]);
    assert_eq!(ada.done("whoami", &[]).texts("rooms"), ["den", "attic"]);
    end(ada);
    assert_eq!(started(&dir, &["--config", "/dev/null"]).1, ["lobby"]);
    dir.file(".config/warren/warren.conf", "rom den\n", 0o600);
    let ended = finish(&dir, &RUN);
    assert!(ended.code == Some(2) && ended.stderr.contains(&file), "{ended:?}");
    assert_eq!(finish(&dir, &["relay", "--check"]).code, Some(0));
}

#[test]
fn a_shell_is_told_that_a_service_forgets_a_public_room() {
    let dir = Dir::new();
    fs::create_dir_all(dir.path("run/warren")).expect("creates");
    let control = dir.path("run/warren/control");
    let mut service = Node::start("service", &["--control", &control]);
    service.done("mainline", &[("state", "off")]);
    crate::pty::terminal(&dir, &["join", "--control", &control, "attic"])
        .shows("the service needs room 'attic' in its configuration");
    assert_eq!(finish(&dir, &["join", "--control", &control, "hall"]).stderr, "", "a script gets no note");
}
