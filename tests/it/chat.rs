//! What is said arrives: once, whole, in order, and at those who are in the room.

use std::{collections::BTreeSet, io::Write, thread};

use warren::internal::limits;
use warren_base::testing::effort;
use warren_sim::in_virtual_time;

use crate::{
    home::now_ms,
    net::{Dir, Node, finish, line, object, pair},
};

#[test]
fn two_nodes_exchange_messages() {
    let (mut ada, mut bob) = pair();
    let before = now_ms() as f64;
    let id = ada.say("hi, bob");
    let heard = bob.hear("hi, bob");
    assert_eq!(heard.text("room"), "lobby");
    assert_eq!(heard.text("peerId"), ada.peer);
    assert_eq!(heard.text("nick"), "ada");
    assert_eq!(heard.text("kind"), "text");
    assert_eq!(heard.text("messageId"), id);
    assert_eq!(id.len(), 64, "SHA-256 in hexadecimal");
    assert!(heard.number("timeMs") >= before && heard.number("timeMs") <= (now_ms() as f64), "{heard:?}");

    bob.say("hi, ada");
    assert_eq!(ada.hear("hi, ada").text("peerId"), bob.peer);
    assert_eq!((ada.stat("sent"), ada.stat("delivered")), (1.0, 1.0));
    assert!(ada.other_messages().is_empty(), "nobody hears himself");
}

#[test]
fn an_action_differs_from_a_text() {
    let (mut ada, mut bob) = pair();
    ada.done("send", &[("text", "waves"), ("kind", "action"), ("room", "lobby")]);
    assert_eq!(bob.hear("waves").text("kind"), "action");
}

#[test]
fn any_text_arrives_as_it_was_written() {
    let (mut ada, mut bob) = pair();
    let longest = "ü".repeat(limits::TEXT_BYTES / 2);
    let escaped = "\u{1}".repeat(limits::TEXT_BYTES);
    for text in ["two\nlines", " \" \\ \u{1b}[2J \u{0} \u{202e}", "🦫 größer", &longest, &escaped] {
        ada.say(text);
        bob.hear(text);
    }
}

#[test]
fn the_same_text_twice_is_two_messages() {
    let (mut ada, mut bob) = pair();
    let (first, second) = (ada.say("again"), ada.say("again"));
    assert_ne!(first, second);
    let heard = [bob.hear("again"), bob.hear("again")].map(|m| m.text("messageId").to_owned());
    assert_eq!(heard, [first, second]);
}

/// ```text
///   left ── middle ── right
/// ```
#[test]
fn a_line_of_three_delivers_exactly_once() {
    const EACH: usize = 20;
    let (mut left, mut middle, mut right) = line();
    assert_eq!(left.peers(), [middle.peer.clone()]);
    assert_eq!(right.peers(), [middle.peer.clone()]);

    let mut said: Vec<BTreeSet<String>> = Vec::new();
    for node in [&mut left, &mut middle, &mut right] {
        said.push((0..EACH).map(|n| node.say(&format!("message {n}"))).collect());
    }
    // Behind the last word on every way there is nothing left to come.
    let last = [&mut left, &mut middle, &mut right].map(|node| node.say("the last word"));
    for (me, node) in [&mut left, &mut middle, &mut right].into_iter().enumerate() {
        for from in (0..3).filter(|from| *from != me) {
            node.wait("the last word", |event| event.text("messageId") == last[from]);
        }
        let heard: Vec<String> =
            node.other_messages().iter().map(|message| message.text("messageId").to_owned()).collect();
        let once: BTreeSet<String> = heard.iter().cloned().collect();
        assert_eq!(heard.len(), 2 * EACH, "nothing is missing or repeated");
        let others = (0..3).filter(|from| *from != me).flat_map(|from| said[from].clone()).collect();
        assert_eq!(once, others);
        assert_eq!(node.stat("delivered"), (2 * EACH + 2) as f64);
    }
    assert_eq!(left.peers(), [middle.peer.clone()], "still a line");
    assert_eq!(right.peers(), [middle.peer.clone()], "still a line");
}

/// Returns the number and the width of the messages of a flood. They exceed the 256 KiB of a publisher's queue and
/// the 256 KiB of the transport's window together, and the 256 IDs that are remembered for a peer.
fn flood_size() -> (usize, usize) {
    effort((600, 900), (10_000, 128))
}

