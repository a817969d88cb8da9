//! `warren ping` in a shell, in JSON and in the chat. `tests/scenes/seeing.rs` has relays and slow links.

use libp2p::PeerId;
use rustix::process::Signal;

use crate::{
    faults::Machine,
    net::{Json, Node},
};

/// Returns a node with a control socket, and a connected peer whose nickname it knows as `bob`.
fn connected() -> (Machine, Node) {
    let bob = Node::start("bob", &["--nick", "bob"]);
    let mut ada = Machine::start(&["--bootstrap", &bob.addr]);
    ada.node.learn_nick_of(&bob.peer);
    (ada, bob)
}

#[test]
fn a_direct_path_is_shown_in_each_frontend() {
    let (mut ada, bob) = connected();
    let addr = bob.addr.split("/p2p/").next().expect("an address");
    let ending = format!(" ms, direct by TCP at {addr}");

    let shell = ada.run("ping", &["bob"]);
    assert_eq!((shell.code, shell.stdout.lines().count()), (Some(0), 1), "{shell:?}");
    assert!(shell.stdout.starts_with("bob (…") && shell.stdout.trim_end().ends_with(&ending), "{shell:?}");

    let pong = Json::parse(ada.run("ping", &["--json", &bob.peer]).stdout.trim_end());
    let fields = ["peerId", "nick", "path", "transport", "addr"].map(|field| pong.text(field));
    assert_eq!(fields, [&bob.peer, "bob", "direct", "TCP", addr]);
    assert!(pong.number("rttMs") > 0.0 && !pong.has("relay") && !pong.has("reason"));

    ada.node.program.write("{\"slash\":\"/ping bob\"}\n");
    assert!(ada.node.wait("the words", |event| event.has("shown")).text("shown").ends_with(&ending));

    let twice = ada.run("ping", &["-c", "2", "bob"]);
    assert_eq!(twice.stdout.matches(&ending).count(), 2, "{twice:?}");
    assert!(twice.stdout.ends_with("2 of 2 pings were answered\n"), "{twice:?}");
}

#[test]
fn a_peer_that_does_not_answer_is_a_failure_with_a_reason() {
    let (ada, bob) = connected();
    assert_eq!(ada.run("ping", &["bob"]).code, Some(0));
    bob.program.signal(Signal::STOP);
    let stopped = ada.run("ping", &["--timeout", "200ms", "bob"]);
    bob.program.signal(Signal::CONT);
    assert_eq!((stopped.code, stopped.stdout.as_str()), (Some(1), ""));
    assert!(stopped.stderr.contains("bob has not answered within 200ms: it is connected"), "{stopped:?}");

    let absent = PeerId::random().to_string();
    let lost = ada.run("ping", &["--json", "--count", "2", "--timeout", "50ms", &absent]);
    assert!(lost.code == Some(1) && lost.stderr.contains("it is offline"), "{lost:?}");
    let errors = Vec::from_iter(lost.stdout.lines().map(|line| Json::parse(line).text("error").to_owned()));
    assert_eq!(errors, ["ping", "ping"]);
}

#[test]
fn wrong_words_are_refused() {
    let mut ada = Machine::start(&[]);
    let cases: [(&[&str], i32, &str); 5] = [
        (&["nobody"], 1, "'nobody'"),
        (&[&ada.node.peer], 1, "this node itself"),
        (&["--count", "0", "bob"], 2, "'0'"),
        (&["--count", "many", "bob"], 2, "'many'"),
        (&["--timeout", "1h", "bob"], 2, "3600s"),
    ];
    for (words, code, part) in cases {
        let ended = ada.run("ping", words);
        assert!(ended.code == Some(code) && ended.stderr.contains(part), "{words:?}: {ended:?}");
    }
    assert_eq!(ada.node.ask("ping", &[("nick", "bob"), ("timeoutMs", "soon")]).text("error"), "bad_value");
}
