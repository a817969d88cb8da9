//! Many peers of a relay in one process, which `tests/system/peers/relay-peers` is: spoken to in lines, each of which has one answer.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::node::{Event, Node};
use crate::program::{PEERS, Profile, find};

/// How long the peers may take to do what a line says, beyond the time that the line itself names.
const PATIENCE: Duration = Duration::from_secs(120);

/// The program at `path`, or else built.
pub fn program(path: Option<PathBuf>, profile: Profile) -> Result<PathBuf> {
    find(path, PEERS, "relay-peers", profile)
}

/// Has the peers do what a line says.
pub fn tell(peers: &mut Node, line: &str) -> Result<Event> {
    peers.line(line)?;
    let answer = peers.wait(&format!("an answer to '{line}'"), PATIENCE, |_| true)?;
    ensure!(!answer.is("error"), peers.complaint(&format!("answered {answer}")));
    Ok(answer)
}

/// Has the peers do something that has to succeed for all of them.
pub fn tell_all(peers: &mut Node, line: &str) -> Result<()> {
    let answer = tell(peers, line)?;
    ensure!(answer.body["failed"] == 0, peers.complaint(&format!("answered {answer} to '{line}'")));
    Ok(())
}
