//! Who was away, or comes later, gets what was said.

use crate::net::{Dir, LOOPBACK, Node, Program, pair, until};

/// The texts that a node reports as said before, in its order.
fn earlier(node: &mut Node, last: &str) -> Vec<String> {
    let mut texts = Vec::new();
    loop {
        let event = node.wait("what was said before", |event| event.text("event") == "message");
        assert_eq!(event.text("room"), "lobby");
        assert!(event.has("history"), "{event:?}");
        texts.push(event.text("text").to_owned());
        if event.text("text") == last {
            return texts;
        }
    }
}

#[test]
fn a_newcomer_gets_what_was_said_once_and_in_order() {
    let (mut ada, mut bob) = pair();
    let texts: Vec<String> = (0..30).map(|n| format!("line {n}")).collect();
    for (n, text) in texts.iter().enumerate() {
        let (from, to) = if n % 2 == 0 { (&mut ada, &mut bob) } else { (&mut bob, &mut ada) };
        from.say(text);
        to.hear(text);
    }
    let mut eve = Node::beside(&ada, "eve", &["--bootstrap", &bob.addr]);
    assert_eq!(earlier(&mut eve, "line 29"), texts);
    ada.say("a new line");
    assert!(!eve.hear("a new line").has("history"));
    assert!(eve.other_messages().is_empty() && ada.other_messages().is_empty());
}

/// Waits until a node has fetched so many messages from before.
fn until_remembered(node: &mut Node, count: usize) {
    until("the history", || (node.done("history", &[]).list("messages").len() == count).then_some(()));
}

#[test]
fn a_bot_can_have_live_messages_only() {
    let (mut ada, mut bob) = pair();
    ada.say("open the door");
    bob.hear("open the door");
    let dir = Dir::new();
    let file = dir.file("config", "live\n", 0o600);
    let mut by_flag = Node::beside(&ada, "flag", &["--live", "--bootstrap", &ada.addr]);
    let mut by_file = Node::beside(&ada, "file", &["--config", &file, "--bootstrap", &ada.addr]);
    let mut by_field = Node::beside(&ada, "field", &[]);
    by_field.program.write("{\"cmd\":\"listen\",\"live\":true}\n");
    by_field.done("connect", &[("addr", &ada.addr)]);
    let mut bots = [&mut by_flag, &mut by_file, &mut by_field];
    bots.iter_mut().for_each(|bot| until_remembered(bot, 1));
    ada.say("close the door");
    for bot in bots {
        assert!(!bot.hear("close the door").has("history"));
        assert!(bot.other_messages().is_empty());
    }
}

#[test]
fn a_pipe_can_have_live_messages_only() {
    let (mut ada, mut bob) = pair();
    ada.say("open the door");
    bob.hear("open the door");
    let dir = Dir::new();
    let mut bot = Program::start(
        "bot",
        &dir,
        &["run", "--piped-commands", "--live", "--listen", LOOPBACK, "--bootstrap", &ada.addr],
    );
    until("the history", || {
        bot.write("/history\n");
        let mut lines = std::iter::from_fn(|| bot.next_line());
        let answer = lines.find(|line| line.contains("nothing was said") || line.contains("open the door"));
        answer.filter(|line| line.contains("open the door"))
    });
    bot.close_input();
    let rest: Vec<String> = std::iter::from_fn(|| bot.next_line()).collect();
    assert!(
        !rest.iter().any(|line| line.contains("open the door") || line.contains("nothing was said")),
        "{rest:?}"
    );
}

/// The control socket of a node, as `warren ctl` finds it.
#[cfg(feature = "control")]
#[test]
fn subscribers_and_lists_have_what_was_said_before() {
    use crate::net::finish;
    use std::sync::Arc;

    let mut ada = Node::start("ada", &["--nick", "ada"]);
    let dir = Arc::new(Dir::new());
    let socket = dir.path("control");
    let words = ["run", "--listen", LOOPBACK, "--bootstrap", &ada.addr, "--control", &socket];
    let mut bob = Node::start_in(dir.clone(), "bob", &words);
    ada.meets(&bob);
    bob.meets(&ada);
    for text in ["one", "two", "three"] {
        ada.say(text);
        bob.hear(text);
    }
    let listed = finish(&dir, &["ctl", "--control", &socket, "history", "--count", "2"]);
    let lines: Vec<&str> =
        listed.stdout.lines().map(|line| line.rsplit(": ").next().unwrap_or_default()).collect();
    assert_eq!(lines, ["two", "three"], "{}", listed.stdout);
    let read = |options: &[&str]| {
        let words = ["sub", "--control", &socket, "lobby", "--timeout", "1"];
        finish(&dir, &[&words[..], options].concat()).stdout
    };
    assert_eq!(read(&["--since", "1h"]), "one\ntwo\nthree\n");
    assert_eq!(read(&["--since", "1h", "--count", "2"]), "one\ntwo\n");
    assert_eq!(read(&[]), "", "only what is said from now on");
    let wrong = finish(&dir, &["sub", "--control", &socket, "lobby", "--since", "yesterday"]);
    assert!(wrong.stderr.contains("'yesterday' is not a time"), "{}", wrong.stderr);
}

#[cfg(feature = "history")]
#[test]
fn a_directory_keeps_it_over_a_restart_of_all_members() {
    let dir = std::sync::Arc::new(Dir::new());
    let (history, state) = (dir.path("history"), dir.path("state"));
    let words = ["run", "--listen", LOOPBACK, "--history", &history, "--state-dir", &state];
    let mut ada = Node::start_in(dir.clone(), "ada", &words);
    let mut bob = Node::beside(&ada, "bob", &[]);
    ada.meets(&bob);
    bob.meets(&ada);
    for text in ["from ada", "more"] {
        ada.say(text);
        bob.hear(text);
    }
    bob.say("from bob");
    ada.hear("from bob");
    drop(bob);
    ada.done("quit", &[]);
    ada.event("stopped");
    drop(ada);
    let mut ada = Node::start_in(dir, "ada", &words);
    assert_eq!(earlier(&mut ada, "from bob"), ["from ada", "more", "from bob"]);
}
