//! Permissions for subnets and hosts, as `warren forward`, its SOCKS proxy and `warren wake` use them.

mod audience;
mod names;
mod network;
mod strangers;

use std::{
    io::{ErrorKind, Read, Write},
    net::{Shutdown, SocketAddr, TcpStream, UdpSocket},
};

use self::network::{Home, SOCKS, on, serve, udp};
use crate::{
    home::is_echoed,
    net::{Json, until},
    reboot,
};

/// SOCKS version 5, with "no authentication" as the only method (RFC 1928, section 3).
const GREETING: [u8; 3] = [5, 1, 0];

// The reply codes of RFC 1928, section 6.
const SUCCEEDED: u8 = 0;
const NOT_ALLOWED: u8 = 2;
const HOST_UNREACHABLE: u8 = 4;
const CONNECTION_REFUSED: u8 = 5;
const COMMAND_NOT_SUPPORTED: u8 = 7;
const ADDRESS_TYPE_NOT_SUPPORTED: u8 = 8;

/// Encodes a CONNECT request for `ADDRESS:PORT` or `NAME:PORT`.
fn request(target: &str) -> Vec<u8> {
    let (host, port) = target.rsplit_once(':').expect("a port");
    let port = port.parse().expect("a number");
    match target.parse() {
        Ok(SocketAddr::V4(addr)) => {
            [&[5, 1, 0, 1], &addr.ip().octets()[..], &addr.port().to_be_bytes()].concat()
        }
        Ok(SocketAddr::V6(addr)) => {
            [&[5, 1, 0, 4], &addr.ip().octets()[..], &addr.port().to_be_bytes()].concat()
        }
        Err(_) => request_by_name(host, port),
    }
}

fn request_by_name(name: &str, port: u16) -> Vec<u8> {
    [&[5, 1, 0, 3, name.len() as u8], name.as_bytes(), &port.to_be_bytes()].concat()
}

fn read<const N: usize>(mut stream: &TcpStream) -> [u8; N] {
    let mut bytes = [0; N];
    stream.read_exact(&mut bytes).expect("an answer");
    bytes
}

/// Reads a SOCKS reply, and returns its code.
fn read_reply(stream: &TcpStream) -> u8 {
    let reply: [u8; 10] = read(stream);
    assert_eq!([reply[0], reply[2], reply[3]], [5, 0, 1], "version 5 and an IPv4 address");
    reply[1]
}

/// Reads the first line of a server, which is the address at which it was reached.
fn read_address(stream: &TcpStream) -> String {
    let bytes = std::iter::repeat_with(|| read::<1>(stream)[0]);
    bytes.take_while(|byte| *byte != b'\n').map(char::from).collect()
}

impl Home {
    /// Sends a request to the proxy, and returns the reply's code.
    fn ask(&self, request: &[u8]) -> (u8, TcpStream) {
        let mut stream = self.connect(SOCKS);
        stream.write_all(&GREETING).expect("writes");
        assert_eq!(read(&stream), [5, 0]);
        stream.write_all(request).expect("writes");
        (read_reply(&stream), stream)
    }

    #[track_caller]
    fn assert_reaches(&self, target: &str, ip: &str) -> TcpStream {
        let (code, stream) = self.ask(&request(target));
        assert_eq!(code, SUCCEEDED, "{target}");
        assert_eq!(read_address(&stream), ip, "{target}");
        assert!(is_echoed(&stream), "{target}");
        stream
    }

    #[track_caller]
    fn assert_replies(&self, code: u8, targets: &[&str]) {
        let replies = targets.iter().map(|target| (target, self.ask(&request(target)).0));
        let wrong = Vec::from_iter(replies.filter(|(_, reply)| *reply != code));
        assert!(wrong.is_empty(), "expected the reply {code}: {wrong:?}");
    }

    #[track_caller]
    fn assert_forward_is_refused(&self, target: &str) {
        let ended = self.laptop.run(&format!("forward --stdio router:{target}"));
        let is_refused = ended.code == Some(1) && ended.stderr.contains("not allowed");
        assert!(is_refused && ended.stdout.is_empty(), "{target}: {ended:?}");
    }

