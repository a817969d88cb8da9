//! How a node starts and ends.

use std::{
    io::{Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    process::Stdio,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use rustix::process::Signal;
use warren_sim::in_virtual_time;

use crate::net::{
    Dir, Json, LOOPBACK, Node, PATIENCE, Program, finish, finish_command, free_port, object, pair, warren,
};

/// What a person or a service manager can count on.
const SOON: Duration = Duration::from_secs(2);

/// Ends one of two nodes that talk, and checks all that should come of it.
fn ends_cleanly(end: impl FnOnce(&mut Node)) {
    let (mut ada, mut bob) = pair();
    bob.say("first words");
    ada.hear("first words");
    bob.say("last words");
    end(&mut bob);
    let begin = Instant::now();
    assert_eq!(bob.program.ends_within(SOON), Some(0), "within {:?}", begin.elapsed());
    let mut last = Json::parse("{}");
    while let Some(event) = bob.next_event() {
        last = event;
    }
    assert_eq!(last.text("event"), "stopped");
    ada.hear("last words");
    ada.event_of("member_left", &bob.peer);
    ada.event_of("peer_disconnected", &bob.peer);
    assert_eq!(bob.program.log().lines().filter(|line| line.contains("panicked")).count(), 0);
}

#[test]
fn end_of_input_ends_the_node() {
    ends_cleanly(|node| node.program.close_input());
}

#[test]
fn sigint_ends_the_node() {
    ends_cleanly(|node| node.program.signal(Signal::INT));
}

#[test]
fn sigterm_ends_the_node() {
    ends_cleanly(|node| node.program.signal(Signal::TERM));
}

#[test]
fn quit_ends_it() {
    ends_cleanly(|node| node.program.write(object(&[("cmd", "quit")])));
}

#[test]
fn messages_before_the_end_of_input_arrive() {
    const COUNT: usize = 300;
    let (mut ada, mut bob) = pair();
    bob.say("first words");
    ada.hear("first words");
    let lines: String = (0..COUNT).map(|n| format!("send line {n}\n")).collect();
    bob.program.write(lines);
    bob.program.close_input();
    for n in 0..COUNT {
        ada.hear(&format!("line {n}"));
    }
    let answered =
        std::iter::from_fn(|| bob.next_event()).filter(|event| event.text("cmd") == "send").count();
    assert_eq!(answered, COUNT);
    assert_eq!(bob.program.ends_within(PATIENCE), Some(0));
}

/// A slow link needs longer for them than a node that says goodbye.
#[test]
fn messages_before_the_end_of_input_arrive_over_a_slow_link() {
    const COUNT: usize = 40;
    let mut ada = Node::start("ada", &[]);
    let mut bob = Node::start("bob", &["--bootstrap", &behind_slow_link(&ada.addr)]);
    bob.meets(&ada);
    let text = "x".repeat(9_000);
    bob.program.write((0..COUNT).map(|n| format!("send {n} {text}\n")).collect::<String>());
    bob.program.close_input();
    for n in 0..COUNT {
        ada.hear(&format!("{n} {text}"));
    }
    assert_eq!(bob.program.ends_within(PATIENCE), Some(0));
}

/// An address that leads to this one over a link of 2 Mbit/s.
fn behind_slow_link(addr: &str) -> String {
    let port = addr.split('/').nth(4).expect("a TCP port");
    let node = format!("127.0.0.1:{port}");
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let slow = addr.replace(port, &listener.local_addr().expect("bound").port().to_string());
    let copy = |mut from: TcpStream, mut to: TcpStream, pause: Duration| {
        thread::spawn(move || {
            let mut bytes = [0; 2500];
            while let Ok(count) = from.read(&mut bytes)
                && count > 0
                && to.write_all(&bytes[..count]).is_ok()
            {
                thread::sleep(pause);
            }
            let _ = to.shutdown(Shutdown::Write);
        });
    };
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let server = TcpStream::connect(&node).expect("the node listens");
            let clone = |stream: &TcpStream| stream.try_clone().expect("a copy");
            copy(clone(&client), clone(&server), Duration::from_millis(10));
            copy(server, client, Duration::ZERO);
        }
    });
    slow
}

