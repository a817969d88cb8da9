//! A node follows its machine: addresses, interfaces and ports come and go, and several machines have the same address on
//! a bridge for containers. Each test has two machines with a cable between them:
//!
//! ```text
//!   home ── eth0 ══════ eth0 ── visitor, 10.9.0.9/24 and fd09::9/64
//! ```

use std::net::{TcpListener, UdpSocket};

use warren_lab::{Host, World, node::Node};

use crate::{PATIENCE, Result, connects, started, warren, world};

const TCP: &str = "/ip4/10.9.0.1/tcp/4001";

#[test]
#[ignore = "needs root and iproute2"]
fn an_address_that_comes_after_the_start_is_listened_on() -> Result {
    let (world, [home, visitor]) = &two_machines()?;
    let six = "/ip6/fd09::1/tcp/4001";
    let mut listen = vec!["--listen", TCP, "--listen", six];
    if cfg!(feature = "quic") {
        listen.extend(["--listen", "/ip4/10.9.0.1/udp/4001/quic-v1"]);
    }
    let mut node = start(home, "node", &listen)?;
    node.logs(&format!("WARN  warren_engine::node::listening] not listening on {TCP} yet"), PATIENCE)?;
    world.lab.ip(home, &["addr add 10.9.0.1/24 dev eth0", "addr add fd09::1/64 dev eth0"])?;
    for addr in listen.iter().filter(|word| **word != "--listen") {
        let mut dialler = start(visitor, "dialler", &["--bootstrap", addr])?;
        connects(&mut dialler, &mut node)?;
    }
    Ok(())
}

#[test]
#[ignore = "needs root and iproute2"]
fn an_address_that_is_lost_is_no_longer_announced_until_it_is_back() -> Result {
    let (world, [home, visitor]) = &two_machines()?;
    world.lab.ip(home, &["addr add 10.9.0.1/24 dev eth0"])?;
    let mut node = start(home, "node", &["--listen", TCP])?;
    for _ in 0..2 {
        says(&mut node, "listening", TCP)?;
        world.lab.ip(home, &["addr del 10.9.0.1/24 dev eth0"])?;
        says(&mut node, "listening_stopped", TCP)?;
        assert_eq!(node.ask("whoami")?["listening"].to_string(), "[]", "nobody can reach it there");
        world.lab.ip(home, &["addr add 10.9.0.1/24 dev eth0"])?;
    }
    let mut dialler = start(visitor, "dialler", &["--bootstrap", TCP])?;
    connects(&mut dialler, &mut node).map(drop)
}

/// A link-local address is bound to the number of the interface, which a new one of the same name does not have.
#[test]
#[ignore = "needs root and iproute2"]
fn a_link_local_address_is_named_with_its_interface_even_if_that_is_replaced() -> Result {
    let (world, [home, visitor]) = &two_machines()?;
    let zone = |port: &str| format!("/ip6zone/eth1/ip6/fe80::9:1/{port}");
    let (listen, dial) = (zone("tcp/4001"), zone("tcp/4001").replace("eth1", "eth0"));
    let mut node = start(home, "node", &["--listen", &listen])?;
    for _ in 0..2 {
        let bridge = ["link add eth1 type bridge", "link set eth0 master eth1", "link set eth1 up"];
        world.lab.ip(home, &bridge)?;
        world.lab.ip(home, &["addr add fe80::9:1/64 dev eth1 nodad"])?;
        says(&mut node, "listening", &listen)?;
        let mut dialler = start(visitor, "dialler", &["--bootstrap", &dial])?;
        connects(&mut dialler, &mut node)?;
        world.lab.ip(home, &["link del eth1"])?;
        says(&mut node, "listening_stopped", &listen)?;
    }
    Ok(())
}

#[test]
#[ignore = "needs root and iproute2"]
fn a_port_in_use_is_listened_on_when_it_is_free() -> Result {
    let (world, [home, _]) = &two_machines()?;
    world.lab.ip(home, &["addr add 10.9.0.1/24 dev eth0"])?;
    let taken = home.on(|| Ok(TcpListener::bind("0.0.0.0:4001")?))?;
    // The port of a relay is a default, but one that peers know.
    let mut node = started(world.launch(home, "relay", &["relay", "--no-ipv6"]))?;
    node.logs("WARN  warren_engine::node::listening] not listening on /ip4/0.0.0.0/tcp/4001 yet", PATIENCE)?;
    drop(taken);
    says(&mut node, "listening", TCP)
}

#[test]
#[ignore = "needs root and iproute2"]
fn only_preferred_ipv6_addresses_are_announced() -> Result {
    let (world, [home, _]) = &two_machines()?;
    world.lab.ip(
        home,
        &[
            "addr add fd09::1/64 dev eth0 nodad",
            "addr add fd09::2/64 dev eth0 nodad preferred_lft 0",
            "addr add fd09::3/64 dev eth0 nodad",
        ],
    )?;
    let mut node = start(home, "node", &["--listen", "/ip6/::/tcp/4001"])?;
    says(&mut node, "listening", "/ip6/fd09::1/tcp/4001")?;
    says(&mut node, "listening", "/ip6/fd09::3/tcp/4001")?;
    world.lab.ip(home, &["addr change fd09::3/64 dev eth0 preferred_lft 0"])?;
    says(&mut node, "listening_stopped", "/ip6/fd09::3/tcp/4001")?;
    let listening = node.ask("whoami")?["listening"].to_string();
    assert!(!listening.contains("fd09::2/"), "{listening}");
    // The operator may exclude an address from outbound connections, and serve there.
    let named = "/ip6/fd09::2/tcp/4002";
    says(&mut start(home, "server", &["--listen", named])?, "listening", named)
}

