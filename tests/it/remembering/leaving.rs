//! A node keeps what it has of a room that it has left or was removed from, until its user deletes that.

use std::{fs, sync::Arc};

use crate::{
    home::stop,
    net::{Dir, Node, finish, until},
};

const FAMILY: [(&str, &str); 1] = [("room", "family")];

#[track_caller]
fn run(node: &Node, words: &[&str]) -> String {
    let ended = finish(&node.dir, words);
    assert_eq!(ended.code, Some(0), "{words:?}: {ended:?}");
    ended.stdout
}

fn texts(node: &mut Node) -> Vec<String> {
    node.done("history", &FAMILY).list("messages").iter().map(|one| one.text("text").to_owned()).collect()
}

fn attach(node: &Node) {
    run(node, &["attach", "--room", "family", &node.dir.file("photo", vec![7; 100_000], 0o600)]);
}

#[track_caller]
fn assert_has_attachment(node: &Node) {
    let saved = run(node, &["save", "--room", "family", "--dir", &node.dir.path("")]);
    assert_eq!(fs::read(saved.trim().trim_start_matches("saved as ")).expect("a file"), vec![7; 100_000]);
}

/// An owner and a member of the private room `family`.
fn family(options: &[&str]) -> (Node, Node) {
    let mut ada = Node::called("ada", options);
    let invitation = ada.invitation("family");
    let mut bob = Node::called("bob", options);
    bob.done("join", &[("room", &invitation)]);
    bob.done("connect", &[("addr", &ada.addr)]);
    bob.wait("the owner", |event| event.text("event") == "member_joined" && event.text("room") == "family");
    (ada, bob)
}

#[test]
fn the_history_and_the_key_outlast_leaving_twice() {
    for options in [&[][..], &["--remember"]] {
        let (mut ada, mut bob) = family(options);
        run(&bob, &["pub", "family", "the only copy"]);
        ada.hear("the only copy");
        attach(&bob);
        stop(ada);
        bob.done("leave", &FAMILY);
        assert_eq!(bob.ask("leave", &FAMILY).text("error"), "not_in_room");
        if !options.is_empty() {
            bob = Node::at_home(&stop(bob), "bob", options);
        }
        assert!(bob.done("join", &FAMILY).has("private"));
        assert_eq!(texts(&mut bob), ["the only copy"]);
        assert_has_attachment(&bob);
    }
}

#[test]
fn queued_messages_arrive_after_a_return() {
    for options in [&[][..], &["--remember"]] {
        let mut ada = Node::called("ada", options);
        let invitation = ada.invitation("family");
        run(&ada, &["pub", "--queue", "family", "queued"]);
        ada.done("leave", &FAMILY);
        ada.done("join", &FAMILY);
        let mut bob = Node::beside(&ada, "bob", &["--room", &invitation]);
        bob.hear("queued");
        run(&ada, &["pub", "family", "later"]);
        bob.hear("later");
    }
}

#[test]
fn a_reload_keeps_the_history_and_the_attachments() {
    for lines in ["", "remember\n"] {
        let dir = Arc::new(Dir::new());
        dir.configure(format!("{lines}room family"));
        let mut ada = Node::at_home(&dir, "ada", &[]);
        run(&ada, &["pub", "--queue", "family", "the only copy"]);
        attach(&ada);
        for room in ["den", "family"] {
            dir.configure(format!("{lines}room {room}"));
            ada.done("reload", &[]);
        }
        assert_eq!(texts(&mut ada), ["the only copy"]);
        assert_has_attachment(&ada);
    }
}

