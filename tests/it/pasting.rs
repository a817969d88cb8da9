//! What is pasted, piped or typed reaches those that it is meant for, and nobody else.

use std::{fs, process::Command};

use warren_base::testing::effort;

use crate::{
    net::{Dir, LOOPBACK, Node, Program, finish, quiet, warren},
    pty::Pty,
};

const JOINED: &str = "you are in the private room family now";
const REFUSED: &str = "a part of an invitation";

/// A node that listens in the lobby, and its invitation to the private room `family`.
fn listener() -> (Node, String) {
    let mut bob = Node::start("bob", &["--nick", "bob"]);
    let line = bob.invitation("family");
    assert!(line.contains("&a="), "{line}");
    (bob, line)
}

/// The lines that a mail program makes of one.
fn wrap(line: &str, width: usize, mark: &str) -> Vec<String> {
    let parts = line.as_bytes().chunks(width - mark.len());
    parts.map(|part| format!("{mark}{}", String::from_utf8_lossy(part))).collect()
}

/// The widths at which a mail is wrapped. Steps of 7 still combine each of 4 quote marks with each of 3 line ends.
fn widths() -> impl Iterator<Item = usize> {
    (20..=100).step_by(effort(7, 1))
}

fn marked(text: &str) -> String {
    format!("\u{1b}[200~{text}\u{1b}[201~")
}

fn options(bob: &Node) -> Vec<&str> {
    quiet(&["run", "--listen", LOOPBACK, "--no-discovery", "--nick", "ada", "--bootstrap", &bob.addr])
}

/// A node at a terminal, once it sees bob in the lobby.
fn terminal(dir: &Dir, bob: &Node, more: &[&str]) -> Pty {
    let mut command = warren(dir);
    command.args(options(bob)).args(more);
    let mut ada = Pty::start(command);
    ada.shows(" is in lobby (public)");
    ada
}

/// The same with its output in a pipe: then the terminal edits lines itself.
fn terminal_without_editor(dir: &Dir, bob: &Node) -> Pty {
    let mut command = Command::new("sh");
    command.args(["-c", "\"$@\" | cat", "sh", env!("CARGO_BIN_EXE_warren")]).args(options(bob));
    command.args(["--state-dir", &dir.path("state"), "--control", &dir.path("control")]);
    command.env("XDG_CONFIG_HOME", dir.path("config"));
    let mut ada = Pty::start(command);
    ada.shows(" is in lobby");
    ada
}

/// Checks that "the end" is the first message that bob receives.
fn hears_only_the_end(bob: &mut Node) {
    assert_eq!(bob.event("message").text("text"), "the end");
}

/// Pastes a mail at each width, with and without quote marks. `keys` makes keys of its text.
fn paste_at_every_width(ada: &mut Pty, bob: &mut Node, line: &str, keys: fn(&str) -> String) {
    for width in widths() {
        for mark in ["", ["> ", ">> ", "> > ", "    "][width % 4]] {
            let end = ["\r", "\n", "\r\n"][width % 3];
            let mail = format!("{mark}Hi Ada,{end}{}{end}{mark}Bob", wrap(line, width, mark).join(end));
            ada.press(&(keys(&mail) + "\r/join lobby\r"));
            ada.shows(JOINED);
            ada.shows("lobby now");
        }
    }
    // The last line of a paste without marks arrives with Enter, and a slow line delivers each by itself.
    let lines = wrap(line, 40, "> ");
    for (number, part) in lines.iter().enumerate() {
        ada.press(&(keys(part) + "\r"));
        ada.shows(if number + 1 < lines.len() { REFUSED } else { JOINED });
    }
    let first = lines.iter().position(|part| part.contains('#')).expect("a secret");
    ada.press(&format!("/join lobby\r{}\r", keys(&lines[first..].join("\r"))));
    ada.shows(REFUSED);
    ada.press("the end\r");
    hears_only_the_end(bob);
    ada.press("/quit\r");
    bob.event("peer_disconnected");
}

#[test]
fn a_wrapped_invitation_joins_at_a_terminal_that_marks_pastes() {
    let (dir, (mut bob, line)) = (Dir::new(), listener());
    paste_at_every_width(&mut terminal(&dir, &bob, &[]), &mut bob, &line, marked);
    let typed = fs::read_to_string(dir.path("state/warren/history.typed")).expect("there");
    assert_eq!(typed, "the end\n/quit\n");
}

#[test]
fn a_wrapped_invitation_joins_at_a_terminal_that_does_not_mark_pastes() {
    let (dir, (mut bob, line)) = (Dir::new(), listener());
    paste_at_every_width(&mut terminal(&dir, &bob, &[]), &mut bob, &line, str::to_owned);
    let typed = fs::read_to_string(dir.path("state/warren/history.typed")).expect("there");
    assert_eq!(typed, "the end\n/quit\n");
}

