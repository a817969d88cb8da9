//! Nodes on one link find each other. Each test has a network of its own:
//!
//! ```text
//!   ada, 10.77.0.1/24 and fd77::1/64: eth0 ══ switch ══ eth0 :10.77.0.2/24 and fd77::2/64, bob
//! ```
#![cfg(feature = "mdns")]

use std::{
    error::Error,
    fs::{self, File},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket},
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::{Duration, Instant},
};

use warren_lab::{Cable, Host, Lab, Scratch, confinement, node};

/// How soon two nodes must be connected, counted from when the later one listens.
const SOON: Duration = Duration::from_secs(2);

/// A time that no step of a test needs on any machine.
const PATIENCE: Duration = Duration::from_secs(30);

const PROGRAM: &str = env!("CARGO_BIN_EXE_warren");

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

#[test]
#[ignore = "needs root and iproute2"]
fn two_nodes_that_know_nothing_meet() -> Result {
    on_a_switch(|network, [one, two]| {
        network.connect(one, 1)?;
        network.connect(two, 2)?;
        let mut ada = network.start(one, "ada")?;
        ada.listens(v4(1))?;
        let mut bob = network.start(two, "bob")?;
        let listening = bob.listens(v4(2))?;
        meet("both there", listening, &mut ada, &mut bob)
    })
}

/// Each has other ports after its restart, and first dials the other one at those that it remembers.
#[test]
#[ignore = "needs root and iproute2"]
fn nodes_that_know_each_other_meet_as_soon() -> Result {
    on_a_switch(|network, [one, two]| {
        network.connect(one, 1)?;
        network.connect(two, 2)?;
        for run in ["both are new", "both have an address book"] {
            let mut ada = network.start(one, "ada")?;
            ada.listens(v4(1))?;
            let mut bob = network.start(two, "bob")?;
            let listening = bob.listens(v4(2))?;
            meet(run, listening, &mut ada, &mut bob)?;
            ada.process.stop()?;
            bob.process.stop()?;
        }
        Ok(())
    })
}

#[test]
#[ignore = "needs root and iproute2"]
fn nodes_meet_when_an_interface_comes_up() -> Result {
    on_a_switch(|network, [one, two]| {
        network.connect(one, 1)?;
        let mut ada = network.start(one, "ada")?;
        let mut bob = network.start(two, "bob")?;
        bob.listens(Ipv4Addr::LOCALHOST.into())?;
        network.connect(two, 2)?;
        let listening = bob.listens(v4(2))?;
        meet("an interface comes up", listening, &mut ada, &mut bob)
    })
}

#[test]
#[ignore = "needs root and iproute2"]
fn nodes_of_one_machine_meet_and_say_goodbye() -> Result {
    on_a_switch(|network, [one, _]| {
        network.connect(one, 1)?;
        let mut ada = network.start(one, "ada")?;
        ada.listens(v4(1))?;
        let mut bob = network.start(one, "bob")?;
        let listening = bob.listens(v4(1))?;
        meet("on one machine", listening, &mut ada, &mut bob)?;
        bob.process.stop()?;
        ada.logs(&format!("{} has left the local network", bob.peer))
    })
}

#[test]
#[ignore = "needs root and iproute2"]
fn nodes_meet_without_ipv4() -> Result {
    on_a_switch(|network, [one, two]| {
        network.plug(one, &[v6(1)])?;
        network.plug(two, &[v6(2)])?;
        let mut ada = network.start(one, "ada")?;
        ada.listens(v6(1))?;
        let mut bob = network.start(two, "bob")?;
        let listening = bob.listens(v6(2))?;
        meet("without IPv4", listening, &mut ada, &mut bob)
    })
}

/// The address is there all the time, so no address tells of it.
#[test]
#[ignore = "needs root and iproute2"]
fn nodes_meet_when_a_cable_is_plugged_in() -> Result {
    on_a_switch(|network, [one, two]| {
        network.connect(one, 1)?;
        let cable = network.connect(two, 2)?;
        cable.cut()?;
        let mut ada = network.start(one, "ada")?;
        let mut bob = network.start(two, "bob")?;
        ada.listens(v4(1))?;
        bob.listens(v4(2))?;
        let plugged_in = Instant::now();
        cable.mend()?;
        bob.logs("is connected")?;
        meet("a cable is plugged in", plugged_in, &mut ada, &mut bob)
    })
}

