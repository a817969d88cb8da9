//! A node that has a private room does not default to the lobby, unless its user has named the lobby.

use std::sync::Arc;

use crate::{
    home::{RUN, stop},
    net::{Dir, Node, Program, finish},
    pty::terminal,
};

/// A node that has founded the private room `family`.
fn founder(options: &[&str]) -> Node {
    let mut node = Node::at_home(&Arc::new(Dir::new()), "ada", options);
    node.invitation("family");
    node
}

fn defaults_to_lobby(node: &mut Node) -> bool {
    let is_taken = node.ask("history", &[]).text("room") == "lobby";
    assert_eq!(node.done("status", &[]).has("needsRoom"), !is_taken);
    is_taken
}

#[test]
fn a_command_without_a_room_fails_and_lists_the_rooms() {
    let mut stranger = Node::start("stranger", &[]);
    let mut ada = founder(&["--bootstrap", &stranger.addr]);
    ada.meets(&stranger);
    let file = ada.dir.file("tax", "income", 0o600);
    for words in [&["ctl", "send", "family", "the PIN"][..], &["ctl", "attach", &file], &["invite"]] {
        let ended = finish(&ada.dir, words);
        let has_list = ended.stderr.contains("'lobby' (public), 'family' (private)");
        assert!(ended.code == Some(1) && has_list, "{ended:?}");
    }
    assert_eq!(finish(&ada.dir, &["pub", "lobby", "for all"]).code, Some(0));
    assert_eq!(stranger.event("message").text("text"), "for all");
    assert_eq!(ada.ask("send", &[("text", "the PIN")]).text("error"), "not_in_room");
}

#[test]
fn piped_lines_and_first_texts_stay_out_of_the_lobby() {
    let mut stranger = Node::start("stranger", &[]);
    let dir = stop(founder(&[]));
    let words =
        [&RUN[..], &["--piped-commands", "--bootstrap", &stranger.addr, "--publish", "the PIN"]].concat();
    let mut pipe = Program::start("pipe", &dir, &words);
    assert!(pipe.line_with("--publish failed").contains("'family' (private, not joined)"));
    pipe.write("the PIN\n/join family\n/leave\nthe PIN\n/join lobby\nfor all\n");
    assert_eq!(stranger.event("message").text("text"), "for all");
}

#[test]
fn a_node_remembers_whether_the_lobby_was_named() {
    let restart = |node| Node::at_home(&stop(node), "ada", &["--remember"]);
    let mut ada = restart(founder(&["--remember"]));
    assert!(!defaults_to_lobby(&mut ada));
    ada.done("join", &[("room", "lobby")]);
    assert!(defaults_to_lobby(&mut ada));
    assert!(defaults_to_lobby(&mut restart(ada)));
    assert!(defaults_to_lobby(&mut restart(founder(&["--remember", "--room", "lobby"]))));
}

#[test]
fn a_reload_names_the_lobby_and_takes_that_back() {
    let dir = stop(founder(&[]));
    dir.configure("nick ada");
    let mut ada = Node::at_home(&dir, "ada", &[]);
    for (text, is_named) in
        [("room lobby", true), ("nick ada", false), ("room family", false), ("nick ada", false)]
    {
        dir.configure(text);
        ada.done("reload", &[]);
        assert_eq!(ada.ask("history", &[]).text("room") == "lobby", is_named, "{text}");
    }
}

#[test]
fn a_terminal_that_returns_to_its_node_does_not_name_the_lobby() {
    let ada = Node::at_home(&stop(founder(&[])), "ada", &[]);
    let mut chat = terminal(&ada.dir, &RUN);
    chat.shows("lobby (public)> ");
    let mut ada = Node::at_home(&stop(ada), "ada", &[]);
    chat.press("the PIN\r");
    chat.shows("no room is named");
    assert!(!defaults_to_lobby(&mut ada));
}
