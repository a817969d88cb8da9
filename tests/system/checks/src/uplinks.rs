//! `uplinks`: a member with two uplinks, of which one fails; and a member without IPv4.
//!
//! ```text
//!        ┌─ dsl ─ NAT ─┐
//!   ada ─┴─ lte ─ NAT ─┼─ the Internet, 30 ms each way ─┬─ NAT ─ bob
//!   or ada ─── NAT64 ──┘                                └─ relay
//! ```

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use argh::FromArgs;
use serde_json::json;
use warren_lab::home::{self, Home};
use warren_lab::kind::Kind;
use warren_lab::node::{Event, Node, PROMPTLY};
use warren_lab::program::{self, Data, Profile, Program};
use warren_lab::relay_site::{MANUAL_PORTS, open_only};
use warren_lab::sites::{self, FORWARDED, Translation};
use warren_lab::table::{Limit, bounded};
use warren_lab::{Host, World, verdict};

/// The public addresses of the two uplinks.
const PUBLIC: [&str; 2] = ["11.0.21.1", "11.0.22.1"];

/// What takes longer does not happen.
const PATIENCE: Duration = Duration::from_secs(30);

/// Seconds by which a change of uplink may miss its aim. A node that takes longer has waited for a timeout.
const LATE_CEILING: f64 = 5.0;

/// Until the relayed connection beside a direct one is closed.
const SETTLE: Duration = Duration::from_secs(9);

/// Until a pair that has guessed ports may do so again.
const BACKOFF: Duration = Duration::from_secs(60);

/// Between two lines of a member.
const PACE: Duration = Duration::from_millis(100);

/// Two uplinks of which one fails, and homes behind a NAT64.
#[derive(FromArgs)]
#[argh(subcommand, name = "uplinks")]
pub(crate) struct Args {
    /// only the cells whose names contain this
    #[argh(option, default = "String::new()")]
    only: String,
    /// cells at once (default 4)
    #[argh(option, default = "4")]
    jobs: usize,
    /// directory for the logs of the nodes
    #[argh(option)]
    logs: Option<PathBuf>,
    /// warren to check (default: built)
    #[argh(option)]
    warren: Option<PathBuf>,
    /// warren of the peer and the relay, such as an older one (default: the same)
    #[argh(option)]
    others: Option<PathBuf>,
}

#[derive(Clone, Copy, PartialEq)]
enum Fault {
    Interface,
    Route,
    /// The same, and the NAT of the spare has random ports.
    ToSymmetric,
    Cable,
    Provider,
    /// The same while no member talks.
    Idle,
}

