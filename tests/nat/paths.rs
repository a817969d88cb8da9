//! What connections go through in home networks: addresses change, machines have hundreds, links are slow, keys are copied. Each
//! host is on the Internet of a lab, and its number is that of its network.

use std::{
    thread,
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};
use warren_lab::{
    Launch,
    home::{Home, INTERFACE, obstacle},
    kind::Kind,
    node::{Event, Node},
    wait::until,
};

use crate::{PATIENCE, Result, warren, world};

/// A node whose address has changed talks again within 4 s. TCP alone takes 14 s to give its connection up.
const SOON: Duration = Duration::from_secs(10);

/// A node in the room `home`, with this subcommand and these options.
fn launch(home: &Home, name: &str, words: &[&str]) -> Launch {
    warren().launch(name, words).option("--room", "home").on(&home.host)
}

fn start(home: &Home, name: &str, words: &[&str]) -> Result<Node> {
    Ok(launch(home, name, words).seed(fastrand::u64(1..)).start()?)
}

/// Starts a relay, and returns its address for TCP.
fn start_relay(home: &Home) -> Result<(Node, String)> {
    assert_eq!(obstacle(), None);
    let mut relay = start(home, "relay", &["relay"])?;
    let addr = format!("/ip4/{}/tcp/4001/p2p/{}", home.ip(), relay.peer()?);
    Ok((relay, addr))
}

