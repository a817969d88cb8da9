//! Files and streams as editors and shells save them, and input past a limit.

use std::{fs, io::Write, process::Command, sync::Arc};

use warren::{Keypair, internal::limits};

use crate::net::{Dir, Ended, LOOPBACK, Node, PATIENCE, Program, finish, finish_command, until, warren};

/// A text as Notepad, PowerShell, `iconv` and an old Mac save it.
pub(crate) fn ways(text: &str) -> [Vec<u8>; 4] {
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    [
        windows.clone().into(),
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_be_bytes).collect(),
        text.replace('\n', "\r").into(),
    ]
}

fn node(dir: &Arc<Dir>, options: &[&str]) -> Node {
    Node::at_home(dir, "node", options)
}

/// Runs the program with a file as its input.
fn piped(dir: &Dir, words: &[&str], input: &[u8]) -> Ended {
    let mut command = warren(dir);
    command.args(words).stdin(fs::File::open(dir.file("input", input, 0o600)).expect("opens"));
    finish_command(dir, command)
}

/// A `warren sub` that follows its room, which no other client is in.
fn follower(dir: &Dir, room: &str, options: &[&str]) -> Program {
    let sub = Program::start("sub", dir, &[&["sub", room], options].concat());
    let name = room.split('/').next().expect("a name");
    until("the room", || finish(dir, &["ctl", "rooms"]).stdout.contains(name).then_some(()));
    sub
}

#[test]
fn the_files_of_a_node_mean_the_same_however_they_are_saved() {
    let peers = [(); 2].map(|()| Keypair::generate_ed25519().public().to_peer_id().to_string());
    let config = "```\n; mine\nNick: Zoë\u{a0}\n\nroom attic #upstairs\nroom = shed\nROOM yard # outside\nno_stdin = false\n";
    let muted = format!("{} # loud\n\n{} \n", peers[0], peers[1]);
    for way in 0..4 {
        let dir = Arc::new(Dir::new());
        fs::create_dir(dir.path("kept")).expect("a directory");
        let save = |name, text| dir.file(name, &ways(text)[way], 0o600);
        let (config, rooms) = (save("config", config), save("rooms", "küche # downstairs\n \n# none\n"));
        save("kept/muted", &muted);
        let mut node =
            node(&dir, &["--config", &config, "--room-file", &rooms, "--state-dir", &dir.path("kept")]);
        let status = node.done("whoami", &[]);
        assert_eq!(status.text("nick"), "Zoë");
        assert_eq!(status.texts("rooms"), ["attic", "shed", "yard", "küche"], "{way}");
        let muted = node.done("muted", &[]).list("muted");
        assert!(
            peers.iter().all(|peer| muted.iter().any(|one| one.text("peerId") == peer)),
            "{way}: {muted:?}"
        );
    }
}

#[test]
fn an_error_of_a_file_names_file_line_and_cause() {
    let dir = Dir::new();
    for (option, content, cause) in [
        ("--config", &b"nick ada\r\nroom K\xfcche\r\n"[..], "Windows-1252"),
        ("--room-file", b"attic\rK\xfcche\r", "Windows-1252"),
        ("--room-file", b"\xff\xfed\0e\0n\0\n\0kitchen\n", "a mix with UTF-16"),
        ("--room-file", b"attic\nshed yard\n", "' '"),
        ("--room-file", b"#\0\n\0d\0e\0n\0", "without a byte-order mark"),
        ("--room-file", b"attic\nwarren:den?p&a=BMCo\nTQIG\n", "copy the whole line"),
        ("--config", b"nick ada\nroom shed, yard\n", "repeat the line"),
        ("--config", b"nick ada\nroom shed ; outside\n", "a comment begins with ' # '"),
        ("--config", b"nick ada\npublish # Rules\n", "in quotes"),
        ("--config", b"nick ada\n[rooms]\n", "section"),
        ("--config", b"tcp-only\nquic-only\nnick ada\n", "cannot be used together"),
        ("--config", b"nick ada\nmqtt 127.0.0.1:1883\n", "needs a room"),
    ] {
        let file = dir.file("bad", content, 0o600);
        let Ended { code, stderr, .. } = finish(&dir, &["run", "--check", option, &file]);
        assert!(
            code == Some(2) && [&file, "line 2", cause].iter().all(|part| stderr.contains(part)),
            "{stderr}"
        );
    }
    let doubtful = finish(&dir, &["run", "--check", "--config", &dir.file("odd", "\nnick ada #me\n", 0o600)]);
    assert!(doubtful.code == Some(0) && doubtful.stderr.contains("line 2: all of 'ada #me'"), "{doubtful:?}");
}

