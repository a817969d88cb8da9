//! Relays and their clients, of any implementation.

use std::net::Ipv4Addr;

use anyhow::Result;

use crate::Launch;
use crate::home::Home;
use crate::node::{Node, PROMPTLY};
use crate::program::{Carrier, PORT, Program, ROOM};

/// A relay in a public home.
pub fn relay(program: &Program, name: &str, home: &Home) -> Launch {
    if program.is_warren() {
        return program.relay(name, 1000).on(&home.host);
    }
    let addrs = [Carrier::Tcp, Carrier::Quic].map(|carrier| carrier.listen(home.ip(), PORT));
    program.launch(name, &["relay", "--relay-server"]).seed(1000).each("--listen", addrs).on(&home.host)
}

/// A member of a plain room that can be reached through the relay `at`.
pub fn client(program: &Program, name: &str, at: &str, carrier: Carrier) -> Launch {
    let words = ["run", "--relay", at, "--room", ROOM];
    if !program.is_warren() {
        return program.launch(name, &words).option("--listen", carrier.listen(Ipv4Addr::UNSPECIFIED, 0));
    }
    let plain = Program::warren(&program.path).launch(name, &words).args(["--plain", "--no-discovery"]);
    // With QUIC it has TCP too, as it has by default.
    plain.switch("--tcp-only", carrier == Carrier::Tcp)
}

/// Waits until a node has a reservation, and, of others than warren, until somebody has said where he sees them:
/// they tell in DCUtR what they know when a relayed connection begins. Returns their address at the relay `at`.
pub fn reserved(node: &mut Node, program: &Program, at: &str) -> Result<String> {
    // On a busy machine, Node.js alone can take longer to start than a reservation may take.
    node.peer()?;
    let start = format!("{at}/p2p-circuit/");
    let listening = node.listens("the relay", PROMPTLY, |addr| addr.starts_with(&start))?;
    if !program.is_warren() {
        node.wait("where it is seen", PROMPTLY, |event| {
            event.is("observed") && event.str("addr").starts_with("/ip4/11.")
        })?;
    }
    Ok(listening.str("addr").to_owned())
}
