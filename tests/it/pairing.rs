//! Pairing by a code: between nodes that run, and by commands that run their own.

use std::{
    fs,
    io::{self, BufRead, BufReader, Write},
    net::{TcpListener, UdpSocket},
    os::unix::net::UnixStream,
    sync::Arc,
};

use rustix::process::Signal;
use warren_sim::in_virtual_time;

use crate::{
    home::RUN,
    net::{Dir, Ended, Json, LOOPBACK, Node, PATIENCE, Program, finish, object, until, warren},
    pty::{Pty, terminal},
};

/// A user's home, whose nodes stay on loopback and have these further options.
fn home(options: &str) -> Dir {
    let dir = Dir::new();
    dir.configure(format!("listen {LOOPBACK}\n{options}\n"));
    dir
}

/// A node that is connected to another one, and in none of its rooms.
fn beside(other: &mut Node, name: &str, options: &[&str]) -> Node {
    let node = Node::beside(other, name, &[&["--room", name, "--nick", name], options].concat());
    other.event_of("peer_connected", &node.peer);
    node
}

fn code_of(node: &mut Node, fields: &[(&str, &str)]) -> String {
    node.done("pair", fields).text("code").into()
}

fn outcome(node: &mut Node) -> Json {
    node.wait("an outcome", |event| matches!(event.text("event"), "paired" | "pairing_failed"))
}

/// Gives a node a code that nobody answers.
fn is_in_vain(node: &mut Node, code: &str) {
    node.program.write(format!("{{\"cmd\":\"pair\",\"code\":\"{code}\",\"wait\":2}}\n"));
    let outcome = outcome(node);
    assert!(outcome.text("message").contains("it may be used or expired"), "{outcome:?}");
}

fn contacts(node: &mut Node) -> Vec<String> {
    node.done("contacts", &[]).list("peers").iter().map(|contact| contact.text("name").into()).collect()
}

#[test]
fn two_homes_pair_through_a_relay_and_the_one_that_grants_stays_on() {
    let (relay, server) = (Node::relay(&[]), TcpListener::bind("127.0.0.1:0").expect("binds"));
    let port = server.local_addr().expect("bound").port().to_string();
    let (pi, laptop) = (home(&format!("bootstrap {}", relay.addr)), home(""));
    let mut host = Program::start("pi", &pi, &["pair", "--allow", &port, "--name", "laptop"]);
    let code = host.next_line().expect("a code");
    let typed = code.to_lowercase().replace('0', "o").replace('1', "l");
    let guest = finish(&laptop, &["pair", &typed, "--name", "pi", "--bootstrap", &relay.addr]);
    assert_eq!(guest.code, Some(0), "{guest:?}");
    assert!(guest.stdout.contains(&format!("what pi has granted you: port {port}")), "{guest:?}");
    host.line_with("stays on as the node");
    host.line_with("paired with laptop");
    host.line_with(&format!("what laptop may use here: port {port}"));
    let mut client = Program::start("laptop", &laptop, &["forward", "--stdio", &format!("pi:{port}")]);
    std::thread::spawn(move || {
        let (stream, _) = server.accept().expect("a connection");
        io::copy(&mut &stream, &mut &stream)
    });
    client.write("knock\n");
    client.line_with("knock");
    assert!(!(host.log() + &relay.program.log() + &guest.stderr).contains(&code));
    host.signal(Signal::INT);
    assert_eq!(host.ends_within(PATIENCE), Some(0));
}

#[test]
fn the_command_for_the_other_machine_says_where_to_meet() {
    let silent = UdpSocket::bind("127.0.0.1:0").expect("binds");
    let dht = silent.local_addr().expect("bound").to_string();
    let own = home("listen /ip4/127.0.0.1/udp/0/quic-v1\nno-mdns\nno-portmap");
    let mut host = Program::start("own", &own, &["pair", "--mainline-node", &dht]);
    let code = host.next_line().expect("a code");
    assert!(host.line_with("type:").ends_with(&format!("warren pair {code} --mainline-node {dht}")));

    let dir = Dir::new();
    let addr = "/dns4/home.invalid/tcp/4001";
    let control = dir.path("control");
    let mut service = Node::start("service", &["--control", &control, "--external", addr]);
    assert_eq!(service.done("pair", &[]).texts("options"), [format!("--bootstrap {addr}")]);
    let mut client = Program::start("client", &dir, &["pair", "--control", &control]);
    let code = client.next_line().expect("a code");
    assert!(client.line_with("type:").ends_with(&format!("warren pair {code} --bootstrap {addr}")));
}

