//! Connections: made, lost, noticed, made again.

use std::{net::TcpListener, sync::Arc, time::Duration};

use rustix::process::Signal;
use warren::internal::limits;
use warren_sim::in_virtual_time;

use crate::net::{Dir, Json, LOOPBACK, Node, finish, free_port, pair, until};

#[test]
fn a_bootstrap_peer_is_dialled_until_it_runs_and_after_a_restart() {
    in_virtual_time(|| {
        let dir = Arc::new(Dir::new());
        let listen = format!("/ip4/127.0.0.1/tcp/{}", free_port());
        let seed = ["--secret-key-seed", "77"];
        let id = finish(&dir, &[&["id", "--json"], &seed[..]].concat());
        let peer = Json::parse(&id.stdout).text("peerId").to_owned();

        let mut ada = Node::start("ada", &["--bootstrap", &format!("{listen}/p2p/{peer}")]);
        ada.program.until_logged("next try");
        for meeting in ["first", "second", "third"] {
            let mut bob =
                Node::start_in(dir.clone(), "bob", &[&["run", "--listen", &listen], &seed[..]].concat());
            assert_eq!(bob.peer, peer);
            ada.event_of("peer_connected", &peer);
            ada.meets(&bob);
            bob.meets(&ada);
            ada.say(meeting);
            bob.hear(meeting);
            bob.say(meeting);
            ada.hear(meeting);
            drop(bob);
            ada.event_of("peer_disconnected", &peer);
        }
    });
}

#[cfg(feature = "relay-server")]
#[test]
fn a_peer_behind_a_relay_is_dialled_at_its_circuit_address() {
    let words = ["relay", "--listen", LOOPBACK, "--no-discovery"];
    let relay = Node::with_words("relay", &words);
    let mut ada = Node::start("ada", &["--relay", &relay.addr]);
    let is_there =
        |event: &Json| event.text("event") == "listening" && event.text("addr").contains("/p2p-circuit/");
    let through = ada.wait("an address at the relay", is_there).text("addr").to_owned();
    let mut bob = Node::start("bob", &["--bootstrap", &through]);
    let mut eve = Node::start("eve", &[]);
    eve.done("connect", &[("addr", &through)]);
    for node in [&mut bob, &mut eve] {
        assert_eq!(node.event_of("peer_connected", &ada.peer).text("path"), "relayed");
        assert_eq!(node.event_of("peer_path", &ada.peer).text("path"), "direct");
        node.meets(&ada);
        ada.meets(node);
        let text = format!("it is {}", node.peer);
        node.say(&text);
        ada.hear(&text);
    }
}

#[test]
fn a_bootstrap_peer_is_reached_without_its_peer_id() {
    let mut ada = Node::start("ada", &[]);
    let addr = ada.addr.strip_suffix(&format!("/p2p/{}", ada.peer)).expect("its own").to_owned();
    let mut bob = Node::start("bob", &["--bootstrap", &addr]);
    bob.meets(&ada);
    ada.meets(&bob);
    // It is the same peer, so being connected to it is enough.
    assert_eq!(bob.stat("dials"), 1.0);
}

#[test]
fn two_nodes_that_are_each_others_bootstrap_are_connected() {
    let ports = [free_port(), free_port()];
    let addr = |i: usize| format!("/ip4/127.0.0.1/tcp/{}", ports[i]);
    let start = |me: usize| {
        let words = ["run", "--listen", &addr(me), "--bootstrap", &addr(1 - me)];
        Node::with_words(["ada", "bob"][me], &words)
    };
    let (mut ada, mut bob) = (start(0), start(1));
    ada.meets(&bob);
    bob.meets(&ada);
    ada.say("hi");
    bob.hear("hi");
    bob.say("hi, too");
    ada.hear("hi, too");
    assert_eq!(ada.peers(), [bob.peer.clone()]);
}

