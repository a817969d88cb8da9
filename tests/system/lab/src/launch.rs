//! The start of a node: its options, its host, its files and its log.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::node::{Node, Tap};
use crate::program::{Carrier, Data, Key, KeyType, Kind, PORT, Program, ROOM};
use crate::{Host, Scratch};

/// A node that is about to start. Unless it is told otherwise, a warren has an empty state directory that ends with it,
/// logs what it does by default, and uses neither mDNS nor port mapping.
#[must_use]
pub struct Launch {
    pub(crate) name: String,
    command: Command,
    is_warren: bool,
    has_mdns: bool,
    has_portmap: bool,
    state: Option<PathBuf>,
    log: Option<PathBuf>,
    tap: Option<Tap>,
}

impl Program {
    /// A node with this subcommand and these options. Only warren has subcommands, so the others drop that word.
    pub fn launch(&self, name: &str, words: &[&str]) -> Launch {
        match self.kind {
            Kind::Js => Launch::new(name, std::env::var_os("WARREN_NODE").unwrap_or("node".into()))
                .arg(&self.path)
                .args(&words[1..]),
            Kind::Reference => Launch::new(name, &self.path).args(&words[1..]),
            Kind::Warren(data) => {
                let warren = Launch { is_warren: true, ..Launch::new(name, &self.path) };
                warren.args(words).arg("--json").switch("--plain", data == Data::Plain && words[0] == "run")
            }
        }
    }

    /// A member of [`ROOM`] at a free port of 127.0.0.1.
    pub fn local(&self, name: &str, carrier: Carrier, seed: u64) -> Launch {
        self.at(name, &carrier.any_port(), Key::Seed(seed))
    }

    /// A member of [`ROOM`] that listens at this address.
    pub fn at(&self, name: &str, addr: &str, key: Key<'_>) -> Launch {
        let launch =
            self.launch(&format!("{} {name}", self.kind), &["run", "--listen", addr, "--room", ROOM]);
        let launch = launch.switch("--quic-only", self.is_warren() && Carrier::Quic.carries(addr));
        match (key, self.is_warren()) {
            (Key::Seed(seed), true) => launch.seed(seed),
            (Key::File(path, ..), true) => launch.option("--identity", path),
            (Key::Seed(seed), false) => {
                launch.option("--key-type", KeyType::Secp256k1.to_string()).seed(seed)
            }
            (Key::File(_, kind, seed), false) => launch.option("--key-type", kind.to_string()).seed(seed),
        }
    }

    /// A warren in `room` that listens on all interfaces. The seed decides its key and its nickname.
    pub fn member(&self, name: &str, room: &str, seed: u64) -> Launch {
        self.launch(name, &["run", "--room", room, "--nick", &format!("n{seed}")]).seed(seed)
    }

    /// `warren relay` with its defaults, at [`PORT`]. It is for a host of a lab.
    pub fn relay(&self, name: &str, seed: u64) -> Launch {
        self.launch(name, &["relay", "--port", &PORT.to_string()]).seed(seed).with_mdns().with_portmap()
    }
}

impl Launch {
    /// Any program that prints JSON lines. Error messages and the log have this name.
    pub fn new(name: &str, program: impl AsRef<OsStr>) -> Self {
        let mut command = Command::new(program);
        // No node of a lab may use the proxy of the machine.
        command.env_remove("RUST_LOG").env("no_proxy", "*");
        Launch {
            name: name.to_owned(),
            command,
            is_warren: false,
            has_mdns: false,
            has_portmap: false,
            state: None,
            log: None,
            tap: None,
        }
    }

    pub fn arg(self, word: impl AsRef<OsStr>) -> Self {
        self.args([word])
    }

    pub fn args(self, words: impl IntoIterator<Item: AsRef<OsStr>>) -> Self {
        self.change(|command| _ = command.args(words))
    }

    pub fn switch(self, name: &str, is_set: bool) -> Self {
        self.args(is_set.then_some(name))
    }

    pub fn option(self, name: &str, value: impl AsRef<OsStr>) -> Self {
        self.arg(name).arg(value)
    }

    /// Gives an option once for each value.
    pub fn each(self, name: &str, values: impl IntoIterator<Item: AsRef<OsStr>>) -> Self {
        values.into_iter().fold(self, |launch, value| launch.option(name, value))
    }

    pub fn bootstrap(self, addrs: impl IntoIterator<Item: AsRef<OsStr>>) -> Self {
        self.each("--bootstrap", addrs)
    }

    pub fn seed(self, seed: u64) -> Self {
        self.option("--secret-key-seed", seed.to_string())
    }

    pub fn with_mdns(self) -> Self {
        Launch { has_mdns: true, ..self }
    }

    pub fn with_portmap(self) -> Self {
        Launch { has_portmap: true, ..self }
    }

    /// Gives it a state directory that outlasts it.
    pub fn state(self, dir: impl Into<PathBuf>) -> Self {
        Launch { state: Some(dir.into()), ..self }
    }

    /// Takes [`Launch::state`] back.
    pub fn without_past(self) -> Self {
        Launch { state: None, ..self }
    }

    pub fn tap(self, tap: Tap) -> Self {
        Launch { tap: Some(tap), ..self }
    }

    /// Sets its `RUST_LOG`.
    pub fn log_filter(self, filter: &str) -> Self {
        self.change(|command| _ = command.env("RUST_LOG", filter))
    }

    /// With a directory, it adds to `NAME.log` there, and logs what it does and why, or what our `RUST_LOG` asks for.
    pub fn logs(mut self, dir: Option<&Path>) -> Self {
        let Some(dir) = dir else { return self };
        self.log = Some(dir.join(format!("{}.log", self.name)));
        self.command.args(self.is_warren.then_some("-vv"));
        self.command.envs(std::env::var_os("RUST_LOG").map(|filter| ("RUST_LOG", filter)));
        self
    }

    /// Runs it on a host of a lab. Of earlier changes to its command, only words and the environment stay.
    pub fn on(self, host: &Host) -> Self {
        self.change(|command| *command = crate::running::wrap(host.entry(), command))
    }

    pub fn change(mut self, change: impl FnOnce(&mut Command)) -> Self {
        change(&mut self.command);
        self
    }

    /// Starts it. It has until the first wait to fail.
    pub fn start(mut self) -> Result<Node> {
        let files = Scratch::new()?;
        if self.is_warren {
            let state = self.state.unwrap_or_else(|| files.path("state"));
            fs::create_dir_all(&state).with_context(|| format!("cannot make {}", state.display()))?;
            self.command.arg("--state-dir").arg(state);
            self.command.args((!self.has_mdns).then_some("--no-mdns"));
            self.command.args((!self.has_portmap).then_some("--no-portmap"));
        }
        Node::spawn(self.name, self.command, self.tap, self.log, files)
    }

    /// Starts it on the lab's Internet. Returns its addresses by QUIC and by TCP: a home may let either of them through.
    pub fn start_public(self) -> Result<(Node, [String; 2])> {
        let mut node = self.start()?;
        let addrs = [node.address("11.", Carrier::Quic)?, node.address("11.", Carrier::Tcp)?];
        Ok((node, addrs))
    }
}
