//! Rights that are given to a name in a roster.

use warren_sim::in_virtual_time;

use super::*;

fn operates(from: &Node, to: &Node) -> bool {
    run(from, &format!("ctl --peer {} rooms", to.peer)).code == Some(0)
}

fn rights(node: &mut Node, peer: &str) -> String {
    node.done("allow", &[("peer", peer)]).list("peers")[0].texts("rights").join(" ")
}

#[test]
fn a_right_of_a_name_ends_at_each_member_with_the_removal_and_that_of_a_peer_id_stays() {
    in_virtual_time(|| {
        let (mut owner, named, own) = (Node::called("owner", &[]), echo(), echo());
        let mut laptop = admit(&mut owner, "laptop", "--private --as ada");
        let pi = admit(&mut owner, "pi", "--as home");
        output(&pi, &format!("allow {} {own}", laptop.peer));
        output(&pi, &format!("allow ada/laptop operator files {named}"));
        let mut pi = restart(&stop(pi), "pi", Some(&owner));
        pi.done("connect", &[("addr", &laptop.addr)]);
        until("the rights", || (operates(&laptop, &pi) && reaches(&laptop, &pi.peer, named)).then_some(()));
        output(&owner, "remove ada/laptop");
        listed(&mut pi, "removed", &laptop.peer);
        assert!(!operates(&laptop, &pi) && !reaches(&laptop, &pi.peer, named));
        assert!(reaches(&laptop, &pi.peer, own));
        laptop.done("join", &[("room", &output(&owner, "invite --as ada/laptop family"))]);
        until("its return", || (!output(&pi, "members").contains("removed from")).then_some(()));
        let mut pi = restart(&stop(pi), "pi", None);
        assert_eq!(rights(&mut pi, &laptop.peer), own.to_string());
    });
}

#[test]
fn a_right_of_a_name_pauses_outside_of_the_room_and_ends_with_a_renaming() {
    let mut pi = Node::called("pi", &[]);
    let laptop = admit(&mut pi, "laptop", "--private --as ada");
    output(&pi, "allow ada operator");
    pi.done("leave", &[FAMILY]);
    assert!(!operates(&laptop, &pi) && output(&pi, "allow").contains("paused"));
    pi.done("join", &[FAMILY]);
    until("the right", || operates(&laptop, &pi).then_some(()));
    output(&pi, "ctl rename ada/laptop bob/laptop");
    assert!(!operates(&laptop, &pi) && output(&pi, "allow").starts_with("nobody"));
}

#[test]
fn a_command_is_served_to_a_name_until_its_removal() {
    let mut pi = Node::called("pi", &[]);
    let laptop = admit(&mut pi, "laptop", "--private --as ada");
    let mut server = Program::start("serve", &pi.dir, &["serve", "cat", "--from", "ada/laptop", "--", "cat"]);
    server.line_with("serving");
    let ask = || with_input(&laptop, &format!("ask {} cat", pi.peer), "knock\n").stdout;
    assert_eq!(ask(), "knock\n");
    output(&pi, "remove ada");
    assert_eq!(ask(), "");
}

#[test]
fn a_removal_says_what_it_has_ended_and_what_remains() {
    let mut ada = Node::called("ada", &[]);
    let mut bob = admit(&mut ada, "pc", "--private --as bob");
    let used = ada.done("members", &[FAMILY]).list("invitations").remove(0);
    let other = ada.done("invite", &[FAMILY]);
    bob.done("join", &[("room", &output(&ada, "invite --private --as bob office"))]);
    until("bob in both rooms", || output(&ada, "members office").contains("bob/pc").then_some(()));
    output(&ada, "allow bob operator");
    output(&ada, &format!("allow {} 22", bob.peer));
    let said = run(&ada, "remove --room family bob").stderr;
    for part in [
        "still in office: bob/pc",
        &format!("closed these invitations to family: {} for bob\n", used.text("invitationId")),
        &format!("ends one: {} for anybody\n", other.text("invitationId")),
        "ended with the name: operator\n",
        "keeps these permissions at this node: 22\n",
    ] {
        assert!(said.contains(part), "{part}: {said}");
    }
    assert!(!operates(&bob, &ada), "its name in the other room must not let it read this one");
}
