//! `warren forward`, `warren serve` and `warren ssh`, when their node restarts or there is none.

use std::{io::Read, io::Write, os::unix::net::UnixStream, sync::Arc};

use rustix::process::Signal;

use super::{Machine, connect, echo, ports::pair};
use crate::net::{Dir, LOOPBACK, Node, PATIENCE, Program, finish, finish_command, until, warren};

#[test]
fn forward_and_serve_outlast_their_node() {
    let (port, home) = (echo(), Arc::new(Dir::new()));
    let (mut pi, dir) = (Machine::start("pi", ""), Dir::new());
    let (control, addr) = (dir.path("control"), pi.node.addr.clone());
    let words = ["run", "--listen", LOOPBACK, "--no-discovery", "--control", &control, "--bootstrap", &addr];
    let mut ada = Machine { node: Node::start_in(home.clone(), "ada", &words), dir };
    pi.configure(&format!("allow-forward {port} from {}", ada.node.peer));
    let (forward, addr) = ada.forward(&pi, port);
    let mut server = ada.spawn(&["serve", "hi", "--from", &pi.node.peer, "--", "echo", "hi"]);
    server.line_with("serving");
    for signal in [Signal::TERM, Signal::KILL] {
        ada.node.program.signal(signal);
        until("the end of the node", || UnixStream::connect(&control).err());
        // The port stays bound, and its client waits.
        let mut client = connect(&addr);
        client.write_all(b"x").expect("writes");
        ada.node = Node::start_in(home.clone(), "ada", &words);
        client.read_exact(&mut [0]).expect("an echo");
        until("a response", || (pi.run(&["ask", &ada.node.peer, "hi"], "").stdout == "hi\n").then_some(()));
    }
    forward.until_logged("the node is back");
    drop(ada.node);
    until("the third wait", || (server.log().matches("waiting").count() == 3).then_some(()));
    server.signal(Signal::TERM);
    assert_eq!(server.ends_within(PATIENCE), Some(0));
}

#[test]
fn commands_share_a_node_that_ends_with_the_last() {
    let (port, home) = (echo(), Dir::new());
    let id = finish(&home, &["id", "--short"]).stdout;
    home.configure(format!("listen {LOOPBACK}\nno-discovery\nno-portmap"));
    let pi = Machine::start("pi", &format!("allow-forward {port} from {id}"));
    let words = ["forward", "--stdio", &format!("{}:{port}", pi.node.peer), "--bootstrap", &pi.node.addr];
    let knock = |program: &mut Program| {
        program.write("knock\n");
        program.line_with("knock");
    };
    let mut first = Program::start("first", &home, &words);
    knock(&mut first);
    let mut others = ["second", "third"].map(|name| Program::start(name, &home, &words));
    others.iter_mut().for_each(knock);
    assert_eq!(finish(&home, &["contacts"]).code, Some(0));
    drop(first);
    for mut program in others {
        knock(&mut program);
        program.close_input();
        assert_eq!(program.ends_within(PATIENCE), Some(0));
    }
    let key = std::fs::File::open(home.path("state/warren/identity.key")).expect("a key");
    until("the end of the node", || key.try_lock().ok());
    drop(key);
    // None of these finds a node, so they all start one.
    let mut together = ["a", "b", "c"].map(|name| Program::start(name, &home, &words));
    together.iter_mut().for_each(knock);
}

#[test]
fn ssh_gets_its_options_wherever_they_stand() {
    let (dir, peer) = (Dir::new(), libp2p::PeerId::random().to_base58());
    dir.file("ssh", "#!/bin/sh\nshift\necho \"$@\"\n", 0o700);
    for line in [
        "-l pi PEER rsync --server -vlogDtpre.iLsfxCIvu . /srv",
        "-G -o SendEnv=GIT_PROTOCOL -p 2222 git@PEER",
        "-4vtp2222 -i key -- PEER -x --control=theirs",
        "ssh://pi@PEER:2222 true",
    ] {
        let (line, mut ssh) = (line.replace("PEER", &peer), warren(&dir));
        ssh.arg("ssh").args(line.split(' ')).env("PATH", dir.path(""));
        assert_eq!(finish_command(&dir, ssh).stdout, format!("-oHostKeyAlias={peer} {line}\n"));
    }
    assert_eq!(finish(&dir, &["ssh", "-p", "22"]).code, Some(2));
}

#[test]
fn ssh_jumps_through_a_peer_to_a_device() {
    let dir = Dir::new();
    let peer = libp2p::PeerId::random().to_base58();
    dir.file("ssh", "#!/bin/sh\necho \"$@\"\n", 0o700);
    let run = |line: &str| {
        let mut ssh = warren(&dir);
        ssh.arg("ssh").args(line.replace("PEER", &peer).split(' ')).env("PATH", dir.path(""));
        finish_command(&dir, ssh)
    };
    for (line, target, rest) in [
        ("-J PEER ada@nas.lan", "%h", "ada@nas.lan"),
        ("-tJroot@PEER -p 2222 192.168.1.20 ls -J x", "%h", "-t -p 2222 192.168.1.20 ls -J x"),
        ("ada@fd00::20 -J PEER", "[%h]", "ada@fd00::20"),
    ] {
        let ended = run(line);
        assert!(
            ended.stdout.ends_with(&format!(" forward --stdio '{peer}:{target}:%p' {rest}\n")),
            "{ended:?}"
        );
    }
    assert_eq!(run("-J PEER nas';id'").code, Some(2));
}

#[test]
fn an_error_names_the_peer_as_the_user_did() {
    let (ada, mut pi) = pair(&[]);
    pi.node.done("nick", &[("nick", "cellar")]);
    let ask = || ada.run(&["forward", "--stdio", "cellar:22"], "");
    let ended = until("a refusal", || Some(ask()).filter(|ended| ended.stderr.contains("not allowed")));
    assert!(ended.stderr.contains("at cellar") && !ended.stderr.contains(&pi.node.peer), "{ended:?}");
}
