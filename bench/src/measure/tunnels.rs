//! `tunnels`: what a tunnel costs: a forwarded port beside QUIC alone, and requests beside their command alone.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use argh::FromArgs;
use serde_json::json;
use warren_lab::choice::chosen;
use warren_lab::kind::Kind;
use warren_lab::machine::Machine;
use warren_lab::program::{self, Data, Profile};
use warren_lab::running::{Running, output};
use warren_lab::table::{Limit, aim, medians};
use warren_lab::wait::at_once;
use warren_lab::{Launch, World, home, process, verdict};

use crate::measure::transport::{Streams, streams};

const RUNS: usize = 5;
const CHUNK: usize = 100_000;

/// Clients that ask at once, and the requests of each.
const CLIENTS: usize = 8;
const REQUESTS: usize = 500;

/// No step takes as long.
const PATIENCE: Duration = Duration::from_secs(120);

/// Speed and CPU time of a forwarded port beside QUIC alone, and requests a second.
#[derive(FromArgs)]
#[argh(subcommand, name = "tunnels")]
pub(crate) struct Args {
    /// speed or requests (default: both)
    #[argh(option)]
    only: Vec<String>,
    /// megabytes: an upload has twice as many, or a fifth where there is delay (default 200)
    #[argh(option, default = "200")]
    megabytes: u64,
    /// warren to measure (default: built)
    #[argh(option)]
    warren: Option<PathBuf>,
    /// warren-streams, which is QUIC alone (default: built)
    #[argh(option)]
    streams: Option<PathBuf>,
}

type Part = fn(&World, &Args) -> Result<()>;

pub(crate) fn run(args: Args) -> Result<()> {
    let parts = chosen::<Part>("part", &args.only, &[("speed", port), ("requests", requests)])?;
    verdict::require(home::obstacle())?;
    let warren = program::warren(args.warren.clone(), Data::Envelope, Profile::Measured)?;
    parts.into_iter().try_for_each(|(name, part)| part(&World::new(&warren, None)?, &args).context(name))
}

/// From a home behind a NAT to a public host, since QUIC alone punches no holes.
fn port(world: &World, args: &Args) -> Result<()> {
    let (laptop, server) = pair(world, Kind::PortRestricted)?;
    let mut forward =
        Running::start(&mut laptop.client(world, &["forward", "9", &format!("{}:9", server.peer)]))?;
    forward.line()?;
    let sink = server.home.host.on(|| Ok(TcpListener::bind("127.0.0.1:9")?))?;
    let program = streams(args.streams.clone(), Streams::Warren)?;
    let alone = |machine: &Machine| {
        let launch = Launch::new("QUIC alone", &program).on(&machine.home.host);
        launch.args(["quic", "/ip4/0.0.0.0/udp/9/quic-v1"]).start()
    };
    let (mut sender, mut receiver) = (alone(&laptop)?, alone(&server)?);
    receiver.listening()?;
    sender.line(&format!("connect /ip4/{}/udp/9/quic-v1 1", server.home.public[0]))?;
    sender.wait_for("connected")?;
    for (link, bytes) in
        [("no delay", args.megabytes * 2_000_000), ("10 ms each way", args.megabytes * 200_000)]
    {
        if link != "no delay" {
            world.lab.slow_down(Duration::from_millis(10))?;
        }
        let (mut quic, mut tunnel) = (Vec::new(), Vec::new());
        for _ in 0..RUNS {
            quic.push(measure([sender.pid(), receiver.pid()], bytes, || {
                sender.line(&format!("upload {bytes}"))?;
                sender.wait("moved", PATIENCE, |event| event.is("moved")).map(drop)
            })?);
            tunnel.push(measure([laptop.node.pid(), server.node.pid()], bytes, || {
                upload(&laptop, &sink, bytes)
            })?);
        }
        let [quic, tunnel] = [quic, tunnel].map(|runs| medians(&runs));
        println!(
            "  {link}: QUIC alone {:.1} MB/s, {:.1} CPU s/GB; a port {:.1} MB/s, {:.1} CPU s/GB",
            quic[0], quic[1], tunnel[0], tunnel[1]
        );
        aim("speed of a port", tunnel[0] / quic[0], "x", Limit::AtLeast(0.8));
        aim("CPU of a port", tunnel[1] / quic[1], "x", Limit::AtMost(1.3));
    }
    Ok(())
}

