//! Standing faults: each is in the status, the metrics and the log for as long as its cause lasts.

mod process;
mod rooms;

use std::{fs, net::TcpListener, os::unix::fs::PermissionsExt, sync::Arc};

use libp2p::PeerId;
use rustix::process::Signal;

use crate::{
    metrics::{endpoint, get},
    net::{Dir, Ended, Json, LOOPBACK, Node, PATIENCE, finish, until},
};

/// A node with its state in `kept`, and a control socket.
pub(crate) struct Machine {
    pub(crate) node: Node,
    pub(crate) dir: Arc<Dir>,
}

impl Machine {
    pub(crate) fn start(options: &[&str]) -> Self {
        Self::start_in(&Arc::new(Dir::new()), options)
    }

    pub(crate) fn start_in(dir: &Arc<Dir>, options: &[&str]) -> Self {
        let (state, socket) = (dir.path("kept"), dir.path("control"));
        let words =
            ["run", "--listen", LOOPBACK, "--no-discovery", "--state-dir", &state, "--control", &socket];
        Machine { node: Node::start_in(dir.clone(), "node", &[&words, options].concat()), dir: dir.clone() }
    }

    /// Runs a subcommand as a client of the node.
    pub(crate) fn run(&self, command: &str, words: &[&str]) -> Ended {
        finish(&self.dir, &[&[command, "--control", &self.dir.path("control")], words].concat())
    }

    /// Puts a directory in the place of a state file, so that not even root can write it. Returns its path.
    pub(crate) fn block(&self, name: &str) -> String {
        let path = self.dir.path(&format!("kept/{name}"));
        // It may not have been written yet, or may be written just now.
        until("the way is blocked", || {
            fs::remove_file(&path).or(Ok(())).and_then(|()| fs::create_dir(&path)).ok()
        });
        path
    }

    /// Returns the exit code.
    pub(crate) fn stop(&mut self) -> Option<i32> {
        self.node.program.signal(Signal::TERM);
        self.node.program.ends_within(PATIENCE)
    }
}

/// Waits for a fault, and returns its sentence.
pub(crate) fn fault(node: &mut Node, kind: &str, subject: &str) -> String {
    let is_it = |fault: &Json| fault.text("kind") == kind && fault.text("subject") == subject;
    let found = until(kind, || node.done("status", &[]).list("faults").into_iter().find(is_it));
    found.text("message").into()
}

pub(crate) fn until_sound(node: &mut Node) {
    until("no fault stands", || node.done("status", &[]).list("faults").is_empty().then_some(()));
}

#[test]
fn a_history_that_cannot_be_written_is_in_status_metrics_and_log_until_it_is_written() {
    let (dir, bob) = (Arc::new(Dir::new()), Node::start("bob", &[]));
    let history = dir.file("history", "in the way", 0o600);
    let options = ["--history", &history, "--metrics", "127.0.0.1:0", "--bootstrap", &bob.addr];
    let mut ada = Machine::start_in(&dir, &options);
    ada.node.meets(&bob);
    assert_eq!(ada.node.ask("send", &[("text", "for later")]).text("error"), "not_stored");
    let why = fault(&mut ada.node, "not_stored", &history);
    let status = ada.run("status", &[]).stdout;
    assert!(why.starts_with("cannot use the history"), "{why}");
    assert!(
        ["fault ", "advice"].iter().all(|row| status.contains(&format!("{row}      cannot use"))),
        "{status}"
    );
    let metrics = endpoint(&ada.node);
    assert!(get(&metrics, "/metrics").1.contains("warren_faults{kind=\"not_stored\"} 1\n"));
    assert_eq!(get(&metrics, "/healthz").0, 200, "a restart would lose what is in memory");
    fs::remove_file(&history).expect("removed");
    until_sound(&mut ada.node);
    let page = get(&metrics, "/metrics").1;
    assert!(page.contains("warren_faults{kind=\"not_stored\"} 0\n"), "{page}");
    for kind in page.split("warren_faults{kind=\"").skip(1).filter_map(|rest| rest.split('"').next()) {
        assert!(crate::tidy::read("docs/use/monitoring.md").contains(&format!("| `{kind}` |")), "{kind}");
    }
    let log = ada.node.program.log();
    assert_eq!([&*why, "the fault not_stored"].map(|line| log.matches(line).count()), [1, 1], "{log}");
    assert_eq!(ada.stop(), Some(0));
    drop(bob);
    assert_eq!(
        Machine::start_in(&dir, &["--history", &history]).node.done("history", &[]).list("messages").len(),
        1
    );
}

