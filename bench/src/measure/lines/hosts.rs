//! A client and a server with a line between them, and no way out.

use std::ffi::OsStr;
use std::fs;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use warren_lab::line::Line;
use warren_lab::{Host, Lab, Scratch};

pub(super) const CLIENT: Ipv4Addr = Ipv4Addr::new(10, 45, 0, 1);
pub(super) const SERVER: Ipv4Addr = Ipv4Addr::new(10, 45, 0, 2);

pub(super) struct Hosts {
    pub(super) client: Machine,
    pub(super) server: Machine,
    pub(super) lab: Lab,
    pub(super) scratch: Scratch,
}

pub(super) struct Machine {
    pub(super) host: Host,
    pub(super) home: PathBuf,
}

impl Hosts {
    /// Without a line they have a cable. `seed` decides which packets are lost.
    pub(super) fn new(line: Option<Line>, seed: u64) -> Result<Self> {
        let (lab, scratch) = (Lab::new()?, Scratch::new()?);
        let [client, server] = ["client", "server"].map(|name| -> Result<Machine> {
            fs::create_dir(scratch.path(name))?;
            Ok(Machine { host: lab.host(name)?, home: scratch.path(name) })
        });
        let (client, server) = (client?, server?);
        match line {
            Some(line) => line.join(&lab, [(&client.host, CLIENT), (&server.host, SERVER)], seed)?,
            None => lab.wire([
                (&client.host, "cable", &[(CLIENT.into(), 24)]),
                (&server.host, "cable", &[(SERVER.into(), 24)]),
            ])?,
        }
        Ok(Hosts { client, server, lab, scratch })
    }

    pub(super) fn command(&self, machine: &Machine, program: impl AsRef<OsStr>) -> Command {
        let mut command = machine.host.command(program);
        machine.at_home(&mut command);
        command
    }
}

impl Machine {
    pub(super) fn at_home(&self, command: &mut Command) {
        command.current_dir(&self.home).env("WARREN_CONTROL", self.home.join("control"));
        command.envs(["HOME", "XDG_STATE_HOME", "XDG_CONFIG_HOME"].map(|name| (name, &self.home)));
    }
}
