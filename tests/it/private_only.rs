//! With `--no-public-rooms`, no name leads into a public room. Without the option, a node that has a private
//! room enters a new public one only by `join`, or by an option that names it.

use std::{fs, sync::Arc};

use crate::{
    home::{RUN, stop},
    net::{Dir, Node, Program, finish},
    pty::terminal,
};

const FLAG: &str = "--no-public-rooms";

fn refuses(dir: &Dir, words: &[&str], room: &str) {
    let ended = finish(dir, words);
    let why = format!("'{room}' is not a private room of this node, and {FLAG} is set");
    assert!(ended.code == Some(1) && ended.stderr.contains(&why), "{words:?}: {ended:?}");
}

fn commands_refuse(dir: &Dir, options: &[&str], room: &str) {
    refuses(dir, &[&["pub", "--wait", "0"], options, &[room, "the PIN"]].concat(), room);
    refuses(dir, &[&["sub", "--timeout", "0"], options, &[room]].concat(), room);
}

fn rooms(node: &mut Node) -> Vec<String> {
    node.done("whoami", &[]).texts("rooms")
}

#[test]
fn a_node_joins_private_rooms_only() {
    let dir = Arc::new(Dir::new());
    dir.configure("no-public-rooms");
    let mut ada = Node::at_home(&dir, "ada", &[]);
    for room in ["lobby", "den", "warren:den"] {
        assert_eq!(ada.ask("join", &[("room", room)]).text("error"), "private");
    }
    commands_refuse(&dir, &[], "den");
    for text in ["no-public-rooms\nroom den", "no-public-rooms"] {
        dir.configure(text);
        ada.done("reload", &[]);
        assert!(rooms(&mut ada).is_empty());
    }
    let invitation = ada.invitation("family");
    let mut bob = Node::beside(&ada, "bob", &[FLAG, "--room", &invitation]);
    assert_eq!(finish(&dir, &["pub", FLAG, "family", "hello"]).code, Some(0));
    bob.hear("hello");
}

#[test]
fn a_name_is_an_error_once_the_state_is_lost() {
    let mut ada = Node::at_home(&Arc::new(Dir::new()), "ada", &[FLAG]);
    ada.invitation("family");
    let options = [FLAG, "--room", "family"];
    let dir = stop(Node::at_home(&stop(ada), "ada", &options));
    for folder in fs::read_dir(dir.path("")).expect("a home").flatten().filter(|entry| entry.path().is_dir())
    {
        fs::remove_dir_all(folder.path()).expect("removed");
    }
    refuses(&dir, &[&RUN[..], &options].concat(), "family");
}

#[test]
fn remembered_public_rooms_are_left_out() {
    let mut ada = Node::at_home(&Arc::new(Dir::new()), "ada", &["--remember"]);
    ada.done("join", &[("room", "den")]);
    ada.invitation("family");
    assert_eq!(rooms(&mut Node::at_home(&stop(ada), "ada", &["--remember", FLAG])), ["family"]);
}

#[test]
fn commands_without_a_node_follow_the_option_and_the_users_file() {
    let dir = Dir::new();
    commands_refuse(&dir, &[FLAG], "den");
    dir.configure("no-public-rooms");
    commands_refuse(&dir, &[], "den");
    commands_refuse(&dir, &["--identity", &dir.path("key")], "den");
}

#[test]
fn the_option_of_a_command_holds_at_a_node_that_lacks_it() {
    let mut ada = Node::at_home(&Arc::new(Dir::new()), "ada", &[]);
    ada.invitation("family");
    let mut ada = Node::at_home(&stop(ada), "ada", &[]);
    ["lobby", "den"].into_iter().for_each(|room| commands_refuse(&ada.dir, &[FLAG], room));
    let mut sub = Program::start("sub", &ada.dir, &["sub", FLAG, "family"]);
    assert_eq!(finish(&ada.dir, &["pub", FLAG, "family", "hello"]).code, Some(0));
    sub.line_with("hello");
    terminal(&ada.dir, &[&RUN[..], &[FLAG, "--room", "den"]].concat()).shows("cannot apply");
    assert_eq!(rooms(&mut ada), ["lobby", "family"]);
}

#[test]
fn options_that_need_a_public_room_are_refused() {
    for option in ["--plain", "--mqtt-public"] {
        let ended = finish(&Dir::new(), &["run", "--check", FLAG, option]);
        assert!(ended.code == Some(2) && ended.stderr.contains(option), "{ended:?}");
    }
}

