//! Search and export.

use std::{fs, os::unix::fs::MetadataExt, sync::Arc};

use warren_base::testing::effort;

use crate::net::{Dir, Ended, Json, LOOPBACK, Node, Program, finish, object};

/// For commands with numbers and flags.
fn ask(node: &mut Node, cmd: &str, fields: &str) -> Json {
    node.program.write(format!("{{\"cmd\":\"{cmd}\",\"id\":\"it\",{fields}}}\n"));
    node.wait(cmd, |event| event.text("id") == "it")
}

fn texts(messages: &[Json]) -> Vec<String> {
    messages.iter().map(|message| message.text("text").to_owned()).collect()
}

fn found(node: &mut Node, room: &str, words: &str) -> Vec<String> {
    texts(&node.done("search", &[("room", room), ("words", words)]).list("messages"))
}

/// Runs a command of the shell at the node `ada`.
fn shell(dir: &Dir, command: &str, words: &[&str]) -> Ended {
    finish(dir, &[&[command, "--control", &dir.path("ada.socket")], words].concat())
}

fn exported(folder: &str) -> Vec<Json> {
    fs::read_to_string(format!("{folder}/messages.jsonl")).expect("a file").lines().map(Json::parse).collect()
}

/// The node `ada`, which takes messages although nobody else is there.
fn alone(dir: &Arc<Dir>, options: &[&str]) -> Node {
    let mut ada = Node::lasting(dir, "ada", options);
    assert_eq!(ask(&mut ada, "listen", r#""own":true,"keep":true"#).text("event"), "ok");
    ada
}

fn attach(node: &mut Node, name: &str, parts: &[&str]) {
    let fields = format!(r#""subject":"attachment","size":{},"name":"{name}""#, parts.concat().len());
    assert_eq!(ask(node, "send_large", &fields).text("event"), "ok");
    for part in parts {
        node.done("append", &[("text", part)]);
    }
}

#[test]
fn a_search_spans_keys_and_restarts_and_hides_muted_peers() {
    let dir = Arc::new(Dir::new());
    let options = ["--history", &dir.path("history")];
    let mut ada = alone(&dir, &options);
    let invitation = ada.done("invite", &[("room", "den"), ("role", "member")]);
    let mut bob = Node::lasting(&dir, "bob", &["--room", invitation.text("invitation")]);
    bob.event_of("member_joined", &ada.peer);
    let lines = ["Äpfel für die Straße", "keine äpfel mehr"];
    bob.done("send", &[("room", "den"), ("text", lines[0])]);
    ada.hear(lines[0]);
    ada.done("remove", &[("room", "den"), ("peerId", &bob.peer)]);
    ada.done("send", &[("room", "den"), ("text", lines[1])]);
    drop(ada);

    let mut ada = alone(&dir, &options);
    ada.done("join", &[("room", "den")]);
    assert_eq!(found(&mut ada, "den", "ÄPFEL"), lines);
    assert_eq!(found(&mut ada, "den", "strasse pfel"), lines[..1]);
    assert!(found(&mut ada, "lobby", "äpfel").is_empty() && found(&mut ada, "den", "%").is_empty());
    ada.done("mute", &[("peerId", &bob.peer)]);
    assert_eq!(found(&mut ada, "den", "äpfel"), lines[1..]);
    for file in fs::read_dir(dir.path("history")).expect("a folder") {
        let bytes = fs::read(file.expect("an entry").path()).unwrap_or_default();
        assert!(!String::from_utf8_lossy(&bytes).contains("äpfel"));
    }
}

#[test]
fn pages_and_exports_have_each_line_once_from_memory_and_from_disk() {
    for has_disk in [false, true] {
        let dir = Arc::new(Dir::new());
        let options = ["--batch-texts", "lobby", "--sync", "lazy", "--history", &dir.path("history")];
        let mut ada = alone(&dir, if has_disk { &options } else { &options[..2] });
        let lines: Vec<String> = (0..600).map(|number| format!("line <{number}>")).collect();
        // More envelopes than one slice has, and then lines that share an envelope.
        for line in &lines[..300] {
            ada.say(line);
        }
        ada.done("send_lines", &[("text", &lines[300..].join("\n"))]);
        assert_eq!(found(&mut ada, "lobby", "<0>"), ["line <0>"]);
        assert_eq!(found(&mut ada, "lobby", "<444> LINE"), ["line <444>"]);
        assert!(ask(&mut ada, "search", r#""words":"line","before":1"#).list("messages").is_empty());

        let mut page = ada.done("search", &[("words", "line")]);
        for expected in lines[50..].rchunks(50) {
            assert_eq!(texts(&page.list("messages")), expected);
            page = ada.done("search", &[("words", "line"), ("cursor", page.text("cursor"))]);
        }
        assert!(texts(&page.list("messages")) == lines[..50] && !page.has("cursor"), "{page:?}");

        assert_eq!(shell(&dir, "export", &[&dir.path("out")]).code, Some(0));
        assert_eq!(texts(&exported(&dir.path("out"))), lines);
    }
}

#[test]
fn long_texts_make_a_short_page() {
    let mut ada = alone(&Arc::new(Dir::new()), &[]);
    for _ in 0..12 {
        ada.say(&"word ".repeat(3200));
    }
    let page = ada.done("search", &[("words", "word")]);
    assert_eq!((page.list("messages").len(), page.has("cursor")), (9, true));
}

#[test]
fn a_shell_and_a_chat_show_hits_as_text_and_explain_mistakes() {
    let dir = Arc::new(Dir::new());
    let mut ada = alone(&dir, &[]);
    ada.say("it is -5 outside");
    ada.say("still -5 \u{1b}[2J{room}");
    let Ended { code, stdout: out, .. } = shell(&dir, "search", &["--count", "1", "--", "-5"]);
    assert!(code == Some(0) && out.starts_with("(earlier") && out.ends_with("[2J{room}\n"), "{out}");
    assert!(!out.contains('\u{1b}') && !out.contains("outside"), "{out}");
    for (words, code, part) in [
        (&["summer"][..], 0, "nothing was found"),
        (&[], 2, "at least one word"),
        (&[&"a ".repeat(200)], 2, "fewer words"),
        (&["--count", "0", "it"], 2, "'0'"),
        (&["--room", "attic", "it"], 1, "attic"),
    ] {
        let ended = shell(&dir, "search", words);
        assert!(
            ended.code == Some(code) && ended.stdout.is_empty() && ended.stderr.contains(part),
            "{ended:?}"
        );
    }
    assert_eq!(ada.ask("search", &[("words", "it"), ("cursor", "AAAA")]).text("error"), "bad_value");

    let mut eve = Program::start(
        "eve",
        &dir,
        &["run", "--piped-commands", "--listen", LOOPBACK, "--bootstrap", &ada.addr],
    );
    eve.line_with("still -5");
    eve.write("/search OUTSIDE is\n");
    eve.line_with("found in lobby:");
    eve.line_with("it is -5 outside");
    eve.write("/search summer\n");
    eve.line_with("nothing was found in lobby");
}

#[test]
fn an_export_saves_attachments_under_safe_names_and_reports_missing_ones() {
    let dir = Arc::new(Dir::new());
    let (options, out) = (["--history", &dir.path("history")], dir.path("out"));
    let mut ada = alone(&dir, &options);
    attach(&mut ada, "lost.txt", &["lost"]);
    drop(ada);
    fs::remove_dir_all(dir.path("history/bodies")).expect("the stored attachments");
    let (mut ada, long) = (alone(&dir, &options), "0123456".repeat(7000));
    attach(&mut ada, "../../Plan\\n.txt", &["first"]);
    ada.say("between");
    attach(&mut ada, "../../Plan\\n.txt", &[&long, &long]);
    assert_eq!(ada.done("search", &[("words", "PLAN")]).list("large").len(), 2);

    let ended = shell(&dir, "export", &[&out]);
    assert!(
        ended.code == Some(1) && ended.stdout.contains("messages 4, attachments 2, missing 1"),
        "{ended:?}"
    );
    assert!(ended.stderr.contains("lost.txt' is missing"), "{ended:?}");
    let lines = exported(&out);
    assert!(lines[0].has("missing") && !lines[0].has("file") && lines[2].text("text") == "between");
    for (line, content) in [(&lines[1], "first"), (&lines[3], &long.repeat(2))] {
        assert_eq!(
            line.text("file"),
            format!("attachments/{}-.._.._Plan_.txt", &line.text("messageId")[..12])
        );
        let path = format!("{out}/{}", line.text("file"));
        assert!(fs::read_to_string(&path).expect("a file") == content && !line.has("reference"));
        assert_eq!(fs::metadata(path).expect("a file").mode() & 0o077, 0);
    }
    assert_eq!(fs::read_dir(format!("{out}/attachments")).expect("a folder").count(), 2);
    assert_eq!(shell(&dir, "export", &[&out]).code, Some(2), "an earlier export stays");
    assert_eq!(shell(&dir, "export", &[&format!("{out}/messages.jsonl")]).code, Some(1));
}

#[test]
fn a_count_beyond_one_page_lists_each_message_once() {
    let dir = Arc::new(Dir::new());
    let mut ada = alone(&dir, &["--history", &dir.path("history")]);
    // A page has 1000 messages. The attachment is on the second page from the end.
    let total: usize = effort(1200, 2600);
    let before_attachment = effort(100, 1300);
    let partial_count = effort(1050, 2150);
    let lines: Vec<String> = (0..total).map(|number| format!("line {number}")).collect();
    for (number, batch) in lines.chunks(100).enumerate() {
        ada.done("send_lines", &[("text", &batch.join("\n"))]);
        if (number + 1) * 100 == before_attachment {
            attach(&mut ada, "line.txt", &["between"]);
        }
    }
    let mut expected = lines.clone();
    expected.insert(before_attachment, "line.txt".into());
    for (count, listed) in [(1000, 1000), (partial_count, partial_count), (100_000, total + 1)] {
        for (command, words) in [("history", &[][..]), ("search", &["line"])] {
            let ended = shell(&dir, command, &[&["--count", &count.to_string()], words].concat());
            let printed: Vec<&str> = ended.stdout.lines().filter(|line| !line.starts_with('(')).collect();
            assert_eq!(printed.len(), listed, "{command} {count}: {}", ended.stderr);
            for (line, text) in printed.iter().zip(&expected[expected.len() - listed..]) {
                assert!(line.ends_with(text) || line.contains(&format!("'{text}'")), "{text}: {line}");
            }
        }
    }
    let count = effort(1150, 1500);
    let first = total - count;
    let answer =
        Json::parse(&shell(&dir, "history", &["--json", "--count", &(count + 1).to_string()]).stdout);
    assert_eq!(texts(&answer.list("messages")), lines[first..]);
    assert_eq!(answer.list("large")[0].number("index"), (before_attachment - first) as f64);

    ada.program.write(object(&[("slash", &format!("/history --count {count}")), ("id", "chat")]));
    let shown = ada.wait("the list", |event| event.text("id") == "chat");
    assert_eq!(shown.text("shown").lines().skip(1).count(), count);
    ada.program.write("{\"slash\":\"/history --count 5001\",\"id\":\"more\"}\n");
    assert!(
        ada.wait("the refusal", |event| event.text("id") == "more").text("message").contains("at most 5000")
    );
}
