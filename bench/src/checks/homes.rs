//! Starts nodes in homes, each with its files and its log.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use warren_lab::home::Home;
use warren_lab::node::Node;
use warren_lab::{Lab, Scratch};

use crate::program::Program;

/// Hosts, and where their programs keep their files.
pub(super) struct World<'a> {
    pub(super) lab: &'a Lab,
    pub(super) scratch: &'a Scratch,
    pub(super) warren: &'a Program,
    logs: PathBuf,
    /// Addresses that all know.
    pub(super) known: Vec<String>,
}

impl<'a> World<'a> {
    pub(super) fn new(
        lab: &'a Lab,
        scratch: &'a Scratch,
        warren: &'a Program,
        logs: Option<&Path>,
    ) -> Result<Self> {
        let logs = logs.map_or_else(|| scratch.path("logs"), Path::to_owned);
        fs::create_dir_all(&logs).with_context(|| format!("cannot make {}", logs.display()))?;
        Ok(World { lab, scratch, warren, logs, known: Vec::new() })
    }

    /// Starts a node in a home. It keeps its files when it starts again.
    pub(super) fn start(&self, home: &Home, name: &str, words: &[&str]) -> Result<Node> {
        let state = self.scratch.path(name);
        fs::create_dir_all(&state)?;
        let mut command = self.lab.command(&home.host, &self.warren.path);
        command.args(words).arg("--state-dir").arg(state).args(["--json", "--no-mdns", "--no-portmap"]);
        for addr in &self.known {
            command.args(["--bootstrap", addr]);
        }
        command.env("RUST_LOG", "warren=info,warren::rooms=trace");
        let log = File::options().create(true).append(true).open(self.log(name))?;
        let mut node = Node::start_logged(name, command, None, Some(log))?;
        node.wait_for("started")?;
        Ok(node)
    }

    pub(super) fn log(&self, name: &str) -> PathBuf {
        self.logs.join(format!("{name}.log"))
    }
}
