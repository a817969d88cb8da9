//! Paths that are not UTF-8, as old disks and archives have them.

use std::{ffi::OsString, fs, os::unix::ffi::OsStringExt, path::Path, sync::Arc};

use crate::net::{Dir, LOOPBACK, Node, Program, finish_command, quiet, until, warren};

/// The text with each `é` in Latin-1.
fn latin1(text: &str) -> OsString {
    OsString::from_vec(text.split('é').map(str::as_bytes).collect::<Vec<_>>().join(&0xe9))
}

#[test]
fn paths_may_have_any_bytes_and_texts_may_not() {
    let dir = Arc::new(Dir::new());
    let path = |name: &str| latin1(&dir.path(name));
    fs::create_dir_all(path("été/café")).expect("made");
    fs::write(path("été/café/thé"), "green")
        .and_then(|()| fs::write(path("été/réglages"), "nick bob"))
        .expect("written");
    let command = |words: &[&str]| {
        let mut command = warren(&dir);
        command.args(quiet(words).into_iter().map(latin1)).current_dir(path("été"));
        command
    };
    let run = |words: &[&str]| finish_command(&dir, command(words));
    let mut ada = Node::lasting(&dir, "ada", &[]);
    let (rule, socket) = (format!("from {} to {}", ada.peer, dir.path("entrée")), dir.path("ada.socket"));
    // With an invitation, the program executes itself again.
    let invited = ada.done("invite", &[("room", "den"), ("role", "member")]);
    let words =
        ["run", "--no-stdin", "--listen", LOOPBACK, "--no-discovery", "--room", invited.text("invitation")];
    let paths = ["--state-dir", "état", "--config", "réglages", "--control", "clé", "--accept-files", &rule];
    let addr = ada.addr.clone();
    let start =
        || Program::spawn("bob", command(&[&words[..], &paths, &["--bootstrap", &addr]].concat()), &dir);
    let bob = start();
    ada.wait("bob", |event| event.text("nick") == "bob");
    let arguments = fs::read(format!("/proc/{}/cmdline", bob.pid())).expect("it runs");
    assert!(!String::from_utf8_lossy(&arguments).contains(invited.text("invitation")));
    for (switch, number) in [("--", ""), ("--copy", "-2")] {
        let ended = run(&["send-file", "--control", &socket, switch, "bob", "café", "café/thé"]);
        assert_eq!(ended.code, Some(0), "{ended:?}");
        for name in [format!("entrée/caf%E9{number}/thé"), format!("entrée/th%E9{number}")] {
            assert_eq!(fs::read(path(&name)).expect("arrived"), b"green");
        }
    }
    drop(bob);
    let _bob = start();
    let list =
        || Some(run(&["ctl", "--json", "--control", "clé", "files"])).filter(|ended| ended.code == Some(0));
    assert_eq!(until("bob's list", list).stdout.matches(r"/entr\u0000xE9e/").count(), 4);
    assert!(Path::new(&path("été/état/transfers/3")).exists());
    assert!(
        run(&["send-file", "--control", &socket, "bob", "oublié"]).stderr.contains(r"'oubli\xE9': No such")
    );
    for words in [&["ctl", "--control", &socket, "send", "café"][..], &["run", "--check", "--nick", "café"]]
    {
        let ended = run(words);
        assert!(ended.code == Some(2) && ended.stderr.contains(r"'caf\xE9' is not UTF-8"), "{ended:?}");
    }
}