#[test]
fn a_connection_is_closed_on_command() {
    let (mut ada, mut bob) = (Node::start("ada", &[]), Node::start("bob", &[]));
    bob.done("connect", &[("addr", &ada.addr)]);
    bob.event_of("peer_connected", &ada.peer);
    ada.event_of("peer_connected", &bob.peer);
    bob.done("connect", &[("addr", &ada.addr)]);
    bob.done("disconnect", &[("peerId", &ada.peer)]);
    bob.event_of("peer_disconnected", &ada.peer);
    let gone = ada.event_of("peer_disconnected", &bob.peer);
    assert!(!gone.text("cause").is_empty(), "{gone:?}");
    assert!(ada.peers().is_empty() && bob.peers().is_empty());
    assert_eq!(bob.ask("disconnect", &[("peerId", &ada.peer)]).text("error"), "not_connected");
    bob.done("connect", &[("addr", &ada.addr)]);
    ada.event_of("peer_connected", &bob.peer);
}

#[test]
fn a_dial_that_fails_is_reported_with_its_address() {
    let mut ada = Node::start("ada", &[]);
    let bob = Node::start("bob", &[]);
    let trouble = |node: &mut Node| node.wait("trouble", |event| event.text("error") == "trouble");

    let closed = format!("/ip4/127.0.0.1/tcp/{}", free_port());
    ada.done("connect", &[("addr", &closed)]);
    let refused = trouble(&mut ada);
    assert!(refused.text("message").contains(&closed), "{refused:?}");
    assert!(refused.text("message").contains("refused"), "{refused:?}");

    let stranger = bob.addr.replace(&bob.peer, "12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN");
    ada.done("connect", &[("addr", &stranger)]);
    let other = trouble(&mut ada);
    assert!(other.text("message").contains(&bob.peer), "it says who is there: {other:?}");

    let itself = ada.addr.clone();
    ada.done("connect", &[("addr", &itself)]);
    let own = trouble(&mut ada);
    assert!(own.text("message").contains("itself"), "{own:?}");

    assert_eq!(ada.stat("dialFailures"), 3.0);
    assert!(ada.peers().is_empty());
}

/// Somebody accepts and says nothing: the dial ends by itself, and the node is free meanwhile.
#[test]
fn a_dial_of_a_silent_host_ends() {
    in_virtual_time(|| {
        let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
        let addr = format!("/ip4/127.0.0.1/tcp/{}", silent.local_addr().expect("bound").port());
        let (mut ada, mut bob) = pair();
        ada.done("connect", &[("addr", &addr)]);
        ada.say("meanwhile");
        bob.hear("meanwhile");
        let trouble = ada.wait("trouble", |event| event.text("error") == "trouble");
        assert!(trouble.text("message").contains(&addr), "{trouble:?}");
    });
}

/// The other machine is there for TCP, and yet nobody is there.
#[test]
fn a_hanging_tcp_peer_is_detected_and_dialled_again() {
    in_virtual_time(|| {
        let (mut ada, mut bob) = pair();
        is_noticed_and_met_again(&mut ada, &mut bob, limits::HUNG_PEER);
    });
}

/// Stops `bob`, who knows `ada`, until she has noticed, which must be `within` some time.
pub(crate) fn is_noticed_and_met_again(ada: &mut Node, bob: &mut Node, within: Duration) {
    // The first ping is over, so the next one is a whole interval away.
    until("a round-trip time", || ada.done("peers", &[]).list("peers")[0].has("rttMs").then_some(()));
    bob.program.signal(Signal::STOP);
    // A second for the machine that runs all the other tests at the same time.
    ada.event_within(within + Duration::from_secs(1), "peer_disconnected", &bob.peer);

    bob.program.signal(Signal::CONT);
    bob.event_of("peer_disconnected", &ada.peer);
    ada.meets(bob);
    bob.meets(ada);
    ada.say("welcome back");
    bob.hear("welcome back");
}

#[test]
#[ignore = "needs IPv6 on loopback"]
fn two_nodes_talk_over_ipv6() {
    TcpListener::bind("[::1]:0").expect("IPv6 on loopback");
    let words = ["run", "--listen", "/ip6/::1/tcp/0", "--listen", LOOPBACK];
    let mut ada = Node::with_words("ada", &words);
    let six = if ada.addr.starts_with("/ip6/::1/") {
        ada.addr.clone()
    } else {
        ada.wait("IPv6", |event| event.text("addr").starts_with("/ip6/::1/")).text("addr").to_owned()
    };
    let mut bob = Node::with_words("bob", &["run", "--listen", "/ip6/::1/tcp/0", "--bootstrap", &six]);
    ada.meets(&bob);
    bob.meets(&ada);
    ada.say("over IPv6");
    bob.hear("over IPv6");
    assert!(bob.event("peer_connected").text("addr").starts_with("/ip6/::1/"));
}

