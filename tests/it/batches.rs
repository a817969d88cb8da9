//! Lines that are ready together share an envelope, and each is still a message of its own.

use std::{ops::Range, sync::Arc};

use crate::net::{Dir, Ended, Json, LOOPBACK, Node, PATIENCE, Program, finish, object, until};

/// A node in the lobby, whose clients find it by their shared directory.
struct Home {
    dir: Arc<Dir>,
    node: Node,
}

impl Home {
    fn new(name: &str, options: &[&str]) -> Self {
        let dir = Arc::new(Dir::new());
        let words = [&["run", "--listen", LOOPBACK, "--no-discovery", "--nick", name], options].concat();
        Home { node: Node::start_in(dir.clone(), name, &words), dir }
    }

    /// The publisher knows the reader by its name, and so that it is no older node.
    fn pair(of_publisher: &[&str], of_reader: &[&str]) -> (Self, Self) {
        let mut ada = Home::new("ada", of_publisher);
        let bob = Home::new("bob", &[&["--bootstrap", &ada.node.addr], of_reader].concat());
        ada.node.wait("bob's name", |event| event.has("nick") && event.text("nick") == "bob");
        (ada, bob)
    }

    /// The exit code, what it has printed, and its errors.
    fn publish(&self, words: &[&str], input: &str) -> (Option<i32>, Vec<String>, String) {
        let mut publish = Program::start("pub", &self.dir, &[&["pub"], words].concat());
        publish.write(input);
        publish.close_input();
        let printed = std::iter::from_fn(|| publish.next_line()).collect();
        (publish.ends_within(PATIENCE), printed, publish.log())
    }

    fn read(&self, words: &[&str], count: usize) -> Ended {
        finish(&self.dir, &[&["sub", "--since", "1h", "-n", &count.to_string()], words].concat())
    }

    /// The messages in the answer to a `history` with these fields.
    fn page(&mut self, fields: &str) -> Vec<Json> {
        self.node.program.write(format!("{{\"cmd\":\"history\",{fields}}}\n"));
        self.node.wait("a page", |event| event.text("cmd") == "history").list("messages")
    }