#[test]
fn what_may_be_meant_otherwise_is_kept_with_a_warning() {
    let dir = Dir::new();
    for (option, content, warning) in [
        ("--room-file", "attic\nden,shed\n", "line 2: all of 'den,shed' is one room"),
        ("--room-file", "room=den\n", "line 1: all of 'room=den' is one room"),
        ("--config", "room den\nbatch-texts “den”\n", "if you mean 'den'"),
        ("--config", "history C:\\Users\\ada\n", "is one name in the working directory"),
    ] {
        let mut command = warren(&dir);
        // The check wants to write to the working directory.
        command.current_dir(dir.path("")).args(["run", "--check", option, &dir.file("odd", content, 0o600)]);
        let ended = finish_command(&dir, command);
        assert!(ended.code == Some(0) && ended.stderr.contains(warning), "{ended:?}");
    }
}

#[test]
fn commands_in_json_are_read_however_they_are_saved() {
    let words = ["run", "--json", "--listen", LOOPBACK, "--no-discovery", "--no-mdns", "--no-portmap"];
    for input in ways("{\"cmd\":\"nick\",\"nick\":\"Zoë\"}\u{a0}\n\n{\"cmd\":\"whoami\"}\n") {
        let Ended { stdout, .. } = piped(&Dir::new(), &words, &input);
        let answers: Vec<&str> = stdout.lines().filter(|line| line.contains(r#""event":"ok""#)).collect();
        assert!(answers.len() == 2 && answers[1].contains("Zoë") && !stdout.contains("bad_json"), "{stdout}");
    }
}

#[test]
fn piped_lines_are_the_same_messages_however_they_are_saved() {
    let dir = Arc::new(Dir::new());
    let _node = node(&dir, &[]);
    let mut sub = follower(&dir, "attic", &["--escape"]);
    for input in ways("Grüße 🦫\n\n # 2 \n") {
        assert_eq!(piped(&dir, &["pub", "attic"], &input).code, Some(0));
        assert_eq!([sub.next_line(), sub.next_line()], ["Grüße 🦫", " # 2 "].map(|text| Some(text.into())));
    }
    assert_eq!(piped(&dir, &["pub", "attic", "--file", "-"], &ways("a\nb")[1]).code, Some(0));
    assert_eq!(sub.next_line().as_deref(), Some(r"a\r\nb"));
    let mixed = piped(&dir, &["pub", "attic"], b"one\r\nt\0w\0o\0\r\0\n\0");
    assert!(mixed.stderr.contains("line 2") && mixed.stderr.contains("UTF-16"), "{mixed:?}");
    for words in [&["pub", "attic"][..], &["pub", "attic", "--file", "-"]] {
        let unmarked = piped(&dir, words, b"o\0n\0e\0\n\0");
        assert!(unmarked.code != Some(0) && unmarked.stderr.contains("byte-order mark"), "{unmarked:?}");
    }
    let ansi = piped(&dir, &["pub", "attic"], b"\nGr\xfc\xdfe\n");
    assert!(ansi.stderr.contains("line 2") && ansi.stderr.contains("Windows-1252"), "{ansi:?}");
}

#[test]
fn what_sub_prints_is_harmless_or_reads_back() {
    let dir = Arc::new(Dir::new());
    let _node = node(&dir, &[]);
    let mut plain = follower(&dir, "attic", &["--names"]);
    assert_eq!(finish(&dir, &["pub", "attic", "{\n\"a\": \"\u{200f}ש\x1b\"\n}"]).code, Some(0));
    let line = plain.next_line().expect("a line");
    assert_eq!(line, "[attic] you: { \"a\": \"\u{200f}ש\u{fffd}\" }");

    let mut escaped = follower(&dir, "shed/#", &["--escape"]);
    assert_eq!(piped(&dir, &["pub", "shed/a", "--file", "-"], b"\xff\xfea\0\r\n\\").code, Some(0));
    let line = escaped.next_line().expect("a line");
    assert_eq!(line, r"\xff\xfea\x00\r\n\\", "data is not taken for a text");
    assert_eq!(
        piped(&dir, &["pub", "shed/a", "--escape"], format!("{line}\n\\c\n").as_bytes()).code,
        Some(0)
    );
    assert_eq!([escaped.next_line(), escaped.next_line()], [Some(line), Some(r"\c".into())]);
}

#[test]
fn the_line_behind_a_very_long_one_is_read() {
    let dir = Dir::new();
    let mut node = Program::start("node", &dir, &["run", "--json", "--listen", LOOPBACK, "--no-discovery"]);
    let (mut input, megabyte) = (node.take_input(), vec![b'x'; 1 << 20]);
    input.write_all(&megabyte).expect("writes");
    node.line_with(&format!("more than {} bytes", limits::LINE_BYTES));
    (0..100).for_each(|_| input.write_all(&megabyte).expect("writes"));
    input.write_all(b"\n{\"cmd\":\"whoami\",\"id\":\"behind\"}\n").expect("writes");
    node.line_with("behind");
    drop(input);
    assert_eq!(node.ends_within(PATIENCE), Some(0));
}

#[test]
fn endless_input_is_refused_with_its_limit_in_the_memory_of_a_router() {
    let dir = Arc::new(Dir::new());
    let _node = node(&dir, &[]);
    let run = format!("run --no-mdns --no-portmap --no-discovery --control off --listen {LOOPBACK}");
    let mqtt = "run --check --mqtt 127.0.0.1:1883 --mqtt-room den";
    for (words, limit) in [
        ("pub den".to_owned(), limits::TEXT_BYTES as u64),
        ("pub den --file -".into(), limits::TEXT_BYTES as u64),
        ("ctl send".into(), limits::TEXT_BYTES as u64),
        ("pub den/a".into(), 16 << 20),
        ("pub den/a --escape".into(), 16 << 20),
        ("pub den/a --file -".into(), 16 << 20),
        (format!("{run} --json"), 1 << 31),
        ("run --check --config /dev/zero".into(), limits::CONFIG_FILE_BYTES),
        ("run --check --room-file /dev/zero".into(), limits::CONFIG_FILE_BYTES),
        (format!("{mqtt} --mqtt-users /dev/zero"), limits::MQTT_USERS_BYTES),
        (format!("{mqtt} --mqtt-acl /dev/zero"), limits::MQTT_USERS_BYTES),
        (format!("{mqtt} --mqtt-cert /dev/zero --mqtt-key /dev/zero"), limits::MQTT_USERS_BYTES),
    ] {
        let (warren, mut shell) = (warren(&dir), Command::new("sh"));
        shell.env_clear().envs(warren.get_envs().filter_map(|(name, value)| Some((name, value?))));
        // The limit is on data, since the code of a development build alone would fill a router.
        shell
            .args(["-c", &format!("ulimit -d 27648 && exec \"$0\" {words} </dev/zero")])
            .arg(warren.get_program());
        let Ended { code, stderr, .. } = finish_command(&dir, shell);
        assert!(
            matches!(code, Some(1 | 2)) && stderr.contains(&format!(" {limit} bytes")),
            "{words}: {stderr}"
        );
    }
}
