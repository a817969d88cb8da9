//! One large file from a node to another, while connections are cut and both nodes are killed.
//!
//! ```text
//!   sender ──[gateway]── the Internet ──[gateway]── receiver      gateways (random symmetric NAT) and relay
//!                             │                                   on the path `relay` only
//!                          [relay]
//! ```
//! The faults come at equal distances in the file. What was sent is what the kernel counts as read by the sender's processes: that
//! includes pieces which never left the machine.
//!
//! The run fails unless the file arrives unchanged, a fault costs no more than what may be in flight, and each node stays within
//! 12 MB of its idle memory.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use argh::FromArgs;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use warren_lab::home::{self, Home};
use warren_lab::kind::Kind;
use warren_lab::node::Node;
use warren_lab::program::{self, Data, Profile, Program, ROOM};
use warren_lab::{Scratch, World, process, verdict};

const MB: u64 = 1_000_000;

/// How long the received file may not grow. A dead connection is noticed within 30 s.
const PATIENCE: Duration = Duration::from_secs(90);

/// What may be in flight: the largest window of a connection's bulk streams.
const WINDOW: u64 = warren::internal::limits::UNREAD_BYTES as u64 / 2;

/// What a transfer may add to the memory of an idle node.
const GROWTH_KB: u64 = 12_000;

/// Sends a file through cuts and kills of both nodes (needs root).
#[derive(FromArgs)]
#[argh(subcommand, name = "files")]
pub(crate) struct Args {
    /// size of the file in MB (default: 1000)
    #[argh(option, default = "1000")]
    mb: u64,

    /// cuts and kills in all (default: 20)
    #[argh(option, default = "20")]
    faults: u64,

    /// tcp, quic or relay; may be repeated (default: all three)
    #[argh(option)]
    path: Vec<String>,

    /// the program (default: builds it)
    #[argh(option)]
    warren: Option<PathBuf>,
}

pub(crate) fn run(mut args: Args) -> Result<()> {
    verdict::require(home::obstacle())?;
    ensure!(args.mb > 0, "--mb 0 is no file to cut");
    if args.path.is_empty() {
        args.path = ["tcp", "quic", "relay"].map(String::from).into();
    }
    let warren = program::warren(args.warren.take(), Data::Envelope, Profile::Measured)?;
    let scratch = Scratch::new()?;
    warren_lab::write_random(&scratch.path("file"), args.mb * MB)?;
    args.path
        .iter()
        .try_for_each(|path| trial(&args, path, &warren, &scratch).with_context(|| format!("over {path}")))
}

fn trial(args: &Args, path: &str, warren: &Program, scratch: &Scratch) -> Result<()> {
    let mut world = World::new(warren, None)?;
    let (mut kind, mut _relay) = (Kind::Public, None);
    let mut options: Vec<String> = match path {
        "tcp" => vec!["--listen=/ip4/0.0.0.0/tcp/4001".into()],
        "quic" => vec!["--listen=/ip4/0.0.0.0/udp/4001/quic-v1".into()],
        "relay" => {
            // Circuits keep their limit of 64 MiB.
            _relay =
                Some(world.add_relay(3, &["--network-mib", &(4 * args.mb).to_string(), "--room", ROOM])?);
            // By QUIC only.
            world.known.truncate(1);
            kind = Kind::SymmetricRandom;
            vec![format!("--relay={}", world.known[0])]
        }
        _ => bail!("no such path; use tcp, quic or relay"),
    };
    let start = |name: &'static str, number: u16, options: Vec<String>| {
        let (home, world) = (world.home(kind, name, number)?, &world);
        let host = home.host.clone();
        let start = move || {
            let member = world.member(&host, name, ROOM, number.into());
            member.args(["--no-ipv6", "--control=off", "-v"]).args(&options).start()
        };
        Side::new(home, Box::new(start))
    };
    let mut sender = start("sender", 1, options.clone())?;
    if kind == Kind::Public {
        let listening =
            sender.node.wait("its address", PATIENCE, |event| event.str("addr").starts_with("/ip4/11."))?;
        options.push(format!("--bootstrap={}", listening.str("addr")));
    }
    let inbox = scratch.state_dir("inbox")?;
    options.push(format!("--accept-files=from {} to {}", sender.peer, inbox.display()));
    let receiver = start("receiver", 2, options)?;
    if kind != Kind::Public {
        // No hole is punched by luck.
        sender.home.shut(&world.lab, receiver.home.public[0])?;
    }
    transfer(args, path, [sender, receiver], &scratch.path("file"), &inbox)
}