    /// The lines that a program of 0.2 gets, which asks for each page by the oldest time of the one before.
    fn all_pages(&mut self, fields: &str) -> String {
        let (mut read, mut before) = (String::new(), String::new());
        loop {
            let page = self.page(&format!("{fields}{before}"));
            let Some(oldest) = page.first() else { return read };
            before = format!(r#","before":{}"#, oldest.number("timeMs"));
            read = page.iter().map(|line| format!("{}\n", line.text("text"))).collect::<String>() + &read;
        }
    }

    fn envelopes(&mut self) -> usize {
        self.node.done("status", &[]).list("histories")[0].number("messages") as usize
    }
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
        let (mut ada, mut bob) = Home::pair(options, &[]);
        let (code, answers, _) = ada.publish(&[target, "--json"], &lines(0..600));
        assert_eq!((code, bob.read(&[target], 600).stdout), (Some(0), lines(0..600)));
        assert!(ada.envelopes() < 10, "{target}");
        assert_eq!((ada.node.stat("sent"), bob.node.stat("delivered")), (600.0, 600.0));

        let events: Vec<String> =
            bob.read(&[target, "--json"], 600).stdout.lines().map(String::from).collect();
        let mut ids = field(&events, "messageId");
        assert_eq!(ids, field(&answers, "messageId"));
        ids.sort();
        ids.dedup();
        assert_eq!(ids.len(), 600);

        // Each reader ends within an envelope.
        assert_eq!(bob.read(&[target], 7).stdout, lines(0..7));
        let cursor = bob.dir.path("cursor");
        for part in [0..5, 5..6, 6..590, 590..600] {
            assert_eq!(bob.read(&[target, "--cursor", &cursor], part.len()).stdout, lines(part));
        }
        let subject = if options.is_empty() { r#","subject":"x""# } else { "" };
        let latest = bob.page(&format!(r#""exact":true{subject}"#));
        assert_eq!(
            latest.iter().map(|line| format!("{}\n", line.text("text"))).collect::<String>(),
            lines(550..600)
        );
    }
}

#[test]
fn texts_of_other_rooms_and_retained_values_have_an_envelope_each() {
    let (mut ada, bob) = Home::pair(&["--batch-texts", "attic"], &[]);
    assert_eq!(ada.publish(&["lobby"], &lines(0..30)).0, Some(0));
    assert_eq!(ada.publish(&["lobby/lamp", "--retain"], &lines(0..5)).0, Some(0));
    assert_eq!((bob.read(&["lobby"], 30).stdout, ada.envelopes()), (lines(0..30), 35));
    let last = || finish(&bob.dir, &["sub", "lobby/lamp", "--last", "--timeout", "0"]).stdout;
    until("the last value", || (last() == lines(4..5)).then_some(()));
}

#[test]
fn commands_that_are_written_together_share_envelopes_and_are_answered_one_by_one() {
    let (mut ada, mut bob) = Home::pair(&["--batch-texts", "lobby"], &[]);
    let send = |number: usize| {
        let text = if number == 70 { String::new() } else { number.to_string() };
        let fields = [("cmd", "send"), ("id", &*number.to_string()), ("text", &*text), ("subject", "x")];
        object(&fields[..if number < 100 { 3 } else { 4 }]) + "\n"
    };
    ada.node.program.write((0..200).map(send).collect::<String>());
    for number in 0..200 {
        let answer = ada.node.wait("an answer", |event| event.has("cmd") && event.text("cmd") == "send");
        assert_eq!((answer.text("id"), answer.has("error")), (&*number.to_string(), number == 70));
        if number != 70 {
            let event = bob.node.event(if number < 100 { "message" } else { "data" });
            assert_eq!(
                (event.text("text"), event.text("messageId")),
                (answer.text("id"), answer.text("messageId"))
            );
        }
    }
    assert!(ada.envelopes() < 20);
}

#[test]
fn a_chat_in_a_pipe_shares_envelopes_and_a_terminal_shows_each_line() {
    let (mut bob, dirs) = (Home::new("bob", &[]), [Dir::new(), Dir::new()]);
    let words =
        ["run", "--listen", LOOPBACK, "--no-discovery", "--bootstrap", &bob.node.addr.clone(), "--nick"];
    let mut eve = Program::start("eve", &dirs[0], &[&words[..], &["eve"]].concat());
    bob.node.until_mesh(1);
    let mut ada = Program::start("ada", &dirs[1], &[&words[..], &["ada", "--batch-texts", "lobby"]].concat());
    ada.line_with("bob (");
    bob.node.until_mesh(2);
    ada.write(lines(0..100) + "/me ends\n");
    for line in lines(0..100).lines().chain(["ends"]) {
        assert!(eve.line_with("[lobby]").ends_with(&format!(" {line}")), "{line}");
    }
    assert!(bob.envelopes() < 10);
}

#[test]
fn nothing_is_sent_behind_a_line_that_is_refused() {
    let (ada, bob) = Home::pair(&[], &[]);
    let invitation = finish(&ada.dir, &["invite", "--private", "den"]).stdout;
    let input = lines(0..3) + "\n" + &invitation + &lines(3..6);
    let (code, _, errors) = ada.publish(&["lobby/x"], &input);
    assert!(code == Some(1) && errors.contains("line 5 "), "{errors}");
    let (code, _, errors) = ada.publish(&["lobby/x", "--keep-going"], &input);
    assert!(code == Some(1) && errors.contains("line 5 "), "{errors}");
    assert_eq!(bob.read(&["lobby/x"], 9).stdout, lines(0..3) + &lines(0..6));
}

#[test]
fn an_authors_rate_counts_lines() {
    let (ada, mut bob) = Home::pair(&[], &["--author-rate", "1"]);
    assert_eq!(ada.publish(&["lobby/x"], &lines(0..3)).0, Some(0));
    until("the first lines", || (bob.node.stat("delivered") == 3.0).then_some(()));
    assert_eq!(ada.publish(&["lobby/x"], &lines(3..103)).0, Some(0));
    until("a batch above the burst", || (bob.node.stat("delivered") == 103.0).then_some(()));
    assert_eq!(ada.publish(&["lobby/x"], &lines(103..105)).0, Some(0));
    until("the refusal", || (bob.node.stat("ignored") >= 2.0).then_some(()));
    assert_eq!(bob.node.stat("delivered"), 103.0);
}

#[test]
fn pages_of_the_history_end_behind_a_batch() {
    let (mut ada, _bob) = Home::pair(&["--batch-texts", "lobby"], &[]);
    for part in [0..30, 30..31, 31..70] {
        assert_eq!(ada.publish(&["lobby"], &lines(part)).0, Some(0));
    }
    for limit in [1, 7, 39, 50, 1000] {
        assert_eq!(ada.all_pages(&format!(r#""limit":{limit}"#)), lines(0..70), "{limit}");
    }
    assert!(ada.page(r#""limit":0"#).is_empty());
    assert_eq!(finish(&ada.dir, &["ctl", "history", "--count", "3"]).stdout.lines().count(), 3);
}

#[cfg(feature = "history")]
#[test]
fn large_values_do_not_end_the_pages_of_a_program_that_does_not_know_them() {
    let (mut ada, _bob) = Home::pair(&[], &[]);
    let large = ada.dir.file("large", [7; 20_000], 0o600);
    for part in [0..3, 3..4] {
        assert_eq!(ada.publish(&["lobby/x"], &lines(part)).0, Some(0));
        assert_eq!(ada.publish(&["lobby/x", "--file", &large], "").0, Some(0));
    }
    assert_eq!(ada.all_pages(r#""subject":"x","limit":1"#), lines(0..4));
}