/// A host of containers has more networks than mDNS has sockets. The home's comes last here, and leads to a gateway.
#[test]
#[ignore = "needs root and iproute2"]
fn the_home_comes_before_the_networks_of_containers() -> Result {
    on_a_switch(|network, [one, two]| {
        network.connect(one, 1)?;
        let mut ada = network.start(one, "ada")?;
        ada.listens(v4(1))?;
        let bridges = "for n in $(seq 80); do
            ip link add br$n type bridge; ip link set br$n up; ip addr add 10.80.$n.1/24 dev br$n; done";
        network.lab.shell(two, bridges)?;
        network.connect(two, 2)?;
        network.lab.ip(two, &["route add default via 10.77.0.1"])?;
        let mut bob = network.start(two, "bob")?;
        let listening = bob.listens(v4(2))?;
        meet("beside many bridges", listening, &mut ada, &mut bob)?;
        bob.logs("WARN  warren::discovery::mdns] this machine has more than")
    })
}

#[test]
#[ignore = "needs root and iproute2"]
fn a_port_that_is_taken_is_waited_for() -> Result {
    on_a_switch(|network, [one, two]| {
        network.connect(one, 1)?;
        let mut ada = network.start(one, "ada")?;
        let socket = network.lab.on(two, || Ok(UdpSocket::bind(("0.0.0.0", 5353))?))?;
        network.plug(two, &[v4(8)])?;
        let mut eve = network.start(two, "eve")?;
        eve.logs("no mDNS on interface")?;
        drop(socket);
        // Whatever happens to an interface is a reason to try again.
        network.lab.ip(two, &["addr add 10.77.0.9/24 dev eth0"])?;
        let listening = eve.listens(v4(9))?;
        meet("a port becomes free", listening, &mut ada, &mut eve)
    })
}

/// As in a container or on a phone with strict rules.
#[test]
#[ignore = "needs root and iproute2"]
fn nodes_meet_where_netlink_is_forbidden() -> Result {
    on_a_switch(|network, [one, two]| {
        network.connect(one, 1)?;
        network.connect(two, 2)?;
        let mut ada = network.start(one, "ada")?;
        ada.listens(v4(1))?;
        let mut bob = network.start_confined(two, "bob")?;
        let listening = bob.listens(v4(2))?.max(bob.listens(v6(2))?);
        meet("without netlink", listening, &mut ada, &mut bob)?;
        let log = fs::read_to_string(&bob.log)?;
        let warnings: Vec<&str> = log.lines().filter(|line| line.contains("WARN")).collect();
        assert!(warnings.len() == 1 && warnings[0].contains("no netlink socket"), "{warnings:?}");
        Ok(())
    })
}