#[test]
fn a_wrapped_invitation_joins_at_a_terminal_without_the_editor() {
    let (dir, (mut bob, line)) = (Dir::new(), listener());
    paste_at_every_width(&mut terminal_without_editor(&dir, &bob), &mut bob, &line, str::to_owned);
}

#[test]
fn no_program_says_a_secret_in_a_public_room() {
    let (dir, (mut bob, line)) = (Dir::new(), listener());
    let control = dir.path("control");
    let mut ada = Node::beside(&bob, "ada", &["--control", &control, "--publish", &line]);
    ada.meets(&bob);
    assert!(ada.event("error").text("message").contains(REFUSED));
    for width in widths() {
        let lines = wrap(&line, width, ["", "> ", ">> ", "> > "][width % 4]);
        for text in lines.iter().chain([&lines.join("\r\n")]) {
            assert!(ada.ask("send", &[("text", text)]).text("message").contains(REFUSED), "{text}");
        }
    }
    let lines = wrap(&line, 72, "> ");
    let file = dir.file("mail", lines.join("\n"), 0o600);
    let mut commands = vec![
        vec!["pub", "--control", &control, "lobby", "--file", &file],
        vec!["pub", "--control", &control, "lobby/keys", &line],
    ];
    commands.extend(lines.iter().map(|part| vec!["ctl", "--control", &control, "send", part]));
    for words in commands {
        let ended = finish(&dir, &words);
        assert!(ended.code == Some(1) && ended.stderr.contains(REFUSED), "{ended:?}");
    }
    // A line that is no command is quoted in the error, unless it may be of an invitation.
    ada.program.write(format!("{}\n", &line[line.len() - 40..]));
    assert!(!ada.event("error").text("message").contains(&line[line.len() - 8..]));
    ada.say("the end");
    hears_only_the_end(&mut bob);
    assert!(!ada.program.log().contains(&line[line.len() - 40..][..8]));
}

#[test]
fn an_invitation_can_be_passed_on_in_private() {
    let (dir, (mut bob, line)) = (Dir::new(), listener());
    let mut ada = terminal(&dir, &bob, &[]);
    ada.press(&format!("/msg {} {line}\r", bob.peer));
    assert_eq!(bob.event("direct").text("text"), line);
    ada.press(&format!("{line}\r"));
    ada.shows(" is in family (private)");
    bob.wait("ada in family", |event| {
        event.text("event") == "member_joined" && event.text("room") == "family"
    });
    bob.done("send", &[("room", "family"), ("text", &line)]);
    ada.shows(&format!("): {line}"));
}

#[test]
fn options_and_commands_take_a_wrapped_invitation() {
    let (dir, (_bob, line)) = (Dir::new(), listener());
    let (mail, control) = (wrap(&line, 50, "> ").join("\r\n"), dir.path("control"));
    // Only the address in the invitation leads to a member.
    let mut ada = Node::start("ada", &["--room", &mail, "--control", &control]);
    ada.event("room_opened");
    let shown = fs::read_to_string(format!("/proc/{}/cmdline", ada.program.pid())).expect("it runs");
    let secret = &line[line.len() - 72..];
    assert!((0..64).all(|at| !shown.contains(&secret[at..at + 8])), "{shown}");
    assert!(ada.done("join", &[("room", &mail)]).has("private"));
    assert_eq!(finish(&dir, &["ctl", "--control", &control, "join", &mail]).stdout, "in family now\n");
}

#[test]
fn piped_commands_are_data_unless_they_have_a_secret_or_an_address() {
    let (dir, (mut bob, line)) = (Dir::new(), listener());
    let mut ada = Program::start("ada", &dir, &[&["run", "--piped-commands"], &options(&bob)[3..]].concat());
    ada.line_with(" is in lobby");
    for text in ["first", "warren:started", "warren:pump?a=1", "last"] {
        ada.write(format!("{text}\n"));
        assert_eq!(bob.event("message").text("text"), text);
    }
    ada.write(wrap(&line, 30, "> ").join("\n") + "\n");
    ada.line_with(JOINED);
    ada.write(format!("{}\nthe end\n", bob.done("invite", &[("room", "lobby")]).text("invitation")));
    ada.line_with("you are in lobby now");
    hears_only_the_end(&mut bob);
}

#[test]
fn a_paste_is_one_text_and_leaves_on_enter() {
    let (dir, (mut bob, _)) = (Dir::new(), listener());
    let mut ada = terminal(&dir, &bob, &[]);
    ada.press(&format!("/msg {} {}", bob.peer, marked("for you:\rsecond\r\nthird\r")));
    ada.shows("third¶");
    ada.press("fourth\r");
    assert_eq!(bob.event("direct").text("text"), "for you:\nsecond\nthird\nfourth");
    ada.press(&format!(" /msg {} with a slip\r", bob.peer));
    assert_eq!(bob.event("direct").text("text"), "with a slip");
    ada.press(&format!("/msg {} without\rmarks", bob.peer));
    ada.shows("without¶marks");
    ada.press("\r");
    assert_eq!(bob.event("direct").text("text"), "without\nmarks");
    for text in ["one\n/quit\ntwo", "/quit\n/leave"] {
        ada.press(&(marked(text) + "\r"));
        assert_eq!(bob.event("message").text("text"), text);
    }
}