#[test]
fn without_input_the_node_runs_until_a_signal() {
    let mut ada = Node::start("ada", &[]);
    let mut service = Node::beside(&ada, "service", &["--no-stdin"]);
    service.program.close_input();
    ada.meets(&service);
    ada.say("still there?");
    service.hear("still there?");
    service.program.signal(Signal::TERM);
    assert_eq!(service.program.ends_within(SOON), Some(0));
}

#[test]
fn the_node_ends_when_its_output_is_closed() {
    for mode in [&["--json"][..], &[]] {
        let dir = Dir::new();
        let (reader, writer) = std::io::pipe().expect("a pipe");
        drop(reader);
        let mut command = warren(&dir);
        command.args(["run", "--no-mdns", "--no-portmap", "--listen", LOOPBACK, "--no-stdin"]).args(mode);
        let mut child =
            command.stdout(writer).stderr(Stdio::piped()).stdin(Stdio::piped()).spawn().expect("it starts");
        let code = crate::net::until("its end", || child.try_wait().expect("ours")).code();
        assert_eq!(code, Some(0));
        let output = child.wait_with_output().expect("its end");
        assert_eq!(String::from_utf8_lossy(&output.stderr), "");
    }
}

#[test]
fn options_can_come_from_a_file() {
    let dir = Arc::new(Dir::new());
    let lines = "# what a node needs\n\n  nick   Admission House  \nroom den\n--room attic\n\tlisten /ip4/127.0.0.1/tcp/0\n\
                 secret-key-seed 5\nexternal /ip4/192.0.2.7/tcp/4001\r\n";
    let file = dir.file("warren.conf", lines, 0o644);
    let mut node = Node::start_in(dir.clone(), "node", &["run", "--config", &file, "--room", "cellar"]);
    let me = node.done("whoami", &[]);
    assert_eq!(me.text("nick"), "Admission House");
    assert_eq!(me.texts("rooms"), ["den", "attic", "cellar"]);
    assert_eq!(me.texts("external"), ["/ip4/192.0.2.7/tcp/4001"]);
    let same = finish(&dir, &["id", "--secret-key-seed", "5", "--json"]);
    assert_eq!(Json::parse(&same.stdout).text("peerId"), me.text("peerId"));

    let mut other =
        Node::start_in(dir, "other", &["run", "--config", &file, "--nick", "Bob", "--secret-key-seed", "6"]);
    let me = other.done("whoami", &[]);
    assert_eq!(me.text("nick"), "Bob", "the command line goes first");
    assert_ne!(other.peer, node.peer, "the command line goes first");
}

#[test]
fn a_relay_is_a_node_without_rooms_at_a_fixed_port() {
    let dir = Arc::new(Dir::new());
    let port = free_port();
    let words = ["relay", "--port", &port.to_string(), "--no-ipv6", "--nick", "gate"];
    let mut relay = Node::start_in(dir, "relay", &words);
    let me = relay.done("whoami", &[]);
    assert_eq!((me.text("nick"), me.texts("rooms").len()), ("gate", 0));
    let addr = format!("/ip4/127.0.0.1/tcp/{port}/p2p/{}", relay.peer);
    let mut ada = Node::start("ada", &["--bootstrap", &addr]);
    ada.event_of("peer_connected", &relay.peer);
    relay.event_of("peer_connected", &ada.peer);
    assert_eq!(relay.ask("send", &[("text", "hi")]).text("error"), "not_in_room");
}

#[test]
fn a_relay_in_a_room_connects_its_members() {
    in_virtual_time(|| {
        let relay = Node::relay(&["--room", "lobby"]);
        let mut ada = Node::beside(&relay, "ada", &[]);
        let mut bob = Node::beside(&relay, "bob", &[]);
        ada.meets(&bob);
        bob.meets(&ada);
        ada.say("through the relay");
        bob.hear("through the relay");
    });
}

#[test]
fn the_second_node_of_one_state_directory_gets_a_temporary_identity() {
    let dir = Arc::new(Dir::new());
    let words = ["run", "--listen", LOOPBACK];
    let first = Node::start_in(dir.clone(), "first", &words);
    let mut second =
        Node::start_in(dir.clone(), "second", &[&words[..], &["--bootstrap", &first.addr]].concat());
    assert_ne!(first.peer, second.peer);
    assert!(second.program.log().contains("temporary identity"), "{}", second.program.log());
    second.event_of("peer_connected", &first.peer);
    let peer = first.peer.clone();
    drop(first);
    let third = Node::start_in(dir, "third", &words);
    assert_eq!(third.peer, peer, "it is free again");
}