/// Nodes without a common room close their connection after a while, and do not dial each other again soon.
#[test]
#[cfg(feature = "pairing")]
#[ignore = "needs root and iproute2"]
fn nodes_pair_that_are_not_connected() -> Result {
    on_a_switch(|network, [one, two]| {
        network.connect(one, 1)?;
        network.connect(two, 2)?;
        let (mut ada, mut bob) = (network.start(one, "ada")?, network.start(two, "bob")?);
        bob.connects(&ada.peer)?;
        bob.process.line(r#"{"cmd":"leave","room":"x"}"#)?;
        ada.process.line(r#"{"cmd":"pair"}"#)?;
        let made = ada.process.wait("a code", PATIENCE, |event| event.str("cmd") == "pair")?;
        // Both have dialled, and a connection that is still under way outlasts the command.
        let disconnect = format!(r#"{{"cmd":"disconnect","peerId":"{}"}}"#, ada.peer);
        let is_apart = (0..PATIENCE.as_secs()).any(|_| {
            let second = Duration::from_secs(1);
            bob.process.line(&disconnect).is_ok()
                && bob.process.wait("the end", second, |event| event.is("peer_disconnected")).is_ok()
        });
        assert!(is_apart);
        bob.process.line(&format!(r#"{{"cmd":"pair","code":"{}"}}"#, made.str("code")))?;
        assert_eq!(bob.process.wait_for("paired")?.str("peerId"), ada.peer);
        assert_eq!(ada.process.wait_for("paired")?.str("peerId"), bob.peer);
        Ok(())
    })
}

/// Both are connected soon.
fn meet(what: &str, from: Instant, ada: &mut Node, bob: &mut Node) -> Result {
    let times = [bob.connects(&ada.peer)?, ada.connects(&bob.peer)?];
    let took = times.map(|at| at.saturating_duration_since(from));
    println!("{what}: connected after {} and {} ms", took[0].as_millis(), took[1].as_millis());
    assert!(took.iter().all(|took| *took <= SOON), "{what}: too late");
    Ok(())
}

fn v4(n: u8) -> IpAddr {
    [10, 77, 0, n].into()
}

fn v6(n: u16) -> IpAddr {
    Ipv6Addr::from([0xfd77, 0, 0, 0, 0, 0, 0, n]).into()
}

struct Network {
    lab: Lab,
    scratch: Scratch,
}

/// Runs a test with a switch, and two machines that are not connected to it yet.
fn on_a_switch(test: impl FnOnce(&Network, [&Host; 2]) -> Result) -> Result {
    assert_eq!(Lab::obstacle(), None);
    let network = Network { lab: Lab::new()?, scratch: Scratch::new()? };
    network.lab.bridge("switch")?;
    let [one, two] = [network.lab.host("one")?, network.lab.host("two")?];
    test(&network, [&one, &two])
}

impl Network {
    /// Plugs a machine in, as number `n` of the network.
    fn connect(&self, host: &Host, n: u8) -> Result<Cable> {
        self.plug(host, &[v4(n), v6(n.into())])
    }

    fn plug(&self, host: &Host, addrs: &[IpAddr]) -> Result<Cable> {
        let addrs: Vec<_> = addrs.iter().map(|ip| (*ip, if ip.is_ipv4() { 24 } else { 64 })).collect();
        Ok(self.lab.plug(host, "eth0", "switch", &addrs)?)
    }

    /// Starts a node without arguments, but for a state directory.
    fn start(&self, host: &Host, name: &str) -> Result<Node> {
        let command = self.lab.command(host, Path::new(PROGRAM));
        let (command, log) = self.prepare(command, name)?;
        Self::started(node::Node::start_logged(name, command, None, Some(File::create(&log)?))?, log)
    }

    /// The same for a node that can open no netlink socket.
    fn start_confined(&self, host: &Host, name: &str) -> Result<Node> {
        let (mut command, log) = self.prepare(Command::new(PROGRAM), name)?;
        confinement::forbid_netlink(&mut command);
        let file = File::create(&log)?;
        let process = self.lab.on(host, || node::Node::start_logged(name, command, None, Some(file)))?;
        Self::started(process, log)
    }

    /// A node's arguments and the path of its log.
    fn prepare(&self, mut command: Command, name: &str) -> Result<(Command, PathBuf)> {
        // The same one for a node that is started again.
        command.args(["run", "--room", "x", "--json", "--state-dir"]).arg(self.scratch.path(name));
        command.env("RUST_LOG", "warren=debug");
        Ok((command, self.scratch.path(&format!("{name}.log"))))
    }

    fn started(mut process: node::Node, log: PathBuf) -> Result<Node> {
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
    /// When it said that it listens at this address.
    fn listens(&mut self, ip: IpAddr) -> Result<Instant> {
        let start = format!("/{}/{ip}/tcp/", if ip.is_ipv4() { "ip4" } else { "ip6" });
        let is_it = |event: &node::Event| event.is("listening") && event.str("addr").starts_with(&start);
        Ok(self.process.wait(&format!("listening at {ip}"), PATIENCE, is_it)?.at)
    }

    /// When it said that it is connected with this peer.
    fn connects(&mut self, peer: &str) -> Result<Instant> {
        let is_it = |event: &node::Event| event.is("peer_connected") && event.str("peerId") == peer;
        Ok(self.process.wait("peer_connected", PATIENCE, is_it)?.at)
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
