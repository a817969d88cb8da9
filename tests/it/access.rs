//! The operator says which peers may connect, and whose messages count.

use std::{fs, sync::Arc};

use warren_base::testing::effort;

use crate::net::{Dir, LOOPBACK, Node, Program, until};

fn texts(node: &mut Node) -> Vec<String> {
    let messages = node.done("history", &[]).list("messages");
    messages.iter().map(|message| message.text("text").to_owned()).collect()
}

#[test]
fn what_a_denied_peer_says_ends_here() {
    let mut middle = Node::start("middle", &[]);
    let mut eve = Node::beside(&middle, "eve", &[]);
    let mut ada = Node::beside(&middle, "ada", &["--deny", &eve.peer]);
    let mut bob = Node::beside(&ada, "bob", &[]);
    middle.until_mesh(2);
    ada.until_mesh(2);
    eve.say("from eve");
    middle.hear("from eve");
    middle.say("from the middle");
    bob.hear("from the middle");
    ada.hear("from the middle");
    until("an ignored message", || (ada.stat("ignored") > 0.0).then_some(()));
    for node in [&mut ada, &mut bob] {
        assert!(node.other_messages().is_empty());
        assert_eq!(texts(node), ["from the middle"]);
    }
    assert_eq!(texts(&mut middle), ["from eve", "from the middle"]);
    let members = ada.done("rooms", &[]).list("rooms")[0].list("members");
    assert!(members.iter().all(|member| member.text("peerId") != eve.peer), "{members:?}");
    // Nobody is punished for what it forwards.
    assert!(ada.peers().contains(&middle.peer));
}

#[test]
fn a_denied_peer_is_neither_dialled_nor_admitted() {
    let mut eve = Node::start("eve", &[]);
    let mut ada = Node::start("ada", &["--deny", &eve.peer]);
    let refused = ada.ask("connect", &[("addr", &eve.addr)]);
    assert!(refused.text("message").contains("--deny"), "{refused:?}");
    assert!(eve.done("stats", &[]).number("inboundFailures") == 0.0, "no dial has begun");
    eve.done("connect", &[("addr", &ada.addr)]);
    until("a refusal", || (ada.stat("inboundFailures") == 1.0).then_some(()));
    assert!(ada.peers().is_empty());
    until("eve's notice", || eve.peers().is_empty().then_some(()));
}

#[test]
fn only_allowed_and_named_peers_connect() {
    let (mut bob, mut eve) = (Node::start("bob", &[]), Node::start("eve", &[]));
    let (named, place) = (Node::start("named", &[]), Node::start("place", &[]));
    let (addr, _) = place.addr.split_once("/p2p/").expect("a peer ID");
    let words = ["--allow", &bob.peer, "--bootstrap", &named.addr, "--bootstrap", addr];
    let mut ada = Node::start("ada", &words);
    ada.event_of("peer_connected", &named.peer);
    ada.event_of("peer_connected", &place.peer);
    for node in [&mut bob, &mut eve] {
        node.done("connect", &[("addr", &ada.addr)]);
    }
    ada.event_of("peer_connected", &bob.peer);
    until("a refusal", || (ada.stat("inboundFailures") == 1.0).then_some(()));
    assert!(!ada.peers().contains(&eve.peer));
    assert_eq!(ada.peers().len(), 3);
}

#[test]
fn an_author_that_sends_too_much_is_slowed_down() {
    // The burst is 10 messages.
    let count: usize = effort(100, 300);
    let mut middle = Node::start("middle", &[]);
    let mut eve = Node::beside(&middle, "eve", &[]);
    let mut ada = Node::beside(&middle, "ada", &["--author-rate", "1"]);
    let mut bob = Node::beside(&ada, "bob", &[]);
    middle.until_mesh(2);
    ada.until_mesh(2);
    for n in 0..count {
        eve.say(&format!("line {n}"));
    }
    middle.hear(&format!("line {}", count - 1));
    middle.say("the end");
    bob.hear("the end");
    ada.hear("the end");
    assert_eq!(middle.stat("delivered"), count as f64);
    // It has a burst, and one more each second.
    let shown = texts(&mut ada);
    assert!((2..count / 2).contains(&shown.len()) && shown[0] == "line 0", "{shown:?}");
    assert_eq!(ada.stat("delivered"), shown.len() as f64);
    assert!(ada.stat("ignored") > (count / 2) as f64);
    assert_eq!(texts(&mut bob), shown, "nothing else was forwarded");
    assert!((1..3).contains(&ada.program.log().matches("above --author-rate").count()));

    // A newcomer that gets all from the middle ignores the same excess, by the times that the messages name.
    let mut late = Node::beside(&middle, "late", &["--author-rate", "1"]);
    late.hear("the end");
    let shown = texts(&mut late);
    assert!((2..count / 2).contains(&shown.len()), "{shown:?}");
}

#[test]
fn a_reload_changes_who_may_connect() {
    let mut middle = Node::start("middle", &[]);
    let mut eve = Node::beside(&middle, "eve", &[]);
    let dir = Arc::new(Dir::new());
    let lines = format!("room lobby\nbootstrap {}\n", middle.addr);
    let file = dir.file("warren.conf", &lines, 0o600);
    let words = ["run", "--listen", LOOPBACK, "--no-discovery", "--config", &file];
    let mut ada = Node::start_in(dir, "ada", &words);
    eve.done("connect", &[("addr", &ada.addr)]);
    ada.meets(&eve);
    ada.meets(&middle);
    eve.event_of("member_joined", &ada.peer);
    eve.say("from eve");
    ada.hear("from eve");
    middle.hear("from eve");
    fs::write(&file, format!("{lines}deny {}\n", eve.peer)).expect("writes");
    assert_eq!(ada.done("reload", &[]).texts("changed"), ["deny"]);
    // She is still there, but for others.
    ada.event_of("member_left", &eve.peer);
    ada.event_of("peer_disconnected", &eve.peer);
    assert!(texts(&mut ada).is_empty(), "it is forgotten");
    eve.event_of("peer_disconnected", &ada.peer);
    eve.done("connect", &[("addr", &ada.addr)]);
    until("a refusal", || (ada.stat("inboundFailures") == 1.0).then_some(()));
    assert_eq!(ada.peers(), [middle.peer.as_str()]);

    fs::write(&file, lines).expect("writes");
    ada.done("reload", &[]);
    until("eve is back", || {
        eve.done("connect", &[("addr", &ada.addr)]);
        ada.peers().contains(&eve.peer).then_some(())
    });
}

#[test]
fn wrong_lists_are_refused_with_what_is_wrong() {
    let (dir, peer) = (Dir::new(), Node::start("ada", &[]).peer.clone());
    for (words, part) in [
        (&["--deny", "mallory"][..], "'mallory' is not a peer ID"),
        (&["--allow", &peer, "--deny", &peer], "both name"),
    ] {
        let mut program = Program::start("wrong", &dir, &[&["run", "--listen", LOOPBACK], words].concat());
        assert_eq!(program.ends_within(crate::net::PATIENCE), Some(2));
        assert!(program.log().contains(part), "{}", program.log());
    }
}