#[derive(Clone, Copy)]
enum Cell {
    /// bob dials ada's second uplink: the two parts of the address around the port.
    Answers(&'static str, &'static str),
    Failover(Fault),
    /// With the relay's host, as ada names it.
    Nat64(Translation, &'static str),
    /// ada's default route leads into a VPN that is dead.
    Vpn,
    /// ada's first uplink has no carrier from the start, and the NAT of the second has random ports.
    SymmetricSpare,
}

const RANDOM_PORTS: &str = "nft insert rule ip home out oifname wan masquerade fully-random";

const BY_IP: &str = "/ip4/11.0.1.1";

/// Each with the kind of bob's home.
const CELLS: &[(&str, Cell, Kind)] = &[
    ("answers by QUIC", Cell::Answers("udp", "/quic-v1"), Kind::PortRestricted),
    ("answers by TCP", Cell::Answers("tcp", ""), Kind::PortRestricted),
    ("interface goes", Cell::Failover(Fault::Interface), Kind::PortRestricted),
    ("route goes", Cell::Failover(Fault::Route), Kind::PortRestricted),
    ("carrier goes", Cell::Failover(Fault::Cable), Kind::PortRestricted),
    ("carrier goes", Cell::Failover(Fault::Cable), Kind::Public),
    ("guesses ports after a change", Cell::Failover(Fault::Route), Kind::SymmetricRandom),
    ("guesses ports by a symmetric spare", Cell::Failover(Fault::ToSymmetric), Kind::PortRestricted),
    ("starts by a symmetric spare", Cell::SymmetricSpare, Kind::PortRestricted),
    ("provider dies", Cell::Failover(Fault::Provider), Kind::PortRestricted),
    ("provider dies", Cell::Failover(Fault::Provider), Kind::UdpBlocked),
    ("provider dies in silence", Cell::Failover(Fault::Idle), Kind::PortRestricted),
    ("dead VPN", Cell::Vpn, Kind::Public),
    ("NAT64 by DNS64", Cell::Nat64(Translation::Dns64, BY_IP), Kind::PortRestricted),
    ("NAT64 by DNS64", Cell::Nat64(Translation::Dns64, BY_IP), Kind::SymmetricRandom),
    ("NAT64 by DNS64", Cell::Nat64(Translation::Dns64, BY_IP), Kind::UdpBlocked),
    ("NAT64, relay by name", Cell::Nat64(Translation::Dns64, "/dns/relay.lab"), Kind::PortRestricted),
    ("NAT64 by PREF64", Cell::Nat64(Translation::Pref64, BY_IP), Kind::PortRestricted),
    ("NAT64 with 464XLAT", Cell::Nat64(Translation::Xlat, BY_IP), Kind::PortRestricted),
];

pub(crate) fn run(args: Args) -> Result<()> {
    verdict::require(home::obstacle())?;
    let warren = &program::warren(args.warren, Data::Envelope, Profile::Measured)?;
    let others = &args.others.map_or_else(|| warren.clone(), Program::warren);
    let cells: Vec<_> = CELLS.iter().filter(|(name, ..)| name.contains(&args.only)).collect();
    ensure!(!cells.is_empty(), "no cell has '{}' in its name", args.only);
    let failures = verdict::trials(
        &cells,
        args.jobs,
        |(name, _, kind)| format!("{name}, against {kind}"),
        |(_, cell, kind), number| {
            let logs = args.logs.as_ref().map(|logs| logs.join(number.to_string()));
            let world = World::new(warren, logs.as_deref())?;
            world.lab.slow_down(Duration::from_millis(30))?;
            let (ada, bob) = (world.lab.host("ada")?, world.home(*kind, "bob", 11)?.host);
            let stage = Stage { world, others, ada, bob };
            match *cell {
                Cell::Answers(carrier, rest) => stage.answers(carrier, rest),
                Cell::Failover(fault) => stage.failover(fault, *kind),
                Cell::Nat64(how, relay) => stage.nat64(how, relay),
                Cell::Vpn => stage.vpn(),
                Cell::SymmetricSpare => stage.symmetric_spare(),
            }
        },
    );
    ensure!(failures == 0, "{failures} of {} cells failed", cells.len());
    Ok(())
}

struct Stage<'a> {
    world: World,
    others: &'a Program,
    ada: Host,
    bob: Host,
}

