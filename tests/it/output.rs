//! Output that cannot be written: a reader that has read enough, a full disk. And a system without another thread.

use std::{
    fs::File,
    io,
    os::unix::process::CommandExt,
    process::{Output, Stdio},
};

use crate::net::{Dir, LOOPBACK, warren};

/// Runs the program with these files for its output and its errors.
fn run(
    dir: &Dir,
    words: &[&str],
    stdout: impl Into<Stdio>,
    stderr: impl Into<Stdio>,
) -> (Option<i32>, String) {
    let Output { status, stderr, .. } =
        warren(dir).args(words).stdout(stdout).stderr(stderr).output().expect("starts");
    (status.code(), String::from_utf8(stderr).expect("text"))
}

fn full() -> File {
    File::options().write(true).open("/dev/full").expect("it is there")
}

fn without_reader() -> io::PipeWriter {
    io::pipe().expect("a pipe").1
}

#[test]
fn a_full_disk_is_an_error_and_a_reader_that_ends_is_none() {
    let dir = Dir::new();
    let mut cases: Vec<&[&str]> = vec![
        &["--help"],
        &["--version"],
        &["run", "--help"],
        &["relay", "help"],
        &["ctl", "send", "--help"],
        &["id"],
        &["id", "--json"],
        &["run", "--json", "--no-mdns", "--no-portmap", "--listen", LOOPBACK],
        &["run", "--no-mdns", "--no-portmap", "--listen", LOOPBACK],
    ];
    if cfg!(feature = "stun") {
        cases.extend([&["nat", "--no-portmap"][..], &["nat", "--no-portmap", "--json"]]);
    }
    for words in cases {
        let (code, stderr) = run(&dir, words, full(), Stdio::piped());
        let is_one_line = stderr.starts_with("warren: ") && stderr.lines().count() == 1;
        assert!(code == Some(1) && is_one_line && stderr.contains("No space left"), "{words:?}: {stderr}");
        assert_eq!(run(&dir, words, without_reader(), Stdio::piped()), (Some(0), String::new()), "{words:?}");
    }
}

#[test]
fn errors_that_cannot_be_written_change_nothing() {
    let dir = Dir::new();
    for (words, code) in [
        (&["dance"][..], 2),
        (&["id", "--identity", "/"], 1),
        (&["run", "-vvv", "--no-mdns", "--no-portmap", "--listen", LOOPBACK], 0),
    ] {
        assert_eq!(run(&dir, words, Stdio::null(), full()).0, Some(code), "{words:?}");
        assert_eq!(run(&dir, words, Stdio::null(), without_reader()).0, Some(code), "{words:?}");
    }
}

#[test]
fn without_threads_there_is_an_error() {
    let dir = Dir::new();
    let limited = |uid: Option<u32>| {
        // Some shells have another letter for it.
        let limit = "ulimit -u 1 2>/dev/null || ulimit -p 1";
        // The program is passed as an open file, since another user may have no access to its directory.
        let script = format!("{limit}; exec /proc/self/fd/3 \"$@\" 3<&0 </dev/null");
        let program = File::open(env!("CARGO_BIN_EXE_warren")).expect("the program");
        let mut command = std::process::Command::new("sh");
        command.args(["-c", &script, "warren", "run", "--no-mdns", "--no-portmap"]);
        command.args(["--listen", LOOPBACK]).env("HOME", dir.path("")).stdin(program);
        uid.map(|uid| command.uid(uid));
        command.output().expect("a shell")
    };
    // The limit is not for root.
    let is_root = rustix::process::geteuid().is_root();
    let Output { status, stderr, .. } = limited(is_root.then_some(65_534));
    let stderr = String::from_utf8(stderr).expect("text");
    assert!(status.code() == Some(1) && stderr.starts_with("warren: cannot start a thread"), "{stderr}");
}
