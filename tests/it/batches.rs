//! Lines that are ready together share an envelope, and each is still a message of its own.

use std::ops::Range;

use warren_sim::in_virtual_time;

use crate::net::{Dir, Ended, Json, LOOPBACK, Node, PATIENCE, Program, finish, object, until};

/// The publisher knows the reader by its name.
fn pair(of_publisher: &[&str], of_reader: &[&str]) -> (Node, Node) {
    let mut ada = Node::called("ada", of_publisher);
    let bob = Node::called("bob", &[&["--bootstrap", &ada.addr], of_reader].concat());
    ada.wait("bob's name", |event| event.has("nick") && event.text("nick") == "bob");
    (ada, bob)
}

/// The exit code, what it has printed, and its errors.
fn published(node: &Node, words: &[&str], input: &str) -> (Option<i32>, Vec<String>, String) {
    let mut publish = Program::start("pub", &node.dir, &[&["pub"], words].concat());
    publish.write(input);
    publish.close_input();
    let printed = std::iter::from_fn(|| publish.next_line()).collect();
    (publish.ends_within(PATIENCE), printed, publish.log())
}

fn read_lines(node: &Node, words: &[&str], count: usize) -> Ended {
    finish(&node.dir, &[&["sub", "--since", "1h", "-n", &count.to_string()], words].concat())
}

/// The messages in the answer to a `history` with these fields.
fn page_of(node: &mut Node, fields: &str) -> Vec<Json> {
    node.program.write(format!("{{\"cmd\":\"history\",{fields}}}\n"));
    node.wait("a page", |event| event.text("cmd") == "history").list("messages")
}

