//! A client meets a node that runs another release.

use std::{
    io::{self, BufRead, BufReader, Write},
    os::unix::net::{UnixListener, UnixStream},
    sync::mpsc::{self, Receiver, Sender},
    thread,
};

use libp2p::PeerId;

use crate::net::{Dir, Ended, Json, Node, finish};

/// A control socket that states a version, if it has one, and accepts all commands.
struct OtherNode {
    dir: Dir,
    commands: Receiver<String>,
}

impl OtherNode {
    fn start(version: Option<&'static str>) -> Self {
        let dir = Dir::new();
        let listener = UnixListener::bind(dir.path("old")).expect("binds");
        let (sender, commands) = mpsc::channel();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                // A client may end before it has read all.
                let _ = Self::serve(&stream, version, &sender);
            }
        });
        OtherNode { dir, commands }
    }

    fn serve(mut stream: &UnixStream, version: Option<&str>, commands: &Sender<String>) -> io::Result<()> {
        let version = version.map(|version| format!(r#","version":"{version}""#)).unwrap_or_default();
        for line in BufReader::new(stream).lines() {
            let command = Json::parse(&line?);
            let id = if command.has("id") { command.number("id") } else { 0.0 };
            let name = if command.has("cmd") { command.text("cmd") } else { "upgrade" };
            if name != "whoami" {
                commands.send(name.into()).expect("the test listens");
            }
            writeln!(stream, r#"{{"event":"ok","room":"den","id":{id}{version}}}"#)?;
        }
        Ok(())
    }

    /// Runs a client. Also returns the commands that the node has got, besides those of the check.
    fn run(&self, words: &[&str]) -> (Ended, Vec<String>) {
        let control = self.dir.path("old");
        let ended = finish(&self.dir, &[&[words[0], "--control", &control], &words[1..]].concat());
        (ended, self.commands.try_iter().collect())
    }

    fn assert_refused(&self, words: &[&str]) {
        let (ended, commands) = self.run(words);
        assert!(ended.code != Some(0) && ended.stderr.contains("restart the node"), "{words:?}: {ended:?}");
        assert!(commands.iter().all(|command| command == "status"), "{words:?}: {commands:?}");
    }

    fn assert_accepted(&self, words: &[&str], command: &str) {
        let (ended, commands) = self.run(words);
        assert_eq!(ended.code, Some(0), "{words:?}: {ended:?}");
        assert_eq!(commands, [command], "{words:?}");
    }
}

#[test]
fn a_node_that_states_no_version_is_only_stopped() {
    let node = OtherNode::start(None);
    let port = format!("{}:22", PeerId::random());
    node.assert_refused(&["invite", "--private", "--once", "den"]);
    node.assert_refused(&["allow", "--for", "1h", "pi", "22"]);
    node.assert_refused(&["pub", "--queue", "den", "a"]);
    node.assert_refused(&["pub", "--no-public-rooms", "den", "a"]);
    node.assert_refused(&["sub", "den"]);
    node.assert_refused(&["send", "a"]);
    node.assert_refused(&["pair"]);
    node.assert_refused(&["leave", "den"]);
    node.assert_refused(&["remove", "pi"]);
    node.assert_refused(&["hold", "--", "true"]);
    node.assert_refused(&["forward", "--socks", "0", "pi"]);
    node.assert_refused(&["forward", "--stdio", &port]);
    let (status, _) = node.run(&["status"]);
    assert!(status.code == Some(1) && status.stderr.contains("restart the node"), "{status:?}");
    node.assert_accepted(&["quit"], "quit");
}

#[test]
fn the_number_decides_whether_a_node_gets_commands() {
    let allow = ["allow", "--for", "1h", "pi", "22"];
    for version in ["0.6.9", "unknown"] {
        OtherNode::start(Some(version)).assert_refused(&allow);
    }
    for version in ["0.7.0", "0.10.0", "1.0.0-rc.1"] {
        OtherNode::start(Some(version)).assert_accepted(&allow, "allow");
    }
}

#[test]
fn a_node_states_its_version() {
    let mut ada = Node::start("ada", &[]);
    for command in ["whoami", "status"] {
        assert_eq!(ada.done(command, &[]).text("version"), env!("CARGO_PKG_VERSION"));
    }
}
