//! What connections go through in home networks: addresses change, machines have hundreds, links are slow, keys are copied. Each
//! host is on the Internet of a lab, and its number is that of its network.

use std::{
    error::Error,
    fs::{self, File},
    path::Path,
    thread,
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};
use warren_lab::{
    Lab, Scratch,
    home::{Home, INTERFACE, obstacle},
    kind::Kind,
    node::{Event, Node},
};

/// A time that no step of a test needs on any machine.
const PATIENCE: Duration = Duration::from_secs(30);

/// A node whose address has changed talks again within 4 s. TCP alone takes 14 s to give its connection up.
const SOON: Duration = Duration::from_secs(10);

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

struct Network {
    lab: Lab,
    scratch: Scratch,
}

impl Network {
    fn new() -> Result<Self> {
        assert_eq!(obstacle(), None);
        Ok(Network { lab: Lab::new()?, scratch: Scratch::new()? })
    }

    /// Starts a node with the key of a seed.
    fn start(&self, home: &Home, name: &str, seed: u64, args: &[&str]) -> Result<Node> {
        let mut command = self.lab.command(&home.host, Path::new(env!("CARGO_BIN_EXE_warren")));
        let (subcommand, options) = args.split_first().ok_or("a subcommand")?;
        command.args([subcommand, "--json", "--no-mdns", "--no-portmap", "--room", "home"]).args(options);
        command.args(["--secret-key-seed", &seed.to_string()]).env_remove("RUST_LOG");
        command.arg("--state-dir").arg(self.scratch.state_dir(name)?);
        Ok(Node::start_logged(name, command, None, Some(File::create(self.scratch.path(name))?))?)
    }

    /// Starts a relay, and returns its address for TCP.
    fn start_relay(&self, home: &Home) -> Result<(Node, String)> {
        let mut relay = self.start(home, "relay", fastrand::u64(1..), &["relay"])?;
        let started = relay.wait_for("started")?;
        let addr = format!("/ip4/{}/tcp/4001/p2p/{}", home.public[0], started.str("peerId"));
        Ok((relay, addr))
    }

    /// Waits until a node has logged this.
    fn logs(&self, name: &str, text: &str) -> Result {
        let (deadline, path) = (Instant::now() + PATIENCE, self.scratch.path(name));
        while !fs::read_to_string(&path)?.contains(text) {
            if Instant::now() > deadline {
                return Err(format!("{name} did not log '{text}':\n{}", fs::read_to_string(&path)?).into());
            }
            thread::sleep(Duration::from_millis(50));
        }
        Ok(())
    }
}

fn has_text(text: &str) -> impl Fn(&Event) -> bool {
    move |event| event.is("message") && event.str("text") == text
}