    /// Sends a datagram through a forward to a server on the devices, and back.
    fn assert_udp_reaches(&self, target: &str) {
        let server = udp(&self.devices, target);
        let client = udp(&self.laptop.host, "127.0.0.1:0");
        let (_forward, addr) = self.forward(&format!("{target}/udp"));
        client.send_to(b"query", addr).expect("sends");
        let (query, flow) = receive(&server);
        server.send_to(&query, flow).expect("sends");
        assert_eq!(receive(&client).0, b"query");
    }

    /// Sends a datagram into a forward, and waits until the command reports an error with this text.
    fn assert_udp_fails(&self, target: &str, error: &str) {
        let (forward, addr) = self.forward(&format!("{target}/udp"));
        udp(&self.laptop.host, "127.0.0.1:0").send_to(b"query", addr).expect("sends");
        forward.until_logged(error);
    }

    /// Returns the laptop's expiring permissions, each with the seconds that are left.
    fn expiring(&self) -> Vec<(String, f64)> {
        let listing = Json::parse(self.router.run("allow --json").stdout.trim_end());
        let peers = listing.list("peers");
        let entries = peers.iter().filter(|peer| peer.has("expiring")).flat_map(|peer| peer.list("expiring"));
        entries.map(|entry| (entry.text("right").into(), entry.number("secondsLeft"))).collect()
    }

    fn proxy_auto_configuration(&self) -> String {
        let mut stream = self.connect(SOCKS);
        write!(stream, "GET /proxy.pac HTTP/1.1\r\nHost: {SOCKS}\r\n\r\n").expect("writes");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("a response");
        response
    }
}

fn receive(socket: &UdpSocket) -> (Vec<u8>, SocketAddr) {
    let mut buffer = [0; 1500];
    let (length, from) = socket.recv_from(&mut buffer).expect("a datagram");
    (buffer[..length].to_vec(), from)
}

#[track_caller]
fn assert_closes(mut stream: &TcpStream) {
    let outcome = stream.read(&mut [0]).map_err(|error| error.kind());
    assert!(matches!(outcome, Ok(0) | Err(ErrorKind::ConnectionReset)), "{outcome:?}");
}

#[test]
#[ignore = "needs root and iproute2"]
fn a_subnet_covers_all_ports_of_its_devices_by_address_and_by_local_name() {
    let home = Home::start(&[]);
    home.allow("192.168.1.0/24 fd00:1::/64");
    let proxy = home.proxy();
    home.assert_reaches("192.168.1.20:80", "192.168.1.20");
    home.assert_reaches("192.168.1.30:5000", "192.168.1.30");
    home.assert_reaches("[fd00:1::20]:443", "fd00:1::20");
    home.assert_reaches("six.lan:443", "fd00:1::20");
    // The name server has another address for nas.lan, so the hosts file must come first.
    for suffix in ["", ".lan", ".LAN", ".local", ".home", ".home.arpa", ".internal", ".localdomain"] {
        home.assert_reaches(&format!("nas{suffix}:5000"), "192.168.1.20");
    }
    home.assert_reaches("camera.lan:80", "192.168.1.30");
    // Browsers send an address as a name.
    let (code, stream) = home.ask(&request_by_name("192.168.1.30", 80));
    assert_eq!((code, &*read_address(&stream)), (SUCCEEDED, "192.168.1.30"));

    // These names resolve into the subnet, but are not local.
    let public = ["rebind.example:80", "nas.example:80", "nas.lan.example:80", "nas.plan:80"];
    home.assert_replies(NOT_ALLOWED, &public);
    home.assert_replies(NOT_ALLOWED, &["192.168.9.20:80", "[fd00:9::20]:80", "guest.lan:80"]);
    proxy.until_logged("warren allow");
    proxy.until_logged("192.168.9.20");
    home.assert_replies(HOST_UNREACHABLE, &["nobody.lan:80", "192.168.1.99:80"]);
    home.assert_replies(CONNECTION_REFUSED, &["192.168.1.20:81", "[fd00:1::20]:81", "nas.lan:81"]);

    for (target, ip) in [("nas.lan:5000", "192.168.1.20"), ("[fd00:1::20]:80", "fd00:1::20")] {
        let (_forward, addr) = home.forward(target);
        assert_eq!(read_address(&home.connect(&addr)), ip);
    }
    home.assert_forward_is_refused("guest.lan:80");
    home.assert_forward_is_refused("192.168.9.20:80");
    home.assert_udp_reaches("192.168.1.30:53");
    home.assert_udp_reaches("[fd00:1::20]:53");
}

