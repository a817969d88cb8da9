//! A node with a control socket, in a home of its own.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use crate::World;
use crate::home::Home;
use crate::kind::Kind;
use crate::node::Node;

pub struct Machine {
    pub node: Node,
    pub home: Home,
    pub peer: String,
    pub control: PathBuf,
}

impl Machine {
    /// Starts it with this subcommand and these options, in a new home of this kind and number.
    pub fn start(world: &World, name: &str, (kind, number): (Kind, u16), words: &[&str]) -> Result<Self> {
        let home = world.home(kind, name, number)?;
        let control = world.scratch.path(&format!("{name}.control"));
        let launch = world.launch(&home.host, name, words).option("--nick", name);
        let mut node = launch.option("--control", &control).log_filter("warren=info").start()?;
        let peer = node.ask("whoami")?["peerId"].as_str().context("no peer ID")?.to_owned();
        Ok(Machine { node, home, peer, control })
    }

    /// `warren` as a client of this node.
    pub fn client(&self, world: &World, words: &[&str]) -> Command {
        let mut command = self.home.host.command(&world.warren.path);
        command.args(words).env("WARREN_CONTROL", &self.control);
        command
    }
}
