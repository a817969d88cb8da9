//! A client meets a node that still runs an older program.

use std::{
    io::{self, BufRead, BufReader, Write},
    os::unix::net::{UnixListener, UnixStream},
    sync::mpsc::{self, Receiver, Sender},
    thread,
};

use libp2p::PeerId;

use crate::net::{Dir, Ended, Json, Node, finish};

/// A control socket that answers the check as an old node does, and accepts all else.
struct OldNode {
    dir: Dir,
    commands: Receiver<String>,
}

impl OldNode {
    fn start(knows_ping: bool) -> Self {
        let dir = Dir::new();
        let listener = UnixListener::bind(dir.path("old")).expect("binds");
        let (sender, commands) = mpsc::channel();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                // A client may end before it has read all.
                let _ = Self::serve(&stream, knows_ping, &sender);
            }
        });
        OldNode { dir, commands }
    }

    fn serve(mut stream: &UnixStream, knows_ping: bool, commands: &Sender<String>) -> io::Result<()> {
        for line in BufReader::new(stream).lines() {
            let command = Json::parse(&line?);
            let id = if command.has("id") { command.number("id") } else { 0.0 };
            let fields = match if command.has("cmd") { command.text("cmd") } else { "upgrade" } {
                "ping" if knows_ping => r#""event":"error","cmd":"ping","error":"bad_command""#,
                "ping" => r#""event":"error","error":"bad_command""#,
                "whoami" => r#""event":"ok""#,
                name => {
                    commands.send(name.into()).expect("the test listens");
                    r#""event":"ok","room":"den""#
                }
            };
            writeln!(stream, r#"{{{fields},"id":{id}}}"#)?;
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
fn an_unsupported_node_is_only_stopped() {
    let node = OldNode::start(false);
    let port = format!("{}:22", PeerId::random());
    node.assert_refused(&["invite", "--private", "--once", "den"]);
    node.assert_refused(&["allow", "--for", "1h", "pi", "22"]);
    node.assert_refused(&["pub", "--queue", "den", "a"]);
    node.assert_refused(&["pub", "--no-public-rooms", "den", "a"]);
    node.assert_refused(&["sub", "den"]);
    node.assert_refused(&["send", "a"]);
    node.assert_refused(&["pair"]);
    node.assert_refused(&["forward", "--stdio", &port]);
    let (status, _) = node.run(&["status"]);
    assert!(status.code == Some(1) && status.stderr.contains("restart the node"), "{status:?}");
    node.assert_accepted(&["quit"], "quit");
}

#[test]
fn a_node_of_the_previous_release_gets_only_what_it_does_right() {
    let node = OldNode::start(true);
    let photo = node.dir.file("photo.jpg", "photo", 0o600);
    node.assert_refused(&["leave", "den"]);
    node.assert_refused(&["leave", "--delete", "den"]);
    node.assert_refused(&["attach", &photo]);
    node.assert_refused(&["remove", "pi"]);
    node.assert_refused(&["forward", "--socks", "0", "pi"]);
    node.assert_refused(&["hold", "--", "true"]);
    node.assert_accepted(&["attach", "--original", &photo], "attach");
    node.assert_accepted(&["remove", "--room", "den", "pi"], "remove");
    node.assert_accepted(&["allow", "--for", "1h", "pi", "22"], "allow");
    node.assert_accepted(&["status"], "status");
}

#[test]
fn a_node_states_its_version() {
    let mut ada = Node::start("ada", &[]);
    for command in ["whoami", "status"] {
        assert_eq!(ada.done(command, &[]).text("version"), env!("CARGO_PKG_VERSION"));
    }
}
