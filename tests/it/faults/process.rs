//! The process on a sick machine: its log, its socket, its supervisor and its state directory.

use std::{
    fs::{self, File},
    io::{Read, Write},
    os::{
        linux::net::SocketAddrExt,
        unix::{
            fs::chown,
            net::{SocketAddr, UnixDatagram},
        },
    },
    process::Command,
    sync::Arc,
};

use rustix::{
    fs::{CWD, FlockOperation, Mode, OFlags},
    process::Signal,
};
use warren_sim::in_virtual_time;

use super::{Machine, fault, until_sound};
use crate::{
    home::stop,
    net::{Dir, LOOPBACK, Node, PATIENCE, Program, finish, quiet, until, warren},
};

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

#[test]
fn a_removed_socket_is_made_again() {
    in_virtual_time(|| {
        let mut ada = Machine::start(&[]);
        fs::remove_file(ada.dir.path("control")).expect("removed");
        ada.node.program.until_logged("is made again");
        assert_eq!((ada.run("status", &[]).code, ada.stop()), (Some(0), Some(0)));
        assert!(fs::metadata(ada.dir.path("control")).is_err());
    });
}

#[test]
fn the_usual_socket_is_made_when_its_place_works() {
    let dir = Arc::new(Dir::new());
    let (run, socket) = (dir.file("run", "in the way", 0o600), dir.path("run/control"));
    let mut ada =
        Node::start_with(dir.clone(), "ada", &["run", "--listen", LOOPBACK], &[("RUNTIME_DIRECTORY", &run)]);
    fault(&mut ada, "unavailable", &socket);
    fs::remove_file(run).expect("removed");
    until_sound(&mut ada);
    assert_eq!(finish(&dir, &["status", "--control", &socket]).code, Some(0));
}

#[test]
fn systemd_learns_that_the_node_is_ready_and_alive() {
    let dir = Arc::new(Dir::new());
    let path = dir.path("notify");
    for (mark, addr) in [("", SocketAddr::from_pathname(&path)), ("@", SocketAddr::from_abstract_name(&path))]
    {
        let systemd = UnixDatagram::bind_addr(&addr.expect("a name")).expect("binds");
        systemd.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        let env =
            [("NOTIFY_SOCKET", &*format!("{mark}{path}")), ("WATCHDOG_USEC", "90000"), ("WATCHDOG_PID", "")];
        let _ada = Node::start_with(dir.clone(), "ada", &["run", "--listen", LOOPBACK], &env);
        for expected in ["READY=1", "WATCHDOG=1", "WATCHDOG=1"] {
            let mut message = [0; 32];
            let length = systemd.recv(&mut message).expect("a message");
            assert_eq!(&message[..length], expected.as_bytes());
        }
    }
}

#[test]
#[ignore = "needs root"]
fn a_run_as_root_leaves_the_files_to_the_owner_of_the_state() {
    let dir = Arc::new(Dir::new());
    let (state, copy) = (dir.path("kept"), dir.path("kept/copy"));
    fs::create_dir(&state).and_then(|()| chown(&state, Some(4321), Some(4321))).expect("root");
    let mut ada = Machine::start_in(&dir, &["--remember", "--identity-out", &copy]);
    let (map, peer) = (dir.file("map", [7; 40_000], 0o600), libp2p::PeerId::random().to_string());
    ada.node.invitation("den");
    for (command, words) in [
        ("allow", &[&*peer, "22"][..]),
        ("pub", &["--queue", "den/map", "--file", &map]),
        ("sub", &["den/map", "--since", "1h", "-n", "1", "--cursor", &dir.path("kept/cursor")]),
        ("send-file", &["--no-wait", "--copy", &peer, &map]),
    ] {
        assert_eq!(ada.run(command, words).code, Some(0), "{command}");
    }
    assert_eq!(ada.stop(), Some(0));
    let found = Command::new("find").args([&state, "-user", "0"]).output().expect("ends");
    assert_eq!(String::from_utf8_lossy(&found.stdout).trim(), copy);
}