#[test]
#[ignore = "needs root and iproute2"]
fn hosts_ports_and_ranges_cover_nothing_else_in_the_command_and_in_the_option() {
    let permissions = [
        "192.168.1.0/24:80",
        "192.168.1.20:8000-8100",
        "192.168.1.0/24:5000/udp",
        "[fd00:1::/64]:443",
        "192.168.9.20",
    ];
    for is_option in [true, false] {
        let home = Home::start(if is_option { &permissions } else { &[] });
        if !is_option {
            home.allow(&permissions.join(" "));
        }
        let _proxy = home.proxy();
        home.assert_reaches("192.168.1.30:80", "192.168.1.30");
        home.assert_reaches("192.168.1.20:8000", "192.168.1.20");
        home.assert_reaches("nas.lan:8100", "192.168.1.20");
        home.assert_reaches("[fd00:1::20]:443", "fd00:1::20");
        home.assert_reaches("guest.lan:5000", "192.168.9.20");
        home.assert_replies(NOT_ALLOWED, &["192.168.1.20:7999", "nas.lan:8101", "192.168.1.30:8000"]);
        home.assert_replies(NOT_ALLOWED, &["192.168.1.20:443", "[fd00:1::20]:80", "192.168.9.21:80"]);
        home.assert_replies(NOT_ALLOWED, &["192.168.1.20:5000"]);
        home.assert_udp_reaches("192.168.1.20:5000");
        home.assert_udp_fails("192.168.1.20:80", "not allowed");
    }
}

#[test]
#[ignore = "needs root and iproute2"]
fn a_permission_for_one_port_reaches_nothing_more() {
    let home = Home::start(&["80", "192.168.1.20:5000"]);
    serve(&home.router.host, 80);
    serve(&home.router.host, 81);
    let _proxy = home.proxy();
    home.assert_reaches("192.168.1.20:5000", "192.168.1.20");
    let (_forward, addr) = home.forward("80");
    assert_eq!(read_address(&home.connect(&addr)), "127.0.0.1");
    let others = ["192.168.1.20:80", "192.168.1.30:5000", "192.168.1.1:81", "127.0.0.2:80", "127.0.0.1:81"];
    home.assert_replies(NOT_ALLOWED, &others);
    home.assert_replies(NOT_ALLOWED, &["router.lan:81", "nas.lan:80", "nas.example:5000"]);
    for target in others {
        home.assert_forward_is_refused(target);
    }
    home.assert_udp_fails("192.168.1.20:5000", "not allowed");
    assert_eq!(home.laptop.run("wake router 00:11:22:33:44:55").code, Some(1));
}

