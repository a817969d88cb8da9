//! The program behind gateways whose grants cannot be believed, and behind firewalls for IPv6. The gateway is miniupnpd, and
//! the judge is a TCP connection from outside.
//!
//! These need root and take minutes: `cargo test --test nat gateways:: -- --ignored`. `WARREN` names another program.

use std::{
    env,
    io::{self, Read, Write},
    net::{TcpListener, TcpStream},
    path::PathBuf,
    process::Command,
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

use warren_lab::{Launch, node::Node, program::Program};

use crate::{
    alone::ip,
    home::{Home, at_home},
};

macro_rules! cells {
    ($($test:ident => $run:expr;)*) => {$(
        #[test]
        #[ignore = "slow, and needs root"]
        fn $test() {
            at_home($run);
        }
    )*};
}

cells! {
    pcp_opens_a_pinhole => |home| opens_a_pinhole(home, true);
    upnp_opens_a_pinhole => |home| opens_a_pinhole(home, false);
    pcp_opens_the_pinhole_again_after_a_restart => |home| follows_a_restart(home, true, V6);
    upnp_opens_the_pinhole_again_after_a_restart => |home| follows_a_restart(home, false, V6);
    upnp_is_found_at_another_port_after_a_restart => |home| follows_a_restart(home, false, V4);
    a_node_without_ipv6_opens_no_pinhole => opens_no_pinhole;
    a_mapping_outlasts_ignored_renewals => outlasts_ignored_renewals;
    pcp_restores_a_swept_mapping => |home| restores(home, true);
    upnp_restores_a_swept_mapping => |home| restores(home, false);
    a_gateway_responds_from_another_address => has_two_addresses_inside;
    a_gateway_sends_from_another_address_than_it_maps => has_two_addresses_outside;
}

const V4: &str = "11.0.0.1:4001";
const V6: &str = "[2001:db8:1::2]:4001";
const PATIENCE: Duration = Duration::from_secs(40);

fn program() -> PathBuf {
    env::var_os("WARREN").map_or(env!("CARGO_BIN_EXE_warren").into(), PathBuf::from)
}

fn launch(arguments: &str) -> Launch {
    let words: Vec<&str> = arguments.split_whitespace().collect();
    Program::warren(program()).launch(arguments, &words).arg("--no-discovery")
}

fn inside(more: &str) -> Node {
    let launch = launch(&format!("run -l /ip4/0.0.0.0/tcp/4001 -l /ip6/::/tcp/4001 {more}"));
    launch.with_portmap().start().expect("a node")
}

fn outside(home: &Home, arguments: &str) -> Node {
    launch(arguments).on(&home.outside).start().expect("a node")
}

fn is_open(home: &Home, addr: &str) -> bool {
    let addr = addr.parse().expect("an address");
    home.outside.on(|| Ok(TcpStream::connect_timeout(&addr, Duration::from_millis(300))?)).is_ok()
}

fn wait_until(what: &str, mut is_true: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !is_true() {
        assert!(begun.elapsed() < PATIENCE, "not {what}");
        thread::sleep(Duration::from_millis(100));
    }
    println!("{what} after {:.1?}", begun.elapsed());
}

fn assert_report(arguments: &[&str], expected: &str) {
    let output = Command::new(program()).arg("nat").args(arguments).output().expect("a report");
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(report.contains(expected), "{report}");
}

/// The router of IPv6 is known by its link-local address, as from a router advertisement.
fn route_by_link_local(home: &Home) {
    let lines = ["addr flush dev home scope link", "addr add fe80::1/64 dev home nodad"];
    home.lab.ip(&home.gateway, &lines).expect("an address");
    ip("-6 route replace default via fe80::1 dev home");
}

fn opens_a_pinhole(home: &mut Home, pcp: bool) {
    route_by_link_local(home);
    home.start_daemon(pcp);
    let mut node = inside("");
    wait_until("open", || is_open(home, V6));
    wait_until("published", || {
        node.ask("whoami").expect("a reply")["external"].to_string().contains("/ip6/2001:db8:1::2/tcp/4001")
    });
    node.stop().expect("an end");
    wait_until("released", || !home.rules().contains("4001"));
    assert_report(&[], "the router opens pinholes");
    home.kill_daemon();
    assert_report(&[], "the router opens no pinholes");
}

fn opens_no_pinhole(home: &mut Home) {
    home.start_daemon(true);
    let _other_program = TcpListener::bind(V6).expect("a port");
    let _node = launch("run -l /ip4/0.0.0.0/tcp/4001").with_portmap().start().expect("a node");
    wait_until("open", || is_open(home, V4));
    assert!((0..10).all(|_| !is_open(home, V6)), "another program is exposed");
}

fn follows_a_restart(home: &mut Home, pcp: bool, addr: &str) {
    route_by_link_local(home);
    home.start_daemon(pcp);
    let _node = inside("");
    wait_until("open", || is_open(home, addr));
    // A clock that has shown less than two seconds cannot be seen to begin again.
    thread::sleep(Duration::from_secs(4));
    home.kill_daemon();
    assert!(!is_open(home, addr), "forgotten");
    home.http_port += 1;
    home.start_daemon(pcp);
    wait_until("open again", || is_open(home, addr));
}

fn outlasts_ignored_renewals(home: &mut Home) {
    home.start_daemon(false);
    let listener = home.gateway.on(|| Ok(TcpListener::bind("192.168.1.1:5001")?)).expect("a port");
    let detour = "table ip detour { chain requests {
            type nat hook prerouting priority -110
            tcp dport 5000 redirect to 5001
            tcp dport 5002 redirect to 5000
        }; }";
    home.lab.nft(&home.gateway, detour).expect("a detour");
    let (sender, ignored) = mpsc::channel();
    thread::spawn(move || ignore_renewals(&listener, &sender));
    let node = inside("");
    wait_until("open", || is_open(home, V4));
    let mut was_open = true;
    for _ in 0..30 {
        thread::sleep(Duration::from_secs(1));
        // One attempt may fall between a deletion and the new mapping.
        let is_open = is_open(home, V4);
        assert!(is_open || was_open, "the mapping has ended");
        was_open = is_open;
    }
    assert!(ignored.try_iter().count() >= 3);
    node.stop().expect("an end");
    assert_report(&[], "ends mappings early");
}