#[test]
fn a_node_is_not_its_own_bootstrap_peer() {
    let dir = Arc::new(Dir::new());
    let listen = format!("/ip4/127.0.0.1/tcp/{}", free_port());
    let id = finish(&dir, &["id", "--json", "--secret-key-seed", "9"]);
    let own = format!("{listen}/p2p/{}", Json::parse(&id.stdout).text("peerId"));
    let words =
        ["run", "--listen", &listen, "--secret-key-seed", "9", "--bootstrap", &own, "--bootstrap", &listen];
    let mut node = Node::start_in(dir, "node", &words);
    node.program.until_logged("this node itself");
    node.until_stat("dialFailures", 1);
    assert!(node.peers().is_empty());
}

/// The peer with the greater ID closes a second connection, so each of the two has each key once.
#[test]
#[cfg(all(feature = "quic", feature = "relay-server"))]
fn a_second_connection_to_a_relay_does_not_cut_its_circuits() {
    in_virtual_time(|| {
        const QUIC: &str = "/ip4/127.0.0.1/udp/0/quic-v1";
        let start = |name, words: &[&str]| Node::with_words(name, &[words, &["--no-discovery"]].concat());
        let scenes = [["1", "2"], ["2", "1"]].map(|[one, other]| {
            let mut relay =
                start("relay", &["relay", "--listen", LOOPBACK, "--listen", QUIC, "--secret-key-seed", one]);
            let [tcp, quic] = ["/tcp/", "/udp/"].map(|part| {
                until("the address", || {
                    relay.done("whoami", &[]).texts("listening").into_iter().find(|addr| addr.contains(part))
                })
            });
            let named = format!("{tcp}/p2p/{}", relay.peer);
            // Without a common transport the two stay relayed.
            let mut ada = start(
                "ada",
                &["run", "--tcp-only", "--listen", LOOPBACK, "--relay", &named, "--secret-key-seed", other],
            );
            ada.wait("a reservation", |event| {
                event.text("event") == "listening" && event.text("addr").contains("circuit")
            });
            let circuit = format!("{quic}/p2p/{}/p2p-circuit/p2p/{}", relay.peer, ada.peer);
            let bob = start("bob", &["run", "--quic-only", "--listen", QUIC, "--bootstrap", &circuit]);
            ada.meets(&bob);
            ada.done("connect", &[("addr", &tcp)]);
            let has_two = |peer: &Json| peer.text("peerId") == relay.peer && peer.texts("addrs").len() > 1;
            until("a second connection", || ada.done("peers", &[]).list("peers").into_iter().find(has_two));
            (relay, ada, bob)
        });
        std::thread::sleep(limits::SURPLUS_GRACE + 2 * limits::SURPLUS_QUIET);
        for (_relay, mut ada, mut bob) in scenes {
            bob.say("still there");
            let next = ada
                .wait("a message", |event| ["message", "peer_disconnected"].contains(&event.text("event")));
            assert_eq!(next.text("event"), "message", "{next:?}");
        }
    });
}

#[test]
fn a_bootstrap_peer_that_stays_down_gets_one_short_warning() {
    let peer = libp2p::PeerId::random();
    let [one, other] = [(); 2].map(|()| format!("/ip4/127.0.0.1/tcp/{}/p2p/{peer}", free_port()));
    let ada = Node::start("ada", &["--bootstrap", &one, "--bootstrap", &other]);
    let log =
        until("three dials", || Some(ada.program.log()).filter(|log| log.matches("next try").count() > 2));
    let is_warning = |line: &&str| line.contains("next try") && line.to_lowercase().contains("warn");
    let warnings: Vec<_> = log.lines().filter(is_warning).collect();
    assert_eq!(warnings.len(), 1, "{log}");
    assert_eq!(["/p2p/", "refused"].map(|part| warnings[0].matches(part).count()), [1, 1], "{log}");
}