#[test]
fn many_messages_arrive_in_order_with_a_publisher_that_does_not_wait() {
    let (count, width) = flood_size();
    let (mut ada, mut bob) = pair();
    let text = move |n: usize| format!("{n:0width$}");

    let mut input = ada.program.take_input();
    let publisher = thread::spawn(move || {
        for n in 0..count {
            let command = object(&[("cmd", "send"), ("text", &text(n)), ("id", &n.to_string())]);
            input.write_all(command.as_bytes()).expect("the node reads on");
        }
        input
    });
    for n in 0..count {
        let heard = bob.wait("a message", |event| event.text("event") == "message");
        assert_eq!(heard.text("text"), text(n));
    }
    let _input = publisher.join().expect("no panics");
    for n in 0..count {
        let reply = ada.wait("a reply", |event| event.has("id"));
        assert_eq!((reply.text("event"), reply.text("id")), ("ok", n.to_string().as_str()), "{reply:?}");
    }
    bob.say("enough");
    ada.hear("enough");
    for counter in ["duplicate", "stale", "forged", "malformed", "oversized", "dropped"] {
        assert_eq!(bob.stat(counter), 0.0, "{counter}");
    }
    assert_eq!(bob.stat("delivered"), count as f64);
}

#[test]
fn only_members_receive_the_messages_of_a_room() {
    let (mut ada, mut bob) = pair();
    ada.done("join", &[("room", "den")]);
    let refused = ada.ask("send", &[("room", "den"), ("text", "anyone?")]);
    assert_eq!((refused.text("event"), refused.text("error")), ("error", "no_peers"));

    bob.done("join", &[("room", "den")]);
    let is_in_the_den = |peer: String| {
        move |event: &crate::net::Json| {
            event.text("event") == "member_joined"
                && event.text("room") == "den"
                && event.text("peerId") == peer
        }
    };
    ada.wait("bob in the den", is_in_the_den(bob.peer.clone()));
    bob.wait("ada in the den", is_in_the_den(ada.peer.clone()));
    ada.done("send", &[("room", "den"), ("text", "psst")]);
    assert_eq!(bob.hear("psst").text("room"), "den");
    let rooms = |node: &mut Node| -> Vec<String> {
        node.done("rooms", &[]).list("rooms").iter().map(|room| room.text("room").to_owned()).collect()
    };
    assert_eq!(rooms(&mut ada), ["lobby", "den"]);

    bob.done("leave", &[("room", "den")]);
    let left = ada.event_of("member_left", &bob.peer);
    assert_eq!(left.text("room"), "den");
    assert_eq!(ada.ask("send", &[("room", "den"), ("text", "hello?")]).text("error"), "no_peers");
    assert_eq!(rooms(&mut bob), ["lobby"]);
    ada.say("in the lobby");
    bob.hear("in the lobby");
}

#[test]
fn nicknames_and_their_changes_are_reported() {
    let (mut ada, mut bob) = pair();
    let named = |node: &mut Node, peer: &str, nick: &str| {
        let what = format!("{nick}'s name");
        node.wait(&what, |event| {
            ["member_joined", "member_renamed"].contains(&event.text("event"))
                && event.text("peerId") == peer
                && event.text("nick") == nick
        })
    };
    // The first event may have been the nameless subscription.
    if bob.done("peers", &[]).list("peers")[0].text("nick").is_empty() {
        named(&mut bob, &ada.peer, "ada");
    }
    ada.done("nick", &[("nick", "Ada L.")]);
    assert_eq!(ada.done("whoami", &[]).text("nick"), "Ada L.");
    ada.say("I have a new name");
    assert_eq!(bob.hear("I have a new name").text("nick"), "Ada L.");
    named(&mut bob, &ada.peer, "Ada L.");
    let rooms = bob.done("rooms", &[]).list("rooms");
    let members = rooms[0].list("members");
    assert_eq!((members[0].text("peerId"), members[0].text("nick")), (ada.peer.as_str(), "Ada L."));
}

/// A new name reaches the others though its owner says nothing.
#[test]
fn a_new_name_is_announced() {
    in_virtual_time(|| {
        let (mut ada, mut bob) = pair();
        ada.done("nick", &[("nick", "countess")]);
        bob.wait("the new name", |event| {
            event.text("event") == "member_renamed"
                && event.text("peerId") == ada.peer
                && event.text("nick") == "countess"
        });
    });
}

#[test]
fn members_without_a_direct_connection_are_reported() {
    let (mut left, _middle, right) = line();
    left.meets(&right);
    let peer = right.peer.clone();
    right.program.signal(rustix::process::Signal::TERM);
    left.event_of("member_left", &peer);
}

#[test]
fn publish_waits_for_a_member_and_sends_once() {
    let mut ada = Node::start("ada", &["--publish", "first words", "--publish", "second words"]);
    let mut bob = Node::beside(&ada, "bob", &[]);
    bob.hear("first words");
    bob.hear("second words");
    // Otherwise it would get the first words from the history.
    let mut late = Node::beside(&ada, "late", &["--live"]);
    late.meets(&ada);
    ada.meets(&late);
    ada.say("the end");
    late.hear("the end");
    bob.hear("the end");
    assert!(late.other_messages().is_empty() && bob.other_messages().is_empty());
}

