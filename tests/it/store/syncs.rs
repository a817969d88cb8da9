//! The order of the system calls by which files reach the disk.

use std::{fs, path::Path, process::Command, sync::Arc, thread};

use crate::net::{Dir, LOOPBACK, Node, finish, finish_command, quiet, until, warren};

/// A successful system call: its name, and the paths among its arguments.
type Call = (String, Vec<String>);

/// Runs the program to its end under strace.
fn traced(dir: &Dir, words: &[&str]) -> Vec<Call> {
    let (plain, log) = (warren(dir), dir.path(&format!("{}.trace", words[0])));
    let mut command = Command::new("strace");
    // With -D the program itself is the child, which ends with the test.
    command.args(["-Dfyzq", "-o", &log, "-e", "trace=fsync,syncfs,/^rename,/^mkdir"]);
    command.arg(plain.get_program()).args(quiet(words));
    for (name, value) in plain.get_envs() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    let ended = finish_command(dir, command);
    assert_eq!(ended.code, Some(0), "{ended:?}");
    let call = |line: &str| {
        let (name, arguments) = line.split_once(' ')?.1.trim_start().split_once('(')?;
        let paths = arguments.split(['"', '<', '>']).filter(|part| Path::new(part).starts_with(dir.path("")));
        Some((name.to_owned(), paths.map(String::from).collect()))
    };
    fs::read_to_string(log).expect("a trace").lines().filter_map(call).collect()
}

/// The calls behind the first one that syncs a path.
fn after_sync<'a>(calls: &'a [Call], path: &Path, is_in_bulk: bool) -> Option<&'a [Call]> {
    let syncs = |(name, paths): &Call| {
        name == "fsync" && paths.iter().any(|synced| Path::new(synced) == path)
            || name == "syncfs" && is_in_bulk
    };
    calls.iter().position(syncs).map(|at| &calls[at + 1..])
}

/// Whether the calls sync a path, and then its directory.
fn settles(calls: &[Call], path: &str, is_in_bulk: bool) -> bool {
    let path = Path::new(path);
    after_sync(calls, path, is_in_bulk).and_then(|rest| after_sync(rest, path.parent()?, false)).is_some()
}

/// Checks each rename and each new directory, and returns their paths.
fn new_names(calls: &[Call]) -> Vec<&str> {
    let mut names = Vec::new();
    for (at, (name, paths)) in calls.iter().enumerate() {
        match &paths[..] {
            [from, to] if name.starts_with("rename") => {
                let is_synced = after_sync(&calls[..at], Path::new(from), from.contains(".part")).is_some();
                assert!(is_synced, "{from} is not synced before its rename");
                assert!(
                    settles(&calls[at..], to, from.contains(".part/")),
                    "{to} is not synced after its rename"
                );
                names.push(&**to);
            }
            [made] if name.starts_with("mkdir") && !made.contains("/.warren-") => {
                assert!(settles(&calls[at..], made, false), "the directory {made} is not synced");
                names.push(made);
            }
            _ => {}
        }
    }
    names
}

#[test]
#[ignore = "needs strace"]
fn each_file_is_synced_under_its_final_name_and_then_its_directory() {
    let dir = Arc::new(Dir::new());
    let [adas, bobs, state, history, cursor] =
        ["ada.socket", "bob.socket", "deep/bob", "rooms", "cursor"].map(|name| dir.path(name));
    let run = ["run", "--listen", LOOPBACK, "--no-discovery", "--control"];
    let mut ada = Node::start_in(dir.clone(), "ada", &[&run[..], &[&adas]].concat());
    let (rule, addr) = (format!("from {} to {}", ada.peer, dir.path("in")), ada.addr.clone());
    let options = [&bobs, "--no-stdin", "--nick", "bob", "--bootstrap", &addr, "--accept-files", &rule];
    let words = [&run[..], &options, &["--state-dir", &state, "--history", &history]].concat();
    let ctl = |socket: &str, words: &[&str]| {
        (finish(&dir, &[&["ctl", "--control", socket], words].concat()).code == Some(0)).then_some(())
    };
    fs::create_dir(dir.path("album")).expect("made");
    let small: Vec<_> = (0..9).map(|n| dir.file(&format!("album/{n}"), "x", 0o600)).collect();
    let photo = dir.file("photo", [7; 100_000], 0o600);
    let calls = thread::scope(|scope| {
        let bob = scope.spawn(|| traced(&dir, &words));
        ada.wait("bob", |event| event.text("nick") == "bob");
        ctl(&adas, &["send-file", "bob", &photo, &dir.path("album")]).expect("sent");
        let bundle: Vec<_> =
            ["send-file", "bob"].into_iter().chain(small.iter().map(String::as_str)).collect();
        ctl(&adas, &bundle).expect("sent");
        ctl(&adas, &["attach", &photo]).expect("attached");
        // `save` also finds a message that still waits for its turn, whose body the node does not keep yet.
        until("its delivery", || {
            let status = finish(&dir, &["ctl", "--control", &bobs, "--json", "status"]);
            status.stdout.contains(r#""delivered":1"#).then_some(())
        });
        until("the attachment", || ctl(&bobs, &["save", "--dir", &dir.path("album")]));
        ctl(&bobs, &["quit"]).expect("it ends");
        bob.join().expect("a trace")
    });
    let names = new_names(&calls);
    let stored = ["deep", "deep/bob/identity.key", "deep/bob/transfers/0", "rooms/bodies"];
    for name in stored.into_iter().chain(["in", "in/photo", "in/album", "in/8"]) {
        assert!(names.contains(&&*dir.path(name)), "{name} is not among {names:?}");
    }
    let body =
        fs::read_dir(dir.path("rooms/bodies")).expect("there").flatten().next().expect("a body").path();
    assert!(settles(&calls, body.to_str().expect("text"), false));
    for name in ["album/photo", "rooms/history.db", "rooms/history.db-wal"] {
        assert!(settles(&calls, &dir.path(name), false), "{name}");
    }
    let calls = traced(&dir, &["sub", "--control", &adas, "--cursor", &cursor, "--timeout", "1", "lobby"]);
    assert_eq!(new_names(&calls), [&cursor]);
}
