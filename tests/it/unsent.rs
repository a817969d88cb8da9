//! A message whose command exits with 1 or 3 never arrives, and one that was sent gets 0 or 4.

use std::{
    fs::{self, File},
    io::{BufRead, BufReader, Write},
    os::unix::net::UnixListener,
    process::Output,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use libp2p::PeerId;
use rustix::process::Signal;
use warren_base::testing::effort;
use warren_sim::in_virtual_time;

use crate::{
    faults::Machine,
    home::RUN,
    leaves::{ok, run, start},
    net::{Dir, Json, LOOPBACK, Node, PATIENCE, Program, finish, free_port, until, warren},
};

/// Runs a client of the socket `control` in `dir`, and returns its exit code and both outputs.
fn with_input(dir: &Dir, words: &[&str], input: &str) -> (Option<i32>, String, String) {
    let mut command = warren(dir);
    command.args(words).env("WARREN_CONTROL", dir.path("control"));
    command.stdin(File::open(dir.file("input", input, 0o600)).expect("it opens"));
    let Output { status, stdout, stderr } = command.output().expect("it runs");
    (status.code(), String::from_utf8_lossy(&stdout).into(), String::from_utf8_lossy(&stderr).into())
}

/// A node whose history cannot be written, and its neighbour.
fn without_disk() -> (Machine, Node) {
    let dir = Arc::new(Dir::new());
    let bob = Node::start("bob", &[]);
    let history = dir.file("history", "in the way", 0o600);
    let mut ada = Machine::start_in(&dir, &["--history", &history, "--bootstrap", &bob.addr]);
    ada.node.meets(&bob);
    (ada, bob)
}

/// A chat that reads a pipe, once it has met `member` in `room`.
fn piped_chat(dir: &Dir, member: &Node, room: &str, options: &[&str]) -> Program {
    let words = ["run", "--listen", LOOPBACK, "--no-discovery", "--bootstrap", &member.addr, "--room", room];
    let mut chat = Program::start("chat", dir, &[&words, options].concat());
    chat.line_with(&format!(" is in {room}"));
    chat
}

#[test]
fn a_message_that_is_sent_but_not_stored_gets_exit_code_4() {
    let (ada, mut bob) = without_disk();
    let large = ada.dir.file("large", "large".repeat(8000), 0o600);
    let commands: [(&[&str], &str); 7] = [
        (&["pub", "--queue", "lobby", "one"], ""),
        (&["pub", "lobby", "two"], ""),
        (&["send", "three"], ""),
        (&["send"], "four\nfive\n"),
        (&["pub", "--queue", "lobby/large", "--file", &large], ""),
        (&["attach", &large], ""),
        (&["pub", "lobby"], "the end\n"),
    ];
    for (words, input) in commands {
        let (code, _, said) = with_input(&ada.dir, words, input);
        assert!(code == Some(4) && said.contains("do not send"), "{words:?}: {code:?} {said}");
    }
    for text in ["one", "two", "three", "four", "five"] {
        assert_eq!(bob.event("message").text("text"), text);
    }
    bob.hear("the end");
}

#[test]
fn a_message_gets_exit_code_4_if_only_its_output_fails() {
    let mut ada = Machine::start(&[]);
    let file = ada.dir.file("file", "content", 0o600);
    for words in [&["pub", "--json", "lobby", "a"][..], &["send", "--json", "a"], &["attach", &file]] {
        let mut command = warren(&ada.dir);
        command.args(words).env("WARREN_CONTROL", ada.dir.path("control"));
        command.stdout(File::options().write(true).open("/dev/full").expect("it is there"));
        assert_eq!(command.output().expect("it runs").status.code(), Some(4), "{words:?}");
    }
    assert_eq!(ada.node.stat("sent"), 3.0);
}

#[test]
fn a_leaf_queues_a_message_while_its_hub_is_offline() {
    in_virtual_time(|| {
        let listen = format!("/ip4/127.0.0.1/tcp/{}", free_port());
        let mut hub = start(&Arc::new(Dir::new()), "office", &["--listen", &listen]);
        let invitation = ok(&hub, "invite --leaf --as sensor plant");
        // With its input, the leaf itself would be a receiver.
        let leaf = start(&Arc::new(Dir::new()), "cellar", &["--no-stdin", "--room", invitation.trim()]);
        ok(&leaf, "pub plant/cellar/t first");
        hub.stop();
        until("the hub is gone", || ok(&leaf, "peers").contains("nobody").then_some(()));
        let ended = run(&leaf, "pub --wait 0 plant/cellar/t second");
        assert!(ended.code == Some(4) && ended.stderr.contains("stay queued"), "{ended:?}");
        let hub = start(&hub.dir, "office", &["--listen", &listen]);
        ok(&leaf, "pub --wait 120 plant/cellar/t third");
        assert_eq!(ok(&hub, "sub plant/cellar/t --since 1h -n 3"), "first\nsecond\nthird\n");
    });
}

#[test]
fn a_failed_disk_does_not_stop_the_input() {
    let (ada, bob) = without_disk();
    let input: String = (0..1500).map(|number| format!("{number}\n")).collect();
    let (code, shown, said) = with_input(&ada.dir, &["pub", "--queue", "--json", "lobby/a"], &input);
    assert!(code == Some(4) && said.contains("those 1500 messages were sent"), "{code:?} {said}");
    assert_eq!(shown.matches(r#""error":"not_stored""#).count(), 1500);
    assert!(finish(&bob.dir, &["sub", "lobby/a", "--since", "1h", "-n", "1500"]).stdout == input);
}

#[test]
fn a_message_is_stored_just_after_a_search_has_met_damage() {
    const PAGE_BYTES: usize = 4096;
    let dir = Arc::new(Dir::new());
    let options = ["--no-stdin", "--history", &dir.path("history")];
    let mut ada = Machine::start_in(&dir, &options);
    let input: String = (0..effort(600, 1500)).map(|number| format!("word {number}\n")).collect();
    assert_eq!(with_input(&dir, &["pub", "--queue", "lobby"], &input).0, Some(0));
    ada.stop();
    let path = dir.path("history/history.db");
    let mut bytes = fs::read(&path).expect("there is a database");
    // A start does not read this page of the messages.
    bytes[3 * PAGE_BYTES..][..PAGE_BYTES].fill(0);
    fs::write(&path, bytes).expect("the file is written");

    let ada = Machine::start_in(&dir, &options);
    let is_rebuilt = || fs::exists(format!("{path}.damaged")).expect("the directory is readable");
    assert!(!is_rebuilt());
    ada.run("search", &["nothing"]);
    assert!(is_rebuilt());
    let ended = ada.run("pub", &["--queue", "lobby", "after"]);
    assert_eq!((ended.code, ended.stderr.as_str()), (Some(0), ""));
}

#[test]
fn a_direct_message_that_waits_in_memory_gets_exit_code_4() {
    let ada = Machine::start(&[]);
    ada.block("mail");
    let ended = ada.run("msg", &[&PeerId::random().to_string(), "hello"]);
    assert!(ended.code == Some(4) && ended.stderr.contains("do not send it again"), "{ended:?}");
}

#[test]
fn a_refusal_names_the_first_line_that_never_arrives() {
    let mut bob = Node::start("bob", &[]);
    let mut ada = Machine::start(&["--bootstrap", &bob.addr]);
    ada.node.meets(&bob);
    // A public room refuses an invitation.
    let input = format!("one\n\ntwo\n{}\nnever\n", ada.node.invitation("den"));
    for words in [&["pub", "lobby"][..], &["send", "--room", "lobby"]] {
        let (code, _, said) = with_input(&ada.dir, words, &input);
        assert_eq!(code, Some(1), "{said}");
        assert!(said.contains("line 4 of standard input and all later lines were not sent"), "{said}");
        ada.node.done("send", &[("room", "lobby"), ("text", "the end")]);
        for text in ["one", "two", "the end"] {
            assert_eq!(bob.event("message").text("text"), text);
        }
    }
}

#[test]
fn a_node_that_dies_before_it_answers_may_have_sent_the_message() {
    let peer = PeerId::random().to_string();
    let long_input = "line\n".repeat(600);
    let cases: [(&[&str], &str, i32, &str); 6] = [
        (&["pub", "den", "a"], "", 4, "the message may have been sent"),
        (&["send", "a"], "", 4, "the message may have been sent"),
        (&["msg", &peer, "a"], "", 4, "the message may have been sent"),
        (&["pub", "den"], "a\nb\n", 4, "lines 1 to 2 of standard input may have been sent"),
        (&["pub", "den"], &long_input, 3, "line 513 of standard input and all later lines were not sent"),
        (&["send"], "a\nb\n", 3, "line 2 of standard input and all later lines were not sent"),
    ];
    for (words, input, wanted_code, part) in cases {
        let dir = Dir::new();
        let listener = UnixListener::bind(dir.path("control")).expect("a socket");
        let node = thread::spawn(move || {
            for stream in listener.incoming() {
                let stream = stream.expect("a client");
                for line in BufReader::new(&stream).lines().map_while(Result::ok) {
                    let command = Json::parse(&line);
                    if ["send", "send_lines", "direct"].contains(&command.text("cmd")) {
                        return;
                    }
                    writeln!(&stream, r#"{{"event":"ok","id":{},"version":"1.0.0"}}"#, command.number("id"))
                        .expect("it writes");
                }
            }
        });
        let (code, _, said) = with_input(&dir, words, input);
        assert!(code == Some(wanted_code) && said.contains(part), "{words:?}: {code:?} {said}");
        node.join().expect("it has got a message");
    }
}

#[test]
fn a_node_that_stops_says_that_a_waiting_message_is_unsent() {
    let bob = Node::start("bob", &[]);
    let mut ada = Machine::start(&["--bootstrap", &bob.addr]);
    ada.node.until_mesh(1);
    ada.node.say("first");
    bob.program.signal(Signal::KILL);
    ada.node.event("peer_disconnected");
    // The node waits for the member, which has vanished without a goodbye.
    ada.node.program.write("{\"cmd\":\"send_lines\",\"id\":\"waits\",\"text\":\"a\\nb\"}\n");
    assert_eq!(ada.run("status", &[]).code, Some(0));
    ada.node.program.signal(Signal::TERM);
    let answer = ada.node.wait("the answer", |event| event.text("id") == "waits");
    assert!(answer.text("error") == "ended" && answer.has("unsent"), "{answer:?}");
    assert!(answer.has("messageIds") && answer.text("messageIds").is_empty(), "{answer:?}");
}

#[test]
fn run_fails_unless_it_has_sent_the_texts_of_publish() {
    in_virtual_time(|| {
        let words = ["run", "--listen", LOOPBACK, "--room", "den", "--publish", "alarm"];
        let alone = finish(&Dir::new(), &words);
        assert!(alone.code == Some(1) && alone.stderr.contains("1 of 1 texts of --publish"), "{alone:?}");

        let mut bob = Node::start("bob", &["--room", "den"]);
        let ended = finish(&Dir::new(), &[&words[..], &["--bootstrap", &bob.addr]].concat());
        assert_eq!(ended.code, Some(0), "{ended:?}");
        bob.hear("alarm");
    });
}

#[test]
fn run_fails_and_names_the_piped_lines_that_it_could_not_send() {
    in_virtual_time(|| {
        let dir = Dir::new();
        let words = ["run", "--listen", LOOPBACK, "--no-mdns", "--no-portmap", "--room", "den"];
        let began = Instant::now();
        let (code, shown, said) = with_input(&dir, &words, "\none\ntwo");
        assert!(code == Some(1) && said.contains("2 lines of standard input, first line 2"), "{said}");
        assert!(shown.contains("not sent (line 2)") && shown.contains("not sent (line 3)"), "{shown}");
        assert_eq!(began.elapsed().as_secs() / 30, 1, "only the first line waits for a member");
    });
}

#[test]
fn piped_lines_wait_for_a_member_and_keep_their_order() {
    let mut bob = Node::start("bob", &["--room", "den"]);
    let invitation = bob.invitation("family");
    for (option, room) in [("den", "den"), (invitation.as_str(), "family")] {
        let lines: Vec<String> = (0..effort(150, 300)).map(|number| format!("{room} {number}")).collect();
        let words = [&RUN[..], &["--bootstrap", &bob.addr, "--room", option]].concat();
        let (code, shown, said) = with_input(&Dir::new(), &words, &lines.join("\n"));
        assert_eq!(code, Some(0), "{shown} {said}");
        for line in &lines {
            let message = bob.event("message");
            assert_eq!((message.text("room"), message.text("text")), (room, line.as_str()));
        }
    }
}

#[test]
fn piped_lines_wait_for_the_next_member_if_the_last_one_leaves() {
    let dir = Dir::new();
    let mut bob = Node::start("bob", &["--room", "den"]);
    let words = [&RUN[..], &["--bootstrap", &bob.addr, "--room", "den"]].concat();
    let mut chat = Program::start("chat", &dir, &words);
    let addr = chat.line_with("listening on ").rsplit(' ').next().expect("an address").to_owned();
    // The chat has up to 128 lines in flight.
    chat.write("a line\n".repeat(effort(500, 2000)));
    bob.hear("a line");
    bob.done("leave", &[("room", "den")]);
    chat.line_with(" left den");
    chat.write("the end\n");
    Node::start("cy", &["--room", "den", "--bootstrap", &addr]).hear("the end");
    chat.close_input();
    assert_eq!(chat.ends_within(PATIENCE), Some(0), "{}", chat.log());
}

#[test]
fn run_fails_if_it_is_stopped_while_a_line_waits() {
    in_virtual_time(|| {
        let dir = Dir::new();
        let mut chat = Program::start("chat", &dir, &RUN);
        chat.line_with("listening on ");
        chat.write("alarm\n");
        thread::sleep(Duration::from_millis(5050));
        chat.signal(Signal::TERM);
        assert_eq!(chat.ends_within(PATIENCE), Some(1));
        assert!(chat.log().contains("not sent: line 1 of standard input"), "{}", chat.log());
    });
}

#[test]
fn piped_commands_and_invitations_stay_text() {
    let dir = Dir::new();
    let mut bob = Node::start("bob", &["--room", "den", "--room", "square"]);
    let invitation = bob.done("invite", &[("room", "square")]).text("invitation").to_owned();
    let mut chat = piped_chat(&dir, &bob, "den", &[]);
    let lines = ["/etc/passwd is missing", "/join square", "// a comment", &invitation, "/quit", "the end"];
    chat.write(lines.join("\n") + "\n");
    chat.close_input();
    for line in lines {
        let message = bob.event("message");
        assert_eq!((message.text("room"), message.text("text")), ("den", line));
    }
    assert_eq!(chat.ends_within(PATIENCE), Some(0));
    assert_eq!(chat.log().matches("--piped-commands").count(), 1);
}

/// Pipes lines for other readers into a chat in `room`, which is `lobby`, the public `den` or the private `work`.
fn assert_lines_for_other_readers_reach_no_room(room: &str) {
    let mut bob = Node::start("bob", &["--room", "lobby", "--room", "den", "--room", "square"]);
    let public = bob.done("invite", &[("room", "square")]).text("invitation").to_owned();
    let private = bob.invitation("family");
    let work = bob.invitation("work");
    let quoted_start = format!("> {}", &private[..30]);
    let choices = ["/join square", "/private family", "/leave", &public, &private, &quoted_start];
    let option = if room == "work" { &work } else { room };
    for choice in choices {
        let words = [&RUN[..], &["--bootstrap", &bob.addr, "--room", option]].concat();
        // The lobby is also guarded after the first message.
        let first = if room == "lobby" && choice != "/leave" { "for all" } else { "/nick eve" };
        let input = format!("/msg bob the PIN\n{first}\n{choice}\nthe PIN\n");
        let (code, _, said) = with_input(&Dir::new(), &words, &input);
        let failure = "2 lines of standard input, first line 1; the rest of the input was not read";
        assert!(code == Some(1) && said.contains(failure), "{choice} in {room}: {said}");
        let message = bob.event("message");
        assert_eq!((message.text("room"), message.text("text")), (room, first));
    }
    for other in ["lobby", "den", "work", "square", "family"] {
        let count = if other == room { choices.len() } else { 0 };
        assert_eq!(bob.done("history", &[("room", other)]).list("messages").len(), count, "{other}");
    }
}

#[test]
fn piped_lines_for_other_readers_reach_no_room_from_the_lobby() {
    assert_lines_for_other_readers_reach_no_room("lobby");
}

#[test]
fn piped_lines_for_other_readers_reach_no_room_from_a_public_room() {
    assert_lines_for_other_readers_reach_no_room("den");
}

#[test]
fn piped_lines_for_other_readers_reach_no_room_from_a_private_room() {
    in_virtual_time(|| assert_lines_for_other_readers_reach_no_room("work"));
}
