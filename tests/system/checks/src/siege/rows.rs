//! Attacks on connections, streams and services, by peers that are in no room.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use warren_lab::program::ROOM;
use warren_lab::relay_peers::tell;
use warren_lab::table::{Limit, aim};
use warren_lab::wait::until;
use warren_net::internal::discovery::dht_query::RoomKey;

use super::scene::Scene;
use super::site::{METRICS, NODE, PORT, VICTIM, WEB};
use super::{Finding, Row, victim};
use crate::author::hex;

pub(super) const ROWS: [Row; 14] = [
    Row { name: "frames", title: "unread streams, frames of 1 byte", play: frames },
    Row { name: "pings", title: "20 connections that read no pong", play: pings },
    Row {
        name: "half-open",
        title: "16 networks, 32 half-open each",
        play: |scene| crowd(scene, "half-open"),
    },
    Row { name: "whole", title: "16 networks, 32 connections each", play: |scene| crowd(scene, "whole") },
    Row { name: "handshakes", title: "700 handshakes a second", play: handshakes },
    Row { name: "silence", title: "8 silent streams a protocol", play: silence },
    Row { name: "resets", title: "streams opened and reset", play: |scene| busy(scene, "resets") },
    Row { name: "pushes", title: "identify push without end", play: |scene| busy(scene, "pushes") },
    Row { name: "providers", title: "40 providers of one host", play: providers },
    Row { name: "stun", title: "600 forged STUN requests a second", play: stun },
    Row { name: "http", title: "connections to page and metrics", play: http },
    Row { name: "tunnel", title: "the relay as a tunnel", play: tunnel },
    Row { name: "victim", title: "members at a victim's address", play: victim::play },
    Row {
        name: "first-start",
        title: "first start, a member 9 years ahead",
        play: super::members::first_start,
    },
];

/// What the buffers of a node may take, whatever peers send. Unit: MB.
pub(super) const BUFFERS: f64 = 12.0;

/// What should at most be left of peers that are gone. Unit: MB.
const LEFT: f64 = 4.0;

/// Handshakes at least.
const HANDSHAKES: u64 = 15_000;

/// How long the last connections take to end.
const SETTLE: Duration = Duration::from_secs(3);

/// Hostile connections before newcomers come: nearly as many as a relay has room for.
const CROWD: u64 = 400;

/// Newcomers of ten that must be served.
const SERVED: usize = 9;

/// Requests of honest peers, to STUN and for the health of the node.
const REQUESTS: usize = 20;
const HEALTH_CHECKS: usize = 40;

/// How long an answer may take.
const PATIENCE: Duration = Duration::from_secs(2);

/// How long a seeker should take to find the honest provider, and how long it tries.
const FOUND: f64 = 2.0;
const SEEK: Duration = Duration::from_secs(40);

/// A seeker that takes longer has waited for dials to made-up providers. Unit: s.
const FOUND_CEILING: f64 = 5.0;

/// Providers that one host makes up.
const PROVIDERS: u64 = 40;

/// What a relay may carry for a network of strangers within a row: what it gives one in an hour, 128 MiB, and what
/// is on its way. Unit: MB.
const CARRIED: f64 = 150.0;

fn frames(scene: &mut Scene<'_>) -> Result<Finding> {
    scene.besiege("frames", &[])?;
    scene.talk()?;
    Ok(Finding::at_most(scene.honest.growth_mb()?, BUFFERS, "MB"))
}

fn pings(scene: &mut Scene<'_>) -> Result<Finding> {
    scene.besiege("pings", &["--networks", "20", "--tasks", "20"])?;
    scene.talk()?;
    Ok(Finding::at_most(scene.honest.growth_mb()?, BUFFERS, "MB"))
}

fn crowd(scene: &mut Scene<'_>, attack: &str) -> Result<Finding> {
    scene.besiege(attack, &["--networks", "16", "--tasks", "512"])?;
    scene.until_done(CROWD)?;
    scene.talk()?;
    Ok(Finding::of(scene.newcomers.served, 10, SERVED, "newcomers"))
}

fn handshakes(scene: &mut Scene<'_>) -> Result<Finding> {
    scene.besiege("handshakes", &["--networks", "16", "--rate", "700"])?;
    scene.talk()?;
    // Enough that what each of them leaves behind shows.
    let done = scene.until_done(HANDSHAKES)?;
    scene.end();
    sleep(SETTLE);
    let left = scene.honest.surplus_mb()?;
    aim("memory left behind", left, " MB", Limit::AtMost(LEFT));
    let finding = Finding::at_most(left, BUFFERS, "MB");
    Ok(Finding { figure: format!("{} after {done}", finding.figure), ..finding })
}

/// What costs the node time.
fn busy(scene: &mut Scene<'_>, attack: &str) -> Result<Finding> {
    scene.besiege(attack, &["--networks", "16", "--tasks", "16"])?;
    let before = scene.honest.besieged().usage()?.cpu;
    scene.talk()?;
    let cpu = (scene.honest.besieged().usage()?.cpu - before).as_secs_f64() / scene.site.time.as_secs_f64();
    // The aim is that lines are in time, as in every row.
    let figure = format!("{:.0} % CPU, {} streams", 100.0 * cpu, scene.done()?);
    Ok(Finding { figure, ..Finding::none() })
}

