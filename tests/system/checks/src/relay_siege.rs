//! A relay that is besieged: hostile peers open everything that they can, and honest ones must not notice.
//!
//! ```text
//!   one namespace, all on its loopback interface, each with addresses of its own
//!   198.51.100.1     the relay
//!   45.10.N.1        honest peer N, in a network of its own
//!   203.0.113.0/24   the hostile network: hundreds of identities, half-open handshakes, reservations, circuits to
//!                    honest peers and to each other, floods that nobody reads, streams on which nothing is said
//! ```
//!
//! The run fails unless honest circuits keep a fifth of their rate, each reservation stays, newcomers from other
//! networks are served, the hostile network holds at most half of what others left, and the relay grows by at most 48
//! MB.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use argh::FromArgs;
use serde_json::{Value, json};
use warren_lab::node::Node;
use warren_lab::program::{Data, Profile, Program, warren};
use warren_lab::relay_peers::{self, tell, tell_all};
use warren_lab::table::{Limit, Table, bounded, number};
use warren_lab::{Host, Lab, Launch, verdict};

/// Besiege `warren relay` with peers that open everything they can; fails if honest ones suffer (needs root).
#[derive(FromArgs)]
#[argh(subcommand, name = "relay-siege")]
pub(crate) struct Args {
    /// length of each part (default 10)
    #[argh(option, default = "10")]
    seconds: u64,
    /// use this warren instead of building it
    #[argh(option)]
    warren: Option<PathBuf>,
    /// use these relay-peers instead of building them
    #[argh(option)]
    peers: Option<PathBuf>,
}

/// Honest peers with a reservation before the siege, those of them that talk, and those that come during it.
const HONEST: usize = 40;
const CIRCUITS: usize = 10;
const NEWCOMERS: usize = 5;

/// Parts of a siege in which newcomers come.
const HOSTILE_PARTS: usize = 3;

/// What `warren relay` gives on a machine with 64 MB. The defaults grow with the memory, so the run names these.
const RESERVATIONS: u64 = 256;
const MOST_CIRCUITS: u64 = 64;
const MOST_CONNECTIONS: u64 = 100 + RESERVATIONS + MOST_CIRCUITS;

/// The most that the relay may grow by. Unit: kB. Half of what the limits allow a network, circuits full of what nobody
/// reads (`RELAY_CIRCUITS` in `crates/net/src/relay/limits.rs`), and its connections.
const GROWTH_KB: u64 = 48 * 1024;

/// The part of its messages that the honest crowd should still get through. The machine is busy with the siege as well.
const SHARE: f64 = 0.5;

/// Sharing the CPU with the siege does not explain a smaller part: the relay then starves the honest crowd.
const SHARE_FLOOR: f64 = 0.2;

pub(crate) fn run(args: Args) -> Result<()> {
    verdict::require(Lab::obstacle())?;
    let warren = warren(args.warren.clone(), Data::Envelope, Profile::Measured)?;
    let peers = relay_peers::program(args.peers.clone(), Profile::Measured)?;
    let lab = Lab::new()?;
    let host = lab.host("siege")?;
    lab.shell(
        &host,
        "ip addr add 198.51.100.1/32 dev lo
         ip route add local 45.10.0.0/16 dev lo
         ip route add local 203.0.113.0/24 dev lo",
    )?;
    let mut siege = Siege::new(&host, &warren, peers)?;
    siege.part("peace", args.seconds, None)?;
    siege.part("one hostile peer", args.seconds, Some(&["--addresses", "1", "--identities", "1"]))?;
    siege.part("a hostile /24", args.seconds, Some(&[]))?;
    siege.part("with half-open handshakes", args.seconds, Some(&["--half-open"]))?;
    siege.report();
    siege.relay.stop()
}

struct Siege<'a> {
    host: &'a Host,
    peers: PathBuf,
    relay: Node,
    addr: String,
    crowd: Node,
    /// Honest peers, as hostile ones know them.
    honest: Vec<String>,
    /// Before anything happened. Unit: kB.
    rss: u64,
    /// Messages per second when nobody was hostile.
    peaceful: f64,
    table: Table,
}

impl<'a> Siege<'a> {
    fn new(host: &'a Host, warren: &Program, peers: PathBuf) -> Result<Self> {
        let words = ["relay", "--no-ipv6", "--listen", "/ip4/198.51.100.1/tcp/4001"];
        let (reservations, circuits) = (RESERVATIONS.to_string(), MOST_CIRCUITS.to_string());
        let quotas = ["--max-reservations", &reservations, "--max-circuits", &circuits];
        let mut relay = warren.launch("the relay", &words).args(quotas).on(host).start()?;
        let addr = relay.listening()?;
        let words = ["crowd", "--relay", &addr, "--from", "45.10.0.1"];
        let mut crowd = Launch::new("the honest crowd", &peers).args(words).on(host).start()?;
        tell_all(&mut crowd, &format!("reserve 0 {HONEST}"))?;
        tell_all(&mut crowd, &format!("circuits {CIRCUITS}"))?;
        let known = tell(&mut crowd, "holding")?;
        let known = known.body["peers"].as_array().cloned().unwrap_or_default();
        let honest = known.iter().filter_map(Value::as_str).map(str::to_owned).collect();
        let rss = relay.usage()?.rss_kb;
        Ok(Siege { host, peers, relay, addr, crowd, honest, rss, peaceful: 0.0, table: Table::default() })
    }

