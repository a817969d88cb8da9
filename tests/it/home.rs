//! What many tests do with a node and its home.
#![cfg_attr(not(feature = "default"), allow(dead_code, reason = "only tests of some features use all of it"))]

use std::{
    fs,
    io::{self, Read, Write},
    net::{TcpListener, TcpStream},
    sync::Arc,
    thread,
    time::{SystemTime, UNIX_EPOCH},
};

use crate::net::{Dir, Ended, Json, LOOPBACK, Node, PATIENCE, finish};

/// The words of a node on loopback that connects to those only who are named.
pub(crate) const RUN: [&str; 4] = ["run", "--listen", LOOPBACK, "--no-discovery"];

impl Node {
    /// As [`Node::start`], in a home that others may share.
    pub(crate) fn at_home(dir: &Arc<Dir>, name: &str, options: &[&str]) -> Self {
        Self::start_in(dir.clone(), name, &[&RUN, options].concat())
    }

    /// As [`Node::start`], with its name as its nickname.
    pub(crate) fn called(name: &str, options: &[&str]) -> Self {
        Self::start(name, &[&["--nick", name], options].concat())
    }

    /// One of several in a home, and the same one after a restart. Its control socket is `NAME.socket`.
    pub(crate) fn lasting(dir: &Arc<Dir>, name: &str, options: &[&str]) -> Self {
        let (state, control) = (dir.path(name), dir.path(&format!("{name}.socket")));
        let words = ["--nick", name, "--state-dir", &state, "--control", &control];
        Self::at_home(dir, name, &[&words, options].concat())
    }

    /// As [`Node::start_in`], in a new home.
    pub(crate) fn with_words(name: &str, words: &[&str]) -> Self {
        Self::start_in(Arc::new(Dir::new()), name, words)
    }

    pub(crate) fn relay(options: &[&str]) -> Self {
        Self::with_words("relay", &[&["relay", "--listen", LOOPBACK], options].concat())
    }

    /// Has `start` start a node that dials this one, and waits until both have met.
    pub(crate) fn joined_by(
        &mut self,
        start: fn(&str, &[&str]) -> Node,
        name: &str,
        options: &[&str],
    ) -> Self {
        let mut other = start(name, &[&["--bootstrap", &self.addr], options].concat());
        other.meets(self);
        self.meets(&other);
        other
    }

    /// A line that makes others members of a private room.
    pub(crate) fn invitation(&mut self, room: &str) -> String {
        self.done("invite", &[("room", room), ("role", "member")]).text("invitation").into()
    }
}

impl Dir {
    /// Writes the user's configuration file, and returns its path.
    pub(crate) fn configure(&self, text: impl AsRef<[u8]>) -> String {
        fs::create_dir_all(self.path(".config/warren")).expect("a directory");
        self.file(".config/warren/warren.conf", text, 0o600)
    }
}

/// Ends a node, which must go well, and returns its home.
pub(crate) fn stop(mut node: Node) -> Arc<Dir> {
    node.done("quit", &[]);
    assert_eq!(node.program.ends_within(PATIENCE), Some(0));
    node.dir
}

pub(crate) fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_millis() as u64
}

/// A TCP server that returns what it receives.
pub(crate) fn echo() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("binds");
    let port = listener.local_addr().expect("bound").port();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            thread::spawn(move || io::copy(&mut &stream, &mut &stream));
        }
    });
    port
}

pub(crate) fn is_echoed(mut stream: &TcpStream) -> bool {
    stream.write_all(b"x").and_then(|()| stream.read_exact(&mut [0])).is_ok()
}

pub(crate) fn reaches(node: &mut Node, number: u32, state: &str) -> Json {
    node.wait(state, |event| event.number("transfer") == f64::from(number) && event.text("state") == state)
}

/// Asks with these bytes, and returns all that is said until the end.
pub(crate) fn exchange(endpoint: &str, request: &str) -> String {
    let mut socket = TcpStream::connect(endpoint).expect("connects");
    socket.set_read_timeout(Some(PATIENCE)).expect("a time-out");
    socket.write_all(request.as_bytes()).expect("it reads");
    let mut said = String::new();
    socket.read_to_string(&mut said).expect("its end");
    said
}

/// `warren ctl` with these words, to its end.
pub(crate) fn ctl(path: &str, words: &[&str]) -> Ended {
    finish(&Dir::new(), &[&["ctl", "--control", path], words].concat())
}
