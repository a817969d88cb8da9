//! Nodes on one link find each other. Each test has a network of its own:
//!
//! ```text
//!   ada, 10.77.0.1/24 and fd77::1/64: eth0 ══ switch ══ eth0 :10.77.0.2/24 and fd77::2/64, bob
//! ```

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket},
    time::{Duration, Instant},
};

use warren_lab::{Cable, Host, Launch, World, confinement, node::Node};

use crate::{PATIENCE, Result, connects, started, warren, world};

/// How soon two nodes must be connected, counted from when the later one listens.
const SOON: Duration = Duration::from_secs(2);

#[test]
#[ignore = "needs root and iproute2"]
fn two_nodes_that_know_nothing_meet() -> Result {
    let (world, [one, two]) = &switch()?;
    connect(world, one, 1)?;
    connect(world, two, 2)?;
    let mut ada = start(world, one, "ada")?;
    listens(&mut ada, v4(1))?;
    let mut bob = start(world, two, "bob")?;
    let listening = listens(&mut bob, v4(2))?;
    meet("both there", listening, &mut ada, &mut bob)
}

/// Each has other ports after its restart, and first dials the other one at those that it remembers.
#[test]
#[ignore = "needs root and iproute2"]
fn nodes_that_know_each_other_meet_as_soon() -> Result {
    let (world, [one, two]) = &switch()?;
    connect(world, one, 1)?;
    connect(world, two, 2)?;
    for run in ["both are new", "both have an address book"] {
        let mut ada = start(world, one, "ada")?;
        listens(&mut ada, v4(1))?;
        let mut bob = start(world, two, "bob")?;
        let listening = listens(&mut bob, v4(2))?;
        meet(run, listening, &mut ada, &mut bob)?;
        ada.stop()?;
        bob.stop()?;
    }
    Ok(())
}

#[test]
#[ignore = "needs root and iproute2"]
fn nodes_meet_when_an_interface_comes_up() -> Result {
    let (world, [one, two]) = &switch()?;
    connect(world, one, 1)?;
    let mut ada = start(world, one, "ada")?;
    let mut bob = start(world, two, "bob")?;
    listens(&mut bob, Ipv4Addr::LOCALHOST.into())?;
    connect(world, two, 2)?;
    let listening = listens(&mut bob, v4(2))?;
    meet("an interface comes up", listening, &mut ada, &mut bob)
}

#[test]
#[ignore = "needs root and iproute2"]
fn nodes_of_one_machine_meet_and_say_goodbye() -> Result {
    let (world, [one, _]) = &switch()?;
    connect(world, one, 1)?;
    let mut ada = start(world, one, "ada")?;
    listens(&mut ada, v4(1))?;
    let mut bob = start(world, one, "bob")?;
    let listening = listens(&mut bob, v4(1))?;
    meet("on one machine", listening, &mut ada, &mut bob)?;
    let goodbye = format!("{} has left the local network", bob.peer()?);
    bob.stop()?;
    Ok(ada.logs(&goodbye, PATIENCE)?)
}

#[test]
#[ignore = "needs root and iproute2"]
fn nodes_meet_without_ipv4() -> Result {
    let (world, [one, two]) = &switch()?;
    plug(world, one, &[v6(1)])?;
    plug(world, two, &[v6(2)])?;
    let mut ada = start(world, one, "ada")?;
    listens(&mut ada, v6(1))?;
    let mut bob = start(world, two, "bob")?;
    let listening = listens(&mut bob, v6(2))?;
    meet("without IPv4", listening, &mut ada, &mut bob)
}

/// The address is there all the time, so no address tells of it.
#[test]
#[ignore = "needs root and iproute2"]
fn nodes_meet_when_a_cable_is_plugged_in() -> Result {
    let (world, [one, two]) = &switch()?;
    connect(world, one, 1)?;
    let cable = connect(world, two, 2)?;
    cable.cut()?;
    let mut ada = start(world, one, "ada")?;
    let mut bob = start(world, two, "bob")?;
    listens(&mut ada, v4(1))?;
    listens(&mut bob, v4(2))?;
    let plugged_in = Instant::now();
    cable.mend()?;
    bob.logs("is connected", PATIENCE)?;
    meet("a cable is plugged in", plugged_in, &mut ada, &mut bob)
}

/// As on a router, whose other interface leads to its provider.
#[test]
#[ignore = "needs root and iproute2"]
fn only_the_named_interface_is_used() -> Result {
    let (world, [one, two]) = &switch()?;
    connect(world, one, 1)?;
    world.lab.bridge("provider")?;
    world.lab.plug(two, "wan", "provider", &[([10, 78, 0, 2].into(), 24)])?;
    let mut ada = start(world, one, "ada")?;
    let router = warren().launch("bob", &["run", "--room", "x", "--mdns-interface", "eth0"]).with_mdns();
    let mut bob = started(world.place(two, router))?;
    listens(&mut bob, [10, 78, 0, 2].into())?;
    connect(world, two, 2)?;
    connects(&mut bob, &mut ada)?;
    world.lab.shell(two, "ip maddr show dev eth0 | grep -qF 224.0.0.251")?;
    world.lab.shell(two, "! ip maddr show dev wan | grep -qF 224.0.0.251")?;
    Ok(())
}