#[test]
fn the_option_deletes_the_history_and_a_members_key() {
    let (mut ada, mut bob) = family(&["--remember"]);
    run(&bob, &["pub", "family", "hello"]);
    ada.hear("hello");
    bob.done("leave", &FAMILY);
    run(&bob, &["leave", "--delete", "family"]);
    assert_eq!(finish(&bob.dir, &["leave", "--delete", "family"]).code, Some(1));
    // A script that still writes to the room reaches no strangers, whether or not the node runs.
    let is_refused = |dir: &Dir| {
        let ended = finish(dir, &["pub", "--queue", "family/alarm", "secret"]);
        ended.code == Some(1) && ended.stderr.contains("public")
    };
    assert!(is_refused(&bob.dir));
    let dir = stop(bob);
    assert!(is_refused(&dir));
    let mut bob = Node::at_home(&dir, "bob", &["--remember"]);
    assert!(is_refused(&dir));
    assert!(!bob.done("join", &FAMILY).has("private"));
    assert!(texts(&mut bob).is_empty());
    stop(bob);

    run(&ada, &["leave", "--delete", "family"]);
    let mut ada = Node::at_home(&stop(ada), "ada", &["--remember"]);
    assert!(ada.done("join", &FAMILY).has("private"));
    assert!(texts(&mut ada).is_empty());
}

#[test]
fn a_private_room_does_not_replace_the_history_of_a_public_one() {
    let mut ada = Node::called("ada", &["--room", "family"]);
    let mut bob = Node::beside(&ada, "bob", &["--room", "family"]);
    run(&bob, &["pub", "family", "delivered"]);
    ada.hear("delivered");
    bob.done("leave", &FAMILY);
    assert_name_is_free_only_after_deleting(&mut bob);
    run(&ada, &["pub", "--queue", "family", "queued"]);
    ada.done("leave", &FAMILY);
    assert_name_is_free_only_after_deleting(&mut ada);
}

fn assert_name_is_free_only_after_deleting(node: &mut Node) {
    assert_eq!(node.ask("invite", &[FAMILY[0], ("role", "member")]).text("error"), "name_taken");
    run(node, &["leave", "--delete", "family"]);
    node.invitation("family");
}

#[test]
fn a_removed_member_reads_searches_and_exports_what_it_has() {
    let (mut ada, mut bob) = family(&["--remember"]);
    run(&bob, &["pub", "family", "before"]);
    ada.hear("before");
    attach(&bob);
    ada.done("remove", &[FAMILY[0], ("peerId", &bob.peer)]);
    until("the removal", || {
        let faults = bob.done("status", &[]).list("faults");
        faults.iter().any(|fault| fault.text("kind") == "room_closed").then_some(())
    });
    run(&ada, &["pub", "--queue", "family", "after"]);
    for folder in ["running", "restarted", "returned"] {
        assert_eq!(texts(&mut bob), ["before"]);
        assert!(run(&bob, &["search", "--room", "family", "BEF"]).contains("before"));
        let summary = run(&bob, &["export", "--room", "family", &bob.dir.path(folder)]);
        assert!(summary.contains("messages 2, attachments 1, missing 0"), "{summary}");
        if folder == "running" {
            bob = Node::at_home(&stop(bob), "bob", &["--remember"]);
        } else {
            bob.done("leave", &FAMILY);
            bob.done("join", &FAMILY);
        }
    }
}

#[test]
fn a_room_that_was_left_is_read_searched_and_exported_without_a_return() {
    for options in [&[][..], &["--remember"]] {
        let (mut ada, mut bob) = family(options);
        run(&bob, &["pub", "family", "before"]);
        ada.hear("before");
        attach(&bob);
        bob.done("leave", &FAMILY);
        for folder in ["running", "restarted"] {
            assert_eq!(texts(&mut bob), ["before"]);
            assert!(run(&bob, &["search", "--room", "family", "BEF"]).contains("before"));
            let summary = run(&bob, &["export", "--room", "family", &bob.dir.path(folder)]);
            assert!(summary.contains("messages 2, attachments 1, missing 0"), "{summary}");
            assert_eq!(bob.done("whoami", &[]).texts("rooms"), ["lobby"]);
            if !options.is_empty() {
                bob = Node::at_home(&stop(bob), "bob", options);
            }
        }
        run(&bob, &["leave", "--delete", "family"]);
        assert_eq!(bob.ask("history", &FAMILY).text("error"), "not_in_room");
    }
}
