//! Which retained value wins, between machines whose clocks differ.

use std::sync::Arc;

use crate::{
    net::{Dir, LOOPBACK, Node, finish},
    reboot,
};

/// Runs a command at a new node that does not stay in the room, and returns its output.
fn visit(hub: &Node, words: &[&str]) -> String {
    let node =
        Node::with_words("cron", &["run", "--listen", LOOPBACK, "--room", "attic", "--bootstrap", &hub.addr]);
    let ended = finish(&node.dir, words);
    assert_eq!(ended.code, Some(0), "{ended:?}");
    ended.stdout
}

fn write(node: &mut Node, text: &str) {
    node.program.write(format!(r#"{{"cmd":"send","subject":"door","retain":true,"text":"{text}"}}"#) + "\n");
}

/// The retained values once a text has arrived.
fn values_after(node: &mut Node, text: &str) -> Vec<String> {
    node.wait(text, |event| event.text("event") == "data" && event.text("text") == text);
    node.program.write(concat!(r#"{"cmd":"history","subject":"door","retained":true}"#, "\n"));
    let answer = node.wait("the values", |event| event.text("cmd") == "history");
    answer.list("messages").iter().map(|value| value.text("text").into()).collect()
}

#[test]
#[ignore = "needs libfaketime"]
fn members_and_visitors_replace_a_value_that_was_dated_ahead() {
    let library = reboot::library();
    for clock in ["+3h", "+8h"] {
        let mut hub = Node::start("hub", &[]);
        let (addr, dir) = (hub.addr.clone(), Arc::new(Dir::new()));
        let mut fast = reboot::start(&dir, library.to_str().expect("text"), clock, &["--bootstrap", &addr]);
        fast.meets(&hub);
        hub.meets(&fast);
        write(&mut fast, "ajar");
        assert_eq!(values_after(&mut hub, "ajar"), ["ajar"]);
        write(&mut hub, "shut");
        assert_eq!(values_after(&mut fast, "shut"), ["shut"]);
        drop(fast);
        visit(&hub, &["pub", "lobby/door", "--retain", "open"]);
        assert_eq!(values_after(&mut hub, "open"), ["open"]);
        assert_eq!(visit(&hub, &["sub", "lobby/door", "--last", "-n", "1"]), "open\n");
        let empty = dir.file("empty", "", 0o600);
        visit(&hub, &["pub", "lobby/door", "--retain", "--file", &empty]);
        assert_eq!(values_after(&mut hub, ""), [""; 0]);
    }
}
