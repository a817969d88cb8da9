//! Ports, requests and the control of a fleet, for the peers that are named and for no others.

mod commands;
mod ports;
mod reloads;
mod rights;

use std::{
    fs,
    io::{Read, Write},
    net::{Shutdown, TcpListener, TcpStream, UdpSocket},
    path::Path,
    thread,
};

use warren_sim::in_virtual_time;

use crate::{
    home::{echo, is_echoed},
    net::{Dir, Ended, Json, Node, PATIENCE, Program, finish_command, free_port, until, warren},
};

/// A node with a control socket and a configuration file.
struct Machine {
    node: Node,
    dir: Dir,
}

/// Writes the configuration file with a comment, since a node takes an empty file for a loss.
fn write_config(dir: &Dir, config: &str) -> String {
    dir.file("config", format!("# options\n{config}"), 0o600)
}

impl Machine {
    fn start(name: &str, config: &str) -> Self {
        let dir = Dir::new();
        let file = write_config(&dir, config);
        Machine { node: Node::start(name, &["--control", &dir.path("control"), "--config", &file]), dir }
    }

    fn beside(other: &mut Machine, name: &str, config: &str) -> Self {
        let mut machine = Self::start(name, config);
        machine.node.done("connect", &[("addr", &other.node.addr)]);
        other.node.meets(&machine.node);
        machine
    }

    fn configure(&mut self, config: &str) {
        write_config(&self.dir, config);
        self.node.done("reload", &[]);
    }

    fn spawn(&self, words: &[&str]) -> Program {
        let control = self.dir.path("control");
        Program::start(words[0], &self.dir, &[&[words[0], "--control", &control], &words[1..]].concat())
    }

    fn run(&self, words: &[&str], input: &str) -> Ended {
        let (dir, mut command) = (Dir::new(), warren(&self.dir));
        let input = fs::File::open(dir.file("input", input, 0o600)).expect("opens");
        command.args(words).env("WARREN_CONTROL", self.dir.path("control")).stdin(input);
        finish_command(&dir, command)
    }

    /// Returns the local address.
    fn forward(&self, to: &Machine, port: impl std::fmt::Display) -> (Program, String) {
        let mut program = self.spawn(&["forward", "0", &format!("{}:{port}", to.node.peer)]);
        let addr = program.line_with("forwarding").split([' ', '/']).nth(1).expect("an address").to_owned();
        (program, addr)
    }
}

fn connect(addr: &str) -> TcpStream {
    let stream = TcpStream::connect(addr).expect("connects");
    stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    stream
}

#[track_caller]
fn assert_fails(ended: &Ended, part: &str) {
    assert!(ended.code == Some(1) && ended.stderr.contains(part), "{ended:?}");
}

#[test]
fn a_forwarded_connection_outlasts_those_of_its_nodes() {
    let (port, mut ada) = (echo(), Machine::start("ada", ""));
    let mut pi = Machine::beside(&mut ada, "pi", "");
    pi.configure(&format!("allow-forward {port} from {}", ada.node.peer));
    let (_forward, addr) = ada.forward(&pi, port);
    let (stream, mut sent) = (connect(&addr), vec![0; 6_000_000]);
    fastrand::fill(&mut sent);
    let mut received = Vec::new();
    thread::scope(|scope| {
        scope.spawn(|| (&stream).write_all(&sent).and_then(|()| stream.shutdown(Shutdown::Write)));
        for _ in 0..3 {
            (&stream).take(1_000_000).read_to_end(&mut received).expect("reads");
            pi.node.ask("disconnect", &[("peerId", &ada.node.peer)]);
        }
        (&stream).read_to_end(&mut received).expect("reads");
    });
    assert!(sent == received, "{} bytes have arrived", received.len());
    let many: Vec<TcpStream> = (0..100).map(|_| connect(&addr)).collect();
    assert!(many.iter().all(is_echoed), "more than a connection has streams");
    let ended = ada.run(&["forward", "--stdio", &format!("{}:{port}", pi.node.peer)], "knock\n");
    assert_eq!((ended.code, &*ended.stdout), (Some(0), "knock\n"));
    pi.configure("# nothing");
    until("the end of the right", || (!is_echoed(&many[0])).then_some(()));
}