/// Each service that answers in peace must answer.
fn silence(scene: &mut Scene<'_>) -> Result<Finding> {
    let site = scene.site;
    let visitor = site.peers(&site.newcomers, "visitor", &scene.honest.addr, [46, 2, 0, 1].into());
    let mut visitor = visitor.option("--room", ROOM).start()?;
    let mut ask = || -> Result<Vec<String>> {
        let answers = tell(&mut visitor, "ask")?;
        let answers = answers.body["answers"].as_object().cloned().unwrap_or_default();
        Ok(answers
            .into_iter()
            .filter(|(_, is_answered)| *is_answered == Value::Bool(true))
            .map(|(name, _)| name)
            .collect())
    };
    let in_peace = ask()?;
    ensure!(!in_peace.is_empty(), "no service answers, even without an attack");
    scene.besiege("silence", &["--networks", "4", "--tasks", "4"])?;
    sleep(SETTLE);
    let besieged = scene.talk_while(ask)?;
    eprintln!("  answered in peace: {}; besieged: {}", in_peace.join(" "), besieged.join(" "));
    Ok(Finding::of(besieged.len(), in_peace.len(), in_peace.len(), "services"))
}

/// A member of another room looks for the only honest one there, who is at home behind a firewall: the DHT
/// alone knows of it.
fn providers(scene: &mut Scene<'_>) -> Result<Finding> {
    const DESERTED: &str = "deserted";
    let (site, node) = (scene.site, scene.honest.addr.clone());
    let start = |name: &str, host, seed| site.other(name, host, DESERTED, seed).bootstrap([&node]).start();
    let seek = |seed| -> Result<f64> {
        let mut seeker = start("the seeker", &site.seeker, seed)?;
        let found = seeker.wait("that it has found somebody", SEEK, |event| event.is("member_joined"));
        Ok(found.map_or(SEEK, |found| found.at - seeker.started_at()).as_secs_f64())
    };
    let mut provider = start("the provider", &site.home, 50)?;
    let has_relay = || Ok(!provider.ask("nat")?["relays"][0].is_null());
    until("a relay", SEEK, has_relay).with_context(|| provider.complaint("has no relay"))?;
    sleep(SETTLE);
    let in_peace = seek(51)?;
    let key = hex(&RoomKey::new(DESERTED).multihash());
    let target = format!("{VICTIM}:9");
    victim::swallow(site)?;
    scene.besiege("providers", &["--tasks", "8", "--key", &key, "--target", &target])?;
    scene.until_done(PROVIDERS)?;
    let found = scene.talk_while(|| seek(52))?;
    aim("the search", found, " s", Limit::AtMost(FOUND));
    let finding = Finding::at_most(found, FOUND_CEILING, "s");
    Ok(Finding { figure: format!("{}, {in_peace:.1} in peace", finding.figure), ..finding })
}

/// Both neighbours of the node ask in turn.
fn stun(scene: &mut Scene<'_>) -> Result<Finding> {
    scene.besiege("stun", &["--networks", "60000", "--rate", "600"])?;
    let site = scene.site;
    let answered = scene.talk_while(|| {
        let mut answered = 0;
        for number in 0..REQUESTS {
            let host = &site.neighbours()[number % site.neighbours().len()];
            answered += usize::from(host.on(|| Ok(has_stun_answer(number as u8).is_ok()))?);
            sleep(site.time / REQUESTS as u32);
        }
        Ok(answered)
    })?;
    Ok(Finding::of(answered, REQUESTS, REQUESTS, "requests"))
}

/// One request, without the repetitions that a real client has.
fn has_stun_answer(number: u8) -> Result<()> {
    let socket = UdpSocket::bind("0.0.0.0:0")?;
    socket.set_read_timeout(Some(PATIENCE))?;
    let mut request = [0, 1, 0, 0, 0x21, 0x12, 0xa4, 0x42, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    request[19] = number;
    socket.send_to(&request, (NODE, PORT))?;
    socket.recv(&mut [0; 512])?;
    Ok(())
}

fn http(scene: &mut Scene<'_>) -> Result<Finding> {
    let [page, metrics] = [WEB, METRICS].map(|port| format!("{NODE}:{port}"));
    scene
        .besiege("http", &["--networks", "16", "--tasks", "400", "--target", &page, "--target", &metrics])?;
    let site = scene.site;
    let healthy = scene.talk_while(|| {
        let mut healthy = 0;
        for _ in 0..HEALTH_CHECKS {
            healthy += usize::from(site.neighbours()[0].on(|| Ok(is_healthy().is_ok()))?);
            sleep(site.time / HEALTH_CHECKS as u32);
        }
        Ok(healthy)
    })?;
    Ok(Finding::of(healthy, HEALTH_CHECKS, HEALTH_CHECKS, "health checks"))
}

fn is_healthy() -> Result<()> {
    let mut socket = TcpStream::connect_timeout(&SocketAddr::from((NODE, METRICS)), PATIENCE)?;
    socket.set_read_timeout(Some(PATIENCE))?;
    write!(socket, "GET /healthz HTTP/1.0\r\nHost: {NODE}:{METRICS}\r\n\r\n")?;
    let mut answer = String::new();
    socket.read_to_string(&mut answer)?;
    ensure!(answer.split(' ').nth(1) == Some("200"), "{answer}");
    Ok(())
}

fn tunnel(scene: &mut Scene<'_>) -> Result<Finding> {
    scene.besiege("tunnel", &["--tasks", "4"])?;
    scene.talk()?;
    Ok(Finding::at_most(scene.done()? as f64 / 1e6, CARRIED, "MB"))
}