/// The lines that a program gets that asks for each page by the oldest time of the one before.
fn all_pages(node: &mut Node, fields: &str) -> String {
    let (mut read, mut before) = (String::new(), String::new());
    loop {
        let page = page_of(node, &format!("{fields}{before}"));
        let Some(oldest) = page.first() else { return read };
        before = format!(r#","before":{}"#, oldest.number("timeMs"));
        read = page.iter().map(|line| format!("{}\n", line.text("text"))).collect::<String>() + &read;
    }
}

fn envelopes(node: &mut Node) -> usize {
    node.done("status", &[]).list("histories")[0].number("messages") as usize
}

fn lines(numbers: Range<usize>) -> String {
    numbers.map(|number| format!("{number} \"é\"\n")).collect()
}

fn field(lines: &[String], name: &str) -> Vec<String> {
    lines.iter().map(|line| Json::parse(line).text(name).to_owned()).collect()
}

#[test]
fn each_line_of_a_pipe_has_its_own_id_and_place() {
    for (target, options) in [("lobby/x", &[][..]), ("lobby", &["--batch-texts", "lobby"])] {
        let (mut ada, mut bob) = pair(options, &[]);
        let (code, answers, _) = published(&ada, &[target, "--json"], &lines(0..600));
        assert_eq!((code, read_lines(&bob, &[target], 600).stdout), (Some(0), lines(0..600)));
        assert!(envelopes(&mut ada,) < 10, "{target}");
        assert_eq!((ada.stat("sent"), bob.stat("delivered")), (600.0, 600.0));

        let events: Vec<String> =
            read_lines(&bob, &[target, "--json"], 600).stdout.lines().map(String::from).collect();
        let mut ids = field(&events, "messageId");
        assert_eq!(ids, field(&answers, "messageId"));
        ids.sort();
        ids.dedup();
        assert_eq!(ids.len(), 600);

        // Each reader ends within an envelope.
        assert_eq!(read_lines(&bob, &[target], 7).stdout, lines(0..7));
        let cursor = bob.dir.path("cursor");
        for part in [0..5, 5..6, 6..590, 590..600] {
            assert_eq!(read_lines(&bob, &[target, "--cursor", &cursor], part.len()).stdout, lines(part));
        }
        let subject = if options.is_empty() { r#","subject":"x""# } else { "" };
        let latest = page_of(&mut bob, &format!(r#""exact":true{subject}"#));
        assert_eq!(
            latest.iter().map(|line| format!("{}\n", line.text("text"))).collect::<String>(),
            lines(550..600)
        );
    }
}

#[test]
fn texts_of_other_rooms_and_retained_values_have_an_envelope_each() {
    let (mut ada, bob) = pair(&["--batch-texts", "attic"], &[]);
    assert_eq!(published(&ada, &["lobby"], &lines(0..30)).0, Some(0));
    assert_eq!(published(&ada, &["lobby/lamp", "--retain"], &lines(0..5)).0, Some(0));
    assert_eq!((read_lines(&bob, &["lobby"], 30).stdout, envelopes(&mut ada,)), (lines(0..30), 35));
    let last = || finish(&bob.dir, &["sub", "lobby/lamp", "--last", "--timeout", "0"]).stdout;
    until("the last value", || (last() == lines(4..5)).then_some(()));
}

#[test]
fn commands_that_are_written_together_share_envelopes_and_are_answered_one_by_one() {
    let (mut ada, mut bob) = pair(&["--batch-texts", "lobby"], &[]);
    let send = |number: usize| {
        let text = if number == 70 { String::new() } else { number.to_string() };
        let fields = [("cmd", "send"), ("id", &*number.to_string()), ("text", &*text), ("subject", "x")];
        object(&fields[..if number < 100 { 3 } else { 4 }]) + "\n"
    };
    ada.program.write((0..200).map(send).collect::<String>());
    for number in 0..200 {
        let answer = ada.wait("an answer", |event| event.has("cmd") && event.text("cmd") == "send");
        assert_eq!((answer.text("id"), answer.has("error")), (&*number.to_string(), number == 70));
        if number != 70 {
            let event = bob.event(if number < 100 { "message" } else { "data" });
            assert_eq!(
                (event.text("text"), event.text("messageId")),
                (answer.text("id"), answer.text("messageId"))
            );
        }
    }
    assert!(envelopes(&mut ada,) < 20);
}

#[test]
fn a_chat_in_a_pipe_shares_envelopes_and_a_terminal_shows_each_line() {
    in_virtual_time(|| {
        let (mut bob, dirs) = (Node::called("bob", &[]), [Dir::new(), Dir::new()]);
        let words =
            ["run", "--listen", LOOPBACK, "--no-discovery", "--bootstrap", &bob.addr.clone(), "--nick"];
        let mut eve = Program::start("eve", &dirs[0], &[&words[..], &["eve"]].concat());
        bob.until_mesh(1);
        let mut ada = Program::start(
            "ada",
            &dirs[1],
            &[&words[..], &["ada", "--piped-commands", "--batch-texts", "lobby"]].concat(),
        );
        ada.line_with("bob (");
        bob.until_mesh(2);
        ada.write(lines(0..100) + "/me ends\n");
        for line in lines(0..100).lines().chain(["ends"]) {
            assert!(eve.line_with("[lobby]").ends_with(&format!(" {line}")), "{line}");
        }
        assert!(envelopes(&mut bob,) < 10);
    });
}

#[test]
fn nothing_is_sent_behind_a_line_that_is_refused() {
    let (ada, bob) = pair(&[], &[]);
    let invitation = finish(&ada.dir, &["invite", "--private", "den"]).stdout;
    let input = lines(0..3) + "\n" + &invitation + &lines(3..6);
    let (code, _, errors) = published(&ada, &["lobby/x"], &input);
    assert!(code == Some(1) && errors.contains("line 5 "), "{errors}");
    let (code, _, errors) = published(&ada, &["lobby/x", "--keep-going"], &input);
    assert!(code == Some(1) && errors.contains("line 5 "), "{errors}");
    assert_eq!(read_lines(&bob, &["lobby/x"], 9).stdout, lines(0..3) + &lines(0..6));
}

#[test]
fn an_authors_rate_counts_lines() {
    let (ada, mut bob) = pair(&[], &["--author-rate", "1"]);
    assert_eq!(published(&ada, &["lobby/x"], &lines(0..3)).0, Some(0));
    until("the first lines", || (bob.stat("delivered") == 3.0).then_some(()));
    assert_eq!(published(&ada, &["lobby/x"], &lines(3..103)).0, Some(0));
    until("a batch above the burst", || (bob.stat("delivered") == 103.0).then_some(()));
    assert_eq!(published(&ada, &["lobby/x"], &lines(103..105)).0, Some(0));
    until("the refusal", || (bob.stat("ignored") >= 2.0).then_some(()));
    assert_eq!(bob.stat("delivered"), 103.0);
}

#[test]
fn pages_of_the_history_end_behind_a_batch() {
    let (mut ada, _bob) = pair(&["--batch-texts", "lobby"], &[]);
    for part in [0..30, 30..31, 31..70] {
        assert_eq!(published(&ada, &["lobby"], &lines(part)).0, Some(0));
    }
    for limit in [1, 7, 39, 50, 1000] {
        assert_eq!(all_pages(&mut ada, &format!(r#""limit":{limit}"#)), lines(0..70), "{limit}");
    }
    assert!(page_of(&mut ada, r#""limit":0"#).is_empty());
    assert_eq!(finish(&ada.dir, &["ctl", "history", "--count", "3"]).stdout.lines().count(), 3);
}

#[cfg(feature = "history")]
#[test]
fn large_values_do_not_end_the_pages_of_a_program_that_does_not_know_them() {
    let (mut ada, _bob) = pair(&[], &[]);
    let large = ada.dir.file("large", [7; 20_000], 0o600);
    for part in [0..3, 3..4] {
        assert_eq!(published(&ada, &["lobby/x"], &lines(part)).0, Some(0));
        assert_eq!(published(&ada, &["lobby/x", "--file", &large], "").0, Some(0));
    }
    assert_eq!(all_pages(&mut ada, r#""subject":"x","limit":1"#), lines(0..4));
}
