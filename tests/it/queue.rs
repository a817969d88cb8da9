//! Store and forward: `pub --queue`, and `queue` in JSON.

use std::{fs::File, sync::Arc};

use warren_sim::in_virtual_time;

use crate::{
    faults::fault,
    net::{Dir, Ended, Json, Node, finish, warren},
};

fn with_disk(options: &[&str]) -> Node {
    let dir = Arc::new(Dir::new());
    Node::at_home(&dir, "ada", &[&["--history", &dir.path("history"), "--keep", "forever"], options].concat())
}

fn read(node: &Node, what: &str, count: usize) -> String {
    finish(&node.dir, &["sub", what, "--since", "1h", "-n", &count.to_string()]).stdout
}

fn assert_refused(ended: &Ended, why: &str) {
    let is_told = ended.stderr.contains("nothing was queued") && ended.stderr.contains(why);
    assert!(ended.code == Some(1) && is_told, "{ended:?}");
}

fn ask(node: &mut Node, fields: &str) -> Json {
    node.program.write(format!("{{\"id\":\"raw\",{fields}}}\n"));
    node.wait(fields, |event| event.text("id") == "raw")
}

#[test]
fn a_member_that_comes_later_gets_texts_data_and_large_values() {
    // With its input, the node itself would be a receiver.
    let (ada, large) = (with_disk(&["--no-stdin"]), "large".repeat(8000));
    let invitation = finish(&ada.dir, &["invite", "--private", "den"]).stdout;
    let file = ada.dir.file("large", &large, 0o600);
    let alone = finish(&ada.dir, &["pub", "lobby", "--wait", "0", "lost"]);
    assert!(alone.code == Some(1) && alone.stderr.contains("--queue"), "{alone:?}");
    let rooms = [("lobby", "lobby/a"), ("den", "den/a")];
    for (room, subject) in rooms {
        for words in [&[room, "hello"][..], &[subject, "21.5"], &[subject, "--file", &file]] {
            let ended = finish(&ada.dir, &[&["pub", "--queue"], words].concat());
            assert_eq!((ended.code, ended.stderr.as_str()), (Some(0), ""));
        }
    }
    let mut bob = Node::beside(&ada, "bob", &["--room", "lobby", "--room", invitation.trim()]);
    bob.event("room_opened");
    for (room, subject) in rooms {
        assert_eq!(read(&bob, room, 1), "hello\n");
        assert!(read(&bob, subject, 2) == format!("21.5\n{large}\n"));
    }
}

#[test]
fn a_node_without_a_disk_queues_in_memory_and_pub_says_so() {
    let ada = Node::start("ada", &["--no-stdin"]);
    let ended = finish(&ada.dir, &["pub", "--queue", "lobby", "hello"]);
    assert!(ended.code == Some(0) && ended.stderr.contains("in memory only"), "{ended:?}");
    Node::beside(&ada, "bob", &[]).hear("hello");
}

