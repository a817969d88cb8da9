//! What the operator named and what does not work: which one, since when, why, and what to do.

use std::{
    net::TcpListener,
    sync::Arc,
    time::{Duration, Instant},
};

use warren::internal::Invitation;
use warren_sim::in_virtual_time;

use crate::{
    metrics::{endpoint, get},
    net::{Dir, Json, LOOPBACK, Node, finish, free_port, until},
};

/// The first named host in a state, and the advice.
fn named(node: &mut Node, state: &str) -> (Json, String) {
    until(&format!("a host is {state}"), || {
        let status = node.done("status", &[]);
        let host = status.list("named").into_iter().find(|host| host.text("state") == state)?;
        Some((host, status.text("advice").to_owned()))
    })
}

#[test]
fn a_relay_that_dies_is_named_with_its_next_try() {
    relay_dies(LOOPBACK);
}

/// No packet tells that it is gone.
#[test]
#[cfg(feature = "quic")]
fn a_relay_that_dies_is_named_as_soon_if_it_was_reached_over_quic() {
    in_virtual_time(|| relay_dies("/ip4/127.0.0.1/udp/0/quic-v1"));
}

fn relay_dies(listen: &str) {
    let words = ["relay", "--listen", listen, "--no-discovery"];
    let relay = Node::with_words("relay", &words);
    let (addr, dir) = (relay.addr.clone(), Arc::new(Dir::new()));
    let path = dir.path("control");
    let words = ["run", "--listen", listen, "--no-discovery", "--control", &path];
    let words = [&words[..], &["--metrics", "127.0.0.1:0", "--relay", &addr]].concat();
    let mut ada = Node::start_in(dir, "ada", &words);
    let (host, _) = named(&mut ada, "up");
    assert_eq!((host.text("kind"), host.text("addr"), host.has("error")), ("relay", addr.as_str(), false));

    let killed = Instant::now();
    drop(relay);
    let (host, advice) = named(&mut ada, "down");
    assert_eq!((host.text("kind"), host.text("addr")), ("relay", addr.as_str()));
    assert!(host.number("forMs") <= killed.elapsed().as_millis() as f64 && host.has("nextTryMs"), "{host:?}");
    assert!(!host.text("error").is_empty() && advice.contains(&addr), "{host:?} {advice}");
    let status = finish(&Dir::new(), &["ctl", "--control", &path, "status"]).stdout;
    assert!(status.contains(&format!("relay       {addr} down for ")), "{status}");
    assert!(status.contains(", next try in ") && status.contains("\nadvice "), "{status}");
    let (_, page) = get(&endpoint(&ada), "/metrics");
    let series = |name| format!("warren_named_{name}{{kind=\"relay\",addr=\"{addr}\"}} ");
    assert!(page.contains(&(series("up") + "0\n")) && page.contains(&series("next_try_seconds")), "{page}");
    assert!(killed.elapsed() < Duration::from_secs(10), "{:?}", killed.elapsed());
}

#[test]
fn each_wrong_address_has_its_advice() {
    let quic = ["run", "--no-discovery", "--listen", "/ip4/127.0.0.1/udp/0/quic-v1"];
    let (bob, eve) =
        (Node::start("bob", &[]), cfg!(feature = "quic").then(|| Node::with_words("eve", &quic)));
    let stranger =
        |node: &Node| node.addr.replace(&node.peer, "12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN");
    let closed = format!("/ip4/127.0.0.1/tcp/{}", free_port());
    let unknown = "/dns4/nowhere.invalid/tcp/4001".to_owned();
    let cases = [
        Some((closed, "refused", "correct the port")),
        Some((stranger(&bob), "wrong_peer", bob.peer.as_str())),
        eve.as_ref().map(|eve| (stranger(eve), "wrong_peer", eve.peer.as_str())),
        cfg!(feature = "dns").then_some((unknown, "unknown_name", "does not resolve")),
    ];
    for (addr, cause, part) in cases.into_iter().flatten() {
        let mut ada = Node::start("ada", &["--bootstrap", &addr]);
        let (host, advice) = named(&mut ada, "down");
        assert_eq!((host.text("addr"), host.text("cause")), (addr.as_str(), cause), "{host:?}");
        assert!(advice.contains(&addr) && advice.contains(part), "{advice}");
    }
    let status = Node::start("ada", &[]).done("status", &[]);
    assert!(status.text("advice").starts_with("no bootstrap peer was named"), "{status:?}");
}

