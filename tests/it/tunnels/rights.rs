//! A right in a configuration of 0.2 allows no more than it did then.

use std::{
    io::{BufRead, BufReader, Write},
    net::TcpListener,
    os::unix::net::UnixStream,
};

use super::{Machine, ports::pair};
use crate::net::{Json, PATIENCE, object};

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