impl Stage<'_> {
    fn answers(&self, carrier: &str, rest: &str) -> Result<String> {
        self.two_uplinks()?;
        let mut ada =
            self.start("ada", &[], &["--listen", &format!("/ip4/0.0.0.0/{carrier}/{FORWARDED}{rest}")])?;
        ada.listening()?;
        let mut bob = self.start("bob", &[format!("/ip4/{}/{carrier}/{FORWARDED}{rest}", PUBLIC[1])], &[])?;
        bob.wait_for("member_joined")?;
        wait_for_uplinks(&mut ada, "dsl active, lte standby")?;
        self.report_has(&["uplink     lte 10.0.22.2 standby", "uses the next one"])?;
        Ok("connected by the second uplink".into())
    }

    fn failover(&self, fault: Fault, kind: Kind) -> Result<String> {
        let [dsl, lte] = self.two_uplinks()?;
        if fault == Fault::ToSymmetric {
            self.world.lab.shell(&lte, RANDOM_PORTS)?;
        }
        let (_relay, mut pair, _) = self.meet(BY_IP)?;
        std::thread::sleep(if kind == Kind::SymmetricRandom { BACKOFF } else { SETTLE });
        if fault == Fault::Idle {
            // A bad moment: each keep-alive is a whole interval away.
            std::thread::sleep(PATIENCE);
            talk(&mut pair, "before")?;
            pair[0].command(json!({"cmd": "status"}))?;
            std::thread::sleep(5 * PACE);
        }
        while pair[1].said(|_| true).is_some() {}
        // Aims in seconds. Where a node needs 1 s, a loaded machine has another one, and the kernel may take one more
        // to report a lost carrier.
        let (host, command, limit, shown) = match fault {
            Fault::Interface => (&self.ada, "ip link set dsl down", 2.0, "lte active"),
            Fault::Route | Fault::ToSymmetric => {
                (&self.ada, "ip route del default dev dsl", 2.0, "lte active")
            }
            Fault::Cable => (&dsl, "ip link set lan down", 3.0, "dsl down, lte active"),
            Fault::Provider | Fault::Idle => {
                (&dsl, "nft add rule ip home provider drop", 20.0, "dsl silent, lte active")
            }
        };
        self.world.lab.shell(host, command)?;
        let begun = Instant::now();
        if fault == Fault::Idle {
            // A question for the status would make ada ping the relay.
            pair[0].wait("its other address", PATIENCE, |event| {
                event.is("nat") && event.to_string().contains(PUBLIC[1])
            })?;
        }
        let gap = (talk(&mut pair, "after")? - begun).as_secs_f64();
        bounded("the first words", gap, " s", Limit::AtMost(limit), limit + LATE_CEILING)?;
        wait_for_uplinks(&mut pair[0], shown)?;
        let mut report = format!("both hear each other after {gap:.2} s, nothing lost");
        // The connection to a public peer moves, or is replaced by another direct one.
        if kind != Kind::Public {
            let is_direct =
                |event: &Event| event.str("path") == "direct" && event.str("addr").contains(PUBLIC[1]);
            let direct = pair[1].wait("a direct path", PATIENCE, is_direct)?;
            let is_lost = pair[1].said(|event| event.is("peer_disconnected")).is_some();
            ensure!(
                !is_lost || matches!(fault, Fault::Provider | Fault::Idle),
                "the members lost each other"
            );
            report += &format!(", direct after {:.1} s", (direct.at - begun).as_secs_f64());
        }
        if fault == Fault::Provider {
            self.world.lab.shell(&dsl, "nft flush chain ip home provider")?;
            let mended = Instant::now();
            wait_for_uplinks(&mut pair[0], "dsl active, lte standby")?;
            report += &format!(", back {:.1} s after the repair", mended.elapsed().as_secs_f64());
            talk(&mut pair, "back")?;
        }
        Ok(report)
    }

    fn symmetric_spare(&self) -> Result<String> {
        let [dsl, lte] = self.two_uplinks()?;
        self.world.lab.shell(&lte, RANDOM_PORTS)?;
        self.world.lab.shell(&dsl, "ip link set lan down")?;
        let (_relay, mut pair, direct) = self.meet(BY_IP)?;
        talk(&mut pair, "direct")?;
        Ok(format!("direct {:.2} s after the first connection", direct.as_secs_f64()))
    }

    fn vpn(&self) -> Result<String> {
        self.two_uplinks()?;
        let vpn = [
            "tuntap add vpn mode tun",
            "addr add 10.8.0.2/24 dev vpn",
            "link set vpn up",
            "route add default dev vpn",
        ];
        self.world.lab.ip(&self.ada, &vpn)?;
        let (_relay, addrs) = self.relay()?;
        let mut ada = self.start("ada", &addrs, &[])?;
        ensure!(
            ada.wait("a peer", 2 * PROMPTLY, |event| event.is("peer_connected")).is_err(),
            "ada bypasses it"
        );
        self.world.lab.ip(&self.ada, &["link del vpn"])?;
        ada.wait("a peer", PATIENCE, |event| event.is("peer_connected"))?;
        Ok("not bypassed".into())
    }

    fn nat64(&self, how: Translation, relay: &str) -> Result<String> {
        sites::ipv6_only(&self.world.lab, &self.world.scratch, &self.ada, "nat64", 21, how)?;
        let (_relay, mut pair, direct) = self.meet(relay)?;
        talk(&mut pair, "direct")?;
        if how != Translation::Xlat {
            wait_for_uplinks(&mut pair[0], "NAT64 active")?;
        }
        self.report_has(&[if how == Translation::Xlat { "464XLAT" } else { how.prefix() }, PUBLIC[0]])?;
        Ok(format!("direct {:.2} s after the first connection", direct.as_secs_f64()))
    }

    /// Gives ada the uplinks `dsl` and, with a worse metric, `lte`. Returns their routers.
    fn two_uplinks(&self) -> Result<[Host; 2]> {
        let lte = sites::add_uplink(&self.world.lab, &self.ada, "lte", "lte", 22, 22)?;
        Ok([sites::add_uplink(&self.world.lab, &self.ada, "dsl", "dsl", 21, 21)?.host, lte.host])
    }

    fn relay(&self) -> Result<(Node, [String; 2])> {
        let home = Home::new(&self.world.lab, Kind::Public, "relay", 1)?;
        self.world.lab.ip(&home.host, &["-6 addr flush scope global"])?;
        open_only(&self.world.lab, &home.host, MANUAL_PORTS)?;
        self.world.place(&home.host, self.others.relay("relay", 1000)).start_public()
    }

    /// The relay, ada and bob, and the time from their first connection to a direct one.
    fn meet(&self, relay_host: &str) -> Result<(Node, [Node; 2], Duration)> {
        let (relay, addrs) = self.relay()?;
        let mut bob = self.start("bob", &addrs, &[])?;
        let id = bob.peer()?;
        let mut ada = self.start("ada", &addrs.map(|addr| addr.replace(BY_IP, relay_host)), &[])?;
        let first =
            ada.wait("bob", PATIENCE, |event| event.is("peer_connected") && event.str("peerId") == id)?;
        let is_direct = |event: &Event| event.str("peerId") == id && event.str("path") == "direct";
        let direct =
            if is_direct(&first) { first.at } else { ada.wait("a direct path", PATIENCE, is_direct)?.at };
        ada.members(1)?;
        bob.members(1)?;
        Ok((relay, [ada, bob], direct - first.at))
    }

    fn start(&self, name: &str, bootstrap: &[String], words: &[&str]) -> Result<Node> {
        let (host, program) =
            if name == "ada" { (&self.ada, &self.world.warren) } else { (&self.bob, self.others) };
        // The order of the peer IDs decides roles, so it is left to chance.
        let member = program.member(name, "den", fastrand::u64(2000..));
        self.world.place(host, member).args(words).bootstrap(bootstrap).start()
    }

    /// Checks what `warren nat` says in ada's home.
    fn report_has(&self, parts: &[&str]) -> Result<()> {
        let mut command = self.ada.command(&self.world.warren.path);
        let done = command.args(["nat", "--no-portmap", "--stun-server", "11.0.1.1:4001"]).output()?;
        let text = String::from_utf8([done.stdout, done.stderr].concat())?;
        ensure!(parts.iter().all(|part| text.contains(part)), "`warren nat` lacks one of {parts:?}:\n{text}");
        Ok(())
    }
}

