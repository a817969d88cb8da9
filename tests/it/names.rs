//! A nickname that another member used first is marked.

use crate::net::{Dir, LOOPBACK, Node, Program, pair};

#[test]
fn a_name_that_was_another_members_is_marked() {
    let (mut ada, mut bob) = pair();
    let mut eve = Node::beside(&bob, "eve", &["--nick", "Ada."]);
    for node in [&mut ada, &mut bob] {
        let named = node.wait("the second one", |event| event.text("nick") == "Ada.");
        assert!(named.has("nickTaken"), "{named:?}");
    }
    eve.meets(&bob);
    eve.say("from eve");
    assert!(bob.hear("from eve").has("nickTaken"));
    ada.say("from ada");
    assert!(!bob.hear("from ada").has("nickTaken"));
    let members = bob.done("rooms", &[]).list("rooms")[0].list("members");
    let taken = members.iter().filter(|member| member.has("nickTaken")).map(|member| member.text("peerId"));
    assert!(taken.eq([eve.peer.as_str()]), "{members:?}");
    let history = bob.done("history", &[]).list("messages");
    assert_eq!(history.iter().filter(|message| message.has("nickTaken")).count(), 1);

    ada.done("quit", &[]);
    bob.event_of("member_left", &ada.peer);
    eve.say("alone");
    assert!(!bob.hear("alone").has("nickTaken"), "its first user has left");
}

#[test]
fn people_see_the_mark() {
    let dir = Dir::new();
    let mut ada =
        Program::start("ada", &dir, &["run", "--piped-commands", "--listen", LOOPBACK, "--nick", "ada"]);
    let listening = ada.line_with("listening on ");
    let addr = listening.rsplit(' ').next().expect("an address");
    let mut eve = Node::start("eve", &["--bootstrap", addr, "--nick", "ada"]);
    ada.line_with("another ada (");
    eve.event("member_joined");
    eve.say("hi");
    let end = &eve.peer[eve.peer.len() - 6..];
    assert_eq!(ada.line_with(": hi"), format!("[lobby] another ada (…{end}): hi"));
    ada.write("/names\n");
    assert!(ada.line_with("lobby: ").contains("another ada ("));
}