#[test]
fn a_terminal_shows_whether_a_room_is_private() {
    let (dir, (mut bob, line)) = (Dir::new(), listener());
    let control = dir.path("control");
    let mut command = warren(&dir);
    command.args(options(&bob)).args(["--room", &line, "--room", "lobby", "--control", &control]);
    let mut ada = Pty::start(command);
    ada.shows("you are ada in family (private), lobby (public);");
    ada.shows("family (private)> ");
    ada.shows(" is in family (private)");
    ada.press("hello\r");
    assert!(bob.hear("hello").has("private"));
    for (room, kind) in [("family", "private"), ("lobby", "public")] {
        assert_eq!(bob.done("send", &[("room", room), ("text", "hi")]).has("private"), kind == "private");
        ada.shows(&format!("[{room} ({kind})] bob"));
        ada.press(&format!("/join {room}\r/names\r"));
        ada.shows(&format!("you are in the {kind} room {room} now"));
        ada.shows(&format!("{room} ({kind}): bob"));
        ada.shows(&format!("{room} ({kind})> "));
        for (words, shown) in [
            (&["join", room][..], format!("in {room} ({kind}) now")),
            (&["rooms"], format!("{room} ({kind}): bob")),
            (&["history", room], format!("[{room} ({kind})] bob")),
            (&["status"], format!("{kind:<12}{room}")),
        ] {
            let mut command = warren(&dir);
            command.args(["ctl", "--control", &control]).args(words);
            Pty::start(command).shows(&shown);
        }
    }
    assert_eq!(bob.done("whoami", &[]).texts("privateRooms"), ["family"]);
    let piped = finish(&dir, &["ctl", "--control", &control, "overview"]).stdout;
    assert!(piped.contains("rooms       family, lobby\n") && piped.contains("\nlobby: bob"), "{piped}");
}

#[test]
fn the_editor_keeps_nothing_private_and_takes_over_its_former_file() {
    let (dir, (mut bob, line)) = (Dir::new(), listener());
    let (state, history) = (dir.path("ada"), dir.path("ada/history"));
    fs::create_dir(&state).expect("creates");
    fs::write(&history, "typed in 0.2\n").expect("writes");
    let mut ada = terminal(&dir, &bob, &["--state-dir", &state, "--history", &history]);
    ada.press("\u{1b}[A\r");
    bob.hear("typed in 0.2");
    ada.press(&format!("/msg {0} for you\r/mgs {0} for you\r/join {line}\r", bob.peer));
    ada.shows(JOINED);
    ada.press("among us\r/me whispers\r/join lobby\rfor all\r");
    bob.hear("for all");
    ada.press("/whoami\r");
    ada.shows("you are ada (");
    let typed = fs::read_to_string(dir.path("ada/history.typed")).expect("there");
    assert_eq!(typed, "typed in 0.2\ntyped in 0.2\nfor all\n/whoami\n");
    assert!(fs::metadata(&history).expect("there").is_dir());
}

#[test]
#[ignore = "needs root, for a mount namespace"]
fn the_editor_loses_no_line_on_a_full_or_read_only_disk() {
    for (fault, file) in
        [("cat /dev/zero >\"$0/filler\"", "history.typed"), ("mount -o remount,ro \"$0\"", "history")]
    {
        let (dir, mut bob) = (Dir::new(), Node::start("bob", &[]));
        let state = dir.path("ada");
        fs::create_dir(&state).expect("creates");
        // It fills its page, so that a further line needs another one.
        let lines = format!("{}\nof 0.2\n", "x".repeat(4088));
        let script = format!(
            "mount -t tmpfs -o size=64k,mode=700 none \"$0\" && \"$1\" id --identity \"$0/key\" && \
             printf %s \"$LINES\" >\"$0/history\" || exit; {fault}; exec \"$@\""
        );
        let mut command = Command::new("unshare");
        command.args(["-m", "sh", "-c", &script, &state, env!("CARGO_BIN_EXE_warren")]).env("LINES", &lines);
        command.args(options(&bob)).args(["--state-dir", &state, "--identity", &dir.path("ada/key")]);
        command.args(["--control", &dir.path("control")]).env("XDG_CONFIG_HOME", dir.path("config"));
        let mut ada = Pty::start(command);
        ada.shows(" is in lobby");
        ada.press("\u{1b}[A again\r/whoami\r");
        bob.hear("of 0.2 again");
        ada.shows("you are ada (");
        let kept = fs::read_to_string(format!("/proc/{}/root{state}/{file}", ada.child.id())).expect("there");
        assert!(kept.starts_with(&lines), "{kept}");
    }
}
