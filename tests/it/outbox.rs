//! Typed lines wait until another member has them.

use std::{fs, sync::Arc};

use rustix::process::Signal;
use warren_sim::in_virtual_time;

use crate::{
    home::{RUN, stop},
    net::{Dir, Json, Node, finish},
    pty::terminal,
};

const FILE: &str = "state/warren/outbox";

fn write(node: &mut Node, room: &str, text: &str) -> Json {
    node.program.write(
        format!(r#"{{"cmd":"send","id":"typed","outbox":true,"room":"{room}","text":"{text}"}}"#) + "\n",
    );
    node.wait(text, |event| event.text("id") == "typed")
}

fn delivered(node: &mut Node, text: &str) -> Json {
    node.wait(text, |event| event.text("state") == "delivered" && event.text("text") == text)
}

fn texts(answer: &Json, list: &str) -> Vec<String> {
    answer.list(list).iter().map(|line| line.text("text").into()).collect()
}

fn waiting(node: &mut Node) -> Vec<String> {
    texts(&node.done("outbox", &[]), "lines")
}

/// What was said in a room, up to a text that is awaited.
fn said(node: &mut Node, room: &str, last: &str) -> Vec<String> {
    node.hear(last);
    texts(&node.done("history", &[("room", room)]), "messages")
}

/// Dropping a node sends it SIGKILL. Returns its home.
fn kill(node: Node) -> Arc<Dir> {
    node.dir.clone()
}

#[test]
fn lines_for_a_room_that_is_not_open_outlast_a_crash_and_arrive_in_order() {
    let mut bob = Node::called("bob", &[]);
    let invitation = bob.invitation("family");
    let (home, mut ada) = (stop(bob), Node::called("ada", &[]));
    ada.done("join", &[("room", &invitation)]);
    let lines = ["dinner at seven", "dinner at seven", "bring wine"];
    for text in lines {
        assert_eq!(write(&mut ada, "family", text).text("reason"), "the room is not open yet");
    }
    assert_eq!(ada.ask("send", &[("room", "family"), ("text", "of a script")]).text("error"), "closed");
    let dir = kill(ada);
    let stored = String::from_utf8_lossy(&fs::read(dir.path(FILE)).expect("a file")).into_owned();
    assert!(!stored.contains("dinner") && !stored.contains("family"), "{stored}");
    let mut bob = Node::at_home(&home, "bob", &["--room", "family"]);
    let mut ada = Node::at_home(&dir, "ada", &["--room", "family", "--bootstrap", &bob.addr]);
    lines.iter().for_each(|text| drop(delivered(&mut ada, text)));
    assert_eq!(said(&mut bob, "family", "bring wine"), lines);
    assert!(waiting(&mut Node::at_home(&stop(ada), "ada", &[])).is_empty());
}

#[test]
fn a_line_that_has_left_before_a_crash_arrives_once() {
    in_virtual_time(|| {
        for (options, does_bob_get_it) in
            [(&[][..], false), (&[], true), (&["--remember"], false), (&["--remember"], true)]
        {
            let mut bob = Node::called("bob", &[]);
            let mut ada = bob.joined_by(Node::called, "ada", options);
            bob.program.signal(Signal::STOP);
            write(&mut ada, "lobby", "one");
            let sent =
                ada.wait("its ID", |event| event.text("event") == "line_state" && event.has("messageId"));
            assert_eq!(waiting(&mut ada), ["one"]);
            let stored = fs::read(ada.dir.path(FILE)).expect("a file");
            if does_bob_get_it {
                bob.program.signal(Signal::CONT);
                delivered(&mut ada, "one");
            } else {
                bob = Node::called("bob", &[]);
            }
            // As if the crash had come before the receipt was stored.
            let dir = kill(ada);
            dir.file(FILE, stored, 0o600);
            let mut ada = Node::at_home(&dir, "ada", options);
            write(&mut ada, "lobby", "two");
            ada.done("connect", &[("addr", &bob.addr)]);
            assert_eq!(delivered(&mut ada, "one").text("messageId"), sent.text("messageId"));
            assert_eq!(said(&mut bob, "lobby", "two"), ["one", "two"]);
            assert_eq!(bob.other_messages().len(), 1);
        }
    });
}

#[test]
fn a_line_that_may_have_arrived_is_not_signed_again_for_a_member_without_a_history() {
    in_virtual_time(|| {
        let mut bob = Node::called("bob", &[]);
        let mut ada = bob.joined_by(Node::called, "ada", &[]);
        bob.program.signal(Signal::STOP);
        write(&mut ada, "lobby", "one");
        let sent = ada.wait("its ID", |event| event.text("event") == "line_state" && event.has("messageId"));
        let (mut ada, mut eve) =
            (Node::at_home(&kill(ada), "ada", &[]), Node::called("eve", &["--keep-bytes", "0"]));
        ada.done("connect", &[("addr", &eve.addr)]);
        ada.wait("the warning", |event| {
            event.has("reason") && event.text("reason") == "no member has confirmed it yet"
        });
        write(&mut ada, "lobby", "two");
        eve.hear("two");
        assert!(eve.other_messages().is_empty());
        let _cy = Node::beside(&ada, "cy", &[]);
        assert_eq!(delivered(&mut ada, "one").text("messageId"), sent.text("messageId"));
    });
}

#[test]
fn a_private_line_goes_to_no_other_room_of_its_name() {
    for is_private in [false, true] {
        let mut ada = Node::called("ada", &[]);
        ada.invitation("family");
        write(&mut ada, "family", "a secret");
        let dir = stop(ada);
        for name in ["private-rooms", "private-rooms.names"] {
            fs::remove_file(dir.path(&format!("state/warren/{name}"))).expect("a file");
        }
        // The notes of private names are there, if there are any.
        let _ = fs::remove_dir_all(dir.path(".local"));
        let mut eve = Node::called("eve", &[]);
        let room = if is_private { eve.invitation("family") } else { "family".into() };
        eve.done("join", &[("room", "family")]);
        let mut ada = Node::at_home(&dir, "ada", &["--room", &room, "--bootstrap", &eve.addr]);
        write(&mut ada, "family", "hello");
        delivered(&mut ada, "hello");
        assert_eq!(said(&mut eve, "family", "hello"), ["hello"]);
        assert_eq!(
            ada.done("outbox", &[]).list("lines")[0].text("reason"),
            "it is for another room of this name"
        );
    }
}

#[test]
fn a_keeper_and_a_member_without_a_history_give_receipts() {
    let mut ada = Node::called("ada", &[]);
    ada.invitation("family");
    let invitation = ada.done("invite", &[("room", "family"), ("role", "keeper")]);
    for (room, options) in
        [("family", ["--room", invitation.text("invitation")]), ("lobby", ["--keep-bytes", "0"])]
    {
        write(&mut ada, room, room);
        let _other = Node::beside(&ada, "other", &options);
        assert!(delivered(&mut ada, room).has("messageId"));
    }
}

#[test]
fn a_program_at_the_same_node_gets_a_line_that_still_waits() {
    let mut service = Node::called("ada", &[]);
    let mut ada = terminal(&service.dir, &RUN);
    ada.shows("lobby (public)> ");
    ada.press("lights on\r");
    assert_eq!(service.event("said").text("text"), "lights on");
    assert_eq!(waiting(&mut service), ["lights on"]);
    assert_eq!(service.ask("unsend", &[]).text("error"), "not_waiting");
}

#[test]
fn a_full_outbox_refuses_and_lines_can_be_taken_out() {
    let (mut ada, long) = (Node::called("ada", &[]), "x".repeat(16 * 1024));
    assert_eq!(write(&mut ada, "lobby", &format!("{long}x")).text("error"), "too_long");
    let lines: Vec<Json> = (0..32).map(|_| write(&mut ada, "lobby", &long)).collect();
    assert_eq!(write(&mut ada, "lobby", "more").text("error"), "no_queue");
    let id = [("outboxId", lines[3].text("outboxId"))];
    assert_eq!(ada.done("unsend", &id).text("state"), "dropped");
    assert_eq!(ada.ask("unsend", &id).text("error"), "not_waiting");
    assert!(ada.ask("unsend", &[("outboxId", "first")]).text("message").contains("'first'"));
    assert_eq!(write(&mut ada, "lobby", "more").text("state"), "waiting");
    ada.done("leave", &[("room", "lobby")]);
    let ada = &mut Node::at_home(&stop(ada), "ada", &[]);
    assert_eq!(waiting(ada).len(), 32);
    assert_eq!(finish(&ada.dir, &["leave", "--delete", "lobby"]).code, Some(0));
    assert!(waiting(ada).is_empty());
}

#[test]
fn damage_costs_one_line_and_a_backup_repeats_none() {
    let mut ada = Node::called("ada", &[]);
    ["one", "two"].iter().for_each(|text| drop(write(&mut ada, "lobby", text)));
    let (dir, other) = (stop(ada), Arc::new(Dir::new()));
    assert_eq!(finish(&dir, &["backup", &dir.path("saved")]).code, Some(0));
    assert_eq!(finish(&other, &["restore", &dir.path("saved")]).code, Some(0));
    assert!(waiting(&mut Node::at_home(&other, "ada", &[])).is_empty());
    let mut bytes = fs::read(dir.path(FILE)).expect("a file");
    bytes[60] ^= 1;
    dir.file(FILE, bytes, 0o600);
    let mut ada = Node::at_home(&dir, "ada", &[]);
    assert_eq!(waiting(&mut ada), ["two"]);
    ada.program.until_logged("outbox' is damaged");
}

#[test]
fn a_terminal_marks_a_line_as_waiting_and_then_as_had() {
    let dir = Dir::new();
    let mut ada = terminal(&dir, &RUN);
    ada.shows("lobby (public)> ");
    ada.press("/me cooks\roops\r/unsend\r/outbox\r");
    ada.shows("in the outbox:\r\n[lobby (public)] waiting (no other member is online): cooks");
    drop(ada);
    let (mut ada, mut bob) = (terminal(&dir, &RUN), Node::called("bob", &[]));
    ada.shows("waiting (no other member is online): cooks");
    ada.shows("[1 waiting] lobby (public)> ");
    ada.press(&format!("/connect {}\r", bob.addr));
    ada.shows("another member has it: cooks\r\nlobby (public)> ");
    assert_eq!(bob.hear("cooks").text("kind"), "action");
}

#[test]
fn replies_edits_and_deletions_wait_too() {
    let mut bob = Node::called("bob", &["--remember"]);
    let mut ada = bob.joined_by(Node::called, "ada", &[]);
    let question = bob.say("when?");
    ada.hear("when?");
    for text in ["at six", "a slip"] {
        write(&mut ada, "lobby", text);
        delivered(&mut ada, text);
    }
    let home = stop(bob);
    ada.event("peer_disconnected");
    let typed = [
        "me errs",
        "delete",
        "reply son",
        "edit soon",
        "edit ^six at seven",
        "edit ^slip a blunder",
        "delete ^blunder",
    ];
    for line in typed {
        ada.program.write(format!(r#"{{"id":"typed","outbox":true,"slash":"/{line}"}}"#) + "\n");
        assert!(ada.wait(line, |event| event.text("id") == "typed").has("outboxId"), "{line}");
    }
    write(&mut ada, "lobby", "bye");
    assert_eq!(
        waiting(&mut ada),
        ["soon", "edited a message: at seven", "edited a message", "deleted a message", "bye"]
    );
    let (dir, mut bob) = (kill(ada), Node::at_home(&home, "bob", &["--remember"]));
    let mut ada = Node::at_home(&dir, "ada", &["--bootstrap", &bob.addr]);
    delivered(&mut ada, "deleted a message");
    assert_eq!(bob.hear("soon").text("replyTo"), question);
    assert_eq!(said(&mut bob, "lobby", "bye"), ["when?", "at seven", "(deleted)", "soon", "bye"]);
}

#[test]
fn lines_are_appended_and_the_file_is_written_anew_if_that_fails_or_a_line_is_taken_back() {
    let mut ada = Node::called("ada", &[]);
    let path = ada.dir.path(FILE);
    write(&mut ada, "lobby", "one");
    let (first, file) = (fs::read(&path).expect("a file"), fs::File::open(&path).expect("a file"));
    write(&mut ada, "lobby", "oops");
    assert!(file.metadata().expect("a length").len() > first.len() as u64);
    ada.done("unsend", &[]);
    assert_eq!(fs::read(&path).expect("a file"), first);
    fs::remove_file(&path).expect("removed");
    write(&mut ada, "lobby", "two");
    crate::net::until("a new file", || fs::metadata(&path).ok());
    assert_eq!(write(&mut ada, "lobby", "three").text("event"), "ok");
    assert_eq!(waiting(&mut Node::at_home(&kill(ada), "ada", &[])), ["one", "two", "three"]);
}
