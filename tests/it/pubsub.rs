//! `warren pub` and `warren sub`, and what the clients of one node see of each other.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use rustix::process::Signal;
use warren_sim::in_virtual_time;

use crate::{
    home::{RUN, ctl},
    net::{Dir, LOOPBACK, Node, PATIENCE, Program, finish, until},
};

/// A node with a control socket that nobody types into, and its address.
fn service(dir: &Dir) -> (Program, String, String) {
    let control = dir.path("control");
    let words = ["run", "--no-stdin", "--no-discovery", "--listen", LOOPBACK, "--control", &control];
    let mut node = Program::start("service", dir, &words);
    let addr = node.line_with("listening on ").rsplit(' ').next().expect("an address").to_owned();
    (node, control, addr)
}

#[test]
fn clients_of_one_node_receive_what_the_others_send_and_not_their_own() {
    let dir = Arc::new(Dir::new());
    let control = dir.path("control");
    let words = ["run", "--listen", LOOPBACK, "--no-discovery", "--control", &control];
    let mut node = Node::start_in(dir.clone(), "node", &words);
    // Nobody else is in the room, but the program behind the node's own pipes.
    let sent = ctl(&control, &["send", "hello"]);
    assert_eq!((sent.code, sent.stderr.as_str()), (Some(0), ""));
    let said = node.event("said");
    assert_eq!((said.text("text"), said.text("peerId")), ("hello", node.peer.as_str()));
    let unread = finish(&dir, &["pub", "--control", &control, "--wait", "0", "attic", "hello"]);
    assert_eq!(unread.code, Some(1), "that program is no receiver in a room that it has not joined");

    let mut own = Program::start("own", &dir, &["ctl", "--control", &control, "listen", "--own"]);
    let mut others = Program::start("others", &dir, &["ctl", "--control", &control, "listen"]);
    // Each says something once it listens.
    until("both listen", || {
        ctl(&control, &["send", "again"]);
        own.line_soon()
    });
    node.say("from the pipe");
    own.line_with("from the pipe");
    assert_eq!(others.line_soon(), None, "a script that answers what it reads must not answer itself");
    assert!(node.other_messages().is_empty());
}

#[test]
fn pub_gives_up_in_time_when_the_only_member_has_just_crashed() {
    let dir = Dir::new();
    let (_node, control, addr) = service(&dir);
    let mut bob = Node::start("bob", &["--bootstrap", &addr]);
    bob.until_mesh(1);
    assert_eq!(finish(&dir, &["pub", "--control", &control, "lobby/x", "first"]).code, Some(0));
    bob.program.signal(Signal::KILL);
    until("bob is gone", || ctl(&control, &["peers"]).stdout.contains("nobody").then_some(()));
    let began = Instant::now();
    let large = dir.file("large", [0; 20_000], 0o600);
    let words = ["pub", "--control", &control, "--wait", "1", "lobby/x"];
    let mut publishers = [&["one"][..], &["--file", &large], &[]]
        .map(|more| Program::start("pub", &dir, &[&words, more].concat()));
    publishers[2].write("one\ntwo\nthree\n");
    publishers[2].close_input();
    for publisher in &mut publishers {
        assert_eq!(publisher.ends_within(PATIENCE), Some(1), "{}", publisher.log());
    }
    // Left to itself, the node waits 20 s for the member.
    assert!(began.elapsed() < Duration::from_secs(15), "{:?}", began.elapsed());
}

#[test]
fn messages_go_through_the_node_that_runs_which_joins_for_as_long_as_it_takes() {
    let dir = Dir::new();
    let (_node, control, _) = service(&dir);
    let mut sub = Program::start("sub", &dir, &["sub", "--control", &control, "-n", "3", "attic"]);
    until("the room", || ctl(&control, &["rooms"]).stdout.contains("attic").then_some(()));
    let mut publish = Program::start("pub", &dir, &["pub", "--control", &control, "attic"]);
    publish.write("1\n\n2\r\n");
    assert_eq!(sub.next_line().as_deref(), Some("1"));
    assert_eq!(sub.next_line().as_deref(), Some("2"));
    publish.close_input();
    assert_eq!(publish.ends_within(PATIENCE), Some(0));
    let text = "\n[attic] ada: open the door";
    assert_eq!(finish(&dir, &["pub", "--control", &control, "attic", text]).code, Some(0));
    let line = sub.next_line().expect("one line");
    assert!(line.ends_with("[attic] ada: open the door") && !line.starts_with('['), "{line}");
    assert_eq!((sub.next_line(), sub.ends_within(PATIENCE)), (None, Some(0)));
    until("it left", || (!ctl(&control, &["rooms"]).stdout.contains("attic")).then_some(()));
}

