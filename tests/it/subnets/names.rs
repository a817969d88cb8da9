//! The names by which people call the devices of a home, and the router itself.

use std::{
    fs,
    net::{Ipv4Addr, Ipv6Addr, TcpListener},
    thread,
};

use super::{
    CONNECTION_REFUSED, HOST_UNREACHABLE, NOT_ALLOWED,
    network::{Home, on, serve},
    read_address, receive,
};
use crate::net::until;

impl Home {
    fn set_hosts(&self, text: &str) {
        self.router.node.dir.file("etc/hosts", text, 0o600);
    }

    #[track_caller]
    fn assert_forward_reaches(&self, target: &str, ip: &str) {
        let (_forward, addr) = self.forward(target);
        assert_eq!(read_address(&self.connect(&addr)), ip, "{target}");
    }
}

/// Answers the queries of multicast DNS for `label.local`, on the host that has the address `own`.
fn announce(host: &warren_lab::Host, own: [u8; 4], label: &str, addresses: &[&str], answers_at_once: usize) {
    let group = Ipv4Addr::new(224, 0, 0, 251);
    let socket = on(host, || socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::DGRAM, None))
        .expect("a socket");
    socket.set_reuse_address(true).expect("an option");
    socket.bind(&std::net::SocketAddr::from(([0; 4], 5353)).into()).expect("binds");
    let socket = std::net::UdpSocket::from(socket);
    socket.join_multicast_v4(&group, &own.into()).expect("joins");
    socket2::SockRef::from(&socket).set_multicast_if_v4(&own.into()).expect("an interface");
    let name = [&[label.len() as u8], label.as_bytes(), b"\x05local\0"].concat();
    let mut answers = Vec::new();
    for address in addresses {
        let (kind, data) = match address.parse::<Ipv4Addr>() {
            Ok(ip) => (1, ip.octets().to_vec()),
            Err(_) => (28, address.parse::<Ipv6Addr>().expect("an address").octets().to_vec()),
        };
        // The class is IN with the bit that flushes caches, and the lifetime is 120 s.
        let record = [0, kind, 0x80, 1, 0, 0, 0, 120, 0, data.len() as u8];
        answers.push([&[0, 0, 0x84, 0, 0, 0, 0, 1, 0, 0, 0, 0], &name[..], &record, &data].concat());
    }
    thread::spawn(move || {
        loop {
            let (query, _) = receive(&socket);
            if query[2] & 0x80 == 0 && query[12..].starts_with(&name) {
                for answer in answers.drain(..answers_at_once.min(answers.len())) {
                    socket.send_to(&answer, (group, 5353)).expect("sends");
                }
            }
        }
    });
}

#[test]
#[ignore = "needs root and iproute2"]
fn multicast_dns_is_asked_only_in_the_permitted_networks() {
    let home = Home::start(&["192.168.1.0/24", "fd00:1::/64"]);
    announce(&home.devices, [192, 168, 1, 20], "printer", &["192.168.1.21", "fe80::20", "fd00:1::20"], 3);
    announce(&home.devices, [192, 168, 1, 20], "lamp", &["fd00:9::20", "192.168.1.20"], 1);
    announce(&home.guest, [192, 168, 9, 20], "camera", &["192.168.1.30"], 1);
    let _proxy = home.proxy();
    home.assert_reaches("Printer.local:80", "fd00:1::20");
    home.assert_reaches("lamp.local:80", "192.168.1.20");
    home.assert_replies(HOST_UNREACHABLE, &["camera.local:80"]);
}

#[test]
#[ignore = "needs root and iproute2"]
fn a_proxy_reaches_only_the_domains_of_the_home_and_a_forward_any_name() {
    let home = Home::start_with(&["192.168.1.0/24"], "lan-domain Home.example.net\n");
    let dir = &home.router.node.dir;
    dir.file("etc/resolv.conf", "nameserver 127.0.0.1\nsearch . Fritz.Box.\n", 0o600);
    let long = format!("{0}.{0}.{0}.home.example.net", "n".repeat(63));
    let own = ["fritz.box", "nas.fritz.box", "nas.home.example.net", &long];
    let foreign = ["myfritz.box", "fritz.box.example.net", "example.net", "nas.myhome.example.net"];
    home.set_hosts(&format!(
        "192.168.1.20 {} {}\n192.168.9.20 guest.example\n",
        own.join(" "),
        foreign.join(" ")
    ));
    let _proxy = home.proxy();
    for name in own {
        home.assert_reaches(&format!("{name}:80"), "192.168.1.20");
    }
    for name in foreign.into_iter().chain(["rebind.example"]) {
        home.assert_replies(NOT_ALLOWED, &[&format!("{name}:80")]);
        home.assert_forward_reaches(&format!("{name}:80"), "192.168.1.20");
    }
    home.assert_forward_is_refused("guest.example:80");
    home.router
        .node
        .program
        .until_logged("was refused myfritz.box:80: the name is in no domain of this home");

    dir.file("conf", "lan-domain example.net\n", 0o600);
    assert_eq!(home.router.run("reload").code, Some(0));
    until("the new domain", || {
        (home.ask(&super::request("example.net:80")).0 == super::SUCCEEDED).then_some(())
    });
}

