//! Commands find the node and the line that the user means, and a terminal is told which those were.

use std::{os::unix::net::UnixListener, sync::Arc};

use libp2p::PeerId;

use crate::{
    home::{RUN, stop},
    net::{Dir, Json, Node, PATIENCE, Program, finish, until, warren},
    pty::{Pty, terminal},
};

/// Starts a service with a state directory of this name, and waits until commands find it there.
fn service(dir: &Dir, name: &str, options: &[&str]) -> Program {
    let state = dir.path(name);
    let program = Program::start(
        name,
        dir,
        &[&RUN[..], &["--no-stdin", "--nick", name, "--state-dir", &state], options].concat(),
    );
    until("it answers", || {
        finish(dir, &["status", "--state-dir", &state]).stdout.starts_with(name).then_some(())
    });
    program
}

#[test]
fn a_service_returns_to_the_private_rooms_of_commands_after_a_kill() {
    let (dir, mut ada) = (Dir::new(), Node::start("ada", &[]));
    let ask = |words: &[&str]| {
        Json::parse(&finish(&dir, &[words, &["--json", "--state-dir", &dir.path("pi")]].concat()).stdout)
    };
    let (_other, pi) = (service(&dir, "other", &[]), service(&dir, "pi", &["--room", "den"]));
    ask(&["join", "--room", &ada.invitation("family")]);
    assert_eq!(ask(&["invite", "--private", "--room", "own"]).text("room"), "own");
    assert_eq!(ask(&["rename", "--room", "own", "pi", "home/pi"]).list("devices")[0].text("name"), "home/pi");
    drop(pi);
    let pi = service(&dir, "pi", &["--room", "den"]);
    assert_eq!(ask(&["status"]).texts("rooms"), ["den", "family", "own"]);
    drop(pi);
    let _pi = service(&dir, "pi", &["--no-remember"]);
    let shown = terminal(&dir, &["status", "--state-dir", &dir.path("pi")]).shows("has all rows");
    assert!(
        shown.starts_with("verdict")
            && shown.contains("not joined  family, own")
            && shown.lines().count() < 24,
        "{shown}"
    );
}

#[test]
fn a_hub_returns_to_the_room_of_its_leaves_after_a_kill() {
    let dir = Dir::new();
    let ask = |words: &[&str]| {
        Json::parse(&finish(&dir, &[words, &["--json", "--state-dir", &dir.path("hub")]].concat()).stdout)
    };
    let options = ["--room", "den", "--history", &dir.path("history")];
    let hub = service(&dir, "hub", &options);
    assert_eq!(ask(&["invite", "--leaf", "--room", "plant"]).text("room"), "plant");
    drop(hub);
    let _hub = service(&dir, "hub", &options);
    assert_eq!(ask(&["status"]).texts("rooms"), ["den", "plant"]);
}

#[test]
fn a_whole_word_wins_over_a_part_and_the_answer_names_the_line() {
    let dir = Arc::new(Dir::new());
    let mut ada = Node::at_home(&dir, "ada", &[]);
    let _bob = ada.joined_by(Node::start, "bob", &[]);
    ada.say("my PIN: 1234");
    ada.say("I went shopping");
    terminal(&dir, &["delete", "pin"]).shows("deleted in lobby (public): 'my PIN: 1234'");
    terminal(&dir, &["edit", "shop", "home"]).shows("edited in lobby (public); it was 'I went shopping'");
    assert_eq!(finish(&dir, &["delete", "home"]).stdout, "deleted in lobby\n");
}

#[test]
fn the_first_of_two_namesakes_keeps_the_name_when_all_restart() {
    let homes = [(); 3].map(|()| Arc::new(Dir::new()));
    let mut bob = Node::lasting(&homes[0], "bob", &[]);
    let invitation = bob.invitation("family");
    for order in [[1, 2], [2, 1]] {
        let adas = order.map(|at| {
            let ada = Node::lasting(&homes[at], "ada", &["--room", &invitation, "--bootstrap", &bob.addr]);
            bob.learn_nick_of(&ada.peer);
            (at, ada)
        });
        until("both are listed", || (bob.done("members", &[]).list("devices").len() == 3).then_some(()));
        for (at, mut ada) in adas {
            let text = format!("this is {at} of {order:?}");
            until("it is sent", || ada.ask("send", &[("text", &text)]).has("messageId").then_some(()));
            assert_eq!(bob.hear(&text).has("nickTaken"), at == 2, "{text}");
            stop(ada);
        }
        bob = Node::lasting(&stop(bob), "bob", &["--room", "family"]);
    }
}

