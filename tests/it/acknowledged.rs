//! `warren pub` exits with 0 only if a member that stays or reads has what it has sent.

use rustix::process::Signal;
use warren_sim::in_virtual_time;

use crate::net::{Node, PATIENCE, Program, finish, until};

/// Starts a command, and waits until the node is in the den with so many others. The node visits the den for its
/// clients, as the temporary node of a command does.
fn visit(node: &mut Node, words: &[&str], members: usize) -> Program {
    let program = Program::start(words[0], &node.dir, words);
    until("the members of the den", || {
        let rooms = node.done("rooms", &[]).list("rooms");
        rooms.into_iter().find(|room| room.text("room") == "den" && room.list("members").len() == members)
    });
    program
}

/// Two homes in whose den there is nothing but a `warren pub` each, which waits for its input.
fn publishers() -> ([Node; 2], [Program; 2]) {
    let mut ada = Node::start("home", &[]);
    let mut bob = Node::start("home", &["--bootstrap", &ada.addr]);
    let pipes = [visit(&mut ada, &["pub", "den"], 0), visit(&mut bob, &["pub", "den"], 1)];
    ([ada, bob], pipes)
}

#[test]
fn another_publisher_is_no_receiver() {
    let ([_ada, bob], _pipes) = publishers();
    let large = bob.dir.file("large", [7; 20_000], 0o600);
    let all =
        [&["den", "hi"][..], &["den/t", "21"], &["den/t", "--retain", "21"], &["den/t", "--file", &large]];
    for words in &all[..if cfg!(feature = "history") { 4 } else { 3 }] {
        let ended = finish(&bob.dir, &[&["pub", "--wait", "0"], *words].concat());
        assert!(ended.code == Some(1) && ended.stderr.contains("not sent"), "{words:?}: {ended:?}");
    }
}

#[test]
fn a_node_among_publishers_refuses_its_lines_as_if_it_were_alone() {
    let mut ada = Node::start("home", &[]);
    let _pipe = visit(&mut ada, &["pub", "den"], 0);
    let mut bob = Node::beside(&ada, "bob", &["--room", "den", "--publish", "first"]);
    bob.meets(&ada);
    assert_eq!(bob.ask("send", &[("text", "hi")]).text("error"), "no_peers");
    assert_eq!(bob.stat("sent"), 0.0);
    let read = finish(&ada.dir, &["sub", "den", "--since", "1h", "-n", "1"]);
    assert_eq!(read.stdout, "first\n", "a reader makes its node a receiver");
}

#[test]
fn publishers_wait_for_the_member_that_stays() {
    let ([ada, bob], mut pipes) = publishers();
    for (pipe, lines) in pipes.iter_mut().zip(["a\nb\n", "c\nd\n"]) {
        pipe.write(lines);
        pipe.close_input();
    }
    let mut collector = Node::beside(&ada, "collector", &["--room", "den", "--bootstrap", &bob.addr]);
    assert_eq!(pipes.map(|mut pipe| pipe.ends_within(PATIENCE)), [Some(0); 2]);
    for line in ["a", "b", "c", "d"] {
        collector.hear(line);
    }
}

#[test]
fn a_reader_that_leaves_at_once_has_confirmed_its_line() {
    let ([ada, bob], _pipes) = publishers();
    let mut sub = Program::start("sub", &ada.dir, &["sub", "den", "--since", "1h", "-n", "1"]);
    assert_eq!(finish(&bob.dir, &["pub", "den", "hi"]).code, Some(0));
    assert_eq!(sub.next_line().as_deref(), Some("hi"));
}

#[test]
fn a_keeper_confirms_the_message_of_a_node_that_only_sends() {
    let mut ada = Node::start("home", &[]);
    ada.invitation("den");
    let invitation = ada.done("invite", &[("room", "den"), ("role", "keeper")]);
    let mut keeper = Node::beside(&ada, "keeper", &["--room", invitation.text("invitation")]);
    assert_eq!(finish(&ada.dir, &["pub", "den", "as a member"]).code, Some(0));
    let mut kept_messages = || keeper.done("status", &[]).list("histories")[0].number("messages");
    until("the keeper has caught up", || (kept_messages() == 1.0).then_some(()));
    ada.done("leave", &[("room", "den")]);
    assert_eq!(finish(&ada.dir, &["pub", "den", "as a visitor"]).code, Some(0));
    assert_eq!(kept_messages(), 2.0);
}

#[test]
fn a_line_that_only_a_socket_has_taken_is_not_confirmed() {
    in_virtual_time(|| {
        let mut collector = Node::start("collector", &["--room", "den"]);
        let mut ada = Node::start("home", &["--bootstrap", &collector.addr]);
        let mut pipe = visit(&mut ada, &["pub", "den"], 1);
        pipe.write("first\n");
        collector.hear("first");
        collector.program.signal(Signal::STOP);
        pipe.write("second\n");
        pipe.close_input();
        assert_eq!(pipe.ends_within(PATIENCE), Some(4));
        assert!(pipe.log().contains("of 2 messages may be lost"), "{}", pipe.log());
    });
}
