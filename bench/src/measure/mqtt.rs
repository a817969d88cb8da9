//! `mqtt`: messages a second and CPU time beside mosquitto: one publisher, ten subscribers, 100 bytes. A message counts
//! when all subscribers have it, and a lost or overtaken one fails the run.

use std::path::PathBuf;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use argh::FromArgs;
use warren::internal::limits::MQTT_IN_FLIGHT;
use warren_lab::choice::chosen;
use warren_lab::home::{self, Home};
use warren_lab::kind::Kind;
use warren_lab::mqtt::{self, BROKER, Client, QOS_1, RETAIN, ROOM, client, mosquitto};
use warren_lab::node::PROMPTLY;
use warren_lab::program::{self, Data, Profile};
use warren_lab::running::{Running, output};
use warren_lab::table::{Limit, Table, aim, median};
use warren_lab::wait::eventually;
use warren_lab::{Host, World, process, verdict};

const SUBSCRIBERS: usize = 10;
const PAYLOAD_BYTES: usize = 100;

/// Speed and CPU time of the MQTT server beside mosquitto.
#[derive(FromArgs)]
#[argh(subcommand, name = "mqtt")]
pub(crate) struct Args {
    /// local or sites (default: both)
    #[argh(positional)]
    parts: Vec<String>,
    /// messages of a run (default 50000)
    #[argh(option, default = "50_000")]
    messages: usize,
    /// runs of each broker (default 3)
    #[argh(option, default = "3")]
    runs: usize,
    /// warren to measure (default: built)
    #[argh(option)]
    warren: Option<PathBuf>,
}

/// One broker, or two that are joined.
struct Brokers<'a> {
    /// Of the publisher, and of the subscribers.
    hosts: [&'a Host; 2],
    processes: Vec<Running>,
}

struct Load {
    name: &'static str,
    flags: u8,
    /// Unacknowledged messages of the publisher, at QoS 1.
    window: usize,
    /// After each message.
    pause: Duration,
    /// It has this many times fewer messages.
    divisor: usize,
}

/// 20 in flight is the default of mosquitto's and Paho's clients.
const FLOOD: Load = Load { name: "QoS 0", flags: 0, window: 20, pause: Duration::ZERO, divisor: 1 };
const LOADS: [Load; 5] = [
    FLOOD,
    Load { name: "QoS 1", flags: QOS_1, ..FLOOD },
    Load { name: "QoS 0, 1 ms apart", pause: Duration::from_millis(1), divisor: 25, ..FLOOD },
    Load { name: "QoS 1, one in flight", flags: QOS_1, window: 1, divisor: 10, ..FLOOD },
    Load { name: "QoS 1, retained", flags: QOS_1 | RETAIN, divisor: 10, ..FLOOD },
];

type Part = fn(&World, &Args) -> Result<()>;

pub(crate) fn run(args: Args) -> Result<()> {
    let parts = chosen::<Part>("part", &args.parts, &[("local", local), ("sites", sites)])?;
    verdict::require(home::obstacle())?;
    let warren = program::warren(args.warren.clone(), Data::Envelope, Profile::Measured)?;
    parts.into_iter().try_for_each(|(name, part)| part(&World::new(&warren, None)?, &args).context(name))
}

fn local(world: &World, args: &Args) -> Result<()> {
    let (ours, theirs) = (world.lab.host("w")?, world.lab.host("m")?);
    let warren = Brokers { hosts: [&ours; 2], processes: vec![found(world, &ours)?.0] };
    let mosquitto =
        Brokers { hosts: [&theirs; 2], processes: vec![mosquitto(world, &theirs, MQTT_IN_FLIGHT, "")?] };
    println!("one machine, a private room");
    for (load, [rate, cpu]) in LOADS.iter().zip(compare(args, [warren, mosquitto], &LOADS)?) {
        let least = if load.window == 1 { 1.0 } else { 0.5 };
        aim(&format!("{}: messages a second", load.name), rate, "x", Limit::AtLeast(least));
        aim(&format!("{}: CPU", load.name), cpu, "x", Limit::AtMost(2.0));
    }
    Ok(())
}

fn sites(world: &World, args: &Args) -> Result<()> {
    world.lab.slow_down(Duration::from_millis(45))?;
    let site = |number| Home::new(&world.lab, Kind::Public, &format!("s{number}"), number);
    let [a, b, c, d] = [site(1)?, site(2)?, site(3)?, site(4)?];
    let (owner, invitation) = found(world, &a.host)?;
    let guest = service(world, &b.host, &["--room", &invitation])?;
    let far = mosquitto(world, &d.host, MQTT_IN_FLIGHT, "")?;
    client(&d.host)?;
    let bridge = format!("connection far\naddress {}:1883\ntopic # both 1\n", d.public[0]);
    let both = [
        Brokers { hosts: [&a.host, &b.host], processes: vec![owner, guest] },
        Brokers {
            hosts: [&c.host, &d.host],
            processes: vec![mosquitto(world, &c.host, MQTT_IN_FLIGHT, &bridge)?, far],
        },
    ];
    for Brokers { hosts: [near, far], .. } in &both {
        let mut subscriber = client(far)?.subscribe("ready")?;
        client(near)?.publish(RETAIN, "ready", b"yes")?;
        subscriber.message(0)?;
    }
    println!("two sites, 45 ms each way, a private room beside a bridge");
    for (load, [rate, _]) in LOADS.iter().zip(compare(args, both, &LOADS[..2])?) {
        aim(&format!("{}: messages a second", load.name), rate, "x", Limit::AtLeast(1.0));
    }
    Ok(())
}

