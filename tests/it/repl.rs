//! The conversation at a terminal, driven through pipes.

use std::{
    fs,
    io::Write as _,
    process::{Child, ChildStdin, Command, Stdio},
    time::{Duration, Instant},
};

use warren_sim::in_virtual_time;

use crate::net::{Dir, LOOPBACK, Node, Program, until};

/// A node for people, with the address at which it listens.
fn person(dir: &Dir, nick: &str, options: &[&str]) -> (Program, String) {
    let words = [&["run", "--piped-commands", "--listen", LOOPBACK, "--nick", nick], options].concat();
    let mut program = Program::start(nick, dir, &words);
    let line = program.line_with("listening on ");
    let addr = line.rsplit(' ').next().expect("an address").to_owned();
    (program, addr)
}

#[test]
#[cfg(all(feature = "private", feature = "control"))]
fn a_terminal_is_told_of_a_room_that_a_shell_founds() {
    let dir = Dir::new();
    let control = dir.path("control");
    let (mut ada, _) = person(&dir, "ada", &["--control", &control]);
    ada.write("/private own\n");
    ada.line_with("warren:own");
    for room in ["own", "family"] {
        assert_eq!(
            crate::net::finish(&dir, &["invite", "--control", &control, "--private", room]).code,
            Some(0)
        );
    }
    assert!(ada.line_with("founded").ends_with("/join family"));
}

#[test]
fn people_talk() {
    let (dir, other) = (Dir::new(), Dir::new());
    let (mut ada, addr) = person(&dir, "ada", &[]);
    let (mut bob, _) = person(&other, "bob", &["--bootstrap", &addr]);
    ada.line_with("bob");
    bob.line_with("ada");

    ada.write("hello, bob\n");
    let line = bob.line_with("hello, bob");
    assert!(line.starts_with("[lobby] ada (…") && line.ends_with("): hello, bob"), "{line}");
    bob.write("/me waves\n");
    let line = ada.line_with("waves");
    assert!(line.starts_with("[lobby] * bob (…") && line.ends_with(") waves"), "{line}");
    ada.write("//not a command\n");
    assert!(bob.line_with("not a command").ends_with("): /not a command"));
}

#[test]
fn each_command_has_its_effect() {
    let (dir, other) = (Dir::new(), Dir::new());
    let (mut ada, addr) = person(&dir, "ada", &[]);
    let (mut bob, _) = person(&other, "bob", &[]);
    ada.write("/peers\n");
    ada.line_with("nobody is connected");
    bob.write(format!("/connect {addr}\n"));
    bob.line_with("dialling");
    bob.line_with("connected to");
    ada.line_with("bob");
    bob.line_with("ada");
    ada.write("/peers\n");
    ada.line_with("1 connected");
    assert!(ada.line_with("warren/").contains("bob"));
    ada.write("/rooms\n");
    assert!(ada.line_with("lobby:").contains("bob"));

    ada.write("/join den\n");
    ada.line_with("you are in den now");
    bob.write("/join den\n");
    ada.line_with("is in den");
    // Whether bob hears of ada before or after he is told that he is in hangs on how quick her news was.
    let heard = [bob.line_with("in den"), bob.line_with("in den")];
    assert!(heard.iter().any(|line| line.contains("you are in den now")), "{heard:?}");
    assert!(heard.iter().any(|line| line.contains("is in den")), "{heard:?}");
    bob.write("in here\n");
    ada.line_with("[den] bob");
    bob.write("/leave\nout there\n");
    bob.line_with("you left den");
    ada.line_with("[lobby] bob");

    ada.write("/nick Ada L.\n/whoami\n");
    ada.line_with("you are Ada L. now");
    ada.line_with("you are Ada L. (16U");
    ada.line_with(&addr);
    ada.write("/quit\nnever said\n");
    assert_eq!(ada.ends_within(Duration::from_secs(2)), Some(0));
    bob.line_with("disconnected");
    bob.close_input();
    assert_eq!(bob.ends_within(Duration::from_secs(2)), Some(0));
}

#[test]
fn help_names_every_command() {
    let dir = Dir::new();
    let (mut ada, _) = person(&dir, "ada", &[]);
    ada.write("/help\n/whoami\n");
    let mut help = String::new();
    while !help.contains("you are ada (") {
        help += &ada.next_line().expect("it lives");
    }
    for command in
        ["/join", "/leave", "/peers", "/rooms", "/connect", "/whoami", "/nick", "/me", "/quit", "//"]
    {
        assert!(help.contains(command), "{command} is missing in {help}");
    }
}

#[test]
fn an_invalid_line_is_quoted_and_the_chat_goes_on() {
    in_virtual_time(|| {
        let dir = Dir::new();
        let (mut ada, _) = person(&dir, "ada", &[]);
        for (line, part) in [
            (&b"/dance\n"[..], "/dance"),
            (b"/join two words\n", "two words"),
            (b"/join\n", "/join"),
            (b"/connect nowhere\n", "nowhere"),
            (b"/leave\n", "/leave ROOM"),
            (b"/nick \x07\n", "leave it out"),
            (b"/leave attic\n", "attic"),
            (b"\xff\xfe\n", "UTF-8"),
            (b"for the other room\n", "was not joined"),
            (b"/join lobby\nis anybody here?\n", "nobody else"),
            (&[vec![b'x'; 300_000], b"\n".to_vec()].concat(), "bytes"),
        ] {
            ada.write(line);
            assert!(ada.line_with(part).starts_with("! "), "{part}");
        }
        ada.write("\n   \n/rooms\n");
        ada.line_with("lobby");
    });
}

