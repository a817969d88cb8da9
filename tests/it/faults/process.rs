//! The process on a sick machine: its log, its socket, its supervisor and its state directory.

use std::{
    fs::File,
    io::{Read, Write},
    process::Command,
};

use rustix::{
    fs::{CWD, Mode, OFlags},
    process::Signal,
};

use crate::net::{Dir, LOOPBACK, PATIENCE, Program, finish, quiet, until, warren};

#[test]
fn a_blocked_log_is_a_fault_that_holds_up_neither_commands_nor_the_end() {
    let dir = Dir::new();
    let (log, socket) = (dir.path("log"), dir.path("control"));
    rustix::fs::mkfifoat(CWD, &log, Mode::RWXU).expect("a pipe");
    let pipe = rustix::fs::open(&log, OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty());
    let pipe = File::from(pipe.expect("opens"));
    let fill = || while (&pipe).write(b"\n").is_ok() {};
    fill();
    let mut shell = Command::new("sh");
    shell.env_clear().env("HOME", dir.path("")).args(["-c", r#"exec "$@" >"$0" 2>&1"#, &log]);
    shell.arg(warren(&dir).get_program());
    shell.args(quiet(&["run", "-v", "--no-stdin", "--listen", LOOPBACK, "--control", &socket]));
    let mut node = Program::spawn("node", shell, &dir);
    let is_named = || finish(&dir, &["status", "--control", &socket]).stdout.contains("the log is blocked");
    until("the fault", || is_named().then_some(()));
    let mut text = String::new();
    until("the lines that have waited", || {
        (&pipe).read_to_string(&mut text).expect_err("the pipe stays open");
        (!is_named() && text.contains("made a new identity")).then_some(())
    });
    fill();
    node.signal(Signal::TERM);
    assert_eq!(node.ends_within(PATIENCE), Some(0));
}