#[test]
fn datagrams_keep_their_borders_and_their_senders() {
    let bind = || {
        UdpSocket::bind("127.0.0.1:0")
            .and_then(|socket| socket.set_read_timeout(Some(PATIENCE)).map(|()| socket))
            .expect("binds")
    };
    let (server, mut ada) = (bind(), Machine::start("ada", ""));
    let port = format!("{}/udp", server.local_addr().expect("bound").port());
    let config = format!("allow-forward {port} from {}", ada.node.peer);
    let pi = Machine::beside(&mut ada, "pi", &config);
    let (_forward, addr) = ada.forward(&pi, port);
    let mut buffer = vec![0; 70_000];
    // More senders than a tunnel has channels.
    for length in [65_507, 1200].into_iter().chain(0..150) {
        let (client, datagram) = (bind(), vec![length as u8; length]);
        client.send_to(&datagram, &addr).expect("sends");
        let (length, from) = server.recv_from(&mut buffer).expect("a datagram");
        server.send_to(&buffer[..length], from).expect("sends");
        let length = client.recv(&mut buffer).expect("a reply");
        assert_eq!(buffer[..length], datagram);
    }
}

#[test]
fn a_peer_gets_what_it_was_named_for_and_nothing_else() {
    let secret = TcpListener::bind("127.0.0.1:0").expect("binds");
    let (port, closed) = (secret.local_addr().expect("bound").port(), free_port());
    let mut pi = Machine::start("pi", "");
    let [ada, eve] = ["ada", "eve"].map(|name| Machine::beside(&mut pi, name, ""));
    // A public room grants nothing.
    pi.configure(&format!(
        "allow-forward {closed} from {}\nallow-forward {port} from room lobby\noperator room lobby",
        ada.node.peer
    ));
    let (peer, trace) = (&pi.node.peer, pi.dir.path("trace"));
    let mut server = pi.spawn(&["serve", "touch", "--from", peer, "--", "touch", &trace]);
    server.line_with("serving");
    for machine in [&ada, &eve] {
        for target in [port.to_string(), format!("127.0.0.2:{closed}")] {
            assert_fails(
                &machine.run(&["forward", "--stdio", &format!("{peer}:{target}")], ""),
                "allow-forward",
            );
        }
        assert_fails(&machine.run(&["ask", peer, "touch"], ""), "not allowed");
        assert_fails(&machine.run(&["ctl", "--peer", peer, "status"], ""), "operator");
    }
    assert_fails(&ada.run(&["forward", "--stdio", &format!("{peer}:{closed}")], ""), "nothing listens");
    secret.set_nonblocking(true).expect("an option");
    assert!(secret.accept().is_err() && !Path::new(&trace).exists());
    // The page has the same commands as standard input.
    pi.node
        .program
        .write(format!("{{\"upgrade\":\"serve\",\"service\":\"x\",\"from\":[\"{}\"]}}\n", eve.node.peer));
    assert_eq!(pi.node.event("error").text("error"), "bad_command");
}

#[test]
fn a_member_of_a_private_room_has_its_rights_until_it_is_removed() {
    let port = echo();
    let mut pi =
        Machine::start("pi", &format!("allow-forward {port} from room family\noperator room family"));
    let mut ada = Machine::beside(&mut pi, "ada", "");
    let invited = pi.node.done("invite", &[("room", "family"), ("role", "member")]);
    ada.node.done("join", &[("room", invited.text("invitation"))]);
    let (_forward, addr) = ada.forward(&pi, port);
    let stream = until("the right", || TcpStream::connect(&addr).ok().filter(is_echoed));
    let replace = ["ctl", "--peer", &pi.node.peer, "join", invited.text("invitation")];
    assert_fails(&ada.run(&replace, ""), "have permissions");
    pi.node.done("remove", &[("room", "family"), ("peerId", &ada.node.peer)]);
    until("the end of the right", || (!is_echoed(&stream)).then_some(()));
}

#[test]
fn a_peer_that_does_not_answer_in_time_is_named_in_place_of_the_local_node() {
    let mut ada = Machine::start("ada", "");
    let pi = Machine::beside(&mut ada, "pi", "");
    pi.node.program.signal(rustix::process::Signal::STOP);
    let peer = &pi.node.peer;
    let asked = ada.run(&["ask", "--timeout", "1", peer, "uptime"], "");
    let status = ada.run(&["status", "--timeout", "1", "--peer", peer], "");
    assert_eq!((asked.code, status.code), (Some(1), Some(3)));
    assert_fails(&asked, &format!("'uptime' at {peer}: no answer"));
    assert!(status.stderr.contains(&format!("warren: {peer} has not answered within 1s")), "{status:?}");
}

/// Returns a script that hangs, and whose child's process ID is then in the file `pid`.
fn hanging_script(dir: &Dir) -> String {
    format!("sleep 999 & echo $! >{}; wait", dir.path("pid"))
}

/// Returns the process ID that [`hanging_script`] has written.
fn hanging_child(dir: &Dir) -> Option<u32> {
    fs::read_to_string(dir.path("pid")).ok()?.trim().parse().ok()
}

fn until_ended(pid: u32) {
    let path = format!("/proc/{pid}/cmdline");
    until("the end of the command's child", || fs::read(&path).unwrap_or_default().is_empty().then_some(()));
}