#[test]
fn clients_find_the_node_of_their_user_without_a_runtime_directory() {
    let dir = Arc::new(Dir::new());
    let node = Node::start_in(dir.clone(), "node", &RUN);
    let status = finish(&dir, &["ctl", "status"]);
    assert!(status.stdout.contains(&node.peer), "{status:?}");
}

#[test]
fn nobody_there_is_an_error_that_counts_what_was_not_sent() {
    let dir = Dir::new();
    let (_node, control, _) = service(&dir);
    let mut publish = Program::start("pub", &dir, &["pub", "--control", &control, "--wait", "0", "attic"]);
    publish.write("1\n2\n3\n");
    publish.close_input();
    assert_eq!(publish.ends_within(PATIENCE), Some(1));
    assert!(publish.log().contains("'attic'") && publish.log().contains("3 messages"), "{}", publish.log());

    // A node that stays in the room keeps it for those that come.
    ctl(&control, &["join", "cellar"]);
    let publish =
        |words: &[&str]| finish(&dir, &[&["pub", "--control", &control, "--wait", "0"], words].concat());
    assert_eq!(publish(&["cellar/lamp", "on"]).code, Some(1));
    assert_eq!(publish(&["cellar/lamp", "--retain", "on"]).code, Some(0));

    let few = finish(&dir, &["sub", "--control", &control, "-n", "2", "--timeout", "0", "attic"]);
    assert!(few.code == Some(1) && few.stderr.contains("0 of 2"), "{few:?}");
    for (words, part) in [
        (&["pub", "den/kitchen+", "21.5"][..], "'kitchen+'"),
        (&["pub", "den", "--retain", "21.5"], "den/kitchen/temp"),
        (&["sub", "den/#/temp"], "'#/temp'"),
        (&["pub", "den", "--file", "x", "text"], "'text'"),
        (&["sub"], "warren sub ROOM"),
        (&["sub", "den", "attic"], "'attic'"),
        (&["sub", "--count", "many", "den"], "'many'"),
    ] {
        let ended = finish(&dir, words);
        assert!(ended.code == Some(2) && ended.stderr.contains(part), "{words:?}: {ended:?}");
    }
}

#[test]
fn data_has_subjects_and_the_last_value_stays() {
    in_virtual_time(|| {
        let dir = Arc::new(Dir::new());
        let control = dir.path("control");
        let mut ada = Node::start("ada", &[]);
        let words = ["run", "--listen", LOOPBACK, "--bootstrap", &ada.addr, "--control", &control];
        let mut bob = Node::start_in(dir.clone(), "bob", &words);
        ada.meets(&bob);
        bob.meets(&ada);
        let publish = |words: &[&str]| {
            let ended = finish(&dir, &[&["pub", "--control", &control], words].concat());
            assert_eq!((ended.code, ended.stderr.as_str()), (Some(0), ""));
        };
        for value in ["21", "22"] {
            publish(&["lobby/kitchen/temp", "--retain", value]);
            let data = ada.event("data");
            assert_eq!((data.text("subject"), data.text("text")), ("kitchen/temp", value));
            assert_eq!((data.text("room"), data.text("peerId")), ("lobby", bob.peer.as_str()));
        }
        publish(&["lobby/hall/door", "open"]);
        assert_eq!(ada.event("data").text("text"), "open");
        std::fs::write(dir.path("photo"), [0xff, 0xd8, 0]).expect("writes");
        publish(&["lobby/photo", "--retain", "--file", &dir.path("photo")]);
        assert_eq!(ada.event("data").text("bytes"), "/9gA");
        assert!(ada.other_messages().is_empty(), "data is no conversation");

        // Somebody who was not there, and has no node.
        let read = |words: &[&str]| {
            let sub = ["sub", "--bootstrap", &ada.addr, "--timeout", "20"];
            finish(&Dir::new(), &[&sub, words].concat()).stdout
        };
        assert_eq!(read(&["lobby/#", "--last", "--count", "2"]), "22\n/9gA\n");
        assert_eq!(read(&["lobby/+/+", "--since", "1h", "--count", "3"]), "21\n22\nopen\n");
        publish(&["lobby/hall/light", "--retain", "on"]);
        let raw = ["sub", "--control", &control, "--last", "--raw", "-n", "2", "lobby/+/+"];
        assert_eq!(finish(&dir, &raw).stdout, "22on\n", "on one line");
        publish(&["lobby/hall/light", "--retain", ""]);
        publish(&["lobby/kitchen/temp", "--retain", ""]);
        (0..3).for_each(|_| _ = ada.event("data"));
        let own = ["sub", "--control", &control, "--timeout", "0", "--last", "--names", "lobby/#"];
        let left = finish(&dir, &own).stdout;
        assert!(left.starts_with("[lobby/photo] ") && left.lines().count() == 1, "{left}");
    });
}

