//! A secret never reaches a log or an error, wherever it is given and however it is damaged.

mod planted;
mod proxies;

use std::sync::Arc;

use warren_base::testing::effort;

pub(crate) use self::planted::{Planted, planted};
use crate::{
    home::{RUN, exchange},
    net::{Dir, Node, PATIENCE, Program, finish, finish_command, free_port, object, warren},
    tidy,
};

/// Commands for a running node, with `@` in the place of the secret.
const COMMANDS: [&str; 27] = [
    "@",
    "ctl @",
    "status @",
    "status --control @",
    "status --peer @",
    "join @",
    "leave @",
    "members @",
    "nick @",
    "msg @ hello",
    "ping @",
    "whois @",
    "remove @",
    "rename @ ada",
    "allow @ 22",
    "allow ada @",
    "allow --for @ ada 22",
    "contacts @",
    "revoke @",
    "invite --for @ den",
    "history --since @ den",
    "delete @",
    "attach @",
    "forward --save @ ada:22",
    "forward --save 2222 @",
    "mainline @",
    "restore @",
];

/// JSON commands, each with the field that gets the secret.
const FIELDS: [(&str, &str); 18] = [
    ("join", "room"),
    ("leave", "room"),
    ("nick", "nick"),
    ("direct", "peer"),
    ("whois", "peer"),
    ("remove", "peer"),
    ("contacts", "action"),
    ("invite", "role"),
    ("follow", "cursor"),
    ("history", "before"),
    ("send", "subject"),
    ("send", "bytes"),
    ("attach", "path"),
    ("recover", "code"),
    ("revoke_invitation", "invitation"),
    ("accept_file", "transfer"),
    ("save_forward", "target"),
    ("save_forward", "listen"),
];

/// Returns the secrets for one place. Outside the gate, neighbouring places share the kinds among them.
fn some_planted(place: usize) -> Vec<Planted> {
    let step = effort(7, 1);
    planted(place as u64).into_iter().skip(place % step).step_by(step).collect()
}

#[test]
fn no_option_shows_a_secret() {
    let dir = Dir::new();
    for (place, option) in tidy::options()["run"].iter().enumerate() {
        for planted in some_planted(place) {
            let mut command = warren(&dir);
            command
                .args(["run", "--check", &format!("--{option}"), &planted.input])
                .current_dir(dir.path(""));
            let ended = finish_command(&dir, command);
            planted.assert_absent(&ended.stderr);
            assert!(ended.code == Some(0) || ended.stderr.starts_with("warren: "), "{ended:?}");
        }
    }
}

#[test]
fn no_line_of_a_file_shows_a_secret() {
    let dir = Dir::new();
    let forms = ["@", "room @", "room=\"@\"", "bootstrap @", "no-mdns @", "allow-forward 22 from @", "tag @"];
    let places =
        forms.map(|form| ("--config", form)).into_iter().chain([("--room-file", "@"), ("--mqtt-acl", "@")]);
    for (place, (option, form)) in places.enumerate() {
        for planted in planted(place as u64) {
            let file = dir.file("file", form.replace('@', &planted.input), 0o600);
            let ended =
                finish(&dir, &["run", "--check", "--mqtt", "1883", "--mqtt-room", "den", option, &file]);
            planted.assert_absent(&ended.stderr);
            assert!(ended.code == Some(0) || ended.stderr.contains("line "), "{ended:?}");
        }
    }
}

/// Starts a node that logs everything.
fn talkative(name: &str, options: &[&str]) -> Node {
    let dir = Arc::new(Dir::new());
    let socket = dir.path("socket");
    let words = [&RUN[..], &["--room", "den", "--control", &socket], options].concat();
    Node::start_with(dir, name, &words, &[("RUST_LOG", "trace")])
}