#[test]
fn a_command_that_takes_too_long_is_killed_with_what_it_started() {
    let mut ada = Machine::start("ada", "");
    let pi = Machine::beside(&mut ada, "pi", "");
    let mut server = pi.spawn(&["serve", "sh", "--timeout", "1", "--from", &ada.node.peer, "--", "sh"]);
    server.line_with("serving");
    let ask = |script: &str| ada.run(&["ask", &pi.node.peer, "sh"], script);
    // On a busy machine, the time may be over before the script has started its child.
    let (ended, child) = until("a script that hangs", || {
        let ended = ask(&hanging_script(&pi.dir));
        Some((ended, hanging_child(&pi.dir)?))
    });
    assert_fails(&ended, "longer than --timeout allows");
    until_ended(child);
    until("the next answer", || (ask("echo next").stdout == "next\n").then_some(()));
}

#[test]
fn a_command_that_hangs_floods_or_dies_costs_only_its_own_request() {
    let mut ada = Machine::start("ada", "");
    let pi = Machine::beside(&mut ada, "pi", "");
    let mut server = pi.spawn(&["serve", "sh", "--timeout", "600", "--from", &ada.node.peer, "--", "sh"]);
    server.line_with("serving");
    let peer = &pi.node.peer;
    let ask = |script: &str| ada.run(&["ask", peer, "sh"], script);
    let mut hanging = ada.spawn(&["ask", "--timeout", "600", peer, "sh"]);
    hanging.write(hanging_script(&pi.dir));
    hanging.close_input();
    let child = until("the command's child", || hanging_child(&pi.dir));
    assert_fails(&ask("yes"), "at most 1048576 bytes");
    assert_fails(&ask("echo half; kill -9 $$"), "signal 9");
    assert_fails(&ask("exit 3"), "status 3");
    assert_fails(&ask(&"#".repeat(1024 * 1024 + 1)), "standard input");
    assert_eq!(ask("echo $WARREN_PEER").stdout.trim(), ada.node.peer);
    // A caller that leaves takes its command along.
    assert!(ada.run(&["ask", "--timeout", "2", peer, "sh"], "sleep 99").code != Some(0));
    server.until_logged("the caller has left");
    drop(hanging);
    until_ended(child);
    server.signal(rustix::process::Signal::TERM);
    assert_eq!(server.ends_within(PATIENCE), Some(0));
}

/// The caller first waits for a successor of the server.
#[test]
fn a_request_is_denied_after_its_server_has_stopped() {
    in_virtual_time(|| {
        let mut ada = Machine::start("ada", "");
        let pi = Machine::beside(&mut ada, "pi", "");
        let mut server = pi.spawn(&["serve", "sh", "--from", &ada.node.peer, "--", "sh"]);
        server.line_with("serving");
        let ask = || ada.run(&["ask", &pi.node.peer, "sh"], "true");
        assert_eq!(ask().code, Some(0));
        server.signal(rustix::process::Signal::TERM);
        assert_eq!(server.ends_within(PATIENCE), Some(0));
        assert_fails(&ask(), "not served");
    });
}

#[test]
fn an_operator_asks_its_fleet_and_learns_which_node_is_missing() {
    in_virtual_time(|| {
        let port = free_port();
        let mut ada = Machine::start("ada", &format!("metrics 127.0.0.1:{port}"));
        let config = format!("operator {}", ada.node.peer);
        let mut pi = Machine::beside(&mut ada, "pi", &config);
        let (peer, missing) = (pi.node.peer.clone(), libp2p::PeerId::random().to_base58());
        assert_eq!(ada.run(&["ctl", "--peer", &peer, "nick", "cellar"], "").code, Some(0));
        assert_eq!(pi.node.done("whoami", &[]).text("nick"), "cellar");
        assert_fails(&ada.run(&["ctl", "--peer", &peer, "mainline", "off"], ""), "operators cannot");
        assert_fails(&ada.run(&["ctl", "--all", "join", "secret"], ""), "--fleet");
        ada.configure(&format!("metrics 127.0.0.1:{port}\nfleet {peer}\nfleet {missing}"));
        let all = ada.run(&["ctl", "--all", "--timeout", "5", "--json", "status"], "");
        assert_fails(&all, &format!("1 of 3 nodes did not answer, or refused: {missing}"));
        assert_eq!(all.stdout.lines().map(Json::parse).count(), 3);
        assert!(all.stdout.contains("cellar"), "{all:?}");
        let get = |path: &str| warren_lab::http::get(port, path);
        assert!(get("/fleet").expect("a list").contains(&format!("\"/fleet/{peer}\"")));
        pi.node.done("join", &[("room", "attic")]);
        assert!(get(&format!("/fleet/{peer}")).expect("metrics").contains("room=\"attic\""));
        assert!(get(&format!("/fleet/{}", libp2p::PeerId::random())).is_err());
    });
}
