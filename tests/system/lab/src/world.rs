//! A lab in which warrens run.

use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::home::Home;
use crate::kind::Kind;
use crate::node::Node;
use crate::program::Program;
use crate::relay_site::{MANUAL_PORTS, open_only};
use crate::{Host, Lab, Launch, Scratch};

/// A network, and what its nodes have in common. Drop it after the nodes.
pub struct World {
    pub warren: Program,
    /// The bootstrap addresses of all nodes that start from now on.
    pub known: Vec<String>,
    /// See [`Launch::logs`].
    pub logs: Option<PathBuf>,
    pub lab: Lab,
    /// Has a state directory of each node's name.
    pub scratch: Scratch,
}

impl World {
    pub fn new(warren: &Program, logs: Option<&Path>) -> Result<Self> {
        let (warren, logs) = (warren.clone(), logs.map(Path::to_owned));
        Ok(World { warren, known: Vec::new(), logs, lab: Lab::new()?, scratch: Scratch::new()? })
    }

    /// See [`Home::new`].
    pub fn home(&self, kind: Kind, name: &str, number: u16) -> Result<Home> {
        Home::new(&self.lab, kind, name, number)
    }

    /// Puts a node on a host. A node of the same name finds its files again.
    pub fn place(&self, host: &Host, launch: Launch) -> Launch {
        let state = self.scratch.path(&launch.name);
        launch.on(host).state(state).logs(self.logs.as_deref()).bootstrap(&self.known)
    }

    /// Places a [`Program::launch`].
    pub fn launch(&self, host: &Host, name: &str, words: &[&str]) -> Launch {
        self.place(host, self.warren.launch(name, words))
    }

    /// Places a [`Program::member`].
    pub fn member(&self, host: &Host, name: &str, room: &str, seed: u64) -> Launch {
        self.place(host, self.warren.member(name, room, seed))
    }

    /// Starts a relay on a new public host of this number, with only the manual's ports open. All later nodes
    /// know it.
    pub fn add_relay(&mut self, number: u16, options: &[&str]) -> Result<Node> {
        let name = format!("relay{number}");
        let home = self.home(Kind::Public, &name, number)?;
        open_only(&self.lab, &home.host, MANUAL_PORTS)?;
        let relay = self.warren.relay(&name, 999 + u64::from(number)).args(options);
        let (node, addrs) = self.place(&home.host, relay).start_public()?;
        self.known.extend(addrs);
        Ok(node)
    }
}