#[test]
fn each_state_file_that_cannot_be_written_is_a_fault_that_ends_by_itself() {
    let (mut ada, peer) = (Machine::start(&["--remember"]), PeerId::random().to_string());
    // The next one is appended.
    ada.node.done("direct", &[("peerId", &peer), ("text", "the first")]);
    let changes: [(_, _, &[(&str, &str)]); 5] = [
        ("mail", "direct", &[("peerId", &peer), ("text", "the second")]),
        ("muted", "mute", &[("peerId", &peer)]),
        ("contacts", "allow", &[("peer", &peer), ("rights", "22")]),
        ("private-rooms", "invite", &[("room", "den"), ("role", "member")]),
        ("remembered", "nick", &[("nick", "ada")]),
    ];
    let paths = changes.map(|(file, command, fields)| {
        let path = ada.block(file);
        ada.node.ask(command, fields);
        fault(&mut ada.node, "not_stored", &path);
        path
    });
    paths.iter().for_each(|path| fs::remove_dir(path).expect("removed"));
    until_sound(&mut ada.node);
    assert!(paths.iter().all(|path| fs::read(path).is_ok_and(|bytes| !bytes.is_empty())));
}

#[test]
fn a_large_value_is_written_when_the_disk_works_again() {
    let (dir, bob) = (Arc::new(Dir::new()), Node::start("bob", &[]));
    let mut ada = Machine::start_in(
        &dir,
        &["--history", &dir.path("history"), "--sync", "lazy", "--bootstrap", &bob.addr],
    );
    ada.node.meets(&bob);
    let (bodies, map) =
        (dir.file("history/bodies", "in the way", 0o600), dir.file("map", [7; 40_000], 0o600));
    ada.run("pub", &["lobby/map", "--retain", "--file", &map]);
    fault(&mut ada.node, "not_stored", &bodies);
    fs::remove_file(&bodies).expect("removed");
    until_sound(&mut ada.node);
    assert_eq!(fs::read_dir(bodies).expect("a directory").count(), 1);
}

#[test]
fn damage_stands_over_a_restart_until_the_damaged_copy_is_removed() {
    let dir = Arc::new(Dir::new());
    fs::create_dir(dir.path("kept")).expect("made");
    let mail = dir.file("kept/mail", "torn", 0o600);
    let muted = dir.file("kept/muted", "# warren muted 2\n", 0o600);
    let mut ada = Machine::start_in(&dir, &[]);
    fault(&mut ada.node, "damaged", &mail);
    assert!(fault(&mut ada.node, "unreadable", &muted).contains("later warren"));
    assert_eq!(ada.stop(), Some(0));
    fs::remove_file(muted).expect("removed");
    let mut ada = Machine::start_in(&dir, &[]);
    fault(&mut ada.node, "damaged", &mail);
    fs::remove_file(mail + ".damaged").expect("removed");
    until_sound(&mut ada.node);
}

#[test]
fn an_address_that_is_taken_is_a_fault_until_it_is_free() {
    let taken = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").expect("binds"));
    let [first, second] = taken.each_ref().map(|socket| socket.local_addr().expect("bound"));
    let listen = format!("/ip4/127.0.0.1/tcp/{}", first.port());
    let mut ada = Node::start("ada", &["--listen", &listen, "--web", &second.to_string()]);
    fault(&mut ada, "not_listening", &listen);
    fault(&mut ada, "not_listening", &format!("--web {second}"));
    drop(taken);
    until_sound(&mut ada);
}

#[test]
fn a_configuration_that_is_not_in_force_is_a_fault_until_it_is() {
    let dir = Dir::new();
    let mut ada = Node::start("ada", &["--config", &dir.file("conf", "nick ada\n", 0o600)]);
    for (text, subject, part) in [("dance\n", "reload", "dance"), ("web 127.0.0.1:0\n", "restart", "web")] {
        dir.file("conf", text, 0o600);
        ada.ask("reload", &[]);
        assert!(fault(&mut ada, "configuration", subject).contains(part));
    }
    dir.file("conf", "nick eve\n", 0o600);
    ada.done("reload", &[]);
    until_sound(&mut ada);
}

#[test]
fn a_temporary_key_and_one_that_others_can_read_are_faults() {
    let (dir, words) = (Arc::new(Dir::new()), ["run", "--listen", LOOPBACK, "--no-discovery"]);
    finish(&dir, &["id"]);
    let key = dir.path("state/warren/identity.key");
    let chmod = |mode| fs::set_permissions(&key, fs::Permissions::from_mode(mode)).expect("a mode");
    chmod(0o644);
    let mut first = Node::start_in(dir.clone(), "first", &words);
    assert!(fault(&mut first, "identity", &key).contains("chmod 600"));
    chmod(0o600);
    until_sound(&mut first);
    let mut second = Node::start_in(dir, "second", &[&words[..], &["--bootstrap", &first.addr]].concat());
    second.meets(&first);
    let why = fault(&mut second, "identity", "temporary key");
    assert_eq!(second.done("status", &[]).text("advice"), why);
}
