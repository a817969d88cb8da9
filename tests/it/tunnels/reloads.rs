//! After a reload, failed or not, a peer has exactly the permissions that the saved configuration gives.

use std::{fs, io::Write as _, net::TcpListener, process::Command};

use rustix::process::Signal;
use warren_base::testing::effort;

use super::{Machine, connect, ports::pair};
use crate::{
    home::{echo, is_echoed},
    net::{Dir, LOOPBACK, Program, finish, until},
};

/// What else the user has done to the file, and whether a reload then fails. `PEER` stands for the peer that has the
/// permissions, `EMPTY` for an empty file and `BUSY` for a port that is in use.
const MISHAPS: [(&[u8], bool); 14] = [
    (b"", false),
    (b"external /ip4/192.0.2.1/tcp/1", false),
    (b"forward BUSY PEER:22", false),
    (b"dance", true),
    (b"udp-port 70000", true),
    (b"nick J\xfcrgen", true),
    (b"tcp-only\nquic-only", true),
    (b"room-file /nonexistent/rooms", true),
    (b"room-file EMPTY", true),
    (b"mqtt 1883\nmqtt-room den\nmqtt-users /nonexistent/users", true),
    (b"allow-forward some from PEER", true),
    (b"operator stranger", true),
    (b"allow stranger\ndeny nobody", true),
    (b"forward BUSY PEER:22\nforward BUSY PEER:23", true),
];

/// Whether `ada` can use a permission at `pi`: a port, or without one the permission `operator`.
fn can_use(ada: &Machine, pi: &Machine, port: Option<u16>) -> bool {
    let ended = match port {
        Some(port) => ada.run(&["forward", "--stdio", &format!("{}:{port}", pi.node.peer)], "knock\n"),
        None => ada.run(&["ctl", "--peer", &pi.node.peer, "rooms"], ""),
    };
    let refusal = if port.is_some() { "not allowed" } else { "operator" };
    assert!(ended.code == Some(0) || ended.stderr.contains(refusal), "{ended:?}");
    ended.code == Some(0)
}

fn lines(permissions: &[Option<u16>], peer: &str) -> Vec<Vec<u8>> {
    let line = |permission: &Option<u16>| match permission {
        Some(port) => format!("allow-forward {port} from {peer}").into_bytes(),
        None => format!("operator {peer}").into_bytes(),
    };
    permissions.iter().map(line).collect()
}

#[test]
fn a_deleted_permission_ends_and_the_others_stay_whatever_else_is_wrong() {
    let (ada, mut pi) = pair(&[]);
    let all = [Some(echo()), Some(echo()), None];
    let busy = TcpListener::bind("127.0.0.1:0").expect("binds");
    let busy_port = busy.local_addr().expect("bound").port().to_string();
    let empty = pi.dir.file("empty", "", 0o600);
    for seed in 0..effort(1, 20) * MISHAPS.len() {
        let mut random = fastrand::Rng::with_seed(seed as u64);
        pi.dir.file("config", lines(&all, &ada.node.peer).join(&b'\n'), 0o600);
        pi.node.done("reload", &[]);

        let mut saved = all.to_vec();
        random.shuffle(&mut saved);
        saved.truncate(random.usize(..all.len()));
        let (mishap, fails) = MISHAPS[seed % MISHAPS.len()];
        let mishap = match str::from_utf8(mishap) {
            Ok(text) => text
                .replace("BUSY", &busy_port)
                .replace("PEER", &ada.node.peer)
                .replace("EMPTY", &empty)
                .into(),
            Err(_) => mishap.to_vec(),
        };
        let mut file = lines(&saved, &ada.node.peer);
        file.insert(random.usize(..=file.len()), mishap);
        file.push(b"# the end".to_vec());
        pi.dir.file("config", file.join(&b'\n'), 0o600);

        let ended = pi.run(&["reload"], "");
        assert_eq!(ended.code, Some(fails.into()), "seed {seed}: {ended:?}");
        let faults = pi.node.done("status", &[]).list("faults");
        assert_eq!(faults.iter().any(|fault| fault.text("subject") == "reload"), fails, "seed {seed}");
        for permission in all {
            assert_eq!(
                can_use(&ada, &pi, permission),
                saved.contains(&permission),
                "seed {seed}: {permission:?}"
            );
        }
    }
}

