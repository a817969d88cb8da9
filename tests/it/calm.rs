//! What a terminal shows, and what it spares its user.

use std::fs;

use crate::{
    home::RUN,
    net::{Dir, Node, finish},
    pty::{Pty, terminal},
};

fn chat(dir: &Dir, options: &[&str]) -> Pty {
    terminal(dir, &[&RUN, options].concat())
}

#[test]
fn a_chat_shows_addresses_and_connections_only_when_asked() {
    let (dir, bob) = (Dir::new(), Node::start("bob", &["--nick", "bob"]));
    let mut ada = chat(&dir, &["--bootstrap", &bob.addr]);
    let shown = ada.shows(" is in lobby");
    assert!(shown.contains("* bob (") && !shown.contains("/ip4/") && !shown.contains("? ("), "{shown}");
    let eve = Node::start("eve", &["--room", "attic"]);
    ada.press(&format!("/connect {}\r", eve.addr));
    ada.shows("connected to");
    ada.press("/status\r");
    ada.shows("* verdict ");
    let other = Dir::new();
    let mut verbose = chat(&other, &["-v", "--bootstrap", &bob.addr]);
    verbose.shows("* listening on /ip4/");
    verbose.shows("* connected to ");
}

#[test]
fn a_command_says_what_it_waits_for_at_a_terminal_only() {
    let dir = Dir::new();
    let control = dir.path("control");
    let _ada = Node::start("ada", &["--control", &control]);
    let mut publisher = terminal(&dir, &["pub", "--control", &control, "den", "hello"]);
    let mut subscriber = terminal(&dir, &["sub", "--control", &control, "attic"]);
    let piped = finish(&dir, &["pub", "--control", &control, "--wait", "3", "hall", "hello"]);
    assert!(piped.stderr.lines().count() == 1 && !piped.stderr.contains("waiting"), "{piped:?}");
    publisher.shows("waiting for a member of 'den'");
    subscriber.shows("waiting for messages in 'attic'");
    let status = finish(&dir, &["status", "--control", &control]).stdout;
    assert!(status.lines().last().is_some_and(|line| line.starts_with("advice ")), "{status}");
}

#[test]
fn a_file_has_a_bar_while_it_is_sent() {
    let dir = Dir::new();
    let peer = finish(&dir, &["id", "--short"]).stdout;
    let bob = Node::start("bob", &["--nick", "bob", "--accept-files", &format!("from {}", peer.trim())]);
    fs::write(dir.path("map"), vec![7; 300_000]).expect("writes");
    let mut ada = chat(&dir, &["--bootstrap", &bob.addr]);
    ada.shows(" is in lobby");
    ada.press(&format!("/send bob {}\r", dir.path("map")));
    ada.shows(" % lobby (public)> ");
    ada.shows("bytes: done");
    assert!(!ada.shows("lobby (public)> ").contains('%'), "the bar ends with the transfer");
}

#[test]
fn the_help_describes_the_everyday_commands_of_this_build() {
    let help = finish(&Dir::new(), &["--help"]).stdout;
    let [_usage, _about, list, end] = help.split("\n\n").collect::<Vec<_>>()[..] else { panic!("{help}") };
    let mut names = Vec::new();
    for row in list.lines().filter_map(|line| line.strip_prefix("  ")) {
        let (commands, _description) = row.split_once("  ").expect("commands and a description");
        names.extend(commands.split(", "));
    }
    assert!(list.lines().next().is_some_and(|heading| heading.ends_with(':')), "{help}");
    for (name, is_built) in [
        ("status", cfg!(feature = "control")),
        ("up", cfg!(feature = "pairing")),
        ("devices", cfg!(feature = "pairing")),
        ("forward", cfg!(feature = "control")),
        ("exec", cfg!(feature = "exec")),
        ("pub", cfg!(feature = "control")),
        ("sub", cfg!(feature = "control")),
        ("run", true),
        ("send", false),
        ("rooms", false),
        ("msg", cfg!(all(feature = "control", feature = "mail"))),
        ("send-file", cfg!(all(feature = "control", feature = "transfers"))),
    ] {
        assert_eq!(names.contains(&name), is_built, "'{name}' in {help}");
    }
    assert!(end.contains("--help-all") && help.lines().count() < 24, "{help}");
}

#[test]
#[cfg(feature = "control")]
fn the_whole_help_compares_the_commands_that_send() {
    let help = finish(&Dir::new(), &["--help-all"]).stdout;
    let (_, section) = help.split_once("\nWhich command sends a message:\n").expect("a section");
    for name in ["'send'", "'pub'", "'msg'"] {
        assert!(section.contains(name), "{help}");
    }
}

#[test]
fn the_help_of_a_node_has_only_the_everyday_options() {
    let help = finish(&Dir::new(), &["run", "--help"]).stdout;
    for option in ["--room", "--nick", "--state-dir", "--help-all"] {
        assert!(help.contains(option), "{help}");
    }
    assert_eq!(help.contains("--mainline"), cfg!(feature = "mainline"), "{help}");
    assert!(!help.contains("--mesh-degree"), "{help}");
}