#[test]
fn nothing_is_queued_where_it_would_be_lost_at_once() {
    let words = ["pub", "--queue", "lobby", "hello"];
    assert_refused(&finish(&Dir::new(), &words), "temporary node");
    for (options, why) in [
        (&["--plain"][..], "--plain"),
        (&["--keep-bytes", "0M"], "--keep-bytes"),
        (&["--room", "den"], "join it"),
    ] {
        let mut ada = Node::start("ada", options);
        assert_refused(&finish(&ada.dir, &words), why);
        assert!(ada.done("visit", &[("room", "lobby")]).text("noQueue").contains(why));
        let answer = ask(&mut ada, r#""cmd":"send","room":"lobby","text":"a","queue":true"#);
        assert_eq!(answer.text("error"), "no_queue");
    }
}

#[test]
fn lines_in_flight_never_overtake_a_refused_one() {
    let mut ada = with_disk(&[]);
    let numbers = |from: usize, to: usize| (from..to).map(|n| n.to_string() + "\n").collect::<String>();
    // A public room refuses an invitation.
    let input = numbers(0, 1500) + &ada.invitation("den") + "\nand so on\n" + &numbers(1500, 5000);
    let input = ada.dir.file("input", input, 0o600);
    let stopped = numbers(0, 1500);
    let whole = numbers(0, 1500) + "and so on\n" + &numbers(1500, 5000);
    for (words, sent) in [(&["lobby/a", "--keep-going"][..], whole), (&["lobby/b"], stopped)] {
        let (mut command, before) = (warren(&ada.dir), ada.stat("sent"));
        command.args(["pub", "--queue", "--json"]).args(words).stdin(File::open(&input).expect("it opens"));
        let (output, count) = (command.output().expect("it runs"), sent.lines().count());
        assert_eq!(output.status.code(), Some(1));
        assert_eq!(String::from_utf8_lossy(&output.stdout).matches(r#""event":"ok""#).count(), count);
        assert_eq!(ada.stat("sent") - before, count as f64);
        assert!(read(&ada, words[0], count) == sent, "{words:?}");
    }
}

#[test]
fn chained_lines_follow_only_a_command_that_sent_all() {
    let mut ada = Node::start("ada", &[]);
    for (text, is_chained, sent) in [
        ("a", false, 1),
        ("b", true, 1),
        (r"c\n\nd", true, 1),
        ("e", true, 0),
        ("f", true, 0),
        ("d", false, 1),
    ] {
        let fields = format!(r#""cmd":"send_lines","queue":true,"chained":{is_chained},"text":"{text}""#);
        assert_eq!(ask(&mut ada, &fields).text("messageIds").split_terminator(' ').count(), sent, "{text}");
    }
}

#[test]
fn a_brief_answer_counts_the_lines_before_a_refusal() {
    let mut ada = Node::start("ada", &[]);
    for (text, event, sent) in [(r"a\nb\nc", "ok", 3.0), (r"d\ne\n\nf", "error", 2.0)] {
        let answer =
            ask(&mut ada, &format!(r#""cmd":"send_lines","queue":true,"brief":true,"text":"{text}""#));
        assert_eq!((answer.text("event"), answer.number("sent")), (event, sent));
        assert!(!answer.has("messageIds"));
    }
}

#[test]
fn pub_fails_if_it_evicts_its_own_input_but_not_for_older_lines() {
    let disk = |sync| with_disk(&["--no-stdin", "--keep-disk", "1M", "--sync", sync]);
    for (ada, size, option) in [
        (disk("always"), 3000, "--keep-disk"),
        (disk("lazy"), 3000, "--keep-disk"),
        (disk("always"), 100_000, "--keep-disk"),
        (Node::start("ada", &["--no-stdin", "--keep-bytes", "1M"]), 3000, "--keep-bytes"),
    ] {
        for (bytes, code) in [(1_500_000, 4), (200_000, 0)] {
            let input: String =
                (0..bytes / size).map(|n| format!("{code} {n} {}\n", "x".repeat(size))).collect();
            let input = File::open(ada.dir.file("input", input, 0o600)).expect("it opens");
            let output =
                warren(&ada.dir).args(["pub", "--queue", "lobby/a"]).stdin(input).output().expect("it runs");
            let said = String::from_utf8_lossy(&output.stderr);
            assert_eq!(
                (output.status.code(), said.contains(option)),
                (Some(code), code == 4),
                "{size}: {said}"
            );
        }
    }
}

#[test]
fn leave_counts_the_only_copies_that_it_keeps_or_deletes() {
    let mut ada = with_disk(&[]);
    ask(&mut ada, r#""cmd":"send_lines","queue":true,"text":"a\nb""#);
    ask(&mut ada, r#""cmd":"send","outbox":true,"text":"c""#);
    let left = finish(&ada.dir, &["leave", "lobby"]);
    assert_eq!(left.stdout, "left lobby, and kept 3 messages that no other member has\n");
    let left = finish(&ada.dir, &["leave", "--delete", "lobby"]);
    assert_eq!(
        (left.code, &*left.stdout),
        (Some(0), "left lobby, and deleted 3 messages that no other member has\n")
    );
}

#[test]
fn a_fault_tells_of_queued_values_that_are_evicted() {
    in_virtual_time(|| {
        let mut ada = with_disk(&["--keep-disk", "1M"]);
        for byte in 0..3 {
            let file = ada.dir.file("photo", vec![byte; 400_000], 0o600);
            assert_eq!(finish(&ada.dir, &["pub", "--queue", "lobby/a", "--file", &file]).code, Some(0));
        }
        assert!(fault(&mut ada, "over_budget", "large values of lobby").contains("--keep-disk"));
    });
}