#[track_caller]
fn commands_suggest_family(dir: &Dir) {
    for words in [&["pub", "famly/alarm", "4711"][..], &["sub", "Family"], &["pub", "warren:fam", "4711"]] {
        let ended = finish(dir, words);
        let has_advice =
            ended.stderr.contains("private room 'family'?") && ended.stderr.contains("'warren join ");
        assert!(ended.code == Some(1) && has_advice, "{words:?}: {ended:?}");
    }
}

#[test]
fn a_mistyped_name_leads_into_no_public_room() {
    let mut ada = Node::called("ada", &[]);
    ada.invitation("family");
    commands_suggest_family(&ada.dir);
    assert_eq!(ada.ask("visit", &[("room", "famly")]).text("error"), "private");
    for command in ["send", "follow", "invite", "history"] {
        assert_eq!(ada.ask(command, &[("room", "famly"), ("text", "4711")]).text("error"), "not_in_room");
    }
    assert!(ada.ask("join", &[("room", "warren:fam")]).text("message").contains("copy the whole line"));
    assert_eq!(rooms(&mut ada), ["lobby", "family"]);

    // A room that was joined is not new, even after a restart, until it is left.
    ada.done("join", &[("room", "square")]);
    ada.done("join", &[("room", "famly")]);
    ada.done("leave", &[("room", "famly")]);
    let mut ada = Node::at_home(&stop(ada), "ada", &[]);
    ada.done("visit", &[("room", "square")]);
    commands_suggest_family(&ada.dir);
}

#[test]
fn an_option_or_an_invitation_leads_into_a_new_public_room() {
    let mut stranger = Node::called("stranger", &["--room", "square"]);
    let invitation = stranger.done("invite", &[]).text("invitation").to_owned();
    let mut ada = Node::called("ada", &[]);
    ada.invitation("family");
    let dir = ada.dir.clone();
    for running in [Some(ada), None] {
        for words in [&["--public", "square"][..], &[&invitation]] {
            let ended =
                finish(&dir, &[&["pub", "--bootstrap", &stranger.addr], words, &["for all"]].concat());
            assert_eq!(ended.code, Some(0), "{ended:?}");
            stranger.hear("for all");
        }
        if let Some(ada) = running {
            stop(ada);
        }
    }
}

#[test]
fn a_mistyped_name_is_refused_while_the_node_is_stopped() {
    for has_own_directory in [false, true] {
        let dir = Arc::new(Dir::new());
        let state = dir.path("service");
        let options: &[&str] = if has_own_directory { &["--state-dir", &state] } else { &[] };
        let mut ada = Node::at_home(&dir, "ada", options);
        ada.invitation("family");
        commands_suggest_family(&stop(ada));
    }
}

#[test]
fn neither_a_cut_invitation_nor_a_missing_option_leads_into_a_new_public_room() {
    let mut ada = Node::called("ada", &["--room", "den"]);
    ada.invitation("family");
    let mut ada = Node::at_home(&stop(ada), "ada", &["--room", "warren:cell", "--room", "attic"]);
    assert_eq!(ada.done("whoami", &[]).texts("privateRooms"), ["cell"]);
    assert_eq!(ada.ask("send", &[("text", "4711")]).text("error"), "closed");
    assert_eq!(rooms(&mut ada), ["cell", "attic"]);
    assert!(rooms(&mut Node::at_home(&stop(ada), "ada", &[])).is_empty());
}

#[test]
fn a_person_who_pastes_a_cut_invitation_enters_no_room() {
    let mut ada = Node::called("ada", &[]);
    for words in [&["join", "warren:fam"][..], &["run", "--room", "warren:fam"]] {
        terminal(&ada.dir, words).shows("copy the whole line");
    }
    for line in ["warren:fam\r", "/join warren:fam\r"] {
        let mut chat = terminal(&ada.dir, &RUN);
        chat.shows("lobby");
        chat.press(line);
        chat.shows("copy the whole line");
    }
    assert_eq!(rooms(&mut ada), ["lobby"]);
    assert_eq!(ada.done("join", &[("room", "warren:den")]).text("room"), "den");
}

#[test]
fn a_room_that_a_restore_has_taken_back_stays_private() {
    let dir = stop(Node::called("ada", &[]));
    let backup = dir.path("backup");
    assert_eq!(finish(&dir, &["backup", &backup]).code, Some(0));
    let mut ada = Node::at_home(&dir, "ada", &[]);
    ada.invitation("family");
    assert_eq!(finish(&stop(ada), &["restore", "--replace", &backup]).code, Some(0));
    let ended = finish(&dir, &["pub", "family", "4711"]);
    assert!(ended.code == Some(1) && ended.stderr.contains("is a private room"), "{ended:?}");
    let mut ada = Node::at_home(&dir, "ada", &["--room", "family"]);
    assert_eq!(ada.ask("send", &[("text", "4711")]).text("error"), "closed");
}