/// As in a cluster, whose nodes all have the same list of names.
#[test]
fn a_bootstrap_address_may_be_that_of_the_node_itself() {
    let addr = format!("/ip4/127.0.0.1/tcp/{}", free_port());
    let mut ada = Node::start("ada", &["--listen", &addr, "--bootstrap", &addr]);
    let (host, advice) = named(&mut ada, "unused");
    assert_eq!((host.text("addr"), host.text("error")), (addr.as_str(), "that is this node itself"));
    assert!(!advice.contains("correct"), "{advice}");
}

#[test]
fn an_address_that_a_node_prints_fits_each_option() {
    let bob = Node::start("bob", &[]);
    let server = format!("/ip4/127.0.0.1/udp/3478/quic-v1/p2p/{}", bob.peer);
    let options = ["--bootstrap", "--relay", "--external", "--listen", "--stun-server"];
    for option in options.into_iter().take(if cfg!(feature = "stun") { 5 } else { 4 }) {
        let addr = if option == "--stun-server" { &server } else { &bob.addr };
        let ended = finish(&Dir::new(), &["run", "--check", option, addr]);
        assert_eq!(ended.code, Some(0), "{option}: {ended:?}");
    }
}

#[cfg(all(feature = "dns", feature = "relay-server"))]
#[test]
fn the_circuit_at_a_relay_with_a_name_is_also_published_by_ip_address() {
    let words = ["relay", "--listen", LOOPBACK];
    let relay = Node::with_words("relay", &words);
    let named = relay.addr.replace("/ip4/127.0.0.1/", "/dns4/localhost/");
    let mut ada = Node::start("ada", &["--relay", &named]);
    let circuit = format!("{}/p2p-circuit/p2p/{}", relay.addr, ada.peer);
    until("the address", || ada.done("whoami", &[]).texts("external").contains(&circuit).then_some(()));
}

#[test]
fn a_server_that_cannot_listen_is_in_the_advice_until_it_does() {
    let [broker, metrics] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").expect("binds"));
    let [first, second] = [&broker, &metrics].map(|taken| taken.local_addr().expect("bound").to_string());
    let mut ada = Node::start("ada", &["--mqtt", &first, "--mqtt-room", "homes", "--metrics", &second]);
    let mut advises = |start: &str| {
        until(start, || ada.done("status", &[]).text("advice").starts_with(start).then_some(()));
    };
    drop(metrics);
    advises(&format!("--mqtt {first} does not work yet (Address"));
    drop(broker);
    advises("this node is in no room");
}

#[test]
fn the_examination_does_not_blame_udp_for_a_name() {
    in_virtual_time(|| {
        // Such a label fits in no query, so that no name server is asked.
        let host = format!("{}.invalid", "x".repeat(64));
        let ended = finish(&Dir::new(), &["nat", "--no-portmap", "--stun-server", &host]);
        assert!(ended.stdout.contains("does not resolve") && !ended.stdout.contains("UDP"), "{ended:?}");
    });
}

#[test]
fn an_invitation_with_a_relay_reports_only_the_failure_there() {
    let direct = format!("/ip4/127.0.0.1/tcp/{}", free_port());
    let relay = "12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN";
    let circuit = format!("/ip4/127.0.0.1/tcp/{}/p2p/{relay}/p2p-circuit", free_port());
    let peer = libp2p::PeerId::random();
    let addrs = [direct, circuit].map(|addr| format!("{addr}/p2p/{peer}").parse().expect("valid")).into();
    let line = Invitation { room: "den".parse().expect("valid"), addrs, secret: None }.to_string();
    let mut bob = Node::start("bob", &[]);
    bob.done("join", &[("room", &line)]);
    let error = bob.event("error");
    assert!(error.text("message").contains("/p2p-circuit"), "{error:?}");
}
