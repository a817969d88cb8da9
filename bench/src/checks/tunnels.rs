//! `tunnels`: OpenSSH through NATs, a forwarded port beside QUIC alone, requests in a LAN, and a fleet with Prometheus.

mod fleet;
mod speed;
mod ssh;

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use argh::FromArgs;
use serde_json::json;
use warren_lab::home::{self, Home};
use warren_lab::kind::Kind;
use warren_lab::node::Node;
use warren_lab::{Lab, Scratch};

use super::homes::World;
use crate::program::{self, Data, Profile};
use crate::running::{Running, output};

/// No step takes as long.
const PATIENCE: Duration = Duration::from_secs(120);

/// Between two homes, each way.
const DELAY: Duration = Duration::from_millis(10);

/// Ports, requests and a fleet through NATs, with OpenSSH and Prometheus.
#[derive(FromArgs)]
#[argh(subcommand, name = "tunnels")]
pub(crate) struct Args {
    /// direct, relayed, speed, requests or fleet; may be repeated (default: all)
    #[argh(option)]
    only: Vec<String>,
    /// megabytes of each copy (default 200)
    #[argh(option, default = "200")]
    megabytes: u64,
    /// directory for logs of all nodes
    #[argh(option)]
    logs: Option<PathBuf>,
    /// warren to check (default: built)
    #[argh(option)]
    warren: Option<PathBuf>,
    /// warren-streams, which is QUIC alone (default: built)
    #[argh(option)]
    streams: Option<PathBuf>,
}

type Scene = fn(&mut World<'_>, &Args) -> Result<()>;

const SCENES: [(&str, Scene); 5] = [
    ("direct", ssh::direct),
    ("relayed", ssh::relayed),
    ("speed", speed::port),
    ("requests", speed::requests),
    ("fleet", fleet::run),
];

pub(crate) fn run(args: Args) -> Result<()> {
    for word in &args.only {
        ensure!(SCENES.iter().any(|(name, _)| name == word), "--only '{word}' is not known; see --help");
    }
    if let Some(obstacle) = home::obstacle() {
        println!("skipped: {obstacle}");
        return Ok(());
    }
    let warren = program::warren(args.warren.clone(), Data::Envelope, Profile::Measured)?;
    for (name, scene) in SCENES {
        if args.only.is_empty() || args.only.iter().any(|word| word == name) {
            println!("tunnels: {name}");
            let (scratch, lab) = (Scratch::new()?, Lab::new()?);
            scene(&mut World::new(&lab, &scratch, &warren, args.logs.as_deref())?, &args).context(name)?;
        }
    }
    Ok(())
}

/// A node with a control socket, in a home of its own.
struct Machine {
    node: Node,
    home: Home,
    peer: String,
    control: PathBuf,
}

impl Machine {
    fn start(world: &World<'_>, name: &str, (kind, number): (Kind, u16), words: &[&str]) -> Result<Self> {
        let home = Home::new(world.lab, kind, name, number)?;
        let control = world.scratch.path(&format!("{name}.control"));
        let own = ["--nick", name, "--control", control.to_str().context("a path")?];
        let mut node = world.start(&home, name, &[words, &own].concat())?;
        let peer = node.command(json!({"cmd": "whoami"}))?.str("peerId").to_owned();
        Ok(Machine { node, home, peer, control })
    }

    /// A public relay, which all later nodes know.
    fn relay(world: &mut World<'_>, words: &[&str]) -> Result<Self> {
        let mut relay = Self::start(world, "relay", (Kind::Public, 1), &[&["relay"], words].concat())?;
        world.known = program::public_addresses(&mut relay.node)?.into();
        Ok(relay)
    }

    fn until_reserved(&mut self) -> Result<()> {
        self.node
            .wait("a relayed address", PATIENCE, |event| {
                event.is("listening") && event.str("addr").contains("p2p-circuit")
            })
            .map(drop)
    }

    /// `warren` as a client of this node.
    fn client(&self, world: &World<'_>, words: &[&str]) -> Command {
        let mut command = world.lab.command(&self.home.host, &world.warren.path);
        command.args(words).env("WARREN_CONTROL", &self.control);
        command
    }
}