    /// Talks for a while, beside hostile peers if there are options for them, and asserts that nobody of the honest
    /// notices.
    fn part(&mut self, name: &str, seconds: u64, hostile: Option<&[&str]>) -> Result<()> {
        eprintln!("{name}");
        let mut hostile = hostile.map(|options| self.hostile(options)).transpose()?;
        if hostile.is_some() {
            // Until all of them are there.
            std::thread::sleep(Duration::from_secs(seconds));
        }
        let talked = tell(&mut self.crowd, &format!("talk chat silence {seconds}"))?;
        let per_second =
            talked.body["messages"].as_f64().unwrap_or(0.0) / talked.body["seconds"].as_f64().unwrap_or(1.0);
        let silent =
            talked.body["bytes"].as_array().into_iter().flatten().filter(|bytes| **bytes == json!(0));
        ensure!(silent.count() == 0, "{name}: circuits carry nothing any more: {talked}");
        if hostile.is_some() {
            bounded(name, per_second / self.peaceful, " of the rate", Limit::AtLeast(SHARE), SHARE_FLOOR)?;
            self.newcomers(name)?;
        } else {
            self.peaceful = per_second;
        }
        let stats = self.relay.command(json!({"cmd": "stats"}))?;
        let now = |field: &str| stats.body[field].as_u64().unwrap_or(u64::MAX);
        let rss = self.relay.usage()?.rss_kb;
        let loot = hostile.as_mut().map(|hostile| tell(hostile, "loot")).transpose()?;
        let loot = |field: &str| loot.as_ref().and_then(|loot| loot.body[field].as_u64()).unwrap_or(0);
        self.table.add(&[
            ("", &name),
            ("messages/s", &number(per_second, 0)),
            ("p99 ms", &number(talked.body["p99"].as_f64(), 1)),
            ("connections", &now("connections")),
            ("reservations", &now("reservations")),
            ("circuits", &now("circuits")),
            ("RSS kB", &rss),
            ("hostile: reservations", &loot("reservations")),
            ("circuits", &loot("circuits")),
            ("refused", &loot("refused")),
        ]);
        ensure!(now("connections") <= MOST_CONNECTIONS, "{name}: {} connections", now("connections"));
        // One network gets half of what others left, see `crates/net/src/relay/server/quota.rs`.
        let most = |all: u64, honest: usize| honest as u64 + (all - honest as u64).div_ceil(2);
        let honest = HONEST + HOSTILE_PARTS * NEWCOMERS;
        ensure!(
            now("reservations") <= most(RESERVATIONS, honest),
            "{name}: {} reservations",
            now("reservations")
        );
        ensure!(now("circuits") <= most(MOST_CIRCUITS, CIRCUITS + 1), "{name}: {} circuits", now("circuits"));
        // Otherwise this is no siege.
        ensure!(hostile.is_none() || loot("refused") > 0, "{name}: nothing was refused");
        ensure!(rss <= self.rss + GROWTH_KB, "{name}: grown from {} to {rss} kB", self.rss);
        Ok(())
    }

    fn hostile(&self, options: &[&str]) -> Result<Node> {
        let words = ["hostile", "--relay", &self.addr, "--network", "203.0.113.0"];
        let hostile = Launch::new("the hostile ones", &self.peers).on(self.host).args(words).args(options);
        hostile.each("--target", &self.honest[2 * CIRCUITS..]).start()
    }

    /// Newcomers get reservations, and strangers reach those who are besieged.
    fn newcomers(&mut self, name: &str) -> Result<()> {
        let begun = Instant::now();
        let before = tell(&mut self.crowd, "holding")?.body["count"].as_u64().unwrap_or(0) as usize;
        tell_all(&mut self.crowd, &format!("reserve {before} {NEWCOMERS}"))?;
        tell_all(&mut self.crowd, &format!("visit {} {NEWCOMERS}", 2 * CIRCUITS))?;
        let holding = tell(&mut self.crowd, "holding")?.body["count"].as_u64();
        let all = Some((before + NEWCOMERS) as u64);
        ensure!(holding == all, "{name}: {holding:?} of {all:?} reservations are left");
        eprintln!("  newcomers were served after {:.1} s", begun.elapsed().as_secs_f64());
        Ok(())
    }

    fn report(&self) {
        println!(
            "\n{HONEST} honest peers, {CIRCUITS} of their circuits chat; all of them live on, newcomers are served"
        );
        self.table.print();
    }
}
