//! Where a siege takes place: machines with networks of their own, so that none is exempt as a neighbour.
//!
//! ```text
//!                       the Internet
//!        │         │         │         │          │          │           │                │
//!     11.0.1.1  11.0.2.1  11.0.3.1  11.0.4.1   11.0.5.1   11.0.6.1    11.0.7.1         11.0.8.1
//!      node      left      right     victim     seeker      home     46.0.0.0/8:      45.0.0.0/8:
//!                                                        (firewall)   newcomers       hostile peers
//! ```

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use warren_lab::{Host, Lab, Scratch};

use crate::program::{Program, ROOM};

/// The besieged node.
pub(super) const NODE: Ipv4Addr = Ipv4Addr::new(11, 0, 1, 1);
pub(super) const PORT: u16 = 4001;
pub(super) const METRICS: u16 = 9464;
pub(super) const WEB: u16 = 8080;

/// A machine that nothing should be sent to.
pub(super) const VICTIM: Ipv4Addr = Ipv4Addr::new(11, 0, 4, 1);

/// The first addresses of newcomers and of hostile peers.
pub(super) const NEWCOMERS: Ipv4Addr = Ipv4Addr::new(46, 0, 0, 1);
pub(super) const HOSTILE: Ipv4Addr = Ipv4Addr::new(45, 0, 0, 1);

const FIREWALL: &str = "table ip home {
    chain arriving {
        type filter hook input priority 0
        iifname eth0 ct state new drop
    }
}";

pub(super) struct Site<'a> {
    pub(super) lab: Lab,
    pub(super) warren: &'a Program,
    pub(super) peers: &'a Path,
    pub(super) scratch: &'a Scratch,
    /// How long an attack lasts.
    pub(super) time: Duration,
    /// The node, left and right.
    members: Vec<Host>,
    pub(super) victim: Host,
    pub(super) seeker: Host,
    /// Nobody reaches it, unless it has sent something before.
    pub(super) home: Host,
    pub(super) newcomers: Host,
    pub(super) hostile: Host,
}

impl<'a> Site<'a> {
    pub(super) fn new(
        warren: &'a Program,
        peers: &'a Path,
        scratch: &'a Scratch,
        time: Duration,
    ) -> Result<Self> {
        let lab = Lab::new()?;
        let mut number = 0;
        let mut host = |name: &str, many: Option<&str>| -> Result<Host> {
            number += 1;
            let host = lab.host(name)?;
            let v6 = Ipv6Addr::from([0x2001, 0xdb8, number.into(), 0, 0, 0, 0, 0]);
            let (cable, [own, _]) = lab.uplink(&host, "eth0", Ipv4Addr::new(11, 0, number, 0), v6)?;
            if let Some(networks) = many {
                // Its programs can have each of these addresses.
                lab.ip(&host, &[&format!("route add local {networks} dev lo")])?;
                lab.route(networks, &cable, own)?;
            }
            Ok(host)
        };
        let members = ["node", "left", "right"].map(|name| host(name, None));
        let members = members.into_iter().collect::<Result<_>>()?;
        let (victim, seeker, home) = (host("victim", None)?, host("seeker", None)?, host("home", None)?);
        lab.nft(&home, FIREWALL)?;
        let newcomers = host("newcomers", Some("46.0.0.0/8"))?;
        let hostile = host("hostile", Some("45.0.0.0/8"))?;
        Ok(Site { lab, warren, peers, scratch, time, members, victim, seeker, home, newcomers, hostile })
    }

    /// The honest members besides the besieged one.
    pub(super) fn neighbours(&self) -> &[Host] {
        &self.members[1..]
    }

    /// The command of an honest member: the besieged node is the first, and the others connect to nothing
    /// else.
    pub(super) fn member(&self, number: usize, bootstrap: &[String]) -> Result<Command> {
        let mut command = self.lab.command(&self.members[number], &self.warren.path);
        if number == 0 {
            command.args(["relay", "--json", "--room", ROOM, "--secret-key-seed", "1"]);
            command.args(["--listen", &format!("/ip4/{NODE}/tcp/{PORT}")]);
            command.args(["--listen", &format!("/ip4/{NODE}/udp/{PORT}/quic-v1")]);
            command.args(["--metrics", &format!("{NODE}:{METRICS}"), "--web", &format!("{NODE}:{WEB}")]);
            command.arg("--state-dir").arg(self.scratch.state_dir("node")?).env_remove("RUST_LOG");
        } else {
            let state_dir = self.scratch.state_dir(&format!("member-{number}"))?;
            self.warren.member(&mut command, ROOM, number as u64 + 1, &state_dir, false);
            command.args(["--no-discovery", "--bootstrap", &bootstrap[0]]);
        }
        command.args(QUIET);
        Ok(command)
    }

    /// The command of one more node with a state of its own, on this machine and in this room.
    pub(super) fn other(
        &self,
        host: &Host,
        room: &str,
        seed: u64,
        bootstrap: Option<&str>,
    ) -> Result<Command> {
        let mut command = self.lab.command(host, &self.warren.path);
        self.warren.member(&mut command, room, seed, &self.scratch.state_dir("other")?, false);
        command.args(bootstrap.map(|addr| ["--bootstrap", addr]).into_iter().flatten()).args(QUIET);
        Ok(command)
    }

    /// A command of `relay-peers`. Hostile peers have machines of their own elsewhere. So here they are a
    /// group of their own for the scheduler, which gets less CPU time than the honest nodes, however many of
    /// them there are.
    pub(super) fn peers(&self, host: &Host, subcommand: &str, node: &str, from: IpAddr) -> Command {
        let mut command = if *host == self.hostile {
            let mut command = self.lab.command(host, Path::new("setsid"));
            command.args(["nice", "-n", "10", "sh", "-c", APART]).arg(self.peers);
            command
        } else {
            self.lab.command(host, self.peers)
        };
        command.args([subcommand, "--node", node, "--from", &from.to_string()]);
        command
    }
}

/// Becomes the program in `$0`. See sched(7) on autogroups, which not every kernel has.
const APART: &str = r#"{ echo 5 >/proc/self/autogroup; } 2>/dev/null; exec "$0" "$@""#;

/// There is no local network, and no other address family. The aims for memory are those of a router.
const QUIET: [&str; 5] = ["--no-mdns", "--no-portmap", "--no-ipv6", "--keep-bytes", "4M"];
