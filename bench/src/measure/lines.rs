//! `lines`: a forwarded port and files on the lines that homes have, beside OpenSSH, WireGuard and dumbpipe.
//!
//! - `ports`: one TCP stream fills each line for some seconds, counted from its connection on. From the second second,
//!   another connection sends a byte every 30 ms and waits for its echo. CPU is that of the programs at both ends.
//! - `fairness`: the same stream beside one of the kernel's CUBIC, each counted in the later half of the time.
//! - `queues`: both streams behind PIE, CoDel, a policer and a short queue. Each should have a third of their sum.
//! - `reordering`: each stream alone, while a quarter of the packets come late. The aim is 0.8 of CUBIC's speed.
//! - `files`: one large file, and a folder of small ones, by `warren send-file` and by `scp`.
//! - `memory`: what nodes with a router's budget take beyond idle, while several streams fill the longest line.
//!
//! The bare line and `ssh -L` have the kernel's default congestion control, which is printed. Every run has new hosts.

mod files;
mod hosts;
mod rivals;
mod traffic;
mod ways;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use argh::FromArgs;
use warren_lab::choice::chosen;
use warren_lab::line::Line;
use warren_lab::program::{self, Data, Profile};
use warren_lab::table::{Limit, Table, aim, number};
use warren_lab::wait::beside;
use warren_lab::{Lab, process, verdict};

use self::hosts::Hosts;
use self::traffic::Stream;
use self::ways::{Programs, Way};

/// Ports and files on lines with delay, loss and a rate, beside OpenSSH, WireGuard and dumbpipe.
#[derive(FromArgs)]
#[argh(subcommand, name = "lines")]
pub(crate) struct Args {
    /// ports, fairness, queues, reordering, files or memory; may be repeated (default: all)
    #[argh(option)]
    only: Vec<String>,
    /// for ports: near, far, lossy, narrow or cable; may be repeated (default: all)
    #[argh(option)]
    line: Vec<String>,
    /// for ports: bare, warren, warren-tcp, ssh, wireguard or dumbpipe; may be repeated (default: all)
    #[argh(option)]
    way: Vec<String>,
    /// runs of which the median counts (default 3)
    #[argh(option, default = "3")]
    runs: u64,
    /// seconds of each stream (default 7)
    #[argh(option, default = "7")]
    seconds: u32,
    /// megabytes of the large file (default 1000)
    #[argh(option, default = "1000")]
    megabytes: u64,
    /// warren to measure (default: built)
    #[argh(option)]
    warren: Option<PathBuf>,
    /// dumbpipe to measure (default: that on the PATH)
    #[argh(option, default = "\"dumbpipe\".into()")]
    dumbpipe: PathBuf,
}

const fn line(mbit: f64, round_trip_ms: u64, loss: f64) -> Line {
    Line { loss, ..Line::new(mbit * 1e6, Duration::from_millis(round_trip_ms / 2)) }
}

const NEAR: Line = line(100.0, 40, 0.0);
const FAR: Line = line(100.0, 100, 0.0);
const NARROW: Line = line(10.0, 40, 0.0);

/// The cable is a veth pair, which only the CPU limits.
const LINES: [(&str, Option<Line>); 5] = [
    ("near", Some(NEAR)),
    ("far", Some(FAR)),
    ("lossy", Some(line(100.0, 44, 0.01))),
    ("narrow", Some(NARROW)),
    ("cable", None),
];

type Scene = fn(&Args, &Programs) -> Result<()>;

const SCENES: [(&str, Scene); 6] = [
    ("ports", ports),
    ("fairness", rivals::fairness),
    ("queues", rivals::queues),
    ("reordering", rivals::reordering),
    ("files", files::run),
    ("memory", memory),
];

pub(crate) fn run(args: Args) -> Result<()> {
    let scenes = chosen("scene", &args.only, &SCENES)?;
    chosen("line", &args.line, &LINES)?;
    chosen("way", &args.way, &Way::ALL)?;
    ensure!(args.runs > 0 && args.seconds >= 3, "it takes a run and three seconds at least");
    verdict::require(Lab::obstacle())?;
    let warren = program::warren(args.warren.clone(), Data::Envelope, Profile::Measured)?.path;
    let programs = Programs { warren, dumbpipe: args.dumbpipe.clone() };
    let control = std::fs::read_to_string("/proc/sys/net/ipv4/tcp_congestion_control")?;
    println!("lines: medians of {} runs; the kernel's TCP has {}", args.runs, control.trim());
    scenes.into_iter().try_for_each(|(name, scene)| scene(&args, &programs).context(name))
}

/// The median of each figure, over runs that get their number.
fn medians<const N: usize>(runs: u64, run: impl FnMut(u64) -> Result<[f64; N]>) -> Result<[f64; N]> {
    Ok(warren_lab::table::medians(&(0..runs).map(run).collect::<Result<Vec<_>>>()?))
}

#[derive(Clone, Copy)]
struct Figures {
    mbit: f64,
    echo_ms: f64,
    cpu_per_gb: f64,
}

