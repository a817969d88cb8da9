//! What `--check` says of files and directories.

use std::{
    fs::{self, File},
    os::unix::{
        fs::{PermissionsExt, symlink},
        process::CommandExt,
    },
    process::Command,
};

use crate::net::{Dir, LOOPBACK, finish, finish_command, warren};

/// Checks options in a directory, as a user to whom modes apply. Returns the exit code and the errors.
fn check(dir: &Dir, options: &[&str]) -> (Option<i32>, String) {
    // The program is passed as an open file, since another user may have no access to its directory.
    let program = File::open(env!("CARGO_BIN_EXE_warren")).expect("the program");
    let mut command = Command::new("/proc/self/fd/0");
    command.args(["run", "--check"]).args(options).stdin(program);
    command.env_clear().env("HOME", dir.path("shut")).current_dir(dir.path(""));
    if rustix::process::geteuid().is_root() {
        command.uid(65_534);
    }
    let output = command.output().expect("it runs");
    (output.status.code(), String::from_utf8(output.stderr).expect("text"))
}

fn places() -> Dir {
    // Where another user can reach it.
    let dir = Dir::with_prefix("/tmp/warren-check-");
    for (name, mode) in [("", 0o755), ("open", 0o777), ("used", 0o777), ("old", 0o777), ("shut", 0o555)] {
        fs::create_dir_all(dir.path(name)).expect("a directory");
        fs::set_permissions(dir.path(name), fs::Permissions::from_mode(mode)).expect("its mode");
    }
    for (name, mode) in
        [("file", 0o644), ("used/history.db", 0o444), ("used/mail", 0), ("old/history", 0o644)]
    {
        dir.file(name, "x", mode);
    }
    symlink("unmounted/disk", dir.path("open/link")).expect("a link");
    dir
}

#[test]
fn a_path_that_cannot_be_used_is_refused() {
    let dir = places();
    let inbox = format!("from room den to {}", dir.path("shut"));
    let long = format!("open/{}", "x".repeat(200));
    for (option, value, named) in [
        ("--history", "shut", "'shut'"),
        ("--history", "shut/a/b", "'shut/a/b'"),
        ("--history", "file", "Not a directory"),
        ("--history", "file/a", "Not a directory"),
        ("--history", "open/link", "'open/link'"),
        ("--history", "used", "'used/history.db'"),
        ("--state-dir", "shut", "'shut'"),
        ("--state-dir", "used", "'used/mail'"),
        ("--identity", "shut/key", "'shut/key'"),
        ("--identity", "used/mail", "'used/mail'"),
        ("--identity", "file", "holds no libp2p private key"),
        ("--identity-out", "shut/key", "'shut/key'"),
        ("--identity-out", "open", "another kind of file"),
        ("--control", "shut/control", "'shut/control'"),
        ("--control", "old/history", "another kind of file"),
        ("--control", &long, &long),
        ("--accept-files", &inbox, "received files"),
    ] {
        let (code, errors) = check(&dir, &[option, value]);
        assert!(code == Some(1) && errors.contains(named), "{option} {value}: {code:?} {errors}");
    }
    assert_eq!(finish(&dir, &["relay", "--check", "--history", "/proc/said"]).code, Some(1), "also for root");
}

#[test]
fn what_a_start_can_make_or_do_without_passes_and_nothing_is_made() {
    let dir = places();
    let changed =
        || ["open", "old"].map(|name| fs::metadata(dir.path(name)).and_then(|dir| dir.modified()).ok());
    let before = changed();
    for options in [
        "--state-dir open/a/b --history open/c/d --control open/e/f --identity-out open/g",
        "--state-dir old --history old/history",
        "--identity open/key --remember",
    ] {
        assert_eq!(check(&dir, &Vec::from_iter(options.split(' '))), (Some(0), String::new()), "{options}");
    }
    assert_eq!(changed(), before);
    let (code, errors) =
        check(&dir, &["--accept-files", &format!("from room den to {}", dir.path("shut/in"))]);
    assert!(code == Some(0) && errors.contains("state directory") && errors.contains("shut/in"), "{errors}");
}

#[test]
fn options_that_cannot_work_as_meant_are_refused() {
    let dir = Dir::new();
    for (options, why) in [
        ("--history disk --plain", "--history and --plain"),
        ("--history disk --keep-bytes 0", "--history and --keep-bytes 0"),
        ("--remember --secret-key-seed 1", "--remember needs a directory"),
        ("--no-stdin --sync always", "--sync has no effect"),
        ("--remember --plain --keep-disk 1G", "--keep-disk has no effect"),
        ("--mqtt-room den", "--mqtt-room has no effect"),
        ("--web-grants", "--web-grants has no effect"),
        ("--dht public --no-discovery", "--dht has no effect"),
        ("--stun-server 127.0.0.1:9 --tcp-only", "--stun-server has no effect"),
        ("--plain --batch-texts den", "--batch-texts has no effect"),
    ] {
        let ended = finish(&dir, &Vec::from_iter(["run", "--check"].into_iter().chain(options.split(' '))));
        assert!(ended.code == Some(2) && ended.stderr.contains(why), "{options}: {ended:?}");
    }
    for (text, code, why) in
        [("history disk\nplain\n", 2, "--plain"), ("mqtt-room den\n", 0, "has no effect")]
    {
        let ended = finish(&dir, &["run", "--check", "--config", &dir.file("conf", text, 0o600)]);
        assert!(ended.code == Some(code) && ended.stderr.contains(why), "{text}: {ended:?}");
    }
}

#[test]
fn a_node_that_is_to_remember_takes_no_temporary_key() {
    let dir = Dir::new();
    for (home, code) in [(None, 2), (Some(dir.file("no-folder", "", 0o600)), 1)] {
        let mut command = warren(&dir);
        command.args(["run", "--remember", "--json", "--no-discovery", "--listen", LOOPBACK]);
        command.env_remove("HOME").env_remove("XDG_STATE_HOME").envs(home.map(|home| ("HOME", home)));
        let ended = finish_command(&dir, command);
        assert!(ended.code == Some(code) && ended.stdout.is_empty(), "{ended:?}");
    }
}