#[test]
#[ignore = "needs root and iproute2"]
fn no_subnet_includes_the_router_itself() {
    let home = Home::start(&["0.0.0.0/0", "::/0", "192.168.1.0/24"]);
    serve(&home.router.host, 80);
    let _proxy = home.proxy();
    home.assert_reaches("192.168.9.20:80", "192.168.9.20");
    home.assert_reaches("[fd00:9::20]:80", "fd00:9::20");
    // An address that the router gets while the node runs is its own, too.
    home.change_router(&["addr add 192.168.1.3/24 dev lan"]);

    let ipv4 = "192.168.1.1 192.168.1.2 192.168.1.3 192.168.9.1 203.0.113.1 127.0.0.1 127.8.9.10 0.0.0.0 \
        192.168.1.255 255.255.255.255 224.0.0.1";
    let mut targets = Vec::new();
    for ip in ipv4.split(' ') {
        targets.extend([format!("{ip}:80"), format!("[::ffff:{ip}]:80")]);
    }
    targets.extend(["fd00:1::1", "2001:db8::1", "::1", "::", "ff02::1"].map(|ip| format!("[{ip}]:80")));
    let names = ["localhost", "router.lan", "router6.lan", "mapped.lan", "blocked.lan", "gateway.lan"];
    targets.extend(names.map(|name| format!("{name}:80")));
    home.assert_replies(NOT_ALLOWED, &Vec::from_iter(targets.iter().map(String::as_str)));
    // Some resolvers accept each of these as an address.
    for name in ["192.168.1.1", "::1", "[::1]", "::ffff:7f00:1", "127.1", "2130706433", "0x7f000001", "0"] {
        let (code, _) = home.ask(&request_by_name(name, 80));
        assert!([NOT_ALLOWED, HOST_UNREACHABLE].contains(&code), "{name}: {code}");
    }
    for target in ["80", "127.0.0.1:80", "192.168.1.1:80", "[fd00:1::1]:80", "router.lan:80"] {
        home.assert_forward_is_refused(target);
    }
    for target in ["53", "192.168.1.1:53"] {
        home.assert_udp_fails(target, "not allowed");
    }
    home.assert_udp_fails("224.0.0.1:53", "not forwarded");

    for (useless, advice) in [("192.168.1.1", "192.168.1.1:80"), ("192.168.1.0", "192.168.1.0/24")] {
        let ended = home.router.run(&format!("allow {} {useless}", home.laptop.node.peer));
        assert!(ended.code == Some(1) && ended.stderr.contains(advice), "{ended:?}");
    }
    home.allow("192.168.1.1:80");
    home.assert_reaches("192.168.1.1:80", "192.168.1.1");
    home.assert_replies(NOT_ALLOWED, &["192.168.1.1:81", "192.168.1.2:80", "127.0.0.1:80"]);
}

#[test]
#[ignore = "needs root and iproute2"]
fn no_subnet_includes_an_address_that_the_kernel_delivers_to_the_router() {
    let home = Home::start(&["10.0.0.0/8", "192.168.0.0/16", "fd00::/8"]);
    serve(&home.router.host, 80);
    home.change_router(&[
        // On loopback, an address makes its whole network local.
        "addr add 10.5.0.1/24 dev lo",
        "route add local 10.6.0.0/24 dev lo",
        "-6 route add local fd00:6::/64 dev lo",
        // The addresses of an interface stay local while it is down.
        "addr add 192.168.9.2/24 dev guest",
        "link set guest down",
    ]);
    let _proxy = home.proxy();
    let targets =
        ["10.5.0.1:80", "10.5.0.7:80", "10.6.0.7:80", "192.168.9.1:80", "192.168.9.2:80", "[fd00:6::7]:80"];
    home.assert_replies(NOT_ALLOWED, &targets);
    // With this setting, a socket can be bound to any address, so binding alone does not identify the router.
    on(&home.router.host, || std::fs::write("/proc/sys/net/ipv4/ip_nonlocal_bind", "1")).expect("a setting");
    home.assert_replies(NOT_ALLOWED, &targets);
    home.assert_reaches("192.168.1.20:80", "192.168.1.20");
}

#[test]
#[ignore = "needs root and iproute2"]
fn the_proxy_serves_hasty_clients_while_others_are_silent_or_wrong() {
    let home = Home::start(&["192.168.1.0/24"]);
    let _proxy = home.proxy();
    let _silent = home.connect(SOCKS);
    let mut stalled = home.connect(SOCKS);
    stalled.write_all(&[&GREETING[..], &request("nas.lan:80")[..6]].concat()).expect("writes");

    // More data than the proxy would read together with a request.
    let data = "knock ".repeat(5000);
    let mut hasty = home.connect(SOCKS);
    hasty.write_all(&[&GREETING[..], &request("nas.lan:80"), data.as_bytes()].concat()).expect("writes");
    hasty.shutdown(Shutdown::Write).expect("closes its half");
    assert_eq!(read(&hasty), [5, 0]);
    assert_eq!((read_reply(&hasty), &*read_address(&hasty)), (SUCCEEDED, "192.168.1.20"));
    let mut echoed = String::new();
    hasty.read_to_string(&mut echoed).expect("an echo");
    assert!(echoed == data, "{} of {} bytes", echoed.len(), data.len());

    // BIND, UDP ASSOCIATE, and an address type that does not exist.
    for (at, value, expected) in
        [(1, 2, COMMAND_NOT_SUPPORTED), (1, 3, COMMAND_NOT_SUPPORTED), (3, 9, ADDRESS_TYPE_NOT_SUPPORTED)]
    {
        let mut wrong = request("192.168.1.20:80");
        wrong[at] = value;
        let (code, stream) = home.ask(&wrong);
        assert_eq!(code, expected);
        assert_closes(&stream);
    }
    let mut with_password = home.connect(SOCKS);
    with_password.write_all(&[5, 1, 2]).expect("writes");
    assert_eq!(read(&with_password), [5, 0xff], "no acceptable method");
    home.assert_reaches("192.168.1.30:80", "192.168.1.30");
}