#[test]
fn a_code_pairs_once() {
    let mut pi = Node::start("pi", &["--nick", "pi"]);
    let (mut ada, mut eve) = (beside(&mut pi, "ada", &[]), beside(&mut pi, "eve", &[]));
    let code = code_of(&mut pi, &[("allow", "22,files")]);
    assert!(pi.ask("pair", &[("code", &code)]).text("message").contains("the other machine"));
    let wrong = format!("{}{}", if code.starts_with('A') { 'B' } else { 'A' }, &code[1..]);
    assert!(eve.ask("pair", &[("code", &wrong)]).text("message").contains("mistyped"));
    ada.done("pair", &[("code", &code)]);
    let (here, there) = (pi.event_of("paired", &ada.peer), ada.event_of("paired", &pi.peer));
    assert_eq!((here.text("name"), there.text("name")), ("ada", "pi"));
    assert!(here.text("message").contains("what ada may use here: port 22, files"), "{here:?}");
    assert!(there.text("message").contains("what pi may use here: nothing"), "{there:?}");
    // The protocol is offered again.
    code_of(&mut pi, &[]);
    is_in_vain(&mut eve, &code);
    assert_eq!((contacts(&mut pi), contacts(&mut eve)), (vec!["ada".into()], vec![]));
    assert!(!pi.program.log().contains(&code) && !ada.program.log().contains(&code));
}

#[test]
fn a_code_that_has_expired_or_was_withdrawn_pairs_nobody() {
    in_virtual_time(|| {
        let dir = Dir::new();
        let control = dir.path("control");
        let mut pi = Node::start("pi", &["--control", &control]);
        let mut eve = beside(&mut pi, "eve", &[]);
        let expired = finish(&dir, &["pair", "--control", &control, "--wait", "1"]);
        assert!(expired.code == Some(1) && expired.stderr.contains("the code has expired"), "{expired:?}");
        is_in_vain(&mut eve, expired.stdout.lines().next().expect("a code"));
        let mut interrupted = Program::start("pair", &dir, &["pair", "--control", &control]);
        let code = interrupted.next_line().expect("a code");
        // A shell starts what runs in the background with SIGINT ignored, and that is inherited.
        interrupted.signal(Signal::TERM);
        pi.program.until_logged("a pairing is withdrawn");
        is_in_vain(&mut eve, &code);
        assert!(contacts(&mut pi).is_empty());
    });
}

#[test]
fn a_command_refuses_a_mistyped_code_and_says_what_it_waits_for() {
    let dir = home("");
    let mistyped = finish(&dir, &["pair", "K7QD-M2XW-9HTF-4BNS"]);
    assert!(mistyped.code == Some(2) && mistyped.stderr.contains("mistyped"), "{mistyped:?}");
    assert!(!fs::exists(dir.path("state")).expect("known"), "no node was started");
    let mut waiting = Program::start("pair", &dir, &["pair", "K7QD-M2XW-9HTF-4BNR"]);
    waiting.until_logged("looking for the other end");
    let arguments = fs::read_to_string(format!("/proc/{}/cmdline", waiting.pid())).expect("it runs");
    assert!(arguments.contains("pair") && !arguments.contains("K7QD"), "{arguments}");
    waiting.signal(Signal::INT);
    assert_eq!(waiting.ends_within(PATIENCE), Some(1));
    waiting.until_logged("interrupted");
}