#[test]
fn a_node_sends_its_own_home_and_keeps_the_lock_of_its_history() {
    let (mut ada, inbox) = (Machine::start(&["--remember"]), Dir::new());
    let rule = format!("from {} to {}", ada.node.peer, inbox.path(""));
    let bob = Node::beside(&ada.node, "bob", &["--accept-files", &rule]);
    ada.node.meets(&bob);
    ada.node.invitation("den");
    ada.dir.file("kept/letter", "dear bob", 0o600);
    fs::copy(ada.dir.path("kept/identity.key"), ada.dir.path("kept/copy-of-key")).expect("a copy");
    fs::create_dir_all(ada.dir.path("kept/transfers")).expect("a folder");
    let database = ada.dir.path("kept/conversation/history.db");
    for (switch, name) in [("--", "kept"), ("--copy", "kept-2")] {
        let sent = ada.run("send-file", &[switch, &bob.peer, &ada.dir.path("kept")]);
        assert!(sent.code == Some(0) && format!("{sent:?}").contains("transfers, links"), "{sent:?}");
        let has = |file| fs::metadata(inbox.path(&format!("{name}/{file}"))).is_ok();
        assert!(has("letter"));
        for secret in ["transfers", "identity.key", "private-rooms", "conversation", "copy-of-key"] {
            assert!(
                fs::metadata(ada.dir.path(&format!("kept/{secret}"))).is_ok() && !has(secret),
                "{switch} {secret}"
            );
        }
    }
    let link = ada.dir.path("link");
    fs::hard_link(&database, &link).expect("a link");
    let wal = format!("{database}-wal");
    for file in
        [&database, &link, &wal, &ada.dir.path("kept/identity.key"), &ada.dir.path("kept/private-rooms")]
    {
        for (command, words) in [
            ("send-file", &[&*bob.peer, file][..]),
            ("send-file", &["--copy", &bob.peer, file]),
            ("attach", &["--room", "den", file]),
            ("pub", &["--queue", "den/file", "--file", file]),
        ] {
            let ended = ada.run(command, words);
            assert!(
                ended.code == Some(1) && ended.stderr.contains("'warren backup'"),
                "{words:?}: {ended:?}"
            );
        }
        let sent = ada.node.ask("send_file", &[("peerId", &bob.peer), ("path", file)]);
        assert!(sent.text("message").contains("'warren backup'"), "{sent:?}");
    }
    let lock =
        rustix::fs::fcntl_lock(File::open(database).expect("there"), FlockOperation::NonBlockingLockShared);
    assert_eq!(lock, Err(rustix::io::Errno::AGAIN));
}

#[test]
fn no_new_key_is_made_under_a_disk_that_is_not_mounted() {
    let dir = Arc::new(Dir::new());
    let [usb, away, state, key, local] =
        ["usb", "away", "usb/warren", "usb/key", "local"].map(|name| dir.path(name));
    for options in [&["--state-dir", &state][..], &["--identity", &key, "--state-dir", &local]] {
        let words = [&["run", "--listen", LOOPBACK], options].concat();
        let mut ada = Node::start_in(dir.clone(), "ada", &words);
        ada.invitation("den");
        let peer = ada.peer.clone();
        stop(ada);
        fs::rename(&usb, &away).and_then(|()| fs::create_dir(&usb)).expect("unmounted");
        for words in [words.clone(), [&words[..], &["--check"]].concat()] {
            let ended = finish(&dir, &words);
            assert!(ended.code == Some(1) && ended.stderr.contains("not to be mounted"), "{ended:?}");
        }
        let lines: String =
            options.chunks(2).map(|pair| format!("{} {}\n", &pair[0][2..], pair[1])).collect();
        fs::create_dir_all(dir.path("other/warren")).expect("made");
        dir.file("other/warren/warren.conf", lines, 0o600);
        let contacts =
            warren(&dir).env("XDG_CONFIG_HOME", dir.path("other")).arg("contacts").output().expect("ends");
        assert!(String::from_utf8_lossy(&contacts.stderr).contains("not to be mounted"), "{contacts:?}");
        fs::rename(&away, &usb).expect("the mount point is still empty");
        assert_eq!(Node::start_in(dir.clone(), "ada", &words).peer, peer);
    }
    std::os::unix::fs::symlink(away, dir.path("link")).expect("a link");
    assert_eq!(finish(&dir, &["run", "--listen", LOOPBACK, "--identity", &dir.path("link")]).code, Some(1));
}
