//! A node follows its machine: addresses, interfaces and ports come and go, and several machines have the same address on
//! a bridge for containers. Each test has two machines with a cable between them:
//!
//! ```text
//!   home ── eth0 ══════ eth0 ── visitor, 10.9.0.9/24 and fd09::9/64
//! ```

use std::{
    error::Error,
    fs::{self, File},
    net::{TcpListener, UdpSocket},
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use warren_lab::{Host, Lab, Scratch, node};

/// A time that no step of a test needs on any machine.
const PATIENCE: Duration = Duration::from_secs(30);

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

const TCP: &str = "/ip4/10.9.0.1/tcp/4001";

#[test]
#[ignore = "needs root and iproute2"]
fn an_address_that_comes_after_the_start_is_listened_on() -> Result {
    with_a_visitor(|lab, home, visitor| {
        let six = "/ip6/fd09::1/tcp/4001";
        let mut listen = vec!["--listen", TCP, "--listen", six];
        if cfg!(feature = "quic") {
            listen.extend(["--listen", "/ip4/10.9.0.1/udp/4001/quic-v1"]);
        }
        let node = lab.start(home, "node", &listen)?;
        node.logs(&format!("WARN  warren::node] not listening on {TCP} yet"))?;
        lab.lab.ip(home, &["addr add 10.9.0.1/24 dev eth0", "addr add fd09::1/64 dev eth0"])?;
        for addr in listen.iter().filter(|word| **word != "--listen") {
            let mut dialler = lab.start(visitor, "dialler", &["--bootstrap", addr])?;
            dialler.connects(&node.peer)?;
        }
        Ok(())
    })
}

#[test]
#[ignore = "needs root and iproute2"]
fn an_address_that_is_lost_is_no_longer_announced_until_it_is_back() -> Result {
    with_a_visitor(|lab, home, visitor| {
        lab.lab.ip(home, &["addr add 10.9.0.1/24 dev eth0"])?;
        let mut node = lab.start(home, "node", &["--listen", TCP])?;
        for _ in 0..2 {
            node.says("listening", TCP)?;
            lab.lab.ip(home, &["addr del 10.9.0.1/24 dev eth0"])?;
            node.says("listening_stopped", TCP)?;
            assert_eq!(node.listening()?, "[]", "nobody can reach it there");
            lab.lab.ip(home, &["addr add 10.9.0.1/24 dev eth0"])?;
        }
        let mut dialler = lab.start(visitor, "dialler", &["--bootstrap", TCP])?;
        dialler.connects(&node.peer)
    })
}

/// A link-local address is bound to the number of the interface, which a new one of the same name does not have.
#[test]
#[ignore = "needs root and iproute2"]
fn a_link_local_address_is_named_with_its_interface_even_if_that_is_replaced() -> Result {
    with_a_visitor(|lab, home, visitor| {
        let zone = |port: &str| format!("/ip6zone/eth1/ip6/fe80::9:1/{port}");
        let (listen, dial) = (zone("tcp/4001"), zone("tcp/4001").replace("eth1", "eth0"));
        let mut node = lab.start(home, "node", &["--listen", &listen])?;
        for _ in 0..2 {
            let bridge = ["link add eth1 type bridge", "link set eth0 master eth1", "link set eth1 up"];
            lab.lab.ip(home, &bridge)?;
            lab.lab.ip(home, &["addr add fe80::9:1/64 dev eth1 nodad"])?;
            node.says("listening", &listen)?;
            let mut dialler = lab.start(visitor, "dialler", &["--bootstrap", &dial])?;
            dialler.connects(&node.peer)?;
            lab.lab.ip(home, &["link del eth1"])?;
            node.says("listening_stopped", &listen)?;
        }
        Ok(())
    })
}

#[test]
#[ignore = "needs root and iproute2"]
fn a_port_in_use_is_listened_on_when_it_is_free() -> Result {
    with_a_visitor(|lab, home, _| {
        lab.lab.ip(home, &["addr add 10.9.0.1/24 dev eth0"])?;
        let taken = lab.lab.on(home, || Ok(TcpListener::bind("0.0.0.0:4001")?))?;
        // The port of a relay is a default, but one that peers know.
        let mut node = lab.start_as("relay", home, "relay", &["--no-ipv6"])?;
        node.logs("WARN  warren::node] not listening on /ip4/0.0.0.0/tcp/4001 yet")?;
        drop(taken);
        node.says("listening", TCP)
    })
}

#[test]
#[ignore = "needs root and iproute2"]
fn only_preferred_ipv6_addresses_are_announced() -> Result {
    with_a_visitor(|lab, home, _| {
        lab.lab.ip(
            home,
            &[
                "addr add fd09::1/64 dev eth0 nodad",
                "addr add fd09::2/64 dev eth0 nodad preferred_lft 0",
                "addr add fd09::3/64 dev eth0 nodad",
            ],
        )?;
        let mut node = lab.start(home, "node", &["--listen", "/ip6/::/tcp/4001"])?;
        node.says("listening", "/ip6/fd09::1/tcp/4001")?;
        node.says("listening", "/ip6/fd09::3/tcp/4001")?;
        lab.lab.ip(home, &["addr change fd09::3/64 dev eth0 preferred_lft 0"])?;
        node.says("listening_stopped", "/ip6/fd09::3/tcp/4001")?;
        let listening = node.listening()?;
        assert!(!listening.contains("fd09::2/"), "{listening}");
        // The operator may exclude an address from outbound connections, and serve there.
        let named = "/ip6/fd09::2/tcp/4002";
        lab.start(home, "server", &["--listen", named])?.says("listening", named)
    })
}

/// A NAT or a client drops a response from another address than the one that it has asked.
#[cfg(feature = "stun")]
#[test]
#[ignore = "needs root and iproute2"]
fn a_stun_response_comes_from_the_address_that_was_asked() -> Result {
    with_a_visitor(|lab, home, visitor| {
        let addrs = [1, 2].map(|n| format!("addr add 10.9.0.{n}/24 dev eth0"));
        lab.lab.ip(home, &[&addrs[0], &addrs[1], "addr add fd09::1/64 dev eth0 nodad"])?;
        lab.lab.ip(home, &["addr add fd09::2/64 dev eth0 nodad"])?;
        let mut relay = lab.start_as("relay", home, "relay", &[])?;
        relay.says("listening", "/ip4/10.9.0.2/udp/4001/quic-v1")?;
        relay.says("listening", "/ip6/fd09::2/udp/4001/quic-v1")?;
        let clients =
            lab.lab.on(visitor, || Ok([UdpSocket::bind("0.0.0.0:0")?, UdpSocket::bind("[::]:0")?]))?;
        // The second port is for clients that examine their NAT.
        for server in ["10.9.0.1:4001", "10.9.0.2:4001", "10.9.0.2:4002", "[fd09::1]:4001", "[fd09::2]:4001"]
        {
            let client = &clients[usize::from(server.starts_with('['))];
            client.set_read_timeout(Some(PATIENCE))?;
            client.send_to(b"\x00\x01\x00\x00\x21\x12\xa4\x42transaction!", server)?;
            assert_eq!(client.recv_from(&mut [0; 500])?.1, server.parse()?);
        }
        Ok(())
    })
}

/// Docker gives 172.17.0.1 to the bridge of every machine, and the ports may be equal, too.
#[test]
#[ignore = "needs root and iproute2"]
fn a_node_does_not_dial_itself_at_the_address_of_another_bridge() -> Result {
    with_a_visitor(|lab, home, visitor| {
        lab.lab.ip(home, &["addr add 10.9.0.1/24 dev eth0"])?;
        for host in [home, visitor] {
            let bridge = ["link add docker0 type bridge", "link set docker0 up"];
            lab.lab.ip(host, &bridge)?;
            lab.lab.ip(host, &["addr add 172.17.0.1/16 dev docker0"])?;
        }
        // The two learn of each other from a third node, and dial what the other one reports.
        let third = lab.start(home, "third", &["--listen", "/ip4/10.9.0.1/tcp/4009"])?;
        let options = ["--listen", "/ip4/0.0.0.0/tcp/4001", "--bootstrap", "/ip4/10.9.0.1/tcp/4009"];
        let mut first = lab.start(home, "first", &options)?;
        first.connects(&third.peer)?;
        let mut second = lab.start(visitor, "second", &options)?;
        second.connects(&first.peer)?;
        first.connects(&second.peer)?;
        for node in [&first, &second] {
            let log = fs::read_to_string(&node.log)?;
            let dials = log.lines().filter(|line| line.contains("172.17.0.1") && line.contains("dialling"));
            assert_eq!(dials.collect::<Vec<_>>(), Vec::<&str>::new());
        }
        Ok(())
    })
}

struct Machines {
    lab: Lab,
    scratch: Scratch,
}

/// Runs a test with two machines. The first one has no address yet.
fn with_a_visitor(test: impl FnOnce(&Machines, &Host, &Host) -> Result) -> Result {
    assert_eq!(Lab::obstacle(), None);
    let machines = Machines { lab: Lab::new()?, scratch: Scratch::new()? };
    let [home, visitor] = [machines.lab.host("home")?, machines.lab.host("visitor")?];
    let addrs = [([10, 9, 0, 9].into(), 24), ("fd09::9".parse()?, 64)];
    machines.lab.wire([(&home, "eth0", &[]), (&visitor, "eth0", &addrs)])?;
    test(&machines, &home, &visitor)
}

impl Machines {
    fn start(&self, host: &Host, name: &str, options: &[&str]) -> Result<Node> {
        self.start_as("run", host, name, &[&["--room", "x"], options].concat())
    }

    fn start_as(&self, subcommand: &str, host: &Host, name: &str, options: &[&str]) -> Result<Node> {
        let mut command = self.lab.command(host, Path::new(env!("CARGO_BIN_EXE_warren")));
        command.args([subcommand, "--no-mdns", "--no-portmap", "--json"]).args(options);
        command.arg("--state-dir").arg(self.scratch.state_dir(name)?);
        command.env("RUST_LOG", "warren=debug");
        let log = self.scratch.path(&format!("{name}.log"));
        let mut process = node::Node::start_logged(name, command, None, Some(File::create(&log)?))?;
        let started = process.wait("started", PATIENCE, |event| event.is("started"))?;
        Ok(Node { process, peer: started.str("peerId").to_owned(), log })
    }
}

struct Node {
    process: node::Node,
    peer: String,
    log: PathBuf,
}

impl Node {
    /// Waits for an event about an address of this node.
    fn says(&mut self, event: &str, addr: &str) -> Result {
        let whole = format!("{addr}/p2p/{}", self.peer);
        let is_it = |said: &node::Event| said.is(event) && said.str("addr") == whole;
        self.process.wait(&format!("{event} {addr}"), PATIENCE, is_it)?;
        Ok(())
    }

    /// The addresses at which it listens, as JSON.
    fn listening(&mut self) -> Result<String> {
        let status = self.process.command(r#"{"cmd": "whoami"}"#.parse()?)?;
        Ok(status.body["listening"].to_string())
    }

    fn connects(&mut self, peer: &str) -> Result {
        let is_it = |event: &node::Event| event.is("peer_connected") && event.str("peerId") == peer;
        self.process.wait("peer_connected", PATIENCE, is_it)?;
        Ok(())
    }

    /// Waits for a line in its log.
    fn logs(&self, part: &str) -> Result {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let log = fs::read_to_string(&self.log)?;
            if log.contains(part) {
                return Ok(());
            }
            assert!(Instant::now() < deadline, "never logged: {part}\n{log}");
            thread::sleep(Duration::from_millis(10));
        }
    }
}
