//! What a permission allows, how it ends, and what the log says about it.

use std::{
    io::{BufRead, BufReader, Write},
    net::TcpListener,
    os::unix::net::UnixStream,
};

use super::{Machine, assert_fails, connect, ports::pair};
use crate::{
    home::{echo, is_echoed},
    net::{Dir, Json, PATIENCE, Program, finish, object, until},
};

/// Opens a service of another machine, and returns the answer to that, or to a command that is sent there.
fn ask(from: &Machine, to: &Machine, service: &str, command: Option<&str>) -> Json {
    let socket = UnixStream::connect(from.dir.path("control")).expect("connects");
    socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    let mut events = BufReader::new(&socket).lines().map(|line| Json::parse(&line.expect("a line")));
    let mut ask = |line: &str| {
        (&socket).write_all(line.as_bytes()).expect("it reads");
        events.find(|event| matches!(event.text("event"), "ok" | "error")).expect("an answer")
    };
    let opened = ask(&object(&[("upgrade", "open"), ("peer", &to.node.peer), ("service", service)]));
    command.map_or(opened, ask)
}

#[test]
#[ignore = "needs IPv6 on loopback"]
fn a_right_to_a_port_of_127_0_0_1_does_not_reach_ipv6() {
    let listener = TcpListener::bind("[::1]:0").expect("binds");
    let port = listener.local_addr().expect("bound").port().to_string();
    let exact = format!("127.0.0.1:{port}");
    for (rights, event) in [(&[&exact as &dyn ToString][..], "error"), (&[&exact, &port], "ok")] {
        let (ada, pi) = pair(rights);
        assert_eq!(ask(&ada, &pi, &port, None).text("event"), event);
    }
}

#[test]
fn an_operator_of_the_configuration_downloads_files_only_when_it_is_allowed_to() {
    let (mut ada, mut pi) = pair(&[]);
    pi.configure(&format!("operator {0}\naccept-files from {0}\n", ada.node.peer));
    ada.node.done("send_file", &[("peerId", &pi.node.peer), ("path", &ada.dir.file("note", "abc", 0o600))]);
    pi.node.wait("the file", |event| event.text("state") == "done");
    let download = Some("{\"cmd\":\"download\",\"transfer\":1}\n");
    assert!(ask(&ada, &pi, "/control", download).text("message").contains("warren allow"));
    pi.node.done("allow", &[("peer", &ada.node.peer), ("rights", "operator")]);
    assert_eq!(ask(&ada, &pi, "/control", download).text("bytes"), "YWJj");
}

#[test]
fn a_revocation_fails_if_another_permission_reaches_the_same() {
    let (ada, pi) = pair(&[&"198.51.100.0/24:443"]);
    let allow =
        |words: &str| pi.run(&Vec::from_iter(format!("allow {} {words}", ada.node.peer).split(' ')), "");
    assert_eq!(allow("192.0.2.0/24 192.0.2.20 192.0.2.30:80 22 [::1]:22").code, Some(0));
    for (revoked, remaining) in [
        ("192.0.2.9", "to use 192.0.2.0/24;"),
        ("192.0.2.128/25:53/udp", "to use 192.0.2.0/24;"),
        ("192.0.2.30:80", "revoked, but another permission"),
        ("198.51.100.7", "the configuration still allows"),
        ("198.51.100.7:80", "was not allowed"),
        ("22", "to use [::1]:22;"),
    ] {
        assert_fails(&allow(&format!("--undo {revoked}")), remaining);
    }
    let narrowed = allow("--undo 192.0.2.0/24");
    assert!(
        narrowed.code == Some(0) && narrowed.stdout.contains("may use 192.0.2.20, [::1]:22;"),
        "{narrowed:?}"
    );
}

#[test]
fn an_expired_permission_is_called_expired() {
    let (ada, pi) = pair(&[]);
    let [first, last] = [echo(), echo()].map(|port| port.to_string());
    let allow = |words: &[&str]| pi.run(&[&["allow", &ada.node.peer], words].concat(), "");
    let open = |port: &str| ada.run(&["forward", "--stdio", &format!("{}:{port}", pi.node.peer)], "");
    assert_eq!(allow(&["--for", "1d", &first, &last]).code, Some(0));
    // The first permission expires while the peer has another, and the second one leaves it none.
    for port in [&first, &last] {
        assert_eq!(allow(&["--for", "1s", port]).code, Some(0));
        pi.node.program.until_logged(&format!("the permission '{port}' of {} has expired", ada.node.peer));
        until("the refusal", || open(port).stderr.contains("permission has expired").then_some(()));
        assert_fails(&allow(&["--undo", port]), "has expired already");
        assert!(pi.run(&["allow"], "").stdout.contains(&format!("; {port} has expired")));
    }
    assert_eq!(allow(&[&first]).code, Some(0));
    assert_eq!(open(&first).code, Some(0));
    assert!(!open("9").stderr.contains("expired"));
    assert!(!allow(&[]).stdout.contains(&format!("{first} has expired")));
    assert!(allow(&["--undo"]).stdout.ends_with("no permissions\n"));
}

#[test]
fn a_node_logs_access_by_default_and_within_a_bound() {
    let mut ada = Machine::start("ada", "");
    let dir = Dir::new();
    let control = dir.path("control");
    let words = ["run", "--no-discovery", "--json", "--control", &control, "--bootstrap", &ada.node.addr];
    let mut pi = Program::start("pi", &dir, &words);
    let peer = Json::parse(&pi.line_with("\"started\"")).text("peerId").to_owned();
    ada.node.event_of("peer_connected", &peer);
    let open = |port: u16| ada.run(&["forward", "--stdio", &format!("{peer}:{port}")], "");
    let [busy, rare] = [echo(), echo()];
    assert_fails(&open(busy), "not allowed");
    let words = ["allow", "--control", &control, &ada.node.peer, &busy.to_string(), &rare.to_string()];
    assert_eq!(finish(&dir, &words).code, Some(0));
    let mut forward = ada.spawn(&["forward", "0", &format!("{peer}:{busy}")]);
    let addr = forward.line_with("forwarding").split(' ').nth(1).expect("an address").to_owned();
    assert!((0..100).all(|_| is_echoed(&connect(&addr))));
    assert_eq!(open(rare).code, Some(0));
    assert_fails(&open(9), "not allowed");
    for line in [
        "was refused: it has no permission".into(),
        format!("'{rare}' of {} is granted", ada.node.peer),
        format!("{} connected to 127.0.0.1:{rare}", ada.node.peer),
        "too frequent to log".into(),
        "was refused 127.0.0.1:9: not allowed".into(),
    ] {
        pi.until_logged(&line);
    }
    assert_eq!(pi.log().matches(&format!("connected to 127.0.0.1:{busy}")).count(), 6);
}