/// Both say 40 lines, and each has to arrive once. Returns when both had heard one.
fn talk(pair: &mut [Node; 2], word: &str) -> Result<Instant> {
    let lines: Vec<String> = (0..40).map(|number| format!("{word} {number}")).collect();
    let mut both = Instant::now();
    for line in &lines {
        pair.iter_mut().try_for_each(|node| node.line(&format!("send {} {line}", node.name())))?;
        std::thread::sleep(PACE);
    }
    for (node, author) in pair.iter_mut().zip(["bob", "ada"]) {
        let mut times = Vec::new();
        for text in lines.iter().map(|line| format!("{author} {line}")) {
            times.push(node.hear(&text, PATIENCE)?.at);
            ensure!(node.messages(&text).is_empty(), "'{text}' is shown twice");
        }
        both = both.max(times.into_iter().min().unwrap_or(both));
    }
    Ok(both)
}

/// Waits until `status` has these names and states.
fn wait_for_uplinks(node: &mut Node, wanted: &str) -> Result<()> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let status = node.command(json!({"cmd": "status"}))?.body;
        let uplinks = status["uplinks"].as_array().into_iter().flatten();
        let shown: Vec<_> =
            uplinks.map(|one| format!("{} {}", one["name"], one["state"]).replace('"', "")).collect();
        if shown.join(", ") == wanted {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "`status` has {shown:?} instead of {wanted}");
        std::thread::sleep(5 * PACE);
    }
}
