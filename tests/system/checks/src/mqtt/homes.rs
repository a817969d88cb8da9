//! mosquitto's clients (MQTT 3.1.1) and paho-mqtt (5) in two homes get what they get from one mosquitto.
//!
//! ```text
//!   clients ─ warren ─ NAT ─╳─ Internet, with a relay ─── NAT ─ warren ─ clients
//! ```
//! Each home has a publisher and a subscriber of each kind. They go on before, during and after the cut.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use warren::internal::limits::MQTT_IN_FLIGHT;
use warren_lab::kind::Kind;
use warren_lab::mqtt::{client, mosquitto};
use warren_lab::running::Running;
use warren_lab::{Cable, Host, World};

use super::{Args, node};

const PAHO: &str = include_str!("client.py");

/// Messages a second of each publisher.
const RATE: u64 = 10;

/// Retain flag and payload of each message, by topic.
type Transcript = BTreeMap<String, Vec<String>>;

struct Subscriber {
    _process: Running,
    lines: Receiver<String>,
    transcript: Transcript,
}

pub(super) fn run(world: &mut World, args: &Args) -> Result<()> {
    let single = world.lab.host("m")?;
    let _mosquitto = mosquitto(world, &single, MQTT_IN_FLIGHT, "")?;
    let expected = play(args, [&single; 2], None).context("with mosquitto")?;

    world.lab.slow_down(Duration::from_millis(20))?;
    let _relay = world.add_relay(1, &[])?;
    let [a, b] = [world.home(Kind::PortRestricted, "a", 2)?, world.home(Kind::PortRestricted, "b", 3)?];
    let mut owner = node(world, &a.host, None)?;
    owner.reservation(Duration::from_secs(60))?;
    let guest = node(world, &b.host, Some(&mut owner))?;
    let logs = || owner.complaint("in the first home") + &guest.complaint("in the second home");
    for (got, expected) in
        play(args, [&a.host, &b.host], Some(&a.uplink)).with_context(logs)?.iter().zip(&expected)
    {
        ensure!(got == expected, "a subscriber got {got:?}\ninstead of {expected:?}\n{}", logs());
    }
    let (count, cut) = (expected[0].values().map(Vec::len).sum::<usize>(), args.cut);
    println!(
        "two homes, a cut of {cut} s: 4 subscribers got the same {count} messages as from one mosquitto, in order"
    );
    Ok(())
}

/// Without an uplink to cut there are no pauses to speak of.
fn play(args: &Args, hosts: [&Host; 2], uplink: Option<&Cable>) -> Result<Vec<Transcript>> {
    let start = |host: &Host, program: &str, words: &str| {
        let first: &[&str] = match program {
            "python3" => &["-c", PAHO],
            "mosquitto_sub" => &["-h", "127.0.0.1", "-q", "1", "-F", "%t %r %p"],
            _ => &["-h", "127.0.0.1", "-q", "1"],
        };
        Running::start(host.command(program).args(first).args(words.split(' ')))
    };
    let mut witness = client(hosts[1])?.subscribe("#")?;
    for words in ["-r -t state/door -m open", "-r -t state/door -m shut", "-r -t not/for/count -m them"] {
        ensure!(start(hosts[0], "mosquitto_pub", words)?.0.wait()?.success(), "mosquitto_pub failed");
        witness.message(0)?;
    }
    drop(witness);
    let (mut subscribers, mut publishers) = (Vec::new(), Vec::new());
    for (n, host) in hosts.into_iter().enumerate() {
        subscribers.push(Subscriber::new(start(host, "mosquitto_sub", "-t +/count -t state/#")?)?);
        subscribers.push(Subscriber::new(start(host, "python3", "sub +/count state/#")?)?);
        let words = format!("-l -t m{n}/count --will-topic state/m{n} --will-payload gone --will-qos 1");
        publishers.push(start(host, "mosquitto_pub", &words)?);
        publishers.push(start(host, "python3", &format!("pub p{n}/count state/p{n}"))?);
    }
    let mut all_read = |count| subscribers.iter_mut().try_for_each(|subscriber| subscriber.read(count));
    all_read(1).context("the retained value")?;
    let count = RATE * (args.cut + 35);
    for number in 0..count {
        match uplink {
            Some(uplink) if number == RATE * 5 => uplink.cut()?,
            Some(uplink) if number == RATE * (5 + args.cut) => uplink.mend()?,
            _ => {}
        }
        for publisher in &mut publishers {
            writeln!(publisher.0.stdin.as_mut().context("an input")?, "{number}")?;
        }
        thread::sleep(Duration::from_millis(uplink.map_or(1, |_| 1000 / RATE)));
    }
    all_read(4 * count).context("the numbers")?;
    drop(publishers);
    all_read(4).context("the wills")?;
    Ok(subscribers.into_iter().map(|subscriber| subscriber.transcript).collect())
}

impl Subscriber {
    fn new(mut process: Running) -> Result<Self> {
        let (output, (sender, lines)) = (process.0.stdout.take().context("an output")?, mpsc::channel());
        thread::spawn(move || {
            BufReader::new(output).lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Ok(Subscriber { _process: process, lines, transcript: Transcript::new() })
    }

    fn read(&mut self, count: u64) -> Result<()> {
        for done in 0..count {
            let line = self
                .lines
                .recv_timeout(Duration::from_secs(60))
                .with_context(|| format!("{done} of {count} arrived"))?;
            let (topic, rest) = line.split_once(' ').context("a topic")?;
            self.transcript.entry(topic.into()).or_default().push(rest.into());
        }
        Ok(())
    }
}
