//! A member that peers can dial relays for the members of its private rooms, and for nobody else.

use crate::net::{Dir, Node, finish, free_port, until};

/// A node that founds the room `den`, and an invitation. `is_dialable`: it knows its external address.
fn host(is_dialable: bool, options: &[&str]) -> (Node, String) {
    let addr = format!("/ip4/127.0.0.1/tcp/{}", free_port());
    let external: &[&str] = if is_dialable { &["--external", &addr] } else { &[] };
    let words = [&["run", "--no-discovery", "--listen", &addr], external, options].concat();
    let mut node = Node::with_words("pi", &words);
    let invitation = node.invitation("den");
    (node, invitation)
}

fn relays(node: &mut Node) -> Vec<String> {
    node.done("nat", &[]).texts("relays")
}

fn connect_through(relay: &Node, source: &mut Node, target: &Node) {
    source.done("connect", &[("addr", &format!("{}/p2p-circuit/p2p/{}", relay.addr, target.peer))]);
}

fn is_refused(relay: &Node, source: &mut Node, target: &Node) {
    connect_through(relay, source, target);
    source.wait("a failed dial", |event| {
        event.text("error") == "trouble" && event.text("message").contains("/p2p-circuit")
    });
    assert!(!source.peers().contains(&target.peer));
}

#[test]
fn members_reserve_by_themselves_and_strangers_get_nothing() {
    let (mut pi, invitation) = host(true, &[]);
    let [mut ada, mut bob] = ["ada", "bob"].map(|name| Node::start(name, &["--room", &invitation]));
    for member in [&mut ada, &mut bob] {
        until("a reservation", || (relays(member) == [pi.peer.clone()]).then_some(()));
    }
    connect_through(&pi, &mut bob, &ada);
    assert_eq!(bob.event_of("peer_connected", &ada.peer).text("path"), "relayed");

    // It shares the public lobby with pi.
    let mut eve = Node::beside(&pi, "eve", &["--relay", &pi.addr]);
    pi.meets(&eve);
    until("that eve's reservation fails", || {
        let named = eve.done("status", &[]).list("named");
        named.iter().any(|host| host.text("kind") == "relay" && host.text("state") == "down").then_some(())
    });
    is_refused(&pi, &mut eve, &ada);
    assert_eq!(pi.stat("reservations"), 2.0);

    pi.done("remove", &[("room", "den"), ("peerId", &bob.peer)]);
    pi.until_gauge("reservations", 1);
    pi.until_gauge("circuits", 0);
    assert_eq!(relays(&mut ada), [pi.peer.clone()]);
    pi.done("leave", &[("room", "den")]);
    pi.until_gauge("reservations", 0);
}

#[test]
fn a_member_that_is_no_owner_stops_relaying_for_a_device_that_it_removes() {
    let mut ada = Node::start("ada", &[]);
    let invitation = ada.invitation("family");
    let (mut pi, _) = host(true, &["--room", &invitation]);
    let [mut laptop, mut desk] =
        ["laptop", "desk"].map(|name| Node::beside(&pi, name, &["--room", &invitation, "--relay", &pi.addr]));
    for member in [&mut laptop, &mut desk] {
        until("a reservation", || relays(member).contains(&pi.peer).then_some(()));
    }
    assert_eq!(pi.ask("remove", &[("peerId", &laptop.peer)]).texts("shutOut"), [laptop.peer.clone()]);
    pi.event_of("peer_disconnected", &laptop.peer);
    until("a new connection", || pi.peers().contains(&laptop.peer).then_some(()));
    is_refused(&pi, &mut desk, &laptop);
    is_refused(&pi, &mut laptop, &desk);
}

#[test]
fn relaying_for_members_cannot_be_both_on_and_off() {
    let ended = finish(&Dir::new(), &["run", "--check", "--relay-members", "--no-relaying"]);
    assert_eq!(ended.code, Some(2), "{ended:?}");
    assert!(ended.stderr.contains("--relay-members") && ended.stderr.contains("--no-relaying"), "{ended:?}");
}

#[test]
fn a_node_does_not_relay_if_it_cannot_be_dialled_or_is_told_not_to() {
    for (is_dialable, options) in [(false, &[][..]), (true, &["--no-relaying"])] {
        let (mut pi, invitation) = host(is_dialable, options);
        let mut ada = Node::start("ada", &["--room", &invitation, "--relay", &pi.addr]);
        pi.meets(&ada);
        ada.done("send", &[("room", "den"), ("text", "hello")]);
        pi.hear("hello");
        // Each change of the room lists its newcomers.
        pi.done("revoke", &[("room", "den")]);
        let tries = |ada: &mut Node| ada.program.log().matches("no reservation at the relay").count();
        let before = tries(&mut ada);
        until("that ada is refused again", || (tries(&mut ada) > before).then_some(()));
        assert_eq!(pi.stat("reservations"), 0.0);
    }
}