#[test]
fn a_second_node_that_is_to_remember_does_not_start() {
    in_virtual_time(|| {
        let dir = Arc::new(Dir::new());
        let file = dir.configure("remember");
        let first = Node::at_home(&dir, "first", &[]);
        for options in [&["--remember"][..], &["--no-stdin"], &["--config", &file]] {
            let second = finish(&dir, &[&["run", "--listen", LOOPBACK], options].concat());
            assert!(
                second.code == Some(1) && second.stderr.contains("identity.key"),
                "{options:?}: {second:?}"
            );
        }
        assert_ne!(
            Node::at_home(&dir, "program", &[]).peer,
            first.peer,
            "a program can run beside a service"
        );
    });
}

#[test]
fn a_named_identity_belongs_to_one_running_node() {
    let dir = Arc::new(Dir::new());
    let key = dir.path("key");
    let _first = Node::start_in(dir.clone(), "first", &["run", "--listen", LOOPBACK, "--identity", &key]);
    let second = finish(&dir, &["run", "--listen", LOOPBACK, "--identity", &key]);
    assert_eq!(second.code, Some(1), "{second:?}");
    assert!(second.stderr.contains(&key), "{second:?}");
}

#[test]
fn a_node_waits_for_the_key_of_one_that_is_ending() {
    let dir = Arc::new(Dir::new());
    let state = dir.path("own");
    let words = ["run", "--listen", LOOPBACK, "--state-dir", &state];
    let peer = Node::start_in(dir.clone(), "first", &words).peer.clone();
    let key = std::fs::File::open(format!("{state}/identity.key")).expect("a key");
    key.lock().expect("the first node has ended");
    thread::spawn(move || {
        thread::sleep(Duration::from_millis(200));
        drop(key);
    });
    assert_eq!(Node::start_in(dir, "second", &words).peer, peer);
}

#[test]
fn only_a_node_that_nobody_counts_on_runs_without_a_file_for_its_key() {
    let dir = Dir::new();
    // Not a directory: even root cannot make a file in it.
    let file = dir.file("occupied", "", 0o600);
    let run = |words: &[&str]| {
        let mut command = warren(&dir);
        command
            .args(words)
            .args(["--no-mdns", "--no-portmap", "--listen", LOOPBACK])
            .env("XDG_STATE_HOME", &file);
        finish_command(&dir, command)
    };
    let ended = run(&["run"]);
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert!(ended.stderr.contains("temporary identity") && ended.stderr.contains(&file), "{ended:?}");
    for words in [&["relay"][..], &["run", "--state-dir", &file]] {
        let ended = run(words);
        assert_eq!(ended.code, Some(1), "{words:?}: {ended:?}");
        assert!(ended.stderr.contains(&file), "{words:?}: {ended:?}");
    }
}

#[test]
fn a_node_runs_without_a_home_directory() {
    let dir = Dir::new();
    let mut command = warren(&dir);
    command
        .args(["run", "--no-mdns", "--no-portmap", "--json", "--listen", LOOPBACK])
        .env_remove("HOME")
        .env_remove("XDG_STATE_HOME");
    let ended = finish_command(&dir, command);
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert!(ended.stderr.contains("temporary identity"), "{ended:?}");
}

#[test]
fn the_key_can_be_copied_out() {
    let dir = Arc::new(Dir::new());
    let copy = dir.path("copy");
    let words = ["run", "--listen", LOOPBACK, "--secret-key-seed", "3", "--identity-out", &copy];
    let node = Node::start_in(dir.clone(), "node", &words);
    assert!(node.program.log().contains("--secret-key-seed"), "everybody can have this key, so it warns");
    let shown = finish(&dir, &["id", "--json", "--identity", &copy]);
    assert_eq!(Json::parse(&shown.stdout).text("peerId"), node.peer);
}