#[test]
#[ignore = "needs root and iproute2"]
fn the_plain_port_serves_the_own_names_and_addresses_through_loopback() {
    let home = Home::start(&["192.168.1.0/24", "80", "192.168.1.1:81", "82"]);
    serve(&home.router.host, 80);
    serve(&home.router.host, 81);
    let _only_on_lan = on(&home.router.host, || TcpListener::bind("192.168.1.1:82")).expect("binds");
    let _proxy = home.proxy();
    let host_name = fs::read_to_string("/proc/sys/kernel/hostname").expect("a name");
    let host_name = host_name.trim().split('.').next().expect("a label");
    for host in ["pi", "router.lan", "router6.lan", "192.168.1.1", "[fd00:1::1]", "203.0.113.1", host_name] {
        home.assert_reaches(&format!("{host}:80"), "127.0.0.1");
    }
    home.assert_reaches("router.lan:81", "192.168.1.1");
    home.assert_reaches("pi:81", "192.168.1.1");
    home.assert_replies(NOT_ALLOWED, &["localhost:81", "127.0.0.1:81", "192.168.1.2:81", "pi:83"]);
    home.assert_replies(NOT_ALLOWED, &["blocked.lan:80", "0.0.0.0:80", "127.0.1.1:80", "192.168.9.20:80"]);
    home.assert_replies(CONNECTION_REFUSED, &["192.168.1.1:82", "router.lan:82"]);
    let refused = home.laptop.run("forward --stdio router:pi:83");
    assert!(refused.stderr.contains(&format!("warren allow {} 83'", home.laptop.node.peer)), "{refused:?}");
}

#[test]
#[ignore = "needs root and iproute2"]
fn with_only_a_plain_port_a_browser_uses_the_proxy_for_the_own_private_addresses_and_the_domains() {
    let home = Home::start_with(&["80"], "lan-domain lan.example.net\n");
    let _proxy = home.proxy();
    let file = until("the addresses", || {
        let file = home.proxy_auto_configuration();
        file.contains("192.168.1.1/32").then_some(file)
    });
    assert!(file.contains("fd00:1::1/128") && file.contains(" lan.example.net"), "{file}");
    assert!(!file.contains("203.0.113.") && !file.contains("fe80:") && !file.contains("/24"), "{file}");
}

#[test]
#[ignore = "needs root and iproute2"]
fn each_permitted_address_of_a_name_is_tried() {
    let home = Home::start(&["192.168.1.0/24", "fd00:1::/64"]);
    // Packets to this address leave the router, and get no answer at all.
    home.change_router(&["neigh add 192.168.1.21 lladdr 02:00:00:00:00:21 dev lan"]);
    home.set_hosts(
        "192.168.1.21 moved.lan six.lan\n192.168.9.20 moved.lan\n192.168.1.22 moved.lan\n192.168.1.20 moved.lan \
         both.lan\nfd00:1::20 six.lan both.lan\n",
    );
    let only_ipv6 = on(&home.devices, || TcpListener::bind("[fd00:1::20]:90")).expect("binds");
    let _proxy = home.proxy();
    home.assert_reaches("moved.lan:80", "192.168.1.20");
    home.assert_reaches("six.lan:80", "fd00:1::20");
    assert_eq!(home.ask(&super::request("both.lan:90")).0, super::SUCCEEDED);
    drop(only_ipv6);
    home.assert_replies(CONNECTION_REFUSED, &["both.lan:90"]);
    home.router.node.program.until_logged("connected to moved.lan:80 at 192.168.1.20:80");
}
