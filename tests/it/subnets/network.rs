//! A home in network namespaces, and a laptop outside it. The laptop has no route into the home.
//!
//! ```text
//!                          ┌────────┐ 192.168.1.1, .2       .20, .30
//!                          │        ├─ fd00:1::1 ────────── fd00:1::20 ─ devices
//! laptop ─ 203.0.113.1 ────┤ router │
//!          2001:db8::1     │        ├─ 192.168.9.1 ──────── .20 ──────── guest
//!                          └────────┘ fd00:9::1             fd00:9::20
//! ```

use std::{
    fs,
    io::{self, Write},
    net::{IpAddr, TcpListener, TcpStream, UdpSocket},
    sync::Arc,
    thread,
};

use warren_lab::{Host, Lab};

use crate::net::{Dir, Ended, Node, PATIENCE, Program, finish, until};

pub(super) const SOCKS: &str = "127.0.0.1:1080";

/// The TCP ports on which the devices and the guest listen.
const PORTS: [u16; 7] = [80, 443, 5000, 7999, 8000, 8100, 8101];

const HOSTS_FILE: &str = "\
127.0.0.1 localhost
192.168.1.20 nas nas.lan nas.local nas.home nas.home.arpa nas.internal nas.localdomain
192.168.1.20 nas.example nas.lan.example nas.plan
fd00:1::20 six.lan
192.168.9.20 guest.lan
192.168.1.1 router.lan
fd00:1::1 router6.lan
::ffff:192.168.1.1 mapped.lan
0.0.0.0 blocked.lan
127.0.1.1 pi
";

/// The A records of the router's name server.
const RECORDS: [(&str, [u8; 4]); 4] = [
    ("camera.lan", [192, 168, 1, 30]),
    ("nas.lan", [192, 168, 1, 30]),
    ("gateway.lan", [192, 168, 1, 2]),
    ("rebind.example", [192, 168, 1, 20]),
];

/// A node, and the host on which it and its clients run.
pub(super) struct Machine {
    pub(super) node: Node,
    pub(super) host: Host,
}

impl Machine {
    fn start(host: Host, dir: Arc<Dir>, name: &str, options: &[&str], env: &[(&str, &str)]) -> Self {
        let words = [&["run", "--no-discovery", "--nick", name], options].concat();
        Machine { node: on(&host, || Node::start_with(dir, name, &words, env)), host }
    }

    /// Runs a command, whose words are separated by spaces, to its end.
    pub(super) fn run(&self, line: &str) -> Ended {
        let dir = &self.node.dir;
        on(&self.host, || finish(dir, &Vec::from_iter(line.split(' '))))
    }

    pub(super) fn spawn(&self, line: &str) -> Program {
        let dir = &self.node.dir;
        on(&self.host, || Program::start("client", dir, &Vec::from_iter(line.split(' '))))
    }
}

pub(super) struct Home {
    pub(super) laptop: Machine,
    pub(super) router: Machine,
    pub(super) devices: Host,
    pub(super) guest: Host,
    /// Last, so that the programs end before their network.
    lab: Lab,
}

impl Home {
    /// Starts both nodes. The router gets `--allow-forward` for each of the laptop's permissions.
    pub(super) fn start(permissions: &[&str]) -> Self {
        Self::start_with(permissions, "# The router has no further options.\n")
    }

    /// As [`Self::start`], with this text in the router's configuration file `conf`.
    pub(super) fn start_with(permissions: &[&str], configuration: &str) -> Self {
        let lab = Lab::new().expect("a lab");
        let [laptop, router, devices, guest] =
            ["laptop", "router", "devices", "guest"].map(|name| lab.host(name).expect("a host"));
        let wire = |interface, near: &[&str], host, far: &[&str]| {
            lab.wire([(&router, interface, &addresses(near)), (host, "eth0", &addresses(far))])
                .expect("a cable");
        };
        wire("wan", &["203.0.113.1", "2001:db8::1"], &laptop, &["203.0.113.2", "2001:db8::2"]);
        let lan = ["192.168.1.1", "192.168.1.2", "fd00:1::1"];
        wire("lan", &lan, &devices, &["192.168.1.20", "192.168.1.30", "fd00:1::20"]);
        wire("guest", &["192.168.9.1", "fd00:9::1"], &guest, &["192.168.9.20", "fd00:9::20"]);
        lab.ip(&router, &["route add default via 203.0.113.2"]).expect("a route");
        for port in PORTS {
            serve(&devices, port);
            serve(&guest, port);
        }
        serve_names(&router);

        let listen = ["--listen", "/ip4/203.0.113.2/tcp/4001"];
        let mut laptop = Machine::start(laptop, Arc::new(Dir::new()), "laptop", &listen, &[]);
        let dir = Arc::new(Dir::new());
        fs::create_dir(dir.path("etc")).expect("a directory");
        dir.file("etc/resolv.conf", "nameserver 127.0.0.1\n", 0o600);
        dir.file("etc/hosts", HOSTS_FILE, 0o600);
        dir.file("conf", configuration, 0o600);
        let router = start_router(router, dir, &laptop.node, permissions, &[]);
        laptop.node.learn_nick_of(&router.node.peer);
        Home { laptop, router, devices, guest, lab }
    }