/// A NAT or a client drops a response from another address than the one that it has asked.
#[cfg(feature = "stun")]
#[test]
#[ignore = "needs root and iproute2"]
fn a_stun_response_comes_from_the_address_that_was_asked() -> Result {
    let (world, [home, visitor]) = &two_machines()?;
    let addrs = [1, 2].map(|n| format!("addr add 10.9.0.{n}/24 dev eth0"));
    world.lab.ip(home, &[&addrs[0], &addrs[1], "addr add fd09::1/64 dev eth0 nodad"])?;
    world.lab.ip(home, &["addr add fd09::2/64 dev eth0 nodad"])?;
    let mut relay = started(world.launch(home, "relay", &["relay"]))?;
    says(&mut relay, "listening", "/ip4/10.9.0.2/udp/4001/quic-v1")?;
    says(&mut relay, "listening", "/ip6/fd09::2/udp/4001/quic-v1")?;
    let clients = visitor.on(|| Ok([UdpSocket::bind("0.0.0.0:0")?, UdpSocket::bind("[::]:0")?]))?;
    // The second port is for clients that examine their NAT.
    for server in ["10.9.0.1:4001", "10.9.0.2:4001", "10.9.0.2:4002", "[fd09::1]:4001", "[fd09::2]:4001"] {
        let client = &clients[usize::from(server.starts_with('['))];
        client.set_read_timeout(Some(PATIENCE))?;
        client.send_to(b"\x00\x01\x00\x00\x21\x12\xa4\x42transaction!", server)?;
        assert_eq!(client.recv_from(&mut [0; 500])?.1, server.parse()?);
    }
    Ok(())
}

/// Docker gives 172.17.0.1 to the bridge of every machine, and the ports may be equal, too.
#[test]
#[ignore = "needs root and iproute2"]
fn a_node_does_not_dial_itself_at_the_address_of_another_bridge() -> Result {
    let (world, [home, visitor]) = &two_machines()?;
    world.lab.ip(home, &["addr add 10.9.0.1/24 dev eth0"])?;
    for host in [home, visitor] {
        let bridge = ["link add docker0 type bridge", "link set docker0 up"];
        world.lab.ip(host, &bridge)?;
        world.lab.ip(host, &["addr add 172.17.0.1/16 dev docker0"])?;
    }
    // The two learn of each other from a third node, and dial what the other one reports.
    let mut third = start(home, "third", &["--listen", "/ip4/10.9.0.1/tcp/4009"])?;
    let options = ["--listen", "/ip4/0.0.0.0/tcp/4001", "--bootstrap", "/ip4/10.9.0.1/tcp/4009"];
    let mut first = start(home, "first", &options)?;
    connects(&mut first, &mut third)?;
    let mut second = start(visitor, "second", &options)?;
    connects(&mut second, &mut first)?;
    connects(&mut first, &mut second)?;
    for node in [&first, &second] {
        let log = node.log()?;
        let dials = log.lines().filter(|line| line.contains("172.17.0.1") && line.contains("dialling"));
        assert_eq!(dials.collect::<Vec<_>>(), Vec::<&str>::new());
    }
    Ok(())
}

#[cfg(feature = "kad")]
#[test]
#[ignore = "needs root and iproute2"]
fn the_address_of_a_bridge_is_not_announced_in_the_dht() -> Result {
    let (world, [home, visitor]) = &two_machines()?;
    world.lab.ip(home, &["addr add 10.9.0.1/24 dev eth0"])?;
    for (host, number) in [(home, 1), (visitor, 2)] {
        world.lab.ip(host, &["link add docker0 type bridge", "link set docker0 up"])?;
        world.lab.ip(host, &[&format!("addr add 172.17.0.{number}/16 dev docker0")])?;
    }
    world.lab.ip(home, &["route add default via 10.9.0.9"])?;
    // The server is in another room, so only the DHT leads the second node to the first.
    let server_addr = "/ip4/10.9.0.1/tcp/4009";
    let _server =
        started(warren().launch("server", &["run", "--room", "y", "--listen", server_addr]).on(home))?;
    let options = ["--listen", "/ip4/0.0.0.0/tcp/4001", "--bootstrap", server_addr];
    let mut first = start(home, "first", &options)?;
    let mut second = start(visitor, "second", &options)?;
    connects(&mut second, &mut first)?;
    assert!(!second.log()?.contains("172.17.0.1"));
    Ok(())
}

/// The first one has no address yet.
fn two_machines() -> Result<(World, [Host; 2])> {
    let world = world()?;
    let [home, visitor] = [world.lab.host("home")?, world.lab.host("visitor")?];
    let addrs = [([10, 9, 0, 9].into(), 24), ("fd09::9".parse()?, 64)];
    world.lab.wire([(&home, "eth0", &[]), (&visitor, "eth0", &addrs)])?;
    Ok((world, [home, visitor]))
}

fn start(host: &Host, name: &str, options: &[&str]) -> Result<Node> {
    started(warren().launch(name, &["run", "--room", "x"]).args(options).on(host))
}

/// Waits for an event about an address of this node.
fn says(node: &mut Node, event: &str, addr: &str) -> Result {
    let whole = format!("{addr}/p2p/{}", node.peer()?);
    node.wait(&format!("{event} {addr}"), PATIENCE, |said| said.is(event) && said.str("addr") == whole)?;
    Ok(())
}
