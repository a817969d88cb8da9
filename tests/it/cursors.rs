//! Readers that follow a room get each line once and in order, or are told; and `warren pub` tells what did not arrive.

use std::{
    fs,
    io::{BufRead, BufReader, Write},
    ops::Range,
    os::unix::net::{UnixListener, UnixStream},
    thread,
};

use rustix::process::Signal;
use warren::internal::limits;
use warren_base::testing::effort;
use warren_sim::in_virtual_time;

use crate::net::{Dir, Ended, Json, Node, PATIENCE, Program, finish, until};

/// Characters of lines of which 2,000 fill every pipe and queue between a node and its reader.
const WIDE: usize = 500;

/// Characters of lines of which 400 do the same, for less processor time. A pipe still takes such a line whole.
const WIDER: usize = 4000;

fn publish(node: &Node, numbers: Range<usize>, width: usize) {
    let mut publish = Program::start("pub", &node.dir, &["pub", "lobby"]);
    publish.write(lines(numbers, width));
    publish.close_input();
    assert_eq!(publish.ends_within(PATIENCE), Some(0));
}

fn start_sub(node: &Node, options: &[&str]) -> Program {
    Program::start("sub", &node.dir, &[&["sub", "lobby"], options].concat())
}

fn read_lobby(node: &Node, options: &[&str]) -> Ended {
    finish(&node.dir, &[&["sub", "lobby"], options].concat())
}

/// The path of a cursor file that begins now.
fn new_cursor(node: &Node) -> String {
    let path = node.dir.path("cursor");
    assert_eq!(read_lobby(node, &["--cursor", &path, "--timeout", "0"]).code, Some(0));
    path
}

fn lines(numbers: Range<usize>, width: usize) -> String {
    numbers.map(|number| format!("{number:0width$}\n")).collect()
}

fn numbers(text: &str) -> Vec<usize> {
    text.lines().map(|line| line.parse().expect("a number")).collect()
}

/// Reads up to `most` lines.
fn take(sub: &mut Program, most: usize) -> Vec<usize> {
    std::iter::from_fn(|| sub.next_line()).take(most).map(|line| line.parse().expect("a number")).collect()
}

#[track_caller]
fn assert_run(found: &[usize], expected: Range<usize>) {
    let wrong = found.iter().zip(expected.clone()).find(|(found, expected)| *found != expected);
    assert_eq!((wrong, found.len()), (None, expected.len()));
}

#[test]
fn since_has_no_most_lines() {
    let count = effort(limits::HISTORY_SHOWN_MOST + 10, 2000);
    let ada = Node::called("ada", &[]);
    publish(&ada, 0..count, 1);
    let words = ["sub", "lobby", "--since", "1h", "-n", &count.to_string()];
    assert_run(&numbers(&finish(&ada.dir, &words).stdout), 0..count);
    let own = finish(&Dir::new(), &[&words[..], &["--bootstrap", &ada.addr]].concat());
    assert_run(&numbers(&own.stdout), 0..count);
}

#[test]
fn a_cursor_resumes_among_the_retained_messages() {
    for has_node in [true, false] {
        let ada = Node::called("ada", &[]);
        let retain = |subject: usize, text: &str| {
            let subject = format!("lobby/value/{subject}");
            assert_eq!(finish(&ada.dir, &["pub", &subject, "--retain", text]).code, Some(0));
        };
        for number in 0..5 {
            retain(number, &number.to_string());
        }
        // A temporary node gets the retained messages only after the reader has begun.
        let elsewhere = Dir::new();
        let dir = if has_node { &ada.dir } else { &elsewhere };
        let cursor = dir.path("cursor");
        let read = |count: &str| {
            let words = ["sub", "lobby/value/#", "--last", "--cursor", &cursor, "-n", count];
            let bootstrap = if has_node { vec![] } else { vec!["--bootstrap", &ada.addr] };
            numbers(&finish(dir, &[&words[..], &bootstrap].concat()).stdout)
        };
        let mut values = [read("2"), read("2"), read("1")].concat();
        values.sort_unstable();
        assert_run(&values, 0..5);
        for number in [5, 6] {
            retain(0, &number.to_string());
            assert_eq!(read("1"), [number]);
        }
    }
}

#[test]
fn with_late_the_lines_of_a_gap_come_once_from_a_member_that_has_them() {
    let mut ada = Node::called("ada", &["--keep-bytes", "256K"]);
    let (bob, cursor) = (ada.joined_by(Node::called, "bob", &[]), new_cursor(&ada));
    publish(&ada, 0..100, 8000);
    assert_eq!(read_lobby(&bob, &["--since", "1h", "-n", "100"]).code, Some(0));
    let read = |node, count: usize| {
        numbers(&read_lobby(node, &["--cursor", &cursor, "--late", "-n", &count.to_string()]).stdout)
    };
    let first = read(&ada, 1)[0];
    assert!(first > 3, "the small history has dropped the first lines");
    assert_run(&read(&bob, 3), 0..3);
    assert_eq!(read(&bob, 96), Vec::from_iter((3..100).filter(|number| *number != first)));
}

