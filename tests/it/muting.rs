//! What a muted peer says is hidden at one node, and nowhere else.

use std::{fs, os::unix::fs::PermissionsExt, sync::Arc};

use crate::net::{Dir, LOOPBACK, Node, Program, line, pair};

/// The texts that a node remembers.
fn remembered(node: &mut Node) -> Vec<String> {
    let messages = node.done("history", &[]).list("messages");
    messages.iter().map(|message| message.text("text").to_owned()).collect()
}

#[test]
fn a_muted_peer_is_hidden_here_and_heard_elsewhere() {
    let (mut left, mut middle, mut right) = line();
    let answer = middle.done("mute", &[("peerId", &left.peer)]);
    assert_eq!(answer.text("peerId"), left.peer);
    left.done("send", &[("subject", "a/b"), ("text", "hidden data")]);
    left.say("hidden");
    // The only way leads through the node in the middle.
    right.hear("hidden");
    right.say("shown");
    middle.hear("shown");
    assert!(middle.other_messages().is_empty());
    assert_eq!(middle.stat("delivered"), 1.0, "no data either");
    assert_eq!(remembered(&mut middle), ["shown"]);
    assert_eq!(middle.done("muted", &[]).list("muted")[0].text("peerId"), left.peer);

    // A newcomer gets it from the node that hides it.
    drop(left);
    drop(right);
    let mut newcomer = Node::beside(&middle, "newcomer", &[]);
    newcomer.hear("hidden");

    let peer = answer.text("peerId");
    middle.done("unmute", &[("peerId", peer)]);
    assert_eq!(remembered(&mut middle), ["hidden", "shown"]);
    assert!(middle.other_messages().is_empty(), "nothing is shown anew");
    assert_eq!(middle.ask("unmute", &[("peerId", peer)]).text("error"), "mute");
}

#[test]
fn a_name_of_several_members_is_refused() {
    let (mut ada, bob) = pair();
    let twin = Node::beside(&ada, "twin", &["--nick", "Bob."]);
    ada.wait("its name", |event| event.text("nick") == "Bob.");
    let refused = ada.ask("mute", &[("nick", "bob")]);
    assert_eq!(refused.text("error"), "mute", "{refused:?}");
    for peer in [&bob.peer, &twin.peer] {
        assert!(refused.text("message").contains(peer.as_str()), "{refused:?}");
    }
    let end = &twin.peer[twin.peer.len() - 6..];
    assert_eq!(ada.done("mute", &[("nick", end)]).text("peerId"), twin.peer);
    let own = ada.peer.clone();
    assert!(ada.ask("mute", &[("peerId", &own)]).text("message").contains("itself"));
    assert!(ada.ask("mute", &[("nick", "eve")]).text("message").contains("'eve'"));
}

#[test]
fn the_list_outlasts_a_restart_and_a_damaged_line() {
    let (dir, mut bob) = (Arc::new(Dir::new()), Node::start("bob", &["--nick", "bob"]));
    let (state, addr) = (dir.path("state"), bob.addr.clone());
    let words = ["run", "--listen", LOOPBACK, "--state-dir", &state, "--bootstrap", &addr];
    let mut ada = Node::start_in(dir.clone(), "ada", &words);
    ada.wait("its name", |event| event.text("nick") == "bob");
    ada.done("mute", &[("nick", "bob")]);
    ada.done("quit", &[]);
    ada.event("stopped");
    let ada_peer = ada.peer.clone();
    drop(ada);
    let file = dir.path("state/muted");
    assert_eq!(fs::metadata(&file).expect("a file").permissions().mode() & 0o777, 0o600);
    let list = fs::read_to_string(&file).expect("text");
    assert_eq!(list, format!("{}\n", bob.peer));
    fs::write(&file, format!("16Uiu2HAmBroken\n{list}")).expect("writes");

    bob.event_of("peer_disconnected", &ada_peer);
    bob.event_of("member_joined", &ada_peer);
    let mut ada = Node::start_in(dir, "ada", &words);
    ada.program.until_logged("a damaged line, which is left out: '16Uiu2HAmBroken'");
    ada.meets(&bob);
    bob.meets(&ada);
    bob.say("hidden");
    ada.say("an answer");
    bob.hear("an answer");
    bob.done("quit", &[]);
    ada.event_of("peer_disconnected", &bob.peer);
    assert!(ada.other_messages().is_empty());
}

#[test]
fn people_mute_each_other_by_name() {
    let dir = Dir::new();
    let mut ada =
        Program::start("ada", &dir, &["run", "--piped-commands", "--listen", LOOPBACK, "--nick", "ada"]);
    let listening = ada.line_with("listening on ");
    let addr = listening.rsplit(' ').next().expect("an address");
    let mut bob = Node::start("bob", &["--bootstrap", addr, "--nick", "bob"]);
    // In one line or the other, her node has learnt its name.
    ada.line_with("bob (");
    ada.write("/muted\n/mute\n/mute eve\n/mute bob\n");
    ada.line_with("nobody is muted");
    ada.line_with("/mute needs a word");
    ada.line_with("no peer here is called 'eve'");
    ada.line_with("is muted");
    bob.event("member_joined");
    bob.say("hidden");
    bob.done("join", &[("room", "den")]);
    ada.write("/muted\n/unmute bob\n/history\n");
    assert!(ada.line_with("  16Uiu").ends_with(&format!("{} bob", bob.peer)));
    ada.line_with("bob (");
    assert!(ada.line_with("hidden").contains("[lobby] bob"));
}

#[cfg(feature = "control")]
#[test]
fn ctl_mutes_and_lists() {
    use crate::net::finish;

    let mut bob = Node::start("bob", &["--nick", "bob"]);
    let dir = Arc::new(Dir::new());
    let socket = dir.path("control");
    let words = ["run", "--listen", LOOPBACK, "--bootstrap", &bob.addr, "--control", &socket];
    let mut ada = Node::start_in(dir.clone(), "ada", &words);
    ada.wait("its name", |event| event.text("nick") == "bob");
    let ctl = |words: &[&str]| finish(&dir, &[&["ctl", "--control", &socket, "mute"], words].concat());
    assert_eq!(ctl(&[]).stdout, "nobody is muted\n");
    assert_eq!(ctl(&["bob"]).stdout, format!("muted {} bob\n", bob.peer));
    assert_eq!(ctl(&[]).stdout, format!("{} bob\n", bob.peer));
    bob.say("hidden");
    assert_eq!(ctl(&["--undo", "bob"]).stdout, format!("no longer muted: {} bob\n", bob.peer));
    for (words, code, part) in
        [(&["--undo", "bob"][..], 1, "not muted"), (&["--undo"], 2, "--undo"), (&["x\u{7}"], 2, "neither")]
    {
        let ended = ctl(words);
        assert!(ended.code == Some(code) && ended.stderr.contains(part), "{ended:?}");
    }
}
