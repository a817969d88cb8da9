//! `link`: what distance costs, QUIC beside TCP, through a slow and lossy link.
//!
//! ```text
//!   dialler ──▶ the lab's Internet: 45 ms each way, give or take 10, 1 % lost ──▶ listener
//! ```
//! First over a link that has the delay and nothing else, where a duration is a count of round trips; then over
//! the lossy one.
//!
//! A handshake with its first byte and back takes 2 round trips by QUIC, and 3 by TCP, Noise and yamux. A node's first
//! message takes at least 2 more: gossipsub's stream, the subscription, and the message. Latency counts from the `send`
//! command to the other node's `message` event.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use argh::FromArgs;
use serde_json::json;
use warren_lab::home::Home;
use warren_lab::impairment::Impairment;
use warren_lab::kind::Kind;
use warren_lab::node::Node;
use warren_lab::program::{self, Carrier, Data, Profile, Program, ROOM};
use warren_lab::table::{Limit, Table, aim, median};
use warren_lab::{Lab, verdict};

use super::transport::{self, Streams};

/// Between two messages of the conversation.
const PACE: Duration = Duration::from_millis(100);

/// A message that has not come by then is lost.
const PATIENCE: Duration = Duration::from_secs(10);

/// Round trips to connect and to greet, message latency and CPU time of QUIC beside TCP, over a slow link (needs root).
#[derive(FromArgs)]
#[argh(subcommand, name = "link")]
pub(crate) struct Args {
    /// delay of the link, each way, ms (default 45)
    #[argh(option, default = "45")]
    delay: u64,
    /// standard deviation of the delay, ms (default 10)
    #[argh(option, default = "10")]
    jitter: u64,
    /// loss, per cent (default 1)
    #[argh(option, default = "1.0")]
    loss: f64,
    /// runs of each transport and link (default 7)
    #[argh(option, default = "7")]
    runs: usize,
    /// messages per run, ten a second (default 50)
    #[argh(option, default = "50")]
    messages: usize,
    /// warren to measure (default: built)
    #[argh(option)]
    warren: Option<PathBuf>,
    /// warren-streams to measure (default: built)
    #[argh(option)]
    streams: Option<PathBuf>,
}

/// What the runs of one transport over one link gave; durations in seconds.
#[derive(Default)]
struct Figures {
    /// The transport alone: dial to connected.
    bare_connected: Vec<f64>,
    /// The transport alone: dial to the answer to a first byte.
    bare_greeted: Vec<f64>,
    /// warren: dial to `peer_connected`.
    connected: Vec<f64>,
    /// warren: dial to the first message at the other node.
    first_message: Vec<f64>,
    latency: Vec<f64>,
    /// CPU seconds of both nodes, from the dial to the last message.
    cpu: Vec<f64>,
}

pub(crate) fn run(args: Args) -> Result<()> {
    ensure!(args.runs >= 1 && args.messages >= 1, "--runs and --messages must be 1 at least");
    ensure!(args.jitter <= args.delay && args.delay <= 2000, "--jitter is --delay at most, and that is 2000");
    ensure!((0.0..=50.0).contains(&args.loss), "--loss is 0 to 50");
    verdict::require(Lab::obstacle())?;
    let warren = program::warren(args.warren.clone(), Data::Envelope, Profile::Measured)?;
    let streams = transport::streams(args.streams.clone(), Streams::Warren)?;
    let exact = Impairment { delay: Duration::from_millis(args.delay), ..Impairment::default() };
    let lossy = Impairment { jitter: Duration::from_millis(args.jitter), loss: args.loss / 100.0, ..exact };
    for link in [exact, lossy] {
        let lab = Lab::new()?;
        lab.emulate(link)?;
        lab.detour(true)?;
        let homes =
            [Home::new(&lab, Kind::Public, "listener", 1)?, Home::new(&lab, Kind::Public, "dialler", 2)?];
        let mut figures = [Figures::default(), Figures::default()];
        for round in 1..=args.runs {
            for (carrier, figures) in [Carrier::Quic, Carrier::Tcp].into_iter().zip(&mut figures) {
                let what = || format!("{carrier}, run {round}");
                greet(&streams, carrier, &homes, figures).with_context(what)?;
                chat(&warren, carrier, &homes, args.messages, figures).with_context(what)?;
                eprintln!("  {}", what());
            }
        }
        report(&args, link, &figures);
    }
    Ok(())
}

