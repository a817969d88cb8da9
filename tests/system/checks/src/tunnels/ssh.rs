//! OpenSSH's `ssh`, `scp` and `sshd` in two homes.

use std::fs;
use std::io::Write;
use std::net::Ipv4Addr;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use warren_lab::kind::Kind;
use warren_lab::machine::Machine;
use warren_lab::running::{Running, output};
use warren_lab::{World, ssh};

use super::{Args, DELAY, PATIENCE};

/// Behind port-restricted NATs. A session begins over the relay, goes on directly, and outlasts the relay.
pub(super) fn direct(world: &mut World, args: &Args) -> Result<()> {
    world.lab.slow_down(DELAY)?;
    let mut relay = world.add_relay(1, &[])?;
    // They share no room, so nothing connects them before.
    let mut pair = Pair::start(world, Kind::PortRestricted, "alone")?;
    pair.pi.home.shut(&world.lab, pair.laptop.home.public[0])?;
    let (began, mut session) = (Instant::now(), pair.session(world)?);
    println!("  logged in through the relay after {:.2} s", began.elapsed().as_secs_f64());
    let is_direct = |event: &warren_lab::node::Event| event.is("peer_path") && event.str("path") == "direct";
    ensure!(pair.laptop.node.said(is_direct).is_none(), "the session has not begun over the relay");
    pair.pi.home.open(&world.lab)?;
    let mut slowest = Duration::ZERO;
    while pair.laptop.node.said(is_direct).is_none() {
        ensure!(began.elapsed() < PATIENCE, "the connection stays relayed");
        slowest = slowest.max(echo(&mut session, 1)?);
    }
    println!("  slowest echo while it became direct: {:.0?}", slowest.max(echo(&mut session, 20)?));
    relay.kill()?;
    println!("  slowest echo after the relay was killed: {:.0?}", echo(&mut session, 50)?);
    pair.copy(world, args.megabytes)?;
    echo(&mut session, 1)?;
    let known = fs::read_to_string(world.scratch.path("known_hosts"))?;
    ensure!(
        known.lines().count() == 1
            && known.to_ascii_lowercase().starts_with(&pair.pi.peer.to_ascii_lowercase()),
        "known_hosts has {known}"
    );
    Ok(())
}

/// Behind random symmetric NATs. The copy needs several circuits. At last `warren ssh` runs without a node.
pub(super) fn relayed(world: &mut World, args: &Args) -> Result<()> {
    world.lab.slow_down(DELAY)?;
    let circuit = (args.megabytes / 3).clamp(1, 64).to_string();
    let _relay = world.add_relay(1, &["--room", "home", "--circuit-mib", &circuit])?;
    let mut pair = Pair::start(world, Kind::SymmetricRandom, "home")?;
    let mut session = pair.session(world)?;
    pair.copy(world, args.megabytes)?;
    echo(&mut session, 1)?;
    ensure!(pair.laptop.node.said(|event| event.is("peer_path")).is_none(), "the copy was direct");
    println!("  a circuit carried {circuit} MiB at most, and a session beside the copy stayed open");
    drop(session);
    pair.laptop.node.kill()?;
    let state = world.scratch.path("state");
    fs::create_dir(&state)?;
    fs::rename(world.scratch.path("laptop"), state.join("warren"))?;
    for bootstrap in [&["--bootstrap", &world.known[0]][..], &[]] {
        let began = Instant::now();
        let mut ssh = pair
            .laptop
            .client(world, &[&["ssh"], bootstrap, &[&pair.pi.peer, "-F", &pair.config, "true"]].concat());
        output(ssh.env("XDG_STATE_HOME", &state))?;
        println!(
            "  without a node, and with {} addresses given: {:.2} s",
            bootstrap.len() / 2,
            began.elapsed().as_secs_f64()
        );
    }
    Ok(())
}

struct Pair {
    laptop: Machine,
    pi: Machine,
    _sshd: Running,
    /// The path of the configuration of `ssh`.
    config: String,
}

impl Pair {
    fn start(world: &World, kind: Kind, room: &str) -> Result<Self> {
        let laptop = Machine::start(world, "laptop", (kind, 2), &["run", "--room", "home"])?;
        let rule = format!("22 from {}", laptop.peer);
        let mut pi =
            Machine::start(world, "pi", (kind, 3), &["run", "--room", room, "--allow-forward", &rule])?;
        let proxy = format!("ProxyCommand {} forward --stdio %n:%p", world.warren.path.display());
        let more = format!("ServerAliveInterval 20\nHost 16Uiu2*\n{proxy}\n");
        let (sshd, config) = ssh::serve(&pi.home.host, Ipv4Addr::LOCALHOST, &world.scratch, &more)?;
        pi.node.reservation(PATIENCE)?;
        Ok(Pair { laptop, pi, _sshd: sshd, config: config.display().to_string() })
    }

    /// A login that echoes lines.
    fn session(&self, world: &World) -> Result<Running> {
        let mut session = Running::start(
            &mut self.laptop.client(world, &["ssh", &self.pi.peer, "-F", &self.config, "cat"]),
        )?;
        echo(&mut session, 1)?;
        Ok(session)
    }

    fn copy(&self, world: &World, megabytes: u64) -> Result<()> {
        let [original, copy] = ["original", "copy"].map(|name| world.scratch.path(name));
        warren_lab::write_random(&original, megabytes * 1_000_000)?;
        let (began, mut scp) = (Instant::now(), self.laptop.home.host.command("scp"));
        scp.args(["-F", &self.config]).arg(&original).arg(format!("{}:{}", self.pi.peer, copy.display()));
        output(scp.env("WARREN_CONTROL", &self.laptop.control))?;
        let seconds = began.elapsed().as_secs_f64();
        output(Command::new("cmp").args([original, copy]))?;
        println!("  scp of {megabytes} MB: equal, {seconds:.1} s");
        Ok(())
    }
}

/// The longest of some round trips.
fn echo(session: &mut Running, count: usize) -> Result<Duration> {
    let mut slowest = Duration::ZERO;
    for number in 0..count {
        let (began, line) = (Instant::now(), format!("{number}\n"));
        session.0.stdin.as_mut().context("no input")?.write_all(line.as_bytes())?;
        ensure!(session.line()? == line, "the echo differs");
        slowest = slowest.max(began.elapsed());
    }
    Ok(slowest)
}
