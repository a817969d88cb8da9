//! Replies, edits and deletions, as programs, shells and terminals give them.

use std::{fs, path::Path, sync::Arc};

use crate::{
    home::{ctl, stop},
    net::{Dir, Json, LOOPBACK, Node, pair, until},
    pty::terminal,
};

/// A node that has its history in its state directory.
fn member(dir: &Arc<Dir>, name: &str, options: &[&str]) -> Node {
    Node::lasting(dir, name, &[&["--history", &dir.path(&format!("{name}/log"))], options].concat())
}

fn lines(node: &mut Node, room: &str) -> Vec<Json> {
    node.done("history", &[("room", room)]).list("messages")
}

fn until_history(node: &mut Node, room: &str, texts: &[&str]) {
    until(&format!("the history {texts:?}"), || {
        lines(node, room).iter().map(|line| line.text("text")).eq(texts.iter().copied()).then_some(())
    });
}

/// Whether any file below a path has a text.
fn is_stored(path: &Path, text: &str) -> bool {
    match fs::read_dir(path) {
        Ok(files) => files.flatten().any(|file| is_stored(&file.path(), text)),
        Err(_) => String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).contains(text),
    }
}

fn until_stored(dir: &Dir, name: &str, text: &str, is_wanted: bool) {
    until(&format!("that '{text}' in the files of {name} is {is_wanted}"), || {
        (is_stored(Path::new(&dir.path(name)), text) == is_wanted).then_some(())
    });
}

#[test]
fn a_deleted_text_leaves_the_files_with_its_edits_and_quotes() {
    let dir = Arc::new(Dir::new());
    let mut ada = member(&dir, "ada", &[]);
    let mut bob = member(&dir, "bob", &["--bootstrap", &ada.addr]);
    ada.meets(&bob);
    let id = ada.say("the PIN is 1111");
    let first = bob.hear("the PIN is 1111");
    bob.done("send", &[("text", "thanks"), ("replyTo", &id)]);
    let reply = ada.hear("thanks");
    assert!(reply.text("replyTo") == id && format!("{reply:?}").contains("the PIN is 1111"), "{reply:?}");

    ada.done("edit", &[("messageId", &id), ("text", "the PIN is 2222")]);
    let edit = bob.hear("edited a message: the PIN is 2222");
    assert_eq!(
        ["kind", "corrects", "newText"].map(|name| edit.text(name)),
        ["action", &id, "the PIN is 2222"]
    );
    let line = &lines(&mut bob, "lobby")[0];
    assert_eq!((line.text("text"), line.text("messageId")), ("the PIN is 2222", &*id));
    assert!(line.has("edited") && line.number("timeMs") == first.number("timeMs"));
    let hits = |node: &mut Node, words| node.done("search", &[("words", words)]).list("messages").len();
    assert_eq!(["1111", "2222"].map(|words| hits(&mut bob, words)), [0, 1]);
    until_stored(&dir, "bob", "the PIN is 2222", true);

    stop(ada);
    let mut ada = member(&dir, "ada", &[]);
    assert_eq!(ctl(&dir.path("ada.socket"), &["delete", "pin"]).stdout, "deleted in lobby\n");
    assert!(!is_stored(Path::new(&dir.path("ada")), "the PIN"), "it is gone while the author is alone");
    ada.done("connect", &[("addr", &bob.addr)]);
    assert!(bob.hear("deleted a message").has("deletes"));
    until_stored(&dir, "bob", "the PIN", false);

    assert_eq!(["PIN", "deleted"].map(|words| hits(&mut bob, words)), [0, 0]);
    let mut eve = Node::beside(&bob, "eve", &[]);
    for node in [&mut ada, &mut bob, &mut eve] {
        until_history(node, "lobby", &["(deleted)", "thanks"]);
        let all = lines(node, "lobby");
        assert!(
            all[0].has("deleted")
                && all[0].text("messageId") == id
                && !format!("{all:?}").contains("the PIN")
        );
    }
    assert!(!format!("{:?}", eve.other_messages()).contains("the PIN"));
}

#[test]
fn a_refusal_says_what_is_wrong() {
    let (mut ada, mut bob) = pair();
    let id = ada.say("mine");
    bob.hear("mine");
    for command in ["edit", "delete"] {
        assert_eq!(bob.ask(command, &[("messageId", &id), ("text", "yours")]).text("error"), "not_author");
    }
    for (name, value, code) in [
        ("messageId", &*"0".repeat(64), "no_such_message"),
        ("messageId", "mine", "bad_value"),
        ("match", "ours", "no_such_message"),
        ("match", "^", "bad_value"),
    ] {
        let refusal = ada.ask("delete", &[(name, value)]);
        assert!(refusal.text("error") == code && refusal.text("message").contains(value), "{refusal:?}");
    }
    assert_eq!(ada.ask("edit", &[("messageId", &id), ("text", " ")]).text("error"), "empty");
    ada.done("join", &[("room", "lobby")]);
    let invitation = ada.invitation("den");
    assert_eq!(ada.ask("edit", &[("messageId", &id), ("text", &invitation)]).text("error"), "publish");
    ada.done("delete", &[("messageId", &id)]);
    assert_eq!(ada.ask("edit", &[("messageId", &id), ("text", "back")]).text("error"), "not_changeable");
    assert_eq!(ada.ask("send", &[("text", "plain"), ("replyTo", "inbox.7")]).text("error"), "bad_value");
}