#[test]
fn without_a_node_they_are_nodes_themselves() {
    let dir = Dir::new();
    let (_relay, control, addr) = service(&dir);
    ctl(&control, &["join", "den"]);
    let other = Dir::new();
    let mut sub = Program::start("sub", &other, &["sub", "--bootstrap", &addr, "-n", "200", "den"]);
    // Otherwise the relay, which is in the room, too, would be the only receiver of the first lines.
    until("the subscriber", || (!ctl(&control, &["rooms"]).stdout.contains("den: nobody")).then_some(()));
    let mut publish = Program::start("pub", &other, &["pub", "--bootstrap", &addr, "den"]);
    let lines: String = (0..200).map(|number| format!("{number}\n")).collect();
    publish.write(lines);
    publish.close_input();
    assert_eq!(publish.ends_within(PATIENCE), Some(0));
    for number in 0..200 {
        assert_eq!(sub.next_line(), Some(number.to_string()));
    }
    assert_eq!(sub.ends_within(PATIENCE), Some(0));
}

#[test]
fn an_interrupted_command_says_goodbye() {
    let mut node = Node::start("node", &["--room", "den"]);
    let mut sub = Program::start("sub", &Dir::new(), &["sub", "--bootstrap", &node.addr, "den"]);
    let joined = node.event("member_joined");
    sub.signal(Signal::INT);
    assert_eq!(sub.ends_within(PATIENCE), Some(0));
    assert_eq!(node.event("member_left").text("peerId"), joined.text("peerId"));
}

#[test]
fn a_listener_in_another_room_is_no_receiver() {
    let dir = Dir::new();
    let (_node, control, _) = service(&dir);
    let _sub = Program::start("sub", &dir, &["sub", "--control", &control, "attic"]);
    until("the room", || ctl(&control, &["rooms"]).stdout.contains("attic").then_some(()));
    let lonely = finish(&dir, &["pub", "--control", &control, "--wait", "0", "cellar", "hello"]);
    assert!(lonely.code == Some(1) && lonely.stderr.contains("'cellar'"), "{lonely:?}");
    assert_eq!(finish(&dir, &["pub", "--control", &control, "attic", "hello"]).code, Some(0));
}

#[test]
fn an_invitation_is_all_that_others_need() {
    let dir = Dir::new();
    let (_node, control, _) = service(&dir);
    ctl(&control, &["join", "größe"]);
    let invited = finish(&dir, &["invite", "--control", &control, "größe"]);
    let line = invited.stdout.trim();
    assert!(line.starts_with("warren:gr%C3%B6%C3%9Fe?a=") && invited.code == Some(0), "{invited:?}");
    let mut guest = Node::start("guest", &["--room", line]);
    let joined = guest.event("member_joined");
    assert_eq!(joined.text("room"), "größe");
    let refused = finish(&dir, &["run", "--room", "warren:den#SECRET"]);
    assert!(refused.code == Some(2) && !refused.stderr.contains("SECRET"), "{refused:?}");
}