fn transfer(args: &Args, path: &str, mut sides: [Side<'_>; 2], file: &Path, inbox: &Path) -> Result<()> {
    let (size, peers) = (args.mb * MB, sides.each_ref().map(|side| side.peer.clone()));
    for (side, other) in sides.iter_mut().zip(peers.iter().rev()) {
        side.node.wait("the other node", PATIENCE, |event| event.str("peerId") == other)?;
        side.idle_kb = side.node.usage()?.rss_kb;
    }
    let begun = Instant::now();
    sides[0].node.command(json!({"cmd": "send_file", "peerId": peers[1], "path": file}))?;
    for fault in 0..args.faults {
        grows_to(size * (fault + 1) / (args.faults + 1), inbox, &sides)
            .with_context(|| format!("after {fault} faults"))?;
        ensure!(!inbox.join("file").exists(), "the file arrived before fault {}; give more --mb", fault + 1);
        let at = fault as usize % 2;
        if fault % 4 < 2 { sides[at].restart()? } else { sides[at].cut(&peers[1 - at])? }
    }
    grows_to(size, inbox, &sides)?;
    for side in &mut sides {
        side.node.wait("done", PATIENCE, |event| event.str("state") == "done")?;
    }
    let time = begun.elapsed().as_secs_f64();
    sides.iter_mut().try_for_each(Side::kill)?;
    ensure!(Command::new("cmp").arg(file).arg(inbox.join("file")).status()?.success(), "the files differ");
    ensure!(fs::read_dir(inbox)?.count() == 1, "more than the file is left");
    fs::remove_dir_all(inbox)?;
    let twice = sides[0].read.checked_sub(size).context("the kernel has not counted the sender's reads")?;
    let percent = 100.0 * twice as f64 / size as f64;
    let [sender, receiver] = sides.each_ref().map(|side| side.peak_kb.saturating_sub(side.idle_kb));
    println!(
        "{path:<6}{} MB through {} faults in {time:.0} s: equal, {percent:.2} % sent twice, memory idle + {sender} kB \
         (sender), + {receiver} kB (receiver)",
        args.mb, args.faults
    );
    // The 1 % is for the ends of circuits.
    let most = (args.faults * WINDOW).max(size / 100);
    ensure!(twice <= most, "{twice} bytes were sent twice, of which {most} may be");
    ensure!(sender.max(receiver) <= GROWTH_KB, "a node grew by more than {GROWTH_KB} kB");
    Ok(())
}

/// Waits until a file in the directory has this size.
fn grows_to(size: u64, dir: &Path, sides: &[Side<'_>; 2]) -> Result<()> {
    let (mut most, mut since) = (0, Instant::now());
    while most < size {
        let now = fs::read_dir(dir)?.filter_map(|entry| Some(entry.ok()?.metadata().ok()?.len())).max();
        if let Some(now) = now.filter(|now| *now > most) {
            (most, since) = (now, Instant::now());
        }
        let logs = || sides.each_ref().map(|side| side.node.complaint("logged")).join("\n");
        ensure!(since.elapsed() < PATIENCE, "the file stays at {most} bytes\n{}", logs());
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(())
}

/// A node, and what was measured of all its processes.
struct Side<'a> {
    node: Node,
    home: Home,
    start: Box<dyn Fn() -> Result<Node> + 'a>,
    peer: String,
    idle_kb: u64,
    peak_kb: u64,
    /// Bytes read from files.
    read: u64,
}

impl<'a> Side<'a> {
    fn new(home: Home, start: Box<dyn Fn() -> Result<Node> + 'a>) -> Result<Self> {
        let mut node = start()?;
        let peer = node.peer()?;
        Ok(Side { node, home, start, peer, idle_kb: 0, peak_kb: 0, read: 0 })
    }

    /// The process stands still from before it is measured.
    fn kill(&mut self) -> Result<()> {
        let pid = self.node.pid();
        kill_process(Pid::from_raw(pid.cast_signed()).context("no process")?, Signal::STOP)?;
        self.peak_kb = self.peak_kb.max(process::peak_kb(pid)?);
        let io = fs::read_to_string(format!("/proc/{pid}/io"))?;
        self.read +=
            io.lines().find_map(|line| line.strip_prefix("rchar: ")).context("no rchar")?.parse::<u64>()?;
        self.node.kill()
    }

    fn restart(&mut self) -> Result<()> {
        self.kill()?;
        self.node = (self.start)()?;
        Ok(())
    }

    /// Closes the connection while the cable is out, so that what is in flight is lost.
    fn cut(&mut self, peer: &str) -> Result<()> {
        self.home.uplink.cut()?;
        // A circuit may just have reached its limit, so the answer does not matter.
        self.node.line(&json!({"cmd": "disconnect", "peerId": peer}).to_string())?;
        std::thread::sleep(Duration::from_secs(1));
        self.home.uplink.mend()
    }
}