#[test]
#[ignore = "needs root, iproute2 and nftables"]
fn both_ends_talk_soon_after_one_has_another_address() -> Result {
    let network = Network::new()?;
    let (far, mut near) =
        (Home::new(&network.lab, Kind::Public, "far", 1)?, Home::new(&network.lab, Kind::Public, "near", 2)?);
    let (mut bob, addr) = network.start_relay(&far)?;
    let mut ada =
        network.start(&near, "ada", fastrand::u64(1..), &["run", "--tcp-only", "--bootstrap", &addr])?;
    ada.members(1)?;
    bob.members(1)?;
    near.renumber(&network.lab, 3)?;
    // Neither is refused, though there is no connection for a moment.
    for (node, text) in [(&mut ada, "from ada"), (&mut bob, "from bob")] {
        node.line(&format!(r#"{{"cmd":"send","text":"{text}"}}"#))?;
    }
    bob.wait("the message of ada", SOON, has_text("from ada"))?;
    ada.wait("the message of bob", SOON, has_text("from bob"))?;
    Ok(())
}

#[test]
#[ignore = "needs root, iproute2 and nftables"]
fn a_home_that_slept_has_a_direct_connection_again() -> Result {
    let network = Network::new()?;
    let far = Home::new(&network.lab, Kind::Public, "far", 1)?;
    let (_relay, addr) = network.start_relay(&far)?;
    let mut homes = Vec::new();
    for (number, name) in [(2, "ada"), (3, "bob")] {
        let home = Home::new(&network.lab, Kind::PortRestricted, name, number)?;
        let node = network.start(&home, name, fastrand::u64(1..), &["run", "--bootstrap", &addr])?;
        homes.push((home, node));
    }
    let bob = homes[1].1.wait_for("started")?.str("peerId").to_owned();
    let is_direct =
        |event: &Event| event.is("peer_path") && event.str("peerId") == bob && event.str("path") == "direct";
    let (home, ada) = &mut homes[0];
    ada.wait("that it is connected directly", PATIENCE, is_direct)?;
    let pid = Pid::from_raw(ada.pid().try_into()?).ok_or("a process ID")?;
    kill_process(pid, Signal::STOP)?;
    home.renumber(&network.lab, 4)?;
    // Longer than a busy machine is late.
    thread::sleep(Duration::from_secs(5));
    kill_process(pid, Signal::CONT)?;
    let woken = Instant::now();
    ada.line(r#"{"cmd":"send","text":"good morning"}"#)?;
    homes[1].1.wait("the message of ada", SOON, has_text("good morning"))?;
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
    let network = Network::new()?;
    let far = Home::new(&network.lab, Kind::Public, "far", 1)?;
    let (_relay, addr) = network.start_relay(&far)?;
    let home = Home::new(&network.lab, Kind::PortRestricted, "ada", 2)?;
    let _ada = network.start(&home, "ada", fastrand::u64(1..), &["run", "-v", "--bootstrap", &addr])?;
    network.logs("ada", &format!("the external UDP address of this node is {}:", home.public[0]))
}

#[test]
#[ignore = "needs root, iproute2 and nftables"]
fn two_gateways_with_nothing_but_masquerade_are_punched() -> Result {
    let network = Network::new()?;
    let far = Home::new(&network.lab, Kind::Public, "far", 1)?;
    let (_relay, addr) = network.start_relay(&far)?;
    let addr = addr.replace("/tcp/4001", "/udp/4001/quic-v1");
    let mut homes = Vec::new();
    for (number, name) in [(2, "ada"), (3, "bob")] {
        let home = Home::new(&network.lab, Kind::Masquerade, name, number)?;
        let node = network.start(&home, name, fastrand::u64(1..), &["run", "-v", "--bootstrap", &addr])?;
        // The tests of STUN must not have cost the port.
        network.logs(name, "the NAT: IPv4: mapping unknown")?;
        homes.push((home, node));
    }
    let is_direct = |event: &Event| event.is("peer_path") && event.str("path") == "direct";
    homes[1].1.wait("a direct connection", PATIENCE, is_direct)?;
    Ok(())
}

#[test]
#[ignore = "needs root, iproute2 and nftables"]
fn a_lost_peer_is_sought_at_its_relay_while_other_dials_hang() -> Result {
    let network = Network::new()?;
    let far = Home::new(&network.lab, Kind::Public, "far", 1)?;
    let (_relay, addr) = network.start_relay(&far)?;
    let near = Home::new(&network.lab, Kind::SymmetricRandom, "ada", 2)?;
    let other = Home::new(&network.lab, Kind::SymmetricRandom, "bob", 3)?;
    // Ada takes this address for one of her own network, where nobody answers.
    network.lab.ip(&other.host, &[&format!("addr add 192.168.1.7/24 dev {INTERFACE}")])?;
    let args = ["run", "-vv", "--bootstrap", &addr];
    let _ada = network.start(&near, "ada", fastrand::u64(1..), &args)?;
    let bob = network.start(&other, "bob", fastrand::u64(1..), &args)?;
    network.logs("ada", "directly at")?;
    drop(bob);
    network.logs("ada", "trying its relays again")?;
    let log = fs::read_to_string(network.scratch.path("ada"))?;
    let (before, _) = log.split_once("trying its relays again").ok_or("the line is gone")?;
    let (_, since_punch) = before.split_once("directly at").ok_or("no punch came first")?;
    assert!(!since_punch.contains("timed out"), "a dial had to end first:\n{log}");
    Ok(())
}

#[test]
#[ignore = "needs root, iproute2 and nftables"]
fn a_relay_with_hundreds_of_addresses_can_be_used() -> Result {
    let network = Network::new()?;
    let (far, near) = (
        Home::new(&network.lab, Kind::Public, "far", 1)?,
        Home::new(&network.lab, Kind::PortRestricted, "near", 2)?,
    );
    let addrs: Vec<String> =
        (0..200).map(|n| format!("addr add 172.20.{n}.1/24 dev {}", INTERFACE)).collect();
    network.lab.ip(&far.host, &addrs.iter().map(String::as_str).collect::<Vec<_>>())?;
    let (mut relay, addr) = network.start_relay(&far)?;
    for transport in ["tcp", "udp"] {
        let last = format!("/ip4/172.20.199.1/{transport}/");
        relay.wait("its last address", PATIENCE, |event| event.str("addr").starts_with(&last))?;
    }
    let mut ada = network.start(&near, "ada", fastrand::u64(1..), &["run", "--bootstrap", &addr])?;
    let is_reserved = |event: &Event| event.is("listening") && event.str("addr").contains("/p2p-circuit");
    ada.wait("that it has a reservation", PATIENCE, is_reserved)?;
    Ok(())
}

#[test]
#[ignore = "needs root, iproute2 and nftables"]
fn two_nodes_with_one_key_are_warned_and_stay_connected() -> Result {
    let network = Network::new()?;
    let home = |name, number| Home::new(&network.lab, Kind::Public, name, number);
    let [far, one, other] = [home("far", 1)?, home("one", 2)?, home("other", 3)?];
    let (_relay, addr) = network.start_relay(&far)?;
    let (seed, args) = (fastrand::u64(1..), ["run", "--tcp-only", "--bootstrap", &addr]);
    let mut ada = network.start(&one, "ada", seed, &args)?;
    ada.members(1)?;
    let mut copy = network.start(&other, "copy", seed, &args)?;
    copy.members(1)?;
    network.logs("relay", "two running nodes have the same key")?;
    for name in ["ada", "copy"] {
        network.logs(name, "another running node has the same key as this one")?;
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
    let network = Network::new()?;
    let home = |name, number| Home::new(&network.lab, Kind::Public, name, number);
    let [first, middle, last] = [home("first", 1)?, home("middle", 2)?, home("last", 3)?];
    let (mut bob, addr) = network.start_relay(&middle)?;
    let args = ["run", "--tcp-only", "--no-discovery", "--bootstrap", &addr];
    let mut eve = network.start(&last, "eve", fastrand::u64(1..), &args)?;
    eve.members(1)?;
    let mut ada = network.start(&first, "ada", fastrand::u64(1..), &args)?;
    ada.members(1)?;
    ada.send("before")?;
    eve.wait("the first message", PATIENCE, has_text("before"))?;
    // A member outside the mesh would be announced its first lines, and fetch them behind all later ones.
    let deadline = Instant::now() + PATIENCE;
    while bob.command(r#"{"cmd":"rooms"}"#.parse()?)?.body["rooms"][0]["mesh"] != 2 {
        assert!(Instant::now() < deadline, "bob's mesh lacks a member");
        thread::sleep(Duration::from_millis(50));
    }
    // Only what bob sends to eve is slow.
    let tc = |line: &str| -> Result {
        let done = network.lab.command(&middle.host, Path::new("tc")).args(line.split(' ')).status()?;
        Ok(done.success().then_some(()).ok_or(format!("tc {line} has failed"))?)
    };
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
        eve.wait(&format!("message {number}"), PATIENCE, has_text(&text(number)))?;
    }
    ada.fed(feed)?;
    for node in [&mut ada, &mut bob, &mut eve] {
        assert_eq!(node.command(r#"{"cmd":"stats"}"#.parse()?)?.body["dropped"], 0, "{}", node.name());
        assert!(node.said(|event| event.is("peer_disconnected") || event.is("error")).is_none());
    }
    Ok(())
}