/// Passes requests on to miniupnpd, but cuts leases to 12 s, and only pretends to add a mapping that was not deleted.
fn ignore_renewals(listener: &TcpListener, ignored: &mpsc::Sender<()>) {
    let mut exists = false;
    for mut client in listener.incoming().flatten() {
        let mut buffer = [0; 4096];
        let len = client.read(&mut buffer).expect("a request in one segment");
        let request = String::from_utf8_lossy(&buffer[..len]).replace(">3600<", ">0012<");
        exists &= !request.contains("#Delete");
        if request.contains("#Add") && std::mem::replace(&mut exists, true) {
            client.write_all(b"HTTP/1.1 200 OK\r\n\r\n<r></r>").expect("a client");
            ignored.send(()).expect("a test");
            continue;
        }
        let mut daemon = TcpStream::connect("192.168.1.1:5002").expect("miniupnpd");
        daemon.write_all(request.as_bytes()).expect("miniupnpd");
        // The client may have read enough already.
        let _ = io::copy(&mut daemon, &mut client);
    }
}

/// Deletes the node's mapping behind its back.
fn sweep(home: &Home) {
    let body = "<d><NewRemoteHost></NewRemoteHost><NewExternalPort>4001</NewExternalPort><NewProtocol>TCP</NewProtocol></d>";
    let action = "urn:schemas-upnp-org:service:WANIPConnection:1#DeletePortMapping";
    let head = format!("POST /ctl/IPConn HTTP/1.1\r\nHost: 192.168.1.1:5000\r\nSOAPAction: \"{action}\"");
    let request = format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    // The job that made the mapping reads it back first.
    thread::sleep(Duration::from_secs(2));
    let mut daemon = TcpStream::connect("192.168.1.1:5000").expect("miniupnpd");
    daemon.write_all(request.as_bytes()).expect("miniupnpd");
    let response = io::read_to_string(daemon).expect("a response");
    assert!(!is_open(home, V4), "{response}");
}

fn restores(home: &mut Home, pcp: bool) {
    ip("-6 route del default");
    home.start_daemon(pcp);
    let mut relay = outside(home, "relay -l /ip4/11.0.0.2/tcp/4001");
    let mut node = inside(&format!("--relay {}", relay.listening().expect("an address")));
    let circuit = node.reservation(PATIENCE).expect("a reservation");
    wait_until("open", || is_open(home, V4));
    sweep(home);
    let peer = outside(home, &format!("run -b {circuit}"));
    wait_until("open after a relayed peer", || is_open(home, V4));
    // Only UPnP tells that a mapping was missing.
    if !pcp {
        drop((peer, relay));
        for _ in 0..2 {
            sweep(home);
            wait_until("open without any peer", || is_open(home, V4));
        }
    }
}

fn has_two_addresses_inside(home: &mut Home) {
    home.lab.ip(&home.gateway, &["addr add 192.168.1.254/24 dev home"]).expect("an address");
    ip("route replace default via 192.168.1.254");
    home.start_daemon(true);
    let _node = inside("");
    wait_until("open", || is_open(home, V4));
    assert_report(&[], "UPnP works");
}

fn has_two_addresses_outside(home: &mut Home) {
    home.lab.ip(&home.gateway, &["addr add 11.0.0.9/24 dev wan"]).expect("an address");
    let rule = "insert rule inet filter postrouting oifname wan snat ip to 11.0.0.9";
    home.lab.nft(&home.gateway, rule).expect("a rule");
    home.start_daemon(true);
    let mut relay = outside(home, "relay -l /ip4/11.0.0.2/udp/4001/quic-v1");
    let _node = inside("");
    wait_until("open", || is_open(home, V4));
    assert_report(&["--relay", &relay.listening().expect("an address")], "sends from another");
}