#[test]
fn an_invitation_has_a_command_a_link_and_its_terms() {
    let dir = Arc::new(Dir::new());
    let words = [&RUN[..], &["--web", "127.0.0.1:0", "--web-host", "https://chat.example"]].concat();
    let _pi = Node::start_with(
        dir.clone(),
        "pi",
        &words,
        &[("WARREN_PAGE", &dir.file("peer.html", "<!--config-->", 0o600))],
    );
    let shown = terminal(&dir, &["invite", "--private", "family"])
        .shows("this is a secret: whoever has it can join until");
    assert!(
        shown.contains("warren up 'warren:family?p")
            && shown.contains("https://chat.example/peer#warren:family?p"),
        "{shown}"
    );
    assert_eq!(finish(&dir, &["invite", "family"]).stdout.lines().count(), 1);
}

#[test]
fn a_qr_code_fits_its_terminal_or_is_left_out() {
    let dir = Arc::new(Dir::new());
    let words = [&RUN[..], &["--web", "127.0.0.1:0", "--web-host", "https://chat.example"]].concat();
    let page = dir.file("peer.html", "<!--config-->", 0o600);
    let mut pi = Node::start_with(dir.clone(), "pi", &words, &[("WARREN_PAGE", &page)]);
    pi.invitation("family");
    for (columns, lines, fits) in [(80, 24, true), (40, 24, false), (80, 20, false)] {
        let start = |words: &[&str]| {
            let mut command = warren(&dir);
            command.args(words);
            Pty::of_size(command, columns, lines)
        };
        let of_command = start(&["invite", "family"]).shows("a phone opens");
        let mut chat = start(&["run"]);
        chat.shows("> ");
        chat.press("/invite family\r");
        for shown in [of_command, chat.shows("a phone opens")] {
            assert_eq!((shown.contains('█'), shown.contains("no QR code")), (fits, !fits), "{shown}");
        }
    }
}

#[test]
fn status_without_a_node_begins_with_not_running() {
    let dir = Dir::new();
    let gone = dir.path("gone");
    for words in [&["status"][..], &["overview"], &["status", "--control", &gone]] {
        let ended = finish(&dir, words);
        assert!(ended.stderr.starts_with("not running\n"), "{ended:?}");
        assert_eq!((ended.code, &*ended.stdout), (Some(3), ""));
    }
}

#[test]
fn a_timeout_also_holds_for_a_node_that_hangs() {
    let dir = Dir::new();
    let control = dir.path("control");
    // It accepts connections, and never answers.
    let _socket = UnixListener::bind(&control).expect("binds");
    let peer = PeerId::random().to_string();
    let commands: [&[&str]; 5] = [
        &["pub", "--wait", "1", "den", "hello"],
        &["sub", "--timeout", "1", "den"],
        &["msg", "--wait", "1", &peer, "hello"],
        &["pair", "--wait", "1"],
        &["ask", "--timeout", "1", &peer, "uptime"],
    ];
    let start = |words: &[&str]| {
        let mut program =
            Program::start(words[0], &dir, &[&[words[0], "--control", &control], &words[1..]].concat());
        program.close_input();
        program
    };
    for mut program in commands.map(start) {
        assert_eq!(program.ends_within(PATIENCE), Some(3));
        let log = program.log();
        assert!(log.contains("no answer for 3 s") || log.contains("no answer for 1 s"), "{log}");
    }
}

#[test]
fn an_inviter_who_has_quit_is_no_option_to_mend() {
    let mut ada = Node::start("ada", &[]);
    let mut bob = Node::start("bob", &["--room", &ada.invitation("family")]);
    bob.meets(&ada);
    stop(ada);
    let status = until("a failed dial", || {
        Some(bob.done("status", &[])).filter(|status| status.number("dialFailures") > 0.0)
    });
    assert!(status.text("advice").starts_with("whoever invited you is offline"), "{status:?}");
    assert!(!bob.program.log().lines().any(|line| line.contains("WARN") && line.contains("no connection")));
}

#[test]
fn a_dot_that_may_mark_thousands_gets_a_warning() {
    for (size, is_doubted) in [("1.000M", true), ("1.5G", false), ("0.125G", false)] {
        let checked = finish(&Dir::new(), &["run", "--check", "--keep-disk", size]);
        assert_eq!((checked.code, checked.stderr.contains("decimal point")), (Some(0), is_doubted), "{size}");
    }
}