fn ports(args: &Args, programs: &Programs) -> Result<()> {
    let time = Duration::from_secs(args.seconds.into());
    for (name, line) in chosen("line", &args.line, &LINES)? {
        let mut table = Table::new(&[name, "Mbit/s", "echo, ms", "CPU s/GB"]);
        let mut measured = Vec::new();
        for (name, way) in chosen("way", &args.way, &Way::ALL)? {
            let run = |seed| port(&Hosts::new(line, seed)?, way, programs, time);
            let [mbit, echo_ms, cpu_per_gb] = medians(args.runs, run).context(name)?;
            table.row(&[name.into(), number(mbit, 1), number(echo_ms, 1), number(cpu_per_gb, 1)]);
            measured.push((way, Figures { mbit, echo_ms, cpu_per_gb }));
        }
        if let Some(Line { bits_per_second, delay, loss, .. }) = line {
            let (mbit, percent) = (bits_per_second / 1e6, loss * 100.0);
            println!("{mbit} Mbit/s, {:?} round trip, {percent} % lost each way", 2 * delay);
        }
        table.print();
        judge(line, &measured);
    }
    Ok(())
}

fn port(hosts: &Hosts, way: Way, programs: &Programs, time: Duration) -> Result<[f64; 3]> {
    let passage = way.open(hosts, programs)?;
    let mut typist = Stream::open(hosts, passage.ip, ways::ECHO_PORT)?;
    let (bulk, before) = (Stream::open(hosts, passage.ip, ways::BULK_PORT)?, passage.cpu()?);
    let second = Duration::from_secs(1);
    let (echo_ms, bytes) =
        beside(|_| typist.echo_ms(2 * second, time - second / 2), || bulk.fill(Duration::ZERO, time));
    let (bytes, cpu) = (bytes? as f64, (passage.cpu()? - before).as_secs_f64());
    Ok([8e-6 * bytes / time.as_secs_f64(), echo_ms?, cpu * 1e9 / bytes])
}

/// Prints the aims for which both ways were measured.
fn judge(line: Option<Line>, measured: &[(Way, Figures)]) {
    let of = |wanted| measured.iter().find(|(way, _)| *way == wanted).map(|(_, figures)| *figures);
    if let (Some(line), Some(warren), Some(bare)) = (line, of(Way::Warren), of(Way::Bare)) {
        let least = if line.loss > 0.0 { 0.8 } else { 0.9 };
        aim("speed beside the bare line", warren.mbit / bare.mbit, "x", Limit::AtLeast(least));
        aim("echo beside the bare line", warren.echo_ms / bare.echo_ms, "x", Limit::AtMost(1.5));
    }
    if let (Some(NEAR | FAR), Some(warren), Some(ssh)) = (line, of(Way::WarrenTcp), of(Way::Ssh)) {
        aim("speed over TCP beside ssh -L", warren.mbit / ssh.mbit, "x", Limit::AtLeast(0.8));
    }
    if let (None, Some(warren), Some(dumbpipe)) = (line, of(Way::Warren), of(Way::Dumbpipe)) {
        aim("speed beside dumbpipe", warren.mbit / dumbpipe.mbit, "x", Limit::AtLeast(1.0));
        aim("CPU beside dumbpipe", warren.cpu_per_gb / dumbpipe.cpu_per_gb, "x", Limit::AtMost(1.0));
    }
}

fn memory(args: &Args, programs: &Programs) -> Result<()> {
    const STREAMS: usize = 16;
    let time = Duration::from_secs(args.seconds.into());
    for (name, way) in [("QUIC", Way::Warren), ("TCP", Way::WarrenTcp)] {
        let hosts = Hosts::new(Some(FAR), 0)?;
        let passage = way.open(&hosts, programs)?;
        let idle = passage.measured.iter().map(|pid| Ok(process::usage(*pid)?.rss_kb));
        let idle = idle.collect::<Result<Vec<_>>>()?;
        let streams = (0..STREAMS).map(|_| Stream::open(&hosts, passage.ip, ways::BULK_PORT));
        let streams = streams.collect::<Result<Vec<_>>>()?;
        std::thread::scope(|scope| {
            // Half of the readers take nothing, so that their windows fill.
            let send = |(number, stream): (usize, Stream)| {
                scope.spawn(move || {
                    if number % 2 == 0 { stream.fill(Duration::ZERO, time) } else { stream.clog(time) }
                })
            };
            let senders: Vec<_> = streams.into_iter().enumerate().map(send).collect();
            senders
                .into_iter()
                .try_for_each(|sender| sender.join().ok().context("a thread has panicked")?.map(drop))
        })?;
        println!("memory beyond idle with {STREAMS} streams over {name}, of which half are not read");
        for ((end, pid), idle) in ["sender", "receiver"].iter().zip(&passage.measured).zip(idle) {
            let more = process::peak_kb(*pid)?.saturating_sub(idle);
            aim(end, more as f64 / 1e3, " MB", Limit::AtMost(12.0));
        }
    }
    Ok(())
}
