//! The programs that can be nodes, and how each is built.

use std::fmt;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::str::FromStr;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

/// The room everything is said in.
pub const ROOM: &str = "bench";

/// Where relays listen.
pub const PORT: u16 = 4001;

/// The workspace of the peers that are made of upstream libp2p.
pub const PEERS: &str = "tests/system/peers/Cargo.toml";

/// A program that can be a node.
#[derive(Clone, Debug)]
pub struct Program {
    pub kind: Kind,
    /// The executable; for the JavaScript peer its script.
    pub path: PathBuf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// `warren run --json`.
    Warren(Data),
    /// Upstream libp2p on tokio.
    Reference,
    /// js-libp2p.
    Js,
}

/// What warren puts into a gossip message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Data {
    /// The bare text, for other gossipsub programs.
    Plain,
    /// Its own signed envelope.
    Envelope,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Kind::Warren(Data::Plain) => "warren --plain",
            Kind::Warren(Data::Envelope) => "warren",
            Kind::Reference => "reference",
            Kind::Js => "js-libp2p",
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyType {
    Secp256k1,
    Ed25519,
}

impl FromStr for KeyType {
    type Err = String;

    fn from_str(word: &str) -> Result<Self, String> {
        crate::choice::named("key type", word, [KeyType::Secp256k1, KeyType::Ed25519])
    }
}

impl fmt::Display for KeyType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            KeyType::Secp256k1 => "secp256k1",
            KeyType::Ed25519 => "ed25519",
        })
    }
}

/// What carries the bytes between two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Carrier {
    Tcp,
    Quic,
}

impl Carrier {
    /// This port of an IPv4 address, 0 for a free one.
    pub fn listen(self, ip: Ipv4Addr, port: u16) -> String {
        match self {
            Carrier::Tcp => format!("/ip4/{ip}/tcp/{port}"),
            Carrier::Quic => format!("/ip4/{ip}/udp/{port}/quic-v1"),
        }
    }

    /// A free port of 127.0.0.1.
    pub fn any_port(self) -> String {
        self.listen(Ipv4Addr::LOCALHOST, 0)
    }

    /// The option that leaves a warren no other carrier.
    pub fn only(self) -> String {
        format!("--{self}-only").to_lowercase()
    }

    /// Whether a connection with this address goes over it.
    pub fn carries(self, addr: &str) -> bool {
        let name = match self {
            Carrier::Tcp => "tcp",
            Carrier::Quic => "quic-v1",
        };
        addr.split('/').any(|part| part == name)
    }
}

impl fmt::Display for Carrier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Carrier::Tcp => "TCP",
            Carrier::Quic => "QUIC",
        })
    }
}

/// A node's identity. The same key twice is the same peer twice: give each node its own.
#[derive(Clone, Copy)]
pub enum Key<'a> {
    /// Derived by the program itself; secp256k1.
    Seed(u64),
    /// A key file in libp2p's protobuf encoding, and its kind and seed for programs that derive the same key.
    File(&'a Path, KeyType, u64),
}

impl Program {
    /// The warren at this path, in its own rooms.
    pub fn warren(path: impl Into<PathBuf>) -> Self {
        Program { kind: Kind::Warren(Data::Envelope), path: path.into() }
    }

    pub fn is_warren(&self) -> bool {
        matches!(self.kind, Kind::Warren(_))
    }
}

/// Which profile a program is built with.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Profile {
    /// For measuring: warren as shipped, the reference peer as its own users build it.
    Measured,
    /// For checking behaviour: quick to build.
    Dev,
}

/// warren at `path`, or else built.
pub fn warren(path: Option<PathBuf>, data: Data, profile: Profile) -> Result<Program> {
    Ok(Program { kind: Kind::Warren(data), path: find(path, "Cargo.toml", "warren", profile)? })
}

/// The reference peer at `path`, or else built.
pub fn reference(path: Option<PathBuf>, profile: Profile) -> Result<Program> {
    Ok(Program { kind: Kind::Reference, path: find(path, PEERS, "reference-peer", profile)? })
}

/// The program at `path`, or else the package `name` of a workspace, built.
pub fn find(path: Option<PathBuf>, manifest: &str, name: &str, profile: Profile) -> Result<PathBuf> {
    let Some(path) = path else { return build(manifest, name, profile) };
    ensure!(path.is_file(), "there is no program at {}", path.display());
    Ok(path)
}

/// The top of the repository.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..")
}

/// Builds one package of this repository and returns where cargo put its binary. Each is built by a command of its
/// own, so that the features of one never reach the other.
///
/// `cargo run` describes the package that it runs in variables (`CARGO_PKG_NAME`, `CARGO_MANIFEST_DIR`, ...). ring's
/// build script reads them and asks to run again when they change, so a cargo that inherits them compiles ring and all
/// that depends on it anew, and so does the next cargo that has none.
fn build(manifest: &str, name: &str, profile: Profile) -> Result<PathBuf> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let root = root();
    let target = std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root.join("target"), PathBuf::from);
    let mut command = Command::new(cargo);
    let describes_package =
        |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(describes_package)) {
        command.env_remove(name);
    }
    let output = command
        .args(["build", "--locked", "--message-format", "json-render-diagnostics"])
        .args(["--package", name, "--bin", name])
        .args(["--profile", if profile == Profile::Measured { "release" } else { "dev" }])
        .arg("--manifest-path")
        .arg(root.join(manifest))
        .arg("--target-dir")
        .arg(target)
        .stderr(Stdio::inherit())
        .output()
        .context("cannot run cargo")?;
    if !output.status.success() {
        bail!("cargo build of {name} ended with {}", output.status);
    }
    output
        .stdout
        .split(|byte| *byte == b'\n')
        .filter_map(|line| serde_json::from_slice::<Value>(line).ok())
        .filter_map(|message| message["executable"].as_str().map(PathBuf::from))
        .next_back()
        .context("cargo named no executable")
}
