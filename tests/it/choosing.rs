//! The user's choice of the mainline DHT. A node for which it is on has either a host of the test, or no network.

use crate::pty::terminal;
use std::{fs, net::UdpSocket, process::Command};

use crate::{
    net::{Dir, LOOPBACK, Node, finish, quiet, warren},
    pty::Pty,
};

const QUIC: &str = "/ip4/127.0.0.1/udp/0/quic-v1";
const QUESTION: &str = "Type yes or no";

fn words<'a>(more: &[&'a str]) -> Vec<&'a str> {
    [&["run", "--listen", LOOPBACK, "--listen", QUIC], more].concat()
}

fn node(more: &[&str]) -> Node {
    Node::with_words("node", &words(more))
}

/// A node in a DHT that consists of a silent socket, and its invitation.
fn inviter(fields: &[(&str, &str)]) -> (Node, String, UdpSocket) {
    let host = UdpSocket::bind("127.0.0.1:0").expect("binds");
    let mut ada = node(&["--room", "den", "--mainline-node", &host.local_addr().expect("bound").to_string()]);
    let answer = ada.done("invite", fields);
    assert!(!answer.has("localOnly") && answer.text("invitation").contains("m="));
    (ada, answer.text("invitation").into(), host)
}

/// The same in a network namespace that has only loopback.
fn isolated_terminal(dir: &Dir, words: &[&str]) -> Pty {
    let mut command = Command::new("unshare");
    command.args(["-n", "sh", "-c", "ip link set lo up && exec \"$@\"", "sh", env!("CARGO_BIN_EXE_warren")]);
    command
        .args(quiet(words))
        .env_clear()
        .envs(warren(dir).get_envs().filter_map(|(name, value)| Some((name, value?))));
    command.env("PATH", std::env::var_os("PATH").expect("a path"));
    Pty::start(command)
}

#[test]
fn a_program_that_joins_by_a_marked_invitation_is_told_the_option() {
    let (ada, line, _host) = inviter(&[]);
    let mut by_option = node(&["--room", &line]);
    by_option.program.until_logged("--mainline");
    let mut by_command = node(&[]);
    by_command.done("join", &[("room", &line)]);
    assert!(by_command.event("error").text("message").contains("--mainline"));
    let dir = Dir::new();
    let control = dir.path("control");
    let mut by_visit = node(&["--control", &control]);
    let visitor = finish(&dir, &["pub", "--control", &control, &line, "hello"]);
    assert!(visitor.code == Some(0) && visitor.stderr.contains("--mainline"), "{visitor:?}");
    for bob in [&mut by_visit, &mut by_option, &mut by_command] {
        let state = bob.done("mainline", &[]);
        assert!(state.text("state") == "off" && state.has("unasked") && state.has("wanted"));
        assert!(
            !bob.program.log().contains(&format!(" /p2p/{}", ada.peer)),
            "the mark is no address: {}",
            bob.program.log()
        );
    }
}

#[test]
fn a_terminal_is_asked_once_and_a_no_is_remembered() {
    let (dir, (_ada, line, _host)) = (Dir::new(), inviter(&[("room", "family"), ("role", "member")]));
    let mut bob = terminal(&dir, &words(&["--room", &line]));
    assert!(bob.shows(QUESTION).contains("see this machine's IP address"));
    // Another line withdraws the question, so that a later "yes" is for the room.
    bob.press("/nick bob\ryes\r/mainline\r");
    assert!(bob.shows("the mainline DHT is off").contains("the question about the DHT is dropped"));
    bob.press(&format!("{line}\r"));
    bob.shows("[yes/no] family (private)> ");
    bob.press("No\r");
    bob.shows("the mainline DHT is off");
    drop(bob);
    let mut bob = terminal(&dir, &words(&["--room", &line]));
    let mut shown = bob.shows("/mainline on");
    bob.press("/private own\r/whoami\r");
    shown += &bob.shows("you are bob (");
    assert!(shown.contains("works in this network only") && !shown.contains(QUESTION), "{shown}");
}

#[test]
fn a_shell_says_that_an_invitation_is_local_and_asks_only_at_a_terminal() {
    let dir = Dir::new();
    let control = dir.path("control");
    let mut ada = node(&["--control", &control]);
    let ended = finish(&dir, &["invite", "--control", &control]);
    assert!(ended.stdout.starts_with("warren:lobby") && ended.stdout.lines().count() == 1, "{ended:?}");
    assert!(ended.stderr.contains("works in this network only"), "{ended:?}");
    let mut shell = terminal(&dir, &["invite", "--control", &control]);
    shell.shows(QUESTION);
    shell.press("what?\r");
    shell.shows(QUESTION);
    shell.press("n\r");
    shell.shows("works in this network only");
    assert!(!ada.done("mainline", &[]).has("unasked"));
    let mut open = node(&["--external", "/dns4/home.invalid/tcp/4001"]);
    assert!(!open.done("invite", &[]).has("localOnly"));
}

#[test]
fn options_that_rule_the_dht_out_outrank_a_yes() {
    let dir = Dir::new();
    fs::create_dir(dir.path("state")).expect("creates");
    dir.file("state/remembered", "warren remembered 1\nmainline on\n", 0o600);
    let mut ada = Node::start("ada", &["--state-dir", &dir.path("state")]);
    assert_eq!(ada.done("mainline", &[]).text("state"), "off");
    assert!(ada.ask("mainline", &[("state", "on")]).text("message").contains("--no-discovery"));
    assert!(ada.ask("mainline", &[("state", "maybe")]).text("message").contains("maybe"));
}

#[test]
#[ignore = "needs root, for a network namespace"]
fn a_yes_gives_an_invitation_with_the_mark_and_is_remembered() {
    let dir = Dir::new();
    let mut ada = isolated_terminal(&dir, &words(&[]));
    ada.press("/private family\r");
    let shown = ada.shows(QUESTION);
    assert!(shown.contains("works in this network only") && !shown.contains("&m="), "{shown}");
    ada.press("yes\r");
    ada.shows("warren:family?p&m=");
    drop(ada);
    let mut ada = isolated_terminal(&dir, &words(&["--no-remember"]));
    ada.press("/invite lobby\r");
    ada.shows("warren:lobby?m=");

    let dir = Dir::new();
    let mut bob = isolated_terminal(&dir, &words(&[]));
    bob.shows("peer ID");
    let mut shell = terminal(&dir, &["invite"]);
    shell.shows(QUESTION);
    shell.press("y\r");
    shell.shows("warren:lobby?m=");
}

#[test]
fn a_restart_without_the_option_asks_instead_of_waiting_in_vain() {
    let (dir, host) = (Dir::new(), UdpSocket::bind("127.0.0.1:0").expect("binds"));
    let mut ada =
        terminal(&dir, &words(&["--mainline-node", &host.local_addr().expect("bound").to_string()]));
    ada.press("/private family\r");
    assert!(!ada.shows("warren:family?p&m=").contains(QUESTION));
    drop(ada);
    let mut ada = terminal(&dir, &words(&[]));
    ada.shows(QUESTION);
    ada.press("/status\r");
    ada.shows("this room needs BitTorrent's DHT");
    ada.press("/mainline off\r");
    ada.shows("the mainline DHT is off");
    drop(ada);
    let mut ada = terminal(&dir, &words(&[]));
    ada.press("/status\r");
    assert!(!ada.shows("no bootstrap peer was named").contains(QUESTION));
}