/// A host of containers has more networks than mDNS has sockets. The home's comes last here, and leads to a gateway.
#[test]
#[ignore = "needs root and iproute2"]
fn the_home_comes_before_the_networks_of_containers() -> Result {
    let (world, [one, two]) = &switch()?;
    connect(world, one, 1)?;
    let mut ada = start(world, one, "ada")?;
    listens(&mut ada, v4(1))?;
    let bridges = "for n in $(seq 80); do
            ip link add br$n type bridge; ip link set br$n up; ip addr add 10.80.$n.1/24 dev br$n; done";
    world.lab.shell(two, bridges)?;
    connect(world, two, 2)?;
    world.lab.ip(two, &["route add default via 10.77.0.1"])?;
    let mut bob = start(world, two, "bob")?;
    let listening = listens(&mut bob, v4(2))?;
    meet("beside many bridges", listening, &mut ada, &mut bob)?;
    Ok(bob.logs("WARN  warren_net::discovery::mdns] this machine has more than", PATIENCE)?)
}

#[test]
#[ignore = "needs root and iproute2"]
fn a_port_that_is_taken_is_waited_for() -> Result {
    let (world, [one, two]) = &switch()?;
    connect(world, one, 1)?;
    let mut ada = start(world, one, "ada")?;
    let socket = two.on(|| Ok(UdpSocket::bind(("0.0.0.0", 5353))?))?;
    plug(world, two, &[v4(8)])?;
    let mut eve = start(world, two, "eve")?;
    eve.logs("no mDNS on interface", PATIENCE)?;
    drop(socket);
    // Whatever happens to an interface is a reason to try again.
    world.lab.ip(two, &["addr add 10.77.0.9/24 dev eth0"])?;
    let listening = listens(&mut eve, v4(9))?;
    meet("a port becomes free", listening, &mut ada, &mut eve)
}

/// As in a container or on a phone with strict rules.
#[test]
#[ignore = "needs root and iproute2"]
fn nodes_meet_where_netlink_is_forbidden() -> Result {
    let (world, [one, two]) = &switch()?;
    connect(world, one, 1)?;
    connect(world, two, 2)?;
    let mut ada = start(world, one, "ada")?;
    listens(&mut ada, v4(1))?;
    let confined = launch("bob").log_filter("warren=debug").change(confinement::forbid_netlink);
    let mut bob = two.on(|| confined.start())?;
    let listening = listens(&mut bob, v4(2))?.max(listens(&mut bob, v6(2))?);
    meet("without netlink", listening, &mut ada, &mut bob)?;
    let log = bob.log()?;
    let warnings: Vec<&str> = log.lines().filter(|line| line.contains("WARN")).collect();
    assert!(warnings.len() == 1 && warnings[0].contains("no netlink socket"), "{warnings:?}");
    Ok(())
}

/// Nodes without a common room close their connection after a while, and do not dial each other again soon.
#[test]
#[cfg(feature = "pairing")]
#[ignore = "needs root and iproute2"]
fn nodes_pair_that_are_not_connected() -> Result {
    let (world, [one, two]) = &switch()?;
    connect(world, one, 1)?;
    connect(world, two, 2)?;
    let (mut ada, mut bob) = (start(world, one, "ada")?, start(world, two, "bob")?);
    connects(&mut bob, &mut ada)?;
    bob.line(r#"{"cmd":"leave","room":"x"}"#)?;
    ada.line(r#"{"cmd":"pair"}"#)?;
    let made = ada.wait("a code", PATIENCE, |event| event.str("cmd") == "pair")?;
    // Both have dialled, and a connection that is still under way outlasts the command.
    let disconnect = format!(r#"{{"cmd":"disconnect","peerId":"{}"}}"#, ada.peer()?);
    let is_apart = (0..PATIENCE.as_secs()).any(|_| {
        let second = Duration::from_secs(1);
        bob.line(&disconnect).is_ok()
            && bob.wait("the end", second, |event| event.is("peer_disconnected")).is_ok()
    });
    assert!(is_apart);
    bob.line(&format!(r#"{{"cmd":"pair","code":"{}"}}"#, made.str("code")))?;
    assert_eq!(bob.wait_for("paired")?.str("peerId"), ada.peer()?);
    assert_eq!(ada.wait_for("paired")?.str("peerId"), bob.peer()?);
    Ok(())
}

/// Both are connected soon.
fn meet(what: &str, from: Instant, ada: &mut Node, bob: &mut Node) -> Result {
    let times = [connects(bob, ada)?, connects(ada, bob)?];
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

/// A switch, and two machines that are not connected to it yet.
fn switch() -> Result<(World, [Host; 2])> {
    let world = world()?;
    world.lab.bridge("switch")?;
    let hosts = [world.lab.host("one")?, world.lab.host("two")?];
    Ok((world, hosts))
}

/// Plugs a machine in, as number `n` of the network.
fn connect(world: &World, host: &Host, n: u8) -> Result<Cable> {
    plug(world, host, &[v4(n), v6(n.into())])
}

fn plug(world: &World, host: &Host, addrs: &[IpAddr]) -> Result<Cable> {
    let addrs: Vec<_> = addrs.iter().map(|ip| (*ip, if ip.is_ipv4() { 24 } else { 64 })).collect();
    Ok(world.lab.plug(host, "eth0", "switch", &addrs)?)
}

/// A node without arguments, but for its room.
fn launch(name: &str) -> Launch {
    warren().launch(name, &["run", "--room", "x"]).with_mdns().with_portmap()
}

fn start(world: &World, host: &Host, name: &str) -> Result<Node> {
    started(world.place(host, launch(name)))
}

/// When a node said that it listens at this address.
fn listens(node: &mut Node, ip: IpAddr) -> Result<Instant> {
    let start = format!("/{}/{ip}/tcp/", if ip.is_ipv4() { "ip4" } else { "ip6" });
    Ok(node.listens(&start, PATIENCE, |addr| addr.starts_with(&start))?.at)
}