#[test]
fn an_empty_or_deleted_file_closes_open_connections_but_not_those_of_stored_permissions() {
    for is_deleted in [false, true] {
        let [configured, stored] = [echo(), echo()];
        let (ada, mut pi) = pair(&[&configured]);
        pi.node.done("allow", &[("peer", &ada.node.peer), ("rights", &stored.to_string())]);
        let forwards = [configured, stored].map(|port| ada.forward(&pi, port));
        let streams = forwards.each_ref().map(|(_, addr)| connect(addr));
        assert!(streams.iter().all(is_echoed));
        let file = pi.dir.file("config", "", 0o600);
        if is_deleted {
            fs::remove_file(file).expect("removes");
        }
        pi.node.program.signal(Signal::HUP);
        pi.node.program.until_logged("only the permissions follow the file");
        until("the end of the connection", || (!is_echoed(&streams[0])).then_some(()));
        assert!(is_echoed(&streams[1]));
    }
}

#[test]
fn a_mistyped_line_or_an_unreadable_file_locks_nobody_out() {
    let port = echo();
    let (ada, mut pi) = pair(&[&port]);
    let file = pi.dir.file("config", format!("allow-forward {port} form {}", ada.node.peer), 0o600);
    for _ in 0..2 {
        assert_eq!(pi.node.ask("reload", &[]).text("event"), "error");
        assert!(can_use(&ada, &pi, Some(port)));
        assert!(pi.run(&["status"], "").stdout.contains("stays in force"));
    }
    fs::remove_file(&file).and_then(|()| fs::create_dir(&file)).expect("a folder in its place");
    assert!(pi.node.ask("reload", &[]).text("message").contains("stay as they were"));
    assert!(can_use(&ada, &pi, Some(port)));
}

#[test]
fn a_permission_ends_while_an_earlier_reload_waits_for_a_file() {
    let port = echo();
    let (ada, pi) = pair(&[&port]);
    let dir = Dir::new();
    let pipe = dir.path("rooms");
    assert!(Command::new("mkfifo").arg(&pipe).status().expect("coreutils").success());
    pi.dir.file("config", format!("allow-forward {port} from {}\nroom-file {pipe}", ada.node.peer), 0o600);
    pi.node.program.signal(Signal::HUP);
    // This returns once the node has opened the pipe, too.
    let mut rooms = fs::File::create(&pipe).expect("opens");
    pi.dir.file("config", "room attic", 0o600);
    pi.node.program.signal(Signal::HUP);
    until("the end of the permission", || (!can_use(&ada, &pi, Some(port))).then_some(()));
    assert!(!pi.node.program.log().contains("a pipe"), "the first reload still waits");
    rooms.write_all(b"den\n").expect("writes");
    drop(rooms);
    until("the second reload", || pi.run(&["rooms"], "").stdout.contains("attic").then_some(()));
    assert!(!can_use(&ada, &pi, Some(port)), "the first reload has not brought it back");
}

#[test]
fn a_reload_counts_while_the_node_still_waits_for_its_key() {
    let dir = Dir::new();
    let state = dir.path("node");
    finish(&dir, &["id", "--state-dir", &state]);
    let key = fs::File::open(dir.path("node/identity.key")).expect("a key");
    key.lock().expect("locks");
    let config = dir.file("config", "room den", 0o600);
    let words = ["run", "--no-stdin", "--listen", LOOPBACK, "--state-dir", &state, "--config", &config];
    let node = Program::start("node", &dir, &words);
    until("that the node catches SIGHUP", || {
        let status = fs::read_to_string(format!("/proc/{}/status", node.pid())).ok()?;
        let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:"))?;
        (u128::from_str_radix(caught.trim(), 16).ok()? & 1 == 1).then_some(())
    });
    dir.file("config", "room attic", 0o600);
    node.signal(Signal::HUP);
    drop(key);
    until("the reload", || {
        finish(&dir, &["rooms", "--state-dir", &state]).stdout.contains("attic").then_some(())
    });
}