#[test]
fn a_node_without_a_control_socket_is_not_passed_over() {
    let dir = Arc::new(home("control off"));
    let _node = Node::start_in(dir.clone(), "ada", &["run"]);
    let ended = finish(&dir, &["pair"]);
    assert!(ended.code == Some(1) && ended.stderr.contains("type /pair there"), "{ended:?}");
}

#[test]
fn a_name_is_made_unique_unless_the_user_gave_it() {
    let mut pi = Node::start("pi", &[]);
    let mut pair = |name: &[(&str, &str)]| -> Json {
        let mut guest = beside(&mut pi, "ada", &[]);
        guest.done("pair", &[("code", &code_of(&mut pi, name))]);
        let (here, there) = (outcome(&mut pi), outcome(&mut guest));
        assert_eq!(here.text("event"), there.text("event"));
        here
    };
    assert_eq!([pair(&[]).text("name"), pair(&[]).text("name")], ["ada", "ada-2"]);
    let taken = pair(&[("name", "ada")]);
    assert!(!taken.has("peerId") && taken.text("message").contains("'ada' already"), "{taken:?}");
}

#[test]
fn a_code_admits_to_a_private_room_and_both_terminals_are_its_chat() {
    let relay = Node::relay(&[]);
    let homes = [(); 2].map(|()| home(&format!("bootstrap {}", relay.addr)));
    let start = |dir, words: &[&str]| {
        let mut command = warren(dir);
        command.arg("pair").args(words);
        let mut terminal = Pty::start(command);
        terminal.shows("Type yes or no");
        terminal.press("no\n");
        terminal
    };
    let mut ada = start(&homes[0], &["--room", "family"]);
    ada.shows("type: warren pair ");
    let mut bob = start(&homes[1], &[ada.shows("\n").trim()]);
    bob.shows("you are admitted to the private room family");
    bob.shows("is in family");
    ada.shows("is in family");
    bob.press("hello\r");
    let shown = ada.shows(": hello");
    assert!(shown.contains("[family (private)]"), "{shown}");
}

#[test]
fn an_operator_cannot_pair() {
    let dir = Dir::new();
    let mut pi = Node::start("pi", &["--web", "127.0.0.1:0", "--web-grants"]);
    let mut ada = beside(&mut pi, "ada", &["--control", &dir.path("control")]);
    ada.done("pair", &[("code", &code_of(&mut pi, &[("allow", "operator")]))]);
    let peer = ada.event("paired").text("peerId").to_owned();
    let mut socket = UnixStream::connect(dir.path("control")).expect("connects");
    socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    let mut lines = BufReader::new(socket.try_clone().expect("a descriptor")).lines();
    let mut ask = |fields: &[(&str, &str)]| {
        socket.write_all(object(fields).as_bytes()).expect("it reads");
        let mut events = lines.by_ref().map(|line| Json::parse(&line.expect("a line")));
        events.find(|event| matches!(event.text("event"), "ok" | "error")).expect("an answer")
    };
    assert_eq!(ask(&[("upgrade", "open"), ("peer", &peer), ("service", "/control")]).text("event"), "ok");
    assert_eq!(ask(&[("cmd", "whoami")]).text("peerId"), pi.peer);
    for command in [("cmd", "pair"), ("slash", "/pair --allow 22")] {
        assert_eq!(ask(&[command]).text("error"), "not_owner");
    }
}

#[test]
fn the_other_end_cannot_name_a_room_that_has_rights() {
    let mut eve = Node::start("eve", &[]);
    let mut pi = beside(&mut eve, "pi", &["--allow-forward", "22 from room family"]);
    assert!(pi.ask("pair", &[("code", "K7QD-M2XW-9HTF-4BNR"), ("room", "den")]).has("error"));
    pi.done("pair", &[("code", &code_of(&mut eve, &[("room", "family")]))]);
    let paired = pi.event("paired");
    assert!(!paired.has("room") && paired.text("message").contains("have permissions"), "{paired:?}");
    assert_eq!(pi.done("whoami", &[]).texts("rooms"), ["pi"]);
}

