//! Where a siege takes place: machines with networks of their own, so that none is exempt as a neighbour.
//!
//! ```text
//!                       the Internet
//!        │         │         │         │          │          │           │                │
//!     11.0.1.1  11.0.2.1  11.0.3.1  11.0.4.1   11.0.5.1   11.0.6.1    11.0.7.1         11.0.8.1
//!      node      left      right     victim     seeker      home     46.0.0.0/8:      45.0.0.0/8:
//!                                                        (firewall)   newcomers       hostile peers
//! ```

use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use warren_lab::home::Home;
use warren_lab::kind::Kind;
use warren_lab::program::{Carrier, Program, ROOM};
use warren_lab::{Host, Launch, World};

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

pub(super) struct Site {
    pub(super) world: World,
    peers: PathBuf,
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

impl Site {
    pub(super) fn new(warren: &Program, peers: PathBuf, time: Duration) -> Result<Self> {
        let world = World::new(warren, None)?;
        let lab = &world.lab;
        let mut number = 0;
        let mut host = |name: &str, many: Option<&str>| -> Result<Host> {
            number += 1;
            let Home { host, uplink, public, .. } = world.home(Kind::Public, name, number)?;
            if let Some(networks) = many {
                // Its programs can have each of these addresses.
                lab.ip(&host, &[&format!("route add local {networks} dev lo")])?;
                lab.route(networks, &uplink, public[0])?;
            }
            Ok(host)
        };
        let members = ["node", "left", "right"].map(|name| host(name, None));
        let members = members.into_iter().collect::<Result<_>>()?;
        let (victim, seeker, home) = (host("victim", None)?, host("seeker", None)?, host("home", None)?);
        lab.nft(&home, FIREWALL)?;
        let newcomers = host("newcomers", Some("46.0.0.0/8"))?;
        let hostile = host("hostile", Some("45.0.0.0/8"))?;
        Ok(Site { world, peers, time, members, victim, seeker, home, newcomers, hostile })
    }

    /// The honest members besides the besieged one.
    pub(super) fn neighbours(&self) -> &[Host] {
        &self.members[1..]
    }

    /// An honest member: the besieged node is the first, and the others connect to nothing
    /// else.
    pub(super) fn member(&self, number: usize, name: &str) -> Launch {
        let host = &self.members[number];
        if number > 0 {
            return self.other(name, host, ROOM, number as u64 + 1).arg("--no-discovery");
        }
        let relay = self.world.warren.launch(name, &["relay", "--room", ROOM]).seed(1).on(host).args(QUIET);
        relay
            .each("--listen", [Carrier::Tcp, Carrier::Quic].map(|carrier| carrier.listen(NODE, PORT)))
            .args(["--metrics", &format!("{NODE}:{METRICS}"), "--web", &format!("{NODE}:{WEB}")])
    }

    /// One more node with a state of its own, on this machine and in this room.
    pub(super) fn other(&self, name: &str, host: &Host, room: &str, seed: u64) -> Launch {
        self.world.member(host, name, room, seed).without_past().args(QUIET)
    }

    /// A command of `relay-peers`. Hostile peers have machines of their own elsewhere. So here they are a
    /// group of their own for the scheduler, which gets less CPU time than the honest nodes, however many of
    /// them there are.
    pub(super) fn peers(&self, host: &Host, subcommand: &str, node: &str, from: IpAddr) -> Launch {
        let name = format!("relay-peers {subcommand}");
        let launch = if *host == self.hostile {
            Launch::new(&name, "setsid").args(["nice", "-n", "10", "sh", "-c", APART]).arg(&self.peers)
        } else {
            Launch::new(&name, &self.peers)
        };
        launch.on(host).args([subcommand, "--node", node, "--from", &from.to_string()])
    }
}

/// Becomes the program in `$0`. See sched(7) on autogroups, which not every kernel has.
const APART: &str = r#"{ echo 5 >/proc/self/autogroup; } 2>/dev/null; exec "$0" "$@""#;

/// There is no other address family. The aims for memory are those of a router.
const QUIET: [&str; 3] = ["--no-ipv6", "--keep-bytes", "4M"];