    /// Kills the router's node, and starts it with this environment and without `--allow-forward`.
    pub(super) fn restart_router(&mut self, env: &[(&str, &str)]) {
        let Machine { node, host } = &mut self.router;
        node.program.signal(rustix::process::Signal::KILL);
        node.program.ends_within(PATIENCE);
        self.laptop.node.event_of("peer_disconnected", &node.peer);
        self.router = start_router(host.clone(), node.dir.clone(), &self.laptop.node, &[], env);
    }

    /// Runs `ip` on the router with each of these lines.
    pub(super) fn change_router(&self, lines: &[&str]) {
        self.lab.ip(&self.router.host, lines).expect("ip succeeds");
    }

    /// Runs `warren allow` on the router, with the laptop as the peer. It must succeed.
    #[track_caller]
    pub(super) fn allow(&self, words: &str) {
        let ended = self.router.run(&format!("allow {} {words}", self.laptop.node.peer));
        assert_eq!(ended.code, Some(0), "{words}: {ended:?}");
    }

    /// Starts the SOCKS proxy on the laptop, and waits until it listens.
    pub(super) fn proxy(&self) -> Program {
        let proxy = self.laptop.spawn("forward --socks 1080 router");
        on(&self.laptop.host, || until("the SOCKS port", || TcpStream::connect(SOCKS).ok()));
        proxy
    }

    /// Starts a forward on the laptop, and returns it with its local address.
    pub(super) fn forward(&self, target: &str) -> (Program, String) {
        let mut forward = self.laptop.spawn(&format!("forward 0 router:{target}"));
        let addr = forward.line_with("forwarding").split([' ', '/']).nth(1).expect("an address").to_owned();
        (forward, addr)
    }

    /// Connects from the laptop.
    pub(super) fn connect(&self, addr: &str) -> TcpStream {
        let stream = on(&self.laptop.host, || TcpStream::connect(addr)).expect("connects");
        stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        stream
    }
}

fn start_router(
    host: Host,
    dir: Arc<Dir>,
    laptop: &Node,
    permissions: &[&str],
    env: &[(&str, &str)],
) -> Machine {
    let rules = Vec::from_iter(permissions.iter().map(|target| format!("{target} from {}", laptop.peer)));
    let mut options = vec!["--listen", "/ip4/203.0.113.1/tcp/4001", "--bootstrap", &laptop.addr];
    options.extend(rules.iter().flat_map(|rule| ["--allow-forward", rule]));
    let configuration = dir.path("conf");
    options.extend(["--config", &configuration]);
    let prefix = dir.path("");
    let mut router = Machine::start(host, dir, "router", &options, &[&[("PREFIX", &*prefix)], env].concat());
    router.node.meets(laptop);
    router
}

/// Adds the prefix length of the lab's networks to each address.
fn addresses(ips: &[&str]) -> Vec<(IpAddr, u8)> {
    let parse = |ip: &&str| (ip.parse().expect("an address"), if ip.contains(':') { 64 } else { 24 });
    ips.iter().map(parse).collect()
}

/// Runs `work` on a host. The sockets and processes that it creates stay there.
pub(super) fn on<T: Send>(host: &Host, work: impl FnOnce() -> T + Send) -> T {
    host.on(|| Ok(work())).expect("runs on the host")
}

/// Starts a TCP server on all addresses. It sends a line with the address at which it was reached, and then echoes.
pub(super) fn serve(host: &Host, port: u16) {
    let listener = on(host, || TcpListener::bind(("::", port))).expect("binds");
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            thread::spawn(move || {
                let ip = stream.local_addr()?.ip().to_canonical();
                stream.write_all(format!("{ip}\n").as_bytes())?;
                io::copy(&mut &stream, &mut &stream)
            });
        }
    });
}

pub(super) fn udp(host: &Host, addr: &str) -> UdpSocket {
    let socket = on(host, || UdpSocket::bind(addr)).expect("binds");
    socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    socket
}

/// Starts a name server for [`RECORDS`] on the host's loopback.
fn serve_names(host: &Host) {
    let socket = on(host, || UdpSocket::bind("127.0.0.1:53")).expect("binds");
    thread::spawn(move || {
        let mut query = [0; 512];
        while let Ok((length, from)) = socket.recv_from(&mut query) {
            socket.send_to(&answer(&query[..length]), from).expect("sends");
        }
    });
}

/// Builds the response to a DNS query (RFC 1035, section 4.1).
fn answer(query: &[u8]) -> Vec<u8> {
    const HEADER_BYTES: usize = 12;
    const NXDOMAIN: u8 = 3;
    const TYPE_A: [u8; 2] = [0, 1];

    let mut labels = Vec::new();
    let mut at = HEADER_BYTES;
    while query[at] != 0 {
        let end = at + 1 + usize::from(query[at]);
        labels.push(String::from_utf8_lossy(&query[at + 1..end]));
        at = end;
    }
    let mut response = query[..at + 5].to_vec();
    response[2..HEADER_BYTES].copy_from_slice(&[0x81, 0x80, 0, 1, 0, 0, 0, 0, 0, 0]);
    match RECORDS.iter().find(|(name, _)| *name == labels.join(".")) {
        None => response[3] |= NXDOMAIN,
        Some((_, ip)) if query[at + 1..at + 3] == TYPE_A => {
            // One answer: a pointer to the question's name, type A, class IN, a TTL of 0, and four bytes.
            response[7] = 1;
            response.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4]);
            response.extend(ip);
        }
        Some(_) => {}
    }
    response
}