/// A node as the packages start it. Commands in its home reach it.
fn service(dir: &Dir, options: &[&str]) -> Program {
    let words = ["run", "--no-stdin", "--control", &dir.path("control"), "--state-dir", &dir.path("service")];
    let service = Program::start("service", dir, &[&words, options].concat());
    until("the service answers", || (order(dir, "status", &[]).code == Some(0)).then_some(()));
    service
}

fn order(dir: &Dir, command: &str, words: &[&str]) -> Ended {
    finish(dir, &[&[command, "--control", &dir.path("control")], words].concat())
}

/// Kills a service, starts it again, and returns its rooms.
fn restart(running: &mut Program, dir: &Dir, options: &[&str]) -> Vec<String> {
    running.signal(Signal::KILL);
    running.ends_within(PATIENCE);
    *running = service(dir, options);
    let rooms = Json::parse(&order(dir, "ctl", &["--json", "rooms"]).stdout).list("rooms");
    rooms.iter().map(|room| room.text("room").into()).collect()
}

#[test]
fn a_service_that_is_killed_returns_to_its_paired_room_until_it_leaves() {
    in_virtual_time(|| {
        for (is_host, options, first) in [(false, "room den", "den"), (true, "", "lobby")] {
            let mut ada = Node::start("ada", &[]);
            let dir = home(&format!("bootstrap {}\n{options}", ada.addr));
            let mut pi = service(&dir, &[]);
            if is_host {
                let words = ["pair", "--control", &dir.path("control"), "--room", "family"];
                let mut pair = Program::start("pair", &dir, &words);
                ada.done("pair", &[("code", &pair.next_line().expect("a code"))]);
                assert_eq!(pair.ends_within(PATIENCE), Some(0));
            } else {
                assert_eq!(order(&dir, "pair", &[&code_of(&mut ada, &[("room", "family")])]).code, Some(0));
            }
            assert_eq!(restart(&mut pi, &dir, &[]), [first, "family"]);
            // The kill may come when only the invitation is stored, and then the room opens when ada is reached.
            let said = order(&dir, "pub", &["family", "back again"]);
            assert_eq!(said.code, Some(0), "{said:?}");
            assert_eq!(ada.hear("back again").text("room"), "family");
            assert_eq!(restart(&mut pi, &dir, &["--no-remember"]), [first]);
            assert_eq!(restart(&mut pi, &dir, &[]), [first, "family"]);
            assert_eq!(order(&dir, "leave", &["family"]).code, Some(0));
            assert_eq!(restart(&mut pi, &dir, &[]), [first]);
        }
    });
}

#[test]
fn a_service_returns_neither_to_a_room_of_its_former_options_nor_to_a_public_one() {
    let mut ada = Node::start("ada", &[]);
    let invitation = ada.done("invite", &[("room", "family"), ("role", "member")]);
    let dir = home(&format!("bootstrap {}", ada.addr));
    let mut pi = service(&dir, &["--room", invitation.text("invitation")]);
    assert_eq!(order(&dir, "pair", &[&code_of(&mut ada, &[("room", "family")])]).code, Some(0));
    assert!(restart(&mut pi, &dir, &[]).is_empty());
    dir.file("service/paired-rooms", "warren paired rooms 1\nkeyless\nno name\nfamily\n", 0o600);
    assert_eq!(restart(&mut pi, &dir, &[]), ["family"]);
    pi.until_logged("paired-rooms' is damaged");
}

#[test]
fn the_recovery_code_of_a_new_room_is_not_shown_beside_the_code_to_read_out() {
    let mut pi = Node::called("pi", &[]);
    let mut ada = beside(&mut pi, "ada", &[]);
    pi.done("mainline", &[("state", "off")]);
    let mut shell = terminal(&pi.dir, &["pair", "--room", "family"]);
    assert!(!shell.shows("type: warren pair ").contains("shown only now"));
    ada.done("pair", &[("code", shell.shows("\n").trim())]);
    shell.shows("the recovery code of family is shown only now");
    let mut chat = terminal(&pi.dir, &RUN);
    chat.shows("> ");
    chat.press("/pair --room club\r");
    assert!(!chat.shows("/recovery-code club").contains("shown only now"));
}