/// Each request starts a `cat`, without a locale: to load one takes longer than the request.
fn requests(world: &World, _: &Args) -> Result<()> {
    let (laptop, server) = pair(world, Kind::Public)?;
    let mut serve = Running::start(
        server.client(world, &["serve", "echo", "--from", &laptop.peer, "--", "cat"]).env("LC_ALL", "C"),
    )?;
    serve.line()?;
    let (control, open) = (
        &laptop.control,
        format!("{}\n", json!({"upgrade": "open", "peer": server.peer, "service": "echo"})),
    );
    let ask = || {
        let mut socket = BufReader::new(UnixStream::connect(control)?);
        socket.get_mut().write_all(open.as_bytes())?;
        let answer = (&mut socket).lines().map_while(Result::ok).find(|line| line.contains("\"upgrade\""));
        ensure!(answer.as_ref().is_some_and(|line| line.contains("\"ok\"")), "the node answers {answer:?}");
        let request = format!("100\n{:0100}", fastrand::u64(..));
        socket.get_mut().write_all(request.as_bytes())?;
        ensure!(io::read_to_string(socket)? == request, "the response differs");
        Ok(())
    };
    let (alone, served) = (rate(&|| output(Command::new("cat").env("LC_ALL", "C")).map(drop))?, rate(&ask)?);
    println!(
        "  {CLIENTS} clients: {served:.0} requests a second, {:.2} of the {alone:.0} times that `cat` alone starts",
        served / alone
    );
    aim("requests", served, "a second", Limit::AtLeast(1000.0));
    Ok(())
}

/// Connected by QUIC.
fn pair(world: &World, kind: Kind) -> Result<(Machine, Machine)> {
    let mut laptop = Machine::start(world, "laptop", (kind, 2), &["run", "--quic-only"])?;
    let words =
        ["run", "--quic-only", "--udp-port", "4001", "--allow-forward", &format!("9 from {}", laptop.peer)];
    let server = Machine::start(world, "server", (Kind::Public, 3), &words)?;
    laptop.node.command(
        json!({"cmd": "connect", "addr": format!("/ip4/{}/udp/4001/quic-v1", server.home.public[0])}),
    )?;
    laptop.node.members(1)?;
    Ok((laptop, server))
}

/// MB/s, and CPU seconds of both processes for each GB.
fn measure(pids: [u32; 2], bytes: u64, transfer: impl FnOnce() -> Result<()>) -> Result<[f64; 2]> {
    let cpu = || process::total_cpu(pids).map(|cpu| cpu.as_secs_f64());
    let (before, began) = (cpu()?, Instant::now());
    transfer()?;
    Ok([bytes as f64 / 1e6 / began.elapsed().as_secs_f64(), (cpu()? - before) * 1e9 / bytes as f64])
}

fn upload(laptop: &Machine, sink: &TcpListener, bytes: u64) -> Result<()> {
    let mut source = laptop.home.host.on(|| Ok(TcpStream::connect("127.0.0.1:9")?))?;
    let chunks = 0..bytes / CHUNK as u64;
    let mut written = chunks.clone();
    std::thread::spawn(move || written.try_for_each(|_| source.write_all(&[0; CHUNK])));
    let (mut stream, mut chunk) = (sink.accept()?.0, vec![0; CHUNK]);
    stream.set_read_timeout(Some(PATIENCE))?;
    chunks.into_iter().try_for_each(|_| stream.read_exact(&mut chunk)).context("the upload breaks off")
}

/// How often something is done in a second.
fn rate(act: &(dyn Fn() -> Result<()> + Sync)) -> Result<f64> {
    let began = Instant::now();
    let clients = at_once(&[(); CLIENTS], CLIENTS, |(), _| (0..REQUESTS).try_for_each(|_| act()));
    clients.into_iter().collect::<Result<()>>()?;
    Ok((CLIENTS * REQUESTS) as f64 / began.elapsed().as_secs_f64())
}