#[test]
fn a_line_from_before_a_new_key_is_deleted() {
    let dir = Arc::new(Dir::new());
    let mut ada = member(&dir, "ada", &[]);
    let invitation = ada.invitation("den");
    let [mut bob, mut eve] = ["bob", "eve"].map(|name| member(&dir, name, &["--room", &invitation]));
    for guest in [&mut bob, &mut eve] {
        guest.event("room_opened");
        ada.meets(guest);
    }
    ada.done("send", &[("room", "den"), ("text", "oops")]);
    bob.hear("oops");
    stop(bob);
    ada.done("remove", &[("room", "den"), ("peerId", &eve.peer)]);
    ada.done("delete", &[("room", "den"), ("match", "oops")]);
    let mut bob = member(&dir, "bob", &["--room", "den", "--bootstrap", &ada.addr]);
    until_history(&mut bob, "den", &["(deleted)"]);
}

#[test]
fn the_file_of_an_attachment_goes_with_the_last_line_that_has_it() {
    let dir = Arc::new(Dir::new());
    let mut ada = member(&dir, "ada", &[]);
    let mut bob = member(&dir, "bob", &["--bootstrap", &ada.addr]);
    ada.meets(&bob);
    ada.done("attach", &[("path", &dir.file("scan.txt", "passport number", 0o600))]);
    until_stored(&dir, "bob", "passport number", true);
    bob.done("attach", &[("path", &dir.file("copy.txt", "passport number", 0o600))]);
    ada.wait("the copy", |event| event.text("name") == "copy.txt");
    assert_eq!(bob.ask("edit", &[("match", "copy"), ("text", "x")]).text("error"), "not_changeable");
    bob.done("delete", &[("match", "copy")]);
    ada.hear("deleted a message");
    bob.done("save", &[("name", "scan.txt"), ("path", &dir.path(""))]);
    ada.done("delete", &[("match", "scan")]);
    for name in ["ada", "bob"] {
        ["passport number", "scan.txt"].into_iter().for_each(|text| until_stored(&dir, name, text, false));
    }
    assert_eq!(bob.ask("save", &[("path", &dir.path(""))]).text("error"), "file");
}

#[test]
fn a_terminal_names_a_line_by_a_word_and_forgets_what_it_deletes() {
    let (dir, mut bob) = (Dir::new(), Node::called("bob", &[]));
    let mut ada = terminal(&dir, &["run", "--nick", "ada", "--listen", LOOPBACK, "--bootstrap", &bob.addr]);
    ada.shows("bob");
    bob.event("member_joined");
    let [pizza, soup] = ["Pizza?\u{1b}[2J\nor not", "or soup?"].map(|text| bob.say(text));
    ada.shows("or soup?");
    ada.press("/reply ^pizza yes\r/reply ^^ no\r");
    assert_eq!([bob.hear("yes").text("replyTo"), bob.hear("^^ no").text("replyTo")], [&pizza, &soup]);
    bob.done("reply", &[("messageId", &pizza), ("text", "ordered")]);
    ada.shows("ordered");
    assert!(ada.shows(": Pizza?\u{fffd}[2J…").contains("in reply to"));

    ada.press("hunter2\r");
    let id = bob.hear("hunter2").text("messageId").to_owned();
    until_stored(&dir, "state/warren/history.typed", "hunter2", true);
    ada.press("/edit hunter3\r/history\r");
    ada.shows(&format!("hunter3  ^{} (edited)", &id[..6]));
    ada.press("/delete ^hunter\r");
    ada.shows("the former text was: hunter3");
    until_stored(&dir, "state", "hunter", false);
    // Before `/history`, the arrow now finds the last reply.
    ada.press("\u{1b}[A\u{1b}[A\r");
    bob.hear("^^ no");
}

#[test]
fn a_word_names_a_line_in_any_case_as_in_a_search() {
    let (mut ada, mut bob) = pair();
    ada.say("Don’t cross the Straße");
    ada.done("edit", &[("match", "don't cross the STRASSE"), ("text", "wait")]);
    until_history(&mut bob, "lobby", &["wait"]);
    assert_eq!(ada.ask("delete", &[("match", "it wa")]).text("error"), "no_such_message");
}