/// A node that prints no data, as a service does. Like mosquitto, it acknowledges from memory.
fn service(world: &World, host: &Host, options: &[&str]) -> Result<Running> {
    let mut command = host.command(&world.warren.path);
    command
        .args(BROKER)
        .args(["--no-mdns", "--no-portmap", "--no-remember"])
        .args(options)
        .env_remove("XDG_RUNTIME_DIR");
    Running::start(command.arg("--state-dir").arg(world.scratch.state_dir("warren")?))
}

/// Such a node, and the invitation to its new room.
fn found(world: &World, host: &Host) -> Result<(Running, String)> {
    let control = world.scratch.path("control").display().to_string();
    let node = service(world, host, &["--control", &control])?;
    let words = ["invite", "--control", &control, "--private", ROOM];
    let invitation = eventually(3 * PROMPTLY, || output(Command::new(&world.warren.path).args(words)))?;
    Ok((node, invitation.trim().to_owned()))
}

/// Prints the medians. Returns for each load the first one's rate and CPU time as multiples of the second one's.
fn compare(args: &Args, both: [Brokers<'_>; 2], loads: &[Load]) -> Result<Vec<[f64; 2]>> {
    let mut table = Table::new(&["", "warren, 1/s", "CPU, µs each", "mosquitto, 1/s", "CPU, µs each"]);
    let mut ratios = Vec::new();
    for load in loads {
        let mut figures: [Vec<f64>; 4] = Default::default();
        for _ in 0..args.runs {
            for (brokers, figures) in both.iter().zip(figures.chunks_mut(2)) {
                let run = measure(brokers, load, (args.messages / load.divisor).max(1))?;
                figures.iter_mut().zip(run).for_each(|(all, one)| all.push(one));
            }
        }
        let medians = figures.map(|values| median(&values));
        table.row(&[&[load.name.into()][..], &medians.map(|value| format!("{value:.0}"))].concat());
        ratios.push([medians[0] / medians[2], medians[1] / medians[3]]);
    }
    table.print();
    Ok(ratios)
}

/// Messages a second, and the brokers' microseconds of CPU for each.
fn measure(brokers: &Brokers<'_>, load: &Load, count: usize) -> Result<[f64; 2]> {
    let cpu = || process::total_cpu(brokers.processes.iter().map(|one| one.0.id()));
    let topic = format!("load/{:08x}", fastrand::u32(..));
    let packet = |number: usize| {
        let payload = [&[number as u8][..], &[b'x'; PAYLOAD_BYTES - 1]].concat();
        mqtt::publish(load.flags, number, &topic, &payload)
    };
    let packets: Vec<_> = (0..count).map(packet).collect();
    let subscribers = (0..SUBSCRIBERS).map(|_| client(brokers.hosts[1])?.subscribe(&topic));
    let (subscribers, mut publisher) = (subscribers.collect::<Result<Vec<_>>>()?, client(brokers.hosts[0])?);
    let (before, began, size) = (cpu()?, Instant::now(), packets[0].len());
    thread::scope(|scope| {
        let threads: Vec<_> =
            subscribers.into_iter().map(|one| scope.spawn(move || receive(one, count, size))).collect();
        let (mut receipt_bytes, mut buffer) = (0, [0; 1024]);
        for (sent, packet) in packets.iter().enumerate() {
            while load.flags & QOS_1 != 0 && sent - receipt_bytes / 4 >= load.window {
                receipt_bytes += publisher.read(&mut buffer)?;
            }
            publisher.send(packet)?;
            thread::sleep(load.pause);
        }
        threads
            .into_iter()
            .try_for_each(|thread| thread.join().map_err(|_| anyhow!("a subscriber failed"))?)
    })?;
    Ok([count as f64 / began.elapsed().as_secs_f64(), (cpu()? - before).as_secs_f64() * 1e6 / count as f64])
}

/// Reads `count` packets of `size` bytes.
fn receive(mut client: Client, count: usize, size: usize) -> Result<()> {
    let (mut buffer, mut filled, mut received) = (vec![0; 64 * 1024], 0, 0);
    let payload = size - PAYLOAD_BYTES;
    while received < count {
        filled +=
            client.read(&mut buffer[filled..]).map_err(|e| anyhow!("after {received} messages: {e}"))?;
        let mut receipts = Vec::new();
        for packet in buffer[..filled].chunks_exact(size) {
            ensure!(packet[payload] == received as u8, "message {received} is lost or overtaken");
            received += 1;
            if packet[0] & QOS_1 != 0 {
                receipts.extend_from_slice(&[0x40, 2, packet[payload - 2], packet[payload - 1]]);
            }
        }
        client.send(&receipts)?;
        buffer.copy_within(filled - filled % size..filled, 0);
        filled %= size;
    }
    Ok(())
}