#[test]
fn only_a_terminal_gets_escape_codes_and_peers_cannot_send_any() {
    let dir = Dir::new();
    let (mut ada, addr) = person(&dir, "ada", &[]);
    let mut eve = Node::start("eve", &["--bootstrap", &addr, "--nick", "eve"]);
    eve.event("member_joined");
    eve.say("\u{1b}[2J\u{7}clear\r\u{202e}\u{9b}2J");
    eve.say("one\n[lobby] bob (…abcdef): two");
    eve.say("the end");
    let mut seen = Vec::new();
    loop {
        let line = ada.next_line().expect("it lives");
        seen.push(line);
        if seen.last().is_some_and(|line| line.contains("the end")) {
            break;
        }
    }
    for line in &seen {
        assert!(!line.chars().any(|c| (c.is_control() && c != '\t') || c == '\u{202e}'), "{line:?}");
    }
    let forged = seen.iter().filter(|line| line.contains("bob")).collect::<Vec<_>>();
    assert!(forged.iter().all(|line| line.starts_with(' ')), "nobody speaks for bob: {forged:?}");
}

#[test]
fn without_input_messages_are_still_printed() {
    let dir = Dir::new();
    let (mut ada, addr) = person(&dir, "ada", &["--no-stdin"]);
    ada.close_input();
    let mut bob = Node::with_words("bob", &["run", "--listen", LOOPBACK, "--bootstrap", &addr]);
    bob.event("member_joined");
    bob.say("hear this");
    ada.line_with("hear this");
    ada.signal(rustix::process::Signal::INT);
    assert_eq!(ada.ends_within(Duration::from_secs(2)), Some(0));
}

/// A node at a terminal, which `script` (util-linux) makes. Its standard input are the keys.
struct Terminal {
    script: Child,
    keys: Option<ChildStdin>,
    /// What the terminal shows, as a file.
    typescript: String,
}

impl Terminal {
    fn open(dir: &Dir, eve: &mut Node, no_color: &str) -> Self {
        let program = env!("CARGO_BIN_EXE_warren");
        let quic = if cfg!(feature = "quic") { "--listen /ip4/127.0.0.1/udp/0/quic-v1" } else { "" };
        let run = format!(
            "{program} run --no-mdns --no-portmap --listen {LOOPBACK} {quic} --bootstrap {}",
            eve.addr
        );
        let typescript = dir.path("typescript");
        let mut command = Command::new("script");
        command.args(["-q", "-e", "-f", "-c", &run, &typescript]);
        command.env("NO_COLOR", no_color).env_remove("RUST_LOG").env("XDG_STATE_HOME", dir.path("state"));
        command.env("XDG_CONFIG_HOME", dir.path("config"));
        command.stdin(Stdio::piped()).stdout(Stdio::null());
        let mut script = command.spawn().expect("script starts");
        let keys = script.stdin.take();
        eve.event("member_joined");
        Terminal { script, keys, typescript }
    }

    fn press(&mut self, keys: &str) {
        self.keys.as_mut().expect("open").write_all(keys.as_bytes()).expect("it reads");
    }

    /// Waits until the terminal has shown a text, and returns all that it has shown.
    fn shows(&self, text: &str) -> String {
        until(&format!("'{text}' on the terminal"), || {
            let shown = String::from_utf8_lossy(&fs::read(&self.typescript).ok()?).into_owned();
            shown.contains(text).then_some(shown)
        })
    }

    /// The terminal hangs up: that ends the conversation.
    fn hang_up(mut self) {
        self.keys.take();
        until("the end of the node", || self.script.try_wait().expect("ours"));
    }
}

#[test]
#[ignore = "needs `script` of util-linux"]
fn a_terminal_gets_colours_unless_no_color_is_set() {
    for (no_color, coloured) in [("", true), ("1", false)] {
        let (dir, mut eve) = (Dir::new(), Node::start("eve", &["--nick", "eve"]));
        let terminal = Terminal::open(&dir, &mut eve, no_color);
        eve.say("hi");
        let shown = terminal.shows(": hi");
        assert_eq!(shown.contains("\u{1b}[3"), coloured, "{shown:?}");
        terminal.hang_up();
    }
}

/// However many lines arrive at once from a terminal that does not mark pastes, each is sent.
#[test]
#[ignore = "needs `script` of util-linux"]
#[cfg(feature = "terminal")]
fn a_long_paste_is_sent_line_by_line() {
    const LINES: usize = 300;
    let (dir, mut eve) = (Dir::new(), Node::start("eve", &[]));
    let mut terminal = Terminal::open(&dir, &mut eve, "");
    // Eve knows this node before it knows her.
    terminal.shows(" is in lobby");
    let lines: String = (0..LINES).map(|number| format!("line {number}\r")).collect();
    terminal.press(&lines);
    for number in 0..LINES {
        let line = eve.event("message");
        assert_eq!(line.text("text"), format!("line {number}"));
    }
    terminal.hang_up();
}

/// Whoever closes the window has left. Without a goodbye, a connection over QUIC would outlive the node for half a minute.
#[test]
#[ignore = "needs `script` of util-linux"]
#[cfg(feature = "quic")]
fn others_are_told_when_a_terminal_is_closed() {
    let words = ["run", "--quic-only", "--listen", "/ip4/127.0.0.1/udp/0/quic-v1"];
    let (dir, mut eve) = (Dir::new(), Node::with_words("eve", &words));
    let mut terminal = Terminal::open(&dir, &mut eve, "");
    let begin = Instant::now();
    terminal.script.kill().expect("ours");
    eve.event("member_left");
    assert!(begin.elapsed() < Duration::from_secs(5), "{:?}", begin.elapsed());
    terminal.hang_up();
}