#[test]
#[ignore = "needs root, iproute2 and nftables"]
fn both_ends_talk_soon_after_one_has_another_address() -> Result {
    let world = world()?;
    let (far, mut near) = (world.home(Kind::Public, "far", 1)?, world.home(Kind::Public, "near", 2)?);
    let (mut bob, addr) = start_relay(&far)?;
    let mut ada = start(&near, "ada", &["run", "--tcp-only", "--bootstrap", &addr])?;
    ada.members(1)?;
    bob.members(1)?;
    near.renumber(&world.lab, 3)?;
    // Neither is refused, though there is no connection for a moment.
    for (node, text) in [(&mut ada, "from ada"), (&mut bob, "from bob")] {
        node.line(&format!(r#"{{"cmd":"send","text":"{text}"}}"#))?;
    }
    bob.hear("from ada", SOON)?;
    ada.hear("from bob", SOON)?;
    Ok(())
}

#[test]
#[ignore = "needs root, iproute2 and nftables"]
fn a_home_that_slept_has_a_direct_connection_again() -> Result {
    let world = world()?;
    let far = world.home(Kind::Public, "far", 1)?;
    let (_relay, addr) = start_relay(&far)?;
    let mut homes = Vec::new();
    for (number, name) in [(2, "ada"), (3, "bob")] {
        let home = world.home(Kind::PortRestricted, name, number)?;
        let node = start(&home, name, &["run", "--bootstrap", &addr])?;
        homes.push((home, node));
    }
    let bob = homes[1].1.peer()?;
    let is_direct =
        |event: &Event| event.is("peer_path") && event.str("peerId") == bob && event.str("path") == "direct";
    let (home, ada) = &mut homes[0];
    ada.wait("that it is connected directly", PATIENCE, is_direct)?;
    let pid = Pid::from_raw(ada.pid().try_into()?).ok_or("a process ID")?;
    kill_process(pid, Signal::STOP)?;
    home.renumber(&world.lab, 4)?;
    // Longer than a busy machine is late.
    thread::sleep(Duration::from_secs(5));
    kill_process(pid, Signal::CONT)?;
    let woken = Instant::now();
    ada.line(r#"{"cmd":"send","text":"good morning"}"#)?;
    homes[1].1.hear("good morning", SOON)?;
    // Ada may still believe in the old connection. Only a new one has her new address.
    let renewed = format!("/ip4/{}/", homes[0].0.public[0]);
    loop {
        let reply = homes[1].1.command(r#"{"cmd":"peers"}"#.parse()?)?;
        let peers = reply.body["peers"].as_array().ok_or("no list of peers")?;
        if peers.iter().any(|peer| peer["path"] == "direct" && peer["addrs"].to_string().contains(&renewed)) {
            return Ok(());
        }
        assert!(woken.elapsed() < PATIENCE, "still not direct: {reply}");
        thread::sleep(Duration::from_millis(100));
    }
}

#[test]
#[ignore = "needs root, iproute2 and nftables"]
fn a_relay_that_is_named_by_its_tcp_address_is_asked_by_stun() -> Result {
    let world = world()?;
    let far = world.home(Kind::Public, "far", 1)?;
    let (_relay, addr) = start_relay(&far)?;
    let home = world.home(Kind::PortRestricted, "ada", 2)?;
    let ada = start(&home, "ada", &["run", "-v", "--bootstrap", &addr])?;
    Ok(ada.logs(&format!("the external UDP address of this node is {}:", home.public[0]), PATIENCE)?)
}

#[test]
#[ignore = "needs root, iproute2 and nftables"]
fn two_gateways_with_nothing_but_masquerade_are_punched() -> Result {
    let world = world()?;
    let far = world.home(Kind::Public, "far", 1)?;
    let (_relay, addr) = start_relay(&far)?;
    let addr = addr.replace("/tcp/4001", "/udp/4001/quic-v1");
    let mut homes = Vec::new();
    for (number, name) in [(2, "ada"), (3, "bob")] {
        let home = world.home(Kind::Masquerade, name, number)?;
        let node = start(&home, name, &["run", "-v", "--bootstrap", &addr])?;
        // The tests of STUN must not have cost the port.
        node.logs("the NAT: IPv4: mapping unknown", PATIENCE)?;
        homes.push((home, node));
    }
    let is_direct = |event: &Event| event.is("peer_path") && event.str("path") == "direct";
    homes[1].1.wait("a direct connection", PATIENCE, is_direct)?;
    Ok(())
}

#[test]
#[ignore = "needs root, iproute2 and nftables"]
fn a_lost_peer_is_sought_at_its_relay_while_other_dials_hang() -> Result {
    let world = world()?;
    let far = world.home(Kind::Public, "far", 1)?;
    let (_relay, addr) = start_relay(&far)?;
    let near = world.home(Kind::SymmetricRandom, "ada", 2)?;
    let other = world.home(Kind::SymmetricRandom, "bob", 3)?;
    // Ada takes this address for one of her own network, where nobody answers.
    world.lab.ip(&other.host, &[&format!("addr add 192.168.1.7/24 dev {INTERFACE}")])?;
    let args = ["run", "-vv", "--bootstrap", &addr];
    let ada = start(&near, "ada", &args)?;
    let bob = start(&other, "bob", &args)?;
    ada.logs("directly at", PATIENCE)?;
    drop(bob);
    ada.logs("trying its relays again", PATIENCE)?;
    let log = ada.log()?;
    let (before, _) = log.split_once("trying its relays again").ok_or("the line is gone")?;
    let (_, since_punch) = before.split_once("directly at").ok_or("no punch came first")?;
    assert!(!since_punch.contains("timed out"), "a dial had to end first:\n{log}");
    Ok(())
}

#[test]
#[ignore = "needs root, iproute2 and nftables"]
fn a_relay_with_hundreds_of_addresses_can_be_used() -> Result {
    let world = world()?;
    let (far, near) = (world.home(Kind::Public, "far", 1)?, world.home(Kind::PortRestricted, "near", 2)?);
    let addrs: Vec<String> =
        (0..200).map(|n| format!("addr add 172.20.{n}.1/24 dev {}", INTERFACE)).collect();
    world.lab.ip(&far.host, &addrs.iter().map(String::as_str).collect::<Vec<_>>())?;
    let (mut relay, addr) = start_relay(&far)?;
    for transport in ["tcp", "udp"] {
        let last = format!("/ip4/172.20.199.1/{transport}/");
        relay.wait("its last address", PATIENCE, |event| event.str("addr").starts_with(&last))?;
    }
    let mut ada = start(&near, "ada", &["run", "--bootstrap", &addr])?;
    ada.reservation(PATIENCE)?;
    Ok(())
}

#[test]
#[ignore = "needs root, iproute2 and nftables"]
fn two_nodes_with_one_key_are_warned_and_stay_connected() -> Result {
    let world = world()?;
    let home = |name, number| world.home(Kind::Public, name, number);
    let [far, one, other] = [home("far", 1)?, home("one", 2)?, home("other", 3)?];
    let (relay, addr) = start_relay(&far)?;
    let (seed, args) = (fastrand::u64(1..), ["run", "--tcp-only", "--bootstrap", &addr]);
    let mut ada = launch(&one, "ada", &args).seed(seed).start()?;
    ada.members(1)?;
    let mut copy = launch(&other, "copy", &args).seed(seed).start()?;
    copy.members(1)?;
    relay.logs("two running nodes have the same key", PATIENCE)?;
    for node in [&ada, &copy] {
        node.logs("another running node has the same key as this one", PATIENCE)?;
    }
    for node in [&mut ada, &mut copy] {
        let is_lost = node.said(|event| event.is("peer_disconnected")).is_some();
        assert!(!is_lost, "{} lost its connection", node.name());
    }
    Ok(())
}

/// ```text
///   ada ── bob ── 256 kbit/s ── eve
/// ```
#[test]
#[ignore = "needs root, iproute2 and nftables"]
fn a_member_behind_a_slow_link_loses_nothing() -> Result {
    // More than queues and windows hold, so that both ada and bob have to wait.
    const LINES: usize = 500;
    let text = |number: usize| format!("{number} {}", "x".repeat(4000));
    let world = world()?;
    let home = |name, number| world.home(Kind::Public, name, number);
    let [first, middle, last] = [home("first", 1)?, home("middle", 2)?, home("last", 3)?];
    let (mut bob, addr) = start_relay(&middle)?;
    let args = ["run", "--tcp-only", "--no-discovery", "--bootstrap", &addr];
    let mut eve = start(&last, "eve", &args)?;
    eve.members(1)?;
    let mut ada = start(&first, "ada", &args)?;
    ada.members(1)?;
    ada.send("before")?;
    eve.hear("before", PATIENCE)?;
    // A member outside the mesh would be announced its first lines, and fetch them behind all later ones.
    until("bob's mesh has both members", PATIENCE, || Ok(bob.ask("rooms")?["rooms"][0]["mesh"] == 2))?;
    // Only what bob sends to eve is slow.
    let tc = |line: &str| world.lab.shell(&middle.host, &format!("tc {line}"));
    tc(&format!("qdisc add dev {INTERFACE} root handle 1: htb"))?;
    tc(&format!("class add dev {INTERFACE} parent 1: classid 1:1 htb rate 256kbit"))?;
    tc(&format!("filter add dev {INTERFACE} parent 1: u32 match ip dst {} flowid 1:1", last.public[0]))?;
    let lines = (0..LINES).map(move |number| format!(r#"{{"cmd":"send","text":"{}"}}"#, text(number)));
    let feed = ada.feed(lines, None)?;
    for number in 0..LINES {
        // After three steps of the window of yamux, the rest need not take long.
        if number == 100 {
            tc(&format!("class change dev {INTERFACE} parent 1: classid 1:1 htb rate 1gbit quantum 60000"))?;
        }
        eve.hear(&text(number), PATIENCE)?;
    }
    ada.fed(feed)?;
    for node in [&mut ada, &mut bob, &mut eve] {
        assert_eq!(node.command(r#"{"cmd":"stats"}"#.parse()?)?.body["dropped"], 0, "{}", node.name());
        assert!(node.said(|event| event.is("peer_disconnected") || event.is("error")).is_none());
    }
    Ok(())
}