#[test]
fn a_newcomer_reads_in_order() {
    let mut ada = Node::called("ada", &[]);
    let bob = ada.joined_by(Node::called, "bob", &[]);
    publish(&ada, 0..400, 1);
    let mut eve = Node::beside(&ada, "eve", &["--bootstrap", &bob.addr]);
    let read: Vec<usize> = (0..400).flat_map(|_| numbers(eve.event("message").text("text"))).collect();
    assert_run(&read, 0..400);
}

#[test]
fn a_slow_reader_loses_nothing() {
    let (count, width) = effort((400, WIDER), (2000, WIDE));
    let mut ada = Node::called("ada", &[]);
    let bob = ada.joined_by(Node::called, "bob", &[]);
    let mut sub = start_sub(&bob, &["--since", "1h", "-n", &count.to_string()]);
    publish(&ada, 0..1, width);
    assert_eq!(take(&mut sub, 1), [0]);
    sub.pause(true);
    publish(&ada, 1..count, width);
    sub.pause(false);
    assert_run(&take(&mut sub, count), 1..count);
    assert_eq!((sub.ends_within(PATIENCE), sub.log().as_str()), (Some(0), ""));
}

#[test]
fn a_reader_goes_on_where_it_ended() {
    let (count, width) = effort((400, WIDER), (3000, WIDE));
    let ada = Node::called("ada", &[]);
    publish(&ada, 9000..9001, 1);
    let cursor = new_cursor(&ada);
    publish(&ada, 0..count, width);
    let mut read = numbers(&read_lobby(&ada, &["--cursor", &cursor, "--since", "1h", "-n", "7"]).stdout);
    for signal in [Signal::TERM, Signal::INT, Signal::HUP, Signal::KILL] {
        let mut sub = start_sub(&ada, &["--cursor", &cursor]);
        let first = take(&mut sub, 1);
        // The signal has to end it even if nobody reads.
        sub.pause(true);
        let second = read_lobby(&ada, &["--cursor", &cursor]);
        assert!(second.code == Some(1) && second.stderr.contains("another 'warren sub'"), "{second:?}");
        sub.signal(signal);
        assert_eq!(sub.ends_within(PATIENCE), (signal != Signal::KILL).then_some(0));
        sub.pause(false);
        read.extend(first.into_iter().chain(take(&mut sub, count)));
    }
    publish(&ada, count..count + 1, 1);
    let mut sub = start_sub(&ada, &["--cursor", &cursor]);
    let next = take(&mut sub, 1)[0];
    // What `kill -9` may cost.
    read.pop_if(|last| *last == next);
    read.push(next);
    read.extend(take(&mut sub, count - next));
    assert_run(&read, 0..count + 1);
}

#[test]
fn lines_that_are_not_wanted_move_the_cursor() {
    let ada = Node::called("ada", &[]);
    let cursor = new_cursor(&ada);
    publish(&ada, 0..3, 1);
    finish(&ada.dir, &["pub", "lobby/door", "open"]);
    publish(&ada, 3..4, 1);
    assert_eq!(finish(&ada.dir, &["sub", "lobby/#", "--cursor", &cursor, "-n", "1"]).stdout, "open\n");
    assert_eq!(read_lobby(&ada, &["--cursor", &cursor, "-n", "1"]).stdout, "3\n");
    let before = fs::read(&cursor).expect("there");
    let other = finish(&ada.dir, &["sub", "attic", "--cursor", &cursor]);
    assert!(other.code == Some(1) && other.stderr.contains("'warren cursor 1 lobby'"), "{other:?}");
    assert_eq!(fs::read(&cursor).expect("there"), before);
}

#[test]
fn a_link_to_a_cursor_moves_that_cursor() {
    let ada = Node::called("ada", &[]);
    let (cursor, link) = (new_cursor(&ada), ada.dir.path("link"));
    std::os::unix::fs::symlink(&cursor, &link).expect("a link");
    publish(&ada, 0..3, 1);
    let read = [&link, &cursor, &link].map(|path| read_lobby(&ada, &["--cursor", path, "-n", "1"]).stdout);
    assert_eq!(read, ["0\n", "1\n", "2\n"]);
}