#[test]
fn plain_nodes_exchange_bare_text() {
    let mut ada = Node::start("ada", &["--plain", "--room", "plain"]);
    let mut bob = Node::beside(&ada, "bob", &["--plain", "--room", "plain"]);
    ada.meets(&bob);
    bob.meets(&ada);
    let id = ada.say("hi");
    let heard = bob.hear("hi");
    assert_eq!((heard.text("peerId"), heard.text("room")), (ada.peer.as_str(), "plain"));
    assert_eq!(heard.text("messageId"), id);
    // SHA-256 of "hi".
    assert_eq!(id, "8f434346648f6b96df89dda901c5176b10a6d83961dd3c1ac88b59b2dc327aa4");
    assert!(!heard.has("nick"), "bare text has no room for a name");
    bob.say("hi yourself");
    ada.hear("hi yourself");
    let refused = ada.ask("send", &[("text", "waves"), ("kind", "action")]);
    assert_eq!(refused.text("error"), "no_actions");
}

#[test]
fn many_plain_messages_arrive() {
    let (count, width) = flood_size();
    let mut ada = Node::start("ada", &["--plain"]);
    let mut bob = Node::beside(&ada, "bob", &["--plain"]);
    ada.meets(&bob);
    bob.meets(&ada);
    let mut input = ada.program.take_input();
    let publisher = thread::spawn(move || {
        for n in 0..count {
            input.write_all(format!("send {n:0width$}\n").as_bytes()).expect("the node reads on");
        }
        input
    });
    let heard: BTreeSet<String> = (0..count)
        .map(|_| bob.wait("a message", |event| event.text("event") == "message").text("text").to_owned())
        .collect();
    assert_eq!(heard.len(), count, "each once");
    let _input = publisher.join().expect("no panics");
}

#[test]
fn a_plain_node_and_one_with_envelopes_ignore_each_other() {
    let (mut ada, mut bob) = pair();
    let mut plain = Node::beside(&ada, "plain", &["--plain"]);
    ada.meets(&plain);
    plain.meets(&ada);
    plain.say("bare");
    ada.say("sealed");
    bob.hear("sealed");
    bob.say("still here");
    ada.hear("still here");
    assert!(ada.other_messages().is_empty() && bob.other_messages().is_empty());
    assert!(plain.other_messages().is_empty());
}

#[test]
fn a_slow_reader_blocks_no_peer() {
    // Several times as many as fit into the pipe.
    pass_a_slow_reader(30);
}

#[test]
#[ignore = "slow, so the gate runs it"]
fn thorough_a_slow_reader_reads_on_in_the_history_and_blocks_no_peer() {
    // As many as are kept for a slow reader, and what fits into pipes, and then some.
    pass_a_slow_reader(limits::EVENT_BYTES / limits::TEXT_BYTES + 60);
}

/// Sends `count` of the longest messages through a node, whose reader gets all of them afterwards.
///
/// ```text
///   left ── middle (nobody reads its output) ── right
/// ```
fn pass_a_slow_reader(count: usize) {
    let (mut left, mut middle, mut right) = line();
    let text = |n: usize| format!("{n:0width$}", width = limits::TEXT_BYTES);
    middle.program.pause(true);
    for n in 0..count {
        left.say(&text(n));
        right.hear(&text(n));
    }
    right.say("anybody there?");
    left.hear("anybody there?");

    middle.program.pause(false);
    let mut heard = 0;
    while heard < count {
        let event = middle.next_event().expect("it lives");
        assert_ne!(event.text("event"), "lagged");
        if event.text("event") == "message" && event.text("peerId") == left.peer {
            assert_eq!(event.text("text"), text(heard), "in order");
            heard += 1;
        }
    }
    left.say("welcome back");
    middle.hear("welcome back");
    assert_eq!(middle.stat("delivered"), (count + 2) as f64);
}

#[test]
fn the_degree_of_the_mesh_can_be_chosen() {
    for degree in ["1", "10"] {
        let refused = finish(&Dir::new(), &["run", "--mesh-degree", degree]);
        assert!(refused.code == Some(2) && refused.stderr.contains("mesh-degree"), "{}", refused.stderr);
    }
    // A mesh has 8 peers at most by default.
    let mut hub = Node::start("hub", &["--mesh-degree", "9"]);
    let _others: Vec<Node> = (0..10).map(|number| Node::beside(&hub, &format!("n{number}"), &[])).collect();
    hub.until_mesh(10);
}
