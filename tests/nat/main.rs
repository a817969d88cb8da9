//! Nodes and their ways through NATs, each test in networks of its own. Most need root.

#[path = "../transport/alone.rs"]
mod alone;
#[cfg(feature = "portmap")]
mod gateways;
#[cfg(feature = "portmap")]
mod home;
mod machine;
#[cfg(feature = "mdns")]
mod mdns;
mod paths;
#[cfg(feature = "portmap")]
mod portmap;
#[cfg(feature = "stun")]
mod stun;

use std::time::{Duration, Instant};

use warren_lab::{Lab, Launch, World, node::Node, program::Program};

/// A time that no step of a test needs on any machine.
const PATIENCE: Duration = Duration::from_secs(30);

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

fn warren() -> Program {
    Program::warren(env!("CARGO_BIN_EXE_warren"))
}

fn world() -> Result<World> {
    assert_eq!(Lab::obstacle(), None);
    Ok(World::new(&warren(), None)?)
}

/// A node that logs much, once it has started.
fn started(launch: Launch) -> Result<Node> {
    let mut node = launch.log_filter("warren=debug").start()?;
    node.peer()?;
    Ok(node)
}

/// When a node said that it is connected with another one.
fn connects(node: &mut Node, other: &mut Node) -> Result<Instant> {
    Ok(node.about("peer_connected", &other.peer()?, PATIENCE)?.at)
}