#[test]
fn a_cursor_outlasts_its_node() {
    in_virtual_time(|| {
        let mut ada = Node::called("ada", &[]);
        let mut node = ada.joined_by(Node::called, "bob", &[]);
        let dir = node.dir.clone();
        let cursor = dir.path("cursor");
        let mut sub = Program::start("sub", &dir, &["sub", "lobby", "--since", "1h", "--cursor", &cursor]);
        publish(&ada, 0..100, 1);
        assert_run(&take(&mut sub, 100), 0..100);
        node.program.signal(Signal::KILL);
        node.program.ends_within(PATIENCE);
        assert_eq!(sub.ends_within(PATIENCE), Some(3));
        ada.event_of("peer_disconnected", &node.peer);
        publish(&ada, 100..200, 1);
        let bob = Node::at_home(&dir, "bob", &["--nick", "bob", "--bootstrap", &ada.addr]);
        let mut sub = start_sub(&bob, &["--cursor", &cursor]);
        publish(&ada, 200..300, 1);
        assert_run(&take(&mut sub, 200), 100..300);
    });
}

#[test]
fn gaps_add_up_to_what_is_missing() {
    // The histories hold about 100 lines.
    let count = effort(300, 1000);
    let mut ada = Node::called("ada", &["--keep-bytes", "64K"]);
    let bob = ada.joined_by(Node::called, "bob", &["--keep-bytes", "64K"]);
    let (cursor, copy) = (new_cursor(&bob), bob.dir.path("copy"));
    fs::copy(&cursor, &copy).expect("copies");
    publish(&ada, 0..count, WIDE);
    // A reader that starts before the last lines are there gets more than the history ever holds at once.
    let last = format!("{:0WIDE$}", count - 1);
    until("the last line", || finish(&bob.dir, &["ctl", "history"]).stdout.contains(&last).then_some(()));
    let mut sub = start_sub(&bob, &["--cursor", &cursor, "--json"]);
    let (mut next, mut missing) = (0, 0);
    while next < count {
        let event = Json::parse(&sub.next_line().expect("a line"));
        assert_eq!(event.text("peerId"), ada.peer);
        if event.text("event") == "gap" {
            missing += event.number("count") as usize;
            next += event.number("count") as usize;
        } else {
            assert_eq!(numbers(event.text("text")), [next]);
            next += 1;
        }
    }
    assert!(next == count && (count - 200..count).contains(&missing), "{missing} of {next}");
    let status = Json::parse(&finish(&bob.dir, &["ctl", "status", "--json"]).stdout);
    let reach = &status.list("histories")[0];
    assert_eq!((status.number("keepBytes"), reach.number("messages")), (65_536.0, (count - missing) as f64));
    assert!(reach.number("wholeSinceMs") <= reach.number("oldestMs"), "{reach:?}");
    let status = finish(&bob.dir, &["ctl", "status"]).stdout;
    assert!(status.contains(" of 65536 bytes") && status.contains(" did not fit"), "{status}");
    let plain = read_lobby(&bob, &["--cursor", &copy, "-n", "1"]);
    assert_eq!(numbers(&plain.stdout), [missing]);
    assert!(plain.stderr.contains(&format!("[lobby] {missing} messages from ada")), "{plain:?}");
}

#[test]
fn a_program_follows_and_resumes() {
    let (mut ada, mut bob) = crate::net::pair();
    ada.say("0");
    bob.hear("0");
    bob.program.write("{\"cmd\":\"follow\",\"since\":0}\n");
    let answer = bob.wait("the answer", |event| event.has("cursor") || event.has("position"));
    assert_eq!((answer.text("cmd"), answer.text("room")), ("follow", "lobby"), "it precedes the events");
    let first = bob.hear("0");
    assert!(first.has("position"), "{first:?}");
    ada.say("1");
    assert!(bob.hear("1").has("position"));
    ada.done("confirm", &[]);

    // A cursor means the same at every member.
    let mut eve = Node::beside(&ada, "eve", &["--live"]);
    eve.done("follow", &[("cursor", &format!("{} {}", answer.text("cursor"), first.text("position")))]);
    assert_eq!(eve.wait("a line", |event| event.has("position")).text("text"), "1");
    assert_eq!(eve.ask("follow", &[("cursor", "7 milk")]).text("error"), "bad_value");
    assert_eq!(eve.ask("follow", &[("room", "attic")]).text("error"), "not_in_room");
}