#[test]
#[ignore = "needs root and iproute2"]
fn the_proxy_serves_other_users_only_on_request() {
    let home = Home::start(&["192.168.1.0/24"]);
    // A socket belongs to the user of the thread that has created it.
    let send_as_nobody = |addr: &str, bytes: &[u8]| {
        let mut stream = on(&home.laptop.host, || {
            rustix::thread::set_thread_uid(rustix::process::Uid::from_raw(65_534)).expect("root may");
            TcpStream::connect(addr).expect("connects")
        });
        stream.write_all(bytes).expect("writes");
        stream
    };
    let reply_to_nobody = |addr| {
        let stream = send_as_nobody(addr, &[&GREETING[..], &request("192.168.1.20:80")].concat());
        assert_eq!(read(&stream), [5, 0]);
        read_reply(&stream)
    };
    let proxy = home.proxy();
    assert_eq!(reply_to_nobody(SOCKS), NOT_ALLOWED);
    assert_eq!(read(&send_as_nobody(SOCKS, b"GET /proxy.pac HTTP/1.0\r\n\r\n")), *b"HTTP/1.0 403");
    proxy.until_logged("--all-users");
    home.assert_reaches("192.168.1.20:80", "192.168.1.20");

    let mut shared = home.laptop.spawn("forward --all-users --socks 1081 router");
    shared.line_with("SOCKS5");
    assert_eq!(reply_to_nobody("127.0.0.1:1081"), SUCCEEDED);
}

#[test]
#[ignore = "needs root and iproute2"]
fn the_proxy_listens_on_loopback_and_serves_its_auto_configuration() {
    let home = Home::start(&["192.168.1.0/24"]);
    for addr in ["0.0.0.0:1080", "203.0.113.2:1080", "[::]:1080"] {
        let ended = home.laptop.run(&format!("forward --socks {addr} router"));
        assert!(ended.code == Some(2) && ended.stderr.contains("loopback"), "{addr}: {ended:?}");
    }
    let _proxy = home.proxy();
    for addr in ["203.0.113.2:1080", "[2001:db8::2]:1080"] {
        let error = on(&home.router.host, || TcpStream::connect(addr)).expect_err("nothing listens");
        assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
    }

    // The scene `browse` of tests/system/router runs the script in a browser.
    let response = home.proxy_auto_configuration();
    let headers = [" 200 ", "application/x-ns-proxy-autoconfig"];
    let script = ["FindProxyForURL", "SOCKS5 127.0.0.1:1080", "DIRECT", "lan", "192.168.1.0"];
    for part in [&headers[..], &script].concat() {
        assert!(response.contains(part), "{part}: {response}");
    }
    assert!(!response.contains("192.168.9."), "{response}");
    home.allow("192.168.9.0/24");
    until("the new network", || home.proxy_auto_configuration().contains("192.168.9.0").then_some(()));
}

#[test]
#[ignore = "needs root and iproute2"]
fn open_connections_end_with_their_permission() {
    let home = Home::start(&[]);
    home.allow("192.168.1.0/24 fd00:1::/64");
    let _proxy = home.proxy();
    let (_forward, addr) = home.forward("camera.lan:5000");
    let forwarded = home.connect(&addr);
    assert_eq!(read_address(&forwarded), "192.168.1.30");
    let camera = home.assert_reaches("192.168.1.30:80", "192.168.1.30");
    let nas = home.assert_reaches("nas.lan:80", "192.168.1.20");
    let untouched = home.assert_reaches("six.lan:80", "fd00:1::20");

    home.allow("--for 1d 192.168.1.20");
    home.allow("--undo 192.168.1.0/24");
    assert_closes(&camera);
    assert_closes(&forwarded);
    assert!(is_echoed(&nas), "another permission covers it");

    // The connection is open before its last permission becomes short, so a slow machine cannot miss it.
    home.allow("--for 1s 192.168.1.20");
    assert_closes(&nas);
    home.assert_replies(NOT_ALLOWED, &["nas.lan:80", "192.168.1.30:80"]);
    assert_eq!(home.expiring(), []);
    assert!(is_echoed(&untouched));
}