#[test]
fn verbose_logs_more() {
    let quiet = finish(&Dir::new(), &["run", "--listen", LOOPBACK]);
    assert_eq!((quiet.code, quiet.stderr.as_str()), (Some(0), ""));
    let told = finish(&Dir::new(), &["run", "--listen", LOOPBACK, "--verbose"]);
    assert!(told.stderr.contains("INFO") && !told.stderr.contains("DEBUG"), "{told:?}");
    let all = finish(&Dir::new(), &["run", "--listen", LOOPBACK, "-vv"]);
    assert!(all.stderr.contains("DEBUG"), "{all:?}");
    let dir = Dir::new();
    std::fs::write(dir.path("config"), "verbose\nverbose\n").expect("a file");
    let all = finish(&Dir::new(), &["run", "--listen", LOOPBACK, "--config", &dir.path("config")]);
    assert!(all.stderr.contains("DEBUG"), "{all:?}");
    let mut command = warren(&dir);
    command.args(["run", "--no-mdns", "--no-portmap", "--listen", LOOPBACK]).env("RUST_LOG", "info");
    let told = finish_command(&dir, command);
    assert!(told.stderr.contains("INFO"), "{told:?}");
}

#[test]
fn lines_of_a_regular_file_are_read_to_its_end() {
    let dir = Dir::new();
    let input = dir.file("commands", "{\"cmd\":\"whoami\"}\n{\"cmd\":\"rooms\"}", 0o600);
    let mut command = warren(&dir);
    command
        .args(["run", "--no-mdns", "--no-portmap", "--json", "--listen", LOOPBACK])
        .stdin(std::fs::File::open(input).expect("opens"));
    let ended = finish_command(&dir, command);
    assert_eq!(ended.code, Some(0), "{ended:?}");
    let answers: Vec<Json> =
        ended.stdout.lines().map(Json::parse).filter(|e| e.text("event") == "ok").collect();
    assert_eq!(answers.iter().map(|e| e.text("cmd")).collect::<Vec<_>>(), ["whoami", "rooms"]);
}

#[test]
fn the_default_nickname_comes_from_the_peer_id() {
    let dir = Dir::new();
    let mut program = Program::start("node", &dir, &["run", "--json", "--listen", LOOPBACK]);
    let started = Json::parse(&program.next_line().expect("a line"));
    let (peer, nick) = (started.text("peerId"), started.text("nick"));
    assert!(!nick.is_empty() && peer.ends_with(nick), "{started:?}");
}

/// Something holds each pipe open and is silent, so that a read without care would wait for ever.
#[test]
fn a_pipe_in_place_of_a_file_is_named_and_stays_and_stops_nothing() {
    in_virtual_time(|| {
        let dir = Arc::new(Dir::new());
        let state = dir.path("state");
        std::fs::create_dir(&state).expect("a directory");
        let pipes = ["peers", "clock", "key"].map(|name| {
            let pipe = format!("{state}/{name}");
            assert!(std::process::Command::new("mkfifo").arg(&pipe).status().expect("coreutils").success());
            (std::fs::File::options().read(true).write(true).open(&pipe).expect("opens"), pipe)
        });
        let words = ["run", "--listen", LOOPBACK, "--state-dir", &state];
        let mut node = Node::start_in(dir.clone(), "node", &words);
        node.program.signal(Signal::TERM);
        assert_eq!(node.program.ends_within(SOON), Some(0));
        let log = node.program.log();
        assert!(log.matches("not a regular file").count() >= 2, "{log}");
        let key = &pipes[2].1;
        let ended = finish(&dir, &["run", "--listen", LOOPBACK, "--identity", key]);
        assert!(ended.code == Some(1) && ended.stderr.contains(key), "{ended:?}");
        let silent = finish(&dir, &["run", "--listen", LOOPBACK, "--config", key]);
        assert!(silent.code == Some(2) && silent.stderr.contains("nothing was written"), "{silent:?}");
        for (file, _) in &pipes {
            use std::os::unix::fs::FileTypeExt;
            assert!(file.metadata().expect("there").file_type().is_fifo());
        }
    });
}

#[test]
fn options_can_come_through_a_pipe() {
    let dir = Dir::new();
    for (line, code) in [("room den\n", 0), ("room\n", 2)] {
        let (reader, mut writer) = std::io::pipe().expect("a pipe");
        let mut command = warren(&dir);
        command.args(["run", "--check", "--config", "/dev/stdin"]).stdin(reader);
        writer.write_all(line.as_bytes()).expect("writes");
        drop(writer);
        assert_eq!(finish_command(&dir, command).code, Some(code), "{line}");
    }
}