#[test]
fn a_repeated_follow_continues_exactly_at_its_cursor() {
    let (count, width) = effort((400, WIDER), (2000, WIDE));
    let ada = Node::called("ada", &[]);
    let socket = UnixStream::connect(ada.dir.path("state/warren/control")).expect("connects");
    socket.set_read_timeout(Some(PATIENCE)).expect("sets the timeout");
    let mut events = BufReader::new(&socket).lines().map(|line| Json::parse(&line.expect("a line")));
    let follow = |start: &str, events: &mut dyn Iterator<Item = Json>| {
        writeln!(&socket, r#"{{"cmd":"follow",{start}}}"#).expect("writes");
        let mut answers = events.filter(|event| event.has("cursor"));
        answers.next().expect("the answer").text("cursor").to_owned()
    };
    let mut cursor = follow(r#""since":0"#, &mut events);
    // Most of these lines still wait in the node when the reader asks again.
    publish(&ada, 0..count, width);
    let mut found = Vec::new();
    while found.len() < count {
        let event = events.find(|event| event.has("position")).expect("a line");
        found.extend(numbers(event.text("text")));
        cursor = format!("{cursor} {}", event.text("position"));
        if found.len() % (count / 5) == 0 {
            cursor = follow(&format!(r#""cursor":"{cursor}""#), &mut events);
        }
    }
    assert_run(&found, 0..count);
}

/// A control socket for one client after the other. It answers `refused` with an error, and all else with `ok`.
fn stand_in(dir: &Dir, refused: &'static str, code: &'static str) -> String {
    let path = dir.path("stand-in");
    let listener = UnixListener::bind(&path).expect("binds");
    let serve = move |mut stream: &UnixStream| {
        for line in BufReader::new(stream).lines() {
            let command = Json::parse(&line?);
            let id = command.number("id");
            match command.text("cmd") {
                cmd if cmd == refused => {
                    let lines = command.number("lines");
                    writeln!(
                        stream,
                        r#"{{"event":"error","id":{id},"error":"{code}","message":"of {lines}"}}"#
                    )?
                }
                _ => writeln!(stream, r#"{{"event":"ok","id":{id},"version":"1.0.0"}}"#)?,
            }
        }
        std::io::Result::Ok(())
    };
    // A client may end before it has read all.
    thread::spawn(move || listener.incoming().flatten().for_each(|stream| _ = serve(&stream)));
    path
}

#[test]
fn what_did_not_arrive_has_its_own_exit_code() {
    let dir = Dir::new();
    let control = stand_in(&dir, "confirm", "undelivered");
    let mut publish = Program::start("pub", &dir, &["pub", "--control", &control, "den"]);
    publish.write("a\n\nb\n");
    publish.close_input();
    assert_eq!((publish.ends_within(PATIENCE), publish.log().as_str()), (Some(4), "warren: of 2\n"));
    let json = finish(&dir, &["pub", "--control", &control, "--json", "den", "a"]);
    assert!(json.code == Some(4) && json.stdout.contains("undelivered"), "{json:?}");
}

#[test]
fn a_publisher_is_told_of_a_member_that_stands_still_and_that_catches_up() {
    in_virtual_time(|| {
        // More than the queue and the window for bob (512 KiB) and one exchange of histories (1 MiB) carry.
        let count = effort(170, 300);
        let mut ada = Node::called("ada", &[]);
        let (bob, _eve) = (ada.joined_by(Node::called, "bob", &[]), ada.joined_by(Node::called, "eve", &[]));
        let cursor = new_cursor(&bob);
        bob.program.signal(Signal::STOP);
        let mut publish = Program::start("pub", &ada.dir, &["pub", "lobby"]);
        publish.write(lines(0..count, 10_000));
        publish.close_input();
        let code = publish.ends_within(2 * PATIENCE);
        bob.program.signal(Signal::CONT);
        assert!(code == Some(4) && publish.log().contains(&bob.peer), "{code:?}: {}", publish.log());
        assert_run(&take(&mut start_sub(&bob, &["--cursor", &cursor]), count), 0..count);
    });
}

#[test]
fn a_signal_lets_the_own_node_say_goodbye() {
    let mut ada = Node::called("ada", &[]);
    let (dir, cursor) = (Dir::new(), ada.dir.path("cursor"));
    for (number, signal) in [Signal::TERM, Signal::HUP].into_iter().enumerate() {
        let words = ["sub", "lobby", "--bootstrap", &ada.addr, "--cursor", &cursor];
        let mut sub = Program::start("sub", &dir, &words);
        // Another test's node may reach the lobby through a port that it remembers.
        let peer = ada.event("peer_connected").text("peerId").to_owned();
        ada.event_of("member_joined", &peer);
        until("the cursor", || fs::read(&cursor).ok().filter(|bytes| !bytes.is_empty()));
        publish(&ada, number..number + 1, 1);
        assert_eq!(take(&mut sub, 1), [number]);
        sub.signal(signal);
        assert_eq!(sub.ends_within(PATIENCE), Some(0));
        ada.event_of("member_left", &peer);
    }
}