/// The transport alone.
fn greet(path: &Path, carrier: Carrier, homes: &[Home; 2], figures: &mut Figures) -> Result<()> {
    let start = |name, home: &Home| {
        transport::launch(path, carrier, name).arg(carrier.listen(home.ip(), 0)).on(&home.host).start()
    };
    let (mut listener, mut dialler) = (start("listener", &homes[0])?, start("dialler", &homes[1])?);
    dialler.listening()?;
    dialler.line(&format!("hello {}", listener.listening()?))?;
    let greeted = dialler.wait("greeted", PATIENCE, |event| event.is("greeted"))?;
    let seconds = |field: &str| greeted.body[field].as_f64().context("no time was given");
    figures.bare_connected.push(seconds("connected")?);
    figures.bare_greeted.push(seconds("seconds")?);
    dialler.stop()?;
    listener.stop()?;
    Ok(())
}

/// Two nodes.
fn chat(
    warren: &Program,
    carrier: Carrier,
    homes: &[Home; 2],
    messages: usize,
    figures: &mut Figures,
) -> Result<()> {
    let launch = |name, home: &Home| {
        let words = ["run", "--room", ROOM, &carrier.only(), "--listen", &carrier.listen(home.ip(), 0)];
        warren.launch(name, &words).on(&home.host)
    };
    let mut listener = launch("listener", &homes[0]).seed(1).start()?;
    let addr = listener.listening()?;
    let mut dialler = launch("dialler", &homes[1]).seed(2).option("--publish", "first").start()?;
    dialler.listening()?;
    let cpu = |a: &Node, b: &Node| -> Result<f64> { Ok((a.usage()?.cpu + b.usage()?.cpu).as_secs_f64()) };
    let before = cpu(&dialler, &listener)?;
    let start = Instant::now();
    dialler.line(&json!({"cmd": "connect", "addr": addr}).to_string())?;
    let connected = dialler.wait_for("peer_connected")?;
    ensure!(connected.str("addr").contains(&homes[0].ip().to_string()), "not over the link: {connected}");
    figures.connected.push((connected.at - start).as_secs_f64());
    let first = listener.hear("first", PATIENCE)?.at;
    figures.first_message.push((first - start).as_secs_f64());
    let mut sent = Vec::new();
    for number in 0..messages {
        std::thread::sleep(PACE);
        sent.push(Instant::now());
        dialler.line(&json!({"cmd": "send", "text": format!("number {number}")}).to_string())?;
    }
    for (number, sent) in sent.into_iter().enumerate() {
        let shown = listener.hear(&format!("number {number}"), PATIENCE)?.at;
        figures.latency.push((shown - sent).as_secs_f64());
    }
    figures.cpu.push(cpu(&dialler, &listener)? - before);
    dialler.stop()?;
    listener.stop()?;
    Ok(())
}

fn report(args: &Args, link: Impairment, figures: &[Figures; 2]) {
    let Impairment { delay, jitter, loss, .. } = link;
    println!(
        "link: {delay:?} +- {jitter:?} each way, {} % lost; {} runs, {} messages each",
        loss * 100.0,
        args.runs,
        args.messages
    );
    let trip = 2.0 * delay.as_secs_f64();
    let mut table = Table::new(&["figure", "QUIC", "", "", "TCP", "", ""]);
    table.row(&["", "median", "least", "greatest", "median", "least", "greatest"].map(str::to_owned));
    let mut row = |name: &str, unit: f64, digits: usize, of: fn(&Figures) -> &Vec<f64>| -> [f64; 2] {
        let [quic, tcp] = figures
            .each_ref()
            .map(|figures| of(figures).iter().map(|value| value / unit).collect::<Vec<_>>());
        table.spread(name, digits, &[&quic, &tcp]);
        [median(&quic), median(&tcp)]
    };
    row("transport: dial to connected, round trips", trip, 2, |f| &f.bare_connected);
    let greeted = row("transport: dial to first byte and back, round trips", trip, 2, |f| &f.bare_greeted);
    row("warren: dial to connected, round trips", trip, 2, |f| &f.connected);
    row("warren: dial to first message, round trips", trip, 2, |f| &f.first_message);
    row("message latency, ms", 0.001, 1, |f| &f.latency);
    row("CPU of both nodes, ms per run", 0.001, 0, |f| &f.cpu);
    table.print();
    if loss == 0.0 && jitter.is_zero() {
        aim("QUIC, first byte and back", greeted[0], " round trips", Limit::AtMost(2.2));
        aim("TCP, first byte and back", greeted[1], " round trips", Limit::AtLeast(3.0));
    }
}