#[test]
#[ignore = "needs root, iproute2 and libfaketime"]
fn a_permission_expires_across_power_cuts_and_with_a_clock_in_1970() {
    const DAY_SECONDS: f64 = 86_400.0;

    let library = reboot::library();
    let in_1970 = [
        ("LD_PRELOAD", library.to_str().expect("text")),
        ("FAKETIME", "@1970-01-01 00:00:20"),
        ("DONT_FAKE_MONOTONIC", "1"),
    ];
    let mut home = Home::start(&[]);
    let _proxy = home.proxy();
    home.allow("--for 1d 192.168.1.0/24");
    let assert_most_of_a_day_is_left = |home: &Home| {
        let expiring = home.expiring();
        let [(permission, seconds)] = &expiring[..] else { panic!("{expiring:?}") };
        assert_eq!(permission, "192.168.1.0/24");
        assert!((0.9 * DAY_SECONDS..=DAY_SECONDS).contains(seconds), "{seconds}");
        home.assert_reaches("nas.lan:80", "192.168.1.20");
        home.assert_replies(NOT_ALLOWED, &["guest.lan:80"]);
    };
    assert_most_of_a_day_is_left(&home);
    home.restart_router(&[]);
    assert_most_of_a_day_is_left(&home);

    home.allow("--for 2s 192.168.9.0/24");
    home.restart_router(&in_1970);
    until("the expiry", || (home.ask(&request("guest.lan:80")).0 == NOT_ALLOWED).then_some(()));
    assert_most_of_a_day_is_left(&home);
    // The expired permission does not return.
    home.restart_router(&in_1970);
    assert_most_of_a_day_is_left(&home);

    home.restart_router(&[in_1970[0], ("FAKETIME", "+2d"), in_1970[2]]);
    home.assert_replies(NOT_ALLOWED, &["nas.lan:80"]);
}

#[test]
#[ignore = "needs root and iproute2"]
fn wake_broadcasts_in_the_networks_that_a_permission_covers_completely() {
    let home = Home::start(&["192.168.1.20", "192.168.1.0/25", "192.168.9.128/25"]);
    let [lan, guest, wan] =
        [&home.devices, &home.guest, &home.laptop.host].map(|host| udp(host, "0.0.0.0:9"));
    let wake = |last: u8| home.laptop.run(&format!("wake router 00:11:22:33:44:{last:02x}"));
    // Skips repetitions of the packet for `earlier`.
    let assert_next_wakes = |socket: &UdpSocket, last: u8, earlier: u8| {
        let magic = |last| [vec![0xff; 6], [0x00, 0x11, 0x22, 0x33, 0x44, last].repeat(16)].concat();
        let mut packets = std::iter::repeat_with(|| receive(socket).0);
        assert_eq!(packets.find(|packet| *packet != magic(earlier)), Some(magic(last)));
    };

    let refused = wake(1);
    assert!(refused.code == Some(1) && refused.stderr.contains("warren allow"), "{refused:?}");
    assert_eq!(home.laptop.run("wake router 00:11:22:33:44").code, Some(2));
    // Each round has a MAC address of its own. So the first packet in a network shows that none came too early.
    home.allow("192.168.1.0/24");
    assert_eq!(wake(2).code, Some(0));
    assert_next_wakes(&lan, 2, 0);
    home.allow("192.168.0.0/16");
    assert_eq!(wake(3).code, Some(0));
    assert_next_wakes(&lan, 3, 2);
    assert_next_wakes(&guest, 3, 0);
    home.allow("203.0.113.0/24");
    assert_eq!(wake(4).code, Some(0));
    assert_next_wakes(&wan, 4, 0);

    home.assert_udp_fails("192.168.1.255:9", "warren wake");
    home.allow("192.168.1.255:9/udp");
    home.assert_udp_fails("192.168.1.255:9", "warren wake");
}
