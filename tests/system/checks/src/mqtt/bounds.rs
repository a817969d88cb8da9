//! What clients cost: sleeping ones, hostile ones, and sensors that never stop.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use serde_json::json;
use warren_lab::mqtt::{self, RETAIN, ROOM, client};
use warren_lab::node::Node;
use warren_lab::table::{Limit, Table, aim};
use warren_lab::{Host, World, process};

use super::{Args, node};

const SLEEPERS: usize = 200;

/// Twenty minutes of ten sensors, without the pauses: more than a router remembers.
const READINGS: usize = 12_000;

pub(super) fn run(world: &mut World, _: &Args) -> Result<()> {
    let host = world.lab.host("w")?;
    let mut node = node(world, &host, None)?;
    let mut sensor = client(&host)?;
    sensor.publish(RETAIN, "last", b"word")?;
    node.command(json!({"cmd": "send", "room": ROOM, "text": "hello"}))?;
    sleepers(&host, &node)?;
    for number in 0..READINGS {
        sensor.publish(0, &format!("sensor/{}", number % 10), &[b'x'; 100])?;
    }
    attacks(&host, &node)?;
    let chat = node.command(json!({"cmd": "history", "room": ROOM}))?;
    ensure!(chat.body.to_string().contains("hello"), "the chat is gone: {}", chat.body);
    let last = node.command(json!({"cmd": "history", "room": ROOM, "subject": "last", "retained": true}))?;
    ensure!(last.body.to_string().contains("word"), "the retained value is gone: {}", last.body);
    sensor.publish(RETAIN, "new", b"word")?;
    client(&host)?.subscribe("new")?.message(RETAIN)?;
    println!("after {READINGS} readings and the attacks the room has its chat and its retained value");
    Ok(())
}

fn sleepers(host: &Host, node: &Node) -> Result<()> {
    let before = node.usage()?;
    let sleepers = (0..SLEEPERS).map(|number| client(host)?.subscribe(&format!("device/{number}/set")));
    let _sleepers = sleepers.collect::<Result<Vec<_>>>()?;
    let after = node.usage()?;
    thread::sleep(Duration::from_secs(5));
    println!(
        "{SLEEPERS} sleeping clients: {} wake-ups in 5 s",
        node.usage()?.switches.saturating_sub(after.switches)
    );
    let each = after.rss_kb.saturating_sub(before.rss_kb) as f64 / SLEEPERS as f64;
    aim("memory of a sleeping client", each, "kB", Limit::AtMost(6.0));
    Ok(())
}

/// Two honest clients talk during each.
fn attacks(host: &Host, node: &Node) -> Result<()> {
    let many = |packet: &dyn Fn(usize) -> Vec<u8>| (0..100_000).flat_map(packet).collect::<Vec<u8>>();
    let topics = |flags, payload: &[u8]| many(&|n| mqtt::publish(flags, n, &format!("junk/{n}"), payload));
    let attacks = [
        ("100,000 retained topics", 1, topics(RETAIN, b"x")),
        ("100,000 deletions", 1, topics(RETAIN, b"")),
        ("a topic of 60 kB", 1, mqtt::publish(0, 0, &"a/".repeat(30_000), b"")),
        ("300 half packets", 300, mqtt::publish(0, 0, "junk", &[0; 16_000])[..8000].to_vec()),
        ("256 MB announced", 1, [&[0x30, 0xff, 0xff, 0xff, 0x7f][..], &vec![0; 1 << 20]].concat()),
        ("100,000 subscriptions", 1, many(&|n| mqtt::subscribe(&format!("other/{n}")))),
        ("100,000 wildcards", 1, many(&|n| mqtt::subscribe(&format!("+/{n}/#")))),
        ("floods and never reads", 1, [mqtt::subscribe("#"), topics(0, &[b'x'; 100])].concat()),
    ];
    let (mut publisher, mut subscriber) = (client(host)?, client(host)?.subscribe("honest")?);
    let mut table = Table::new(&["attack", "peak, kB more", "honest messages", "slowest, ms"]);
    for (name, connections, bytes) in attacks {
        process::reset_peak(node.pid())?;
        let (before, host) = (node.usage()?.rss_kb, host.clone());
        let attacker = thread::spawn(move || -> Result<()> {
            let mut clients = (0..connections).map(|_| client(&host)).collect::<Result<Vec<_>>>()?;
            // The server may close the connection.
            clients.iter_mut().for_each(|client| drop(client.send(&bytes)));
            thread::sleep(Duration::from_secs(2));
            Ok(())
        });
        let (mut count, mut slowest) = (0, Duration::ZERO);
        while !attacker.is_finished() {
            let began = Instant::now();
            publisher.publish(0, "honest", count.to_string().as_bytes())?;
            ensure!(subscriber.message(0)? == format!("honest {count}"), "{name}: a message is lost");
            (count, slowest) = (count + 1, slowest.max(began.elapsed()));
            thread::sleep(Duration::from_millis(10));
        }
        attacker.join().map_err(|_| anyhow!("the attacker failed"))??;
        let peak = process::peak_kb(node.pid())?.saturating_sub(before);
        table.row(&[name.into(), peak.to_string(), count.to_string(), slowest.as_millis().to_string()]);
    }
    table.print();
    Ok(())
}