#[test]
fn no_failing_command_shows_a_secret() {
    let node = talkative("ada", &[]);
    let mut all = Vec::new();
    for (place, form) in COMMANDS.iter().enumerate() {
        for planted in some_planted(place).into_iter().chain(some_planted(place + 3)) {
            let mut command = warren(&node.dir);
            let input = if *form == "allow ada @" { planted.as_word() } else { planted.input.clone() };
            command.args(form.split(' ').map(|word| word.replace('@', &input)));
            command.env("WARREN_CONTROL", node.dir.path("socket")).current_dir(node.dir.path(""));
            let ended = finish_command(&node.dir, command);
            planted.assert_absent(&ended.stderr);
            if ended.code != Some(0) {
                planted.assert_absent(&ended.stdout);
            }
            all.push(planted);
        }
    }
    Planted::assert_all_absent(&all, &node.program.log());
}

#[test]
fn no_json_error_fault_or_metric_shows_a_secret() {
    let metrics = format!("127.0.0.1:{}", free_port());
    let all: Vec<Planted> = (0..effort(2, 3)).flat_map(|seed| planted(seed as u64)).collect();
    let skipped =
        all.iter().map(|planted| format!("--skipped='{}' is left out", planted.input.escape_debug()));
    let options: Vec<String> = skipped.chain([format!("--metrics={metrics}")]).collect();
    let mut node = talkative("ada", &Vec::from_iter(options.iter().map(String::as_str)));
    let faults = node.done("status", &[]).list("faults");
    assert!(!faults.is_empty());
    let scraped = exchange(&metrics, &format!("GET /metrics HTTP/1.0\r\nHost: {metrics}\r\n\r\n"));
    assert!(scraped.contains("warren_"), "{scraped}");
    Planted::assert_all_absent(&all, &format!("{faults:?}\n{scraped}"));
    for planted in &all {
        let input = planted.input.as_str();
        for (cmd, field) in FIELDS {
            let others =
                [("room", "den"), ("text", "a"), ("peer", "ada"), ("listen", "2222"), ("target", "22")];
            let mut fields = Vec::from_iter(others.into_iter().filter(|(name, _)| *name != field));
            fields.push((field, input));
            let answer = node.ask(cmd, &fields);
            if answer.text("event") == "error" {
                planted.assert_absent(&format!("{answer:?}"));
            }
        }
        let refusal = node.ask("allow", &[("peer", "ada"), ("rights", &planted.as_word())]);
        planted.assert_absent(&format!("{refusal:?}"));
        let one_line = input.replace(['\r', '\n'], "");
        let unclosed = object(&[("cmd", "join"), ("room", input)]).replace('}', "");
        for line in [one_line + "\n", unclosed, object(&[("cmd", input)])] {
            node.program.write(line);
            let error = node.wait("an error", |event| event.text("error").starts_with("bad_"));
            planted.assert_absent(&format!("{error:?}"));
        }
    }
    Planted::assert_all_absent(&all, &node.program.log());
}

#[test]
fn no_error_of_the_chat_shows_a_secret() {
    let dir = Dir::new();
    let mut chat = Program::start("chat", &dir, &[&RUN[..], &["--piped-commands", "-vvv"]].concat());
    let forms = [
        "/@",
        "/leave @",
        "/msg @ hello",
        "/whois @",
        "/allow @ 22",
        "/revoke @",
        "/delete @",
        "/send ada @",
    ];
    let all: Vec<Planted> = (0..effort(2, 20)).flat_map(|seed| planted(seed as u64)).collect();
    for planted in &all {
        for form in forms {
            chat.write(form.replace('@', &planted.as_word()) + "\n");
        }
    }
    chat.close_input();
    let mut errors = Vec::new();
    while let Some(line) = chat.next_line() {
        if line.starts_with('!') {
            errors.push(line);
        }
    }
    chat.ends_within(PATIENCE);
    assert!(errors.len() > all.len() * forms.len() / 2, "{errors:?}");
    Planted::assert_all_absent(&all, &(errors.join("\n") + &chat.log()));
}
